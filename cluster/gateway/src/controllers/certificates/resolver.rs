//! Chooses the certificate for each TLS handshake. Those for the gateways' public name and for services are shared by all gateways
//! through the registry, with their keys encrypted to the gateways' own.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, Weak};

use orama_protocol::Redacted;
use orama_protocol::gateway::{GivenCertificate, PublicCertificate};
use orama_runtime::lock;
use orama_wallet::{SecretKey, open, seal, sealed_from_text, sealed_to_text};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::clients::sql::SqlError;
use crate::registry::{Has, Registry, subject};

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
    /// By name, each with the registry's text that it was read from.
    of_services: Mutex<BTreeMap<String, (String, Public)>>,
    /// Self-signed ones, for services' names that have no other yet.
    stand_ins: Mutex<BTreeMap<String, Arc<CertifiedKey>>>,
    proof: RwLock<Weak<CertifiedKey>>,
    /// Held from an order to its end, so that a renewal never replaces what an operator gave meanwhile.
    pub changing: tokio::sync::Mutex<()>,
    /// Of all gateways with the same private key.
    seal: SecretKey,
}

/// Whose name a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Gateways,
    Service,
}

#[derive(Clone)]
pub struct Public {
    name: ServerName<'static>,
    key: Arc<CertifiedKey>,
    /// Seconds since the epoch.
    pub valid: Range<i64>,
    /// How `acme` renews it.
    pub subscription: Option<Redacted>,
}

/// Shows the certificates of services. It is asked only for names in the directory.
#[derive(Debug)]
pub struct ForServices(pub Arc<Certificates>);

