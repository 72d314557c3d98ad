//! What the faults and the operator share in one run: the machines that are in use, the calendar, and when the faults end.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use orama_sim_kernel::Sim;

use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::machine::Machine;
use crate::trace::Trace;

#[derive(Clone)]
pub struct World {
    pub cluster: Cluster,
    pub ledger: Ledger,
    discarded: Rc<RefCell<BTreeSet<usize>>>,
    /// The last phase on the console of each host.
    phases: Rc<RefCell<BTreeMap<String, String>>>,
    /// Seconds by which every clock has been advanced.
    calendar: Rc<Cell<i64>>,
    healing: Rc<Cell<Duration>>,
}

impl World {
    pub fn new(cluster: Cluster) -> Self {
        let ledger = Ledger::new(&cluster.sim());
        let (phases, discarded, calendar, healing) = Default::default();
        let world = Self { cluster, ledger, discarded, phases, calendar, healing };
        let phases = world.phases.clone();
        world.trace().on_log(move |host, _, line| {
            if let Some(phase) =
                line.strip_prefix("phase ").or_else(|| Some(line.split_once("orama: phase ")?.1))
            {
                phases.borrow_mut().insert(host.to_owned(), phase.to_owned());
            }
        });
        world
    }

    pub fn sim(&self) -> Sim {
        self.cluster.sim()
    }

    pub fn trace(&self) -> &Trace {
        self.cluster.trace()
    }

    /// With its reason, as the console shows it. Empty while the agent does not run.
    pub fn phase(&self, machine: &Machine) -> String {
        machine.agent().and_then(|_| self.phases.borrow().get(&machine.name()).cloned()).unwrap_or_default()
    }

    pub fn add_machine(&self) -> Machine {
        let machine = self.cluster.add_machine();
        machine.host().step_clock(self.calendar.get());
        machine
    }

    /// Switches it off for the rest of the run.
    pub fn discard(&self, machine: &Machine) {
        self.discarded.borrow_mut().insert(machine.index());
        machine.power_cut();
    }

    pub fn is_discarded(&self, machine: &Machine) -> bool {
        self.discarded.borrow().contains(&machine.index())
    }

    pub fn in_use(&self) -> Vec<Machine> {
        self.cluster.machines().into_iter().filter(|machine| !self.is_discarded(machine)).collect()
    }

    pub fn advance_calendar(&self, seconds: i64) {
        self.calendar.set(self.calendar.get() + seconds);
        self.cluster.laptop().step_clock(seconds);
        self.cluster.machines().iter().for_each(|machine| machine.host().step_clock(seconds));
    }

    /// Until this is called, there are no faults.
    pub fn heal_at(&self, time: Duration) {
        self.healing.set(time);
    }

    /// As much of `length` as is left before all faults heal.
    pub fn until_healing(&self, length: Duration) -> Duration {
        length.min(self.healing.get().saturating_sub(self.sim().now()))
    }

    pub fn is_healed(&self) -> bool {
        self.sim().now() >= self.healing.get()
    }

    /// Whether `condition` came to hold within `limit`.
    pub async fn wait(&self, limit: Duration, every: Duration, mut condition: impl FnMut() -> bool) -> bool {
        let end = self.sim().now().saturating_add(limit);
        while !condition() {
            if self.sim().now() >= end {
                return false;
            }
            self.sim().sleep(every).await;
        }
        true
    }
}

pub fn names(machines: &[Machine]) -> String {
    Vec::from_iter(machines.iter().map(Machine::name)).join(" ")
}
