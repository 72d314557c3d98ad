//! `orama env`: adds, selects, lists and removes environments. None of it contacts a gateway.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::{Value, json};

use crate::clients::gateway::{self, url};
use crate::failure::{Exit, Failure};
use crate::local::{read_ca, read_key};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::session::Session;
use crate::shared::environment::{Environment, Exported, SETTINGS_FILE, Settings, active, remove_file};
use crate::{suggest, text};

#[derive(Subcommand)]
pub enum EnvCommand {
    /// Adds an environment, or updates one that has the same URL or certificate.
    ///
    /// Give its API key with --api-key-file, or sign in afterwards with `orama login --env NAME`.
    Add {
        /// A name such as mainnet, devnet or testnet.
        name: String,
        /// Gateway URL; for a self-hosted cluster, one or more separated by commas.
        url: String,
        /// Free text that `env list` shows.
        description: Option<String>,
        /// The same as --ca.
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
        /// Keystore file of the wallet to use for this environment when no flag or variable names one.
        #[arg(long, value_name = "FILE")]
        keystore: Option<PathBuf>,
        /// File that contains that keystore's password.
        #[arg(long, value_name = "FILE", requires = "keystore")]
        password_file: Option<PathBuf>,
    },
    /// Makes an environment the active one.
    Use {
        /// A name from `orama env list`.
        name: String,
    },
    /// Lists the environments; `*` marks the active one.
    List,
    /// Shows which cluster a command would use here, and what selects it.
    Current,
    /// Removes an environment and its sign-in. Its node and recovery files are kept.
    Remove {
        /// A name from `orama env list`.
        name: String,
    },
}

pub fn run(command: EnvCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        EnvCommand::Add { name, url, description, ca_file, keystore, password_file } => {
            let (ca, api_key_file) =
                (ca_file.or_else(|| connection.ca.clone()), connection.api_key_file.clone());
            let description = description.map(|text| text::printable(&text, 200));
            add(
                &name,
                &url,
                Settings { ca, api_key_file, description, keystore, password_file, ..Settings::default() },
            )?;
            if active::environment()?.is_none() && Exported::read().gateway.is_none() {
                active::set(&name)?;
            }
            answer(&name, "added", output)
        }
        EnvCommand::Use { name } => {
            active::set(&Environment::named(&name)?.name)?;
            answer(&name, "active", output)
        }
        EnvCommand::List => list(output),
        EnvCommand::Current => current(connection, output),
        EnvCommand::Remove { name } => remove(&name, output),
    }
}

fn add(name: &str, urls: &str, given: Settings) -> Result<(), Failure> {
    let urls = url::each(urls).map(url::check).collect::<Result<Vec<_>, _>>()?.join(",");
    let certificate = given.ca.as_deref().map(read_ca).transpose()?;
    certificate.as_deref().map(|pem| gateway::certificates(pem.as_bytes())).transpose()?;
    given.api_key_file.as_deref().map(read_key).transpose()?;
    let environment = Environment::named_or_new(name)?;
    refuse_profile(&environment, "change")?;
    let same_cluster = environment.check_serves(&urls, certificate.as_deref()).is_ok();
    if !same_cluster {
        // A new cluster at the same address replaces the old one, and inherits nothing from it.
        environment.check_serves(&urls, None)?;
        Session::remove(&environment.folder)?;
    }
    environment.save(|saved| {
        let kept = if same_cluster { std::mem::take(saved) } else { Settings::default() };
        *saved = Settings { gateway: Some(urls), ..given }.or(kept);
    })
}

fn refuse_profile(environment: &Environment, verb: &str) -> Result<(), Failure> {
    if !environment.is_profile {
        return Ok(());
    }
    let path = crate::local::config_folder()?.join("config.toml");
    Err(Failure::new(Exit::Usage, format!("cannot {verb} environment {}: it is a profile", environment.name))
        .next(format!("edit {}", path.display())))
}

