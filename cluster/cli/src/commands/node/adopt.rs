//! `orama node adopt FILE`: introduces a genesis node and a gateway to each other. The gateway comes first, as it
//! supplies the node's peer list. Every step is idempotent.

use std::cell::OnceCell;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use orama_protocol::states::NodePhase;

use super::adoption::{Owner, cluster_secret, register, register_at_gateway, request};
use super::genesis;
use super::recovery::{keep_genesis_key, own_path};
use super::signed::Direct;
use crate::clients::agent::{NodeAgent, TunnelMode, failure};
use crate::clients::gateway::{CallError, Gateway};
use crate::clients::node_file::{self, NodeFile};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::cluster_name;
use crate::shared::connection::{Connection, Target};
use crate::shared::environment::{Environment, Exported, active};
use crate::shared::wallet::{SealingKey, Wallet, WalletArgs};
use crate::wait::Wait;
use crate::{suggest, text};

/// How often to check whether the gateway reaches the node; WireGuard retries a handshake every 5 s.
const LOOK_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct AdoptArgs {
    /// The node file that genesis wrote: nodes/ID.toml in the environment's folder.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// How to reach the node's mesh address.
    #[arg(long, value_enum, default_value_t = TunnelMode::Auto)]
    tunnel: TunnelMode,
    /// How long to wait until the gateway reaches the node.
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = text::parse_span)]
    wait: u64,
    /// Adopt it although other nodes have a guardian at its address; they may stay locked permanently after their
    /// next reboot.
    #[arg(long)]
    force: bool,
    /// The owner must sign, unless an external gateway adopts the node within an hour of genesis.
    #[command(flatten)]
    wallet: WalletArgs,
}

/// The active environment is never the adopter: it is usually another cluster.
pub fn run(args: &AdoptArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let named = connection.env.as_deref().map(Environment::named_or_new).transpose()?;
    connection.use_wallet_beside(&args.file);
    let exported = Exported::read().gateway.is_some();
    let names_gateway =
        named.as_ref().map_or(exported, |named| named.urls().is_some() || (named.is_profile && exported));
    if names_gateway || connection.gateway.is_some() {
        let target = connection.target()?;
        return by_gateway(args, (&connection.open_with_key(&target)?, &target), output);
    }
    by_itself(args, named, connection, output)
}

/// Finishes an interrupted genesis: the node's own gateway adopts it.
fn by_itself(
    args: &AdoptArgs,
    named: Option<Environment>,
    connection: &Connection,
    output: &Output,
) -> Result<(), Failure> {
    let (mut file, agent, _) = running(args, output)?;
    let environment = match named.or_else(|| Environment::holding(&args.file)) {
        Some(environment) => environment,
        None => Environment::unused(&format!("cluster-{}", file.node_ip), None)?,
    };
    connection.choose(&environment);
    connection.use_wallet_of(&environment);
    let wallet = Wallet::find(&args.wallet)?;
    let sealing_key = SealingKey::prove(&wallet, Some(&file.owner), output)?;
    wallet.remember(&environment, &file.owner.into())?;
    let recovery = own_path(Some(&environment), file.node_ip, &file.node_id)?;
    if !recovery.exists() {
        keep_genesis_key(&recovery, (&agent, &sealing_key), &mut file, output)?;
    }
    let wait = Duration::from_secs(args.wait);
    let begun = genesis::begin(
        (&file, &args.file),
        None,
        &agent,
        &environment,
        (&wallet, &sealing_key),
        wait,
        output,
    )?;
    let access = begun.ok_or_else(|| {
        Failure::new(Exit::Usage, "no gateway is given, and the node has none")
            .next("give --gateway URL or set ORAMA_GATEWAY")
    })?;
    let mut json = serde_json::json!({ "status": "adopted", "node_id": file.node_id, "wg_ip": file.wg_ip });
    let mut said = format!("{} now runs its cluster's control plane", file.node_id);
    access.tell(&mut json, &mut said);
    output.answer(&json, &said);
    Ok(())
}

/// The last value is the revision of the node's peer list, 0 before its adoption.
fn running(args: &AdoptArgs, output: &Output) -> Result<(NodeFile, NodeAgent, u64), Failure> {
    let file = node_file::read_path(&args.file)?;
    let node_id = &file.node_id;
    let agent = NodeAgent::of(&file, args.tunnel)?;
    output.progress(&format!("asking {node_id} for its status"));
    let status = agent.status().map_err(|error| failure(error, &format!("cannot adopt {node_id}")))?;
    if status.phase != NodePhase::Running {
        let phase = text::printable(&status.phase, 64);
        return Err(Failure::new(Exit::Failed, format!("cannot adopt {node_id}: it is in phase {phase}"))
            .next(format!(
                "unlock it first: {}",
                suggest::local_command(&[
                    "node",
                    "unlock",
                    "--genesis",
                    "--node-ip",
                    &file.node_ip.to_string()
                ])
            )));
    }
    genesis::mark_committed(&args.file);
    Ok((file, agent, status.peers_revision))
}

