//! The operator: runs the real CLI on the laptop, is interrupted, and runs a command again as the manual says.
//! Which commands make up an operation is in `operations`.

mod attend;
mod mesh;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::gateway::FleetReport;
use orama_sim_kernel::{Exec, Exit, Output};
use serde_json::Value;

use crate::checks::Violation;
use crate::cluster::{HOME, OWNER_KEYSTORE, PASSWORD_FILE};
use crate::coverage::Kind;
use crate::ledger::{Outcome, Request};
use crate::machine::{Header, Machine};
use crate::raft::REGISTRY;
use crate::schedule::Dice;
use crate::world::World;

pub(crate) const ENVIRONMENT: &str = "sim";
/// Longer than all that a command waits for by itself.
const COMMAND_LIMIT: Duration = Duration::from_secs(3600);
/// After the faults, for a command that began during them. It may hold credentials that a rotation has replaced.
const PATIENCE: Duration = Duration::from_secs(120);
/// How often a command is run once the faults have healed.
pub(crate) const CALM_ATTEMPTS: usize = 8;
/// Three boots of a bad release, which each fail after five minutes.
const BAD_TRIAL_LIMIT: Duration = Duration::from_secs(16 * 60);
/// Why a healthy cluster may keep refusing what an interrupted command has asked for.
const REFUSALS: [&str; 6] = [
    orama_protocol::gateway::OVER_BUDGET,
    "too few guardians",
    "the last control-plane node",
    // A rollback that an earlier run has completed.
    "no chosen node runs",
    // A node has joined with an older release.
    "cannot finalize the release",
    // A fault has failed the trial of a profile.
    "reverted",
];
const RERUN: &str = "operator runs a command again";
const INTERRUPTED: &str = "killed CLI";

/// One command line.
#[derive(Clone, Default)]
pub struct Command {
    /// Separated by spaces.
    pub words: String,
    pub input: String,
    /// The node that it reaches through the mesh. The word `FILE` stands for its recovery file, which a succession renews.
    pub direct: Option<Machine>,
}

impl Command {
    pub fn new(words: impl Into<String>) -> Self {
        Self { words: words.into(), ..Self::default() }
    }
}

/// How a command ended.
pub struct Ended {
    /// None if it was killed.
    pub code: Option<i32>,
    /// The last document on stdout, or null.
    pub json: Value,
    /// The last line on stderr.
    pub error: String,
}

impl Ended {
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }

    /// It was killed, or lost the gateway or its credentials, or its wait timed out.
    pub fn is_unfinished(&self) -> bool {
        matches!(self.code, None | Some(3 | 4 | 6))
    }
}

/// What the operator does when a command fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Resolve {
    /// Nothing: the command leaves nothing half done.
    Once,
    /// Accepts a refusal, but sees a command through that may have begun.
    Finish,
    /// Runs it until it succeeds.
    Insist,
}

#[derive(Clone)]
pub struct Operator {
    pub world: World,
    /// Machines that have joined, and whose removal has not begun.
    pub(crate) members: Rc<RefCell<BTreeSet<usize>>>,
    is_mesh_in_use: Rc<Cell<bool>>,
    failure: Rc<RefCell<Option<Violation>>>,
}

impl Operator {
    pub fn new(world: &World) -> Self {
        world.trace().coverage().declare(Kind::Fault, [INTERRUPTED]);
        world.trace().coverage().declare(Kind::Recovery, attend::PATHS.into_iter().chain([RERUN]));
        Self {
            world: world.clone(),
            members: Rc::default(),
            is_mesh_in_use: Rc::default(),
            failure: Rc::default(),
        }
    }

    pub fn members(&self) -> Vec<Machine> {
        let members = self.members.borrow();
        self.world.in_use().into_iter().filter(|machine| members.contains(&machine.index())).collect()
    }

    /// The first thing that the operator could not get done although the faults had healed.
    pub fn failure(&self) -> Option<Violation> {
        self.failure.borrow().clone()
    }

