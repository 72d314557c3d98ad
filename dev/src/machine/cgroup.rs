//! The control group of one boot. The node sees it as the root of its own tree, and freezing it pauses the whole node.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Failure;

pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn create() -> Result<Self, Failure> {
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        let tree = mounts.lines().find_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
            [_, place, "cgroup2", ..] => Some(place),
            _ => None,
        });
        let tree = Path::new(tree.ok_or("cannot make a control group: cgroup2 is not mounted")?);
        let path = tree.join(format!("orama-machine-{}", std::process::id()));
        // A machine that was killed may have had this number.
        let _none = remove(&path);
        fs::create_dir(&path).map_err(|error| format!("cannot make {}: {error}", path.display()))?;
        Ok(Self(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.0) {
            eprintln!("cannot remove {}: {error}", self.0.display());
        }
    }
}

fn remove(group: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(group)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove(&entry.path())?;
        }
    }
    fs::remove_dir(group)
}
