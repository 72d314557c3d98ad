//! The enroll actor's part in provisioning. It gets the boot actor's permission, brings up the interface, has
//! the volume created and reports progress to the operator. It also handles a restart of the actor in the
//! middle of provisioning.

use std::time::Duration;

use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use orama_mesh::PrivateKey;
use orama_protocol::enroll::NodeMessage;
use orama_protocol::genesis::HANDSHAKE_STEP;
use tokio::sync::{mpsc, oneshot};

use super::check::Checked;
use super::machine::Event;
use super::preflight::Handshake;
use super::recovery::RecoveryKeySender;
use super::{AcceptedConfig, EnrollActor, Inputs, recovery};
use crate::describe;
use crate::shared::lifecycle::BootEvent;
use crate::shared::lifecycle::machine as boot;
use crate::unlock::{FindGuardians, Keeper, NodeSetup, Provision, Recovered, RecoverySeal};
use crate::wg::BringUp;
use crate::wg::mesh_state;

/// The capacity of the queue of progress steps. Provisioning has nine.
const STEPS: usize = 16;
/// How long a restarted actor waits for a provisioning that began before the restart. It allows, with a
/// margin, for formatting a slow disk and storing shares at slow guardians.
const PREDECESSOR_PATIENCE: Duration = Duration::from_secs(300);

impl EnrollActor {
    pub(super) fn provision(&mut self, context: &mut Context<Self>) {
        let Some(mut agreed) = self.agreed.take() else {
            return self.apply(Event::ProvisioningFailed("the configuration is lost".into()), context);
        };
        // After a sealed push even the first handshake may take a minute; the wait for guardians covers it.
        let peer_wait = self.state.push_only.then_some(self.peer_wait);
        agreed.handshake &= self.survey.is_some() && peer_wait.is_none();
        let (progress, mut steps) = mpsc::channel::<String>(STEPS);
        let outgoing = self.outgoing.clone();
        let shown = self.progress.clone();
        let forward = async move {
            while let Some(step) = steps.recv().await {
                shown.step(&step);
                if let Some(outgoing) = &outgoing {
                    let _ = outgoing.try_send(NodeMessage::Progress { step });
                }
            }
        };
        let (seal, hand_out) = self.recovery(&mut agreed).unzip();
        let hand_out = async move {
            if let Some((answerer, keys)) = hand_out {
                RecoveryKeySender::hand_out(answerer, keys).await;
            }
        };
        let (inputs, genesis) = (self.inputs.clone(), self.progress.clone());
        let gateway_url = self.gateway_url().unwrap_or_else(|| "none".to_owned());
        let work = async move {
            // Progress is forwarded concurrently. The join ensures that the last step is sent before the
            // result.
            let run = async {
                genesis.await_receipt().await?;
                run(&inputs, agreed, seal, gateway_url, peer_wait, progress).await
            };
            let (result, (), ()) = tokio::join!(run, forward, hand_out);
            if let Err(why) = &result {
                let failed = boot::Event::ProvisioningFailed { why: why.clone() };
                let _ = inputs.boot.ask(BootEvent(failed)).await;
            }
            result
        };
        context.spawn(work.into_actor(self).map(|result, actor, context| {
            let event = match result {
                Ok(()) => Event::Provisioned,
                Err(why) => {
                    tracing::error!("provisioning failed: {why}");
                    actor.progress.failed(&why);
                    Event::ProvisioningFailed(why)
                }
            };
            actor.apply(event, context);
        }));
    }

    /// Sets up the export of the recovery key, if one was requested. The `RecoverySeal` tells provisioning
    /// whom to seal the key to. The `RecoveryKeySender` sends the gateway the sealed key that arrives on
    /// the receiver.
    fn recovery(
        &mut self,
        agreed: &mut AcceptedConfig,
    ) -> Option<(RecoverySeal, (RecoveryKeySender, mpsc::Receiver<Recovered>))> {
        let (wish, own) = (agreed.recovery.take()?, agreed.node.wireguard.private_key.as_ref()?);
        // Provisioning seals exactly one key.
        let (give, keys) = mpsc::channel(1);
        let (kept, waits) = oneshot::channel();
        self.recovery_kept = Some(kept);
        let seal = RecoverySeal { owner: wish.owner, give };
        let answer = recovery::answer(agreed);
        Some((seal, (RecoveryKeySender::new(wish, own, answer, self.outgoing.clone(), waits), keys)))
    }

