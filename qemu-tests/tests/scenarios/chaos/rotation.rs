//! Rotations of the cluster secret, whole or interrupted, and successions.

use std::time::Duration;

use qemu_tests::operator::OperatorError;
use qemu_tests::outcome::OrFail;
use serde_json::Value;

use super::cluster::Cluster;

const ROTATE: [&str; 3] = ["cluster", "rotate", "--yes"];
/// Exit code of `orama` when its wait ends first.
const UNFINISHED: i32 = 6;

impl Cluster {
    pub fn succeed(&self) {
        self.owned.finalize();
        crate::succession::change_owner(&self.owned).or_fail();
    }

    /// Also resumes one. Returns the command's answer.
    pub fn rotate(&mut self) -> Value {
        let rotated = self.owned.with_wallet(&ROTATE).or_fail();
        self.keys.clear();
        rotated
    }

    /// The command gives up as soon as the gateway has the request, and these members lose power a moment later.
    pub fn rotate_through_power_cut(&mut self, places: &[usize], after: Duration) {
        self.owned.finalize();
        match self.owned.with_wallet(&[&ROTATE[..], &["--wait", "0s"]].concat()) {
            Err(OperatorError::Failed { status, .. }) if status.code() == Some(UNFINISHED) => {}
            other => panic!("the rotation did not begin, or ended at once: {other:?}"),
        }
        std::thread::sleep(after);
        let machines = Vec::from_iter(places.iter().map(|place| self.members[*place].machine));
        self.owned.fleet.power_cut_of(&machines).or_fail();
        for machine in machines {
            self.owned.fleet.machine(machine).power_on().or_fail();
        }
        self.rotate();
    }
}
