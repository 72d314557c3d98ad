//! `orama config`: shows and replaces the cluster's settings. A file is validated with the nodes' own parser before
//! anything is sent, and no secret is ever printed.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use orama_config::settings::{Change, Document, Settings, SettingsError};
use orama_protocol::statement::{Body as _, ClusterStatements, Delivery};
use serde_json::json;

use crate::connection::Connection;
use crate::consent::Consent;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::wallet::WalletArgs;
use crate::{bounded, statement, suggest, text};

/// With its comments, which are not sent.
const FILE_LIMIT_BYTES: u64 = 256 * 1024;
/// Of one value that a node reports.
const VALUE_CHARS: usize = 300;

#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Prints the settings as a file for `apply`, with "<secret>" in place of each secret.
    Get,
    /// Replaces all settings with those of a TOML file, signed by the owner's wallet.
    ///
    /// A secret that is written as "<secret>" keeps its value. Nodes that are off get the settings when they return.
    Apply(ApplyArgs),
    /// Shows which nodes have the settings, and each node's network and update source.
    Status,
}

#[derive(Args)]
pub struct ApplyArgs {
    /// The settings, or `-` for stdin.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Only validate the file and show what would change.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(command: ConfigCommand, connection: &Connection, output: &Output) -> Result<(), Failure> {
    match command {
        ConfigCommand::Get => get(&statement::state(&connection.with_key()?)?, output),
        ConfigCommand::Apply(args) => apply(&args, connection, output),
        ConfigCommand::Status => status(&statement::state(&connection.with_key()?)?, output),
    }
}

/// With secrets, so it needs the role `own`.
pub fn current(gateway: &Gateway) -> Result<Settings, Failure> {
    Ok(document(&statement::state_with_secrets(gateway)?)?.lenient().0)
}

fn document(state: &ClusterStatements) -> Result<Document, Failure> {
    let document = state.latest(Document::KIND).map(Document::of).transpose();
    Ok(document.map_err(|error| Failure::because(Exit::Failed, &error))?.unwrap_or_default())
}

fn sequence(state: &ClusterStatements) -> u64 {
    state.latest(Document::KIND).map_or(0, |latest| latest.sequence)
}

fn get(state: &ClusterStatements, output: &Output) -> Result<(), Failure> {
    let (document, sequence) = (document(state)?, sequence(state));
    let file = match sequence {
        0 => "# No settings were applied yet.".to_owned(),
        _ => format!("# Revision {sequence}\n{document}"),
    };
    output.answer(
        &json!({ "sequence": sequence, "settings": document }),
        text::printable_lines(&file).trim_end(),
    );
    Ok(())
}

fn apply(args: &ApplyArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let invalid = |error: &dyn std::error::Error| {
        let cause = text::printable(&orama_failure::chain(error), 1000);
        Failure::new(Exit::Usage, format!("cannot apply {}: {cause}", args.file.display()))
            .next("correct the file; nothing was changed")
    };
    let file =
        bounded::read_secret_or_stdin(&args.file, FILE_LIMIT_BYTES).map_err(|error| invalid(&error))?;
    // What a failed `get > FILE` leaves.
    if file.trim().is_empty() {
        return Err(Failure::new(Exit::Usage, format!("cannot apply {}: it is empty", args.file.display()))
            .next("to remove all settings, apply a file that has only a comment"));
    }
    // A mistake is reported without a gateway, unless the file needs its secrets.
    match Document::parse(&file, &Document::default()) {
        Ok(_) | Err(SettingsError::NoSecret(_)) => {}
        Err(error @ SettingsError::Syntax { line, .. }) if has_odd_space(&file, line) => {
            return Err(invalid(&error).next("that line has a no-break space; replace it with a plain one"));
        }
        Err(error) => return Err(invalid(&error)),
    }
    let gateway = connection.with_key()?;
    let state = statement::state_with_secrets(&gateway)?;
    let before = document(&state)?;
    let after = Document::parse(&file, &before).map_err(|error| invalid(&error))?;
    let (number, owner) = statement::position(&state, Document::KIND)?;
    let draft =
        after.draft(&state.cluster, number, &statement::random()?).map_err(|error| invalid(&error))?;
    let changes = before.changes(&after);
    warn_of_unknown_nodes(&after.lenient().0, &state, output);
    let listed: Vec<String> =
        changes.iter().map(|change| text::printable(&change.to_string(), 1000)).collect();
    if args.dry_run {
        let human = if listed.is_empty() { "nothing would change".into() } else { listed.join("\n") };
        output.answer(&json!({ "changes": changes }), &human);
        return Ok(());
    }
    if changes.is_empty() && !has_diverged(&state) {
        let delivery = state.latest(Document::KIND).map(|latest| state.delivery(latest));
        return report(&changes, delivery, "nothing changes", output);
    }
    listed.iter().for_each(|change| output.progress(change));
    args.consent.ask("the settings of every node are replaced")?;
    let delivery = statement::send(&gateway, &statement::sign_draft(draft, owner, &args.wallet, output)?)?;
    if changes.iter().any(|change| change.key.contains("\".network") && change.to.is_some()) {
        output.warning(
            "a node tries a new network at its next reboot, and goes back if it does not unlock with it",
        );
    }
    report(&changes, Some(delivery), "applied", output)
}

