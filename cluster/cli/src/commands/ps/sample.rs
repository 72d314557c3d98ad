//! Asks one node for the state and the resource use of all its services.

use std::time::{Duration, Instant};

use orama_protocol::agent::Status;
use orama_protocol::metrics::ServiceMetrics;
use serde::Serialize;

use crate::clients::gateway::Gateway;
use crate::commands::config::homes;
use crate::failure::Failure;
use crate::wait::Wait;

/// Nodes report only the total CPU time, so the load is its growth between two readings. With a shorter interval, the
/// varying delay of the requests would distort it.
const CPU_INTERVAL: Duration = Duration::from_secs(1);

pub struct Sample {
    pub status: Status,
    /// The earlier and the later reading, unless one has failed.
    readings: Option<[Reading; 2]>,
}

struct Reading {
    metrics: ServiceMetrics,
    at: Instant,
}

/// A node has no figures for a service without a process.
#[derive(Serialize)]
pub struct Usage {
    /// 100 is one core.
    pub cpu_percent: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
}

impl Sample {
    pub fn take(gateway: &Gateway, node_id: &str) -> Result<Self, Failure> {
        let status = homes::status(gateway, node_id)?;
        let read = || {
            let text = gateway.get(&format!("/v1/node/metrics?node_id={node_id}")).ok()?;
            Some(Reading { at: Instant::now(), metrics: ServiceMetrics::parse(&text) })
        };
        let readings = read().and_then(|earlier| {
            let _has_no_deadline = Wait::up_to(Duration::MAX).every(CPU_INTERVAL).again_quietly();
            Some([earlier, read()?])
        });
        Ok(Self { status, readings })
    }

    pub fn usage(&self, service: &str) -> Option<Usage> {
        let [earlier, later] = self.readings.as_ref()?;
        let stored = self.status.own_data.as_ref().and_then(|all| all.get(service)?.bytes);
        Some(Usage {
            cpu_percent: cpu_percent(earlier, later, service),
            memory_bytes: later.metrics.of_service("memory_bytes", service),
            disk_bytes: later.metrics.of_service("disk_bytes", service).or(stored),
        })
    }
}

fn cpu_percent(earlier: &Reading, later: &Reading, service: &str) -> Option<u64> {
    let total = |reading: &Reading| reading.metrics.exact("cpu_seconds_total", service);
    let (before, after) = (total(earlier)?, total(later)?);
    // A process that has started in between counts from zero.
    let used = if after >= before { after - before } else { after };
    Some((100.0 * used / (later.at - earlier.at).as_secs_f64()).round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_is_the_growth_of_the_cpu_time_also_over_a_restart() {
        let began = Instant::now();
        let reading = |total: f64, seconds: u64| {
            let text = format!("orama_service_cpu_seconds_total{{service=\"shop\"}} {total}");
            Reading {
                metrics: ServiceMetrics::parse(text.as_bytes()),
                at: began + Duration::from_secs(seconds),
            }
        };
        for (total, percent) in [(50.0, 0), (50.5, 25), (54.0, 200), (0.2, 10)] {
            assert_eq!(cpu_percent(&reading(50.0, 0), &reading(total, 2), "shop"), Some(percent));
        }
        assert_eq!(cpu_percent(&reading(1.0, 0), &reading(2.0, 2), "blog"), None);
    }
}
