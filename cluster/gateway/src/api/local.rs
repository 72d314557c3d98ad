//! The loopback listener: health reports of the agent on the same host, and its liveness and readiness probes.

use std::sync::{Arc, Mutex, PoisonError};

use actix_web::{HttpResponse, web};
use orama_protocol::agent::HealthReport;
use orama_protocol::errors::ErrorCode;
use orama_protocol::services::HealthReply;
use orama_runtime::Tasks;
use tokio::sync::watch;

use super::{ApiError, request};
use crate::controllers::fleet::Fleet;
use crate::controllers::leader::Role;
use crate::controllers::services::Visitors;

/// Longest text field of a report, and most services.
const TEXT_LIMIT_CHARS: usize = 64;
const SERVICES_LIMIT: usize = orama_protocol::statement::NODE_SERVICES_MAX;

/// Outlives changes of leader, as the listener does.
pub struct Local {
    fleet: Mutex<Arc<Fleet>>,
    role: watch::Receiver<Role>,
}

impl Local {
    pub fn new(fleet: Arc<Fleet>, role: watch::Receiver<Role>) -> Self {
        Self { fleet: Mutex::new(fleet), role }
    }

    pub fn report_to(&self, fleet: &Arc<Fleet>) {
        *self.fleet.lock().unwrap_or_else(PoisonError::into_inner) = Arc::clone(fleet);
    }
}

pub async fn health(
    local: web::Data<Local>,
    visitors: Option<web::Data<Visitors>>,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let report: HealthReport = request::json(&request::body(payload).await?)?;
    let names = report.services.keys().chain([&report.node_id, &report.version, &report.timestamp]);
    for text in names {
        if text.len() > TEXT_LIMIT_CHARS || text.chars().any(char::is_control) {
            return Err(ApiError::bad_request(format!(
                "a text is longer than {TEXT_LIMIT_CHARS} or not printable"
            )));
        }
    }
    if report.services.len() > SERVICES_LIMIT {
        return Err(ApiError::bad_request(format!("more than {SERVICES_LIMIT} services")));
    }
    if !local.fleet.lock().unwrap_or_else(PoisonError::into_inner).record_health(report) {
        return Err(ApiError::coded(ErrorCode::Unavailable, "too many nodes report here"));
    }
    Ok(HttpResponse::Ok()
        .json(visitors.map_or_else(|| HealthReply::new(0), |visitors| visitors.health_reply())))
}

/// Ready means that requests reach a leader. The cause is plain text, which the agent shows in its status.
pub async fn ready(local: web::Data<Local>) -> HttpResponse {
    let role = *local.role.borrow();
    let why = match role {
        Role::Leading | Role::Following(_) => return alive().await,
        Role::Guessing(_) => "cannot read the leader lease: the registry has no leader",
        Role::Alone | Role::Full => {
            "cannot reach a leading gateway: the registry has no leader, or the lease is changing hands"
        }
    };
    HttpResponse::ServiceUnavailable().content_type("text/plain").body(why)
}

/// For the agent's doctor and metrics.
pub async fn tasks(tasks: web::Data<Tasks>) -> HttpResponse {
    HttpResponse::Ok().json(tasks.report())
}

/// For the node's metrics.
pub async fn traffic(visitors: web::Data<Visitors>) -> HttpResponse {
    HttpResponse::Ok().json(visitors.traffic())
}

pub async fn alive() -> HttpResponse {
    HttpResponse::Ok().json(serde_json::json!({ "status": "ok" }))
}
