//! What must come true once the faults have healed. Each check returns the first thing that is not true yet.

use std::collections::BTreeSet;
use std::fmt::Debug;

use orama_keyshare::K_MIN;
use orama_keyshare::lifecycle::GENESIS_GUARDIANS;
use orama_protocol::gateway::FleetReport;
use orama_protocol::peers::VOTERS;
use orama_protocol::sites::COMMITTEE_SIZE;
use orama_protocol::statement::record_kind;

use super::world::{Disk, GATEWAY, GUARDIAN, Node, REGISTRY, World};
use super::{Verdict, Violation, keys, list, require};
use crate::ledger::{Entry, Harm, Outcome, Request};
use crate::operations::{BLOG, EXTRA, SHOP};

pub fn members(world: &World) -> Vec<&Node> {
    world.enrolled().filter(|node| !world.is_removed(node) && !world.suffers(node, Harm::Loss)).collect()
}

fn can_reshare(members: &[&Node], node: &Node) -> bool {
    members.len() > if node.shares.is_some() { usize::from(K_MIN) } else { GENESIS_GUARDIANS }
}

/// `report` only tells whether a rollout waits for the operator.
pub fn check(world: &World, report: Option<&FleetReport>) -> Verdict {
    let members = members(world);
    for &node in &members {
        require!(node.live.is_on, "unlock", [node], "{node} is off");
        require!(node.live.is_unlocked, "unlock", [node], "{node} is still locked");
        for service in [GUARDIAN, GATEWAY] {
            require!(
                node.live.services.contains_key(service),
                "service",
                [node],
                "{node} does not run {service}"
            );
        }
    }
    for (at, entry) in
        world.entries.iter().enumerate().filter(|(_, entry)| entry.outcome == Outcome::Accepted)
    {
        is_complete(world, &members, at, entry)?;
    }
    members.iter().try_for_each(|node| has_exactly_the_members(world, &members, node))?;
    agree(&members, "secret epoch", |node| node.secrets.epoch)?;
    for &node in &members {
        require!(
            node.secrets.prepared.is_none(),
            "agreement",
            [node],
            "{node} has not switched to its prepared secret epoch"
        );
    }
    agree(&members, "owner", |node| &node.successions)?;
    // The other kinds name their targets, and need not reach a later node.
    for kind in ["settings", "roles", "rotation", "checkpoint", &record_kind(SHOP), &record_kind(BLOG)] {
        agree(&members, &format!("{kind} statement"), |node| node.statements.get(kind))?;
    }
    for &node in &members {
        let table = format!("[declaration.{EXTRA}]");
        let is_declared = node.statements.get("settings").is_some_and(|(_, body)| body.contains(&table));
        let is_right = node.live.runs_extra == (is_declared && node.secrets.has_cluster_secret);
        require!(is_right, "service", [node], "{node} runs {EXTRA} or not, contrary to its settings");
        let [named, in_use] = &node.images;
        let wanted = named.as_ref().filter(|_| node.secrets.has_cluster_secret);
        let is_right = (node.live.runs_shop, in_use.as_ref()) == (wanted.is_some(), wanted);
        require!(
            is_right,
            "service",
            [node],
            "{node} has the image {in_use:?} instead of {wanted:?}, or does not run it"
        );
    }
    let rollout = report.and_then(|report| report.rollout.as_ref());
    if !rollout.is_some_and(|it| it.releases.iter().any(|release| release.stopped.is_some())) {
        agree(&members, "release", |node| &node.live.version)?;
    }
    has_its_registry(world, &members)?;
    members.iter().try_for_each(|node| rests(world, &members, node))
}

fn agree<'a, T: PartialEq + Debug>(members: &[&'a Node], what: &str, of: impl Fn(&'a Node) -> T) -> Verdict {
    for pair in members.windows(2) {
        let (a, b) = (pair[0], pair[1]);
        let short = |node| format!("{:.100}", format!("{:?}", of(node)));
        require!(
            of(a) == of(b),
            "agreement",
            [a, b],
            "{a} and {b} differ in the {what}: {} and {}",
            short(a),
            short(b)
        );
    }
    Ok(())
}

