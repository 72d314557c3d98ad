//! Finds a backup in a file or a bucket, verifies its manifest against the wallet, and unseals its identity.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use clap::Args;
use orama_backup::age::Identity;
use orama_backup::{Backup, Bucket, Catalog, Source, TarReader, context};
use orama_config::settings::backup::Backup as BucketSettings;
use orama_config::settings::{Settings, SettingsError};
use orama_protocol::backup::{BackupList, Part, Summary};
use orama_wallet::owner::Owner;
use ureq::tls::RootCerts;
use zeroize::Zeroizing;

use super::lineage::Lineage;
use crate::commands::config;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::archive::{FileKind, kind_of};
use crate::shared::backup_client::status;
use crate::shared::connection::Connection;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::{bounded, suggest, text};

const SETTINGS_LIMIT_BYTES: u64 = 256 * 1024;
const LATEST: &str = "latest";

#[derive(Args)]
pub struct SourceArgs {
    /// Read a file of `orama backup create --output FILE` instead of the cluster's bucket.
    #[arg(long, value_name = "FILE", conflicts_with = "settings")]
    file: Option<PathBuf>,
    /// Read the bucket in the [backup] section of this settings file, `-` for stdin. This needs no cluster.
    #[arg(long, value_name = "FILE")]
    settings: Option<PathBuf>,
}

#[derive(Args)]
pub struct ChoiceArgs {
    /// The backup's id, as `orama backup list` shows it.
    #[arg(default_value = LATEST)]
    id: String,
    #[command(flatten)]
    source: SourceArgs,
    /// Name or id of the cluster that made the backup, if it is not the selected one.
    #[arg(long, value_name = "CLUSTER")]
    pub from_cluster: Option<String>,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn unreadable(doing: &str) -> impl Fn(io::Error) -> Failure {
    move |error| {
        let (exit, next) = match error.kind() {
            ErrorKind::InvalidData => {
                (Exit::Failed, "use the owner's wallet, another copy or an earlier backup")
            }
            ErrorKind::NotFound => {
                (Exit::NotFound, "check the name, or choose another from `orama backup list`")
            }
            ErrorKind::PermissionDenied => (Exit::Unauthorized, "correct the credentials or permissions"),
            ErrorKind::NotConnected => (Exit::Unreachable, "check the bucket's endpoint, and try again"),
            ErrorKind::InvalidInput => (Exit::Usage, "correct it"),
            _ => (Exit::Failed, "remove the cause, then run the command again"),
        };
        Failure::new(exit, format!("{doing}: {}", text::printable(&orama_failure::chain(&error), 1000)))
            .next(next)
    }
}

/// The `[backup]` section of this file, or else of the cluster's settings.
pub fn bucket(file: Option<&PathBuf>, connection: &Connection) -> Result<(Bucket, BucketSettings), Failure> {
    let settings = match file {
        None => config::current(&connection.with_key()?)?,
        Some(path) => {
            let invalid = |error: &dyn std::error::Error| {
                let cause = text::printable(&orama_failure::chain(error), 1000);
                Failure::new(Exit::Usage, format!("cannot read {}: {cause}", path.display()))
                    .next("correct the file")
            };
            let text =
                bounded::read_secret_or_stdin(path, SETTINGS_LIMIT_BYTES).map_err(|error| invalid(&error))?;
            Settings::parse(&text).map_err(|error| match error {
                SettingsError::NoSecret(_) => invalid(&error)
                    .next("`orama config get` hides secrets; fill them in, or make a new key for the bucket"),
                _ => invalid(&error),
            })?
        }
    };
    let settings = settings.backup.ok_or_else(|| {
        Failure::new(Exit::Usage, "cannot find the bucket: the settings have no [backup] section")
            .next("name a settings file that has one with --settings FILE, or a backup with --file FILE")
    })?;
    let report = |notice: Option<String>| {
        notice.iter().for_each(|notice| Output::new(crate::output::wants_json()).progress(notice));
        Ok(())
    };
    let bucket = Bucket::new(&settings, RootCerts::PlatformVerifier, ureq::Proxy::try_from_env());
    Ok((bucket.map_err(unreadable("cannot use the bucket"))?.on_wait(report), settings))
}

impl SourceArgs {
    /// Reads this file, or else the cluster's bucket.
    pub fn of(file: Option<&Path>) -> Self {
        Self { file: file.map(Path::to_owned), settings: None }
    }

