use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::time::{Duration, UNIX_EPOCH};

use super::*;

const DISK: &str = "share/orama/image/oramaos.img";

/// Of a builder with this umask and clock, whose file system has allocated `zeros` bytes of each large file.
fn packed(umask: u32, seconds: u64, zeros: usize) -> (tempfile::TempDir, PathBuf) {
    let out = tempfile::tempdir().unwrap();
    let stage = out.path().join(NAME);
    add_fixed_files(&Workspace::find().unwrap().root, &stage).unwrap();
    let os_release = create(&stage.join(PARTS).join("root/etc/os-release")).unwrap();
    os_release.write_all_at(b"ORAMA_SOURCE_DATE=1780000000\n", 0).unwrap();
    for name in [DISK, "share/orama/image/oramaos.qcow2"] {
        let file = create(&stage.join(name)).unwrap();
        file.write_all_at(&vec![0; zeros], 0).and_then(|()| file.write_all_at(b"end", 4 << 20)).unwrap();
    }
    for name in files(&stage).unwrap() {
        let file = File::open(stage.join(name)).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        file.set_permissions(fs::Permissions::from_mode(0o666 & !umask)).unwrap();
    }
    fs::set_permissions(&stage, fs::Permissions::from_mode(0o2777 & !umask)).unwrap();
    let archive = pack::archive(out.path()).unwrap();
    (out, archive)
}

#[test]
fn the_archive_does_not_depend_on_folder_umask_clock_or_holes() {
    let (one, other) = (packed(0o002, 1, 0), packed(0o2077, 2_000_000_000, 1 << 20));
    assert!(fs::read(&one.1).unwrap() == fs::read(&other.1).unwrap());
}

#[test]
fn an_unpacked_archive_matches_its_checksums_until_a_file_changes() {
    let ((out, archive), elsewhere) = (packed(0o022, 1, 0), tempfile::tempdir().unwrap());
    let check = |folder: &Path, list: &str| {
        Command::new("sha256sum").current_dir(folder).args(["--check", "--status", list]).status().unwrap()
    };
    assert!(check(out.path(), &format!("{NAME}.tar.gz.sha256")).success());
    run(Command::new("tar").current_dir(&elsewhere).arg("-xf").arg(archive)).unwrap();
    let unpacked = elsewhere.path().join(NAME);
    for name in ["CHANGELOG.md", "LICENSE", "README.md", "docs/tutorial.md", "docs/runbooks/quorum-lost.md"] {
        assert!(unpacked.join("share/doc/orama").join(name).is_file(), "{name}");
    }
    let disk = unpacked.join(DISK).metadata().unwrap();
    assert!(disk.blocks() * 512 < disk.len() && disk.mtime() == 1_780_000_000, "{disk:?}");
    assert!(check(&unpacked, "SHA256SUMS").success());
    fs::write(unpacked.join("lib/systemd/system/orama-gateway.service"), "changed").unwrap();
    assert!(!check(&unpacked, "SHA256SUMS").success());
}

#[test]
fn buildroots_parts_are_those_of_its_post_image_script() {
    let script = include_str!("../../../buildroot-external/board/oramaos/post-image.sh");
    let script = script.replace("${TARGET_DIR}", "target").replace("${BINARIES_DIR}", "images");
    for (option, part) in BUILDROOT_PARTS {
        assert!(script.contains(&format!("{option} \"{part}\"")), "{option}");
    }
    assert!(buildroot_output(".").unwrap_err().to_string().contains("it has no"));
}

#[test]
fn only_a_clone_without_untracked_files_is_committed() {
    let folder = tempfile::tempdir().unwrap();
    assert!(!is_committed(folder.path()));
    run(Command::new("git").current_dir(&folder).args(["init", "--quiet"])).unwrap();
    assert!(is_committed(folder.path()));
    fs::write(folder.path().join("page.md"), "").unwrap();
    assert!(!is_committed(folder.path()));
}

#[test]
fn the_archive_gets_our_kernel_unless_the_options_name_another() {
    let names_another =
        |line: &str| names_another_kernel(&Vec::from_iter(line.split_whitespace().map(OsString::from)));
    for line in ["", "--flavour cloud", "--flavour=cloud", "--version metal"] {
        assert!(!names_another(line), "{line}");
    }
    for line in ["--flavour metal", "--flavour=metal", "--kernel bzImage", "--version 1.0.0 --kernel=bzImage"]
    {
        assert!(names_another(line), "{line}");
    }
}
