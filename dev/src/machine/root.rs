//! What a node sees of the file system: the image's root, and a /dev, /proc, /run and /sys of its own. Nothing of the host
//! is left, so the node can reach neither its disks nor its watchdog.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, mknod, umask};
use nix::unistd::{chdir, pivot_root};

use super::Boot;
use super::devices::{NAMES, ROOT};
use crate::Failure;

/// Of the host's /dev.
const CHARACTER_DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "net/tun"];
/// Where systemd-boot names the entry whose tries it counts.
const BOOT_COUNT: &str = "sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";
const NONE: Option<&str> = None;

/// To be called before there are threads.
pub fn enter(boot: &Boot) -> Result<(), Failure> {
    fs::write(boot.cgroup.join("cgroup.procs"), "0")?;
    unshare(
        CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWIPC
            | CloneFlags::CLONE_NEWCGROUP,
    )?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
    fresh("tmpfs", &boot.folder)?;
    chdir(&boot.folder)?;
    umask(Mode::empty());
    let made = make_devices(boot);
    umask(Mode::from_bits_truncate(0o022));
    made?;
    show_image(&boot.device[ROOT])?;
    for folder in ["proc", "run/orama", "tmp", "var", "sys/fs/cgroup", "sys/firmware/efi/efivars"] {
        fs::create_dir_all(folder)?;
    }
    // Userspace WireGuard keeps its socket there.
    symlink("/run", "var/run")?;
    fresh("proc", Path::new("proc"))?;
    fresh("cgroup2", Path::new("sys/fs/cgroup"))?;
    if let Some(entry) = &boot.counted {
        let text = entry.encode_utf16().chain([0]).flat_map(u16::to_le_bytes);
        // Four bytes of attributes come first.
        fs::write(BOOT_COUNT, [0; 4].into_iter().chain(text).collect::<Vec<u8>>())?;
    }
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    Ok(chdir("/")?)
}

fn fresh(kind: &str, place: &Path) -> Result<(), Failure> {
    mount(Some(kind), place, Some(kind), MsFlags::MS_NOSUID, (kind == "tmpfs").then_some("mode=755"))
        .map_err(|error| format!("cannot mount {kind} at {}: {error}", place.display()).into())
}

fn make_devices(boot: &Boot) -> Result<(), Failure> {
    fs::create_dir_all("dev/net")?;
    let node = |name: &str, kind, mode, of: &Path| -> Result<(), Failure> {
        Ok(mknod(&Path::new("dev").join(name), kind, Mode::from_bits_truncate(mode), of.metadata()?.rdev())?)
    };
    for name in CHARACTER_DEVICES {
        node(name, SFlag::S_IFCHR, 0o666, &Path::new("/dev").join(name))?;
    }
    NAMES.iter().zip(&boot.device).try_for_each(|(name, device)| node(name, SFlag::S_IFBLK, 0o600, device))
}

/// Everything at the top of the image but the empty mount points.
fn show_image(device: &Path) -> Result<(), Failure> {
    fs::create_dir("image")?;
    mount(Some(device), "image", Some("squashfs"), MsFlags::MS_RDONLY, NONE)
        .map_err(|error| format!("cannot mount the root file system: {error}"))?;
    for entry in fs::read_dir("image")? {
        let entry = entry?;
        let (from, name) = (entry.path(), entry.file_name());
        if entry.file_type()?.is_symlink() {
            symlink(fs::read_link(from)?, name)?;
        } else if fs::read_dir(&from)?.next().is_some() {
            fs::create_dir(&name)?;
            mount(Some(&from), name.as_os_str(), NONE, MsFlags::MS_BIND, NONE)?;
        }
    }
    umount2("image", MntFlags::MNT_DETACH)?;
    Ok(fs::remove_dir("image")?)
}
