//! Every route that one machine of the mesh calls on another: who may call it, with what proof, and what it may change.
//! Servers refuse a request that has no row, clients take their limits from it, and SECURITY.md's table is generated from it.
//! Gateways call each other only on their public API, which has its own table.

use std::time::Duration;

use crate::audit::WITNESS_PATH;
use crate::backup::AGENT_FILES_PATH;
use crate::diagnosis::AGENT_DIAGNOSIS_PATH;
use crate::finalize::AGENT_FINALIZE_PATH;
use crate::genesis::{GENESIS_KEY_PATH, UNLOCK_CHALLENGE_PATH, UNLOCK_PATH};
use crate::images::AGENT_IMAGE_PATH;
use crate::keys::{
    AGENT_KEY_CHECK_PATH, AGENT_RECOVERY_COPY_PATH, AGENT_RENEWAL_PATH, AGENT_SHARE_CHECK_PATH,
};
use crate::logs::AGENT_SEARCH_PATH;
use crate::peers::{DISMISSAL_PATH, ENDPOINTS_PATH, HEARD_PATH};
use crate::previous_release::AGENT_SIGNING_PATH;
use crate::profiles::AGENT_PROFILE_PATH;
use crate::recovery::{CLUSTER_SECRET_PATH, RECOVERY_KEY_PATH};
use crate::replicas::{AGENT_COMPARE_PATH, AGENT_REPLICAS_PATH};
use crate::rotation::{AGENT_COMMIT_PATH, AGENT_GRANT_PATH};
use crate::service_data::AGENT_MOVE_PATH;
use crate::statement::{
    AGENT_STATEMENT_PATH, AGENT_STATEMENTS_PATH, ALL_SECRETS_LIMIT_BYTES, PROGRESS_PATH,
    STATEMENTS_LIMIT_BYTES,
};
use crate::tasks::{AGENT_TASK_OUTPUT_PATH, AGENT_TASKS_PATH};
use crate::update::{AGENT_ROLLBACK_PATH, RELEASE_PORT};
use crate::{AGENT_PORT, BODY_LIMIT_BYTES, GUARDIAN_PORT};

/// The server that has a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The agent's server for other nodes.
    Peer,
    /// The agent's API.
    Agent,
    Guardian,
    /// A service with a Raft group, on the port that its profile names. The service checks the caller.
    Service,
}

impl Port {
    /// A guardian's port is configurable; this is the default.
    pub const fn number(self) -> Option<u16> {
        match self {
            Self::Peer => Some(RELEASE_PORT),
            Self::Agent => Some(AGENT_PORT),
            Self::Guardian => Some(GUARDIAN_PORT),
            Self::Service => None,
        }
    }
}

/// Who may call a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// Any WireGuard peer.
    Mesh,
    /// A holder of the agent token: a gateway, or a node or recovery file. Also while the node is locked.
    Token,
    /// As [`Self::Token`], once the volume is open.
    TokenUnlocked,
    /// As [`Self::TokenUnlocked`], but a node or recovery file also needs the owner's signature.
    Gateway,
    /// A holder of a session for one identity at this guardian, at the mesh address that stored its shares.
    Session,
    /// A holder of the guardian's operator token.
    GuardianOperator,
    /// A holder of the service's password.
    Password,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub port: Port,
    pub method: &'static str,
    /// `{name}` stands for one segment.
    pub path: &'static str,
    pub caller: Caller,
    /// What else the server verifies. Empty: nothing.
    pub proof: &'static str,
    /// What a request may change. Empty: nothing.
    pub effect: &'static str,
    /// For the whole exchange, when an agent calls it.
    pub timeout: Duration,
    pub reply_limit_bytes: usize,
}

impl Route {
    const fn new(port: Port, method: &'static str, path: &'static str, caller: Caller) -> Self {
        let (timeout, reply_limit_bytes) = (Duration::from_secs(10), BODY_LIMIT_BYTES);
        Self { port, method, path, caller, proof: "", effect: "", timeout, reply_limit_bytes }
    }

    const fn proof(self, proof: &'static str) -> Self {
        Self { proof, ..self }
    }

    const fn changes(self, effect: &'static str) -> Self {
        Self { effect, ..self }
    }

    const fn limits(self, seconds: u64, reply_kib: usize) -> Self {
        Self { timeout: Duration::from_secs(seconds), reply_limit_bytes: reply_kib << 10, ..self }
    }

    /// The path with `argument` in place of its first parameter.
    pub fn path_with(&self, argument: &str) -> String {
        match self.path.split_once('{').zip(self.path.split_once('}')) {
            Some(((before, _), (_, after))) => format!("{before}{argument}{after}"),
            None => self.path.to_owned(),
        }
    }

