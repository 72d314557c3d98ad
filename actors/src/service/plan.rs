//! The part of a profile that a service actor needs. The sandbox settings are not included, since only the
//! launcher uses them.

use std::sync::Arc;
use std::time::Duration;

use orama_firewall::networks::{Side, instance_address};
use orama_policy::{Job, Liveness, Mode, Policy, Probe, Readiness, START_TIMEOUT, Variables};
use orama_protocol::backup::Declared;

use super::machine::Rules;
use super::probe::Target;
use super::reasons::Limits;

/// Gateways ask each second whether a service is ready, and use a connection to it for one second.
pub(super) const NOTICE: Duration = Duration::from_secs(2);

/// Builds an address or URL from the node's variables, which are known only once the node is enrolled.
pub type Address = Arc<dyn Fn(&Variables) -> String + Send + Sync>;

pub struct ServicePlan {
    pub name: String,
    /// Services that start before this one.
    pub after: Vec<String>,
    /// Whether the service joins its peers on other nodes, or its files list them. A new node starts such a
    /// service only after it has received its first peer list.
    pub joins: bool,
    pub rules: Rules,
    /// It is `None` for a service that keeps running.
    pub job: Option<Job>,
    pub stop_signal: i32,
    /// The reload signal, or `None` if the service cannot reload its configuration.
    pub reload_signal: Option<i32>,
    /// The uid of the service's processes, which no other service shares.
    pub uid: u32,
    /// The resource limits, used only to explain status. The kernel enforces them.
    pub limits: Limits,
    pub readiness: ReadinessPlan,
    /// The request for `/` of a service with a public name. `site` decides when it counts.
    pub site: Option<ProbePlan>,
    pub liveness: Option<LivenessPlan>,
    /// The seccomp mode: `audit` or `enforce`.
    pub seccomp: String,
    pub backup: Option<Declared>,
}

#[derive(Clone)]
pub enum ReadinessPlan {
    None,
    Probe(ProbePlan),
    /// Like `Probe`, but a service that is not ready after this long keeps running, and counts as unhealthy.
    Wait(ProbePlan, Duration),
    /// The service sends `READY=1` on its notify socket.
    Notify,
}

#[derive(Clone)]
pub enum ProbePlan {
    Tcp(Address),
    Http(Address),
    /// Each of these has a URL, and the public name that it sends as `Host`.
    NamedHttp(Address, String),
    Site(Address, String),
}

#[derive(Clone)]
pub struct LivenessPlan {
    pub probe: ProbePlan,
    pub interval: Duration,
    pub timeout: Duration,
    pub failures: u32,
}

impl ProbePlan {
    pub(crate) fn resolve(&self, variables: &Variables) -> Target {
        match self {
            Self::Tcp(address) => Target::Tcp(address(variables)),
            Self::Http(url) => Target::Http(url(variables)),
            Self::NamedHttp(url, host) => Target::NamedHttp { url: url(variables), host: host.clone() },
            Self::Site(url, host) => Target::Site { url: url(variables), host: host.clone() },
        }
    }
}

impl ServicePlan {
    pub fn from_policy(policy: &Arc<Policy>) -> Self {
        Self::on_side(policy, Side::A)
    }

    pub(super) fn on_side(policy: &Arc<Policy>, side: Side) -> Self {
        let site = plan_site(policy, side);
        let (readiness, ready_within) = match &policy.readiness {
            Readiness::None if site.is_some() || policy.probe_task().is_some() => {
                (ReadinessPlan::None, Some(START_TIMEOUT))
            }
            Readiness::None => (ReadinessPlan::None, None),
            Readiness::Notify { timeout } => (ReadinessPlan::Notify, Some(*timeout)),
            Readiness::Probe { probe, timeout } if policy.start_waits => {
                (ReadinessPlan::Wait(plan_probe(policy, probe, side), *timeout), None)
            }
            Readiness::Probe { probe, timeout } => {
                (ReadinessPlan::Probe(plan_probe(policy, probe, side)), Some(*timeout))
            }
        };
        let liveness =
            policy.liveness.as_ref().map(|Liveness { probe, interval, timeout, failures }| LivenessPlan {
                probe: plan_probe(policy, probe, side),
                interval: *interval,
                timeout: *timeout,
                failures: *failures,
            });
        Self {
            name: policy.name.clone(),
            after: policy.after.clone(),
            joins: !policy.cluster.join.is_empty() || policy.files.iter().any(|file| file.each.is_some()),
            rules: Rules {
                steps: policy.prepare.iter().map(|step| step.timeout).collect(),
                ready_within,
                backoff_initial: policy.restart.initial,
                backoff_maximum: policy.restart.maximum,
                intensity: policy.restart.intensity,
                window: policy.restart.window,
                stop_grace: time_to_stop(policy),
            },
            job: policy.job(),
            stop_signal: policy.stop.signal.number(),
            reload_signal: policy.reload.map(|signal| signal.number()),
            uid: policy.uid,
            limits: Limits {
                // A limit that scales with the machine's memory is not known until the service is launched.
                memory_bytes: policy.cgroup.memory_bytes.filter(|_| policy.scaling.memory_percent.is_none()),
                pids: policy.cgroup.pids,
            },
            readiness,
            site,
            liveness,
            backup: policy.backup.as_ref().map(|backup| Declared {
                format: backup.format.name().into(),
                port: backup.port,
                content_port: backup.content_port,
                export: backup.export.clone(),
                import: backup.import.clone(),
                folder: policy
                    .data_dir()
                    .filter(|_| backup.format == orama_policy::BackupFormat::Files)
                    .map(|path| path.display().to_string()),
            }),
            seccomp: match policy.seccomp.mode {
                Mode::Audit => "audit".into(),
                Mode::Enforce => "enforce".into(),
            },
        }
    }
}

/// Returns the longest time from the decision to stop a process to its kill.
pub(crate) fn time_to_stop(policy: &Policy) -> Duration {
    policy.stop.grace + policy.public_port().map_or(Duration::ZERO, |_| NOTICE + policy.stop.grace)
}

/// In a network of its own, a service has its address there as `${wg_ip}`.
pub(super) fn variables_of(policy: &Policy, of_node: &Variables, side: Side) -> Variables {
    let own = policy.network().map(|_| instance_address(policy.uid, side).into());
    Variables { wg_ip: own.unwrap_or(of_node.wg_ip), ..of_node.clone() }
}

fn plan_probe(policy: &Arc<Policy>, probe: &Probe, side: Side) -> ProbePlan {
    let (Probe::Tcp(template) | Probe::Http(template)) = probe.clone();
    let owned = Arc::clone(policy);
    let address: Address = Arc::new(move |vars| owned.expand(&template, &variables_of(&owned, vars, side)));
    match (probe, policy.host_of(probe)) {
        (Probe::Tcp(_), _) => ProbePlan::Tcp(address),
        (Probe::Http(_), None) => ProbePlan::Http(address),
        (Probe::Http(_), Some(host)) => ProbePlan::NamedHttp(address, host.into()),
    }
}

fn plan_site(policy: &Arc<Policy>, side: Side) -> Option<ProbePlan> {
    let (host, port) = policy.probed_site()?;
    let owned = Arc::clone(policy);
    let url = move |vars: &Variables| format!("http://{}:{port}/", variables_of(&owned, vars, side).wg_ip);
    Some(ProbePlan::Site(Arc::new(url), host.into()))
}
