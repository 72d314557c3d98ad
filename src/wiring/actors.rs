//! Starts the actors that are the same on every platform.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::Ipv4Net;
use orama_actors::boot::{BootActor, close};
use orama_actors::custody::{CustodyActor, CustodySettings, Record};
use orama_actors::enroll::preflight::Survey;
use orama_actors::enroll::{EnrollActor, EnrollMode, EnrollSettings};
use orama_actors::held::HeldShares;
use orama_actors::membership::{self, CommonServices};
use orama_actors::registry::ActorRegistry;
use orama_actors::service::launch::LaunchThread;
use orama_actors::services::{Roster, ServicesActor, Supervised};
use orama_actors::shared::lifecycle::machine::Exit;
use orama_actors::shared::lifecycle::{Load, ShutDown};
use orama_actors::shared::logs::Logs;
use orama_actors::shared::ports::{Console, Launcher, Mesh, Power};
use orama_actors::shared::seed::Ownership;
use orama_actors::shared::socket::AgentSocket;
use orama_actors::shared::supervise::{INTENSITY, Link, Outlet, supervise};
use orama_actors::unlock::{UnlockActor, UnlockSettings};
use orama_actors::wg::WgActor;
use orama_policy::Policy;
use orama_runtime::GaveUp;
use orama_volume::DataVolume;
use orama_volume::vault::AGENT_DIRECTORY;
use zeroize::Zeroizing;

use crate::agent_log::{AgentLog, kept};
use crate::timings::Timings;

/// The socket through which this node's guardian reads and writes its shares. Its profile must name the same
/// one.
const GUARDIAN_SOCKET: &str = "guardian/agent.sock";

/// The dependencies from which the actors are built.
#[derive(Clone)]
pub(super) struct ActorParts {
    pub registry: ActorRegistry,
    pub volume: Arc<dyn DataVolume>,
    /// The only writer of the volume's header while the volume is open.
    pub record: Record,
    pub mesh: Arc<dyn Mesh>,
    pub console: Arc<dyn Console>,
    pub power: Arc<dyn Power>,
    /// The folder for sockets, and for the logs that are written before the volume is open.
    pub run: PathBuf,
}

impl ActorParts {
    pub fn start<A: actix::Actor<Context = actix::Context<A>>>(
        &self,
        name: &str,
        link: &Link<A>,
        make: impl Fn(Self) -> A + 'static,
    ) {
        let parts = self.clone();
        // The supervisor's task lives as long as the System; nobody waits for it.
        drop(supervise(name, link, &self.registry.restarts, INTENSITY, self.escalate(), move |_| {
            make(parts.clone())
        }));
    }

    pub fn escalate(&self) -> impl Fn(GaveUp) + Clone + use<> {
        let actors = self.clone();
        move |gave_up| {
            let actors = actors.clone();
            orama_runtime::spawn("reboot", async move { actors.reboot(&gave_up.to_string()).await });
        }
    }

    /// Reboots after a part of the agent has kept failing. If the boot actor cannot do it, this function
    /// stops the services and closes the volume itself.
    pub(super) async fn reboot(&self, why: &str) {
        if let Ok(Ok(())) = self.registry.boot.ask(ShutDown { exit: Exit::Reboot, why: why.into() }).await {
            return;
        }
        close::stop_services(&self.registry.services, &self.registry.facts, "stopped for a reboot").await;
        close::close_volume(&self.registry.unlock).await;
        self.power.reboot(why);
    }

    pub fn logs(&self) -> Logs {
        let facts = self.registry.facts.clone();
        Logs::with_early(&self.volume.root().join("logs"), &self.run.join("early-logs"), move || {
            facts.node.get().volume_ready
        })
    }

