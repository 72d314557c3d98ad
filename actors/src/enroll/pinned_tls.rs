//! TLS client configurations for a server that is pinned by its certificate authority or by its certificate's
//! fingerprint, such as the gateway that enrolls this node. No public authority is trusted. A server that
//! only serves signed files may have any certificate. This module opens no connection.

use orama_config::trust;
use rustls::{CertificateError, ClientConfig};
use sha2::{Digest, Sha256};

/// Most certificates that an authority file may hold.
const AUTHORITIES_MAX: usize = 16;

/// How the gateway's certificate is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pin {
    /// PEM text of the only certificate authorities that may have signed the gateway's certificate.
    Authority(Vec<u8>),
    /// SHA-256 of the gateway's certificate (DER); names and dates in it do not matter.
    Fingerprint([u8; 32]),
}

#[derive(Debug, thiserror::Error)]
pub enum PinError {
    #[error("the gateway's certificate authority is not PEM")]
    Pem(#[source] rustls::pki_types::pem::Error),
    #[error(
        "the gateway's certificate authority file holds {0} certificates, 1 to {AUTHORITIES_MAX} are expected"
    )]
    Count(usize),
    #[error("the gateway's certificate authority is not usable")]
    Authority(#[source] rustls::Error),
    #[error("fingerprint `{0}` is not `sha256:` and 64 hex characters")]
    Fingerprint(String),
    #[error("cannot configure TLS")]
    Tls(#[source] rustls::Error),
}

impl Pin {
    /// Reads `sha256:<64 hex>`; colons between bytes, as openssl prints them, are accepted.
    pub fn fingerprint(text: &str) -> Result<Self, PinError> {
        let wrong = || PinError::Fingerprint(text.chars().take(100).collect());
        let hex: String =
            text.strip_prefix("sha256:").ok_or_else(wrong)?.chars().filter(|c| *c != ':').collect();
        let digest = base16ct::mixed::decode_vec(hex).map_err(|_| wrong())?;
        digest.try_into().map(Self::Fingerprint).map_err(|_| wrong())
    }

    /// A client configuration that trusts what is pinned and nothing else.
    pub fn client_config(&self) -> Result<ClientConfig, PinError> {
        let mut config = match self {
            Self::Authority(pem) => {
                let listed = trust::certificates(pem).map_err(PinError::Pem)?;
                if !(1..=AUTHORITIES_MAX).contains(&listed.len()) {
                    return Err(PinError::Count(listed.len()));
                }
                trust::only(listed).map_err(PinError::Authority)?
            }
            &Self::Fingerprint(digest) => trust::checked_by(Box::new(move |own, _, _, _| {
                // Both digests are public, so the comparison need not be constant-time.
                let is_pinned = <[u8; 32]>::from(Sha256::digest(own)) == digest;
                is_pinned.then_some(()).ok_or(CertificateError::ApplicationVerificationFailure.into())
            }))
            .map_err(PinError::Tls)?,
        };
        // A WebSocket upgrade exists in HTTP/1.1 only.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    }
}

/// Returns a configuration that accepts any certificate. Use it only for servers whose content is signed
/// separately and to which no secret is sent.
pub(crate) fn any_certificate() -> Result<ClientConfig, PinError> {
    trust::checked_by(Box::new(|_, _, _, _| Ok(()))).map_err(PinError::Tls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints() {
        let hex = "ab".repeat(32);
        assert_eq!(Pin::fingerprint(&format!("sha256:{hex}")).unwrap(), Pin::Fingerprint([0xab; 32]));
        let colons = vec!["AB"; 32].join(":");
        assert_eq!(Pin::fingerprint(&format!("sha256:{colons}")).unwrap(), Pin::Fingerprint([0xab; 32]));
        for wrong in [hex.as_str(), "sha256:", "sha256:ab", "sha1:ab", &format!("sha256:{}", "é".repeat(32))]
        {
            assert!(matches!(Pin::fingerprint(wrong), Err(PinError::Fingerprint(_))), "{wrong}");
        }
    }

    #[test]
    fn an_authority_file_without_a_certificate_is_refused() {
        assert!(matches!(Pin::Authority(Vec::new()).client_config(), Err(PinError::Count(0))));
        assert!(
            Pin::Authority(b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n".to_vec())
                .client_config()
                .is_err()
        );
        assert!(Pin::Fingerprint([1; 32]).client_config().is_ok());
    }
}
