//! The flags that select a cluster, and its gateway with a credential. `target` holds the rules.
//! An API key is read only from a file, never from an argument or a variable.

mod target;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;

pub use self::target::Target;
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::shared::environment::{Environment, Exported, active};
use crate::suggest;

/// The help heading of these flags.
pub const HEADING: &str = "Gateway";

static THIS_RUN: OnceLock<Connection> = OnceLock::new();

#[derive(Args, Clone, Default)]
pub struct Connection {
    /// Gateway URL or host name, such as https://gateway.example.com [env: ORAMA_GATEWAY].
    #[arg(long, global = true, value_name = "URL", help_heading = HEADING)]
    pub gateway: Option<String>,
    /// PEM file with the gateway's CA certificate [env: ORAMA_CA; default: the system's CAs].
    #[arg(long, global = true, value_name = "FILE", help_heading = HEADING)]
    pub ca: Option<PathBuf>,
    /// File that contains the API key [env: ORAMA_API_KEY_FILE].
    #[arg(long, global = true, value_name = "FILE", help_heading = HEADING)]
    pub api_key_file: Option<PathBuf>,
    /// Environment to use instead of the active one; genesis and login create it.
    #[arg(long, global = true, value_name = "NAME", help_heading = HEADING)]
    pub env: Option<String>,
    /// The environment that this run chose without `--env`.
    #[arg(skip)]
    chosen: OnceLock<String>,
    /// The environment that this run works on, once a command has said so; see [`wallet_environment`].
    #[arg(skip)]
    wallet: OnceLock<Option<Environment>>,
}

impl Connection {
    /// Makes these flags known to confirmations and suggested commands.
    pub fn install(self) -> &'static Self {
        suggest::set_cluster_flags(self.flags());
        THIS_RUN.get_or_init(|| self)
    }

    /// As if `--env NAME` were the only flag.
    pub fn to_environment(name: String) -> Self {
        Self { env: Some(name), ..Self::default() }
    }

    pub fn of_this_run() -> Option<&'static Self> {
        THIS_RUN.get()
    }

    /// The environment of the cluster that this run's flags select.
    pub fn selected_environment() -> Option<Environment> {
        Self::of_this_run()?.target().ok()?.environment
    }

    /// From now on suggested commands name this environment, as the active one may change before they are run.
    pub fn choose(&self, environment: &Environment) {
        self.chosen.get_or_init(|| environment.name.clone());
        if let Some(installed) = Self::of_this_run() {
            suggest::set_cluster_flags(installed.flags());
        }
    }

    /// The first of these three calls counts.
    pub fn use_wallet_of(&self, environment: &Environment) {
        self.wallet.get_or_init(|| Some(environment.clone()));
    }

    /// For work on a release or on another cluster: only `--env` selects an environment's wallet.
    pub fn ignore_active_wallet(&self) {
        if self.env.is_none() {
            self.wallet.get_or_init(|| None);
        }
    }

    /// For work on a node or recovery file: the wallet of the environment in whose folder it is.
    pub fn use_wallet_beside(&self, file: &Path) {
        match Environment::holding(file) {
            Some(environment) if environment.settings.wallet().is_some() => self.use_wallet_of(&environment),
            Some(_) if !self.names_gateway() => self.ignore_active_wallet(),
            Some(_) | None => {}
        }
    }

    fn names_gateway(&self) -> bool {
        self.gateway.is_some() || Exported::read().gateway.is_some()
    }

    /// The arguments that select the same cluster again.
    fn flags(&self) -> Vec<String> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let flags = [
            ("--env", self.env.clone().or_else(|| self.chosen.get().cloned())),
            ("--gateway", self.gateway.clone()),
            ("--ca", path(&self.ca)),
            ("--api-key-file", path(&self.api_key_file)),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect()
    }

    /// The gateway, with a credential.
    pub fn with_key(&self) -> Result<Gateway, Failure> {
        self.open_with_key(&self.target()?)
    }

    pub fn open_with_key(&self, target: &Target) -> Result<Gateway, Failure> {
        let gateway = target.open(self)?;
        if gateway.has_key() {
            return Ok(gateway);
        }
        // The request is still made, as `--gateway` has always won over the environment's URL.
        if target.is_withheld {
            crate::output::warn(&format!(
                "no credential is sent to {}: this URL is not known to be that cluster's; if it is, give --api-key-file FILE",
                target.label()
            ));
            return Ok(gateway);
        }
        let ignored = match Exported::read().api_key_file {
            Some(_) => "; ORAMA_API_KEY_FILE was not used, as it may belong to another cluster",
            None => "",
        };
        Err(Failure::new(Exit::Unauthorized, format!("no API key is given for {}{ignored}", target.label()))
            .next(format!("sign in with `{}`, or give --api-key-file FILE", suggest::command(&["login"]))))
    }
}

/// The environment whose wallet signs unless a flag or variable names one: the one that the command works on, or else
/// the selected one.
pub fn wallet_environment() -> Option<Environment> {
    let connection = Connection::of_this_run()?;
    match (connection.wallet.get(), &connection.env) {
        (Some(chosen), _) => chosen.clone(),
        (None, Some(name)) => Environment::find(name).ok()?,
        (None, None) if connection.names_gateway() => connection.target().ok()?.environment,
        (None, None) => active::environment().ok()?,
    }
}

pub fn no_gateway() -> Failure {
    Failure::new(Exit::Usage, "no gateway is given").next(
        "choose an environment with `orama env use NAME`, sign in with `orama login --gateway URL`, or give --gateway URL",
    )
}
