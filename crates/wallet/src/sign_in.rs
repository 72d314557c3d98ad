//! Wallet sign-in (EIP-4361). The signature is the credential, so gateways store nothing: it is valid at every gateway
//! that has the certificate named in the text, and at no other.

use std::fmt;

use crate::secret_key::{RandomError, random};
use crate::statement::UtcSeconds;
use crate::{Address, Signature};

/// The name of all self-hosted gateways, and the domain of every sign-in from the CLI.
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
    /// `host[:port]` of the page that asks, for browser wallets, which reject any other domain.
    origin: Option<String>,
}

/// Why a credential is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    #[error("this is not a wallet credential")]
    Malformed,
    #[error("you signed in more than 12 hours ago")]
    Ended,
    #[error("the sign-in time is in the future: check the clocks")]
    Early,
    #[error("this wallet did not sign in here")]
    Foreign,
}

impl SignIn {
    pub fn new(wallet: Address, certificate: [u8; 32], issued: UtcSeconds) -> Result<Self, RandomError> {
        let mut nonce = [0; NONCE_BYTES];
        nonce.copy_from_slice(&random()?[..NONCE_BYTES]);
        Ok(Self { wallet, certificate, nonce, issued, origin: None })
    }

    /// For the page at `origin`, which is `host[:port]`. `None` if it is not of that form.
    pub fn at_origin(self, origin: &str) -> Option<Self> {
        is_origin(origin).then_some(Self { origin: Some(origin.to_owned()), ..self })
    }

    /// Until when it holds.
    pub fn until(&self) -> Option<UtcSeconds> {
        UtcSeconds::from_unix_seconds(self.issued.unix_seconds().checked_add(LONGEST_SECONDS)?)
    }

    /// What stands behind `Authorization: Bearer`. Secret.
    pub fn credential(&self, signature: &impl fmt::Display) -> String {
        let (nonce, issued) = (base16ct::lower::encode_string(&self.nonce), self.issued.unix_seconds());
        let origin = self
            .origin
            .as_ref()
            .map(|origin| format!("@{}", base16ct::lower::encode_string(origin.as_bytes())));
        format!("{PREFIX}{}.{nonce}{}.{issued}.{signature}", self.wallet, origin.unwrap_or_default())
    }

    /// Whether it could be a credential: all else is an API key.
    pub fn is_credential(text: &str) -> bool {
        text.starts_with(PREFIX)
    }

    /// The wallet that signed in at the gateways with this certificate. Rejects a sign-in for a page's origin.
    pub fn check(credential: &str, certificate: [u8; 32], now: UtcSeconds) -> Result<Address, SignInError> {
        match Self::check_with_origin(credential, certificate, now)? {
            (wallet, None) => Ok(wallet),
            (_, Some(_)) => Err(SignInError::Foreign),
        }
    }

    /// Also returns the origin that was signed, if any. The caller must verify that it is one of its own: any site can
    /// have a wallet sign a text that names that site's origin.
    pub fn check_with_origin(
        credential: &str,
        certificate: [u8; 32],
        now: UtcSeconds,
    ) -> Result<(Address, Option<String>), SignInError> {
        let mut parts = credential.strip_prefix(PREFIX).ok_or(SignInError::Malformed)?.splitn(4, '.');
        let mut part = || parts.next().ok_or(SignInError::Malformed);
        let wallet: Address = part()?.parse().map_err(|_| SignInError::Malformed)?;
        let (digits, issued, signature) = (part()?, part()?, part()?);
        let (digits, origin) = match digits.split_once('@') {
            Some((digits, origin)) => (digits, Some(decode_origin(origin).ok_or(SignInError::Malformed)?)),
            None => (digits, None),
        };
        let mut nonce = [0; NONCE_BYTES];
        let signature: Signature = signature.parse().map_err(|_| SignInError::Malformed)?;
        let issued = issued.parse().ok().and_then(UtcSeconds::from_unix_seconds);
        let issued = issued
            .filter(|_| base16ct::mixed::decode(digits, &mut nonce).is_ok_and(|it| it.len() == NONCE_BYTES));
        let said = Self { wallet, certificate, nonce, issued: issued.ok_or(SignInError::Malformed)?, origin };
        let (now, issued) = (now.unix_seconds(), said.issued.unix_seconds());
        if issued > now.saturating_add(EARLY_SECONDS) {
            return Err(SignInError::Early);
        }
        if now.saturating_sub(issued) >= LONGEST_SECONDS {
            return Err(SignInError::Ended);
        }
        signature.verify(&said.to_string(), &wallet).map_err(|_| SignInError::Foreign)?;
        Ok((wallet, said.origin))
    }
}

fn is_origin(text: &str) -> bool {
    // A DNS name of 253 characters and a port.
    (1..=259).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-:[]".contains(c))
}

fn decode_origin(digits: &str) -> Option<String> {
    String::from_utf8(base16ct::lower::decode_vec(digits).ok()?).ok().filter(|text| is_origin(text))
}

impl fmt::Display for SignIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let domain = self.origin.as_deref().unwrap_or(DOMAIN);
        writeln!(f, "{domain} wants you to sign in with your Ethereum account:\n{}\n", self.wallet)?;
        writeln!(f, "Lead the OramaOS cluster whose gateways have this certificate.\n")?;
        writeln!(
            f,
            "URI: https://{domain}\nVersion: 1\nChain ID: 1\nNonce: {}",
            base16ct::lower::encode_string(&self.nonce)
        )?;
        writeln!(f, "Issued At: {}", self.issued)?;
        writeln!(f, "Expiration Time: {}", self.until().ok_or(fmt::Error)?)?;
        write!(f, "Resources:\n- urn:sha256:{}", base16ct::lower::encode_string(&self.certificate))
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

    #[test]
    fn a_page_origin_is_signed_and_is_accepted_only_by_a_caller_that_checks_it() {
        let (key, now) = (SecretKey::from_bytes(&[0x11; 32]).unwrap(), at(1_800_000_000));
        let plain = SignIn::new(key.public_key().address(), [7; 32], now).unwrap();
        let sign_in = plain.clone().at_origin("a.example:8443").unwrap();
        let text = sign_in.to_string();
        assert!(text.starts_with("a.example:8443 wants") && text.contains("URI: https://a.example:8443\n"));
        let credential = sign_in.credential(&key.sign(&text));
        let (_, origin) = SignIn::check_with_origin(&credential, [7; 32], now).unwrap();
        assert_eq!(origin.as_deref(), Some("a.example:8443"));
        assert_eq!(SignIn::check(&credential, [7; 32], now), Err(SignInError::Foreign));
        let moved = credential.replace("@61", "@62");
        assert_eq!(SignIn::check_with_origin(&moved, [7; 32], now), Err(SignInError::Foreign));
        assert_eq!(plain.at_origin("a.example\nURI: x"), None);
    }

    /// The example of docs/reference/formats.md.
    #[test]
    fn the_text_is_that_of_the_document() {
        let key = SecretKey::from_bytes(&[0x11; 32]).unwrap();
        let owner = key.public_key().address();
        let sign_in = SignIn {
            wallet: owner,
            certificate: [0xcc; 32],
            nonce: [0x5a; 16],
            issued: at(1_800_000_000),
            origin: None,
        };
        let document = include_str!("../../../docs/reference/formats.md");
        for part in [format!("\n{sign_in}\n"), sign_in.credential(&key.sign(&sign_in.to_string()))] {
            assert!(document.contains(&part), "docs/reference/formats.md lacks {part}");
        }
    }
}
