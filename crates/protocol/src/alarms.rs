//! Named alarms, which agents and gateways raise and clear, and the heartbeat for a dead man's switch.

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

    /// An alarm that is identified by its text, as all alarms of older agents are.
    pub fn unnamed(text: &str) -> Self {
        // FNV-1a: the name is stored, so it must be the same in every release.
        let hash = text
            .bytes()
            .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Self::new(&format!("agent-{hash:08x}"), text)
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
