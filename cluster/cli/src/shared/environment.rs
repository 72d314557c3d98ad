//! Environments: a name for one cluster, with its gateway URLs, certificate, credential, wallet and node files.
//!
//! Each has a folder, `env/NAME` in the configuration folder; `default` uses the configuration folder itself, where
//! release 0.6 looks. Commands on different environments never write the same settings file.

pub mod active;
mod exported;
mod profiles;
pub mod session;

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use orama_protocol::cluster::{CLUSTER_NAME_RULE, is_cluster_name};
use orama_wallet::Address;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::exported::Exported;
use self::session::Session;
use crate::clients::gateway::{self, url};
use crate::clients::node_file::NodeFiles;
use crate::failure::{Exit, Failure};
use crate::local::{config_folder, read_ca, write_private};
use crate::output::Output;
use crate::suggest;

/// The name of the first environment that is created without `--env`.
pub const DEFAULT: &str = "default";
pub const SETTINGS_FILE: &str = "environment.toml";
/// Enough for 250 URLs and a certificate.
const LIMIT_BYTES: u64 = 64 * 1024;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Settings {
    /// Comma-separated URLs. Absent between genesis and adoption.
    pub gateway: Option<String>,
    pub ca: Option<PathBuf>,
    /// The certificate of a self-hosted cluster as `login` verified it, in PEM.
    pub certificate: Option<String>,
    pub api_key_file: Option<PathBuf>,
    pub description: Option<String>,
    /// The wallet to use if no flag or variable names one.
    pub keystore: Option<PathBuf>,
    pub password_file: Option<PathBuf>,
    /// A wallet of another kind. A keystore stays in its own field, where release 0.6 looks.
    pub signer: Option<WalletChoice>,
}

/// Where a wallet is.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WalletChoice {
    Keystore(PathBuf),
    Program(PathBuf),
    Desktop,
    External(Address),
}

impl Settings {
    pub fn wallet(&self) -> Option<WalletChoice> {
        self.keystore.clone().map(WalletChoice::Keystore).or_else(|| self.signer.clone())
    }

    /// Fills what is absent here from `other`.
    pub fn or(self, other: Self) -> Self {
        Self {
            gateway: self.gateway.or(other.gateway),
            ca: self.ca.or(other.ca),
            certificate: self.certificate.or(other.certificate),
            api_key_file: self.api_key_file.or(other.api_key_file),
            description: self.description.or(other.description),
            keystore: self.keystore.or(other.keystore),
            password_file: self.password_file.or(other.password_file),
            signer: self.signer.or(other.signer),
        }
    }

    fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.ca, &mut self.api_key_file, &mut self.keystore, &mut self.password_file]
            .into_iter()
            .flatten()
    }
}

#[derive(Clone)]
pub struct Environment {
    pub name: String,
    pub folder: PathBuf,
    pub settings: Settings,
    pub session: Option<Session>,
    /// Whether config.toml defines it. The CLI never writes that file.
    pub is_profile: bool,
}

impl Environment {
    /// One without settings, whether or not the name is in use.
    pub fn blank(name: &str) -> Result<Self, Failure> {
        let folder = match name {
            DEFAULT => config_folder()?,
            _ if is_cluster_name(name) => config_folder()?.join("env").join(name),
            // A profile may have any name, such as `../x`.
            _ => config_folder()?
                .join("env")
                .join(format!("+{}", base16ct::lower::encode_string(name.as_bytes()))),
        };
        Ok(Self {
            name: name.to_owned(),
            folder,
            settings: Settings::default(),
            session: None,
            is_profile: false,
        })
    }

    /// The profile, then the saved settings, then the sign-in: each counts only if it is for the same gateway.
    pub fn find(name: &str) -> Result<Option<Self>, Failure> {
        Self::load(name, profiles::handwritten()?.remove(name))
    }

    fn load(name: &str, profile: Option<Settings>) -> Result<Option<Self>, Failure> {
        let mut found = Self { is_profile: profile.is_some(), ..Self::blank(name)? };
        let (saved, session) = (found.saved()?, Session::read(&found.folder)?);
        let layers: Vec<Settings> = match (profile, saved) {
            (None, None) if session.is_none() => profiles::imported().remove(name).into_iter().collect(),
            (profile, saved) => profile.into_iter().chain(saved).collect(),
        };
        if layers.is_empty() && session.is_none() {
            return Ok(None);
        }
        for layer in layers {
            if layer.gateway.as_ref().is_none_or(|urls| found.may_serve(urls)) {
                found.settings = found.settings.or(layer);
            }
        }
        found.session = session.filter(|session| found.may_serve(&session.gateway));
        Ok(Some(found))
    }

