//! The packet filter of a node, for IPv4 and IPv6: what passes on interfaces other than loopback and the mesh, and limits on single peers. It keeps no state, so a
//! flood has no table to fill. TCP is judged by who begins a connection, an answer over UDP by its ports.
//! Mesh addresses are kept off other interfaces by a table of their own, on hosts too: see [`confinement`].
//! Only the traffic of services with [`networks`] of their own is tracked.

#![forbid(unsafe_code)]

pub mod confinement;
pub mod networks;
mod nftables;

use std::io;
use std::net::Ipv4Addr;

use networks::Networks;
use nftables::{Chain, Match, Rule, Table, Verdict};

/// The first port that the kernel chooses by itself.
pub const FIRST_LOCAL_PORT: u16 = 32768;
/// Root's own packets always leave.
pub const ROOT: u32 = 0;

const TABLE: Table<'_> = Table { family: libc::NFPROTO_INET, name: "orama" };
const TCP: Match<'_> = Match::Protocol(libc::IPPROTO_TCP as u8);
const UDP: Match<'_> = Match::Protocol(libc::IPPROTO_UDP as u8);

/// One way through the filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    PublicTcp(u16),
    PublicUdp(u16),
    OutboundTcp,
    OutboundUdp(u16),
    /// Its packets count as those of the user whose data they carry.
    Wireguard(u16),
}

/// A limit on one peer in the mesh, in both directions. It also cuts connections that are open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    OnlyTcp(u16),
    NotTcp(u16),
}

/// Keeps one user from a TCP port on every node of the mesh, this one included. It also cuts connections that are open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub uid: u32,
    /// Any address of the mesh, which is a /24 network.
    pub mesh: Ipv4Addr,
    pub port: u16,
}

/// Replaces the filter in one step. Each opening is for one user; all else is rejected.
pub fn apply(mesh: &str, openings: &[(u32, Opening)]) -> io::Result<()> {
    apply_limited(mesh, openings, &[])
}

/// As [`apply`], with limits on the peers at these mesh addresses.
pub fn apply_limited(
    mesh: &str,
    openings: &[(u32, Opening)],
    limits: &[(Ipv4Addr, Limit)],
) -> io::Result<()> {
    apply_closed(mesh, openings, limits, &[])
}

/// As [`apply_limited`], and each peer in `closed` cannot open a connection to that TCP port.
pub fn apply_closed(
    mesh: &str,
    openings: &[(u32, Opening)],
    limits: &[(Ipv4Addr, Limit)],
    closed: &[(Ipv4Addr, u16)],
) -> io::Result<()> {
    apply_with_networks(mesh, openings, limits, closed, &[], None)
}

/// As [`apply_closed`], with refusals, and beside services with networks of their own. The openings of their users apply
/// to those networks.
pub fn apply_with_networks(
    mesh: &str,
    openings: &[(u32, Opening)],
    limits: &[(Ipv4Addr, Limit)],
    closed: &[(Ipv4Addr, u16)],
    refusals: &[Refusal],
    networks: Option<&Networks>,
) -> io::Result<()> {
    use Match::{From, Interface, NoNewConnection, Protocol, To, ToAtLeast, User, UserOtherThan};
    let mut input = vec![vec![Interface(mesh)], vec![Interface("lo")]];
    let mut output = input.clone();
    for &(uid, opening) in openings {
        let (inwards, outwards) = match opening {
            Opening::PublicTcp(port) => {
                (Some(vec![TCP, To(port)]), vec![TCP, From(port), NoNewConnection, User(uid)])
            }
            Opening::PublicUdp(port) => (Some(vec![UDP, To(port)]), vec![UDP, From(port), User(uid)]),
            Opening::OutboundTcp => (None, vec![TCP, User(uid)]),
            Opening::OutboundUdp(port) => {
                (Some(vec![UDP, From(port), ToAtLeast(FIRST_LOCAL_PORT)]), vec![UDP, To(port), User(uid)])
            }
            Opening::Wireguard(port) => (Some(vec![UDP, To(port)]), vec![UDP, From(port)]),
        };
        input.extend(inwards);
        output.push(outwards);
    }
    input.push(vec![TCP, NoNewConnection]);
    // Path MTU discovery and IPv6's neighbours.
    input.extend([libc::IPPROTO_ICMP, libc::IPPROTO_ICMPV6].map(|number| vec![Protocol(number as u8)]));
    // What the kernel sends by itself has no user, and passes.
    let chains = [(Chain::Input, input, vec![]), (Chain::Output, output, vec![UserOtherThan(ROOT)])];
    let rules = chains.into_iter().flat_map(|(chain, accepted, rest)| {
        let accepted = accepted.into_iter().map(|matches| (matches, Verdict::Accept));
        let rejected = [([&rest[..], &[TCP]].concat(), Verdict::Reset), (rest, Verdict::Drop)];
        accepted.chain(rejected).map(move |(matches, verdict)| Rule { chain, matches, verdict })
    });
    let of_networks =
        networks.into_iter().flat_map(|it| networks::Rules::of((mesh, it), openings, limits, closed));
    let limits = limits.iter().flat_map(|(peer, limit)| limiting(mesh, *peer, *limit));
    let chains = [&[Chain::Input, Chain::Output][..], networks.map_or(&[], |_| &networks::CHAINS)].concat();
    let first = refusals.iter().map(refusing).chain(limits).chain(closing(mesh, closed));
    nftables::replace(&TABLE, &chains, first.chain(of_networks).chain(rules))
}

/// It matches the address and not the interface, since the node's own mesh address is reached over loopback.
fn refusing<'a>(&Refusal { uid, mesh, port }: &Refusal) -> Rule<'a> {
    let matches = vec![TCP, Match::To(port), Match::User(uid), Match::Destination(mesh, 3)];
    Rule { chain: Chain::Output, matches, verdict: Verdict::Reset }
}

fn closing<'a>(mesh: &'a str, closed: &[(Ipv4Addr, u16)]) -> Vec<Rule<'a>> {
    use Match::{Interface, NoNewConnection, Peer, To};
    // There may be thousands, so the bulk of the traffic is accepted before them.
    let bulk = [vec![Interface(mesh), TCP, NoNewConnection], vec![Interface(mesh), UDP]];
    let bulk = bulk.into_iter().filter(|_| !closed.is_empty()).map(|matches| (matches, Verdict::Accept));
    let refused = closed
        .iter()
        .map(|(peer, port)| (vec![Interface(mesh), TCP, To(*port), Peer(*peer)], Verdict::Reset));
    bulk.chain(refused).map(|(matches, verdict)| Rule { chain: Chain::Input, matches, verdict }).collect()
}

fn limiting(mesh: &str, peer: Ipv4Addr, limit: Limit) -> Vec<Rule<'_>> {
    use Match::{From, Interface, NoNewConnection, Peer, To};
    let rules = match limit {
        Limit::OnlyTcp(port) => vec![
            (vec![TCP, To(port)], Verdict::Accept),
            (vec![TCP, From(port), NoNewConnection], Verdict::Accept),
            (vec![TCP], Verdict::Reset),
            (vec![], Verdict::Drop),
        ],
        Limit::NotTcp(port) => vec![(vec![TCP, To(port)], Verdict::Reset)],
    };
    let in_chain = |chain| {
        rules.iter().map(move |(matches, verdict)| {
            let matches = [&[Interface(mesh), Peer(peer)], &matches[..]].concat();
            Rule { chain, matches, verdict: *verdict }
        })
    };
    in_chain(Chain::Input).chain(in_chain(Chain::Output)).collect()
}
