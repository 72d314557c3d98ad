//! Resolves URL, certificate and credential together, so that one cluster's credential never goes to another.
//!
//! The cluster is selected by the first of: `--gateway`, `--env`, `ORAMA_GATEWAY`, the active environment.
//! Certificate and credential come from flags, then from that same source, then from sources for the same cluster.

use std::path::{Path, PathBuf};

use super::{Connection, no_gateway};
use crate::clients::gateway::{self, Gateway, Trust, url};
use crate::failure::{Exit, Failure};
use crate::local::{read_ca, read_key};
use crate::shared::environment::active::{self, Conflict};
use crate::shared::environment::session::Session;
use crate::shared::environment::{Environment, Exported, Settings};
use crate::{suggest, text};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Selector {
    GatewayFlag,
    EnvFlag,
    Variable,
    Active,
}

impl Selector {
    pub fn name(self) -> &'static str {
        match self {
            Self::GatewayFlag => "--gateway",
            Self::EnvFlag => "--env",
            Self::Variable => "ORAMA_GATEWAY",
            Self::Active => "orama env use",
        }
    }
}

/// One cluster, and how to authenticate to it.
pub struct Target {
    pub urls: String,
    pub selector: Selector,
    /// None if no environment is for this cluster.
    pub environment: Option<Environment>,
    pub ca: Option<PathBuf>,
    pub api_key_file: Option<PathBuf>,
    /// If present, it is used instead of `ca` and `api_key_file`.
    session: Option<Session>,
    /// The environment has a credential, but the URL is not known to be its cluster's.
    pub is_withheld: bool,
}

impl Connection {
    pub fn target(&self) -> Result<Target, Failure> {
        let (exported, all) = (Exported::read(), Environment::all());
        let mut target = self.select(&exported, &all)?;
        let exported = if self.may_use(&exported, &target, &all) { exported } else { Exported::default() };
        let environment = target.environment.as_ref();
        let Settings { ca, api_key_file, .. } =
            environment.map(|found| found.settings.clone()).unwrap_or_default();
        let own_session = environment.and_then(|found| found.session.as_ref());
        let (ca, key, preferred) = match target.selector {
            Selector::EnvFlag | Selector::Active if api_key_file.is_some() || own_session.is_some() => {
                (ca.or(exported.ca), api_key_file, None)
            }
            Selector::EnvFlag | Selector::Active => (ca.or(exported.ca), None, exported.api_key_file),
            Selector::GatewayFlag | Selector::Variable => {
                (exported.ca.or(ca), api_key_file, exported.api_key_file)
            }
        };
        let preferred = self.api_key_file.clone().or(preferred);
        let shared = || {
            all.iter()
                .filter_map(|other| other.session.as_ref())
                .find(|session| url::overlap(&session.gateway, &target.urls))
        };
        let session = match (&preferred, &key) {
            (Some(_), _) => None,
            (None, Some(_)) => own_session.filter(|session| session.is_valid()),
            (None, None) => own_session.or_else(shared),
        };
        target.session = session.cloned();
        (target.ca, target.api_key_file) = (self.ca.clone().or(ca), preferred.or(key));
        if self.api_key_file.is_none() && !target.may_get_credential() {
            target.is_withheld = target.session.take().is_some() | target.api_key_file.take().is_some();
        }
        if let (None, Some(key)) = (&self.gateway, &self.api_key_file)
            && let Some(owner) = other_owner(key, &target.urls, target.pin().as_deref(), &all)
        {
            let what = format!(
                "cannot use {} for {}: it is the key of environment {owner}",
                key.display(),
                target.label()
            );
            return Err(Failure::new(Exit::Usage, what)
                .next("select the key's cluster with --env, or give another key"));
        }
        Ok(target)
    }