    /// Starts one actor for each service with a valid profile. Rejected ones appear in the status with the
    /// reason.
    pub fn start_services(
        &self,
        launcher: Arc<dyn Launcher>,
        logs: Logs,
        policies: &[Arc<Policy>],
        roster: &Roster,
        timings: Timings,
    ) -> std::io::Result<CommonServices> {
        let registry = &self.registry;
        let common = CommonServices::new(registry.facts.clone(), policies, self.volume.root().into())
            .with_custody(registry.custody.clone());
        membership::start(
            &registry.membership,
            &registry.restarts,
            common.clone(),
            timings.quorum_wait,
            registry.services.clone(),
        );
        let launch = LaunchThread::start_with(launcher, logs)?;
        registry.facts.tasks.add(launch.task());
        registry.facts.refusals.open(policies, launch.logs().clone());
        let services = Supervised::start(
            &registry.restarts,
            registry.clone(),
            roster,
            &launch,
            &self.console,
            self.escalate(),
        );
        self.start("services", &registry.services, move |it| {
            ServicesActor::of(it.registry, services.clone(), launch.clone())
        });
        Ok(common)
    }

    /// Starts the store of this node's guardian, and serves it on a socket that only `uid` may use.
    pub fn serve_guardian(&self, uid: u32) {
        let Self { volume, record, registry, console, .. } = self.clone();
        let held = HeldShares::new(volume, record, registry, console);
        let following = held.clone();
        self.registry.facts.tasks.forever("held-shares", move || following.clone().follow_volume());
        let limit = orama_protocol::guardian_store::LINE_LIMIT_BYTES;
        self.serve_socket(GUARDIAN_SOCKET, uid, limit, async move |line| held.answer_line(line).await);
    }

    /// Serves a Unix socket for `uid`. `path` is relative to `run`, and is also the task's name. The socket
    /// exists when this returns, and is bound again after a failure.
    pub fn serve_socket(
        &self,
        path: &str,
        uid: u32,
        line_limit: usize,
        answer: impl AsyncFn(Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> + Clone + 'static,
    ) {
        let (facts, socket) = (self.registry.facts.clone(), self.run.join(path));
        let first = Cell::new(Some(AgentSocket::bind(&socket, uid)));
        self.registry.facts.tasks.forever(path, async move || {
            match first.take().unwrap_or_else(|| AgentSocket::bind(&socket, uid)) {
                Ok(socket) => socket.serve(line_limit, answer.clone()).await,
                Err(error) => facts.alarms.raise_until_reboot(&orama_failure::chain(&error)),
            }
        });
    }

    /// Starts the WireGuard, unlock, custody and enroll actors.
    pub fn start_workers(
        &self,
        enroll: EnrollSettings,
        (ownership, readers): (Option<Arc<Ownership>>, Vec<Outlet<Load>>),
        survey: Option<Survey>,
        network: Ipv4Net,
        guardian_port: u16,
        timings: Timings,
    ) {
        let registry = &self.registry;
        self.start("wg", &registry.wg, |it| WgActor::new(it.mesh, it.console));
        // Only upstream's gateway enrolls by sealed push. No OramaOS peer is reachable in its cluster, so
        // only there is it safe to also try upstream's guardian port.
        let is_upstream = enroll.mode == EnrollMode::SealedPush;
        let settings = UnlockSettings { guardian_port, owner: enroll.owner };
        self.start("unlock", &registry.unlock, move |it| {
            UnlockActor::new(it.registry, it.volume, it.console, settings)
                .with_port_fallback(is_upstream)
                .loading(ownership.clone(), readers.clone())
        });
        let settings = CustodySettings {
            guardian_port,
            look_every: timings.peer_check,
            show_every: timings.heartbeat,
            verify_every: timings.share_check,
        };
        self.start("custody", &registry.custody, move |it| {
            CustodyActor::new(it.registry, it.record, it.console, settings)
                .with_port_fallback(is_upstream)
                .sweeping_after(timings.sweep_pause)
        });
        let settings = Arc::new(enroll);
        self.start("enroll", &registry.enroll, move |it| {
            EnrollActor::new(it.registry, Arc::clone(&settings), it.console)
                .in_overlay(network)
                .checking(survey.clone())
        });
    }

    /// Starts the boot actor. It must be started last, because it sends messages to the others at once.
    pub fn boot(self, log: AgentLog) {
        let (facts, folder) = (self.registry.facts.clone(), self.volume.root().join(AGENT_DIRECTORY));
        let keep = move || kept::keep(log.clone(), facts.clone(), folder.clone());
        self.registry.facts.tasks.until_done("agent-log", keep);
        self.start("boot", &self.registry.boot, |it| {
            BootActor::new(it.registry, it.volume, it.console, it.power)
        });
    }
}
