//! What a `ca` of the user's means to every TLS client. As in curl, it lists CAs or the server's own certificate.
//! rustls alone refuses the latter when plain `openssl req -x509` made it: it says CA:TRUE and has no subjectAltName.

#[cfg(feature = "ureq")]
pub mod connector;

use std::sync::Arc;

use rustls::CertificateError::{NotValidForNameContext, Other, UnknownIssuer};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore, SignatureScheme, WantsVerifier,
};

/// The cryptography of every TLS client and server.
#[expect(deprecated, reason = "ring has no post-quantum key exchange: see docs/decisions.md")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Begins a client's configuration, with TLS 1.2 and 1.3.
pub fn client() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let builder = ClientConfig::builder_with_provider(provider().into());
    builder.with_safe_default_protocol_versions().expect("ring has cipher suites for both versions")
}

/// The certificates in PEM text, which may be indented. Files that were joined each bring their byte order mark.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    let text = String::from_utf8_lossy(pem).replace(['\u{feff}', '\r'], "\n");
    let text = String::from_iter(text.lines().flat_map(|line| [line.trim(), "\n"]));
    CertificateDer::pem_slice_iter(text.as_bytes()).collect()
}

/// Trusts these certificates and those that they signed. Dates and names are checked for both.
pub fn only(listed: Vec<CertificateDer<'static>>) -> Result<ClientConfig, Error> {
    let (mut roots, algorithms) = (RootCertStore::empty(), provider().signature_verification_algorithms);
    if roots.add_parsable_certificates(listed.clone()).0 == 0 {
        return Err(rustls::CertificateError::BadEncoding.into());
    }
    checked_by(Box::new(move |own, chain, name, now| {
        let (parsed, is_listed) = (own.try_into()?, listed.contains(own));
        match verify_server_cert_signed_by_trust_anchor(&parsed, &roots, chain, now, algorithms.all) {
            // webpki has checked the dates before it objects to CA:TRUE or looks for the issuer.
            Err(Error::InvalidCertificate(Other(_) | UnknownIssuer)) if is_listed => {}
            verified => verified?,
        }
        match verify_server_name(&parsed, name) {
            Err(Error::InvalidCertificate(NotValidForNameContext { presented, .. }))
                if is_listed && presented.is_empty() && has_common_name(own, name.to_str().as_bytes()) =>
            {
                Ok(())
            }
            verified => verified,
        }
    }))
}

fn has_common_name(certificate: &CertificateDer<'_>, name: &[u8]) -> bool {
    // The DER of OID 2.5.4.3, then a string of any type.
    let is_it = |der: &[u8]| {
        der[..5] == [6, 3, 0x55, 4, 3]
            && usize::from(der[6]) == name.len()
            && der[7..].eq_ignore_ascii_case(name)
    };
    let mut parsed = RootCertStore::empty();
    parsed.add(certificate.clone()).is_ok() && parsed.roots[0].subject.windows(7 + name.len()).any(is_it)
}

/// Takes the server's certificate, the intermediates, the expected name and the time.
pub type Check =
    dyn Fn(&CertificateDer, &[CertificateDer], &ServerName, UnixTime) -> Result<(), Error> + Send + Sync;

/// Trusts what `check` accepts. The handshake still proves that the server has the certificate's key.
pub fn checked_by(check: Box<Check>) -> Result<ClientConfig, Error> {
    let verifier = Arc::new(Verifier { check, algorithms: provider().signature_verification_algorithms });
    Ok(client().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

struct Verifier {
    check: Box<Check>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Verifier")
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.check)(own, chain, name, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
