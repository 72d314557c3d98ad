//! `orama cluster backup` and `restore`: the gateways' registry, and the files on this machine that open nodes.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use orama_protocol::backup::{
    BACKUP_PATH, Backup, BackupRequest, CERTIFICATE_FILE, CONFIG_FILE, DUMP_FILE, Dump, KEY_FILE,
    RESTORE_PATH, RESUME_PATH,
};
use orama_wallet::archive::Files;
use serde_json::json;

use crate::connection::{Connection, config_folder};
use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, Gateway};
use crate::node::file::write_private;
use crate::output::Output;
use crate::wallet::{Wallet, WalletArgs};
use crate::{archive, audit, text};

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Writes the registry, the audit log and this machine's recovery files into a file that only the owner's wallet opens.
    ///
    /// The data of services is not in it.
    Backup(BackupArgs),
    /// Builds a gateway from a backup.
    Restore(RestoreArgs),
    /// Goes on with a restored registry although `orama status` says that it is out of date.
    Resume(Consent),
}

#[derive(Args)]
pub struct BackupArgs {
    /// A new file [default: orama-TIME.backup].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// The registry as the gateway kept it before the last update.
    #[arg(long)]
    before_update: bool,
    /// Needs no wallet: for a timer.
    #[arg(long, conflicts_with = "with")]
    registry_only: bool,
    /// Another text file: a recovery file that lies elsewhere, or the WireGuard key of a gateway's host.
    #[arg(long, value_name = "FILE")]
    with: Vec<PathBuf>,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Args)]
pub struct RestoreArgs {
    /// The backup.
    file: PathBuf,
    /// A new folder for a gateway on this host. Without it the backup goes to running gateways whose registry is empty.
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(command: ClusterCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        ClusterCommand::Backup(args) => back_up(&args, &connection.with_key()?, output),
        ClusterCommand::Restore(args) => restore(&args, connection, output),
        ClusterCommand::Resume(consent) => {
            consent.ask("nodes that joined after the backup are cut off and may never open again, and those that were revoked since are let in")?;
            let body = connection
                .with_key()?
                .post(RESUME_PATH, &json!({}))
                .map_err(|error| error.into_failure("cannot resume"))?;
            output.pass(&body, || "the restored registry leads the cluster now".into());
            Ok(())
        }
    }
}

fn back_up(args: &BackupArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let path = archive::new_path(args.output.as_ref(), "backup")?;
    let wallet = (!args.registry_only).then(|| Wallet::find(&args.wallet)).transpose()?;
    let answer = gateway.post(BACKUP_PATH, &BackupRequest { before_update: args.before_update });
    let answer = answer.and_then(|body| gateway::decode(BACKUP_PATH, &body));
    let Backup { at, archive: mut sealed } =
        answer.map_err(|error| error.into_failure("cannot get a backup"))?;
    if let Some(wallet) = wallet {
        // So it is known now that it opens, and not on the day when it is needed.
        let mut files = archive::open(&sealed, &wallet)?;
        files.retain(|name, _| [DUMP_FILE, CONFIG_FILE, CERTIFICATE_FILE, KEY_FILE].contains(&&**name));
        dump_in(&files)
            .ok_or_else(|| Failure::new(Exit::Failed, "there is no registry in what the gateway sent"))?;
        match audit::export(gateway, output) {
            Ok(log) => drop(files.insert("audit.jsonl".into(), log.into())),
            Err(failure) => output.progress(&format!("going on without the audit log: {}", failure.what())),
        }
        let mut kept: Vec<_> = args.with.iter().map(|path| ("with", path.clone())).collect();
        for folder in ["nodes", "recovery"] {
            let entries = config_folder()?.join(folder).read_dir().into_iter().flatten().flatten();
            kept.extend(entries.map(|entry| (folder, entry.path())).filter(|(_, path)| path.is_file()));
        }
        for (folder, path) in kept {
            let name = format!(
                "{folder}/{}",
                text::printable(&path.file_name().unwrap_or_default().to_string_lossy(), 255)
            );
            if files.insert(name.clone(), archive::read(&path)?.into()).is_some() {
                return Err(
                    Failure::new(Exit::Usage, format!("two files would be {name}")).next("rename one")
                );
            }
        }
        sealed = archive::seal(&wallet.public_key()?, &files)?;
    }
    write_private(&path, sealed.as_bytes())?;
    let path = path.display().to_string();
    output.answer(
        &json!({ "file": path, "at": at }),
        &format!("{path} has the registry as of {}; keep it away from the cluster", text::printable(&at, 32)),
    );
    Ok(())
}

fn restore(args: &RestoreArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let mut files = archive::open(&archive::read(&args.file)?, &Wallet::find(&args.wallet)?)?;
    let dump = dump_in(&files).ok_or_else(|| {
        Failure::new(Exit::Usage, format!("{} is no backup", args.file.display()))
            .next("`orama unpack` opens a bundle")
    })?;
    args.consent.ask("the gateway will not know nodes that joined after this backup, and keys that were withdrawn since work again")?;
    let said = match &args.into {
        Some(folder) => {
            let folder =
                std::path::absolute(folder).map_err(|error| Failure::because(Exit::Usage, &error))?;
            let config = moved(&files, &folder).ok_or_else(|| {
                Failure::new(Exit::Usage, "this backup is of the nodes' own gateways")
                    .next("leave out --into: it goes back to them")
            })?;
            files.insert(CONFIG_FILE.into(), config.into());
            // What opens nodes does not belong on a gateway.
            files.retain(|name, _| !name.contains('/'));
            archive::write_all(&files, &folder)?;
            format!(
                "bring up the mesh with the old host's WireGuard key, then: orama-gateway serve --config {}",
                folder.join(CONFIG_FILE).display()
            )
        }
        None => {
            connection
                .with_key()?
                .post(RESTORE_PATH, &dump)
                .map_err(|error| error.into_failure("cannot restore the registry"))?;
            "the registry is restored; see `orama status`".into()
        }
    };
    output.answer(&json!({ "status": "restored", "next": said }), &said);
    Ok(())
}

fn dump_in(files: &Files) -> Option<Dump> {
    serde_json::from_str(files.get(DUMP_FILE)?).ok()
}

/// The old configuration, with store and certificate in this folder.
fn moved(files: &Files, folder: &Path) -> Option<String> {
    let mut config: toml::Table = files.get(CONFIG_FILE)?.parse().ok()?;
    let entry =
        |key: &str, name: &str| (key.to_owned(), toml::Value::from(folder.join(name).display().to_string()));
    config.insert("store".into(), toml::Table::from_iter([entry("path", "gateway.db")]).into());
    config
        .get_mut("public")?
        .as_table_mut()?
        .extend([entry("certificate", CERTIFICATE_FILE), entry("key", KEY_FILE)]);
    Some(config.to_string())
}
