//! A node's agent API without a gateway: through WireGuard, by the in-process tunnel or this machine's own
//! interface. Never unencrypted, as requests carry a token and, for an unlock, the volume key.

mod grace;

use std::time::Duration;

use clap::ValueEnum;
use orama_mesh::connector::MeshConnector;
use orama_protocol::AGENT_PORT;
use orama_protocol::agent::{Status, WireguardStatus};
use orama_protocol::statement::{AGENT_STATEMENTS_PATH, NodeStatements};
use orama_protocol::states::NodePhase;
use orama_protocol::update::RELEASE_PORT;
use serde::Serialize;

pub use self::grace::Grace;
use crate::clients::gateway::{self, CallError, NodeClient};
use crate::clients::node_file::NodeFile;
use crate::clients::tunnel::{Tunnel, TunnelConnector, TunnelSettings};
use crate::failure::{Exit, Failure};
use crate::text;
use crate::wait::Wait;

const STATUS_PATH: &str = "/v1/agent/status";
/// How often a starting node is polled.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How to reach the node's mesh address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TunnelMode {
    /// Use this machine's interface if it has the operator's mesh address, else the built-in tunnel.
    Auto,
    /// Use the built-in WireGuard tunnel.
    Always,
    /// Use this machine's interface.
    Never,
}

pub struct NodeAgent {
    client: NodeClient,
    /// The client for the node's peer port, which uses the same tunnel.
    as_peer: NodeClient,
}

impl NodeAgent {
    pub fn of(file: &NodeFile, mode: TunnelMode) -> Result<Self, Failure> {
        let own = file.operator_address()?;
        let tunnel = match mode {
            TunnelMode::Always => true,
            TunnelMode::Never => false,
            // A development cluster, which has no WireGuard.
            TunnelMode::Auto if file.wg_ip.is_loopback() => false,
            // Not "does it answer": another network may have that address, and would be sent the token.
            TunnelMode::Auto => !matches!(orama_mesh::interface_with(own.addr()), Ok(Some(_))),
        };
        let (base, token) = (format!("http://{}:{AGENT_PORT}", file.wg_ip), file.token()?.clone());
        let client = if tunnel {
            let settings = TunnelSettings {
                private_key: &file.operator_key()?,
                address: own,
                peer: file.wireguard_public_key,
                peer_address: file.wg_ip,
                endpoint: file.endpoint(),
            };
            let tunnel = Tunnel::open(&settings).map_err(|error| Failure::because(Exit::Failed, &error))?;
            NodeClient::in_mesh(TunnelConnector::new(tunnel), base, token)
        } else {
            NodeClient::in_mesh(MeshConnector { own: own.addr() }, base, token)
        };
        let as_peer = client.without_token_at(format!("http://{}:{RELEASE_PORT}", file.wg_ip));
        Ok(Self { client, as_peer })
    }

    /// Reads a route that the node serves to all of its WireGuard peers.
    pub fn get_as_peer(&self, path: &str) -> Result<Vec<u8>, CallError> {
        self.as_peer.get(path)
    }

    pub fn get(&self, path: &str) -> Result<Vec<u8>, CallError> {
        self.client.get(path)
    }

    pub fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, CallError> {
        self.client.post(path, body)
    }

