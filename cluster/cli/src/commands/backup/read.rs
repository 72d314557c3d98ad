//! The commands that work on a file or a bucket without changing a cluster: list, verify, identity and prune.

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use orama_backup::{Retention, context, pins};
use orama_protocol::backup::{BACKUP_LIST_PATH, BackupList, Summary};
use serde_json::json;
use zeroize::Zeroizing;

use super::lineage::Lineage;
use super::source::{self, ChoiceArgs, Chosen, SourceArgs, unreadable};
use crate::clients::gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::archive;
use crate::shared::backup_client::{check_complete, contents, refused, status};
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::text;

const PROGRESS_EVERY: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    choice: ChoiceArgs,
}

#[derive(Args)]
pub struct IdentityArgs {
    #[command(flatten)]
    choice: ChoiceArgs,
    /// The file to create, for `age --decrypt --identity FILE`.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
}

#[derive(Args)]
pub struct PruneArgs {
    /// A settings file whose [backup] section has credentials that may delete [default: the cluster's settings].
    #[arg(long, value_name = "FILE")]
    settings: Option<PathBuf>,
    /// Name or id of the cluster whose backups are pruned [default: the selected one].
    #[arg(long, value_name = "CLUSTER")]
    from_cluster: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

/// Counts the plaintext of a whole backup, and reports it every few seconds.
pub struct Meter<'a> {
    output: &'a Output,
    doing: &'a str,
    bytes: u64,
    said: Instant,
}

pub struct Metered<'a, 'b, R> {
    meter: &'b mut Meter<'a>,
    input: R,
    /// Why reading failed, which an HTTP client would report as its own failure.
    pub error: Option<io::Error>,
}

impl<'a> Meter<'a> {
    pub fn new(output: &'a Output, doing: &'a str) -> Self {
        Self { output, doing, bytes: 0, said: Instant::now() }
    }

    pub fn watch<R: Read>(&mut self, input: R) -> Metered<'a, '_, R> {
        Metered { meter: self, input, error: None }
    }

    fn drain(&mut self, input: impl Read) -> io::Result<()> {
        let mut input = self.watch(input);
        let drained = io::copy(&mut input, &mut io::sink());
        input.error.map_or(drained.map(drop), Err)
    }
}

impl<R: Read> Read for Metered<'_, '_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(into).map_err(|error| io::Error::from(self.error.insert(error).kind()))?;
        let meter = &mut *self.meter;
        meter.bytes += read as u64;
        if meter.said.elapsed() >= PROGRESS_EVERY {
            meter.said = Instant::now();
            meter.output.progress(&format!("{} {}", meter.doing, text::size(meter.bytes)));
        }
        Ok(read)
    }
}

pub fn list(args: &ListArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let list: BackupList = if args.source.is_the_clusters() {
        let answer = connection.with_key()?.get(BACKUP_LIST_PATH);
        answer
            .and_then(|body| gateway::decode(BACKUP_LIST_PATH, &body))
            .map_err(refused("cannot list the backups"))?
    } else {
        let source = args.source.open(connection)?;
        let wallet = Wallet::find(&args.wallet)?.public_key()?.address();
        source::list(&*source, &Lineage::of(wallet))?
    };
    for (id, why) in &list.rejected {
        output.warning(&text::printable(&format!("{id} is not a usable backup: {why}"), 500));
    }
    let rows = list.backups.iter().map(|backup| {
        let cluster = format!("{} ({})", backup.cluster_id, backup.cluster_name);
        let state = if backup.gaps.is_empty() { "complete" } else { "incomplete" };
        Vec::from([&backup.id, &cluster, state, &contents(backup)].map(|cell| text::printable(cell, 500)))
    });
    let table = text::table(&["ID", "CLUSTER", "STATE", "CONTENTS"], &Vec::from_iter(rows));
    output.answer(&json!(list), if list.backups.is_empty() { "no backups" } else { &table });
    Ok(())
}

