//! The agent's policy timers: how long it waits before it acts, as opposed to how long it waits for a reply.
//! Test platforms shorten them. The timeouts of Raft, TCP and WireGuard do not scale with them and are not
//! here.

use std::time::Duration;

use orama_actors::custody::{CustodySettings, newcomers};
use orama_actors::membership::AGREE_LIMIT;
use orama_actors::trials::{NETWORK_TRIAL, PROFILE_TRIAL, RELEASE_CHECK};
use orama_actors::update::FIRST_CHECK;
use orama_keyshare::lifecycle::SWEEP_PAUSE;

#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// The interval between heartbeats to the guardians.
    pub heartbeat: Duration,
    /// The interval between checks of which WireGuard peers are reachable.
    pub peer_check: Duration,
    /// The interval between checks that the guardians still have their shares.
    pub share_check: Duration,
    /// The wait before the shares of a former generation are deleted.
    pub sweep_pause: Duration,
    /// The interval between requests for another node's member list.
    pub member_check: Duration,
    /// How long a service may lack quorum after a departure before the remaining nodes recover it.
    pub quorum_wait: Duration,
    /// The time from reaching the running phase to the first check for a release.
    pub first_update_check: Duration,
    /// The interval between health checks of a release on trial. All limits of that trial are counted in
    /// checks.
    pub trial_check: Duration,
    /// How long peers may take to answer on a new network before the node reverts. The other timeouts of a
    /// network trial are derived from it.
    pub network_trial: Duration,
    /// How long a service must stay healthy with a new profile on the first nodes. The other timeouts of a
    /// profile trial are derived from it.
    pub profile_trial: Duration,
}

impl Timings {
    /// Returns the timings of a real node.
    pub fn standard() -> Self {
        let custody = CustodySettings::new(orama_protocol::GUARDIAN_PORT);
        Self {
            heartbeat: custody.show_every,
            peer_check: custody.look_every,
            share_check: custody.verify_every,
            sweep_pause: SWEEP_PAUSE,
            member_check: newcomers::ASK_EVERY,
            quorum_wait: AGREE_LIMIT,
            first_update_check: FIRST_CHECK,
            trial_check: RELEASE_CHECK,
            network_trial: NETWORK_TRIAL,
            profile_trial: PROFILE_TRIAL,
        }
    }
}
