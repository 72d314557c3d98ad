//! docs/operate/deploy.md and ci.md: ten applications are deployed at once, by the owner and then by ten pipelines while one of
//! three nodes is off. Bad versions of another come in between, and no command disturbs any application but its own.
//! With `ORAMA_APPLICATIONS`, which `cargo xtask bench applications` sets, it only measures.

mod measures;

use qemu_tests::artifacts::Artifacts;
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::{Value, json};

use crate::added_service;
use crate::deploy::{add_deployer, deploy, on_all_nodes, save, version_of};
use crate::examples::kit;
use crate::upgrade_records::statements;

const APPLICATIONS: usize = 10;
const BROKEN: &str = "broken";

#[test]
fn applications_deploy_at_once_without_disturbing_each_other() {
    let artifacts = Artifacts::from_environment().or_fail();
    if let Ok(applications) = std::env::var("ORAMA_APPLICATIONS") {
        return measures::run(&artifacts, applications.parse().or_fail());
    }
    let mut owned = added_service::boot(&artifacts, "many-apps", 3);
    kit::link_packages("bookworm", "busybox", &owned.fleet.folder().join("base"));
    kit::grow(&mut owned, 3, &[]);
    owned.finalize();
    let names = Vec::from_iter((0..APPLICATIONS).map(|number| format!("app-{number}")));
    deploy(&owned, &site(&owned, BROKEN, "/srv", "one"), None).unwrap();

    deploy_all(&owned, Vec::from_iter(names.iter().map(|name| (name.as_str(), None))), "one");
    owned.wait_healthy(3);

    let keys = Vec::from_iter(names.iter().map(|name| add_deployer(&owned, name)));
    // The other nodes take their turns after this one.
    owned.fleet.machine(0).power_cut().or_fail();
    owned.lead_through([1, 2]);
    owned.wait_report("a dead node", |report| report.degraded.is_none() && !report.nodes[0].reachable);
    let pipelines = names.iter().zip(&keys).map(|(name, key)| (name.as_str(), Some(key.as_str())));
    deploy_all(&owned, pipelines.collect(), "two");

    let state = statements(&owned, 1);
    assert!(state.latest("settings").is_none(), "each application has only its own record");

    let log = ["node", "logs", "node-10.0.0.2", "--service", &names[0], "--api-key-file", &keys[0]];
    owned.orama::<Value>(&log).or_fail();

    returns_without_the_old_versions(&mut owned, &names);
}

/// The first machine has missed the last version of these applications.
fn returns_without_the_old_versions(owned: &mut OwnedCluster, names: &[String]) {
    owned.fleet.machine(0).power_on().or_fail();
    crate::providers::unlock(owned, 0, "node-10.0.0.1");
    owned.wait("its instances", || {
        let nodes = statements(owned, 1).nodes;
        let runs = |name: &&String| {
            let own =
                nodes.get("node-10.0.0.1").and_then(|node| node.profiles.get(*name)).filter(|it| it.run);
            own.inspect(|own| assert_eq!(own.image, nodes["node-10.0.0.2"].profiles[*name].image, "{name}"))
                .is_some()
        };
        let running = names.iter().filter(runs).count();
        if running == names.len() { Ok(()) } else { Err(running) }
    });
    owned.wait_healthy(3);
}

fn site(owned: &OwnedCluster, name: &str, folder: &str, version: &str) -> Vec<String> {
    let command = ["busybox", "httpd", "-f", "-p", "80", "-h", folder];
    on_all_nodes(save(owned, name, &json!({ "Cmd": command, "ExposedPorts": { "80/tcp": {} } }), version))
}

/// Deploys each application with its key or else the wallet, beside the owner's bad version of [`BROKEN`].
fn deploy_all(owned: &OwnedCluster, applications: Vec<(&str, Option<&str>)>, version: &str) {
    let bad = site(owned, BROKEN, "/missing", "bad");
    let commands =
        Vec::from_iter(applications.iter().map(|(name, key)| (site(owned, name, "/srv", version), *key)));
    std::thread::scope(|scope| {
        let good = Vec::from_iter(
            commands.iter().map(|(command, key)| scope.spawn(|| deploy(owned, command, *key))),
        );
        let printed = deploy(owned, &bad, None).unwrap_err();
        assert!(printed.contains("it is withdrawn"), "{printed}");
        for command in good {
            assert_eq!(command.join().unwrap().unwrap()["status"], "deployed");
        }
    });
    for (name, _) in applications {
        assert_eq!(version_of(owned, name), version, "{name}");
    }
    assert_eq!(version_of(owned, BROKEN), "one");
    let history: Value = owned.orama(&["service", "history", BROKEN]).or_fail();
    assert_eq!(history["versions"].as_array().map(Vec::len), Some(1));
}
