//! Keeps a function that stops all services and outlives the services actor. The shutdown uses it if that
//! actor has panicked too often to be restarted.

use std::sync::OnceLock;

use futures_util::future::LocalBoxFuture;

use super::Facts;
use super::publisher::{self, Publisher};

/// A function that stops all services. The string is the reason for the stop.
type StopAll = dyn Fn(Facts, String) -> LocalBoxFuture<'static, ()> + Send + Sync;

#[derive(Default)]
pub(super) struct DirectStop(OnceLock<Box<StopAll>>);

impl Facts {
    /// Called once, when the actors of the individual services are started.
    pub(crate) fn publish_direct_stop(&self, _: Publisher<publisher::Services>, stop: Box<StopAll>) {
        self.0.direct_stop.0.get_or_init(|| stop);
    }

    pub(crate) async fn stop_services_directly(&self, why: &str) {
        if let Some(stop) = self.0.direct_stop.0.get() {
            stop(self.clone(), why.to_owned()).await;
        }
    }
}
