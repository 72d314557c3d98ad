//! Tests a job across boots. Its runs are real processes that exit at once.

use std::collections::VecDeque;

use orama_config::statement::Authority;
use orama_protocol::profiles::ReleaseProfile;
use orama_volume::vault::AGENT_DIRECTORY;

use super::*;
use crate::shared::facts::origin::Origin;
use crate::shared::facts::publisher::Publisher;
use crate::shared::facts::{Active, Listed};

const SUCCEEDS: &[&str] = &["/bin/true"];
const FAILS: &[&str] = &["/bin/false"];
const HANGS: &[&str] = &["/bin/sleep", "600"];
const MONTHLY: &str = "job.every_seconds = 2678400";

/// A node with one job. Each run takes the next of `programs`, and succeeds once they are used up.
struct Machine {
    volume: tempfile::TempDir,
    programs: Mutex<VecDeque<&'static [&'static str]>>,
    runs: Mutex<usize>,
    root_hash: Mutex<&'static str>,
}

impl Launcher for Machine {
    fn spawn(&self, _: &str, stdout: OwnedFd, stderr: OwnedFd) -> Result<Box<dyn Child>, LaunchFailure> {
        *lock(&self.runs) += 1;
        let program = lock(&self.programs).pop_front().unwrap_or(SUCCEEDS);
        Programs(BTreeMap::new(), Arc::default()).run(program, stdout, stderr)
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

impl Machine {
    fn new(programs: &[&'static [&'static str]]) -> Arc<Self> {
        let volume = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join(AGENT_DIRECTORY)).unwrap();
        let programs = Mutex::new(programs.iter().copied().collect());
        Arc::new(Self { volume, programs, runs: Mutex::default(), root_hash: Mutex::new("first") })
    }

    async fn boot(self: &Arc<Self>, tables: &str) -> House {
        let text = format!(
            "version = 1\nname = 'report'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n{tables}"
        );
        let policy = Arc::new(Policy::parse("report.toml", &text, &orama_policy::Sets::none()).unwrap());
        let plans = vec![ServicePlan::from_policy(&policy)];
        let house = house_with(BootPhase::Running, false, plans, self.clone(), Arc::default());
        let facts = &house.registry.facts;
        facts.statements.attach(self.volume.path(), Authority::Gateway);
        facts.node.report_root_hash(&lock(&self.root_hash));
        facts.set_volume_ready(true);
        let release = Arc::new(ReleaseProfile { service: "report".into(), text, ..Default::default() });
        let active = Active::unrevised(policy);
        let listed = Listed { release, active, origin: Origin::Release };
        facts.profiles.publish_list(Publisher::for_test(), vec![listed]);
        house.start().await;
        house
    }

    /// Boots, waits until the job has nothing left to do, and shuts down. Returns the number of runs in all boots.
    async fn runs_after_a_boot(self: &Arc<Self>, tables: &str) -> usize {
        let house = self.boot(tables).await;
        succeeded(&house).await;
        house.stop_all().await;
        *lock(&self.runs)
    }

    fn record(&self) -> std::path::PathBuf {
        self.volume.path().join(AGENT_DIRECTORY).join("job-report.json")
    }
}

async fn succeeded(house: &House) -> ServiceStatus {
    let is_idle = |status: &ServiceStatus| status.healthy && status.pid.is_none();
    house
        .wait("report", |status| is_idle(status) && status.message.starts_with("last run succeeded at 2"))
        .await
}

fn alarms(house: &House) -> Vec<String> {
    house.registry.facts.alarms.active().into_iter().map(|alarm| alarm.name).collect()
}

#[actix::test]
async fn a_monthly_job_does_not_repeat_at_every_boot() {
    let machine = Machine::new(&[]);
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 1);
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 1);
}

#[actix::test]
async fn a_new_release_runs_its_job_once() {
    let machine = Machine::new(&[]);
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 1);
    *lock(&machine.root_hash) = "second";
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 2);
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 2);
}

