//! Open files of every kind, the descriptors that name them, and reading and writing.

use std::collections::VecDeque;

use crate::files::OpenFile;
use crate::kernel::{HostId, Kernel, Tid};
use crate::poll::Epoll;
use crate::process::{Output, Pid};
use crate::syscall::{Caller, Outcome, Stop, errno};
use crate::tcp::Socket;

pub type Id = u64;

pub enum Kind {
    File(OpenFile),
    Null,
    Random,
    Input(VecDeque<u8>),
    /// 0 for standard output, 1 for standard error.
    Output(usize),
    /// An eventfd.
    Counter(u64),
    Epoll(Epoll),
    Process(Pid),
    /// Also each end of a pipe.
    Socket(Box<Socket>),
}

pub struct Open {
    pub host: HostId,
    pub kind: Kind,
    /// As for F_GETFL.
    pub flags: i32,
    pub references: usize,
    /// Threads that are blocked on it.
    pub waiters: Vec<Tid>,
    /// The epolls that watch it, and under which descriptor.
    pub epolls: Vec<(Id, i32)>,
}

impl Kernel {
    /// The new open file has one reference.
    pub fn open(&mut self, host: HostId, kind: Kind) -> Id {
        let (id, flags) = (self.new_id(), libc::O_RDWR);
        self.opens
            .insert(id, Open { host, kind, flags, references: 1, waiters: Vec::new(), epolls: Vec::new() });
        id
    }

    /// Gives a reference the lowest free descriptor from `lowest` on.
    pub fn install(&mut self, pid: Pid, id: Id, lowest: usize) -> u64 {
        let table = &mut self.process(pid).descriptors;
        let fd = (lowest..).find(|fd| table.get(*fd).is_none_or(Option::is_none)).unwrap_or_default();
        table.resize(table.len().max(fd + 1), None);
        table[fd] = Some(id);
        fd as u64
    }

    /// Opens and installs. Of `flags`, only O_NONBLOCK counts.
    pub fn create(&mut self, caller: Caller, kind: Kind, flags: u64) -> Outcome {
        let id = self.open(caller.host, kind);
        self.get(id).flags |= flags as i32 & libc::O_NONBLOCK;
        Ok(self.install(caller.pid, id, 0))
    }

    pub fn id_of(&self, pid: Pid, fd: u64) -> Result<Id, Stop> {
        let id = self.processes.get(&pid).and_then(|process| *process.descriptors.get(fd as u32 as usize)?);
        id.ok_or(Stop::Errno(libc::EBADF))
    }

    pub fn get(&mut self, id: Id) -> &mut Open {
        self.opens.get_mut(&id).expect("a descriptor keeps its file open")
    }

    /// Takes another reference.
    pub fn share(&mut self, pid: Pid, fd: i32) -> Result<Id, Stop> {
        let id = self.id_of(pid, fd as u64)?;
        self.get(id).references += 1;
        Ok(id)
    }

    pub fn close(&mut self, pid: Pid, fd: u64) -> Outcome {
        let id = self.id_of(pid, fd)?;
        self.process(pid).descriptors[fd as u32 as usize] = None;
        self.release(id);
        Ok(0)
    }

    pub fn release(&mut self, id: Id) {
        let Some(open) = self.opens.get_mut(&id) else { return };
        open.references -= 1;
        if open.references > 0 {
            return;
        }
        let is_socket = matches!(open.kind, Kind::Socket(_));
        std::mem::take(&mut open.epolls).into_iter().for_each(|(epoll, fd)| self.unwatch(epoll, id, fd));
        if is_socket {
            self.close_socket(id);
        } else {
            self.opens.remove(&id);
        }
    }

