//! Copies a service's data folder to another node in passes, each of which sends only the blocks that differ.
//!
//! The target keeps the files in a flat pool. It reads them back after each pass, and the source compares with those
//! hashes, so an interrupted pass needs no record. The last pass runs while the service is stopped, and also builds the
//! folder, of hard links into the pool. Nothing touches the target's own data before [`Move::adopt`].

use std::fs::{self, DirBuilder, File};
use std::io::{Error, ErrorKind, Result, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::unistd::{Gid, Uid, fchown, syncfs};

use super::index::{self, Digests, FILES_MAX, Index};
use super::pack::Packer;
use super::{Archive, GoOn, TAR, for_each_name, guarded, invalid, open_folder, remove_while, unpack};
use crate::DataCopies;

const POOL: &str = "pool";
/// The pool once its files are in use.
const SPENT: &str = "spent";
const TREE: &str = "tree";
/// The file with the generation of a complete `TREE`.
const READY: &str = "ready";

/// The working folder for one service's move: on the file system of its data, and out of its reach. Every method
/// blocks, and only one may run at a time.
#[derive(Clone, Debug)]
pub struct Move(PathBuf);

impl Move {
    pub fn at(folder: PathBuf) -> Self {
        Self(folder)
    }

    /// Holds the target's index at the source, and the source's changes at the target.
    fn inbox(&self) -> Archive {
        Archive(self.0.join("inbox"))
    }

    fn index(&self) -> Archive {
        Archive(self.0.join("index"))
    }

    fn make(&self, name: &str) -> Result<File> {
        DirBuilder::new().mode(0o700).recursive(true).create(self.0.join(name))?;
        open_folder(&self.0.join(name))
    }

    /// Appends a piece of what the other node sends. The one at offset 0 begins anew.
    pub fn receive(&self, offset: u64, piece: &[u8]) -> Result<()> {
        self.make("").and_then(|_| self.inbox().write(offset, piece))
    }

    /// Begins a pass at the target, and returns its index. What an interrupted pass has brought is kept.
    pub fn begin_pass(&self, go_on: GoOn<'_>) -> Result<File> {
        if self.inbox().0.exists() || !self.index().0.exists() {
            self.reset(go_on)?;
            // The new index shows whatever this leaves.
            let _partly =
                self.inbox().take().and_then(|it| unpack::patch(it, &self.make(POOL)?, None, go_on));
            self.write_index(go_on)?;
        }
        File::open(self.index().0.join(TAR))
    }

    /// Writes what the target lacks, by the index that was received. Unless the pass `is_last`, the service may run.
    pub fn send(
        &self,
        (data, is_last): (&Path, bool),
        digests: &mut Digests,
        output: &mut dyn Write,
        go_on: GoOn<'_>,
    ) -> Result<()> {
        let (top, received) = (open_folder(data)?, self.inbox().take()?);
        let began = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        if !is_last {
            // A write to a mapped page changes the file's time only if the page was clean.
            syncfs(&top)?;
        }
        let index = Index::read(received, digests, began.cast_signed(), go_on)?;
        Packer::of_changes(output, index, !is_last).pack(&top)?;
        go_on()
    }

    /// Fails unless the whole of what the other node has sent has this SHA-256.
    pub fn check_received(&self, sha256: &[u8; 32], go_on: GoOn<'_>) -> Result<()> {
        let is_intact = self.inbox().digest(go_on)?.1 == *sha256;
        if is_intact { Ok(()) } else { Err(invalid("what has arrived is not what was sent")) }
    }

    /// Applies the changes that were made for the index with the SHA-256 `base`. The last pass names the generation,
    /// and the service's uid and gid. All its data is on the disk when this returns.
    pub fn apply(&self, base: &[u8; 32], last: Option<(u64, (u32, u32))>, go_on: GoOn<'_>) -> Result<()> {
        if self.index().digest(go_on)?.1 != *base {
            return Err(invalid("another move of this service has come between"));
        }
        self.reset(go_on)?;
        let (changes, pool) = (self.inbox().take()?, self.make(POOL)?);
        let Some((generation, (uid, gid))) = last else {
            return unpack::patch(changes, &pool, None, go_on).and_then(|()| self.write_index(go_on));
        };
        let (tree, owner) = (self.make(TREE)?, (Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid))));
        unpack::patch(changes, &pool, Some((&tree, owner)), go_on)?;
        fchown(&tree, owner.0, owner.1)?;
        syncfs(&tree)?;
        // A file that is cut short has no line break.
        fs::write(self.0.join(READY), format!("{generation}\n"))?;
        Ok(syncfs(&tree)?)
    }

    /// Returns the generation of the data, once the last pass is complete.
    pub fn generation(&self) -> Result<Option<u64>> {
        match fs::read(self.0.join(READY)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => Ok(String::from_utf8_lossy(&read?).strip_suffix('\n').and_then(|it| it.parse().ok())),
        }
    }

    /// Puts the complete data in place. Files that `data` has become the copy `aside`. It can be repeated after a
    /// power cut. No process of the service may be running.
    pub fn adopt(&self, data: &Path, owner: (u32, u32), aside: &str) -> Result<()> {
        self.generation()?.ok_or_else(|| Error::other("the data has not arrived"))?;
        // No later pass may write into files that are now the service's.
        if self.0.join(POOL).exists() {
            fs::rename(self.0.join(POOL), self.0.join(SPENT)).and_then(|()| self.make("")?.sync_all())?;
        }
        if self.0.join(TREE).exists() {
            Archive::make_target(data, owner)?;
            if fs::read_dir(data)?.next().is_some() {
                DataCopies::of(vec![data.into()]).switch(None, aside)?;
            }
            fs::rename(self.0.join(TREE), data)?;
        }
        Ok(syncfs(open_folder(data)?)?)
    }

    pub fn discard(&self, go_on: GoOn<'_>) -> Result<()> {
        if self.0.exists() { self.reset(go_on).and_then(|()| remove_while(&self.0, go_on)) } else { Ok(()) }
    }

    /// Discards it if no pass has begun or ended for so long.
    pub fn discard_if_idle(&self, limit: Duration, go_on: GoOn<'_>) -> Result<()> {
        let idle = self.0.metadata().and_then(|it| it.modified()).ok().and_then(|at| at.elapsed().ok());
        if idle.is_some_and(|idle| idle > limit) { self.discard(go_on) } else { Ok(()) }
    }

    /// Durably withdraws the index and the folder of an earlier pass, before the pool changes.
    fn reset(&self, go_on: GoOn<'_>) -> Result<()> {
        let top = self.make("")?;
        match fs::remove_file(self.0.join(READY)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => top.sync_all()?,
        }
        remove_while(&self.0.join(SPENT), go_on)?;
        if self.index().0.exists() {
            // The rename withdraws it at once, however its deletion ends.
            remove_while(&self.0.join("draft"), go_on)?;
            fs::rename(self.index().0, self.0.join("draft")).and_then(|()| top.sync_all())?;
        }
        remove_while(&self.0.join(TREE), go_on)
    }

    fn write_index(&self, go_on: GoOn<'_>) -> Result<()> {
        self.inbox().discard_while(go_on)?;
        let (pool, draft) = (self.make(POOL)?, Archive(self.0.join("draft")));
        let (file, mut count) = (draft.begin()?, 0);
        let mut output = guarded(&file, go_on);
        // The source sends no holes for a file that the index lacks, so the pool must not have one.
        for_each_name(&pool, &mut |name| {
            let path = self.0.join(POOL).join(name);
            count += 1;
            match name.to_str().and_then(|name| name.parse().ok()).filter(|_| count <= FILES_MAX) {
                Some(inode) => index::add_file(&mut output, inode, &File::open(path)?, go_on),
                None => fs::remove_file(path),
            }
        })?;
        output.flush()?;
        syncfs(&pool)?;
        fs::rename(draft.0, self.index().0)
    }
}

#[cfg(test)]
#[path = "move_tests.rs"]
mod tests;
