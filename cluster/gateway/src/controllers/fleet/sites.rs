//! What the loss of each whole site would cost: the quorum of a Raft group, or the key of a node elsewhere. Pure.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::agent::Status;
use orama_protocol::gateway::NodeReport;
use orama_protocol::peers::{CustodyStatus, PEERS_MAX};
use orama_protocol::quorum::Quorum;
use orama_protocol::sites::{Placement, SiteReport};
use orama_protocol::states::Keeper;

/// A service and its voters' node ids.
pub type Group = (String, BTreeSet<String>);

pub struct Member<'a> {
    pub report: &'a NodeReport,
    pub gives_shares: bool,
    /// The latest that it reported.
    pub custody: Option<&'a CustodyStatus>,
    pub groups: &'a [Group],
}

/// The Raft groups that a node knows. A member that is cut off has an old view, so it counts only while it is healthy.
pub fn groups(status: &Status) -> Vec<Group> {
    let raft = status.services.iter().filter(|(_, service)| service.healthy && !service.voters.is_empty());
    raft.map(|(name, it)| (name.clone(), it.voters.iter().take(PEERS_MAX).cloned().collect())).collect()
}

pub fn report(members: &[Member<'_>]) -> Vec<SiteReport> {
    let site_of = |it: &Member| Placement::of(&it.report.labels).site_at(it.report.public_ip.parse().ok());
    let by_id: BTreeMap<&str, (String, &Member)> =
        members.iter().map(|it| (it.report.node_id.as_str(), (site_of(it), it))).collect();
    let mut sites: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (id, (site, _)) in &by_id {
        sites.entry(site).or_default().push((*id).to_owned());
    }
    // The sites of those among `ids` that serve now.
    let serving = |ids: Vec<&String>, serves: &dyn Fn(&Member) -> bool| -> Vec<&str> {
        let known = ids.into_iter().filter_map(|id| by_id.get(id.as_str()));
        known.filter(|(_, it)| serves(it)).map(|(site, _)| site.as_str()).collect()
    };
    let (mut groups, mut keys) = (Vec::new(), Vec::new());
    for (service, voters) in BTreeSet::from_iter(members.iter().flat_map(|it| it.groups)) {
        let votes = |it: &Member| it.report.reachable && !it.report.unhealthy_services.contains(service);
        groups.push((service, Quorum::majority_of(voters.len()), serving(voters.iter().collect(), &votes)));
    }
    for (home, member) in by_id.values() {
        let Some(key) = member.custody.filter(|key| key.keeper == Keeper::Guardians) else { continue };
        let holders = key.holders.iter().filter(|holder| !holder.lost).map(|holder| &holder.node_id);
        keys.push((home, usize::from(key.k), serving(holders.collect(), &|it| it.gives_shares)));
    }
    let judge = |(site, ids): (&&str, &Vec<String>)| {
        let falls_short = |needed: usize, at: &[&str]| at.iter().filter(|at| *at != site).count() < needed;
        let stopped = groups.iter().filter(|(_, needed, at)| falls_short(*needed, at));
        let mut why: Vec<String> =
            stopped.map(|(name, ..)| format!("{name:.64} would lose quorum")).collect();
        why.dedup();
        match keys
            .iter()
            .filter(|(home, needed, at)| home.as_str() != *site && falls_short(*needed, at))
            .count()
        {
            0 => {}
            locked => why.push(format!("{locked} of the other nodes could not unlock after a reboot")),
        }
        if sites.len() == 1 {
            why = vec!["it is the only site".to_owned()];
        }
        SiteReport { name: (*site).to_owned(), members: ids.clone(), survives_loss: why.is_empty(), why }
    };
    sites.iter().map(judge).collect()
}

#[cfg(test)]
mod tests {
    use orama_protocol::peers::CustodyHolder;
    use orama_protocol::sites::verdict;

    use super::*;

    /// One node for each letter, which is its site; a capital one is down. The first `voters` vote, and all guard all.
    fn check(sites: &str, voters: usize, expected: &str) {
        let node = |(id, site): (usize, char)| NodeReport {
            node_id: id.to_string(),
            labels: vec![format!("site-{site}")],
            reachable: site.is_lowercase(),
            ..NodeReport::default()
        };
        let nodes: Vec<NodeReport> = sites.chars().enumerate().map(node).collect();
        let holder = |it: &NodeReport| CustodyHolder {
            node_id: it.node_id.clone(),
            wg_ip: String::new(),
            lost: false,
        };
        let key = |own: &NodeReport| CustodyStatus {
            keeper: Keeper::Guardians,
            generation: 1,
            begun: 1,
            k: 3,
            n: sites.len() as u8 - 1,
            holders: nodes.iter().filter(|it| it.node_id != own.node_id).map(holder).collect(),
            state: "settled".into(),
            why: None,
            next_try_seconds: None,
            stale: 0,
        };
        let keys: Vec<CustodyStatus> = nodes.iter().map(key).collect();
        let groups = [("registry".to_owned(), (0..voters).map(|id| id.to_string()).collect())];
        let member =
            |(report, key)| Member { report, gives_shares: false, custody: Some(key), groups: &groups };
        let members = nodes.iter().zip(&keys).map(member);
        let members: Vec<Member> =
            members.map(|it| Member { gives_shares: it.report.reachable, ..it }).collect();
        assert_eq!(verdict(&report(&members)).unwrap(), expected, "{sites}");
    }

    #[test]
    fn the_loss_of_a_site_is_judged_by_voters_and_keys() {
        let not = "sites: the cluster does not survive the loss of";
        check("abcabc", 5, "3 sites: the cluster survives the loss of any one");
        check("aaaaaa", 5, "1 site (a): the cluster does not survive its loss");
        check("aaabcbc", 5, &format!("3 {not} a (registry would lose quorum)"));
        check("abcaaab", 3, &format!("3 {not} a (3 of the other nodes could not unlock after a reboot)"));
        check("abCabcabc", 5, &format!("3 {not} a (registry would lose quorum) or of 1 more"));
        assert_eq!(verdict(&report(&[])), None);
    }
}
