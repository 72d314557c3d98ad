//! The compilers of a release: their pinned versions, and the flags that keep this machine's paths and C library out of
//! what they make. There is no rust-toolchain.toml, for which rustup would download a version that is installed as `stable`.
//! xtask includes this file too.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::tool::{ToolError, run, tool};

pub const RUST: &str = "1.100.1";
pub const GO: &str = "1.27.5";

#[derive(Debug, thiserror::Error)]
pub enum ToolchainError {
    #[error("cannot run a compiler")]
    Run(#[from] ToolError),
    #[error(
        "cannot build a release with Rust {0}: run `rustup toolchain install {RUST}`, and build again with RUSTUP_TOOLCHAIN={RUST}"
    )]
    Rust(String),
    #[error("cannot build a release with Go {0}: build again with GOTOOLCHAIN=go{GO}")]
    Go(String),
}

fn rustc(workspace: &Path) -> Command {
    let mut command = tool(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    command.current_dir(workspace);
    command
}

/// A line of `rustc -vV`.
fn about_rustc(workspace: &Path, start: &str) -> Result<String, ToolError> {
    let text = run(rustc(workspace).arg("-vV"))?;
    Ok(text.lines().find_map(|line| line.strip_prefix(start)).unwrap_or_default().into())
}

/// Fails unless the compilers are the pinned ones.
pub fn check(workspace: &Path, with_go: bool) -> Result<(), ToolchainError> {
    let go =
        with_go.then(|| run(tool("go").current_dir(workspace).args(["env", "GOVERSION"]))).transpose()?;
    compare(&about_rustc(workspace, "release: ")?, go.as_deref())
}

pub fn compare(rust: &str, go: Option<&str>) -> Result<(), ToolchainError> {
    match go.map(|go| go.trim().trim_start_matches("go")) {
        _ if rust != RUST => Err(ToolchainError::Rust(rust.into())),
        Some(go) if go != GO => Err(ToolchainError::Go(go.into())),
        _ => Ok(()),
    }
}

/// Returns the flags that make gcc use the locked C library in `sysroot`, the unpacked `Part::Link`. Without `-B`, gcc
/// would search its own library folders first. `-idirafter` takes the kernel's headers from this machine, which is safe
/// because their constants never change.
fn c_flags(sysroot: &Path) -> [String; 5] {
    let sysroot = sysroot.display();
    [
        format!("--sysroot={sysroot}"),
        format!("-B{sysroot}/usr/lib/gcc/x86_64-linux-gnu/12"),
        format!("-B{sysroot}/usr/lib/x86_64-linux-gnu"),
        "-idirafter/usr/include/x86_64-linux-gnu".into(),
        "-idirafter/usr/include".into(),
    ]
}

/// As both Go and the crate cc split them.
fn quoted(flags: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(flags.into_iter().map(|flag| format!("'{flag}'"))).join(" ")
}

/// The value of CC for Go.
pub fn c_compiler(sysroot: &Path) -> String {
    format!("cc {}", quoted(c_flags(sysroot)))
}

/// For a cargo that compiles static programs into `target`. The workspace's path is not among the flags: cargo names its
/// sources from its root, and clones share what they compiled.
pub fn cargo_variables(
    workspace: &Path,
    sysroot: &Path,
    target: &Path,
) -> Result<[(&'static str, String); 5], ToolError> {
    // As cargo finds it, also without HOME. gcc compares prefixes as text, so a spare slash must go.
    let home = std::env::var_os("CARGO_HOME").filter(|home| !home.is_empty()).map(PathBuf::from);
    let home = home.unwrap_or_else(|| std::env::home_dir().unwrap_or_default().join(".cargo"));
    let home = home.components().as_path().display();
    let (rust, target) = (run(rustc(workspace).args(["--print", "sysroot"]))?, target.display());
    let commit = about_rustc(workspace, "commit-hash: ")?;
    let mut flags = vec![
        "-Ctarget-feature=+crt-static".to_owned(),
        format!("--remap-path-prefix={home}=/cargo"),
        format!("--remap-path-prefix={target}=/target"),
        // Where the component rust-src is installed, panics in the standard library would name it.
        format!("--remap-path-prefix={}/lib/rustlib/src/rust=/rustc/{commit}", rust.trim_end()),
    ];
    flags.extend(c_flags(sysroot).map(|flag| format!("-Clink-arg={flag}")));
    let c_paths = format!("'-ffile-prefix-map={home}=/cargo' '-ffile-prefix-map={target}=/target'");
    // The `-B` flags name the locked GCC 12's folders, and only linking needs them. When compiling, they would also
    // select its headers, such as immintrin.h, which GCC 16 refuses.
    let compiling = c_flags(sysroot).into_iter().filter(|flag| !flag.starts_with("-B"));
    Ok([
        ("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")),
        ("CFLAGS", format!("{} {c_paths}", quoted(compiling))),
        ("CC_SHELL_ESCAPED_FLAGS", "1".into()),
        // A builder's own setting would change the programs.
        ("CARGO_INCREMENTAL", "0".into()),
        ("CARGO_TARGET_DIR", target.to_string()),
    ])
}
