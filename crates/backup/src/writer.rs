//! Writes one backup. Nothing refers to its objects until the manifest is stored, so an interrupted run leaves no backup.

use std::collections::BTreeMap;
use std::io::{Error, Read, Result};

use orama_config::statement;
use orama_protocol::Redacted;
use orama_protocol::backup::{BackupKey, Part, Summary};
use orama_protocol::images::IMAGE_FORMAT;
use orama_protocol::statement::OwnerStatement;
use orama_wallet::owner::Owner;
use orama_wallet::{Address, SecretKey};
use zeroize::Zeroizing;

use crate::age::{self, Recipient, Tag};
use crate::manifest::{Manifest, PinIndex, VERSION};
use crate::pins::{self, Head, PINS_MAX, Pin};
use crate::reuse::{self, Reusable};
use crate::store::{ID_TIME, MANIFEST, Sink, backup_key, content_key, content_name, content_prefix};
use crate::{Digest, invalid, mac, notice};

/// What every gateway of a cluster derives from the cluster secret.
pub struct ClusterKeys {
    signer: SecretKey,
    content: Zeroizing<[u8; 32]>,
}

impl ClusterKeys {
    pub fn derive(cluster_secret: &Redacted) -> Result<Self> {
        let derived = |label: &[u8]| mac(cluster_secret.expose().as_bytes(), &[label]);
        let signer = SecretKey::from_bytes(&derived(b"orama backup signer 1")).map_err(Error::other)?;
        Ok(Self { signer, content: derived(b"orama backup content 1") })
    }

    pub fn signer(&self) -> Address {
        self.signer.public_key().address()
    }
}

/// Which side of a copy failed.
#[derive(Debug)]
pub enum PutError {
    /// The backup can go on without this object.
    Source(Error),
    Sink(Error),
}

/// Keeps the first error of a source, which the sink would report as its own.
struct Watched<R> {
    input: R,
    error: Option<Error>,
}

impl<R: Read> Read for Watched<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        self.input.read(into).map_err(|error| {
            let kind = error.kind();
            if kind != std::io::ErrorKind::Interrupted {
                self.error.get_or_insert(error);
            }
            kind.into()
        })
    }
}

/// Reads as the concatenation of its lines.
struct Joined<I> {
    lines: I,
    line: std::io::Cursor<Vec<u8>>,
}

fn joined<I: Iterator<Item = Result<Vec<u8>>>>(lines: I) -> Joined<I> {
    Joined { lines, line: Default::default() }
}

impl<I: Iterator<Item = Result<Vec<u8>>>> Read for Joined<I> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        if self.line.position() == self.line.get_ref().len() as u64 {
            self.line = std::io::Cursor::new(self.lines.next().transpose()?.unwrap_or_default());
        }
        self.line.read(into)
    }
}

/// The content of a `.refs` object.
pub(crate) fn name_lines<'a>(names: impl Iterator<Item = &'a u128> + Send) -> impl Read + Send {
    joined(names.map(|name| Ok(format!("{name:032x}\n").into())))
}

/// The content objects that one list of pins needs.
pub struct Content {
    key: Zeroizing<[u8; 32]>,
    /// Whether each is stored.
    objects: BTreeMap<u128, bool>,
    refs_sha256: String,
}

impl Content {
    /// False if it was added before.
    pub fn add(&mut self, pin: &Pin) -> Result<bool> {
        let new = self.objects.insert(pin.object_name(&self.key), false).is_none();
        if self.objects.len() > PINS_MAX {
            return Err(Error::other(format!("a backup holds at most {PINS_MAX} pins")));
        }
        Ok(new)
    }

    /// Whether the pin was added, and its content is not stored yet.
    pub fn lacks(&self, pin: &Pin) -> bool {
        self.objects.get(&pin.object_name(&self.key)) == Some(&false)
    }

    /// How many pins lack their content.
    pub fn missing(&self) -> usize {
        self.objects.values().filter(|stored| !**stored).count()
    }
}

pub struct Writer<'a> {
    sink: &'a dyn Sink,
    keys: &'a ClusterKeys,
    recipient: Recipient,
    cluster_id: String,
    manifest: Manifest,
    /// By the name of the part.
    reusable: BTreeMap<String, Reusable>,
}

impl<'a> Writer<'a> {
    /// `key` is the owner's statement of the [`BackupKey`], which the caller has verified.
    pub fn begin(
        sink: &'a dyn Sink,
        keys: &'a ClusterKeys,
        key: OwnerStatement,
        cluster_name: String,
        at: jiff::Timestamp,
    ) -> Result<Self> {
        let BackupKey { cluster_id, recipient, .. } = statement::body(&key).map_err(Error::other)?;
        let recipient = Recipient::parse(&recipient).ok_or_else(|| invalid("the backup key is malformed"))?;
        let id = format!("{}-{cluster_id:.8}-{:03}", at.strftime(ID_TIME), at.subsec_millisecond());
        let at = at.as_second();
        let (parts, pins, gaps) = Default::default();
        let manifest =
            Manifest { version: VERSION, id, cluster_name, at, key, successions: None, parts, pins, gaps };
        Ok(Self { sink, keys, recipient, cluster_id, manifest, reusable: BTreeMap::new() })
    }

    /// Stores the owner's successions in the manifest.
    pub fn with_successions(mut self, successions: Option<&str>) -> Self {
        self.manifest.successions = successions.map(str::to_owned);
        self
    }

    fn put(
        &self,
        key: &str,
        tag: Option<Tag<'_>>,
        input: impl Read + Send,
    ) -> std::result::Result<(), PutError> {
        let mut watched = Watched { input, error: None };
        let file = age::encrypt(self.recipient, tag, &mut watched);
        let stored = file.and_then(|mut file| self.sink.put(key, &mut file));
        stored.map_err(|error| watched.error.map_or(PutError::Sink(error), PutError::Source))
    }

