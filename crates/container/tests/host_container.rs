//! Images beside the real programs: umoci unpacks the same generated layers, skopeo converts an image to every layout, and
//! a store on ext4 loses power and runs full.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use orama_container::{Image, Permit, Store};
use orama_testing::images::{EntryType, Layer, archive, noise};
use serde_json::json;
use tempfile::TempDir;

const FREE: Permit<'static> = &|_, _| Ok(());
const SEEDS: u64 = 150;

#[track_caller]
fn run(folder: &Path, words: &str) {
    let mut words = words.split(' ');
    let ran = Command::new(words.next().unwrap()).args(words).current_dir(folder).output();
    let ran = ran.expect("run this with `cargo xtask test host`");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}

fn open(path: &Path) -> Image {
    Image::open(path, &|_, _| ()).unwrap_or_else(|error| panic!("{path:?}: {error}"))
}

/// Describes each entry by what a service can tell of it.
fn listing(root: &Path) -> BTreeMap<PathBuf, String> {
    let (mut found, mut folders) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let status = path.symlink_metadata().unwrap();
            let text = match status.file_type() {
                kind if kind.is_dir() => "folder".into(),
                kind if kind.is_symlink() => {
                    format!("link to {:?} at {}", fs::read_link(&path).unwrap(), status.mtime())
                }
                _ => format!(
                    "{:?} at {}, {}",
                    fs::read(&path).unwrap(),
                    status.mtime(),
                    status.mode() & 0o111 != 0
                ),
            };
            found.insert(path.strip_prefix(root).unwrap().into(), text);
            folders.extend(status.is_dir().then_some(path));
        }
    }
    found
}

/// Few names meet each other often. As in a builder's layers, the folders above an entry come first, except that some
/// paths lead through the link `usr`.
fn generated_layers(seed: u64) -> Vec<Vec<u8>> {
    let mut dice = noise(seed, 4096).into_iter().map(usize::from);
    let mut below = |limit: usize| dice.next().unwrap() % limit;
    let mut layers =
        vec![Layer::at(1).folder("opt").link("usr", ["/opt", "opt", "../../opt"][below(3)]).finish()];
    for time in 2..4 + below(4) as u64 {
        let (mut layer, mut written) = (Layer::at(time), Vec::<String>::new());
        let mut last_file = None::<String>;
        for _ in 0..below(10) {
            let names = Vec::from_iter((0..=below(3)).map(|_| ["a", "b", "c"][below(3)]));
            let (top, relative) = (["./", "opt/", "usr/"][below(3)], names.join("/"));
            // A layer names each path once, and nothing below a file.
            let real = format!("{}{relative}/", top.replace("usr", "opt"));
            if written.iter().any(|other| other.starts_with(&real) || real.starts_with(other)) {
                continue;
            }
            written.push(real);
            let (name, folders) = names.split_last().unwrap();
            let mut parent = top.to_owned();
            for folder in folders {
                parent += &format!("{folder}/");
                layer = layer.folder(&parent);
            }
            let path = format!("{parent}{name}");
            layer = match (below(8), &last_file) {
                (0, _) => layer.file(&format!("{parent}.wh.{name}"), ""),
                (1, _) => layer
                    .folder(&path)
                    .file(&format!("{path}/.wh..wh..opq"), "")
                    .file(&format!("{path}/a"), "x"),
                (2, _) => layer
                    .folder(&path)
                    .file(&format!("{path}/b"), "y")
                    .file(&format!("{path}/.wh..wh..opq"), ""),
                (3, _) => layer.folder(&path),
                (4, _) => layer.link(&path, ["/a", "../b", "missing"][below(3)]),
                (5, Some(target)) => layer.entry(EntryType::Link, &path, 0o644, target.as_bytes()),
                _ => {
                    last_file = Some(path.clone());
                    layer.entry(
                        EntryType::Regular,
                        &path,
                        [0o600, 0o644, 0o4755][below(3)],
                        &noise(time, below(4)),
                    )
                }
            };
        }
        layers.push(layer.finish());
    }
    layers
}

#[test]
fn generated_layers_flatten_as_umoci_unpacks_them() {
    let mut entries = 0;
    for seed in 0..SEEDS {
        let folder = tempfile::tempdir().unwrap();
        let (here, store) = (folder.path(), Store::at(&folder.path().join("store")));
        tar::Archive::new(&archive(&json!({}), &generated_layers(seed))[..])
            .unpack(here.join("oci"))
            .unwrap();
        run(here, "umoci raw unpack --image oci:test theirs");
        let image = open(&here.join("oci"));
        image.install(&store, FREE).unwrap();
        let ours = listing(&store.root(&image.id()));
        assert_eq!(ours, listing(&here.join("theirs")), "seed {seed}");
        entries += ours.len() as u64;
    }
    assert!(entries > 8 * SEEDS, "{entries}");
}

