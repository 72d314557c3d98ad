//! The agent's policy timers: how long it waits before it acts, as opposed to how long it waits for an answer. A platform
//! for tests shortens them. Timeouts of Raft, TCP and WireGuard do not scale with them and are not here.

use std::time::Duration;

use orama_actors::custody::{CustodySettings, newcomers};
use orama_actors::membership::AGREE_LIMIT;
use orama_actors::trials::{NETWORK_TRIAL, PROFILE_TRIAL, RELEASE_CHECK};
use orama_actors::update::FIRST_CHECK;
use orama_keyshare::lifecycle::SWEEP_PAUSE;

#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// Between two heartbeats to the guardians.
    pub heartbeat: Duration,
    /// Between two looks at which peers WireGuard hears.
    pub peer_check: Duration,
    /// Between two checks that the guardians still have their shares.
    pub share_check: Duration,
    /// Before the shares of a former generation are deleted.
    pub sweep_pause: Duration,
    /// Between two requests for the member list of another node.
    pub member_check: Duration,
    /// How long a service may lack quorum after a departure before the remaining nodes recover it.
    pub quorum_wait: Duration,
    /// From running to the first check for a release.
    pub first_update_check: Duration,
    /// Between two health checks of a release on trial. All limits of a trial are counted in these.
    pub trial_check: Duration,
    /// How long peers may take to answer on a new network before the node reverts. Other waits for a network are multiples.
    pub network_trial: Duration,
    /// How long a service must stay healthy with a new profile on the first nodes. Its other waits are multiples or parts.
    pub profile_trial: Duration,
}

impl Timings {
    /// Those of a real node.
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
