//! Whether every Raft group keeps its quorum through a disruption. Pure.
//!
//! * Three or more voters: a majority must stay healthy.
//! * One or two: quorum cannot be kept, so they may go one at a time.
//! * No voter is healthy, as after a bad release: a majority of the machines must stay up, so that a fix can roll out.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::agent::{ServiceState, ServiceStatus};
use orama_protocol::peers::{PEERS_MAX, VOTERS};
use orama_protocol::quorum::Quorum;
use orama_protocol::states::NodePhase;

use super::lease::{Disruption, Progress};
use super::member::Member;
use crate::registry::Role;

/// The shipped services that use Raft, for agents that report no voters.
pub const REPLICATED: [&str; 2] = ["registry", "rqlite"];
/// Nodes named in one refusal.
const NAMED: usize = 3;

type Members = BTreeMap<String, Member>;

struct Group<'a> {
    service: &'a str,
    /// The voters; or all nodes that may be one, and then each that is down counts as one.
    nodes: BTreeSet<&'a str>,
    voters: usize,
}

enum Standing {
    Healthy,
    /// The machine is up, and the service is meant to run.
    Unhealthy,
    /// It was sent down and is expected back.
    Away(&'static str),
    Down(&'static str),
}

/// Whether the service is a Raft group. One of a user's shows that only while it reports voters.
pub fn is_raft(name: &str, service: &ServiceStatus) -> bool {
    REPLICATED.contains(&name) || !service.voters.is_empty()
}

/// The error names the first group that would lose quorum. Only members that `may_run` a service describe its group: a
/// worker could invent one that forbids every reboot, or hide the real voters.
pub fn check(
    members: &Members,
    may_run: impl Fn(&Member, &str) -> bool,
    is_replicated: bool,
    target: &Member,
    disruption: &Disruption,
) -> Result<(), String> {
    let mut services = BTreeSet::from(REPLICATED);
    for (member, status) in members.values().filter_map(|member| Some((member, member.status()?))) {
        let with_voters = status.services.iter().filter(|(_, service)| !service.voters.is_empty());
        services.extend(with_voters.map(|(name, _)| name.as_str()).filter(|name| may_run(member, name)));
    }
    services.retain(|service| disruption.affects(service) && may_vote(target, service));
    let of = |service| groups(members, |member| may_run(member, service), is_replicated, service);
    let mut groups = services.into_iter().flat_map(of);
    groups.try_for_each(|group| group.check(members, &target.node.node_id, disruption))
}

fn service_of<'a>(member: &'a Member, service: &str) -> Option<&'a ServiceStatus> {
    member.status()?.services.get(service)
}

/// A process that is not ready may still vote, and so may one on a node that is merely slow to answer.
fn may_vote(member: &Member, service: &str) -> bool {
    use ServiceState::{Running, Starting, Stopping, Unknown};
    member.status().is_none()
        || service_of(member, service)
            .is_some_and(|it| matches!(it.state, Starting | Running | Stopping | Unknown))
}

/// Usually one. While the voters change, each view of them must keep its quorum.
fn groups<'a>(
    members: &'a Members,
    is_assigned: impl Fn(&Member) -> bool,
    is_replicated: bool,
    service: &'a str,
) -> Vec<Group<'a>> {
    let assigned = || members.values().filter(|it| is_assigned(it));
    let all: Vec<&ServiceStatus> = assigned().filter_map(|it| service_of(it, service)).collect();
    let mut reports: Vec<&ServiceStatus> = all.iter().copied().filter(|it| !it.voters.is_empty()).collect();
    if reports.iter().any(|report| report.healthy) {
        reports.retain(|report| report.healthy);
    }
    if !reports.is_empty() {
        // A former member counts until one report shows that it was removed.
        let counts =
            |id: &&String| members.contains_key(*id) || reports.iter().all(|it| it.voters.contains(id));
        let view = |report: &&'a ServiceStatus| -> BTreeSet<&'a str> {
            report.voters.iter().take(PEERS_MAX).filter(counts).map(String::as_str).collect()
        };
        let views: BTreeSet<_> = reports.iter().map(view).collect();
        return views.into_iter().map(|nodes| Group { service, voters: nodes.len(), nodes }).collect();
    }
    if !is_replicated || all.is_empty() {
        return vec![];
    }
    let may_run_it = |member: &&Member| {
        let lacks_it = member.status().is_some_and(|status| {
            matches!(status.phase, NodePhase::Running | NodePhase::Degraded)
                && !status.services.contains_key(service)
        });
        member.node.role == Role::Agent && member.node.confirmed_at.is_some() && !lacks_it
    };
    let nodes: BTreeSet<&str> = assigned().filter(may_run_it).map(|it| &*it.node.node_id).collect();
    vec![Group { service, voters: nodes.len().min(VOTERS), nodes }]
}

fn standing(member: Option<&Member>, service: &str) -> Standing {
    let Some(member) = member else { return Standing::Down("no longer a member") };
    if member.is_leaving {
        return Standing::Down("leaving");
    }
    if let Some(outage) = member.going(service) {
        return if outage.stays_off { Standing::Down(outage.doing) } else { Standing::Away(outage.doing) };
    }
    let Some(status) = member.status() else { return Standing::Down("unreachable") };
    match status.services.get(service) {
        Some(it) if it.healthy => Standing::Healthy,
        _ if member.lease(service, Progress::Returning).is_some() => Standing::Away("still coming back"),
        _ if status.is_locked() => Standing::Down("locked"),
        Some(it) if !matches!(it.state, ServiceState::Stopped | ServiceState::Stopping) => {
            Standing::Unhealthy
        }
        Some(_) | None => Standing::Down("not running it"),
    }
}

impl Group<'_> {
    fn check(&self, members: &Members, target: &str, disruption: &Disruption) -> Result<(), String> {
        let Self { service, nodes, voters } = self;
        if !nodes.contains(target) {
            return Ok(());
        }
        let is_healthy =
            |id: &&str| members.get(*id).and_then(|it| service_of(it, service)).is_some_and(|it| it.healthy);
        let (is_serving, is_leave) = (nodes.iter().any(is_healthy), *disruption == Disruption::Leave);
        let is_small = *voters <= 2 && !is_leave;
        let missing = |id: &&str| {
            let why = match standing(members.get(*id), service) {
                Standing::Healthy => None,
                Standing::Away(why) => Some(why),
                Standing::Down(why) => (!is_small).then_some(why),
                Standing::Unhealthy => (!is_small && is_serving).then_some("unhealthy"),
            };
            why.map(|why| format!("{:.64} is {why}", id.replace(char::is_control, " ")))
        };
        let mut missing: Vec<String> = nodes.iter().filter(|id| **id != target).filter_map(missing).collect();
        let (left, of) = (voters.saturating_sub(missing.len() + 1), voters - usize::from(is_leave));
        let needed = Quorum::majority_of(of);
        if missing.is_empty() || left >= needed {
            return Ok(());
        }
        if missing.len() > NAMED {
            let more = missing.split_off(NAMED).len();
            missing.push(format!("{more} more"));
        }
        let missing = missing.join(", ");
        Err(match is_small {
            true => format!("both voters of {service} would be down at once ({missing})"),
            false => format!(
                "{service} would lose quorum: {left} of its {of} voters would be left, and it needs {needed} ({missing})"
            ),
        })
    }
}
