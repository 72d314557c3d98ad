//! Lets two nodes find the applications' records in which they differ, without sending them all. The records are divided
//! into groups by their names, and a node sends one short digest for each group. Pure.

use orama_protocol::statement::{OwnerStatement, record_name};
use sha2::{Digest as _, Sha256};

const GROUPS: usize = 32;
/// A collision only leaves the delivery of a record to the gateway.
const DIGEST_BYTES: usize = 6;

fn group_of(record: &OwnerStatement) -> usize {
    usize::from(Sha256::digest(&record.kind)[0]) % GROUPS
}

/// Returns the digests in hex. The statements must be in the order of their kinds; those that are no records are ignored.
pub(super) fn of<'a>(statements: impl IntoIterator<Item = &'a OwnerStatement>) -> String {
    let mut groups = vec![Sha256::new(); GROUPS];
    for record in statements.into_iter().filter(|it| record_name(&it.kind).is_some()) {
        groups[group_of(record)].update(format!("{} {}\n", record.kind, record.sequence));
    }
    groups.into_iter().map(|group| orama_protocol::hex(&group.finalize()[..DIGEST_BYTES])).collect()
}

/// Returns the records of the groups for which a peer has sent another digest.
pub(super) fn differing(mut records: Vec<OwnerStatement>, theirs: &str) -> Vec<OwnerStatement> {
    let own = of(&records);
    records.retain(|record| {
        let start = 2 * DIGEST_BYTES * group_of(record);
        let digits = start..start + 2 * DIGEST_BYTES;
        own.get(digits.clone()) != theirs.get(digits)
    });
    // If not all fit into one reply, whole groups must, or the same ones would differ each time.
    records.sort_by_cached_key(group_of);
    records
}

#[cfg(test)]
mod tests {
    use orama_config::settings::Document;
    use orama_protocol::statement::record_kind;

    use super::*;

    #[test]
    fn only_the_group_of_a_changed_record_is_sent() {
        let empty = Document::default().draft("ours", 1, &[0; 32]).unwrap();
        let record =
            |number| OwnerStatement { kind: record_kind(&format!("app-{number:03}")), ..empty.clone() };
        let mut own = Vec::from_iter((0..250).map(record));
        let theirs = of(&own);
        assert!(differing(own.clone(), &theirs).is_empty());
        own[7].sequence = 2;
        let sent = differing(own.clone(), &theirs);
        assert!(sent.iter().any(|it| it.sequence == 2) && sent.len() < 25, "{}", sent.len());
        for nonsense in ["", "é", &of([])] {
            assert_eq!(differing(own.clone(), nonsense).len(), 250);
        }
    }
}
