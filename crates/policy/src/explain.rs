//! What a policy means, in plain words: for the author who wants to know what a service may do, and for the reader of
//! a refusal who wants to know which line is behind it.

mod call;
mod rights;

pub use call::{Answer, CallExplanation, RuleExplanation, explain_call};

use std::time::Duration;

use crate::spec::{Liveness, Membership, Probe, Readiness, Restart, Rlimit, Spec};
use crate::{Policy, Template, names};

/// Sentences on one subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Section {
    pub title: &'static str,
    pub lines: Vec<Line>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub text: String,
    /// Of a rule: why it is there, and the line of the profile or set that says so.
    pub why: Option<String>,
    pub origin: Option<String>,
}

impl Line {
    fn plain(text: impl Into<String>) -> Line {
        Line { text: text.into(), why: None, origin: None }
    }
}

/// The whole policy, section by section.
pub fn explain(policy: &Policy) -> Vec<Section> {
    let spec: &Spec = policy;
    let plain =
        |title, lines: Vec<String>| Section { title, lines: lines.into_iter().map(Line::plain).collect() };
    let mut sections = vec![
        plain("Program", [program(policy), additions(policy)].concat()),
        plain("Life", life(policy)),
        plain("Files", rights::files(policy)),
        plain("Network", rights::network(policy)),
        plain("Rights", rights::rights(spec)),
        plain("Limits", limits(spec)),
    ];
    sections.extend(rights::calls(spec));
    sections
}

fn additions(policy: &Policy) -> Vec<String> {
    let mut lines = Vec::from_iter(policy.job().map(|job| format!("as a job that {job}")));
    lines.extend(policy.declared_state().map(|state| format!("with the state `{}`", state.name())));
    lines.extend(policy.instance_count().map(|count| format!("on {count} of its nodes at a time")));
    lines.extend(policy.backup_programs().map(|programs| format!("with data that is {programs}")));
    lines.extend(policy.tasks().iter().map(|task| format!("with a task: {task}")));
    lines.extend(policy.credentials().iter().map(|name| format!("with the credential {name}")));
    if let Some(root) = policy.own_root() {
        lines.push(format!("in {} as its root, in place of the node's files", root.source));
        lines
            .extend(root.working_directory.iter().map(|path| format!("in the directory {}", path.display())));
        let others = policy.started_programs().chain(&root.programs).filter(|path| **path != policy.binary);
        lines.extend(others.map(|path| format!("where it may also execute {}", path.display())));
    }
    lines
}

fn program(spec: &Policy) -> Vec<String> {
    let words = spec.args.iter().map(ToString::to_string).map(|word| shell_word(&word));
    let binary = Some(spec.binary.display().to_string()).filter(|binary| !binary.is_empty());
    let command =
        Vec::from_iter([binary.unwrap_or_else(|| "the image's command".into())].into_iter().chain(words));
    let environment: Vec<String> =
        spec.env.iter().map(|(name, value)| format!("{name}={}", shell_word(&value.to_string()))).collect();
    let mut lines = vec![
        format!("runs {}", command.join(" ")),
        format!("as user {} and group {}, in no other group", spec.uid, spec.gid),
        match environment.is_empty() {
            true if spec.is_deployed() => "with the image's environment".to_owned(),
            false if spec.is_deployed() => {
                format!("with the image's environment, and {}", environment.join(" "))
            }
            true => "with an empty environment".to_owned(),
            false => format!("with the environment {}, and nothing else", environment.join(" ")),
        },
    ];
    if spec.namespaces.uts {
        lines.push(format!("with the host name `{}`", spec.hostname));
    }
    lines
}

fn shell_words(words: &[Template]) -> String {
    words.iter().map(|word| shell_word(&word.to_string())).collect::<Vec<_>>().join(" ")
}

/// Readable as one word; it is not meant for a shell.
fn shell_word(text: &str) -> String {
    let shown = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if shown.is_empty() || shown.contains(' ') { format!("'{shown}'") } else { shown }
}

fn life(policy: &Policy) -> Vec<String> {
    let spec: &Spec = policy;
    let mut lines = Vec::new();
    if spec.name == "gateway" && spec.after == ["registry"] {
        // The agent makes this exception, so that a node without a quorum still answers its operators.
        lines.push("starts when registry runs, whether or not it is ready".into());
    } else if !spec.after.is_empty() {
        lines.push(format!("starts when {} ready", listed_are(&spec.after)));
    }
    for file in &spec.files {
        let each = if file.each.is_some() { ", with an entry for each peer" } else { "" };
        lines.push(format!("before each start: its private file {} is written{each}", file.path));
    }
    for step in &spec.prepare {
        let unless = match &step.unless_exists {
            Some(path) => format!(", unless {path} exists"),
            None => String::new(),
        };
        let time = time(step.timeout);
        lines.push(format!("before each start: `{}`{unless} (at most {time})", shell_words(&step.args)));
    }
    if !spec.cluster.join.is_empty() {
        let words = shell_words(&spec.cluster.join);
        lines.push(format!("joins its cluster: `{words}` precedes its arguments until it has been ready once, except on the bootstrap node"));
    }
    if !spec.cluster.replica.is_empty() {
        let words = shell_words(&spec.cluster.replica);
        lines.push(format!("joins as a non-voter with `{words}` when there are already five voters"));
    }
    if let Some(Membership { members, remove, raft, .. }) = &spec.cluster.membership {
        lines.push(format!("lists its members at {members}; departed nodes are removed at {remove}"));
        if let Some(raft) = raft {
            lines.push(format!("is recovered from {} when removed nodes cost it its quorum", raft.file));
        }
    }
    lines.extend(readiness(policy));
    if let Some(Liveness { probe, interval, timeout, failures }) = &spec.liveness {
        let question = format!("probed every {}: {}", time(*interval), answers(probe));
        lines.push(format!(
            "is {question} within {}; {failures} consecutive failures restart it",
            time(*timeout)
        ));
    }
    let Restart { initial, maximum, intensity, window } = spec.restart;
    lines.push(format!(
        "is restarted when it exits: after {}, doubling up to {}; after more than {intensity} restarts in {} \
         it stays down",
        time(initial),
        time(maximum),
        time(window)
    ));
    if let Some(signal) = spec.reload {
        lines.push(format!("reloads its configuration on {}", signal.name()));
    }
    let signal = spec.stop.signal.name();
    lines.push(format!(
        "is stopped by {signal}, and killed with all its children {} later",
        time(spec.stop.grace)
    ));
    lines
}

