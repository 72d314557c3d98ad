//! The first start of a gateway with a new cluster secret: one transaction moves the registry to it.
//! Every gateway tries, before it takes part in the election; one succeeds, and the others find nothing left to do.

use std::sync::Arc;

use orama_config::handover::{GATEWAY, HandoverKey};
use orama_policy::{ClusterSecret, Common};
use orama_protocol::Redacted;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest as _, Sha256};

use crate::clients::sql::{Sql, SqlError};
use crate::controllers::certificates::resolver;
use crate::registry::{Batch, Registry, Seal};
use crate::token;

/// The first API key is this name's secret, as in the gateway's profile.
const OPERATOR: &str = "operator";

fn failed(error: impl std::fmt::Display) -> SqlError {
    SqlError::Failed(format!("cannot reseal the registry: {error}"))
}

fn common(secret: &Redacted) -> Common {
    Common::new(secret.expose(), Vec::new())
}

/// SHA-256 of the certificate of the gateways that have this secret.
pub(super) fn certificate_of(secret: &Redacted) -> Result<String, SqlError> {
    let pem = common(secret).tls_certificate(GATEWAY);
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(failed)?;
    Ok(orama_protocol::hex(&Sha256::digest(certificate)))
}

pub(super) fn tls_key_of(secret: &Redacted) -> Result<PrivateKeyDer<'static>, SqlError> {
    PrivateKeyDer::from_pem_slice(common(secret).tls_key(GATEWAY).as_bytes()).map_err(failed)
}

/// Does nothing unless a rotation leads to this TLS key, in PEM. Blocks.
pub fn reseal(sql: &Arc<dyn Sql>, tls_key: &str) -> Result<(), SqlError> {
    let stored = || Registry::migrated(Box::new(Arc::clone(sql)));
    let Some(handover) = stored().handover()? else { return Ok(()) };
    let key = HandoverKey::of_tls_key(tls_key).map_err(failed)?;
    if key.public_key().to_string() != handover.rotation.handover {
        return Ok(());
    }
    let old_secret = key.open_old(&handover.sealed_old_secret).map_err(failed)?;
    let fresh =
        key.open_new(&handover.request.sealed_secret, &certificate_of(&old_secret)?).map_err(failed)?;
    let secret = Redacted::new(ClusterSecret::of(fresh.expose()).following(old_secret.expose()).to_string());
    let (old_key, new_key) = (tls_key_of(&old_secret)?, tls_key_of(&secret)?);

    let batch = Batch::new(Arc::clone(sql));
    let old = stored().sealed(Seal::of(&old_key));
    let new = Registry::migrated(Box::new(Arc::clone(&batch))).sealed(Seal::of(&new_key));
    let written = old.reseal(&new, &handover, &secret).and_then(|()| {
        new.set_first_key(&token::digest(&Redacted::new(common(&secret).secret_of(OPERATOR).to_string())))?;
        // One that does not open now stays as it is, and is reported at every start.
        if let Some(text) =
            old.public_certificate()?.and_then(|text| resolver::reseal(&text, &old_key, &new_key))
        {
            new.set_public_certificate(&text)?;
        }
        batch.commit()
    });
    match written {
        Ok(()) => tracing::info!(epoch = handover.rotation.epoch, "resealed the registry"),
        Err(error) if stored().handover()?.is_some() => return Err(error),
        Err(_) => tracing::info!("another gateway has resealed the registry"),
    }
    Ok(())
}
