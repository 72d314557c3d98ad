//! Four of six machines come back from a power cut with other public addresses. Each of them reaches only two guardians
//! at first, and needs three. Nobody helps; the guardians hold the shares of a moved node for ten minutes.

use std::time::Duration;

use qemu_tests::outcome::OrFail;

use crate::moves::{form, restart_at};

const SIX: [usize; 6] = [0, 1, 2, 3, 4, 5];
const HOLD_AND_BOOT: Duration = Duration::from_secs(15 * 60);

#[test]
fn four_of_six_machines_move_and_the_cluster_still_unlocks() {
    let mut six = form("six-move", 6);
    six.wait_split(&SIX, 3, 5);
    six.owned.wait_healthy(SIX.len());
    six.owned.told("every key is with five guardians");
    restart_at(&mut six, &[1, 2, 3, 0, 4, 5]);
    for machine in SIX {
        six.owned.fleet.machine(machine).wait_for("orama: volume open", HOLD_AND_BOOT).or_fail();
        six.owned.told(&format!("{} has unlocked", six.ids[machine]));
    }
    six.owned.lead_through(SIX);
    six.share_a_database(&SIX);
}
