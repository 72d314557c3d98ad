//! The kernel's state, and its loop: pick a runnable thread at random, run it to its next system call and answer that.
//! Time jumps to the next event when no thread can run. A call that must wait is answered again when its thread is woken.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::BuildHasherDefault;
use std::net::Ipv4Addr;
use std::task::Waker;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::cpu::{self, Registers};
use crate::descriptor::{Id, Open};
use crate::disk::Disk;
use crate::network::{Link, Mesh};
use crate::process::{Exit, Pid, Record, Running};
use crate::rng::{Mixer, Rng, mix};
use crate::syscall::Stop;
use crate::tcp::Packet;

pub type Nanos = u64;
pub type HostId = usize;
pub type Tid = Pid;
pub type TimerKey = (Nanos, u64);
/// Its order is the same in every run.
type Table<K, V> = HashMap<K, V, BuildHasherDefault<Mixer>>;

pub const MILLISECOND: Nanos = 1_000_000;
pub const SECOND: Nanos = 1000 * MILLISECOND;
/// The wall clock at the start: 2027-01-15.
const EPOCH: Nanos = 1_800_000_000 * SECOND;
/// What a system call takes, so that a loop that polls the clock ends. Hosts share the clock, so it is divided by their
/// number. Computing takes no time.
const CALL_COST: Nanos = 4000;
/// After one system call in so many, another thread may run.
const PREEMPT_EVERY: u64 = 24;
/// On busy hosts, one woken thread in so many waits for a processor, for up to 256 ms.
const STALL_EVERY: u64 = 32;

/// Counts since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    pub system_calls: u64,
    pub processes: u64,
    pub connections: u64,
    /// TCP payload between different hosts.
    pub network_bytes: u64,
    pub disk_syncs: u64,
}

pub struct Machine {
    pub name: String,
    pub address: Ipv4Addr,
    /// When it was powered on.
    pub since: Option<Nanos>,
    pub boots: u64,
    pub clock_offset_seconds: i64,
    pub disk: Disk,
    /// Writes until the power is cut; 0 for never.
    pub writes_left: u64,
    /// Parts of the paths whose writes are not counted.
    pub spared: &'static [&'static str],
    /// The path of the last write, if that was not counted.
    pub last_spared: String,
    pub mesh: Option<Mesh>,
    pub listeners: BTreeMap<(u16, Ipv4Addr), Id>,
    /// Where new connections from other hosts arrive instead, by port.
    pub diverted: BTreeMap<u16, u16>,
    pub last_port: u16,
}

#[derive(Default)]
pub struct Thread {
    pub pid: Pid,
    pub registers: Registers,
    /// Zeroed and woken as a futex when the thread ends.
    pub clear_tid: u64,
    /// Runs a signal handler with the main thread's TLS, and so is not preempted.
    pub is_handler: bool,
    pub wait: Wait,
}

/// What a system call remembers between its attempts.
#[derive(Default)]
pub struct Wait {
    /// The call has blocked at least once.
    pub is_retry: bool,
    is_blocked: bool,
    deadline: Option<Nanos>,
    timer: Option<TimerKey>,
}

pub enum Event {
    Timeout(Tid),
    EndOfStall(Tid),
    Driver(Waker),
    Retransmit(Id),
    /// A TCP keepalive, and how many in a row were lost.
    Probe(Id, u32),
    Arrive(Packet),
    KeepAlive(HostId, u64),
}

/// What the driver waits for.
pub struct Queue<T> {
    pub items: VecDeque<T>,
    pub wakers: Vec<Waker>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), wakers: Vec::new() }
    }
}

impl<T> Queue<T> {
    pub fn push(&mut self, item: T) {
        self.items.push_back(item);
        self.wakers.drain(..).for_each(Waker::wake);
    }
}

