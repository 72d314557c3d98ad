//! SecretsActor is the only writer of the node's keyring. It accepts and issues grants, switches to a new
//! secret epoch, and restarts the services whose secrets changed. It reads the keyring for each message and
//! keeps no secret in between. `orama_config::grant` decides which grants are accepted, and
//! `secrets/machine.rs` what to request.

mod credentials;
mod machine;
mod peers;
mod restart;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actix::fut::wrap_future;
use actix::{Actor, AsyncContext, AtomicResponse, Context, Handler, Message};
use orama_config::grant::{Applicant, GrantError, Keyring};
use orama_keyshare::printable;
use orama_mesh::{PrivateKey, PublicKey};
use orama_protocol::mesh_control::LINE_LIMIT_BYTES;
use orama_protocol::rotation::{Grant, GrantRequest, HeldSecret, Rotation, SecretQuery};
use orama_volume::vault::Vault;
use orama_wallet::Address;
pub use peers::routes;
use zeroize::Zeroizing;

use crate::custody::Record;
use crate::describe;
use crate::services::ServicesActor;
use crate::shared::facts::Secrets;
use crate::shared::facts::secrets::messages::SecretsError;
use crate::shared::facts::secrets::messages::{
    Apply, Commit, GetClusterSecret, Issue, Need, SecretsLink, Settle, Take, WakePeers,
};
use crate::shared::facts::{
    AlarmBook, ClusterMembership, Facts, LocalNode, ServicePlacement, ServiceProfiles, ServiceStates,
    Statements,
};
use crate::shared::keyring as store;
use crate::shared::record_problem::RecordProblem;
use crate::shared::roles::NodeRoles;
use crate::shared::socket::line_of;
use crate::shared::supervise::{Link, RestartBook, Takes, Unavailable, in_turn, lock, supervise_forever};

crate::shared::facts::claim_publisher!(Secrets);

/// Returns a grant request, which authenticates the node's key to the holder of the X25519 key `reader`.
pub async fn request(facts: &Facts, reader: PublicKey) -> Result<GrantRequest, SecretsError> {
    ask(&facts.secrets, Apply(reader)).await
}

/// The answer to a `SecretQuery` of this node's gateway, or None if the line is something else.
pub async fn answer_line(facts: &Facts, line: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let SecretQuery::ClusterSecret = serde_json::from_slice(line).ok()?;
    Some(match ask(&facts.secrets, GetClusterSecret).await {
        Ok(held) => line_of(&held, LINE_LIMIT_BYTES),
        Err(error) => crate::wg::refuse_line(&describe(&error)),
    })
}

/// Applies a grant that came with the agent token, and prompts the other nodes to request theirs from this
/// one.
pub async fn accept(facts: &Facts, grant: Grant) -> Result<(), SecretsError> {
    ask(&facts.secrets, Take { grant, peer: None }).await.map(|_| wake_peers(&facts.secrets))
}

/// Switches to the prepared epoch, and prompts the other nodes to follow.
pub async fn commit(facts: &Facts, epoch: u64) -> Result<(), SecretsError> {
    ask(&facts.secrets, Commit(epoch)).await.map(|()| wake_peers(&facts.secrets))
}

/// Prompts the peers on a best-effort basis. A node that misses this asks on its own within seconds.
fn wake_peers(secrets: &Secrets) {
    let _ = link(secrets).and_then(|link| Takes::<WakePeers>::tell(&*link, WakePeers));
}

async fn ask<M, T: Send>(secrets: &Secrets, message: M) -> Result<T, SecretsError>
where
    M: Message<Result = Result<T, SecretsError>> + Send + 'static,
    dyn SecretsLink: Takes<M>,
{
    let reply = async { Takes::<M>::ask(&*link(secrets)?, message).await };
    reply.await.map_err(|why| match why {
        Unavailable::Closed => RecordProblem::Panicked.into(),
        Unavailable::Absent | Unavailable::Full => SecretsError::Locked,
    })?
}

fn link(secrets: &Secrets) -> Result<Arc<dyn SecretsLink>, Unavailable> {
    lock(&secrets.state(PUBLISHER).link).clone().ok_or(Unavailable::Absent)
}

impl SecretsLink for Link<SecretsActor> {}

/// The subjects that the actor uses. It publishes the secrets and the keyring's token, and raises alarms.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    membership: ClusterMembership,
    statements: Statements,
    secrets: Secrets,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    states: ServiceStates,
    roles: NodeRoles,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        Self {
            node: facts.node.clone(),
            alarms: facts.alarms.clone(),
            membership: facts.membership.clone(),
            statements: facts.statements.clone(),
            secrets: facts.secrets.clone(),
            profiles: facts.profiles.clone(),
            placement: facts.placement.clone(),
            states: facts.states.clone(),
            roles: facts.into(),
        }
    }
}

