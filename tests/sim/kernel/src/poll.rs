//! Readiness: `epoll` and `poll`.

use std::collections::{BTreeMap, VecDeque};

use libc::{EPOLLERR, EPOLLET, EPOLLHUP, EPOLLIN, EPOLLOUT};

use crate::descriptor::{Id, Kind};
use crate::kernel::{Kernel, MILLISECOND, Nanos};
use crate::syscall::{Caller, Outcome, Stop, errno};

const ALWAYS: i32 = EPOLLERR | EPOLLHUP;

#[derive(Default)]
pub struct Epoll {
    /// The events of interest, and the caller's token.
    watched: BTreeMap<(Id, i32), (i32, u64)>,
    /// Those that changed since they were last reported.
    changed: VecDeque<(Id, i32)>,
}

pub fn milliseconds(timeout: u64) -> Option<Nanos> {
    u64::try_from(timeout as i32).ok().map(|timeout| timeout * MILLISECOND)
}

impl Kernel {
    /// The bits of `poll` are the same.
    fn readiness(&self, id: Id) -> i32 {
        match &self.opens[&id].kind {
            Kind::Socket(socket) => socket.readiness(),
            Kind::Counter(0) | Kind::Output(_) => EPOLLOUT,
            Kind::Process(pid) => self.records[pid].exit.map_or(0, |_| EPOLLIN),
            Kind::Epoll(_) => 0,
            Kind::Counter(_) | Kind::File(_) | Kind::Null | Kind::Random | Kind::Input(_) => {
                EPOLLIN | EPOLLOUT
            }
        }
    }

    fn epoll(&mut self, id: Id) -> Result<&mut Epoll, Stop> {
        match self.opens.get_mut(&id).map(|open| &mut open.kind) {
            Some(Kind::Epoll(epoll)) => Ok(epoll),
            _ => Err(Stop::Errno(libc::EINVAL)),
        }
    }

    /// The file has changed: wakes whoever waits for it.
    pub fn notify(&mut self, id: Id) {
        let Some(open) = self.opens.get_mut(&id) else { return };
        let (waiters, epolls) = (std::mem::take(&mut open.waiters), open.epolls.clone());
        waiters.into_iter().for_each(|tid| self.wake(tid));
        for (watcher, fd) in epolls {
            if let Ok(epoll) = self.epoll(watcher) {
                if !epoll.changed.contains(&(id, fd)) {
                    epoll.changed.push_back((id, fd));
                }
                self.notify(watcher);
            }
        }
    }

    pub fn unwatch(&mut self, epoll: Id, id: Id, fd: i32) {
        if let Ok(epoll) = self.epoll(epoll) {
            epoll.watched.remove(&(id, fd));
        }
    }

    pub fn epoll_ctl(&mut self, caller: Caller, [epoll, operation, fd, event, ..]: [u64; 6]) -> Outcome {
        let (epoll, id, fd) = (self.id_of(caller.pid, epoll)?, self.id_of(caller.pid, fd)?, fd as i32);
        let is_watched = self.epoll(epoll)?.watched.contains_key(&(id, fd));
        match (operation as i32, is_watched) {
            (libc::EPOLL_CTL_ADD, true) => return errno(libc::EEXIST),
            (libc::EPOLL_CTL_ADD, false) => self.get(id).epolls.push((epoll, fd)),
            (_, false) => return errno(libc::ENOENT),
            (libc::EPOLL_CTL_DEL, true) => {
                self.get(id).epolls.retain(|watcher| *watcher != (epoll, fd));
                self.unwatch(epoll, id, fd);
                return Ok(0);
            }
            (_, true) => {}
        }
        let (events, [token]) = (caller.memory.int(event)? as i32, caller.memory.words(event + 4)?);
        self.epoll(epoll)?.watched.insert((id, fd), (events, token));
        self.notify(id);
        Ok(0)
    }

    pub fn epoll_wait(&mut self, caller: Caller, [fd, list, most, timeout, ..]: [u64; 6]) -> Outcome {
        let (id, mut count, mut again) = (self.id_of(caller.pid, fd)?, 0, Vec::new());
        while count < u64::from(most as u32) {
            let epoll = self.epoll(id)?;
            let Some(key) = epoll.changed.pop_front() else { break };
            let Some((events, token)) = epoll.watched.get(&key).copied() else { continue };
            let ready = self.readiness(key.0) & (events | ALWAYS);
            if ready != 0 {
                caller.memory.put(list + 12 * count, &ready.to_le_bytes())?;
                caller.memory.put_words(list + 12 * count + 4, &[token])?;
                count += 1;
                again.extend((events & EPOLLET == 0).then_some(key));
            }
        }
        self.epoll(id)?.changed.extend(again);
        if count == 0
            && let Stop::Blocked = self.wait_for(caller.tid, id, milliseconds(timeout))
        {
            return Err(Stop::Blocked);
        }
        Ok(count)
    }

    pub fn poll(&mut self, caller: Caller, list: u64, length: u64, timeout: Option<Nanos>) -> Outcome {
        let (mut count, mut ids) = (0, Vec::new());
        for entry in (0..length).map(|index| list + 8 * index) {
            let [word] = caller.memory.words(entry)?;
            let ready = match self.id_of(caller.pid, word) {
                _ if (word as i32) < 0 => 0,
                Ok(id) => {
                    ids.push(id);
                    self.readiness(id) & (i32::from((word >> 32) as u16) | ALWAYS)
                }
                Err(_) => libc::POLLNVAL.into(),
            };
            caller.memory.put(entry + 6, &(ready as u16).to_le_bytes())?;
            count += u64::from(ready != 0);
        }
        if count == 0 {
            for id in ids {
                let waiters = &mut self.get(id).waiters;
                waiters.retain(|tid| *tid != caller.tid);
                waiters.push(caller.tid);
            }
            self.block(caller.tid, timeout)?;
        }
        Ok(count)
    }
}
