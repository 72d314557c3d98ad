//! Setting data aside on an ext4 volume that is full, with a power cut after each command.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use orama_sandbox::DataCopies;

fn run(folder: &Path, line: &str) {
    let words = Vec::from_iter(line.split(' '));
    assert!(
        Command::new(words[0]).args(&words[1..]).current_dir(folder).status().unwrap().success(),
        "{line}"
    );
}

fn set_aside_and_restore(folder: &Path) {
    // Without periodic commits, a copy of the image has only what was synced.
    const MOUNT: &str = "mount -o loop,commit=600 disk volume";
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    let run_all = |lines: &[&str]| lines.iter().for_each(|line| run(folder, line));
    run_all(&[
        "mount --make-rprivate /",
        "/sbin/mkfs.ext4 -q disk 8M",
        "mkdir volume",
        MOUNT,
        "mkdir volume/app",
    ]);
    let at = |name: &str| folder.join("volume").join(name);
    fs::write(at("app/file"), "kept").unwrap();
    let filled = io::copy(&mut io::repeat(1), &mut File::create(at("ballast")).unwrap());
    assert_eq!(filled.unwrap_err().kind(), io::ErrorKind::StorageFull);
    run(folder, "sync -f volume");

    let copies = DataCopies::of(vec![at("app")]);
    for (to, new, holder) in [(None, "aside-1", "app.aside-1"), (Some("aside-1"), "aside-2", "app")] {
        copies.switch(to, new).unwrap();
        run_all(&["cp disk cut", "umount volume", "mv cut disk", MOUNT]);
        assert_eq!(fs::read_to_string(at(holder).join("file")).unwrap(), "kept");
    }
    run(folder, "umount volume");
}

#[test]
fn data_comes_back_on_a_full_volume_and_after_a_power_cut() {
    let folder = tempfile::tempdir().unwrap();
    // The mount namespace ends with this thread.
    std::thread::spawn(move || set_aside_and_restore(folder.path())).join().unwrap();
}
