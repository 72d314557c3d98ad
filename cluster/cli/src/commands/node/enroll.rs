//! Enrolls one node through a gateway: fetches its registration code, sends that with an invite, and waits.

mod request;
mod resume;

use std::cell::OnceCell;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::Redacted;
use orama_protocol::enroll::EnrollResponse;
use orama_protocol::errors::ErrorCode;
use orama_protocol::states::RecoveryState;

use self::resume::Joined;
use super::invitation::Invitation;
use super::{EnrollArgs, Machine, follow, invite, recovery};
use crate::clients::gateway::{CallError, Gateway};
use crate::clients::node_file;
use crate::failure::{Exit, Failure};
use crate::local::write_private;
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::{Environment, remove_file};
use crate::shared::wallet::Wallet;
use crate::{bounded, suggest, text};

/// Longest token file, in bytes.
const TOKEN_LIMIT_BYTES: u64 = 16 * 1024;
/// Longest code, in characters: 8 of ours, 20 of a node in sealed-push mode, and room.
const CODE_CHARS_MAX: usize = 32;

/// What the gateway is shown, and the signed invite that it came with.
type Invite = (Redacted, Option<Invitation>);

/// The cluster that the command's nodes join.
pub struct Cluster<'a> {
    args: &'a EnrollArgs,
    opened: &'a OnceCell<Wallet>,
    gateway: Gateway,
    environment: Option<Environment>,
    /// From the flags. Without one, the command creates an invite for each node.
    given: Option<Invite>,
}

/// The enrollment of one node.
struct Enrollment<'a> {
    args: &'a EnrollArgs,
    machine: Machine,
    gateway: &'a Gateway,
    environment: Option<&'a Environment>,
    token: &'a Redacted,
    /// None if the wallet signs.
    invitation: Option<Invitation>,
    opened: &'a OnceCell<Wallet>,
    output: &'a Output,
}

impl<'a> Cluster<'a> {
    pub fn connect(
        args: &'a EnrollArgs,
        connection: &Connection,
        opened: &'a OnceCell<Wallet>,
    ) -> Result<Self, Failure> {
        let given = match (&args.token, &args.token_file) {
            (Some(token), _) => Some(parse_invite(token)?),
            (None, file) => file.as_deref().map(read_invite).transpose()?,
        };
        let (gateway, environment) = match &given {
            Some((_, Some(invitation))) => invitation.connect(connection)?,
            _ => {
                let target = connection.target()?;
                (target.open(connection)?, target.environment)
            }
        };
        gateway.check_unambiguous().map_err(|error| error.into_failure("cannot enroll the node"))?;
        if given.is_none() && !gateway.has_key() {
            return Err(Failure::new(
                Exit::Usage,
                "cannot enroll the node: no invite is given, and you are not signed in",
            )
            .next(
                "give the owner's invite with --token-file FILE; if you are the owner, run `orama login`",
            ));
        }
        // Every node needs it, so a wrong password ends the command here.
        if given.is_none() && gateway.is_of_nodes() {
            Wallet::find_once(args.genesis.wallet(), opened)?;
        }
        Ok(Self { args, opened, gateway, environment, given })
    }

    /// Returns the node's id.
    pub fn enroll(&mut self, machine: Machine, output: &Output) -> Result<String, Failure> {
        let given = self.given.take();
        let Self { args, opened, .. } = *self;
        let (gateway, environment) = (&self.gateway, self.environment.as_ref());
        let token = &Redacted::new(String::new());
        let enrollment =
            Enrollment { args, machine, gateway, environment, token, invitation: None, opened, output };
        let (enrolled, recovery) = match given {
            Some(invite) => enrollment.join_with(invite)?,
            None => enrollment.join_with_own_invite(self.invite_file(machine).as_deref())?,
        };
        // The node knows only the port that it listens on.
        if let (Some(path), Some(port)) = (&recovery, machine.forwarded_port) {
            let mut file = node_file::parse(path)?;
            file.wireguard_port = port.get();
            file.write_back(path)?;
        }
        if let Some(environment) = environment.filter(|_| gateway.is_of_nodes()) {
            environment.add_gateway(machine.ip, output);
        }
        let running = await_running((args, machine), &enrolled, recovery.as_deref(), gateway, output);
        if let Some(path) = &recovery {
            super::copies::sync_or_warn(gateway, environment, Some(path), &|| enrollment.wallet(), output);
        }
        running.map(|()| enrolled.node_id)
    }

