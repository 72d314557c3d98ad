//! The guardian's command lines in today's manual and in that of release 0.6.

use orama_testing::manual;

#[test]
fn every_command_line_is_accepted() {
    manual::assert_command_lines_are_accepted("vault-guardian", env!("CARGO_BIN_EXE_vault-guardian"), 1);
}
