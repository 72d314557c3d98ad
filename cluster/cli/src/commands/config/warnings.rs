//! What is valid in new settings but probably a mistake. These only warn: a name may be meant for a later node or
//! release, and a script may restore a saved file on purpose.

use std::collections::BTreeSet;

use orama_config::review::Review;
use orama_config::settings::{Change, Document, Scope, Settings};
use orama_protocol::statement::ClusterStatements;

use super::{document, history, sequence};
use crate::clients::gateway::Gateway;
use crate::output::Output;
use crate::suggest;
use crate::text::printable;

/// The first line of what `get` prints: before the number, and for revision 0.
pub const REVISION: &str = "# Revision ";
pub const NO_REVISION: &str = "# No settings were applied yet.";

/// Includes what is refused in a new file, if an earlier release has stored it.
pub fn doubtful_values(settings: &Settings, output: &Output) {
    for finding in Review::of_settings(settings).findings {
        output.warning(&printable(&finding.to_string(), 1000));
    }
}

pub fn unknown_names(document: &Document, state: &ClusterStatements, output: &Output) {
    let (settings, declared) = (&document.lenient().0, document.declarations().unwrap_or_default());
    let is_unknown = |id: &&String| !state.nodes.contains_key(*id) && !state.silent.contains_key(*id);
    for id in settings.node.keys().filter(is_unknown) {
        output.warning(&format!("{id} is not in this cluster; the next node with that id gets its settings"));
    }
    let parts = settings.label.values().chain(settings.node.values());
    let logs = parts.clone().map(|it| &it.logs).chain([&settings.logs]).flatten().flat_map(|it| &it.0);
    let shipped = logs.flat_map(|logs| &logs.services).filter(|name| *name != "agent");
    let tables = parts.map(|it| (&it.quotas, &it.services)).chain([(&settings.quotas, &settings.services)]);
    let named: BTreeSet<&String> = tables
        .flat_map(|(quotas, services)| quotas.0.keys().chain(services.0.keys()))
        .chain(shipped)
        .collect();
    let known: BTreeSet<&String> =
        state.nodes.values().flat_map(|node| node.profiles.keys()).chain(declared.keys()).collect();
    let listed = Vec::from_iter(known.iter().map(|name| name.as_str())).join(", ");
    let others = if known.is_empty() { listed } else { format!(" (they have {})", printable(&listed, 600)) };
    for name in named.difference(&known) {
        output.warning(&format!(
            "no node has a service {name}{others}; correct the name, or its settings wait for a release that has it"
        ));
    }
}

/// Warns of each label whose settings miss this node, because the owner signed its members without the node.
pub fn unsigned_labels(settings: &Settings, node_id: &str, labels: &[String], output: &Output) {
    for label in labels {
        if settings.members.get(label).is_some_and(|members| !members.contains(node_id)) {
            output.warning(&format!(
                "the settings of the label {} do not apply to {node_id} yet; apply your settings again with `{}`",
                printable(label, 64),
                suggest::command(&["config", "apply", "FILE"])
            ));
        }
    }
}

/// Returns the revision at which `get` has printed this file.
fn revision_of(file: &str) -> Option<u64> {
    file.lines().find_map(|line| match line.trim() {
        NO_REVISION => Some(0),
        line => line.strip_prefix(REVISION)?.parse().ok(),
    })
}

/// Warns of the keys in `after` that a file from `get` lacks: the operator may have deleted their lines to remove them.
pub fn kept_keys(file: &str, after: &Document, scope: &Scope, output: &Output) {
    if revision_of(file).is_none() {
        return;
    }
    let Ok(replaced) = Document::parse_unreviewed(file, after, scope) else { return };
    let changes = after.part(scope).changes(&replaced.part(scope));
    let keys = Vec::from_iter(changes.iter().filter(|it| it.to.is_none()).map(|it| it.key.as_str()));
    if !keys.is_empty() {
        output.warning(&format!(
            "keys that the file lacks keep their values: {}; `orama config unset KEY` removes one",
            printable(&keys.join(", "), 1000)
        ));
    }
}

/// Warns if `changes` overwrite what has changed since `get` printed `file`.
pub fn overwrites(
    file: &str,
    changes: &[Change],
    gateway: &Gateway,
    state: &ClusterStatements,
    output: &Output,
) {
    let current = sequence(state);
    let Some(fetched) = revision_of(file).filter(|it| *it < current) else { return };
    let then = match fetched {
        0 => Some(Document::default()),
        _ => history::find(gateway, Some(fetched)).ok().and_then(|it| Document::of(&it).ok()),
    };
    // Without secrets, which the history lacks, and without the labels' members, which no file has.
    let now = document(state).ok();
    let then = then.zip(now.as_ref()).map(|(then, now)| then.with_records_of(now));
    let [then, now] = [then, now].map(|it| it.map(|it| it.part(&Scope::Cluster)));
    let since = then.zip(now).map(|(then, now)| then.changes(&now));
    // If that revision is no longer kept, any change may overwrite a later one.
    let is_newer = |key: &&str| since.as_ref().is_none_or(|since| since.iter().any(|it| it.key == *key));
    let keys = Vec::from_iter(changes.iter().map(|change| change.key.as_str()).filter(is_newer));
    if !keys.is_empty() {
        output.warning(&format!(
            "this file is based on revision {fetched}, but the settings are at revision {current}, and it overwrites \
             {}; to keep the current values, edit a new copy from `{}`",
            printable(&keys.join(", "), 1000),
            suggest::command(&["config", "get"])
        ));
    }
}
