//! The doctor's checks: the release's age, DNS, the clock, the update server, and the handshake and path MTU
//! of each WireGuard peer. They contact only hosts that the node uses anyway, and a request cannot name a
//! target. Each failure comes with its fix.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use std::{fs, io};

use futures_util::future::join_all;
use ipnet::Ipv4Net;
use orama_actors::shared::facts::{ClockFault, Member};
use orama_actors::update::{Source, client};
use orama_actors::wg::GetWireguard;
use orama_failure::chain as describe;
use orama_mesh::PATH_BYTES;
use orama_protocol::age::{self, ReleaseAge};
use orama_protocol::agent::{WireguardPeerStatus, WireguardStatus};
use orama_protocol::diagnosis::Check;
use orama_protocol::diagnosis::CheckResult::{self, Failed, Skipped, Warning};
use orama_protocol::logs::plain;

use super::dns::{self, LookupError};
use super::{Sources, echo};
use crate::api::NodeContext;
use crate::platform::Visibility;
use crate::wiring::ARCH;

const DNS_PORT: u16 = 53;
/// The maximum number of names that each resolver is asked for.
const NAMES_MAX: usize = 4;
const SERVER_LIMIT: Duration = Duration::from_secs(7);
const WIREGUARD_LIMIT: Duration = Duration::from_secs(1);
/// The age at which WireGuard rejects a session (`REJECT_AFTER_TIME`), in seconds.
const SESSION_SECONDS: u64 = 180;
/// The largest MTU that a node's mesh interface can have, in bytes. An interface with a smaller one fragments
/// the larger probes.
const MESH_MTU: u32 = orama_mesh::mtu_over(PATH_BYTES);
/// The maximum length of a detail, in characters. It is limited because a server supplies part of the text.
const DETAIL_CHARS: usize = 400;

/// What is being checked: the check's name and its target.
pub(super) struct Subject<'a>(pub &'static str, pub &'a str);

impl Subject<'_> {
    pub fn is(&self, result: CheckResult, detail: &str, fix: &str) -> Check {
        let detail = plain(detail).chars().take(DETAIL_CHARS).collect();
        Check { name: self.0.into(), target: self.1.into(), result, detail, fix: fix.into() }
    }

    pub fn ok(&self, detail: &str) -> Check {
        self.is(CheckResult::Ok, detail, "")
    }

    pub fn skipped(&self, why: &str) -> Check {
        self.is(Skipped, why, "")
    }
}

pub async fn check(sources: &Sources, node: &NodeContext) -> Vec<Check> {
    if sources.visibility == Visibility::Guest {
        let skipped =
            |name| Subject(name, "").skipped("a development node uses the host's network and clock");
        return ["dns", "clock", "update-server", "handshake", "mtu"].map(skipped).into();
    }
    let url = node.registry.facts.decisions.settings().update.url(sources.update_url.clone());
    let url = url.as_deref();
    let time = node.registry.facts.decisions.settings().time.clone();
    let time_servers = time.as_ref().map_or(&sources.time_servers, |time| &time.servers);
    let (resolvers, names) = (resolvers(sources), names(time_servers, url));
    let (dns, server, peers) = tokio::join!(dns(&resolvers, &names), update_server(url), peers(node));
    let clock = match sources.visibility {
        Visibility::Machine => clock(node.registry.facts.node.clock_fault(), &node.clock.borrow()),
        Visibility::Namespaces | Visibility::Guest => Subject("clock", "").skipped("the host keeps the time"),
    };
    [dns, vec![clock, server], peers].concat()
}

/// Checks the release's age. An old release is only a warning, since the node still works as before.
pub(super) fn release(version: &str, source_date: u64, now: u64) -> Check {
    let found = ReleaseAge::new(version, source_date, now);
    let (subject, detail) = (Subject("release", ""), found.to_string());
    if found.old { subject.is(Warning, &detail, age::UPDATE) } else { subject.ok(&detail) }
}

fn resolvers(sources: &Sources) -> Vec<SocketAddr> {
    let text = fs::read_to_string(sources.resolv_conf()).unwrap_or_default();
    let addresses =
        text.lines().filter_map(|line| line.strip_prefix("nameserver ")?.parse::<Ipv4Addr>().ok());
    // Loopback is the placeholder for a network without resolvers.
    addresses.filter(|address| !address.is_loopback()).map(|address| (address, DNS_PORT).into()).collect()
}

