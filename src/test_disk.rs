//! Partitions for tests, made by the real tools.

use std::fs;
use std::path::Path;
use std::process::Command;

pub fn run(program: &str, arguments: &[&str]) -> String {
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap());
    let output = Command::new(program).args(arguments).env("PATH", path).output().unwrap();
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Writes the root image of a release with this `agent.toml` to the file `a` in `folder`, and adds its good
/// boot entry to the FAT image `esp`.
pub fn put_previous_release(folder: &Path, agent_toml: &str) {
    let at = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    fs::create_dir_all(at("tree/etc/orama")).unwrap();
    fs::write(at("tree/etc/orama/agent.toml"), agent_toml).unwrap();
    run("mksquashfs", &[&at("tree"), &at("a"), "-noI", "-noD", "-noF", "-noX", "-no-fragments"]);
    let bytes = fs::metadata(at("a")).unwrap().len();
    let (offset, blocks) = (format!("--hash-offset={bytes}"), bytes / 4096);
    let format = ["format", &at("a"), &at("a"), &offset, &format!("--data-blocks={blocks}"), "--salt=aa"];
    let said = run("veritysetup", &format);
    let hash = said.lines().find_map(|line| line.strip_prefix("Root hash:")).unwrap().trim();
    // Build the smallest PE file that has a `.cmdline` section.
    let (text, mut uki) = (format!("orama.verity={hash}:aa:{blocks}"), vec![0; 1100]);
    let fields: [(usize, &[u8]); 9] = [
        (0, b"MZ"),
        (60, &[64]),
        (64, b"PE"),
        (70, &[1]),
        (88, b".cmdline"),
        (96, &[text.len() as u8]),
        (104, &[0, 2]),
        (108, &[0, 2]),
        (512, text.as_bytes()),
    ];
    fields.iter().for_each(|(at, bytes)| uki[*at..][..bytes.len()].copy_from_slice(bytes));
    fs::write(at("uki"), uki).unwrap();
    run("mcopy", &["-i", &at("esp"), &at("uki"), "::EFI/Linux/oramaos-0.1.0.efi"]);
}
