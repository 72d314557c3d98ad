//! Every route of the public API: who may call it, what it takes and gives. The application and its OpenAPI description are both made from
//! this table, so a route that is not in it does not exist, and the tests that walk it miss none.

use std::collections::BTreeMap;

use actix_web::http::Method;
use actix_web::web;
use orama_protocol::agent::{CommandRequest, CommandResponse, Status};
use orama_protocol::audit::{AUDIT_PATH, AuditPage, WITNESSES_PATH, Witnesses};
use orama_protocol::backup::{BACKUP_PATH, Backup, BackupRequest, Dump, RESTORE_PATH, RESUME_PATH};
use orama_protocol::enroll::{ENROLL_SOCKET_PATH, EnrollResponse, PLACE_PATH, PlaceAnswer};
use orama_protocol::gateway::*;
use orama_protocol::recovery::{RECOVERY_PATH, RecoveryHandout};
use orama_protocol::refusals::Refusals;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::node::{LogsQuery, NodeQuery, RefusalsQuery};
use super::{
    Access, adopt, alarm_targets, alarms, audit, backup, certificate, description, dismissal, enroll, events,
    fleet, invite, label, leave, metrics, node, operator, secret, sign_in, update,
};

pub(super) type Describe = fn(&mut SchemaGenerator) -> Schema;
type Object = serde_json::Map<String, serde_json::Value>;

#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub method: &'static str,
    pub path: &'static str,
    pub access: Access,
    pub about: &'static str,
    pub(super) handler: fn() -> actix_web::Route,
    /// At most one each.
    pub(super) query: &'static [Describe],
    pub(super) body: &'static [Describe],
    /// Any of them.
    pub(super) answers: &'static [Describe],
    /// Of an answer that is no JSON.
    pub(super) media: &'static [&'static str],
}

/// `METHOD path, access, handler[query](body) -> [answers] "media type";`
macro_rules! routes {
    ($(#[doc = $about:literal] $method:ident $path:expr, $access:expr, $file:ident::$handler:ident $([$query:ty])? ($($body:ty)?)
        -> [$($answer:ty),*] $($media:literal)?;)+) => {
        &[$(Route {
            method: stringify!($method),
            path: $path,
            access: $access,
            about: $about,
            handler: || web::method(Method::$method).to($file::$handler),
            query: &[$(<$query>::json_schema)?],
            body: &[$(SchemaGenerator::subschema_for::<$body>)?],
            answers: &[$(SchemaGenerator::subschema_for::<$answer>),*],
            media: &[$($media)?],
        }),+]
    };
}

const READ: Access = Access::Key(OperatorRole::Read);
const OPERATE: Access = Access::Key(OperatorRole::Operate);
const OWN: Access = Access::Key(OperatorRole::Own);