/// Returns the host names that the agent itself must resolve.
fn names(time_servers: &[String], update_url: Option<&str>) -> Vec<String> {
    let url = update_url.and_then(|url| url.parse::<awc::http::Uri>().ok());
    let hosts = url.iter().filter_map(|url| url.host()).chain(time_servers.iter().map(String::as_str));
    let is_name = |host: &&str| host.parse::<Ipv4Addr>().is_err() && !host.starts_with('[');
    hosts.filter(is_name).take(NAMES_MAX).map(str::to_owned).collect()
}

async fn dns(resolvers: &[SocketAddr], names: &[String]) -> Vec<Check> {
    const CONFIGURE: &str = "set working resolvers in the DHCP server, or in `dns` of the node's static network with `orama config apply`";
    if names.is_empty() {
        return vec![Subject("dns", "").skipped("agent.toml names no server by host name")];
    }
    if resolvers.is_empty() {
        return vec![Subject("dns", "").is(Failed, "the node has no resolver", CONFIGURE)];
    }
    let ask = async |resolver: &SocketAddr| {
        let results = join_all(names.iter().map(|name| dns::look_up(*resolver, name))).await;
        let failures: Vec<_> =
            names.iter().zip(results).filter_map(|(name, got)| Some((name, got.err()?))).collect();
        let address = resolver.ip().to_string();
        let subject = Subject("dns", &address);
        let Some((name, error)) = failures.first() else {
            return subject.ok(&format!("resolves {}", names.join(", ")));
        };
        let fix = match error {
            LookupError::Timeout | LookupError::Network(_) => {
                &format!("allow outbound UDP port 53 to {address} in the provider's firewall, or {CONFIGURE}")
            }
            LookupError::NoName => {
                &format!("check the spelling of {name} in the settings or agent.toml, or {CONFIGURE}")
            }
            LookupError::Failed(_) => CONFIGURE,
        };
        let result = if failures.len() < names.len() { Warning } else { Failed };
        subject.is(result, &format!("cannot resolve {name}: {error}"), fix)
    };
    let mut checks = join_all(resolvers.iter().map(ask)).await;
    // With one working resolver, lookups still succeed after a delay, so the others are only warnings.
    if checks.iter().any(|check| check.result == CheckResult::Ok) {
        checks.iter_mut().filter(|check| check.result == Failed).for_each(|check| check.result = Warning);
    }
    checks
}

/// Checks the result of the last poll. It sends no new query, which could make a server rate-limit the node.
fn clock(fault: Option<ClockFault>, line: &str) -> Check {
    match fault {
        Some(fault) => Subject("clock", "").is(Failed, line, fault.next_step()),
        None => Subject("clock", "").ok(line),
    }
}

async fn update_server(url: Option<&str>) -> Check {
    // The URL may have a password in it, and errors repeat the URL.
    let credentials =
        url.and_then(|url| url.split('/').nth(2)?.rsplit_once('@')).map(|(user, _)| format!("{user}@"));
    let public = |text: &str| credentials.as_ref().map_or(text.to_owned(), |secret| text.replace(secret, ""));
    let target = public(url.unwrap_or_default());
    let subject = Subject("update-server", &target);
    let Some(url) = url else { return subject.skipped("none is configured; releases come from other nodes") };
    let ask = async {
        let client = client().map_err(|error| describe(&error))?;
        Source::Server { url: url.into() }.offer(&client, ARCH, None).await
    };
    let late = |_| Err(format!("no response within {} s", SERVER_LIMIT.as_secs()));
    match tokio::time::timeout(SERVER_LIMIT, ask).await.unwrap_or_else(late) {
        Ok(Some(offer)) => subject.ok(&format!("offers release {}", offer.latest.version)),
        Ok(None) => subject.is(
            Warning,
            "reachable, but has no release",
            "publish a release there, or set [update] url with `orama config apply` to the folder that contains v1/latest",
        ),
        Err(why) => subject.is(
            Failed,
            &public(&why),
            "check that the server is up and serves v1/latest without a login, that the provider's \
             firewall allows outbound TCP to it, and the update URL in `orama config status`",
        ),
    }
}

