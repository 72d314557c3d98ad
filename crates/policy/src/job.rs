//! `[job]`: a service that runs to completion, once or at an interval.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::error::Report;
use crate::fields::{number, seconds};
use crate::spanned::Spanned;
use crate::{Policy, raw};

const DEFAULT_TIMEOUT_SECONDS: u64 = 3600;
const EVERY_MAX_SECONDS: u64 = 31 * 86_400;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Job")]
pub(crate) struct RawJob {
    /// From the start of one run to the start of the next. Without this field it runs once at each start.
    #[schemars(range(min = 1, max = 2_678_400))]
    every_seconds: Option<Spanned<i64>>,
    /// A run that takes longer is stopped, and has failed. Default 3600, or every_seconds if that is less.
    #[schemars(range(min = 1, max = 86_400))]
    timeout_seconds: Option<Spanned<i64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Job {
    pub every: Option<Duration>,
    pub timeout: Duration,
}

impl Job {
    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Option<Self> {
        let RawJob { every_seconds, timeout_seconds } = file.job.as_ref()?;
        let every = number(report, "every_seconds", every_seconds, 1..=EVERY_MAX_SECONDS, EVERY_MAX_SECONDS);
        let timeout = seconds(report, "timeout_seconds", timeout_seconds, every.min(DEFAULT_TIMEOUT_SECONDS));
        if let Some(field) = timeout_seconds.as_ref().filter(|_| timeout.as_secs() > every) {
            let what =
                format!("`timeout_seconds` is above `every_seconds` ({every}), but runs cannot overlap");
            report.add(field.span(), what);
        }
        let of_daemons = [
            ("[readiness]", file.readiness.is_some()),
            ("[liveness]", file.liveness.is_some()),
            ("[reload]", file.reload.is_some()),
            ("[tls]", file.tls.is_some()),
            ("[https]", file.https.is_some()),
            ("[cluster]", !file.cluster.join.is_empty() || file.cluster.members.is_some()),
            // Each backup would stop a run, or start one.
            ("[backup]", file.backup.is_some()),
        ];
        for (table, _) in of_daemons.iter().filter(|(_, is_set)| *is_set) {
            report.add(file.name.span(), format!("a [job] does not keep running, so it cannot have {table}"));
        }
        Some(Self { every: every_seconds.as_ref().map(|_| Duration::from_secs(every)), timeout })
    }
}

impl fmt::Display for Job {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when =
            self.every.map_or_else(|| "once".to_owned(), |every| format!("every {} s", every.as_secs()));
        write!(out, "runs {when}, for at most {} s", self.timeout.as_secs())
    }
}

impl Policy {
    pub fn job(&self) -> Option<Job> {
        self.0.job
    }
}
