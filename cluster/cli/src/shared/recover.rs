//! `orama cluster recover`: continues without nodes that are lost, when quorum cannot return. One survivor surveys the others, the
//! owner signs the plan, and the agents carry it out by themselves. The last step removes the lost nodes from the registry.

mod entry;
mod fork;
mod plan;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use orama_protocol::gateway::{DismissalText, LeaveRequest};
use orama_protocol::quorum::Quorum;
use orama_protocol::replicas::{Epoch, Group, Recovery, Replica, ReplicaSurvey};
use orama_wallet::statement::Dismissal;
use serde_json::json;

use self::entry::Entry;
use self::plan::Plan;
use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::removed::proof::has_begun;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::wait::Wait;
use crate::{suggest, text};

/// Between two looks.
const PAUSE: Duration = Duration::from_secs(2);
/// A group that has no leader this long after its recovery was planned is having another outage.
const RECENT_SECONDS: u64 = 24 * 3600;
const REGISTRY: &str = "registry";
const NOT_YET_REMOVED: &str = "the nodes have dropped the node, but the registry has no leader to remove it";

#[derive(Args)]
pub struct RecoverArgs {
    /// Reach a survivor through this node or recovery file; repeatable. By default every file of the environment is tried.
    #[arg(long, value_name = "FILE")]
    at: Vec<PathBuf>,
    /// Keep this unreachable node, by id or mesh address; it catches up when it returns. Repeatable.
    #[arg(long, value_name = "NODE", value_parser = parse_node)]
    keep: Vec<String>,
    /// Remove this node although it answers, for example if its disk is broken. Repeatable.
    #[arg(long, value_name = "NODE", value_parser = parse_node)]
    lost: Vec<String>,
    /// After a `fork` alarm: replace every other replica with this node's copy. No node is removed.
    #[arg(long, value_name = "NODE", value_parser = parse_node, conflicts_with_all = ["keep", "lost"], requires = "service")]
    from: Option<String>,
    /// With --from: a service that has forked, such as rqlite or registry. Repeatable.
    #[arg(long, value_name = "NAME", requires = "from")]
    service: Vec<String>,
    /// Show the plan and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
    /// How long to wait until the cluster has quorum and the lost nodes are removed.
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = text::parse_span)]
    wait: u64,
}

/// Names are in the registry, which may be down.
fn parse_node(text: &str) -> Result<String, String> {
    let address = text.strip_prefix("node-").unwrap_or(text).parse();
    address
        .map(orama_protocol::node_id)
        .map_err(|_| "give a node id such as node-10.0.0.4, or a mesh address".into())
}

/// Fetches the recovery files after the removals, which may have returned the survivors' keys to the wallet.
type FetchFiles = for<'a> fn(&Gateway, &dyn Fn() -> Result<&'a Wallet, Failure>, &Output) -> bool;

