//! The services whose only copy of data was on the node that is replaced. The new node gets that data from a backup
//! before the settings start them there, so that no client ever sees them empty.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use clap::Args;
use orama_config::settings::Settings;

use crate::config::services::release_policies;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::selection::address_of;
use crate::text::printable;
use crate::wallet::{Wallet, WalletArgs};
use crate::{config, statement};

#[derive(Args)]
pub struct DataArgs {
    /// Restore the data that only the old node had from this file of `orama backup create --output FILE`, instead of the cluster's bucket.
    #[arg(long, value_name = "FILE")]
    backup_file: Option<PathBuf>,
    /// Give up the data that only the old node had: its services start empty on the new one.
    #[arg(long, conflicts_with = "backup_file")]
    start_empty: bool,
}

/// The last backups of a lost node's files.
pub trait LastBackups {
    /// Says for each service how old its data will be.
    fn consequences(&self) -> Vec<String>;

    fn restore(
        &self,
        onto: Ipv4Addr,
        wallet: &Wallet,
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(), Failure>;
}

/// Finds them for these services and this node, in the file or else the bucket. `main` supplies it, since the module
/// `backup` imports this one.
pub type FindBackups = fn(
    (&[String], Ipv4Addr),
    Option<&Path>,
    (&Connection, &Gateway),
    &Wallet,
) -> Result<Box<dyn LastBackups>, Failure>;

pub enum LostData {
    Restored(Box<dyn LastBackups>),
    /// These services start empty. There are none if the node had no data of its own.
    GivenUp(Vec<String>),
}

impl LostData {
    /// Fails if the node had data that is neither in a backup nor given up.
    pub fn of(
        old: &str,
        (args, find): (&DataArgs, FindBackups),
        (wallet, opened): (&WalletArgs, &OnceCell<Wallet>),
        (connection, gateway): (&Connection, &Gateway),
    ) -> Result<Self, Failure> {
        let state = statement::state(gateway)?;
        let members = Vec::from_iter(state.nodes.keys().chain(state.silent.keys()).map(String::as_str));
        let mut services = Vec::new();
        for name in placed_only_on(old, &config::document(&state)?.lenient().0, &members) {
            // A service whose profile is unknown may have data too.
            let policies = release_policies(gateway, &state, &name);
            if policies.is_empty()
                || !policies.iter().all(|it| it.as_ref().is_ok_and(|it| !it.has_unshared_data()))
            {
                services.push(name);
            }
        }
        let Some(address) = address_of(old).filter(|_| !services.is_empty() && !args.start_empty) else {
            return Ok(Self::GivenUp(services));
        };
        if let Some(node_id) = config::older_node(gateway, &state) {
            let what = format!(
                "cannot restore {} ahead of its start: {node_id} runs an older release",
                services.join(", ")
            );
            return Err(Failure::new(Exit::Failed, what)
                .next("update that node, or add --start-empty and restore a backup afterwards"));
        }
        let wallet = Wallet::find_once(wallet, opened)?;
        let found = find((&services, address), args.backup_file.as_deref(), (connection, gateway), wallet);
        found.map(Self::Restored).map_err(|failure| {
            let what =
                format!("cannot restore {}, which only {old} ran: {}", services.join(", "), failure.what());
            Failure::new(Exit::Failed, printable(&what, 1000))
                .next("name a backup with --backup-file FILE, or give the data up with --start-empty")
        })
    }

    pub fn consequences(&self) -> Vec<String> {
        match self {
            Self::Restored(backups) => backups.consequences(),
            Self::GivenUp(services) => {
                services.iter().map(|name| format!("{name} starts empty, and loses all its data")).collect()
            }
        }
    }

    pub fn bring_to(
        &self,
        new: &str,
        (wallet, opened): (&WalletArgs, &OnceCell<Wallet>),
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(), Failure> {
        self.consequences().iter().for_each(|line| output.progress(line));
        let Self::Restored(backups) = self else { return Ok(()) };
        let onto =
            address_of(new).ok_or_else(|| Failure::new(Exit::Failed, "the new node's id is not valid"))?;
        backups.restore(onto, Wallet::find_once(wallet, opened)?, gateway, output)
    }
}

/// The connections of these services would follow the settings to the new node. Those of any other stay closed.
fn placed_only_on(old: &str, settings: &Settings, members: &[&str]) -> BTreeSet<String> {
    let off = settings.services.0.iter().filter(|(_, service)| service.run == Some(false));
    let is_only_there = |name: &&String| {
        settings.assigns(old, name) && members.iter().all(|id| *id == old || !settings.assigns(id, name))
    };
    off.map(|(name, _)| name).filter(is_only_there).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_service_that_no_other_member_runs_needs_its_data_back() {
        let text = "services = { alone.run = false, labelled.run = false, two.run = false, off.run = false }\n\
                    label.eu.services.labelled.run = true\n\
                    node.'node-10.0.0.2'.services = { alone.run = true, two.run = true, everywhere.run = true }\n\
                    node.'node-10.0.0.3'.services.two.run = true\n\
                    node.'node-10.0.0.9'.services.alone.run = true";
        let (old, mut settings) = ("node-10.0.0.2", Settings::parse(text).unwrap());
        settings.members.insert("eu".into(), [old.to_owned()].into());
        let found = placed_only_on(old, &settings, &["node-10.0.0.1", old, "node-10.0.0.3"]);
        assert_eq!(Vec::from_iter(found), ["alone", "labelled"]);
    }
}