#[actix::test]
async fn a_requested_run_is_repeated_after_a_power_cut() {
    let machine = Machine::new(&[SUCCEEDS, HANGS]);
    let house = machine.boot(MONTHLY).await;
    succeeded(&house).await;
    house.registry.services.ask(RestartService { name: "report".into() }).await.unwrap().unwrap();
    house.running("report").await;
    // A power cut leaves the record as it is during the run.
    let during_run = std::fs::read(machine.record()).unwrap();
    house.stop_all().await;
    std::fs::write(machine.record(), during_run).unwrap();
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 3);
}

#[actix::test]
async fn the_pause_after_a_failure_does_not_delay_the_next_run() {
    let tables = "job.every_seconds = 1\nrestart = { initial_ms = 3600000, maximum_ms = 3600000 }";
    assert!(Machine::new(&[FAILS]).runs_after_a_boot(tables).await >= 2);
}

#[actix::test]
async fn a_job_that_was_given_up_runs_at_its_interval_and_recovers_with_one_success() {
    let tables = "job.every_seconds = 2\nrestart = { initial_ms = 10, intensity = 1, window_seconds = 3600 }";
    let house = Machine::new(&[FAILS, FAILS]).boot(tables).await;
    let failed = house.wait("report", |status| status.state == ServiceState::Failed).await;
    assert!(
        failed.message.starts_with("last run failed at ") && failed.message.contains("code 1"),
        "{failed:?}"
    );
    assert!(["failed-report", "job-report"].iter().all(|name| alarms(&house).contains(&(*name).into())));
    succeeded(&house).await;
    assert_eq!(alarms(&house), [""; 0]);
}

#[actix::test]
async fn a_job_runs_at_a_boot_without_an_interval_with_another_profile_or_without_its_record() {
    let machine = Machine::new(&[]);
    assert_eq!(machine.runs_after_a_boot("job = {}").await, 1);
    assert_eq!(machine.runs_after_a_boot("job = {}").await, 2);
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 3);
    let changed = format!("{MONTHLY}\narguments = ['--all']");
    assert_eq!(machine.runs_after_a_boot(&changed).await, 4);
    std::fs::write(machine.record(), "{\"prof").unwrap();
    assert_eq!(machine.runs_after_a_boot(&changed).await, 5);
    assert_eq!(machine.runs_after_a_boot(&changed).await, 5);
}

#[actix::test]
async fn a_restart_runs_a_job_now_and_the_next_boot_repeats_a_run_that_was_stopped() {
    let machine = Machine::new(&[SUCCEEDS, HANGS]);
    let house = machine.boot(MONTHLY).await;
    succeeded(&house).await;
    house.registry.services.ask(RestartService { name: "report".into() }).await.unwrap().unwrap();
    let running = house.running("report").await;
    assert!(running.healthy && running.last_restart.is_some_and(|restart| restart.requested));
    house.stop_all().await;
    assert!(!alive(running.pid.unwrap()) && alarms(&house).is_empty());
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 3);
}

#[actix::test]
async fn a_job_whose_record_cannot_be_written_stays_healthy_and_keeps_its_interval_until_the_next_boot() {
    let machine = Machine::new(&[]);
    std::fs::create_dir(machine.record()).unwrap();
    let house = machine.boot(MONTHLY).await;
    succeeded(&house).await;
    house.stop_all().await;
    house.start().await;
    succeeded(&house).await;
    assert_eq!(*lock(&machine.runs), 1);
    house.stop_all().await;
    assert_eq!(machine.runs_after_a_boot(MONTHLY).await, 2);
}

#[actix::test]
async fn a_run_that_exceeds_its_time_is_stopped_and_has_failed() {
    let tables = "job.timeout_seconds = 1\nrestart = { initial_ms = 3600000, maximum_ms = 3600000 }";
    let house = Machine::new(&[HANGS]).boot(tables).await;
    let pid = house.running("report").await.pid.unwrap();
    let failed = house.wait("report", |status| status.state == ServiceState::Backoff).await;
    assert!(failed.message.ends_with("the job was not done within 1 s") && !alive(pid), "{failed:?}");
    assert_eq!(alarms(&house), ["job-report"]);
}
