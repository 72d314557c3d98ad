//! The table of system calls. One that is not listed ends its process with SIGSYS, so that nothing is faked by accident.

#![allow(non_upper_case_globals, reason = "libc's names of system calls")]

use libc::*;

use crate::descriptor::Kind;
use crate::kernel::{HostId, Kernel, Nanos, SECOND, Tid};
use crate::memory::Memory;
use crate::poll::{Epoll, milliseconds};
use crate::process::{Exit, Pid};
use crate::{SYS_CALL, SYS_REPLY};

/// Why a system call has no result.
#[derive(Clone, Copy, Debug)]
pub enum Stop {
    Errno(i32),
    /// It is tried again when its thread is woken.
    Blocked,
    /// Its thread has ended.
    Gone,
}

pub type Outcome = Result<u64, Stop>;

pub fn errno(number: i32) -> Outcome {
    Err(Stop::Errno(number))
}

#[derive(Clone, Copy)]
pub struct Caller {
    pub tid: Tid,
    pub pid: Pid,
    pub host: HostId,
    pub memory: Memory,
}

impl Caller {
    pub fn timespec(self, address: u64) -> Result<Option<Nanos>, Stop> {
        let read = (address != 0).then(|| self.memory.words(address)).transpose()?;
        Ok(read.map(|[seconds, nanos]| seconds.saturating_mul(SECOND).saturating_add(nanos)))
    }

    /// Writes `bytes`, and returns their length.
    pub fn give(self, buffer: u64, bytes: &[u8]) -> Outcome {
        self.memory.put(buffer, bytes).map(|()| bytes.len() as u64)
    }

    fn words(self, buffer: u64, words: &[u64]) -> Outcome {
        if buffer == 0 { Ok(0) } else { self.memory.put_words(buffer, words).map(|()| 0) }
    }

    fn vectors(self, list: u64, count: u64) -> Result<Vec<[u64; 2]>, Stop> {
        (0..u64::from(count as u32)).map(|index| self.memory.words(list + 16 * index)).collect()
    }
}

const CWD: u64 = AT_FDCWD as u64;
const NO_FOLLOW: u64 = AT_SYMLINK_NOFOLLOW as u64;
const ARCH_SET_FS: u64 = 0x1002;
const MEMORY_BYTES: u64 = 4 << 30;
/// What `uname` returns.
const NAMES: [&str; 6] = ["Linux", "sim", "6.12.0", "1", "x86_64", ""];

impl Kernel {
    pub fn clock(&self, host: HostId, clock: i32) -> Nanos {
        match clock {
            CLOCK_REALTIME | CLOCK_REALTIME_COARSE => self.wall_nanos(host),
            _ => self.now - self.hosts[host].since.unwrap_or(0) + SECOND,
        }
    }

    pub fn system_call(&mut self, tid: Tid, pid: Pid, number: i64, arguments: [u64; 6]) -> Outcome {
        let process = &self.processes[&pid];
        let caller = Caller { tid, pid, host: process.host, memory: process.space.memory() };
        let [a, b, c, d, ..] = arguments;
        match number {
            SYS_clock_gettime => {
                let time = self.clock(caller.host, a as i32);
                caller.words(b, &[time / SECOND, time % SECOND])
            }
            SYS_gettimeofday => {
                let time = self.wall_nanos(caller.host);
                caller.words(a, &[time / SECOND, time % SECOND / 1000])
            }
            SYS_time => {
                let seconds = self.wall_nanos(caller.host) / SECOND;
                caller.words(a, &[seconds]).map(|_| seconds)
            }
            SYS_nanosleep => self.block(tid, caller.timespec(a)?).map(|()| 0),
            SYS_clock_nanosleep => {
                let from = if b as i32 == TIMER_ABSTIME { self.clock(caller.host, a as i32) } else { 0 };
                self.block(tid, caller.timespec(c)?.map(|time| time.saturating_sub(from))).map(|()| 0)
            }
            SYS_futex => self.futex(caller, arguments),
            SYS_getrandom => caller.give(a, &self.random_bytes(b as usize)),
            SYS_epoll_create1 => self.create(caller, Kind::Epoll(Epoll::default()), 0),
            SYS_epoll_ctl => self.epoll_ctl(caller, arguments),
            SYS_epoll_wait | SYS_epoll_pwait => self.epoll_wait(caller, arguments),
            SYS_poll => self.poll(caller, a, b, milliseconds(c)),
            SYS_ppoll => self.poll(caller, a, b, caller.timespec(c)?),
            SYS_eventfd2 => self.create(caller, Kind::Counter(u64::from(a as u32)), b),
            SYS_read => self.read(caller, a, &[[b, c]], 0),
            SYS_readv => self.read(caller, a, &caller.vectors(b, c)?, 0),
            SYS_write => self.write(caller, a, &[[b, c]], None),
            SYS_writev => self.write(caller, a, &caller.vectors(b, c)?, None),
            SYS_pwrite64 => self.write(caller, a, &[[b, c]], Some(d)),
            SYS_close => self.close(pid, a),
            SYS_dup => self.fcntl(caller, a, F_DUPFD, 0),
            SYS_fcntl => self.fcntl(caller, a, b as i32, c),
            SYS_ioctl if u64::from(b as u32) == FIONBIO => {
                self.set_nonblocking(self.id_of(pid, a)?, caller.memory.int(c)? != 0);
                Ok(0)
            }
            SYS_ioctl => errno(ENOTTY),
            SYS_CALL => {
                if !self.threads[&tid].wait.is_retry {
                    self.calls.push((tid, pid, caller.memory.get(a, b)?));
                    self.interrupt = true;
                }
                match self.replies.get(&tid) {
                    Some(reply) => Ok(reply.len() as u64),
                    None => self.block(tid, None).map(|()| 0),
                }
            }
            SYS_REPLY => caller.give(a, &self.replies.remove(&tid).unwrap_or_default()),
            _ => self.socket_call(caller, number, arguments),
        }
    }

