//! Lets an operator claim a node whose image and seeds name neither an owner nor a gateway. The node listens
//! on port 9999 until a client proves that it knows the code on the console. Nothing else runs yet, so the
//! rest of the agent sees one owner for the whole boot.

use std::net::SocketAddr;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::middleware::from_fn;
use actix_web::{App, HttpResponse, web};
use orama_actors::enroll::code::registration_code;
use orama_actors::shared::ports::Console;
use orama_failure::chain as describe;
use orama_http::{BLOCKING_THREADS, Connections, Terms};
use orama_protocol::claim::{CLAIM_PATH, Claim};
use orama_protocol::errors::{ErrorCode, ErrorResponse};
use orama_wallet::Address;
use subtle::ConstantTimeEq;
use tokio::sync::watch;

use crate::platform::Failure;

const CONNECTIONS_MAX: usize = 32;
const BODY_LIMIT_BYTES: usize = 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the code is printed again. A provider's console often shows only what was printed
/// after it was opened.
const SHOW_EVERY: Duration = Duration::from_secs(60);
const UNCLAIMED: &str =
    "this node has no owner yet: run `orama node enroll` with --console-code and the code on its console";

struct Claims {
    code: String,
    owner: watch::Sender<Option<Address>>,
}

/// Waits for a valid claim, and returns the owner. The port is free again when this returns.
pub async fn wait(listen: SocketAddr, console: &dyn Console) -> Result<Address, Failure> {
    let random = || registration_code().map_err(|error| format!("cannot make a console code: {error}"));
    let code = random()? + &random()?;
    let shown = [0, 4, 8, 12].map(|at| &code[at..at + 4]).join("-");
    let (owner, mut claimed) = watch::channel(None);
    let claims = web::Data::new(Claims { code, owner });
    let listener = orama_http::listen(listen)?;
    let port = listener.local_addr()?.port();
    let connections = Connections::new(CONNECTIONS_MAX);
    let terms = Terms { connections, tls: None, signals: false, blocking_threads: BLOCKING_THREADS };
    let server = orama_http::serve(listener, terms, move || {
        App::new()
            .wrap(from_fn(orama_http::hold_body))
            .app_data(claims.clone())
            .route(CLAIM_PATH, web::post().to(claim))
            .default_service(web::to(async || refuse(ErrorCode::Unclaimed, UNCLAIMED)))
    })?;
    let (handle, serving) = (server.handle(), orama_runtime::spawn("claim-server", server));
    let owner = loop {
        console.secret_line(&format!(
            "no owner yet (port {port}): `orama node enroll` asks for the console code {shown}"
        ));
        if let Ok(changed) = tokio::time::timeout(SHOW_EVERY, claimed.changed()).await {
            changed?;
            if let Some(owner) = *claimed.borrow() {
                break owner;
            }
        }
    };
    handle.stop(true).await;
    serving.await??;
    Ok(owner)
}

async fn claim(claims: web::Data<Claims>, body: web::Payload) -> HttpResponse {
    let read = tokio::time::timeout(BODY_TIMEOUT, body.to_bytes_limited(BODY_LIMIT_BYTES)).await;
    let Ok(Ok(Ok(bytes))) = read else {
        return refuse(ErrorCode::BadRequest, &format!("a claim has at most {BODY_LIMIT_BYTES} bytes"));
    };
    let Ok(claim) = serde_json::from_slice::<Claim>(&bytes) else {
        return refuse(ErrorCode::BadRequest, "a claim is a JSON object with `owner` and `proof`");
    };
    let owner: Address = match claim.owner.parse() {
        Ok(owner) => owner,
        Err(error) => return refuse(ErrorCode::BadRequest, &describe(&error)),
    };
    let expected = Claim::new(claim.owner, &claims.code);
    if !bool::from(expected.proof.as_bytes().ct_eq(claim.proof.as_bytes())) {
        return refuse(ErrorCode::Unauthorized, "that is not the code on this node's console");
    }
    claims.owner.send_if_modified(|known| known.is_none() && known.replace(owner).is_none());
    if *claims.owner.borrow() != Some(owner) {
        return refuse(ErrorCode::Conflict, "this node has just been given another owner");
    }
    HttpResponse::Ok().force_close().json(serde_json::json!({ "status": "ok" }))
}

fn refuse(code: ErrorCode, text: &str) -> HttpResponse {
    let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    HttpResponse::build(status).force_close().json(ErrorResponse::new(code, text))
}
