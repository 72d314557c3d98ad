//! What nodes of release 0.6 stored about a deployed service. Only the second one ran it.

use orama_testing::releases::V0_6;
use serde_json::json;

use super::change::Stored;
use super::store::{Files, profile_file};

#[test]
fn a_deployed_service_keeps_its_approval_version_and_credentials() {
    for machine in ["deployed/machine-1", "deployed/machine-2", "deployed/machine-3"] {
        let stored: Stored = Files::new(&V0_6.path(machine)).load(&profile_file("shop"));
        V0_6.assert_nothing_lost(&format!("{machine}/agent/profile-shop.json"), &json!(stored));
    }
}
