//! Gives an owner to a node that has none, against the code on its console: the first step of enrolling a generic image.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::Ipv4Addr;
use std::time::Duration;

use orama_protocol::claim::{CLAIM_PATH, Claim, UNCLAIMED_STATUS, parse_code};
use orama_wallet::Address;

use super::EnrollArgs;
use crate::clients::gateway::{CallError, NodeClient};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::wait::Wait;

/// A claimed node closes its port, starts the rest of its agent and opens the port again.
const REOPEN_LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(250);
const WITHOUT_PROMPT: &str = "enroll this address alone and pass the code on its console with --console-code, or flash an image from `orama image customize IMAGE --owner ADDRESS`";

/// `GET /` of the enrollment port. A node without an owner is first given `owner`.
pub fn front_page(
    client: &NodeClient,
    (args, ip): (&EnrollArgs, Ipv4Addr),
    owner: &dyn Fn() -> Result<Address, Failure>,
    output: &Output,
) -> Result<Result<Vec<u8>, CallError>, Failure> {
    match client.get("/") {
        Err(CallError::Status { status: UNCLAIMED_STATUS, .. }) => {}
        answer => return Ok(answer),
    }
    let doing = failing(ip);
    let code = args.console_code.clone().map_or_else(|| ask_for_code(ip, WITHOUT_PROMPT), Ok)?;
    let owner = owner()?;
    client.post(CLAIM_PATH, &Claim::new(owner.to_string(), &code)).map_err(|error| match error {
        CallError::Status { status: 401, .. } => {
            error.with_next(&doing, Exit::Unauthorized, "read the code again; each boot makes a new one")
        }
        CallError::Status { .. } => error.with_next(&doing, Exit::Failed, "reboot the node and try again"),
        error => error.into_failure(&doing),
    })?;
    output.progress(&format!("the node's owner is now {owner}"));
    let mut wait = Wait::up_to(REOPEN_LIMIT).every(LOOK_EVERY);
    loop {
        match client.get("/") {
            Err(_) if wait.again("waiting for the node to start its agent") => {}
            answer => return Ok(answer),
        }
    }
}

fn failing(ip: Ipv4Addr) -> String {
    format!("cannot give the node at {ip} an owner")
}

/// Prompts for the code on the node's console. Without a terminal or a valid code, it fails with `next_step`.
pub(super) fn ask_for_code(ip: Ipv4Addr, next_step: &str) -> Result<String, Failure> {
    let refuse = |why: &str| Failure::new(Exit::Usage, format!("{}: {why}", failing(ip))).next(next_step);
    if !io::stdin().is_terminal() {
        return Err(refuse("its image names none, so its console code is needed"));
    }
    let mut typed = String::new();
    write!(io::stderr(), "The node at {ip} has no owner yet. Enter the code on its console: ")
        .and_then(|()| io::stdin().read_line(&mut typed))
        .map_err(|error| refuse(&error.to_string()))?;
    parse_code(&typed).map_err(|why| refuse(&why))
}
