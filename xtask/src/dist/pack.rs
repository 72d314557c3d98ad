//! Tar files that depend only on the names, contents and executable bits of their members.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{DistError, NAME, PARTS, create, failed, files, run};

fn tar(folder: &Path, seconds: &str) -> Command {
    let mut tar = Command::new("tar");
    tar.current_dir(folder).env_remove("TAR_OPTIONS").arg(format!("--mtime=@{seconds}"));
    tar.args(["--format=gnu", "--sort=name", "--hard-dereference", "--mode=u+rw,go=rX,a-st"]);
    tar.args(["--owner=root:0", "--group=root:0"]);
    tar
}

pub(super) fn files_of<'a>(
    folder: &Path,
    names: impl Iterator<Item = &'a str>,
    to: &Path,
) -> Result<(), DistError> {
    run(tar(folder, "0")
        .args(["--create", "--dereference", "--file=-", "--"])
        .args(names)
        .stdout(create(to)?))
}

/// Adds checksums to the staged folder in `out`, and packs it with the date of the image's source.
pub(super) fn archive(out: &Path) -> Result<PathBuf, DistError> {
    let (stage, archive) = (out.join(NAME), format!("{NAME}.tar.gz"));
    let names = files(&stage).map_err(failed(&stage))?;
    run(Command::new("sha256sum")
        .current_dir(&stage)
        .args(&names)
        .stdout(create(&stage.join("SHA256SUMS"))?))?;
    let os_release =
        fs::read_to_string(stage.join(PARTS).join("root/etc/os-release")).map_err(failed(&stage))?;
    let date = os_release.lines().find_map(|line| line.strip_prefix("ORAMA_SOURCE_DATE=")).unwrap_or("0");
    // The file system decides which files have holes, and where. So only disks are stored sparse, and by their zeros.
    let disks = names.iter().filter(|name| name.starts_with("share/orama/image"));
    let disks = disks.filter(|name| name.extension().is_some_and(|extension| extension == "img"));
    let disks = Vec::from_iter(disks.map(|name| Path::new(NAME).join(name)));
    let excluded = disks.iter().map(|disk| format!("--exclude={}", disk.display()));
    run(tar(out, date).args(excluded).args(["--create", "--file=unfinished.tar", NAME]))?;
    run(tar(out, date)
        .args(["--append", "--file=unfinished.tar", "--sparse", "--hole-detection=raw"])
        .args(&disks))?;
    run(Command::new("gzip").current_dir(out).env_remove("GZIP").args([
        "--no-name",
        "--force",
        "unfinished.tar",
    ]))?;
    fs::rename(out.join("unfinished.tar.gz"), out.join(&archive)).map_err(failed(out))?;
    let checksum = create(&out.join(format!("{archive}.sha256")))?;
    run(Command::new("sha256sum").current_dir(out).arg(&archive).stdout(checksum))?;
    Ok(out.join(archive))
}
