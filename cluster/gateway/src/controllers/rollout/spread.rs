//! What many reboots at once must not take down together, beyond the quorums and keys that the budget guards: a service
//! that runs on few nodes, a site, and all copies of a pin. The first two nodes that are down are exempt, so that a
//! node with the only copy of something gets its update too.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use orama_backup::pins::FORMAT;
use orama_protocol::agent::Status;
use orama_protocol::peers::VOTERS;
use orama_protocol::sites::Placement;

use super::Tables;
use crate::clients::backup::Endpoint;
use crate::clients::backup::ipfs::Peer;
use crate::clients::sql::SqlError;
use crate::registry::Registry;

/// So many nodes may be down whatever they run: a Raft group can spare them, and a pin has one more copy.
pub const FEW: usize = VOTERS / 2;
/// How long all nodes together may take to list their pins. One that takes longer goes among the first two.
const LISTING_LIMIT: Duration = Duration::from_secs(20);
/// Longest silence of one node.
const PATIENCE: Duration = Duration::from_secs(5);
const AT_ONCE: usize = 16;
/// Of all listings together. Each takes up to 40 bytes of memory.
const COPIES_MAX: usize = 1_000_000;
/// Of one node's services; a node chooses their names.
const SERVICES_MAX: usize = orama_protocol::statement::NODE_SERVICES_MAX;

/// What a node last reported to run.
#[derive(Clone, Debug, Default)]
pub struct Runs {
    pub services: Vec<String>,
    /// Of its kubo, if it stores pins.
    pub pins_port: Option<u16>,
}

impl Runs {
    pub fn of(status: &Status) -> Self {
        let mut declared = status.services.values().filter_map(|service| service.backup.as_ref());
        let healthy = status.services.iter().filter(|(_, service)| service.healthy).take(SERVICES_MAX);
        Self {
            services: healthy.map(|(name, _)| name.chars().take(64).collect()).collect(),
            pins_port: declared.find_map(|it| it.content_port.filter(|_| it.format == FORMAT)),
        }
    }
}

/// By node id, the hashes of its pins, each once; `None` if it stores pins and did not list them.
pub type Pins = BTreeMap<String, Option<Vec<u64>>>;

/// Asks each kubo, as an allocation is no proof of a copy. Leaves out those for which no time was left. Blocks.
pub fn list_pins(own: Ipv4Addr, stores: &[(String, SocketAddrV4)]) -> Pins {
    let (hasher, end, most) =
        (RandomState::new(), orama_runtime::now() + LISTING_LIMIT, COPIES_MAX / stores.len().max(1));
    let list = |address: SocketAddrV4| {
        let kubo = Endpoint::new(own, address).with_patience(PATIENCE);
        let mut pins = Vec::new();
        let listed = Peer { cluster: kubo.clone(), kubo }.local_pins(&mut |pin| {
            if pins.len() >= most || orama_runtime::now() > end {
                return Err(std::io::Error::other("there are too many"));
            }
            pins.push(hasher.hash_one((pin.cid, pin.direct)));
            Ok(())
        });
        listed
            .inspect_err(|error| tracing::debug!(%address, %error, "cannot list the pins of a node"))
            .ok()?;
        pins.sort_unstable();
        pins.dedup();
        Some(pins)
    };
    let next = AtomicUsize::new(0);
    let work = || {
        let open = std::iter::from_fn(|| {
            stores.get(next.fetch_add(1, Ordering::Relaxed)).filter(|_| orama_runtime::now() < end)
        });
        open.map(|(node_id, address)| (node_id.clone(), list(*address))).collect::<Pins>()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..AT_ONCE).flat_map(|_| std::thread::Builder::new().spawn_scoped(scope, work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap_or_default()).collect()
    })
}

/// The nodes that are up, and what one step has taken from them so far.
#[derive(Default)]
pub struct Spread {
    /// By node id: its site and its services, as a refusal names them.
    groups: BTreeMap<String, Vec<String>>,
    /// By group: its nodes, and how many of them go.
    sizes: BTreeMap<String, (usize, usize)>,
    pins: Pins,
    /// By pin: the copies that stay up.
    copies: HashMap<u64, u8>,
}

