//! `orama node unlock`: takes the sealed key from the node (`--genesis`) or a recovery file (`--recovery`), has the
//! wallet decrypt it, and sends it through WireGuard with the owner's signature over a fresh challenge.

mod all;
mod rebooted;

use std::cell::OnceCell;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorCode;
use orama_protocol::genesis::{
    GENESIS_KEY_PATH, GenesisKey, UNLOCK_CHALLENGE_PATH, UNLOCK_PATH, UnlockRequest,
};
use orama_protocol::recovery::UnlockChallenge;
use orama_protocol::states::NodePhase;
use orama_wallet::Keystore;
use orama_wallet::statement::{Unlock, UnlockKind};

pub use self::rebooted::Unlocker;
use crate::clients::agent::{NodeAgent, TunnelMode, failure};
use crate::clients::gateway;
use crate::clients::gateway::CallError;
use crate::clients::node_file::{self, NodeFile, read_path};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::environment::{self, Environment};
use crate::shared::removed::is_removed;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::wait::Wait;
use crate::{suggest, text};

/// How long a node may take to answer the first request, and the pause between attempts.
const PATIENCE: Duration = Duration::from_secs(20);
const ASK_AGAIN: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct UnlockArgs {
    /// Unlock every node that waits for the wallet, with the environment's node and recovery files, after you confirm the list. Exits with 1 if a node may still be locked.
    #[arg(long, conflicts_with_all = ["genesis", "recovery", "node_ip", "node_id"])]
    all: bool,
    /// Unlock the genesis node with the sealed key that it stores.
    #[arg(long, required_unless_present_any = ["recovery", "all"], conflicts_with = "recovery")]
    genesis: bool,
    /// Unlock with the node's recovery file, when too few guardians are reachable.
    #[arg(long, value_name = "FILE", conflicts_with = "node_id")]
    recovery: Option<PathBuf>,
    /// Public IPv4 address or host name of the node.
    #[arg(long, value_name = "HOST", required_unless_present = "all", value_parser = super::super::enroll::parse_host)]
    node_ip: Option<Ipv4Addr>,
    /// The node's id, if its address has changed or matches several node files.
    #[arg(long, value_name = "ID", value_parser = crate::shared::selection::node_id)]
    node_id: Option<String>,
    /// How to reach the node's mesh address.
    #[arg(long, value_enum, default_value_t = TunnelMode::Auto)]
    tunnel: TunnelMode,
    #[command(flatten)]
    wallet: WalletArgs,
    #[command(flatten)]
    consent: Consent,
    /// Return once the node has its key, without waiting for its services.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait until the node is running.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
}

pub fn run(args: UnlockArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let (Some(node_ip), false) = (args.node_ip, args.all) else { return all::run(&args, connection, output) };
    let path = args.recovery.clone().map_or_else(|| find(&args, node_ip, connection), Ok)?;
    let mut file = read_path(&path)?;
    let environments = Environment::all();
    if let Some(environment) = environments.iter().find(|environment| has_wallet_for(environment, &file)) {
        connection.use_wallet_of(environment);
    }
    // The unreadable marks may be another cluster's, so they do not prevent the unlock.
    let removal = environments.iter().find_map(|it| match is_removed(it, file.wireguard_public_key) {
        Ok(is_marked) => is_marked.then(|| "was removed from its cluster".to_owned()),
        Err(failure) => Some(format!("may have been removed from its cluster ({})", failure.what())),
    });
    if let Some(removal) = removal {
        args.consent.ask_or_warn(&format!(
            "{} {removal}, and whoever has that machine will be able to read its disk",
            file.node_id
        ))?;
    }
    connection.use_wallet_beside(&path);
    // It may have moved since it was enrolled.
    file.node_ip = node_ip;
    let (node_id, agent) = (&file.node_id, NodeAgent::of(&file, args.tunnel)?);
    // A recovery file may come from the cluster, so the wallet decrypts only the key in it, and none that the node sends.
    let is_recovery = args.recovery.is_some() || file.recovery.is_some();
    let kind = if is_recovery { UnlockKind::Recovery } else { UnlockKind::Genesis };
    if is_recovery && args.genesis {
        check_waits_for_owner(&agent, &file, &path)?;
    }
    let opened = OnceCell::new();
    send_key(kind, &agent, &file, &|| Wallet::find_once(&args.wallet, &opened), output)?;
    let mut json = serde_json::json!({ "status": "unlocking", "node_id": node_id, "wg_ip": file.wg_ip });
    if args.no_wait {
        output.answer(&json, &format!("{node_id} has its key"));
        return Ok(());
    }
    let running = agent.until_running(node_id, Duration::from_secs(args.wait)).map_err(|failure| {
        failure.next("see `orama status`: its databases wait until most nodes are unlocked")
    })?;
    json["phase"] = running.phase.as_str().into();
    json["healthy"] = running.healthy.into();
    output.answer(&json, &format!("{node_id} is running at {}", file.wg_ip));
    Ok(())
}

