//! Archives that are small but costly to read.

use std::iter::repeat_n;

use orama_testing::images::{EntryType, Layer, archive, digest};
use serde_json::{Map, Value, json};

use super::*;

fn read(archive: &[u8]) -> io::Result<Image> {
    Image::read(&zstd::bulk::compress(archive, 1).unwrap()[..], &|_, _| ())
}

fn of_layers(layers: impl IntoIterator<Item = Layer>) -> Vec<u8> {
    archive(&json!({}), &Vec::from_iter(layers.into_iter().map(Layer::finish)))
}

#[track_caller]
fn assert_refused(archive: &[u8], why: &str) {
    let error = read(archive).err().unwrap_or_else(|| panic!("it is accepted: {why}")).to_string();
    assert!(error.contains(why), "{error:.500}");
}

fn long_file(layer: Layer, path: &str) -> Layer {
    layer.entry(EntryType::GNULongName, "././@LongLink", 0, path.as_bytes()).file("short", "")
}

fn long_link(layer: Layer, path: &str, target: &str) -> Layer {
    layer.entry(EntryType::GNULongLink, "././@LongLink", 0, target.as_bytes()).link(path, "short")
}

/// The path `0` leads to the root, through 40 links of 2,000 names each.
fn chain_of_links() -> Layer {
    let last = long_link(Layer::at(1), "39", &"./".repeat(2000));
    (0..39).fold(last, |layer, it| {
        long_link(layer, &it.to_string(), &format!("{}{}", "./".repeat(2000), it + 1))
    })
}

/// Returns an archive as Docker wrote it before version 25, which lists one image several times.
fn docker_archive(config: &Value, images: usize, layers: &[&str], layer: &[u8]) -> Vec<u8> {
    let manifest = Value::from(vec![json!({ "Config": "config", "Layers": layers }); images]);
    let archive = Layer::at(0).file("manifest.json", manifest.to_string());
    archive.file("config", config.to_string()).file("layer", layer).finish()
}

#[test]
fn implied_folders_are_counted() {
    let deep =
        (0..500).fold(Layer::at(1), |layer, it| long_file(layer, &format!("{it}{}", "/a".repeat(119))));
    assert_eq!(read(&of_layers([deep])).unwrap().size(), (0, 500 * 120));
}

#[test]
fn repeated_whiteouts_hide_only_what_lower_layers_have() {
    let lower = || Layer::at(1).file("a/old", "").file("a/b/old", "");
    let add_files = |layer: Layer| (0..3000).fold(layer, |layer, it| layer.file(&format!("a/b/{it}"), ""));
    let upper = (0..3000).fold(add_files(Layer::at(1)), |layer, _| {
        layer.folder("a").file("a/.wh..wh..opq", "").file(".wh.a", "")
    });
    let expected = read(&of_layers([add_files(Layer::at(1).folder("a"))])).unwrap();
    assert_eq!(read(&of_layers([lower(), upper])).unwrap().id(), expected.id());

    // Each layer hides anew, and a folder that a file has replaced comes back empty.
    let opaque = |name| Layer::at(1).file("a/.wh..wh..opq", "").file(name, "");
    assert_eq!(read(&of_layers([lower(), opaque("a/c"), opaque("a/d")])).unwrap().size(), (0, 2));
    assert_eq!(read(&of_layers([lower(), Layer::at(1).file("a", "").folder("a")])).unwrap().size(), (0, 1));
}

#[test]
fn following_links_has_a_limit() {
    let files = |count| (0..count).fold(chain_of_links(), |layer, it| layer.file(&format!("0/f{it}"), ""));
    assert_eq!(read(&of_layers([files(2)])).unwrap().size(), (0, 42));
    assert_refused(&of_layers([files(200)]), "steps");
}

#[test]
fn volumes_have_a_limit() {
    let with_volumes = |count| {
        let volumes = Map::from_iter((0..count).map(|it| (format!("/0/v{it}"), json!({}))));
        archive(&json!({ "Volumes": volumes }), &[chain_of_links().finish()])
    };
    assert_refused(&with_volumes(257), "more than 256 volumes");
    assert_refused(&with_volumes(200), "steps");
}

