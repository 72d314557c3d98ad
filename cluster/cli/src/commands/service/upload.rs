//! Brings an image to a majority of the control plane before the settings name it. One node gets from this machine the files
//! that it lacks, and the others fetch theirs from peers.

use std::time::Duration;

use orama_container::{Files, Hash};
use orama_protocol::images::{ImageProgress, NODE_IMAGE_PATH};
use orama_protocol::statement::ClusterStatements;

use crate::clients::gateway::{self, Gateway};
use crate::commands::config::{self, homes};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::{printable, size};
use crate::wait::Wait;

/// The gateway gives a pack 100 s to arrive, and the node as long to store it.
const REQUEST_LIMIT: Duration = Duration::from_secs(210);
/// How long nodes may take to fetch and verify the files.
const INSTALL_LIMIT: Duration = Duration::from_secs(30 * 60);
/// How long the command waits while no file reaches a node that wants one, or while a node reports a problem.
const STALL_LIMIT: Duration = Duration::from_secs(60);
/// The pause before the nodes are asked again is this share of the time so far, within these bounds. A node that is
/// installing an image answers as soon as it has finished.
const POLL_ONE_IN: u32 = 10;
const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(200);

const VERIFYING: &str = "waiting for the nodes to verify the image";

/// The image on one node.
struct Target<'a> {
    node_id: &'a str,
    progress: ImageProgress,
    stall: Wait,
    /// The size of the packs that it has got from this machine.
    sent_bytes: u64,
}

struct Upload<'a> {
    gateway: &'a Gateway,
    name: &'a str,
    id: Hash,
    output: &'a Output,
}

impl<'a> Target<'a> {
    fn new(node_id: &'a str) -> Self {
        Self { node_id, progress: ImageProgress::default(), stall: Wait::up_to(STALL_LIMIT), sent_bytes: 0 }
    }
}

/// Returns the bytes that were sent. Without `files`, some node must have them. It also waits for each node that answers
/// and runs the service, since the rollout would.
pub fn spread(
    (gateway, state): (&Gateway, &ClusterStatements),
    (name, id): (&str, Hash),
    files: Option<&Files>,
    output: &Output,
) -> Result<u64, Failure> {
    let upload = Upload { gateway, name, id, output };
    let runs = |id: &str| state.nodes[id].profiles.get(name).is_some_and(|it| it.run);
    let (peers, workers): (Vec<_>, Vec<_>) = state.nodes.keys().partition(|id| !homes::is_worker(state, id));
    let report = config::nodes(gateway)?;
    let silent = report.nodes.iter().filter(|node| state.silent.contains_key(&node.node_id) && !node.worker);
    let needed = (peers.len() + silent.count()) / 2 + 1;
    let targets = peers.into_iter().chain(workers.into_iter().filter(|id| runs(id)));
    let mut targets = Vec::from_iter(targets.map(|id| Target::new(id)));
    let (mut wait, mut failures, mut sent_bytes) = (Wait::up_to(INSTALL_LIMIT), Vec::new(), 0);
    loop {
        let (mut files, mut working) = (files, Vec::new());
        for mut target in targets {
            let advanced = upload.advance(&mut target, files);
            sent_bytes += std::mem::take(&mut target.sent_bytes);
            match advanced {
                Ok(()) => working.push(target),
                // `Exit::Usage` means that this machine cannot read the image, so another node would not help.
                Err(failure) if runs(target.node_id) || failure.exit == Exit::Usage => return Err(failure),
                Err(failure) => failures.push(failure),
            }
            // The first node that works gets the files.
            files = files.filter(|_| working.is_empty());
        }
        targets = working;
        let peers = || targets.iter().filter(|target| !homes::is_worker(state, target.node_id));
        let is_ready = targets.iter().all(|target| target.progress.installed || !runs(target.node_id));
        if is_ready && peers().filter(|target| target.progress.installed).count() >= needed {
            failures.iter().for_each(|failure| output.warning(failure.what()));
            return Ok(sent_bytes);
        }
        if peers().count() < needed || !again(&mut wait) {
            return Err(failures.pop().unwrap_or_else(|| unfinished(name)));
        }
    }
}

