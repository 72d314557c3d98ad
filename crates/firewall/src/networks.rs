//! The addresses of the services that have a network of their own, and the rules that connect them. Each has a veth pair to
//! the node, and the kernel's NAT does the rest. Connection tracking sees only their traffic and the ports that NAT uses,
//! so a full table harms no other service.
//!
//! ```text
//! a client ─► name address : port ─► instance address : port                 on this node
//!                                └─► mesh address : node port ─► instance    on another
//! ```

use std::net::{Ipv4Addr, SocketAddrV4};

use crate::nftables::Chain::{
    self, DestinationNatIn, DestinationNatOut, Forward, Guard, Leaving, SourceNat, TrackIn, TrackOut,
};
use crate::nftables::Match::{
    self, ArrivalGroup, DepartureGroup, Destination, Interface, NoNewConnection, Source, To,
};
use crate::nftables::Rule;
use crate::nftables::Verdict::{self, Accept, Masquerade, NoTrack, Redirect, Reset};
use crate::{FIRST_LOCAL_PORT, Limit, Opening, TCP, UDP};

/// The link group of the node's ends of the veth pairs.
pub const GROUP: u32 = 51821;
/// The node's address in each of these networks. All their addresses begin with its first octet, which is reserved and so
/// belongs to no uplink. No service has the uid that this one would stand for.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(250, 0, 255, 254);
/// A name has up to so many addresses, each for another node, so that a client can try the next.
pub const NAME_ADDRESSES: u8 = 3;
/// Translated connections get the ports from this one to those that the kernel chooses, so their replies can be told
/// from all others without tracking those.
const FIRST_NAT_PORT: u16 = 28_000;
const DESTINATION_UNREACHABLE: u8 = 3;

pub(crate) const CHAINS: [Chain; 8] =
    [Guard, TrackIn, TrackOut, DestinationNatIn, DestinationNatOut, Forward, SourceNat, Leaving];

/// One of the two networks that a service can have on a node. A new version starts in the one that the old version is not in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    #[default]
    A,
    B,
}

impl Side {
    pub const fn other(self) -> Self {
        match self {
            Self::A => Self::B,
            Self::B => Self::A,
        }
    }

    /// Returns this side's form of a name: of a host, a cgroup or an interface. No service has a dot in its name.
    pub fn name(self, name: &str) -> String {
        match self {
            Self::A => name.into(),
            Self::B => format!("{name}.b"),
        }
    }
}

/// Returns the address of this node's instance of the service with that uid.
pub fn instance_address(uid: u32, side: Side) -> Ipv4Addr {
    address(if side == Side::A { 0 } else { 1 + NAME_ADDRESSES }, uid)
}

/// Returns one of the addresses of the service's name. They are the same on every node.
pub fn name_address(uid: u32, index: u8) -> Ipv4Addr {
    address(1 + index, uid)
}

fn address(block: u8, uid: u32) -> Ipv4Addr {
    let [.., high, low] = uid.to_be_bytes();
    Ipv4Addr::new(GATEWAY.octets()[0], block, high, low)
}

/// Returns the name of the node's end of the service's veth pair.
pub fn interface(uid: u32, side: Side) -> String {
    side.name(&format!("service{uid}"))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Networks {
    /// This node's address in the mesh, which is a /24 network.
    pub own: Ipv4Addr,
    pub instances: Vec<Instance>,
    /// Where each address and port of a name leads.
    pub names: Vec<(SocketAddrV4, SocketAddrV4)>,
}

/// One side of a service that runs on this node. Of two, the first gets the connections to its public ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    uid: u32,
    side: Side,
    interface: String,
    /// Each TCP port on the mesh address, with the service's port that it leads to.
    pub ports: Vec<(u16, u16)>,
    /// What it may connect to: addresses of names, and ports of services that share their node's network.
    pub names: Vec<SocketAddrV4>,
    pub mesh_ports: Vec<u16>,
}

impl Networks {
    pub fn new(own: Ipv4Addr) -> Self {
        Self { own, instances: Vec::new(), names: Vec::new() }
    }
}

impl Instance {
    pub fn new(uid: u32, side: Side) -> Self {
        Self {
            uid,
            side,
            interface: interface(uid, side),
            ports: Vec::new(),
            names: Vec::new(),
            mesh_ports: Vec::new(),
        }
    }

    fn at(&self, port: u16) -> SocketAddrV4 {
        SocketAddrV4::new(instance_address(self.uid, self.side), port)
    }
}

