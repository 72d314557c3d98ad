//! docs/runbooks/quorum-lost.md, step by step, on six nodes of which three voters are lost. They return afterwards, still a majority
//! of the former voters, and nothing that was acknowledged is lost. Then a replica is rebuilt, as docs/operate/replicas.md says.
//! Only as processes: the lost nodes are frozen, so that they need no unlock to return.

use qemu_tests::artifacts::Image;
use qemu_tests::outcome::OrFail;
use serde_json::{Value, json};

use super::six_nodes::cluster::Six;

const ALL: [usize; 6] = [0, 1, 2, 3, 4, 5];
const LOST: [usize; 3] = [0, 1, 2];
const SURVIVORS: [usize; 3] = [3, 4, 5];

#[test]
fn the_survivors_are_recovered_and_the_lost_voters_change_nothing_when_they_return() {
    let mut six = Six::prepare_from(Image::Whole, "quorum-lost", 6);
    six.owned.fleet.start_enrolling(0..6).or_fail();
    six.owned.begins().or_fail();
    six.ids.push("node-10.0.0.1".into());
    ALL[1..].iter().for_each(|machine| six.join(*machine));
    six.owned.lead_through(ALL);
    six.owned.wait_healthy(ALL.len());
    six.share_a_database(&ALL);

    let refused = six.owned.with_wallet(&["cluster", "recover", "--yes"]).expect_err("there is quorum");
    assert!(refused.message().contains("it has quorum"), "{refused}");
    six.owned.told("a cluster with quorum is not recovered");

    set_frozen(&mut six, true);
    six.owned.lead_through(SURVIVORS);
    recover(&six);
    six.share_a_database(&SURVIVORS);

    set_frozen(&mut six, false);
    // Until they have had every chance: their own registry has a leader again.
    let returned = six.owned.overlay(&six.ids[LOST[1]]).or_fail();
    six.owned.wait("a leader among the removed voters", || {
        let address = (returned.file.wg_ip, 4011).into();
        let request = qemu_tests::http::Request::get("/readyz");
        match qemu_tests::http::send(returned.network(), address, &request, qemu_tests::node::PATIENCE) {
            Ok(answer) if answer.status == 200 => Ok(()),
            other => Err(other.map(|answer| answer.text())),
        }
    });
    drop(returned);
    // Another operator's machine has no record of the removals, and the lost nodes have the lowest addresses.
    std::fs::remove_dir_all(six.owned.fleet.folder().join("orama/removed")).or_fail();
    let refused =
        six.owned.orama::<Value>(&["cluster", "recover", "--dry-run"]).expect_err("there is quorum");
    let is_ignored = |machine: &usize| refused.message().contains(&format!("ignoring {}", six.ids[*machine]));
    assert!(LOST.iter().all(is_ignored) && refused.message().contains("it has quorum"), "{refused}");
    six.share_a_database(&SURVIVORS);
    six.owned.wait_healthy(SURVIVORS.len());
    six.owned.told("the removed voters have returned, and every acknowledged write is there");

    rebuild(&mut six);
}

fn set_frozen(six: &mut Six, frozen: bool) {
    for machine in LOST {
        six.owned.fleet.machine(machine).inside().set_frozen(frozen).or_fail();
    }
}

fn recover(six: &Six) {
    let lost = json!(LOST.map(|machine| &six.ids[machine]));
    let plan: Value = six.owned.wait("a plan", || six.owned.orama(&["cluster", "recover", "--dry-run"]));
    assert_eq!(plan["removed"], lost, "{plan}");
    let registry =
        plan["services"].as_array().expect("services").iter().find(|group| group["service"] == "registry");
    assert_eq!(registry.expect("a plan for the registry")["may_lose_writes"], true, "{plan}");

    let keep = ["cluster", "recover", "--dry-run", "--keep", &six.ids[LOST[0]]];
    let refused = six.owned.orama::<Value>(&keep).expect_err("three of five voters are not lost");
    assert!(refused.message().contains("quorum returns without loss"), "{refused}");
    let refused = six.owned.with_wallet(&["cluster", "recover"]).expect_err("not confirmed");
    assert!(refused.message().contains("MAY BE LOST"), "{refused}");
    six.owned.with_wallet_of("other", &["cluster", "recover", "--yes"]).expect_err("not the owner");

    let done = six.owned.with_wallet(&["cluster", "recover", "--yes"]).or_fail();
    assert_eq!((&done["status"], &done["removed"]), (&json!("recovered"), &lost), "{done}");
    six.owned.wait_healthy(SURVIVORS.len());
    six.owned.told("the three survivors have quorum");
}

fn rebuild(six: &mut Six) {
    let _: Value = six.owned.wait("equal replicas", || six.owned.orama(&["cluster", "compare"]));
    let node_id = six.ids[SURVIVORS[0]].clone();
    let done = six.owned.with_wallet(&["cluster", "rebuild", &node_id, "--service", "registry", "--yes"]);
    assert_eq!(done.or_fail()["status"], "rebuilt");
    six.share_a_database(&SURVIVORS);
    six.owned.told("a replica of the registry is rebuilt");
}
