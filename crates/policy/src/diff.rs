//! What one policy allows that another does not: meanings are compared, not lines.

mod calls;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::Policy;
use crate::explain::size;
use crate::names::Capability;
use crate::spec::{CgroupLimits, Filesystem, Landlock, LandlockMode, Namespaces, Rlimit, Spec};
use crate::task::{Overlap, Task};
use crate::template::Template;

/// Which way something changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// The second allows more.
    Gained,
    /// The second allows less.
    Lost,
    /// Neither: other arguments, another probe.
    Changed,
}

impl Direction {
    pub fn name(self) -> &'static str {
        match self {
            Direction::Gained => "gained",
            Direction::Lost => "lost",
            Direction::Changed => "changed",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub direction: Direction,
    /// `files`, `network`, `rights`, `limits`, `system calls`, `life`, `program`.
    pub subject: &'static str,
    pub text: String,
    /// The line behind it, where a rule is.
    pub origin: Option<String>,
}

/// From `old` to `new`; gains first.
///
/// Every field is taken apart by name here and in the functions below, never with `..`: a new one does not compile
/// before somebody has decided whether it lets a service do more.
pub fn diff(old: &Policy, new: &Policy) -> Vec<Change> {
    let mut changes = Changes { found: Vec::new(), subject: "" };
    let Spec {
        name,
        // For people.
        description: _,
        binary,
        args,
        cluster,
        env,
        hostname,
        uid,
        gid,
        order,
        after,
        files: private_files,
        prepare,
        readiness,
        start_waits,
        backup,
        liveness,
        restart,
        stop,
        reload,
        filesystem,
        namespaces,
        capabilities,
        limits,
        cgroup,
        scaling,
        landlock,
        // These three are compared as openings.
        firewall: _,
        tls: _,
        https: _,
        seccomp,
        // It only silences a warning.
        is_disposable: _,
        has_implied_data: _,
        // `surroundings` compares these.
        network: _,
        root: _,
        steps: _,
        job: _,
        state: _,
        instances: _,
        backup_programs: _,
        tasks: _,
    } = &**new;
    let was: &Spec = old;

    changes.subject = "program";
    changes.changed("name", &was.name, name);
    changes.replaced(
        was.binary != *binary,
        || format!("runs {}", binary.display()),
        || format!("runs {}", was.binary.display()),
    );
    let words = |args: &[Template]| args.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    changes.changed("arguments", &words(&was.args), &words(args));
    environment(&mut changes, &was.env, env);
    changes.changed("host name", &was.hostname, hostname);
    let on_timeout = |waits: bool| if waits { "wait" } else { "restart" }.to_owned();
    changes.changed("when not ready in time", &on_timeout(was.start_waits), &on_timeout(*start_waits));
    let declared =
        |backup: &Option<crate::Backup>| backup.as_ref().map_or("none".to_owned(), ToString::to_string);
    changes.changed("backup", &declared(&was.backup), &declared(backup));
    changes.changed("scaling", &was.scaling.to_string(), &scaling.to_string());

    // What belongs to a user or group is open to whoever runs as it, whatever its number.
    changes.subject = "rights";
    changes.replaced(
        was.uid != *uid,
        || format!("runs as user {uid}"),
        || format!("runs as user {}", was.uid),
    );
    changes.replaced(was.gid != *gid, || format!("is in group {gid}"), || format!("is in group {}", was.gid));

    changes.subject = "life";
    changes.differs("order", (was.order, &was.after) != (*order, after));
    changes.differs("cluster", was.cluster != *cluster);
    changes.differs("private files", was.files != *private_files);
    changes.differs("prepare steps", was.prepare != *prepare);
    changes.differs("readiness", was.readiness != *readiness);
    changes.differs("liveness", was.liveness != *liveness);
    changes.differs("restart", was.restart != *restart);
    changes.differs("stop", was.stop != *stop);
    changes.differs("reload", was.reload != *reload);

    surroundings(&mut changes, old, new);
    runs(&mut changes, old.tasks(), new.tasks());
    files(&mut changes, &was.filesystem, filesystem);
    openings(&mut changes, &old.openings(), &new.openings());
    fence(&mut changes, &was.landlock, landlock);
    held(&mut changes, &was.capabilities, capabilities);
    shared(&mut changes, &was.namespaces, namespaces);
    group(&mut changes, &was.cgroup, cgroup);
    rlimits(&mut changes, &was.limits, limits);
    calls::compare(&mut changes, &was.seccomp, seccomp);
    changes.found.sort_by_key(|change| change.direction);
    changes.found
}

struct Changes {
    found: Vec<Change>,
    subject: &'static str,
}

impl Changes {
    fn add(&mut self, direction: Direction, text: impl Into<String>) {
        self.found.push(Change { direction, subject: self.subject, text: text.into(), origin: None });
    }

