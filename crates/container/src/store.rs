//! The images of one service on a node. `objects/` has each file and manifest once, and `roots/IMAGE` links to them.
//!
//! Objects are not synced, so a power cut may damage them: a root is verified and synced before it gets its name, and a
//! damaged object is deleted and wanted again. The caller lets one call at a time change the store.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use orama_policy::Entrypoint;
use orama_protocol::images::{PACK_BYTES, WANTED_MAX, Wanted};

use crate::manifest::{Kind, MANIFEST_BYTES_MAX, Reader};
use crate::pack::{self, Piece, Source};
use crate::tree::{self, VerifiedRoot};
use crate::{Hash, Permit, hash_blocks, invalid};

const OBJECTS: &str = "objects";
const ROOTS: &str = "roots";
/// The extension of an object that is still arriving, and of a root that is being built or deleted.
const UNFINISHED: &str = "part";

#[derive(Clone, Debug)]
pub struct Store(PathBuf);

/// What an image still lacks in a store.
#[derive(Debug, Default)]
pub struct Needs {
    /// The next call of [`Store::receive`] takes this, so that it need not look at the earlier files again.
    pub cursor: u64,
    /// About one pack of objects. It is empty if the image can be installed.
    pub wanted: Vec<Wanted>,
    /// The size of all missing files. Only a call that has looked at the whole manifest knows it.
    pub missing_bytes: Option<u64>,
    /// The size of each wanted object. That of a manifest is not known.
    sizes: BTreeMap<Hash, Option<u64>>,
    /// The sum of those sizes.
    wanted_bytes: u64,
}

impl Needs {
    fn fills_a_pack(&self) -> bool {
        self.wanted.len() >= WANTED_MAX || self.wanted_bytes >= PACK_BYTES as u64
    }
}

impl Store {
    pub fn at(folder: &Path) -> Self {
        Self(folder.into())
    }

    /// Returns the folder that a service gets as its root, once the image is installed.
    pub fn root(&self, image: &Hash) -> PathBuf {
        self.0.join(ROOTS).join(image.to_string())
    }

    pub(crate) fn object(&self, object: &Hash) -> PathBuf {
        self.0.join(OBJECTS).join(object.to_string())
    }

    /// Returns a pack with those of the wanted objects that this store has. It is empty if it has none.
    pub fn send(&self, wanted: &[Wanted]) -> io::Result<Vec<u8>> {
        pack::write(wanted, |object| {
            let Some(file) = found(File::open(self.object(object)))? else { return Ok(None) };
            Ok(Some(Source { size: file.metadata()?.len(), file, start: 0 }))
        })
    }

    /// Stores what the image needs of `pack`, which may be empty. The first call for an image has 0 as its `cursor`.
    pub fn receive(&self, image: &Hash, cursor: u64, pack: &[u8], permit: Permit<'_>) -> io::Result<Needs> {
        if pack.is_empty() {
            return self.needs(image, cursor, None, permit);
        }
        let plain = pack::decompress(pack)?;
        let pieces = pack::pieces(&plain)?;
        let needs = self.needs(image, cursor, pieces.last().map(|piece| piece.object), permit)?;
        DirBuilder::new().recursive(true).mode(0o700).create(self.0.join(OBJECTS))?;
        for piece in &pieces {
            match needs.sizes.get(&piece.object) {
                Some(size) if size.map_or(piece.size > MANIFEST_BYTES_MAX, |size| size != piece.size) => {
                    return Err(invalid(format!("the file {} has the wrong size", piece.object)));
                }
                Some(_) => self.append(piece, permit)?,
                None => {}
            }
        }
        let later = self.needs(image, needs.cursor, None, permit)?;
        Ok(Needs { missing_bytes: later.missing_bytes.or(needs.missing_bytes), ..later })
    }

    fn append(&self, piece: &Piece<'_>, permit: Permit<'_>) -> io::Result<()> {
        let path = self.object(&piece.object);
        let unfinished = path.with_extension(UNFINISHED);
        // Two senders may answer the same request.
        if path.exists() && length(&path) == piece.size || piece.offset > length(&unfinished) {
            return Ok(());
        }
        permit(piece.bytes.len() as u64, 1)?;
        let file = File::options().create(true).read(true).write(true).truncate(false).open(&unfinished)?;
        file.write_all_at(piece.bytes, piece.offset)?;
        if piece.offset + (piece.bytes.len() as u64) < piece.size && length(&unfinished) < piece.size {
            return Ok(());
        }
        file.set_len(piece.size)?;
        if hash_blocks(&file, |_| permit(0, 0))? == piece.object {
            return fs::rename(unfinished, path);
        }
        fs::remove_file(unfinished)?;
        Err(invalid(format!("the file {} has arrived damaged", piece.object)))
    }

