//! Tests the restore of a data folder on a real ext4 that loses power or fills up.

use std::cell::Cell;
use std::fs;
use std::io::{Error, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::PathBuf;

use orama_sandbox::Archive;

use super::cluster::Cluster;
use super::disk::{Disk, Keeps};

const UID: u32 = 3002;

#[test]
fn a_power_cut_or_a_full_disk_leaves_all_old_files_or_all_new_ones() {
    let cluster = Cluster::new("redis", PathBuf::new(), 250);
    let disk = Disk::new(&cluster, 1);
    let (data, archive) = (cluster.volume(1).join("data"), Archive(cluster.volume(1).join("work")));
    let files = [data.join("dump"), data.join("log/1")];
    let fill = |byte: u8| files.iter().for_each(|file| fs::write(file, vec![byte; 200_000]).unwrap());
    let holds = |byte: u8| files.iter().all(|file| fs::read(file).unwrap() == vec![byte; 200_000]);
    fs::create_dir_all(data.join("log")).and_then(|()| chown(&data, Some(UID), Some(UID))).unwrap();
    fill(b'n');
    archive.pack(&data, &|| Ok(())).unwrap();
    let tar = archive.read(0, usize::MAX).unwrap();
    fill(b'o');

    disk.fill(1 << 20);
    assert_eq!(archive.rehearse(&data).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(archive.replace(&data, &|| Ok(())).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(archive.pack(&data, &|| Ok(())).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(archive.write(0, &tar).unwrap_err().kind(), ErrorKind::StorageFull);
    disk.free();
    assert!(holds(b'o'));

    // `replace` calls `go_on` before each write and finally before the switch, so this cuts the power at each
    // step.
    let is_cut_at = |step: u32| {
        let left = Cell::new(step);
        let go_on =
            || left.get().checked_sub(1).map(|fewer| left.set(fewer)).ok_or_else(|| Error::other("cut"));
        archive.write(0, &tar).unwrap();
        let replaced = archive.replace(&data, &go_on);
        disk.cut_power(if replaced.is_ok() { Keeps::Nothing } else { Keeps::Metadata });
        assert!(holds(if replaced.is_ok() { b'n' } else { b'o' }), "step {step}: {replaced:?}");
        replaced.is_err()
    };
    assert_eq!((0..20).find(|step| !is_cut_at(*step)), Some(6));
    assert!([&data, &files[0], &files[1]].iter().all(|path| path.metadata().unwrap().uid() == UID));
}

#[test]
fn data_that_fills_a_third_of_the_volume_is_restored_beside_the_live_copy() {
    let cluster = Cluster::new("redis", PathBuf::new(), 250);
    let _disk = Disk::new(&cluster, 1);
    let (data, archive) = (cluster.volume(1).join("data"), Archive(cluster.volume(1).join("work")));
    let volume = nix::sys::statvfs::statvfs(&cluster.volume(1)).unwrap();
    let size = usize::try_from(volume.blocks() * volume.fragment_size() / 3).unwrap();
    fs::create_dir(&data).and_then(|()| fs::write(data.join("dump"), vec![b'n'; size])).unwrap();
    archive.pack(&data, &|| Ok(())).unwrap();
    fs::write(data.join("dump"), vec![b'o'; size]).unwrap();
    archive.rehearse(&data).and_then(|()| archive.replace(&data, &|| Ok(()))).unwrap();
    assert!(fs::read(data.join("dump")).unwrap() == vec![b'n'; size]);
}
