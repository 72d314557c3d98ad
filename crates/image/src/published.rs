//! What `orama image build --from` starts with: a disk image or a release directory, verified before anything of it is parsed
//! further. A release is held to its signatures; a disk to its own root hash and to the manifest.json beside it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use orama_formats::pe;
use orama_release::make::{Content, Folder, content_of};
use orama_release::{Hash, Trust, os_release_value};
use orama_slots::Device as _;
use orama_slots::cmdline::{self, VERITY_BLOCK_BYTES};
use orama_slots::disk::PARTITION_NAMES;
use orama_slots::esp::Esp;
use serde_json::Value;

use super::customize::{Cause, Disk};
use super::disk::Format;
use super::{manifest, sbom};

/// Several times the largest real ones.
const UKI_LIMIT_BYTES: u32 = 128 << 20;
const JSON_LIMIT_BYTES: u64 = 16 << 20;

pub struct Published {
    pub content: Content,
    /// A release has no boot loader, and so no disk.
    pub disk: Option<(PathBuf, Format)>,
    pub sbom: Option<Value>,
    pub notes: Vec<String>,
}

impl Published {
    /// `trust` is given for a release directory, and only for one.
    pub fn open(path: &Path, trust: Option<&Trust>) -> Result<Self, Cause> {
        match (path.join("v1").is_dir(), trust) {
            (true, Some(trust)) => Self::release(&Folder::new(path), trust),
            (true, None) => {
                Err("it is a release directory; name the wallets that sign it with --signer".into())
            }
            (false, Some(_)) => Err("it is not a release directory, so --signer cannot verify it".into()),
            (false, None) if path.is_dir() => Self::disk(&disk_in(path)?.canonicalize()?),
            (false, None) => Self::disk(&path.canonicalize()?),
        }
    }

    /// A text section of the UKI.
    pub fn text(&self, section: &str) -> Result<&str, Cause> {
        Ok(str::from_utf8(section_of(self.content.uki(), section)?)?)
    }

    fn release(folder: &Folder, trust: &Trust) -> Result<Self, Cause> {
        trust.check_rules()?;
        let orama_release::make::Published { latest, manifest } = folder.judge(trust)?;
        let made = folder.content(&manifest)?;
        if Hash::of(made.uki()) != manifest.uki.sha256 || !made.has_root(&manifest.root) {
            return Err("its pieces are not those that were signed; download it again".into());
        }
        let sbom = folder.read_sbom(&latest)?.and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
        let is_unsigned = sbom.is_some() && folder.sbom_hash(&latest)?.is_none();
        let notes =
            is_unsigned.then(|| "the published SBOM is not signed, and the new one repeats it".to_owned());
        Ok(Self { content: made, disk: None, sbom, notes: Vec::from_iter(notes) })
    }

    fn disk(path: &Path) -> Result<Self, Cause> {
        let file = File::open(regular(path)?)?;
        let disk = Disk::open(&file)?;
        disk.check_length()?;
        let (boot, slot) = (disk.partition(PARTITION_NAMES[0])?, disk.partition(PARTITION_NAMES[1])?);
        let esp = Esp::open(&boot)?;
        let mut entries = esp.files()?;
        entries.retain(|entry| entry.name.ends_with(".efi"));
        let entry = match &entries[..] {
            [entry] if entry.name.ends_with("+3.efi") && entry.bytes <= UKI_LIMIT_BYTES => entry,
            _ => return Err("a machine has booted from it; use the image as it was published".into()),
        };
        let mut uki = vec![0; entry.bytes as usize];
        esp.read_at(entry, &mut uki, 0)?;
        let verity = cmdline::parse(str::from_utf8(section_of(&uki, ".cmdline")?)?)?;
        let bytes = (verity.data_blocks * VERITY_BLOCK_BYTES).min(slot.bytes()?);
        let mut root = vec![0; bytes.min(orama_release::make::SLOT_BYTES) as usize];
        slot.read_at(&mut root, 0)?;
        let (content, _) = content_of(root, &uki)
            .map_err(|_| "its root file system does not match its root hash; download it again")?;

        // Both files may be those of another image in the same folder.
        let version = os_release_value(str::from_utf8(section_of(&uki, ".osrel")?)?, "IMAGE_VERSION");
        let beside = |name: &str, pointer: &str| {
            json(&path.with_file_name(name))
                .filter(|it| it.pointer(pointer).and_then(Value::as_str) == version)
        };
        let mut notes = Vec::new();
        match beside(manifest::FILE, "/version") {
            Some(manifest) => {
                let (digest, listed) = (Hash::of(&uki).to_string(), manifest["artifacts"].as_array());
                if !listed.into_iter().flatten().any(|artifact| artifact["sha256"] == *digest) {
                    return Err("it is not the image that manifest.json describes; download it again".into());
                }
            }
            None => notes
                .push(format!("the kernel is not verified: no manifest.json is beside {}", path.display())),
        }
        let sbom = beside(sbom::FILE, "/metadata/component/version");
        Ok(Self { content, disk: Some((path.into(), disk.format())), sbom, notes })
    }
}

/// Opening a pipe would block.
fn regular(path: &Path) -> Result<&Path, Cause> {
    if path.is_file() { Ok(path) } else { Err("it is not a regular file".into()) }
}

pub fn section_of<'a>(uki: &'a [u8], name: &str) -> Result<&'a [u8], Cause> {
    let section = pe::sections(uki).into_iter().flatten().find(|section| section.name == name);
    section.and_then(|section| section.content(uki)).ok_or_else(|| format!("its UKI has no {name}").into())
}

/// The only raw image in a folder, else the only qcow2 one.
fn disk_in(folder: &Path) -> Result<PathBuf, Cause> {
    let paths: Vec<PathBuf> = fs::read_dir(folder)?.flatten().map(|entry| entry.path()).collect();
    for format in [Format::Raw, Format::Qcow2] {
        match Vec::from_iter(paths.iter().filter(|path| Format::of_name(path) == Some(format)))[..] {
            [] => {}
            [path] => return Ok(path.clone()),
            _ => return Err("it has several disk images; name one".into()),
        }
    }
    Err("it has neither a disk image nor a signed release".into())
}

fn json(path: &Path) -> Option<Value> {
    serde_json::from_str(&orama_files::read_text(regular(path).ok()?, JSON_LIMIT_BYTES).ok()?).ok()
}
