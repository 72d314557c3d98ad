//! A running node notices shares that are deleted, replaced or damaged at its guardians, and reshares.

use std::time::Duration;

use orama_actors::custody::{CustodySettings, VerifyShares};
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::shared::shares::GUARDIAN_TIMEOUT;
use orama_actors::shared::shares::GuardianClient;

use crate::custody::{Powered, boot, fresh, set_peers, wait_custody};
use crate::support::enrolled::enrolled;
use crate::support::guardians::{self, Guardians};
use crate::support::until;

async fn settled(base: &std::path::Path, guardians: &Guardians) -> Powered {
    let node = fresh(base, guardians).await;
    wait_custody(&node, |_| true).await;
    set_peers(&node, 3, &[0, 1, 2, 3, 4]).await.unwrap();
    node
}

fn share_file(guardians: &Guardians, index: usize) -> std::path::PathBuf {
    guardians.files(index).into_iter().find(|path| path.to_string_lossy().ends_with("-g1")).unwrap()
}

#[test]
fn a_loss_is_noticed_within_a_minute() {
    assert!(CustodySettings::new(0).verify_every + 2 * GUARDIAN_TIMEOUT <= Duration::from_secs(60));
}

#[actix::test]
async fn one_lost_share_is_an_alarm_until_after_the_reshare() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    let node = settled(base.path(), &guardians).await;
    let alarm = || node.registry.facts.alarms.active().into_iter().find(|alarm| alarm.name == "shares");
    guardians.lose_all(2);
    until("the alarm is raised", || alarm().is_some_and(|it| it.text.ends_with(&guardians::node_id(2))))
        .await;
    wait_custody(&node, |custody| custody.generation == 2).await;
    assert_eq!(guardians.generations(2), [2]);
    assert!(node.console.says("has lost its share of the volume key; resharing"));
    until("the alarm ends", || alarm().is_none()).await;
}

#[actix::test]
async fn a_node_that_lost_every_share_reshares_and_unlocks_after_a_power_cut() {
    for was_updated in [false, true] {
        let guardians = Guardians::start();
        let base = if was_updated { enrolled(&guardians).await } else { tempfile::tempdir().unwrap() };
        let node = if was_updated {
            // Remove the spare shares, which earlier releases did not keep.
            let files = walk(base.path());
            files
                .iter()
                .filter(|it| it.ends_with("spare-shares"))
                .for_each(|it| std::fs::remove_file(it).unwrap());
            boot(base.path(), &guardians)
        } else {
            settled(base.path(), &guardians).await
        };
        let before = wait_custody(&node, |custody| custody.generation == 1 + u64::from(was_updated)).await;
        (0..5).for_each(|index| guardians.lose_all(index));
        let after = wait_custody(&node, |custody| custody.generation > before.generation).await;
        assert_eq!((after.n, after.holders.iter().any(|holder| holder.lost)), (5, false));
        node.cut_power();
        boot(base.path(), &guardians).wait_for(Phase::Running, orama_testing::wait::LIMIT).await;
    }
}

fn walk(folder: &std::path::Path) -> Vec<std::path::PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { walk(&path) } else { vec![path] }).collect()
}

#[actix::test]
async fn a_replaced_or_damaged_share_counts_as_lost() {
    for is_replaced in [true, false] {
        let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
        let node = settled(base.path(), &guardians).await;
        let file = share_file(&guardians, 2);
        if is_replaced {
            let name = |path: &std::path::Path| path.file_name().unwrap().to_str().unwrap().to_owned();
            let client = GuardianClient::new(name(file.parent().unwrap()), guardians.port);
            client.put(guardians::ip(2), &name(&file), 2, b"forged").await.unwrap();
        } else {
            std::fs::write(file, "damaged").unwrap();
        }
        wait_custody(&node, |custody| custody.generation > 1).await;
    }
}

#[actix::test]
async fn a_check_on_request_names_the_lost_and_the_unreachable() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    let node = settled(base.path(), &guardians).await;
    guardians.stop(0).await;
    guardians.lose_all(1);
    let check = node.registry.custody.ask(VerifyShares).await.unwrap().unwrap();
    let lost: Vec<_> =
        check.custody.holders.iter().filter(|it| it.lost).map(|it| it.node_id.clone()).collect();
    assert_eq!((lost, check.unconfirmed), (vec![guardians::node_id(1)], vec![guardians::ip(0)]));
}

#[actix::test]
async fn a_guardian_where_a_peer_stored_first_still_holds_a_share() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    let node = settled(base.path(), &guardians).await;
    let (taken, free) = (guardians.join(), guardians.join());
    guardians.stop(taken).await;
    let file = share_file(&guardians, 0);
    let identity = file.parent().unwrap().file_name().unwrap().display();
    let facts = format!("orama guardian facts 1\nowner {identity} present 127.0.0.9 127.0.0.9\n");
    std::fs::write(guardians.files(taken)[0].with_file_name("facts"), facts).unwrap();
    guardians.restart(taken);
    set_peers(&node, 4, &[0, 1, 2, 3, 4, taken, free]).await.unwrap();
    let custody = wait_custody(&node, |custody| custody.generation > 1).await;
    let holds = |index| custody.holders.iter().any(|it| it.wg_ip == guardians::ip(index).to_string());
    assert_eq!((holds(taken), holds(free)), (true, true));
}
