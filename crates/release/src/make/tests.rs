use std::path::Path;

use super::check::check_wanted;
use super::*;
use crate::tests::{key, manifest};
use crate::{Hash, How, JudgeError, Manifest, Trust};

const EFFORT: Effort = Effort { level: 1, window_bytes: 1 << 20 };

/// Something like a program: words that repeat, and addresses that move with `shift`.
fn root(shift: u32) -> Vec<u8> {
    let mut seed = 1_u32;
    let mut words = Vec::new();
    while words.len() < 2_500_000 {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        words.extend_from_slice(&seed.to_le_bytes());
        if seed >> 24 < 20 {
            let address = (words.len() as u32 & 0xffff0) + if words.len() > 1_500_000 { shift } else { 0 };
            words.extend_from_slice(&address.to_le_bytes());
        }
    }
    words.truncate(words.len() / 4096 * 4096);
    words
}

fn uki(root: &[u8]) -> Vec<u8> {
    let content = Content::new(root.to_vec(), b"");
    let hash = content.root_hash(&[0xab, 0xcd]);
    let blocks = root.len() / 4096;
    format!("MZ orama.verity= kernel\0 orama.verity={hash}:abcd:{blocks} panic=10\0").into_bytes()
}

fn trust(threshold: u8, signers: &[u8]) -> Trust {
    Trust { threshold, signers: signers.iter().map(|byte| key(*byte).public_key().address()).collect() }
}

fn plan(version: &str) -> Plan {
    Plan {
        version: version.into(),
        sequence: None,
        arch: "amd64".into(),
        published: 100,
        expires: 200,
        minimum: 0,
        trust: trust(1, &[1]),
        notes: String::new(),
        bases: 3,
        effort: EFFORT,
    }
}

fn make(folder: &Folder, root: &[u8], plan: Plan) -> Result<Hash, BuildError> {
    build(folder, root.to_vec(), &uki(root), plan, &|_| ()).map(|(latest, _)| latest.sha256)
}

fn sign(folder: &Folder, version: &str, manifest: &Hash, signer: u8) -> Option<JudgeError> {
    folder.sign(version, key(signer).sign(&manifest.to_string()).to_string()).unwrap()
}

#[test]
fn a_node_gets_the_next_release_for_a_small_part_of_it() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let (old, new) = (root(0), root(16));
    let first = make(&folder, &old, plan("1.0.0")).unwrap();
    assert!(folder.latest().is_err(), "nobody signed yet");
    assert!(sign(&folder, "1.0.0", &first, 1).is_none());
    let second = make(&folder, &new, plan("1.0.1")).unwrap();
    assert_eq!(folder.latest().unwrap().latest.sha256, first, "the new one is not signed");
    let stranger = key(2).sign(&second.to_string()).to_string();
    assert!(matches!(folder.sign("1.0.1", stranger), Err(FolderError::Signature(_))));
    assert_eq!(folder.latest().unwrap().latest.sha256, first);
    assert!(sign(&folder, "1.0.1", &second, 1).is_none());

    let Published { manifest, .. } = folder.judge(&trust(1, &[1])).unwrap();
    assert!(
        folder
            .judge(&trust(1, &[2]))
            .unwrap_err()
            .to_string()
            .contains("lacks the signatures that nodes require")
    );
    assert_eq!((manifest.sequence, manifest.previous), (2, Some(first)));
    assert_eq!(folder.content(&manifest).unwrap().root(), new);
    let running = Content::new(old.clone(), &uki(&old));
    let recipe = manifest.recipe_for(&running.root_hash(&[0xab, 0xcd]));
    let made = folder.make(&manifest, recipe, running.stream()).unwrap();
    assert_eq!((made.root(), made.uki()), (&new[..], &uki(&new)[..]));
    let (small, whole) = (recipe.fetched_bytes, manifest.recipes[0].fetched_bytes);
    assert!(small * 20 < whole, "{small} of {whole} bytes");
    let steps = folder.recipe(&manifest, recipe).unwrap().steps;
    assert!(matches!(steps[0].how, How::Copy(_)), "the first MiB is the same");
}

