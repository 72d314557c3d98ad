//! Pins and their content on one node, through the APIs of ipfs-cluster and kubo.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Read, Result};

use orama_backup::pins::{Lines, Pin};
use serde::Deserialize;
use serde_json::Value;

use super::anchor::{self, Anchor};
use super::{Body, Endpoint, LONG_PATIENCE};

/// The name of a kubo pin that keeps staged content from garbage collection until the cluster pins it.
pub const STAGED: &str = "orama-restore";
/// `StorageGCWatermark` in kubo's profile.
const WATERMARK_PERCENT: u64 = 65;
/// A direct pin's block is buffered up to this size. kubo makes blocks of over 2 MiB only when forced to.
const BLOCK_LIMIT_BYTES: u64 = 4 << 20;

pub struct Peer {
    pub cluster: Endpoint,
    pub kubo: Endpoint,
}

#[derive(Deserialize)]
struct ClusterPin {
    cid: String,
    name: String,
    mode: String,
    replication_factor_min: i64,
    replication_factor_max: i64,
    /// Year 1 if it never expires.
    expire_at: String,
    metadata: Option<BTreeMap<String, String>>,
    allocations: Option<Vec<String>>,
}

impl From<ClusterPin> for Pin {
    fn from(pin: ClusterPin) -> Self {
        Self {
            cid: pin.cid,
            direct: pin.mode == "direct",
            name: pin.name,
            replication_min: pin.replication_factor_min,
            replication_max: pin.replication_factor_max,
            expire_at: Some(pin.expire_at).filter(|at| !at.starts_with("0001-") && !at.starts_with("1970-")),
            metadata: pin.metadata.unwrap_or_default(),
            object: None,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct LocalPin {
    cid: String,
    #[serde(default)]
    name: String,
}

fn url<K: AsRef<str>>(path: &str, query: impl IntoIterator<Item = (K, String)>) -> String {
    format!("{path}?{}", url::form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish())
}

/// CIDs go into paths, and they come from nodes and backups.
fn cid_of(pin: &Pin) -> Result<&str> {
    let valid =
        (1..=4096).contains(&pin.cid.len()) && pin.cid.bytes().all(|byte| byte.is_ascii_alphanumeric());
    valid.then_some(&*pin.cid).ok_or_else(|| Error::new(ErrorKind::InvalidInput, "a CID is malformed"))
}

impl Peer {
    fn rpc(&self, command: &str, pin: &Pin, options: &str) -> Result<Body> {
        let path = format!("/api/v0/{command}?offline=true&arg={}{options}", cid_of(pin)?);
        self.kubo.with_patience(LONG_PATIENCE).call("POST", &path)?.body()
    }

    fn rpc_text(&self, command: &str, pin: &Pin, options: &str) -> Result<String> {
        std::io::read_to_string(self.rpc(command, pin, options)?.take(1 << 20))
    }

    /// Its id in ipfs-cluster.
    pub fn id(&self) -> Result<String> {
        let answer: Value = self.cluster.call("GET", "/id")?.json()?;
        answer["id"].as_str().map(str::to_owned).ok_or_else(|| Error::other("ipfs-cluster reports no id"))
    }

    pub fn cluster_pins(&self, each: &mut dyn FnMut(Pin) -> Result<()>) -> Result<()> {
        let mut lines = Lines::new(self.cluster.call("GET", "/allocations?filter=pin")?.body()?);
        while let Some(pin) = lines.read::<ClusterPin>()? {
            each(pin.into())?;
        }
        Ok(())
    }

    /// What this node's kubo has pinned, for the cluster or for a client of its own.
    pub fn local_pins(&self, each: &mut dyn FnMut(Pin) -> Result<()>) -> Result<()> {
        // In this order, as a direct pin can become recursive in between.
        for (mode, direct) in [("direct", true), ("recursive", false)] {
            let path = format!("/api/v0/pin/ls?stream=true&names=true&type={mode}");
            let mut lines = Lines::new(self.kubo.call("POST", &path)?.body()?);
            while let Some(LocalPin { cid, name }) = lines.read()? {
                let name = if cid.starts_with(anchor::PREFIX) { STAGED.into() } else { name };
                each(Pin { cid, direct, name, ..Pin::default() })?;
            }
        }
        Ok(())
    }

    /// The bytes that kubo uses, and those that it may use.
    pub(crate) fn usage(&self) -> Result<(u64, u64)> {
        let stat: Value = self.kubo.call("POST", "/api/v0/repo/stat?size-only=true")?.json()?;
        stat["RepoSize"]
            .as_u64()
            .zip(stat["StorageMax"].as_u64())
            .ok_or_else(|| Error::other("kubo reports no size"))
    }

    /// Collects garbage now if kubo would at its next round, and returns whether it did.
    pub(crate) fn collect_if_due(&self) -> Result<bool> {
        let (used, limit) = self.usage()?;
        if used <= limit / 100 * WATERMARK_PERCENT { Ok(false) } else { self.collect().map(|()| true) }
    }

    fn collect(&self) -> Result<()> {
        self.kubo.with_patience(LONG_PATIENCE).call("POST", "/api/v0/repo/gc?silent=true")?.text().map(drop)
    }

    /// A CAR file, or the block of a direct pin. kubo checks the hash of each block of a CAR file as it sends it.
    pub fn export(&self, pin: &Pin) -> Result<Body> {
        let command = if pin.direct { "block/get" } else { "dag/export" };
        self.kubo.call("POST", &format!("/api/v0/{command}?offline=true&arg={}", cid_of(pin)?))?.body()
    }

    /// The peers that should hold the pin, none meaning all. None if the cluster has no such pin.
    pub fn allocations(&self, pin: &Pin) -> Result<Option<Vec<String>>> {
        Ok(self.cluster_pin(pin)?.map(|found| found.allocations.unwrap_or_default()))
    }

    fn cluster_pin(&self, pin: &Pin) -> Result<Option<ClusterPin>> {
        match self.cluster.call("GET", &format!("/allocations/{}", cid_of(pin)?))?.json() {
            Ok(found) => Ok(Some(found)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn has_local_pin(&self, pin: &Pin, mode: &str) -> Result<bool> {
        match self.rpc_text("pin/ls", pin, &format!("&type={mode}")) {
            Err(error) if error.to_string().contains("is not pinned") => Ok(false),
            listed => listed.map(|_| true),
        }
    }

    fn format_cid(&self, pin: &Pin, options: &str) -> Result<String> {
        let answer: Value = serde_json::from_str(&self.rpc_text("cid/format", pin, options)?)?;
        let formatted = answer["Formatted"].as_str().filter(|text| !text.is_empty());
        formatted.map(str::to_owned).ok_or_else(|| Error::other("a CID is malformed"))
    }

    /// Returns the pinned anchor that keeps the content from garbage collection.
    fn import(&self, pin: &Pin, content: &mut dyn Read) -> Result<Pin> {
        // kubo stores blocks by their hash alone, and does not follow the links of a raw one.
        let codec = if pin.direct { "&mc=raw" } else { "" };
        let hex = self.format_cid(pin, &format!("&f=%25S&v=1&b=base16{codec}"))?;
        let target = base16ct::lower::decode_vec(&hex).map_err(|_| Error::other("a CID is malformed"))?;
        let (Anchor { cid, mut car }, mut block, mut interim) = (Anchor::new(&target)?, Vec::new(), None);
        if !pin.direct {
            anchor::skip_header(content)?;
        } else if (content.take(BLOCK_LIMIT_BYTES).read_to_end(&mut block)? as u64) < BLOCK_LIMIT_BYTES {
            car.extend(anchor::section(&[&target, &block]));
        } else {
            let raw = Pin { cid: format!("f{hex}"), ..Pin::default() };
            interim = self.put_block(raw, &mut block.chain(&mut *content))?;
        }
        let answer = self.upload("/api/v0/dag/import?pin-roots=true", &mut car.chain(content));
        interim.map(|raw| self.rpc_text("pin/rm", &raw, "")).transpose()?;
        let answer = answer?;
        match serde_json::from_str::<Value>(&answer)?["Root"]["PinErrorMsg"].as_str() {
            Some("") => Ok(Pin { cid, ..Pin::default() }),
            _ => Err(Error::other(format!("cannot pin it: {:.500}", answer.replace(char::is_control, " ")))),
        }
    }

    /// Stores and pins a block in one step. Returns the pin, unless a client has it already.
    fn put_block(&self, raw: Pin, block: &mut dyn Read) -> Result<Option<Pin>> {
        let is_ours = !self.has_local_pin(&raw, "recursive")? && !self.has_local_pin(&raw, "direct")?;
        let format = self.format_cid(&raw, "&f=%25h+%25L")?;
        let (hash, length) = format.split_once(' ').unwrap_or_default();
        let options = [("mhtype", hash.into()), ("mhlen", length.into()), ("pin", is_ours.to_string())];
        self.upload(&url("/api/v0/block/put", options), block).map(|_| is_ours.then_some(raw))
    }

    fn upload(&self, path: &str, content: &mut dyn Read) -> Result<String> {
        let boundary = crate::token::generate().map_err(Error::other)?.expose()[..48].to_owned();
        let head = format!(
            "--{boundary}\r\nContent-Disposition: form-data; name=\"file\"; filename=\"content\"\r\n\
             Content-Type: application/octet-stream\r\n\r\n"
        );
        let tail = format!("\r\n--{boundary}--\r\n");
        let (path, kind) =
            (format!("{path}&allow-big-block=true"), format!("multipart/form-data; boundary={boundary}"));
        // kubo reads nothing until a running collection has ended.
        let kubo = self.kubo.with_patience(LONG_PATIENCE);
        kubo.post(&path, &kind, &mut head.as_bytes().chain(content).chain(tail.as_bytes()))?.text()
    }

    /// Imports the content, pins it on this node, and reads it back.
    pub fn stage(&self, pin: &Pin, content: &mut dyn Read) -> Result<()> {
        let anchor = self.import(pin, content).map_err(|error| {
            let is_full =
                ["no space left", "quota exceeded"].iter().any(|cause| error.to_string().contains(cause));
            if !is_full || self.collect().is_err() {
                return error;
            }
            let node = self.kubo.address.ip();
            let next = "repeat the restore, or raise the quota";
            Error::other(format!("ipfs on {node} ran out of space and has collected its garbage; {next}"))
        })?;
        let (recursive, direct) = (self.has_local_pin(pin, "recursive")?, self.has_local_pin(pin, "direct")?);
        if !(recursive || direct && pin.direct) {
            // A pin that replaces a client's must not be removed as staged.
            let name = if direct { "" } else { STAGED };
            self.rpc_text("pin/add", pin, &format!("&recursive={}&name={name}", !pin.direct))?;
        }
        self.rpc_text("pin/rm", &anchor, "")?;
        std::io::copy(&mut self.export(pin)?, &mut std::io::sink()).map(drop)
    }

    /// Pins staged content in the cluster, with the peer `holder` among its holders. An existing pin keeps its options.
    pub fn pin(&self, pin: &Pin, holder: &str, peers: usize) -> Result<()> {
        let path = format!("/pins/{}", cid_of(pin)?);
        let mut pin = pin.clone();
        if let Some(mut existing) = self.cluster_pin(&pin)? {
            let (holders, existing) = (existing.allocations.take().unwrap_or_default(), Pin::from(existing));
            if holders.is_empty() || holders.iter().any(|id| id == holder) || existing.direct != pin.direct {
                return self.cluster.call("POST", &format!("{path}/recover?local=true"))?.text().map(drop);
            }
            // None of its holders answers, and ipfs-cluster replaces them only when it is pinned again.
            pin = Pin { cid: pin.cid, ..existing };
        }
        let mut options = vec![
            ("name".to_owned(), pin.name.clone()),
            ("mode".into(), if pin.direct { "direct" } else { "recursive" }.into()),
            ("user-allocations".into(), holder.into()),
            // A smaller cluster would refuse the pin.
            ("replication-min".into(), pin.replication_min.min(peers as i64).to_string()),
            ("replication-max".into(), pin.replication_max.to_string()),
        ];
        options.extend(pin.expire_at.clone().map(|at| ("expire-at".into(), at)));
        options.extend(pin.metadata.iter().map(|(key, value)| (format!("meta-{key}"), value.clone())));
        // The route for a CID makes every pin recursive; the one for a path obeys the mode.
        let path = if pin.direct { format!("/pins/ipfs/{}", pin.cid) } else { path };
        self.cluster.call("POST", &url(&path, options))?.text().map(drop)
    }

    /// Whether ipfs-cluster reports it as pinned here or, failing that, anywhere.
    pub fn is_pinned(&self, pin: &Pin) -> Result<bool> {
        for local in [true, false] {
            let status: Value =
                self.cluster.call("GET", &format!("/pins/{}?local={local}", cid_of(pin)?))?.json()?;
            if status["peer_map"]
                .as_object()
                .into_iter()
                .flatten()
                .any(|(_, peer)| peer["status"] == "pinned")
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes a staged pin, unless the cluster has taken it over.
    pub fn discard(&self, pin: &Pin) -> Result<()> {
        match self.allocations(pin)? {
            Some(_) => Ok(()),
            None => self.rpc_text("pin/rm", pin, "").map(drop),
        }
    }
}
