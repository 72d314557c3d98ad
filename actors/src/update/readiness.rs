//! Reports which services are ready on the other nodes. A node on trial uses this to tell a broken release
//! from a cluster without quorum. A peer that lies can delay the verdict, but cannot make a release pass.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use orama_protocol::routes::READINESS;
use orama_protocol::update::Serving;

use crate::shared::facts::{Facts, LocalNode};
use crate::shared::peers;

/// The most peers that are asked. This is enough to find one on which a service is ready.
const NODES_MAX: usize = 16;

pub fn of(facts: &Facts) -> BTreeMap<String, Serving> {
    let is_draining = facts.intentions.is_draining();
    let serving = |name, service| match facts.states.instances(name).public_port {
        _ if is_draining => Serving::Down,
        // Its previous process may serve, and one whose disk is full still answers.
        Some(_) => Serving::Ready,
        None => Serving::of(service),
    };
    facts.states.services().iter().map(|(name, service)| (name.clone(), serving(name, service))).collect()
}

/// Returns, for each of `services`, its state on each of the other nodes.
pub(crate) async fn ask_peers(node: &LocalNode, services: &[String]) -> BTreeMap<String, Vec<Serving>> {
    let now = node.get();
    let members =
        now.members.iter().filter(|member| member.is_node && !now.departed.contains_key(&member.node_id));
    let asked = members
        .take(NODES_MAX)
        .map(|member| peers::request(member.wg_ip, READINESS).send::<BTreeMap<String, Serving>>());
    let answers = join_all(asked).await;
    let on_each = |service: &String| {
        let states = answers.iter().filter_map(|answer| match answer {
            // A node that does not have the service is left out of the list.
            Ok(Some(services)) => services.get(service).copied(),
            Ok(None) | Err(_) => Some(Serving::Down),
        });
        (service.clone(), states.collect())
    };
    services.iter().map(on_each).collect()
}
