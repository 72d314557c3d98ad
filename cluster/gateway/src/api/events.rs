//! Server-sent events: what changes in the fleet, for programs and for the fleet page. However many watch, the nodes are asked once.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix_web::{HttpRequest, HttpResponse, web};
use futures_util::{StreamExt as _, stream};
use orama_protocol::errors::ErrorCode;
use orama_protocol::fleet::{may_fail, verdict};
use orama_protocol::gateway::FleetReport;
use orama_protocol::troubles::{self, Troubles};
use serde_json::{Value, json};
use tokio::sync::{Mutex, Semaphore};

use super::request::{NoQuery, data};
use super::{ApiError, access};
use crate::clients::agents::Agents;
use crate::controllers::fleet::Fleet;
use crate::registry::{Blocking as _, Registry};

const LOOK_EVERY: Duration = Duration::from_secs(3);
/// An eighth of the connections: watchers never keep out who gives an order.
const WATCHERS_MAX: usize = 64;

pub struct Watchers {
    last: Mutex<Option<(Instant, Arc<FleetReport>)>>,
    places: Arc<Semaphore>,
}

impl Default for Watchers {
    fn default() -> Self {
        Self { last: Mutex::default(), places: Arc::new(Semaphore::new(WATCHERS_MAX)) }
    }
}

impl Watchers {
    pub async fn report(&self, fleet: &Arc<Fleet>, agents: &Agents) -> Result<Arc<FleetReport>, ApiError> {
        let mut last = self.last.lock().await;
        if let Some((_, report)) = last.as_ref().filter(|(at, _)| orama_runtime::elapsed(at) < LOOK_EVERY) {
            return Ok(Arc::clone(report));
        }
        let report = Arc::new(fleet.report(agents).await?);
        *last = Some((orama_runtime::now(), Arc::clone(&report)));
        Ok(report)
    }
}

fn event(name: &str, data: &Value) -> String {
    format!("event: {name}\ndata: {data}\n\n")
}

/// What `tell` makes of each look, for as long as the request's credential holds.
fn follow(
    request: HttpRequest,
    tell: impl AsyncFnMut(&FleetReport) -> Option<String> + 'static,
) -> Result<HttpResponse, ApiError> {
    let place = request
        .app_data::<web::Data<Watchers>>()
        .and_then(|all| Arc::clone(&all.places).try_acquire_owned().ok());
    let place = place.ok_or_else(|| {
        ApiError::coded(ErrorCode::TooManyRequests, format!("{WATCHERS_MAX} streams are open already"))
    })?;
    let looks = stream::unfold(
        (request, tell, place, Duration::ZERO),
        move |(request, mut tell, place, pause)| async move {
            tokio::time::sleep(pause).await;
            access::identify(&request, access::bearer(&request)).await.ok()?;
            let (watchers, agents) =
                (request.app_data::<web::Data<Watchers>>()?, request.app_data::<web::Data<Agents>>()?);
            let report = watchers.report(data::<Fleet>(&request).ok()?, agents).await.ok()?;
            // A comment when nothing happened: both ends see that the other is there.
            let text = tell(&report).await? + ":\n\n";
            Some((text, (request, tell, place, LOOK_EVERY)))
        },
    );
    let events = looks.map(|text| Ok::<_, Infallible>(web::Bytes::from(text)));
    Ok(HttpResponse::Ok().content_type("text/event-stream").streaming(events))
}

/// Begins with the verdict and the troubles that there are; `Last-Event-ID` brings the entries of the audit log that were missed.
pub async fn of_fleet(
    _: NoQuery,
    registry: web::Data<Registry>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let head = registry.store(|registry| registry.audit_head()).await?.number;
    let last = request.headers().get("Last-Event-ID").and_then(|id| id.to_str().ok()?.parse().ok());
    let (mut after, mut said, mut known) = (last.unwrap_or(head).min(head), String::new(), Troubles::new());
    follow(request, async move |report| {
        let (mut text, there) = (String::new(), troubles::of(report));
        if said != verdict(report) {
            said = verdict(report);
            text += &format!(
                "id: {after}\n{}",
                event("verdict", &json!({ "verdict": said, "may_fail": may_fail(report) }))
            );
        }
        let changes = there
            .difference(&known)
            .map(|it| ("trouble", it))
            .chain(known.difference(&there).map(|it| ("over", it)));
        for (name, trouble) in changes {
            let need = troubles::needs_in(report, &[trouble.clone()].into()).pop()?;
            text += &event(
                name,
                &json!({ "kind": trouble.0.name(), "subject": trouble.1, "what": need.what, "next": need.next }),
            );
        }
        known = there;
        for entry in registry.store(move |registry| registry.audit_after(after)).await.ok()? {
            after = entry.number;
            text += &format!("id: {after}\n{}", event("audit", &json!(entry)));
        }
        Some(text)
    })
}
