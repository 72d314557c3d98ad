//! `orama backup restore`: the owner signs the hashes of the parts, this machine decrypts them and streams them to the
//! gateway, and the gateway switches once all are staged.

use std::io::{self, Read};
use std::net::Ipv4Addr;
use std::time::Duration;

use clap::Args;
use orama_backup::age::Identity;
use orama_backup::{Digest, context, pins};
use orama_protocol::backup::{
    CHALLENGE_TERM_CHARS, Dump, Part, REGISTRY_PART, RESTORE_BEGIN_PATH, RESTORE_CANCEL_PATH,
    RESTORE_PART_PATH, RESTORE_PATH, RESTORE_SWITCH_PATH, Restore, RestoreRequest, Restored, SwitchRequest,
    node_part, split_part, unplaced,
};
use orama_protocol::images::IMAGE_FORMAT;
use orama_protocol::statement::OwnerStatement;
use serde_json::json;

use super::read::Meter;
use super::revisions::Former;
use super::source::{ChoiceArgs, Chosen, is_cluster, unreadable};
use super::takeover::{self, Inheritance, Stage};
use super::{declarations, images};
use crate::clients::gateway::{CallError, Gateway};
use crate::commands::node::several;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::backup_client::{follow, refused, status};
use crate::shared::connection::Connection;
use crate::shared::consent::Consent;
use crate::shared::statement;
use crate::shared::wallet::Wallet;
use crate::wait::Wait;
use crate::{suggest, text};

pub const REPLACES_REGISTRY: &str =
    "the gateway will not know nodes that joined after this backup, and keys withdrawn after it work again";
pub const TAKES_OVER: &str = "the credentials, alarm targets and stopped releases of the backup are added";
const ON_HOLD: &str = "on hold until the nodes agree with it";
const DOING: &str = "cannot restore";
/// For the switch of an earlier restore.
const SWITCH_LIMIT: Duration = Duration::from_secs(3600);

#[derive(Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    choice: ChoiceArgs,
    /// Restore only this service, its files of one node (`SERVICE_ADDRESS`), or `registry`; repeatable. A cluster's own registry is restored only if named here.
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Restore every service in the backup.
    #[arg(long, conflicts_with_all = ["only", "onto"])]
    all: bool,
    /// Put the files of the one node that --only names onto the node with this mesh address. It need not run the service yet.
    #[arg(long, value_name = "ADDRESS", requires = "only")]
    onto: Option<Ipv4Addr>,
    /// Only stage and check the backup, which also runs the services' import programs, and then discard it. No data changes.
    #[arg(long)]
    rehearse: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Which side failed while data was staged.
pub(super) enum Stop {
    Backup(io::Error),
    Gateway(CallError),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Backup(error)
    }
}

pub(super) struct Stager<'a> {
    gateway: &'a Gateway,
    challenge: &'a str,
    meter: Meter<'a>,
}

impl Stager<'_> {
    /// `query` selects the part or pin, and `what` names it in errors.
    pub(super) fn send(&mut self, what: &str, query: &str, content: impl Read) -> Result<(), Stop> {
        let mut content = self.meter.watch(content);
        let sent = self
            .gateway
            .upload(&format!("{RESTORE_PART_PATH}?challenge={}&{query}", self.challenge), &mut content);
        content.error.map_or(sent.map_err(Stop::Gateway), |error| Err(context(what)(error).into()))
    }

    /// `name` is the part's name in the owner's statement.
    fn part(&mut self, chosen: &Chosen, identity: &Identity, part: &Part, name: &str) -> Result<(), Stop> {
        let (backup, source, query) = (&chosen.backup, &*chosen.source, format!("part={name}"));
        if part.format != pins::FORMAT {
            return self.send(
                &part.name,
                &query,
                backup.open_part(source, identity, part).map_err(context(&part.name))?,
            );
        }
        let list = chosen.read(identity, part)?;
        self.send(&part.name, &query, &list[..])?;
        backup.for_each_pin(source, identity, &list, |pin, content| {
            let query = format!("{query}&direct={}&cid={}", pin.direct, pin.cid);
            content
                .map_or(Ok(()), |content| self.send(&format!("the content of {}", pin.cid), &query, content))
        })
    }
}

