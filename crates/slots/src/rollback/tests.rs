//! Rollbacks on recorded disks, with a power cut at every write.

use super::*;
use crate::boot_count::{CountError, Counter, parse_name, resume_on, set_on};
use crate::device::tests::Disk;
use crate::device::tests::cut_everywhere;
use crate::standby::tests::{Disks, Release, SLOT_BYTES, disks};

fn releases() -> [Release; 2] {
    [Release::new(1, 200), Release::new(2, 9)]
}

fn rollback([esp, slot]: &Disks, running: &Release) -> Rollback<Disk> {
    let running = running.root.clone();
    Rollback { esp: esp.clone(), slot: slot.clone(), running, is_older: |one, other| one < other }
}

fn names(esp: &Disk) -> Vec<String> {
    let mut names: Vec<_> =
        Esp::open(esp).unwrap().files().unwrap().into_iter().map(|file| file.name).collect();
    names.sort();
    names
}

/// As systemd-boot picks: the newest with tries left, else the newest.
fn boots(esp: &Disk) -> String {
    let entries = entries::list(&Esp::open(esp).unwrap()).unwrap();
    entries.iter().max_by_key(|entry| (entry.has_tries(), entry.version.clone())).unwrap().label()
}

#[test]
fn a_rollback_can_be_cut_at_every_write() {
    let [old, new] = releases();
    for running in ["new.efi", "new+2-1.efi", "new+0-3.efi"] {
        let disks = disks(&[("old.efi", &old.uki), (running, &new.uki)], old.slot());
        let done = rollback(&disks, &new);
        assert_eq!(done.verify().unwrap(), "1.1");
        done.switch().unwrap();
        assert_eq!(names(&done.esp), ["new+0-0.efi", "old+3.efi"]);
        let mut booted = Vec::new();
        cut_everywhere(&disks, &disks[0].take_steps(), |state| {
            let whole = entries::list(&Esp::open(&state[0]).unwrap()).unwrap();
            assert!([&old, &new].iter().all(|release| whole.iter().any(|entry| entry.root == release.root)));
            booted.push(boots(&state[0]));
            let again = rollback(state, &new);
            again.switch().unwrap();
            assert_eq!(names(&again.esp), ["new+0-0.efi", "old+3.efi"]);
        });
        // On its last try the running release has lost to the old one already.
        assert_eq!(booted[0], if running == "new+0-3.efi" { "1.1" } else { "1.2" });
        assert_eq!(booted.last().unwrap(), "1.1");
    }
}

#[test]
fn any_damaged_block_of_the_target_refuses_the_rollback() {
    let [old, new] = releases();
    // Data, superblock, and both levels of the tree.
    for block in [0, 117, 199, 200, 201, 202, 203] {
        let mut slot = old.slot();
        slot[block * 4096 + 3] ^= 1;
        let disks = disks(&[("old.efi", &old.uki), ("new.efi", &new.uki)], slot);
        let refused = rollback(&disks, &new).verify();
        assert!(matches!(refused, Err(RollbackError::Damaged { .. })), "{block}: {refused:?}");
    }
    let blank = disks(&[("old.efi", &old.uki), ("new.efi", &new.uki)], vec![0; SLOT_BYTES]);
    assert!(matches!(rollback(&blank, &new).switch(), Err(RollbackError::Damaged { .. })));
    assert!(blank[0].take_steps().is_empty());
}

#[test]
fn only_an_older_release_with_tries_is_a_target() {
    let [old, new] = releases();
    let refusal = |entries: &[(&str, &[u8])], running: &Release, other: &Release| {
        rollback(&disks(entries, other.slot()), running).verify().unwrap_err().to_string()
    };
    let none = "the other slot holds no previous release";
    assert_eq!(refusal(&[("new.efi", &new.uki), ("settings-1.json", b"{}")], &new, &old), none);
    assert_eq!(refusal(&[("old.efi", &old.uki), ("new+3.efi", &new.uki)], &old, &new), none);
    let twice = refusal(&[("old.efi", &old.uki), ("new+0-0.efi", &new.uki)], &old, &new);
    assert_eq!(twice, "the other slot holds release 1.2, which failed or was rolled back");
}

