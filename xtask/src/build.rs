//! The one configuration in which tests, the programs of test images and the tools are compiled. Any other set of packages,
//! target or flags would compile all dependencies again. Releases are not built here but by crates/image.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::workspace::{self, TestTarget, UnitProgram, Workspace};

/// Named to cargo, it keeps our flags from macros and build scripts.
pub(crate) const TARGET: &str = "x86_64-unknown-linux-gnu";
/// There is no loader in an initramfs, and there are no libraries for our programs in an image.
pub(crate) const STATIC: &str = "-Ctarget-feature=+crt-static";
/// The package whose tests start a stand-in for the wallet program, and the arguments that compile it.
const WALLET: (&str, [&str; 2]) = ("orama", ["--example", "fake-rw"]);

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("cannot start cargo")]
    Start(#[source] std::io::Error),
    #[error("cannot compile {0}: see cargo's messages above")]
    Failed(String),
}

/// A compiled test program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executable {
    /// Its first source file: two packages may have tests of one name.
    pub source: PathBuf,
    /// Folder of its package, where cargo would run it.
    pub folder: PathBuf,
    pub path: PathBuf,
}

/// `cargo SUBCOMMAND` in that configuration. The caller selects at least one test or example, as [`programs`] does.
pub fn cargo(workspace: &Workspace, subcommand: &str) -> Command {
    cargo_for(workspace, subcommand, &["--workspace"])
}

/// Like [`cargo`], for the programs of a release and with their features, as in `crates/image/src/programs.rs`. The whole
/// workspace has more features, and so compiles other code.
pub fn cargo_for_release(workspace: &Workspace, subcommand: &str) -> Command {
    let packages = ["orama-agent", "orama-gateway", "vault-guardian", "orama-init", "orama"];
    let mut command =
        cargo_for(workspace, subcommand, &["--no-default-features", "--features=orama/sandbox"]);
    command.args(packages.map(|name| format!("--package={name}")));
    command
}

fn cargo_for(workspace: &Workspace, subcommand: &str, selection: &[&str]) -> Command {
    let mut command = workspace::cargo();
    command.current_dir(&workspace.root).arg(subcommand).args(selection).args(["--target", TARGET]);
    command.env("CARGO_ENCODED_RUSTFLAGS", STATIC).env("CARGO_ENCODED_RUSTDOCFLAGS", STATIC);
    command
}

/// Compiles these programs and no test.
pub fn programs(workspace: &Workspace, names: &[&str]) -> Result<(), BuildError> {
    programs_folder(workspace, names, false).map(drop)
}

/// The same, also optimised for the simulation; gives the folder that they are in.
pub fn programs_folder(
    workspace: &Workspace,
    names: &[&str],
    is_optimised: bool,
) -> Result<PathBuf, BuildError> {
    let (mut arguments, folder) = match is_optimised {
        true => (vec!["--profile", "simulation"], "simulation"),
        false => (vec!["--example", "with_dev_dependencies"], "debug"),
    };
    arguments.extend(names.iter().flat_map(|name| ["--bin", name]));
    compile(cargo(workspace, "build").args(arguments), &names.join(", "))?;
    Ok(workspace.target.join(TARGET).join(folder))
}

/// Compiles one program and gives its path.
pub fn program(workspace: &Workspace, name: &str) -> Result<PathBuf, BuildError> {
    Ok(programs_folder(workspace, &[name], false)?.join(name))
}

/// Compiles the programs that host tests start in the sandbox into [`probes_folder`]. They are the only ones that are linked
/// dynamically, and so are compiled as xtask itself is.
pub fn probes(workspace: &Workspace) -> Result<(), BuildError> {
    let mut command = workspace::cargo();
    command.current_dir(&workspace.root).args(["build", "--package", "orama-probes"]).stdin(Stdio::null());
    let built = command.status().map_err(BuildError::Start)?.success();
    built.then_some(()).ok_or_else(|| BuildError::Failed("the probes".into()))
}

pub fn probes_folder(workspace: &Workspace) -> PathBuf {
    workspace.target.join("debug")
}

/// Compiles what plain `cargo test` would run, and the wallet program that the CLI's tests start.
pub fn unit_tests(workspace: &Workspace) -> Result<Vec<Executable>, BuildError> {
    compile(cargo(workspace, "build").arg("--tests").args(WALLET.1), "the unit tests")
}

