//! Turns guardians' reports into alarms. Pure. A guardian may lie, so its text is sanitized, and a key's
//! owner is the one whom most guardians name.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::gateway::Alarm;
use orama_protocol::guardian::{Hold, HoldList, OldHeader};
use orama_protocol::peers::CustodyStatus;
use orama_protocol::sites::COMMITTEE_SIZE;
use orama_protocol::states::{AlarmKind, HoldState};

use crate::clients::guardians::is_address;
use crate::registry::{Node, Owners};

type Lists = BTreeMap<String, HoldList>;

/// Most alarms for each guardian that rest on its word alone. A lying one can neither flood the operators nor hide another's.
const UNCONFIRMED_MAX: usize = 16;

/// Why it is not known whom a decision is about.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OwnerProblem {
    #[error(
        "no reachable guardian holds a share of {0}, which is normal if only the owner's wallet unlocks it; \
         `orama monitor report` shows who keeps its key, and which guardians are reachable"
    )]
    Unknown(String),
    #[error("the guardians disagree about who {0} is; nothing was decided")]
    Disagree(String),
    #[error("no guardian is holding back this node's shares")]
    NothingHeld,
    #[error("it asks from {0}: name the address to approve")]
    WhichAddress(String),
    #[error("{0:?} is not an IP address")]
    Address(String),
}

/// Whom each of these guardians has at the node's address, with how many say the same. Who is known as another node is not
/// meant; a node that had the address before, and whose shares nobody deleted, was seen longer ago.
fn votes<'a>(
    lists: impl Iterator<Item = &'a HoldList>,
    node: &Node,
    owners: &Owners,
) -> BTreeMap<&'a str, usize> {
    let wg_ip = node.wg_ip.to_string();
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for list in lists {
        let here = list.owners.iter().filter(|owner| owner.wg_ip.as_deref() == Some(&wg_ip));
        let named = here.filter(|owner| owners.values().all(|other| *other != owner.owner));
        let mut latest: Vec<_> =
            named.map(|owner| (&owner.seen, owner.present, owner.owner.as_str())).collect();
        latest.sort_unstable();
        match latest[..] {
            [] => {}
            // One that cannot tell two apart says nothing.
            [.., (seen, present, _), (other, there, _)] if (seen, present) == (other, there) => {}
            [.., (_, _, owner)] => *votes.entry(owner).or_default() += 1,
        }
    }
    votes
}

/// The digest to remember for this node: more than half of its key's guardians must report it. The node names them
/// itself, so its own guardian does not count.
pub fn owner_by_holders(
    lists: &Lists,
    node: &Node,
    custody: &CustodyStatus,
    owners: &Owners,
) -> Option<String> {
    let keeps = |guardian: &str| custody.holders.iter().any(|holder| holder.node_id == guardian);
    let theirs = lists
        .iter()
        .filter(|(guardian, _)| keeps(guardian) && **guardian != node.node_id)
        .map(|(_, list)| list);
    let (owner, count) = votes(theirs, node, owners).into_iter().max_by_key(|(_, count)| *count)?;
    (count * 2 > custody.holders.len()).then(|| owner.to_owned())
}

/// The digest to remember for a node that never named its guardians. One of them could name another node's, so it takes
/// two besides its own, and most of those that name any.
pub fn owner_by_witnesses(lists: &Lists, node: &Node, owners: &Owners) -> Option<String> {
    let others = lists.iter().filter(|(guardian, _)| **guardian != node.node_id).map(|(_, list)| list);
    let votes = votes(others, node, owners);
    let cast: usize = votes.values().sum();
    votes.into_iter().find(|(_, count)| *count >= 2 && count * 2 > cast).map(|(owner, _)| owner.to_owned())
}

/// Who this node is at the guardians: as it was remembered, or else as most of them say.
pub fn owner_of(lists: &Lists, node: &Node, owners: &Owners) -> Result<String, OwnerProblem> {
    if let Some(owner) = owners.get(&node.public_key) {
        return Ok(owner.clone());
    }
    let votes = votes(lists.values(), node, owners);
    let most = votes.values().copied().max().ok_or_else(|| OwnerProblem::Unknown(node.node_id.clone()))?;
    let mut winners = votes.iter().filter(|(_, count)| **count == most).map(|(owner, _)| *owner);
    match (winners.next(), winners.next()) {
        (Some(owner), None) => Ok(owner.to_owned()),
        _ => Err(OwnerProblem::Disagree(node.node_id.clone())),
    }
}

