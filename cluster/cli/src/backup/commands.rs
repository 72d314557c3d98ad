//! `orama backup`: its subcommands, the key, the status, and what they share in talking to the gateway.

use clap::Subcommand;
use orama_backup::frames::Frame;
use orama_protocol::backup::{BACKUP_STATUS_PATH, BackupStatus, RESTORE_CANCEL_PATH, Summary};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{create, key, read, restore};
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::output::Output;
use crate::wallet::WalletArgs;
use crate::{suggest, text};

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
    /// Downloads and decrypts a whole backup, and checks every signature and hash.
    Verify(read::VerifyArgs),
    /// Replaces the data of services with a backup. Nothing changes until all of it is staged and verified.
    Restore(restore::RestoreArgs),
    /// Writes the age identity that decrypts a backup.
    Identity(read::IdentityArgs),
    /// Deletes expired backups from the bucket, for nodes that may not.
    Prune(read::PruneArgs),
    /// Stops the running backup or restore, and removes staged data.
    Cancel,
}

pub fn run(command: BackupCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        BackupCommand::Init { rotate, wallet } => key::init(rotate, &wallet, &connection.with_key()?, output),
        BackupCommand::Status => show(&status(&connection.with_key()?)?, output),
        BackupCommand::Create(args) => create::run(&args, &connection.with_key()?, output),
        BackupCommand::List(args) => read::list(&args, connection, output),
        BackupCommand::Verify(args) => read::verify(&args, connection, output),
        BackupCommand::Restore(args) => restore::run(&args, connection, output),
        BackupCommand::Identity(args) => read::identity(&args, connection, output),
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

pub(super) fn refused(doing: &str) -> impl Fn(CallError) -> Failure {
    move |error| match error {
        CallError::Status { status: 404 | 405, .. } => error.with_next(
            doing,
            Exit::Failed,
            "update the gateway: this version backs up only the registry",
        ),
        CallError::Status { status: 400 | 409, .. } => error.with_next(doing, Exit::Failed, &see_status()),
        error => error.into_failure(doing),
    }
}

fn see_status() -> String {
    format!("see `{}`", suggest::command(&["backup", "status"]))
}

pub fn status(gateway: &Gateway) -> Result<BackupStatus, Failure> {
    let answer = gateway.get(BACKUP_STATUS_PATH).and_then(|body| gateway::decode(BACKUP_STATUS_PATH, &body));
    answer.map_err(refused("cannot read the state of backups"))
}

/// Starts long work on the gateway, and shows its progress until the result. `data` gets the frames of objects.
pub(super) fn follow<T: DeserializeOwned>(
    gateway: &Gateway,
    (path, body): (&str, &impl Serialize),
    doing: &str,
    output: &Output,
    mut data: impl FnMut(Frame) -> Result<(), Failure>,
) -> Result<T, Failure> {
    let mut frames = gateway.post_for_frames(path, body).map_err(refused(doing))?;
    let lost = |error: CallError| {
        error.with_next(
            doing,
            Exit::Unreachable,
            &format!("the gateway may still be working; {}", see_status()),
        )
    };
    loop {
        match frames.receive().map_err(lost)? {
            Frame::Progress(step) if step.is_empty() => {}
            Frame::Progress(step) => output.progress(&text::printable(&step, 500)),
            Frame::Done(json) => return gateway::decode(path, &json).map_err(refused(doing)),
            Frame::Failed(why) => {
                let what = format!("{doing}: {}", text::printable(&why, 1000));
                return Err(
                    Failure::new(Exit::Failed, what).next("remove the cause, then run the command again")
                );
            }
            frame @ (Frame::Begin(_) | Frame::Data(_) | Frame::End | Frame::Abort) => data(frame)?,
        }
    }
}

/// Its parts and their sizes, on one line.
pub(super) fn contents(summary: &Summary) -> String {
    let parts = summary.parts.iter().map(|(name, bytes)| format!("{name} {}", text::size(*bytes)));
    let pins = (summary.pins > 0).then(|| format!("{} pins", summary.pins));
    text::printable(&Vec::from_iter(parts.chain(pins)).join(", "), 500)
}

/// Warns of pins without content, and fails if a backup has gaps.
pub(super) fn check_complete(summary: &Summary, output: &Output) -> Result<(), Failure> {
    if !summary.gaps.is_empty() {
        let what = format!("backup {} is incomplete: it lacks {}", summary.id, summary.gaps.join("; "));
        return Err(Failure::new(Exit::Failed, text::printable(&what, 1000))
            .next(format!("check `{}`, then make another backup", suggest::command(&["status"]))));
    }
    if summary.pins_without_content > 0 {
        output.warning(&format!("no node had the content of {} pins", summary.pins_without_content));
    }
    Ok(())
}

fn show(status: &BackupStatus, output: &Output) -> Result<(), Failure> {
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
        ("next", or(&status.next, "on demand")),
        ("running", status.running.clone()),
        ("failed", status.failure.clone()),
        ("not pruned", status.not_pruned.clone()),
        ("interrupted", interrupted),
    ];
    let line =
        |(name, value): (_, Option<String>)| Some(format!("{name:12} {}", text::printable(&value?, 1000)));
    output.answer(&json!(status), &Vec::from_iter(lines.into_iter().filter_map(line)).join("\n"));
    Ok(())
}
