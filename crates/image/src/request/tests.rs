use std::fs;

use clap::Parser;

use super::*;

const SOURCE: [&str; 3] = ["Cargo.lock", "crates/image/Cargo.toml", "image/agent.toml"];
const PARTS: [&str; 2] = ["orama-init", "sbom.cdx.json"];

fn touch(folder: &Path, names: &[&str]) -> PathBuf {
    for path in names.iter().map(|name| folder.join(name)) {
        fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(&path, "")).unwrap();
    }
    folder.into()
}

fn surroundings(at: &Path) -> Surroundings {
    Surroundings {
        current: at.join("work/below"),
        program: at.join("prefix/bin/orama"),
        compiled_in: at.join("cargo/git/checkouts/orama/1234567"),
        cargo_home: Some(at.join("cargo")),
    }
}

fn options(at: &Path, words: &[&str]) -> Result<ImageOptions, RequestError> {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        request: Request,
    }
    Line::parse_from([&["image"], words].concat()).request.options(&surroundings(at))
}

#[test]
fn the_nearest_origin_wins() {
    let folder = tempfile::tempdir().unwrap();
    let (at, mut around) = (folder.path(), surroundings(folder.path()));
    assert_eq!(around.origin(), None);
    let cached = touch(&around.compiled_in, &SOURCE);
    assert_eq!(around.origin(), Some(Origin::Source(cached)));
    around.cargo_home = Some(at.join("cargo-of-another-user"));
    assert_eq!(around.origin(), None);
    let parts = touch(&at.join("prefix/share/orama/parts"), &PARTS);
    assert_eq!(around.origin(), Some(Origin::Parts(parts)));
    let checkout = touch(&at.join("work"), &SOURCE);
    assert_eq!(around.origin(), Some(Origin::Checkout(checkout)));
}

#[test]
fn a_named_folder_must_be_what_it_is_named_as() {
    let folder = tempfile::tempdir().unwrap();
    let (at, named) = (folder.path(), folder.path().to_str().unwrap());
    touch(&at.join("prefix/share/orama/parts"), &PARTS);
    assert!(matches!(options(at, &["--parts", named]), Err(RequestError::NoParts(_))));
    assert!(matches!(options(at, &["--source", named]), Err(RequestError::NoSource(_))));
    touch(at, &SOURCE);
    let options = options(at, &["--source", named]).unwrap();
    assert_eq!((options.workspace.as_path(), options.out), (at, Some(OUT.into())));
}

#[test]
fn the_flags_of_the_first_release_are_accepted() {
    let folder = tempfile::tempdir().unwrap();
    touch(&folder.path().join("prefix/share/orama/parts"), &PARTS);
    let old = "--agent-toml a --gateway-ca c --gateway-toml g --policies p --out o --version 1 --without-services \
               --data-mib 64 --qcow2";
    let options = options(folder.path(), &old.split(' ').collect::<Vec<_>>()).unwrap();
    assert_eq!((options.formats, options.gateway_toml), (vec![Format::Qcow2], Some("g".into())));
}

#[test]
fn missing_tools_are_named_together_and_parts_need_no_compiler() {
    let folder = tempfile::tempdir().unwrap();
    touch(&touch(&folder.path().join("prefix/share/orama/parts"), &PARTS), &["boot-loader/stub"]);
    let mut options = options(folder.path(), &["--qcow2"]).unwrap();
    let has_no_compiler = |name: &str| !["cargo", "go", "cc", "apt-get"].contains(&name);
    check_tools(&options, has_no_compiler).unwrap();
    let error = check_tools(&options, |name| !["mcopy", "qemu-img"].contains(&name)).unwrap_err().to_string();
    assert!(error.ends_with("run `sudo apt-get install mtools qemu-utils`"), "{error}");
    options.prebuilt.system_root = None;
    assert!(check_tools(&options, has_no_compiler).unwrap_err().to_string().contains("https://go.dev/dl"));
}