pub const PUBLIC_ROUTES: &[Route] = routes! {
    /// Make an invite for one enrollment
    POST "/v1/node/invite", OWN, invite::create(InviteRequest) -> [InviteResponse];
    /// List open invites
    GET "/v1/node/invite", READ, invite::list() -> [InviteList];
    /// Withdraw an invite
    POST "/v1/node/invite/withdraw", OWN, invite::withdraw(WithdrawnInvite) -> [WithdrawnInvite];
    /// Enroll the node that shows this code
    POST "/v1/node/enroll", Access::Invite, enroll::enroll(enroll::Body) -> [EnrollResponse];
    /// Fetch the sealed recovery key of an enrollment
    GET RECOVERY_PATH, Access::Invite, enroll::recovery() -> [RecoveryHandout];
    /// Reserve the place that the owner admits a node to
    POST PLACE_PATH, Access::Invite, enroll::place() -> [PlaceAnswer];
    /// The WebSocket at which nodes wait to be enrolled
    GET ENROLL_SOCKET_PATH, Access::Anyone, enroll::socket() -> [];
    /// A node's status
    GET "/v1/node/status", READ, node::status[NodeQuery]() -> [Status];
    /// Give a node or one of its services an order
    POST "/v1/node/command", OPERATE, node::command[NodeQuery](CommandRequest) -> [CommandResponse, Status];
    /// Give a node an order about its updates
    POST "/v1/node/update", OPERATE, update::order[NodeQuery](NodeUpdateRequest) -> [CommandResponse];
    /// The last log lines, by service
    GET "/v1/node/logs", READ, node::logs[LogsQuery]() -> [BTreeMap<String, String>];
    /// System calls that profiles did not allow
    GET "/v1/node/refusals", READ, node::refusals[RefusalsQuery]() -> [Refusals];
    /// A node's Prometheus metrics
    GET "/v1/node/metrics", READ, node::metrics[NodeQuery]() -> [] "text/plain";
    /// Take over a node that its owner's wallet enrolled
    POST "/v1/node/adopt", OWN, adopt::order(AdoptRequest) -> [AdoptResponse];
    /// Remove and erase a node; 202 while shares are moved
    POST "/v1/node/leave", OWN, leave::order(LeaveRequest) -> [LeaveResponse, LeaveProgress];
    /// How far a node is with leaving
    GET "/v1/node/leave", READ, leave::show[NodeQuery]() -> [LeaveProgress];
    /// What the owner signs before a node leaves
    GET "/v1/node/dismissal", READ, dismissal::show[NodeQuery]() -> [DismissalText];
    /// List alarms
    GET "/v1/node/alarms", READ, alarms::list() -> [AlarmList];
    /// Release a held key
    POST "/v1/node/approve", OWN, alarms::approve(DecisionRequest) -> [Decision];
    /// Revoke a node and delete the shares of its key
    POST "/v1/node/revoke", OWN, alarms::revoke(DecisionRequest) -> [Decision];
    /// Replace a node's labels
    POST LABEL_PATH, OPERATE, label::set(NodeLabels) -> [NodeLabels];
    /// Name a node
    POST NAME_PATH, OPERATE, label::name(NodeName) -> [NodeName];
    /// The gateways' certificate with the owner's signature
    GET CLUSTER_PATH, Access::Anyone, sign_in::cluster() -> [ClusterIdentity];
    /// Store the owner's signature over the certificate
    POST CERTIFICATE_PATH, OWN, sign_in::certificate(CertificateSignature) -> [CertificateSignature];
    /// Install a certificate for a public name
    POST PUBLIC_CERTIFICATE_PATH, OWN, certificate::give(GivenCertificate) -> [PublicCertificate];
    /// Get and renew a certificate by ACME
    POST ACME_PATH, OWN, certificate::order(AcmeRequest) -> [PublicCertificate];
    /// The secret of a service
    POST SECRET_PATH, OWN, secret::show(SecretRequest) -> [ServiceSecret];
    /// The registry, sealed to the owner's wallet
    POST BACKUP_PATH, OPERATE, backup::take(BackupRequest) -> [Backup];
    /// Fill a registry that has lost its nodes
    POST RESTORE_PATH, OWN, backup::restore(Dump) -> [CommandResponse];
    /// Go on with a restored registry although the nodes know other members
    POST RESUME_PATH, OWN, backup::resume(Object) -> [CommandResponse];
    /// Let a wallet sign in
    POST WALLETS_PATH, OWN, sign_in::appoint(OperatorWallet) -> [OperatorWallet];
    /// List operators' wallets
    GET WALLETS_PATH, OWN, sign_in::list() -> [WalletList];
    /// Withdraw a wallet
    POST "/v1/operator/wallet/withdraw", OWN, sign_in::withdraw(WithdrawnWallet) -> [WithdrawnWallet];
    /// Make an API key
    POST KEYS_PATH, OWN, operator::create(KeyRequest) -> [KeyResponse];
    /// List API keys
    GET KEYS_PATH, OWN, operator::list() -> [KeyList];
    /// Withdraw an API key
    POST "/v1/operator/key/withdraw", OWN, operator::withdraw(WithdrawnKey) -> [WithdrawnKey];
    /// Add or replace an alarm target
    POST ALARM_TARGETS_PATH, OWN, alarm_targets::put(NewTarget) -> [ShownTarget];
    /// List alarm targets
    GET ALARM_TARGETS_PATH, READ, alarm_targets::list() -> [TargetList];
    /// Remove an alarm target
    POST "/v1/alarms/target/remove", OWN, alarm_targets::remove(NamedTarget) -> [NamedTarget];
    /// Send a test to every target
    POST "/v1/alarms/target/test", OPERATE, alarm_targets::test(Object) -> [AlarmTest];
    /// Stop repeating the alarms sent so far
    POST ACKNOWLEDGE_PATH, OPERATE, alarm_targets::acknowledge(Object) -> [CommandResponse];
    /// Up to 250 entries of the audit log
    GET AUDIT_PATH, READ, audit::list[audit::PageQuery]() -> [AuditPage];
    /// Each node's word for the head of the audit log
    GET WITNESSES_PATH, READ, audit::witnesses[audit::Challenge]() -> [Witnesses];
    /// Prometheus metrics of fleet and gateway
    GET "/v1/fleet/metrics", READ, metrics::of_fleet() -> [] "text/plain";
    /// Every node at a glance
    GET "/v1/fleet/report", READ, fleet::report() -> [FleetReport];
    /// Server-sent events: verdict, trouble, over, audit
    GET "/v1/fleet/events", READ, events::of_fleet() -> [] "text/event-stream";
    /// Pause or resume updates, or one release
    POST "/v1/fleet/update", OPERATE, update::rollout(update::RolloutRequest) -> [RolloutReport];
    /// This description
    GET "/v1/openapi.json", Access::Anyone, description::show() -> [Object];
};
