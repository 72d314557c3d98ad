use super::*;
use crate::ship::tests::Place;

#[test]
fn only_what_is_linked_is_in_it() {
    let package =
        |name: &str| json!({ "id": name, "name": name, "version": "1.0.0", "license": "MIT/Apache-2.0" });
    let needs = |name: &str, kind: Value| json!({ "pkg": name, "dep_kinds": [{ "kind": kind }] });
    let metadata = json!({
        "packages": [package("agent"), package("used"), package("tested"), package("other")],
        "resolve": { "nodes": [
            { "id": "agent", "deps": [needs("used", Value::Null), needs("tested", json!("dev"))] },
            { "id": "used", "deps": [] }, { "id": "tested", "deps": [] }, { "id": "other", "deps": [] },
        ] },
    });
    let found = rust::linked(&metadata, &["agent"]).unwrap();
    let names: Vec<&str> = found.iter().map(|component| component.name.as_str()).collect();
    assert_eq!(names, ["agent", "used"]);
    assert_eq!(found.iter().next().unwrap().license.as_deref(), Some("MIT OR Apache-2.0"));
    assert_eq!(found.last().unwrap().purl, "pkg:cargo/used@1.0.0");
}

/// A program with the build information that Go's linker writes, which names these modules.
fn go_program(place: &Place, name: &str, modules: &str) -> PathBuf {
    let modules = format!("path\tcmd\n{modules}{}", "build\t-trimpath=true\n".repeat(9));
    let length = [(modules.len() % 128 + 128) as u8, (modules.len() / 128) as u8];
    let header = [&[0_u8; 32][..], b"\xff Go buildinf:\x08\x02", &[0; 16], b"\x08go1.26.8", &length].concat();
    fs::write(place.at(name), [header, modules.into_bytes()].concat()).unwrap();
    place.at(name)
}

fn read(folder: &Path) -> BTreeSet<Component> {
    components(&serde_json::from_slice::<Value>(&fs::read(folder.join(FILE)).unwrap()).unwrap()).collect()
}

fn purls<'a>(components: impl IntoIterator<Item = &'a Component>) -> Vec<&'a str> {
    components.into_iter().map(|component| component.purl.as_str()).collect()
}

#[test]
fn a_go_program_names_its_standard_library_and_what_replaces_its_modules() {
    let place = Place::new();
    let modules =
        "dep\ta/old\tv1\n=>\tb/new\tv2+incompatible\th1:x\n\ndep\tc\tv3\n=>\t/home/me/c\t(devel)\t\n";
    let program = go_program(&place, "program", modules);
    let found = go_modules(&program).unwrap();
    assert_eq!(
        purls(&found),
        ["pkg:golang/stdlib@v1.26.8", "pkg:golang/b/new@v2%2Bincompatible", "pkg:golang/c@%28devel%29"]
    );
    assert_eq!(found[1].notes.as_deref(), Some("replaces a/old v1"));
    let whole = fs::read(&program).unwrap();
    for length in [0, 48, 64, 70, 74, whole.len() - 1] {
        fs::write(&program, &whole[..length]).unwrap();
        assert!(go_modules(&program).unwrap().is_empty(), "{length} bytes");
    }
}

#[test]
fn a_patch_is_listed_with_the_module_that_it_changes_also_from_parts() {
    let place = Place::new();
    let (workspace, patch) = (place.at(""), "+++ b/vendor/a/inner/x.go\n");
    place.write("services/one.toml", "binary = \"first\"\n");
    place.write("services/one/fix.patch", patch);
    let programs = [
        go_program(&place, "first", "mod\ta\tv1\t\ndep\ta/inner\tv2\t\ndep\ta/inn\tv3\t\n"),
        go_program(&place, "second", "dep\ta/inner\tv2\t\ndep\tb\tv4\t\n"),
    ];
    let mut all = go::services(&workspace, &programs).unwrap();
    all.extend(
        ["libc6", "linux-image-5", "linux-image-6"]
            .map(|name| Component::locked(name, "1:2", "source", &"a".repeat(64))),
    );
    save("1.0", &all, &workspace).unwrap();
    let exported = read(&workspace);
    let patched = Vec::from_iter(exported.iter().filter(|it| !it.patches.is_empty()));
    let url = format!("services/one/fix.patch#sha256={}", Hash::of(patch.as_bytes()));
    assert_eq!((exported.len(), patched.len()), (8, 1), "{exported:?}");
    assert_eq!((patched[0].name.as_str(), patched[0].patches.first()), ("a/inner", Some(&url)));

    // With one service, one of the kernels, and two more packages.
    place.write(
        "parts/packages",
        &format!("linux-image-5 1:2\ngrub-pc-bin 7 grub2 {}\ntool 1 beta\n", "b".repeat(64)),
    );
    let packages = Some(place.at("parts/packages"));
    let contents = Contents {
        version: "1.1",
        workspace: &place.at("parts"),
        packages: &[],
        services: &programs[..1],
        root: &workspace,
        debian: &[],
        prebuilt: &Prebuilt { parts: Some(workspace.clone()), packages, ..Prebuilt::default() },
        shipped: &BTreeSet::new(),
    };
    write(&contents, &workspace).unwrap();
    let from_parts = read(&workspace);
    assert_eq!(
        purls(exported.difference(&from_parts)),
        ["pkg:deb/debian/linux-image-6@1%3A2?distro=debian-12&upstream=source", "pkg:golang/b@v4"]
    );
    assert_eq!(
        purls(from_parts.difference(&exported)),
        ["pkg:deb/debian/grub-pc-bin@7?distro=debian-12&upstream=grub2", "pkg:generic/tool@1%20beta"]
    );
}

