//! How clients reach a service: the `[tls]` and `[https]` sections, the ports that a gateway may connect to, and what two services
//! cannot share. A node loads conflicting profiles all the same, as earlier releases did; the tools refuse them.

use crate::error::Report;
use crate::fields::{bounded, number};
use crate::network::node_port;
use crate::spanned::Spanned;
use crate::{Capability, Network, Policy, Probe, Readiness, Spec, State, raw};

/// The ports of the control plane, and their owners. No connection is ever passed to one.
const RESERVED: [(&str, &[u16]); 4] = [
    ("agent", &[9997, 9998, 9999]),
    ("gateway", &[443, 6001]),
    ("registry", &[4011, 4012]),
    ("vault-guardian", &[7500]),
];

/// The gateways pass TLS connections for `names` to `port`, unopened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub names: Vec<String>,
    pub port: u16,
    /// Each connection begins with a header of the PROXY protocol, version 1.
    pub proxy_protocol: bool,
}

/// The gateways end TLS for `names`, and send the requests to `port` as HTTP/1.1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Https {
    pub names: Vec<String>,
    pub port: u16,
}

/// In a network of its own, `[https]` has the port on the node that this number would have. That stays the same while a
/// revision changes the service's port, and lets a node close it to visitors alone.
const HTTPS_SLOT: u16 = 0;

/// Returns the part of the control plane that has this TCP port on every node.
pub fn reserved_for(port: u16) -> Option<&'static str> {
    RESERVED.iter().find(|(_, ports)| ports.contains(&port)).map(|(owner, _)| *owner)
}

/// Returns whether a profile can have this as a public name.
pub fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            && label.trim_matches('-') == label
    };
    let has_domain = name.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic));
    name.len() <= 253 && has_domain && name.split('.').all(is_label)
}

fn public_port(report: &mut Report<'_>, raw: &Spanned<i64>, spec: &Spec, has_network: bool) -> u16 {
    let port = number(report, "port", &Some(raw.clone()), 1..=65_535, 1) as u16;
    if let Some(owner) = reserved_for(port).filter(|_| !has_network) {
        let hint = "name the port on which the service listens in the mesh, such as 8443".to_owned();
        report.add_with(raw.span(), format!("port {port} belongs to the {owner}"), hint);
    } else if spec.landlock.tcp_bind.as_ref().is_some_and(|ports| !ports.contains(&port)) {
        report.add(raw.span(), format!("port {port} is not in [landlock] `tcp_bind`"));
    }
    port
}

fn public_names(report: &mut Report<'_>, raw: &[Spanned<String>]) -> Vec<String> {
    let mut names = Vec::new();
    for text in bounded(report, raw, "names") {
        let name = text.get_ref();
        if !is_host_name(name) {
            let hint = "write it in lower case and without wildcards, as app.example.com".to_owned();
            report.add_with(text.span(), "not a host name", hint);
        } else if format!(".{name}").ends_with(".orama.internal") {
            report.add(text.span(), "the names in orama.internal belong to the cluster");
        }
        names.push(name.clone());
    }
    names
}

impl Tls {
    pub(crate) fn check(report: &mut Report<'_>, raw: &raw::Tls, spec: &Spec, has_network: bool) -> Self {
        let port = public_port(report, &raw.port, spec, has_network);
        if raw.names.is_empty() {
            report.add(raw.port.span(), "[tls] needs at least one of `names`");
        }
        Self { names: public_names(report, &raw.names), port, proxy_protocol: raw.proxy_protocol }
    }
}

impl Https {
    pub(crate) fn check(
        report: &mut Report<'_>,
        raw: &raw::Https,
        spec: &Spec,
        network: Option<&Network>,
    ) -> Self {
        let port = public_port(report, &raw.port, spec, network.is_some());
        if raw.names.is_empty() {
            report.add(raw.port.span(), "[https] needs at least one of `names`");
        }
        let mut ports = network.iter().flat_map(|network| &network.ports);
        if let Some(other) = ports.find(|other| node_port(0, **other) == node_port(0, HTTPS_SLOT)) {
            report
                .add(raw.port.span(), format!("[https] would share its port on the node with port {other}"));
        }
        Self { names: public_names(report, &raw.names), port }
    }
}

impl Policy {
    pub fn tls(&self) -> Option<&Tls> {
        self.0.tls.as_ref()
    }

    pub fn https(&self) -> Option<&Https> {
        self.0.https.as_ref()
    }

    /// Returns the names of `[tls]` or `[https]`.
    pub fn public_names(&self) -> &[String] {
        self.tls().map(|it| &it.names).or(self.https().map(|it| &it.names)).map_or(&[], Vec::as_slice)
    }

