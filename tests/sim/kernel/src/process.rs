//! Processes and threads: starting, signals, futexes, output and ending. The driver starts processes; there is no fork.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::Waker;

use crate::cpu::Registers;
use crate::descriptor::{Id, Kind};
use crate::kernel::{HostId, Kernel, Thread, Tid};
use crate::memory::{PAGE, Program, Space};
use crate::syscall::{Caller, Outcome, Stop, errno};

pub type Pid = i32;

const MAIN_STACK_BYTES: u64 = 8 << 20;
const HANDLER_STACK_BYTES: u64 = 128 << 10;
/// One heap for all threads, which is rarely trimmed: both save memory and system calls.
const MALLOC: &str = "GLIBC_TUNABLES=glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=4194304:\
                      glibc.malloc.trim_threshold=4194304";

pub struct Exec {
    pub program: Program,
    /// The first names the program.
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
    pub uid: u32,
    pub cwd: String,
    pub stdin: Vec<u8>,
    pub output: Output,
}

/// Where standard output and standard error go.
#[derive(Clone, Copy, Debug)]
pub enum Output {
    /// To [`crate::Process::stdout`] and [`crate::Process::stderr`].
    Capture,
    /// Line by line to [`crate::Sim::on_log`].
    Log,
    /// To these descriptors of another process on the host, and also to the log.
    Inherit { parent: Pid, stdout: i32, stderr: i32 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Code(i32),
    Signal(i32),
    PowerCut,
}

/// What remains of a process.
#[derive(Default)]
pub struct Record {
    pub host: HostId,
    pub name: String,
    pub exit: Option<Exit>,
    pub captured: [Vec<u8>; 2],
    pub wakers: Vec<Waker>,
    pub pidfds: Vec<Id>,
}

pub struct Running {
    pub host: HostId,
    pub uid: u32,
    pub cwd: String,
    pub space: Space,
    pub descriptors: Vec<Option<Id>>,
    pub threads: BTreeSet<Tid>,
    pub output: Output,
    /// Each signal's `struct sigaction`: handler, flags, restorer and mask.
    pub actions: BTreeMap<i32, [u64; 4]>,
    futexes: BTreeMap<u64, VecDeque<Tid>>,
    unfinished_line: Vec<u8>,
}

impl Kernel {
    pub fn new_pid(&mut self) -> Pid {
        (self.new_id() % (1 << 30)) as Pid + 1
    }

    pub fn exec(&mut self, host: HostId, exec: Exec) -> Pid {
        let pid = self.new_pid();
        let name = exec.args.first().and_then(|path| path.rsplit('/').next()).unwrap_or_default().to_owned();
        let exit = self.hosts[host].since.is_none().then_some(Exit::PowerCut);
        self.records.insert(pid, Record { host, name, exit, ..Record::default() });
        if exit.is_some() {
            return pid;
        }
        let (mut space, layout) = Space::load(&exec.program).expect("cannot map a program");
        let stack = self.first_stack(&mut space, layout, &exec).expect("the arguments fit the stack");
        let input = self.open(host, Kind::Input(exec.stdin.into()));
        let outputs = [0, 1].map(|stream| match exec.output {
            Output::Inherit { parent, stdout, stderr } => self.share(parent, [stdout, stderr][stream]).ok(),
            Output::Capture | Output::Log => Some(self.open(host, Kind::Output(stream))),
        });
        let process = Running {
            host,
            uid: exec.uid,
            cwd: exec.cwd,
            space,
            descriptors: [Some(input)].into_iter().chain(outputs).collect(),
            threads: BTreeSet::new(),
            output: exec.output,
            actions: BTreeMap::new(),
            futexes: BTreeMap::new(),
            unfinished_line: Vec::new(),
        };
        self.processes.insert(pid, process);
        self.stats.processes += 1;
        let registers = Registers::starting(layout[0], stack, 0, [0; 3]);
        self.start_thread(pid, Thread { pid, registers, ..Thread::default() });
        pid
    }

