//! The driver's view: the simulation, its hosts and their processes. The driver is `async` code that runs between two
//! system calls of the guests, and takes no time.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use crate::disk::{Content, Disk, Inode, below};
use crate::executor::{Executor, MAIN, Task};
use crate::kernel::{Event, HostId, Kernel, Machine, Nanos, Queue, Stats, Tid, TimerKey};
use crate::network::{Link, Mesh};
use crate::process::{Exec, Exit, Pid};

type Logger = Box<dyn FnMut(Duration, &str, &str, &str)>;

#[derive(Clone)]
pub struct Sim(Rc<(RefCell<Kernel>, Executor, RefCell<Vec<Logger>>)>);

impl Sim {
    /// A seed repeats only if the process has no other simulation: they share the addresses for guests, which seed hashes.
    pub fn new(seed: u64) -> std::io::Result<Self> {
        crate::cpu::prepare()?;
        Ok(Self(Rc::new((RefCell::new(Kernel::new(seed)), Executor::default(), RefCell::default()))))
    }

    fn kernel(&self) -> RefMut<'_, Kernel> {
        self.0.0.borrow_mut()
    }

    /// Runs guests and tasks until `future` is done.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let (executor, mut future) = (&self.0.1, pin!(future));
        let waker = executor.waker(MAIN);
        waker.wake_by_ref();
        loop {
            while let Some(number) = executor.next_woken() {
                if number != MAIN {
                    executor.poll(number);
                } else if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return result;
                }
            }
            assert!(self.kernel().run(), "the driver waits for something that can never happen");
            let lines = std::mem::take(&mut self.kernel().log);
            for (time, pid, line) in lines {
                let process = self.process(pid);
                let (host, name) = (process.host().name(), process.name());
                self.0
                    .2
                    .borrow_mut()
                    .iter_mut()
                    .for_each(|log| log(Duration::from_nanos(time), &host, &name, &line));
            }
        }
    }

    pub fn spawn<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> Task<T> {
        self.0.1.spawn(future)
    }

    /// Since the start.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.kernel().now)
    }

    pub async fn sleep(&self, duration: Duration) {
        struct Timer<'a>(&'a Sim, Option<TimerKey>);
        impl Drop for Timer<'_> {
            fn drop(&mut self) {
                self.1.into_iter().for_each(|key| self.0.kernel().cancel(key));
            }
        }
        let end = self.kernel().now.saturating_add(duration.as_nanos().try_into().unwrap_or(Nanos::MAX));
        let mut timer = Timer(self, None);
        poll_fn(|context| {
            let mut kernel = self.kernel();
            if timer.1.is_none() {
                timer.1 = Some(kernel.at(end, Event::Driver(context.waker().clone())));
            } else if kernel.now >= end {
                return Poll::Ready(());
            }
            Poll::Pending
        })
        .await;
    }

    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        let (mut future, mut expired) = (pin!(future), pin!(self.sleep(limit)));
        poll_fn(|context| match future.as_mut().poll(context) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending => expired.as_mut().poll(context).map(|()| None),
        })
        .await
    }

    pub fn random(&self, below: u64) -> u64 {
        self.kernel().rng.below(below)
    }

    pub fn fill(&self, bytes: &mut [u8]) {
        self.kernel().rng.fill(bytes);
    }

    /// A hash of the time, thread and result of every system call so far, and of all bytes written.
    pub fn digest(&self) -> u64 {
        self.kernel().digest
    }

    pub fn stats(&self) -> Stats {
        self.kernel().stats
    }

    /// The part of [`Stats::network_bytes`] that went to or came from a server on this port.
    pub fn bytes_on_port(&self, port: u16) -> u64 {
        self.kernel().bytes_by_port.get(&port).copied().unwrap_or(0)
    }

    /// `log` gets the time, the host, the program and the line.
    pub fn on_log(&self, log: impl FnMut(Duration, &str, &str, &str) + 'static) {
        self.0.2.borrow_mut().push(Box::new(log));
    }

    /// The host is off, and has only /run and /tmp.
    pub fn add_host(&self, name: impl Into<String>, address: Ipv4Addr) -> Host {
        let hosts = &mut self.kernel().hosts;
        hosts.push(Machine {
            name: name.into(),
            address,
            since: None,
            boots: 0,
            clock_offset_seconds: 0,
            disk: Disk::new(),
            writes_left: 0,
            spared: &[],
            last_spared: String::new(),
            mesh: None,
            listeners: BTreeMap::new(),
            diverted: BTreeMap::new(),
            last_port: 0,
        });
        self.host(hosts.len() - 1)
    }

    fn host(&self, id: HostId) -> Host {
        Host { sim: self.clone(), id }
    }

    pub fn process(&self, pid: Pid) -> Process {
        Process { sim: self.clone(), pid }
    }

    /// From now on threads are stalled at random, which reorders work that otherwise always ends in the same order.
    pub fn keep_hosts_busy(&self) {
        self.kernel().is_busy = true;
    }

    pub fn set_link(&self, from: &Host, to: &Host, link: Link) {
        self.kernel().links.insert((from.id, to.id), link);
    }

    /// The host that a TCP connection would reach now, whether or not anything listens. It counts as traffic.
    pub fn reaches(&self, from: &Host, to: SocketAddrV4) -> Option<Host> {
        let mut kernel = self.kernel();
        let source = SocketAddrV4::new(kernel.source_for(from.id, *to.ip())?, 0);
        kernel.round_trip(from.id, source, to).map(|(id, _)| self.host(id))
    }

    /// As [`Self::reaches`] for an observer: it changes nothing.
    pub fn would_reach(&self, from: &Host, to: SocketAddrV4) -> Option<Host> {
        self.kernel().is_looking = true;
        let host = self.reaches(from, to);
        self.kernel().is_looking = false;
        host
    }

    async fn next<T>(&self, queue: impl Fn(&mut Kernel) -> &mut Queue<T>) -> T {
        poll_fn(|context| {
            let mut kernel = self.kernel();
            let queue = queue(&mut kernel);
            queue.items.pop_front().map(Poll::Ready).unwrap_or_else(|| {
                queue.wakers.push(context.waker().clone());
                Poll::Pending
            })
        })
        .await
    }

    /// The next [`crate::hypercall`].
    pub async fn next_call(&self) -> Call {
        let (tid, pid, request) = self.next(|kernel| &mut kernel.calls).await;
        let process = self.process(pid);
        Call { host: process.host(), process, request, tid }
    }

    /// The next path that a guest synced or renamed to, from the first call of this on.
    pub async fn next_disk_change(&self) -> (Host, String) {
        let (id, path) = self.next(|kernel| kernel.disk_changes.get_or_insert_default()).await;
        (self.host(id), path)
    }
}