fn is_complete(world: &World, members: &[&Node], at: usize, entry: &Entry) -> Verdict {
    // Whether no other such request may have taken effect after this one.
    let stands = |is_rival: &dyn Fn(&Request) -> bool| {
        let mut others =
            world.entries.iter().enumerate().filter(|(other, it)| *other != at && is_rival(&it.request));
        others.all(|(_, it)| it.ended.is_some_and(|ended| ended <= entry.began))
    };
    // Overlapping commands may have followed the same change.
    let count = || {
        let same =
            world.entries.iter().filter(|it| it.request == entry.request && it.outcome == Outcome::Accepted);
        let apart = |(count, free), it: &Entry| {
            if Some(it.began) >= free { (count + 1, it.ended) } else { (count, free) }
        };
        same.fold((0, None), apart).0
    };
    let is_release = |it: &Request| matches!(it, Request::Update { .. } | Request::Rollback { .. });
    let lacking = |is_done: &dyn Fn(&Node) -> bool| members.iter().copied().find(|node| !is_done(node));
    let meant = |machine: usize| world.nodes.iter().find(|node| node.is_meant(machine, entry.began));
    let behind = match &entry.request {
        Request::Enroll { machine, is_worker } => {
            // An earlier run of the command may have enrolled it, or a later one have begun meanwhile.
            let Some(node) = world.nodes.iter().rfind(|node| node.machine == *machine) else {
                let text = format!("machine {machine} is not enrolled, although the command succeeded");
                return Err(Violation { check: "operation", text, hosts: vec![] });
            };
            let is_kept = stands(
                &|it| matches!(it, Request::Role { machine: it, .. } | Request::Enroll { machine: it, .. } if it == machine),
            );
            lacking(&|it| !is_kept || it.volume != node.volume || it.secrets.has_cluster_secret != *is_worker)
        }
        Request::Leave { machine } => {
            meant(*machine).filter(|node| node.disk == Disk::Leaving && node.live.is_on)
        }
        Request::Role { machine, is_worker }
            if stands(&|it| matches!(it, Request::Role { machine: it, .. } if it == machine)) =>
        {
            lacking(&|node| {
                !node.is_meant(*machine, entry.began) || node.secrets.has_cluster_secret != *is_worker
            })
        }
        Request::Update { version, is_good: true } if stands(&is_release) => {
            lacking(&|node| node.live.version == *version)
        }
        Request::Update { version, is_good: false } => lacking(&|node| node.live.version != *version),
        Request::Rollback { .. } => {
            let from = world.entries[..at].iter().rev().find_map(|it| match &it.request {
                Request::Update { version, .. } => Some(version),
                _ => None,
            });
            lacking(&|node| Some(&node.live.version) != from || node.since > entry.began)
        }
        Request::Finalize { version } => lacking(&|node| {
            node.live.version != *version
                || node.finalized.as_ref() == Some(version)
                || node.since > entry.began
        }),
        // A reset has no marker, and signs nothing if there is nothing to reset.
        Request::Settings { marker }
            if !marker.is_empty() && stands(&|it| matches!(it, Request::Settings { .. })) =>
        {
            lacking(&|node| node.statements.get("settings").is_some_and(|(_, body)| body.contains(marker)))
        }
        Request::Home { machine } if stands(&|it| matches!(it, Request::Home { .. })) => {
            lacking(&|node| !node.is_meant(*machine, entry.began) || node.live.runs_store)
        }
        Request::Rotate => lacking(&|node| node.secrets.epoch >= count()),
        Request::Succession => lacking(&|node| node.successions.len() as u64 >= count()),
        _ => None,
    };
    let Some(node) = behind else { return Ok(()) };
    let (request, seconds) = (&entry.request, entry.began.as_secs());
    Err(Violation::new(
        "operation",
        [node],
        format!("{request:?} of second {seconds} was accepted, and is not complete on {node}"),
    ))
}

fn has_exactly_the_members(world: &World, members: &[&Node], node: &Node) -> Verdict {
    let on_the_interface = node.mesh_keys();
    for other in members.iter().filter(|other| other.volume != node.volume) {
        let is_peer = node.peer(other).is_some_and(|peer| peer.guardian && !peer.leaving);
        require!(
            is_peer,
            "members",
            [node, other],
            "the header of {node} does not have {other} as a guardian"
        );
        let is_up = on_the_interface.contains(&other.public_key);
        require!(is_up, "members", [node, other], "{other} is not on the mesh interface of {node}");
    }
    for other in world.nodes.iter().filter(|other| members.iter().all(|it| it.volume != other.volume)) {
        // With too few guardians left, a node cannot reshare and keeps the peers that hold its shares.
        let is_holder = !can_reshare(members, node) && node.guardians.contains(&other.id);
        let is_peer = node.peer(other).is_some() || on_the_interface.contains(&other.public_key);
        require!(!is_peer || is_holder, "removed", [node], "the removed {other} is still a peer of {node}");
        // A node that leaves by itself deletes its shares only where it can.
        let is_expelled =
            world.removals(other).any(|(entry, is_forced)| is_forced && entry.outcome == Outcome::Accepted);
        let has_shares = keys::has_usable_share(world, node, other);
        require!(
            !is_expelled || !has_shares,
            "removed",
            [node],
            "{node} still holds shares of the removed {other}"
        );
    }
    Ok(())
}