    /// Arguments, environment and auxiliary vector, as Linux passes them.
    fn first_stack(&mut self, space: &mut Space, [entry, headers, count]: [u64; 3], exec: &Exec) -> Outcome {
        let (memory, mut top) = (space.memory(), space.map(MAIN_STACK_BYTES)? + MAIN_STACK_BYTES);
        let mut push = |bytes: &[u8]| {
            top -= bytes.len() as u64 + 1;
            memory.put(top, bytes).map(|()| top)
        };
        let vdso = space.map(PAGE)?;
        memory.put_words(vdso, &crate::cpu::vdso(vdso))?;
        let mut random = [0; 16];
        self.rng.fill(&mut random);
        let mut words = vec![exec.args.len() as u64];
        let env = exec.env.iter().map(|(name, value)| format!("{name}={value}")).chain([MALLOC.to_owned()]);
        for list in [exec.args.clone(), env.collect()] {
            for text in list {
                words.push(push(text.as_bytes())?);
            }
            words.push(0);
        }
        let auxiliary = [
            [libc::AT_PHDR, headers],
            [libc::AT_SYSINFO_EHDR, vdso],
            [libc::AT_PHENT, 56],
            [libc::AT_PHNUM, count],
            [libc::AT_PAGESZ, PAGE],
            [libc::AT_ENTRY, entry],
            [libc::AT_RANDOM, push(&random)?],
            [libc::AT_CLKTCK, 100],
            [libc::AT_SECURE, 0],
            [libc::AT_NULL, 0],
        ];
        words.extend(auxiliary.as_flattened());
        let stack = (top - 8 * words.len() as u64) & !15;
        memory.put_words(stack, &words).map(|()| stack)
    }

    pub fn process(&mut self, pid: Pid) -> &mut Running {
        self.processes.get_mut(&pid).expect("the calling process runs")
    }

    pub fn clone_thread(
        &mut self,
        caller: Caller,
        [flags, stack, parent_tid, clear_tid, fs, _]: [u64; 6],
    ) -> Outcome {
        if flags & libc::CLONE_THREAD as u64 == 0 {
            return errno(libc::ENOSYS);
        }
        let tid = self.new_pid();
        caller.memory.put(parent_tid, &tid.to_le_bytes())?;
        let registers = self.threads[&caller.tid].registers.cloned(stack, fs);
        self.start_thread(tid, Thread { pid: caller.pid, registers, clear_tid, ..Thread::default() });
        Ok(tid as u64)
    }

    pub fn end_thread(&mut self, caller: Caller) -> Outcome {
        let clear_tid = self.threads[&caller.tid].clear_tid;
        self.remove_thread(caller.tid);
        self.process(caller.pid).threads.remove(&caller.tid);
        if caller.memory.put(clear_tid, &[0; 4]).is_ok() {
            self.wake_futex(caller.pid, clear_tid, u64::MAX);
        }
        Err(Stop::Gone)
    }

    pub fn end_process(&mut self, pid: Pid, exit: Exit) {
        let Some(process) = self.processes.remove(&pid) else { return };
        process.threads.iter().for_each(|tid| self.remove_thread(*tid));
        process.descriptors.iter().flatten().for_each(|id| self.release(*id));
        let record = self.records.get_mut(&pid).expect("each process has a record");
        record.exit = Some(exit);
        record.wakers.drain(..).for_each(Waker::wake);
        std::mem::take(&mut record.pidfds).into_iter().for_each(|id| self.notify(id));
        self.interrupt = true;
    }

