//! Tables of nftables, each replaced by one netlink transaction. Knows the few expressions that the filter needs; attributes are
//! numbered as in the kernel's include/uapi/linux/netfilter/nf_tables.h.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, setsockopt, socket, sockopt,
};

/// The sequence number of all our messages. The kernel repeats it in its notifications, which tells our own
/// changes from those of other programs.
pub const SEQUENCE: [u8; 4] = *b"oram";
/// Of `struct nlmsghdr`.
const HEADER_BYTES: usize = 16;
/// Where an IPv4 header has its addresses.
const SOURCE_AT: i32 = 12;
const DESTINATION_AT: i32 = 16;
/// Where an ARP packet on Ethernet has the IPv4 address that it asks for.
const ARP_TARGET_AT: i32 = 24;
/// Where a TCP header has its flags, and two of them.
const TCP_FLAGS_AT: i32 = 13;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

pub struct Table<'a> {
    /// `NFPROTO_INET` or `NFPROTO_ARP`.
    pub family: i32,
    pub name: &'a str,
}

#[derive(Clone, Copy)]
pub enum Chain {
    /// The only chain of an ARP table.
    ArpInput,
    /// Sees packets for this machine and forwarded ones, after destination NAT.
    Prerouting,
    Input,
    Output,
    /// The others exist only beside services with networks of their own. This one sees a packet before any NAT.
    Guard,
    /// They choose which packets connection tracking sees.
    TrackIn,
    TrackOut,
    DestinationNatIn,
    DestinationNatOut,
    Forward,
    SourceNat,
    /// Sees packets after source NAT.
    Leaving,
}

#[derive(Clone, Copy)]
pub enum Match<'a> {
    Interface(&'a str),
    /// The group of the interface on which a packet has arrived.
    ArrivalGroup(u32),
    DepartureGroup(u32),
    /// An IPv4 packet whose address begins with so many octets of this one.
    Source(Ipv4Addr, usize),
    Destination(Ipv4Addr, usize),
    /// The destination is in the /24 network with these first octets.
    ToNetwork([u8; 3]),
    /// The destination is in 169.254.0.0/16, where clouds serve their metadata.
    ToLinkLocal,
    Protocol(u8),
    /// The source of a packet that comes in, the destination of one that goes out.
    Peer(Ipv4Addr),
    /// Ports, behind a match of the protocol.
    From(u16),
    To(u16),
    ToAtLeast(u16),
    ToBelow(u16),
    IcmpType(u8),
    /// Any TCP segment but a first SYN.
    NoNewConnection,
    /// Neither matches a packet without a socket.
    User(u32),
    UserOtherThan(u32),
}

#[derive(Clone, Copy)]
pub enum Verdict {
    Accept,
    /// For TCP: as if nobody listened.
    Reset,
    Drop,
    NoTrack,
    Redirect(SocketAddrV4),
    /// The source becomes the interface's address, and a port from the first to the second.
    Masquerade(u16, u16),
}

pub struct Rule<'a> {
    pub chain: Chain,
    pub matches: Vec<Match<'a>>,
    pub verdict: Verdict,
}

/// Replaces the table's content. Without chains, the table is deleted.
pub fn replace<'a>(
    table: &Table<'_>,
    chains: &[Chain],
    rules: impl Iterator<Item = Rule<'a>>,
) -> io::Result<()> {
    let mut batch = message(table.family, libc::NFNL_MSG_BATCH_BEGIN, 0, &[]);
    let mut add = |kind: i32, flags: i32, attributes: &[Vec<u8>]| {
        let body = [text(1, table.name), attributes.concat()].concat();
        batch.extend(message(table.family, libc::NFNL_SUBSYS_NFTABLES << 8 | kind, flags, &body));
    };
    // Only a table that exists can be deleted.
    add(libc::NFT_MSG_NEWTABLE, libc::NLM_F_CREATE, &[]);
    add(libc::NFT_MSG_DELTABLE, 0, &[]);
    add(libc::NFT_MSG_NEWTABLE, libc::NLM_F_CREATE, &[]);
    for chain in chains {
        let (name, hook, priority, kind) = chain.place();
        let hook_and_priority = nested(4, &[number(1, hook), number(2, priority)]);
        add(libc::NFT_MSG_NEWCHAIN, libc::NLM_F_CREATE, &[text(3, name), hook_and_priority, text(7, kind)]);
    }
    for Rule { chain, matches, verdict } in rules {
        let mut expressions: Vec<_> = matches.into_iter().flat_map(|one| one.expressions(chain)).collect();
        expressions.extend(verdict.expressions());
        let attributes = [text(2, chain.place().0), nested(4, &expressions)];
        add(libc::NFT_MSG_NEWRULE, libc::NLM_F_CREATE | libc::NLM_F_APPEND, &attributes);
    }
    // Only the last message is acknowledged. Errors are reported in order, so a first answer without one says
    // that all went well.
    match chains {
        [] => add(libc::NFT_MSG_DELTABLE, libc::NLM_F_ACK, &[]),
        _ => add(libc::NFT_MSG_NEWTABLE, libc::NLM_F_CREATE | libc::NLM_F_ACK, &[]),
    }
    batch.extend(message(table.family, libc::NFNL_MSG_BATCH_END, 0, &[]));
    Ok(commit(&batch)?)
}

