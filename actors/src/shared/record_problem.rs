//! The error of reading or writing the header through `custody::Record`. It is defined below that actor,
//! because the secrets actor's replies contain it, and `Facts` carries those.

use orama_volume::vault::VaultError;
use orama_volume::{MacMismatch, ProbeError, WriteStateError};

#[derive(Debug, thiserror::Error)]
pub enum RecordProblem {
    #[error("cannot read the header")]
    Probe(#[source] ProbeError),
    #[error("the header has no enrollment record")]
    NotEnrolled,
    #[error("cannot read the agent's files in the volume")]
    Files(#[source] VaultError),
    #[error(transparent)]
    Edited(MacMismatch),
    #[error("a worker does not hold the cluster secret; ask a control-plane node")]
    Worker,
    #[error("cannot write the header")]
    Write(#[source] WriteStateError),
    #[error("a blocking volume call panicked")]
    Panicked,
}
