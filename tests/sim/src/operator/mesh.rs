//! The laptop's WireGuard interface, set up from a node or recovery file. It replaces the CLI's own tunnel, which needs UDP.
//! Each node knows its owner by another key, so commands that reach a node directly take turns.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::rc::Rc;
use std::time::Duration;

use orama_mesh::{PrivateKey, PublicKey};
use orama_sim_kernel::{Host, Mesh, Peer, Task};
use serde::Deserialize;

use super::Operator;
use crate::machine::{Header, Machine};

/// The nodes use 51820.
const PORT: u16 = 51822;
const LOOK_EVERY: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
struct NodeFile {
    node_ip: Ipv4Addr,
    wg_ip: Ipv4Addr,
    wireguard_port: u16,
    wireguard_public_key: PublicKey,
    operator: OperatorKey,
}

#[derive(Deserialize)]
struct OperatorKey {
    wireguard_private_key: String,
    address: String,
}

/// The interface is up until this is dropped.
pub(super) struct Interface {
    laptop: Host,
    task: Task<()>,
    is_in_use: Rc<Cell<bool>>,
}

impl Drop for Interface {
    fn drop(&mut self) {
        self.task.abort();
        self.laptop.mesh(|mesh| *mesh = None);
        self.is_in_use.set(false);
    }
}

impl Operator {
    /// The path of the machine's recovery file, or else of its node file.
    pub fn file_of(&self, machine: &Machine) -> Option<String> {
        self.find_file(machine).map(|(path, _)| path)
    }

    fn find_file(&self, machine: &Machine) -> Option<(String, NodeFile)> {
        let laptop = self.world.cluster.laptop();
        // An enrollment or an export that was broken off has left a file with other keys. A person would try each.
        let mesh = match machine.header() {
            Header::Enrolled(state) => Some(state.wireguard),
            _ => None,
        };
        let fits = |file: &NodeFile| {
            let operator = public_key(&file.operator.wireguard_private_key).map(|key| key.to_string());
            mesh.as_ref().is_none_or(|mesh| {
                public_key(mesh.private_key.expose()) == Some(file.wireguard_public_key)
                    && mesh.peers.iter().any(|peer| Some(&peer.public_key) == operator.as_ref())
            })
        };
        let paths = ["recovery", "nodes"].into_iter().flat_map(|name| {
            let folder = format!("{}/{name}", self.folder());
            laptop.list(&folder).into_iter().map(move |file| format!("{folder}/{file}"))
        });
        paths.filter(|path| path.ends_with(".toml")).find_map(|path| {
            let file: NodeFile = toml::from_slice(&laptop.read(&path)?).ok()?;
            // The file of a machine that has moved may have its former address.
            let is_its = (mesh.is_some() || file.node_ip == machine.host().address()) && fits(&file);
            is_its.then_some((path, file))
        })
    }

    pub(super) async fn connect(&self, machine: &Machine) -> Interface {
        self.world.wait(Duration::MAX, LOOK_EVERY, || !self.is_mesh_in_use.replace(true)).await;
        let (operator, machine) = (self.clone(), machine.clone());
        let is_up = self.bring_up(&machine);
        // Genesis writes the file while it runs.
        let task = self.world.sim().spawn(async move {
            operator.world.wait(Duration::MAX, LOOK_EVERY, || is_up || operator.bring_up(&machine)).await;
        });
        Interface { laptop: self.world.cluster.laptop(), task, is_in_use: self.is_mesh_in_use.clone() }
    }

    fn bring_up(&self, machine: &Machine) -> bool {
        let found = self.find_file(machine).and_then(|(_, file)| interface(&file, machine.host().address()));
        let is_up = found.is_some();
        self.world.cluster.laptop().mesh(|mesh| *mesh = found);
        is_up
    }
}

fn public_key(private_key: &str) -> Option<PublicKey> {
    Some(PrivateKey::from_base64(private_key).ok()?.public())
}

fn interface(file: &NodeFile, address: Ipv4Addr) -> Option<Mesh> {
    let peer = Peer::new(Some(SocketAddrV4::new(address, file.wireguard_port)), vec![(file.wg_ip, 32)], 0);
    Some(Mesh {
        key: *public_key(&file.operator.wireguard_private_key)?.as_bytes(),
        addresses: vec![file.operator.address.split('/').next()?.parse().ok()?],
        port: PORT,
        peers: BTreeMap::from([(*file.wireguard_public_key.as_bytes(), peer)]),
        limits: BTreeMap::new(),
    })
}
