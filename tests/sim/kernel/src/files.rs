//! The system calls on files and directories. Each one that changes the disk is a point at which the power can be cut.

use std::collections::VecDeque;
use std::rc::Rc;

use libc::{S_IFDIR, S_IFLNK, S_IFREG};

use crate::descriptor::{Id, Kind};
use crate::disk::{Node, Place};
use crate::kernel::{HostId, Kernel, MILLISECOND, SECOND};
use crate::syscall::{Caller, Outcome, Stop, errno};

const UMASK: u32 = 0o022;
/// Size and free space that every file system reports, in blocks of 4 KiB: 64 and 48 GiB.
const BLOCKS: (u64, u64) = (16 << 20, 12 << 20);

pub struct OpenFile {
    pub node: Node,
    /// At the time when it was opened.
    pub path: String,
    offset: u64,
    /// Of a directory: the entries that were not read yet.
    listing: Option<VecDeque<(String, Node)>>,
}

impl OpenFile {
    pub fn read(&mut self, offset: Option<u64>, most: usize) -> Result<Vec<u8>, Stop> {
        let inode = self.node.borrow();
        if inode.is(S_IFDIR) {
            return Err(Stop::Errno(libc::EISDIR));
        }
        let bytes = inode.content.read(offset.unwrap_or(self.offset), most);
        self.offset += if offset.is_none() { bytes.len() as u64 } else { 0 };
        Ok(bytes)
    }

    pub fn seek(&mut self, distance: i64, whence: i32) -> Outcome {
        let from = match whence {
            libc::SEEK_SET => 0,
            libc::SEEK_CUR => self.offset,
            libc::SEEK_END => self.node.borrow().content.length,
            libc::SEEK_DATA | libc::SEEK_HOLE => {
                let found = self.node.borrow().content.seek(distance as u64, whence == libc::SEEK_DATA);
                self.offset = found.ok_or(Stop::Errno(libc::ENXIO))?;
                return Ok(self.offset);
            }
            _ => return errno(libc::EINVAL),
        };
        (self.offset, self.listing) =
            (from.checked_add_signed(distance).ok_or(Stop::Errno(libc::EINVAL))?, None);
        Ok(self.offset)
    }

    /// `getdents64`.
    pub fn list(&mut self, most: usize) -> Vec<u8> {
        let left =
            self.listing.get_or_insert_with(|| self.node.borrow().entries.clone().into_iter().collect());
        let mut bytes = Vec::new();
        while let Some((name, node)) = left.front() {
            let (start, length, inode) = (bytes.len(), (20 + name.len()).next_multiple_of(8), node.borrow());
            if start + length > most {
                break;
            }
            bytes.extend([inode.number.to_le_bytes(); 2].as_flattened());
            bytes.extend((length as u16).to_le_bytes().into_iter().chain([(inode.mode >> 12) as u8]));
            bytes.extend(name.as_bytes());
            bytes.resize(start + length, 0);
            drop(inode);
            left.pop_front();
        }
        bytes
    }
}

/// `struct stat`.
fn status(node: &Node) -> [u64; 18] {
    let inode = node.borrow();
    let (seconds, nanos) = (inode.modified / SECOND, inode.modified % SECOND);
    let (device, owner) = (1 + inode.device, u64::from(inode.mode) | u64::from(inode.uid) << 32);
    let (size, blocks) = (inode.content.length, inode.content.allocated_bytes() / 512);
    let head = [device, inode.number, inode.links, owner, inode.gid.into(), 0, size, 4096, blocks];
    let times = [seconds, nanos, seconds, nanos, inode.changed / SECOND, inode.changed % SECOND, 0, 0, 0];
    std::array::from_fn(|index| if index < 9 { head[index] } else { times[index - 9] })
}

impl Kernel {
    pub fn file(&mut self, caller: Caller, fd: u64) -> Result<&mut OpenFile, Stop> {
        let id = self.id_of(caller.pid, fd)?;
        match &mut self.get(id).kind {
            Kind::File(file) => Ok(file),
            _ => Err(Stop::Errno(libc::ESPIPE)),
        }
    }

    /// Resolves the path at `address`, which is relative to the directory `at`.
    pub fn place(&mut self, caller: Caller, [at, address]: [u64; 2], follow: bool) -> Result<Place, Stop> {
        let path = self.absolute(caller, at, &caller.memory.text(address)?)?;
        self.hosts[caller.host].disk.find(&path, follow)
    }

