//! The oracle. It judges from disks, meshes, processes and the Raft model, and never from what a node says of itself.
//! A log line only tells it when to look. `world` reads the state; the other modules are pure.

mod alarms;
mod budget;
mod healed;
mod history;
mod keys;
mod programs;
mod report;
mod tasks;
#[cfg(test)]
mod tests;
mod world;

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::gateway::FleetReport;

use self::alarms::Alarms;
use self::budget::{Budget, Order};
use self::history::History;
use self::report::Timeline;
use self::tasks::Tasks;
pub(crate) use self::world::{CALM, GATEWAY, GUARDIAN};
use self::world::{Node, World};
use crate::cluster::Cluster;
use crate::coverage::Kind;
use crate::ledger::Ledger;
use crate::machine::{Event, Machine};

/// From the end of the last fault. The longest waits are a hold, a reshare after a boot and the waves of a rollout.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(3600);
/// How often processes, links and Raft groups are sampled.
const TICK: Duration = Duration::from_secs(1);
const SETTLE_PAUSE: Duration = Duration::from_secs(5);
/// A gateway reviews its alarms this often.
const ALARM_PAUSE: Duration = Duration::from_secs(20);
/// The report is also read while the cluster is unsettled, as it says whether a rollout is stopped.
const REPORT_EVERY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The rule that was broken.
    pub check: &'static str,
    pub text: String,
    /// Whose logs may explain it.
    pub hosts: Vec<String>,
}

impl Violation {
    fn new<'a>(check: &'static str, nodes: impl IntoIterator<Item = &'a Node>, text: String) -> Self {
        Self { check, text, hosts: nodes.into_iter().map(|node| node.host.clone()).collect() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.text)
    }
}

type Verdict = Result<(), Violation>;

/// Returns a violation of `$check` by `$nodes` unless the condition holds.
macro_rules! require {
    ($holds:expr, $check:expr, $nodes:expr, $($text:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err($crate::checks::Violation::new($check, $nodes, format!($($text)+)));
        }
    };
}
use require;

fn list(items: impl IntoIterator<Item: fmt::Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "none".into() } else { items.join(", ") }
}

#[derive(Clone)]
pub struct Checks {
    cluster: Cluster,
    ledger: Ledger,
    state: Rc<RefCell<State>>,
}

#[derive(Default)]
struct State {
    world: World,
    history: History,
    budget: Budget,
    timeline: Timeline,
    alarms: Alarms,
    tasks: Tasks,
    first: Option<Violation>,
    /// Log lines since the last tick that concern a check: time, host, program and line.
    lines: Vec<(Duration, String, String, String)>,
}

impl Checks {
    /// Call it before the first enrollment.
    pub fn start(cluster: &Cluster, ledger: &Ledger) -> Self {
        let checks = Self { cluster: cluster.clone(), ledger: ledger.clone(), state: Rc::default() };
        let (sim, trace) = (cluster.sim(), cluster.trace());
        trace.coverage().declare(
            Kind::Recovery,
            history::PATHS.into_iter().chain(budget::JUDGED).chain([report::JUDGED]).chain(tasks::JUDGED),
        );

        let (state, clock) = (checks.state.clone(), sim.clone());
        trace.on_log(move |host, program, line| {
            if Tasks::is_concerned(line) && program == GATEWAY {
                state.borrow_mut().tasks.read(line);
            }
            if programs::is_suspect(line) || Order::of(line).is_some() || budget::started(line).is_some() {
                state.borrow_mut().lines.push((clock.now(), host.into(), program.into(), line.into()));
            }
        });
        let this = checks.clone();
        ledger.on_end(move |entry| {
            this.judge(|state| {
                this.read_all(state)?;
                let judged = history::check_removal(&state.world, entry)?;
                judged
                    .into_iter()
                    .for_each(|name| this.cluster.trace().coverage().reach(Kind::Recovery, name));
                Ok(())
            });
        });
        let this = checks.clone();
        cluster.on_event(move |machine, event| {
            this.judge(|state| {
                state.world.read_ledger(&this.ledger, this.cluster.sim().now());
                if let Event::Started { service } = event
                    && let Some(judged) = state.tasks.start(&state.world, &machine.name(), service)?
                {
                    this.cluster.trace().coverage().reach(Kind::Recovery, judged);
                }
                programs::check_event(
                    &state.world,
                    machine.index(),
                    &machine.name(),
                    &machine.version(),
                    event,
                )
            });
        });
        let this = checks.clone();
        sim.spawn(async move {
            loop {
                let (host, path) = this.cluster.sim().next_disk_change().await;
                if let Some(machine) = this.cluster.machine_of(&host).filter(|_| world::is_watched(&path)) {
                    this.judge(|state| this.disk_changed(state, &machine));
                }
            }
        });
        let this = checks.clone();
        sim.spawn(async move {
            loop {
                this.cluster.sim().sleep(TICK).await;
                this.judge(|state| this.tick(state));
            }
        });
        checks
    }

