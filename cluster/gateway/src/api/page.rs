//! The fleet page: sign-in, the fleet overview, the node view, approving and revoking.
//! Everything works with plain forms; the script adds live updates and the browser's wallet.

mod activity;
mod applications;
mod node;
mod node_view;
mod session;
mod view;

use std::sync::Arc;

use actix_web::http::{StatusCode, header};
use actix_web::{HttpRequest, HttpResponse, ResponseError, web};
use maud::Html;
use orama_protocol::Redacted;
use orama_protocol::cluster::ClusterInfo;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::FleetReport;
use orama_protocol::gateway::{DecisionRequest, OperatorRole};
use orama_protocol::logs::LogQuery;
use orama_wallet::SignIn;
use orama_wallet::statement::UtcSeconds;
use serde_json::json;

use super::events::Watchers;
use super::request::data;
use super::{ApiError, access, alarms, audit, lookup};
use crate::clients::agents::Agents;
use crate::clock::now;
use crate::controllers::alarms::Alarms;
use crate::controllers::audit::Order;
use crate::controllers::certificates::Identity;
use crate::controllers::fleet::Fleet;
use crate::controllers::membership::Membership;
use crate::controllers::operators::Operators;
use crate::registry::{Blocking as _, Registry};
use activity::Activity;
use node::Details;
use session::Form;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    form-action 'self'; frame-ancestors 'none'; base-uri 'none'";
/// Sent by the script when it refreshes a page.
const REFRESH_HEADER: &str = "Orama-Refresh";

pub fn routes(config: &mut web::ServiceConfig) {
    let file = |kind: &'static str, text: &'static str| {
        web::get().to(move || async move { HttpResponse::Ok().content_type(kind).body(text) })
    };
    config
        .route("/", web::get().to(show_fleet))
        .route("/page/node/{node}", web::get().to(show_node))
        .route("/page/style.css", file("text/css", include_str!("page/style.css")))
        .route("/page/script.js", file("text/javascript", include_str!("page/script.js")))
        .route("/page/statement/{wallet}", web::get().to(statement))
        .route("/page/sign-in", web::post().to(sign_in))
        .route("/page/sign-out", web::post().to(sign_out))
        .route("/page/approve/{node}", web::post().to(approve))
        .route("/page/revoke/{node}", web::get().to(ask_to_revoke))
        .route("/page/revoke/{node}", web::post().to(revoke));
}

/// An error that is shown as a page.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct PageError(ApiError);

impl From<ApiError> for PageError {
    fn from(error: ApiError) -> Self {
        Self(error)
    }
}

impl ResponseError for PageError {
    fn error_response(&self) -> HttpResponse {
        let ApiError { status, message, code } = &self.0;
        let content = if *status == StatusCode::UNAUTHORIZED {
            view::sign_in(message)
        } else {
            view::failure(message, *code)
        };
        page(*status, None, content)
    }
}

type Answer = Result<HttpResponse, PageError>;

fn page(status: StatusCode, cluster: Option<&ClusterInfo>, content: Html) -> HttpResponse {
    let mut response = HttpResponse::build(status);
    response
        .insert_header((header::CONTENT_SECURITY_POLICY, POLICY))
        .content_type("text/html; charset=utf-8");
    response.body(view::frame(cluster, content).into_string())
}

async fn cluster(registry: &web::Data<Registry>) -> Result<ClusterInfo, ApiError> {
    Ok(registry.store(Registry::cluster).await?)
}

/// Refreshes share one recent report, however many tabs are open. A page load gets a new one.
async fn report(request: &HttpRequest) -> Result<Arc<FleetReport>, ApiError> {
    let (fleet, agents) = (data::<Fleet>(request)?, data::<Agents>(request)?);
    if request.headers().contains_key(REFRESH_HEADER) {
        return data::<Watchers>(request)?.report(fleet, agents).await;
    }
    Ok(Arc::new(fleet.report(agents).await?))
}

async fn show_fleet(request: HttpRequest) -> Answer {
    if session::credential(&request).is_none() {
        return Ok(page(StatusCode::OK, None, view::sign_in("")));
    }
    let operator = session::operator(&request).await?;
    let filter = Form::parse(request.query_string().as_bytes()).get("q").unwrap_or_default();
    let report = report(&request).await?;
    let activity = Activity::fetch(&request, &report).await?.show(&report);
    Ok(page(StatusCode::OK, report.cluster.as_ref(), view::home(&operator, &report, &filter, &activity)))
}

