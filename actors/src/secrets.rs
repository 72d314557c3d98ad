//! Keeps the node's secrets what the owner's statements say: it takes grants, and switches to a new secret epoch.
//! `orama_config::grant` decides what is taken; here it is stored and put to use.
//!
//! ```text
//! epoch N ── rotation statement, grant ──► prepared ── commit, or a committed grant ──► epoch N+1
//!    └────────────────── statement and committed grant, for a node that was off ───────────┘
//! ```

mod peers;
mod restart;
pub mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use orama_config::grant::{Entitlement, GrantError, Keyring};
use orama_mesh::{PrivateKey, PublicKey};
use orama_policy::{Common, OtherNode, Policy};
use orama_protocol::mesh_control::LINE_LIMIT_BYTES;
use orama_protocol::rotation::{Grant, GrantRequest, HeldSecret, NodeSecrets, Rotation, SecretQuery};
use orama_volume::vault::{Vault, VaultError};
use orama_wallet::Address;
pub use peers::routes;
pub use store::{agent_token, credentials, provision};
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::custody::{Record, RecordProblem};
use crate::facts::{ApiToken, Facts, Scope};
use crate::ports::LaunchFailure;
use crate::services::ServicesActor;
use crate::socket::line_of;
use crate::supervise::{Link, lock};
use crate::{describe, roles};

const ALARM: &str = "secrets";
/// Pause between two rounds of requests to peers; it doubles up to the second.
const ASK_AGAIN: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// Rounds without success before the alarm: about a minute.
const ROUNDS_BEFORE_ALARM: u32 = 10;