    fn socket_call(&mut self, caller: Caller, number: i64, arguments: [u64; 6]) -> Outcome {
        let [a, b, c, d, e, f] = arguments;
        match number {
            SYS_socket => self.new_socket(caller, a as i32, b),
            SYS_socketpair => self.pair(caller, b, d),
            SYS_pipe2 => self.pair(caller, b, a),
            SYS_bind => self.bind(caller, a, b),
            SYS_listen => self.listen(caller, a),
            SYS_accept => self.accept(caller, a, [b, c], 0),
            SYS_accept4 => self.accept(caller, a, [b, c], d),
            SYS_connect => self.connect(caller, a, b),
            SYS_shutdown => self.shutdown(caller, a, b as i32),
            SYS_getsockname => self.name(caller, a, [b, c], false),
            SYS_getpeername => self.peer_name(caller, a, [b, c]),
            SYS_getsockopt => self.get_option(caller, arguments),
            SYS_setsockopt => self.set_option(caller, arguments),
            SYS_sendto => {
                if e != 0 {
                    self.aim(caller, a, e)?;
                }
                self.write(caller, a, &[[b, c]], None)
            }
            SYS_sendmsg => {
                let [_, _, list, count] = caller.memory.words(b)?;
                self.write(caller, a, &caller.vectors(list, count)?, None)
            }
            SYS_recvfrom => {
                let length = self.read(caller, a, &[[b, c]], d as i32)?;
                self.name(caller, a, [e, f], true).map(|_| length)
            }
            SYS_recvmsg => {
                let [name, _, list, count] = caller.memory.words(b)?;
                let length = self.read(caller, a, &caller.vectors(list, count)?, c as i32)?;
                caller.words(b + 40, &[0, 0])?;
                self.name(caller, a, [name, b + 8], true).map(|_| length)
            }
            _ => self.file_call(caller, number, arguments),
        }
    }

