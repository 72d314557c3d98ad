//! Archives in, verified roots out. `host_container` compares the result with other programs, and cuts the power.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};

use orama_policy::Entrypoint;
use orama_protocol::images::{PACK_BYTES, Wanted};
use orama_testing::images::{EntryType, Layer, archive, archive_for, digest, noise};
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::manifest::{Entry, Kind};

const FREE: Permit<'static> = &|_, _| Ok(());

fn read(archive: &[u8]) -> io::Result<Image> {
    Image::read(archive, &|_, _| ())
}

fn image(layers: impl IntoIterator<Item = Layer>) -> Image {
    read(&archive(&json!({}), &Vec::from_iter(layers.into_iter().map(Layer::finish)))).unwrap()
}

#[track_caller]
fn assert_refused(archive: &[u8], why: &str) {
    let error = read(archive).err().unwrap_or_else(|| panic!("it is accepted: {why}")).to_string();
    assert!(error.contains(why), "{error}");
}

fn store() -> (TempDir, Store) {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::at(&folder.path().join("shop"));
    (folder, store)
}

/// Returns the bytes that were sent.
fn transfer(id: &Hash, send: impl Fn(&[Wanted]) -> io::Result<Vec<u8>>, to: &Store) -> usize {
    let (mut needs, mut sent) = (to.receive(id, 0, &[], FREE).unwrap(), 0);
    while !needs.wanted.is_empty() {
        let pack = send(&needs.wanted).unwrap();
        assert!(!pack.is_empty());
        (needs, sent) = (to.receive(id, needs.cursor, &pack, FREE).unwrap(), sent + pack.len());
    }
    sent
}

/// It has a file of several packs, and more files than one request names.
fn application(page: &str) -> Image {
    let base = (0..1200).fold(Layer::at(100), |layer, it| layer.file(&format!("lib/{it}"), noise(it, 50)));
    image([base.file("large", noise(0, 2 * PACK_BYTES + 1)), Layer::at(200).file("page", page)])
}

#[test]
fn the_configuration_gives_the_entry_point_and_the_hints() {
    let config = json!({
        "Entrypoint": [""], "Cmd": ["serve"], "Env": null, "WorkingDir": "/app", "StopSignal": "SIGQUIT",
        "ExposedPorts": { "8080/tcp": {}, "443": {}, "53/udp": {} }, "Volumes": { "/var/run/x/": {}, "data": {} },
    });
    let image = read(&archive(&config, &[Layer::at(1).link("var/run", "../run").finish()])).unwrap();
    let (entrypoint, hints) = (image.entrypoint(), image.hints());
    assert_eq!(
        (entrypoint.program.len(), &entrypoint.arguments[..], &*entrypoint.working_directory),
        (0, &["serve".into()][..], "/app")
    );
    assert_eq!((&hints.tcp_ports[..], hints.volumes.join(" ")), (&[443, 8080][..], "/run/x /data".into()));
    assert_eq!((hints.name.as_deref(), hints.stop_signal.as_deref()), (Some("test"), Some("SIGQUIT")));
}

#[test]
fn a_health_check_is_read_as_docker_runs_it() {
    let check = |config| read(&archive(&config, &[])).unwrap().hints().health_check.clone();
    let command = |config| check(config).map(|it| it.command.join("|"));
    for (test, shell, expected) in [
        (json!(["CMD", "check", "a b"]), json!(["/bin/bash", "-c"]), Some("check|a b")),
        (json!(["CMD-SHELL", "a || b"]), json!(null), Some("/bin/sh|-c|a || b")),
        (json!(["CMD-SHELL", "a"]), json!(["/bin/bash", "-ec"]), Some("/bin/bash|-ec|a")),
        (json!(["NONE"]), json!(null), None),
        (json!(["CMD"]), json!(null), None),
        (json!(["OTHER", "a"]), json!(null), None),
        (json!(null), json!(null), None),
    ] {
        assert_eq!(command(json!({ "Healthcheck": { "Test": test }, "Shell": shell })).as_deref(), expected);
    }
    let times =
        json!({ "Healthcheck": { "Test": ["CMD", "a"], "Timeout": 0, "StartPeriod": 90_000_000_000_u64 } });
    assert_eq!(check(times).map(|it| (it.timeout.as_secs(), it.start_period.as_secs())), Some((30, 90)));
}

