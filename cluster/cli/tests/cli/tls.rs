//! Fake gateways that speak TLS.

use std::sync::{Arc, Mutex};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::support::{Answer, Request, accept_with, ok, serve};

pub const REPORT: &str = r#"{"at":"2026-01-01T00:00:00Z","nodes":[]}"#;
/// A CA with this name is the pin of a self-hosted cluster.
pub const SELF_HOSTED: &str = "gateway.orama.internal";

pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    pub fn new() -> Self {
        Self::named(Vec::new())
    }

    pub fn named(names: Vec<String>) -> Self {
        let mut params = CertificateParams::new(names).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap() }
    }

    pub fn der(&self) -> &[u8] {
        self.issuer.der()
    }

    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A TLS gateway on 127.0.0.1 whose certificate is for `name`.
    pub fn gateway(&self, name: &str) -> (String, Arc<Mutex<Vec<Request>>>) {
        self.gateway_with(name, |_, _| ok(REPORT))
    }

    pub fn gateway_with(
        &self,
        name: &str,
        answer: impl Fn(&Request, usize) -> Answer + Send + 'static,
    ) -> (String, Arc<Mutex<Vec<Request>>>) {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new(vec![name.to_owned()]).unwrap().signed_by(&key, &self.issuer).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(Arc::new(orama_config::trust::provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                rustls::pki_types::PrivateKeyDer::Pkcs8(key.serialize_der().into()),
            )
            .unwrap();
        let config = Arc::new(config);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let address = accept_with(move |stream| {
            let connection = rustls::ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = rustls::StreamOwned::new(connection, stream);
            serve(&mut stream, &answer, &seen);
            stream.conn.send_close_notify();
            let _client_gone = stream.conn.complete_io(&mut stream.sock);
        });
        (format!("https://{address}"), requests)
    }
}