/// Waits until the node has fetched the image from its peers.
pub fn fetch_on(
    gateway: &Gateway,
    node_id: &str,
    (name, id): (&str, Hash),
    output: &Output,
) -> Result<(), Failure> {
    let (upload, mut target) = (Upload { gateway, name, id, output }, Target::new(node_id));
    let mut wait = Wait::up_to(INSTALL_LIMIT);
    loop {
        upload.advance(&mut target, None)?;
        if target.progress.installed {
            return Ok(());
        }
        if !again(&mut wait) {
            return Err(unfinished(name));
        }
    }
}

/// Pauses, and returns false if the time is up.
fn again(wait: &mut Wait) -> bool {
    wait.set_pause((wait.elapsed() / POLL_ONE_IN).clamp(POLL_MIN, POLL_MAX));
    wait.again(VERIFYING)
}

fn unfinished(name: &str) -> Failure {
    Failure::new(Exit::Unfinished, format!("cannot use the image of {name}: too few nodes have it"))
        .next("a majority of the control plane must answer; see `orama status`, and try again")
}

impl Upload<'_> {
    fn put(&self, target: &mut Target<'_>, pack: &[u8]) -> Result<(), Failure> {
        let (Self { name, id, .. }, node_id, cursor) = (self, target.node_id, target.progress.cursor);
        let path = format!("{NODE_IMAGE_PATH}?node_id={node_id}&service={name}&image={id}&cursor={cursor}");
        let answer =
            self.gateway.put_bytes(REQUEST_LIMIT, &path, pack).and_then(|it| gateway::decode(&path, &it));
        let doing = printable(&format!("cannot send the image to {node_id}"), 200);
        let progress: ImageProgress = answer.map_err(|error| error.into_failure(&doing))?;
        let is_working = progress.wanted.is_empty() || progress.wanted != target.progress.wanted;
        if is_working && (progress.problem.is_none() || !pack.is_empty()) {
            target.stall = Wait::up_to(STALL_LIMIT);
        }
        (target.progress, target.sent_bytes) = (progress, target.sent_bytes + pack.len() as u64);
        if !target.stall.is_over() {
            return Ok(());
        }
        let why = target.progress.problem.as_deref().unwrap_or("no node that answers has its files");
        Err(Failure::new(Exit::Failed, printable(&format!("{doing}: {why}"), 1000))
            .next("see `orama status`, and deploy the image again"))
    }

    /// Asks how far the node is, and sends it all that it wants of `files`.
    fn advance(&self, target: &mut Target<'_>, files: Option<&Files>) -> Result<(), Failure> {
        if !target.progress.installed {
            self.put(target, &[])?;
        }
        let (mut total, mut done) = (None, 0);
        while let Some(files) = files.filter(|_| !target.progress.wanted.is_empty()) {
            if let Some(bytes) = target.progress.missing_bytes.filter(|_| total.is_none()) {
                self.output
                    .progress(&printable(&format!("sending {} to {}", size(bytes), target.node_id), 200));
                total = Some(bytes.div_ceil(orama_protocol::images::PACK_BYTES as u64) as usize);
            }
            let pack = files.send(&target.progress.wanted);
            self.put(
                target,
                &pack.map_err(|error| {
                    Failure::new(Exit::Usage, printable(&format!("cannot send the image: {error}"), 300))
                })?,
            )?;
            if let Some(total) = total.filter(|total| *total > 1) {
                done = if target.progress.wanted.is_empty() { total } else { (done + 1).min(total - 1) };
                self.output.bar(done, total, "packs of files");
            }
        }
        Ok(())
    }
}
