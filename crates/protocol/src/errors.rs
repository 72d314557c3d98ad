//! The codes with which agents, guardians and gateways refuse a request. One table gives each code its HTTP
//! status, the CLI's exit status and the operator's next step. The CLI, the fleet page and the API reference
//! all read it. A code never changes its name or its status, while the message beside it may change at any
//! time.

use serde::{Deserialize, Serialize};

/// The exit statuses of the CLI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Failed = 1,
    Usage = 2,
    Unreachable = 3,
    Unauthorized = 4,
    NotFound = 5,
    Unfinished = 6,
}

/// The columns of one code in the table.
struct Row {
    name: &'static str,
    status: u16,
    exit: Exit,
    meaning: &'static str,
    next_step: &'static str,
}

/// Each row is its meaning as a doc comment, then `Variant = "name", STATUS, Exit, "next step";`.
macro_rules! codes {
    ($(#[doc = $meaning:literal] $code:ident = $name:expr, $status:literal, $exit:ident, $next:literal;)+) => {
        /// Why a request was refused.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorCode {
            $(#[doc = $meaning] $code,)+
        }

        impl ErrorCode {
            pub const ALL: &[Self] = &[$(Self::$code,)+];

            const fn row(self) -> Row {
                match self {
                    $(Self::$code => Row {
                        name: $name,
                        status: $status,
                        exit: Exit::$exit,
                        meaning: $meaning,
                        next_step: $next,
                    },)+
                }
            }
        }
    };
}

// Within each status the general code comes first, because `ErrorCode::of_status` takes the first.
codes! {
    /// The request is malformed, or a value in it is invalid.
    BadRequest = "bad_request", 400, Failed,
        "correct what the message names, then try again";
    /// The node has no log and no profile with this service's name.
    InvalidService = "invalid_service", 400, NotFound,
        "`orama node status NODE` lists a node's services";

    /// The credential is missing, wrong or expired.
    Unauthorized = "unauthorized", 401, Unauthorized,
        "check that the credential is for this cluster and has not expired; `orama login` renews a sign-in";
    /// The invite is unknown, used or expired.
    InviteUnusable = "invite_unusable", 401, Unauthorized,
        "the invite is wrong, used or expired: create a new one with `orama node invite`";
    /// Another enrollment is using the invite right now.
    InviteInUse = "invite_in_use", 401, Unauthorized,
        "wait until that enrollment has ended, then try again";
    /// The signature that must come with the request is missing, malformed or not the owner's.
    SignatureRejected = "signature_rejected", 401, Unauthorized,
        "check that this is the owner's wallet and the right node file";
    /// A signed statement is expired, or valid for too long, by the clock of a node that is not enrolled.
    StatementOutOfTime = "statement_out_of_time", 401, Unauthorized,
        "check this machine's clock; set the node's hardware clock to UTC and reboot it";
    /// The guardian has revoked the calling node.
    Revoked = "revoked", 401, Unauthorized,
        "only a recovery file unlocks this node now; see docs/runbooks/stolen-node.md";

    /// The caller is known, but may not do this.
    Forbidden = "forbidden", 403, Unauthorized,
        "use a credential or wallet that is allowed to do this";
    /// The credential's role is too low, or the key is limited to other nodes.
    PermissionDenied = "permission_denied", 403, Unauthorized,
        "ask the cluster's owner for a credential that is allowed to do this";
    /// The command needs the signature of the wallet that founded the cluster.
    OwnerSignatureNeeded = "owner_signature_needed", 403, Unauthorized,
        "sign with the owner's wallet; `orama owner show` names it";
    /// The command needs the signatures of the current owner, who has succeeded the founder.
    SuccessorSignatureNeeded = "successor_signature_needed", 403, Unauthorized,
        "sign with enough of the owner's current wallets; `orama owner show` names them";
    /// Removing the node needs a dismissal that the owner has signed.
    DismissalNeeded = "dismissal_needed", 403, Unauthorized,
        "sign the removal with the owner's wallet; `orama owner show` names it";
    /// The owner of this cluster did not sign the statement, or it is for another cluster.
    StatementRejected = "statement_rejected", 403, Unauthorized,
        "sign with the wallets that `orama owner show` names";
    /// The key does not open the node's volume.
    WrongVolumeKey = "wrong_volume_key", 403, Unauthorized,
        "use this node's latest recovery file; see docs/runbooks/node-will-not-unlock.md";

    /// What the request names does not exist.
    NotFound = "not_found", 404, NotFound,
        "check the name; if it is right, the gateway may be too old for this command";
    /// The server has no such route.
    UnknownPath = "unknown_path", 404, NotFound,
        "the gateway or the node may be too old for this command; `orama status` shows the versions";
    /// The cluster has no node with this id, name or address.
    UnknownNode = "unknown_node", 404, NotFound,
        "`orama node list` lists the nodes and their ids";
    /// The node or the cluster does not run this service.
    UnknownService = "unknown_service", 404, NotFound,
        "`orama node status NODE` lists a node's services";
    /// No invite has this id.
    UnknownInvite = "unknown_invite", 404, NotFound,
        "`orama node invite list` lists the open invites";
    /// No node is waiting with this registration code.
    UnknownRegistrationCode = "unknown_registration_code", 404, NotFound,
        "check the code on the node's console, and that the node can reach the gateway";
    /// No node reports this release, or it is not stopped.
    UnknownRelease = "unknown_release", 404, NotFound,
        "`orama node update` shows the releases";
    /// No API key has this name.
    UnknownKey = "unknown_key", 404, NotFound,
        "`orama operator key list` lists the keys";
    /// No operator has this wallet.
    UnknownWallet = "unknown_wallet", 404, NotFound,
        "`orama operator wallet list` lists the wallets";
    /// No alarm target has this name.
    UnknownAlarmTarget = "unknown_alarm_target", 404, NotFound,
        "`orama alarms list` lists the targets";
    /// The guardian holds no secret with this name for the caller.
    UnknownSecret = "unknown_secret", 404, NotFound,
        "`orama node status NODE` shows which guardians hold a node's shares";

    /// The route does not take this method.
    MethodNotAllowed = "method_not_allowed", 405, Failed,
        "the gateway or the node may be too old for this command; `orama status` shows the versions";
    /// The request's body did not arrive in time.
    RequestTimeout = "request_timeout", 408, Failed,
        "check your connection, then try again";

    /// The present state does not allow the request.
    Conflict = "conflict", 409, Failed,
        "correct what the message names, then try again";
    /// The command would take down more than the disruption budget allows.
    OverBudget = "over_budget", 409, Failed,
        "see `orama status`; --force overrides the budget, at the risk of an outage";
    /// Another node's key would be left with too few guardians. Later gateways say `over_budget`.
    KeysAtRisk = "keys_at_risk", 409, Failed,
        "bring the missing nodes back and try again";
    /// The node has the only copy of a pin, of a service's data or of some writes, or may be a Raft group's last voter.
    LastCopy = "last_copy", 409, Failed,
        "take the step that the message names; --force accepts the loss";
    /// The node is not in a phase in which it can do this.
    NodeNotRunning = "node_not_running", 409, Failed,
        "`orama node status NODE` shows its phase; try again when it is running";
    /// The node has no previous release that it could boot.
    NoRollbackTarget = "no_rollback_target", 409, Failed,
        "`orama node update NODE` shows the state of its updates; see docs/runbooks/failed-update.md";
    /// The rollout of this release is stopped or in doubt.
    ReleaseStopped = "release_stopped", 409, Failed,
        "`orama node update` shows why; try again when that is resolved";
    /// The enrolling machine runs a release before the one that the cluster has finalized.
    NotFinalized = "not_finalized", 409, Failed,
        "flash the machine with the current image, and enroll it again";
    /// The registry was restored from a backup, and may be out of date.
    RegistryRestored = "registry_restored", 409, Failed,
        "see `orama status`, and try again when the nodes agree with the registry";
    /// This backup was restored a short time ago.
    AlreadyRestored = "already_restored", 409, Failed,
        "`orama status` shows the restored cluster; there is no need to restore it again";
    /// A statement with this or a later sequence number was accepted before.
    StatementOutdated = "statement_outdated", 409, Failed,
        "another operator was quicker; run the command again";
    /// The owner cannot be changed at present.
    SuccessionBlocked = "succession_blocked", 409, Failed,
        "try again when what the message names is resolved; `orama status` shows the nodes";
    /// A rotation would cost a Raft group its quorum, because removed nodes still vote in it.
    VotersRemain = "voters_remain", 409, Failed,
        "bring the other voters back, then try again";

    /// The request's body is too large.
    TooLarge = "too_large", 413, Failed,
        "make the request smaller, then try again";
    /// The certificate authority did not issue the certificate.
    AcmeFailed = "acme_failed", 424, Failed,
        "check that the name resolves to the gateways and that port 443 is open, then try again";
    /// The node has no owner yet, and accepts only a claim with its console code.
    Unclaimed = "unclaimed", 428, Failed,
        "enroll it with --console-code and the code on its console";
    /// A limit on requests or connections was reached.
    TooManyRequests = "too_many_requests", 429, Failed,
        "wait a minute, then try again";
    /// The guardian withholds the share until an operator approves or the hold ends.
    HeldDown = "held_down", 429, Failed,
        "if you expected this request, run `orama node approve NODE`; see docs/runbooks/stolen-node.md";

    /// The gateway or the guardian failed.
    Internal = "internal", 500, Failed,
        "read the gateway's log: `orama node logs --all --service gateway`, or on an external gateway's host";
    /// The node's agent failed.
    AgentFailed = "agent_failed", 500, Failed,
        "read the agent's log: `orama node logs NODE --service agent`";
    /// The node's agent is too old for the request.
    NotImplemented = "not_implemented", 501, Failed,
        "give the node a newer release; `orama node list` shows the versions";

    /// The gateway got no usable response from the node.
    NodeUnreachable = "node_unreachable", 502, Unreachable,
        "check at its provider that the node is on, at the public address in `orama node list`; see \
         docs/runbooks/node-unreachable.md";
    /// The machine at the node's address does not accept the gateway's token.
    AgentTokenRejected = "agent_token_rejected", 502, Unreachable,
        "if the machine was reflashed, replace the node; see docs/operate/replace.md";
    /// The new node refused its configuration.
    EnrollmentRefused = "enrollment_refused", 502, Unreachable,
        "correct what the message names, or read the node's console; then try again";
    /// The new node refused a signature, because its clock disagrees with the signer's.
    ClockMismatch = "clock_mismatch", 502, Unreachable,
        "set the node's hardware clock to UTC and reboot it";
    /// The new node's image predates sealing keys.
    SealingKeyUnsupported = "sealing_key_unsupported", 502, Unreachable,
        "the node's image does not support sealing keys: flash a newer one, or use a wallet that can decrypt";

    /// The server cannot do this at the moment.
    Unavailable = "unavailable", 503, Failed,
        "see `orama status`, and try again";
    /// The registry or the gateways have no leader. Send the same request again after `Retry-After`.
    RegistryUnavailable = crate::retry::UNAVAILABLE_CODE, 503, Failed,
        "see `orama status`, and try again";
    /// The registry's disk is full.
    RegistryFull = "registry_full", 503, Failed,
        "make room and try again; see docs/runbooks/disk-full.md";
    /// The node's volume is not open.
    NodeLocked = "node_locked", 503, Failed,
        "`orama node status NODE` shows what its unlock waits for; try again when it is running";

    /// The node did not answer the gateway in time.
    NodeTimeout = "node_timeout", 504, Unreachable,
        "check at its provider that the node is on, at the public address in `orama node list`; see \
         docs/runbooks/node-unreachable.md";

    /// The settings would send a service's data to a node that is leaving or has left.
    NodeLeaving = "node_leaving", 409, Failed,
        "choose another node; `orama status` shows which are leaving";
}

impl ErrorCode {
    /// The value of the field `code`.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// The HTTP status of a response with this code.
    pub const fn status(self) -> u16 {
        self.row().status
    }

    pub const fn exit(self) -> Exit {
        self.row().exit
    }

    /// One or two sentences for the API reference.
    pub const fn meaning(self) -> &'static str {
        self.row().meaning.trim_ascii()
    }

    /// What the operator can do. Commands are in backticks, and their uppercase words are placeholders.
    pub const fn next_step(self) -> &'static str {
        self.row().next_step
    }

    /// The general code of an HTTP status, which says no more than the status does.
    pub fn of_status(status: u16) -> Self {
        let general = Self::ALL.iter().copied().find(|code| code.status() == status);
        general.unwrap_or(if status < 500 { Self::BadRequest } else { Self::Internal })
    }

    /// The code for the HTTP status with which a statement was refused, if the statement itself is at fault.
    pub fn of_statement(status: u16) -> Option<Self> {
        [Self::BadRequest, Self::StatementRejected, Self::StatementOutdated]
            .into_iter()
            .find(|code| code.status() == status)
    }

    /// The code that a peer named, or else the general one of the status.
    pub(crate) fn received(status: u16, name: Option<&str>) -> Self {
        let known = Self::ALL.iter().find(|code| Some(code.name()) == name && code.status() == status);
        known.copied().unwrap_or_else(|| Self::of_status(status))
    }

    pub fn is_general(self) -> bool {
        self == Self::of_status(self.status())
    }
}

/// The body of a refusal by an agent or a guardian. A gateway's problem details have the same two fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// The message for a person.
    pub error: String,
    /// The name of an [`ErrorCode`]. It is kept as text, because a newer peer may know more codes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<String>,
}

impl ErrorResponse {
    pub fn new(code: ErrorCode, error: impl Into<String>) -> Self {
        Self { error: error.into(), code: Some(code.name().into()) }
    }

    /// The code of a response that arrived with this status. A code that is unknown here, or that belongs to
    /// another status, counts as the general code of the status.
    pub fn code(&self, status: u16) -> ErrorCode {
        ErrorCode::received(status, self.code.as_deref())
    }
}

#[cfg(test)]
mod tests;
