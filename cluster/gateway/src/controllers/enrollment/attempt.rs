//! One attempt to enroll one node: invite, address, configuration, WireGuard peer, registry row, answer.
//! If it fails before the node is told that it is registered, it releases everything it took.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use orama_keyshare::lifecycle::GENESIS_GUARDIANS;
use orama_protocol::Redacted;
use orama_protocol::enroll::{Admission, NodeConfig};
use orama_protocol::invite::SealedRecovery;
use orama_protocol::recovery::RecoveryRequest;
use orama_release::version::compare;
use orama_wallet::invite::InviteSignature;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::Enrollment;
use super::error::ANSWER_LIMIT;
use super::invite::Invited;
use super::node_config::{self, MeshHost, Place};
use super::waiting::{Answer, Call, Claim, HeldAddress, NoClaim};
use crate::authority::{Authority, Refusal};
use crate::clients::sql::SqlError;
use crate::clock::now;
use crate::registry::invite::{Holder, Unusable};
use crate::registry::{Blocking as _, Node, Role};

use super::error::{AttemptError, GUARDIANS_NEEDED};
use crate::node::mesh_peer;

/// How long the socket may take for one message from us.
const SOCKET_LIMIT: Duration = Duration::from_secs(5);

pub struct Request {
    /// SHA-256 of the invite token.
    pub invite: String,
    pub code: String,
    pub node_ip: Ipv4Addr,
    /// What the operator saw at the node; a caller that did not look names none.
    pub wireguard_public_key: Option<String>,
    /// Passed on to the node, which judges it.
    pub recovery: Option<RecoveryRequest>,
    pub admission: Option<Admission>,
    /// Whose connection stays, however many strangers come.
    pub caller: Option<SocketAddr>,
}

impl Request {
    pub(super) fn invite_signature(&self) -> Option<InviteSignature> {
        self.admission.as_ref()?.signature.parse().ok()
    }

    /// A node with a signed invite always makes a recovery key.
    pub(super) fn has_recovery(&self) -> bool {
        self.recovery.is_some() || self.invite_signature().is_some()
    }
}

pub struct Enrolled {
    pub node_id: String,
    pub wg_ip: Ipv4Addr,
}

impl Enrollment {
    pub(super) async fn attempt(
        self: &Arc<Self>,
        request: Request,
        hold: &Hold,
    ) -> Result<Enrolled, AttemptError> {
        let claim = self.waiting.claim(&request.code).map_err(|why| match why {
            NoClaim::Unknown => AttemptError::UnknownCode,
            NoClaim::Busy => AttemptError::Busy,
        })?;
        let mut expected = request.wireguard_public_key.iter().chain([&hold.holder.public_key]);
        if expected.any(|key| *key != claim.introduction.wireguard_public_key)
            || claim.credential != hold.holder.credential
        {
            return Err(AttemptError::OtherKey);
        }
        let runs = &claim.introduction.version;
        let finalized = self.store(|this| this.registry.finalized_version()).await?;
        if let Some(finalized) = finalized.filter(|finalized| compare(runs, finalized).is_lt()) {
            return Err(AttemptError::NotFinalized(format!(
                "the machine runs release {runs}, but the cluster has finalized {finalized}, whose data older \
                 releases may not read: flash it with {finalized} or newer, then run the command again"
            )));
        }
        let wanted = request.has_recovery();
        let offer = self.prepare(&claim, &request, hold.resumed.clone()).await?;
        let for_owner = offer.for_owner.or_else(|| escrowed(&offer.node, &request, hold));
        // Held until the row is stored or the attempt is over.
        let _address = offer.address;
        let admission = offer.admission.map(|admission| admission.signature);
        let result = async {
            let agent_token = Some(propose(&claim, offer.config, request.recovery).await?);
            let wg_port = hold.forwarded_port.unwrap_or(offer.node.wg_port);
            let node = Node { agent_token, wg_port, ..offer.node };
            self.recovery.forget(&node.node_id);
            if wanted {
                // Before the node goes on: it brings the key within seconds.
                self.recovery.expect(&request.invite, &node.node_id, orama_runtime::now());
            }
            let registered = self.register(&claim, (&node, admission), hold, for_owner).await;
            registered.inspect_err(|_| self.recovery.forget(&node.node_id))?;
            Ok(Enrolled { node_id: node.node_id, wg_ip: node.wg_ip })
        }
        .await;
        if let Err(error) = &result {
            abort(&claim, error).await;
        }
        result
    }

