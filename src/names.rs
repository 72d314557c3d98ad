//! Names of the cluster's machines and services, in the hosts file that services and the node's CoreDNS read.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use orama_actors::shared::facts::{Facts, NodeFacts};
use orama_firewall::networks::{Side, instance_address};
use orama_policy::Policy;
use orama_volume::vault::{VaultError, ensure_directory, write_atomically};

/// Writes the hosts file, and starts a task that rewrites it whenever the cluster or its services change.
pub fn keep(file: &Path, facts: &Facts) -> Result<(), VaultError> {
    ensure_directory(file.parent().unwrap_or(file), 0o755, None)?;
    let (tasks, file, facts) = (&facts.tasks, PathBuf::from(file), facts.clone());
    let (changes, placed) = (facts.node.watch(), facts.profiles.watch());
    let current = move || {
        let hostname = |node_id: &str, service: &str| {
            let name =
                facts.profiles.policy(service).map_or_else(|| service.to_owned(), |it| it.hostname.clone());
            facts.placement.runs_on(node_id, service).then_some(name)
        };
        let (apart, shared): (Vec<_>, Vec<_>) =
            facts.profiles.policies().into_iter().partition(|it| it.network().is_some());
        let services = Vec::from_iter(shared.iter().map(|policy| policy.name.clone()));
        let mut text = text(
            &facts.node.get(),
            &services,
            |node_id, service| facts.placement.serves_now(node_id, service),
            hostname,
        );
        text.extend(apart.iter().map(|policy| of_own_network(&facts, policy)));
        text
    };
    let written = RefCell::new(current());
    write_atomically(&file, written.borrow().as_bytes(), 0o644)?;
    tasks.forever("hosts-file", async move || {
        let (mut changes, mut placed) = (changes.clone(), placed.clone());
        loop {
            tokio::select! {
                Ok(()) = changes.changed() => {}
                Ok(()) = placed.changed() => {}
                else => return,
            }
            let text = current();
            if text == *written.borrow() {
                continue;
            }
            match write_atomically(&file, text.as_bytes(), 0o644) {
                Ok(()) => *written.borrow_mut() = text,
                Err(error) => {
                    tracing::error!("cannot write the hosts file: {}", orama_failure::chain(&error))
                }
            }
        }
    });
    Ok(())
}

fn of_own_network(facts: &Facts, policy: &Policy) -> String {
    let Some(own) = facts.node.get().identity else { return String::new() };
    let addresses = crate::own_networks::addresses(facts, policy, own.wg_ip).into_iter();
    let names = addresses.map(|(address, _)| format!("{address} {}.orama.internal\n", policy.name));
    let is_named = facts.placement.runs_here(&policy.name) && policy.hostname != "localhost";
    let line =
        |side: Side| format!("{} {}\n", instance_address(policy.uid, side), side.name(&policy.hostname));
    names.chain([Side::A, Side::B].into_iter().filter(|_| is_named).map(line)).collect()
}

/// `hostname` gives that of a service on a node, if it runs there.
fn text(
    node: &NodeFacts,
    services: &[String],
    serves: impl Fn(&str, &str) -> bool,
    hostname: impl Fn(&str, &str) -> Option<String>,
) -> String {
    let mut text = String::from("# written by orama-agent\n127.0.0.1 localhost\n::1 localhost\n");
    let mut line = |address: Ipv4Addr, node_id: &str, is_node: bool, more: &str| {
        // Writing to a String cannot fail.
        let _ = write!(text, "{address} {node_id}.nodes.orama.internal{more}");
        for service in services.iter().filter(|service| is_node && serves(node_id, service)) {
            let _ = write!(text, " {service}.orama.internal");
        }
        text.push('\n');
    };
    if let Some(own) = &node.identity {
        line(own.wg_ip, &own.node_id, true, " node.orama.internal");
        for member in &node.members {
            line(member.wg_ip, &member.node_id, member.is_node, "");
        }
        // Each hostname gets its own line, because the first name on a line is the canonical one.
        let here = services.iter().filter_map(|service| hostname(&own.node_id, service));
        for name in here.filter(|name| name != "localhost") {
            let _ = writeln!(text, "{} {name}", own.wg_ip);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use orama_actors::shared::facts::{Identity, Member};

    use super::*;

    #[test]
    fn nodes_have_the_services_placed_on_them_and_hosts_have_none() {
        let member = |last: u8, is_node| Member {
            wg_ip: [10, 0, 0, last].into(),
            node_id: format!("node-10.0.0.{last}"),
            is_node,
        };
        let mut node = Facts::default().node.get();
        let services = ["olric".to_owned(), "rqlite".to_owned()];
        node.members = vec![member(5, true), member(11, false)];
        let runs_on = |node_id: &str, service: &str| (node_id, service) != ("node-10.0.0.5", "olric");
        let hostname = |_: &str, service: &str| Some(service.replace("olric", "cache"));
        assert_eq!(
            text(&node, &services, runs_on, hostname),
            "# written by orama-agent\n127.0.0.1 localhost\n::1 localhost\n"
        );
        node.identity =
            Some(Identity { node_id: "node-10.0.0.4".into(), wg_ip: [10, 0, 0, 4].into(), first: None });
        let text = text(&node, &services, runs_on, hostname);
        let lines: Vec<&str> = text.lines().skip(3).collect();
        assert_eq!(
            lines,
            [
                "10.0.0.4 node-10.0.0.4.nodes.orama.internal node.orama.internal olric.orama.internal rqlite.orama.internal",
                "10.0.0.5 node-10.0.0.5.nodes.orama.internal rqlite.orama.internal",
                "10.0.0.11 node-10.0.0.11.nodes.orama.internal",
                "10.0.0.4 cache",
                "10.0.0.4 rqlite",
            ]
        );
    }
}
