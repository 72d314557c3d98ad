//! Decides whether a wallet signs a text or its summary, by asking those who will verify the signature.

use orama_protocol::signing::{AGENT_SIGNING_PATH, SIGNING_PATH, Signing};
use orama_protocol::statement::NodeStatements;

use crate::agent::NodeAgent;
use crate::failure::Failure;
use crate::gateway::{CallError, Gateway, decode};
use crate::text::printable;

#[derive(Clone, Copy)]
pub enum Verifiers<'a> {
    /// Any release. For texts whose format keeps them short.
    Any,
    /// Only the gateway, which does not store the signature.
    Gateway(&'a Gateway),
    /// The gateway and all nodes.
    Cluster(&'a Gateway),
    /// These nodes and their peers.
    Nodes(&'a [&'a NodeAgent]),
}

impl Verifiers<'_> {
    /// What to sign instead of `text`, if that is too long for a hardware wallet.
    pub(super) fn summary(self, text: &str) -> Result<Option<String>, Failure> {
        let Some(summary) = orama_wallet::summary(text) else { return Ok(None) };
        let why = match self.obstacle() {
            Ok(None) => return Ok(Some(summary)),
            Ok(Some(why)) => printable(&why, 300),
            Err(CallError::Status { status: 404 | 405, .. }) => {
                "the cluster's release is too old; update it".into()
            }
            Err(error) => return Err(error.into_failure("cannot ask which signatures the cluster verifies")),
        };
        crate::output::warn(&format!(
            "the wallet must sign all {} bytes instead of a summary: {why}",
            text.len()
        ));
        Ok(None)
    }

    fn obstacle(self) -> Result<Option<String>, CallError> {
        match self {
            Self::Any => Ok(Some("older releases must verify this text".into())),
            Self::Gateway(gateway) => match gateway.get(SIGNING_PATH) {
                // An older gateway can fail before it finds that it lacks the route.
                Err(error @ CallError::Status { status: 500.., .. }) => Ok(Some(error.to_string())),
                response => response.map(|_| None),
            },
            Self::Cluster(gateway) => {
                Ok(decode::<Signing>(SIGNING_PATH, &gateway.get(SIGNING_PATH)?)?.obstacle)
            }
            Self::Nodes(agents) => {
                for agent in agents {
                    let node: NodeStatements = decode(AGENT_SIGNING_PATH, &agent.get(AGENT_SIGNING_PATH)?)?;
                    if !node.release.is_some_and(|release| release.finalized) {
                        return Ok(Some("the release is not finalized".into()));
                    }
                }
                Ok(None)
            }
        }
    }
}

#[cfg(test)]
#[path = "summary_tests.rs"]
mod tests;
