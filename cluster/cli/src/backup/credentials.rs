//! Brings the services' credentials from the backup of a lost cluster into the settings of a new one.

use orama_config::settings::Document;
use orama_protocol::backup::{CREDENTIALS_TABLE, Dump};
use orama_protocol::statement::Body as _;

use super::recovery::cell;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::wallet::{Verifiers, Wallet};
use crate::{config, statement};

/// A credential that the new cluster already has keeps its value. `registry` is that part of the backup.
pub fn take_over(
    registry: &[u8],
    gateway: &Gateway,
    wallet: &Wallet,
    output: &Output,
) -> Result<(), Failure> {
    let failed = |why: &str| Failure::new(Exit::Failed, format!("cannot restore the credentials: {why}"));
    let dump: Dump =
        serde_json::from_slice(registry).map_err(|_| failed("the backup's registry is damaged"))?;
    let Some(rows) = dump.tables.get(CREDENTIALS_TABLE) else { return Ok(()) };
    let state = statement::state_with_secrets(gateway)?;
    let before = config::signed(&state)?;
    let (mut after, present) = (before.clone(), before.credentials());
    for row in rows {
        let [service, name, value] = Vec::from_iter(row.iter().filter_map(cell))[..] else {
            return Err(failed("a row of them is damaged"));
        };
        if present.get(service).and_then(|values| values.as_ref()?.get(name)).is_none() {
            after = after
                .with_credential(service, name, Some(value))
                .map_err(|error| failed(&error.to_string()))?;
            output.progress(&format!("restoring the credential {name} of {service}"));
        }
    }
    if before.changes(&after).is_empty() {
        return Ok(());
    }
    let mut draft = config::draft(&state, &after)?;
    if let Some(owner) = statement::position(&state, Document::KIND)?.1 {
        draft = statement::signed(draft, wallet, &owner, Verifiers::Cluster(gateway), output)?;
    }
    statement::send(gateway, &draft).map(drop)
}
