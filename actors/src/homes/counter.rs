//! Notices that this node's disk was restored from a snapshot. Before a boot starts a service with unshared data, and while
//! one runs, the node raises a counter on its volume, and then gives it to other nodes. After a boot, a higher value from one
//! of them proves that the disk went back. The node authenticates each value, so no peer can stop a service by inventing one.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use hmac::{Hmac, KeyInit as _, Mac as _};
use orama_protocol::routes::STAMP;
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

use super::witness::{Reply, Request};
use super::{Inputs, PUBLISHER, edit, edit_in_any_case, unshared};
use crate::shared::facts::copies::{Copies, DiskCheck, Stamp};
use crate::shared::facts::{LocalCopies, LocalNode, ServicePlacement};
use crate::shared::peers;

/// A snapshot that is younger than this when its node stops is not noticed.
const RAISE_EVERY: Duration = Duration::from_secs(5);
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// After this time one witness that has stayed on is enough, and the boot no longer waits for any.
const MAJORITY_LIMIT: Duration = Duration::from_secs(10);
/// The time that a node gets to fetch the settings that its peers have, which may name another home.
const SETTINGS_LIMIT: Duration = Duration::from_secs(60);
const WITNESSES: usize = 5;
/// A restored counter skips this far, past the values that only witnesses that are off may have.
const SKIP: u64 = 1 << 20;

pub(super) async fn run(inputs: &Inputs) {
    let _or_shutdown = inputs.node.watch().wait_for(|node| node.volume_ready).await.map(drop);
    let (began, boot, mut behind_since) = (orama_runtime::now(), boot_name(), None);
    let mut profiles = inputs.profiles.watch();
    loop {
        let in_use = services_where(inputs, LocalCopies::may_run);
        let is_known =
            inputs.node.get().listed || inputs.keys.custody().is_some() || inputs.node.enrolled_now();
        if is_known
            && inputs.node.get().volume_ready
            && inputs.copies.get().counter_at_boot.is_some()
            && let Err(why) = round(inputs, boot, orama_runtime::elapsed(began), &mut behind_since).await
        {
            tracing::debug!("cannot store the disk's counter: {why}");
        }
        let is_pending = inputs.copies.get().check == DiskCheck::Pending;
        // A service that comes to this node gets its first stamp while it starts.
        let has_arrived = || !services_where(inputs, LocalCopies::may_run).is_subset(&in_use);
        let arrival = async { while !has_arrived() && profiles.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(if is_pending { ASK_AGAIN } else { RAISE_EVERY }, arrival).await;
    }
}

/// Returns the services with unshared data that pass the test.
fn services_where(inputs: &Inputs, test: fn(&LocalCopies, &str) -> bool) -> BTreeSet<String> {
    let names = unshared(&inputs.profiles).into_iter().map(|policy| policy.name.clone());
    names.filter(|name| test(&inputs.copies, name)).collect()
}

/// Tells this run of the agent from all others.
fn boot_name() -> &'static str {
    static NAME: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    NAME.get_or_init(|| format!("{:08x}{:08x}", orama_runtime::jitter(), orama_runtime::jitter()))
}

async fn round(
    inputs: &Inputs,
    boot: &str,
    since_boot: Duration,
    behind_since: &mut Option<Instant>,
) -> Result<(), String> {
    let check = inputs.copies.get().check;
    let is_in_use = !services_where(inputs, LocalCopies::may_run).is_empty();
    if !is_in_use && check == DiskCheck::Answered {
        return Ok(());
    }
    // A disk that was formatted in this boot cannot have gone back.
    let witnesses = if inputs.node.enrolled_now() && !is_in_use {
        Vec::new()
    } else {
        witnesses(&inputs.node, &inputs.placement)
    };
    let stamp = if is_in_use { raise(inputs, boot).await } else { None };
    let (answered, replies): (Vec<_>, Vec<_>) = ask(inputs, &witnesses, stamp).await.into_iter().unzip();
    let mut noticed = note(inputs, &replies, boot).await;
    if check != DiskCheck::Answered {
        let is_behind = replies.iter().any(|reply| reply.revision > inputs.placement.revision());
        let is_behind = is_behind
            && orama_runtime::elapsed(*behind_since.get_or_insert_with(orama_runtime::now)) < SETTINGS_LIMIT;
        let lacks_home = !inputs.node.enrolled_now()
            && unshared(&inputs.profiles).iter().any(|it| inputs.placement.lacks_home(&it.name));
        let next = match judge(&replies, witnesses.len(), since_boot) {
            DiskCheck::Answered if is_behind => check,
            _ if lacks_home && since_boot < MAJORITY_LIMIT => check,
            next => next,
        };
        // Not sooner: a new stamp could replace the one that shows a restore. Silent nodes would only delay the start.
        if next == DiskCheck::Answered && !services_where(inputs, LocalCopies::may_run_after_check).is_empty()
        {
            let replies = ask(inputs, &answered, raise(inputs, boot).await).await;
            let replies = Vec::from_iter(replies.into_iter().map(|(_, reply)| reply));
            noticed = noticed.and(note(inputs, &replies, boot).await);
        }
        edit(&inputs.statements, &inputs.copies, |copies| copies.check = next).await?;
    }
    noticed
}

