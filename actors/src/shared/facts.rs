//! The shared view that actors publish to, divided into subjects. It outlives the actors, so one that is restarted after
//! a panic resumes from it. Each actor keeps only the handles of the subjects that it uses. Whoever has a handle may
//! read its facts, but writing one takes the `Publisher` of its one writer. The only secrets here are token digests, the
//! credentials from the settings and the key of the disk's stamps.

mod alarms;
pub(crate) mod allocations;
mod clock;
pub(crate) mod copies;
mod decisions;
#[cfg(test)]
mod for_tests;
pub(crate) mod images;
pub(crate) mod instances;
mod intentions;
mod keys;
mod layered;
pub(crate) mod ledger;
mod local_copies;
mod local_images;
mod machines;
mod membership;
mod node;
pub(crate) mod origin;
pub(crate) mod placement;
mod profiles;
pub(crate) mod publisher;
pub(crate) mod secrets;
mod service_placement;
mod service_profiles;
mod service_states;
#[cfg(feature = "stand-in")]
mod stand_in;
pub(crate) mod task_runs;
mod timeline;
mod volume;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use orama_runtime::Tasks;

pub use self::alarms::AlarmBook;
pub use self::clock::ClockFault;
pub use self::decisions::OwnerDecisions;
pub use self::instances::Instances;
pub(crate) use self::intentions::{Draining, NodeIntentions};
pub(crate) use self::keys::CustodyFact;
pub use self::keys::KeyReports;
pub use self::ledger::Statements;
pub use self::local_copies::LocalCopies;
pub use self::local_images::LocalImages;
pub(crate) use self::machines::Machine;
pub use self::machines::{GATEWAY, Machines, REGISTRY};
pub use self::membership::ClusterMembership;
pub use self::node::LocalNode;
pub use self::profiles::Profiles;
pub(crate) use self::profiles::{Active, Failing, Listed};
pub(crate) use self::publisher::claim_publisher;
pub use self::secrets::Secrets;
pub use self::secrets::messages::SecretsError;
pub use self::service_placement::{ClosedToData, ServicePlacement};
pub use self::service_profiles::ServiceProfiles;
pub use self::service_states::ServiceStates;
pub(crate) use self::volume::VolumeGate;
use crate::shared::lifecycle::machine::Phase;
use crate::shared::refusals::RefusalBook;

/// The maximum number of alarms. Later ones are dropped, because the earliest are the most useful.
pub(crate) const ALARMS_MAX: usize = 64;

/// A handle to each subject; all clones see the same facts.
#[derive(Clone)]
pub struct Facts {
    pub node: LocalNode,
    pub alarms: AlarmBook,
    pub membership: ClusterMembership,
    pub keys: KeyReports,
    pub statements: Statements,
    pub secrets: Secrets,
    pub decisions: OwnerDecisions,
    pub(crate) intentions: NodeIntentions,
    pub profiles: ServiceProfiles,
    pub placement: ServicePlacement,
    pub copies: LocalCopies,
    pub images: LocalImages,
    pub states: ServiceStates,
    /// The record of the system calls that the sandbox denied. The sandbox's watcher writes it.
    pub refusals: RefusalBook,
    /// The agent's supervised loops, other than actors.
    pub tasks: Tasks,
    #[cfg(feature = "stand-in")]
    loaders: std::sync::Arc<std::sync::Mutex<Vec<stand_in::Loader>>>,
}

impl Default for Facts {
    fn default() -> Self {
        let (tasks, secrets, intentions) = (Tasks::default(), Secrets::default(), NodeIntentions::default());
        let refusals = RefusalBook::new(tasks.clone());
        let node = LocalNode::new(&secrets);
        let (alarms, membership) = (AlarmBook::new(&node), ClusterMembership::new(&node));
        let profiles = ServiceProfiles::new(&node, &alarms);
        let placement = ServicePlacement::new(&node, &profiles);
        let copies = LocalCopies::new(&node, &membership, &profiles, &placement);
        let images = LocalImages::new(&profiles);
        let states =
            ServiceStates::new(&node, &intentions, &profiles, &placement, &copies, &images, &refusals);
        Self {
            node,
            alarms,
            membership,
            keys: KeyReports::default(),
            statements: Statements::default(),
            secrets,
            decisions: OwnerDecisions::default(),
            intentions,
            profiles,
            placement,
            copies,
            images,
            states,
            refusals,
            tasks,
            #[cfg(feature = "stand-in")]
            loaders: Default::default(),
        }
    }
}

/// The facts whose changes a reader can wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFacts {
    pub phase: Phase,
    pub reason: String,
    /// Whether the uplink has had an address since power-on, and the first attempt to set the clock is over.
    pub network_up: bool,
    pub identity: Option<Identity>,
    /// The token that the API accepts. While it is `None`, the API must not listen.
    pub api_token: Option<ApiToken>,
    /// Whether the volume is mounted and its early state has been verified.
    pub volume_ready: bool,
    /// The texts of the active alarms, newest last.
    pub alarms: Vec<String>,
    /// The other members of the cluster, sorted by address. Those that are leaving are left out.
    pub members: Vec<Member>,
    /// The nodes that are leaving or have left, by node id.
    pub departed: BTreeMap<String, Departure>,
    /// Whether `members` and `departed` come from a gateway's membership list, and not from enrollment.
    pub listed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The node is about to leave, but its services still run.
    Leaving,
    /// The node has left and never comes back.
    Gone,
}

/// A machine of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub wg_ip: Ipv4Addr,
    pub node_id: String,
    /// Whether it is a node, which runs the cluster's services, and not just a host.
    pub is_node: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub node_id: String,
    pub wg_ip: Ipv4Addr,
    /// Whether this node bootstraps the services' replicated state. `None` if the cluster has no such state.
    pub first: Option<bool>,
}

/// What a presented bearer token is compared with, in constant time: `sha256(token text) == digest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiToken {
    pub digest: [u8; 32],
    pub scope: Scope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The digest comes from the header and the open volume has not confirmed it, so it is valid only for
    /// routes whose caller is `Caller::Token`.
    ReadOnly,
    /// The token was read from the open volume.
    Full,
}
