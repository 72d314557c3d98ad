//! The manifest: what a release is, whom its image trusts, and which recipes lead to it. Signed by its hash, so the
//! bytes count: a parsed manifest is never written again.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::recipe::{CHUNKS_LIMIT, RECIPE_LIMIT_BYTES};
use crate::stream::Layout;
use crate::track::{NAME_LIMIT, check_name};
use crate::{CHUNK_BYTES, Hash, Trust, TrustError};

pub const MANIFEST_LIMIT_BYTES: usize = 64 << 10;
/// The only format that this program knows.
pub(crate) const FORMAT: u32 = 1;
/// Of a verity tree and its data, bytes.
const BLOCK_BYTES: u64 = 4096;
const HASHES_IN_BLOCK: u64 = BLOCK_BYTES / 32;
/// Longest version: it becomes a part of a file name on the ESP.
const VERSION_LIMIT: usize = 32;
/// Longest notes, bytes.
const NOTES_LIMIT_BYTES: usize = 16 << 10;
/// Half of an ESP of 256 MiB: it holds two.
const UKI_LIMIT_BYTES: u64 = 120 << 20;
const RECIPES_LIMIT: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Manifest {
    pub format: u32,
    pub version: String,
    /// Rises with each release.
    pub sequence: u64,
    pub arch: String,
    /// Older tools write neither; see [`Manifest::is_for`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flavour: Option<String>,
    /// Unix seconds, as `expires`.
    pub published: u64,
    pub expires: u64,
    /// The manifest before this one.
    pub previous: Option<Hash>,
    /// The lowest sequence that may update to this release directly.
    pub minimum: u64,
    pub root: Root,
    pub uki: Uki,
    /// Whom this release's own image trusts.
    pub trust: Trust,
    pub recipes: Vec<RecipeFile>,
    pub notes: String,
}