#[derive(Debug, thiserror::Error)]
pub enum SecretsError {
    #[error("the grant is refused")]
    Refused(#[from] GrantError),
    #[error("cannot use the node's secrets: the volume is not open; unlock the node first")]
    Locked,
    #[error("cannot rotate the cluster secret before the release is finalized; see `orama release finalize`")]
    NotFinalized,
    #[error("cannot switch to secret epoch {0}: this node has no grant for it")]
    NotPrepared(u64),
    #[error("cannot issue grants until the owner's {0} statement has arrived")]
    Behind(String),
    #[error("{0} is not a member here")]
    Stranger(String),
    #[error("cannot read or store the node's secrets")]
    Store(#[from] VaultError),
    #[error(transparent)]
    Header(#[from] RecordProblem),
}

impl SecretsError {
    /// For an HTTP response.
    pub fn status(&self) -> u16 {
        match self {
            Self::Refused(GrantError::Malformed) => 400,
            Self::Refused(GrantError::LowerEpoch { .. }) | Self::NotFinalized | Self::NotPrepared(_) => 409,
            Self::Refused(_) | Self::Stranger(_) => 403,
            Self::Locked | Self::Behind(_) => 503,
            Self::Store(_) | Self::Header(_) => 500,
        }
    }
}

/// A handle; all clones see the same.
#[derive(Clone, Default)]
pub struct Secrets(Arc<Inner>);

#[derive(Default)]
struct Inner {
    attached: OnceLock<(PathBuf, Record)>,
    /// Held from reading the keyring until it is written and in use.
    working: Mutex<()>,
    status: Mutex<Option<NodeSecrets>>,
    first_token: Mutex<Option<ApiToken>>,
    /// Services that may still run with former secrets.
    outdated: watch::Sender<BTreeSet<String>>,
    changes: watch::Sender<()>,
    /// By WireGuard key, the issuer whose secrets a peer has proven to hold.
    proofs: Mutex<BTreeMap<String, Address>>,
}

impl Secrets {
    /// `None` until the volume has been open.
    pub fn status(&self) -> Option<NodeSecrets> {
        lock(&self.0.status).clone()
    }

    /// The token of the enrollment. Node and recovery files hold it, so their tunnels keep using it after a rotation.
    pub fn first_token(&self) -> Option<ApiToken> {
        lock(&self.0.first_token).clone()
    }

    /// Written by the boot actor, from the header.
    pub fn set_first_token(&self, digest: Option<[u8; 32]>) {
        *lock(&self.0.first_token) = digest.map(|digest| ApiToken { digest, scope: Scope::ReadOnly });
    }

    /// Called by the unlock actor, after which the header's digest counts no longer.
    pub(crate) fn read_first_token(&self, volume_root: &Path) {
        let token = Vault::at(volume_root).agent_token().ok();
        *lock(&self.0.first_token) =
            token.map(|token| ApiToken { digest: token.sha256(), scope: Scope::Full });
    }

    fn attached(&self) -> Result<&(PathBuf, Record), SecretsError> {
        self.0.attached.get().ok_or(SecretsError::Locked)
    }

    pub(crate) fn publish(&self, keyring: &Keyring, rotation: Option<&Rotation>) {
        let mut status = lock(&self.0.status);
        *status = Some(NodeSecrets {
            epoch: keyring.current.epoch(),
            issuer: keyring.current.issuer().to_string(),
            prepared: keyring.prepared(rotation).map(|next| next.epoch()),
            has_cluster_secret: keyring.current.cluster_secret().is_some(),
            problem: status.take().and_then(|before| before.problem),
        });
    }
}

/// What fills the private files of a service that starts now.
pub fn of_service(
    facts: &Facts,
    volume_root: &Path,
    policy: &Policy,
    others: Vec<OtherNode>,
) -> Result<Common, LaunchFailure> {
    if facts.forwards_only(&policy.name) {
        return Ok(Common::withholding(others));
    }
    let common = credentials(volume_root).map_err(|error| LaunchFailure(describe(&error)))?.common(others);
    match common.lacks(policy) {
        Some(name) => {
            Err(LaunchFailure(format!("it waits for the secret of {name} from a control-plane node")))
        }
        None => Ok(common),
    }
}

/// Whether that node may know this node's secrets. After a rotation, only if the rotation lists its machine, or the machine
/// has proven that it holds the new secrets: an admission does not tell a node that joined since from a revoked one.
pub(crate) fn is_recipient(facts: &Facts, node_id: &str) -> bool {
    let stored = || Some(credentials(&facts.secrets().0.attached.get()?.0).ok()?.epoch());
    let epoch = facts.secrets().status().map(|status| status.epoch).or_else(stored).unwrap_or(0);
    let Some(rotation) = rotation(facts) else { return epoch == 0 };
    // A node that is enrolled after a rotation has the secrets before the statements.
    let knows_roles = epoch == 0 || rotation.epoch >= epoch && awaited(facts, &rotation).is_none();
    knows_roles && stays(facts, &rotation, node_id)
}

fn stays(facts: &Facts, rotation: &Rotation, node_id: &str) -> bool {
    let Some(key) = facts.machines().key_of(node_id) else { return false };
    let proven = lock(&facts.secrets().0.proofs).get(&key).copied();
    rotation.nodes.get(node_id) == Some(&key)
        || proven.is_some_and(|it| rotation.issuer.parse().ok() == Some(it))
}

fn rotation(facts: &Facts) -> Option<Rotation> {
    facts.statements().latest::<Rotation>().map(|accepted| accepted.body)
}

/// The kind of a statement that came before this rotation, and has not arrived.
fn awaited<'a>(facts: &Facts, rotation: &'a Rotation) -> Option<&'a String> {
    let held = |kind: &str| facts.statements().statement(kind).map_or(0, |held| held.sequence);
    rotation.after.iter().find_map(|(kind, sequence)| (held(kind) < *sequence).then_some(kind))
}

/// The node's key, vouched for to the holder of this X25519 key.
pub async fn request(facts: &Facts, reader: PublicKey) -> Result<GrantRequest, SecretsError> {
    check_rollback(facts)?;
    application(facts, reader).await
}

/// A rollback to a release from before rotations would lose the new secrets.
fn check_rollback(facts: &Facts) -> Result<(), SecretsError> {
    let is_safe = facts.finalized() || crate::finalize::keeps_secrets(&facts.secrets().attached()?.0);
    if is_safe { Ok(()) } else { Err(SecretsError::NotFinalized) }
}

async fn application(facts: &Facts, reader: PublicKey) -> Result<GrantRequest, SecretsError> {
    let shared = agree(facts, reader).await?;
    with_keyring(facts, move |keyring, place| {
        let key = store::node_key(place.volume_root)?.public_key();
        Ok((keyring.current.request(place.node_id, key, &shared)?, false))
    })
    .await
}

/// The answer to a `SecretQuery` of this node's gateway, or None if the line is something else.
pub async fn answer_line(facts: &Facts, line: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let SecretQuery::ClusterSecret = serde_json::from_slice(line).ok()?;
    let held = async {
        let record = &facts.secrets().attached()?.1;
        let founder = record.door().await?.and_then(|door| door.authority().wallet());
        let cluster_secret = record.cluster_secret().await?.cluster_secret;
        Ok::<_, SecretsError>(HeldSecret { cluster_secret, founder: founder.map(|it| it.to_string()) })
    };
    Some(match held.await {
        Ok(held) => line_of(&held, LINE_LIMIT_BYTES),
        Err(error) => crate::wg::refuse_line(&describe(&error)),
    })
}

/// Takes a grant that came with the agent token, and invites the other nodes to get theirs here.
pub async fn accept(facts: &Facts, grant: Grant) -> Result<(), SecretsError> {
    if grant.epoch > 0 {
        check_rollback(facts)?;
    }
    take(facts, grant).await?;
    actix_rt::spawn(peers::wake_all(facts.clone()));
    Ok(())
}

/// Switches to the prepared epoch, and has the other nodes follow.
pub async fn commit(facts: &Facts, epoch: u64) -> Result<(), SecretsError> {
    with_keyring(facts, move |keyring, place| {
        let is_switched = keyring.commit(place.rotation.filter(|rotation| rotation.epoch == epoch));
        match keyring.current.epoch() {
            held if held == epoch => Ok(((), is_switched)),
            held if held > epoch => Err(GrantError::LowerEpoch { found: epoch, held }.into()),
            _ => Err(SecretsError::NotPrepared(epoch)),
        }
    })
    .await?;
    actix_rt::spawn(peers::wake_all(facts.clone()));
    Ok(())
}

/// Starts the tasks that follow the statements for as long as the agent lives. `pause` is the longest time between two looks.
pub fn follow(
    facts: &Facts,
    services: &Link<ServicesActor>,
    record: Record,
    volume_root: &Path,
    pause: Duration,
) {
    facts.secrets().0.attached.get_or_init(|| (volume_root.into(), record));
    actix_rt::spawn(restart::follow(facts.clone(), services.clone()));
    actix_rt::spawn(reconcile(facts.clone(), pause));
}

async fn reconcile(facts: Facts, pause: Duration) {
    let (mut node, mut profiles) = (facts.watch(), facts.watch_profiles());
    let (mut statements, mut changes) = (facts.statements().changes(), facts.secrets().0.changes.subscribe());
    let (mut asker, mut rounds, mut failures) = (peers::Asker::new(), 0_u32, 0);
    let mut machines = facts.watch_machines();
    while node.wait_for(|node| node.volume_ready).await.is_ok() {
        let outcome = round(&facts, &mut asker).await;
        rounds = if outcome == Ok(true) { 0 } else { rounds + 1 };
        let problem = outcome.err();
        failures = if problem.is_some() { failures + 1 } else { 0 };
        match &problem {
            Some(problem) if failures >= ROUNDS_BEFORE_ALARM => facts.set_alarm(ALARM, problem),
            Some(_) => {}
            None => facts.clear_alarm(ALARM),
        }
        if let Some(status) = lock(&facts.secrets().0.status).as_mut() {
            status.problem = problem;
        }
        let again = |failures| orama_failure::pause(ASK_AGAIN.0, ASK_AGAIN.1, failures).min(pause);
        tokio::select! {
            () = tokio::time::sleep(rounds.checked_sub(1).map_or(pause, again)) => {}
            _ = statements.changed() => {}
            _ = profiles.changed() => {}
            _ = machines.changed() => {}
            _ = changes.changed() => rounds = 0,
        }
    }
}

/// Returns whether there is nothing left to wait for, or what keeps the node from its secrets.
async fn round(facts: &Facts, asker: &mut peers::Asker) -> Result<bool, String> {
    settle(facts).await.map_err(|error| describe(&error))?;
    match need(facts).await.map_err(|error| describe(&error))? {
        Need::Nothing => Ok(peers::seek_proofs(facts).await),
        Need::Commit => {
            asker.ask(facts).await.map_err(|why| format!("cannot follow the switch to the new secret: {why}"))
        }
        Need::Grant(what) => match asker.ask(facts).await {
            Ok(true) => Ok(false),
            Ok(false) => Err(format!("cannot get {what}: no control-plane node has anything newer")),
            Err(why) => Err(format!("cannot get {what}: {why}")),
        },
        Need::Rotation(epoch) => Err(format!(
            "the owner's rotation to epoch {epoch} does not match this node's secret; run `orama cluster rotate` again"
        )),
    }
}

enum Need {
    Nothing,
    Grant(String),
    Commit,
    /// Only a new statement helps.
    Rotation(u64),
}

async fn need(facts: &Facts) -> Result<Need, SecretsError> {
    with_keyring(facts, |keyring, place| {
        let held = &keyring.current;
        let is_other = |rotation: &Rotation| {
            rotation.epoch == held.epoch()
                && !rotation.issuer.parse::<Address>().is_ok_and(|it| held.issuer() == it)
        };
        let need = match place.rotation {
            Some(_) if keyring.prepared(place.rotation).is_some() => Need::Commit,
            Some(it) if it.epoch > held.epoch() => Need::Grant(format!("the secrets of epoch {}", it.epoch)),
            Some(it) if is_other(it) => Need::Rotation(it.epoch),
            _ if held.cluster_secret().is_some() => Need::Nothing,
            _ => {
                match roles::entitlement(place.facts, place.node_id).filter(|it| *it != held.entitlement()) {
                    Some(Entitlement::ControlPlane) => Need::Grant("the cluster secret".into()),
                    Some(Entitlement::Worker(_)) => Need::Grant("the secrets of this node's services".into()),
                    None => Need::Nothing,
                }
            }
        };
        Ok((need, false))
    })
    .await
}

/// What follows a write of the keyring, and is repeated after a power cut.
async fn settle(facts: &Facts) -> Result<(), SecretsError> {
    let digests = with_keyring(facts, |keyring, Place { volume_root, .. }| {
        store::tidy(volume_root)?;
        if keyring.current.token().is_none() {
            return Ok((None, false));
        }
        let (current, first) = (agent_token(volume_root)?, Vault::at(volume_root).agent_token()?);
        Ok((Some((current.sha256(), first.sha256())), false))
    });
    let Some((current, first)) = digests.await? else { return Ok(()) };
    Ok(facts.secrets().attached()?.1.write_tokens(current, first).await?)
}

/// Returns whether the grant changed anything.
async fn take(facts: &Facts, grant: Grant) -> Result<bool, SecretsError> {
    with_keyring(facts, move |keyring, place| {
        let key = store::node_key(place.volume_root)?;
        let is_changed = keyring.accept(&grant, place.node_id, &key, place.rotation)?;
        Ok((is_changed, is_changed))
    })
    .await
}

struct Place<'a> {
    facts: &'a Facts,
    volume_root: &'a Path,
    node_id: &'a str,
    /// The owner's latest.
    rotation: Option<&'a Rotation>,
}

