//! A release of OramaOS as a node and its publisher see it: the signed manifest, who may sign, and the recipes by
//! which a node makes each chunk of it from the release that it runs and from fetched pieces. No network and no
//! disks: a caller reads and writes. Making releases is behind the feature `make`. Formats: docs/reference/formats.md.

#![forbid(unsafe_code)]

mod difference;
mod hash;
mod latest;
#[cfg(feature = "make")]
pub mod make;
mod manifest;
mod recipe;
pub mod stream;
mod track;
mod trust;
pub mod version;

pub use hash::{Hash, HashError};
pub use latest::{JudgeError, LATEST_LIMIT_BYTES, Latest, LatestError, judge};
pub use manifest::{
    FitError, MANIFEST_LIMIT_BYTES, Manifest, ManifestError, RecipeFile, Root, Uki, check_version,
};
pub use recipe::{
    How, MakeError, PIECE_LIMIT_BYTES, Piece, ReadAt, Recipe, RecipeError, Span, Step, WINDOW_LIMIT_BYTES,
};
pub use track::{CHANNEL_KEY, DEFAULT_CHANNEL, FLAVOUR_KEY, check_channel, os_release_value};
pub use trust::{Trust, TrustError, Uncounted};

/// A release is made and checked in parts of this size.
pub const CHUNK_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests;
