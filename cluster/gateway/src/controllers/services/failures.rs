//! Counts each service's recent requests, and says for which services too many have failed. The node's agent raises the
//! alarm. This module reads no clock.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use orama_protocol::services::RecentRequests;

/// Requests are counted in intervals of the first length, which are forgotten after the second.
const INTERVAL: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(300);
/// A service is failing only above both limits: a quiet site has a few errors, and a busy one has many.
const FAILED_MIN: u64 = 10;
const FAILED_PERCENT_MIN: u64 = 5;
/// A node has room for few alarms, and an outage of many services must not displace the one about its cause.
const REPORTED_MAX: usize = 4;

/// By service: when each interval began, and its requests. The oldest is first.
#[derive(Default)]
pub(super) struct Failures(BTreeMap<String, VecDeque<(Instant, RecentRequests)>>);

impl Failures {
    pub fn count(&mut self, service: &str, status: u16, now: Instant) {
        let intervals = self.0.entry(service.into()).or_default();
        let failed = u64::from(status >= 500);
        match intervals.back_mut() {
            Some((began, requests)) if now.duration_since(*began) < INTERVAL => {
                requests.total += 1;
                requests.failed += failed;
            }
            Some(_) | None => {
                intervals.retain(|(began, _)| now.duration_since(*began) < WINDOW);
                intervals.push_back((now, RecentRequests { total: 1, failed }));
            }
        }
    }

    /// Returns the failing services that have the most failed requests.
    pub fn failing(&self, now: Instant) -> BTreeMap<String, RecentRequests> {
        let mut failing = Vec::new();
        for (service, intervals) in &self.0 {
            let mut sum = RecentRequests::default();
            for (_, requests) in intervals.iter().filter(|(began, _)| now.duration_since(*began) < WINDOW) {
                sum.total += requests.total;
                sum.failed += requests.failed;
            }
            if sum.failed >= FAILED_MIN && 100 * sum.failed >= FAILED_PERCENT_MIN * sum.total {
                failing.push((service.clone(), sum));
            }
        }
        failing.sort_by_key(|(_, requests)| Reverse(requests.failed));
        failing.into_iter().take(REPORTED_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_fails_by_the_number_and_the_share_of_its_errors() {
        let now = orama_runtime::now();
        for (status, errors, others, is_failing) in
            [(500, 9, 0, false), (502, 10, 190, true), (503, 10, 191, false), (404, 100, 0, false)]
        {
            let mut failures = Failures::default();
            (0..errors).for_each(|_| failures.count("shop", status, now));
            (0..others).for_each(|_| failures.count("shop", 200, now));
            assert_eq!(failures.failing(now).contains_key("shop"), is_failing, "{status} {errors} {others}");
        }
    }

    #[test]
    fn errors_add_up_over_five_minutes_and_are_then_forgotten() {
        let (mut failures, start) = (Failures::default(), orama_runtime::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        (0..1000).for_each(|number| failures.count("shop", 500, after(30 * number)));
        assert_eq!(failures.0["shop"].len(), 10);
        assert_eq!(failures.failing(after(29_999))["shop"], RecentRequests { total: 10, failed: 10 });
        assert!(failures.failing(after(30_000)).is_empty());
    }

    #[test]
    fn of_many_failing_services_the_worst_are_reported() {
        let (mut failures, now) = (Failures::default(), orama_runtime::now());
        for errors in 10..20 {
            (0..errors).for_each(|_| failures.count(&errors.to_string(), 500, now));
        }
        assert_eq!(Vec::from_iter(failures.failing(now).into_keys()), ["16", "17", "18", "19"]);
    }
}
