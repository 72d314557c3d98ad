//! What this gateway has done since it began to serve. No label is a caller's text.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::middleware::Next;
use actix_web::{Error, web};

use crate::api::PUBLIC_ROUTES;
use crate::state::State;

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

/// Middleware.
pub async fn count(
    state: web::Data<State>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let path =
        PUBLIC_ROUTES.iter().map(|route| route.path).find(|path| *path == request.path()).unwrap_or("other");
    let began = Instant::now();
    let answer = next.call(request).await;
    let status =
        answer.as_ref().map_or_else(|error| error.as_response_error().status_code(), ServiceResponse::status);
    state.counters.add(Counter::Requests, format!("path=\"{path}\",status=\"{}\"", status.as_u16()), 1.0);
    state.counters.add(Counter::Seconds, format!("path=\"{path}\""), began.elapsed().as_secs_f64());
    answer
}
