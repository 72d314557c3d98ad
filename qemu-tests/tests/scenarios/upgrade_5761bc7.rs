//! The scenario `upgrade` from release 0.3, for a node that has skipped the releases since.

use qemu_tests::artifacts::Image;

#[test]
fn release_0_3_is_upgraded_with_its_data() {
    crate::upgrade::upgrade("upgrade_5761bc7", Image::Release03);
}
