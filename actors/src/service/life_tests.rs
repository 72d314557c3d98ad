//! Tests the life cycle of all services together, over generated dependency graphs, failures and stops. The
//! actors are real, and the processes are fakes that exit when the test says so.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::shared::facts::Listed;
use crate::shared::facts::origin::Origin;
use crate::shared::facts::publisher::Publisher;
use crate::shared::run::Run;

const SHORT_GRACE: Duration = Duration::from_millis(40);
const HOUR: Duration = Duration::from_secs(3600);

/// How a process reacts to its stop signal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stops {
    AtOnce,
    /// It keeps running until the test ends it, which its long grace period allows.
    Slowly,
    WhenKilled,
    /// It survives SIGKILL, as a process in an uninterruptible disk write does.
    Never,
}

#[derive(Clone, Debug)]
struct Spec {
    /// The indexes of the earlier services that this one depends on. It fails to start unless they all run.
    after: Vec<usize>,
    stops: Stops,
    /// Whether the service fails to start until the test repairs it.
    is_broken: bool,
}

struct Process {
    stops: Stops,
    end: std::io::PipeReader,
    /// Closing this end makes `end` readable.
    life: Mutex<Option<std::io::PipeWriter>>,
    signalled: Mutex<Option<Instant>>,
    killed: Mutex<Option<Instant>>,
    ended: Mutex<Option<Instant>>,
}

impl Process {
    fn is_alive(&self) -> bool {
        lock(&self.ended).is_none()
    }

    fn exit(&self) {
        lock(&self.ended).get_or_insert_with(Instant::now);
        lock(&self.life).take();
    }
}

