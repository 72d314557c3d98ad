//! Turns a change of the settings into statements, and signs and sends them. A deployed service's part goes into its own
//! record, and the rest into the settings. Each statement is valid without the later ones, so a command that was interrupted
//! between them only has to run again.

use std::collections::BTreeMap;

use orama_config::settings::Document;
use orama_config::settings::merged::Merged;
use orama_config::settings::records::{self, Part, PlanError};
use orama_protocol::profiles::ProfileInUse;
use orama_protocol::statement::{
    Body as _, ClusterStatements, Delivery, OwnerStatement, record_kind, record_name,
};

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;
use crate::shared::wallet::Wallet;
use crate::text::printable;

/// What a command waits for the nodes to use.
pub struct Sent {
    /// Its sequence number is that of the settings. A node counts only if it has every statement.
    pub delivery: Delivery,
    /// The sequence number of each record that was sent.
    records: BTreeMap<String, u64>,
    pub has_settings: bool,
}

impl Sent {
    /// Begins with the statements that the cluster has.
    pub fn of(state: &ClusterStatements) -> Self {
        let sequence = state.latest(Document::KIND).map_or(0, |it| it.sequence);
        let delivery = Delivery { kind: Document::KIND.into(), sequence, nodes: BTreeMap::new() };
        Self { delivery, records: BTreeMap::new(), has_settings: false }
    }

    pub fn add(&mut self, Delivery { kind, sequence, nodes }: Delivery) {
        if let Some(name) = record_name(&kind) {
            self.records.insert(name.into(), sequence);
        } else {
            self.delivery.sequence = sequence;
            self.has_settings = true;
        }
        for (id, receipt) in nodes {
            if self.delivery.nodes.get(&id).is_none_or(|earlier| earlier.has) {
                self.delivery.nodes.insert(id, receipt);
            }
        }
    }

    /// Returns whether a node's report on the service is about these statements or later ones.
    pub fn is_seen(&self, service: &str, report: &ProfileInUse) -> bool {
        report.sequence >= self.delivery.sequence
            && self.records.get(service).is_none_or(|it| report.record >= *it)
    }
}

/// Returns whether a node's report on the service is about the cluster's latest statements.
pub fn is_current(state: &ClusterStatements, service: &str, report: &ProfileInUse) -> bool {
    let sequence = |kind: &str| state.latest(kind).map_or(0, |it| it.sequence);
    report.sequence >= sequence(Document::KIND) && report.record >= sequence(&record_kind(service))
}

pub fn merged(state: &ClusterStatements) -> Result<Merged, Failure> {
    Merged::of(&state.statements).map_err(|error| Failure::because(Exit::Failed, &error))
}

/// Returns the unsigned statements that make `after` the cluster's settings, in their order. There are none if nothing changes.
pub fn drafts(state: &ClusterStatements, after: &Document) -> Result<Vec<OwnerStatement>, Failure> {
    let before = merged(state)?;
    let parts = records::plan(&before, after, state.has_finalized_records()).map_err(refused)?;
    let mut settings = before.sequence;
    let draft = |part: &Part| {
        let sequence = if part.application.is_some() {
            // Not above what a node claims to have: that would replace a record which this command has not seen.
            state.latest(&part.kind()).map_or(1, |held| held.sequence + 1)
        } else {
            settings = statement::position(state, Document::KIND)?.0;
            settings
        };
        part.draft(&state.cluster, sequence, settings, &statement::random()?).map_err(statement::unwritable)
    };
    parts.iter().map(draft).collect()
}

/// The wallet is opened only if the cluster has an owner.
pub fn send<'a>(
    gateway: &Gateway,
    state: &ClusterStatements,
    drafts: &[OwnerStatement],
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Sent, Failure> {
    let owner = statement::owner_of(state)?;
    // A signature that is declined or missing then leaves everything as it was.
    let sign = |draft: &OwnerStatement| {
        statement::sign_draft(gateway, (draft.clone(), owner.clone()), wallet, output)
    };
    let signed = drafts.iter().map(sign).collect::<Result<Vec<_>, _>>()?;
    let mut sent = Sent::of(state);
    for statement in &signed {
        sent.add(statement::send(gateway, statement)?);
    }
    Ok(sent)
}

fn refused(error: PlanError) -> Failure {
    let (exit, next) = match error {
        PlanError::Awaited(_) => {
            (Exit::Failed, "wait for the gateway to fetch it from the nodes, or update the CLI")
        }
        PlanError::Unrecorded => (Exit::Usage, "remove a service, or run `orama release finalize`"),
        PlanError::Record(_) | PlanError::Secrets(_) | PlanError::AllRecords | PlanError::AllSecrets => {
            (Exit::Usage, "shorten them, or remove some; nothing was changed")
        }
    };
    Failure::new(exit, printable(&format!("cannot sign the change: {error}"), 300)).next(next)
}
