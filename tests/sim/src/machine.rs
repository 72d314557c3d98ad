//! One simulated machine: its power switch, boot loop and watchdog, and the faults that need its processes.
//! `machine/hardware.rs` answers the agent's platform, and `machine/disk.rs` reads the disk from outside.

mod disk;
mod hardware;
mod mesh;
mod visitor;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use orama_sim_kernel::{Call, Exit, Host, Limit, Process, Sim};

pub use self::disk::{Header, HeaderWrites, Snapshot};
pub use self::visitor::{VISIT_LIMIT, directory_file, serving_address};
use crate::calls::Visited;
use crate::cluster::Programs;
use crate::image::{self, FIRST_VERSION};
use crate::trace::Trace;

/// Where the data volume is mounted.
pub const VOLUME: &str = orama_agent::wiring::VOLUME_ROOT;
/// The exit code of an agent that wants a reboot; with 0 it powers off.
pub const REBOOT: u8 = 75;

/// Firmware, boot loader and kernel take this long, and up to as long again.
const FIRMWARE_MS: u64 = 3000;
/// As `src/pid1/watchdog.rs` sets it.
const WATCHDOG: Duration = Duration::from_secs(60);
const SIGKILL: i32 = 9;

pub enum Event {
    /// The agent starts, from the release that [`Machine::version`] names.
    Booted,
    /// The agent has asked to reboot or power off, and the machine is about to.
    Down,
    /// The watchdog is about to reset the machine.
    Hung,
    Started {
        service: String,
    },
    /// `program` is a service, or `agent`.
    Ended {
        program: String,
        exit: Exit,
    },
}

pub(crate) type Listeners = Rc<RefCell<Vec<Box<dyn Fn(&Machine, &Event)>>>>;

#[derive(Clone)]
pub struct Machine(Rc<Inner>);

struct Inner {
    sim: Sim,
    host: Host,
    index: usize,
    /// Whether its image has the store's profile.
    has_store: bool,
    programs: Programs,
    trace: Trace,
    listeners: Listeners,
    /// Of the current or last boot.
    os_release: RefCell<String>,
    header_writes: Cell<HeaderWrites>,
    is_mounted: Cell<bool>,
    boot: RefCell<Boot>,
}

/// What lasts until the next reset.
#[derive(Default)]
struct Boot {
    agent: Option<Process>,
    fed: Duration,
    loops: Vec<String>,
    /// The agent's waiting `NextPanic`.
    panics: Option<Call>,
    visitor: Option<Process>,
    /// The visitor's waiting `NextVisit`, with the result of its last.
    visit: Option<(Call, Option<Result<Visited, String>>)>,
    services: BTreeMap<String, Process>,
    children: BTreeMap<u32, Process>,
    /// The packet filter has them before the mesh is up.
    limits: BTreeMap<Ipv4Addr, Limit>,
}

impl Machine {
    pub(crate) fn new(
        sim: &Sim,
        (index, host): (usize, Host),
        has_store: bool,
        programs: &Programs,
        trace: &Trace,
        listeners: &Listeners,
    ) -> Self {
        image::flash(&host, FIRST_VERSION, has_store);
        Self(Rc::new(Inner {
            sim: sim.clone(),
            host,
            index,
            has_store,
            programs: programs.clone(),
            trace: trace.clone(),
            listeners: Rc::clone(listeners),
            os_release: RefCell::default(),
            header_writes: Cell::default(),
            is_mounted: Cell::default(),
            boot: RefCell::default(),
        }))
    }

    pub fn host(&self) -> Host {
        self.0.host.clone()
    }

    pub fn index(&self) -> usize {
        self.0.index
    }

    pub fn name(&self) -> String {
        format!("m{}", self.0.index)
    }

    /// Also during a reboot.
    pub fn is_on(&self) -> bool {
        self.0.host.is_on()
    }

    /// Does nothing if it is on. After any power cut, and after a power-off, it stays off until this is called.
    pub fn power_on(&self) {
        if self.is_on() {
            return;
        }
        self.unmount();
        self.0.boot.take();
        self.0.host.power_on();
        self.0.sim.spawn(self.clone().boot(self.0.host.boots()));
    }

    pub fn power_cut(&self) {
        self.0.host.power_cut();
    }

    /// Cuts the power, and replaces the disk with a freshly flashed one.
    pub fn reflash(&self, version: &str) {
        self.power_cut();
        self.unmount();
        self.0.os_release.take();
        image::flash(&self.0.host, version, self.0.has_store);
    }

    /// While it runs.
    pub fn agent(&self) -> Option<Process> {
        self.0.boot.borrow().agent.clone().filter(|agent| agent.exit().is_none())
    }

    /// The release of the current or last boot.
    pub fn version(&self) -> String {
        let os_release = self.0.os_release.borrow();
        orama_release::os_release_value(&os_release, "IMAGE_VERSION").unwrap_or(FIRST_VERSION).into()
    }

    /// Those that run.
    pub fn services(&self) -> BTreeMap<String, Process> {
        let mut services = self.0.boot.borrow().services.clone();
        services.retain(|_, process| process.exit().is_none());
        services
    }

    /// False if it does not run.
    pub fn kill_service(&self, name: &str) -> bool {
        self.services().get(name).map(|process| process.signal(SIGKILL)).is_some()
    }

    /// The agent's supervised actors and loops that ran when it last fed the watchdog.
    pub fn loops(&self) -> Vec<String> {
        self.agent().map(|_| self.0.boot.borrow().loops.clone()).unwrap_or_default()
    }

    /// Makes one of [`Self::loops`] panic once. False if the agent does not listen.
    pub fn panic_loop(&self, name: &str) -> bool {
        let waiting = self.agent().and_then(|_| self.0.boot.borrow_mut().panics.take());
        waiting.map(|call| crate::calls::reply(call, name)).is_some()
    }

    fn emit(&self, event: &Event) {
        self.0.listeners.borrow().iter().for_each(|listener| listener(self, event));
    }

    fn log(&self, line: &str) {
        self.0.trace.log(&self.name(), "machine", line);
    }

    /// From power-on to the next reset. `number` tells this boot from one after a power cut.
    async fn boot(self, number: u64) {
        let Inner { sim, host, programs, boot, .. } = &*self.0;
        let is_current = || host.is_on() && host.boots() == number;
        sim.sleep(Duration::from_millis(FIRMWARE_MS + sim.random(FIRMWARE_MS))).await;
        if !is_current() {
            return;
        }
        let agent = host.exec(programs.guest(&["agent"]));
        boot.replace(Boot { agent: Some(agent.clone()), fed: sim.now(), ..Boot::default() });
        let exit = loop {
            let left = (boot.borrow().fed + WATCHDOG).saturating_sub(sim.now());
            let exit = sim.timeout(left, agent.wait()).await;
            if exit.is_some() || left.is_zero() {
                break exit;
            }
        };
        if !is_current() {
            return;
        }
        match exit {
            Some(Exit::Code(code)) if code == 0 || code == i32::from(REBOOT) => self.emit(&Event::Down),
            Some(exit) => self.log(&format!("kernel panic: the agent ended with {exit:?}")),
            None => {
                self.log("the watchdog resets the machine");
                self.emit(&Event::Hung);
            }
        }
        if let Some(exit) = exit {
            self.emit(&Event::Ended { program: "agent".into(), exit });
        }
        host.power_cut();
        if !matches!(exit, Some(Exit::Code(0))) {
            self.power_on();
        }
    }
}
