//! The files that earlier releases wrote, and how what was read from them is compared. `tests/compatibility/README.md`
//! says how each was made.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The fixtures of the release with this commit.
#[derive(Clone, Copy, Debug)]
pub struct Release(pub &'static str);

pub const OLDEST: Release = Release("9ed1074");
pub const V0_3: Release = Release("5761bc7");
pub const V0_4: Release = Release("2e3dde62");
pub const V0_5: Release = Release("e0ec6ca5");
/// The latest release. A test of one release's fixture names that release instead.
pub const PREVIOUS: Release = V0_5;
pub const ALL: [Release; 4] = [OLDEST, V0_3, V0_4, V0_5];
/// The releases whose fixtures include two whole clusters, in the same layout.
pub const SINCE_0_3: [Release; 3] = [V0_3, V0_4, V0_5];
/// The releases whose fixtures also include a release folder, the CLI's configuration, scoped shares and rqlite's data.
pub const SINCE_0_4: [Release; 2] = [V0_4, V0_5];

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

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
