//! The tasks of services. The leader records each run in the registry, and then orders it from one agent. It may repeat an
//! order any number of times, since the agent starts a run at most once.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns [`NodeTasks`], and `POST` takes [`Orders`].
pub const AGENT_TASKS_PATH: &str = "/v1/agent/tasks";
/// `GET` with an [`OutputQuery`] returns [`RunOutput`].
pub const AGENT_TASK_OUTPUT_PATH: &str = "/v1/agent/tasks/output";
/// `GET` with an optional `service` returns [`TaskList`].
pub const SERVICE_TASKS_PATH: &str = "/v1/service/tasks";
/// `POST` takes a [`TaskRequest`], and returns the [`TaskStatus`].
pub const TASK_RUN_PATH: &str = "/v1/service/task/run";
pub const TASK_STOP_PATH: &str = "/v1/service/task/stop";
/// [`AGENT_TASK_OUTPUT_PATH`] through the gateway.
pub const NODE_TASK_OUTPUT_PATH: &str = "/v1/node/task/output";

/// The beginning of a profile's `detail` while a version waits for its task.
pub const AWAITS_TASK: &str = "waiting for the task";

/// Returns whether it can name a service, a task or a run.
pub fn is_name(text: &str) -> bool {
    (1..=32).contains(&text.len())
        && text.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-')
}

/// What a profile says about when a task runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TaskTerms {
    pub service: String,
    pub task: String,
    pub before_version: bool,
    pub schedule: Option<String>,
    pub time_zone: Option<String>,
    pub catch_up_seconds: Option<u64>,
    /// `wait`, `allow` or `replace`.
    pub overlap: String,
    /// The longest that a run can take, with all its attempts.
    pub limit_seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeTasks {
    /// The node's clock, in seconds since 1970.
    pub now: i64,
    /// An order names this. The agent honors it only while it remembers every run that it has accepted since.
    pub ticket: String,
    /// How often the registry was recovered from quorum loss.
    pub epoch: u64,
    /// The tasks of the services that are placed on this node, or on none.
    pub tasks: Vec<NodeTask>,
    pub runs: Vec<RunOutcome>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeTask {
    pub terms: TaskTerms,
    pub placement: Placement,
    /// Why the node would not start a run now.
    pub obstacle: Option<String>,
    /// The image that the service runs.
    pub image: Option<String>,
    pub awaits: Option<AwaitedVersion>,
}

/// Where a node sees a task's service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Placement {
    #[default]
    Here,
    /// It is disabled on all nodes, so its schedules pause.
    Off,
    /// Its home has been removed.
    #[serde(other)]
    Lost,
}

/// A version that a node tries only once its task has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AwaitedVersion {
    pub image: String,
    /// The revision of the settings that the node has.
    pub sequence: u64,
    /// Why the node would not start the task with that image now.
    pub obstacle: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    pub runs: Vec<Order>,
    pub verdicts: Vec<Verdict>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Order {
    pub id: String,
    pub ticket: String,
    pub service: String,
    pub task: String,
    /// The awaited version to run it in. Without one it runs in the service's current one.
    pub image: Option<String>,
    /// Its time in the schedule, in seconds since 1970.
    pub due_at: Option<i64>,
    /// The run is to end, or never to start.
    pub stop: bool,
}

/// The result of the task before a version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    pub service: String,
    /// Both are those of the node's [`AwaitedVersion`].
    pub image: String,
    pub sequence: u64,
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RunState {
    #[default]
    Running,
    Succeeded,
    Failed,
    /// An operator or the next run has stopped it.
    Stopped,
    /// The node has not started it, and never will.
    Refused,
    /// Nobody can tell whether it ran, or how it ended.
    #[serde(other)]
    Lost,
}

impl RunState {
    /// Returns the word on the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
            Self::Refused => "refused",
            Self::Lost => "lost",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RunOutcome {
    pub id: String,
    pub state: RunState,
    /// As a shell reports it: 128 and the number of the signal, if one has ended the program.
    pub exit_status: Option<u8>,
    /// Why it has not succeeded.
    pub detail: String,
}

impl RunOutcome {
    pub fn is_running(&self) -> bool {
        self.state == RunState::Running
    }
}

/// One run, as the registry records it. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TaskRun {
    #[serde(flatten)]
    pub outcome: RunOutcome,
    pub node_id: String,
    /// Its time in the schedule. A run on command has neither this nor a version.
    pub due_at: Option<i64>,
    /// The number of the version that waited for it.
    pub version: Option<u32>,
    pub began_at: i64,
    /// When the gateway learned of its end.
    pub ended_at: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TaskStatus {
    #[serde(flatten)]
    pub terms: TaskTerms,
    /// The next time in its schedule. It is in the past while a run waits.
    pub next_at: Option<i64>,
    /// The last runs, oldest first.
    pub runs: Vec<TaskRun>,
    /// The text of its alarm.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskList {
    pub tasks: Vec<TaskStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskRequest {
    pub service: String,
    pub task: String,
    /// A run's id: up to 32 lower-case letters, digits and dashes. A request that is repeated with one starts no second run.
    #[serde(default)]
    pub id: Option<String>,
    /// The node of the run.
    #[serde(default)]
    pub node_id: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OutputQuery {
    #[serde(default)]
    pub node_id: String,
    pub service: String,
    pub id: String,
    /// The `end` of the last answer.
    #[serde(default)]
    pub offset: u64,
}

/// A piece of what a run has written to standard output and standard error. A node keeps only the end of that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RunOutput {
    /// It is still `running` while more output follows.
    #[serde(flatten)]
    pub outcome: RunOutcome,
    /// The bytes before `end`, in Base64.
    pub data: String,
    pub end: u64,
    /// The node gave up waiting for the last bytes, which may be missing.
    pub is_cut: bool,
}