/// A restore whose parts are all staged. No data has changed yet.
pub(super) struct Staged<'a> {
    gateway: &'a Gateway,
    challenge: String,
    output: &'a Output,
}

impl Staged<'_> {
    pub(super) fn switch(self) -> Result<Restored, Failure> {
        let request = SwitchRequest { challenge: self.challenge };
        follow(self.gateway, (RESTORE_SWITCH_PATH, &request), DOING, self.output, |_| Ok(()))
    }

    fn discard(self) -> Result<(), Failure> {
        let cancelled = self.gateway.post(RESTORE_CANCEL_PATH, &json!({}));
        cancelled.map(drop).map_err(refused("cannot remove the staged data"))
    }
}

/// Signs the order, and has `stage` send its parts. A new leader knows nothing of what was staged, so after
/// a change of leader it starts over, once.
pub(super) fn stage_all<'a>(
    gateway: &'a Gateway,
    wallet: &Wallet,
    (backup, from_other_cluster, parts): (&str, bool, Vec<Part>),
    output: &'a Output,
    mut stage: impl FnMut(&mut Stager<'_>, &Part) -> Result<(), Stop>,
) -> Result<Staged<'a>, Failure> {
    let mut order = Restore { backup: backup.into(), from_other_cluster, challenge: String::new(), parts };
    let mut may_restart = true;
    loop {
        let statement = sign(&mut order, gateway, wallet, output)?;
        let begun = begin(gateway, &RestoreRequest { statement });
        let has_begun = begun.is_ok();
        // The next challenge changes only with a new leader or another restore.
        let next_challenge = if has_begun { status(gateway)?.challenge } else { order.challenge.clone() };
        let mut stager = Stager { gateway, challenge: &order.challenge, meter: Meter::new(output, "staged") };
        let stage = |part: &Part| {
            // An import program may build indexes for long after it has read the last byte.
            let step = format!("staging {} ({})", part.name, text::size(part.bytes));
            let mut wait = Wait::up_to(Duration::MAX);
            wait.show(&step);
            wait.during(&step, || stage(&mut stager, part))
        };
        let Err(stop) = begun.map_err(Stop::Gateway).and_then(|_| order.parts.iter().try_for_each(stage))
        else {
            break;
        };
        let now = status(&gateway.for_diagnosis()).ok();
        let is_running = now.as_ref().is_some_and(|now| now.running.as_deref() == Some("restore"));
        // Not if another restore has replaced this one: starting over would undo all writes since that one.
        let term = |challenge: &str| String::from_iter(challenge.chars().take(CHALLENGE_TERM_CHARS));
        let has_new_leader = now.as_ref().is_some_and(|now| term(&now.challenge) != term(&order.challenge));
        let is_replaced = now.is_some_and(|now| now.challenge != next_challenge);
        let is_interrupted = match &stop {
            Stop::Gateway(CallError::Status { status: 409, .. }) => !is_running && has_new_leader,
            Stop::Gateway(error) => error.is_transient() && (has_new_leader || !is_replaced),
            Stop::Backup(_) => false,
        };
        let doing = if has_begun {
            format!("{DOING} {backup}, so the cluster's data is unchanged")
        } else {
            DOING.into()
        };
        let failure = match stop {
            Stop::Backup(error) => unreadable(&doing)(error),
            Stop::Gateway(error) => refused(&doing)(error),
        };
        if is_interrupted && std::mem::take(&mut may_restart) {
            output.warning(&format!("{}; starting over", failure.what()));
            continue;
        }
        // Otherwise the gateway cancels it when it has been idle for some minutes. With none running, this
        // request would clear the alarm of an earlier, interrupted restore.
        if has_begun && is_running && !is_replaced {
            let _best_effort = gateway.post(RESTORE_CANCEL_PATH, &json!({}));
        }
        return Err(failure);
    }
    Ok(Staged { gateway, challenge: order.challenge, output })
}

/// The gateway replaces an interrupted restore that was staging, and answers 503 until one that was switching ends.
fn begin(gateway: &Gateway, request: &RestoreRequest) -> Result<Vec<u8>, CallError> {
    let mut wait = Wait::up_to(SWITCH_LIMIT);
    loop {
        let is_busy =
            status(&gateway.for_diagnosis()).is_ok_and(|now| now.running.as_deref() == Some("restore"));
        wait.set_pause(several::pause(wait.elapsed()));
        match gateway.post(RESTORE_BEGIN_PATH, request) {
            Err(CallError::Status { status: 503, .. })
                if is_busy && wait.again("waiting for an earlier restore to end") => {}
            answer => return answer,
        }
    }
}