    /// It need not look beyond the object `until`, with which a pack ends.
    fn needs(&self, image: &Hash, cursor: u64, until: Option<Hash>, permit: Permit<'_>) -> io::Result<Needs> {
        let (manifest, mut needs) = (self.object(image), Needs::default());
        if !manifest.exists() || cursor == 0 && !self.keep_if_whole(image, permit)? {
            self.want(&mut needs, *image, None);
            return Ok(needs);
        }
        let mut reader = Reader::open(&manifest)?;
        if cursor == 0 {
            return self.survey(reader, permit);
        }
        reader.skip_to(cursor)?;
        while !needs.fills_a_pack() && until.is_none_or(|until| !needs.sizes.contains_key(&until)) {
            if needs.wanted.is_empty() {
                needs.cursor = reader.position();
            }
            let Some(entry) = reader.next_entry()? else { break };
            if let Some((object, size)) = self.lacking(&entry.kind) {
                self.want(&mut needs, object, Some(size));
            }
        }
        Ok(needs)
    }

    fn want(&self, needs: &mut Needs, object: Hash, size: Option<u64>) {
        if needs.sizes.insert(object, size).is_none() {
            needs.wanted.push(Wanted::new(object.to_string(), self.arrived_bytes(&object)));
            needs.wanted_bytes = needs.wanted_bytes.saturating_add(size.unwrap_or(0));
        }
    }

    fn arrived_bytes(&self, object: &Hash) -> u64 {
        length(&self.object(object).with_extension(UNFINISHED))
    }

    fn lacking(&self, kind: &Kind) -> Option<(Hash, u64)> {
        let Kind::File { size: size @ 1.., sha256 } = kind else { return None };
        let object = Hash::from_bytes(*sha256);
        (length(&self.object(&object)) != *size).then_some((object, *size))
    }

    /// Looks at all files once. It refuses an image that is malformed or too large before its files travel.
    fn survey(&self, manifest: Reader, permit: Permit<'_>) -> io::Result<Needs> {
        let (mut bytes, mut inodes, mut seen, mut needs) = (0, 0, HashSet::new(), Needs::default());
        manifest.walk_with_positions(|position, _, entry| {
            match self.lacking(&entry.kind) {
                Some((object, size)) if seen.insert(short(&object)) => {
                    bytes += size.saturating_sub(self.arrived_bytes(&object));
                    inodes += 1;
                    if needs.wanted.is_empty() {
                        needs.cursor = position;
                    }
                    if !needs.fills_a_pack() {
                        self.want(&mut needs, object, Some(size));
                    }
                }
                _ => inodes += u64::from(!matches!(entry.kind, Kind::File { size: 1.., .. })),
            }
            permit(0, 0)
        })?;
        permit(bytes, inodes)?;
        Ok(Needs { missing_bytes: Some(bytes), ..needs })
    }

    /// Deletes the object if its content is not the one that names it.
    pub(crate) fn keep_if_whole(&self, object: &Hash, permit: Permit<'_>) -> io::Result<bool> {
        let Some(file) = found(File::open(self.object(object)))? else { return Ok(false) };
        let is_whole = hash_blocks(file, |_| permit(0, 0))? == *object;
        if is_whole { Ok(true) } else { fs::remove_file(self.object(object)).map(|()| false) }
    }

    /// Builds the image's root unless it exists, and verifies it. Returns `None` if an object is missing or was damaged:
    /// [`Self::receive`] then wants it. A damaged root is deleted, so no service may be using it.
    pub fn install(&self, image: &Hash, permit: Permit<'_>) -> io::Result<Option<Entrypoint>> {
        self.install_beside(image, None, permit)
    }

