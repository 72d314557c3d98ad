//! The service and services actors with real, unsandboxed children.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};
use std::sync::Mutex;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use orama_protocol::agent::ServiceStatus;
use orama_testing::wait::{eventually, matching, until};

use super::*;
use crate::registry::ActorRegistry;
use crate::services::{
    OrderError, RefusedService, RestartService, Roster, ServicesActor, StartAll, StopAll, StopService,
    Supervised, TailError, TailLog,
};
use crate::shared::facts::Identity;
use crate::shared::lifecycle::machine::Phase as BootPhase;
use crate::shared::ports::{Exit, LaunchFailure, Launcher, TaskLaunch, Usage};
use crate::shared::supervise::{INTENSITY, lock, supervise};

const SOON: Duration = orama_testing::wait::LIMIT;

/// A child in its own process group. A pipe stands in for the pidfd: the child holds the write end as its
/// standard input, so the read end sees EOF when it exits.
struct Group {
    child: Mutex<std::process::Child>,
    pid: Pid,
    end: std::io::PipeReader,
    walls: Arc<TestBox>,
}

/// The sandbox state that the test children report: resource use, notify socket and missing kernel features.
#[derive(Default)]
struct TestBox {
    usage: Mutex<Usage>,
    notify: std::sync::OnceLock<OwnedFd>,
    promise: std::sync::OnceLock<&'static str>,
    is_first_start: std::sync::atomic::AtomicBool,
}

impl Child for Group {
    fn pid(&self) -> u32 {
        self.pid.as_raw().unsigned_abs()
    }
    fn pidfd(&self) -> BorrowedFd<'_> {
        self.end.as_fd()
    }
    fn signal(&self, signal: i32) -> std::io::Result<()> {
        Ok(kill(self.pid, Signal::try_from(signal)?)?)
    }
    fn kill_all(&self) -> std::io::Result<()> {
        let _ = killpg(self.pid, Signal::SIGKILL);
        Ok(())
    }
    fn try_reap(&self) -> std::io::Result<Option<Exit>> {
        let status = lock(&self.child).try_wait()?;
        Ok(status.map(|status| match (status.code(), status.signal()) {
            (Some(code), _) => Exit::Code(code),
            (None, Some(signal)) => Exit::Signal(signal),
            (None, None) => Exit::Unknown,
        }))
    }
    fn usage(&self) -> Usage {
        *lock(&self.walls.usage)
    }
    fn is_first_start(&self) -> bool {
        self.walls.is_first_start.load(Ordering::Relaxed)
    }
    fn broken_promise(&self) -> Option<&str> {
        self.walls.promise.get().copied()
    }
    fn notify_socket(&self) -> Option<BorrowedFd<'_>> {
        self.walls.notify.get().map(AsFd::as_fd)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let _ = self.kill_all();
    }
}

/// A launcher that starts the program that the test has assigned to each service.
struct Programs(BTreeMap<&'static str, Vec<&'static str>>, Arc<TestBox>);

impl Launcher for Programs {
    fn spawn(
        &self,
        service: &str,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        self.run(&self.0[service], stdout, stderr)
    }