#[test]
fn an_extended_sbom_names_the_distribution_and_sources_even_if_the_published_one_does_not() {
    let folder = tempfile::tempdir().unwrap();
    let purl = "pkg:deb/debian/linux-image-6@1?upstream=linux-signed-6.12-amd64";
    let mut document = json!({ "components": [{ "purl": purl, "name": "linux-image-6", "version": "1" }] });
    for added in [[debian_package("mine", "1").with_source("c++ (1:2)")].into(), BTreeSet::new()] {
        extend(Some(&document), "1.1", &added, folder.path()).unwrap();
        document = serde_json::from_slice(&fs::read(folder.path().join(FILE)).unwrap()).unwrap();
        let [kernel, mine, system] = &document["components"].as_array().unwrap()[..] else {
            panic!("{document}")
        };
        assert_eq!(kernel["purl"], "pkg:deb/debian/linux-image-6@1?distro=debian-12&upstream=linux-6.12");
        assert_eq!([0, 1].map(|index| &mine["properties"][index]["value"]), ["c++", "1:2"]);
        assert_eq!(
            [&system["type"], &document["metadata"]["component"]["type"]],
            ["operating-system", "application"]
        );
    }
}

#[test]
fn an_overridden_part_is_not_inherited() {
    let parts = Place::new();
    let (parts, other) = (parts.at(""), Some(PathBuf::from("/other")));
    let all = ["grub-pc-bin", "libc6", "linux-image-6"].map(|name| debian_package(name, "1"));
    save("1.0", &all.clone().into(), &parts).unwrap();
    let overridden = [
        Prebuilt { boot_loader: other.clone(), ..Prebuilt::default() },
        Prebuilt { system_root: other.clone(), ..Prebuilt::default() },
        Prebuilt { kernel: other, ..Prebuilt::default() },
    ];
    for (given, gone) in overridden.into_iter().zip(&all) {
        let prebuilt = crate::parts::complete(given, &parts, crate::Flavour::Cloud);
        let found = inherited(&parts, &prebuilt, &[]).unwrap();
        assert!(found.len() == 2 && !found.contains(gone), "{found:?}");
    }
}

#[test]
fn our_kernel_is_inherited_unless_the_image_has_that_of_another_flavour() {
    let parts = Place::new();
    let [ours, metal] = ["linux-source-6.12", "linux-image-6"].map(|name| debian_package(name, "1"));
    let parts = parts.at("");
    save("1.0", &[ours.clone()].into(), &parts).unwrap();
    let found = |flavour, listed: &Component| {
        inherited(&parts, &crate::parts::complete(Prebuilt::default(), &parts, flavour), &[listed]).unwrap()
    };
    assert_eq!(purls(&found(crate::Flavour::Cloud, &ours)), purls([&ours]));
    assert!(found(crate::Flavour::Metal, &metal).is_empty());
}

#[test]
fn the_versions_of_sqlite_are_those_of_the_locked_module_and_crate() {
    let locks = [include_str!("../../../../services/rqlite/go.mod"), include_str!("../../../../Cargo.lock")];
    for ([name, version, _], lock) in SQLITE.into_iter().zip(locks) {
        let lock = lock.replace("\"\nversion = \"", " ");
        assert!(lock.contains(&format!("{name} {version}")), "update SQLITE in sbom.rs for the new {name}");
    }
}

#[test]
fn the_version_of_glibc_is_read_from_the_library() {
    let found = glibc(&Place::new().at("root/lib/libc.so.6")).unwrap().unwrap();
    assert!(found.version.strip_prefix("2.").is_some_and(|minor| minor.parse::<u8>().is_ok()), "{found:?}");
}
