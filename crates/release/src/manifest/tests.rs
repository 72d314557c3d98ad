use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::tests::manifest;

fn refused(change: impl FnOnce(&mut Value)) -> String {
    let mut value = serde_json::to_value(manifest()).unwrap();
    change(&mut value);
    let error = Manifest::parse(value.to_string().as_bytes()).unwrap_err();
    std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source())
        .map(|error| error.to_string())
        .collect::<Vec<_>>()
        .join(": ")
}

#[test]
fn each_wrong_field_has_its_own_words() {
    for (name, wrong, words) in [
        ("format", json!(2), "format 2, which needs a newer agent"),
        ("version", json!(7), "cannot read version"),
        ("version", json!("../../etc"), "\"../../etc\" is not"),
        ("version", json!("1..2"), "\"1..2\" is not"),
        ("version", json!("1.0+3"), "\"1.0+3\" is not"),
        ("version", json!("1".repeat(33)), "is not 1 to 32"),
        ("sequence", json!(0), "the sequence is 0"),
        ("sequence", json!(-1), "cannot read sequence"),
        ("arch", json!("AMD/64"), "is not a short lowercase word"),
        ("expires", json!(1000), "expires before it is published"),
        ("previous", json!("00"), "cannot read previous of the manifest: a SHA-256"),
        ("minimum", json!(2), "minimum 2 is not below sequence 2"),
        ("trust", json!({"threshold": 0, "signers": []}), "signers of future releases are invalid"),
        ("recipes", json!([]), "no recipe for a full download"),
        ("notes", json!("n".repeat(20_000)), "notes have 20000 bytes"),
    ] {
        let refused = refused(|manifest| manifest[name] = wrong);
        assert!(refused.contains(words), "{name}: {refused}");
    }
    for (path, wrong, words) in [
        ("/root/salt", json!("0"), "the salt"),
        ("/root/data_blocks", json!(u64::MAX), "empty or too large"),
        ("/root/data_blocks", json!(0), "a root of 0 blocks"),
        ("/root/root_hash", json!("ABCD"), "cannot read root"),
        ("/uki/bytes", json!(0), "a UKI of 0 bytes"),
        ("/recipes/1/base", json!(null), "the same base"),
        ("/recipes/0/bytes", json!(1 << 30), "a recipe of 1073741824 bytes"),
    ] {
        let refused = refused(|manifest| *manifest.pointer_mut(path).unwrap() = wrong);
        assert!(refused.contains(words), "{path}: {refused}");
    }
    let missing = refused(|manifest| drop(manifest.as_object_mut().unwrap().remove("trust")));
    assert_eq!(missing, "the manifest has no trust");
    assert!(
        Manifest::parse(&vec![b' '; MANIFEST_LIMIT_BYTES + 1]).unwrap_err().to_string().contains("65537")
    );
}

#[test]
fn a_field_of_the_future_is_accepted_and_the_fitting_recipe_is_found() {
    let mut value = serde_json::to_value(manifest()).unwrap();
    value["more"] = json!({"a": 1});
    let parsed = Manifest::parse(value.to_string().as_bytes()).unwrap();
    assert_eq!(parsed, manifest());
    assert_eq!(parsed.recipe_for(&Hash::of(b"old root")), &parsed.recipes[1]);
    assert_eq!(parsed.recipe_for(&Hash::of(b"another root")), &parsed.recipes[0]);
}

#[test]
fn another_architecture_and_a_small_slot_are_named() {
    let manifest = manifest();
    // 300 blocks of data, a superblock, 3 blocks of hashes and 1 above them, and the UKI.
    let bytes = 305 * 4096 + 5000;
    assert_eq!(manifest.fits("amd64", bytes), Ok(()));
    assert_eq!(
        manifest.fits("arm64", bytes).unwrap_err().to_string(),
        "the release is for amd64, and this machine is arm64"
    );
    assert_eq!(manifest.fits("amd64", bytes - 1), Err(FitError::Slot { needed: bytes, slot: bytes - 1 }));
}

proptest! {
    #[test]
    fn any_sound_manifest_comes_back_and_a_damaged_one_never_panics(
        sequence in 1_u64..,
        times in (0_u64..1 << 40, 1_u64..1 << 40),
        data_blocks in 1_u64..500_000,
        version in "[0-9][0-9a-z]{0,10}(\\.[0-9]{1,5}){0,3}",
        notes in ".{0,100}",
        damage in (any::<prop::sample::Index>(), any::<u8>()),
    ) {
        let mut manifest = manifest();
        (manifest.sequence, manifest.minimum, manifest.version, manifest.notes) = (sequence, 0, version, notes);
        (manifest.published, manifest.expires) = (times.0, times.0 + times.1);
        manifest.root.data_blocks = data_blocks;
        let mut bytes = serde_json::to_vec(&manifest).unwrap();
        prop_assert_eq!(Manifest::parse(&bytes).unwrap(), manifest);
        let at = damage.0.index(bytes.len());
        bytes[at] = damage.1;
        let _any_answer = Manifest::parse(&bytes);
        let _any_answer = Manifest::parse(&bytes[..at]);
    }
}