    fn prepare(
        &self,
        service: &str,
        step: usize,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Option<Box<dyn Child>>, LaunchFailure> {
        // The key `name/0` is the first prepare step of `name`. A missing key means that the step is skipped.
        let program = self.0.get(format!("{service}/{step}").as_str());
        program.map(|program| self.run(program, stdout, stderr)).transpose()
    }

    fn task(
        &self,
        launch: &TaskLaunch,
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        let command = &launch.task.command;
        let arguments = Vec::from_iter(command.args.iter().map(ToString::to_string));
        let words = command.program.to_str().into_iter().chain(arguments.iter().map(String::as_str));
        self.run(&Vec::from_iter(words), stdout, stderr)
    }
}

impl Programs {
    fn run(
        &self,
        program: &[&str],
        stdout: OwnedFd,
        stderr: OwnedFd,
    ) -> Result<Box<dyn Child>, LaunchFailure> {
        let (end, input) = std::io::pipe().unwrap();
        let mut command = Command::new(program[0]);
        command.args(&program[1..]).env_clear().process_group(0);
        command.stdin(Stdio::from(OwnedFd::from(input))).stdout(stdout).stderr(stderr);
        let child = command.spawn().map_err(|error| LaunchFailure(error.to_string()))?;
        let pid = Pid::from_raw(child.id().try_into().unwrap());
        Ok(Box::new(Group { child: Mutex::new(child), pid, end, walls: Arc::clone(&self.1) }))
    }
}

/// A console that panics once, when it prints the given line. This is the only way for a test to make the
/// actor panic.
#[derive(Default)]
struct Breaking {
    on: Mutex<Option<&'static str>>,
    lines: Mutex<Vec<String>>,
}

impl Console for Breaking {
    fn line(&self, text: &str) {
        lock(&self.lines).push(text.to_owned());
        let breaks = lock(&self.on).take_if(|on| on == &text).is_some();
        assert!(!breaks, "the console broke");
    }
}

fn plan(name: &str, after: &[&str]) -> ServicePlan {
    ServicePlan {
        joins: false,
        name: name.into(),
        after: after.iter().map(ToString::to_string).collect(),
        rules: machine::Rules {
            steps: Vec::new(),
            ready_within: None,
            backoff_initial: Duration::from_millis(20),
            backoff_maximum: Duration::from_millis(100),
            intensity: 2,
            window: Duration::from_secs(60),
            stop_grace: Duration::from_millis(300),
        },
        job: None,
        stop_signal: 15,
        reload_signal: None,
        uid: nix::unistd::getuid().as_raw(),
        limits: reasons::Limits { pids: Some(8), ..reasons::Limits::default() },
        readiness: ReadinessPlan::None,
        site: None,
        liveness: None,
        seccomp: "audit".into(),
        backup: None,
    }
}

struct House {
    registry: ActorRegistry,
    console: Arc<Breaking>,
    walls: Arc<TestBox>,
    logs: tempfile::TempDir,
}

fn house(plans: Vec<ServicePlan>, programs: &[(&'static str, &[&'static str])]) -> House {
    house_in(BootPhase::StartingServices, true, plans, programs)
}

fn house_in(
    phase: BootPhase,
    volume_ready: bool,
    plans: Vec<ServicePlan>,
    programs: &[(&'static str, &[&'static str])],
) -> House {
    let walls = Arc::<TestBox>::default();
    let programs = programs.iter().map(|(name, program)| (*name, program.to_vec())).collect();
    let programs = Programs(programs, Arc::clone(&walls));
    house_with(phase, volume_ready, plans, Arc::new(programs), walls)
}

fn house_with(
    phase: BootPhase,
    volume_ready: bool,
    plans: Vec<ServicePlan>,
    launcher: Arc<dyn Launcher>,
    walls: Arc<TestBox>,
) -> House {
    let registry = ActorRegistry::default();
    let facts = &registry.facts;
    facts.set_identity(Identity { node_id: "node-10.0.0.4".into(), wg_ip: Ipv4Addr::LOCALHOST, first: None });
    facts.set_phase(phase, "");
    facts.set_volume_ready(volume_ready);
    let logs = tempfile::tempdir().unwrap();
    let (early, facts) = (logs.path().join("early"), registry.facts.clone());
    let places =
        crate::shared::logs::Logs::with_early(logs.path(), &early, move || facts.node.get().volume_ready);
    let launch = LaunchThread::start_with(launcher, places).unwrap();
    registry.facts.refusals.open(&[], launch.logs().clone());
    let refused = vec![RefusedService { name: "coredns".into(), reason: "line 3: no such key".into() }];
    let roster = Roster { plans: plans.into_iter().map(Arc::new).collect(), refused };
    let console = Arc::new(Breaking::default());
    let screen: Arc<dyn Console> = console.clone();
    let services =
        Supervised::start(&registry.restarts, registry.clone(), &roster, &launch, &screen, |gave_up| {
            panic!("{gave_up}")
        });
    let owned = registry.clone();
    supervise(
        "services",
        &registry.services,
        &registry.restarts,
        INTENSITY,
        |_| (),
        move |_| ServicesActor::of(owned.clone(), services.clone(), launch.clone()),
    );
    House { registry, console, walls, logs }
}

impl House {
    async fn wait(&self, service: &str, what: impl Fn(&ServiceStatus) -> bool) -> ServiceStatus {
        let status = || self.registry.facts.states.services().get(service).cloned().map(Box::new);
        *until(service, || matching(status(), |status| status.as_deref().is_some_and(&what))).await.unwrap()
    }

    async fn running(&self, service: &str) -> ServiceStatus {
        self.wait(service, |status| status.state == ServiceState::Running && status.pid.is_some()).await
    }

    async fn start(&self) {
        self.registry.services.ask(StartAll).await.unwrap();
    }

    async fn tail(&self, name: &str, lines: usize) -> Result<String, TailError> {
        self.registry.services.ask(TailLog { timestamps: false, name: name.into(), lines }).await.unwrap()
    }

