//! `orama node promote` and `orama node demote`. Run again, either continues where it was interrupted.

use std::time::Duration;

use clap::Args;
use orama_config::statement::{Authority, body};
use orama_protocol::agent::Status;
use orama_protocol::role_change::{ROLE_PATH, RoleChange, RoleList};
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::statement::{Body as _, ClusterStatements};
use orama_protocol::states::NodePhase;
use serde_json::json;

use super::leave;
use crate::clients::gateway::{Gateway, PATIENCE};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::rotate::{self, Cause, Rotated};
use crate::shared::selection::Node;
use crate::shared::statement;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::wait::Wait;
use crate::{suggest, text};

const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct RoleArgs {
    #[command(flatten)]
    node: Node,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
    /// How long to wait until the node has its new role.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
}

pub fn promote(args: &RoleArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let change = Change::prepare(args, NodeRole::ControlPlane, gateway, output)?;
    let node_id = &change.node_id;
    if change.is_needed {
        args.consent.ask(&format!(
            "{node_id} gets the cluster secret: whoever has root on it can then command every node"
        ))?;
        change.submit(false)?;
    }
    change.wait()?;
    let json = json!({ "node_id": node_id, "role": change.role });
    output.answer(&json, &format!("{node_id} is a control-plane node"));
    Ok(())
}

pub fn demote(args: &RoleArgs, force: bool, connection: &Connection, output: &Output) -> Result<(), Failure> {
    // First, as the old credentials may no longer work.
    let (resumed, gateway) = match rotate::resume(Cause::Demoted(args.node.to_id()), connection, output)? {
        Some((rotated, gateway)) => (Some(rotated), gateway),
        None => (None, connection.with_key()?),
    };
    let change = Change::prepare(args, NodeRole::Worker, &gateway, output)?;
    let node_id = &change.node_id;
    // Only a node with an entry has ever had the secret.
    if !change.is_needed && !change.had_entry {
        let json = json!({ "node_id": node_id, "role": change.role, "rotation": null });
        output.answer(&json, &format!("{node_id} has always been a worker"));
        return Ok(());
    }
    let report = |rotation: Option<Rotated>| {
        let how = rotation.as_ref().map_or("the cluster secret was rotated since".into(), Rotated::to_string);
        let json = json!({ "node_id": node_id, "role": change.role, "rotation": rotation });
        output.answer(&json, &format!("{node_id} is a worker\n{how}"));
    };
    if !change.is_needed && rotate::has_excluded(node_id, &gateway)? {
        report(resumed);
        return Ok(());
    }
    if change.is_needed && !force && change.state.silent.contains_key(node_id) {
        let what =
            format!("{}: it is locked or unreachable, so it cannot leave its Raft groups", change.doing);
        return Err(Failure::new(Exit::Failed, what).next("bring it back, remove it, or add --force"));
    }
    connection.target()?.environment.ok_or_else(rotate::no_environment)?;
    args.consent.ask(&format!(
        "{node_id} becomes a worker and stops the services that are not assigned to it. It has seen the cluster secret, \
         so that is rotated: {}",
        rotate::CONSEQUENCE
    ))?;
    if change.is_needed {
        change.submit(force)?;
    }
    if !force {
        change.wait()?;
    }
    output.progress(&format!("rotating the cluster secret, which {node_id} still knows"));
    let again = format!("{node_id} is a worker now, and the same command rotates the secret");
    report(Some(rotate::now(node_id, connection, &args.wallet, output).map_err(|it| it.and_then(&again))?));
    Ok(())
}

struct Change<'a> {
    args: &'a RoleArgs,
    gateway: &'a Gateway,
    output: &'a Output,
    node_id: String,
    role: NodeRole,
    /// What the owner is to sign.
    roles: Roles,
    /// What `roles` was derived from.
    state: ClusterStatements,
    is_needed: bool,
    had_entry: bool,
    /// Begins every error.
    doing: String,
}

