//! One bad node harms no other. A worker, and then a control-plane node before and after its revocation, sends forged,
//! replayed and extreme values on every route between nodes, and gives forged replies. The four others keep their shares,
//! databases and peers, and unlock after a power cut. Only as processes, whose volumes and networks can be entered.

mod cases;
mod impostor;
mod liar;
mod replies;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use orama_protocol::gateway::CustodyReport;
use orama_protocol::routes::Port;
use orama_protocol::{GUARDIAN_PORT, node_id};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::disk::Header;
use qemu_tests::guardian_client;
use qemu_tests::node::{Database, PATIENCE};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OTHER, OWNER, OwnedCluster};
use qemu_tests::scenario::{BOOT_LIMIT, PROVISION_LIMIT};
use serde_json::Value;

use self::impostor::SERVERS;
use self::liar::Liar;
use super::chaos::clients::password;

const CONTROL_PLANE: [usize; 3] = [0, 1, 2];
/// Each has just enough guardians among the other three.
const HONEST: [usize; 4] = [0, 1, 2, 3];
const WORKER: usize = 4;
const REVOKED: usize = 5;

#[test]
fn the_other_nodes_keep_their_shares_databases_and_peers() {
    let owned = &mut start();
    let worker = Liar::take_over(owned, WORKER);
    let shares = shares(owned);
    worker.send_forgeries(false);
    assert!(self::shares(owned) == shares, "a share was changed or deleted");
    owned.told("a worker has tried every route");
    // Its guardian lies only at the power cut: nodes soon reshare without one that does.
    lie(owned, &worker, &[Port::Peer, Port::Agent], &[("/members", &HONEST), ("/statements", &HONEST)]);
    worker.replay();
    is_unharmed(owned, 6, 1);
    owned.told("its replies have changed nothing");

    let revoked = Liar::take_over(owned, REVOKED);
    lie(owned, &revoked, &SERVERS, &[("/members", &HONEST), ("/replica", &CONTROL_PLANE)]);
    is_unharmed(owned, 6, 2);
    revoked.send_false_lists();
    owned.with_wallet(&["node", "revoke", &id(REVOKED), "--yes"]).or_fail();
    for machine in HONEST {
        assert!(!is_open(owned, machine), "{} still lets the revoked node in", id(machine));
    }
    is_ignored_by_another_operator(owned);
    revoked.impostor.replace(&SERVERS);
    revoked.send_forgeries(true);
    revoked.replay();
    is_unharmed(owned, 5, 3);
    owned.told("a control-plane node has lied, was revoked, and has tried every route");

    worker.impostor.replace(&SERVERS);
    owned.fleet.power_cut_of(&HONEST).or_fail();
    for machine in HONEST {
        owned.fleet.machine(machine).power_on().or_fail();
    }
    for machine in HONEST {
        owned.fleet.machine(machine).wait_for("orama: volume open", BOOT_LIMIT + PROVISION_LIMIT).or_fail();
    }
    let is_for_share =
        |(_, _, method, path): &(_, _, &str, &str)| (*method, *path) == ("GET", "/v2/vault/secrets/{name}");
    assert!(worker.impostor.heard().keys().any(is_for_share), "no node was given a false share");
    worker.impostor.replace(&[]);
    is_unharmed(owned, 5, 4);
    owned.told("the others have unlocked after a power cut, beside both liars");
}

/// Machines enroll in order.
fn address(machine: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, machine as u8 + 1)
}

fn id(machine: usize) -> String {
    node_id(address(machine))
}

fn start() -> OwnedCluster {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "lying-node", Image::Database, 6).or_fail();
    owned.fleet.start_enrolling(0..6).or_fail();
    owned.begins().or_fail();
    for machine in 1..6 {
        if CONTROL_PLANE.contains(&machine) || machine == REVOKED {
            assert_eq!(owned.joins(machine).or_fail(), id(machine));
            continue;
        }
        let invite = owned.with_wallet(&["node", "invite", "--signed"]).or_fail();
        let (token, public) =
            (invite["token"].as_str().expect("a token"), owned.fleet.public_address(machine));
        let enroll = ["node", "enroll", "--worker", "--node-ip", &public.to_string(), "--token", token];
        assert_eq!(owned.with_wallet(&enroll).or_fail()["node_id"], id(machine));
    }
    owned.lead_through(CONTROL_PLANE);
    owned.wait_healthy(6);
    // A real statement, to be replayed.
    let file = owned.fleet.folder().join("settings.toml");
    let settings = "[backup]\nendpoint = 'https://127.0.0.1:9'\nbucket = 'unused'\ninterval_minutes = 0\n\
                    access_key_id = 'id'\nsecret_access_key = 'key'\n";
    std::fs::write(&file, settings).or_fail();
    owned.with_wallet(&["config", "apply", &file.display().to_string(), "--yes"]).or_fail();
    is_unharmed(&mut owned, 6, 0);
    owned.told("four control-plane nodes and two workers guard each other's keys");
    owned
}

/// Until each of these machines has got three forged replies on its route, and so has acted on two.
fn lie(owned: &OwnedCluster, liar: &Liar, servers: &[Port], polls: &[(&str, &[usize])]) {
    liar.impostor.replace(servers);
    for (path, machines) in polls {
        owned.wait(&format!("polls of {path}"), || {
            let heard = liar.impostor.heard();
            let count = |machine: &usize| {
                let from = IpAddr::from(address(*machine));
                heard.iter().filter(|(key, _)| (key.0, key.3) == (from, *path)).map(|(_, it)| it.0).min()
            };
            let counts = Vec::from_iter(machines.iter().map(count));
            if counts.iter().all(|count| *count >= Some(3)) { Ok(()) } else { Err(counts) }
        });
    }
    liar.impostor.replace(&[]);
}

