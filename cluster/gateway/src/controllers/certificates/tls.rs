//! The public listener's certificate: read from the operator's files, or made once and kept beside the store.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::ServerConfig;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::resolver::{ACME_PROTOCOL, Certificates};
use crate::config::{Config, ControlPlane};
use crate::data_folder::{self, FileError};

const CERTIFICATE: &str = "gateway.crt";
const KEY: &str = "gateway.key";

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read a certificate from {path}: {reason}")]
    Certificate { path: PathBuf, reason: String },
    #[error("cannot read a private key from {path}: {reason}")]
    Key { path: PathBuf, reason: String },
    #[error("the certificate and its key cannot be used")]
    Unusable(#[source] rustls::Error),
    #[error("cannot make a self-signed certificate")]
    Generate(#[source] rcgen::Error),
    #[error(transparent)]
    File(#[from] FileError),
}

pub struct Tls {
    pub config: ServerConfig,
    /// Lowercase hex SHA-256 of the first certificate.
    pub fingerprint: String,
    pub certificate: PathBuf,
    pub identity: Arc<Identity>,
}

/// What requests need to know about the certificate.
pub struct Identity {
    pub certificates: Arc<Certificates>,
    pub pem: String,
    pub sha256: [u8; 32],
    /// Seals the cookies of the fleet page, at all gateways with this key.
    pub cookie_key: Zeroizing<[u8; 32]>,
}

/// Certificate and key.
pub fn files(config: &Config) -> Result<(PathBuf, PathBuf), TlsError> {
    config.public.as_ref().and_then(|public| public.identity.clone()).map_or_else(|| self_signed(config), Ok)
}

pub fn load(config: &Config) -> Result<Tls, TlsError> {
    let (certificate, key) = files(config)?;
    let unreadable = |reason: String| TlsError::Certificate { path: certificate.clone(), reason };
    let chain: Vec<CertificateDer> = CertificateDer::pem_file_iter(&certificate)
        .and_then(Iterator::collect)
        .map_err(|error| unreadable(error.to_string()))?;
    let first = chain.first().ok_or_else(|| unreadable("no certificate in it".into()))?;
    let sha256 = <[u8; 32]>::from(Sha256::digest(first));
    // Not the file, in which the key may stand as well.
    let pem = pem(first);
    let key = private_key(&key)?;
    let provider = Arc::new(orama_config::trust::provider());
    let own = CertifiedKey::from_der(chain, key.clone_key(), &provider).map_err(TlsError::Unusable)?;
    let certificates = Certificates::new(own, &key).map(Arc::new);
    let certificates = certificates.ok_or_else(|| unreadable("its key seals nothing".into()))?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Unusable)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::clone(&certificates) as Arc<_>);
    config.alpn_protocols = vec![ACME_PROTOCOL.to_vec()];
    let cookie_key = Sha256::new_with_prefix("orama page cookie 1").chain_update(key.secret_der()).finalize();
    let identity = Identity { certificates, pem, sha256, cookie_key: Zeroizing::new(cookie_key.into()) };
    Ok(Tls {
        config,
        fingerprint: base16ct::lower::encode_string(&sha256),
        certificate,
        identity: Arc::new(identity),
    })
}

pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let unreadable = |error: Error| TlsError::Key { path: path.to_owned(), reason: error.to_string() };
    PrivateKeyDer::from_pem_file(path).map_err(unreadable)
}

fn pem(certificate: &[u8]) -> String {
    let lines: Vec<String> = STANDARD
        .encode(certificate)
        .as_bytes()
        .chunks(64)
        .map(|line| String::from_utf8_lossy(line).into())
        .collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Makes certificate and key when there is no certificate yet. The key is written first: the certificate's
/// presence means that both are there.
fn self_signed(config: &Config) -> Result<(PathBuf, PathBuf), TlsError> {
    let folder: &Path = config.data_folder();
    let (certificate, key) = (folder.join(CERTIFICATE), folder.join(KEY));
    if !certificate.exists() {
        let pair = super::new_key().map_err(TlsError::Generate)?;
        let mut params = rcgen::CertificateParams::new(names(config)).map_err(TlsError::Generate)?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(rcgen::DnType::CommonName, "orama-gateway");
        let made = params.self_signed(&pair).map_err(TlsError::Generate)?;
        let secret = Zeroizing::new(pair.serialize_pem());
        data_folder::write(&key, secret.as_bytes(), 0o600)?;
        data_folder::write(&certificate, made.pem().as_bytes(), 0o644)?;
    }
    Ok((certificate, key))
}

/// Every name by which this gateway may be called.
fn names(config: &Config) -> Vec<String> {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), config.overlay.address.to_string()];
    if let Some(public) = &config.public {
        let listen: IpAddr = public.listen.ip();
        if !listen.is_unspecified() {
            names.push(listen.to_string());
        }
        names.extend(public.names.iter().cloned());
    }
    if let ControlPlane::External { endpoint } = config.control_plane() {
        names.push(endpoint.ip().to_string());
    }
    names.sort();
    names.dedup();
    names
}
