//! The versions of a deployed service: their history, and the rollout of a new or an earlier one. A version is a change of
//! the settings, so the nodes try it one at a time like a revised profile. One that fails is withdrawn.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use clap::Args;
use orama_config::settings::Document;
use orama_config::settings::deployers::Key;
use orama_config::settings::deployments::{Version, with_version};
use orama_container::{Files, Hash};
use orama_protocol::agent::ServiceState;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::statement::{Body as _, ClusterStatements, Delivery};
use orama_protocol::tasks::{AWAITS_TASK, TaskRun};
use serde_json::json;

use super::{deployer, invalid, upload};
use crate::clients::gateway::Gateway;
use crate::commands::config::services::holders;
use crate::commands::config::{self, ChangeArgs, Proposal, declarations, homes, progress};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::wallet::Wallet;
use crate::shared::{statement, task_runs};
use crate::suggest;
use crate::text::{self, printable, printable_lines};

const LOG_LINES: usize = 30;
/// A first version has no trial, and must stay up for this long instead.
const FIRST_SECONDS: u64 = 2;

#[derive(Args)]
pub struct RollbackArgs {
    /// The name of the service.
    service: String,
    /// The version's number, as `history` lists it [default: the last one with another image].
    #[arg(long, value_name = "NUMBER")]
    to: Option<u32>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) struct Deployment<'a> {
    pub gateway: Gateway,
    /// The state of the cluster when the command began.
    pub state: ClusterStatements,
    pub name: &'a str,
    pub change: &'a ChangeArgs,
    pub wallet: OnceCell<Wallet>,
    pub output: &'a Output,
}

enum Signer<'a> {
    Owner(Box<Proposal>),
    Deployer(&'a Key),
}

/// The node on which a version has failed, and why.
struct Failed(String, String);

pub(super) fn of(settings: &Document, name: &str) -> Result<Vec<Version>, Failure> {
    let mut all = settings.deployments().map_err(|why| {
        Failure::new(Exit::Failed, printable(&format!("cannot read the deployed versions: {why}"), 1000))
            .next("update the CLI")
    })?;
    Ok(all.remove(name).unwrap_or_default())
}

fn history(settings: &Document, name: &str) -> Result<Vec<Version>, Failure> {
    Some(of(settings, name)?).filter(|versions| !versions.is_empty()).ok_or_else(|| {
        Failure::new(Exit::NotFound, printable(&format!("no version of {name} is deployed"), 200))
            .next(format!("run `{}`", suggest::command(&["deploy", "IMAGE", "--name", name])))
    })
}

pub fn list(gateway: &Gateway, name: &str, output: &Output) -> Result<(), Failure> {
    let versions = history(&config::document(&statement::state(gateway)?)?, name)?;
    let row = |(age, version): (usize, &Version)| {
        let time = jiff::Timestamp::from_second(version.time).unwrap_or_default().to_string();
        let current = if age == 0 { " (current)" } else { "" };
        let image = format!("{:.12}", version.image.to_string());
        vec![format!("{}{current}", version.number), time, image, printable(&version.label, 80)]
    };
    let rows = Vec::from_iter(versions.iter().rev().enumerate().map(row));
    let table = text::table(&["VERSION", "DEPLOYED", "IMAGE", "NAME"], &rows);
    output.answer(&json!({ "service": name, "versions": versions }), table.trim_end());
    Ok(())
}

