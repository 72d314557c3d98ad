//! In place of WireGuard: it remembers peers, and carries nothing, as loopback reaches everybody already.

use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use orama_actors::shared::ports::{Mesh, MeshFailure};
use orama_mesh::{InterfaceStatus, PeerConfig, PeerStatus, PublicKey, WgConfig};
use orama_protocol::WIREGUARD_PORT;
use orama_protocol::mesh_control::{MeshRequest, MeshResponse};

use crate::Failure;

#[derive(Default)]
pub struct Loopback(Mutex<Option<InterfaceStatus>>);

impl Loopback {
    fn with<T>(&self, call: impl FnOnce(&mut InterfaceStatus) -> T) -> Result<T, MeshFailure> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_mut()
            .map(call)
            .ok_or(MeshFailure("the mesh is not up".into()))
    }

    /// As `orama mesh serve` does for a gateway.
    pub fn answer(&self, line: &[u8]) -> Result<MeshResponse, Failure> {
        match serde_json::from_slice(line)? {
            MeshRequest::Show => return Ok(orama_mesh::control::show(&self.read()?)),
            MeshRequest::RemovePeer { public_key } => self.remove_peer(&public_key.parse()?)?,
            MeshRequest::SetPeer { peer, .. } => self.set_peer(&PeerConfig {
                public_key: peer.public_key.parse()?,
                endpoint: peer.endpoint.map(|text| text.parse()).transpose()?,
                allowed_ips: peer.allowed_ips.iter().map(|text| text.parse()).collect::<Result<_, _>>()?,
                keepalive_seconds: peer.keepalive_seconds,
            })?,
        }
        Ok(MeshResponse::Done)
    }
}

impl Mesh for Loopback {
    fn up(&self, config: &WgConfig) -> Result<(), MeshFailure> {
        let (key, own) = config
            .private_key
            .as_ref()
            .zip(config.addresses.first())
            .ok_or(MeshFailure("no key or no address".into()))?;
        orama_actors::shared::shares::CALLS_FROM.get_or_init(|| own.addr());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(InterfaceStatus {
            name: "lo".into(),
            public_key: key.public(),
            listen_port: WIREGUARD_PORT,
            addresses: config.addresses.clone(),
            peers: vec![],
        });
        config.peers.iter().try_for_each(|peer| self.set_peer(peer))
    }

    fn set_peer(&self, peer: &PeerConfig) -> Result<(), MeshFailure> {
        let PeerConfig { public_key, endpoint, allowed_ips, keepalive_seconds } = peer.clone();
        self.remove_peer(&public_key)?;
        self.with(|it| {
            it.peers.push(PeerStatus {
                public_key,
                endpoint,
                allowed_ips,
                keepalive_seconds,
                last_handshake: None,
                rx_bytes: 0,
                tx_bytes: 0,
            })
        })
    }

    fn remove_peer(&self, key: &PublicKey) -> Result<(), MeshFailure> {
        self.with(|it| it.peers.retain(|peer| peer.public_key != *key))
    }

    fn redirect(&self, _: &PublicKey, _: SocketAddr) -> Result<bool, MeshFailure> {
        Ok(false)
    }

    fn read(&self) -> Result<InterfaceStatus, MeshFailure> {
        self.with(|it| {
            it.peers.iter_mut().for_each(|peer| peer.last_handshake = Some(SystemTime::now()));
            it.clone()
        })
    }
}