    pub fn fcntl(&mut self, caller: Caller, fd: u64, command: i32, argument: u64) -> Outcome {
        let id = self.id_of(caller.pid, fd)?;
        match command {
            libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => {
                self.get(id).references += 1;
                return Ok(self.install(caller.pid, id, argument as u32 as usize));
            }
            libc::F_GETFD => return Ok(libc::FD_CLOEXEC as u64),
            libc::F_GETFL => return Ok(self.get(id).flags as u64),
            libc::F_SETFL => self.set_nonblocking(id, argument as i32 & libc::O_NONBLOCK != 0),
            // Record locks never conflict: no two processes share a database.
            libc::F_GETLK => caller.memory.put(argument, &(libc::F_UNLCK as i16).to_le_bytes())?,
            libc::F_SETFD | libc::F_SETLK | libc::F_SETLKW => {}
            _ => return errno(libc::EINVAL),
        }
        Ok(0)
    }

    pub fn set_nonblocking(&mut self, id: Id, on: bool) {
        let flags = &mut self.get(id).flags;
        *flags = *flags & !libc::O_NONBLOCK | if on { libc::O_NONBLOCK } else { 0 };
    }

    /// For a call that cannot proceed: blocks until the file changes, or fails with EAGAIN.
    pub fn wait_for(&mut self, tid: Tid, id: Id, timeout: Option<u64>) -> Stop {
        let open = self.get(id);
        if open.flags & libc::O_NONBLOCK != 0 {
            return Stop::Errno(libc::EAGAIN);
        }
        if !open.waiters.contains(&tid) {
            open.waiters.push(tid);
        }
        self.block(tid, timeout).err().unwrap_or(Stop::Errno(libc::EAGAIN))
    }

    /// Reads into `buffers`, each an address and a length. `flags` are those of `recv`.
    pub fn read(&mut self, caller: Caller, fd: u64, buffers: &[[u64; 2]], flags: i32) -> Outcome {
        let (id, most) =
            (self.id_of(caller.pid, fd)?, buffers.iter().map(|[_, length]| *length as usize).sum());
        let bytes = match &mut self.get(id).kind {
            Kind::File(file) => file.read(None, most)?,
            Kind::Input(input) => input.drain(..most.min(input.len())).collect(),
            Kind::Counter(0) => return Err(self.wait_for(caller.tid, id, None)),
            Kind::Counter(count) => std::mem::take(count).to_le_bytes().to_vec(),
            Kind::Socket(_) => self.receive(caller.tid, id, most, flags)?,
            Kind::Random => self.random_bytes(most),
            Kind::Null | Kind::Output(_) => Vec::new(),
            Kind::Epoll(_) | Kind::Process(_) => return errno(libc::EINVAL),
        };
        let mut rest = &bytes[..];
        for [address, length] in buffers {
            let (part, after) = rest.split_at(rest.len().min(*length as usize));
            caller.memory.put(*address, part)?;
            rest = after;
        }
        Ok(bytes.len() as u64)
    }

    pub fn random_bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.rng.fill(&mut bytes);
        bytes
    }

    /// `offset` is that of `pwrite`.
    pub fn write(&mut self, caller: Caller, fd: u64, buffers: &[[u64; 2]], offset: Option<u64>) -> Outcome {
        let (id, mut bytes) = (self.id_of(caller.pid, fd)?, Vec::new());
        for [address, length] in buffers {
            bytes.append(&mut caller.memory.get(*address, *length)?);
        }
        self.note(bytes.iter().fold(0, |hash, byte| hash.wrapping_mul(31).wrapping_add(u64::from(*byte))));
        if matches!((fd, self.process(caller.pid).output), (1 | 2, Output::Inherit { .. })) {
            self.print(caller.pid, 0, &bytes);
        }
        let length = bytes.len() as u64;
        match &mut self.get(id).kind {
            Kind::File(_) => self.write_file(id, offset, &bytes)?,
            Kind::Socket(_) => self.send(id, bytes)?,
            &mut Kind::Output(stream) => self.print(caller.pid, stream, &bytes),
            Kind::Counter(count) => {
                *count += bytes.try_into().map(u64::from_le_bytes).map_err(|_| Stop::Errno(libc::EINVAL))?;
                self.notify(id);
            }
            Kind::Null | Kind::Random => {}
            Kind::Input(_) | Kind::Epoll(_) | Kind::Process(_) => return errno(libc::EINVAL),
        }
        Ok(length)
    }
}
