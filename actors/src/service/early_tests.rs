//! Tests of the guardian, the only service that runs before the volume is unlocked.

use super::*;
use crate::services::{EARLY_SERVICE, ReloadService, StartEarly};

const SLEEP: &[&str] = &["/bin/sleep", "60"];
/// A program that keeps printing, so that its log also grows after the unlock.
const TALKS: &[&str] = &["/bin/sh", "-c", "echo early; while sleep 0.05; do echo still here; done"];

fn shut(programs: &[(&'static str, &[&'static str])]) -> House {
    let plans = programs.iter().map(|(name, _)| plan(name, &[])).collect();
    house_in(BootPhase::Unlocking, false, plans, programs)
}

#[actix::test]
async fn nobody_else_starts_and_it_is_the_same_process_after() {
    let house = shut(&[(EARLY_SERVICE, TALKS), ("olric", SLEEP)]);
    house.registry.services.ask(StartEarly).await.unwrap();
    let early = house.running(EARLY_SERVICE).await;
    let services = &house.registry.services;
    let other = services.ask(RestartService { name: "olric".into() }).await.unwrap();
    assert!(matches!(other, Err(OrderError::NotNow { .. })));
    house.start().await;
    let log = house.log_has(EARLY_SERVICE, "still here\nstill here\n").await;
    assert!(log.starts_with("[agent] started\nearly\n"), "{log}");
    assert_eq!(
        house.registry.facts.states.services()["olric"].state,
        ServiceState::Waiting,
        "started on a volume that is shut"
    );
    assert!(matches!(house.tail("olric", 5).await, Err(TailError::Locked)));
    assert!(house.logs.path().join("early/vault-guardian.log").exists());
    assert!(!house.logs.path().join("vault-guardian.log").exists());

    house.registry.facts.set_volume_ready(true);
    house.registry.facts.set_phase(BootPhase::StartingServices, "");
    house.start().await;
    house.running("olric").await;
    assert_eq!(house.running(EARLY_SERVICE).await.pid, early.pid);
    until("the log to leave memory", || !house.logs.path().join("early/vault-guardian.log").exists()).await;
    let so_far = house.tail(EARLY_SERVICE, 1000).await.unwrap().matches("still here\n").count();
    let log = house.log_has(EARLY_SERVICE, &"still here\n".repeat(so_far + 1)).await;
    assert!(log.starts_with("[agent] started\nearly\n"), "{log}");
    assert!(house.logs.path().join("vault-guardian.log").exists());
    house.stop_all().await;
}

#[actix::test]
async fn it_can_be_ordered_about_and_is_stopped_with_the_others() {
    let house = shut(&[(EARLY_SERVICE, SLEEP)]);
    house.registry.services.ask(StartEarly).await.unwrap();
    let first = house.running(EARLY_SERVICE).await;
    let restart = RestartService { name: EARLY_SERVICE.into() };
    house.registry.services.ask(restart.clone()).await.unwrap().unwrap();
    house
        .wait(EARLY_SERVICE, |status| status.state == ServiceState::Running && status.pid != first.pid)
        .await;
    house.stop_all().await;
    assert_eq!(house.registry.facts.states.services()[EARLY_SERVICE].state, ServiceState::Stopped);
    house.registry.facts.set_phase(BootPhase::Degraded, "");
    let degraded = house.registry.services.ask(restart).await.unwrap();
    assert!(
        matches!(degraded, Err(OrderError::NotNow { .. })),
        "a node whose header was edited serves nothing"
    );
}

#[actix::test]
async fn an_image_without_it_starts_nothing_and_a_panic_starts_it_again() {
    let house = shut(&[("olric", SLEEP)]);
    house.registry.services.ask(StartEarly).await.unwrap();
    // The reload is queued behind any start sent to the service's actor, so its refusal proves that no start
    // was sent.
    house.registry.facts.set_volume_ready(true);
    house.registry.facts.set_phase(BootPhase::StartingServices, "");
    let reload = house.registry.services.ask(ReloadService { name: "olric".into() }).await.unwrap();
    assert!(matches!(reload, Err(OrderError::NotReloaded { .. })), "{reload:?}");
    assert_eq!(house.registry.facts.states.services()["olric"].state, ServiceState::Waiting);
    // A services actor that restarts while the node is locked gets no `StartEarly`, and must start the
    // guardian by itself.
    let house = house_in(
        BootPhase::WaitingForPeers,
        false,
        vec![plan(EARLY_SERVICE, &[])],
        &[(EARLY_SERVICE, SLEEP)],
    );
    house.running(EARLY_SERVICE).await;
    house.stop_all().await;
}