    fn file_call(&mut self, caller: Caller, number: i64, arguments: [u64; 6]) -> Outcome {
        let [a, b, c, d, e, _] = arguments;
        match number {
            SYS_open => self.open_file(caller, [CWD, a], b as i32, c as u32),
            SYS_openat => self.open_file(caller, [a, b], c as i32, d as u32),
            // Its limits on resolving the path are not enforced.
            SYS_openat2 => {
                let [flags, mode] = caller.memory.words(c)?;
                self.open_file(caller, [a, b], flags as i32, mode as u32)
            }
            SYS_sync => {
                self.hosts[caller.host].disk.sync_all();
                Ok(0)
            }
            SYS_pread64 => caller.give(b, &self.file(caller, a)?.read(Some(d), c as usize)?),
            SYS_lseek => self.file(caller, a)?.seek(b as i64, c as i32),
            SYS_getdents64 => caller.give(b, &self.file(caller, a)?.list(c as u32 as usize)),
            SYS_fsync | SYS_fdatasync | SYS_syncfs => self.sync(caller, a, number == SYS_syncfs),
            SYS_ftruncate => {
                let (node, path) = self.file(caller, a).map(|it| (it.node.clone(), it.path.clone()))?;
                self.truncate(caller.host, &node, &path, b)
            }
            SYS_flock => self.flock(caller, a, b as i32),
            SYS_stat => self.stat(caller, [CWD, a], 0, b),
            SYS_lstat => self.stat(caller, [CWD, a], NO_FOLLOW, b),
            SYS_fstat => self.stat(caller, [a, 0], 0, b),
            SYS_newfstatat => self.stat(caller, [a, b], d, c),
            SYS_statfs => {
                let place = self.place(caller, [CWD, a], true)?;
                place.found().and_then(|_| self.statfs(caller, &place.path, b))
            }
            SYS_fstatfs => {
                self.file(caller, a).map(|it| it.path.clone()).and_then(|it| self.statfs(caller, &it, b))
            }
            SYS_access => self.node_at(caller, [CWD, a], 0).map(|_| 0),
            SYS_faccessat | SYS_faccessat2 => self.node_at(caller, [a, b], 0).map(|_| 0),
            SYS_utimensat => self.set_times(caller, [a, b], c, d),
            SYS_mkdir | SYS_mkdirat => {
                let (path, mode) = if number == SYS_mkdir { ([CWD, a], b) } else { ([a, b], c) };
                let place = self.place(caller, path, false)?;
                self.make_node(caller, &place, S_IFDIR | mode as u32 & 0o7777).map(|_| 0)
            }
            SYS_unlink => self.remove(caller, [CWD, a], false),
            SYS_rmdir => self.remove(caller, [CWD, a], true),
            SYS_unlinkat => self.remove(caller, [a, b], c as i32 & AT_REMOVEDIR != 0),
            SYS_rename => self.rename(caller, [CWD, a], [CWD, b], 0),
            SYS_renameat => self.rename(caller, [a, b], [c, d], 0),
            SYS_renameat2 => self.rename(caller, [a, b], [c, d], e as u32),
            SYS_link => self.hard_link(caller, [CWD, a], [CWD, b]),
            SYS_linkat => self.hard_link(caller, [a, b], [c, d]),
            SYS_symlink => self.symbolic_link(caller, a, [CWD, b]),
            SYS_symlinkat => self.symbolic_link(caller, a, [b, c]),
            SYS_readlink => self.read_link(caller, [CWD, a], b, c),
            SYS_readlinkat => self.read_link(caller, [a, b], c, d),
            SYS_chmod => self.chmod(caller, [CWD, a], b),
            SYS_fchmod => self.chmod(caller, [a, 0], b),
            SYS_fchmodat => self.chmod(caller, [a, b], c),
            SYS_chown => self.chown(caller, [CWD, a], 0, [b, c]),
            SYS_lchown => self.chown(caller, [CWD, a], NO_FOLLOW, [b, c]),
            SYS_fchown => self.chown(caller, [a, 0], 0, [b, c]),
            SYS_fchownat => self.chown(caller, [a, b], e, [c, d]),
            SYS_getcwd => caller.give(a, format!("{}\0", self.process(caller.pid).cwd).as_bytes()),
            SYS_fadvise64 => Ok(0),
            // Callers fall back to calls that exist.
            SYS_statx | SYS_copy_file_range | SYS_sendfile | SYS_splice | SYS_sendmmsg => errno(ENOSYS),
            SYS_fallocate | SYS_quotactl | SYS_quotactl_fd => errno(EOPNOTSUPP),
            _ => self.process_call(caller, number, arguments),
        }
    }

    fn chmod(&mut self, caller: Caller, path: [u64; 2], mode: u64) -> Outcome {
        let node = self.node_at(caller, path, 0)?;
        let kind = node.borrow().mode & S_IFMT;
        node.borrow_mut().mode = kind | mode as u32 & 0o7777;
        node.borrow_mut().touch(self.wall_nanos(caller.host));
        Ok(0)
    }

    fn chown(&mut self, caller: Caller, path: [u64; 2], flags: u64, ids: [u64; 2]) -> Outcome {
        let node = self.node_at(caller, path, flags)?;
        let inode = &mut *node.borrow_mut();
        inode.touch(self.wall_nanos(caller.host));
        for (id, new) in [&mut inode.uid, &mut inode.gid].into_iter().zip(ids) {
            *id = if new as u32 == u32::MAX { *id } else { new as u32 };
        }
        Ok(0)
    }

