//! The owner's signed statement: a decision of one kind, numbered, for one cluster. Owns its wire form and the text that
//! a wallet shows; `orama_config::statement` writes and verifies it. Each kind defines its own [`Body`].

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::finalize::{Finalization, NodeRelease};
use crate::profiles::ProfileInUse;
use crate::{Redacted, hex};

/// `POST` takes an [`OwnerStatement`] and returns its [`Delivery`].
pub const STATEMENT_PATH: &str = "/v1/cluster/statement";
/// `GET` returns [`ClusterStatements`] without secrets.
pub const STATEMENTS_PATH: &str = "/v1/cluster/statements";
/// `POST` returns [`ClusterStatements`] with secrets.
pub const STATEMENT_SECRETS_PATH: &str = "/v1/cluster/statements/secrets";
/// With an application's name in this header, both leave out the other applications' records, if it has one itself.
pub const APPLICATION_HEADER: &str = "orama-application";
/// `GET` returns [`SettingsHistory`].
pub const SETTINGS_HISTORY_PATH: &str = "/v1/cluster/settings/history";
/// `GET` on the port of releases returns [`Progress`].
pub(crate) const PROGRESS_PATH: &str = "/settings";
/// `POST` takes an [`OwnerStatement`].
pub const AGENT_STATEMENT_PATH: &str = "/v1/agent/statement";
/// `GET` returns [`NodeStatements`]; with `?full=true` it includes the statements other than records, and with
/// `?kind=KIND` that one.
pub const AGENT_STATEMENTS_PATH: &str = "/v1/agent/statements";

/// Longest body, bytes: settings with a static address for each of 250 nodes, and 64 declared services.
pub const STATEMENT_BODY_LIMIT_BYTES: usize = 128 * 1024;
/// Longest secret, bytes.
pub const SECRET_LIMIT_BYTES: usize = 1024 * 1024;
/// Longest statement as JSON without its secret, bytes: escaping doubles a text at most.
pub const PUBLIC_STATEMENT_LIMIT_BYTES: usize = 2 * STATEMENT_BODY_LIMIT_BYTES + 32 * 1024;
/// Longest statement as JSON, bytes.
pub const STATEMENT_LIMIT_BYTES: usize = PUBLIC_STATEMENT_LIMIT_BYTES + 2 * SECRET_LIMIT_BYTES;
/// Longest list of statements or of revisions as JSON, bytes. Only the settings come near the limits above.
pub const STATEMENTS_LIMIT_BYTES: usize = REVISIONS_MAX * PUBLIC_STATEMENT_LIMIT_BYTES;
/// Most kinds that a node or gateway stores besides the records, known to it or not.
pub const KINDS_MAX: usize = 32;
/// Most records, those of removed applications included. A change of owner must list them all.
pub const RECORDS_MAX: usize = 500;
/// Most services of a node: 250 declared ones, and those of its release.
pub const NODE_SERVICES_MAX: usize = 320;
/// Longest secrets of the settings and all records together, bytes.
pub const ALL_SECRETS_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// An application's record is a statement whose kind is this prefix and the application's name.
pub const RECORD_PREFIX: &str = "application.";
/// Revisions of the settings that a gateway keeps. At their largest they fit into one response.
pub const REVISIONS_MAX: usize = 15;

pub fn record_kind(application: &str) -> String {
    format!("{RECORD_PREFIX}{application}")
}

/// Returns the application's name, if this is the kind of a record.
pub fn record_name(kind: &str) -> Option<&str> {
    kind.strip_prefix(RECORD_PREFIX)
}

/// What a statement of one kind says. It is written as TOML, so it must be a struct or a map.
pub trait Body: Serialize + DeserializeOwned {
    /// 1 to 32 characters of `a-z` and `-`.
    const KIND: &'static str;
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OwnerStatement {
    /// The WireGuard key of the genesis node; with an external gateway, the id that the gateway reports.
    pub cluster: String,
    pub kind: String,
    /// From 1. Replaces the statement of the same kind with a lower number.
    pub sequence: u64,
    /// TOML.
    pub body: String,
    /// personal_sign of the text, in hex, by different wallets. Empty where the images name no owner.
    #[serde(default)]
    pub signatures: Vec<String>,
    /// SHA-256 of `secret`, which the text binds without showing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_sha256: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Redacted>,
}

impl OwnerStatement {
    /// What a wallet shows and signs.
    pub fn text(&self) -> String {
        let Self { cluster, kind, sequence, body, .. } = self;
        let secret = self.secret_sha256.as_ref().map(|hash| format!("secret sha256 {hash}\n"));
        let secret = secret.unwrap_or_default();
        format!("OramaOS statement 1\ncluster {cluster}\nkind {kind}\nsequence {sequence}\n{secret}\n{body}")
    }

    /// SHA-256 of the text: two statements are the same if this is, whoever signed them.
    pub fn sha256(&self) -> String {
        hex(&Sha256::digest(self.text()))
    }

