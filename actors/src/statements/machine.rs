//! Decides how a statement changes the ledger. The functions return what to store, and have no side effects.

use orama_config::statement::{Authority, Refusal, Taken};
use orama_protocol::statement::{NodeStatements, OwnerStatement, StatementHead, record_name};

use crate::shared::facts::ledger::Ledger;
use crate::shared::facts::ledger::store::Stored;

pub(super) fn accept(
    ledger: &Ledger,
    authority: &Authority,
    mut statement: OwnerStatement,
) -> Result<(Taken, Option<Stored>), Refusal> {
    let taken = if ledger.is_worker {
        statement.secret = None;
        authority.admit_without_secret(&ledger.held, &statement)?
    } else {
        authority.admit(&ledger.held, &statement)?
    };
    let done = match taken {
        // A statement that replaces a damaged file counts as done, since it may have been carried out
        // already. If it was not, the owner can issue it again.
        Taken::New => Some(ledger.damaged.contains(&statement.kind)),
        Taken::Known => misses_secret(ledger, &statement.kind).then(|| ledger.done.contains(&statement.kind)),
    };
    Ok((taken, done.map(|done| Stored { statement, done })))
}

pub(super) fn mark_done(ledger: &Ledger, kind: &str, sequence: u64) -> Option<Stored> {
    let held = ledger.held.get(kind).filter(|held| held.sequence == sequence)?;
    Some(Stored { statement: held.clone(), done: true })
}

pub(super) fn drop_secrets(ledger: &Ledger) -> Vec<Stored> {
    let without = |held: &OwnerStatement| Stored {
        statement: OwnerStatement { secret: None, ..held.clone() },
        done: ledger.done.contains(&held.kind),
    };
    ledger.held.values().filter(|held| held.secret.is_some()).map(without).collect()
}

/// Whether a peer's statement is worth verifying. A worker offers statements without their secrets.
pub(super) fn wants(ledger: &Ledger, offered: &OwnerStatement) -> bool {
    let adds_to = |held: &OwnerStatement| {
        held.sequence < offered.sequence
            || held.sequence == offered.sequence && misses_secret(ledger, &held.kind)
    };
    ledger.held.get(&offered.kind).is_none_or(adds_to) && (ledger.is_worker || !lacks_secret(offered))
}

pub(super) fn report(ledger: &Ledger, authority: &Authority, full: bool) -> NodeStatements {
    let pinned = ledger.held.values().next().map(|first| first.cluster.as_str());
    let head = |(kind, held): (&String, &OwnerStatement)| {
        let done = ledger.done.contains(kind);
        (kind.clone(), StatementHead { sequence: held.sequence, sha256: held.sha256(), done })
    };
    NodeStatements {
        cluster: authority.cluster().or(pinned).map(str::to_owned),
        owner: authority.wallet().map(|wallet| wallet.to_string()),
        held: ledger.held.iter().map(head).collect(),
        statements: ledger
            .held
            .values()
            .filter(|it| full && record_name(&it.kind).is_none())
            .cloned()
            .collect(),
        reads_records: true,
        ..NodeStatements::default()
    }
}

/// Whether the held statement of this kind came without its secret, and this node has been promoted since.
pub(super) fn misses_secret(ledger: &Ledger, kind: &str) -> bool {
    !ledger.is_worker && ledger.held.get(kind).is_some_and(lacks_secret)
}

fn lacks_secret(statement: &OwnerStatement) -> bool {
    statement.secret_sha256.is_some() && statement.secret.is_none()
}