    /// Chooses the address and composes what the node is told.
    async fn prepare(
        self: &Arc<Self>,
        claim: &Claim,
        request: &Request,
        resumed: Option<String>,
    ) -> Result<Offer, AttemptError> {
        let (key, invite) = (claim.introduction.wireguard_public_key.clone(), request.invite.clone());
        let (signature, node_ip, given) =
            (request.invite_signature(), request.node_ip, request.admission.clone());
        let (own, nodes, (address, for_owner), (owner, admissions, authority), (cluster_secret, common_data)) =
            self.blocking(move |this| {
                // A rotation or succession that has not seen the invite's reservation is stored by now.
                drop(this.registry.deciding());
                if this.registry.handover()?.is_some() {
                    return Err(AttemptError::Rotating);
                }
                // A node keeps its key after a failed enrollment, whose entry may have been removed since.
                if this.registry.dismissal(&key)?.is_some() {
                    return Err(AttemptError::KeyTaken(
                        "a removed node; reboot this one for a new key".into(),
                    ));
                }
                if resumed.is_none() {
                    // First, so that its old address is free again.
                    this.forget_unfinished(&key)?;
                }
                let own = this.mesh.as_ref().ok_or(AttemptError::NoMesh)?.show()?;
                let (mut nodes, registry) = (this.members()?, &this.registry);
                nodes.retain(|node| Some(&node.node_id) != resumed.as_ref());
                let authority = registry.authority(this.control_plane)?;
                let kept = this.places.take(&invite).filter(|_| signature.is_none() && resumed.is_none());
                let address = match (signature, kept, resumed) {
                    (Some(signature), ..) => {
                        let Invited { address, recovery } =
                            this.countersign((&invite, signature), (&key, node_ip), &nodes)?;
                        (address, Some(Box::new(recovery)))
                    }
                    (None, Some(address), _) => (address, None),
                    (None, None, Some(node_id)) => (this.invited_address(&node_id, &nodes)?, None),
                    (None, None, None) => {
                        let admitted = this.admitted_address(&authority, &key, given.as_ref());
                        (this.address_for(&invite, (&own, &nodes), admitted)?, None)
                    }
                };
                let known = (registry.owner_public_key()?, registry.admissions()?, authority);
                let common = (registry.cluster_secret()?, registry.has_common_data()?);
                Ok::<_, AttemptError>((own, nodes, address, known, common))
            })
            .await?;
        let (node_id, key) =
            (orama_protocol::node_id(address.address), &claim.introduction.wireguard_public_key);
        let admission = match &for_owner {
            Some(invited) => Some(invited.admission.clone()),
            None => {
                if let Err(refusal) = authority.admit(&node_id, key, request.admission.as_ref()) {
                    // The owner may still sign for it.
                    self.places.keep(&request.invite, address, orama_runtime::now());
                    return Err(match refusal {
                        Refusal::Unsigned => AttemptError::NoAdmission,
                        Refusal::WrongSignature => AttemptError::OtherPlace(node_id),
                        Refusal::Unadopted => AttemptError::NotAdopted,
                    });
                }
                request.admission.clone()
            }
        };
        // Again: guardians may have gone since the first look.
        let owner = keeper(&nodes, owner, request.has_recovery())?;
        if own.public_key == *key {
            return Err(AttemptError::KeyTaken("this gateway".into()));
        }
        if let Some(owner) = nodes.iter().find(|node| node.public_key == *key) {
            return Err(AttemptError::KeyTaken(owner.node_id.clone()));
        }

        let overlay = self.overlay;
        let place = Place {
            wg_ip: address.address,
            prefix: overlay.network.prefix(),
            listen_port: claim.introduction.wireguard_port,
        };
        let endpoint = self.control_plane.endpoint(overlay.address, &nodes);
        let endpoint = endpoint.ok_or(AttemptError::NotAdopted)?;
        let mut hosts = mesh_hosts(&nodes, overlay.address, &own.public_key, endpoint);
        let required = match authority {
            Authority::Gateway => None,
            Authority::Owner { .. } | Authority::Unadopted => {
                // The node would reject peers that the owner has not admitted.
                hosts.retain(|host| admissions.signature(&host.public_key).is_some());
                admission.clone()
            }
        };
        let secret = node_config::secret_for(&node_id, admission.as_ref(), cluster_secret)
            .map_err(|error| SqlError::Failed(format!("cannot make a worker's credentials: {error}")))?;
        let mut config = node_config::compose(place, secret, &hosts);
        (config.owner_public_key, config.common_data, config.admission) = (owner, common_data, required);
        config.successions = authority.successions();
        for (peer, host) in config.peers.iter_mut().zip(&hosts) {
            peer.admission = admissions.signature(&host.public_key);
        }
        let node = Node {
            node_id: config.node_id.clone(),
            wg_ip: place.wg_ip,
            public_key: key.clone(),
            public_ip: request.node_ip,
            wg_port: place.listen_port,
            agent_token: None,
            confirmed_at: None,
            // Its own guardian holds nothing yet: it becomes one when keys are split anew.
            guardian: false,
            role: Role::Agent,
            phase: "enrolling".into(),
            detail: String::new(),
        };
        Ok(Offer { config: Box::new(config), node, address, admission, for_owner })
    }

