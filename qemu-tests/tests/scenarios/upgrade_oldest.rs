//! The scenario `upgrade` for a node that has skipped every release since 0.2. That release's agent understands the least of
//! what today's writes, and has its settings only in its image.

use qemu_tests::artifacts::Image;

#[test]
fn the_oldest_release_is_upgraded_with_its_data_and_its_settings() {
    let trials = crate::upgrade::upgrade("upgrade_oldest", Image::Oldest);
    let has_imported = |line: &String| line.contains("orama: settings: imported from slot a, verified");
    assert!(trials.iter().any(has_imported), "{trials:#?}");
}
