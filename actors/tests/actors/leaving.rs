//! Tests a node that leaves its cluster. It marks the header first, and then stops and erases everything.
//! After a power cut the next boot resumes the erasure. The result is a node that looks never enrolled.

use std::sync::Arc;
use std::time::Duration;

use crate::support::enrolled::enrolled;
use crate::support::guardians::Guardians;
use crate::support::{Node, Options, power_on_with};
use orama_actors::boot::{Leave, LeaveRefused};
use orama_actors::shared::lifecycle::ShutDown;
use orama_actors::shared::lifecycle::machine::{Exit, Phase};
use orama_testing::wait::until;
use orama_volume::{CrashPoint, DataVolume, DirectoryVolume, LeaveError, Probe, WriteStateError};

const SOON: Duration = orama_testing::wait::LIMIT;

const ALL: [usize; 5] = [0, 1, 2, 3, 4];

struct Booted {
    node: Node,
    volume: Arc<DirectoryVolume>,
}

fn boot(base: &std::path::Path, guardians: &Guardians) -> Booted {
    let volume = Arc::new(DirectoryVolume::power_on(base).unwrap());
    let options = Options { custody: true, ..Options::without_gateway(guardians.port) };
    Booted { node: power_on_with(volume.clone(), options), volume }
}

async fn leave(node: &Node) -> Result<(), LeaveRefused> {
    node.registry.boot.ask(Leave { why: "a test".into() }).await.unwrap()
}

async fn ended(node: &Node) -> String {
    until("the shutdown", || node.power.0.lock().unwrap().clone().ok_or_else(|| node.console.lines())).await
}

fn is_blank(base: &std::path::Path) -> bool {
    matches!(DirectoryVolume::power_on(base).unwrap().probe(), Ok(Probe::Blank))
}

#[actix::test]
async fn a_node_that_leaves_is_blank_and_boots_into_enrollment_mode() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let Booted { node, volume } = boot(base.path(), &guardians);
    let early = leave(&node).await;
    assert!(matches!(early, Err(LeaveRefused::NotNow(_))), "{early:?}");
    node.wait_for(Phase::Running, SOON).await;
    assert!(matches!(volume.erase(), Err(LeaveError::NotMarked { .. })), "without a mark nothing is erased");
    assert!(ALL.iter().all(|index| !guardians.generations(*index).is_empty()));
    leave(&node).await.unwrap();
    // The shares must be gone already, since the gateway removes the node from WireGuard as soon as it has
    // this reply.
    assert!(ALL.iter().all(|index| guardians.generations(*index).is_empty()), "a share is left");
    assert!(node.console.says("this node's shares are deleted at 5 of 5 guardians"));
    leave(&node).await.unwrap();
    let reboot = ShutDown { exit: Exit::PowerOff, why: "somebody else's order".into() };
    let _ = node.registry.boot.ask(reboot).await.unwrap();
    let end = ended(&node).await;
    assert!(end.starts_with("reboot") && end.contains("blank"), "{end}");
    assert!(node.console.says("this node leaves its cluster"));
    assert!(node.console.says("phase leaving: erasing"));
    assert!(is_blank(base.path()));
    let Booted { node, .. } = boot(base.path(), &guardians);
    node.wait_for(Phase::Enrolling, SOON).await;
}

#[actix::test]
async fn a_node_that_leaves_as_soon_as_it_runs_still_knows_who_has_its_shares() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let volume = Arc::new(DirectoryVolume::power_on(base.path()).unwrap());
    let node = power_on_with(volume, Options::without_gateway(guardians.port));
    node.wait_for(Phase::Running, SOON).await;
    let late = async {
        // Mailboxes keep their order, so once this is answered the boot actor has begun to handle `Leave`.
        node.status().await;
        node.start_custody(guardians.port);
    };
    let (left, ()) = futures_util::future::join(leave(&node), late).await;
    left.unwrap();
    assert!(ALL.iter().all(|index| guardians.generations(*index).is_empty()), "a share is left");
    assert!(ended(&node).await.contains("blank"));
}

