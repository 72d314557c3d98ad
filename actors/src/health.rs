//! HealthActor: reports to the node's own gateway every 30 s while the node runs. A failure to report is
//! logged only when it begins, changes or ends. The actor does not judge health; it reads it from [`Facts`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actix::{Actor, ActorFutureExt, AsyncContext, Context, WrapFuture};
use orama_protocol::agent::HealthReport;
use orama_protocol::alarms::{AlarmName, AlarmPrefix};
use orama_protocol::services::{HealthReply, RecentRequests};

use crate::shared::facts::{AlarmBook, Facts, LocalNode, ServiceStates};
use crate::shared::lifecycle::machine::Phase;

/// PROTOCOL: agents report to their local gateway every 30 s.
pub const REPORT_EVERY: Duration = Duration::from_secs(30);
/// The endpoint for health reports, on the gateway service's local listener.
pub const REPORT_URL: &str = "http://127.0.0.1:6001/v1/node/health";
/// The timeout for the gateway's response. It is shorter than the interval, so that reports never pile up.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const REPLY_LIMIT_BYTES: usize = 4096;

/// The subjects that the actor uses. It publishes nothing but alarms.
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    states: ServiceStates,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, states, .. } = facts.clone();
        Self { node, alarms, states }
    }
}

pub struct HealthActor {
    inputs: Inputs,
    url: String,
    version: String,
    every: Duration,
    /// When the agent started.
    started: Instant,
    /// Why the last report failed, or `None` if the gateway accepted it.
    failing: Option<String>,
    /// Whether any report has been attempted yet.
    tried: bool,
}

impl HealthActor {
    /// `version` is the image's version. `started` is when the agent started, so that a restart of this actor
    /// does not reset the uptime.
    pub fn new(
        facts: impl Into<Facts>,
        url: impl Into<String>,
        version: impl Into<String>,
        started: Instant,
    ) -> Self {
        let (url, version) = (url.into(), version.into());
        Self {
            inputs: Inputs::from(&facts.into()),
            url,
            version,
            every: REPORT_EVERY,
            started,
            failing: None,
            tried: false,
        }
    }

    /// Sets the interval between reports, which defaults to [`REPORT_EVERY`].
    #[must_use]
    pub fn every(self, every: Duration) -> Self {
        Self { every, ..self }
    }

    fn report(&self) -> Option<HealthReport> {
        let node = self.inputs.node.get();
        if node.phase != Phase::Running {
            return None;
        }
        let services: BTreeMap<String, bool> =
            self.inputs.states.services().into_iter().map(|(name, status)| (name, status.healthy)).collect();
        Some(HealthReport {
            node_id: node.identity?.node_id,
            version: self.version.clone(),
            uptime_seconds: orama_runtime::elapsed(self.started).as_secs(),
            healthy: services.values().all(|healthy| *healthy),
            services,
            timestamp: orama_runtime::timestamp().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        })
    }

    /// Raises the alarms for what the gateway says about its visitors.
    fn raise_alarms(&self, reply: &HealthReply) {
        let cut = reply.visitors_cut;
        let text =
            format!("port 443 is full, and has closed {cut} connections; point the name at more nodes");
        self.inputs.alarms.raise_or_clear(AlarmName::VISITORS, (cut > 0).then_some(text));
        for (service, RecentRequests { total, failed }) in &reply.failing {
            let text =
                format!("{failed} of {total} requests for {service} have failed in the last five minutes");
            // It outlasts one lost reply, and ends by itself once the gateway no longer names the service.
            self.inputs.alarms.raise_for(AlarmPrefix::REQUESTS.of(service), &text, 3 * self.every);
        }
    }

    /// Logs the outcome of a report. `Err` says why it failed.
    fn note(&mut self, outcome: Result<HealthReply, String>) {
        let outcome = outcome.map(|reply| self.raise_alarms(&reply));
        match (&outcome, &self.failing) {
            (Err(why), before) if before.as_ref() != Some(why) => {
                tracing::warn!("the gateway does not accept health reports: {why}");
            }
            (Ok(()), Some(_)) => tracing::info!("the gateway accepts health reports again"),
            (Ok(()), None) if !self.tried => tracing::info!("the gateway accepts health reports"),
            (Ok(()), None) | (Err(_), _) => {}
        }
        self.tried = true;
        self.failing = outcome.err();
    }
}

impl Actor for HealthActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        context.run_interval(self.every, |actor, context| {
            let Some(report) = actor.report() else { return };
            let url = actor.url.clone();
            let sent = async move { send(&url, &report).await };
            context.spawn(sent.into_actor(actor).map(|outcome, actor, _| actor.note(outcome)));
        });
    }
}

