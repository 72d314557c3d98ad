//! What the last visit to each node showed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use orama_protocol::peers::CustodyStatus;

use crate::node::Node;

/// What the last visit of a node showed.
#[derive(Clone, Debug)]
pub enum Seen {
    Shown { revision: u64, custody: Option<CustodyStatus> },
    Silent(String),
}

/// The last visit of each node, in memory: after a restart everybody is visited anew.
#[derive(Default)]
pub struct Visits(Mutex<BTreeMap<String, Seen>>);

impl Visits {
    pub fn all(&self) -> BTreeMap<String, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn of(&self, node_id: &str) -> Option<Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(node_id).cloned()
    }

    /// Replaces and gives the one before.
    pub fn record(&self, node_id: &str, seen: Seen) -> Option<Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(node_id.to_owned(), seen)
    }

    pub fn keep_only(&self, nodes: &[Node]) {
        let known: BTreeSet<&str> = nodes.iter().map(|node| node.node_id.as_str()).collect();
        let mut visits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        visits.retain(|node_id, _| known.contains(node_id.as_str()));
    }
}
