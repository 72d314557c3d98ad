//! A corrupt block in a slot whose entry has no boot counter. dm-verity panics when it is read, and the boot loader would
//! pick the same entry forever. So after two boots in a row without an orderly end, the initramfs verifies the whole slot.
//! If it is damaged, the other slot boots next; without one, the node runs on with read errors and raises an alarm.

use std::fs::File;

use crate::Slot;
use crate::cmdline::VerityRoot;
use crate::disk::BootDisk;
use crate::record::{self, Boot};
use crate::rollback::Rollback;
use crate::verity::{self, DamageError, HoldsError};

/// Lines of the boot record, which later boots and the agent look for.
const CHECKING: &str = "orama-init: verifying every block of the root file system";
const INTACT: &str = "orama-init: the root file system is intact";
const DAMAGED: &str = "orama-init: the root file system is damaged";
/// What the agent writes before an orderly end.
const ENDS: [&str; 3] = ["orama: phase rebooting", "orama: phase powering-off", "orama: phase leaving"];

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No damage is known.
    Boot,
    /// The release with this version boots next.
    RolledBack(String),
    /// No other release can boot: a corrupt block must give a read error, not a panic.
    Damaged,
}

/// Call it after this boot's record has begun. `say` writes a line to the console and the record.
pub fn check(disk: &BootDisk, slot: Slot, root: &VerityRoot, mut say: impl FnMut(&str)) -> Verdict {
    let boots = record::read(disk.rootfs(slot)).unwrap_or_default();
    // Without a record of this very boot, the earlier ones cannot be judged either.
    if boots.split_last().is_some_and(|(_, earlier)| !is_suspect(earlier)) {
        return Verdict::Boot;
    }
    // A release on trial is left to its boot counter.
    let rollback = Rollback::open(disk, slot.standby(), root, |_, _| true);
    if rollback.and_then(|rollback| rollback.is_automatic()).unwrap_or(false) {
        return Verdict::Boot;
    }
    say(CHECKING);
    let partition = File::open(disk.rootfs(slot)).map_err(|error| DamageError::from(HoldsError::Read(error)));
    let Err(damage) = partition.and_then(|partition| verity::verify(&partition, root)) else {
        say(INTACT);
        return Verdict::Boot;
    };
    say(&format!("{DAMAGED}: {}", orama_failure::chain(&damage)));
    fall_back(disk, root).map_or(Verdict::Damaged, Verdict::RolledBack)
}

/// Makes another complete release boot next instead of `damaged`, and returns its version.
pub fn fall_back(disk: &BootDisk, damaged: &VerityRoot) -> Option<String> {
    [Slot::A, Slot::B].into_iter().find_map(|slot| {
        // Any release with tries left is better than none.
        let rollback = Rollback::open(disk, slot, damaged, |_, _| true).ok()?;
        rollback.verify().ok().filter(|_| rollback.switch().is_ok())
    })
}

/// Whether this boot found the slot damaged.
pub fn was_found(boot: &Boot) -> bool {
    boot.lines.iter().any(|line| line.starts_with(DAMAGED))
}

