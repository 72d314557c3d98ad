//! Brings the services' credentials, stable secrets, homes and revised profiles from the backup of a lost cluster into
//! the settings of a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use orama_config::settings::credentials::INHERITED;
use orama_config::settings::homes::Home;
use orama_config::settings::{Document, Scope};
use orama_policy::{Common, Policy, State};
use orama_protocol::backup::{
    CREDENTIALS_TABLE, Dump, EXPORT_FORMAT, FIRST_SECRET_TABLE, Part, node_part, split_part,
};
use orama_protocol::node_id;
use orama_protocol::statement::{Body as _, ClusterStatements};
use zeroize::Zeroizing;

use super::recovery::cell;
use super::revisions::{Former, Revision};
use super::source::Chosen;
use crate::clients::gateway::Gateway;

use crate::commands::config;
use crate::commands::config::services::holders;
use crate::commands::config::{homes, revision};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::selection::address_of;
use crate::shared::statement;
use crate::shared::wallet::Wallet;
use crate::text::printable;

/// What the restore of a whole backup brings back beside the credentials. A restore of some parts brings back none of
/// it, since the cluster's other data stays in use.
#[derive(Default)]
pub struct Inheritance {
    /// The node for each service whose data the lost cluster had on a single one.
    homes: BTreeMap<String, Ipv4Addr>,
    /// The services whose stable secret is replaced.
    stable_secrets: BTreeSet<String>,
    /// Those of them that a profile uses.
    used_secrets: BTreeSet<String>,
    revisions: BTreeMap<String, Revision>,
    /// The services that the settings cannot turn off.
    pinned: BTreeSet<String>,
}

