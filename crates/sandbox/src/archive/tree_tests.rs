//! Generated folders go through our archive and GNU tar's in both directions, and must come back unchanged.

use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt as _;

use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;

use super::*;

/// Fills a folder with every kind of entry that a service can make, except sockets.
pub fn generate(top: &Path, seed: u64) {
    let mut throws = 0_u64;
    let mut below = |limit: u64| {
        throws += 1;
        let hash = Sha256::digest([seed.to_le_bytes(), throws.to_le_bytes()].concat());
        u64::from_le_bytes(hash[..8].try_into().unwrap()) % limit
    };
    let (mut folders, mut files, mut made) = (vec![top.to_owned()], vec![top.join("kept")], Vec::new());
    for number in 0..40 {
        let letters = [&b"a"[..], b" ", b"\n", b"\xff", "ß".as_bytes(), b"-"][below(6) as usize];
        let name = [letters.repeat([1, 49, 120][below(3) as usize]), number.to_string().into()].concat();
        let path = folders[below(folders.len() as u64) as usize].join(as_path(&name));
        let mut mode = Some(0o600 | below(0o1000) as u32);
        match below(7) {
            0 => {
                fs::create_dir(&path).unwrap();
                mode = Some(0o700 | below(0o4000) as u32);
                folders.push(path.clone());
            }
            1 => {
                let target =
                    ["a//b/.", "../x/", "/nowhere"][below(3) as usize].repeat(1 + 40 * below(2) as usize);
                symlink(target, &path).unwrap();
                mode = None;
            }
            2 => nix::unistd::mkfifo(&path, Mode::S_IRWXU).unwrap(),
            3 => fs::hard_link(&files[below(files.len() as u64) as usize], &path).unwrap(),
            4 => {
                let file = File::create(&path).unwrap();
                for _ in 0..[0, 1, 3, 4, 24, 25, 60][below(7) as usize] {
                    file.write_all_at(&[number + 1; 700], below(1 << 23)).unwrap();
                }
                file.set_len(file.metadata().unwrap().len() + below(2) * below(1 << 20)).unwrap();
                files.push(path.clone());
            }
            _ => {
                fs::write(&path, vec![number; [0, 1, 511, 512, 513, BLOCK_BYTES + 1][below(6) as usize]])
                    .unwrap();
                files.push(path.clone());
            }
        }
        mode.into_iter()
            .for_each(|mode| fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap());
        made.push(path);
    }
    for path in made {
        let time = TimeSpec::new(1 + below(1 << 31) as i64, 0);
        utimensat(AT_FDCWD, &path, &time, &time, UtimensatFlags::NoFollowSymlink).unwrap();
    }
}

/// Describes each entry, with the space that a file takes and the first of its names.
pub fn describe(top: &Path) -> BTreeMap<PathBuf, String> {
    let (mut found, mut folders) = (BTreeMap::new(), vec![top.to_owned()]);
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let status = path.symlink_metadata().unwrap();
            folders.extend(status.is_dir().then(|| path.clone()));
            found.insert(path, status);
        }
    }
    let describe = |(path, status): (&PathBuf, &fs::Metadata)| {
        let first = found.iter().find(|(_, other)| other.ino() == status.ino()).unwrap().0;
        let content = match status.file_type() {
            kind if kind.is_symlink() => format!("{:?}", fs::read_link(path).unwrap().as_os_str()),
            kind if kind.is_dir() || kind.is_fifo() => String::new(),
            _ => format!("{} blocks, {:?}", status.blocks(), Sha256::digest(fs::read(path).unwrap())),
        };
        let [path, first] = [path, first].map(|path| path.strip_prefix(top).unwrap().to_owned());
        (path, format!("{:o} at {}, as {first:?}: {content}", status.mode(), status.mtime()))
    };
    found.iter().map(describe).collect()
}

fn gnu_tar(
    folder: &Path,
    file: &Path,
    arguments: &[&str],
    names: impl IntoIterator<Item = std::ffi::OsString>,
) {
    let mut tar = Command::new("tar");
    let ran = tar
        .current_dir(folder)
        .arg("--file")
        .arg(file)
        .args(arguments)
        .arg("--")
        .args(names)
        .output()
        .unwrap();
    assert!(ran.status.success(), "{ran:?}");
}

#[test]
fn generated_folders_come_back_as_they_do_with_gnu_tar() {
    for seed in 0..12 {
        let (root, data, archive) = place();
        generate(&data, seed);
        let (expected, theirs) = (describe(&data), root.path().join("gnu.tar"));
        let names = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
        gnu_tar(&data, &theirs, &["--create", "--format=gnu", "--sparse", "--no-unquote"], names);

        archive.pack(&data, ALWAYS).unwrap();
        let by_gnu = root.path().join("by-gnu");
        fs::create_dir(&by_gnu).unwrap();
        gnu_tar(&by_gnu, &archive.0.join(TAR), &["--extract", "--preserve-permissions"], None);
        assert_eq!(describe(&by_gnu), expected, "seed {seed}: GNU tar reads ours");

        archive.rehearse(&data).and_then(|()| archive.replace(&data, ALWAYS)).unwrap();
        assert_eq!(describe(&data), expected, "seed {seed}: we read ours");

        archive.write(0, &fs::read(theirs).unwrap()).and_then(|()| archive.replace(&data, ALWAYS)).unwrap();
        assert_eq!(describe(&data), expected, "seed {seed}: we read GNU tar's");
    }
}

#[test]
fn an_archive_has_only_the_kinds_of_entry_that_the_previous_release_reads() {
    let (_root, data, archive) = place();
    generate(&data, 1);
    archive.pack(&data, ALWAYS).unwrap();
    let mut tar = tar::Archive::new(File::open(archive.0.join(TAR)).unwrap());
    let kinds = tar.entries().unwrap().map(|entry| entry.unwrap().header().entry_type().as_byte());
    let kinds = std::collections::BTreeSet::from_iter(kinds.map(char::from));
    assert_eq!(String::from_iter(kinds), "01256S");
}

#[test]
fn a_file_of_holes_takes_no_space_in_the_archive_or_after_a_restore() {
    let (_root, data, archive) = place();
    File::create(data.join("disk")).and_then(|file| file.write_all_at(b"end", 1 << 40)).unwrap();
    archive.pack(&data, ALWAYS).unwrap();
    assert!(archive.digest(ALWAYS).unwrap().0 < 8192);
    archive.rehearse(&data).and_then(|()| archive.replace(&data, ALWAYS)).unwrap();
    let (file, mut end) = (File::open(data.join("disk")).unwrap(), [0; 3]);
    file.read_exact_at(&mut end, 1 << 40).unwrap();
    assert_eq!((&end, file.metadata().unwrap().blocks()), (b"end", 8));
}
