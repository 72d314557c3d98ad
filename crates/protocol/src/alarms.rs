//! Named alarms, which agents and gateways raise and clear, and the heartbeat for a dead man's switch.
//! An alarm travels as a [`NamedAlarm`], whose name is text, because another release may know other alarms.

mod table;

use std::borrow::Cow;
use std::fmt::Display;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;

/// `POST` sets the heartbeat URL, `GET` shows its state; `/remove` below it removes it.
pub const HEARTBEAT_PATH: &str = "/v1/alarms/heartbeat";

/// The alarm of a node whose data volume may not open after a reboot.
pub const DISK_DAMAGED_ALARM: &str = "disk-damaged";

/// Longest name of an alarm, characters.
pub const NAME_LIMIT_CHARS: usize = 64;
/// Longest text of an alarm, characters.
pub const TEXT_LIMIT_CHARS: usize = 1000;

/// The name under which an alarm is raised and cleared. Only the table's constants and [`AlarmPrefix::of`] make one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AlarmName(Cow<'static, str>);

impl AlarmName {
    const fn new(name: &'static str) -> Self {
        assert!(!has_placeholder(name), "a name with a placeholder is an AlarmPrefix");
        Self(Cow::Borrowed(name))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A kind of alarm that stands once for each subject, such as a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmPrefix(&'static str);

impl AlarmPrefix {
    const fn new(name: &'static str) -> Self {
        assert!(has_placeholder(name), "a name without a placeholder is an AlarmName");
        Self(name)
    }

    /// The prefix without its hyphen, such as `quota`.
    pub fn as_str(self) -> &'static str {
        self.0.trim_end_matches(|c: char| !c.is_ascii_lowercase())
    }

    pub fn of(self, subject: impl Display) -> AlarmName {
        AlarmName(Cow::Owned(format!("{}-{subject}", self.as_str())))
    }

    /// Returns the subject of the alarm with this name, if it is of this kind.
    pub fn subject(self, name: &str) -> Option<&str> {
        name.strip_prefix(self.as_str())?.strip_prefix('-')
    }
}

const fn has_placeholder(name: &str) -> bool {
    name.as_bytes()[name.len() - 1].is_ascii_uppercase()
}

/// One row of the table of alarms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmInfo {
    /// The name, with an uppercase placeholder if it has a subject, such as `quota-SERVICE`.
    pub name: &'static str,
    /// One sentence.
    pub cause: &'static str,
    /// Completes the sentence "It clears when".
    pub clears: &'static str,
    /// Commands are in backticks, and their uppercase words are placeholders.
    pub next_step: &'static str,
    /// The path of a page of the manual from the repository's root, with an optional anchor.
    pub runbook: &'static str,
}

impl AlarmInfo {
    /// Returns `None` for an alarm that only another release knows. A whole name counts before a prefix, so that
    /// `recovery-file` is not taken for `recovery-SERVICE`.
    pub fn of(name: &str) -> Option<&'static Self> {
        let whole = Self::ALL.iter().find(|info| info.name == name);
        whole.or_else(|| Self::ALL.iter().find(|info| info.subject(name).is_some()))
    }

    fn subject<'a>(&self, name: &'a str) -> Option<&'a str> {
        if has_placeholder(self.name) { AlarmPrefix(self.name).subject(name) } else { None }
    }
}

/// Returns the next step for the alarm with this name, with its subject in place of the placeholder.
pub(crate) fn next_step(name: &str) -> String {
    let name = NamedAlarm::new(name, "").name;
    let Some(info) = AlarmInfo::of(&name) else {
        return "`orama status` shows this alarm until its cause is gone".into();
    };
    let placeholder = info.subject(info.name);
    // A node chose the name, and must not add an option to a suggested command.
    match placeholder.zip(info.subject(&name).filter(|it| it.starts_with(char::is_alphanumeric))) {
        Some((placeholder, subject)) => {
            let parts = placeholder.split('.').zip(subject.splitn(placeholder.split('.').count(), '.'));
            parts.fold(info.next_step.into(), |step: String, (placeholder, part)| {
                step.replace(placeholder, part)
            })
        }
        None => info.next_step.into(),
    }
}

/// Returns the words that name an alarm and its runbook. An unknown alarm gets the index of the runbooks.
pub fn runbook_hint(name: &str) -> String {
    let name = NamedAlarm::new(name, "").name;
    let runbook = AlarmInfo::of(&name).map_or("docs/runbooks/README.md", |info| info.runbook);
    format!("see {runbook} (alarm {name})")
}