/// The trial may pass between the rollback and the reboot.
#[test]
fn a_trial_does_not_undo_a_rollback() {
    let [old, new] = releases();
    let rollback = rollback(&disks(&[("old.efi", &old.uki), ("new+2-1.efi", &new.uki)], old.slot()), &new);
    rollback.switch().unwrap();
    for counter in [Counter::Good, Counter::Tries(3)] {
        let set = set_on(&rollback.esp, &parse_name("new+2-1.efi").unwrap(), counter);
        assert!(matches!(set, Err(CountError::Retired { .. })), "{set:?}");
    }
    assert_eq!(boots(&rollback.esp), "1.1");
    assert!(matches!(rollback.disarm(), Err(RollbackError::Unconfirmed)));
}

#[test]
fn a_trial_resumes_after_the_boot_loaders_rename_was_cut() {
    let [old, new] = releases();
    let before = disks(&[("old.efi", &old.uki), ("new+2-1.efi", &new.uki)], old.slot());
    let (renamed, next) = (rollback(&before, &new).esp, parse_name("new+1-2.efi").unwrap());
    set_on(&renamed, &next, Counter::Tries(1)).unwrap();
    let mut resumed = 0;
    cut_everywhere(&before, &before[0].take_steps(), |state| {
        let running = rollback(state, &new);
        let has_both = names(&running.esp).len() == 3;
        assert_eq!(resume_on(&running.esp, &old.root.root_hash).unwrap(), None);
        assert_eq!(resume_on(&running.esp, &new.root.root_hash).unwrap(), has_both.then(|| next.clone()));
        if has_both {
            resumed += 1;
            assert_eq!(names(&running.esp), ["new+1-2.efi", "old.efi"]);
        }
        set_on(&running.esp, &next, Counter::Good).unwrap();
        running.disarm().unwrap();
        assert_eq!((names(&running.esp), boots(&running.esp)), (vec!["new.efi".into()], "1.2".into()));
    });
    assert!(resumed > 0);
}

#[test]
fn a_release_that_is_good_or_rolled_back_resumes_no_trial() {
    let [old, new] = releases();
    for third in ["new.efi", "new+0-0.efi"] {
        let entries = ["new+2-1.efi", "new+1-2.efi", third].map(|name| (name, &*new.uki));
        let disks = disks(&entries, old.slot());
        assert_eq!(resume_on(&disks[0], &new.root.root_hash).unwrap(), None, "{third}");
        assert!(disks[0].take_steps().is_empty());
    }
}

#[test]
fn disarming_removes_only_older_entries_and_can_be_cut() {
    let [old, new] = releases();
    let entries = [("old.efi", &*old.uki), ("new.efi", &new.uki), ("settings-1.json", b"{}")];
    let both = disks(&entries, old.slot());
    let done = rollback(&both, &new);
    assert!(done.has_older().unwrap());
    done.disarm().unwrap();
    assert!(!done.has_older().unwrap() && matches!(done.switch(), Err(RollbackError::NoTarget)));
    cut_everywhere(&both, &both[0].take_steps(), |state| {
        assert_eq!(boots(&state[0]), "1.2");
        let again = rollback(state, &new);
        again.disarm().unwrap();
        assert_eq!(names(&again.esp), ["new.efi", "settings-1.json"]);
    });

    let staged = rollback(&disks(&[("old.efi", &old.uki), ("new+3.efi", &new.uki)], new.slot()), &old);
    staged.disarm().unwrap();
    assert_eq!(names(&staged.esp), ["new+3.efi", "old.efi"]);
    let on_trial = rollback(&disks(&[("old.efi", &old.uki), ("new+2-1.efi", &new.uki)], old.slot()), &new);
    assert!(matches!(on_trial.disarm(), Err(RollbackError::Unconfirmed)));
}
