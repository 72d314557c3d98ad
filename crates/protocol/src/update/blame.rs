//! Whether a release is to blame for a service that runs but is not ready. A replicated service also stops serving when
//! other nodes fail. A node's trial and the gateway's rollout judge by the same rule.

use serde::{Deserialize, Serialize};

use crate::agent::{ServiceState, ServiceStatus};

/// One service on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Serving {
    Ready,
    /// It does not run, or its node is locked or unreachable.
    Down,
    /// It runs, but does not serve or is not known to.
    #[serde(other)]
    Unready,
}

impl Serving {
    pub fn of(service: &ServiceStatus) -> Self {
        if service.healthy {
            Self::Ready
        } else if matches!(service.state, ServiceState::Running | ServiceState::Starting) {
            Self::Unready
        } else {
            Self::Down
        }
    }
}

/// Whether the `others`, which do not run the release, explain why the service is unready on the `suspects` that do.
/// They do if it is ready on none of them, and it is down on one or they could form a quorum by themselves.
pub fn is_cluster_wide(others: &[Serving], suspects: usize) -> bool {
    !others.contains(&Serving::Ready) && (others.contains(&Serving::Down) || others.len() > suspects)
}

#[cfg(test)]
mod tests {
    use super::Serving::{Down, Ready, Unready};
    use super::*;

    #[test]
    fn a_release_is_excused_only_when_other_nodes_explain_the_outage() {
        for (others, suspects, excused) in [
            (&[][..], 1, false),
            (&[Ready, Down], 1, false),
            (&[Unready], 1, false),
            (&[Unready], 2, false),
            (&[Down, Down], 1, true),
            (&[Unready, Down, Down, Down], 1, true),
            (&[Unready, Unready], 1, true),
        ] {
            assert_eq!(is_cluster_wide(others, suspects), excused, "{others:?} {suspects}");
        }
    }
}
