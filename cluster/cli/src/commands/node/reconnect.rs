//! `orama cluster reconnect`: tells nodes the new public addresses of their peers, through WireGuard and without a
//! gateway. It needs no wallet: a node only tries these addresses for peers that it does not hear, and records one
//! after a handshake. One reachable node suffices, as the others ask it.

mod local;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use orama_mesh::PublicKey;
use orama_protocol::agent::WireguardPeerStatus;
use orama_protocol::peers::{ENDPOINTS_PATH, Endpoints, PeerEndpoint, is_heard};
use orama_protocol::states::NodePhase;
use orama_protocol::{WIREGUARD_PORT, node_id};

use crate::clients::agent::{NodeAgent, TunnelMode, failure, interface};
use crate::clients::node_file::NodeFile;
use crate::failure::{Exit, Failure};
use crate::output::{Output, on_this_cluster};
use crate::shared::connection::Connection;
use crate::shared::removed::proof;
use crate::text;
use crate::wait::Wait;

/// WireGuard retries a handshake every 5 s.
const LOOK_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct ReconnectArgs {
    /// Each node that has moved, by id or mesh address, and its new public address: node-10.0.0.2=203.0.113.9.
    #[arg(value_name = "NODE=HOST[:PORT]", required = true, value_parser = parse_move)]
    moves: Vec<Move>,
    /// A node or recovery file to reach its node with, instead of those of the environment; can be repeated.
    #[arg(long, value_name = "FILE")]
    at: Vec<PathBuf>,
    /// How to reach the nodes' mesh addresses.
    #[arg(long, value_enum, default_value_t = TunnelMode::Auto)]
    tunnel: TunnelMode,
    /// How long to wait until the nodes hear each other.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = text::parse_span)]
    wait: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Move {
    wg_ip: Ipv4Addr,
    ip: Ipv4Addr,
    /// None: as before.
    port: Option<u16>,
}

/// What one node answered.
struct Visit {
    key: PublicKey,
    wg_ip: Ipv4Addr,
    phase: NodePhase,
    /// The moved nodes that it has a handshake with, and those that it knows and has none with.
    heard: Vec<Ipv4Addr>,
    unheard: Vec<Ipv4Addr>,
    /// It has moved itself, has peers to call, and hears none of them.
    is_cut_off: bool,
}

/// Why a node could not be told the new addresses.
struct Missed {
    failure: Failure,
    /// It accepted the file's token, so the file is current, but it did not report its peers.
    lacks_interface: bool,
}

impl From<Failure> for Missed {
    fn from(failure: Failure) -> Self {
        Self { failure, lacks_interface: false }
    }
}

fn parse_move(text: &str) -> Result<Move, String> {
    let (node, place) = text.split_once('=').ok_or("write it as node-10.0.0.2=203.0.113.9")?;
    let wg_ip = node.trim().trim_start_matches("node-").parse();
    let wg_ip = wg_ip.map_err(|_| "name the node by its id or mesh address: only a gateway knows names")?;
    let (host, port) = place.split_once(':').map_or((place, None), |(host, port)| (host, Some(port)));
    let port = port.map(|port| port.parse().ok().filter(|port| *port != 0).ok_or("a port is 1 to 65535"));
    Ok(Move { wg_ip, ip: super::enroll::parse_host(host)?, port: port.transpose()? })
}

pub fn run(args: &ReconnectArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let mut named = BTreeSet::new();
    if let Some(twice) = args.moves.iter().find(|moved| !named.insert(moved.wg_ip)) {
        let what = format!("cannot reconnect {}: it is named twice", node_id(twice.wg_ip));
        return Err(Failure::new(Exit::Usage, what).next("give each node one address"));
    }
    let local = local::Local::read(args, connection)?;
    let (mut files, begun, mut said) = (local.nodes(), Instant::now(), BTreeSet::new());
    output.progress(&format!("contacting {} nodes", files.len()));
    let wait = Wait::up_to(Duration::from_secs(args.wait)).every(LOOK_EVERY);
    let mut asked_for_removals = Vec::new();
    let (visits, problems) = loop {
        let (mut visits, failures) = visit_all(&files, args, begun);
        // A node that has answered or unlocked since the last round may know of further removals.
        let answering = Vec::from_iter(visits.iter().map(|visit| (visit.key, visit.phase.clone())));
        if answering != asked_for_removals && !problems(&visits, &failures).is_empty() {
            asked_for_removals = answering;
            drop_removed(&mut files, &mut visits, args.tunnel, output);
        }
        refuse_strangers(&visits, &args.moves)?;
        let problems = problems(&visits, &failures);
        let notes = failures.iter().map(|it| it.failure.what().to_owned()).chain(problems.clone());
        notes.filter(|note| said.insert(note.clone())).for_each(|note| output.progress(&note));
        if problems.is_empty() || !wait.again_quietly() {
            break (visits, problems);
        }
    };
    let is_confirmed =
        |wg_ip| visits.iter().any(|visit| visit.wg_ip == wg_ip || visit.heard.contains(&wg_ip));
    let confirmed: Vec<Move> = args.moves.iter().copied().filter(|moved| is_confirmed(moved.wg_ip)).collect();
    local.update(&confirmed, output)?;
    if !problems.is_empty() {
        let exit = if visits.is_empty() { Exit::Unreachable } else { Exit::Unfinished };
        return Err(Failure::new(exit, format!("cannot reconnect the cluster: {}", problems.join("; ")))
            .next(
                "check the addresses, and that each node is up and its UDP port open; then run this again",
            ));
    }
    report(&visits, &confirmed, output);
    Ok(())
}

/// A removed node that still runs never hears its former peers, so the command must not wait for it.
fn drop_removed(files: &mut Vec<&NodeFile>, visits: &mut Vec<Visit>, tunnel: TunnelMode, output: &Output) {
    let has_answered = |file: &&NodeFile| visits.iter().any(|visit| visit.key == file.wireguard_public_key);
    let removed =
        proof::removed_among(&Vec::from_iter(files.iter().copied().filter(has_answered)), tunnel).removed;
    // Two sides that have removed each other cannot be told apart here.
    if removed.len() == visits.len() {
        return;
    }
    for file in files.extract_if(.., |file| removed.contains(&file.wireguard_public_key)) {
        output.progress(&proof::ignoring(file));
    }
    visits.retain(|visit| !removed.contains(&visit.key));
}

fn visit_all(files: &[&NodeFile], args: &ReconnectArgs, begun: Instant) -> (Vec<Visit>, Vec<Missed>) {
    let (mut visits, mut failures) = (Vec::new(), Vec::new());
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            files.iter().map(|file| scope.spawn(move || visit(file, args, begun))).collect();
        for thread in threads {
            match thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                Ok(visit) => visits.push(visit),
                Err(failure) => failures.push(failure),
            }
        }
    });
    (visits, failures)
}

