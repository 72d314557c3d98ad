//! Asks the nodes of an environment for their state without a gateway: all at once, through WireGuard, with their node
//! or recovery files. A node that does not answer is judged by whether the others hear it. None of this is signed.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use orama_mesh::PublicKey;
use orama_protocol::agent::{Status, WireguardPeerStatus};
use orama_protocol::peers::is_heard;
use orama_protocol::states::NodePhase;

use crate::clients::agent::{NodeAgent, TunnelMode};
use crate::clients::gateway::CallError;
use crate::clients::node_file::NodeFile;
use crate::failure::Failure;
use crate::output::warn;
use crate::shared::environment::Environment;
use crate::shared::removed::{is_removed, remaining_files};
use crate::{suggest, text};

/// Enough for one lost handshake, which WireGuard repeats after 5 s.
pub const LIMIT: Duration = Duration::from_secs(6);

/// The first state that some node is in decides the next step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Locked,
    Healthy,
    Off,
    Unreachable,
    /// Off or unreachable: no other node can say which.
    NoAnswer,
    Starting,
    WaitingForPeers,
    Unhealthy,
    Refusing,
    Removed,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            Self::Locked => "locked",
            Self::Healthy => "healthy",
            Self::Off => "off",
            Self::Unreachable => "unreachable",
            Self::NoAnswer => "off-or-unreachable",
            Self::Starting => "starting",
            Self::WaitingForPeers => "waiting-for-peers",
            Self::Unhealthy => "unhealthy",
            Self::Refusing => "refusing",
            Self::Removed => "removed",
        }
    }
}

pub struct Probe {
    path: PathBuf,
    pub file: NodeFile,
    /// Use it for further requests: a second tunnel with the same key would displace this one.
    pub agent: NodeAgent,
    pub status: Option<Status>,
    pub state: State,
    pub detail: String,
    /// Some node that answered does not have it as a peer, as after a revocation.
    pub is_disputed: bool,
}

/// One probe for each machine, in the order of mesh addresses.
pub fn all(environment: &Environment, tunnel: TunnelMode) -> Result<Vec<Probe>, Failure> {
    let files = files(environment)?;
    let mut probes: Vec<Probe> = std::thread::scope(|scope| {
        let ask = |(path, file): (PathBuf, NodeFile)| scope.spawn(move || Probe::ask(path, file, tunnel));
        let threads: Vec<_> = files.into_iter().map(ask).collect();
        let asked = threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        asked.filter_map(|probe| probe.map_err(|failure| warn(failure.what())).ok()).collect()
    });
    // A removed node stays a peer of those whose keys it still guards.
    for mesh in probes.iter_mut().filter_map(|probe| probe.status.as_mut()?.wireguard.as_mut()) {
        let is_marked = |key: PublicKey| matches!(is_removed(environment, key), Ok(true));
        mesh.peers.retain(|peer| !peer.public_key.parse().is_ok_and(is_marked));
    }
    let seen: Vec<_> = probes.iter().map(|probe| probe.heard_by_others(&probes)).collect();
    probes.iter_mut().zip(seen).for_each(|(probe, seen)| probe.judge(&seen));
    // An earlier enrollment of a machine may have left a file with other keys.
    probes.sort_by_key(|probe| (probe.file.wg_ip, probe.file.node_ip, probe.status.is_none(), probe.state));
    probes.dedup_by_key(|probe| (probe.file.wg_ip, probe.file.node_ip));
    Ok(probes)
}

/// The ids of peers that the nodes name and that have no file here.
pub fn without_file(probes: &[Probe]) -> BTreeSet<String> {
    let operators = probes.iter().filter_map(|probe| probe.file.operator_address().ok());
    let known: BTreeSet<_> =
        probes.iter().map(|probe| probe.file.wg_ip).chain(operators.map(|own| own.addr())).collect();
    let peers = probes.iter().filter_map(Probe::peers).flatten().filter(|peer| peer.endpoint.is_some());
    let addresses = peers
        .filter_map(|peer| peer.allowed_ips.first()?.strip_suffix("/32")?.parse::<std::net::Ipv4Addr>().ok());
    addresses.filter(|address| !known.contains(address)).map(orama_protocol::node_id).collect()
}

/// One file for each tunnel, and rather a recovery file. One without a token is from an enrollment that never completed.
fn files(environment: &Environment) -> Result<Vec<(PathBuf, NodeFile)>, Failure> {
    let (mut files, mut seen) = (Vec::new(), BTreeSet::new());
    for (path, file) in remaining_files(environment, ["recovery", "nodes"], warn)? {
        let tunnel = (file.wireguard_public_key, file.operator_key().ok().map(|key| key.public()));
        if file.agent_token.is_some() && seen.insert(tunnel) {
            files.push((path, file));
        }
    }
    Ok(files)
}