    pub fn fail(&self, check: &'static str, text: String) {
        self.failure.borrow_mut().get_or_insert(Violation { check, text, hosts: Vec::new() });
    }

    /// Runs a command that changes nothing, and leaves it out of the story.
    pub async fn read(&self, words: &str) -> Result<Value, String> {
        let ended = self.execute(&Command::new(words), COMMAND_LIMIT).await;
        if ended.json.is_null() { Err(ended.error) } else { Ok(ended.json) }
    }

    /// None unless a gateway with a registry answers.
    pub async fn report(&self) -> Option<FleetReport> {
        let report: FleetReport = serde_json::from_value(self.read("monitor report").await.ok()?).ok()?;
        report.degraded.is_none().then_some(report)
    }

    pub async fn run(&self, command: &Command) -> Ended {
        self.run_until(command, COMMAND_LIMIT).await
    }

    /// While faults last, some commands are killed.
    pub async fn attempt(&self, command: &Command, dice: &mut Dice) -> Ended {
        let is_doomed = dice.one_in(4) && !self.world.is_healed();
        let limit = match is_doomed {
            true => dice.span(0, 10),
            false if self.world.is_healed() => COMMAND_LIMIT,
            false => self.world.until_healing(COMMAND_LIMIT / 2) + PATIENCE,
        };
        let ended = self.run_until(command, limit).await;
        if is_doomed && ended.code.is_none() {
            self.world.trace().coverage().reach(Kind::Fault, INTERRUPTED);
        }
        ended
    }

    /// Runs a command that changes the cluster, and records it in the ledger.
    pub async fn request(
        &self,
        request: Request,
        command: &Command,
        resolve: Resolve,
        dice: &mut Dice,
    ) -> Ended {
        let is_forced = command.words.contains("--force")
            || matches!(request, Request::Revoke { .. } | Request::Recover { .. });
        let rotates = matches!(request, Request::Rotate | Request::Role { is_worker: true, .. });
        let recovers = matches!(request, Request::Recover { .. });
        let id = self.world.ledger.ask(request, is_forced);
        let (mut has_begun, mut refusals, mut calm) = (resolve == Resolve::Insist, dice.below(3), 0);
        let ended = loop {
            calm += usize::from(self.world.is_healed());
            let ended = self.attempt(command, dice).await;
            has_begun |= ended.is_unfinished() || (rotates && self.has_pending_rotation());
            // A demotion has taken effect before its rotation begins.
            has_begun |= command.words.starts_with("node demote") && ended.error.starts_with("cannot rotate");
            // The runbook goes on with other commands.
            let is_recovered = recovers && self.has_quorum() && matches!(ended.code, Some(1 | 5));
            if resolve == Resolve::Once || ended.is_ok() || is_recovered || (!has_begun && refusals == 0) {
                break ended;
            }
            if calm == CALM_ATTEMPTS && ended.code == Some(3) && self.outlast_bad_release().await {
                calm = 0;
            }
            // What is not found does not appear with time, except to a survivor that has missed a join.
            if (ended.code == Some(5) && !recovers) || calm == CALM_ATTEMPTS {
                let is_refusal =
                    resolve != Resolve::Insist && REFUSALS.iter().any(|it| ended.error.contains(it));
                if has_begun && !is_refusal {
                    self.fail(
                        "a command does not finish",
                        format!("orama {}: {}", command.words, ended.error),
                    );
                }
                break ended;
            }
            refusals = refusals.saturating_sub(1);
            self.pause(dice).await;
            self.world.trace().coverage().reach(Kind::Recovery, RERUN);
        };
        self.world.ledger.end(id, if ended.is_ok() { Outcome::Accepted } else { Outcome::Unknown });
        ended
    }

    /// Between two attempts. After the faults, a cluster is given time to recover.
    pub async fn pause(&self, dice: &mut Dice) {
        let pause = if self.world.is_healed() { dice.span(15, 60) } else { dice.span(1, 20) };
        self.world.sim().sleep(pause).await;
    }