impl Inheritance {
    /// `dump` is the backup's registry.
    pub fn of(
        (chosen, parts): (&Chosen, &[Part]),
        dump: &Dump,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<Self, Failure> {
        let state = statement::state(gateway)?;
        let wallet = chosen.wallet.address()?;
        let mut policies = homes::policies(gateway, &state, output);
        let mut copies = only_copies(parts, &chosen.backup.summary().gaps);
        copies.retain(|(name, _)| policies.iter().any(|it| it.name == *name && it.state() == State::OneCopy));
        let homes = new_homes(&copies, &state, gateway)?;
        let former_homes =
            BTreeMap::from_iter(copies.iter().map(|(name, home)| ((*name).to_owned(), node_id(*home))));
        let pinned = homes.keys().filter(|name| homes::is_pinned(name, &policies)).cloned().collect();
        let current = (&config::document(&state)?, &state);
        let revise = |former: Former| former.revisions(&former_homes, current, (gateway, wallet), output);
        let revisions = Former::of(dump, &chosen.backup, wallet).map(revise).unwrap_or_default();
        policies.extend(revisions.values().map(|revision| revision.policy().clone()));
        let (mut stable_secrets, used) = stable_secrets(parts, &policies);
        if first_secret(dump).is_none() {
            stable_secrets.clear();
            if !used.is_empty() {
                let named = printable(&Vec::from_iter(used.iter().map(String::as_str)).join(", "), 500);
                output.warning(&format!(
                    "the backup is too old to have the stable secret of {named}; data that was encrypted with it will not open"
                ));
            }
        }
        Ok(Self { homes, stable_secrets, used_secrets: used, revisions, pinned })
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
        let revisions = self.revisions.iter().map(|(service, revision)| revision.consequence(service));
        homes.chain(revisions).chain(
            self.stable_secrets.iter().map(|service| format!("the stable secret of {service} is replaced")),
        )
    }

    /// Records each service's home, where it then waits for its data, and adds the revised profiles.
    fn apply(
        &self,
        mut document: Document,
        (gateway, state): (&Gateway, &ClusterStatements),
        wallet: &Wallet,
    ) -> Result<Document, Failure> {
        for (name, revision) in &self.revisions {
            let table = revision.table(document.service(&Scope::Cluster, name).run, wallet)?;
            document = document.with_service(&Scope::Cluster, name, &table).map_err(|error| {
                Failure::new(Exit::Failed, format!("cannot restore the profile of {name}: {error}"))
            })?;
        }
        for (name, home) in self.homes.iter().map(|(name, home)| (name, node_id(*home))) {
            if !self.pinned.contains(name) {
                document = homes::placed_on(document, name, &[&home], state)?;
            }
            let generation = statement::position(state, Document::KIND)?.0;
            document = document.with_home(name, &homes::record(gateway, &home, generation)?);
        }
        Ok(document)
    }
}

/// Chooses a home for each service among the nodes that run it: one that stays, and if possible at its former address.
fn new_homes(
    copies: &[(&str, Ipv4Addr)],
    state: &ClusterStatements,
    gateway: &Gateway,
) -> Result<BTreeMap<String, Ipv4Addr>, Failure> {
    if copies.is_empty() {
        return Ok(BTreeMap::new());
    }
    let leaving = homes::leaving(&config::nodes(gateway)?);
    let choose = |&(name, former): &(&str, Ipv4Addr)| {
        let running = holders(state, name).into_iter().filter(|(_, profile)| profile.run);
        let running = running.filter_map(|(id, _)| address_of(id));
        let home = running.min_by_key(|it| (leaving.contains(&node_id(*it)), *it != former, *it))?;
        Some((name.to_owned(), home))
    };
    Ok(copies.iter().filter_map(choose).collect())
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
pub fn without_first_secret(dump: &mut Dump) -> Zeroizing<Vec<u8>> {
    let secret = dump.tables.remove_entry(FIRST_SECRET_TABLE);
    let text = Zeroizing::new(serde_json::to_vec(dump).expect("a dump is JSON"));
    dump.tables.extend(secret);
    text
}

/// When a restore changes the settings.
#[derive(Clone, Copy)]
pub enum Stage<'a> {
    /// Before these parts are staged, for the secrets that their import programs may need.
    Before(&'a [Part]),
    /// Once all parts are staged, for everything else.
    Staged,
}

/// Returns whether the settings have changed. A credential that the new cluster already has keeps its value.
pub fn take_over(
    (dump, inheritance): (&Dump, &Inheritance),
    stage: Stage<'_>,
    gateway: &Gateway,
    wallet: &Wallet,
    output: &Output,
) -> Result<bool, Failure> {
    let failed = |why: &str| Failure::new(Exit::Failed, format!("cannot restore the credentials: {why}"));
    let is_due = |service: &str| match stage {
        Stage::Before(parts) => {
            parts.iter().any(|it| it.format == EXPORT_FORMAT && split_part(&it.name).0 == service)
        }
        Stage::Staged => true,
    };
    let is_staged = matches!(stage, Stage::Staged);
    let inherits = |name: &str| {
        inheritance.stable_secrets.contains(name)
            && is_due(name)
            && (is_staged || inheritance.used_secrets.contains(name))
    };
    let rows = dump.tables.get(CREDENTIALS_TABLE).map_or(&[][..], Vec::as_slice);
    let has_imports =
        matches!(stage, Stage::Before(parts) if parts.iter().any(|it| it.format == EXPORT_FORMAT));
    if !(is_staged || has_imports) || (rows.is_empty() && inheritance.consequences().next().is_none()) {
        return Ok(false);
    }
    let state = statement::state_with_secrets(gateway)?;
    let before = config::signed(&state)?;
    let mut after = before.clone();
    if is_staged {
        after = inheritance.apply(after, (gateway, &state), wallet)?;
        inheritance.consequences().for_each(|line| output.progress(&line));
    }
    if let Some(first) = first_secret(dump).map(|first| Common::new(first, Vec::new())) {
        for name in inheritance.stable_secrets.iter().filter(|name| inherits(name)) {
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
            INHERITED => inherits(name),
            _ => is_due(service) && !before.has_credential(service, name),
        };
        if is_wanted {
            after = after
                .with_credential(service, name, Some(value))
                .map_err(|error| failed(&error.to_string()))?;
            output.progress(&format!("restoring the credential {name} of {service}"));
        }
    }
    if before.changes(&after).is_empty() {
        return Ok(false);
    }
    let sent = revision::send(gateway, &state, &revision::drafts(&state, &after)?, &|| Ok(wallet), output)?;
    let is_new = |home: &Home| sent.has_settings && home.generation == sent.delivery.sequence;
    // A node takes the data for the generation that it knows.
    for (name, home) in after.homes().iter().filter(|(_, home)| is_new(home)) {
        homes::await_record(gateway, (name, &home.node), home.generation)?;
    }
    Ok(true)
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
        let mut dump = parse(text.as_bytes()).unwrap();
        assert_eq!(
            &without_first_secret(&mut dump)[..],
            br#"{"schema":1,"certificate":"","tables":{"a":[[1]]}}"#
        );
        assert_eq!(first_secret(&dump), Some("hunter2"));
    }
}