    /// Before signing. The secret must contain a random salt, because its hash is public.
    pub fn attach(&mut self, secret: Redacted) {
        self.secret_sha256 = Some(hex(&Sha256::digest(secret.expose())));
        self.secret = Some(secret);
    }

    /// True without a secret, too: the signatures can be verified without it.
    pub fn secret_matches(&self) -> bool {
        let hash = |secret: &Redacted| hex(&Sha256::digest(secret.expose()));
        self.secret.as_ref().is_none_or(|secret| self.secret_sha256 == Some(hash(secret)))
    }
}

/// Which statement of a kind a node has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatementHead {
    pub sequence: u64,
    pub sha256: String,
    /// The node has carried it out. Only kinds that ask for one action set this.
    #[serde(default)]
    pub done: bool,
}

/// What an unlocked node has accepted, and the result.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeStatements {
    /// Absent until the node knows it.
    pub cluster: Option<String>,
    /// The wallet that must sign; absent if the node has no owner.
    pub owner: Option<String>,
    /// By kind.
    pub held: BTreeMap<String, StatementHead>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub statements: Vec<OwnerStatement>,
    pub settings: SettingsInUse,
    /// By service.
    pub profiles: BTreeMap<String, ProfileInUse>,
    pub release: Option<NodeRelease>,
    pub secrets: Option<crate::rotation::NodeSecrets>,
    /// False on release 0.6, which knows no applications' records.
    pub reads_records: bool,
}

/// The values that differ from node to node, with all layers applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SettingsInUse {
    /// `dhcp`, or the static address.
    pub network: String,
    /// The network that the node has yet to try.
    pub next_network: Option<String>,
    pub update_url: Option<String>,
    pub update_window: Option<String>,
    pub update_channel: String,
    /// Settings that this node cannot use.
    pub problems: Vec<String>,
    /// Absent until the node has read its settings.
    pub progress: Option<Progress>,
}

/// How far a node is with a revision of the settings. Services report their own progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    pub sequence: u64,
    pub network: NetworkChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkChange {
    /// The node uses the network that the settings give it.
    Done,
    /// No peer can confirm the new network, so the node tries it at its next boot.
    NextBoot,
    /// The new network cut the node off, and it uses the old one.
    Reverted,
    /// The node does not try its new network, because another node has reverted.
    Stopped,
    /// The node waits for its turn, or is trying the new network.
    #[serde(other)]
    Pending,
}

/// The latest revisions of the settings, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SettingsHistory {
    pub revisions: Vec<Revision>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Revision {
    /// When the gateway stored it, RFC 3339; absent if an older gateway did.
    pub at: Option<String>,
    /// Without its secret.
    pub statement: OwnerStatement,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatements {
    /// What a new statement must name.
    pub cluster: String,
    /// The wallet that must sign; absent if the nodes trust the gateway.
    pub owner: Option<String>,
    /// The latest of each kind.
    pub statements: Vec<OwnerStatement>,
    /// The nodes that answered, by id.
    pub nodes: BTreeMap<String, NodeStatements>,
    /// Why each of the others did not.
    pub silent: BTreeMap<String, String>,
    pub finalization: Option<Finalization>,
}

impl ClusterStatements {
    pub fn latest(&self, kind: &str) -> Option<&OwnerStatement> {
        self.statements.iter().find(|statement| statement.kind == kind)
    }

    /// Returns whether no node can return to release 0.6 any more, so that records and newer keys may be signed.
    pub fn has_finalized_records(&self) -> bool {
        let is_final = |node: &NodeStatements| {
            node.reads_records && node.release.as_ref().is_some_and(|it| it.finalized)
        };
        self.statements.iter().any(|statement| record_name(&statement.kind).is_some())
            || !self.nodes.is_empty() && self.nodes.values().all(is_final)
    }

    /// Which nodes have this statement.
    pub fn delivery(&self, statement: &OwnerStatement) -> Delivery {
        let (sequence, sha256) = (statement.sequence, statement.sha256());
        let missing = |problem: String| Receipt { has: false, done: false, problem: Some(problem) };
        let receipt = |node: &NodeStatements| match node.held.get(&statement.kind) {
            Some(head) if head.sha256 == sha256 => Receipt { has: true, done: head.done, problem: None },
            Some(head) if head.sequence >= sequence => {
                missing(format!("has a different statement, with sequence {}", head.sequence))
            }
            Some(_) | None => missing("has not received it yet".into()),
        };
        let answered = self.nodes.iter().map(|(id, node)| (id.clone(), receipt(node)));
        let silent = self.silent.iter().map(|(id, why)| (id.clone(), missing(why.clone())));
        Delivery { kind: statement.kind.clone(), sequence, nodes: answered.chain(silent).collect() }
    }
}

/// The gateway has stored the statement, and keeps sending it to the nodes that lack it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    pub kind: String,
    pub sequence: u64,
    /// By node id.
    pub nodes: BTreeMap<String, Receipt>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Receipt {
    /// The node has stored it.
    pub has: bool,
    /// The node has carried it out.
    pub done: bool,
    /// Why the node does not have it.
    pub problem: Option<String>,
}