pub fn open() -> nix::Result<OwnedFd> {
    socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkNetFilter)
}

fn commit(batch: &[u8]) -> nix::Result<()> {
    let kernel = open()?;
    // In a user namespace the buffer cannot be forced beyond the system's limit.
    setsockopt(&kernel, sockopt::SndBufForce, &batch.len())
        .or_else(|_| setsockopt(&kernel, sockopt::SndBuf, &batch.len()))?;
    send(kernel.as_raw_fd(), batch, MsgFlags::empty())?;
    // The kernel has answered before `send` returns.
    let mut answer = [0; HEADER_BYTES + 4];
    recv(kernel.as_raw_fd(), &mut answer, MsgFlags::MSG_DONTWAIT)?;
    let [.., a, b, c, d] = answer;
    match i32::from_ne_bytes([a, b, c, d]) {
        0 => Ok(()),
        negative => Err(Errno::from_raw(-negative)),
    }
}

impl Chain {
    /// Returns its name, hook, priority and type. Connection tracking has the priority -200.
    fn place(self) -> (&'static str, i32, i32, &'static str) {
        match self {
            Self::ArpInput => ("input", libc::NF_ARP_IN, 0, "filter"),
            Self::Prerouting => ("prerouting", libc::NF_INET_PRE_ROUTING, 0, "filter"),
            Self::Input => ("input", libc::NF_INET_LOCAL_IN, 0, "filter"),
            Self::Output => ("output", libc::NF_INET_LOCAL_OUT, 0, "filter"),
            Self::Guard => ("guard", libc::NF_INET_PRE_ROUTING, -310, "filter"),
            Self::TrackIn => ("track-in", libc::NF_INET_PRE_ROUTING, -300, "filter"),
            Self::TrackOut => ("track-out", libc::NF_INET_LOCAL_OUT, -300, "filter"),
            Self::DestinationNatIn => ("dnat-in", libc::NF_INET_PRE_ROUTING, -100, "nat"),
            Self::DestinationNatOut => ("dnat-out", libc::NF_INET_LOCAL_OUT, -100, "nat"),
            Self::Forward => ("forward", libc::NF_INET_FORWARD, 0, "filter"),
            Self::SourceNat => ("snat", libc::NF_INET_POST_ROUTING, 100, "nat"),
            Self::Leaving => ("leaving", libc::NF_INET_POST_ROUTING, 200, "filter"),
        }
    }

    fn is_outgoing(self) -> bool {
        matches!(
            self,
            Self::Output | Self::TrackOut | Self::DestinationNatOut | Self::SourceNat | Self::Leaving
        )
    }
}