#[derive(Clone)]
pub struct SecretsActor {
    inputs: Inputs,
    services: Link<ServicesActor>,
    record: Record,
    volume_root: PathBuf,
    pause: Duration,
}

/// A snapshot of the node for handling one message.
struct Node<'a> {
    inputs: &'a Inputs,
    volume_root: &'a Path,
    id: &'a str,
    /// The owner's latest rotation statement.
    rotation: Option<&'a Rotation>,
}

/// Starts the actor. `pause` is the longest time between two checks of the keyring.
pub fn start(
    link: &Link<SecretsActor>,
    facts: &Facts,
    services: &Link<ServicesActor>,
    record: Record,
    volume_root: &Path,
    pause: Duration,
    book: &RestartBook,
) {
    let volume_root = facts.secrets.state(PUBLISHER).volume_root.get_or_init(|| volume_root.into()).clone();
    let actor = SecretsActor { inputs: facts.into(), services: services.clone(), record, volume_root, pause };
    *lock(&facts.secrets.state(PUBLISHER).link) = Some(Arc::new(link.clone()));
    supervise_forever("secrets", link, book, move || actor.clone());
}

impl SecretsActor {
    /// Runs `work` on the keyring. If `work` returns that it changed the keyring, the change is stored and
    /// put to use. A panic becomes an error, since otherwise a peer could exhaust the actor's restarts.
    async fn with_keyring<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Keyring, Node<'_>) -> Result<(T, bool), SecretsError> + Send + 'static,
    ) -> Result<T, SecretsError> {
        let (inputs, volume_root) = (self.inputs.clone(), self.volume_root.clone());
        let done = orama_runtime::blocking(move || {
            let (inputs, volume_root, node) = (&inputs, &*volume_root, inputs.node.get());
            let id = &node.identity.filter(|_| node.volume_ready).ok_or(SecretsError::Locked)?.node_id;
            let (mut keyring, rotation) = (store::load(volume_root)?, inputs.roles.rotation());
            let (before, rotation) = (keyring.current.common(Vec::new()), rotation.as_ref());
            let (result, is_changed) = work(&mut keyring, Node { inputs, volume_root, id, rotation })?;
            if is_changed {
                let saved = store::save(volume_root, &keyring);
                // A write can fail after its rename, so reread the file to learn which secrets are in use.
                keyring = store::load(volume_root)?;
                inputs.node.publish_keyring_token(PUBLISHER, &store::agent_token(volume_root)?);
                let outdated = restart::affected(
                    &inputs.profiles,
                    &inputs.placement,
                    &inputs.states,
                    &before,
                    &keyring.current.common(Vec::new()),
                );
                inputs.secrets.state(PUBLISHER).outdated.send_modify(|services| services.extend(outdated));
                saved?;
                let prepared =
                    keyring.next.as_ref().map(|next| format!(", and has prepared epoch {}", next.epoch()));
                let (epoch, prepared) = (keyring.current.epoch(), prepared.unwrap_or_default());
                tracing::info!("stored new secrets: this node uses secret epoch {epoch}{prepared}");
            }
            inputs.secrets.state(PUBLISHER).status.send_if_modified(|status| {
                *status = Some(machine::status(&keyring, rotation, status.take().and_then(|it| it.problem)));
                is_changed
            });
            Ok::<_, SecretsError>(result)
        });
        done.await.unwrap_or(Err(RecordProblem::Panicked.into()))
    }

    /// Returns the X25519 shared secret of this node's WireGuard key and `other`.
    async fn agree(&self, other: PublicKey) -> Result<Zeroizing<[u8; 32]>, SecretsError> {
        let shared = self.record.with_state(move |_, state| {
            PrivateKey::from_base64(state.wireguard.private_key.expose()).ok()?.agree(&other)
        });
        Ok(shared.await?.ok_or(GrantError::Malformed)?)
    }
}

/// The WireGuard key of a peer that was not dismissed.
fn key_of(membership: &ClusterMembership, node_id: &str) -> Result<PublicKey, SecretsError> {
    let key = membership.machines().key_of(node_id).and_then(|key| key.parse().ok());
    key.ok_or_else(|| SecretsError::Stranger(printable(node_id)))
}

fn note_proof(secrets: &Secrets, peer: PublicKey, issuer: Address) {
    let proofs = &secrets.state(PUBLISHER).proofs;
    proofs.send_if_modified(|proofs| proofs.insert(peer.to_string(), issuer) != Some(issuer));
}

impl Actor for SecretsActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        context.spawn(wrap_future(restart::follow(self.inputs.clone(), self.services.clone())));
        context.spawn(wrap_future(credentials::follow(self.inputs.clone())));
        context.spawn(wrap_future(peers::reconcile(self.inputs.clone(), self.pause)));
    }
}