    async fn stop_all(&self) {
        self.registry.services.ask(StopAll { why: "the test is over".into() }).await.unwrap();
    }
}

fn alive(pid: u32) -> bool {
    kill(Pid::from_raw(pid.try_into().unwrap()), None).is_ok()
}

#[actix::test]
async fn a_service_that_is_one_on_all_nodes_waits_until_the_others_are_known() {
    let sleep: &[&str] = &["/bin/sleep", "60"];
    let joins = ServicePlan { joins: true, ..plan("rqlite", &[]) };
    let house = house(vec![joins, plan("olric", &[])], &[("rqlite", sleep), ("olric", sleep)]);
    let facts = &house.registry.facts;
    facts.set_identity(Identity { first: Some(false), ..facts.node.get().identity.unwrap() });
    house.start().await;
    house.running("olric").await;
    assert!(facts.states.services().get("rqlite").is_none_or(|status| status.state == ServiceState::Waiting));
    facts.set_listed();
    assert_eq!(house.running("rqlite").await.restarts, 0);
    house.stop_all().await;
}

#[actix::test]
async fn a_new_node_starts_no_service_that_its_settings_place_elsewhere() {
    use orama_config::settings::Document;
    use orama_config::statement::Authority;

    use crate::shared::facts::placement::Placement;
    use crate::shared::facts::publisher::Publisher;

    let sleep: &[&str] = &["/bin/sleep", "60"];
    let names = ["a-job", "a-server", "joins", "pinned"];
    let plans = names.map(|name| ServicePlan { joins: name == "joins", ..plan(name, &[]) });
    let house = house_in(BootPhase::Running, false, plans.into(), &names.map(|name| (name, sleep)));
    let (facts, volume) = (&house.registry.facts, tempfile::tempdir().unwrap());
    orama_volume::vault::Vault::at(volume.path()).create().unwrap();
    facts.statements.attach(volume.path(), Authority::Gateway);
    facts.set_volume_ready(true);
    facts.set_identity(Identity { first: Some(false), ..facts.node.get().identity.unwrap() });
    let place = |revision, runs_job| {
        let placed = [("a-job", runs_job), ("a-server", true)];
        let control_plane = placed.map(|(name, runs)| (name.into(), (runs, Default::default()))).into();
        facts
            .placement
            .publish(Publisher::for_test(), Placement { revision, control_plane, ..Placement::default() });
    };
    let has_started =
        |name| facts.states.services().get(name).is_some_and(|it| it.state != ServiceState::Waiting);
    place(0, true);
    house.start().await;
    house.running("pinned").await;
    assert!(!has_started("a-job"), "it started before the settings came");

    facts.statements.accept(Document::default().draft("ours", 1, &[0; 32]).unwrap()).await.unwrap();
    facts.set_listed();
    house.running("joins").await;
    assert!(!has_started("a-job"), "it started before the settings were applied");

    place(1, false);
    house.running("a-server").await;
    assert!(!has_started("a-job"));
    house.stop_all().await;
}

#[actix::test]
async fn services_start_in_order_and_stop_with_their_processes() {
    let port = orama_testing::net::reserved_port();
    let mut first = plan("rqlite", &[]);
    first.readiness =
        ReadinessPlan::Probe(ProbePlan::Tcp(Arc::new(move |vars| format!("{}:{port}", vars.wg_ip))));
    first.rules.ready_within = Some(SOON);
    let sleep: &[&str] = &["/bin/sleep", "60"];
    let house = house(
        vec![first, plan("gateway", &["rqlite", "coredns"]), plan("olric", &[])],
        &[("rqlite", sleep), ("gateway", sleep), ("olric", sleep)],
    );
    house.start().await;
    house.running("olric").await;
    house.wait("rqlite", |status| status.state == ServiceState::Starting && status.pid.is_some()).await;
    assert_eq!(
        house.registry.facts.states.services()["gateway"].state,
        ServiceState::Waiting,
        "it waits for the first to be ready"
    );
    let ready = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    let pid = house.running("rqlite").await.pid.unwrap();
    house.running("gateway").await;
    assert_eq!(house.registry.facts.states.services()["coredns"].state, ServiceState::Refused);
    assert!(house.console.lines.lock().unwrap().contains(&"service rqlite running".to_owned()));
    house.stop_all().await;
    let services = house.registry.facts.states.services();
    assert!(
        ["rqlite", "olric", "gateway"].iter().all(|name| services[*name].state == ServiceState::Stopped),
        "{services:?}"
    );
    assert!(!alive(pid));

    // A second `StartAll` keeps the order: `Stopped` from before must not count as a finished start.
    drop(ready);
    house.start().await;
    house.running("olric").await;
    house.wait("rqlite", |status| status.state == ServiceState::Starting && status.pid.is_some()).await;
    assert_eq!(house.registry.facts.states.services()["gateway"].state, ServiceState::Stopped);
    let _ready = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    house.running("gateway").await;
    house.stop_all().await;
}