    pub fn absolute(&mut self, caller: Caller, at: u64, path: &str) -> Result<String, Stop> {
        Ok(match at as i32 {
            _ if path.is_empty() => return Err(Stop::Errno(libc::ENOENT)),
            _ if path.starts_with('/') => path.to_owned(),
            libc::AT_FDCWD => format!("{}/{path}", self.process(caller.pid).cwd),
            _ => format!("{}/{path}", self.file(caller, at)?.path),
        })
    }

    /// Before each change of `node`: cuts the power if this is the write that the driver chose.
    fn before_write(&mut self, host: HostId, node: &Node, path: &str) -> Result<(), Stop> {
        if node.borrow().is_volatile {
            return Ok(());
        }
        let machine = &mut self.hosts[host];
        let is_its_folder = machine.last_spared.rsplit_once('/').is_some_and(|(folder, _)| folder == path);
        let is_spared = machine.spared.iter().any(|part| path.contains(part));
        machine.last_spared = if is_spared { path.into() } else { String::new() };
        match &mut machine.writes_left {
            _ if is_spared || is_its_folder => {}
            0 => {}
            1 => {
                self.power_cut(host);
                return Err(Stop::Gone);
            }
            left => *left -= 1,
        }
        Ok(())
    }

    fn report_change(&mut self, host: HostId, node: &Node, path: &str) {
        if let Some(changes) = self.disk_changes.as_mut().filter(|_| !node.borrow().is_volatile) {
            changes.push((host, path.to_owned()));
            self.interrupt = true;
        }
    }

    pub fn make_node(&mut self, caller: Caller, place: &Place, mode: u32) -> Result<Node, Stop> {
        if place.node.is_some() {
            return Err(Stop::Errno(libc::EEXIST));
        }
        if mode & libc::S_IFMT == S_IFDIR && self.hosts[caller.host].disk.is_full(&place.path) {
            return Err(Stop::Errno(libc::ENOSPC));
        }
        self.before_write(caller.host, &place.parent, &place.path)?;
        let (uid, now) = (self.process(caller.pid).uid, self.wall_nanos(caller.host));
        Ok(self.hosts[caller.host].disk.create(place, mode & !UMASK, uid, now))
    }

    pub fn open_file(&mut self, caller: Caller, path: [u64; 2], flags: i32, mode: u32) -> Outcome {
        match caller.memory.text(path[1])?.as_str() {
            "/dev/null" => return self.create(caller, Kind::Null, 0),
            "/dev/urandom" | "/dev/random" => return self.create(caller, Kind::Random, 0),
            _ if flags & libc::O_TMPFILE == libc::O_TMPFILE => return errno(libc::EOPNOTSUPP),
            _ => {}
        }
        let is_exclusive = flags & libc::O_CREAT != 0 && flags & libc::O_EXCL != 0;
        let place = self.place(caller, path, flags & libc::O_NOFOLLOW == 0 && !is_exclusive)?;
        let node = match is_exclusive || (place.node.is_none() && flags & libc::O_CREAT != 0) {
            true => self.make_node(caller, &place, S_IFREG | mode & 0o7777)?,
            false => place.found()?,
        };
        let kind = node.borrow().mode & libc::S_IFMT;
        match kind {
            S_IFLNK if flags & libc::O_PATH == 0 => return errno(libc::ELOOP),
            S_IFDIR if flags & libc::O_ACCMODE != libc::O_RDONLY => return errno(libc::EISDIR),
            S_IFREG if flags & libc::O_DIRECTORY != 0 => return errno(libc::ENOTDIR),
            S_IFREG if flags & libc::O_TRUNC != 0 => {
                self.truncate(caller.host, &node, &place.path, 0)?;
            }
            _ => {}
        }
        let id =
            self.open(caller.host, Kind::File(OpenFile { node, path: place.path, offset: 0, listing: None }));
        self.get(id).flags = flags;
        Ok(self.install(caller.pid, id, 0))
    }

    pub fn truncate(&mut self, host: HostId, node: &Node, path: &str, length: u64) -> Outcome {
        self.before_write(host, node, path)?;
        let inode = &mut *node.borrow_mut();
        inode.modify(self.wall_nanos(host));
        inode.is_truncated |= length == 0;
        inode.content.set_length(length);
        Ok(0)
    }

