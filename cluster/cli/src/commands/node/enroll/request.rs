//! One request to enroll: reads the node's code, has the wallet or the invite sign for that machine, and posts it.

use std::net::Ipv4Addr;
use std::num::NonZeroU16;

use orama_mesh::PublicKey;
use orama_protocol::enroll::{
    Admission, EnrollRequest, EnrollResponse, GATEWAY_PATH, GatewayIntroduction, PLACE_PATH, RegistrationCode,
};
use orama_protocol::errors::ErrorCode;
use orama_protocol::recovery::RecoveryEscrow;
use orama_wallet::Address;
use orama_wallet::owner::Owner;
use orama_wallet::statement::{self, WireguardKey};

use super::{Enrollment, parse_code};
use crate::clients::gateway::{self, CallError, NodeClient};
use crate::commands::node::invitation::Invitation;
use crate::commands::node::recovery::{self, PendingRecovery};
use crate::commands::node::{EnrollArgs, admission, claim};
use crate::failure::{Exit, Failure};
use crate::output::Output;

const PATH: &str = "/v1/node/enroll";

/// What is signed once for a machine, however often the request is sent.
pub struct Signed {
    machine: Option<PublicKey>,
    owner: Option<Owner>,
    admission: Option<Admission>,
    pub recovery: Option<PendingRecovery>,
    /// Whether this run has given the node the gateway's certificate.
    is_introduced: bool,
}

#[derive(serde::Serialize)]
struct Body<'a> {
    #[serde(flatten)]
    request: EnrollRequest,
    #[serde(skip_serializing_if = "Option::is_none")]
    escrow: Option<&'a RecoveryEscrow>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wireguard_port: Option<NonZeroU16>,
}

