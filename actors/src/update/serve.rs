//! The HTTP handlers that the agent serves to other nodes: the pieces and chunks of its release, and the
//! routes of other modules. Release downloads are rate-limited, so that they do not starve the services.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actix_web::body::{BodySize, MessageBody as _};
use actix_web::dev::Server;
use actix_web::{HttpRequest, HttpResponse, web};
use orama_protocol::routes::{MEMBERS, PROFILE, READINESS, SERVING, SETTINGS, STATEMENTS};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::{Store, chunks, readiness};
use crate::custody::newcomers;
use crate::shared::facts::Facts;
use crate::shared::ports::Slots;

/// The rate limit for pieces and chunks, in bytes per second, shared by all peers.
const PACE: f64 = (16 << 20) as f64;
const JSON: &str = "application/json";

/// The time at which the next piece may be sent. Waiting requests get the lock in order of arrival.
#[derive(Clone)]
struct Pace(Arc<Mutex<Instant>>);

/// Serves only what is stored in the volume. `address` must belong to the WireGuard interface.
pub fn serve(volume_root: &Path, address: Ipv4Addr) -> std::io::Result<Server> {
    listen(volume_root, address, |_| ())
}

/// Like [`serve`], but also serves the releases in the node's slots and its live state, such as readiness.
pub fn serve_node(
    volume_root: &Path,
    address: Ipv4Addr,
    facts: Facts,
    slots: Arc<dyn Slots>,
) -> std::io::Result<Server> {
    listen(volume_root, address, move |app| {
        app.app_data(web::Data::new(facts.clone()))
            .app_data(web::Data::from(Arc::clone(&slots)))
            .route(SETTINGS.path, web::get().to(settings))
            .route(PROFILE.path, web::get().to(profile))
            .configure(crate::secrets::routes)
            .configure(crate::homes::routes)
            .configure(crate::images::routes)
            .configure(crate::scheduler::routes)
            .configure(crate::shared::regressions::routes)
            .route(READINESS.path, web::get().to(services))
            .route(SERVING.path, web::get().to(serving))
            .route("/chunks/{manifest}/{index}", web::get().to(chunk));
    })
}

fn listen(
    volume_root: &Path,
    address: Ipv4Addr,
    more: impl Fn(&mut web::ServiceConfig) + Clone + Send + Sync + 'static,
) -> std::io::Result<Server> {
    let (store, pace) = (Store::at(volume_root), Pace(Arc::new(Mutex::new(Instant::now()))));
    let volume_root = web::Data::new(volume_root.to_owned());
    crate::shared::peers::serve(address, move |app| {
        app.app_data(web::Data::new(store.clone()))
            .app_data(web::Data::new(pace.clone()))
            .app_data(volume_root.clone())
            .route("/v1/latest", web::get().to(latest))
            .route("/v1/{version}", web::get().to(of_version))
            .route(MEMBERS.path, web::get().to(members))
            .route("/pieces/", web::get().to(held))
            .route("/pieces/{hash}", web::get().to(piece))
            .route(STATEMENTS.path, web::get().to(statements))
            .configure(more.clone());
    })
}

async fn latest(store: web::Data<Store>) -> HttpResponse {
    answer(store, JSON, |store| serde_json::to_vec(&store.latest()?).ok()).await
}

async fn of_version(store: web::Data<Store>, version: web::Path<String>) -> HttpResponse {
    answer(store, JSON, move |store| {
        let latest = store.latest().filter(|latest| latest.version == *version)?;
        serde_json::to_vec(&latest).ok()
    })
    .await
}

async fn members(
    request: HttpRequest,
    store: web::Data<Store>,
    volume_root: web::Data<PathBuf>,
) -> HttpResponse {
    let known = request.app_data::<web::Data<Facts>>().zip(request.query_string().strip_prefix("known="));
    if known.is_some_and(|(facts, digest)| facts.membership.machines().digest() == digest) {
        return HttpResponse::NoContent().finish();
    }
    answer(store, JSON, move |_| newcomers::kept(&volume_root).ok()).await
}

#[derive(serde::Deserialize)]
struct StatementsQuery {
    /// The digests of the caller's records.
    records: Option<String>,
}

async fn statements(
    store: web::Data<Store>,
    volume_root: web::Data<PathBuf>,
    query: web::Query<StatementsQuery>,
) -> HttpResponse {
    let list = move |_: &Store| crate::statements::for_peers(&volume_root, query.records.as_deref());
    answer(store, "text/plain", list).await
}

async fn settings(facts: web::Data<Facts>) -> HttpResponse {
    HttpResponse::Ok().json(facts.decisions.settings_in_use().progress)
}

