//! While faults last: every gateway that is up gives a report, and no node is reported healthy that takes no writes.

use std::time::{Duration, Instant};

use super::clients::CREATE;
use super::cluster::{Cluster, Member};
use super::schedule::Fault;

/// How long the product may take to report an outage, or to answer again.
const NOTICE_LIMIT: Duration = Duration::from_secs(30);
/// A client that has had no write acknowledged for so long is not being served.
const STALLED: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_secs(1);

impl Cluster {
    /// Asks the gateway of a node that no fault touches, until its report agrees with what the clients see.
    pub fn compare_health(&mut self, faults: &[Fault], began: Instant) {
        let untouched = |node: &usize| !faults.iter().any(|fault| fault.nodes().contains(node));
        let Some(asked) = (0..self.members.len()).find(untouched) else { return };
        self.owned.lead_through([self.members[asked].machine]);
        while !self.report_is_true(began) {
            std::thread::sleep(PAUSE);
        }
        self.ask_all_gateways();
    }

    /// False: not yet, and there is still time.
    fn report_is_true(&mut self, began: Instant) -> bool {
        let asked = Instant::now();
        let report = match self.owned.report() {
            Ok(report) => report,
            Err(error) => {
                assert!(asked - began < NOTICE_LIMIT, "a node that is up gives no report: {error}");
                return false;
            }
        };
        let mut is_true = true;
        for Member { id, machine, client, replica } in &self.members {
            if !report.nodes.iter().any(|node| node.node_id == *id && node.healthy) {
                continue;
            }
            assert!(self.owned.fleet.machine(*machine).is_on(), "{id} is off and reported healthy");
            let stalled = asked.saturating_duration_since(client.last_served().unwrap_or(began).max(began));
            if stalled >= NOTICE_LIMIT {
                // The clients give up after a second, and a node that is only slow still serves.
                let patient = replica.ask(|database, address| database.execute(address, CREATE[0]));
                // Unless most voters have room, the database accepts only deletions, and an alarm says so.
                let is_reported_full = patient.as_ref().is_err_and(|error| error.contains("disk is full"))
                    && report.nodes.iter().flat_map(|node| &node.alarms).any(|it| it.name == "space-rqlite");
                assert!(
                    patient.is_ok() || is_reported_full,
                    "{id} is reported healthy after {stalled:?} without a write: {patient:?}"
                );
            } else if stalled >= STALLED {
                is_true = false;
            }
        }
        is_true
    }
}
