//! For the image and for host tests, which include this file: a service's module with its patches, if it has any. Go builds nothing
//! changed from its cache, so such a module is vendored in a copy first.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Where to build, and Go's flag for it. `scratch` should be the same folder each time, or Go compiles all C code again.
pub fn prepared(module: &Path, scratch: &Path) -> io::Result<(PathBuf, &'static str)> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(module)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    let patches: Vec<_> = names.iter().filter(|name| name.ends_with(".patch")).collect();
    if patches.is_empty() {
        return Ok((module.to_owned(), "-mod=readonly"));
    }
    std::fs::create_dir_all(scratch)?;
    for name in &names {
        std::fs::copy(module.join(name), scratch.join(name))?;
    }
    let path = format!("{}:/usr/local/go/bin", std::env::var("PATH").unwrap_or_default());
    let run = |program: &str, arguments: &[&str]| {
        let status =
            Command::new(program).args(arguments).current_dir(scratch).env("PATH", &path).status()?;
        if !status.success() {
            return Err(io::Error::other(format!("{program} {} failed ({status})", arguments.join(" "))));
        }
        Ok(())
    };
    run("go", &["mod", "vendor"])?;
    for patch in patches {
        run("patch", &["-p1", "--force", "--silent", "--fuzz=0", "-i", patch])?;
    }
    Ok((scratch.to_owned(), "-mod=vendor"))
}