async fn profile(facts: web::Data<Facts>, service: web::Path<String>) -> HttpResponse {
    match facts.states.profile_for_peers(&service) {
        Some(state) => HttpResponse::Ok().json(state),
        None => HttpResponse::NotFound().finish(),
    }
}

async fn services(facts: web::Data<Facts>) -> HttpResponse {
    HttpResponse::Ok().json(readiness::of(&facts))
}

async fn serving(facts: web::Data<Facts>) -> HttpResponse {
    match facts.placement.serving_record() {
        Some(record) => HttpResponse::Ok().json(record),
        None => HttpResponse::ServiceUnavailable().finish(),
    }
}

async fn held(store: web::Data<Store>) -> HttpResponse {
    let list =
        |store: &Store| Some(store.held().iter().map(|hash| format!("{hash}\n")).collect::<String>().into());
    answer(store, "text/plain", list).await
}

async fn piece(store: web::Data<Store>, pace: web::Data<Pace>, hash: web::Path<String>) -> HttpResponse {
    let Ok(hash) = hash.parse() else { return HttpResponse::NotFound().finish() };
    paced(store, &pace, move |store| store.get(&hash)).await
}

async fn chunk(
    store: web::Data<Store>,
    pace: web::Data<Pace>,
    slots: web::Data<dyn Slots>,
    path: web::Path<(String, usize)>,
) -> HttpResponse {
    let (Ok(manifest), index) = (path.0.parse(), path.1) else { return HttpResponse::NotFound().finish() };
    paced(store, &pace, move |store| chunks::read(store, slots.get_ref(), &manifest, index)).await
}

async fn paced(
    store: web::Data<Store>,
    pace: &Pace,
    find: impl FnOnce(&Store) -> Option<Vec<u8>> + Send + 'static,
) -> HttpResponse {
    let mut next = pace.0.lock().await;
    sleep_until(*next).await;
    let answer = answer(store, "application/octet-stream", find).await;
    if let BodySize::Sized(bytes) = answer.body().size() {
        *next = Instant::now() + Duration::from_secs_f64(bytes as f64 / PACE);
    }
    answer
}

/// Runs `find` on a blocking thread, since it reads the disk, and turns its result into a response.
async fn answer(
    store: web::Data<Store>,
    kind: &'static str,
    find: impl FnOnce(&Store) -> Option<Vec<u8>> + Send + 'static,
) -> HttpResponse {
    match orama_runtime::blocking(move || find(&store)).await {
        Ok(Some(body)) => HttpResponse::Ok().content_type(kind).body(body),
        Ok(None) => HttpResponse::NotFound().finish(),
        Err(_) => HttpResponse::ServiceUnavailable().finish(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::time::Instant;

    use orama_protocol::update::RELEASE_PORT;

    use super::*;

    #[actix::test]
    async fn services_go_first() {
        let volume = tempfile::tempdir().unwrap();
        let store = Store::at(volume.path());
        store.prepare().unwrap();
        let piece = vec![7; 1 << 20];
        let hash = orama_release::Hash::of(&piece);
        store.put(&hash, &piece).unwrap();
        let address = orama_testing::net::reserved_address();
        actix_rt::spawn(serve(volume.path(), address).unwrap());
        let begun = Instant::now();
        let fetched = (0..6).map(|_| {
            tokio::task::spawn_blocking(move || {
                let mut client = TcpStream::connect((address, RELEASE_PORT)).unwrap();
                write!(client, "GET /pieces/{hash} HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
                client.read_to_end(&mut vec![]).unwrap()
            })
        });
        for bytes in futures_util::future::join_all(fetched).await {
            assert!(bytes.unwrap() > 1 << 20);
        }
        // The first piece is sent at once, and each of the others 1/16 s after the one before.
        assert!(begun.elapsed() >= Duration::from_millis(5 * 1000 / 16), "{:?}", begun.elapsed());
    }

    /// Otherwise a client could fill every connection slot with such requests and lock all other nodes out.
    #[actix::test]
    async fn a_request_that_never_ends_does_not_hold_its_connection() {
        let volume = tempfile::tempdir().unwrap();
        let address = orama_testing::net::reserved_address();
        actix_rt::spawn(serve(volume.path(), address).unwrap());
        let held = tokio::task::spawn_blocking(move || {
            let mut client = TcpStream::connect((address, RELEASE_PORT)).unwrap();
            let request = "GET /v1/latest HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhel";
            client.write_all(request.as_bytes()).unwrap();
            orama_testing::net::read_until_closed(&client)
        });
        held.await.unwrap();
    }
}