fn by_gateway(
    args: &AdoptArgs,
    (gateway, target): (&Gateway, &Target),
    output: &Output,
) -> Result<(), Failure> {
    let (file, agent, listed) = running(args, output)?;
    let node_id = &file.node_id;
    let is_external = !gateway.is_of_nodes();
    let opened = OnceCell::new();
    let wallet = || Wallet::find_once(&args.wallet, &opened);
    // A script may be unable to open the wallet that genesis recorded.
    let can_sign =
        || Wallet::is_there(&args.wallet) && wallet().inspect_err(|why| output.warning(why.what())).is_ok();
    let revision = if listed > 0 && is_external && !can_sign() && knows(gateway, node_id) {
        // The gateway has the cluster secret already, and sends the list itself.
        output.progress("updating the node at the gateway");
        register_at_gateway(&request(&file, None, args.force)?, gateway)?.list.revision
    } else {
        introduce(args, (&file, &agent), &opened, gateway, output)?
    };
    if let Err(failure) = SealingKey::register_stored(&file.owner, gateway) {
        output.warning(&format!("{}; until that works, its backups cannot be opened", failure.what()));
    }
    until_reached(node_id, gateway, Duration::from_secs(args.wait))?;
    if let Some(environment) = Environment::holding(&args.file) {
        complete(&environment, gateway, target, output)?;
    }
    let json = serde_json::json!({
        "status": "adopted", "node_id": node_id, "wg_ip": file.wg_ip, "revision": revision,
    });
    output.answer(&json, &format!("{node_id} now belongs to {}", gateway.cluster()));
    Ok(())
}

/// 502: it has the node and does not reach it, as after a change of address.
fn knows(gateway: &Gateway, node_id: &str) -> bool {
    let status = gateway.get(&format!("/v1/node/status?node_id={node_id}"));
    matches!(status, Ok(_) | Err(CallError::Status { status: 502, .. }))
}

fn introduce(
    args: &AdoptArgs,
    (file, agent): (&NodeFile, &NodeAgent),
    opened: &OnceCell<Wallet>,
    gateway: &Gateway,
    output: &Output,
) -> Result<u64, Failure> {
    let wallet = || Wallet::find_once(&args.wallet, opened);
    let node = Direct { agent, file, wallet: &wallet };
    let common = cluster_secret(&node, output)?;
    // A self-hosted cluster is identified by the key of its genesis node.
    let begins = || gateway.is_of_nodes().then(|| file.wireguard_public_key.to_string());
    let owner = common.cluster.or_else(begins).map(|cluster| Owner::new(file, wallet()?, cluster, output));
    let owner = owner.transpose()?;
    register(&node, common.cluster_secret, (args.force, owner.as_ref()), gateway, output)
}

/// Gives the environment that genesis created its gateway, if it has none yet.
fn complete(
    environment: &Environment,
    gateway: &Gateway,
    target: &Target,
    output: &Output,
) -> Result<(), Failure> {
    let has_another_name = target.environment.as_ref().is_some_and(|other| other.name != environment.name);
    if environment.urls().is_some() || has_another_name {
        return Ok(());
    }
    environment.save(|saved| {
        saved.gateway = Some(target.urls.clone());
        (saved.ca, saved.api_key_file) = (target.ca.clone(), target.api_key_file.clone());
    })?;
    if environment.has_distinct_name() {
        cluster_name::name_new(gateway, &environment.name, output);
    }
    active::set(&environment.name)
}

/// Waits until the agent answers through the gateway.
fn until_reached(node_id: &str, gateway: &Gateway, wait: Duration) -> Result<(), Failure> {
    let mut wait = Wait::up_to(wait).every(LOOK_EVERY);
    loop {
        let Err(error) = gateway.poll(&format!("/v1/node/status?node_id={node_id}")) else { return Ok(()) };
        if !wait.again("waiting until the gateway reaches the node") {
            let cause = error.into_failure(&format!("the gateway does not reach {node_id} yet"));
            return Err(Failure::new(Exit::Unfinished, cause.what())
                .next("check that UDP is allowed between them; the gateway keeps trying"));
        }
    }
}
