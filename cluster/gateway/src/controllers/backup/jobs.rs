//! Runs backups and restores, one at a time, and the loop that schedules backups, raises their alarms and cleans up
//! after a restore that did not finish.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind, Read, Result};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use orama_backup::context;
use orama_backup::frames::Frame;
use orama_backup::pins::Pin;
use orama_protocol::alarms::AlarmName;
use orama_protocol::backup::{
    BackupList, BackupStatus, CHALLENGE_TERM_CHARS, CreateRequest, REGISTRY_PART, Restore, split_format,
};
use orama_runtime::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::Receiver;

use super::Backups;
use super::Tables;
use super::job::{Cancel, Job, on_thread};
use super::recovery;
use super::restore::{self, Session};
use super::schedule::{History, Plan};
use super::services::Services;
use super::target::{self, Cause, Key};
use crate::clients::agents::Agents;
use crate::clients::sql::{SqlError, default_if_damaged};
use crate::clock::{now, rfc3339};
use crate::config::Config;
use crate::controllers::named_alarms::NamedAlarms;
use crate::registry::{Blocking as _, Registry};

const ROUND_EVERY: Duration = Duration::from_secs(20);
/// A restore whose CLI sends nothing for this long is cancelled. With retries, one read from a bucket may take 15 minutes.
pub const IDLE_LIMIT: Duration = Duration::from_secs(16 * 60);
/// For a cancelled job to notice.
const CANCEL_LIMIT: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(50);
const RESTORE_RECORD: &str = "restore";
const CLEAN_UP: &str = "clean-up";

/// What the next leader must know of a restore.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Unfinished {
    /// Services may hold staged data.
    staged: bool,
    /// The parts that may be staged on nodes that do not run their service.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    unplaced: BTreeSet<String>,
    /// The backup whose switch began.
    switching: Option<String>,
}

