//! `orama audit`: who sent which command, from where, and with what outcome.

mod verify;

use clap::Subcommand;
use orama_protocol::audit::{AUDIT_PATH, AuditPage, Entry, PAGE_MAX};
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::{printable, table};

const READING: &str = "cannot read the audit log";
/// Two million entries: a gateway cannot keep the CLI reading forever.
const PAGES_MAX: usize = 8000;

#[derive(Subcommand)]
pub enum AuditCommand {
    /// Prints the most recent commands and their outcomes.
    Log {
        /// How many to print; `export` prints all.
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u8).range(1..=100))]
        lines: u8,
    },
    /// Verifies the hash chain against the nodes' own records of it; exits with 1 on a mismatch.
    Verify(verify::VerifyArgs),
    /// Prints every entry with its hash, one JSON object per line.
    Export,
}

pub fn run(command: AuditCommand, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    match command {
        AuditCommand::Verify(args) => verify::run(&args, gateway, output)?,
        AuditCommand::Export => {
            output.write(&export(gateway, output)?);
        }
        AuditCommand::Log { lines } => {
            let AuditPage { entries } = gateway.read(AUDIT_PATH, READING)?;
            let orders: Vec<&Entry> = entries.iter().filter(|entry| entry.answers == 0).collect();
            let shown = |Entry { number, at, who, from, what, .. }: &&Entry| {
                let outcome = entries.iter().find(|entry| entry.answers == *number).map(|entry| &*entry.what);
                let order = format!(
                    "{} -> {}",
                    what.trim_start_matches("/v1/"),
                    outcome.unwrap_or("outcome unknown")
                );
                let cells = [&number.to_string(), at, who, from, &order].map(|cell| printable(cell, 3000));
                (
                    json!({ "number": number, "at": at, "who": who, "from": from, "what": what, "outcome": outcome }),
                    Vec::from(cells),
                )
            };
            let (json, rows): (Vec<_>, Vec<_>) =
                orders[orders.len().saturating_sub(lines.into())..].iter().map(shown).unzip();
            output.answer(
                &json!({ "orders": json }),
                &table(&["ENTRY", "TIME", "WHO", "FROM", "COMMAND"], &rows),
            );
        }
    }
    Ok(())
}

pub fn export(gateway: &Gateway, output: &Output) -> Result<String, Failure> {
    Ok(behind(vec![], gateway, output)?.iter().map(|entry| format!("{}\n", json!(entry))).collect())
}

/// Appends all later entries to `all`.
fn behind(mut all: Vec<Entry>, gateway: &Gateway, output: &Output) -> Result<Vec<Entry>, Failure> {
    let last = |entries: &[Entry]| entries.last().map_or(0, |entry| entry.number);
    let end = last(&gateway.read::<AuditPage>(AUDIT_PATH, READING)?.entries);
    for _ in 0..PAGES_MAX {
        output.bar(all.len(), end as usize, "entries");
        let AuditPage { entries } = gateway.read(&format!("{AUDIT_PATH}?after={}", last(&all)), READING)?;
        let is_last = entries.len() < PAGE_MAX;
        all.extend(entries);
        if is_last {
            return Ok(all);
        }
    }
    Err(Failure::new(Exit::Failed, format!("{READING}: it has more than {} entries", PAGES_MAX * PAGE_MAX))
        .next("check that this is the gateway of your cluster"))
}