pub fn run(
    args: &RecoverArgs,
    connection: &Connection,
    fetch_files: FetchFiles,
    output: &Output,
) -> Result<(), Failure> {
    let entry = Entry::find(&args.at, &args.lost, connection, output)?;
    let survey = entry.survey()?;
    let opened = OnceCell::new();
    let wallet = || Wallet::find_once(&args.wallet, &opened);
    if let Some(source) = &args.from {
        return fork::run(args, source, &entry, &survey, &wallet, output);
    }
    let begun = match entry.latest_recovery() {
        Ok(latest) => latest.filter(|recovery| has_begun(recovery, &survey)),
        // Only a group that was recovered before can have an unfinished recovery.
        Err(failure) if !args.dry_run && survey.groups.iter().any(|group| group.epoch.is_some()) => {
            return Err(failure.next("give the node or recovery file of an unlocked survivor with --at"));
        }
        Err(_) => None,
    };
    let is_named = |node_id: &String| begun.as_ref().is_some_and(|begun| begun.remove.contains_key(node_id));
    // A repeated command names nodes that the survivors have dropped since.
    let mut lost = args.lost.clone();
    lost.retain(|node_id| plan::is_known(&survey, node_id) || !is_named(node_id));
    let plan = Plan::new(&survey, &with_replica(&args.keep, &survey, &entry), &lost, entry.answering())?;
    let limit = Duration::from_secs(args.wait);
    if let Some(refusal) = plan.refusal() {
        let may_continue = !args.dry_run && args.lost.iter().all(is_named);
        let rest = begun.filter(|_| may_continue).map(|begun| rest_of(begun, &survey, &entry)).transpose()?;
        let Some(recovery) = rest.filter(|rest| is_unfinished(rest, &survey, connection)) else {
            return Err(refusal);
        };
        output.progress("continuing the recovery that has already begun");
        return finish(&recovery, &entry, (connection, &wallet), fetch_files, limit, output);
    }
    let dropped = begun.map(|begun| dropped_by(begun, &survey, &entry)).transpose()?.unwrap_or_default();
    let plan = plan.also_removing(dropped.keys().cloned());
    if args.dry_run {
        output.answer(&plan.to_json(), &plan.to_string());
        return Ok(());
    }
    crate::output::stderr_line(&plan.to_string());
    args.consent.ask(&plan.consequence())?;
    let recovery = plan.statement(&entry.peer_keys()?.into_iter().chain(dropped).collect());
    entry.submit(&recovery, &wallet, output)?;
    finish(&recovery, &entry, (connection, &wallet), fetch_files, limit, output)
}

/// A worker without a replica is in no plan, so it is kept anyway. A mistyped id stays, for the plan to refuse.
fn with_replica(keep: &[String], survey: &ReplicaSurvey, entry: &Entry) -> Vec<String> {
    let is_worker = |node_id: &str| {
        !plan::is_known(survey, node_id) && entry.peer_keys().is_ok_and(|peers| peers.contains_key(node_id))
    };
    keep.iter().filter(|node_id| !is_worker(node_id)).cloned().collect()
}

/// For `node leave --at`: if the nodes that were dismissed have made quorum impossible, starts the recovery without the agents' own
/// wait, and also if a minority of the survivors is off. Otherwise it does nothing.
pub fn after_dismissals<'a>(
    at: &[PathBuf],
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<(), Failure> {
    // Without a survey the agents recover by themselves, only later.
    let Some(entry) = Entry::of_files(at, output)? else { return Ok(()) };
    let Ok(survey) = entry.survey() else { return Ok(()) };
    fork::check_registry_can_elect(&survey)?;
    let Ok(plan) = Plan::without_removing(&survey) else { return Ok(()) };
    if plan.refusal().is_some() {
        return Ok(());
    }
    let recover = suggest::command(&["cluster", "recover"]);
    if entry.latest_recovery()?.is_some_and(|latest| latest.remove.is_empty() && plan.may_undo(&latest)) {
        let lost = "the chosen side of a fork was lost before it was copied";
        if has_no_leader(&survey, REGISTRY) {
            return Err(Failure::new(Exit::Unfinished, format!("{NOT_YET_REMOVED}: {lost}"))
                .next(format!("run `{recover}`, and then this command again")));
        }
        output.warning(&format!("{lost}; run `{recover}`"));
        return Ok(());
    }
    if let Some(node_id) = plan.needed_survivor() {
        let node_id = text::printable(node_id, 64);
        output.warning(&format!(
            "the recovery waits for {node_id}, which may have the latest writes; start or unlock it, or run `{recover}`"
        ));
        return Ok(());
    }
    crate::output::stderr_line(&plan.to_string());
    entry.submit(&plan.statement(&entry.peer_keys()?), wallet, output)
}

fn has_no_leader(survey: &ReplicaSurvey, service: &str) -> bool {
    survey.groups.iter().any(|group| group.service == service && group.leader().is_none())
}

fn is_member(survey: &ReplicaSurvey, node_id: &str) -> bool {
    let mut replicas = survey.groups.iter().filter_map(|group| group.replicas.get(node_id));
    replicas.any(|replica| *replica != Replica::Removed)
}

