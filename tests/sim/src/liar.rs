//! The fault "one lying node". The machine keeps running, but `guest/liar.rs` answers other nodes in place of its servers, and
//! sends them forged and replayed requests. Left out is what SECURITY.md grants to a control-plane node: the use of the other
//! agents' tokens and of the registry's password.

#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;
use std::time::Duration;

use orama_protocol::routes::Port;
use orama_sim_kernel::{Exec, Exit, Output};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::cluster::Cluster;
use crate::machine::{Header, Machine};

/// Its name in the story and the coverage table.
pub const LYING: &str = "lying node";
/// The servers that it replaces, with their ports.
pub const SERVERS: [(Port, u16); 4] = [
    (Port::Peer, orama_protocol::update::RELEASE_PORT),
    (Port::Agent, orama_protocol::AGENT_PORT),
    (Port::Guardian, orama_protocol::GUARDIAN_PORT),
    (Port::Service, 4011),
];
/// Added to a server's port.
pub const OFFSET: u16 = 10_000;
/// The exit code when another node has accepted a forgery.
pub const ACCEPTED: u8 = 2;
/// For the liar to read the truth from its own node, and to listen.
const HEAD_START: Duration = Duration::from_secs(2);

/// What the liar knows besides its volume.
#[derive(Serialize, Deserialize)]
pub struct Knowledge {
    pub own: Ipv4Addr,
    pub cluster: String,
    /// Of another node, as that tells its guardians.
    pub identity: String,
    pub share_name: String,
}

/// Lies for so long, or until the machine restarts. False if the machine cannot: it is locked, or has no peer.
/// The error tells which forgery another node accepted.
pub async fn lie(cluster: &Cluster, machine: &Machine, duration: Duration) -> Result<bool, String> {
    let (sim, host) = (cluster.sim(), machine.host());
    let Some(knowledge) = knowledge(cluster, machine).filter(|_| machine.is_unlocked()) else {
        return Ok(false);
    };
    let stdin = serde_json::to_vec(&knowledge).expect("plain data is JSON");
    let liar = host.exec(Exec { stdin, output: Output::Capture, ..cluster.programs().guest(&["liar"]) });
    let mut exit = sim.timeout(HEAD_START, liar.wait()).await;
    let has_begun = exit.is_none();
    if has_begun {
        // Any of its servers: a status that looks true beside false shares is as likely as lies on every port.
        let chosen = 1 + sim.random((1 << SERVERS.len()) - 1);
        for (_, (_, port)) in SERVERS.into_iter().enumerate().filter(|(bit, _)| chosen >> bit & 1 == 1) {
            host.divert(port, Some(port + OFFSET));
        }
        exit = sim.timeout(duration, liar.wait()).await;
        SERVERS.into_iter().for_each(|(_, port)| host.divert(port, None));
        liar.signal(nix::libc::SIGKILL);
    }
    cluster.trace().log(&machine.name(), "liar", liar.stdout().lines().next_back().unwrap_or("has ended"));
    match exit {
        Some(Exit::Code(code)) if code >= i32::from(ACCEPTED) => Err(liar.stderr()),
        _ => Ok(has_begun),
    }
}

fn knowledge(cluster: &Cluster, machine: &Machine) -> Option<Knowledge> {
    let state =
        |machine: &Machine| if let Header::Enrolled(state) = machine.header() { Some(state) } else { None };
    let own = state(machine)?;
    let is_peer = |id: &String| own.wireguard.peers.iter().any(|peer| peer.node_id.as_ref() == Some(id));
    let victim = cluster.machines().iter().filter_map(state).find(|other| is_peer(&other.node_id))?;
    let hex = base16ct::lower::encode_string;
    let generation = victim.custody.shares().map_or(0, |shares| shares.generation());
    Some(Knowledge {
        own: own.node_id.strip_prefix("node-")?.parse().ok()?,
        cluster: own.cluster.clone()?,
        identity: hex(&Sha256::digest(victim.wireguard.private_key.expose())),
        share_name: format!("luks-{}-g{generation}", hex(&victim.volume_uuid)),
    })
}
