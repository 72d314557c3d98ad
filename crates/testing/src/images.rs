//! Writes container images for tests, as OCI archives.

use std::path::Path;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
pub use tar::EntryType;

/// One uncompressed layer.
pub struct Layer {
    builder: tar::Builder<Vec<u8>>,
    time: u64,
}

impl Layer {
    /// Its entries get this time, in seconds since 1970.
    pub fn at(time: u64) -> Self {
        Self { builder: tar::Builder::new(Vec::new()), time }
    }

    /// Adds any entry, without checking its path. For a link, `content` is the target.
    pub fn entry(mut self, kind: EntryType, path: &str, mode: u32, content: &[u8]) -> Self {
        let (mut header, is_link) = (tar::Header::new_gnu(), kind.is_symlink() || kind.is_hard_link());
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name_literal(if is_link { content } else { b"" }).unwrap();
        let content = if is_link { b"" } else { content };
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time);
        header.set_size(content.len() as u64);
        header.set_cksum();
        self.builder.append(&header, content).unwrap();
        self
    }

    pub fn file(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, path, 0o644, content.as_ref())
    }

    pub fn program(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, path, 0o755, content.as_ref())
    }

    pub fn folder(self, path: &str) -> Self {
        self.entry(EntryType::Directory, path, 0o755, b"")
    }

    pub fn link(self, path: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, path, 0o777, target.as_bytes())
    }

    /// Adds all that the folder has, with its own times.
    pub fn tree(mut self, folder: &Path) -> Self {
        self.builder.follow_symlinks(false);
        self.builder.sparse(false);
        self.builder.append_dir_all(".", folder).unwrap();
        self
    }

    pub fn finish(self) -> Vec<u8> {
        self.builder.into_inner().unwrap()
    }
}

pub fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().fold("sha256:".to_owned(), |text, byte| text + &format!("{byte:02x}"))
}

/// Returns an archive whose image has the name `test`. `config` has the keys `Cmd`, `Env` and so on.
pub fn archive(config: &Value, layers: &[Vec<u8>]) -> Vec<u8> {
    archive_for("amd64", config, layers)
}

pub fn archive_for(architecture: &str, config: &Value, layers: &[Vec<u8>]) -> Vec<u8> {
    let describe = |kind: &str, bytes: &[u8]| json!({ "mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest(bytes), "size": bytes.len() });
    let rootfs = json!({ "type": "layers", "diff_ids": Vec::from_iter(layers.iter().map(|it| digest(it))) });
    let config = json!({ "architecture": architecture, "os": "linux", "config": config, "rootfs": rootfs })
        .to_string();
    let manifest = json!({
        "schemaVersion": 2,
        "config": describe("config.v1+json", config.as_bytes()),
        "layers": Vec::from_iter(layers.iter().map(|it| describe("layer.v1.tar", it))),
    })
    .to_string();
    let mut named = describe("manifest.v1+json", manifest.as_bytes());
    named["annotations"] = json!({ "org.opencontainers.image.ref.name": "test" });
    let blobs = layers.iter().map(Vec::as_slice).chain([config.as_bytes(), manifest.as_bytes()]);
    blobs
        .fold(Layer::at(0).folder("blobs").folder("blobs/sha256"), |archive, blob| {
            archive.file(&format!("blobs/{}", digest(blob).replace(':', "/")), blob)
        })
        .file("index.json", json!({ "schemaVersion": 2, "manifests": [named] }).to_string())
        .file("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)
        .finish()
}

/// Returns bytes that cannot be compressed, and that only the seed decides.
pub fn noise(seed: u64, length: usize) -> Vec<u8> {
    let blocks = (0_u64..).flat_map(|block| Sha256::digest([seed, block].map(u64::to_le_bytes).concat()));
    blocks.take(length).collect()
}
