//! What a program reports about its supervised tasks, as JSON and as Prometheus metrics.

use serde::{Deserialize, Serialize};

/// Where a gateway and a guardian list their tasks for the agent on the same machine.
pub const TASKS_PATH: &str = "/tasks";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    #[default]
    Running,
    /// In the pause after a failure.
    Restarting,
    /// It failed more often than its [`crate::Intensity`] allows.
    Failing,
    /// Its work is done.
    Finished,
    /// Its owner cancelled it, as a gateway does when it steps down.
    Stopped,
}

impl State {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Restarting => "restarting",
            Self::Failing => "failing",
            Self::Finished => "finished",
            Self::Stopped => "stopped",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    pub name: String,
    pub state: State,
    /// Panics and unexpected ends since the program started.
    pub restarts: u32,
    /// How long ago it last woke up.
    pub last_run_seconds: Option<u64>,
    pub last_error: Option<String>,
}

/// The tasks of each named program in Prometheus's text format, in families whose names begin with `prefix`.
pub fn metrics(prefix: &str, programs: &[(&str, Vec<TaskStatus>)]) -> String {
    type Family = (&'static str, &'static str, &'static str, fn(&TaskStatus) -> Option<u64>);
    let families: [Family; 3] = [
        ("failing", "gauge", "1 while the task keeps failing.", |task| {
            Some((task.state == State::Failing).into())
        }),
        ("restarts_total", "counter", "Panics and unexpected ends.", |task| Some(task.restarts.into())),
        ("last_run_seconds", "gauge", "Time since the task last woke up.", |task| task.last_run_seconds),
    ];
    let mut text = String::new();
    for (name, kind, help, value) in families {
        text += &format!("# HELP {prefix}_{name} {help}\n# TYPE {prefix}_{name} {kind}\n");
        for (program, tasks) in programs {
            for (task, value) in tasks.iter().filter_map(|task| Some((&task.name, value(task)?))) {
                let task = task.replace(['\\', '"', '\n'], "_");
                text += &format!("{prefix}_{name}{{program=\"{program}\",task=\"{task}\"}} {value}\n");
            }
        }
    }
    text
}
