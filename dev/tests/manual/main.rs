//! The manual is true: its links resolve, its examples parse, and its reference tables are those of the code. It is tested
//! here because this package links the agent, the gateway and the guardian. The CLI's tests parse its command lines.

mod examples;
mod links;
mod reference;

use std::fs;
use std::path::{Path, PathBuf};

use orama_testing::manual::prose_and_blocks;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Every page of the manual, and the Markdown files beside it.
fn pages() -> Vec<PathBuf> {
    let folders =
        ["", "buildroot-external", "docs/install", "docs/operate", "docs/runbooks", "docs/reference"];
    let files = folders.iter().flat_map(|folder| fs::read_dir(root().join(folder)).unwrap());
    let paths = files.map(|entry| entry.unwrap().path()).chain([root().join("docs/tutorial.md")]);
    paths.filter(|path| path.extension() == Some("md".as_ref())).collect()
}
