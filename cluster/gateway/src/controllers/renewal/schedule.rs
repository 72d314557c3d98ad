//! When a certificate is renewed, and when a failed order is repeated. It reads no clock.
//!
//! Let's Encrypt allows five failed validations of a name in an hour, and an account 300 orders in three hours.

use std::collections::BTreeMap;
use std::ops::Range;

use sha2::{Digest as _, Sha256};

use crate::clock::pause_seconds;
use crate::registry::sites::Attempts;

/// The pause after a failed order doubles from the first of these to the second.
const FIRST_PAUSE_SECONDS: i64 = 300;
const LONGEST_PAUSE_SECONDS: i64 = 12 * 3600;
/// With those pauses a failing name is ordered at most six times in three hours.
const NAMES_MAX: usize = 50;
const NAMES_WITHIN_SECONDS: i64 = 3 * 3600;
/// No public authority issues for these (RFC 2606, 6762 and 8375, and ICANN's `.internal`). The first two are for development.
const RESERVED: [&str; 10] = [
    "localhost",
    "test",
    "example",
    "invalid",
    "local",
    "internal",
    "home.arpa",
    "example.com",
    "example.net",
    "example.org",
];

fn is_below(name: &str, domains: &[&str]) -> bool {
    domains.iter().any(|domain| format!(".{name}").ends_with(&format!(".{domain}")))
}

pub fn is_reserved(name: &str) -> bool {
    is_below(name, &RESERVED)
}

pub fn is_for_development(name: &str) -> bool {
    is_below(name, &RESERVED[..2])
}

/// Returns a moment in the authority's window, or else the beginning of the last third. It is the same on every gateway,
/// and comes before the alarm for an expiring certificate.
pub fn renew_at(certificate: &[u8], valid: &Range<i64>, window: Option<&Range<i64>>) -> i64 {
    let last = |part: i64| valid.end - (valid.end - valid.start) / part;
    let [high, low, ..]: [u8; 32] = Sha256::digest(certificate).into();
    let share = i64::from(u16::from_be_bytes([high, low]));
    window.map_or(last(3), |it| (it.start + (((it.end - it.start) * share) >> 16)).min(last(5)))
}

/// Returns when the next order is due. A time that lies ahead, as after a step of the clock, counts as now.
pub fn retry_at(attempts: &Attempts, now: i64) -> i64 {
    let pause = pause_seconds(FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS, attempts.count.saturating_sub(1));
    if attempts.at > now + pause { now } else { attempts.at + pause }
}

pub fn may_order(name: &str, all: &BTreeMap<String, Attempts>, now: i64) -> bool {
    let is_recent = |it: &&Attempts| now.abs_diff(it.at) < NAMES_WITHIN_SECONDS.unsigned_abs();
    let own = all.get(name);
    own.is_none_or(|it| retry_at(it, now) <= now)
        && (own.filter(is_recent).is_some() || all.values().filter(is_recent).count() < NAMES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    #[test]
    fn failing_names_stay_within_the_limits_of_lets_encrypt() {
        let (mut all, mut orders) = (BTreeMap::<String, Attempts>::new(), Vec::new());
        let names = Vec::from_iter((0..120).map(|number| format!("{number}.shop")));
        for now in (0..DAY).step_by(300) {
            for name in &names {
                if may_order(name, &all, now) {
                    let attempts = all.entry(name.clone()).or_default();
                    (attempts.count, attempts.at) = (attempts.count + 1, now);
                    orders.push((now, name));
                }
            }
        }
        for (from, name) in &orders {
            let within = |seconds| orders.iter().filter(move |(at, _)| (*from..=from + seconds).contains(at));
            assert!(within(3 * 3600).count() <= 300 && within(3600).filter(|(_, it)| it == name).count() < 5);
        }
        assert_eq!(all.len(), names.len(), "a name was never tried");
        let ahead = Attempts { count: 1, at: 400 * DAY, why: String::new() };
        assert_eq!(retry_at(&ahead, DAY), DAY);
    }

    #[test]
    fn the_authoritys_window_counts_unless_it_is_too_late() {
        let at = |window: Option<Range<i64>>| renew_at(b"certificate", &(0..90 * DAY), window.as_ref()) / DAY;
        assert_eq!([at(None), at(Some(DAY..2 * DAY)), at(Some(89 * DAY..99 * DAY))], [60, 1, 72]);
        assert!(is_reserved("shop.example.com") && !is_for_development("shop.example.com"));
        assert!(is_for_development("shop.localhost") && !is_reserved("myexample.com"));
    }
}