#[test]
fn compression_and_layers_do_not_change_an_image() {
    let whole = archive(&json!({}), &[Layer::at(1).file("a", "1").file("b", "2").finish()]);
    let id = read(&whole).unwrap().id();
    assert_eq!(
        image([Layer::at(1).file("b", "2").file("c", "3"), Layer::at(1).file(".wh.c", "").file("a", "1")])
            .id(),
        id
    );
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&whole).unwrap();
    for compressed in [gzip.finish().unwrap(), zstd::bulk::compress(&whole, 1).unwrap()] {
        assert_eq!(read(&compressed).unwrap().id(), id);
        assert_refused(&compressed[..compressed.len() - 20], "truncated");
    }
}

#[test]
fn a_bad_archive_is_refused_by_name() {
    let one = |layer: Layer| archive(&json!({}), &[layer.finish()]);
    let layer = Layer::at(1).file("a", "the content").finish();
    let good = archive(&json!({ "Cmd": ["serve"] }), std::slice::from_ref(&layer));
    let changed = |text: &[u8]| {
        let mut bytes = good.clone();
        bytes[good.windows(text.len()).position(|it| it == text).unwrap()] ^= 1;
        bytes
    };
    let mut huge = tar::Header::new_gnu();
    huge.set_path("huge").unwrap();
    huge.set_size(BYTES_MAX + 1);
    huge.set_cksum();
    let long_name = Layer::at(1).entry(EntryType::GNULongName, "././@LongLink", 0, &vec![b'a'; 2 << 20]);
    for (archive, why) in [
        (Vec::new(), "not a tar archive"),
        (b"FROM scratch".into(), "not a tar archive"),
        (b"\xfd7zXZ\0....".into(), "xz"),
        (layer.clone(), "neither manifest.json nor index.json"),
        (archive_for("arm64", &json!({}), &[]), "it is for linux/arm64"),
        (changed(b"the content"), &*format!("should have {}", &digest(&layer)[7..])),
        (changed(b"serve"), "has the digest"),
        (one(Layer::at(1).file("a/../../b", "")), "a/../../b leads out"),
        (one(Layer::at(1).entry(EntryType::Link, "a", 0, b"../etc/shadow")), "leads out"),
        (one(Layer::at(1).entry(EntryType::Link, "a", 0, b"etc/shadow")), "is no file"),
        (one(Layer::at(1).file("a", "").file("a/b", "")), "leads through a file"),
        (one(Layer::at(1).link("a", "a").file("a/b", "")), "too many links"),
        (one(long_name.file("a", "")), "over 1 MiB"),
        (archive(&json!({}), &[huge.as_bytes().into()]), "more than 8 GiB"),
    ] {
        assert_refused(&archive, why);
    }
    // The archive ends with the file `oci-layout`, which is not needed, and two empty blocks.
    for length in (0..good.len() - 5 * 512).step_by(97) {
        assert!(read(&good[..length]).is_err(), "{length}");
    }
}

#[test]
fn a_link_leads_nowhere_outside_the_root() {
    let (outside, (_folder, store)) = (tempfile::tempdir().unwrap(), store());
    let target = outside.path().to_str().unwrap();
    let image =
        image([Layer::at(1).link("a", target).link("b", "../../../..").file("a/x", "1").file("b/y", "2")]);
    image.install(&store, FREE).unwrap();
    let root = store.root(&image.id());
    assert!(root.join(&target[1..]).join("x").exists() && root.join("y").exists());
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
}

