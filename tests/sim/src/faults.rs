//! The faults. Each picks its victims, lasts for a while, and heals. They overlap: a machine, link or disk works again
//! when the last fault on it has ended.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use orama_sim_kernel::{Host, Link};

use crate::coverage::Kind;
use crate::ledger::Harm;
use crate::machine::{Machine, VOLUME};
use crate::raft::REGISTRY;
use crate::schedule::Dice;
use crate::world::{World, names};

const DAY_SECONDS: i64 = 24 * 3600;
/// Longer than a guardian waits for a heartbeat before it holds a key down.
const ABSENCE: Duration = Duration::from_secs(17 * 60);
/// Longer than the first node takes to try a new release.
const ROLLOUT_START: Duration = Duration::from_secs(10 * 60);
/// How long a machine is watched for the write at which it loses power.
const WRITE_WINDOW: Duration = Duration::from_secs(90);
/// The store, its node's counter and the witnesses of that write every few seconds, and would attract most cuts.
const ROUTINE_WRITES: &[&str] = &["data/store/", "stamps.json", "copies.json"];

actions! {
    Fault:
    PowerCut = "power cut of one node", 5;
    PowerCutOfSeveral = "power cut of several nodes", 2;
    PowerCutOfAll = "power cut of all nodes", 1;
    PowerCutAtWrite = "power cut at a write", 8;
    FullDisk = "full disk", 4;
    Partition = "two-way partition", 5;
    OneWayPartition = "one-way partition", 5;
    Delay = "delay", 5;
    LostReplies = "lost replies", 5;
    RegistryOutage = "registry outage", 4;
    Election = "election", 3;
    ClockStep = "clock step", 4;
    OffForMonths = "node off for months", 1;
    Panic = "panicking loop", 6;
    KilledService = "killed service", 6;
}

/// A fault that several steps may inflict at once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Off,
    Full,
    Armed,
}

struct BadLink {
    step: u64,
    from: Host,
    to: Host,
    link: Link,
}

#[derive(Clone)]
pub struct Faults {
    world: World,
    /// How many faults keep each machine in each state.
    states: Rc<RefCell<BTreeMap<(usize, State), u32>>>,
    links: Rc<RefCell<Vec<BadLink>>>,
    outages: Rc<Cell<u32>>,
}

impl Faults {
    pub fn new(world: &World) -> Self {
        world.trace().coverage().declare(Kind::Fault, Fault::ALL.iter().map(|fault| fault.name()));
        Self { world: world.clone(), states: Rc::default(), links: Rc::default(), outages: Rc::default() }
    }

    /// Returns when the fault has healed.
    pub async fn inflict(&self, fault: Fault, mut dice: Dice) {
        let all = self.world.in_use();
        let running = Vec::from_iter(all.iter().filter(|machine| machine.agent().is_some()).cloned());
        let Some(one) = dice.pick(&running).or_else(|| dice.pick(&all)) else { return };
        let length = if dice.one_in(40) { dice.span(60, 1200) } else { dice.span(1, 20) };
        match fault {
            Fault::PowerCut => self.power_cut(fault, &[one], length).await,
            Fault::PowerCutOfSeveral => {
                let count = 2 + dice.below(all.len().saturating_sub(2));
                self.power_cut(fault, &dice.several(all, count), length).await;
            }
            Fault::PowerCutOfAll => self.power_cut(fault, &all, length).await,
            Fault::PowerCutAtWrite => {
                let count = 1 + dice.below(3);
                let write = 1 + dice.below(12) as u64;
                let spared = if dice.one_in(5) { &[] } else { ROUTINE_WRITES };
                self.cut_at_write(dice.several(running, count), (write, spared), length).await;
            }
            Fault::FullDisk => self.full_disk(&one, length).await,
            Fault::Partition | Fault::OneWayPartition | Fault::Delay => {
                let count = 1 + dice.below(all.len() / 2);
                let side = dice.several(all, count);
                self.between(fault, &side, length, &mut dice).await;
            }
            Fault::LostReplies if dice.one_in(2) => {
                let count = 1 + dice.below(4) as u32;
                self.note(fault, format_args!("{count} of the registry"));
                self.world.cluster.raft().lose_replies(REGISTRY, count);
            }
            Fault::LostReplies => self.between(fault, &[one], length, &mut dice).await,
            Fault::RegistryOutage => {
                self.note(fault, format_args!("for {length:.1?}"));
                let raft = self.world.cluster.raft();
                self.outages.set(self.outages.get() + 1);
                raft.set_outage(REGISTRY, true);
                self.last(Harm::Other, &[], length).await;
                self.outages.set(self.outages.get() - 1);
                raft.set_outage(REGISTRY, self.outages.get() > 0);
            }
            Fault::Election => {
                self.note(fault, "of the registry");
                self.world.cluster.raft().force_election(REGISTRY);
            }
            Fault::ClockStep => {
                let seconds = dice.span(1, 2 * DAY_SECONDS as u64).as_secs() as i64;
                let seconds = if dice.one_in(2) { seconds } else { -seconds };
                self.note(fault, format_args!("{} by {seconds} s for {length:.1?}", one.name()));
                one.host().step_clock(seconds);
                self.last(Harm::Other, std::slice::from_ref(&one), length).await;
                one.host().step_clock(-seconds);
            }
            Fault::OffForMonths => self.off_for_months(&one, &mut dice).await,
            Fault::Panic => {
                let Some(name) = dice.pick(&one.loops()) else { return };
                self.crash(fault, &one, &name, Machine::panic_loop).await;
            }
            Fault::KilledService => {
                let Some(name) = dice.pick(&Vec::from_iter(one.services().into_keys())) else { return };
                self.crash(fault, &one, &name, Machine::kill_service).await;
            }
        }
    }