impl Probe {
    fn ask(path: PathBuf, file: NodeFile, tunnel: TunnelMode) -> Result<Self, Failure> {
        let agent = NodeAgent::of(&file, tunnel)?;
        let answer = agent.status_within(LIMIT);
        let (state, detail) = match &answer {
            Ok(status) => reported(status),
            Err(error) if has_handshake(error) => {
                (State::Starting, "WireGuard answers, but its agent does not".into())
            }
            Err(CallError::Unreachable(..)) => (State::NoAnswer, "it does not answer".into()),
            Err(error) => (State::Refusing, orama_failure::chain(error)),
        };
        // A backtick would make the node's text look like a suggested command.
        let detail = text::printable(&detail, 300).replace('`', "'");
        Ok(Self { path, file, agent, status: answer.ok(), state, detail, is_disputed: false })
    }

    fn peers(&self) -> Option<&[WireguardPeerStatus]> {
        Some(&self.status.as_ref()?.wireguard.as_ref()?.peers)
    }

    /// For each other node that answered, whether it hears this one; `None` if it has no such peer.
    fn heard_by_others(&self, all: &[Self]) -> Vec<Option<bool>> {
        let (key, written) = (self.file.wireguard_public_key, self.file.wireguard_public_key.to_string());
        let others = all.iter().filter(|other| other.file.wireguard_public_key != key);
        let lists = others.filter_map(Self::peers);
        lists.map(|peers| peers.iter().find(|peer| peer.public_key == written).map(is_heard)).collect()
    }

    fn judge(&mut self, seen: &[Option<bool>]) {
        self.is_disputed = seen.contains(&None);
        if self.state != State::NoAnswer || seen.is_empty() {
            return;
        }
        let (state, detail) = if seen.contains(&Some(true)) {
            (State::Unreachable, "it does not answer here, but another node heard it in the last 3 minutes")
        } else if seen.contains(&Some(false)) {
            (State::Off, "no node hears it either: it is off, or cut off from all")
        } else {
            (State::Removed, "it does not answer, and no node has it as a peer")
        };
        (self.state, self.detail) = (state, detail.into());
    }

    /// The command that unlocks this node alone.
    pub fn unlock_command(&self) -> String {
        let (path, ip) = (suggest::operand(&self.path), self.file.node_ip.to_string());
        match (&self.file.recovery, self.state) {
            (Some(_), _) => suggest::command(&["node", "unlock", "--recovery", &path, "--node-ip", &ip]),
            (None, State::Locked) => suggest::command(&["node", "unlock", "--genesis", "--node-ip", &ip]),
            (None, _) => suggest::command(&["node", "unlock", "--recovery", "FILE", "--node-ip", &ip]),
        }
    }

    pub fn next_step(&self) -> String {
        const RUNBOOK: &str = "see docs/runbooks/node-unreachable.md";
        let (id, endpoint) = (&self.file.node_id, self.file.endpoint());
        match self.state {
            State::Locked => "run `orama node unlock --all`".into(),
            State::Healthy => "check the gateway's address and host, and that no firewall blocks it".into(),
            State::Off => {
                format!("check at its provider that {id} is on, at {}; {RUNBOOK}", self.file.node_ip)
            }
            State::Unreachable => {
                format!("check that {id} is reachable from here at UDP {endpoint}; {RUNBOOK}")
            }
            State::NoAnswer | State::Removed => {
                format!("check that {id} is on, and reachable from here at UDP {endpoint}; {RUNBOOK}")
            }
            State::Starting => format!("try again in a minute; if it lasts, read the console of {id}"),
            State::WaitingForPeers => {
                format!("bring the guardians of {id} back; if they are gone, run `{}`", self.unlock_command())
            }
            State::Unhealthy => format!("read the console of {id}; {RUNBOOK}"),
            State::Refusing => format!("check that {} is its latest file", self.path.display()),
        }
    }
}

fn has_handshake(error: &CallError) -> bool {
    match error {
        CallError::Unreachable(_, ureq::Error::Io(error)) => error.kind() == ErrorKind::ConnectionRefused,
        other => matches!(other, CallError::Timeout(_)),
    }
}

fn reported(status: &Status) -> (State, String) {
    let state = match status.phase {
        NodePhase::WaitingForOwner => return (State::Locked, "it waits for the owner's wallet".into()),
        NodePhase::Running if status.healthy => {
            return (State::Healthy, "all of its services are healthy".into());
        }
        NodePhase::WaitingForPeers => State::WaitingForPeers,
        NodePhase::Starting
        | NodePhase::Joining
        | NodePhase::Unlocking
        | NodePhase::Mounting
        | NodePhase::StartingServices
        | NodePhase::Rebooting => State::Starting,
        _ => State::Unhealthy,
    };
    let phase = if status.reason.is_empty() {
        status.phase.to_string()
    } else {
        format!("{}: {}", status.phase, status.reason)
    };
    let down = status.services.iter().filter(|(_, service)| !service.healthy && state == State::Unhealthy);
    (state, down.fold(phase, |detail, (name, service)| format!("{detail}; {name}: {}", service.reason)))
}
