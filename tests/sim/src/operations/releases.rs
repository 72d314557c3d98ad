//! A release is published and rolls out by itself; then it is kept, rolled back or finalized. The operator follows it, and
//! steps in as docs/runbooks/failed-update.md says.

use std::time::Duration;

use orama_protocol::gateway::{FleetReport, NodeReport};
use orama_protocol::states::Keeper;
use orama_protocol::update::UpdateState;

use super::{Operation, Operations, Subject, WAIT};
use crate::coverage::Kind;
use crate::ledger::{Outcome, Request};
use crate::operator::{Command, node_id};
use crate::schedule::Dice;

const ALLOW: &str = "operator allows a release that a fault has stopped";
const REINSTALL: &str = "operator installs a release that a fault has rolled back";
const BY_HAND: &str = "operator updates a node whose key the wallet keeps";
pub(super) const PATHS: [&str; 3] = [ALLOW, REINSTALL, BY_HAND];

const LOOK_EVERY: Duration = Duration::from_secs(30);
/// In a smaller cluster no key has a guardian to spare, so the budget allows no reboot.
const LEAST_FOR_A_REBOOT: usize = orama_keyshare::K_MIN as usize + 2;
/// After the faults. A bad release takes three failed trials.
const ROLLOUT_LIMIT: Duration = Duration::from_secs(90 * 60);

impl Operations {
    pub(super) async fn release(&self, operation: Operation, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Release).await?;
        let before = self.operator.members().iter().map(|machine| machine.version()).min()?;
        // The same number of digits, so that versions compare as text.
        let version = format!("1.{}.0", 100 + self.next_number());
        let is_good = operation != Operation::Update || !dice.one_in(4);
        let id = self.world.ledger.ask(Request::Update { version: version.clone(), is_good }, false);
        self.world.trace().step(format_args!("{} release {version}", if is_good { "good" } else { "bad" }));
        self.world.cluster.publish(&version, is_good).await;
        let wanted = if operation == Operation::Rollback { 1 + dice.below(3) } else { usize::MAX };
        let has_ended = self.follow(&version, is_good, wanted, dice).await;
        self.world.ledger.end(id, if has_ended { Outcome::Accepted } else { Outcome::Unknown });
        has_ended.then(|| self.world.trace().coverage().reach(Kind::Operation, Operation::Update.name()))?;
        let (request, words) = match operation {
            Operation::Rollback => (
                Request::Rollback { version: before },
                format!("node rollback --all --from {version} --yes {WAIT}"),
            ),
            Operation::Finalize => {
                (Request::Finalize { version: version.clone() }, format!("release finalize {version} --yes"))
            }
            _ => return Some(()),
        };
        self.count(operation, &self.finish(request, words, dice).await)
    }

    /// A node that joins fewer than five others leaves its key with the wallet.
    pub async fn update_a_small_cluster(&self, mut dice: Dice) {
        while self.operator.members().len() >= LEAST_FOR_A_REBOOT {
            if self.remove(Operation::Leave, &mut dice).await.is_none() {
                return;
            }
        }
        self.grow(&mut dice).await;
        self.release(Operation::Finalize, &mut dice).await;
    }

    /// Until `wanted` nodes or all have passed the trial of a good release, or a bad one is stopped.
    async fn follow(&self, version: &str, is_good: bool, wanted: usize, dice: &mut Dice) -> bool {
        let sim = self.world.sim();
        let end = sim.now() + self.world.until_healing(Duration::MAX) + ROLLOUT_LIMIT;
        let mut waiting = String::from("no gateway answers");
        while sim.now() < end {
            if self.world.is_healed() && self.operator.members().len() < LEAST_FOR_A_REBOOT {
                return false;
            }
            if self.world.is_healed() {
                self.renew_lost_shares(dice).await;
            }
            if let Some(mut report) = self.operator.report().await {
                let members = Vec::from_iter(self.operator.members().iter().filter_map(node_id));
                report.nodes.retain(|node| members.contains(&node.node_id));
                let behind = Vec::from_iter(report.nodes.iter().filter(|node| !has_passed(node, version)));
                let updated = report.nodes.len() - behind.len();
                if if is_good { updated >= wanted.min(members.len()) } else { is_stopped(&report, version) } {
                    return true;
                }
                let why = |node: &&NodeReport| {
                    node.os_update.as_ref().map(|it| format!("{}: {} {:?}", node.node_id, it.state, it.why))
                };
                waiting = Vec::from_iter(behind.iter().filter_map(why)).join("; ");
                self.step_in(&report, version, is_good).await;
            }
            sim.sleep(LOOK_EVERY).await;
        }
        self.operator.fail("a rollout does not end", format!("release {version}: {waiting}"));
        false
    }

    async fn step_in(&self, report: &FleetReport, version: &str, is_good: bool) {
        let run = async |words: String, path: Option<&str>| {
            let is_ok = self.operator.run(&Command::new(words)).await.is_ok();
            path.into_iter()
                .filter(|_| is_ok)
                .for_each(|path| self.world.trace().coverage().reach(Kind::Recovery, path));
        };
        let mut unaware = Vec::new();
        for node in report.nodes.iter().filter(|node| node.reachable && node.version != version) {
            let (id, Some(update)) = (&node.node_id, &node.os_update) else { continue };
            let is_idle = update.state == UpdateState::Idle;
            if is_idle && update.rolled_back.as_ref().is_some_and(|it| it.release.version == version) {
                if is_good {
                    run(format!("node update {id} --to {version}"), Some(REINSTALL)).await;
                }
            } else if is_idle && update.newest.as_ref().is_none_or(|newest| newest.version != version) {
                unaware.push(id.as_str());
            } else if update.state == UpdateState::Ready
                && node.custody.as_ref().is_some_and(|key| key.keeper == Keeper::Wallet)
            {
                run(format!("node update {id} --now {WAIT}"), Some(BY_HAND)).await;
            }
        }
        // They would look within the hour.
        if !unaware.is_empty() {
            run(format!("node update --check {}", unaware.join(" ")), None).await;
        }
        if is_good && is_stopped(report, version) {
            run(format!("node update --allow {version}"), Some(ALLOW)).await;
        }
    }
}

fn has_passed(node: &NodeReport, version: &str) -> bool {
    node.healthy
        && node.version == version
        && node.os_update.as_ref().is_some_and(|it| it.state != UpdateState::Trial)
}

fn is_stopped(report: &FleetReport, version: &str) -> bool {
    report.rollout.iter().flat_map(|it| &it.releases).any(|it| it.version == version && it.stopped.is_some())
}