/// Puts the leader's challenge into the order. That prevents a replay, so the sequence number does not count.
fn sign(
    order: &mut Restore,
    gateway: &Gateway,
    wallet: &Wallet,
    output: &Output,
) -> Result<OwnerStatement, Failure> {
    let found = status(gateway)?;
    let (owner, cluster) = (crate::shared::backup_client::owner(&found)?, found.statement_cluster);
    order.challenge = found.challenge;
    let draft = orama_config::statement::draft(&cluster, 1, order).map_err(statement::unwritable)?;
    match owner {
        Some(owner) => statement::signed(draft, wallet, &owner, Some(gateway), output),
        None => Ok(draft),
    }
}

/// Restores the dump of `orama cluster backup` into a registry that is in use, and says how it was verified.
pub fn registry(
    gateway: &Gateway,
    wallet: &Wallet,
    dump: &[u8],
    from_other_cluster: bool,
    output: &Output,
) -> Result<String, Failure> {
    if !from_other_cluster && status(gateway)?.owner.is_none() && restore_unsigned(gateway, dump)? {
        return Ok(ON_HOLD.into());
    }
    let order = ("a registry backup", from_other_cluster, vec![registry_part(dump)?]);
    let send = |stager: &mut Stager<'_>, _: &Part| {
        stager.send(REGISTRY_PART, &format!("part={REGISTRY_PART}"), dump)
    };
    let restored = stage_all(gateway, wallet, order, output, send)?.switch()?;
    Ok(text::printable(restored.get(REGISTRY_PART).map_or("", |how| how), 500))
}

fn registry_part(dump: &[u8]) -> Result<Part, Failure> {
    let mut digest = Digest::new(dump);
    io::copy(&mut digest, &mut io::sink()).map_err(unreadable(DOING))?;
    Ok(digest.part(REGISTRY_PART, REGISTRY_PART))
}

impl RestoreArgs {
    fn parts(&self, chosen: &Chosen, from_other_cluster: bool) -> Result<Vec<Part>, Failure> {
        let manifest = &chosen.backup.manifest;
        let names = Vec::from_iter(manifest.parts.iter().map(|part| &*part.name));
        let selects = |only: &str, name: &str| only == name || only == split_part(name).0;
        if let Some(unknown) = self.only.iter().find(|only| !names.iter().any(|name| selects(only, name))) {
            let what =
                format!("{DOING} {}: backup {} has no such part", text::printable(unknown, 64), manifest.id);
            return Err(Failure::new(Exit::NotFound, what).next(format!("choose from {}", names.join(", "))));
        }
        let gaps = chosen.backup.summary().gaps;
        if self.choice.is_latest() && !gaps.is_empty() {
            let what = format!("{DOING} the latest backup, {}: it lacks {}", manifest.id, gaps.join("; "));
            return Err(Failure::new(Exit::Failed, text::printable(&what, 1000))
                .next("name it, or a complete one from `orama backup list`"));
        }
        let wanted = |part: &&Part| match self.only.is_empty() {
            true => from_other_cluster || part.name != REGISTRY_PART && part.format != IMAGE_FORMAT,
            false => self.only.iter().any(|only| selects(only, &part.name)),
        };
        let parts = Vec::from_iter(manifest.parts.iter().filter(wanted).cloned());
        if self.rehearse && !parts.is_empty() && parts.iter().all(|part| part.format == IMAGE_FORMAT) {
            return Err(Failure::new(Exit::Usage, "cannot rehearse the restore of an image")
                .next("use `orama backup verify`"));
        }
        if parts.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                format!("{DOING} {}: it has no data of services", manifest.id),
            )
            .next("add --only registry to replace it"));
        }
        if self.only.is_empty() && !(self.all || self.rehearse || from_other_cluster) {
            let services = Vec::from_iter(parts.iter().map(|part| &*part.name)).join(", ");
            let what = format!("{DOING} {}: no service is named, and it has {services}", manifest.id);
            return Err(Failure::new(Exit::Usage, text::printable(&what, 1000))
                .next("name each with --only, or add --all"));
        }
        Ok(parts)
    }

    /// The parts under the names that say where they go.
    fn targets(
        &self,
        parts: &[Part],
        inheritance: &Inheritance,
        gateway: &Gateway,
    ) -> Result<Vec<Part>, Failure> {
        match (self.onto, parts) {
            (None, _) => Ok(parts.iter().map(|part| inheritance.target(part)).collect()),
            (Some(node), [part]) if split_part(&part.name).1.is_some() => {
                let (service, state) = (split_part(&part.name).0, statement::state(gateway)?);
                let profile =
                    state.nodes.get(&orama_protocol::node_id(node)).and_then(|it| it.profiles.get(service));
                let is_unplaced = profile.is_some_and(|profile| !profile.run);
                let format = if is_unplaced { unplaced(&part.format) } else { part.format.clone() };
                Ok(vec![Part { name: node_part(service, node), format, ..part.clone() }])
            }
            (Some(_), _) => {
                Err(Failure::new(Exit::Usage, format!("{DOING}: --onto takes the files of one node"))
                    .next("name them as `orama backup list` does, such as --only redis_10.0.0.2"))
            }
        }
    }
}

