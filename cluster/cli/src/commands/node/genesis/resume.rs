//! Finds out how far an earlier genesis of this node came, from its node file and from the node.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::claim::UNCLAIMED_STATUS;
use orama_protocol::states::NodePhase;

use super::port::{PublicPort, open_token};
use crate::clients::agent::{NodeAgent, failure};
use crate::clients::gateway::CallError;
use crate::clients::node_file;
use crate::commands::node::EnrollArgs;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::{self, Environment};
use crate::suggest;
use crate::wait::Wait;

/// Extension of an empty file beside a node file whose node has never been seen running.
pub const UNCOMMITTED: &str = "pending";
/// From closing the enrollment port to opening the agent's API.
const API_LIMIT: Duration = Duration::from_secs(20);

pub enum Earlier {
    None,
    /// The node is in enrollment mode again, and this environment is free.
    Failed(Environment),
    /// With the node file.
    Enrolled(Environment, PathBuf),
}

pub fn mark_committed(node_file: &Path) {
    // If the mark stays, the worst result is that the file is renamed once its machine has been reflashed.
    let _ = std::fs::remove_file(node_file.with_extension(UNCOMMITTED));
}

pub(super) fn earlier_run(
    args: &EnrollArgs,
    connection: &Connection,
    port: &PublicPort,
    output: &Output,
) -> Result<Earlier, Failure> {
    let Some((environment, path)) = newest_file(port.ip, connection)? else { return Ok(Earlier::None) };
    let mut file = node_file::parse(&path)?;
    match port.progress() {
        Err(error) if !matches!(error, CallError::Status { status: UNCLAIMED_STATUS, .. }) => {}
        // Another machine has the address of a cluster that was once running.
        _ if !path.with_extension(UNCOMMITTED).exists() => return Ok(Earlier::None),
        progress => {
            let has_receipt = progress.as_ref().is_ok_and(|progress| !progress.steps.is_empty());
            let sealed = progress.ok().and_then(|progress| progress.agent_token_sealed);
            file.agent_token = sealed.and_then(|sealed| open_token(&file, &sealed).ok());
            if file.agent_token.is_some() {
                file.write_back(&path)?;
                output.progress(&format!("{} is being enrolled; resuming", file.node_id));
                match port.follow(&file, has_receipt, output) {
                    Ok(()) => return Ok(Earlier::Enrolled(environment, path)),
                    Err(failure) if port.progress().is_ok_and(|now| now.why.is_some()) => {
                        output.progress(failure.what())
                    }
                    Err(failure) => return Err(failure),
                }
            }
            node_file::set_aside(&path)?;
            return Ok(Earlier::Failed(environment));
        }
    }
    if file.agent_token.is_none() {
        return Ok(Earlier::None);
    }
    let doing = format!("cannot resume the enrollment in {}", path.display());
    let (agent, mut wait) = (NodeAgent::of(&file, args.genesis.tunnel)?, Wait::up_to(API_LIMIT));
    let status = loop {
        match agent.status() {
            Err(error) if error.is_transient() && wait.again("waiting for the node's agent") => {}
            status => break status.map_err(|error| failure(error, &doing))?,
        }
    };
    mark_committed(&path);
    if status.phase == NodePhase::WaitingForOwner {
        let unlock =
            suggest::local_command(&["node", "unlock", "--genesis", "--node-ip", &port.ip.to_string()]);
        return Err(Failure::new(Exit::Failed, format!("{doing}: the node has rebooted and is locked"))
            .next(format!("run `{unlock}`, and then this command again")));
    }
    output.progress(&format!("{} is already enrolled", file.node_id));
    Ok(Earlier::Enrolled(environment, path))
}

/// Without `--env`, the first run chose an environment, so all are searched.
fn newest_file(ip: Ipv4Addr, connection: &Connection) -> Result<Option<(Environment, PathBuf)>, Failure> {
    let named = connection.env.as_deref().map(Environment::named_or_new).transpose()?;
    let folders = environment::folders().into_iter().map(|(_, folder)| folder);
    let newest = folders
        .filter(|folder| named.as_ref().is_none_or(|named| named.folder == *folder))
        .flat_map(|folder| node_file::list(&folder.join("nodes")))
        .filter(|path| node_file::parse(path).is_ok_and(|file| file.node_ip == ip))
        .max_by_key(|path| path.metadata().and_then(|found| found.modified()).ok());
    Ok(newest.and_then(|path| Some((named.or_else(|| Environment::holding(&path))?, path))))
}
