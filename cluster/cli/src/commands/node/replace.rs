//! `orama node replace`: removes a dead or reflashed node, enrolls a machine, and gives it what the node had.
//! Each step can be repeated. The removal comes first, as a dead voter would count against the larger group's quorum.

mod data;
mod plan;

use std::cell::OnceCell;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use orama_protocol::ENROLL_PORT;
use orama_protocol::claim::UNCLAIMED_STATUS;
use orama_protocol::cluster::{LABEL_CHANGE_PATH, LabelChange};
use orama_protocol::enroll::RegistrationCode;
use orama_protocol::gateway::{FleetReport, NodeReport};
use orama_release::version;
use serde_json::json;

use self::data::{DataArgs, LostData};
pub use self::data::{FindBackups, LastBackups, LostServices};
use self::plan::{Plan, Start};
use super::enroll::{self, Cluster};
use super::genesis::GenesisArgs;
use super::{EnrollArgs, LeaveArgs, Machine, claim, label, leave};
use crate::clients::gateway::{self, CallError, Gateway, NodeClient};
use crate::commands::config;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::fleet;
use crate::shared::selection::{Node, node_id};
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::suggest;
use crate::text::{self, printable};

#[derive(Args)]
pub struct ReplaceArgs {
    /// The id or mesh address of the node that is dead or reflashed.
    #[arg(value_name = "NODE", value_parser = node_id)]
    node: String,
    /// Public IPv4 address or host name of the machine that replaces it. Behind NAT, PORT is the UDP port that is forwarded to its WireGuard port.
    #[arg(long, value_name = "HOST[:PORT]", value_parser = enroll::parse_machine)]
    node_ip: Machine,
    /// Port on which the machine shows its registration code.
    #[arg(long, value_name = "PORT", default_value_t = ENROLL_PORT)]
    node_port: u16,
    /// The code on the console of a machine that has no owner yet; without it, the CLI prompts.
    #[arg(long, value_name = "CODE", value_parser = orama_protocol::claim::parse_code)]
    console_code: Option<String>,
    /// If quorum was lost with the node: notify a surviving node directly, using its file from nodes/ or recovery/ in the configuration folder. Repeat for each surviving node.
    #[arg(long, value_name = "FILE")]
    at: Vec<PathBuf>,
    /// How long to wait for the removal, and then for the new node to run.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = text::parse_span)]
    wait: u64,
    #[command(flatten)]
    data: DataArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

pub fn run(
    args: &ReplaceArgs,
    connection: &Connection,
    find: FindBackups,
    output: &Output,
) -> Result<(), Failure> {
    let target = connection.target()?;
    let gateway = connection.open_with_key(&target)?;
    let environment = target.environment.ok_or_else(|| {
        Failure::new(Exit::Usage, "cannot replace a node: no environment is there to record the progress")
            .next("create one with `orama login`, or with `orama env add NAME URL`")
    })?;
    let report = report(args, &gateway)?;
    let mut console_code = args.console_code.clone();
    let (plan, question) = match plan::start(&args.node, &report, Plan::saved(&environment)?)? {
        Start::Dead(old) => {
            let successor = match examine_machine(args, old, &report)? {
                Successor::Enrolled(node) => Some(node),
                Successor::Unowned if console_code.is_none() => {
                    let next_step = "pass the code on its console with --console-code; nothing was changed";
                    console_code = Some(claim::ask_for_code(args.node_ip.ip, next_step)?);
                    None
                }
                Successor::Unowned | Successor::Waiting => None,
            };
            (Plan::new(old, successor, &report)?, Some(question(args, old, successor)))
        }
        Start::Resume(plan) => (plan, None),
    };
    let is_resumed = question.is_none();
    let (enroll_args, opened, step) =
        (args.for_enroll(plan.worker, console_code), OnceCell::new(), output.for_step());
    // A wrong password ends the command here, before anything is removed.
    let mut cluster = Cluster::connect(&enroll_args, connection, &opened)?;
    let old = &plan.node_id;
    let lost_data =
        |new| LostData::of((&plan, new), (&args.data, find), (&args.wallet, &opened), (connection, &gateway));
    match question {
        Some(question) => {
            // Without quorum, the settings cannot be read before the removal.
            let losses = if args.at.is_empty() { lost_data(None)?.consequences() } else { Vec::new() };
            if gateway.is_of_nodes() {
                output.progress(&format!("{old} is removed first"));
                leave::preview::show(old, &gateway, output);
            }
            args.consent.ask(&[vec![question], losses].concat().join("; "))?;
            plan.save(&environment)?;
            let wallet = || Wallet::find_once(&args.wallet, &opened);
            leave::confirmed(old.clone(), &args.for_leave(old), &wallet, &gateway, &step)?;
        }
        None => output.progress(&format!("{old} is already removed; resuming its replacement")),
    }
    let resumes = |failure: Failure| failure.and_then("the same command then finishes the replacement");
    let new = cluster.enroll(args.node_ip, &step).map_err(resumes)?;
    plan.check_successor(&new)?;
    let members = config::nodes(&gateway).map_err(resumes)?;
    let enrolled = Node::named(&new).find(&members)?;
    check_role(enrolled, plan.worker, old)?;
    if let Some(warning) = older_release(enrolled, &members) {
        output.warning(&warning);
    }
    // It is looked up again, since the owner may have placed a service elsewhere meanwhile.
    let lost = lost_data(Some(&new)).map_err(resumes)?;
    if (is_resumed || !args.at.is_empty()) && !lost.consequences().is_empty() {
        args.consent.ask(&lost.consequences().join("; ")).map_err(resumes)?;
    }
    lost.consequences().iter().for_each(|line| step.progress(line));
    let mut saved = plan.clone();
    saved.first_home_of =
        lost.services.iter().filter(|(_, home)| home.is_some()).map(|(name, _)| name.clone()).collect();
    saved.save(&environment)?;
    let settle =
        |lost, is_resumed| take_over(args, (&plan, lost), (&new, is_resumed), &opened, &gateway, &step);
    settle(&lost, is_resumed).map_err(resumes)?;
    lost.bring_to(&new, (&args.wallet, &opened), &gateway, &step).map_err(resumes)?;
    // The rollout of the settings is followed only now that the services have their data.
    let nothing = LostData::default();
    if !lost.services.is_empty() {
        settle(&nothing, true).map_err(resumes)?;
        lost.await_health(&new, Duration::from_secs(args.wait), &gateway, &step);
    }
    let json = json!({
        "status": "replaced", "node_id": new, "replaced": old, "name": plan.name, "labels": plan.labels,
        "worker": plan.worker,
    });
    output.answer(&json, &format!("{new} has replaced {old}"));
    // Last, so that a run that is killed after its result still finds the plan.
    cluster.forget_invites()?;
    plan.forget(&environment)
}

/// Without quorum, a gateway answers from its copy of the registry, which has the names, labels and roles.
fn report(args: &ReplaceArgs, gateway: &Gateway) -> Result<FleetReport, Failure> {
    if !args.at.is_empty() {
        return Ok(fleet::fetch(gateway).map_err(|error| error.into_failure("cannot list the nodes"))?.1);
    }
    config::nodes(gateway).map_err(|failure| match failure.exit {
        Exit::Failed => failure.and_then("if quorum was lost with the node, add --at FILE for each survivor"),
        _ => failure,
    })
}

/// The state of the machine that replaces the node.
enum Successor<'a> {
    /// It waits to be enrolled, and needs its console code for that.
    Unowned,
    /// It waits to be enrolled.
    Waiting,
    /// It was reflashed, and has been enrolled at its old address already.
    Enrolled(&'a NodeReport),
}

fn examine_machine<'a>(
    args: &ReplaceArgs,
    old: &NodeReport,
    report: &'a FleetReport,
) -> Result<Successor<'a>, Failure> {
    let (ip, port) = (args.node_ip.ip, args.node_port);
    let page = NodeClient::enrollment_port(ip, port)?.get("/");
    let error = match page.and_then(|body| gateway::decode::<RegistrationCode>("/", &body)) {
        Ok(_) => return Ok(Successor::Waiting),
        Err(CallError::Status { status: UNCLAIMED_STATUS, .. }) => return Ok(Successor::Unowned),
        Err(error) => error,
    };
    let is_closed =
        port == ENROLL_PORT && matches!(error, CallError::Unreachable(..) | CallError::Timeout(_));
    let doing = format!("cannot replace {}", printable(&old.node_id, 64));
    match fleet::successor(report, old).filter(|new| is_closed && new.public_ip == ip.to_string()) {
        Some(new) => check_role(new, old.worker, &old.node_id).map(|()| Successor::Enrolled(new)),
        None => Err(error.into_failure(&format!("{doing}: no machine waits to be enrolled at {ip}")).next(
            format!("flash and start the machine, and open TCP port {port} to it; nothing was changed"),
        )),
    }
}

