//! Decides which node serves each service that uses unshared data. Pure. The first rule that applies counts:
//!
//! 1. The owner has recorded a home, or the settings leave one node for a service without data: that one.
//! 2. This node has a choice: it stays, even if its node is gone. For a service without data, the node must have seen
//!    all settings since.
//! 3. The control plane has a choice: that one.
//! 4. Nobody has one: the node of the data that the service uses, or else the first. For a service with data,
//!    no other node may know or propose another.

use std::collections::BTreeMap;

use super::view::{Spread, View};
use crate::shared::facts::placement::{Holder, ServingNodes};

/// The records of the nodes that have answered.
#[derive(Default)]
pub(super) struct Replies {
    pub witnesses: Vec<ServingNodes>,
    pub others: Vec<ServingNodes>,
}

pub(super) struct Decision {
    pub record: ServingNodes,
    /// It is false if a service has to wait for the replies of more nodes.
    pub is_complete: bool,
}

/// Whether the node may have missed settings that chose a node, and were replaced by later ones. A new node has
/// missed the first settings too, which may have turned off a service that has a home.
fn has_missed_settings(record: &ServingNodes, view: &View) -> bool {
    let is_new = record.revision == 0 && record.services.is_empty();
    record.revision.saturating_add(u64::from(!is_new)) < view.revision
}

/// Whether this node may make `home` the service's first one: every other node has answered, and none knows or proposes
/// another. A majority would not show that, since it may consist of new nodes, and a node that has missed a promotion
/// takes the wrong nodes for the control plane. Fewer answers are enough if one of them already uses that home.
fn is_unopposed(service: &str, home: &Holder, view: &View, replies: &Replies) -> bool {
    let all = || replies.witnesses.iter().chain(&replies.others);
    let agrees = |reply: &ServingNodes| {
        let mut named = [&reply.services, &reply.proposed].into_iter().filter_map(|it| it.get(service));
        reply.revision <= view.revision && named.all(|it| it == home)
    };
    let is_in_use = all().any(|reply| reply.services.contains_key(service));
    all().all(agrees) && (is_in_use || all().count() == view.witnesses.len() + view.others.len())
}

/// Returns the record with the first homes that this node would choose. It publishes them before it asks, so of two
/// nodes that would choose differently at the same time, at least one sees the other's proposal.
pub(super) fn with_proposals(record: &ServingNodes, view: &View) -> ServingNodes {
    let propose = |(name, spread): (&String, &Spread)| {
        let is_open = spread.has_own_data && !spread.is_per_node && known(name, record, view).is_none();
        Some((name.clone(), first(spread, &record.services).filter(|_| is_open)?.clone()))
    };
    ServingNodes { proposed: view.services.iter().filter_map(propose).collect(), ..record.clone() }
}

/// Applies the first two rules.
pub(super) fn known<'a>(service: &str, record: &'a ServingNodes, view: &'a View) -> Option<&'a Holder> {
    let spread = Some(&view.services[service]).filter(|spread| !spread.is_per_node)?;
    let kept =
        record.services.get(service).filter(|_| spread.has_own_data || !has_missed_settings(record, view));
    spread.chosen.as_ref().or(kept)
}

/// Returns the new record. `record` must come from [`with_proposals`].
pub(super) fn decide(record: &ServingNodes, view: &View, replies: &Replies) -> Decision {
    // A witness with later settings knows a placement that this node does not.
    let mut records =
        Vec::from_iter(replies.witnesses.iter().filter(|reply| reply.revision <= view.revision));
    records.push(record);
    let has_majority = 2 * records.len() > view.witnesses.len() + 1;
    // A service that a rollback has taken away returns to its data with the next update.
    let mut services = record.services.clone();
    services.retain(|name, _| !view.services.contains_key(name));
    let mut undecided = Vec::new();
    // A service comes before those that follow it.
    let mut spreads = Vec::from_iter(&view.services);
    spreads.sort_by_key(|(_, spread)| spread.follows.len());
    for (name, spread) in spreads.into_iter().filter(|(_, spread)| !spread.is_per_node && !spread.is_leaving)
    {
        let needs_none = spread.candidates.is_empty() || spread.is_interchangeable;
        // A service that is away while the owner chooses its data returns to that data.
        if spread.is_interchangeable && spread.follows.iter().any(|it| view.services[it].chosen.is_some()) {
            continue;
        }
        let holder = match known(name, record, view) {
            Some(holder) => Some(holder),
            None if needs_none && !has_missed_settings(record, view) => None,
            None if !has_majority => {
                let record = ServingNodes { proposed: BTreeMap::new(), ..record.clone() };
                return Decision { record, is_complete: false };
            }
            None if needs_none => reported(name, &records),
            None => {
                let is_free = |home: &&Holder| match spread.has_own_data {
                    true => {
                        record.proposed.get(name) == Some(home) && is_unopposed(name, home, view, replies)
                    }
                    false => spread.follows.iter().all(|owner| !undecided.contains(&owner)),
                };
                let holder = reported(name, &records).or_else(|| first(spread, &services).filter(is_free));
                undecided.extend(holder.is_none().then_some(name));
                holder
            }
        };
        let entry = holder.map(|holder| (name.clone(), holder.clone()));
        services.extend(entry);
    }
    let record =
        ServingNodes { revision: view.revision.max(record.revision), services, proposed: BTreeMap::new() };
    Decision { record, is_complete: undecided.is_empty() }
}

/// Returns the most common choice among the records with the latest settings.
fn reported<'a>(service: &str, records: &[&'a ServingNodes]) -> Option<&'a Holder> {
    let votes =
        Vec::from_iter(records.iter().filter_map(|it| Some((it.revision, it.services.get(service)?))));
    let count = |vote: &(u64, &Holder)| votes.iter().filter(|other| *other == vote).count();
    // Of equal votes the last is taken, so the reversal prefers the first witness.
    votes.iter().rev().max_by_key(|vote| (vote.0, count(vote))).map(|(_, holder)| *holder)
}

fn first<'a>(spread: &'a Spread, decided: &BTreeMap<String, Holder>) -> Option<&'a Holder> {
    let has_data = |node: &&Holder| spread.follows.iter().any(|owner| decided.get(owner) == Some(node));
    spread.candidates.iter().find(has_data).or(spread.candidates.first())
}

/// Returns the node that takes the service's connections.
pub(super) fn destination<'a>(service: &str, record: &'a ServingNodes, view: &'a View) -> Option<&'a Holder> {
    known(service, record, view).filter(|holder| view.services[service].candidates.contains(holder))
}

/// Returns that node's id for each service whose instances are not interchangeable.
pub(super) fn destinations(record: &ServingNodes, view: &View) -> BTreeMap<String, Option<String>> {
    let bound = view.services.iter().filter(|(_, spread)| !spread.is_interchangeable);
    let node_id = |name: &str| destination(name, record, view).map(|holder| holder.node_id.clone());
    bound.map(|(name, _)| (name.clone(), node_id(name))).collect()
}
