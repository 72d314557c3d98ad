//! Alarms that the gateway's controllers raise about the whole cluster. They live in the leader's memory, so each
//! controller evaluates its condition on every round. The fleet report carries them to every view.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use orama_protocol::alarms::NamedAlarm;

#[derive(Default)]
pub struct NamedAlarms(Mutex<BTreeMap<String, NamedAlarm>>);

impl NamedAlarms {
    /// Raises the alarm of this name, or replaces its text without a second notification.
    pub fn set(&self, name: &str, text: &str) {
        let alarm = NamedAlarm::new(name, text);
        if self.standing().insert(name.to_owned(), alarm.clone()).is_none() {
            tracing::error!("ALARM: {}", alarm.text);
        }
    }

    pub fn clear(&self, name: &str) {
        if let Some(alarm) = self.standing().remove(name) {
            tracing::info!("resolved: {}", alarm.text);
        }
    }

    pub fn current(&self) -> Vec<NamedAlarm> {
        self.standing().values().cloned().collect()
    }

    fn standing(&self) -> MutexGuard<'_, BTreeMap<String, NamedAlarm>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
