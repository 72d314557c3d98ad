//! Follows docs/runbooks/failed-update.md, command by command, on a node that only its owner can unlock. A release that gets
//! no network rolls back by itself; on a working network the wait for the owner costs no boot attempt; after its trial the
//! owner rolls it back, and its fix is installed. One node keeps its many boots and downloads affordable;
//! `upgrade_cluster` rolls back three.

use std::time::Duration;

use orama_protocol::agent::Status;
use orama_protocol::update::{UpdateState, UpdateStatus};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::segment::Port;
use qemu_tests::vm::Console;
use serde_json::Value;

use crate::connect::rows;

const NODE: &str = "node-10.0.0.1";
/// One boot on trial.
const TRIAL_LIMIT: Duration = Duration::from_secs(180);
const LOCKED: &str = "orama: phase waiting-for-owner";
const TRY_GIVEN_BACK: &str = "this boot does not count as a try";

#[test]
fn a_wallet_node_rolls_back_without_a_network_and_on_its_owners_word() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "rollback", Image::Whole, 1).or_fail();
    let publisher = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    publisher.publish(Image::Whole).or_fail();
    owned.fleet.start_enrolling(0..1).or_fail();
    owned.begins().or_fail();
    wait_update(&owned, "0.1.0", |update| update.newest.is_some());
    has_no_previous_release(&owned);
    let writer = rows::writer(&owned);

    publisher.publish(Image::WholeNext).or_fail();
    owned.orama::<Value>(&["node", "update", NODE, "--check"]).or_fail();
    apply(&mut owned, |owned| {
        let unfinished =
            owned.orama::<Value>(&["node", "update", NODE, "--now", "--wait", "20s"]).unwrap_err();
        assert!(unfinished.message().contains("not updated after"), "{unfinished}");
    });
    rolls_back_without_a_network(&mut owned);
    owned.told("rolled back without a network");
    is_tried_again(&mut owned);
    owned.told("passed its second trial");
    rolls_back_on_its_owners_word(&mut owned);
    owned.told("rolled back by the owner");

    publisher.publish(Image::WholeFixed).or_fail();
    let updated = with_unlock(&mut owned, &["node", "update", "--all", "--now"]);
    assert_eq!(updated["status"], format!("{NODE} runs 0.3.0"));
    owned.told("runs the fix");
    rolls_back_without_a_gateway(&mut owned);
    has_no_previous_release(&owned);
    writer.finish(&owned);
}

fn has_no_previous_release(owned: &OwnedCluster) {
    let refused = owned.with_wallet(&["node", "rollback", NODE, "--yes", "--from", "0.1.0"]).unwrap_err();
    assert!(refused.message().contains("publish a fixed release"), "{refused}");
}

/// The gateway reboots no such node by itself. Returns when the new release has its three tries again.
fn apply(owned: &mut OwnedCluster, command: impl FnOnce(&OwnedCluster)) {
    wait_update(owned, "0.1.0", |update| update.state == UpdateState::Ready);
    command(owned);
    let machine = owned.fleet.machine(0);
    machine.wait_for("orama: rebooting: into release 0.2.0", TRIAL_LIMIT).or_fail();
    machine.wait_for(TRY_GIVEN_BACK, TRIAL_LIMIT).or_fail();
}

fn rolls_back_without_a_network(owned: &mut OwnedCluster) {
    let address = owned.fleet.public_address(0);
    let replug = |owned: &mut OwnedCluster, last: u8| {
        let machine = owned.fleet.machine(0);
        machine.power_cut().or_fail();
        machine.plug_into(Port {
            interface: "tap0".into(),
            mac: format!("52:54:00:00:02:{last:02x}"),
            address,
        });
        machine.power_on().or_fail();
    };
    // The DHCP server does not know this card. Power cuts end the first two tries, which spares the wait for each.
    for _ in 0..3 {
        replug(owned, 0xfe);
        owned.fleet.machine(0).wait_for("is PID 1, slot b", TRIAL_LIMIT).or_fail();
    }
    let told = owned.fleet.machine(0).wait_for("is on trial and unhealthy", TRIAL_LIMIT).or_fail();
    assert!(told.contains("no network address"), "{told}");
    owned.fleet.machine(0).wait_for("is PID 1, slot a", TRIAL_LIMIT).or_fail();
    replug(owned, address.octets()[3]);
    unlock(owned);
    // The first of them did not count.
    wait_update(owned, "0.1.0", |update| {
        update.rolled_back.as_ref().is_some_and(|back| back.boots.len() == 4)
    });
}

