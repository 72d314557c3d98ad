//! The actors of the individual services. It starts one for each service of the release, and keeps those of the
//! declared services in line with the node's list. It outlives the services actor, which alone changes it.

use std::rc::Rc;
use std::sync::Arc;

use orama_protocol::profiles::ReleaseProfile;

use super::table::{Entry, Table};
use super::{PUBLISHER, RefusedService, Roster, ServiceLinks, stop};
use crate::service::launch::LaunchThread;
use crate::service::{self, ServiceActor, ServicePlan};
use crate::shared::facts::origin::{Origin, Standing};
use crate::shared::facts::{ServiceProfiles, ServiceStates};
use crate::shared::ports::Console;
use crate::shared::supervise::{INTENSITY, Link, RestartBook, supervise};
use orama_runtime::GaveUp;

/// A cloneable handle; all clones see the same actors.
#[derive(Clone)]
pub struct Supervised {
    pub(super) table: Table,
    pub(super) refused: Vec<RefusedService>,
    /// It is `None` if the caller has started the actors, and then no service can be added.
    supervisor: Option<Rc<Supervisor>>,
}

struct Supervisor {
    restarts: RestartBook,
    links: service::Links,
    launch: LaunchThread,
    console: Arc<dyn Console>,
    escalate: Rc<dyn Fn(GaveUp)>,
}

fn task_name(service: &str) -> String {
    format!("service-{service}")
}

impl Supervisor {
    fn start(self: &Rc<Self>, plan: Arc<ServicePlan>, release: Option<Arc<ReleaseProfile>>) -> Entry {
        let (link, this, own) = (Link::default(), Rc::clone(self), Arc::clone(&plan));
        let make = move |_| {
            ServiceActor::new(
                Arc::clone(&own),
                this.links.clone(),
                this.launch.clone(),
                Arc::clone(&this.console),
            )
        };
        let escalate = Rc::clone(&self.escalate);
        let task =
            supervise(task_name(&plan.name), &link, &self.restarts, INTENSITY, move |it| escalate(it), make);
        Entry { plan, link, declared: release.map(|release| (release, task.abort_handle())) }
    }
}

impl Supervised {
    /// Starts one supervised actor for each service of the release.
    pub fn start(
        restarts: &RestartBook,
        links: impl Into<service::Links>,
        roster: &Roster,
        launch: &LaunchThread,
        console: &Arc<dyn Console>,
        escalate: impl Fn(GaveUp) + 'static,
    ) -> Self {
        let supervisor = Rc::new(Supervisor {
            restarts: restarts.clone(),
            links: links.into(),
            launch: launch.clone(),
            console: Arc::clone(console),
            escalate: Rc::new(escalate),
        });
        let table = Table::default();
        roster.plans.iter().for_each(|plan| table.push(supervisor.start(Arc::clone(plan), None)));
        let facts = &supervisor.links.facts;
        stop::offer_direct_stop(table.clone(), facts.profiles.clone(), &facts.states);
        Self { table, refused: roster.refused.clone(), supervisor: Some(supervisor) }
    }

    pub(super) fn fixed(roster: &Roster, links: &ServiceLinks) -> Self {
        Self { table: Table::of(roster, links), refused: roster.refused.clone(), supervisor: None }
    }

    /// Stops the services that are leaving, ends the actors of those that are gone, and starts one for each new service.
    /// Returns the names of the new ones.
    pub(super) fn follow_list(&self, profiles: &ServiceProfiles, states: &ServiceStates) -> Vec<String> {
        let Some(supervisor) = &self.supervisor else { return Vec::new() };
        let listed = profiles.listed();
        for Entry { plan, link, declared } in self.table.entries() {
            let Some((release, task)) = declared else { continue };
            let origin = listed.iter().find(|it| Arc::ptr_eq(&it.release, &release)).map(|it| it.origin);
            if origin == Some(Origin::Settings(Standing::Accepted)) {
                continue;
            }
            if !states.is_at_rest(&plan.name) || states.has_running_task(&plan.name) {
                // If this message is lost, the next change of the service or of the list repeats it.
                let _ = link.tell(service::Stop { why: "it was removed".into() });
            } else if origin.is_none() {
                task.abort();
                self.table.remove(&plan.name);
                supervisor.restarts.tasks().remove(&task_name(&plan.name));
                states.forget_service(PUBLISHER, &plan.name);
            }
        }
        let mut added = Vec::new();
        for it in listed.into_iter().filter(|it| it.origin == Origin::Settings(Standing::Accepted)) {
            if self.table.get(&it.release.service).is_none() {
                added.push(it.release.service.clone());
                let entry =
                    supervisor.start(Arc::new(ServicePlan::from_policy(&it.active.policy)), Some(it.release));
                self.table.push(entry);
            }
        }
        added
    }
}
