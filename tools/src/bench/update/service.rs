//! What a node downloads when Debian's Redis is added to its release, against the compressed size of the added files.

use std::fs;
use std::path::Path;
use std::process::Command;

use orama_release::make::Folder;

use super::{UpdateError, aim, cost, delta, make, publish, read, run_tool};
use crate::image::{Extension, Image, ServiceArguments};
use crate::setup;
use crate::workspace::Workspace;

/// Of the compressed size.
const OF_FILES: f64 = 1.2;
const PROGRAM: &str = "usr/bin/redis-server";
const PROFILE: &str = "version = 1\nname = 'redis'\nbinary = '/usr/bin/redis-server'\nuser.uid = 3002\nseccomp.mode = 'audit'\n";

/// `running` is the newest of `releases`.
pub fn measure(
    workspace: &Workspace,
    (releases, running): (&Folder, &Image),
    (folder, level): (&Path, i32),
    missed: &mut Vec<String>,
) -> Result<(), UpdateError> {
    let failed = |source| UpdateError::File { path: folder.into(), source };
    let (service, unpacked) = (folder.join("redis"), setup::debian_12_folder(workspace));
    make(&service)?;
    fs::copy(unpacked.join(PROGRAM), service.join("redis-server")).map_err(failed)?;
    fs::write(service.join("redis.toml"), PROFILE).map_err(failed)?;
    let services = ServiceArguments { folders: vec![service], libraries: Some(unpacked.clone()) };
    let out = Some(folder.join("with-redis"));
    let image = Extension { from: running.disk.clone(), services, out, ..Extension::default() }.run()?;
    let manifest = publish(releases, [&image.rootfs, &image.uki], &image.version, level)?;
    let fetched = cost(releases, delta(&manifest)?)?;

    let root = image.folder.join("root");
    run_tool(Command::new("unsquashfs").arg("-d").args([&root, &image.rootfs]).arg("lib"))?;
    let mut added = read(&unpacked.join(PROGRAM))?;
    for library in fs::read_dir(root.join("lib")).map_err(failed)?.flatten() {
        if !running.folder.join("work/rootfs/lib").join(library.file_name()).exists() {
            added.extend(read(&library.path())?);
        }
    }
    let compressed = zstd::encode_all(&added[..], level).map_err(failed)?.len();
    let ratio = fetched as f64 / compressed as f64;
    let text =
        format!("adding Redis: {fetched} bytes, {ratio:.2} of its {compressed} by zstd (aim {OF_FILES})");
    aim(missed, text, ratio <= OF_FILES);
    Ok(())
}
