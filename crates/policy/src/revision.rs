//! Who must sign a revised profile. Every key of every table has a class here, so a new key does not compile without one.
//! It verifies no signature.

use std::collections::BTreeSet;
use std::iter::zip;
use std::path::PathBuf;

use self::Class::{Fixed, Owner, Ranked, Signers};
use crate::{
    Backup, BackupPrograms, CgroupLimits, Change, Cluster, Command, Condition, Denial, Direction, Filesystem,
    Firewall, Https, Job, Landlock, Liveness, Membership, Namespaces, Network, OwnRoot, Policy, Prepare,
    PrivateFile, Probe, RaftPeers, Readiness, Restart, Rule, Scaling, Seccomp, Spec, StepOptions, Stop, Task,
    Tls, diff,
};

/// What it takes to replace the profile that the release signers signed with another.
#[derive(Debug, Clone)]
pub struct Revision {
    pub changes: Vec<Change>,
    /// The first changed key that no signature can change on a running node, in the words of an error.
    pub fixed_key: Option<&'static str>,
    /// Whether the owner's signature is not enough.
    pub needs_signers: bool,
}

impl Revision {
    pub fn between(old: &Policy, new: &Policy) -> Self {
        let changes = diff(old, new);
        let (fixed_key, needs_signers) = match spec(old, new) {
            Fixed(key) => (Some(key), true),
            Signers => (None, true),
            Ranked | Owner => (None, changes.iter().any(|change| change.direction == Direction::Gained)),
        };
        Self { changes, fixed_key, needs_signers }
    }
}

