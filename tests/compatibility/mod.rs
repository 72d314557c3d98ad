//! What the compatibility tests of all packages share: where the fixtures are, and how what was read from them is
//! compared. README.md says how each fixture was made.

// Each test program uses its own part of this.
#![allow(dead_code)]

pub mod command_line;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The commit whose programs wrote the fixtures.
const COMMIT: &str = "9ed1074";
/// Of `wallet.json`, whose wallet owns the cluster of the fixtures.
pub const PASSWORD: &str = "development";

pub fn path(name: &str) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = package.ancestors().map(|folder| folder.join("tests/compatibility").join(COMMIT));
    folders.find(|folder| folder.is_dir()).expect("the folder of fixtures").join(name)
}

pub fn bytes(name: &str) -> Vec<u8> {
    fs::read(path(name)).unwrap_or_else(|error| panic!("cannot read the fixture {name}: {error}"))
}

pub fn text(name: &str) -> String {
    String::from_utf8(bytes(name)).unwrap()
}

/// Copies a file or folder with the private modes that it had, which git does not keep.
pub fn copy(name: &str, to: &Path) {
    let from = path(name);
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        for entry in names_in(name) {
            copy(&format!("{name}/{entry}"), &to.join(entry));
        }
    } else {
        fs::write(to, bytes(name)).unwrap();
    }
    fs::set_permissions(to, PermissionsExt::from_mode(if from.is_dir() { 0o700 } else { 0o600 })).unwrap();
}

/// What a folder of fixtures holds, sorted.
pub fn names_in(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(path(folder)).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Asserts that today's code found these lines, exactly those of `expected/NAME.txt`.
#[track_caller]
pub fn assert_content(name: &str, found: &[String]) {
    let (expected, found) = (expected(name, found), found.join("\n"));
    for (number, (expected, found)) in (1..).zip(expected.lines().zip(found.lines())) {
        assert_eq!(found, expected, "line {number} of expected/{name}.txt");
    }
    assert_eq!(found.lines().count(), expected.lines().count(), "lines of expected/{name}.txt");
}

/// The text of `expected/NAME.txt`. What was found is left in the target directory under the same name, for `diff`.
fn expected(name: &str, found: &[String]) -> String {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("compatibility");
    let file = folder.join(format!("{name}.txt"));
    fs::create_dir_all(&folder).and_then(|()| fs::write(&file, found.join("\n") + "\n")).unwrap();
    println!("found: {}", file.display());
    text(&format!("expected/{name}.txt"))
}
