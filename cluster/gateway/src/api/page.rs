//! The fleet page: signing in, the fleet in one look, approving and revoking. Plain forms do all of it; the script adds live updates and
//! the browser's wallet. Its cookie opens nothing of the API.

mod view;

use std::collections::BTreeMap;

use actix_web::http::{StatusCode, header};
use actix_web::{HttpRequest, HttpResponse, ResponseError, web};
use maud::Markup;
use orama_protocol::Redacted;
use orama_protocol::gateway::{DecisionRequest, OperatorRole};
use orama_wallet::statement::UtcSeconds;
use orama_wallet::{SignIn, open_between, seal_between};
use serde_json::json;
use zeroize::Zeroizing;

use super::{ApiError, access, alarms, audit, events, lookup, request};
use crate::clients::agents::Agents;
use crate::clock::now;
use crate::controllers::alarms::Alarms;
use crate::controllers::audit::Order;
use crate::controllers::certificates::Identity;
use crate::controllers::fleet::Fleet;
use crate::controllers::membership::Membership;
use crate::registry::Registry;

const COOKIE: &str = "__Host-orama=";
/// As long as a wallet's sign-in.
const SESSION_SECONDS: i64 = 12 * 3600;
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

pub fn routes(config: &mut web::ServiceConfig) {
    let file = |kind: &'static str, text: &'static str| {
        web::get().to(move || async move { HttpResponse::Ok().content_type(kind).body(text) })
    };
    config
        .route("/", web::get().to(show))
        .route("/page/style.css", file("text/css", include_str!("page/style.css")))
        .route("/page/script.js", file("text/javascript", include_str!("page/script.js")))
        .route("/page/events", web::get().to(live))
        .route("/page/statement/{wallet}", web::get().to(statement))
        .route("/page/sign-in", web::post().to(sign_in))
        .route("/page/sign-out", web::post().to(sign_out))
        .route("/page/approve/{node}", web::post().to(approve))
        .route("/page/revoke/{node}", web::get().to(ask_to_revoke))
        .route("/page/revoke/{node}", web::post().to(revoke));
}

/// A failure for a person to read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(ApiError);

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self(error)
    }
}

impl ResponseError for Refusal {
    fn error_response(&self) -> HttpResponse {
        let ApiError { status, message } = &self.0;
        page(
            *status,
            if *status == StatusCode::UNAUTHORIZED { view::sign_in(message) } else { view::failure(message) },
        )
    }
}

type Answer = Result<HttpResponse, Refusal>;

fn page(status: StatusCode, content: Markup) -> HttpResponse {
    let mut response = HttpResponse::build(status);
    response
        .insert_header((header::CONTENT_SECURITY_POLICY, POLICY))
        .content_type("text/html; charset=utf-8");
    response.body(view::frame(content).into_string())
}

/// What was signed in with.
fn credential(request: &HttpRequest) -> Option<Redacted> {
    let cookies = request.headers().get(header::COOKIE)?.to_str().ok()?;
    let (until, sealed) =
        cookies.split("; ").find_map(|cookie| cookie.strip_prefix(COOKIE))?.split_once('.')?;
    until.parse::<i64>().ok().filter(|until| now() < *until)?;
    let opened =
        open_between(&request::data::<Identity>(request).ok()?.cookie_key, until.as_bytes(), sealed).ok()?;
    Some(Redacted::new(str::from_utf8(&opened).ok()?.to_owned()))
}

async fn operator(request: &HttpRequest) -> Result<crate::registry::Operator, ApiError> {
    let credential = credential(request).ok_or_else(|| access::unauthorized("you are not signed in"))?;
    access::identify(request, Some(credential)).await
}

fn home(cookie: &str, seconds: i64) -> HttpResponse {
    let cookie = format!("{COOKIE}{cookie}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Strict");
    HttpResponse::SeeOther()
        .insert_header((header::LOCATION, "/"))
        .insert_header((header::SET_COOKIE, cookie))
        .finish()
}

struct Form(BTreeMap<String, Zeroizing<String>>);

