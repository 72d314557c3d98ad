//! `orama service credential`: sets or removes one secret in the settings' table `[credentials.SERVICE]`.

use std::cell::OnceCell;
use std::path::PathBuf;

use clap::Args;

use crate::config::{self, ChangeArgs, Proposal};
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::{bounded, statement};

#[derive(Args)]
pub struct CredentialArgs {
    /// The name of the service.
    service: String,
    /// The NAME in the profile's ${credential.NAME}.
    name: String,
    /// Read the value from this file, `-` for stdin. White space at its end is dropped.
    #[arg(long, value_name = "FILE", required_unless_present = "remove")]
    file: Option<PathBuf>,
    /// Remove the credential. No running service may need it.
    #[arg(long, conflicts_with = "file")]
    remove: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn run(args: &CredentialArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let value = args.file.as_deref().map(bounded::read_credential).transpose();
    let value = value.map_err(|why| Failure::new(Exit::Usage, why))?;
    let gateway = connection.with_key()?;
    let state = statement::state_with_secrets(&gateway)?;
    let value = value.as_deref().map(String::as_str);
    let after =
        config::signed(&state)?.with_credential(&args.service, &args.name, value).map_err(super::invalid)?;
    // Anyone who may label nodes could otherwise have the new value sent to a worker of their choice.
    Proposal::exact(gateway, state, after, output)?.apply(&args.change, &OnceCell::new(), output)
}