    pub fn first(&self) -> Option<Violation> {
        self.state.borrow().first.clone()
    }

    /// Waits for the first violation.
    pub async fn violation(&self) -> Violation {
        loop {
            match self.first() {
                Some(violation) => return violation,
                None => self.cluster.sim().sleep(TICK).await,
            }
        }
    }

    /// Judges a report that the operator requested at `asked`, and has just received.
    pub fn observe(&self, report: &FleetReport, asked: Duration) {
        self.judge(|state| {
            // The report can be newer than the last sample, and show a node that has booted since.
            self.tick(state)?;
            let judged = state.timeline.check(&state.world, report, asked)?;
            judged.into_iter().for_each(|name| self.cluster.trace().coverage().reach(Kind::Recovery, name));
            for change in state.alarms.check(&state.world, report, asked)? {
                self.cluster.trace().step(format_args!("  {change}"));
            }
            Ok(())
        });
    }

    /// Waits until the cluster has recovered, and returns how long that took. Call it when all faults have healed.
    /// `report` runs `orama monitor report --json`, and `answer` runs the commands that a report suggests
    /// once it has passed the checks.
    pub async fn settle(
        &self,
        report: impl AsyncFn() -> Option<serde_json::Value>,
        answer: impl AsyncFn(&FleetReport),
    ) -> Result<Duration, Violation> {
        let sim = self.cluster.sim();
        let (began, mut asked, mut last) = (sim.now(), sim.now(), None);
        let mut waited_for = String::new();
        loop {
            let mut verdict = self.is_healed(last.as_ref());
            if verdict.is_ok() || sim.now() >= asked + REPORT_EVERY {
                asked = sim.now();
                last = report().await.and_then(|json| serde_json::from_value(json).ok());
                verdict = self.is_healed(last.as_ref());
                verdict =
                    verdict.and_then(|()| healed::check_report(&self.state.borrow().world, last.as_ref()));
                if let Some(report) = last.as_ref().filter(|_| verdict.is_ok()) {
                    self.observe(report, asked);
                    verdict = alarms::check_settled(&self.state.borrow().world, report);
                    answer(report).await;
                    sim.sleep(if verdict.is_ok() { Duration::ZERO } else { ALARM_PAUSE }).await;
                }
            }
            self.judge(|state| self.tick(state));
            self.first().map_or(Ok(()), Err)?;
            let Err(mut violation) = verdict else { return Ok(sim.now() - began) };
            if sim.now() >= began + SETTLE_LIMIT {
                let minutes = SETTLE_LIMIT.as_secs() / 60;
                violation.text = format!("{minutes} minutes after the last fault, {}", violation.text);
                return Err(violation);
            }
            if std::mem::replace(&mut waited_for, violation.text.clone()) != violation.text {
                self.cluster.trace().log("checks", "waiting", &violation.to_string());
            }
            sim.sleep(SETTLE_PAUSE).await;
        }
    }

    fn is_healed(&self, report: Option<&FleetReport>) -> Verdict {
        self.judge(|state| self.read_all(state));
        let state = &mut *self.state.borrow_mut();
        state.world.sample(&self.cluster);
        healed::check(&state.world, report).and_then(|()| state.tasks.check_settled(&state.world))
    }

