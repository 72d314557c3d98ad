//! The part of the fleet overview below the nodes: the applications, a running update, the last backup and the
//! latest commands in the audit log. Each may be unavailable without hiding the others.
//! maud escapes all text in them.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix_web::HttpRequest;
use maud::{Html, html};
use orama_protocol::audit::Entry;
use orama_protocol::backup::BackupStatus;
use orama_protocol::fleet::nodes;
use orama_protocol::gateway::{FleetReport, RolloutRelease};
use orama_protocol::services::Directory;
use orama_protocol::update::UpdateState;

use super::applications::Applications;
use super::view::{ago, with_code};
use crate::api::request::data;
use crate::api::{ApiError, degraded};
use crate::clients::sql::SqlError;
use crate::controllers::backup::BackupJobs;
use crate::controllers::services::Services;
use crate::registry::{Blocking as _, Registry};

const AUDIT_COLUMNS: [&str; 5] = ["WHEN", "WHO", "FROM", "COMMAND", "OUTCOME"];
const COMMANDS_SHOWN: usize = 8;
/// A command has two entries, its request and its outcome. The margin covers commands that overlap.
const ENTRIES_READ: u64 = 4 * COMMANDS_SHOWN as u64;

/// What the overview needs besides the fleet report. An error says why that part is unavailable.
pub struct Activity {
    /// Why the gateway is degraded, if it is. It then knows nothing of a rollout.
    degraded: Option<String>,
    applications: Result<Applications, String>,
    directory: Arc<Directory>,
    backup: Result<BackupStatus, String>,
    /// The end of the audit log, oldest first.
    audit: Result<Vec<Entry>, String>,
}

impl Activity {
    pub async fn fetch(request: &HttpRequest, report: &FleetReport) -> Result<Self, ApiError> {
        // The standby's copy of the registry has none of these, and the registry itself would not answer.
        // A refresh may get a report from before the outage, so the request is checked too.
        if let Some(why) = degraded::reason(request).or(report.degraded.as_deref()) {
            return Ok(Self::unavailable(why));
        }
        let tail = |registry: &Registry| {
            registry.audit_after(registry.audit_head()?.number.saturating_sub(ENTRIES_READ))
        };
        let (jobs, registry) = (data::<BackupJobs>(request)?, data::<Registry>(request)?);
        let (applications, backup, audit) = tokio::join!(
            registry.store(Applications::read),
            jobs.store(BackupJobs::schedule),
            registry.store(tail)
        );
        let message = |error: SqlError| ApiError::from(error).message;
        Ok(Self {
            degraded: None,
            applications: applications.map_err(message),
            directory: data::<Services>(request)?.directory(),
            backup: backup.map_err(message),
            audit: audit.map_err(message),
        })
    }

    fn unavailable(why: &str) -> Self {
        Self {
            degraded: Some(why.to_owned()),
            applications: Err(why.to_owned()),
            directory: Arc::default(),
            backup: Err(why.to_owned()),
            audit: Err(why.to_owned()),
        }
    }

    pub fn show(&self, report: &FleetReport) -> Html {
        let unavailable = |why: &String| html! { p.bad { "Unavailable: " (why) } };
        let applications =
            self.applications.as_ref().map_or_else(unavailable, |all| all.show(report, &self.directory));
        let update = self.degraded.as_ref().map_or_else(|| update(report), unavailable);
        let backup = self.backup.as_ref().map_or_else(unavailable, |status| backup(status, &report.at));
        let audit = self.audit.as_ref().map_or_else(unavailable, |entries| commands(entries, &report.at));
        html! {
            section #applications { h2 { "Applications" } (applications) }
            .panels {
                section #update { h2 { "Update" } (update) }
                section #backup { h2 { "Backup" } (backup) }
            }
            section #audit { h2 { "Recent commands" } (audit) }
        }
    }
}

/// A node that joined after the rollout never counts as updated, so the nodes' versions decide too. The
/// version of an unreachable node may be unknown.
fn is_unfinished(release: &RolloutRelease, report: &FleetReport) -> bool {
    let runs_another = nodes(report).any(|node| !node.version.is_empty() && node.version != release.version);
    release.stopped.is_some() || release.down > 0 || (release.updated < release.of && runs_another)
}

fn update(report: &FleetReport) -> Html {
    let releases = report.rollout.iter().flat_map(|rollout| &rollout.releases);
    let releases = Vec::from_iter(releases.filter(|release| is_unfinished(release, report)));
    let mut steps = BTreeMap::<_, usize>::new();
    for update in nodes(report).filter_map(|node| node.os_update.as_ref()) {
        let step = match update.state {
            UpdateState::Fetching => "fetching",
            UpdateState::Verifying => "verifying",
            UpdateState::Ready => "ready to boot",
            UpdateState::Trial => "on trial with",
            UpdateState::Idle | UpdateState::Checking | UpdateState::Paused | UpdateState::Unknown => {
                continue;
            }
        };
        let version = update.target.as_ref().map_or("a release", |target| &target.version);
        *steps.entry((step, version)).or_default() += 1;
    }
    html! {
        @for release in &releases { (rollout(release)) }
        @for ((step, version), count) in &steps {
            p { (count) @if *count == 1 { " node is " } @else { " nodes are " } (step) " " (version) "." }
        }
        @if releases.is_empty() && steps.is_empty() { p { "No update is running." } }
    }
}

