//! `POST /v1/agent/command`: commands for services and for the node itself.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_actors::boot::{Leave, LeaveRefused};
use orama_actors::custody::MayLeave;
use orama_actors::services::{OrderError, ReloadService, RestartService, StartService, StopAll, StopService};
use orama_actors::serving::close_if_empty;
use orama_actors::shared::lifecycle::BootEvent;
use orama_actors::shared::lifecycle::ShutDown;
use orama_actors::shared::lifecycle::machine::{Event, Exit, Phase, Verdict};
use orama_actors::shared::supervise::Unavailable;
use orama_failure::chain as describe;
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::errors::ErrorCode;
use orama_protocol::service_data::KEEP_DATA;
use orama_wallet::statement::Deed;

use super::auth::Gate;
use super::{NodeContext, done, ok, refuse, reply, status, unavailable};

/// Longest time an answer waits for services to stop: the gateway gives up after 15 s.
const STOP_WAIT: Duration = Duration::from_secs(12);
/// Longest name in a request, characters.
const NAME_LIMIT: usize = 64;

pub async fn command(
    request: HttpRequest,
    gate: web::Data<Gate>,
    node: web::Data<NodeContext>,
    last: web::Data<status::Last>,
    list: web::Data<super::list::LastList>,
    body: web::Json<CommandRequest>,
) -> HttpResponse {
    let CommandRequest { action, service, force: _, dismissal, signature } = body.into_inner();
    if action == Action::Status {
        return status::status(request, node, last, list).await;
    }
    if let Some(refusal) = super::operator::refusal_of_command(&request, &node, action).await {
        return refusal;
    }
    // A locked node may be rebooted or powered off, as its power button would allow too.
    if !matches!(action, Action::Reboot | Action::Poweroff)
        && let Err(refusal) = gate.admit_change(&request)
    {
        return refusal.answer();
    }
    if service.as_ref().is_some_and(|name| name.len() > NAME_LIMIT) {
        return refuse(ErrorCode::BadRequest, format!("service names have at most {NAME_LIMIT} characters"));
    }
    tracing::info!(%action, service, "command from the gateway");
    let services = &node.registry.services;
    match (action, service) {
        (Action::Restart, Some(name)) => ordered(services.ask(RestartService { name }).await, "restarted"),
        (Action::Start, Some(name)) => ordered(services.ask(StartService { name }).await, "started"),
        (Action::Reload, Some(name)) => ordered(services.ask(ReloadService { name }).await, "reloaded"),
        (Action::Stop, Some(name)) => {
            match tokio::time::timeout(STOP_WAIT, services.ask(StopService { name })).await {
                Ok(answer) => ordered(answer, "stopped"),
                Err(_) => done("stopping"),
            }
        }
        (Action::Stop, None) => {
            let stop = services.ask(StopAll { why: "stopped by the gateway".into() });
            match tokio::time::timeout(STOP_WAIT, stop).await {
                Ok(Ok(())) => done("stopped"),
                Ok(Err(error)) => unavailable(error),
                Err(_) => done("stopping"),
            }
        }
        (Action::Reboot, None) => shut_down(&node, Exit::Reboot, "rebooting").await,
        (Action::Poweroff, None) => match node.refuse_unsigned(Deed::PowerOff, signature.as_deref()) {
            Some(refusal) => refusal,
            None => shut_down(&node, Exit::PowerOff, "powering off").await,
        },
        (Action::Leave, None) => {
            leave(&node, dismissal, request.query_string().split('&').any(|it| it == KEEP_DATA)).await
        }
        (Action::Status, _) => status::status(request, node, last, list).await,
        (Action::Start, None) => start_all(&node).await,
        (Action::Restart | Action::Reload, None) => {
            refuse(ErrorCode::BadRequest, format!("{action} needs a service"))
        }
        (Action::Reboot | Action::Poweroff | Action::Leave, Some(_)) => {
            refuse(ErrorCode::BadRequest, format!("{action} takes no service"))
        }
    }
}

/// Starts the services again after all were stopped. Running services are not restarted.
async fn start_all(node: &NodeContext) -> HttpResponse {
    match node.registry.boot.ask(BootEvent(Event::StartServices)).await {
        Ok(Verdict::Accepted | Verdict::Ignored) => done("starting"),
        Ok(Verdict::Denied(why)) => refuse(ErrorCode::Conflict, why),
        Err(error) => unavailable(error),
    }
}

async fn shut_down(node: &NodeContext, exit: Exit, status: &str) -> HttpResponse {
    let answer = node.registry.boot.ask(ShutDown { exit, why: "asked for by the gateway".into() }).await;
    reply(answer, |()| ok(status), |_| ErrorCode::Conflict)
}

/// Makes this node leave its cluster permanently. The gateway asks for that once the node holds no shares.
/// In a self-hosted cluster the request needs the owner's dismissal.
async fn leave(node: &NodeContext, dismissal: Option<String>, keeps_data: bool) -> HttpResponse {
    match node.registry.custody.ask(MayLeave(dismissal)).await {
        Ok(Ok(true)) => {}
        Ok(Ok(false)) => {
            return refuse(
                ErrorCode::DismissalNeeded,
                "this node leaves only with a dismissal that its cluster's owner signed",
            );
        }
        Ok(Err(problem)) => return refuse(ErrorCode::Unavailable, describe(&problem)),
        Err(error) => return unavailable(error),
    }
    carry_out_leave(node, keeps_data).await
}

/// With `keeps_data` the node stays if it has unshared data, which it may have gained since the gateway's last check.
pub(crate) async fn carry_out_leave(node: &NodeContext, keeps_data: bool) -> HttpResponse {
    let facts = &node.registry.facts;
    let is_checked = keeps_data && facts.node.get().phase != Phase::Leaving;
    let closed = match is_checked.then(|| close_if_empty(facts)).transpose() {
        Ok(closed) => closed,
        Err(why) => return refuse(ErrorCode::LastCopy, format!("cannot leave: {why}")),
    };
    // The leave is a task of its own, so that a disconnect does not cancel it. Its first step takes the
    // registry from this node's gateway, which then closes its connections.
    let node = node.clone();
    let leaves = orama_runtime::spawn("leave", async move {
        node.common.let_go_of_this_node().await;
        let answer = node.registry.boot.ask(Leave { why: "the gateway lets this node leave".into() }).await;
        if let (Ok(Ok(())), Some(closed)) = (&answer, closed) {
            closed.until_reboot();
        }
        answer
    });
    let Ok(answer) = leaves.await else {
        return refuse(
            ErrorCode::AgentFailed,
            "cannot leave: the agent failed internally; see the agent's log",
        );
    };
    reply(
        answer,
        |()| ok("leaving"),
        |error| match error {
            LeaveRefused::NotNow(_) => ErrorCode::NodeNotRunning,
            LeaveRefused::Mark(_) => ErrorCode::AgentFailed,
        },
    )
}

fn ordered(answer: Result<Result<(), OrderError>, Unavailable>, status: &str) -> HttpResponse {
    let code = |error: &OrderError| match error {
        OrderError::Unknown(_) => ErrorCode::UnknownService,
        OrderError::NotReloaded { .. } => ErrorCode::BadRequest,
        OrderError::NotNow { .. } => ErrorCode::NodeNotRunning,
        OrderError::Refused { .. } | OrderError::TurnedOff(_) => ErrorCode::Conflict,
        OrderError::Unavailable(_) => ErrorCode::Unavailable,
    };
    reply(answer, |()| ok(status), code)
}
