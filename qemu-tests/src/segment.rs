//! A network segment for several machines, in the private namespace: a bridge with the host on it, a TAP interface
//! for each machine and dnsmasq, which gives everybody the address that belongs to its network card. The host is
//! where QEMU's own network has it, so the same images find their gateway.

#[path = "../../dev/src/segment.rs"]
mod layout;

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

pub(crate) use self::layout::BRIDGE;
pub use self::layout::Port;
use self::layout::Subnet;
use crate::backend::Backend;
use crate::cluster::HOST_AS_SEEN_BY_NODES;
use crate::net::Namespace;
use crate::process::{Process, ProcessError, START_LIMIT};

/// The only name that the segment's DNS knows.
pub const HOST_NAME: &str = "host.example";
/// More addresses of the host, which leases name as time servers.
pub const TIME_SERVERS: [&str; 3] = ["10.0.2.11", "10.0.2.12", "10.0.2.13"];
const SUBNET: Subnet = Subnet([10, 0, 2]);

#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    #[error("cannot run {arguments}")]
    Run {
        arguments: String,
        #[source]
        source: std::io::Error,
    },
    #[error("{arguments} failed ({status}); it needs root and /dev/net/tun")]
    Failed { arguments: String, status: ExitStatus },
    #[error("the DHCP server of Debian's package dnsmasq-base")]
    Dhcp(#[from] ProcessError),
}

/// Lives as long as its DHCP server; the interfaces go with the namespace.
pub struct Segment {
    ports: Vec<Port>,
    dhcp: Option<Process>,
}

impl Segment {
    /// With as many ports as there will ever be machines.
    pub fn start(network: &Namespace, folder: &Path, machines: u8) -> Result<Self, SegmentError> {
        SUBNET.bridge_commands().iter().try_for_each(|words| ip(network, words))?;
        for address in TIME_SERVERS {
            ip(network, &format!("address add {address}/32 dev {BRIDGE}"))?;
        }
        let ports: Vec<Port> = (0..machines).map(port).collect();
        // A machine made of processes brings its own.
        for Port { interface, .. } in ports.iter().filter(|_| Backend::current() == Backend::Qemu) {
            ip(network, &format!("tuntap add dev {interface} mode tap"))?;
            ip(network, &format!("link set {interface} master {BRIDGE} up"))?;
        }
        let mut segment = Self { ports, dhcp: None };
        segment.serve_dhcp(network, folder, &[])?;
        Ok(segment)
    }

    /// Starts the DHCP server, or starts it again, with these further options of dnsmasq.
    pub fn serve_dhcp(
        &mut self,
        network: &Namespace,
        folder: &Path,
        more: &[String],
    ) -> Result<(), SegmentError> {
        let log = folder.join(if self.dhcp.take().is_some() { "dhcp-again.log" } else { "dhcp.log" });
        let mut server = server(network, folder, &self.ports);
        server.args(more);
        let dhcp = self.dhcp.insert(Process::start("dnsmasq", server, &log)?);
        let ready = || std::fs::read_to_string(&log).is_ok_and(|text| text.contains("sockets bound"));
        Ok(dhcp.wait_until("bound socket", START_LIMIT, ready)?)
    }

    pub fn port(&self, index: usize) -> Port {
        self.ports[index].clone()
    }
}

pub fn port(index: u8) -> Port {
    SUBNET.port(index)
}

fn server(network: &Namespace, folder: &Path, ports: &[Port]) -> Command {
    let mut command = network.command("dnsmasq");
    command.args(SUBNET.dnsmasq_arguments(ports));
    command.arg(format!("--dhcp-leasefile={}", folder.join("leases").display()));
    command.arg(format!("--host-record={HOST_NAME},{HOST_AS_SEEN_BY_NODES}"));
    command.arg(format!("--dhcp-option=option:ntp-server,{}", TIME_SERVERS.join(",")));
    command
}

