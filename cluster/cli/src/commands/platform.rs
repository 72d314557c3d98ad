//! What the CLI answers where a command needs Linux. Such commands stay in the help on every platform, accept any
//! arguments, and fail with one explanation.
#![allow(dead_code, reason = "a build for x86-64 Linux with default features has every command")]

use std::ffi::OsString;

use clap::Args;

use crate::failure::{Exit, Failure};

// The arguments of a command that this build cannot run.
#[derive(Args)]
pub struct AnyArgs {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    ignored: Vec<OsString>,
}

/// `command` is what follows `orama`, such as `mesh serve`.
pub fn linux_only(command: &str) -> Failure {
    Failure::new(Exit::Usage, format!("cannot run `orama {command}` here: it needs Linux"))
        .next("run it on a Linux machine or in a Linux VM")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use clap::Parser;
    use serde_json::Value;

    use super::AnyArgs;

    #[derive(Parser)]
    struct Unavailable {
        #[command(flatten)]
        args: AnyArgs,
    }

    /// Crates that do not compile for macOS, or only wrap Linux interfaces.
    const LINUX_ONLY: [&str; 10] = [
        "defguard_wireguard_rs",
        "netlink-sys",
        "rtnetlink",
        "seccompiler",
        "orama-actors",
        "orama-firewall",
        "orama-initramfs",
        "orama-sandbox",
        "orama-uplink",
        "orama-volume",
    ];

    /// Follows the workspace's own manifests only: resolving the whole graph for macOS would need downloads.
    #[test]
    fn linux_only_crates_are_dependencies_on_linux_only() {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["metadata", "--format-version", "1", "--no-deps", "--offline"]);
        let output = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
        let packages = metadata["packages"].as_array().unwrap();
        let (mut reached, mut pending) = (Vec::new(), vec!["orama"]);
        while let Some(name) = pending.pop() {
            let Some(package) = packages.iter().find(|package| package["name"] == name) else { continue };
            for dependency in package["dependencies"].as_array().unwrap() {
                let needed = dependency["name"].as_str().unwrap();
                let target = dependency["target"].as_str().unwrap_or_default();
                let on_linux_only = target.contains("target_os = \"linux\"") && !target.contains("not(");
                if dependency["kind"].is_null() && !on_linux_only && !reached.contains(&needed) {
                    assert!(!LINUX_ONLY.contains(&needed), "{name} depends on {needed} on macOS");
                    reached.push(needed);
                    pending.push(needed);
                }
            }
        }
        assert!(reached.contains(&"x25519-dalek"), "the walk passes through orama-mesh: {reached:?}");
    }

    /// Otherwise the user is told about an unknown flag instead of the platform.
    #[test]
    fn the_flags_of_the_real_command_are_accepted() {
        let words = ["run", "--audit", "my.toml", "--set", "a=b", "--", "/bin/true", "-x"];
        assert!(Unavailable::try_parse_from(words).unwrap().args.ignored.contains(&"my.toml".into()));
        assert!(Unavailable::try_parse_from(["run"]).is_ok());
    }
}