    fn matches(&self, path: &str) -> bool {
        let fits = |(pattern, segment): (&str, &str)| {
            if pattern.starts_with('{') { !segment.is_empty() } else { pattern == segment }
        };
        let (patterns, segments) = (self.path.split('/'), path.split('/'));
        patterns.clone().count() == segments.clone().count() && patterns.zip(segments).all(fits)
    }
}

/// The row of a request. Without one, the methods that its path has: none if the path is unknown.
pub fn find(port: Port, method: &str, path: &str) -> Result<&'static Route, Vec<&'static str>> {
    let of_path = || ALL.iter().filter(|route| route.port == port && route.matches(path));
    of_path()
        .find(|route| route.method == method)
        .ok_or_else(|| of_path().map(|route| route.method).collect())
}

const fn peer(method: &'static str, path: &'static str) -> Route {
    Route::new(Port::Peer, method, path, Caller::Mesh)
}

const fn agent(method: &'static str, path: &'static str, caller: Caller) -> Route {
    Route::new(Port::Agent, method, path, caller)
}

const fn guardian(method: &'static str, path: &'static str, caller: Caller) -> Route {
    Route::new(Port::Guardian, method, path, caller)
}

const fn service(method: &'static str, path: &'static str) -> Route {
    Route::new(Port::Service, method, path, Caller::Password)
}

pub const MEMBERS: Route = peer("GET", "/members");
pub const STATEMENTS: Route = peer("GET", "/statements").limits(10, STATEMENTS_LIMIT_BYTES >> 10);
pub const SETTINGS: Route = peer("GET", PROGRESS_PATH).limits(3, 1);
pub const PROFILE: Route = peer("GET", "/profiles/{service}").limits(3, 1);
/// A short timeout, as a release's trial counts its time in checks.
pub const READINESS: Route = peer("GET", "/readiness").limits(2, 16);
/// 256 services take 35 kB.
pub const SERVING: Route = peer("GET", "/serving").limits(3, 64);
/// 256 services take 40 kB. A dead node delays each poll by this timeout.
pub const INSTANCES: Route = peer("GET", "/instances").limits(2, 64);
pub const REGRESSION: Route = peer("POST", "/regression/{service}")
    .proof("the caller's mesh address, which must be in the control plane")
    .changes("fails the service's trial on that node")
    .limits(2, 1);
/// A stamp names up to 256 services.
pub const STAMP: Route = peer("POST", "/stamp")
    .proof("the caller's mesh address; the caller verifies its own MAC on the reply")
    .changes("the counter of the caller's disk")
    .limits(2, 12);
pub const GRANT: Route = peer("POST", "/grant")
    .proof("the caller's WireGuard key; it gets the secrets of its role, sealed to its volume")
    .changes("notes a proof that the caller has the current secrets")
    .limits(10, 72);
pub const WAKE: Route = peer("POST", "/grant/{node_id}").changes("when the node next sends that request");
pub const CREDENTIALS: Route = peer("POST", "/credentials")
    .proof("as for a grant; the caller gets the credentials of its services, sealed to its volume")
    .changes("notes a proof that the caller has the current secrets")
    .limits(10, (4 * ALL_SECRETS_LIMIT_BYTES + (1 << 20)) >> 10);
/// The reply is one pack of files.
pub const IMAGE_FILES: Route = peer("POST", "/images/{service}")
    .proof("the caller's mesh address, which must be in the control plane or run the service")
    .limits(30, crate::images::PACK_LIMIT_BYTES >> 10);
/// 250 peers take 30 kB.
pub const HEARD: Route = guardian("GET", HEARD_PATH, Caller::Mesh).limits(5, 64);

const OWNER: &str = "the owner's signature";

