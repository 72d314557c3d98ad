//! The checks of `stock_debian` on Debian 12.

use crate::stock_debian::{Release, check};

#[test]
fn the_units_a_process_node_and_the_sandbox_work() {
    check(&Release { suite: "bookworm", linux: "6.1.", has_landlock_for_ports: false });
}
