//! The smallest addition to a profile that would allow what a service was seen to do, as TOML to append, with the
//! evidence as comments. Arguments become conditions where they tell calls apart; paths never do.

mod general;

use std::collections::BTreeMap;
use std::fmt::Write;

use syscalls::x86_64::Sysno;

use crate::call::classes::{Class, danger};
use crate::call::{Call, INT, Shape, table, telling};
use crate::verdict::Verdict;
use crate::{Policy, Rule, Sets};
pub use general::patch_with_sets;

/// A call that was seen, and how often.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observed {
    pub call: Call,
    pub count: u64,
}

/// Different calls shown as evidence for one rule.
const EXAMPLES: usize = 3;
/// A set is worth a mention when it would allow at least this many of the missing calls, or all it has.
const SET_WORTH: usize = 2;

/// Most values that one rule lists, and most characters of what it says of them.
const MAX_VALUES: usize = 32;
const SHOWN_WHY: usize = 300;

/// Begins the `why` of a rule that nobody has explained yet; `check` warns of it.
pub(crate) const UNEXPLAINED: &str = "learned:";

/// TOML to append to the profile, with the evidence as comments; empty when the profile allows all of it.
pub fn patch(policy: &Policy, calls: &[Observed]) -> String {
    let missing: Vec<&Observed> = calls
        .iter()
        .filter(|seen| matches!(policy.seccomp.judge(&seen.call), Verdict::Refused { .. } | Verdict::Foreign))
        .collect();
    let mut text = String::new();
    if missing.is_empty() {
        return text;
    }
    sets_hint(&mut text, &missing);
    let (plain, shaped, other) = sort(&missing);
    for (class, by_call) in plain {
        let names: Vec<String> = by_call.keys().map(|call| format!("{:?}", call.name())).collect();
        for seen in by_call.values() {
            evidence(&mut text, seen);
        }
        let why = format!("{UNEXPLAINED} to {}", class.title());
        rule(&mut text, &names.join(", "), None, &why);
    }
    for Family { call, arguments, seen } in families(shaped) {
        for seen in &seen {
            evidence(&mut text, seen);
        }
        let ways: Vec<String> = seen.iter().map(|seen| purpose(&seen[0].call, call)).collect();
        let why = format!("{UNEXPLAINED} {call} with {}", ways.join(" or "));
        let why: String = why.chars().take(SHOWN_WHY).collect();
        rule(&mut text, &format!("{:?}", call.name()), Some(&conditions(call, &arguments)), &why);
    }
    for (reason, seen) in other {
        evidence(&mut text, &seen);
        text.push_str(&reason);
        text.push('\n');
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

/// Shapes of one call that differ in one argument at most: one rule, which lists that argument's values.
struct Family<'a> {
    call: Sysno,
    /// Index and values.
    arguments: Vec<(u8, Vec<u64>)>,
    seen: Vec<Vec<&'a Observed>>,
}

impl Family<'_> {
    /// Takes the shape's values in when no more than one argument has several then.
    fn takes(&mut self, call: Sysno, shape: &Shape) -> bool {
        let pairs = || self.arguments.iter().zip(&shape.arguments);
        let differing = |((_, values), (_, value)): &(&(u8, Vec<u64>), &(u8, u64))| *values != [*value];
        if call != self.call || self.seen.len() >= MAX_VALUES || pairs().filter(differing).count() > 1 {
            return false;
        }
        for ((_, values), (_, value)) in self.arguments.iter_mut().zip(&shape.arguments) {
            if !values.contains(value) {
                values.push(*value);
            }
        }
        true
    }
}

fn families(shaped: Shaped<'_>) -> Vec<Family<'_>> {
    let mut families: Vec<Family<'_>> = Vec::new();
    for (shape, seen) in shaped {
        let Some(call) = seen[0].call.sysno() else { continue };
        match families.iter_mut().find_map(|family| family.takes(call, &shape).then_some(family)) {
            Some(family) => family.seen.push(seen),
            None => {
                let arguments = shape.arguments.iter().map(|(index, value)| (*index, vec![*value]));
                families.push(Family { call, arguments: arguments.collect(), seen: vec![seen] });
            }
        }
    }
    families
}

type Plain<'a> = BTreeMap<Class, BTreeMap<Sysno, Vec<&'a Observed>>>;
type Shaped<'a> = BTreeMap<Shape, Vec<&'a Observed>>;
/// What no rule is written for, by the comment that says why.
type Unwritten<'a> = BTreeMap<String, Vec<&'a Observed>>;

fn sort<'a>(missing: &[&'a Observed]) -> (Plain<'a>, Shaped<'a>, Unwritten<'a>) {
    let (mut plain, mut shaped, mut other) = (Plain::new(), Shaped::new(), Unwritten::new());
    for seen in missing {
        let Some(call) = seen.call.sysno() else {
            let reason = "# No rule can allow this: it is no system call of x86-64, and the sandbox ends who makes it.\n";
            other.entry(reason.to_owned()).or_default().push(seen);
            continue;
        };
        if seen.call.makes_namespace() {
            let reason = "# No rule can allow this: namespaces are the sandbox's to make.\n";
            other.entry(reason.to_owned()).or_default().push(seen);
        } else if let Some(danger) = danger(call) {
            other.entry(dangerous(call, danger)).or_default().push(seen);
        } else if telling(call).is_empty() {
            plain.entry(Class::of(call)).or_default().entry(call).or_default().push(seen);
        } else {
            shaped.entry(seen.call.shape()).or_default().push(seen);
        }
    }
    (plain, shaped, other)
}