/// A recovery key also opens a node whose guardians withhold their shares, which `--genesis` must never do.
fn check_waits_for_owner(agent: &NodeAgent, file: &NodeFile, path: &Path) -> Result<(), Failure> {
    first(UnlockKind::Recovery, agent, file)?;
    let doing = format!("cannot unlock {} with --genesis", file.node_id);
    if agent.status().map_err(|error| failure(error, &doing))?.phase == NodePhase::WaitingForOwner {
        return Ok(());
    }
    let (path, ip) = (suggest::operand(path), file.node_ip.to_string());
    let unlock = suggest::command(&["node", "unlock", "--recovery", &path, "--node-ip", &ip]);
    Err(Failure::new(Exit::Failed, format!("{doing}: it does not wait for the owner's wallet"))
        .next(format!("bring its guardians back; if they are gone, run `{unlock}`")))
}

/// The wallet is opened only once the node has answered.
fn send_key<'a>(
    kind: UnlockKind,
    agent: &NodeAgent,
    file: &NodeFile,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<(), Failure> {
    let node_id = &file.node_id;
    let asking = match kind {
        UnlockKind::Genesis => format!("asking {node_id} for its sealed key"),
        UnlockKind::Recovery => format!("asking {node_id} for a challenge"),
    };
    output.progress(&asking);
    let (sealed_key, found) = first(kind, agent, file)?;
    check_volume(file, &found)?;
    let wallet = wallet()?;
    let key = wallet.open_key_of(&file.owner, &sealed_key)?;
    // The owner may have taken longer over the wallet than a challenge lives.
    let (_, fresh) = fetch(kind, agent, file)?;
    let signature = sign(kind, wallet, file, &fresh)?;
    output.progress("sending the key");
    let request = UnlockRequest {
        key: Redacted::new(STANDARD.encode(*key)),
        challenge: fresh.challenge,
        signature,
        kind: match kind {
            // An empty kind means genesis.
            UnlockKind::Genesis => String::new(),
            UnlockKind::Recovery => "recovery".into(),
        },
    };
    let sent = agent.post(UNLOCK_PATH, &request);
    sent.map(drop).map_err(|error| refused(error, &format!("cannot unlock {node_id}")))
}

fn refused(error: CallError, doing: &str) -> Failure {
    match error {
        CallError::Status { status: 403 | 409 | 500, .. } => {
            failure(error, doing).next("docs/runbooks/node-will-not-unlock.md explains each refusal")
        }
        error => failure(error, doing),
    }
}

fn has_wallet_for(environment: &Environment, file: &NodeFile) -> bool {
    let text =
        environment.settings.keystore.as_ref().and_then(|path| orama_files::read_text(path, 64 * 1024).ok());
    text.and_then(|text| Keystore::parse(text.as_bytes()).ok()?.address()) == Some(file.owner)
}

