//! What all requests share, and the one way to blocking work. Handlers get it as `web::Data<Arc<State>>`'s inner Arc.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use actix_web::web;
use orama_http::Connections;

use crate::alarms;
use crate::config::Config;
use crate::counters::Counters;
use crate::enrollment::place::Places;
use crate::enrollment::waiting::WaitingNodes;
use crate::failures::Failures;
use crate::guard::Departures;
use crate::health::HealthReports;
use crate::mesh::MeshControl;
use crate::peers::Visits;
use crate::recovery::RecoveryDesk;
use crate::registry::Registry;
use crate::rollout;
use crate::store::SqlError;
use crate::tls::Shown;

pub struct State {
    pub config: Config,
    pub registry: Registry,
    /// None: this host has no say over WireGuard peers.
    pub mesh: Option<Box<dyn MeshControl>>,
    /// Of the public listener.
    pub connections: Arc<Connections>,
    /// What it shows in TLS, since it serves.
    pub certificate: OnceLock<Shown>,
    pub waiting: Arc<WaitingNodes>,
    pub places: Places,
    pub failures: Failures,
    pub health: HealthReports,
    /// Wakes whoever tells the nodes of their peers, after a change of membership.
    pub membership: tokio::sync::Notify,
    pub recovery: RecoveryDesk,
    pub visits: Visits,
    pub departures: Departures,
    /// What nodes show of their updates.
    pub rollout: rollout::Watch,
    /// What guardians hold down.
    pub watch: alarms::Watch,
    /// Wakes whoever asks them, after an operator's decision.
    pub decided: tokio::sync::Notify,
    /// Wakes whoever tells people of alarms.
    pub alarmed: tokio::sync::Notify,
    /// Held while the audit log grows.
    pub auditing: tokio::sync::Mutex<()>,
    /// Wakes whoever tells the nodes that it has.
    pub audited: tokio::sync::Notify,
    /// When an order that its role does not allow was last written there, by operator.
    pub rejected: tokio::sync::Mutex<BTreeMap<String, Instant>>,
    pub counters: Counters,
    /// Held while a node is removed.
    pub finishing: tokio::sync::Mutex<()>,
}

/// The blocking thread was lost: its work panicked or the server stops.
#[derive(Debug, thiserror::Error)]
#[error("the gateway lost a blocking task")]
pub struct Lost;

impl State {
    /// The owner's wallet. Blocks.
    pub fn owner(&self) -> Result<Option<orama_wallet::PublicKey>, SqlError> {
        Ok(self.config.owner.or(self.registry.owner_public_key()?.and_then(|key| key.parse().ok())))
    }

    /// Runs store and mesh calls where they may block.
    pub async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&State) -> T + Send + 'static,
    ) -> Result<T, Lost> {
        let state = Arc::clone(self);
        web::block(move || work(&state)).await.map_err(|_| Lost)
    }
}

/// Seconds since the epoch.
pub fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// RFC 3339, UTC.
pub fn rfc3339(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).map(|time| time.to_string()).unwrap_or_default()
}
