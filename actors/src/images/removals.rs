//! Notices that a deployed service has been removed, so that its recent uploads need not keep their space until they
//! expire. A node that was off meanwhile does not notice it. This module reads no clock and no disk.

use std::collections::BTreeMap;
use std::time::SystemTime;

use orama_container::Hash;

/// The last time at which the settings had versions of a service, and how many.
struct LastSeen {
    at: SystemTime,
    versions: usize,
}

#[derive(Default)]
pub(super) struct Removals(BTreeMap<String, LastSeen>);

impl Removals {
    /// Returns each service that has been removed since the last call, with a time before its removal. A later upload
    /// may belong to its next deployment.
    pub fn update(
        &mut self,
        deployed: &BTreeMap<String, Vec<Hash>>,
        is_listed: impl Fn(&str) -> bool,
        now: SystemTime,
    ) -> Vec<(String, SystemTime)> {
        for (service, images) in deployed.iter().filter(|(_, images)| !images.is_empty()) {
            self.0.insert(service.clone(), LastSeen { at: now, versions: images.len() });
        }
        let removed = self.0.extract_if(.., |service, last| {
            let has_versions = deployed.get(service).is_some_and(|images| !images.is_empty());
            // A first version that has failed is withdrawn in the same way, and its correction needs the same files.
            let may_be_withdrawn = last.versions == 1 && is_listed(service);
            !has_versions && !may_be_withdrawn
        });
        removed.map(|(service, last)| (service, last.at)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    /// Each step is the number of the service's versions and whether it is listed, at one second each. Returns the
    /// steps that notice a removal, each with the step of the time that it returns.
    fn check(steps: &[(usize, bool)]) -> Vec<(u64, u64)> {
        let (mut removals, mut noticed) = (Removals::default(), Vec::new());
        for (step, (versions, is_listed)) in (0..).zip(steps) {
            let deployed = [("shop".to_owned(), vec![Hash::of(b""); *versions])].into();
            for (_, at) in removals.update(&deployed, |_| *is_listed, UNIX_EPOCH + Duration::from_secs(step))
            {
                noticed.push((step, at.duration_since(UNIX_EPOCH).unwrap().as_secs()));
            }
        }
        noticed
    }

    #[test]
    fn a_removal_is_noticed_once_and_a_first_upload_or_a_withdrawal_is_none() {
        assert_eq!(check(&[(1, true), (2, true), (0, true), (0, false)]), [(2, 1)]);
        assert_eq!(check(&[(1, true), (0, true), (0, false), (0, false)]), [(2, 0)]);
        assert_eq!(check(&[(0, false), (1, false), (0, true), (1, true), (2, true), (1, true)]), []);
    }
}