async fn peers(node: &NodeContext) -> Vec<Check> {
    let unreadable = |why: String| {
        vec![Subject("handshake", "").is(
            Failed,
            &why,
            "read the agent's log; reboot the node if this persists",
        )]
    };
    let before = match wireguard(node).await {
        Ok(status) if status.peers.is_empty() => return vec![Subject("handshake", "").skipped("no peers")],
        Ok(status) => status,
        Err(why) => return unreadable(why),
    };
    let facts = node.registry.facts.node.get();
    let addresses: Vec<_> = before.peers.iter().filter_map(mesh_address).collect();
    let echoed = match &facts.identity {
        Some(own) => echo::largest(own.wg_ip, &addresses).await,
        None => Err(io::Error::other("the node has no mesh address")),
    };
    // Read the status again, since the echo requests made WireGuard renew idle sessions.
    match wireguard(node).await {
        Ok(after) => after.peers.iter().flat_map(|peer| judge(peer, &facts.members, &echoed)).collect(),
        Err(why) => unreadable(why),
    }
}

async fn wireguard(node: &NodeContext) -> Result<WireguardStatus, String> {
    match tokio::time::timeout(WIREGUARD_LIMIT, node.registry.wg.ask(GetWireguard)).await {
        Ok(Ok(status)) => status.map_err(|error| describe(&error)),
        Ok(Err(error)) => Err(describe(&error)),
        Err(_) => Err("cannot read the WireGuard interface: timed out".into()),
    }
}

fn mesh_address(peer: &WireguardPeerStatus) -> Option<Ipv4Addr> {
    let networks = peer.allowed_ips.iter().filter_map(|text| text.parse::<Ipv4Net>().ok());
    networks.filter(|network| network.prefix_len() == 32).map(|network| network.addr()).next()
}

/// Returns the check of a peer's handshake and, if there is a session, of its MTU.
fn judge(
    peer: &WireguardPeerStatus,
    members: &[Member],
    echoed: &io::Result<BTreeMap<Ipv4Addr, u32>>,
) -> Vec<Check> {
    let address = mesh_address(peer);
    let member = members.iter().find(|member| Some(member.wg_ip) == address);
    let name = member.map(|member| member.node_id.clone()).or(address.map(|address| address.to_string()));
    let name = name.as_deref().unwrap_or(&peer.public_key);
    let (handshake, mtu) = (Subject("handshake", name), Subject("mtu", name));
    let age = peer.last_handshake_seconds;
    let detail = age.map_or("no handshake yet".into(), |seconds| format!("last handshake {seconds} s ago"));
    if age.is_none_or(|seconds| seconds > SESSION_SECONDS) {
        // A non-member is only a warning, since it may be an operator's machine, which is usually offline. A
        // locked node may not know the members, so there every peer counts as one.
        let result = if member.is_some() || members.is_empty() { Failed } else { Warning };
        return vec![match &peer.endpoint {
            Some(endpoint) => handshake.is(
                result,
                &detail,
                &format!(
                    "check that the peer is running at {endpoint}, that both providers' firewalls allow WireGuard's \
                     UDP port, and that neither clock was set back"
                ),
            ),
            None if member.is_some() => handshake.is(
                Failed,
                &format!("{detail}, and its public address is unknown"),
                "start the peer and allow inbound UDP to this node's WireGuard port: the peer has to connect first",
            ),
            None => handshake.skipped(&format!("{detail}; not a cluster member, and it connects on demand")),
        }];
    }
    let mtu = match echoed.as_ref().map(|sizes| sizes.get(&address?).copied()) {
        Err(error) => mtu.is(Warning, &format!("cannot send echo requests: {error}"), "run the check again"),
        Ok(None) => mtu.skipped("the peer has no single mesh address"),
        Ok(Some(0)) if member.is_some_and(|member| member.is_node) => mtu.is(
            Failed,
            "the node does not reply through the tunnel",
            "check that it is still running, and that both providers' firewalls allow WireGuard's UDP port",
        ),
        Ok(Some(0)) => mtu.skipped("the peer does not reply to ping"),
        Ok(Some(size @ MESH_MTU..)) => mtu.ok(&format!("packets of {size} bytes pass")),
        Ok(Some(size)) => mtu.is(
            Failed,
            &format!("packets of {size} bytes pass, but those of {MESH_MTU} bytes are lost"),
            &format!(
                "the path must carry UDP packets of {PATH_BYTES} bytes, whole or in fragments: allow IP fragments in \
                 both providers' firewalls, or set a lower `mtu` in [network] of both nodes with `orama config apply`"
            ),
        ),
    };
    vec![handshake.ok(&detail), mtu]
}

#[cfg(test)]
#[path = "doctor_tests.rs"]
mod tests;
