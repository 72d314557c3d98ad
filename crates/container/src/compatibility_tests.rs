//! The store in which a node of release 0.6 kept two images of a service.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use orama_testing::releases::{V0_6, listing};
use tempfile::TempDir;

use crate::{Hash, Permit, Store};

const FREE: Permit<'static> = &|_, _| Ok(());

/// The fixture is an archive, since git keeps neither modes, times nor hard links.
fn unpack() -> (TempDir, Store) {
    let folder = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.current_dir(&folder).arg("-xpf").arg(V0_6.path("deployed/images.tar"));
    assert!(tar.status().unwrap().success());
    let store = Store::at(&folder.path().join("shop"));
    (folder, store)
}

/// Returns the number and the image of the first two versions. The later ones repeat those images.
fn versions() -> [(usize, Hash); 2] {
    let expected = V0_6.json("expected/deployed.json");
    [1, 2]
        .map(|number| (number, expected["versions"][number - 1]["image"].as_str().unwrap().parse().unwrap()))
}

#[test]
fn installed_roots_verify_and_are_not_built_again() {
    let (_folder, store) = unpack();
    for (number, image) in versions() {
        // An open folder keeps its inode from being used again.
        let before = fs::File::open(store.root(&image)).unwrap();
        assert!(store.install(&image, FREE).unwrap().is_some());
        assert_eq!(store.root(&image).metadata().unwrap().ino(), before.metadata().unwrap().ino());
        V0_6.assert_content(&format!("image-{number}"), &listing(&store.root(&image)));
    }
}

#[test]
fn manifests_and_objects_outlast_pruning_and_give_the_same_roots() {
    let (folder, store) = unpack();
    store.prune(&BTreeSet::from(versions().map(|(_, image)| image)), FREE).unwrap();
    fs::remove_dir_all(folder.path().join("shop/roots")).unwrap();
    for (number, image) in versions() {
        let entrypoint = store.install(&image, FREE).unwrap().expect("every object");
        assert_eq!(entrypoint.program, ["/bin/shop"]);
        assert!(entrypoint.arguments.is_empty());
        assert_eq!(entrypoint.environment, ["PATH=/bin".to_owned(), format!("SHOP_VERSION={number}")]);
        assert_eq!(entrypoint.working_directory, "/srv");
        V0_6.assert_content(&format!("image-{number}"), &listing(&store.root(&image)));
    }
}