pub fn roll_back(args: &RollbackArgs, gateway: Gateway, output: &Output) -> Result<(), Failure> {
    let (name, state) = (&args.service, deployer::state(&gateway, &args.service)?);
    let current = config::signed(&state)?;
    let versions = history(&current, name)?;
    let is_meant = |it: &&Version| {
        args.to
            .map_or_else(|| versions.last().is_some_and(|last| last.image != it.image), |to| it.number == to)
    };
    let Version { number, image, label, .. } = versions.iter().rfind(is_meant).ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("cannot roll {name} back: the nodes keep no such version")).next(
            format!("see `{}`, or deploy that image again", suggest::command(&["service", "history", name])),
        )
    })?;
    if !args.change.dry_run {
        args.change
            .consent
            .ask(&format!("{name} returns to the image of version {number}, and keeps its data"))?;
    }
    let deployment =
        Deployment { gateway, state, name, change: &args.change, wallet: OnceCell::new(), output };
    deployment.roll_out(current, (*image, label), None, Consent::GIVEN)
}

impl Deployment<'_> {
    /// Applies `after`, with the image as the service's latest version. A rollback has no `files`.
    pub fn roll_out(
        &self,
        mut after: Document,
        (image, label): (Hash, &str),
        files: Option<&Files>,
        consent: Consent,
    ) -> Result<(), Failure> {
        let Self { gateway, state, name, output, .. } = self;
        let (before, mut versions) = (config::signed(state)?, of(&after, name)?);
        let earlier = versions.clone();
        // Only a new version makes the nodes try again what has failed, and run its task again.
        let has_failed = holders(state, name).iter().any(|(_, it)| it.change == ProfileChange::Reverted);
        if has_failed || versions.last().is_none_or(|last| last.image != image) {
            versions = with_version(&versions, image, jiff::Timestamp::now().as_second(), label);
            versions.last_mut().into_iter().for_each(|last| last.returned = files.is_none());
        }
        let signer = match gateway.deployer() {
            Some(key) => Signer::Deployer(key),
            None => {
                after = after.with_versions(name, &versions).map_err(invalid)?;
                // Anyone who may label nodes could otherwise have a new credential sent to a worker of their choice.
                let is_exact = !earlier.is_empty() && before.credentials() != after.credentials();
                if !is_exact {
                    let members = config::members(&after, gateway)?;
                    after = after.with_members(members);
                }
                let propose = if is_exact { Proposal::exact } else { Proposal::new };
                let proposal = propose(gateway.clone(), state.clone(), after.clone(), output)?;
                proposal.confirm(if self.change.dry_run { Consent::GIVEN } else { consent }, output)?;
                Signer::Owner(Box::new(proposal))
            }
        };
        let number = versions.last().map_or(0, |last| last.number);
        let is_new = versions != earlier || !before.changes(&after).is_empty();
        let answer = |status: &str, sent_bytes: u64, nodes: &[String], human: String| {
            let json = json!({
                "status": status, "service": name, "version": number, "image": image, "sent_bytes": sent_bytes, "nodes": nodes,
            });
            output.answer(&json, &printable(&human, 1000));
        };
        if self.change.dry_run {
            answer("checked", 0, &[], format!("this would be version {number} of {name}; nothing was sent"));
            return Ok(());
        }
        let sent_bytes = upload::spread((gateway, state), (name, image), files, output)?;
        let delivery = match (&signer, state.latest(Document::KIND).filter(|_| !is_new)) {
            (Signer::Deployer(key), _) => deployer::submit(gateway, key, name, [&earlier, &versions])?,
            (Signer::Owner(_), Some(latest)) => statement::send(gateway, latest)?,
            (Signer::Owner(proposal), None) => {
                statement::send(gateway, &proposal.sign(&self.change.wallet, &self.wallet, output)?)?
            }
        };
        if self.change.no_wait {
            answer(
                "started",
                sent_bytes,
                &[],
                format!("the nodes are rolling out version {number} of {name}"),
            );
            return Ok(());
        }
        let nodes = match self.follow(&delivery, (image, number), earlier.is_empty())? {
            Ok(nodes) => nodes,
            Err(failed) => {
                self.show_output(&failed.0);
                let withdraw = || match signer {
                    Signer::Deployer(key) => deployer::submit(gateway, key, name, [&versions, &earlier]),
                    Signer::Owner(_) if declarations::of(&before)?.contains_key(*name) => {
                        self.return_to(&before, &after)
                    }
                    Signer::Owner(_) => {
                        self.return_to(&after.with_versions(name, &[]).map_err(invalid)?, &after)
                    }
                };
                return Err(self.failure(&failed, number, is_new.then(withdraw)));
            }
        };
        for (id, _) in delivery.nodes.iter().filter(|(_, node)| !node.has) {
            output.warning(&printable(
                &format!("{id} does not answer, and gets this version when it returns"),
                200,
            ));
        }
        if nodes.is_empty() {
            return Err(Failure::new(
                Exit::Unfinished,
                format!("version {number} of {name} is deployed, but no node that answers runs it"),
            )
            .next(format!("see `{}`", suggest::command(&["service", "status", name]))));
        }
        answer(
            "deployed",
            sent_bytes,
            &nodes,
            format!("version {number} of {name} runs on {}", nodes.join(", ")),
        );
        Ok(())
    }

    /// Waits until the service is healthy with this image wherever it runs, and returns those nodes. Other services may be
    /// deployed meanwhile.
    fn follow(
        &self,
        delivery: &Delivery,
        (image, number): (Hash, u32),
        is_first: bool,
    ) -> Result<Result<Vec<String>, Failed>, Failure> {
        let reached = delivery.nodes.iter().filter(|(_, node)| node.has);
        // With the last line about each.
        let mut open = BTreeMap::from_iter(reached.map(|(id, _)| (id.clone(), String::new())));
        let (mut running, mut failed) = (Vec::new(), Vec::new());
        let is_kept = |state: &ClusterStatements| {
            let versions = config::document(state).and_then(|settings| of(&settings, self.name));
            versions.is_ok_and(|it| it.last().is_some_and(|last| last.image == image))
        };
        let mut followed = Vec::new();
        progress::wait_while_kept(&self.gateway, delivery.sequence, is_kept, |state| {
            let awaits = |it: &ProfileInUse| it.detail.as_ref().is_some_and(|it| it.starts_with(AWAITS_TASK));
            if state.nodes.values().filter_map(|node| node.profiles.get(self.name)).any(awaits) {
                self.follow_task(number, &mut followed)?;
            }
            open.retain(|id, said| {
                let Some(node) = state.nodes.get(id) else { return state.silent.contains_key(id) };
                let in_use = node.profiles.get(self.name).filter(|it| it.sequence >= delivery.sequence);
                match in_use.map_or(Ok(Some(String::new())), |in_use| self.step(id, in_use, is_first)) {
                    Ok(Some(step)) if step.is_empty() || step == *said => {}
                    Ok(Some(step)) => {
                        self.output.progress(&printable(&format!("{id}: {step}"), 300));
                        *said = step;
                    }
                    Ok(None) => {
                        running.extend(in_use.filter(|it| it.run).map(|_| id.clone()));
                        return false;
                    }
                    Err(why) => {
                        let is_stopped = in_use.is_some_and(|it| it.change == ProfileChange::Stopped);
                        failed.push((is_stopped, Failed(id.clone(), why)));
                    }
                }
                true
            });
            Ok(open.keys().filter(|_| failed.is_empty()).cloned().collect())
        })?;
        running.sort();
        // A node that was stopped only points at the one that reverted.
        Ok(failed
            .into_iter()
            .min_by_key(|(is_stopped, _)| *is_stopped)
            .map_or(Ok(running), |(_, it)| Err(it)))
    }

    /// Shows the output of the task before this version while it runs. Asking for it also makes the gateway look at once.
    fn follow_task(&self, number: u32, followed: &mut Vec<String>) -> Result<(), Failure> {
        let Self { gateway, name, output, .. } = self;
        let tasks = task_runs::list(gateway, Some(name)).unwrap_or_default();
        let mut runs = tasks.iter().flat_map(|task| task.runs.iter().map(|run| (&task.terms.task, run)));
        let is_due = |run: &TaskRun| {
            run.version == Some(number) && run.outcome.is_running() && !followed.contains(&run.outcome.id)
        };
        let Some((task, run)) = runs.find(|(_, run)| is_due(run)) else { return Ok(()) };
        followed.push(run.outcome.id.clone());
        output.progress(&printable(&format!("{}: running the task {task}", run.node_id), 200));
        let show = |bytes: &[u8]| {
            for line in printable_lines(&String::from_utf8_lossy(bytes)).lines() {
                output.progress(&format!("  {line}"));
            }
        };
        task_runs::follow(gateway, name, run, output, show).map(drop)
    }

    /// Returns what the node is doing, `None` if it has finished, or why it has failed.
    fn step(&self, id: &str, in_use: &ProfileInUse, is_first: bool) -> Result<Option<String>, String> {
        let detail = in_use.detail.clone();
        match in_use.change {
            ProfileChange::Reverted | ProfileChange::Refused | ProfileChange::Stopped => {
                Err(detail.unwrap_or_default())
            }
            ProfileChange::Waiting => Ok(Some(detail.unwrap_or_default())),
            ProfileChange::Trying => Ok(Some("trying the version".into())),
            ProfileChange::Done if !in_use.run => Ok(None),
            ProfileChange::Done => {
                let status =
                    homes::status(&self.gateway, id).ok().and_then(|mut it| it.services.remove(self.name));
                let Some(status) = status else { return Ok(Some(String::new())) };
                let is_steady =
                    !is_first || status.uptime_seconds.is_none_or(|seconds| seconds >= FIRST_SECONDS);
                match status.state {
                    _ if status.healthy => Ok((!is_steady).then(String::new)),
                    ServiceState::Backoff | ServiceState::Failed => Err(status.reason),
                    _ => Ok(Some(status.reason)),
                }
            }
        }
    }

    fn show_output(&self, id: &str) {
        let Self { gateway, name, output, .. } = self;
        let path = format!("/v1/node/logs?node_id={id}&service={name}&lines={LOG_LINES}");
        if let Some(log) =
            gateway.read::<BTreeMap<String, String>>(&path, "").ok().and_then(|mut all| all.remove(*name))
        {
            output.progress(&printable(&format!("the last output of {name} on {id}:"), 200));
            printable_lines(&log).lines().for_each(|line| output.progress(&format!("  {line}")));
        }
    }

    /// Replaces the settings `ours` with the `previous` ones, unless they have changed since.
    fn return_to(&self, previous: &Document, ours: &Document) -> Result<Delivery, Failure> {
        let (gateway, state) = (&self.gateway, statement::state_with_secrets(&self.gateway)?);
        if !config::signed(&state)?.changes(ours).is_empty() {
            return Err(Failure::new(Exit::Failed, "another command has changed the settings"));
        }
        let draft = (config::draft(&state, previous)?, statement::owner_of(&state)?);
        let wallet = || Wallet::find_once(&self.change.wallet, &self.wallet);
        statement::send(gateway, &statement::sign_draft(gateway, draft, &wallet, self.output)?)
    }

    fn failure(
        &self,
        Failed(id, why): &Failed,
        number: u32,
        withdrawal: Option<Result<Delivery, Failure>>,
    ) -> Failure {
        let name = self.name;
        let rollback = format!("withdraw it with `{}`", suggest::command(&["service", "rollback", name]));
        let next = match withdrawal {
            Some(Ok(_)) => "it is withdrawn; correct the image or its profile, and deploy again".to_owned(),
            Some(Err(failure)) => format!("it is not withdrawn, as {}; {rollback}", failure.what()),
            None => format!("deploy a corrected image, or {rollback}"),
        };
        Failure::new(
            Exit::Failed,
            printable(&format!("cannot deploy version {number} of {name}: on {id}, {why}"), 1000),
        )
        .next(next)
    }
}
