//! Polls the fleet report until a newly enrolled node is running, and prints each step once.

use std::net::Ipv4Addr;
use std::time::Duration;

use orama_protocol::enroll::EnrollResponse;
use orama_protocol::gateway::{CLUSTER_PATH, NodeReport};
use orama_protocol::states::NodePhase;

use crate::clients::agent::Grace;
use crate::clients::gateway::{CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::{self, Output};
use crate::shared::fleet;
use crate::text;
use crate::wait::Wait;

/// Between two polls: a provisioning step takes seconds.
const PAUSE: Duration = Duration::from_secs(1);
/// Reports in a row without the node until it counts as gone.
const ABSENCES_MAX: u32 = 2;
/// How long to wait for a new worker's port 443. It opens within seconds, unless a firewall blocks it.
const FORWARDING_LIMIT: Duration = Duration::from_secs(15);

/// What one look at the report says about the node.
enum Sight {
    Running(Box<NodeReport>),
    /// On its way, with a line for the operator.
    Step(String),
    Failed(String),
    /// Not in the report.
    Absent,
}

/// Polls until the node is running and healthy apart from added services, has failed, or `wait` has passed.
pub fn until_running(
    enrolled: &EnrollResponse,
    wait: Duration,
    gateway: &Gateway,
) -> Result<NodeReport, Failure> {
    let node_id = text::printable(&enrolled.node_id, 64);
    let mut waiting = Wait::up_to(wait).every(PAUSE);
    let (mut absences, mut grace) = (0, Grace::default());
    let mut last = String::new();
    loop {
        let seen = look(&enrolled.node_id, gateway, |names| grace.gives_up(&node_id, names, &waiting));
        match seen {
            Ok(Sight::Running(node)) => return Ok(*node),
            Ok(Sight::Failed(reason)) => return Err(failed(&node_id, &reason)),
            Ok(Sight::Absent) => absences += 1,
            Ok(Sight::Step(step)) => {
                absences = 0;
                last = step;
            }
            // The gateway may be restarting; any other refusal will not get better.
            Err(error) if error.is_transient() => {
                last = orama_failure::chain(&error);
            }
            Err(error) => {
                return Err(error.into_failure(&format!("{node_id} is enrolled, but cannot be followed")));
            }
        }
        // The gateway stores a node before it answers the enrollment, and forgets it when provisioning fails.
        if absences >= ABSENCES_MAX {
            return Err(failed(&node_id, if last.is_empty() { "the gateway forgot it" } else { &last }));
        }
        if !waiting.again(&last) {
            let waited = text::span(wait.as_secs());
            let last = if last.is_empty() { "no step was reported" } else { &last };
            let what = format!("{node_id} is enrolled, but was not running after {waited}: {last}");
            return Err(Failure::new(Exit::Unfinished, what)
                .next(format!("check again with `orama node status --node-id {node_id}`")));
        }
    }
}

/// Waits until the worker forwards connections, since it reports healthy before it has found a control-plane
/// node. The request carries no credential.
pub fn until_forwarding(ip: Ipv4Addr, output: &Output) -> Result<(), Failure> {
    let (worker, mut wait) = (Gateway::unknown(&format!("https://{ip}"))?, Wait::up_to(FORWARDING_LIMIT));
    while !matches!(worker.poll(CLUSTER_PATH), Ok(_) | Err(CallError::Status { .. })) {
        if !wait.again("waiting for the worker to forward connections") {
            output.warning(&format!(
                "TCP port 443 of {ip} does not answer from here; to use it as a gateway, open that port"
            ));
            break;
        }
    }
    Ok(())
}

fn look(
    node_id: &str,
    gateway: &Gateway,
    mut gives_up: impl FnMut(&[String]) -> bool,
) -> Result<Sight, CallError> {
    let report = super::several::current_report(gateway)?;
    let seen = match report.nodes.iter().find(|node| node.node_id == node_id).cloned() {
        Some(node)
            if node.phase == NodePhase::Running && node.reachable && gives_up(&node.unhealthy_services) =>
        {
            Sight::Running(Box::new(node))
        }
        node => sight(node),
    };
    if let Sight::Running(new) = &seen {
        let is_former =
            |old: &&NodeReport| fleet::successor(&report, old).is_some_and(|it| it.node_id == node_id);
        for old in fleet::nodes(&report).filter(is_former) {
            output::warn(&text::printable(&fleet::step_for_reflashed(old, new), 300));
        }
    }
    Ok(seen)
}

fn sight(node: Option<NodeReport>) -> Sight {
    let Some(node) = node else { return Sight::Absent };
    let phase = text::printable(&node.phase, 64);
    let detail = text::printable(&node.detail, 300);
    if node.phase == NodePhase::Failed {
        return Sight::Failed(if detail.is_empty() { "no reason given".to_owned() } else { detail });
    }
    if node.phase == NodePhase::Running && node.reachable && node.healthy {
        return Sight::Running(Box::new(node));
    }
    let mut step = phase;
    if !detail.is_empty() {
        step.push_str(": ");
        step.push_str(&detail);
    }
    if !node.unhealthy_services.is_empty() {
        step.push_str(", waiting for ");
        step.push_str(&text::printable(&node.unhealthy_services.join(", "), 200));
    }
    Sight::Step(step)
}

pub fn failed(node_id: &str, reason: &str) -> Failure {
    Failure::new(Exit::Failed, format!("{node_id} could not be provisioned: {reason}"))
        .next("the node is back in enrollment mode with a new code: remove the cause, then enroll it with a new invite")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(phase: &str, reachable: bool, healthy: bool, detail: &str) -> Option<NodeReport> {
        Some(NodeReport {
            node_id: "node-10.0.0.4".into(),
            wg_ip: "10.0.0.4".into(),
            public_ip: "192.0.2.4".into(),
            role: "agent".into(),
            reachable,
            healthy,
            phase: phase.into(),
            version: "1.0.0".into(),
            unhealthy_services: if healthy { vec![] } else { vec!["rqlite".into()] },
            detail: detail.into(),
            ..NodeReport::default()
        })
    }

    #[test]
    fn only_a_reachable_healthy_running_node_ends_the_wait() {
        assert!(matches!(sight(node("running", true, true, "")), Sight::Running(_)));
        for waiting in [
            node("running", false, true, ""),
            node("running", true, false, ""),
            node("enrolling", false, false, "formatting"),
        ] {
            assert!(matches!(sight(waiting), Sight::Step(_)));
        }
        let Sight::Step(step) = sight(node("enrolling", false, false, "storing share 2 of 5\u{1b}[2J"))
        else {
            panic!("an enrolling node is on its way");
        };
        assert_eq!(step, "enrolling: storing share 2 of 5 [2J, waiting for rqlite");
    }

    #[test]
    fn failure_and_absence_are_told_apart() {
        let failed = sight(node("failed", false, false, "guardian 10.0.0.13 refused"));
        assert!(matches!(failed, Sight::Failed(reason) if reason == "guardian 10.0.0.13 refused"));
        assert!(matches!(sight(None), Sight::Absent));
    }
}
