//! `orama node invite`, and parsing its output back into a token.

use clap::Subcommand;
use orama_protocol::Redacted;
use orama_protocol::gateway::{InviteList, InviteRequest, InviteResponse, WithdrawnInvite};

use crate::connection::bearer;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway};
use crate::output::Output;
use crate::{suggest, text};

const PATH: &str = "/v1/node/invite";
const WITHDRAW_PATH: &str = "/v1/node/invite/withdraw";
/// Precedes the token in text output.
const TOKEN: &str = "token:";
/// The lifetimes that the gateway accepts, in seconds.
const EXPIRY_SECONDS: std::ops::RangeInclusive<u64> = 60..=30 * 86_400;
/// Longest name of an inviter, in characters.
const CREATOR_CHARS: usize = 64;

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

/// The token in a file: alone, or as `orama node invite` prints it, with `--json` or without.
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

pub fn run(expiry_seconds: u64, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    if !EXPIRY_SECONDS.contains(&expiry_seconds) {
        return Err(Failure::new(
            Exit::Usage,
            "cannot create an invite: --expiry must be between 1m and 30d",
        )
        .next("use --expiry 24h, for example"));
    }
    let user = std::env::var("USER").unwrap_or_default();
    let request = InviteRequest { expiry_seconds, created_by: text::printable(&user, CREATOR_CHARS - 1) };
    let failed = |error: CallError| error.into_failure("cannot create an invite");
    let body = gateway.post(PATH, &request).map_err(failed)?;
    let invite: InviteResponse = gateway::decode(PATH, &body).map_err(failed)?;
    let human = || {
        format!(
            "{TOKEN}   {}\nexpires: {} (in {})\n\nThe token works once and is not shown again. To enroll a node:\n  {}",
            text::printable(invite.token.expose(), 256),
            text::printable(&invite.expires, 64),
            text::span(expiry_seconds),
            suggest::command(&["node", "enroll", "--node-ip", "IP", "--token-file", "-"])
        )
    };
    let next =
        "create another invite; `orama node invite list` shows this one until it expires or is withdrawn";
    output.secret(&body, human, "the invite token", next)
}
