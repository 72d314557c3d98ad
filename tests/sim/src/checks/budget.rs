//! The disruption budget: a reboot, power-off, update, rollback, stop, restart or profile trial that a node begins
//! without `--force` must not cost the registry its quorum, a key its K guardians, or the cluster its last gateway.
//!
//! The product is judged by what it could know. What it took down itself counts at once; what a fault or `--force` took
//! down, and a change of voters or shares, counts after [`NOTICE`]. Reverts and restarts for a new secret or Raft epoch
//! take no lease and are not judged. What a leave costs is the business of `keys` and `healed`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use orama_sim_kernel::Pid;

use super::world::{GATEWAY, GUARDIAN, Node, REGISTRY, SERVICES, World};
use super::{Verdict, Violation, list, require};
use crate::ledger::{Entry, Harm, Injected, Request};

/// From a poll to its command: the poll's 3 s, the 15 s for which it is good, the 15 s of the request, and two samples.
pub const NOTICE: Duration = Duration::from_secs(35);
/// A registry that has no leader for longer fails its readiness probes.
const ELECTION: Duration = Duration::from_secs(5);
/// A process that still runs this long after an order to end has not obeyed it.
const ORDER_LIFE: Duration = Duration::from_secs(120);
/// The gateway learns of new shares when it next visits the node.
const SHARES_NOTICE: Duration = Duration::from_secs(120);

const NODE: &str = "budget granted for a node";
const SERVICE: &str = "budget granted for a service";
const TRIAL: &str = "turn for a profile trial";
pub const JUDGED: [&str; 3] = [NODE, SERVICE, TRIAL];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Reboot,
    PowerOff,
    /// Without a name, all services.
    Stop(Option<&'static str>),
    Restart(&'static str),
    Trial(&'static str),
}

fn service_in(line: &str) -> Option<&'static str> {
    let name = line.split_once(" service=")?.1.split(' ').next()?.trim_matches('"');
    SERVICES.into_iter().find(|service| *service == name)
}

/// The service whose start this line reports. The next order may come before the next sample.
pub fn started(line: &str) -> Option<&'static str> {
    line.contains("service running: ").then(|| service_in(line))?
}

impl Order {
    /// The order that an agent carries out when it logs this line.
    pub fn of(line: &str) -> Option<Self> {
        let service = || service_in(line);
        if let Some((_, why)) = line.split_once("phase rebooting: ") {
            let reasons = ["asked for by the gateway", "into release", "rollback from release"];
            reasons.iter().any(|reason| why.starts_with(reason)).then_some(Self::Reboot)
        } else if line.contains("phase powering-off: asked for by the gateway") {
            Some(Self::PowerOff)
        } else if line.contains("command from the gateway action=stop") {
            Some(Self::Stop(if line.contains(" service=") { Some(service()?) } else { None }))
        } else if line.contains("command from the gateway action=restart") {
            service().map(Self::Restart)
        } else if line.contains("service stopping: trying profile") {
            service().map(Self::Trial)
        } else {
            None
        }
    }

    fn affects(self, service: &str) -> bool {
        match self {
            Self::Reboot | Self::PowerOff | Self::Stop(None) => true,
            Self::Stop(Some(name)) | Self::Restart(name) | Self::Trial(name) => name == service,
        }
    }

    fn doing(self) -> String {
        match self {
            Self::Reboot => "reboots".into(),
            Self::PowerOff => "powers off".into(),
            Self::Stop(name) => format!("stops {}", name.unwrap_or("its services")),
            Self::Restart(name) => format!("restarts {name}"),
            Self::Trial(name) => format!("tries a profile of {name}"),
        }
    }
}

#[derive(Default)]
pub struct Budget {
    /// By node id and service.
    outages: BTreeMap<(String, &'static str), Outage>,
    /// The registry's voters, since when they are known, and when they last had a leader.
    voters: (BTreeSet<String>, Duration, Duration),
    /// Until when a node may believe that the registry serves nowhere.
    unserved_until: Duration,
    /// By node id: the generation of its shares, and since when that is known.
    generations: BTreeMap<String, (u64, Duration)>,
}

struct Outage {
    known_from: Duration,
    /// The process that was ordered to end, and when.
    doomed: Option<(Pid, Duration)>,
}

impl Budget {
    pub fn sample(&mut self, world: &World) {
        let now = world.now;
        for node in
            world.nodes.iter().filter(|node| world.node(&node.id).is_some_and(|it| it.volume == node.volume))
        {
            for service in SERVICES {
                let key = (node.id.clone(), service);
                let doomed = self.outages.get(&key).and_then(|outage| outage.doomed);
                let stays = |pid: &Pid| doomed.is_none_or(|(old, at)| old != *pid || now > at + ORDER_LIFE);
                if node.live.services.get(service).is_some_and(stays) && !node.live.is_isolated {
                    self.outages.remove(&key);
                } else {
                    self.outages.entry(key).or_insert(Outage { known_from: now + NOTICE, doomed: None });
                }
            }
            if self.generations.get(&node.id).is_none_or(|(known, _)| *known != node.generation()) {
                self.generations.insert(node.id.clone(), (node.generation(), now + SHARES_NOTICE));
            }
        }
        let (voters, known_from, led_at) = &mut self.voters;
        if *voters != world.registry.voters {
            (*voters, *known_from) = (world.registry.voters.clone(), now + NOTICE);
        }
        if world.registry.has_leader {
            *led_at = now;
        } else if now > *led_at + ELECTION {
            self.unserved_until = now + NOTICE;
        }
    }

