//! The services whose home was the node that is replaced. The settings make the new node their home, where they wait
//! until a backup has been restored, so that no client ever sees them empty.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use orama_config::settings::{Document, Settings};
use orama_protocol::service_data::OwnData;
use orama_protocol::statement::{Body as _, ClusterStatements};

use super::plan::Plan;
use crate::clients::gateway::Gateway;
use crate::commands::config;
use crate::commands::config::homes;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::selection::address_of;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::shared::{fleet, statement};
use crate::suggest;
use crate::text::printable;
use crate::wait::Wait;

/// How long a restored service gets to fetch its image and start.
const HEALTH_LIMIT: Duration = Duration::from_secs(180);

#[derive(Args)]
pub struct DataArgs {
    /// Restore the old node's services from this backup file, and not from the cluster's bucket.
    #[arg(long, value_name = "FILE")]
    backup_file: Option<PathBuf>,
    /// Give up the data that only the old node had: its services start empty on the new one.
    #[arg(long, conflicts_with = "backup_file")]
    start_empty: bool,
}

/// The last backups of a lost node's services.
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

/// Each service, with its home's address if it has never had another. Only then is it known which of several parts in
/// a backup is the home's.
pub type LostServices = BTreeMap<String, Option<Ipv4Addr>>;

/// Finds them in the file, or else the bucket. `main` supplies it, since the module `backup` imports this one.
pub type FindBackups = fn(
    &LostServices,
    Option<&Path>,
    (&Connection, &Gateway),
    &Wallet,
) -> Result<Box<dyn LastBackups>, Failure>;

#[derive(Default)]
pub struct LostData {
    pub services: LostServices,
    /// Without them, the services start empty.
    backups: Option<Box<dyn LastBackups>>,
}

impl LostData {
    /// Fails if the node had data that is neither in a backup nor given up. `new` is known once it is enrolled.
    pub fn of(
        (plan, new): (&Plan, Option<&str>),
        (args, find): (&DataArgs, FindBackups),
        (wallet, opened): (&WalletArgs, &OnceCell<Wallet>),
        (connection, gateway): (&Connection, &Gateway),
    ) -> Result<Self, Failure> {
        let old = plan.node_id.as_str();
        let state = statement::state(gateway)?;
        let settings = config::document(&state)?.lenient().0;
        let mut services = lost(old, new, homes::survey(gateway, &state), &settings, &state);
        // An earlier run may have made the new node their home.
        let on_new = new.map(|new| homes::status(gateway, new)).transpose()?.and_then(|it| it.own_data);
        for (name, _) in on_new.into_iter().flatten().filter(|(_, data)| data.awaits_data) {
            let home = address_of(old).filter(|_| plan.first_home_of.contains(&name));
            services.insert(name, home);
        }
        if services.is_empty() || args.start_empty {
            return Ok(Self { services, backups: None });
        }
        let names = printable(&Vec::from_iter(services.keys().map(String::as_str)).join(", "), 300);
        let wallet = Wallet::find_once(wallet, opened)?;
        let found = find(&services, args.backup_file.as_deref(), (connection, gateway), wallet).map_err(
            |failure| {
                let what = format!("cannot restore {names}, whose data was on {old}: {}", failure.what());
                Failure::new(Exit::Failed, printable(&what, 1000))
                    .next("name a backup with --backup-file FILE, or give the data up with --start-empty")
            },
        )?;
        Ok(Self { services, backups: Some(found) })
    }

    pub fn consequences(&self) -> Vec<String> {
        let given_up = |name| format!("{name} starts empty, and loses all its data");
        self.backups
            .as_ref()
            .map_or_else(|| self.services.keys().map(given_up).collect(), |it| it.consequences())
    }

