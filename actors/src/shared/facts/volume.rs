//! Publishes that the volume is ready or closed, which concerns both the node and its statements.

use super::publisher::{self, Publisher};
use super::{Facts, LocalNode, Statements};

#[derive(Clone)]
pub(crate) struct VolumeGate {
    node: LocalNode,
    statements: Statements,
}

impl From<&Facts> for VolumeGate {
    fn from(facts: &Facts) -> Self {
        Self { node: facts.node.clone(), statements: facts.statements.clone() }
    }
}

impl VolumeGate {
    /// Called once the volume is verified and loaded, and when it is closed.
    pub fn publish_ready(&self, unlock: Publisher<publisher::Unlock>, ready: bool) {
        if ready {
            self.node.timeline().note("volume open");
        } else {
            self.statements.close(unlock);
        }
        self.node.channel().send_modify(|node| node.volume_ready = ready);
    }
}
