//! `orama service deployer`: the keys with which CI deploys one service.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use orama_config::settings::Document;
use orama_config::settings::deployers::{Deployer, Key};
use orama_protocol::Redacted;
use orama_protocol::statement::ClusterStatements;
use orama_wallet::Address;
use serde_json::json;

use super::invalid;
use crate::clients::gateway::Gateway;
use crate::commands::config::{self, ChangeArgs, Proposal};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;
use crate::text::{self, printable};
use crate::{bounded, suggest};

const FILE_LIMIT_BYTES: u64 = 1024;

#[derive(Subcommand)]
pub enum DeployerCommand {
    /// Writes a key that can deploy this service and roll it back. Give it to those commands as --api-key-file.
    Add {
        /// The name of the service.
        service: String,
        /// A name for the key, such as `ci`.
        name: String,
        /// The file for the key. One that an interrupted command has written is used again.
        #[arg(long, value_name = "FILE")]
        output: PathBuf,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Withdraws a key. The version that it has deployed keeps running.
    Remove {
        /// The name of the service.
        service: String,
        /// The name of the key.
        name: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Lists the keys of all services.
    List,
}

pub fn run(command: &DeployerCommand, gateway: Gateway, output: &Output) -> Result<(), Failure> {
    let (DeployerCommand::Add { service, name, change, .. }
    | DeployerCommand::Remove { service, name, change }) = command
    else {
        return list(&gateway, output);
    };
    let state = statement::state_with_secrets(&gateway)?;
    let current = config::signed(&state)?;
    let after = match command {
        DeployerCommand::Add { output: file, .. } => {
            added(&current, &state, [service, name], file, change.dry_run)?
        }
        _ if all(&current).iter().any(|(of, known, _)| (of, known) == (service, name)) => {
            current.with_deployer(service, name, None).map_err(invalid)?
        }
        _ => {
            let what = printable(&format!("cannot withdraw {name}: {service} has no such deployer"), 200);
            return Err(Failure::new(Exit::NotFound, what)
                .next(format!("see `{}`", suggest::command(&["service", "deployer", "list"]))));
        }
    };
    Proposal::exact(gateway, state, after, output)?.apply(change, &OnceCell::new(), output)
}

/// Returns each deployer with its service and name.
fn all(settings: &Document) -> Vec<(String, String, Deployer)> {
    let services = settings.deployers().unwrap_or_default().into_iter();
    services
        .flat_map(|(service, all)| all.into_iter().map(move |(name, it)| (service.clone(), name, it)))
        .collect()
}

fn list(gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let all = all(&config::document(&statement::state(gateway)?)?);
    let rows = Vec::from_iter(
        all.iter().map(|(service, name, it)| vec![service.clone(), name.clone(), printable(&it.wallet, 42)]),
    );
    let json = Vec::from_iter(
        rows.iter().map(|row| json!({ "service": row[0], "name": row[1], "address": row[2] })),
    );
    output.answer(
        &json!({ "deployers": json }),
        text::table(&["SERVICE", "NAME", "ADDRESS"], &rows).trim_end(),
    );
    Ok(())
}

fn owner(state: &ClusterStatements) -> Option<Address> {
    state.owner.as_ref()?.parse().ok()
}

/// Writes the key before the settings name it, so that an interruption leaves no deployer without a key.
fn added(
    current: &Document,
    state: &ClusterStatements,
    [service, name]: [&str; 2],
    file: &Path,
    is_dry_run: bool,
) -> Result<Document, Failure> {
    let failed = |exit, why: &str| {
        Failure::new(exit, printable(&format!("cannot add the deployer {name}: {why}"), 300))
    };
    let owner = owner(state)
        .ok_or_else(|| failed(Exit::Failed, "the cluster has no owner").next("use an API key instead"))?;
    if !current.deployments().is_ok_and(|all| all.contains_key(service)) {
        return Err(failed(Exit::NotFound, &format!("no version of {service} is deployed"))
            .next("deploy the first one with the owner's wallet"));
    }
    let exists = file.symlink_metadata().is_ok();
    let key = if exists {
        let text = bounded::read_secret_or_stdin(file, FILE_LIMIT_BYTES).ok();
        let key = text.and_then(|text| Key::parse(&Redacted::new(text.to_string())).ok().flatten());
        let is_taken =
            || failed(Exit::Usage, &format!("{} exists", file.display())).next("name another file");
        key.filter(|key| key.owner == owner).ok_or_else(is_taken)?
    } else {
        Key::generate(owner).map_err(|error| Failure::because(Exit::Failed, &error))?
    };
    for (of, known, deployer) in all(current) {
        match ((&*of, &*known) == (service, name), deployer == key.deployer()) {
            (true, false) => {
                return Err(failed(Exit::Usage, &format!("{service} has it, with another key"))
                    .next("withdraw it first, or choose another name"));
            }
            (false, true) => {
                return Err(failed(Exit::Usage, &format!("that file has the key of {known} of {of}"))
                    .next("name another file"));
            }
            _ => {}
        }
    }
    let after = current.with_deployer(service, name, Some(key.deployer())).map_err(invalid)?;
    if !exists && !is_dry_run {
        orama_files::create(file, key.text().expose().as_bytes(), 0o600).map_err(|error| {
            failed(Exit::Failed, &format!("cannot write {}: {error}", file.display()))
                .next("name another file")
        })?;
    }
    Ok(after)
}

/// Returns the state of the cluster as this credential may read it. For a deployer it first checks that the owner whom the
/// key names has given it this service.
pub(super) fn state(gateway: &Gateway, service: &str) -> Result<ClusterStatements, Failure> {
    let Some(key) = gateway.deployer() else { return statement::state_with_secrets(gateway) };
    let state = statement::state(gateway)?;
    let is_own =
        |(of, _, deployer): &(String, String, Deployer)| of == service && *deployer == key.deployer();
    if owner(&state) == Some(key.owner) && all(&config::signed(&state)?).iter().any(is_own) {
        return Ok(state);
    }
    Err(Failure::new(Exit::Unauthorized, printable(&format!("this key cannot deploy {service}"), 200))
        .next("check the name, or ask the cluster's owner for that service's key"))
}
