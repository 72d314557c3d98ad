//! `orama node doctor`: prints the checks that a node runs on itself, each problem with its fix. Exits 1 if one failed.

use std::fmt::Write as _;

use clap::Args;
use orama_protocol::diagnosis::{Check, CheckResult, Diagnosis, Topic};

use super::inspect::{self, TEXT_CHARS};
use super::several::Nodes;
use crate::failure::{Exit, Failure};
use crate::gateway::Gateway;
use crate::output::Output;
use crate::selection::Node;
use crate::text;

#[derive(Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    nodes: Nodes,
}

pub fn run(args: &DoctorArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    inspect::each(&args.nodes, Topic::Doctor, gateway, output, render, judge)
}

fn render(diagnosis: &Diagnosis) -> String {
    table(&diagnosis.checks)
}

/// The checks, then the fix for each problem.
pub fn table(checks: &[Check]) -> String {
    let shown = |text: &str| text::printable(text, TEXT_CHARS);
    let row =
        |check: &Check| [check.result.name(), &check.name, &check.target, &check.detail].map(shown).into();
    let rows: Vec<Vec<String>> = checks.iter().map(row).collect();
    let mut report = text::table(&["RESULT", "CHECK", "TARGET", "DETAIL"], &rows);
    for check in checks.iter().filter(|check| !check.fix.is_empty()) {
        let subject = shown(&format!("{} {}", check.name, check.target));
        // Writing to a String cannot fail.
        let _ = write!(report, "\n{}", text::wrapped(&format!("To fix {subject}: {}", shown(&check.fix)), 0));
    }
    report
}

fn judge(node: &Node, diagnosis: &Diagnosis) -> Result<(), Failure> {
    match diagnosis.checks.iter().filter(|check| check.result == CheckResult::Failed).count() {
        0 => Ok(()),
        failed => {
            let what = format!("{failed} of {} checks failed on {node}", diagnosis.checks.len());
            Err(Failure::new(Exit::Failed, what)
                .next("apply the fixes in the report, then run the command again"))
        }
    }
}
