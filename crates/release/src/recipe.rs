//! The recipe: how each chunk of a release comes about, from the running release, from what is already written of the
//! new one, and from pieces that anybody may offer. A chunk that is not what the recipe promised is never given out.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

use crate::difference::{self, DifferenceError};
use crate::stream::Layout;
use crate::{CHUNK_BYTES, Hash};

/// Longest recipe as it is fetched, and expanded, bytes.
pub(crate) const RECIPE_LIMIT_BYTES: usize = 1 << 20;
const JSON_LIMIT_BYTES: usize = 4 << 20;
/// Most chunks of a release: 2 GiB.
pub(crate) const CHUNKS_LIMIT: usize = 2048;
/// Longest piece: a chunk that does not compress.
pub const PIECE_LIMIT_BYTES: usize = CHUNK_BYTES + (64 << 10);
/// What a piece may lean on, bytes. With chunk, piece and decoder a node stays below 16 MiB.
pub const WINDOW_LIMIT_BYTES: usize = 8 << 20;

/// Bytes at an offset: a file, a partition, a slice.
pub trait ReadAt {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for std::fs::File {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(self, buffer, offset)
    }
}

impl ReadAt for &[u8] {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let start = usize::try_from(offset).ok();
        let found = start.and_then(|start| self.get(start..)?.get(..buffer.len()));
        buffer.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

impl ReadAt for Vec<u8> {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.as_slice().read_exact_at(buffer, offset)
    }
}

/// One step for each chunk of the release's stream, in its order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe {
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// SHA-256 of the chunk.
    pub makes: Hash,
    #[serde(flatten)]
    pub how: How,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum How {
    /// It is there already.
    Copy(Span),
    /// A piece that expands to the chunk. The window is what it may repeat, in this order.
    Expand {
        piece: Piece,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        window: Vec<Span>,
    },
    /// A piece that expands to differences from the running release.
    Patch { piece: Piece },
}

/// A file named by its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    pub sha256: Hash,
    pub bytes: u64,
}

/// A part of one of the two streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Span {
    Old {
        at: u64,
        bytes: u64,
    },
    /// Written by earlier steps.
    New {
        at: u64,
        bytes: u64,
    },
}

