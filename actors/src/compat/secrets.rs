//! Starts the secrets actor without the agent's wiring.

use std::path::Path;
use std::time::Duration;

use crate::custody::Record;
use crate::facts::Facts;
use crate::services::ServicesActor;
use crate::supervise::Link;

/// Starts the secrets actor. `pause` is the longest time between two checks of the keyring.
pub fn follow(
    facts: &Facts,
    services: &Link<ServicesActor>,
    record: Record,
    volume_root: &Path,
    pause: Duration,
) {
    crate::secrets::start(facts, services, record, volume_root, pause, &Default::default());
}
