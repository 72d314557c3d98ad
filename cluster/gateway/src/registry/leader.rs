//! The leader lease of a self-hosted cluster. No clocks are compared: the holder increments a counter, and the others watch it.

use std::net::Ipv4Addr;

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Statement};

/// The leader lease: its holder and the holder's heartbeat counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderLease {
    pub wg_ip: Ipv4Addr,
    pub beat: i64,
}

impl<Tables: Has<subject::Leader>> Registry<Tables> {
    /// May be stale. A stale value cannot be used to take the lease.
    pub fn leader_lease(&self) -> Result<Option<LeaderLease>, SqlError> {
        let rows = self
            .sql
            .query_stale(&Statement { sql: "SELECT wg_ip, beat FROM gateway_turn", values: vec![] })?
            .into_iter();
        let mut lease = rows.map(|row| {
            let mut cells = Cells::new(row);
            let bad = || SqlError::Failed("cannot read the leader lease: invalid address".into());
            Ok(LeaderLease { wg_ip: cells.text()?.parse().map_err(|_| bad())?, beat: cells.integer()? })
        });
        lease.next().transpose()
    }

    /// Takes the lease if it is still as `seen`. False if it was renewed or taken since.
    pub(crate) fn take_leader_lease(
        &self,
        own: Ipv4Addr,
        seen: Option<LeaderLease>,
    ) -> Result<bool, SqlError> {
        let changed = self.execute(
            "INSERT INTO gateway_turn (row, wg_ip, beat) VALUES (1, ?, 1)
             ON CONFLICT (row) DO UPDATE SET wg_ip = excluded.wg_ip, beat = beat + 1 WHERE beat = ?",
            vec![own.to_string().as_str().into(), seen.map_or(-1, |seen| seen.beat).into()],
        )?;
        Ok(changed == 1)
    }

    /// Renews the lease. False if another gateway holds it.
    pub(crate) fn renew_leader_lease(&self, own: Ipv4Addr) -> Result<bool, SqlError> {
        let sql = "UPDATE gateway_turn SET beat = beat + 1 WHERE wg_ip = ?";
        Ok(self.execute(sql, vec![own.to_string().as_str().into()])? == 1)
    }

    /// Releases the lease, so that the others need not wait for it to expire.
    pub(crate) fn release_leader_lease(&self, own: Ipv4Addr) -> Result<(), SqlError> {
        self.execute("DELETE FROM gateway_turn WHERE wg_ip = ?", vec![own.to_string().as_str().into()])?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_gateway_takes_the_lease_and_only_if_it_was_not_renewed() {
        let folder = tempfile::tempdir().unwrap();
        let registry = super::super::for_test(folder.path());
        let [one, two] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        assert_eq!(registry.leader_lease().unwrap(), None);
        assert!(registry.take_leader_lease(one, None).unwrap());
        assert!(!registry.take_leader_lease(two, None).unwrap(), "somebody was quicker");
        let seen = registry.leader_lease().unwrap();
        assert!(registry.renew_leader_lease(one).unwrap() && !registry.renew_leader_lease(two).unwrap());
        assert!(!registry.take_leader_lease(two, seen).unwrap(), "it was renewed");
        let seen = registry.leader_lease().unwrap();
        assert!(registry.take_leader_lease(two, seen).unwrap());
        assert!(!registry.renew_leader_lease(one).unwrap());
        registry.release_leader_lease(one).unwrap();
        assert_eq!(registry.leader_lease().unwrap().unwrap().wg_ip, two);
        registry.release_leader_lease(two).unwrap();
        assert!(registry.take_leader_lease(one, None).unwrap());
    }
}
