//! `orama release` refuses what a node could not boot, load or update from, and renews and signs without the usual wallet.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use orama_wallet::SecretKey;
use serde_json::{Value, json};

use crate::release::{address, folder, image, owned_by, pack, pe, tree};
use crate::support::{Orama, Ran};

fn build(place: &Orama, from: &str, more: &[&str]) -> Ran {
    place.run(&[&["release", "build", "--to", "out", "--level", "1", "--from", from], more].concat(), "")
}

fn answer(ran: &Ran) -> Value {
    assert_eq!(ran.code, 0, "{ran:?}");
    serde_json::from_str(&ran.out).unwrap()
}

/// Signs the manifest that a command printed, as a wallet on another machine would.
fn sign(place: &Orama, built: &Ran, wallet: u8) -> Ran {
    let key = SecretKey::from_bytes(&[wallet; 32]).unwrap();
    let signature = key.sign(answer(built)["sha256"].as_str().unwrap()).to_string();
    place.run(&["release", "sign", "out", "--signature", &signature], "")
}

/// `build` refuses it; once it is built regardless, so do `verify` and `sign`.
fn assert_refused(place: &Orama, from: &str, more: &[&str], words: &str) {
    let refused = |ran: Ran| assert!(ran.code == 1 && ran.err.contains(words), "{words}: {ran:?}");
    refused(build(place, from, more));
    let built = build(place, from, &[more, &["--skip-checks", "--json"]].concat());
    refused(place.run(&["release", "verify", "out", "--unsigned"], ""));
    refused(sign(place, &built, 0x11));
    assert!(!place.folder.path().join("out/v1").exists());
}

#[test]
fn a_uki_that_cannot_boot_is_refused() {
    let place = Orama::new();
    let from = image(&place, "1.0.0", &owned_by(&address(0x11)));
    assert_refused(&place, &from, &["--arch", "arm64"], "its UKI is for amd64");
    let path = Path::new(&from).join("oramaos-1.0.0.efi");
    let whole = std::fs::read(&path).unwrap();
    let with = |name: &str, content: &[u8]| {
        let sections = orama_formats::pe::sections(&whole).unwrap();
        let parts = sections.iter().map(|section| match section.name == name {
            true => (name, content),
            false => (section.name.as_str(), section.content(&whole).unwrap()),
        });
        pe(&parts.collect::<Vec<_>>())
    };
    let kernel = pe(&[(".text", b"kernel")]);
    for (uki, words) in [
        (whole[..whole.len() - 1].to_vec(), "its UKI is truncated"),
        (with(".initrd", b""), "no .initrd section"),
        (with(".linux", b"not a kernel"), "not an EFI kernel"),
        (with(".linux", &kernel[..kernel.len() - 1]), "the kernel in its UKI is truncated"),
    ] {
        std::fs::write(&path, uki).unwrap();
        assert_refused(&place, &from, &[], words);
    }
}

#[test]
fn a_root_that_a_node_cannot_load_is_refused() {
    let good = owned_by(&address(0x11));
    let profile = "version = 1\nname = \"a\"\nbinary = \"/bin/program\"\n[user]\nuid = 2001\n[seccomp]\nmode = \"enforced\"\n";
    for (file, text, words) in [
        ("etc/orama/agent.toml", Some(format!("{good}windw = \"x\"\n")), "unknown field `windw`"),
        ("etc/orama/agent.toml", Some(good.replace("example.com/os", "")), "update.url"),
        ("etc/orama/policies/a.toml", Some(profile.into()), "would refuse /etc/orama/policies/a.toml:"),
        ("etc/orama/agent.toml", Some(format!("{good}trial_minutes = 0\n")), "update.trial_minutes is 0"),
        ("etc/os-release", Some("ID=oramaos\n".into()), "no IMAGE_VERSION"),
        ("sbin/orama-agent", None, "/sbin/orama-agent is missing"),
    ] {
        let place = Orama::new();
        let root = tree(&place, "1.0.0", &good);
        match text {
            Some(text) => std::fs::write(root.join(file), text).unwrap(),
            None => std::fs::remove_file(root.join(file)).unwrap(),
        }
        assert_refused(&place, &folder(&place, "1.0.0", &pack(&root)), &[], words);
    }
}