#[test]
fn a_node_refuses_a_manifest_that_no_import_writes() {
    let entry = |depth, name: &str, kind| Entry { depth, name: name.into(), mode: 0o644, time: 0, kind };
    let (file, link) = (|size| Kind::File { size, sha256: [0; 32] }, || Kind::Link(b"/etc".into()));
    for entries in [
        vec![entry(0, "..", Kind::Folder)],
        vec![entry(0, "a/b", file(0))],
        vec![entry(0, "", file(0))],
        vec![entry(1, "a", file(0))],
        vec![entry(0, "a", link()), entry(1, "passwd", file(0))],
        vec![entry(0, "a", link()), entry(0, "a", Kind::Folder)],
        vec![entry(0, "a", Kind::Link(Vec::new()))],
        vec![entry(0, "a", file(u64::MAX))],
        (0..=128).map(|depth| entry(depth, "a", Kind::Folder)).collect(),
    ] {
        let (bytes, (_folder, store)) = (manifest::write(&Entrypoint::default(), &entries).unwrap(), store());
        let (id, size, mut file) = (Hash::of(&bytes), bytes.len() as u64, tempfile::tempfile().unwrap());
        file.write_all(&bytes).unwrap();
        let source = |_: &Hash| Ok(Some(pack::Source { file: file.try_clone()?, start: 0, size }));
        let pack = pack::write(&[Wanted::new(id.to_string(), 0)], source).unwrap();
        let kinds = [store.receive(&id, 0, &pack, FREE).map(drop), store.install(&id, FREE).map(drop)];
        assert!(
            kinds.iter().all(|it| it.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::InvalidData)),
            "{entries:?}"
        );
        assert!(!store.root(&id).exists() && store.prune(&[id].into(), FREE).is_ok());
    }
}

#[test]
fn only_changed_files_travel_and_the_others_are_linked() {
    let ([old, new], (_one, first), (_other, second)) = (["old", "new"].map(application), store(), store());
    for (image, least, most) in [(&old, 2 * PACK_BYTES, 3 * PACK_BYTES), (&new, 1, 60_000), (&new, 0, 0)] {
        let id = image.id();
        let sent =
            [transfer(&id, |it| image.files().send(it), &first), transfer(&id, |it| first.send(it), &second)];
        assert!(sent.iter().all(|sent| (least..=most).contains(sent)), "{sent:?}");
        assert!(second.install(&id, FREE).unwrap().is_some());
    }
    let [old_root, new_root] = [&old, &new].map(|image| second.root(&image.id()));
    assert_eq!(
        [&old_root, &new_root].map(|root| fs::read_to_string(root.join("page")).unwrap()),
        ["old", "new"]
    );
    let [one, other] = [&old_root, &new_root].map(|root| root.join("large").metadata().unwrap());
    assert_eq!((one.ino(), one.mtime()), (other.ino(), 100));

    let before = second.prune(&[old.id(), new.id()].into(), FREE).unwrap();
    assert!(second.prune(&[new.id()].into(), FREE).unwrap() < before && !old_root.exists());
    assert_eq!(transfer(&new.id(), |it| second.send(it), &second), 0);
    assert_eq!(second.prune(&BTreeSet::new(), FREE).unwrap(), 0);
}

#[test]
fn equal_content_keeps_its_own_time_and_mode_in_each_version() {
    let (_folder, store) = store();
    let secret = Layer::at(1).entry(EntryType::Regular, "a", 0o4700, b"same").file("b", "same");
    let images = [image([secret]), image([Layer::at(2).file("a", "same").file("b", "same")])];
    images.iter().for_each(|image| image.install(&store, FREE).unwrap());
    let found = images.each_ref().map(|image| {
        assert!(store.install(&image.id(), FREE).unwrap().is_some());
        ["a", "b"].map(|name| {
            store.root(&image.id()).join(name).metadata().map(|it| (it.mode() & 0o7777, it.mtime())).unwrap()
        })
    });
    assert_eq!(found, [[(0o755, 1), (0o644, 1)], [(0o644, 2), (0o644, 2)]]);
}

