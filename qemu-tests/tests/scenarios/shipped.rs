//! The path from the first boot to the third once more, on an image that is compiled as a release and made by the recipes
//! for Buildroot. Only such an image says how much memory the agent takes.

use qemu_tests::artifacts::Image;

/// Resident, once everything runs.
const AGENT_LIMIT_BYTES: u64 = 12 << 20;

#[test]
fn a_shipped_image_enrolls_reboots_and_unlocks_with_a_small_agent() {
    crate::enroll_and_reboot::run("shipped", Image::Shipped, &|status| {
        assert!(status.agent.rss_bytes <= AGENT_LIMIT_BYTES, "{} bytes", status.agent.rss_bytes);
    });
}
