//! The owner's paths: the sealed key of a cluster's first node, challenges, and the key that the owner brings back. All ask
//! for the bearer token as all others do; the key also for the owner's signature, which the unlock actor checks.

use std::time::Duration;

use actix_web::http::ConnectionType;
use actix_web::rt::time::timeout;
use actix_web::{HttpResponse, web};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use orama_actors::supervise::Unavailable;
use orama_actors::unlock::{
    CosignedUnlock, GetChallenge, GetGenesisKey, GetRecoveryKey, OwnerRejection, OwnerUnlock,
};
use orama_keyshare::VolumeKey;
use orama_protocol::genesis::UnlockRequest;
use orama_wallet::statement::UnlockKind;
use zeroize::Zeroizing;

use super::{Node, ok, refuse, unavailable};

/// Bytes of a volume key.
const KEY_BYTES: usize = 32;
/// Largest unlock request, bytes; a real one has about 350.
const UNLOCK_LIMIT_BYTES: usize = 4096;
/// How long it may take.
const UNLOCK_LIMIT: Duration = Duration::from_secs(5);

pub async fn unlock(node: web::Data<Node>, body: web::Payload) -> HttpResponse {
    let mut response = match read(body).await.and_then(|request| message(&request)) {
        Ok(message) => {
            respond(node.registry.unlock.ask(message).await.map(|it| it.map(|()| ok("unlocking"))))
        }
        Err((status, why)) => refuse(status, why),
    };
    // The key still stands in the connection's buffer, which is overwritten when it is freed (`pid1::memory`).
    response.head_mut().set_connection_type(ConnectionType::Close);
    response
}

/// Into memory that is wiped: an extractor of actix-web would leave a copy in a buffer of its own.
async fn read(mut body: web::Payload) -> Result<UnlockRequest, (u16, String)> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(UNLOCK_LIMIT_BYTES));
    let all = async {
        while let Some(chunk) = body.next().await {
            let chunk = chunk.map_err(|error| (400, format!("the body ended early: {error}")))?;
            if bytes.len() + chunk.len() > UNLOCK_LIMIT_BYTES {
                return Err((413, format!("the body is over {UNLOCK_LIMIT_BYTES} bytes")));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(())
    };
    timeout(UNLOCK_LIMIT, all).await.map_err(|_| (408, "the body did not arrive in time".to_owned()))??;
    // The error's text could repeat the key.
    serde_json::from_slice(&bytes).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        (400, format!("the body is not the JSON that this route expects, at line {line} column {column}"))
    })
}

/// Or a status and the reason.
fn message(request: &UnlockRequest) -> Result<CosignedUnlock, (u16, String)> {
    let key = STANDARD
        .decode(request.key.expose())
        .map(Zeroizing::new)
        .map_err(|error| (400, format!("key is not base64: {error}")))?;
    if key.len() != KEY_BYTES {
        return Err((400, format!("key has {} bytes instead of {KEY_BYTES}", key.len())));
    }
    let key = VolumeKey::from_slice(&key).map_err(|error| (500, error.to_string()))?;
    let kind = match request.kind.as_str() {
        "" | "genesis" => UnlockKind::Genesis,
        "recovery" => UnlockKind::Recovery,
        _ => return Err((400, "kind is neither genesis nor recovery".to_owned())),
    };
    if request.challenge.is_empty() && request.signature.is_empty() {
        return Ok(CosignedUnlock(OwnerUnlock { key, kind, answer: None }, Vec::new()));
    }
    let challenge = challenge(&request.challenge)
        .ok_or_else(|| (400, "challenge is not 64 lowercase hex digits".to_owned()))?;
    let signatures = orama_wallet::owner::split(&request.signature)
        .map_err(|error| (400, format!("signature: {error}")))?;
    let (first, others) =
        signatures.split_first().ok_or_else(|| (400, "signature: it is missing".to_owned()))?;
    Ok(CosignedUnlock(OwnerUnlock { key, kind, answer: Some((challenge, *first)) }, others.to_vec()))
}

fn challenge(text: &str) -> Option<[u8; 32]> {
    base16ct::lower::decode_vec(text).ok()?.try_into().ok()
}

pub async fn sealed_key(node: web::Data<Node>) -> HttpResponse {
    respond(node.registry.unlock.ask(GetGenesisKey).await)
}

/// For the recovery key that an operator kept.
pub async fn challenge_for_recovery(node: web::Data<Node>) -> HttpResponse {
    respond(node.registry.unlock.ask(GetChallenge).await)
}

/// The sealed key, for a recovery file.
pub async fn recovery_key(node: web::Data<Node>) -> HttpResponse {
    respond(node.registry.unlock.ask(GetRecoveryKey).await)
}

fn respond<T: serde::Serialize>(answer: Result<Result<T, OwnerRejection>, Unavailable>) -> HttpResponse {
    match answer {
        Ok(Ok(body)) => HttpResponse::Ok().json(body),
        Ok(Err(refusal)) => {
            let status = match &refusal {
                OwnerRejection::NotWaiting(_) | OwnerRejection::NoOwner => 409,
                OwnerRejection::NoAnswer | OwnerRejection::Challenge(_) | OwnerRejection::Signer(_) => 401,
                OwnerRejection::WrongKey => 403,
                OwnerRejection::TooSoon(_) => 429,
                OwnerRejection::Open(_) | OwnerRejection::Random(_) | OwnerRejection::NodeId => 500,
            };
            refuse(status, refusal.to_string())
        }
        Err(error) => unavailable(error),
    }
}
