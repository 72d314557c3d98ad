//! Builds the controllers and connects them. Only this file knows them all: each controller and each handler
//! receives just the ones it uses.

use std::sync::Arc;

use actix_web::rt::spawn;
use actix_web::web::{Data, ServiceConfig};
use orama_http::Connections;
use tokio::task::JoinHandle;

use crate::clients::agents::Agents;
use crate::clients::mesh::MeshControl;
use crate::config::Config;
use crate::controllers::Wake;
use crate::controllers::alarms::Alarms;
use crate::controllers::audit::AuditLog;
use crate::controllers::backup::Backups;
use crate::controllers::certificates::Identity;
use crate::controllers::counters::Counters;
use crate::controllers::enrollment::Enrollment;
use crate::controllers::fleet::Fleet;
use crate::controllers::last_seen::LastSeen;
use crate::controllers::leader::Forwarders;
use crate::controllers::membership::Membership;
use crate::controllers::notifier::Notifier;
use crate::controllers::operators::Operators;
use crate::controllers::rollout::Rollouts;
use crate::controllers::safety::SafetyCheck;
use crate::registry::Registry;

pub struct Wiring {
    pub config: Arc<Config>,
    pub registry: Arc<Registry>,
    /// Of the public listener.
    pub connections: Arc<Connections>,
    pub fleet: Arc<Fleet>,
    alarms: Arc<Alarms>,
    audit: Arc<AuditLog>,
    backups: Arc<Backups>,
    counters: Arc<Counters>,
    enrollment: Arc<Enrollment>,
    membership: Arc<Membership>,
    notifier: Arc<Notifier>,
    rollouts: Arc<Rollouts>,
    safety: Arc<SafetyCheck>,
}

impl Wiring {
    /// `identity` is that of the public listener, if there is one.
    pub fn new(
        config: Config,
        registry: Registry,
        connections: Arc<Connections>,
        identity: Option<Arc<Identity>>,
    ) -> Self {
        let (config, registry) = (Arc::new(config), Arc::new(registry));
        let (plane, overlay, own) = (config.control_plane(), config.overlay, config.overlay.address);
        let mesh = config.mesh.as_ref().map(|mesh| orama_mesh::control::Client::new(&mesh.control));
        let mesh = mesh.map(|client| Arc::new(client) as Arc<dyn MeshControl>);
        // These wake membership, alarms and the notifier.
        let [changed, recheck, raised]: [Wake; 3] = Default::default();
        let store = || Arc::clone(&registry);

        let counters = Arc::new(Counters::default());
        let audit = Arc::new(AuditLog::new(store()));
        let last_seen = Arc::new(LastSeen::new(store()));
        let safety = Arc::new(SafetyCheck::new(store()));
        let backups = Arc::new(Backups::new(store(), config.clone(), identity.clone(), changed.clone()));
        let rules = config.updates.clone();
        let rollouts =
            Rollouts::new(store(), rules, plane, own, safety.clone(), backups.clone(), audit.clone());
        let rollouts = Arc::new(rollouts);
        let alarms = Arc::new(Alarms::new(
            store(),
            mesh.clone(),
            own,
            recheck.clone(),
            raised.clone(),
            changed.clone(),
        ));
        let fleet = Arc::new(Fleet::new(
            store(),
            alarms.clone(),
            rollouts.clone(),
            last_seen.clone(),
            identity,
            changed.clone(),
        ));
        let notifier = Notifier::new(store(), fleet.clone(), counters.clone(), raised);
        let enrollment =
            Enrollment::new(store(), mesh.clone(), plane, overlay, connections.clone(), changed.clone());
        let membership =
            Membership::new(store(), mesh, plane, overlay, rollouts.clone(), last_seen, [changed, recheck]);
        Self {
            config,
            registry,
            connections,
            fleet,
            alarms,
            audit,
            backups,
            counters,
            enrollment: Arc::new(enrollment),
            membership: Arc::new(membership),
            notifier: Arc::new(notifier),
            rollouts,
            safety,
        }
    }

    /// Makes the controllers available to the handlers of the public listener, which has one worker.
    pub fn provide(&self, identity: &Arc<Identity>, port: u16, app: &mut ServiceConfig) {
        let Self { config, registry, connections, .. } = self;
        let operators = Operators::new(registry.clone(), config.owner, identity.clone(), connections.clone());
        let forwarders = Forwarders { control_plane: config.control_plane(), overlay: config.overlay, port };
        app.app_data(Data::new(Agents::new(config)))
            .app_data(Data::new(operators))
            .app_data(Data::new(forwarders))
            .app_data(Data::from(identity.clone()))
            .app_data(Data::from(registry.clone()))
            .app_data(Data::from(self.alarms.clone()))
            .app_data(Data::from(self.audit.clone()))
            .app_data(Data::from(self.backups.clone()))
            .app_data(Data::from(self.counters.clone()))
            .app_data(Data::from(self.enrollment.clone()))
            .app_data(Data::from(self.fleet.clone()))
            .app_data(Data::from(self.membership.clone()))
            .app_data(Data::from(self.notifier.clone()))
            .app_data(Data::from(self.rollouts.clone()))
            .app_data(Data::from(self.safety.clone()));
    }

    /// Starts the background loops. Only the gateway that leads a cluster runs them.
    pub fn run(&self) -> [JoinHandle<()>; 5] {
        let agents = || Agents::new(&self.config);
        [
            spawn(self.alarms.clone().run()),
            spawn(self.notifier.clone().run(agents())),
            spawn(self.audit.clone().run(agents())),
            spawn(self.rollouts.clone().run(agents())),
            spawn(self.membership.clone().run(agents())),
        ]
    }
}
