//! What is asked of guardians for the machine of a key's life. Every question ends within the client's time limit,
//! so every action is answered.

use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use orama_keyshare::collector::{Collector, Failure};
use orama_keyshare::lifecycle::{Answer, Custody, Guardian};
use orama_keyshare::{Holder, VolumeKey, digest, secret_name};
use orama_protocol::guardian::{Presence, SecretEntry};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::shares::{Encoded, GuardianClient, Identities, Listing, ask_all};

/// Guardians asked at a time: each has up to two connections open, and a split has at most 255 guardians.
const PARALLEL: usize = 32;
/// Most secrets that one sweep deletes at our guardian; the next sweep goes on. With the list, that takes 51
/// of the 120 requests that a guardian allows in a minute.
const SWEPT_MAX: usize = 16;
/// An operation at upstream's guardian takes six requests instead of three, so this sweep takes 54.
const SWEPT_UPSTREAM_MAX: usize = SWEPT_MAX / 2;
// Pruning must delete generations as fast as a boot loop makes them.
const _: () = assert!(SWEPT_UPSTREAM_MAX as u64 >= super::PRUNE_EVERY);
/// With more guardians, the heartbeats of one round could wait into the next, and use up the turns.
const PATIENT_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Asker {
    /// For heartbeats, and for a reshare and what belongs to it.
    client: GuardianClient,
    /// For what is repeated soon anyway, and must not use up the turns.
    quick: GuardianClient,
    turns: Rc<Semaphore>,
    volume: [u8; 16],
}

impl Asker {
    pub fn new(client: GuardianClient, volume: [u8; 16]) -> Self {
        Self { client: client.patient(), quick: client, turns: Rc::new(Semaphore::new(PARALLEL)), volume }
    }

    /// The key from the holders of the current split, not yet tested; ends at the first moment when there are enough
    /// good shares.
    pub async fn gather(&self, mut collector: Collector) -> Option<VolumeKey> {
        let name = secret_name(self.volume, collector.set().generation());
        let open = collector.ask_again();
        let mut asks = ask_all(&self.client, &name, &collector, &open);
        while let Some((index, answer)) = asks.next().await {
            if let Err(error) = collector.answer(index, answer) {
                tracing::error!("answer of an unknown guardian: {error}");
            }
            if let Some(key) = collector.key() {
                return key.inspect_err(|error| tracing::error!("cannot combine the shares: {error}")).ok();
            }
        }
        tracing::warn!("cannot reconstruct the volume key for a reshare: {}", collector.describe());
        None
    }

    /// Asks every holder, and waits for all of them.
    pub async fn hear_all(&self, collector: &mut Collector) {
        let name = secret_name(self.volume, collector.set().generation());
        let open = collector.ask_again();
        let mut asks = ask_all(&self.quick, &name, collector, &open);
        while let Some((index, answer)) = asks.next().await {
            if let Err(error) = collector.answer(index, answer) {
                tracing::error!("answer of an unknown guardian: {error}");
            }
        }
    }

    pub async fn put(
        &self,
        generation: u64,
        guardian: &Guardian,
        envelope: &Encoded,
        is_finalized: bool,
    ) -> Answer {
        let _turn = self.turns.acquire().await;
        let name = secret_name(self.volume, generation);
        let put = self.client.finalized(is_finalized).put(guardian.wg_ip, &name, generation, envelope).await;
        judged(guardian, "storing a share", put.map(drop))
    }