    /// A bad release on the only control-plane node leaves no gateway until it is rolled back. Whether that has happened.
    async fn outlast_bad_release(&self) -> bool {
        let is_bad = |version: String| {
            let request = Request::Update { version, is_good: false };
            self.world.ledger.entries().iter().any(|entry| entry.request == request)
        };
        let is_on_trial = || self.members().iter().any(|machine| is_bad(machine.version()));
        let has_no_gateway = !self
            .members()
            .iter()
            .any(|machine| machine.services().contains_key(REGISTRY) && !is_bad(machine.version()));
        if !has_no_gateway || !is_on_trial() {
            return false;
        }
        self.world.wait(BAD_TRIAL_LIMIT, Duration::from_secs(15), || !is_on_trial()).await;
        !is_on_trial()
    }

    fn has_quorum(&self) -> bool {
        self.world.cluster.raft().groups(REGISTRY).first().is_some_and(|group| group.leader.is_some())
    }

    fn has_pending_rotation(&self) -> bool {
        self.world.cluster.laptop().list(&folder()).iter().any(|name| name.starts_with("rotation-"))
    }

    async fn run_until(&self, command: &Command, limit: Duration) -> Ended {
        let (trace, words) = (self.world.trace(), format!("{:.90}", command.words));
        trace.step(format_args!("orama {words}"));
        let ended = self.execute(command, limit).await;
        match ended.code {
            Some(0) => trace.step(format_args!("  done: {words}")),
            Some(code) => trace.step(format_args!("  exit {code}: {words}: {:.400}", ended.error)),
            None => trace.step(format_args!("  killed: {words}")),
        }
        ended
    }

    async fn execute(&self, command: &Command, limit: Duration) -> Ended {
        let _interface = match &command.direct {
            Some(machine) => Some(self.connect(machine).await),
            None => None,
        };
        let file = command.direct.as_ref().and_then(|machine| self.file_of(machine));
        let words = command.words.replace("FILE", &file.unwrap_or_default());
        let env =
            [("HOME", HOME), ("ORAMA_KEYSTORE", OWNER_KEYSTORE), ("ORAMA_PASSWORD_FILE", PASSWORD_FILE)];
        let process = self.world.cluster.laptop().exec(Exec {
            program: self.world.cluster.programs().cli.clone(),
            args: ["orama", "--json"].into_iter().chain(words.split_whitespace()).map(String::from).collect(),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            uid: 0,
            cwd: HOME.into(),
            stdin: command.input.clone().into_bytes(),
            output: Output::Capture,
        });
        let exit = self.world.sim().timeout(limit, process.wait()).await;
        if exit.is_none() {
            process.signal(nix::libc::SIGKILL);
            process.wait().await;
        }
        let (stdout, stderr) = (process.stdout(), process.stderr());
        stderr.lines().for_each(|line| self.world.trace().log("laptop", "orama", line));
        let last: Value = serde_json::from_str(stderr.lines().last().unwrap_or_default()).unwrap_or_default();
        let error = last["error"].as_str().unwrap_or(stderr.lines().last().unwrap_or_default()).to_owned();
        let code = match exit {
            // 2 is a wrong command line.
            Some(Exit::Code(code @ (0 | 1 | 3..=6))) => Some(code),
            None if limit < COMMAND_LIMIT => None,
            _ => {
                self.fail(
                    "the CLI crashes, hangs or rejects its arguments",
                    format!("orama {}: {exit:?}: {stderr:.2000}", command.words),
                );
                None
            }
        };
        let documents = serde_json::Deserializer::from_str(&stdout).into_iter::<Value>();
        Ended { code, json: documents.map_while(Result::ok).last().unwrap_or_default(), error }
    }
}

fn folder() -> String {
    format!("{HOME}/.config/orama/env/{ENVIRONMENT}")
}

/// None unless the machine is enrolled.
pub fn node_id(machine: &Machine) -> Option<String> {
    match machine.header() {
        Header::Enrolled(state) => Some(state.node_id),
        _ => None,
    }
}
