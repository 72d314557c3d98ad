//! Whole updates on recorded disks. After every cut the boot entries lead to complete root file systems, and one of them
//! is the running one; and from there the update can be done again to its end.

use std::fs;

use sha2::{Digest, Sha256};

use super::*;
use crate::device::tests::{Disk, cut_everywhere};
use crate::esp::tests::{files_by_mtools, partition};
use crate::verity::tests::formatted;

pub(crate) const SLOT_BYTES: usize = BOOT_RECORD_BYTES as usize + (2 << 20);

/// A release of a few blocks, as `fill`, with the version `1.{fill}`.
pub(crate) struct Release {
    pub root: VerityRoot,
    data: Vec<u8>,
    pub uki: Vec<u8>,
}

impl Release {
    pub fn new(fill: u8, blocks: usize) -> Release {
        let data = vec![fill; blocks * 4096];
        let mut root = VerityRoot { root_hash: String::new(), salt: hex(fill), data_blocks: blocks as u64 };
        root.root_hash = tree_of(&data, &root).0;
        let uki = uki(&root, fill);
        Release { root, data, uki }
    }

    /// A slot that holds it.
    pub fn slot(&self) -> Vec<u8> {
        let mut slot = self.data.clone();
        slot.extend(superblock(&self.root));
        slot.resize(self.data.len() + 4096, 0);
        slot.extend(tree_of(&self.data, &self.root).1);
        slot.resize(SLOT_BYTES, 0);
        slot
    }

    fn sha256(&self) -> [u8; 32] {
        Sha256::digest(&self.uki).into()
    }
}

fn hex(fill: u8) -> String {
    format!("{fill:02x}").repeat(32)
}

fn tree_of(data: &[u8], root: &VerityRoot) -> (String, Vec<u8>) {
    tree::build(root, |buffer, offset| {
        buffer.copy_from_slice(&data[offset as usize..][..buffer.len()]);
        Ok(())
    })
    .unwrap()
}

/// The least that is a PE file with a command line and a version.
fn uki(root: &VerityRoot, minor: u8) -> Vec<u8> {
    let text = format!("orama.verity={}:{}:{} panic=10", root.root_hash, root.salt, root.data_blocks);
    let mut file = vec![0; 512];
    file[..2].copy_from_slice(b"MZ");
    file[60] = 64;
    file[64..68].copy_from_slice(b"PE\0\0");
    file[70] = 2;
    file[88..96].copy_from_slice(b".cmdline");
    file[96..100].copy_from_slice(&(text.len() as u32).to_le_bytes());
    file[104..108].copy_from_slice(&512_u32.to_le_bytes());
    file[108..112].copy_from_slice(&512_u32.to_le_bytes());
    let version = format!("IMAGE_VERSION=1.{minor}\n");
    file[128..134].copy_from_slice(b".osrel");
    for (at, value) in [(136, version.len() as u32), (144, 64), (148, 1024)] {
        file[at..at + 4].copy_from_slice(&value.to_le_bytes());
    }
    file.extend(text.as_bytes());
    file.resize(1024, b' ');
    file.extend(version.as_bytes());
    file.resize(1100, b' ');
    file
}

/// The boot partition and the standby slot.
pub(crate) type Disks = [Disk; 2];

pub(crate) fn disks(entries: &[(&str, &[u8])], slot: Vec<u8>) -> Disks {
    let folder = tempfile::tempdir().unwrap();
    let esp = folder.path().join("esp");
    partition(&esp, entries);
    Disk::several([fs::read(esp).unwrap(), slot])
}

fn update(disks: &Disks, running: &Release, new: &Release) -> Standby<Disk> {
    let [esp, slot] = disks.clone();
    let mut standby = Standby::new(slot, esp);
    standby.clear_entries(&running.root).unwrap();
    for (part, at) in new.data.chunks(8192).zip((0..).step_by(8192)) {
        standby.write_at(part, at).unwrap();
    }
    standby.write_at(&new.uki, uki_offset(&new.root)).unwrap();
    standby.seal(&new.root).unwrap();
    standby.install("1.1.0", new.uki.len() as u32, &new.sha256()).unwrap();
    standby
}