/// Returns no stamp if the higher counter cannot be stored.
async fn raise(inputs: &Inputs, boot: &str) -> Option<Stamp> {
    edit(&inputs.statements, &inputs.copies, |copies| copies.stored.counter += 1).await.ok()?;
    let mut copies = inputs.copies.get();
    // A service is stored only once it has run here.
    for service in services_where(inputs, LocalCopies::may_run_after_check) {
        copies.stored.services.entry(service).or_default();
    }
    Some(stamp_of(&copies, boot, inputs.placement.revision(), &inputs.membership.stamp_key(PUBLISHER)))
}

/// Returns the witnesses that answer, each with its reply.
async fn ask(inputs: &Inputs, witnesses: &[Ipv4Addr], stamp: Option<Stamp>) -> Vec<(Ipv4Addr, Reply)> {
    let request = Request { key: inputs.membership.machines().own_key.clone().unwrap_or_default(), stamp };
    let asked = witnesses.iter().map(async |node| {
        let reply = peers::request(*node, STAMP).send_json::<Reply>(&request).await;
        Some((*node, reply.ok()??))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// The services must stay down even if the finding cannot be stored. The witnesses then repeat it at the next boot.
async fn note(inputs: &Inputs, replies: &[Reply], boot: &str) -> Result<(), String> {
    let key = inputs.membership.stamp_key(PUBLISHER);
    let stamps = Vec::from_iter(replies.iter().filter_map(|reply| reply.stamp.as_ref()));
    edit_in_any_case(&inputs.statements, &inputs.copies, |copies| notice(copies, &stamps, boot, &key)).await
}

fn witnesses(node: &LocalNode, placement: &ServicePlacement) -> Vec<Ipv4Addr> {
    let own = node.get().identity.map(|identity| identity.wg_ip);
    let nodes = placement.nodes_in_order().into_iter().map(|(_, address)| address);
    nodes.filter(|address| Some(*address) != own).take(WITNESSES).collect()
}

pub(super) fn judge(replies: &[Reply], asked: usize, since_boot: Duration) -> DiskCheck {
    match replies.iter().any(|reply| !reply.was_off) {
        _ if asked == 0 || 2 * replies.len() > asked => DiskCheck::Answered,
        _ if since_boot < MAJORITY_LIMIT => DiskCheck::Pending,
        false => DiskCheck::Unanswered,
        true => DiskCheck::Answered,
    }
}

pub(super) fn stamp_of(copies: &Copies, boot: &str, revision: u64, key: &[u8; 32]) -> Stamp {
    let (counter, services) = (copies.stored.counter, copies.stored.services.keys().cloned().collect());
    let stamp = Stamp { counter, boot: boot.into(), revision, services, mac: String::new() };
    Stamp { mac: mac(&stamp, key), ..stamp }
}

fn mac(Stamp { counter, boot, revision, services, .. }: &Stamp, key: &[u8; 32]) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.update(serde_json::json!([counter, boot, revision, services]).to_string().as_bytes());
    orama_protocol::hex(&mac.finalize().into_bytes())
}

/// Marks the folders as rewound if one of the stamps is from a future that this disk has not seen.
pub(super) fn notice(copies: &mut Copies, stamps: &[&Stamp], boot: &str, key: &[u8; 32]) {
    let is_genuine = |stamp: &Stamp| bool::from(mac(stamp, key).as_bytes().ct_eq(stamp.mac.as_bytes()));
    let later = stamps.iter().filter(|it| it.boot != boot && Some(it.counter) > copies.counter_at_boot);
    let Some(latest) = later.filter(|it| is_genuine(it)).max_by_key(|it| it.counter) else { return };
    for service in &latest.services {
        let folder = copies.stored.services.entry(service.clone()).or_default();
        // Data that later settings have brought or chosen is newer than all that was lost.
        if folder.generation <= latest.revision {
            folder.rewound_from = folder.rewound_from.max(Some(latest.revision));
        }
    }
    copies.stored.counter = latest.counter.max(copies.stored.counter) + SKIP;
    copies.counter_at_boot = Some(copies.stored.counter);
}