/// The number of an epoch is the time of its plan.
fn is_recent(recovery: &Recovery, survey: &ReplicaSurvey) -> bool {
    recovery.restart.values().any(|epoch| survey.now.saturating_sub(epoch.number) < RECENT_SECONDS)
}

/// Without the ids that other machines have by now. A lost node is itself still a member until the survivor has dropped it, and
/// again if an external gateway has listed it since.
fn rest_of(mut recovery: Recovery, survey: &ReplicaSurvey, entry: &Entry) -> Result<Recovery, Failure> {
    let keys = entry.peer_keys()?;
    recovery.remove.retain(|node_id, key| !is_member(survey, node_id) || keys.get(node_id) == Some(&*key));
    Ok(recovery)
}

/// The lost nodes of a recovery that has stalled. This survivor no longer lists them, but the others and the registry may.
fn dropped_by(
    mut begun: Recovery,
    survey: &ReplicaSurvey,
    entry: &Entry,
) -> Result<BTreeMap<String, String>, Failure> {
    let lags = |group: &Group| group.running().any(|(_, state)| state.epoch < group.epoch_number());
    let (has_stalled, keys) =
        (is_recent(&begun, survey) || survey.groups.iter().any(lags), entry.peer_keys()?);
    begun.remove.retain(|node_id, key| {
        has_stalled && !is_member(survey, node_id) && keys.get(node_id).is_none_or(|peer| peer == key)
    });
    Ok(begun.remove)
}

fn is_unfinished(recovery: &Recovery, survey: &ReplicaSurvey, connection: &Connection) -> bool {
    let is_recent = is_recent(recovery, survey);
    if survey.groups.iter().any(|group| group.epoch.is_some() && group.leader().is_none()) {
        return is_recent;
    }
    connection.with_key().is_ok_and(|gateway| {
        let gateway = gateway.for_diagnosis();
        let mut listings = recovery.remove.iter().map(|(node_id, key)| listed(&gateway, node_id, key));
        listings.any(|listing| listing.map_or(is_recent, |listing| listing.is_some()))
    })
}

fn finish<'a>(
    recovery: &Recovery,
    entry: &Entry,
    (connection, wallet): (&Connection, &dyn Fn() -> Result<&'a Wallet, Failure>),
    fetch_files: FetchFiles,
    limit: Duration,
    output: &Output,
) -> Result<(), Failure> {
    let unfinished = |what: &str| {
        Failure::new(Exit::Unfinished, format!("the recovery has not finished: {what}"))
            .next("the nodes continue by themselves; run the same command again to follow it")
    };
    let mut wait = Wait::up_to(limit).every(PAUSE);
    let mut pause = |step: String| if wait.again(&step) { Ok(()) } else { Err(unfinished(&step)) };
    while let Some(step) = awaited(recovery, entry)? {
        pause(step)?;
    }
    let mut removal =
        Removal { gateway: connection.with_key()?.for_diagnosis(), wallet, signed: BTreeMap::new() };
    for (node_id, key) in &recovery.remove {
        output.progress(&format!("removing {node_id} from the registry"));
        while let Err(error) = removal.remove(node_id, key, output)? {
            if !error.is_transient() && !matches!(error, CallError::Status { status: 500.., .. }) {
                let leave = suggest::command(&["node", "leave", node_id, "--force"]);
                let doing = format!("the cluster has quorum, but cannot remove {node_id} from the registry");
                return Err(error.into_failure(&doing).next(format!("run `{leave}`")));
            }
            pause("waiting for the gateway".to_owned())?;
        }
        crate::shared::removed::Removal::of_key(key, &removal.gateway).record(output);
    }
    fetch_files(&removal.gateway, wallet, output);
    let (removed, services): (Vec<_>, Vec<_>) =
        (recovery.remove.keys().cloned().collect(), recovery.restart.keys().collect());
    let json = json!({ "status": "recovered", "removed": removed, "services": services });
    output.answer(&json, &format!("the cluster has quorum again, without {}", removed.join(", ")));
    Ok(())
}

