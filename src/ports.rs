//! The real implementations of the actors' ports: the console, WireGuard, and reboot or power-off. Each is a
//! thin adapter over code in `crates/` or in the `pid1` module.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use orama_actors::shared::ports::{Console, Mesh, MeshFailure, Power};
use orama_actors::wg::INTERFACE;
use orama_failure::chain as describe;
use orama_mesh::{Backend, Interface, InterfaceStatus, PeerConfig, PublicKey, WgConfig};
use orama_protocol::peers::Reach;
use tokio::sync::watch;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::agent_log::{AgentLog, LogLayer};
use crate::console::{Terminal, uptime_seconds};
use crate::firewall::Firewall;
use crate::pid1::power::End;

/// The console. Its lines also go to the agent's log, so that the gateway can show them.
pub struct Screen {
    pub terminal: Arc<Terminal>,
    pub log: AgentLog,
}

impl Screen {
    /// Creates the console and installs it as the process's log subscriber, so it may be called only once.
    pub fn install(terminal: Terminal, filter: Targets) -> Arc<Self> {
        let (terminal, log) = (Arc::new(terminal), AgentLog::default());
        let layer = LogLayer { log: log.clone(), terminal: Arc::clone(&terminal) };
        tracing_subscriber::registry().with(layer.with_filter(filter)).init();
        orama_runtime::install_panic_hook();
        Arc::new(Self { terminal, log })
    }
}

impl Console for Screen {
    fn line(&self, text: &str) {
        self.terminal.print(text);
        self.log.push(format!(
            "{} [{:.3}] {text}",
            orama_runtime::timestamp().strftime("%Y-%m-%dT%H:%M:%SZ"),
            uptime_seconds()
        ));
    }

    fn secret_line(&self, text: &str) {
        self.terminal.print_secret(text);
    }
}

/// Passes the decision to reboot or power off to the main thread, which waits on the receiver of `end`.
pub struct PowerSwitch {
    pub end: watch::Sender<Option<End>>,
    pub screen: Arc<Screen>,
}

impl Power for PowerSwitch {
    fn reboot(&self, why: &str) {
        self.screen.line(&format!("rebooting: {why}"));
        self.end.send_replace(Some(End::Reboot));
    }

    fn power_off(&self, why: &str) {
        self.screen.line(&format!("powering off: {why}"));
        self.end.send_replace(Some(End::PowerOff));
    }
}

/// The node's WireGuard interface. A lock keeps changes to the interface from interleaving.
pub struct Wireguard {
    backend: Backend,
    firewall: Firewall,
    interface: Mutex<Option<Interface>>,
    /// The uplink's MTU. It has its own lock because the system clock is stepped inside `while_down`, which
    /// skips its work whenever `interface` is locked.
    uplink_mtu: Mutex<u32>,
}

impl Wireguard {
    /// Returns an interface that uses the kernel's WireGuard, behind `firewall`.
    pub fn behind(firewall: Firewall) -> Self {
        Self::on(Backend::Kernel, firewall)
    }

    pub fn on(backend: Backend, firewall: Firewall) -> Self {
        Self {
            backend,
            firewall,
            interface: Mutex::default(),
            uplink_mtu: Mutex::new(orama_mesh::PATH_BYTES),
        }
    }

    /// Fits the tunnel's MTU to the uplink's, now and whenever the interface comes up. `None` keeps the last
    /// known MTU of the uplink.
    pub fn fit(&self, uplink_mtu: Option<u16>) -> Result<(), MeshFailure> {
        let mut known = self.uplink_mtu.lock().unwrap_or_else(PoisonError::into_inner);
        *known = uplink_mtu.map_or(*known, u32::from);
        orama_mesh::set_mtu(INTERFACE, orama_mesh::mtu_over(*known))
            .map_err(|error| MeshFailure(format!("cannot set the MTU of {INTERFACE}: {error}")))
    }

    /// Runs `work` and returns its result, unless the interface is up or coming up.
    pub(crate) fn while_down<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let interface = self.interface.try_lock().ok()?;
        interface.is_none().then(work)
    }

    fn with<T, E: std::error::Error>(
        &self,
        call: impl FnOnce(&mut Interface) -> Result<T, E>,
    ) -> Result<T, MeshFailure> {
        let mut interface = self.interface.lock().unwrap_or_else(PoisonError::into_inner);
        let interface =
            interface.as_mut().ok_or_else(|| MeshFailure(format!("{INTERFACE} is not up yet")))?;
        call(interface).map_err(|error| MeshFailure(describe(&error)))
    }
}

impl Mesh for Wireguard {
    fn up(&self, config: &WgConfig) -> Result<(), MeshFailure> {
        // This must happen before there is a mesh address that a service could listen on.
        orama_mesh::confine(INTERFACE).map_err(|error| {
            MeshFailure(format!("cannot keep the mesh's addresses off other interfaces: {error}"))
        })?;
        let port = config.listen_port.unwrap_or(orama_protocol::WIREGUARD_PORT);
        self.firewall.open_wireguard(port).map_err(|error| MeshFailure(describe(&error)))?;
        let mut interface = self.interface.lock().unwrap_or_else(PoisonError::into_inner);
        // A failed provisioning leaves its interface behind. A userspace interface is reconfigured here, and
        // `Interface::up` adopts a kernel one.
        let up = match interface.as_mut().filter(|_| self.backend == Backend::Userspace) {
            Some(earlier) => earlier.apply(config),
            None => Interface::up(INTERFACE, config, self.backend).map(|up| *interface = Some(up)),
        };
        up.map_err(|error| MeshFailure(describe(&error)))?;
        self.fit(None)
    }

    fn restrict(&self, peers: &[(Ipv4Addr, Reach)]) -> Result<(), MeshFailure> {
        self.firewall.restrict(peers).map_err(|error| MeshFailure(describe(&error)))
    }

    fn set_peer(&self, peer: &PeerConfig) -> Result<(), MeshFailure> {
        self.with(|interface| interface.set_peer(peer))
    }

    fn remove_peer(&self, key: &PublicKey) -> Result<(), MeshFailure> {
        self.with(|interface| interface.remove_peer(key))
    }

    fn redirect(&self, key: &PublicKey, endpoint: SocketAddr) -> Result<bool, MeshFailure> {
        self.with(|interface| interface.redirect(key, endpoint))
    }

    fn read(&self) -> Result<InterfaceStatus, MeshFailure> {
        self.with(|interface| interface.read())
    }
}

#[cfg(test)]
mod tests {
    use orama_slots::record::{self, Record};

    use super::*;

    #[test]
    fn a_secret_line_reaches_the_terminal_but_neither_the_log_nor_the_boot_record() {
        let [device, partition] = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
        partition.as_file().set_len(16 << 20).unwrap();
        let terminal = Arc::new(Terminal::on(vec![device.reopen().unwrap()]).unwrap());
        terminal.keep(Record::begin(partition.path(), "boot").unwrap());
        let screen = Screen { terminal, log: AgentLog::default() };
        screen.secret_line("secret");
        screen.line("public");
        screen.terminal.finish();
        assert!(std::fs::read_to_string(device.path()).unwrap().contains("secret"));
        for kept in [screen.log.tail(9), record::read(partition.path()).unwrap()[0].lines.concat()] {
            assert!(kept.contains("public") && !kept.contains("secret"), "{kept}");
        }
    }
}
