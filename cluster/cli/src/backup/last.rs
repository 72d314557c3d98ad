//! Finds the last backup of a lost node's files, and restores them onto a node that does not run their service yet.

use std::net::Ipv4Addr;
use std::path::Path;

use orama_backup::{Backup, Source, context};
use orama_protocol::backup::{BackupList, Part, UNPLACED_FILES_FORMAT, node_part, split_part};

use super::lineage::Lineage;
use super::restore::{Stager, carry_out};
use super::source::{self, SourceArgs, unreadable};
use crate::backup_client::status;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::node::replace::LastBackups;
use crate::output::Output;
use crate::text;
use crate::wallet::Wallet;

struct Found {
    source: Box<dyn Source>,
    lineage: Lineage,
    parts: Vec<(Backup, Part)>,
}

/// Fails unless the cluster has a backup of each service's files on that node.
pub fn find_last(
    (services, node): (&[String], Ipv4Addr),
    file: Option<&Path>,
    (connection, gateway): (&Connection, &Gateway),
    wallet: &Wallet,
) -> Result<Box<dyn LastBackups>, Failure> {
    let (source, lineage) = (SourceArgs::of(file).open(connection)?, Lineage::of(wallet.address()?));
    let (list, cluster_id) = (source::list(&*source, &lineage)?, status(gateway)?.cluster_id);
    let mut parts = Vec::new();
    for service in services {
        let name = node_part(service, node);
        let id = newest_with(&name, &list, &cluster_id)?;
        let backup = lineage.read(&*source, id).map_err(unreadable(&format!("cannot use backup {id}")))?;
        let part = backup.manifest.parts.iter().find(|part| part.name == name).cloned();
        parts.push((backup, part.ok_or_else(|| lacking(&name))?));
    }
    Ok(Box::new(Found { source, lineage, parts }))
}

impl LastBackups for Found {
    fn consequences(&self) -> Vec<String> {
        let line = |(backup, part): &(Backup, Part)| {
            let summary = backup.summary();
            let seconds = summary.at.parse().map(|at| jiff::Timestamp::now().duration_since(at).as_secs());
            let age = seconds.map_or("of unknown age".into(), |seconds| {
                format!("{} old", text::span(seconds.try_into().unwrap_or(0)))
            });
            let (service, id) = (split_part(&part.name).0, summary.id);
            format!("{service} returns to backup {id}, which is {age}, and loses all later writes")
        };
        self.parts.iter().map(line).collect()
    }

    fn restore(
        &self,
        onto: Ipv4Addr,
        wallet: &Wallet,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(), Failure> {
        for (backup, part) in &self.parts {
            let identity = self.lineage.identity(&*self.source, &backup.key, wallet)?;
            let name = node_part(split_part(&part.name).0, onto);
            let target = Part { name, format: UNPLACED_FILES_FORMAT.into(), ..part.clone() };
            let stage = |stager: &mut Stager<'_>, target: &Part| {
                let content =
                    backup.open_part(&*self.source, &identity, part).map_err(context(&part.name))?;
                stager.send(&part.name, &format!("part={}", target.name), content)
            };
            carry_out(gateway, wallet, (&backup.manifest.id, false, vec![target]), output, stage)?;
        }
        Ok(())
    }
}

/// Backups from after the node was lost lack its part. An incomplete backup counts, since each of its parts is whole.
fn newest_with<'a>(part: &str, list: &'a BackupList, cluster_id: &str) -> Result<&'a str, Failure> {
    let newest = list.backups.iter().rfind(|it| it.cluster_id == cluster_id && it.parts.contains_key(part));
    let newest = newest.ok_or_else(|| lacking(part))?;
    source::check_none_is_hidden(list, Some(newest)).map(|()| newest.id.as_str())
}

fn lacking(part: &str) -> Failure {
    Failure::new(Exit::NotFound, format!("no backup of this cluster has the part {part}"))
}

#[cfg(test)]
mod tests {
    use orama_protocol::backup::Summary;

    use super::*;

    #[test]
    fn the_newest_backup_with_the_part_is_chosen_unless_a_damaged_one_may_be_newer() {
        let backup = |number: u8, cluster: &str, part: &str| Summary {
            id: format!("{number}-{cluster}-0"),
            cluster_id: cluster.into(),
            cluster_name: String::new(),
            at: String::new(),
            parts: [(part.to_owned(), 1)].into(),
            pins: 0,
            pins_without_content: 0,
            gaps: vec!["rqlite".into()],
        };
        let backups = [(1, "ours", "db"), (3, "ours", "db"), (4, "theirs", "db"), (5, "ours", "other")];
        let backups = backups.map(|(number, cluster, part)| backup(number, cluster, part)).into();
        let mut list = BackupList { backups, rejected: [("2-ours-0".into(), "damaged".into())].into() };
        assert_eq!(newest_with("db", &list, "ours").unwrap(), "3-ours-0");
        assert!(newest_with("files", &list, "ours").unwrap_err().what().contains("has the part files"));
        list.rejected.insert("4-ours-0".into(), "damaged".into());
        assert!(newest_with("db", &list, "ours").unwrap_err().what().contains("4-ours-0: damaged"));
    }
}