    /// Neither more nor less.
    fn changed(&mut self, what: &str, old: &str, new: &str) {
        if old != new {
            self.add(Direction::Changed, format!("{what}: {old} -> {new}"));
        }
    }

    fn differs(&mut self, what: &str, differs: bool) {
        if differs {
            self.add(Direction::Changed, format!("{what} differs"));
        }
    }

    /// Something else instead: what the new one opens is gained, what the old one opened is lost.
    fn replaced(&mut self, differs: bool, new: impl Fn() -> String, old: impl Fn() -> String) {
        if differs {
            self.add(Direction::Gained, new());
            self.add(Direction::Lost, old());
        }
    }

    /// `more` and `less` say the same of both directions.
    fn toggled(&mut self, old: bool, new: bool, more: &str, less: &str) {
        match (old, new) {
            (false, true) => self.add(Direction::Gained, more),
            (true, false) => self.add(Direction::Lost, less),
            _ => {}
        }
    }

    /// A bound, of which `None` is no bound.
    fn bound(&mut self, what: &str, old: Option<u64>, new: Option<u64>, show: impl Fn(u64) -> String) {
        let rank = |bound: Option<u64>| bound.unwrap_or(u64::MAX);
        let shown = |bound: Option<u64>| bound.map_or_else(|| "no limit".to_owned(), &show);
        let direction = match rank(new).cmp(&rank(old)) {
            std::cmp::Ordering::Equal => return,
            std::cmp::Ordering::Greater => Direction::Gained,
            std::cmp::Ordering::Less => Direction::Lost,
        };
        self.add(direction, format!("{what}: {} -> {}", shown(old), shown(new)));
    }
}

/// Compares what surrounds the main process: its network and root, its other programs, and its state.
fn surroundings(changes: &mut Changes, old: &Policy, new: &Policy) {
    let Spec { network, root, steps, job, state, backup_programs, tasks, .. } = &**new;
    changes.subject = "network";
    if old.network().is_some() != network.is_some() {
        let direction = if network.is_some() { Direction::Lost } else { Direction::Gained };
        changes.add(direction, "shares the node's network".to_owned());
    }
    changes.subject = "life";
    let schedule = |job: Option<crate::Job>| job.map_or_else(|| "none".to_owned(), |job| job.to_string());
    changes.changed("job", &schedule(old.job()), &schedule(*job));
    for name in BTreeSet::from_iter(old.tasks().iter().chain(tasks).map(|task| &task.name)) {
        let shown = |all: &[Task]| {
            all.iter().find(|task| task.name == *name).map_or_else(|| "none".to_owned(), ToString::to_string)
        };
        changes.changed("task", &shown(old.tasks()), &shown(tasks));
    }
    let kind = |state: Option<crate::State>| state.map_or("not declared", crate::State::name);
    changes.changed("state", kind(old.declared_state()), kind(*state));
    let count =
        |policy: &Policy| policy.instance_count().map_or_else(|| "all".to_owned(), |it| it.to_string());
    changes.changed("instances", &count(old), &count(new));
    let programs =
        |it: Option<&crate::BackupPrograms>| it.map_or_else(|| "none".to_owned(), ToString::to_string);
    changes.changed("backup programs", &programs(old.backup_programs()), &programs(backup_programs.as_ref()));
    let has_other_options = old.binary == new.binary && old.step_options() != steps;
    changes.differs("prepare steps", old.prepare == new.prepare && has_other_options);

    changes.subject = "files";
    let seen = |root: Option<&crate::OwnRoot>| match root {
        Some(root) => format!("has {} as its root", root.source),
        None => "sees the node's libraries".to_owned(),
    };
    let (before, now) = (seen(old.own_root()), seen(root.as_ref()));
    changes.replaced(before != now, || now.clone(), || before.clone());
    let directory = |it: &Policy| it.own_root().and_then(|root| root.working_directory.clone());
    changes.differs("working directory", directory(old) != directory(new));
    for (from, to, direction) in [(old, new, Direction::Gained), (new, old, Direction::Lost)] {
        for name in to.credentials().difference(&from.credentials()) {
            changes.add(direction, format!("has the credential {name}"));
        }
        let Some((was, is)) = from.own_root().zip(to.own_root()) else { continue };
        let had = was.grants();
        for grant in is.grants().into_iter().filter(|grant| !had.contains(grant)) {
            changes.add(direction, grant);
        }
        for path in was.hidden.iter().filter(|path| !is.hides(path)) {
            changes.add(direction, format!("may read {} of its root", path.display()));
        }
        let could = |path: &Path| was.programs.iter().chain(from.started_programs()).any(|it| path == it);
        for path in BTreeSet::from_iter(is.programs.iter().chain(to.started_programs())) {
            if !could(path) {
                changes.add(direction, format!("may execute {}", path.display()));
            }
        }
    }
}

/// Each run of a task has the service's limits to itself, so more runs at once are a gain.
fn runs(changes: &mut Changes, before: &[Task], after: &[Task]) {
    changes.subject = "limits";
    let all = |tasks: &[Task]| Some(tasks.len() as u64);
    changes.bound("tasks, each with its own limits", all(before), all(after), |count| count.to_string());
    let is_parallel = |task: &&Task| match task.overlap {
        Overlap::Allow => true,
        Overlap::Wait | Overlap::Replace => false,
    };
    let parallel = |tasks: &[Task]| Some(tasks.iter().filter(is_parallel).count() as u64);
    changes
        .bound("tasks whose runs may overlap", parallel(before), parallel(after), |count| count.to_string());
}

fn environment(
    changes: &mut Changes,
    before: &BTreeMap<String, Template>,
    after: &BTreeMap<String, Template>,
) {
    for (name, value) in after.iter().filter(|(name, value)| before.get(*name) != Some(value)) {
        changes.add(Direction::Changed, format!("environment: {name}={value}"));
    }
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        changes.add(Direction::Changed, format!("environment: {name} is removed"));
    }
}

