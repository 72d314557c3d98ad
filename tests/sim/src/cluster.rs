//! Everything in one simulation: the machines, the operator's laptop and the update server.

use std::cell::RefCell;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::rc::Rc;

use orama_sim_kernel::{Exec, Exit, Host, Output, Program, Sim};
use orama_wallet::SecretKey;

use crate::machine::{Event, Listeners, Machine};
use crate::raft::{self, Raft};
use crate::trace::Trace;

/// The secret key of the wallet that the images name. It also signs releases.
pub const OWNER: [u8; 32] = [0x11; 32];
/// On the laptop: the operator's folder, and the keystores in it with their secret keys.
pub const HOME: &str = "/home/operator";
pub const OWNER_KEYSTORE: &str = "/home/operator/owner";
pub const OTHER_KEYSTORE: &str = "/home/operator/other";
pub const WALLETS: [(&str, [u8; 32]); 3] =
    [(OWNER_KEYSTORE, OWNER), (OTHER_KEYSTORE, [0x22; 32]), ("/home/operator/third", [0x33; 32])];
pub const PASSWORD_FILE: &str = "/home/operator/password";
pub const UPDATE_SERVER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
const LAPTOP: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 2);

pub fn wallet(secret: &[u8; 32]) -> SecretKey {
    SecretKey::from_bytes(secret).expect("a valid secret key")
}

#[derive(Clone)]
pub struct Programs {
    pub cli: Program,
    pub gateway: Program,
    pub guardian: Program,
    pub guest: Program,
}

impl Programs {
    pub fn open(folder: &Path) -> io::Result<Self> {
        let open = |name: &str| {
            let path = folder.join(name);
            Program::open(&path)
                .map_err(|error| io::Error::other(format!("cannot load {}: {error}", path.display())))
        };
        Ok(Self {
            cli: open("orama")?,
            gateway: open("orama-gateway")?,
            guardian: open("vault-guardian")?,
            guest: open("orama-sim-guest")?,
        })
    }

    /// A subcommand of the guest, as root, with its output in the trace.
    pub(crate) fn guest(&self, arguments: &[&str]) -> Exec {
        Exec {
            program: self.guest.clone(),
            // The first is the name in the trace.
            args: [&arguments[..1], arguments].concat().into_iter().map(Into::into).collect(),
            env: Vec::new(),
            uid: 0,
            cwd: "/".into(),
            stdin: Vec::new(),
            output: Output::Log,
        }
    }
}

#[derive(Clone)]
pub struct Cluster(Rc<Inner>);

struct Inner {
    sim: Sim,
    programs: Programs,
    ships_store: bool,
    trace: Trace,
    raft: Raft,
    laptop: Host,
    update_server: Host,
    machines: RefCell<Vec<Machine>>,
    listeners: Listeners,
}

impl Cluster {
    /// A laptop with the wallets, an update server with the first release, and no machine yet.
    pub async fn start(sim: &Sim, programs: &Programs, ships_store: bool) -> Self {
        let trace = Trace::new(sim);
        let cluster = Self(Rc::new(Inner {
            sim: sim.clone(),
            programs: programs.clone(),
            ships_store,
            raft: Raft::new(sim, &trace),
            trace,
            laptop: sim.add_host("laptop", LAPTOP),
            update_server: sim.add_host("updates", UPDATE_SERVER),
            machines: RefCell::default(),
            listeners: Listeners::default(),
        }));
        sim.spawn(cluster.clone().answer_calls());
        let Inner { laptop, update_server, .. } = &*cluster.0;
        laptop.power_on();
        cluster.run(laptop, &["wallets"]).await;
        update_server.power_on();
        update_server.exec(programs.guest(&["update-server"]));
        cluster.publish(crate::image::FIRST_VERSION, true).await;
        cluster
    }

    /// Whether the image has the service `store`. Otherwise the operator adds it to the running cluster.
    pub fn ships_store(&self) -> bool {
        self.0.ships_store
    }

    pub fn sim(&self) -> Sim {
        self.0.sim.clone()
    }

    pub fn programs(&self) -> &Programs {
        &self.0.programs
    }

    pub fn trace(&self) -> &Trace {
        &self.0.trace
    }

    pub fn raft(&self) -> &Raft {
        &self.0.raft
    }

    pub fn laptop(&self) -> Host {
        self.0.laptop.clone()
    }

    pub fn machines(&self) -> Vec<Machine> {
        self.0.machines.borrow().clone()
    }

    pub fn machine_of(&self, host: &Host) -> Option<Machine> {
        let index: usize = host.name().strip_prefix('m')?.parse().ok()?;
        self.0.machines.borrow().get(index).cloned()
    }

    /// Freshly flashed and powered on: `m0` at 192.0.2.1, `m1` at 192.0.2.2, and so on.
    pub fn add_machine(&self) -> Machine {
        let Inner { sim, programs, trace, machines, listeners, .. } = &*self.0;
        let index = machines.borrow().len();
        let last = u8::try_from(index + 1).expect("at most 255 machines");
        let host = sim.add_host(format!("m{index}"), Ipv4Addr::new(192, 0, 2, last));
        let machine = Machine::new(sim, (index, host), self.ships_store(), programs, trace, listeners);
        machines.borrow_mut().push(machine.clone());
        machine.power_on();
        machine
    }

    pub fn on_event(&self, listener: impl Fn(&Machine, &Event) + 'static) {
        self.0.listeners.borrow_mut().push(Box::new(listener));
    }

    /// Puts a signed release on the update server. Versions must rise. In an unhealthy one, the gateway exits at once.
    pub async fn publish(&self, version: &str, is_healthy: bool) {
        self.run(&self.0.update_server, &["publish", version, &is_healthy.to_string()]).await;
    }

    /// Publishes a good release that expired a week before the run began.
    pub async fn publish_expired(&self, version: &str) {
        let age_seconds = (crate::image::VALID_SECONDS + self.0.sim.now().as_secs() + 7 * 86_400) as i64;
        self.0.update_server.step_clock(-age_seconds);
        self.publish(version, true).await;
        self.0.update_server.step_clock(age_seconds);
    }

    async fn run(&self, host: &Host, arguments: &[&str]) {
        let exit = host.exec(self.0.programs.guest(arguments)).wait().await;
        assert!(matches!(exit, Exit::Code(0)), "{arguments:?} failed:\n{}", self.0.trace.last_lines(&[]));
    }

    async fn answer_calls(self) {
        loop {
            let call = self.0.sim.next_call().await;
            if call.request.starts_with(raft::CALL) {
                self.0.raft.serve(call);
            } else {
                self.machine_of(&call.host).expect("only machines make hypercalls").answer(call);
            }
        }
    }
}