/// The public address to approve; none: the one that asks is not known.
pub fn address_to_approve(
    lists: &Lists,
    owner: &str,
    named: Option<String>,
) -> Result<Option<String>, OwnerProblem> {
    if let Some(address) = named {
        return if is_address(&address) { Ok(Some(address)) } else { Err(OwnerProblem::Address(address)) };
    }
    // Addresses that are each the usual one for its guardian are one place.
    let mut asking: BTreeMap<Origin, Option<&str>> = BTreeMap::new();
    for hold in lists.values().flat_map(|list| held(list, owner)) {
        let address = hold.address.as_deref();
        let shown = asking.entry(origin(address, hold.usual_address.as_deref())).or_insert(address);
        if *shown == Some(hold.wg_ip.as_str()) {
            *shown = address;
        }
    }
    match asking.len() {
        0 if lists.values().any(|list| has_old_header(list, owner)) => Ok(None),
        0 => Err(OwnerProblem::NothingHeld),
        1 => Ok(asking.into_values().next().flatten().map(str::to_owned)),
        _ => {
            let shown: Vec<&str> =
                asking.into_values().map(|address| address.unwrap_or("somewhere")).collect();
            Err(OwnerProblem::WhichAddress(shown.join(" and from ")))
        }
    }
}

/// The approved address as this guardian knows it. Only the node's usual place has other names.
pub fn address_at(lists: &Lists, guardian: &str, owner: &str, approved: Option<&str>) -> Option<String> {
    let usual = |list: &HoldList| {
        let at_usual = |hold: &&Hold| hold.address.is_some() && hold.address == hold.usual_address;
        held(list, owner).find(at_usual).and_then(|hold| hold.address.clone())
    };
    let is_usual = approved.is_some() && lists.values().any(|list| usual(list).as_deref() == approved);
    lists.get(guardian).filter(|_| is_usual).and_then(usual).or(approved.map(str::to_owned))
}

pub fn has_old_header(list: &HoldList, owner: &str) -> bool {
    list.old_headers.iter().any(|old| old.owner == owner)
}

fn held<'a>(list: &'a HoldList, owner: &str) -> impl Iterator<Item = &'a Hold> {
    list.holds.iter().filter(move |hold| hold.owner == owner && hold.state == HoldState::Held)
}

/// Where a node is heard from. A guardian on a host may see another address than those on nodes do: its own side of a NAT,
/// or just the mesh address.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Other(Option<String>),
    Usual,
}

fn origin(address: Option<&str>, usual: Option<&str>) -> Origin {
    if address.is_some() && address == usual {
        Origin::Usual
    } else {
        Origin::Other(address.map(str::to_owned))
    }
}

/// What makes two alarms the same one.
pub fn key(alarm: &Alarm) -> String {
    format!("{} {} {} {:?}", alarm.kind, alarm.node_id, alarm.wg_ip, alarm.address)
}

pub fn alarms(lists: &Lists, nodes: &[Node]) -> Vec<Alarm> {
    // In a large cluster most guardians are not on the owner's committee.
    let of_guardians = |owner: &str| {
        let knows = |list: &&HoldList| {
            let owners = list.owners.iter().map(|it| &it.owner).chain(list.holds.iter().map(|it| &it.owner));
            owners.chain(list.old_headers.iter().map(|it| &it.owner)).any(|known| known == owner)
        };
        let is_small = lists.len() <= COMMITTEE_SIZE + 1;
        let count = if is_small { lists.len() } else { lists.values().filter(knows).count() };
        u32::try_from(count).unwrap_or(u32::MAX)
    };
    let mut counted: BTreeMap<String, u32> = BTreeMap::new();
    let mut found: BTreeMap<(String, String, bool, Origin), Alarm> = BTreeMap::new();
    let told = lists.iter().flat_map(|(guardian, list)| {
        let held = list.holds.iter().filter_map(|hold| from_hold(hold, nodes));
        held.chain(list.old_headers.iter().map(|old| from_old_header(old, nodes)))
            .map(move |it| (guardian, it))
    });
    let mut voices = BTreeSet::new();
    for (guardian, (owner, mut alarm)) in told {
        alarm.of_guardians = *counted.entry(owner.clone()).or_insert_with(|| of_guardians(&owner));
        // An owner that asks here and is only silent there asks.
        let from = origin(alarm.address.as_deref(), alarm.usual_address.as_deref());
        let same = (owner, alarm.wg_ip.clone(), alarm.kind == AlarmKind::OldHeader, from);
        // A guardian that repeats itself counts once.
        alarm.guardians = voices.insert((guardian, same.clone())).into();
        match found.entry(same) {
            std::collections::btree_map::Entry::Vacant(entry) => drop(entry.insert(alarm)),
            std::collections::btree_map::Entry::Occupied(mut entry) => merge(entry.get_mut(), alarm),
        }
    }
    voices.retain(|(_, same)| found[same].guardians == 1);
    for alone in Vec::from_iter(voices).chunk_by(|one, next| one.0 == next.0) {
        for (_, same) in alone.iter().skip(UNCONFIRMED_MAX) {
            found.remove(same);
        }
    }
    // A node that is back and has asked for nothing is one event, from however many addresses it is heard.
    let mut events: Vec<(String, Alarm, Vec<String>)> = Vec::new();
    for ((owner, ..), alarm) in found {
        let is_same = |(known, first, _): &&mut (String, Alarm, Vec<String>)| {
            (known, &first.wg_ip) == (&owner, &alarm.wg_ip)
                && first.kind == AlarmKind::Returned
                && alarm.kind == AlarmKind::Returned
        };
        match events.iter_mut().find(is_same) {
            Some((_, first, also)) => {
                also.extend(alarm.address.clone().filter(|address| *address != alarm.wg_ip));
                merge(first, alarm);
            }
            None => events.push((owner, alarm, Vec::new())),
        }
    }
    events.into_iter().map(|(_, alarm, also)| Alarm { text: sentence(&alarm, &also), ..alarm }).collect()
}

