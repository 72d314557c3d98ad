//! Which rows have passed, when, and on which working tree. The file is only a cache: if it is lost or damaged, rows run again.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::prose::{self, Pages};

/// In the target directory.
pub const FILE: &str = "test-passes.json";

/// A hash of what a row depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tree(pub u64);

/// Hashes of the files that git does not ignore, committed or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// Covers all files but the pages.
    pub code: u64,
    pub pages: BTreeMap<String, u64>,
}

impl Files {
    /// None outside a git checkout.
    pub fn of(root: &Path) -> Option<Self> {
        let mut git = Command::new("git");
        git.current_dir(root).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
        let listed = git.output().ok().filter(|output| output.status.success())?.stdout;
        let (mut code, mut pages) = (DefaultHasher::new(), BTreeMap::new());
        for name in BTreeSet::from_iter(listed.strip_suffix(&[0])?.split(|byte| *byte == 0)) {
            let path = root.join(OsStr::from_bytes(name));
            // Git lists a deleted file until the deletion is staged.
            let Ok(metadata) = path.symlink_metadata() else { continue };
            let file = hash((name, metadata.mode() & 0o100, fs::read_link(&path).ok(), fs::read(&path).ok()));
            let name = String::from_utf8_lossy(name);
            if prose::is_page(&name) {
                pages.insert(name.into_owned(), file);
            } else {
                file.hash(&mut code);
            }
        }
        Some(Self { code: code.finish(), pages })
    }

    /// The tree as a row sees it that reads these pages.
    pub fn tree(&self, read: &Pages) -> Tree {
        Tree(hash((self.code, Vec::from_iter(self.pages.iter().filter(|(path, _)| read.contain(path))))))
    }
}

pub fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    pub unix_seconds: u64,
    /// None when the pass is not to spare any tree another run.
    pub tree: Option<Tree>,
}

impl Pass {
    pub fn now(tree: Option<Tree>) -> Self {
        Self { unix_seconds: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(), tree }
    }
}

/// The last pass of each row that has not failed since.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record(BTreeMap<String, Pass>);

impl Record {
    pub fn load(path: &Path) -> Self {
        fs::read(path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Changes the file atomically. If that fails the file is removed, so that a pass never outlives a later failure.
    pub fn update(path: &Path, change: impl FnOnce(&mut Self)) {
        let write = || -> io::Result<()> {
            let folder = File::open(path.with_file_name("."))?;
            // Other runs may share the target directory.
            folder.lock()?;
            let mut record = Self::load(path);
            change(&mut record);
            let temporary = path.with_extension("new");
            let mut file = File::create(&temporary)?;
            file.write_all(&serde_json::to_vec_pretty(&record)?)?;
            file.sync_all()?;
            fs::rename(temporary, path)?;
            folder.sync_all()
        };
        if let Err(error) = write() {
            let next = if fs::remove_file(path).is_ok() { "--full will start over" } else { "delete it" };
            eprintln!("warning: cannot write {}: {error}; {next}", path.display());
        }
    }

    /// `None` records a failure.
    pub fn set(&mut self, key: &str, pass: Option<Pass>) {
        match pass {
            Some(pass) => self.0.insert(key.to_owned(), pass),
            None => self.0.remove(key),
        };
    }

    /// Makes the row due again, and keeps its age.
    pub fn expire(&mut self, key: &str) {
        if let Some(pass) = self.0.get_mut(key) {
            pass.tree = None;
        }
    }

    pub fn passed_at(&self, key: &str) -> Option<u64> {
        self.0.get(key).map(|pass| pass.unix_seconds)
    }

    pub fn passed_on(&self, key: &str, tree: Option<Tree>) -> bool {
        tree.is_some() && self.0.get(key).is_some_and(|pass| pass.tree == tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TREE: Option<Tree> = Some(Tree(1));

    fn pass(path: &Path, key: &str) {
        Record::update(path, |record| record.set(key, Some(Pass::now(TREE))));
    }

    #[test]
    fn a_pass_holds_for_its_tree_until_a_failure() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        pass(&path, "a");
        pass(&path, "b");
        Record::update(&path, |record| record.set("b", None));
        let mut record = Record::load(&path);
        assert!(record.passed_on("a", TREE) && !record.passed_on("a", Some(Tree(2))));
        assert_eq!(record.passed_at("b"), None);
        record.expire("a");
        assert!(!record.passed_on("a", TREE) && !record.passed_on("a", None));
        assert!(record.passed_at("a").is_some());
    }

    #[test]
    fn a_damaged_file_is_replaced_and_a_failed_write_keeps_no_pass() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        fs::write(&path, b"{\"a\":{\xff").unwrap();
        assert_eq!(Record::load(&path), Record::default());
        pass(&path, "a");
        assert!(Record::load(&path).passed_on("a", TREE));
        fs::create_dir(path.with_extension("new")).unwrap();
        Record::update(&path, |record| record.set("a", None));
        assert_eq!(Record::load(&path), Record::default());
    }

    #[test]
    fn a_tree_is_its_content_whether_staged_or_not() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        let git = |words: &[&str]| {
            assert!(Command::new("git").current_dir(root).args(words).output().unwrap().status.success());
        };
        let with = |name: &str, text: &str| {
            fs::write(root.join(name), text).unwrap();
            Files::of(root).unwrap()
        };
        assert_eq!(Files::of(root), None);
        git(&["init"]);
        let without = with(".gitignore", "ignored");
        let first = with("a", "1");
        assert_ne!(first, without);
        git(&["add", "."]);
        assert_eq!(with("ignored", "1"), first);
        assert_ne!(with("a", "2"), first);
        fs::remove_file(root.join("a")).unwrap();
        assert_eq!(Files::of(root), Some(without));

        let without = Files::of(root).unwrap();
        let (before, after) = (with("page.md", "1"), with("page.md", "2"));
        assert_eq!(without.tree(&Pages::default()), before.tree(&Pages::default()));
        assert_ne!(without.tree(&Pages::all()), before.tree(&Pages::all()));
        assert_eq!(before.tree(&Pages::default()), after.tree(&Pages::default()));
        assert_ne!(before.tree(&Pages::all()), after.tree(&Pages::all()));
        assert_ne!(with("a", "3").tree(&Pages::default()), after.tree(&Pages::default()));
    }
}
