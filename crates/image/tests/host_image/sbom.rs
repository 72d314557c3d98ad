//! The SBOM of a real image, checked by CycloneDX's own library. Needs python3-venv and, the first time, PyPI.

#[allow(dead_code, reason = "shared with the wallet's tests")]
#[path = "../../../wallet/tests/interop/environment.rs"]
mod environment;

use std::fs;
use std::path::Path;
use std::process::Command;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/host_image");

pub fn assert_valid_and_complete(image: &Path) {
    let path = image.join("sbom.cdx.json");
    let python = environment::with_requirements("python3", "cyclonedx", &format!("{HERE}/requirements.txt"))
        .join("python");
    let output =
        Command::new(python).arg("-B").arg(format!("{HERE}/validate.py")).arg(&path).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = fs::read_to_string(path).unwrap();
    let debian =
        ["linux-image-", "systemd-boot-efi@", "grub-pc-bin@", "ca-certificates@", "libc6-dev@", "libssl3@"];
    let others = [
        "generic/rust-std@1.",
        "cargo/orama-agent@",
        "generic/sqlite@3.",
        "golang/stdlib@v1.",
        "golang/github.com/ipfs/kubo@",
    ];
    for name in debian.map(|name| format!("deb/debian/{name}")).iter().map(String::as_str).chain(others) {
        assert!(text.contains(&format!("\"pkg:{name}")), "the SBOM lacks {name}");
    }
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let modules = fs::read_dir(workspace.join("services")).unwrap().map(|entry| entry.unwrap().path());
    for entry in modules.filter(|path| path.is_dir()).flat_map(|path| fs::read_dir(path).unwrap()) {
        let file = entry.unwrap().path();
        let name = file.strip_prefix(workspace).unwrap().to_str().unwrap();
        assert!(!name.ends_with(".patch") || text.contains(&format!("\"{name}#")), "the SBOM lacks {name}");
    }
    assert!(!text.contains("\"/") && !text.contains("file:"), "the SBOM has a path of this machine");
}
