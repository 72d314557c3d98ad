//! `orama node enroll`: fetches the node's registration code, sends it to the gateway with an invite, and waits.

use std::cell::OnceCell;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use orama_mesh::PublicKey;
use orama_protocol::Redacted;
use orama_protocol::enroll::{
    Admission, EnrollRequest, EnrollResponse, GATEWAY_PATH, GatewayIntroduction, PLACE_PATH, RegistrationCode,
};
use orama_wallet::Address;
use orama_wallet::owner::Owner;
use orama_wallet::statement::{self, WireguardKey};

use super::invitation::Invitation;
use super::recovery::PendingRecovery;
use super::{EnrollArgs, admission, claim, follow, invite, recovery};
use crate::bounded;
use crate::connection::Connection;
use crate::environment::Environment;
use crate::failure::{Exit, Failure};
use crate::gateway::{self, CallError, Gateway, NodeClient, url};
use crate::output::Output;
use crate::wallet::Wallet;
use crate::{suggest, text};

const PATH: &str = "/v1/node/enroll";
/// How often the gateway is asked while it does not know the node's code, and the pause between.
const ASKED_TIMES: u32 = 6;
const ASK_AGAIN: Duration = Duration::from_secs(2);
/// Longest token file, in bytes.
const TOKEN_LIMIT_BYTES: u64 = 16 * 1024;
/// Longest code, in characters: 8 of ours, 20 of a node in sealed-push mode, and room.
const CODE_CHARS_MAX: usize = 32;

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
    let (shown, pending, admission) = match &invitation {
        Some(invitation) => {
            let (shown, admission) = by_invite(&args, invitation, gateway, output)?;
            (shown, None, Some(admission))
        }
        None => by_wallet(&args, (gateway, &token), environment, &wallet, output)?,
    };
    let code = shown.code;
    output.progress(&format!(
        "enrolling the node with code {code} at {} into {}",
        args.node_ip,
        gateway.cluster()
    ));
    let request = EnrollRequest {
        code,
        token: token.clone(),
        node_ip: args.node_ip.to_string(),
        wireguard_public_key: shown.wireguard.map(|key| key.to_string()),
        recovery: pending.as_ref().map(|pending| pending.request.clone()),
        admission,
    };
    let body = post(gateway, &request, &token, output)
        .map_err(|error| recovery::explain_old_image(refused(error, args.node_ip)))?;
    let enrolled: EnrollResponse = gateway::decode(PATH, &body)
        .map_err(|error| error.into_failure("cannot tell whether the node is enrolled"))?;
    let node_id = text::printable(&enrolled.node_id, 64);
    output.progress(&format!(
        "the gateway accepted it: {node_id}, mesh address {}",
        text::printable(&enrolled.wg_ip, 64)
    ));
    let recovery = match pending {
        Some(pending) => Some(pending.finish(&args, &enrolled, gateway, &token, output)?),
        None if invitation.is_some() => {
            recovery::left_for_owner(&args, &enrolled.node_id, (gateway, &token), &wallet, output)?
        }
        None => None,
    };
    if let Some(environment) = environment.filter(|_| gateway.is_of_nodes()) {
        remember(environment, args.node_ip, output);
    }
    await_running(&args, (&enrolled, &body), recovery.as_deref(), gateway, output)
}

/// Whether this machine has a credential for the cluster, and a wallet that signs for the owner by itself.
fn is_owner<'a>(
    args: &EnrollArgs,
    invitation: &Invitation,
    gateway: &Gateway,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
) -> bool {
    let signs_alone = || -> Result<bool, Failure> {
        let owner = crate::owner::at_gateway(gateway, &invitation.signed.owner())?;
        Ok(owner.threshold() == 1 && owner.has(&wallet()?.address()?))
    };
    gateway.has_key() && Wallet::is_there(args.genesis.wallet()) && signs_alone().unwrap_or(false)
}

