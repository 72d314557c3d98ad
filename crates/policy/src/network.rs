//! The `[network]` section: a deployed service has a network namespace of its own, and reaches only the services that it
//! names. Other nodes reach each of its ports at a port of the node's mesh address.

use std::ops::Range;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::error::Report;
use crate::fields::{bounded, number};
use crate::spanned::Spanned;
use crate::{Policy, raw};

/// They lie above the ports of the shipped services, and below those that the kernel chooses.
const NODE_PORTS: Range<u32> = 10_000..32_768;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Network")]
pub(crate) struct RawNetwork {
    /// The TCP ports at which other services and `orama connect` reach it.
    #[serde(default)]
    #[schemars(length(max = 32), inner(range(min = 1, max = 65_535)))]
    ports: Vec<Spanned<i64>>,
    /// The services that it may connect to, as NAME.orama.internal.
    #[serde(default)]
    #[schemars(length(max = 32))]
    reach: Vec<Spanned<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    pub ports: Vec<u16>,
    pub reach: Vec<String>,
}

impl Network {
    /// Each entry becomes rules of the packet filter.
    const ENTRIES_MAX: usize = 32;

    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Option<Self> {
        let raw = file.network.as_ref()?;
        if !file.root.as_ref().is_some_and(crate::own_root::RawRoot::is_image) {
            report.add(file.name.span(), "only a deployed image can have [network]");
        }
        if raw.ports.len().max(raw.reach.len()) > Self::ENTRIES_MAX {
            report.add(
                file.name.span(),
                format!("[network] lists more than {} ports or services", Self::ENTRIES_MAX),
            );
        }
        let (mut ports, mut reach) = (Vec::<u16>::new(), Vec::new());
        for text in raw.ports.iter().take(Self::ENTRIES_MAX) {
            let port = number(report, "ports", &Some(text.clone()), 1..=65_535, 1) as u16;
            if let Some(other) = ports.iter().find(|other| node_port(0, **other) == node_port(0, port)) {
                report.add(
                    text.span(),
                    format!("port {port} would share its port on the node with port {other}"),
                );
            }
            ports.push(port);
        }
        for text in bounded(report, &raw.reach, "reach") {
            let name = text.get_ref();
            if name.is_empty() || !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
                report.add_with(
                    text.span(),
                    "not the name of a service",
                    "write `db` for db.orama.internal".to_owned(),
                );
            }
            reach.push(name.clone());
        }
        Some(Self { ports, reach })
    }

    pub(crate) fn in_words(&self) -> impl Iterator<Item = String> {
        let ports = self.ports.iter().map(|port| format!("is reached by other services at TCP port {port}"));
        ports.chain(self.reach.iter().map(|name| format!("may connect to the service {name}")))
    }
}

/// All nodes of all releases must agree on this.
pub(crate) fn node_port(uid: u32, port: u16) -> u16 {
    (NODE_PORTS.start + (uid * 131 + u32::from(port)) % (NODE_PORTS.end - NODE_PORTS.start)) as u16
}

impl Policy {
    /// It is `None` if the service shares the node's network, or has only loopback.
    pub fn network(&self) -> Option<&Network> {
        self.0.network.as_ref()
    }

    /// Returns the port on a node's mesh address that leads to this port of the service.
    pub fn node_port(&self, port: u16) -> u16 {
        if self.network().is_some() { node_port(self.uid, port) } else { port }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Direction, Sets, diff};

    fn parse(uid: u32, more: &str) -> Result<Policy, String> {
        let text = format!("version = 1\nname = 'a{uid}'\nuser.uid = {uid}\nseccomp.mode = 'audit'\n{more}");
        Policy::parse("a.toml", &text, &Sets::none()).map_err(|error| error.to_string())
    }

    fn deployed(uid: u32, more: &str) -> Policy {
        parse(uid, &format!("root.image = true\n{more}")).unwrap()
    }

    #[test]
    fn two_services_share_a_port_unless_it_is_public() {
        const WEB: &str = "network.ports = [80, 443]\nreadiness.tcp = '${wg_ip}:80'\n";
        let [one, two] = [3001, 3002].map(|uid| deployed(uid, WEB));
        assert_eq!((one.conflict(&two), one.client_ports(), one.node_port(80)), (None, vec![80, 443], 16155));
        assert_eq!(one.conflict(&deployed(3003, "readiness.tcp = '${wg_ip}:80'")), None);
        assert_eq!(one.conflict(&deployed(3003, "landlock.tcp_bind = [16155]")).unwrap(), "TCP port 16155");
        assert!(one.conflict(&deployed(3000, "network.ports = [211]")).is_some());
        let [one, two] = [3001, 3002].map(|uid| deployed(uid, &format!("{WEB}firewall.public_tcp = [80]")));
        assert_eq!(one.conflict(&two).unwrap(), "TCP port 80");
    }

    #[test]
    fn whatever_widens_its_reach_is_a_gain() {
        let narrow = deployed(3001, "network = {}");
        for wider in ["network.reach = ['db']", "network.ports = [80]", ""].map(|it| deployed(3001, it)) {
            let gains = |old, new| diff(old, new).iter().any(|it| it.direction == Direction::Gained);
            assert!(gains(&narrow, &wider) && !gains(&wider, &narrow));
        }
    }

    #[test]
    fn mistakes_are_refused_by_name() {
        for (more, why) in [
            ("binary = '/a'\nnetwork = {}", "only a deployed image"),
            ("root.image = true\nnetwork = {}\nnamespaces.net = true", "exclude each other"),
            ("root.image = true\nnetwork.ports = [80, 22848]", "would share its port"),
            ("root.image = true\nnetwork.ports = [0]", "ports"),
            ("root.image = true\nnetwork.reach = ['db.orama.internal']", "not the name of a service"),
        ] {
            assert!(parse(3001, more).unwrap_err().contains(why), "{more}");
        }
    }
}
