//! Tables of nftables, each replaced by one netlink transaction. Knows the few expressions that the filter needs; attributes are
//! numbered as in the kernel's include/uapi/linux/netfilter/nf_tables.h.

use std::io;
use std::net::Ipv4Addr;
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
}

#[derive(Clone, Copy)]
pub enum Match<'a> {
    Interface(&'a str),
    /// The group of the interface on which a packet has arrived.
    ArrivalGroup(u32),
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
        let hook_and_priority = nested(4, &[number(1, chain.hook()), number(2, 0)]);
        add(libc::NFT_MSG_NEWCHAIN, libc::NLM_F_CREATE, &[text(3, chain.name()), hook_and_priority]);
    }
    for Rule { chain, matches, verdict } in rules {
        let mut expressions: Vec<_> = matches.into_iter().flat_map(|one| one.expressions(chain)).collect();
        expressions.push(verdict.expression());
        let attributes = [text(2, chain.name()), nested(4, &expressions)];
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
    fn name(self) -> &'static str {
        match self {
            Self::Prerouting => "prerouting",
            Self::ArpInput | Self::Input => "input",
            Self::Output => "output",
        }
    }

    fn hook(self) -> i32 {
        match self {
            Self::ArpInput => libc::NF_ARP_IN,
            Self::Prerouting => libc::NF_INET_PRE_ROUTING,
            Self::Input => libc::NF_INET_LOCAL_IN,
            Self::Output => libc::NF_INET_LOCAL_OUT,
        }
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
            vec![
                meta(libc::NFT_META_NFPROTO),
                is(&[libc::NFPROTO_IPV4 as u8]),
                payload(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, octets.len() as i32),
                is(octets),
            ]
        };
        match self {
            Self::Interface(name) => {
                let key = match chain {
                    Chain::ArpInput | Chain::Prerouting | Chain::Input => libc::NFT_META_IIFNAME,
                    Chain::Output => libc::NFT_META_OIFNAME,
                };
                vec![meta(key), is(format!("{name}\0").as_bytes())]
            }
            Self::Protocol(protocol) => vec![meta(libc::NFT_META_L4PROTO), is(&[protocol])],
            Self::ArrivalGroup(group) => vec![meta(libc::NFT_META_IIFGROUP), is(&group.to_ne_bytes())],
            Self::ToNetwork(octets) if matches!(chain, Chain::ArpInput) => {
                vec![payload(libc::NFT_PAYLOAD_NETWORK_HEADER, ARP_TARGET_AT, 3), is(&octets)]
            }
            Self::ToLinkLocal => address_starts_with(DESTINATION_AT, &[169, 254]),
            Self::ToNetwork(octets) => address_starts_with(DESTINATION_AT, &octets),
            Self::Peer(address) => match chain {
                Chain::ArpInput | Chain::Prerouting | Chain::Input => {
                    address_starts_with(SOURCE_AT, &address.octets())
                }
                Chain::Output => address_starts_with(DESTINATION_AT, &address.octets()),
            },
            Self::From(port) => vec![header(0, 2), is(&port.to_be_bytes())],
            Self::To(port) => vec![header(2, 2), is(&port.to_be_bytes())],
            Self::ToAtLeast(port) => vec![header(2, 2), compare(libc::NFT_CMP_GTE, &port.to_be_bytes())],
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
    fn expression(self) -> Vec<u8> {
        let code = match self {
            Self::Reset => return expression("reject", &[number(1, libc::NFT_REJECT_TCP_RST)]),
            Self::Accept => libc::NF_ACCEPT,
            Self::Drop => libc::NF_DROP,
        };
        expression(
            "immediate",
            &[number(1, libc::NFT_REG_VERDICT), nested(2, &[nested(2, &[number(1, code)])])],
        )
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