    pub fn put(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, CallError> {
        self.client.put(path, body)
    }

    pub fn status(&self) -> Result<Status, CallError> {
        gateway::decode(STATUS_PATH, &self.get(STATUS_PATH)?)
    }

    pub fn status_within(&self, limit: Duration) -> Result<Status, CallError> {
        gateway::decode(STATUS_PATH, &self.client.get_within(STATUS_PATH, limit)?)
    }

    /// Returns the owner's statements that the node stores, with their bodies. They are not verified.
    pub fn statements(&self) -> Result<NodeStatements, CallError> {
        let path = format!("{AGENT_STATEMENTS_PATH}?full=true");
        gateway::decode(&path, &self.get(&path)?)
    }

    /// Polls until the node is running and healthy, apart from added services, and reports each new phase.
    pub fn until_running(&self, node_id: &str, wait: Duration) -> Result<Status, Failure> {
        let (mut waiting, mut grace) = (Wait::up_to(wait).every(LOOK_EVERY), Grace::default());
        loop {
            let now = match self.status() {
                Ok(status) if status.phase == NodePhase::Running && status.healthy => return Ok(status),
                Ok(status) if status.phase == NodePhase::Running => {
                    let unhealthy = status.services.iter().filter(|(_, service)| !service.healthy);
                    let names = Vec::from_iter(unhealthy.map(|(name, _)| name.clone()));
                    if grace.gives_up(node_id, &names, &waiting) {
                        return Ok(status);
                    }
                    format!("running, waiting for {}", text::printable(&names.join(", "), 200))
                }
                Ok(status) => {
                    format!(
                        "{}: {}",
                        text::printable(&status.phase, 64),
                        text::printable(&status.reason, 300)
                    )
                }
                // It may be between two phases; a refusal will not get better.
                Err(error @ (CallError::Unreachable(..) | CallError::Timeout(_))) => {
                    Failure::because(Exit::Unreachable, &error).what().to_owned()
                }
                Err(error) => return Err(failure(error, &format!("cannot get the status of {node_id}"))),
            };
            if !waiting.again(&now) {
                let waited = text::span(wait.as_secs());
                let what = format!("{node_id} was not running after {waited}: {now}");
                return Err(Failure::new(Exit::Unfinished, what).next("see the node's console"));
            }
        }
    }
}

/// Returns the node's mesh interface. A status lacks it if the agent could not read it, which must not
/// be taken for a node without peers.
pub fn interface(status: Status, node_id: &str) -> Result<WireguardStatus, Failure> {
    status.wireguard.ok_or_else(|| {
        let node_id = text::printable(node_id, 64);
        Failure::new(
            Exit::Failed,
            format!("cannot read the mesh of {node_id}: it reports no WireGuard interface"),
        )
        .next("run this command again")
    })
}

/// A failed call to a node, with the next step.
pub fn failure(error: CallError, doing: &str) -> Failure {
    let (exit, next) = match &error {
        CallError::Proxy(_) | CallError::Ambiguous(_) | CallError::Lost(_) => {
            return error.into_failure(doing);
        }
        CallError::Unreachable(..) | CallError::Timeout(_) => (
            Exit::Unreachable,
            "check that the node is up and that its UDP port is reachable from here; WireGuard cannot use a proxy",
        ),
        // The table's exit statuses, and the steps of its general codes, assume a gateway. This request went
        // to the node itself.
        CallError::Status { status, code, .. } if !code.is_general() => {
            let exit = if matches!(*status, 401 | 403) { Exit::Unauthorized } else { Exit::Failed };
            (exit, code.next_step())
        }
        CallError::Status { status: 401 | 403, .. } => {
            (Exit::Unauthorized, "check that this is the owner's wallet and the right node file")
        }
        CallError::Status { status: 429, .. } => (Exit::Failed, "try again in a few seconds"),
        CallError::Status { .. } => {
            (Exit::Failed, "correct what the message names, or read the node's console")
        }
        CallError::Untrusted(..) | CallError::TooLarge(_) | CallError::Malformed { .. } => {
            (Exit::Failed, "check that this is an OramaOS node of a compatible version")
        }
    };
    error.with_next(doing, exit, next)
}

#[cfg(test)]
mod tests {
    use orama_protocol::errors::ErrorCode;

    use super::*;

    #[test]
    fn a_nodes_own_refusal_exits_with_1_unless_it_is_about_authorization() {
        for &code in ErrorCode::ALL {
            let status = code.status();
            let error = CallError::Status { url: "the node".into(), status, code, error: "no".into() };
            let expected = if matches!(status, 401 | 403) { Exit::Unauthorized } else { Exit::Failed };
            assert_eq!(failure(error, "cannot ask").exit, expected, "{code:?}");
        }
    }
}