fn visit(file: &NodeFile, args: &ReconnectArgs, begun: Instant) -> Result<Visit, Missed> {
    let failed = |error| failure(error, &format!("cannot reach {} at {}", file.node_id, file.endpoint()));
    let agent = NodeAgent::of(file, args.tunnel)?;
    let status = agent.status().map_err(failed)?;
    let phase = status.phase.clone();
    let peers =
        interface(status, &file.node_id).map_err(|failure| Missed { failure, lacks_interface: true })?.peers;
    let own_tunnel = format!("{}/32", file.operator_address()?.addr());
    let called =
        || peers.iter().filter(|peer| peer.endpoint.is_some() && !peer.allowed_ips.contains(&own_tunnel));
    let has_moved = args.moves.iter().any(|moved| moved.wg_ip == file.wg_ip);
    let is_cut_off = has_moved && called().next().is_some() && !called().any(is_heard);
    let (key, wg_ip) = (file.wireguard_public_key, file.wg_ip);
    let mut visit = Visit { key, wg_ip, phase, heard: vec![], unheard: vec![], is_cut_off };
    let mut endpoints = Vec::new();
    for moved in &args.moves {
        let address = format!("{}/32", moved.wg_ip);
        let Some(peer) = peers.iter().find(|peer| peer.allowed_ips.contains(&address)) else { continue };
        if is_back(peer, moved, begun.elapsed()) {
            visit.heard.push(moved.wg_ip);
            continue;
        }
        let port = moved.port.or(endpoint(peer).map(|old| old.port())).unwrap_or(WIREGUARD_PORT);
        visit.unheard.push(moved.wg_ip);
        endpoints.push(PeerEndpoint {
            public_key: peer.public_key.clone(),
            endpoint: format!("{}:{port}", moved.ip),
        });
    }
    if !endpoints.is_empty() {
        agent.put(ENDPOINTS_PATH, &Endpoints { endpoints }).map_err(failed)?;
    }
    Ok(visit)
}