    pub fn write_file(&mut self, id: Id, at: Option<u64>, bytes: &[u8]) -> Result<(), Stop> {
        let open = self.opens.get_mut(&id).expect("it is open");
        let (host, flags) = (open.host, open.flags);
        let Kind::File(file) = &mut open.kind else { unreachable!("the caller checked its kind") };
        let (node, length) = (file.node.clone(), file.node.borrow().content.length);
        let offset = if flags & libc::O_APPEND == 0 { at.unwrap_or(file.offset) } else { length };
        let end = offset + bytes.len() as u64;
        if flags & libc::O_ACCMODE == libc::O_RDONLY {
            return Err(Stop::Errno(libc::EBADF));
        }
        if end > length.next_multiple_of(4096) && self.hosts[host].disk.is_full(&file.path) {
            return Err(Stop::Errno(libc::ENOSPC));
        }
        if at.is_none() {
            file.offset = end;
        }
        let path = file.path.clone();
        self.before_write(host, &node, &path)?;
        node.borrow_mut().content.write(offset, bytes);
        node.borrow_mut().modify(self.wall_nanos(host));
        if flags & libc::O_DSYNC != 0 {
            self.hosts[host].disk.sync(&node);
        }
        Ok(())
    }

    /// Syncs the file, or its whole file system. Takes up to 10 ms, and one time in 64 up to half a second.
    pub fn sync(&mut self, caller: Caller, fd: u64, is_whole: bool) -> Outcome {
        let file = self.file(caller, fd).map_err(|_| Stop::Errno(libc::EINVAL))?;
        let (node, path) = (file.node.clone(), file.path.clone());
        let longest = if self.rng.below(64) == 0 { 500 * MILLISECOND } else { 10 * MILLISECOND };
        let duration = self.rng.below(longest);
        self.block(caller.tid, Some(duration))?;
        self.before_write(caller.host, &node, &path)?;
        let (disk, device) = (&mut self.hosts[caller.host].disk, node.borrow().device);
        if is_whole {
            disk.sync_device(device)
        } else {
            disk.sync(&node)
        }
        self.stats.disk_syncs += 1;
        self.report_change(caller.host, &node, &path);
        Ok(0)
    }

    pub fn remove(&mut self, caller: Caller, path: [u64; 2], wants_directory: bool) -> Outcome {
        let place = self.place(caller, path, false)?;
        let node = place.found()?;
        match (wants_directory, node.borrow().is(S_IFDIR)) {
            (false, true) => return errno(libc::EISDIR),
            (true, false) => return errno(libc::ENOTDIR),
            _ if !node.borrow().entries.is_empty() => return errno(libc::ENOTEMPTY),
            _ => {}
        }
        self.before_write(caller.host, &node, &place.path)?;
        self.hosts[caller.host].disk.link(&[(&place, None)]);
        Ok(0)
    }

    pub fn rename(&mut self, caller: Caller, from: [u64; 2], to: [u64; 2], flags: u32) -> Outcome {
        let (from, to) = (self.place(caller, from, false)?, self.place(caller, to, false)?);
        let node = from.found()?;
        let left = match &to.node {
            _ if node.borrow().is_volatile != to.parent.borrow().is_volatile => return errno(libc::EXDEV),
            _ if flags & libc::RENAME_EXCHANGE != 0 => Some(to.found()?),
            Some(_) if flags & libc::RENAME_NOREPLACE != 0 => return errno(libc::EEXIST),
            Some(old) if Rc::ptr_eq(old, &node) => return Ok(0),
            Some(old) if old.borrow().is(S_IFDIR) && !node.borrow().is(S_IFDIR) => {
                return errno(libc::EISDIR);
            }
            Some(old) if !old.borrow().is(S_IFDIR) && node.borrow().is(S_IFDIR) => {
                return errno(libc::ENOTDIR);
            }
            Some(old) if !old.borrow().entries.is_empty() => return errno(libc::ENOTEMPTY),
            _ => None,
        };
        self.before_write(caller.host, &node, &to.path)?;
        self.hosts[caller.host].disk.link(&[(&from, left), (&to, Some(node.clone()))]);
        node.borrow_mut().touch(self.wall_nanos(caller.host));
        self.report_change(caller.host, &node, &to.path);
        Ok(0)
    }

