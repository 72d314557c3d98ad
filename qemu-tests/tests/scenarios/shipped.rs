//! The path from the first boot to the third once more, on an image that is compiled as a release and made by the recipes
//! for Buildroot. It prints the agent's resident memory, which `cargo xtask bench boot` compares with its aim.

use qemu_tests::artifacts::Image;

#[test]
fn a_shipped_image_enrolls_reboots_and_unlocks() {
    crate::enroll_and_reboot::run("shipped", Image::Shipped, &|status| {
        println!("the agent has {} bytes resident", status.agent.rss_bytes);
    });
}