async fn send(url: &str, report: &HealthReport) -> Result<HealthReply, String> {
    let client = crate::shared::peers::client(REPORT_TIMEOUT, None);
    let mut response = client.post(url).send_json(report).await.map_err(|error| error.to_string())?;
    let status = response.status();
    if !status.is_success() {
        return Err(format!("answered {}", status.as_u16()));
    }
    let reply = response.json::<HealthReply>().limit(REPLY_LIMIT_BYTES);
    let reply = tokio::time::timeout(REPORT_TIMEOUT, reply).await.ok().and_then(Result::ok);
    Ok(reply.unwrap_or_else(|| HealthReply::new(0)))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::{Arc, Mutex};

    use actix_web::{App, HttpResponse, HttpServer, web};

    use super::*;
    use crate::shared::facts::Identity;

    type Taken = Mutex<Vec<HealthReport>>;

    async fn take(taken: web::Data<Taken>, report: web::Json<HealthReport>) -> HttpResponse {
        taken.lock().unwrap().push(report.into_inner());
        HttpResponse::NoContent().finish()
    }

    #[actix::test]
    async fn reports_while_running_and_not_before() {
        let taken: Arc<Taken> = Arc::default();
        let reports = web::Data::from(taken.clone());
        let server = HttpServer::new(move || {
            App::new().app_data(reports.clone()).route("/v1/node/health", web::post().to(take))
        });
        let server = server.workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let url = format!("http://{}/v1/node/health", server.addrs()[0]);
        actix_rt::spawn(server.run());

        let facts = Facts::default();
        let actor = HealthActor::new(facts.clone(), url, "1.2.3", Instant::now());
        let identity =
            Identity { node_id: "node-10.0.0.4".into(), wg_ip: Ipv4Addr::new(10, 0, 0, 4), first: None };
        facts.set_identity(identity);
        facts.set_phase(Phase::Unlocking, "");
        assert!(actor.report().is_none(), "a node that is not up yet has no gateway to report to");
        actor.every(Duration::from_millis(20)).start();
        facts.set_phase(Phase::Running, "");
        orama_testing::wait::until("a report", || !taken.lock().unwrap().is_empty()).await;
        let report = &taken.lock().unwrap()[0];
        assert_eq!((report.node_id.as_str(), report.version.as_str()), ("node-10.0.0.4", "1.2.3"));
        assert!(report.healthy && report.timestamp.ends_with('Z'));
    }

    #[test]
    fn a_failure_is_remembered_until_it_changes() {
        let mut actor = HealthActor::new(Facts::default(), "http://127.0.0.1:1", "1", Instant::now());
        actor.note(Err("refused".into()));
        assert_eq!(actor.failing.as_deref(), Some("refused"));
        actor.note(Ok(HealthReply::new(0)));
        assert_eq!(actor.failing, None);
    }

    #[test]
    fn failing_requests_raise_an_alarm_that_ends_by_itself() {
        let facts = Facts::default();
        let mut actor = HealthActor::new(facts.clone(), "", "1", Instant::now());
        let failing = [("shop".into(), RecentRequests { total: 40, failed: 12 })].into();
        let reply = HealthReply { failing, ..HealthReply::new(0) };
        actor.note(Ok(reply.clone()));
        let alarm = facts.alarms.active().remove(0);
        assert!(alarm.name == "requests-shop" && alarm.text.starts_with("12 of 40 requests"), "{alarm:?}");
        actor.every(Duration::ZERO).note(Ok(reply));
        assert!(facts.alarms.active().is_empty());
    }

    #[actix::test]
    async fn visitors_that_the_gateway_has_cut_raise_an_alarm() {
        let reply = async |cut: web::Path<usize>| web::Json(HealthReply::new(*cut));
        let server = HttpServer::new(move || App::new().route("/{cut}", web::post().to(reply)));
        let server = server.workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (address, facts) = (server.addrs()[0], Facts::default());
        actix_rt::spawn(server.run());
        facts.set_identity(Identity { node_id: "node".into(), wg_ip: Ipv4Addr::LOCALHOST, first: None });
        facts.set_phase(Phase::Running, "");
        let mut actor = HealthActor::new(facts.clone(), "", "1", Instant::now());
        for cut in [3, 0] {
            actor.note(send(&format!("http://{address}/{cut}"), &actor.report().unwrap()).await);
            assert_eq!(
                facts.alarms.active().iter().any(|it| it.text.contains("closed 3 connections")),
                cut > 0
            );
        }
    }
}
