//! Which nodes were sent down for a release, since when each release is there, and which ones were stopped.
//! Several gateways may write here: a lease is taken by one conditional statement.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_protocol::update::Release;

use super::subject::{self, Has};
use super::{Cells, Registry};
use crate::clients::sql::{SqlError, Statement};

/// Stops that are kept, the latest: nodes name the releases, and may lie.
const STOPS_KEPT: i64 = 64;

/// What became of a node that was sent down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It runs the release, past its trial.
    Updated,
    RolledBack,
    /// It should have been healthy long ago, which alone does not end a lease; or it became unhealthy after its trial.
    Lost,
    /// It failed in one of these ways, and an operator had the release go on.
    Forgiven,
    /// It never went down.
    Stayed,
}

impl Outcome {
    const ALL: [Self; 5] = [Self::Updated, Self::RolledBack, Self::Lost, Self::Forgiven, Self::Stayed];

    const fn name(self) -> &'static str {
        match self {
            Self::Updated => "updated",
            Self::RolledBack => "rolled-back",
            Self::Lost => "lost",
            Self::Forgiven => "forgiven",
            Self::Stayed => "stayed",
        }
    }
}

/// A node that was sent down into a release: its last time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub node_id: String,
    /// SHA-256 of the manifest.
    pub release: String,
    pub version: String,
    pub taken_at: i64,
    /// None: it counts as down.
    pub ended_at: Option<i64>,
    pub outcome: Option<Outcome>,
}

/// A release that nobody else gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    pub version: String,
    pub stopped_at: i64,
    /// None: an operator had it go on.
    pub why: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Rollout {
    /// Rises with every lease, pause and stop. Read first: the rest is at least as new.
    pub revision: i64,
    pub paused: bool,
    pub leases: Vec<Lease>,
    /// Which release each node had ready last, by its SHA-256, and since when.
    pub heard: BTreeMap<String, (String, i64)>,
    pub stops: BTreeMap<String, Stop>,
    /// The node with which data begins that the release brings: the others would wait for it.
    pub begins: Option<String>,
}

impl Rollout {
    /// Why no node gets this release. Also by version, as signing a release again changes its hash.
    pub(crate) fn stop_of(&self, release: &Release) -> Option<&str> {
        let mut stops = self.stops.iter();
        let is_it = |sha256: &str, stop: &Stop| sha256 == release.sha256 || stop.version == release.version;
        stops.find_map(|(sha256, stop)| stop.why.as_deref().filter(|_| is_it(sha256, stop)))
    }

    /// Every release that a node was sent down for, or that was stopped, with its version.
    pub fn releases(&self) -> BTreeMap<&str, &str> {
        let stopped = self.stops.iter().map(|(release, stop)| (release.as_str(), &*stop.version));
        let leases = self.leases.iter().map(|lease| (lease.release.as_str(), &*lease.version));
        stopped.chain(leases).collect()
    }
}

impl<Tables: Has<subject::Updates>> Registry<Tables> {
    pub fn rollout(&self) -> Result<Rollout, SqlError> {
        let row = self.query("SELECT leases, paused FROM update_rollout", vec![])?.into_iter().next();
        let mut cells = Cells::new(
            row.ok_or_else(|| SqlError::Failed("cannot read the rollout: the row is missing".into()))?,
        );
        let (revision, paused) = (cells.integer()?, cells.integer()? != 0);
        let sql = "SELECT node_id, release, version, taken_at, ended_at, outcome FROM update_leases";
        let leases = self.select(sql, vec![], |cells| {
            let (node_id, release, version) = (cells.text()?, cells.text()?, cells.text()?);
            let (taken_at, ended_at) = (cells.integer()?, cells.optional_integer()?);
            let known = |name: String| Outcome::ALL.into_iter().find(|outcome| outcome.name() == name);
            // Nothing follows from a word of a newer gateway.
            let outcome = cells.optional_text()?.map(|name| known(name).unwrap_or(Outcome::Stayed));
            Ok(Lease { node_id, release, version, taken_at, ended_at, outcome })
        })?;
        let sql = "SELECT node_id, release, heard_at FROM update_heard";
        let heard =
            self.select(sql, vec![], |cells| Ok((cells.text()?, (cells.text()?, cells.integer()?))))?;
        let sql = "SELECT release, version, stopped_at, why FROM update_stops";
        let stops = self.select(sql, vec![], |cells| {
            let release = cells.text()?;
            let (version, stopped_at) = (cells.text()?, cells.integer()?);
            Ok((release, Stop { version, stopped_at, why: cells.optional_text()? }))
        })?;
        Ok(Rollout { revision, paused, leases, heard, stops, begins: self.all().begins()? })
    }