pub struct Kernel {
    pub now: Nanos,
    pub rng: Rng,
    pub digest: u64,
    pub stats: Stats,
    pub bytes_by_port: BTreeMap<u16, u64>,
    pub hosts: Vec<Machine>,
    pub links: BTreeMap<(HostId, HostId), Link>,
    pub processes: Table<Pid, Running>,
    pub records: BTreeMap<Pid, Record>,
    pub threads: Table<Tid, Thread>,
    pub opens: Table<Id, Open>,
    pub calls: Queue<(Tid, Pid, Vec<u8>)>,
    pub replies: BTreeMap<Tid, Vec<u8>>,
    /// `None` until the driver asks.
    pub disk_changes: Option<Queue<(HostId, String)>>,
    pub log: Vec<(Nanos, Pid, String)>,
    /// Set when the driver has something to do, which it does before any guest continues.
    pub interrupt: bool,
    /// Set while the driver asks about a path: the packets change nothing.
    pub is_looking: bool,
    pub is_busy: bool,
    pub current: Option<Tid>,
    runnable: Vec<Tid>,
    events: BTreeMap<TimerKey, Event>,
    last_id: u64,
}

impl Kernel {
    pub fn new(seed: u64) -> Self {
        Self {
            now: 0,
            rng: Rng::new(seed),
            digest: 0,
            stats: Stats::default(),
            bytes_by_port: BTreeMap::new(),
            hosts: Vec::new(),
            links: BTreeMap::new(),
            processes: Table::default(),
            records: BTreeMap::new(),
            threads: Table::default(),
            opens: Table::default(),
            calls: Queue::default(),
            replies: BTreeMap::new(),
            disk_changes: None,
            log: Vec::new(),
            interrupt: false,
            is_looking: false,
            is_busy: false,
            current: None,
            runnable: Vec::new(),
            events: BTreeMap::new(),
            last_id: 0,
        }
    }

    pub fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub fn at(&mut self, time: Nanos, event: Event) -> TimerKey {
        let key = (time, self.new_id());
        self.events.insert(key, event);
        key
    }

    pub fn cancel(&mut self, key: TimerKey) {
        self.events.remove(&key);
    }

    pub fn note(&mut self, value: u64) {
        self.digest = mix(self.digest.rotate_left(1) ^ value);
    }

    pub fn wall_nanos(&self, host: HostId) -> Nanos {
        (EPOCH + self.now).saturating_add_signed(self.hosts[host].clock_offset_seconds * SECOND as i64)
    }

