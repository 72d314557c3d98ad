//! A cache changes how much of an archive is read, and never which image it gives.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::SystemTime;

use orama_testing::images::{EntryType, Layer, archive, noise};
use serde_json::json;
use tempfile::TempDir;

use super::*;

const FREE: Permit<'static> = &|_, _| Ok(());
const CONTENT: &[u8] = b"the content of the base";

struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn folder(&self) -> PathBuf {
        self.0.path().join("cache")
    }

    fn listings(&self) -> Vec<PathBuf> {
        fs::read_dir(self.folder()).unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    fn read(&self, service: &str, archive: &[u8]) -> io::Result<Image> {
        Image::read_with(archive, Cache::open(&self.folder(), service).as_ref(), &|_, _| ())
    }

    fn store(&self, name: &str) -> Store {
        Store::at(&self.0.path().join(name))
    }
}

/// Its upper layer depends on the lower one in each way that there is.
fn version(page: &str) -> Vec<u8> {
    let base = Layer::at(1).folder("usr").program("usr/base", CONTENT).link("lib", "usr");
    let base = base.file("gone", "1").file("pipe", "2").file("opaque/old", "3");
    let upper = Layer::at(2).file("lib/page", page).entry(EntryType::Link, "hard", 0, b"usr/base");
    let upper =
        upper.file(".wh.gone", "").entry(EntryType::Fifo, "pipe", 0, b"").file("opaque/.wh..wh..opq", "");
    archive(&json!({}), &[base.finish(), upper.finish()])
}

fn with_damaged_base(mut archive: Vec<u8>) -> Vec<u8> {
    let at = archive.windows(CONTENT.len()).position(|it| it == CONTENT).unwrap();
    archive[at] ^= 1;
    archive
}

fn id_of(archive: &[u8]) -> Hash {
    Image::read(archive, &|_, _| ()).unwrap().id()
}

#[track_caller]
fn assert_fails<T>(result: io::Result<T>, why: &str) {
    let error = result.err().unwrap_or_else(|| panic!("it is accepted: {why}")).to_string();
    assert!(error.contains(why), "{error}");
}

#[test]
fn known_layers_give_the_same_image_and_all_its_files() {
    let machine = Machine::new();
    for (store, page) in [("a", "old"), ("b", "new"), ("c", "new")] {
        let (image, store) = (machine.read("shop", &version(page)).unwrap(), machine.store(store));
        assert_eq!(image.id(), id_of(&version(page)));
        image.install(&store, FREE).unwrap();
        assert_eq!(fs::read(store.root(&image.id()).join("hard")).unwrap(), CONTENT);
    }
    assert_eq!(machine.listings().len(), 3);
}

#[test]
fn a_known_layer_is_read_and_verified_only_when_a_node_wants_its_files() {
    let machine = Machine::new();
    machine.read("shop", &version("old")).unwrap().install(&machine.store("old"), FREE).unwrap();
    let image = machine.read("shop", &with_damaged_base(version("new"))).unwrap();
    assert_eq!(image.id(), id_of(&version("new")));
    image.install(&machine.store("old"), FREE).unwrap();
    assert_fails(image.install(&machine.store("empty"), FREE), "layer 1: it has the digest");
}

#[test]
fn a_digest_is_believed_only_once_it_was_verified_for_that_service() {
    let machine = Machine::new();
    assert_fails(machine.read("shop", &with_damaged_base(version("old"))), "has the digest");
    assert!(machine.listings().is_empty());
    machine.read("shop", &version("old")).unwrap();
    assert_fails(machine.read("blog", &with_damaged_base(version("old"))), "has the digest");
}

#[test]
fn a_damaged_or_misplaced_listing_is_a_miss_and_is_replaced() {
    let (machine, archive) = (Machine::new(), version("page"));
    let id = machine.read("shop", &archive).unwrap().id();
    let [path, other] = <[_; 2]>::try_from(machine.listings()).unwrap();
    let good = fs::read(&path).unwrap();
    let flipped = (0..good.len()).step_by(7).map(|at| [&good[..at], &[!good[at]], &good[at + 1..]].concat());
    let truncated = [0, 31, 32, good.len() - 1].map(|length| good[..length].to_vec());
    for bad in flipped.chain(truncated).chain([fs::read(other).unwrap()]) {
        fs::write(&path, bad).unwrap();
        assert_eq!(machine.read("shop", &archive).unwrap().id(), id);
        assert_eq!(fs::read(&path).unwrap(), good);
    }
    fs::remove_file(&path).and_then(|()| fs::create_dir(&path)).unwrap();
    assert_eq!(machine.read("shop", &archive).unwrap().id(), id);
    assert!(Listing::parse(vec![0xff; 40]).is_none());
}

#[test]
fn the_cache_is_private_and_has_no_contents() {
    let machine = Machine::new();
    machine.read("shop", &version("page")).unwrap();
    for path in machine.listings() {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!fs::read(&path).unwrap().windows(CONTENT.len()).any(|it| it == CONTENT));
        assert!(Cache::open(&path, "shop").is_none());
    }
    fs::set_permissions(machine.folder(), Permissions::from_mode(0o770)).unwrap();
    assert!(Cache::open(&machine.folder(), "shop").is_none());
}

#[test]
fn the_listings_that_were_used_last_are_kept() {
    let machine = Machine::new();
    machine.read("blog", &version("page")).unwrap();
    let mut used = machine.listings();
    machine.read("shop", &version("page")).unwrap();
    for path in machine.listings() {
        File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    machine.read("blog", &version("page")).unwrap();
    cache::trim(&machine.folder(), u64::MAX, 2).unwrap();
    let mut kept = machine.listings();
    used.sort();
    kept.sort();
    assert_eq!(kept, used);
    let bytes: u64 = kept.iter().map(|path| path.metadata().unwrap().len()).sum();
    cache::trim(&machine.folder(), bytes - 1, 2).unwrap();
    assert_eq!(machine.listings().len(), 1);
}

#[test]
fn a_listing_is_charged_as_its_layer_is() {
    let record = format!("5000 comment={}\n", "a".repeat(5000 - 14));
    let layer =
        Layer::at(1).entry(EntryType::XHeader, "pax", 0, record.as_bytes()).file("a/b", noise(0, 999));
    let archive =
        Archive::read(&archive(&json!({}), &[layer.link("c", "a").file("c/d", "").finish()])[..]).unwrap();
    let layer = index::read(&archive).unwrap().layers.remove(0);
    let (read, replayed) = (Budgets::new(0), Budgets::new(0));
    let listing = read_layer(&layer, &archive, &read, &mut Flattened::new(&read), &mut Spool::new().unwrap());
    replay_layer(&listing.unwrap().unwrap(), &replayed, &mut Flattened::new(&replayed)).unwrap();
    let left = |Budgets { entries, bytes, layers, contents, long_headers, names, steps }| {
        [entries, bytes, layers, contents, long_headers, names, steps].map(|budget| budget.left())
    };
    let [read, replayed, unused] = [read, replayed, Budgets::new(0)].map(left);
    assert_eq!(replayed, read);
    assert!(read.iter().zip(unused).all(|(left, limit)| *left < limit));
}
