//! The table that drops packets for the mesh network unless they arrive through the mesh or loopback. It
//! shares a host with the operator's firewall: it touches no other table, and its `accept` does not
//! override another table's `drop`.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, NetlinkAddr, bind, recv};

use crate::nftables::{self, Chain, Match, Rule, Table, Verdict};

/// The link group of all our WireGuard interfaces. On a host with two of them, each one's table lets the
/// other's packets pass. The number is arbitrary.
pub const INTERFACE_GROUP: u32 = 51820;

/// The kernel sends notifications in datagrams of at most 8 KiB (NLMSG_GOODSIZE).
const DATAGRAM_BYTES: usize = 8192;
/// Where `struct nlmsghdr` has the sequence number.
const SEQUENCE_AT: std::ops::Range<usize> = 8..12;

fn table(interface: &str) -> String {
    format!("orama-mesh-{interface}")
}

/// Creates or replaces the table for the /24 network with these first octets. The table outlives this process.
pub fn apply(interface: &str, network: [u8; 3]) -> io::Result<()> {
    let rules = [
        (Match::Interface(interface), Verdict::Accept),
        (Match::Interface("lo"), Verdict::Accept),
        (Match::ArrivalGroup(INTERFACE_GROUP), Verdict::Accept),
        (Match::ArrivalGroup(crate::networks::GROUP), Verdict::Accept),
        (Match::ToNetwork(network), Verdict::Drop),
    ];
    for_both_families(interface, |table, chain| {
        let rules = rules.into_iter().map(|(only, verdict)| Rule { chain, matches: vec![only], verdict });
        nftables::replace(table, &[chain], rules)
    })
}

/// Deletes the table, if it exists.
pub fn remove(interface: &str) -> io::Result<()> {
    for_both_families(interface, |table, _| nftables::replace(table, &[], std::iter::empty()))
}

/// The table has a twin for ARP. Without it this machine would claim its mesh address on a LAN that uses the
/// same one. The twin protects nothing of ours, so a kernel without CONFIG_NF_TABLES_ARP does without.
fn for_both_families(
    interface: &str,
    change: impl Fn(&Table<'_>, Chain) -> io::Result<()>,
) -> io::Result<()> {
    let name = &table(interface);
    change(&Table { family: libc::NFPROTO_INET, name }, Chain::Prerouting)?;
    match change(&Table { family: libc::NFPROTO_ARP, name }, Chain::ArpInput) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOENT)) => Ok(()),
        other => other,
    }
}

/// A subscription to changes of the ruleset. Its descriptor becomes readable after each of them.
pub struct Watch {
    socket: OwnedFd,
    table: String,
}

impl Watch {
    pub fn new(interface: &str) -> io::Result<Self> {
        let socket = nftables::open()?;
        bind(socket.as_raw_fd(), &NetlinkAddr::new(0, 1 << (libc::NFNLGRP_NFTABLES - 1)))?;
        Ok(Self { socket, table: table(interface) })
    }

    /// Whether another program may have changed the table since the last call. This call does not block.
    pub fn was_changed(&self) -> io::Result<bool> {
        let (mut buffer, name) = ([0; DATAGRAM_BYTES], self.table.as_bytes());
        loop {
            let datagram = match recv(self.socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(length) => &buffer[..length],
                Err(Errno::EAGAIN) => return Ok(false),
                // Notifications were lost, and the kernel drops more without a word until the queue is empty.
                Err(Errno::ENOBUFS) => {
                    while recv(self.socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT).is_ok() {}
                    return Ok(true);
                }
                Err(error) => return Err(error.into()),
            };
            // All messages of a datagram belong to one transaction.
            let is_foreign = datagram.get(SEQUENCE_AT) != Some(&nftables::SEQUENCE);
            if is_foreign && datagram.windows(name.len()).any(|window| window == name) {
                return Ok(true);
            }
        }
    }
}

impl AsFd for Watch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
