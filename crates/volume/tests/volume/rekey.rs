//! Replacing a volume's key with the real cryptsetup, through power cuts, and under a real TPM emulator.

use std::fs::File;
use std::io::{Read, Write};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use nix::sys::termios::{SetArg, cfmakeraw, tcgetattr, tcsetattr};
use orama_volume::{DataVolume, LuksVolume, Probe, state_key};

use crate::fixture::{FileVolume, mac_key, programs, state, volume_key};

const MIB: usize = 1 << 20;
/// In the order in which cryptsetup writes them: the key slots, then each copy of the header.
const AREAS: [Range<usize>; 3] = [2 * MIB..4 * MIB, 0..MIB, MIB..2 * MIB];

fn opens(volume: &LuksVolume, key: u8) -> bool {
    volume.test_key(&volume_key(key)).is_ok()
}

/// What a power cut can leave of a change: some areas written and the next one torn, or the slots' write dropped.
fn interrupted(before: &[u8], after: &[u8]) -> Vec<Vec<u8>> {
    let with = |written: &[Range<usize>]| {
        let mut bytes = before.to_vec();
        written.iter().for_each(|area| bytes[area.clone()].copy_from_slice(&after[area.clone()]));
        bytes
    };
    let torn = |area: &Range<usize>| {
        let first = area.clone().find(|index| before[*index] != after[*index]).unwrap();
        area.start..first / 512 * 512 + 512
    };
    let cuts = (0..AREAS.len()).map(|done| with(&[&AREAS[..done], &[torn(&AREAS[done])]].concat()));
    cuts.chain([with(&AREAS[..2]), with(&AREAS[1..])]).collect()
}

#[test]
fn a_power_cut_while_a_key_slot_is_added_or_removed_leaves_the_key_in_use() {
    let (file, _) = FileVolume::enrolled();
    let (volume, [old, new, stranger]) = (&file.volume, [1, 2, 3].map(volume_key));
    assert!(volume.add_key(&stranger, &new).is_err() && volume.retire_other_keys(&new, 0).is_err());
    let only_old = file.bytes();
    volume.add_key(&old, &new).unwrap();
    volume.retire_other_keys(&new, 1).unwrap();
    assert!(opens(volume, 1) && opens(volume, 2), "one former key is tolerated");
    let both = file.bytes();
    volume.retire_other_keys(&new, 0).unwrap();
    assert!(!opens(volume, 1) && opens(volume, 2));
    let only_new = file.bytes();

    let adding = interrupted(&only_old, &both).into_iter().map(|bytes| (bytes, 1));
    let removing = interrupted(&both, &only_new).into_iter().map(|bytes| (bytes, 2));
    for (index, (bytes, in_use)) in adding.chain(removing).enumerate() {
        file.set_bytes(&bytes);
        assert!(matches!(volume.probe(), Ok(Probe::Enrolled { .. })) && opens(volume, in_use), "cut {index}");
        if in_use == 1 && !opens(volume, 2) {
            volume.add_key(&old, &new).unwrap();
        }
        // A slot whose key material is lost counts as a former key, and goes too.
        volume.retire_other_keys(&new, 0).unwrap();
        assert!(!opens(volume, 1), "cut {index}");
    }
}

/// swtpm behind a terminal, which gives it a path. It has no resource manager, so each use starts it anew.
struct Emulator {
    state: tempfile::TempDir,
    master: OwnedFd,
    device: File,
    path: PathBuf,
}

impl Emulator {
    fn new() -> Self {
        let pty = nix::pty::openpty(None, None).unwrap();
        let mut mode = tcgetattr(&pty.slave).unwrap();
        cfmakeraw(&mut mode);
        tcsetattr(&pty.slave, SetArg::TCSANOW, &mode).unwrap();
        let path = nix::unistd::ttyname(&pty.slave).unwrap();
        Self { state: tempfile::tempdir().unwrap(), master: pty.master, device: pty.slave.into(), path }
    }

    fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let line =
            "exec swtpm chardev --tpm2 --fd 3 --flags not-need-init,startup-clear --tpmstate dir=\"$0\" 3<&0";
        let mut swtpm = Command::new("sh");
        swtpm.args(["-c", line]).arg(self.state.path()).stdin(Stdio::from(self.master.try_clone().unwrap()));
        let mut swtpm = swtpm.spawn().unwrap();
        // TPM2_PCR_Extend of register 7 with an empty password, as firmware would.
        let head =
            [0x80, 2, 0, 0, 0, 65, 0, 0, 1, 0x82, 0, 0, 0, 7, 0, 0, 0, 9, 0x40, 0, 0, 9, 0, 0, 0, 0, 0];
        (&self.device).write_all(&[&head[..], &[0, 0, 0, 1, 0, 0x0b], &[1; 32]].concat()).unwrap();
        let mut ready =
            [nix::poll::PollFd::new(std::os::fd::AsFd::as_fd(&self.device), nix::poll::PollFlags::POLLIN)];
        assert_eq!(nix::poll::poll(&mut ready, 60_000u16), Ok(1), "install the Debian package swtpm");
        (&self.device).read_exact(&mut [0; 19]).unwrap();
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        swtpm.kill().and_then(|()| swtpm.wait()).unwrap();
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

#[test]
fn the_tpm_follows_a_new_key_and_the_header_is_readable_at_every_step() {
    let (file, tpm) = (FileVolume::blank(), Emulator::new());
    let without_tpm = || LuksVolume::new(file.device(), PathBuf::new()).with_programs(programs());
    let boot = || without_tpm().with_tpm(&tpm.path, true);
    let lock = |volume: &LuksVolume| match volume.probe() {
        Ok(Probe::Enrolled { state, .. }) => state.state_key.unwrap(),
        Ok(_) => panic!("not enrolled"),
        Err(error) => panic!("{error:?}"),
    };
    let volume = boot();
    let mut record = state(volume.format(&volume_key(1)).unwrap(), 5);
    record.state_key = Some("old".into());
    tpm.run(|| volume.write_early_state(&record, &mac_key(1))).unwrap();
    volume.add_key(&volume_key(1), &volume_key(2)).unwrap();

    // The node unlocks with the new key while its early state is still under the old one.
    let volume = boot();
    assert_eq!(tpm.run(|| lock(&volume)), "old");
    assert!(opens(&volume, 2));
    assert_eq!(lock(&volume), "old");
    // As after a write that failed.
    volume.bind_to(&volume_key(2));
    assert_eq!(tpm.run(|| lock(&volume)), "old");
    record.state_key = Some("new".into());
    tpm.run(|| volume.write_early_state(&record, &mac_key(1))).unwrap();
    // The old key, tested later, must not take the early state back.
    assert!(opens(&volume, 1));
    volume.write_early_state(&record, &mac_key(1)).unwrap();

    assert_eq!(tpm.run(|| lock(&boot())), "new");
    assert_eq!(without_tpm().state_key_for_owner().unwrap(), "new");
    assert!(without_tpm().unseal(state_key(&volume_key(1))).is_err(), "the former owner's key");
    without_tpm().unseal(state_key(&volume_key(2))).unwrap();
}
