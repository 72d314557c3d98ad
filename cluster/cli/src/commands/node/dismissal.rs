//! Dismissals: the owner's signed statement that a node is removed. A self-hosted cluster removes no node without one.

use std::path::Path;

use orama_protocol::gateway::DismissalText;
use orama_protocol::peers::{self, DISMISSAL_PATH};
use orama_protocol::statement::{AGENT_STATEMENTS_PATH, NodeStatements};
use orama_wallet::statement::{Admission, Dismissal};

use crate::clients::agent::{NodeAgent, TunnelMode, failure};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::ownership;
use crate::shared::selection::Node;
use crate::shared::wallet::Wallet;

/// Sends a request that removes the node, with the `known` signature. If the gateway asks for one, signs and sends it again.
pub fn order<'a>(
    (node, node_id): (&Node, &str),
    known: Option<String>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    gateway: &Gateway,
    output: &Output,
    give: impl Fn(Option<String>) -> Result<Vec<u8>, CallError>,
) -> Result<Result<Vec<u8>, CallError>, Failure> {
    let refused = match give(known) {
        Err(refused @ CallError::Status { status: 403, .. }) => refused,
        done => return Ok(done),
    };
    // Sign for the address that the operator typed, not for the id that the gateway maps it to.
    let meant = node.address().map(orama_protocol::node_id);
    Ok(match signed(meant.as_deref().unwrap_or(node_id), wallet, gateway, output)? {
        Some(signature) => give(Some(signature)),
        None => Err(refused),
    })
}

/// Notifies a node directly that another one is removed, and returns the signature. The surviving nodes then recover quorum.
pub fn tell(path: &Path, gone: &str, wallet: &Wallet, output: &Output) -> Result<Option<String>, Failure> {
    let file = node_file::read_path(path)?;
    let agent = NodeAgent::of(&file, TunnelMode::Auto)?;
    let Some(machine) = sign_at(&agent, &file.node_id, gone, wallet, output)? else {
        output.progress(&format!("{} has already dropped {gone}", file.node_id));
        return Ok(None);
    };
    let doing = format!("cannot notify {} that {gone} is removed", file.node_id);
    agent.post(DISMISSAL_PATH, &machine).map_err(|error| failure(error, &doing))?;
    output.progress(&format!("{} has dropped {gone}", file.node_id));
    Ok(Some(machine.signature))
}

/// Signs the dismissal of the machine that the node `at` knows as `gone`. None: it has no such peer.
fn sign_at(
    agent: &NodeAgent,
    at: &str,
    gone: &str,
    wallet: &Wallet,
    output: &Output,
) -> Result<Option<peers::Dismissal>, Failure> {
    let failed = |error: CallError| failure(error, &format!("cannot ask {at} about {gone}"));
    let cluster = cluster_of(agent).map_err(failed)?.and_then(|key| key.parse().ok()).ok_or_else(|| {
        Failure::new(Exit::Failed, format!("cannot use --at: the cluster of {at} is not self-hosted"))
            .next("run the command without --at")
    })?;
    let status = agent.status().map_err(failed)?;
    let address = gone.strip_prefix("node-").map(|address| format!("{address}/32")).unwrap_or_default();
    let peers = status.wireguard.map(|wireguard| wireguard.peers).unwrap_or_default();
    let peer = peers.into_iter().find(|peer| peer.allowed_ips.contains(&address));
    let Some(public_key) = peer.map(|peer| peer.public_key) else { return Ok(None) };
    let malformed = |error| Failure::because(Exit::Failed, &error);
    let machine = Admission {
        node: gone.parse().map_err(malformed)?,
        wireguard: public_key.parse().map_err(malformed)?,
        cluster,
    };
    let signature = sign(&Dismissal(machine), ownership::successions_at_node(agent)?, wallet, output)?;
    Ok(Some(peers::Dismissal { node_id: gone.to_owned(), public_key, signature }))
}

fn cluster_of(agent: &NodeAgent) -> Result<Option<String>, CallError> {
    let statements: NodeStatements =
        gateway::decode(AGENT_STATEMENTS_PATH, &agent.get(AGENT_STATEMENTS_PATH)?)?;
    Ok(statements.cluster)
}

fn sign(
    dismissal: &Dismissal,
    successions: Option<String>,
    wallet: &Wallet,
    output: &Output,
) -> Result<String, Failure> {
    let Dismissal(machine) = dismissal;
    output.progress(&format!(
        "signing the removal of {1} (WireGuard key {0}) from the cluster with genesis key {2}",
        machine.wireguard, machine.node, machine.cluster
    ));
    ownership::sign_under(successions.as_deref(), wallet, &dismissal.to_string())
}

/// `None` if the gateway needs no signature, and refused for another reason.
fn signed<'a>(
    node_id: &str,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    gateway: &Gateway,
    output: &Output,
) -> Result<Option<String>, Failure> {
    let path = format!("/v1/node/dismissal?node_id={node_id}");
    let answer = match gateway.get(&path) {
        Ok(answer) => answer,
        Err(error) if error.is_transient() => {
            return Err(error.into_failure(&format!("cannot remove {node_id}")));
        }
        Err(_) => return Ok(None),
    };
    let answer: DismissalText = gateway::decode(&path, &answer)
        .map_err(|error| error.into_failure(&format!("cannot remove {node_id}")))?;
    let Some(text) = answer.statement else { return Ok(None) };
    // The wallet signs only what the operator asked for, whatever the gateway sends.
    let asked = text.parse().ok().filter(|Dismissal(machine)| machine.node.to_string() == node_id);
    let Some(dismissal) = asked else {
        return Err(Failure::new(
            Exit::Failed,
            format!("cannot remove {node_id}: the gateway sent a different statement to sign, so nothing was signed"),
        )
        .next("check that this is the gateway of your cluster"));
    };
    Ok(Some(sign(&dismissal, ownership::successions_at(gateway)?, wallet()?, output)?))
}