/// Compiles only these of the unit tests' programs. They and their dependencies are those of [`unit_tests`].
pub fn some_unit_tests(
    workspace: &Workspace,
    programs: &[UnitProgram],
) -> Result<Vec<Executable>, BuildError> {
    let mut executables = Vec::new();
    for kind in ["lib", "bin", "test"] {
        let programs = Vec::from_iter(programs.iter().filter(|program| program.kind == kind));
        if programs.is_empty() {
            continue;
        }
        // `cargo build` compiles no tests of a library or a program, and `cargo test` would make a test of the wallet.
        let mut command = cargo(workspace, if kind == "test" { "build" } else { "test" });
        command.args((kind != "test").then_some("--no-run"));
        if kind == "lib" {
            command.arg("--lib").args(without_other_libraries(workspace, &programs));
        } else {
            command.args(programs.iter().map(|program| format!("--{kind}={}", program.name)));
        }
        if kind == "test" && programs.iter().any(|program| program.package == WALLET.0) {
            command.args(WALLET.1);
        }
        executables.extend(compile(&mut command, "the unit tests")?);
    }
    Ok(executables)
}

/// `--lib` takes no name. The package in xtask/features stays selected, and asks for the features of those left out.
fn without_other_libraries(workspace: &Workspace, kept: &[&UnitProgram]) -> Vec<String> {
    let others = workspace.libraries().filter(|name| kept.iter().all(|program| program.package != *name));
    others.map(|name| format!("--exclude={name}")).collect()
}

/// Compiles test targets with `test = false`, which `--tests` leaves out even when they are named beside it.
pub fn separate_tests(workspace: &Workspace, targets: &[TestTarget]) -> Result<Vec<Executable>, BuildError> {
    if targets.is_empty() {
        return Ok(Vec::new());
    }
    let arguments: Vec<&str> = targets.iter().flat_map(|target| ["--test", &target.name]).collect();
    compile(cargo(workspace, "build").args(arguments), "the tests")
}

/// Builds as the user who called us, so that nothing in the target directory belongs to root.
fn compile(command: &mut Command, what: &str) -> Result<Vec<Executable>, BuildError> {
    command.args(["--message-format", "json-render-diagnostics"]);
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output().map_err(BuildError::Start)?;
    if !output.status.success() {
        return Err(BuildError::Failed(what.to_owned()));
    }
    Ok(executables(&String::from_utf8_lossy(&output.stdout)))
}

fn executables(messages: &str) -> Vec<Executable> {
    #[derive(Deserialize)]
    struct Artifact {
        manifest_path: PathBuf,
        target: Target,
        profile: Profile,
        executable: PathBuf,
    }
    #[derive(Deserialize)]
    struct Target {
        src_path: PathBuf,
    }
    #[derive(Deserialize)]
    struct Profile {
        test: bool,
    }
    let test = |line: &str| {
        let artifact = serde_json::from_str::<Artifact>(line).ok().filter(|found| found.profile.test)?;
        let folder = artifact.manifest_path.parent()?.to_owned();
        Some(Executable { source: artifact.target.src_path, folder, path: artifact.executable })
    };
    messages.lines().filter_map(test).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn leaving_libraries_out_changes_no_feature_of_a_dependency() {
        let workspace = Workspace::find().unwrap();
        let features = |selection: &[String]| {
            let mut tree = cargo(&workspace, "tree");
            tree.args(["--frozen", "--prefix=none", "--format={p} with {f}"]).args(selection);
            let output = tree.output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let text = String::from_utf8(output.stdout).unwrap();
            BTreeSet::from_iter(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()))
        };
        let (all, fewest) = (features(&[]), features(&without_other_libraries(&workspace, &[])));
        let missing = Vec::from_iter(all.difference(&fewest));
        assert!(missing.is_empty(), "add to xtask/features/Cargo.toml what brings in {missing:#?}");
    }

    #[test]
    fn test_programs_are_found_among_the_messages() {
        let messages = r#"
{"manifest_path":"/a/Cargo.toml","target":{"src_path":"/a/lib.rs"},"profile":{"test":false},"executable":null}
{"manifest_path":"/a/Cargo.toml","target":{"src_path":"/a/lib.rs"},"profile":{"test":true},"executable":"/t/a-1"}
{"manifest_path":"/b/Cargo.toml","target":{"src_path":"/b/x.rs"},"profile":{"test":true},"executable":"/t/x-2"}
{"manifest_path":"/a/Cargo.toml","target":{"src_path":"/a/main.rs"},"profile":{"test":false},"executable":"/t/a"}
{"reason":"build-finished","success":true}"#;
        let expected =
            [("/a/lib.rs", "/a", "/t/a-1"), ("/b/x.rs", "/b", "/t/x-2")].map(|(source, folder, path)| {
                Executable { source: source.into(), folder: folder.into(), path: path.into() }
            });
        assert_eq!(executables(messages), expected);
    }
}