    /// Returns the service's own port for those names.
    pub fn public_port(&self) -> Option<u16> {
        self.tls().map(|it| it.port).or(self.https().map(|it| it.port))
    }

    /// Returns the port on a node's mesh address at which gateways send the requests of `[https]`.
    pub fn https_node_port(&self) -> Option<u16> {
        self.https().map(|https| self.node_port(self.network().map_or(https.port, |_| HTTPS_SLOT)))
    }

    /// Returns whether its next process can start beside the one that serves visitors.
    pub fn overlaps(&self) -> bool {
        let has_volumes = !self.volumes().is_empty();
        self.network().is_some()
            && self.public_port().is_some()
            && self.state() == State::Stateless
            && (self.filesystem.writable.is_empty() || self.declared_state().is_some())
            && !has_volumes
    }

    /// Returns whether it may take port 80 of its node, on which the gateway would otherwise redirect to HTTPS.
    pub fn may_take_port_80(&self) -> bool {
        let may_bind = self.network().is_none()
            && self.capabilities.contains(&Capability::NetBindService)
            && self.landlock.tcp_bind.as_ref().is_none_or(|ports| ports.contains(&80));
        self.name != "gateway" && (may_bind || self.firewall.public_tcp.contains(&80))
    }

    /// The TCP ports that a gateway may connect to for a client, in the order of the profile.
    pub fn client_ports(&self) -> Vec<u16> {
        if let Some(network) = self.network() {
            let tls = self.tls().map(|tls| tls.port).filter(|port| !network.ports.contains(port));
            return network.ports.iter().copied().chain(tls).collect();
        }
        let mut ports = Vec::new();
        for port in self.listens_on() {
            if reserved_for(port).is_none() && !ports.contains(&port) && self.name != "gateway" {
                ports.push(port);
            }
        }
        ports
    }

    /// What both services ask for, and only one can have: `TCP port 443`.
    pub fn conflict(&self, other: &Policy) -> Option<String> {
        let taken = |one: &Policy, two: &Policy| {
            // The gateway's profile allows port 80, which it leaves to any service that wants it.
            let is_used = |port: &u16| (two.name.as_str(), *port) != ("gateway", 80);
            one.claims().into_iter().filter(is_used).find(|port| two.listens_on().contains(port))
        };
        let tcp = taken(self, other).or_else(|| taken(other, self)).map(|port| format!("TCP port {port}"));
        let udp = self.firewall.public_udp.iter().find(|port| other.firewall.public_udp.contains(port));
        let name = self.public_names().iter().find(|name| other.public_names().contains(name));
        tcp.or(udp.map(|port| format!("UDP port {port}"))).or(name.map(|name| format!("the name {name}")))
    }

    /// One sentence for each way in from outside the mesh, and each way out.
    pub fn openings(&self) -> Vec<String> {
        let mut lines = self.firewall.in_words();
        lines.extend(self.network().into_iter().flat_map(Network::in_words));
        if let Some(Tls { names, port, proxy_protocol }) = self.tls() {
            let header = if *proxy_protocol { ", behind a PROXY header" } else { "" };
            let line = |name| format!("accepts public TLS connections for {name} on TCP port {port}{header}");
            lines.extend(names.iter().map(line));
        }
        if let Some(Https { names, port }) = self.https() {
            lines.extend(names.iter().map(|name| format!("serves https://{name} from TCP port {port}")));
        }
        lines
    }

    /// The TCP ports that it may take on the node.
    fn listens_on(&self) -> Vec<u16> {
        let bound = self.landlock.tcp_bind.iter().flatten().filter(|_| self.network().is_none());
        bound.copied().chain(self.claims()).collect()
    }

    /// The TCP ports that it certainly takes on the mesh address. `tcp_bind` is only a permission, perhaps for loopback.
    fn claims(&self) -> Vec<u16> {
        let public = self.firewall.public_tcp.iter().copied().chain(self.https_node_port());
        if self.network().is_some() {
            return self.client_ports().into_iter().map(|port| self.node_port(port)).chain(public).collect();
        }
        let ready = match &self.readiness {
            Readiness::Probe { probe, .. } => Some(probe),
            Readiness::None | Readiness::Notify { .. } => None,
        };
        let probed = ready.and_then(|probe| {
            let (Probe::Tcp(address) | Probe::Http(address)) = probe;
            let text = address.to_string();
            let rest = text.trim_start_matches("http://").strip_prefix("${wg_ip}:")?;
            rest.split('/').next()?.parse::<u16>().ok()
        });
        probed.into_iter().chain(self.tls().map(|tls| tls.port)).chain(public).collect()
    }
}
