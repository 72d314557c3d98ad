//! Answers in place of a node's servers, with the forged replies of `cases`, and records what the other nodes send. The
//! node itself keeps running: a rule in its own network namespace diverts the connections from the mesh.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::{Arc, Mutex};

use orama_protocol::routes::Port;
use qemu_tests::net::Namespace;
use qemu_tests::outcome::OrFail;

use super::cases::{Forgeries, ports};
use super::replies::{Heard, answer};

pub const SERVERS: [Port; 4] = [Port::Peer, Port::Agent, Port::Guardian, Port::Service];
/// Added to a server's port.
const OFFSET: u16 = 10_000;

pub struct Impostor {
    network: Arc<Namespace>,
    heard: Arc<Mutex<Heard>>,
}

impl Impostor {
    /// Listens until the scenario ends, but is not asked yet.
    pub fn new(network: &Arc<Namespace>, address: Ipv4Addr, forgeries: &Arc<Forgeries>) -> Self {
        let heard = Arc::<Mutex<Heard>>::default();
        for (server, port) in servers(&SERVERS) {
            let listener = network.run(|| TcpListener::bind((address, port + OFFSET))).or_fail();
            let (heard, forgeries) = (Arc::clone(&heard), Arc::clone(forgeries));
            std::thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    let (heard, forgeries) = (Arc::clone(&heard), Arc::clone(&forgeries));
                    // Nodes open connections ahead, and drop those that they do not need.
                    std::thread::spawn(move || answer(&client, (server, port), &forgeries, &heard));
                }
            });
        }
        Self { network: Arc::clone(network), heard }
    }

    /// Takes the place of these servers, and of no others. Connections that are open break.
    pub fn replace(&self, replaced: &[Port]) {
        let rules = |(_, port): (Port, u16)| {
            let incoming = format!("iifname != lo tcp dport {port} tcp dport set {};", port + OFFSET);
            (incoming, format!("tcp sport {} tcp sport set {port};", port + OFFSET))
        };
        let (incoming, outgoing): (String, String) = servers(replaced).map(rules).unzip();
        let table = format!(
            "add table ip lies; flush table ip lies; table ip lies {{ \
             chain incoming {{ type filter hook prerouting priority -300; {incoming} }}; \
             chain outgoing {{ type filter hook postrouting priority 300; {outgoing} }}; }}"
        );
        assert!(self.network.command("nft").arg(table).status().or_fail().success());
    }

    pub fn heard(&self) -> Heard {
        self.heard.lock().unwrap().clone()
    }
}

fn servers(servers: &[Port]) -> impl Iterator<Item = (Port, u16)> {
    servers.iter().flat_map(|server| ports(*server).into_iter().map(|port| (*server, port)))
}
