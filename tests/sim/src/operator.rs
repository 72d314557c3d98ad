//! The operator: runs the real CLI on the laptop, is interrupted, and does only what the manual or the
//! last message says. `attempts` decides what follows a failure, and `operations` has the commands of each job.

pub(crate) mod advice;
mod attempts;
mod attend;
mod client;
mod mesh;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use orama_protocol::gateway::FleetReport;
use orama_sim_kernel::{Exec, Exit, Output};
use serde_json::Value;

pub(crate) use self::attempts::Attempts;
use crate::checks::Violation;
use crate::cluster::{HOME, OWNER_KEYSTORE, PASSWORD_FILE};
use crate::coverage::Kind;
use crate::ledger::{Outcome, Request};
use crate::machine::{Header, Machine};
use crate::schedule::Dice;
use crate::world::World;

pub(crate) const ENVIRONMENT: &str = "sim";
/// Longer than all that a command waits for by itself.
const COMMAND_LIMIT: Duration = Duration::from_secs(3600);
/// After the faults, for a command that began during them. It may hold credentials that a rotation has replaced.
const PATIENCE: Duration = Duration::from_secs(120);
const INTERRUPTED: &str = "killed CLI";

type Condition = Rc<dyn Fn(&Ended) -> bool>;

/// One command line.
#[derive(Clone, Default)]
pub struct Command {
    /// Separated by spaces.
    pub words: String,
    pub input: String,
    /// The node that it reaches through the mesh. The word `FILE` stands for its recovery file, which a succession renews.
    pub direct: Option<Machine>,
    /// The home folder, if it is not that of the operator's current laptop.
    pub home: Option<String>,
    /// See [`Self::unless`].
    pub is_over: Option<Condition>,
    /// The command is killed as soon as this holds.
    pub is_killed: Option<Rc<dyn Fn() -> bool>>,
}

impl Command {
    pub fn new(words: impl Into<String>) -> Self {
        Self { words: words.into(), ..Self::default() }
    }

    /// The operator accepts a failure for which `is_over` holds, because the goal is reached or the caller
    /// takes the next step.
    pub fn unless(self, is_over: impl Fn(&Ended) -> bool + 'static) -> Self {
        Self { is_over: Some(Rc::new(is_over)), ..self }
    }

    /// Disables retries, so that the caller handles every failure.
    pub fn once(self) -> Self {
        self.unless(|_| true)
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
    /// The next step that the CLI prints after the error.
    pub next: String,
    pub began: Duration,
}

impl Ended {
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }
}

#[derive(Clone)]
pub struct Operator {
    pub world: World,
    /// Machines that have joined, and whose removal has not begun.
    pub(crate) members: Rc<RefCell<BTreeSet<usize>>>,
    /// The machine whose removal or demotion waits for the store to move.
    pub(crate) vacating: Rc<Cell<Option<usize>>>,
    /// The home folder on the current laptop. The wallets outlive it.
    pub(crate) home: Rc<RefCell<String>>,
    /// The number of running commands that may change the cluster.
    running: Rc<Cell<usize>>,
    /// When a fault, a command or a restart last gave the cluster a reason to refuse something.
    disturbed: Rc<Cell<Duration>>,
    is_mesh_in_use: Rc<Cell<bool>>,
    client: Rc<RefCell<client::Client>>,
    failure: Rc<RefCell<Option<Violation>>>,
}

impl Operator {
    pub fn new(world: &World) -> Self {
        world.trace().coverage().declare(Kind::Fault, [INTERRUPTED]);
        world
            .trace()
            .coverage()
            .declare(Kind::Recovery, attend::PATHS.into_iter().chain(attempts::PATHS).chain(client::PATHS));
        let operator = Self {
            world: world.clone(),
            home: Rc::new(RefCell::new(HOME.into())),
            running: Rc::default(),
            disturbed: Rc::default(),
            members: Rc::default(),
            vacating: Rc::default(),
            is_mesh_in_use: Rc::default(),
            client: Rc::default(),
            failure: Rc::default(),
        };
        world.sim().spawn(operator.clone().record_disturbances());
        operator
    }

    pub fn members(&self) -> Vec<Machine> {
        let members = self.members.borrow();
        self.world.in_use().into_iter().filter(|machine| members.contains(&machine.index())).collect()
    }

