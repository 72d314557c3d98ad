//! An ext4 loop disk that serves as the volume of one node, and that can lose power or fill up.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::Command;

use nix::mount::{MntFlags, umount2};
use tempfile::NamedTempFile;

use super::cluster::{Cluster, TEMPORARY};

const SIZE_BYTES: u64 = 64 << 20;

nix::ioctl_read!(ext4_shutdown, b'X', 125, u32);

/// What a power cut keeps of the writes that were not synced. The values are flags of EXT4_IOC_SHUTDOWN.
#[derive(Clone, Copy, Debug)]
pub enum Keeps {
    /// File names and renames survive but data does not, as happens a few seconds after a write.
    Metadata = 1,
    Nothing = 2,
}

pub struct Disk<'a> {
    cluster: &'a Cluster,
    node: u8,
    image: NamedTempFile,
    mount_point: PathBuf,
}

impl<'a> Disk<'a> {
    /// Creates a disk and mounts it in the cluster's namespace. The loop device is detached when the mount is
    /// no longer used.
    pub fn new(cluster: &'a Cluster, node: u8) -> Self {
        Self::reserving("0", cluster, node)
    }

    /// Creates a disk of which root alone may use the last 1 %.
    pub fn as_on_a_node(cluster: &'a Cluster, node: u8) -> Self {
        Self::reserving("1", cluster, node)
    }

    fn reserving(percent: &str, cluster: &'a Cluster, node: u8) -> Self {
        let image = NamedTempFile::new_in(TEMPORARY).unwrap();
        image.as_file().set_len(SIZE_BYTES).unwrap();
        run(Command::new("/sbin/mkfs.ext4").args(["-q", "-b", "4096", "-m", percent]).arg(image.path()));
        let disk = Self { cluster, node, image, mount_point: cluster.volume(node) };
        disk.mount();
        disk
    }

    fn mount(&self) {
        // Disable periodic commits, so that a slow machine does not save what the service has not synced.
        run(Command::new("mount")
            .args(["-o", "loop,commit=600"])
            .arg(self.image.path())
            .arg(&self.mount_point));
    }

    /// Shuts the file system down, kills the service, and mounts what reached the disk.
    pub fn cut_power(&self, keeps: Keeps) {
        let root = File::open(&self.mount_point).unwrap();
        // SAFETY: the descriptor is open, and the kernel reads one u32 from a pointer that is valid for the
        // call.
        unsafe { ext4_shutdown(root.as_raw_fd(), &mut (keeps as u32)) }.unwrap();
        drop(root);
        if self.cluster.is_started(self.node) {
            self.cluster.cut(self.node);
        }
        umount2(&self.mount_point, MntFlags::MNT_DETACH).unwrap();
        // Another test's child process may briefly hold the descriptor, and with it the loop device. Mounting
        // a copy of the image gets a new loop device.
        let copy = NamedTempFile::new_in(TEMPORARY).unwrap();
        fs::copy(self.image.path(), copy.path()).unwrap();
        copy.persist(self.image.path()).unwrap();
        self.mount();
    }

    pub fn sync(&self) {
        nix::unistd::syncfs(File::open(&self.mount_point).unwrap()).unwrap();
    }

    pub fn fill(&self, free_bytes: u64) {
        // Sync first, since deleted files and delayed allocations free their blocks only at the next commit.
        self.sync();
        let mut filler = File::create(self.mount_point.join("filler")).unwrap();
        for bytes in [1 << 16, 4096] {
            let error = std::iter::repeat_with(|| filler.write_all(&vec![0; bytes])).find_map(Result::err);
            assert_eq!(error.unwrap().kind(), ErrorKind::StorageFull);
            self.sync();
        }
        filler.set_len(filler.metadata().unwrap().len() - free_bytes).unwrap();
        self.sync();
    }

    pub fn free(&self) {
        fs::remove_file(self.mount_point.join("filler")).unwrap();
        self.sync();
    }
}

impl Drop for Disk<'_> {
    fn drop(&mut self) {
        let _not_mounted = umount2(&self.mount_point, MntFlags::MNT_DETACH);
    }
}

fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}
