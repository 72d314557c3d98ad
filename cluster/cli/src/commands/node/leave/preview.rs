//! Says what a removal changes for the rest of the cluster.

use orama_protocol::fleet::is_node;
use orama_protocol::gateway::{FleetReport, NodeReport};
use orama_protocol::peers::VOTERS;
use orama_protocol::quorum::Quorum;
use orama_protocol::states::{Keeper, NodePhase};

use crate::clients::gateway::Gateway;
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::fleet::{self, GUARDED_NODES_MIN};

const UNKNOWN: &str = "cannot tell what the removal changes";
const TO_WALLET: &str = "the nodes will stop unlocking each other: until there are six again, every reboot and update \
                         needs the owner's wallet";
const NO_SPARE: &str = "a key will have no guardian to spare, so reboots and updates will be refused until you add a node \
                        or a guardian host";

pub fn show(node_id: &str, gateway: &Gateway, output: &Output) {
    match fleet::fetch(&gateway.for_diagnosis()) {
        Ok((_, report)) => {
            let lines = changes(&report.nodes, node_id).into_iter();
            lines.chain(rotation(&report, node_id)).for_each(|line| output.progress(&line));
        }
        Err(error) => output.warning(error.into_failure(UNKNOWN).what()),
    }
}

/// Warns of too few guardians under an external gateway, which cannot return keys to the wallet.
pub fn show_external(node_id: &str, gateway: &Gateway, output: &Output) {
    // If the gateway does not answer, the removal itself reports that.
    let report = fleet::fetch(&gateway.for_diagnosis());
    if report.is_ok_and(|(_, report)| leaves_no_spare(&report.nodes, node_id)) {
        output.warning(NO_SPARE);
    }
}

/// Hosts may be guardians too, so this goes by each key's number of shares, and not by the number of nodes.
fn leaves_no_spare(nodes: &[NodeReport], node_id: &str) -> bool {
    let mut keys = staying(nodes, node_id).into_iter().filter_map(|node| node.custody.as_ref());
    members(nodes).any(|node| node.node_id == node_id)
        && keys.any(|key| key.keeper == Keeper::Guardians && usize::from(key.n) < GUARDED_NODES_MIN)
}

/// Whether this removal may return the other nodes' keys to the wallet.
pub fn returns_keys(node_id: &str, gateway: &Gateway) -> Result<bool, Failure> {
    let (_, report) = fleet::fetch(gateway).map_err(|error| error.into_failure(UNKNOWN))?;
    let staying = staying(&report.nodes, node_id);
    // A node that does not report its key may have it split.
    let may_be_split =
        |node: &&NodeReport| node.custody.as_ref().is_none_or(|key| key.keeper != Keeper::Wallet);
    Ok(staying.len() < GUARDED_NODES_MIN && staying.iter().any(may_be_split))
}

/// Returns a notice if the removal makes a rotation due. A control-plane node has the cluster secret from the
/// start of its enrollment.
fn rotation(report: &FleetReport, node_id: &str) -> Option<String> {
    let has_secret = fleet::nodes(report).any(|node| node.node_id == node_id && !node.worker);
    (has_secret && fleet::nodes(report).count() > 1).then(|| {
        format!(
            "its disk has the cluster secret, so the status will ask for `orama cluster rotate`, which withdraws all API \
             keys and changes passwords; if the disk is erased or trusted, `orama node trust-disk {node_id}` is enough"
        )
    })
}

/// One line for each change; none if `node_id` is not a member.
fn changes(nodes: &[NodeReport], node_id: &str) -> Vec<String> {
    let Some(leaver) = members(nodes).find(|node| node.node_id == node_id) else { return Vec::new() };
    let staying = staying(nodes, node_id);
    if staying.is_empty() {
        return vec!["this is the last node: the cluster and all of its data will be gone".into()];
    }
    let control_plane = staying.iter().filter(|node| !node.worker).count();
    let mut lines = vec![format!("nodes that will stay: {} ({control_plane} control plane)", staying.len())];
    let tolerated = |nodes: usize| nodes.min(VOTERS).saturating_sub(Quorum::majority_of(nodes.min(VOTERS)));
    if !leaver.worker && tolerated(control_plane) < tolerated(control_plane + 1) {
        lines.push(match tolerated(control_plane) {
            0 => "the databases will stop whenever a control-plane node is down".into(),
            left => format!(
                "the databases will survive the failure of {left} control-plane node instead of {}",
                left + 1
            ),
        });
    }
    let is_split =
        |node: &&NodeReport| node.custody.as_ref().is_some_and(|key| key.keeper == Keeper::Guardians);
    if staying.iter().any(is_split) && staying.len() < GUARDED_NODES_MIN {
        lines.push(TO_WALLET.into());
    } else if staying.iter().any(is_split) && staying.len() == GUARDED_NODES_MIN {
        lines.push("each key will have one guardian to spare; after one more removal, reboots need the owner's wallet".into());
    }
    lines
}

fn members(nodes: &[NodeReport]) -> impl Iterator<Item = &NodeReport> {
    nodes.iter().filter(|node| is_node(node) && node.phase != NodePhase::Enrolling)
}

fn staying<'a>(nodes: &'a [NodeReport], leaver: &str) -> Vec<&'a NodeReport> {
    members(nodes).filter(|node| node.node_id != leaver && !node.leaving).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::fleet::tests::report;

    fn said(nodes: usize) -> String {
        changes(&report(nodes, 0, 5).nodes, "node-10.0.0.0").join("\n")
    }

    #[test]
    fn only_a_control_plane_node_that_leaves_others_behind_is_warned_of_a_rotation() {
        let mut three = report(3, 0, 5);
        three.nodes[1].worker = true;
        let warned = [0, 1, 7].map(|last| rotation(&three, &format!("node-10.0.0.{last}")).is_some());
        assert_eq!(warned, [true, false, false]);
        assert_eq!(rotation(&report(1, 0, 5), "node-10.0.0.0"), None);
    }

    #[test]
    fn each_size_is_told_what_it_loses() {
        for (nodes, words, is_said) in [
            (7, "wallet", false),
            (6, "one guardian to spare", true),
            (6, "databases", false),
            (5, TO_WALLET, true),
            (5, "failure of 1 control-plane node instead of 2", true),
            (4, "databases", false),
            (3, "the databases will stop", true),
            (1, "the last node", true),
        ] {
            assert_eq!(said(nodes).contains(words), is_said, "{nodes} nodes: {words}");
        }
    }

    #[test]
    fn an_external_gateway_counts_the_guardians_of_each_key() {
        for (guardians, leaver, is_warned) in [(4, 0, true), (5, 0, false), (4, 9, false)] {
            let mut nodes = report(5, 0, 4).nodes;
            nodes.iter_mut().flat_map(|node| &mut node.custody).for_each(|key| key.n = guardians);
            assert_eq!(leaves_no_spare(&nodes, &format!("node-10.0.0.{leaver}")), is_warned, "{guardians}");
        }
    }
}
