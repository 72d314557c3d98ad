//! `POST /v1/agent/files`: one step in the backup or restore of a service's data folder. The service is
//! stopped only while its files are copied on the volume. The gateway transfers the copy in pieces while the
//! service runs.

use std::io::{Error, ErrorKind, Result};
use std::path::PathBuf;

use actix_web::{HttpResponse, web};
use orama_actors::facts::Facts;
use orama_actors::services::{RestartServiceBecause, StartService, StopService};
use orama_protocol::agent::ServiceState;
use orama_protocol::backup::{FILES_FORMAT, FILES_PIECE_BYTES, FilesQuery, FilesStep, Part};
use orama_protocol::errors::ErrorCode;
use orama_sandbox::{Archive, GoOn};
use orama_volume::vault::AGENT_DIRECTORY;

use super::{NodeContext, refuse};

/// The rest of the query.
#[derive(serde::Deserialize)]
pub struct Condition {
    /// The step must fail if the service is placed on this node, since it may have taken writes.
    #[serde(default)]
    unplaced: bool,
}

pub async fn files(
    node: web::Data<NodeContext>,
    query: web::Query<FilesQuery>,
    condition: web::Query<Condition>,
    piece: web::Bytes,
) -> HttpResponse {
    // The step continues if the client disconnects, because a stopped service must be started again.
    let step = orama_runtime::spawn("service-files", async move {
        // The lock also keeps steps, which may take minutes, from using up the API's few blocking threads.
        let turn = node.registry.facts.data_folders().try_lock();
        let _turn = turn.map_err(|_| Error::other("another copy is being made; try again"))?;
        let query = query.into_inner();
        Folder::of(&node, &query.service)?.step(query, &condition, piece).await
    });
    match step.await.map_err(Error::other).and_then(|done| done) {
        Ok(bytes) => HttpResponse::Ok().body(bytes),
        Err(error) => refuse(ErrorCode::Conflict, error.to_string()),
    }
}

struct Folder<'a> {
    node: &'a NodeContext,
    name: String,
    data: PathBuf,
    /// The service's uid and gid.
    owner: Option<(u32, u32)>,
}

fn state(facts: &Facts, name: &str) -> Option<ServiceState> {
    facts.services().get(name).map(|service| service.state)
}

/// Whether the service runs or may start by itself, as even a failed one does.
fn is_up(state: Option<ServiceState>) -> bool {
    use ServiceState::{Backoff, Failed, Preparing, Running, Starting};
    matches!(state, Some(Preparing | Starting | Running | Backoff | Failed))
}

impl<'a> Folder<'a> {
    /// The name is looked up before it becomes part of a path.
    fn of(node: &'a NodeContext, name: &str) -> Result<Self> {
        let declared = node.registry.facts.services().remove(name).and_then(|service| service.backup);
        let policy = node.registry.facts.policy(name);
        // A node takes the data of a service before the settings place the service there.
        let unplaced = policy.as_ref().filter(|policy| policy.has_unshared_data());
        let unplaced = unplaced.and_then(|policy| policy.filesystem.writable.first().cloned());
        let owner = policy.map(|policy| (policy.uid, policy.gid));
        match declared.and_then(|declared| declared.folder).map(PathBuf::from).or(unplaced) {
            Some(data) if data.starts_with(&node.volume_root) => {
                Ok(Self { node, name: name.into(), data, owner })
            }
            Some(_) => Err(Error::other("the service's data folder is not on the volume")),
            None => Err(Error::other("this node has no such service with the backup format `files`")),
        }
    }

