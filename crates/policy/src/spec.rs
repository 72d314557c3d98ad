//! What a validated policy says, in Rust types: durations, numbers in range, parsed addresses, resolved rules.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::backup::Backup;
use crate::names::{Capability, Device, Signal};
use crate::rules::Seccomp;
use crate::scaling::Scaling;
use crate::template::{JoinAs, Template, Variable, Variables};
use crate::{BackupPrograms, Https, Job, Network, OwnRoot, State, StepOptions, Task, Tls};

/// The fields of a [`crate::Policy`]. docs/reference/profiles.md describes each of them for authors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spec {
    /// Lower-case letters, digits and inner dashes, at most 32: also the name of its cgroup and log.
    pub name: String,
    pub description: String,
    /// It is empty if a deployed image names the program.
    pub binary: PathBuf,
    /// Without argv[0], which is the binary.
    pub args: Vec<Template>,
    pub cluster: Cluster,
    pub env: BTreeMap<String, Template>,
    pub hostname: String,
    pub uid: u32,
    pub gid: u32,
    /// Among services that do not depend on each other the lower order starts first.
    pub order: u32,
    pub after: Vec<String>,
    /// Written before each start, after its steps.
    pub files: Vec<PrivateFile>,
    /// Run one after the other before each start, with the same binary in the same sandbox.
    pub prepare: Vec<Prepare>,
    pub readiness: Readiness,
    /// Not ready in time, it keeps running as unhealthy instead of being restarted.
    pub start_waits: bool,
    pub backup: Option<Backup>,
    pub liveness: Option<Liveness>,
    pub restart: Restart,
    pub stop: Stop,
    /// What makes the running service read its configuration again; `None` = it cannot.
    pub reload: Option<Signal>,
    pub filesystem: Filesystem,
    pub namespaces: Namespaces,
    /// Ambient capabilities; the bounding set holds these and nothing else.
    pub capabilities: Vec<Capability>,
    pub limits: Vec<Rlimit>,
    pub cgroup: CgroupLimits,
    pub scaling: Scaling,
    pub landlock: Landlock,
    pub firewall: Firewall,
    pub seccomp: Seccomp,
    // These are read through methods of `Policy`, each in the module of its type.
    pub(crate) tls: Option<Tls>,
    pub(crate) https: Option<Https>,
    pub(crate) network: Option<Network>,
    pub(crate) is_disposable: bool,
    pub(crate) has_implied_data: bool,
    pub(crate) root: Option<OwnRoot>,
    pub(crate) steps: Vec<StepOptions>,
    pub(crate) job: Option<Job>,
    pub(crate) state: Option<State>,
    pub(crate) instances: Option<crate::Instances>,
    pub(crate) backup_programs: Option<BackupPrograms>,
    pub(crate) tasks: Vec<Task>,
}

impl Spec {
    /// What `${data}` stands for: the first writable path.
    pub fn data_dir(&self) -> Option<&PathBuf> {
        self.filesystem.writable.first()
    }

    /// argv[1..] with the variables filled in.
    pub fn expand_args(&self, variables: &Variables) -> Vec<String> {
        let join: &[Template] = match variables.joins {
            Some(JoinAs::Voter) => &self.cluster.join,
            Some(JoinAs::Replica) => &self.cluster.replica,
            None => &[],
        };
        join.iter().chain(&self.args).map(|template| self.expand(template, variables)).collect()
    }

    /// The environment with the variables filled in, except for [`Self::expand_secret_env`].
    pub fn expand_env(&self, variables: &Variables) -> Vec<(String, String)> {
        let plain = self.env.iter().filter(|(_, template)| !template.is_secret());
        plain.map(|(name, template)| (name.clone(), self.expand(template, variables))).collect()
    }

    /// One template of this policy (also those in [`Probe`]) with the variables filled in.
    pub fn expand(&self, template: &Template, variables: &Variables) -> String {
        let mut text = String::new();
        template.fill(&mut text, |variable| self.value(variable, variables));
        text
    }

    pub(crate) fn value<'a>(&'a self, variable: Variable, variables: &'a Variables) -> Cow<'a, str> {
        match variable {
            Variable::MemoryBytes => self.memory_limit_bytes().to_string().into(),
            Variable::HeapBytes => self.heap_limit_bytes().to_string().into(),
            Variable::DiskBytes => self.disk_limit_bytes().to_string().into(),
            Variable::Copies => self.scaling.copies.to_string().into(),
            _ => variables.value(variable, &self.name, self.data_dir()),
        }
    }
}

/// A file that only the service may read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivateFile {
    /// Below a writable path.
    pub path: Template,
    pub text: Template,
    /// Put behind it once for each other node.
    pub each: Option<Template>,
    /// Put behind all that.
    pub end: Template,
    /// Another service, whose secret it names.
    pub secret_of: Option<String>,
}

/// How a service is one with the same service on other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cluster {
    /// Put before its other arguments until it has been ready once.
    pub join: Vec<Template>,
    /// The same where enough others decide; empty: all do.
    pub replica: Vec<Template>,
    /// How nodes that left the cluster are taken out of it.
    pub membership: Option<Membership>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// URL that names the nodes with which the service counts.
    pub members: Template,
    /// URL that names those of them that decide, where not all do.
    pub voters: Option<Template>,
    /// URL that takes one out.
    pub remove: Template,
    pub raft: Option<RaftPeers>,
}

