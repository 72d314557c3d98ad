//! The requests to guardians that carry out the actions of the key's life-cycle state machine. Every request
//! has a timeout, so every action produces a result.

use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use orama_keyshare::collector::{Collector, Failure};
use orama_keyshare::lifecycle::{Answer, Custody, Guardian};
use orama_keyshare::{Holder, VolumeKey, digest, secret_name};
use orama_protocol::guardian::{Presence, SecretEntry};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::shared::shares::{Encoded, GuardianClient, Identities, Listing, ask_all};

/// How many guardians are asked at a time. Each takes up to two connections, and a split can have 255
/// guardians.
const PARALLEL: usize = 32;
/// Most secrets that one sweep deletes at our guardian; the next sweep goes on. With the list, that takes 51
/// of the 120 requests that a guardian allows in a minute.
const SWEPT_MAX: usize = 16;
/// An operation at upstream's guardian takes six requests instead of three, so this sweep takes 54.
const SWEPT_UPSTREAM_MAX: usize = SWEPT_MAX / 2;
// Pruning must delete generations as fast as a boot loop makes them.
const _: () = assert!(SWEPT_UPSTREAM_MAX as u64 >= super::PRUNE_EVERY);
/// The most guardians for which heartbeats use the long timeout. With more, one round of heartbeats could run
/// into the next and hold all permits of the semaphore.
const PATIENT_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct GuardianRequests {
    /// The client with long timeouts, for heartbeats and for the requests of a reshare.
    client: GuardianClient,
    /// The client with short timeouts, for requests that are repeated soon anyway and must not hog the
    /// permits.
    quick: GuardianClient,
    turns: Rc<Semaphore>,
    volume: [u8; 16],
}

impl GuardianRequests {
    pub fn new(client: GuardianClient, volume: [u8; 16]) -> Self {
        Self { client: client.patient(), quick: client, turns: Rc::new(Semaphore::new(PARALLEL)), volume }
    }

    /// Reconstructs the key from the current shares, and returns as soon as enough valid ones have arrived.
    /// The key has not been tested against the volume.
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

    /// Asks every holder for its share, and waits for all of them to answer or time out.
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

    pub async fn put(&self, generation: u64, guardian: &Guardian, envelope: &Encoded) -> Answer {
        let _turn = self.turns.acquire().await;
        let name = secret_name(self.volume, generation);
        let put = self.client.put(guardian.wg_ip, &name, generation, envelope).await;
        judged(guardian, "storing a share", put.map(drop))
    }

    /// Reads every copy of a new share back.
    pub async fn get(&self, generation: u64, guardian: &Guardian) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let _turn = self.turns.acquire().await;
        self.client.needing_every_copy().get(guardian.wg_ip, &secret_name(self.volume, generation)).await
    }

    /// Sends a guardian a heartbeat or a reboot announcement. Returns false if the guardian supports neither.
    /// `of` is the number of guardians that are notified in this round.
    pub async fn show(&self, guardian: &Guardian, presence: Presence, of: usize) -> Result<bool, Failure> {
        let _turn = self.turns.acquire().await;
        // A heartbeat gets the long timeout, since a node whose heartbeats time out counts as absent and its
        // shares are put on hold. An announcement gets the short one, since the reboot waits for it.
        let client =
            if presence == Presence::Alive && of <= PATIENT_MAX { &self.client } else { &self.quick };
        client.show(guardian.wg_ip, presence).await
    }

    /// Checks that the holder has its share, and returns the list entry of a share with the right digest.
    /// Listing triggers no hold, so the share itself is fetched only if its entry differs from the `known`
    /// one. Every copy is required, unless the split `is_inherited` from before this boot.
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
        // One list entry cannot vouch for two copies, so a guardian that keeps two is always asked for them.
        // Such a guardian has no holds.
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

    /// Deletes the guardian's shares of all generations that `custody` marks as obsolete.
    pub async fn sweep(&self, guardian: &Guardian, custody: &Custody) -> Answer {
        self.delete_where(guardian, |generation| custody.is_obsolete(generation)).await
    }

    /// Like a sweep, but safe during a reshare, because it spares the generation that is being stored. The
    /// other generations can never become current again, so a delayed request does no harm.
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

    /// Waits until no request to a guardian is in flight, but at most for `limit`.
    pub async fn until_idle(&self, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.turns.acquire_many(PARALLEL as u32)).await;
    }

    /// Lists the generations of this volume's key of which the guardian has a share.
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
        // A hold is temporary and no fault of the guardian. It follows, for example, a change of this node's
        // address.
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