/// Returns the best matches in one subfolder of the environments. Without `--env`, all of them are searched: node ids
/// repeat between clusters, but public addresses do not.
fn matching(subfolder: &str, args: &UnlockArgs, node_ip: Ipv4Addr, own: Option<&Path>) -> Vec<PathBuf> {
    let mut matches = Vec::new();
    for (name, folder) in environment::folders() {
        let is_own = own.is_none_or(|own| own == folder.as_path());
        for path in node_file::list(&folder.join(subfolder)) {
            let Ok(file) = node_file::parse(&path).map_err(|failure| crate::output::warn(failure.what()))
            else {
                continue;
            };
            let same_address = file.node_ip == node_ip;
            let wanted =
                args.node_id.as_ref().map_or(same_address || file.wg_ip == node_ip, |id| *id == file.node_id);
            // Earlier releases kept the files of all profiles in the folder of `default`.
            if wanted && (is_own || (same_address && name == environment::DEFAULT)) {
                matches.push(((is_own, same_address), path));
            }
        }
    }
    let best = matches.iter().map(|(rank, _)| *rank).max();
    matches.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, path)| path).collect()
}

/// Finds the node's file. A machine that has not enrolled the node has only its recovery file.
fn find(args: &UnlockArgs, node_ip: Ipv4Addr, connection: &Connection) -> Result<PathBuf, Failure> {
    let own = connection.env.as_deref().map(Environment::named_or_new).transpose()?.map(|named| named.folder);
    let mut paths = matching("nodes", args, node_ip, own.as_deref());
    if paths.is_empty() {
        paths = matching("recovery", args, node_ip, own.as_deref());
    }
    match &paths[..] {
        [only] => Ok(only.clone()),
        [] => {
            let node = args.node_id.clone().unwrap_or_else(|| node_ip.to_string());
            let within =
                connection.env.as_ref().map(|name| format!(" into environment {name}")).unwrap_or_default();
            Err(Failure::new(Exit::NotFound, format!("cannot unlock {node}: no such node was enrolled from here{within}, and it has no recovery file here"))
                .next("fetch the file with `orama backup export-recovery --file BACKUP`, or add --node-id ID if its address changed"))
        }
        several => {
            let shown: Vec<_> = several.iter().map(|path| path.display().to_string()).collect();
            Err(Failure::new(Exit::Usage, format!("more than one node file matches: {}", shown.join(", ")))
                .next("choose with --env NAME or --node-id ID"))
        }
    }
}

/// A node that boots listens a moment after its WireGuard is up, and takes a key a moment after that.
fn first(kind: UnlockKind, agent: &NodeAgent, file: &NodeFile) -> Result<(String, UnlockChallenge), Failure> {
    let mut wait = Wait::up_to(PATIENCE).every(ASK_AGAIN);
    loop {
        match fetch(kind, agent, file) {
            Err(failure)
                if failure.exit == Exit::Unreachable
                    && wait.again("the node is not reachable yet; retrying") => {}
            Err(failure)
                if failure.code == Some(ErrorCode::Conflict)
                    && agent.status().is_ok_and(|status| may_soon_take(kind, &status.phase))
                    && wait.again("the node does not ask for its key yet; retrying") => {}
            Err(failure) if failure.exit == Exit::Unreachable && kind == UnlockKind::Recovery => {
                return Err(failure.next(silence(file)));
            }
            result => return result,
        }
    }
}

/// The next step if a node does not answer its recovery file. WireGuard is silent towards a key that it does not know,
/// so nothing tells a replaced file from a blocked port.
fn silence(file: &NodeFile) -> String {
    format!(
        "a node ignores its former recovery file, so if the owner has changed since this one was made or backed up, \
         take the new one from a later backup with `orama backup export-recovery`, or from another of the owner's \
         machines; otherwise check that {} is on, and reachable from here at UDP {}; see docs/operate/new-laptop.md",
        file.node_id,
        file.endpoint()
    )
}

