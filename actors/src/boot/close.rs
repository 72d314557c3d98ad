//! Stops the services and closes the volume before a reboot or power-off. Neither step can block forever.

use super::CLOSE_DOWN_TIMEOUT;
use crate::describe;
use crate::services::{ServicesActor, StopAll};
use crate::shared::facts::{Facts, ServiceStates};
use crate::shared::supervise::{Link, unless_gone};
use crate::unlock::{Close, UnlockActor};

/// Waits until every service has stopped. That takes at most the move of its instances, the drain and each service's own grace.
pub async fn stop_services(services: &Link<ServicesActor>, facts: &Facts, why: &str) {
    stop_every_service(services, &facts.states, why).await;
}

/// Like [`stop_services`], with only the subjects that it needs.
pub(super) async fn stop_every_service(services: &Link<ServicesActor>, states: &ServiceStates, why: &str) {
    if let Err(error) = unless_gone(|| services.ask(StopAll { why: why.into() })).await {
        tracing::error!("stopping the services without their supervisor: {error}");
        states.stop_services_directly(why).await;
    }
}

pub async fn close_volume(unlock: &Link<UnlockActor>) {
    let why = match tokio::time::timeout(CLOSE_DOWN_TIMEOUT, unless_gone(|| unlock.ask(Close))).await {
        Ok(Ok(Ok(()))) => return,
        Ok(Ok(Err(error))) => describe(&error),
        Ok(Err(error)) => describe(&error),
        Err(_) => format!("it took more than {} s", CLOSE_DOWN_TIMEOUT.as_secs()),
    };
    tracing::error!("the volume was not closed: {why}");
}