    /// Returns the machines that an update must reach. The store moves only between nodes that run the same release.
    pub(crate) fn to_update(&self) -> Vec<Machine> {
        let is_wanted = |it: &Machine| self.is_member(it) || self.vacating.get() == Some(it.index());
        self.world.in_use().into_iter().filter(is_wanted).collect()
    }

    pub fn is_member(&self, machine: &Machine) -> bool {
        self.members.borrow().contains(&machine.index()) && !self.world.is_discarded(machine)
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

    /// Runs a command that changes the cluster to completion, and records it in the ledger.
    pub async fn request(&self, request: Request, command: &Command, dice: &mut Dice) -> Ended {
        let is_forced = command.words.contains("--force")
            || matches!(request, Request::Revoke { .. } | Request::Recover { .. });
        let id = self.world.ledger.ask(request, is_forced);
        let ended = self.complete(command, dice).await;
        self.disturbed.set(self.world.sim().now());
        self.world.ledger.end(id, if ended.is_ok() { Outcome::Accepted } else { Outcome::Unknown });
        ended
    }

    /// Runs a command until it succeeds, is no longer needed, or fails the run.
    pub async fn complete(&self, command: &Command, dice: &mut Dice) -> Ended {
        let mut attempts = Attempts::new(self);
        loop {
            let ended = self.attempt(command, dice).await;
            let is_over = ended.is_ok() || command.is_over.as_ref().is_some_and(|is_over| is_over(&ended));
            if is_over || !attempts.prepare_next(command, &ended, dice).await {
                return ended;
            }
        }
    }

    fn folder(&self) -> String {
        format!("{}/.config/orama/env/{ENVIRONMENT}", self.home.borrow())
    }

    async fn run_until(&self, command: &Command, limit: Duration) -> Ended {
        let (trace, words) = (self.world.trace(), format!("{:.90}", command.words));
        trace.step(format_args!("orama {words}"));
        self.note_command(&command.words);
        self.running.set(self.running.get() + 1);
        let ended = self.execute(command, limit).await;
        self.running.set(self.running.get() - 1);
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
        let began = self.world.sim().now();
        let home = command.home.clone().unwrap_or_else(|| self.home.borrow().clone());
        let env = [
            ("HOME", home.as_str()),
            ("ORAMA_KEYSTORE", OWNER_KEYSTORE),
            ("ORAMA_PASSWORD_FILE", PASSWORD_FILE),
        ];
        let process = self.world.cluster.laptop().exec(Exec {
            program: self.world.cluster.programs().cli.clone(),
            args: ["orama", "--json"].into_iter().chain(words.split_whitespace()).map(String::from).collect(),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            uid: 0,
            cwd: HOME.into(),
            stdin: command.input.clone().into_bytes(),
            output: Output::Capture,
        });
        let is_killed = command.is_killed.as_deref();
        let exit = match is_killed {
            Some(is_killed) => {
                self.world.wait(limit, Duration::from_millis(1), is_killed).await;
                None
            }
            None => self.world.sim().timeout(limit, process.wait()).await,
        };
        if exit.is_none() {
            process.signal(nix::libc::SIGKILL);
            process.wait().await;
        }
        let (stdout, stderr) = (process.stdout(), process.stderr());
        stderr.lines().for_each(|line| self.world.trace().log("laptop", "orama", line));
        let last: Value = serde_json::from_str(stderr.lines().last().unwrap_or_default()).unwrap_or_default();
        let error = last["error"].as_str().unwrap_or(stderr.lines().last().unwrap_or_default()).to_owned();
        let next = last["next"].as_str().unwrap_or_default().to_owned();
        let code = match exit {
            // 2 is a wrong command line.
            Some(Exit::Code(code @ (0 | 1 | 3..=6))) => Some(code),
            None if limit < COMMAND_LIMIT || is_killed.is_some() => None,
            _ => {
                self.fail(
                    "the CLI crashes, hangs or rejects its arguments",
                    format!("orama {}: {exit:?}: {stderr:.2000}", command.words),
                );
                None
            }
        };
        let documents = serde_json::Deserializer::from_str(&stdout).into_iter::<Value>();
        Ended { code, json: documents.map_while(Result::ok).last().unwrap_or_default(), error, next, began }
    }
}

/// None unless the machine is enrolled.
pub fn node_id(machine: &Machine) -> Option<String> {
    match machine.header() {
        Header::Enrolled(state) => Some(state.node_id),
        _ => None,
    }
}
