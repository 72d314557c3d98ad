//! One view of the cluster for the disruption budget: the registry's rows, then what every member answered.
//! The rule for keys is `orama_keyshare::lifecycle::guard`; the one for Raft groups is in `voters`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use orama_config::settings::Settings;
use orama_keyshare::lifecycle::SPARE_GUARDIANS;
use orama_keyshare::lifecycle::guard::{Going, SplitKey, endangered};
use orama_protocol::agent::{ServiceState, Status};
use orama_protocol::alarms::DISK_DAMAGED_ALARM;
use orama_protocol::keys::RETURN_STEPS;
use orama_protocol::peers::CustodyStatus;
use orama_protocol::states::Keeper;

use super::Tables;
use super::lease::{ANSWERS_EXPIRE, Disruption, Lease, Leases, Progress, RECORD};
use super::member::{Look, Member};
use super::{BudgetError, sites, voters};
use crate::clients::agents::Agents;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clients::status;
use crate::registry::{Has, Node, Registry, may_run, subject};

/// The service by which a node keeps shares.
pub const GUARDIAN: &str = "vault-guardian";
/// The service by which a self-hosted cluster is operated.
pub const GATEWAY: &str = "gateway";
/// Keys named in one refusal; the rest are counted.
const NAMED: usize = 3;
/// Most keys whose shares are checked for one lease. With the default committee a node holds shares of about 15.
const CONFIRMED_MAX: usize = 32;
/// How long their owners may take: a guardian has 5 s. With the poll it stays below the life of a lease's answers.
const CONFIRM_LIMIT: Duration = Duration::from_secs(7);

pub struct Survey {
    /// The leases' record as it is stored.
    stored: Option<String>,
    leases: Leases,
    members: BTreeMap<String, Member>,
    /// By owner. Of a locked or unreachable node, which needs its guardians most, the last report counts.
    keys: BTreeMap<String, SplitKey>,
    /// Whether the nodes' services replicate; in the oldest clusters each node keeps its own data.
    is_replicated: bool,
    /// Whether the nodes' gateways are the only ones.
    pub(super) is_self_hosted: bool,
    /// By id. Their `gateway` service only forwards.
    pub(super) workers: BTreeSet<String>,
    /// They say which services are assigned to workers.
    settings: Settings,
    restored: Option<String>,
    now: i64,
    pub(super) polled: Instant,
}

impl Survey {
    pub(super) fn read(registry: &Registry<Tables>) -> Result<Self, SqlError> {
        // First: everything else is at least as new.
        let stored = registry.record_text(RECORD)?;
        let leases = stored.as_deref().map_or_else(Leases::default, |text| {
            serde_json::from_str(text).unwrap_or_else(|error| {
                tracing::error!(%error, "cannot read the leases of the disruption budget: replacing them");
                Leases::default()
            })
        });
        let (leaving, updating) = (registry.leaving()?, registry.down_for_update()?);
        let (nodes, last) = (registry.nodes()?, registry.custody_seen()?);
        let keys = nodes.iter().filter_map(|node| split_key(node, &last.get(&node.node_id)?.1));
        let keys = keys.map(|key| (key.owner_id.clone(), key)).collect();
        let member = |node: Node| Member {
            look: None,
            is_leaving: leaving.contains_key(&node.node_id),
            is_updating: updating.contains(&node.wg_ip),
            leases: vec![],
            node,
        };
        let members = nodes.into_iter().map(|node| (node.node_id.clone(), member(node))).collect();
        let workers = registry.workers()?;
        let (is_replicated, restored) = (registry.begins()?.is_some(), registry.restored()?);
        Ok(Self {
            stored,
            leases,
            members,
            keys,
            is_replicated,
            is_self_hosted: false,
            workers,
            settings: default_if_damaged(registry.settings())?,
            restored,
            now: 0,
            polled: orama_runtime::now(),
        })
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.members.values().map(|member| &member.node)
    }

    /// Takes in the answers, and drops the leases that they show to be over.
    pub(super) fn see(&mut self, looks: Vec<(String, Look)>, now: i64) {
        (self.now, self.polled) = (now, orama_runtime::now());
        for (node_id, look) in looks {
            let Some(member) = self.members.get_mut(&node_id) else { continue };
            member.look = Some(look);
            if let Some(custody) = member.status().and_then(|status| status.custody.as_ref()) {
                self.keys.remove(&node_id);
                self.keys.extend(split_key(&member.node, custody).map(|key| (node_id, key)));
            }
        }
        self.leases.held.retain(|held| {
            let mut members = self.members.values_mut();
            let Some(member) = members.find(|it| it.node.public_key == held.public_key) else { return false };
            let progress = match member.look {
                Some(_) => held.progress(member.status(), now),
                None => Progress::Pending,
            };
            member.leases.push((held.disruption.clone(), progress));
            progress != Progress::Over
        });
    }