    pub fn named(name: &str) -> Result<Self, Failure> {
        Self::find(name)?.ok_or_else(|| {
            let known = Self::names();
            let add = "add it with `orama env add NAME URL`, or as a profile in config.toml";
            let what = format!("there is no environment {name:?}");
            match Vec::from_iter(known).join(", ") {
                known if known.is_empty() => Failure::new(Exit::Usage, what).next(add),
                known => Failure::new(Exit::NotFound, what).next(format!("choose one of: {known}; or {add}")),
            }
        })
    }

    /// For a command that creates the environment if necessary.
    pub fn named_or_new(name: &str) -> Result<Self, Failure> {
        match Self::find(name)? {
            Some(found) => Ok(found),
            None if is_cluster_name(name) => Self::blank(name),
            None => Err(Failure::new(Exit::Usage, format!("cannot name an environment {name:?}"))
                .next(CLUSTER_NAME_RULE)),
        }
    }

    /// A new one: `default` if no other cluster has files there, else `hint` or `hint-2`, `hint-3`...
    pub fn unused(hint: &str, certificate: Option<&str>) -> Result<Self, Failure> {
        let hint = if is_cluster_name(hint) { format!("{hint:.28}") } else { "cluster".to_owned() };
        let numbered = (2..1000).map(|number| format!("{hint}-{number}"));
        for name in [DEFAULT.to_owned(), hint.clone()].into_iter().chain(numbered) {
            let blank = Self::blank(&name)?;
            if matches!(Self::find(&name), Ok(None)) && !blank.node_files().has_other_cluster(certificate) {
                return Ok(blank);
            }
        }
        Err(Failure::new(Exit::Usage, "cannot find an unused environment name").next("give --env NAME"))
    }

    /// The one in whose folder this node or recovery file is, even if it has no saved settings.
    pub fn holding(file: &Path) -> Option<Self> {
        let folder = file.canonicalize().ok()?.parent()?.parent()?.to_owned();
        let (name, _) =
            folders().into_iter().find(|(_, path)| path.canonicalize().is_ok_and(|path| path == folder))?;
        Self::named_or_new(&name).ok()
    }

    fn names() -> BTreeSet<String> {
        let saved = folders().into_iter().map(|(name, _)| name);
        let saved = saved.filter(|name| !matches!(Self::load(name, None), Ok(None)));
        let profiles = profiles::handwritten().unwrap_or_default().into_keys();
        saved.chain(profiles).chain(profiles::imported().into_keys()).collect()
    }

    /// Every environment, or why it cannot be read.
    pub fn each() -> Vec<Result<Self, Failure>> {
        let (mut profiles, mut all) = match profiles::handwritten() {
            Ok(profiles) => (profiles, Vec::new()),
            Err(failure) => (Default::default(), vec![Err(failure)]),
        };
        all.extend(
            Self::names().iter().filter_map(|name| Self::load(name, profiles.remove(name)).transpose()),
        );
        all
    }

    /// The readable ones, the active one first: a damaged file must not block work on another cluster.
    pub fn all() -> Vec<Self> {
        let active = active::name().ok();
        let mut all: Vec<Self> = Self::each().into_iter().flatten().collect();
        all.sort_by_key(|environment| Some(&environment.name) != active.as_ref());
        all
    }

    /// Many clusters would share the name `default`, so theirs stays the unique one that the gateway derives.
    pub fn has_distinct_name(&self) -> bool {
        self.name != DEFAULT
    }

    pub fn node_files(&self) -> NodeFiles {
        NodeFiles::at(&self.folder.join("nodes"))
    }

    /// Adds a new node's gateway, so that the environment survives the loss of the genesis node.
    pub fn add_gateway(&self, ip: Ipv4Addr, output: &Output) {
        let saved = self.save(|saved| {
            saved.gateway = saved.gateway.take().or(self.urls().map(String::from));
            saved.gateway.iter_mut().for_each(|urls| url::add_node(urls, ip));
        });
        if let Err(failure) = saved {
            output.warning(failure.what());
        }
    }

    pub fn urls(&self) -> Option<&str> {
        self.settings.gateway.as_deref().or(self.session.as_ref().map(|session| &*session.gateway))
    }

    fn may_serve(&self, urls: &str) -> bool {
        self.settings.gateway.as_ref().is_none_or(|own| url::overlap(own, urls))
    }

    /// The certificate that identifies a self-hosted cluster.
    pub fn pin(&self) -> Option<String> {
        let from_file = self.settings.ca.as_deref().and_then(|path| read_ca(path).ok());
        let signed_in = self.session.as_ref().map(|session| session.certificate.clone());
        [from_file, self.settings.certificate.clone(), signed_in]
            .into_iter()
            .flatten()
            .find(|pem| gateway::pin(pem).is_some())
    }

