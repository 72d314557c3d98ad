//! Reads a node's status, or probes a host's guardian. A node may be compromised, so what it reports is validated and bounded.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use orama_protocol::GUARDIAN_PORT;
use orama_protocol::agent::Status;
use orama_protocol::alarms::NamedAlarm;
use orama_protocol::gateway::ProfileReport;
use orama_protocol::keys::{AGENT_SHARE_CHECK_PATH, ShareCheck};
use orama_protocol::peers::CustodyStatus;
use orama_protocol::service_data::{DataNode, OwnData};
use orama_protocol::states::{CustodyState, Keeper, NodePhase};
use orama_protocol::update::{Release, UpdateStatus};
use tokio::time::timeout;

use super::agents::{Agents, Ask};
use crate::node::Node;

/// The service by which a node keeps shares for others.
const GUARDIAN_SERVICE: &str = "vault-guardian";
/// Longest `state` and `why` of a custody that is passed on, characters.
const WORDS: usize = 300;

/// Most alarms and services of a node that are passed on; an agent keeps no more alarms.
const ITEMS: usize = 64;

/// Longest version of a release, characters.
const VERSION: usize = 32;
/// Failed boots of a release that are passed on.
const BOOTS: usize = 4;

/// The agent's status, with a custody that makes sense and an update in short. Without `wireguard`, which grows with the cluster.
pub async fn agent(agents: &Agents, node: &Node, limit: Duration) -> Result<Status, String> {
    read(agents, node, "?peers=none", limit).await
}

/// Bounds the number and the names of the services, since the node may be compromised.
pub(crate) fn data_nodes(node_id: &str, own_data: BTreeMap<String, OwnData>) -> Vec<DataNode> {
    let services = own_data.into_iter().filter(|(name, _)| orama_backup::is_part_name(name)).take(ITEMS);
    let node = |(name, data): (String, OwnData)| {
        // A copy without a home is one of several that are meant to be separate.
        let own = (data.has_copy && data.home.is_none()).then(|| node_id.to_owned());
        let mut node = DataNode::new(name, data.served_by.or(own)?);
        node.bytes = data.bytes.filter(|_| node.node_id == node_id);
        Some(node)
    };
    services.filter_map(node).collect()
}

/// With all WireGuard peers.
pub async fn with_peers(agents: &Agents, node: &Node, limit: Duration) -> Result<Status, String> {
    read(agents, node, "", limit).await
}

/// The node may leave out the peers that are in this client's last list and that it hears at the listed address.
pub async fn with_unusual_peers(agents: &Agents, node: &Node, limit: Duration) -> Result<Status, String> {
    let query = agents.list_digest(node).map(|digest| format!("?peers={digest}"));
    read(agents, node, &query.unwrap_or_default(), limit).await
}

async fn read(agents: &Agents, node: &Node, query: &str, limit: Duration) -> Result<Status, String> {
    let reply = agents.ask(node, Ask::Get(&format!("/v1/agent/status{query}")), Some(limit)).await;
    let reply = reply.map_err(|error| error.to_string())?;
    if !reply.status.is_success() {
        return Err(format!("the agent answered {}", reply.status));
    }
    let mut found: Status = serde_json::from_slice(&reply.body)
        .map_err(|error| format!("the agent's status is not understood: {error}"))?;
    if let Some(custody) = &mut found.custody {
        check(custody)?;
    }
    found.os_update.iter_mut().for_each(shorten);
    Ok(found)
}

/// Has the node ask its guardians now. None from a locked node, or one that is too slow.
pub(crate) async fn shares(agents: &Agents, node: &Node, limit: Duration) -> Option<ShareCheck> {
    let reply = agents.ask(node, Ask::Post(AGENT_SHARE_CHECK_PATH, "{}".into()), Some(limit)).await.ok()?;
    let mut found: ShareCheck = serde_json::from_slice(&reply.body).ok()?;
    check(&mut found.custody).ok().map(|()| found)
}

