//! Gateway URLs: which are accepted, and when two name the same gateway.

use std::net::{IpAddr, Ipv4Addr};

use ureq::http::Uri;

use crate::failure::{Exit, Failure};

/// A self-hosted cluster has a comma-separated list.
pub fn each(urls: &str) -> impl Iterator<Item = &str> {
    urls.split(',').map(|url| url.trim().trim_end_matches('/'))
}

pub fn first(urls: &str) -> &str {
    each(urls).next().unwrap_or_default()
}

/// Whether the lists have a gateway in common.
pub fn overlap(these: &str, those: &str) -> bool {
    let key = |url: &str| {
        let uri: Uri = with_scheme(url).parse().ok()?;
        let (host, port) = endpoint(&uri);
        Some((uri.scheme().cloned(), host.to_ascii_lowercase(), port, uri.path().to_owned()))
    };
    let those: Vec<_> = each(those).filter_map(key).collect();
    each(these).filter_map(key).any(|this| those.contains(&this))
}

/// Adds the gateway of a node to the list of a self-hosted cluster.
pub fn add_node(urls: &mut String, ip: Ipv4Addr) {
    let url = format!("https://{ip}");
    if !overlap(urls, &url) {
        *urls += &format!(",{url}");
    }
}

/// The host, without the brackets of an IPv6 address, and the port.
pub fn endpoint(uri: &Uri) -> (&str, u16) {
    let default = if uri.scheme_str() == Some("http") { 80 } else { 443 };
    (uri.host().unwrap_or_default().trim_matches(['[', ']']), uri.port_u16().unwrap_or(default))
}

fn with_scheme(url: &str) -> String {
    if url.contains("://") { url.to_owned() } else { format!("https://{url}") }
}

/// Returns the URL with a scheme and without a trailing slash. Plain HTTP is for loopback only: a bearer token must
/// not cross a network unencrypted.
pub fn check(url: &str) -> Result<String, Failure> {
    let invalid = |why: &str| {
        // Leaves out a password.
        let shown = url.rsplit('@').next().unwrap_or_default();
        Failure::new(Exit::Usage, format!("cannot use gateway {shown:?}: {why}"))
            .next("write it as https://gateway.example.com")
    };
    let full = with_scheme(url.trim());
    let uri: Uri = full.parse().map_err(|_| invalid("not a URL"))?;
    let (host, _) = endpoint(&uri);
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let has_port = authority.rsplit(']').next().is_some_and(|rest| rest.contains(':'));
    let loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match uri.scheme_str() {
        _ if authority.contains('@') => Err(invalid("it must not contain credentials")),
        _ if full.contains(',') => {
            Err(invalid("a list of URLs needs the certificate of a self-hosted cluster (--ca)"))
        }
        _ if host.is_empty() || (has_port && uri.port_u16().is_none()) => Err(invalid("not a URL")),
        _ if uri.query().is_some() => Err(invalid("it must not contain a query")),
        Some("http") if !loopback => Err(invalid("plain http is allowed on loopback only; use https")),
        Some("http" | "https") => Ok(full.trim_end_matches('/').to_owned()),
        _ => Err(invalid("the scheme must be https")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_is_recognized_however_it_is_written() {
        for same in ["https://b/", "x, https://a", "B", "HTTPS://b:443"] {
            assert!(overlap("https://a,https://b", same), "{same}");
        }
        for other in ["https://c", "http://b", "b:8443", "https://b/other", "b.example.com", ""] {
            assert!(!overlap("https://a,https://b", other), "{other}");
        }
    }

    #[test]
    fn the_scheme_defaults_to_https() {
        for (url, full) in
            [("gw.example.com", "https://gw.example.com"), (" [::1]:8443/ ", "https://[::1]:8443")]
        {
            assert_eq!(check(url).unwrap(), full);
        }
        for url in ["", "gw:port", "gw:70000", "https:/gw", "a/,b"] {
            assert!(check(url).is_err(), "{url}");
        }
    }
}
