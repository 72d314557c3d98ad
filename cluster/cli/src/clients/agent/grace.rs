//! When to stop waiting for a running node to become healthy. The cluster needs the services of OramaOS, but an added one
//! may stay unhealthy until the operator configures it through that cluster.

use std::time::Duration;

use orama_protocol::agent::LOG_SERVICES;

use crate::text;
use crate::wait::Wait;

/// How long added services are waited for once all others are healthy.
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Grace(Option<Wait>);

impl Grace {
    /// Whether only added services are unhealthy, and their time or that of `waiting` is up. It then names them.
    pub fn gives_up(&mut self, node_id: &str, unhealthy: &[String], waiting: &Wait) -> bool {
        if unhealthy.is_empty() || unhealthy.iter().any(|name| LOG_SERVICES.contains(&name.as_str())) {
            self.0 = None;
            return false;
        }
        if !self.0.get_or_insert_with(|| Wait::up_to(LIMIT)).is_over() && !waiting.is_over() {
            return false;
        }
        for name in unhealthy.iter().map(|name| text::printable(name, 64)) {
            crate::output::warn(&format!(
                "the service {name} is unhealthy on {node_id}; see `orama node logs {node_id} --service {name}`"
            ));
        }
        true
    }
}
