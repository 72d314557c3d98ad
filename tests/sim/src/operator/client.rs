//! A client that writes to the service `store` from one member after another, throughout the run. The service may
//! refuse any write, but every reply must list all earlier acknowledged ones. Only `service accept` gives some up, and
//! only those that a forced removal or a restored disk has destroyed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Operator, node_id};
use crate::checks::Violation;
use crate::coverage::Kind;
use crate::ledger::Request;
use crate::machine::{Event, Machine, VISIT_LIMIT, directory_file, serving_address};
use crate::store::{FOLDER, Items, LOG, Receipt, STORE, TABLE, Writes};
use crate::world::names;

const WRITE: &str = "acknowledged write to the store";
const AFTER_REMOVAL: &str = "operator accepts the loss of a home";
const AFTER_RESTORE: &str = "operator accepts a restored home";
pub(super) const PATHS: [&str; 3] = [WRITE, AFTER_REMOVAL, AFTER_RESTORE];

const PACE: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// In a settled cluster, for an alarm to appear and for its step to work.
const SERVE_LIMIT: Duration = Duration::from_secs(10 * 60);
const LOST: &str = "an acknowledged write is lost";

#[derive(Default)]
pub(super) struct Client {
    writes: Writes,
    /// The machine that started the service last.
    home: Option<Machine>,
    /// The machines that have run it, or were to get it.
    homes: BTreeSet<usize>,
    /// Each restored machine, the time of its restore, and the items that its disk had then.
    restores: Vec<(usize, Duration, Items)>,
    /// By the visitor's machine: when its last write was sent, or why it failed.
    visits: BTreeMap<usize, Result<Duration, String>>,
}

impl Operator {
    /// Call it before the first enrollment.
    pub fn start_client(&self) {
        let client = self.client.clone();
        self.world.cluster.on_event(move |machine, event| {
            if matches!(event, Event::Started { service } if service == STORE) {
                let client = &mut *client.borrow_mut();
                client.homes.insert(machine.index());
                client.home = Some(machine.clone());
            }
        });
        self.world.sim().spawn(self.clone().write_for_ever());
        self.world.sim().spawn(self.clone().watch_instances());
    }

    /// The machine that started the store last.
    pub(crate) fn store_home(&self) -> Option<Machine> {
        self.client.borrow().home.clone()
    }

    /// When the last write was sent that the store has acknowledged.
    pub(crate) fn last_write_sent(&self) -> Option<Duration> {
        self.client.borrow().visits.values().flatten().max().copied()
    }

    pub(crate) fn note_restore(&self, machine: &Machine, snapshot_at: Duration) {
        let client = &mut *self.client.borrow_mut();
        client.writes.note_restore(machine.index(), snapshot_at, 2 * VISIT_LIMIT);
        client.restores.push((machine.index(), self.world.sim().now(), items_on(machine)));
    }

    /// Fails the run if this alarm blames a snapshot although no disk was restored.
    pub(crate) fn check_hold(&self, alarm: &str) {
        if alarm.contains("restored from a snapshot") && self.client.borrow().restores.is_empty() {
            self.fail("the store is held without cause", alarm.into());
        }
    }

    /// Waits until each member's client has had a write acknowledged since the last fault and command. Returns whether
    /// that took a command.
    pub async fn until_store_serves(&self) -> Result<bool, Violation> {
        let ledger = &self.world.ledger;
        let refusal = || {
            let (faults, entries) = (ledger.faults().into_iter(), ledger.entries().into_iter());
            let ends = faults.map(|it| it.ended).chain(entries.map(|it| it.ended));
            let calm = ends.map(|ended| ended.unwrap_or(Duration::MAX)).max().unwrap_or_default();
            self.members().into_iter().find_map(|it| match self.client.borrow().visits.get(&it.index()) {
                Some(Ok(sent)) if *sent >= calm => None,
                Some(Err(why)) => Some((it.name(), why.clone())),
                _ => Some((it.name(), "a command still runs".into())),
            })
        };
        let before = ledger.entries().len();
        self.world.wait(SERVE_LIMIT, LOOK_EVERY, || refusal().is_none()).await;
        let Some((host, why)) = refusal() else { return Ok(ledger.entries().len() > before) };
        let text = format!("no alarm has named a step that helps the client on {host}: {why}");
        let hosts = [host].into_iter().chain(self.store_home().map(|it| it.name())).collect();
        Err(Violation { check: "the store stays closed", text, hosts })
    }

    async fn write_for_ever(self) {
        let (sim, trace) = (self.world.sim(), self.world.trace());
        let mut last = None;
        for item in 1..=u64::MAX {
            sim.sleep(PACE).await;
            let members = self.members();
            let Some(from) = members.get(item as usize % members.len().max(1)) else { continue };
            let (sent, visited) = (sim.now(), from.visit(item).await);
            let outcome = visited.as_ref().map(|_| sent).map_err(String::clone);
            self.client.borrow_mut().visits.insert(from.index(), outcome);
            let Ok(visited) = visited else { continue };
            let machines = self.world.cluster.machines();
            let machine = machines.iter().position(|it| it.name() == visited.host).expect("a machine's name");
            if last.replace(machine) != Some(machine) {
                trace
                    .step(format_args!("  {} acknowledges the store's writes, from {item} on", visited.host));
            }
            trace.coverage().reach(Kind::Recovery, WRITE);
            let (receipt, items) = (Receipt { sent, machine }, Items(visited.items.into()));
            if let Err(lost) = self.client.borrow_mut().writes.acknowledge(item, receipt, &items) {
                let (host, from) = (&visited.host, from.name());
                self.fail_on(LOST, host, format!("{host} tells {from} that it lacks {}", span(&lost)));
            }
        }
    }

