//! For the image and for host tests, which include this file: a service's module with its patch, if it has one. Go builds nothing
//! changed from its cache, so such a module is vendored in a copy first.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

const PATCH: &str = "vendor.patch";

/// Where to build, and Go's flag for it. `scratch` should be the same folder each time, or Go compiles all C code again.
pub fn prepared(module: &Path, scratch: &Path) -> io::Result<(PathBuf, &'static str)> {
    if !module.join(PATCH).exists() {
        return Ok((module.to_owned(), "-mod=readonly"));
    }
    std::fs::create_dir_all(scratch)?;
    for entry in std::fs::read_dir(module)? {
        let entry = entry?;
        std::fs::copy(entry.path(), scratch.join(entry.file_name()))?;
    }
    let path = format!("{}:/usr/local/go/bin", std::env::var("PATH").unwrap_or_default());
    for (program, arguments) in
        [("go", &["mod", "vendor"][..]), ("patch", &["-p1", "--force", "--silent", "--fuzz=0", "-i", PATCH])]
    {
        let status =
            Command::new(program).args(arguments).current_dir(scratch).env("PATH", &path).status()?;
        if !status.success() {
            return Err(io::Error::other(format!("{program} {} failed ({status})", arguments.join(" "))));
        }
    }
    Ok((scratch.to_owned(), "-mod=vendor"))
}
