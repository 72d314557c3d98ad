//! Reviews how a server is named and trusted: URLs, hosts and certificates.

use std::net::Ipv4Addr;

use super::Review;
use crate::network::is_host;
use crate::trust;

/// RFC 1035, section 2.3.4.
const NAME_LIMIT_BYTES: usize = 253;
const LABEL_LIMIT_BYTES: usize = 63;

pub(super) struct Url<'a> {
    pub host: &'a str,
    /// Has no query and no final slash.
    pub path: &'a str,
}

impl Review {
    pub(super) fn url<'a>(&mut self, key: &str, url: &'a str) -> Url<'a> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let rest = rest.split(['?', '#']).next().unwrap_or_default();
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse::<u16>().unwrap_or(0))),
            None => (authority, None),
        };
        if authority.contains('@') {
            self.refuse(key, "has a user or password, which a node does not send; remove it");
        } else if !url.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"<>\\`{}".contains(&byte)) {
            self.refuse(
                key,
                "has a space, a placeholder or another character that no URL has; percent-encode it",
            );
        } else if port == Some(0) {
            self.refuse(key, "has no valid port; write SCHEME://HOST[:PORT], with a port of 1 to 65535");
        } else {
            self.host(key, host);
        }
        if matches!((scheme, port), ("http", Some(443)) | ("https", Some(80))) {
            self.warn(key, "has the usual port of the other scheme; use http:// with 80, https:// with 443");
        }
        Url { host, path: path.trim_end_matches('/') }
    }

    pub(super) fn host(&mut self, key: &str, host: &str) {
        let address = host.parse::<Ipv4Addr>().ok();
        if host.starts_with('[') {
            // The CLI reads a bucket too, and its machine may have IPv6.
            self.add(
                key,
                "names an IPv6 address, and nodes have only IPv4; use a name or an IPv4 address",
                key != "backup.endpoint",
            );
        } else if host.eq_ignore_ascii_case("localhost") || address.is_some_and(|it| it.is_loopback()) {
            self.warn(key, "names the node itself; use an address at which nodes reach the server");
        } else if !address.map_or_else(|| is_host_name(host), is_host) {
            self.refuse(key, "has neither a valid host name nor a host's IPv4 address; correct it");
        }
    }

    pub(super) fn certificates(&mut self, key: &str, pem: &str, most: usize) {
        let listed = trust::certificates(pem.as_bytes()).unwrap_or_default();
        if pem.contains("PRIVATE KEY") {
            self.refuse(key, "contains a private key, and is not kept secret; leave only the certificates");
        } else if listed.len() > most {
            self.refuse(key, &format!("has more than {most} certificates; leave only the server's CA"));
        } else if trust::only(listed).is_err() {
            self.refuse(key, "has no valid certificate; paste the whole PEM text");
        }
    }
}

fn is_host_name(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_label = |label: &str| {
        (1..=LABEL_LIMIT_BYTES).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    // No top-level domain is a number, so such a name is a mistyped address.
    let is_numeric = name.rsplit('.').take(1).flat_map(str::bytes).all(|byte| byte.is_ascii_digit());
    name.len() <= NAME_LIMIT_BYTES && name.split('.').all(is_label) && !is_numeric
}
