//! Signs one service's change: its record, and the settings if its placement or home changes. If another revision comes
//! first, the change is signed again on top of it. Only a change of the same service makes it fail.

use std::cell::OnceCell;
use std::ops::Range;
use std::time::Duration;

use orama_config::settings::deployers::Key;
use orama_config::settings::deployments::Version;
use orama_config::settings::extension;
use orama_config::settings::{Document, Scope, declarations};
use orama_policy::Policy;
use orama_protocol::errors::ErrorCode;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::{Body as _, ClusterStatements, OwnerStatement, record_kind};

use super::{deployer, history, invalid};
use crate::clients::gateway::Gateway;
use crate::commands::config;
use crate::commands::config::revision::{self, Sent};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::statement;
use crate::shared::wallet::{Wallet, WalletArgs};
use crate::suggest;
use crate::text::printable;
use crate::wait::Wait;

/// A change is signed this many times at most, if other changes keep coming first.
const TRIES: usize = 100;
/// How long a deployer waits for the owner's signature, and the owner for a move.
const WAIT_LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Submitter<'a> {
    pub gateway: &'a Gateway,
    pub name: &'a str,
    pub wallet: (&'a WalletArgs, &'a OnceCell<Wallet>),
    pub output: &'a Output,
}

pub(super) struct Submitted {
    /// As they were signed, with the changes of other services that came first.
    pub settings: Document,
    pub sent: Sent,
}

impl Submitter<'_> {
    /// Replaces what `from` says of the service with what `to` says, and with the versions that fit the cluster's state at
    /// the time of signing. A deployer changes only those.
    pub fn submit(
        &self,
        [from, to]: [&Document; 2],
        versions: impl Fn(&ClusterStatements) -> Result<Vec<Version>, Failure>,
    ) -> Result<Submitted, Failure> {
        let (mut from, mut to) = (from.clone(), to.clone());
        let mut state = deployer::state(self.gateway, self.name)?;
        let mut sent = Sent::of(&state);
        let mut contention = Contention { tries: 1..TRIES, wait: None };
        loop {
            let current = config::signed(&state)?;
            if !self.is_same_in([&current, &from])? {
                return Err(self.overtaken());
            }
            let mut drafts = match self.gateway.deployer() {
                Some(key) => self.by_deployer(key, &state, &current, &versions(&state)?)?,
                None => {
                    let wanted = to.with_versions(self.name, &versions(&state)?).map_err(invalid)?;
                    to = self.rebased(&state, &current, [&from, &wanted])?;
                    revision::drafts(&state, &to)?
                }
            };
            if drafts.is_empty() {
                sent.add(state.delivery(self.statement_in(&state)?));
                return Ok(Submitted { settings: current, sent });
            }
            let next = drafts.remove(0);
            // A move signs two consecutive revisions of the settings, so ours would cancel it.
            if next.kind == Document::KIND && contention.waits_for_move(&current) {
                state = deployer::state(self.gateway, self.name)?;
                continue;
            }
            let next = self.signed(&state, next)?;
            let expected = with_statement(&state, &next);
            let settings = config::document(&expected)?;
            match statement::send(self.gateway, &next) {
                Ok(delivery) => {
                    sent.add(delivery);
                    state = expected;
                }
                Err(failure) => {
                    let Ok(now) = deployer::state(self.gateway, self.name) else { return Err(failure) };
                    let is_overtaken = self.sequences(&now) != self.sequences(&state);
                    state = now;
                    // If the cluster has our change, the gateway stored it and its reply was lost.
                    let has_arrived =
                        is_overtaken && self.is_same_in([&config::signed(&state)?, &settings])?;
                    match state.latest(&next.kind).filter(|_| has_arrived) {
                        Some(latest) => sent.add(state.delivery(latest)),
                        None if contention.may_repeat(is_overtaken, &failure, self.output) => continue,
                        None => return Err(failure),
                    }
                }
            }
            if drafts.is_empty() {
                return Ok(Submitted { settings, sent });
            }
            from = settings;
        }
    }

    /// Returns whether both say the same of the service, as far as this signer can change it.
    fn is_same_in(&self, [one, other]: [&Document; 2]) -> Result<bool, Failure> {
        match self.gateway.deployer() {
            Some(_) => Ok(history::of(one, self.name)? == history::of(other, self.name)?),
            None => one.has_service_of(other, self.name).map_err(invalid),
        }
    }

    /// Returns the sequence numbers of the two statements that can have the service.
    fn sequences(&self, state: &ClusterStatements) -> [Option<u64>; 2] {
        [&record_kind(self.name), Document::KIND].map(|kind| state.latest(kind).map(|it| it.sequence))
    }

    fn statement_in<'a>(&self, state: &'a ClusterStatements) -> Result<&'a OwnerStatement, Failure> {
        history::statement_of(state, self.name).ok_or_else(|| self.overtaken())
    }

    /// Returns the deployer's signed revision, unless the service has these versions already.
    fn by_deployer(
        &self,
        key: &Key,
        state: &ClusterStatements,
        current: &Document,
        versions: &[Version],
    ) -> Result<Vec<OwnerStatement>, Failure> {
        if history::of(current, self.name)? == versions {
            return Ok(Vec::new());
        }
        Ok(vec![extension::extend(self.statement_in(state)?, self.name, versions, key)])
    }

    /// A deployer's revision is signed already.
    fn signed(&self, state: &ClusterStatements, draft: OwnerStatement) -> Result<OwnerStatement, Failure> {
        if self.gateway.deployer().is_some() {
            return Ok(draft);
        }
        let wallet = || Wallet::find_once(self.wallet.0, self.wallet.1);
        statement::sign_draft(self.gateway, (draft, statement::owner_of(state)?), &wallet, self.output)
    }

    /// Returns `current` with the change of the service, which was prepared on the settings `from`.
    fn rebased(
        &self,
        state: &ClusterStatements,
        current: &Document,
        [from, to]: [&Document; 2],
    ) -> Result<Document, Failure> {
        let mut after = current.with_service_of(to, self.name).map_err(invalid)?;
        // A home's generation is the number of the revision that chose it.
        if let Some(mut home) =
            to.homes().remove(self.name).filter(|home| from.homes().get(self.name) != Some(home))
        {
            home.generation = statement::position(state, Document::KIND)?.0;
            after = after.with_home(self.name, &home);
        }
        // Each label keeps the nodes that `to` gives it, unless a revision since `from` has changed that label's nodes.
        let [now, before, wanted] = [current, from, to].map(|settings| settings.lenient().0.members);
        let members = after.labels().into_iter().map(|label| {
            let source = if now.get(&label) == before.get(&label) { &wanted } else { &now };
            let nodes = source.get(&label).or(wanted.get(&label)).cloned().unwrap_or_default();
            (label, Vec::from_iter(nodes))
        });
        let after = after.clone().with_members(members.collect());
        if current.changes(from).is_empty() {
            return Ok(after);
        }
        let release = config::declarations::release(self.gateway, state)?;
        let [before, own] =
            [from, &after].map(|settings| policy(settings, self.name, &release, &state.cluster));
        if let Some(own) = own.filter(|own| before.as_ref() != Some(own)) {
            check_beside_others(&own, &after, &release, &state.cluster)?;
        }
        Ok(after)
    }

    fn overtaken(&self) -> Failure {
        let name = self.name;
        Failure::new(Exit::Failed, format!("cannot deploy {name}: another command has changed it meanwhile"))
            .next(format!("see `{}`", suggest::command(&["service", "history", name])))
    }
}

