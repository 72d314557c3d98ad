//! Relays one pass of a move between two agents. The gateway keeps no state of it: the agents refuse a pass that
//! another has come between, and only the owner's settings make the copy count.

use std::io::{Cursor, Error, ErrorKind, Read, Result};
use std::net::SocketAddrV4;
use std::sync::Arc;

use orama_backup::frames::Frame;
use orama_backup::{Digest, context};
use orama_protocol::backup::FILES_PIECE_BYTES;
use orama_protocol::service_data::{AGENT_MOVE_PATH, MoveRequest};
use tokio::sync::mpsc::Receiver;

use super::Tables;
use super::job::{Cancel, Job};
use crate::clients::agents::Agents;
use crate::clients::backup::{Endpoint, LONG_PATIENCE};
use crate::config::Config;
use crate::registry::{Blocking as _, Registry};

/// The result is the number of bytes that the source has sent.
pub async fn relay_move(
    registry: &Arc<Registry<Tables>>,
    config: &Config,
    agents: &Agents,
    request: MoveRequest,
) -> Result<Receiver<Frame>> {
    let invalid = |why: &str| Error::new(ErrorKind::InvalidInput, why);
    if !orama_backup::is_part_name(&request.service) || request.from == request.to {
        return Err(invalid("a move takes a service and two nodes"));
    }
    let nodes = registry.store(Registry::nodes).await.map_err(Error::other)?;
    let side = |node_id: &String| {
        let node = nodes.iter().find(|node| node.node_id == *node_id && node.confirmed_at.is_some())?;
        let agent = Endpoint::new(config.overlay.address, SocketAddrV4::new(node.wg_ip, agents.port()));
        let agent = agent.with_token(node.agent_token.as_ref()?.expose()).with_patience(LONG_PATIENCE);
        Some(Side { agent, node_id: node_id.clone(), service: request.service.clone() })
    };
    let (source, target) =
        side(&request.from).zip(side(&request.to)).ok_or_else(|| invalid("the cluster has no such node"))?;
    let (job, frames) = Job::new(Cancel::default(), config.data_folder());
    job.spawn(move |job| match request.discard {
        true => target.step("discard", "").and(source.step("discard", "")).map(|()| 0),
        false => pass(job, &source, &target, request.frozen_by),
    })?;
    Ok(frames)
}

fn pass(job: &Job, source: &Side, target: &Side, frozen_by: Option<u64>) -> Result<u64> {
    let last = frozen_by.map(|sequence| format!("&frozen_by={sequence}")).unwrap_or_default();
    target.step("index", "")?;
    let (_, base) = relay(job, "hashes", target, source)?;
    source.step("send", &format!("&sha256={base}{last}"))?;
    let (bytes, sha256) = relay(job, "copied", source, target)?;
    target.step("apply", &format!("&sha256={sha256}&base={base}{last}")).map(|()| bytes)
}

/// Gives one node all the output of the other, and returns its size and SHA-256.
fn relay(job: &Job, what: &str, from: &Side, to: &Side) -> Result<(u64, String)> {
    let mut output = Digest::new(job.watch(what, Output { side: from, offset: 0, piece: Cursor::default() }));
    let mut piece = Vec::new();
    loop {
        let offset = output.size();
        piece.clear();
        output
            .by_ref()
            .take(FILES_PIECE_BYTES as u64)
            .read_to_end(&mut piece)
            .map_err(context(&from.node_id))?;
        // This fails once the CLI has gone, which ends the pass.
        job.send(Frame::Progress(String::new()))?;
        let written = to.agent.post(
            &to.path("write", &format!("&offset={offset}")),
            "application/x-tar",
            &mut &piece[..],
        );
        written.and_then(|reply| reply.text()).map_err(context(&to.node_id))?;
        if piece.len() < FILES_PIECE_BYTES {
            return Ok((output.size(), output.sha256()));
        }
    }
}

struct Side {
    agent: Endpoint,
    node_id: String,
    service: String,
}

impl Side {
    fn path(&self, step: &str, more: &str) -> String {
        format!("{AGENT_MOVE_PATH}?service={}&step={step}{more}", self.service)
    }

    fn step(&self, step: &str, more: &str) -> Result<()> {
        let reply = self.agent.call("POST", &self.path(step, more)).and_then(|reply| reply.text());
        reply.map(drop).map_err(context(&self.node_id))
    }
}

struct Output<'a> {
    side: &'a Side,
    offset: usize,
    piece: Cursor<Vec<u8>>,
}

impl Read for Output<'_> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            let (path, mut piece) = (self.side.path("read", &format!("&offset={}", self.offset)), Vec::new());
            let body = self.side.agent.call("POST", &path)?.body()?;
            self.offset += body.take(FILES_PIECE_BYTES as u64).read_to_end(&mut piece)?;
            self.piece = Cursor::new(piece);
        }
        self.piece.read(into)
    }
}
