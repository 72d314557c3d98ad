//! Notices when an instance begins to fail a kind of request that it has served. Its node is told, and reverts a change
//! that it has on trial. This module reads no clock.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash, Hasher, RandomState};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use hyper::{Method, Uri};
use orama_protocol::services::Regression;

/// The last three responses have failed.
const STREAK: u8 = 0b111;
/// Shorter trouble is no regression. Within this time, the last connection to a previous process has been closed.
const LASTS_MIN: Duration = Duration::from_secs(2);
/// A first failure is reported at most this often, since a busy site always has some.
const FIRST_REPORT_PAUSE: Duration = Duration::from_millis(100);
/// At least this many routes are remembered, and at most twice as many.
const ROUTES_MIN: usize = 2048;
const SEGMENTS_MAX: usize = 3;
const WORD_BYTES_MAX: usize = 24;

/// A kind of request: its method, and the start of its path without the parts that look like ids or tokens.
pub(super) struct Route(pub Method, pub Uri);

impl Route {
    fn segments(&self) -> impl Iterator<Item = &str> {
        let is_word =
            |segment: &str| segment.len() <= WORD_BYTES_MAX && !segment.bytes().any(|it| it.is_ascii_digit());
        let segments = self.1.path().split('/').skip(1).take(SEGMENTS_MAX);
        segments.map(move |segment| if is_word(segment) { segment } else { "*" })
    }
}

impl Hash for Route {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
        self.segments().for_each(|segment| segment.hash(state));
    }
}

#[derive(Clone, Copy)]
struct History {
    /// One bit for each of the last eight responses, set for a failure. The latest is the lowest.
    failures: u8,
    /// When the first failure came after only successes, unless the failures have been reported as lasting.
    failing_since: Option<Instant>,
}

/// The histories are kept by a hash of their service, node and route.
#[derive(Default)]
pub(super) struct Regressions {
    hasher: RandomState,
    recent: HashMap<u64, History>,
    older: HashMap<u64, History>,
    last_first_report: Option<Instant>,
}

impl Regressions {
    /// Takes in one response of the service on that node. Returns a regression when it begins, and once more if it lasts.
    pub fn note(
        &mut self,
        (service, node): (&str, Ipv4Addr),
        route: &Route,
        status: u16,
        now: Instant,
    ) -> Option<Regression> {
        // A visitor's mistake says nothing about the service.
        if (400..500).contains(&status) {
            return None;
        }
        if self.recent.len() >= ROUTES_MIN {
            self.older = std::mem::take(&mut self.recent);
        }
        let (key, has_failed) = (self.hasher.hash_one((service, node, route)), status >= 500);
        let first = History { failures: has_failed.into(), failing_since: None };
        let history = self.recent.entry(key).or_insert_with(|| self.older.remove(&key).unwrap_or(first));
        let was_working = history.failures == 0;
        history.failures = history.failures << 1 | u8::from(has_failed);
        let since = if was_working {
            history.failing_since = has_failed.then_some(now);
            if !has_failed || self.last_first_report.is_some_and(|at| now - at < FIRST_REPORT_PAUSE) {
                return None;
            }
            *self.last_first_report.insert(now)
        } else {
            let is_streak = history.failures & STREAK == STREAK;
            history.failing_since.take_if(|since| is_streak && now - *since >= LASTS_MIN)?
        };
        Some(Regression {
            route: format!("{} /{}", route.0, Vec::from_iter(route.segments()).join("/")),
            status,
            began_ago: now - since,
            is_lasting: !was_working,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: (&str, Ipv4Addr) = ("shop", Ipv4Addr::LOCALHOST);

    fn get(path: &str) -> Route {
        Route(Method::GET, path.parse().unwrap())
    }

    /// `statuses` has the first digit of each response. The result has `?` for a first failure, and `!` for lasting ones.
    fn reported(statuses: &str, pause: Duration) -> String {
        let (mut regressions, start) = (Regressions::default(), orama_runtime::now());
        let mark = |(index, digit): (usize, u8)| {
            let (status, now) = (100 * u16::from(digit - b'0'), start + pause * index as u32);
            let found = regressions.note(SHOP, &get("/cart"), status, now);
            found.map_or('.', |it| if it.is_lasting { '!' } else { '?' })
        };
        statuses.bytes().enumerate().map(mark).collect()
    }

    #[test]
    fn only_failures_of_what_has_worked_are_reported() {
        for (statuses, pause_ms, expected) in [
            ("2555555", 1000, ".?.!..."),
            ("3545455", 1000, ".?...!."),
            ("25252555", 1000, ".?.....!"),
            ("255522222222555", 1000, ".?.!........?.!"),
            ("2552552552", 1000, ".?........"),
            ("555555", 1000, "......"),
            ("4445555", 1000, "......."),
            ("52222555", 1000, "........"),
            ("25555222222225", 1, ".?............"),
        ] {
            assert_eq!(reported(statuses, Duration::from_millis(pause_ms)), expected, "{statuses}");
        }
    }

    #[test]
    fn a_route_names_no_id_token_or_query_and_is_its_instances_own() {
        let (mut regressions, start) = (Regressions::default(), orama_runtime::now());
        regressions.note(SHOP, &get("/item/1/photos/a"), 200, start);
        let mut fail = |instance, path: &str| {
            let note =
                |second| regressions.note(instance, &get(path), 502, start + Duration::from_secs(second));
            (1..=3).filter_map(note).last()
        };
        assert_eq!(fail(("blog", SHOP.1), "/item/1/photos"), None);
        assert_eq!(fail(("shop", Ipv4Addr::BROADCAST), "/item/1/photos"), None);
        assert_eq!(fail(SHOP, "/item/1/prices"), None);
        let expected = Regression {
            route: "GET /item/*/photos".into(),
            status: 502,
            began_ago: LASTS_MIN,
            is_lasting: true,
        };
        assert_eq!(fail(SHOP, &format!("/item/{}/photos/b?key=secret", "x".repeat(25))), Some(expected));
    }

    #[test]
    fn a_route_in_use_is_remembered_among_any_number_of_others() {
        let (mut regressions, start) = (Regressions::default(), orama_runtime::now());
        regressions.note(SHOP, &get("/cart"), 200, start);
        let mut reports = 0;
        for number in 0..10_000_u32 {
            let now = start + Duration::from_millis(number.into());
            regressions.note(("shop", number.into()), &get("/"), 200, now);
            if number % 2000 == 0 {
                reports += regressions.note(SHOP, &get("/cart"), 500, now).iter().count();
            }
            assert!(regressions.recent.len() + regressions.older.len() <= 2 * ROUTES_MIN);
        }
        assert_eq!(reports, 2);
    }
}
