//! `orama node doctor`: prints the checks that a node runs on itself, each problem with its fix. Exits 1 if one failed.

use std::fmt::Write as _;

use clap::Args;
use orama_protocol::diagnosis::{AGENT_DIAGNOSIS_PATH, Check, CheckResult, Diagnosis, Topic};

use super::inspect::{self, TEXT_CHARS};
use super::outage;
use super::probe::Probe;
use super::several::Nodes;
use crate::clients::agent;
use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::{Output, on_this_cluster};
use crate::shared::selection::Node;
use crate::text;

#[derive(Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    nodes: Nodes,
}

pub fn run(args: &DoctorArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    // With JSON Lines each node already has its record.
    let ask = |probes: &[Probe]| {
        let answering = probes.iter().filter(|probe| probe.status.is_some() && !output.lines());
        answering.filter(|probe| args.nodes.has(probe.file.wg_ip)).for_each(|probe| directly(probe, output));
    };
    inspect::each(&args.nodes, Topic::Doctor, gateway, output, render, judge)
        .map_err(|failure| outage::diagnose(failure, ask))
}

fn directly(probe: &Probe, output: &Output) {
    let (id, path) = (probe.file.node_id.as_str(), format!("{AGENT_DIAGNOSIS_PATH}?topic={}", Topic::Doctor));
    match probe.agent.get(&path).and_then(|body| gateway::decode::<Diagnosis>(&path, &body)) {
        Ok(diagnosis) => output.answer_line(
            &serde_json::json!({ id: diagnosis }),
            &format!("==> {id} ({}, asked directly) <==\n{}", probe.state.name(), render(&diagnosis)),
        ),
        Err(error) => output.warning(agent::failure(error, &format!("cannot diagnose {id}")).what()),
    }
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
        let fix = on_this_cluster(&shown(&check.fix));
        // Writing to a String cannot fail.
        let _ = write!(report, "\n{}", text::wrapped(&format!("To fix {subject}: {fix}"), 0));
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
