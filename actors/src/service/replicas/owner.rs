//! Carries out the owner's statements `recover` and `rebuild`. A statement reaches every node, perhaps much later, so each is
//! checked against the group as it is now.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use orama_protocol::replicas::{Epoch, NoRebuild, NoRecovery, Rebuild, Recovery, Verdict};
use orama_protocol::statement::Body;

use super::record::{Rebuilding, Record};
use super::{EVENT_ALARM, OwnReplica, POLL_EVERY_LEADERLESS, Restart, is_due};
use crate::custody::{CustodyActor, Expel};
use crate::describe;
use crate::facts::Facts;
use crate::supervise::Link;

/// A recovery that has not begun after this long is dropped. The number of its epoch is the time of its plan.
const RECOVERY_EXPIRES: Duration = Duration::from_secs(24 * 3600);

pub(in crate::service) struct Decisions {
    facts: Facts,
    /// Removes the lost nodes from the mesh.
    custody: Option<Link<CustodyActor>>,
    tried: Option<Instant>,
}

/// What has become of the recovery of one group.
enum Progress {
    /// This node is in that epoch, or in this later one.
    Begun(Epoch),
    Dropped,
    Waiting,
}

pub(in crate::service) fn now() -> u64 {
    u64::try_from(orama_runtime::timestamp().as_second()).unwrap_or_default()
}

pub(super) fn is_expired(epoch: &Epoch) -> bool {
    now().saturating_sub(epoch.number) > RECOVERY_EXPIRES.as_secs()
}

impl Decisions {
    pub fn new(facts: Facts, custody: Option<Link<CustodyActor>>) -> Self {
        Self { facts, custody, tried: None }
    }

    /// One round. What fails is tried again in the next.
    pub async fn carry_out(&mut self, replicas: &mut [OwnReplica], restart: &impl Restart) {
        let statements = self.facts.statements().clone();
        let recovery = statements.latest::<Recovery>().filter(|recovery| !recovery.done);
        if let Some(recovery) = recovery.filter(|_| is_due(self.tried, POLL_EVERY_LEADERLESS)) {
            let outcome = self.recover(&recovery.body, replicas, restart).await;
            self.tried = Some(orama_runtime::now());
            self.finish::<Recovery>(recovery.sequence, outcome).await;
        }
        if let Some(rebuild) = statements.latest::<Rebuild>().filter(|rebuild| !rebuild.done) {
            let is_meant = |replica: &&mut OwnReplica| {
                replica.name() == rebuild.body.service && replica.peers.node_id() == rebuild.body.node
            };
            let outcome = match replicas.iter_mut().find(is_meant) {
                Some(replica) => replica.rebuild(rebuild.sequence, &rebuild.body, restart).await,
                None => Ok(true),
            };
            self.finish::<Rebuild>(rebuild.sequence, outcome).await;
        }
    }

    async fn finish<B: Body + 'static>(&self, sequence: u64, is_done: Result<bool, String>) {
        let outcome = match is_done {
            Ok(true) => {
                self.facts.statements().mark_done::<B>(sequence).await.map_err(|error| describe(&error))
            }
            other => other.map(drop),
        };
        if let Err(why) = outcome {
            tracing::error!("cannot {} yet: {why}", B::KIND);
        }
    }

    async fn recover(
        &self,
        recovery: &Recovery,
        replicas: &mut [OwnReplica],
        restart: &impl Restart,
    ) -> Result<bool, String> {
        let lost: BTreeSet<String> = recovery.remove.keys().cloned().collect();
        let (mut begun, mut is_done) = (None, true);
        for replica in replicas {
            let Some(epoch) = recovery.restart.get(replica.name()) else { continue };
            match replica.recover(epoch, &lost, restart).await? {
                Progress::Begun(epoch) => begun = Some((epoch, replica.peers.node_id())),
                Progress::Dropped => {}
                Progress::Waiting => is_done = false,
            }
        }
        // Nobody is removed by a statement that was refused.
        if let Some(((epoch, own), custody)) = begun.zip(self.custody.as_ref()) {
            let is_out = |(node_id, _): &(&String, &String)| **node_id != own && !epoch.has(node_id);
            let out = recovery.remove.iter().filter(is_out);
            let out = out.filter_map(|(node_id, key)| Some((node_id.clone(), key.parse().ok()?)));
            let expelled = custody.ask(Expel(out.collect())).await.map_err(|error| error.to_string())?;
            expelled.map_err(|problem| describe(&problem))?;
        }
        Ok(is_done)
    }
}

