//! Builds the controllers and connects them. Only this file knows them all: each controller and each handler
//! receives just the ones it uses.

use std::sync::Arc;
use std::time::Duration;

use actix_web::dev::Extensions;
use actix_web::web::{Data, ServiceConfig};
use orama_http::Connections;
use orama_protocol::alarms::AlarmName;
use orama_runtime::Tasks;
use tokio::task::JoinHandle;

use crate::clients::agents::Agents;
use crate::clients::mesh::MeshControl;
use crate::config::{Config, ControlPlane};
use crate::controllers::Wake;
use crate::controllers::alarms::Alarms;
use crate::controllers::audit::AuditLog;
use crate::controllers::backup::{BackupJobs, Backups};
use crate::controllers::budget::Budget;
use crate::controllers::certificates::Identity;
use crate::controllers::counters::Counters;
use crate::controllers::enrollment::Enrollment;
use crate::controllers::fleet::Fleet;
use crate::controllers::last_seen::LastSeen;
use crate::controllers::leader::Forwarders;
use crate::controllers::membership::Membership;
use crate::controllers::named_alarms::NamedAlarms;
use crate::controllers::notifier::Notifier;
use crate::controllers::operators::Operators;
use crate::controllers::rollout::Rollouts;
use crate::controllers::rotation::Rotations;
use crate::controllers::standby::Standby;
use crate::controllers::statements::Statements;
use crate::controllers::tasks;
use crate::registry::Registry;

const CHECK_TASKS_EVERY: Duration = Duration::from_secs(1);

pub struct Wiring {
    pub config: Arc<Config>,
    pub registry: Arc<Registry>,
    /// Of the public listener.
    pub connections: Arc<Connections>,
    pub fleet: Arc<Fleet>,
    alarms: Arc<Alarms>,
    audit: Arc<AuditLog>,
    backup_jobs: Arc<BackupJobs>,
    backups: Arc<Backups>,
    budget: Arc<Budget>,
    counters: Arc<Counters>,
    enrollment: Arc<Enrollment>,
    membership: Arc<Membership>,
    pub named_alarms: Arc<NamedAlarms>,
    notifier: Arc<Notifier>,
    rollouts: Arc<Rollouts>,
    rotations: Arc<Rotations>,
    service_tasks: Arc<tasks::Tasks>,
    statements: Arc<Statements>,
    tasks: Tasks,
}

impl Wiring {
    /// `identity` is that of the public listener, if there is one. If `registry` is the copy in `standby`, these are the
    /// controllers of a degraded gateway.
    pub fn new(
        config: Arc<Config>,
        registry: Arc<Registry>,
        connections: Arc<Connections>,
        identity: Option<Arc<Identity>>,
        standby: Option<Arc<Standby>>,
        tasks: Tasks,
    ) -> Self {
        let (plane, overlay, own) = (config.control_plane(), config.overlay, config.overlay.address);
        let mesh = config.mesh.as_ref().map(|mesh| orama_mesh::control::Client::new(&mesh.control));
        let mesh = mesh.map(|client| Arc::new(client) as Arc<dyn MeshControl>);
        // These wake membership, alarms and the notifier.
        let [changed, recheck, raised]: [Wake; 3] = Default::default();

        let counters = Arc::new(Counters::default());
        let named_alarms = Arc::new(NamedAlarms::default());
        let degraded = standby.clone().filter(|standby| Arc::ptr_eq(&standby.copy, &registry));
        let journal = degraded.as_ref().map(|standby| standby.journal.clone());
        let audit = Arc::new(AuditLog::new(registry.limited()).with_journal(journal));
        let last_seen = Arc::new(LastSeen::new(registry.limited()));
        let budget = Arc::new(Budget::new(registry.limited(), plane));
        let statements = Arc::new(Statements::new(registry.limited(), plane, config.owner));
        let certificate = identity.as_ref().map(|own| orama_protocol::hex(&own.sha256)).unwrap_or_default();
        let rotations =
            Rotations::new(registry.limited(), plane, certificate, statements.clone(), named_alarms.clone());
        let backups =
            Arc::new(Backups::new(registry.limited(), config.clone(), identity.clone(), changed.clone()));
        let backup_jobs =
            BackupJobs::new(registry.limited(), config.clone(), backups.clone(), named_alarms.clone());
        let rules = config.updates.clone();
        let rollouts = Rollouts::new(
            registry.limited(),
            rules,
            plane,
            own,
            budget.clone(),
            backups.clone(),
            audit.clone(),
        );
        let rollouts = Arc::new(rollouts.with_alarms(named_alarms.clone()));
        let alarms = Arc::new(Alarms::new(
            registry.limited(),
            mesh.clone(),
            own,
            recheck.clone(),
            raised.clone(),
            changed.clone(),
        ));
        let fleet = Fleet::new(
            registry.limited(),
            alarms.clone(),
            rollouts.clone(),
            last_seen.clone(),
            identity,
            changed.clone(),
        );
        let fleet = Arc::new(fleet.with_alarms(named_alarms.clone()).with_standby(degraded));
        let notifier = Notifier::new(registry.limited(), fleet.clone(), counters.clone(), raised);
        let enrollment = Enrollment::new(
            registry.limited(),
            mesh.clone(),
            plane,
            overlay,
            connections.clone(),
            changed.clone(),
        );
        let membership = Membership::new(
            registry.limited(),
            mesh,
            plane,
            overlay,
            rollouts.clone(),
            last_seen,
            [changed, recheck],
        );
        let service_tasks = Arc::new(tasks::Tasks::new(registry.limited(), named_alarms.clone(), own));
        Self {
            config,
            registry,
            connections,
            fleet,
            alarms,
            audit,
            backup_jobs: Arc::new(backup_jobs),
            backups,
            budget,
            counters,
            enrollment: Arc::new(enrollment.with_standby(standby)),
            membership: Arc::new(membership.with_alarms(named_alarms.clone())),
            named_alarms,
            notifier: Arc::new(notifier),
            rollouts,
            rotations: Arc::new(rotations),
            service_tasks,
            statements,
            tasks,
        }
    }

