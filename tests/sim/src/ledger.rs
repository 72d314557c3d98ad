//! What the operator asked for and how each request ended, and which faults were injected. The checks compare the
//! cluster with this record; nothing in it comes from a node. Machines are named by their index.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use orama_sim_kernel::Sim;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Also of the first node.
    Enroll {
        machine: usize,
        is_worker: bool,
    },
    Leave {
        machine: usize,
    },
    Revoke {
        machine: usize,
    },
    /// Reboot, power off, stop, start or restart.
    Disrupt {
        machine: usize,
    },
    /// `is_good`: the release passes its trial.
    Update {
        version: String,
        is_good: bool,
    },
    /// From the release of the last update, to this one.
    Rollback {
        version: String,
    },
    Finalize {
        version: String,
    },
    /// Also profile and network trials. The signed statement contains `marker`, and no earlier one does.
    Settings {
        marker: String,
    },
    Role {
        machine: usize,
        is_worker: bool,
    },
    /// `service move` or `service accept`, after which the store runs on this machine.
    Home {
        machine: usize,
    },
    Rotate,
    Succession,
    Checkpoint,
    Restore,
    /// From quorum loss, giving these machines up.
    Recover {
        lost: Vec<usize>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Running,
    /// The cluster has taken it on, and must complete it without the operator: exit code 0, or 6 if the manual says so.
    Accepted,
    /// It failed or was interrupted, and may or may not have had its effect.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub request: Request,
    pub is_forced: bool,
    pub outcome: Outcome,
    pub began: Duration,
    pub ended: Option<Duration>,
}

/// As far as the checks tell faults apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// A program is killed, or one of its loops made to panic.
    Crash,
    FullDisk,
    /// The machine or its disk is gone permanently. The fault ends when the node is removed.
    Loss,
    /// The disk is restored from a snapshot. The fault ends when the node is unlocked.
    Rewind,
    /// Nothing is expected of this machine any more, and its shares do not count.
    Lying,
    Other,
}

#[derive(Clone, Debug)]
pub struct Injected {
    pub harm: Harm,
    pub machines: Vec<usize>,
    pub began: Duration,
    pub ended: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub struct RequestId(usize);

#[derive(Clone, Copy, Debug)]
pub struct FaultId(usize);

type Listener = Box<dyn Fn(&Entry)>;

#[derive(Clone)]
pub struct Ledger {
    sim: Sim,
    entries: Rc<RefCell<Vec<Entry>>>,
    faults: Rc<RefCell<Vec<Injected>>>,
    on_end: Rc<OnceCell<Listener>>,
}

impl Ledger {
    pub fn new(sim: &Sim) -> Self {
        Self { sim: sim.clone(), entries: Rc::default(), faults: Rc::default(), on_end: Rc::default() }
    }

    /// Call it before the command starts. A command that is run again is the same request.
    pub fn ask(&self, request: Request, is_forced: bool) -> RequestId {
        let mut entries = self.entries.borrow_mut();
        entries.push(Entry {
            request,
            is_forced,
            outcome: Outcome::Running,
            began: self.sim.now(),
            ended: None,
        });
        RequestId(entries.len() - 1)
    }

    pub fn end(&self, id: RequestId, outcome: Outcome) {
        let entry = Entry { outcome, ended: Some(self.sim.now()), ..self.entries.borrow()[id.0].clone() };
        self.entries.borrow_mut()[id.0] = entry.clone();
        self.on_end.get().into_iter().for_each(|listener| listener(&entry));
    }

    /// For what must be true when a command returns. Only the first listener counts.
    pub(crate) fn on_end(&self, listener: impl Fn(&Entry) + 'static) {
        self.on_end.get_or_init(|| Box::new(listener));
    }

    /// Call it before the fault begins.
    pub fn inject(&self, harm: Harm, machines: &[usize]) -> FaultId {
        let mut faults = self.faults.borrow_mut();
        faults.push(Injected { harm, machines: machines.to_vec(), began: self.sim.now(), ended: None });
        FaultId(faults.len() - 1)
    }

    pub fn heal(&self, id: FaultId) {
        self.faults.borrow_mut()[id.0].ended = Some(self.sim.now());
    }

    pub fn entries(&self) -> Vec<Entry> {
        self.entries.borrow().clone()
    }

    /// Whether a fault was in effect at that time or later.
    pub fn has_fault_since(&self, time: Duration) -> bool {
        self.faults.borrow().iter().any(|fault| fault.ended.is_none_or(|ended| ended >= time))
    }

    pub fn faults(&self) -> Vec<Injected> {
        self.faults.borrow().clone()
    }
}
