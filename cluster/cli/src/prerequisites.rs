//! Names the Debian packages that the workspace's tests need and this machine lacks. These tests are in the CLI
//! because plain `cargo test` runs this package first, and stops at the first test program that fails.

use std::path::Path;

/// Each entry is a program or an absolute path, with its package.
#[track_caller]
fn require(needed: &[(&str, &str)]) {
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    let exists = |name: &str| path.split(':').any(|folder| Path::new(folder).join(name).exists());
    let missing =
        Vec::from_iter(needed.iter().filter(|(name, _)| !exists(name)).map(|(_, package)| *package));
    assert!(
        missing.is_empty(),
        "the tests need missing packages: run `sudo apt-get install {}`",
        missing.join(" ")
    );
}

#[test]
fn the_tools_for_plain_files_are_installed() {
    require(&[
        ("cryptsetup", "cryptsetup-bin"),
        ("git", "git"),
        ("mcopy", "mtools"),
        ("mkfs.ext4", "e2fsprogs"),
        ("mkfs.vfat", "dosfstools"),
        ("mksquashfs", "squashfs-tools"),
        ("python3", "python3"),
        ("sfdisk", "fdisk"),
    ]);
}

/// `cargo xtask test` runs this test and those that need these tools in its host tier.
#[test]
fn the_tools_for_virtual_hardware_are_installed() {
    require(&[
        ("cloud-localds", "cloud-image-utils"),
        ("genisoimage", "genisoimage"),
        ("qemu-img", "qemu-utils"),
        ("qemu-system-x86_64", "qemu-system-x86"),
        ("swtpm", "swtpm"),
    ]);
}
