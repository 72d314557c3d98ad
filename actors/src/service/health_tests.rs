//! Tests the health of running services with the real timers: readiness, paused processes, quotas, and the
//! reporting of restarts.

use std::sync::atomic::AtomicBool;

use actix_web::{App, HttpResponse, HttpServer, web};

use super::*;

const SLEEP: &[&str] = &["/bin/sleep", "120"];

/// Starts a server that answers probes as rqlite does. The returned flag sets whether it has a leader.
fn database(has_leader: bool) -> (ProbePlan, Arc<AtomicBool>) {
    let leader = Arc::new(AtomicBool::new(has_leader));
    let shared = Arc::clone(&leader);
    let server = HttpServer::new(move || {
        let leader = Arc::clone(&shared);
        App::new().default_service(web::to(move || {
            std::future::ready(match leader.load(Ordering::Relaxed) {
                true => HttpResponse::Ok().finish(),
                false => HttpResponse::ServiceUnavailable().body("[+]node ok\n[+]leader does not exist"),
            })
        }))
    });
    let server = server.workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("http://{}/readyz", server.addrs()[0]);
    actix_rt::spawn(server.run());
    (ProbePlan::Http(Arc::new(move |_| url.clone())), leader)
}

fn signal(status: &ServiceStatus, signal: Signal) {
    kill(Pid::from_raw(status.pid.unwrap().try_into().unwrap()), signal).unwrap();
}

impl House {
    fn alarm_names(&self) -> Vec<String> {
        self.registry.facts.alarms.active().into_iter().map(|alarm| alarm.name).collect()
    }
}

#[actix::test]
async fn a_database_that_loses_its_leader_is_unhealthy_within_30_s_and_is_not_restarted() {
    let (probe, leader) = database(true);
    let rqlite = ServicePlan { readiness: ReadinessPlan::Probe(probe), ..plan("rqlite", &[]) };
    let house = house(vec![rqlite], &[("rqlite", SLEEP)]);
    house.start().await;
    let before = house.wait("rqlite", |status| status.healthy).await;
    leader.store(false, Ordering::Relaxed);
    let lost = house.wait("rqlite", ServiceStatus::is_unready).await;
    assert!(lost.reason.ends_with("/readyz answered 503: leader does not exist"), "{}", lost.reason);
    leader.store(true, Ordering::Relaxed);
    let after = house.wait("rqlite", |status| status.healthy).await;
    assert_eq!((after.pid, after.restarts, after.reason.as_str()), (before.pid, 0, ""));
    house.stop_all().await;
}

#[actix::test]
async fn a_start_that_waits_for_quorum_is_not_repeated_and_holds_up_no_other_service() {
    let (probe, leader) = database(false);
    // This liveness probe fails every 10 ms, which must not cause a restart while the service is starting.
    let (interval, timeout) = (Duration::from_millis(10), Duration::from_secs(1));
    let liveness = Some(LivenessPlan { probe: probe.clone(), interval, timeout, failures: 1 });
    let readiness = ReadinessPlan::Wait(probe, Duration::from_millis(200));
    let registry = ServicePlan { readiness, liveness, ..plan("registry", &[]) };
    let house = house(vec![registry, plan("app", &["registry"])], &[("registry", SLEEP), ("app", SLEEP)]);
    house.start().await;
    house.running("app").await;
    let waiting = house.wait("registry", |status| status.uptime_seconds >= Some(2)).await;
    assert!(waiting.is_unready() && waiting.reason.contains("leader does not exist"), "{waiting:?}");
    let was_ready = || house.registry.facts.states.run("registry").unwrap().ready.load(Ordering::Acquire);
    assert!(!was_ready(), "it would count as having joined its cluster");
    leader.store(true, Ordering::Relaxed);
    let ready = house.wait("registry", |status| status.healthy).await;
    assert_eq!((ready.pid, ready.restarts, was_ready()), (waiting.pid, 0, true));
    house.stop_all().await;
}