/// Every entry is one of the images, whole, and starts a slot that is whole. Returns their names, sorted.
fn check_entries([esp, slot]: &Disks, running: &Release, others: &[&Release]) -> Vec<String> {
    let esp = Esp::open(esp).unwrap();
    let mut names = Vec::new();
    let mut starts_running = false;
    for file in esp.files().unwrap() {
        let mut contents = vec![0; file.bytes as usize];
        esp.read_at(&file, &mut contents, 0).unwrap();
        let release = others.iter().copied().chain([running]).find(|release| release.uki == contents);
        let Release { root, .. } = release.unwrap_or_else(|| panic!("{} is no whole image", file.name));
        // As the initramfs looks, with the standby slot first.
        if verity::holds(slot, root).is_ok() {
            let (found, _) = tree::build(root, |buffer, offset| slot.read_at(buffer, offset)).unwrap();
            assert_eq!(found, root.root_hash, "{} starts a broken slot", file.name);
        } else {
            assert_eq!(root, &running.root, "{} starts nothing", file.name);
        }
        starts_running |= root == &running.root;
        names.push(file.name);
    }
    assert!(starts_running, "no entry for the running system in {names:?}");
    names.sort();
    names
}

/// The running system is `oramaos-1.0.0`, with or without a counter.
fn cut_update(entries: &[(&str, &[u8])], slot: &Release, running: &Release, new: &Release) {
    let fallback = "oramaos-1.0.0.efi".to_owned();
    let name = format!("oramaos-1.1.0-{}+3.efi", &new.root.root_hash[..8]);
    let disks = disks(entries, slot.slot());
    let done = update(&disks, running, new);
    let steps = disks[0].take_steps();
    let others = [slot, new];
    let (mut states, mut last) = (0, None);
    cut_everywhere(&disks, &steps, |state| {
        let names = check_entries(state, running, &others);
        assert!(!names.contains(&name) || names.contains(&fallback), "nothing to fall back to in {names:?}");
        states += 1;
        // Once for each set of entries: all over again.
        if last.as_ref() != Some(&names) {
            let again = update(state, running, new);
            check_entries(&[again.esp, again.slot], running, &others);
            state[0].take_steps();
            last = Some(names);
        }
    });
    assert!(states > 100, "{states}");
    assert_eq!(last.unwrap(), [&*fallback, &*name]);

    let folder = tempfile::tempdir().unwrap();
    let esp = folder.path().join("esp");
    fs::write(&esp, done.esp.contents()).unwrap();
    let mut by_mtools = files_by_mtools(&esp);
    by_mtools.sort();
    assert_eq!(by_mtools, [(fallback, running.uki.clone()), (name, new.uki.clone())]);
    let end = (verity::blocks_with_tree(new.root.data_blocks) * VERITY_BLOCK_BYTES) as usize;
    assert!(done.slot.contents()[..end] == new.slot()[..end]);
}

#[test]
fn tree_and_superblock_are_those_of_veritysetup() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("slot");
    for blocks in [1, 2, 128, 129, 300, 16385] {
        let data: Vec<u8> = (0..blocks * 4096).map(|at| (at / 4096 * 7 + at % 251) as u8).collect();
        let root = VerityRoot { root_hash: String::new(), salt: hex(0xa5), data_blocks: blocks as u64 };
        let id = base16ct::lower::encode_string(&superblock(&root)[16..32]);
        let id = [&id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..]].join("-");
        let theirs = formatted(&path, &data, &root.salt, &id);
        let (root_hash, tree) = tree_of(&data, &root);
        assert_eq!(root_hash, theirs.root_hash, "{blocks}");
        let written = &fs::read(&path).unwrap()[data.len()..];
        assert!(written.starts_with(&superblock(&root)) && written[4096..].starts_with(&tree), "{blocks}");
    }
}

