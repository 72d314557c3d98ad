//! Backups of everything, and their restore. Long work answers with a stream of `orama_backup::frames`.

use std::convert::Infallible;
use std::io::{Error, ErrorKind, Read};
use std::time::Duration;

use actix_web::web::{Bytes, Data, Payload};
use actix_web::{HttpRequest, HttpResponse};
use futures_util::StreamExt as _;
use orama_backup::frames::Frame;
use orama_backup::pins::Pin;
use orama_config::statement::Authority;
use orama_protocol::agent::CommandResponse;
use orama_protocol::backup::{BackupStatus, BackupStatusWithServices, RestoreRequest, SwitchRequest};
use orama_protocol::errors::ErrorCode;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::mpsc::{self, Receiver};
use tokio::time::timeout;

use crate::api::{ApiError, request};
use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::config::Config;
use crate::controllers::backup::{BackupJobs, IDLE_LIMIT, relay_move};
use crate::controllers::statements::Statements;
use crate::registry::{Blocking as _, Registry};

/// An empty frame after this much silence keeps proxies from closing the connection.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Pieces of an upload that wait for the service, each of at most a few hundred KiB.
const QUEUE: usize = 4;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PartQuery {
    /// Of the statement that began the restore.
    challenge: String,
    /// The part's name. The body is its plaintext.
    part: String,
    /// The body is the content of this pin instead.
    cid: Option<String>,
    #[serde(default)]
    direct: bool,
}

fn failed(error: Error) -> ApiError {
    if let Some(error @ SqlError::Unavailable { .. }) = error.get_ref().and_then(|inner| inner.downcast_ref())
    {
        return ApiError::of_store(error);
    }
    let code = match error.kind() {
        ErrorKind::InvalidInput | ErrorKind::InvalidData => ErrorCode::BadRequest,
        ErrorKind::WouldBlock => ErrorCode::Unavailable,
        _ => ErrorCode::Conflict,
    };
    ApiError::coded(code, orama_failure::chain(&error))
}

fn done(status: &str) -> HttpResponse {
    HttpResponse::Ok().json(CommandResponse { status: status.into() })
}

fn stream(frames: Receiver<Frame>) -> HttpResponse {
    let body = futures_util::stream::unfold(frames, async |mut frames| {
        let frame =
            timeout(HEARTBEAT, frames.recv()).await.unwrap_or(Some(Frame::Progress(String::new())))?;
        Some((Ok::<_, Infallible>(Bytes::from(frame.encode())), frames))
    });
    HttpResponse::Ok().content_type("application/octet-stream").streaming(body)
}

pub async fn status(
    _: request::NoQuery,
    jobs: Data<BackupJobs>,
    statements: Data<Statements>,
) -> Result<HttpResponse, ApiError> {
    let (status, services) = jobs.store(|jobs| Ok::<_, SqlError>((jobs.status()?, jobs.saved()?))).await?;
    let authority = match statements.store(Statements::authority).await {
        // The restore that repairs an unreadable owner begins here.
        Err(SqlError::Failed(_)) => Authority::Nobody,
        authority => authority?,
    };
    let statement_cluster = authority.cluster().unwrap_or("external").into();
    let owner = authority.wallet().map(|owner| owner.to_string());
    let successions = authority.current().and_then(|owner| owner.successions()).map(str::to_owned);
    let status = BackupStatus { statement_cluster, owner, successions, ..status };
    Ok(HttpResponse::Ok().json(BackupStatusWithServices::new(status, services)))
}

pub async fn list(_: request::NoQuery, jobs: Data<BackupJobs>) -> Result<HttpResponse, ApiError> {
    Ok(HttpResponse::Ok().json(jobs.list().await.map_err(failed)?))
}

pub async fn create(
    _: request::NoQuery,
    jobs: Data<BackupJobs>,
    agents: Data<Agents>,
    payload: Payload,
) -> Result<HttpResponse, ApiError> {
    let asked = request::json(&request::body(payload).await?)?;
    Ok(stream(jobs.create(&agents, asked).await.map_err(failed)?))
}

pub async fn relay(
    _: request::NoQuery,
    (registry, config): (Data<Registry>, Data<Config>),
    agents: Data<Agents>,
    payload: Payload,
) -> Result<HttpResponse, ApiError> {
    let asked = request::json(&request::body(payload).await?)?;
    Ok(stream(relay_move(&registry.limited(), &config, &agents, asked).await.map_err(failed)?))
}

pub async fn begin(
    _: request::NoQuery,
    jobs: Data<BackupJobs>,
    statements: Data<Statements>,
    agents: Data<Agents>,
    payload: Payload,
) -> Result<HttpResponse, ApiError> {
    let RestoreRequest { statement } = request::json(&request::body(payload).await?)?;
    statements.store(Statements::authority).await?.verify(&statement).map_err(|refusal| {
        let code = ErrorCode::of_statement(refusal.status()).unwrap_or(ErrorCode::StatementRejected);
        ApiError::coded(code, format!("cannot accept the statement: {refusal}"))
    })?;
    let order = orama_config::statement::body(&statement)
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    jobs.begin(&agents, order).await.map_err(failed)?;
    Ok(done("staging"))
}

/// A request's body, for a thread. None marks its end, so that a broken connection is not mistaken for it.
struct Upload {
    pieces: Receiver<Option<Bytes>>,
    piece: Option<Bytes>,
}

impl Read for Upload {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        while self.piece.as_ref().is_some_and(Bytes::is_empty) {
            self.piece =
                self.pieces.blocking_recv().ok_or_else(|| Error::other("the upload was interrupted"))?;
        }
        let Some(piece) = &mut self.piece else { return Ok(0) };
        (&piece.split_to(into.len().min(piece.len()))[..]).read(into)
    }
}

pub async fn stage(
    request: HttpRequest,
    jobs: Data<BackupJobs>,
    mut payload: Payload,
) -> Result<HttpResponse, ApiError> {
    let PartQuery { challenge, part, cid, direct } = request::query(&request)?;
    let (sender, pieces) = mpsc::channel(QUEUE);
    let pin = cid.map(|cid| Pin { cid, direct, ..Pin::default() });
    let staged =
        jobs.stage(&challenge, (part, pin), Upload { pieces, piece: Some(Bytes::new()) }).map_err(failed);
    // Read to the end even after a failure: a client that is still sending would not see the reason.
    loop {
        match timeout(IDLE_LIMIT, payload.next()).await {
            Ok(Some(Ok(piece))) => drop(sender.send(Some(piece)).await),
            Ok(None) => break drop(sender.send(None).await),
            Ok(Some(Err(_))) | Err(_) => break,
        }
    }
    drop(sender);
    staged?.await.map_err(failed)?;
    Ok(done("staged"))
}

pub async fn switch(
    _: request::NoQuery,
    jobs: Data<BackupJobs>,
    payload: Payload,
) -> Result<HttpResponse, ApiError> {
    let SwitchRequest { challenge } = request::json(&request::body(payload).await?)?;
    Ok(stream(jobs.switch(&challenge).map_err(failed)?))
}

pub async fn cancel(
    _: request::NoQuery,
    jobs: Data<BackupJobs>,
    agents: Data<Agents>,
    payload: Payload,
) -> Result<HttpResponse, ApiError> {
    request::json::<serde_json::Map<_, _>>(&request::body(payload).await?)?;
    jobs.cancel(&agents).await.map_err(failed)?;
    Ok(done("cancelled"))
}
