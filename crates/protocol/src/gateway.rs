//! The gateway's operator API: HTTPS, `Authorization: Bearer <admin API key>` on every call.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Redacted;
use crate::alarms::NamedAlarm;
use crate::peers::PeerList;
use crate::states::{AlarmKind, CustodyState, Keeper, NodePhase, NodeRole};
use crate::update::{UpdateRequest, UpdateStatus};

/// Starts the error of a 409 that the disruption budget gives. The request may succeed later, and `force` overrides it.
pub const OVER_BUDGET: &str = "over the disruption budget";
/// On every response of a gateway that cannot reach the registry or the leader; the value says why. With 503, the request
/// was not carried out.
pub const DEGRADED_HEADER: &str = "orama-degraded";
/// In the error of a 503 that changed nothing, and may be repeated after an election. Clients match these words.
pub const NO_QUORUM: &str = "the registry has no leader";

/// `POST /v1/node/invite`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InviteRequest {
    /// Lifetime of the invite, seconds; 60 to 30 days.
    #[schemars(range(min = 60, max = 2_592_000))]
    pub expiry_seconds: u64,
    /// Who requested the invite; at most 64 characters.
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

/// `GET /v1/node/invite`: the invites that are still valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InviteList {
    pub invites: Vec<Invite>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invite {
    /// The first 12 hex digits of the token's SHA-256. Identifies the invite but cannot be used to enroll.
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

/// `GET`, unauthenticated: lets a client that has only the owner's wallet verify a gateway.
pub const CLUSTER_PATH: &str = "/v1/cluster";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterIdentity {
    /// The gateway's TLS certificate, in PEM.
    pub certificate: String,
    /// The owner's signature over the `certificate` statement.
    pub signature: String,
    /// The owner's successions, if there were any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successions: Option<String>,
}

/// `POST`: the owner's signature over the certificate of the gateway that is asked.
pub const CERTIFICATE_PATH: &str = "/v1/cluster/certificate";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CertificateSignature {
    pub signature: String,
}

/// `POST`: the certificate that all gateways present under the cluster's public name.
pub const PUBLIC_CERTIFICATE_PATH: &str = "/v1/cluster/public-certificate";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GivenCertificate {
    /// Such as `orama.example.com`.
    pub name: String,
    /// The certificate chain in PEM, server certificate first.
    pub certificate: String,
    /// PEM text.
    pub key: Redacted,
}

/// `POST`: the same from a certificate authority that speaks ACME (RFC 8555), whose terms the caller accepts with it.
pub const ACME_PATH: &str = "/v1/cluster/acme";

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AcmeRequest {
    /// A DNS name that resolves to gateways listening on port 443.
    pub name: String,
    /// `https://` URL of the authority's directory.
    pub directory: String,
    /// The only CA trusted for the directory's TLS certificate, in PEM. Default: the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_ca: Option<String>,
}

/// The installed public certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublicCertificate {
    pub name: String,
    /// SHA-256 of the server certificate, in lowercase hex.
    pub sha256: String,
}

/// `POST`: the `${secret}` of a service's profile, for external clients.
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

/// `GET` lists the alarm targets and `POST` adds or replaces one; see also `/remove` and `/test` below this path.
pub const ALARM_TARGETS_PATH: &str = "/v1/alarms/target";