const FROM_SERVICE: Match<'_> = ArrivalGroup(GROUP);
const TO_SERVICE: Match<'_> = DepartureGroup(GROUP);
const FROM_OURS: Match<'_> = Source(GATEWAY, 1);
const TO_OURS: Match<'_> = Destination(GATEWAY, 1);
const IPV4: Match<'_> = Destination(GATEWAY, 0);

pub(crate) struct Rules<'a> {
    mesh: &'a str,
    networks: &'a Networks,
    openings: &'a [(u32, Opening)],
    all: Vec<Rule<'a>>,
}

impl<'a> Rules<'a> {
    /// Those of the chains `Input` and `Output` must come before the other openings.
    pub(crate) fn of(
        (mesh, networks): (&'a str, &'a Networks),
        openings: &'a [(u32, Opening)],
        limits: &[(Ipv4Addr, Limit)],
        closed: &[(Ipv4Addr, u16)],
    ) -> Vec<Rule<'a>> {
        let mut rules = Self { mesh, networks, openings, all: Vec::new() };
        rules.guard(closed);
        rules.translate();
        rules.pass(limits);
        rules.all
    }

    fn add(&mut self, chain: Chain, matches: &[Match<'a>], verdict: Verdict) {
        self.all.push(Rule { chain, matches: matches.into(), verdict });
    }

    fn refuse(&mut self, chain: Chain, matches: &[Match<'a>]) {
        self.add(chain, &[matches, &[TCP]].concat(), Reset);
        self.add(chain, matches, Verdict::Drop);
    }

    fn openings_of(&self, instance: &Instance) -> Vec<Opening> {
        self.openings.iter().filter(|(uid, _)| *uid == instance.uid).map(|(_, opening)| *opening).collect()
    }

    /// Decides what a service may begin. It cannot forge a packet, so any other TCP segment belongs to a connection.
    fn guard(&mut self, closed: &[(Ipv4Addr, u16)]) {
        let (Networks { own, instances, .. }, mesh) = (self.networks, Interface(self.mesh));
        self.add(Guard, &[FROM_SERVICE, TCP, NoNewConnection], Accept);
        for instance in instances {
            let from = Interface(&instance.interface);
            let names = instance.names.iter().map(|name| (Destination(*name.ip(), 4), name.port()));
            for (address, port) in
                names.chain(instance.mesh_ports.iter().map(|port| (Destination(*own, 3), *port)))
            {
                self.add(Guard, &[from, address, TCP, To(port)], Accept);
            }
        }
        self.refuse(Guard, &[FROM_SERVICE, Destination(*own, 3)]);
        self.refuse(Guard, &[FROM_SERVICE, TO_OURS]);
        for instance in instances {
            let from = Interface(&instance.interface);
            for opening in self.openings_of(instance) {
                match opening {
                    Opening::OutboundTcp => {
                        self.add(Guard, &[from, Match::ToLinkLocal, TCP, To(53)], Accept);
                        self.add(Guard, &[from, Match::ToLinkLocal, TCP], Reset);
                        self.add(Guard, &[from, IPV4, TCP], Accept);
                    }
                    Opening::OutboundUdp(port) => self.add(Guard, &[from, IPV4, UDP, To(port)], Accept),
                    Opening::PublicUdp(port) => {
                        self.add(Guard, &[from, IPV4, UDP, Match::From(port)], Accept)
                    }
                    Opening::PublicTcp(_) | Opening::Wireguard(_) => {}
                }
            }
        }
        self.refuse(Guard, &[FROM_SERVICE]);
        self.add(Guard, &[Interface("lo")], Accept);
        self.add(Guard, &[TO_OURS], Verdict::Drop);
        self.add(Guard, &[FROM_OURS], Verdict::Drop);
        let is_here = |port: u16| instances.iter().flat_map(|it| &it.ports).any(|(outer, _)| *outer == port);
        for (peer, port) in closed.iter().filter(|(_, port)| is_here(*port)) {
            self.add(Guard, &[mesh, TCP, To(*port), Source(*peer, 4)], Reset);
        }
    }

    fn translate(&mut self) {
        let (Networks { own, instances, names }, mesh) = (self.networks, Interface(self.mesh));
        let error = [Match::Protocol(libc::IPPROTO_ICMP as u8), Match::IcmpType(DESTINATION_UNREACHABLE)];
        let replies = [IPV4, Match::ToAtLeast(FIRST_NAT_PORT), Match::ToBelow(FIRST_LOCAL_PORT)];
        for (_, opening) in self.openings {
            if let Opening::Wireguard(port) = opening {
                self.add(TrackIn, &[UDP, To(*port)], NoTrack);
            }
        }
        // The agent's probes must pass even if the table is full.
        self.add(
            TrackIn,
            &[FROM_SERVICE, Destination(GATEWAY, 4), TCP, Match::ToAtLeast(FIRST_LOCAL_PORT)],
            NoTrack,
        );
        for side in [Side::A, Side::B] {
            self.add(
                TrackOut,
                &[Source(GATEWAY, 4), Destination(instance_address(0, side), 2), TCP],
                NoTrack,
            );
        }
        for tracked in [
            &[FROM_SERVICE][..],
            &error,
            &[&[TCP, NoNewConnection][..], &replies].concat(),
            &[&[UDP][..], &replies].concat(),
        ] {
            self.add(TrackIn, tracked, Accept);
        }
        for tracked in [&[TO_SERVICE][..], &[TO_OURS], &error] {
            self.add(TrackOut, tracked, Accept);
        }
        for (name, target) in names {
            for chain in [DestinationNatIn, DestinationNatOut] {
                self.add(chain, &[Destination(*name.ip(), 4), TCP, To(name.port())], Redirect(*target));
            }
        }
        self.add(DestinationNatIn, &[FROM_SERVICE], Accept);
        for (instance, (outer, inner)) in
            instances.iter().flat_map(|it| it.ports.iter().map(move |port| (it, port)))
        {
            let local = [Destination(*own, 4), TCP, To(*outer)];
            self.redirect([TrackOut, DestinationNatOut], &local, instance.at(*inner));
            self.redirect([TrackIn, DestinationNatIn], &[&[mesh], &local[..]].concat(), instance.at(*inner));
        }
        self.add(DestinationNatIn, &[mesh], Accept);
        for instance in instances {
            for opening in self.openings_of(instance) {
                let (protocol, port) = match opening {
                    Opening::PublicTcp(port) => (TCP, port),
                    Opening::PublicUdp(port) => (UDP, port),
                    Opening::OutboundTcp | Opening::OutboundUdp(_) | Opening::Wireguard(_) => continue,
                };
                self.redirect([TrackIn, DestinationNatIn], &[IPV4, protocol, To(port)], instance.at(port));
            }
        }
        self.add(TrackIn, &[], NoTrack);
        self.add(TrackOut, &[], NoTrack);
        let masquerade = Masquerade(FIRST_NAT_PORT, FIRST_LOCAL_PORT - 1);
        self.add(SourceNat, &[mesh], masquerade);
        // Without the mesh, the default route would carry these in the clear.
        self.add(SourceNat, &[Destination(*own, 3)], Verdict::Drop);
        self.add(SourceNat, &[FROM_OURS], masquerade);
    }

    fn redirect(&mut self, [track, translate]: [Chain; 2], matches: &[Match<'a>], to: SocketAddrV4) {
        self.add(track, matches, Accept);
        self.add(translate, matches, Redirect(to));
    }

    /// Passes what the guard has allowed. A service reaches the node's other addresses only as any outsider does.
    fn pass(&mut self, limits: &[(Ipv4Addr, Limit)]) {
        self.add(Chain::Input, &[FROM_SERVICE, Destination(self.networks.own, 4)], Accept);
        self.add(Chain::Input, &[Destination(GATEWAY, 4), Match::Protocol(libc::IPPROTO_ICMP as u8)], Accept);
        // A name or an instance that is absent must not lead to a listener on the node.
        self.add(Chain::Input, &[TO_OURS, TCP, NoNewConnection], Accept);
        self.refuse(Chain::Input, &[TO_OURS]);
        // Only the agent may connect to an instance directly. This chain sees a translated connection as one on loopback.
        self.add(Chain::Output, &[TO_SERVICE, TCP, NoNewConnection], Accept);
        self.refuse(Chain::Output, &[TO_SERVICE, Match::UserOtherThan(crate::ROOT)]);
        self.add(Chain::Output, &[TO_SERVICE], Accept);
        for (peer, _) in limits.iter().filter(|(_, limit)| matches!(limit, Limit::OnlyTcp(_))) {
            self.add(Forward, &[Source(*peer, 4), Interface(self.mesh)], Verdict::Drop);
        }
        self.add(Forward, &[TO_SERVICE], Accept);
        self.refuse(Forward, &[TO_OURS]);
        self.add(Forward, &[FROM_SERVICE], Accept);
        self.add(Forward, &[], Verdict::Drop);
        // A late segment of a connection that tracking has forgotten is not translated.
        self.add(Leaving, &[TO_SERVICE], Accept);
        self.add(Leaving, &[Interface("lo")], Accept);
        self.add(Leaving, &[FROM_OURS], Verdict::Drop);
    }
}
