//! `orama cluster rotate`: makes a new cluster secret, has the owner sign it, and follows the gateway, which does the rest.
//! Running it again after an interruption follows the same rotation.

pub mod access;
mod plan;

use std::fmt;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use orama_protocol::errors::ErrorCode;
use orama_protocol::rotate::{ROTATION_PATH, RotationState};
use serde::Serialize;

use self::access::Access;
pub use self::access::Cause;
use self::plan::Plan;
pub use self::plan::has_excluded;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::{self, Connection};
use crate::shared::consent::Consent;
use crate::shared::environment::Environment;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::suggest;
use crate::text::{self, printable};
use crate::wait::Wait;

/// For a confirmation.
pub const CONSEQUENCE: &str = "the cluster secret is replaced: services restart with new passwords, Olric is emptied, \
                               a service cannot open data that it encrypted with ${secret}, and all API keys, \
                               sign-ins, operator wallets and open invites stop working";
const DOING: &str = "cannot rotate the cluster secret";
const WAIT_SECONDS: u64 = 300;
/// For the other voters to report that a demoted node has left.
const LEAVE_LIMIT: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct RotateArgs {
    /// Show what would change; needs no wallet.
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for the nodes. The rotation continues without this command.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = text::parse_span)]
    wait: u64,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Serialize)]
pub struct Rotated {
    status: &'static str,
    epoch: u64,
    /// Nodes that are off or locked.
    behind: Vec<String>,
    withdrawn: Vec<String>,
    external: Vec<String>,
    ca: PathBuf,
    api_key_file: PathBuf,
}

/// The cluster, as this machine reaches it.
struct Cluster {
    urls: String,
    environment: Environment,
    /// With the credentials from before the rotation.
    gateway: Gateway,
    cause: Option<Cause>,
}

pub fn run(args: &RotateArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let cluster = Cluster::open(connection, None)?;
    if args.dry_run {
        let plan = Plan::make(&cluster.gateway, None)?;
        output.answer(&plan.to_json(), &plan.to_string());
        return Ok(());
    }
    let access = cluster.resume_or(args.wait, output, || {
        let plan = Plan::make(&cluster.gateway, None)?;
        output.progress(&plan.to_string());
        args.consent.ask(CONSEQUENCE)?;
        cluster.begin(&plan, &args.wallet, output)
    })?;
    let rotated = cluster.follow(&access, args.wait)?;
    output.answer(&serde_json::json!(rotated), &rotated.to_string());
    // Last: from here on, the same command begins another rotation.
    cluster.forget_pending();
    Ok(())
}

/// Finishes the rotation that an interrupted command began, if any. The gateway has the new credentials.
pub fn resume(
    cause: Cause,
    connection: &Connection,
    output: &Output,
) -> Result<Option<(Rotated, Gateway)>, Failure> {
    let pending = connection.target()?.environment.map(|it| Access::pending(&it)).unwrap_or_default();
    if !pending.iter().any(|access| access.cause.as_ref() == Some(&cause)) {
        return Ok(None);
    }
    let cluster = Cluster::open(connection, Some(cause))?;
    let Some(access) = cluster.interrupted(WAIT_SECONDS, output)? else { return Ok(None) };
    Ok(Some((cluster.finish(&access)?, access.open(&cluster.urls)?)))
}

/// After a demotion, whose confirmation covers it. `former` gets no grant, whatever the gateway says of it.
pub fn now(
    former: &str,
    connection: &Connection,
    wallet: &WalletArgs,
    output: &Output,
) -> Result<Rotated, Failure> {
    let cluster = Cluster::open(connection, Some(Cause::Demoted(former.into())))?;
    let (mut wait, step) =
        (Wait::up_to(LEAVE_LIMIT), format!("waiting for {former} to leave its Raft groups"));
    let access = cluster.resume_or(WAIT_SECONDS, output, || {
        loop {
            match Plan::make(&cluster.gateway, Some(former)) {
                Err(failure) if failure.code == Some(ErrorCode::VotersRemain) && wait.again(&step) => {}
                plan => return cluster.begin(&plan?, wallet, output),
            }
        }
    })?;
    cluster.finish(&access)
}