    /// Mesh addresses of nodes that are down for an update, or not known to be well again.
    pub fn down_for_update(&self) -> Result<BTreeSet<Ipv4Addr>, SqlError> {
        let sql = "SELECT wg_ip FROM wireguard_peers
                   WHERE node_id IN (SELECT node_id FROM update_leases WHERE ended_at IS NULL)";
        let bad = || SqlError::Failed("cannot read an update lease: invalid address".into());
        self.select(sql, vec![], |cells| cells.text()?.parse().map_err(|_| bad()))
    }

    /// `revision`: only when nothing was decided since. None: whatever others do. Nothing for a node that is on its way into
    /// this release already: its lease is judged by when it was sent down first.
    pub fn take_lease(
        &self,
        node_id: &str,
        release: &Release,
        revision: Option<i64>,
        now: i64,
    ) -> Result<bool, SqlError> {
        let any = i64::from(revision.is_none());
        let taken = self.execute(
            "INSERT OR REPLACE INTO update_leases (node_id, release, version, taken_at)
             SELECT ?1, ?2, ?3, ?4 WHERE (?5 OR (SELECT leases FROM update_rollout) = ?6) AND NOT EXISTS
               (SELECT 1 FROM update_leases
                WHERE node_id = ?1 AND release = ?2 AND ended_at IS NULL AND outcome IS NULL)",
            vec![
                node_id.into(),
                release.sha256.as_str().into(),
                release.version.as_str().into(),
                now.into(),
                any.into(),
                revision.unwrap_or_default().into(),
            ],
        )?;
        Ok(taken == 1)
    }

    /// Nothing when another gateway ended it, or the node was sent down again.
    pub fn end_lease(
        &self,
        node_id: &str,
        taken_at: i64,
        outcome: Outcome,
        now: i64,
    ) -> Result<(), SqlError> {
        let sql = "UPDATE update_leases SET ended_at = ?, outcome = ?
                   WHERE node_id = ? AND taken_at = ? AND ended_at IS NULL";
        self.execute(sql, vec![now.into(), outcome.name().into(), node_id.into(), taken_at.into()])?;
        Ok(())
    }

    /// The node should be well by now. It still counts as down.
    pub(crate) fn lose_lease(&self, node_id: &str, taken_at: i64) -> Result<(), SqlError> {
        let sql = "UPDATE update_leases SET outcome = 'lost'
                   WHERE node_id = ? AND taken_at = ? AND ended_at IS NULL AND outcome IS NULL";
        self.execute(sql, vec![node_id.into(), taken_at.into()]).map(drop)
    }

    /// Changes the outcome of a lease that has ended, unless the row has changed since it was read.
    pub(crate) fn revise_lease(&self, lease: &Lease, outcome: Outcome) -> Result<(), SqlError> {
        let sql = "UPDATE update_leases SET outcome = ?
                   WHERE node_id = ? AND taken_at = ? AND ended_at IS NOT NULL AND outcome = ?";
        let was = lease.outcome.map_or("", Outcome::name);
        let values =
            vec![outcome.name().into(), lease.node_id.as_str().into(), lease.taken_at.into(), was.into()];
        self.execute(sql, values).map(drop)
    }

    /// The node has this release ready. One row for each node: whatever a node claims, it takes no more room.
    pub fn hear_of_release(&self, node_id: &str, release: &str, now: i64) -> Result<(), SqlError> {
        self.execute(
            "INSERT INTO update_heard (node_id, release, heard_at) VALUES (?, ?, ?)
             ON CONFLICT (node_id) DO UPDATE SET release = excluded.release, heard_at = excluded.heard_at
             WHERE release <> excluded.release",
            vec![node_id.into(), release.into(), now.into()],
        )?;
        Ok(())
    }

    /// Replaces the rollout's times that are later than `now` with `now`.
    pub(crate) fn cap_rollout_times(&self, now: i64) -> Result<(), SqlError> {
        let cap = |sql| Statement { sql, values: vec![now.into()] };
        self.sql.execute(&[
            cap("UPDATE update_leases SET taken_at = ?1 WHERE taken_at > ?1"),
            cap("UPDATE update_leases SET ended_at = ?1 WHERE ended_at > ?1"),
            cap("UPDATE update_heard SET heard_at = ?1 WHERE heard_at > ?1"),
        ])?;
        Ok(())
    }

    pub fn stop_release(&self, release: &str, version: &str, why: &str, now: i64) -> Result<(), SqlError> {
        self.sql.execute(&[
            Statement {
                sql: "INSERT INTO update_stops (release, version, stopped_at, why) VALUES (?, ?, ?, ?)
                      ON CONFLICT (release) DO UPDATE SET stopped_at = excluded.stopped_at, why = excluded.why",
                values: vec![release.into(), version.into(), now.into(), why.into()],
            },
            Statement {
                sql: "DELETE FROM update_stops WHERE release NOT IN
                        (SELECT release FROM update_stops ORDER BY stopped_at DESC LIMIT ?)",
                values: vec![STOPS_KEPT.into()],
            },
            // Whoever planned without knowing of it takes no lease any more.
            Statement { sql: "UPDATE update_rollout SET leases = leases + 1", values: vec![] },
        ])?;
        Ok(())
    }

