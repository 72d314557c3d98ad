//! Looks after this node's copies of unshared data: it takes in the data that the owner's record of a home sends
//! here, sets aside what has moved away, and says why a service is held. `counter` notices a restored disk, and
//! `facts::copies` derives the holds. Which node takes the connections is the part of `serving`.

mod counter;
mod witness;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_config::settings::homes::Home;
use orama_policy::Policy;
use orama_protocol::alarms::{AlarmName, AlarmPrefix};
use orama_sandbox::{Archive, DataCopies, Move};
use orama_volume::vault::AGENT_DIRECTORY;

pub(crate) use self::witness::routes;
use crate::describe;
use crate::shared::facts::copies::{Copies, DiskCheck, Folder, Hold, StoredCopies};
use crate::shared::facts::origin::Origin;
use crate::shared::facts::{
    AlarmBook, ClusterMembership, Facts, KeyReports, LocalCopies, LocalNode, ServicePlacement,
    ServiceProfiles, ServiceStates, Statements,
};
use crate::shared::state_file::StateFile;
use crate::shared::supervise::lock;

crate::shared::facts::claim_publisher!(Homes);

/// With a damaged file the node's counter is behind, so its services wait for the owner.
const FILE: StateFile<StoredCopies> =
    StateFile { name: "copies.json", limit_bytes: 64 * 1024, if_damaged: Some(StoredCopies::default) };
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The pause while a service is stopping, and its clients wait for the move.
const STOP_POLL: Duration = Duration::from_millis(50);
/// A move that takes its usual course raises no alarm.
const MOVE_ALARM_AFTER: Duration = Duration::from_secs(60);
const MEASURE_EVERY: Duration = Duration::from_secs(60);
/// A folder is measured for at most this share of the time.
const MEASURE_ONE_IN: u32 = 100;
/// What an abandoned move has copied is deleted after this time.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The subjects that the loops use. They publish the copies, and raise alarms.
#[derive(Clone)]
struct Inputs {
    node: LocalNode,
    alarms: AlarmBook,
    membership: ClusterMembership,
    keys: KeyReports,
    statements: Statements,
    profiles: ServiceProfiles,
    placement: ServicePlacement,
    copies: LocalCopies,
    states: ServiceStates,
}

impl From<&Facts> for Inputs {
    fn from(facts: &Facts) -> Self {
        let Facts { node, alarms, membership, keys, statements, profiles, placement, copies, states, .. } =
            facts.clone();
        Self { node, alarms, membership, keys, statements, profiles, placement, copies, states }
    }
}

/// Holds every service with unshared data, also a later one, and starts the loops that release it. Call it before the
/// boot actor starts.
pub fn start(facts: &Facts, volume_root: &Path) {
    let (tasks, known, root) = (&facts.tasks, Inputs::from(facts), volume_root.to_owned());
    tasks.forever("stamps", async move || witness::keep(&known, &root).await);
    facts.copies.publish(PUBLISHER, Copies::default());
    let (known, root) = (Inputs::from(facts), volume_root.to_owned());
    tasks.forever("homes", async move || follow(once_needed(&known).await, &root).await);
    let known = Inputs::from(facts);
    tasks.forever("disk-counter", async move || counter::run(once_needed(&known).await).await);
    let known = Inputs::from(facts);
    tasks.forever("data-sizes", async move || measure(once_needed(&known).await).await);
}

/// Waits until the node has a service with unshared data.
async fn once_needed(inputs: &Inputs) -> &Inputs {
    let mut profiles = inputs.profiles.watch();
    while unshared(&inputs.profiles).is_empty() && profiles.changed().await.is_ok() {}
    inputs
}

/// Returns the folder in which a move of the service is staged.
pub fn staged_move(volume_root: &Path, service: &str) -> Move {
    Move::at(volume_root.join(AGENT_DIRECTORY).join(format!("move-{service}")))
}

/// Records that the owner has replaced the service's data, which ends its hold.
pub async fn data_replaced(
    statements: &Statements,
    profiles: &ServiceProfiles,
    copies: &LocalCopies,
    service: &str,
) -> Result<(), String> {
    if !profiles.policy(service).is_some_and(|policy| policy.has_unshared_data()) {
        return Ok(());
    }
    take(statements, copies, service, copies.own_home(service).map_or(0, |home| home.generation)).await
}

/// Returns whether the owner's record names this machine, and its data has not arrived yet.
pub fn awaits_data(copies: &LocalCopies, service: &str) -> bool {
    let generation = copies.get().stored.services.get(service).map_or(0, |folder| folder.generation);
    copies.own_home(service).is_some_and(|home| generation < home.generation)
}

