//! The service `store`, whose data has one copy: what its files mean, and which items a client may expect of it.
//! `guest/store.rs` is the program, and `operator/client.rs` its client. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

pub const STORE: &str = "store";
/// Below the volume's root.
pub const FOLDER: &str = "data/store";
/// The store appends each item to this file, in eight bytes.
pub const LOG: &str = "log";
/// It also sets the item's byte in this sparse file, whose size stays the same.
pub const TABLE: &str = "table";
/// The offset of item 0 in the table. A hole precedes it, and another follows the last item.
pub const TABLE_START: u64 = 16 << 10;
pub const TABLE_BYTES: u64 = 256 << 10;
/// A restored disk that lacks only the writes of this time after its snapshot may go unnoticed, as
/// docs/operate/own-data.md says.
const UNNOTICED: Duration = Duration::from_secs(5);

/// A set of items. As text it has a `1` at the index of each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Items(pub Vec<u8>);

impl Items {
    /// An item counts only if both files have it, so a copy must get appends and overwrites right.
    pub fn of_files(log: &[u8], table: &[u8]) -> Self {
        let mut items = Self::default();
        for item in log.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes)) {
            if table.get(TABLE_START.saturating_add(item) as usize) == Some(&1) {
                items.insert(item);
            }
        }
        items
    }

    pub fn insert(&mut self, item: u64) {
        self.0.resize(self.0.len().max(item as usize + 1), b'0');
        self.0[item as usize] = b'1';
    }

    pub fn has(&self, item: u64) -> bool {
        self.0.get(item as usize) == Some(&b'1')
    }
}

/// When a write was sent, and the machine that acknowledged it.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    pub sent: Duration,
    pub machine: usize,
}

/// The acknowledged writes that the owner has not given up.
#[derive(Default)]
pub struct Writes {
    receipts: BTreeMap<u64, Receipt>,
    /// Machines that were forced out before the owner accepted the loss. They may still answer those who do not know.
    abandoned: BTreeSet<usize>,
    /// For each restored machine, the time in which its writes may be lost without notice.
    unnoticed: Vec<(usize, RangeInclusive<Duration>)>,
}

impl Writes {
    /// Records an acknowledged write. Its reply lists what the service has, and must lack no earlier one.
    pub fn acknowledge(&mut self, item: u64, receipt: Receipt, has: &Items) -> Result<(), Vec<u64>> {
        if self.abandoned.contains(&receipt.machine) {
            return Ok(());
        }
        self.receipts.insert(item, receipt);
        let missing = self.missing_from(has);
        if !missing.values().all(|it| self.may_go_unnoticed(it)) {
            return Err(missing.into_keys().collect());
        }
        self.give_up(missing.into_keys());
        Ok(())
    }

    pub fn missing_from(&self, items: &Items) -> BTreeMap<u64, Receipt> {
        self.receipts.iter().filter(|(item, _)| !items.has(**item)).map(|(item, it)| (*item, *it)).collect()
    }

    pub fn give_up(&mut self, items: impl IntoIterator<Item = u64>) {
        items.into_iter().for_each(|item| _ = self.receipts.remove(&item));
    }

    pub fn abandon(&mut self, machines: impl IntoIterator<Item = usize>) {
        self.abandoned.extend(machines);
    }

    /// `slack` is the longest time from sending a write until it is stored.
    pub fn note_restore(&mut self, machine: usize, snapshot_at: Duration, slack: Duration) {
        self.unnoticed.push((machine, snapshot_at.saturating_sub(slack)..=snapshot_at + UNNOTICED));
    }

    fn may_go_unnoticed(&self, receipt: &Receipt) -> bool {
        self.unnoticed
            .iter()
            .any(|(machine, time)| *machine == receipt.machine && time.contains(&receipt.sent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(writes: &mut Writes, item: u64, machine: usize, has: &str) -> Result<(), Vec<u64>> {
        let receipt = Receipt { sent: Duration::from_secs(4 * item), machine };
        writes.acknowledge(item, receipt, &Items(has.into()))
    }

    #[test]
    fn an_item_is_in_both_files() {
        let mut table = vec![0; TABLE_BYTES as usize];
        table[TABLE_START as usize + 2..][..2].fill(1);
        let log = [1_u64, 2, u64::MAX].map(u64::to_le_bytes).concat();
        assert_eq!(Items::of_files(&[&log[..], &[3]].concat(), &table), Items("001".into()));
    }

    #[test]
    fn a_reply_may_lack_only_what_was_refused_or_given_up() {
        let mut writes = Writes::default();
        assert_eq!(write(&mut writes, 1, 0, "01"), Ok(()));
        assert_eq!(write(&mut writes, 3, 1, "0101"), Ok(()));
        assert_eq!(write(&mut writes, 4, 2, "00001"), Err(vec![1, 3]));
        writes.give_up([1, 3]);
        writes.abandon([1]);
        assert_eq!(write(&mut writes, 5, 1, "010101"), Ok(()));
        assert_eq!(write(&mut writes, 6, 2, "0000101"), Ok(()));
    }

    #[test]
    fn a_restore_excuses_only_the_first_seconds_after_its_snapshot() {
        for (written, expected) in [(2, Ok(())), (3, Err(vec![2, 3]))] {
            let mut writes = Writes::default();
            (1..=written).for_each(|item| write(&mut writes, item, 0, "0111").unwrap());
            writes.note_restore(0, Duration::from_secs(6), Duration::ZERO);
            assert_eq!(write(&mut writes, 4, 0, "01001"), expected);
        }
    }
}
