//! `cargo xtask bench writes`: what our patches cost rqlited in acknowledged writes per second, against the released 8.36.0 built
//! with the same flags. The two take turns, with the profile's arguments. The measurement is a test beside real rqlited.

use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use super::cluster::{ClusterError, Measurement};
use super::samples::{busy, line};
use crate::setup::{self, For, SetupError};
use crate::workspace::Workspace;

const RATE: Measurement =
    Measurement { program: "host_one_service", test: "write_rate::every_acknowledged_write_is_counted" };
/// Nodes and clients.
const SIZES: [(u32, u32); 3] = [(1, 1), (3, 1), (3, 32)];

#[derive(clap::Args)]
pub struct Arguments {
    /// Of each measurement. Snapshots, which the patches sync, are taken at most every 10 s.
    #[arg(long, value_name = "N", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// How often each is measured.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=50))]
    runs: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum WritesError {
    #[error("cannot set up this machine")]
    Setup(#[from] SetupError),
    #[error("cannot run Go")]
    Go(#[source] std::io::Error),
    #[error("cannot compile the unpatched rqlited ({0})")]
    Build(ExitStatus),
    #[error(transparent)]
    Measurement(#[from] ClusterError),
}

pub fn run(workspace: &Workspace, arguments: &Arguments) -> Result<(), WritesError> {
    setup::ensure(For::Test)?;
    let unpatched = unpatched(workspace)?.display().to_string();
    busy();
    println!("{:<58} {:>8} {:>8} {:>8}", "inserts of 200 bytes per second", "least", "median", "most");
    for (nodes, clients) in SIZES {
        let [nodes, clients, seconds] = [nodes, clients, arguments.seconds].map(|number| number.to_string());
        let settings = [
            ("ORAMA_NODES", nodes.as_str()),
            ("ORAMA_CLIENTS", &clients),
            ("ORAMA_SECONDS", &seconds),
            ("ORAMA_UNPATCHED_RQLITED", &unpatched),
        ];
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..arguments.runs {
            let measured = RATE.run(workspace, &settings)?;
            ours.push(measured.number("patched")?);
            theirs.push(measured.number("unpatched")?);
        }
        let ratios: Vec<f64> = ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs).collect();
        println!("{}", line(&format!("nodes {nodes}, clients {clients}: patched"), &ours));
        println!("{}", line("  unpatched", &theirs));
        println!("{}", line("  ratio", &ratios));
    }
    Ok(())
}

/// From the module's cache, where no patch is applied.
fn unpatched(workspace: &Workspace) -> Result<PathBuf, WritesError> {
    let program = workspace.target.join("rqlited-unpatched");
    let path = format!("{}:/usr/local/go/bin", std::env::var("PATH").unwrap_or_default());
    let mut go = Command::new("go");
    go.current_dir(workspace.root.join("services/rqlite")).env("PATH", path).env("CGO_ENABLED", "1");
    go.env_remove("GOFLAGS").args(["build", "-mod=readonly", "-trimpath", "-buildvcs=false"]);
    go.args(["-tags", "osusergo,netgo,sqlite_omit_load_extension", "-ldflags", "-s -w -extldflags -static"]);
    go.arg("-o").arg(&program).arg("github.com/rqlite/rqlite/v8/cmd/rqlited");
    let status = go.status().map_err(WritesError::Go)?;
    if status.success() { Ok(program) } else { Err(WritesError::Build(status)) }
}
