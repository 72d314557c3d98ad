//! Takes the files of an image from the gateway, and sends them to peers and backups. No request changes what a service runs: only the
//! owner's settings do.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use futures_util::stream::{Stream, try_unfold};
use orama_container::{Export, Needs};
use orama_protocol::images::{ImageProgress, ImageQuery, WANTED_MAX, Wanted};
use orama_protocol::routes::IMAGE_FILES;

use super::disk::Disk;
use super::{Key, PUBLISHER, plan};
use crate::shared::facts::images::ImageState;
use crate::shared::facts::{Facts, LocalImages, LocalNode};

/// How long a request waits while the loop changes a store. It then answers that the node is busy.
const TURN_LIMIT: Duration = Duration::from_secs(2);
/// Each wanted file takes at most 110 bytes of JSON.
const WANTED_LIMIT_BYTES: usize = 128 * WANTED_MAX;

fn is_service_name(name: &str) -> bool {
    (1..=32).contains(&name.len())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn named(query: &ImageQuery) -> io::Result<Key> {
    let image = query.image.parse().ok().filter(|_| is_service_name(&query.service));
    let malformed =
        || io::Error::new(io::ErrorKind::InvalidInput, "the service's or the image's name is malformed");
    Ok((query.service.clone(), image.ok_or_else(malformed)?))
}

/// Returns the frames of an installed image. The stream ends with an error if a file is damaged, or the node stops.
pub fn export(
    node: &LocalNode,
    images: &LocalImages,
    volume_root: &Path,
    query: &ImageQuery,
) -> io::Result<impl Stream<Item = io::Result<web::Bytes>> + use<>> {
    let (disk, key) = (Disk::new(node, images, volume_root), named(query)?);
    if !disk.has_root(&key) {
        return Err(io::Error::new(io::ErrorKind::NotFound, "this node does not have that image"));
    }
    let export = Export::new(disk.store(&key.0), key.1);
    Ok(try_unfold((export, node.clone()), async |(mut export, node)| {
        node.check_running()?;
        let read = orama_runtime::blocking(move || (export.next_frame(), export)).await;
        let (frame, export) = read.map_err(io::Error::other)?;
        let frame = frame.inspect_err(|error| tracing::warn!("cannot export an image: {error}"))?;
        Ok(frame.map(|frame| (frame.into(), (export, node))))
    }))
}

/// Stores a pack, which may be empty, and says what the image still lacks. The loop then asks the peers for that too,
/// and installs the image.
pub async fn receive(
    node: &LocalNode,
    images: &LocalImages,
    volume_root: &Path,
    query: &ImageQuery,
    pack: web::Bytes,
) -> io::Result<ImageProgress> {
    let (disk, key, cursor) = (Disk::new(node, images, volume_root), named(query)?, query.cursor);
    let image = key.1;
    let mut progress = ImageProgress { cursor, ..ImageProgress::default() };
    let Ok(turn) = tokio::time::timeout(TURN_LIMIT, disk.turn()).await else { return Ok(progress) };
    let known = images.clone();
    let received = disk.run(turn, move |disk, permit| {
        disk.note_upload(&key)?;
        match known.state(&key.0, image) {
            Some(ImageState::Installed(_)) => progress.installed = true,
            state => {
                let needs = if disk.is_complete(&key) {
                    Needs::default()
                } else {
                    disk.store(&key.0).receive(&image, cursor, &pack, permit)?
                };
                if needs.wanted.is_empty() {
                    disk.note_complete(&key);
                }
                // If the installation finds a file damaged, the next request has to look at all of them.
                progress.cursor = if needs.wanted.is_empty() { 0 } else { needs.cursor };
                (progress.wanted, progress.missing_bytes) = (needs.wanted, needs.missing_bytes);
                if let Some(ImageState::Failed(why)) = state {
                    progress.problem = Some(why);
                }
                if pack.is_empty() || progress.wanted.is_empty() {
                    known.shared(PUBLISHER).wake.notify_one();
                }
            }
        }
        Ok(progress)
    });
    received.await
}

pub(crate) fn routes(config: &mut web::ServiceConfig) {
    let limit = web::JsonConfig::default().limit(WANTED_LIMIT_BYTES);
    config.service(web::resource(IMAGE_FILES.path).app_data(limit).post(send));
}

async fn send(
    (facts, volume_root): (web::Data<Facts>, web::Data<PathBuf>),
    request: HttpRequest,
    service: web::Path<String>,
    wanted: web::Json<Vec<Wanted>>,
) -> HttpResponse {
    let from = request.peer_addr().map(|peer| peer.ip());
    let members = facts.node.get().members;
    let caller = members.iter().find(|member| from.is_some_and(|from| from == member.wg_ip));
    if !is_service_name(&service)
        || !caller.is_some_and(|caller| plan::may_have(&facts.placement, caller, &service))
    {
        return HttpResponse::Forbidden().finish();
    }
    let store = Disk::new(&facts.node, &facts.images, &volume_root).store(&service);
    match orama_runtime::blocking(move || store.send(&wanted)).await {
        Ok(Ok(pack)) if pack.is_empty() => HttpResponse::NoContent().finish(),
        Ok(Ok(pack)) => HttpResponse::Ok().body(pack),
        Ok(Err(_)) | Err(_) => HttpResponse::InternalServerError().finish(),
    }
}
