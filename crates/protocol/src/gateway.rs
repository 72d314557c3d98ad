//! The gateway's operator API: HTTPS, `Authorization: Bearer <admin API key>` on every call.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;
use crate::peers::PeerList;
use crate::update::{UpdateRequest, UpdateStatus};

/// `POST /v1/node/invite`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InviteRequest {
    /// Lifetime of the invite, seconds; 60 to 30 days.
    #[schemars(range(min = 60, max = 2_592_000))]
    pub expiry_seconds: u64,
    /// Who asked, for the record; at most 64 characters.
    #[serde(default)]
    #[schemars(pattern(r"^[^\x00-\x1f\x7f-\x9f]{0,64}$"))]
    pub created_by: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InviteResponse {
    /// 32 random bytes in hex, shown once; the gateway keeps its SHA-256.
    pub token: Redacted,
    /// RFC 3339, UTC.
    pub expires: String,
}

/// `GET /v1/node/invite`: those that can still be used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InviteList {
    pub invites: Vec<Invite>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invite {
    /// The first [`INVITE_ID_CHARS`] hex digits of the token's SHA-256: names it, and admits nobody.
    pub id: String,
    pub created_by: String,
    /// RFC 3339, UTC.
    pub expires: String,
}

pub const INVITE_ID_CHARS: usize = 12;

/// `POST /v1/node/invite/withdraw`, and its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WithdrawnInvite {
    pub id: String,
}

/// `GET`, for everybody: from this who has the owner's wallet and nothing else knows a gateway of the owner's cluster.
pub const CLUSTER_PATH: &str = "/v1/cluster";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterIdentity {
    /// PEM text of what the gateway shows in TLS.
    pub certificate: String,
    /// The owner's, over the statement `certificate`.
    pub signature: String,
}

/// `POST`: the owner's signature over the certificate of the gateway that is asked.
pub const CERTIFICATE_PATH: &str = "/v1/cluster/certificate";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CertificateSignature {
    pub signature: String,
}

/// `POST`: what all gateways of the cluster show to who calls them by a public name.
pub const PUBLIC_CERTIFICATE_PATH: &str = "/v1/cluster/public-certificate";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GivenCertificate {
    /// Such as `orama.example.com`.
    pub name: String,
    /// PEM text: the server's certificate, then those that lead to its CA.
    pub certificate: String,
    /// PEM text.
    pub key: Redacted,
}

/// `POST`: the same from a certificate authority that speaks ACME (RFC 8555), whose terms the caller accepts with it.
pub const ACME_PATH: &str = "/v1/cluster/acme";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AcmeRequest {
    /// It must lead to port 443 of gateways.
    pub name: String,
    /// `https://` URL of the authority's directory.
    pub directory: String,
    /// PEM text of the only CA that the directory's own certificate may come from; absent: the public ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_ca: Option<String>,
}

/// The answer to both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublicCertificate {
    pub name: String,
    /// Of the first certificate, lowercase hex.
    pub sha256: String,
}

/// `POST`: `${secret}` of a service's profile, for clients that are no services themselves.
pub const SECRET_PATH: &str = "/v1/cluster/secret";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SecretRequest {
    #[schemars(pattern(WORD))]
    pub service: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSecret {
    pub secret: Redacted,
}

/// `GET` lists where alarms are told, `POST` adds or replaces one; below it are `/remove` and `/test`.
pub const ALARM_TARGETS_PATH: &str = "/v1/alarms/target";

/// What is understood where alarms are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AlarmForm {
    /// `{"text", "needs": [Need], "over": ["…"]}`
    Json,
    /// `{"text"}`
    Slack,
    /// Plain text, with the headers of ntfy.
    Ntfy,
    /// By SMTP.
    Mail,
}