/// The format in which a target receives alarms.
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
    /// 1 to 32 characters of `A-Z a-z 0-9 . - _ @`.
    #[schemars(pattern(WORD))]
    pub name: String,
    pub form: AlarmForm,
    /// An `https://` or `http://` URL, including any secret; for mail, `smtp[s]://user:password@host?from=…&to=…`.
    pub url: Redacted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShownTarget {
    pub name: String,
    pub form: AlarmForm,
    /// The host of the target's URL. The rest of the URL is secret.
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

/// The result of a test alarm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmTest {
    pub answers: Vec<AlarmAnswer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmAnswer {
    pub name: String,
    pub done: bool,
    /// `arrived`, or the cause of the failure.
    pub answer: String,
}

/// `GET` lists the operators' keys, `POST` makes one; `/withdraw` below it withdraws one.
pub const KEYS_PATH: &str = "/v1/operator/key";

/// What a credential may do. Each role includes the ones before it.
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
    /// The gateway's initial key is named `first`.
    pub name: String,
    pub role: OperatorRole,
    pub made_by: String,
    /// RFC 3339, UTC.
    pub made_at: String,
    /// The ids of the nodes that the key is limited to. Absent: it is for the whole cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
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
    /// The owner's signature over the `operator` statement; empty in listings.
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
    /// Its public WireGuard endpoint, `ip:port`.
    pub endpoint: String,
    pub agent_token: Redacted,
    /// The wallet's secp256k1 public key, in hex. It holds the volume keys of nodes that join while there are too few
    /// guardians.
    pub owner_public_key: String,
    /// Overlay address of the owner's machine, which no node may get.
    pub operator_address: String,
    /// The cluster secret of the node's services. A gateway without nodes adopts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_secret: Option<Redacted>,
    /// WireGuard key of the cluster's first node, where the owner admits each.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The owner's signatures over admissions, by WireGuard key: the node's, and that of the gateway's host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub admissions: BTreeMap<String, String>,
    /// Adopt even if other nodes list this address as one of their guardians, or the cluster's replicated state was
    /// bootstrapped elsewhere.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdoptResponse {
    /// `adopted`.
    pub status: String,
    /// The peer list that the node needs before the gateway can reach it.
    pub list: PeerList,
}

/// `POST /v1/node/leave`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeaveRequest {
    #[schemars(pattern(NODE_ID_PATTERN))]
    pub node_id: String,
    /// Remove the node immediately, even if it still holds shares. Meant for dead nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The owner's signature over the statement from `GET /v1/node/dismissal`, if there is one.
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
    /// `leaving`, or `staying` if no removal was requested. A node that has left is unknown.
    pub status: String,
    pub node_id: String,
    pub wg_ip: String,
    /// RFC 3339, UTC.
    pub since: Option<String>,
    pub waiting_for: Vec<LeaveWait>,
}

/// A node whose key may still have a share on the leaving node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveWait {
    pub node_id: String,
    pub why: String,
}

/// `POST /v1/node/update?node_id=…`: an update command for one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeUpdateRequest {
    #[serde(flatten)]
    pub request: UpdateRequest,
    /// With `apply`: proceed even if that is over the disruption budget, or the release is stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// `GET /v1/fleet/report`: what `orama monitor report` prints.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FleetReport {
    /// RFC 3339, UTC.
    pub at: String,
    pub nodes: Vec<NodeReport>,
    /// Alarms that need an operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<Alarm>,
    /// Absent if the gateway does not manage rollouts, as it has no mesh interface.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutReport>,
    /// The gateways' public name, when less than a sixth of its certificate's life is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiring_certificate: Option<String>,
    /// Why a registry restored from a backup is not yet sending peer lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<crate::cluster::ClusterInfo>,
    /// Alarms about the whole cluster, such as an overdue backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cluster_alarms: Vec<NamedAlarm>,
    /// Why the gateway answered without the registry. No node then counts as healthy, and the list may be out of date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded: Option<String>,
    /// Whether the running release is final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finalization: Option<crate::finalize::Finalization>,
    /// What the loss of each site would cost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<crate::sites::SiteReport>,
    /// One for each version that a reachable node runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub release_ages: Vec<crate::age::ReleaseAge>,
    /// The node that serves each service with data of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_nodes: Vec<crate::service_data::DataNode>,
    /// Whether each service is healthy, by node id and name. Only the fleet page reads it, so it is not sent.
    #[serde(skip)]
    pub service_health: BTreeMap<String, BTreeMap<String, bool>>,
}

/// A problem that needs an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Need {
    pub what: String,
    /// The next step.
    pub next: String,
}

/// The state of OS rollouts. Also the response of `POST /v1/fleet/update`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutReport {
    pub paused: bool,
    pub releases: Vec<RolloutRelease>,
}

