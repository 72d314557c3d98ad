//! `POST /v1/agent/files`: one step in the backup or restore of a service's data. The service is stopped only while
//! its files are copied on the volume, and not at all for an export. The gateway transfers the data in pieces.

mod backup;
mod folder;
mod leftovers;
mod restore;

use std::io::{Error, Result};
use std::time::Duration;

use actix_web::{HttpResponse, web};
use orama_protocol::backup::{FILES_PIECE_BYTES, FilesQuery, FilesReply, FilesStep};
use orama_protocol::errors::ErrorCode;

use self::folder::Folder;
pub(super) use self::folder::not_on_volume;
pub(crate) use self::leftovers::discard_leftovers;
pub use self::restore::Imports;
use super::outflow::Outflows;
use super::{NodeContext, refuse};

/// How long a step waits for the previous one, such as an import that it has just cancelled.
const TURN_LIMIT: Duration = Duration::from_secs(20);

/// The rest of the query.
#[derive(serde::Deserialize)]
pub struct Options {
    /// For `pack`: the gateway can read an export. For `read`: it reads one.
    #[serde(default)]
    stream: bool,
    /// For `check` and `switch`: the staged part is an export.
    #[serde(default)]
    export: bool,
    /// For `check` and `switch`: the step must fail if the service may run on this node, since it may have taken writes.
    #[serde(default)]
    unplaced: bool,
}

pub async fn files(
    node: web::Data<NodeContext>,
    (outflows, imports): (web::Data<Outflows>, web::Data<Imports>),
    query: web::Query<FilesQuery>,
    options: web::Query<Options>,
    piece: web::Bytes,
) -> HttpResponse {
    // The step continues if the client disconnects, because a stopped service must be started again.
    let step = orama_runtime::spawn("service-files", async move {
        let folder = Folder::of(&node, &query.service)?;
        step(&folder, (&outflows, &imports), query.into_inner(), &options, piece).await
    });
    match step.await.map_err(Error::other).and_then(|done| done) {
        Ok(bytes) => HttpResponse::Ok().body(bytes),
        Err(error) => refuse(ErrorCode::Conflict, error.to_string()),
    }
}

async fn step(
    folder: &Folder<'_>,
    (outflows, imports): (&Outflows, &Imports),
    FilesQuery { step, offset, sha256, .. }: FilesQuery,
    options: &Options,
    piece: web::Bytes,
) -> Result<Vec<u8>> {
    let export = backup::outflow(&folder.name);
    if matches!(step, FilesStep::Read) && options.stream {
        let piece = outflows.read(&export, offset).await;
        return piece.unwrap_or_else(|| Err(Error::other("no export is running; try again")));
    }
    // A gateway runs one job at a time, so whoever began these has given up or is gone.
    outflows.cancel(&export);
    imports.cancel(&folder.name);
    let is_cancelled = imports.watch(&folder.name);
    let busy = |_| Error::other("another copy is being made; try again");
    let _own_turn = tokio::time::timeout(TURN_LIMIT, imports.turn(&folder.name)).await.map_err(busy)?;
    // The lock also keeps steps, which may take minutes, from using up the API's few blocking threads. An import may
    // take hours, but has a thread of its own and touches no data folder.
    let _turn = match matches!(step, FilesStep::Check) && options.export {
        true => None,
        false => Some(
            tokio::time::timeout(TURN_LIMIT, folder.facts().copies.data_folders().lock())
                .await
                .map_err(busy)?,
        ),
    };
    let mut reply = FilesReply::default();
    match step {
        FilesStep::Pack => reply = folder.back_up(options.stream.then_some(outflows)).await?,
        FilesStep::Read => {
            return folder.work(false, move |archive, _| archive.read(offset, FILES_PIECE_BYTES)).await;
        }
        FilesStep::Write => folder.work(false, move |archive, _| archive.write(offset, &piece)).await?,
        FilesStep::Check => {
            folder.check(&sha256, options, is_cancelled).await?;
            reply.has_checked_options = true;
        }
        FilesStep::Switch => folder.switch(&sha256, options).await?,
        FilesStep::Discard => {
            folder.discard().await?;
            reply.warning = folder.room_warning();
        }
    }
    Ok(serde_json::to_vec(&reply)?)
}