/// Whether the node's own guardian is well, and so gives out the shares that it keeps, also while the volume is closed. None:
/// the node has no such service.
pub fn own_guardian(status: &Status) -> Option<bool> {
    status.services.get(GUARDIAN_SERVICE).map(|service| service.healthy)
}

/// The node's alarms, each name once.
pub fn alarms(status: &Status) -> Vec<NamedAlarm> {
    let reported = status.named_alarms.iter().take(ITEMS);
    let mut alarms = Vec::from_iter(reported.map(|alarm| NamedAlarm::new(&alarm.name, &alarm.text)));
    alarms.sort_by(|left, right| left.name.cmp(&right.name));
    alarms.dedup_by(|left, right| left.name == right.name);
    alarms
}

/// Why each unhealthy service does not serve, where the node says so.
pub fn service_reasons(status: &Status) -> BTreeMap<String, String> {
    let unhealthy =
        status.services.iter().filter(|(_, service)| !service.healthy && !service.reason.is_empty());
    let mut reasons: BTreeMap<_, _> =
        unhealthy.take(ITEMS).map(|(name, service)| (name.clone(), service.reason.clone())).collect();
    reasons.values_mut().for_each(|reason| tame(reason, WORDS));
    reasons
}

/// The services that are in audit mode or have a revised profile.
pub fn profiles(status: &Status) -> BTreeMap<String, ProfileReport> {
    let word = |text: &String| {
        let mut text = text.clone();
        tame(&mut text, VERSION);
        text
    };
    let unusual = status.services.iter().filter(|(_, it)| it.seccomp == "audit" || it.revision.is_some());
    let reports = unusual.take(ITEMS).map(|(name, it)| {
        (word(name), ProfileReport { mode: word(&it.seccomp), revision: it.revision.as_ref().map(word) })
    });
    reports.collect()
}

/// The node has left enrollment behind: its volume is committed before any other of these phases.
pub fn is_past_enrollment(status: &Status) -> bool {
    !matches!(status.phase, NodePhase::Starting | NodePhase::Enrolling | NodePhase::Provisioning)
}

/// Its key is being reshared, so its last report of where the shares are may be stale.
pub fn is_moving(custody: &CustodyStatus) -> bool {
    !matches!(custody.state, CustodyState::Settled | CustodyState::Sweeping | CustodyState::Waiting)
}

/// Fleet reports have it of every node.
fn shorten(update: &mut UpdateStatus) {
    let release = |release: &mut Release| {
        // It stands in commands that people are told to type.
        release.version.retain(|c| c.is_ascii_alphanumeric() || ".~^+-".contains(c));
        tame(&mut release.version, VERSION);
        tame(&mut release.sha256, 64);
    };
    update.why.iter_mut().chain(&mut update.window).for_each(|text| tame(text, WORDS));
    update.target.iter_mut().chain(&mut update.newest).for_each(release);
    update.progress.iter_mut().for_each(|progress| progress.sources.clear());
    update.server.iter_mut().flat_map(|server| &mut server.error).for_each(|error| tame(error, WORDS));
    update.unhealthy_before.truncate(ITEMS);
    update.unhealthy_before.iter_mut().for_each(|name| tame(name, VERSION));
    if let Some(rolled_back) = &mut update.rolled_back {
        release(&mut rolled_back.release);
        rolled_back.boots.truncate(BOOTS);
        for boot in &mut rolled_back.boots {
            if let NodePhase::Other(phase) = &mut boot.phase {
                tame(phase, VERSION);
            }
            boot.last_lines = boot.last_lines.pop().into_iter().collect();
            boot.last_lines.iter_mut().for_each(|line| tame(line, WORDS));
        }
    }
}

fn tame(text: &mut String, limit: usize) {
    *text = printable(text, limit);
}

/// At most `limit` characters, with spaces for control characters.
pub(crate) fn printable(text: &str, limit: usize) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(limit).collect()
}