/// Nobody should get such a rule by pasting.
fn dangerous(call: Sysno, danger: &str) -> String {
    // Databases that are denied io_uring try the older interface next, which no recording has seen.
    let fallback = if call == Sysno::io_uring_setup { ", \"io_setup\"" } else { "" };
    format!(
        "# No rule is written for {call}: it {danger}.\n\
         # If the service lives without it, let it fail quietly:\n\
         #   [[seccomp.deny]]\n\
         #   syscalls = [\"{call}\"{fallback}]\n\
         #   errno = \"ENOSYS\"\n\
         #   why = \"…\"\n"
    )
}

fn evidence(text: &mut String, seen: &[&Observed]) {
    let mut by_text: BTreeMap<String, u64> = BTreeMap::new();
    for one in seen {
        let count = by_text.entry(one.call.describe()).or_default();
        *count = count.saturating_add(one.count);
    }
    let mut examples: Vec<(String, u64)> = by_text.into_iter().collect();
    examples.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    for (call, count) in examples.iter().take(EXAMPLES) {
        let _never_fails = writeln!(text, "# {count} × {call}");
    }
    if let Some(more @ 1..) = examples.len().checked_sub(EXAMPLES) {
        let _never_fails = writeln!(text, "#   and {more} more with other arguments");
    }
}

fn rule(text: &mut String, names: &str, arguments: Option<&str>, why: &str) {
    let _never_fails = writeln!(text, "[[seccomp.allow]]\nsyscalls = [{names}]");
    if let Some(arguments) = arguments {
        let _never_fails = writeln!(text, "arguments = [{arguments}]");
    }
    let _never_fails = writeln!(text, "why = {why:?}\n");
}

/// The inside of `arguments = […]`.
fn conditions(call: Sysno, arguments: &[(u8, Vec<u64>)]) -> String {
    let masks = telling(call).iter().map(|(_, mask)| *mask);
    let one = |((index, values), mask): (&(u8, Vec<u64>), u64)| {
        let names =
            table::arguments(call).get(usize::from(*index)).and_then(|argument| match argument.kind {
                table::Kind::Named(names) => Some(names),
                _ => None,
            });
        let quoted = |value: u64| {
            // Zero is the absence of bits, which has no name worth quoting in a masked comparison.
            let shown = names.filter(|_| mask == INT || value != 0).map(|names| names.show(value));
            match shown
                .filter(|shown| !shown.contains("0x") && !shown.starts_with(|c: char| c.is_ascii_digit()))
            {
                Some(name) => format!("{name:?}"),
                None if value < 4096 => value.to_string(),
                None => format!("{value:#x}"),
            }
        };
        let value = match values.as_slice() {
            [one] => quoted(*one),
            several => {
                format!("[{}]", several.iter().map(|value| quoted(*value)).collect::<Vec<_>>().join(", "))
            }
        };
        if mask == INT {
            format!("{{ index = {index}, value = {value} }}")
        } else {
            let mask = mask_text(call, mask);
            format!("{{ index = {index}, op = \"masked_eq\", mask = {mask}, value = {value} }}")
        }
    };
    arguments.iter().zip(masks).map(one).collect::<Vec<_>>().join(", ")
}

/// The mask of a telling argument, with names where they say more than the number.
fn mask_text(call: Sysno, mask: u64) -> String {
    match call {
        Sysno::clone => "\"CLONE_THREAD|CLONE_NEW_ANY\"".to_owned(),
        Sysno::mmap | Sysno::mprotect | Sysno::pkey_mprotect => "\"PROT_WRITE|PROT_EXEC\"".to_owned(),
        _ => format!("{mask:#x}"),
    }
}

/// The telling arguments of the call, as a reader would say them.
fn purpose(seen: &Call, call: Sysno) -> String {
    let shown: Vec<String> =
        telling(call).iter().map(|(index, _)| seen.show(call, usize::from(*index))).collect();
    shown.join(", ")
}

fn allows(rules: &[Rule], seen: &Call) -> bool {
    let Some(call) = seen.sysno() else { return false };
    rules.iter().any(|rule| {
        rule.syscalls.contains(&call) && rule.conditions_of(call).iter().all(|it| it.holds(&seen.args))
    })
}

/// Names the sets that would allow much of it: shorter to read than rules, and kept up with the runtimes.
fn sets_hint(text: &mut String, missing: &[&Observed]) {
    let sets = Sets::builtin();
    for name in sets.names() {
        let Some(Ok(rules)) = sets.get(name) else { continue };
        let covered: std::collections::BTreeSet<Shape> =
            missing.iter().filter(|seen| allows(rules, &seen.call)).map(|seen| seen.call.shape()).collect();
        let calls: usize = rules.iter().map(|rule| rule.syscalls.len()).sum();
        if covered.len() >= SET_WORTH.min(calls) {
            let _never_fails =
                writeln!(text, "# The set `{name}` would allow {} of the calls below.", covered.len());
        }
    }
    if !text.is_empty() {
        text.push_str(
            "# Add a set to `sets` in [seccomp] and learn again, and fewer rules are left to explain.\n\n",
        );
    }
}

#[cfg(test)]
#[path = "patch/tests.rs"]
mod tests;