/// After a revocation. Only an answer in a terminal begins a rotation: `--yes` was given for something else.
pub fn offer(revoked: &str, gateway: &Gateway, wallet: &WalletArgs, output: &Output) -> Result<(), Failure> {
    if !gateway.is_of_nodes() {
        return Ok(());
    }
    let command = suggest::command(&["cluster", "rotate"]);
    output.warning(&format!(
        "the volume of {revoked} still holds secrets of the cluster; `{command}` replaces them"
    ));
    if output.json() || !std::io::stdin().is_terminal() {
        return Ok(());
    }
    let connection = Connection::of_this_run().ok_or_else(connection::no_gateway)?;
    let cluster = Cluster::open(connection, Some(Cause::Revoked(revoked.into())))?;
    let plan = match Plan::make(&cluster.gateway, Some(revoked)) {
        Ok(plan) => plan,
        Err(failure) => {
            output.warning(failure.what());
            return Ok(());
        }
    };
    output.progress(&plan.to_string());
    if Consent::default().ask(CONSEQUENCE).is_ok() {
        let access = cluster.begin(&plan, wallet, output)?;
        output.progress(&cluster.finish(&access)?.to_string());
    }
    Ok(())
}

fn state(gateway: &Gateway) -> Result<RotationState, CallError> {
    gateway::decode(ROTATION_PATH, &gateway.get(ROTATION_PATH)?)
}

fn poll(gateway: &Gateway) -> Result<RotationState, CallError> {
    state(&gateway.with_patience(Duration::ZERO))
}

fn failed(error: CallError) -> Failure {
    match error {
        CallError::Status { status: 409, .. } => {
            error.with_next(DOING, Exit::Failed, "no rotation has begun; run the command again")
        }
        error => error.into_failure(DOING),
    }
}

pub fn no_environment() -> Failure {
    Failure::new(Exit::Usage, format!("{DOING}: no environment is there to store the new credentials"))
        .next(format!("create one with `{}`", suggest::command(&["login"])))
}

fn unfinished(why: &str) -> Failure {
    let again = suggest::command(&["cluster", "rotate"]);
    Failure::new(Exit::Unfinished, format!("the rotation is not finished: {why}"))
        .next(format!("the cluster continues by itself; `{again}` waits for it again"))
}

impl Cluster {
    fn open(connection: &Connection, cause: Option<Cause>) -> Result<Self, Failure> {
        let target = connection.target()?;
        let gateway = connection.open_with_key(&target)?;
        let environment = target.environment.ok_or_else(no_environment)?;
        Ok(Self { urls: target.urls, environment, gateway, cause })
    }

    fn resume_or(
        &self,
        wait_seconds: u64,
        output: &Output,
        begin: impl FnOnce() -> Result<Access, Failure>,
    ) -> Result<Access, Failure> {
        let interrupted = || self.interrupted(wait_seconds, output);
        // The request of a command that was just killed may be stored only now.
        let or_late = |failure: Failure| interrupted().ok().flatten().ok_or(failure);
        interrupted()?.map_or_else(|| begin().or_else(or_late), Ok)
    }

    /// The credentials of a rotation that this machine began and did not see to its end.
    fn interrupted(&self, wait_seconds: u64, output: &Output) -> Result<Option<Access>, Failure> {
        let mut pending = Access::pending(&self.environment);
        pending.retain(|access| self.cause.is_none() || access.cause == self.cause);
        if pending.is_empty() {
            return Ok(None);
        }
        let mut wait = Wait::up_to(Duration::from_secs(wait_seconds));
        loop {
            let answers = |access: &Access| access.open(&self.urls).is_ok_and(|new| poll(&new).is_ok());
            let found = match (pending.iter().position(answers), poll(&self.gateway)) {
                (Some(found), _) => found,
                (None, Ok(state)) => match pending.iter().position(|access| is_stored(access, &state)) {
                    Some(found) => found,
                    None => return Ok(None),
                },
                (None, Err(_)) if wait.again("waiting for a gateway; the nodes may be restarting") => {
                    continue;
                }
                (None, Err(error)) => return Err(failed(error)),
            };
            output.progress("resuming the rotation that was interrupted");
            return Ok(Some(pending.swap_remove(found)));
        }
    }

