//! The scenario `upgrade` from 9ed1074, which has its settings only in its image.

use qemu_tests::artifacts::Image;

#[test]
fn the_oldest_release_is_upgraded_with_its_data_and_its_settings() {
    let trials = crate::upgrade::upgrade("upgrade_9ed1074", Image::Oldest);
    let has_imported = |line: &String| line.contains("orama: settings: imported from slot a, verified");
    assert!(trials.iter().any(has_imported), "{trials:#?}");
}
