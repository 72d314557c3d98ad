//! `orama node enroll`: fetches the node's registration code, sends it to the gateway with an invite, and waits.

mod request;
mod resume;

use std::cell::OnceCell;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use orama_protocol::Redacted;
use orama_protocol::enroll::EnrollResponse;

use super::invitation::Invitation;
use super::{EnrollArgs, follow, invite};
use crate::connection::Connection;
use crate::environment::Environment;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::wallet::Wallet;
use crate::{bounded, suggest, text};

/// Longest token file, in bytes.
const TOKEN_LIMIT_BYTES: u64 = 16 * 1024;
/// Longest code, in characters: 8 of ours, 20 of a node in sealed-push mode, and room.
const CODE_CHARS_MAX: usize = 32;

/// One run of the command.
struct Enrollment<'a> {
    args: &'a EnrollArgs,
    gateway: &'a Gateway,
    environment: Option<&'a Environment>,
    token: &'a Redacted,
    /// None if the wallet signs.
    invitation: Option<Invitation>,
    wallet: &'a dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &'a Output,
}

pub fn run(args: EnrollArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let (token, invitation) = token(args.token.clone(), args.token_file.as_deref())?;
    let (gateway, environment) = match &invitation {
        Some(invitation) => invitation.connect(connection)?,
        None => {
            let target = connection.target()?;
            (target.open(connection)?, target.environment)
        }
    };
    let (gateway, environment) = (&gateway, environment.as_ref());
    gateway.check_unambiguous().map_err(|error| error.into_failure("cannot enroll the node"))?;
    let opened = OnceCell::new();
    let wallet = || Wallet::find_once(args.genesis.wallet(), &opened);
    // When the owner enrolls, the wallet signs everything, and the invite counts as a plain token.
    let invitation = match invitation {
        Some(invitation) if invitation.signed.invite().worker && !args.worker => {
            let is_owner = args.recovery.is_some() || is_owner(&args, &invitation, gateway, &wallet);
            if is_owner {
                output.progress(
                    "the owner enrolls this node, so it becomes control plane; --worker prevents that",
                );
            }
            (!is_owner).then_some(invitation)
        }
        Some(invitation) if invitation.signed.invite().worker => Some(invitation),
        _ if args.worker => {
            return Err(Failure::new(
                Exit::Usage,
                "cannot enroll a worker: this invite is for a control-plane node",
            )
            .next("create one with `orama node invite --signed`"));
        }
        other => other.filter(|_| args.recovery.is_none()),
    };
    let (enrolled, recovery) =
        Enrollment { args: &args, gateway, environment, token: &token, invitation, wallet: &wallet, output }
            .join()?;
    if let Some(environment) = environment.filter(|_| gateway.is_of_nodes()) {
        environment.add_gateway(args.node_ip, output);
    }
    await_running(&args, &enrolled, recovery.as_deref(), gateway, output)
}

/// Whether this machine has a credential for the cluster, and a wallet that signs for the owner by itself.
fn is_owner<'a>(
    args: &EnrollArgs,
    invitation: &Invitation,
    gateway: &Gateway,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
) -> bool {
    let signs_alone = || -> Result<bool, Failure> {
        let owner = crate::ownership::at_gateway(gateway, &invitation.signed.owner())?;
        Ok(owner.threshold() == 1 && owner.has(&wallet()?.address()?))
    };
    gateway.has_key() && Wallet::is_there(args.genesis.wallet()) && signs_alone().unwrap_or(false)
}