    /// A handler runs on a thread of its own, so no system call is ever interrupted.
    pub fn signal(&mut self, pid: Pid, signal: i32) -> Outcome {
        let process = self.processes.get_mut(&pid).ok_or(Stop::Errno(libc::ESRCH))?;
        let [handler, _, restorer, _] = process.actions.get(&signal).copied().unwrap_or_default();
        match handler as usize {
            libc::SIG_IGN => {}
            libc::SIG_DFL if matches!(signal, 0 | libc::SIGCHLD | libc::SIGWINCH | libc::SIGCONT) => {}
            libc::SIG_DFL => self.end_process(pid, Exit::Signal(signal)),
            _ => {
                let info = process.space.map(HANDLER_STACK_BYTES)? + HANDLER_STACK_BYTES - PAGE;
                process.space.memory().put_words(info - 8, &[restorer, signal as u64])?;
                let fs = self.threads[&pid].registers.fs;
                let registers = Registers::starting(handler, info - 8, fs, [signal as u64, info, info]);
                let tid = self.new_pid();
                self.start_thread(tid, Thread { pid, registers, is_handler: true, ..Thread::default() });
            }
        }
        Ok(0)
    }

    /// `wait4` with WNOHANG.
    pub fn reap(&mut self, caller: Caller, pid: Pid, status: u64) -> Outcome {
        let value = match self.records.get(&pid).ok_or(Stop::Errno(libc::ECHILD))?.exit {
            None => return Ok(0),
            Some(Exit::Code(code)) => (code & 0xff) << 8,
            Some(Exit::Signal(signal)) => signal,
            Some(Exit::PowerCut) => libc::SIGKILL,
        };
        if status != 0 {
            caller.memory.put(status, &value.to_le_bytes())?;
        }
        Ok(pid as u64)
    }

    pub fn futex(&mut self, caller: Caller, [address, operation, value, time, ..]: [u64; 6]) -> Outcome {
        let timeout = match operation as i32 & !(libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_CLOCK_REALTIME) {
            libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
                return Ok(self.wake_futex(caller.pid, address, u64::from(value as u32)));
            }
            libc::FUTEX_WAIT => caller.timespec(time)?,
            libc::FUTEX_WAIT_BITSET => {
                let is_wall = operation as i32 & libc::FUTEX_CLOCK_REALTIME != 0;
                let now = self
                    .clock(caller.host, if is_wall { libc::CLOCK_REALTIME } else { libc::CLOCK_MONOTONIC });
                caller.timespec(time)?.map(|until| until.saturating_sub(now))
            }
            _ => return errno(libc::ENOSYS),
        };
        let is_retry = self.threads[&caller.tid].wait.is_retry;
        let futexes = &mut self.process(caller.pid).futexes;
        if !is_retry {
            if caller.memory.int(address)? != value as u32 {
                return errno(libc::EAGAIN);
            }
            futexes.entry(address).or_default().push_back(caller.tid);
        } else if !futexes.get(&address).is_some_and(|queue| queue.contains(&caller.tid)) {
            return Ok(0);
        }
        self.block(caller.tid, timeout)?;
        self.process(caller.pid).futexes.entry(address).or_default().retain(|tid| *tid != caller.tid);
        errno(libc::ETIMEDOUT)
    }

    fn wake_futex(&mut self, pid: Pid, address: u64, most: u64) -> u64 {
        let Some(mut queue) = self.process(pid).futexes.remove(&address) else { return 0 };
        let woken = most.min(queue.len() as u64);
        queue.drain(..woken as usize).for_each(|tid| self.wake(tid));
        if !queue.is_empty() {
            self.process(pid).futexes.insert(address, queue);
        }
        woken
    }

    /// `stream` is 0 for standard output and 1 for standard error.
    pub fn print(&mut self, pid: Pid, stream: usize, bytes: &[u8]) {
        let process = self.processes.get_mut(&pid).expect("the calling process runs");
        if let (Output::Capture, Some(record)) = (process.output, self.records.get_mut(&pid)) {
            return record.captured[stream].extend(bytes);
        }
        process.unfinished_line.extend(bytes);
        while let Some(end) = process.unfinished_line.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = process.unfinished_line.drain(..=end).collect();
            self.log.push((self.now, pid, String::from_utf8_lossy(&line).trim_end().to_owned()));
            self.interrupt = true;
        }
    }
}
