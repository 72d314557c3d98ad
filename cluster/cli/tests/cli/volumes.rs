//! `orama deploy --volume`, and first profiles with `volumes`.

use std::fs;

use orama_policy::{Policy, Sets, State};
use orama_testing::images::{Layer, archive};
use serde_json::json;

use crate::env_files::{cluster, with_image};
use crate::instances::{dry_run, finalized_cluster};
use crate::support::Orama;

/// Returns a folder with the draft of an image without volumes, in which `edits` are made.
fn drafted(edits: &[(&str, &str)]) -> Orama {
    let orama = with_image("");
    dry_run(&orama, &finalized_cluster(), "--instances all", 0);
    let path = orama.folder.path().join("shop.toml");
    let text =
        edits.iter().fold(fs::read_to_string(&path).unwrap(), |text, (old, new)| text.replace(old, new));
    fs::write(path, text).unwrap();
    orama
}

const VOLUME: (&str, &str) = ("[root]\n", "[root]\nvolumes = ['/uploads']\n");

#[test]
fn the_flag_gives_a_first_profile_a_home_and_a_backup() {
    let orama = with_image("");
    dry_run(&orama, &finalized_cluster(), "--volume /uploads/", 0);
    let text = fs::read_to_string(orama.folder.path().join("shop.toml")).unwrap();
    let policy = Policy::parse("shop.toml", &text, &Sets::builtin()).unwrap();
    assert_eq!(policy.volumes(), [std::path::Path::new("/uploads")]);
    assert_eq!((policy.declared_state(), policy.backup.is_some()), (Some(State::OneCopy), true));
    assert!(!policy.has_implied_data(), "release 0.6 must read a draft");
}

#[test]
fn volumes_alone_get_a_home_once_the_release_is_finalized() {
    for (edits, flags) in [(&[VOLUME][..], "--instances 1"), (&[], "--volume /uploads")] {
        let ran = dry_run(&drafted(edits), &finalized_cluster(), flags, 0);
        assert!(ran.err.contains("shop gets its home on"), "{ran:?}");
    }
    let ran = dry_run(&drafted(&[VOLUME]), &cluster(), "", 2);
    assert!(ran.err.contains("writable = [\"/opt/orama/.orama/data/shop\"]"), "{ran:?}");
}

#[test]
fn volumes_that_each_node_would_keep_for_itself_are_refused() {
    let writable = ("[filesystem]\n", "[filesystem]\nwritable = ['/opt/orama/.orama/data/shop']\n");
    let ran = dry_run(&drafted(&[VOLUME, writable]), &finalized_cluster(), "", 2);
    assert!(ran.err.contains("each node would have its own volumes"), "{ran:?}");
}

#[test]
fn the_flag_is_refused_where_it_would_keep_nothing() {
    let stateless = ("version = 1\n", "version = 1\nstate = 'stateless'\n");
    let ran = dry_run(&drafted(&[stateless]), &finalized_cluster(), "--volume /uploads", 2);
    assert!(ran.err.contains("gives its data no home"), "{ran:?}");

    let layer = Layer::at(0).program("app", "").file("var/db/seed", "").link("var/data", "db");
    let image = archive(&json!({ "Cmd": ["/app"] }), &[layer.finish()]);
    for (volume, code) in
        [("/var/data", 2), ("/var/data/a", 2), ("/var/db", 0), ("/data", 0), ("/srv/data", 0)]
    {
        let orama = Orama::new();
        fs::write(orama.folder.path().join("shop.tar"), &image).unwrap();
        let ran = dry_run(&orama, &finalized_cluster(), &format!("--volume {volume}"), code);
        assert_eq!(ran.err.contains("symbolic link"), code == 2, "{ran:?}");
    }
}

#[test]
fn a_volume_that_only_a_later_image_declares_is_named() {
    let orama = drafted(&[]);
    let configuration = json!({ "Cmd": ["/app"], "Volumes": { "/uploads": {} } });
    let image = archive(&configuration, &[Layer::at(0).program("app", "").finish()]);
    fs::write(orama.folder.path().join("shop.tar"), image).unwrap();
    for (flags, is_named) in [("", true), ("--volume /uploads", false)] {
        let ran = dry_run(&orama, &finalized_cluster(), flags, 0);
        assert_eq!(ran.err.contains("/uploads is read-only"), is_named, "{ran:?}");
    }
}