async fn show_node(
    registry: web::Data<Registry>,
    agents: web::Data<Agents>,
    node: web::Path<String>,
    request: HttpRequest,
) -> Answer {
    let operator = session::operator(&request).await?;
    let form = Form::parse(request.query_string().as_bytes());
    let service = form.get("service").unwrap_or_else(|| "agent".into());
    let query = LogQuery { service: Some(service), grep: form.get("grep"), ..LogQuery::default() };
    query.check().map_err(ApiError::bad_request)?;
    let node = lookup::find(&registry, Some(node.into_inner()), None).await?;
    let report = &*report(&request).await?;
    let row = report.nodes.iter().find(|row| row.node_id == node.node_id);
    let row =
        row.ok_or_else(|| ApiError::coded(ErrorCode::UnknownNode, format!("no node {}", node.node_id)))?;
    let details = match row.reachable {
        true => Details::fetch(&agents, &node, &query).await,
        false => Details::unreachable(&row.detail),
    };
    Ok(page(
        StatusCode::OK,
        report.cluster.as_ref(),
        node_view::show(&operator, report, row, &details, &query),
    ))
}

/// The text that a wallet signs to sign in, and the credential without the signature that completes it.
async fn statement(
    identity: web::Data<Identity>,
    operators: web::Data<Operators>,
    wallet: web::Path<String>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let origin = session::host(&request).unwrap_or_default().to_owned();
    let make = || {
        let issued = UtcSeconds::from_unix_seconds(now().try_into().ok()?)?;
        SignIn::new(wallet.parse().ok()?, identity.sha256, issued).ok()?.at_origin(&origin)
    };
    let sign_in = make().ok_or_else(|| ApiError::bad_request("invalid wallet address or Host header"))?;
    operators
        .store(move |operators| operators.check_origin(&origin))
        .await?
        .map_err(ApiError::bad_request)?;
    Ok(HttpResponse::Ok().json(json!({ "text": sign_in.to_string(), "credential": sign_in.credential(&"") })))
}

async fn sign_in(identity: web::Data<Identity>, request: HttpRequest, payload: web::Payload) -> Answer {
    let key = Redacted::new(Form::read(&request, payload).await?.get("key").unwrap_or_default());
    access::identify(&request, Some(key.clone())).await?;
    Ok(session::start(&identity, &key)?)
}

async fn sign_out(request: HttpRequest, payload: web::Payload) -> Answer {
    Form::read(&request, payload).await?;
    Ok(session::end())
}

/// Authorizes and audits a decision like the same request to `path` of the API.
async fn admit(
    path: &str,
    request: &HttpRequest,
    node_id: String,
    form: &Form,
) -> Result<(Order, DecisionRequest), ApiError> {
    let asked = DecisionRequest { node_id, address: form.get("address"), dismissal: form.get("signature") };
    let what = audit::summary(path, json!(asked).to_string().as_bytes());
    Ok((access::admit(request, &session::operator(request).await?, OperatorRole::Own, what).await?, asked))
}

async fn approve(
    registry: web::Data<Registry>,
    alarms: web::Data<Alarms>,
    node: web::Path<String>,
    request: HttpRequest,
    payload: web::Payload,
) -> Answer {
    let form = Form::read(&request, payload).await?;
    let (order, asked) = admit("/v1/node/approve", &request, node.into_inner(), &form).await?;
    let decision = audit::finish(order, alarms::approved(&registry, &alarms, asked).await).await?;
    Ok(page(StatusCode::OK, cluster(&registry).await.ok().as_ref(), view::decision(&decision, &[])))
}

async fn ask_to_revoke(
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    node_id: web::Path<String>,
    request: HttpRequest,
) -> Answer {
    session::operator(&request).await?;
    let node = lookup::find_revocable(&registry, &membership, node_id.clone()).await?;
    let statement = membership.dismissal_text(&node).await.map_err(ApiError::from)?;
    let cluster = cluster(&registry).await?;
    Ok(page(StatusCode::OK, Some(&cluster), view::revoke(&node_id, &cluster.name, statement)))
}

async fn revoke(
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    alarms: web::Data<Alarms>,
    agents: web::Data<Agents>,
    node: web::Path<String>,
    request: HttpRequest,
    payload: web::Payload,
) -> Answer {
    let form = Form::read(&request, payload).await?;
    if form.get("confirm").as_ref() != Some(&*node) {
        return Err(ApiError::bad_request(format!("nothing was revoked: you did not type {node}")).into());
    }
    let (order, asked) = admit("/v1/node/revoke", &request, node.into_inner(), &form).await?;
    let revoked =
        audit::finish(order, alarms::revoked(&registry, &membership, &alarms, agents, asked).await).await?;
    let view = view::decision(&revoked.decision, &revoked.unreachable);
    Ok(page(StatusCode::OK, cluster(&registry).await.ok().as_ref(), view))
}
