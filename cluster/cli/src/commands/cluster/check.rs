//! `orama cluster check`: proves, without a reboot, that each node's shares and recovery file would unlock it, and that
//! the latest backup opens. No volume key travels: the node and this machine compare fingerprints.

use std::path::PathBuf;

use clap::Args;
use orama_protocol::diagnosis::{Check, CheckResult};
use orama_protocol::gateway::NodeReport;
use orama_protocol::keys::{KeyCheck, NODE_KEY_CHECK_PATH};
use orama_wallet::Derived;
use serde_json::json;

use crate::clients::agent::{NodeAgent, TunnelMode, failure};
use crate::clients::gateway::Gateway;
use crate::clients::node_file::{self, NodeFile};
use crate::commands::backup::{self, SourceArgs};
use crate::commands::node::{doctor, renewed};
use crate::failure::{Exit, Failure};
use crate::local::config_folder;
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::shared::{backup_client, fleet};

const SHARES: &str = "shares";
const RECOVERY: &str = "recovery-key";
const BACKUP: &str = "backup";
const RUNBOOK: &str = "do not reboot the node; bring its guardians back, and it reshares by itself";
const OTHER_COPY: &str =
    "give another copy with --recovery FILE; if the owner has changed, run `orama node export-recovery`";

#[derive(Args)]
pub struct CheckArgs {
    /// Check this recovery file instead of the environment's file for the same node; repeatable.
    #[arg(long, value_name = "FILE")]
    recovery: Vec<PathBuf>,
    /// How to reach the nodes' mesh addresses with their recovery files.
    #[arg(long, value_enum, default_value_t = TunnelMode::Auto)]
    tunnel: TunnelMode,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    wallet: WalletArgs,
}

fn check(name: &str, target: &str, result: CheckResult, detail: impl Into<String>, fix: &str) -> Check {
    Check { name: name.into(), target: target.into(), result, detail: detail.into(), fix: fix.into() }
}

pub fn run(args: &CheckArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let gateway = connection.with_key()?;
    let read = |path: &PathBuf| Ok((path.display().to_string(), node_file::read_path(path)?));
    let mut given = args.recovery.iter().map(read).collect::<Result<Vec<_>, Failure>>()?;
    let files = files(connection, output)?;
    let (_, report) = fleet::fetch(&gateway).map_err(|error| error.into_failure("cannot list the nodes"))?;
    let wallet = Wallet::find(&args.wallet)?;
    let mut checks = Vec::new();
    for node in fleet::nodes(&report).filter(|node| !node.leaving) {
        output.progress(&format!("checking {}", crate::text::printable(&node.node_id, 64)));
        match renewed::ask::<KeyCheck>(&gateway, node, NODE_KEY_CHECK_PATH, &json!({})) {
            Ok(found) => {
                let is_short = matches!(found.shares, CheckResult::Warning | CheckResult::Failed);
                let fix = if is_short { RUNBOOK } else { "" };
                checks.push(check(SHARES, &node.node_id, found.shares, &found.detail, fix));
                let own = given.extract_if(.., |(_, file)| is_of(file, &found)).map(|(_, file)| file);
                let own = Vec::from_iter(own);
                let copies = if own.is_empty() { vec![&files[..]] } else { own.chunks(1).collect() };
                checks.extend(
                    copies.into_iter().map(|it| recovery_key(node, &found, it, &wallet, args.tunnel)),
                );
            }
            Err(failure) if failure.exit == Exit::Unauthorized => return Err(failure),
            Err(failure) => {
                checks.push(check(
                    SHARES,
                    &node.node_id,
                    CheckResult::Failed,
                    failure.what(),
                    "see `orama status`",
                ));
            }
        }
    }
    let stray = "it belongs to no running node of this cluster";
    checks
        .extend(given.iter().map(|(path, _)| check(RECOVERY, path, CheckResult::Failed, stray, OTHER_COPY)));
    checks.push(latest_backup(args, (connection, &gateway), wallet, output));

    output.answer(&json!({ "checks": checks }), &doctor::table(&checks));
    let count = |result| checks.iter().filter(|check| check.result == result).count();
    match count(CheckResult::Failed) + count(CheckResult::Unknown) {
        0 => Ok(()),
        failed => Err(Failure::new(Exit::Failed, format!("{failed} of {} checks failed", checks.len()))
            .next("apply the fixes in the report, then run the command again")),
    }
}

fn is_of(file: &NodeFile, node: &KeyCheck) -> bool {
    file.wireguard_public_key.to_string() == node.public_key
}