impl Form {
    /// Only from this page: another port of the same host is the same site for a cookie.
    async fn read(request: &HttpRequest, payload: web::Payload) -> Result<Self, ApiError> {
        let text = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
        if text(header::ORIGIN)
            .and_then(|origin| origin.strip_prefix("https://"))
            .is_none_or(|host| Some(host) != text(header::HOST))
        {
            return Err(ApiError::new(StatusCode::FORBIDDEN, "this form was sent from another site"));
        }
        let body = request::body(payload).await?;
        Ok(Self(
            url::form_urlencoded::parse(&body)
                .map(|(name, value)| (name.into(), value.into_owned().into()))
                .collect(),
        ))
    }

    fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }
}

async fn show(fleet: web::Data<Fleet>, agents: web::Data<Agents>, request: HttpRequest) -> Answer {
    if credential(&request).is_none() {
        return Ok(page(StatusCode::OK, view::sign_in("")));
    }
    let operator = operator(&request).await?;
    Ok(page(StatusCode::OK, view::home(&operator, &fleet.report(&agents).await.map_err(ApiError::from)?)))
}

async fn live(request: HttpRequest) -> Result<HttpResponse, ApiError> {
    operator(&request).await?;
    events::follow(request, credential, async |operator, report| {
        Some(events::event("fleet", &view::fleet(operator, report).into_string().into()))
    })
}

/// What a wallet signs to sign in; the credential is complete with the signature behind it.
async fn statement(
    identity: web::Data<Identity>,
    wallet: web::Path<String>,
) -> Result<HttpResponse, ApiError> {
    let asked = || {
        SignIn::new(
            wallet.parse().ok()?,
            identity.sha256,
            UtcSeconds::from_unix_seconds(now().try_into().ok()?)?,
        )
        .ok()
    };
    let sign_in = asked().ok_or_else(|| ApiError::bad_request("this is not a wallet's address"))?;
    Ok(HttpResponse::Ok().json(json!({ "text": sign_in.to_string(), "credential": sign_in.credential(&"") })))
}

async fn sign_in(identity: web::Data<Identity>, request: HttpRequest, payload: web::Payload) -> Answer {
    let key = Redacted::new(Form::read(&request, payload).await?.get("key").unwrap_or_default());
    access::identify(&request, Some(key.clone())).await?;
    let until = (now() + SESSION_SECONDS).to_string();
    let sealed = seal_between(&identity.cookie_key, until.as_bytes(), key.expose().as_bytes()).ok();
    let sealed =
        sealed.ok_or_else(|| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "cannot seal a cookie"))?;
    Ok(home(&format!("{until}.{sealed}"), SESSION_SECONDS))
}

async fn sign_out(request: HttpRequest, payload: web::Payload) -> Answer {
    Form::read(&request, payload).await?;
    Ok(home("", 0))
}

/// As the same order at this path of the API would be.
async fn admit(
    path: &str,
    request: &HttpRequest,
    node_id: String,
    form: &Form,
) -> Result<(Order, DecisionRequest), ApiError> {
    let asked = DecisionRequest { node_id, address: form.get("address"), dismissal: form.get("signature") };
    let what = audit::summary(path, json!(asked).to_string().as_bytes());
    Ok((access::admit(request, &operator(request).await?, OperatorRole::Own, what).await?, asked))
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
    let decision = alarms::approved(&registry, &alarms, asked).await;
    Ok(page(StatusCode::OK, view::decision(&audit::finish(order, decision).await?)))
}

async fn ask_to_revoke(
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    node_id: web::Path<String>,
    request: HttpRequest,
) -> Answer {
    operator(&request).await?;
    let node = lookup::find_former(&registry, node_id.clone()).await?;
    let statement = membership.dismissal_text(&node).await.map_err(ApiError::from)?;
    Ok(page(StatusCode::OK, view::revoke(&node_id, statement)))
}

async fn revoke(
    registry: web::Data<Registry>,
    membership: web::Data<Membership>,
    alarms: web::Data<Alarms>,
    node: web::Path<String>,
    request: HttpRequest,
    payload: web::Payload,
) -> Answer {
    let form = Form::read(&request, payload).await?;
    if form.get("confirm").as_ref() != Some(&*node) {
        return Err(ApiError::bad_request(format!("nothing was revoked: you did not type {node}")).into());
    }
    let (order, asked) = admit("/v1/node/revoke", &request, node.into_inner(), &form).await?;
    let decision = alarms::revoked(&registry, &membership, &alarms, asked).await;
    Ok(page(StatusCode::OK, view::decision(&audit::finish(order, decision).await?)))
}
