//! The initramfs's half of boot counting. GRUB's half runs under SeaBIOS in crates/image.

use super::*;
use crate::device::tests::{Disk, cut_everywhere};
use crate::esp::tests::partition;

fn counted(entry: &str, tries: &str) -> Vec<u8> {
    environment_block(&[("counted", entry), ("tries", tries), ("stamp", "1")], STATE_BYTES).unwrap()
}

fn booted(entry: &str, tries: u32) -> Booted {
    Booted::parse(&format!("panic=10 orama.boot={entry}:{tries}:1\n")).unwrap()
}

fn esp_with(entries: &[&str], state: &[u8]) -> Disk {
    let folder = tempfile::tempdir().unwrap();
    let files: Vec<_> =
        entries.iter().map(|name| (*name, &b"uki"[..])).chain([(STATE_FILE, state)]).collect();
    partition(&folder.path().join("esp"), &files);
    let [disk] = Disk::several([fs::read(folder.path().join("esp")).unwrap()]);
    disk
}

fn entries(disk: &Disk) -> Vec<String> {
    let files = Esp::open(disk).unwrap().files().unwrap();
    let mut names: Vec<_> =
        files.into_iter().map(|file| file.name).filter(|name| name != STATE_FILE).collect();
    names.sort();
    names
}

fn state_text(disk: &Disk) -> String {
    state(&Esp::open(disk).unwrap()).unwrap().unwrap().1
}

#[test]
fn names_become_what_systemd_boot_would_have_made_them() {
    let garbage = vec![0xff; STATE_BYTES];
    for (before, state, boot, after) in [
        (["a.efi", "b+3.efi"], counted("b+3.efi", "1"), booted("b+3.efi", 1), ["a.efi", "b+2-1.efi"]),
        // The kernel failed in one boot, or in all three.
        (["a.efi", "b+2-1.efi"], counted("b+2-1.efi", "2"), booted("b+2-1.efi", 2), ["a.efi", "b+0-3.efi"]),
        (["a.efi", "b+3.efi"], counted("b+3.efi", "3"), booted("a.efi", 1), ["a.efi", "b+0-3.efi"]),
        // So did that of a rollback target.
        (
            ["a+3.efi", "b+0-0.efi"],
            counted("a+3.efi", "3"),
            booted("b+0-0.efi", 1),
            ["a+0-3.efi", "b+0-1.efi"],
        ),
        // A count for a name that is gone, and none that can be read.
        (["a.efi", "b+3-1.efi"], counted("b+3.efi", "3"), booted("a.efi", 1), ["a.efi", "b+3-1.efi"]),
        (["a.efi", "b+3.efi"], garbage, booted("b+3.efi", 1), ["a.efi", "b+2-1.efi"]),
        (
            ["a+0-3.efi", "b+0-9999.efi"],
            blank_state(),
            booted("b+0-9999.efi", 1),
            ["a+0-3.efi", "b+0-9999.efi"],
        ),
    ] {
        let disk = esp_with(&before, &state);
        boot.count_on(&disk).unwrap();
        assert_eq!(entries(&disk), after);
        assert_eq!(state_text(&disk).into_bytes(), blank_state());
    }
}

#[test]
fn a_power_cut_neither_loses_a_counted_boot_nor_counts_it_twice() {
    let disk = esp_with(&["a.efi", "b+3.efi"], &counted("b+3.efi", "3"));
    let before = [disk.clone()];
    booted("a.efi", 1).count_on(&disk).unwrap();
    let mut cuts = 0;
    cut_everywhere(&before, &disk.take_steps(), |[disk]| {
        cuts += 1;
        // As long as the old name is there, GRUB must know that it has no tries.
        let has_old_name = entries(disk).contains(&"b+3.efi".to_owned());
        assert!(!has_old_name || value(&state_text(disk), "tries") == Some("3"));
        booted("a.efi", 1).count_on(disk).unwrap();
        assert_eq!(entries(disk), ["a.efi", "b+0-3.efi"]);
    });
    assert!(cuts >= 3, "two names and the state are written");
}

#[test]
fn the_trial_comes_from_the_command_line() {
    let trial = Trial { name: "oramaos-1.0~rc1".into(), tries_left: 1, tries_done: 2 };
    assert_eq!(booted("oramaos-1.0~rc1+3.efi", 2).trial(), Some(trial));
    assert_eq!(booted("oramaos-1.0.efi", 1).trial(), None);
    for line in ["", "orama.boot=a.efi", "orama.boot=a.efi:x:1", "orama.boot=a:1:1 orama.boot=b:1:1"] {
        assert_eq!(Booted::parse(line), None, "{line}");
    }
}

#[test]
fn a_release_without_the_section_is_refused() {
    let check = |block: Vec<u8>| {
        check_section(|buffer, offset| {
            assert_eq!(offset, SECTION_OFFSET);
            buffer.copy_from_slice(&block[..buffer.len()]);
            Ok(())
        })
    };
    assert!(check(environment_block(&[("order", "1")], SECTION_BYTES).unwrap()).is_ok());
    assert!(matches!(check(vec![0; SECTION_BYTES]), Err(ReleaseError::NoSection)));
    assert_eq!(environment_block(&[("options", &"x".repeat(SECTION_BYTES))], SECTION_BYTES), None);
}