impl<'a> Change<'a> {
    fn prepare(
        args: &'a RoleArgs,
        role: NodeRole,
        gateway: &'a Gateway,
        output: &'a Output,
    ) -> Result<Self, Failure> {
        let doing = format!("cannot {} {}", verb(role), args.node);
        let refuse =
            |exit: Exit, why: &str| Failure::new(exit, format!("{doing}: {}", text::printable(why, 400)));
        let node_id = leave::id(&args.node, gateway)?;
        let RoleList { nodes, fixed } = gateway.read(ROLE_PATH, &doing)?;
        if let Some(why) = fixed {
            return Err(refuse(Exit::Failed, &why));
        }
        let Some(node) = nodes.get(&node_id) else {
            return Err(refuse(
                Exit::NotFound,
                "no enrolled node has this id, and a name is not accepted here",
            )
            .next("`orama status` lists the ids"));
        };
        if role.is_worker() && nodes.iter().all(|(id, other)| *id == node_id || other.role.is_worker()) {
            let promote = suggest::command(&["node", "promote", "NODE"]);
            return Err(refuse(Exit::Failed, "it is the last control-plane node")
                .next(format!("run `{promote}` for another node first")));
        }
        // The owner signs the earlier entries again, so they must be the owner's.
        let state = statement::state(gateway)?;
        let mut roles = Roles::default();
        if let Some(latest) = state.latest(Roles::KIND) {
            let authority = Authority::of(statement::owner_of(&state)?, Some(state.cluster.as_str()));
            let verified = authority.verify(latest);
            verified
                .map_err(|why| refuse(Exit::Failed, &format!("the current roles are not valid: {why}")))?;
            roles = body(latest).map_err(|error| refuse(Exit::Failed, &error.to_string()))?;
        }
        roles.nodes.retain(|id, entry| nodes.get(id).is_some_and(|node| node.wireguard == entry.wireguard));
        let (is_needed, had_entry) = (node.role != role, roles.nodes.contains_key(&node_id));
        roles.set(&node_id, &node.wireguard, role);
        Ok(Self { args, gateway, output, node_id, role, roles, state, is_needed, had_entry, doing })
    }

    fn submit(&self, force: bool) -> Result<(), Failure> {
        let draft = statement::following(&self.state, &self.roles)?;
        let opened = std::cell::OnceCell::new();
        let wallet = || Wallet::find_once(&self.args.wallet, &opened);
        let statement = statement::sign_draft(self.gateway, draft, &wallet, self.output)?;
        let request = RoleChange { node_id: self.node_id.clone(), statement, force };
        // A leader that demotes its own node is stopped before it can answer.
        let gateway = self.gateway.with_patience(PATIENCE.max(Duration::from_secs(self.args.wait)));
        gateway.post(ROLE_PATH, &request).map(drop).map_err(|error| error.into_failure(&self.doing))
    }

    /// The gateway that answers may be the one that is restarted.
    fn wait(&self) -> Result<(), Failure> {
        let (gateway, node_id) = (self.gateway.with_patience(Duration::ZERO), &self.node_id);
        let mut wait = Wait::up_to(Duration::from_secs(self.args.wait)).every(LOOK_EVERY);
        loop {
            let step = match gateway.read::<Status>(&format!("/v1/node/status?node_id={node_id}"), "waiting")
            {
                Ok(status) => {
                    awaited(&status, self.role).map(|what| format!("waiting for {node_id} to {what}"))
                }
                Err(failure) => Some(failure.what().to_owned()),
            };
            let Some(step) = step else { return Ok(()) };
            if !wait.again(&step) {
                let again = suggest::command(&["node", verb(self.role), node_id]);
                let or =
                    if self.role.is_worker() { ", or add --force to rotate without waiting" } else { "" };
                let what = format!("timed out after {}: {step}", text::span(self.args.wait));
                return Err(Failure::new(Exit::Unfinished, what).next(format!("run `{again}` again{or}")));
            }
        }
    }
}

fn verb(role: NodeRole) -> &'static str {
    if role.is_worker() { "demote" } else { "promote" }
}

fn awaited(status: &Status, role: NodeRole) -> Option<&'static str> {
    let is_healthy = |name: &str| status.services.get(name).is_some_and(|service| service.healthy);
    match role {
        _ if !matches!(status.phase, NodePhase::Running | NodePhase::Degraded) => Some("run"),
        NodeRole::Worker if status.services.contains_key("registry") => Some("leave the registry"),
        NodeRole::ControlPlane if !is_healthy("registry") => Some("join the registry"),
        _ if !is_healthy("gateway") => Some("start its gateway"),
        NodeRole::Worker | NodeRole::ControlPlane => None,
    }
}