/// From what HashiCorp's Raft begins anew when too few are left to agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftPeers {
    /// Below a writable path.
    pub file: Template,
    pub port: u16,
}

/// One step before the start, such as `init`. A step that fails or takes too long is a failed start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepare {
    /// Without argv[0], which is the service's binary.
    pub args: Vec<Template>,
    /// The step is left out when this path exists. It lies below a writable path.
    pub unless_exists: Option<Template>,
    pub timeout: Duration,
}

/// When a started service counts as ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    /// As soon as it has been executed.
    None,
    /// When the probe succeeds; not ready within `timeout` is a failed start.
    Probe { probe: Probe, timeout: Duration },
    /// When it says `READY=1` in the sd_notify protocol.
    Notify { timeout: Duration },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Probe {
    /// `host:port` that accepts a connection.
    Tcp(Template),
    /// `http://host:port/path` that answers 2xx.
    Http(Template),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Liveness {
    pub probe: Probe,
    pub interval: Duration,
    pub timeout: Duration,
    /// Consecutive failures after which the service is restarted.
    pub failures: u32,
}

/// Back-off doubles from `initial` to `maximum`; more than `intensity` restarts within `window` is `failed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restart {
    pub initial: Duration,
    pub maximum: Duration,
    pub intensity: u32,
    pub window: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stop {
    pub signal: Signal,
    /// From the signal to the kill of the whole cgroup.
    pub grace: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filesystem {
    pub writable: Vec<PathBuf>,
    /// Beyond what every service sees (its binary, libraries when dynamic, the public part of /etc).
    pub readable: Vec<PathBuf>,
    /// As `readable`, and what lies there may be mapped as code.
    pub libraries: Vec<PathBuf>,
    pub tmp_bytes: u64,
    /// Most that its uid may own on the data volume; `None` = 80 % of it. Enforced on nodes, by a quota.
    pub disk_bytes: Option<u64>,
    pub devices: Vec<Device>,
    /// The machine's /sys, read-only and without the mounts below it.
    pub host_sys: bool,
    /// The machine-wide files of /proc, read-only. Other users' processes stay hidden.
    pub host_proc: bool,
}

impl Filesystem {
    /// What it may read of the kernel's file systems.
    pub(crate) fn host_grants(&self) -> Vec<&'static str> {
        let grants =
            [(self.host_sys, "the machine's /sys"), (self.host_proc, "the machine-wide files of /proc")];
        grants.into_iter().filter_map(|(granted, what)| granted.then_some(what)).collect()
    }
}

/// The mount namespace is not here: it cannot be turned off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Namespaces {
    pub uts: bool,
    pub ipc: bool,
    pub pid: bool,
    pub net: bool,
}

/// One resource limit; soft and hard are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rlimit {
    /// Open files.
    Nofile(u64),
    /// Processes and threads of the uid.
    Nproc(u64),
    CoreBytes(u64),
    MemlockBytes(u64),
    FsizeBytes(u64),
    StackBytes(u64),
}

/// `None` = no limit, and the controller is not asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CgroupLimits {
    pub memory_bytes: Option<u64>,
    pub pids: Option<u64>,
    /// 1 to 10000, the kernel's default is 100.
    pub cpu_weight: Option<u64>,
    /// Percent of one CPU: 150 = one and a half.
    pub cpu_quota_percent: Option<u64>,
    /// 1 to 10000, the kernel's default is 100. No effect on a node, which does not enable `io.cost.qos`.
    pub io_weight: Option<u64>,
}

/// What passes between the service and networks other than the mesh, on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Firewall {
    pub public_tcp: Vec<u16>,
    pub public_udp: Vec<u16>,
    pub outbound_tcp: bool,
    pub outbound_udp: Vec<u16>,
}

impl Firewall {
    /// One sentence for each opening.
    pub(crate) fn in_words(&self) -> Vec<String> {
        let Self { public_tcp, public_udp, outbound_tcp, outbound_udp } = self;
        let tcp = public_tcp.iter().map(|port| format!("accepts public connections on TCP port {port}"));
        let udp = public_udp.iter().map(|port| format!("accepts public traffic on UDP port {port}"));
        let connects = outbound_tcp.then(|| "may connect over TCP outside the mesh".to_owned());
        let sends = outbound_udp.iter().map(|port| format!("may send to UDP port {port} outside the mesh"));
        tcp.chain(udp).chain(connects).chain(sends).collect()
    }
}

/// Restrictions by Landlock on top of the mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Landlock {
    pub mode: LandlockMode,
    /// Ports that may be bound over TCP; `None` = not restricted.
    pub tcp_bind: Option<Vec<u16>>,
    /// Ports that may be connected to over TCP; `None` = not restricted.
    pub tcp_connect: Option<Vec<u16>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LandlockMode {
    /// A kernel that cannot do all of it refuses the start.
    Require,
    /// What the kernel can do is done.
    BestEffort,
    Off,
}
