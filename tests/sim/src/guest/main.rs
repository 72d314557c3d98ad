//! `orama-sim-guest`: what runs inside the simulation besides the shipped programs. `agent` is the real agent on a
//! simulated machine; the other subcommands stand in for services and servers. It works nowhere else.

#![forbid(unsafe_code)]

mod agent;
mod launcher;
mod liar;
#[path = "../../../../dev/src/machine/loader.rs"]
mod loader;
mod mesh;
mod releases;
mod rqlited;
mod store;
mod volume;
mod web;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::ExitCode;

use orama_sim::cluster::{HOME, PASSWORD_FILE, WALLETS, wallet};
use orama_wallet::Keystore;
use orama_wallet::keystore::Cost;

type Failure = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["agent"] => return agent::boot(),
        ["rqlited", ..] => return rqlited::run(&arguments[1..]),
        ["liar"] => return liar::run(),
        ["echo", "--task", ref rest @ ..] => {
            std::thread::sleep(std::time::Duration::from_secs(3));
            if rest.contains(&"--fail") { Err("this version is broken".into()) } else { Ok(()) }
        }
        ["echo", address, ref rest @ ..] => {
            let is_ready = !rest.contains(&"--fail");
            web::serve(address, move |path| is_ready.then(|| path.into()))
        }
        ["store", address] => store::serve(address),
        ["visitor"] => store::visit(),
        ["fail", ..] => Err("this release is broken".into()),
        ["wallets"] => write_wallets(),
        ["update-server"] => releases::serve(),
        ["publish", version, is_healthy] => releases::publish(version, is_healthy == "true"),
        _ => Err(format!("unknown subcommand {arguments:?}").into()),
    };
    let Err(error) = done else { return ExitCode::SUCCESS };
    eprintln!("{}", orama_failure::chain(&*error));
    ExitCode::FAILURE
}

/// Here and not in the driver, as a keystore has a random salt.
fn write_wallets() -> Result<(), Failure> {
    const PASSWORD: &str = "correct horse battery staple";
    let write = |path: &str, text: &str| {
        fs::write(path, text).and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o600)))
    };
    fs::create_dir_all(HOME)?;
    for (path, secret) in WALLETS {
        write(path, &Keystore::write(&wallet(&secret), PASSWORD.as_bytes(), Cost::Cheap)?)?;
    }
    Ok(write(PASSWORD_FILE, PASSWORD)?)
}
