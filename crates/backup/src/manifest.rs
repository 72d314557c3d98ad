//! The manifest, and reading a backup through it. The owner signs the backup key, which names the cluster's signer;
//! the signer signs the manifest, which holds the hash of each part; a list of pins holds the key that tags content.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read, Result};

use orama_config::statement;
use orama_protocol::backup::{BackupKey, BackupList, Part, Summary, split_part};
use orama_protocol::statement::OwnerStatement;
use orama_wallet::owner::{Owner, SEPARATOR};
use orama_wallet::{Address, SecretKey, Signature};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use zeroize::Zeroizing;

use crate::age::{self, Identity, Tag};
use crate::pins::{Lines, PINS_MAX, Pin};
use crate::store::{BACKUPS, MANIFEST, Source, backup_key, parse_name, split_backup_key};
use crate::{Checked, Digest, context, invalid};

pub(crate) const VERSION: u32 = 1;
const TITLE: &str = "OramaOS backup 1\n";
const MANIFEST_LIMIT_BYTES: u64 = 256 * 1024;
/// Most backups under one prefix: over a year of hourly ones.
const BACKUPS_MAX: usize = 10_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub version: u32,
    pub id: String,
    pub cluster_name: String,
    /// Seconds since the epoch.
    pub at: i64,
    /// Of kind `backup-key`.
    pub key: OwnerStatement,
    /// How the owner had changed by then, for a reader that has no cluster to ask.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
    pub parts: Vec<Part>,
    /// By the name of each part that is a list of pins.
    pub pins: BTreeMap<String, PinIndex>,
    /// What is missing, and where each reused part is stored; [`Summary::gaps`] has only the former. The manifest is not
    /// encrypted, so these name no data.
    pub gaps: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PinIndex {
    pub count: u64,
    pub without_content: u64,
    /// Of the file `PART.refs`.
    pub refs_sha256: String,
}

#[derive(Serialize, Deserialize)]
struct Signed {
    manifest: Box<RawValue>,
    signature: String,
}

/// Whether this can be a service's name, and so part of a key and of a file name.
pub fn is_part_name(name: &str) -> bool {
    (1..=32).contains(&name.len())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

impl Manifest {
    pub(crate) fn sign(&self, signer: &SecretKey) -> Vec<u8> {
        let manifest = serde_json::value::to_raw_value(self).expect("a manifest is JSON");
        let signature = signer.sign(&format!("{TITLE}{manifest}")).to_string();
        crate::pins::line(&Signed { manifest, signature })
    }

    pub(crate) fn summary(&self, cluster_id: &str) -> Summary {
        Summary {
            id: self.id.clone(),
            cluster_id: cluster_id.into(),
            cluster_name: self.cluster_name.clone(),
            at: jiff::Timestamp::from_second(self.at).unwrap_or_default().to_string(),
            parts: self.parts.iter().map(|part| (part.name.clone(), part.bytes)).collect(),
            pins: self.pins.values().map(|index| index.count).sum(),
            pins_without_content: self.pins.values().map(|index| index.without_content).sum(),
            gaps: self.missing().cloned().collect(),
        }
    }
}

/// A backup whose manifest leads back to the owner.
#[derive(Clone, Debug)]
pub struct Backup {
    pub manifest: Manifest,
    pub key: BackupKey,
}

impl Backup {
    /// `owner` may be one wallet that is or was part of the cluster's owner. The key counts if any owner, current or
    /// former, signed it.
    pub fn read(source: &dyn Source, id: &str, owner: impl Into<Owner>) -> Result<Self> {
        let owner: Owner = owner.into();
        let mut bytes = Vec::new();
        source.open(&backup_key(id, MANIFEST))?.take(MANIFEST_LIMIT_BYTES).read_to_end(&mut bytes)?;
        let damaged = |_| invalid("its manifest is damaged or truncated");
        let signed: Signed = serde_json::from_slice(&bytes).map_err(damaged)?;
        let manifest: Manifest = serde_json::from_str(signed.manifest.get()).map_err(damaged)?;
        let (key_text, signature) = (manifest.key.text(), manifest.key.signatures.join(SEPARATOR));
        let has_signed = |owner: &Owner| owner.verify_ever(&key_text, &signature).is_ok();
        let own = || Owner::of(owner.founder(), manifest.successions.as_deref());
        if !has_signed(&owner) && !own().is_ok_and(|own| has_signed(&own)) {
            return Err(invalid(format!("its key is not signed by the wallet {owner}")));
        }
        let key: BackupKey = statement::body(&manifest.key).map_err(|error| invalid(error.to_string()))?;
        let text = format!("{TITLE}{}", signed.manifest);
        let signer = signed.signature.parse::<Signature>().ok().zip(key.signer.parse::<Address>().ok());
        if signer.is_none_or(|(signature, signer)| signature.verify(&text, &signer).is_err()) {
            return Err(invalid("its manifest was changed, or the cluster did not sign it"));
        }
        if manifest.version != VERSION {
            return Err(invalid(format!("its format {} needs a newer release", manifest.version)));
        }
        if manifest.id != id || !manifest.parts.iter().all(|part| is_part_name(split_part(&part.name).0)) {
            return Err(invalid("its manifest belongs to another backup"));
        }
        Ok(Self { manifest, key })
    }

    pub fn summary(&self) -> Summary {
        self.manifest.summary(&self.key.cluster_id)
    }

    /// The plaintext. Use none of it until it has been read to its end: only then is its hash known.
    pub fn open_part<'a>(
        &self,
        source: &'a dyn Source,
        identity: &Identity,
        part: &Part,
    ) -> Result<impl Read + use<'a>> {
        let file =
            source.open(&backup_key(self.manifest.folder_of(&part.name), &format!("{}.age", part.name)))?;
        Ok(Checked::new(age::decrypt(identity, None, file)?, part))
    }

    /// Calls `each` for every pin of a verified list, with its content if the backup has it.
    pub fn for_each_pin<E: From<std::io::Error>>(
        &self,
        source: &dyn Source,
        identity: &Identity,
        list: &[u8],
        mut each: impl FnMut(&Pin, Option<&mut dyn Read>) -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        let mut lines = Lines::new(list);
        let key: Zeroizing<[u8; 32]> = lines.head()?.key()?;
        while let Some(pin) = lines.read::<Pin>()? {
            let Some(name) = &pin.object else {
                each(&pin, None)?;
                continue;
            };
            let file = source.open(name);
            let content = file.and_then(|file| age::decrypt(identity, Some(Tag { key: &key, name }), file));
            each(&pin, Some(&mut content.map_err(context(format!("the content of {}", pin.cid)))?))?;
        }
        Ok(())
    }

    /// Calls `each` with the name of every content object that it needs. Fails afterwards if the list was changed.
    pub fn for_each_reference(&self, source: &dyn Source, each: &mut dyn FnMut(u128)) -> Result<()> {
        for (part, index) in &self.manifest.pins {
            let id = self.manifest.folder_of(part);
            if read_names(source, &backup_key(id, &format!("{part}.refs")), each)? != index.refs_sha256 {
                return Err(invalid(format!("{part}.refs of backup {id} was changed")));
            }
        }
        Ok(())
    }
}

