//! Routing rules that keep the mesh's addresses off every other interface. Linux answers on any interface for any
//! address that it has, so a neighbour who routes a mesh address through the public one would reach what listens there.
//! No packet filter: it knows neither ports nor peers. IPv4 only, as the mesh is.

use std::io;
use std::net::IpAddr;

use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::MESH_NETWORK;
use crate::link::{ignoring, request};

/// Where the kernel has the rule for the table `local`, which says which addresses are the machine's own.
const LOCAL_FIRST: u32 = 0;
const FROM_HERE: u32 = 1;
const FROM_MESH: u32 = 2;
const FROM_ELSEWHERE: u32 = 3;
const LOCAL: u32 = 4;

/// From now on packets to the mesh's network are taken only from `interface` and from this machine itself. Holds for
/// interfaces that appear later, `interface` included; done again, it changes nothing.
pub fn confine(interface: &str) -> io::Result<()> {
    // The later rule for `local` is there before the first one goes.
    rules(interface).into_iter().try_for_each(add)?;
    remove(local(LOCAL_FIRST))
}

/// Takes it back: this machine has no mesh any more.
pub fn unconfine(interface: &str) -> io::Result<()> {
    add(local(LOCAL_FIRST))?;
    rules(interface).into_iter().rev().try_for_each(remove)
}

/// The ways past the black hole stand before it.
fn rules(interface: &str) -> [RuleMessage; 4] {
    let past = |priority, name: &str| {
        let mut past = rule(priority, RuleAction::Goto);
        past.attributes.extend([RuleAttribute::Iifname(name.to_owned()), RuleAttribute::Goto(LOCAL)]);
        past
    };
    let mut elsewhere = rule(FROM_ELSEWHERE, RuleAction::Blackhole);
    elsewhere.header.dst_len = MESH_NETWORK.prefix_len();
    elsewhere.attributes.push(RuleAttribute::Destination(IpAddr::V4(MESH_NETWORK.addr())));
    [local(LOCAL), past(FROM_HERE, "lo"), past(FROM_MESH, interface), elsewhere]
}

fn add(rule: RuleMessage) -> io::Result<()> {
    ignoring(libc::EEXIST, request(RouteNetlinkMessage::NewRule(rule), NLM_F_CREATE | NLM_F_EXCL))
}

fn remove(rule: RuleMessage) -> io::Result<()> {
    ignoring(libc::ENOENT, request(RouteNetlinkMessage::DelRule(rule), 0))
}

fn local(priority: u32) -> RuleMessage {
    let mut rule = rule(priority, RuleAction::ToTable);
    rule.header.table = libc::RT_TABLE_LOCAL;
    rule
}

fn rule(priority: u32, action: RuleAction) -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = AddressFamily::Inet;
    rule.header.action = action;
    rule.attributes.push(RuleAttribute::Priority(priority));
    rule
}