impl Handler<Apply> for SecretsActor {
    type Result = AtomicResponse<Self, Result<GrantRequest, SecretsError>>;

    fn handle(&mut self, Apply(reader): Apply, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| {
            let shared = this.agree(reader).await?;
            let request = this.with_keyring(move |keyring, node| {
                let key = store::node_key(node.volume_root)?.public_key();
                Ok((keyring.current.request(node.id, key, &shared)?, false))
            });
            request.await
        })
    }
}

impl Handler<Issue> for SecretsActor {
    type Result = AtomicResponse<Self, Result<Grant, SecretsError>>;

    fn handle(&mut self, Issue(request): Issue, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| {
            let peer = key_of(&this.inputs.membership, &request.node_id)?;
            let shared = this.agree(peer).await?;
            let grant = this.with_keyring(move |keyring, Node { inputs, rotation, .. }| {
                let (applicant, wireguard) = (Applicant::open(&request, &shared)?, peer.to_string());
                note_proof(&inputs.secrets, peer, applicant.issuer);
                // Wait for the statements that precede the rotation. A node that missed a demotion would
                // otherwise grant the new secrets to the demoted node.
                if let Some(kind) = rotation.and_then(|rotation| inputs.roles.awaited(rotation)) {
                    return Err(SecretsError::Behind(kind.clone()));
                }
                let entitlement = inputs.roles.entitlement_of(&request.node_id, &wireguard);
                let entitlement = entitlement.ok_or(SecretsError::Stranger(request.node_id))?;
                Ok((keyring.issue(&applicant, &wireguard, &entitlement, rotation)?, false))
            });
            grant.await
        })
    }
}

impl Handler<Take> for SecretsActor {
    type Result = AtomicResponse<Self, Result<bool, SecretsError>>;

    fn handle(&mut self, Take { grant, peer }: Take, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| {
            let taken = this.with_keyring(move |keyring, node| {
                let is_changed =
                    keyring.accept(&grant, node.id, &store::node_key(node.volume_root)?, node.rotation)?;
                if let Some(peer) = peer.filter(|_| grant.epoch == keyring.current.epoch()) {
                    note_proof(&node.inputs.secrets, peer, keyring.current.issuer());
                }
                Ok((is_changed, is_changed))
            });
            taken.await
        })
    }
}

impl Handler<Commit> for SecretsActor {
    type Result = AtomicResponse<Self, Result<(), SecretsError>>;

    fn handle(&mut self, Commit(epoch): Commit, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async move |this| {
            let switched = this.with_keyring(move |keyring, node| {
                let is_switched = keyring.commit(node.rotation.filter(|rotation| rotation.epoch == epoch));
                match keyring.current.epoch() {
                    held if held == epoch => Ok(((), is_switched)),
                    held if held > epoch => Err(GrantError::LowerEpoch { found: epoch, held }.into()),
                    _ => Err(SecretsError::NotPrepared(epoch)),
                }
            });
            switched.await
        })
    }
}

impl Handler<Settle> for SecretsActor {
    type Result = AtomicResponse<Self, Result<Need, SecretsError>>;

    fn handle(&mut self, _: Settle, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async |this| {
            let read = this.with_keyring(|keyring, Node { inputs, volume_root, id, rotation }| {
                store::tidy(volume_root)?;
                let tokens = match keyring.current.token() {
                    Some(_) => {
                        Some((store::agent_token(volume_root)?, Vault::at(volume_root).agent_token()?))
                    }
                    None => None,
                };
                Ok(((machine::need(keyring, rotation, inputs.roles.entitlement(id)), tokens), false))
            });
            let (need, tokens) = read.await?;
            if let Some((current, first)) = tokens {
                this.record.write_tokens(current.sha256(), first.sha256()).await?;
            }
            Ok(need)
        })
    }
}

impl Handler<GetClusterSecret> for SecretsActor {
    type Result = AtomicResponse<Self, Result<HeldSecret, SecretsError>>;

    fn handle(&mut self, _: GetClusterSecret, _: &mut Self::Context) -> Self::Result {
        in_turn(self, async |Self { record, .. }| {
            let founder = record.door().await?.and_then(|door| door.authority().wallet());
            let cluster_secret = record.cluster_secret().await?.cluster_secret;
            Ok(HeldSecret { cluster_secret, founder: founder.map(|it| it.to_string()) })
        })
    }
}

impl Handler<WakePeers> for SecretsActor {
    type Result = ();

    fn handle(&mut self, _: WakePeers, context: &mut Self::Context) {
        context.spawn(wrap_future(peers::wake_all(self.inputs.clone())));
    }
}
