//! Says what a removal changes for the rest of a self-hosted cluster. Pure.

use orama_protocol::fleet::is_node;
use orama_protocol::gateway::NodeReport;
use orama_protocol::peers::VOTERS;
use orama_protocol::quorum::Quorum;
use orama_protocol::states::{Keeper, NodePhase};

/// The fewest nodes that give each key a guardian to spare.
const GUARDED_NODES_MIN: usize = 5;

/// One line for each change; none if `node_id` is not a member.
pub fn changes(nodes: &[NodeReport], node_id: &str) -> Vec<String> {
    let members = || nodes.iter().filter(|node| is_node(node) && node.phase != NodePhase::Enrolling);
    let Some(leaver) = members().find(|node| node.node_id == node_id) else { return Vec::new() };
    let staying = Vec::from_iter(members().filter(|node| node.node_id != node_id && !node.leaving));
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
        lines.push("the nodes will stop unlocking each other: until there are six again, every reboot and update needs the owner's wallet".into());
    } else if staying.iter().any(is_split) && staying.len() == GUARDED_NODES_MIN {
        lines.push("each key will have one guardian to spare; after one more removal, reboots need the owner's wallet".into());
    }
    lines
}
