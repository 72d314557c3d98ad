//! What a layer says, without the contents of its files: its entries in their order, and what each costs to read. A
//! layer that is read and one that is taken from the cache give the same items, and are charged the same.

use std::cell::Cell;
use std::io::{self, Read};

use bincode::config::standard;
use serde::{Deserialize, Serialize};
use tar::EntryType;

use super::budget::{Budgets, Metered};
use super::{Spool, refused};
use crate::invalid;
use crate::manifest::check_limits;

/// The limit for an entry's headers, which the tar crate holds in memory.
const HEADER_BYTES_MAX: u64 = 1 << 20;
/// The tar crate takes quadratic time for the holes of a file. Headers of this size list about 1,300.
const SPARSE_HEADER_BYTES_MAX: u64 = 32 << 10;
/// An entry's header, a pax header with 1 KiB of records, and the padding of the entry before.
const USUAL_HEADER_BYTES: u64 = 2560;
/// A listing is held in memory, so a larger one is not kept. This is enough for about 250,000 files.
pub(super) const LISTING_BYTES_MAX: usize = 32 << 20;
/// Increase it with any change to the encoding or the meaning of an [`Item`].
pub(super) const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Item<'a> {
    pub path: &'a [u8],
    /// It is `None` if it is malformed, which does not matter in a whiteout.
    pub mode: Option<u16>,
    pub time: u32,
    #[serde(borrow)]
    pub content: Content<'a>,
    cost: Cost,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Content<'a> {
    Folder,
    File {
        size: u64,
        sha256: [u8; 32],
    },
    Link(&'a [u8]),
    HardLink(&'a [u8]),
    /// A device, a pipe or an unknown type, which replaces what lower layers have with nothing.
    Special,
    GlobalHeader,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Cost {
    content_bytes: u64,
    header_bytes: u64,
    pax_records: u64,
}

impl Cost {
    fn of(entry: &mut tar::Entry<'_, impl Read>, header_bytes: u64) -> io::Result<Self> {
        let pax_records = match entry.header().entry_type() {
            EntryType::GNUSparse if header_bytes > SPARSE_HEADER_BYTES_MAX => {
                return Err(refused(&entry.path_bytes(), "is a sparse file with too many holes"));
            }
            // Asking these for their records would read all their content into memory. The tar crate returns the
            // second only if it is in neither the ustar nor the GNU format.
            EntryType::XGlobalHeader => 0,
            EntryType::XHeader => return Err(refused(&entry.path_bytes(), "is a malformed pax header")),
            _ => entry.pax_extensions()?.map_or(0, Iterator::count) as u64,
        };
        Ok(Self { content_bytes: entry.size(), header_bytes, pax_records })
    }

    fn charge(self, budgets: &Budgets) -> io::Result<()> {
        check_limits(0, self.content_bytes)?;
        budgets.entries.spend(1)?;
        budgets.bytes.spend(self.content_bytes)?;
        budgets.contents.spend(self.content_bytes)?;
        budgets.long_headers.spend(self.header_bytes.saturating_sub(USUAL_HEADER_BYTES))?;
        budgets.steps.spend(self.pax_records)
    }
}

/// Gives each entry of an uncompressed layer to `each`, and the contents of its files to `spool`.
pub(super) fn read(
    layer: &mut dyn Read,
    budgets: &Budgets,
    spool: &mut Spool,
    mut each: impl FnMut(&Item<'_>) -> io::Result<()>,
) -> io::Result<()> {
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
        let cost = Cost::of(&mut entry, header_bytes.take().unwrap_or_default())?;
        cost.charge(budgets)?;
        let path = entry.path_bytes().into_owned();
        let target = entry.link_name_bytes().unwrap_or_default().into_owned();
        let mode = entry.header().mode().ok().map(|mode| (mode & 0o7777) as u16);
        // A time before 1970 or after 2106 counts as none.
        let time = entry.header().mtime().ok().and_then(|time| time.try_into().ok()).unwrap_or(0);
        let content = match entry.header().entry_type() {
            EntryType::Directory => Content::Folder,
            EntryType::Regular if path.ends_with(b"/") => Content::Folder,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                read_file(&mut entry, spool)?
            }
            EntryType::Symlink => Content::Link(&target),
            EntryType::Link => Content::HardLink(&target),
            EntryType::XGlobalHeader => Content::GlobalHeader,
            _ => Content::Special,
        };
        each(&Item { path: &path, mode, time, content, cost })?;
        io::copy(&mut entry, &mut io::sink())?;
        header_bytes.set(Some(0));
    }
    Ok(())
}

fn read_file(entry: &mut tar::Entry<'_, impl Read>, spool: &mut Spool) -> io::Result<Content<'static>> {
    let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
    if records.any(|it| it.key_bytes() == b"GNU.sparse.major") {
        return Err(refused(&entry.path_bytes(), "is a sparse file in the pax format, which cannot be read"));
    }
    let (object, size) = spool.add(entry)?;
    Ok(Content::File { size, sha256: *object.as_bytes() })
}

/// The items of a layer, followed by the size of the uncompressed layer in eight bytes.
pub(super) struct Listing(Vec<u8>);

/// A listing while its layer is read. It is `None` once it is too large.
pub(super) struct Recording(Option<Vec<u8>>);

impl Recording {
    pub fn new() -> Self {
        Self(Some(Vec::new()))
    }

    pub fn add(&mut self, item: &Item<'_>) {
        self.0.take_if(|bytes| {
            let is_written = bincode::serde::encode_into_std_write(item, bytes, standard()).is_ok();
            !is_written || bytes.len() + size_of::<u64>() > LISTING_BYTES_MAX
        });
    }

    pub fn finish(self, layer_bytes: u64) -> Option<Listing> {
        let mut bytes = self.0?;
        bytes.extend(layer_bytes.to_le_bytes());
        Some(Listing(bytes))
    }
}

impl Listing {
    /// Returns `None` if it is malformed, so that a replay never fails halfway for that reason.
    pub fn parse(bytes: Vec<u8>) -> Option<Self> {
        let listing = Self(bytes);
        listing.visit(|_| Ok(())).is_ok().then_some(listing)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Like [`read`], without the layer.
    pub fn replay(
        &self,
        budgets: &Budgets,
        mut each: impl FnMut(&Item<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let layer_bytes = self.visit(|item| item.cost.charge(budgets).and_then(|()| each(item)))?;
        budgets.layers.spend(layer_bytes)
    }

    /// Returns the size of the uncompressed layer.
    fn visit(&self, mut each: impl FnMut(&Item<'_>) -> io::Result<()>) -> io::Result<u64> {
        let malformed = || invalid("its listing is malformed");
        let (mut rest, layer_bytes) = self.0.split_last_chunk().ok_or_else(malformed)?;
        while !rest.is_empty() {
            let (item, length) =
                bincode::serde::borrow_decode_from_slice(rest, standard()).map_err(|_| malformed())?;
            each(&item)?;
            rest = &rest[length..];
        }
        Ok(u64::from_le_bytes(*layer_bytes))
    }
}
