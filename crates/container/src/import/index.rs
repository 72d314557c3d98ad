//! Finds the one image for x86-64 Linux in a Docker or OCI layout, and verifies every digest on the way to its layers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;

use orama_policy::Entrypoint;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use sha2::{Digest as _, Sha256};

use super::archive::{Archive, decompress, no_image};
use super::budget::{Budget, Metered};
use super::{HealthCheck, Hints};
use crate::{Hash, invalid};

const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// Parsed JSON can take many times its size in memory.
const ALL_DOCUMENTS_BYTES_MAX: u64 = 16 << 20;
/// The most indexes and manifests that are read.
const DOCUMENTS_MAX: usize = 256;
const LAYERS_MAX: usize = 256;
const VOLUMES_MAX: usize = 256;
/// A longer name of an image is ignored. Registries allow less than half of this.
const NAME_BYTES_MAX: usize = 1024;
const NAME_KEYS: [&str; 2] = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];
/// Docker's defaults for a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
const SHELL: [&str; 2] = ["/bin/sh", "-c"];

pub(super) struct Description {
    pub layers: Vec<Layer>,
    /// The size of the archive, or of the layers in a folder.
    pub archive_bytes: u64,
    pub entrypoint: Entrypoint,
    pub hints: Hints,
}

pub(super) struct Layer {
    /// The lowest has 1.
    pub number: usize,
    blob: Blob,
    /// The digest of the uncompressed layer.
    pub diff_id: Hash,
    pub stored_bytes: u64,
}

#[derive(PartialEq)]
struct Blob {
    path: String,
    /// It is `None` in an archive of Docker before version 25, whose paths are not digests.
    digest: Option<Hash>,
}

