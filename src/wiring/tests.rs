//! Runs the whole agent in this process, on a machine with a blank disk, to test how its loops are restarted
//! and reported.

use std::cell::OnceCell;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use orama_actors::registry::ActorRegistry;
use orama_actors::shared::facts::{ApiToken, Facts, Identity, Scope};
use orama_actors::shared::ports::{Child, Console, LaunchFailure, Launcher, Mesh, MeshFailure};
use orama_actors::unlock::{Keeper, NodeSetup, Provision};
use orama_config::Config;
use orama_mesh::{InterfaceStatus, PeerConfig, PublicKey, WgConfig};
use orama_policy::Policy;
use orama_protocol::diagnosis::{AGENT_DIAGNOSIS_PATH, CheckResult, Diagnosis};
use orama_runtime::{State, Task};
use orama_volume::DirectoryVolume;
use sha2::{Digest, Sha256};

use crate::console::Terminal;
use crate::image::Image;
use crate::pid1::power::End;
use crate::platform::{Failure, Network, Platform, Settings, System, Volume};
use crate::ports::Screen;
use crate::timings::Timings;

const TOKEN: &str = "0123456789abcdef";

struct Machine {
    folder: tempfile::TempDir,
    address: [u8; 4],
    registry: OnceCell<ActorRegistry>,
    screen: Arc<Screen>,
    is_on_trial: bool,
}

/// A stub for the mesh and the launcher, which a node that is not enrolled does not use.
struct Absent;

impl Mesh for Absent {
    fn up(&self, _: &WgConfig) -> Result<(), MeshFailure> {
        self.read().map(drop)
    }
    fn set_peer(&self, _: &PeerConfig) -> Result<(), MeshFailure> {
        self.read().map(drop)
    }
    fn remove_peer(&self, _: &PublicKey) -> Result<(), MeshFailure> {
        self.read().map(drop)
    }
    fn redirect(&self, _: &PublicKey, _: SocketAddr) -> Result<bool, MeshFailure> {
        self.read().map(|_| false)
    }
    fn read(&self) -> Result<InterfaceStatus, MeshFailure> {
        Err(MeshFailure("no mesh".into()))
    }
}

impl Launcher for Absent {
    fn spawn(&self, _: &str, _: OwnedFd, _: OwnedFd) -> Result<Box<dyn Child>, LaunchFailure> {
        Err(LaunchFailure("no sandbox".into()))
    }
    fn prepare(
        &self,
        _: &str,
        _: usize,
        _: OwnedFd,
        _: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure> {
        Ok(None)
    }
}

struct Slots {
    is_on_trial: bool,
}

impl orama_actors::shared::ports::Slots for Slots {
    fn slot_bytes(&self) -> u64 {
        0
    }
    fn on_trial(&self) -> bool {
        self.is_on_trial
    }
    fn can_roll_back(&self) -> Result<bool, orama_actors::shared::ports::SlotFailure> {
        Ok(true)
    }
    fn standby_boots(&self) -> Vec<orama_protocol::update::FailedBoot> {
        Vec::new()
    }
    fn running(&self) -> Result<Box<dyn orama_release::ReadAt>, orama_actors::shared::ports::SlotFailure> {
        Err(orama_actors::shared::ports::SlotFailure("no slots".into()))
    }
    fn standby(
        &self,
        _: &orama_release::Manifest,
    ) -> Result<Box<dyn orama_actors::shared::ports::StandbySlot>, orama_actors::shared::ports::SlotFailure>
    {
        Err(orama_actors::shared::ports::SlotFailure("no slots".into()))
    }
}

impl Platform for Machine {
    fn attend(&self, registry: &ActorRegistry) {
        self.registry.get_or_init(|| registry.clone());
    }

    fn system(&self) -> Result<System, Failure> {
        Ok(System {
            image: Image {
                version: "1.0.0".into(),
                slot: orama_slots::Slot::A,
                date: UNIX_EPOCH + Duration::from_secs(7),
                secure_boot: false,
            },
            root_hash: String::new(),
            slots: Arc::new(Slots { is_on_trial: self.is_on_trial }),
            esp: None,
            boot_id: "this boot".into(),
            booted_seconds: 0.0,
        })
    }

    fn network(
        &self,
        _: &Config,
        _: &[Arc<Policy>],
        _: &Facts,
        _: &Arc<dyn Console>,
    ) -> Result<Network, Failure> {
        Ok(Network {
            mesh: Arc::new(Absent),
            firewall: Default::default(),
            uplink: None,
            addresses: Arc::new(Vec::new),
            clock: tokio::sync::watch::channel(String::new()).1,
        })
    }

    fn volume(&self, _: &Config) -> Result<Volume, Failure> {
        Ok(Volume {
            data: Arc::new(DirectoryVolume::power_on(self.folder.path())?),
            tpm_use: Arc::new(String::new),
        })
    }

