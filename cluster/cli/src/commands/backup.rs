//! `orama cluster backup` and `restore`: the registry, and this cluster's node and recovery files.
//! The submodules are `orama backup`, which covers the data of services.

mod commands;
mod create;
mod declarations;
mod images;
mod key;
mod last;
mod lineage;
mod read;
mod recovery;
mod restore;
mod revisions;
mod source;
mod takeover;

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_protocol::backup::{
    BACKUP_PATH, Backup, BackupRequest, CERTIFICATE_FILE, CONFIG_FILE, Cell, DUMP_FILE, Dump, KEY_FILE,
    RESTORE_PATH,
};
use orama_protocol::errors::ErrorCode;
use orama_wallet::archive::{Files, seal_for};
use orama_wallet::owner::Owner;
use serde_json::json;

pub use self::commands::{BackupCommand, run};
pub use self::key::replace_key;
pub use self::last::find_last;
pub use self::read::read_whole;
pub use self::source::SourceArgs;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file;
use crate::commands::audit;
use crate::commands::node::export;
use crate::failure::{Exit, Failure};
use crate::local::{self, config_folder, write_private};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::wallet::{SealingKey, Wallet, WalletArgs};
use crate::shared::{archive, backup_client, environment};
use crate::{suggest, text};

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
    /// Replace a damaged registry although it lists nodes. The owner signs this.
    #[arg(long, conflicts_with = "into")]
    replace: bool,
    /// The backup is of another cluster: add its credentials, alarm targets and stopped releases, and keep this cluster's nodes and keys.
    #[arg(long, conflicts_with_all = ["into", "replace"])]
    new_cluster: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn back_up(args: &BackupArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let target = connection.target()?;
    let gateway = &connection.open_with_key(&target)?;
    let path = archive::new_path(args.output.as_ref(), "backup")?;
    let wallet = (!args.registry_only).then(|| Wallet::find(&args.wallet)).transpose()?;
    let key = wallet.as_ref().map(|wallet| SealingKey::prove(wallet, None, output)).transpose()?;
    match key.iter().try_for_each(|key| key.register(gateway)) {
        // A backup needs only the role `operate`. The gateway keeps its key then, and the archive is opened below.
        Err(failure) if failure.exit == Exit::Unauthorized => {}
        other => other?,
    }
    if let Some(wallet) = &wallet {
        export::all_or_warn(gateway, target.environment.as_ref(), &|| Ok(wallet), output);
    }
    let answer = gateway.post(BACKUP_PATH, &BackupRequest { before_update: args.before_update });
    let answer = answer.and_then(|body| gateway::decode(BACKUP_PATH, &body));
    let Backup { at, archive: mut sealed } =
        answer.map_err(|error| error.into_failure("cannot get a backup"))?;
    if let Some((wallet, key)) = wallet.zip(key) {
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
        // Only successions that this wallet is part of, so that a gateway cannot add a reader.
        let successions = backup_client::status(gateway).ok().and_then(|status| status.successions);
        let owner =
            Owner::of(key.owner(), successions.as_deref()).ok().filter(|owner| owner.has(&key.owner()));
        sealed = seal_for(owner.as_ref(), key.recipient(), &files)
            .map_err(|error| Failure::because(Exit::Failed, &error))?;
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
        for path in local::list_where(&folder, |extension| !BESIDE.iter().any(|known| extension == *known)) {
            match node_file::parse(&path) {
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
    if archive::kind_of(&args.file) == Some(archive::FileKind::Tar) {
        let file = suggest::operand(&args.file);
        let restore = suggest::command(&["backup", "restore", "--file", &file]);
        let what = format!("cannot restore {file} with this command: it is not a registry backup");
        return Err(Failure::new(Exit::Usage, what).next(format!(
            "run `{restore}` for the data of services; add --only registry for the registry"
        )));
    }
    let text = archive::read(&args.file)?;
    let wallet = Wallet::find(&args.wallet)?;
    let (mut files, dump) = open_registry(&args.file, &text, &wallet)?;
    let consequence = if args.new_cluster { restore::TAKES_OVER } else { restore::REPLACES_REGISTRY };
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
            write_folder(&files, &folder)?;
            format!(
                "bring up the mesh with the old host's WireGuard key, then: orama-gateway serve --config {}",
                suggest::quote(&folder.join(CONFIG_FILE).display().to_string())
            )
        }
        None => {
            let gateway = connection.with_key()?;
            args.consent.ask(consequence)?;
            let mut how = String::new();
            if args.replace || args.new_cluster {
                let text = files[DUMP_FILE].as_bytes();
                let mut shared = None;
                if args.new_cluster {
                    let (mut dump, stage) = (takeover::parse(text)?, takeover::Stage::Staged);
                    takeover::take_over((&dump, &Default::default()), stage, &gateway, &wallet, output)?;
                    shared = Some(takeover::without_first_secret(&mut dump));
                }
                let text = shared.as_ref().map_or(text, |shared| shared);
                how = format!(" ({})", restore::registry(&gateway, &wallet, text, args.new_cluster, output)?);
            } else if !fill_registry(&gateway, &dump)? {
                how = " (by the run that was interrupted)".into();
            }
            format!("the registry is restored{how}; see `{}`", suggest::command(&["status"]))
        }
    };
    output.answer(&json!({ "status": "restored", "next": said }), &said);
    Ok(())
}

fn open_registry(path: &Path, text: &str, wallet: &Wallet) -> Result<(Files, Dump), Failure> {
    let files = archive::open(text, wallet)?;
    let dump = dump_in(&files).ok_or_else(|| {
        let file = suggest::operand(path);
        let unpack = suggest::local_command(&["unpack", &file, "--into", "DIR"]);
        Failure::new(Exit::Usage, format!("cannot use {file}: it is not a backup"))
            .next(format!("open a bundle with `{unpack}`"))
    })?;
    Ok((files, dump))
}

/// False if an earlier run has restored it without learning so. A file marks each run until it has its answer.
fn fill_registry(gateway: &Gateway, dump: &Dump) -> Result<bool, Failure> {
    let mark = config_folder().ok().map(|folder| folder.join("restoring").join(gateway.cluster_name()));
    let is_second_run = mark.as_ref().is_some_and(|mark| mark.exists());
    // A full disk must not prevent a restore.
    let _best_effort = mark.as_ref().map(|mark| write_private(mark, b""));
    let sent = gateway.post(RESTORE_PATH, dump);
    if !sent.as_ref().is_err_and(CallError::is_transient) {
        let _best_effort = mark.map(std::fs::remove_file);
    }
    match sent {
        Err(CallError::Status { code: ErrorCode::AlreadyRestored, .. }) if is_second_run => Ok(false),
        sent => sent.map(|_| true).map_err(|error| error.into_failure("cannot restore the registry")),
    }
}

/// The folder appears whole or not at all: with its configuration but no dump, a gateway would start an empty registry.
fn write_folder(files: &Files, folder: &PathBuf) -> Result<(), Failure> {
    let is_there = |name: &String| {
        orama_files::read_secret(&folder.join(name), files[name].len() as u64)
            .is_ok_and(|text| text == files[name])
    };
    // An interrupted run has written it, and no gateway has used it yet.
    if folder.read_dir().is_ok_and(|all| all.count() == files.len()) && files.keys().all(is_there) {
        return Ok(());
    }
    archive::new_path(Some(folder), "")?;
    let failed = |error| Failure::new(Exit::Failed, format!("cannot create {}: {error}", folder.display()));
    let parent = folder.parent().unwrap_or(Path::new("/"));
    orama_files::create_directory(parent, 0o700).map_err(failed)?;
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix(orama_files::TEMPORARY_PREFIX).permissions(Permissions::from_mode(0o700));
    let partial = builder.tempdir_in(parent).map_err(failed)?;
    for (name, text) in files {
        orama_files::create(&partial.path().join(name), text.as_bytes(), 0o600).map_err(failed)?;
    }
    std::fs::rename(partial.path(), folder).and_then(|()| File::open(parent)?.sync_all()).map_err(failed)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_cannot_be_written_whole_is_not_created() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("gateway");
        let file = |name: String| (name, String::from("text").into());
        let mut files =
            Files::from([file(CONFIG_FILE.into()), file("n".repeat(300)), file(DUMP_FILE.into())]);
        assert!(write_folder(&files, &folder).is_err());
        assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0);

        files.retain(|name, _| name.len() < 300);
        write_folder(&files, &folder).unwrap();
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 2);
        write_folder(&files, &folder).expect("the same again");
        std::fs::write(folder.join(DUMP_FILE), "else").unwrap();
        assert!(write_folder(&files, &folder).is_err(), "it holds something else");
    }
}
