//! Where the name of each service with a network of its own leads on this node, and what each instance may reach. The packet
//! filter and the hosts file both follow this.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use orama_actors::shared::facts::{Facts, Instances};
use orama_firewall::networks::{Instance, NAME_ADDRESSES, Networks, instance_address, name_address};
use orama_policy::Policy;

/// While a service takes no visitors, a gateway's connection leads to this port of it, and so is refused before it can
/// carry a request. Without a rule it could reach a listener on the node.
const CLOSED_PORT: u16 = 1;

/// Returns each address of the service's name, with the node that it leads to. This node comes first if it serves.
pub fn addresses(facts: &Facts, policy: &Policy, own: Ipv4Addr) -> Vec<(Ipv4Addr, Ipv4Addr)> {
    let mut serving = facts.placement.nodes_in_order();
    serving.retain(|(node_id, _)| facts.placement.serves_now(node_id, &policy.name));
    serving.sort_by_key(|(_, address)| *address != own);
    // While an instance moves, its address leads to another one, since clients may have cached it.
    let count = serving.len().max(policy.instance_count().map_or(0, usize::from));
    (0..NAME_ADDRESSES)
        .zip(serving.into_iter().cycle().take(count))
        .map(|(index, (_, node))| (name_address(policy.uid, index), node))
        .collect()
}

/// Returns `None` if no service has such a network, so that such a node neither forwards nor tracks anything.
pub fn plan(facts: &Facts, policies: &[Arc<Policy>]) -> Option<Networks> {
    let own = facts.node.get().identity.filter(|_| policies.iter().any(|it| it.network().is_some()))?.wg_ip;
    let names_of = |policy: &Policy| {
        let mut names = Vec::new();
        for ((name, node), port) in addresses(facts, policy, own)
            .into_iter()
            .flat_map(|it| policy.client_ports().into_iter().map(move |port| (it, port)))
        {
            let (address, at) = if node == own {
                (instance_address(policy.uid, facts.states.instances(&policy.name).serving), port)
            } else {
                (node, policy.node_port(port))
            };
            names.push((SocketAddrV4::new(name, port), SocketAddrV4::new(address, at)));
        }
        names
    };
    let mut networks = Networks::new(own);
    for (policy, network) in policies.iter().filter_map(|it| Some((it, it.network()?))) {
        networks.names.extend(names_of(policy));
        if !facts.placement.runs_here(&policy.name) && !facts.states.is_lingering(&policy.name) {
            continue;
        }
        let Instances { serving, public_port, .. } = facts.states.instances(&policy.name);
        let [mut instance, mut beside] =
            [serving, serving.other()].map(|side| Instance::new(policy.uid, side));
        instance.ports =
            policy.client_ports().into_iter().map(|port| (policy.node_port(port), port)).collect();
        instance
            .ports
            .extend(policy.https_node_port().map(|port| (port, public_port.unwrap_or(CLOSED_PORT))));
        for other in policies.iter().filter(|it| it.name == policy.name || network.reach.contains(&it.name)) {
            match other.network() {
                Some(_) => instance.names.extend(names_of(other).into_iter().map(|(name, _)| name)),
                None => instance.mesh_ports.extend(other.client_ports()),
            }
        }
        (beside.names, beside.mesh_ports) = (instance.names.clone(), instance.mesh_ports.clone());
        networks.instances.push(instance);
        networks.instances.extend(policy.overlaps().then_some(beside));
    }
    Some(networks)
}
