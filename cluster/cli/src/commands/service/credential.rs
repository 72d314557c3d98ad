//! `orama service credential`: sets or removes secrets in the settings' table `[credentials.SERVICE]`, in one revision.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use orama_config::settings::Document;
use orama_policy::Policy;

use crate::commands::config::{self, ChangeArgs, Proposal, services};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::credentials::{self, EnvFile, Values};
use crate::shared::statement;
use crate::suggest;
use crate::text::printable;

#[derive(Args)]
#[command(group(ArgGroup::new("values").required(true).multiple(true)))]
pub struct CredentialArgs {
    /// The name of the service.
    service: String,
    /// The NAME in the profile's ${credential.NAME}, for --file or --remove.
    #[arg(requires = "one")]
    name: Option<String>,
    /// Read the value from this file, `-` for stdin. A single line loses the white space at its end.
    #[arg(long, value_name = "FILE", groups = ["values", "one"], requires = "name")]
    file: Option<PathBuf>,
    /// Remove the credential. No running service may need it.
    #[arg(long, groups = ["values", "one"], requires = "name")]
    remove: bool,
    /// Read the credential NAME from FILE. Repeat it to change several in one step.
    #[arg(long, value_name = "NAME=FILE", group = "values")]
    set: Vec<String>,
    /// Set a credential for each NAME=VALUE in this .env file, `-` for stdin.
    #[arg(long, value_name = "FILE", group = "values")]
    env_file: Option<PathBuf>,
    /// Take the files of --file and --set byte for byte, with their line breaks and their encoding.
    #[arg(long)]
    exact: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

impl CredentialArgs {
    /// The values of --set and --file.
    fn named_values(&self) -> Result<Values, String> {
        let mut values = credentials::read_pairs(&self.set, self.exact)?;
        if let (Some(name), Some(file)) = (&self.name, &self.file) {
            values.insert(name.clone(), credentials::read(file, self.exact)?);
        }
        Ok(values)
    }
}

pub(super) fn read_env_file(path: Option<&Path>) -> Result<EnvFile, Failure> {
    let Some(path) = path else { return Ok(EnvFile::default()) };
    credentials::read_env_file(path).map_err(|why| Failure::new(Exit::Usage, why))
}

pub(super) fn with_values(settings: &Document, service: &str, values: &Values) -> Result<Document, Failure> {
    let values = values.iter().map(|(name, value)| (name.as_str(), Some(value.as_str())));
    settings.with_credentials(service, values).map_err(super::invalid)
}

pub fn run(args: &CredentialArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let EnvFile { mut values, lines } = read_env_file(args.env_file.as_deref())?;
    values.extend(args.named_values().map_err(|why| Failure::new(Exit::Usage, why))?);
    for (name, _) in values.iter().filter(|(_, value)| value.ends_with([' ', '\t'])) {
        output.warning(&format!("the value of {name:.64} ends with white space, which is kept"));
    }
    let gateway = connection.with_key()?;
    let state = statement::state_with_secrets(&gateway)?;
    let mut after = with_values(&config::signed(&state)?, &args.service, &values)?;
    if let Some(name) = args.name.as_ref().filter(|_| args.remove) {
        after = after.with_credential(&args.service, name, None).map_err(super::invalid)?;
    }
    if !values.is_empty() {
        let policies = services::policies(&gateway, &state, &after.lenient().0, &args.service)?;
        check_used(&args.service, &policies, &values, &lines, output)?;
    }
    // Anyone who may label nodes could otherwise have the new value sent to a worker of their choice.
    Proposal::exact(gateway, state, after, output)?.apply(&args.change, &OnceCell::new(), output)
}

/// Refuses the variables of a `.env` file that would never reach the service. A credential that the command line names
/// only gets a warning, because a profile that needs a new one is refused until it is set.
fn check_used(
    service: &str,
    policies: &[Policy],
    values: &Values,
    lines: &BTreeMap<String, String>,
    output: &Output,
) -> Result<(), Failure> {
    // The proposal warns of a service that no node has yet.
    if policies.is_empty() {
        return Ok(());
    }
    let used = BTreeSet::from_iter(policies.iter().flat_map(|policy| policy.credentials()));
    let mut refused = Vec::new();
    for name in values.keys().filter(|name| !used.contains(name.as_str())) {
        match lines.iter().find(|(variable, _)| credentials::credential_name(variable) == *name) {
            Some((variable, line)) => refused.push(format!("{variable} ({line})")),
            None => output.warning(&format!("the profile of {service} does not use {name} yet")),
        }
    }
    if refused.is_empty() {
        return Ok(());
    }
    let what =
        format!("cannot set the credentials of {service}: its profile does not use {}", refused.join(", "));
    let deploy = suggest::command(&["deploy", "IMAGE", "--name", service, "--env-file", "FILE"]);
    Err(Failure::new(Exit::Usage, printable(&what, 1000)).next(format!(
        "correct or remove those lines; `{deploy}` adds new variables, and --set a credential for a later profile"
    )))
}
