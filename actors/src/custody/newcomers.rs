//! How a node hears of others when no gateway reaches it: one that was off while another joined does not know who calls, and that one may
//! lead the cluster by then. So it asks the nodes that it knows, now and then, whom the owner has admitted. Their word counts for nothing
//! and his signature for all, so they may be asked without a token. This adds peers; only a gateway's list takes one away.

use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::peers::Peer;
use orama_protocol::update::RELEASE_PORT;
use orama_volume::PeerState;
use orama_volume::vault::{AGENT_DIRECTORY, VaultError, read_bounded, write_atomically};

use super::Meet;
use crate::registry::Registry;
use crate::update::get;
use crate::{describe, update};

/// Inside the volume: the others with the owner's signatures, which the header has no room for.
const FILE: &str = "admitted.json";
/// [`orama_protocol::peers::PEERS_MAX`] invited nodes take a quarter of it.
const LIMIT_BYTES: usize = orama_protocol::BODY_LIMIT_BYTES;
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// Between two questions, each to another node.
pub const ASK_EVERY: Duration = Duration::from_secs(30);

fn file(volume_root: &Path) -> PathBuf {
    volume_root.join(AGENT_DIRECTORY).join(FILE)
}

/// Before the header gains a peer, since its admission gives it its role. The admissions of `known` peers that the list
/// omits stay, marked as leaving.
pub(super) fn keep(volume_root: &Path, listed: &[Peer], known: &[PeerState]) {
    let listed = listed.iter().filter(|peer| peer.admission.is_some());
    let is_known = |peer: &Peer| known.iter().any(|known| known.public_key == peer.public_key);
    let is_omitted =
        |peer: &Peer| is_known(peer) && listed.clone().all(|it| it.public_key != peer.public_key);
    let omitted =
        admitted(volume_root).into_iter().filter(is_omitted).map(|peer| Peer { leaving: true, ..peer });
    store(volume_root, listed.clone().cloned().chain(omitted).collect());
}

/// Adds those of `named` that become peers. It must name each key once, so that the entry is the verified one.
pub(super) fn add(volume_root: &Path, named: &[Peer], newcomers: &[PeerState]) {
    let is_new = |peer: &Peer| newcomers.iter().any(|new| new.public_key == peer.public_key);
    let before = admitted(volume_root).into_iter().filter(|peer| !is_new(peer));
    store(volume_root, before.chain(named.iter().filter(|peer| is_new(peer)).cloned()).collect());
}

fn store(volume_root: &Path, admitted: Vec<Peer>) {
    let text = serde_json::to_vec(&admitted).unwrap_or_default();
    if let Err(error) = write_atomically(&file(volume_root), &text, 0o600) {
        tracing::warn!("cannot store the admissions of the other nodes: {}", describe(&error));
    }
}

/// None if the file cannot be read.
pub(crate) fn admitted(volume_root: &Path) -> Vec<Peer> {
    kept(volume_root).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}

/// What another node is told that asks.
pub(crate) fn kept(volume_root: &Path) -> Result<Vec<u8>, VaultError> {
    read_bounded(&file(volume_root), LIMIT_BYTES).map(|text| text.to_vec())
}

/// Goes on for as long as the agent lives.
pub async fn ask(registry: Registry, every: Duration) {
    let client = awc::Client::builder().timeout(ANSWER_LIMIT).disable_redirects().finish();
    // From a random place, or after a power outage all nodes would ask the same one at a time.
    for turn in getrandom::u32().unwrap_or(0) as usize.. {
        tokio::time::sleep(every).await;
        let mut nodes = registry.facts.node().members;
        nodes.retain(|member| member.is_node);
        let Some(asked) = turn.checked_rem(nodes.len()).and_then(|place| nodes.get(place)) else { continue };
        let url = format!("http://{}:{RELEASE_PORT}{}", asked.wg_ip, update::MEMBERS_PATH);
        let told = match get(&client, &url, ANSWER_LIMIT, LIMIT_BYTES).await {
            Ok(Some(text)) => serde_json::from_slice(&text).map_err(|error| format!("{url}: {error}")),
            Ok(None) => continue,
            Err(why) => Err(why),
        };
        let met = match told {
            Ok(peers) => registry.custody.ask(Meet(peers)).await.map_err(|error| error.to_string()),
            Err(why) => Err(why),
        };
        match met {
            Ok(Ok(())) => {}
            Ok(Err(problem)) => {
                tracing::debug!("cannot use the member list of {}: {}", asked.node_id, describe(&problem))
            }
            Err(why) => tracing::debug!("cannot query a peer for new members: {why}"),
        }
    }
}
