//! What a service actor needs to know about its service, taken from its policy. The confinement is not here: that
//! part of the policy is the launcher's.

use std::sync::Arc;
use std::time::Duration;

use orama_policy::{Liveness, Mode, Policy, Probe, Readiness, Variables};
use orama_protocol::backup::Declared;

use super::machine::Rules;
use super::probe::Target;
use super::reasons::Limits;

/// A text that is known once the node knows its own name and address.
pub type Address = Arc<dyn Fn(&Variables) -> String + Send + Sync>;

pub struct ServicePlan {
    pub name: String,
    /// Services that start before this one.
    pub after: Vec<String>,
    /// It joins the same service on other nodes, or its files name them, so a new node starts it after its first peer list.
    pub joins: bool,
    pub rules: Rules,
    pub stop_signal: i32,
    /// None: it cannot read its configuration again.
    pub reload_signal: Option<i32>,
    /// Its processes run as this user and no others do.
    pub uid: u32,
    /// For what status says; the kernel holds them.
    pub limits: Limits,
    pub readiness: ReadinessPlan,
    pub liveness: Option<LivenessPlan>,
    /// `audit` or `enforce`.
    pub seccomp: String,
    pub backup: Option<Declared>,
}

#[derive(Clone)]
pub enum ReadinessPlan {
    None,
    Probe(ProbePlan),
    /// As `Probe`, but after this long it keeps running as unhealthy.
    Wait(ProbePlan, Duration),
    /// It says `READY=1` on its notify socket.
    Notify,
}

#[derive(Clone)]
pub enum ProbePlan {
    Tcp(Address),
    Http(Address),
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
        }
    }
}

impl ServicePlan {
    pub fn from_policy(policy: &Arc<Policy>) -> Self {
        let (readiness, ready_within) = match &policy.readiness {
            Readiness::None => (ReadinessPlan::None, None),
            Readiness::Notify { timeout } => (ReadinessPlan::Notify, Some(*timeout)),
            Readiness::Probe { probe, timeout } if policy.start_waits => {
                (ReadinessPlan::Wait(plan_probe(policy, probe), *timeout), None)
            }
            Readiness::Probe { probe, timeout } => {
                (ReadinessPlan::Probe(plan_probe(policy, probe)), Some(*timeout))
            }
        };
        let liveness =
            policy.liveness.as_ref().map(|Liveness { probe, interval, timeout, failures }| LivenessPlan {
                probe: plan_probe(policy, probe),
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
                stop_grace: policy.stop.grace,
            },
            stop_signal: policy.stop.signal.number(),
            reload_signal: policy.reload.map(|signal| signal.number()),
            uid: policy.uid,
            limits: Limits {
                // One that follows the machine is known only at the start.
                memory_bytes: policy.cgroup.memory_bytes.filter(|_| policy.scaling.memory_percent.is_none()),
                pids: policy.cgroup.pids,
            },
            readiness,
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

fn plan_probe(policy: &Arc<Policy>, probe: &Probe) -> ProbePlan {
    let policy = Arc::clone(policy);
    match probe.clone() {
        Probe::Tcp(template) => ProbePlan::Tcp(Arc::new(move |vars| policy.expand(&template, vars))),
        Probe::Http(template) => ProbePlan::Http(Arc::new(move |vars| policy.expand(&template, vars))),
    }
}
