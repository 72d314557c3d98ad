//! Finds the last backup of each service of a lost node, and restores it onto the node at which the service waits.

use std::net::Ipv4Addr;
use std::path::Path;

use orama_backup::{Backup, Source, context};
use orama_protocol::backup::{BackupList, Part, Summary, node_part, split_part, unplaced};

use super::lineage::Lineage;
use super::restore::{Stager, stage_all};
use super::source::{self, SourceArgs, unreadable};
use crate::clients::gateway::Gateway;
use crate::commands::node::replace::{LastBackups, LostServices};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::backup_client::status;
use crate::shared::connection::Connection;
use crate::shared::wallet::Wallet;
use crate::text;

struct Found {
    source: Box<dyn Source>,
    lineage: Lineage,
    parts: Vec<(Backup, Part)>,
}

/// Fails unless the cluster has a backup of each service's home.
pub fn find_last(
    services: &LostServices,
    file: Option<&Path>,
    (connection, gateway): (&Connection, &Gateway),
    wallet: &Wallet,
) -> Result<Box<dyn LastBackups>, Failure> {
    let (source, lineage) = (SourceArgs::of(file).open(connection)?, Lineage::of(wallet.address()?));
    let (list, cluster_id) = (source::list(&*source, &lineage)?, status(gateway)?.cluster_id);
    let mut parts = Vec::new();
    for (service, home) in services {
        let (id, name) = newest_with((service, *home), &list, &cluster_id)?;
        let backup = lineage.read(&*source, id).map_err(unreadable(&format!("cannot use backup {id}")))?;
        let part = backup.manifest.parts.iter().find(|part| part.name == name).cloned();
        parts.push((backup, part.ok_or_else(|| lacking(service))?));
    }
    Ok(Box::new(Found { source, lineage, parts }))
}

impl LastBackups for Found {
    fn consequences(&self) -> Vec<String> {
        let line = |(backup, part): &(Backup, Part)| {
            let seconds = jiff::Timestamp::now().as_second() - backup.part_time(part);
            let (service, id) = (split_part(&part.name).0, &backup.manifest.id);
            let age = text::span(seconds.try_into().unwrap_or(0));
            format!("{service} returns to backup {id}, which is {age} old, and loses all later writes")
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
            let target = Part { name, format: unplaced(&part.format), ..part.clone() };
            let stage = |stager: &mut Stager<'_>, target: &Part| {
                let content =
                    backup.open_part(&*self.source, &identity, part).map_err(context(&part.name))?;
                stager.send(&part.name, &format!("part={}", target.name), content)
            };
            stage_all(gateway, wallet, (&backup.manifest.id, false, vec![target]), output, stage)?
                .switch()?;
        }
        Ok(())
    }
}

/// Returns the id of a backup, and the part. Backups from after the node was lost lack it. An incomplete backup counts,
/// since each of its parts is whole.
fn newest_with<'a>(
    (service, home): (&str, Option<Ipv4Addr>),
    list: &'a BackupList,
    cluster_id: &str,
) -> Result<(&'a str, String), Failure> {
    let part_of = |backup: &Summary| {
        let parts = Vec::from_iter(backup.parts.keys().filter(|name| split_part(name).0 == service));
        let is_whole = !backup.gaps.iter().any(|gap| gap.starts_with(&format!("{service}:")));
        match (home.map(|home| node_part(service, home)), &parts[..]) {
            (Some(name), _) => parts.contains(&&name).then_some(name),
            (None, [only]) => is_whole.then(|| (*only).clone()),
            (None, _) => None,
        }
    };
    let mut ours = list.backups.iter().rev().filter(|backup| backup.cluster_id == cluster_id);
    let (newest, part) = ours.find_map(|it| Some((it, part_of(it)?))).ok_or_else(|| lacking(service))?;
    source::check_none_is_hidden(list, Some(newest)).map(|()| (newest.id.as_str(), part))
}

fn lacking(service: &str) -> Failure {
    Failure::new(Exit::NotFound, format!("no backup of this cluster has the home's copy of {service}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_backup_with_the_part_is_chosen_unless_a_damaged_one_may_be_newer() {
        let backup = |number: u8, cluster: &str, part: &str| Summary {
            id: format!("{number}-{cluster}-0"),
            cluster_id: cluster.into(),
            cluster_name: String::new(),
            at: String::new(),
            parts: part.split(' ').map(|name| (name.to_owned(), 1)).collect(),
            pins: 0,
            pins_without_content: 0,
            gaps: vec!["rqlite".into()],
        };
        let backups = [
            (1, "ours", "db_10.0.0.1"),
            (3, "ours", "db_10.0.0.1 db_10.0.0.2"),
            (4, "theirs", "db_10.0.0.2"),
            (5, "ours", "other"),
        ];
        let backups = backups.map(|(number, cluster, part)| backup(number, cluster, part)).into();
        let mut list = BackupList { backups, rejected: Default::default() };
        let home = Some(Ipv4Addr::new(10, 0, 0, 2));
        assert_eq!(newest_with(("db", home), &list, "ours").unwrap(), ("3-ours-0", "db_10.0.0.2".into()));
        // After a move, the part with the home's address may be a spare copy from before.
        assert_eq!(newest_with(("db", None), &list, "ours").unwrap(), ("1-ours-0", "db_10.0.0.1".into()));
        assert!(newest_with(("files", home), &list, "ours").unwrap_err().what().contains("copy of files"));
        list.rejected.insert("4-ours-0".into(), "damaged".into());
        assert!(newest_with(("db", home), &list, "ours").unwrap_err().what().contains("4-ours-0: damaged"));
    }
}
