//! For host tests of several crates, which include this file: the program of a service, built from its pinned module as for the
//! image. Go sees by itself whether there is anything to do.

#[path = "source.rs"]
mod source;

use std::path::{Path, PathBuf};
use std::process::Command;

/// `package`, and whether it needs a C compiler, as in `services/MODULE.toml`.
pub fn built(module: &Path, package: &str, (cgo, tags): (bool, &str), program: PathBuf) -> PathBuf {
    // `cargo xtask test` has compiled them for the images.
    let compiled = std::env::var_os("ORAMA_TEST_SERVICES").unwrap_or_default();
    let names = [program.file_name(), Path::new(package).file_name()];
    let is_it = |path: &PathBuf| path.is_file() && names.contains(&path.file_name());
    if let Some(found) = std::env::split_paths(&compiled).find(is_it) {
        return found;
    }
    self::compiled(module, package, (cgo, tags), program)
}

/// Always from this module, which may be of another release.
pub fn compiled(module: &Path, package: &str, (cgo, tags): (bool, &str), program: PathBuf) -> PathBuf {
    let path = std::env::var("PATH").unwrap_or_default();
    // Test programs may run side by side.
    let lock = std::fs::File::create(program.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let (module, mode) = source::prepared(module, &program.with_extension("source")).unwrap();
    let build = Command::new("go")
        .current_dir(module)
        .env("PATH", format!("{path}:/usr/local/go/bin"))
        .env("CGO_ENABLED", if cgo { "1" } else { "0" })
        .env_remove("GOFLAGS")
        .args(["build", mode, "-trimpath", "-buildvcs=false", "-tags", tags])
        .args(["-ldflags", "-s -w -extldflags -static", "-o"])
        .args([program.as_os_str(), package.as_ref()])
        .status();
    assert!(build.expect("go (https://go.dev/dl)").success(), "{} is not built", program.display());
    program
}