fn readiness(policy: &Policy) -> Vec<String> {
    let mut lines = Vec::new();
    match &policy.readiness {
        Readiness::None if policy.probe_task().is_some() || policy.probed_site().is_some() => {}
        Readiness::None => lines.push("is ready as soon as it starts".to_owned()),
        Readiness::Probe { probe, timeout } => {
            lines.push(format!("is ready when {}; the start fails after {}", answers(probe), time(*timeout)));
        }
        Readiness::Notify { timeout } => {
            lines.push(format!(
                "is ready when it reports so (sd_notify); the start fails after {}",
                time(*timeout)
            ));
        }
    }
    if let Some(task) = policy.probe_task() {
        lines.push(format!("is ready only while its task {} succeeds", task.name));
    }
    if let Some((name, port)) = policy.probed_site() {
        lines.push(format!(
            "is asked for / at port {port} with Host {name}; a 5xx or no answer fails a new version"
        ));
    }
    lines
}

fn answers(probe: &Probe) -> String {
    match probe {
        Probe::Tcp(address) => format!("{address} accepts a connection"),
        Probe::Http(url) => format!("{url} answers 2xx"),
    }
}

fn limits(spec: &Spec) -> Vec<String> {
    let (group, mut lines) = (&spec.cgroup, Vec::new());
    lines.push(match group.memory_bytes {
        Some(bytes) => format!("{} of memory, no swap; beyond that the whole service is killed", size(bytes)),
        None => "no memory limit".to_owned(),
    });
    lines.push(match group.pids {
        Some(pids) => format!("{pids} processes and threads"),
        None => "no limit on processes and threads".to_owned(),
    });
    let cpu = match group.cpu_quota_percent {
        Some(percent) => format!("at most {percent} % of one CPU"),
        None => "no CPU limit".to_owned(),
    };
    lines.push(match group.cpu_weight {
        Some(weight) => format!("{cpu}; CPU weight {weight} under contention (default 100)"),
        None => cpu,
    });
    if let Some(weight) = group.io_weight {
        lines.push(format!("I/O weight {weight}, which has no effect on a node"));
    }
    if let Some(bytes) = spec.filesystem.disk_bytes {
        lines.push(format!("{} on the data volume", size(bytes)));
    }
    if spec.scaling != crate::Scaling::default() {
        lines.push(spec.scaling.to_string());
    }
    lines.extend(spec.limits.iter().map(|limit| match *limit {
        Rlimit::Nofile(files) => format!("{files} open files"),
        Rlimit::Nproc(processes) => format!("{processes} processes and threads of its user"),
        Rlimit::CoreBytes(0) => "no core dumps".to_owned(),
        Rlimit::CoreBytes(bytes) => format!("core dumps up to {}", size(bytes)),
        Rlimit::MemlockBytes(bytes) => format!("{} of locked memory", size(bytes)),
        Rlimit::FsizeBytes(bytes) => format!("files up to {}", size(bytes)),
        Rlimit::StackBytes(bytes) => format!("{} of stack", size(bytes)),
    }));
    lines
}

/// `rqlite is`, `rqlite and olric are`.
fn listed_are(names: &[String]) -> String {
    match names {
        [one] => format!("{one} is"),
        _ => format!("{} are", listed(names)),
    }
}

/// `a, b and c`.
fn listed<T: AsRef<str>>(words: &[T]) -> String {
    match words {
        [] => "nothing".to_owned(),
        [one] => one.as_ref().to_owned(),
        [first @ .., last] => {
            format!(
                "{} and {}",
                first.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(", "),
                last.as_ref()
            )
        }
    }
}

fn time(span: Duration) -> String {
    let (seconds, millis) = (span.as_secs(), span.subsec_millis());
    match (seconds, millis) {
        (0, millis) => format!("{millis} ms"),
        (seconds, 0) if seconds % 3600 == 0 => format!("{} h", seconds / 3600),
        (seconds, 0) if seconds % 60 == 0 => format!("{} min", seconds / 60),
        (seconds, 0) => format!("{seconds} s"),
        (seconds, millis) => format!("{seconds}.{:03} s", millis).replace("00 s", " s").replace("0 s", " s"),
    }
}

/// `64 MiB`, `1.5 GiB`: limits are mostly round.
pub(crate) fn size(bytes: u64) -> String {
    bytesize::ByteSize(bytes).to_string().replace(".0 ", " ")
}

/// What a refused call meets.
pub(crate) fn consequence(policy: &Spec) -> String {
    use crate::Consequence;
    match policy.seccomp.consequence() {
        Consequence::Runs => "is recorded and still runs (audit mode)".to_owned(),
        Consequence::Killed => "is not executed, and kills the process (SIGSYS)".to_owned(),
        Consequence::Errno(errno) => format!("is not executed, and fails with {}", names::errno_name(errno)),
    }
}