#[actix::test]
async fn a_paused_process_is_unhealthy_although_its_port_accepts_connections() {
    let port = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = port.local_addr().unwrap().to_string();
    let readiness = ReadinessPlan::Probe(ProbePlan::Tcp(Arc::new(move |_| address.clone())));
    let house = house(vec![ServicePlan { readiness, ..plan("olric", &[]) }], &[("olric", SLEEP)]);
    house.start().await;
    let running = house.running("olric").await;
    signal(&running, Signal::SIGSTOP);
    assert!(house.wait("olric", ServiceStatus::is_unready).await.reason.contains("paused"));
    signal(&running, Signal::SIGCONT);
    assert_eq!(house.wait("olric", |status| status.healthy).await.pid, running.pid);
    house.stop_all().await;
}

#[actix::test]
async fn an_exhausted_quota_is_unhealthy_and_an_alarm_until_there_is_room() {
    let house = house(vec![plan("ipfs", &[])], &[("ipfs", SLEEP)]);
    let uses = |bytes| {
        let usage = Usage { disk_bytes: Some(bytes), disk_limit_bytes: Some(8 << 20), ..Usage::default() };
        *lock(&house.walls.usage) = usage;
    };
    uses((8 << 20) - 4096);
    house.start().await;
    house.wait("ipfs", ServiceStatus::is_unready).await;
    assert!(house.registry.facts.node.get().alarms[0].contains("100 % of its disk quota of 8 MiB"));
    uses(6_100_000);
    house.wait("ipfs", |status| status.healthy).await;
    assert_eq!(house.alarm_names(), ["quota-ipfs"], "at 73 % it would flap");
    uses(1 << 20);
    house.wait("ipfs", |_| house.alarm_names().is_empty()).await;
    house.stop_all().await;
}

#[actix::test]
async fn every_restart_has_its_cause_on_the_console_and_in_status_and_repeated_ones_are_an_alarm() {
    let mut gateway = plan("gateway", &[]);
    gateway.rules.intensity = 3;
    let house = house(vec![gateway], &[("gateway", SLEEP)]);
    house.start().await;
    let mut status = house.running("gateway").await;
    for alarms in [0, 0, 1] {
        signal(&status, Signal::SIGKILL);
        status = house.wait("gateway", |now| now.healthy && now.pid != status.pid).await;
        assert_eq!(house.alarm_names().len(), alarms);
    }
    assert_eq!(status.last_restart.as_ref().unwrap().cause, "killed by SIGKILL");
    assert_eq!(house.alarm_names(), ["restarts-gateway"]);
    signal(&status, Signal::SIGKILL);
    house.wait("gateway", |now| now.state == ServiceState::Failed).await;
    assert_eq!(house.alarm_names(), ["failed-gateway"]);

    for _ in 0..2 {
        house.registry.services.ask(RestartService { name: "gateway".into() }).await.unwrap().unwrap();
        status = house.wait("gateway", |now| now.healthy && now.pid != status.pid).await;
        assert_eq!(house.alarm_names(), [""; 0]);
    }
    let lines = lock(&house.console.lines).clone();
    let causes: Vec<_> =
        lines.iter().filter_map(|it| it.strip_prefix("service gateway restarting: ")).collect();
    assert_eq!(causes, ["killed by SIGKILL", "killed by SIGKILL", "killed by SIGKILL", "restart requested"]);
    house.stop_all().await;
}

#[actix::test]
async fn a_first_start_is_not_killed_while_it_writes_its_data() {
    let port = orama_testing::net::reserved_port();
    let mut db = plan("db", &[]);
    db.readiness = ReadinessPlan::Probe(ProbePlan::Tcp(Arc::new(move |_| format!("127.0.0.1:{port}"))));
    db.rules.ready_within = Some(Duration::from_secs(2));
    let house = house(vec![db], &[("db", SLEEP)]);
    house.walls.is_first_start.store(true, Ordering::Relaxed);
    house.start().await;
    let loading = house.wait("db", |status| {
        *lock(&house.walls.usage).disk_bytes.get_or_insert(0) += 4096;
        status.uptime_seconds >= Some(4) || status.restarts > 0
    });
    assert_eq!(loading.await.restarts, 0);

    let cause = house.wait("db", |status| status.restarts > 0).await.last_restart.unwrap().cause;
    assert!(cause.starts_with("not ready 2 s after its last progress: cannot connect to"), "{cause}");
    house.stop_all().await;
}