    /// The new credentials are on this machine's disk before the cluster hears of them.
    fn begin(&self, plan: &Plan, wallet: &WalletArgs, output: &Output) -> Result<Access, Failure> {
        let (request, mut access) = plan.sign(&Wallet::find(wallet)?, &self.gateway, output)?;
        access.cause.clone_from(&self.cause);
        // A rotation whose credentials are in use is followed no further, or it could be taken for this one.
        let in_use = |earlier: &Access| earlier.sha256().ok() == self.gateway.own().map(|(_, pin)| pin);
        Access::pending(&self.environment)
            .into_iter()
            .filter(in_use)
            .for_each(|it| it.discard(&self.environment));
        access.keep(&self.environment)?;
        // A refusal may be that of a repeated request whose first attempt has succeeded.
        let is_unused =
            || state(&self.gateway).is_ok_and(|now| now.epoch < plan.epoch() && !is_stored(&access, &now));
        match self.gateway.post(ROTATION_PATH, &request) {
            Ok(_) => Ok(access),
            Err(error @ (CallError::Status { status: 400..500, .. } | CallError::Ambiguous(_)))
                if is_unused() =>
            {
                access.discard(&self.environment);
                Err(failed(error))
            }
            // The gateway may have stored it, and restarted before it could answer.
            Err(error) => {
                output.warning(&orama_failure::chain(&error));
                Ok(access)
            }
        }
    }

    fn finish(&self, access: &Access) -> Result<Rotated, Failure> {
        self.follow(access, WAIT_SECONDS).inspect(|_| self.forget_pending())
    }

    fn forget_pending(&self) {
        Access::pending(&self.environment).iter().for_each(|access| access.discard(&self.environment));
    }

    fn follow(&self, access: &Access, wait_seconds: u64) -> Result<Rotated, Failure> {
        let new = access.open(&self.urls)?;
        let mut wait = Wait::up_to(Duration::from_secs(wait_seconds));
        let mut adopted = None;
        let (done, (ca, api_key_file)) = loop {
            let step = match poll(&new) {
                Ok(state) => {
                    // At once: the operator may need other commands to deal with a node that does not switch.
                    let files = adopted.take().map_or_else(|| access.adopt(&self.environment), Ok)?;
                    let left = state.nodes.iter().filter(|node| node.behind && !node.absent).count();
                    if left == 0 {
                        break (state, files);
                    }
                    adopted = Some(files);
                    format!(
                        "the registry is resealed; {left} of {} nodes have yet to switch",
                        state.nodes.len()
                    )
                }
                Err(_) => match poll(&self.gateway) {
                    Ok(old) if !is_stored(access, &old) => {
                        let what = format!("{DOING}: the gateway did not store the request");
                        return Err(Failure::new(Exit::Failed, what).next("run the command again"));
                    }
                    Ok(old) => old
                        .obstacle
                        .map_or("giving the nodes the new secret".into(), |why| printable(&why, 400)),
                    Err(_) => "the nodes are restarting their services".into(),
                },
            };
            if !wait.again(&step) {
                return Err(unfinished(&step));
            }
        };
        let behind = done.nodes.into_iter().filter(|node| node.behind).map(|node| node.node_id).collect();
        let RotationState { epoch, withdrawn, external, .. } = done;
        Ok(Rotated { status: "rotated", epoch, behind, withdrawn, external, ca, api_key_file })
    }
}

fn is_stored(access: &Access, state: &RotationState) -> bool {
    state.certificate == access.fingerprint || state.next_certificate.as_ref() == Some(&access.fingerprint)
}

fn elsewhere(waits_for: Option<String>) -> Failure {
    let why = waits_for.map(|why| format!(" ({})", printable(&why, 400))).unwrap_or_default();
    Failure::new(Exit::Unfinished, format!("{DOING}: another rotation is under way{why}")).next(format!(
        "the cluster finishes it by itself; run `{}` on the machine that began it, and `{}` on others",
        suggest::command(&["cluster", "rotate"]),
        suggest::command(&["login"])
    ))
}

/// Nothing for an empty list.
fn list(f: &mut fmt::Formatter<'_>, title: &str, items: &[String]) -> fmt::Result {
    if !items.is_empty() {
        write!(f, "\n{title}:")?;
    }
    items.iter().try_for_each(|item| write!(f, "\n  {}", printable(item, 200)))
}

impl fmt::Display for Rotated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the cluster is at secret epoch {}", self.epoch)?;
        write!(
            f,
            "\nnew certificate: {}\nnew first API key: {}",
            self.ca.display(),
            self.api_key_file.display()
        )?;
        list(f, "off or locked; they switch when they are back", &self.behind)?;
        list(f, "withdrawn; create again those that you need", &self.withdrawn)?;
        list(f, "change these yourself", &self.external)?;
        let (secret, login) = (suggest::command(&["secret", "SERVICE"]), suggest::command(&["login"]));
        write!(f, "\nclients get their new passwords from `{secret}`; on other machines, run `{login}`")
    }
}
