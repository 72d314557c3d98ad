//! Time servers that sent a kiss-o'-death (RFC 5905, section 7.4), and when they may be asked again.
//! A kiss is not authenticated, so even `DENY` pauses a server for a day only: a forged packet must not stop
//! synchronization permanently.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The pause after the first `RATE`, which is twice the normal interval. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(2 * super::ASK_EVERY.as_secs());
const LONGEST_PAUSE: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug)]
pub enum Kiss {
    /// The server sent `DENY` or `RSTR`.
    Deny,
    Rate,
}

/// For each server, the time of its last kiss and the length of the pause that began then.
#[derive(Default)]
pub struct Kisses(RefCell<BTreeMap<String, (Instant, Duration)>>);

impl Kisses {
    pub fn record(&self, server: &str, kiss: Kiss, now: Instant) {
        let mut servers = self.0.borrow_mut();
        // Drop old entries. A pool returns a different address for each lookup, so the map would keep
        // growing.
        servers.retain(|_, (at, _)| now < *at + 2 * LONGEST_PAUSE);
        let pause = match (kiss, servers.get(server)) {
            (Kiss::Deny, _) => LONGEST_PAUSE,
            (Kiss::Rate, Some((_, last))) => orama_failure::pause(*last, LONGEST_PAUSE, 1),
            (Kiss::Rate, None) => FIRST_PAUSE,
        };
        tracing::warn!(
            "time server {server} sent a kiss-o'-death ({kiss:?}); pausing for {} s",
            pause.as_secs()
        );
        servers.insert(server.to_owned(), (now, pause));
    }

    pub fn may_ask(&self, server: &str, now: Instant) -> bool {
        self.0.borrow().get(server).is_none_or(|(at, pause)| now >= *at + *pause)
    }

    pub fn any_paused(&self, now: Instant) -> bool {
        self.0.borrow().keys().any(|server| !self.may_ask(server, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_a_day_and_affects_one_server() {
        let (kisses, mut now) = (Kisses::default(), Instant::now());
        for (kiss, seconds) in
            [(Kiss::Rate, 2048), (Kiss::Rate, 4096), (Kiss::Deny, 86_400), (Kiss::Rate, 86_400)]
        {
            kisses.record("a", kiss, now);
            now += Duration::from_secs(seconds - 1);
            assert!(!kisses.may_ask("a", now) && kisses.may_ask("b", now) && kisses.any_paused(now));
            now += Duration::from_secs(1);
            assert!(kisses.may_ask("a", now) && !kisses.any_paused(now));
        }
    }
}
