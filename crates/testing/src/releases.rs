//! The files that earlier releases wrote, and how what was read from them is compared. `tests/compatibility/README.md`
//! says how each was made.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt};
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The fixtures of the release with this commit.
#[derive(Clone, Copy, Debug)]
pub struct Release(pub &'static str);

pub const OLDEST: Release = Release("9ed1074");
pub const V0_3: Release = Release("5761bc7");
pub const V0_4: Release = Release("2e3dde62");
pub const V0_5: Release = Release("e0ec6ca5");
pub const V0_6: Release = Release("2cf464ec");
/// The latest release. A test of one release's fixture names that release instead.
pub const PREVIOUS: Release = V0_6;
pub const ALL: [Release; 5] = [OLDEST, V0_3, V0_4, V0_5, V0_6];
/// The releases whose fixtures include two whole clusters, in the same layout.
pub const SINCE_0_3: [Release; 4] = [V0_3, V0_4, V0_5, V0_6];
/// The releases whose fixtures also include a release folder, the CLI's configuration, scoped shares and rqlite's data.
pub const SINCE_0_4: [Release; 3] = [V0_4, V0_5, V0_6];
/// The releases whose self-hosted cluster also has a service's credential and copies of the recovery files.
pub const SINCE_0_5: [Release; 2] = [V0_5, V0_6];

/// Of every keystore among the fixtures.
pub const PASSWORD: &str = "development";

impl Release {
    pub fn path(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility").join(self.0).join(name)
    }

    pub fn bytes(self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap_or_else(|error| panic!("cannot read {}/{name}: {error}", self.0))
    }

    pub fn text(self, name: &str) -> String {
        String::from_utf8(self.bytes(name)).unwrap()
    }

    pub fn json(self, name: &str) -> Value {
        serde_json::from_slice(&self.bytes(name)).unwrap()
    }

    /// Asserts that `found` has everything that is in this JSON file.
    #[track_caller]
    pub fn assert_nothing_lost(self, name: &str, found: &Value) {
        assert_eq!(compare(name, &self.json(name), found), Ok(()));
    }

    /// Copies a file or folder with the private modes that it had, which git does not keep.
    pub fn copy(self, name: &str, to: &Path) {
        let is_folder = self.path(name).is_dir();
        if is_folder {
            fs::create_dir_all(to).unwrap();
            for entry in self.names_in(name) {
                self.copy(&format!("{name}/{entry}"), &to.join(entry));
            }
        } else {
            fs::write(to, self.bytes(name)).unwrap();
        }
        fs::set_permissions(to, PermissionsExt::from_mode(if is_folder { 0o700 } else { 0o600 })).unwrap();
    }

    /// The entries of a folder, sorted.
    pub fn names_in(self, folder: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(folder)).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// Asserts that today's code found exactly the lines of `expected/NAME.txt`.
    #[track_caller]
    pub fn assert_content(self, name: &str, found: &[String]) {
        let (expected, found) = (self.expected(name, found), found.join("\n"));
        let file = format!("{}/expected/{name}.txt", self.0);
        for (number, (expected, found)) in (1..).zip(expected.lines().zip(found.lines())) {
            assert_eq!(found, expected, "line {number} of {file}");
        }
        assert_eq!(found.lines().count(), expected.lines().count(), "lines of {file}");
    }

    /// The text of `expected/NAME.txt`. What was found is left beside the test program, for `diff`.
    pub(crate) fn expected(self, name: &str, found: &[String]) -> String {
        let file = std::env::current_exe().unwrap().with_file_name(format!("found-{}-{name}.txt", self.0));
        fs::write(&file, found.join("\n") + "\n").unwrap();
        println!("found: {}", file.display());
        self.text(&format!("expected/{name}.txt"))
    }
}

/// Names the first value of `before` that `today` lacks. Objects may have gained members.
pub fn compare(place: &str, before: &Value, today: &Value) -> Result<(), String> {
    match (before, today) {
        (Value::Object(before), _) => {
            before.iter().try_for_each(|(key, value)| compare(&format!("{place}.{key}"), value, &today[key]))
        }
        (Value::Array(before), Value::Array(today)) if before.len() == today.len() => {
            // An agent lists its peers in the order in which it last set them.
            let [mut before, mut today] = [before, today].map(Vec::from_iter);
            for list in [&mut before, &mut today] {
                list.sort_by_key(|item| item["public_key"].as_str());
            }
            before.iter().zip(today).try_for_each(|(before, today)| compare(place, before, today))
        }
        _ if before == today => Ok(()),
        _ => Err(format!("{place} was {before}, and is {today}")),
    }
}

/// Returns a line for each entry below `top`: its path, mode and time, and a file's SHA-256 or a link's target.
pub fn listing(top: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let status = path.symlink_metadata().unwrap();
            let name = path.strip_prefix(top).unwrap().display();
            let mut line = format!("{name} {:o} {}", status.mode(), status.mtime());
            if status.is_file() {
                line += &format!(" {}", hex(&Sha256::digest(fs::read(&path).unwrap())));
            } else if status.is_symlink() {
                line += &format!(" {}", fs::read_link(&path).unwrap().display());
            } else if status.is_dir() {
                folders.push(path);
            }
            lines.push(line);
        }
    }
    lines.sort();
    lines
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
