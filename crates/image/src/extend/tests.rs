//! A tiny image with a real boot loader, stub and disk layout, extended and then read with mtools and unsquashfs.

use std::os::unix::fs::FileExt as _;

use orama_release::make::{Effort, Folder, Plan, build_with_sbom, content_of};
use orama_wallet::SecretKey;
use serde_json::Value;

use super::*;
use crate::ship::tests::Place;

const DISK: &str = "published/oramaos.img";
const SLOT_AT: u64 = 257 << 20;

/// With the image 1.0 in `published`.
fn published() -> Place {
    let place = Place::new();
    let os_release = "NAME=\"OramaOS\"\nPRETTY_NAME=\"OramaOS 1.0\"\nIMAGE_VERSION=1.0\nVARIANT_ID=metal\n";
    place.write("root/etc/os-release", os_release);
    // As unsquashfs leaves it under a strict umask.
    set_mode(&place.at("root/etc/os-release"), 0o600).unwrap();
    place.write("published/kernel", "not a kernel");
    let [rootfs, uki, kernel] = ["rootfs", "uki", "kernel"].map(|name| place.at("published").join(name));
    let verified = rootfs::pack_and_hash(&place.at("root"), &rootfs).unwrap();
    let folders = crate::Folders::find().unwrap();
    let boot_loader = &crate::ImageOptions::new(&folders.root, &folders.target).boot_loader_folder().unwrap();
    let cmdline = &uki::with_root("of=the-publisher", &verified);
    let parts = uki::Parts {
        os_release,
        cmdline,
        kernel: &kernel,
        kernel_release: "6",
        initrd: &kernel,
        boot_loader,
    };
    uki::make(&parts, &place.at(""), &uki).unwrap();
    let contents = disk::Contents {
        version: "1.0",
        rootfs: &rootfs,
        uki: &uki,
        data_mib: 32,
        sectors: disk::Sectors::Small,
        boot_loader,
        bios: None,
        secure_boot: None,
    };
    disk::make(&contents, &place.at(DISK)).unwrap();
    manifest::write_short("1.0", &verified.root_hash, [&rootfs, &uki], &place.at("published")).unwrap();
    sbom::extend(None, "1.0", &[sbom::debian_package("libc6", "2.36")].into(), &place.at("published"))
        .unwrap();
    place
}

fn extension(place: &Place, from: &str) -> Extension {
    let services = ServiceArguments { folders: vec![place.at("service")], libraries: None };
    Extension { from: place.at(from), services, out: Some(place.at("out")), ..Extension::default() }
}

fn assert_refused(extension: &Extension, words: &str) {
    let files = || fs::read_dir(extension.out.as_ref().unwrap()).map_or(0, Iterator::count);
    let (before, error) = (files(), extension.run().unwrap_err());
    let said = orama_failure::chain(&error);
    assert!(said.contains(words) && error.is_usage() && files() == before, "{words}: {said}");
}

