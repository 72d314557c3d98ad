//! Archives without root, on a file system in memory: a developer's disk may be fuller than a copy accepts. Power cuts
//! and a full disk are in the host tests of the actors.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

use tar::{EntryType, Header};

use super::*;

#[path = "archive/tree_tests.rs"]
pub(super) mod trees;

pub(super) const ALWAYS: GoOn<'static> = &|| Ok(());

pub(super) fn place() -> (tempfile::TempDir, PathBuf, Archive) {
    let root = tempfile::tempdir_in(fs::canonicalize("/dev/shm").unwrap()).unwrap();
    let (data, archive) = (root.path().join("data"), Archive(root.path().join("work")));
    fs::create_dir(&data).and_then(|()| fs::write(data.join("kept"), "old")).unwrap();
    (root, data, archive)
}

#[test]
fn a_folder_comes_back_as_it_was_and_links_are_not_followed() {
    let (root, data, archive) = place();
    let (long, secret) = (data.join("d".repeat(200)), root.path().join("s".repeat(150)));
    fs::create_dir(&long).and_then(|()| fs::create_dir(data.join("empty"))).unwrap();
    fs::write(long.join("große Datei"), vec![7; 3 * BLOCK_BYTES + 1]).unwrap();
    fs::write(&secret, "not the service's").and_then(|()| symlink(&secret, data.join("link"))).unwrap();
    fs::set_permissions(data.join("kept"), fs::Permissions::from_mode(0o4640)).unwrap();
    nix::unistd::mkfifo(&data.join("pipe"), Mode::S_IRWXU).unwrap();
    archive.pack(&data, ALWAYS).unwrap();
    let (tar, digest) = (archive.read(0, usize::MAX).unwrap(), archive.digest(ALWAYS).unwrap());
    assert!(!String::from_utf8_lossy(&tar).contains("not the service's"));
    let listed = Command::new("tar").arg("tf").arg(archive.0.join(TAR)).output().unwrap();
    assert!(listed.status.success() && listed.stdout.split(|byte| *byte == b'\n').count() == 7, "{listed:?}");

    fs::remove_dir_all(&long).and_then(|()| fs::write(data.join("later"), "")).unwrap();
    for (index, piece) in tar.chunks(100_000).enumerate() {
        archive.write(index as u64 * 100_000, piece).unwrap();
    }
    assert!(archive.write(1, b"out of order").is_err());
    assert_eq!(archive.digest(ALWAYS).unwrap(), digest);
    archive
        .rehearse(&data)
        .and_then(|()| archive.replace(&data, ALWAYS))
        .and_then(|()| archive.discard())
        .unwrap();
    assert_eq!(fs::read(long.join("große Datei")).unwrap(), vec![7; 3 * BLOCK_BYTES + 1]);
    assert_eq!(fs::read_link(data.join("link")).unwrap(), secret);
    assert_eq!(data.join("kept").metadata().unwrap().mode() & 0o7777, 0o640);
    assert!(data.join("empty").is_dir() && !data.join("later").exists() && !archive.0.exists());
}

#[test]
fn a_bad_archive_changes_nothing() {
    let (root, data, archive) = place();
    let entry = |kind, path: &str, size: u64| {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name(root.path()).unwrap();
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_mode(0o600);
        header.set_cksum();
        header.as_bytes().to_vec()
    };
    let file = |path| entry(EntryType::Regular, path, 0);
    let edited = |record: Vec<u8>, edit: &dyn Fn(&mut Header)| {
        let mut header = Header::from_byte_slice(&record).clone();
        edit(&mut header);
        header.set_cksum();
        header.as_bytes().to_vec()
    };
    let link = |path, target: &str| {
        edited(entry(EntryType::Link, path, 0), &|header| {
            header.as_old_mut().linkname.fill(0);
            header.set_link_name(target).unwrap();
        })
    };
    let sparse = |offset, length, size| {
        edited(entry(EntryType::GNUSparse, "holes", length), &|header| {
            let gnu = header.as_gnu_mut().unwrap();
            gnu.set_real_size(size);
            gnu.sparse[0].set_offset(offset);
            gnu.sparse[0].set_length(length);
        })
    };
    for (tar, said) in [
        (file("../escaped"), "inside the data folder"),
        (
            entry(EntryType::Regular, &root.path().join("escaped").to_string_lossy(), 0),
            "inside the data folder",
        ),
        ([entry(EntryType::Symlink, "way", 0), file("way/escaped")].concat(), "way/escaped"),
        ([entry(EntryType::Symlink, "twice", 0), file("twice")].concat(), "exists"),
        (entry(EntryType::Link, "outside", 0), "inside the data folder"),
        ([entry(EntryType::Symlink, "way", 0), link("stolen", "way/data/kept")].concat(), "stolen"),
        (sparse(0, 513, 512), "list of holes"),
        (sparse(u64::MAX, 1, 512), "list of holes"),
        (file("unfinished"), "cut short"),
        (file("sum").iter().map(|byte| if *byte == b'm' { b'n' } else { *byte }).collect(), "damaged"),
        (entry(EntryType::Char, "disk", 0), "more than files"),
        (entry(EntryType::Regular, "short", 9), "in the middle"),
        ([entry(EntryType::GNULongName, "name", 1 << 32), vec![b'a'; 9000]].concat(), "too long"),
    ] {
        archive.write(0, &tar).unwrap();
        let error = archive.replace(&data, ALWAYS).unwrap_err().to_string();
        assert!(error.contains(said), "{said}: {error}");
        assert!(archive.replace(&data, ALWAYS).is_err(), "{said}: what was consumed is taken for an archive");
        assert!(data.join("kept").exists() && !root.path().join("escaped").exists(), "{said}");
    }
}

#[test]
fn folders_that_are_nested_too_deep_fail_a_backup_but_not_a_restore() {
    let (root, data, archive) = place();
    archive.pack(&data, ALWAYS).unwrap();
    fs::create_dir_all(data.join("a/".repeat(5 * DEPTH_MAX))).unwrap();
    let error = Archive(root.path().join("second")).pack(&data, ALWAYS).unwrap_err();
    assert!(error.to_string().contains("more than 64 names"), "{error}");
    archive.replace(&data, ALWAYS).and_then(|()| archive.discard()).unwrap();
    assert!(!data.join("a").exists() && !archive.0.exists());
}