    /// Reads every copy of a new share back.
    pub async fn get(&self, generation: u64, guardian: &Guardian) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let _turn = self.turns.acquire().await;
        self.client.needing_every_copy().get(guardian.wg_ip, &secret_name(self.volume, generation)).await
    }

    /// Tells a guardian that its owner is there or goes down for a while. False when it does not know of such things.
    /// `of` guardians are told in this round.
    pub async fn show(&self, guardian: &Guardian, presence: Presence, of: usize) -> Result<bool, Failure> {
        let _turn = self.turns.acquire().await;
        // A node whose heartbeats time out counts as absent, and its key is held. An announcement delays a reboot.
        let client =
            if presence == Presence::Alive && of <= PATIENT_MAX { &self.client } else { &self.quick };
        client.show(guardian.wg_ip, presence).await
    }

    /// Succeeds if the holder has its share. A list raises no hold, so the share itself is fetched only if its entry is
    /// not the `known` one. Returns the entry of a share that has the right digest.
    /// Every copy is required, unless the split `is_inherited` from before this boot.
    pub async fn verify(
        &self,
        generation: u64,
        holder: &Holder,
        known: Option<SecretEntry>,
        is_inherited: bool,
    ) -> Result<Option<SecretEntry>, Failure> {
        let _turn = self.turns.acquire().await;
        let name = secret_name(self.volume, generation);
        let Listing { entries, identities } = self.quick.listing(holder.wg_ip).await?;
        let entry = Some(entries.into_iter().find(|entry| entry.name == name).ok_or(Failure::NoShare)?);
        // One entry cannot vouch for two copies, and a guardian that keeps two has no holds.
        if entry == known && identities != Identities::Both {
            return Ok(entry);
        }
        let client = if is_inherited { self.quick.clone() } else { self.quick.needing_every_copy() };
        match client.get(holder.wg_ip, &name).await {
            Ok(share) if digest(&share) == holder.digest.0 => Ok(entry),
            Ok(_) => Err(Failure::NoShare),
            Err(Failure::HeldDown { .. }) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Deletes what the custody calls obsolete.
    pub async fn sweep(&self, guardian: &Guardian, custody: &Custody) -> Answer {
        self.delete_where(guardian, |generation| custody.is_obsolete(generation)).await
    }

    /// A sweep during a reshare: it spares the generation that is being stored. The others can never become current
    /// again, so it does no harm however late it arrives.
    pub async fn prune(self, guardian: Guardian, custody: Custody) {
        let is_over = |generation| generation < custody.begun() && custody.is_obsolete(generation);
        self.delete_where(&guardian, is_over).await;
    }

    async fn delete_where(&self, guardian: &Guardian, is_obsolete: impl Fn(u64) -> bool) -> Answer {
        let _turn = self.turns.acquire().await;
        let (mut obsolete, identities) = match self.generations(guardian).await {
            Ok(listed) => listed,
            Err(refusal) => return judged(guardian, "listing shares", Err(refusal)),
        };
        obsolete.retain(|generation| is_obsolete(*generation));
        let most = if identities == Identities::Plain { SWEPT_MAX } else { SWEPT_UPSTREAM_MAX };
        for generation in obsolete.iter().take(most) {
            let deleted = self.client.delete(guardian.wg_ip, &secret_name(self.volume, *generation)).await;
            let answer = judged(guardian, "deleting an old share", deleted);
            if answer != Answer::Good {
                return answer;
            }
        }
        if obsolete.len() > most { Answer::Silent } else { Answer::Good }
    }

    /// Deletes all shares of the volume's key, the newest first.
    pub async fn delete_all(&self, guardian: &Guardian) -> Result<(), Failure> {
        let _turn = self.turns.acquire().await;
        let (mut generations, _) = self.generations(guardian).await?;
        generations.sort_unstable();
        for generation in generations.into_iter().rev() {
            self.client.delete(guardian.wg_ip, &secret_name(self.volume, generation)).await?;
        }
        Ok(())
    }

    /// Waits until no guardian is asked anything, but no longer than this.
    pub async fn until_idle(&self, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.turns.acquire_many(PARALLEL as u32)).await;
    }

    /// Generations of this volume's key that the guardian has shares of.
    async fn generations(&self, guardian: &Guardian) -> Result<(Vec<u64>, Identities), Failure> {
        let prefix = secret_name(self.volume, 0);
        let prefix = prefix.trim_end_matches('0');
        let Listing { entries, identities } = self.client.listing(guardian.wg_ip).await?;
        let generations = entries.iter().filter_map(|entry| entry.name.strip_prefix(prefix)?.parse().ok());
        Ok((generations.collect(), identities))
    }
}

fn judged(guardian: &Guardian, what: &str, result: Result<(), Failure>) -> Answer {
    match result {
        Ok(()) => Answer::Good,
        Err(Failure::TimedOut | Failure::Unreachable(_)) => Answer::Silent,
        Err(Failure::NoShare) => Answer::Bad,
        // It will give them back: this node has moved lately.
        Err(Failure::HeldDown { text, .. }) => {
            tracing::info!("{what} at {}: held until {}", guardian.node_id, orama_keyshare::printable(&text));
            Answer::Silent
        }
        Err(Failure::Refused(text) | Failure::Malformed(text)) => {
            let text = orama_keyshare::printable(&text);
            tracing::warn!("{what} at {}: {text}", guardian.node_id);
            Answer::Bad
        }
    }
}

#[cfg(test)]
#[path = "ask_tests.rs"]
mod tests;
