//! Repairs the routing rules of a host that has run release 0.4 or earlier since it booted. Those releases
//! replaced the kernel's rule 0 by rules 1 to 4, and put back a copy of it when they stopped.
//! systemd-networkd deletes every rule that is not marked as the kernel's, which cuts such a host off.

use std::io;

use netlink_packet_core::{NLM_F_CREATE, NLM_F_DUMP};
use netlink_packet_route::route::RouteProtocol;
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::MESH_NETWORK;
use crate::link::{ignoring, request};

const BLACKHOLE_PRIORITY: u32 = 3;
const MOVED_LOCAL_PRIORITY: u32 = 4;
const OF_KERNEL: RuleAttribute = RuleAttribute::Protocol(RouteProtocol::Kernel);

pub fn repair() -> io::Result<()> {
    let rules = list()?;
    let has_blackhole = rules.iter().any(is_old_blackhole);
    let is_intact = rules.iter().any(|rule| is_local(rule, 0) && rule.attributes.contains(&OF_KERNEL));
    let is_cut_off = !rules.is_empty() && rules.iter().all(|rule| rule.header.table != libc::RT_TABLE_LOCAL);
    let is_old = |rule: &RuleMessage| {
        let is_jump = priority(rule) < BLACKHOLE_PRIORITY
            && rule.attributes.contains(&RuleAttribute::Goto(MOVED_LOCAL_PRIORITY));
        let confines = is_jump || is_old_blackhole(rule) || is_local(rule, MOVED_LOCAL_PRIORITY);
        (has_blackhole && confines) || (!is_intact && is_local(rule, 0))
    };
    let old = Vec::from_iter(rules.into_iter().filter(is_old));
    // An operator who has moved rule 0, as VRFs require, keeps that choice.
    if !is_intact && (is_cut_off || !old.is_empty()) {
        let mut local = empty();
        (local.header.action, local.header.table) = (RuleAction::ToTable, libc::RT_TABLE_LOCAL);
        local.attributes = vec![RuleAttribute::Priority(0), OF_KERNEL];
        request(RouteNetlinkMessage::NewRule(local), NLM_F_CREATE)?;
    }
    // The kernel deletes the first rule that matches, and the copy of rule 0 comes before the new one.
    old.into_iter()
        .try_for_each(|rule| ignoring(libc::ENOENT, request(RouteNetlinkMessage::DelRule(rule), 0)))
}

fn empty() -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = AddressFamily::Inet;
    rule
}

fn list() -> io::Result<Vec<RuleMessage>> {
    let answers = request(RouteNetlinkMessage::GetRule(empty()), NLM_F_DUMP)?;
    let rules = answers.into_iter().filter_map(|answer| match answer {
        RouteNetlinkMessage::NewRule(rule) => Some(rule),
        _ => None,
    });
    Ok(rules.collect())
}

/// The kernel leaves the attribute out when the priority is 0.
fn priority(rule: &RuleMessage) -> u32 {
    let found = rule.attributes.iter().find_map(|attribute| match attribute {
        RuleAttribute::Priority(priority) => Some(*priority),
        _ => None,
    });
    found.unwrap_or(0)
}

/// Whether the rule has this priority and looks up every packet in the table `local`.
fn is_local(rule: &RuleMessage, wanted_priority: u32) -> bool {
    use RuleAttribute::{Priority, Protocol, SuppressPrefixLen, Table};
    let selects_all = rule
        .attributes
        .iter()
        .all(|it| matches!(it, Priority(_) | Protocol(_) | SuppressPrefixLen(_) | Table(_)));
    selects_all && rule.header.table == libc::RT_TABLE_LOCAL && priority(rule) == wanted_priority
}

fn is_old_blackhole(rule: &RuleMessage) -> bool {
    rule.header.action == RuleAction::BlackHole
        && priority(rule) == BLACKHOLE_PRIORITY
        && rule.attributes.contains(&RuleAttribute::Destination(MESH_NETWORK.addr().into()))
}
