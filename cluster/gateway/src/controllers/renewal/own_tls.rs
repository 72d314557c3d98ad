//! Reads the certificate of a service that ends TLS itself, as a visitor would get it.

use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::controllers::certificates::resolver::validity;

const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);

/// Notes the certificate's dates, and accepts nothing.
#[derive(Debug, Default)]
struct Reader(OnceLock<Option<Range<i64>>>);

/// Returns when the certificate for this name is valid, in seconds since the epoch.
pub async fn read(mut stream: TcpStream, name: &str, needs_proxy_header: bool) -> Option<Range<i64>> {
    if needs_proxy_header {
        stream.write_all(b"PROXY UNKNOWN\r\n").await.ok()?;
    }
    let (reader, provider) = (Arc::new(Reader::default()), Arc::new(orama_config::trust::provider()));
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().ok()?;
    let config = config.dangerous().with_custom_certificate_verifier(reader.clone()).with_no_client_auth();
    let handshake = TlsConnector::from(Arc::new(config)).connect(name.to_owned().try_into().ok()?, stream);
    let _always_fails = tokio::time::timeout(HANDSHAKE_LIMIT, handshake).await;
    reader.0.get()?.clone()
}

const REFUSED: Error = Error::InvalidCertificate(rustls::CertificateError::ApplicationVerificationFailure);

impl ServerCertVerifier for Reader {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.get_or_init(|| validity(certificate));
        Err(REFUSED)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(REFUSED)
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(REFUSED)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        orama_config::trust::provider().signature_verification_algorithms.supported_schemes()
    }
}