/// A handshake from before this command may be from before the move.
fn is_back(peer: &WireguardPeerStatus, moved: &Move, running: Duration) -> bool {
    let is_new = peer.last_handshake_seconds.is_some_and(|age| age < running.as_secs());
    is_heard(peer) && (is_new || endpoint(peer).is_some_and(|at| at.ip() == moved.ip))
}

fn endpoint(peer: &WireguardPeerStatus) -> Option<SocketAddr> {
    peer.endpoint.as_deref()?.parse().ok()
}

fn refuse_strangers(visits: &[Visit], moves: &[Move]) -> Result<(), Failure> {
    let knows = |visit: &Visit, wg_ip| {
        visit.wg_ip == wg_ip || visit.heard.contains(&wg_ip) || visit.unheard.contains(&wg_ip)
    };
    let stranger = moves.iter().find(|moved| visits.iter().all(|visit| !knows(visit, moved.wg_ip)));
    let Some(stranger) = stranger.filter(|_| !visits.is_empty()) else { return Ok(()) };
    let what = format!("cannot reconnect {}: no node has such a peer", node_id(stranger.wg_ip));
    Err(Failure::new(Exit::NotFound, what)
        .next("write the mesh address first, and the new public one after `=`"))
}

/// A node that does not answer is no problem by itself: its file may be from an earlier enrollment.
fn problems(visits: &[Visit], failures: &[Missed]) -> Vec<String> {
    let missed = failures.iter().filter(|it| it.lacks_interface || visits.is_empty());
    let missed = missed.map(|it| it.failure.what().to_owned());
    let unheard: BTreeSet<Ipv4Addr> = visits.iter().flat_map(|visit| visit.unheard.clone()).collect();
    let problem = |wg_ip: Ipv4Addr| {
        let count = visits.iter().filter(|visit| visit.unheard.contains(&wg_ip)).count();
        format!("{count} of {} nodes do not hear {}", visits.len(), node_id(wg_ip))
    };
    let cut_off = visits.iter().filter(|visit| visit.is_cut_off && visit.unheard.is_empty());
    let cut_off = cut_off
        .map(|visit| format!("{} hears none of its peers, which may have moved too", node_id(visit.wg_ip)));
    unheard.into_iter().map(problem).chain(cut_off).chain(missed).collect()
}

fn report(visits: &[Visit], moves: &[Move], output: &Output) {
    let phase =
        |visit: &Visit| (node_id(visit.wg_ip), serde_json::Value::from(text::printable(&visit.phase, 64)));
    let json = serde_json::json!({
        "status": "reconnected",
        "moved": Vec::from_iter(moves.iter().map(|moved| node_id(moved.wg_ip))),
        "phases": serde_json::Map::from_iter(visits.iter().map(phase)),
    });
    let mut said = format!("{} nodes are connected at their new addresses", moves.len());
    if visits.iter().any(|visit| visit.phase == NodePhase::WaitingForPeers) {
        said += "\nLocked nodes unlock once the guardians' hold on a moved node has run out, by default in 10 minutes.";
    }
    if visits.iter().any(|visit| visit.phase == NodePhase::WaitingForOwner) {
        said += "\nSome nodes wait for the wallet: run `orama node unlock --all`.";
    }
    output.answer(&json, &on_this_cluster(&format!("{said}\nCheck the cluster with: orama status")));
}