#[derive(Debug, thiserror::Error)]
pub enum RecipeError {
    #[error("a recipe has at most {RECIPE_LIMIT_BYTES} bytes, not {0}")]
    TooLarge(usize),
    #[error("cannot expand the recipe: it is damaged or larger than {JSON_LIMIT_BYTES} bytes")]
    Expand(#[source] io::Error),
    #[error("cannot read the recipe")]
    Json(#[source] serde_json::Error),
    #[error("the recipe has {found} steps for {expected} chunks")]
    Steps { expected: usize, found: usize },
    #[error("step {0} of the recipe needs a piece that is empty or too large")]
    Piece(usize),
    #[error("step {0} of the recipe reads too much at once")]
    Window(usize),
    #[error("step {0} of the recipe reads what is not written yet")]
    Order(usize),
}

impl Recipe {
    /// Reads a recipe for a release of this layout.
    pub fn parse(bytes: &[u8], layout: &Layout) -> Result<Self, RecipeError> {
        if bytes.len() > RECIPE_LIMIT_BYTES {
            return Err(RecipeError::TooLarge(bytes.len()));
        }
        let json = expand(bytes, &[], JSON_LIMIT_BYTES).map_err(RecipeError::Expand)?;
        let recipe: Self = serde_json::from_slice(&json).map_err(RecipeError::Json)?;
        let (expected, found) = (layout.chunks(), recipe.steps.len());
        if expected != found {
            return Err(RecipeError::Steps { expected, found });
        }
        for (index, step) in recipe.steps.iter().enumerate() {
            step.check(index, layout.chunk(index).start)?;
        }
        Ok(recipe)
    }

    /// What must be fetched for it: each piece once, with its size.
    pub fn pieces(&self) -> BTreeMap<Hash, u64> {
        self.steps.iter().filter_map(Step::piece).collect()
    }
}

/// Why a chunk did not come about.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    #[error("the chunk needs a piece")]
    NoPiece,
    #[error("the piece is not the one that the recipe names")]
    WrongPiece,
    #[error("cannot expand the piece: it is damaged or makes too much")]
    Expand(#[source] io::Error),
    #[error("cannot read what is there already")]
    Read(#[source] io::Error),
    #[error("cannot apply the differences")]
    Difference(#[source] DifferenceError),
    /// The running release, or what is written of the new one, is not what the recipe was made for.
    #[error("the chunk came out as {found}, not as {expected}")]
    Differs { expected: Hash, found: Hash },
}

impl Step {
    fn check(&self, index: usize, written: u64) -> Result<(), RecipeError> {
        if self.piece().is_some_and(|(_, bytes)| !(1..=PIECE_LIMIT_BYTES as u64).contains(&bytes)) {
            return Err(RecipeError::Piece(index));
        }
        let (window, limit) = match &self.how {
            How::Copy(span) => (std::slice::from_ref(span), CHUNK_BYTES),
            How::Expand { window, .. } => (window.as_slice(), WINDOW_LIMIT_BYTES),
            How::Patch { .. } => return Ok(()),
        };
        let mut left = limit as u64;
        for span in window {
            let (Span::Old { at, bytes } | Span::New { at, bytes }) = *span;
            left = left.checked_sub(bytes).ok_or(RecipeError::Window(index))?;
            let end = at.checked_add(bytes).ok_or(RecipeError::Order(index))?;
            if matches!(span, Span::New { .. }) && end > written {
                return Err(RecipeError::Order(index));
            }
        }
        Ok(())
    }

    /// What must be fetched for it: name and size.
    pub fn piece(&self) -> Option<(Hash, u64)> {
        match &self.how {
            How::Copy(_) => None,
            How::Expand { piece, .. } | How::Patch { piece } => Some((piece.sha256, piece.bytes)),
        }
    }

    /// The chunk, compared with `makes`. `old` and `new` are the streams of the running release and of this one.
    pub fn make(
        &self,
        old: &dyn ReadAt,
        new: &dyn ReadAt,
        piece: Option<&[u8]>,
    ) -> Result<Vec<u8>, MakeError> {
        let given = match self.piece() {
            None => &[],
            Some((sha256, bytes)) => {
                let given = piece.ok_or(MakeError::NoPiece)?;
                if given.len() as u64 != bytes || Hash::of(given) != sha256 {
                    return Err(MakeError::WrongPiece);
                }
                given
            }
        };
        let chunk = match &self.how {
            How::Copy(span) => read(std::slice::from_ref(span), old, new)?,
            How::Expand { window, .. } => {
                let window = read(window, old, new)?;
                expand(given, &window, CHUNK_BYTES).map_err(MakeError::Expand)?
            }
            How::Patch { .. } => {
                let stream = expand(given, &[], difference::LIMIT_BYTES).map_err(MakeError::Expand)?;
                difference::apply(&stream, old).map_err(MakeError::Difference)?
            }
        };
        let found = Hash::of(&chunk);
        if found == self.makes { Ok(chunk) } else { Err(MakeError::Differs { expected: self.makes, found }) }
    }
}

/// The spans, one behind the other; their sizes have been checked.
fn read(spans: &[Span], old: &dyn ReadAt, new: &dyn ReadAt) -> Result<Vec<u8>, MakeError> {
    let mut all = Vec::new();
    for span in spans {
        let (from, at, bytes) = match *span {
            Span::Old { at, bytes } => (old, at, bytes),
            Span::New { at, bytes } => (new, at, bytes),
        };
        let start = all.len();
        all.resize(start + bytes as usize, 0);
        from.read_exact_at(&mut all[start..], at).map_err(MakeError::Read)?;
    }
    Ok(all)
}

/// Expands zstd in one go: the output is the decoder's window, and it ends at the limit.
fn expand(bytes: &[u8], before: &[u8], limit_bytes: usize) -> io::Result<Vec<u8>> {
    let named = |code| io::Error::other(zstd::zstd_safe::get_error_name(code));
    let mut decoder = zstd::zstd_safe::DCtx::create();
    decoder.ref_prefix(before).map_err(named)?;
    let mut expanded = Vec::with_capacity(limit_bytes);
    decoder.decompress(&mut expanded, bytes).map_err(named)?;
    Ok(expanded)
}

#[cfg(test)]
mod tests;