/// A guest thread that waits for the driver.
pub struct Call {
    pub process: Process,
    pub host: Host,
    pub request: Vec<u8>,
    tid: Tid,
}

impl Call {
    pub fn reply(&self, bytes: impl Into<Vec<u8>>) {
        let mut kernel = self.host.sim.kernel();
        if kernel.threads.contains_key(&self.tid) {
            kernel.replies.insert(self.tid, bytes.into());
            kernel.wake(self.tid);
        }
    }
}

/// A copy of a host's disk.
pub struct Snapshot(Disk);

#[derive(Clone)]
pub struct Host {
    sim: Sim,
    id: HostId,
}

impl PartialEq for Host {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Host {
    fn machine(&self) -> RefMut<'_, Machine> {
        RefMut::map(self.sim.kernel(), |kernel| &mut kernel.hosts[self.id])
    }

    pub fn name(&self) -> String {
        self.machine().name.clone()
    }

    pub fn address(&self) -> Ipv4Addr {
        self.machine().address
    }

    pub fn set_address(&self, address: Ipv4Addr) {
        self.machine().address = address;
    }

    pub fn power_on(&self) {
        self.sim.kernel().power_on(self.id);
    }

    /// Ends its processes and its mesh without a packet, and loses unsynced writes.
    pub fn power_cut(&self) {
        self.sim.kernel().power_cut(self.id);
    }

    /// Cuts the power before the `n`-th change or sync of its disk from now on. 0 disarms, as a power cut does.
    pub fn cut_power_at_write(&self, n: u64) {
        self.machine().writes_left = n;
    }

