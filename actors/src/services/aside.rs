//! Carries out the owner's statement that sets a service's data aside, restores a copy or deletes one. It
//! also keeps an alarm for each service that has such copies, since they count against its quota.

use std::time::Duration;

use orama_config::settings::declarations;
use orama_protocol::agent::ServiceState;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::service_data::{DataAction, DataCommand};
use orama_sandbox::DataCopies;

use super::{RestartServiceBecause, ServicesActor, StopService};
use crate::describe;
use crate::shared::facts::origin::Origin;
use crate::shared::facts::{
    AlarmBook, Facts, LocalCopies, LocalNode, ServiceProfiles, ServiceStates, Statements,
};
use crate::shared::supervise::Link;

/// How often the copies are listed. Polling is needed, since a failed prepare step can leave one at any time.
const LIST_EVERY: Duration = Duration::from_secs(60);
/// How long a command waits for other work on the data folders, such as the clean-up after a boot.
const TURN_LIMIT: Duration = Duration::from_secs(20);
const FAILURE_ALARM_LASTS: Duration = Duration::from_secs(600);

/// The subjects that the loop uses. It marks commands as done, has `homes` record replaced data, and raises alarms.
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    statements: Statements,
    profiles: ServiceProfiles,
    copies: LocalCopies,
    states: ServiceStates,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, statements, profiles, copies, states, .. } = facts.clone();
        Self { node, alarms, statements, profiles, copies, states }
    }
}

pub async fn follow_data_commands(facts: Facts, services: Link<ServicesActor>) {
    let inputs = Inputs::from(&facts);
    let (mut node, mut statements, mut performed) = (inputs.node.watch(), inputs.statements.changes(), None);
    let mut profiles = inputs.profiles.watch();
    while node.wait_for(|node| node.volume_ready && node.phase.may_run_services()).await.is_ok() {
        let pending = inputs.statements.latest::<DataCommand>().filter(|statement| !statement.done);
        // `performed` keeps a command from running twice. A full volume cannot record that it is done, and
        // the service would otherwise be stopped every minute.
        if let Some(statement) =
            pending.as_ref().filter(|it| performed.replace(it.sequence) != Some(it.sequence))
            && inputs.node.variables().is_some_and(|own| own.node_id == statement.body.node)
            && let Err(why) = perform(&inputs, &services, statement.sequence, statement.body.clone()).await
        {
            let text = format!("cannot change the data of {}: {why}", statement.body.service);
            inputs.alarms.raise_for(
                AlarmPrefix::SET_ASIDE.of(statement.sequence),
                &text,
                FAILURE_ALARM_LASTS,
            );
        }
        report_copies(&inputs.alarms, &inputs.profiles).await;
        if let Some(statement) = pending
            && let Err(error) = inputs.statements.mark_done::<DataCommand>(statement.sequence).await
        {
            tracing::error!("{}", describe(&error));
        }
        tokio::select! {
            () = tokio::time::sleep(LIST_EVERY) => {}
            _ = statements.changed() => {}
            // A move publishes its generation after it has set a copy aside.
            _ = profiles.changed() => {}
        }
    }
}

async fn perform(
    inputs: &Inputs,
    services: &Link<ServicesActor>,
    sequence: u64,
    command: DataCommand,
) -> Result<(), String> {
    let DataCommand { service: name, action, begin_before, .. } = command;
    if orama_runtime::unix_seconds() >= begin_before {
        return Err("the command has expired; check which copies exist before you repeat it".into());
    }
    let policy = inputs.profiles.policy(&name).ok_or("this node has no such service")?;
    policy.check_data_command(matches!(action, DataAction::Delete(_)))?;
    let is_refused = inputs.profiles.origin(&name).is_some_and(Origin::is_refused);
    if let Some(other) =
        inputs.profiles.policies().iter().find(|it| is_refused && declarations::shares_folder(it, &name))
    {
        return Err(format!("{} writes to its folder", other.name));
    }
    let (copies, new) = (DataCopies::of(policy.filesystem.writable.clone()), DataCommand::copy(sequence));
    let wanted = match action {
        DataAction::Delete(copy) => return delete(&inputs.node, copies, copy).await,
        DataAction::Restore(copy) => Some(copy),
        DataAction::SetAside => None,
    };
    let turn = tokio::time::timeout(TURN_LIMIT, inputs.copies.data_folders().lock()).await;
    let _turn = turn.map_err(|_| "a backup or restore is under way; try again")?;
    // A shutdown may be what has freed the lock.
    inputs.node.check_running().map_err(|error| describe(&error))?;
    let is_done = {
        let (copies, wanted, new) = (copies.clone(), wanted.clone(), new.clone());
        blocking(move || Ok(copies.check_switch(wanted.as_deref(), &new)?.is_none())).await?
    };
    if is_done {
        return Ok(());
    }
    let was_stopped =
        inputs.states.services().get(&name).is_none_or(|status| status.state == ServiceState::Stopped);
    // A refused service has neither an actor nor a process.
    if !is_refused {
        let stopped = services.ask(StopService { name: name.clone() }).await;
        stopped.map_err(|error| describe(&error))?.map_err(|error| describe(&error))?;
    }
    tracing::warn!(service = name, "setting the service's data aside as {new}");
    let moved = blocking(move || copies.switch(wanted.as_deref(), &new)).await;
    let moved = match moved {
        Ok(()) => {
            crate::homes::data_replaced(&inputs.statements, &inputs.profiles, &inputs.copies, &name).await
        }
        failed => failed,
    };
    // A restart also ends a process that another command has started on the old folders meanwhile.
    if !was_stopped || inputs.states.run(&name).is_some() {
        let _ = services.ask(RestartServiceBecause { name, why: "its data was set aside".into() }).await;
    }
    moved
}

/// Deletes a copy. It stops early during a shutdown, since an open folder would keep the volume from closing.
async fn delete(node: &LocalNode, copies: DataCopies, copy: String) -> Result<(), String> {
    let node = node.watch();
    let go_on = move || match node.borrow().phase {
        phase if phase.may_run_services() => Ok(()),
        phase => Err(std::io::Error::other(format!("the node is {}; delete the rest later", phase.name()))),
    };
    blocking(move || copies.delete(&copy, &go_on)).await
}

async fn report_copies(alarms: &AlarmBook, profiles: &ServiceProfiles) {
    let policies = profiles.in_use().into_keys().filter_map(|name| profiles.policy(&name));
    for policy in policies.filter(|policy| policy.check_data_command(true).is_ok()) {
        let (name, copies) = (&policy.name, DataCopies::of(policy.filesystem.writable.clone()));
        let Ok(copies) = blocking(move || copies.list()).await else { continue };
        let text = format!(
            "service {name} has old data that counts against its quota; see `orama service set-aside --help`: {}",
            Vec::from_iter(copies.iter().map(String::as_str)).join(", ")
        );
        alarms.raise_or_clear(AlarmPrefix::ASIDE.of(name), (!copies.is_empty()).then_some(text));
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, String> {
    orama_runtime::blocking(work).await.map_err(|error| describe(&error))?.map_err(|error| describe(&error))
}