#[test]
fn hard_links_to_a_long_link_count_as_its_copies() {
    let link = long_link(Layer::at(1), "link", &"a".repeat(4095));
    let copies =
        (0..17_000).fold(link, |layer, it| layer.entry(EntryType::Link, &it.to_string(), 0, b"link"));
    assert_refused(&of_layers([copies]), "names and link targets");
}

#[test]
fn long_headers_have_a_limit_in_all_layers_together() {
    let record = format!("1000000 comment={}\n", "a".repeat(1_000_000 - 17));
    let layer = Layer::at(1).entry(EntryType::XHeader, "pax", 0, record.as_bytes()).file("a", "").finish();
    let rootfs = json!({ "diff_ids": vec![digest(&layer); 70] });
    let config = json!({ "os": "linux", "architecture": "amd64", "rootfs": rootfs });
    assert_refused(&docker_archive(&config, 1, &["layer"; 70], &layer), "long headers");
}

#[test]
fn a_sparse_file_has_few_holes() {
    let mut header = tar::Header::new_gnu();
    header.set_path("sparse").unwrap();
    header.set_entry_type(EntryType::GNUSparse);
    header.set_mode(0o644);
    header.set_size(0);
    let gnu = header.as_gnu_mut().unwrap();
    gnu.isextended = [1];
    gnu.realsize = *b"00000000000\0";
    header.set_cksum();
    let mut layer = header.as_bytes().to_vec();
    for is_extended in repeat_n(1, 100).chain([0]) {
        let mut holes = tar::GnuExtSparseHeader::new();
        holes.isextended = [is_extended];
        layer.extend(holes.as_bytes());
    }
    assert_refused(&archive(&json!({}), &[layer]), "too many holes");
}

#[test]
fn a_file_far_larger_than_its_archive_is_refused_by_its_header() {
    let mut header = tar::Header::new_gnu();
    header.set_path("zeros").unwrap();
    header.set_mode(0o644);
    header.set_size(3 << 30);
    header.set_cksum();
    assert_refused(&archive(&json!({}), &[header.as_bytes().into()]), "100 times");
}

#[test]
fn a_compressed_layer_counts_each_time_it_is_named() {
    // A skippable frame of zstd unpacks to nothing.
    let mut layer = b"\x50\x2a\x4d\x18\x00\x00\x10\x00".to_vec();
    layer.resize(layer.len() + (1 << 20), 0);
    let named = |times| {
        let rootfs = json!({ "diff_ids": vec![digest(b""); times] });
        let config = json!({ "os": "linux", "architecture": "amd64", "rootfs": rootfs });
        docker_archive(&config, 1, &vec!["layer"; times], &layer)
    };
    assert_eq!(read(&named(3)).unwrap().size(), (0, 0));
    assert_refused(&named(70), "compressed layers");
}

#[test]
fn the_headers_of_the_archive_itself_have_a_limit() {
    assert_refused(&long_file(Layer::at(0), &"a".repeat(33 << 20)).finish(), "headers are over 32 MiB");
}

#[test]
fn documents_have_a_limit_together() {
    let config = json!({ "os": "linux", "architecture": "amd64", "comment": "a".repeat(1 << 20) });
    assert_eq!(read(&docker_archive(&config, 3, &[], b"")).unwrap().size(), (0, 0));
    assert_refused(&docker_archive(&config, 17, &[], b""), "JSON files");
}

#[test]
fn an_index_is_refused_before_its_manifests_are_read() {
    let index = json!({ "manifests": vec![json!({ "digest": digest(b"missing") }); 257] });
    assert_refused(&Layer::at(0).file("index.json", index.to_string()).finish(), "more than 256 manifests");
}

#[test]
fn a_long_environment_is_refused_before_the_layers_are_read() {
    let layer = Layer::at(1).file("../a", "").finish();
    assert_refused(&archive(&json!({ "Env": ["a".repeat(40_000)] }), &[layer]), "over 32 KiB");
}
