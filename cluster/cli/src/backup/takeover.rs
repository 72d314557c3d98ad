//! Brings the services' credentials, stable secrets and placement from the backup of a lost cluster into the settings of a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_config::settings::credentials::INHERITED;
use orama_config::settings::services::Service;
use orama_config::settings::{Document, Scope, Settings};
use orama_policy::{Common, Policy};
use orama_protocol::backup::{CREDENTIALS_TABLE, Dump, FIRST_SECRET_TABLE, Part, node_part, split_part};
use orama_protocol::node_id;
use orama_protocol::statement::{Body as _, ClusterStatements};
use zeroize::Zeroizing;

use super::recovery::cell;
use crate::config::services::{holders, release_policies};
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::selection::address_of;
use crate::text::printable;
use crate::wallet::{Verifiers, Wallet};
use crate::{config, statement};

/// What the restore of a whole backup brings back beside the credentials. A restore of some parts brings back none of
/// it, since the cluster's other data stays in use.
#[derive(Default)]
pub struct Inheritance {
    /// The node for each service whose data the lost cluster had on a single one.
    homes: BTreeMap<String, Ipv4Addr>,
    /// The services whose stable secret is replaced.
    stable_secrets: BTreeSet<String>,
}

impl Inheritance {
    /// `dump` is the backup's registry.
    pub fn of(
        (parts, gaps): (&[Part], &[String]),
        dump: &Dump,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<Self, Failure> {
        let state = statement::state(gateway)?;
        let policies = policies(gateway, &state, output);
        let mut homes = BTreeMap::new();
        for (name, former) in only_copies(parts, gaps) {
            let running = holders(&state, name).into_iter().filter(|(_, profile)| profile.run);
            let running = Vec::from_iter(running.filter_map(|(id, _)| address_of(id)));
            let home = running.iter().find(|node| **node == former).or(running.iter().min());
            if policies.iter().any(|policy| policy.name == name && policy.has_unshared_data()) {
                homes.extend(home.map(|home| (name.to_owned(), *home)));
            }
        }
        let (mut stable_secrets, used) = stable_secrets(parts, &policies);
        let named = printable(&Vec::from_iter(used.iter().map(String::as_str)).join(", "), 500);
        if first_secret(dump).is_none() {
            stable_secrets.clear();
            if !used.is_empty() {
                output.warning(&format!(
                    "the backup is too old to have the stable secret of {named}; data that was encrypted with it will not open"
                ));
            }
        } else if !stable_secrets.is_empty()
            && (config::may_roll_back(&state) || config::older_node(gateway, &state).is_some())
        {
            // Release 0.5 ignores inherited secrets. Its services would encrypt data with the derived ones, and
            // could not read that data once an update made them use the inherited ones.
            stable_secrets.clear();
            if !used.is_empty() {
                let what =
                    format!("cannot restore the stable secret of {named}: a node may run an older release");
                return Err(Failure::new(Exit::Failed, what)
                    .next("start and update all nodes, and run `orama release finalize` first"));
            }
        }
        Ok(Self { homes, stable_secrets })
    }

    /// Returns the part under the name that says where it goes.
    pub fn target(&self, part: &Part) -> Part {
        let service = split_part(&part.name).0;
        let name =
            self.homes.get(service).map_or_else(|| part.name.clone(), |home| node_part(service, *home));
        Part { name, ..part.clone() }
    }

    pub fn consequences(&self) -> impl Iterator<Item = String> {
        let homes =
            self.homes.iter().map(|(service, home)| format!("{service} runs only on {}", node_id(*home)));
        homes.chain(
            self.stable_secrets.iter().map(|service| format!("the stable secret of {service} is replaced")),
        )
    }

    /// Turns each service off on all other nodes, since only then do its connections go to its home.
    fn place(&self, mut document: Document, state: &ClusterStatements) -> Result<Document, Failure> {
        for (name, home) in &self.homes {
            let members = state.nodes.keys().chain(state.silent.keys());
            for (scope, run) in placement(name, &node_id(*home), &document.lenient().0, members) {
                let service = Service { run: Some(run), ..document.service(&scope, name) };
                document = document.with_service(&scope, name, &service).map_err(|error| {
                    Failure::new(Exit::Failed, format!("cannot restore the placement of {name}: {error}"))
                })?;
            }
        }
        Ok(document)
    }
}

/// Returns the services that have one part of files, with its node. A gap may stand for another node's part.
fn only_copies<'a>(parts: &'a [Part], gaps: &[String]) -> Vec<(&'a str, Ipv4Addr)> {
    let of_nodes = Vec::from_iter(parts.iter().filter_map(|part| match split_part(&part.name) {
        (service, Some(node)) => Some((service, node)),
        (_, None) => None,
    }));
    let is_only = |(name, _): &(&str, Ipv4Addr)| {
        of_nodes.iter().filter(|(other, _)| other == name).count() == 1
            && !gaps.iter().any(|gap| gap.starts_with(&format!("{name}:")))
    };
    of_nodes.iter().copied().filter(is_only).collect()
}