#[test]
fn a_damaged_file_is_noticed_and_fetched_again() {
    let (image, (_folder, store)) = (application("page"), store());
    let (id, root) = (image.id(), store.root(&image.id()));
    image.install(&store, FREE).unwrap();
    for path in [root.join("large"), root.join("lib/7"), store.object(&id)] {
        fs::File::options().write(true).open(&path).unwrap().write_all_at(b"x", 20).unwrap();
        assert_eq!(store.install(&id, FREE).unwrap(), None, "{path:?}");
        assert_eq!(store.receive(&id, 0, &[], FREE).unwrap().wanted.len(), 1);
        image.install(&store, FREE).unwrap();
    }
    // These need nothing from another node.
    fs::remove_file(root.join("lib/8")).unwrap();
    fs::set_permissions(root.join("page"), fs::Permissions::from_mode(0o4777)).unwrap();
    assert!(store.install(&id, FREE).unwrap().is_some() && root.join("lib/8").exists());
    assert_eq!(root.join("page").metadata().unwrap().mode() & 0o7777, 0o644);
}

#[test]
fn a_file_that_a_verified_root_shares_is_not_read_again() {
    let ([old, new], (_folder, store), calls) = (["old", "new"].map(application), store(), Cell::new(0));
    old.install(&store, FREE).unwrap();
    new.install(&store, FREE).unwrap();
    // The permit is asked once for each entry, and once for each block that is read.
    let calls_beside = |verified| {
        let count = |_, _| {
            calls.set(calls.get() + 1);
            Ok(())
        };
        assert!(store.install_beside(&new.id(), verified, &count).unwrap().is_some());
        calls.take()
    };
    let old_id = old.id();
    assert!(calls_beside(None) > 2 * new.size().1);
    assert!(calls_beside(Some(&old_id)) < new.size().1 + 10);
}

#[test]
fn a_verified_root_vouches_only_for_its_own_files_under_their_own_hashes() {
    let version = |a| image([Layer::at(1).file("a", a).file("b", "bbb")]);
    let (old, new) = (version("old"), version("new"));
    let (_folder, store) = store();
    old.install(&store, FREE).unwrap();
    transfer(&new.id(), |it| new.files().send(it), &store);
    // The object of the changed file is the old file, and that of the unchanged one is a damaged copy.
    let [changed, unchanged] = ["new", "bbb"].map(|content| store.object(&Hash::of(content.as_bytes())));
    fs::remove_file(&changed).and_then(|()| fs::hard_link(store.root(&old.id()).join("a"), changed)).unwrap();
    fs::remove_file(&unchanged).and_then(|()| fs::write(unchanged, "???")).unwrap();
    assert_eq!(store.install_beside(&new.id(), Some(&old.id()), FREE).unwrap(), None);

    transfer(&new.id(), |it| new.files().send(it), &store);
    assert!(store.install_beside(&new.id(), Some(&old.id()), FREE).unwrap().is_some());
    let contents = ["a", "b"].map(|name| fs::read_to_string(store.root(&new.id()).join(name)).unwrap());
    assert_eq!(contents, ["new", "bbb"]);
}

#[test]
fn only_files_that_have_not_changed_at_all_are_linked_from_a_verified_root() {
    // The twins have one object, which only one of them can be a link to.
    let base =
        || [Layer::at(1).file("twin-1", "same").file("a/lost", "1"), Layer::at(2).file("twin-2", "same")];
    let old = image(base().into_iter().chain([Layer::at(1).file("mode", "2").file("time", "3")]));
    let new =
        image(base().into_iter().chain([Layer::at(1).program("mode", "2"), Layer::at(2).file("time", "3")]));
    let (_folder, store) = store();
    old.install(&store, FREE).unwrap();
    fs::remove_file(store.root(&old.id()).join("a/lost")).unwrap();
    transfer(&new.id(), |it| new.files().send(it), &store);
    assert!(store.install_beside(&new.id(), Some(&old.id()), FREE).unwrap().is_some());
    let inode = |image: &Image, name| store.root(&image.id()).join(name).metadata().unwrap().ino();
    let shared = ["twin-1", "twin-2", "mode", "time"].map(|name| inode(&old, name) == inode(&new, name));
    assert_eq!(shared, [true, true, false, false]);
    assert!(
        tree::verify(
            &store,
            manifest::Reader::open(&store.object(&new.id())).unwrap(),
            &store.root(&new.id()),
            None,
            FREE
        )
        .unwrap()
    );
}