fn answer(name: &str, status: &str, output: &Output) -> Result<(), Failure> {
    let environment = Environment::named(name)?;
    let mut json = describe(&environment, &active::name()?);
    json["status"] = status.into();
    let at = environment.urls().map_or("no gateway yet", url::first);
    output.answer(&json, &format!("{status}: environment {name} ({})", text::printable(at, 300)));
    Ok(())
}

fn credential(environment: &Environment) -> &'static str {
    match (&environment.session, &environment.settings.api_key_file) {
        (Some(session), _) if session.is_valid() => "session",
        (_, Some(_)) => "api-key",
        (Some(_), None) => "expired",
        (None, None) => "none",
    }
}

fn describe(environment: &Environment, active: &str) -> Value {
    json!({
        "name": environment.name, "gateway_url": environment.urls(), "is_active": environment.name == active,
        "description": environment.settings.description, "credential": credential(environment),
        "folder": environment.folder.display().to_string(),
    })
}

fn list(output: &Output) -> Result<(), Failure> {
    let active = active::name()?;
    let warn = |failure: Failure| crate::output::warn(failure.what());
    let all: Vec<Environment> =
        Environment::each().into_iter().filter_map(|read| read.map_err(warn).ok()).collect();
    let row = |environment: &Environment| {
        let mark = if environment.name == active { "*" } else { " " };
        let description = environment.settings.description.as_deref().unwrap_or_default();
        let cells = [
            environment.name.as_str(),
            environment.urls().map_or("-", url::first),
            credential(environment),
            description,
        ];
        [mark.to_owned()].into_iter().chain(cells.map(|cell| text::printable(cell, 200))).collect()
    };
    let human = match &all[..] {
        [] => "no environments; `orama env add NAME URL` adds one, as do genesis and login".to_owned(),
        all => text::table(
            &[" ", "NAME", "GATEWAY", "CREDENTIAL", "DESCRIPTION"],
            &Vec::from_iter(all.iter().map(row)),
        ),
    };
    let json = json!({
        "environments": Vec::from_iter(all.iter().map(|environment| describe(environment, &active))),
        "active_environment": all.iter().any(|environment| environment.name == active).then_some(&active),
    });
    output.answer(&json, &human);
    Ok(())
}

fn current(connection: &Connection, output: &Output) -> Result<(), Failure> {
    let target = connection.target()?;
    if let Some(conflict) = target.conflict() {
        crate::output::warn(&conflict.text);
    }
    let name = target.environment.as_ref().map(|environment| &environment.name);
    let json = json!({ "name": name, "gateway_url": target.urls, "selected_by": target.selector.name() });
    output.answer(&json, &format!("{}, selected by {}", target.label(), target.selector.name()));
    Ok(())
}

fn remove(name: &str, output: &Output) -> Result<(), Failure> {
    // One whose files are damaged can still be removed.
    match Environment::find(name) {
        Ok(Some(environment)) => refuse_profile(&environment, "remove")?,
        Ok(None) => drop(Environment::named(name)?),
        Err(failure) => crate::output::warn(failure.what()),
    }
    let folder = Environment::blank(name)?.folder;
    if !(Session::remove(&folder)? | remove_file(&folder.join(SETTINGS_FILE))?) {
        return Err(Failure::new(
            Exit::Usage,
            format!("cannot remove environment {name}: this CLI did not add it"),
        )
        .next("edit config.toml or ~/.orama/environments.json"));
    }
    active::forget(name)?;
    let kept = ["nodes", "recovery"].iter().any(|kind| folder.join(kind).exists());
    let kept = kept.then(|| folder.display().to_string());
    let note = kept
        .as_ref()
        .map(|folder| format!("; its node and recovery files remain in {}", suggest::quote(folder)));
    let json = json!({ "status": "removed", "name": name, "kept": kept });
    output.answer(&json, &format!("removed environment {name}{}", note.unwrap_or_default()));
    Ok(())
}