/// Returns the file's SHA-256.
pub(crate) fn read_names(source: &dyn Source, key: &str, each: &mut dyn FnMut(u128)) -> Result<String> {
    let mut input = Digest::new(source.open(key)?.take(33 * PINS_MAX as u64));
    let mut line = [0; 33];
    while crate::fill(&mut input, &mut line)? == line.len() {
        str::from_utf8(&line[..32]).ok().and_then(parse_name).into_iter().for_each(&mut *each);
    }
    Ok(input.sha256())
}

/// What a source holds.
#[derive(Default)]
pub struct Catalog {
    /// File names, by backup id.
    pub(crate) folders: BTreeMap<String, BTreeSet<String>>,
}

impl Catalog {
    pub fn read(source: &dyn Source) -> Result<Self> {
        let (mut catalog, mut files) = (Self::default(), 0);
        source.list(BACKUPS, &mut |key| {
            if let Some((id, file)) = split_backup_key(key).filter(|(_, file)| file.len() <= 64) {
                catalog.folders.entry(id.into()).or_default().insert(file.into());
                files += 1;
            }
            if catalog.folders.len() > BACKUPS_MAX || files > 10 * BACKUPS_MAX {
                return Err(std::io::Error::other(format!(
                    "it holds over {BACKUPS_MAX} backups; prune them, or delete the oldest under {BACKUPS}"
                )));
            }
            Ok(())
        })?;
        Ok(catalog)
    }

    /// Of the backups that have a manifest, oldest first.
    pub fn ids(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.folders.iter().filter(|(_, files)| files.contains(MANIFEST)).map(|(id, _)| id.as_str())
    }

    /// Reads every manifest.
    pub fn list(&self, source: &dyn Source, owner: impl Into<Owner>) -> Result<BackupList> {
        let (owner, mut list): (Owner, _) = (owner.into(), BackupList::default());
        for id in self.ids() {
            match Backup::read(source, id, &owner) {
                Ok(backup) => list.backups.push(backup.summary()),
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    list.rejected.insert(id.into(), error.to_string());
                }
                // Pruned since the listing.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(list)
    }
}
