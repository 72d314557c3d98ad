//! Refuses an update that skips release 0.6. Only that release and later ones read what this one writes, so
//! an older one could not take the node back after a failed trial.

use orama_slots::Slot;
use orama_slots::disk::BootDisk;

const SETS: &str = "/etc/orama/policies/sets";
/// Whoever builds an image chooses its version, so a release is recognised by a file that it introduced.
const FIRST_IN_0_6: &str = "container.toml";

#[derive(Debug, thiserror::Error)]
#[error(
    "cannot update from the release in slot {0}: it lacks {SETS}/{FIRST_IN_0_6}, so it is older than 0.6; \
     nothing was changed; update to release 0.6 first"
)]
pub struct SkipsRelease(Slot);

/// Call it during a trial, before anything is written. `running` is this release's slot and root hash.
pub fn check(disk: &BootDisk, running: (Slot, &str)) -> Result<(), SkipsRelease> {
    match orama_slots::previous::list_folder(disk, running, SETS) {
        Ok(Some(sets)) if !sets.iter().any(|name| name == FIRST_IN_0_6) => {
            Err(SkipsRelease(running.0.standby()))
        }
        Ok(_) => Ok(()),
        // An update is how a damaged slot is repaired, so such a slot must not block it.
        Err(error) => {
            tracing::warn!("cannot tell which release ran before: {}", orama_failure::chain(&error));
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::path::Path;

    use super::*;
    use crate::test_disk::{put_previous_release, run};

    fn empty_disk(folder: &Path) -> BootDisk {
        let [disk, esp, rootfs_a, rootfs_b, data] =
            ["disk", "esp", "a", "b", "data"].map(|it| folder.join(it));
        File::create(&esp).unwrap().set_len(34 << 20).unwrap();
        run("mkfs.vfat", &["-F", "32", "-s", "1", esp.to_str().unwrap()]);
        run("mmd", &["-i", esp.to_str().unwrap(), "::EFI", "::EFI/Linux"]);
        BootDisk { disk, esp, rootfs_a, rootfs_b, data }
    }

    /// Slot A has a root with the sets that `release` shipped.
    fn disk_of(folder: &Path, release: orama_testing::releases::Release) -> BootDisk {
        let disk = empty_disk(folder);
        release.copy("policies/sets", &folder.join(format!("tree{SETS}")));
        put_previous_release(folder, "");
        disk
    }

    #[test]
    fn only_the_previous_release_may_update_directly() {
        for release in orama_testing::releases::ALL {
            let folder = tempfile::tempdir().unwrap();
            let refusal = check(&disk_of(folder.path(), release), (Slot::B, "running")).err();
            let is_previous = release.0 == orama_testing::releases::PREVIOUS.0;
            assert_eq!(refusal.is_none(), is_previous, "{release:?}");
            assert!(refusal.is_none_or(|it| it.to_string().ends_with("update to release 0.6 first")));
        }
    }

    #[test]
    fn an_empty_or_damaged_slot_blocks_no_update() {
        let folder = tempfile::tempdir().unwrap();
        check(&empty_disk(folder.path()), (Slot::B, "running")).unwrap();

        let folder = tempfile::tempdir().unwrap();
        let disk = disk_of(folder.path(), orama_testing::releases::V0_5);
        let mut root = fs::read(&disk.rootfs_a).unwrap();
        root[200] ^= 1;
        fs::write(&disk.rootfs_a, root).unwrap();
        check(&disk, (Slot::B, "running")).unwrap();
    }

    #[test]
    fn the_next_release_recognises_this_one() {
        assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join("policies/sets").join(FIRST_IN_0_6).is_file());
    }
}
