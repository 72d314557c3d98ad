//! Whether a packet gets from one host to another: links, and a model of WireGuard. It has keys, allowed addresses,
//! endpoints that roam and sessions that expire, but no cryptography, and a handshake takes no time.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::{Duration, SystemTime};

use crate::kernel::{Event, HostId, Kernel, Nanos, SECOND};

/// WireGuard's REKEY_AFTER_TIME, REJECT_AFTER_TIME and REKEY_TIMEOUT.
const REKEY_AFTER: Nanos = 120 * SECOND;
const REJECT_AFTER: Nanos = 180 * SECOND;
const RETRY_AFTER: Nanos = 5 * SECOND;
const LOOPBACK_DELAY: Nanos = 20_000;
/// Of the mesh's network.
pub const MESH_PREFIX: u8 = 24;
/// What WireGuard adds to a packet.
const OVERHEAD_BYTES: u64 = 32;

type Key = [u8; 32];

/// One direction between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    pub up: bool,
    /// A packet takes between this and twice as long.
    pub delay: Duration,
}

impl Link {
    pub const GOOD: Self = Self { up: true, delay: Duration::from_millis(1) };
}

/// A host's WireGuard interface.
#[derive(Clone, Debug, Default)]
pub struct Mesh {
    /// The public key.
    pub key: Key,
    pub addresses: Vec<Ipv4Addr>,
    pub port: u16,
    pub peers: BTreeMap<Key, Peer>,
    /// The packet filter's limits on single peers.
    pub limits: BTreeMap<Ipv4Addr, Limit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Only connections to this port, in both directions.
    OnlyTcp(u16),
    /// No connections to this port of ours.
    NotTcp(u16),
}

#[derive(Clone, Debug)]
pub struct Peer {
    pub endpoint: Option<SocketAddrV4>,
    pub allowed: Vec<(Ipv4Addr, u8)>,
    pub keepalive_seconds: u16,
    pub last_handshake: Option<SystemTime>,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
    /// When the session began; both ends have the same value.
    session: Option<Nanos>,
    next_keepalive: Nanos,
}

impl Peer {
    pub fn new(endpoint: Option<SocketAddrV4>, allowed: Vec<(Ipv4Addr, u8)>, keepalive_seconds: u16) -> Self {
        let (last_handshake, session) = (None, None);
        Self {
            endpoint,
            allowed,
            keepalive_seconds,
            last_handshake,
            rx_bytes: 0,
            tx_bytes: 0,
            session,
            next_keepalive: 0,
        }
    }
}

fn contains((network, prefix): (Ipv4Addr, u8), address: Ipv4Addr) -> bool {
    u64::from(network.to_bits() ^ address.to_bits()) >> (32 - prefix) == 0
}

impl Mesh {
    /// The peer with the longest prefix.
    fn peer_of(&self, address: Ipv4Addr) -> Option<Key> {
        let all =
            self.peers.iter().flat_map(|(key, peer)| peer.allowed.iter().map(move |range| (range, key)));
        all.filter(|(range, _)| contains(**range, address))
            .max_by_key(|(range, _)| range.1)
            .map(|(_, key)| *key)
    }

    fn permits(&self, own_port: u16, peer: SocketAddrV4) -> bool {
        match self.limits.get(peer.ip()) {
            Some(Limit::OnlyTcp(port)) => own_port == *port || peer.port() == *port,
            Some(Limit::NotTcp(port)) => own_port != *port,
            None => true,
        }
    }
}

impl Kernel {
    pub fn is_own(&self, host: HostId, address: Ipv4Addr) -> bool {
        let machine = &self.hosts[host];
        let in_mesh = machine.mesh.as_ref().is_some_and(|mesh| mesh.addresses.contains(&address));
        address.is_loopback() || address == machine.address || in_mesh
    }

    fn mesh_address_for(&self, host: HostId, to: Ipv4Addr) -> Option<Ipv4Addr> {
        self.hosts[host]
            .mesh
            .as_ref()?
            .addresses
            .iter()
            .copied()
            .find(|own| contains((*own, MESH_PREFIX), to))
    }

    /// The source address of packets to `to`. `None` for a mesh address that no peer has.
    pub fn source_for(&self, host: HostId, to: Ipv4Addr) -> Option<Ipv4Addr> {
        match self.mesh_address_for(host, to) {
            _ if self.is_own(host, to) => Some(to),
            Some(own) => self.hosts[host].mesh.as_ref()?.peer_of(to).map(|_| own),
            None => Some(self.hosts[host].address),
        }
    }

    fn link(&self, from: HostId, to: HostId) -> Link {
        self.links.get(&(from, to)).copied().unwrap_or(Link::GOOD)
    }

    /// The host that a packet from `from` to this public address reaches.
    fn across(&self, from: HostId, address: Ipv4Addr) -> Option<HostId> {
        let to = self.hosts.iter().position(|host| host.address == address && host.since.is_some())?;
        self.link(from, to).up.then_some(to)
    }

