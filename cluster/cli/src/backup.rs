//! `orama cluster backup` and `restore`: the registry, and this cluster's node and recovery files.

use std::path::{Path, PathBuf};

use clap::Args;
use orama_protocol::backup::{
    BACKUP_PATH, Backup, BackupRequest, CERTIFICATE_FILE, CONFIG_FILE, Cell, DUMP_FILE, Dump, KEY_FILE,
    RESTORE_PATH,
};
use orama_wallet::archive::Files;
use serde_json::json;

use crate::connection::Connection;
use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, Gateway};
use crate::node::file::{self, write_private};
use crate::output::Output;
use crate::wallet::{Wallet, WalletArgs};
use crate::{archive, audit, environment, suggest, text};

/// Extensions of the certificate and the API key that genesis writes beside a node file.
const BESIDE: [&str; 2] = ["crt", "key"];

#[derive(Args)]
pub struct BackupArgs {
    /// The file to create [default: orama-TIME.backup].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Back up the copy of the registry that the gateway made before its last update.
    #[arg(long)]
    before_update: bool,
    /// Back up only the registry; needs no wallet, so it suits a timer.
    #[arg(long, conflicts_with = "with")]
    registry_only: bool,
    /// Add a text file, such as a recovery file kept elsewhere or the WireGuard key of an external gateway.
    #[arg(long, value_name = "FILE")]
    with: Vec<PathBuf>,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Args)]
pub struct RestoreArgs {
    /// The backup file.
    file: PathBuf,
    /// Restore into a new data folder for an external gateway, instead of into a running gateway with an empty registry.
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn back_up(args: &BackupArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let path = archive::new_path(args.output.as_ref(), "backup")?;
    let wallet = (!args.registry_only).then(|| Wallet::find(&args.wallet)).transpose()?;
    let answer = gateway.post(BACKUP_PATH, &BackupRequest { before_update: args.before_update });
    let answer = answer.and_then(|body| gateway::decode(BACKUP_PATH, &body));
    let Backup { at, archive: mut sealed } =
        answer.map_err(|error| error.into_failure("cannot get a backup"))?;
    if let Some(wallet) = wallet {
        // Decrypting it now proves that it can be restored.
        let mut files = archive::open(&sealed, &wallet)?;
        files.retain(|name, _| [DUMP_FILE, CONFIG_FILE, CERTIFICATE_FILE, KEY_FILE].contains(&&**name));
        let dump = dump_in(&files)
            .ok_or_else(|| Failure::new(Exit::Failed, "cannot get a backup: the gateway sent no registry"))?;
        match audit::export(gateway, output) {
            Ok(log) => drop(files.insert("audit.jsonl".into(), log.into())),
            Err(failure) => output.warning(&format!("the backup has no audit log: {}", failure.what())),
        }
        let with = args.with.iter().map(|path| ("with", path.clone()));
        for (folder, path) in with.chain(files_of_cluster(&dump, output)) {
            let name = text::printable(&path.file_name().unwrap_or_default().to_string_lossy(), 255);
            let (name, content) = (format!("{folder}/{name}"), archive::read(&path)?);
            if files.get(&name).is_some_and(|other| **other != content) {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("cannot add {}: the backup already has {name}", path.display()),
                )
                .next("rename one of the two files"));
            }
            files.insert(name, content.into());
        }
        sealed = archive::seal(&wallet.public_key()?, &files)?;
    }
    write_private(&path, sealed.as_bytes())?;
    let path = path.display().to_string();
    output.answer(
        &json!({ "file": path, "at": at }),
        &format!(
            "{path} holds the registry of {} as of {}; store it outside the cluster",
            gateway.cluster(),
            text::printable(&at, 32)
        ),
    );
    Ok(())
}

/// The files of the nodes in this registry. A node's WireGuard key decides, not the folder or the node id: earlier
/// releases kept all clusters in one folder, and ids repeat between clusters.
fn files_of_cluster(dump: &Dump, output: &Output) -> Vec<(&'static str, PathBuf)> {
    let is_member = |key: String| {
        let mut cells = dump.tables.values().flatten().flatten().flatten();
        cells.any(|cell| matches!(cell, Cell::Text(text) if text.expose() == key))
    };
    let folders = environment::folders().into_iter();
    let folders = folders.flat_map(|(_, folder)| ["nodes", "recovery"].map(|kind| (kind, folder.join(kind))));
    let (mut own, mut others) = (Vec::new(), 0);
    for (kind, folder) in folders {
        // `--recovery` accepts any file name.
        for path in file::list_where(&folder, |extension| !BESIDE.iter().any(|known| extension == *known)) {
            match file::parse(&path) {
                Ok(node) if is_member(node.wireguard_public_key.to_string()) => {
                    let beside = BESIDE.map(|extension| path.with_extension(extension));
                    let paths = beside.into_iter().filter(|path| path.is_file()).chain([path]);
                    own.extend(paths.map(|path| (kind, path)));
                }
                Ok(_) => others += 1,
                Err(failure) => {
                    output.warning(&format!("{}; to back it up anyway, use --with", failure.what()))
                }
            }
        }
    }
    if others > 0 {
        output.progress(&format!(
            "leaving out {others} node or recovery files of nodes that are not in this cluster"
        ));
    }
    own
}

pub fn restore(args: &RestoreArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    if let Some(environment) =
        connection.target().ok().and_then(|target| target.environment).filter(|_| args.into.is_none())
    {
        connection.use_wallet_of(&environment);
    }
    let mut files = archive::open(&archive::read(&args.file)?, &Wallet::find(&args.wallet)?)?;
    let dump = dump_in(&files).ok_or_else(|| {
        Failure::new(Exit::Usage, format!("cannot restore {}: it is not a backup", args.file.display()))
            .next("open a bundle with `orama unpack FILE --into DIR`")
    })?;
    let consequence = "the gateway will not know nodes that joined after this backup, and keys withdrawn after it work again";
    let said = match &args.into {
        Some(folder) => {
            args.consent.ask_locally(consequence)?;
            let folder =
                std::path::absolute(folder).map_err(|error| Failure::because(Exit::Usage, &error))?;
            let config = moved(&files, &folder).ok_or_else(|| {
                Failure::new(
                    Exit::Usage,
                    "cannot restore into a folder: the backup is of a self-hosted cluster",
                )
                .next("omit --into to restore it to the cluster's gateways")
            })?;
            files.insert(CONFIG_FILE.into(), config.into());
            // Files that unlock nodes do not belong on a gateway.
            files.retain(|name, _| !name.contains('/'));
            archive::write_all(&files, &folder)?;
            format!(
                "bring up the mesh with the old host's WireGuard key, then: orama-gateway serve --config {}",
                suggest::quote(&folder.join(CONFIG_FILE).display().to_string())
            )
        }
        None => {
            let gateway = connection.with_key()?;
            args.consent.ask(consequence)?;
            gateway
                .post(RESTORE_PATH, &dump)
                .map_err(|error| error.into_failure("cannot restore the registry"))?;
            format!("the registry is restored; see `{}`", suggest::command(&["status"]))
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
