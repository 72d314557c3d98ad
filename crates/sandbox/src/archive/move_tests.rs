//! Passes between two folders, with generated trees that change in between.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use sha2::{Digest as _, Sha256};

use super::*;
use crate::archive::tests::trees::{describe, generate};
use crate::archive::tests::{ALWAYS, place};

struct Nodes {
    _root: tempfile::TempDir,
    data: PathBuf,
    /// The target's data folder.
    new: PathBuf,
    source: Move,
    target: Move,
    digests: Digests,
}

impl Nodes {
    fn new() -> Self {
        let (root, data, _) = place();
        let [source, target] = ["source", "target"].map(|name| Move::at(root.path().join(name)));
        Self { new: root.path().join("new"), _root: root, data, source, target, digests: Digests::default() }
    }

    fn owner(&self) -> (u32, u32) {
        self.data.metadata().map(|it| (it.uid(), it.gid())).unwrap()
    }

    /// Returns the hash of the index, and the changes.
    fn changes(&mut self, is_last: bool) -> ([u8; 32], Vec<u8>) {
        let (mut index, mut changes) = (Vec::new(), Vec::new());
        std::io::copy(&mut self.target.begin_pass(ALWAYS).unwrap(), &mut index).unwrap();
        self.source.receive(0, &index).unwrap();
        self.source.send((&self.data, is_last), &mut self.digests, &mut changes, ALWAYS).unwrap();
        (Sha256::digest(index).into(), changes)
    }

    /// Returns how much was sent.
    fn pass(&mut self, generation: Option<u64>) -> usize {
        let (base, changes) = self.changes(generation.is_some());
        self.target.receive(0, &changes).unwrap();
        self.target.check_received(&Sha256::digest(&changes).into(), ALWAYS).unwrap();
        self.target.apply(&base, generation.map(|it| (it, self.owner())), ALWAYS).unwrap();
        changes.len()
    }

    #[track_caller]
    fn finish(&mut self) {
        self.pass(Some(7));
        assert_eq!(self.target.generation().unwrap(), Some(7));
        (0..2).for_each(|_| self.target.adopt(&self.new, self.owner(), "aside-7").unwrap());
        // A power cut may keep the rest from being discarded. A later pass must leave the service's files alone.
        let expected = without_space(&self.data);
        fs::write(self.data.join("kept"), "later").unwrap_or_default();
        self.pass(None);
        self.target.discard(ALWAYS).unwrap();
        assert_eq!(without_space(&self.new), expected);
    }
}

/// A move copies whole blocks, so a file with holes may take more space.
fn without_space(top: &Path) -> Vec<(PathBuf, String)> {
    let strip = |line: String| match line.split_once(" blocks") {
        Some((head, tail)) => format!("{}{tail}", head.trim_end_matches(char::is_numeric)),
        None => line,
    };
    describe(top).into_iter().map(|(path, line)| (path, strip(line))).collect()
}

#[test]
fn a_generated_folder_arrives_as_it_is_whatever_has_changed_between_the_passes() {
    for seed in 0..8 {
        let mut nodes = Nodes::new();
        generate(&nodes.data, seed);
        nodes.pass(None);
        let files = describe(&nodes.data).into_keys().map(|path| nodes.data.join(path));
        let files = Vec::from_iter(files.filter(|path| path.symlink_metadata().unwrap().is_file()));
        for (number, path) in (seed..).zip(files) {
            let file = File::options().write(true).open(&path).unwrap();
            let size = file.metadata().unwrap().len();
            match number % 7 {
                0 => file.write_all_at(b"changed", size / 2).unwrap(),
                1 => file.set_len(size / 3).unwrap(),
                // The same size, with a hole in place of its data.
                2 => file.set_len(0).and_then(|()| file.set_len(size)).unwrap(),
                3 => file.set_len(size + 70_000).unwrap(),
                4 => fs::remove_file(&path).and_then(|()| fs::create_dir(&path)).unwrap(),
                5 => fs::rename(&path, nodes.data.join(format!("renamed-{number}"))).unwrap(),
                _ => {}
            }
        }
        nodes.finish();
    }
}

