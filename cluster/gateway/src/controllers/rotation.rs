//! Carries a rotation of the cluster secret through, with or without the CLI that began it. All state is in the registry.
//!
//! ```text
//! stored ──► nodes have their grants ──► one commits, all restart ──► resealed ──► every node's new token is stored
//! └────────── a gateway with the old secret ─────────┘                └────── a gateway with the new one ──────┘
//! ```

mod quorum;
mod reseal;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use actix_web::http::StatusCode;
use futures_util::future::join_all;
use orama_config::grant::agent_token;
use orama_config::settings::credentials::INHERITED;
use orama_config::statement::{self, Refusal, Taken};
use orama_protocol::alarms::AlarmName;
use orama_protocol::backup::BackupKey;
use orama_protocol::errors::ErrorCode;
use orama_protocol::roles::Roles;
use orama_protocol::rotate::{RotationNode, RotationRequest, RotationState};
use orama_protocol::rotation::{AGENT_COMMIT_PATH, AGENT_GRANT_PATH, Commit, Grant, Rotation};
use orama_protocol::statement::{AGENT_STATEMENTS_PATH, Body as _};
use orama_wallet::statement::Certificate;
use tokio::sync::Notify;

pub use self::reseal::Epochs;
use super::named_alarms::NamedAlarms;
use super::statements::Statements;
use super::statements::call::{CallFailed, call, post};
use crate::clients::agents::{Agents, Ask};
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clock::now;
use crate::config::ControlPlane;
use crate::registry::{Blocking as _, Handover, Node, Registry, Rotated, grant};

grant!(Tables: Admissions, Alarms, Beginning, Membership, Owner, PreviousRelease, Restored, Revocations, Roles, Rotation, Sites, Statements);

/// Between two rounds while a rotation is under way, or a node is behind.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// Otherwise: a revocation raises the alarm within this time.
const IDLE_PAUSE: Duration = Duration::from_secs(10);
/// For a node to say whether it takes its new token. One that is off must not delay the next round for the others.
const TOKEN_LIMIT: Duration = Duration::from_secs(2);
const UNSIGNED: &str = "run `orama cluster rotate` again: the registry went back to before the last rotation, so backups \
                        and sign-ins on other machines fail";
const UNDER_WAY: &str = "another rotation is under way";

#[derive(Debug, thiserror::Error)]
pub enum BeginError {
    #[error("{0}")]
    Obstacle(String),
    #[error("the request is not valid: {0}")]
    Invalid(String),
    #[error("cannot accept the statement")]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Store(#[from] SqlError),
}

pub struct Rotations {
    registry: Arc<Registry<Tables>>,
    control_plane: ControlPlane,
    /// SHA-256 of this gateway's certificate.
    certificate: String,
    statements: Arc<Statements>,
    named_alarms: Arc<NamedAlarms>,
    /// What the rotation that is under way waited for in the last round.
    waiting: Mutex<Option<String>>,
    begun: Notify,
}