    pub fn end_outage(&mut self, node: &Node, service: &'static str) {
        self.outages.remove(&(node.id.clone(), service));
    }

    /// Returns the kind of order that was judged, for the coverage; none if it was forced.
    pub fn check(
        &mut self,
        world: &World,
        node: &Node,
        order: &Order,
        at: Duration,
    ) -> Result<Option<&'static str>, Violation> {
        let forces = |entry: &Entry| {
            let is_meant = match entry.request {
                Request::Disrupt { machine } => machine == node.machine,
                Request::Update { .. } | Request::Rollback { .. } => *order == Order::Reboot,
                _ => false,
            };
            is_meant
                && entry.is_forced
                && entry.began <= at
                && entry.ended.is_none_or(|ended| at <= ended + NOTICE)
        };
        // The budget trusts the nodes' reports.
        let is_misled = |it: &Injected| {
            it.harm == Harm::Lying && it.ended.is_none_or(|ended| at <= ended + SHARES_NOTICE)
        };
        if world.entries.iter().any(forces) || world.faults.iter().any(is_misled) {
            return Ok(None);
        }
        self.keeps_quorum(world, node, *order, at)?;
        self.keeps_keys(world, node, *order, at)?;
        self.keeps_a_gateway(world, node, *order, at)?;
        for (service, pid) in node.live.services.iter().filter(|(service, _)| order.affects(service)) {
            self.outages
                .insert((node.id.clone(), service), Outage { known_from: at, doomed: Some((*pid, at)) });
        }
        Ok(Some(match order {
            Order::Reboot | Order::PowerOff => NODE,
            Order::Stop(_) | Order::Restart(_) => SERVICE,
            Order::Trial(_) => TRIAL,
        }))
    }

    fn is_down(&self, id: &str, service: &'static str, at: Duration) -> bool {
        self.outages.get(&(id.to_owned(), service)).is_some_and(|outage| outage.known_from <= at)
    }

    /// Whether the order takes down a process that was not on its way down anyway.
    fn takes(&self, node: &Node, order: Order, service: &'static str) -> bool {
        order.affects(service) && !self.outages.contains_key(&(node.id.clone(), service))
    }

    /// One or two voters cannot keep a quorum, and a group that serves nowhere has none to lose.
    fn keeps_quorum(&self, world: &World, node: &Node, order: Order, at: Duration) -> Verdict {
        let (voters, known_from, _) = &self.voters;
        let is_judged = voters.len() > 2 && *known_from <= at && self.unserved_until <= at;
        if is_judged && voters.contains(&node.id) && self.takes(node, order, REGISTRY) {
            let down: Vec<_> = voters.iter().filter(|id| self.is_down(id, REGISTRY, at)).collect();
            require!(
                voters.len() - down.len() - 1 > voters.len() / 2,
                "budget",
                world.enrolled(),
                "{node} {} without --force, which costs the registry its quorum of {} voters; down already: {}",
                order.doing(),
                voters.len(),
                list(&down)
            );
        }
        Ok(())
    }

    fn keeps_keys(&self, world: &World, node: &Node, order: Order, at: Duration) -> Verdict {
        let needs_its_own = matches!(order, Order::Reboot | Order::PowerOff) && node.live.is_unlocked;
        // Trials are budgeted by quorum alone.
        let takes_a_guardian = self.takes(node, order, GUARDIAN) && !matches!(order, Order::Trial(_));
        for owner in world.enrolled().filter(|owner| world.removals(owner).next().is_none()) {
            let Some(split) = &owner.shares else { continue };
            let is_known = self
                .generations
                .get(&owner.id)
                .is_some_and(|(known, from)| *known == split.generation() && *from <= at);
            let is_concerned = match owner.id == node.id {
                true => needs_its_own,
                false => takes_a_guardian && owner.holders().any(|holder| holder.node_id == node.id),
            };
            let others = owner.holders().map(|holder| &holder.node_id).filter(|id| **id != node.id);
            let (down, up): (Vec<_>, Vec<_>) = others.partition(|id| self.is_down(id, GUARDIAN, at));
            require!(
                !is_known || !is_concerned || up.len() >= usize::from(split.k()),
                "budget",
                world.enrolled(),
                "{node} {} without --force, which leaves {owner} {} of the {} guardians that it needs; down already: {}",
                order.doing(),
                up.len(),
                split.k(),
                list(down)
            );
        }
        Ok(())
    }

    fn keeps_a_gateway(&self, world: &World, node: &Node, order: Order, at: Duration) -> Verdict {
        let is_judged = matches!(order, Order::Stop(_))
            && node.secrets.has_cluster_secret
            && self.takes(node, order, GATEWAY);
        let serves = |it: &Node| {
            it.id != node.id && it.secrets.has_cluster_secret && !self.is_down(&it.id, GATEWAY, at)
        };
        let is_kept = !is_judged || world.enrolled().any(serves);
        require!(is_kept, "budget", world.enrolled(), "{node} stops the last gateway without --force");
        Ok(())
    }
}
