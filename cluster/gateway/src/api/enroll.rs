//! `POST /v1/node/enroll` by the operator and `GET /v1/node/enroll/socket` by the node.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::enroll::{Admission, EnrollResponse, PlaceAnswer};
use orama_protocol::gateway::INVITE_ID_CHARS;
use orama_protocol::recovery::{RecoveryHandout, RecoveryRequest};
use orama_protocol::states::RecoveryState;
use orama_protocol::{Redacted, empty_is_absent};
use serde::Deserialize;
use subtle::ConstantTimeEq;

use super::{ApiError, access, audit, request};
use crate::clock::now;
use crate::controllers::enrollment::attempt::{self, AttemptError};
use crate::controllers::enrollment::code::well_formed_code;
use crate::controllers::enrollment::{Enrollment, socket as enrollment_socket};
use crate::registry::invite::Unusable;
use crate::registry::{Blocking as _, Registry};
use crate::token;

/// When the operator is answered at the latest; the client gives up after 60 s.
const OPERATOR_LIMIT: Duration = Duration::from_secs(45);

/// `orama_protocol::enroll::EnrollRequest` without its token, which may also come in the header alone.
#[derive(Deserialize, schemars::JsonSchema)]
#[schemars(rename = "EnrollRequest", description = "Which node, by its code and its public address.")]
pub struct Body {
    code: String,
    node_ip: String,
    #[serde(default, deserialize_with = "empty_is_absent")]
    wireguard_public_key: Option<String>,
    #[serde(default)]
    recovery: Option<RecoveryRequest>,
    #[serde(default)]
    admission: Option<Admission>,
}

/// Its token, out of a body that may be wrong in everything else: who holds no invite learns nothing about it.
#[derive(Default, Deserialize)]
struct BodyToken {
    #[serde(default)]
    token: Option<Redacted>,
}

pub async fn enroll(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let bytes = request::body(payload).await?;
    let invite = invite(&request, &bytes)?;
    let digest = token::digest(&invite);
    let asked = digest.clone();
    if let Err(why) = registry.store(move |registry| registry.check_invite(&asked, now())).await? {
        return Err(unusable(&request, why));
    }

    let who = format!("invite {digest:.INVITE_ID_CHARS$}");
    let order = audit::begin(&request, who, audit::summary(request.path(), &bytes)).await?;
    audit::finish(order, carry_out(enrollment.into_inner(), &request, digest, &bytes).await).await
}

async fn carry_out(
    enrollment: Arc<Enrollment>,
    request: &HttpRequest,
    digest: String,
    bytes: &[u8],
) -> Result<HttpResponse, ApiError> {
    let mut body: Body = request::json(bytes)?;
    // People type it.
    body.code.make_ascii_uppercase();
    let node_ip = node_ip(&body.node_ip)?;
    if !well_formed_code(&body.code) {
        return Err(ApiError::bad_request("code is not 8 characters of Crockford base32"));
    }
    let asked = attempt::Request {
        invite: digest,
        code: body.code,
        node_ip,
        wireguard_public_key: body.wireguard_public_key,
        recovery: body.recovery,
        admission: body.admission,
        caller: request.peer_addr(),
    };
    // A task of its own: when the operator hangs up, what was begun is still brought to an end.
    let task = actix_web::rt::spawn(enrollment.enroll(asked));
    let enrolled = match tokio::time::timeout(OPERATOR_LIMIT, task).await {
        Ok(Ok(result)) => result.map_err(|error| refuse(&error))?,
        Ok(Err(error)) => return Err(refuse(&error.into())),
        Err(_) => return Err(refuse(&AttemptError::TooSlow)),
    };
    tracing::info!(node_id = enrolled.node_id, %node_ip, operator = %request::peer(request), "registered");
    Ok(HttpResponse::Ok().json(EnrollResponse {
        status: "enrolled".into(),
        node_id: enrolled.node_id,
        wg_ip: enrolled.wg_ip.to_string(),
    }))
}

