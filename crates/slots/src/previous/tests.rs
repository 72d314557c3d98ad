//! Slots that mksquashfs and veritysetup made, with the options of the previous release's image builder.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

use super::*;
use crate::esp::tests::partition;
use crate::verity::tests::{UUID, formatted};

const CONFIG: &str = "[network.mode.static]\naddress = \"203.0.113.7/24\"\n";
const PATH: &str = "/etc/orama/agent.toml";
const STORED: [&str; 5] = ["-noI", "-noD", "-noF", "-noX", "-no-fragments"];

/// Enough files for tables of several blocks and an extended directory, and enough data for two levels of hashes.
fn image(folder: &Path, options: &[&str]) -> Vec<u8> {
    let (tree, image) = (folder.join("tree"), folder.join("root.squashfs"));
    fs::create_dir_all(tree.join("etc/orama")).unwrap();
    fs::write(tree.join("bulk"), vec![7; 200 * BLOCK]).unwrap();
    for number in 0..600 {
        fs::write(tree.join(format!("etc/a-long-file-name-{number}")), number.to_string()).unwrap();
    }
    fs::write(tree.join(&PATH[1..]), CONFIG).unwrap();
    let mut pack = Command::new("mksquashfs");
    pack.args([&tree, &image]).args(["-b", "131072", "-all-root", "-noappend", "-no-xattrs"]).args(options);
    assert!(pack.output().unwrap().status.success());
    fs::read(image).unwrap()
}

/// The least that is a PE file with a command line.
fn uki_of(root: &VerityRoot) -> Vec<u8> {
    let text = format!("orama.verity={}:{}:{}", root.root_hash, root.salt, root.data_blocks);
    let mut file = vec![0; 512];
    let (length, start) = ((text.len() as u32).to_le_bytes(), 512_u32.to_le_bytes());
    let fields: [(usize, &[u8]); 8] = [
        (0, b"MZ"),
        (60, &[64]),
        (64, b"PE\0\0"),
        (70, &[1]),
        (88, b".cmdline"),
        (96, &length),
        (104, &start),
        (108, &start),
    ];
    fields.iter().for_each(|(at, bytes)| file[*at..][..bytes.len()].copy_from_slice(bytes));
    file.extend(text.as_bytes());
    file.resize(1100, b' ');
    file
}

/// Slot A holds the image, under this boot entry.
fn disk(folder: &Path, image: &[u8], entry: &str) -> (BootDisk, VerityRoot) {
    let at = |name: &str| folder.join(name);
    let disk =
        BootDisk { disk: at("disk"), esp: at("esp"), rootfs_a: at("a"), rootfs_b: at("b"), data: at("data") };
    let root = formatted(&disk.rootfs_a, image, "a0b1", UUID);
    partition(&disk.esp, &[(entry, &uki_of(&root))]);
    (disk, root)
}

fn read(disk: &BootDisk, path: &str) -> Result<Option<String>, String> {
    let content = look_up(disk, (Slot::B, "running"), path, squashfs::read_file)
        .map_err(|error| orama_failure::chain(&error))?;
    Ok(content.map(|bytes| String::from_utf8(bytes).unwrap()))
}

#[test]
fn a_file_of_the_previous_release_is_read_and_a_changed_one_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let image = image(folder.path(), &STORED);
    let (disk, root) = disk(folder.path(), &image, "oramaos-1.efi");
    assert_eq!(read(&disk, PATH), Ok(Some(CONFIG.into())));
    assert_eq!(read(&disk, "/etc/a-long-file-name-599"), Ok(Some("599".into())));
    for (path, why) in [("/etc/none", "not found"), ("/bulk", "too large"), ("/etc", "not a regular file")] {
        assert!(read(&disk, path).unwrap_err().contains(why), "{path}");
    }
    assert!(
        look_up(&disk, (Slot::B, &root.root_hash), PATH, squashfs::read_file).unwrap().is_none(),
        "its own entry"
    );

    let mut forged = image.clone();
    let at = image.windows(11).position(|part| part == b"203.0.113.7").unwrap();
    forged[at] = b'1';
    File::options().write(true).open(&disk.rootfs_a).unwrap().write_all_at(b"1", at as u64).unwrap();
    assert!(read(&disk, PATH).unwrap_err().contains("does not match the root hash"));
    // With a hash tree that fits the change.
    formatted(&disk.rootfs_a, &forged, "a0b1", UUID);
    assert!(read(&disk, PATH).unwrap_err().contains("does not match the root hash"));
}

#[test]
fn a_folder_is_listed() {
    let folder = tempfile::tempdir().unwrap();
    image(folder.path(), &STORED);
    let image = File::open(folder.path().join("root.squashfs")).unwrap();
    let list = |path| list_root_folder(&|buffer, offset| image.read_exact_at(buffer, offset), path);
    assert_eq!(list("/etc/orama").unwrap(), ["agent.toml"]);
    assert_eq!(list("/etc").unwrap().len(), 601);
    assert_eq!(list(PATH).unwrap_err().kind(), io::ErrorKind::NotADirectory);
}

#[test]
fn a_release_that_never_passed_its_trial_is_not_read() {
    let folder = tempfile::tempdir().unwrap();
    let (disk, _) = disk(folder.path(), &image(folder.path(), &STORED), "oramaos-2+0-3.efi");
    assert_eq!(read(&disk, PATH), Ok(None));
}

#[test]
fn damaged_or_compressed_tables_give_an_error_and_no_panic() {
    let folder = tempfile::tempdir().unwrap();
    let find = |image: &[u8]| {
        let read = |buffer: &mut [u8], offset: u64| {
            let part = image.get(offset as usize..).and_then(|rest| rest.get(..buffer.len()));
            buffer.copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
            Ok(())
        };
        squashfs::read_file(&read, PATH)
    };
    assert!(find(&image(folder.path(), &[])).unwrap_err().to_string().contains("compressed"));
    let mut image = image(folder.path(), &STORED);
    let tables = u64::from_le_bytes(image[64..72].try_into().unwrap()) as usize;
    let mut refused = 0;
    for at in (0..96).chain((tables..image.len()).step_by(29)) {
        image[at] ^= 0xff;
        refused += usize::from(find(&image).is_err());
        image[at] ^= 0xff;
    }
    assert!(refused > 0 && find(&image).is_ok());
}
