//! What `orama deploy` prints about a profile before it is signed: its grants, in full or in short, and its lints.

use std::collections::BTreeSet;

use orama_policy::{Policy, Severity, Source};
use orama_protocol::profiles::ReleaseProfile;

use super::ProfileFile;
use crate::output::Output;
use crate::text::{printable, size};

/// The sections of a profile's explanation that say what it grants. The list of single system calls would fill pages.
const GRANTS: [&str; 5] = ["Files", "Network", "Rights", "Limits", "System calls"];

/// Prints every grant, for a dry run or before a question.
pub fn show_grants(policy: &Policy, output: &Output) {
    let sections = orama_policy::explain(policy).into_iter().filter(|it| GRANTS.contains(&it.title));
    let mut lines = Vec::from_iter(sections.flat_map(|it| it.lines).map(|line| line.text));
    let sets = BTreeSet::from_iter(policy.seccomp.allow.iter().filter_map(|rule| rule.origin.set.as_deref()));
    if !sets.is_empty() {
        lines.push(format!("may make the system calls of the sets {}", Vec::from_iter(sets).join(", ")));
    }
    lines.extend(own_calls(policy));
    show(&format!("the profile of {} grants this:", policy.name), &lines, output);
}

/// Prints the grants in which applications usually differ.
pub fn show_summary(policy: &Policy, output: &Output) {
    let mut lines = vec![data(policy)];
    lines.extend(policy.openings());
    if !policy.capabilities.is_empty() {
        let names = Vec::from_iter(policy.capabilities.iter().map(|it| it.name()));
        lines.push(format!("has {}", names.join(", ")));
    }
    lines.extend(own_calls(policy));
    lines.push(memory(policy));
    show(&format!("{}, in short (--dry-run shows every grant):", policy.name), &lines, output);
}

/// Prints the warnings of `orama policy check`, without its notes. Parsing the profile has reported any error.
pub fn show_lints(file: &ProfileFile<'_>, release: &ReleaseProfile, output: &Output) {
    let source = Source {
        file: file.path.display().to_string(),
        bytes: file.text.clone().into_bytes(),
        sets: super::sets_of(release),
        set: None,
    };
    for lint in orama_policy::lint(&[source]).iter().filter(|it| it.severity == Severity::Warning) {
        let mut text = format!("{}:{}: {}", lint.file, lint.line, lint.message);
        if let Some(suggestion) = &lint.suggestion {
            text += &format!("; {suggestion}");
        }
        output.warning(&printable(&format!("{text} [{}]", lint.code), 1000));
    }
}

fn show(heading: &str, lines: &[String], output: &Output) {
    output.progress(heading);
    for line in lines {
        output.progress(&format!("  {}", printable(line, 1000)));
    }
}

fn data(policy: &Policy) -> String {
    let folders = if policy.volumes().is_empty() { &policy.filesystem.writable } else { policy.volumes() };
    if folders.is_empty() {
        return "keeps no data".into();
    }
    format!("keeps data in {}", Vec::from_iter(folders.iter().map(|it| it.display().to_string())).join(", "))
}

fn memory(policy: &Policy) -> String {
    match (policy.cgroup.memory_bytes, policy.scaling.memory_percent) {
        (None, _) => "has no memory limit".into(),
        (Some(bytes), None) => format!("may use {} of memory", size(bytes)),
        (Some(bytes), Some(percent)) => {
            format!("may use {} of memory, or {percent} % of its node's if that is more", size(bytes))
        }
    }
}

/// Returns a line with the system calls that the profile allows by rules of its own, if it has any.
fn own_calls(policy: &Policy) -> Option<String> {
    let own = policy.seccomp.allow.iter().filter(|rule| rule.origin.set.is_none());
    let names = BTreeSet::from_iter(own.flat_map(|rule| &rule.syscalls).map(|call| call.name()));
    (!names.is_empty()).then(|| format!("has rules of its own for {}", Vec::from_iter(names).join(", ")))
}