    /// Takes a lease, unless another was granted or released since the registry was read. Blocks.
    pub fn take(
        &mut self,
        registry: &Registry<impl Has<subject::Records>>,
        node: &Node,
        disruption: &Disruption,
        force: bool,
    ) -> Result<Lease, BudgetError> {
        // It was removed or replaced since the caller looked it up.
        let member = self.members.get(&node.node_id).ok_or(BudgetError::Busy)?;
        if !force {
            self.check(member, disruption).map_err(BudgetError::Exceeded)?;
        }
        let mut leases = self.leases.clone();
        let mut lease = leases.grant(node, disruption, member.status(), self.now);
        lease.polled = (!force).then_some(self.polled);
        let stored =
            registry.swap_record(RECORD, self.stored.as_deref(), &leases)?.ok_or(BudgetError::Busy)?;
        if lease.is_stale() {
            lease.release(registry)?;
            return Err(BudgetError::Busy);
        }
        (self.stored, self.leases) = (Some(stored), leases);
        if let Some(member) = self.members.get_mut(&node.node_id) {
            member.leases.push((disruption.clone(), Progress::Pending));
        }
        Ok(lease)
    }

    fn check(&self, member: &Member, disruption: &Disruption) -> Result<(), String> {
        if let Some(why) = &self.restored {
            return Err(format!(
                "the restored registry may be out of date: {why}; run `orama cluster resume` first, or force it"
            ));
        }
        let node_id = &member.node.node_id;
        let mut alarms = member.status().into_iter().flat_map(|status| &status.named_alarms);
        if matches!(disruption, Disruption::Reboot | Disruption::PowerOff)
            && alarms.any(|alarm| alarm.name == DISK_DAMAGED_ALARM)
        {
            return Err(format!(
                "the data volume of {node_id} is damaged and may not open again; make a backup, enroll \
                 another node and then remove this one, or force it"
            ));
        }
        if self.has_the_last_gateway(member, disruption) {
            return Err(format!(
                "without {node_id}, no healthy gateway would be left to start a service again; start the gateway of \
                 another node first, or force it"
            ));
        }
        let runs = |it: &Member, name: &str| may_run(&self.settings, &self.workers, &it.node.node_id, name);
        let quorum = voters::check(&self.members, runs, self.is_replicated, member, disruption).err();
        let keys = self.keys_at_risk(self.keys.values(), member, disruption);
        if quorum.is_none() && !keys.is_empty() && self.has_too_few_nodes() {
            return Err(format!("without {node_id}, too few guardians would be left; {RETURN_STEPS}"));
        }
        refusal(
            node_id,
            quorum.into_iter().chain(keys).chain(sites::check(&self.members, member, disruption)).collect(),
        )
    }

    /// Whether waiting cannot help: every node is up, and they are too few to give a key a guardian to spare.
    fn has_too_few_nodes(&self) -> bool {
        let is_up = |it: &Member| it.gives_shares() && it.going(GUARDIAN).is_none();
        self.is_self_hosted && self.members.len() <= SPARE_GUARDIANS && self.members.values().all(is_up)
    }

    /// Repeats the check of a lease that was just taken, against the shares that exist now: a status is up to a minute old.
    /// The node's own key and those with the fewest shares to spare are checked. If an owner cannot tell, its status counts.
    pub(crate) async fn confirm(
        &self,
        agents: &Agents,
        node: &Node,
        disruption: &Disruption,
    ) -> Result<(), BudgetError> {
        let member = self.members.get(&node.node_id).ok_or(BudgetError::Busy)?;
        let is_concerned = |key: &&SplitKey| key.owner == node.wg_ip || key.holders.contains(&node.wg_ip);
        let mut keys: Vec<_> = self.keys.values().filter(is_concerned).collect();
        keys.sort_by_key(|key| (key.owner != node.wg_ip, key.holders.len().saturating_sub(key.k.into())));
        let owners = keys.iter().filter_map(|key| self.members.get(&key.owner_id));
        let owners = owners.filter(|owner| going(member, disruption).is_some() && owner.status().is_some());
        let checks = owners.take(CONFIRMED_MAX).map(async |Member { node: owner, .. }| {
            let check = status::shares(agents, owner, CONFIRM_LIMIT).await?;
            let mut key = split_key(owner, &check.custody)?;
            // It is about to need them. For the other keys, the poll has shown who is reachable.
            if key.owner == node.wg_ip {
                key.holders.retain(|holder| !check.unconfirmed.contains(holder));
            }
            Some(key)
        });
        let keys = join_all(checks).await;
        if orama_runtime::elapsed(self.polled) > ANSWERS_EXPIRE {
            return Err(BudgetError::Busy);
        }
        let reasons = self.keys_at_risk(keys.iter().flatten(), member, disruption);
        refusal(&node.node_id, reasons).map_err(BudgetError::Exceeded)
    }

