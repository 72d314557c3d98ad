//! trivy and syft read the SBOM of the locked packages, and find what advisories are matched by: the
//! distribution, and each package's source as its own control file names it. Neither gets a network or a
//! database of advisories.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use orama_image::tool::{run, tool};
use orama_image::{Flavour, Folders, ImageOptions};
use serde_json::Value;

/// A package's name and version, and those of its source.
type Package = [String; 4];

fn program(folders: &Folders, name: &str) -> PathBuf {
    let path = folders.target.join(format!("packages/{name}/bin/{name}"));
    assert!(
        path.is_file(),
        "cannot find {}: run `cargo xtask test host --only host_scanners`",
        path.display()
    );
    path
}

fn scan(program: &Path, arguments: &str, sbom: &Path) -> Value {
    let (mut command, home) = (tool(program), sbom.parent().unwrap());
    command.env_clear().env("HOME", home).env("SYFT_CHECK_FOR_APP_UPDATE", "false").current_dir(home);
    serde_json::from_str(&run(command.args(arguments.split(' ')).arg(sbom)).unwrap()).unwrap()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().into()
}

/// What dpkg reads in the downloaded files of the packages that the SBOM lists.
fn downloaded(cache: &Path, sbom: &Value) -> BTreeSet<Package> {
    let format = "--showformat=${Package} ${Version} ${source:Package} ${source:Version} ${Built-Using}";
    let read = |file: PathBuf| {
        let fields = run(tool("dpkg-deb").args(["--show", format]).arg(file)).unwrap();
        let words = Vec::from_iter(fields.split([' ', '(', '=', ')']).filter(|word| !word.is_empty()));
        let source = if words[0].starts_with("linux-image-") { 4 } else { 2 };
        [0, 1, source, source + 1].map(|index| words[index].to_owned())
    };
    let is_listed = |[name, version, ..]: &Package| {
        list(&sbom["components"]).any(|it| it["name"] == *name && it["version"] == *version)
    };
    let files = fs::read_dir(cache).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|it| it == "deb")).map(read).filter(is_listed).collect()
}

#[test]
fn scanners_find_the_distribution_and_every_package_with_its_source() {
    let (folders, folder) = (Folders::find().unwrap(), tempfile::tempdir().unwrap());
    let (trivy, syft) = (program(&folders, "trivy"), program(&folders, "syft"));
    let options =
        ImageOptions { flavour: Flavour::Metal, ..ImageOptions::new(&folders.root, &folders.target) };
    // syft is a Go program itself, and stands in for the services.
    let path = orama_image::write_sbom(&options, std::slice::from_ref(&syft), folder.path()).unwrap();
    let sbom: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let expected = downloaded(&folders.target.join("image/cache/debian"), &sbom);
    // The kernel's source and grub-common are not in an image.
    assert_eq!(expected.len(), include_str!("../../../image/debian.lock").matches("[[package]]").count() - 2);

    let arguments = "sbom --scanners license --list-all-pkgs --format json \
                     --offline-scan --skip-db-update --skip-version-check --disable-telemetry";
    let report = scan(&trivy, arguments, &path);
    assert_eq!([&report["Metadata"]["OS"]["Family"], &report["Metadata"]["OS"]["Name"]], ["debian", "12"]);
    let by_trivy = Vec::from_iter(list(&report["Results"]).flat_map(|result| list(&result["Packages"])));
    let debian = by_trivy.iter().filter(|it| text(&it["Identifier"]["PURL"]).starts_with("pkg:deb/"));
    let found = debian.map(|it| ["Name", "Version", "SrcName", "SrcVersion"].map(|key| text(&it[key])));
    assert_eq!(BTreeSet::from_iter(found), expected);

    let by_syft = scan(&syft, "convert --output syft-json", &path);
    assert_eq!([&by_syft["distro"]["id"], &by_syft["distro"]["versionID"]], ["debian", "12"]);
    let found = list(&by_syft["artifacts"]).filter(|it| it["type"] == "deb").map(|it| {
        let [name, version, purl] = ["name", "version", "purl"].map(|key| text(&it[key]));
        let upstream = purl.split_once("?distro=debian-12&upstream=").unwrap().1;
        let upstream = upstream.replace("%2B", "+").replace("%3A", ":");
        let (source, source_version) = upstream.split_once("%40").unwrap_or((&upstream, &version));
        [name, version.clone(), source.into(), source_version.into()]
    });
    assert_eq!(BTreeSet::from_iter(found), expected);

    for kind in ["pkg:cargo/", "pkg:golang/"] {
        let is_one = |purl: &Value| text(purl).starts_with(kind);
        let listed = list(&sbom["components"]).filter(|it| is_one(&it["purl"])).count();
        assert!(listed > 100, "{kind}");
        assert_eq!(by_trivy.iter().filter(|it| is_one(&it["Identifier"]["PURL"])).count(), listed, "{kind}");
        assert_eq!(list(&by_syft["artifacts"]).filter(|it| is_one(&it["purl"])).count(), listed, "{kind}");
    }
}