/// The machine may have been enrolled by hand.
fn check_role(new: &NodeReport, is_worker: bool, old: &str) -> Result<(), Failure> {
    if new.worker == is_worker {
        return Ok(());
    }
    let id = printable(&new.node_id, 64);
    let change = suggest::command(&["node", if is_worker { "demote" } else { "promote" }, &id]);
    let what = format!(
        "cannot replace {}: {id}, which runs at that address, has the other role",
        printable(old, 64)
    );
    Err(Failure::new(Exit::Failed, what).next(format!("run `{change}`, then this command again")))
}

/// Returns a warning if the new node's image is older than the release of another node.
fn older_release(new: &NodeReport, members: &FleetReport) -> Option<String> {
    let versions = fleet::nodes(members).filter(|node| node.reachable).map(|node| node.version.as_str());
    let newest = versions.max_by(|a, b| version::compare(a, b))?;
    (new.reachable && version::compare(&new.version, newest).is_lt()).then(|| {
        let [id, runs, newest] = [new.node_id.as_str(), &new.version, newest].map(|text| printable(text, 64));
        format!(
            "{id} runs release {runs}, and may lack the services of release {newest}; \
             update it before you restore one of them: see docs/operate/updates.md"
        )
    })
}

fn question(args: &ReplaceArgs, old: &NodeReport, successor: Option<&NodeReport>) -> String {
    let (ip, name) =
        (args.node_ip.ip, old.name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default());
    let new = successor.map_or(format!("the machine at {ip}"), |new| {
        format!("{}, which already runs at {ip},", new.node_id)
    });
    let role = if old.worker { "a worker" } else { "a control-plane node" };
    let text = format!(
        "{}{name} will be removed permanently, and {new} takes its place as {role}, with its name, labels and settings",
        old.node_id
    );
    printable(&text, 400)
}

