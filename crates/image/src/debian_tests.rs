//! An archive in a folder, which apt reaches by `copy:` URLs. Its index is given, and the snapshot
//! service is a local server, so nothing here leaves this machine.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc;

use crate::debian::{Debian, DebianError, Entry, LOCK, Package, Part, index};
use crate::manifest::sha256;
use crate::tool::{run, tool};
use crate::toolchain::{GO, RUST, compare};

/// Puts a package with its version in the file `version` into the archive.
fn publish(at: &Path, version: &str) -> Entry {
    publish_as(at, Part::KernelSource.series()[0], version)
}

fn publish_as(at: &Path, name: &str, version: &str) -> Entry {
    let tree = at.join(version);
    let control =
        format!("Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: m\nDescription: d\n");
    fs::create_dir_all(tree.join("DEBIAN")).unwrap();
    fs::write(tree.join("DEBIAN/control"), control).unwrap();
    fs::write(tree.join("version"), version).unwrap();
    let file = at.join(format!("{version}.deb"));
    run(tool("dpkg-deb").args(["--nocheck", "--build"]).args([&tree, &file])).unwrap();
    let sha256 = base16ct::lower::encode_string(&sha256(&file).unwrap());
    let package = Package {
        name: name.into(),
        version: version.into(),
        source: name.into(),
        sha256,
        source_version: None,
    };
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
    assert!(matches!(release.require(&[Part::KernelSource]), Err(DebianError::Dropped { .. })));
    fs::rename(at.join("kept"), release.folder.join("1.deb")).unwrap();
    release.require(&[Part::KernelSource]).unwrap();
    assert_eq!(used(&release), ("1".into(), 0));
}

/// Serves the files below `at` by HTTP. Returns its URL, and the paths that it is asked for.
fn serve(at: &Path) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, at) = (format!("http://{}", listener.local_addr().unwrap()), at.to_owned());
    let (sender, asked) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let path =
                head[0].split(' ').nth(1).unwrap().to_lowercase().replace("%2b", "+").replace("%7e", "~");
            let (status, body) = fs::read(at.join(&path[1..])).map_or((404, vec![]), |body| (200, body));
            sender.send(path).unwrap();
            let head =
                format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
            stream.write_all(&[head.into_bytes(), body].concat()).unwrap();
        }
    });
    (url, asked)
}

#[test]
fn only_a_release_asks_the_snapshot_service_and_takes_only_the_locked_bytes() {
    let ((folder, _, newer), version) = (archive(), "0:1+b1~u1");
    let at = folder.path();
    let (url, asked) = serve(at);
    let locked = Entry { url: format!("{url}/pool/dropped.deb"), ..publish(at, version) };
    fs::write(at.join(LOCK), locked.table()).unwrap();
    assert_eq!(debian(at, &[]).snapshot, None);
    let debian = Debian { snapshot: Some(url), ..debian(at, &[&newer]) };
    assert_eq!(used(&debian), ("2".into(), 1));
    debian.packed(Part::KernelSource).unwrap();
    assert!(asked.try_iter().all(|path| path == "/pool/dropped.deb"));

    let listing = at.join(format!("mr/binary/{}/{version}/binfiles", locked.package.name));
    fs::create_dir_all(listing.parent().unwrap()).unwrap();
    fs::create_dir(at.join("file")).unwrap();
    fs::copy(at.join("2.deb"), at.join("file/bad")).unwrap();
    fs::copy(at.join(format!("{version}.deb")), at.join("file/600d")).unwrap();
    let refusal = || debian.require(&[Part::KernelSource]).unwrap_err().to_string();
    assert!(refusal().contains("404"));
    let listed = |files: &[(&str, &str)]| {
        let files =
            files.iter().map(|(arch, hash)| serde_json::json!({ "architecture": arch, "hash": hash }));
        serde_json::json!({ "result": Vec::from_iter(files) }).to_string()
    };
    for (answer, why) in [
        ("<html>".into(), "cannot read the answer"),
        (listed(&[("arm64", "600d"), ("all", "../file/600d")]), "does not list it"),
        (listed(&[("all", "bad")]), "SHA-256"),
    ] {
        fs::write(&listing, answer).unwrap();
        assert!(refusal().contains(why), "{}", refusal());
    }
    fs::write(&listing, listed(&[("all", "bad"), ("amd64", "600d")])).unwrap();
    debian.require(&[Part::KernelSource]).unwrap();
    assert_eq!(used(&debian), (version.into(), 0));
}

#[test]
fn a_dropped_kernel_is_replaced_by_one_of_another_name_and_layout() {
    let (folder, ..) = archive();
    let at = folder.path();
    fs::write(at.join(LOCK), publish_as(at, "linux-image-6.12.3+deb12-amd64", "3").table()).unwrap();
    fs::remove_file(at.join("3.deb")).unwrap();
    fs::create_dir_all(at.join("4/usr/lib/modules/6.12.4")).unwrap();
    let Package { name, sha256, .. } = publish_as(at, "linux-image-6.12.4+deb12+1-amd64", "4").package;
    let stanza = format!(
        "Package: {name}\nSource: linux-signed-6.12-amd64 (4+1)\nVersion: 4\n\
         Built-Using: linux-6.12 (= 4)\nFilename: 4.deb\nSHA256: {sha256}\n"
    );
    let newer = &index::parse(&format!("copy://{}/", at.display()), &stanza)[0];
    assert_eq!((newer.package.source.as_str(), &newer.package.source_version), ("linux-6.12", &None));
    let unpacked = debian(at, &[newer]).unpacked(Part::Kernel).unwrap();
    assert!(unpacked.root.join("lib/modules/6.12.4/modules.dep").is_file());
    assert!(unpacked.notes[0].contains("so 4.deb was used"));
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
