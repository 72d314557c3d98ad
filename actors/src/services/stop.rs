//! Stops all services, each as soon as those that start after it have stopped. A service whose actor is no
//! longer restarted is stopped too, so that it can flush and the volume can be closed.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use orama_protocol::agent::ServiceState;

use super::PUBLISHER;
use super::order::{self, Node};
use super::table::{Entry, Table};
use crate::service::{StopInTime, stop_unsupervised};
use crate::shared::facts::{Draining, NodeIntentions, ServicePlacement, ServiceProfiles, ServiceStates};
use crate::shared::supervise::unless_gone;

/// Gateways notice within a second or two that a node drains. The rest of this time is for open requests.
const DRAIN_TIME: Duration = Duration::from_secs(5);
const CHECK_CANCELLED_EVERY: Duration = Duration::from_millis(100);
/// How long a node that is going down waits for other nodes to take over its instances.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(60);

/// Waits until the scheduler has moved each instance that another node can take over. It does so while the node is
/// going down.
pub(super) async fn hand_over(placement: &ServicePlacement, is_cancelled: impl Fn() -> bool) {
    let began = orama_runtime::now();
    while let Some((service, _)) = placement.allocations().into_iter().find(|(_, it)| it.can_hand_over)
        && !is_cancelled()
    {
        if orama_runtime::elapsed(began) >= HAND_OVER_LIMIT {
            tracing::warn!(service, "stopping the instance, although its replacement is not ready");
            return;
        }
        tokio::time::sleep(CHECK_CANCELLED_EVERY).await;
    }
}

/// Gives visitors time to finish, if a service with a public name runs here. Many programs exit at their stop
/// signal without waiting for requests, and most of these come through other nodes' gateways.
/// New visitors go elsewhere for as long as the result is kept.
pub(crate) async fn drain(
    intentions: &NodeIntentions,
    profiles: &ServiceProfiles,
    states: &ServiceStates,
    is_cancelled: impl Fn() -> bool,
) -> Option<Draining> {
    let is_public = |name: &str| profiles.policy(name).is_some_and(|policy| policy.public_port().is_some());
    if !states
        .services()
        .iter()
        .any(|(name, service)| service.state == ServiceState::Running && is_public(name))
    {
        return None;
    }
    let draining = intentions.publish_draining(PUBLISHER);
    tracing::info!("letting visitors finish their requests for {} s", DRAIN_TIME.as_secs());
    let began = orama_runtime::now();
    while orama_runtime::elapsed(began) < DRAIN_TIME && !is_cancelled() {
        tokio::time::sleep(CHECK_CANCELLED_EVERY).await;
    }
    Some(draining)
}

/// Lets the shutdown stop these services even if the services actor is no longer restarted.
pub(super) fn offer_direct_stop(table: Table, profiles: ServiceProfiles, states: &ServiceStates) {
    states.publish_direct_stop(
        PUBLISHER,
        Box::new(move |states, why| {
            let (table, profiles) = (table.clone(), profiles.clone());
            Box::pin(async move { stop_all(&table, &profiles, &states, &why, || false).await })
        }),
    );
}

/// Stops all services in reverse dependency order, but no further one once `is_cancelled` returns true.
pub(crate) async fn stop_all(
    table: &Table,
    profiles: &ServiceProfiles,
    states: &ServiceStates,
    why: &str,
    is_cancelled: impl Fn() -> bool,
) {
    let stop = async |name: String| {
        if let Some(Entry { plan, link, .. }) = table.get(&name)
            && let Err(error) = unless_gone(|| link.ask(StopInTime { why: why.into() })).await
        {
            tracing::error!(service = %name, "stopping the service without its supervisor: {error}");
            stop_unsupervised(&plan, profiles, states).await;
        }
        name
    };
    let mut left: Vec<Node> = table.order();
    let (mut asked, mut stopping) = (Vec::new(), FuturesUnordered::new());
    while !is_cancelled() {
        for name in order::stop_groups(&left).into_iter().next().unwrap_or_default() {
            if !asked.contains(&name) {
                asked.push(name.clone());
                stopping.push(stop(name));
            }
        }
        let Some(stopped) = stopping.next().await else { return };
        left.retain(|node| node.name != stopped);
    }
}