    /// Makes the controllers available to the handlers of the public listener, which has one worker.
    pub fn provide(&self, identity: &Arc<Identity>, port: u16, app: &mut ServiceConfig) {
        let Self { config, registry, .. } = self;
        let forwarders = Forwarders { control_plane: config.control_plane(), overlay: config.overlay, port };
        app.app_data(Data::new(Agents::new(config)))
            .app_data(Data::new(self.operators(identity)))
            .app_data(Data::from(config.clone()))
            .app_data(Data::new(forwarders))
            .app_data(Data::new(self.tasks.clone()))
            .app_data(Data::from(identity.clone()))
            .app_data(Data::from(registry.clone()))
            .app_data(Data::from(self.alarms.clone()))
            .app_data(Data::from(self.audit.clone()))
            .app_data(Data::from(self.backup_jobs.clone()))
            .app_data(Data::from(self.backups.clone()))
            .app_data(Data::from(self.budget.clone()))
            .app_data(Data::from(self.counters.clone()))
            .app_data(Data::from(self.enrollment.clone()))
            .app_data(Data::from(self.fleet.clone()))
            .app_data(Data::from(self.membership.clone()))
            .app_data(Data::from(self.notifier.clone()))
            .app_data(Data::from(self.rollouts.clone()))
            .app_data(Data::from(self.rotations.clone()))
            .app_data(Data::from(self.service_tasks.clone()))
            .app_data(Data::from(self.statements.clone()));
    }

    /// What replaces the leader's controllers in a request that is served without the registry.
    pub fn replacements(&self, identity: &Arc<Identity>) -> Extensions {
        let mut data = Extensions::new();
        data.insert(Data::new(self.operators(identity)));
        data.insert(Data::from(self.registry.clone()));
        data.insert(Data::from(self.audit.clone()));
        data.insert(Data::from(self.fleet.clone()));
        data
    }

    fn operators(&self, identity: &Arc<Identity>) -> Operators {
        Operators::new(self.registry.limited(), self.config.owner, identity.clone(), self.connections.clone())
    }

    /// Starts the background loops. Only the gateway that leads a cluster runs them.
    pub fn run(&self) -> Vec<JoinHandle<()>> {
        let mut loops = vec![
            self.supervise("alarms", &self.alarms, |alarms, _| alarms.run()),
            self.supervise("enrollment", &self.enrollment, |enrollment, _| enrollment.run()),
            self.supervise("notifier", &self.notifier, Notifier::run),
            self.supervise("audit", &self.audit, AuditLog::run),
            self.supervise("rollout", &self.rollouts, Rollouts::run),
            self.supervise("membership", &self.membership, Membership::run),
            self.supervise("statements", &self.statements, Statements::run),
            self.supervise("backup", &self.backup_jobs, BackupJobs::run),
            self.supervise("service-tasks", &self.service_tasks, tasks::Tasks::run),
        ];
        if self.config.control_plane() == ControlPlane::SelfHosted {
            loops.push(self.supervise("rotation", &self.rotations, Rotations::run));
        }
        let (tasks, alarms) = (self.tasks.clone(), self.named_alarms.clone());
        loops.push(self.tasks.forever("task-alarm", async move || {
            loop {
                match tasks.failing() {
                    Some(what) => {
                        alarms.set(AlarmName::GATEWAY_TASKS, &format!("{what}; read the gateway's log"))
                    }
                    None => alarms.clear(AlarmName::GATEWAY_TASKS),
                }
                tokio::time::sleep(CHECK_TASKS_EVERY).await;
            }
        }));
        loops
    }

    fn supervise<C: 'static, F: Future<Output = ()> + 'static>(
        &self,
        name: &str,
        controller: &Arc<C>,
        run: fn(Arc<C>, Agents) -> F,
    ) -> JoinHandle<()> {
        let (controller, config) = (Arc::clone(controller), Arc::clone(&self.config));
        self.tasks.forever(name, move || run(Arc::clone(&controller), Agents::new(&config)))
    }
}
