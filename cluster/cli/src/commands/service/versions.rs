//! The versions of a deployed service: their history, and the rollout of a new or an earlier one. A version is a change of
//! its record, and the nodes try it one at a time like a revised profile. One that fails is withdrawn.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use orama_config::settings::Document;
use orama_config::settings::deployments::Version;
use orama_config::settings::extension::Parts;
use orama_container::{Files, Hash};
use orama_policy::State;
use orama_protocol::agent::ServiceState;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::statement::{ClusterStatements, OwnerStatement};
use orama_protocol::tasks::{AWAITS_TASK, TaskRun};
use serde_json::json;

pub(super) use super::history::of;
use super::history::{History, Wanted, statement_of};
use super::submit::{self, Submitted, Submitter};
use super::{deployer, invalid, upload};
use crate::clients::gateway::Gateway;
use crate::commands::config::revision::Sent;
use crate::commands::config::services::holders;
use crate::commands::config::{self, ChangeArgs, Proposal, declarations, homes, progress};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::consent::Consent;
use crate::shared::wallet::Wallet;
use crate::shared::{statement, task_runs};
use crate::suggest;
use crate::text::{self, printable, printable_lines};
use crate::wait::Wait;

/// How long the command waits for the previous version to be healthy again.
const RETURN_LIMIT: Duration = Duration::from_secs(60);
const LOG_LINES: usize = 30;
/// A first version has no trial, and must stay up for this long instead.
const FIRST_SECONDS: u64 = 2;

#[derive(Args)]
pub struct RollbackArgs {
    /// The name of the service.
    service: String,
    /// The version's number, as `history` lists it [default: the last one with another image, unless the current one is a rollback].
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

/// The node on which a version has failed, and why.
struct Failed(String, String);

fn history<'a>(
    state: &'a ClusterStatements,
    settings: &Document,
    name: &str,
) -> Result<History<'a>, Failure> {
    let base = statement_of(state, name).and_then(|latest| Document::of(&Parts::of(latest).base).ok());
    let signed = of(&base.unwrap_or_default(), name)?;
    Ok(History {
        versions: of(settings, name)?,
        reports: holders(state, name).into_iter().map(|(_, report)| report).collect(),
        signed_number: signed.last().map_or(0, |last| last.number),
    })
}

fn not_deployed(name: &str) -> Failure {
    Failure::new(Exit::NotFound, printable(&format!("no version of {name} is deployed"), 200))
        .next(format!("run `{}`", suggest::command(&["deploy", "IMAGE", "--name", name])))
}