    /// Fails the run if the members' directories lead to two running instances.
    async fn watch_instances(self) {
        let sim = self.world.sim();
        loop {
            sim.sleep(LOOK_EVERY).await;
            let mut running = self.world.in_use();
            running.retain(|it| it.services().contains_key(STORE));
            if running.len() < 2 {
                continue;
            }
            let (forced_out, members) = (self.forced_out(), self.members());
            let reached = |from: &Machine| {
                let directory = from.host().read(directory_file().to_str()?)?;
                sim.would_reach(&from.host(), serving_address(&directory)?)
            };
            let reached = Vec::from_iter(members.iter().filter(|it| it.is_unlocked()).filter_map(reached));
            running.retain(|it| reached.contains(&it.host()) && !forced_out.contains_key(&it.index()));
            if let [first, _, ..] = &running[..] {
                let text = format!("{} all take connections", names(&running));
                self.fail_on("the store runs twice", &first.name(), text);
            }
        }
    }

    /// The machines whose removal by force has begun, each with the time at which its last command ended.
    fn forced_out(&self) -> BTreeMap<usize, Option<Duration>> {
        let forced = self.world.ledger.entries().into_iter().filter(|entry| entry.is_forced);
        let removals = forced.flat_map(|entry| {
            let machines = match entry.request {
                Request::Leave { machine } | Request::Revoke { machine } => vec![machine],
                Request::Recover { lost } => lost,
                _ => Vec::new(),
            };
            machines.into_iter().map(move |machine| (machine, entry.ended))
        });
        removals.collect()
    }

    /// Returns the machine that this command makes the store's home.
    pub(crate) fn new_home(&self, words: &str) -> Option<Machine> {
        let is_for_store =
            ["move", "accept"].iter().any(|it| words.starts_with(&format!("service {it} {STORE} ")));
        let is_named = |it: &Machine| node_id(it).is_some_and(|id| words.split(' ').any(|word| word == id));
        is_for_store.then(|| self.world.in_use().into_iter().rfind(is_named))?
    }

    /// Called before each command, since an error's next step may be `service accept` too.
    pub(super) fn note_command(&self, words: &str) {
        let Some(home) = self.new_home(words) else { return };
        if words.starts_with("service accept") {
            self.give_up_writes(&home);
        }
        self.client.borrow_mut().homes.insert(home.index());
    }

    /// Gives up the writes that this machine lacks. The operator only follows advice, so the product is at fault if
    /// they could have been kept.
    fn give_up_writes(&self, home: &Machine) {
        let (client, forced_out) = (&mut *self.client.borrow_mut(), self.forced_out());
        client.writes.abandon(forced_out.keys().copied());
        let missing = client.writes.missing_from(&items_on(home));
        let Some((last, _)) = missing.last_key_value() else { return };
        let cause = |(item, receipt): (&u64, &Receipt)| {
            let explains = |machine: &usize, ended: Option<Duration>| {
                let is_later = *machine == receipt.machine || ended.is_none_or(|ended| ended >= receipt.sent);
                client.homes.contains(machine) && is_later
            };
            let mut restores = client.restores.iter();
            if restores
                .any(|(machine, at, kept)| *at >= receipt.sent && !kept.has(*item) && explains(machine, None))
            {
                return Some(AFTER_RESTORE);
            }
            forced_out.iter().any(|(machine, ended)| explains(machine, *ended)).then_some(AFTER_REMOVAL)
        };
        // Each missing write needs a cause, and that of the last one is counted.
        let path = missing.iter().map(cause).try_fold(AFTER_REMOVAL, |_, cause| cause);
        let mut keepers = self.world.in_use();
        keepers.retain(|it| !forced_out.contains_key(&it.index()) && items_on(it).has(*last));
        let (lost, name) = (Vec::from_iter(missing.keys().copied()), home.name());
        let advice = format!("the operator is told to accept {name}, which lacks {}", span(&lost));
        match path {
            _ if !keepers.is_empty() => {
                self.fail_on(LOST, &name, format!("{advice}; {} has them", names(&keepers)))
            }
            None => self.fail_on(
                LOST,
                &name,
                format!("{advice}; no forced removal or restore has destroyed them all"),
            ),
            Some(path) => self.world.trace().coverage().reach(Kind::Recovery, path),
        }
        self.world.trace().step(format_args!("  the owner gives up {}", span(&lost)));
        client.writes.give_up(lost);
    }

    fn fail_on(&self, check: &'static str, host: &str, text: String) {
        self.failure.borrow_mut().get_or_insert(Violation { check, text, hosts: vec![host.into()] });
    }
}

/// What the store would have if it started on this machine.
fn items_on(machine: &Machine) -> Items {
    let [log, table] = [LOG, TABLE].map(|name| machine.volume_file(&format!("{FOLDER}/{name}")));
    Items::of_files(&log.unwrap_or_default(), &table.unwrap_or_default())
}

fn span(items: &[u64]) -> String {
    format!("{} writes, from {} to {}", items.len(), items[0], items[items.len() - 1])
}
