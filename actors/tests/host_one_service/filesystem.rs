//! Tests that damage to an ext4 on a private loop device is noticed while it is mounted, and checked before
//! the next mount.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use orama_volume::{Condition, condition, mount_checked, scrub_superblock};

use super::cluster::TEMPORARY;

struct Volume {
    device: PathBuf,
    root: PathBuf,
    folder: tempfile::TempDir,
}

fn run(program: &str, arguments: &[&str], path: &Path) -> String {
    let output =
        Command::new(Path::new("/usr/sbin").join(program)).args(arguments).arg(path).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

impl Volume {
    /// Creates an unmounted file system with the files `kept` and `folder/inner`.
    fn new() -> Self {
        // Another test's new namespace would copy a mount of the machine's, and so keep the device busy.
        unshare(CloneFlags::CLONE_NEWNS).expect("run as root: cargo xtask test host");
        let nothing = None::<&Path>;
        mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing).unwrap();
        let folder = tempfile::tempdir_in(TEMPORARY).unwrap();
        let (image, root) = (folder.path().join("image"), folder.path().join("root"));
        fs::create_dir_all(root.join("folder")).unwrap();
        ["kept", "folder/inner"].iter().for_each(|name| fs::write(root.join(name), "data").unwrap());
        fs::File::create(&image).unwrap().set_len(160 << 20).unwrap();
        run("mkfs.ext4", &["-q", "-b", "4096", "-d", root.to_str().unwrap()], &image);
        fs::remove_dir_all(&root).and_then(|()| fs::create_dir(&root)).unwrap();
        let device = run("losetup", &["--find", "--show"], &image).trim().into();
        Self { device, root, folder }
    }

    fn edit(&self, request: &str) {
        run("debugfs", &["-w", "-R", request], &self.device);
    }

    fn image(&self) -> PathBuf {
        self.folder.path().join("image")
    }

    /// Writes to the loop device's backing file, so that the kernel's cached superblock stays intact.
    fn zero_superblock(&self) {
        fs::File::options().write(true).open(self.image()).unwrap().write_all_at(&[0; 4096], 0).unwrap();
    }

    fn mount(&self) -> Condition {
        mount_checked(&self.device, &self.root, "").unwrap();
        assert_eq!(fs::read(self.root.join("kept")).unwrap(), b"data");
        condition(&self.root).unwrap()
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _not_mounted = umount2(&self.root, MntFlags::MNT_DETACH);
        let _status = Command::new("/usr/sbin/losetup").arg("--detach").arg(&self.device).status();
    }
}

#[test]
fn an_error_is_noticed_and_the_next_mount_repairs_it() {
    let volume = Volume::new();
    volume.edit("set_inode_field kept links_count 5");
    assert_eq!(volume.mount(), Condition::Sound);
    let name = volume.device.file_name().unwrap();
    fs::write(Path::new("/sys/fs/ext4").join(name).join("trigger_fs_error"), "test").unwrap();
    assert_ne!(condition(&volume.root).unwrap(), Condition::Sound);

    umount2(&volume.root, MntFlags::empty()).unwrap();
    assert_eq!(volume.mount(), Condition::Sound);
    assert_eq!(std::os::unix::fs::MetadataExt::nlink(&volume.root.join("kept").metadata().unwrap()), 1);
    fs::write(volume.root.join("new"), "writable").unwrap();
}

#[test]
fn damage_that_needs_a_decision_is_mounted_read_only() {
    let volume = Volume::new();
    volume.edit("unlink folder");
    volume.edit("set_super_value state 3");
    assert_eq!(volume.mount(), Condition::ReadOnly);
    assert_eq!(fs::read_dir(volume.root.join("lost+found")).unwrap().count(), 0);
}

#[test]
fn a_superblock_is_rewritten_while_it_is_mounted() {
    let volume = Volume::new();
    volume.mount();
    assert_eq!(scrub_superblock(&volume.device, &volume.root).unwrap(), None);
    volume.zero_superblock();
    assert!(scrub_superblock(&volume.device, &volume.root).unwrap().is_some());
    run("dumpe2fs", &["-h"], &volume.image());
    fs::write(volume.root.join("new"), "writable").unwrap();
}

#[test]
fn a_full_volume_that_loses_its_superblock_and_its_power_keeps_what_was_synced() {
    let (running, after) = (Volume::new(), Volume::new());
    running.mount();
    fs::write(running.root.join("new"), "synced").unwrap();
    let filler = fs::File::create(running.root.join("filler")).unwrap();
    assert_eq!(nix::fcntl::posix_fallocate(&filler, 0, 1 << 30), Err(nix::errno::Errno::ENOSPC));
    filler.sync_all().unwrap();
    fs::File::open(running.root.join("new")).unwrap().sync_all().unwrap();
    // The copy has only what reached the disk, with a journal that was not replayed.
    fs::copy(running.image(), after.image()).unwrap();
    after.zero_superblock();
    assert_eq!(after.mount(), Condition::Sound);
    assert_eq!(fs::read(after.root.join("new")).unwrap(), b"synced");
}