/// `work` also returns whether it changed the keyring, which is then stored and put to use, even if the caller is cancelled.
async fn with_keyring<T: Send + 'static>(
    facts: &Facts,
    work: impl FnOnce(&mut Keyring, Place<'_>) -> Result<(T, bool), SecretsError> + Send + 'static,
) -> Result<T, SecretsError> {
    let facts = facts.clone();
    let done = tokio::task::spawn_blocking(move || {
        let (facts, secrets) = (&facts, facts.secrets());
        let (_alone, (volume_root, _)) = (lock(&secrets.0.working), secrets.attached()?);
        let node = facts.node();
        let node_id = node.identity.filter(|_| node.volume_ready).ok_or(SecretsError::Locked)?.node_id;
        let rotation = rotation(facts);
        let (mut keyring, rotation) = (store::load(volume_root)?, rotation.as_ref());
        let before = keyring.current.common(Vec::new());
        let (result, is_changed) =
            work(&mut keyring, Place { facts, volume_root, node_id: &node_id, rotation })?;
        if is_changed {
            let saved = store::save(volume_root, &keyring);
            // A write can fail after its rename, so the disk says what is in use.
            keyring = store::load(volume_root)?;
            facts.set_api_token(ApiToken { digest: agent_token(volume_root)?.sha256(), scope: Scope::Full });
            let outdated = restart::affected(facts, &before, &keyring.current.common(Vec::new()));
            secrets.0.outdated.send_modify(|services| services.extend(outdated));
            saved?;
            let prepared =
                keyring.next.as_ref().map(|next| format!(", and has prepared epoch {}", next.epoch()));
            let (epoch, prepared) = (keyring.current.epoch(), prepared.unwrap_or_default());
            tracing::info!("stored new secrets: this node uses secret epoch {epoch}{prepared}");
            secrets.0.changes.send_replace(());
        }
        secrets.publish(&keyring, rotation);
        Ok::<_, SecretsError>(result)
    });
    done.await.unwrap_or(Err(RecordProblem::Panicked.into()))
}

/// What this node's WireGuard key and the other key agree on.
async fn agree(facts: &Facts, other: PublicKey) -> Result<Zeroizing<[u8; 32]>, SecretsError> {
    let shared = facts.secrets().attached()?.1.with_state(move |_, state| {
        PrivateKey::from_base64(state.wireguard.private_key.expose()).ok()?.agree(&other)
    });
    Ok(shared.await?.ok_or(GrantError::Malformed)?)
}
