//! A damaged ext4 on a loop device of the test's own: noticed while it is mounted, and checked before the next mount.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MntFlags, umount2};
use orama_volume::{Condition, condition, mount_checked};

use super::cluster::TEMPORARY;

struct Volume {
    device: PathBuf,
    root: PathBuf,
    _folder: tempfile::TempDir,
}

fn run(program: &str, arguments: &[&str], path: &Path) -> String {
    let output =
        Command::new(Path::new("/usr/sbin").join(program)).args(arguments).arg(path).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

impl Volume {
    /// With the files `kept` and `folder/inner`, and not mounted.
    fn new() -> Self {
        let folder = tempfile::tempdir_in(TEMPORARY).unwrap();
        let (image, root) = (folder.path().join("image"), folder.path().join("root"));
        fs::create_dir_all(root.join("folder")).unwrap();
        ["kept", "folder/inner"].iter().for_each(|name| fs::write(root.join(name), "data").unwrap());
        fs::File::create(&image).unwrap().set_len(32 << 20).unwrap();
        run("mkfs.ext4", &["-q", "-b", "4096", "-d", root.to_str().unwrap()], &image);
        fs::remove_dir_all(&root).and_then(|()| fs::create_dir(&root)).unwrap();
        let device = run("losetup", &["--find", "--show"], &image).trim().into();
        Self { device, root, _folder: folder }
    }

    fn edit(&self, request: &str) {
        run("debugfs", &["-w", "-R", request], &self.device);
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
