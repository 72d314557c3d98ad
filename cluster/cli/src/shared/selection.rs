//! How the command line names one node: by id, name or mesh address.

use std::net::Ipv4Addr;

use clap::Args;
use orama_protocol::gateway::{FleetReport, NodeReport};

use crate::failure::{Exit, Failure};

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Node {
    /// The node's id or mesh address, or its name (except for approve, revoke, leave, promote and demote).
    #[arg(value_name = "NODE", value_parser = node_id)]
    node: Option<String>,
    /// The node's id, for example node-10.0.0.4.
    #[arg(long, value_name = "ID", value_parser = node_id)]
    node_id: Option<String>,
    /// The node's mesh address, for example 10.0.0.4.
    #[arg(long, value_name = "IP")]
    wg_ip: Option<Ipv4Addr>,
}

impl Node {
    /// The id, as far as it is known without a gateway.
    pub fn to_id(&self) -> String {
        self.address().map_or_else(|| self.name(), orama_protocol::node_id)
    }

    /// By its id, name or mesh address.
    pub fn named(name: &str) -> Self {
        Self { node: Some(name.to_owned()), node_id: None, wg_ip: None }
    }

    pub fn at(wg_ip: Ipv4Addr) -> Self {
        Self { node: None, node_id: None, wg_ip: Some(wg_ip) }
    }

    pub fn address(&self) -> Option<Ipv4Addr> {
        self.wg_ip.or_else(|| self.node.as_ref()?.parse().ok())
    }

    /// `None` if it was selected by address.
    pub fn id(&self) -> Option<&str> {
        let named = self.node.as_deref().filter(|name| name.parse::<Ipv4Addr>().is_err());
        self.node_id.as_deref().or(named)
    }

    /// The id, name or address as it was typed: one word, for JSON and for suggested commands.
    pub fn name(&self) -> String {
        self.id().map(String::from).or(self.address().map(|ip| ip.to_string())).unwrap_or_default()
    }

    pub fn find<'a>(&self, report: &'a FleetReport) -> Result<&'a NodeReport, Failure> {
        let name = self.name();
        let found = crate::shared::fleet::nodes(report).find(|node| node.is_called(&name));
        found.ok_or_else(|| self.not_found(report, "the cluster has no such node"))
    }

    /// Gives `why` as the reason, unless the operator has typed a node's public address.
    pub fn not_found(&self, report: &FleetReport, why: &str) -> Failure {
        let name = self.name();
        let behind = crate::shared::fleet::nodes(report).filter(|node| node.public_ip == name);
        let behind = Vec::from_iter(behind.map(|node| node.node_id.as_str())).join(", ");
        if behind.is_empty() {
            return Failure::new(Exit::NotFound, format!("cannot find {self}: {why}"))
                .next("`orama status` lists the nodes");
        }
        let behind = crate::text::printable(&behind, 300);
        Failure::new(Exit::NotFound, format!("cannot find {self}: that is the public address of {behind}"))
            .next("give the id or the mesh address")
    }

    /// As a URL query. Both values were checked to need no escaping.
    pub fn query(&self) -> String {
        match (self.id(), self.address()) {
            (Some(id), _) => format!("node_id={id}"),
            (None, Some(ip)) => format!("wg_ip={ip}"),
            (None, None) => String::new(),
        }
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.id(), self.address()) {
            (Some(id), _) => f.write_str(id),
            (None, Some(ip)) => write!(f, "the node at {ip}"),
            (None, None) => f.write_str("no node"),
        }
    }
}

pub fn node_id(text: &str) -> Result<String, String> {
    let plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if (1..=64).contains(&text.len()) && plain {
        Ok(text.to_owned())
    } else {
        Err("a node id has 1 to 64 letters, digits, `-`, `.` or `_`".to_owned())
    }
}

/// Returns the mesh address that a node's id contains.
pub fn address_of(node_id: &str) -> Option<Ipv4Addr> {
    node_id.strip_prefix("node-")?.parse().ok()
}
