//! One TCP connection of `orama connect`, as two requests that each stream one direction. So it passes the same proxies,
//! checks of the role and audit as any command.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use futures_util::future::select;
use futures_util::{StreamExt as _, stream};
use orama_backup::frames::Frame;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::OperatorRole;
use orama_protocol::services::{ConnectRequest, Connected};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::operator::check_name;
use super::{ApiError, access, request};
use crate::controllers::services::{Instance, OpenError, Services};
use crate::token;

/// Each takes two connections, of the 128 that a worker forwards.
const TUNNELS_MAX: usize = 48;
/// The size of a connection's socket buffers, which count as the gateway's memory.
const BUFFER_BYTES: u32 = 256 * 1024;
const FRAME_BYTES: usize = 32 * 1024;
/// An empty frame, by which both ends see that the other is there.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
const CHECK_CREDENTIAL_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Tunnels {
    /// By id, each with its input until a request takes it.
    open: RefCell<BTreeMap<String, Option<Input>>>,
}

struct Input {
    operator: String,
    to_service: OwnedWriteHalf,
    ended: oneshot::Receiver<()>,
}

/// Dropping it closes the input too.
struct Output {
    tunnels: web::Data<Tunnels>,
    id: String,
    from_service: OwnedReadHalf,
    _end: oneshot::Sender<()>,
}

impl Drop for Output {
    fn drop(&mut self) {
        self.tunnels.open.borrow_mut().remove(&self.id);
    }
}

pub async fn open(
    _: request::NoQuery,
    services: web::Data<Services>,
    tunnels: web::Data<Tunnels>,
    asked: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let ConnectRequest { service, port, .. } = request::json(&request::body(payload).await?)?;
    check_name(&service)?;
    let Instance { stream: socket, address, lost } =
        services.open(&service, port, |_| Some(BUFFER_BYTES)).await.map_err(refused)?;
    if tunnels.open.borrow().len() >= TUNNELS_MAX {
        let message = format!("{TUNNELS_MAX} connections to services are open already");
        return Err(ApiError::coded(ErrorCode::TooManyRequests, message));
    }
    let id = token::generate().map_err(|error| ApiError::internal(&error))?.expose().to_owned();
    let first = Frame::Begin(json!(Connected::new(id.clone(), *address.ip(), address.port())).to_string());
    let ((from_service, to_service), (_end, ended)) = (socket.into_split(), oneshot::channel());
    let input = Input { operator: access::operator(&asked), to_service, ended };
    tunnels.open.borrow_mut().insert(id.clone(), Some(input));
    let output = stream::unfold(Some(Output { tunnels, id, from_service, _end }), next_frame);
    let frames = stream::iter([first]).chain(output).take_until(select(lost, Box::pin(withdrawn(asked))));
    let body = frames.map(|frame| Ok::<_, Infallible>(web::Bytes::from(frame.encode())));
    Ok(HttpResponse::Ok().content_type("application/octet-stream").streaming(body))
}

fn refused(error: OpenError) -> ApiError {
    let code = match error {
        OpenError::Unknown | OpenError::Nowhere => ErrorCode::UnknownService,
        OpenError::NoPort => ErrorCode::Conflict,
        OpenError::OtherPort(_) => ErrorCode::BadRequest,
        OpenError::Unhealthy => ErrorCode::Unavailable,
    };
    ApiError::coded(code, error.to_string())
}

async fn next_frame(output: Option<Output>) -> Option<(Frame, Option<Output>)> {
    let (mut output, mut data) = (output?, Vec::<u8>::with_capacity(FRAME_BYTES));
    let read = timeout(HEARTBEAT_EVERY, output.from_service.read_buf(&mut data)).await;
    Some(match read {
        Err(_) => (Frame::Progress(String::new()), Some(output)),
        Ok(Ok(0)) => (Frame::Done(b"{}".to_vec()), None),
        Ok(Ok(_)) => (Frame::Data(data), Some(output)),
        Ok(Err(error)) => (Frame::Failed(error.to_string()), None),
    })
}

/// Returns when the request's credential no longer has the role. An outage of the registry ends no connection.
async fn withdrawn(asked: HttpRequest) {
    loop {
        sleep(CHECK_CREDENTIAL_EVERY).await;
        let operator = access::identify(&asked, access::bearer(&asked)).await;
        let permitted = operator.and_then(|operator| access::permit(&operator, OperatorRole::Own));
        if permitted.is_err_and(|error| error.status.is_client_error()) {
            return;
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InputQuery {
    /// From the first frame of the connection.
    id: String,
}

pub async fn input(
    tunnels: web::Data<Tunnels>,
    asked: HttpRequest,
    mut payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let (InputQuery { id }, operator) = (request::query(&asked)?, access::operator(&asked));
    let input =
        tunnels.open.borrow_mut().get_mut(&id).and_then(|it| it.take_if(|it| it.operator == operator));
    let Input { mut to_service, ended, .. } = input
        .ok_or_else(|| ApiError::coded(ErrorCode::NotFound, "no such connection waits for its input"))?;
    let copy = async {
        while let Some(Ok(chunk)) = payload.next().await {
            to_service.write_all(&chunk).await?;
        }
        to_service.shutdown().await
    };
    // If the service has closed the connection, its output says so.
    tokio::select! {
        _or_closed = copy => {}
        _closed = ended => {}
        // The output checks only while its client reads. This also keeps the connection protected from eviction.
        () = withdrawn(asked) => {}
    }
    Ok(HttpResponse::Ok().json(json!({})))
}
