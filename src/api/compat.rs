//! The released predecessor of [`NodeContext`]. Its fields are frozen, so it cannot hold an `ActorRegistry`.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use actix_web::dev::Server;
use orama_actors::membership::CommonServices;
use orama_actors::registry::Registry;
use orama_wallet::Address;

use super::{NodeContext, serve_with};
use crate::agent_log::AgentLog;
use crate::diagnosis::Sources;
use crate::firewall::Firewall;

/// What the API needs to know about its node. [`serve`] converts it for the handlers.
#[derive(Clone)]
pub struct Node {
    pub registry: Registry,
    pub log: AgentLog,
    /// Version of the image, from the verified root.
    pub version: Arc<str>,
    /// `a` or `b`.
    pub slot: char,
    pub common: CommonServices,
    pub firewall: Firewall,
    pub clock: tokio::sync::watch::Receiver<String>,
    pub secure_boot: bool,
    pub tpm_use: Arc<dyn Fn() -> String + Send + Sync>,
    /// The owner's wallet, from the image, a seed or a claim.
    pub owner: Option<Address>,
    pub boot_id: String,
    /// The kernel's uptime when this agent started. It is large if the node runs as a process on a host.
    pub booted_seconds: f64,
    pub volume_root: PathBuf,
}

impl Node {
    /// Returns the owner after all the successions that this node knows.
    pub fn current_owner(&self) -> Option<orama_wallet::owner::Owner> {
        NodeContext::from(self.clone()).current_owner()
    }
}

impl From<Node> for NodeContext {
    fn from(node: Node) -> Self {
        let Node {
            registry,
            log,
            version,
            slot,
            common,
            firewall,
            clock,
            secure_boot,
            tpm_use,
            owner,
            boot_id,
            booted_seconds,
            volume_root,
        } = node;
        Self {
            registry: registry.into(),
            log,
            version,
            slot,
            common,
            firewall,
            clock,
            secure_boot,
            tpm_use,
            owner,
            boot_id,
            booted_seconds,
            volume_root,
            programs: Default::default(),
        }
    }
}

/// Binds the API to `address`, which must be an address of the WireGuard interface.
pub fn serve(node: Node, address: Ipv4Addr) -> std::io::Result<Server> {
    let sources = Sources::of_volume(&node.volume_root);
    serve_with(node.into(), sources, address)
}