    pub fn is_the_clusters(&self) -> bool {
        self.file.is_none() && self.settings.is_none()
    }

    fn archive(&self) -> Option<&Path> {
        self.file.as_deref().filter(|path| kind_of(path) == Some(FileKind::Archive))
    }

    pub fn open(&self, connection: &Connection) -> Result<Box<dyn Source>, Failure> {
        if let Some(path) = self.archive() {
            let file = suggest::operand(path);
            let what = format!(
                "cannot use {file} here: it is a registry backup or a bundle, without the data of services"
            );
            let restore = suggest::command(&["cluster", "restore", &file]);
            let unpack = suggest::local_command(&["unpack", &file, "--into", "DIR"]);
            return Err(Failure::new(Exit::Usage, what)
                .next(format!("restore it with `{restore}`, or open it with `{unpack}`")));
        }
        Ok(match &self.file {
            Some(path) => Box::new(
                TarReader::open(path).map_err(unreadable(&format!("cannot read {}", path.display())))?,
            ),
            None => Box::new(bucket(self.settings.as_ref(), connection)?.0),
        })
    }
}

pub fn list(source: &dyn Source, lineage: &Lineage) -> Result<BackupList, Failure> {
    lineage.list(source).map_err(unreadable("cannot list the backups"))
}

pub fn is_cluster(summary: &Summary, wanted: &str) -> bool {
    summary.cluster_id == wanted || summary.cluster_name == wanted
}

/// The newest backup of the cluster that `wanted` names, or of the only cluster.
pub fn newest<'a>(list: &'a BackupList, wanted: Option<&str>) -> Result<&'a Summary, Failure> {
    let matching =
        Vec::from_iter(list.backups.iter().filter(|it| wanted.is_none_or(|wanted| is_cluster(it, wanted))));
    let newest =
        matching.last().filter(|last| matching.iter().all(|other| other.cluster_id == last.cluster_id));
    check_none_is_hidden(list, newest.copied())?;
    let clusters =
        BTreeSet::from_iter(list.backups.iter().map(|it| format!("{} ({})", it.cluster_id, it.cluster_name)));
    let clusters = text::printable(&Vec::from_iter(clusters).join(", "), 1000);
    newest.copied().ok_or_else(|| match clusters.is_empty() {
        true => Failure::new(Exit::NotFound, "cannot find a backup: there is none, or it is truncated")
            .next("check the file, or the bucket and prefix"),
        false => {
            Failure::new(Exit::Usage, format!("cannot choose a backup: they are of the clusters {clusters}"))
                .next("name one by its id with --from-cluster")
        }
    })
}

/// Fails if a backup after `newest` is damaged, since falling back to an older one would hide that.
pub fn check_none_is_hidden(list: &BackupList, newest: Option<&Summary>) -> Result<(), Failure> {
    let hides = |id: &String| match newest {
        Some(newest) => *id > newest.id && id.contains(&format!("-{:.8}-", newest.cluster_id)),
        None => list.backups.is_empty(),
    };
    let Some((id, why)) = list.rejected.iter().rfind(|(id, _)| hides(id)) else { return Ok(()) };
    Err(Failure::new(Exit::Failed, format!("cannot use the latest backup, {id}: {why}"))
        .next("use the owner's wallet, or name an earlier backup from `orama backup list`"))
}

/// A backup whose manifest is verified.
pub struct Chosen {
    pub source: Box<dyn Source>,
    pub backup: Backup,
    pub wallet: Wallet,
    lineage: Lineage,
}

