//! Brings an enrollment to its end from wherever it is. The gateway has all of its progress, so the same loop serves a
//! first run, a second one, and a change of leader, after which the node begins again.

use std::path::PathBuf;
use std::time::Duration;

use orama_protocol::ENROLL_PORT;
use orama_protocol::agent::Status;
use orama_protocol::claim::UNCLAIMED_STATUS;
use orama_protocol::enroll::{EnrollResponse, RegistrationCode};
use orama_protocol::errors::ErrorCode;
use orama_protocol::recovery::{EnrollmentState, InvitedNode};
use orama_protocol::states::RecoveryState;

use super::Enrollment;
use super::request::Signed;
use crate::clients::gateway::{self, CallError, NodeClient};
use crate::clients::node_file::{self, NodeFile};
use crate::commands::node::recovery::{self, PendingRecovery};
use crate::commands::node::{export, follow};
use crate::failure::{Exit, Failure};
use crate::shared::fleet;
use crate::shared::wallet::Wallet;
use crate::text;
use crate::wait::Wait;

const PAUSE: Duration = Duration::from_secs(1);
/// A node pauses for up to 36 s between calls to its gateway.
const RECONNECT_LIMIT: Duration = Duration::from_secs(45);
/// A typed code that is unknown is more likely wrong.
const TYPED_CODE_LIMIT: Duration = Duration::from_secs(10);
/// Each attempt formats the node's disk.
const ATTEMPTS_MAX: u32 = 4;
const RUN_AGAIN: &str = "run the same command again";

/// The node, and its recovery file if this machine has one.
pub(super) type Joined = (EnrollResponse, Option<PathBuf>);

