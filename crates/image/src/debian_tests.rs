//! An archive in a folder, which apt reaches by `copy:` URLs. Its index is given, so nothing here uses the network.

use std::fs;
use std::path::Path;

use crate::debian::{Debian, DebianError, Entry, LOCK, Package, Part};
use crate::manifest::sha256;
use crate::tool::{run, tool};
use crate::toolchain::{GO, RUST, compare};

/// Puts a package with its version in the file `version` into the archive.
fn publish(at: &Path, version: &str) -> Entry {
    let (name, tree) = (Part::KernelSource.series()[0], at.join(version));
    let control =
        format!("Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: m\nDescription: d\n");
    fs::create_dir_all(tree.join("DEBIAN")).unwrap();
    fs::write(tree.join("DEBIAN/control"), control).unwrap();
    fs::write(tree.join("version"), version).unwrap();
    let file = at.join(format!("{version}.deb"));
    run(tool("dpkg-deb").args(["--nocheck", "--build"]).args([&tree, &file])).unwrap();
    let sha256 = base16ct::lower::encode_string(&sha256(&file).unwrap());
    let package = Package { name: name.into(), version: version.into(), source: name.into(), sha256 };
    Entry { package, url: format!("copy://{}", file.display()) }
}

/// With the versions 1 and 2, of which the first is locked.
fn archive() -> (tempfile::TempDir, Entry, Entry) {
    let folder = tempfile::tempdir().unwrap();
    let (locked, newer) = (publish(folder.path(), "1"), publish(folder.path(), "2"));
    fs::create_dir(folder.path().join("image")).unwrap();
    fs::write(folder.path().join(LOCK), locked.table()).unwrap();
    (folder, locked, newer)
}

fn debian(at: &Path, offered: &[&Entry]) -> Debian {
    let debian = Debian::open(at, &at.join("cache")).unwrap();
    debian.offered.set(offered.iter().copied().cloned().collect()).unwrap();
    debian
}

/// The version that is unpacked, and the number of notes.
fn used(debian: &Debian) -> (String, usize) {
    let unpacked = debian.unpacked(Part::KernelSource).unwrap();
    let version = fs::read_to_string(unpacked.root.join("version")).unwrap();
    assert_eq!(unpacked.packages[0].version, version);
    (version, unpacked.notes.len())
}

#[test]
fn threads_get_the_locked_package_and_then_need_no_archive() {
    let (folder, _, newer) = archive();
    let at = folder.path();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| assert_eq!(used(&debian(at, &[&newer])), ("1".into(), 0)));
        }
    });
    fs::remove_file(at.join("1.deb")).unwrap();
    debian(at, &[]).require(&[Part::KernelSource]).unwrap();
}

#[test]
fn a_dropped_package_is_replaced_with_a_note_except_in_a_release() {
    let (folder, _, newer) = archive();
    let at = folder.path();
    fs::rename(at.join("1.deb"), at.join("kept")).unwrap();
    assert_eq!(used(&debian(at, &[&newer])), ("2".into(), 1));
    assert_eq!(used(&debian(at, &[])), ("2".into(), 1), "the replacement is remembered");
    let release = debian(at, &[&newer]);
    assert!(matches!(release.require(&[Part::KernelSource]), Err(DebianError::Dropped(_))));
    fs::rename(at.join("kept"), release.folder.join("1.deb")).unwrap();
    release.require(&[Part::KernelSource]).unwrap();
    assert_eq!(used(&release), ("1".into(), 0));
}

#[test]
fn a_listed_package_is_never_replaced() {
    let (folder, locked, newer) = archive();
    let at = folder.path();
    let failure = || debian(at, &[&locked, &newer]).unpacked(Part::KernelSource).err();
    fs::rename(at.join("1.deb"), at.join("moved.deb")).unwrap();
    assert!(matches!(failure(), Some(DebianError::Download { .. })));
    fs::copy(at.join("2.deb"), at.join("1.deb")).unwrap();
    assert!(matches!(failure(), Some(DebianError::Digest(_))));
    let moved = Entry { url: locked.url.replace("1.deb", "moved.deb"), ..locked.clone() };
    assert_eq!(used(&debian(at, &[&moved, &newer])), ("1".into(), 0));
}

#[test]
fn a_tree_without_a_lock_gets_ours_and_a_damaged_lock_is_refused() {
    let (folder, locked, _) = archive();
    let at = folder.path();
    fs::write(at.join(LOCK), locked.table().replace(&locked.package.sha256, "")).unwrap();
    assert!(Debian::open(at, at).is_err());
    fs::remove_file(at.join(LOCK)).unwrap();
    assert!(Debian::open(at, at).unwrap().locked.iter().any(|entry| entry.package.name == "libssl3"));
}

#[test]
fn a_release_needs_the_pinned_compilers() {
    assert!(RUST.starts_with(env!("CARGO_PKG_RUST_VERSION")));
    compare(RUST, Some(&format!("go{GO}\n"))).unwrap();
    compare(RUST, None).unwrap();
    assert!(compare("1.94.1", None).unwrap_err().to_string().contains("RUSTUP_TOOLCHAIN="));
    assert!(compare(RUST, Some("go1.26.0\n")).unwrap_err().to_string().contains("GOTOOLCHAIN="));
}
