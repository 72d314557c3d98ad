//! Renders the applications as a table, and below it a line for each instance that needs attention.

use std::collections::BTreeSet;

use super::sample::Usage;
use super::{Application, Health, Instance};
use crate::output::on_this_cluster;
use crate::text::{printable, size, table};

const COLUMNS: [&str; 8] =
    ["APPLICATION", "VERSION", "INSTANCES", "HEALTH", "ADDRESS", "CPU", "MEMORY", "DISK"];
const UNKNOWN: &str = "unknown";
const NONE: &str = "-";
/// The longest cell or detail, in characters: most come from nodes.
const TEXT_CHARS: usize = 400;

pub fn text(applications: &[Application]) -> String {
    if applications.is_empty() {
        return "no application is deployed; `orama deploy IMAGE --name NAME` deploys one".into();
    }
    let mut details = String::new();
    for Application { name, instances, .. } in applications {
        for Instance { node, detail, .. } in instances.iter().filter(|it| !it.detail.is_empty()) {
            details += &printable(&format!("{name} on {node}: {detail}"), TEXT_CHARS);
            details.push('\n');
        }
    }
    format!(
        "{}\n{}",
        table(&COLUMNS, &Vec::from_iter(applications.iter().map(row))),
        on_this_cluster(&details)
    )
}

fn row(application: &Application) -> Vec<String> {
    let instances = &application.instances;
    let address = match &application.addresses {
        None => UNKNOWN.into(),
        Some(addresses) if addresses.is_empty() => NONE.into(),
        Some(addresses) => addresses.join(", "),
    };
    let cells = [
        application.name.clone(),
        version(application),
        instances.len().to_string(),
        health(instances),
        address,
        total(instances, |usage| usage.cpu_percent, |percent| format!("{percent}%")),
        total(instances, |usage| usage.memory_bytes, size),
        total(instances, |usage| usage.disk_bytes, size),
    ];
    cells.iter().map(|cell| printable(cell, TEXT_CHARS)).collect()
}

/// The versions that run, and the latest one unless it is the only one.
fn version(application: &Application) -> String {
    let Some(latest) = application.latest_version else { return NONE.into() };
    let running = || application.instances.iter().filter(|instance| instance.running == Some(true));
    let numbers = BTreeSet::from_iter(running().filter_map(|instance| instance.version));
    let others =
        running().filter(|instance| instance.version.is_none()).map(|instance| match &instance.image {
            Some(image) => format!("image {image:.12}"),
            None => UNKNOWN.into(),
        });
    let names = Vec::from_iter(numbers.iter().map(u32::to_string).chain(BTreeSet::from_iter(others)));
    let shown = if !names.is_empty() {
        names.join(", ")
    } else if application.instances.iter().any(|instance| instance.running.is_none()) {
        UNKNOWN.into()
    } else {
        NONE.into()
    };
    if shown == latest.to_string() { shown } else { format!("{shown} (latest {latest})") }
}

/// One word if all instances agree, and otherwise their counts.
fn health(instances: &[Instance]) -> String {
    let mut counts = Vec::new();
    for (health, word) in
        [(Health::Healthy, "healthy"), (Health::Unhealthy, "unhealthy"), (Health::Unknown, UNKNOWN)]
    {
        match instances.iter().filter(|instance| instance.health == health).count() {
            0 => {}
            count if count == instances.len() => return word.into(),
            count => counts.push(format!("{count} {word}")),
        }
    }
    if counts.is_empty() { "off".into() } else { counts.join(", ") }
}

/// The sum over all instances. A `+` says that some are missing from it.
fn total(instances: &[Instance], figure: fn(&Usage) -> Option<u64>, show: fn(u64) -> String) -> String {
    let figures = instances.iter().filter_map(|instance| figure(instance.usage.as_ref()?));
    let is_complete = instances.iter().all(|instance| instance.usage.is_some());
    match figures.reduce(u64::saturating_add) {
        Some(sum) if is_complete => show(sum),
        Some(sum) => format!("{}+", show(sum)),
        None if is_complete => NONE.into(),
        None => UNKNOWN.into(),
    }
}
