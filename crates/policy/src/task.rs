//! `[task.NAME]`: a program that runs to completion in the service's sandbox, on one node of the cluster.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::error::Report;
use crate::fields::{bounded, number, seconds, service_name, shown_path, template};
use crate::schedule::{Schedule, ScheduleError};
use crate::spanned::Spanned;
use crate::{Command, Policy, raw};

pub const TASKS_MAX: usize = 16;
/// With the service's name it must fit into the name of an alarm.
const NAME_LIMIT_BYTES: usize = 24;
const DEFAULT_TIMEOUT_SECONDS: u64 = 3600;
const RETRIES_MAX: u64 = 10;
const CATCH_UP_SECONDS: std::ops::RangeInclusive<u64> = 60..=366 * 86_400;
/// The pause before the first retry, which doubles up to the longest. Kubernetes has the same for a Job.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(10);
const LONGEST_RETRY_PAUSE: Duration = Duration::from_secs(360);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Task")]
pub(crate) struct RawTask {
    /// The program and its arguments. In a deployed image it is found through PATH, and the image's entry point is not run.
    #[schemars(length(min = 1, max = 256))]
    command: Vec<Spanned<String>>,
    /// Runs it once before each new version of a deployed service. A failure stops the deployment.
    #[serde(default)]
    before_version: bool,
    /// A cron expression: minute, hour, day, month and weekday, or a word such as @daily.
    schedule: Option<Spanned<String>>,
    /// The time zone of the schedule, such as Europe/Berlin. Default UTC.
    time_zone: Option<Spanned<String>>,
    /// A scheduled run that cannot start within this time is missed. Without this field it may start until the next is due.
    #[schemars(range(min = 60, max = 31_622_400))]
    catch_up_seconds: Option<Spanned<i64>>,
    /// What a run does while another of this task is under way. Default wait.
    #[serde(default)]
    overlap: Overlap,
    /// How often a failed attempt is repeated on its node. Default 0.
    #[schemars(range(min = 0, max = 10))]
    retries: Option<Spanned<i64>>,
    /// An attempt that takes longer gets the stop signal, and has failed. Default 3600.
    #[schemars(range(min = 1, max = 86_400))]
    timeout_seconds: Option<Spanned<i64>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// It starts when the other has ended.
    #[default]
    Wait,
    /// It starts beside the other.
    Allow,
    /// It stops the other, and then starts.
    Replace,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    pub name: String,
    pub command: Command,
    pub is_before_version: bool,
    pub schedule: Option<Schedule>,
    pub catch_up: Option<Duration>,
    pub overlap: Overlap,
    pub retries: u32,
    pub timeout: Duration,
}

impl Task {
    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Vec<Self> {
        if let Some(extra) = file.task.keys().nth(TASKS_MAX) {
            report.add(extra.span(), format!("more than {TASKS_MAX} tasks"));
        }
        if let Some((second, _)) = file.task.iter().filter(|(_, it)| it.before_version).nth(1) {
            report.add(second.span(), "only one task can have `before_version`; let it start a script");
        }
        file.task.iter().take(TASKS_MAX).filter_map(|(name, raw)| raw.check(report, name, file)).collect()
    }

    /// Returns the pause after that many failed attempts.
    pub fn retry_pause(failures: u32) -> Duration {
        orama_failure::pause(FIRST_RETRY_PAUSE, LONGEST_RETRY_PAUSE, failures.saturating_sub(1))
    }

    /// Returns the longest that a run can take, if each attempt needs this grace to stop.
    pub fn limit(&self, grace: Duration) -> Duration {
        (self.timeout + grace) * (self.retries + 1)
            + (1..=self.retries).map(Self::retry_pause).sum::<Duration>()
    }
}

impl RawTask {
    fn check(&self, report: &mut Report<'_>, name: &Spanned<String>, file: &raw::File) -> Option<Task> {
        let is_deployed = file.root.as_ref().is_some_and(|root| root.is_image());
        let Some((program, arguments)) =
            self.command.split_first().filter(|(first, _)| !first.get_ref().is_empty())
        else {
            report.add(name.span(), "`command` is a program and its arguments");
            return None;
        };
        for (is_wrong, what) in [
            (name.get_ref().len() > NAME_LIMIT_BYTES, "the name of a task has at most 24 characters"),
            (self.before_version && !is_deployed, "`before_version` needs a deployed image; use [[prepare]]"),
            (
                self.before_version && !file.prepare.is_empty(),
                "`before_version` and [[prepare]] exclude each other",
            ),
            (self.schedule.is_none() && self.time_zone.is_some(), "`time_zone` needs `schedule`"),
            (
                self.schedule.is_none() && self.catch_up_seconds.is_some(),
                "`catch_up_seconds` needs `schedule`",
            ),
            (program.get_ref().contains('\0'), "`command` contains a NUL byte"),
            (
                file.root.is_none()
                    && file.binary.as_ref().is_some_and(|it| it.get_ref() != program.get_ref()),
                "this `command` needs [root]: without it a service has only its binary",
            ),
        ] {
            if is_wrong {
                report.add(name.span(), what);
            }
        }
        let program =
            if is_deployed { program.get_ref().into() } else { shown_path(report, "command", program) };
        let has_data = !file.filesystem.writable.is_empty() || is_deployed;
        let args =
            bounded(report, arguments, "command").map(|text| template(report, text, has_data)).collect();
        let catch_up = number(report, "catch_up_seconds", &self.catch_up_seconds, CATCH_UP_SECONDS, 0);
        Some(Task {
            name: service_name(report, "task", name),
            command: Command { program, args },
            is_before_version: self.before_version,
            schedule: self.schedule(report),
            catch_up: (catch_up > 0).then(|| Duration::from_secs(catch_up)),
            overlap: self.overlap,
            retries: number(report, "retries", &self.retries, 0..=RETRIES_MAX, 0) as u32,
            timeout: seconds(report, "timeout_seconds", &self.timeout_seconds, DEFAULT_TIMEOUT_SECONDS),
        })
    }

