//! Replaced by [`crate::settings`] and [`crate::trials`].

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

pub use orama_protocol::trials::PeerState;

use crate::facts::Facts;
use crate::services::ServicesActor;
pub use crate::settings::Shipped;
use crate::settings::{self, SettingsActor};
use crate::supervise::{Link, RestartBook, supervise_forever};
use crate::trials::{self, TrialsActor};
pub use crate::trials::{Answer, MeshPeers, PROFILE_TRIAL, Peers};

/// Starts both actors, for profiles and placement only. Call it before the volume is ready.
pub fn follow<P: Peers + 'static>(
    facts: &Facts,
    services: &Link<ServicesActor>,
    shipped: &[Shipped],
    volume_root: &Path,
    peers: P,
    limit: Duration,
) {
    let (runs, link, book) = (tokio::sync::watch::Sender::default(), Link::default(), RestartBook::default());
    let mut settings = settings::Setup::attach(facts, services, None, shipped, volume_root, runs.subscribe());
    settings.retry = limit;
    let trials = Rc::new(trials::Setup::new(&settings, link.clone(), runs, peers, limit));
    let settings = Rc::new(settings);
    supervise_forever("settings", &link, &book, move || SettingsActor::new(Rc::clone(&settings)));
    supervise_forever("trials", &Link::default(), &book, move || TrialsActor::new(Rc::clone(&trials)));
}