impl Enrollment<'_> {
    pub(super) fn join(&self) -> Result<Joined, Failure> {
        let mut state = self.first_state()?;
        let mut wait = Wait::up_to(Duration::from_secs(self.args.wait)).every(PAUSE);
        let (mut signed, mut accepted) = (None::<Signed>, None::<EnrollResponse>);
        let (mut attempts, mut reconnect) = (0, None);
        loop {
            let pending = signed.as_ref().and_then(|signed| signed.recovery.as_ref());
            let step = match (&state.node, &accepted) {
                (Some(node), _) if node.confirmed => {
                    return self.finish(enrolled(&node.node_id, &node.wg_ip), &state, pending);
                }
                (Some(node), _) if node.connected => {
                    format!("provisioning: {}", text::printable(&node.step, 300))
                }
                // The node has failed, and the gateway does not have the reason yet.
                (None, Some(_)) if state.recovery.state == RecoveryState::Waiting => {
                    "waiting for the recovery key".into()
                }
                (None, Some(node)) => {
                    let is_lost = self.has_recovery(&signed) && state.recovery.answer.is_none();
                    return match state.recovery.why.as_deref().or(is_lost.then_some("the gateway lost it")) {
                        Some(why) => Err(follow::failed(
                            &text::printable(&node.node_id, 64),
                            &text::printable(why, 300),
                        )),
                        None => self.finish(node.clone(), &state, pending),
                    };
                }
                (Some(node), _) if attempts == ATTEMPTS_MAX => return Err(self.unfinished(&node.step)),
                (known, _) => match self.read_code().map(|shown| self.request(shown, &mut signed)) {
                    Ok(Ok(node)) => {
                        let line =
                            format!("the gateway accepted it: {}, mesh address {}", node.node_id, node.wg_ip);
                        self.output.progress(&text::printable(&line, 200));
                        if self.args.no_wait && !self.has_recovery(&signed) {
                            return Ok((node, None));
                        }
                        (accepted, attempts, state) =
                            (Some(node), attempts + 1, self.state(self.has_recovery(&signed))?);
                        continue;
                    }
                    Ok(Err(failure)) if failure.exit == Exit::NotFound => {
                        let limit = if self.args.code.is_some() { TYPED_CODE_LIMIT } else { RECONNECT_LIMIT };
                        // After an outage, the node's pause is at most as long as that was.
                        let reconnect =
                            reconnect.get_or_insert_with(|| Wait::up_to(limit.max(wait.elapsed())));
                        if known.is_none() && (reconnect.is_over() || wait.is_over()) {
                            return Err(failure);
                        }
                        "waiting for the node to connect to the gateway".into()
                    }
                    Ok(Err(failure)) => return Err(failure),
                    // It closes its port when it has committed.
                    Err(_) if known.is_some() => "waiting for the gateway to reach the node".into(),
                    Err(failure) => match self.member().filter(|_| failure.exit == Exit::Unreachable) {
                        Some(node) => return self.finish_other(node),
                        None if reconnect.as_ref().is_none_or(Wait::is_over) => return Err(failure),
                        None => failure.what().to_owned(),
                    },
                },
            };
            if !wait.again(step.trim_end_matches(": ")) {
                return Err(self.unfinished(&step));
            }
            state = self.state(state.node.is_some() || self.has_recovery(&signed))?;
        }
    }

    fn has_recovery(&self, signed: &Option<Signed>) -> bool {
        self.invitation.is_some() || signed.as_ref().is_some_and(|signed| signed.recovery.is_some())
    }

    fn unfinished(&self, step: &str) -> Failure {
        let what =
            format!("the enrollment of {} has not finished: {}", self.machine.ip, text::printable(step, 300));
        Failure::new(Exit::Unfinished, what).next(RUN_AGAIN)
    }

    fn state(&self, is_needed: bool) -> Result<EnrollmentState, Failure> {
        match recovery::state(self.gateway, self.token) {
            Ok(EnrollmentState { node: Some(node), .. }) if node.node_ip != self.machine.ip.to_string() => {
                Err(self.used(&node))
            }
            Ok(state) => Ok(state),
            Err(error) if is_needed || error.is_transient() => {
                Err(error.into_failure(&format!("cannot enroll the node at {}", self.machine.ip)))
            }
            // The request reports a bad invite.
            Err(_) => Ok(EnrollmentState::default()),
        }
    }

    fn first_state(&self) -> Result<EnrollmentState, Failure> {
        let (state, ip) = (self.state(false)?, self.machine.ip);
        let Some(node) = &state.node else {
            self.check_invitation()?;
            if self.args.code.is_none() {
                self.output.progress(&format!("asking {ip} for its registration code"));
            }
            return Ok(state);
        };
        let page = NodeClient::enrollment_port(ip, self.args.node_port)?.get("/");
        let is_other = match page.and_then(|body| gateway::decode::<RegistrationCode>("/", &body)) {
            Ok(shown) => shown.wireguard_public_key.is_some_and(|key| key != node.wireguard_public_key),
            Err(error) => matches!(error, CallError::Status { status: UNCLAIMED_STATUS, .. }),
        };
        if is_other {
            return Err(self.used(node));
        }
        let how_far = if node.confirmed { "is already enrolled" } else { "is being enrolled; resuming" };
        self.output.progress(&format!("{} {how_far}", text::printable(&node.node_id, 64)));
        Ok(state)
    }

    fn used(&self, by: &InvitedNode) -> Failure {
        let (ip, by) = (self.machine.ip, text::printable(&by.node_id, 64));
        let what =
            format!("cannot enroll the node at {ip}: the invite was already used for another machine, {by}");
        Failure::new(Exit::Unauthorized, what)
            .with_code(ErrorCode::InviteUnusable)
            .next("create a new one with `orama node invite`")
    }

    /// The running member at the node's address. With another port, several machines may share that address.
    fn member(&self) -> Option<EnrollResponse> {
        let may_ask = self.gateway.has_key() && self.args.node_port == ENROLL_PORT;
        let (_, report) = may_ask.then(|| fleet::fetch(self.gateway))?.ok()?;
        let ip = self.machine.ip.to_string();
        let node =
            fleet::nodes(&report).find(|node| node.public_ip == ip && node.reachable && !node.leaving)?;
        Some(enrolled(&node.node_id, &node.wg_ip))
    }

    /// The same, unless a machine at that address waits to be enrolled, as another one behind the same router may.
    pub(super) fn joined_member(&self) -> Option<EnrollResponse> {
        let node = self.member()?;
        let page = NodeClient::enrollment_port(self.machine.ip, self.args.node_port).ok()?.get("/");
        matches!(page, Err(CallError::Unreachable(..) | CallError::Timeout(_))).then_some(node)
    }

    /// An earlier run had another invite.
    pub(super) fn finish_other(&self, node: EnrollResponse) -> Result<Joined, Failure> {
        let node_id = text::printable(&node.node_id, 64);
        self.output.progress(&format!("{node_id} is already enrolled; the invite was not needed"));
        let path = format!("/v1/node/status?node_id={node_id}");
        let status: Status = self.gateway.read(&path, &format!("cannot get the status of {node_id}"))?;
        let exported = self.export(&node);
        self.find_file(node, status.wireguard.map(|mesh| mesh.public_key), exported)
    }

    /// Writes the recovery file.
    fn finish(
        &self,
        node: EnrollResponse,
        state: &EnrollmentState,
        pending: Option<&PendingRecovery>,
    ) -> Result<Joined, Failure> {
        let answer = state.recovery.answer.as_deref().unwrap_or_default();
        let opened = match (
            pending.map(|pending| pending.open(answer, &node.node_id, self.machine.ip)),
            &state.file,
        ) {
            // The node has answered the request of an earlier run.
            (None | Some(Err(_)), Some(sealed)) => export::open(sealed, self.wallet()?)?,
            (Some(opened), _) => opened,
            (None, None) => {
                let exported = self.invitation.as_ref().and_then(|_| self.export(&node));
                let key = state.node.as_ref().map(|node| node.wireguard_public_key.clone());
                return self.find_file(node, key, exported);
            }
        };
        let file = opened.map_err(|why| no_file(&node, &why))?;
        let path = recovery::path((self.args, self.machine.ip), self.environment, file.wireguard_public_key)?;
        file.keep(&path)?;
        self.output.progress(&format!("the recovery key is in {}; store a copy offline", path.display()));
        if state.file.is_some()
            && let Err(failure) = recovery::send_receipt(&file, self.gateway, self.token)
        {
            self.output.warning(failure.what());
        }
        Ok((node, Some(path)))
    }

    /// The owner gets the file that is at the gateway at once, and nobody else at all.
    fn export(&self, node: &EnrollResponse) -> Option<PathBuf> {
        let is_owner = self.gateway.has_key() && Wallet::is_there(self.args.genesis.wallet());
        let files =
            is_owner.then(|| export::all(self.gateway, self.environment, &|| self.wallet(), self.output))?;
        let files = files.inspect_err(|failure| self.output.warning(failure.what())).ok()?;
        files.into_iter().find(|(id, _)| *id == node.node_id).map(|(_, path)| path)
    }

    /// Finds a file that is already on this machine, and copies it to `--recovery`.
    fn find_file(
        &self,
        node: EnrollResponse,
        key: Option<String>,
        exported: Option<PathBuf>,
    ) -> Result<Joined, Failure> {
        let wanted = self.args.recovery.as_ref();
        let is_its = |file: &NodeFile| Some(file.wireguard_public_key.to_string()) == key;
        let found = exported.or_else(|| recovery::find(wanted, self.environment, is_its));
        match (&found, wanted) {
            (Some(found), Some(wanted)) => node_file::parse(found)?.keep(wanted)?,
            (None, Some(_)) => return Err(no_file(&node, "it was saved elsewhere, or never requested")),
            (None, None) if self.invitation.is_some() => {
                self.output.warning(
                    "the owner must save the node's recovery file with `orama node export-recovery`",
                );
            }
            (_, None) => {}
        }
        Ok((node, wanted.cloned().or(found)))
    }
}

fn enrolled(node_id: &str, wg_ip: &str) -> EnrollResponse {
    EnrollResponse { status: "enrolled".into(), node_id: node_id.into(), wg_ip: wg_ip.into() }
}

fn no_file(node: &EnrollResponse, why: &str) -> Failure {
    let what = format!(
        "cannot write the recovery file of {}, which is enrolled: {why}",
        text::printable(&node.node_id, 64)
    );
    Failure::new(Exit::Failed, what).next("run `orama node export-recovery` with the wallet that enrolled it")
}