/// A node's identity at its guardians, and the name of its shares.
fn share_name(owned: &mut OwnedCluster, machine: usize) -> (String, String) {
    let copy = owned.fleet.folder().join("header");
    let header = Header::cut_out(&owned.fleet.machine(machine).disk(), &copy).or_fail();
    guardian_client::wanted(&header.early_state().or_fail())
}

/// Those of the first node's key, by guardian, fetched as that node does.
fn shares(owned: &mut OwnedCluster) -> BTreeMap<usize, Vec<u8>> {
    let ((identity, name), network) =
        (share_name(owned, 0), owned.fleet.machine(0).inside().network().or_fail());
    let fetch = |machine: &usize| {
        let guardian = (address(*machine), GUARDIAN_PORT).into();
        (*machine, guardian_client::fetch(&network, guardian, &identity, &name).or_fail())
    };
    HONEST[1..].iter().map(fetch).collect()
}

/// A machine with no record of the revocation learns of it from the dismissal that a member stores.
fn is_ignored_by_another_operator(owned: &OwnedCluster) {
    std::fs::remove_dir_all(owned.fleet.folder().join("orama/removed")).or_fail();
    let refused = owned.orama::<Value>(&["cluster", "recover", "--dry-run"]).expect_err("there is quorum");
    assert!(refused.message().contains(&format!("ignoring {}", id(REVOKED))), "{refused}");
}

/// Whether the revoked node reaches this one's agent.
fn is_open(owned: &mut OwnedCluster, machine: usize) -> bool {
    let network = owned.fleet.machine(REVOKED).inside().network().or_fail();
    let agent = qemu_tests::node::agent(address(machine));
    network.run(|| std::net::TcpStream::connect_timeout(&agent, liar::CUT_OFF_LIMIT)).is_ok()
}

/// The cluster has the first `nodes` machines. Adds the row `round` to the database, which has all earlier ones.
fn is_unharmed(owned: &mut OwnedCluster, nodes: u8, round: u8) {
    // A guardian that has lied is left out.
    let guardians = if round < 2 { 5 } else { 3 };
    let is_split = |key: &CustodyReport| {
        key.n >= guardians && key.reachable == key.n && matches!(key.state.as_str(), "settled" | "sweeping")
    };
    owned.wait_report("healthy nodes whose guardians all answer", |report| {
        report.nodes.len() == usize::from(nodes)
            && report.nodes.iter().all(|node| node.healthy && node.custody.as_ref().is_some_and(is_split))
    });
    let members: BTreeSet<String> = (0..nodes.into()).map(id).collect();
    let voters: Vec<String> =
        CONTROL_PLANE.into_iter().chain((nodes > 5).then_some(REVOKED)).map(id).collect();
    for machine in HONEST {
        owned.wait(&format!("the right peers and voters on {}", id(machine)), || {
            let status = owned.status(&id(machine)).map_err(|error| error.to_string())?;
            let peers =
                status.wireguard.iter().flat_map(|mesh| &mesh.peers).flat_map(|peer| &peer.allowed_ips);
            let peers = peers.filter_map(|range| range.strip_suffix("/32")?.parse::<Ipv4Addr>().ok());
            // The owner's files have the highest addresses.
            let peers = peers.filter(|peer| peer.octets()[3] < 200).chain([address(machine)]);
            let peers: BTreeSet<String> = peers.map(node_id).collect();
            let groups = ["registry", "rqlite"].into_iter().filter_map(|name| status.services.get(name));
            let groups = Vec::from_iter(groups.map(|service| &service.voters));
            let is_right = peers == members && groups.iter().all(|found| **found == voters);
            if is_right { Ok(()) } else { Err(format!("{peers:?} {groups:?}")) }
        });
        let agent = owned.fleet.machine(machine).inside().logs().with_file_name("agent");
        for file in ["replica-registry.json", "replica-rqlite.json", "statements/recover.json"] {
            assert!(!std::fs::exists(agent.join(file)).or_fail(), "{} has stored {file}", id(machine));
        }
    }

    let inside = owned.fleet.machine(0).inside();
    let database = Database::new(Arc::new(inside.network().or_fail()), &password(&inside, "rqlite").unwrap());
    let query = |machine: usize, sql: &str| -> Result<Value, String> {
        let answer = database.query(address(machine), sql).map_err(|error| error.to_string())?;
        Some(answer.json()["results"][0]["values"][0][0].take()).filter(Value::is_u64).ok_or(answer.text())
    };
    owned.wait("a leader of rqlite", || query(0, "SELECT 1"));
    let statements =
        ["CREATE TABLE IF NOT EXISTS kept (round)", &format!("INSERT INTO kept VALUES ({round})")];
    let written = database.post(address(0), "/db/execute?transaction", &statements).or_fail();
    assert!(written.status == 200 && !written.text().contains("error"), "{}", written.text());
    for machine in CONTROL_PLANE {
        assert_eq!(owned.wait("the rows", || query(machine, "SELECT count(*) FROM kept")), round + 1);
    }
}