impl ChoiceArgs {
    pub fn is_latest(&self) -> bool {
        self.id == LATEST
    }

    /// The file and the wallet's flags, if it is a file of `orama cluster backup`.
    pub fn archive(&self) -> Option<(&Path, &WalletArgs)> {
        Some((self.source.archive()?, &self.wallet))
    }

    /// `own` is the id of the selected cluster, if the command has one.
    pub fn choose(&self, connection: &Connection, own: Option<&str>) -> Result<Chosen, Failure> {
        let source = self.source.open(connection)?;
        let wallet = Wallet::find(&self.wallet)?;
        self.source.choose(source, wallet, (&self.id, self.from_cluster.as_deref()), connection, own)
    }
}

impl SourceArgs {
    /// The latest backup of the selected cluster.
    pub fn latest(&self, wallet: Wallet, connection: &Connection) -> Result<Chosen, Failure> {
        let own = status(&connection.with_key()?)?.cluster_id;
        self.choose(self.open(connection)?, wallet, (LATEST, Some(&own)), connection, None)
    }

    fn choose(
        &self,
        source: Box<dyn Source>,
        wallet: Wallet,
        (id, from_cluster): (&str, Option<&str>),
        connection: &Connection,
        own: Option<&str>,
    ) -> Result<Chosen, Failure> {
        let lineage = Lineage::of(wallet.address()?);
        let id = if id == LATEST {
            let list = list(&*source, &lineage)?;
            let wanted = match (from_cluster, own) {
                (Some(wanted), _) => Some(wanted.to_owned()),
                (None, _) if self.file.is_some() => None,
                (None, None) if self.is_the_clusters() => Some(status(&connection.with_key()?)?.cluster_id),
                // A registry that was lost has a new id, which no backup has.
                (None, own) => {
                    own.filter(|own| list.backups.iter().any(|it| it.cluster_id == *own)).map(str::to_owned)
                }
            };
            newest(&list, wanted.as_deref())?.id.clone()
        } else if id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            id.to_owned()
        } else {
            return Err(Failure::new(
                Exit::Usage,
                format!("{} is not a backup's id", text::printable(id, 200)),
            )
            .next("name a file with --file FILE"));
        };
        let backup = lineage.read(&*source, &id).map_err(unreadable(&format!("cannot use backup {id}")))?;
        Ok(Chosen { source, backup, wallet, lineage })
    }
}

impl Chosen {
    pub fn identity(&self) -> Result<Identity, Failure> {
        self.lineage.identity(&*self.source, &self.backup.key, &self.wallet)
    }

    /// The id of the cluster's newest backup in the same place, if the owner changed between this one and that.
    pub fn superseded_by(&self) -> Option<String> {
        let successions = |backup: &Backup| {
            backup
                .manifest
                .successions
                .as_deref()
                .and_then(|text| Owner::read(text).ok())
                .map_or(0, |it| it.number())
        };
        let (catalog, own) = (Catalog::read(&*self.source).ok()?, &self.backup);
        let later = catalog.ids().rev().take_while(|id| *id > own.manifest.id.as_str());
        let later = later.filter(|id| id.contains(&format!("-{:.8}-", own.key.cluster_id)));
        let mut later = later.filter_map(|id| self.lineage.read(&*self.source, id).ok());
        let newest = later.find(|backup| backup.key.cluster_id == own.key.cluster_id)?;
        (successions(&newest) > successions(own)).then_some(newest.manifest.id)
    }

    /// A part that is used whole, such as a list of pins. Its signed size bounds the memory.
    pub fn read(&self, identity: &Identity, part: &Part) -> io::Result<Zeroizing<Vec<u8>>> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(part.bytes.min(1 << 28) as usize + 1));
        let opened = self.backup.open_part(&*self.source, identity, part);
        opened.and_then(|mut input| input.read_to_end(&mut bytes)).map_err(context(&part.name))?;
        Ok(bytes)
    }
}