#[actix::test]
async fn only_the_gateway_starts_before_the_registry_is_ready() {
    let port = orama_testing::net::reserved_port();
    let mut registry = plan("registry", &[]);
    registry.readiness =
        ReadinessPlan::Probe(ProbePlan::Tcp(Arc::new(move |vars| format!("{}:{port}", vars.wg_ip))));
    registry.rules.ready_within = Some(Duration::from_secs(3600));
    let sleep: &[&str] = &["/bin/sleep", "60"];
    let house = house(
        vec![registry, plan("gateway", &["registry"]), plan("other", &["registry"])],
        &[("registry", sleep), ("gateway", sleep), ("other", sleep)],
    );
    house.start().await;
    house.running("gateway").await;
    let services = house.registry.facts.states.services();
    assert!(services["registry"].pid.is_some());
    assert_eq!(
        ["registry", "other"].map(|name| services[name].state),
        [ServiceState::Starting, ServiceState::Waiting]
    );
    house.stop_all().await;
}

#[actix::test]
async fn a_killed_service_comes_back_with_another_process() {
    let house = house(vec![plan("olric", &[])], &[("olric", &["/bin/sleep", "60"])]);
    house.start().await;
    let before = house.running("olric").await;
    kill(Pid::from_raw(before.pid.unwrap().try_into().unwrap()), Signal::SIGKILL).unwrap();
    let after = house.wait("olric", |status| {
        status.state == ServiceState::Running && status.pid != before.pid && status.restarts == 1
    });
    assert!(after.await.pid.is_some());
    house.stop_all().await;
}

#[actix::test]
async fn a_service_that_keeps_ending_is_given_up_and_its_words_are_kept() {
    let house = house(vec![plan("ipfs", &[])], &[("ipfs", &["/usr/bin/seq", "1", "5"])]);
    house.start().await;
    let status = house.wait("ipfs", |status| status.state == ServiceState::Failed).await;
    assert!(status.reason.contains("failed 3 times within 60 s, last: ended"), "{}", status.reason);
    assert_eq!(status.restarts, 2);
    let alarms = house.registry.facts.node.get().alarms;
    assert!(alarms.iter().any(|alarm| alarm.starts_with("service ipfs given up")), "{alarms:?}");
    eventually("all 18 lines", async || house.tail("ipfs", 100).await.unwrap().lines().count() == 18).await;
    assert_eq!(house.tail("ipfs", 2).await.unwrap(), "4\n5\n");
    assert_eq!(house.tail("ipfs", usize::MAX).await.unwrap(), "[agent] started\n1\n2\n3\n4\n5\n".repeat(3));
}

#[actix::test]
async fn a_service_survives_the_panic_of_its_actor() {
    let house = house(vec![plan("olric", &[])], &[("olric", &["/bin/sleep", "60"])]);
    *lock(&house.console.on) = Some("service olric running");
    house.start().await;
    let status = house.running("olric").await;
    assert_eq!(house.registry.restarts.read()["service-olric"].count, 1);
    assert_eq!(status.restarts, 0, "the service was not restarted");
    let lines = lock(&house.console.lines).clone();
    assert_eq!(lines, ["service olric running"; 2], "said by both generations");
    // The restarted actor must notice the exit of the child that it adopted.
    kill(Pid::from_raw(status.pid.unwrap().try_into().unwrap()), Signal::SIGKILL).unwrap();
    house.wait("olric", |after| after.state == ServiceState::Running && after.pid != status.pid).await;
    house.stop_all().await;
}

#[actix::test]
async fn stopped_services_stay_stopped_when_the_services_actor_restarts() {
    let house = house(vec![plan("olric", &[])], &[("olric", &["/bin/sleep", "60"])]);
    house.running("olric").await;
    house.registry.facts.set_phase(BootPhase::Running, "");
    house.stop_all().await;
    crate::trials::tests::panic_once(&house.registry.services).await;
    // The reload is queued behind any start that the restarted actor has sent, and reports the state.
    let reload = house.registry.services.ask(crate::services::ReloadService { name: "olric".into() });
    assert!(matches!(reload.await.unwrap(), Err(OrderError::NotReloaded { .. })));
    assert_eq!(house.registry.facts.states.services()["olric"].state, ServiceState::Stopped);
}

