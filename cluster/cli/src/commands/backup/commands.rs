//! `orama backup`: its subcommands, and the status.

use clap::Subcommand;
use orama_protocol::backup::{BackupStatusWithServices, RESTORE_CANCEL_PATH};
use serde_json::json;

use super::{create, key, read, recovery, restore, source};
use crate::failure::Failure;
use crate::output::{Output, on_this_cluster};
use crate::shared::backup_client::{contents, refused, status_with_services};
use crate::shared::connection::Connection;
use crate::shared::wallet::WalletArgs;
use crate::text;

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Creates the key that backups are encrypted to, or replaces a former owner's. Only the owner's wallets open it.
    Init {
        /// Replace the key. Earlier backups keep theirs, and all content is uploaded again.
        #[arg(long)]
        rotate: bool,
        #[command(flatten)]
        wallet: WalletArgs,
    },
    /// Shows the key, the bucket, the last backup and the next one.
    Status,
    /// Backs up the registry and the data of services now, to the bucket or to a file.
    Create(create::CreateArgs),
    /// Lists backups, and manifests that are not genuine.
    List(read::ListArgs),
    /// Downloads and decrypts a whole backup, and checks every signature and hash; also takes a registry backup with --file.
    Verify(read::VerifyArgs),
    /// Replaces the data of services with a backup. Nothing changes until all of it is staged and verified.
    Restore(restore::RestoreArgs),
    /// Writes the age identity that decrypts a backup.
    Identity(read::IdentityArgs),
    /// Saves the nodes' recovery files from a backup or a registry backup, so that a new machine can unlock the cluster. Creates its environment if necessary.
    ExportRecovery(source::ChoiceArgs),
    /// Deletes expired backups from the bucket, for nodes that may not.
    Prune(read::PruneArgs),
    /// Stops the running backup or restore, and removes staged data.
    Cancel,
}

pub fn run(command: BackupCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        BackupCommand::Init { rotate, wallet } => key::init(rotate, &wallet, &connection.with_key()?, output),
        BackupCommand::Status => show(&status_with_services(&connection.with_key()?)?, output),
        BackupCommand::Create(args) => create::run(&args, &connection.with_key()?, output),
        BackupCommand::List(args) => read::list(&args, connection, output),
        BackupCommand::Verify(args) => read::verify(&args, connection, output),
        BackupCommand::Restore(args) => restore::run(&args, connection, output),
        BackupCommand::Identity(args) => read::identity(&args, connection, output),
        BackupCommand::ExportRecovery(args) => recovery::export(&args, connection, output),
        BackupCommand::Prune(args) => read::prune(&args, connection, output),
        BackupCommand::Cancel => {
            let answer = connection.with_key()?.post(RESTORE_CANCEL_PATH, &json!({}));
            output.pass(&answer.map_err(refused("cannot cancel"))?, || {
                "no backup or restore is running".into()
            });
            Ok(())
        }
    }
}

/// The time of each service's last backup, unless all are from the last complete one.
fn services(BackupStatusWithServices { status, services, .. }: &BackupStatusWithServices) -> Option<String> {
    let time = |at: &str| at.parse::<jiff::Timestamp>().ok();
    let last = status.last.as_ref().and_then(|last| time(&last.at));
    let each = services.iter().map(|(service, at)| format!("{service} {at}"));
    services.values().any(|at| time(at) != last).then(|| Vec::from_iter(each).join(", "))
}

fn show(reply: &BackupStatusWithServices, output: &Output) -> Result<(), Failure> {
    let status = &reply.status;
    let or = |value: &Option<String>, otherwise: &str| Some(value.as_deref().unwrap_or(otherwise).to_owned());
    let last = status.last.as_ref().map(|last| format!("{}: {}", last.id, contents(last)));
    let interrupted =
        status.interrupted_restore.as_ref().map(|id| format!("the restore of {id}; run it again"));
    let lines = [
        ("key", or(&status.recipient, "none; run `orama backup init`")),
        (
            "outdated",
            status.key_outdated.then(|| "a former owner opens the key; run `orama backup init`".into()),
        ),
        ("bucket", or(&status.target, "none; add [backup] to the settings")),
        ("last", or(&last, "none")),
        ("services", services(reply)),
        ("next", or(&status.next, "on demand")),
        ("running", status.running.clone()),
        ("failed", status.failure.clone()),
        ("not pruned", status.not_pruned.clone()),
        ("interrupted", interrupted),
    ];
    let line =
        |(name, value): (_, Option<String>)| Some(format!("{name:12} {}", text::printable(&value?, 1000)));
    let human = Vec::from_iter(lines.into_iter().filter_map(line)).join("\n");
    output.answer(&json!(reply), &on_this_cluster(&human));
    Ok(())
}

#[cfg(test)]
mod tests {
    use orama_protocol::backup::Summary;

    use super::*;

    #[test]
    fn services_are_listed_only_if_their_times_differ() {
        let (early, late) = ("2027-01-01T00:00:00Z", "2027-01-01T01:00:00Z");
        let mut reply = BackupStatusWithServices::default();
        reply.status.last = Some(Summary { at: late.into(), ..Summary::default() });
        reply.services.insert("db".into(), late.into());
        assert_eq!(services(&reply), None);
        reply.services.insert("uploads".into(), early.into());
        assert_eq!(services(&reply), Some(format!("db {late}, uploads {early}")));
    }
}