impl Rotations {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        control_plane: ControlPlane,
        certificate: String,
        statements: Arc<Statements>,
        named_alarms: Arc<NamedAlarms>,
    ) -> Self {
        let (waiting, begun) = Default::default();
        Self { registry, control_plane, certificate, statements, named_alarms, waiting, begun }
    }

    /// `challenge` is a WireGuard public key in URL encoding.
    pub async fn state(
        self: &Arc<Self>,
        agents: &Agents,
        challenge: Option<&str>,
    ) -> Result<RotationState, SqlError> {
        let (nodes, mut state) = self.store(Self::read).await?;
        let path = challenge.map(|challenge| format!("{AGENT_GRANT_PATH}?challenge={challenge}"));
        let ask = async |(node, shown): (&Node, &mut RotationNode)| {
            let path = path.as_deref().or(shown.behind.then_some(AGENT_STATEMENTS_PATH))?;
            match call(agents, node, Ask::Get(path)).await {
                Ok(body) => shown.key = serde_json::from_slice(&body).ok(),
                Err(why) if why.is_absent() => shown.absent = true,
                Err(why) => return Some(format!("{}: {why}", node.node_id)),
            }
            None
        };
        let refusals = join_all(nodes.iter().zip(&mut state.nodes).map(ask)).await;
        if challenge.is_some() && state.obstacle.is_none() && state.next_certificate.is_none() {
            state.obstacle = quorum::obstacle(&self.registry, agents, &nodes).await?;
            if state.obstacle.is_some() {
                return Ok(state.with_obstacle_code(ErrorCode::VotersRemain));
            }
            state.obstacle = refusals.into_iter().flatten().next();
        }
        Ok(state.with_obstacle_code(ErrorCode::Conflict))
    }

    fn read(&self) -> Result<(Vec<Node>, RotationState), SqlError> {
        let registry = &self.registry;
        let (nodes, admissions, rotated) = (registry.staying()?, registry.admissions()?, registry.rotated()?);
        let shown = |node: &Node| RotationNode {
            node_id: node.node_id.clone(),
            public_key: node.public_key.clone(),
            admission: admissions.of(&node.public_key),
            behind: rotated.behind.contains(&node.public_key),
            absent: false,
            key: None,
        };
        let next_certificate = registry.handover()?.map(|handover| handover.rotation.certificate);
        let state = RotationState {
            obstacle_code: None,
            nodes: nodes.iter().map(shown).collect(),
            epoch: rotated.epoch,
            certificate: self.certificate.clone(),
            obstacle: if next_certificate.is_some() { self.waiting() } else { self.obstacle()? },
            next_certificate,
            exposed: registry.exposed()?,
            credentials: registry.credentials()?,
            withdrawn: rotated.withdrawn,
            external: external_credentials(registry)?,
        };
        Ok((nodes, state))
    }

    fn waiting(&self) -> Option<String> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn obstacle(&self) -> Result<Option<String>, SqlError> {
        let registry = &self.registry;
        let why = if self.control_plane != ControlPlane::SelfHosted {
            "a cluster with an external gateway cannot rotate its secret"
        } else if registry.handover()?.is_some() {
            UNDER_WAY
        } else if !registry.was_ever_finalized()? {
            "the release is not finalized, so a node may refuse the new secret; run `orama release finalize`"
        } else if registry.restored()?.is_some() {
            "the restored registry is not in control yet; see `orama status`"
        } else if registry.is_enrolling(now())? {
            "a node is being enrolled; try again when it has joined"
        } else if reseal::certificate_of(registry.cluster_secret()?.expose())? != self.certificate {
            "the gateways' certificate is not derived from the registry's cluster secret"
        } else {
            return Ok(None);
        };
        Ok(Some(why.to_owned()))
    }

    /// Verifies and stores the request. From here on the rotation cannot be cancelled. Blocks.
    pub fn begin(&self, request: RotationRequest) -> Result<(), BeginError> {
        let invalid = |why: &dyn std::fmt::Display| BeginError::Invalid(why.to_string());
        let _alone = self.registry.deciding();
        let handover = self.registry.handover()?;
        // The same again, as when the answer was lost.
        if handover.is_some_and(|known| known.request.statement.sha256() == request.statement.sha256()) {
            return Ok(());
        }
        if let Some(why) = self.obstacle()? {
            return Err(BeginError::Obstacle(why));
        }
        let (authority, held) = (self.statements.authority()?, self.registry.statements()?);
        let rotation: Rotation = statement::body(&request.statement).map_err(|error| invalid(&error))?;
        let is_new = authority.admit(&held, &request.statement)? == Taken::New;
        let last = self.registry.decided::<Rotation>()?.map_or(0, |(_, last)| last.epoch);
        if !is_new || rotation.epoch <= last.max(self.registry.rotated()?.epoch) {
            return Err(invalid(&format!("secret epoch {} was used before", rotation.epoch)));
        }
        if rotation.replaces.first() != Some(&self.certificate) {
            return Err(invalid(&"it replaces another certificate than this gateway's"));
        }
        let staying = self.registry.staying()?.into_iter().map(|node| (node.node_id, node.public_key));
        if rotation.nodes != staying.collect() {
            return Err(BeginError::Obstacle("a node has joined or left since the plan was made".into()));
        }
        if rotation.after.get(Roles::KIND) != held.get(Roles::KIND).map(|roles| &roles.sequence) {
            return Err(BeginError::Obstacle("a node's role has changed since the plan was made".into()));
        }
        let mut grants = request.grants.iter();
        if request.grants.is_empty()
            || grants.any(|it| {
                it.committed || it.epoch != rotation.epoch || !rotation.nodes.contains_key(&it.node_id)
            })
        {
            return Err(invalid(&"it has no grants, or one that does not belong to it"));
        }
        let mut sha256 = [0; 32];
        let is_signed = base16ct::lower::decode(&rotation.certificate, &mut sha256).is_ok()
            && authority
                .current()
                .is_some_and(|owner| Certificate(sha256).is_signed(&request.certificate_signature, owner));
        if !is_signed {
            return Err(invalid(&"the owner did not sign the new certificate"));
        }
        if let Some(key) = &request.backup_key {
            statement::body::<BackupKey>(key).map_err(|error| invalid(&error))?;
            authority.admit(&held, key)?;
        }
        // A row that cannot be read would be emptied by the reseal, so it must show now.
        self.registry.guardian_tokens().and(self.registry.heartbeat_url())?;
        let epoch = rotation.epoch;
        if !self.registry.begin_rotation(&Handover { rotation, request })? {
            return Err(BeginError::Obstacle(UNDER_WAY.into()));
        }
        tracing::warn!(epoch, "rotating the cluster secret");
        self.begun.notify_one();
        Ok(())
    }

    pub async fn run(self: Arc<Self>, agents: Agents) {
        if self.control_plane != ControlPlane::SelfHosted {
            return;
        }
        loop {
            let is_busy = self.round(&agents).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot continue the rotation");
                true
            });
            let _ =
                tokio::time::timeout(if is_busy { BUSY_PAUSE } else { IDLE_PAUSE }, self.begun.notified())
                    .await;
        }
    }

    /// True if the next round should follow soon.
    async fn round(self: &Arc<Self>, agents: &Agents) -> Result<bool, SqlError> {
        let read = |registry: &Registry<Tables>| {
            Ok((registry.handover()?, registry.rotated()?, registry.exposed()?))
        };
        let (handover, rotated, exposed) = self.registry.store(read).await?;
        let mut nodes = match handover.is_some() || !rotated.behind.is_empty() {
            true => self.registry.store(Registry::staying).await?,
            false => Vec::new(),
        };
        let waiting = match &handover {
            Some(handover) => self.switch(agents, handover, &nodes, &rotated).await.err(),
            None => None,
        };
        match (&waiting, &handover) {
            (Some(why), _) => self
                .named_alarms
                .set(AlarmName::ROTATION, &format!("the rotation of the cluster secret waits: {why}")),
            (None, None) if rotated.is_unsigned => self.named_alarms.set(AlarmName::ROTATION, UNSIGNED),
            (None, None) if !exposed.is_empty() => {
                let who = exposed.join(", ");
                let text = format!(
                    "run `orama cluster rotate`: removed or demoted nodes may still know the cluster's secrets: {who}; \
                     for a removed node whose disk is erased or trusted, `orama node trust-disk NODE` is enough"
                );
                self.named_alarms.set(AlarmName::ROTATION, &text);
            }
            (None, None) => self.named_alarms.clear(AlarmName::ROTATION),
            (None, Some(_)) => {}
        }
        // After a commit this gateway is about to be restarted, and its tokens are refused.
        let is_waiting = waiting.is_some();
        *self.waiting.lock().unwrap_or_else(PoisonError::into_inner) = waiting;
        nodes.retain(|node| rotated.behind.contains(&node.public_key));
        if !nodes.is_empty() {
            let secret = self.registry.store(Registry::cluster_secret).await?;
            let tried =
                join_all(nodes.iter().map(|node| self.try_token(agents, node, secret.expose()))).await;
            tried.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(is_waiting || !nodes.is_empty())
    }

    /// Gives the nodes their grants, and commits once that is safe. Each step may be repeated. The error says what it waits for.
    async fn switch(
        &self,
        agents: &Agents,
        handover: &Handover,
        nodes: &[Node],
        rotated: &Rotated,
    ) -> Result<(), String> {
        let Handover { rotation, request } = handover;
        let submitted = self.statements.submit(agents, request.statement.clone()).await;
        submitted.map_err(|error| orama_failure::chain(&error))?;
        let given = grantees(request, nodes, rotated)
            .map(async |(node, grant)| (node, post(agents, node, AGENT_GRANT_PATH, grant).await));
        let given = join_all(given).await;
        let leaving = self.registry.store(Registry::leaving).await.map_err(|error| error.to_string())?;
        let node = choose(given, |node| leaving.contains_key(&node.node_id))?;
        let committed = post(agents, node, AGENT_COMMIT_PATH, &Commit { epoch: rotation.epoch }).await;
        committed.map_err(|why| format!("{} did not switch: {why}", node.node_id))
    }

    /// The old token stays in the registry until the node takes the new one, so a node that is behind can be reached.
    async fn try_token(&self, agents: &Agents, node: &Node, secret: &str) -> Result<(), SqlError> {
        let agent_token = Some(agent_token(secret, &node.node_id, &node.public_key));
        let node = Node { agent_token, ..node.clone() };
        let reply = agents.ask(&node, Ask::Get("/v1/agent/status"), Some(TOKEN_LIMIT)).await;
        if reply.is_ok_and(|reply| reply.status == StatusCode::OK) {
            self.registry.store(move |registry| registry.catch_up(&node)).await?;
        }
        Ok(())
    }
}