fn rollout(RolloutRelease { version, updated, failed, down, of, stopped, .. }: &RolloutRelease) -> Html {
    html! {
        p {
            progress max=(of) value=(updated) aria-hidden="true" {}
            " Release " (version) ": " (updated) " of " (of) " nodes updated"
            @if *down > 0 { ", " (down) " rebooting" }
            @if *failed > 0 { ", " span.bad { (failed) " failed" } }
            "."
        }
        @if let Some(why) = stopped { p.bad { "Stopped: " (why) } }
    }
}

fn backup(status: &BackupStatus, now: &str) -> Html {
    let Some(target) = &status.target else {
        let advice = "No backups are scheduled. `orama backup create --output FILE` makes one now, \
                      and a bucket in the settings' [backup] section schedules them.";
        return html! { p { (with_code(advice)) } };
    };
    html! {
        dl {
            dt { "Last backup" }
            dd {
                @if let Some(last) = &status.last { (ago(&last.at, now)) } @else { span.bad { "none yet" } }
            }
            @if let Some(why) = &status.failure { dt { "Last attempt" } dd.bad { (why) } }
            @if let Some(job) = &status.running { dt { "Running" } dd { (job) } }
            @if let Some(next) = &status.next { dt { "Next" } dd { time { (next) } } }
            dt { "Bucket" } dd { (target) }
        }
    }
}

/// Shows the newest command first. A request and its outcome are two entries, but only one row.
fn commands(entries: &[Entry], now: &str) -> Html {
    let requests = entries.iter().rev().filter(|entry| entry.answers == 0).take(COMMANDS_SHOWN);
    let row = |request: &Entry| {
        let outcome = entries.iter().find(|entry| entry.answers == request.number);
        let outcome = outcome.map_or("outcome unknown", |entry| &entry.what);
        html! {
            tr {
                td data-name="WHEN" { (ago(&request.at, now)) }
                td data-name="WHO" { (request.who) }
                td data-name="FROM" { (request.from) }
                td data-name="COMMAND" { (format!("{:.300}", request.what.trim_start_matches("/v1/"))) }
                td data-name="OUTCOME" { (format!("{outcome:.300}")) }
            }
        }
    };
    html! {
        @if entries.is_empty() {
            p { "No command has been sent yet." }
        } @else {
            table {
                thead { tr { @for name in AUDIT_COLUMNS { th scope="col" { (name) } } } }
                tbody { @for request in requests { (row(request)) } }
            }
            p.faint { (with_code("`orama audit log` shows more.")) }
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::gateway::NodeReport;
    use serde_json::json;

    use super::*;

    const NOW: &str = "2026-01-01T12:00:00Z";

    #[test]
    fn the_last_backup_is_shown_with_its_age_and_a_later_failure() {
        let mut status = BackupStatus { target: Some("https://s3.example/b/".into()), ..Default::default() };
        assert!(backup(&status, NOW).into_string().contains("none yet"));
        let last = json!({
            "id": "1", "cluster_id": "", "cluster_name": "", "at": "2026-01-01T09:55:00Z", "parts": {},
            "pins": 0, "pins_without_content": 0, "gaps": [],
        });
        (status.last, status.failure) = (serde_json::from_value(last).unwrap(), Some("<b>denied</b>".into()));
        let shown = backup(&status, NOW).into_string();
        assert!(shown.contains("2h 5m ago") && shown.contains("&lt;b&gt;denied"), "{shown}");
    }

    #[test]
    fn only_an_unfinished_rollout_is_shown() {
        let shown = |down: usize, version: &str| {
            let release = json!({
                "version": "1.3.0", "sha256": "", "updated": 2, "failed": 0, "down": down, "of": 5,
            });
            let report =
                json!({ "at": NOW, "nodes": [], "rollout": { "paused": false, "releases": [release] } });
            let mut report: FleetReport = serde_json::from_value(report).unwrap();
            report.nodes.push(NodeReport { version: version.into(), ..NodeReport::default() });
            update(&report).into_string()
        };
        assert!(shown(1, "1.3.0").contains("Release 1.3.0: 2 of 5 nodes updated, 1 rebooting."));
        assert!(shown(0, "1.2.0").contains("Release 1.3.0: 2 of 5 nodes updated."));
        // The other three nodes have joined with this release.
        assert_eq!(shown(0, "1.3.0"), "<p>No update is running.</p>");
        assert_eq!(shown(0, ""), "<p>No update is running.</p>");
    }

    #[test]
    fn a_degraded_gateway_does_not_claim_that_no_update_is_running() {
        let report: FleetReport = serde_json::from_value(json!({ "at": NOW, "nodes": [] })).unwrap();
        let report = FleetReport {
            release_ages: orama_protocol::age::ReleaseAge::of_fleet([("1.0", 0)], 0),
            ..report
        };
        let shown = Activity::unavailable("no leader").show(&report).into_string();
        assert_eq!(shown.matches("Unavailable: no leader").count(), 4, "{shown}");
    }

    #[test]
    fn a_command_and_its_outcome_share_a_row_even_if_commands_overlap() {
        let entry =
            |number, answers, what: &str| Entry { number, answers, what: what.into(), ..Entry::default() };
        let entries = [
            entry(7, 6, "of an older one"),
            entry(8, 0, "/v1/slow"),
            entry(9, 0, "/v1/open"),
            entry(10, 8, "200 OK"),
        ];
        let shown = commands(&entries, NOW).into_string();
        let rows = Vec::from_iter(shown.split("<tr>").skip(2));
        assert_eq!(rows.len(), 2, "{shown}");
        assert!(rows[0].contains(">open<") && rows[0].contains("outcome unknown"), "{shown}");
        assert!(rows[1].contains(">slow<") && rows[1].contains("200 OK"), "{shown}");
    }
}