/// Text that was copied from a web page often has one, and no editor shows it. `line` counts from 1.
fn has_odd_space(file: &str, line: usize) -> bool {
    let text = file.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    text.contains(|c: char| c.is_whitespace() && !c.is_ascii())
}

/// Whether a node has settings that the gateway's cannot replace. A new revision does.
fn has_diverged(state: &ClusterStatements) -> bool {
    let own = state.latest(Document::KIND).map(|latest| latest.sha256());
    let mut heads = state.nodes.values().filter_map(|node| node.held.get(Document::KIND));
    heads.any(|head| head.sequence >= sequence(state) && Some(&head.sha256) != own.as_ref())
}

fn warn_of_unknown_nodes(settings: &Settings, state: &ClusterStatements, output: &Output) {
    let is_unknown = |id: &&String| !state.nodes.contains_key(*id) && !state.silent.contains_key(*id);
    for id in settings.node.keys().filter(is_unknown) {
        output.warning(&format!("{id} is not in this cluster; the next node with that id gets its settings"));
    }
}

fn report(
    changes: &[Change],
    delivery: Option<Delivery>,
    verdict: &str,
    output: &Output,
) -> Result<(), Failure> {
    let (sequence, nodes) = delivery.map(|delivery| (delivery.sequence, delivery.nodes)).unwrap_or_default();
    let missing = nodes.iter().filter(|(_, receipt)| !receipt.has).map(|(id, receipt)| {
        text::printable(&format!("  {id}: {}", receipt.problem.as_deref().unwrap_or_default()), VALUE_CHARS)
    });
    let missing: Vec<String> = missing.collect();
    let (have, all) = (nodes.len() - missing.len(), nodes.len());
    let summary = match sequence {
        0 => verdict.to_owned(),
        _ => format!("{verdict}: {have} of {all} nodes have revision {sequence}"),
    };
    let json = json!({ "sequence": sequence, "changes": changes, "nodes": nodes });
    output.answer(&json, &[vec![summary], missing].concat().join("\n"));
    if have == all {
        return Ok(());
    }
    Err(Failure::new(Exit::Unfinished, "the settings are stored, but not every node has them yet").next(
        format!("the gateway keeps sending them; check with `{}`", suggest::command(&["config", "status"])),
    ))
}

fn status(state: &ClusterStatements, output: &Output) -> Result<(), Failure> {
    let receipts =
        state.latest(Document::KIND).map(|latest| state.delivery(latest).nodes).unwrap_or_default();
    let (mut rows, mut notes, mut nodes) = (Vec::new(), Vec::new(), serde_json::Map::new());
    for (id, node) in &state.nodes {
        let (in_use, revision) =
            (&node.settings, node.held.get(Document::KIND).map_or(0, |head| head.sequence));
        let or = |value: &Option<String>, absent: &str| value.clone().unwrap_or_else(|| absent.into());
        let row = [
            id.clone(),
            revision.to_string(),
            in_use.network.clone(),
            in_use.update_channel.clone(),
            or(&in_use.update_window, "always"),
            or(&in_use.update_url, "peers only"),
        ];
        rows.push(row.iter().map(|cell| text::printable(cell, VALUE_CHARS)).collect());
        let behind = receipts.get(id).and_then(|receipt| receipt.problem.clone());
        let next =
            in_use.next_network.as_ref().map(|next| format!("tries network {next} at its next reboot"));
        let said = behind.iter().chain(&next).chain(&in_use.problems);
        notes.extend(said.map(|note| format!("{id}: {note}")));
        nodes.insert(id.clone(), json!({ "sequence": revision, "in_use": in_use, "problem": behind }));
    }
    for (id, why) in &state.silent {
        notes.push(format!("{id}: {why}"));
        nodes.insert(id.clone(), json!({ "sequence": null, "in_use": null, "problem": why }));
    }
    let table = text::table(&["NODE", "REVISION", "NETWORK", "CHANNEL", "WINDOW", "UPDATE URL"], &rows);
    let head =
        [format!("the cluster's settings are at revision {}", sequence(state)), table.trim_end().to_owned()];
    let lines: Vec<String> =
        head.into_iter().chain(notes.iter().map(|note| text::printable(note, 1000))).collect();
    output.answer(&json!({ "sequence": sequence(state), "nodes": nodes }), &lines.join("\n"));
    Ok(())
}
