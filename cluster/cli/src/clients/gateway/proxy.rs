//! Chooses a proxy from the environment by curl's rules (curl(1), ENVIRONMENT), and has ureq connect through it.
//! ureq's own choice differs: it ignores the scheme of the request, bypasses a proxy whose URL is invalid, and matches
//! neither ranges nor subdomains in `no_proxy`.

use std::net::IpAddr;
use std::sync::Arc;
use std::{fmt, io};

use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use ureq::http::Uri;
use ureq::tls::{RootCerts, TlsConfig};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    ConnectProxyConnector, ConnectionDetails, Connector, RustlsConnector, SocksConnector, Transport,
};
use ureq::{Agent, ProxyProtocol};

use super::{tcp, url};
use crate::failure::{Exit, Failure};
use crate::local::variable;

/// curl's default for every kind of proxy but https.
const DEFAULT_PORT: u16 = 1080;

#[derive(Clone, Debug)]
pub struct Proxy {
    pub server: ureq::Proxy,
    /// Its URL without the password, and the variable that named it.
    shown: String,
}

/// A failure before the connection reached its destination.
#[derive(Debug, thiserror::Error)]
#[error("{proxy} did not connect to {target}: {problem}")]
pub struct ProxyError {
    proxy: String,
    target: String,
    problem: io::Error,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

impl Proxy {
    /// None: connect directly.
    pub fn for_uri(uri: &Uri) -> Result<Option<Self>, Failure> {
        Self::choose(uri, |name| variable(name).map(|value| value.to_string_lossy().into_owned()))
    }

    fn choose(uri: &Uri, variable: impl Fn(&str) -> Option<String>) -> Result<Option<Self>, Failure> {
        let first = |names: &[&'static str]| names.iter().find_map(|name| Some((*name, variable(name)?)));
        if first(&["no_proxy", "NO_PROXY"]).is_some_and(|(_, list)| is_exempt(url::endpoint(uri).0, &list)) {
            return Ok(None);
        }
        let found = match uri.scheme_str() {
            // Not HTTP_PROXY: under CGI a request header sets that variable.
            Some("http") => first(&["http_proxy", "all_proxy", "ALL_PROXY"]),
            _ => first(&["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"]),
        };
        let Some((name, value)) = found else { return Ok(None) };
        // The message leaves out the value, which may hold a password.
        Self::parse(name, value.trim()).map(Some).ok_or_else(|| {
            Failure::new(Exit::Usage, format!("cannot use the proxy in {name}: not a proxy URL")).next(
                "write it as [SCHEME://][USER:PASSWORD@]HOST[:PORT], with the scheme http, https, socks4, socks4a, socks5 or socks5h",
            )
        })
    }

    fn parse(variable: &str, value: &str) -> Option<Self> {
        let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
        let scheme = scheme.to_ascii_lowercase();
        let protocol = match &*scheme {
            // ureq would take it for SOCKS5.
            "socks" => ProxyProtocol::Socks4,
            scheme => ProxyProtocol::try_from(scheme).ok()?,
        };
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let authority = rest.split('/').next()?;
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None if protocol == ProxyProtocol::Https => (authority, 443),
            None => (authority, DEFAULT_PORT),
        };
        let mut server = ureq::Proxy::builder(protocol).host(host).port(port);
        if let Some(login) = login {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            let decoded = |text| percent_decode_str(text).decode_utf8().ok();
            server = server.username(&decoded(user)?).password(&decoded(password)?);
        }
        let shown = format!("proxy {scheme}://{host}:{port} ({variable})");
        Some(Self { server: server.build().ok()?, shown })
    }