/// The invite's key signs the introduction and the admission. The invite itself asks for the recovery key.
fn by_invite(
    args: &EnrollArgs,
    invitation: &Invitation,
    gateway: &Gateway,
    output: &Output,
) -> Result<(Shown, Admission), Failure> {
    let doing = format!("cannot enroll the node at {}", args.node_ip);
    invitation.check_expiry()?;
    // Before the node is touched: this also refuses an invite that was used or withdrawn.
    gateway.post_enroll(PLACE_PATH, &serde_json::json!({}), &invitation.token).map_err(
        |error| match error {
            CallError::Untrusted(..) => error.with_next(
                &doing,
                Exit::Unreachable,
                "the invite is for another cluster: omit --gateway, or use an invite of this one",
            ),
            error => refused(error, args.node_ip),
        },
    )?;
    let (owner, invite) = (invitation.signed.owner(), invitation.signed.invite());
    let current = crate::owner::at_gateway(gateway, &owner)?;
    let shown = fetch_code(args, &|| Ok(owner), output)?;
    let (Some(node), true) = (shown.wireguard, shown.owner.is_some_and(|it| current.ever_had(&it))) else {
        let found = shown.owner.map_or_else(|| "nobody".to_owned(), |other| other.to_string());
        return Err(Failure::new(
            Exit::Unauthorized,
            format!("{doing}: it belongs to {found}, and the invite is from {owner}"),
        )
        .next(format!("flash an image from `orama image customize IMAGE --owner {owner}`")));
    };
    introduce(args, (&shown, Some(&current)), gateway, &|_, text| Ok(invitation.sign(text)), output)
        .map_err(|failure| match failure.exit {
            Exit::Unauthorized if failure.what().contains("401: signature") => {
                failure.next("the node's image does not support signed invites: flash a newer one")
            }
            _ => failure,
        })?;
    let machine = statement::Admission {
        node: invite.node.clone(),
        wireguard: WireguardKey::from_bytes(*node.as_bytes()),
        cluster: invite.cluster,
    };
    output.progress(&format!("the invite admits the machine with WireGuard key {node} as {}", invite.node));
    Ok((
        shown,
        Admission { cluster: invite.cluster.to_string(), signature: invitation.sign(&machine.to_string()) },
    ))
}

/// With a plain token, the owner's wallet signs whatever the node and the cluster require.
fn by_wallet<'a>(
    args: &EnrollArgs,
    (gateway, token): (&Gateway, &Redacted),
    environment: Option<&Environment>,
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<(Shown, Option<PendingRecovery>, Option<Admission>), Failure> {
    let shown = match args.code.clone() {
        Some(code) => Shown { code, wireguard: None, owner: None, gateway: None },
        None => fetch_code(args, &|| wallet()?.address(), output)?,
    };
    let owner = shown.owner.map(|wallet| crate::owner::at_gateway(gateway, &wallet)).transpose()?;
    introduce(
        args,
        (&shown, owner.as_ref()),
        gateway,
        &|owner, text| wallet()?.sign_for(owner, text),
        output,
    )?;
    let path = match &args.recovery {
        Some(path) => Some(path.clone()),
        None => recovery::default_path(args, environment, (shown.owner, &shown.code), gateway, token)?,
    };
    let pending = match path {
        Some(path) => {
            let node = (shown.wireguard, owner.as_ref());
            Some(recovery::request(&path, args, node, gateway, token, (wallet()?, output))?)
        }
        None => None,
    };
    let admission = match (shown.wireguard, &owner) {
        (Some(node), Some(owner)) => admission::of_new_node(node, owner, (gateway, token), wallet, output)?,
        _ => None,
    };
    Ok((shown, pending, admission))
}

/// Adds the new node's gateway to the environment, which then survives the loss of the genesis node.
pub fn remember(environment: &Environment, ip: Ipv4Addr, output: &Output) {
    let saved = environment.save(|saved| {
        saved.gateway = saved.gateway.take().or(environment.urls().map(String::from));
        saved.gateway.iter_mut().for_each(|urls| url::add_node(urls, ip));
    });
    if let Err(failure) = saved {
        output.warning(failure.what());
    }
}