impl Child for Arc<Process> {
    fn pid(&self) -> u32 {
        u32::MAX
    }
    fn pidfd(&self) -> BorrowedFd<'_> {
        self.end.as_fd()
    }
    fn signal(&self, _: i32) -> std::io::Result<()> {
        lock(&self.signalled).get_or_insert_with(Instant::now);
        if self.stops == Stops::AtOnce {
            self.exit();
        }
        Ok(())
    }
    fn kill_all(&self) -> std::io::Result<()> {
        if self.is_alive() && self.stops != Stops::Never {
            *lock(&self.killed) = Some(Instant::now());
            self.exit();
        }
        Ok(())
    }
    fn try_reap(&self) -> std::io::Result<Option<Exit>> {
        Ok((!self.is_alive()).then_some(Exit::Code(1)))
    }
    fn usage(&self) -> Usage {
        Usage::default()
    }
    fn notify_socket(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

/// A launcher of fake processes. A service's name is its index, prefixed with `job-` if it has a profile.
struct Graph {
    specs: Mutex<Vec<Spec>>,
    latest: Mutex<BTreeMap<usize, Arc<Process>>>,
}

impl Launcher for Graph {
    fn spawn(&self, service: &str, _: OwnedFd, _: OwnedFd) -> Result<Box<dyn Child>, LaunchFailure> {
        let index = service.trim_start_matches("job-").parse::<usize>().unwrap();
        let (spec, mut latest) = (lock(&self.specs)[index].clone(), lock(&self.latest));
        let runs = |other: &usize| latest.get(other).is_some_and(|process| process.is_alive());
        assert!(!runs(&index), "{service} would run twice");
        if spec.is_broken || !spec.after.iter().all(runs) {
            return Err(LaunchFailure("it exits at once".into()));
        }
        let ((end, life), [signalled, killed, ended]) = (std::io::pipe().unwrap(), <[_; 3]>::default());
        let process =
            Arc::new(Process { stops: spec.stops, end, life: Some(life).into(), signalled, killed, ended });
        latest.insert(index, Arc::clone(&process));
        Ok(Box::new(process))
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

/// Starts services that are given up at their first failure, and tried again after `window`.
async fn start(specs: &[Spec], window: Duration) -> (House, Arc<Graph>) {
    let to_plan = |(index, spec): (usize, &Spec)| {
        let mut plan = plan(&index.to_string(), &[]);
        plan.after = spec.after.iter().map(usize::to_string).collect();
        plan.rules.stop_grace = if spec.stops == Stops::Slowly { HOUR } else { SHORT_GRACE };
        (plan.rules.intensity, plan.rules.window) = (0, window);
        plan
    };
    let graph = Arc::new(Graph { specs: specs.to_vec().into(), latest: Mutex::default() });
    let plans = specs.iter().enumerate().map(to_plan).collect();
    let house = house_with(BootPhase::StartingServices, true, plans, graph.clone(), Arc::default());
    house.start().await;
    (house, graph)
}

async fn reaches(house: &House, index: usize, states: &[ServiceState]) {
    house.wait(&index.to_string(), |status| states.contains(&status.state)).await;
}

/// Returns whether a service that stops slowly depends on this one, directly or indirectly.
fn is_held_up(specs: &[Spec], index: usize) -> bool {
    let mut dependents = specs.iter().enumerate().filter(|(_, spec)| spec.after.contains(&index));
    dependents.any(|(other, spec)| spec.stops == Stops::Slowly || is_held_up(specs, other))
}

async fn live(specs: Vec<Spec>, crashed: usize) {
    let (house, graph) = start(&specs, Duration::from_millis(100)).await;
    let process = |index: usize| Arc::clone(&lock(&graph.latest)[&index]);
    for index in 0..specs.len() {
        reaches(&house, index, &[ServiceState::Running, ServiceState::Failed]).await;
    }
    lock(&graph.specs).iter_mut().for_each(|spec| spec.is_broken = false);
    for index in 0..specs.len() {
        reaches(&house, index, &[ServiceState::Running]).await;
    }
    process(crashed).exit();
    until("a new process", || process(crashed).is_alive()).await;
    reaches(&house, crashed, &[ServiceState::Running]).await;
    let facts = &house.registry.facts;
    until("no alarm", || facts.alarms.active().iter().all(|alarm| !alarm.name.starts_with("failed-"))).await;

    let services = house.registry.services.clone();
    let stop = actix_rt::spawn(async move { services.ask(StopAll { why: "a reboot".into() }).await });
    for index in (0..specs.len()).filter(|index| !is_held_up(&specs, *index)) {
        until("the stop of an independent service", || lock(&process(index).signalled).is_some()).await;
    }
    for index in (0..specs.len()).rev().filter(|index| specs[*index].stops == Stops::Slowly) {
        until("the stop of a slow service", || lock(&process(index).signalled).is_some()).await;
        assert!(!stop.is_finished());
        process(index).exit();
    }
    stop.await.unwrap().unwrap();

    for (index, spec) in specs.iter().enumerate() {
        let own = process(index);
        let (signalled, ended) = (lock(&own.signalled).unwrap(), lock(&own.ended).unwrap());
        assert_eq!(facts.states.services()[&index.to_string()].state, ServiceState::Stopped);
        assert_eq!(lock(&own.killed).is_some(), spec.stops == Stops::WhenKilled, "{index}");
        assert!(spec.stops != Stops::WhenKilled || ended >= signalled + SHORT_GRACE, "{index} had no grace");
        for needed in &spec.after {
            assert!(lock(&process(*needed).signalled).unwrap() >= ended, "{needed} stopped before {index}");
        }
    }
}

fn any_graph() -> impl Strategy<Value = Vec<Spec>> {
    let stops = prop::sample::select(vec![Stops::AtOnce, Stops::Slowly, Stops::WhenKilled]);
    let service = (prop::array::uniform6(prop::bool::weighted(0.3)), stops, prop::bool::weighted(0.2));
    prop::collection::vec(service, 1..=7).prop_map(|services| {
        let spec = |(index, (edges, stops, is_broken)): (usize, ([bool; 6], _, _))| Spec {
            after: (0..index).filter(|earlier| edges[*earlier]).collect(),
            stops,
            is_broken,
        };
        services.into_iter().enumerate().map(spec).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        max_shrink_iters: 0,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn failed_services_return_and_all_stop_in_order_with_their_grace(specs in any_graph(), crashed in 0..7_usize) {
        let crashed = crashed % specs.len();
        actix_rt::System::new().block_on(live(specs, crashed));
    }
}

fn database_and_application(is_broken: bool, stops: Stops) -> [Spec; 2] {
    [
        Spec { after: vec![], stops: Stops::AtOnce, is_broken },
        Spec { after: vec![0], stops, is_broken: false },
    ]
}

#[actix::test]
async fn an_application_that_was_given_up_returns_with_its_database() {
    let (house, graph) = start(&database_and_application(true, Stops::AtOnce), HOUR).await;
    reaches(&house, 1, &[ServiceState::Failed]).await;
    lock(&graph.specs)[0].is_broken = false;
    house.registry.services.ask(RestartService { name: "0".into() }).await.unwrap().unwrap();
    reaches(&house, 1, &[ServiceState::Running]).await;
}

#[actix::test]
async fn the_database_is_stopped_although_its_application_cannot_be_killed() {
    let (house, _) = start(&database_and_application(false, Stops::Never), HOUR).await;
    reaches(&house, 1, &[ServiceState::Running]).await;
    house.stop_all().await;
    let services = house.registry.facts.states.services();
    assert_eq!([services["0"].state, services["1"].state], [ServiceState::Stopped, ServiceState::Stopping]);
}

#[actix::test]
async fn services_whose_actors_have_given_up_are_stopped_in_order_with_their_grace() {
    let graph = Graph {
        specs: database_and_application(false, Stops::WhenKilled).to_vec().into(),
        latest: Mutex::default(),
    };
    let (facts, mut roster) =
        (ActorRegistry::default().facts, Roster { plans: Vec::new(), refused: Vec::new() });
    for (name, after) in [("0", &[][..]), ("1", &["0"])] {
        let [stdout, stderr] = [(); 2].map(|()| std::io::pipe().unwrap().1.into());
        facts.states.publish_run(
            Publisher::for_test(),
            name,
            Some(Run::new(graph.spawn(name, stdout, stderr).unwrap(), None, Arc::default())),
        );
        roster.plans.push(Arc::new(plan(name, after)));
    }
    let gone = roster.plans.iter().map(|plan| (plan.name.clone(), crate::shared::supervise::Link::default()));
    let table = crate::services::Table::of(&roster, &Arc::new(gone.collect()));
    crate::services::stop_all(&table, &facts.profiles, &facts.states, "a reboot", || false).await;

    let [database, application] = [0, 1].map(|index| Arc::clone(&lock(&graph.latest)[&index]));
    let killed = lock(&application.killed).unwrap();
    assert!(killed >= lock(&application.signalled).unwrap() + roster.plans[1].rules.stop_grace);
    assert!(lock(&database.signalled).unwrap() >= killed && lock(&database.killed).is_none());
    assert!(facts.states.run("0").is_none() && facts.states.run("1").is_none());
}

#[actix::test]
async fn a_job_that_runs_again_after_a_failure_holds_up_no_service_and_reports_its_results() {
    let text = "version = 1\nname = 'job-0'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n\
                restart = { initial_ms = 10 }\njob = { timeout_seconds = 3600 }";
    let policy =
        Arc::new(orama_policy::Policy::parse("job-0.toml", text, &orama_policy::Sets::none()).unwrap());
    let specs = vec![Spec { after: vec![], stops: Stops::AtOnce, is_broken: false }; 2];
    let graph = Arc::new(Graph { specs: specs.into(), latest: Mutex::default() });
    let plans = vec![ServicePlan::from_policy(&policy), plan("1", &["job-0"])];
    let house = house_with(BootPhase::Running, true, plans, graph.clone(), Arc::default());
    let facts = &house.registry.facts;
    let release =
        serde_json::json!({ "service": "job-0", "text": text, "sets": {}, "signers": [], "threshold": 0 });
    let active = crate::shared::facts::Active::unrevised(policy);
    let (release, origin) = (Arc::new(serde_json::from_value(release).unwrap()), Origin::Release);
    facts.profiles.publish_list(Publisher::for_test(), vec![Listed { release, active, origin }]);
    house.start().await;
    house.running("job-0").await;
    house.running("1").await;
    house.registry.services.ask(StopService { name: "1".into() }).await.unwrap().unwrap();

    lock(&graph.latest)[&0].exit();
    let retried = house.wait("job-0", |status| status.state == ServiceState::Starting).await;
    assert!(!retried.healthy && retried.message.starts_with("last run failed"), "{retried:?}");
    assert!(facts.alarms.active().iter().any(|alarm| alarm.name == "job-job-0"));
    house.start().await;
    house.running("1").await;
}

#[actix::test]
async fn a_shutdown_stops_the_services_although_the_services_actor_has_given_up() {
    let (house, graph) = start(&database_and_application(false, Stops::AtOnce), HOUR).await;
    reaches(&house, 1, &[ServiceState::Running]).await;
    let (gone, facts) = (crate::shared::supervise::Link::default(), &house.registry.facts);
    crate::boot::close::stop_services(&gone, facts, "a reboot").await;
    for (index, process) in lock(&graph.latest).iter() {
        assert!(lock(&process.signalled).is_some());
        assert_eq!(facts.states.services()[&index.to_string()].state, ServiceState::Stopped);
    }
}