impl Enrollment<'_> {
    /// Before the node is touched, refuses a signed invite that has expired, or was used or withdrawn.
    pub(super) fn check_invitation(&self) -> Result<(), Failure> {
        let (Some(invitation), ip) = (&self.invitation, self.machine.ip) else { return Ok(()) };
        invitation.check_expiry()?;
        match self.gateway.post_enroll(PLACE_PATH, &serde_json::json!({}), self.token) {
            Ok(_) => Ok(()),
            Err(error @ CallError::Untrusted(..)) => Err(error.with_next(
                &format!("cannot enroll the node at {ip}"),
                Exit::Unreachable,
                "the invite is for another cluster, or a rotation has withdrawn it: omit --gateway, or create a new one \
                 with `orama node invite`",
            )),
            Err(error) => Err(refused(error, ip)),
        }
    }

    pub(super) fn read_code(&self) -> Result<Shown, Failure> {
        let node = (self.args, self.machine.ip);
        match (&self.invitation, self.args.code.clone()) {
            (Some(invitation), _) => fetch_code(node, &|| Ok(invitation.signed.owner()), self.output),
            (None, Some(code)) => Ok(Shown { code, wireguard: None, owner: None, gateway: None }),
            (None, None) => fetch_code(node, &|| self.wallet()?.address(), self.output),
        }
    }

    /// Fails with [`Exit::NotFound`] while the node is not waiting at the gateway.
    pub(super) fn request(
        &self,
        shown: Shown,
        signed: &mut Option<Signed>,
    ) -> Result<EnrollResponse, Failure> {
        let Self { gateway, token, output, .. } = *self;
        let signed = match signed {
            Some(signed) if signed.machine == shown.wireguard => {
                // The gateway at which it waited may be gone, or have a new certificate after a rotation.
                signed.is_introduced |=
                    self.introduce(&shown, signed.owner.as_ref(), !signed.is_introduced)?;
                signed
            }
            Some(_) => {
                let what =
                    format!("cannot enroll the node at {}: its WireGuard key has changed", self.machine.ip);
                return Err(
                    Failure::new(Exit::Failed, what).next("if it has rebooted, run the command again")
                );
            }
            None => {
                let new = match &self.invitation {
                    Some(invitation) => self.by_invite(&shown, invitation)?,
                    None => self.by_wallet(&shown)?,
                };
                let (code, cluster) = (&shown.code, gateway.cluster());
                output.progress(&format!(
                    "enrolling the node with code {code} at {} into {cluster}",
                    self.machine.ip
                ));
                signed.insert(new)
            }
        };
        let request = EnrollRequest {
            code: shown.code,
            token: token.clone(),
            node_ip: self.machine.ip.to_string(),
            wireguard_public_key: shown.wireguard.map(|key| key.to_string()),
            recovery: signed.recovery.as_ref().map(|pending| pending.request.clone()),
            admission: signed.admission.clone(),
        };
        let escrow = signed.recovery.as_ref().map(|pending| &pending.escrow);
        let wireguard_port = self.machine.forwarded_port;
        let body = gateway.post_enroll(PATH, &Body { request, escrow, wireguard_port }, token);
        let body = body.map_err(|error| refused(error, self.machine.ip))?;
        gateway::decode(PATH, &body)
            .map_err(|error| error.into_failure("cannot tell whether the node is enrolled"))
    }

    /// The invite's key signs the introduction and the admission. The invite itself asks for the recovery key.
    fn by_invite(&self, shown: &Shown, invitation: &Invitation) -> Result<Signed, Failure> {
        let (owner, invite) = (invitation.signed.owner(), invitation.signed.invite());
        let current = crate::shared::ownership::at_gateway(self.gateway, &owner)?;
        let (Some(node), true) = (shown.wireguard, shown.owner.is_some_and(|it| current.ever_had(&it)))
        else {
            let (ip, found) = (self.machine.ip, shown.owner.map_or("nobody".into(), |it| it.to_string()));
            let what =
                format!("cannot enroll the node at {ip}: it belongs to {found}, and the cluster to {owner}");
            return Err(Failure::new(Exit::Unauthorized, what)
                .next(format!("flash an image from `orama image customize IMAGE --owner {owner}`")));
        };
        let is_introduced = self.introduce(shown, Some(&current), false)?;
        let machine = statement::Admission {
            node: invite.node.clone(),
            wireguard: WireguardKey::from_bytes(*node.as_bytes()),
            cluster: invite.cluster,
        };
        self.output
            .progress(&format!("the invite admits the machine with WireGuard key {node} as {}", invite.node));
        let admission = Admission {
            cluster: invite.cluster.to_string(),
            signature: invitation.sign(&machine.to_string()),
        };
        Ok(Signed {
            machine: Some(node),
            owner: Some(current),
            admission: Some(admission),
            recovery: None,
            is_introduced,
        })
    }

    /// With a plain token, the owner's wallet signs whatever the node and the cluster require.
    fn by_wallet(&self, shown: &Shown) -> Result<Signed, Failure> {
        let Self { args, gateway, token, output, .. } = *self;
        let owner =
            shown.owner.map(|wallet| crate::shared::ownership::at_gateway(gateway, &wallet)).transpose()?;
        let is_introduced = self.introduce(shown, owner.as_ref(), false)?;
        let is_wanted =
            args.recovery.is_some() || (owner.is_some() && recovery::is_default(args, gateway, token));
        let node = (shown.wireguard, owner.as_ref());
        let at = (args, self.machine.ip);
        let request =
            || recovery::request(self.environment, at, node, gateway, token, (self.wallet()?, output));
        let recovery = is_wanted.then(request).transpose()?;
        let admission = match node {
            (Some(node), Some(owner)) => {
                admission::of_new_node(node, owner, (gateway, token), &|| self.wallet(), output)?
            }
            _ => None,
        };
        Ok(Signed { machine: shown.wireguard, owner, admission, recovery, is_introduced })
    }

    /// Redirects the node to this self-hosted cluster, if it names another gateway or `always`. Returns whether it did.
    fn introduce(&self, shown: &Shown, owner: Option<&Owner>, always: bool) -> Result<bool, Failure> {
        let Self { args, gateway, output, .. } = *self;
        let (Some((url, certificate)), Some(node), Some(owner)) = (gateway.own(), shown.wireguard, owner)
        else {
            return Ok(false);
        };
        if shown.gateway.as_deref() == Some(url) && !always {
            return Ok(false);
        }
        let malformed = |error: &dyn std::error::Error| Failure::because(Exit::Usage, error);
        let statement = statement::Gateway {
            wireguard: WireguardKey::from_bytes(*node.as_bytes()),
            url: url.parse().map_err(|error| malformed(&error))?,
            certificate,
            valid_until: recovery::valid_until()?,
        };
        let statement = statement.to_string();
        output.progress(&format!("signing: the node with WireGuard key {node} is enrolled by {url}"));
        let signature = match &self.invitation {
            Some(invitation) => invitation.sign(&statement),
            None => self.wallet()?.sign_for(owner, &statement)?,
        };
        let introduction =
            GatewayIntroduction { statement, signature, successions: owner.successions().map(str::to_owned) };
        let sent =
            NodeClient::enrollment_port(self.machine.ip, args.node_port)?.post(GATEWAY_PATH, &introduction);
        match sent {
            Ok(_) => Ok(true),
            // It is being enrolled, perhaps by an earlier run of this command, which may yet fail.
            Err(CallError::Status { status: 409, .. }) => Ok(false),
            Err(error) => Err(error.into_failure("cannot direct the node to this gateway")),
        }
    }
}