    /// Once all of the command's nodes have joined, there is nothing left to resume.
    pub fn forget_invites(&self) -> Result<(), Failure> {
        let mut files = self.args.node_ip.iter().filter_map(|machine| self.invite_file(*machine));
        files.try_for_each(|path| remove_file(&path).map(drop))
    }

    /// Where the command's own invite is kept, so that a second run resumes with it.
    fn invite_file(&self, machine: Machine) -> Option<PathBuf> {
        let role = if self.args.worker { "-worker" } else { "" };
        let name = format!("invites/{}-{}{role}", machine.ip, self.args.node_port);
        Some(self.environment.as_ref()?.folder.join(name))
    }
}

impl<'a> Enrollment<'a> {
    fn wallet(&self) -> Result<&'a Wallet, Failure> {
        Wallet::find_once(self.args.genesis.wallet(), self.opened)
    }

    fn join_with_own_invite(&self, file: Option<&Path>) -> Result<Joined, Failure> {
        let is_usable = |(token, _): &Invite| match recovery::state(self.gateway, token) {
            Ok(state) => state.recovery.state != RecoveryState::Failed,
            Err(error) => !matches!(error, CallError::Status { status: 401, .. }),
        };
        let invite = match file.and_then(|path| read_invite(path).ok()).filter(is_usable) {
            Some(earlier) => earlier,
            None => {
                if let Some(node) = self.joined_member() {
                    return self.finish_other(node);
                }
                let signer = self.args.worker.then(|| self.wallet()).transpose()?;
                let text = invite::for_own_use(signer, self.gateway, self.output)?;
                file.map_or(Ok(()), |path| write_private(path, text.expose().as_bytes()))?;
                parse_invite(text.expose())?
            }
        };
        match self.join_with(invite) {
            Err(failure) if failure.code == Some(ErrorCode::InviteUnusable) => {
                file.map(remove_file).transpose()?;
                Err(failure.next("run the same command again, which creates a new invite"))
            }
            joined => joined,
        }
    }

    /// When the owner enrolls, the wallet signs everything, and the invite counts as a plain token.
    fn join_with(&self, (token, invitation): Invite) -> Result<Joined, Failure> {
        let Self { args, machine, gateway, environment, opened, output, .. } = *self;
        let invitation = match invitation {
            Some(invitation) if invitation.signed.invite().worker && !args.worker => {
                let is_owner = args.recovery.is_some() || self.is_owner(&invitation);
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
        Enrollment { args, machine, gateway, environment, token: &token, invitation, opened, output }.join()
    }

    /// Whether this machine has a credential for the cluster, and a wallet that signs for the owner by itself.
    fn is_owner(&self, invitation: &Invitation) -> bool {
        let signs_alone = || -> Result<bool, Failure> {
            let owner = crate::shared::ownership::at_gateway(self.gateway, &invitation.signed.owner())?;
            Ok(owner.threshold() == 1 && owner.has(&self.wallet()?.address()?))
        };
        self.gateway.has_key()
            && Wallet::is_there(self.args.genesis.wallet())
            && signs_alone().unwrap_or(false)
    }
}

fn await_running(
    (args, machine): (&EnrollArgs, Machine),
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
    // Behind NAT, the address may lead to another machine.
    if running.worker && machine.forwarded_port.is_none() {
        follow::until_forwarding(machine.ip, output)?;
    }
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

fn read_invite(path: &Path) -> Result<Invite, Failure> {
    let text = bounded::read_secret_or_stdin(path, TOKEN_LIMIT_BYTES).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot read the token file {}: {error}", path.display()))
    })?;
    parse_invite(&text)
}

fn parse_invite(text: &str) -> Result<Invite, Failure> {
    if let Some(invitation) = Invitation::find(text)? {
        return Ok((invitation.token.clone(), Some(invitation)));
    }
    invite::token(text).map(|token| (token, None)).ok_or_else(|| {
        Failure::new(Exit::Usage, "the invite token is not one line of printable characters")
            .next("copy it again from `orama node invite`")
    })
}

/// `HOST` or `HOST:PORT`.
pub fn parse_machine(text: &str) -> Result<Machine, String> {
    let (host, port) = match text.split_once(':') {
        Some((host, port)) if !port.contains(':') => (host, Some(port.trim().parse::<NonZeroU16>())),
        _ => (text, None),
    };
    let forwarded_port = port.transpose().map_err(|_| "the UDP port must be 1 to 65535".to_owned())?;
    Ok(Machine { ip: parse_host(host)?, forwarded_port })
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
