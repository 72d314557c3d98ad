//! Spreads statements from node to node, so that a node that was off catches up without a gateway. Any mesh
//! member may ask for them: a statement needs the owner's signature to count, and its secret is encrypted
//! with the cluster secret.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use orama_config::statement::body;
use orama_policy::ClusterSecret;
use orama_protocol::rotation::Rotation;
use orama_protocol::statement::{Body as _, KINDS_MAX, OwnerStatement, RECORDS_MAX, record_name};
use orama_protocol::{Redacted, routes};
use orama_wallet::{open_between, seal_between};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{digests, machine};
use crate::describe;
use crate::shared::facts::ledger::{Statements, store};
use crate::shared::peers::{self, RoundRobin};

/// Returns the stored statements as a JSON list, with their secrets encrypted. It has only those records that the caller's
/// digests do not cover, as far as they fit. This call blocks.
pub(crate) fn for_peers(volume_root: &Path, their_digests: Option<&str>) -> Option<Vec<u8>> {
    let stored = store::read_all(volume_root);
    let rotation =
        stored.get(Rotation::KIND).and_then(|it| body::<Rotation>(&it.as_ref().ok()?.statement).ok());
    // Never encrypt with a secret that a rotation has replaced, since revoked and demoted nodes know it.
    let key = key(volume_root, rotation.map_or(0, |rotation| rotation.epoch));
    let sealed = |mut statement: OwnerStatement| {
        if let Some(secret) = statement.secret.take() {
            let sealed =
                seal_between(key.as_ref()?, statement.sha256().as_bytes(), secret.expose().as_bytes());
            statement.secret = Some(Redacted::new(sealed.ok()?));
        }
        Some(statement)
    };
    let stored = stored.into_values().flatten().map(|stored| stored.statement);
    let (records, others): (Vec<_>, Vec<_>) = stored.partition(|it| record_name(&it.kind).is_some());
    let others = Vec::from_iter(others.into_iter().filter_map(sealed));
    let mut room =
        routes::STATEMENTS.reply_limit_bytes.saturating_sub(serde_json::to_vec(&others).ok()?.len());
    let fits = |record: &OwnerStatement| {
        let bytes = serde_json::to_vec(record).map_or(usize::MAX, |it| it.len() + ",".len());
        room.checked_sub(bytes).map(|left| room = left).is_some()
    };
    let records = their_digests.map_or_else(Vec::new, |theirs| digests::differing(records, theirs));
    // A record needs the settings that it follows, so those go first.
    let reply = others.into_iter().chain(records.into_iter().filter_map(sealed).filter(fits));
    serde_json::to_vec(&Vec::from_iter(reply)).ok()
}

/// Asks one of `nodes` for its statements after each pause, in rotation, for as long as the agent runs.
pub async fn ask_peers(statements: Statements, nodes: impl Fn() -> Vec<Ipv4Addr>, pause: Duration) {
    let mut turns = RoundRobin::new();
    loop {
        tokio::time::sleep(pause).await;
        let Some(node) = turns.next(&nodes(), 1).pop() else { continue };
        let ledger = statements.ledger();
        let whole = ledger.held.values().filter(|it| !machine::misses_secret(&ledger, &it.kind));
        let request = peers::request(node, routes::STATEMENTS).with("records", &digests::of(whole));
        drop(ledger);
        match request.send().await {
            Ok(offered) => statements.accept_from_peer(offered.unwrap_or_default()).await,
            Err(why) => tracing::debug!("cannot query {node} for statements: {why}"),
        }
    }
}

impl Statements {
    pub(super) async fn accept_from_peer(&self, offered: Vec<OwnerStatement>) {
        let (Ok(own), Some(volume_root)) = (self.report(false).await, self.open_volume()) else { return };
        // Accept nothing from peers without an owner, since nothing is signed then, or without a cluster ID,
        // since statements for the owner's other clusters would pass.
        if own.owner.is_none() || own.cluster.is_none() {
            return;
        }
        let wanted =
            offered.into_iter().take(KINDS_MAX + RECORDS_MAX).filter(|it| machine::wants(&self.ledger(), it));
        for mut statement in wanted {
            statement.secret = statement.secret.take().and_then(|sealed| {
                let key = key(volume_root, 0)?;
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
    let held =
        crate::shared::keyring::credentials(volume_root).ok().filter(|it| it.epoch() >= lowest_epoch)?;
    let secret = ClusterSecret::of(held.cluster_secret().filter(|secret| !secret.is_empty())?).current();
    let hash = Sha256::new_with_prefix("orama statement secrets 1").chain_update(secret.as_bytes());
    Some(Zeroizing::new(hash.finalize().into()))
}