/// How far the recovery key is that was asked for with this invite, which is used up by then. A command asks here before,
/// too: a gateway that does not know this path would enroll without one.
pub async fn recovery(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let digest = token::digest(&invite(&request, b"")?);
    let asked = digest.clone();
    if let Some(handout) = enrollment.store(move |enrollment| enrollment.recovery_key(&asked)).await? {
        return Ok(HttpResponse::Ok().json(handout));
    }
    match registry.store(move |registry| registry.check_invite(&digest, now())).await? {
        Ok(()) | Err(Unusable::Used | Unusable::Reserved) => {
            let needed = enrollment.store(Enrollment::needs_recovery).await?;
            let handout =
                RecoveryHandout { state: RecoveryState::NotRequested, needed, ..Default::default() };
            Ok(HttpResponse::Ok().json(handout))
        }
        Err(why @ (Unusable::Unknown | Unusable::Expired)) => Err(unusable(&request, why)),
    }
}

/// What the owner's wallet must sign before a node can be enrolled with this invite.
pub async fn place(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let digest = token::digest(&invite(&request, b"")?);
    let asked = digest.clone();
    if let Err(why) = registry.store(move |registry| registry.check_invite(&asked, now())).await? {
        return Err(unusable(&request, why));
    }
    let place = enrollment.blocking(move |enrollment| enrollment.place(&digest)).await;
    Ok(HttpResponse::Ok().json(PlaceAnswer { place: place.map_err(|error| refuse(&error))? }))
}

fn unusable(request: &HttpRequest, why: Unusable) -> ApiError {
    let error = access::unauthorized(why.to_string());
    match why {
        Unusable::Unknown => access::wrong_credential(request, error),
        Unusable::Used | Unusable::Expired | Unusable::Reserved => error,
    }
}

/// The invite token of header or body; both must agree when both are there.
fn invite(request: &HttpRequest, body: &[u8]) -> Result<Redacted, ApiError> {
    let header = access::bearer(request);
    let in_body = serde_json::from_slice::<BodyToken>(body).unwrap_or_default().token;
    match (header, in_body) {
        (Some(header), Some(in_body)) => {
            if !bool::from(header.expose().as_bytes().ct_eq(in_body.expose().as_bytes())) {
                return Err(access::unauthorized("the token in the body is not the one in the header"));
            }
            Ok(header)
        }
        (Some(token), None) | (None, Some(token)) => Ok(token),
        (None, None) => Err(access::unauthorized("this call needs an invite token as bearer token")),
    }
}

fn node_ip(text: &str) -> Result<Ipv4Addr, ApiError> {
    let address: Ipv4Addr =
        text.parse().map_err(|_| ApiError::bad_request("node_ip is not an IPv4 address"))?;
    if address.is_unspecified() || address.is_multicast() || address.is_broadcast() {
        return Err(ApiError::bad_request(format!("node_ip {address} is not the address of a host")));
    }
    Ok(address)
}

pub(super) fn refuse(error: &AttemptError) -> ApiError {
    let status = match error {
        AttemptError::Invite(_) => StatusCode::UNAUTHORIZED,
        AttemptError::UnknownCode => StatusCode::NOT_FOUND,
        AttemptError::Busy
        | AttemptError::NotAdopted
        | AttemptError::Rotating
        | AttemptError::TooFewGuardians { .. }
        | AttemptError::NoRecoveryFile { .. }
        | AttemptError::KeyTaken(_)
        | AttemptError::OtherKey
        | AttemptError::NoAdmission
        | AttemptError::OtherPlace(_)
        | AttemptError::NoOwner
        | AttemptError::NotFinalized(_)
        | AttemptError::ForeignInvite
        | AttemptError::OtherMachine
        | AttemptError::NotReserved(_)
        | AttemptError::Conflict => StatusCode::CONFLICT,
        AttemptError::NoMesh | AttemptError::Exhausted(_) | AttemptError::Mesh(_) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        AttemptError::Refused(_) | AttemptError::NodeLeft => StatusCode::BAD_GATEWAY,
        AttemptError::NoAnswer | AttemptError::TooSlow => StatusCode::GATEWAY_TIMEOUT,
        AttemptError::Store(error) => return ApiError::of_store(error),
        AttemptError::Random(_) | AttemptError::Lost(_) => {
            return ApiError::internal(error);
        }
    };
    tracing::info!(%error, "enrollment refused");
    ApiError::new(status, error.to_string())
}

pub async fn socket(
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let peer = request.peer_addr().ok_or_else(|| ApiError::bad_request("this connection has no address"))?;
    let (response, session, messages) = actix_ws::handle(&request, payload)
        .map_err(|error| ApiError::bad_request(format!("this path takes a WebSocket: {error}")))?;
    actix_web::rt::spawn(enrollment_socket::serve(enrollment.into_inner(), peer, session, messages));
    Ok(response)
}