/// Returns whether the service has just moved away, and this node has yet to set its copy aside.
pub(crate) fn is_setting_aside(
    node: &LocalNode,
    placement: &ServicePlacement,
    copies: &LocalCopies,
    service: &str,
) -> bool {
    let generation = copies.get().stored.services.get(service).map_or(0, |folder| folder.generation);
    let own_id = node.variables().map(|own| own.node_id);
    placement.home(service).is_some_and(|home| home.moved_from == own_id && generation < home.generation)
}

/// Fails while a staged copy is complete, and the settings that decide about it have not been carried out.
pub fn check_target(
    placement: &ServicePlacement,
    copies: &LocalCopies,
    service: &str,
    staged: &Move,
) -> io::Result<()> {
    let revision = placement.revision();
    match staged.generation()? {
        Some(generation)
            if generation > revision
                || awaits_data(copies, service)
                    && placement.home(service).is_some_and(|it| it.generation == generation) =>
        {
            Err(io::Error::other("this node is about to take over the data of another move; try again"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Fails unless this node's copy is the current one. With `frozen_by`, the settings with that sequence number must
/// also be the latest, and have stopped the service for a move.
pub fn check_source(
    placement: &ServicePlacement,
    copies: &LocalCopies,
    states: &ServiceStates,
    service: &str,
    frozen_by: Option<u64>,
) -> Result<(), String> {
    let is_rewound = copies.get().stored.services.get(service).is_some_and(|it| it.rewound_from.is_some());
    match (copies.held_by(service), frozen_by) {
        (None, None) if is_rewound => {
            Err("its disk was restored from a snapshot; enable it there first".into())
        }
        (None | Some(Hold::MovingTo(_)), None) => Ok(()),
        (Some(Hold::MovingTo(_)), Some(sequence)) if placement.revision() == sequence => {
            if is_down(states, service) { Ok(()) } else { Err(format!("{service} has not stopped")) }
        }
        (None | Some(Hold::MovingTo(_)), Some(_)) => {
            Err("this node has other settings than the move's".into())
        }
        (Some(_), _) => Err(copies.hold(service).unwrap_or_default()),
    }
}

fn unshared(profiles: &ServiceProfiles) -> Vec<Arc<Policy>> {
    let policies = profiles.in_use().into_keys().filter_map(|name| profiles.policy(&name));
    policies.filter(|policy| policy.has_unshared_data()).collect()
}

fn folder_of(policy: &Policy) -> PathBuf {
    policy.data_dir().expect("a profile with unshared data has one writable path").clone()
}

fn is_down(states: &ServiceStates, service: &str) -> bool {
    use orama_protocol::agent::ServiceState::{Stopped, Waiting};
    states.run(service).is_none()
        && !states.has_running_task(service)
        && states.services().get(service).is_none_or(|status| matches!(status.state, Stopped | Waiting))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    orama_runtime::blocking(work).await.map_err(|error| describe(&error))?.map_err(|error| describe(&error))
}

/// Publishes a change once it is stored.
async fn edit(
    statements: &Statements,
    copies: &LocalCopies,
    change: impl FnOnce(&mut Copies),
) -> Result<(), String> {
    store(statements, copies, change, false).await
}

/// Publishes a change that holds services, even if it cannot be stored.
async fn edit_in_any_case(
    statements: &Statements,
    copies: &LocalCopies,
    change: impl FnOnce(&mut Copies),
) -> Result<(), String> {
    store(statements, copies, change, true).await
}

async fn store(
    statements: &Statements,
    copies: &LocalCopies,
    change: impl FnOnce(&mut Copies),
    in_any_case: bool,
) -> Result<(), String> {
    let _turn = copies.shared(PUBLISHER).editing.lock().await;
    let (before, mut after, mut written) = (copies.get(), copies.get(), Ok(()));
    change(&mut after);
    if after.stored != before.stored && before.counter_at_boot.is_some() {
        let root = statements.open_volume().ok_or("the volume is closed")?.to_owned();
        let stored = after.stored.clone();
        written = blocking(move || FILE.write(&root, &stored).map_err(io::Error::other)).await;
    }
    if written.is_ok() || in_any_case {
        copies.publish(PUBLISHER, after);
    }
    written
}

/// Makes the service's folder the current copy.
async fn take(
    statements: &Statements,
    copies: &LocalCopies,
    service: &str,
    generation: u64,
) -> Result<(), String> {
    copies.get().counter_at_boot.ok_or("the node has not read its record of copies yet; try again")?;
    edit(statements, copies, |copies| {
        let folder = copies.stored.services.entry(service.into()).or_default();
        *folder = Folder { generation: generation.max(folder.generation), ..Folder::default() };
        copies.missing.remove(service);
        copies.chosen.insert(service.into());
    })
    .await
}

async fn load(inputs: &Inputs, volume_root: &Path) -> Result<(), String> {
    if inputs.copies.get().counter_at_boot.is_some() {
        return Ok(());
    }
    let (root, known) = (volume_root.to_owned(), inputs.clone());
    let (stored, missing) = blocking(move || {
        let stored = FILE.read(&root).map_err(io::Error::other)?.unwrap_or_default();
        let lacks = |(name, folder): (&String, &Folder)| {
            let data = match known.profiles.policy(name) {
                Some(policy) => Some(policy).filter(|it| it.has_unshared_data()).map(|it| folder_of(&it))?,
                // Its declaration may arrive later in this boot.
                None => orama_policy::data_folder(name),
            };
            (!data.exists() || folder.missing.as_ref() == Some(&data)).then(|| (name.clone(), data))
        };
        let missing = BTreeMap::from_iter(stored.services.iter().filter_map(lacks));
        Ok((stored, missing))
    })
    .await?;
    edit(&inputs.statements, &inputs.copies, |copies| {
        let missing = missing.keys().cloned().collect();
        *copies = Copies { counter_at_boot: Some(stored.counter), stored, missing, ..Copies::default() }
    })
    .await?;
    // A restore that fails can leave an empty folder, which the next boot must not take for the data.
    let remember = |copies: &mut Copies| {
        for (name, data) in missing {
            copies.stored.services.entry(name).or_default().missing = Some(data);
        }
    };
    if let Err(why) = edit_in_any_case(&inputs.statements, &inputs.copies, remember).await {
        tracing::warn!("cannot record that a data folder is missing: {why}");
    }
    Ok(())
}

/// Returns if the file cannot be read, so that the supervisor starts it again.
async fn follow(inputs: &Inputs, volume_root: &Path) {
    let (mut node, mut profiles, mut held_since) =
        (inputs.node.watch(), inputs.profiles.watch(), BTreeMap::new());
    while node.wait_for(|node| node.volume_ready).await.is_ok() {
        if let Err(why) = load(inputs, volume_root).await {
            // The boot does not wait for this hold.
            let _ =
                edit(&inputs.statements, &inputs.copies, |copies| copies.check = DiskCheck::Unanswered).await;
            let text = format!(
                "services with data of their own do not start: {why}; reboot the node to check its volume"
            );
            return inputs.alarms.raise(AlarmName::HOMES, &text);
        }
        inputs.alarms.clear(AlarmName::HOMES);
        let mut pause = LOOK_EVERY;
        for policy in unshared(&inputs.profiles) {
            let followed = follow_home(inputs, volume_root, &policy).await;
            pause = if followed == Ok(false) { STOP_POLL } else { pause };
            report(inputs, &policy.name, followed.err(), &mut held_since);
        }
        let _ = tokio::time::timeout(pause, profiles.changed()).await;
    }
}

/// Does what the owner's record asks of this node. Returns false while that has to wait for the service's stop.
async fn follow_home(inputs: &Inputs, volume_root: &Path, policy: &Policy) -> Result<bool, String> {
    let (name, data, copies) = (&policy.name, folder_of(policy), inputs.copies.get());
    let is_refused = inputs.profiles.origin(name).is_some_and(Origin::is_refused);
    if is_refused || copies.check == DiskCheck::Pending || inputs.node.check_running().is_err() {
        return Ok(true);
    }
    if inputs.states.run(name).is_some() && !copies.stored.services.contains_key(name) {
        edit(&inputs.statements, &inputs.copies, |copies| {
            _ = copies.stored.services.entry(name.clone()).or_default()
        })
        .await?;
    }
    let folder = copies.stored.services.get(name).cloned().unwrap_or_default();
    let (staged, own_id) = (staged_move(volume_root, name), inputs.node.variables().map(|it| it.node_id));
    let home = inputs.placement.home(name);
    match home.clone().filter(|home| folder.generation < home.generation) {
        Some(home) if inputs.copies.own_home(name).as_ref() == Some(&home) => {
            if folder.rewound_from >= Some(home.generation) {
                return Ok(true);
            }
            return arrive(inputs, policy, staged, home).await;
        }
        Some(home) if home.moved_from == own_id && !inputs.placement.runs_here(name) => {
            if !is_down(&inputs.states, name) {
                return Ok(false);
            }
            let (_turn, copy) = (inputs.copies.data_folders().lock().await, home.former_copy());
            blocking(
                move || if data.exists() { DataCopies::of(vec![data]).switch(None, &copy) } else { Ok(()) },
            )
            .await?;
            // The generation records that this is done, so that data that is put here later stays.
            let done = Folder { generation: home.generation, ..Folder::default() };
            edit(&inputs.statements, &inputs.copies, |copies| {
                drop(copies.stored.services.insert(name.clone(), done))
            })
            .await?;
        }
        _ if home.is_some_and(|home| home.moving_to == own_id) => {}
        _ => {
            let known = inputs.clone();
            blocking(move || {
                let is_spent = staged.generation()?.is_some_and(|it| it == folder.generation);
                staged.discard_if_idle(if is_spent { Duration::ZERO } else { ABANDONED_AFTER }, &|| {
                    known.node.check_running()
                })
            })
            .await?;
        }
    }
    Ok(true)
}

/// Gives the service the data of this generation if it is here. Otherwise a restore has to bring it.
async fn arrive(inputs: &Inputs, policy: &Policy, staged: Move, home: Home) -> Result<bool, String> {
    let (name, data, owner) = (&policy.name, folder_of(policy), (policy.uid, policy.gid));
    if home.accept_loss || (home.is_first && inputs.copies.get().check == DiskCheck::Answered) {
        blocking(move || Archive::make_target(&data, owner)).await?;
        if home.accept_loss {
            tracing::warn!(service = name, "the owner has accepted this node's data as it is");
        }
        return take(&inputs.statements, &inputs.copies, name, home.generation).await.map(|()| true);
    }
    let looked_at = staged.clone();
    if blocking(move || looked_at.generation()).await? != Some(home.generation) {
        return Ok(true);
    }
    if !is_down(&inputs.states, name) {
        return Ok(false);
    }
    let (turn, moved) = (inputs.copies.data_folders().lock().await, staged.clone());
    blocking(move || moved.adopt(&data, owner, &format!("aside-replaced-{}", home.generation))).await?;
    take(&inputs.statements, &inputs.copies, name, home.generation).await?;
    drop(turn);
    tracing::info!(service = name, "the service's data has moved to this node");
    let known = inputs.clone();
    blocking(move || staged.discard(&|| known.node.check_running())).await.map(|()| true)
}

/// Raises `home-SERVICE`, once a hold has outlasted what the node ends by itself.
fn report(
    inputs: &Inputs,
    service: &str,
    failure: Option<String>,
    since: &mut BTreeMap<String, (Hold, Instant)>,
) {
    let hold =
        inputs.copies.held_by(service).filter(|hold| !matches!(hold, Hold::Checking | Hold::UnknownHome));
    let known = since.remove(service).filter(|(earlier, _)| Some(earlier) == hold.as_ref());
    let is_due = known.as_ref().is_some_and(|(hold, at)| {
        orama_runtime::elapsed(at)
            >= if matches!(hold, Hold::MovingTo(_)) { MOVE_ALARM_AFTER } else { LOOK_EVERY }
    });
    since.extend(known.or(hold.map(|hold| (hold, orama_runtime::now()))).map(|it| (service.to_owned(), it)));
    let failure = failure.filter(|_| inputs.node.check_running().is_ok()).map(|why| {
        format!(
            "cannot put the data of {service} in order: {why}; the node keeps trying, so check its free space"
        )
    });
    inputs.alarms.raise_or_clear(
        AlarmPrefix::HOME.of(service),
        failure.or(inputs.copies.hold(service).filter(|_| is_due)),
    );
}

async fn measure(inputs: &Inputs) {
    let (mut node, mut profiles) = (inputs.node.watch(), inputs.profiles.watch());
    let generations = || Vec::from_iter(inputs.copies.get().stored.services.values().map(|it| it.generation));
    while node.wait_for(|node| node.volume_ready && node.phase.may_run_services()).await.is_ok() {
        let (began, mut pause, measured) = (orama_runtime::now(), MEASURE_EVERY, generations());
        for policy in unshared(&inputs.profiles) {
            let (data, known) = (folder_of(&policy), inputs.clone());
            let bytes =
                blocking(move || Archive::space_used(&data, &|| known.node.check_running())).await.ok();
            // A service that is about to get its data is measured again soon.
            if bytes.unwrap_or(0) == 0 && inputs.placement.runs_here(&policy.name) {
                pause = LOOK_EVERY;
            }
            let mut sizes = lock(&inputs.copies.shared(PUBLISHER).bytes);
            sizes.remove(&policy.name);
            sizes.extend(bytes.map(|bytes| (policy.name.clone(), bytes)));
        }
        // A move or a restore has brought other data once a folder's generation changes.
        let arrival = async { while generations() == measured && profiles.changed().await.is_ok() {} };
        let _ =
            tokio::time::timeout(pause.max(MEASURE_ONE_IN * orama_runtime::elapsed(began)), arrival).await;
    }
}

#[cfg(test)]
mod compatibility_tests;
#[cfg(test)]
mod tests;
