//! How the registry passes from one cluster secret to the next, although no gateway ever runs with both.
//! The CLI leaves the new secret, and the old gateway the old one, sealed to a key that is derived from the gateways'
//! new TLS key. Pure: the gateway stores both texts, and opens them at its first start with that key.

use orama_policy::Common;
use orama_protocol::Redacted;
use orama_wallet::{
    PublicKey, SecretKey, digest, open, open_between, seal, seal_between, sealed_from_text, sealed_to_text,
};
use zeroize::Zeroizing;

/// The service whose TLS key and certificate the gateways have.
pub const GATEWAY: &str = "gateway";

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandoverError {
    #[error("cannot seal the cluster secret for the new gateways")]
    Seal,
    #[error("cannot open the cluster secret: it was sealed for other gateways, or was changed")]
    Open,
}

/// What only the gateways of one secret epoch have.
pub struct HandoverKey(SecretKey);

impl HandoverKey {
    pub fn of_secret(cluster_secret: &Redacted) -> Result<Self, HandoverError> {
        Self::of_tls_key(&Common::new(cluster_secret.expose(), Vec::new()).tls_key(GATEWAY))
    }

    pub fn of_tls_key(pem: &str) -> Result<Self, HandoverError> {
        let words = Vec::from_iter(["orama handover 1"].into_iter().chain(pem.split_whitespace()));
        let bytes = Zeroizing::new(digest(&Zeroizing::new(words.join(" "))));
        SecretKey::from_bytes(&bytes).map(Self).map_err(|_| HandoverError::Seal)
    }

    pub fn public_key(&self) -> PublicKey {
        self.0.public_key()
    }

    /// Anyone can seal an old secret, so this text says which one is genuine: that of the certificate with this SHA-256.
    pub fn seal_new(&self, secret: &Redacted, old_certificate: &str) -> Result<String, HandoverError> {
        seal_between(&self.0.expose(), old_certificate.as_bytes(), secret.expose().as_bytes())
            .map_err(|_| HandoverError::Seal)
    }

    pub fn open_new(&self, sealed: &str, old_certificate: &str) -> Result<Redacted, HandoverError> {
        text(open_between(&self.0.expose(), old_certificate.as_bytes(), sealed).ok())
    }

    /// The result proves nothing until [`Self::open_new`] has accepted its certificate.
    pub fn open_old(&self, sealed: &str) -> Result<Redacted, HandoverError> {
        text(sealed_from_text(sealed).ok().and_then(|sealed| open(&self.0, &sealed).ok()))
    }
}

/// `to` is the new epoch's [`HandoverKey::public_key`], as the owner signed it.
pub fn seal_old(secret: &Redacted, to: &str) -> Result<String, HandoverError> {
    let to: PublicKey = to.parse().map_err(|_| HandoverError::Seal)?;
    let sealed = seal(&to, secret.expose().as_bytes()).map_err(|_| HandoverError::Seal)?;
    Ok(sealed_to_text(&sealed))
}

fn text(opened: Option<Zeroizing<Vec<u8>>>) -> Result<Redacted, HandoverError> {
    let text = opened.as_ref().and_then(|bytes| str::from_utf8(bytes).ok());
    text.map(|text| Redacted::new(text.to_owned())).ok_or(HandoverError::Open)
}