pub fn verify(args: &VerifyArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    if let Some((path, wallet)) = args.choice.archive() {
        let (files, _) = super::open_registry(path, &archive::read(path)?, &Wallet::find(wallet)?)?;
        let (path, names) = (path.display().to_string(), Vec::from_iter(files.keys().map(String::as_str)));
        let held = text::printable(&names.join(", "), 2000);
        let said = format!("{path} is an intact registry backup, without the data of services: {held}");
        output.answer(&json!({ "file": path, "files": names }), &said);
        return Ok(());
    }
    let summary = read_whole(&args.choice.choose(connection, None)?, output)?;
    output.answer(&json!(summary), &format!("backup {} is intact: {}", summary.id, contents(&summary)));
    check_complete(&summary, output)
}

/// Decrypts everything, and checks every hash.
pub fn read_whole(chosen: &Chosen, output: &Output) -> Result<Summary, Failure> {
    let (identity, backup, source) = (chosen.identity()?, &chosen.backup, &*chosen.source);
    let mut meter = Meter::new(output, "verified");
    let mut check = || {
        for part in &backup.manifest.parts {
            if part.format == pins::FORMAT {
                backup.for_each_pin(source, &identity, &chosen.read(&identity, part)?, |pin, content| {
                    let drained = content.map_or(Ok(()), |content| meter.drain(content));
                    drained.map_err(context(format!("the content of {}", pin.cid)))
                })?;
            } else {
                let opened = backup.open_part(source, &identity, part);
                opened.and_then(|input| meter.drain(input)).map_err(context(&part.name))?;
            }
        }
        backup.for_each_reference(source, &mut |_| {})
    };
    let summary = backup.summary();
    check().map_err(unreadable(&format!("cannot verify backup {}", summary.id)))?;
    Ok(summary)
}

pub fn identity(args: &IdentityArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let path = archive::new_path(Some(&args.output), "age")?;
    let identity = args.choice.choose(connection, None)?.identity()?;
    let recipient = identity.recipient().to_string();
    let text = Zeroizing::new(["# public key: ", &recipient, "\n", &identity.expose_text(), "\n"].concat());
    orama_files::create(&path, text.as_bytes(), 0o600)
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display())))?;
    let said = format!("{} decrypts every backup for {recipient}; keep it like a key", path.display());
    output.answer(&json!({ "file": path.display().to_string(), "recipient": recipient }), &said);
    Ok(())
}

pub fn prune(args: &PruneArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let (bucket, settings) = source::bucket(args.settings.as_ref(), connection)?;
    let lineage = Lineage::of(Wallet::find(&args.wallet)?.public_key()?.address());
    let cluster_id = match &args.from_cluster {
        Some(wanted) => source::newest(&source::list(&bucket, &lineage)?, Some(wanted))?.cluster_id.clone(),
        None => text::printable(&status(&connection.with_key()?)?.cluster_id, 64),
    };
    let retention @ Retention { keep_last, keep_days } =
        Retention { keep_last: settings.keep_last, keep_days: settings.keep_days };
    args.consent.ask_locally(&format!(
        "backups of cluster {cluster_id} older than {keep_days} days are deleted, except the newest {keep_last}; only a versioned bucket can undo that"
    ))?;
    let (now, mut deleted) = (jiff::Timestamp::now().as_second(), 0);
    let mut delete = |key: &str| {
        deleted += 1;
        if deleted % 1000 == 0 {
            output.progress(&format!("deleted {deleted} objects"));
        }
        bucket.delete(key)
    };
    let owner = lineage.owner(&bucket, &cluster_id);
    let pruned = orama_backup::prune(&bucket, &mut delete, (&owner, &cluster_id), retention, now);
    let pruned = pruned.map_err(unreadable("cannot prune"))?;
    bucket.versions_warning().iter().for_each(|warning| output.warning(warning));
    let said = format!(
        "deleted {} backups and the content of {} pins",
        pruned.backups.len(),
        pruned.content_objects
    );
    output.answer(&json!(pruned), &said);
    Ok(())
}
