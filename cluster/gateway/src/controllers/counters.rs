//! Counters since this gateway began to serve. No label contains a caller's text.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    Requests,
    Seconds,
    Alarms,
}

/// By their labels.
#[derive(Default)]
pub struct Counters(Mutex<BTreeMap<(Counter, String), f64>>);

impl Counters {
    pub fn add(&self, counter: Counter, labels: String, amount: f64) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry((counter, labels)).or_default() +=
            amount;
    }

    /// In Prometheus's text format.
    pub fn render(&self) -> String {
        let (counts, mut text) = (self.0.lock().unwrap_or_else(PoisonError::into_inner), String::new());
        for (counter, name, help) in [
            (Counter::Requests, "orama_gateway_requests_total", "Requests that were answered."),
            (Counter::Seconds, "orama_gateway_request_seconds_total", "Time until they were."),
            (Counter::Alarms, "orama_gateway_alarms_sent_total", "Messages to alarm targets."),
        ] {
            text += &format!("# HELP {name} {help}\n# TYPE {name} counter\n");
            let samples = counts.iter().filter(|((of, _), _)| *of == counter);
            text.extend(samples.map(|((_, labels), value)| format!("{name}{{{labels}}} {value}\n")));
        }
        text
    }
}
