//! Moves a registry of an earlier secret epoch to this gateway's, in one transaction. The secrets come from the node's agent, so
//! this also works if the registry has no record of the rotation: a replica that lagged and was recovered, or an older backup.

use std::sync::Arc;

use orama_mesh::control::Client;
use orama_policy::{ClusterSecret, Common};
use orama_protocol::Redacted;
use orama_protocol::backup::Dump;
use orama_protocol::roles::{GATEWAY, OPERATOR};
use orama_protocol::rotation::HeldSecret;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest as _, Sha256};

use crate::clients::sql::{Sql, SqlError, Statement};
use crate::config::{Config, ControlPlane};
use crate::controllers::certificates::resolver;
use crate::registry::{Batch, Registry, Seal};
use crate::token;

fn failed(error: impl std::fmt::Display) -> SqlError {
    SqlError::Failed(format!("cannot reseal the registry: {error}"))
}

/// SHA-256 of the certificate of the gateways that have this secret.
pub(super) fn certificate_of(secret: &str) -> Result<String, SqlError> {
    let pem = Common::new(secret, Vec::new()).tls_certificate(GATEWAY);
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(failed)?;
    Ok(orama_protocol::hex(&Sha256::digest(certificate)))
}

pub(super) fn tls_key_of(secret: &str) -> Result<PrivateKeyDer<'static>, SqlError> {
    PrivateKeyDer::from_pem_slice(Common::new(secret, Vec::new()).tls_key(GATEWAY).as_bytes()).map_err(failed)
}

fn sealed_with(sql: impl Sql + 'static, secret: &str) -> Result<Registry, SqlError> {
    Ok(Registry::migrated(Box::new(sql)).sealed(Seal::of(&tls_key_of(secret)?)))
}

/// The secret of this gateway's node, with the earlier ones.
pub struct Epochs(pub(super) HeldSecret);

impl Epochs {
    /// None unless this is a node's gateway, and its certificate (SHA-256) is that of the node's current secret. Blocks.
    pub fn ask(config: &Config, certificate: &str) -> Result<Option<Self>, SqlError> {
        let Some(mesh) = config.mesh.as_ref().filter(|_| config.control_plane() == ControlPlane::SelfHosted)
        else {
            return Ok(None);
        };
        let held = Client::new(&mesh.control).held_secret();
        let held = held.map_err(|error| failed(orama_failure::chain(&error)))?;
        Ok((certificate_of(held.cluster_secret.expose())? == certificate).then_some(Self(held)))
    }

    fn current(&self) -> &str {
        self.0.cluster_secret.expose()
    }

    /// The earlier secret that this registry is sealed with.
    fn secret_of(&self, sql: &Arc<dyn Sql>) -> Result<Option<&str>, SqlError> {
        for earlier in ClusterSecret::of(self.current()).history().skip(1).map(ClusterSecret::current) {
            if sealed_with(Arc::clone(sql), earlier)?.has_this_seal()? {
                return Ok(Some(earlier));
            }
        }
        Ok(None)
    }

    /// False if the registry is not this cluster's from an earlier epoch. Blocks.
    pub fn reseal(&self, sql: &Arc<dyn Sql>) -> Result<bool, SqlError> {
        let Some(earlier) = self.secret_of(sql)? else {
            tracing::error!("cannot reseal the registry: no earlier secret of this node opens it");
            return Ok(false);
        };
        let secret = self.current();
        let (old_key, new_key) = (tls_key_of(earlier)?, tls_key_of(secret)?);
        let old = Registry::migrated(Box::new(Arc::clone(sql))).sealed(Seal::of(&old_key).lenient());
        // A revoked node knows the earlier secret, and could have sealed a wallet of its own.
        let founder = old.owner(None)?.map(|key| key.address().to_string());
        if founder != self.0.founder {
            tracing::error!("cannot reseal the registry: it names another owner than this node");
            return Ok(false);
        }
        let certificate = certificate_of(secret)?;
        let handover = old.handover()?.filter(|handover| handover.rotation.certificate == certificate);
        let batch = Batch::new(Arc::clone(sql));
        let new = sealed_with(Arc::clone(&batch), secret)?;
        old.reseal(&new, &self.0.cluster_secret, handover.as_ref().map(|handover| &handover.request))?;
        let first_key = Common::new(secret, Vec::new()).secret_of(OPERATOR);
        new.set_first_key(&token::digest(&Redacted::new(first_key.to_string())))?;
        // One that does not open now stays as it is, and is reported at every start.
        if let Some(text) = old.public_certificate()?.and_then(|it| resolver::reseal(&it, &old_key, &new_key))
        {
            new.set_public_certificate(&text)?;
        }
        for (name, text) in old.site_certificates()? {
            resolver::reseal(&text, &old_key, &new_key)
                .map_or(Ok(()), |text| new.set_site_certificate(&name, &text))?;
        }
        batch.commit().map(|()| true)
    }

    /// The dump as if it were of the current epoch, or None if it is not this cluster's from an earlier one. Blocks.
    pub(crate) fn reseal_dump(&self, dump: &Dump) -> Result<Option<Dump>, SqlError> {
        let (secret, sql) = (self.current(), Registry::load(dump)?);
        if !self.reseal(&sql)? {
            return Ok(None);
        }
        // Their keys were to be replaced after the rotation.
        sql.execute(&[Statement {
            sql: "DELETE FROM settings WHERE name = 'public_certificate' OR name LIKE 'site-certificate:%'",
            values: vec![],
        }])?;
        sealed_with(sql, secret)?.dump(certificate_of(secret)?).map(Some)
    }
}
