//! `orama node invite`, and parsing its output back into a token.

use clap::{Args, Subcommand};
use orama_protocol::Redacted;
use orama_protocol::gateway::{InviteList, InviteRequest, InviteResponse, WithdrawnInvite};

use super::invitation::{Invitation, NotSigned};
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::local::bearer;
use crate::output::Output;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::{suggest, text};

const PATH: &str = "/v1/node/invite";
const WITHDRAW_PATH: &str = "/v1/node/invite/withdraw";
/// Precedes the token in text output.
const TOKEN: &str = "token:";
/// The lifetimes that the gateway accepts, in seconds.
const EXPIRY_SECONDS: std::ops::RangeInclusive<u64> = 60..=orama_protocol::checkpoint::INVITE_SECONDS_MAX;
/// An interrupted enrollment resumes with its invite for this long.
const OWN_EXPIRY_SECONDS: u64 = 24 * 3600;
/// Longest name of an inviter, in characters.
const CREATOR_CHARS: usize = 64;
/// Longest token that is shown, in characters; a signed invite has about 1300.
const TOKEN_CHARS: usize = 4096;
const AS_WORKER: &str =
    "\nThe node becomes a worker, unless the owner enrolls it with the wallet and without --worker.";

#[derive(Args)]
pub struct InviteArgs {
    /// How long the token is valid, for example 24h, 90m or 7d; 1m to 30d.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = text::parse_span)]
    expiry: u64,
    /// Fail unless the owner's wallet signs the invite, instead of falling back to a plain token.
    #[arg(long, conflicts_with = "plain")]
    signed: bool,
    /// Do not use the wallet now; in a self-hosted cluster the enrollment then needs it.
    #[arg(long)]
    plain: bool,
    /// Give the node the cluster secret; only for an operator whom you trust with the whole cluster. A plain token always does.
    #[arg(long)]
    control_plane: bool,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Subcommand)]
pub enum OpenInvites {
    /// Lists the invites that can still be used.
    List,
    /// Withdraws an unused invite.
    Withdraw {
        /// Its id, from the list.
        #[arg(value_name = "ID")]
        id: String,
    },
}

/// The plain token in a file: alone, or as `orama node invite` prints it, with `--json` or without.
pub fn token(text: &str) -> Option<Redacted> {
    if let Ok(invite) = serde_json::from_str::<InviteResponse>(text) {
        return bearer(invite.token.expose());
    }
    bearer(text.lines().find_map(|line| line.strip_prefix(TOKEN)).unwrap_or(text))
}

pub fn open(command: &OpenInvites, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    match command {
        OpenInvites::List => {
            let failed = |error: CallError| error.into_failure("cannot list the invites");
            let body = gateway.get(PATH).map_err(failed)?;
            let list: InviteList = gateway::decode(PATH, &body).map_err(failed)?;
            output.pass(&body, || render(&list));
        }
        OpenInvites::Withdraw { id } => {
            let failed = |error: CallError| {
                let missing = matches!(error, CallError::Status { status: 404, .. });
                let failure = error.into_failure(&format!("cannot withdraw invite {id}"));
                if missing { failure.next("see `orama node invite list`") } else { failure }
            };
            let body = gateway.post(WITHDRAW_PATH, &WithdrawnInvite { id: id.clone() }).map_err(failed)?;
            output.pass(&body, || format!("invite {id} is withdrawn"));
        }
    }
    Ok(())
}

fn render(list: &InviteList) -> String {
    if list.invites.is_empty() {
        return "there are no unused invites".to_owned();
    }
    let cells = |invite: &orama_protocol::gateway::Invite| {
        [&invite.id, &invite.expires, &invite.created_by].map(|text| text::printable(text, 64)).to_vec()
    };
    let rows: Vec<Vec<String>> = list.invites.iter().map(cells).collect();
    text::table(&["ID", "EXPIRES", "CREATED BY"], &rows)
}

