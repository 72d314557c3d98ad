//! Which of a cluster's guardians keep one node's key. Rendezvous hashing ranks them, so a join or a departure changes
//! only the committees that it belongs to, about as many as one has members. The salt is the node's secret: nobody can
//! choose an address that gets into its committee.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::sites::{COMMITTEE_SIZE, COMMITTEE_SIZES};
use sha2::{Digest as _, Sha256};

use super::custody::Guardian;
use crate::threshold::Threshold;

/// Fewest members with which one may fail.
const SIZE_MIN: usize = 4;

/// A guardian, and what it may be lost together with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Seat {
    pub guardian: Guardian,
    pub site: String,
    /// None: the cluster's owner runs it.
    pub operator: Option<String>,
}

/// The rule by which one node chooses. The default takes every guardian.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Committee {
    size: usize,
    /// The most preferred first.
    ranked: Vec<Seat>,
}

impl Committee {
    /// Of at most `size` members, or [`COMMITTEE_SIZE`].
    pub fn new(size: Option<usize>, salt: &[u8], seats: impl IntoIterator<Item = Seat>) -> Self {
        let salted = Sha256::new_with_prefix("orama committee 1\n").chain_update(salt);
        let mut ranked = Vec::from_iter(seats);
        ranked.sort_by_cached_key(|seat| -> [u8; 32] {
            salted.clone().chain_update(&seat.guardian.node_id).finalize().into()
        });
        Self { size: size.unwrap_or(COMMITTEE_SIZE).clamp(SIZE_MIN, *COMMITTEE_SIZES.end()), ranked }
    }

    /// Whether some of so many guardians are left out.
    pub(super) fn is_smaller_than(&self, guardians: usize) -> bool {
        (1..guardians).contains(&self.size)
    }

    /// The best ranked of `fit`, passing over those that would give an operator K shares, or a site more than half or
    /// more than the key can lose. If that leaves too few, the limit for sites is raised step by step, and only then
    /// that for operators.
    pub fn choose(&self, fit: &BTreeSet<Guardian>) -> BTreeSet<Guardian> {
        let size = self.size;
        let open: Vec<&Seat> = self.ranked.iter().filter(|seat| fit.contains(&seat.guardian)).collect();
        let k = match Threshold::for_guardians(size) {
            Ok(threshold) if open.len() >= size => usize::from(threshold.k()),
            Ok(_) | Err(_) => return fit.clone(),
        };
        let mut chosen = BTreeSet::new();
        let (mut sites, mut operators) = (BTreeMap::new(), BTreeMap::new());
        for per_operator in k - 1..=size {
            for per_site in size.div_ceil(2).min(size - k)..=size {
                for Seat { guardian, site, operator } in &open {
                    let (at_site, with_operator) =
                        (sites.entry(site).or_insert(0), operators.entry(operator).or_insert(0));
                    let has_room =
                        *at_site < per_site && (operator.is_none() || *with_operator < per_operator);
                    if has_room && chosen.insert(guardian.clone()) {
                        *at_site += 1;
                        *with_operator += 1;
                    }
                    if chosen.len() == size {
                        return chosen;
                    }
                }
            }
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn seat(last: u8, site: u8, operator: Option<u8>) -> Seat {
        let guardian = Guardian { wg_ip: [10, 0, 0, last].into(), node_id: format!("node-10.0.0.{last}") };
        Seat { guardian, site: site.to_string(), operator: operator.map(|number| number.to_string()) }
    }

    fn all(seats: &[Seat]) -> BTreeSet<Guardian> {
        seats.iter().map(|seat| seat.guardian.clone()).collect()
    }

    fn chosen(size: usize, salt: u8, seats: &[Seat]) -> Vec<&Seat> {
        let chosen = Committee::new(Some(size), &[salt], seats.to_vec()).choose(&all(seats));
        seats.iter().filter(|seat| chosen.contains(&seat.guardian)).collect()
    }

    fn count(seats: &[&Seat], is: impl Fn(&Seat) -> bool) -> usize {
        seats.iter().filter(|seat| is(seat)).count()
    }

    #[test]
    fn a_small_cluster_keeps_all_its_guardians() {
        for (guardians, kept) in [(0, 0), (3, 3), (15, 15), (16, 15), (249, 15)] {
            let seats: Vec<Seat> = (0..guardians).map(|last| seat(last, 0, Some(0))).collect();
            assert_eq!(Committee::new(None, b"salt", seats.clone()).choose(&all(&seats)).len(), kept);
            assert_eq!(Committee::default().choose(&all(&seats)), all(&seats));
        }
    }

    #[test]
    fn keys_are_spread_evenly_over_the_guardians() {
        let seats: Vec<Seat> = (0..250).map(|last| seat(last, last % 5, None)).collect();
        let mut load = [0; 250];
        for member in (0..250).flat_map(|salt| chosen(15, salt, &seats)) {
            load[usize::from(member.guardian.wg_ip.octets()[3])] += 1;
        }
        assert!(load.iter().all(|keys| (1..=35).contains(keys)), "{load:?}");
    }

    #[test]
    fn a_key_survives_the_loss_of_a_site_that_has_nearly_all_guardians() {
        // Exactly K are elsewhere.
        for (size, k) in [(6, 3), (7, 3), (15, 5), (30, 10)] {
            let seats: Vec<Seat> = (0..100).map(|last| seat(last, u8::from(last < k), None)).collect();
            for salt in 0..20 {
                let chosen = chosen(size, salt, &seats);
                assert_eq!((chosen.len(), count(&chosen, |seat| seat.site == "1")), (size, k.into()));
            }
        }
    }

    #[test]
    fn an_operator_gets_k_shares_only_if_the_others_are_too_few() {
        for (others, theirs) in [(11, 4), (8, 7), (0, 15)] {
            // The operator's sites are the better choice, which must not count.
            let place = |last| if last < others { seat(last, 0, None) } else { seat(last, last, Some(1)) };
            let seats: Vec<Seat> = (0..100).map(place).collect();
            for salt in 0..20 {
                assert_eq!(count(&chosen(15, salt, &seats), |seat| seat.operator.is_some()), theirs);
            }
        }
    }

    proptest! {
        #[test]
        fn a_guardian_outside_the_committee_makes_no_difference(
            places in proptest::collection::vec((0u8..4, proptest::option::of(0u8..3)), 16..60),
            size in 4usize..16,
            salt: u8,
        ) {
            let seats: Vec<Seat> =
                places.into_iter().zip(0..).map(|((site, operator), last)| seat(last, site, operator)).collect();
            let committee = Committee::new(Some(size), &[salt], seats.clone());
            let members = committee.choose(&all(&seats));
            prop_assert_eq!(members.len(), size);
            for outside in all(&seats).difference(&members) {
                let mut fit = all(&seats);
                fit.remove(outside);
                prop_assert_eq!(&committee.choose(&fit), &members);
            }
        }
    }
}