/// A custody is decided by and stored: what it says must be possible, and is bounded.
fn check(custody: &mut CustodyStatus) -> Result<(), String> {
    let keeper = matches!(custody.keeper, Keeper::Wallet | Keeper::Guardians);
    let known = custody.holders.iter().all(|holder| holder.wg_ip.parse::<Ipv4Addr>().is_ok());
    let split = custody.keeper == Keeper::Wallet || usize::from(custody.n) == custody.holders.len();
    if !keeper || !known || !split || custody.k > custody.n {
        return Err("the agent reports an impossible set of guardians".into());
    }
    if let CustodyState::Other(state) = &mut custody.state {
        tame(state, WORDS);
    }
    custody.why.iter_mut().for_each(|why| tame(why, WORDS));
    custody.holders.iter_mut().for_each(|holder| tame(&mut holder.node_id, WORDS));
    Ok(())
}

/// Mesh addresses of those who hold a share of the key, and did not lose it.
pub fn holders(custody: &CustodyStatus) -> impl Iterator<Item = Ipv4Addr> + '_ {
    custody.holders.iter().filter(|holder| !holder.lost).filter_map(|holder| holder.wg_ip.parse().ok())
}

pub async fn guardian(address: Ipv4Addr, limit: Duration) -> Result<(), String> {
    match timeout(limit, orama_runtime::connect((address, GUARDIAN_PORT))).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(format!("the guardian at {address}:{GUARDIAN_PORT} is unreachable: {error}")),
        Err(_) => {
            let seconds = limit.as_secs();
            Err(format!("the guardian at {address}:{GUARDIAN_PORT} did not answer in {seconds} s"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orama_protocol::peers::CustodyHolder;
    use orama_protocol::update::{FailedBoot, Progress, RolledBack, Source};

    #[test]
    fn an_update_is_told_in_short() {
        let version = format!("`{}", "1".repeat(99));
        let release = Release { version, sequence: 1, sha256: "a".repeat(64) };
        let boot = FailedBoot { phase: "kernel".into(), last_lines: vec!["one".into(), "two\u{1b}".into()] };
        let mut update: UpdateStatus = serde_json::from_str(r#"{"state":"idle"}"#).unwrap();
        update.progress = Some(Progress { sources: vec![Source::default(); 99], ..Progress::default() });
        update.rolled_back = Some(RolledBack { release, boots: vec![boot; 99] });
        shorten(&mut update);
        let back = update.rolled_back.unwrap();
        assert_eq!((back.release.version, back.boots.len()), ("1".repeat(VERSION), BOOTS));
        assert_eq!(back.boots[0].last_lines, ["two "]);
        assert!(update.progress.unwrap().sources.is_empty());
    }

    #[test]
    fn a_custody_that_cannot_be_is_refused() {
        let holder =
            |wg_ip: &str| CustodyHolder { node_id: "n\u{1b}".into(), wg_ip: wg_ip.into(), lost: false };
        let good = CustodyStatus {
            keeper: "guardians".into(),
            generation: 2,
            begun: 2,
            k: 1,
            n: 2,
            holders: vec![holder("10.0.0.2"), holder("10.0.0.3")],
            state: "settled".into(),
            why: Some("x".repeat(1000)),
            next_try_seconds: None,
            stale: 0,
        };
        let mut checked = good.clone();
        check(&mut checked).unwrap();
        assert_eq!((checked.why.unwrap().len(), checked.holders[0].node_id.as_str()), (WORDS, "n "));
        for bad in [
            CustodyStatus { keeper: "nobody".into(), ..good.clone() },
            CustodyStatus { holders: vec![holder("10.0.0.2")], ..good.clone() },
            CustodyStatus { holders: vec![holder("10.0.0.2"), holder("example.com")], ..good.clone() },
            CustodyStatus { k: 3, ..good.clone() },
        ] {
            assert!(check(&mut bad.clone()).is_err(), "{bad:?}");
        }
    }
}