    async fn step(&self, query: FilesQuery, condition: &Condition, piece: web::Bytes) -> Result<Vec<u8>> {
        let (FilesQuery { step, offset, sha256, .. }, data) = (query, self.data.clone());
        let was = state(&self.node.registry.facts, &self.name);
        let (services, name) = (&self.node.registry.services, self.name.clone());
        match step {
            FilesStep::Pack => {
                // Until the release is finalized, the previous one must be able to restore the archive.
                let pack =
                    if self.node.registry.facts.finalized() { Archive::pack_exactly } else { Archive::pack };
                let packed = self.while_stopped(move |archive, go_on| pack(archive, &data, go_on)).await;
                if is_up(was) {
                    self.report(services.ask(StartService { name }).await);
                }
                packed?;
                return Ok(serde_json::to_vec(&self.part().await?)?);
            }
            FilesStep::Read => {
                return self.work(false, move |archive, _| archive.read(offset, FILES_PIECE_BYTES)).await;
            }
            FilesStep::Write => self.work(false, move |archive, _| archive.write(offset, &piece)).await?,
            FilesStep::Check => self.check(&sha256).await?,
            FilesStep::Switch => {
                self.check(&sha256).await?;
                if condition.unplaced && self.node.registry.facts.runs_here(&name) {
                    return Err(Error::other("the node now runs the service, so its data stays as it is"));
                }
                let was = state(&self.node.registry.facts, &self.name);
                let replaced = self.while_stopped(move |archive, go_on| archive.replace(&data, go_on)).await;
                // The old data is deleted before the start, because it counts against the service's quota.
                let discarded = self.work(false, |archive, go_on| archive.discard_while(go_on)).await;
                // This is a restart, because a process that started during the switch may see the old folder.
                let is_up_again = is_up(state(&self.node.registry.facts, &name));
                if is_up(was) || is_up_again {
                    let why = "restoring a backup".into();
                    self.report(services.ask(RestartServiceBecause { name, why }).await);
                }
                replaced?;
                tracing::info!(service = %self.name, "replaced the service's data with a backup");
                discarded.map_err(|error| {
                    Error::other(format!("it has switched, but the old data is left: {error}"))
                })?;
            }
            FilesStep::Discard => self.work(false, |archive, go_on| archive.discard_while(go_on)).await?,
        }
        Ok(b"{}".into())
    }

    async fn part(&self) -> Result<Part> {
        let (bytes, sha256) = self.work(false, |archive, go_on| archive.digest(go_on)).await?;
        let sha256 = base16ct::lower::encode_string(&sha256);
        Ok(Part { name: self.name.clone(), format: FILES_FORMAT.into(), bytes, sha256 })
    }

    async fn check(&self, sha256: &str) -> Result<()> {
        if self.part().await?.sha256 != sha256 {
            return Err(Error::other("the staged archive is not the backup: its SHA-256 differs"));
        }
        let (data, owner) = (self.data.clone(), self.owner);
        self.work(false, move |archive, _| {
            owner.map_or(Ok(()), |owner| Archive::make_target(&data, owner))?;
            archive.rehearse(&data)
        })
        .await
    }

    async fn while_stopped(
        &self,
        work: impl FnOnce(&Archive, GoOn<'_>) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let state = state(&self.node.registry.facts, &self.name);
        if is_up(state) || state == Some(ServiceState::Stopping) {
            let stopped = self.node.registry.services.ask(StopService { name: self.name.clone() }).await;
            stopped.map_err(Error::other)?.map_err(Error::other)?;
        }
        self.work(true, work).await
    }

    /// Runs `work` on a blocking thread. It is aborted if the node shuts down meanwhile, or, with
    /// `needs_stop`, if the service is started.
    async fn work<T: Send + 'static>(
        &self,
        needs_stop: bool,
        work: impl FnOnce(&Archive, GoOn<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (facts, name) = (self.node.registry.facts.clone(), self.name.clone());
        let archive = Archive(self.node.volume_root.join(AGENT_DIRECTORY).join(format!("files-{name}")));
        let go_on = move || {
            let (node, state) = (facts.node(), state(&facts, &name));
            if !node.volume_ready || !node.phase.may_run_services() {
                return Err(Error::other(format!("the node is {}", node.phase.name())));
            }
            match needs_stop && (is_up(state) || state == Some(ServiceState::Stopping)) {
                true => Err(Error::other("the service was started during the copy; try again")),
                false => Ok(()),
            }
        };
        let done = orama_runtime::blocking(move || {
            go_on()?;
            work(&archive, &go_on).map_err(|error| match error.kind() {
                ErrorKind::NotFound => {
                    Error::other(format!("nothing is staged, or the service has not run here yet: {error}"))
                }
                _ => error,
            })
        });
        done.await.map_err(Error::other)?
    }

    fn report<A: std::fmt::Display, B: std::fmt::Display>(
        &self,
        started: std::result::Result<std::result::Result<(), A>, B>,
    ) {
        let started = started.map_err(|error| error.to_string());
        if let Err(why) = started.and_then(|started| started.map_err(|error| error.to_string())) {
            tracing::error!(service = %self.name, "cannot start the service after copying its data: {why}");
        }
    }
}
