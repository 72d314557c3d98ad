//! One TCP connection of `orama connect`, as two requests that each stream one direction. So it passes the same proxies,
//! checks of the role and audit as any command.
//!
//! Every gateway on the way cuts a response that is not read. A caller whose own client may pause therefore names
//! a window, which it can always read, and reports in further requests how much it has delivered.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use futures_util::future::select;
use futures_util::{StreamExt as _, stream};
use orama_backup::frames::Frame;
use orama_protocol::errors::ErrorCode;
use orama_protocol::gateway::OperatorRole;
use orama_protocol::services::{CONNECT_WINDOW_HEADER, ConnectRequest, Connected, Delivered, WINDOW_FULL};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{oneshot, watch};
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
/// A frame without data, by which both ends see that the other is there.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
const CHECK_CREDENTIAL_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Tunnels {
    /// By id.
    open: RefCell<BTreeMap<String, Tunnel>>,
}

struct Tunnel {
    operator: String,
    /// It is here until a request takes it.
    input: Option<Input>,
    delivered_bytes: watch::Sender<u64>,
}

impl Tunnels {
    /// Returns `None` unless the tunnel exists, and was opened with the credential of this request.
    fn with_own<T>(&self, asked: &HttpRequest, id: &str, work: impl FnOnce(&mut Tunnel) -> T) -> Option<T> {
        self.open
            .borrow_mut()
            .get_mut(id)
            .filter(|tunnel| tunnel.operator == access::operator(asked))
            .map(work)
    }
}

struct Input {
    to_service: OwnedWriteHalf,
    ended: oneshot::Receiver<()>,
}

/// Dropping it closes the input too.
struct Output {
    tunnels: web::Data<Tunnels>,
    id: String,
    from_service: OwnedReadHalf,
    window: Window,
    /// The probe of the service's node looks at this copy of the socket.
    _watched: Arc<OwnedFd>,
    _end: oneshot::Sender<()>,
}

/// Limits how far the output may be ahead of the client.
struct Window {
    size_bytes: u64,
    sent_bytes: u64,
    delivered_bytes: watch::Receiver<u64>,
}

impl Window {
    fn room(&self) -> u64 {
        self.delivered_bytes.borrow().saturating_add(self.size_bytes).saturating_sub(self.sent_bytes)
    }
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
    let ConnectRequest { service, port, node_id, .. } = request::json(&request::body(payload).await?)?;
    check_name(&service)?;
    let window_bytes = window_bytes(&asked)?;
    let Instance { stream: socket, address, lost } =
        services.open((&service, node_id.as_deref()), port, |_| Some(BUFFER_BYTES)).await.map_err(refused)?;
    if tunnels.open.borrow().len() >= TUNNELS_MAX {
        let message = format!("{TUNNELS_MAX} connections to services are open already");
        return Err(ApiError::coded(ErrorCode::TooManyRequests, message));
    }
    let id = token::generate().map_err(|error| ApiError::internal(&error))?.expose().to_owned();
    let mut connected = Connected::new(id.clone(), *address.ip(), address.port());
    connected.window_bytes = window_bytes;
    let first = Frame::Begin(json!(connected).to_string());
    let _watched = Arc::new(socket.as_fd().try_clone_to_owned().map_err(|error| ApiError::internal(&error))?);
    services.count_traffic_as_answers(*address.ip(), &_watched);
    let ((from_service, to_service), (_end, ended)) = (socket.into_split(), oneshot::channel());
    let (delivered_bytes, reported) = watch::channel(0);
    let input = Some(Input { to_service, ended });
    let tunnel = Tunnel { operator: access::operator(&asked), input, delivered_bytes };
    tunnels.open.borrow_mut().insert(id.clone(), tunnel);
    let window =
        Window { size_bytes: window_bytes.unwrap_or(u64::MAX), sent_bytes: 0, delivered_bytes: reported };
    let output =
        stream::unfold(Some(Output { tunnels, id, from_service, window, _watched, _end }), next_frame);
    let frames = stream::iter([first]).chain(output).take_until(select(lost, Box::pin(withdrawn(asked))));
    let body = frames.map(|frame| Ok::<_, Infallible>(web::Bytes::from(frame.encode())));
    Ok(HttpResponse::Ok().content_type("application/octet-stream").streaming(body))
}

fn window_bytes(asked: &HttpRequest) -> Result<Option<u64>, ApiError> {
    let Some(value) = asked.headers().get(CONNECT_WINDOW_HEADER) else { return Ok(None) };
    let bytes = value.to_str().ok().and_then(|text| text.parse().ok()).filter(|bytes| *bytes > 0);
    bytes
        .map(Some)
        .ok_or_else(|| ApiError::bad_request(format!("{CONNECT_WINDOW_HEADER} must be a number above 0")))
}

fn refused(error: OpenError) -> ApiError {
    let code = match error {
        OpenError::Unknown | OpenError::Nowhere | OpenError::NotThere => ErrorCode::UnknownService,
        OpenError::NoPort => ErrorCode::Conflict,
        OpenError::OtherPort(_) => ErrorCode::BadRequest,
        OpenError::Unhealthy | OpenError::NoServingCopy => ErrorCode::Unavailable,
    };
    ApiError::coded(code, error.to_string())
}

async fn next_frame(output: Option<Output>) -> Option<(Frame, Option<Output>)> {
    let (mut output, mut data) = (output?, Vec::<u8>::with_capacity(FRAME_BYTES));
    let read = timeout(HEARTBEAT_EVERY, async {
        while output.window.room() == 0 {
            output.window.delivered_bytes.changed().await.map_err(std::io::Error::other)?;
        }
        (&mut output.from_service).take(output.window.room()).read_buf(&mut data).await
    });
    let read = read.await;
    output.window.sent_bytes += data.len() as u64;
    Some(match read {
        Err(_) if output.window.room() == 0 => (Frame::Progress(WINDOW_FULL.into()), Some(output)),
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
    let InputQuery { id } = request::query(&asked)?;
    let Input { mut to_service, ended } = tunnels
        .with_own(&asked, &id, |tunnel| tunnel.input.take())
        .flatten()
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

pub async fn delivered(
    _: request::NoQuery,
    tunnels: web::Data<Tunnels>,
    asked: HttpRequest,
    payload: web::Payload,
) -> Result<HttpResponse, ApiError> {
    let Delivered { id, bytes, .. } = request::json(&request::body(payload).await?)?;
    // A report that was delayed must not take back a later one.
    tunnels
        .with_own(&asked, &id, |tunnel| {
            tunnel.delivered_bytes.send_modify(|known| *known = bytes.max(*known))
        })
        .ok_or_else(|| ApiError::coded(ErrorCode::NotFound, "no such connection is open"))?;
    Ok(HttpResponse::Ok().json(json!({})))
}