/// The phase is read after the refusal, so the node may have begun to wait meanwhile.
fn may_soon_take(kind: UnlockKind, phase: &NodePhase) -> bool {
    let is_with_guardians = kind == UnlockKind::Genesis && *phase == NodePhase::WaitingForPeers;
    *phase == NodePhase::Starting || (phase.is_locked() && !is_with_guardians)
}

/// The sealed key, and a challenge.
fn fetch(kind: UnlockKind, agent: &NodeAgent, file: &NodeFile) -> Result<(String, UnlockChallenge), Failure> {
    match (kind, &file.recovery) {
        (UnlockKind::Recovery, Some(kept)) => {
            let doing = format!("cannot get a challenge from {}", file.node_id);
            let body = agent.get(UNLOCK_CHALLENGE_PATH).map_err(|error| refused(error, &doing))?;
            let challenge =
                gateway::decode(UNLOCK_CHALLENGE_PATH, &body).map_err(|error| failure(error, &doing))?;
            Ok((kept.sealed_key.clone(), challenge))
        }
        (UnlockKind::Recovery, None) => {
            Err(Failure::new(Exit::Usage, "there is no recovery key in this file")
                .next("give the node's file from the environment's recovery folder"))
        }
        (UnlockKind::Genesis, _) => {
            let doing = format!("cannot get the sealed key from {}", file.node_id);
            let body = agent.get(GENESIS_KEY_PATH).map_err(|error| refused(error, &doing))?;
            let key: GenesisKey =
                gateway::decode(GENESIS_KEY_PATH, &body).map_err(|error| failure(error, &doing))?;
            let GenesisKey { sealed_key, challenge, node_id, volume, expires_seconds, successions } = key;
            Ok((sealed_key, UnlockChallenge { challenge, node_id, volume, expires_seconds, successions }))
        }
    }
}

/// A recovery key is for one volume; a node that was enrolled again has another.
fn check_volume(file: &NodeFile, found: &UnlockChallenge) -> Result<(), Failure> {
    match &file.recovery {
        Some(kept) if kept.volume != found.volume => {
            let found = text::printable(&found.volume, 64);
            let what = format!("the recovery key is of volume {}, {} has {found}", kept.volume, file.node_id);
            Err(Failure::new(Exit::Usage, what).next("use the file from the node's latest enrollment"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Signs for the node in the file, whatever the response says: the signature must not unlock another node.
fn sign(
    kind: UnlockKind,
    wallet: &Wallet,
    file: &NodeFile,
    fresh: &UnlockChallenge,
) -> Result<String, Failure> {
    let malformed = |what: &str| Failure::new(Exit::Failed, format!("{} sent {what}", file.node_id));
    if fresh.node_id != file.node_id {
        return Err(malformed("the key of another node"));
    }
    let challenge = decode_challenge(&fresh.challenge).ok_or_else(|| malformed("an invalid challenge"))?;
    let statement = Unlock {
        kind,
        node: file.node_id.parse().map_err(|error| Failure::because(Exit::Usage, &error))?,
        volume: fresh.volume.parse().map_err(|_| malformed("an invalid volume id"))?,
        challenge,
    }
    .to_string();
    if let Some(successions) = &fresh.successions {
        return wallet
            .sign_for(&crate::shared::ownership::following(file.owner, Some(successions))?, &statement);
    }
    let signature = wallet.sign(&statement)?;
    signature.verify(&statement, &file.owner).map_err(|error| {
        let cause = Failure::because(Exit::Unauthorized, &error);
        Failure::new(Exit::Unauthorized, format!("this is not the owner's wallet: {}", cause.what()))
            .next("use the wallet that enrolled this node")
    })?;
    Ok(signature.to_string())
}

fn decode_challenge(text: &str) -> Option<[u8; 32]> {
    base16ct::mixed::decode_vec(text).ok()?.try_into().ok()
}