/// The verified root: what `orama.verity=` says on the kernel's command line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    pub root_hash: Hash,
    pub salt: String,
    pub data_blocks: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uki {
    pub sha256: Hash,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecipeFile {
    /// Root hash of the running release that it begins with; none: it begins with nothing.
    pub base: Option<Hash>,
    pub sha256: Hash,
    pub bytes: u64,
    /// Of all its pieces together.
    pub fetched_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("a manifest has at most {MANIFEST_LIMIT_BYTES} bytes, not {0}")]
    TooLarge(usize),
    #[error("the manifest is not a JSON object")]
    Json(#[source] serde_json::Error),
    #[error("the manifest has format {0}, which needs a newer agent")]
    Newer(u64),
    #[error("the manifest has no {0}")]
    Missing(&'static str),
    #[error("cannot read {name} of the manifest")]
    Field { name: &'static str, source: serde_json::Error },
    #[error("version {0:?} is not 1 to {VERSION_LIMIT} letters, digits, dots and ~ with a digit first")]
    Version(String),
    #[error("the sequence is 0")]
    Sequence,
    #[error("arch {0:?} is not a short lowercase word")]
    Arch(String),
    #[error("{what} {name:?} is not 1 to {NAME_LIMIT} lowercase letters, digits and hyphens")]
    Name { what: &'static str, name: String },
    #[error("the release expires before it is published")]
    Times,
    #[error("minimum {minimum} is not below sequence {sequence}")]
    Minimum { minimum: u64, sequence: u64 },
    #[error("the salt is not 1 to 64 bytes in lowercase hex")]
    Salt,
    #[error("a root of {0} blocks is empty or too large")]
    Blocks(u64),
    #[error("a UKI of {0} bytes is empty or too large")]
    Uki(u64),
    #[error("the signers of future releases are invalid")]
    Trust(#[source] TrustError),
    #[error("there are {0} recipes; there can be {RECIPES_LIMIT}")]
    Recipes(usize),
    #[error("there is no recipe for a full download")]
    NoFull,
    #[error("two recipes have the same base")]
    SameBase,
    #[error("a recipe of {0} bytes is empty or too large")]
    RecipeBytes(u64),
    #[error("the notes have {0} bytes; they can have {NOTES_LIMIT_BYTES}")]
    Notes(usize),
}

/// Why a sound release is not for this machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FitError {
    #[error("the release is for {release}, and this machine is {here}")]
    Arch { release: String, here: String },
    #[error("the release needs {needed} bytes of a slot, which has {slot}")]
    Slot { needed: u64, slot: u64 },
    #[error("the release is for channel {release}, and this node follows {here}")]
    Channel { release: String, here: String },
    #[error("the release has flavour {release}, and this node has {here}")]
    Flavour { release: String, here: String },
}

/// That a version can be a part of a file's name anywhere: on the ESP, where `+` counts boots, and in a folder.
pub fn check_version(version: &str) -> Result<(), ManifestError> {
    // A hyphen sorts as newer than none: 1.2.0-rc1 would be taken for later than 1.2.0.
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '~');
    let well_formed = version.len() <= VERSION_LIMIT
        && version.starts_with(|first: char| first.is_ascii_digit())
        && version.chars().all(allowed)
        && !version.contains("..");
    if well_formed {
        Ok(())
    } else {
        Err(ManifestError::Version(version.chars().take(2 * VERSION_LIMIT).collect()))
    }
}

fn field<T: DeserializeOwned>(
    object: &mut Map<String, Value>,
    name: &'static str,
) -> Result<T, ManifestError> {
    let value = object.remove(name).ok_or(ManifestError::Missing(name))?;
    serde_json::from_value(value).map_err(|source| ManifestError::Field { name, source })
}

fn optional(object: &mut Map<String, Value>, name: &'static str) -> Result<Option<String>, ManifestError> {
    if object.contains_key(name) { field(object, name) } else { Ok(None) }
}

impl Manifest {
    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        if bytes.len() > MANIFEST_LIMIT_BYTES {
            return Err(ManifestError::TooLarge(bytes.len()));
        }
        let mut object: Map<String, Value> = serde_json::from_slice(bytes).map_err(ManifestError::Json)?;
        // First: everything else may look different in another format.
        let format: u64 = field(&mut object, "format")?;
        if format != u64::from(FORMAT) {
            return Err(ManifestError::Newer(format));
        }
        let manifest = Self {
            format: FORMAT,
            version: field(&mut object, "version")?,
            sequence: field(&mut object, "sequence")?,
            arch: field(&mut object, "arch")?,
            channel: optional(&mut object, "channel")?,
            flavour: optional(&mut object, "flavour")?,
            published: field(&mut object, "published")?,
            expires: field(&mut object, "expires")?,
            previous: field(&mut object, "previous")?,
            minimum: field(&mut object, "minimum")?,
            root: field(&mut object, "root")?,
            uki: field(&mut object, "uki")?,
            trust: field(&mut object, "trust")?,
            recipes: field(&mut object, "recipes")?,
            notes: field(&mut object, "notes")?,
        };
        manifest.check()?;
        Ok(manifest)
    }

    /// What the fields must say; publishing checks it before anybody signs.
    pub fn check(&self) -> Result<(), ManifestError> {
        check_version(&self.version)?;
        if self.sequence == 0 {
            return Err(ManifestError::Sequence);
        }
        let word = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        if !(1..=16).contains(&self.arch.len()) || !self.arch.chars().all(word) {
            return Err(ManifestError::Arch(self.arch.chars().take(32).collect()));
        }
        for (what, name) in [("channel", &self.channel), ("flavour", &self.flavour)] {
            name.as_deref().map_or(Ok(()), |name| check_name(what, name))?;
        }
        if self.expires <= self.published {
            return Err(ManifestError::Times);
        }
        if self.minimum >= self.sequence {
            return Err(ManifestError::Minimum { minimum: self.minimum, sequence: self.sequence });
        }
        self.check_content()?;
        self.trust.check_rules().map_err(ManifestError::Trust)?;
        if self.notes.len() > NOTES_LIMIT_BYTES {
            return Err(ManifestError::Notes(self.notes.len()));
        }
        self.check_recipes()
    }

    fn check_content(&self) -> Result<(), ManifestError> {
        let Root { salt, data_blocks, .. } = &self.root;
        let digit = |c: u8| matches!(c, b'0'..=b'9' | b'a'..=b'f');
        if !(2..=128).contains(&salt.len()) || !salt.len().is_multiple_of(2) || !salt.bytes().all(digit) {
            return Err(ManifestError::Salt);
        }
        let limit = (CHUNKS_LIMIT * CHUNK_BYTES) as u64 / BLOCK_BYTES;
        if !(1..=limit).contains(data_blocks) {
            return Err(ManifestError::Blocks(*data_blocks));
        }
        if !(1..=UKI_LIMIT_BYTES).contains(&self.uki.bytes) {
            return Err(ManifestError::Uki(self.uki.bytes));
        }
        Ok(())
    }

    fn check_recipes(&self) -> Result<(), ManifestError> {
        if self.recipes.len() > RECIPES_LIMIT {
            return Err(ManifestError::Recipes(self.recipes.len()));
        }
        if self.recipes.iter().all(|recipe| recipe.base.is_some()) {
            return Err(ManifestError::NoFull);
        }
        for (index, recipe) in self.recipes.iter().enumerate() {
            if self.recipes[..index].iter().any(|before| before.base == recipe.base) {
                return Err(ManifestError::SameBase);
            }
            if !(1..=RECIPE_LIMIT_BYTES as u64).contains(&recipe.bytes) {
                return Err(ManifestError::RecipeBytes(recipe.bytes));
            }
        }
        Ok(())
    }

    /// The recipe for a node that runs this root, else the one that begins with nothing.
    pub fn recipe_for(&self, running_root: &Hash) -> &RecipeFile {
        let with = |base: Option<&Hash>| self.recipes.iter().find(|recipe| recipe.base.as_ref() == base);
        with(Some(running_root)).or_else(|| with(None)).expect("parsing looks for the one from nothing")
    }

    pub fn layout(&self) -> Layout {
        Layout { root_bytes: self.root.data_blocks * BLOCK_BYTES, uki_bytes: self.uki.bytes }
    }

    /// That this release can run on a machine of this architecture (`amd64`) with slots of this size. The UKI waits behind
    /// the root until it is installed.
    pub fn fits(&self, arch: &str, slot_bytes: u64) -> Result<(), FitError> {
        if self.arch != arch {
            return Err(FitError::Arch { release: self.arch.clone(), here: arch.to_owned() });
        }
        let needed = self.root.slot_bytes() + self.uki.bytes;
        if needed > slot_bytes { Err(FitError::Slot { needed, slot: slot_bytes }) } else { Ok(()) }
    }
}

impl Root {
    /// What it takes in a slot: data, verity superblock and tree.
    pub fn slot_bytes(&self) -> u64 {
        let mut blocks = self.data_blocks + 1;
        let mut level = self.data_blocks;
        while level > 1 {
            level = level.div_ceil(HASHES_IN_BLOCK);
            blocks += level;
        }
        blocks * BLOCK_BYTES
    }
}

#[cfg(test)]
mod tests;