#[test]
fn a_store_takes_only_what_it_wants_and_only_if_it_is_right() {
    let ([ours, other], (_folder, store)) =
        (["ours", "other"].map(|it| image([Layer::at(1).file("a", it)])), store());
    let wanted = |hash: Hash| [Wanted::new(hash.to_string(), 0)];
    store.receive(&ours.id(), 0, &other.files().send(&wanted(other.id())).unwrap(), FREE).unwrap();
    assert_eq!(store.send(&wanted(other.id())).unwrap(), b"");
    let needs = store.receive(&ours.id(), 0, &ours.files().send(&wanted(ours.id())).unwrap(), FREE).unwrap();
    let plain = zstd::bulk::decompress(&ours.files().send(&needs.wanted).unwrap(), PACK_BYTES).unwrap();
    for at in 32..plain.len() {
        let mut changed = plain.clone();
        changed[at] ^= 0x80;
        assert!(
            store.receive(&ours.id(), 0, &zstd::bulk::compress(&changed, 1).unwrap(), FREE).is_err(),
            "{at}"
        );
    }
    for pack in [b"junk".into(), zstd::bulk::compress(&vec![0; PACK_BYTES + 1], 1).unwrap()] {
        assert!(store.receive(&ours.id(), 0, &pack, FREE).is_err());
    }
    assert_eq!(store.receive(&ours.id(), 0, &[], FREE).unwrap().wanted, needs.wanted);
}

#[test]
fn an_image_without_room_is_refused_before_its_files_travel() {
    let (image, (_folder, store), asked) = (application("page"), store(), Cell::new(0));
    let permit = |bytes, _| {
        asked.set(asked.get() + bytes);
        if bytes > PACK_BYTES as u64 * 2 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    };
    assert_eq!(image.install(&store, &permit).unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert!(store.prune(&[image.id()].into(), FREE).unwrap() < 100_000 && asked.get() > image.size().0);
}

#[test]
fn an_export_has_each_file_once_and_installs_elsewhere() {
    let twins =
        Layer::at(1).file("a", noise(7, PACK_BYTES)).file("b", noise(7, PACK_BYTES)).file("empty", "");
    for (image, most_bytes) in [(application("page"), 3 * PACK_BYTES), (image([twins]), PACK_BYTES + 1000)] {
        let ((_from, from), (_to, to), id) = (store(), store(), image.id());
        image.install(&from, FREE).unwrap();
        let export = || {
            let mut export = Export::new(from.clone(), id);
            std::iter::from_fn(|| export.next_frame().transpose()).collect::<io::Result<Vec<_>>>()
        };
        let bytes = export().unwrap().concat();
        assert!(bytes.len() < most_bytes, "{}", bytes.len());
        let files = Files::of_export(&bytes[..], id).unwrap();
        transfer(&id, |wanted| files.send(wanted), &to);
        assert!(to.install(&id, FREE).unwrap().is_some());
        assert!(Files::of_export(&bytes[..bytes.len() - 1], id).is_err());
        assert!(Files::of_export(&bytes[..], Hash::of(b"another")).is_err());

        let file =
            ["page", "a"].map(|name| from.root(&id).join(name)).into_iter().find(|it| it.exists()).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        fs::File::options().write(true).open(file).unwrap().write_all_at(b"????", 0).unwrap();
        assert!(export().unwrap_err().to_string().contains("damaged"));
    }
}
