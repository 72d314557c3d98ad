//! Reads the services' figures from an agent's metrics, for the fleet page and the CLI.

use std::collections::BTreeMap;

/// The samples `orama_service_METRIC{service="NAME"}`, by metric and service.
#[derive(Debug, Default)]
pub struct ServiceMetrics(BTreeMap<(String, String), f64>);

impl ServiceMetrics {
    /// Takes Prometheus' text format, and skips every other line.
    pub fn parse(text: &[u8]) -> Self {
        let sample = |line: &str| {
            let (metric, rest) = line.strip_prefix("orama_service_")?.split_once("{service=\"")?;
            let (service, value) = rest.split_once("\"} ").filter(|(service, _)| !service.contains('"'))?;
            let value = value.parse::<f64>().ok().filter(|value| value.is_finite() && *value >= 0.0)?;
            Some(((metric.to_owned(), service.to_owned()), value))
        };
        Self(String::from_utf8_lossy(text).lines().filter_map(sample).collect())
    }

    pub fn exact(&self, metric: &str, service: &str) -> Option<f64> {
        self.0.get(&(metric.to_owned(), service.to_owned())).copied()
    }

    /// Returns the value without its fraction.
    pub fn of_service(&self, metric: &str, service: &str) -> Option<u64> {
        self.exact(metric, service).map(|value| value as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_with_the_one_label_is_a_sample() {
        let metrics = ServiceMetrics::parse(
            b"# TYPE orama_service_cpu_seconds_total counter\n\
              orama_service_cpu_seconds_total{service=\"shop\"} 7.250\n\
              orama_service_state{service=\"shop\",state=\"running\"} 1\n\
              orama_service_memory_bytes{service=\"shop\"} NaN\n\
              orama_service_disk_bytes{service=\"shop\"} -1\n",
        );
        assert_eq!(metrics.exact("cpu_seconds_total", "shop"), Some(7.25));
        assert_eq!(metrics.of_service("cpu_seconds_total", "shop"), Some(7));
        assert_eq!(metrics.0.len(), 1);
    }
}
