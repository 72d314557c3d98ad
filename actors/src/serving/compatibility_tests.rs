//! The choice of the node that serves unshared data, as nodes of release 0.6 stored it after a move.

use orama_testing::releases::V0_6;
use serde_json::json;

use super::FILE;

#[test]
fn every_node_still_knows_the_home() {
    for machine in ["deployed/machine-1", "deployed/machine-2", "deployed/machine-3"] {
        let stored = FILE.read(&V0_6.path(machine)).unwrap();
        V0_6.assert_nothing_lost(&format!("{machine}/agent/serving.json"), &json!(stored));
    }
}
