//! The tutorial and the CI page of release 0.6 as written, with today's archive.

use orama_testing::manual::frozen_page;

use crate::tutorial;

#[test]
fn the_tutorial_of_release_0_6_runs_as_written() {
    tutorial::follow("tutorial_0_6", &frozen_page("tutorial").text, &frozen_page("operate/ci").text);
}
