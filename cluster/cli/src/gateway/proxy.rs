//! Chooses a proxy from the environment by curl's rules (curl(1), ENVIRONMENT). `handshake` speaks to it.
//! ureq's own support differs: it ignores the scheme of the request, and bypasses a proxy that it cannot use.

mod handshake;

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use orama_protocol::Redacted;
use ureq::http::Uri;

use super::url;
use crate::failure::{Exit, Failure};
use crate::local::variable;

/// curl's default for every kind of proxy but https.
const DEFAULT_PORT: u16 = 1080;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Http,
    Https,
    Socks4 { remote_dns: bool },
    Socks5 { remote_dns: bool },
}

#[derive(Clone, Debug)]
pub struct Proxy {
    kind: Kind,
    /// Its host and port; the scheme is https if the connection to it uses TLS.
    uri: Uri,
    /// User name and password.
    login: Option<(Redacted, Redacted)>,
    /// Its URL without the password, and the variable that named it.
    shown: String,
}

/// A failure before the connection reached its destination.
#[derive(Debug, thiserror::Error)]
#[error("{proxy} {problem}")]
pub struct ProxyError {
    proxy: String,
    problem: String,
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
        Self::parse(name, &Redacted::new(value)).map(Some).ok_or_else(|| {
            Failure::new(Exit::Usage, format!("cannot use the proxy in {name}: not a proxy URL")).next(
                "write it as [SCHEME://][USER:PASSWORD@]HOST[:PORT], with the scheme http, https, socks4, socks4a, socks5 or socks5h",
            )
        })
    }

    fn parse(variable: &str, value: &Redacted) -> Option<Self> {
        let value = value.expose().trim();
        let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
        let scheme = scheme.to_ascii_lowercase();
        let kind = match &*scheme {
            "http" => Kind::Http,
            "https" => Kind::Https,
            "socks" | "socks4" | "socks4a" => Kind::Socks4 { remote_dns: scheme == "socks4a" },
            "socks5" | "socks5h" => Kind::Socks5 { remote_dns: scheme == "socks5h" },
            _ => return None,
        };
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let login = match login.map(|login| login.split_once(':').unwrap_or((login, ""))) {
            Some((user, password)) => Some((percent_decoded(user)?, percent_decoded(password)?)),
            None => None,
        };
        let authority = rest.split('/').next()?;
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (authority, if kind == Kind::Https { 443 } else { DEFAULT_PORT }),
        };
        let transport = if kind == Kind::Https { "https" } else { "http" };
        let uri = format!("{transport}://{host}:{port}").parse().ok().filter(|_| !host.is_empty())?;
        Some(Self { kind, uri, login, shown: format!("proxy {scheme}://{host}:{port} ({variable})") })
    }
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

fn percent_decoded(text: &str) -> Option<Redacted> {
    let mut parts = text.split('%');
    let mut bytes = Vec::with_capacity(text.len());
    bytes.extend(parts.next()?.bytes());
    for part in parts {
        match part.get(..2).and_then(|digits| base16ct::mixed::decode_vec(digits).ok()) {
            Some(byte) => bytes.extend(byte.into_iter().chain(part.bytes().skip(2))),
            None => bytes.extend("%".bytes().chain(part.bytes())),
        }
    }
    String::from_utf8(bytes).ok().map(Redacted::new)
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

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        let (user, password) =
            chosen("https://a", "all_proxy=me%40x:p%3Aw@d%@x").unwrap().unwrap().login.unwrap();
        assert_eq!((user.expose(), password.expose()), ("me@x", "p:w@d%"));
        for value in ["ftp://u:s3cret@x", "u:s3cret@x:port", "u:s3cret@"] {
            let failure = chosen("https://a", &format!("all_proxy={value}")).unwrap_err().to_string();
            assert!(failure.contains("all_proxy") && !failure.contains("s3cret"), "{failure}");
        }
    }
}
