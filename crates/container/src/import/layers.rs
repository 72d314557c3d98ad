//! Applies an image's layers to a tree in memory, as the OCI specification says: a whiteout hides only what lower layers
//! have, and a folder keeps its content when a layer names it again. Links are followed within the root. Owners,
//! extended attributes, devices and pipes are left out.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, Read};

use tar::EntryType;

use super::Spool;
use super::archive::{HEADER_BYTES_MAX, UNPACKED_BYTES_MAX};
use crate::manifest::{DEPTH_MAX, Entry, Kind, PATH_BYTES_MAX, check_limits, is_name, is_target};
use crate::{ENTRIES_MAX, invalid};

/// A layer that changes the owner of all files has them once more.
const WORK_ENTRIES_MAX: u64 = 2 * ENTRIES_MAX;
const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";
/// Linux follows as many.
const LINKS_MAX: usize = 40;

type Names = Vec<Vec<u8>>;

#[derive(Clone)]
struct Node {
    kind: Kind,
    mode: u16,
    time: u32,
    /// The last layer that has named it, or something below it.
    layer: usize,
    children: BTreeMap<Vec<u8>, Node>,
}

/// A folder that a layer only implies.
impl Default for Node {
    fn default() -> Self {
        Self { kind: Kind::Folder, mode: 0o755, time: 0, layer: 0, children: BTreeMap::new() }
    }
}

impl Node {
    fn hide_below(&mut self, layer: usize) {
        self.children.retain(|_, child| child.layer == layer);
        self.children.values_mut().for_each(|child| child.hide_below(layer));
    }
}

#[derive(Default)]
pub(super) struct Flattened {
    root: Node,
    layer: usize,
    /// These count over all layers.
    entries: u64,
    bytes: u64,
}

/// Fails once more than its allowance is read.
struct Bounded<'a>(&'a mut dyn Read, &'a Cell<u64>);

impl Read for Bounded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        let left = self.1.get().checked_sub(length as u64);
        self.1.set(left.ok_or_else(|| invalid("the headers of a file are over 1 MiB"))?);
        Ok(length)
    }
}