    /// Whether nodes would stay up that no command can reach any more.
    fn has_the_last_gateway(&self, member: &Member, disruption: &Disruption) -> bool {
        let gateway = |it: &Member| it.status()?.services.get(GATEWAY).map(|it| (it.state, it.healthy));
        let is_stopped = |it: &Member| matches!(gateway(it), Some((ServiceState::Stopped, _)));
        let is_worker = |it: &Member| self.workers.contains(&it.node.node_id);
        let stays = |it: &Member| {
            matches!(gateway(it), Some((_, true)))
                && !is_worker(it)
                && !it.is_leaving
                && it.going(GATEWAY).is_none()
        };
        let others = || self.members.values().filter(|other| other.node.node_id != member.node.node_id);
        let stays_down = match disruption {
            Disruption::Reboot | Disruption::Restart(_) => false,
            Disruption::Stop(_) => disruption.affects(GATEWAY),
            // A whole cluster may be shut down or dissolved, its workers first.
            Disruption::PowerOff => {
                others().any(|it| is_stopped(it) || (is_worker(it) && it.status().is_some()))
            }
            Disruption::Leave => others().any(|it| is_stopped(it) || is_worker(it)),
        };
        // A node that is slow to answer may run one.
        let may_serve = member.status().is_none() || (gateway(member).is_some() && !is_stopped(member));
        self.is_self_hosted && stays_down && may_serve && !is_worker(member) && !others().any(stays)
    }

    fn keys_at_risk<'a>(
        &self,
        keys: impl Iterator<Item = &'a SplitKey>,
        member: &Member,
        disruption: &Disruption,
    ) -> Vec<String> {
        let Some(going) = going(member, disruption) else { return vec![] };
        let (address, is_locked) = (member.node.wg_ip, member.status().is_some_and(Status::is_locked));
        // A locked node has nothing of its own to lose.
        let keys = keys.filter(|key| key.owner != address || !is_locked);
        let up =
            self.members.values().filter(|other| other.gives_shares() && other.going(GUARDIAN).is_none());
        let up: BTreeSet<Ipv4Addr> = up.map(|other| other.node.wg_ip).collect();
        let found = endangered(&keys.cloned().collect::<Vec<_>>(), address, going, &up);
        let more = (found.len() > NAMED).then(|| format!("so would {} more keys", found.len() - NAMED));
        found.iter().take(NAMED).map(ToString::to_string).chain(more).collect()
    }

    /// With these answers; other nodes were not asked.
    #[cfg(test)]
    pub(crate) fn of_statuses(
        registry: &Registry<Tables>,
        statuses: impl Iterator<Item = (String, Status)>,
        now: i64,
    ) -> Self {
        let mut survey = Self::read(registry).unwrap();
        let look = |status| Look::Node(Box::new(status));
        survey.see(statuses.map(|(node_id, status)| (node_id, look(status))).collect(), now);
        survey
    }
}

/// How the member goes away as a guardian; none if it does not.
fn going(member: &Member, disruption: &Disruption) -> Option<Going> {
    match disruption {
        Disruption::Reboot | Disruption::PowerOff => Some(Going::Down),
        Disruption::Leave => Some(Going::Away),
        _ if !disruption.affects(GUARDIAN) => None,
        // A guardian that is down already may be restarted.
        _ if member.status().is_some() && !member.gives_shares() => None,
        // The node stays unlocked, so it does not need its own key.
        Disruption::Stop(_) | Disruption::Restart(_) => Some(Going::Away),
    }
}

fn refusal(node_id: &str, reasons: Vec<String>) -> Result<(), String> {
    if reasons.is_empty() {
        return Ok(());
    }
    Err(format!(
        "without {node_id}, {}; wait until the other nodes are back, or force it",
        reasons.join("; ")
    ))
}

fn split_key(owner: &Node, custody: &CustodyStatus) -> Option<SplitKey> {
    (custody.keeper == Keeper::Guardians).then(|| SplitKey {
        owner_id: owner.node_id.clone(),
        owner: owner.wg_ip,
        k: custody.k,
        holders: status::holders(custody).collect(),
    })
}
