//! `orama task`: lists, starts and stops the tasks that profiles declare, and shows their output.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use orama_protocol::tasks::{
    RunState, TASK_RUN_PATH, TASK_STOP_PATH, TaskRequest, TaskRun, TaskStatus, is_name,
};
use serde_json::json;

use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::task_runs::{self, Followed};
use crate::suggest;
use crate::text::{self, printable, printable_lines};

const EXIT_CODES: &str = "\
The exit code is the task's. It is 1 if the task has none or was interrupted, 5 if no such task exists, and 6 if its node stops
answering. Ctrl-C leaves the task running.";
const MISSING_OUTPUT: &str = "\
Without --json, the exit code is also 1 if the task has succeeded but a pipe or a file did not get all of its output.";

/// How much of a run's output a command promises.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Whole,
    /// What the node still has.
    End,
}

#[derive(Subcommand)]
pub enum TaskCommand {
    /// Shows each task with its schedule and its last run.
    List {
        /// Only the tasks of this service, with all runs that are recorded.
        #[arg(value_parser = name)]
        service: Option<String>,
    },
    /// Runs a task now on one node, and prints its output.
    #[command(after_help = format!("{EXIT_CODES}\n\n{MISSING_OUTPUT}"))]
    Run {
        #[command(flatten)]
        task: Named,
        /// The id, name or mesh address of the node [default: the first that runs the service].
        #[arg(long, value_name = "NODE")]
        node: Option<String>,
        /// Return once it has begun.
        #[arg(long)]
        no_wait: bool,
    },
    /// Prints the output of a task's last run, and follows it to its end.
    #[command(after_help = EXIT_CODES)]
    Output(Named),
    /// Sends the stop signal to the runs of a task. Its schedule goes on.
    Stop(Named),
}

#[derive(Args)]
pub struct Named {
    /// The name of the service.
    #[arg(value_parser = name)]
    service: String,
    /// The name of the task in its profile.
    #[arg(value_parser = name)]
    task: String,
}

fn name(text: &str) -> Result<String, &'static str> {
    is_name(text).then(|| text.into()).ok_or("a name is up to 32 lower-case letters, digits and dashes")
}