    /// Returns a connection that behaves like a direct one to `target`. An HTTP proxy is not asked for a tunnel to a
    /// plain-HTTP target, so the agent that sends those requests needs `server` in its own configuration.
    pub fn connect(
        &self,
        target: &Uri,
        details: &ConnectionDetails,
    ) -> Result<Box<dyn Transport>, ureq::Error> {
        // An https proxy is verified against the system's CAs, never against the gateway's.
        let tls = TlsConfig::builder().root_certs(RootCerts::PlatformVerifier).build();
        let config = Agent::config_builder().proxy(Some(self.server.clone())).tls_config(tls).build();
        let mut details = ConnectionDetails {
            uri: target,
            config: &config,
            resolver: &DefaultResolver::default(),
            run_connector: Arc::new(open_http_proxy),
            ..tcp::restarted(details)
        };
        if self.server.resolve_target() {
            // ureq sends only the first address, and SOCKS4 has no IPv6.
            let found = tcp::resolve(target, &details)?;
            let address = found.iter().min_by_key(|address| address.is_ipv6());
            details.addrs.push(*address.ok_or(ureq::Error::HostNotFound)?);
        }
        let connector = ().chain(SocksConnector::default()).chain(ConnectProxyConnector::default());
        let transport = connector.connect(&details, None::<()>).map_err(|error| {
            let target = format!("{}:{}", target.host().unwrap_or_default(), url::endpoint(target).1);
            io::Error::other(ProxyError { proxy: self.to_string(), target, problem: error.into_io() })
        })?;
        Ok(transport.ok_or(ureq::Error::ConnectionFailed)?.boxed())
    }
}

fn open_http_proxy(details: &ConnectionDetails) -> Result<Box<dyn Transport>, ureq::Error> {
    let transport = RustlsConnector::default().connect(details, Some(tcp::connect(details)?))?;
    Ok(transport.ok_or(ureq::Error::ConnectionFailed)?.boxed())
}

/// Whether a `no_proxy` list covers the host: `*`, domains with their subdomains, addresses and CIDR ranges.
fn is_exempt(host: &str, list: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let covers = |entry: &str| match host.parse::<IpAddr>() {
        Ok(ip) => {
            entry.parse() == Ok(ip)
                || orama_protocol::with_prefix::<IpNet>(entry).is_ok_and(|range| range.contains(&ip))
        }
        Err(_) => {
            let domain = entry.trim_matches('.').to_ascii_lowercase();
            host.strip_suffix(&domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        }
    };
    list.trim() == "*" || list.split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).any(covers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `variables` are `NAME=VALUE`, separated by semicolons.
    fn chosen(url: &str, variables: &str) -> Result<Option<Proxy>, Failure> {
        let value = |name: &str| {
            variables.split(';').find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        };
        Proxy::choose(&url.parse().unwrap(), value)
    }

    #[test]
    fn variables_have_the_precedence_that_curl_gives_them() {
        for (url, variables, expected) in [
            ("https://a", "HTTPS_PROXY=x;https_proxy=y;all_proxy=z", "http://y:1080 (https_proxy)"),
            ("https://a", "HTTPS_PROXY=https://x/;all_proxy=z", "https://x:443 (HTTPS_PROXY)"),
            ("https://a", "http_proxy=x;ALL_PROXY=SOCKS5://u:p@[::1]", "socks5://[::1]:1080 (ALL_PROXY)"),
            ("http://a", "http_proxy=x:3128;all_proxy=z", "http://x:3128 (http_proxy)"),
            ("http://a", "HTTP_PROXY=x;https_proxy=y", ""),
            ("https://a", "all_proxy=x;no_proxy=b;NO_PROXY=a", "http://x:1080 (all_proxy)"),
            ("https://a", "all_proxy=ftp://x;NO_PROXY=a", ""),
        ] {
            let shown = chosen(url, variables).unwrap().map(|proxy| proxy.to_string()).unwrap_or_default();
            assert_eq!(shown.trim_start_matches("proxy "), expected, "{variables}");
        }
    }

    #[test]
    fn no_proxy_matches_domains_addresses_and_ranges() {
        for (host, list, exempt) in [
            ("gw.example.com", "*", true),
            ("GW.example.com.", "a, .Example.com", true),
            ("example.com", ".example.com", true),
            ("badexample.com", "example.com", false),
            ("example.com", "a,*", false),
            ("example.com", ",.", false),
            ("192.0.2.7", "192.0.2.0/24", true),
            ("192.0.2.7", "2.7,192.0.3.0/24", false),
            ("192.0.2.7", "192.000.002.000/24", true),
            ("::1", "localhost 0::1", true),
        ] {
            assert_eq!(is_exempt(host, list), exempt, "{host} in {list}");
        }
    }

    /// When this fails, more of this module can be left to ureq.
    #[test]
    fn ureq_reads_proxy_urls_and_no_proxy_otherwise_than_curl() {
        assert_ne!(ureq::Proxy::new("x").unwrap().port(), DEFAULT_PORT);
        for (host, list) in [("192.0.2.7", "192.0.2.0/24"), ("gw.example.com", "example.com")] {
            let proxy = ureq::Proxy::builder(ProxyProtocol::Http).no_proxy(list).build().unwrap();
            let uri = format!("https://{host}").parse().unwrap();
            assert!(is_exempt(host, list) && !proxy.is_no_proxy(&uri), "{host} in {list}");
        }
    }

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        let proxy = chosen("https://a", "all_proxy=me%40x:p%3Aw@d%@x").unwrap().unwrap();
        assert_eq!((proxy.server.username(), proxy.server.password()), (Some("me@x"), Some("p:w@d%")));
        for value in ["ftp://u:s3cret@x", "u:s3cret@x:port", "u:s3cret@"] {
            let failure = chosen("https://a", &format!("all_proxy={value}")).unwrap_err().to_string();
            assert!(failure.contains("all_proxy") && !failure.contains("s3cret"), "{failure}");
        }
    }
}
