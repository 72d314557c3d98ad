//! The release folder that any static web server can offer. Everything in it appears under its name at once and
//! complete; `v1/latest` is written last, so that a cut build or signature leaves the release before it in place.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::content::Content;
use crate::recipe::RECIPE_LIMIT_BYTES;
use crate::{
    Hash, JudgeError, LATEST_LIMIT_BYTES, Latest, LatestError, MANIFEST_LIMIT_BYTES, MakeError, Manifest,
    ManifestError, PIECE_LIMIT_BYTES, Recipe, RecipeError, RecipeFile, Trust, TrustError, judge,
};

const LATEST: &str = "latest";

pub struct Folder {
    path: PathBuf,
}

/// A release in the folder.
#[derive(Clone, Debug)]
pub struct Published {
    pub latest: Latest,
    pub manifest: Manifest,
}

#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{} is damaged: its SHA-256 is not its name", .0.display())]
    Damaged(PathBuf),
    #[error("{} does not name a release", path.display())]
    Latest { path: PathBuf, source: LatestError },
    #[error("{} leads to a manifest outside this folder", .0.display())]
    Elsewhere(PathBuf),
    #[error("cannot read the manifest of {version}")]
    Manifest { version: String, source: ManifestError },
    #[error("cannot read the recipe of {version}")]
    Recipe { version: String, source: RecipeError },
    #[error("cannot make chunk {chunk} of {version}")]
    Chunk { version: String, chunk: usize, source: MakeError },
    #[error("chunk {chunk} of {version} has the wrong length")]
    Length { version: String, chunk: usize },
    #[error("{version} lacks the signatures that nodes require")]
    Judge { version: String, source: JudgeError },
    #[error("there is no release {0} that waits for signatures")]
    NotPending(String),
    #[error("this signature does not count for the release")]
    Signature(#[source] TrustError),
    #[error("sequence {sequence} of {version} is not above that of the newest release, {newest}")]
    Sequence { version: String, sequence: u64, newest: u64 },
}

