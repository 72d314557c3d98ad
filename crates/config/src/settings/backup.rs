//! The `[backup]` section of the settings: the bucket, the schedule and the retention. Errors never quote a value.

use std::collections::BTreeMap;

use orama_protocol::Redacted;
use orama_protocol::backup::REGISTRY_PART;
use serde::Deserialize;

use super::Document;

/// Keys whose values are never shown.
pub const SECRETS: &[&str] = &["access_key_id", "secret_access_key"];

/// A year.
const INTERVAL_MAX_MINUTES: u32 = 366 * 24 * 60;
/// A prefix with over 10,000 backups cannot be listed or pruned. The rest is left for retries and `keep_last`.
const KEPT_MAX: u64 = 9000;

#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "BackupForm")]
pub struct Backup {
    /// Scheme, host and port, without a final slash.
    pub endpoint: String,
    pub bucket: String,
    /// Empty, or ends with a slash.
    pub prefix: String,
    pub region: String,
    pub virtual_host: bool,
    pub ca: Option<String>,
    pub access_key_id: Redacted,
    pub secret_access_key: Redacted,
    /// 0: only on demand.
    pub interval_minutes: u32,
    pub keep_last: u32,
    pub keep_days: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BackupForm {
    /// URL of the S3 API without the bucket, such as `https://s3.eu-central-1.amazonaws.com`; required.
    endpoint: String,
    /// Name of an existing bucket; required.
    bucket: String,
    /// Folder in the bucket. Default: none.
    #[serde(default)]
    prefix: String,
    /// The bucket's region. Default: `us-east-1`.
    region: Option<String>,
    /// Address the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Default: false.
    #[serde(default)]
    virtual_host: bool,
    /// PEM certificates to trust for the endpoint instead of the public CAs.
    ca: Option<String>,
    /// Required, and never shown.
    access_key_id: Redacted,
    /// Required, and never shown.
    secret_access_key: Redacted,
    /// Time between backups; 0 makes them only on demand. Default: 1440.
    interval_minutes: Option<u32>,
    /// Minutes between the backups of single services, by name. Default: `interval_minutes`.
    #[serde(default)]
    intervals: BTreeMap<String, u32>,
    /// This many of the newest complete backups are kept at any age; at least 1. Default: 7.
    keep_last: Option<u32>,
    /// Every backup is kept for this many days. Default: 30.
    keep_days: Option<u32>,
}

impl Backup {
    /// For display.
    pub fn url(&self) -> String {
        format!("{}/{}/{}", self.endpoint, self.bucket, self.prefix)
    }
}

impl Document {
    /// The minutes of `[backup.intervals]`, by service. They apply only if the rest of `[backup]` is valid.
    pub fn backup_intervals(&self) -> BTreeMap<String, u32> {
        let table = self.public.get("backup").and_then(|backup| backup.get("intervals"));
        table.and_then(|table| table.clone().try_into().ok()).unwrap_or_default()
    }
}

fn consists_of(text: &str, limit_bytes: usize, punctuation: &str) -> bool {
    (1..=limit_bytes).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

fn is_endpoint(url: &str) -> bool {
    let Some(authority) = url.strip_prefix("https://").or(url.strip_prefix("http://")) else { return false };
    let host = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) if port.parse::<u16>().is_ok_and(|port| port != 0) => host,
        Some(_) => return false,
        None => authority,
    };
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => consists_of(host, 253, ".-_"),
    }
}

impl TryFrom<BackupForm> for Backup {
    type Error = &'static str;

