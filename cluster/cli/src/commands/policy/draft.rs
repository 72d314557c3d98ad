//! `orama policy draft`: a first profile from the systemd unit of a service. Each setting is translated as systemd reads
//! it, or is named in a comment.
//!
//! `source` reads the files and `syntax` their text; `unit`, `command` and `folders` translate the settings into a
//! `profile::Draft`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::container;

mod command;
mod folders;
mod profile;
mod source;
mod syntax;
mod unit;

#[derive(Args)]
#[command(after_help = "\
Examples:
  orama policy draft package/lib/systemd/system/redis-server.service --uid 3002 > redis.toml
  systemctl cat redis-server > redis.service
  orama policy draft redis.service --uid 3002 --root=/ > redis.toml
  orama policy draft --image shop.tar --name shop > shop.toml

Exit codes: 0 success, 2 the unit cannot be read or does not start a long-running service.")]
pub struct DraftArgs {
    /// Unit file, or the output of `systemctl cat`.
    #[arg(value_name = "UNIT", required_unless_present = "image", requires = "uid")]
    unit: Option<PathBuf>,
    /// Write the profile that `orama deploy` would write for this container image instead, without `instances`.
    #[arg(long, value_name = "IMAGE", requires = "name", conflicts_with_all = ["unit", "uid", "root", "instance"])]
    image: Option<PathBuf>,
    /// User ID of the service on a node; must be unique among the profiles.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_533))]
    uid: Option<u32>,
    /// Service name [default: the unit's file name].
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Unpacked package, or `/`, with the unit's drop-ins, environment files and program [default: the tree whose
    /// systemd/system directory holds UNIT, if any].
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
    /// Instance of a template unit: the value of `%i`.
    #[arg(long, value_name = "NAME")]
    instance: Option<String>,
}

pub fn execute(args: &DraftArgs, output: &Output) -> Result<ExitCode, Failure> {
    let (Some(unit), Some(uid)) = (&args.unit, args.uid) else { return of_image(args, output) };
    let source = source::Source::read(unit, args.root.as_deref(), args.instance.as_deref())?;
    let name = args.name.clone().unwrap_or_else(|| name_of(unit));
    let draft = unit::translate(source, &name, uid)?;
    let profile = draft.text();
    output.answer(&json!({ "profile": profile, "todo": draft.todo }), &profile);
    draft.todo.iter().for_each(|todo| output.warning(todo));
    Ok(ExitCode::SUCCESS)
}

fn of_image(args: &DraftArgs, output: &Output) -> Result<ExitCode, Failure> {
    let name = container::service_name(args.name.as_deref().unwrap_or_default())
        .map_err(|why| Failure::new(Exit::Usage, "cannot use this --name").next(why))?;
    let image = container::read(&args.image.clone().unwrap_or_default(), output)?;
    let profile = container::draft(&name, image.hints(), None, &Default::default(), output);
    output.answer(&json!({ "profile": profile, "todo": [] }), profile.trim_end());
    Ok(ExitCode::SUCCESS)
}

/// `redis-server` for `redis-server@.service`.
fn name_of(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    name.split(['.', '@']).next().unwrap_or_default().to_owned()
}
