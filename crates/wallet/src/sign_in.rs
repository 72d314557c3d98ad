//! Signing in with a wallet, in the words of EIP-4361: the wallet shows where and until when, and its signature is the
//! credential. No gateway needs to remember it, so that it holds at all gateways with this certificate, and at no other.

use std::fmt;

use crate::secret_key::{RandomError, random};
use crate::statement::UtcSeconds;
use crate::{Address, Signature, hex};

/// By this name all gateways of nodes are called.
const DOMAIN: &str = "gateway.orama.internal";
/// What the credential begins with, and no API key.
const PREFIX: &str = "wallet.";
/// For how long one holds.
const LONGEST_SECONDS: u64 = 12 * 3600;
/// How much a gateway's clock may be behind the operator's.
const EARLY_SECONDS: u64 = 3600;
/// Bytes of what makes each text another one.
const NONCE_BYTES: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignIn {
    wallet: Address,
    /// SHA-256 of the gateways' certificate (DER).
    certificate: [u8; 32],
    nonce: [u8; NONCE_BYTES],
    issued: UtcSeconds,
}

/// Why a credential opens nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    #[error("this is no credential of a wallet")]
    Malformed,
    #[error("you signed in more than 12 hours ago")]
    Ended,
    #[error("the time at which you signed in is in the future: check the clocks")]
    Early,
    #[error("this wallet did not sign in here")]
    Foreign,
}

impl SignIn {
    pub fn new(wallet: Address, certificate: [u8; 32], issued: UtcSeconds) -> Result<Self, RandomError> {
        let mut nonce = [0; NONCE_BYTES];
        nonce.copy_from_slice(&random()?[..NONCE_BYTES]);
        Ok(Self { wallet, certificate, nonce, issued })
    }

    /// Until when it holds.
    pub fn until(&self) -> Option<UtcSeconds> {
        UtcSeconds::from_unix_seconds(self.issued.unix_seconds().checked_add(LONGEST_SECONDS)?)
    }

    /// What stands behind `Authorization: Bearer`. Secret.
    pub fn credential(&self, signature: &impl fmt::Display) -> String {
        let (nonce, issued) = (hex::encode(&self.nonce), self.issued.unix_seconds());
        format!("{PREFIX}{}.{nonce}.{issued}.{signature}", self.wallet)
    }

    /// Whether it could be a credential: all else is an API key.
    pub fn is_credential(text: &str) -> bool {
        text.starts_with(PREFIX)
    }

    /// Who signed in at the gateways with this certificate.
    pub fn check(credential: &str, certificate: [u8; 32], now: UtcSeconds) -> Result<Address, SignInError> {
        let mut parts = credential.strip_prefix(PREFIX).ok_or(SignInError::Malformed)?.splitn(4, '.');
        let mut part = || parts.next().ok_or(SignInError::Malformed);
        let wallet: Address = part()?.parse().map_err(|_| SignInError::Malformed)?;
        let (digits, issued, signature) = (part()?, part()?, part()?);
        let mut nonce = [0; NONCE_BYTES];
        let signature: Signature = signature.parse().map_err(|_| SignInError::Malformed)?;
        let issued = issued.parse().ok().and_then(UtcSeconds::from_unix_seconds);
        let issued = issued.filter(|_| hex::decode_into(digits.as_bytes(), &mut nonce));
        let said = Self { wallet, certificate, nonce, issued: issued.ok_or(SignInError::Malformed)? };
        let (now, issued) = (now.unix_seconds(), said.issued.unix_seconds());
        if issued > now.saturating_add(EARLY_SECONDS) {
            return Err(SignInError::Early);
        }
        if now.saturating_sub(issued) >= LONGEST_SECONDS {
            return Err(SignInError::Ended);
        }
        signature.verify(&said.to_string(), &wallet).map(|()| wallet).map_err(|_| SignInError::Foreign)
    }
}

impl fmt::Display for SignIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{DOMAIN} wants you to sign in with your Ethereum account:\n{}\n", self.wallet)?;
        writeln!(f, "Lead the OramaOS cluster whose gateways have this certificate.\n")?;
        writeln!(f, "URI: https://{DOMAIN}\nVersion: 1\nChain ID: 1\nNonce: {}", hex::encode(&self.nonce))?;
        writeln!(f, "Issued At: {}", self.issued)?;
        writeln!(f, "Expiration Time: {}", self.until().ok_or(fmt::Error)?)?;
        write!(f, "Resources:\n- urn:sha256:{}", hex::encode(&self.certificate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecretKey;

    fn at(seconds: u64) -> UtcSeconds {
        UtcSeconds::from_unix_seconds(seconds).unwrap()
    }

    #[test]
    fn a_credential_holds_for_its_owner_at_its_gateways_and_for_its_time() {
        let key = SecretKey::from_bytes(&[0x11; 32]).unwrap();
        let owner = key.public_key().address();
        let sign_in = SignIn::new(owner, [7; 32], at(1_800_000_000)).unwrap();
        let credential = sign_in.credential(&key.sign(&sign_in.to_string()));
        let check = |certificate, now| SignIn::check(&credential, certificate, at(now));
        for now in [1_799_996_400, 1_800_000_000, 1_800_043_199] {
            assert_eq!(check([7; 32], now), Ok(owner), "{now}");
        }
        assert_eq!(check([7; 32], 1_800_043_200), Err(SignInError::Ended));
        assert_eq!(check([7; 32], 1_799_996_399), Err(SignInError::Early));
        assert_eq!(check([8; 32], 1_800_000_000), Err(SignInError::Foreign));
        let other = SecretKey::from_bytes(&[0x12; 32]).unwrap().public_key().address();
        let claimed = credential.replace(&owner.to_string(), &other.to_string());
        assert_eq!(SignIn::check(&claimed, [7; 32], at(1_800_000_000)), Err(SignInError::Foreign));
        // Nobody makes it last longer.
        let later = credential.replace(".1800000000.", ".1800000001.");
        assert_eq!(SignIn::check(&later, [7; 32], at(1_800_000_001)), Err(SignInError::Foreign));
        for bad in ["", "wallet.", "wallet.ab.1.2", &credential[1..], &credential[..credential.len() - 1]] {
            let now = at(1_800_000_000);
            assert_eq!(SignIn::check(bad, [7; 32], now), Err(SignInError::Malformed), "{bad}");
        }
    }

    /// The example of docs/reference/formats.md.
    #[test]
    fn the_text_is_that_of_the_document() {
        let key = SecretKey::from_bytes(&[0x11; 32]).unwrap();
        let owner = key.public_key().address();
        let sign_in =
            SignIn { wallet: owner, certificate: [0xcc; 32], nonce: [0x5a; 16], issued: at(1_800_000_000) };
        let document = include_str!("../../../docs/reference/formats.md");
        for part in [format!("\n{sign_in}\n"), sign_in.credential(&key.sign(&sign_in.to_string()))] {
            assert!(document.contains(&part), "docs/reference/formats.md lacks {part}");
        }
    }
}