    pub fn part(
        &mut self,
        name: &str,
        format: &str,
        data: impl Read + Send,
    ) -> std::result::Result<(), PutError> {
        let mut digest = Digest::new(data);
        self.put(&backup_key(&self.manifest.id, &format!("{name}.age")), None, &mut digest)?;
        self.manifest.parts.push(digest.part(name, format));
        Ok(())
    }

    /// Looks for the parts that [`Self::reuse`] may take. `is_fresh` gets each with the time of its export.
    pub fn find_reusable(&mut self, owner: &Owner, is_fresh: impl Fn(&Part, i64) -> bool) -> Result<()> {
        let Some(stored) = self.sink.stored() else { return Ok(()) };
        let key = statement::body(&self.manifest.key).map_err(Error::other)?;
        self.reusable = reuse::find(stored, (owner, &key), self.manifest.at, is_fresh)?;
        Ok(())
    }

    /// Takes a part from an earlier backup, if one was found. `format` is `None` if any will do.
    pub fn reuse(&mut self, name: &str, format: Option<&str>) -> bool {
        let fits = |found: &Reusable| format.is_none_or(|format| found.part.format == format);
        self.reusable.remove(name).filter(fits).map(|found| found.add_to(&mut self.manifest)).is_some()
    }

    /// By the name of each part so far that is not an image, when the backup that exported it began, in seconds since the epoch.
    pub fn part_times(&self) -> BTreeMap<String, i64> {
        let parts = self.manifest.parts.iter().filter(|part| part.format != IMAGE_FORMAT);
        parts.map(|part| (part.name.clone(), self.manifest.part_time(part))).collect()
    }

    /// How many parts are stored.
    pub fn parts(&self) -> usize {
        self.manifest.parts.len()
    }

    /// Records that something is missing. The text is not encrypted.
    pub fn gap(&mut self, what: String) {
        self.manifest.gaps.push(what);
    }

    /// The first step for a list of pins; add each pin to the result. A new backup key gives all objects new names.
    pub fn begin_pins(&self) -> Content {
        let key = mac(&*self.keys.content, &[self.recipient.to_string().as_bytes()]);
        Content { key, objects: BTreeMap::new(), refs_sha256: String::new() }
    }

    /// Stores the names of the objects, which protects them from pruning, and only then looks for those that exist.
    pub fn claim(&self, part: &str, content: &mut Content, reuse: bool) -> Result<()> {
        let mut names = Digest::new(name_lines(content.objects.keys()));
        self.sink.put(&backup_key(&self.manifest.id, &format!("{part}.refs")), &mut names)?;
        content.refs_sha256 = names.sha256();
        drop(names);
        let Some(stored) = self.sink.stored().filter(|_| reuse) else { return Ok(()) };
        stored.list(&content_prefix(&self.cluster_id), &mut |key| {
            if let Some(stored) = content_name(key).and_then(|name| content.objects.get_mut(&name)) {
                *stored = true;
            }
            Ok(())
        })
    }

    pub fn content(
        &self,
        content: &mut Content,
        pin: &Pin,
        data: impl Read + Send,
    ) -> std::result::Result<(), PutError> {
        let name = pin.object_name(&content.key);
        let key = content_key(&self.cluster_id, name);
        self.put(&key, Some(Tag { key: &content.key, name: &key }), data)?;
        content.objects.insert(name, true);
        Ok(())
    }

    /// Stores the list: the pins that were added to `content`, each once. Fails if an object is being pruned, or was.
    pub fn end_pins(
        &mut self,
        part: &str,
        content: Content,
        pins: impl Iterator<Item = Result<Pin>> + Send,
    ) -> std::result::Result<(), PutError> {
        let (count, without_content) = (content.objects.len(), content.missing());
        if let Some(stored) = self.sink.stored() {
            // Before the listing: a pruning whose notice is gone has done all its deleting.
            notice::check(stored, &self.cluster_id, |name| content.objects.contains_key(&name))
                .map_err(PutError::Sink)?;
            let mut found = 0;
            let mut tally = |key: &str| {
                found +=
                    usize::from(content_name(key).and_then(|name| content.objects.get(&name)) == Some(&true));
                Ok(())
            };
            stored.list(&content_prefix(&self.cluster_id), &mut tally).map_err(PutError::Sink)?;
            if found < count - without_content {
                return Err(PutError::Sink(Error::other(
                    "content was deleted from the bucket during the backup",
                )));
            }
        }
        let head = Head { content_key: Redacted::new(base16ct::lower::encode_string(&*content.key)) };
        let cluster_id = self.cluster_id.clone();
        let lines = pins.map(|pin| {
            let pin = pin?;
            let object =
                (!content.lacks(&pin)).then(|| content_key(&cluster_id, pin.object_name(&content.key)));
            Ok(pins::line(&Pin { object, ..pin }))
        });
        self.part(part, pins::FORMAT, joined([Ok(pins::line(&head))].into_iter().chain(lines)))?;
        let (count, without_content) = (count as u64, without_content as u64);
        self.manifest
            .pins
            .insert(part.into(), PinIndex { count, without_content, refs_sha256: content.refs_sha256 });
        Ok(())
    }

    pub fn finish(self) -> Result<Summary> {
        let signed = self.manifest.sign(&self.keys.signer);
        self.sink.put(&backup_key(&self.manifest.id, MANIFEST), &mut &signed[..])?;
        Ok(self.manifest.summary(&self.cluster_id))
    }
}