    /// A node that says hello with the key of an unfinished enrollment is that node, at its beginning again.
    fn forget_unfinished(&self, key: &str) -> Result<(), SqlError> {
        for node in self.registry.nodes()? {
            let unfinished = node.role == Role::Agent && node.confirmed_at.is_none();
            if unfinished && node.public_key == key {
                self.registry.fail_enrollment(&node.node_id, "the node restarted its enrollment", now())?;
                self.remove_from_mesh(&node.public_key);
            }
        }
        Ok(())
    }

    /// Whether a node that enrolls now needs a recovery file.
    pub fn needs_recovery(&self) -> Result<bool, SqlError> {
        let kept = keeper(&self.members()?, self.registry.owner_public_key()?, false);
        Ok(matches!(kept, Err(AttemptError::NoRecoveryFile { .. })))
    }

    /// Peer, row, then the node's go-ahead; each is undone when the next fails. The peer is first because a mesh that
    /// does not answer is the likely failure, and then nothing was stored.
    async fn register(
        self: &Arc<Self>,
        claim: &Claim,
        (node, admission): (&Node, Option<String>),
        hold: &Hold,
        for_owner: Option<Box<SealedRecovery>>,
    ) -> Result<(), AttemptError> {
        let (row, held) = (node.clone(), hold.clone());
        self.blocking(move |this| {
            let mesh = this.mesh.as_ref().ok_or(AttemptError::NoMesh)?;
            mesh.set_peer(mesh_peer(&row), admission.clone())?;
            let stored = this.record(&row, admission, &held);
            if stored.is_err() && held.resumed.is_none() {
                this.remove_from_mesh(&row.public_key);
            }
            stored
        })
        .await?;

        let (sent, confirmed) = oneshot::channel();
        let go = Call::Register {
            node_id: node.node_id.clone(),
            public_key: node.public_key.clone(),
            for_owner,
            sent,
        };
        let is_late = Instant::now() > hold.deadline;
        if !is_late
            && call(claim, go).await.is_ok()
            && timeout(SOCKET_LIMIT, confirmed).await.is_ok_and(|sent| sent.is_ok())
        {
            return Ok(());
        }
        if hold.resumed.is_none() {
            let (row, held) = (node.clone(), hold.clone());
            self.store(move |this| {
                // The invite first: the next attempt removes a row that is left over.
                this.registry.unspend_invite(&held.invite, &held.holder.to_string())?;
                this.registry.remove_agent(&row.node_id)?;
                this.remove_from_mesh(&row.public_key);
                this.membership_changed.notify_one();
                Ok(())
            })
            .await?;
        }
        Err(if is_late { AttemptError::TooSlow } else { AttemptError::NodeLeft })
    }

    fn record(&self, row: &Node, admission: Option<String>, hold: &Hold) -> Result<(), AttemptError> {
        if Instant::now() > hold.deadline {
            return Err(AttemptError::TooSlow);
        }
        if let Some(signature) = admission {
            self.registry.admit(&row.public_key, &signature)?;
        }
        let is_stored = match hold.resumed {
            Some(_) => self.registry.enroll_again(row, &hold.invite, &hold.holder)?,
            None => self.registry.enroll(row, &hold.invite, &hold.holder.to_string(), now())?,
        };
        self.membership_changed.notify_one();
        if is_stored { Ok(()) } else { Err(Unusable::Used.into()) }
    }
}

/// The attempt's hold on the invite, and until when it may succeed.
#[derive(Clone)]
pub(super) struct Hold {
    pub invite: String,
    pub holder: Holder,
    /// The id under which an earlier attempt registered this machine.
    pub resumed: Option<String>,
    /// Of the request's escrow.
    pub sealed_operator_key: Option<String>,
    /// Where others reach the node, if that is not the port that it listens on.
    pub forwarded_port: Option<u16>,
    pub deadline: Instant,
}