    /// Whether it is for this cluster. Pins decide if both sides have one, as addresses get reused; else URLs do.
    pub fn serves(&self, urls: &str, certificate: Option<&str>) -> bool {
        if let Some(theirs) = certificate.and_then(gateway::pin)
            && let Some(ours) = self.pin()
        {
            return gateway::pin(&ours) == Some(theirs);
        }
        let signed_in = self.session.iter().map(|session| &session.gateway);
        self.settings.gateway.iter().chain(signed_in).any(|own| url::overlap(own, urls))
    }

    /// Refuses to point an environment at a second cluster, which would inherit the first one's credential.
    pub fn check_serves(&self, urls: &str, certificate: Option<&str>) -> Result<(), Failure> {
        if self.urls().is_none() || self.serves(urls, certificate) { Ok(()) } else { Err(self.taken()) }
    }

    pub fn taken(&self) -> Failure {
        let at = self.urls().map(|urls| format!(", at {}", url::first(urls))).unwrap_or_default();
        let remove = suggest::local_command(&["env", "remove", &self.name]);
        Failure::new(Exit::Usage, format!("environment {} belongs to another cluster{at}", self.name))
            .next(format!("choose another name, or remove it first: {remove}"))
    }

    fn saved(&self) -> Result<Option<Settings>, Failure> {
        let mut saved: Option<Settings> = read_toml(&self.folder.join(SETTINGS_FILE))?;
        for path in saved.iter_mut().flat_map(Settings::paths) {
            *path = self.folder.join(&*path);
            if let Some(copied) = copied(path) {
                *path = copied;
            }
        }
        Ok(saved)
    }

    /// Changes or creates the saved settings.
    pub fn save(&self, change: impl FnOnce(&mut Settings)) -> Result<(), Failure> {
        let mut settings = self.saved()?.unwrap_or_default();
        change(&mut settings);
        for path in settings.paths() {
            // Relative inside the folder, so that the folder can be copied to another machine.
            *path = match path.strip_prefix(&self.folder) {
                Ok(inside) => inside.to_owned(),
                Err(_) => {
                    std::path::absolute(&*path).map_err(|error| Failure::because(Exit::Usage, &error))?
                }
            };
        }
        write_toml(&self.folder.join(SETTINGS_FILE), &settings)
    }
}

/// If `path` is missing and points into another machine's configuration folder, finds the same file in this
/// machine's folder, which may have been copied from there.
fn copied(path: &Path) -> Option<PathBuf> {
    let own = config_folder().ok().filter(|_| matches!(path.try_exists(), Ok(false) | Err(_)))?;
    let former = path
        .ancestors()
        .skip(1)
        .filter(|folder| folder.file_name() == own.file_name() && !folder.starts_with(&own));
    former.filter_map(|folder| Some(own.join(path.strip_prefix(folder).ok()?))).find(|path| path.is_file())
}

/// Every folder that may hold node files, with its name; also those of removed environments.
pub fn folders() -> Vec<(String, PathBuf)> {
    let Ok(top) = config_folder() else { return Vec::new() };
    let entries = top.join("env").read_dir().into_iter().flatten().flatten();
    let mut all: Vec<_> =
        entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path())).collect();
    all.sort();
    all.insert(0, (DEFAULT.to_owned(), top));
    all
}

/// None if there is no such file.
pub fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Failure> {
    let unreadable = |why: String| {
        Failure::new(Exit::Usage, format!("cannot read {}: {why}", path.display()))
            .next("correct or delete the file")
    };
    let text = match orama_files::read_secret(path, LIMIT_BYTES) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        text => text.map_err(|error| unreadable(error.to_string()))?,
    };
    toml::from_str(&text).map(Some).map_err(|error| {
        // The full error quotes the line, which may hold a credential.
        let line = error.span().map_or(1, |span| text[..span.start].matches('\n').count() + 1);
        unreadable(format!("line {line}: {}", error.message()))
    })
}

pub fn write_toml(path: &Path, content: &impl Serialize) -> Result<(), Failure> {
    let text = toml::to_string(content).map_err(|error| Failure::because(Exit::Failed, &error))?;
    write_private(path, zeroize::Zeroizing::new(text).as_bytes())
}

/// Returns whether the file existed.
pub fn remove_file(path: &Path) -> Result<bool, Failure> {
    match std::fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Failure::new(Exit::Failed, format!("cannot remove {}: {error}", path.display()))),
    }
}
