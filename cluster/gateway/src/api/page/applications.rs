//! The table of applications in the fleet overview: the services that the owner has deployed or added. Their
//! names and labels come from users, so they go only through maud's escaping and are never shown as commands.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use maud::{Html, html};
use orama_config::settings::deployments::Version;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::gateway::FleetReport;
use orama_protocol::services::{Directory, Listing};

use super::view::{ago, with_code};
use crate::clients::sql::SqlError;
use crate::clock::rfc3339;
use crate::registry::Registry;

const COLUMNS: [&str; 5] = ["APPLICATION", "VERSION", "INSTANCES", "ADDRESS", "BACKUP"];

/// What the registry knows of the applications.
pub struct Applications {
    /// The last version of each. A service that was added without an image has none.
    versions: BTreeMap<String, Option<Version>>,
    /// When each part of a backup was last saved, in Unix seconds.
    backup_times: BTreeMap<String, i64>,
}

impl Applications {
    pub fn read(registry: &Registry) -> Result<Self, SqlError> {
        let document = registry.merged_settings()?.document;
        let mut deployed = document.deployments().map_err(SqlError::Failed)?;
        let versions = document.declarations().map_err(SqlError::Failed)?.into_keys().map(|name| {
            let last = deployed.remove(&name).and_then(|mut history| history.pop());
            (name, last)
        });
        Ok(Self { versions: versions.collect(), backup_times: registry.backup_times()? })
    }

    /// `directory` is empty on an external gateway.
    pub fn show(&self, report: &FleetReport, directory: &Directory) -> Html {
        let row = |name: &str, last: Option<&Version>| {
            html! {
                tr {
                    th scope="row" { (name) }
                    td data-name="VERSION" { span { (version(name, last, report)) } }
                    td data-name="INSTANCES" { (instances(name, directory.get(name), report)) }
                    td data-name="ADDRESS" { span { (address(name, directory.get(name))) } }
                    td data-name="BACKUP" { (self.last_backup(name, report)) }
                }
            }
        };
        html! {
            @if self.versions.is_empty() {
                p { (with_code("No application is deployed. `orama deploy IMAGE --name NAME` deploys one.")) }
            } @else {
                table {
                    thead { tr { @for name in COLUMNS { th scope="col" { (name) } } } }
                    tbody { @for (name, last) in &self.versions { (row(name, last.as_ref())) } }
                }
            }
        }
    }

    /// Of several copies in use, the one with the oldest backup counts. If no node reports a copy, as after the loss
    /// of its home, the newest backup of any copy counts.
    fn last_backup(&self, name: &str, report: &FleetReport) -> Html {
        let in_use = report.data_nodes.iter().filter(|copy| copy.service == name);
        let is_own = |part: &str| {
            part.rsplit_once('_')
                .is_some_and(|(service, node)| service == name && node.parse::<Ipv4Addr>().is_ok())
        };
        let newest = self.backup_times.iter().filter(|(part, _)| is_own(part)).map(|(_, at)| *at).max();
        match (in_use.map(|copy| copy.backed_up_at).min(), newest) {
            (Some(Some(at)), _) | (None, Some(at)) => ago(&rfc3339(at), &report.at),
            (Some(None), _) => html! { span.bad { "none yet" } },
            (None, None) => html! { "-" },
        }
    }
}

/// The settings name the version that is to run. A node that has reverted it says so with an alarm.
fn version(name: &str, last: Option<&Version>, report: &FleetReport) -> Html {
    let reverted = AlarmPrefix::PROFILE.of(name);
    let mut alarms = report.nodes.iter().flat_map(|node| &node.alarms);
    let has_failed = alarms.any(|alarm| alarm.name == reverted.as_str());
    html! {
        @if let Some(last) = last {
            (last.number)
            @if !last.label.is_empty() { " (" (last.label) ")" }
            br;
            small.faint { "deployed " (ago(&rfc3339(last.time), &report.at)) }
        } @else {
            "-"
        }
        @if has_failed { br; small.bad { "its last change has failed" } }
    }
}

