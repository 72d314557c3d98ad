//! The certificates of services' public names, and the attempts to get them. All are records.

use std::collections::BTreeMap;

use orama_protocol::services::Authority;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::Registry;
use super::subject::{self, Has};
use crate::clients::sql::SqlError;

const CERTIFICATE: &str = "site-certificate:";
const ATTEMPT: &str = "certificate-attempt:";
const ISSUER: &str = "site-issuer";

/// The authority for a name's first certificate.
#[derive(Serialize, Deserialize)]
pub struct Issuer {
    pub authority: Authority,
    pub sealed_subscription: String,
}

/// The orders for one name since its certificate was last good. Each is recorded before it is sent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Attempts {
    pub count: u32,
    /// When the last one began, in seconds since the epoch, and why it failed.
    pub at: i64,
    pub why: String,
}

impl<Tables: Has<subject::Sites>> Registry<Tables> {
    /// Returns each as it is stored, by name.
    pub fn site_certificates(&self) -> Result<BTreeMap<String, String>, SqlError> {
        let all = self.all().records::<Box<RawValue>>(CERTIFICATE)?;
        Ok(all
            .into_iter()
            .map(|(name, text)| (name[CERTIFICATE.len()..].into(), text.get().into()))
            .collect())
    }

    pub(crate) fn set_site_certificate(&self, name: &str, text: &str) -> Result<(), SqlError> {
        self.set(&format!("{CERTIFICATE}{name}"), text)
    }

    pub(crate) fn remove_site_certificate(&self, name: &str) -> Result<(), SqlError> {
        self.all().remove_record(&format!("{CERTIFICATE}{name}"))
    }

    pub(crate) fn site_issuer(&self) -> Result<Option<Issuer>, SqlError> {
        self.all().record(ISSUER)
    }

    pub(crate) fn set_site_issuer(&self, issuer: &Issuer) -> Result<(), SqlError> {
        self.all().set_record(ISSUER, issuer)
    }

    /// By name.
    pub(crate) fn certificate_attempts(&self) -> Result<BTreeMap<String, Attempts>, SqlError> {
        Ok(self
            .all()
            .records(ATTEMPT)?
            .into_iter()
            .map(|(name, it)| (name[ATTEMPT.len()..].into(), it))
            .collect())
    }

    pub(crate) fn set_certificate_attempts(
        &self,
        name: &str,
        attempts: Option<&Attempts>,
    ) -> Result<(), SqlError> {
        let name = format!("{ATTEMPT}{name}");
        attempts.map_or_else(
            || self.all().remove_record(&name),
            |attempts| self.all().set_record(&name, attempts),
        )
    }
}
