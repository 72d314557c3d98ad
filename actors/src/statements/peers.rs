//! Statements spread from node to node, so one that was off catches up without a gateway. Any member of the mesh may
//! ask: only the owner's signature counts, and a statement's secret is encrypted with the cluster secret.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use orama_config::statement::body;
use orama_policy::ClusterSecret;
use orama_protocol::rotation::Rotation;
use orama_protocol::statement::{Body as _, KINDS_MAX, OwnerStatement};
use orama_protocol::update::RELEASE_PORT;
use orama_protocol::{BODY_LIMIT_BYTES, Redacted};
use orama_wallet::{open_between, seal_between};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{Statements, store};
use crate::describe;
use crate::update::get;

/// On the port of releases.
const PEER_PATH: &str = "/statements";
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// A JSON list. Blocks.
pub(crate) fn for_peers(volume_root: &Path) -> Option<Vec<u8>> {
    let stored = store::read_all(volume_root);
    let rotation =
        stored.get(Rotation::KIND).and_then(|it| body::<Rotation>(&it.as_ref().ok()?.statement).ok());
    // Revoked and demoted nodes know the secret that a rotation replaces.
    let key = key(volume_root, rotation.map_or(0, |rotation| rotation.epoch));
    let sealed = |mut statement: OwnerStatement| {
        if let Some(secret) = statement.secret.take() {
            let sealed =
                seal_between(key.as_ref()?, statement.sha256().as_bytes(), secret.expose().as_bytes());
            statement.secret = Some(Redacted::new(sealed.ok()?));
        }
        Some(statement)
    };
    let stored = stored.into_values().flatten();
    serde_json::to_vec(&stored.filter_map(|stored| sealed(stored.statement)).collect::<Vec<_>>()).ok()
}

/// Asks another of the `nodes` after each pause, for as long as the agent lives.
pub async fn ask_peers(statements: Statements, nodes: impl Fn() -> Vec<Ipv4Addr>, pause: Duration) {
    let client = awc::Client::builder().timeout(ANSWER_LIMIT).disable_redirects().finish();
    // From a random place, or all nodes would ask the same one at a time.
    for turn in getrandom::u32().unwrap_or(0) as usize.. {
        tokio::time::sleep(pause).await;
        let nodes = nodes();
        let Some(node) = turn.checked_rem(nodes.len()).and_then(|place| nodes.get(place)) else { continue };
        let url = format!("http://{node}:{RELEASE_PORT}{PEER_PATH}");
        match get(&client, &url, ANSWER_LIMIT, BODY_LIMIT_BYTES).await {
            Ok(Some(answer)) => statements.accept_from_peer(&answer).await,
            Ok(None) => {}
            Err(why) => tracing::debug!("cannot query a peer for statements: {why}"),
        }
    }
}

impl Statements {
    pub(super) async fn accept_from_peer(&self, answer: &[u8]) {
        let (Ok(own), Ok(attached)) = (self.report(false).await, self.opened()) else { return };
        // Without an owner nothing is signed, and without a cluster id the owner's other clusters could not be told apart.
        if own.owner.is_none() || own.cluster.is_none() {
            return;
        }
        let offered: Vec<OwnerStatement> = serde_json::from_slice(answer).unwrap_or_default();
        for mut statement in offered.into_iter().take(KINDS_MAX) {
            let completes = |sequence| sequence == statement.sequence && self.misses_secret(&statement.kind);
            let held = own.held.get(&statement.kind).map(|held| held.sequence);
            // A worker has no secrets to offer.
            let is_partial = statement.secret_sha256.is_some() && statement.secret.is_none();
            if held.is_some_and(|held| held >= statement.sequence && !completes(held))
                || is_partial && self.takes_secrets()
            {
                continue;
            }
            statement.secret = statement.secret.take().and_then(|sealed| {
                let key = key(&attached.volume_root, 0)?;
                let opened = open_between(&key, statement.sha256().as_bytes(), sealed.expose()).ok()?;
                Some(Redacted::new(std::str::from_utf8(&opened).ok()?.to_owned()))
            });
            if let Err(error) = self.accept(statement).await {
                tracing::warn!("from a peer: {}", describe(&error));
            }
        }
    }
}

fn key(volume_root: &Path, lowest_epoch: u64) -> Option<Zeroizing<[u8; 32]>> {
    let held = crate::secrets::credentials(volume_root).ok().filter(|it| it.epoch() >= lowest_epoch)?;
    let secret = ClusterSecret::of(held.cluster_secret().filter(|secret| !secret.is_empty())?).current();
    let hash = Sha256::new_with_prefix("orama statement secrets 1").chain_update(secret.as_bytes());
    Some(Zeroizing::new(hash.finalize().into()))
}