    /// After the other faults have healed.
    pub async fn keep_away(&self, mut dice: Dice) {
        self.world.heal_at(self.world.sim().now() + ABSENCE);
        self.power_cut(Fault::PowerCut, &dice.several(self.world.in_use(), 1), ABSENCE).await;
    }

    /// After the other faults have healed. The first node that boots another release loses power until it is back on its own.
    pub async fn spoil_trial(self) {
        self.world.heal_at(self.world.sim().now() + ROLLOUT_START);
        let before = Vec::from_iter(self.world.in_use().into_iter().map(|it| (it.version(), it)));
        let on_trial =
            || before.iter().find(|(version, it)| it.agent().is_some() && it.version() != *version);
        let look = Duration::from_millis(200);
        while self.world.wait(self.world.until_healing(Duration::MAX), look, || on_trial().is_some()).await {
            let Some((version, machine)) = on_trial().filter(|_| !self.world.is_healed()) else { break };
            self.power_cut(Fault::PowerCut, std::slice::from_ref(machine), Duration::from_secs(1)).await;
            self.world.wait(WRITE_WINDOW, look, || machine.is_unlocked() || on_trial().is_some()).await;
            if machine.version() == *version {
                break;
            }
        }
        self.world.heal_at(self.world.sim().now());
    }

    fn note(&self, fault: Fault, detail: impl std::fmt::Display) {
        self.world.trace().coverage().reach(Kind::Fault, fault.name());
        self.world.trace().step(format_args!("{}: {detail}", fault.name()));
    }

    /// Keeps a fault in the ledger while it lasts.
    async fn last(&self, harm: Harm, machines: &[Machine], length: Duration) {
        let id = self.world.ledger.inject(harm, &Vec::from_iter(machines.iter().map(Machine::index)));
        self.world.sim().sleep(self.world.until_healing(length)).await;
        self.world.ledger.heal(id);
    }

    /// Whether the machine was not in that state before.
    fn enter(&self, machine: &Machine, state: State) -> bool {
        let mut states = self.states.borrow_mut();
        let count = states.entry((machine.index(), state)).or_default();
        *count += 1;
        *count == 1
    }

    /// Whether no other fault keeps the machine in that state.
    fn leave(&self, machine: &Machine, state: State) -> bool {
        let mut states = self.states.borrow_mut();
        let count = states.entry((machine.index(), state)).or_default();
        *count -= 1;
        *count == 0
    }

    fn is_in(&self, machine: &Machine, state: State) -> bool {
        self.states.borrow().get(&(machine.index(), state)).is_some_and(|count| *count > 0)
    }

    async fn crash(&self, fault: Fault, machine: &Machine, name: &str, strike: fn(&Machine, &str) -> bool) {
        if strike(machine, name) {
            self.note(fault, format_args!("{name} on {}", machine.name()));
            // It takes effect when the program next runs.
            self.last(Harm::Crash, std::slice::from_ref(machine), Duration::from_secs(1)).await;
        }
    }

    async fn power_cut(&self, fault: Fault, machines: &[Machine], length: Duration) {
        self.note(fault, format_args!("{} for {length:.1?}", names(machines)));
        self.switch_off(machines);
        self.last(Harm::Other, machines, length).await;
        self.switch_on(machines);
    }

    pub(crate) fn switch_off(&self, machines: &[Machine]) {
        for machine in machines {
            self.enter(machine, State::Off);
            machine.power_cut();
        }
    }

    pub(crate) fn switch_on(&self, machines: &[Machine]) {
        for machine in machines {
            if self.leave(machine, State::Off) && !self.world.is_discarded(machine) {
                machine.power_on();
            }
        }
    }