#[test]
fn only_changed_blocks_travel_also_after_a_rename_and_an_interruption() {
    const SIZE: usize = 4 << 20;
    let mut nodes = Nodes::new();
    fs::write(nodes.data.join("table"), Vec::from_iter((0..SIZE).map(|it| (it % 251) as u8))).unwrap();
    let (_, changes) = nodes.changes(false);
    nodes.target.receive(0, &changes[..3 * SIZE / 4]).unwrap();
    assert!(nodes.pass(None) < SIZE / 2, "the interrupted pass was lost");

    fs::rename(nodes.data.join("table"), nodes.data.join("other")).unwrap();
    File::options()
        .write(true)
        .open(nodes.data.join("other"))
        .unwrap()
        .write_all_at(b"row", 1 << 20)
        .unwrap();
    assert!(nodes.pass(Some(3)) < 80_000);
    // A move that was cancelled is not complete for the next.
    nodes.pass(None);
    assert_eq!(nodes.target.generation().unwrap(), None);
    assert!(nodes.target.adopt(&nodes.new, nodes.owner(), "aside-3").is_err());

    fs::create_dir(&nodes.new).and_then(|()| fs::write(nodes.new.join("spare"), "its own")).unwrap();
    nodes.finish();
    assert_eq!(fs::read(nodes.new.with_extension("aside-7").join("spare")).unwrap(), b"its own");
}

#[test]
fn the_scattered_pages_that_a_database_writes_at_its_stop_cost_only_their_own_size() {
    const PAGE: usize = 8192;
    const WRITTEN: usize = 64;
    let mut nodes = Nodes::new();
    fs::write(nodes.data.join("table"), vec![1; 8 * WRITTEN * PAGE]).unwrap();
    nodes.pass(None);
    let table = File::options().write(true).open(nodes.data.join("table")).unwrap();
    (0..WRITTEN).for_each(|page| table.write_all_at(&[2; PAGE], (8 * page * PAGE) as u64).unwrap());
    let sent = nodes.pass(Some(3));
    assert!(sent < (WRITTEN + 1) * PAGE, "{sent} bytes");
    nodes.finish();
}

#[test]
fn changes_for_another_index_or_that_are_cut_short_complete_nothing() {
    let mut nodes = Nodes::new();
    let (base, changes) = nodes.changes(true);
    nodes.target.receive(0, &changes[..600]).unwrap();
    assert!(nodes.target.check_received(&Sha256::digest(&changes).into(), ALWAYS).is_err());
    assert!(nodes.target.apply(&base, Some((7, nodes.owner())), ALWAYS).is_err());
    nodes.pass(None);
    nodes.target.receive(0, &changes).unwrap();
    assert!(nodes.target.apply(&base, Some((7, nodes.owner())), ALWAYS).is_err());
    assert_eq!(nodes.target.generation().unwrap(), None);
    nodes.finish();
}

#[test]
fn a_file_that_has_not_changed_since_an_earlier_pass_is_not_read_again() {
    let (mut nodes, later) = (Nodes::new(), i64::MAX);
    nodes.pass(None);
    let file = File::options().read(true).write(true).open(nodes.data.join("kept")).unwrap();
    let reads = std::cell::Cell::new(0);
    let mut compare = || {
        let count = || {
            reads.set(reads.get() + 1);
            Ok(())
        };
        let mut index =
            Index::read(nodes.target.begin_pass(ALWAYS).unwrap(), &mut nodes.digests, later, &count).unwrap();
        (index.changes(&file, &nix::sys::stat::fstat(&file).unwrap()).unwrap().len(), reads.take())
    };
    assert_eq!([compare(), compare()], [(0, 1), (0, 0)]);
    file.write_all_at(b"newer", 0).unwrap();
    assert_eq!([compare(), compare()], [(1, 1), (1, 1)]);
}
