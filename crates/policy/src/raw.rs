//! The TOML schema as written by authors. Every table refuses unknown fields; every value that can be wrong
//! carries its span. Nothing here is validated: `check` turns it into a `Spec`. The comments on fields are what
//! editors show: they go into the JSON Schema.

mod seccomp;
mod tls;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

pub(crate) use seccomp::{Allow, Argument, Deny, Number, Seccomp, SetFile, Values};
pub(crate) use tls::{Https, Tls};

use crate::schema;
use crate::spanned::Spanned;

type Text = Spanned<String>;

/// A service of a node: how to start it, when it is ready, how to stop it, and the box it lives in.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "OramaOS service profile", extend("anyOf" = [
    { "required": ["binary"] },
    { "required": ["root"], "properties": { "root": { "required": ["image"] } } },
]))]
pub(crate) struct File {
    /// Version of this schema.
    #[schemars(range(min = 1, max = 1))]
    pub version: Spanned<i64>,
    /// Name of the service, its cgroup, its log and its host. Once per node.
    #[schemars(regex(pattern = "^[a-z]([a-z0-9-]{0,30}[a-z0-9])?$"))]
    pub name: Text,
    /// For people.
    #[serde(default)]
    pub description: String,
    /// A 64-bit x86 ELF program, executable by everybody; absolute path. No script, and an interpreter only with [root].
    /// A deployed image names its own.
    #[schemars(regex(pattern = "^/"), with = "String")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binary: Option<Text>,
    /// argv after the binary. ${node_id}, ${wg_ip}, ${name} and ${data} are filled in; $$ is a dollar.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub arguments: Vec<Text>,
    /// The whole environment: nothing is inherited. Variables are filled in.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, String>")]
    pub environment: BTreeMap<Text, Text>,
    /// Further variables, which may hold ${secret}, ${stable_secret} and ${credential.NAME}. Its child processes inherit them.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, String>")]
    pub secret_environment: BTreeMap<Text, Text>,
    /// Host name inside; the service's name if left out.
    #[schemars(regex(pattern = "^[a-z]([a-z0-9-]{0,30}[a-z0-9])?$"))]
    pub hostname: Option<Text>,
    /// Among services that do not depend on each other the lower starts first. Default 100.
    #[schemars(range(min = 0, max = 10_000))]
    pub order: Option<Spanned<i64>>,
    /// Services that must be ready before this one starts.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub after: Vec<Text>,
    /// What kind of data it has. Without this field, [cluster] or [backup] decide, and no instance is kept from running.
    pub state: Option<Spanned<crate::State>>,
    /// On how many of its nodes a deployed image without data runs. Default "all".
    pub instances: Option<Spanned<crate::Instances>>,
    /// Who it runs as.
    pub user: Spanned<User>,
    /// A folder that is its whole file system, with its own C library, interpreter and helper programs.
    pub root: Option<crate::own_root::RawRoot>,
    /// Makes it a job, which runs to completion.
    pub job: Option<crate::job::RawJob>,
    /// Programs that run in its sandbox on one node: on command, by a schedule, or before a new version.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, crate::task::RawTask>")]
    pub task: BTreeMap<Text, crate::task::RawTask>,
    /// Private files that are written before each start, after its steps.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub file: Vec<PrivateFile>,
    /// Steps before each start, such as init, in the same sandbox.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub prepare: Vec<Spanned<Prepare>>,
    /// When it counts as ready; without this section as soon as it has been executed.
    pub readiness: Option<Spanned<Readiness>>,
    /// A question asked again and again; without this section only the end of the process counts.
    pub liveness: Option<Spanned<Liveness>>,
    /// How it is restarted when it ends.
    #[serde(default)]
    pub restart: Restart,
    /// How it is stopped.
    #[serde(default)]
    pub stop: Stop,
    /// How it is one with the same service on other nodes.
    #[serde(default)]
    pub cluster: Cluster,
    /// How the gateway backs it up and restores it; without this section it does not.
    pub backup: Option<crate::backup::RawBackup>,
    /// How it is told to read its configuration again; without this section it cannot.
    pub reload: Option<Reload>,
    /// What it sees of the file system.
    #[serde(default)]
    pub filesystem: Filesystem,
    /// What it has of its own.
    #[serde(default)]
    pub namespaces: Namespaces,
    /// What it keeps of root's powers.
    #[serde(default)]
    pub capabilities: Capabilities,
    /// Resource limits; soft and hard are the same.
    #[serde(default)]
    pub rlimits: Rlimits,
    /// Limits of the service as a whole. A field that is left out is no limit.
    #[serde(default)]
    pub cgroup: Cgroup,
    /// Restrictions by Landlock on top of the mounts.
    #[serde(default)]
    pub landlock: Landlock,
    /// What a node's packet filter lets through between the service and networks other than the mesh. Default nothing.
    #[serde(default)]
    pub firewall: Firewall,
    /// A network namespace of its own, for a deployed image. Default: it shares the node's.
    pub network: Option<crate::network::RawNetwork>,
    /// Host names whose TLS connections port 443 of every node passes to it.
    pub tls: Option<Tls>,
    /// Host names for which the gateways get certificates, end TLS and send it the requests as plain HTTP.
    pub https: Option<Https>,
    /// Which system calls it may make.
    pub seccomp: Seccomp,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct User {
    /// Once per node; root is refused.
    #[schemars(range(min = 1, max = 65_533))]
    pub uid: Spanned<i64>,
    /// The only group; the uid if left out.
    #[schemars(range(min = 1, max = 65_533))]
    pub gid: Option<Spanned<i64>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Prepare {
    /// Another program of the service's [root] than its binary.
    #[schemars(regex(pattern = "^/"))]
    pub program: Option<Text>,
    /// Writes the profile's files before this step, so that it can read them. Default false.
    #[serde(default)]
    pub with_files: bool,
    /// argv after the binary. Variables are filled in.
    #[schemars(length(max = 256))]
    pub arguments: Vec<Text>,
    /// The step is left out when this exists: a path below a writable one, such as ${data}/config.
    pub unless_exists: Option<Text>,
    /// Not done by then is a failed start. Default 60.
    #[schemars(range(min = 1, max = 86_400))]
    pub timeout_seconds: Option<Spanned<i64>>,
}

/// Mode 0600, the service's own. Only here and in `secret_environment` may secrets stand.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PrivateFile {
    /// Below a writable path, such as ${data}/secret; missing folders are created.
    pub path: Text,
    /// Its content. ${secret}, ${credential.NAME}, ${libp2p_id} and ${libp2p_key} are known here as well.
    #[serde(default)]
    pub text: Option<Text>,
    /// Put behind the text once for each other node, whose ${node_id}, ${wg_ip} and ${libp2p_id} are filled in.
    pub each: Option<Text>,
    /// Put behind all that, to close what the text opened.
    pub end: Option<Text>,
    /// The service whose ${secret} and certificate are meant, for who speaks to it; this one if left out.
    pub secret_of: Option<Text>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Put before `arguments` until it has been ready once: how it finds the others. Left out on the one node where their data
    /// begins, and there the service must begin alone.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub join: Vec<Text>,
    /// In place of `join` on nodes that only have a copy of the data, since five others decide about it. Needs `voters`.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub replica: Vec<Text>,
    /// Answers like `members`, and names only those that decide.
    #[schemars(regex(pattern = "^http://"))]
    pub voters: Option<Text>,
    /// Answers GET with JSON that names, by their node ids, the nodes that it counts with: http://address:port/path.
    #[schemars(regex(pattern = "^http://"))]
    pub members: Option<Text>,
    /// Is sent DELETE with {"id":"<node id>"} for each of them that has left the cluster: http://address:port/path.
    #[schemars(regex(pattern = "^http://"))]
    pub remove: Option<Text>,
    /// The file from which HashiCorp's Raft begins anew with the nodes named there. Written when so many have left that the rest
    /// cannot agree on anything.
    pub raft_peers: Option<Text>,
    /// The port on which the service speaks Raft, for that file.
    #[schemars(range(min = 1, max = 65_535))]
    pub raft_port: Option<Spanned<i64>>,
}

/// Exactly one of tcp, http and notify.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Readiness {
    /// Ready when address:port accepts a connection.
    pub tcp: Option<Text>,
    /// Ready when http://address:port/path answers 2xx.
    #[schemars(regex(pattern = "^http://"))]
    pub http: Option<Text>,
    /// Ready when it says READY=1 to the socket in NOTIFY_SOCKET (sd_notify).
    pub notify: Option<Spanned<bool>>,
    /// Not ready by then is a failed start. Default 60.
    #[schemars(range(min = 1, max = 86_400))]
    pub timeout_seconds: Option<Spanned<i64>>,
    /// "wait": after the timeout it keeps running as unhealthy, and services that come after it start. Default "restart".
    #[schemars(regex(pattern = "^(restart|wait)$"))]
    pub on_timeout: Option<Text>,
}