pub fn run(args: &InviteArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let expiry_seconds = args.expiry;
    if !EXPIRY_SECONDS.contains(&expiry_seconds) {
        return Err(Failure::new(
            Exit::Usage,
            "cannot create an invite: --expiry must be between 1m and 30d",
        )
        .next("use --expiry 24h, for example"));
    }
    let request = request(expiry_seconds);
    let failed = |error: CallError| error.into_failure("cannot create an invite");
    let invitation = signed(args, &request, gateway, output)?;
    let body = zeroize::Zeroizing::new(match &invitation {
        Some(invitation) => {
            let expires = invitation.signed.invite().valid_until.to_string();
            let response = InviteResponse { token: invitation.to_text(), expires };
            serde_json::to_vec(&response).expect("wire types are JSON")
        }
        None => gateway.post(PATH, &request).map_err(failed)?,
    });
    let invite: InviteResponse = gateway::decode(PATH, &body).map_err(failed)?;
    let human = || {
        format!(
            "{TOKEN}   {}\nexpires: {} (in {})\n\nThe token works once and is not shown again. To enroll a node{}:\n  {}{}",
            text::printable(invite.token.expose(), TOKEN_CHARS),
            text::printable(&invite.expires, 64),
            text::span(expiry_seconds),
            if invitation.is_some() { ", from any machine and without a wallet" } else { "" },
            match invitation {
                // Its holder has none of this machine's environments and files.
                Some(_) =>
                    suggest::local_command(&["node", "enroll", "--node-ip", "IP", "--token-file", "FILE"]),
                None => suggest::command(&["node", "enroll", "--node-ip", "IP", "--token-file", "-"]),
            },
            if invitation.as_ref().is_some_and(|it| it.signed.invite().worker) { AS_WORKER } else { "" },
        )
    };
    let next =
        "create another invite; `orama node invite list` shows this one until it expires or is withdrawn";
    output.secret(&body, human, "the invite token", next)
}

fn request(expiry_seconds: u64) -> InviteRequest {
    let user = std::env::var("USER").unwrap_or_default();
    InviteRequest { expiry_seconds, created_by: text::printable(&user, CREATOR_CHARS - 1) }
}

/// For an enrollment by this very command. Only a signed invite makes a worker; `signer` signs that.
pub fn for_own_use(signer: Option<&Wallet>, gateway: &Gateway, output: &Output) -> Result<Redacted, Failure> {
    let request = request(OWN_EXPIRY_SECONDS);
    let Some(wallet) = signer else {
        let invite =
            gateway.post(PATH, &request).and_then(|body| gateway::decode::<InviteResponse>(PATH, &body));
        return invite
            .map(|invite| invite.token)
            .map_err(|error| error.into_failure("cannot create an invite"));
    };
    match Invitation::create((OWN_EXPIRY_SECONDS, &request.created_by), false, gateway, wallet, output) {
        Ok(invitation) => Ok(invitation.to_text()),
        Err(NotSigned::Unable(failure) | NotSigned::Failed(failure)) => Err(failure),
    }
}

/// None: a plain token will do. A script may run where the configured wallet cannot be opened.
fn signed(
    args: &InviteArgs,
    request: &InviteRequest,
    gateway: &Gateway,
    output: &Output,
) -> Result<Option<Invitation>, Failure> {
    if !gateway.is_of_nodes() && args.signed {
        return Err(Failure::new(
            Exit::Usage,
            "cannot create a signed invite: the gateway is not known to be self-hosted",
        )
        .next("omit --signed, or select the cluster's environment with --env"));
    }
    if !gateway.is_of_nodes() || args.plain {
        return Ok(None);
    }
    let terms = (request.expiry_seconds, &*request.created_by);
    let create = |wallet: Wallet| Invitation::create(terms, args.control_plane, gateway, &wallet, output);
    match Wallet::find(&args.wallet).map_err(NotSigned::Unable).and_then(create) {
        Ok(invitation) => Ok(Some(invitation)),
        Err(NotSigned::Unable(failure)) if !args.signed && failure.exit != Exit::Unreachable => {
            output.warning(&format!(
                "{}; creating a plain token, with which the enrollment needs the owner's wallet and makes a control-plane node",
                failure.what()
            ));
            Ok(None)
        }
        Err(NotSigned::Unable(failure) | NotSigned::Failed(failure)) => Err(failure),
    }
}