impl Spread {
    /// The sites and services of the nodes that answer and are not on their way down.
    pub fn read(
        registry: &Registry<Tables>,
        runs: &BTreeMap<String, Runs>,
        mut pins: Pins,
    ) -> Result<Self, SqlError> {
        let (labels, down, mut groups) = (registry.labels()?, registry.down_for_update()?, BTreeMap::new());
        for node in registry.nodes()?.into_iter().filter(|node| !down.contains(&node.wg_ip)) {
            let Some(runs) = runs.get(&node.node_id) else { continue };
            if runs.pins_port.is_some() {
                pins.entry(node.node_id.clone()).or_default();
            }
            let placement = Placement::of(labels.get(&node.node_id).map_or(&[][..], Vec::as_slice));
            let site = format!("site {}", placement.site_at(Some(node.public_ip.into())));
            let services = runs.services.iter().map(|name| format!("service {}", name.escape_default()));
            groups.insert(node.node_id, services.chain([site]).collect());
        }
        Ok(Self::new(groups, pins))
    }

    fn new(groups: BTreeMap<String, Vec<String>>, mut pins: Pins) -> Self {
        pins.retain(|node_id, _| groups.contains_key(node_id));
        let (mut sizes, mut copies) = (BTreeMap::<_, (usize, usize)>::new(), HashMap::<_, u8>::new());
        for group in groups.values().flatten() {
            sizes.entry(group.clone()).or_default().0 += 1;
        }
        for pin in pins.values().flatten().flatten() {
            let count = copies.entry(*pin).or_default();
            *count = count.saturating_add(1);
        }
        Self { groups, sizes, pins, copies }
    }

    /// Why the node may not go beside two or more others. `earlier` nodes are still rebooting, and may be in any group.
    pub fn obstacle(&self, node_id: &str, earlier: usize) -> Option<String> {
        let is_full = |group: &&String| {
            self.sizes.get(*group).is_some_and(|(nodes, going)| going + earlier >= FEW.max(nodes / 3))
        };
        if let Some(group) = self.groups.get(node_id).into_iter().flatten().find(is_full) {
            return Some(format!("other nodes of {group} go first"));
        }
        let is_last = |pin: &u64| self.copies.get(pin).is_none_or(|copies| *copies < 2);
        let why = match self.pins.get(node_id)? {
            None => "its pins cannot be listed",
            Some(pins) if pins.iter().any(is_last) => "it has the last reachable copy of a pin",
            Some(_) => return None,
        };
        Some(format!("{why}, so it waits until fewer than {FEW} nodes are down"))
    }

    pub fn take(&mut self, node_id: &str) {
        for group in self.groups.get(node_id).into_iter().flatten() {
            self.sizes.entry(group.clone()).or_default().1 += 1;
        }
        for pin in self.pins.remove(node_id).flatten().unwrap_or_default() {
            self.copies.entry(pin).and_modify(|copies| *copies = copies.saturating_sub(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::{SocketAddr, TcpListener};

    use super::*;

    /// A kubo that answers one listing of each mode.
    fn kubo(status: u16, recursive: &'static str) -> SocketAddrV4 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let Ok(SocketAddr::V4(address)) = listener.local_addr() else { panic!("not IPv4") };
        std::thread::spawn(move || {
            for body in [recursive, ""].into_iter().take(if status == 200 { 2 } else { 1 }) {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty).unwrap();
                write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                    .unwrap();
            }
        });
        address
    }

    #[test]
    fn a_node_stays_for_the_last_copy_of_a_pin_or_if_it_does_not_list_them() {
        let twice = "{\"Cid\":\"one\"}\n{\"Cid\":\"one\"}\n";
        let stores = [
            ("a", kubo(200, twice)),
            ("b", kubo(200, twice)),
            ("empty", kubo(200, "")),
            ("broken", kubo(500, "")),
        ];
        let pins = list_pins(Ipv4Addr::LOCALHOST, &stores.map(|(id, address)| (id.to_owned(), address)));
        let ids = ["a", "b", "empty", "broken", "without"];
        let mut spread = Spread::new(ids.map(|id| (id.to_owned(), vec![])).into(), pins);
        let staying =
            |spread: &Spread| Vec::from_iter(ids.into_iter().filter(|id| spread.obstacle(id, 0).is_some()));
        assert_eq!(staying(&spread), ["broken"]);
        spread.take("a");
        assert_eq!(staying(&spread), ["b", "broken"]);
    }
}