    fn process_call(&mut self, caller: Caller, number: i64, arguments: [u64; 6]) -> Outcome {
        let ([a, b, c, d, e, f], Caller { tid, pid, .. }) = (arguments, caller);
        match number {
            SYS_brk => Ok(self.process(pid).space.set_heap_end(a)),
            SYS_mmap if d as i32 & MAP_FIXED != 0 => errno(EINVAL),
            SYS_mmap if d as i32 & MAP_ANONYMOUS != 0 => self.process(pid).space.map(b),
            // A copy. Only SQLite maps a file, its WAL index, which it rebuilds when it opens the database.
            SYS_mmap => {
                let bytes = self.file(caller, e)?.read(Some(f), b as usize)?;
                let start = self.process(pid).space.map(b)?;
                caller.give(start, &bytes).map(|_| start)
            }
            SYS_munmap => {
                self.process(pid).space.unmap(a, b);
                Ok(0)
            }
            SYS_madvise if c as i32 == MADV_DONTNEED => {
                self.process(pid).space.zero(a, b);
                Ok(0)
            }
            SYS_arch_prctl if a == ARCH_SET_FS => {
                self.threads.get_mut(&tid).ok_or(Stop::Gone)?.registers.fs = b;
                Ok(0)
            }
            SYS_clone => self.clone_thread(caller, arguments),
            SYS_exit | SYS_rt_sigreturn => self.end_thread(caller),
            SYS_exit_group => {
                self.end_process(pid, Exit::Code(a as i32));
                Err(Stop::Gone)
            }
            SYS_rt_sigaction => {
                let (actions, signal) = (&mut self.process(pid).actions, a as i32);
                let old = actions.get(&signal).copied().unwrap_or_default();
                if b != 0 {
                    actions.insert(signal, caller.memory.words(b)?);
                }
                caller.words(c, &old)
            }
            SYS_rt_sigprocmask => caller.words(c, &[0]),
            // Says that there is one already, so that Rust allocates none.
            SYS_sigaltstack => caller.words(b, &[0; 3]),
            SYS_kill => self.signal(a as Pid, b as i32),
            SYS_tgkill => self.signal(a as Pid, c as i32),
            SYS_wait4 => self.reap(caller, a as Pid, b),
            SYS_pidfd_open => {
                self.records.get(&(a as Pid)).ok_or(Stop::Errno(ESRCH))?;
                let fd = self.create(caller, Kind::Process(a as Pid), b)?;
                let id = self.id_of(pid, fd)?;
                self.records.entry(a as Pid).or_default().pidfds.push(id);
                Ok(fd)
            }
            SYS_getpid => Ok(pid as u64),
            SYS_gettid | SYS_set_tid_address => Ok(tid as u64),
            SYS_getppid | SYS_getsid | SYS_getpgrp | SYS_getpgid => Ok(1),
            SYS_getuid | SYS_geteuid | SYS_getgid | SYS_getegid => Ok(self.process(pid).uid.into()),
            SYS_umask => Ok(0o022),
            SYS_sched_getaffinity => caller.give(c, &1_u64.to_le_bytes()),
            SYS_prlimit64 => caller.words(d, &[if b as u32 == RLIMIT_STACK { 8 << 20 } else { 1 << 20 }; 2]),
            SYS_getrusage => caller.words(b, &[0; 18]),
            SYS_sysinfo => {
                let uptime = self.clock(caller.host, CLOCK_BOOTTIME) / SECOND;
                caller.words(a, &[uptime, 0, 0, 0, MEMORY_BYTES, MEMORY_BYTES / 2, 0, 0, 0, 0, 0, 0, 0, 1])
            }
            SYS_uname => {
                caller.give(a, NAMES.map(|name| format!("{name:\0<65}")).concat().as_bytes()).map(|_| 0)
            }
            SYS_madvise | SYS_mprotect | SYS_mlock | SYS_munlock | SYS_prctl | SYS_set_robust_list => Ok(0),
            SYS_sched_yield | SYS_setpriority => Ok(0),
            SYS_clone3 | SYS_rseq | SYS_mremap | SYS_arch_prctl | SYS_fork | SYS_vfork | SYS_execve => {
                errno(ENOSYS)
            }
            _ => {
                self.print(pid, 1, format!("system call {number} is not simulated\n").as_bytes());
                self.end_process(pid, Exit::Signal(SIGSYS));
                Err(Stop::Gone)
            }
        }
    }
}