    fn try_from(form: BackupForm) -> Result<Self, Self::Error> {
        let endpoint = form.endpoint.trim().trim_end_matches('/');
        let folder = form.prefix.trim_matches('/');
        let trimmed = |secret: &Redacted| Redacted::new(secret.expose().trim().to_owned());
        let backup = Self {
            endpoint: if endpoint.contains("://") { endpoint.into() } else { format!("https://{endpoint}") },
            bucket: form.bucket,
            prefix: if folder.is_empty() { String::new() } else { format!("{folder}/") },
            region: form.region.unwrap_or_else(|| "us-east-1".into()),
            virtual_host: form.virtual_host,
            ca: form.ca,
            access_key_id: trimmed(&form.access_key_id),
            secret_access_key: trimmed(&form.secret_access_key),
            interval_minutes: form.interval_minutes.unwrap_or(24 * 60),
            keep_last: form.keep_last.unwrap_or(7),
            keep_days: form.keep_days.unwrap_or(30),
        };
        let is_name = |name: &str| consists_of(name, 255, ".-_") && !name.trim_matches('.').is_empty();
        let is_credential = |secret: &Redacted| {
            (1..=256).contains(&secret.expose().len()) && !secret.expose().contains(char::is_control)
        };
        let is_service = |name: &String| {
            consists_of(name, 32, "-") && !name.contains(char::is_uppercase) && name != REGISTRY_PART
        };
        let kept = |minutes: &u32| u64::from(backup.keep_days) * 24 * 60 / u64::from(*minutes).max(1);
        let rules = [
            (
                is_endpoint(&backup.endpoint),
                "[backup] endpoint must be like https://s3.example.com, without a bucket, path or password",
            ),
            (is_name(&backup.bucket), "[backup] bucket must be a name of A-Z a-z 0-9 . _ -, without s3://"),
            (
                folder.is_empty() || folder.len() <= 255 && folder.split('/').all(is_name),
                "[backup] prefix must be folders of A-Z a-z 0-9 . _ -, at most 255 characters in all",
            ),
            (is_name(&backup.region), "[backup] region must be like us-east-1"),
            (
                backup.ca.as_ref().is_none_or(|ca| ca.contains("-----BEGIN CERTIFICATE-----")),
                "[backup] ca must be the text of PEM certificates, not a file name",
            ),
            (
                is_credential(&backup.access_key_id) && is_credential(&backup.secret_access_key),
                "[backup] access_key_id and secret_access_key must each be one line of 1 to 256 characters",
            ),
            (
                backup.interval_minutes <= INTERVAL_MAX_MINUTES,
                "[backup] interval_minutes must be at most a year; use 0 for backups on demand",
            ),
            (
                form.intervals.keys().all(is_service),
                "[backup.intervals] takes the names of services; the registry is in every backup",
            ),
            (
                form.intervals.values().all(|minutes| (1..=INTERVAL_MAX_MINUTES).contains(minutes)),
                "[backup.intervals] must give each service minutes, from 1 to a year",
            ),
            (
                form.intervals.is_empty() || backup.interval_minutes > 0,
                "[backup.intervals] needs a schedule; remove it, or set interval_minutes above 0",
            ),
            (
                form.intervals.values().all(|minutes| kept(minutes) <= KEPT_MAX),
                "[backup.intervals] would keep over 9,000 backups; lengthen the shortest, or lower keep_days",
            ),
            (backup.keep_last >= 1, "[backup] keep_last must be at least 1"),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(backup), |(_, rule)| Err(rule))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECTION: &str = "endpoint = 's3.example.com/'\nbucket = 'b'\nprefix = '/a/b/'\n\
                           access_key_id = 'hidden-id'\nsecret_access_key = 'hidden-key '\n";

    #[test]
    fn values_are_normalized_and_credentials_stay_hidden() {
        let backup: Backup = toml::from_str(SECTION).unwrap();
        assert_eq!(backup.url(), "https://s3.example.com/b/a/b/");
        assert_eq!(backup.secret_access_key.expose(), "hidden-key");
        assert!(!format!("{backup:?}").contains("hidden"));
        assert!(is_endpoint("http://[::1]:9000") && is_endpoint("http://[::1]"));
    }

    #[test]
    fn services_have_intervals_of_their_own() {
        let parse =
            |more| Document::parse(&format!("[backup]\n{SECTION}{more}"), &Document::default()).unwrap();
        assert_eq!(parse("[backup.intervals]\ndb = 5").backup_intervals(), [("db".to_owned(), 5)].into());
        assert!(parse("").backup_intervals().is_empty());
    }

    #[test]
    fn a_wrong_value_is_named() {
        for (from, to, key) in [
            ("s3.example.com/", "https://s3.example.com/bucket", "endpoint"),
            ("s3.example.com/", "https://id:hidden@s3.example.com", "endpoint"),
            ("s3.example.com/", "s3://bucket", "endpoint"),
            ("s3.example.com/", "s3.example.com:99999", "endpoint"),
            ("'b'", "'s3://b'", "bucket"),
            ("/a/b/", "a/../b", "prefix"),
            ("hidden-key ", "", "secret_access_key"),
            ("bucket =", "keep_last = 0\nbucket =", "keep_last"),
            ("bucket =", "ca = 'ca.pem'\nbucket =", "ca must"),
            ("bucket =", "intervals.db = 0\nbucket =", "from 1 to a year"),
            ("bucket =", "intervals.db = 600000\nbucket =", "from 1 to a year"),
            ("bucket =", "intervals.registry = 60\nbucket =", "names of services"),
            ("bucket =", "intervals.'db_10.0.0.2' = 60\nbucket =", "names of services"),
            ("bucket =", "intervals.db = 60\ninterval_minutes = 0\nbucket =", "needs a schedule"),
            ("bucket =", "intervals.db = 4\nbucket =", "lower keep_days"),
        ] {
            let error = toml::from_str::<Backup>(&SECTION.replace(from, to)).unwrap_err();
            assert!(error.message().contains(key) && !error.message().contains("hidden"), "{to}: {error}");
        }
    }
}