impl Folder {
    pub fn new(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn piece(&self, name: &Hash) -> PathBuf {
        self.path.join("pieces").join(name.to_string())
    }

    /// Releases with enough signatures: nodes see them.
    pub(super) fn signed(&self) -> PathBuf {
        self.path.join("v1")
    }

    /// Releases that wait for signatures: nodes do not ask for them.
    fn pending(&self) -> PathBuf {
        self.path.join("unsigned")
    }

    /// A piece, compared with its name.
    pub fn read(&self, name: &Hash, limit_bytes: usize) -> Result<Vec<u8>, FolderError> {
        let path = self.piece(name);
        let bytes = read(&path, limit_bytes)?;
        if Hash::of(&bytes) == *name { Ok(bytes) } else { Err(FolderError::Damaged(path)) }
    }

    /// Keeps a piece under its hash. One that is there stays as it is, if it is whole.
    pub fn put(&self, bytes: &[u8]) -> io::Result<Hash> {
        let name = Hash::of(bytes);
        let path = self.piece(&name);
        if fs::read(&path).is_ok_and(|there| there == bytes) {
            return Ok(name);
        }
        write(&path, bytes).map(|()| name)
    }

    /// All releases that nodes see, the newest first.
    pub fn releases(&self) -> Result<Vec<Published>, FolderError> {
        self.list(&self.signed())
    }

    /// All releases that wait for signatures.
    pub fn unsigned(&self) -> Result<Vec<Published>, FolderError> {
        self.list(&self.pending())
    }

    fn list(&self, folder: &Path) -> Result<Vec<Published>, FolderError> {
        let failed = |source| FolderError::Read { path: folder.to_owned(), source };
        let entries = match fs::read_dir(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(failed)?,
        };
        let mut found = Vec::new();
        for entry in entries {
            let name = entry.map_err(failed)?.file_name();
            // Names with a dot in front are half written.
            if name != LATEST && !name.as_encoded_bytes().starts_with(b".") {
                found.push(self.published(&folder.join(name))?);
            }
        }
        found.sort_by_key(|release| std::cmp::Reverse(release.manifest.sequence));
        Ok(found)
    }

    /// What `v1/latest` names.
    pub fn latest(&self) -> Result<Published, FolderError> {
        self.published(&self.signed().join(LATEST))
    }

    pub(super) fn published(&self, path: &Path) -> Result<Published, FolderError> {
        let latest = Latest::parse(&read(path, LATEST_LIMIT_BYTES)?)
            .map_err(|source| FolderError::Latest { path: path.to_owned(), source })?;
        // Pieces lie beside the manifest, and here they have one place.
        if !latest.url.ends_with(&format!("pieces/{}", latest.sha256)) {
            return Err(FolderError::Elsewhere(path.to_owned()));
        }
        let version = || latest.version.clone();
        let manifest = Manifest::parse(&self.read(&latest.sha256, MANIFEST_LIMIT_BYTES)?)
            .map_err(|source| FolderError::Manifest { version: version(), source })?;
        Ok(Published { latest, manifest })
    }

    pub fn recipe(&self, manifest: &Manifest, file: &RecipeFile) -> Result<Recipe, FolderError> {
        let bytes = self.read(&file.sha256, RECIPE_LIMIT_BYTES)?;
        Recipe::parse(&bytes, &manifest.layout())
            .map_err(|source| FolderError::Recipe { version: manifest.version.clone(), source })
    }

    /// That the announcements and the manifest state the true sizes, as a node stops reading at the stated one, and that the
    /// SBOM is the one that the manifest names. Earlier releases are not held to this, so that a wrong one can be replaced.
    pub(super) fn check_download(&self, manifest: &Manifest) -> Result<(), FolderError> {
        let wrong = |name: &Hash, why: String| FolderError::Read {
            path: self.piece(name),
            source: io::Error::other(why),
        };
        // A damaged release that waits for signatures is no fault of a published one.
        let announced =
            [self.releases()?, self.unsigned().unwrap_or_default(), Vec::from_iter(self.latest())].concat();
        for Published { latest, .. } in announced.iter().filter(|release| release.manifest == *manifest) {
            let bytes = self.read(&latest.sha256, MANIFEST_LIMIT_BYTES)?;
            let checked = latest.check_bytes(&bytes).and_then(|()| latest.check_names(manifest));
            let next = format!("run `orama release renew {}`, then sign it", self.path.display());
            checked.map_err(|error| wrong(&latest.sha256, format!("{error}; {next}")))?;
            let own = format!("pieces/{}", latest.sha256);
            if latest.url != own && !(latest.url.contains("://") && latest.url.ends_with(&format!("/{own}")))
            {
                let why = format!("its announced url, {}, does not lead nodes to it; {next}", latest.url);
                return Err(wrong(&latest.sha256, why));
            }
            self.check_sbom(latest)?;
        }
        for file in &manifest.recipes {
            let own = self.read(&file.sha256, RECIPE_LIMIT_BYTES)?.len() as u64;
            let fetched: u64 = self.recipe(manifest, file)?.pieces().values().sum();
            let sizes =
                [("the recipe has", own, file.bytes), ("its pieces have", fetched, file.fetched_bytes)];
            if let Some((what, found, stated)) = sizes.iter().find(|(_, found, stated)| found != stated) {
                let next = "build it again, with a higher version if it is published";
                return Err(wrong(&file.sha256, format!("{what} {found} bytes, not {stated}; {next}")));
            }
        }
        Ok(())
    }

    /// Follows a recipe as a node does. `old` has the release that it begins with.
    pub fn make(&self, manifest: &Manifest, file: &RecipeFile, old: &[u8]) -> Result<Content, FolderError> {
        let recipe = self.recipe(manifest, file)?;
        let layout = manifest.layout();
        let mut stream = Vec::with_capacity(layout.end() as usize);
        for (chunk, step) in recipe.steps.iter().enumerate() {
            let piece = step.piece().map(|(name, _)| self.read(&name, PIECE_LIMIT_BYTES)).transpose()?;
            let made = step
                .make(&old, &stream.as_slice(), piece.as_deref())
                .map_err(|source| FolderError::Chunk { version: manifest.version.clone(), chunk, source })?;
            let place = layout.chunk(chunk);
            if made.len() as u64 != place.end - place.start {
                return Err(FolderError::Length { version: manifest.version.clone(), chunk });
            }
            stream.resize(place.start as usize, 0);
            stream.extend_from_slice(&made);
        }
        Ok(Content::from_stream(layout, stream))
    }

    /// The content of a release, from the folder's own pieces.
    pub fn content(&self, manifest: &Manifest) -> Result<Content, FolderError> {
        self.make(manifest, manifest.recipe_for(&Hash::from_bytes([0; 32])), &[])
    }

    /// Names a release that waits for signatures.
    pub(crate) fn announce(&self, manifest: &Manifest, bytes: &[u8]) -> Result<Latest, FolderError> {
        let path = self.pending().join(&manifest.version);
        let failed = |source| FolderError::Write { path: path.clone(), source };
        let sha256 = self.put(bytes).map_err(failed)?;
        let latest = Latest {
            version: manifest.version.clone(),
            arch: manifest.arch.clone(),
            sha256,
            signature: String::new(),
            url: format!("pieces/{sha256}"),
            size: bytes.len() as u64,
            signatures: Vec::new(),
        };
        write(&path, &json(&latest)).map_err(failed)?;
        Ok(latest)
    }

    /// Adds a signature to a release that waits for some. When that makes enough, nodes see it from now on; else the
    /// answer says what is missing.
    pub fn sign(&self, version: &str, signature: String) -> Result<Option<JudgeError>, FolderError> {
        let pending = self.unsigned()?.into_iter().find(|release| release.manifest.version == version);
        let Some(Published { mut latest, manifest }) = pending else {
            return Err(FolderError::NotPending(version.to_owned()));
        };
        let newest = self.releases()?.into_iter().find(|release| release.manifest.version != version);
        let trust = newest.as_ref().map_or(&manifest.trust, |newest| &newest.manifest.trust);
        let counts = |trust: &Trust| {
            let alone = Trust { threshold: 1, signers: trust.signers.clone() };
            alone.check(&latest.sha256, std::slice::from_ref(&signature))
        };
        counts(trust).or_else(|_| counts(&manifest.trust)).map_err(FolderError::Signature)?;
        if !latest.signatures.contains(&signature) {
            latest.signatures.push(signature);
        }
        latest.signature.clone_from(&latest.signatures[0]);
        let path = self.pending().join(version);
        let keep = |path: &Path| {
            write(path, &json(&latest)).map_err(|source| FolderError::Write { path: path.to_owned(), source })
        };
        keep(&path)?;
        if let Err(missing) = judge(trust, &latest, &self.read(&latest.sha256, MANIFEST_LIMIT_BYTES)?) {
            return Ok(Some(missing));
        }
        if let Some(newest) = newest.filter(|newest| newest.manifest.sequence >= manifest.sequence) {
            let (sequence, newest) = (manifest.sequence, newest.manifest.sequence);
            return Err(FolderError::Sequence { version: version.to_owned(), sequence, newest });
        }
        keep(&self.signed().join(version))?;
        keep(&self.signed().join(LATEST))?;
        fs::remove_file(&path).map_err(|source| FolderError::Write { path, source })?;
        Ok(None)
    }

    /// Everything that a node would check, for the newest release.
    pub fn judge(&self, trust: &Trust) -> Result<Published, FolderError> {
        let published = self.latest()?;
        let manifest = self.read(&published.latest.sha256, MANIFEST_LIMIT_BYTES)?;
        let version = published.manifest.version.clone();
        judge(trust, &published.latest, &manifest)
            .map_err(|source| FolderError::Judge { version, source })?;
        Ok(published)
    }
}

pub(crate) fn json(value: &impl serde::Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec_pretty(value).expect("plain data is JSON");
    text.push(b'\n');
    text
}

pub(super) fn read(path: &Path, limit_bytes: usize) -> Result<Vec<u8>, FolderError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(limit_bytes as u64 + 1).read_to_end(&mut bytes));
    let checked = read.and_then(|_| match bytes.len() > limit_bytes {
        true => Err(io::Error::other(format!("it is longer than {limit_bytes} bytes"))),
        false => Ok(bytes),
    });
    checked.map_err(|source| FolderError::Read { path: path.to_owned(), source })
}

/// The file appears whole, and stays after a power cut.
pub(super) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    if !folder.is_dir() {
        fs::create_dir_all(folder)?;
        folder.parent().map_or(Ok(()), |above| File::open(above)?.sync_all())?;
    }
    orama_files::replace(path, bytes, 0o666)
}