    fn launcher(&self, _: &[Arc<Policy>], _: &Facts) -> Result<Arc<dyn Launcher>, Failure> {
        Ok(Arc::new(Absent))
    }

    fn service_user(&self, _: u32) -> u32 {
        nix::unistd::geteuid().as_raw()
    }

    fn timings(&self) -> Timings {
        Timings::standard()
    }
}

impl Machine {
    fn new() -> Self {
        let screen =
            Screen { terminal: Arc::new(Terminal::on(Vec::new()).unwrap()), log: Default::default() };
        Self {
            folder: tempfile::tempdir().unwrap(),
            address: orama_testing::net::reserved_address().octets(),
            registry: OnceCell::new(),
            screen: Arc::new(screen),
            is_on_trial: false,
        }
    }

    async fn run(&self) -> End {
        let _installed = orama_config::trust::provider().install_default();
        let config = "[owner]\nwallet = '0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf'";
        let settings = Settings {
            policies: Path::new(env!("CARGO_MANIFEST_DIR")).join("policies"),
            run: self.folder.path().into(),
            enrollment_address: self.address.into(),
            report_url: None,
            ..Settings::of_image(toml::from_str(config).unwrap())
        };
        super::run_on(self, settings, Arc::clone(&self.screen)).await.unwrap()
    }

    /// Waits for the boot, makes the API listen, and returns all tasks.
    async fn tasks(&self) -> Vec<Task> {
        until("the boot", || self.registry.get().is_some_and(|it| !it.restarts.tasks().all().is_empty()))
            .await;
        let registry = self.registry.get().unwrap();
        registry.facts.set_identity(Identity {
            node_id: "n".into(),
            wg_ip: self.address.into(),
            first: None,
        });
        registry
            .facts
            .set_api_token(ApiToken { digest: Sha256::digest(TOKEN).into(), scope: Scope::ReadOnly });
        self.get("/v1/agent/metrics").await;
        [registry.facts.tasks.all(), registry.restarts.tasks().all()].concat()
    }

    async fn get(&self, path: &str) -> String {
        let address = SocketAddr::from((self.address, orama_protocol::AGENT_PORT));
        until("the API", || std::net::TcpStream::connect(address).is_ok()).await;
        let request = awc::Client::new().get(format!("http://{address}{path}")).bearer_auth(TOKEN);
        let mut response = request.timeout(Duration::from_secs(60)).force_close().send().await.unwrap();
        String::from_utf8(response.body().await.unwrap().into()).unwrap()
    }

    async fn panic(&self, task: &Task) {
        let before = task.status().restarts;
        task.inject_panic();
        // Print a line, because the console's thread wakes only for that and would otherwise never panic.
        self.screen.line(task.name());
        until(task.name(), || task.status().restarts > before).await;
    }

    async fn provision(&self) {
        let setup = NodeSetup {
            node_id: "n".into(),
            private_key: orama_mesh::PrivateKey::generate(),
            address: std::net::Ipv4Addr::from(self.address).into(),
            listen_port: 51820,
            peers: Vec::new(),
            gateway_url: "none".into(),
            agent_token: orama_volume::vault::AgentToken::generate().unwrap(),
            cluster_secret: orama_protocol::Redacted::new("secret".into()),
            keeper: Keeper::Wallet(orama_wallet::SecretKey::from_bytes(&[1; 32]).unwrap().public_key()),
            first: Some(true),
            cluster: None,
            successions: None,
            recovery: None,
        };
        let unlock = &self.registry.get().unwrap().unlock;
        unlock.ask(Provision { setup, progress: tokio::sync::mpsc::channel(1).0 }).await.unwrap().unwrap();
    }