    fn judge(&self, check: impl FnOnce(&mut State) -> Verdict) {
        let state = &mut *self.state.borrow_mut();
        if state.first.is_none() {
            state.first = check(state).err();
            state.first.iter().for_each(|it| self.cluster.trace().step(format_args!("VIOLATION {it}")));
        }
    }

    fn disk_changed(&self, state: &mut State, machine: &Machine) -> Verdict {
        if !self.read(state, machine)? {
            return Ok(());
        }
        // Changes of other disks may still be queued.
        self.check_keys(&state.world, machine).or_else(|_| self.read_all(state))
    }

    fn read_all(&self, state: &mut State) -> Verdict {
        let machines = self.cluster.machines();
        machines.iter().try_for_each(|machine| self.read(state, machine).map(drop))?;

        state.world.nodes.iter().try_for_each(|node| {
            keys::check(&state.world, node, Some(&|key| machines[node.machine].opens_with(key)))
        })
    }

    /// Returns whether the header has changed.
    fn read(&self, state: &mut State, machine: &Machine) -> Result<bool, Violation> {
        state.world.read_ledger(&self.ledger, self.cluster.sim().now());
        let has_changed = state.world.read_disk(machine);
        let nodes = state.world.nodes.iter().filter(|node| node.machine == machine.index());
        for node in nodes {
            require!(!node.has_bad_version, "a failed version serves", [node], "{node} uses one");
            for event in state.history.check(&state.world, node)? {
                self.note(node, event);
            }
        }
        Ok(has_changed)
    }

    /// The machine's own key, and those that it guards.
    fn check_keys(&self, world: &World, machine: &Machine) -> Verdict {
        let Some(changed) = world.nodes.iter().rfind(|node| node.machine == machine.index()) else {
            return Ok(());
        };
        keys::check(world, changed, Some(&|key| machine.opens_with(key)))?;
        let mut guarded = world.nodes.iter().filter(|node| node.holders().any(|it| it.node_id == changed.id));
        guarded.try_for_each(|node| keys::check(world, node, None))
    }

    fn tick(&self, state: &mut State) -> Verdict {
        state.world.read_ledger(&self.ledger, self.cluster.sim().now());
        // Before the next sample: an order is judged by what ran when it was given.
        for (time, host, program, line) in std::mem::take(&mut state.lines) {
            let machine = self.cluster.machines().into_iter().find(|machine| machine.name() == host);
            let index = machine.map(|machine| machine.index());
            programs::check_line(&state.world, index, &host, &program, &line)?;
            let Some(node) = index.and_then(|it| state.world.node_on(it)) else { continue };
            budget::started(&line).into_iter().for_each(|service| state.budget.end_outage(node, service));
            if let Some(order) = Order::of(&line)
                && let Some(judged) = state.budget.check(&state.world, node, &order, time)?
            {
                self.cluster.trace().coverage().reach(Kind::Recovery, judged);
            }
        }
        // A power cut changes a disk without a sync.
        for machine in state.world.sample(&self.cluster) {
            self.disk_changed(state, &machine)?;
        }
        state.budget.sample(&state.world);
        state.timeline.sample(&state.world);
        state.alarms.sample(&state.world);
        let led = self.cluster.raft().groups(world::REGISTRY).iter().filter(|it| it.commits).count();
        require!(led <= 1, "raft", [], "the registry is split into {led} groups that commit writes");
        let lost = self.cluster.raft().overwrites();
        require!(lost.is_empty(), "raft", [], "the registry lost committed writes: {}", list(&lost));
        for node in &state.world.nodes {
            state.history.sample(&state.world, node).into_iter().for_each(|event| self.note(node, event));
        }
        Ok(())
    }

    fn note(&self, node: &Node, event: history::Event) {
        let trace = self.cluster.trace();
        event.path.into_iter().for_each(|path| trace.coverage().reach(Kind::Recovery, path));
        match event.is_story {
            true => trace.step(format_args!("  {node} {}", event.text)),
            false => trace.log(&node.host, "checks", &event.text),
        }
    }
}