#[test]
fn the_signers_change_when_enough_of_both_agree() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let root = root(0);
    let first = make(&folder, &root[..4096], plan("1.0.0")).unwrap();
    sign(&folder, "1.0.0", &first, 1);
    let second = make(&folder, &root[..8192], Plan { trust: trust(2, &[2, 3]), ..plan("2.0.0") }).unwrap();
    assert!(matches!(sign(&folder, "2.0.0", &second, 1), Some(JudgeError::NewTrust(_))));
    assert!(matches!(sign(&folder, "2.0.0", &second, 3), Some(JudgeError::NewTrust(_))));
    assert_eq!(folder.latest().unwrap().latest.sha256, first);
    assert!(sign(&folder, "2.0.0", &second, 2).is_none());
    assert_eq!(folder.judge(&trust(1, &[1])).unwrap().latest.sha256, second);
}

/// Whatever is missing of a release that was being written, the one before it stays and building again mends it.
#[test]
fn a_cut_build_or_signature_leaves_the_release_before_it() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let (old, new) = (root(0), root(16));
    let first = make(&folder, &old, plan("1.0.0")).unwrap();
    sign(&folder, "1.0.0", &first, 1);
    let before: Vec<_> = files(&temp.path().join("pieces"));
    let second = make(&folder, &new, plan("1.0.1")).unwrap();
    // Cut in the middle: half of the pieces, no name.
    std::fs::remove_dir_all(temp.path().join("unsigned")).unwrap();
    for piece in files(&temp.path().join("pieces")).iter().filter(|piece| !before.contains(piece)).step_by(2)
    {
        std::fs::write(piece, b"half").unwrap();
    }
    assert_eq!(folder.judge(&trust(1, &[1])).unwrap().latest.sha256, first);
    assert_eq!(make(&folder, &new, plan("1.0.1")).unwrap(), second);
    // Cut between the release's own name and `latest`: the same signature ends it.
    let waiting = std::fs::read(temp.path().join("unsigned/1.0.1")).unwrap();
    let latest = std::fs::read(temp.path().join("v1/latest")).unwrap();
    assert!(sign(&folder, "1.0.1", &second, 1).is_none());
    std::fs::write(temp.path().join("unsigned/1.0.1"), waiting).unwrap();
    std::fs::write(temp.path().join("v1/latest"), latest).unwrap();
    assert_eq!(folder.latest().unwrap().latest.sha256, first);
    assert!(sign(&folder, "1.0.1", &second, 1).is_none());
    let published = folder.judge(&trust(1, &[1])).unwrap();
    assert_eq!(published.latest.sha256, second);
    folder.content(&published.manifest).unwrap();
}

fn files(folder: &Path) -> Vec<std::path::PathBuf> {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn damaged_and_swapped_pieces_are_named() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let first = make(&folder, &root(0), plan("1.0.0")).unwrap();
    sign(&folder, "1.0.0", &first, 1);
    let manifest = folder.latest().unwrap().manifest;
    let steps = folder.recipe(&manifest, &manifest.recipes[0]).unwrap().steps;
    let piece = |step: usize| temp.path().join("pieces").join(steps[step].piece().unwrap().0.to_string());
    let (one, two) = (std::fs::read(piece(0)).unwrap(), std::fs::read(piece(1)).unwrap());
    for wrong in [&one[1..], &[&one[..], &[0]].concat(), &two, &vec![0; 4 << 20]] {
        std::fs::write(piece(0), wrong).unwrap();
        let refused = folder.content(&manifest).map(drop).unwrap_err();
        assert!(matches!(refused, FolderError::Damaged(_) | FolderError::Read { .. }), "{refused}");
    }
    std::fs::write(piece(0), one).unwrap();
    folder.content(&manifest).unwrap();
}