fn is_suspect(earlier: &[Boot]) -> bool {
    let crashed = |boot: &Boot| !boot.lines.iter().any(|line| ENDS.iter().any(|end| line.contains(end)));
    match earlier {
        // The watchdog may have ended the check on a very slow disk, which must not become a boot loop itself.
        [.., last] if last.lines.last().is_some_and(|line| line == CHECKING) => false,
        [.., last] if was_found(last) => true,
        [.., before, last] => crashed(before) && crashed(last),
        [] | [_] => false,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::esp::tests::{files_by_mtools, partition};
    use crate::record::Record;
    use crate::standby::tests::Release;

    /// Release 1.2 runs from slot B, and slot A holds 1.1.
    struct Machine {
        _folder: tempfile::TempDir,
        disk: BootDisk,
        root: VerityRoot,
        boots: u32,
    }

    impl Machine {
        fn new(has_previous: bool) -> Self {
            let (folder, old, new) = (tempfile::tempdir().unwrap(), Release::new(1, 5), Release::new(2, 200));
            let [disk, esp, rootfs_a, rootfs_b, data] =
                ["disk", "esp", "a", "b", "data"].map(|name| folder.path().join(name));
            let entries = [("new.efi", &*new.uki), ("old.efi", &old.uki)];
            partition(&esp, &entries[..1 + usize::from(has_previous)]);
            std::fs::write(&rootfs_a, old.slot()).unwrap();
            std::fs::write(&rootfs_b, new.slot()).unwrap();
            let disk = BootDisk { disk, esp, rootfs_a, rootfs_b, data };
            Self { _folder: folder, disk, root: new.root, boots: 0 }
        }

        fn damage(&self, slot: Slot, block: u64) {
            let file = File::options().write(true).open(self.disk.rootfs(slot)).unwrap();
            file.write_all_at(b"rot", block * 4096).unwrap();
        }

        /// One boot that ends with this line. Also returns whether the slot was verified.
        fn boot(&mut self, last_line: &str) -> (Verdict, bool) {
            self.boots += 1;
            let mut record = Record::begin(&self.disk.rootfs_b, &self.boots.to_string()).unwrap();
            let mut checked = false;
            let verdict = check(&self.disk, Slot::B, &self.root, |line| {
                checked = true;
                record.line(line).unwrap();
            });
            record.line(last_line).unwrap();
            (verdict, checked)
        }

        fn entries(&self) -> Vec<String> {
            let mut names: Vec<_> =
                files_by_mtools(&self.disk.esp).into_iter().map(|(name, _)| name).collect();
            names.sort();
            names
        }
    }

    const PANIC: &str = "orama: phase running: all services spawned";
    const REBOOT: &str = "orama: phase rebooting: by command";

    #[test]
    fn the_third_boot_of_a_corrupt_good_slot_rolls_back() {
        // In the data, and in the lower level of the tree.
        for block in [150, 203] {
            let mut machine = Machine::new(true);
            machine.damage(Slot::B, block);
            assert_eq!(
                [machine.boot(PANIC), machine.boot(PANIC)],
                [(Verdict::Boot, false), (Verdict::Boot, false)]
            );
            assert_eq!(machine.boot("").0, Verdict::RolledBack("1.1".into()));
            assert_eq!(machine.entries(), ["new+0-0.efi", "old+3.efi"]);
        }
    }

    #[test]
    fn a_trial_spends_no_boot_on_the_check() {
        let mut machine = Machine::new(true);
        let (old, new) = (Release::new(1, 5), Release::new(2, 200));
        partition(&machine.disk.esp, &[("new+0-3.efi", &new.uki), ("old.efi", &old.uki)]);
        assert_eq!([PANIC; 3].map(|end| machine.boot(end).1), [false; 3]);
    }

    #[test]
    fn a_slot_that_cannot_even_be_found_rolls_back() {
        let machine = Machine::new(true);
        machine.damage(Slot::B, 201);
        assert!(verity::find_slot(&machine.disk, &machine.root).is_err());
        assert_eq!(fall_back(&machine.disk, &machine.root).as_deref(), Some("1.1"));
    }

    #[test]
    fn without_an_intact_other_slot_the_node_runs_on_damaged() {
        for has_previous in [false, true] {
            let mut machine = Machine::new(has_previous);
            machine.damage(Slot::A, 3);
            machine.damage(Slot::B, 7);
            let before = machine.entries();
            let verdicts = [PANIC, PANIC, REBOOT, REBOOT].map(|end| machine.boot(end).0);
            assert_eq!(verdicts, [Verdict::Boot, Verdict::Boot, Verdict::Damaged, Verdict::Damaged]);
            assert!(was_found(record::read(&machine.disk.rootfs_b).unwrap().last().unwrap()));
            assert_eq!(machine.entries(), before);
        }
    }

    #[test]
    fn power_cuts_never_cost_an_intact_slot_its_entry() {
        let mut machine = Machine::new(true);
        let checked = [PANIC, REBOOT, PANIC, PANIC, CHECKING, REBOOT, PANIC].map(|end| {
            let (verdict, checked) = machine.boot(end);
            assert_eq!(verdict, Verdict::Boot);
            checked
        });
        assert_eq!(checked, [false, false, false, false, true, false, false]);
        assert_eq!(machine.entries(), ["new.efi", "old.efi"]);
    }
}