pub fn list(gateway: &Gateway, name: &str, output: &Output) -> Result<(), Failure> {
    let versions = of(&config::document(&statement::state(gateway)?)?, name)?;
    if versions.is_empty() {
        return Err(not_deployed(name));
    }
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
    let name = &args.service;
    let gateway = gateway.only_for(Some(name));
    let state = deployer::state(&gateway, name)?;
    let current = config::signed(&state)?;
    let history = history(&state, &current, name)?;
    let last = history.versions.last().ok_or_else(|| not_deployed(name))?;
    let target = history.rollback_target(args.to).cloned().ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("cannot roll {name} back: the nodes keep no such version")).next(
            format!("see `{}`, or deploy that image again", suggest::command(&["service", "history", name])),
        )
    })?;
    let Version { number, image, label, .. } = &target;
    if args.to.is_none() && target == *last {
        output.progress(&format!("version {number} is a rollback already; to go further back, use --to"));
    } else if !args.change.dry_run {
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
        let before = config::signed(state)?;
        self.check_not_moving(&before)?;
        let time = jiff::Timestamp::now().as_second();
        let wanted = Wanted { image, label, is_rollback: files.is_none(), time };
        // The last version may go live during the upload, so this is decided again before signing.
        let versions_in = |state: &ClusterStatements| history(state, &before, name).map(|it| it.with(wanted));
        let planned = versions_in(state)?;
        if gateway.deployer().is_none() {
            after =
                self.confirmed(&before, after.with_versions(name, &planned).map_err(invalid)?, consent)?;
        }
        let answer = |status: &str, number: u32, sent_bytes: u64, nodes: &[String], human: String| {
            let json = json!({
                "status": status, "service": name, "version": number, "image": image, "sent_bytes": sent_bytes, "nodes": nodes,
            });
            output.answer(&json, &printable(&human, 1000));
        };
        if self.change.dry_run {
            let number = planned.last().map_or(0, |last| last.number);
            answer(
                "checked",
                number,
                0,
                &[],
                format!("this would be version {number} of {name}; nothing was sent"),
            );
            return Ok(());
        }
        let sent_bytes = upload::spread((gateway, state), (name, image), files, output)?;
        let Submitted { settings: signed, sent } = self.submitter().submit([&before, &after], versions_in)?;
        let mut fallback = of(&signed, name)?;
        let number = fallback.last().map_or(0, |last| last.number);
        let has_new_version = fallback != of(&before, name)?;
        if has_new_version {
            fallback.pop();
        }
        if self.change.no_wait {
            let started = format!("the nodes are rolling out version {number} of {name}");
            answer("started", number, sent_bytes, &[], started);
            return Ok(());
        }
        let nodes = match self.follow(&sent, (image, number), fallback.is_empty())? {
            Ok(nodes) => nodes,
            Err(failed) => {
                self.show_output(&failed.0);
                let is_new = has_new_version || !before.changes(&after).is_empty();
                let withdrawal = is_new.then(|| self.withdraw(&fallback, [&before, &signed], &failed.0));
                return Err(self.failure(&failed, number, withdrawal));
            }
        };
        for (id, _) in sent.delivery.nodes.iter().filter(|(_, node)| !node.has) {
            let absent = format!("{id} does not answer, and gets this version when it returns");
            output.warning(&printable(&absent, 200));
        }
        if nodes.is_empty() {
            let what = format!("version {number} of {name} is deployed, but no node that answers runs it");
            return Err(Failure::new(Exit::Unfinished, what)
                .next(format!("see `{}`", suggest::command(&["service", "status", name]))));
        }
        let running = format!("version {number} of {name} runs on {}", nodes.join(", "));
        answer("deployed", number, sent_bytes, &nodes, running);
        Ok(())
    }

    fn submitter(&self) -> Submitter<'_> {
        let Self { gateway, name, change, wallet, output, .. } = self;
        Submitter { gateway, name, wallet: (&change.wallet, wallet), output }
    }

    /// The new home would start the version without a trial.
    fn check_not_moving(&self, settings: &Document) -> Result<(), Failure> {
        let name = self.name;
        let Some(target) = settings.homes().remove(name).and_then(|home| home.moving_to) else {
            return Ok(());
        };
        let finish = suggest::command(&["service", "move", name, "--to", &target]);
        Err(Failure::new(
            Exit::Failed,
            printable(&format!("cannot deploy {name}: it is moving to {target}"), 200),
        )
        .next(printable(&format!("finish the move with `{finish}`, or cancel it, and deploy again"), 300)))
    }

    /// Shows the owner what `after` changes, and returns it as it is to be signed.
    fn confirmed(
        &self,
        before: &Document,
        mut after: Document,
        consent: Consent,
    ) -> Result<Document, Failure> {
        let Self { gateway, state, name, output, .. } = self;
        // Anyone who may label nodes could otherwise have a new credential sent to a worker of their choice.
        let keeps_members = !of(before, name)?.is_empty() && before.credentials() != after.credentials();
        if !keeps_members {
            let members = config::members(&after, gateway)?;
            for (label, _) in members.iter().filter(|(_, nodes)| nodes.is_empty()) {
                output.warning(&format!("no node has the label {label}; label some, then apply again"));
            }
            after = after.with_members(members);
        }
        let proposal = Proposal::exact(gateway.clone(), state.clone(), after.clone(), output)?;
        proposal.confirm(if self.change.dry_run { Consent::GIVEN } else { consent }, output)?;
        Ok(after)
    }

    /// Waits until the service is healthy with this image wherever it runs, and returns those nodes. Other services may be
    /// deployed meanwhile.
    fn follow(
        &self,
        sent: &Sent,
        (image, number): (Hash, u32),
        is_first: bool,
    ) -> Result<Result<Vec<String>, Failed>, Failure> {
        let reached = sent.delivery.nodes.iter().filter(|(_, node)| node.has);
        // With the last line about each.
        let mut open = BTreeMap::from_iter(reached.map(|(id, _)| (id.clone(), String::new())));
        let (mut running, mut failed) = (Vec::new(), Vec::new());
        let mut followed = Vec::new();
        let mut looked_at = None;
        progress::wait_while_kept(
            &self.gateway.only_for(Some(self.name)),
            sent.delivery.sequence,
            |_| true,
            |state| {
                // The versions are read again only after a new revision of their statement.
                let held = statement_of(state, self.name);
                let revision = held.map(|it| (it.kind.clone(), it.sequence));
                if std::mem::replace(&mut looked_at, revision.clone()) != revision {
                    self.check_is_last(held, image)?;
                }
                let awaits =
                    |it: &ProfileInUse| it.detail.as_ref().is_some_and(|it| it.starts_with(AWAITS_TASK));
                if state.nodes.values().filter_map(|node| node.profiles.get(self.name)).any(awaits) {
                    self.follow_task(number, &mut followed)?;
                }
                open.retain(|id, said| {
                    let Some(node) = state.nodes.get(id) else { return state.silent.contains_key(id) };
                    let in_use = node.profiles.get(self.name).filter(|it| sent.is_seen(self.name, it));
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
            },
        )?;
        running.sort();
        // A node that was stopped only points at the one that reverted.
        Ok(failed
            .into_iter()
            .min_by_key(|(is_stopped, _)| *is_stopped)
            .map_or(Ok(running), |(_, it)| Err(it)))
    }

    fn check_is_last(&self, held: Option<&OwnerStatement>, image: Hash) -> Result<(), Failure> {
        let settings = held.and_then(|it| Document::of(it).ok()).unwrap_or_default();
        if of(&settings, self.name)?.last().is_some_and(|last| last.image == image) {
            return Ok(());
        }
        let what = format!("the version is stored, but another command has changed {} since", self.name);
        Err(Failure::new(Exit::Unfinished, what)
            .next(format!("see `{}`", suggest::command(&["service", "history", self.name]))))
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

    /// Undoes the change from `before` to `after`, which has failed on that node, and waits for the previous version there.
    fn withdraw(
        &self,
        fallback: &[Version],
        [before, after]: [&Document; 2],
        id: &str,
    ) -> Result<(), Failure> {
        let withdrawn = match self.gateway.deployer() {
            Some(_) => after.clone(),
            None => self.withdrawn(fallback, [before, after])?,
        };
        let Submitted { sent, .. } =
            self.submitter().submit([after, &withdrawn], |_| Ok(fallback.to_vec()))?;
        let is_back = || {
            let state = statement::state(&self.gateway).ok()?;
            let in_use = state.nodes.get(id)?.profiles.get(self.name)?;
            let is_current = sent.is_seen(self.name, in_use) && in_use.change == ProfileChange::Done;
            if !is_current || fallback.is_empty() || !in_use.run {
                return Some(is_current);
            }
            Some(homes::status(&self.gateway, id).ok()?.services.get(self.name)?.healthy)
        };
        let mut wait = Wait::up_to(RETURN_LIMIT);
        while is_back() != Some(true) {
            if !wait.again(&printable(&format!("{id}: returning to the previous state"), 200)) {
                let late = format!("{} has not recovered on {id} yet; see `orama status`", self.name);
                self.output.warning(&printable(&late, 200));
                break;
            }
        }
        Ok(())
    }

    /// Returns `after` without the change that has failed. A first profile stays declared, as its service may have
    /// data already, but is turned off as after a removal.
    fn withdrawn(&self, fallback: &[Version], [before, after]: [&Document; 2]) -> Result<Document, Failure> {
        let Self { gateway, state, name, .. } = self;
        let source = if declarations::of(before)?.contains_key(*name) { before } else { after };
        let settings = after.with_service_of(source, name).map_err(invalid)?;
        let settings = settings.with_versions(name, fallback).map_err(invalid)?;
        if !fallback.is_empty() {
            return Ok(settings);
        }
        // Only its placement records which nodes have the data of a service that keeps some on each.
        let policy = submit::policy(&settings, name, &declarations::release(gateway, state)?, &state.cluster);
        if policy.is_none_or(|policy| policy.state() == State::PerNode) {
            return Ok(settings);
        }
        settings.with_service_off(name).map_err(invalid)
    }

    fn failure(
        &self,
        Failed(id, why): &Failed,
        number: u32,
        withdrawal: Option<Result<(), Failure>>,
    ) -> Failure {
        let name = self.name;
        let rollback = format!("withdraw it with `{}`", suggest::command(&["service", "rollback", name]));
        let next = match withdrawal {
            Some(Ok(())) => "it is withdrawn; correct the image or its profile, and deploy again".to_owned(),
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
