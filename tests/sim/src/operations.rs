//! What the operator sets out to do, as the commands of the manual. Operations overlap, except that one operator does not
//! give two contradicting orders on the same subject at once.

mod declared;
mod deployed;
mod disruptions;
mod home;
mod members;
mod mishaps;
mod quorum;
mod releases;
mod rollout;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::gateway::FleetReport;

use crate::checks::SETTLE_LIMIT;
use crate::cluster::{HOME, OTHER_KEYSTORE, PASSWORD_FILE};
use crate::coverage::Kind;
use crate::faults::Faults;
use crate::image::ECHO_PROFILE;
use crate::ledger::Request;
use crate::operator::{Command, Ended, Operator, advice};
use crate::schedule::Dice;
use crate::world::World;

pub use declared::EXTRA;
pub use deployed::{BAD, BLOG, SHOP};
pub use mishaps::FORK_PATHS;

/// How long a command waits by itself; the operator then runs it again.
const WAIT: &str = "--wait 4m";
const WITHDRAWAL: &str = "operator withdraws a profile that a node has reverted";

actions! {
    Operation:
    Enroll = "enroll", 5;
    Leave = "leave", 3;
    Revoke = "revoke", 2;
    Reboot = "reboot", 6;
    Stop = "stop", 3;
    Update = "update", 2;
    Rollback = "rollback", 2;
    Finalize = "finalize", 2;
    Settings = "settings", 5;
    ProfileTrial = "profile trial", 3;
    Promote = "promote", 4;
    Demote = "demote", 3;
    Rotate = "rotate", 4;
    Succession = "succession", 4;
    Checkpoint = "checkpoint", 2;
    Restore = "registry restore", 3;
    Recover = "recovery from quorum loss", 1;
    Resize = "resize", 1;
    DeadNode = "dead node", 2;
    RecentSnapshot = "recent snapshot", 1;
    OldSnapshot = "old snapshot", 1;
    SnapshotInOutage = "snapshot in an outage", 1;
    Move = "new addresses", 2;
    MoveService = "service move", 5;
    AddService = "service add", 4;
    Deploy = "deploy", 4;
    LostLaptop = "lost laptop", 1;
    UnattendedUpdate = "unattended update", 1;
    ForgottenPause = "forgotten pause", 1;
    ExpiredRelease = "expired release", 1;
    MoveIntoUpdate = "move into an update", 0;
    SnapshotBeforeBoot = "snapshot before a boot", 0;
}

impl Operation {
    /// Returns those that a seed can choose. The others run only with `--play`.
    pub fn scheduled() -> impl Iterator<Item = Self> {
        Self::ALL.iter().copied().filter(|it| it.weight() > 0)
    }
}

/// What only one operation at a time deals with.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// Its membership or role.
    Machine(usize),
    /// Of all machines.
    Membership,
    Settings,
    Release,
    Rotation,
    Owner,
    Laptop,
    /// Of the store.
    Home,
    /// The service that is added and removed.
    Extra,
}

struct Claim(Rc<RefCell<BTreeSet<Subject>>>, Subject);

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.borrow_mut().remove(&self.1);
    }
}

#[derive(Clone)]
pub struct Operations {
    operator: Operator,
    world: World,
    pub faults: Faults,
    /// The number of operations that are under way.
    active: Rc<Cell<usize>>,
    /// The size of the cluster at the start.
    nodes: usize,
    claimed: Rc<RefCell<BTreeSet<Subject>>>,
    workers: Rc<RefCell<BTreeSet<usize>>>,
    /// Makes versions, settings and file names unique.
    counter: Rc<Cell<u64>>,
}

impl Operations {
    pub fn new(operator: &Operator, nodes: usize) -> Self {
        let world = operator.world.clone();
        world.trace().coverage().declare(Kind::Operation, Operation::scheduled().map(Operation::name));
        world.trace().coverage().declare(
            Kind::Recovery,
            members::PATHS
                .into_iter()
                .chain(FORK_PATHS)
                .chain(rollout::PATHS)
                .chain(home::PATHS)
                .chain([WITHDRAWAL, declared::REMOVAL])
                .chain(deployed::PATHS),
        );
        world.trace().coverage().declare(Kind::Fault, [crate::liar::LYING]);
        let (active, claimed, workers, counter) = Default::default();
        Self {
            operator: operator.clone(),
            faults: Faults::new(&world),
            world,
            active,
            nodes,
            claimed,
            workers,
            counter,
        }
    }

