//! The requests that this node's gateway has had for each service with `[https]`.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_actors::shared::facts::Facts;
use orama_protocol::services::{SiteTraffic, TRAFFIC_PATH};

use super::Page;
use crate::diagnosis::Sources;

const ANSWER_LIMIT: Duration = Duration::from_secs(2);
const ANSWER_LIMIT_BYTES: usize = 256 << 10;

/// The text is empty on a node without such a service, and while its gateway does not answer.
pub async fn render(sources: &Sources, facts: &Facts) -> String {
    let policies = facts.profiles.policies();
    let sites = Vec::from_iter(policies.iter().filter(|it| it.https().is_some()).map(|it| &it.name));
    let has_sites = !sites.is_empty();
    let asked = async {
        let url = format!("http://{}{TRAFFIC_PATH}", sources.gateway_address.as_ref().filter(|_| has_sites)?);
        let mut response =
            awc::Client::builder().disable_redirects().finish().get(url).force_close().send().await.ok()?;
        response.json::<BTreeMap<String, SiteTraffic>>().limit(ANSWER_LIMIT_BYTES).await.ok()
    };
    let Ok(Some(mut traffic)) = tokio::time::timeout(ANSWER_LIMIT, asked).await else { return String::new() };
    // A counter that appeared only with its first request would hide that request from `rate()`.
    let counted = |name: &String| (name.clone(), traffic.remove(name).unwrap_or_default());
    text_of(&sites.into_iter().map(counted).collect())
}

fn text_of(traffic: &BTreeMap<String, SiteTraffic>) -> String {
    let mut page = Page::default();
    page.family("orama_http_requests_total", "counter", "Visitors' requests, by the class of their status.");
    for (service, site) in traffic {
        for (class, count) in (1..).zip(site.responses) {
            page.sample(&[("service", service), ("status", &format!("{class}xx"))], count);
        }
    }
    page.family("orama_http_failures_total", "counter", "Requests to which no instance gave a response.");
    page.each(traffic, |site| Some(site.failures));
    page.family("orama_http_response_seconds", "histogram", "Time until the response began.");
    for (service, site) in traffic {
        let all = site.responses.iter().fold(0_u64, |sum, count| sum.saturating_add(*count));
        page.family = "orama_http_response_seconds_bucket";
        let bounds = SiteTraffic::BOUNDS_SECONDS.map(|bound| bound.to_string());
        for (bound, count) in bounds.iter().map(String::as_str).zip(site.within).chain([("+Inf", all)]) {
            page.sample(&[("service", service), ("le", bound)], count);
        }
        page.family = "orama_http_response_seconds_sum";
        page.sample(&[("service", service)], site.seconds);
        page.family = "orama_http_response_seconds_count";
        page.sample(&[("service", service)], all);
    }
    page.text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buckets_add_up_to_the_requests() {
        let mut site = SiteTraffic::default();
        site.count(200, false, 0.25);
        site.count(503, true, 40.0);
        let text = text_of(&[("shop".to_owned(), site)].into());
        for line in [
            "requests_total{service=\"shop\",status=\"5xx\"} 1",
            "failures_total{service=\"shop\"} 1",
            "seconds_bucket{service=\"shop\",le=\"0.1\"} 0",
            "seconds_bucket{service=\"shop\",le=\"10\"} 1",
            "seconds_bucket{service=\"shop\",le=\"+Inf\"} 2",
            "seconds_sum{service=\"shop\"} 40.25",
        ] {
            assert!(text.contains(&format!("_{line}\n")), "{line} in {text}");
        }
    }
}