/// What a node shows: its code, its key and its owner.
pub struct Shown {
    code: String,
    wireguard: Option<PublicKey>,
    owner: Option<Address>,
    /// The gateway at which it is waiting.
    gateway: Option<String>,
}

/// A node without an owner gets `owner` first.
fn fetch_code(
    (args, ip): (&EnrollArgs, Ipv4Addr),
    owner: &dyn Fn() -> Result<Address, Failure>,
    output: &Output,
) -> Result<Shown, Failure> {
    let port = args.node_port;
    let url = format!("http://{ip}:{port}/");
    let doing = format!("cannot get the registration code of {ip}");
    let body = claim::front_page(&NodeClient::enrollment_port(ip, port)?, (args, ip), owner, output)?
        .map_err(|error| match error {
            CallError::Unreachable(..) | CallError::Timeout(_) => error.into_failure(&doing).next(format!(
                "an enrolled node is in `orama status`. Otherwise, is the node in enrollment mode, and \
             does the provider's firewall let port {port} through? \
             The code is on its console, too: with a plain token, give it with --code"
            )),
            CallError::Proxy(_) => error.into_failure(&doing),
            CallError::Status { status: 410, .. } => {
                Failure::new(Exit::Failed, format!("{doing}: the node has already handed it out"))
                    .next("read the code from the node's console and give it with --code")
            }
            error => error
                .into_failure(&doing)
                .next("check that an OramaOS node in enrollment mode is at this address"),
        })?;
    let answer: RegistrationCode = gateway::decode(&url, &body).map_err(|error| {
        error.into_failure(&doing).next("check that an OramaOS node in enrollment mode is at this address")
    })?;
    let code = parse_code(&answer.code)
        .map_err(|error| Failure::new(Exit::Failed, format!("{doing}: it sent {error}")))?;
    // Only the syntax is checked here; the gateway compares it with the key that the node connected with.
    let key =
        answer.wireguard_public_key.map(|text| text.parse::<PublicKey>()).transpose().map_err(|error| {
            Failure::new(Exit::Failed, format!("{doing}: it sent an invalid WireGuard key: {error}"))
        })?;
    // Unverified, but the node accepts only its real owner's signatures.
    let owner = answer.genesis.and_then(|genesis| genesis.owner.parse().ok());
    Ok(Shown { code, wireguard: key, owner, gateway: answer.gateway })
}

fn refused(error: CallError, ip: Ipv4Addr) -> Failure {
    let doing = format!("cannot enroll the node at {ip}");
    let next = match &error {
        CallError::Status { code: ErrorCode::InviteInUse, .. } => ErrorCode::InviteInUse.next_step(),
        CallError::Status { status: 401 | 403, .. } => ErrorCode::InviteUnusable.next_step(),
        CallError::Status { status: 404, .. } => {
            "no node with this code is waiting at the gateway: check the code, and that the node can reach the gateway"
        }
        CallError::Timeout(_) => "it may still succeed: run the same command again",
        CallError::Status { status: 400..500, .. } => {
            "see the message, then try again: the invite was not used up"
        }
        _ => return error.into_failure(&doing),
    };
    error.into_failure(&doing).next(next)
}
