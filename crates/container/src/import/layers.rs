//! Applies an image's layers to a tree in memory, as the OCI specification says: a whiteout hides only what lower layers
//! have, and a folder keeps its content when a layer names it again. Links are followed within the root. Owners,
//! extended attributes, devices and pipes are left out.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::ops::Range;

use super::budget::Budgets;
use super::listing::{Content, Item};
use super::refused;
use crate::manifest::{DEPTH_MAX, Entry, Kind, PATH_BYTES_MAX, check_limits, is_name, is_target};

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
    budgets: &'a Budgets,
}

fn key(folder: Id, name: &[u8]) -> Key {
    (folder, name.into())
}

fn keys_in(folder: Id) -> Range<Key> {
    key(folder, b"")..key(folder + 1, b"")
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
        Self { nodes: BTreeMap::new(), last_id: ROOT, layer: 0, opaque: HashSet::new(), budgets }
    }

    pub fn begin_layer(&mut self) {
        self.layer += 1;
        self.opaque = HashSet::new();
    }

    pub fn add(&mut self, &Item { path, mode, time, ref content, .. }: &Item<'_>) -> io::Result<()> {
        let Some((parent, name)) = self.locate(path)?.filter(|_| !matches!(content, Content::GlobalHeader))
        else {
            return Ok(());
        };
        if let Some(hidden) = name.strip_prefix(WHITEOUT) {
            self.white_out(&parent, (name != OPAQUE).then_some(hidden));
            return Ok(());
        }
        let mode = mode.ok_or_else(|| refused(path, "has a malformed mode"))?;
        let inode = |kind| Some(Inode { kind, mode, time });
        let inode = match *content {
            Content::Folder => inode(Kind::Folder),
            Content::File { size, sha256 } => inode(Kind::File { size, sha256 }),
            Content::Link(target) if is_target(target) => inode(Kind::Link(target.into())),
            Content::Link(_) => return Err(refused(path, "is a link that Linux does not allow")),
            Content::HardLink(target) => self.linked(target)?,
            Content::Special | Content::GlobalHeader => None,
        };
        let folder = self.make_folder(&parent)?.ok_or_else(|| refused(path, "leads through a file"))?;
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
                    self.budgets.entries.spend(1)?;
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