#[test]
fn packing_and_comparing_report_their_progress() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let first = make(&folder, &root(0), plan("1.0.0")).unwrap();
    assert!(sign(&folder, "1.0.0", &first, 1).is_none());

    let (root, lines) = (root(16), std::cell::RefCell::new(Vec::new()));
    let progress = |line: &str| lines.borrow_mut().push(line.to_owned());
    build(&folder, root.clone(), &uki(&root), plan("1.1.0"), &progress).unwrap();
    // The root has three chunks, and the UKI one.
    assert_eq!(
        lines.take().join(", "),
        "packing the whole release, packed 20 %, packed 50 %, packed 70 %, packed 100 %, \
         comparing with 1.0.0, compared 20 %, compared 50 %, compared 70 %, compared 100 %"
    );
}

#[test]
fn what_nodes_would_refuse_is_not_built() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let root = root(0);
    let refused = |plan: Plan| make(&folder, &root, plan).unwrap_err().to_string();
    assert!(refused(plan("../1")).contains("refused"));
    assert!(refused(Plan { expires: 0, ..plan("1.0.0") }).contains("refused"));
    let other = build(&folder, vec![1; root.len()], &uki(&root), plan("1.0.0"), &|_| ()).unwrap_err();
    assert!(matches!(other, BuildError::RootHash(_)), "{other}");
    let short = build(&folder, vec![1; 4096], &uki(&root), plan("1.0.0"), &|_| ()).unwrap_err();
    assert!(matches!(short, BuildError::Short { .. }), "{short}");
    assert!(
        build(&folder, root.clone(), b"MZ", plan("1.0.0"), &|_| ())
            .unwrap_err()
            .to_string()
            .contains("names no")
    );

    let first = make(&folder, &root, plan("1.0.0")).unwrap();
    assert!(refused(plan("1.0.1")).contains("1.0.0 waits for signatures"));
    sign(&folder, "1.0.0", &first, 1);
    assert!(refused(Plan { sequence: Some(1), ..plan("1.0.1") }).contains("not above"));
}

#[test]
fn what_nodes_would_pass_over_is_neither_built_nor_verified() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    let root = root(0);
    let first = make(&folder, &root[..4096], plan("1.0.10")).unwrap();
    sign(&folder, "1.0.10", &first, 1);
    let refused = |root: &[u8], version: &str| match make(&folder, root, plan(version)) {
        Err(BuildError::PassedOver(why)) => why.to_string(),
        other => panic!("{other:?}"),
    };
    assert!(refused(&root[..8192], "1.0.9").contains("1.0.9 is not above 1.0.10"));
    assert!(refused(&root[..8192], "1.0.10").contains("1.0.10 is not above 1.0.10"));
    // With another kernel, for example.
    assert!(refused(&root[..4096], "1.0.11").contains("root file system is that of 1.0.10"));

    let published = folder.latest().unwrap().manifest;
    let check = |manifest: &Manifest, now| folder.check(manifest, now, &|_| ()).map(drop);
    check(&published, published.expires).unwrap();
    let older = Manifest { sequence: 2, version: "1.0.9".into(), ..manifest() };
    for (manifest, now) in [(&published, published.expires + 1), (&older, 0)] {
        let refused = check(manifest, now);
        assert!(matches!(refused, Err(CheckError::PassedOver { .. })), "{refused:?}");
    }
}