/// Not the nodes that missed the last rotation: they would lack its secret, which a peer's grant includes.
fn grantees<'a>(
    request: &'a RotationRequest,
    nodes: &'a [Node],
    rotated: &'a Rotated,
) -> impl Iterator<Item = (&'a Node, &'a Grant)> {
    let current = nodes.iter().filter(|node| !rotated.behind.contains(&node.public_key));
    current.filter_map(|node| Some((node, request.grants.iter().find(|it| it.node_id == node.node_id)?)))
}

/// The node to commit at. Nodes that are up must all have stored the secret, or they would drop out of their Raft groups.
/// They ask no leaving node for a grant, and so cannot follow its commit.
fn choose(
    given: Vec<(&Node, Result<(), CallFailed>)>,
    is_leaving: impl Fn(&Node) -> bool,
) -> Result<&Node, String> {
    let (mut prepared, mut switched, count) = (Vec::new(), 0, given.len());
    for (node, outcome) in given {
        match outcome {
            Ok(()) => prepared.push(node),
            // Its leave began just as it committed.
            Err(CallFailed::Token) if is_leaving(node) => switched += 1,
            Err(why) if why.is_absent() => {}
            Err(why) => return Err(format!("{} cannot store the new secret: {why}", node.node_id)),
        }
    }
    let up = prepared.len() + switched;
    prepared.into_iter().min_by_key(|node| is_leaving(node)).filter(|_| 2 * up >= count).ok_or_else(|| {
        format!("only {up} of {count} control-plane nodes are up; bring the others back, or remove them")
    })
}

fn external_credentials(registry: &Registry<Tables>) -> Result<Vec<String>, SqlError> {
    let mut all = Vec::new();
    all.extend(
        registry
            .settings()?
            .backup
            .map(|backup| format!("the access key of the backup bucket {}", backup.bucket)),
    );
    all.extend(
        registry.alarm_targets()?.iter().map(|target| format!("the URL of the alarm target {}", target.name)),
    );
    all.extend(registry.heartbeat_url()?.map(|_| "the heartbeat URL".to_owned()));
    all.extend(registry.public_certificate()?.map(|_| "the key of the public certificate".to_owned()));
    all.extend(
        registry.site_certificates()?.keys().map(|name| format!("the key of the certificate for {name}")),
    );
    let settings = default_if_damaged(registry.merged_settings())?.document;
    let services = settings.credentials().into_keys().filter(|service| service != INHERITED);
    all.extend(services.map(|service| format!("the credentials of the service {service}")));
    all.extend(registry.guardian_tokens()?.keys().map(|host| format!("the token of the guardian on {host}")));
    Ok(all)
}
