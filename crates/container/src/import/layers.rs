//! Applies an image's layers to a tree in memory, as the OCI specification says: a whiteout hides only what lower layers
//! have, and a folder keeps its content when a layer names it again. Links are followed within the root. Owners,
//! extended attributes, devices and pipes are left out.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};
use std::io::{self, Read};
use std::ops::Range;

use tar::EntryType;

use super::Spool;
use super::archive::UNPACKED_BYTES_MAX;
use super::budget::{Budget, Budgets, Metered};
use crate::manifest::{DEPTH_MAX, Entry, Kind, PATH_BYTES_MAX, check_limits, is_name, is_target};
use crate::{ENTRIES_MAX, invalid};

/// A layer that changes the owner of all files has them once more.
const WORK_ENTRIES_MAX: u64 = 2 * ENTRIES_MAX;
/// The limit for an entry's headers, which the tar crate holds in memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;
/// The tar crate takes quadratic time for the holes of a file. Headers of this size list about 1,300.
const SPARSE_HEADER_BYTES_MAX: u64 = 32 << 10;
/// An entry's header, a pax header with 1 KiB of records, and the padding of the entry before.
const USUAL_HEADER_BYTES: u64 = 2560;
const STEP_BYTES: usize = 32;
const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";
/// Linux follows as many.
const LINKS_MAX: usize = 40;
const ROOT: Id = 0;

type Names = Vec<Vec<u8>>;
type Id = u32;
/// A node's folder and its name.
type Key = (Id, Box<[u8]>);

/// What a layer says about a path.
#[derive(Clone)]
struct Inode {
    kind: Kind,
    mode: u16,
    time: u32,
}

const IMPLIED_FOLDER: Inode = Inode { kind: Kind::Folder, mode: 0o755, time: 0 };

struct Node {
    inode: Inode,
    id: Id,
    /// The last layer that has named it, or something below it.
    layer: u32,
}

pub(super) struct Flattened<'a> {
    /// A map for each folder would take over 1 KiB even for one entry. The content of a removed folder stays here, where
    /// no path leads to it.
    nodes: BTreeMap<Key, Node>,
    last_id: Id,
    layer: u32,
    /// The folders below which this layer has already hidden all that lower layers have.
    opaque: HashSet<Id>,
    /// These count over all layers.
    entries: Budget,
    bytes: Budget,
    budgets: &'a Budgets,
}

fn key(folder: Id, name: &[u8]) -> Key {
    (folder, name.into())
}

fn keys_in(folder: Id) -> Range<Key> {
    key(folder, b"")..key(folder + 1, b"")
}

fn refused(path: &[u8], why: &str) -> io::Error {
    invalid(format!("the path {:.200} {why}", path.escape_ascii().to_string()))
}

fn steps_of(path: &[u8]) -> u64 {
    (path.split(|byte| *byte == b'/').count() + path.len() / STEP_BYTES) as u64
}

/// Returns the names of a path in a layer.
fn names_of(path: &[u8]) -> io::Result<Names> {
    let mut names = Names::new();
    for name in path.split(|byte| *byte == b'/') {
        match name {
            b"" | b"." => {}
            b".." => drop(names.pop().ok_or_else(|| refused(path, "leads out of the image"))?),
            name if is_name(name) => names.push(name.into()),
            _ => return Err(refused(path, "has a name that Linux does not allow")),
        }
    }
    Ok(names)
}

impl<'a> Flattened<'a> {
    pub fn new(budgets: &'a Budgets) -> Self {
        let over = |limit: String| format!("the layers together have more than {limit}");
        Self {
            nodes: BTreeMap::new(),
            last_id: ROOT,
            layer: 0,
            opaque: HashSet::new(),
            entries: Budget::new(WORK_ENTRIES_MAX, over(format!("{WORK_ENTRIES_MAX} files"))),
            bytes: Budget::new(UNPACKED_BYTES_MAX, over(format!("{} GiB", UNPACKED_BYTES_MAX >> 30))),
            budgets,
        }
    }

    pub fn apply(&mut self, layer: &mut dyn Read, spool: &mut Spool) -> io::Result<()> {
        self.layer += 1;
        self.opaque = HashSet::new();
        // It is `None` while an entry's content is read.
        let header_bytes = Cell::new(Some(0));
        let count = |length: u64| {
            header_bytes.set(header_bytes.get().map(|bytes: u64| bytes + length));
            if header_bytes.get() > Some(HEADER_BYTES_MAX) {
                return Err(invalid("the headers of a file are over 1 MiB"));
            }
            Ok(())
        };
        for entry in tar::Archive::new(Metered(layer, count)).entries()? {
            let mut entry = entry?;
            self.admit(&mut entry, header_bytes.take().unwrap_or_default())?;
            self.add(&mut entry, spool)?;
            io::copy(&mut entry, &mut io::sink())?;
            header_bytes.set(Some(0));
        }
        Ok(())
    }

