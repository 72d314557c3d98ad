//! `POST /v1/agent/move`: one step of a pass that copies a service's data between two nodes. The gateway relays
//! what each sends. No step changes data that a service uses: only the owner's settings do, in `homes`.

use std::collections::BTreeMap;
use std::io::{Error, Result};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix_web::{HttpResponse, web};
use orama_actors::homes;
use orama_actors::shared::facts::Facts;
use orama_protocol::errors::ErrorCode;
use orama_runtime::lock;
use orama_sandbox::{Digests, GoOn, Move};
use serde::Deserialize;

use super::outflow::Outflows;
use super::{NodeContext, refuse};

/// The time beyond its grace in which a service must have stopped for the last pass.
const STOP_MARGIN: Duration = Duration::from_secs(30);
const STOP_POLL: Duration = Duration::from_millis(20);

#[derive(Deserialize)]
pub struct Query {
    service: String,
    step: Step,
    #[serde(default)]
    offset: u64,
    /// For `send` and `apply`: the SHA-256 of what was written.
    #[serde(default)]
    sha256: String,
    /// For `apply`: the SHA-256 of the index.
    #[serde(default)]
    base: String,
    frozen_by: Option<u64>,
}

/// A pass is `index` at the target, `send` at the source and `apply` at the target. The output of each is fetched with
/// `read`, and given to the other node with `write`.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Step {
    Index,
    Send,
    Apply,
    Read,
    Write,
    Discard,
}

/// For each service, what its passes remember. The lock lets one step at a time work on its folders.
#[derive(Default)]
pub struct Passes(Mutex<BTreeMap<String, Arc<Mutex<Digests>>>>);

pub async fn step(
    node: web::Data<NodeContext>,
    (outflows, passes): (web::Data<Outflows>, web::Data<Passes>),
    query: web::Query<Query>,
    piece: web::Bytes,
) -> HttpResponse {
    let done = async { Pass::of(&node, &passes, &query.service)?.step(&query, &outflows, piece).await };
    match done.await {
        Ok(bytes) => HttpResponse::Ok().body(bytes),
        Err(error) => refuse(ErrorCode::Conflict, error.to_string()),
    }
}

struct Pass {
    facts: Facts,
    name: String,
    data: PathBuf,
    owner: (u32, u32),
    grace: Duration,
    staged: Move,
    digests: Arc<Mutex<Digests>>,
}

fn hash(text: &str) -> Result<[u8; 32]> {
    let mut bytes = [0; 32];
    let is_whole = base16ct::lower::decode(text, &mut bytes).is_ok_and(|decoded| decoded.len() == 32);
    if is_whole { Ok(bytes) } else { Err(Error::other("the request lacks a SHA-256")) }
}

impl Pass {
    /// The name is looked up before it becomes part of a path.
    fn of(node: &NodeContext, passes: &Passes, name: &str) -> Result<Self> {
        let facts = node.registry.facts.clone();
        let policy = facts.profiles.policy(name).filter(|policy| policy.has_unshared_data());
        let policy =
            policy.ok_or_else(|| Error::other("this node has no such service with data of its own"))?;
        let data = policy.data_dir().filter(|data| data.starts_with(&node.volume_root));
        Ok(Self {
            facts,
            name: name.into(),
            data: data.ok_or_else(super::files::not_on_volume)?.clone(),
            owner: (policy.uid, policy.gid),
            grace: policy.stop.grace,
            staged: homes::staged_move(&node.volume_root, name),
            digests: Arc::clone(lock(&passes.0).entry(name.into()).or_default()),
        })
    }

