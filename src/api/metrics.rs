//! `GET /v1/agent/metrics`: the node in Prometheus' text format. Labels come from profiles, from the kernel's table
//! of system calls and from our own words, so their number is bounded; see `orama_actors::refusals`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use actix_web::{HttpResponse, web};
use orama_actors::facts::Facts;
use orama_actors::lifecycle::machine::Phase;
use orama_actors::ports::Usage;
use orama_actors::refusals::Counter;
use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::alarms::NamedAlarm;
use orama_sandbox::CGROUP_BASE;

use super::{Node, refuse};
use crate::console::uptime_seconds;
use crate::diagnosis::{Sources, tasks};
use crate::facts;

/// What Prometheus asks for (exposition formats, text version).
const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Everything that is told, gathered before any text is made.
struct Snapshot {
    version: String,
    phase: Phase,
    alarms: Vec<NamedAlarm>,
    uptime_seconds: f64,
    rss_bytes: u64,
    panics: BTreeMap<String, u32>,
    services: BTreeMap<String, ServiceStatus>,
    usage: BTreeMap<String, Usage>,
    refusals: Vec<Counter>,
}

pub async fn metrics(node: web::Data<Node>, sources: web::Data<Sources>) -> HttpResponse {
    let programs = tasks::gather(&sources, &node).await.into_iter();
    let known: Vec<_> = programs.filter_map(|(program, tasks)| Some((program, tasks.ok()?))).collect();
    let tasks = orama_runtime::metrics("orama_task", &known);
    // Reads control files and quotas of every service.
    match orama_runtime::blocking(move || gather(&node)).await {
        Ok(snapshot) => HttpResponse::Ok().content_type(CONTENT_TYPE).body(render(&snapshot) + &tasks),
        Err(error) => refuse(503, error.to_string()),
    }
}

fn gather(node: &Node) -> Snapshot {
    let facts = &node.registry.facts;
    let known = facts.node();
    let services = facts.services();
    let panics = node.registry.restarts.read().into_iter().map(|(name, panics)| (name, panics.count));
    Snapshot {
        version: node.version.to_string(),
        phase: known.phase,
        alarms: facts.alarms(),
        uptime_seconds: uptime_seconds(),
        rss_bytes: facts::rss_bytes(),
        panics: panics.collect(),
        usage: services.keys().filter_map(|name| Some((name.clone(), usage(facts, name)?))).collect(),
        services,
        refusals: facts.refusals().counters(),
    }
}

/// Of its run, or what is left in the box of one that does not run: 0 unless something outlived its stop.
fn usage(facts: &Facts, service: &str) -> Option<Usage> {
    if let Some(run) = facts.run(service) {
        return Some(run.child.usage());
    }
    let processes =
        std::fs::read_to_string(Path::new(CGROUP_BASE).join(service).join("cgroup.procs")).ok()?;
    Some(Usage { pids: u64::try_from(processes.lines().count()).ok(), ..Usage::default() })
}

fn render(snapshot: &Snapshot) -> String {
    let mut page = Page::default();
    page.family("orama_agent_info", "gauge", "The image's version.");
    page.sample(&[("version", &snapshot.version)], 1);
    page.family("orama_node_phase", "gauge", "1 for the phase that the node is in.");
    page.sample(&[("phase", snapshot.phase.name())], 1);
    page.family("orama_node_uptime_seconds", "gauge", "Seconds since boot.");
    page.sample(&[], format_args!("{:.0}", snapshot.uptime_seconds));
    page.family("orama_node_alarms", "gauge", "Alarms that need an operator.");
    page.sample(&[], snapshot.alarms.len());
    page.family("orama_node_alarm", "gauge", "1 for each alarm that stands.");
    for alarm in &snapshot.alarms {
        page.sample(&[("name", &alarm.name)], 1);
    }
    page.family("orama_agent_resident_bytes", "gauge", "Resident memory of the agent.");
    page.sample(&[], snapshot.rss_bytes);
    page.family("orama_actor_restarts_total", "counter", "Actors restarted after a panic.");
    for (actor, count) in &snapshot.panics {
        page.sample(&[("actor", actor)], count);
    }
    services(&mut page, &snapshot.services);
    boxes(&mut page, &snapshot.usage);
    let help = "System calls that the profile did not allow, by the action taken.";
    page.family("orama_service_refusals_total", "counter", help);
    for Counter { service, syscall, action, count } in &snapshot.refusals {
        page.sample(&[("service", service), ("syscall", syscall), ("action", action)], count);
    }
    page.text
}

