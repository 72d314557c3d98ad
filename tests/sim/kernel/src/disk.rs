//! A host's file system, and what a power cut leaves of it. The model is ext4 without background writeback or permissions:
//!
//! * changes to directories are ordered, and a power cut undoes any number of the latest that no sync has committed;
//! * syncing a directory, or a file whose size has changed, commits all those of its file system;
//! * a file's data is durable only after its own sync. A power cut keeps none, some or all of the pages written since,
//!   or tears its end.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::descriptor::Id;
use crate::kernel::MILLISECOND;
use crate::rng::Rng;
use crate::syscall::Stop;

const PAGE: usize = 4096;
const VOLATILE: [&str; 2] = ["run", "tmp"];
const LINKS_MAX: u32 = 40;

/// Sparse, and cheap to copy.
#[derive(Clone, Default)]
pub struct Content {
    pub length: u64,
    pages: BTreeMap<u64, Rc<[u8; PAGE]>>,
}

/// Splits a range into page number, offset in the page, and the part of the range.
fn pages(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, std::ops::Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let (at, start) = (offset as usize + done, done);
        done = length.min(done + PAGE - at % PAGE);
        (start < length).then_some(((at / PAGE) as u64, at % PAGE, start..done))
    })
}

impl Content {
    pub fn read(&self, offset: u64, most: usize) -> Vec<u8> {
        let mut bytes = vec![0; most.min(self.length.saturating_sub(offset) as usize)];
        for (number, inside, part) in pages(offset, bytes.len()) {
            if let Some(page) = self.pages.get(&number) {
                bytes[part.clone()].copy_from_slice(&page[inside..inside + part.len()]);
            }
        }
        bytes
    }

    pub fn write(&mut self, offset: u64, bytes: &[u8]) {
        for (number, inside, part) in pages(offset, bytes.len()) {
            let page = Rc::make_mut(self.pages.entry(number).or_insert_with(|| Rc::new([0; PAGE])));
            page[inside..inside + part.len()].copy_from_slice(&bytes[part.clone()]);
            self.length = self.length.max(offset + part.end as u64);
        }
    }

    pub fn set_length(&mut self, length: u64) {
        self.pages.split_off(&length.div_ceil(PAGE as u64));
        if let Some(last) = self.pages.get_mut(&(length / PAGE as u64)) {
            Rc::make_mut(last)[length as usize % PAGE..].fill(0);
        }
        self.length = length;
    }

    /// `SEEK_DATA` or `SEEK_HOLE`. The end of the file counts as a hole.
    pub fn seek(&self, offset: u64, wants_data: bool) -> Option<u64> {
        let mut numbers = offset / PAGE as u64..;
        let page = match wants_data {
            true => *self.pages.range(numbers).next()?.0,
            false => numbers.find(|number| !self.pages.contains_key(number))?,
        };
        (offset < self.length).then(|| (page * PAGE as u64).clamp(offset, self.length))
    }

    pub fn allocated_bytes(&self) -> u64 {
        (self.pages.len() * PAGE) as u64
    }
}

pub type Node = Rc<RefCell<Inode>>;

#[derive(Clone, Default)]
pub struct Inode {
    pub number: u64,
    pub device: u64,
    /// With the type.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub modified: u64,
    /// `st_ctime`.
    pub changed: u64,
    /// The number of its names.
    pub links: u64,
    pub is_volatile: bool,
    /// Of a file; the target of a symbolic link.
    pub content: Content,
    pub synced: Content,
    /// Since the last sync.
    pub is_truncated: bool,
    pub entries: BTreeMap<String, Node>,
    /// The open file that holds the `flock`, or the socket that listens here.
    pub holder: Option<Id>,
}

impl Inode {
    pub fn is(&self, kind: u32) -> bool {
        self.mode & libc::S_IFMT == kind
    }

    /// Computing takes no time, so changes at the same moment get consecutive nanoseconds.
    pub fn touch(&mut self, now: u64) {
        let is_same_moment = (now..now + MILLISECOND).contains(&self.changed);
        self.changed = if is_same_moment { self.changed + 1 } else { now };
    }

    pub fn modify(&mut self, now: u64) {
        self.touch(now);
        self.modified = self.changed;
    }

