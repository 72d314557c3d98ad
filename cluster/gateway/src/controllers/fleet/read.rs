//! Everything that a fleet report needs from the registry, read in one request.

use std::collections::{BTreeMap, BTreeSet};

use orama_protocol::cluster::ClusterInfo;
use orama_protocol::finalize::Finalization;

use super::Tables;
use crate::clients::sql::SqlError;
use crate::controllers::last_seen::LastSeen;
use crate::registry::prefetch::ReadSet;
use crate::registry::{Custodies, Failure, Node, Registry};

pub struct Read {
    pub nodes: Vec<Node>,
    pub failures: Vec<Failure>,
    pub leaving: BTreeSet<String>,
    pub last: Custodies,
    pub labels: BTreeMap<String, Vec<String>>,
    pub restored: Option<String>,
    pub names: BTreeMap<String, String>,
    pub cluster: ClusterInfo,
    pub seen: BTreeMap<String, i64>,
    pub finalization: Option<Finalization>,
    /// WireGuard keys of the nodes whose recovery file the owner does not have yet.
    pub unexported: BTreeSet<String>,
    /// WireGuard keys of the nodes whose recovery file only the owner has.
    pub uncopied: BTreeSet<String>,
    pub workers: BTreeSet<String>,
    pub checkpoint_alarm: Option<String>,
    pub backup_times: BTreeMap<String, i64>,
}

impl Read {
    pub fn all(
        registry: &Registry<Tables>,
        expected: &ReadSet,
        last_seen: &LastSeen,
    ) -> Result<Self, SqlError> {
        registry.read_together(expected, |registry| Self::each(registry, last_seen))
    }

    fn each(registry: &Registry<Tables>, last_seen: &LastSeen) -> Result<Self, SqlError> {
        let nodes = registry.nodes()?;
        Ok(Self {
            seen: last_seen.of(registry, &nodes)?,
            nodes,
            cluster: registry.cluster()?,
            failures: registry.failures()?,
            leaving: registry.leaving()?.into_keys().collect(),
            last: registry.custody_seen()?,
            labels: registry.labels()?,
            names: registry.names()?,
            restored: registry.restored()?,
            finalization: registry.finalization()?,
            unexported: registry.unexported_recoveries()?,
            uncopied: registry.missing_recovery_copies()?,
            workers: registry.workers()?,
            checkpoint_alarm: registry.checkpoint_alarm()?,
            backup_times: registry.backup_times()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use orama_protocol::Redacted;

    use super::*;
    use crate::registry::enroll_for_test;
    use crate::registry::prefetch::tests::counted;

    #[test]
    fn every_report_after_the_first_takes_one_request() {
        let (registry, requests) = counted();
        registry.identify_cluster(&Redacted::new("secret".into()), None).unwrap();
        let registry = Arc::new(registry);
        let (last_seen, expected) = (LastSeen::new(registry.clone()), ReadSet::default());
        let counts = [1, 2, 3].map(|last| {
            enroll_for_test(&registry, &format!("node-10.0.0.{last}"), [10, 0, 0, last].into());
            requests();
            assert_eq!(Read::all(&registry, &expected, &last_seen).unwrap().nodes.len(), usize::from(last));
            requests()
        });
        assert!(counts[0] > 10 && counts[1..] == [1, 1], "{counts:?}");
    }
}