fn take_over(
    args: &ReplaceArgs,
    (plan, lost): (&Plan, &LostData),
    (new, is_resumed): (&str, bool),
    opened: &OnceCell<Wallet>,
    gateway: &Gateway,
    output: &Output,
) -> Result<(), Failure> {
    if let Some(name) = &plan.name {
        label::name(&Node::named(new), name.clone(), gateway, output)?;
    }
    if !plan.labels.is_empty() {
        let change = LabelChange { node_id: new.into(), add: plan.labels.clone(), remove: Vec::new() };
        let labelled = gateway.post(LABEL_CHANGE_PATH, &change);
        labelled.map_err(|error| error.into_failure(&format!("cannot label {new}")))?;
    }
    let is_same_address = plan.public_ip == args.node_ip.ip.to_string();
    config::replace_node(
        gateway,
        [&plan.node_id, new],
        &plan.labels,
        (is_same_address, is_resumed),
        |document, state| lost.rehome(document, new, (gateway, state), output),
        (&args.wallet, opened),
        output,
    )
}

impl ReplaceArgs {
    fn for_leave(&self, node_id: &str) -> LeaveArgs {
        LeaveArgs {
            node: Node::named(node_id),
            force: true,
            consent: Consent::GIVEN,
            wallet: self.wallet.clone(),
            at: self.at.clone(),
            no_wait: false,
            wait: self.wait,
        }
    }

    fn for_enroll(&self, worker: bool, console_code: Option<String>) -> EnrollArgs {
        EnrollArgs {
            node_ip: vec![self.node_ip],
            token: None,
            token_file: None,
            node_port: self.node_port,
            code: None,
            console_code,
            no_wait: false,
            wait: self.wait,
            recovery: None,
            worker,
            genesis: GenesisArgs::joining(self.wallet.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_release_older_than_another_nodes_is_warned_of() {
        for (new, other, warns) in
            [("1.9.0", "1.10.0", true), ("1.9.0", "1.9.0", false), ("1.10.0", "1.9.0", false)]
        {
            let mut members = fleet::tests::report(2, 0, 5);
            (members.nodes[0].version, members.nodes[1].version) = (new.into(), other.into());
            assert_eq!(older_release(&members.nodes[0], &members).is_some(), warns, "{new} beside {other}");
        }
    }
}