struct Candidate {
    name: Option<String>,
    config: Blob,
    layers: Vec<Blob>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum ManifestFile {
    Docker(Vec<DockerImage>),
    /// The layout `docker-dir`, whose blobs lie beside it.
    Folder(Document),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

/// An index or a manifest.
#[derive(Deserialize)]
struct Document {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    platform: Option<Platform>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Platform {
    architecture: Option<String>,
    os: Option<String>,
}

#[derive(Deserialize)]
struct Configuration {
    #[serde(flatten)]
    platform: Platform,
    config: Option<Process>,
    rootfs: Option<RootFs>,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Process {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    working_dir: Option<String>,
    exposed_ports: Option<BTreeMap<String, IgnoredAny>>,
    volumes: Option<BTreeMap<String, IgnoredAny>>,
    stop_signal: Option<String>,
    healthcheck: Option<RawHealthCheck>,
    shell: Option<Vec<String>>,
}

/// Times are in nanoseconds, and 0 means the default.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RawHealthCheck {
    test: Option<Vec<String>>,
    timeout: Option<i64>,
    start_period: Option<i64>,
}

impl RawHealthCheck {
    /// Returns `None` for `HEALTHCHECK NONE`, and like Docker for a kind of test that it does not know.
    fn resolve(self, shell: Option<Vec<String>>) -> Option<HealthCheck> {
        let test = self.test?;
        let (kind, words) = test.split_first().filter(|(_, words)| !words.is_empty())?;
        let mut command = match kind.as_str() {
            "CMD" => Vec::new(),
            "CMD-SHELL" => {
                shell.filter(|it| !it.is_empty()).unwrap_or_else(|| SHELL.map(String::from).into())
            }
            _ => return None,
        };
        command.extend_from_slice(words);
        let time =
            |nanos: Option<i64>| nanos.filter(|it| *it > 0).map(|it| Duration::from_nanos(it.unsigned_abs()));
        Some(HealthCheck {
            command,
            timeout: time(self.timeout).unwrap_or(CHECK_TIMEOUT),
            start_period: time(self.start_period).unwrap_or_default(),
        })
    }
}

impl Platform {
    /// Returns its name if a node cannot run it.
    fn foreign(&self) -> Option<String> {
        let [os, architecture] = [&self.os, &self.architecture].map(|it| it.as_deref().unwrap_or("unknown"));
        ((os, architecture) != ("linux", "amd64")).then(|| format!("{os:.20}/{architecture:.20}"))
    }
}

fn digest(text: &str) -> io::Result<Hash> {
    let hash = text.strip_prefix("sha256:").and_then(|hex| hex.parse().ok());
    hash.ok_or_else(|| invalid(format!("the digest {text:.80} is no SHA-256")))
}

fn check_digest(what: &str, found: Hash, expected: Option<Hash>) -> io::Result<()> {
    match expected.filter(|expected| *expected != found) {
        Some(expected) => Err(invalid(format!("{what} has the digest {found}, and should have {expected}"))),
        None => Ok(()),
    }
}

impl Blob {
    fn of(folder: &str, descriptor: &Descriptor) -> io::Result<Self> {
        digest(&descriptor.digest).map(|hash| Self { path: format!("{folder}{hash}"), digest: Some(hash) })
    }

    fn named(path: String) -> Self {
        let name = path.rsplit('/').next().unwrap_or_default();
        Self { digest: name.trim_end_matches(".json").parse().ok(), path }
    }

    fn open(&self, archive: &Archive) -> io::Result<io::Take<File>> {
        archive.member(&self.path)?.ok_or_else(|| invalid(format!("{:.200} is missing", self.path)))
    }

    fn parse<T: DeserializeOwned>(&self, archive: &Archive, documents: &Budget) -> io::Result<T> {
        let (what, mut bytes) = (format!("{:.200}", self.path), Vec::new());
        if self.open(archive)?.take(DOCUMENT_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64
            > DOCUMENT_BYTES_MAX
        {
            return Err(invalid(format!("{what} is over {} MiB", DOCUMENT_BYTES_MAX >> 20)));
        }
        documents.spend(bytes.len() as u64)?;
        check_digest(&what, Hash::of(&bytes), self.digest)?;
        serde_json::from_slice(&bytes).map_err(|error| invalid(format!("{what} is malformed: {error}")))
    }
}

impl Candidate {
    fn of(document: Document, folder: &str, name: Option<String>) -> io::Result<Option<Self>> {
        let Some(config) = &document.config else { return Ok(None) };
        let layers = document.layers.iter().flatten().map(|layer| Blob::of(folder, layer));
        Ok(Some(Self { name, config: Blob::of(folder, config)?, layers: layers.collect::<io::Result<_>>()? }))
    }
}

/// Returns the archive's images. Those that an index lists for another platform go into `foreign` instead.
fn candidates(
    archive: &Archive,
    documents: &Budget,
    foreign: &mut Vec<String>,
) -> io::Result<Vec<Candidate>> {
    if archive.member("manifest.json")?.is_some() {
        let of_docker = |DockerImage { config, repo_tags, layers }| Candidate {
            name: repo_tags.into_iter().flatten().next(),
            config: Blob::named(config),
            layers: layers.into_iter().flatten().map(Blob::named).collect(),
        };
        return Ok(match Blob::named("manifest.json".into()).parse(archive, documents)? {
            ManifestFile::Docker(images) => images.into_iter().take(DOCUMENTS_MAX).map(of_docker).collect(),
            ManifestFile::Folder(document) => Vec::from_iter(Candidate::of(document, "", None)?),
        });
    }
    archive.member("index.json")?.ok_or_else(no_image)?;
    let too_many = || invalid(format!("it has more than {DOCUMENTS_MAX} manifests"));
    let (mut waiting, mut found) = (vec![(Blob::named("index.json".into()), None::<String>)], Vec::new());
    for _ in 0..DOCUMENTS_MAX {
        let Some((blob, name)) = waiting.pop() else { return Ok(found) };
        let mut document: Document = blob.parse(archive, documents)?;
        for inner in document.manifests.take().into_iter().flatten() {
            let own = NAME_KEYS.iter().find_map(|key| inner.annotations.as_ref()?.get(*key).cloned());
            let own = own.filter(|name| name.len() <= NAME_BYTES_MAX);
            match inner.platform.as_ref().and_then(Platform::foreign) {
                Some(platform) => foreign.push(platform),
                None if waiting.len() == DOCUMENTS_MAX => return Err(too_many()),
                None => waiting.push((Blob::of("blobs/sha256/", &inner)?, name.clone().or(own))),
            }
        }
        found.extend(Candidate::of(document, "blobs/sha256/", name)?);
    }
    Err(too_many())
}

pub(super) fn read(archive: &Archive) -> io::Result<Description> {
    let (mut foreign, mut usable) = (Vec::new(), Vec::<(Candidate, Configuration)>::new());
    let refusal = format!("its JSON files together are over {} MiB", ALL_DOCUMENTS_BYTES_MAX >> 20);
    let documents = Budget::new(ALL_DOCUMENTS_BYTES_MAX, refusal);
    for candidate in candidates(archive, &documents, &mut foreign)? {
        let configuration: Configuration = candidate.config.parse(archive, &documents)?;
        match configuration.platform.foreign() {
            Some(platform) => foreign.push(platform),
            None if usable.iter().any(|(other, _)| other.config == candidate.config) => {}
            None => usable.push((candidate, configuration)),
        }
    }
    if usable.len() > 1 {
        let names = usable.iter().take(5).map(|(it, _)| it.name.as_deref().unwrap_or("one without a name"));
        let names = Vec::from_iter(names).join(", ");
        return Err(invalid(format!(
            "it has {} images, among them {names:.300}; save only one",
            usable.len()
        )));
    }
    let Some((Candidate { name, layers, .. }, configuration)) = usable.pop() else {
        // BuildKit lists its attestations under this name.
        return Err(
            match foreign.iter().find(|platform| *platform != "unknown/unknown").or(foreign.first()) {
                Some(other) => invalid(format!("it is for {other}; build it with `--platform linux/amd64`")),
                None => invalid("it has no image"),
            },
        );
    };
    let diff_ids = configuration.rootfs.and_then(|it| it.diff_ids).unwrap_or_default();
    if layers.len() != diff_ids.len() || layers.len() > LAYERS_MAX {
        let (has, lists) = (layers.len(), diff_ids.len());
        return Err(invalid(format!(
            "it has {has} layers and digests for {lists}; the limit is {LAYERS_MAX}"
        )));
    }
    let layer = |(index, (blob, diff_id)): (usize, (Blob, &String))| {
        Ok(Layer {
            number: index + 1,
            diff_id: digest(diff_id)?,
            stored_bytes: blob.open(archive)?.limit(),
            blob,
        })
    };
    let layers = layers.into_iter().zip(&diff_ids).enumerate().map(layer).collect::<io::Result<Vec<_>>>()?;
    let archive_bytes = measure(archive, &layers)?;
    let (entrypoint, hints) = describe(configuration.config.unwrap_or_default(), name);
    if hints.volumes.len() > VOLUMES_MAX {
        return Err(invalid(format!("it has more than {VOLUMES_MAX} volumes")));
    }
    Ok(Description { layers, archive_bytes, entrypoint, hints })
}

/// Returns the archive's size. It fails if the compressed layers are out of proportion to it.
fn measure(archive: &Archive, layers: &[Layer]) -> io::Result<u64> {
    let (mut distinct, mut compressed) = (BTreeMap::new(), 0_u64);
    for layer in layers {
        distinct.insert(layer.diff_id, layer.stored_bytes);
        if decompress(layer.blob.open(archive)?).is_ok_and(|(_, is_compressed)| is_compressed) {
            compressed = compressed.saturating_add(layer.stored_bytes);
        }
    }
    let bytes = archive.bytes().unwrap_or_else(|| distinct.into_values().fold(0, u64::saturating_add));
    Budget::compressed(bytes).spend(compressed)?;
    Ok(bytes)
}

fn describe(process: Process, name: Option<String>) -> (Entrypoint, Hints) {
    let mut entrypoint = Entrypoint::default();
    // An empty word is how a Dockerfile clears its base's entry point.
    entrypoint.program = process.entrypoint.filter(|words| *words != [""]).unwrap_or_default();
    entrypoint.arguments = process.cmd.unwrap_or_default();
    entrypoint.environment = process.env.unwrap_or_default();
    entrypoint.working_directory = process.working_dir.unwrap_or_default();
    let ports = process.exposed_ports.into_iter().flat_map(BTreeMap::into_keys);
    let mut tcp_ports =
        Vec::from_iter(ports.filter_map(|port| port.trim_end_matches("/tcp").parse::<u16>().ok()));
    tcp_ports.retain(|port| *port != 0);
    tcp_ports.sort_unstable();
    tcp_ports.dedup();
    let volumes = process.volumes.into_iter().flat_map(BTreeMap::into_keys).collect();
    let stop_signal = process.stop_signal.filter(|signal| !signal.is_empty());
    let health_check = process.healthcheck.and_then(|check| check.resolve(process.shell));
    (entrypoint, Hints { name, tcp_ports, volumes, stop_signal, health_check })
}

/// Hashes all that is read through it, unless its digest is not needed.
struct Hashing<R>(R, Option<Sha256>);

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.iter_mut().for_each(|hasher| hasher.update(&buffer[..length]));
        Ok(length)
    }
}

impl<R: Read> Hashing<R> {
    /// Reads the rest, and compares the digest.
    fn check(mut self, expected: Option<Hash>) -> io::Result<()> {
        io::copy(&mut self, &mut io::sink())?;
        self.1.map_or(Ok(()), |it| check_digest("it", Hash::from_bytes(it.finalize().into()), expected))
    }
}

impl Layer {
    /// The digest that the archive gives the layer as it is stored.
    pub fn stored_digest(&self) -> Option<Hash> {
        self.blob.digest
    }

    pub fn named(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("layer {}: {error}", self.number))
    }

    /// Gives the uncompressed layer to `apply`, and returns its size. That succeeds only if the digests are right.
    pub fn read(
        &self,
        archive: &Archive,
        unpacked: &Budget,
        apply: impl FnOnce(&mut dyn Read) -> io::Result<()>,
    ) -> io::Result<u64> {
        let left = unpacked.left();
        self.verify(archive, unpacked, apply).map_err(|error| self.named(&error))?;
        Ok(left - unpacked.left())
    }

    fn verify(
        &self,
        archive: &Archive,
        unpacked: &Budget,
        apply: impl FnOnce(&mut dyn Read) -> io::Result<()>,
    ) -> io::Result<()> {
        let digest = self.blob.digest.filter(|digest| *digest != self.diff_id);
        let mut stored = Hashing(self.blob.open(archive)?, digest.map(|_| Sha256::new()));
        let metered = Metered(decompress(&mut stored)?.0, |length: u64| unpacked.spend(length));
        let mut plain = Hashing(metered, Some(Sha256::new()));
        let applied = apply(&mut plain);
        // A limit or a path is refused at once. Other errors usually mean a damaged layer, which its digest names.
        if applied.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            return applied;
        }
        let checked = plain.check(Some(self.diff_id));
        stored.check(digest).and(checked).and(applied)
    }
}