#[test]
fn every_layout_that_skopeo_writes_gives_the_same_image() {
    let (folder, config) = (tempfile::tempdir().unwrap(), json!({ "Cmd": ["serve"], "Env": ["A=b"] }));
    let here = folder.path();
    fs::write(here.join("ours.tar"), archive(&config, &generated_layers(1))).unwrap();
    let id = open(&here.join("ours.tar")).id();
    for (flags, target) in [
        ("--quiet", "docker-archive:docker.tar:shop:1"),
        ("--quiet", "oci-archive:oci.tar"),
        ("--quiet", "oci:gzip"),
        ("--dest-compress-format=zstd", "oci:zstd"),
        ("--dest-compress-format=zstd:chunked", "oci:chunked"),
        ("--format=v2s2", "dir:folder"),
    ] {
        run(here, &format!("skopeo --insecure-policy copy {flags} oci-archive:ours.tar {target}"));
        assert_eq!(open(&here.join(target.split(':').nth(1).unwrap())).id(), id, "{target}");
    }
    assert_eq!(open(&here.join("docker.tar")).hints().name.as_deref(), Some("docker.io/library/shop:1"));
    run(here, "tar -xf docker.tar --one-top-level=unpacked");
    assert_eq!(open(&here.join("unpacked")).id(), id);

    fs::write(here.join("other.tar"), archive(&json!({}), &generated_layers(2))).unwrap();
    run(here, "skopeo --insecure-policy copy oci-archive:other.tar oci:gzip:second");
    assert!(
        Image::open(&here.join("gzip"), &|_, _| ()).err().unwrap().to_string().contains("it has 2 images")
    );
}

/// A small ext4 on a loop device.
struct Disk(TempDir);

impl Disk {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        run(folder.path(), "/sbin/mkfs.ext4 -q -m 0 disk 16M");
        Self::mount(folder)
    }

    fn mount(folder: TempDir) -> Self {
        run(folder.path(), "mount --mkdir -o loop disk volume");
        Self(folder)
    }

    fn store(&self) -> Store {
        Store::at(&self.0.path().join("volume/shop"))
    }

    /// Returns what has reached the device. Syncing a new file first commits the names of the others, but not their data.
    fn after_power_cut(&self, keeps_names: bool) -> Self {
        if keeps_names {
            tempfile::tempfile_in(self.0.path().join("volume")).unwrap().sync_all().unwrap();
        }
        let copy = tempfile::tempdir().unwrap();
        fs::copy(self.0.path().join("disk"), copy.path().join("disk")).unwrap();
        Self::mount(copy)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        run(self.0.path(), "umount --lazy volume");
    }
}

fn version(number: u64) -> Image {
    let layer = Layer::at(number).file("lib/same", noise(0, 300_000)).file("large", noise(number, 2_200_000));
    Image::read(
        &archive(&json!({}), &[layer.link("link", "large").file("empty", "").finish()])[..],
        &|_, _| (),
    )
    .unwrap()
}

#[track_caller]
fn assert_whole(store: &Store, image: &Image, number: u64) {
    assert!(fs::read(store.root(&image.id()).join("link")).unwrap() == noise(number, 2_200_000));
    assert!(store.install(&image.id(), FREE).unwrap().is_some());
}

#[test]
fn a_power_cut_at_any_write_leaves_whole_versions_and_the_transfer_resumes() {
    let (disk, [old, new], cuts) = (Disk::new(), [1, 2].map(version), Cell::new(0));
    old.install(&disk.store(), FREE).unwrap();
    let cut = |is_installed: bool| {
        for keeps_names in [false, true] {
            let restarted = disk.after_power_cut(keeps_names);
            let store = restarted.store();
            assert_whole(&store, &old, 1);
            assert_eq!(store.root(&new.id()).exists(), is_installed);
            if !is_installed {
                // An attempt may end at a file that the power cut has damaged, and the next one fetches that again.
                let damaged = std::iter::from_fn(|| new.install(&store, FREE).err());
                assert!(damaged.take(3).count() < 3);
            }
            assert_whole(&store, &new, 2);
        }
        cuts.set(cuts.get() + 1);
    };
    let before_each_write = |bytes, files| {
        if (bytes, files) != (0, 0) {
            cut(false);
        }
        Ok(())
    };
    new.install(&disk.store(), &before_each_write).unwrap();
    cut(true);
    assert!(cuts.get() > 8, "{cuts:?}");
}

#[test]
fn a_full_disk_leaves_the_old_version_whole() {
    let (disk, [old, new]) = (Disk::new(), [1, 2].map(version));
    let (store, filler) = (disk.store(), disk.0.path().join("volume/filler"));
    old.install(&store, FREE).unwrap();
    let mut file = File::create(&filler).unwrap();
    io::copy(&mut io::repeat(0), &mut file).unwrap_err();
    // Each attempt has a little more room, and so fails at a later write.
    let mut failures = 0;
    while let Err(error) = new.install(&store, FREE) {
        assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}");
        assert!(!store.root(&new.id()).exists());
        assert_whole(&store, &old, 1);
        file.set_len(file.metadata().unwrap().len() - 150_000).and_then(|()| file.sync_all()).unwrap();
        failures += 1;
    }
    assert!(failures > 10, "{failures}");
    assert_whole(&store, &new, 2);
}