    fn lose_unsynced(&mut self, rng: &mut Rng) {
        match rng.below(5) {
            0 => self.synced = self.content.clone(),
            1 => {
                let written = self.content.pages.iter().filter(|_| rng.below(2) == 0);
                self.synced.pages.extend(written.map(|(number, page)| (*number, page.clone())));
                self.synced.set_length(self.synced.length);
            }
            2 => {
                let least = if self.is_truncated { 0 } else { self.synced.length.min(self.content.length) };
                self.synced = self.content.clone();
                self.synced.set_length(least + rng.below(self.content.length - least + 1));
            }
            _ => {}
        }
        (self.content, self.is_truncated) = (self.synced.clone(), false);
    }

    pub fn target(&self) -> String {
        String::from_utf8_lossy(&self.content.read(0, PAGE)).into_owned()
    }
}

/// Where a path leads.
pub struct Place {
    pub parent: Node,
    pub name: String,
    pub node: Option<Node>,
    /// Absolute, without links.
    pub path: String,
}

impl Place {
    pub fn found(&self) -> Result<Node, Stop> {
        self.node.clone().ok_or(Stop::Errno(libc::ENOENT))
    }
}

pub struct Disk {
    root: Node,
    last_number: u64,
    /// For each uncommitted operation: the entries that it changed, and what they were.
    journal: Vec<Vec<(Node, String, Option<Node>)>>,
    /// Nothing can grow below this path.
    pub full: Option<String>,
}

impl Disk {
    pub fn new() -> Self {
        let root =
            Rc::new(RefCell::new(Inode { number: 1, mode: libc::S_IFDIR | 0o755, ..Inode::default() }));
        let mut disk = Self { root, last_number: 1, journal: Vec::new(), full: None };
        for name in VOLATILE {
            disk.provide(name, libc::S_IFDIR | 0o777).borrow_mut().is_volatile = true;
        }
        disk
    }

    /// An independent disk with everything that was written, synced or not, except the volatile files.
    pub fn copy(&self) -> Self {
        let root = copy(&self.root, &mut BTreeMap::new());
        Self { root, last_number: self.last_number, journal: Vec::new(), full: None }
    }

    /// `path` is absolute. `follow` says whether a link at its end is followed.
    pub fn find(&self, path: &str, follow: bool) -> Result<Place, Stop> {
        let parts = |path: &str| -> Vec<String> {
            path.rsplit('/').filter(|part| !matches!(*part, "" | ".")).map(str::to_owned).collect()
        };
        let (mut left, mut trail, mut links) = (parts(path), Vec::<(String, Option<Node>)>::new(), 0);
        let last = |trail: &[(String, Option<Node>)]| match trail.last() {
            Some((_, node)) => node.clone().ok_or(Stop::Errno(libc::ENOENT)),
            None => Ok(self.root.clone()),
        };
        while let Some(name) = left.pop() {
            let directory = last(&trail)?;
            if !directory.borrow().is(libc::S_IFDIR) {
                return Err(Stop::Errno(libc::ENOTDIR));
            }
            match directory.borrow().entries.get(&name) {
                _ if name == ".." => drop(trail.pop()),
                Some(link) if link.borrow().is(libc::S_IFLNK) && (follow || !left.is_empty()) => {
                    links += 1;
                    if links > LINKS_MAX {
                        return Err(Stop::Errno(libc::ELOOP));
                    }
                    let target = link.borrow().target();
                    if target.starts_with('/') {
                        trail.clear();
                    }
                    left.extend(parts(&target));
                }
                node => trail.push((name, node.cloned())),
            }
        }
        let path = format!("/{}", trail.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join("/"));
        let (name, node) = trail.pop().unwrap_or_else(|| (String::new(), Some(self.root.clone())));
        Ok(Place { parent: last(&trail)?, name, node, path })
    }

    /// One atomic operation on directories.
    pub fn link(&mut self, changes: &[(&Place, Option<Node>)]) {
        let undo = changes.iter().map(|(place, node)| {
            (place.parent.clone(), place.name.clone(), set(&place.parent, &place.name, node.clone()))
        });
        let undo: Vec<_> = undo.collect();
        if !changes.iter().all(|(place, _)| place.parent.borrow().is_volatile) {
            self.journal.push(undo);
        }
    }

    pub fn create(&mut self, place: &Place, mode: u32, uid: u32, modified: u64) -> Node {
        self.last_number += 1;
        let (number, is_volatile) = (self.last_number, place.parent.borrow().is_volatile);
        let device = place.parent.borrow().device;
        let mut inode = Inode { number, device, mode, uid, gid: uid, is_volatile, ..Inode::default() };
        (inode.modified, inode.changed) = (modified, modified);
        let node = Rc::new(RefCell::new(inode));
        self.link(&[(place, Some(node.clone()))]);
        node
    }