/// Returns the values of `run` after which the settings name only `home`.
fn placement<'a>(
    name: &str,
    home: &str,
    settings: &Settings,
    members: impl Iterator<Item = &'a String>,
) -> Vec<(Scope, bool)> {
    let others = members.filter(|id| *id != home && settings.assigns(id, name));
    let own = [(Scope::Node(home.into()), true), (Scope::Cluster, false)];
    own.into_iter().chain(others.map(|id| (Scope::Node(id.clone()), false))).collect()
}

/// Returns the profiles of the new cluster's releases. One that cannot be read does not stop the restore.
fn policies(gateway: &Gateway, state: &ClusterStatements, output: &Output) -> Vec<Policy> {
    let names = BTreeSet::from_iter(state.nodes.values().flat_map(|node| node.profiles.keys()));
    let read = names.into_iter().flat_map(|name| release_policies(gateway, state, name));
    let warn = |failure: Failure| {
        output.warning(&format!("{}; its placement and stable secret may not be restored", failure.what()));
    };
    read.filter_map(|policy| policy.map_err(warn).ok()).collect()
}

/// Returns the services whose stable secret is inherited, and those of them that a profile uses. A revised profile may
/// come to use that of any service with restored files. A service keeps its secret while it keeps its own data.
fn stable_secrets(parts: &[Part], policies: &[Policy]) -> (BTreeSet<String>, BTreeSet<String>) {
    let has_part = |name: &str| parts.iter().any(|part| split_part(&part.name).0 == name);
    let mut used = BTreeSet::from_iter(policies.iter().flat_map(|it| it.stable_secrets()).map(str::to_owned));
    used.retain(|name| has_part(name) || policies.iter().all(|it| it.name != *name || it.backup.is_none()));
    let with_files = parts.iter().map(|part| split_part(&part.name)).filter(|(_, node)| node.is_some());
    (with_files.map(|(name, _)| name.to_owned()).chain(used.clone()).collect(), used)
}

fn first_secret(dump: &Dump) -> Option<&str> {
    cell(dump.tables.get(FIRST_SECRET_TABLE)?.first()?.first()?)
}

pub fn parse(registry: &[u8]) -> Result<Dump, Failure> {
    let damaged = |_| Failure::new(Exit::Failed, "cannot restore: the backup's registry is damaged");
    serde_json::from_slice(registry).map_err(damaged)
}

/// Returns what another cluster's gateway may see. The source of a backup may still be running with its first secret.
pub fn without_first_secret(mut dump: Dump) -> Zeroizing<Vec<u8>> {
    dump.tables.remove(FIRST_SECRET_TABLE);
    Zeroizing::new(serde_json::to_vec(&dump).expect("a dump is JSON"))
}

