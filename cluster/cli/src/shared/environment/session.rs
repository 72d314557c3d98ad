//! The sign-in that `orama login` stores in an environment's folder.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use orama_protocol::Redacted;
use orama_wallet::SignIn;
use orama_wallet::statement::UtcSeconds;
use serde::{Deserialize, Serialize};

use super::{read_toml, remove_file, write_toml};
use crate::clients::gateway::{self, Gateway, Trust};
use crate::failure::{Exit, Failure};

const FILE: &str = "session.toml";

/// Release 0.6 rejects unknown fields in this file, so it cannot gain any.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Session {
    /// Comma-separated URLs of all nodes.
    pub gateway: String,
    /// In PEM. The credential goes only to a gateway with this certificate.
    pub certificate: String,
    pub credential: Redacted,
}

impl Session {
    pub(super) fn read(folder: &Path) -> Result<Option<Self>, Failure> {
        read_toml(&folder.join(FILE))
            .map_err(|failure| failure.next("delete the file, then run `orama login`"))
    }

    pub fn write(&self, folder: &Path) -> Result<(), Failure> {
        write_toml(&folder.join(FILE), self)
    }

    /// Returns whether there was one.
    pub fn remove(folder: &Path) -> Result<bool, Failure> {
        remove_file(&folder.join(FILE))
    }

    pub fn is_valid(&self) -> bool {
        let (Ok(certificate), Ok(now)) = (gateway::fingerprint(self.certificate.as_bytes()), now()) else {
            return false;
        };
        SignIn::check(self.credential.expose(), certificate, now).is_ok()
    }

    pub fn open(&self, urls: &str) -> Result<Gateway, Failure> {
        Gateway::new(urls, Trust::Only(self.certificate.clone().into_bytes()), Some(self.credential.clone()))
    }
}

pub fn now() -> Result<UtcSeconds, Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    UtcSeconds::from_unix_seconds(now).ok_or_else(|| {
        Failure::new(Exit::Failed, "cannot read the time: the clock is out of range")
            .next("set this machine's clock")
    })
}
