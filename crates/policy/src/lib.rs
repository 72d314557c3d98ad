//! A service profile: TOML text in, a [`Policy`] out, or an error that names file, line and column.
//!
//! Owns the schema, the named syscall sets, the variables, the start order, the seccomp compiler, and what can be said
//! of a policy without running anything: lints, explanations, differences, scores. It starts nothing and looks at
//! nothing but the policy files: whether a binary exists or a kernel can do it is the sandbox's business.
#![forbid(unsafe_code)]

mod backup;
mod call;
mod check;
mod cluster_secret;
mod credentials;
mod diff;
mod entrypoint;
mod error;
mod explain;
mod fields;
pub mod filter;
mod instances;
mod job;
mod lint;
mod load;
mod names;
mod network;
mod order;
mod outline;
mod own_root;
mod patch;
mod phrase;
mod ports;
mod probes;
mod raw;
mod revision;
mod rules;
mod scaling;
mod schedule;
mod schema;
mod score;
mod sets;
mod space;
mod spanned;
mod spec;
mod state;
mod task;
mod template;
mod verdict;
mod volumes;

use std::ops::Deref;

pub use backup::{Backup, BackupFormat, BackupPrograms, Command};
pub use call::{Call, Shape, address_argument, path_arguments};
pub use check::{is_image_variable_name, is_variable_name};
pub use cluster_secret::{ClusterSecret, Common, OtherNode};
pub use credentials::{CREDENTIAL_LIMIT_BYTES, is_credential_name, stored_credential};
pub use diff::{Change, Direction, diff};
pub use entrypoint::Entrypoint;
pub use error::PolicyError;
pub use explain::{Answer, CallExplanation, Line, RuleExplanation, Section, explain, explain_call};
pub use instances::Instances;
pub use job::Job;
pub use lint::{Finding, Severity, Source, lint, lint_directory};
pub use load::{Loaded, Refused, declared_name, load_dir, read_bounded, toml_files};
pub use names::{Capability, Device, Signal, is_interpreter};
pub use network::Network;
pub use own_root::{DEFAULT_UMASK, OwnRoot, ROOTS, RootSource, StepOptions};
pub use patch::{Observed, patch, patch_with_sets};
pub use ports::{Https, Tls, is_host_name, reserved_for};
pub use probes::{PROBE_TASK, START_TIMEOUT};
pub use revision::Revision;
pub use rules::{Action, Comparison, Condition, Denial, Mode, Origin, Rule, Seccomp, Sysno};
pub use scaling::{Allowance, Scaling};
pub use schedule::{Schedule, ScheduleError};
pub use schema::schema;
pub use score::{Check, Score, score};
pub use sets::Sets;
pub use spec::{
    CgroupLimits, Cluster, Filesystem, Firewall, Landlock, LandlockMode, Liveness, Membership, Namespaces,
    Prepare, PrivateFile, Probe, RaftPeers, Readiness, Restart, Rlimit, Spec, Stop,
};
pub use state::State;
pub use task::{Overlap, TASKS_MAX, Task};
pub use template::{JoinAs, Template, Variable, Variables};
pub use verdict::{Consequence, NearMiss, Verdict, always};
pub use volumes::data_folder;

/// The only schema version there is. A file that says another one is refused, never guessed at.
pub(crate) const SCHEMA_VERSION: u32 = 1;

/// Largest policy or set file in bytes. The real ones are under 8 KiB; this only bounds the parser's work.
pub const MAX_FILE_BYTES: usize = 1 << 20;

/// Local ports that a node gives out, for all services together: `ip_local_port_range` of the agent's kernel settings.
pub const LOCAL_PORTS: u64 = 32_768;
/// Sockets that keep such a port without being an open file: those of the whole node that were closed and wait for late
/// packets, or for the other end. `tcp_max_tw_buckets` and `tcp_max_orphans` of the same settings; the kernel counts the
/// last ones some moments late.
pub const CLOSED_SOCKETS: u64 = 4096;
pub const ORPHANED_SOCKETS: u64 = 2048;

/// A validated policy. It can only be made by [`Policy::parse`], so holding one is the proof of validity;
/// its fields are read through [`Spec`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy(Spec);

impl Policy {
    /// Parses and validates one file; the first error in the order of the text. `file` is only used in messages.
    pub fn parse(file: &str, text: &str, sets: &Sets) -> Result<Policy, PolicyError> {
        Policy::check(file, text, sets).map_err(|mut errors| errors.swap_remove(0))
    }

    /// As [`Policy::parse`], but with every error that could be found, in the order of the text. Never empty.
    pub fn check(file: &str, text: &str, sets: &Sets) -> Result<Policy, Vec<PolicyError>> {
        check::policy(file, text, sets)
    }

    /// The same rules in another mode.
    pub fn with_mode(&self, mode: Mode) -> Policy {
        let mut spec = self.0.clone();
        spec.seccomp.mode = mode;
        Policy(spec)
    }

    /// The same rules under another host name.
    pub fn with_hostname(&self, hostname: String) -> Policy {
        Policy(Spec { hostname, ..self.0.clone() })
    }
}

impl Deref for Policy {
    type Target = Spec;

    fn deref(&self) -> &Spec {
        &self.0
    }
}