type Running = Arc<Mutex<Option<(&'static str, Cancel)>>>;

/// The right to run the one job.
struct Slot(Running, Cancel);

impl Drop for Slot {
    fn drop(&mut self) {
        *lock(&self.0) = None;
    }
}

struct Restoring {
    challenge: String,
    backup: String,
    /// Locked while a part is staged; with the time when the last one ended.
    session: Mutex<(Session, Instant)>,
    slot: Slot,
}

pub struct BackupJobs {
    registry: Arc<Registry<Tables>>,
    config: Arc<Config>,
    backups: Arc<Backups>,
    alarms: Arc<NamedAlarms>,
    running: Running,
    /// Until its switch begins.
    restoring: Mutex<Option<Arc<Restoring>>>,
    challenge: Mutex<Option<String>>,
    /// The start of every challenge of this leader.
    term: OnceLock<String>,
}

fn conflict(why: impl Into<String>) -> Error {
    Error::new(ErrorKind::ResourceBusy, why.into())
}

/// Cancels the running job when the leader's loop is dropped.
struct Leading(Arc<BackupJobs>);

impl Drop for Leading {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl BackupJobs {
    pub fn new(
        registry: Arc<Registry<Tables>>,
        config: Arc<Config>,
        backups: Arc<Backups>,
        alarms: Arc<NamedAlarms>,
    ) -> Self {
        let (running, restoring, challenge, term) = Default::default();
        Self { registry, config, backups, alarms, running, restoring, challenge, term }
    }

    fn take_slot(&self, what: &'static str) -> Result<Slot> {
        let mut running = lock(&self.running);
        if let Some((other, _)) = &*running {
            return Err(conflict(format!("a {other} is running; wait for it, or run `orama backup cancel`")));
        }
        let cancel = Cancel::default();
        *running = Some((what, cancel.clone()));
        Ok(Slot(self.running.clone(), cancel))
    }

    /// Waits for a job that is cancelled, and for a clean-up, which is short and which no operator asked for.
    async fn await_slot(&self, what: &'static str) -> Result<Slot> {
        let began = orama_runtime::now();
        let ends_soon = |(what, cancel): &(&str, Cancel)| *what == CLEAN_UP || cancel.load(Ordering::Relaxed);
        while lock(&self.running).as_ref().is_some_and(ends_soon)
            && orama_runtime::elapsed(began) < CANCEL_LIMIT
        {
            tokio::time::sleep(POLL_EVERY).await;
        }
        self.take_slot(what)
    }

    fn job(&self, slot: &Slot) -> (Job, Receiver<Frame>) {
        Job::new(slot.1.clone(), self.config.data_folder())
    }

    fn stop(&self) {
        lock(&self.running).iter().for_each(|(_, cancel)| AtomicBool::store(cancel, true, Ordering::Relaxed));
        drop(lock(&self.restoring).take());
    }

    async fn survey(&self, agents: &Agents) -> Result<Services> {
        Services::survey(&self.registry, agents, self.config.overlay.address).await.map_err(Error::other)
    }

    fn unfinished(&self) -> std::result::Result<Unfinished, SqlError> {
        Ok(default_if_damaged(self.registry.record(RESTORE_RECORD))?.unwrap_or_default())
    }

    fn note(&self, change: impl FnOnce(&mut Unfinished)) -> std::result::Result<(), SqlError> {
        let mut unfinished = self.unfinished()?;
        change(&mut unfinished);
        self.registry.set_record(RESTORE_RECORD, &unfinished)
    }

    /// What cannot be read is left out, so that a damaged registry can still be restored. The caller fills in who signs.
    /// Blocks.
    pub fn status(&self) -> std::result::Result<BackupStatus, SqlError> {
        let mut challenge = lock(&self.challenge).clone();
        if challenge.is_none() {
            let fresh = crate::token::generate().map_err(|error| SqlError::Failed(error.to_string()))?;
            let (term, own) = fresh.expose()[..CHALLENGE_TERM_CHARS + 32].split_at(CHALLENGE_TERM_CHARS);
            let fresh = self.term.get_or_init(|| term.into()).clone() + own;
            challenge = Some(lock(&self.challenge).get_or_insert(fresh).clone());
        }
        let schedule = self.schedule()?;
        let key = Key::read(&self.registry, &self.config).ok();
        Ok(BackupStatus {
            cluster_id: self.registry.cluster().map(|cluster| cluster.id).unwrap_or_default(),
            signer: target::keys(&self.registry).map(|keys| keys.signer().to_string()).unwrap_or_default(),
            key_outdated: key.as_ref().is_some_and(Key::is_outdated),
            recipient: key.map(|key| key.body.recipient),
            interrupted_restore: self
                .unfinished()?
                .switching
                .filter(|_| schedule.running.as_deref() != Some("restore")),
            challenge: challenge.unwrap_or_default(),
            ..schedule
        })
    }

    /// The part of [`Self::status`] that describes the last, the running and the next backup. Blocks.
    pub(crate) fn schedule(&self) -> std::result::Result<BackupStatus, SqlError> {
        let settings = default_if_damaged(self.registry.settings())?.backup;
        let (mut history, mut due) = (History::default(), None);
        if let Some(settings) = &settings {
            history = target::history(&self.registry, settings)?;
            due = history.due(&target::plan(&self.registry, settings, None)?, now());
        }
        let History { last, failure, not_pruned, .. } = history;
        Ok(BackupStatus {
            target: settings.map(|settings| settings.url()),
            last,
            failure,
            not_pruned,
            next: due.map(rfc3339),
            running: lock(&self.running).as_ref().map(|(what, _)| (*what).to_owned()),
            ..BackupStatus::default()
        })
    }

    /// By service, when the bucket last got all of its data; RFC 3339. Blocks.
    pub(crate) fn saved(&self) -> std::result::Result<BTreeMap<String, String>, SqlError> {
        let Some(settings) = default_if_damaged(self.registry.settings())?.backup else {
            return Ok(BTreeMap::new());
        };
        let saved = target::history(&self.registry, &settings)?.saved;
        Ok(saved.into_iter().map(|(service, at)| (service, rfc3339(at))).collect())
    }

    pub async fn list(self: &Arc<Self>) -> Result<BackupList> {
        // Any reader may ask, and each listing takes a thread and a request for every backup.
        static LISTING: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(2);
        let place = LISTING.try_acquire().map_err(|_| conflict("other listings are running; try again"))?;
        let this = self.clone();
        on_thread(move || target::list(&this.registry, &this.config).inspect(|_| drop(place))).await
    }

    pub async fn create(
        self: &Arc<Self>,
        agents: &Agents,
        request: CreateRequest,
    ) -> Result<Receiver<Frame>> {
        self.back_up(agents, Cause::Request(request)).await
    }

    async fn back_up(self: &Arc<Self>, agents: &Agents, cause: Cause) -> Result<Receiver<Frame>> {
        let slot = self.await_slot("backup").await?;
        let (services, this, (job, frames)) = (self.survey(agents).await, self.clone(), self.job(&slot));
        job.spawn(move |job| {
            let _slot = slot;
            let made = target::back_up(job, &this.registry, &this.config, &this.backups, services, cause);
            let _ = this.raise_alarms();
            made.inspect_err(|error| tracing::warn!(%error, "cannot make a backup"))
        })?;
        Ok(frames)
    }

    /// The caller has verified the owner's signature over `order`.
    pub async fn begin(self: &Arc<Self>, agents: &Agents, order: Restore) -> Result<()> {
        // The same restore, signed again, replaces one whose CLI was interrupted before the switch.
        let is_fresh = lock(&self.challenge).as_ref() == Some(&order.challenge);
        if let Some(earlier) =
            lock(&self.restoring).take_if(|earlier| is_fresh && earlier.backup == order.backup)
        {
            AtomicBool::store(&earlier.slot.1, true, Ordering::Relaxed);
        }
        if matches!(*lock(&self.running), Some(("restore", _)))
            && self.store(Self::unfinished).await.map_err(Error::other)?.switching.as_ref()
                == Some(&order.backup)
            && lock(&self.restoring).is_none()
        {
            return Err(Error::new(
                ErrorKind::WouldBlock,
                "a restore is running, of this same backup; wait for it",
            ));
        }
        let slot = self.await_slot("restore").await?;
        if lock(&self.challenge).take_if(|challenge| *challenge == order.challenge).is_none() {
            return Err(conflict(
                "the statement was used before, or is for another gateway; run the command again",
            ));
        }
        let staged = order.parts.iter().any(|part| part.name != REGISTRY_PART);
        let services = if staged { self.survey(agents).await? } else { Services::default() };
        let (challenge, backup) = (order.challenge.clone(), order.backup.clone());
        let unplaced = order.parts.iter().filter(|part| split_format(&part.format).1);
        let unplaced = Vec::from_iter(unplaced.map(|part| part.name.clone()));
        let session = Mutex::new((Session::new(order, services)?, orama_runtime::now()));
        let begun = move |unfinished: &mut Unfinished| {
            unfinished.staged |= staged;
            unfinished.unplaced.extend(unplaced);
        };
        self.store(move |this| this.note(begun)).await.map_err(Error::other)?;
        *lock(&self.restoring) = Some(Arc::new(Restoring { challenge, backup, session, slot }));
        Ok(())
    }

    fn restoring(&self, challenge: &str) -> Result<Arc<Restoring>> {
        let found = lock(&self.restoring).clone().filter(|restoring| restoring.challenge == challenge);
        found
            .ok_or_else(|| conflict("this restore was cancelled, or another gateway leads now; run it again"))
    }

    /// Starts to read `data` at once.
    pub fn stage<R: Read + Send + 'static>(
        &self,
        challenge: &str,
        (part, pin): (String, Option<Pin>),
        data: R,
    ) -> Result<impl Future<Output = Result<()>> + use<R>> {
        let (restoring, backups) = (self.restoring(challenge)?, self.backups.clone());
        let (job, _) = self.job(&restoring.slot);
        Ok(on_thread(move || {
            let mut session =
                restoring.session.try_lock().map_err(|_| conflict("another part is being staged"))?;
            let staged = session.0.stage(&job, &backups, &part, pin, data);
            session.1 = orama_runtime::now();
            // The API must still recognise an outage.
            staged.map_err(|error| match error.downcast::<SqlError>() {
                Ok(error) => Error::other(error),
                Err(error) => context(format!("cannot stage {part}"))(error),
            })
        }))
    }

    pub fn switch(self: &Arc<Self>, challenge: &str) -> Result<Receiver<Frame>> {
        let (restoring, this) = (self.restoring(challenge)?, self.clone());
        restoring.session.try_lock().map_err(|_| conflict("a part is being staged"))?.0.check_complete()?;
        lock(&self.restoring).take();
        let (job, frames) = self.job(&restoring.slot);
        job.spawn(move |job| {
            let session = &mut lock(&restoring.session).0;
            session.check_complete()?;
            // This write fails on a gateway that no longer leads.
            let backup = session.backup().to_owned();
            this.note(|unfinished| unfinished.switching = Some(backup)).map_err(Error::other)?;
            target::note_restore(&this.registry).map_err(Error::other)?;
            let restored = session
                .switch(job, &this.backups)
                .inspect_err(|error| tracing::error!(%error, "cannot restore"))?;
            // `staged` stays: the loop removes what earlier attempts have left.
            this.note(|unfinished| unfinished.switching = None).map_err(Error::other)?;
            tracing::info!(backup = session.backup(), ?restored, "restored a backup");
            Ok(restored)
        })?;
        Ok(frames)
    }

    /// Ends the running job, and removes staged data. With no job to end, it forgets an interrupted switch.
    pub async fn cancel(self: &Arc<Self>, agents: &Agents) -> Result<()> {
        let began = orama_runtime::now();
        let was_idle = matches!(*lock(&self.running), None | Some((CLEAN_UP, _)));
        self.stop();
        while lock(&self.running).is_some() {
            if orama_runtime::elapsed(began) > CANCEL_LIMIT {
                return Err(conflict(
                    "the job is cancelled, but waits for a service or the bucket; check again later",
                ));
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
        if was_idle {
            let forgotten = self.store(|this| this.note(|unfinished| unfinished.switching = None));
            forgotten.await.map_err(Error::other)?;
            self.alarms.clear(AlarmName::RESTORE_INTERRUPTED);
        }
        // The loop tries again.
        let _later = tokio::time::timeout(CANCEL_LIMIT / 2, self.clean_up(agents)).await;
        Ok(())
    }

    async fn clean_up(self: &Arc<Self>, agents: &Agents) -> Result<()> {
        if !self.store(|this| Ok(this.unfinished()?.staged)).await.map_err(Error::other)? {
            return Ok(());
        }
        let (services, this) = (self.survey(agents).await?, self.clone());
        let Ok(slot) = self.await_slot(CLEAN_UP).await else { return Ok(()) };
        on_thread(move || {
            let unplaced = this.unfinished().map_err(Error::other)?.unplaced;
            restore::discard(&this.job(&slot).0, &services, &unplaced)?;
            this.note(|it| (it.staged, it.unplaced) = Default::default()).map_err(Error::other)
        })
        .await
    }

    /// Returns whether a backup is due. Blocks.
    fn raise_alarms(&self) -> std::result::Result<bool, SqlError> {
        let alarm = |name: AlarmName, text: Option<String>| match text {
            Some(text) => self.alarms.set(name, &text),
            None => self.alarms.clear(name),
        };
        let settings = self.registry.settings()?.backup;
        if lock(&self.running).is_none() {
            let text = |backup| {
                format!(
                    "the restore of {backup} stopped during its switch; run it again, or run `orama backup cancel`"
                )
            };
            alarm(AlarmName::RESTORE_INTERRUPTED, self.unfinished()?.switching.map(text));
        }
        let (mut history, mut plan) = (History::default(), Plan::default());
        let key = Key::read(&self.registry, &self.config);
        if let Some(settings) = &settings {
            plan = target::plan(&self.registry, settings, key.as_ref().ok())?;
            history = target::update(&self.registry, settings, |history| history.notice(&plan, now()))?;
        }
        alarm(AlarmName::BACKUP_OVERDUE, history.overdue(&plan, now()));
        let is_key_outdated = key.as_ref().is_ok_and(Key::is_outdated);
        alarm(
            AlarmName::BACKUP_RECOVERY,
            recovery::outdated(&self.registry, &self.config, (key.is_ok(), is_key_outdated))?,
        );
        let outdated = "backups are still encrypted to the former owner; run `orama backup init`";
        alarm(AlarmName::BACKUP_KEY, is_key_outdated.then(|| outdated.to_owned()));
        // Not an attempt, so that the first backup follows the key at once.
        let no_key = key.err().filter(|_| plan.interval > 0);
        let due = no_key.is_none() && history.due(&plan, now()).is_some_and(|due| due <= now());
        let failure = no_key.map(|error| error.to_string()).or(history.failure.filter(|_| plan.interval > 0));
        alarm(AlarmName::BACKUP_FAILED, failure.map(|why| format!("cannot back up: {why}")));
        // A registry on hold may not know the nodes.
        Ok(due && self.registry.restored()?.is_none())
    }

    pub async fn run(self: Arc<Self>, agents: Agents) {
        let _leading = Leading(self.clone());
        let (mut clean_up_at, mut failures) = (orama_runtime::now(), 0);
        loop {
            let is_idle = |it: &mut Arc<Restoring>| {
                // Only if no request holds it, as taking the lock could make that request fail.
                Arc::strong_count(it) == 1
                    && it
                        .session
                        .try_lock()
                        .is_ok_and(|session| orama_runtime::elapsed(session.1) > IDLE_LIMIT)
            };
            if lock(&self.restoring).take_if(is_idle).is_some() {
                tracing::warn!("cancelled a restore whose CLI stopped sending");
            }
            if clean_up_at <= orama_runtime::now() {
                match self.clean_up(&agents).await {
                    Ok(()) => failures = 0,
                    Err(error) => {
                        tracing::warn!(%error, "cannot remove the staged data of a restore");
                        clean_up_at = orama_runtime::now()
                            + orama_failure::pause(ROUND_EVERY, Duration::from_secs(3600), failures);
                        failures += 1;
                    }
                }
            }
            match self.store(Self::raise_alarms).await {
                // Refused while another job runs.
                Ok(true) => drop(self.back_up(&agents, Cause::Schedule).await),
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "cannot read the backup schedule"),
            }
            tokio::time::sleep(ROUND_EVERY).await;
        }
    }
}