#[actix::test]
async fn a_node_that_cannot_read_its_record_leaves_and_says_what_is_left() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let volume = Arc::new(DirectoryVolume::power_on(base.path()).unwrap());
    let node = power_on_with(volume, Options::without_gateway(guardians.port));
    node.wait_for(Phase::Running, SOON).await;
    leave(&node).await.unwrap();
    assert!(ended(&node).await.contains("blank"));
    assert!(node.console.says("this node's shares may be left at its guardians"));
    assert!(is_blank(base.path()));
}

#[actix::test]
async fn guardians_that_are_gone_or_silent_hold_nothing_up() {
    let mut guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let Booted { node, .. } = boot(base.path(), &guardians);
    node.wait_for(Phase::Running, SOON).await;
    guardians.stop(3).await;
    guardians.make_silent(4).await;
    let again = async {
        node.wait_for(Phase::Leaving, SOON).await;
        leave(&node).await
    };
    let both = futures_util::future::join(leave(&node), again);
    let (first, second) = tokio::time::timeout(SOON, both).await.expect("the silent one is waited for");
    assert!(first.is_ok() && second.is_ok(), "{first:?} {second:?}");
    let end = ended(&node).await;
    assert!(end.contains("blank"), "{end}");
    assert!([0, 1, 2].iter().all(|index| guardians.generations(*index).is_empty()), "a share is left");
    let lines = node.console.lines();
    let told: Vec<&String> = lines.iter().filter(|line| line.contains("shares are deleted at")).collect();
    let [told] = told[..] else { panic!("not told once: {told:?}") };
    for words in ["3 of 5 guardians, not at node-127.0.0.14 (", "node-127.0.0.15 (timed out)", "disk"] {
        assert!(told.contains(words), "{told}");
    }
    assert!(is_blank(base.path()));
}

#[actix::test]
async fn power_cuts_do_not_keep_a_node_that_leaves() {
    for point in
        [CrashPoint::AfterMark, CrashPoint::InErase, CrashPoint::BeforeUnmark, CrashPoint::AfterErase]
    {
        let guardians = Guardians::start();
        let base = enrolled(&guardians).await;
        let Booted { node, volume } = boot(base.path(), &guardians);
        node.wait_for(Phase::Running, SOON).await;
        volume.crash_at(point);
        let marked = leave(&node).await;
        assert_eq!(marked.is_ok(), point != CrashPoint::AfterMark, "{point:?}");
        until(&format!("the power cut at {point:?}"), || volume.probe().is_err()).await;
        let left = DirectoryVolume::power_on(base.path()).unwrap();
        if point == CrashPoint::AfterErase {
            assert!(is_blank(base.path()));
            continue;
        }
        assert!(matches!(left.probe(), Ok(Probe::Leaving)), "{point:?}");
        assert!(left.format(&orama_keyshare::VolumeKey::generate().unwrap()).is_err());
        let Booted { node, .. } = boot(base.path(), &guardians);
        ended(&node).await;
        assert!(!node.console.says("phase joining"), "it never comes back: {point:?}");
        assert!(is_blank(base.path()), "{point:?}");
    }
}

#[actix::test]
async fn without_the_mark_the_node_stays_and_with_it_the_record_is_written_no_more() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let Booted { node, volume } = boot(base.path(), &guardians);
    node.wait_for(Phase::Running, SOON).await;
    volume.crash_at(CrashPoint::BeforeMark);
    assert!(matches!(leave(&node).await, Err(LeaveRefused::Mark(_))));
    assert_eq!(node.registry.facts.node.get().phase, Phase::Running);
    assert!(ALL.iter().all(|index| !guardians.generations(*index).is_empty()), "it is still wanted");

    let volume = DirectoryVolume::power_on(base.path()).unwrap();
    let Ok(Probe::Enrolled { state, .. }) = volume.probe() else { panic!("not enrolled") };
    volume.mark_leaving().unwrap();
    let key = orama_volume::MacKey::generate().unwrap();
    assert!(matches!(volume.write_early_state(&state, &key), Err(WriteStateError::Leaving { .. })));
}
