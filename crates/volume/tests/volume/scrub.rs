//! Damage to the header of a running node, with the real cryptsetup.

use std::os::unix::fs::FileExt;

use orama_volume::{DataVolume, Probe};

use crate::fixture::{FileVolume, volume_key};

const SECOND_COPY: u64 = 1 << 20;
const FIRST_SLOT: u64 = 2 << 20;
const SLOT_BYTES: u64 = 258_048;
const NOTHING: [&str; 0] = [];

fn running() -> FileVolume {
    let (file, _) = FileVolume::enrolled();
    file.volume.test_key(&volume_key(1)).unwrap();
    assert_eq!(file.volume.scrub().unwrap(), NOTHING);
    file
}

fn zero_block(file: &FileVolume, offset: u64) {
    let device = std::fs::File::options().write(true).open(file.device()).unwrap();
    device.write_all_at(&[0; 4096], offset).unwrap();
}

#[test]
fn a_zeroed_block_in_any_part_of_the_header_is_repaired() {
    let (file, metadata) = (running(), "a copy of the LUKS2 metadata");
    for (offset, part) in [
        (0, metadata),
        (4096, metadata),
        (SECOND_COPY, metadata),
        (SECOND_COPY + 4096, metadata),
        (FIRST_SLOT, "key slot 0"),
        (FIRST_SLOT + SLOT_BYTES - 4096, "key slot 0"),
    ] {
        zero_block(&file, offset);
        assert!(part == metadata || file.volume.test_key(&volume_key(1)).is_err());
        assert_eq!(file.volume.scrub().unwrap(), [part], "{offset}");
        assert_eq!(file.volume.scrub().unwrap(), NOTHING);
        file.volume.test_key(&volume_key(1)).unwrap();
    }
}

#[test]
fn a_wrong_checksum_of_the_second_copy_is_repaired() {
    let file = running();
    let device = std::fs::File::options().write(true).open(file.device()).unwrap();
    device.write_all_at(&[0; 8], SECOND_COPY + 448).unwrap();
    assert_eq!(file.volume.scrub().unwrap(), ["a copy of the LUKS2 metadata"]);
    assert_eq!(file.volume.scrub().unwrap(), NOTHING);
}

#[test]
fn the_loss_of_both_copies_of_the_metadata_is_reported() {
    let file = running();
    [4096, SECOND_COPY + 4096].into_iter().for_each(|offset| zero_block(&file, offset));
    assert!(file.volume.scrub().is_err());
}

#[test]
fn an_added_slot_is_repaired_and_a_removed_one_never_returns() {
    let file = running();
    // The third key takes the number and the place of the first.
    for (old, new, slot) in [(1, 2, 1), (2, 3, 0)] {
        file.volume.add_key(&volume_key(old), &volume_key(new)).unwrap();
        file.volume.retire_other_keys(&volume_key(new), 0).unwrap();
        let before = file.bytes();
        zero_block(&file, FIRST_SLOT + slot * SLOT_BYTES);
        assert_eq!(file.volume.scrub().unwrap(), [format!("key slot {slot}")]);
        assert!(file.bytes() == before);
    }
}

#[test]
fn an_erased_header_stays_erased() {
    let file = running();
    file.volume.mark_leaving().unwrap();
    zero_block(&file, FIRST_SLOT);
    assert_eq!(file.volume.scrub().unwrap(), NOTHING);
    file.volume.erase().unwrap();
    assert_eq!(file.volume.scrub().unwrap(), NOTHING);
    assert!(matches!(file.volume.probe(), Ok(Probe::Blank)));
}
