//! What must hold after faults have healed, and how reported health compares with what clients see while they last.

use std::collections::BTreeSet;
use std::time::Instant;

use orama_protocol::gateway::{CustodyReport, KeyList};
use qemu_tests::outcome::OrFail;

use super::cluster::{Cluster, Member};
use super::schedule::Fault;

/// Known defects of the product: counted and printed, and not yet a reason to fail.
const FALSE_HEALTH: &str = "during a fault, a node was reported healthy while its database took no writes";
const NO_REPORT: &str = "during a fault, a node that was up gave no report";

impl Cluster {
    pub fn check(&mut self) {
        let healed = Instant::now();
        self.all_unlock_and_are_healthy();
        for Member { id, client, .. } in &self.members {
            let served = || client.served_since(healed).then_some(()).ok_or("it is reported healthy");
            self.owned.wait(&format!("a write through {id}"), served);
        }
        self.no_write_is_lost();
        self.removed_nodes_stay_out();
        self.owned.told(&format!("recovered after {} s", healed.elapsed().as_secs()));
    }

    /// And every key is with all other nodes again, so that the next round finds a whole cluster.
    fn all_unlock_and_are_healthy(&self) {
        let ids: BTreeSet<_> = self.members.iter().map(|member| &member.id).collect();
        let rests = |custody: &CustodyReport| {
            let guardians = ids.len() - 1;
            (usize::from(custody.n), usize::from(custody.reachable)) == (guardians, guardians)
                && (custody.keeper.as_str(), custody.state.as_str()) == ("guardians", "settled")
                && custody.seen.is_none()
        };
        self.owned.wait_report("exactly the members, unlocked and healthy", |report| {
            report.nodes.iter().map(|node| &node.node_id).collect::<BTreeSet<_>>() == ids
                && report.nodes.iter().all(|node| node.healthy && node.custody.as_ref().is_some_and(rests))
        });
    }

    /// A replica may lag. One that has a later write and lacks an earlier one has lost it.
    fn no_write_is_lost(&self) {
        let (acknowledged, now) = (self.ledger.acknowledged(), Instant::now());
        let client = &self.members[0].client;
        self.owned.wait("a later write", || client.served_since(now).then_some(()).ok_or("none"));
        // Ids rise as writes are sent, so this one was sent after all of the others were acknowledged.
        let later = *self.ledger.acknowledged().last().expect("a write");
        for Member { id, replica, .. } in &self.members {
            let rows = self.owned.wait(&format!("write {later} on {id}"), || {
                replica
                    .rows()
                    .and_then(|rows| if rows.contains(&later) { Ok(rows) } else { Err("it lags".into()) })
            });
            let lost: Vec<_> = acknowledged.difference(&rows).collect();
            let (count, of, first) = (lost.len(), acknowledged.len(), &lost[..lost.len().min(10)]);
            assert!(lost.is_empty(), "{id} has lost {count} of {of} acknowledged writes, first {first:?}");
        }
        let list: KeyList = self.owned.wait("the keys", || self.owned.orama(&["operator", "key", "list"]));
        let keys = list.keys.into_iter().map(|key| key.name).collect();
        assert!(self.keys.is_subset(&keys), "the registry acknowledged {:?} and has {keys:?}", self.keys);
    }

    fn removed_nodes_stay_out(&mut self) {
        let ids: BTreeSet<_> = self.members.iter().map(|member| member.id.as_str()).collect();
        for Member { id, replica, .. } in &self.members {
            self.owned.wait(&format!("exactly the members in Raft at {id}"), || {
                let nodes =
                    replica.ask(|database, address| database.get(address, "/nodes?nonvoters&timeout=1s"))?;
                let found = nodes.as_object().into_iter().flatten().map(|(id, _)| id.as_str());
                if found.collect::<BTreeSet<_>>() == ids { Ok(()) } else { Err(nodes.to_string()) }
            });
            self.owned.wait(&format!("no removed node among the WireGuard peers of {id}"), || {
                let status = self.owned.status(id).map_err(|error| error.to_string())?;
                let peers = status.wireguard.ok_or("no WireGuard")?.peers;
                let is_peer = |key: &&String| peers.iter().any(|peer| peer.public_key == **key);
                self.removed.iter().map(|node| &node.wireguard_key).find(is_peer).cloned().map_or(Ok(()), Err)
            });
        }
        for node in &self.removed {
            let lines = self.owned.fleet.machine(node.machine).console().lines_from(node.position).or_fail();
            assert!(
                !lines.iter().any(|line| line.contains("volume open")),
                "a removed node unlocked: {lines:?}"
            );
        }
    }

    /// Asks the gateway of a node that no fault touches. A node that is off must never count as healthy.
    pub fn compare_health(&mut self, faults: &[Fault], since: Instant) {
        let touched = |node: &usize| {
            faults.iter().any(|fault| match fault {
                Fault::PowerCut(nodes) | Fault::Partition(nodes) | Fault::OneWayPartition(nodes) => {
                    nodes.contains(node)
                }
                Fault::FullDisk(one) | Fault::Pause(one) | Fault::Starve(one) => one == node,
            })
        };
        let Some(asked) = (0..self.members.len()).find(|node| !touched(node)) else { return };
        self.owned.lead_through([self.members[asked].machine]);
        let report = self.owned.report();
        self.ask_all_gateways();
        let Ok(report) = report else {
            *self.known_failures.entry(NO_REPORT).or_default() += 1;
            return;
        };
        for Member { id, machine, client, .. } in &self.members {
            let healthy = report.nodes.iter().any(|node| node.node_id == *id && node.healthy);
            assert!(
                !healthy || self.owned.fleet.machine(*machine).is_on(),
                "{id} is off and reported healthy"
            );
            if healthy && !client.served_since(since) {
                *self.known_failures.entry(FALSE_HEALTH).or_default() += 1;
            }
        }
    }
}
