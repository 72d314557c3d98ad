//! Limits where an update server may redirect a node. An attacker on the network path can forge a redirect,
//! and the node would send the request from inside the mesh and its provider's network. A redirect may
//! therefore never lead to a more private address than the configured server's, and the node connects to
//! exactly the address that it checked.

use std::net::{IpAddr, SocketAddr};

use awc::http::Uri;
use orama_mesh::MESH_NETWORK;

/// The most redirects that one request follows. GitHub Releases needs two.
pub const REDIRECTS_MAX: usize = 5;
/// Longest `Location`, bytes. Signed download links have about 1,000.
const LOCATION_LIMIT_BYTES: usize = 8192;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Public,
    Private,
    Loopback,
    /// The mesh, link-local addresses, and multicast or reserved ranges. No redirect may lead there.
    Forbidden,
}

/// Resolves the `Location` header against the `current` URL, and returns the absolute URL.
pub fn target(current: &Uri, location: &[u8]) -> Result<Uri, String> {
    let malformed = || "it redirects to a malformed address".to_owned();
    let location =
        str::from_utf8(location).ok().filter(|text| (1..=LOCATION_LIMIT_BYTES).contains(&text.len()));
    let location = location.ok_or_else(malformed)?;
    let location = location.split('#').next().unwrap_or(location);
    let (scheme, authority) = current.scheme_str().zip(current.authority()).ok_or_else(malformed)?;
    let has_scheme = location.split(['/', '?']).next().is_some_and(|first| first.contains(':'));
    let absolute = if has_scheme {
        location.to_owned()
    } else if location.starts_with("//") {
        format!("{scheme}:{location}")
    } else if location.starts_with('/') {
        format!("{scheme}://{authority}{location}")
    } else if location.starts_with('?') {
        format!("{scheme}://{authority}{}{location}", current.path())
    } else {
        let folder = current.path().rsplit_once('/').map_or("", |(folder, _)| folder);
        format!("{scheme}://{authority}{folder}/{location}")
    };
    let target: Uri = absolute.parse().map_err(|_| malformed())?;
    let has_user = target.authority().is_none_or(|authority| authority.as_str().contains('@'));
    match target.scheme_str() {
        _ if has_user => Err(malformed()),
        Some("http") if scheme == "https" => Err("it redirects from HTTPS to HTTP".into()),
        Some("http" | "https") => Ok(target),
        _ => Err(malformed()),
    }
}

/// Returns the checked address to connect to for `target`, or `None` if it is the configured server itself.
pub async fn address(server: &Uri, target: &Uri) -> Result<Option<SocketAddr>, String> {
    if (server.scheme(), server.authority()) == (target.scheme(), target.authority()) {
        return Ok(None);
    }
    let (own, found) = (resolve(server).await?, resolve(target).await?);
    let refused = || format!("it redirects to {}, which is not a public address", host(target));
    permitted(&own, found).map(Some).ok_or_else(refused)
}

/// Returns an address of `target` to which `server` may redirect. It prefers IPv4, which every node has.
fn permitted(server: &[SocketAddr], mut target: Vec<SocketAddr>) -> Option<SocketAddr> {
    target.sort_by_key(SocketAddr::is_ipv6);
    target.into_iter().find(|address| match scope(address.ip()) {
        Scope::Public => true,
        Scope::Forbidden => false,
        inner @ (Scope::Private | Scope::Loopback) => server.iter().all(|own| scope(own.ip()) == inner),
    })
}

fn scope(address: IpAddr) -> Scope {
    match address.to_canonical() {
        address if address.is_loopback() => Scope::Loopback,
        address if address.is_multicast() => Scope::Forbidden,
        IpAddr::V4(v4) if MESH_NETWORK.contains(&v4) || v4.is_link_local() => Scope::Forbidden,
        IpAddr::V4(v4) => match v4.octets() {
            // These are "this network", IETF protocol assignments and reserved space (RFC 6890).
            [0 | 240.., ..] | [192, 0, 0, _] => Scope::Forbidden,
            // Carrier-grade NAT (RFC 6598).
            [100, 64..128, ..] => Scope::Private,
            _ if v4.is_private() => Scope::Private,
            _ => Scope::Public,
        },
        // Global unicast is 2000::/3.
        IpAddr::V6(v6) if v6.segments()[0] >> 13 == 1 => Scope::Public,
        IpAddr::V6(v6) if v6.is_unique_local() => Scope::Private,
        IpAddr::V6(_) => Scope::Forbidden,
    }
}

fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

async fn resolve(uri: &Uri) -> Result<Vec<SocketAddr>, String> {
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let found = tokio::net::lookup_host((host(uri), port)).await;
    found.map(Iterator::collect).map_err(|error| format!("cannot resolve {}: {error}", host(uri)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_location_is_resolved_or_refused() {
        let current: Uri = "https://releases.example/os/v1/latest?arch=amd64".parse().unwrap();
        let at = |location: &str| target(&current, location.as_bytes()).map(|uri| uri.to_string());
        for (location, expected) in [
            ("https://cdn.example/a?sig=x%2By:z#part", "https://cdn.example/a?sig=x%2By:z"),
            ("//cdn.example:8443/a", "https://cdn.example:8443/a"),
            ("/b?next=https://x", "https://releases.example/b?next=https://x"),
            ("1.2.0", "https://releases.example/os/v1/1.2.0"),
            ("?again=1", "https://releases.example/os/v1/latest?again=1"),
        ] {
            assert_eq!(at(location).as_deref(), Ok(expected));
        }
        let long = format!("/{}", "a".repeat(LOCATION_LIMIT_BYTES));
        for bad in
            ["", "http://cdn.example/a", "ftp://cdn.example/a", "https://a@cdn.example/", "/a b", &long]
        {
            assert!(at(bad).is_err(), "{bad}");
        }
        assert!(target(&current, b"/\xff").is_err());
    }

    /// This test only classifies addresses. It resolves no name and opens no connection.
    #[test]
    fn a_redirect_leads_to_no_more_private_address_than_the_server_has() {
        let at = |ip: &str| SocketAddr::new(ip.parse().unwrap(), 443);
        let allows = |server: &str, target: &str| permitted(&[at(server)], vec![at(target)]).is_some();
        let (public, private, loopback) = ("203.0.113.7", "192.168.7.7", "127.0.0.1");
        for server in [public, private, loopback, "10.0.0.7"] {
            assert!(allows(server, "198.51.100.7") && allows(server, "2001:db8::7"));
            for never in
                ["10.0.0.7", "::ffff:10.0.0.7", "169.254.7.7", "fe80::7", "0.0.0.0", "::", "224.0.0.7"]
            {
                assert!(!allows(server, never), "{server} {never}");
            }
            assert_eq!(allows(server, "172.16.7.7"), server == private);
            assert_eq!(allows(server, "100.64.7.7"), server == private);
            assert_eq!(allows(server, "127.0.0.7"), server == loopback);
        }
        let mixed = vec![at("2001:db8::7"), at(private), at("198.51.100.7")];
        assert_eq!(permitted(&[at(public)], mixed), Some(at("198.51.100.7")));
    }
}