    /// Where a packet arrives and how long it takes, unless it is lost.
    pub fn carry(
        &mut self,
        from: HostId,
        source: SocketAddrV4,
        to: SocketAddrV4,
        bytes: u64,
    ) -> Option<(HostId, Nanos)> {
        self.hosts[from].since?;
        if self.is_own(from, *to.ip()) {
            return Some((from, LOOPBACK_DELAY));
        }
        let host = if self.mesh_address_for(from, *to.ip()).is_some() {
            let mesh = self.hosts[from].mesh.as_ref().filter(|mesh| mesh.permits(source.port(), to))?;
            let (own_key, key) = (mesh.key, mesh.peer_of(*to.ip())?);
            let host = self.tunnel(from, key, bytes)?;
            let theirs = self.hosts[host].mesh.as_ref().filter(|mesh| mesh.permits(to.port(), source))?;
            (theirs.addresses.contains(to.ip()) && theirs.peer_of(*source.ip()) == Some(own_key))
                .then_some(host)?
        } else {
            self.across(from, *to.ip())?
        };
        let delay = self.link(from, host).delay.as_nanos() as Nanos;
        if self.is_looking {
            return Some((host, delay));
        }
        self.stats.network_bytes += bytes;
        *self.bytes_by_port.entry(source.port().min(to.port())).or_default() += bytes;
        Some((host, delay + self.rng.below(delay)))
    }

    /// The same for a packet and its reply.
    pub fn round_trip(
        &mut self,
        from: HostId,
        source: SocketAddrV4,
        to: SocketAddrV4,
    ) -> Option<(HostId, Nanos)> {
        let (host, there) = self.carry(from, source, to, 0)?;
        let (_, back) = self.carry(host, to, source, 0).filter(|(origin, _)| *origin == from)?;
        Some((host, there + back))
    }

    fn peer(&mut self, host: HostId, key: &Key) -> Option<&mut Peer> {
        self.hosts[host].mesh.as_mut()?.peers.get_mut(key)
    }

    /// Sends one packet to the peer, after a handshake if that is due.
    fn tunnel(&mut self, from: HostId, key: Key, bytes: u64) -> Option<HostId> {
        let (own_key, own_port) = self.hosts[from].mesh.as_ref().map(|mesh| (mesh.key, mesh.port))?;
        let sent = if self.is_looking { 0 } else { bytes + OVERHEAD_BYTES };
        let ours = self.peer(from, &key)?;
        ours.tx_bytes += sent;
        let (endpoint, session) = (ours.endpoint?, ours.session);
        let host = self.across(from, *endpoint.ip())?;
        self.hosts[host].mesh.as_ref().filter(|mesh| mesh.key == key && mesh.port == endpoint.port())?;
        let shared = self.peer(host, &own_key)?.session.filter(|theirs| Some(*theirs) == session);
        let (now, age) = (self.now, shared.map_or(Nanos::MAX, |began| self.now - began));
        if self.is_looking {
            return (age < REJECT_AFTER || self.link(host, from).up).then_some(host);
        }
        if age >= REKEY_AFTER && self.link(host, from).up {
            for (end, other) in [(from, key), (host, own_key)] {
                let time = self.wall_clock(end);
                let peer = self.peer(end, &other)?;
                (peer.session, peer.last_handshake) = (Some(now), Some(time));
                peer.rx_bytes += OVERHEAD_BYTES;
            }
        } else if age >= REJECT_AFTER {
            return None;
        }
        let origin = SocketAddrV4::new(self.hosts[from].address, own_port);
        let theirs = self.peer(host, &own_key)?;
        (theirs.endpoint, theirs.rx_bytes) = (Some(origin), theirs.rx_bytes + sent);
        Some(host)
    }

    /// Sends the keepalives that were due at `time`. That of a new peer is due at once.
    pub fn send_keepalives(&mut self, host: HostId, time: Nanos) {
        let peers = self.hosts[host].mesh.iter().flat_map(|mesh| &mesh.peers);
        let due = peers.filter(|(_, peer)| peer.keepalive_seconds > 0 && peer.next_keepalive <= time);
        for (key, seconds) in due.map(|(key, peer)| (*key, peer.keepalive_seconds)).collect::<Vec<_>>() {
            let pause = self.tunnel(host, key, 0).map_or(RETRY_AFTER, |_| u64::from(seconds) * SECOND);
            let next = self.now + pause;
            self.peer(host, &key).expect("it was just listed").next_keepalive = next;
        }
    }

    pub fn keep_alive(&mut self, host: HostId, boot: u64) {
        if self.hosts[host].since.is_some() && self.hosts[host].boots == boot {
            self.send_keepalives(host, self.now);
            self.at(self.now + RETRY_AFTER, Event::KeepAlive(host, boot));
        }
    }
}