fn has_its_registry(world: &World, members: &[&Node]) -> Verdict {
    let (group, all) = (&world.registry, || members.iter().copied());
    for node in all() {
        let runs = node.live.services.contains_key(REGISTRY);
        let verb = if runs { "is a worker, and runs" } else { "does not run" };
        require!(runs == node.secrets.has_cluster_secret, "service", [node], "{node} {verb} the registry");
    }
    let ids: BTreeSet<_> = all().filter(|it| it.secrets.has_cluster_secret).map(|it| it.id.clone()).collect();
    let (voters, found) = (list(&group.voters), list(&group.members));
    require!(group.has_leader, "raft", all(), "the registry has no leader; its voters are {voters}");
    require!(
        group.members == ids,
        "raft",
        all(),
        "the registry has the members {found}, and not {}",
        list(&ids)
    );
    let is_full = group.voters.len() >= ids.len().min(VOTERS);
    require!(is_full, "raft", all(), "of the registry's {} members, only {voters} vote", ids.len());
    Ok(())
}

/// The node's key is with a whole committee, and its older shares are deleted.
fn rests(world: &World, members: &[&Node], node: &Node) -> Verdict {
    let settings = node.statements.get("settings").into_iter().flat_map(|(_, body)| body.lines());
    let size = settings.into_iter().find_map(|line| line.strip_prefix("committee = ")?.parse().ok());
    let wanted = (members.len() - 1).min(size.unwrap_or(COMMITTEE_SIZE));
    if let Some(split) = &node.shares {
        // Without a spare guardian the disruption budget allows no reboot, and one failure prevents an
        // unlock.
        let (k, others) = (usize::from(split.k()), members.len() - 1);
        require!(
            others > k,
            "custody",
            [node],
            "{node} needs {k} guardians, and only {others} other nodes are left"
        );
    }
    if !can_reshare(members, node) {
        return Ok(());
    }
    let found = node.holders().count();
    require!(
        found == wanted,
        "custody",
        [node],
        "the key of {node} is with {found} guardians, and not {wanted}"
    );
    for holder in node.holders() {
        let guardian = world.node(&holder.node_id);
        if let Err(why) = keys::share(node, holder, guardian) {
            let text = format!("{}, a guardian of {node}, {why}", holder.node_id);
            return Err(Violation::new("custody", guardian.into_iter().chain([node]), text));
        }
    }
    for &guardian in members {
        let is_holder = node.holders().any(|holder| holder.node_id == guardian.id);
        // A guardian's snapshot brings deleted shares back, until the node next reshares with it. A restored
        // node never deletes the shares of generations that its header does not know.
        let is_left_by_restore = |generation: &u64| match generation.cmp(&node.generation()) {
            std::cmp::Ordering::Less => {
                world.suffers(guardian, Harm::Rewind) && (!is_holder || world.has_rewound(guardian, node))
            }
            std::cmp::Ordering::Equal => !is_holder && world.suffers(node, Harm::Rewind),
            std::cmp::Ordering::Greater => [node, guardian].iter().any(|it| world.suffers(it, Harm::Rewind)),
        };
        let kept = guardian.generations_of(node).iter().filter(|it| !is_left_by_restore(it)).count();
        require!(
            kept <= usize::from(is_holder),
            "custody",
            [node, guardian],
            "{guardian} still holds old shares of {node}"
        );
    }
    Ok(())
}

/// Of a cluster that has passed [`check`].
pub fn check_report(world: &World, report: Option<&FleetReport>) -> Verdict {
    let members = members(world);
    let all = || members.iter().copied();
    let Some(report) = report else {
        return Err(Violation::new("report", all(), "the operator gets no report".into()));
    };
    let trouble = report.degraded.as_ref().or(report.restored.as_ref());
    require!(trouble.is_none(), "report", all(), "the report of a healthy cluster says: {}", list(trouble));
    let listed: BTreeSet<_> = report.nodes.iter().map(|node| &node.node_id).collect();
    let ids: BTreeSet<_> = all().map(|node| &node.id).collect();
    require!(
        listed == ids,
        "report",
        all(),
        "the report lists {}, and the members are {}",
        list(&listed),
        list(&ids)
    );
    for (node, said) in
        all().filter_map(|node| Some((node, report.nodes.iter().find(|it| it.node_id == node.id)?)))
    {
        require!(
            said.healthy && said.reachable && !said.leaving,
            "report",
            [node],
            "{node} is reported as {} and unhealthy or leaving: {} {:?}",
            said.phase,
            said.detail,
            said.service_reasons
        );
        let custody = said.custody.as_ref().map_or((0, 0), |it| (it.generation, it.n.into()));
        let said = (&said.version, said.worker, custody);
        let truth = (
            &node.live.version,
            !node.secrets.has_cluster_secret,
            (node.generation(), node.holders().count()),
        );
        require!(
            said == truth,
            "report",
            [node],
            "release, worker, generation and shares of {node} are reported as {said:?}, and are {truth:?}"
        );
    }
    Ok(())
}
