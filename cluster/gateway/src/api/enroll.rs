//! `POST /v1/node/enroll` by the operator and `GET /v1/node/enroll/socket` by the node.

use std::net::Ipv4Addr;
use std::num::NonZeroU16;
use std::sync::Arc;

use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::enroll::{Admission, EnrollResponse, PlaceAnswer};
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::INVITE_ID_CHARS;
use orama_protocol::invite::SEALED_KEY_LIMIT_CHARS;
use orama_protocol::recovery::{RecoveryEscrow, RecoveryHandout, RecoveryReceipt, RecoveryRequest};
use orama_protocol::retry::{KEY_HEADER, OUTAGE_LIMIT};
use orama_protocol::states::RecoveryState;
use orama_protocol::{Redacted, empty_is_absent};
use serde::Deserialize;
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use super::{ApiError, access, audit, request};
use crate::clock::now;
use crate::controllers::enrollment::code::well_formed_code;
use crate::controllers::enrollment::{
    ATTEMPT_LIMIT, AttemptError, Enrollment, attempt, socket as enrollment_socket,
};
use crate::registry::invite::Unusable;
use crate::registry::{Blocking as _, Registry};
use crate::token;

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
    #[serde(default)]
    escrow: Option<RecoveryEscrow>,
    /// The UDP port at `node_ip` that a router forwards to the node. Default: the port that the node listens on.
    #[serde(default)]
    wireguard_port: Option<NonZeroU16>,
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
    let began = Instant::now();
    let bytes = request::body(payload).await?;
    let invite = invite(&request, &bytes)?;
    let digest = token::digest(&invite);
    let asked = digest.clone();
    let spent = registry.store(move |registry| registry.resumable_invite(&asked, now())).await?;
    if spent.map_err(|why| unusable(&request, why))?.is_some_and(|(_, node)| node.confirmed_at.is_some()) {
        if !request.headers().contains_key(KEY_HEADER) {
            return Err(unusable(&request, Unusable::Used));
        }
        // A repeat changes nothing, and a used invite must not fill the audit log.
        return carry_out(enrollment.into_inner(), &request, digest, &bytes, began).await;
    }

    let who = format!("invite {digest:.INVITE_ID_CHARS$}");
    let order = audit::begin(&request, who, audit::summary(request.path(), &bytes)).await?;
    audit::finish(order, carry_out(enrollment.into_inner(), &request, digest, &bytes, began).await).await
}

async fn carry_out(
    enrollment: Arc<Enrollment>,
    request: &HttpRequest,
    digest: String,
    bytes: &[u8],
    began: Instant,
) -> Result<HttpResponse, ApiError> {
    let mut body: Body = request::json(bytes)?;
    // People type it.
    body.code.make_ascii_uppercase();
    let node_ip = node_ip(&body.node_ip)?;
    if !well_formed_code(&body.code) {
        return Err(ApiError::bad_request("code is not 8 characters of Crockford base32"));
    }
    let is_hex =
        |text: &str, limit| (1..=limit).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_hexdigit());
    if let Some(escrow) = &body.escrow
        && !(is_hex(&escrow.sealed_operator_key, SEALED_KEY_LIMIT_CHARS)
            && is_hex(&escrow.receipt_digest, 64))
    {
        return Err(ApiError::bad_request("escrow does not hold a sealed key and a digest in hex"));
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
    let repeats = request.headers().contains_key(KEY_HEADER);
    let deadline = began + if repeats { ATTEMPT_LIMIT + OUTAGE_LIMIT } else { ATTEMPT_LIMIT };
    // A task of its own: when the operator hangs up, what was begun is still brought to an end.
    let attempt = enrollment.enroll(asked, body.escrow, body.wireguard_port.map(u16::from), deadline);
    let task = orama_runtime::spawn("enrollment", attempt);
    let enrolled = task.await.unwrap_or_else(|error| Err(error.into())).map_err(|error| match error {
        // After a 404 the client waits for the node to reconnect.
        AttemptError::NodeLeft if repeats => {
            ApiError::coded(ErrorCode::UnknownRegistrationCode, error.to_string())
        }
        error => refuse(&error),
    })?;
    tracing::info!(node_id = enrolled.node_id, %node_ip, operator = %request::peer(request), "registered");
    Ok(HttpResponse::Ok().json(EnrollResponse {
        status: "enrolled".into(),
        node_id: enrolled.node_id,
        wg_ip: enrolled.wg_ip.to_string(),
    }))
}

