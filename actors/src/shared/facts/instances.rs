//! Which process of a service with a public name takes new connections. Its service actor writes this, and the packet
//! filter and the reply to gateways follow it.

use std::sync::Arc;

use orama_firewall::networks::Side;
use orama_policy::Policy;

use crate::shared::run::Run;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Instances {
    /// The side of the process that the actor starts or supervises.
    pub(crate) newest: Side,
    /// The side to which new connections lead.
    pub serving: Side,
    /// The port at which that side takes visitors, while it does.
    pub public_port: Option<u16>,
}

/// The process that a restart replaces. It serves until the next one is ready, and then finishes its requests.
#[derive(Clone)]
pub(crate) struct Predecessor {
    pub run: Run,
    /// The profile that it was started with.
    pub policy: Arc<Policy>,
    pub is_retiring: bool,
}