/// A node that does not answer reports no instance, so the directory adds those that it should run.
fn instances(name: &str, listing: Option<&Listing>, report: &FleetReport) -> Html {
    let addresses = listing.into_iter().flat_map(|listing| listing.nodes.iter().chain(&listing.others));
    let mut nodes: BTreeSet<String> = addresses.map(|address| orama_protocol::node_id(*address)).collect();
    let mut healthy = 0_usize;
    for (node_id, services) in &report.service_health {
        if let Some(is_healthy) = services.get(name) {
            nodes.insert(node_id.clone());
            healthy += usize::from(*is_healthy);
        }
    }
    let is_short = healthy == 0 || healthy < nodes.len();
    html! { span.bad[is_short] { (healthy) " of " (nodes.len()) " healthy" } }
}

/// Its public names, or else its name in the mesh. What a service speaks inside its own TLS is unknown, so only
/// the names of `[https]` become links.
fn address(name: &str, listing: Option<&Listing>) -> Html {
    match listing {
        Some(listing) if !listing.names.is_empty() => html! {
            @for (index, host) in listing.names.iter().enumerate() {
                @if index > 0 { br; }
                @if listing.https_port.is_some() {
                    a href={ "https://" (host) } rel="noreferrer" { "https://" (host) }
                } @else {
                    (host) ":443"
                }
            }
        },
        Some(listing) => match listing.ports.first() {
            Some(port) => html! { (name) ".orama.internal:" (port) },
            None => html! { "-" },
        },
        None => html! { (name) ".orama.internal" },
    }
}

#[cfg(test)]
mod tests {
    use orama_config::settings::deployments::with_version;
    use orama_protocol::service_data::DataNode;
    use orama_release::Hash;
    use serde_json::json;

    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn report() -> FleetReport {
        let report = serde_json::from_value(json!({ "at": rfc3339(NOW), "nodes": [] })).unwrap();
        FleetReport { release_ages: orama_protocol::age::ReleaseAge::of_fleet([("1.0", 0)], 0), ..report }
    }

    fn shop(label: &str) -> Applications {
        let last = with_version(&[], Hash::of(b"image"), NOW - 7500, label).pop();
        Applications { versions: [("shop".to_owned(), last)].into(), backup_times: BTreeMap::new() }
    }

    #[test]
    fn a_row_counts_an_unreachable_instance_and_keeps_a_label_as_text() {
        let (mut report, mut listing) = (report(), Listing::default());
        listing.nodes = vec![Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2)];
        (listing.names, listing.https_port) = (vec!["shop.example.com".to_owned()], Some(20_000));
        report.service_health.insert("node-10.0.0.1".to_owned(), [("shop".to_owned(), true)].into());
        let directory = Directory::from([("shop".to_owned(), listing)]);
        let shown = shop("<b>`x`").show(&report, &directory).into_string();
        for part in ["1 (&lt;b&gt;`x`)", "2h 5m ago", "1 of 2 healthy", r#"href="https://shop.example.com""#]
        {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        let shown = shop("").show(&report, &Directory::new()).into_string();
        assert!(shown.contains("1 of 1 healthy") && shown.contains("shop.orama.internal"), "{shown}");
    }

    #[test]
    fn the_backup_of_a_former_copy_counts_only_if_no_copy_is_in_use() {
        let (mut report, mut shop) = (report(), shop(""));
        shop.backup_times.insert("shop_db_10.0.0.1".to_owned(), NOW);
        assert_eq!(shop.last_backup("shop", &report).into_string(), "-");
        shop.backup_times.insert("shop_10.0.0.1".to_owned(), NOW - 7500);
        assert!(shop.last_backup("shop", &report).into_string().contains("2h 5m ago"));
        report.data_nodes.push(DataNode::new("shop".into(), "node-10.0.0.2".into()));
        assert!(shop.last_backup("shop", &report).into_string().contains("none yet"));
    }
}