    /// Continues from the node's boot phase when the actor is restarted after a panic.
    pub(super) fn resume(&mut self, context: &mut Context<Self>) {
        match self.inputs.node.get().phase {
            boot::Phase::Enrolling => self.apply(Event::Open, context),
            boot::Phase::Provisioning => self.await_predecessor(context),
            _ => {}
        }
    }

    /// Waits for a provisioning that began before this actor was restarted. The unlock actor may still be
    /// working on it and notifies the boot actor on success, so a failure is reported only after a timeout.
    fn await_predecessor(&self, context: &mut Context<Self>) {
        let inputs = self.inputs.clone();
        let waited = async move {
            let mut node = inputs.node.watch();
            let over = node.wait_for(|node| node.phase != boot::Phase::Provisioning);
            if tokio::time::timeout(PREDECESSOR_PATIENCE, over).await.is_err() {
                let why = "its actor stopped".to_owned();
                let _ = inputs.boot.ask(BootEvent(boot::Event::ProvisioningFailed { why })).await;
            }
        };
        context.spawn(waited.into_actor(self));
    }
}

fn copy(key: &PrivateKey) -> PrivateKey {
    PrivateKey::from_bytes(zeroize::Zeroizing::new(*key.expose()))
}

async fn run(
    inputs: &Inputs,
    agreed: AcceptedConfig,
    recovery: Option<RecoverySeal>,
    gateway_url: String,
    peer_wait: Option<Duration>,
    progress: mpsc::Sender<String>,
) -> Result<(), String> {
    let AcceptedConfig { node, agent_token, cluster_secret, first, successions, handshake, .. } = agreed;
    let Checked { node_id, address, mut wireguard, keeper, cluster } = node;
    let begin = boot::Event::BeginProvisioning { node_id: node_id.clone() };
    match inputs.boot.ask(BootEvent(begin)).await {
        Ok(boot::Verdict::Accepted) => {}
        Ok(boot::Verdict::Denied(why)) => return Err(why),
        Ok(boot::Verdict::Ignored) => return Err("the node is not ready for it".into()),
        Err(error) => return Err(format!("boot actor: {error}")),
    }
    let _ = progress.try_send("bringing up wireguard".into());
    let handshake = handshake.then(|| Handshake::of(address.addr(), &wireguard));
    let peers = mesh_state::peer_states(&wireguard);
    let listen_port = wireguard.listen_port.unwrap_or(orama_protocol::WIREGUARD_PORT);
    let Some(private_key) = wireguard.private_key.take() else { return Err("no WireGuard key".into()) };
    // The interface and the volume each get a copy of the key, which is wiped when dropped.
    wireguard.private_key = Some(copy(&private_key));
    let mut setup = NodeSetup {
        node_id,
        address,
        listen_port,
        peers,
        gateway_url,
        agent_token,
        cluster_secret,
        keeper,
        private_key,
        first,
        cluster,
        successions,
        recovery,
    };
    let up = inputs.wg.ask(BringUp(wireguard)).await.map_err(|error| format!("wireguard actor: {error}"))?;
    up.map_err(|error| describe(&error))?;
    if let Some(handshake) = handshake {
        let _ = progress.try_send(HANDSHAKE_STEP.into());
        handshake.wait(&inputs.wg).await?;
    }
    if let (Some(limit), Keeper::Guardians(guardians)) = (peer_wait, &mut setup.keeper) {
        let find = FindGuardians { private_key: copy(&setup.private_key), peers: guardians.clone(), limit };
        let found = inputs.unlock.ask(find).await.map_err(|error| format!("unlock actor: {error}"))?;
        let found = found.map_err(|error| describe(&error))?;
        *guardians = found.guardians;
        setup.expect_guardians(&found.absent_hosts);
    }
    let provisioned = inputs.unlock.ask(Provision { setup, progress }).await;
    provisioned.map_err(|error| format!("unlock actor: {error}"))?.map_err(|error| describe(&error))
}