fn services(page: &mut Page, services: &BTreeMap<String, ServiceStatus>) {
    page.family("orama_service_state", "gauge", "1 for the state that the service is in, 0 for the others.");
    for (name, service) in services {
        for state in ServiceState::ALL.iter().filter(|state| **state != ServiceState::Unknown) {
            page.sample(&[("service", name), ("state", state.name())], u8::from(service.state == *state));
        }
    }
    page.family("orama_service_healthy", "gauge", "1 when the service runs and serves its clients.");
    for (name, service) in services {
        page.sample(&[("service", name)], u8::from(service.healthy));
    }
    page.family("orama_service_restarts_total", "counter", "Restarts since the agent started.");
    for (name, service) in services {
        page.sample(&[("service", name)], service.restarts);
    }
    page.family("orama_service_uptime_seconds", "gauge", "Seconds since the service's main process started.");
    for (name, service) in services {
        if let Some(seconds) = service.uptime_seconds {
            page.sample(&[("service", name)], seconds);
        }
    }
}

fn boxes(page: &mut Page, usage: &BTreeMap<String, Usage>) {
    type Gauge = (&'static str, &'static str, fn(&Usage) -> Option<u64>);
    let gauges: [Gauge; 4] = [
        ("orama_service_memory_bytes", "Memory used by the service's cgroup.", |usage| usage.memory_bytes),
        ("orama_service_processes", "Processes and threads.", |usage| usage.pids),
        ("orama_service_disk_bytes", "Space that the service uses on the data volume.", |usage| {
            usage.disk_bytes
        }),
        ("orama_service_disk_limit_bytes", "The service's disk quota.", |usage| usage.disk_limit_bytes),
    ];
    for (family, help, value) in gauges {
        page.family(family, "gauge", help);
        for (name, usage) in usage {
            if let Some(value) = value(usage) {
                page.sample(&[("service", name)], value);
            }
        }
    }
    page.family("orama_service_cpu_seconds_total", "counter", "CPU time used by the service's cgroup.");
    for (name, usage) in usage {
        if let Some(microseconds) = usage.cpu_microseconds {
            page.sample(&[("service", name)], format_args!("{:.3}", microseconds as f64 / 1e6));
        }
    }
    // Gauges, because the kernel counts from zero again with each start.
    page.family("orama_service_oom_kills", "gauge", "Out-of-memory kills since the service started.");
    for (name, usage) in usage {
        page.sample(&[("service", name)], usage.oom_kills);
    }
    page.family(
        "orama_service_forks_refused",
        "gauge",
        "Forks refused by the process limit since the service started.",
    );
    for (name, usage) in usage {
        page.sample(&[("service", name)], usage.forks_refused);
    }
}

/// Text in the exposition format. Families and samples come in turn.
#[derive(Default)]
struct Page {
    text: String,
    family: &'static str,
}

impl Page {
    fn family(&mut self, name: &'static str, kind: &str, help: &str) {
        self.family = name;
        // Writing to a String cannot fail, here and below.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn sample(&mut self, labels: &[(&str, &str)], value: impl std::fmt::Display) {
        self.text.push_str(self.family);
        for (index, (name, value)) in labels.iter().enumerate() {
            let open = if index == 0 { '{' } else { ',' };
            let _ = write!(self.text, "{open}{name}=\"{}\"", escaped(value));
        }
        let close = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.text, "{close} {value}");
    }
}

/// A label's value: backslash, quote and line feed are what the format escapes.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped() {
        let mut page = Page::default();
        page.family("x_total", "counter", "Help.");
        page.sample(&[("a", "q\"b\\c\nd"), ("b", "")], 3);
        page.sample(&[], 1.5);
        let expect = "# HELP x_total Help.\n# TYPE x_total counter\nx_total{a=\"q\\\"b\\\\c\\nd\",b=\"\"} 3\nx_total 1.5\n";
        assert_eq!(page.text, expect);
    }
}