pub fn run(command: TaskCommand, gateway: &Gateway, output: &Output) -> Result<ExitCode, Failure> {
    match command {
        TaskCommand::List { service } => {
            list(&task_runs::list(gateway, service.as_deref())?, service.is_some(), output)
        }
        TaskCommand::Run { task, node, no_wait } => {
            let id = getrandom::u64()
                .map_err(|error| Failure::new(Exit::Failed, format!("cannot choose an id: {error}")))?;
            let id = format!("{id:016x}");
            let status = task.send(gateway, (TASK_RUN_PATH, "run"), Some(id.clone()), node)?;
            let run = status.runs.iter().find(|run| run.outcome.id == id).ok_or_else(|| task.no_run())?;
            let started = printable(&format!("{} runs on {}", task.task, run.node_id), 200);
            if !no_wait {
                output.progress(&started);
                return task.follow(gateway, run, Extent::Whole, output);
            }
            output.answer(&json!(run), &started);
        }
        TaskCommand::Output(task) => {
            let status = task_runs::list(gateway, Some(&task.service))?
                .into_iter()
                .find(|it| it.terms.task == task.task);
            return task.follow(
                gateway,
                &status.and_then(|mut it| it.runs.pop()).ok_or_else(|| task.no_run())?,
                Extent::End,
                output,
            );
        }
        TaskCommand::Stop(task) => {
            let status = task.send(gateway, (TASK_STOP_PATH, "stop"), None, None)?;
            let running = Vec::from_iter(status.runs.iter().filter(|run| run.outcome.is_running()));
            let said = if running.is_empty() { "is not running" } else { "is told to stop" };
            output.answer(&json!({ "stopping": running }), &format!("{} {said}", task.task));
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl Named {
    fn send(
        &self,
        gateway: &Gateway,
        (path, verb): (&str, &str),
        id: Option<String>,
        node_id: Option<String>,
    ) -> Result<TaskStatus, Failure> {
        let mut request = TaskRequest::default();
        (request.service, request.task, request.id, request.node_id) =
            (self.service.clone(), self.task.clone(), id, node_id);
        let status = gateway.post(path, &request).and_then(|body| gateway::decode(path, &body));
        status
            .map_err(|error| error.into_failure(&format!("cannot {verb} {} of {}", self.task, self.service)))
    }

    fn no_run(&self) -> Failure {
        Failure::new(Exit::NotFound, format!("no run of {} of {} is recorded", self.task, self.service))
            .next(format!("see `{}`", suggest::command(&["task", "list"])))
    }

    fn incomplete(&self) -> Failure {
        let what = format!("cannot print the whole output of {}: a part is missing", self.task);
        Failure::new(Exit::Failed, what)
            .next("the task itself has succeeded; see the service's log, or have the task write to a file")
    }

    fn follow(
        &self,
        gateway: &Gateway,
        run: &TaskRun,
        extent: Extent,
        output: &Output,
    ) -> Result<ExitCode, Failure> {
        let is_terminal = std::io::stdout().is_terminal();
        let mut all = Vec::new();
        let show = |bytes: &[u8]| {
            if output.json() {
                all.extend_from_slice(bytes);
            } else if is_terminal {
                output.write(&printable_lines(&String::from_utf8_lossy(bytes)));
            } else {
                output.write_bytes(bytes);
            }
        };
        let Followed { outcome, is_complete } = task_runs::follow(gateway, &self.service, run, output, show)?;
        let run = TaskRun { outcome, ..run.clone() };
        if output.json() {
            let encoded = std::str::from_utf8(&all).is_err().then(|| STANDARD.encode(&all));
            let answer = json!({
                "run": run,
                "output": String::from_utf8_lossy(&all),
                "output_base64": encoded,
                "is_complete": is_complete,
            });
            output.answer(&answer, "");
        }
        if run.outcome.state == RunState::Succeeded {
            // A terminal shows the warning, and JSON has `is_complete`. A pipe has only the exit code.
            let must_be_complete = extent == Extent::Whole && !is_terminal && !output.json();
            return if must_be_complete && !is_complete {
                Err(self.incomplete())
            } else {
                Ok(ExitCode::SUCCESS)
            };
        }
        let what = format!(
            "{} has not succeeded ({} on {}): {}",
            self.task,
            run.outcome.state.as_str(),
            run.node_id,
            run.outcome.detail
        );
        output.failure(&Failure::new(Exit::Failed, printable(&what, 600)));
        Ok(run.outcome.exit_status.filter(|status| *status != 0).unwrap_or(1).into())
    }
}

fn time(seconds: Option<i64>) -> String {
    seconds.and_then(|it| jiff::Timestamp::from_second(it).ok()).map_or("-".into(), |it| it.to_string())
}

fn list(tasks: &[TaskStatus], with_runs: bool, output: &Output) {
    let table = |header: &[&str], rows: Vec<Vec<String>>| {
        text::table(
            header,
            &Vec::from_iter(rows.iter().map(|row| row.iter().map(|it| printable(it, 200)).collect())),
        )
    };
    let row = |TaskStatus { terms, next_at, runs, .. }: &TaskStatus| {
        let schedule = terms.schedule.iter().chain(&terms.time_zone).map(String::as_str);
        let when =
            Vec::from_iter(schedule.chain(terms.before_version.then_some("before a version"))).join(", ");
        let last = runs
            .last()
            .map_or("-".into(), |run| format!("{} {}", time(Some(run.began_at)), run.outcome.state.as_str()));
        vec![
            terms.service.clone(),
            terms.task.clone(),
            if when.is_empty() { "on command".into() } else { when },
            time(*next_at),
            last,
        ]
    };
    let mut text = table(&["SERVICE", "TASK", "RUNS", "NEXT", "LAST"], tasks.iter().map(row).collect());
    let row = |(task, run): (&TaskStatus, &TaskRun)| {
        let cause = run.version.map(|it| format!("version {it}")).or(run.due_at.map(|_| "schedule".into()));
        let result = format!("{} {}", run.outcome.state.as_str(), run.outcome.detail);
        vec![
            task.terms.task.clone(),
            time(Some(run.began_at)),
            cause.unwrap_or("command".into()),
            run.node_id.clone(),
            result,
        ]
    };
    let runs =
        Vec::from_iter(tasks.iter().flat_map(|task| task.runs.iter().map(move |run| (task, run))).map(row));
    if with_runs && !runs.is_empty() {
        text += &format!("\n{}", table(&["TASK", "BEGAN", "CAUSE", "NODE", "RESULT"], runs));
    }
    tasks
        .iter()
        .flat_map(|task| &task.problem)
        .for_each(|problem| text += &format!("\n{}", printable(problem, 1000)));
    let none = "no service that runs has a task; add [task.NAME] to a profile";
    output.answer(&json!({ "tasks": tasks }), if tasks.is_empty() { none } else { text.trim_end() });
}