    /// Like [`Self::install`]. `verified` is an image that has been installed in this boot: the files that both have
    /// are linked from its root, and are not read again.
    pub fn install_beside(
        &self,
        image: &Hash,
        verified: Option<&Hash>,
        permit: Permit<'_>,
    ) -> io::Result<Option<Entrypoint>> {
        if !self.keep_if_whole(image, permit)? {
            return Ok(None);
        }
        let (root, manifest) = (self.root(image), || Reader::open(&self.object(image)));
        let other = || match verified {
            Some(other) if self.keep_if_whole(other, permit)? => {
                Ok(Some(VerifiedRoot::new(self.root(other), Reader::open(&self.object(other))?)))
            }
            Some(_) | None => io::Result::Ok(None),
        };
        if root.exists() {
            if tree::verify(self, manifest()?, &root, other()?, permit)? {
                return Ok(Some(manifest()?.entrypoint));
            }
            discard(&root)?;
        }
        let (roots, unfinished) = (self.0.join(ROOTS), root.with_extension(UNFINISHED));
        DirBuilder::new().recursive(true).mode(0o700).create(&roots)?;
        found(fs::remove_dir_all(&unfinished))?;
        let built = match tree::build(self, manifest()?, &unfinished, other()?, permit) {
            Ok(Some(linked)) => tree::verify_built(self, manifest()?, &unfinished, &linked, permit),
            unbuilt => unbuilt.map(|_| false),
        };
        if !matches!(built, Ok(true)) {
            // A shutdown does not wait for this, since the next attempt deletes it too.
            let _best_effort = permit(0, 0).and_then(|()| fs::remove_dir_all(&unfinished));
            return built.map(|_| None);
        }
        let roots = File::open(roots)?;
        sync_file_system(&roots)?;
        fs::rename(unfinished, root)?;
        roots.sync_all()?;
        Ok(Some(manifest()?.entrypoint))
    }

    /// Deletes all that these images do not need. Returns the space that the remaining objects take.
    pub fn prune(&self, kept: &BTreeSet<Hash>, permit: Permit<'_>) -> io::Result<u64> {
        let hash_of = |name: Option<&std::ffi::OsStr>| name?.to_str()?.parse::<Hash>().ok();
        for entry in found(fs::read_dir(self.0.join(ROOTS)))?.into_iter().flatten() {
            let path = entry?.path();
            if hash_of(path.file_name()).is_none_or(|image| !kept.contains(&image)) {
                permit(0, 0).and_then(|()| found(discard(&path)))?;
            }
        }
        let mut used = HashSet::<u64>::from_iter(kept.iter().map(short));
        for image in kept {
            if !self.keep_if_whole(image, permit)? {
                // Any of the objects may belong to it. An installed image gets its manifest back from a peer.
                if self.root(image).exists() {
                    return self.size(permit);
                }
                continue;
            }
            let listed = Reader::open(&self.object(image)).and_then(|manifest| {
                manifest.walk(|_, entry| {
                    if let Kind::File { sha256, .. } = entry.kind {
                        used.insert(short(&Hash::from_bytes(sha256)));
                    }
                    permit(0, 0)
                })
            });
            // A malformed manifest has brought no files.
            listed
                .or_else(|error| if error.kind() == ErrorKind::InvalidData { Ok(()) } else { Err(error) })?;
        }
        self.remove_objects(
            |path| hash_of(path.file_stem()).is_none_or(|it| !used.contains(&short(&it))),
            permit,
        )
    }

    /// Returns the space that the objects take. Another call may change the store meanwhile.
    pub fn size(&self, permit: Permit<'_>) -> io::Result<u64> {
        self.remove_objects(|_| false, permit)
    }

    fn remove_objects(&self, is_unused: impl Fn(&Path) -> bool, permit: Permit<'_>) -> io::Result<u64> {
        let mut bytes = 0;
        for entry in found(fs::read_dir(self.0.join(OBJECTS)))?.into_iter().flatten() {
            let entry = permit(0, 0).and(entry)?;
            match is_unused(&entry.path()) {
                true => fs::remove_file(entry.path())?,
                false => bytes += 512 * found(entry.metadata())?.map_or(0, |status| status.blocks()),
            }
        }
        Ok(bytes)
    }
}

/// A set of these takes a quarter of the memory. A collision only keeps an object, or misjudges a size.
pub(crate) fn short(object: &Hash) -> u64 {
    object.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

fn length(path: &Path) -> u64 {
    fs::symlink_metadata(path).map_or(0, |status| status.len())
}

pub(crate) fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

/// Renames the root first, so that a half-deleted one does not pass for installed.
fn discard(root: &Path) -> io::Result<()> {
    let unfinished = root.with_extension(UNFINISHED);
    if unfinished != root {
        found(fs::remove_dir_all(&unfinished))?;
        fs::rename(root, &unfinished)?;
    }
    fs::remove_dir_all(unfinished)
}

#[cfg(target_os = "linux")]
fn sync_file_system(folder: &File) -> io::Result<()> {
    Ok(nix::unistd::syncfs(folder)?)
}

#[cfg(not(target_os = "linux"))]
fn sync_file_system(_: &File) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}