/// A credential that the new cluster already has keeps its value.
pub fn take_over(
    dump: &Dump,
    inheritance: &Inheritance,
    gateway: &Gateway,
    wallet: &Wallet,
    output: &Output,
) -> Result<(), Failure> {
    let failed = |why: &str| Failure::new(Exit::Failed, format!("cannot restore the credentials: {why}"));
    let rows = dump.tables.get(CREDENTIALS_TABLE).map_or(&[][..], Vec::as_slice);
    if rows.is_empty() && inheritance.consequences().next().is_none() {
        return Ok(());
    }
    let state = statement::state_with_secrets(gateway)?;
    let before = config::signed(&state)?;
    let mut after = inheritance.place(before.clone(), &state)?;
    if let Some(first) = first_secret(dump).map(|first| Common::new(first, Vec::new())) {
        for name in &inheritance.stable_secrets {
            let set = after.with_credential(INHERITED, name, Some(&first.stable_secret_of(name)));
            after = set.map_err(|error| failed(&error.to_string()))?;
        }
    }
    for row in rows {
        let [service, name, value] = Vec::from_iter(row.iter().filter_map(cell))[..] else {
            return Err(failed("a row of them is damaged"));
        };
        // A stable secret that the lost cluster had inherited itself takes the place of the derived one.
        let is_wanted = match service {
            INHERITED => inheritance.stable_secrets.contains(name),
            _ => !before.has_credential(service, name),
        };
        if is_wanted {
            after = after
                .with_credential(service, name, Some(value))
                .map_err(|error| failed(&error.to_string()))?;
            output.progress(&format!("restoring the credential {name} of {service}"));
        }
    }
    inheritance.consequences().for_each(|line| output.progress(&line));
    if before.changes(&after).is_empty() {
        return Ok(());
    }
    let mut draft = config::draft(&state, &after)?;
    if let Some(owner) = statement::position(&state, Document::KIND)?.1 {
        draft = statement::signed(draft, wallet, &owner, Verifiers::Cluster(gateway), output)?;
    }
    statement::send(gateway, &draft).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_the_only_copy_if_no_other_part_or_gap_names_its_service() {
        let names = ["registry", "db_10.0.0.7", "logs_10.0.0.1", "logs_10.0.0.2", "half_10.0.0.1"];
        let part = |name: &str| Part { name: name.into(), format: "".into(), bytes: 0, sha256: "".into() };
        let gaps = ["half: the files of 1 nodes".to_owned()];
        assert_eq!(only_copies(&names.map(part), &gaps), [("db", Ipv4Addr::new(10, 0, 0, 7))]);
    }

    #[test]
    fn a_service_that_keeps_its_data_keeps_its_stable_secret() {
        let policy = |(name, backup): (&str, &str)| {
            let text = format!(
                "version = 1\nname = '{name}'\nbinary = '/a'\nuser.uid = 2001\nseccomp.mode = 'audit'\n{backup}\n\
                 filesystem.writable = ['/d']\nfile = [{{ path = '/d/a', text = '${{stable_secret}}' }}]"
            );
            Policy::parse(name, &text, &orama_policy::Sets::builtin()).unwrap()
        };
        let files = "backup.format = 'files'";
        let policies = [("restored", files), ("kept", files), ("stateless", "")].map(policy);
        let part = |name: &str| Part { name: name.into(), format: "".into(), bytes: 0, sha256: "".into() };
        let (all, used) =
            stable_secrets(&["rqlite", "restored_10.0.0.1", "plain_10.0.0.1"].map(part), &policies);
        assert_eq!(Vec::from_iter(all), ["plain", "restored", "stateless"]);
        assert_eq!(Vec::from_iter(used), ["restored", "stateless"]);
    }

    #[test]
    fn another_cluster_is_not_sent_the_first_secret() {
        let text = format!(
            r#"{{"schema":1,"certificate":"","tables":{{"{FIRST_SECRET_TABLE}":[["hunter2"]],"a":[[1]]}}}}"#
        );
        let dump = parse(text.as_bytes()).unwrap();
        assert_eq!(first_secret(&dump), Some("hunter2"));
        assert_eq!(&without_first_secret(dump)[..], br#"{"schema":1,"certificate":"","tables":{"a":[[1]]}}"#);
    }

    #[test]
    fn a_node_that_the_new_settings_name_beside_the_home_is_turned_off_too() {
        let settings = Settings::parse("node.'node-10.0.0.3'.services.db.run = true").unwrap();
        let members = [1, 2, 3].map(|last| format!("node-10.0.0.{last}"));
        let node = |index: usize| Scope::Node(members[index].clone());
        let expected = [(node(0), true), (Scope::Cluster, false), (node(2), false)];
        assert_eq!(placement("db", &members[0], &settings, members.iter()), expected);
    }
}