/// From now on the bridge drops packets from the first address of each pair to the second, and no others.
pub fn drop_packets(network: &Namespace, pairs: &[(Ipv4Addr, Ipv4Addr)]) -> Result<(), SegmentError> {
    let rules: String =
        pairs.iter().map(|(from, to)| format!("ip saddr {from} ip daddr {to} drop; ")).collect();
    let chain = format!("chain forward {{ type filter hook forward priority 0; {rules}}}");
    run(
        network,
        "nft",
        &format!("add table bridge cut; flush table bridge cut; table bridge cut {{ {chain}; }}"),
    )
}

/// The host answers at this address too, and forwards for machines whose lease puts no other address on their link.
pub fn add_router(network: &Namespace, address: &str) -> Result<(), SegmentError> {
    ip(network, &format!("address add {address}/32 dev {BRIDGE}"))?;
    set_ipv4(network, "ip_forward", "1")
}

/// Routes what the machines send to each other out of `interface`, and delivers what comes back in on it.
/// Their leases must put no other address on their link.
pub fn route_through(network: &Namespace, interface: &str) -> Result<(), SegmentError> {
    ip(network, &format!("link set {interface} txqueuelen 10000 up"))?;
    ip(network, &format!("route add default dev {interface} table 100"))?;
    ip(network, &format!("rule add iif {BRIDGE} table 100"))?;
    // The packets return from an interface that has no route to their source.
    for scope in ["all", interface] {
        set_ipv4(network, &format!("conf/{scope}/rp_filter"), "0")?;
    }
    set_ipv4(network, "ip_forward", "1")
}

fn set_ipv4(network: &Namespace, name: &str, value: &str) -> Result<(), SegmentError> {
    let setting = format!("/proc/sys/net/ipv4/{name}");
    let written = network.run(|| std::fs::write(&setting, value));
    written.map_err(|source| SegmentError::Run { arguments: format!("a write to {setting}"), source })
}

/// Tells the host this machine's MAC address. An unanswered ARP request is repeated only after a second.
pub fn skip_arp(network: &Namespace, Port { address, mac, .. }: &Port) -> Result<(), SegmentError> {
    ip(network, &format!("neighbour replace {address} lladdr {mac} dev {BRIDGE} nud permanent"))
}

/// As a firewall in front of the host does: it neither sends nor receives WireGuard's packets while `blocked`.
pub fn block_wireguard(network: &Namespace, blocked: bool) -> Result<(), SegmentError> {
    let rules = if blocked { "udp sport 51820 drop; udp dport 51820 drop; " } else { "" };
    let chain = |hook| format!("chain {hook} {{ type filter hook {hook} priority 0; {rules}}}; ");
    let chains = ["input", "output"].map(chain).concat();
    run(
        network,
        "nft",
        &format!("add table ip udp_cut; flush table ip udp_cut; table ip udp_cut {{ {chains}}}"),
    )
}

fn ip(network: &Namespace, arguments: &str) -> Result<(), SegmentError> {
    run(network, "ip", arguments)
}

fn run(network: &Namespace, program: &str, words: &str) -> Result<(), SegmentError> {
    let status = network.command(program).args(words.split(' ')).stdin(Stdio::null()).status();
    let arguments = format!("{program} {words}");
    let status = status.map_err(|source| SegmentError::Run { arguments: arguments.clone(), source })?;
    if !status.success() {
        return Err(SegmentError::Failed { arguments, status });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn every_machine_has_a_card_and_an_address_of_its_own() {
        let ports: Vec<_> = (0..10).map(super::port).collect();
        assert_eq!(ports[0].address.to_string(), "10.0.2.101");
        assert_eq!(ports[9].mac, "52:54:00:00:02:6e");
        assert!(ports.iter().all(|port| port.interface.len() < 16), "longer than the kernel takes");
        for distinct in [|port: &super::Port| port.interface.clone(), |port: &super::Port| port.mac.clone()] {
            assert_eq!(ports.iter().map(distinct).collect::<BTreeSet<_>>().len(), ports.len());
        }
    }
}