    pub fn pause_rollout(&self) -> Result<(), SqlError> {
        self.execute("UPDATE update_rollout SET paused = 1, leases = leases + 1", vec![]).map(drop)
    }

    /// Ends a pause. What is stopped stays so: of two operators who resume, the second would lift every stop.
    pub(crate) fn resume_rollout(&self) -> Result<(), SqlError> {
        self.execute("UPDATE update_rollout SET paused = 0", vec![]).map(drop)
    }

    /// A release that was stopped goes on, whatever failed on it until now. False: none of this version was ever stopped.
    pub fn allow_release(&self, version: &str) -> Result<bool, SqlError> {
        let statements = [
            "UPDATE update_leases SET outcome = 'forgiven'
             WHERE outcome IN ('rolled-back', 'lost')
               AND release IN (SELECT release FROM update_stops WHERE version = ? AND why IS NOT NULL)",
            "UPDATE update_stops SET why = NULL WHERE version = ?",
        ];
        let statements = statements.map(|sql| Statement { sql, values: vec![version.into()] });
        Ok(self.sql.execute(&statements)?.last().is_some_and(|stops| *stops > 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_gateways_that_saw_the_same_one_gets_the_lease() {
        let folder = tempfile::tempdir().unwrap();
        let (one, other) = (super::super::for_test(folder.path()), super::super::for_test(folder.path()));
        let release = Release { version: "1.1.0".into(), sequence: 2, sha256: "aa".into() };
        let seen = one.rollout().unwrap().revision;
        assert!(other.take_lease("n1", &release, Some(seen), 10).unwrap());
        assert!(!one.take_lease("n2", &release, Some(seen), 10).unwrap(), "a lease was taken since");
        assert!(one.take_lease("n2", &release, Some(seen + 1), 11).unwrap());
        // Ending one frees nobody's earlier view, and an old end does not end a new lease.
        one.end_lease("n1", 10, Outcome::Updated, 20).unwrap();
        assert!(one.take_lease("n1", &release, None, 30).unwrap(), "an operator's order");
        assert!(!one.take_lease("n1", &release, None, 31).unwrap(), "and once more: it is on its way");
        other.end_lease("n1", 10, Outcome::RolledBack, 40).unwrap();
        let rollout = one.rollout().unwrap();
        assert_eq!((rollout.revision, rollout.leases.len()), (seen + 3, 2));
        assert!(rollout.leases.iter().all(|lease| lease.ended_at.is_none()), "{rollout:?}");
    }

    #[test]
    fn a_pause_or_a_stop_is_not_overtaken_by_a_plan_made_before() {
        let folder = tempfile::tempdir().unwrap();
        let registry = super::super::for_test(folder.path());
        let release = Release { version: "1.1.0".into(), sequence: 2, sha256: "aa".into() };
        let overtakes = |decide: &dyn Fn() -> Result<(), SqlError>| {
            let seen = registry.rollout().unwrap().revision;
            decide().unwrap();
            registry.take_lease("n1", &release, Some(seen), 10).unwrap()
        };
        assert!(!overtakes(&|| registry.pause_rollout()));
        assert!(!overtakes(&|| registry.stop_release("aa", "1.1.0", "n2 rolled back", 10)));
        assert!(overtakes(&|| Ok(())));
    }

    #[test]
    fn stops_are_kept_until_an_operator_goes_on_and_ages_begin_once() {
        let folder = tempfile::tempdir().unwrap();
        let registry = super::super::for_test(folder.path());
        registry.hear_of_release("n1", "aa", 10).unwrap();
        registry.hear_of_release("n1", "aa", 20).unwrap();
        assert_eq!(registry.rollout().unwrap().heard["n1"], ("aa".into(), 10));
        registry.hear_of_release("n1", "bb", 30).unwrap();
        assert_eq!(registry.rollout().unwrap().heard["n1"], ("bb".into(), 30));

        registry.pause_rollout().unwrap();
        for number in 0..=STOPS_KEPT {
            registry
                .stop_release(&number.to_string(), &format!("1.{number}"), "it does not boot", number)
                .unwrap();
        }
        let rollout = registry.rollout().unwrap();
        assert!(rollout.paused && rollout.stops.len() == 64 && !rollout.stops.contains_key("0"));
        for _ in 0..2 {
            registry.resume_rollout().unwrap();
            let rollout = registry.rollout().unwrap();
            assert!(!rollout.paused && rollout.stops["7"].why.is_some(), "only the pause is over");
        }
        // The nodes that failed on it have left, and their leases with them.
        assert!(registry.allow_release("1.7").unwrap() && registry.allow_release("1.7").unwrap());
        let stops = registry.rollout().unwrap().stops;
        assert!(stops["7"].why.is_none() && stops["8"].why.is_some(), "only this one goes on");
        assert!(!registry.allow_release("1.0").unwrap(), "it is forgotten");
    }
}
