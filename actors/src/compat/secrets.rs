//! Starts the secrets actor without the agent's wiring.

use std::path::Path;
use std::time::Duration;

use crate::custody::Record;
use crate::facts::Facts;
use crate::secrets::SecretsActor;
use crate::services::ServicesActor;
use crate::supervise::{Link, supervise_forever};

/// `pause` is the longest time between two checks of the keyring.
pub fn follow(
    facts: &Facts,
    services: &Link<ServicesActor>,
    record: Record,
    volume_root: &Path,
    pause: Duration,
) {
    let actor = SecretsActor::new(facts.clone(), services.clone(), record, volume_root, pause);
    supervise_forever("secrets", facts.secrets().link(), &Default::default(), move || actor.clone());
}
