//! Restores pins. Content is staged on one node each, under a local pin; the switch adds it to the cluster's pins.
//! Pins that were made after the backup stay.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{Error, Read, Result};
use std::time::Duration;

use orama_backup::pins::{Lines, PINS_MAX, Pin};
use orama_backup::{Digest, context};
use sha2::{Digest as _, Sha256};

use super::job::{Job, Spool};
use crate::clients::backup::ipfs::{Peer, STAGED};

/// For ipfs-cluster to report one pin whose content is already there.
const PIN_LIMIT: Duration = Duration::from_secs(120);
const POLL_EVERY: Duration = Duration::from_millis(200);

struct Holder {
    peer: Peer,
    id: String,
    free_bytes: u64,
    /// Garbage collection has run during this restore.
    collected: bool,
}

pub struct StagedPins {
    holders: Vec<Holder>,
    /// The pins that have content and have not expired.
    list: Spool,
    /// For each of them, the index of the holder once its content is staged.
    places: BTreeMap<[u8; 16], Option<u16>>,
    left_out: usize,
}

fn digest(pin: &Pin) -> [u8; 16] {
    let hash = Sha256::new_with_prefix([u8::from(pin.direct)]).chain_update(&pin.cid).finalize();
    hash[..16].try_into().expect("16 bytes")
}

impl StagedPins {
    pub fn new(job: &Job, peers: Vec<Peer>, list: impl Read) -> Result<Self> {
        let holder = |peer: Peer| {
            let (used, limit) = peer.usage().ok()?;
            Some(Holder {
                id: peer.id().ok()?,
                peer,
                free_bytes: limit.saturating_sub(used),
                collected: false,
            })
        };
        let holders: Vec<_> = peers.into_iter().filter_map(holder).collect();
        if holders.is_empty() {
            return Err(Error::other("it does not answer on any node"));
        }
        let mut staged = Self { holders, list: Spool::new(job)?, places: BTreeMap::new(), left_out: 0 };
        let mut lines = Lines::new(list);
        lines.head()?;
        while let Some(pin) = lines.read::<Pin>()? {
            if pin.object.is_none() || has_expired(&pin) {
                staged.left_out += 1;
            } else if staged.places.len() < PINS_MAX {
                staged.places.insert(digest(&pin), None);
                staged.list.push(&pin)?;
            } else {
                return Err(Error::other(format!("it has over {PINS_MAX} pins")));
            }
        }
        Ok(staged)
    }

    /// On a node that should have it already, or else on the one with most room.
    pub fn stage(&mut self, pin: &Pin, content: &mut dyn Read) -> Result<()> {
        let Some(place) = self.places.get_mut(&digest(pin)) else {
            // It has expired, or the owner did not sign it.
            return std::io::copy(content, &mut std::io::sink()).map(drop);
        };
        let allocated = self.holders[0].peer.allocations(pin)?.unwrap_or_default();
        let holders = self.holders.iter_mut().enumerate();
        let chosen =
            holders.min_by_key(|(_, holder)| (!allocated.contains(&holder.id), Reverse(holder.free_bytes)));
        let (index, holder) = chosen.expect("there is a holder");
        // No collection can make room during an import. One that fails may need the blocks that this restore brings.
        holder.collected = holder.collected || holder.peer.collect_if_due().unwrap_or(true);
        let mut content = Digest::new(content);
        holder.peer.stage(pin, &mut content).map_err(context(&pin.cid))?;
        holder.free_bytes = holder.free_bytes.saturating_sub(content.size());
        *place = Some(index as u16);
        Ok(())
    }

    pub fn missing(&self) -> usize {
        self.places.values().filter(|place| place.is_none()).count()
    }

    pub fn switch(&mut self, job: &Job) -> Result<String> {
        let peers = self.holders.len();
        self.for_each(job, "pinned", |holder, pin| holder.peer.pin(pin, &holder.id, peers))?;
        self.for_each(job, "verified", |holder, pin| {
            let began = orama_runtime::now();
            while !holder.peer.is_pinned(pin)? {
                job.check()?;
                if orama_runtime::elapsed(began) > PIN_LIMIT {
                    return Err(Error::other("no node reports it as pinned"));
                }
                std::thread::sleep(POLL_EVERY);
            }
            Ok(())
        })?;
        let restored = format!("{} pins, each read back and pinned", self.places.len());
        Ok(match self.left_out {
            0 => restored,
            count => format!("{restored}; {count} had expired or had no content"),
        })
    }

    fn for_each(&mut self, job: &Job, done: &str, each: impl Fn(&Holder, &Pin) -> Result<()>) -> Result<()> {
        let mut said = orama_runtime::now();
        for (count, pin) in self.list.pins()?.enumerate() {
            let pin = job.check().and(pin)?;
            job.say_sometimes(&mut said, || format!("{count} of {} pins {done}", self.places.len()));
            let index = self.places[&digest(&pin)].ok_or_else(|| Error::other("a pin is not staged"))?;
            if !has_expired(&pin) {
                each(&self.holders[usize::from(index)], &pin).map_err(context(&pin.cid))?;
            }
        }
        Ok(())
    }
}

fn has_expired(pin: &Pin) -> bool {
    let at = pin.expire_at.as_deref().and_then(|at| at.parse::<jiff::Timestamp>().ok());
    at.is_some_and(|at| at.as_second() <= crate::clock::now() + 1)
}

/// Removes the staged pins of any earlier restore from this node.
pub fn discard(job: &Job, peer: &Peer) -> Result<()> {
    let mut staged = Spool::new(job)?;
    peer.local_pins(&mut |pin| if pin.name == STAGED { staged.push(&pin) } else { Ok(()) })?;
    staged.pins()?.try_for_each(|pin| peer.discard(&job.check().and(pin)?))
}