impl Certificates {
    pub fn new(own: CertifiedKey, private_key: &PrivateKeyDer<'_>) -> Option<Self> {
        let seal = seal_of(private_key)?;
        Some(Self {
            own: Arc::new(own),
            for_browsers: OnceLock::new(),
            public: RwLock::default(),
            of_services: Mutex::default(),
            stand_ins: Mutex::default(),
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

    /// Returns the gateways' public name, if they have one.
    pub fn public_name(&self) -> Option<String> {
        Some(self.public.read().unwrap_or_else(PoisonError::into_inner).as_ref()?.name.to_str().into_owned())
    }

    pub fn held(&self, holder: Holder, name: &str) -> Option<Public> {
        match holder {
            Holder::Gateways => self.public.read().unwrap_or_else(PoisonError::into_inner).clone(),
            Holder::Service => lock(&self.of_services).get(name).map(|(_, public)| public.clone()),
        }
    }

    /// Returns the services' names whose certificates have expired.
    pub fn expired(&self, now: i64) -> Vec<String> {
        lock(&self.of_services)
            .iter()
            .filter(|(_, (_, it))| it.valid.end < now)
            .map(|(name, _)| name.clone())
            .collect()
    }

    pub fn remove(
        &self,
        registry: &Registry<impl Has<subject::Owner> + Has<subject::Sites>>,
        name: &str,
    ) -> Result<(), SqlError> {
        registry.remove_site_certificate(name).map(|()| drop(lock(&self.of_services).remove(name)))
    }

    /// The name of one in its last sixth: whoever should have renewed it did not.
    pub fn expiring(&self, now: i64) -> Option<String> {
        let public = self.public.read().unwrap_or_else(PoisonError::into_inner);
        Some(public.as_ref().filter(|public| is_expiring(&public.valid, now))?.name.to_str().into_owned())
    }

    /// Encrypts a secret for all gateways with this key.
    pub fn sealed(&self, secret: &Redacted) -> Result<String, PublicCertificateError> {
        let sealed = seal(&self.seal.public_key(), secret.expose().as_bytes());
        sealed.map(|sealed| sealed_to_text(&sealed)).map_err(|_| PublicCertificateError::Seal)
    }

    pub fn opened(&self, text: &str) -> Result<Redacted, PublicCertificateError> {
        let opened = sealed_from_text(text).ok().and_then(|sealed| open(&self.seal, &sealed).ok());
        Ok(Redacted::new(
            String::from_utf8_lossy(&opened.ok_or(PublicCertificateError::Sealed)?).into_owned(),
        ))
    }

    /// Shown from now on, here and by every other gateway.
    pub fn install(
        &self,
        registry: &Registry<impl Has<subject::Owner> + Has<subject::Sites>>,
        (holder, given): (Holder, &GivenCertificate),
        subscription: Option<Redacted>,
    ) -> Result<PublicCertificate, PublicCertificateError> {
        let GivenCertificate { name, certificate, key } = given;
        let public = Public::read(given, subscription)?;
        self.check_name(name)?;
        let stored = Stored {
            name: name.clone(),
            certificate: certificate.clone(),
            sealed_key: self.sealed(key)?,
            sealed_subscription: public.subscription.as_ref().map(|it| self.sealed(it)).transpose()?,
        };
        let text = serde_json::to_string(&stored).map_err(|_| PublicCertificateError::Seal)?;
        let shown = public.shown();
        match holder {
            Holder::Gateways => {
                registry.set_public_certificate(&text)?;
                *self.public.write().unwrap_or_else(PoisonError::into_inner) = Some(public);
            }
            Holder::Service => {
                registry.set_site_certificate(name, &text)?;
                lock(&self.of_services).insert(name.clone(), (text, public));
            }
        }
        Ok(shown)
    }

    /// Takes up what the registry has, and returns the certificate of the gateways' public name.
    pub fn load(
        &self,
        registry: &Registry<impl Has<subject::Owner> + Has<subject::Sites>>,
    ) -> Result<Option<PublicCertificate>, PublicCertificateError> {
        for (name, text) in registry.site_certificates()? {
            if lock(&self.of_services).get(&name).is_none_or(|(known, _)| *known != text) {
                match self.read(&text) {
                    Ok(public) => drop(lock(&self.of_services).insert(name, (text, public))),
                    Err(error) => tracing::warn!(name, %error, "cannot use a service's certificate"),
                }
            }
        }
        let Some(text) = registry.public_certificate()? else { return Ok(None) };
        let public = self.read(&text)?;
        let shown = public.shown();
        *self.public.write().unwrap_or_else(PoisonError::into_inner) = Some(public);
        Ok(Some(shown))
    }

    fn read(&self, text: &str) -> Result<Public, PublicCertificateError> {
        let Stored { name, certificate, sealed_key, sealed_subscription } =
            serde_json::from_str(text).map_err(|_| PublicCertificateError::Sealed)?;
        let given = GivenCertificate { name, certificate, key: self.opened(&sealed_key)? };
        Public::read(&given, sealed_subscription.map(|it| self.opened(&it)).transpose()?)
    }
}

/// Returns whether a certificate is in the last sixth of its life, by when it should have been renewed.
pub fn is_expiring(valid: &Range<i64>, now: i64) -> bool {
    (valid.end - now) * 6 <= valid.end - valid.start
}

/// Returns the seconds since the epoch in which a certificate is valid.
pub fn validity(certificate: &[u8]) -> Option<Range<i64>> {
    let (_, x509) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(x509.validity().not_before.timestamp()..x509.validity().not_after.timestamp())
}

impl ResolvesServerCert for ForServices {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name()?.trim_end_matches('.').to_ascii_lowercase();
        if let Some((_, public)) = lock(&self.0.of_services).get(&name) {
            return Some(Arc::clone(&public.key));
        }
        let mut stand_ins = lock(&self.0.stand_ins);
        let key = stand_ins.get(&name).cloned().or_else(|| self_signed(&name))?;
        stand_ins.insert(name, Arc::clone(&key));
        Some(key)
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
    self_signed("page.orama.internal")
}

fn self_signed(name: &str) -> Option<Arc<CertifiedKey>> {
    let (key, wanted) = (super::new_key().ok()?, rcgen::CertificateParams::new([name.to_owned()]).ok()?);
    let certificate = wanted.self_signed(&key).ok()?.der().clone();
    tracing::info!(
        name,
        sha256 = base16ct::lower::encode_string(&Sha256::digest(&certificate)),
        "made a certificate for browsers"
    );
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    CertifiedKey::from_der(vec![certificate], key, &orama_config::trust::provider()).ok().map(Arc::new)
}

impl Public {
    /// Returns the server's own certificate, in DER.
    pub fn first(&self) -> &[u8] {
        self.key.cert.first().map_or(&[], |first| first.as_ref())
    }

    fn shown(&self) -> PublicCertificate {
        let sha256 = base16ct::lower::encode_string(&Sha256::digest(self.first()));
        PublicCertificate { name: self.name.to_str().into_owned(), sha256 }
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
        let valid = validity(first).ok_or(PublicCertificateError::Certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key.expose().as_bytes())
            .map_err(|_| PublicCertificateError::Key)?;
        let provider = orama_config::trust::provider();
        let key = CertifiedKey::from_der(chain, key, &provider).map_err(PublicCertificateError::Pair)?;
        Ok(Self { name: called, key: Arc::new(key), valid, subscription })
    }
}