#[test]
fn a_disk_and_its_release_give_the_same_image_with_the_service() {
    let place = published();
    let made = extension(&place, "published").run().unwrap();
    assert_eq!((&*made.version, &made.notes[..]), ("1.0.1", &[][..]));
    let [root, uki] = [&made.rootfs, &made.uki].map(|path| fs::read(path).unwrap());
    assert_eq!(content_of(root.clone(), &uki).unwrap().1.root_hash.to_string(), made.root_hash);
    let listing = run(tool("unsquashfs").arg("-lln").arg(&made.rootfs)).unwrap();
    let has = |mode, path| listing.lines().any(|line| line.starts_with(mode) && line.ends_with(path));
    assert!(has("-rwxr-xr-x 0/0", "/usr/bin/mine") && has("-rw-r--r-- 0/0", "/etc/os-release"), "{listing}");
    let os_release = run(tool("unsquashfs").arg("-cat").arg(&made.rootfs).arg("etc/os-release")).unwrap();
    assert!(os_release.ends_with("OramaOS 1.0.1\"\nIMAGE_VERSION=1.0.1\nVARIANT_ID=metal\n"), "{os_release}");
    assert_eq!(section_of(&uki, ".osrel").unwrap(), os_release.as_bytes());
    assert!(section_of(&uki, ".cmdline").unwrap().ends_with(b" of=the-publisher"));
    let old = fs::read(place.at("published/uki")).unwrap();
    for name in [".text", ".linux", ".initrd"] {
        assert!(section_of(&uki, name).unwrap() == section_of(&old, name).unwrap(), "{name}");
    }
    let sbom: Value = serde_json::from_slice(&fs::read(place.at("out/sbom.cdx.json")).unwrap()).unwrap();
    let names =
        Vec::from_iter(sbom["components"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()));
    assert_eq!(names, ["libc6", "mine", "debian"]);

    let (disk, mut slot) = (made.disk.unwrap(), vec![0; root.len()]);
    File::open(&disk).unwrap().read_exact_at(&mut slot, SLOT_AT).unwrap();
    run(tool("mcopy").arg("-si").arg(format!("{}@@1M", disk.display())).arg("::EFI/Linux").arg(place.at("")))
        .unwrap();
    assert_eq!(fs::read_dir(place.at("Linux")).unwrap().count(), 1);
    assert!(slot == root && fs::read(place.at("Linux/oramaos-1.0.1+3.efi")).unwrap() == uki);

    let (key, stranger) =
        (SecretKey::from_bytes(&[7; 32]).unwrap(), SecretKey::from_bytes(&[8; 32]).unwrap());
    let signer = |key: &SecretKey| vec![key.public_key().address()];
    let plan = Plan {
        version: "1.0".into(),
        sequence: None,
        arch: "amd64".into(),
        published: 1,
        expires: 2,
        minimum: 0,
        trust: Trust { threshold: 1, signers: signer(&key) },
        notes: String::new(),
        bases: 0,
        effort: Effort { level: 1, ..Effort::default() },
    };
    let releases = Folder::new(&place.at("releases"));
    let [packed, listed] =
        ["rootfs", sbom::FILE].map(|name| fs::read(place.at("published").join(name)).unwrap());
    let (latest, _) =
        build_with_sbom(&releases, packed, &old, Some(listed.as_slice()), plan, &|_| ()).unwrap();
    releases.sign("1.0", key.sign(&latest.sha256.to_string()).to_string()).unwrap();
    let unsigned = extension(&place, "releases");
    assert_refused(&unsigned, "with --signer");
    assert_refused(&Extension { signer: signer(&stranger), ..unsigned.clone() }, "lacks the signatures");
    let signed = Extension { signer: signer(&key), ..unsigned };
    let again = signed.run().unwrap();
    releases.add_sbom("1.0", b"{}").unwrap();
    assert_refused(&signed, "not the SBOM that the manifest names");
    assert!(again.disk.is_none() && fs::read(again.uki).unwrap() == uki);
}

#[test]
fn a_published_image_that_is_not_intact_is_refused_and_nothing_is_written() {
    let place = published();
    let good = extension(&place, DISK);
    assert_refused(&Extension { version: Some("1.0".into()), ..good.clone() }, "raise --version");
    assert_refused(&Extension { version: Some("2/../x".into()), ..good.clone() }, "cannot use version");
    assert_refused(&Extension { out: Some(place.at("published")), ..good.clone() }, "in the output folder");
    assert_refused(&extension(&place, "service"), "neither a disk image nor");
    place.copy("/bin/dash", "service/bin/sh");
    assert_refused(&good, "bin/sh: it is a shell");

    place.write("published/manifest.json", r#"{ "version": "1.0", "artifacts": [] }"#);
    assert_refused(&good, "not the image that manifest.json describes");
    let disk = File::options().write(true).open(place.at(DISK)).unwrap();
    disk.write_all_at(b"changed", SLOT_AT + 5000).unwrap();
    assert_refused(&good, "does not match its root hash");
    let entries = ["::EFI/Linux/oramaos-1.0+3.efi", "::EFI/Linux/oramaos-1.0.efi"];
    run(tool("mren").arg("-i").arg(format!("{}@@1M", place.at(DISK).display())).args(entries)).unwrap();
    assert_refused(&good, "a machine has booted from it");
    disk.set_len(900 << 20).unwrap();
    assert_refused(&good, "truncated");
}