    /// [`Self::cut_power_at_write`] does not count a write to a path that contains one of these, or the sync of its
    /// directory that follows.
    pub fn spare_writes(&self, parts: &'static [&'static str]) {
        self.machine().spared = parts;
    }

    pub fn snapshot(&self) -> Snapshot {
        Snapshot(self.machine().disk.copy())
    }

    /// Cuts the power, and replaces the disk.
    pub fn restore(&self, snapshot: Snapshot) {
        self.power_cut();
        self.machine().disk = snapshot.0;
    }

    pub fn is_on(&self) -> bool {
        self.machine().since.is_some()
    }

    pub fn boots(&self) -> u64 {
        self.machine().boots
    }

    pub fn wall_clock(&self) -> SystemTime {
        self.sim.kernel().wall_clock(self.id)
    }

    pub fn step_clock(&self, seconds: i64) {
        self.machine().clock_offset_seconds += seconds;
    }

    /// On a host that is off, the process has already ended with [`Exit::PowerCut`].
    pub fn exec(&self, exec: Exec) -> Process {
        let pid = self.sim.kernel().exec(self.id, exec);
        self.sim.process(pid)
    }

    /// Reads or changes its WireGuard interface. `change` may use the simulation.
    pub fn mesh<T>(&self, change: impl FnOnce(&mut Option<Mesh>) -> T) -> T {
        let mut mesh = self.machine().mesh.take();
        let result = change(&mut mesh);
        self.machine().mesh = mesh;
        self.sim.kernel().send_keepalives(self.id, 0);
        result
    }

    /// New connections from other hosts to `port` arrive at `to` instead, until `None` or a power cut.
    pub fn divert(&self, port: u16, to: Option<u16>) {
        self.machine().diverted.insert(port, to.unwrap_or(port));
    }

    /// Below `prefix`, no file can get another page and no directory can be made.
    pub fn set_full(&self, prefix: Option<&str>) {
        self.machine().disk.full = prefix.map(str::to_owned);
    }

    pub fn is_full(&self, path: &str) -> bool {
        self.machine().disk.is_full(path)
    }

    fn inode<T>(&self, path: &str, kind: u32, read: impl FnOnce(&Inode) -> T) -> Option<T> {
        let node = self.machine().disk.find(path, true).ok()?.node?;
        let inode = node.borrow();
        inode.is(kind).then(|| read(&inode))
    }

    pub fn read(&self, path: &str) -> Option<Vec<u8>> {
        self.read_at(path, 0, usize::MAX)
    }

    pub fn read_at(&self, path: &str, offset: u64, most: usize) -> Option<Vec<u8>> {
        self.inode(path, libc::S_IFREG, |inode| inode.content.read(offset, most))
    }

    /// What a power cut leaves if it keeps nothing that was not synced.
    pub fn read_synced(&self, path: &str) -> Option<Vec<u8>> {
        self.machine().disk.read_synced(path)
    }

    /// The names in a directory; none if there is no such directory.
    pub fn list(&self, path: &str) -> Vec<String> {
        self.inode(path, libc::S_IFDIR, |inode| inode.entries.keys().cloned().collect()).unwrap_or_default()
    }

    pub fn make_directory(&self, path: &str) {
        self.machine().disk.provide(path, libc::S_IFDIR | 0o755);
    }

    /// The driver's changes are durable at once, and create the file and its directories.
    fn change(&self, path: &str, change: impl Fn(&mut Content)) {
        let node = self.machine().disk.provide(path, libc::S_IFREG | 0o600);
        let inode = &mut *node.borrow_mut();
        change(&mut inode.content);
        change(&mut inode.synced);
    }

    pub fn write(&self, path: &str, bytes: impl AsRef<[u8]>) {
        self.set_len(path, 0);
        self.write_at(path, 0, bytes);
    }

    pub fn write_at(&self, path: &str, offset: u64, bytes: impl AsRef<[u8]>) {
        self.change(path, |content| content.write(offset, bytes.as_ref()));
    }

    pub fn set_len(&self, path: &str, length: u64) {
        self.change(path, |content| content.set_length(length));
    }

    /// With everything below it, if it exists.
    pub fn remove(&self, path: &str) {
        let disk = &mut self.machine().disk;
        if let Ok(place) = disk.find(path, false) {
            disk.link(&[(&place, None)]);
            disk.commit(&place.parent);
        }
    }

    pub fn rename(&self, from: &str, to: &str) {
        let disk = &mut self.machine().disk;
        let [from, to] = [from, to].map(|path| disk.find(path, false).expect("its directory exists"));
        disk.link(&[(&from, None), (&to, from.node.clone())]);
        disk.commit(&from.parent);
    }

    /// Makes this directory a file system of its own, which a sync elsewhere does not commit.
    pub fn separate(&self, path: &str) {
        let root = self.machine().disk.provide(path, libc::S_IFDIR | 0o755);
        let device = root.borrow().number;
        below(&root).iter().for_each(|node| node.borrow_mut().device = device);
    }
}

#[derive(Clone)]
pub struct Process {
    sim: Sim,
    pid: Pid,
}

impl Process {
    pub fn pid(&self) -> Pid {
        self.pid
    }

    pub fn name(&self) -> String {
        self.sim.kernel().records[&self.pid].name.clone()
    }

    pub fn host(&self) -> Host {
        self.sim.host(self.sim.kernel().records[&self.pid].host)
    }

    pub fn exit(&self) -> Option<Exit> {
        self.sim.kernel().records[&self.pid].exit
    }

    pub async fn wait(&self) -> Exit {
        poll_fn(|context| {
            let mut kernel = self.sim.kernel();
            let record = kernel.records.get_mut(&self.pid).expect("records are kept");
            if !record.wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                record.wakers.push(context.waker().clone());
            }
            record.exit.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Does nothing if it has ended.
    pub fn signal(&self, signal: i32) {
        let _has_ended = self.sim.kernel().signal(self.pid, signal);
    }

    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&self.sim.kernel().records[&self.pid].captured[0]).into_owned()
    }

    pub fn stderr(&self) -> String {
        String::from_utf8_lossy(&self.sim.kernel().records[&self.pid].captured[1]).into_owned()
    }
}