    /// Checks an entry against the limits, before its content is read.
    fn admit(&self, entry: &mut tar::Entry<'_, impl Read>, header_bytes: u64) -> io::Result<()> {
        check_limits(0, entry.size())?;
        self.entries.spend(1)?;
        self.bytes.spend(entry.size())?;
        self.budgets.contents.spend(entry.size())?;
        self.budgets.long_headers.spend(header_bytes.saturating_sub(USUAL_HEADER_BYTES))?;
        match entry.header().entry_type() {
            EntryType::GNUSparse if header_bytes > SPARSE_HEADER_BYTES_MAX => {
                Err(refused(&entry.path_bytes(), "is a sparse file with too many holes"))
            }
            // Asking these for their records would read all their content into memory. The tar crate returns the
            // second only if it is in neither the ustar nor the GNU format.
            EntryType::XGlobalHeader => Ok(()),
            EntryType::XHeader => Err(refused(&entry.path_bytes(), "is a malformed pax header")),
            _ => self.budgets.steps.spend(entry.pax_extensions()?.map_or(0, Iterator::count) as u64),
        }
    }

    fn add(&mut self, entry: &mut tar::Entry<'_, impl Read>, spool: &mut Spool) -> io::Result<()> {
        let (path, kind) = (entry.path_bytes().into_owned(), entry.header().entry_type());
        let Some((parent, name)) = self.locate(&path)?.filter(|_| kind != EntryType::XGlobalHeader) else {
            return Ok(());
        };
        if let Some(hidden) = name.strip_prefix(WHITEOUT) {
            self.white_out(&parent, (name != OPAQUE).then_some(hidden));
            return Ok(());
        }
        let target = entry.link_name_bytes().unwrap_or_default().into_owned();
        let mode = (entry.header().mode()? & 0o7777) as u16;
        // A time before 1970 or after 2106 counts as none.
        let time = entry.header().mtime().ok().and_then(|time| time.try_into().ok()).unwrap_or(0);
        let inode = |kind| Some(Inode { kind, mode, time });
        let inode = match kind {
            EntryType::Directory => inode(Kind::Folder),
            EntryType::Regular if path.ends_with(b"/") => inode(Kind::Folder),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                if entry
                    .pax_extensions()?
                    .into_iter()
                    .flatten()
                    .flatten()
                    .any(|it| it.key_bytes() == b"GNU.sparse.major")
                {
                    return Err(refused(&path, "is a sparse file in the pax format, which cannot be read"));
                }
                let (object, size) = spool.add(&mut *entry)?;
                inode(Kind::File { size, sha256: *object.as_bytes() })
            }
            EntryType::Symlink if is_target(&target) => inode(Kind::Link(target)),
            EntryType::Symlink => return Err(refused(&path, "is a link that Linux does not allow")),
            EntryType::Link => self.linked(&target)?,
            _ => None,
        };
        let folder = self.make_folder(&parent)?.ok_or_else(|| refused(&path, "leads through a file"))?;
        match inode {
            Some(inode) => _ = self.put(folder, &name, inode)?,
            None => _ = self.nodes.remove(&key(folder, &name)),
        }
        Ok(())
    }

    /// Adds or replaces a node. A folder that replaces a folder keeps its id, and so its content.
    fn put(&mut self, folder: Id, name: &[u8], inode: Inode) -> io::Result<Id> {
        let target_bytes = if let Kind::Link(target) = &inode.kind { target.len() } else { 0 };
        self.budgets.names.spend((name.len() + target_bytes) as u64)?;
        let key = key(folder, name);
        let id = match self.nodes.get(&key) {
            Some(old) if old.inode.kind == Kind::Folder && inode.kind == Kind::Folder => old.id,
            Some(_) | None => {
                self.last_id += 1;
                self.last_id
            }
        };
        self.nodes.insert(key, Node { inode, id, layer: self.layer });
        Ok(id)
    }

    /// Returns the real folder and the last name of a path, or `None` for the root.
    fn locate(&self, path: &[u8]) -> io::Result<Option<(Names, Vec<u8>)>> {
        self.budgets.steps.spend(steps_of(path))?;
        let mut names = names_of(path)?;
        let Some(name) = names.pop() else { return Ok(None) };
        let parent = self.resolve(names)?.ok_or_else(|| refused(path, "leads through too many links"))?;
        let length: usize = parent.iter().map(|name| name.len() + 1).sum();
        if parent.len() >= DEPTH_MAX || length + name.len() > PATH_BYTES_MAX {
            return Err(refused(path, &format!("is over {PATH_BYTES_MAX} bytes or {DEPTH_MAX} levels long")));
        }
        Ok(Some((parent, name)))
    }

    /// Follows the links in a path, as the kernel would with this tree as the root.
    fn resolve(&self, mut waiting: Names) -> io::Result<Option<Names>> {
        waiting.reverse();
        let (mut real, mut ids, mut links) = (Names::new(), vec![Some(ROOT)], 0);
        while let Some(name) = waiting.pop() {
            let node = ids.last().copied().flatten().and_then(|folder| self.nodes.get(&key(folder, &name)));
            match (&name[..], node.map(|node| &node.inode.kind)) {
                (b"" | b".", _) => {}
                (b"..", _) => drop(real.pop()),
                (_, Some(Kind::Link(_))) if links == LINKS_MAX => return Ok(None),
                (_, Some(Kind::Link(target))) => {
                    self.budgets.steps.spend(steps_of(target))?;
                    links += 1;
                    real.truncate(if target.starts_with(b"/") { 0 } else { real.len() });
                    waiting.extend(target.rsplit(|byte| *byte == b'/').map(Vec::from));
                }
                _ => {
                    real.push(name);
                    ids.push(node.map(|node| node.id));
                }
            }
            ids.truncate(real.len() + 1);
        }
        Ok(real.iter().all(|name| is_name(name)).then_some(real))
    }

    /// Follows no links.
    fn find(&self, names: &Names) -> Option<Id> {
        names.iter().try_fold(ROOT, |folder, name| self.nodes.get(&key(folder, name)).map(|node| node.id))
    }

    /// Returns what a hard link names. That is `None` if it was left out, as a device is.
    fn linked(&self, target: &[u8]) -> io::Result<Option<Inode>> {
        let (parent, name) = self.locate(target)?.ok_or_else(|| refused(target, "is no file"))?;
        match self.find(&parent).and_then(|folder| self.nodes.get(&key(folder, &name))) {
            Some(node) if node.inode.kind != Kind::Folder => Ok(Some(node.inode.clone())),
            None if parent.first().is_some_and(|first| first == b"dev") => Ok(None),
            Some(_) | None => Err(refused(target, "is the target of a hard link, and is no file")),
        }
    }

    /// Returns `None` if a file is in the way.
    fn make_folder(&mut self, names: &Names) -> io::Result<Option<Id>> {
        let mut folder = ROOT;
        for name in names {
            folder = match self.nodes.get_mut(&key(folder, name)) {
                Some(node) if node.inode.kind == Kind::Folder => {
                    node.layer = self.layer;
                    node.id
                }
                Some(_) => return Ok(None),
                None => {
                    self.entries.spend(1)?;
                    self.put(folder, name, IMPLIED_FOLDER)?
                }
            };
        }
        Ok(Some(folder))
    }

    /// Hides one entry of a folder, or all of them.
    fn white_out(&mut self, parent: &Names, name: Option<&[u8]>) {
        let Some(folder) = self.find(parent) else { return };
        let Some(name) = name else { return self.hide_below(folder) };
        let key = key(folder, name);
        match self.nodes.get(&key) {
            Some(node) if node.layer == self.layer => self.hide_below(node.id),
            Some(_) | None => _ = self.nodes.remove(&key),
        }
    }

    /// Visits a folder once in a layer, since all that gets below it afterwards belongs to that layer.
    fn hide_below(&mut self, folder: Id) {
        let (layer, mut waiting) = (self.layer, vec![folder]);
        while let Some(folder) = waiting.pop() {
            if self.opaque.insert(folder) {
                self.nodes.extract_if(keys_in(folder), |_, node| node.layer != layer).for_each(drop);
                let kept = self.nodes.range(keys_in(folder)).map(|(_, node)| node);
                waiting.extend(kept.filter(|node| node.inode.kind == Kind::Folder).map(|node| node.id));
            }
        }
    }

    /// Returns the absolute path without links, if it is one that a profile can hold.
    pub fn real_path(&self, path: &str) -> io::Result<Option<String>> {
        let Ok(names) = names_of(path.as_bytes()) else { return Ok(None) };
        let Some(names) = self.resolve(names)? else { return Ok(None) };
        Ok(String::from_utf8([&b"/"[..], &names.join(&b'/')].concat()).ok())
    }

    /// Returns the entries of the manifest, and the size of their files.
    pub fn entries(mut self) -> io::Result<(Vec<Entry>, u64)> {
        let (mut entries, mut bytes) = (Vec::new(), 0_u64);
        let mut open = vec![ROOT];
        while let Some(&folder) = open.last() {
            let first = self.nodes.extract_if(keys_in(folder), |_, _| true).next();
            let Some(((_, name), Node { inode: Inode { kind, mode, time }, id, .. })) = first else {
                open.pop();
                continue;
            };
            let depth = (open.len() - 1) as u8;
            match kind {
                Kind::Folder => open.push(id),
                Kind::File { size, .. } => bytes += size,
                Kind::Link(_) => {}
            }
            check_limits(entries.len() as u64 + 1, bytes)?;
            entries.push(Entry { depth, name: name.into_vec(), mode, time, kind });
        }
        Ok((entries, bytes))
    }
}
