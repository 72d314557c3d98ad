//! The order in which services start and stop, as pure functions over names, `after` lists and states.

use std::collections::{BTreeMap, BTreeSet};

/// A service in the dependency graph: its name and the services that it starts after.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    pub after: Vec<String>,
}

/// Returns the services that have not been told to start and whose dependencies have all settled. A
/// dependency that is missing from `settled` (its profile was rejected, or this image lacks it) is not waited
/// for.
pub(crate) fn may_start(
    order: &[Node],
    requested: &BTreeSet<String>,
    settled: &BTreeMap<String, bool>,
) -> Vec<String> {
    order
        .iter()
        .filter(|node| !requested.contains(&node.name))
        .filter(|node| node.after.iter().all(|name| settled.get(name).copied().unwrap_or(true)))
        .map(|node| node.name.clone())
        .collect()
}

/// Returns the groups in which services stop: the groups in order, and each group's services in parallel.
/// This reverses the start, so no service stops before those that start after it.
pub(crate) fn stop_groups(order: &[Node]) -> Vec<Vec<String>> {
    let mut left: Vec<&Node> = order.iter().collect();
    let mut groups = Vec::new();
    while !left.is_empty() {
        let needed: BTreeSet<&String> = left.iter().flat_map(|node| &node.after).collect();
        let (stay, go): (Vec<&Node>, Vec<&Node>) =
            left.iter().copied().partition(|node| needed.contains(&node.name));
        if go.is_empty() {
            // Loaded profiles cannot form a cycle. If there is one anyway, stop the rest together.
            groups.push(stay.iter().map(|node| node.name.clone()).collect());
            return groups;
        }
        groups.push(go.iter().map(|node| node.name.clone()).collect());
        left = stay;
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, after: &[&str]) -> Node {
        Node { name: name.into(), after: after.iter().map(ToString::to_string).collect() }
    }

    #[test]
    fn waits_for_predecessors_and_for_nothing_else() {
        let order = [node("rqlite", &[]), node("olric", &[]), node("gateway", &["rqlite", "olric", "gone"])];
        let mut requested = BTreeSet::new();
        let mut settled: BTreeMap<_, _> = order.iter().map(|node| (node.name.clone(), false)).collect();
        assert_eq!(may_start(&order, &requested, &settled), ["rqlite", "olric"]);
        requested.extend(["rqlite".to_owned(), "olric".to_owned()]);
        settled.insert("rqlite".into(), true);
        assert!(may_start(&order, &requested, &settled).is_empty());
        settled.insert("olric".into(), true);
        assert_eq!(may_start(&order, &requested, &settled), ["gateway"]);
    }

    #[test]
    fn stops_in_reverse() {
        let order = [node("a", &[]), node("b", &["a"]), node("c", &["a"]), node("d", &["b", "c"])];
        assert_eq!(stop_groups(&order), [vec!["d"], vec!["b", "c"], vec!["a"]]);
        assert_eq!(stop_groups(&[]), Vec::<Vec<String>>::new());
        let cycle = [node("a", &["b"]), node("b", &["a"])];
        assert_eq!(stop_groups(&cycle), [["a", "b"]]);
    }
}
