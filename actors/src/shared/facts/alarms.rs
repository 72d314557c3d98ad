//! The agent's alarms. Each has a name, by which gateways avoid notifying the operator twice. The code that
//! raises an alarm also clears it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use orama_protocol::alarms::{AlarmName, NamedAlarm};

use super::{ALARMS_MAX, LocalNode};
use crate::shared::supervise::lock;

/// The active alarms, oldest first, each with the time at which it expires, if it does.
type ActiveAlarms = Vec<(NamedAlarm, Option<Instant>)>;

/// A handle to the alarms. Any actor may raise one.
#[derive(Clone)]
pub struct AlarmBook(Arc<Inner>);

struct Inner {
    node: LocalNode,
    active: Mutex<ActiveAlarms>,
}

impl AlarmBook {
    pub(super) fn new(node: &LocalNode) -> Self {
        Self(Arc::new(Inner { node: node.clone(), active: Mutex::default() }))
    }

    /// Raises an alarm `agent-HASH`, which stays until the next boot. Raising the same text again has no effect.
    pub fn raise_until_reboot(&self, text: &str) {
        self.put_alarm(NamedAlarm::unnamed(text), None);
    }

    /// Raises the alarm of this name, or replaces its text.
    pub fn raise(&self, name: AlarmName, text: &str) {
        self.put_alarm(NamedAlarm::new(name.as_str(), text), None);
    }

    /// Like [`Self::raise`], but the alarm expires after `lasts` unless it is raised again.
    pub(crate) fn raise_for(&self, name: AlarmName, text: &str, lasts: Duration) {
        self.put_alarm(NamedAlarm::new(name.as_str(), text), orama_runtime::now().checked_add(lasts));
    }

    /// Raises the alarm while there is a problem, and otherwise clears it.
    pub fn raise_or_clear(&self, name: AlarmName, problem: Option<String>) {
        match problem {
            Some(text) => self.raise(name, &text),
            None => self.clear(name),
        }
    }

    pub fn clear(&self, name: AlarmName) {
        self.remove_alarm(name.as_str());
    }

    /// Returns the active alarms, oldest first.
    pub fn active(&self) -> Vec<NamedAlarm> {
        let now = orama_runtime::now();
        self.clear_alarms(|_, until| until.is_some_and(|until| until <= now));
        lock(&self.0.active).iter().map(|(alarm, _)| alarm.clone()).collect()
    }

    pub(super) fn put_alarm(&self, alarm: NamedAlarm, until: Option<Instant>) {
        let mut active = lock(&self.0.active);
        match active.iter().position(|(known, _)| known.name == alarm.name) {
            Some(index) => active[index] = (alarm, until),
            None if active.len() < ALARMS_MAX => {
                tracing::error!("alarm: {}", alarm.text);
                active.push((alarm, until));
            }
            None => {}
        }
        self.publish_alarms(&active);
    }

    pub(super) fn remove_alarm(&self, name: &str) {
        let name = NamedAlarm::new(name, "").name;
        self.clear_alarms(|alarm, _| alarm.name == name);
    }

    fn clear_alarms(&self, is_over: impl Fn(&NamedAlarm, Option<Instant>) -> bool) {
        let mut active = lock(&self.0.active);
        for (alarm, _) in active.extract_if(.., |(alarm, until)| is_over(alarm, *until)) {
            tracing::info!("resolved: {}", alarm.text);
        }
        self.publish_alarms(&active);
    }

    fn publish_alarms(&self, active: &ActiveAlarms) {
        let texts: Vec<String> = active.iter().map(|(alarm, _)| alarm.text.clone()).collect();
        self.0
            .node
            .channel()
            .send_if_modified(|node| std::mem::replace(&mut node.alarms, texts) != node.alarms);
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::alarms::AlarmPrefix;

    use super::*;
    use crate::shared::facts::Facts;

    #[test]
    fn an_alarm_stands_once_under_its_name_until_it_is_cleared_or_expires() {
        let facts = Facts::default();
        facts.set_alarm("clock", "5 s off");
        facts.raise_alarm("header modified");
        facts.raise_alarm("header modified");
        facts.set_alarm("clock", "9 s off");
        facts.set_alarm_for("recovered", "recent", Duration::from_secs(3600));
        facts.set_alarm_for("restarts", "over", Duration::ZERO);
        assert_eq!(facts.alarms.active()[0], NamedAlarm::new("clock", "9 s off"));
        assert_eq!(facts.node.get().alarms, ["9 s off", "header modified", "recent"]);
        facts.clear_alarm("clock");
        facts.clear_alarm("never raised");
        assert_eq!(facts.node.get().alarms, ["header modified", "recent"]);
    }

    #[test]
    fn a_name_from_the_table_is_the_same_alarm_as_its_text() {
        let (facts, quota) = (Facts::default(), || AlarmPrefix::QUOTA.of("shop"));
        facts.set_alarm("quota-shop", "75 %");
        facts.alarms.raise_or_clear(quota(), Some("80 %".into()));
        facts.alarms.raise_for(AlarmName::CLOCK, "over", Duration::ZERO);
        assert_eq!(facts.alarms.active(), [NamedAlarm::new("quota-shop", "80 %")]);
        facts.alarms.raise_or_clear(quota(), None);
        assert!(facts.alarms.active().is_empty());
    }

    #[test]
    fn the_first_alarms_are_kept() {
        let facts = Facts::default();
        (0..=ALARMS_MAX).for_each(|number| facts.raise_alarm(&number.to_string()));
        assert_eq!((facts.alarms.active().len(), facts.alarms.active()[0].text.as_str()), (ALARMS_MAX, "0"));
    }
}