    async fn doctor(&self, task: &Task) -> CheckResult {
        let diagnosis = self.get(&format!("{AGENT_DIAGNOSIS_PATH}?topic=doctor")).await;
        let checks = serde_json::from_str::<Diagnosis>(&diagnosis).unwrap().checks;
        let check = checks.iter().find(|check| check.target == format!("agent/{}", task.name())).unwrap();
        assert!(check.detail.contains("injected fault"), "{check:?}");
        check.result
    }
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < orama_testing::wait::LIMIT, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[actix::test]
async fn every_loop_and_actor_recovers_from_a_panic_and_is_reported() {
    let machine = Machine::new();
    let test = async {
        let mut tasks = machine.tasks().await;
        tasks.retain(|task| task.status().state != State::Finished);
        assert!(tasks.len() > 25, "{:?}", tasks.iter().map(Task::name).collect::<Vec<_>>());
        for task in &tasks {
            machine.panic(task).await;
            until(task.name(), || task.status().state == State::Running).await;
        }
        let metrics = machine.get("/v1/agent/metrics").await;
        for task in &tasks {
            let sample =
                format!("orama_task_restarts_total{{program=\"agent\",task=\"{}\"}} 1\n", task.name());
            assert!(metrics.contains(&sample), "{sample} is not in {metrics}");
            assert_eq!(machine.doctor(task).await, CheckResult::Warning);
        }
        for socket in ["guardian", "gateway"] {
            let path = machine.folder.path().join(socket).join("agent.sock");
            tokio::net::UnixStream::connect(path).await.unwrap();
        }
    };
    tokio::select! { biased; end = machine.run() => panic!("{end:?}"), () = test => {} }
}

#[actix::test]
async fn the_date_of_the_image_reaches_the_status_and_the_doctor() {
    let machine = Machine::new();
    let test = async {
        machine.tasks().await;
        let status = machine.get("/v1/agent/status").await;
        assert!(status.contains(r#""source_date":7"#), "{status}");
        let doctor = machine.get(&format!("{AGENT_DIAGNOSIS_PATH}?topic=doctor")).await;
        assert!(doctor.contains("days old and may lack security fixes"), "{doctor}");
    };
    tokio::select! { biased; end = machine.run() => panic!("{end:?}"), () = test => {} }
}

#[actix::test]
async fn a_failing_log_shipper_raises_an_alarm_and_a_failing_api_reboots() {
    let machine = Machine::new();
    let reached_api = OnceCell::new();
    let test = async {
        let tasks = machine.tasks().await;
        let named = |name| tasks.iter().find(|task| task.name() == name).unwrap();
        for _ in 0..6 {
            machine.panic(named("log-shipping")).await;
        }
        let facts = &machine.registry.get().unwrap().facts;
        until("the alarm", || {
            facts.alarms.active().iter().any(|it| it.text.contains("log-shipping keeps failing"))
        })
        .await;
        assert_eq!(machine.doctor(named("log-shipping")).await, CheckResult::Failed);
        reached_api.set(()).unwrap();
        loop {
            machine.panic(named("api")).await;
        }
    };
    let end = tokio::select! { biased; end = machine.run() => end, never = test => never };
    assert!(reached_api.get().is_some() && matches!(end, End::Reboot), "{end:?}");
}

#[actix::test]
async fn actors_that_follow_statements_keep_failing_without_a_reboot() {
    let machine = Machine::new();
    let test = async {
        let tasks = machine.tasks().await;
        let facts = &machine.registry.get().unwrap().facts;
        for name in ["trials", "statements", "settings", "secrets", "membership"] {
            let task = tasks.iter().find(|task| task.name() == name).unwrap();
            for _ in 0..7 {
                machine.panic(task).await;
            }
            let text = format!("{name} keeps failing");
            until("the alarm", || facts.alarms.active().iter().any(|it| it.text.contains(&text))).await;
        }
    };
    tokio::select! { biased; end = machine.run() => panic!("{end:?}"), () = test => {} }
}

#[actix::test]
async fn a_release_on_trial_reboots_when_its_settings_actor_keeps_failing() {
    let machine = Machine { is_on_trial: true, ..Machine::new() };
    let test = async {
        let tasks = machine.tasks().await;
        let task = tasks.iter().find(|task| task.name() == "settings").unwrap();
        for _ in 0..6 {
            machine.panic(task).await;
        }
        until("the reboot", || false).await;
    };
    let end = tokio::select! { biased; end = machine.run() => Some(end), () = test => None };
    assert!(matches!(end, Some(End::Reboot)), "{end:?}");
}

#[actix::test]
async fn statements_and_settings_are_loaded_before_the_volume_is_ready() {
    let machine = Machine::new();
    let test = async {
        let tasks = machine.tasks().await;
        let ActorRegistry { facts, .. } = machine.registry.get().unwrap();
        // After five panics the settings actor is down for most of a second, and the volume must wait for it.
        let settings = tasks.iter().find(|task| task.name() == "settings").unwrap();
        for _ in 0..5 {
            machine.panic(settings).await;
        }
        machine.provision().await;
        assert_eq!((settings.status().state, facts.node.get().volume_ready), (State::Running, true));
        assert_eq!(facts.statements.release().await.unwrap().unwrap().version, "1.0.0");
    };
    tokio::select! { biased; end = machine.run() => panic!("{end:?}"), () = test => {} }
}

#[actix::test]
async fn a_node_leaves_although_the_request_loses_its_connection() {
    use futures_util::FutureExt as _;
    let machine = Machine::new();
    let test = async {
        let tasks = machine.tasks().await;
        let registry = machine.registry.get().unwrap();
        machine.provision().await;
        // A new boot actor finds the mounted volume, and starts the services.
        machine.panic(tasks.iter().find(|task| task.name() == "boot").unwrap()).await;
        until("the services", || registry.facts.node.get().phase.may_run_services()).await;
        let node = crate::api::NodeContext { registry: registry.clone(), ..crate::api::tests::node() };
        drop(crate::api::command::carry_out_leave(&node, true).now_or_never());
        until("the reboot of the erased node", || false).await;
    };
    tokio::select! { biased; end = machine.run() => assert!(matches!(end, End::Reboot)), () = test => {} }
    assert!(machine.screen.log.tail(1000).contains("this node leaves its cluster"));
}
