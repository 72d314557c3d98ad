//! Reviews the `[backup]` table. Only a request can tell whether the bucket exists and accepts the key.

use std::net::Ipv4Addr;

use super::Review;
use crate::settings::backup::Backup;

/// These providers take a name before their endpoint's host for a bucket.
const PROVIDERS: [&str; 10] = [
    ".amazonaws.com",
    ".backblazeb2.com",
    ".cloud.ovh.net",
    ".digitaloceanspaces.com",
    ".googleapis.com",
    ".linodeobjects.com",
    ".r2.cloudflarestorage.com",
    ".scw.cloud",
    ".wasabisys.com",
    ".your-objectstorage.com",
];

fn is_provider(host: &str) -> bool {
    PROVIDERS.iter().any(|domain| host.ends_with(domain))
}

impl Review {
    pub(super) fn backup(&mut self, backup: &Backup) {
        let Backup {
            endpoint,
            bucket,
            prefix: _,
            region,
            virtual_host,
            ca,
            access_key_id,
            secret_access_key,
            interval_minutes: _,
            keep_last: _,
            keep_days: _,
        } = backup;
        let host = self.url("backup.endpoint", endpoint).host.to_ascii_lowercase();
        self.endpoint(&host, bucket, region);
        let is_tls = endpoint.starts_with("https://");
        let is_dns_name = !bucket.contains(|c: char| c.is_ascii_uppercase() || c == '_')
            && bucket.trim_matches(['-', '.']) == bucket;
        if *virtual_host && (host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok()) {
            self.refuse(
                "backup.virtual_host",
                "cannot put the bucket's name before an IP address; remove the key",
            );
        } else if *virtual_host && (!is_dns_name || (is_tls && bucket.contains('.'))) {
            self.warn("backup.virtual_host", "needs a bucket name of only a-z, 0-9 and -; remove the key");
        } else if !is_dns_name || (is_provider(&host) && !(3..=63).contains(&bucket.len())) {
            self.warn(
                "backup.bucket",
                "is not 3 to 63 of a-z 0-9 . -, as most servers require; check the name",
            );
        }
        if let Some(pem) = ca {
            self.certificates("backup.ca", pem, usize::MAX);
            if !is_tls {
                self.warn("backup.ca", "is not used with http://; write https:// in the endpoint");
            }
        }
        for (key, secret) in
            [("backup.access_key_id", access_key_id), ("backup.secret_access_key", secret_access_key)]
        {
            let text = secret.expose();
            if text.starts_with(['$', '<', '"', '\'']) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
                self.warn(key, "looks like a placeholder, or has quotes or spaces; paste the value itself");
            }
        }
        if secret_access_key.expose().starts_with("AKIA") {
            self.warn("backup.secret_access_key", "looks like a key's id; swap it with access_key_id");
        }
        if access_key_id.expose().starts_with("ASIA") {
            self.warn(
                "backup.access_key_id",
                "looks temporary, and no session token is sent; use a permanent key",
            );
        }
    }

    fn endpoint(&mut self, host: &str, bucket: &str, region: &str) {
        let key = "backup.endpoint";
        let is_amazon = host.ends_with(".amazonaws.com");
        if let Some(rest) = host.strip_prefix(&format!("{}.", bucket.to_ascii_lowercase())) {
            // A private server may have the same name as its bucket.
            self.add(
                key,
                "begins with the bucket's name, which each request adds again; remove it there",
                is_provider(rest),
            );
        } else if is_provider(host) && host.contains(".s3.") && !host.contains(".vpce.") {
            self.warn(key, "seems to begin with the name of a bucket; begin it with s3.");
        }
        if (is_provider(host) && host.contains("s3-website")) || host.ends_with("console.aws.amazon.com") {
            self.refuse(key, "is a web site and not the S3 API; use the provider's S3 endpoint");
        }
        let is_region = |label: &&str| label.matches('-').count() >= 2 && label.ends_with(char::is_numeric);
        let named = host.rsplit('.').nth(2).map(|label| label.trim_start_matches("s3-")).filter(is_region);
        if let Some(named) = named.filter(|named| is_provider(host) && *named != region) {
            self.add(
                "backup.region",
                &format!("is {region}, and the endpoint is in {named}; set region = \"{named}\""),
                is_amazon && host.starts_with("s3"),
            );
        }
    }
}
