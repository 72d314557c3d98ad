//! `orama config history` and `revert`. Nodes accept no old statement again, so a revert is signed as a new revision.

use orama_config::settings::extension::Parts;
use orama_config::settings::{Document, Scope, SettingsError};
use orama_protocol::statement::Body as _;
use orama_protocol::statement::{
    ClusterStatements, OwnerStatement, Revision, SETTINGS_HISTORY_PATH, SettingsHistory,
};
use serde_json::json;

use super::{Part, Proposal, base, lines, verify};
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;
use crate::{suggest, text};

/// Oldest first.
fn revisions(gateway: &Gateway) -> Result<Vec<Revision>, Failure> {
    let history: SettingsHistory =
        gateway.read(SETTINGS_HISTORY_PATH, "cannot read the history of the settings")?;
    Ok(history.revisions)
}

/// Without a number, the revision before the owner's last one.
pub fn find(gateway: &Gateway, number: Option<u64>) -> Result<OwnerStatement, Failure> {
    let mut newest_first = revisions(gateway)?.into_iter().rev().map(|revision| revision.statement);
    let (found, name) = match number {
        Some(number) => (newest_first.find(|it| it.sequence == number), format!("revision {number}")),
        None => (newest_first.filter(|it| !Parts::of(it).is_extended()).nth(1), "an earlier revision".into()),
    };
    found.ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("cannot find {name} of the settings"))
            .next(format!("`{}` lists those that are kept", suggest::command(&["config", "history"])))
    })
}

pub fn list(gateway: &Gateway, part: &Part, output: &Output) -> Result<(), Failure> {
    let (scope, mut entries, mut human) = (part.scope(gateway)?, Vec::new(), Vec::new());
    // The oldest one is listed whole.
    let mut before = Document::default();
    for Revision { at, statement } in revisions(gateway)? {
        let document = Document::of(&statement).map_err(|error| Failure::because(Exit::Failed, &error))?;
        let document = if scope == Scope::Cluster { document } else { document.part(&scope) };
        let changes = before.changes(&document);
        before = document;
        if changes.is_empty() && scope != Scope::Cluster {
            continue;
        }
        let time = at.as_ref().map(|at| format!(", {}", text::printable(at, 40))).unwrap_or_default();
        human.push(format!("revision {}{time}", statement.sequence));
        human.extend(lines(&changes).iter().map(|line| format!("  {line}")));
        entries.push(json!({ "sequence": statement.sequence, "at": at, "changes": changes }));
    }
    let human = if human.is_empty() { "no settings were applied yet".into() } else { human.join("\n") };
    output.answer(&json!({ "revisions": entries }), &human);
    Ok(())
}

pub fn revert(
    gateway: Gateway,
    number: Option<u64>,
    part: &Part,
    output: &Output,
) -> Result<Proposal, Failure> {
    let (state, scope) = (statement::state_with_secrets(&gateway)?, part.scope(&gateway)?);
    let (earlier, current) = (find_or_none(&gateway, number, &state)?, base(&state, &scope)?);
    let file = earlier
        .with_placements_since(&current)
        .with_records_of(&current)
        .without_credentials()
        .part(&scope)
        .to_string();
    let after = Document::parse_part(&file, &current, &scope).map_err(|error| {
        let next = match error {
            SettingsError::NoSecret(_) => {
                "save it with `orama config get --revision NUMBER`, fill in the secrets, and apply it with --replace"
            }
            _ => "save it with `orama config get --revision NUMBER`, correct it, and apply it with --replace",
        };
        Failure::new(Exit::Failed, format!("cannot revert: {}", text::printable(&error.to_string(), 1000)))
            .next(next)
    })?;
    for key in log_urls_with_a_kept_secret(&current, &after) {
        let key = text::printable(&key, 200);
        output.warning(&format!("{key} changes, and the current password or token goes to that receiver"));
    }
    let proposal = Proposal::new(gateway, state, after, output)?;
    if proposal.changes.iter().any(|change| {
        ["backup.endpoint", "backup.bucket"].contains(&change.key.as_str()) && change.to.is_some()
    }) {
        output.warning("the bucket changes, but keeps the current credentials; check `orama backup status`");
    }
    Ok(proposal)
}

/// Returns each changed `logs.url` whose table has a secret. Old secrets are not kept, so it is that of another URL.
fn log_urls_with_a_kept_secret(current: &Document, after: &Document) -> Vec<String> {
    let all = Document::default().changes(after);
    let has_secret = |table: &str| {
        all.iter().any(|it| matches!(it.key.strip_prefix(table), Some("logs.password" | "logs.token")))
    };
    let changed = current.changes(after).into_iter().map(|change| change.key);
    changed.filter(|key| key.strip_suffix("logs.url").is_some_and(has_secret)).collect()
}

/// Revision 0, which comes before the first, has no settings.
fn find_or_none(
    gateway: &Gateway,
    number: Option<u64>,
    state: &ClusterStatements,
) -> Result<Document, Failure> {
    match (number, state.latest(Document::KIND).map_or(0, |it| Parts::of(it).base.sequence)) {
        (Some(0), _) | (None, 1) => Ok(Document::default()),
        _ => {
            let statement = find(gateway, number)?;
            verify(state, &statement)?;
            Document::of(&statement).map_err(|error| Failure::because(Exit::Failed, &error))
        }
    }
}
