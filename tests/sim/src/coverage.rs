//! How often each fault, operation and recovery path was reached. A campaign fails if a declared one never was.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Fault,
    Operation,
    Recovery,
}

/// Recovery paths that leave no mark on a disk, with a part of the line that a program logs there.
const LOGGED: &[(&str, &str)] = &[
    ("failed reshare", "cannot reshare the volume key"),
    ("resumed enrollment", "is being enrolled; resuming"),
    ("repeated enrollment of an enrolled node", " is already enrolled\""),
    ("hold-down", "held down until"),
    ("gateway steps down", ": stepping down"),
    ("gateway takes the leader lease", "this gateway holds the leader lease"),
    ("restarted loop", "a task failed"),
    ("restarted service", " restarting: "),
    ("reverted profile", "alarm: settings of echo (reverted)"),
    ("member learned from a peer", "a peer presented the owner's signature"),
    ("replica promoted to voter", "from replica to voter"),
    ("replica enters a new epoch", "enters epoch"),
    ("stopped rollout", "no more nodes get release"),
    ("volume key replaced", "the volume key is replaced"),
];

/// The counts of one run or of many. A run in another process hands them over as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts(BTreeMap<Kind, BTreeMap<String, u64>>);

impl Counts {
    fn add(&mut self, kind: Kind, name: &str, count: u64) {
        *self.0.entry(kind).or_default().entry(name.to_owned()).or_default() += count;
    }

    pub fn merge(&mut self, other: &Self) {
        for (kind, names) in &other.0 {
            names.iter().for_each(|(name, count)| self.add(*kind, name, *count));
        }
    }

    pub fn total(&self, kind: Kind) -> u64 {
        self.0.get(&kind).map_or(0, |names| names.values().sum())
    }

    pub fn has_reached(&self, name: &str) -> bool {
        self.0.values().any(|names| names.get(name).is_some_and(|count| *count > 0))
    }

    pub fn never_reached(&self) -> Vec<&str> {
        self.0.values().flatten().filter(|(_, count)| **count == 0).map(|(name, _)| name.as_str()).collect()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, names) in &self.0 {
            let title = match kind {
                Kind::Fault => "faults",
                Kind::Operation => "operations",
                Kind::Recovery => "recovery paths",
            };
            writeln!(f, "{:7} {title}", self.total(*kind))?;
            names.iter().try_for_each(|(name, count)| writeln!(f, "{count:7}   {name}"))?;
        }
        Ok(())
    }
}

#[derive(Clone)]
pub struct Coverage(Rc<RefCell<Counts>>);

impl Default for Coverage {
    fn default() -> Self {
        let coverage = Self(Rc::default());
        coverage.declare(Kind::Recovery, LOGGED.iter().map(|(name, _)| *name));
        coverage
    }
}

impl Coverage {
    /// Names that a campaign must reach.
    pub fn declare<'a>(&self, kind: Kind, names: impl IntoIterator<Item = &'a str>) {
        names.into_iter().for_each(|name| self.0.borrow_mut().add(kind, name, 0));
    }

    pub fn reach(&self, kind: Kind, name: &str) {
        self.0.borrow_mut().add(kind, name, 1);
    }

    pub fn counts(&self) -> Counts {
        self.0.borrow().clone()
    }

    pub(crate) fn read_log(&self, line: &str) {
        for (name, _) in LOGGED.iter().filter(|(_, text)| line.contains(text)) {
            self.reach(Kind::Recovery, name);
        }
    }
}