#[actix::test]
async fn a_service_that_ignores_its_signal_is_killed_with_all_it_started() {
    let mut deaf = plan("gateway", &[]);
    deaf.stop_signal = Signal::SIGCONT as i32;
    // The shell keeps a child of its own in the process group, and prints that child's pid.
    let house = house(vec![deaf], &[("gateway", &["/bin/sh", "-c", "/bin/sleep 61 & echo $!; wait"])]);
    house.start().await;
    house.running("gateway").await;
    let output = async || house.tail("gateway", 1).await.unwrap().trim().to_owned();
    let grandchild =
        eventually("the grandchild's pid", async || matching(output().await, |pid| !pid.is_empty())).await;
    let start = Instant::now();
    let stop = StopService { name: "gateway".into() };
    house.registry.services.ask(stop).await.unwrap().unwrap();
    assert!(start.elapsed() >= Duration::from_millis(300), "the grace time was kept");
    let stat = || {
        let mut text = String::new();
        let file = std::fs::File::open(format!("/proc/{grandchild}/stat"));
        file.and_then(|mut file| file.read_to_string(&mut text)).map(|_| text)
    };
    let gone = || stat().map_or(true, |stat| stat.contains(") Z "));
    until("the grandchild's end", gone).await;
}

#[actix::test]
async fn a_paused_service_is_continued_so_that_it_can_use_its_grace() {
    let mut paused = plan("olric", &[]);
    paused.rules.stop_grace = SOON;
    let house = house(vec![paused], &[("olric", &["/bin/sleep", "60"])]);
    house.start().await;
    let pid = house.running("olric").await.pid.unwrap();
    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGSTOP).unwrap();
    until("the pause", || watching::is_stopped(pid)).await;
    house.stop_all().await;
    assert_eq!(
        house.registry.facts.states.services()["olric"].reason,
        "the test is over",
        "it was not killed"
    );
}

/// Otherwise the pending `StopAll` would resume weeks later, when the service that it still waits for stops
/// for another reason.
#[actix::test]
async fn a_start_ends_a_stop_of_all_that_goes_on() {
    let mut deaf = plan("rqlite", &["ipfs"]);
    deaf.stop_signal = Signal::SIGCONT as i32;
    let sleep: &[&str] = &["/bin/sleep", "61"];
    let house = house(vec![plan("ipfs", &[]), deaf], &[("ipfs", sleep), ("rqlite", sleep)]);
    house.start().await;
    let (ipfs, rqlite) = (house.running("ipfs").await, house.running("rqlite").await);
    let services = house.registry.services.clone();
    let stop = actix_rt::spawn(async move { services.ask(StopAll { why: "maintenance".into() }).await });
    house.wait("rqlite", |status| status.state == ServiceState::Stopping).await;
    house.start().await;
    house.wait("rqlite", |now| now.state == ServiceState::Running && now.pid != rqlite.pid).await;
    stop.await.unwrap().unwrap();
    assert_eq!(house.running("ipfs").await.pid, ipfs.pid);
    house.stop_all().await;
}

#[actix::test]
async fn orders_are_refused_by_name() {
    let house = house(vec![plan("olric", &[])], &[("olric", &["/bin/nothing-here"])]);
    let services = &house.registry.services;
    let unknown = services.ask(RestartService { name: "../etc".into() }).await.unwrap();
    assert_eq!(unknown, Err(OrderError::Unknown("../etc".into())));
    let refused = services.ask(RestartService { name: "coredns".into() }).await.unwrap();
    assert!(matches!(refused, Err(OrderError::Refused { .. })));
    assert!(matches!(house.tail("../../etc/passwd", 5).await, Err(TailError::Unknown(_))));
    house.start().await;
    let status = house.wait("olric", |status| status.state == ServiceState::Failed).await;
    assert!(status.reason.contains("not started: No such file"), "{}", status.reason);
    house.registry.facts.set_volume_ready(false);
    let locked = services.ask(RestartService { name: "olric".into() }).await.unwrap();
    assert!(matches!(locked, Err(OrderError::NotNow { .. })));
    assert!(matches!(house.tail("olric", 5).await, Err(TailError::Locked)));
}

#[path = "early_tests.rs"]
mod early;

#[path = "box_tests.rs"]
mod boxes;

#[path = "health_tests.rs"]
mod health;

#[path = "job_tests.rs"]
mod jobs;

#[path = "life_tests.rs"]
mod life;

#[path = "declared_tests.rs"]
mod declared;
#[path = "revision_tests.rs"]
mod revisions;
