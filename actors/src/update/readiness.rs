//! Which services are ready on the other nodes. A node on trial asks, to tell a broken release from a cluster without
//! quorum. A peer that lies can delay the verdict, but cannot make a release pass.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use orama_protocol::update::Serving;

use super::source::{self, Source};
use crate::facts::Facts;

pub const PATH: &str = "/readiness";
/// Short, as the trial measures its time in checks.
const TIME_LIMIT: Duration = Duration::from_secs(2);
const LIMIT_BYTES: usize = 16 << 10;
/// Nodes that are asked: enough to find one on which a service is ready.
const NODES_MAX: usize = 16;

pub fn of(facts: &Facts) -> BTreeMap<String, Serving> {
    facts.services().iter().map(|(name, service)| (name.clone(), Serving::of(service))).collect()
}

/// For each of `services`, how it does on each other node.
pub async fn of_peers(facts: &Facts, services: &[String]) -> BTreeMap<String, Vec<Serving>> {
    let (node, Ok(client)) = (facts.node(), source::client()) else { return BTreeMap::new() };
    let members =
        node.members.iter().filter(|member| member.is_node && !node.departed.contains_key(&member.node_id));
    let asked = members.take(NODES_MAX).map(async |member| {
        let base = Source::Node { name: member.node_id.clone(), address: member.wg_ip }.base();
        let answer = source::get(&client, &format!("{base}{PATH}"), TIME_LIMIT, LIMIT_BYTES).await;
        answer.map(|body| serde_json::from_slice::<BTreeMap<String, Serving>>(&body?).ok())
    });
    let answers = join_all(asked).await;
    let on_each = |service: &String| {
        let states = answers.iter().filter_map(|answer| match answer {
            // Nothing for a node that does not have the service.
            Ok(Some(services)) => services.get(service).copied(),
            // An older agent: it is unlocked, and no more is known.
            Ok(None) => Some(Serving::Unready),
            Err(_) => Some(Serving::Down),
        });
        (service.clone(), states.collect())
    };
    services.iter().map(on_each).collect()
}