    /// Nodes write seldom, so several are armed, and the first to reach that write loses power.
    pub(crate) async fn cut_at_write(
        &self,
        mut machines: Vec<Machine>,
        (write, spared): (u64, &'static [&str]),
        length: Duration,
    ) {
        machines.retain(|machine| !self.is_in(machine, State::Armed));
        for machine in &machines {
            self.enter(machine, State::Armed);
            machine.host().spare_writes(spared);
            machine.host().cut_power_at_write(write);
        }
        let is_hit = |machine: &&Machine| {
            !machine.is_on() && !self.is_in(machine, State::Off) && !self.world.is_discarded(machine)
        };
        let window = self.world.until_healing(WRITE_WINDOW);
        self.world.wait(window, Duration::from_millis(100), || machines.iter().any(|it| is_hit(&it))).await;
        let hit = Vec::from_iter(machines.iter().filter(is_hit).cloned());
        for machine in &machines {
            self.leave(machine, State::Armed);
            machine.host().cut_power_at_write(0);
        }
        if !hit.is_empty() {
            self.power_cut(Fault::PowerCutAtWrite, &hit, length).await;
        }
    }

    pub(crate) async fn full_disk(&self, machine: &Machine, length: Duration) {
        self.note(Fault::FullDisk, format_args!("{} for {length:.1?}", machine.name()));
        self.enter(machine, State::Full);
        machine.host().set_full(Some(VOLUME));
        self.last(Harm::FullDisk, std::slice::from_ref(machine), length).await;
        if self.leave(machine, State::Full) {
            machine.host().set_full(None);
        }
    }

    /// Spoils the links between `side` and all others, at times also the operator.
    async fn between(&self, fault: Fault, side: &[Machine], length: Duration, dice: &mut Dice) {
        let is_other = |machine: &Machine| side.iter().all(|it| it.index() != machine.index());
        let mut others = Vec::from_iter(self.world.in_use().into_iter().filter(is_other).map(|it| it.host()));
        // Lost replies: requests still arrive on the connections that are open.
        if fault == Fault::LostReplies || dice.one_in(2) {
            others.push(self.world.cluster.laptop());
        }
        let (outward, inward, direction) = match fault {
            Fault::OneWayPartition if dice.one_in(2) => (false, true, "to"),
            Fault::OneWayPartition | Fault::LostReplies => (true, false, "from"),
            _ => (true, true, "around"),
        };
        let (link, how) = match fault {
            Fault::Delay => {
                let delay = dice.span(0, 4);
                (Link { up: true, delay }, format!("{delay:?} "))
            }
            _ => (Link { up: false, ..Link::GOOD }, String::new()),
        };
        self.note(fault, format_args!("{how}{direction} {} for {length:.1?}", names(side)));
        let (step, mut pairs) = (dice.seed(), Vec::new());
        for (inside, outside) in
            side.iter().flat_map(|it| others.iter().map(|other| (it.host(), other.clone())))
        {
            pairs.extend(outward.then(|| (inside.clone(), outside.clone())));
            pairs.extend(inward.then_some((outside, inside)));
        }
        self.links.borrow_mut().extend(pairs.iter().cloned().map(|(from, to)| BadLink {
            step,
            from,
            to,
            link,
        }));
        self.set_links(&pairs);
        self.last(Harm::Other, side, length).await;
        self.links.borrow_mut().retain(|bad| bad.step != step);
        self.set_links(&pairs);
    }

    fn set_links(&self, pairs: &[(Host, Host)]) {
        for (from, to) in pairs {
            let links = self.links.borrow();
            let here = links
                .iter()
                .filter(|bad| bad.from.address() == from.address() && bad.to.address() == to.address());
            let worst = |all: Link, bad: &BadLink| Link {
                up: all.up && bad.link.up,
                delay: all.delay.max(bad.link.delay),
            };
            self.world.sim().set_link(from, to, here.fold(Link::GOOD, worst));
        }
    }

    /// Running for months would take too long. So the others go on for a while, all calendars advance during a power
    /// outage, and the node returns after the others.
    async fn off_for_months(&self, machine: &Machine, dice: &mut Dice) {
        let (days, absent) = (40 + dice.below(360) as i64, std::slice::from_ref(machine));
        self.note(Fault::OffForMonths, format_args!("{} for {days} days", machine.name()));
        self.switch_off(absent);
        self.last(Harm::Other, absent, dice.span(15, 120)).await;
        let all = self.world.in_use();
        self.world.trace().step(format_args!("{days} days pass while all nodes are off"));
        self.switch_off(&all);
        self.world.advance_calendar(days * DAY_SECONDS);
        self.last(Harm::Other, &all, Duration::from_secs(1)).await;
        self.switch_on(&all);
        self.last(Harm::Other, absent, dice.span(15, 120)).await;
        self.switch_on(absent);
    }
}