    fn schedule(&self, report: &mut Report<'_>) -> Option<Schedule> {
        let (expression, zone) = (self.schedule.as_ref()?, self.time_zone.as_ref());
        let parsed = Schedule::parse(expression.get_ref(), zone.map_or("UTC", |it| it.get_ref()));
        let explain = |error| match error {
            ScheduleError::Expression(why) => {
                report.add(expression.span(), format!("`schedule` is invalid: {why}"))
            }
            ScheduleError::TimeZone => report
                .add(zone.unwrap_or(expression).span(), "`time_zone` must be a name such as Europe/Berlin"),
        };
        parsed.map_err(explain).ok()
    }
}

impl Overlap {
    pub fn name(self) -> &'static str {
        match self {
            Self::Wait => "wait",
            Self::Allow => "allow",
            Self::Replace => "replace",
        }
    }
}

impl fmt::Display for Task {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} runs `{}` on command", self.name, self.command)?;
        if self.is_before_version {
            write!(out, " and before each version")?;
        }
        if let Some(schedule) = &self.schedule {
            write!(out, " and at `{}` in {}", schedule.expression(), schedule.time_zone())?;
        }
        if let Some(late) = self.catch_up {
            write!(out, ", at most {} s late", late.as_secs())?;
        }
        write!(
            out,
            " (timeout {} s, retries {}, overlap {})",
            self.timeout.as_secs(),
            self.retries,
            self.overlap.name()
        )
    }
}

impl Policy {
    /// They are sorted by name.
    pub fn tasks(&self) -> &[Task] {
        &self.0.tasks
    }

    pub fn task_before_version(&self) -> Option<&Task> {
        self.tasks().iter().find(|task| task.is_before_version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Direction, Sets};

    fn parse(rest: &str) -> Result<Policy, String> {
        let text =
            format!("version = 1\nname = 'a'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n{rest}");
        Policy::parse("a.toml", &text, &Sets::builtin()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_task_is_explained_and_its_program_is_a_right() {
        let task =
            "task.b = { command = ['/b', '${name}'], schedule = '@daily', retries = 2, timeout_seconds = 5 }";
        let policy = parse(&format!("{task}\n[root]")).unwrap();
        let said =
            "b runs `/b ${name}` on command and at `@daily` in UTC (timeout 5 s, retries 2, overlap wait)";
        assert!(format!("{:?}", crate::explain(&policy)).contains(said));
        assert_eq!(policy.tasks()[0].limit(Duration::from_secs(1)).as_secs(), 3 * 6 + 10 + 20);
        let changes = crate::diff(&parse("[root]").unwrap(), &policy);
        let has =
            |direction, text| changes.iter().any(|it| it.direction == direction && it.text.contains(text));
        assert!(has(Direction::Gained, "may execute /b") && has(Direction::Changed, said), "{changes:?}");
    }

    #[test]
    fn a_wrong_task_is_refused_with_its_reason() {
        let (image, migration) = ("root.image = true", "{ command = ['x'], before_version = true }");
        for (rest, error) in [
            ("task.b.command = []".into(), "a program and its arguments"),
            ("task.b.command = ['/b']".into(), "needs [root]"),
            ("task.B.command = ['/a']".into(), "lower-case"),
            ("task.b.command = ['/a', '${secret}']".into(), "only private files"),
            ("task.b.command = ['b']\n[root]".into(), "absolute"),
            ("task.b = { command = ['/a'], before_version = true }".into(), "needs a deployed image"),
            ("task.b = { command = ['/a'], schedule = '0 0 31 4 *' }".into(), "never comes"),
            (
                "task.b = { command = ['/a'], schedule = '@daily', time_zone = 'CEST' }".into(),
                "Europe/Berlin",
            ),
            ("task.b = { command = ['/a'], time_zone = 'UTC' }".into(), "needs `schedule`"),
            ("task.b = { command = ['/a'], overlap = 'forbid' }".into(), "wait"),
            (format!("{image}\ntask.b = {migration}\ntask.c = {migration}"), "only one task"),
        ] {
            let found: String = parse(&rest).unwrap_err();
            assert!(found.contains(error), "{rest}: {found}");
        }
        assert!(parse(&format!("{image}\ntask.b = {migration}")).unwrap().task_before_version().is_some());
    }
}
