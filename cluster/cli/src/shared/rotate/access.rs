//! The certificate and the first API key of a new secret epoch on this machine. They wait in the environment's folder as
//! `rotation-FINGERPRINT.toml` until a gateway answers to them, and only then replace the old ones.

use std::path::{Path, PathBuf};

use orama_policy::Common;
use orama_protocol::roles::{GATEWAY, OPERATOR};
use orama_protocol::{Redacted, hex};
use serde::{Deserialize, Serialize};

use crate::clients::gateway::{self, Gateway, Trust};
use crate::clients::node_file;
use crate::failure::Failure;
use crate::local::write_private;
use crate::shared::environment::session::Session;
use crate::shared::environment::{Environment, read_toml, write_toml};

const PREFIX: &str = "rotation-";

#[derive(Serialize, Deserialize)]
pub struct Access {
    /// SHA-256 of the certificate.
    pub fingerprint: String,
    certificate: String,
    key: Redacted,
    pub cause: Option<Cause>,
}

/// The command that began a rotation, with its node's id. Run again, it resumes only that one.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    Demoted(String),
    Revoked(String),
}

impl Access {
    pub fn of(secret: &Redacted) -> Result<Self, Failure> {
        let common = Common::new(secret.expose(), Vec::new());
        let (certificate, key) = (common.tls_certificate(GATEWAY), common.secret_of(OPERATOR));
        let fingerprint = hex(&gateway::fingerprint(certificate.as_bytes())?);
        Ok(Self { fingerprint, certificate, key: Redacted::new(key.to_string()), cause: None })
    }

    pub fn sha256(&self) -> Result<[u8; 32], Failure> {
        gateway::fingerprint(self.certificate.as_bytes())
    }

    pub fn open(&self, urls: &str) -> Result<Gateway, Failure> {
        Gateway::new(urls, Trust::Only(self.certificate.clone().into_bytes()), Some(self.key.clone()))
    }

    fn path(&self, environment: &Environment) -> PathBuf {
        environment.folder.join(format!("{PREFIX}{:.16}.toml", self.fingerprint))
    }

    pub fn keep(&self, environment: &Environment) -> Result<(), Failure> {
        write_toml(&self.path(environment), self)
    }

    /// A file that stays is tried in vain by the next run, and does no other harm.
    pub fn discard(&self, environment: &Environment) {
        let _harmless = std::fs::remove_file(self.path(environment));
    }

    pub fn pending(environment: &Environment) -> Vec<Self> {
        let is_ours =
            |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX));
        let files = node_file::list(&environment.folder).into_iter().filter(is_ours);
        files.filter_map(|path| read_toml(&path).ok().flatten()).collect()
    }

    /// Returns the files of certificate and key. The pending file stays, so an interrupted call is repeated.
    pub fn adopt(&self, environment: &Environment) -> Result<(PathBuf, PathBuf), Failure> {
        let key = own_file(environment, environment.settings.api_key_file.as_deref(), "first.key");
        write_private(&key, self.key.expose().as_bytes())?;
        let ca = pin(environment, &self.certificate, Some(key.clone()))?;
        Ok((ca, key))
    }
}

/// Replaces the environment's certificate, and its credentials, which were bound to the old one. Returns the certificate's file.
pub fn pin(environment: &Environment, certificate: &str, key: Option<PathBuf>) -> Result<PathBuf, Failure> {
    let ca = own_file(environment, environment.settings.ca.as_deref(), "gateway.crt");
    let urls = environment.urls().map(str::to_owned);
    write_private(&ca, certificate.as_bytes())?;
    environment.save(|saved| {
        saved.gateway = saved.gateway.take().or(urls);
        (saved.ca, saved.certificate, saved.api_key_file) = (Some(ca.clone()), None, key);
    })?;
    Session::remove(&environment.folder)?;
    Ok(ca)
}

/// A file that the CLI made is replaced where it is, as variables and scripts name it. A user's file is left alone.
fn own_file(environment: &Environment, current: Option<&Path>, name: &str) -> PathBuf {
    let is_own = |path: &&Path| path.parent() == Some(&environment.folder.join("nodes"));
    current.filter(is_own).map_or_else(|| environment.folder.join(name), Path::to_owned)
}