/// The owner's request takes the place of an invite's admission: it too names both WireGuard keys.
fn escrowed(node: &Node, request: &Request, hold: &Hold) -> Option<Box<SealedRecovery>> {
    let RecoveryRequest { statement, signature } = request.recovery.clone()?;
    Some(Box::new(SealedRecovery {
        node_id: node.node_id.clone(),
        node_ip: node.public_ip,
        public_key: node.public_key.clone(),
        admission: Admission { cluster: statement, signature },
        sealed_operator_key: hold.sealed_operator_key.clone()?,
        answer: String::new(),
    }))
}

struct Offer {
    config: Box<NodeConfig>,
    node: Node,
    address: HeldAddress,
    admission: Option<Admission>,
    for_owner: Option<Box<SealedRecovery>>,
}

/// Whether a new node's first shares go there. Enrolled nodes do not know the new one yet; they get shares when it
/// splits its key anew, after it was told of them.
fn is_first_guardian(node: &Node) -> bool {
    node.guardian && node.role == Role::Peer
}

/// The owner whose wallet keeps a new node's key until five others can; none where it can be split at once. Nobody but the
/// holder of a recovery file has a WireGuard tunnel to the new node, so without one no wallet would be of any use; where
/// the five are there already, that is a matter of seconds and needs none.
pub(super) fn keeper(
    nodes: &[Node],
    owner: Option<String>,
    recovery: bool,
) -> Result<Option<String>, AttemptError> {
    let have = nodes.iter().filter(|node| is_first_guardian(node)).count();
    let soon = nodes.iter().filter(|node| node.keeps_shares()).count() >= GENESIS_GUARDIANS;
    match owner {
        _ if have >= GUARDIANS_NEEDED => Ok(None),
        None => Err(AttemptError::TooFewGuardians { have }),
        Some(_) if !recovery && !soon => Err(AttemptError::NoRecoveryFile { have }),
        Some(owner) => Ok(Some(owner)),
    }
}

/// Everybody whom a new node shall know, by address: this host, hosts without enrollment, confirmed nodes.
fn mesh_hosts(
    nodes: &[Node],
    own_address: Ipv4Addr,
    own_key: &str,
    own_endpoint: SocketAddrV4,
) -> Vec<MeshHost> {
    let known = nodes.iter().filter(|node| node.role == Role::Peer || node.confirmed_at.is_some());
    let mut hosts: Vec<MeshHost> = known
        .map(|node| MeshHost {
            node_id: node.node_id.clone(),
            wg_ip: node.wg_ip,
            public_key: node.public_key.clone(),
            // Whatever was written down for addresses behind our own key, this is where we listen.
            endpoint: if node.public_key == own_key {
                own_endpoint.to_string()
            } else {
                format!("{}:{}", node.public_ip, node.wg_port)
            },
            guardian: is_first_guardian(node),
        })
        .collect();
    if !hosts.iter().any(|host| host.wg_ip == own_address) {
        hosts.push(MeshHost {
            node_id: orama_protocol::node_id(own_address),
            wg_ip: own_address,
            public_key: own_key.to_owned(),
            endpoint: own_endpoint.to_string(),
            guardian: false,
        });
    }
    hosts.sort_by_key(|host| host.wg_ip);
    hosts
}

/// Sends the configuration and waits for the node's word.
async fn propose(
    claim: &Claim,
    config: Box<NodeConfig>,
    recovery: Option<RecoveryRequest>,
) -> Result<Redacted, AttemptError> {
    let (sender, answer) = oneshot::channel();
    call(claim, Call::Offer { config, recovery, answer: sender }).await?;
    match timeout(ANSWER_LIMIT, answer).await {
        Ok(Ok(Answer::Accepted(token))) => Ok(token),
        Ok(Ok(Answer::Refused(code, reason))) => Err(AttemptError::Refused(code, reason)),
        Ok(Err(_)) => Err(AttemptError::NodeLeft),
        Err(_) => Err(AttemptError::NoAnswer),
    }
}

async fn call(claim: &Claim, call: Call) -> Result<(), AttemptError> {
    match timeout(SOCKET_LIMIT, claim.calls.send(call)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(AttemptError::NodeLeft),
    }
}

async fn abort(claim: &Claim, error: &AttemptError) {
    // A node that refused is waiting again, and one that left hears nothing.
    if !matches!(error, AttemptError::Refused(..)) {
        let _ = call(claim, Call::Abort { reason: error.to_string() }).await;
    }
}