pub const ALL: &[Route] = {
    use Caller::{Gateway, GuardianOperator, Mesh, Session, Token, TokenUnlocked};
    &[
        peer("GET", "/v1/{version}"),
        peer("GET", "/pieces/"),
        peer("GET", "/pieces/{hash}"),
        peer("GET", "/chunks/{manifest}/{index}"),
        MEMBERS,
        STATEMENTS,
        SETTINGS,
        PROFILE,
        READINESS,
        SERVING,
        INSTANCES,
        REGRESSION,
        STAMP,
        GRANT,
        WAKE,
        CREDENTIALS,
        IMAGE_FILES,
        agent("GET", "/v1/agent/status", Token),
        agent("GET", "/v1/agent/health", Token),
        agent("GET", "/v1/agent/logs", Token),
        agent("GET", AGENT_SEARCH_PATH, Token),
        agent("GET", AGENT_DIAGNOSIS_PATH, Token),
        agent("GET", "/v1/agent/refusals", Token),
        agent("GET", AGENT_PROFILE_PATH, Token),
        agent("GET", "/v1/agent/metrics", Token),
        agent("GET", UNLOCK_CHALLENGE_PATH, Token),
        agent("GET", RECOVERY_KEY_PATH, Token),
        agent("GET", GENESIS_KEY_PATH, Token),
        agent("POST", UNLOCK_PATH, Token).proof(OWNER).changes("unlocks the node"),
        agent("PUT", ENDPOINTS_PATH, Token)
            .changes("an unreachable peer's endpoint, until its next handshake"),
        agent("POST", "/v1/agent/command", Token)
            .proof("the owner's signature to power off or leave, and from a file")
            .changes("reboots, powers off; if unlocked, controls services and erases the node"),
        agent("GET", AGENT_STATEMENTS_PATH, TokenUnlocked),
        agent("GET", AGENT_SIGNING_PATH, TokenUnlocked),
        agent("GET", AGENT_GRANT_PATH, TokenUnlocked),
        agent("GET", AGENT_REPLICAS_PATH, TokenUnlocked),
        agent("GET", CLUSTER_SECRET_PATH, TokenUnlocked).proof(OWNER),
        agent("POST", AGENT_STATEMENT_PATH, TokenUnlocked).proof(OWNER).changes("stores a statement"),
        agent("POST", DISMISSAL_PATH, TokenUnlocked).proof(OWNER).changes("removes a peer and its shares"),
        agent("POST", AGENT_ROLLBACK_PATH, TokenUnlocked).proof(OWNER).changes("boots the previous release"),
        agent("PUT", "/v1/agent/peers", Gateway)
            .proof("the owner's signature on each admission and dismissal")
            .changes("peers, endpoints and labels"),
        agent("POST", "/v1/agent/update", Gateway)
            .proof("the release's signatures; the owner's to name a version")
            .changes("installs and boots a release"),
        agent("POST", AGENT_FINALIZE_PATH, Gateway)
            .proof("the node's own soak time, or the owner's signature")
            .changes("removes the rollback entry"),
        agent("POST", AGENT_GRANT_PATH, Gateway).proof("the owner's rotation").changes("stages new secrets"),
        agent("POST", AGENT_COMMIT_PATH, Gateway).proof("the owner's rotation").changes("switches to them"),
        agent("POST", AGENT_RENEWAL_PATH, Gateway).proof(OWNER).changes("removes old key slots"),
        agent("POST", AGENT_RECOVERY_COPY_PATH, Gateway)
            .proof("encryption under the volume key")
            .changes("returns the key to the wallet, if too few guardians stay"),
        agent("POST", AGENT_FILES_PATH, Gateway).changes("reads or replaces a service's data folder"),
        agent("POST", AGENT_MOVE_PATH, Gateway).changes("reads a service's data folder, or stages another"),
        agent("GET", AGENT_IMAGE_PATH, Gateway),
        agent("PUT", AGENT_IMAGE_PATH, Gateway)
            .changes("stores an image, which runs only once the settings name it"),
        agent("GET", AGENT_TASKS_PATH, Gateway),
        agent("GET", AGENT_TASK_OUTPUT_PATH, Gateway),
        agent("POST", AGENT_TASKS_PATH, Gateway)
            .changes("starts or stops a task of a signed profile; ends a version's wait for its task"),
        agent("POST", WITNESS_PATH, Gateway).changes("extends the audit log's recorded head"),
        agent("POST", AGENT_KEY_CHECK_PATH, Gateway).changes("starts a check"),
        agent("POST", AGENT_SHARE_CHECK_PATH, Gateway).changes("starts a check, and a reshare after a loss"),
        agent("POST", AGENT_COMPARE_PATH, Gateway).changes("starts a check"),
        guardian("GET", "/healthz", Mesh),
        HEARD,
        guardian("GET", "/tasks", Mesh).proof("the guardian's own address"),
        guardian("POST", "/v2/vault/auth/challenge", Mesh),
        guardian("POST", "/v2/vault/auth/session", Mesh).proof("an identity").changes("opens a session"),
        guardian("GET", "/v2/vault/secrets", Session),
        guardian("GET", "/v2/vault/secrets/{name}", Session).changes("may start a hold"),
        guardian("PUT", "/v2/vault/secrets/{name}", Session).changes("that identity's shares"),
        guardian("DELETE", "/v2/vault/secrets/{name}", Session).changes("that identity's shares"),
        guardian("PUT", "/v2/vault/presence", Session).changes("that identity's heartbeat"),
        guardian("GET", "/v2/vault/holds", GuardianOperator),
        guardian("POST", "/v2/vault/holds", GuardianOperator).changes("ends a hold, or revokes an identity"),
        service("GET", "/replica"),
        service("GET", "/nodes"),
        service("POST", "/replica/check").changes("starts a check"),
        service("DELETE", "/remove").changes("removes a member of the Raft group"),
    ]
};

#[cfg(test)]
#[path = "routes_tests.rs"]
mod tests;
