//! Takes the place of `sandbox.rs` in a build that cannot start sandboxes: the same commands, each of which says why it
//! cannot run.

use std::path::Path;
use std::process::ExitCode;

pub use crate::commands::platform::{AnyArgs as LearnArgs, AnyArgs as RunArgs, AnyArgs as TestArgs};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;

pub fn run(_: &RunArgs, _: &Output) -> Result<ExitCode, Failure> {
    Err(unavailable("run"))
}

pub fn learn(_: &LearnArgs, _: &Connection, _: &Output) -> Result<ExitCode, Failure> {
    Err(unavailable("learn"))
}

pub fn test(_: &TestArgs, _: &Output) -> Result<ExitCode, Failure> {
    Err(unavailable("test"))
}

pub fn reap(_: &Path) -> ExitCode {
    ExitCode::from(Exit::Usage as u8)
}

fn unavailable(command: &str) -> Failure {
    let cause = "it needs x86-64 Linux and a build with the `sandbox` feature";
    Failure::new(Exit::Usage, format!("cannot run `orama policy {command}` here: {cause}")).next(
        "run it on an x86-64 Linux machine or VM; check, explain, diff, score and draft work everywhere",
    )
}
