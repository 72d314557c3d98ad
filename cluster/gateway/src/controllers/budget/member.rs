//! One member as the disruption budget sees it: what the registry says, what it answered, and its leases.

use orama_protocol::agent::Status;
use orama_protocol::states::NodePhase;
use orama_protocol::trials::Trial;

use super::lease::{Disruption, Progress};
use crate::clients::status;
use crate::registry::Node;

pub enum Look {
    Unreachable,
    /// A host whose guardian accepts connections.
    Host,
    Node(Box<Status>),
}

/// An outage of a member's service that has been announced.
pub struct Outage {
    /// What the member does, for a refusal's text.
    pub doing: &'static str,
    /// Whether the member stays off until the operator starts it.
    pub stays_off: bool,
}

pub struct Member {
    pub node: Node,
    /// None: it was not asked.
    pub look: Option<Look>,
    pub is_leaving: bool,
    /// It was sent into a release, and may reboot again by itself until its trial is over.
    pub is_updating: bool,
    pub leases: Vec<(Disruption, Progress)>,
}

impl Member {
    pub fn status(&self) -> Option<&Status> {
        if let Some(Look::Node(reply)) = &self.look { Some(reply) } else { None }
    }

    /// Nodes take turns for these among themselves, without a lease.
    fn trial(&self, service: &str) -> Option<&Trial> {
        let Some(Look::Node(reply)) = &self.look else { return None };
        reply.trials.iter().find(|trial| trial.disrupts(service))
    }

    pub fn lease(&self, service: &str, wanted: Progress) -> Option<&Disruption> {
        let mut leases = self.leases.iter();
        leases.find(|(what, progress)| *progress == wanted && what.affects(service)).map(|(what, _)| what)
    }

    /// Why this service is about to go down, however healthy it looks.
    pub fn going(&self, service: &str) -> Option<Outage> {
        let brief = |doing| Outage { doing, stays_off: false };
        let of =
            |it: &Disruption| Outage { doing: it.doing(), stays_off: matches!(it, Disruption::PowerOff) };
        match self.status().map(|status| &status.phase) {
            Some(NodePhase::Rebooting) => Some(of(&Disruption::Reboot)),
            Some(NodePhase::PoweringOff) => Some(of(&Disruption::PowerOff)),
            _ if self.is_updating => Some(brief("updating")),
            _ => {
                let lease = self.lease(service, Progress::Pending);
                lease.map(of).or(self.trial(service).map(|trial| brief(trial.doing())))
            }
        }
    }

    pub fn gives_shares(&self) -> bool {
        match &self.look {
            None | Some(Look::Unreachable) => false,
            Some(Look::Host) => true,
            Some(Look::Node(reply)) => status::own_guardian(reply) != Some(false),
        }
    }
}