/// How far the enrollment with this invite is, and its recovery key. The CLI also asks before it
/// enrolls, to learn whether the node needs a recovery file.
pub async fn recovery(
    _: request::NoQuery,
    registry: web::Data<Registry>,
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
) -> Result<HttpResponse, ApiError> {
    let digest = token::digest(&invite(&request, b"")?);
    let asked = digest.clone();
    if let Some(state) = enrollment.store(move |enrollment| enrollment.state(&asked)).await? {
        return Ok(HttpResponse::Ok().json(state));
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

/// The recovery file of this invite's node is on the operator's disk.
pub async fn receipt(
    _: request::NoQuery,
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let invite = token::digest(&invite(&request, b"")?);
    let receipt: RecoveryReceipt = request::json(&request::body(payload).await?).unwrap_or_default();
    let digest = token::digest(&Redacted::new(receipt.receipt.clone()));
    if enrollment.store(move |enrollment| enrollment.take_receipt(&invite, &digest)).await? {
        return Ok(HttpResponse::Ok().json(receipt));
    }
    let error = access::unauthorized("this is not the receipt of an enrollment with this invite token");
    Err(access::wrong_credential(&request, error))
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
    if let Err(why) = registry.store(move |registry| registry.resumable_invite(&asked, now())).await? {
        return Err(unusable(&request, why));
    }
    let _lock = enrollment.lock_invite(&digest).await;
    let place = enrollment.blocking(move |enrollment| enrollment.place(&digest)).await;
    Ok(HttpResponse::Ok().json(PlaceAnswer { place: place.map_err(|error| refuse(&error))? }))
}

fn invite_code(why: Unusable) -> ErrorCode {
    match why {
        Unusable::Unknown | Unusable::Used | Unusable::Expired => ErrorCode::InviteUnusable,
        Unusable::Reserved => ErrorCode::InviteInUse,
    }
}

fn unusable(request: &HttpRequest, why: Unusable) -> ApiError {
    let error = ApiError::coded(invite_code(why), why.to_string());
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
    let code = match error {
        AttemptError::Invite(why) => invite_code(*why),
        AttemptError::UnknownCode => ErrorCode::UnknownRegistrationCode,
        AttemptError::NotFinalized(_) => ErrorCode::NotFinalized,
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
        | AttemptError::ForeignInvite
        | AttemptError::OtherMachine
        | AttemptError::NotReserved(_)
        | AttemptError::Conflict => ErrorCode::Conflict,
        AttemptError::NoMesh | AttemptError::Exhausted(_) | AttemptError::Mesh(_) => ErrorCode::Unavailable,
        AttemptError::Refused(code, _) => *code,
        AttemptError::NodeLeft => ErrorCode::NodeUnreachable,
        AttemptError::NoAnswer => ErrorCode::NodeTimeout,
        AttemptError::TooSlow => return ApiError::unavailable(error.to_string()),
        AttemptError::Store(error) => return ApiError::of_store(error),
        AttemptError::Random(_) | AttemptError::Lost(_) => {
            return ApiError::internal(error);
        }
    };
    tracing::info!(%error, "enrollment refused");
    ApiError::coded(code, error.to_string())
}

pub async fn socket(
    enrollment: web::Data<Enrollment>,
    request: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let peer = request.peer_addr().ok_or_else(|| ApiError::bad_request("this connection has no address"))?;
    let (response, session, messages) = actix_ws::handle(&request, payload)
        .map_err(|error| ApiError::bad_request(format!("this path takes a WebSocket: {error}")))?;
    let credential = access::bearer(&request).as_ref().map(token::digest).unwrap_or_default();
    orama_runtime::spawn(
        "enrollment-socket",
        enrollment_socket::serve(enrollment.into_inner(), (peer, credential), session, messages),
    );
    Ok(response)
}