impl AlarmForm {
    pub const ALL: [Self; 4] = [Self::Json, Self::Slack, Self::Ntfy, Self::Mail];

    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Slack => "slack",
            Self::Ntfy => "ntfy",
            Self::Mail => "mail",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NewTarget {
    /// As that of a key.
    #[schemars(pattern(WORD))]
    pub name: String,
    pub form: AlarmForm,
    /// `https://` or `http://`, with whatever secret belongs to it; for mail `smtp[s]://user:password@host?from=…&to=…`.
    pub url: Redacted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShownTarget {
    pub name: String,
    pub form: AlarmForm,
    /// Of its address, whose rest is a secret.
    pub host: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TargetList {
    pub targets: Vec<ShownTarget>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NamedTarget {
    pub name: String,
}

/// What became of a test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmTest {
    pub answers: Vec<AlarmAnswer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmAnswer {
    pub name: String,
    pub done: bool,
    /// `arrived`, or why not.
    pub answer: String,
}

/// `GET` lists the operators' keys, `POST` makes one; `/withdraw` below it withdraws one.
pub const KEYS_PATH: &str = "/v1/operator/key";

/// What a key is good for. Each role has those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OperatorRole {
    Read,
    Operate,
    Own,
}

impl OperatorRole {
    pub const ALL: [Self; 3] = [Self::Read, Self::Operate, Self::Own];

    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Operate => "operate",
            Self::Own => "own",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyRequest {
    /// 1 to 32 characters of `A-Z a-z 0-9 . - _ @`.
    #[schemars(pattern(WORD))]
    pub name: String,
    pub role: OperatorRole,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyResponse {
    pub name: String,
    pub role: OperatorRole,
    /// Shown once; the gateway keeps its SHA-256.
    pub key: Redacted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyList {
    pub keys: Vec<OperatorKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorKey {
    /// `first`: the key that the gateway began with.
    pub name: String,
    pub role: OperatorRole,
    pub made_by: String,
    /// RFC 3339, UTC.
    pub made_at: String,
}

/// `POST /v1/operator/key/withdraw`, and its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WithdrawnKey {
    pub name: String,
}

/// `GET` lists the wallets that may sign in beside the owner's, `POST` adds one or changes its role; `/withdraw` below it takes
/// a [`WithdrawnWallet`].
pub const WALLETS_PATH: &str = "/v1/operator/wallet";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperatorWallet {
    /// `0x…`
    #[schemars(pattern("^0x[0-9a-fA-F]{40}$"))]
    pub address: String,
    pub role: OperatorRole,
    /// The owner's, over the statement `operator`; empty in a list.
    pub signature: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WalletList {
    pub wallets: Vec<OperatorWallet>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WithdrawnWallet {
    #[schemars(pattern("^0x[0-9a-fA-F]{40}$"))]
    pub address: String,
}

/// `POST /v1/node/adopt`: a node that its owner's wallet enrolled joins the cluster of this gateway.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AdoptRequest {
    /// `node-<wg ip>`.
    pub node_id: String,
    pub wg_ip: String,
    /// The node's mesh, `10.0.0.0/24`.
    pub network: String,
    /// WireGuard key of the node, base64.
    pub public_key: String,
    /// Where its WireGuard listens in public, `ip:port`.
    pub endpoint: String,
    pub agent_token: Redacted,
    /// secp256k1 key of the wallet, hex: it keeps the keys of nodes that join while there are too few guardians.
    pub owner_public_key: String,
    /// Overlay address of the owner's machine, which no node may get.
    pub operator_address: String,
    /// What the node's services have in common with those of nodes that join: a gateway without nodes takes it over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_secret: Option<Redacted>,
    /// WireGuard key of the cluster's first node, where the owner admits each.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The owner's signatures over admissions, by WireGuard key: the node's, and that of the gateway's host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub admissions: BTreeMap<String, String>,
    /// Also where others say that the address is one of a guardian of theirs, and where the cluster's services began their data
    /// elsewhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdoptResponse {
    /// `adopted`.
    pub status: String,
    /// What the node must be told before the gateway reaches it.
    pub list: PeerList,
}

/// `POST /v1/node/leave`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeaveRequest {
    #[schemars(pattern(NODE_ID_PATTERN))]
    pub node_id: String,
    /// Remove it at once, whoever still has shares there: for a node that is dead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The owner's signature over the [`DismissalText`] of this node, where there is one.
    #[serde(default, deserialize_with = "crate::empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub dismissal: Option<String>,
}

/// `GET /v1/node/dismissal`: what the owner's wallet must sign before this node leaves or is revoked. Null: nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DismissalText {
    pub statement: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveResponse {
    /// `removed`.
    pub status: String,
    pub wg_ip: String,
}

/// `GET /v1/node/leave`, and the answer 202 of the `POST` while others still move their shares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveProgress {
    /// `leaving`, or `staying` when nobody asked the node to leave. One that has left is not known any more.
    pub status: String,
    pub node_id: String,
    pub wg_ip: String,
    /// RFC 3339, UTC.
    pub since: Option<String>,
    pub waiting_for: Vec<LeaveWait>,
}

/// A node that may still have a share of its key with the one that leaves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveWait {
    pub node_id: String,
    pub why: String,
}

/// `POST /v1/node/update?node_id=…`: what the node is told, and a word for the gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUpdateRequest {
    #[serde(flatten)]
    pub request: UpdateRequest,
    /// With `apply`: although somebody's key loses too many guardians by that, or the release is stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// `GET /v1/fleet/report`: what `orama monitor report` prints.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FleetReport {
    /// RFC 3339, UTC.
    pub at: String,
    pub nodes: Vec<NodeReport>,
    /// Somebody must look: see [`Alarm`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<Alarm>,
    /// Absent where the gateway reboots no nodes: it has no mesh, or is older than updates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutReport>,
    /// The gateways' public name, when less than a sixth of its certificate's life is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiring_certificate: Option<String>,
    /// Why a registry that was restored from a backup tells the nodes nothing yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<String>,
}

/// Something that does not mend itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Need {
    pub what: String,
    /// What to type or to do.
    pub next: String,
}

/// How the gateway brings releases of the OS to the nodes. Also the answer of `POST /v1/fleet/update`, which takes an
/// `UpdateRequest` with `pause` or `resume`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutReport {
    pub paused: bool,
    pub releases: Vec<RolloutRelease>,
}

/// Numbers of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutRelease {
    pub version: String,
    /// SHA-256 of the manifest.
    pub sha256: String,
    pub updated: usize,
    /// Fell back from it, or did not come back well.
    pub failed: usize,
    /// Rebooted, and not known to be well yet.
    pub down: usize,
    pub of: usize,
    /// Why nobody else gets it.
    pub stopped: Option<String>,
    /// RFC 3339, UTC: the last time, also when it went on since.
    pub stopped_at: Option<String>,
}