fn await_running(
    args: &EnrollArgs,
    (enrolled, body): (&EnrollResponse, &[u8]),
    recovery: Option<&Path>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    let node_id = text::printable(&enrolled.node_id, 64);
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
    let running = follow::until_running(enrolled, Duration::from_secs(args.wait), gateway, output)?;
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

/// Redirects the node to this self-hosted cluster, if it is waiting at another gateway. `sign` speaks for its owner.
fn introduce(
    args: &EnrollArgs,
    (shown, owner): (&Shown, Option<&Owner>),
    gateway: &Gateway,
    sign: &dyn Fn(&Owner, &str) -> Result<String, Failure>,
    output: &Output,
) -> Result<(), Failure> {
    let (Some((url, certificate)), Some(node), Some(owner)) = (gateway.own(), shown.wireguard, owner) else {
        return Ok(());
    };
    if shown.gateway.as_deref() == Some(url) {
        return Ok(());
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
    let signature = sign(owner, &statement)?;
    let introduction =
        GatewayIntroduction { statement, signature, successions: owner.successions().map(str::to_owned) };
    let sent = NodeClient::enrollment_port(args.node_ip, args.node_port)?.post(GATEWAY_PATH, &introduction);
    sent.map(drop).map_err(|error| error.into_failure("cannot direct the node to this gateway"))
}

/// A node shows its code just before it connects to the gateway, and reconnects within seconds after a
/// disconnect. A retry does not use up the invite.
fn post(
    gateway: &Gateway,
    request: &EnrollRequest,
    token: &Redacted,
    output: &Output,
) -> Result<Vec<u8>, CallError> {
    for left in (1..ASKED_TIMES).rev() {
        match gateway.post_enroll(PATH, request, token) {
            Err(CallError::Status { status: 404, .. }) => output.progress(&format!(
                "the gateway does not know this code yet; asking again in {} s ({left} attempts left)",
                ASK_AGAIN.as_secs()
            )),
            result => return result,
        }
        std::thread::sleep(ASK_AGAIN);
    }
    gateway.post_enroll(PATH, request, token)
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

/// What a node shows: its code, its key and its owner.
struct Shown {
    code: String,
    wireguard: Option<PublicKey>,
    owner: Option<Address>,
    /// The gateway at which it is waiting.
    gateway: Option<String>,
}

/// A node without an owner gets `owner` first.
fn fetch_code(
    args: &EnrollArgs,
    owner: &dyn Fn() -> Result<Address, Failure>,
    output: &Output,
) -> Result<Shown, Failure> {
    let (ip, port) = (args.node_ip, args.node_port);
    output.progress(&format!("asking {ip} for its registration code"));
    let url = format!("http://{ip}:{port}/");
    let doing = format!("cannot get the registration code of {ip}");
    let body = claim::front_page(&NodeClient::enrollment_port(ip, port)?, args, owner, output)?.map_err(
        |error| match error {
            CallError::Unreachable(..) | CallError::Timeout(_) => error.into_failure(&doing).next(format!(
                "is the node in enrollment mode, and does the provider's firewall let port {port} through? \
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
        },
    )?;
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

fn refused(error: CallError, ip: Ipv4Addr) -> Failure {
    let doing = format!("cannot enroll the node at {ip}");
    let next = match &error {
        CallError::Status { status: 401 | 403, .. } => {
            "the invite is wrong, used or expired: create a new one with `orama node invite`"
        }
        CallError::Status { status: 404, .. } => {
            "no node with this code is waiting at the gateway: check the code, and that the node can reach the gateway"
        }
        CallError::Timeout(_) => "it may still succeed: check `orama monitor report` before trying again",
        CallError::Status { status: 400..500, .. } => {
            "see the message, then try again: the invite was not used up"
        }
        _ => return error.into_failure(&doing),
    };
    error.into_failure(&doing).next(next)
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
