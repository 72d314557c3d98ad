//! Chooses the certificate for each TLS handshake. The one for the public name is shared by all gateways through the registry,
//! with its key encrypted to the gateways' own.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};

use orama_protocol::Redacted;
use orama_protocol::gateway::{GivenCertificate, PublicCertificate};
use orama_wallet::{SecretKey, open, seal, sealed_from_text, sealed_to_text};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::clients::sql::SqlError;
use crate::registry::Registry;

/// What an ACME authority names in TLS when it wants to see a proof.
pub const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

#[derive(Debug, thiserror::Error)]
pub enum PublicCertificateError {
    #[error("the certificate is not a PEM chain of X.509 certificates that starts with the server's")]
    Certificate,
    #[error("the key is not a private key in PEM format")]
    Key,
    #[error("certificate and key do not belong together")]
    Pair(#[source] rustls::Error),
    #[error("the certificate is not for the name {0}")]
    Name(String),
    #[error("{0:?} is not a DNS name")]
    NoName(String),
    #[error("the gateway's own certificate is for {0}, and nodes and operators may know it by that")]
    Taken(String),
    #[error("cannot decrypt the stored key: a gateway with a different certificate stored it")]
    Sealed,
    #[error("cannot seal the key")]
    Seal,
    #[error(transparent)]
    Store(#[from] SqlError),
}

/// As the registry has it.
#[derive(Serialize, Deserialize)]
struct Stored {
    name: String,
    certificate: String,
    sealed_key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed_subscription: Option<String>,
}

fn seal_of(private_key: &PrivateKeyDer<'_>) -> Option<SecretKey> {
    let hash = Sha256::new_with_prefix("orama gateway seal 1").chain_update(private_key.secret_der());
    // One in 2^128 hashes is no key.
    SecretKey::from_bytes(&hash.finalize().into()).ok()
}

/// The registry's text, for gateways with another private key. None if it does not open with the old one.
pub fn reseal(text: &str, old: &PrivateKeyDer<'_>, new: &PrivateKeyDer<'_>) -> Option<String> {
    let (old, new) = (seal_of(old)?, seal_of(new)?.public_key());
    let mut stored: Stored = serde_json::from_str(text).ok()?;
    for sealed in std::iter::once(&mut stored.sealed_key).chain(&mut stored.sealed_subscription) {
        let secret = open(&old, &sealed_from_text(sealed).ok()?).ok()?;
        *sealed = sealed_to_text(&seal(&new, &secret).ok()?);
    }
    serde_json::to_string(&stored).ok()
}

/// Which certificate a caller is shown.
pub struct Certificates {
    own: Arc<CertifiedKey>,
    for_browsers: OnceLock<Option<Arc<CertifiedKey>>>,
    public: RwLock<Option<Public>>,
    proof: RwLock<Weak<CertifiedKey>>,
    /// Held from an order to its end, so that a renewal never replaces what an operator gave meanwhile.
    pub changing: tokio::sync::Mutex<()>,
    /// Of all gateways with the same private key.
    seal: SecretKey,
}

struct Public {
    name: ServerName<'static>,
    key: Arc<CertifiedKey>,
    /// Seconds since the epoch.
    valid: Range<i64>,
    /// How `acme` renews it.
    subscription: Option<Redacted>,
}

impl Certificates {
    pub fn new(own: CertifiedKey, private_key: &PrivateKeyDer<'_>) -> Option<Self> {
        let seal = seal_of(private_key)?;
        Some(Self {
            own: Arc::new(own),
            for_browsers: OnceLock::new(),
            public: RwLock::default(),
            proof: RwLock::default(),
            changing: Default::default(),
            seal,
        })
    }

    /// Whether it can be the public name.
    pub fn check_name(&self, name: &str) -> Result<(), PublicCertificateError> {
        let Ok(called @ ServerName::DnsName(_)) = ServerName::try_from(name) else {
            return Err(PublicCertificateError::NoName(name.into()));
        };
        if self.own_is_for(&called) {
            return Err(PublicCertificateError::Taken(name.into()));
        }
        Ok(())
    }

    /// Whether this is the public name, or a name in the gateway's own certificate.
    pub fn is_for(&self, name: &ServerName<'_>) -> bool {
        let public = self.public.read().unwrap_or_else(PoisonError::into_inner);
        public.as_ref().is_some_and(|public| public.name == *name) || self.own_is_for(name)
    }

    fn own_is_for(&self, name: &ServerName<'_>) -> bool {
        let own = self.own.cert.first().and_then(|first| ParsedCertificate::try_from(first).ok());
        own.is_some_and(|own| verify_server_name(&own, name).is_ok())
    }

    /// Shown to an ACME authority for as long as the caller keeps it.
    pub fn prove(&self, proof: CertifiedKey) -> Arc<CertifiedKey> {
        let proof = Arc::new(proof);
        *self.proof.write().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&proof);
        proof
    }

    /// The subscription of a certificate in the last third of its life.
    pub fn to_renew(&self, now: i64) -> Option<Redacted> {
        let public = self.public.read().unwrap_or_else(PoisonError::into_inner);
        public.as_ref().filter(|public| public.is_in_last(3, now))?.subscription.clone()
    }

    /// The name of one in its last sixth: whoever should have renewed it did not.
    pub fn expiring(&self, now: i64) -> Option<String> {
        let public = self.public.read().unwrap_or_else(PoisonError::into_inner);
        Some(public.as_ref().filter(|public| public.is_in_last(6, now))?.name.to_str().into_owned())
    }

    /// Shown from now on, here and by every gateway that begins to serve.
    pub fn install(
        &self,
        registry: &Registry,
        given: &GivenCertificate,
        subscription: Option<Redacted>,
    ) -> Result<PublicCertificate, PublicCertificateError> {
        let GivenCertificate { name, certificate, key } = given;
        let public = Public::read(given, subscription)?;
        self.check_name(name)?;
        let sealed = |secret: &Redacted| {
            let sealed = seal(&self.seal.public_key(), secret.expose().as_bytes());
            sealed.map(|sealed| sealed_to_text(&sealed)).map_err(|_| PublicCertificateError::Seal)
        };
        let stored = Stored {
            name: name.clone(),
            certificate: certificate.clone(),
            sealed_key: sealed(key)?,
            sealed_subscription: public.subscription.as_ref().map(sealed).transpose()?,
        };
        let text = serde_json::to_string(&stored).map_err(|_| PublicCertificateError::Seal)?;
        registry.set_public_certificate(&text)?;
        Ok(self.show(name, public))
    }

    /// What an operator gave the gateways before.
    pub fn load(&self, registry: &Registry) -> Result<Option<PublicCertificate>, PublicCertificateError> {
        let Some(text) = registry.public_certificate()? else { return Ok(None) };
        let unknown = |_| PublicCertificateError::Sealed;
        let Stored { name, certificate, sealed_key, sealed_subscription } =
            serde_json::from_str(&text).map_err(unknown)?;
        let opened = |text: String| {
            let opened = sealed_from_text(&text).ok().and_then(|sealed| open(&self.seal, &sealed).ok());
            let opened = opened.ok_or(PublicCertificateError::Sealed);
            opened.map(|bytes| Redacted::new(String::from_utf8_lossy(&bytes).into_owned()))
        };
        let given = GivenCertificate { name, certificate, key: opened(sealed_key)? };
        let public = Public::read(&given, sealed_subscription.map(opened).transpose()?)?;
        Ok(Some(self.show(&given.name, public)))
    }

    fn show(&self, name: &str, public: Public) -> PublicCertificate {
        let sha256 =
            public.key.cert.first().map(|first| base16ct::lower::encode_string(&Sha256::digest(first)));
        *self.public.write().unwrap_or_else(PoisonError::into_inner) = Some(public);
        PublicCertificate { name: name.into(), sha256: sha256.unwrap_or_default() }
    }
}

/// What rustls asks for; there is a key in it.
impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

impl ResolvesServerCert for Certificates {
    /// Who calls by address, or by the name of nodes, knows the gateways' own.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == ACME_PROTOCOL)) {
            return self.proof.read().unwrap_or_else(PoisonError::into_inner).upgrade();
        }
        let public = self.public.read().unwrap_or_else(PoisonError::into_inner);
        let called = hello.server_name().and_then(|name| ServerName::try_from(name).ok());
        let public = public.as_ref().filter(|public| called.as_ref() == Some(&public.name));
        if public.is_none() && self.own.key.choose_scheme(hello.signature_schemes()).is_none() {
            return self.for_browsers.get_or_init(for_browsers).clone();
        }
        Some(Arc::clone(public.map_or(&self.own, |public| &public.key)))
    }
}