    /// Returns the settings in which `new` is the home of these services.
    pub fn rehome(
        &self,
        mut document: Document,
        new: &str,
        (gateway, state): (&Gateway, &ClusterStatements),
        output: &Output,
    ) -> Result<Document, Failure> {
        if self.services.is_empty() {
            return Ok(document);
        }
        let mut home = homes::record(gateway, new, statement::position(state, Document::KIND)?.0)?;
        home.accept_loss = self.backups.is_none();
        let policies = homes::policies(gateway, state, output);
        for name in self.services.keys() {
            if !homes::is_pinned(name, &policies) {
                document = homes::placed_on(document, name, &[new], state)?;
            }
            document = document.with_home(name, &home);
        }
        Ok(document)
    }

    /// Call it once the settings of [`Self::rehome`] are stored.
    pub fn bring_to(
        &self,
        new: &str,
        (wallet, opened): (&WalletArgs, &OnceCell<Wallet>),
        gateway: &Gateway,
        output: &Output,
    ) -> Result<(), Failure> {
        let Some(backups) = &self.backups else { return Ok(()) };
        let records = config::document(&statement::state(gateway)?)?.homes();
        for (name, home) in records.iter().filter(|(name, _)| self.services.contains_key(*name)) {
            homes::await_record(gateway, (name, new), home.generation)?;
        }
        let onto =
            address_of(new).ok_or_else(|| Failure::new(Exit::Failed, "the new node's id is not valid"))?;
        backups.restore(onto, Wallet::find_once(wallet, opened)?, gateway, output)
    }

    /// Waits until the services are healthy on `new`, which may still be fetching their images. The replacement is
    /// complete either way, so a slow service is only a warning.
    pub fn await_health(&self, new: &str, limit: Duration, gateway: &Gateway, output: &Output) {
        let mut wait = Wait::up_to(limit.min(HEALTH_LIMIT)).every(Duration::from_secs(1));
        loop {
            let report = config::nodes(gateway).ok();
            let node =
                report.iter().flat_map(fleet::nodes).find(|node| node.node_id == new && node.reachable);
            let is_unwell =
                |name: &&str| node.is_none_or(|it| it.unhealthy_services.iter().any(|it| it == name));
            let unwell = Vec::from_iter(self.services.keys().map(String::as_str).filter(is_unwell));
            if unwell.is_empty() {
                return;
            }
            let names = printable(&unwell.join(", "), 200);
            if !wait.again(&format!("waiting for {names} to become healthy")) {
                let status = suggest::command(&["node", "status", "--node-id", new]);
                return output.warning(&format!("not yet healthy on {new}: {names}; `{status}` says why"));
            }
        }
    }
}

/// Returns the services whose home is `old`, unless the owner has turned them off there. Once `new` is enrolled, it
/// may have the same id.
fn lost(
    old: &str,
    new: Option<&str>,
    services: BTreeMap<String, OwnData>,
    settings: &Settings,
    state: &ClusterStatements,
) -> LostServices {
    let is_lost = |(name, data): &(String, OwnData)| {
        data.home.as_deref() == Some(old)
            && (new != Some(old) || data.is_home_gone)
            && homes::runs(settings, state, old, name)
    };
    let found = services.into_iter().filter(is_lost);
    found.map(|(name, data)| (name, address_of(old).filter(|_| data.generation == 0))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_decides_whatever_the_placement_and_a_successor_with_its_id_is_not_restored_twice() {
        let old = "node-10.0.0.2";
        let data = |(name, home, generation, is_gone): (&str, &str, u64, bool)| {
            let mut data = OwnData::default();
            (data.home, data.generation, data.is_home_gone) = (Some(home.into()), generation, is_gone);
            (name.to_owned(), data)
        };
        let services = [
            ("first", old, 0, true),
            ("moved", old, 4, true),
            ("back", old, 9, false),
            ("off", old, 0, true),
            ("other", "node-10.0.0.1", 0, false),
        ];
        let settings = Settings::parse("services.off.run = false").unwrap();
        let found = lost(old, Some(old), services.map(data).into(), &settings, &ClusterStatements::default());
        assert_eq!(found, [("first".into(), address_of(old)), ("moved".into(), None)].into());
    }
}