    /// Returns when the operator has nothing more to do about it.
    pub async fn perform(&self, operation: Operation, mut dice: Dice) {
        let dice = &mut dice;
        self.active.set(self.active.get() + 1);
        // None means that there was no occasion for it.
        let _done = match operation {
            Operation::Enroll => self.grow(dice).await,
            Operation::Leave | Operation::Revoke | Operation::DeadNode => self.remove(operation, dice).await,
            Operation::Reboot => self.reboot_several(dice).await,
            Operation::Stop => self.stop(dice).await,
            Operation::Update
            | Operation::Rollback
            | Operation::Finalize
            | Operation::UnattendedUpdate
            | Operation::ForgottenPause
            | Operation::ExpiredRelease => self.release(operation, dice).await,
            Operation::Settings => self.settings(dice).await,
            Operation::ProfileTrial => self.profile_trial(dice).await,
            Operation::Promote | Operation::Demote => self.change_role(operation, dice).await,
            Operation::Rotate => self.rotate(dice).await,
            Operation::Succession => self.succession(dice).await,
            Operation::Checkpoint => self.checkpoint(dice).await,
            Operation::Restore => self.restore(dice).await,
            Operation::Recover => self.lose_quorum(dice).await,
            Operation::Resize => self.resize(dice).await,
            Operation::RecentSnapshot
            | Operation::OldSnapshot
            | Operation::SnapshotInOutage
            | Operation::SnapshotBeforeBoot => self.restore_snapshot(operation, dice).await,
            Operation::Move => self.change_addresses(dice).await,
            Operation::MoveService => self.move_store(dice).await,
            Operation::MoveIntoUpdate => self.move_into_update(dice).await,
            Operation::AddService => self.add_and_remove(dice).await,
            Operation::Deploy => self.deploy(dice).await,
            Operation::LostLaptop => self.lose_laptop(dice).await,
        };
        self.active.set(self.active.get() - 1);
    }

    /// Runs the commands that the report's alarms and warnings ask for. Those about updates belong to `rollout`,
    /// and those about the store to `home`. The next run of a task clears its alarm.
    pub async fn answer_alarms(&self, report: &FleetReport, dice: &mut Dice) {
        let alarms = report.cluster_alarms.iter().chain(report.nodes.iter().flat_map(|node| &node.alarms));
        let alarms = alarms.filter(|alarm| {
            !["update-", "task-"].iter().any(|it| alarm.name.starts_with(it))
                && !home::is_about_store(&alarm.name)
        });
        let alarms = alarms.map(|alarm| &alarm.text);
        let warnings = report.nodes.iter().flat_map(|node| &node.custody).flat_map(|key| &key.warnings);
        let steps = alarms.chain(warnings).filter_map(|text| advice::commands(text).next());
        for words in BTreeSet::from_iter(steps) {
            if words.starts_with("cluster rotate") {
                self.rotate(dice).await;
            } else {
                self.operator.complete(&Command::new(words), dice).await;
            }
        }
    }

    fn reach(&self, operation: Operation) {
        self.world.trace().coverage().reach(Kind::Operation, operation.name());
    }

    fn is_free(&self, subject: Subject) -> bool {
        self.claimed.borrow().iter().all(|claimed| match (*claimed, subject) {
            (Subject::Machine(_), Subject::Membership) | (Subject::Membership, Subject::Machine(_)) => false,
            (claimed, subject) => claimed != subject,
        })
    }

    fn claim_now(&self, subject: Subject) -> Option<Claim> {
        self.is_free(subject).then(|| {
            self.claimed.borrow_mut().insert(subject);
            Claim(self.claimed.clone(), subject)
        })
    }

    /// Waits for its turn, but only while the faults last.
    async fn claim(&self, subject: Subject) -> Option<Claim> {
        self.while_faults_last(|| self.is_free(subject)).await?;
        self.claim_now(subject)
    }

    async fn while_faults_last(&self, condition: impl FnMut() -> bool) -> Option<()> {
        let limit = self.world.until_healing(Duration::MAX);
        self.world.wait(limit, Duration::from_secs(1), condition).await.then_some(())
    }

    fn next_number(&self) -> u64 {
        self.counter.set(self.counter.get() + 1);
        self.counter.get()
    }

    /// Counts the operation if its command has succeeded.
    fn count(&self, operation: Operation, ended: &Ended) -> Option<()> {
        ended.is_ok().then(|| self.reach(operation))
    }

    async fn finish(&self, request: Request, words: String, dice: &mut Dice) -> Ended {
        self.operator.request(request, &Command::new(words), dice).await
    }