/// The nodes' own certificate is Ed25519, which no browser takes. Nobody vouches for this one but the gateway's log.
fn for_browsers() -> Option<Arc<CertifiedKey>> {
    let made = rcgen::generate_simple_self_signed(["page.orama.internal".to_owned()]).ok()?;
    let certificate = made.cert.der().clone();
    tracing::info!(
        sha256 = base16ct::lower::encode_string(&Sha256::digest(&certificate)),
        "made a certificate for browsers"
    );
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    CertifiedKey::from_der(vec![certificate], key, &rustls::crypto::ring::default_provider())
        .ok()
        .map(Arc::new)
}

impl Public {
    fn is_in_last(&self, part: i64, now: i64) -> bool {
        (self.valid.end - now) * part <= self.valid.end - self.valid.start
    }

    fn read(
        given: &GivenCertificate,
        subscription: Option<Redacted>,
    ) -> Result<Self, PublicCertificateError> {
        let GivenCertificate { name, certificate, key } = given;
        let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(certificate.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|_| PublicCertificateError::Certificate)?;
        let first = chain.first().ok_or(PublicCertificateError::Certificate)?;
        let parsed = ParsedCertificate::try_from(first).map_err(|_| PublicCertificateError::Certificate)?;
        let wrong = || PublicCertificateError::Name(name.into());
        let called = ServerName::try_from(name.to_owned()).map_err(|_| wrong())?;
        verify_server_name(&parsed, &called).map_err(|_| wrong())?;
        let (_, x509) =
            x509_parser::parse_x509_certificate(first).map_err(|_| PublicCertificateError::Certificate)?;
        let valid = x509.validity().not_before.timestamp()..x509.validity().not_after.timestamp();
        let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes())
            .map_err(|_| PublicCertificateError::Key)?;
        let provider = rustls::crypto::ring::default_provider();
        let key = CertifiedKey::from_der(chain, key, &provider).map_err(PublicCertificateError::Pair)?;
        Ok(Self { name: called, key: Arc::new(key), valid, subscription })
    }
}