#[test]
fn a_dangerous_change_of_settings_needs_a_flag_and_every_change_is_shown() {
    let (place, owner) = (Orama::new(), address(0x11));
    let signed_by = format!("signers = [\"{owner}\"]\n");
    let first = owned_by(&owner) + &signed_by;
    assert_eq!(sign(&place, &build(&place, &image(&place, "1.0.0", &first), &["--json"]), 0x11).code, 0);
    for (version, agent_toml, words) in [
        ("1.1.0", owned_by(&address(0x22)) + &signed_by, "it changes owner.wallet"),
        ("1.2.0", first.replace("url", "# url"), "update.url: https://example.com/os -> (none)"),
        ("1.3.0", first.clone() + "channel = \"devnet\"\n", "update.channel: stable -> devnet"),
    ] {
        let from = image(&place, version, &agent_toml);
        let ran = build(&place, &from, &[]);
        assert!(ran.code == 1 && ran.err.contains(words) && ran.err.contains("--allow-changes"), "{ran:?}");
        assert_eq!(build(&place, &from, &["--allow-changes"]).code, 0);
        std::fs::remove_dir_all(place.folder.path().join("out/unsigned")).unwrap();
    }
    let harmless = first.replace(&owner, &owner.to_lowercase()) + "trial_minutes = 9\n";
    let ran = build(&place, &image(&place, "1.4.0", &harmless), &[]);
    assert!(ran.code == 0 && ran.err.contains("update.trial_minutes: (none) -> 9"), "{ran:?}");
    let diff = answer(&place.run(&["release", "diff", "out", "1.0.0", "1.4.0", "--json"], ""));
    let change = json!({ "key": "update.trial_minutes", "old": null, "new": "9" });
    assert!(diff["settings"].as_array().unwrap().contains(&change), "{diff}");
}

#[test]
fn the_manifest_names_the_channel_and_flavour_of_the_image() {
    let place = Orama::new();
    let root = tree(&place, "1.0.0", &(owned_by(&address(0x11)) + "channel = \"devnet\"\n"));
    let os_release = "IMAGE_VERSION=1.0.0\nVARIANT_ID=metal\nORAMA_CHANNEL=devnet\n";
    std::fs::write(root.join("etc/os-release"), os_release).unwrap();
    let built = answer(&build(&place, &folder(&place, "1.0.0", &pack(&root)), &["--json"]));
    assert_eq!(
        (&built["manifest"]["channel"], &built["manifest"]["flavour"]),
        (&json!("devnet"), &json!("metal"))
    );
}

#[test]
fn an_expired_release_is_renewed_and_signed_again() {
    let (place, owner) = (Orama::new(), address(0x11));
    let built = build(&place, &image(&place, "1.0.0", &owned_by(&owner)), &["--json"]);
    assert_eq!(sign(&place, &built, 0x11).code, 0);
    // Publish it again with dates in the past.
    let out = orama_release::make::Folder::new(&place.folder.path().join("out"));
    let (expired, _) = orama_release::make::renew(&out, 1, 2).unwrap();
    let signature = SecretKey::from_bytes(&[0x11; 32]).unwrap().sign(&expired.sha256.to_string());
    assert!(out.sign("1.0.0", signature.to_string()).unwrap().is_none());
    let verify = || place.run(&["release", "verify", "out", "--signer", &owner], "");
    assert!(verify().err.contains("orama release renew"), "{:?}", verify());

    let renewed = place.run(&["release", "renew", "out", "--json"], "");
    let (old, new) = (&answer(&built)["manifest"], &answer(&renewed)["manifest"]);
    assert_eq!((&new["root"], &new["recipes"], &new["sequence"]), (&old["root"], &old["recipes"], &json!(3)));
    assert!(sign(&place, &renewed, 0x22).err.contains("no signer"));
    assert_eq!(verify().code, 1);
    assert_eq!(sign(&place, &renewed, 0x11).code, 0);
    assert_eq!(verify().code, 0);
    let next = build(&place, &image(&place, "1.0.1", &owned_by(&owner)), &["--json"]);
    assert_eq!(answer(&next)["manifest"]["previous"], answer(&renewed)["sha256"]);
}