/// The progress of one release, in numbers of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutRelease {
    pub version: String,
    /// SHA-256 of the manifest.
    pub sha256: String,
    pub updated: usize,
    /// Rolled back, or unhealthy after the reboot.
    pub failed: usize,
    /// Rebooted and not yet confirmed healthy.
    pub down: usize,
    pub of: usize,
    /// Why the rollout was stopped.
    pub stopped: Option<String>,
    /// RFC 3339, UTC: when the rollout was last stopped, even if it has been resumed.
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
    /// Null removes the name.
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

/// All labels of a node. Each is 1 to 32 characters of `A-Z a-z 0-9 . - _ @`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeLabels {
    pub node_id: String,
    #[schemars(length(max = 8), inner(pattern(WORD)))]
    pub labels: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeReport {
    pub node_id: String,
    /// The name given by an operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub wg_ip: String,
    pub public_ip: String,
    /// `agent` (an OramaOS node), or `peer` (a gateway or guardian host without an agent).
    pub role: NodeRole,
    pub reachable: bool,
    pub healthy: bool,
    /// `enrolling` until the node has provisioned its volume, then its phase.
    pub phase: NodePhase,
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
    /// The node is a worker: it has neither the registry nor the cluster secret. Other nodes are control plane.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker: bool,
    /// The node is leaving the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Who holds its volume key; absent if the node has never reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custody: Option<CustodyReport>,
    /// Summary of its OS update, without sources and with one line for each failed boot. Absent if not reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_update: Option<UpdateStatus>,
    /// RFC 3339, UTC: when the node last answered a gateway. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<String>,
    /// The alarms of the node's agent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<NamedAlarm>,
    /// Why each unhealthy service does not serve.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_reasons: BTreeMap<String, String>,
    /// The services that are in audit mode or have a revised profile. All others enforce the release's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub profiles: BTreeMap<String, ProfileReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileReport {
    /// `audit` or `enforce`.
    pub mode: String,
    /// Null for the release's profile.
    pub revision: Option<String>,
}

impl NodeReport {
    pub fn is_called(&self, name: &str) -> bool {
        self.node_id == name || self.wg_ip == name || self.name.as_deref() == Some(name)
    }
}

/// The custody of one node's key, combined with the reachability of its guardians.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CustodyReport {
    /// `wallet` or `guardians`.
    pub keeper: Keeper,
    pub generation: u64,
    /// Shares needed and made; 0 while the wallet has the key.
    pub k: u8,
    pub n: u8,
    /// Guardians that are reachable now.
    pub reachable: u8,
    /// The reshare state: `settled`, `gathering`, ...
    pub state: CustodyState,
    /// RFC 3339, UTC: when the node reported this; null if just now.
    pub seen: Option<String>,
    /// What an operator should know, most urgent first.
    pub warnings: Vec<String>,
}

/// `GET /v1/node/alarms`: held or suspicious requests for shares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmList {
    /// RFC 3339, UTC.
    pub at: String,
    pub alarms: Vec<Alarm>,
}

/// A node's shares were requested from an unexpected address or after an absence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alarm {
    pub node_id: String,
    /// The requester's mesh address.
    pub wg_ip: String,
    /// `held`, `released` (the hold expired without an objection), `returned` (heartbeats resumed after an absence,
    /// without a request for shares), `old-header`, or `update-stopped` (`node_id` then names the release).
    pub kind: AlarmKind,
    /// The requester's public address; null if unknown.
    pub address: Option<String>,
    pub usual_address: Option<String>,
    /// RFC 3339, UTC.
    pub since: String,
    /// When the last guardian's hold expires.
    pub until: Option<String>,
    /// Guardians that report this, of those queried.
    pub guardians: u32,
    pub of_guardians: u32,
    /// Human-readable summary, with the next step.
    pub text: String,
}

/// `POST /v1/node/approve` and `POST /v1/node/revoke`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DecisionRequest {
    #[schemars(pattern(NODE_ID_PATTERN))]
    pub node_id: String,
    /// For approve: the public address to approve; optional if there is only one.
    #[serde(default, deserialize_with = "crate::empty_is_absent", skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// For revoke: the owner's signature over the statement from `GET /v1/node/dismissal`, if there is one.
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
    /// Whether the guardian has stored the decision durably.
    pub done: bool,
    /// The guardian's response.
    pub answer: String,
}
