//! API keys that are limited to some nodes: creating one, and what it may ask. Whatever is not listed here is refused.

use actix_web::http::StatusCode;
use actix_web::{HttpMessage as _, HttpRequest, HttpResponse, web};
use orama_protocol::agent::{Action, CommandRequest};
use orama_protocol::cluster::CLUSTER_NAME_PATH;
use orama_protocol::diagnosis::NODE_DIAGNOSIS_PATH;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::{FleetReport, KeyResponse, OperatorRole};
use orama_protocol::logs::NODE_SEARCH_PATH;
use orama_protocol::node_key::NodeKeyRequest;
use orama_protocol::peers::PEERS_MAX;
use serde::Deserialize;

use super::once::Once;
use super::request::{self, data};
use super::{ApiError, access, degraded, lookup, operator};
use crate::clock::now;
use crate::registry::{Blocking as _, Operator, Registry, Scope};

const COMMAND_PATH: &str = "/v1/node/command";
/// Reads that name no node. The report is cut down by [`limit_report`].
const OF_CLUSTER: [&str; 2] = ["/v1/fleet/report", CLUSTER_NAME_PATH];
/// Reads of the node that the query string names.
const OF_NODE: [&str; 6] = [
    "/v1/node/status",
    "/v1/node/logs",
    "/v1/node/metrics",
    "/v1/node/refusals",
    NODE_SEARCH_PATH,
    NODE_DIAGNOSIS_PATH,
];

/// The part of a query string that all of those share.
#[derive(Deserialize)]
struct Named {
    #[serde(default, deserialize_with = "orama_protocol::empty_is_absent")]
    node_id: Option<String>,
    #[serde(default, deserialize_with = "orama_protocol::empty_is_absent")]
    wg_ip: Option<String>,
}

pub async fn create(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (once, NodeKeyRequest { name, role, nodes: named }) = Once::read(&request, payload).await?;
    operator::check_name(&name)?;
    if role == OperatorRole::Own {
        return Err(ApiError::bad_request("a key for some nodes has the role read or operate"));
    }
    if !(1..=PEERS_MAX).contains(&named.len()) {
        return Err(ApiError::bad_request(format!("nodes does not name 1 to {PEERS_MAX} nodes")));
    }
    let mut nodes = Vec::new();
    for node in named {
        let is_address = node.parse::<std::net::Ipv4Addr>().is_ok();
        let (node_id, wg_ip) = if is_address { (None, Some(node)) } else { (Some(node), None) };
        nodes.push(lookup::find(&registry, node_id, wg_ip).await?);
    }
    let (who, made_by) = (Operator { name: name.clone(), role }, access::operator(&request));
    let add = move |registry: &Registry| {
        registry.add_node_key(&once.token, (&who, &Scope::of(&nodes)), &made_by, now())
    };
    let key = once.registry.store(add).await?.map_err(operator::refused)?;
    Ok(HttpResponse::Ok().json(KeyResponse { name, role, key }))
}

/// [`access::identify`] for the API, which alone takes these keys. The request remembers the key's nodes for [`permit`].
pub async fn identify(request: &HttpRequest) -> Result<Operator, ApiError> {
    let key = match access::bearer(request) {
        Some(key) if Registry::node_key_name(&key).is_some() => key,
        other => return access::identify(request, other).await,
    };
    let found = data::<Registry>(request)?.store(move |registry| registry.node_key(&key)).await?;
    let wrong = || access::wrong_credential(request, access::unauthorized("the API key is wrong"));
    // Its connection is not protected from eviction: its holder could fill the gateway with protected ones.
    let (operator, scope) = found.ok_or_else(wrong)?;
    degraded::permit_operator(request, &operator).await?;
    request.extensions_mut().insert(scope);
    Ok(operator)
}

fn scope(request: &HttpRequest) -> Option<Scope> {
    request.extensions().get::<Scope>().cloned()
}

/// Passes every other credential. A node that does not exist is refused like someone else's.
pub async fn permit(request: &HttpRequest, path: &str, body: &[u8]) -> Result<(), ApiError> {
    let Some(scope) = scope(request) else { return Ok(()) };
    let denied = |why: &str| {
        let message =
            format!("permission denied: {} {why}; ask the cluster's owner", access::operator(request));
        Err(ApiError::coded(ErrorCode::PermissionDenied, message))
    };
    let is_allowed = match request.method().as_str() {
        "GET" if OF_CLUSTER.contains(&path) => return Ok(()),
        "GET" => OF_NODE.contains(&path),
        "POST" => {
            path == COMMAND_PATH && request::json::<CommandRequest>(body).is_ok_and(|it| is_restart(&it))
        }
        _ => false,
    };
    if !is_allowed {
        return denied("may only see and restart its own nodes, within the disruption budget");
    }
    let Named { node_id, wg_ip } = request::query(request)?;
    match lookup::find(data::<Registry>(request)?, node_id, wg_ip).await {
        Ok(node) if scope.has(&node) => Ok(()),
        Err(error) if error.status != StatusCode::NOT_FOUND => Err(error),
        Ok(_) | Err(_) => denied("has no such node"),
    }
}

/// Nothing that stays down, and nothing that overrides the budget.
fn is_restart(command: &CommandRequest) -> bool {
    match command.action {
        Action::Status | Action::Start | Action::Restart | Action::Reboot => !command.force,
        Action::Reload | Action::Stop | Action::Poweroff | Action::Leave => false,
    }
}

/// For such a key, the report of its nodes. It is built from a list of fields, so that a new one stays out.
pub async fn limit_report(request: &HttpRequest, mut report: FleetReport) -> Result<FleetReport, ApiError> {
    let Some(scope) = scope(request) else { return Ok(report) };
    let nodes = data::<Registry>(request)?.store(Registry::nodes).await?;
    let is_own = |node_id: &str| nodes.iter().any(|node| node.node_id == node_id && scope.has(node));
    report.nodes.retain(|node| is_own(&node.node_id));
    report.alarms.retain(|alarm| is_own(&alarm.node_id));
    report.release_ages.retain(|age| report.nodes.iter().any(|node| node.version == age.version));
    report.data_nodes.retain(|data| is_own(&data.node_id));
    let FleetReport { at, nodes, alarms, cluster, degraded, release_ages, data_nodes, .. } = report;
    Ok(FleetReport {
        at,
        nodes,
        alarms,
        cluster,
        degraded,
        release_ages,
        data_nodes,
        ..FleetReport::default()
    })
}