    fn select(&self, exported: &Exported, all: &[Environment]) -> Result<Target, Failure> {
        let serving = |urls: &str| {
            let same_url = exported.gateway.as_ref().is_some_and(|theirs| url::overlap(theirs, urls));
            let ca = self.ca.as_ref().or(exported.ca.as_ref().filter(|_| same_url));
            let certificate = ca.and_then(|path| read_ca(path).ok());
            all.iter().find(|environment| environment.serves(urls, certificate.as_deref())).cloned()
        };
        let (selector, urls, environment) = match (&self.env, &self.gateway, &exported.gateway) {
            (Some(name), Some(urls), _) => {
                let environment = Environment::named(name)?;
                if let Some(other) = serving(urls).filter(|_| !environment.serves(urls, None)) {
                    environment.check_serves(urls, other.pin().as_deref())?;
                }
                (Selector::EnvFlag, urls.clone(), Some(environment))
            }
            (Some(name), None, theirs) => {
                let environment = Environment::named(name)?;
                // A profile may hold only a key, and leave the URL to the variable.
                let urls = environment.urls().or(theirs.as_deref().filter(|_| environment.is_profile));
                (Selector::EnvFlag, urls.ok_or_else(|| unfinished(name))?.to_owned(), Some(environment))
            }
            (None, Some(urls), _) => (Selector::GatewayFlag, urls.clone(), serving(urls)),
            (None, None, Some(urls)) => (Selector::Variable, urls.clone(), serving(urls)),
            (None, None, None) => {
                let environment = active::environment()?.ok_or_else(no_gateway)?;
                let urls = environment.urls().ok_or_else(|| unfinished(&environment.name))?;
                (Selector::Active, urls.to_owned(), Some(environment))
            }
        };
        Ok(Target {
            urls,
            selector,
            environment,
            ca: None,
            api_key_file: None,
            session: None,
            is_withheld: false,
        })
    }

    /// The URLs to sign in at, and a CA file that was given for exactly those. `named` may be a new environment.
    pub fn login_target(&self, named: Option<&Environment>) -> Result<(String, Option<PathBuf>), Failure> {
        let exported = Exported::read();
        let selected = named.is_some() || self.gateway.is_some() || exported.gateway.is_some();
        let environment =
            if selected { named.cloned() } else { active::environment()?.or_else(only_environment) };
        let own = environment.as_ref().and_then(Environment::urls);
        let urls = self.gateway.as_deref().or(own).or(exported.gateway.as_deref()).ok_or_else(no_gateway)?;
        let is_theirs = exported.gateway.as_ref().map_or(selected, |theirs| url::overlap(theirs, urls));
        let own = environment.as_ref().filter(|found| found.check_serves(urls, None).is_ok());
        let ca = self.ca.clone().or(own.and_then(|found| found.settings.ca.clone()));
        let checked = url::each(urls).map(url::check).collect::<Result<Vec<_>, _>>()?;
        Ok((checked.join(","), ca.or(exported.ca.filter(|_| is_theirs))))
    }

    /// Whether `ORAMA_CA` and `ORAMA_API_KEY_FILE` are for the target's cluster.
    fn may_use(&self, exported: &Exported, target: &Target, all: &[Environment]) -> bool {
        let environment = target.environment.as_ref();
        let certificate = exported.certificate();
        // An unknown URL may be another node of the same self-hosted cluster. If not, the pin stops the key.
        let is_pinned = || {
            environment.is_none()
                && self.ca.is_none()
                && certificate.as_deref().and_then(gateway::pin).is_some()
        };
        // Whatever the URL in the variable says, an environment's key is for that environment's cluster.
        let is_foreign = |pin: Option<&str>| {
            exported
                .api_key_file
                .as_ref()
                .is_some_and(|key| other_owner(key, &target.urls, pin, all).is_some())
        };
        let pin = if is_pinned() { certificate.clone() } else { target.pin() };
        if is_foreign(pin.as_deref()) {
            return false;
        }
        let Some(theirs) = &exported.gateway else {
            // They name no cluster, so they complete only `--gateway` and handwritten profiles.
            let completes = self.gateway.is_some() || environment.is_some_and(|found| found.is_profile);
            let own_ca = environment.and_then(|found| read_ca(found.settings.ca.as_ref()?).ok());
            let other_ca =
                own_ca.zip(certificate.as_ref()).is_some_and(|(own, theirs)| own.trim() != theirs.trim());
            return completes && !other_ca;
        };
        match environment.filter(|found| found.urls().is_some()) {
            _ if target.selector == Selector::Variable => true,
            Some(found) if target.selector == Selector::EnvFlag => {
                found.serves(theirs, certificate.as_deref())
            }
            _ if url::overlap(theirs, &target.urls) => true,
            Some(found) => found.serves(theirs, certificate.as_deref()),
            None => is_pinned(),
        }
    }
}