impl Match<'_> {
    /// They load a register and compare it.
    fn expressions(self, chain: Chain) -> Vec<Vec<u8>> {
        let register = |kind| number(kind, libc::NFT_REG_1);
        let data = |kind, bytes: &[u8]| nested(kind, &[attribute(1, bytes)]);
        let meta = |key| expression("meta", &[register(1), number(2, key)]);
        let payload = |base, offset, length| {
            expression("payload", &[register(1), number(2, base), number(3, offset), number(4, length)])
        };
        let header = |offset, length| payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, offset, length);
        let compare = |how, bytes: &[u8]| expression("cmp", &[register(1), number(2, how), data(3, bytes)]);
        let is = |bytes: &[u8]| compare(libc::NFT_CMP_EQ, bytes);
        let address_starts_with = |offset, octets: &[u8]| {
            let mut all = vec![meta(libc::NFT_META_NFPROTO), is(&[libc::NFPROTO_IPV4 as u8])];
            if !octets.is_empty() {
                all.extend([
                    payload(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, octets.len() as i32),
                    is(octets),
                ]);
            }
            all
        };
        match self {
            Self::Interface(name) => {
                let key = if chain.is_outgoing() { libc::NFT_META_OIFNAME } else { libc::NFT_META_IIFNAME };
                vec![meta(key), is(format!("{name}\0").as_bytes())]
            }
            Self::Protocol(protocol) => vec![meta(libc::NFT_META_L4PROTO), is(&[protocol])],
            Self::ArrivalGroup(group) => vec![meta(libc::NFT_META_IIFGROUP), is(&group.to_ne_bytes())],
            Self::DepartureGroup(group) => vec![meta(libc::NFT_META_OIFGROUP), is(&group.to_ne_bytes())],
            Self::Source(address, octets) => address_starts_with(SOURCE_AT, &address.octets()[..octets]),
            Self::Destination(address, octets) => {
                address_starts_with(DESTINATION_AT, &address.octets()[..octets])
            }
            Self::ToNetwork(octets) if matches!(chain, Chain::ArpInput) => {
                vec![payload(libc::NFT_PAYLOAD_NETWORK_HEADER, ARP_TARGET_AT, 3), is(&octets)]
            }
            Self::ToLinkLocal => address_starts_with(DESTINATION_AT, &[169, 254]),
            Self::ToNetwork(octets) => address_starts_with(DESTINATION_AT, &octets),
            Self::Peer(address) => address_starts_with(
                if chain.is_outgoing() { DESTINATION_AT } else { SOURCE_AT },
                &address.octets(),
            ),
            Self::From(port) => vec![header(0, 2), is(&port.to_be_bytes())],
            Self::To(port) => vec![header(2, 2), is(&port.to_be_bytes())],
            Self::ToAtLeast(port) => vec![header(2, 2), compare(libc::NFT_CMP_GTE, &port.to_be_bytes())],
            Self::ToBelow(port) => vec![header(2, 2), compare(libc::NFT_CMP_LT, &port.to_be_bytes())],
            Self::IcmpType(kind) => vec![header(0, 1), is(&[kind])],
            Self::NoNewConnection => {
                let mask = [register(1), register(2), number(3, 1), data(4, &[SYN | ACK]), data(5, &[0])];
                vec![
                    header(TCP_FLAGS_AT, 1),
                    expression("bitwise", &mask),
                    compare(libc::NFT_CMP_NEQ, &[SYN]),
                ]
            }
            Self::User(uid) => vec![meta(libc::NFT_META_SKUID), is(&uid.to_ne_bytes())],
            Self::UserOtherThan(uid) => {
                vec![meta(libc::NFT_META_SKUID), compare(libc::NFT_CMP_NEQ, &uid.to_ne_bytes())]
            }
        }
    }
}

impl Verdict {
    fn expressions(self) -> Vec<Vec<u8>> {
        /// `NF_NAT_RANGE_PROTO_SPECIFIED` and `NF_NAT_RANGE_PROTO_RANDOM_FULLY`.
        const RANDOM_PORT: i32 = 1 << 1 | 1 << 4;
        let (first, second) = (libc::NFT_REG_1, libc::NFT_REG_2);
        let load = |register, value| expression("immediate", &[number(1, register), nested(2, &[value])]);
        let decide = |code| vec![load(libc::NFT_REG_VERDICT, nested(2, &[number(1, code)]))];
        let port = |register, port: u16| load(register, attribute(1, &port.to_be_bytes()));
        match self {
            Self::Accept => decide(libc::NF_ACCEPT),
            Self::Drop => decide(libc::NF_DROP),
            Self::Reset => vec![expression("reject", &[number(1, libc::NFT_REJECT_TCP_RST)])],
            Self::NoTrack => vec![expression("notrack", &[])],
            Self::Redirect(to) => vec![
                load(first, attribute(1, &to.ip().octets())),
                port(second, to.port()),
                expression(
                    "nat",
                    &[
                        number(1, libc::NFT_NAT_DNAT),
                        number(2, libc::NFPROTO_IPV4),
                        number(3, first),
                        number(5, second),
                    ],
                ),
            ],
            Self::Masquerade(lowest, highest) => vec![
                port(first, lowest),
                port(second, highest),
                expression("masq", &[number(1, RANDOM_PORT), number(2, first), number(3, second)]),
            ],
        }
    }
}

/// `struct nlmsghdr` without a port, `struct nfgenmsg`, and the body.
fn message(family: i32, kind: i32, flags: i32, body: &[u8]) -> Vec<u8> {
    let family = [family as u8, 0, 0, libc::NFNL_SUBSYS_NFTABLES as u8];
    let length = ((HEADER_BYTES + family.len() + body.len()) as u32).to_ne_bytes();
    let [kind, flags] = [kind, libc::NLM_F_REQUEST | flags].map(|half| (half as u16).to_ne_bytes());
    [&length[..], &kind, &flags, &SEQUENCE, &[0; 4], &family, body].concat()
}

fn expression(name: &str, attributes: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[text(1, name), nested(2, attributes)])
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | libc::NLA_F_NESTED as u16, &attributes.concat())
}

fn number(kind: u16, value: i32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, format!("{value}\0").as_bytes())
}