/// Who may change a key.
#[derive(Clone, Copy)]
enum Class {
    /// Nobody may. The agent and other nodes rely on it to know whose data lies where, and where connections go.
    Fixed(&'static str),
    /// Any change needs the release signers. It cannot be ranked, yet it can turn off a password, load a module or name
    /// another service's secret.
    Signers,
    /// A gain needs the release signers, so `diff` must report it as one.
    Ranked,
    /// The owner may change it freely.
    Owner,
}

const USER: Class = Fixed("[user]");
const ORDER: Class = Fixed("`order` or `after`");
const CLUSTER: Class = Fixed("[cluster]");
const BACKUP: Class = Fixed("[backup]");
const ROOT_FILES: Class = Fixed("the files of [root]");
const TLS: Class = Fixed("[tls]");

/// Returns the strictest class among the keys that differ between two tables. If the compiler asks for `..` here, a key
/// is missing from the list.
macro_rules! keys {
    ($old:expr, $new:expr, $table:ident { $($key:ident: $class:expr),+ $(,)? }) => {{
        let (before, after): (&$table, &$table) = ($old, $new);
        let $table { $($key: _),+ } = after;
        strictest([$(if before.$key == after.$key { Owner } else { $class }),+])
    }};
}

/// Of several fixed keys, it returns the first.
fn strictest(classes: impl IntoIterator<Item = Class>) -> Class {
    let leniency = |class: &Class| match class {
        Fixed(_) => 0,
        Signers => 1,
        Ranked => 2,
        Owner => 3,
    };
    classes.into_iter().min_by_key(leniency).unwrap_or(Owner)
}

/// Classes a list of tables. Adding or removing one has the class `count`.
fn list<T>(count: Class, old: &[T], new: &[T], table: impl Fn(&T, &T) -> Class) -> Class {
    let counted = (old.len() != new.len()).then_some(count);
    strictest(zip(old, new).map(|(old, new)| table(old, new)).chain(counted))
}

/// Classes an optional table. Adding or removing it has the class `presence`.
fn optional<T>(presence: Class, old: &Option<T>, new: &Option<T>, table: impl Fn(&T, &T) -> Class) -> Class {
    list(presence, old.as_slice(), new.as_slice(), table)
}

fn spec(old: &Policy, new: &Policy) -> Class {
    // Only a network of its own keeps the node's port for visitors the same.
    let site = if old.network.is_some() { Ranked } else { Fixed("[https]") };
    let https = |old: &Https, new: &Https| keys!(old, new, Https { names: site, port: site });
    keys!(
        &old.0,
        &new.0,
        Spec {
            name: Fixed("`name`"),
            description: Owner,
            binary: if old.is_deployed() { Ranked } else { Fixed("`binary`") },
            uid: USER,
            gid: USER,
            filesystem: filesystem(&old.filesystem, &new.filesystem),
            order: ORDER,
            after: ORDER,
            cluster: cluster(&old.cluster, &new.cluster),
            backup: optional(BACKUP, &old.backup, &new.backup, backup),
            args: Signers,
            // This includes `secret_environment`.
            env: Signers,
            files: list(Signers, &old.files, &new.files, file),
            prepare: list(Signers, &old.prepare, &new.prepare, prepare),
            scaling: scaling(&old.scaling, &new.scaling),
            namespaces: namespaces(&old.namespaces, &new.namespaces),
            capabilities: Ranked,
            limits: Ranked,
            cgroup: cgroup(&old.cgroup, &new.cgroup),
            landlock: landlock(&old.landlock, &new.landlock),
            firewall: firewall(&old.firewall, &new.firewall),
            seccomp: seccomp(&old.seccomp, &new.seccomp),
            hostname: Owner,
            readiness: readiness(&new.readiness),
            start_waits: Owner,
            liveness: optional(Owner, &old.liveness, &new.liveness, liveness),
            restart: restart(&old.restart, &new.restart),
            stop: stop(&old.stop, &new.stop),
            reload: Owner,
            state: Fixed("`state`"),
            instances: Owner,
            backup_programs: optional(BACKUP, &old.backup_programs, &new.backup_programs, backup_programs),
            root: optional(ROOT_FILES, &old.root, &new.root, root),
            job: optional(Fixed("the presence of [job]"), &old.job, &new.job, job),
            network: optional(Fixed("the presence of [network]"), &old.network, &new.network, network),
            tls: optional(TLS, &old.tls, &new.tls, tls),
            https: optional(site, &old.https, &new.https, https),
            steps: list(Signers, &old.steps, &new.steps, step),
            tasks: tasks(&old.tasks, &new.tasks),
            is_disposable: Owner,
            has_implied_data: Owner,
        }
    )
}

fn filesystem(old: &Filesystem, new: &Filesystem) -> Class {
    keys!(
        old,
        new,
        Filesystem {
            writable: Fixed("`writable`"),
            readable: Ranked,
            libraries: Ranked,
            tmp_bytes: Ranked,
            disk_bytes: Ranked,
            devices: Ranked,
            host_sys: Ranked,
            host_proc: Ranked,
        }
    )
}

fn root(old: &OwnRoot, new: &OwnRoot) -> Class {
    // The paths decide what a release has of a folder. A deployed image has all its files.
    let paths = if old.source == crate::RootSource::Image || hidden_and_seeded(old) == hidden_and_seeded(new)
    {
        Ranked
    } else {
        ROOT_FILES
    };
    keys!(
        old,
        new,
        OwnRoot {
            source: ROOT_FILES,
            hidden: paths,
            volumes: paths,
            temporary: paths,
            working_directory: Signers,
            programs: Ranked,
            executes_all: Ranked,
            umask: Ranked,
        }
    )
}

/// Returns the hidden paths, and those of them that begin with what the root has there.
fn hidden_and_seeded(root: &OwnRoot) -> [BTreeSet<&PathBuf>; 2] {
    [root.hidden.iter().collect(), root.volumes.iter().chain(&root.temporary).collect()]
}

/// Each task is compared with one that had its command, whatever their names. `diff` ranks their number.
fn tasks(old: &[Task], new: &[Task]) -> Class {
    strictest(new.iter().map(|new| match old.iter().find(|old| old.command == new.command) {
        Some(old) => task(old, new),
        None => Signers,
    }))
}

fn task(old: &Task, new: &Task) -> Class {
    keys!(
        old,
        new,
        Task {
            command: command(Signers, &old.command, &new.command),
            overlap: Ranked,
            name: Owner,
            is_before_version: Owner,
            schedule: Owner,
            catch_up: Owner,
            retries: Owner,
            timeout: Owner,
        }
    )
}

fn command(class: Class, old: &Command, new: &Command) -> Class {
    keys!(old, new, Command { program: class, args: class })
}

fn cluster(old: &Cluster, new: &Cluster) -> Class {
    let group = optional(CLUSTER, &old.membership, &new.membership, membership);
    keys!(old, new, Cluster { join: CLUSTER, replica: CLUSTER, membership: group })
}

fn membership(old: &Membership, new: &Membership) -> Class {
    let peers = optional(CLUSTER, &old.raft, &new.raft, raft_peers);
    keys!(old, new, Membership { members: CLUSTER, voters: CLUSTER, remove: CLUSTER, raft: peers })
}

fn raft_peers(old: &RaftPeers, new: &RaftPeers) -> Class {
    keys!(old, new, RaftPeers { file: CLUSTER, port: CLUSTER })
}

fn backup(old: &Backup, new: &Backup) -> Class {
    keys!(
        old,
        new,
        Backup { format: BACKUP, port: BACKUP, content_port: BACKUP, export: BACKUP, import: BACKUP }
    )
}

fn backup_programs(old: &BackupPrograms, new: &BackupPrograms) -> Class {
    keys!(
        old,
        new,
        BackupPrograms {
            export: command(BACKUP, &old.export, &new.export),
            import: command(BACKUP, &old.import, &new.import),
            timeout: BACKUP,
        }
    )
}

fn tls(old: &Tls, new: &Tls) -> Class {
    keys!(old, new, Tls { names: TLS, port: TLS, proxy_protocol: TLS })
}

fn file(old: &PrivateFile, new: &PrivateFile) -> Class {
    keys!(
        old,
        new,
        PrivateFile { path: Signers, text: Signers, each: Signers, end: Signers, secret_of: Signers }
    )
}

fn prepare(old: &Prepare, new: &Prepare) -> Class {
    keys!(old, new, Prepare { args: Signers, unless_exists: Signers, timeout: Signers })
}

fn step(old: &StepOptions, new: &StepOptions) -> Class {
    keys!(old, new, StepOptions { program: Signers, with_files: Signers })
}

fn scaling(old: &Scaling, new: &Scaling) -> Class {
    keys!(
        old,
        new,
        Scaling { memory_percent: Signers, disk_weight: Signers, disk_reserved: Signers, copies: Signers }
    )
}

fn network(old: &Network, new: &Network) -> Class {
    keys!(old, new, Network { ports: Ranked, reach: Ranked })
}

fn namespaces(old: &Namespaces, new: &Namespaces) -> Class {
    keys!(old, new, Namespaces { uts: Ranked, ipc: Ranked, pid: Ranked, net: Ranked })
}

fn cgroup(old: &CgroupLimits, new: &CgroupLimits) -> Class {
    keys!(
        old,
        new,
        CgroupLimits {
            memory_bytes: Ranked,
            pids: Ranked,
            cpu_weight: Ranked,
            cpu_quota_percent: Ranked,
            io_weight: Ranked
        }
    )
}

fn landlock(old: &Landlock, new: &Landlock) -> Class {
    keys!(old, new, Landlock { mode: Ranked, tcp_bind: Ranked, tcp_connect: Ranked })
}

fn firewall(old: &Firewall, new: &Firewall) -> Class {
    keys!(
        old,
        new,
        Firewall { public_tcp: Ranked, public_udp: Ranked, outbound_tcp: Ranked, outbound_udp: Ranked }
    )
}

fn seccomp(old: &Seccomp, new: &Seccomp) -> Class {
    keys!(
        old,
        new,
        Seccomp {
            mode: Ranked,
            default_action: Ranked,
            allow: list(Ranked, &old.allow, &new.allow, rule),
            deny: list(Ranked, &old.deny, &new.deny, denial),
        }
    )
}

fn rule(old: &Rule, new: &Rule) -> Class {
    let arguments = list(Ranked, &old.conditions, &new.conditions, condition);
    keys!(old, new, Rule { syscalls: Ranked, conditions: arguments, why: Owner, origin: Owner })
}

fn condition(old: &Condition, new: &Condition) -> Class {
    keys!(old, new, Condition { index: Ranked, wide: Ranked, comparison: Ranked, value: Ranked })
}

fn denial(old: &Denial, new: &Denial) -> Class {
    keys!(old, new, Denial { syscalls: Ranked, errno: Owner, why: Owner, origin: Owner })
}

fn job(old: &Job, new: &Job) -> Class {
    keys!(old, new, Job { every: Owner, timeout: Owner })
}

fn readiness(new: &Readiness) -> Class {
    match new {
        Readiness::None | Readiness::Notify { timeout: _ } => Owner,
        Readiness::Probe { probe: kind, timeout: _ } => probe(kind),
    }
}

fn liveness(old: &Liveness, new: &Liveness) -> Class {
    keys!(old, new, Liveness { probe: probe(&new.probe), interval: Owner, timeout: Owner, failures: Owner })
}

fn probe(new: &Probe) -> Class {
    match new {
        Probe::Tcp(_) | Probe::Http(_) => Owner,
    }
}

fn restart(old: &Restart, new: &Restart) -> Class {
    keys!(old, new, Restart { initial: Owner, maximum: Owner, intensity: Owner, window: Owner })
}

fn stop(old: &Stop, new: &Stop) -> Class {
    keys!(old, new, Stop { signal: Owner, grace: Owner })
}
