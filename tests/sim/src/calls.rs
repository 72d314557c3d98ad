//! Hypercalls: what the agent's platform asks of its machine, as JSON. `machine/hardware.rs` answers them.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::SystemTime;

use ipnet::Ipv4Net;
use orama_sim_kernel::Call;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The reply is `()` unless another is named.
#[derive(Serialize, Deserialize)]
pub enum Request {
    /// The loader has chosen a root. `counted` is the boot entry, if its tries are counted. Reply: the boot id.
    Booted {
        os_release: String,
        counted: Option<String>,
    },
    /// Feeds the watchdog, and names the supervised loops that run.
    Feed {
        loops: Vec<String>,
    },
    /// Reply, when there is one: the name of a loop that is to panic.
    NextPanic,
    /// Reply, when there is one: the item that the visitor is to write.
    NextVisit {
        last: Option<Result<Visited, String>>,
    },
    /// Reply: the machine's name.
    Name,
    /// Reply: the public address.
    Address,
    Mount,
    Unmount,
    HeaderWritten {
        bytes: u64,
    },
    /// Reply: `Result<u32, String>`, the process id.
    Spawn(Spawn),
    /// Reply, when the process has ended: [`Ended`].
    Wait {
        pid: u32,
    },
    Mesh(MeshRequest),
}

#[derive(Serialize, Deserialize)]
pub struct Spawn {
    pub service: String,
    /// The path in the profile.
    pub binary: String,
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
    pub uid: u32,
    pub cwd: String,
    /// Descriptors of the caller.
    pub output: (i32, i32),
}

/// The store's reply to a write.
#[derive(Serialize, Deserialize)]
pub struct Visited {
    pub host: String,
    pub items: String,
}

#[derive(Serialize, Deserialize)]
pub enum Ended {
    Code(i32),
    Signal(i32),
}

#[derive(Serialize, Deserialize)]
pub enum MeshRequest {
    Up {
        key: [u8; 32],
        addresses: Vec<Ipv4Addr>,
        port: u16,
        peers: Vec<Peer>,
    },
    SetPeer(Peer),
    RemovePeer([u8; 32]),
    /// Each address with whether it reaches only the guardian, or all but the guardian.
    Restrict(Vec<(Ipv4Addr, bool)>),
    /// Reply: `Vec<(Peer, Traffic)>`, ordered by key.
    Read,
}

#[derive(Serialize, Deserialize)]
pub struct Peer {
    pub key: [u8; 32],
    pub endpoint: Option<SocketAddrV4>,
    pub allowed: Vec<Ipv4Net>,
    pub keepalive_seconds: u16,
}

#[derive(Serialize, Deserialize)]
pub struct Traffic {
    pub last_handshake: Option<SystemTime>,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
}

/// Inside a guest. Blocks the thread until the reply.
pub fn call<T: DeserializeOwned>(request: &Request) -> T {
    let reply = orama_sim_kernel::hypercall(&serde_json::to_vec(request).expect("plain data is JSON"));
    serde_json::from_slice(&reply).expect("the driver replies with the documented type")
}

/// In the driver, at once or later.
pub fn reply(call: Call, answer: impl Serialize) {
    call.reply(serde_json::to_vec(&answer).expect("plain data is JSON"));
}