#[test]
fn a_release_that_misstates_its_download_is_not_verified() {
    let temp = tempfile::tempdir().unwrap();
    let folder = Folder::new(temp.path());
    make(&folder, &root(0)[..4096], plan("1.0.0")).unwrap();
    let Published { latest, manifest } = folder.unsigned().unwrap().remove(0);
    let check = |manifest: &Manifest| folder.check(manifest, 100, &|_| ()).map(drop);
    let refused = |manifest: &Manifest, words: &str| {
        let said = format!("{:?}", check(manifest).unwrap_err());
        assert!(said.contains(words), "{words}: {said}");
    };
    check(&manifest).unwrap();
    let file = &manifest.recipes[0];
    for (bytes, fetched_bytes, words) in [
        (file.bytes - 1, file.fetched_bytes, "the recipe has"),
        (file.bytes + 1, file.fetched_bytes, "the recipe has"),
        (file.bytes, 1, "its pieces have"),
    ] {
        let recipes = vec![crate::RecipeFile { bytes, fetched_bytes, ..file.clone() }];
        refused(&Manifest { recipes, ..manifest.clone() }, words);
    }
    for (latest, words) in [
        (crate::Latest { size: 1, ..latest.clone() }, "not the 1 that were announced"),
        (crate::Latest { arch: "arm64".into(), ..latest }, "was announced"),
    ] {
        std::fs::write(temp.path().join("unsigned/1.0.0"), serde_json::to_vec(&latest).unwrap()).unwrap();
        refused(&manifest, words);
    }
    std::fs::write(temp.path().join("unsigned/1.0.0"), "damaged").unwrap();
    check(&manifest).unwrap();
}

#[test]
fn a_release_fits_into_a_slot_with_its_uki() {
    let mut large = manifest();
    large.root.data_blocks = (500 << 20) / 4096;
    assert!(check_wanted(&large, &[], 0).is_ok());
    large.uki.bytes = 10 << 20;
    assert!(matches!(check_wanted(&large, &[], 0), Err(PassedOver::Fit(_))));
}

/// The tree that veritysetup 2.6.1 made of 300 blocks, each filled with its number.
#[test]
fn the_root_hash_is_that_of_veritysetup() {
    let data: Vec<u8> = (0..300_u32).flat_map(|block| [block as u8; 4096]).collect();
    let expected = "2003edb13e7e3585464842e490aa041f6ed86216434d16da972a622194bc157e";
    assert_eq!(Content::new(data, b"").root_hash(&[0xab, 0xcd]).to_string(), expected);
}

#[test]
fn the_signature_covers_the_sbom_also_after_a_renewal() {
    let temp = tempfile::tempdir().unwrap();
    let (folder, root, sbom) = (Folder::new(temp.path()), vec![1; 4096], b"{}".as_slice());
    let make = |sbom| build_with_sbom(&folder, root.clone(), &uki(&root), Some(sbom), plan("1.0.0"), &|_| ());
    let (first, manifest) = make(sbom).unwrap();
    assert!(sign(&folder, "1.0.0", &first.sha256, 1).is_none());
    assert_eq!(folder.judge(&trust(1, &[1])).unwrap().manifest, manifest, "a node ignores the member");
    assert!(make(b"[]".as_slice()).is_err(), "a published version is not built again");
    assert_eq!(folder.read_sbom(&first).unwrap().as_deref(), Some(sbom));
    folder.check(&manifest, 150, &|_| ()).unwrap();

    folder.add_sbom("1.0.0", b"[]").unwrap();
    let (renewed, next) = renew(&folder, 120, 300).unwrap();
    assert_eq!(folder.sbom_hash(&renewed).unwrap(), Some(Hash::of(sbom)));
    let assert_refused = |words: &str| {
        for manifest in [&manifest, &next] {
            let error = folder.check(manifest, 150, &|_| ()).err();
            assert!(format!("{error:?}").contains(words), "{error:?}");
        }
    };
    assert_refused("not the SBOM that the manifest names");
    std::fs::remove_file(temp.path().join("sbom/1.0.0.cdx.json")).unwrap();
    assert_refused("it is missing");
    assert_eq!(folder.read_sbom(&first).unwrap(), None, "a mirror still serves as --from");
    let (without, manifest) = renew(&folder, 130, 300).unwrap();
    assert_eq!(folder.sbom_hash(&without).unwrap(), None);
    folder.check(&manifest, 150, &|_| ()).unwrap();
}
