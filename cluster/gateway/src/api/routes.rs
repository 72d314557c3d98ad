//! Every route of the public API: who may call it, what it takes and gives. The application and its OpenAPI description are both made from
//! this table, so a route that is not in it does not exist, and the tests that walk it miss none.

use std::collections::BTreeMap;

use actix_web::http::Method;
use actix_web::web;
use orama_protocol::agent::Status;
use orama_protocol::agent::{CommandRequest, CommandResponse};
use orama_protocol::alarms::{HEARTBEAT_PATH, HeartbeatStatus, NewHeartbeat};
use orama_protocol::audit::{AUDIT_PATH, AuditPage, WITNESSES_PATH, Witnesses};
use orama_protocol::backup::*;
use orama_protocol::cluster::{CLUSTER_NAME_PATH, ClusterInfo, ClusterName, LABEL_CHANGE_PATH, LabelChange};
use orama_protocol::diagnosis::{Diagnosis, NODE_DIAGNOSIS_PATH};
use orama_protocol::enroll::{ENROLL_SOCKET_PATH, EnrollResponse, PLACE_PATH, PlaceAnswer};
use orama_protocol::gateway::FleetReport;
use orama_protocol::gateway::*;
use orama_protocol::images::{ImageProgress, NODE_IMAGE_PATH};
use orama_protocol::invite::*;
use orama_protocol::keys::{
    KeyCheck, NODE_KEY_CHECK_PATH, NODE_RENEWAL_PATH, RECOVERY_COPIES_PATH, RecoveryCopies, RecoveryCopy,
    RenewalRequest, RenewedRecovery,
};
use orama_protocol::logs::{LogPage, NODE_SEARCH_PATH};
use orama_protocol::node_key::{NODE_KEY_PATH, NodeKeyRequest};
use orama_protocol::owner::{OWNER_PATH, OWNER_SIGNED_PATH, SuccessionTerms, Successions};
use orama_protocol::peers::Revocation;
use orama_protocol::previous_release::{SIGNING_PATH, Signing};
use orama_protocol::profiles::{NODE_PROFILE_PATH, ReleaseProfile};
use orama_protocol::recovery::{
    EnrollmentState, RECEIPT_PATH, RECOVERY_PATH, RecoveryReceipt, SEALING_KEY_PATH, SealingKeyChoice,
};
use orama_protocol::refusals::Refusals;
use orama_protocol::replicas::{
    NODE_COMPARE_PATH, NODE_REPLICAS_PATH, REBUILD_PATH, RebuildRequest, ReplicaSurvey,
};
use orama_protocol::role_change::{ROLE_PATH, RoleChange, RoleList};
use orama_protocol::rotate::{ROTATION_PATH, RotationRequest, RotationState};
use orama_protocol::service_data::{MOVE_PATH, MoveRequest};
use orama_protocol::services::{
    AUTHORITY_PATH, Authority, CONNECT_DELIVERED_PATH, CONNECT_INPUT_PATH, CONNECT_PATH, ConnectRequest,
    Delivered,
};
use orama_protocol::statement::{
    ClusterStatements, Delivery, OwnerStatement, SETTINGS_HISTORY_PATH, STATEMENT_PATH,
    STATEMENT_SECRETS_PATH, STATEMENTS_PATH, SettingsHistory,
};
use orama_protocol::tasks::*;
use orama_protocol::update::{ROLLBACK_PATH, RollbackRequest};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::node::{LogsQuery, NodeQuery, ProfileQuery, RefusalsQuery};
use super::{
    Access, adopt, alarm_heartbeat, alarm_targets, alarms, audit, backup, certificate, cluster, connect,
    description, diagnosis, dismissal, enroll, events, fleet, image, invite, keys, label, leave, metrics,
    node, node_key, operator, owner, replicas, role, rotation, sealing_key, secret, sign_in, statements,
    tasks, update,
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
    /// Create an invite for one enrollment
    POST "/v1/node/invite", OWN, invite::create(InviteRequest) -> [InviteResponse];
    /// List open invites
    GET "/v1/node/invite", READ, invite::list() -> [InviteList];
    /// Withdraw an invite
    POST "/v1/node/invite/withdraw", OWN, invite::withdraw(WithdrawnInvite) -> [WithdrawnInvite];
    /// Reserve a node id, and get what a signed invite must name
    POST INVITE_TERMS_PATH, OWN, invite::terms(Object) -> [InviteTerms];
    /// Create an invite that the owner signed
    POST SIGNED_INVITE_PATH, OWN, invite::create_signed(SignedInviteRequest) -> [InviteResponse];
    /// Get the recovery files of invited nodes, sealed to the owner
    GET RECOVERY_FILES_PATH, OWN, invite::recoveries() -> [SealedRecoveries];
    /// Delete a recovery file that the owner has exported
    POST RECOVERY_EXPORTED_PATH, OWN, invite::exported(ExportedRecovery) -> [ExportedRecovery];
    /// Get the cluster's copies of the recovery files, which only the owner can open
    GET RECOVERY_COPIES_PATH, OWN, keys::copies() -> [RecoveryCopies];
    /// Store the copy of a node's recovery file
    POST RECOVERY_COPIES_PATH, OWN, keys::store_copy(RecoveryCopy) -> [RecoveryCopy];
    /// Get the recovery file of a node whose key was replaced after a succession, or confirm its export
    POST NODE_RENEWAL_PATH, OWN, keys::renew[NodeQuery](RenewalRequest) -> [RenewedRecovery];
    /// Have a running node fetch its key shares and test them against its volume
    POST NODE_KEY_CHECK_PATH, OPERATE, keys::check[NodeQuery](Object) -> [KeyCheck];
    /// Enroll the node that shows this code
    POST "/v1/node/enroll", Access::Invite, enroll::enroll(enroll::Body) -> [EnrollResponse];
    /// Get the state and the sealed recovery key of an enrollment
    GET RECOVERY_PATH, Access::Invite, enroll::recovery() -> [EnrollmentState];
    /// Confirm that the recovery file of an enrollment is on disk
    POST RECEIPT_PATH, Access::Invite, enroll::receipt(RecoveryReceipt) -> [RecoveryReceipt];
    /// Reserve the node id that the owner's admission names
    POST PLACE_PATH, Access::Invite, enroll::place() -> [PlaceAnswer];
    /// Open the WebSocket on which a node waits for enrollment
    GET ENROLL_SOCKET_PATH, Access::Anyone, enroll::socket() -> [];
    /// Get a node's status
    GET "/v1/node/status", READ, node::status[NodeQuery]() -> [Status];
    /// Send a command to a node or one of its services
    POST "/v1/node/command", OPERATE, node::command[NodeQuery](CommandRequest) -> [CommandResponse, Status];
    /// Check for, apply, pause or resume a node's update
    POST "/v1/node/update", OPERATE, update::order[NodeQuery](NodeUpdateRequest) -> [CommandResponse];
    /// Reboot a node into its previous release, as authorized by the owner's rollback statement
    POST ROLLBACK_PATH, OPERATE, update::rollback[NodeQuery](RollbackRequest) -> [CommandResponse];
    /// List the replicas of each replicated service, as one node sees them
    GET NODE_REPLICAS_PATH, READ, replicas::survey[NodeQuery]() -> [ReplicaSurvey];
    /// Compare the replicas now
    POST NODE_COMPARE_PATH, OPERATE, replicas::compare[NodeQuery](Object) -> [CommandResponse];
    /// Replace one node's replica with a copy of the leader's
    POST REBUILD_PATH, OWN, replicas::rebuild(RebuildRequest) -> [Delivery];
    /// Get the last log lines of each service
    GET "/v1/node/logs", READ, node::logs[LogsQuery]() -> [BTreeMap<String, String>];
    /// Search a node's logs, one page at a time
    GET NODE_SEARCH_PATH, READ, diagnosis::search_logs[diagnosis::SearchQuery]() -> [LogPage];
    /// Run a node's checks, or list its kernel log, processes, disk use or sockets
    GET NODE_DIAGNOSIS_PATH, READ, diagnosis::examine[diagnosis::DiagnosisQuery]() -> [Diagnosis];
    /// List system calls that profiles did not allow
    GET "/v1/node/refusals", READ, node::refusals[RefusalsQuery]() -> [Refusals];
    /// Get a service's profile in a node's release, with its sets and the release signers
    GET NODE_PROFILE_PATH, READ, node::profile[ProfileQuery]() -> [ReleaseProfile];
    /// Send a node files of an image, or none, and learn which it still lacks
    PUT NODE_IMAGE_PATH, OWN, image::send[image::PackQuery]() -> [ImageProgress];
    /// List the tasks of services, with their last runs
    GET SERVICE_TASKS_PATH, READ, tasks::list[tasks::ListQuery]() -> [TaskList];
    /// Start a run of a task on one node
    POST TASK_RUN_PATH, OPERATE, tasks::run(TaskRequest) -> [TaskStatus];
    /// Stop the runs of a task
    POST TASK_STOP_PATH, OPERATE, tasks::stop(TaskRequest) -> [TaskStatus];
    /// Get the next piece of a run's output, and its result
    GET NODE_TASK_OUTPUT_PATH, READ, tasks::output[OutputQuery]() -> [RunOutput];
    /// Get a node's Prometheus metrics
    GET "/v1/node/metrics", READ, node::metrics[NodeQuery]() -> [] "text/plain";
    /// Adopt a node that its owner's wallet enrolled
    POST "/v1/node/adopt", OWN, adopt::order(AdoptRequest) -> [AdoptResponse];
    /// Remove and erase a node; 202 while shares are moved
    POST "/v1/node/leave", OWN, leave::order(LeaveRequest) -> [LeaveResponse, LeaveProgress];
    /// Get the progress of a node's removal
    GET "/v1/node/leave", READ, leave::show[NodeQuery]() -> [LeaveProgress];
    /// Get the text that the owner signs to remove a node
    GET "/v1/node/dismissal", READ, dismissal::show[NodeQuery]() -> [DismissalText];
    /// List the nodes' roles
    GET ROLE_PATH, READ, role::list() -> [RoleList];
    /// Promote or demote a node by the owner's statement; a demotion must be followed by a rotation
    POST ROLE_PATH, OWN, role::change(RoleChange) -> [Delivery];
    /// List the dismissals that no membership checkpoint covers
    GET "/v1/cluster/dismissals", READ, dismissal::open() -> [orama_protocol::checkpoint::OpenDismissals];
    /// List alarms
    GET "/v1/node/alarms", READ, alarms::list() -> [AlarmList];
    /// Release a held key
    POST "/v1/node/approve", OWN, alarms::approve(DecisionRequest) -> [Decision];
    /// Revoke a node and delete the shares of its key
    POST "/v1/node/revoke", OWN, alarms::revoke(DecisionRequest) -> [Revocation];
    /// Replace a node's labels
    POST LABEL_PATH, OPERATE, label::set(NodeLabels) -> [NodeLabels];
    /// Add and remove labels atomically
    POST LABEL_CHANGE_PATH, OPERATE, label::change(LabelChange) -> [NodeLabels];
    /// Name a node
    POST NAME_PATH, OPERATE, label::name(NodeName) -> [NodeName];
    /// Get the gateways' certificate with the owner's signature
    GET CLUSTER_PATH, Access::Anyone, sign_in::cluster() -> [ClusterIdentity];
    /// Get the owner's successions
    GET OWNER_PATH, Access::Anyone, owner::show() -> [Successions];
    /// List the owner's signatures that a succession must keep valid
    GET OWNER_SIGNED_PATH, OWN, owner::signed() -> [SuccessionTerms];
    /// Get the cluster's name and id
    GET CLUSTER_NAME_PATH, READ, cluster::show() -> [ClusterInfo];
    /// Rename the cluster
    POST CLUSTER_NAME_PATH, OWN, cluster::rename(ClusterName) -> [ClusterInfo];
    /// Store the owner's signature over the certificate
    POST CERTIFICATE_PATH, OWN, sign_in::certificate(CertificateSignature) -> [CertificateSignature];
    /// Install a certificate for a public name
    POST PUBLIC_CERTIFICATE_PATH, OWN, certificate::give(GivenCertificate) -> [PublicCertificate];
    /// Get and renew a certificate by ACME
    POST ACME_PATH, OWN, certificate::order(AcmeRequest) -> [PublicCertificate];
    /// Choose the ACME authority for the first certificate of each name that a service has in `[https]`
    POST AUTHORITY_PATH, OWN, certificate::choose_authority(Authority) -> [Authority];
    /// Get a service's secret
    POST SECRET_PATH, OWN, secret::show[secret::SecretQuery](SecretRequest) -> [ServiceSecret];
    /// Open a TCP connection to a healthy instance of a service, and stream what it sends
    POST CONNECT_PATH, OWN, connect::open(ConnectRequest) -> [] "application/octet-stream";
    /// Stream the client's bytes to that connection
    PUT CONNECT_INPUT_PATH, OWN, connect::input[connect::InputQuery]() -> [Object];
    /// Report how much the client has taken from that connection
    POST CONNECT_DELIVERED_PATH, OWN, connect::delivered(Delivered) -> [Object];
    /// Back up the registry, encrypted to the owner's wallet
    POST BACKUP_PATH, OPERATE, backup::take(BackupRequest) -> [Backup];
    /// Restore a backup into a registry without nodes
    POST RESTORE_PATH, OWN, backup::restore(Dump) -> [CommandResponse];
    /// Accept a restored registry although the nodes report other members
    POST RESUME_PATH, OWN, backup::resume(Object) -> [CommandResponse];
    /// Get the state of backups and restores
    GET BACKUP_STATUS_PATH, READ, backup::status() -> [BackupStatusWithServices];
    /// List the backups in the bucket
    GET BACKUP_LIST_PATH, READ, backup::list() -> [BackupList];
    /// Back up the registry and all services, to the bucket or into the response
    POST BACKUP_CREATE_PATH, OPERATE, backup::create(CreateRequest) -> [] "application/octet-stream";
    /// Begin a restore that the owner signed
    POST RESTORE_BEGIN_PATH, OWN, backup::begin(RestoreRequest) -> [CommandResponse];
    /// Stage one decrypted part of that restore
    PUT RESTORE_PART_PATH, OWN, backup::stage[backup::PartQuery]() -> [CommandResponse];
    /// Switch to the staged data and verify it
    POST RESTORE_SWITCH_PATH, OWN, backup::switch(SwitchRequest) -> [] "application/octet-stream";
    /// Cancel a restore and remove its staged data
    POST RESTORE_CANCEL_PATH, OWN, backup::cancel(Object) -> [CommandResponse];
    /// Copy a service's data to another node, ahead of the settings that move it there
    POST MOVE_PATH, OWN, backup::relay(MoveRequest) -> [] "application/octet-stream";
    /// Choose the key that the gateway's backups are sealed to
    POST SEALING_KEY_PATH, OWN, sealing_key::set(SealingKeyChoice) -> [SealingKeyChoice];
    /// Store an owner's statement, such as settings, and send it to every node
    POST STATEMENT_PATH, OWN, statements::submit(OwnerStatement) -> [Delivery];
    /// Get the owner's latest statements without secrets, and which nodes have them
    GET STATEMENTS_PATH, READ, statements::list() -> [ClusterStatements];
    /// Get the latest revisions of the settings, without secrets
    GET SETTINGS_HISTORY_PATH, READ, statements::history() -> [SettingsHistory];
    /// Get whether a wallet may sign the summary of a long text
    GET SIGNING_PATH, READ, statements::signing() -> [Signing];
    /// Get the owner's latest statements with their secrets
    POST STATEMENT_SECRETS_PATH, OWN, statements::list_with_secrets(Object) -> [ClusterStatements];
    /// Get what a rotation of the cluster secret would change, or how far it is
    GET ROTATION_PATH, OWN, rotation::show[rotation::StateQuery]() -> [RotationState];
    /// Begin a rotation that the owner signed
    POST ROTATION_PATH, OWN, rotation::begin(RotationRequest) -> [RotationState];
    /// Let a wallet sign in
    POST WALLETS_PATH, OWN, sign_in::appoint(OperatorWallet) -> [OperatorWallet];
    /// List operators' wallets
    GET WALLETS_PATH, OWN, sign_in::list() -> [WalletList];
    /// Withdraw a wallet
    POST "/v1/operator/wallet/withdraw", OWN, sign_in::withdraw(WithdrawnWallet) -> [WithdrawnWallet];
    /// Create an API key
    POST KEYS_PATH, OWN, operator::create(KeyRequest) -> [KeyResponse];
    /// Create an API key that sees and restarts only some nodes
    POST NODE_KEY_PATH, OWN, node_key::create(NodeKeyRequest) -> [KeyResponse];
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
    /// Set the URL of a dead man's switch
    POST HEARTBEAT_PATH, OWN, alarm_heartbeat::set(NewHeartbeat) -> [HeartbeatStatus];
    /// Show the state of the heartbeat
    GET HEARTBEAT_PATH, READ, alarm_heartbeat::show() -> [HeartbeatStatus];
    /// Stop sending heartbeats
    POST "/v1/alarms/heartbeat/remove", OWN, alarm_heartbeat::remove(Object) -> [HeartbeatStatus];
    /// Stop repeating the alarms sent so far
    POST ACKNOWLEDGE_PATH, OPERATE, alarm_targets::acknowledge(Object) -> [CommandResponse];
    /// Read up to 250 entries of the audit log
    GET AUDIT_PATH, READ, audit::list[audit::PageQuery]() -> [AuditPage];
    /// Get each node's attestation of the audit log's head
    GET WITNESSES_PATH, READ, audit::witnesses[audit::Challenge]() -> [Witnesses];
    /// Get Prometheus metrics of the fleet and the gateway
    GET "/v1/fleet/metrics", READ, metrics::of_fleet() -> [] "text/plain";
    /// Get the state of every node
    GET "/v1/fleet/report", READ, fleet::report() -> [FleetReport];
    /// Stream server-sent events: verdict, trouble, over, audit
    GET "/v1/fleet/events", READ, events::of_fleet() -> [] "text/event-stream";
    /// Pause or resume updates, or one release
    POST "/v1/fleet/update", OPERATE, update::rollout(update::RolloutRequest) -> [RolloutReport];
    /// Get this OpenAPI document
    GET "/v1/openapi.json", Access::Anyone, description::show() -> [Object];
};