/// "Check", "The node rolled back" and "The node waits for its key".
fn is_tried_again(owned: &mut OwnedCluster) {
    let why = wait_stopped(owned);
    assert!(why.contains("rolled back"), "{why}");
    let shown = owned.orama::<Value>(&["node", "update", NODE]).or_fail();
    assert!(shown["os_update"]["rolled_back"]["boots"].to_string().contains("no network address"), "{shown}");
    owned.with_wallet(&["node", "update", NODE, "--to", "0.2.0"]).or_fail();
    owned.orama::<Value>(&["node", "update", "--allow", "0.2.0"]).or_fail();
    // As when no gateway answers.
    apply(owned, |owned| {
        let command = ["node", "update", "--at", &node_file(owned), "--now", "--force"];
        let refused = owned.with_wallet_of("other", &command).unwrap_err();
        assert!(refused.message().contains("not the owner's wallet"), "{refused}");
        assert_eq!(owned.with_wallet(&command).or_fail()["version"], "0.2.0");
    });
    // As many power cuts as it has tries, each after the wait has given the try back.
    for _ in 0..3 {
        let machine = owned.fleet.machine(0);
        machine.power_cut().or_fail();
        machine.power_on().or_fail();
        machine.wait_for(TRY_GIVEN_BACK, TRIAL_LIMIT).or_fail();
    }
    send_key(owned);
    wait_update(owned, "0.2.0", |update| update.state == UpdateState::Idle);
}

/// "The release fails after its trial", steps 1 to 3.
fn rolls_back_on_its_owners_word(owned: &mut OwnedCluster) {
    owned.orama::<Value>(&["node", "update", "--stop", "0.2.0"]).or_fail();
    let command = ["node", "rollback", "--all", "--from", "0.2.0", "--yes"];
    let refused = owned.with_wallet_of("other", &command).unwrap_err();
    assert!(refused.message().contains("not the owner's wallet"), "{refused}");
    let done = with_unlock(owned, &command);
    assert_eq!(done["nodes"][0]["version"], "0.1.0", "{done}");
    stays_rolled_back(owned, "0.2.0");
}

/// Step 4.
fn rolls_back_without_a_gateway(owned: &mut OwnedCluster) {
    let file = node_file(owned);
    // It cannot finish before the node is unlocked.
    let command = ["node", "rollback", "--at", &file, "--force", "--yes", "--wait", "1s"];
    let unfinished = owned.with_wallet(&command).unwrap_err();
    assert!(unfinished.message().contains("timed out"), "{unfinished}");
    owned.fleet.machine(0).wait_for("rollback from release 0.3.0 to 0.1.0", TRIAL_LIMIT).or_fail();
    unlock(owned);
    stays_rolled_back(owned, "0.3.0");
}

fn node_file(owned: &OwnedCluster) -> String {
    owned.file_of(NODE).expect("the node file").display().to_string()
}

fn stays_rolled_back(owned: &OwnedCluster, from: &str) {
    let why = format!("{from} was rolled back by the owner");
    assert_eq!(wait_update(owned, "0.1.0", |update| update.why.as_ref() == Some(&why)).slot, "a");
}

/// Runs a command that reboots the node to its end, and unlocks the node meanwhile, as from another terminal.
fn with_unlock(owned: &mut OwnedCluster, command: &[&str]) -> Value {
    let mut console = Console::new(owned.fleet.machine(0).serial_log().to_owned());
    console.to_end().or_fail();
    let owned = &*owned;
    std::thread::scope(|scope| {
        let running = scope.spawn(|| owned.with_wallet(&[command, &["--wait", "4m"]].concat()));
        let locked = console.wait_for(LOCKED, TRIAL_LIMIT, || !running.is_finished());
        if locked.is_ok() {
            send_key(owned);
        }
        let answer = running.join().expect("the command's thread").or_fail();
        locked.or_fail();
        answer
    })
}

fn unlock(owned: &mut OwnedCluster) {
    owned.fleet.machine(0).wait_for(LOCKED, TRIAL_LIMIT).or_fail();
    send_key(owned);
}

fn send_key(owned: &OwnedCluster) {
    let public = owned.fleet.public_address(0).to_string();
    owned.with_wallet(&["node", "unlock", "--genesis", "--node-ip", &public, "--tunnel", "always"]).or_fail();
}

/// Why the only release in the rollout is stopped.
fn wait_stopped(owned: &OwnedCluster) -> String {
    owned.wait("a stopped release", || {
        let shown = owned.orama::<Value>(&["node", "update"]).map_err(|error| error.to_string())?;
        shown["rollout"]["releases"][0]["stopped"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| shown.to_string())
    })
}

fn wait_update(owned: &OwnedCluster, version: &str, wanted: impl Fn(&UpdateStatus) -> bool) -> Status {
    owned.wait(&format!("the wanted state of release {version}"), || match owned.status(NODE) {
        Ok(status) if status.version == version && status.os_update.as_ref().is_some_and(&wanted) => {
            Ok(status)
        }
        other => Err(format!("{other:?}")),
    })
}