pub const LABEL_PATH: &str = "/v1/node/label";
pub const ACKNOWLEDGE_PATH: &str = "/v1/alarms/acknowledge";

pub const NAME_PATH: &str = "/v1/node/name";
/// Of keys, alarm targets and labels.
const WORD: &str = "^[A-Za-z0-9._@-]{1,32}$";
const NODE_ID_PATTERN: &str = "^[A-Za-z0-9.-]{1,64}$";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeName {
    #[schemars(pattern(NODE_ID_PATTERN))]
    pub node_id: String,
    /// Null takes it away.
    #[schemars(pattern("^[a-z][a-z0-9-]{0,31}$"))]
    pub name: Option<String>,
}

/// The body of every failed request: problem details (RFC 9457).
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Problem {
    /// `about:blank`: the status says what kind it is.
    pub r#type: String,
    pub title: String,
    pub status: u16,
    pub detail: String,
    /// The same as `detail`.
    pub error: String,
}

/// All labels of a node; each is a word like the name of a key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeLabels {
    pub node_id: String,
    #[schemars(length(max = 8), inner(pattern(WORD)))]
    pub labels: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeReport {
    pub node_id: String,
    /// What operators call it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub wg_ip: String,
    pub public_ip: String,
    /// `agent` (an OramaOS node), or `peer` (a gateway or guardian host without an agent).
    pub role: String,
    pub reachable: bool,
    pub healthy: bool,
    /// `enrolling` until the node has provisioned its volume, then its phase.
    pub phase: String,
    pub version: String,
    pub uptime_seconds: Option<u64>,
    /// Names of services that are not healthy.
    pub unhealthy_services: Vec<String>,
    /// Last provisioning step or failure reported by the node.
    pub detail: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// How full its data volume is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_percent: Option<u8>,
    /// It is on its way out of the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Who keeps its volume key; absent when it never said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custody: Option<CustodyReport>,
    /// How far its OS update is, in short: no sources, and one line of each failed boot. Absent when it does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_update: Option<UpdateStatus>,
}

impl NodeReport {
    pub fn is_called(&self, name: &str) -> bool {
        self.node_id == name || self.wg_ip == name || self.name.as_deref() == Some(name)
    }
}

/// The custody of one node's key, as the whole cluster shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CustodyReport {
    /// `wallet` or `guardians`.
    pub keeper: String,
    pub generation: u64,
    /// Shares needed and made; 0 while the wallet has the key.
    pub k: u8,
    pub n: u8,
    /// Holders that answer now.
    pub reachable: u8,
    /// What the node does with it: `settled`, `gathering`, ...
    pub state: String,
    /// RFC 3339, UTC: when the node said so; null: just now.
    pub seen: Option<String>,
    /// What an operator should know, most urgent first.
    pub warnings: Vec<String>,
}

/// `GET /v1/node/alarms`: what the guardians hold down or found strange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmList {
    /// RFC 3339, UTC.
    pub at: String,
    pub alarms: Vec<Alarm>,
}

/// Somebody asks for the shares of a node's key from where it is not expected, or after it was absent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alarm {
    pub node_id: String,
    /// Overlay address that asks.
    pub wg_ip: String,
    /// `held`, `released` (the time ran out and nobody objected), `returned` (signs of life after an absence, no request
    /// for a share), `old-header`, or `update-stopped` (`node_id` names the release then).
    pub kind: String,
    /// Public address that asks; null: not known.
    pub address: Option<String>,
    pub usual_address: Option<String>,
    /// RFC 3339, UTC.
    pub since: String,
    /// Until when the last of the guardians holds the shares down.
    pub until: Option<String>,
    /// Guardians that say so, and guardians that were asked.
    pub guardians: u32,
    pub of_guardians: u32,
    /// All of it in a sentence, with what to type.
    pub text: String,
}

/// `POST /v1/node/approve` and `POST /v1/node/revoke`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DecisionRequest {
    #[schemars(pattern(NODE_ID_PATTERN))]
    pub node_id: String,
    /// Approve: which public address; may be absent when only one asks.
    #[serde(default, deserialize_with = "crate::empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Revoke: as in [`LeaveRequest`].
    #[serde(default, deserialize_with = "crate::empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub dismissal: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Decision {
    /// `approved` or `revoked`.
    pub status: String,
    pub node_id: String,
    pub guardians: Vec<GuardianAnswer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuardianAnswer {
    pub node_id: String,
    /// Whether it did so, for good.
    pub done: bool,
    /// What it said.
    pub answer: String,
}