fn consequence(part: &Part, from_other_cluster: bool) -> String {
    match (&*part.name, &*part.format) {
        (REGISTRY_PART, _) => if from_other_cluster { TAKES_OVER } else { REPLACES_REGISTRY }.into(),
        (name, pins::FORMAT) => format!("its pins are added to {name}"),
        (name, _) => format!("all data in {name} is replaced permanently"),
    }
}

/// A registry that has lost its nodes or its owner takes its own dump without a signature. False: it needs one.
fn restore_unsigned(gateway: &Gateway, dump: &[u8]) -> Result<bool, Failure> {
    let Ok(dump) = serde_json::from_slice::<Dump>(dump) else { return Ok(false) };
    match gateway.post(RESTORE_PATH, &dump) {
        Err(CallError::Status { status: 409, .. }) => Ok(false),
        sent => sent.map(|_| true).map_err(refused(DOING)),
    }
}

pub fn run(args: &RestoreArgs, connection: &Connection, output: &Output) -> Result<(), Failure> {
    let gateway = connection.with_key()?;
    let own = status(&gateway)?.cluster_id;
    let chosen = args.choice.choose(connection, Some(&own))?;
    let (summary, named) = (chosen.backup.summary(), args.choice.from_cluster.as_deref());
    // Here the gateway decides whose the backup is, as a damaged registry may have lost the cluster's id.
    let own_registry = args.only == [REGISTRY_PART] && named.is_none();
    let from_other_cluster = summary.cluster_id != own && !own_registry;
    let origin = text::printable(&format!("cluster {} ({})", summary.cluster_id, summary.cluster_name), 200);
    if named.map_or(from_other_cluster, |named| !is_cluster(&summary, named)) {
        return Err(Failure::new(
            Exit::Usage,
            format!("{DOING} {}: it is a backup of another {origin}", summary.id),
        )
        .next(format!(
            "if that is intended, add --from-cluster {}",
            text::printable(&summary.cluster_id, 64)
        )));
    }
    let mut parts = args.parts(&chosen, from_other_cluster)?;
    let images = Vec::from_iter(parts.extract_if(.., |part| part.format == IMAGE_FORMAT));
    let identity = chosen.identity()?;
    let registry = parts.iter().find(|part| from_other_cluster && part.name == REGISTRY_PART);
    let read = |part| takeover::parse(&chosen.read(&identity, part).map_err(unreadable(DOING))?);
    let mut foreign = registry.map(read).transpose()?;
    let inheritance = match foreign.as_ref().filter(|_| args.only.is_empty()) {
        Some(dump) => {
            if let Some(former) = Former::of(dump, &chosen.backup, chosen.wallet.address()?) {
                let consent = (!args.rehearse).then_some(&args.consent);
                let lacking = declarations::restore(&former, consent, (&gateway, &chosen.wallet), output)?;
                parts.retain(|part| lacking.iter().all(|name| name != split_part(&part.name).0));
            }
            Inheritance::of((&chosen, &parts), dump, &gateway, output)?
        }
        None => Inheritance::default(),
    };
    let mut targets = args.targets(&parts, &inheritance, &gateway)?;
    let consequences = targets.iter().map(|part| consequence(part, from_other_cluster));
    let of_images =
        (!images.is_empty()).then(|| "deployed services that lack an image get the backup's".into());
    let consequences = Vec::from_iter(consequences.chain(inheritance.consequences()).chain(of_images));
    if !args.rehearse {
        let is_older = |part: &&Part| chosen.backup.part_time(part) < chosen.backup.manifest.at;
        let older = parts.iter().filter(is_older).map(|part| {
            let at = jiff::Timestamp::from_second(chosen.backup.part_time(part)).unwrap_or_default();
            format!(" ({} as of {at})", part.name)
        });
        let at = summary.at.clone() + &String::from_iter(older);
        args.consent.ask(&format!("restoring {origin} as of {at}: {}", consequences.join("; ")))?;
    }
    summary
        .gaps
        .iter()
        .for_each(|gap| output.warning(&format!("the backup lacks {}", text::printable(gap, 200))));

    let shared = foreign.as_mut().map(takeover::without_first_secret);
    if let Some(dump) = &shared {
        targets.retain(|part| part.name != REGISTRY_PART);
        targets.push(registry_part(dump)?);
    }
    let take_over = |stage| match foreign.as_ref().filter(|_| !args.rehearse) {
        Some(dump) => takeover::take_over((dump, &inheritance), stage, &gateway, &chosen.wallet, output),
        None => Ok(false),
    };
    let dump = (own_registry && !args.rehearse).then(|| chosen.read(&identity, &parts[0]));
    let dump = dump.transpose().map_err(unreadable(DOING))?;
    let mut restored = if parts.is_empty() {
        Restored::new()
    } else if dump.map_or(Ok(false), |dump| restore_unsigned(&gateway, &dump))? {
        Restored::from([(REGISTRY_PART.into(), ON_HOLD.into())])
    } else {
        let stage = |stager: &mut Stager<'_>, target: &Part| {
            if let Some(dump) = shared.as_ref().filter(|_| target.name == REGISTRY_PART) {
                return stager.send(REGISTRY_PART, &format!("part={REGISTRY_PART}"), &dump[..]);
            }
            let stored = parts.iter().find(|part| args.onto.is_some() || inheritance.target(part) == *target);
            stager.part(&chosen, &identity, stored.expect("each target has its part"), &target.name)
        };
        let (has_secrets, names) =
            (take_over(Stage::Before(&parts))?, targets.iter().map(|it| it.name.clone()));
        let (names, order) = (Vec::from_iter(names), (&*summary.id, from_other_cluster, targets));
        let staged =
            stage_all(&gateway, &chosen.wallet, order, output, stage).map_err(
                |failure| match has_secrets {
                    true => failure
                        .and_then("the services that have an import program have got the backup's secrets"),
                    false => failure,
                },
            )?;
        if args.rehearse {
            staged.discard()?;
            let human =
                format!("backup {} can be restored: {}; no data was changed", summary.id, names.join(", "));
            output.answer(&json!({ "status": "rehearsed", "backup": summary.id, "staged": names }), &human);
            return Ok(());
        }
        // From here on, a service whose home is recorded waits until its data has switched.
        let resumes = |failure: Failure| {
            failure.and_then("services may wait for their data until the restore succeeds")
        };
        match take_over(Stage::Staged).map_err(resumes)? {
            true => staged.switch().map_err(resumes)?,
            false => staged.switch()?,
        }
    };
    let only = Vec::from_iter(images.iter().map(|part| format!("--only {}", part.name))).join(" ");
    let resumes = |failure: Failure| {
        failure.and_then(&format!(
            "all else is restored; repeat the command with {only}, or deploy the images again"
        ))
    };
    restored.extend(images::restore((&chosen, &identity), &images, &gateway, output).map_err(resumes)?);
    let mut lines = vec![format!("restored backup {} into {}", summary.id, gateway.cluster())];
    lines.extend(restored.iter().map(|(name, how)| text::printable(&format!("  {name}: {how}"), 500)));
    if from_other_cluster {
        lines.push(format!(
            "this cluster needs a backup key of its own: `{}`",
            suggest::command(&["backup", "init"])
        ));
    }
    output
        .answer(&json!({ "status": "restored", "backup": summary.id, "parts": restored }), &lines.join("\n"));
    Ok(())
}
