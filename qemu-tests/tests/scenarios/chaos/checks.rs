//! What must hold after faults have healed.

use std::collections::BTreeSet;
use std::time::Instant;

use orama_protocol::gateway::CustodyReport;
use qemu_tests::outcome::OrFail;

use super::cluster::{Cluster, Member};

impl Cluster {
    pub fn check(&mut self) {
        let healed = Instant::now();
        self.all_unlock_and_are_healthy();
        for Member { id, client, .. } in &self.members {
            let served = || client.served_since(healed).then_some(()).ok_or("it is reported healthy");
            self.owned.wait(&format!("a write through {id}"), served);
        }
        self.no_write_is_lost();
        self.store_serves(healed);
        self.page_has_its_version();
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

    /// Replicas may lag, so the clients pause until all copies are the same, unacknowledged rows included.
    fn no_write_is_lost(&self) {
        self.ledger.set_paused(true);
        let acknowledged = self.ledger.acknowledged();
        self.owned.wait("every acknowledged row, and the same rows, on every replica", || {
            let copies =
                self.members.iter().map(|member| member.replica.rows()).collect::<Result<Vec<_>, _>>()?;
            for (Member { id, .. }, rows) in self.members.iter().zip(&copies) {
                let lost: Vec<_> = acknowledged.difference(rows).collect();
                if !lost.is_empty() {
                    let (count, of, first) = (lost.len(), acknowledged.len(), &lost[..lost.len().min(10)]);
                    return Err(format!("{id} lacks {count} of {of} acknowledged writes, first {first:?}"));
                }
            }
            let counts: Vec<_> = copies.iter().map(BTreeSet::len).collect();
            if all_equal(&copies) {
                Ok(())
            } else {
                Err(format!("the replicas have diverged: {counts:?} rows"))
            }
        });
        self.owned.wait("every acknowledged key, and the same tables, in every copy of the registry", || {
            let dumps = self.members.iter().map(|member| member.replica.registry_dump());
            let dumps = dumps.collect::<Result<Vec<_>, _>>()?;
            for (Member { id, .. }, dump) in self.members.iter().zip(&dumps) {
                let keys: Vec<_> =
                    dump.lines().filter(|line| line.contains("INTO \"operator_keys\"")).collect();
                let has = |key: &&String| keys.iter().any(|line| line.contains(&format!("'{key}'")));
                if let Some(key) = self.keys.iter().find(|key| !has(key)) {
                    return Err(format!("the registry on {id} lacks {key}"));
                }
                if let Some((ours, first)) = dump.lines().zip(dumps[0].lines()).find(|(a, b)| a != b) {
                    return Err(format!("the registry on {id} has {ours:.200}, the first one {first:.200}"));
                }
            }
            if all_equal(&dumps) {
                Ok(())
            } else {
                Err("the copies of the registry have diverged".to_owned())
            }
        });
        self.ledger.set_paused(false);
    }

    /// Also notes the restarts, as it has each node's status.
    fn removed_nodes_stay_out(&mut self) {
        let ids: BTreeSet<_> = self.members.iter().map(|member| member.id.as_str()).collect();
        self.restarts.clear();
        for Member { id, replica, .. } in &self.members {
            self.owned.wait(&format!("exactly the members in Raft at {id}"), || {
                let nodes =
                    replica.ask(|database, address| database.get(address, "/nodes?nonvoters&timeout=1s"))?;
                let found = nodes.as_object().into_iter().flatten().map(|(id, _)| id.as_str());
                if found.collect::<BTreeSet<_>>() == ids { Ok(()) } else { Err(nodes.to_string()) }
            });
            let services =
                self.owned.wait(&format!("no removed node among the WireGuard peers of {id}"), || {
                    let status = self.owned.status(id).map_err(|error| error.to_string())?;
                    let peers = status.wireguard.ok_or("no WireGuard")?.peers;
                    let is_peer = |key: &&String| peers.iter().any(|peer| peer.public_key == **key);
                    let removed = self.removed.iter().map(|node| &node.wireguard_key).find(is_peer);
                    removed.cloned().map_or(Ok(status.services), Err)
                });
            for (name, service) in services {
                let last = service.last_restart.map(|last| (service.restarts, last.cause));
                self.restarts.extend(last.map(|last| (format!("{name} on {id}"), last)));
            }
        }
        for node in &self.removed {
            let lines = self.owned.fleet.machine(node.machine).console().lines_from(node.position).or_fail();
            assert!(
                !lines.iter().any(|line| line.contains("volume open")),
                "a removed node unlocked: {lines:?}"
            );
        }
    }
}

fn all_equal<T: PartialEq>(copies: &[T]) -> bool {
    copies.windows(2).all(|pair| pair[0] == pair[1])
}
