//! MembershipActor: keeps the Raft group of each replicated service in step with the cluster. It removes
//! departed nodes, promotes non-voters, takes a demoted node out, recovers a group that has lost quorum,
//! and rebuilds a replica. Every node does so for its own services, without a coordinator.
//!
//! `machine` makes the decisions, and `reconciler` carries them out. Queries go through [`CommonServices`],
//! since they must be answered while the actor waits for an unreachable peer.

mod client;
mod machine;
mod poll;
mod queries;
mod reconciler;
mod wipe;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, ActorFutureExt as _, AsyncContext as _, Context, WrapFuture as _};
use orama_policy::Policy;

use self::client::GroupClient;
pub(crate) use self::reconciler::{Reconciler, restart_through};
use crate::custody::CustodyActor;
use crate::services::ServicesActor;
use crate::shared::facts::{
    AlarmBook, ClusterMembership, Facts, LocalNode, NodeIntentions, ServicePlacement, ServiceProfiles,
    ServiceStates, Statements,
};
use crate::shared::roles::NodeRoles;
use crate::shared::supervise::{Link, RestartBook, supervise_forever};

crate::shared::facts::claim_publisher!(Membership);

/// The duration from which the actor's longer timeouts are derived. It is much longer than an election or the
/// restart of a service.
pub const AGREE_LIMIT: Duration = Duration::from_secs(150);

/// The subjects that the actor uses. It publishes the voters and a `leave` command, asks for a new placement, marks
/// statements as done, and raises alarms.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    membership: ClusterMembership,
    statements: Statements,
    intentions: NodeIntentions,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    states: ServiceStates,
    roles: NodeRoles,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        Self {
            node: facts.node.clone(),
            alarms: facts.alarms.clone(),
            membership: facts.membership.clone(),
            statements: facts.statements.clone(),
            intentions: facts.intentions.clone(),
            profiles: facts.profiles.clone(),
            placement: facts.placement.clone(),
            states: facts.states.clone(),
            roles: facts.into(),
        }
    }
}

/// A handle to the replicated services of this node.
#[derive(Clone)]
pub struct CommonServices {
    inputs: Inputs,
    policies: Vec<Arc<Policy>>,
    volume_root: PathBuf,
    custody: Option<Link<CustodyActor>>,
}

impl Default for CommonServices {
    fn default() -> Self {
        Self::new(Facts::default(), &[], PathBuf::new())
    }
}

impl CommonServices {
    pub fn new(facts: Facts, policies: &[Arc<Policy>], volume_root: PathBuf) -> Self {
        Self { inputs: Inputs::from(&facts), policies: policies.to_vec(), volume_root, custody: None }
    }

    /// Lets a recovery also remove the lost nodes from the mesh.
    pub fn with_custody(self, custody: Link<CustodyActor>) -> Self {
        Self { custody: Some(custody), ..self }
    }

    fn clients(&self) -> impl Iterator<Item = GroupClient> {
        self.policies.iter().filter_map(|policy| GroupClient::new(policy, &self.inputs, &self.volume_root))
    }
}

/// Starts the actor. On a real node, `timeout` is [`AGREE_LIMIT`].
pub fn start(
    link: &Link<MembershipActor>,
    book: &RestartBook,
    common: CommonServices,
    timeout: Duration,
    services: Link<ServicesActor>,
) {
    let actor = MembershipActor { common, timeout, services };
    supervise_forever("membership", link, book, move || actor.clone());
}

/// After a panic the actor rebuilds its state from the volume, as it does after a power cut.
#[derive(Clone)]
pub struct MembershipActor {
    common: CommonServices,
    timeout: Duration,
    services: Link<ServicesActor>,
}

impl Actor for MembershipActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        self.next_round(Reconciler::new(self.common.clone(), self.timeout, self.services.clone()), context);
    }
}

impl MembershipActor {
    /// Each round owns the reconciler and hands it to the next, so no two changes overlap.
    fn next_round(&self, mut reconciler: Reconciler, context: &mut Context<Self>) {
        let restart = restart_through(self.services.clone());
        let round = async move {
            reconciler.wait().await;
            reconciler.reconcile_roles(&restart).await;
            reconciler.reconcile_groups(&restart).await;
            reconciler
        };
        context.spawn(
            round.into_actor(self).map(|reconciler, actor, context| actor.next_round(reconciler, context)),
        );
    }
}