    async fn step(self, query: &Query, outflows: &Outflows, piece: web::Bytes) -> Result<Vec<u8>> {
        let (&Query { step, offset, frozen_by, .. }, facts) = (query, self.facts.clone());
        // The key differs from that of the service's export, which may run at the same time.
        let key = format!("{}/move", self.name);
        // An output that nobody fetches any more would keep the lock until it gives up.
        if !matches!(step, Step::Read) {
            outflows.cancel(&key);
        }
        match step {
            Step::Read => {
                let piece = outflows.read(&key, offset).await;
                return piece.unwrap_or_else(|| Err(Error::other("no pass is running")));
            }
            Step::Index => outflows.start(&facts, &key, move |output, go_on| {
                let _turn = lock(&self.digests);
                self.await_settings(go_on)?;
                std::io::copy(&mut self.staged.begin_pass(go_on)?, output).map(drop)
            })?,
            Step::Send => {
                let sha256 = hash(&query.sha256)?;
                outflows
                    .start(&facts, &key, move |output, go_on| self.send(&sha256, frozen_by, output, go_on))?;
            }
            Step::Write => self.work(move |pass, _| pass.staged.receive(offset, &piece)).await?,
            Step::Apply => {
                let (sha256, base) = (hash(&query.sha256)?, hash(&query.base)?);
                self.work(move |pass, go_on| {
                    let last = frozen_by.map(|sequence| (sequence.saturating_add(1), pass.owner));
                    pass.staged.check_received(&sha256, go_on)?;
                    pass.staged.apply(&base, last, go_on)
                })
                .await?;
            }
            Step::Discard => {
                let digests = Arc::clone(&self.digests);
                self.work(|pass, go_on| pass.await_settings(go_on).and_then(|()| pass.staged.discard(go_on)))
                    .await?;
                digests.try_lock().into_iter().for_each(|mut digests| *digests = Digests::default());
            }
        }
        Ok(b"{}".into())
    }

    /// The settings that cancel or repeat a move may have been stored only a moment ago.
    fn await_settings(&self, go_on: GoOn<'_>) -> Result<()> {
        let began = orama_runtime::now();
        loop {
            match homes::check_target(&self.facts.placement, &self.facts.copies, &self.name, &self.staged) {
                Err(_) if orama_runtime::elapsed(began) < STOP_MARGIN => go_on()?,
                checked => return checked,
            }
            std::thread::sleep(STOP_POLL);
        }
    }

    fn send(
        &self,
        sha256: &[u8; 32],
        frozen_by: Option<u64>,
        output: &mut dyn std::io::Write,
        go_on: GoOn<'_>,
    ) -> Result<()> {
        let check = || {
            homes::check_source(
                &self.facts.placement,
                &self.facts.copies,
                &self.facts.states,
                &self.name,
                frozen_by,
            )
            .map_err(Error::other)
        };
        let (mut digests, began) = (lock(&self.digests), orama_runtime::now());
        self.staged.check_received(sha256, go_on)?;
        // The last pass waits for the settings, the service's stop, and any backup or restore of a folder.
        let _turn = loop {
            let turn = || {
                frozen_by
                    .map(|_| self.facts.copies.data_folders().try_lock().map_err(Error::other))
                    .transpose()
            };
            match check().and_then(|()| turn()) {
                Err(_) if frozen_by.is_some() && orama_runtime::elapsed(began) < self.grace + STOP_MARGIN => {
                }
                turn => break turn?,
            }
            go_on()?;
            std::thread::sleep(STOP_POLL);
        };
        self.staged.send((&self.data, frozen_by.is_some()), &mut digests, output, go_on)?;
        // The service cannot have run meanwhile, since only other settings release it.
        check()
    }

    /// Runs `work` on a thread of its own, since it may take minutes and the API has few blocking threads.
    async fn work(self, work: impl FnOnce(&Self, GoOn<'_>) -> Result<()> + Send + 'static) -> Result<()> {
        let (answer, answered) = tokio::sync::oneshot::channel();
        orama_runtime::thread("move", move || {
            let (_turn, go_on) = (lock(&self.digests), || self.facts.node.check_running());
            drop(answer.send(go_on().and_then(|()| work(&self, &go_on))));
        })?;
        answered.await.map_err(|_| Error::other("a thread panicked"))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[actix::test]
    async fn a_new_pass_does_not_wait_for_one_whose_gateway_has_gone() {
        let folder = tempfile::tempdir().unwrap();
        let pass = Pass {
            facts: Facts::default(),
            name: "db".into(),
            data: folder.path().join("data"),
            owner: (0, 0),
            grace: Duration::ZERO,
            staged: Move::at(folder.path().join("staged")),
            digests: Arc::default(),
        };
        pass.facts.set_running();
        let (outflows, digests) = (Outflows::default(), Arc::clone(&pass.digests));
        let send_for_ever = move |output: &mut dyn std::io::Write, _: GoOn<'_>| {
            let _turn = lock(&digests);
            std::io::copy(&mut std::io::repeat(0), output).map(drop)
        };
        outflows.start(&pass.facts, "db/move", send_for_ever).unwrap();
        outflows.read("db/move", 0).await.unwrap().unwrap();

        let query = web::Query::<Query>::from_query("service=db&step=write").unwrap();
        let written = pass.step(&query, &outflows, web::Bytes::from_static(b"index"));
        tokio::time::timeout(STOP_MARGIN, written).await.expect("the step hangs").unwrap();
    }
}
