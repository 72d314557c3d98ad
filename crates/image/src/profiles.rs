//! Which programs and users an image needs: those that its profiles name, and no others. Reads two fields of each file;
//! `orama_config::root` validates them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::configuration;

#[derive(Debug, thiserror::Error)]
pub enum ProfilesError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
}

#[derive(Deserialize)]
struct Profile {
    binary: PathBuf,
    user: Option<User>,
}

#[derive(Deserialize)]
struct User {
    uid: u32,
    gid: Option<u32>,
}

/// File names of the programs that the profiles in `folder` start.
pub fn programs(folder: &Path) -> Result<BTreeSet<String>, ProfilesError> {
    Ok(read(folder)?.values().map(|profile| program_name(&profile.binary)).collect())
}

/// /etc/passwd and /etc/group.
pub fn accounts(folder: &Path) -> Result<(String, String), ProfilesError> {
    let (mut passwd, mut group) = ("root:x:0:0:root:/:/\n".to_owned(), "root:x:0:\n".to_owned());
    for (name, profile) in read(folder)? {
        let Some(User { uid, gid }) = profile.user else { continue };
        let gid = gid.unwrap_or(uid);
        passwd += &format!("{name}:x:{uid}:{gid}:{name}:/:/\n");
        group += &format!("{name}:x:{gid}:\n");
    }
    Ok((passwd, group))
}

/// By name. A profile that is no TOML is left out: its service stays down on the node, and says why.
fn read(folder: &Path) -> Result<BTreeMap<String, Profile>, ProfilesError> {
    let failed = |source| ProfilesError::Read { path: folder.into(), source };
    let mut profiles = BTreeMap::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if let Some(name) = program_name(&path).strip_suffix(".toml") {
            let text = configuration::text(&path).map_err(|source| ProfilesError::Read { path, source })?;
            let profile = toml::from_str(&String::from_utf8_lossy(&text));
            profiles.extend(profile.ok().map(|profile| (name.to_owned(), profile)));
        }
    }
    Ok(profiles)
}

/// The last part of a path.
pub fn program_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_adds_its_program_and_a_broken_one_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        write("a.toml", "binary = \"/opt/orama/bin/one\"\n[seccomp]\nmode = \"audit\"\n");
        write("b.toml", "binary = = \"/opt/orama/bin/two\"\n");
        write("c.txt", "binary = \"/opt/orama/bin/three\"\n");
        fs::create_dir(folder.path().join("sets")).unwrap();
        assert_eq!(programs(folder.path()).unwrap(), BTreeSet::from(["one".to_owned()]));
        assert!(programs(&folder.path().join("nowhere")).is_err());
    }

    #[test]
    fn the_profiles_we_ship_name_seven_programs() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../policies");
        assert_eq!(programs(&folder).unwrap().len(), 7);
        assert!(accounts(&folder).unwrap().0.contains("\nregistry:x:1008:1008:"));
    }
}
