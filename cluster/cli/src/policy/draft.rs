//! `orama policy draft`: a first profile from the systemd unit of a service. Reads the unit and prints the profile;
//! `unit` makes one from the other.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use orama_files::read_text;
use serde_json::json;

use crate::failure::{Exit, Failure};
use crate::output::Output;

mod unit;

/// Largest unit that is read, in bytes. Real ones have 1 to 6 KiB, with all their comments.
const MAX_UNIT_BYTES: u64 = 16 << 10;

#[derive(Args)]
#[command(after_help = "\
Example:
  systemctl cat redis-server > redis.service
  orama policy draft redis.service --uid 3002 > redis.toml

Exit codes: 0 success, 2 the unit cannot be read or does not start a long-running service.")]
pub struct DraftArgs {
    /// Unit file, including its drop-ins, as `systemctl cat` prints it.
    #[arg(value_name = "UNIT")]
    unit: PathBuf,
    /// User ID of the service on a node; must be unique among the profiles.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_533))]
    uid: u32,
    /// Service name [default: the unit's file name].
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
}

pub fn execute(args: &DraftArgs, output: &Output) -> Result<ExitCode, Failure> {
    let text = read_text(&args.unit, MAX_UNIT_BYTES).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot read {}: {error}", args.unit.display()))
            .next("save the unit with `systemctl cat NAME > FILE`")
    })?;
    let name = args.name.clone().unwrap_or_else(|| name_of(&args.unit));
    let profile = unit::profile(&text, &name, args.uid)?;
    output.answer(&json!({ "profile": profile }), &profile);
    Ok(ExitCode::SUCCESS)
}

/// `redis-server` for `redis-server@.service`.
fn name_of(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    name.split(['.', '@']).next().unwrap_or_default().to_owned()
}