impl OwnReplica {
    /// A voter of the new epoch begins it, if quorum is still lost and the source still the most advanced. The others follow.
    async fn recover(
        &mut self,
        epoch: &Epoch,
        lost: &BTreeSet<String>,
        restart: &impl Restart,
    ) -> Result<Progress, String> {
        if let Some(progress) = self.progress_of(epoch)? {
            return Ok(progress);
        }
        let poll = self.peers.all().await;
        self.follow(&poll, restart).await?;
        if let Some(progress) = self.progress_of(epoch)? {
            return Ok(progress);
        }
        let (name, own, group) = (self.name().to_owned(), self.peers.node_id(), poll.group);
        let votes = epoch.voters.contains(&own);
        let position = |node_id: &str| group.state(node_id).map(|state| state.position);
        let sees_leader = group.state(&own).is_some_and(|state| state.leader.is_some());
        let (why, is_final) = match group.recovery(lost, 0) {
            // A survivor that returns late follows the others once it has waited for a leader.
            _ if is_expired(epoch) => ("the statement has expired".to_owned(), sees_leader),
            _ if !group.is_plausible(epoch.number, now()) => ("its number is far too high".to_owned(), true),
            Err(why) => (why.to_string(), sees_leader && matches!(why, NoRecovery::HasLeader(_))),
            Ok(best) if position(&best.source) != position(&epoch.source) => {
                (format!("{} is not the most advanced running survivor", epoch.source), false)
            }
            Ok(_) if votes => {
                self.enter(epoch.clone(), restart).await?;
                self.alarm("recovery", None);
                return Ok(Progress::Begun(epoch.clone()));
            }
            Ok(_) => return Ok(Progress::Waiting),
        };
        if votes {
            let text = format!("cannot recover {name}: {why}; run `orama cluster recover --dry-run`");
            self.facts.set_alarm_for(&format!("recovery-{name}"), &text, EVENT_ALARM);
        }
        Ok(if is_final { Progress::Dropped } else { Progress::Waiting })
    }

    /// `None` if this node is still in an earlier epoch.
    fn progress_of(&self, epoch: &Epoch) -> Result<Option<Progress>, String> {
        let record = self.record()?;
        let Some(own) = record.epoch.filter(|own| own.key() >= epoch.key()) else { return Ok(None) };
        self.alarm("recovery", None);
        Ok(Some(if record.removed { Progress::Dropped } else { Progress::Begun(own) }))
    }

    /// True once the data is replaced, or the rebuild refused.
    async fn rebuild(
        &mut self,
        sequence: u64,
        rebuild: &Rebuild,
        restart: &impl Restart,
    ) -> Result<bool, String> {
        let mut record = self.record()?;
        if record.rebuilt == sequence || record.rebuilding.is_some() {
            return Ok(record.rebuilt == sequence);
        }
        if now() >= rebuild.begin_before {
            return Ok(self.refuse_rebuild("the statement has expired"));
        }
        let poll = self.peers.all().await;
        if self.follow(&poll, restart).await? {
            return Ok(false);
        }
        match poll.group.may_rebuild(&rebuild.node, rebuild.trust_leader) {
            Ok(()) => {}
            // An election or a comparison is under way.
            Err(NoRebuild::NoLeader | NoRebuild::NotCompared) => return Ok(false),
            Err(why) => return Ok(self.refuse_rebuild(&why.to_string())),
        }
        self.alarm("rebuild", None);
        let rebuilding = Rebuilding { sequence, trust_leader: rebuild.trust_leader };
        // First on the disk: a node that is out of its group and does not know it would never return.
        record.rebuilding = Some(rebuilding);
        self.store(record)?;
        self.continue_rebuild(rebuilding, restart).await?;
        Ok(self.record()?.rebuilt == sequence)
    }

    fn store(&self, record: Record) -> Result<(), String> {
        record.store(&self.volume_root).map_err(|error| describe(&error))
    }

    fn refuse_rebuild(&self, why: &str) -> bool {
        let name = self.name();
        let text = format!("cannot rebuild {name}: {why}; see `orama cluster compare`");
        self.facts.set_alarm_for(&format!("rebuild-{name}"), &text, EVENT_ALARM);
        true
    }

    /// A voter that lost its log could help elect a leader that lacks acknowledged writes. So the node leaves the group first, and
    /// returns without a vote.
    pub(super) async fn continue_rebuild(
        &mut self,
        Rebuilding { sequence, trust_leader }: Rebuilding,
        restart: &impl Restart,
    ) -> Result<(), String> {
        let poll = self.peers.all().await;
        if self.follow(&poll, restart).await? {
            return Ok(());
        }
        let (own, group) = (self.peers.node_id(), poll.group);
        let Some(leader) = group.leader() else { return Ok(()) };
        let refusal = match group.may_rebuild(&own, trust_leader) {
            Err(NoRebuild::NotCompared) if group.voters().contains(&own) => return Ok(()),
            Err(why) if group.voters().contains(&own) => Some(why),
            _ if *leader != own
                && matches!(group.verdict(leader), Some(Verdict::Damaged(_) | Verdict::Diverged)) =>
            {
                Some(NoRebuild::BadLeader(leader.clone()))
            }
            _ => None,
        };
        let mut record = self.record()?;
        record.rebuilding = None;
        if let Some(why) = refusal {
            self.refuse_rebuild(&why.to_string());
            self.facts.statements().mark_done::<Rebuild>(sequence).await.map_err(|error| describe(&error))?;
            if group.voters().contains(&own) {
                return self.store(record);
            }
        } else {
            if let Err(why) = self.peers.leave(leader).await {
                tracing::info!("cannot leave {} for its rebuild yet: {why}", self.name());
                return Ok(());
            }
            if *leader == own {
                return Ok(());
            }
            tracing::warn!("rebuilding {} from {leader}", self.name());
            record.rebuilt = sequence;
        }
        self.rejoin()?;
        self.switch_to(&record, restart).await
    }
}
