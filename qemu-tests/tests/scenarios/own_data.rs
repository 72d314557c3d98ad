//! The examples `notes` and `postgres` on three nodes with all shipped services, but without `state`, as released
//! profiles are. Each node has a database of its own, and a client writes through every node's port 443 during
//! everyday operations.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::dns::{self, Over};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::writer::{Store as _, Writer};
use serde_json::Value;

use crate::examples::documents::Documents;
use crate::examples::kit::{self, PUBLIC_NAME};
use crate::providers::unlock;

const SERVICES: [&str; 2] = ["postgres", "notes"];
const NODES: usize = 3;
const FIRST: &str = "node-10.0.0.1";
const SECOND: &str = "node-10.0.0.2";
/// A note that only the first node's copy has. The writer never gets so far.
const ON_THE_FIRST: u64 = 1_000_000;
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn every_acknowledged_note_stays_readable_through_reboots_a_backup_a_replacement_and_an_update() {
    let artifacts = Artifacts::from_environment().or_fail();
    let owned = &mut OwnedCluster::prepare(&artifacts, "own-data", Image::Published, 4).or_fail();
    let published = artifacts.image(Image::Published).or_fail();
    kit::unpack(owned.fleet.folder(), &SERVICES);
    for (name, line, released) in [
        ("postgres", "state = \"one-copy\"", ""),
        ("notes", "\"postgres.orama.internal\"", "\"${wg_ip}\""),
        ("notes", "state = \"stateless\"", "after = [\"postgres\"]"),
    ] {
        let profile = owned.fleet.folder().join(format!("{name}/{name}.toml"));
        let text = fs::read_to_string(&profile).or_fail();
        assert!(text.contains(line), "{text}");
        fs::write(&profile, text.replace(line, released)).or_fail();
    }
    kit::boot(owned, &published, &SERVICES, NODES + 1);
    kit::grow(owned, NODES, &SERVICES);
    only_one_copy_is_reached(owned, 0..NODES, [FIRST, SECOND]);
    let writer = Writer::start(owned, "notes", Documents::at_public_name(owned, 0..=NODES));

    for machine in 0..NODES {
        kit::reboot(owned, machine);
        owned.wait_healthy(NODES);
        writer.continues_after(owned, &format!("the reboot of machine {machine}"));
    }
    let backup = kit::path(owned.fleet.folder(), "all.tar");
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();
    writer.continues_after(owned, "a backup");
    change_the_certificate(owned);
    writer.continues_after(owned, "a new credential");

    owned.fleet.machine(2).power_cut().or_fail();
    owned.wait_report("a dead node", |report| report.degraded.is_none() && !report.nodes[2].reachable);
    let address = owned.fleet.public_address(NODES).to_string();
    owned.with_wallet(&["node", "replace", "node-10.0.0.3", "--node-ip", &address, "--yes"]).or_fail();
    owned.lead_through([0, 1, NODES]);
    owned.wait_healthy(NODES);
    only_one_copy_is_reached(owned, [0, 1, NODES], [FIRST, SECOND]);
    writer.continues_after(owned, "a replacement");

    let _server = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    kit::update(owned, &published, &SERVICES);
    writer.continues_after(owned, "an update");

    follow_the_alarm(owned);
    let spare = owned.fleet.machine(1).inside().data("postgres");
    assert!(spare.join("db/PG_VERSION").exists());
    let moved = owned.with_wallet(&["service", "move", "postgres", "--to", SECOND, "--yes"]).or_fail();
    owned.told(&moved.to_string());
    let kept = moved["copy"].as_str().expect("a copy").replace("moved", "replaced");
    assert!(spare.with_extension(kept).join("db/PG_VERSION").exists());
    writer.finish(owned);
    a_former_home_that_returns_does_not_serve(owned);
}

