//! docs/runbooks/node-will-not-unlock.md: the operator watches the consoles, and helps a locked node only where the manual
//! says that it cannot unlock by itself.

use std::time::Duration;

use super::{Command, Operator, node_id};
use crate::coverage::Kind;
use crate::ledger::Request::{Leave, Revoke};
use crate::ledger::{Harm, Outcome};
use crate::machine::{Header, Machine};

const WALLET: &str = "operator unlocks a node whose key the wallet keeps";
const RECOVERY_FILE: &str = "operator unlocks a node whose guardians are gone";
const APPROVAL: &str = "operator approves a held node";
const OLD_DISK: &str = "operator unlocks a node whose guardians have no share";
pub(super) const PATHS: [&str; 4] = [WALLET, RECOVERY_FILE, OLD_DISK, APPROVAL];

const LOOK_EVERY: Duration = Duration::from_secs(15);

impl Operator {
    /// Never returns. Unless `approves`, holds are left to expire.
    pub async fn attend(&self, approves: bool) {
        loop {
            self.world.sim().sleep(LOOK_EVERY).await;
            for machine in self.world.in_use() {
                // Until its removal is done, the registry may need its vote.
                let is_out = self.removals(&machine).contains(&Outcome::Accepted);
                let phase = if is_out { String::new() } else { self.world.phase(&machine) };
                let is_waiting = phase.starts_with("waiting-for-peers");
                if phase.starts_with("waiting-for-owner") {
                    self.unlock(&machine, WALLET).await;
                } else if is_waiting && self.has_lost_guardians(&machine) {
                    self.unlock(&machine, RECOVERY_FILE).await;
                } else if is_waiting && phase.contains("has no share") && self.has_restored_a_disk() {
                    self.unlock(&machine, OLD_DISK).await;
                } else if let Some(id) =
                    node_id(&machine).filter(|_| is_waiting && approves && phase.contains("withholds"))
                {
                    self.help(&Command::new(format!("node approve {id}")), APPROVAL).await;
                }
            }
        }
    }

    fn has_restored_a_disk(&self) -> bool {
        self.world.ledger.faults().iter().any(|fault| fault.harm == Harm::Rewind)
    }

    /// Whether so many of its guardians were removed or lost that the others cannot unlock it.
    pub(crate) fn has_lost_guardians(&self, machine: &Machine) -> bool {
        let Header::Enrolled(state) = machine.header() else { return false };
        let present = Vec::from_iter(
            self.world.in_use().iter().filter(|it| self.removals(it).is_empty()).filter_map(node_id),
        );
        state.custody.shares().is_some_and(|shares| {
            shares.holders().iter().filter(|holder| present.contains(&holder.node_id)).count()
                < usize::from(shares.k())
        })
    }

    /// By force, which does not wait for the others to reshare.
    fn removals(&self, machine: &Machine) -> Vec<Outcome> {
        let forced = self.world.ledger.entries().into_iter().filter(|entry| {
            entry.is_forced && matches!(entry.request, Leave { machine: it } | Revoke { machine: it } if it == machine.index())
        });
        forced.map(|entry| entry.outcome).collect()
    }

    async fn unlock(&self, machine: &Machine, path: &str) {
        // The file of a node that was invited, or whose enrollment was interrupted, waits at the gateway.
        if self.file_of(machine).is_none() {
            self.run(&Command::new("node export-recovery")).await;
        }
        if self.file_of(machine).is_none() {
            return;
        }
        let words = format!(
            "node unlock --node-ip {} --no-wait --tunnel never --recovery FILE",
            machine.host().address()
        );
        self.help(&Command { direct: Some(machine.clone()), ..Command::new(words) }, path).await;
    }

    async fn help(&self, command: &Command, path: &str) {
        if self.run(command).await.is_ok() {
            self.world.trace().coverage().reach(Kind::Recovery, path);
        }
    }
}
