//! Asks the owner of the WireGuard interface to list and change peers, through its control socket.

use std::net::Ipv4Addr;

use orama_mesh::control::{Client, ClientError};
use orama_protocol::mesh_control::{MeshPeer, MeshResponse};

#[derive(Debug, thiserror::Error)]
pub enum MeshError {
    #[error("the mesh control socket failed: {}", orama_failure::chain(.0))]
    Client(ClientError),
    #[error("the mesh control socket sent an unexpected response")]
    Unexpected,
}

/// The interface as its owner shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnInterface {
    pub public_key: String,
    pub addresses: Vec<Ipv4Addr>,
    /// Also those that we do not know. The endpoint is where a peer was heard last, if it was.
    pub peers: Vec<MeshPeer>,
}

impl OwnInterface {
    /// Addresses that the interface has or routes to some peer.
    pub(crate) fn taken(&self) -> impl Iterator<Item = Ipv4Addr> + '_ {
        self.addresses.iter().copied().chain(self.peers.iter().flat_map(routed))
    }

    /// The key of who has this address: our own, or that of the peer to which it is routed.
    pub(crate) fn behind(&self, address: Ipv4Addr) -> Option<&str> {
        if self.addresses.contains(&address) {
            return Some(&self.public_key);
        }
        let peer = self.peers.iter().find(|peer| routed(peer).any(|routed| routed == address));
        peer.map(|peer| peer.public_key.as_str())
    }
}

/// What is not an IPv4 address cannot collide with one of ours.
fn address(text: &str) -> Option<Ipv4Addr> {
    text.split('/').next()?.parse().ok()
}

fn routed(peer: &MeshPeer) -> impl Iterator<Item = Ipv4Addr> + '_ {
    peer.allowed_ips.iter().filter_map(|text| address(text))
}

/// All calls block.
pub trait MeshControl: Send + Sync {
    /// Adds the peer or replaces it; with the owner's signature over its admission, where there is one.
    fn set_peer(&self, peer: MeshPeer, admission: Option<String>) -> Result<(), MeshError>;
    /// A peer that is not there is success.
    fn remove_peer(&self, public_key: &str) -> Result<(), MeshError>;
    fn show(&self) -> Result<OwnInterface, MeshError>;
}

impl MeshControl for Client {
    fn set_peer(&self, peer: MeshPeer, admission: Option<String>) -> Result<(), MeshError> {
        Client::set_admitted_peer(self, peer, admission).map_err(MeshError::Client)
    }

    fn remove_peer(&self, public_key: &str) -> Result<(), MeshError> {
        Client::remove_peer(self, public_key).map_err(MeshError::Client)
    }

    fn show(&self) -> Result<OwnInterface, MeshError> {
        let MeshResponse::Interface { public_key, addresses, peers, .. } =
            Client::show(self).map_err(MeshError::Client)?
        else {
            return Err(MeshError::Unexpected);
        };
        let addresses = addresses.iter().filter_map(|text| address(text)).collect();
        Ok(OwnInterface { public_key, addresses, peers })
    }
}