/// The mesh name and `connect` lead to the serving node, unless `--node` names the other.
fn only_one_copy_is_reached(
    owned: &mut OwnedCluster,
    machines: impl IntoIterator<Item = usize>,
    [serving, other]: [&str; 2],
) {
    let nodes = owned.report().or_fail().nodes;
    for (machine, node) in machines.into_iter().zip(&nodes) {
        let network = owned.fleet.machine(machine).inside().network().or_fail();
        let server = SocketAddr::new(node.wg_ip.parse().or_fail(), 53);
        owned.wait("the mesh name", || {
            let answer = dns::resolve(&network, server, Over::Udp, "postgres.orama.internal", PATIENCE);
            let addresses = answer.map_err(|error| error.to_string())?.addresses;
            let ids = Vec::from_iter(addresses.into_iter().map(orama_protocol::node_id));
            if ids == [serving] { Ok(()) } else { Err(format!("{ids:?}")) }
        });
    }
    owned.wait("a note", || Documents::at_public_name(owned, [1]).write(ON_THE_FIRST));
    for (flags, node_id, has_note) in [(&[][..], serving, true), (&["--node", other], other, false)] {
        let (_orama, printed) = kit::connect(owned, &[&["notes", "--listen", "0"], flags].concat());
        assert_eq!(printed["node_id"], node_id);
        let notes = Documents::notes(owned, vec![kit::listen(&printed)]);
        assert_eq!(owned.wait("an answer", || notes.has(ON_THE_FIRST)), has_note, "{flags:?}");
    }
}

/// The owner chooses a spare copy while the home is off. That node returns with settings that still name it.
fn a_former_home_that_returns_does_not_serve(owned: &mut OwnedCluster) {
    owned.fleet.machine(1).power_cut().or_fail();
    owned.wait_report("a leader", |report| report.degraded.is_none() && !report.nodes[1].reachable);
    owned.with_wallet(&["service", "accept", "postgres", "--node", "node-10.0.0.4", "--yes"]).or_fail();
    owned.fleet.machine(1).power_on().or_fail();
    unlock(owned, 1, SECOND);
    assert!(!owned.wait("an answer", || Documents::at_public_name(owned, [1]).has(ON_THE_FIRST)));
    assert!(!owned.status(SECOND).or_fail().services.contains_key("postgres"));
}

/// The client trusts both certificates meanwhile.
fn change_the_certificate(owned: &OwnedCluster) {
    let [trusted, draft, new] =
        ["tls", "tls.both", "tls.new"].map(|name| kit::path(owned.fleet.folder(), name));
    let made = rcgen::generate_simple_self_signed([PUBLIC_NAME.to_owned()]).or_fail();
    fs::write(&draft, fs::read_to_string(&trusted).or_fail() + &made.cert.pem()).or_fail();
    fs::rename(draft, trusted).or_fail();
    fs::write(&new, made.signing_key.serialize_pem() + &made.cert.pem()).or_fail();
    owned.with_wallet(&["service", "credential", "notes", "tls", "--file", &new, "--yes"]).or_fail();
}

/// Checks that `orama status` names the nodes with a copy, and that the commands in the alarm's text clear the alarm.
fn follow_the_alarm(owned: &OwnedCluster) {
    let alarms = || {
        let mut alarms = owned.status(FIRST).map_err(|error| error.to_string())?.named_alarms;
        alarms.retain(|alarm| alarm.name.starts_with("copies-"));
        Ok::<_, String>(alarms)
    };
    let [alarm] = &owned.wait("the status", alarms)[..] else { panic!("{:?}", alarms()) };
    let nodes = Vec::from_iter(owned.wait_healthy(NODES).nodes.into_iter().map(|node| node.node_id));
    let status: Value = owned.run(&["status", "--check"], &[1]).or_fail();
    assert!(status.to_string().contains(&format!("its data on {}", nodes.join(", "))), "{status}");
    println!("{}", alarm.text);
    for command in alarm.text.split('`').filter(|part| part.starts_with("orama service ")) {
        owned.with_wallet(&Vec::from_iter(command.split(' ').skip(1).chain(["--yes"]))).or_fail();
    }
    owned.wait("the end of the alarm", || alarms()?.pop().map_or(Ok(()), |alarm| Err(alarm.text)));
    let refused = owned.orama::<Value>(&["connect", "postgres", "--node", SECOND]).unwrap_err();
    assert!(refused.message().contains("do not place it on that node"), "{refused}");
}