#[test]
fn a_dropped_service_needs_a_flag_and_each_signer_is_told() {
    let (place, owner) = (Orama::new(), address(0x11));
    let root = tree(&place, "1.0.0", &owned_by(&owner));
    let profile =
        "version = 1\nname = 'a'\nbinary = '/bin/program'\nuser.uid = 2001\nseccomp.mode = 'audit'\n";
    std::fs::write(root.join("etc/orama/policies/a.toml"), profile).unwrap();
    std::fs::set_permissions(root.join("bin/program"), PermissionsExt::from_mode(0o755)).unwrap();
    let first = build(&place, &folder(&place, "1.0.0", &pack(&root)), &["--json"]);
    assert_eq!(sign(&place, &first, 0x11).code, 0);

    let (without, words) =
        (image(&place, "1.1.0", &owned_by(&owner)), "drops the service a, which 1.0.0 has");
    let ran = build(&place, &without, &[]);
    assert!(ran.code == 1 && ran.err.contains(words) && ran.err.contains("--allow-changes"), "{ran:?}");
    let ran = sign(&place, &build(&place, &without, &["--allow-changes", "--json"]), 0x11);
    assert!(ran.code == 0 && ran.err.contains(words), "{ran:?}");
}

#[test]
fn no_wrong_member_of_an_announcement_passes_in_silence() {
    let (place, owner) = (Orama::new(), address(0x11));
    let built = build(&place, &image(&place, "1.0.0", &owned_by(&owner)), &["--json"]);
    assert_eq!(sign(&place, &built, 0x11).code, 0);
    let verify = || place.run(&["release", "verify", "out", "--signer", &owner], "");
    assert!(verify().code == 0 && !verify().err.contains("warning"), "{:?}", verify());
    for file in ["latest", "1.0.0"] {
        let path = place.folder.path().join("out/v1").join(file);
        let good: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        let url = |start: &str| json!(format!("{start}{}", good["url"].as_str().unwrap()));
        let cases = [
            ("url", url("nowhere/"), true),
            ("url", url("old-"), true),
            ("url", url("https://example.com/old-"), true),
            ("url", url("https://example.com/"), false),
            ("version", json!("1.0.1"), true),
            ("arch", json!("x86_64"), true),
            ("size", json!(1), true),
            ("sha256", json!("0".repeat(64)), true),
            ("signature", json!(""), false),
            ("signatures", json!(["0x"]), file == "latest"),
        ];
        assert!(good.as_object().unwrap().keys().all(|key| cases.iter().any(|case| case.0 == key)));
        for (key, value, is_refused) in cases {
            let mut wrong = good.clone();
            wrong[key] = value;
            std::fs::write(&path, wrong.to_string()).unwrap();
            let ran = verify();
            assert!(
                (ran.code != 0) == is_refused && (is_refused || ran.err.contains("warning")),
                "{file}: {wrong}: {ran:?}"
            );
        }
        std::fs::write(&path, good.to_string()).unwrap();
    }
}

#[test]
fn options_that_keep_a_release_from_nodes_are_reported() {
    let (place, agent_toml) = (Orama::new(), owned_by(&address(0x11)));
    assert_eq!(sign(&place, &build(&place, &image(&place, "1.0.0", &agent_toml), &["--json"]), 0x11).code, 0);
    let from = image(&place, "1.1.0", &agent_toml);
    for (options, words) in [
        (&["--sequence", "9", "--minimum", "5"][..], "no node can update"),
        (&["--sequence", "18446744073709551615"], "huge sequence"),
        (&["--expires-in", "6m"], "expires within a day"),
    ] {
        let ran = build(&place, &from, options);
        assert!(ran.code == 0 && ran.err.contains(words), "{words}: {ran:?}");
    }
    for to in ["s3://releases", "server:/srv", "out.tar.gz", "out/v1"] {
        assert_eq!(place.run(&["release", "build", "--from", &from, "--to", to], "").code, 2, "{to}");
    }
}