fn refused(path: &[u8], why: &str) -> io::Error {
    invalid(format!("the path {:.200} {why}", path.escape_ascii().to_string()))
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

impl Flattened {
    pub fn apply(&mut self, layer: &mut dyn Read, spool: &mut Spool) -> io::Result<()> {
        self.layer += 1;
        let allowance = Cell::new(HEADER_BYTES_MAX);
        for entry in tar::Archive::new(Bounded(layer, &allowance)).entries()? {
            let mut entry = entry?;
            (self.entries, self.bytes) = (self.entries + 1, self.bytes.saturating_add(entry.size()));
            check_limits(0, entry.size())?;
            if self.entries > WORK_ENTRIES_MAX || self.bytes > UNPACKED_BYTES_MAX {
                let size = UNPACKED_BYTES_MAX >> 30;
                return Err(invalid(format!(
                    "the layers together have more than {size} GiB or {WORK_ENTRIES_MAX} files"
                )));
            }
            allowance.set(u64::MAX);
            self.add(&mut entry, spool)?;
            io::copy(&mut entry, &mut io::sink())?;
            allowance.set(HEADER_BYTES_MAX);
        }
        Ok(())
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
        let node = |kind| Some(Node { kind, mode, time, ..Node::default() });
        let node = match kind {
            EntryType::Directory => node(Kind::Folder),
            EntryType::Regular if path.ends_with(b"/") => node(Kind::Folder),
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
                node(Kind::File { size, sha256: *object.as_bytes() })
            }
            EntryType::Symlink if is_target(&target) => node(Kind::Link(target)),
            EntryType::Symlink => return Err(refused(&path, "is a link that Linux does not allow")),
            EntryType::Link => self.linked(&target)?,
            _ => None,
        };
        let layer = self.layer;
        let folder = self.make_folder(&parent).ok_or_else(|| refused(&path, "leads through a file"))?;
        let replaced = folder.children.remove(&name);
        if let Some(mut node) = node {
            node.children = replaced.filter(|_| node.kind == Kind::Folder).unwrap_or_default().children;
            folder.children.insert(name, Node { layer, ..node });
        }
        Ok(())
    }

    /// Returns the real folder and the last name of a path, or `None` for the root.
    fn locate(&self, path: &[u8]) -> io::Result<Option<(Names, Vec<u8>)>> {
        let mut names = names_of(path)?;
        let Some(name) = names.pop() else { return Ok(None) };
        let parent = self.resolve(names).ok_or_else(|| refused(path, "leads through too many links"))?;
        let length: usize = parent.iter().map(|name| name.len() + 1).sum();
        if parent.len() >= DEPTH_MAX || length + name.len() > PATH_BYTES_MAX {
            return Err(refused(path, &format!("is over {PATH_BYTES_MAX} bytes or {DEPTH_MAX} levels long")));
        }
        Ok(Some((parent, name)))
    }

    /// Follows the links in a path, as the kernel would with this tree as the root.
    fn resolve(&self, mut waiting: Names) -> Option<Names> {
        waiting.reverse();
        let (mut real, mut nodes, mut links) = (Names::new(), vec![Some(&self.root)], 0);
        while let Some(name) = waiting.pop() {
            let node = nodes.last().copied().flatten().and_then(|folder| folder.children.get(&name));
            match (&name[..], node.map(|node| &node.kind)) {
                (b"" | b".", _) => {}
                (b"..", _) => drop(real.pop()),
                (_, Some(Kind::Link(_))) if links == LINKS_MAX => return None,
                (_, Some(Kind::Link(target))) => {
                    links += 1;
                    real.truncate(if target.starts_with(b"/") { 0 } else { real.len() });
                    waiting.extend(target.rsplit(|byte| *byte == b'/').map(Vec::from));
                }
                _ => {
                    real.push(name);
                    nodes.push(node);
                }
            }
            nodes.truncate(real.len() + 1);
        }
        real.iter().all(|name| is_name(name)).then_some(real)
    }

    /// Returns what a hard link names. That is `None` if it was left out, as a device is.
    fn linked(&self, target: &[u8]) -> io::Result<Option<Node>> {
        let (parent, name) = self.locate(target)?.ok_or_else(|| refused(target, "is no file"))?;
        match parent.iter().chain([&name]).try_fold(&self.root, |folder, name| folder.children.get(name)) {
            Some(node) if node.kind != Kind::Folder => Ok(Some(node.clone())),
            None if parent.first().is_some_and(|first| first == b"dev") => Ok(None),
            Some(_) | None => Err(refused(target, "is the target of a hard link, and is no file")),
        }
    }

    fn make_folder(&mut self, names: &Names) -> Option<&mut Node> {
        let mut folder = &mut self.root;
        for name in names {
            let is_new = !folder.children.contains_key(name);
            self.entries += u64::from(is_new);
            folder = Some(folder.children.entry(name.clone()).or_default())
                .filter(|it| it.kind == Kind::Folder)?;
            folder.layer = self.layer;
        }
        Some(folder)
    }

    /// Hides one entry of a folder, or all of them.
    fn white_out(&mut self, parent: &Names, name: Option<&[u8]>) {
        let layer = self.layer;
        let Some(folder) = parent.iter().try_fold(&mut self.root, |it, name| it.children.get_mut(name))
        else {
            return;
        };
        match name.map(|name| (name, folder.children.get_mut(name))) {
            None => folder.hide_below(layer),
            Some((_, Some(node))) if node.layer == layer => node.hide_below(layer),
            Some((name, _)) => drop(folder.children.remove(name)),
        }
    }

    /// Returns the absolute path without links, if it is one that a profile can hold.
    pub fn real_path(&self, path: &str) -> Option<String> {
        let names = self.resolve(names_of(path.as_bytes()).ok()?)?;
        String::from_utf8([&b"/"[..], &names.join(&b'/')].concat()).ok()
    }

    /// Returns the entries of the manifest, and the size of their files.
    pub fn entries(self) -> io::Result<(Vec<Entry>, u64)> {
        let (mut entries, mut bytes) = (Vec::new(), 0_u64);
        let mut open = vec![self.root.children.into_iter()];
        while let Some(folder) = open.last_mut() {
            let Some((name, Node { kind, mode, time, children, .. })) = folder.next() else {
                open.pop();
                continue;
            };
            if let Kind::File { size, .. } = kind {
                bytes += size;
            }
            entries.push(Entry { depth: (open.len() - 1) as u8, name, mode, time, kind });
            open.push(children.into_iter());
        }
        check_limits(entries.len() as u64, bytes).map(|()| (entries, bytes))
    }
}
