//! When this boot first reached each of its milestones, from the agent's start to the last ready service.

use std::sync::Mutex;
use std::time::Instant;

use orama_protocol::agent::ServiceStatus;

use crate::shared::lifecycle::machine::Phase;
use crate::shared::supervise::lock;

/// Holds each milestone once, in the order in which they were reached.
pub(super) struct Timeline(Mutex<Vec<(String, Instant)>>);

impl Default for Timeline {
    fn default() -> Self {
        Self(Mutex::new(vec![("agent started".into(), orama_runtime::now())]))
    }
}

impl Timeline {
    /// Records a milestone, unless the boot is over. That leaves out, for example, a service enabled later.
    pub fn note(&self, milestone: &str) {
        if !self.has(Phase::Running.name()) {
            self.add(milestone);
        }
    }

    pub fn note_service(&self, name: &str, status: &ServiceStatus) {
        let started = format!("{name} started");
        if status.pid.is_some() {
            self.note(&started);
        }
        // A service can become ready long after the node counts as running.
        if status.healthy && self.has(&started) {
            self.add(&format!("{name} ready"));
        }
    }

    pub fn milestones(&self) -> Vec<(String, Instant)> {
        lock(&self.0).clone()
    }

    fn has(&self, milestone: &str) -> bool {
        lock(&self.0).iter().any(|(name, _)| name == milestone)
    }

    fn add(&self, milestone: &str) {
        if !self.has(milestone) {
            lock(&self.0).push((milestone.into(), orama_runtime::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::facts::Facts;

    #[test]
    fn a_boot_ends_with_its_last_ready_service() {
        let facts = Facts::default();
        let set = |name: &str, healthy: bool| {
            let status = serde_json::json!({
                "state": "running", "healthy": healthy, "pid": 7, "restarts": 0, "reason": "", "seccomp": "enforce"
            });
            facts.set_service(name, serde_json::from_value(status).unwrap());
        };
        facts.set_network_up();
        facts.set_phase(Phase::Unlocking, "");
        facts.set_volume_ready(true);
        set("slow", false);
        set("quick", true);
        facts.set_phase(Phase::Running, "");
        set("enabled-later", true);
        set("quick", false);
        set("quick", true);
        set("slow", true);
        facts.set_phase(Phase::Rebooting, "");
        let names = Vec::from_iter(facts.node.boot_timeline().into_iter().map(|(name, _)| name));
        assert_eq!(
            names.join(", "),
            "agent started, network up, unlocking, volume open, slow started, quick started, quick ready, running, \
             slow ready"
        );
    }
}
