//! Makes a release in a folder: pieces and recipes first, then the manifest, then its name among those that wait for
//! signatures. Nothing that nodes ask for changes.

use std::io;

use super::check::{PassedOver, check_wanted};
use super::content::{Content, VerityError, verity_of};
use super::folder::{Folder, FolderError, Published};
use super::sbom::manifest_bytes;
use super::steps::{self, Base, Effort};
use crate::manifest::FORMAT;
use crate::recipe::RECIPE_LIMIT_BYTES;
use crate::{
    CHANNEL_KEY, FLAVOUR_KEY, Hash, Latest, Manifest, ManifestError, Recipe, RecipeFile, Root, Trust, Uki,
    check_version, os_release_value,
};

/// What a publisher decides.
#[derive(Clone, Debug)]
pub struct Plan {
    pub version: String,
    /// None: one more than the newest release in the folder.
    pub sequence: Option<u64>,
    pub arch: String,
    pub published: u64,
    pub expires: u64,
    pub minimum: u64,
    /// Whom the new image trusts.
    pub trust: Trust,
    pub notes: String,
    /// How many earlier releases get a recipe of their own.
    pub bases: usize,
    pub effort: Effort,
}

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error("the manifest would be refused")]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    Verity(#[from] VerityError),
    #[error("the root file system has {found} bytes, and the UKI wants {wanted} of data")]
    Short { found: usize, wanted: u64 },
    #[error("the UKI boots a root with root hash {0}, and this root file system has another")]
    RootHash(Hash),
    #[error("no node would install the release")]
    PassedOver(#[from] PassedOver),
    #[error("release {0} waits for signatures: sign it, or delete it from the folder unsigned")]
    Waiting(String),
    #[error("sequence {sequence} is not above that of the newest release, {newest}")]
    Sequence { sequence: u64, newest: u64 },
    #[error("cannot create the pieces")]
    Pieces(#[source] io::Error),
    #[error("a recipe came out at {0} bytes, which is more than nodes take")]
    Recipe(usize),
    #[error("the directory has no release to renew")]
    Empty,
}

/// Root and UKI as they will run: what the UKI boots is what is there. A verity tree behind the root is left out.
pub fn content_of(mut root: Vec<u8>, uki: &[u8]) -> Result<(Content, Root), BuildError> {
    let verity = verity_of(uki)?;
    let wanted = verity.data_blocks.saturating_mul(4096);
    if wanted > root.len() as u64 {
        return Err(BuildError::Short { found: root.len(), wanted });
    }
    root.truncate(wanted as usize);
    let content = Content::new(root, uki);
    if !content.has_root(&verity) {
        return Err(BuildError::RootHash(verity.root_hash));
    }
    Ok((content, verity))
}

/// Writes the release and tells each step. It waits for signatures afterwards.
pub fn build(
    folder: &Folder,
    root: Vec<u8>,
    uki: &[u8],
    plan: Plan,
    progress: &dyn Fn(&str),
) -> Result<(Latest, Manifest), BuildError> {
    build_with_sbom(folder, root, uki, None, plan, progress)
}

/// Like [`build`]. The manifest names the SBOM by its hash, so the signatures cover it.
pub fn build_with_sbom(
    folder: &Folder,
    root: Vec<u8>,
    uki: &[u8],
    sbom: Option<&[u8]>,
    plan: Plan,
    progress: &dyn Fn(&str),
) -> Result<(Latest, Manifest), BuildError> {
    check_version(&plan.version)?;
    let before = folder.releases()?;
    let sequence = sequence(&plan, &before, &folder.unsigned()?)?;
    let (new, verity) = content_of(root, uki)?;
    let [channel, flavour] = track_of(uki);
    let mut manifest = Manifest {
        format: FORMAT,
        version: plan.version,
        sequence,
        arch: plan.arch,
        channel,
        flavour,
        published: plan.published,
        expires: plan.expires,
        previous: before.first().map(|newest| newest.latest.sha256),
        minimum: plan.minimum,
        root: verity,
        uki: Uki { sha256: Hash::of(uki), bytes: uki.len() as u64 },
        trust: plan.trust,
        // Replaced below; first of all everything else is checked.
        recipes: vec![RecipeFile { base: None, sha256: Hash::of(b""), bytes: 1, fetched_bytes: 0 }],
        notes: plan.notes,
    };
    manifest.check()?;
    check_wanted(&manifest, &before, plan.published)?;
    let put = |bytes: &[u8]| folder.put(bytes).map(drop);
    progress("packing the whole release");
    let packed = |percent| progress(&format!("packed {percent} %"));
    let compared = |percent| progress(&format!("compared {percent} %"));
    let full = steps::full(&new, plan.effort, &put, &packed).map_err(BuildError::Pieces)?;
    manifest.recipes = vec![write_recipe(folder, None, &full)?];
    let bases = before.iter().filter(|base| base.manifest.sequence >= plan.minimum);
    for base in bases.take(plan.bases) {
        progress(&format!("comparing with {}", base.manifest.version));
        let old = folder.content(&base.manifest)?;
        let recipe = steps::from_base(&new, &Base { old: &old, full: &full }, plan.effort, &put, &compared);
        let recipe = recipe.map_err(BuildError::Pieces)?;
        manifest.recipes.push(write_recipe(folder, Some(base.manifest.root.root_hash), &recipe)?);
    }
    manifest.check()?;
    if let Some(bytes) = sbom {
        folder.add_sbom(&manifest.version, bytes)?;
    }
    let latest = folder.announce(&manifest, &manifest_bytes(&manifest, sbom.map(Hash::of)))?;
    Ok((latest, manifest))
}

/// Gives the newest release, signed or not, new dates; it then waits for signatures. A published one gets the next
/// sequence number, because nodes treat two manifests with one number as a conflict. Times are Unix seconds.
pub fn renew(folder: &Folder, published: u64, expires: u64) -> Result<(Latest, Manifest), BuildError> {
    let signed = folder.releases()?.into_iter().next();
    let lowest = signed.as_ref().map_or(0, |release| release.manifest.sequence).saturating_add(1);
    let unsigned = folder.unsigned()?.into_iter().next();
    let Published { latest, manifest: old } = unsigned.or(signed).ok_or(BuildError::Empty)?;
    let manifest = Manifest { sequence: old.sequence.max(lowest), published, expires, ..old };
    manifest.check()?;
    // A lost SBOM must not let the release expire.
    let sbom = folder.sbom_hash(&latest)?.filter(|_| folder.sbom(&manifest.version).is_some());
    Ok((folder.announce(&manifest, &manifest_bytes(&manifest, sbom))?, manifest))
}

/// Channel and flavour, as the UKI's os-release names them.
pub(super) fn track_of(uki: &[u8]) -> [Option<String>; 2] {
    let sections = orama_formats::pe::sections(uki).unwrap_or_default();
    let text =
        sections.iter().find(|section| section.name == ".osrel").and_then(|section| section.content(uki));
    let text = String::from_utf8_lossy(text.unwrap_or_default());
    [CHANNEL_KEY, FLAVOUR_KEY].map(|key| os_release_value(&text, key).map(str::to_owned))
}

fn sequence(plan: &Plan, before: &[Published], waiting: &[Published]) -> Result<u64, BuildError> {
    // The same version is built again; two releases must not get one sequence.
    if let Some(other) = waiting.iter().find(|release| release.manifest.version != plan.version) {
        return Err(BuildError::Waiting(other.manifest.version.clone()));
    }
    let newest = before.first().map_or(0, |release| release.manifest.sequence);
    let sequence = plan.sequence.unwrap_or(newest.saturating_add(1));
    if sequence > newest { Ok(sequence) } else { Err(BuildError::Sequence { sequence, newest }) }
}

fn write_recipe(folder: &Folder, base: Option<Hash>, recipe: &Recipe) -> Result<RecipeFile, BuildError> {
    let json = serde_json::to_vec(recipe).expect("plain data is JSON");
    let packed = zstd::bulk::compress(&json, 19).map_err(BuildError::Pieces)?;
    if packed.len() > RECIPE_LIMIT_BYTES {
        return Err(BuildError::Recipe(packed.len()));
    }
    let sha256 = folder.put(&packed).map_err(BuildError::Pieces)?;
    Ok(RecipeFile { base, sha256, bytes: packed.len() as u64, fetched_bytes: recipe.pieces().values().sum() })
}