#[test]
fn an_update_can_be_cut_at_every_write() {
    let [running, old, new] = [Release::new(1, 5), Release::new(2, 9), Release::new(3, 7)];
    let entries =
        [("oramaos-1.0.0.efi", &*running.uki), ("oramaos-0.9.0+0-3.efi", &old.uki), ("junk.efi", b"MZ")];
    cut_update(&entries[..2], &old, &running, &new);
}

#[test]
fn so_can_one_that_finds_the_running_root_in_both_slots() {
    let [running, new] = [Release::new(1, 5), Release::new(3, 7)];
    cut_update(&[("oramaos-1.0.0.efi", &running.uki)], &running, &running, &new);
}

/// A flashed image with a service that never gets well has no boots left when its first update comes.
#[test]
fn a_system_that_never_got_well_is_there_to_fall_back_to() {
    let [running, old, new] = [Release::new(1, 5), Release::new(2, 9), Release::new(3, 7)];
    for counted in ["oramaos-1.0.0+0-3.efi", "oramaos-1.0.0+2-1.efi"] {
        let entries = [(counted, &*running.uki), ("oramaos-0.9.0+0-3.efi", &old.uki)];
        cut_update(&entries, &old, &running, &new);
    }
}

#[test]
fn the_only_good_entry_is_never_removed() {
    let [running, old] = [Release::new(1, 2), Release::new(2, 2)];
    let clear = |entries: &[(&str, &[u8])]| {
        let [esp, slot] = disks(entries, old.slot());
        Standby::new(slot, esp).clear_entries(&running.root)
    };
    let on_trial = clear(&[("new+2-1.efi", &running.uki), ("old.efi", &old.uki)]);
    assert!(matches!(&on_trial, Err(ClearError::OnTrial { other }) if other == "old.efi"), "{on_trial:?}");
    assert!(matches!(clear(&[("old.efi", &old.uki)]), Err(ClearError::NoEntry)));
    // The last that boots, counted or not.
    clear(&[("new+0-3.efi", &running.uki), ("old+0-3.efi", &old.uki), ("junk.efi", b"MZ")]).unwrap();
}

#[test]
fn nothing_is_written_out_of_order() {
    let [running, new] = [Release::new(1, 2), Release::new(3, 7)];
    let [esp, slot] = disks(&[("oramaos-1.0.0.efi", &running.uki)], vec![0; SLOT_BYTES]);
    let mut standby = Standby::new(slot, esp);
    assert!(matches!(standby.write_at(&[1], 0), Err(SlotError::Closed)));
    assert!(matches!(standby.seal(&new.root), Err(SealError::Slot(SlotError::Closed))));
    standby.clear_entries(&running.root).unwrap();
    assert!(matches!(standby.write_at(&[1], 2 << 20), Err(SlotError::TooSmall { .. })));
    assert!(matches!(standby.install("1.1.0", 1, &[0; 32]), Err(InstallError::NotSealed)));
    assert!(matches!(standby.seal(&new.root), Err(SealError::RootHash { .. })));
    standby.write_at(&new.data, 0).unwrap();
    standby.write_at(&running.uki, uki_offset(&new.root)).unwrap();
    standby.seal(&new.root).unwrap();
    assert!(matches!(standby.write_at(&[1], 0), Err(SlotError::Closed)));
    let bytes = running.uki.len() as u32;
    assert!(matches!(standby.install("1.1+3", bytes, &new.sha256()), Err(InstallError::Version { .. })));
    assert!(matches!(standby.install("1.1.0", bytes, &new.sha256()), Err(InstallError::OtherRoot)));
}

#[test]
fn boots_of_another_system_are_counted_and_not_the_running_ones() {
    let (old, new) = (Release::new(1, 3), Release::new(2, 3));
    let entries: [(&str, &[u8]); 3] =
        [("old+1-2.efi", &old.uki), ("new+0-3.efi", &new.uki), ("other+3.efi", b"no image")];
    let [esp, _] = disks(&entries, old.slot());
    assert_eq!(crate::boot_count::tried_others_on(&esp, &old.root).unwrap(), 3);
    assert_eq!(crate::boot_count::tried_others_on(&esp, &new.root).unwrap(), 2);
}