/// What the recovered groups still wait for.
fn awaited(recovery: &Recovery, entry: &Entry) -> Result<Option<String>, Failure> {
    let survey = match entry.survey() {
        Ok(survey) => survey,
        Err(failure) => return Ok(Some(failure.what().to_owned())),
    };
    let groups =
        || survey.groups.iter().filter_map(|group| Some((group, recovery.restart.get(&group.service)?)));
    if groups().all(|(group, epoch)| group.epoch_number() < epoch.number && group.leader().is_some()) {
        return Err(Failure::new(
            Exit::Failed,
            "cannot recover: quorum has returned, so nothing was changed",
        )
        .next(format!("see `{}`", suggest::command(&["status"]))));
    }
    Ok(groups().find_map(|(group, epoch)| awaited_by(group, epoch)))
}

fn awaited_by(group: &Group, epoch: &Epoch) -> Option<String> {
    let is_synced = |node_id: &str| {
        group.state(node_id).is_some_and(|state| state.synced && state.epoch == group.epoch_number())
    };
    let step = match group.epoch_number() < epoch.number && group.leader().is_none() {
        true => format!("waiting for the voters of {} to accept the plan", group.service),
        false => format!("copying {} from {}", group.service, epoch.source),
    };
    let stopped = epoch.voters.iter().find(|node_id| group.state(node_id).is_none());
    let stopped = stopped.map(|node_id| format!("; waiting for it to run on {node_id}")).unwrap_or_default();
    let is_done = Quorum::new(group.voters(), is_synced).has_quorum();
    (!is_done).then(|| text::printable(&format!("{step}{stopped}"), 200))
}

/// What the owner must sign to remove this machine, if anything. `None` if the registry does not list it: another machine may have
/// its id by now.
fn listed(gateway: &Gateway, node_id: &str, key: &str) -> Result<Option<Option<Dismissal>>, CallError> {
    let path = format!("/v1/node/dismissal?node_id={node_id}");
    let answer: DismissalText = match gateway.get(&path) {
        Err(CallError::Status { status: 404, .. }) => return Ok(None),
        answer => gateway::decode(&path, &answer?)?,
    };
    let Some(text) = answer.statement else { return Ok(Some(None)) };
    let is_it = |Dismissal(machine): &Dismissal| {
        machine.node.to_string() == node_id && machine.wireguard.to_string() == key
    };
    Ok(text.parse().ok().filter(is_it).map(Some))
}

struct Removal<'a, 'w> {
    gateway: Gateway,
    wallet: &'a dyn Fn() -> Result<&'w Wallet, Failure>,
    /// By node id, so that a retry does not ask the wallet again.
    signed: BTreeMap<String, String>,
}

impl Removal<'_, '_> {
    fn remove(
        &mut self,
        node_id: &str,
        key: &str,
        output: &Output,
    ) -> Result<Result<(), CallError>, Failure> {
        let dismissal = match listed(&self.gateway, node_id, key) {
            Ok(Some(dismissal)) => dismissal,
            other => return Ok(other.map(drop)),
        };
        if let Some(dismissal) = dismissal.filter(|_| !self.signed.contains_key(node_id)) {
            let wallet = (self.wallet)()?;
            output.progress(&format!("signing the removal of {node_id} (WireGuard key {key})"));
            let successions = crate::shared::ownership::successions_at(&self.gateway)?;
            let signature =
                crate::shared::ownership::sign_under(successions.as_deref(), wallet, &dismissal.to_string())?;
            self.signed.insert(node_id.to_owned(), signature);
        }
        let dismissal = self.signed.get(node_id).cloned();
        let request = LeaveRequest { node_id: node_id.to_owned(), force: true, dismissal };
        Ok(match self.gateway.post("/v1/node/leave", &request) {
            Ok(_) | Err(CallError::Status { status: 404, .. }) => Ok(()),
            Err(error) => Err(error),
        })
    }
}
