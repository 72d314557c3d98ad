//! The only place where the English of our own refusals is interpreted. Releases 0.1 to 0.4 send no code.
//! Their texts cannot change any more, so nothing is added here for new refusals.

use super::ErrorCode;
use crate::agent::NEEDS_OWNER;
use crate::backup::RESTORED_BEFORE;
use crate::gateway::OVER_BUDGET;
use crate::guardian::HELD_DOWN;
use crate::rotate::STILL_VOTES;

impl ErrorCode {
    /// The code of a refusal that came without one. It always belongs to `status`, if any code does.
    pub fn of_uncoded(status: u16, message: &str) -> Self {
        let (has, starts) = (|text: &str| message.contains(text), |text: &str| message.starts_with(text));
        match status {
            400 if starts("service must be one of") => Self::InvalidService,
            401 if starts("the invite token is being used") => Self::InviteInUse,
            401 if starts("the invite token") => Self::InviteUnusable,
            401 if starts("signature") => Self::SignatureRejected,
            401 if has("this node's clock says") => Self::StatementOutOfTime,
            403 if has(NEEDS_OWNER) && has(" of the wallets ") => Self::SuccessorSignatureNeeded,
            403 if has(NEEDS_OWNER) => Self::OwnerSignatureNeeded,
            404 if starts("there is no service") || has("has no valid profile") => Self::UnknownService,
            404 if starts("no node is waiting") => Self::UnknownRegistrationCode,
            404 if starts("no node reports a release") => Self::UnknownRelease,
            404 if has("no node ") || has("a host without an agent") || has(" is the name of ") => {
                Self::UnknownNode
            }
            409 if starts(OVER_BUDGET) => Self::OverBudget,
            409 if has("guardians it needs") => Self::KeysAtRisk,
            409 if has(RESTORED_BEFORE) => Self::AlreadyRestored,
            409 if has(STILL_VOTES) => Self::VotersRemain,
            409 if starts("cannot change the owner") => Self::SuccessionBlocked,
            409 if has("publish a fixed release") => Self::NoRollbackTarget,
            429 if starts(HELD_DOWN) => Self::HeldDown,
            502 if has("this node's clock says") => Self::ClockMismatch,
            502 if has("this statement has") => Self::SealingKeyUnsupported,
            503 if starts("the volume is not open") => Self::NodeLocked,
            _ => Self::of_status(status),
        }
    }

    /// The code of the reason for which an older node refused its enrollment, by whichever way it came.
    pub fn of_enrollment_failure(reason: &str) -> Self {
        let code = Self::of_uncoded(Self::EnrollmentRefused.status(), reason);
        if code.is_general() { Self::EnrollmentRefused } else { code }
    }
}
