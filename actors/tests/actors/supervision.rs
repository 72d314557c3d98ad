//! Makes the actors of a whole node panic at bad moments, and checks that the node still reaches its goal.

use std::time::Duration;

use crate::support::enrolled::enrolled;
use crate::support::guardians::Guardians;
use crate::support::{Options, power_on};
use orama_actors::services::StopAll;
use orama_actors::shared::lifecycle::BootEvent;
use orama_actors::shared::lifecycle::ShutDown;
use orama_actors::shared::lifecycle::machine::{Event, Exit, Phase, Verdict};
use orama_testing::wait::{eventually, matching, until};

const SOON: Duration = orama_testing::wait::LIMIT;

#[actix::test]
async fn unlocking_survives_a_panic_of_the_unlock_actor() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let node = power_on(base.path(), Options::without_gateway(guardians.port));
    node.console.break_on("shares gathered");
    node.wait_for(Phase::Running, SOON).await;
    assert_eq!(node.status().await.actor_restarts["unlock"], 1);
    assert_eq!(node.registry.restarts.read()["unlock"].count, 1);
}

#[actix::test]
async fn a_running_node_stays_up_when_its_boot_actor_panics() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let node = power_on(base.path(), Options::without_gateway(guardians.port));
    node.console.break_on("phase running");
    let spawned = || node.console.lines().iter().filter(|line| *line == "all services spawned").count();
    until("the services", || spawned() == 1).await;
    let lines = node.console.lines();
    assert!(lines.iter().any(|line| line.contains("volume is still mounted")), "{lines:?}");
    assert_eq!(
        lines.iter().filter(|line| line.starts_with("shares gathered")).count(),
        1,
        "not unlocked twice"
    );
    assert_eq!(node.status().await.actor_restarts["boot"], 1);
}

#[actix::test]
async fn a_node_on_its_way_down_goes_down_although_its_boot_actor_panics() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let node = power_on(base.path(), Options::without_gateway(guardians.port));
    node.wait_for(Phase::Running, SOON).await;
    node.console.break_on("phase powering-off");
    let order = ShutDown { exit: Exit::PowerOff, why: "a test".into() };
    assert!(node.registry.boot.ask(order).await.is_err(), "the order met the panic");
    until("the power-off", || node.power.0.lock().unwrap().is_some()).await;
    assert_eq!(node.power.0.lock().unwrap().as_deref(), Some("power off: a test"));
    assert!(!base.path().join("mounted").exists(), "the volume was closed");
}

#[actix::test]
async fn services_that_were_all_stopped_are_all_started_again() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let node = power_on(base.path(), Options::without_gateway(guardians.port));
    let spawned = || node.console.lines().iter().filter(|line| *line == "all services spawned").count();
    node.wait_for(Phase::Running, SOON).await;
    assert_eq!(spawned(), 1);
    node.registry.services.ask(StopAll { why: "stopped by a test".into() }).await.unwrap();
    assert_eq!(node.status().await.reason, "all services were stopped by a test");
    let verdict = node.registry.boot.ask(BootEvent(Event::StartServices)).await.unwrap();
    assert!(matches!(verdict, Verdict::Accepted), "{verdict:?}");
    until("the second start", || spawned() == 2).await;
    assert_eq!((spawned(), node.status().await.reason.as_str()), (2, "all services spawned"));
}

#[actix::test]
async fn an_enrolling_node_shows_a_new_code_when_its_enroll_actor_panics() {
    let base = tempfile::tempdir().unwrap();
    let node = power_on(base.path(), Options::without_gateway(1));
    node.console.break_on("registration code");
    let first = node.code().await;
    let second = eventually("a new code", async || matching(node.code().await, |code| *code != first)).await;
    let url = format!("http://{}/", node.page);
    let mut page = eventually(&url, async || awc::Client::default().get(&url).send().await).await;
    let shown = page.json::<orama_protocol::enroll::RegistrationCode>().await.unwrap().code;
    assert_eq!(shown, second, "the page shows the code that counts");
}