/// How long a command has competed with others.
struct Contention {
    tries: Range<usize>,
    wait: Option<Wait>,
}

impl Contention {
    /// Pauses if a service is moving. The wait is bounded, since the move may have been abandoned.
    fn waits_for_move(&mut self, settings: &Document) -> bool {
        let moving = settings.homes().into_iter().find(|(_, home)| home.moving_to.is_some());
        moving.is_some_and(|(name, _)| self.pause(&printable(&format!("waiting for {name} to move"), 100)))
    }

    /// Returns whether a statement that the gateway has refused is to be signed again.
    fn may_repeat(&mut self, is_overtaken: bool, failure: &Failure, output: &Output) -> bool {
        if is_overtaken {
            self.wait = None;
            output.progress("another change came first; signing again");
            return self.tries.next().is_some();
        }
        // The gateway holds deployers back while the owner signs again.
        failure.code == Some(ErrorCode::Conflict) && self.pause("waiting for the owner's change")
    }

    fn pause(&mut self, step: &str) -> bool {
        self.wait.get_or_insert_with(|| Wait::up_to(WAIT_LIMIT).every(PAUSE)).again(step)
    }
}

/// Returns the cluster's state once the gateway has stored the statement.
fn with_statement(state: &ClusterStatements, statement: &OwnerStatement) -> ClusterStatements {
    let mut state = state.clone();
    state.statements.retain(|held| held.kind != statement.kind);
    state.statements.push(statement.clone());
    state
}

/// Returns the profile that these settings give a declared service.
pub(super) fn policy(
    settings: &Document,
    name: &str,
    release: &ReleaseProfile,
    cluster: &str,
) -> Option<Policy> {
    let declared = settings.declarations().ok()?.get(name)?.within(name, release);
    Some(settings.service(&Scope::Cluster, name).resolve(&declared, cluster).ok()?.policy)
}

/// A service that was deployed meanwhile may have taken the profile's user, public name or port.
fn check_beside_others(
    own: &Policy,
    settings: &Document,
    release: &ReleaseProfile,
    cluster: &str,
) -> Result<(), Failure> {
    let names = config::declarations::of(settings)?.into_keys().filter(|name| *name != own.name);
    for other in names.filter_map(|name| policy(settings, &name, release, cluster)) {
        declarations::check_beside(own, &[&other]).map_err(|why| config::declarations::refused(&why))?;
        if let Some(taken) = own.conflict(&other) {
            let why = format!("cannot deploy {}: {} has {taken}", own.name, other.name);
            return Err(config::declarations::refused(&why));
        }
    }
    Ok(())
}