/// The environment that this key file belongs to, unless it also belongs to one of the cluster with these URLs and pin.
fn other_owner<'a>(key: &Path, urls: &str, pin: Option<&str>, all: &'a [Environment]) -> Option<&'a str> {
    let key = key.canonicalize().ok()?;
    let owns = |environment: &&Environment| {
        let theirs = environment.settings.api_key_file.as_ref().and_then(|path| path.canonicalize().ok());
        environment.urls().is_some() && theirs.as_ref() == Some(&key)
    };
    let owners: Vec<&Environment> = all.iter().filter(owns).collect();
    let foreign = !owners.iter().any(|owner| owner.serves(urls, pin));
    owners.first().filter(|_| foreign).map(|owner| owner.name.as_str())
}

/// A sign-in changes nothing in a cluster, so it needs no active environment if there is no choice.
fn only_environment() -> Option<Environment> {
    let mut all = Environment::each();
    all.pop()?.ok().filter(|_| all.is_empty())
}

fn unfinished(name: &str) -> Failure {
    let add = suggest::local_command(&["env", "add", name, "URL"]);
    Failure::new(Exit::Usage, format!("no gateway is given: environment {name} has none yet"))
        .next(format!("finish its genesis with `orama node adopt FILE`, or set one with `{add}`"))
}

impl Target {
    /// Such as `devnet (https://192.0.2.1)`.
    pub fn label(&self) -> String {
        let url = text::printable(url::first(&self.urls), 300);
        match &self.environment {
            Some(environment) => format!("{} ({url})", environment.name),
            None => url,
        }
    }

    fn pin(&self) -> Option<String> {
        self.environment.as_ref()?.pin()
    }

    /// Whether the URL is one of the environment's, or only a gateway with its certificate can receive the credential.
    fn may_get_credential(&self) -> bool {
        let Some(environment) = self.environment.as_ref().filter(|found| found.urls().is_some()) else {
            return true;
        };
        let trusted = match (&self.session, &self.ca) {
            (Some(session), _) => Some(session.certificate.clone()),
            (None, Some(path)) => read_ca(path).ok(),
            (None, None) => self.pin(),
        };
        let pin = |pem: Option<String>| gateway::pin(&pem?);
        let is_pinned = pin(trusted).is_some_and(|trusted| Some(trusted) == pin(self.pin()));
        // A session trusts nothing but its gateway's certificate, which plain HTTP does not show.
        let is_tls = url::check(&self.urls).is_ok_and(|url| url.to_ascii_lowercase().starts_with("https:"));
        is_pinned || (self.session.is_some() && is_tls) || environment.serves(&self.urls, None)
    }

    pub fn conflict(&self) -> Option<Conflict> {
        (self.selector == Selector::Variable).then(active::conflict).flatten()
    }

    /// The gateway, with a credential if there is one.
    pub fn open(&self, connection: &Connection) -> Result<Gateway, Failure> {
        if let Some(environment) = &self.environment {
            connection.use_wallet_of(environment);
            if self.selector == Selector::Active {
                connection.choose(environment);
            }
        }
        let gateway = match &self.session {
            Some(session) => session.open(&self.urls)?,
            None => {
                let ca = self.ca.as_deref().map(read_ca).transpose()?;
                let ca = ca.or_else(|| self.environment.as_ref()?.pin());
                let trust = ca.map_or(Trust::System, |pem| Trust::Only(pem.into_bytes()));
                Gateway::new(&self.urls, trust, self.api_key_file.as_deref().map(read_key).transpose()?)?
            }
        };
        let conflict = self.conflict();
        if let Some(conflict) = &conflict {
            crate::output::warn(&conflict.text);
        }
        let ambiguity = conflict.filter(|conflict| conflict.blocks_changes).map(|conflict| conflict.text);
        Ok(gateway.selected_as(self.label(), ambiguity))
    }
}
