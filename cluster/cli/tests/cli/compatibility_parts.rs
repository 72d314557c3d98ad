//! The image and the service's files in a backup of release 0.6, put back by the code with which a restore does that.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;

use orama_backup::age::Identity;
use orama_backup::{Backup, TarReader};
use orama_container::{Files, Hash, Permit, Store};
use orama_protocol::images::image_part;
use orama_sandbox::{Archive, GoOn};
use orama_testing::releases::{PASSWORD, V0_6, listing};
use orama_wallet::{Keystore, open, opened_key, sealed_from_text};

const FREE: Permit<'static> = &|_, _| Ok(());
const ALWAYS: GoOn<'static> = &|| Ok(());

/// Returns the plaintext of one part.
fn part(name: &str) -> Vec<u8> {
    let keystore = Keystore::parse(&V0_6.bytes("deployed/wallet.json")).unwrap();
    let owner = keystore.open(PASSWORD.as_bytes()).unwrap();
    let source = TarReader::open(&V0_6.path("deployed/data.backup")).unwrap();
    let expected = V0_6.json("expected/deployed.json");
    let id = expected["backup"]["id"].as_str().unwrap();
    let backup = Backup::read(&source, id, owner.public_key().address()).unwrap();
    let sealed = sealed_from_text(&backup.key.sealed_identity).unwrap();
    let identity = Identity::from_bytes(&opened_key(&open(&owner, &sealed).unwrap()).unwrap());
    let part = backup.manifest.parts.iter().find(|part| part.name == name).expect(name);
    let mut plaintext = Vec::new();
    backup.open_part(&source, &identity, part).unwrap().read_to_end(&mut plaintext).unwrap();
    plaintext
}

#[test]
fn the_image_gives_the_root_that_the_node_had() {
    let expected = V0_6.json("expected/deployed.json");
    let image: Hash = expected["versions"][3]["image"].as_str().unwrap().parse().unwrap();
    let files = Files::of_export(&part(&image_part(image))[..], image).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let store = Store::at(folder.path());
    let mut needs = store.receive(&image, 0, &[], FREE).unwrap();
    while !needs.wanted.is_empty() {
        let pack = files.send(&needs.wanted).unwrap();
        needs = store.receive(&image, needs.cursor, &pack, FREE).unwrap();
    }
    assert!(store.install(&image, FREE).unwrap().is_some());
    V0_6.assert_content("image-2", &listing(&store.root(&image)));
}

#[test]
fn the_files_come_back_with_their_links_holes_and_pipes() {
    // A developer's disk may be fuller than a restore accepts.
    let folder = tempfile::tempdir_in(fs::canonicalize("/dev/shm").unwrap()).unwrap();
    let data = folder.path().join("data");
    fs::create_dir(&data).unwrap();
    let archive = Archive(folder.path().join("work"));
    archive.write(0, &part("shop_10.0.0.2")).unwrap();
    archive.replace(&data, ALWAYS).unwrap();
    V0_6.assert_content("shop-data", &listing(&data));

    let status = |name: &str| data.join("volumes/data").join(name).metadata().unwrap();
    assert_eq!(status("latest").ino(), status("archive/2026").ino());
    let sparse = status("index");
    assert!(512 * sparse.blocks() < sparse.len(), "{sparse:?}");
}