    /// For the driver: the node at `path`, durably created with its parents if it is missing.
    pub fn provide(&mut self, path: &str, mode: u32) -> Node {
        if let Some((parent, _)) = path.rsplit_once('/').filter(|(parent, _)| !parent.is_empty()) {
            self.provide(parent, libc::S_IFDIR | 0o755);
        }
        let place = self.find(path, true).unwrap_or_else(|error| panic!("cannot create {path}: {error:?}"));
        place.node.clone().unwrap_or_else(|| {
            let node = self.create(&place, mode, 0, 0);
            self.commit(&node);
            node
        })
    }

    /// Commits the operations on the file system of `node`.
    pub fn commit(&mut self, node: &Node) {
        self.journal.retain(|changes| changes[0].0.borrow().device != node.borrow().device);
    }

    pub fn sync(&mut self, node: &Node) {
        let inode = node.borrow();
        let is_overwritten = inode.content.length > 0 && inode.synced.length == inode.content.length;
        if !inode.is_volatile && !is_overwritten {
            self.commit(node);
        }
        drop(inode);
        let inode = &mut *node.borrow_mut();
        (inode.synced, inode.is_truncated) = (inode.content.clone(), false);
    }

    pub fn sync_all(&mut self) {
        below(&self.root).iter().for_each(|node| self.sync(node));
    }

    /// `syncfs`.
    pub fn sync_device(&mut self, device: u64) {
        let mut nodes = below(&self.root);
        nodes.retain(|node| node.borrow().device == device);
        nodes.iter().for_each(|node| self.sync(node));
    }

    pub fn is_full(&self, path: &str) -> bool {
        let prefix = self.full.as_ref().and_then(|prefix| self.find(prefix, true).ok());
        prefix.is_some_and(|prefix| std::path::Path::new(path).starts_with(prefix.path))
    }

    /// The synced content of the file that is at `path` when all uncommitted operations are undone.
    pub fn read_synced(&self, path: &str) -> Option<Vec<u8>> {
        let undo = self.journal.iter().flatten().rev();
        let redo: Vec<_> =
            undo.map(|(parent, name, old)| (parent, name, set(parent, name, old.clone()))).collect();
        let node = self.find(path, true).ok().and_then(|place| place.node);
        redo.into_iter().rev().for_each(|(parent, name, new)| drop(set(parent, name, new)));
        node.filter(|node| node.borrow().is(libc::S_IFREG))
            .map(|node| node.borrow().synced.read(0, usize::MAX))
    }

    pub fn lose_unsynced(&mut self, rng: &mut Rng) {
        // By file system: the first operation that is lost.
        let (count, mut lost_from) = (self.journal.len() as u64, BTreeMap::new());
        for (index, changes) in std::mem::take(&mut self.journal).into_iter().enumerate().rev() {
            let first = lost_from.entry(changes[0].0.borrow().device);
            if index as u64 >= *first.or_insert_with(|| rng.below(2) * rng.below(count + 1)) {
                changes.into_iter().rev().for_each(|(parent, name, old)| drop(set(&parent, &name, old)));
            }
        }
        for node in below(&self.root) {
            let inode = &mut *node.borrow_mut();
            if inode.is_volatile {
                inode.entries.clear();
            } else if inode.is(libc::S_IFREG) {
                inode.lose_unsynced(rng);
            }
        }
    }
}

/// `copies` has the inodes that were copied already, so that hard links stay linked.
fn copy(node: &Node, copies: &mut BTreeMap<u64, Node>) -> Node {
    let mut inode = node.borrow().clone();
    (inode.synced, inode.is_truncated, inode.holder) = (inode.content.clone(), false, None);
    if inode.is_volatile {
        inode.entries.clear();
    }
    inode.entries.values_mut().for_each(|entry| *entry = copy(entry, copies));
    copies.entry(inode.number).or_insert_with(|| Rc::new(RefCell::new(inode))).clone()
}

/// `root` and everything in it.
pub fn below(root: &Node) -> Vec<Node> {
    let inside = root.borrow().entries.values().flat_map(below).collect();
    [vec![root.clone()], inside].concat()
}

fn set(directory: &Node, name: &str, node: Option<Node>) -> Option<Node> {
    node.iter().for_each(|new| new.borrow_mut().links += 1);
    let old = match node {
        Some(node) => directory.borrow_mut().entries.insert(name.to_owned(), node),
        None => directory.borrow_mut().entries.remove(name),
    };
    old.inspect(|old| old.borrow_mut().links -= 1)
}
