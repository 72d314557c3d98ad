//! Whether a mesh address and a WireGuard key are free for an adopted node or an added host.
//! Nodes reject every peer list with a duplicate address.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::clients::mesh::OwnInterface;
use crate::clients::sql::SqlError;
use crate::clients::status;
use crate::config::{Config, Overlay};
use crate::overlay::Network;
use crate::registry::{Custodies, Has, Node, Registry, Role, subject};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRoom {
    #[error("{what} {address} is not a host of {network}")]
    Outside { what: &'static str, address: Ipv4Addr, network: Network },
    #[error(
        "{what} {address} is this gateway's own mesh address: give the gateway another one ([overlay] address) and start \
         it again"
    )]
    OwnAddress { what: &'static str, address: Ipv4Addr },
    #[error("{what} {address} is kept for the operator's machine")]
    Operator { what: &'static str, address: Ipv4Addr },
    #[error("{what} {address} belongs to {node_id}, which has another WireGuard key")]
    Taken { what: &'static str, address: Ipv4Addr, node_id: String },
    #[error("{what} {address} is routed to a WireGuard peer that this gateway does not know")]
    Routed { what: &'static str, address: Ipv4Addr },
    #[error("the WireGuard key belongs to {0}")]
    KeyTaken(String),
    #[error("{owners} keep key shares on another machine at {address}, and would look for them there")]
    Guardian { address: Ipv4Addr, owners: String },
}

/// Everybody who has an address.
pub struct Room {
    pub network: Network,
    pub own_address: Ipv4Addr,
    /// None: there is no mesh, or its owner does not answer.
    pub own: Option<OwnInterface>,
    pub nodes: Vec<Node>,
    pub operators: BTreeSet<Ipv4Addr>,
    pub last: Custodies,
}

impl Room {
    pub fn read(
        registry: &Registry<impl Has<subject::Nodes> + Has<subject::Membership> + Has<subject::Owner>>,
        config: &Config,
        own: Option<OwnInterface>,
    ) -> Result<Self, SqlError> {
        Self::of(registry, config.overlay, own)
    }

    pub(super) fn of(
        registry: &Registry<impl Has<subject::Nodes> + Has<subject::Membership> + Has<subject::Owner>>,
        overlay: Overlay,
        own: Option<OwnInterface>,
    ) -> Result<Self, SqlError> {
        let mut operators: BTreeSet<Ipv4Addr> = registry.operator_addresses()?.into_iter().collect();
        operators.insert(overlay.network.operators());
        Ok(Self {
            network: overlay.network,
            own_address: overlay.address,
            own,
            nodes: registry.nodes()?,
            operators,
            last: registry.custody_seen()?,
        })
    }

    /// For a new node or host, or a change of the one with this id. [`NoRoom::Guardian`] comes last: nothing else is wrong.
    pub fn has_room_for(&self, node: &Node, what: &'static str) -> Result<(), NoRoom> {
        let (address, host) = (node.wg_ip, node.role == Role::Peer);
        if !self.network.has_host(address) {
            return Err(NoRoom::Outside { what, address, network: self.network });
        }
        if self.operators.contains(&address) {
            return Err(NoRoom::Operator { what, address });
        }
        // This host may be a guardian as well, and others may be behind its key.
        let ours = self.own.as_ref().is_some_and(|own| own.public_key == node.public_key);
        // A node's own gateway takes it in as well.
        if ours && !host && address != self.own_address {
            return Err(NoRoom::KeyTaken("this gateway".into()));
        }
        if address == self.own_address && !ours {
            return Err(NoRoom::OwnAddress { what, address });
        }
        // Hosts may share a key with each other, never with a node.
        let same_key = |other: &&Node| other.public_key == node.public_key;
        let others = self.nodes.iter().filter(|other| other.node_id != node.node_id);
        if let Some(other) = others.filter(same_key).find(|other| !(host && other.role == Role::Peer)) {
            return Err(NoRoom::KeyTaken(other.node_id.clone()));
        }
        let same = |other: &Node| {
            other.node_id == node.node_id && other.role == node.role && (host || same_key(&other))
        };
        self.is_free(address, what, Some(&node.public_key), same)?;
        self.takes_no_guardian_away(node)
    }

    /// For the machine of an operator; several nodes may be told the same.
    pub(crate) fn has_room_for_operator(&self, address: Ipv4Addr) -> Result<(), NoRoom> {
        let what = "the operator's address";
        if !self.network.has_host(address) {
            return Err(NoRoom::Outside { what, address, network: self.network });
        }
        if address == self.own_address {
            return Err(NoRoom::OwnAddress { what, address });
        }
        self.is_free(address, what, None, |_| false)
    }

    fn is_free(
        &self,
        address: Ipv4Addr,
        what: &'static str,
        key: Option<&str>,
        may_have_it: impl Fn(&Node) -> bool,
    ) -> Result<(), NoRoom> {
        match self.nodes.iter().find(|other| other.wg_ip == address) {
            Some(other) if may_have_it(other) => Ok(()),
            Some(other) => Err(NoRoom::Taken { what, address, node_id: other.node_id.clone() }),
            None => match self.own.as_ref().and_then(|own| own.behind(address)) {
                Some(behind) if key != Some(behind) => Err(NoRoom::Routed { what, address }),
                Some(_) | None => Ok(()),
            },
        }
    }

    /// A guardian is known by its address, and to nodes that are locked also by its WireGuard key.
    fn takes_no_guardian_away(&self, node: &Node) -> Result<(), NoRoom> {
        let before = self.nodes.iter().find(|other| other.node_id == node.node_id);
        if before.is_some_and(|it| (it.wg_ip, &it.public_key) == (node.wg_ip, &node.public_key)) {
            return Ok(());
        }
        for address in before.map(|it| it.wg_ip).into_iter().chain([node.wg_ip]) {
            let owners = self.keys_at(address);
            if !owners.is_empty() {
                return Err(NoRoom::Guardian { address, owners: owners.join(", ") });
            }
        }
        Ok(())
    }

    /// Nodes that told last that a share of their key is at this address.
    pub fn keys_at(&self, address: Ipv4Addr) -> Vec<String> {
        let names = |custody| status::holders(custody).any(|holder| holder == address);
        let named = self.last.iter().filter(|(_, (_, custody))| names(custody));
        named.map(|(node_id, _)| node_id.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::mesh_control::MeshPeer;
    use orama_protocol::peers::{CustodyHolder, CustodyStatus};

    use super::*;

    const OWN: u8 = 1;

    fn node(last: u8, key: &str, role: Role) -> Node {
        Node { public_key: key.into(), role, ..Node::example(last) }
    }

    /// A gateway at 10.0.0.1 with key `own`, a node at .2, a host at .11, and somebody at .7 whom nobody added.
    fn room() -> Room {
        let stranger = MeshPeer {
            public_key: "stranger".into(),
            endpoint: None,
            allowed_ips: vec!["10.0.0.7/32".into()],
            keepalive_seconds: 0,
        };
        let addresses = vec![[10, 0, 0, OWN].into()];
        Room {
            network: "10.0.0.0/24".parse().unwrap(),
            own_address: [10, 0, 0, OWN].into(),
            own: Some(OwnInterface { public_key: "own".into(), addresses, peers: vec![stranger] }),
            nodes: vec![node(2, "two", Role::Agent), node(11, "eleven", Role::Peer)],
            operators: [[10, 0, 0, 254].into()].into(),
            last: Custodies::new(),
        }
    }

    fn check(last: u8, key: &str, role: Role, expect: Option<&str>) {
        let said =
            room().has_room_for(&node(last, key, role), "address").err().map(|error| error.to_string());
        match (&said, expect) {
            (None, None) => {}
            (Some(said), Some(expect)) if said.contains(expect) => {}
            _ => panic!("10.0.0.{last} {key} {role:?}: {said:?}, not {expect:?}"),
        }
    }

    #[test]
    fn nobody_gets_an_address_or_a_key_of_somebody_else() {
        for role in [Role::Agent, Role::Peer] {
            check(3, "three", role, None);
            check(7, "stranger", role, None);
            check(7, "three", role, Some("does not know"));
            check(OWN, "three", role, Some("gateway's own"));
            check(254, "three", role, Some("operator's machine"));
            check(0, "three", role, Some("not a host of 10.0.0.0/24"));
            check(255, "three", role, Some("not a host of"));
            check(3, "two", role, Some("key belongs to node-10.0.0.2"));
        }
        check(2, "two", Role::Agent, None);
        check(2, "other", Role::Agent, Some("belongs to node-10.0.0.2"));
        check(2, "other", Role::Peer, Some("belongs to node-10.0.0.2"));
        check(3, "own", Role::Agent, Some("this gateway"));
        check(3, "eleven", Role::Agent, Some("key belongs to node-10.0.0.11"));
        // Hosts: several behind one key, behind the gateway's too, and a change of the key.
        check(3, "eleven", Role::Peer, None);
        check(3, "own", Role::Peer, None);
        check(OWN, "own", Role::Peer, None);
        check(11, "new", Role::Peer, None);
        assert!(
            room()
                .has_room_for(&Node { node_id: "x".into(), ..node(11, "x", Role::Peer) }, "address")
                .is_err()
        );
    }

    #[test]
    fn a_guardian_stays_where_the_keys_look_for_it() {
        let custody = CustodyStatus {
            keeper: "guardians".into(),
            generation: 1,
            begun: 1,
            k: 3,
            n: 3,
            holders: [11, 12, 13]
                .map(|last| CustodyHolder {
                    node_id: "n".into(),
                    wg_ip: format!("10.0.0.{last}"),
                    lost: false,
                })
                .into(),
            state: "settled".into(),
            why: None,
            next_try_seconds: None,
            stale: 0,
        };
        let room = Room { last: [("node-10.0.0.2".to_owned(), (1, custody))].into(), ..room() };
        let host = |last, key| node(last, key, Role::Peer);
        let taken = |node: &Node| matches!(room.has_room_for(node, "address"), Err(NoRoom::Guardian { .. }));
        assert!(!taken(&host(11, "eleven")), "the same again");
        assert!(taken(&host(11, "new")), "another key");
        assert!(taken(&Node { wg_ip: [10, 0, 0, 20].into(), ..host(11, "eleven") }), "another address");
        assert!(taken(&host(12, "twelve")), "the place of one that was removed by force");
        assert!(!taken(&host(14, "fourteen")));
    }

    #[test]
    fn an_operator_gets_what_nobody_has() {
        let ask =
            |last| room().has_room_for_operator([10, 0, 0, last].into()).map_err(|error| error.to_string());
        assert_eq!((ask(254), ask(3)), (Ok(()), Ok(())));
        for (last, expect) in
            [(OWN, "gateway's own"), (2, "belongs to"), (7, "does not know"), (255, "not a host")]
        {
            assert!(ask(last).unwrap_err().contains(expect), "{last}");
        }
    }
}
