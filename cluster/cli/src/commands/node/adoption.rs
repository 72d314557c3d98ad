//! Registers a genesis node with a gateway, for `node adopt` and for genesis itself. Every step is idempotent.

use std::collections::BTreeMap;

use orama_mesh::PublicKey;
use orama_protocol::Redacted;
use orama_protocol::agent::ClusterSecret;
use orama_protocol::gateway::{AdoptRequest, AdoptResponse};
use orama_protocol::peers::PeersAccepted;
use orama_protocol::recovery::CLUSTER_SECRET_PATH;

use super::admission;
use super::signed::Direct;
use crate::clients::agent::failure;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::clients::node_file::NodeFile;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::Wallet;

const ADOPT_PATH: &str = "/v1/node/adopt";
const PEERS_PATH: &str = "/v1/agent/peers";

/// Who admits machines to the node's cluster.
pub struct Owner<'a> {
    wallet: &'a Wallet,
    /// WireGuard key of its first node.
    cluster: String,
    /// Over the admission of the node itself.
    signature: String,
}

impl<'a> Owner<'a> {
    /// The wallet signs once, however often the gateway must be asked.
    pub fn new(
        file: &NodeFile,
        wallet: &'a Wallet,
        cluster: String,
        output: &Output,
    ) -> Result<Self, Failure> {
        let node = (file.node_id.as_str(), file.wireguard_public_key);
        let signature = admission::signed(wallet, file.owner, node, &cluster, output)?;
        Ok(Self { wallet, cluster, signature })
    }
}

/// Registers the node with the gateway and sends it the peer list. Returns the list's revision.
pub fn register(
    node: &Direct,
    cluster_secret: Redacted,
    (force, owner): (bool, Option<&Owner>),
    gateway: &Gateway,
    output: &Output,
) -> Result<u64, Failure> {
    let (file, node_id) = (node.file, &node.file.node_id);
    let mut request = request(file, Some(cluster_secret), force)?;
    if let Some(Owner { cluster, signature, .. }) = owner {
        request.cluster = Some(cluster.clone());
        request.admissions.insert(file.wireguard_public_key.to_string(), signature.clone());
    }
    output.progress("registering the node with the gateway");
    let mut adopted = register_at_gateway(&request, gateway)?;
    if let Some(Owner { wallet, cluster, .. }) = owner {
        // The node accepts the gateway's host and standalone guardians only with the owner's signature.
        let hosts = adopted.list.peers.iter().filter(|peer| !peer.node && peer.admission.is_none());
        let signed = request.admissions.len();
        for host in hosts {
            let key: PublicKey =
                host.public_key.parse().map_err(|error| Failure::because(Exit::Failed, &error))?;
            let signature = admission::signed(wallet, file.owner, (&host.node_id, key), cluster, output)?;
            request.admissions.insert(key.to_string(), signature);
        }
        if request.admissions.len() > signed {
            adopted = register_at_gateway(&request, gateway)?;
        }
    }
    output.progress("sending the node its list of peers");
    let refused = |error: CallError| {
        failure(error, &format!("cannot send the peer list to {node_id}, which the gateway has registered"))
            .next("run the same command again")
    };
    let answer =
        node.as_owner(PEERS_PATH, output, |path| node.agent.put(path, &adopted.list))?.map_err(refused)?;
    let taken: PeersAccepted = gateway::decode(PEERS_PATH, &answer).map_err(refused)?;
    Ok(taken.revision)
}

/// The cluster secret, which later nodes share.
pub fn cluster_secret(node: &Direct, output: &Output) -> Result<ClusterSecret, Failure> {
    let answer = node.as_owner(CLUSTER_SECRET_PATH, output, |path| node.agent.get(path))?;
    answer
        .and_then(|body| gateway::decode(CLUSTER_SECRET_PATH, &body))
        .map_err(|error| failure(error, &format!("cannot adopt {}", node.file.node_id)))
}

pub fn register_at_gateway(request: &AdoptRequest, gateway: &Gateway) -> Result<AdoptResponse, Failure> {
    let failed = |error: CallError| error.into_failure(&format!("cannot adopt {}", request.node_id));
    gateway::decode(ADOPT_PATH, &gateway.post(ADOPT_PATH, request).map_err(failed)?).map_err(failed)
}

pub fn request(
    file: &NodeFile,
    cluster_secret: Option<Redacted>,
    force: bool,
) -> Result<AdoptRequest, Failure> {
    let owner_public_key = file.owner_public_key.clone().ok_or_else(|| {
        Failure::new(Exit::Usage, format!("cannot adopt {}: its file has no owner_public_key", file.node_id))
            .next("give the node file that genesis wrote")
    })?;
    Ok(AdoptRequest {
        node_id: file.node_id.clone(),
        wg_ip: file.wg_ip.to_string(),
        network: file.operator_address()?.trunc().to_string(),
        public_key: file.wireguard_public_key.to_string(),
        endpoint: file.endpoint().to_string(),
        agent_token: file.token()?.clone(),
        owner_public_key,
        operator_address: file.operator_address()?.addr().to_string(),
        cluster_secret,
        cluster: None,
        admissions: BTreeMap::new(),
        force,
    })
}
