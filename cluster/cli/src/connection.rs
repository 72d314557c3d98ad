//! The flags that select a cluster, and its gateway with a credential. `target` holds the rules.
//! An API key is read only from a file, never from an argument or a variable.

mod target;

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::Args;

pub use self::target::Target;
use crate::environment::{Environment, Exported};
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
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
    /// Keystore and password file of the environment that this run works on.
    #[arg(skip)]
    wallet: OnceLock<(PathBuf, Option<PathBuf>)>,
}

impl Connection {
    /// Makes these flags known to confirmations and suggested commands.
    pub fn install(self) -> &'static Self {
        suggest::set_cluster_flags(self.flags());
        THIS_RUN.get_or_init(|| self)
    }

    pub fn of_this_run() -> Option<&'static Self> {
        THIS_RUN.get()
    }

    /// From now on suggested commands name this environment, as the active one may change before they are run.
    pub fn choose(&self, environment: &Environment) {
        self.chosen.get_or_init(|| environment.name.clone());
        if let Some(installed) = Self::of_this_run() {
            suggest::set_cluster_flags(installed.flags());
        }
    }

    pub fn use_wallet_of(&self, environment: &Environment) {
        if let Some(keystore) = &environment.settings.keystore {
            self.wallet.get_or_init(|| (keystore.clone(), environment.settings.password_file.clone()));
        }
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

/// The keystore and password file saved with `orama env add`. The active environment counts only once a command has
/// connected to it: it must not decide which key signs a release.
pub fn saved_wallet() -> Option<(PathBuf, Option<PathBuf>)> {
    let connection = Connection::of_this_run()?;
    if let Some(environment) = connection.env.as_ref().and_then(|name| Environment::find(name).ok()?) {
        connection.use_wallet_of(&environment);
    }
    connection.wallet.get().cloned()
}

pub fn no_gateway() -> Failure {
    Failure::new(Exit::Usage, "no gateway is given").next(
        "choose an environment with `orama env use NAME`, sign in with `orama login --gateway URL`, or give --gateway URL",
    )
}