fn await_running(
    args: &EnrollArgs,
    enrolled: &EnrollResponse,
    recovery: Option<&Path>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let node_id = text::printable(&enrolled.node_id, 64);
    let body = &serde_json::to_vec(enrolled).expect("wire types are JSON");
    if args.no_wait {
        output.pass(body, || format!("{node_id} is enrolled; {}", how_to_check(&node_id)));
        return Ok(());
    }
    if !gateway.has_key() {
        output.pass(body, || {
            format!(
                "{node_id} is enrolled. It cannot be followed without an API key; {}",
                how_to_check(&node_id)
            )
        });
        return Ok(());
    }
    let running = follow::until_running(enrolled, Duration::from_secs(args.wait), gateway)?;
    let mut json = serde_json::json!({
        "status": enrolled.status, "node_id": enrolled.node_id, "wg_ip": enrolled.wg_ip,
        "phase": running.phase, "healthy": running.healthy,
    });
    if let Some(path) = recovery {
        json["recovery"] = path.display().to_string().into();
    }
    output.answer(&json, &format!("{node_id} is running at {}", text::printable(&enrolled.wg_ip, 64)));
    Ok(())
}

fn how_to_check(node_id: &str) -> String {
    format!("check it with an API key: {}", suggest::command(&["node", "status", "--node-id", node_id]))
}

/// What the gateway is shown, and the signed invite that it came with.
fn token(argument: Option<String>, file: Option<&Path>) -> Result<(Redacted, Option<Invitation>), Failure> {
    let text = match (argument, file) {
        (Some(token), _) => zeroize::Zeroizing::new(token),
        (None, Some(path)) => bounded::read_secret_or_stdin(path, TOKEN_LIMIT_BYTES).map_err(|error| {
            Failure::new(Exit::Usage, format!("cannot read the token file {}: {error}", path.display()))
        })?,
        (None, None) => return Err(Failure::new(Exit::Usage, "no invite token is given")),
    };
    if let Some(invitation) = Invitation::find(&text)? {
        return Ok((invitation.token.clone(), Some(invitation)));
    }
    invite::token(&text).map(|token| (token, None)).ok_or_else(|| {
        Failure::new(Exit::Usage, "the invite token is not one line of printable characters")
            .next("copy it again from `orama node invite`")
    })
}

/// An IPv4 address, or a host name that has exactly one.
pub fn parse_host(text: &str) -> Result<Ipv4Addr, String> {
    let text = text.trim();
    // The resolver would read a mistyped 192.0.2 as 192.0.0.2.
    if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return text.parse().map_err(|_| "not an IPv4 address".to_owned());
    }
    let found =
        (text, 0).to_socket_addrs().map_err(|error| format!("cannot resolve the host name: {error}"))?;
    only_ipv4(found)
}

fn only_ipv4(found: impl Iterator<Item = SocketAddr>) -> Result<Ipv4Addr, String> {
    let ipv4 = |address| if let SocketAddr::V4(address) = address { Some(*address.ip()) } else { None };
    match Vec::from_iter(found.filter_map(ipv4).collect::<std::collections::BTreeSet<_>>())[..] {
        [only] => Ok(only),
        [] => Err("it has no IPv4 address".to_owned()),
        ref several => Err(format!("it has several IPv4 addresses, {several:?}: give one of them")),
    }
}

/// Checks only the syntax; the gateway knows the codes.
pub fn parse_code(text: &str) -> Result<String, String> {
    let text = text.trim();
    let plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if (4..=CODE_CHARS_MAX).contains(&text.len()) && plain {
        Ok(text.to_owned())
    } else {
        Err(format!("{:?}, which is not a registration code", text::printable(text, CODE_CHARS_MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_must_have_exactly_one_ipv4_address() {
        assert_eq!(parse_host("localhost"), Ok(Ipv4Addr::LOCALHOST));
        assert!(["192.0.2", "7", "", "::1"].iter().all(|text| parse_host(text).is_err()));
        let found = |all: &[&str]| only_ipv4(all.iter().map(|address| address.parse().unwrap()));
        assert_eq!(found(&["[::1]:0", "192.0.2.1:0", "192.0.2.1:0"]), Ok(Ipv4Addr::new(192, 0, 2, 1)));
        assert!(found(&["192.0.2.1:0", "192.0.2.2:0"]).unwrap_err().contains("192.0.2.2"));
    }
}