fn files(changes: &mut Changes, before: &Filesystem, after: &Filesystem) {
    changes.subject = "files";
    let under = |path: &Path, roots: &[PathBuf]| roots.iter().any(|root| path.starts_with(root));
    for (from, to, direction) in [(before, after, Direction::Gained), (after, before, Direction::Lost)] {
        let Filesystem {
            writable,
            readable,
            libraries,
            devices,
            // These are compared below.
            host_sys: _,
            host_proc: _,
            tmp_bytes: _,
            disk_bytes: _,
        } = to;
        for grant in to.host_grants().iter().filter(|grant| !from.host_grants().contains(grant)) {
            changes.add(direction, format!("may read {grant}"));
        }
        for path in writable.iter().filter(|path| !under(path, &from.writable)) {
            changes.add(direction, format!("may write to {}", path.display()));
        }
        let seen = |path: &Path| {
            [&from.readable, &from.libraries, &from.writable].iter().any(|roots| under(path, roots))
        };
        for path in readable.iter().filter(|path| !seen(path)) {
            changes.add(direction, format!("may read {}", path.display()));
        }
        for path in libraries.iter().filter(|path| !under(path, &from.libraries)) {
            changes.add(direction, format!("may load libraries from {}", path.display()));
        }
        for device in devices.iter().filter(|device| !from.devices.contains(device)) {
            changes.add(direction, format!("has /dev/{}", device.name()));
        }
    }
    changes.bound("private /tmp", Some(before.tmp_bytes), Some(after.tmp_bytes), size);
    changes.bound("data volume", before.disk_bytes, after.disk_bytes, size);
    if let (Some(before), Some(after)) = (before.writable.first(), after.writable.first()) {
        changes.changed("data directory", &before.display().to_string(), &after.display().to_string());
    }
}

fn openings(changes: &mut Changes, before: &[String], after: &[String]) {
    changes.subject = "network";
    for (from, to, direction) in [(before, after, Direction::Gained), (after, before, Direction::Lost)] {
        for opening in to.iter().filter(|opening| !from.contains(opening)) {
            changes.add(direction, opening.clone());
        }
    }
}