fn from_hold(hold: &Hold, nodes: &[Node]) -> Option<(String, Alarm)> {
    let kind = match (&hold.state, hold.requests) {
        (HoldState::Held, 0) => AlarmKind::Returned,
        (HoldState::Held, _) => AlarmKind::Held,
        (HoldState::Released, 1..) => AlarmKind::Released,
        _ => return None,
    };
    let alarm = Alarm {
        node_id: name(nodes, hold.usual_wg_ip.as_deref().unwrap_or(&hold.wg_ip)),
        wg_ip: hold.wg_ip.clone(),
        kind,
        address: hold.address.clone(),
        usual_address: hold.usual_address.clone(),
        since: hold.since.clone(),
        until: Some(hold.until.clone()),
        guardians: 1,
        of_guardians: 1,
        text: String::new(),
    };
    Some((hold.owner.clone(), alarm))
}

fn from_old_header(old: &OldHeader, nodes: &[Node]) -> (String, Alarm) {
    let alarm = Alarm {
        node_id: name(nodes, &old.wg_ip),
        wg_ip: old.wg_ip.clone(),
        kind: AlarmKind::OldHeader,
        address: old.address.clone(),
        usual_address: None,
        since: old.at.clone(),
        until: None,
        guardians: 1,
        of_guardians: 1,
        text: String::new(),
    };
    (old.owner.clone(), alarm)
}

/// A node that is gone keeps its id here: `revoke` still takes it.
fn name(nodes: &[Node], wg_ip: &str) -> String {
    let node = nodes.iter().find(|node| node.wg_ip.to_string() == wg_ip);
    node.map_or_else(|| format!("node-{wg_ip}"), |node| node.node_id.clone())
}

/// The more urgent kind, the longest time.
fn merge(alarm: &mut Alarm, other: Alarm) {
    let urgency = |kind: &AlarmKind| {
        [AlarmKind::Returned, AlarmKind::Released, AlarmKind::Held].iter().position(|known| known == kind)
    };
    if urgency(&other.kind) > urgency(&alarm.kind) {
        alarm.kind = other.kind;
    }
    alarm.since = alarm.since.clone().min(other.since);
    alarm.until = alarm.until.clone().max(other.until);
    // The mesh address says nothing about where the node is.
    if alarm.address.as_ref().is_none_or(|address| *address == alarm.wg_ip) && other.address.is_some() {
        (alarm.address, alarm.usual_address) = (other.address, other.usual_address);
    } else {
        alarm.usual_address = alarm.usual_address.take().or(other.usual_address);
    }
    alarm.guardians = (alarm.guardians + other.guardians).min(alarm.of_guardians);
}

/// `also`: further addresses from which the node is heard.
fn sentence(alarm: &Alarm, also: &[String]) -> String {
    let Alarm { node_id, kind, guardians, of_guardians, .. } = alarm;
    let from = alarm.address.as_deref().unwrap_or("an unknown address");
    let usual = match &alarm.usual_address {
        Some(usual) if alarm.address.as_ref() == Some(usual) => ", its usual address".to_owned(),
        Some(usual) => format!(" (usually {usual})"),
        None => String::new(),
    };
    let until = alarm.until.as_deref().unwrap_or("now");
    let at = format!("{guardians} of {of_guardians} guardians");
    let answer = format!("was this you? yes: orama node approve {node_id} / no: orama node revoke {node_id}");
    match kind {
        AlarmKind::Held => {
            format!("{node_id} asks for its key from {from}{usual}, held at {at} until {until}: {answer}")
        }
        AlarmKind::Returned => {
            let seen =
                if alarm.address == alarm.usual_address { "back after an absence," } else { "now heard" };
            let others = also.iter().filter(|address| *address != from).take(8);
            let also = others.fold(String::new(), |text, address| text + " and from " + address);
            format!(
                "{node_id} is {seen} from {from}{usual}{also}; nobody asked for its key. If it reboots before {until}, \
                 {at} will hold its key back until then: {answer}"
            )
        }
        AlarmKind::Released => format!(
            "{node_id} asked for its key from {from}{usual}, and nobody objected until {until}: {at} give it: if \
             this was not you: orama node revoke {node_id}"
        ),
        _ => format!(
            "{node_id}: {at} were asked from {from} for an obsolete key, from a restored disk or a copy of an \
             old header: {answer}"
        ),
    }
}

#[cfg(test)]
#[path = "board_tests.rs"]
mod tests;
