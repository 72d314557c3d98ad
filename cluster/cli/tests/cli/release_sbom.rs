//! The SBOM of a release: signed with it, verified, and compared by `orama release diff`.

use serde_json::{Value, json};

use crate::release::{address, image, owned_by};
use crate::support::{Orama, Ran, fake_rw};

fn run(place: &Orama, arguments: &[&str]) -> Ran {
    place.run(&[&["release"], arguments].concat(), "")
}

fn build(place: &Orama, version: &str, sbom: Option<&str>, more: &[&str]) -> Ran {
    let from = image(place, version, &owned_by(&address(0x11)));
    if let Some(text) = sbom {
        place.file(&format!("{version}/image/sbom.cdx.json"), text);
    }
    run(place, &[&["build", "--to", "out", "--level", "1", "--from", &from], more].concat())
}

/// Each component is a kind, a name, a version and a patch.
fn sbom(version: &str, components: &[[&str; 4]]) -> String {
    let component = |[kind, name, version, patch]: &[&str; 4]| {
        let patches = (!patch.is_empty()).then(|| json!([{ "diff": { "url": patch } }]));
        let purl = format!("pkg:{kind}/{name}@{version}");
        json!({ "purl": purl, "name": name, "version": version, "pedigree": { "patches": patches } })
    };
    let components = Vec::from_iter(components.iter().map(component));
    let image = json!({ "name": "oramaos", "version": version });
    json!({ "metadata": { "component": image }, "components": components }).to_string()
}

#[test]
fn a_changed_or_missing_sbom_is_neither_signed_nor_verified() {
    let (place, owner, text) = (Orama::new(), address(0x11), sbom("1.0.0", &[]));
    let ran = build(&place, "0.9.0", Some(&text), &[]);
    assert!(ran.code == 2 && ran.err.contains("another version than 0.9.0"), "{ran:?}");
    // The release outlives a failed signature.
    let ran = build(&place, "1.0.0", Some(&text), &["--sign", "--external-signer", &address(0x22)]);
    assert!(ran.code == 1 && ran.err.contains("orama release sign out --version 1.0.0"), "{ran:?}");
    let (sign, verify) = (["sign", "out", "--rw", fake_rw()], ["verify", "out", "--signer", &owner]);
    for (command, done) in [(sign, "nodes see it"), (verify, "the SBOM matches")] {
        let path = place.file("out/sbom/1.0.0.cdx.json", "{}");
        let ran = run(&place, &[&command[..], &["--skip-checks"]].concat());
        assert!(ran.code == 1 && ran.err.contains("not the SBOM that the manifest names"), "{ran:?}");
        std::fs::remove_file(&path).unwrap();
        let ran = run(&place, &command);
        assert!(ran.code == 1 && ran.err.contains("1.0.0.cdx.json: it is missing"), "{ran:?}");
        std::fs::write(path, &text).unwrap();
        let ran = run(&place, &command);
        assert!(ran.code == 0 && ran.out.contains(done), "{ran:?}");
    }
    std::fs::remove_dir_all(place.folder.path().join("out/sbom")).unwrap();
    assert!(run(&place, &["renew", "out"]).err.contains("renewed without an SBOM"));
    assert_eq!(run(&place, &sign).code, 0);
}

#[test]
fn components_are_compared_also_with_an_unsigned_sbom() {
    let (place, sign) = (Orama::new(), ["--sign", "--rw", fake_rw()]);
    let same = ["cargo", "same", "1", ""];
    let old = [same, ["cargo", "gone", "1", ""], ["deb", "ssl", "3.0", ""], ["golang", "raft", "v1", "a#1"]];
    let new =
        [same, ["cargo", "new\u{1b}", "2", ""], ["deb", "ssl", "3.1", ""], ["golang", "raft", "v1", "a#2"]];
    for (version, text) in [("1.0.0", None), ("1.0.1", Some(sbom("1.0.1", &new)))] {
        let ran = build(&place, version, text.as_deref(), &sign);
        assert!(ran.code == 0 && ran.out.contains("is signed and published"), "{ran:?}");
    }
    let diff = |more: &[&str]| run(&place, &[&["diff", "out", "1.0.0", "1.0.1"], more].concat());
    assert!(diff(&[]).out.contains("unknown: release 1.0.0 has no SBOM"));

    // As release 0.3 left it.
    place.file("out/sbom/1.0.0.cdx.json", &sbom("1.0.0", &old));
    let ran = diff(&[]);
    let lines = "components:\n  cargo/gone: 1 -> (none)\n  cargo/new: (none) -> 2\n  deb/ssl: 3.0 -> 3.1\n  golang/raft: v1 with patches ";
    assert!(ran.code == 0 && ran.out.contains(lines) && !ran.out.contains("cargo/same"), "{ran:?}");
    assert!(ran.err.contains("of 1.0.0 is not signed") && !ran.err.contains("of 1.0.1"), "{ran:?}");
    let json: Value = serde_json::from_str(&diff(&["--json"]).out).unwrap();
    assert_eq!(json["components"][0], json!({ "key": "cargo/gone", "old": "1", "new": null }));

    place.file("out/sbom/1.0.1.cdx.json", &sbom("1.0.1", &old));
    assert!(diff(&[]).out.contains("not the SBOM that the manifest names"));
}