fn fence(changes: &mut Changes, before: &Landlock, after: &Landlock) {
    let Landlock { mode, tcp_bind, tcp_connect } = after;
    changes.subject = "network";
    // Off is no restriction at all, whatever is listed: `check` refuses ports beside it.
    let held = |mode: LandlockMode, ports: &Option<Vec<u16>>| match mode {
        LandlockMode::Off => None,
        LandlockMode::BestEffort | LandlockMode::Require => ports.clone(),
    };
    ports(changes, "listen on", held(before.mode, &before.tcp_bind), held(*mode, tcp_bind));
    ports(changes, "connect to", held(before.mode, &before.tcp_connect), held(*mode, tcp_connect));

    changes.subject = "rights";
    let strictness = |mode: LandlockMode| match mode {
        LandlockMode::Require => 2,
        LandlockMode::BestEffort => 1,
        LandlockMode::Off => 0,
    };
    let (before, now) = (strictness(before.mode), strictness(*mode));
    let words = ["off", "best effort", "required"];
    let text = format!("Landlock: {} -> {}", words[before], words[now]);
    match now.cmp(&before) {
        std::cmp::Ordering::Less => changes.add(Direction::Gained, text),
        std::cmp::Ordering::Greater => changes.add(Direction::Lost, text),
        std::cmp::Ordering::Equal => {}
    }
}

fn ports(changes: &mut Changes, verb: &str, before: Option<Vec<u16>>, now: Option<Vec<u16>>) {
    match (before, now) {
        (None, None) => {}
        (Some(_), None) => changes.add(Direction::Gained, format!("may {verb} any TCP port")),
        (None, Some(now)) => {
            changes.add(Direction::Lost, format!("may {verb} TCP ports other than {now:?}"));
        }
        (Some(before), Some(now)) => {
            for port in now.iter().filter(|port| !before.contains(port)) {
                changes.add(Direction::Gained, format!("may {verb} TCP port {port}"));
            }
            for port in before.iter().filter(|port| !now.contains(port)) {
                changes.add(Direction::Lost, format!("may {verb} TCP port {port}"));
            }
        }
    }
}

fn held(changes: &mut Changes, before: &[Capability], after: &[Capability]) {
    changes.subject = "rights";
    for (from, to, direction) in [(before, after, Direction::Gained), (after, before, Direction::Lost)] {
        for capability in to.iter().filter(|held| !from.contains(held)) {
            changes.add(direction, format!("{} ({})", capability.name(), capability.means()));
        }
    }
}

fn shared(changes: &mut Changes, before: &Namespaces, after: &Namespaces) {
    let Namespaces { uts, ipc, pid, net } = *after;
    changes.subject = "network";
    changes.toggled(
        !before.net,
        !net,
        "the machine's network",
        "the machine's network: only loopback remains",
    );
    changes.subject = "rights";
    let shares = [
        (before.uts, uts, "shares the machine's host name"),
        (before.ipc, ipc, "shares the IPC namespace of the machine"),
        (before.pid, pid, "shares the PID namespace of the machine"),
    ];
    for (before, now, what) in shares {
        changes.toggled(!before, !now, what, what);
    }
}

fn group(changes: &mut Changes, before: &CgroupLimits, after: &CgroupLimits) {
    let CgroupLimits { memory_bytes, pids, cpu_weight, cpu_quota_percent, io_weight } = *after;
    changes.subject = "limits";
    changes.bound("memory", before.memory_bytes, memory_bytes, size);
    changes.bound("processes and threads", before.pids, pids, |pids| pids.to_string());
    changes.bound("CPU", before.cpu_quota_percent, cpu_quota_percent, |percent| format!("{percent} %"));
    // The kernel's own weight is 100.
    let weight = |weight: Option<u64>| Some(weight.unwrap_or(100));
    changes.bound("CPU weight", weight(before.cpu_weight), weight(cpu_weight), |w| w.to_string());
    changes.bound("disk weight", weight(before.io_weight), weight(io_weight), |w| w.to_string());
}

/// By kind; what is left out is as the agent has it, which counts as no limit.
fn rlimits(changes: &mut Changes, before: &[Rlimit], after: &[Rlimit]) {
    changes.subject = "limits";
    let by_kind = |limits: &[Rlimit]| -> BTreeMap<&'static str, u64> {
        let named = limits.iter().map(|limit| match *limit {
            Rlimit::Nofile(value) => ("open files", value),
            Rlimit::Nproc(value) => ("processes of its user", value),
            Rlimit::CoreBytes(value) => ("core dump bytes", value),
            Rlimit::MemlockBytes(value) => ("locked bytes", value),
            Rlimit::FsizeBytes(value) => ("file size bytes", value),
            Rlimit::StackBytes(value) => ("stack bytes", value),
        });
        named.collect()
    };
    let (before, now) = (by_kind(before), by_kind(after));
    let kinds: BTreeSet<&str> = before.keys().chain(now.keys()).copied().collect();
    for what in kinds {
        changes.bound(what, before.get(what).copied(), now.get(what).copied(), |number| number.to_string());
    }
}