/// Exactly one of tcp and http.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Liveness {
    /// Alive when address:port accepts a connection.
    pub tcp: Option<Text>,
    /// Alive when http://address:port/path answers 2xx.
    #[schemars(regex(pattern = "^http://"))]
    pub http: Option<Text>,
    /// Between two probes. Default 10.
    #[schemars(range(min = 1, max = 86_400))]
    pub interval_seconds: Option<Spanned<i64>>,
    /// Of one probe. Default 5.
    #[schemars(range(min = 1, max = 86_400))]
    pub timeout_seconds: Option<Spanned<i64>>,
    /// Failed probes in a row after which it is restarted. Default 3.
    #[schemars(range(min = 1, max = 1000))]
    pub failures: Option<Spanned<i64>>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Restart {
    /// Wait before the first restart, in milliseconds; doubles each time. Default 500.
    #[schemars(range(min = 10, max = 3_600_000))]
    pub initial_ms: Option<Spanned<i64>>,
    /// Longest wait, in milliseconds. Default 30000.
    #[schemars(range(min = 10, max = 3_600_000))]
    pub maximum_ms: Option<Spanned<i64>>,
    /// More restarts than this within the window, and it stays down. Default 5.
    #[schemars(range(min = 1, max = 1000))]
    pub intensity: Option<Spanned<i64>>,
    /// Default 300.
    #[schemars(range(min = 1, max = 86_400))]
    pub window_seconds: Option<Spanned<i64>>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Stop {
    /// Sent to the main process. Default SIGTERM.
    #[serde(default)]
    #[schemars(schema_with = "schema::signal")]
    pub signal: Option<Text>,
    /// From the signal to the kill of all its processes. Default 10.
    #[schemars(range(min = 1, max = 86_400))]
    pub grace_seconds: Option<Spanned<i64>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Reload {
    /// Sent to the main process.
    #[schemars(schema_with = "schema::signal")]
    pub signal: Text,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Landlock {
    /// Whether the kernel must be able to do all of it. Default best_effort.
    #[serde(default)]
    #[schemars(schema_with = "schema::landlock_mode")]
    pub mode: Option<Text>,
    /// TCP ports it may listen on; without this field any.
    #[schemars(length(max = 256), inner(range(min = 1, max = 65_535)))]
    pub tcp_bind: Option<Vec<Spanned<i64>>>,
    /// TCP ports it may connect to; without this field any but those of Olric, IPFS and ipfs-cluster.
    #[schemars(length(max = 256), inner(range(min = 1, max = 65_535)))]
    pub tcp_connect: Option<Vec<Spanned<i64>>>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Firewall {
    /// TCP ports at which everybody reaches it.
    #[schemars(length(max = 256), inner(range(min = 1, max = 65_535)))]
    pub public_tcp: Option<Vec<Spanned<i64>>>,
    /// UDP ports at which everybody reaches it.
    #[schemars(length(max = 256), inner(range(min = 1, max = 65_535)))]
    pub public_udp: Option<Vec<Spanned<i64>>>,
    /// Whether it may open TCP connections to the outside; `[landlock] tcp_connect` limits the ports.
    #[serde(default)]
    pub outbound_tcp: bool,
    /// UDP ports outside that it may send to; looking up names takes 53.
    #[schemars(length(max = 256), inner(range(min = 1, max = 65_535)))]
    pub outbound_udp: Option<Vec<Spanned<i64>>>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Filesystem {
    /// Directories it may change; made when missing. The first is ${data} and the working directory.
    #[serde(default)]
    #[schemars(length(max = 256), inner(regex(pattern = "^/.")))]
    pub writable: Vec<Text>,
    /// Files and directories shown read-only. They must exist.
    #[serde(default)]
    #[schemars(length(max = 256), inner(regex(pattern = "^/.")))]
    pub readable: Vec<Text>,
    /// Plugins: files and directories as above, whose libraries it may load. Nothing there can be executed.
    #[serde(default)]
    #[schemars(length(max = 256), inner(regex(pattern = "^/.")))]
    pub libraries: Vec<Text>,
    /// Size of the private /tmp in bytes. Default 67108864.
    #[schemars(range(min = 4096, max = 1_099_511_627_776_u64))]
    pub tmp_bytes: Option<Spanned<i64>>,
    /// Most that its user may own on the data volume, in bytes; without this field 80 % of it.
    #[schemars(range(min = 65_536, max = 1_125_899_906_842_624_u64))]
    pub disk_bytes: Option<Spanned<i64>>,
    /// Services with a weight divide the data volume in proportion to it, each up to its disk_bytes.
    #[schemars(range(min = 1, max = 10_000))]
    pub disk_weight: Option<Spanned<i64>>,
    /// No other service can take the space of its quota. Default false.
    pub disk_reserved: Option<Spanned<bool>>,
    /// The writable directories hold nothing that needs a backup, such as a cache. Default false.
    pub disposable: Option<bool>,
    /// Nodes in /dev; without this field all five.
    #[serde(default)]
    #[schemars(schema_with = "schema::devices")]
    pub devices: Option<Vec<Text>>,
    /// Shows the machine's /sys read-only, without the file systems mounted below it. Default false.
    pub host_sys: Option<bool>,
    /// Shows the machine-wide files of /proc read-only. Other users' processes stay hidden. Default false.
    pub host_proc: Option<bool>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Namespaces {
    /// Own file tree. Cannot be turned off.
    pub mount: Option<Spanned<bool>>,
    /// Own host name. Default true.
    pub uts: Option<bool>,
    /// Own System V IPC and message queues. Default true.
    pub ipc: Option<bool>,
    /// It is PID 1 of its own: it must handle SIGTERM and reap. Default false.
    pub pid: Option<bool>,
    /// Own network with only lo: nobody reaches it, it reaches nobody. Default false.
    pub net: Option<bool>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Capabilities {
    /// Held by the service from the start; nothing else can ever be gained.
    #[serde(default)]
    #[schemars(schema_with = "schema::capabilities")]
    pub ambient: Vec<Text>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rlimits {
    /// Open files. Default 8192.
    #[schemars(range(min = 3, max = 1_048_576))]
    pub nofile: Option<Spanned<i64>>,
    /// Processes and threads of its user; prefer cgroup.pids.
    #[schemars(range(min = 1, max = 4_194_304))]
    pub nproc: Option<Spanned<i64>>,
    /// Core dumps would hold secrets. Default 0.
    #[schemars(range(min = 0, max = 1_125_899_906_842_624_u64))]
    pub core_bytes: Option<Spanned<i64>>,
    /// Locked memory.
    #[schemars(range(min = 0, max = 1_125_899_906_842_624_u64))]
    pub memlock_bytes: Option<Spanned<i64>>,
    /// Largest file.
    #[schemars(range(min = 0, max = 1_125_899_906_842_624_u64))]
    pub fsize_bytes: Option<Spanned<i64>>,
    /// The main thread's stack.
    #[schemars(range(min = 131_072, max = 1_125_899_906_842_624_u64))]
    pub stack_bytes: Option<Spanned<i64>>,
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cgroup {
    /// Memory in bytes, without swap; beyond that the service as a whole is killed.
    #[schemars(range(min = 1_048_576, max = 1_125_899_906_842_624_u64))]
    pub memory_bytes: Option<Spanned<i64>>,
    /// Raises memory_bytes to this share of the machine's memory.
    #[schemars(range(min = 1, max = 90))]
    pub memory_percent: Option<Spanned<i64>>,
    /// Processes and threads.
    #[schemars(range(min = 1, max = 4_194_304))]
    pub pids: Option<Spanned<i64>>,
    /// Share when the CPU is contended; the kernel's default is 100.
    #[schemars(range(min = 1, max = 10_000))]
    pub cpu_weight: Option<Spanned<i64>>,
    /// Percent of one CPU: 150 is one and a half.
    #[schemars(range(min = 1, max = 100_000))]
    pub cpu_quota_percent: Option<Spanned<i64>>,
    /// Written to io.weight. No effect on a node, which does not enable the kernel's I/O cost model.
    #[schemars(range(min = 1, max = 10_000))]
    pub io_weight: Option<Spanned<i64>>,
}