/// A problem that needs an operator. It is notified once under its name, however its text changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NamedAlarm {
    /// A stable identifier, such as `quota-rqlite`.
    pub name: String,
    /// The cause and the next step.
    pub text: String,
}

impl NamedAlarm {
    /// Makes the name usable as a metric label, and the text one bounded line.
    pub fn new(name: &str, text: &str) -> Self {
        let in_name = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
        Self { name: name.chars().take(NAME_LIMIT_CHARS).map(in_name).collect(), text: one_line(text) }
    }

    /// An alarm that is identified by its text.
    pub fn unnamed(text: &str) -> Self {
        // FNV-1a: the name is stored, so it must be the same in every release.
        let hash = text
            .bytes()
            .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Self::new(AlarmPrefix::AGENT.of(format!("{hash:08x}")).as_str(), text)
    }
}

/// At most [`TEXT_LIMIT_CHARS`] characters, with spaces for control characters.
pub fn one_line(text: &str) -> String {
    text.chars().take(TEXT_LIMIT_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NewHeartbeat {
    /// An `https://` or `http://` URL, including any secret.
    pub url: Redacted,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeartbeatStatus {
    /// The host of the URL, the rest of which is secret. Null: no heartbeat is configured.
    pub host: Option<String>,
    /// RFC 3339, UTC: when the leading gateway last delivered a heartbeat.
    pub last_sent: Option<String>,
    /// Why the last heartbeat was withheld or not delivered.
    pub problem: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::states::AlarmKind;

    #[test]
    fn every_name_finds_its_own_row() {
        for info in AlarmInfo::ALL {
            let name = info.name.replace(char::is_uppercase, "x");
            assert_eq!(AlarmInfo::of(&name), Some(info));
            assert_eq!(NamedAlarm::new(&name, "").name, name);
            assert!(info.cause.starts_with(|c: char| c != ' ') && info.cause.ends_with('.'), "{info:?}");
        }
        for kind in AlarmKind::KNOWN {
            assert!(AlarmInfo::of(kind.as_str()).is_some(), "{}", kind.as_str());
        }
    }

    #[test]
    fn names_keep_their_released_forms() {
        for (name, expected) in [
            (AlarmName::DISK_DAMAGED, DISK_DAMAGED_ALARM),
            (AlarmPrefix::QUOTA.of("ipfs-cluster"), "quota-ipfs-cluster"),
            (AlarmPrefix::SET_ASIDE.of(7), "set-aside-7"),
            (AlarmPrefix::TASK.of("shop.migrate"), "task-shop.migrate"),
        ] {
            assert_eq!(name.as_str(), expected);
        }
        assert_eq!(AlarmPrefix::FORK.subject("fork-my-db"), Some("my-db"));
        assert_eq!(AlarmPrefix::HOME.subject("homes"), None);
    }

    #[test]
    fn a_step_has_the_subject_unless_it_would_be_an_option() {
        assert_eq!(next_step("declaration-shop"), "run `orama service remove shop`");
        assert!(next_step("task-shop.migrate").contains("`orama task list shop`"));
        assert_eq!(next_step("declaration---yes"), "run `orama service remove SERVICE`");
    }

    #[test]
    fn an_alarm_of_another_release_is_shown_with_the_index_of_the_runbooks() {
        assert_eq!(runbook_hint("quota-ipfs"), "see docs/runbooks/disk-full.md#full (alarm quota-ipfs)");
        assert_eq!(runbook_hint("new`one\n"), "see docs/runbooks/README.md (alarm new_one_)");
        assert!(next_step("").contains("orama status"));
    }

    #[test]
    fn a_name_is_a_label_and_a_text_is_one_bounded_line() {
        let alarm = NamedAlarm::new("a\"b c\n", &format!("x\n\u{1b}[2J{}", "é".repeat(5000)));
        assert_eq!(alarm.name, "a_b_c_");
        assert!(alarm.text.starts_with("x  [2J") && alarm.text.chars().count() == TEXT_LIMIT_CHARS);
    }

    #[test]
    fn the_name_of_an_unnamed_alarm_never_changes() {
        assert_eq!(NamedAlarm::unnamed("a").name, "agent-e40c292c");
    }
}