    /// Every other file replaces all settings, so it also ends a service's audit mode.
    async fn settings(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Settings).await?;
        let number = self.next_number();
        let marker = format!("soak_hours = {}", 1000 + number);
        let (hold_down, committee) = (dice.pick(&["0s", "1m", "10m"])?, dice.pick(&[5, 6, 15])?);
        let input = format!(
            "[finalize]\n{marker}\n[guardian]\nhold_down = \"{hold_down}\"\ncommittee = {committee}\n"
        );
        let replace = if number.is_multiple_of(2) { " --replace" } else { "" };
        let command = Command { input, ..Command::new(format!("config apply - --yes{replace}")) };
        let ended = self.apply_beside_store(Request::Settings { marker }, command, dice).await;
        self.count(Operation::Settings, &ended)
    }

    /// The control plane goes into audit mode, or `echo` gets a revised profile. A bad one is withdrawn again.
    async fn profile_trial(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Settings).await?;
        if let Some(service) = dice.pick(&[Some("gateway"), Some("registry"), None, None, None])? {
            let request = Request::Settings { marker: "audit".into() };
            let ended =
                self.finish(request, format!("service mode {service} audit --approve --yes"), dice).await;
            return self.count(Operation::ProfileTrial, &ended);
        }
        let (marker, file) =
            (format!("revision-{}-of-echo", self.next_number()), format!("{HOME}/echo.toml"));
        let (mut profile, is_bad) = (ECHO_PROFILE.replace("answers every request", &marker), dice.one_in(2));
        if is_bad {
            profile = profile.replace(":8000\"]", ":8000\", \"--fail\"]");
        }
        self.world.cluster.laptop().write(&file, profile.as_bytes());
        let command = Command::new(format!("service apply {file} --approve --yes"));
        let command = command.unless(move |_| is_bad);
        let ended = self.operator.request(Request::Settings { marker }, &command, dice).await;
        if is_bad {
            let (request, reset) =
                (Request::Settings { marker: String::new() }, Command::new("service reset echo --yes"));
            self.operator.request(request, &reset, dice).await;
            return ended
                .error
                .contains("reverted")
                .then(|| self.world.trace().coverage().reach(Kind::Recovery, WITHDRAWAL));
        }
        self.count(Operation::ProfileTrial, &ended)
    }

    async fn rotate(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Rotation).await?;
        self.count(
            Operation::Rotate,
            &self.finish(Request::Rotate, format!("cluster rotate --yes {WAIT}"), dice).await,
        )
    }

    /// A second wallet joins the owner, or leaves it again.
    async fn succession(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Owner).await?;
        let other = self.operator.read(&format!("owner key --keystore {OTHER_KEYSTORE}")).await.ok()?;
        let (key, address) = (other["key"].as_str()?, other["address"].as_str()?);
        let words = if self.operator.read("owner show").await.ok()?["wallets"].as_array()?.len() > 1 {
            format!("owner remove --yes {address}")
        } else {
            format!(
                "owner add --yes --cosigner {OTHER_KEYSTORE} --cosigner-password-file {PASSWORD_FILE} {key}"
            )
        };
        self.count(Operation::Succession, &self.finish(Request::Succession, words, dice).await)
    }

    /// The manual asks for a backup after every join and leave, so there is none between backup and restore.
    async fn restore(&self, dice: &mut Dice) -> Option<()> {
        let _claim = self.claim(Subject::Membership).await?;
        let file = format!("{HOME}/{}.backup", self.next_number());
        self.operator
            .run(&Command::new(format!("cluster backup --output {file}")))
            .await
            .is_ok()
            .then_some(())?;
        self.world.sim().sleep(dice.span(0, 60)).await;
        let ended =
            self.finish(Request::Restore, format!("cluster restore {file} --replace --yes"), dice).await;
        let sim = self.world.sim();
        let end = sim.now() + self.world.until_healing(Duration::MAX) + SETTLE_LIMIT;
        // The hold ends by itself once all nodes have answered and agree with the registry.
        while sim.now() < end
            && !self.operator.is_quiet()
            && self.operator.report().await.is_none_or(|report| report.restored.is_some())
        {
            sim.sleep(dice.span(5, 30)).await;
        }
        if let Some(why) = self.operator.report().await.and_then(|report| report.restored) {
            self.operator.fail(
                "a registry stays on hold",
                format!("no node has joined or left since its backup: {why}"),
            );
        }
        self.count(Operation::Restore, &ended)
    }
}
