//! `orama service move` and `orama service accept`: the two commands that give a service another home.
//!
//! A move copies while the service runs, stops it with one revision of the settings, copies the rest, and names the new
//! home with the next. Both are signed before the stop. A revision that cancels the move takes the second one's number,
//! so the cluster can never store both.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use orama_config::settings::homes::Home;
use orama_config::settings::services::Service;
use orama_config::settings::{Document, Scope};
use orama_policy::{Policy, State};
use orama_protocol::profiles::ProfileChange;
use orama_protocol::service_data::{MOVE_PATH, MoveRequest, OwnData};
use orama_protocol::statement::{Body as _, ClusterStatements, OwnerStatement};
use serde_json::json;

use super::{upload, versions};
use crate::clients::gateway::Gateway;
use crate::commands::config::{self, homes};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::backup_client::follow;
use crate::shared::consent::Consent;
use crate::shared::selection::Node;
use crate::shared::statement;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::suggest;
use crate::text::{self, printable};
use crate::wait::Wait;

/// The first pass takes long, so a second one shortens the stop. Further ones follow while they still send much.
const PASSES: std::ops::RangeInclusive<usize> = 2..=5;
const SMALL_PASS_BYTES: u64 = 32 << 20;
const START_LIMIT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(200);

#[derive(Args)]
pub struct MoveArgs {
    /// The name of the service.
    service: String,
    /// The id, name or mesh address of its new home. Its current home cancels an unfinished move.
    #[arg(long, value_name = "NODE")]
    to: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

#[derive(Args)]
pub struct AcceptArgs {
    /// The name of the service.
    service: String,
    /// The id, name or mesh address of the node whose data it continues with.
    #[arg(long, value_name = "NODE")]
    node: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    wallet: WalletArgs,
}

/// A service, and the node that is to be its home.
struct Change<'a> {
    gateway: &'a Gateway,
    output: &'a Output,
    wallet: (&'a WalletArgs, OnceCell<Wallet>),
    name: &'a str,
    target: String,
    /// The nodes that are leaving.
    leaving: BTreeSet<String>,
    /// The state of the cluster when the command began, or last looked.
    state: ClusterStatements,
    policies: Vec<Policy>,
    data: OwnData,
}

pub fn accept(args: &AcceptArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let change = Change::open(gateway, (&args.service, &args.node), &args.wallet, output)?;
    let Change { name, target, data, .. } = &change;
    let has = homes::status(gateway, target)?.own_data.and_then(|mut all| all.remove(*name)?.bytes);
    let mut loss = match has.filter(|bytes| *bytes > 0) {
        Some(bytes) => format!("{name} continues with the {} that {target} has", text::size(bytes)),
        None => format!("{name} continues with whatever {target} has, which may be nothing"),
    };
    loss += ", and loses all writes that this copy lacks";
    if let Some(home) = data.home.as_ref().filter(|home| *home != target && !data.is_home_gone) {
        loss += &format!("; its data on {home} is no longer used");
    }
    args.consent.ask(&printable(&loss, 500))?;
    let mut home = homes::record(gateway, target, change.next_sequence()?)?;
    home.accept_loss = true;
    change.submit(&change.placed(&[target])?.with_home(name, &home))?;
    change.await_start(home.generation)?;
    let json = json!({ "status": "accepted", "service": name, "node_id": target });
    output.answer(&json, &format!("{name} runs on {target}"));
    Ok(())
}

pub fn move_to(args: &MoveArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let mut change = Change::open(gateway, (&args.service, &args.to), &args.wallet, output)?;
    let (name, target, source) = (change.name, change.target.clone(), change.source()?);
    let mut stop = None;
    if source == target {
        change.stay(args.consent)?;
    } else {
        change.check_stays(&source)?;
        change.check_releases(&source)?;
        change.check_version(&source)?;
        let erased =
            if change.leaving.contains(&source) { ", which then erases its copy and leaves" } else { "" };
        args.consent.ask(&format!(
            "{name} stops briefly, and then runs only on {target}, with its data from {source}{erased}"
        ))?;
        let request = MoveRequest::new(name.into(), source, target.clone());
        // A worker may fetch the image only once the stop has assigned it the service.
        if !homes::is_worker(&change.state, &target) {
            change.await_image()?;
        }
        // An earlier run may have stopped the service already.
        if change.current_record(&request.from)?.moving_to.as_ref() != Some(&target) {
            change.copy_while_running(&request)?;
        }
        change.state = statement::state_with_secrets(gateway)?;
        // A version may have been deployed during the copy.
        change.check_version(&request.from)?;
        stop = Some(change.switch(&request)?);
    }
    let mut lines = vec![format!("{name} runs on {target}")];
    lines.extend(stop.map(|stop| format!("it was stopped for {:.1} s", stop.as_secs_f64())));
    let home = config::document(&statement::state(gateway)?)?.homes().remove(name);
    let former = home.as_ref().and_then(|home| Some((home.moved_from.clone()?, home.former_copy())));
    if let Some((node, copy)) =
        former.as_ref().filter(|(node, _)| stop.is_some() && !change.leaving.contains(node))
    {
        let delete = suggest::command(&["service", "set-aside", name, "--node", node, "--delete", copy]);
        lines.push(format!("{node} keeps its old copy; when you have checked the data, run `{delete}`"));
    }
    let (from, copy) = former.unzip();
    let json = json!({
        "status": "moved", "service": name, "node_id": target, "from": from, "copy": copy,
        "stopped_seconds": stop.map(|stop| stop.as_secs_f64()),
    });
    output.answer(&json, &text::printable_lines(&lines.join("\n")));
    Ok(())
}

impl<'a> Change<'a> {
    fn open(
        gateway: &'a Gateway,
        (name, node): (&'a str, &str),
        wallet: &'a WalletArgs,
        output: &'a Output,
    ) -> Result<Self, Failure> {
        let report = config::nodes(gateway)?;
        let target = Node::named(node).find(&report)?.node_id.clone();
        let state = statement::state_with_secrets(gateway)?;
        let doing = format!("cannot make {target} the home of {}", printable(name, 64));
        let Some(node) = state.nodes.get(&target) else {
            let what = format!("{doing}: that node is locked or unreachable");
            return Err(Failure::new(Exit::Unreachable, what).next("bring it back, then try again"));
        };
        let data = homes::survey(gateway, &state).remove(name).filter(|_| node.profiles.contains_key(name));
        let data = data.ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("{doing}: it has no such service with data of its own"))
                .next("see `orama service status`; place other services with `orama service enable SERVICE`")
        })?;
        let (policies, wallet) = (homes::policies(gateway, &state, output), (wallet, OnceCell::new()));
        Ok(Self {
            gateway,
            output,
            wallet,
            name,
            target,
            leaving: homes::leaving(&report),
            state,
            policies,
            data,
        })
    }

    fn is_per_node(&self) -> bool {
        self.policies.iter().any(|policy| policy.name == self.name && policy.state() == State::PerNode)
    }

    /// Returns the node that has the data.
    fn source(&self) -> Result<String, Failure> {
        let (name, doing) = (self.name, format!("cannot move {}", self.name));
        let accept = suggest::command(&["service", "accept", name, "--node", &self.target]);
        let restore = format!("restore a backup onto {} if you have one, then run `{accept}`", self.target);
        let recorded = config::signed(&self.state)?.homes().remove(name).map(|home| home.node);
        let (exit, why, next) = match recorded.or(self.data.home.clone()).map(|home| printable(&home, 64)) {
            _ if self.is_per_node() => {
                (Exit::Usage, "each node has data of its own".into(), "use a backup with --onto".into())
            }
            None => {
                let enable = suggest::command(&["service", "enable", name, "--node", &self.target]);
                (
                    Exit::Failed,
                    "no node is known to have its data".into(),
                    format!("if it never ran, run `{enable}`"),
                )
            }
            Some(home) if self.data.is_home_gone => {
                (Exit::Failed, format!("its home, {home}, is gone"), restore)
            }
            Some(home) if !self.state.nodes.contains_key(&home) => {
                let next = "bring it back and try again; if it is dead, use `orama node replace NODE --node-ip ADDRESS`";
                (Exit::Unreachable, format!("its home, {home}, is locked or unreachable"), next.into())
            }
            Some(home) => return Ok(home),
        };
        Err(Failure::new(exit, format!("{doing}: {why}")).next(next))
    }

    /// Another release's program may not read the data.
    fn check_releases(&self, source: &str) -> Result<(), Failure> {
        let version = |id: &str| Some(&self.state.nodes.get(id)?.release.as_ref()?.version);
        if version(source) == version(&self.target) {
            return Ok(());
        }
        let what = format!("cannot move {}: {source} and {} run different releases", self.name, self.target);
        // The update waits for a home whose service is stopped.
        let cancel = self.cancel_step(source)?;
        Err(Failure::new(Exit::Failed, what).next(format!("{cancel}finish the update, then try again")))
    }

    /// The gateway would refuse the settings too, but only after the data has been copied.
    fn check_stays(&self, source: &str) -> Result<(), Failure> {
        if !self.leaving.contains(&self.target) {
            return Ok(());
        }
        let what = format!("cannot move {}: {} is leaving", self.name, self.target);
        Err(Failure::new(Exit::Failed, what)
            .next(format!("{}choose another node", self.cancel_step(source)?)))
    }

    /// Returns the first part of a next step, which is empty unless a move has stopped the service.
    fn cancel_step(&self, source: &str) -> Result<String, Failure> {
        let home = config::signed(&self.state)?.homes().remove(self.name);
        Ok(home.and_then(|home| home.moving_to).map_or(String::new(), |_| {
            let command = suggest::command(&["service", "move", self.name, "--to", source]);
            format!("cancel the interrupted move with `{command}`, ")
        }))
    }

    /// The target takes the last version of a deployed service without a trial.
    fn check_version(&self, source: &str) -> Result<(), Failure> {
        let (name, in_use) =
            (self.name, self.state.nodes.get(source).and_then(|it| it.profiles.get(self.name)));
        let has_failed = in_use.is_some_and(|it| {
            it.is_behind || matches!(it.change, ProfileChange::Reverted | ProfileChange::Trying)
        });
        if !has_failed || versions::of(&config::signed(&self.state)?, name)?.is_empty() {
            return Ok(());
        }
        let rollback = suggest::command(&["service", "rollback", name]);
        Err(Failure::new(
            Exit::Failed,
            format!("cannot move {name}: its last change has not passed its trial on {source}"),
        )
        .next(format!("if it has failed, deploy a corrected image or run `{rollback}`; then try again")))
    }

    /// Waits until the target has the image of a deployed service.
    fn await_image(&self) -> Result<(), Failure> {
        let last = versions::of(&config::signed(&self.state)?, self.name)?.pop();
        last.map_or(Ok(()), |it| {
            upload::fetch_on(self.gateway, &self.target, (self.name, it.image), self.output)
        })
    }

    /// A record has its own sequence, so a version can arrive while the move is signed. The gateway takes none after the stop.
    fn check_same_versions(&self) -> Result<(), Failure> {
        let [before, now] = [&self.state, &statement::state(self.gateway)?].map(config::document);
        if versions::of(&before?, self.name)? == versions::of(&now?, self.name)? {
            return Ok(());
        }
        Err(Failure::new(Exit::Failed, format!("cannot move {}: it has just been deployed", self.name))
            .next("run the command again"))
    }

    fn next_sequence(&self) -> Result<u64, Failure> {
        Ok(statement::position(&self.state, Document::KIND)?.0)
    }

    /// Returns the owner's record, or one that says where the data has been from the start.
    fn current_record(&self, source: &str) -> Result<Home, Failure> {
        let recorded = config::signed(&self.state)?.homes().remove(self.name);
        recorded.map_or_else(|| homes::record(self.gateway, source, 0), Ok)
    }

    /// Returns the settings that place the service on these nodes. The target also gets the home's own revision of the
    /// profile, and the services without data that came after this one there.
    fn placed(&self, nodes: &[&str]) -> Result<Document, Failure> {
        let (mut document, name, target) = (config::signed(&self.state)?, self.name, &self.target);
        if self.is_per_node() || homes::is_pinned(name, &self.policies) {
            return homes::set_run(document, &Scope::Node(target.clone()), name, true);
        }
        if let Some(home) = self.data.home.as_ref().filter(|home| *home != target) {
            let (settings, to) = (document.lenient().0, Scope::Node(target.clone()));
            let (theirs, own) =
                (document.service(&Scope::Node(home.clone()), name), document.service(&to, name));
            if own.profile.is_none() && own.mode.is_none() {
                let revised = document.with_service(&to, name, &Service { run: own.run, ..theirs });
                document = revised.map_err(super::invalid)?;
            }
            let runs = |id: &str, policy: &Policy| homes::runs(&settings, &self.state, id, &policy.name);
            let follows =
                |it: &&Policy| it.state() == State::Stateless && it.after.iter().any(|it| it == name);
            for policy in
                self.policies.iter().filter(follows).filter(|it| runs(home, it) && !runs(target, it))
            {
                document = homes::set_run(document, &to, &policy.name, true)?;
            }
        }
        homes::placed_on(document, name, nodes, &self.state)
    }

    fn sign(&self, state: &ClusterStatements, draft: OwnerStatement) -> Result<OwnerStatement, Failure> {
        let (owner, (args, opened)) = (statement::owner_of(state)?, &self.wallet);
        statement::sign_draft(self.gateway, (draft, owner), &|| Wallet::find_once(args, opened), self.output)
    }

    fn submit(&self, document: &Document) -> Result<(), Failure> {
        statement::send(self.gateway, &self.sign(&self.state, config::draft(&self.state, document)?)?)
            .map(drop)
    }

    /// Cancels an unfinished move, and turns the service off on all other nodes.
    fn stay(&self, consent: Consent) -> Result<(), Failure> {
        let (name, mut home) = (self.name, self.current_record(&self.target)?);
        let abandoned = home.moving_to.take();
        let after = self.placed(&[&self.target])?.with_home(name, &home);
        if !config::signed(&self.state)?.changes(&after).is_empty() {
            consent.ask(&format!("{name} runs only on {}; other nodes keep their copies", self.target))?;
            self.submit(&after)?;
        }
        abandoned
            .into_iter()
            .for_each(|other| self.discard(&MoveRequest::new(name.into(), home.node.clone(), other)));
        self.await_start(home.generation)
    }

    fn pass(&self, request: &MoveRequest) -> Result<u64, Failure> {
        follow(self.gateway, (MOVE_PATH, request), &format!("cannot move {}", self.name), self.output, |_| {
            Ok(())
        })
    }

    /// A node deletes it after a day if this fails.
    fn discard(&self, request: &MoveRequest) {
        let mut request = request.clone();
        (request.discard, request.frozen_by) = (true, None);
        let _best_effort = self.pass(&request);
    }

    fn copy_while_running(&self, request: &MoveRequest) -> Result<(), Failure> {
        for number in 1..=*PASSES.end() {
            self.output.progress(&format!(
                "copying the data from {} to {}, pass {number}",
                request.from, request.to
            ));
            let sent = self.pass(request).inspect_err(|failure| {
                // What has been copied stays for the next run, unless it fills the target.
                if failure.what().contains("too full") || failure.what().contains("No space left") {
                    self.discard(request);
                }
            })?;
            if PASSES.contains(&number) && sent < SMALL_PASS_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Stops the service, copies the rest, and starts it on the target. Returns how long it was stopped.
    fn switch(&self, request: &MoveRequest) -> Result<Duration, Failure> {
        let (name, source, target) = (self.name, &request.from, &self.target);
        let (mut frozen, sequence) = (self.current_record(source)?, self.next_sequence()?);
        if frozen.node != *source {
            let what = format!("cannot move {name}: another command has changed its home");
            return Err(Failure::new(Exit::Failed, what).next("run the command again"));
        }
        frozen.moving_to = Some(target.clone());
        let mut moved = homes::record(self.gateway, target, sequence + 1)?;
        moved.moved_from = Some(source.clone());
        // A worker fetches the service's secrets once it is assigned, so the first revision assigns it already.
        let is_worker = homes::is_worker(&self.state, target);
        let nodes = Vec::from_iter([source.as_str()].into_iter().chain(is_worker.then_some(target.as_str())));
        let freeze = config::draft(&self.state, &self.placed(&nodes)?.with_home(name, &frozen))?;
        let commit = self.placed(&[target])?.with_home(name, &moved);
        let commit = commit.draft(&self.state.cluster, moved.generation, &statement::random()?);
        let (freeze, commit) = (self.sign(&self.state, freeze)?, commit.map_err(statement::unwritable)?);
        let (commit, mut last) = (self.sign(&self.state, commit)?, request.clone());
        last.frozen_by = Some(sequence);

        self.output.progress(&format!("stopping {name} on {source}, and copying its last changes"));
        let began = Instant::now();
        let switched = statement::send(self.gateway, &freeze)
            .and_then(|_| self.check_same_versions())
            .and_then(|()| self.pass(&last))
            .and_then(|_| self.await_image())
            .and_then(|()| statement::send(self.gateway, &commit));
        if let Err(failure) = switched {
            self.give_up(&frozen, &moved, failure)?;
        }
        self.await_start(moved.generation).map(|()| began.elapsed())
    }

    /// Starts the service at its old home again. It succeeds only if the move has been stored after all.
    fn give_up(&self, frozen: &Home, moved: &Home, failure: Failure) -> Result<(), Failure> {
        let undo = || {
            let state = statement::state_with_secrets(self.gateway)?;
            let now = config::signed(&state)?;
            match now.homes().remove(self.name) {
                Some(home) if home == *moved => return Ok(true),
                Some(home) if home == *frozen => {}
                _ => return Ok(false),
            }
            let mut home = frozen.clone();
            home.moving_to = None;
            let after = match homes::is_pinned(self.name, &self.policies) {
                true => now,
                false => homes::placed_on(now, self.name, &[&home.node], &state)?,
            };
            let draft = config::draft(&state, &after.with_home(self.name, &home))?;
            statement::send(self.gateway, &self.sign(&state, draft)?).map(|_| false)
        };
        match undo() {
            Ok(true) => Ok(()),
            Ok(false) => Err(failure.and_then(&format!("the data stays on {}", frozen.node))),
            Err::<_, Failure>(_) => Err(failure.and_then(&format!(
                "{} may be stopped until you run the command again, or `{}`",
                self.name,
                suggest::command(&["service", "move", self.name, "--to", &frozen.node])
            ))),
        }
    }

    fn await_start(&self, generation: u64) -> Result<(), Failure> {
        let (name, target, mut wait) = (self.name, &self.target, Wait::up_to(START_LIMIT).every(POLL));
        homes::await_record(self.gateway, (name, target), generation)?;
        loop {
            let status = homes::status(self.gateway, target).ok();
            let service = status.as_ref().and_then(|status| status.services.get(name));
            if service.is_some_and(|service| service.healthy) {
                return Ok(());
            }
            let alarms = status.iter().flat_map(|status| &status.named_alarms);
            let is_final = |alarm: &str| alarm.strip_prefix("failed-") == Some(name);
            if alarms.map(|alarm| &*alarm.name).any(is_final)
                || !wait.again(&format!("waiting for {name} on {target}"))
            {
                let why = service.map_or("the node does not answer", |service| &service.reason);
                let what = printable(
                    &format!("{target} is the home of {name}, but it is not healthy there: {why}"),
                    1000,
                );
                return Err(Failure::new(Exit::Unfinished, what).next("see `orama status`"));
            }
        }
    }
}