    pub fn wall_clock(&self, host: HostId) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.wall_nanos(host))
    }

    /// Runs until the driver has something to do. False if nothing can ever happen again.
    pub fn run(&mut self) -> bool {
        self.interrupt = false;
        while !self.interrupt {
            let is_idle = self.current.is_none() && self.runnable.is_empty();
            match self.events.first_entry() {
                Some(next) if is_idle || next.key().0 <= self.now => {
                    let ((time, _), event) = next.remove_entry();
                    self.now = self.now.max(time);
                    self.fire(event);
                }
                None if is_idle => return false,
                _ => self.step(),
            }
        }
        true
    }

    fn fire(&mut self, event: Event) {
        match event {
            Event::Timeout(tid) => self.wake(tid),
            Event::EndOfStall(tid) => self.runnable.push(tid),
            Event::Driver(waker) => {
                self.interrupt = true;
                waker.wake();
            }
            Event::Retransmit(id) => self.retransmit(id),
            Event::Probe(id, lost) => self.probe(id, lost),
            Event::Arrive(packet) => self.arrive(packet),
            Event::KeepAlive(host, boot) => self.keep_alive(host, boot),
        }
    }

    fn step(&mut self) {
        let tid = self.current.take().unwrap_or_else(|| {
            let index = self.rng.below(self.runnable.len() as u64);
            self.runnable.swap_remove(index as usize)
        });
        let Some(host) = self.threads.get(&tid).map(|thread| self.processes[&thread.pid].host) else {
            return;
        };
        let clocks = [libc::CLOCK_REALTIME, libc::CLOCK_MONOTONIC].map(|clock| self.clock(host, clock));
        let thread = self.threads.get_mut(&tid).expect("it was just found");
        if !thread.wait.is_retry {
            // SAFETY: `Sim::new` prepared this thread, and a guest thread is removed before its memory is unmapped.
            if unsafe { cpu::run(&mut thread.registers, clocks) } {
                self.processes
                    .get_mut(&thread.pid)
                    .expect("it has run")
                    .space
                    .add_shortcut(&thread.registers);
            }
            self.stats.system_calls += 1;
            self.now += CALL_COST.div_ceil(self.hosts.len() as Nanos);
        }
        let (pid, (number, arguments)) = (thread.pid, thread.registers.call());
        let result = match self.system_call(tid, pid, number, arguments) {
            Ok(value) => value as i64,
            Err(Stop::Errno(errno)) => -i64::from(errno),
            Err(Stop::Blocked | Stop::Gone) => return,
        };
        self.note(self.now ^ (tid as u64) << 40 ^ (number as u64) << 52 ^ mix(result as u64));
        let Some(thread) = self.threads.get_mut(&tid) else { return };
        thread.registers.set_result(result);
        if let Some(timer) = std::mem::take(&mut thread.wait).timer {
            self.events.remove(&timer);
        }
        if !thread.is_handler && (number == libc::SYS_sched_yield || self.rng.below(PREEMPT_EVERY) == 0) {
            self.runnable.push(tid);
        } else {
            self.current = Some(tid);
        }
    }

    pub fn start_thread(&mut self, tid: Tid, thread: Thread) {
        self.processes.get_mut(&thread.pid).expect("a thread has a process").threads.insert(tid);
        self.threads.insert(tid, thread);
        self.runnable.push(tid);
    }

    pub fn remove_thread(&mut self, tid: Tid) {
        self.replies.remove(&tid);
        if let Some(timer) = self.threads.remove(&tid).and_then(|thread| thread.wait.timer) {
            self.cancel(timer);
        }
    }

    /// Blocks the thread until it is woken, or until `timeout` after its call first blocked. `Ok` once that has passed.
    pub fn block(&mut self, tid: Tid, timeout: Option<Nanos>) -> Result<(), Stop> {
        let now = self.now;
        let wait = &mut self.threads.get_mut(&tid).ok_or(Stop::Gone)?.wait;
        let is_first = !std::mem::replace(&mut wait.is_retry, true);
        if is_first {
            wait.deadline = timeout.map(|timeout| now.saturating_add(timeout));
        }
        if wait.deadline.is_some_and(|deadline| deadline <= now) {
            return Ok(());
        }
        wait.is_blocked = true;
        if let Some(deadline) = wait.deadline.filter(|deadline| is_first && *deadline < Nanos::MAX) {
            let timer = self.at(deadline, Event::Timeout(tid));
            self.threads.get_mut(&tid).ok_or(Stop::Gone)?.wait.timer = Some(timer);
        }
        Err(Stop::Blocked)
    }

    /// Lets a blocked thread try its call again. Waking one without a reason is harmless.
    pub fn wake(&mut self, tid: Tid) {
        if !self.threads.get_mut(&tid).is_some_and(|thread| std::mem::take(&mut thread.wait.is_blocked)) {
            return;
        }
        if self.is_busy && self.rng.below(STALL_EVERY) == 0 {
            let end = self.now + (MILLISECOND << self.rng.below(9));
            self.at(end, Event::EndOfStall(tid));
        } else {
            self.runnable.push(tid);
        }
    }

    pub fn power_on(&mut self, host: HostId) {
        let machine = &mut self.hosts[host];
        if machine.since.is_none() {
            machine.since = Some(self.now);
            machine.boots += 1;
            let boot = machine.boots;
            self.keep_alive(host, boot);
        }
    }

    pub fn power_cut(&mut self, host: HostId) {
        let machine = &mut self.hosts[host];
        (machine.since, machine.mesh, machine.writes_left) = (None, None, 0);
        machine.listeners.clear();
        machine.diverted.clear();
        machine.disk.lose_unsynced(&mut self.rng);
        // First, so that no socket says goodbye.
        self.opens.retain(|_, open| open.host != host);
        let on_host = self.processes.iter().filter(|(_, process)| process.host == host);
        for pid in on_host.map(|(pid, _)| *pid).collect::<Vec<_>>() {
            self.end_process(pid, Exit::PowerCut);
        }
    }
}