    pub fn hard_link(&mut self, caller: Caller, from: [u64; 2], to: [u64; 2]) -> Outcome {
        let (node, to) = (self.place(caller, from, false)?.found()?, self.place(caller, to, false)?);
        if to.node.is_some() {
            return errno(libc::EEXIST);
        }
        self.before_write(caller.host, &node, &to.path)?;
        node.borrow_mut().touch(self.wall_nanos(caller.host));
        self.hosts[caller.host].disk.link(&[(&to, Some(node))]);
        Ok(0)
    }

    pub fn symbolic_link(&mut self, caller: Caller, target: u64, path: [u64; 2]) -> Outcome {
        let (target, place) = (caller.memory.text(target)?, self.place(caller, path, false)?);
        self.make_node(caller, &place, S_IFLNK | 0o777)?.borrow_mut().content.write(0, target.as_bytes());
        Ok(0)
    }

    pub fn read_link(&mut self, caller: Caller, path: [u64; 2], buffer: u64, most: u64) -> Outcome {
        let node = self.place(caller, path, false)?.found()?;
        if !node.borrow().is(S_IFLNK) {
            return errno(libc::EINVAL);
        }
        caller.give(buffer, &node.borrow().content.read(0, most as usize))
    }

    /// The node that the arguments of an `*at` call name.
    pub fn node_at(&mut self, caller: Caller, path: [u64; 2], flags: u64) -> Result<Node, Stop> {
        if path[1] == 0
            || (flags as i32 & libc::AT_EMPTY_PATH != 0 && caller.memory.text(path[1])?.is_empty())
        {
            return Ok(self.file(caller, path[0])?.node.clone());
        }
        self.place(caller, path, flags as i32 & libc::AT_SYMLINK_NOFOLLOW == 0)?.found()
    }

    pub fn stat(&mut self, caller: Caller, path: [u64; 2], flags: u64, buffer: u64) -> Outcome {
        let words = match self.node_at(caller, path, flags) {
            // Every other descriptor looks like a pipe.
            Err(Stop::Errno(libc::ESPIPE)) => {
                std::array::from_fn(|index| if index == 3 { u64::from(libc::S_IFIFO | 0o600) } else { 0 })
            }
            node => status(&node?),
        };
        caller.memory.put_words(buffer, &words).map(|()| 0)
    }

    /// `utimensat`. Access times are not kept.
    pub fn set_times(&mut self, caller: Caller, path: [u64; 2], times: u64, flags: u64) -> Outcome {
        let (node, now) = (self.node_at(caller, path, flags)?, self.wall_nanos(caller.host));
        let [_, _, seconds, nanos] =
            if times == 0 { [libc::UTIME_NOW as u64; 4] } else { caller.memory.words(times)? };
        let inode = &mut *node.borrow_mut();
        inode.touch(now);
        match nanos as i64 {
            libc::UTIME_OMIT => {}
            libc::UTIME_NOW => inode.modified = now,
            _ => inode.modified = seconds.saturating_mul(SECOND).saturating_add(nanos),
        }
        Ok(0)
    }

    pub fn statfs(&mut self, caller: Caller, path: &str, buffer: u64) -> Outcome {
        let free = if self.hosts[caller.host].disk.is_full(path) { 0 } else { BLOCKS.1 };
        let (kind, files) = (libc::EXT4_SUPER_MAGIC as u64, 1 << 20);
        let words = [kind, 4096, BLOCKS.0, free, free, files, files, 0, 255, 4096, 0x20, 0, 0, 0, 0];
        caller.memory.put_words(buffer, &words).map(|()| 0)
    }

    /// Every lock is exclusive.
    pub fn flock(&mut self, caller: Caller, fd: u64, operation: i32) -> Outcome {
        let (id, node) = (self.id_of(caller.pid, fd)?, self.file(caller, fd)?.node.clone());
        let other = node.borrow().holder.filter(|holder| *holder != id && self.opens.contains_key(holder));
        if other.is_none() {
            node.borrow_mut().holder = (operation & libc::LOCK_UN == 0).then_some(id);
        } else if operation & libc::LOCK_NB != 0 {
            return errno(libc::EWOULDBLOCK);
        } else if operation & libc::LOCK_UN == 0 {
            self.at(self.now + 10 * MILLISECOND, crate::kernel::Event::Timeout(caller.tid));
            self.block(caller.tid, None)?;
        }
        Ok(0)
    }
}
