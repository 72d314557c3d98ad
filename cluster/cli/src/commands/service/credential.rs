//! `orama service credential`: sets or removes secrets in the settings' table `[credentials.SERVICE]`, in one revision.

use std::cell::OnceCell;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use orama_config::settings::Document;

use crate::commands::config::{self, ChangeArgs, Proposal};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::credentials::{self, Values};
use crate::shared::statement;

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
    fn values(&self) -> Result<Values, String> {
        let mut values = self.env_file.as_deref().map_or(Ok(Values::new()), credentials::read_env_file)?;
        values.extend(credentials::read_pairs(&self.set, self.exact)?);
        if let (Some(name), Some(file)) = (&self.name, &self.file) {
            values.insert(name.clone(), credentials::read(file, self.exact)?);
        }
        Ok(values)
    }
}

pub(super) fn with_values(settings: &Document, service: &str, values: &Values) -> Result<Document, Failure> {
    let values = values.iter().map(|(name, value)| (name.as_str(), Some(value.as_str())));
    settings.with_credentials(service, values).map_err(super::invalid)
}

pub fn run(args: &CredentialArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let values = args.values().map_err(|why| Failure::new(Exit::Usage, why))?;
    for (name, _) in values.iter().filter(|(_, value)| value.ends_with([' ', '\t'])) {
        output.warning(&format!("the value of {name:.64} ends with white space, which is kept"));
    }
    let gateway = connection.with_key()?;
    let state = statement::state_with_secrets(&gateway)?;
    let mut after = with_values(&config::signed(&state)?, &args.service, &values)?;
    if let Some(name) = args.name.as_ref().filter(|_| args.remove) {
        after = after.with_credential(&args.service, name, None).map_err(super::invalid)?;
    }
    // Anyone who may label nodes could otherwise have the new value sent to a worker of their choice.
    Proposal::exact(gateway, state, after, output)?.apply(&args.change, &OnceCell::new(), output)
}