/// The environment's recovery files, then its node files.
fn files(connection: &Connection, output: &Output) -> Result<Vec<NodeFile>, Failure> {
    let folder = connection.target()?.environment.map_or_else(config_folder, |found| Ok(found.folder))?;
    let files = node_file::read_all(&folder, ["recovery", "nodes"], |why| output.warning(why));
    Ok(files.into_iter().map(|(_, file)| file).collect())
}

/// The file must open with the wallet, have a key of the volume, and reach the node as an unlock would.
fn recovery_key(
    node: &NodeReport,
    found: &KeyCheck,
    files: &[NodeFile],
    wallet: &Wallet,
    tunnel: TunnelMode,
) -> Check {
    let verdict = |result, detail: &str, fix| check(RECOVERY, &node.node_id, result, detail, fix);
    let mut own = files.iter().filter(|file| is_of(file, found));
    let keys = own.find_map(|file| {
        let kept = file.recovery.as_ref().map(|key| &key.sealed_key);
        Some((file, kept.or(found.sealed_key.as_ref())?))
    });
    let Some((file, sealed)) = keys else {
        return verdict(
            CheckResult::Warning,
            "not proven: this machine has no recovery file for it",
            OTHER_COPY,
        );
    };
    let key = match wallet.open_key_of(&file.owner, sealed) {
        Ok(key) => key,
        Err(failure) => return verdict(CheckResult::Failed, failure.what(), OTHER_COPY),
    };
    if found.fingerprints.is_empty() {
        return verdict(CheckResult::Failed, "not proven: the node has no key to compare it with", RUNBOOK);
    }
    if !found.fingerprints.contains(&Derived::Fingerprint.text_of(&key)) {
        return verdict(CheckResult::Failed, "the file does not have the node's current key", OTHER_COPY);
    }
    let reached = NodeAgent::of(file, tunnel).and_then(|agent| {
        agent
            .status()
            .map_err(|error| failure(error, "its key is right, but the file does not reach the node"))
    });
    match reached {
        Ok(_) => {
            verdict(CheckResult::Ok, "it opens with this wallet, fits the volume and reaches the node", "")
        }
        Err(failure) => verdict(
            CheckResult::Failed,
            failure.what(),
            "check the file's node_ip, and that the node's UDP port is reachable from here",
        ),
    }
}

fn latest_backup(
    args: &CheckArgs,
    (connection, gateway): (&Connection, &Gateway),
    wallet: Wallet,
    output: &Output,
) -> Check {
    const ANOTHER: &str = "make another with `orama backup create`";
    let checked = backup_client::status(gateway).and_then(|status| {
        if args.source.is_the_clusters() && status.target.is_none() {
            let fix = "add [backup] to the settings, or name a backup with --file FILE";
            return Ok(check(
                BACKUP,
                "",
                CheckResult::Warning,
                "not proven: the settings name no bucket",
                fix,
            ));
        }
        output.progress("checking the latest backup");
        let summary = backup::read_whole(&args.source.latest(wallet, connection)?, output)?;
        let (result, detail, fix) = if !summary.gaps.is_empty() {
            (CheckResult::Failed, format!("it opens, but lacks {}", summary.gaps.join("; ")), ANOTHER)
        } else if status.key_outdated {
            (
                CheckResult::Warning,
                "it opens, but its key is a former owner's".into(),
                "run `orama backup init`",
            )
        } else {
            (CheckResult::Ok, format!("made at {}; it opens, and every hash matches", summary.at), "")
        };
        Ok(check(BACKUP, &summary.id, result, detail, fix))
    });
    checked.unwrap_or_else(|failure| check(BACKUP, "", CheckResult::Failed, failure.what(), ANOTHER))
}

/// After a succession: exports the new recovery files and replaces the backup key. Status warns of what is left.
pub fn follow_owner(gateway: &Gateway, wallet: &Wallet, output: &Output) {
    if let Err(failure) = renewed::export(gateway, &|| Ok(wallet), output) {
        output
            .warning(&format!("{}; run `orama node export-recovery` with a current wallet", failure.what()));
    }
    let environment = Connection::selected_environment();
    crate::commands::node::copies::sync_or_warn(gateway, environment.as_ref(), None, &|| Ok(wallet), output);
    if backup_client::status(gateway).is_ok_and(|status| status.key_outdated) {
        match backup::replace_key(gateway, wallet, output) {
            Ok(recipient) => output.progress(&format!("backups are now encrypted to {recipient}")),
            Err(failure) => output.warning(&format!("{}; run `orama backup init`", failure.what())),
        }
    }
}
