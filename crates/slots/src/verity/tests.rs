//! Slots as `veritysetup format` makes them, and sysfs as a fixture.

use std::path::PathBuf;
use std::process::Command;

use super::*;

const SLOT_BYTES: u64 = 4 << 20;

/// A slot with the tree of `veritysetup`, called as the image builder does.
pub(crate) fn formatted(path: &Path, data: &[u8], salt: &str, uuid: &str) -> VerityRoot {
    let data_blocks = data.len() as u64 / VERITY_BLOCK_BYTES;
    fs::write(path, data).unwrap();
    let output = Command::new("/usr/sbin/veritysetup")
        .arg("format")
        .args([path, path])
        .arg(format!("--data-blocks={data_blocks}"))
        .arg(format!("--hash-offset={}", data.len()))
        .args(["--data-block-size=4096", "--hash-block-size=4096", "--hash=sha256"])
        .args([format!("--salt={salt}"), format!("--uuid={uuid}")])
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let root_hash = text.lines().find_map(|line| line.strip_prefix("Root hash:")).unwrap().trim().to_owned();
    File::options().write(true).open(path).unwrap().set_len(SLOT_BYTES.max(data.len() as u64 * 2)).unwrap();
    VerityRoot { root_hash, salt: salt.into(), data_blocks }
}

pub(crate) const UUID: &str = "01234567-89ab-4def-8123-456789abcdef";

fn slots() -> (tempfile::TempDir, BootDisk) {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| -> PathBuf { folder.path().join(name) };
    let disk =
        BootDisk { disk: at("disk"), esp: at("esp"), rootfs_a: at("a"), rootfs_b: at("b"), data: at("data") };
    for slot in [&disk.rootfs_a, &disk.rootfs_b] {
        File::create(slot).unwrap().set_len(SLOT_BYTES).unwrap();
    }
    (folder, disk)
}

#[test]
fn the_slot_is_found_by_what_it_holds() {
    let (_folder, disk) = slots();
    // One block has no tree, 200 have two levels.
    for blocks in [1, 2, 200] {
        let one = formatted(&disk.rootfs_b, &vec![1; blocks * 4096], "a0b1", UUID);
        assert_eq!(find_slot(&disk, &one).unwrap(), Slot::B, "{blocks}");
        let other = formatted(&disk.rootfs_a, &vec![2; blocks * 4096], "a0b1", UUID);
        assert_eq!(find_slot(&disk, &one).unwrap(), Slot::B, "{blocks}");
        assert_eq!(find_slot(&disk, &other).unwrap(), Slot::A, "{blocks}");
        fs::copy(&disk.rootfs_a, &disk.rootfs_b).unwrap();
        assert_eq!(find_slot(&disk, &other).unwrap(), Slot::A, "{blocks}");
        let error = find_slot(&disk, &one).unwrap_err().to_string();
        assert!(error.ends_with(
            "slot a: the hash tree has a different root hash, slot b: the hash tree has a different root hash"
        ));
    }
}

#[test]
fn a_superblock_must_agree_in_every_field() {
    let (_folder, disk) = slots();
    let root = formatted(&disk.rootfs_a, &vec![7; 300 * 4096], "a0b1", UUID);
    let good = fs::read(&disk.rootfs_a).unwrap();
    let fields = [(0, "no superblock where the data should end"), (8, "version"), (33, "hash algorithm")];
    let more = [(65, "block size"), (72, "data block count"), (80, "salt"), (89, "salt")];
    for (at, what) in fields.into_iter().chain(more) {
        let mut superblock = good[300 * 4096..][..SUPERBLOCK_BYTES].try_into().unwrap();
        assert_eq!(superblock_disagreement(&superblock, &root), None);
        superblock[at] ^= 0x40;
        assert_eq!(superblock_disagreement(&superblock, &root), Some(what), "byte {at}");
    }
}

#[test]
fn tree_sizes_are_those_of_veritysetup() {
    // `veritysetup format` on files of these sizes makes trees of these many blocks.
    for (data, tree) in [(1, 0), (2, 1), (128, 1), (129, 3), (300, 4), (16384, 129), (16385, 132)] {
        assert_eq!(blocks_with_tree(data), data + 1 + tree, "{data}");
    }
}

#[test]
fn a_partition_that_is_too_short_is_refused() {
    let file = tempfile::tempfile().unwrap();
    file.set_len(304 * 4096 + BOOT_RECORD_BYTES).unwrap();
    let root = VerityRoot { root_hash: "11".repeat(32), salt: "a0b1".into(), data_blocks: 300 };
    assert!(matches!(holds(&file, &root), Err(HoldsError::TooShort { have: 304, need: 305 })));
}

#[test]
fn the_running_slot_is_the_one_below_the_verified_root() {
    let sysfs = tempfile::tempdir().unwrap();
    let device = |name: &str, kind: &str, partition: &str| {
        let below = sysfs.path().join(name).join("slaves/vda3");
        fs::create_dir_all(&below).unwrap();
        fs::create_dir(sysfs.path().join(name).join("dm")).unwrap();
        fs::write(sysfs.path().join(name).join("dm/name"), format!("{kind}\n")).unwrap();
        let uevent = format!("DEVNAME=vda3\nDEVTYPE=partition\nPARTNAME={partition}\n");
        fs::write(below.join("uevent"), uevent).unwrap();
    };
    device("dm-1", "orama-data", "orama-rootfs-a");
    assert!(matches!(running_slot_in(sysfs.path()), Err(RunningSlotError::Unverified)));
    device("dm-0", DEVICE_NAME, "orama-rootfs-b");
    assert_eq!(running_slot_in(sysfs.path()).unwrap(), Slot::B);
}
