//! Today's programs start on the folders of clusters that 5761bc7 ran, and report what that release reported.

use std::fs;
use std::process::Command;

use orama_testing::releases::PREVIOUS;
use orama_testing::wait::blocking::until;
use serde_json::Value;

use crate::rig::Cluster;

/// Names the first value of `before` that `today` lacks. Objects may have gained members.
fn compare(place: &str, before: &Value, today: &Value) -> Result<(), String> {
    match (before, today) {
        (Value::Object(before), _) => {
            before.iter().try_for_each(|(key, value)| compare(&format!("{place}.{key}"), value, &today[key]))
        }
        (Value::Array(before), Value::Array(today)) if before.len() == today.len() => {
            before.iter().zip(today).try_for_each(|(before, today)| compare(place, before, today))
        }
        _ if before == today => Ok(()),
        _ => Err(format!("{place} was {before}, and is {today}")),
    }
}

fn expected(name: &str) -> Value {
    serde_json::from_str(&PREVIOUS.text(&format!("expected/{name}.json"))).unwrap()
}

fn copy(name: &str, network: u8) -> Cluster {
    let cluster = Cluster::empty(network);
    for entry in PREVIOUS.names_in(name) {
        PREVIOUS.copy(&format!("{name}/{entry}"), &cluster.path(&entry));
    }
    cluster
}

#[test]
fn nodes_unlock_from_their_guardians_and_the_gateway_has_its_registry() {
    let mut cluster = copy("external", 111);
    cluster.registry().execute_batch(&cluster.read("gateway/registry.sql")).unwrap();
    cluster.chown();
    cluster.start(3);
    for (command, before) in expected("external").as_object().unwrap() {
        // An external gateway learns the owner from its first poll of the nodes.
        until("the same result", || compare(command, before, &cluster.json(command)));
    }
    assert_eq!(cluster.json("audit verify")["witnesses"], 3);
    cluster.fails("node status node-127.77.111.5", "node-127.77.111.5");

    fs::write(cluster.path("settings.toml"), "finalize.soak_hours = 1").unwrap();
    assert!(cluster.orama("config apply settings.toml --yes").contains("3 of 3 nodes have revision 2"));
}

/// The control-plane node and an invited worker, after a rotation and a succession. The wallet is the one that was added.
#[test]
fn self_hosted_nodes_unlock_for_the_successor_and_keep_their_statements_and_secrets() {
    let mut cluster = copy("self-hosted", 112);
    fs::create_dir(cluster.path("policies")).unwrap();
    PREVIOUS.copy("policies/rqlite.toml", &cluster.path("policies/rqlite.toml"));
    // A development node's release is its program's, and only the release that the file names is finalized.
    for file in [1, 2].map(|number| format!("machine-{number}/mounted/agent/finalize.json")) {
        fs::write(cluster.path(&file), cluster.read(&file).replace("0.1.0", env!("CARGO_PKG_VERSION")))
            .unwrap();
    }
    cluster.chown();
    cluster.power_on(2);
    for (number, before) in (1..).zip(expected("self-hosted").as_array().unwrap()) {
        let get = |route: &str| {
            let mut curl = Command::new("curl");
            curl.args(["-s", "--noproxy", "*", "--oauth2-bearer", before["token"].as_str().unwrap()]);
            curl.arg(format!("http://{}:9998/v1/agent/{route}", cluster.address(number)));
            serde_json::from_slice::<Value>(&curl.output().unwrap().stdout).unwrap_or_default()
        };
        until("a locked node", || compare("phase", &"waiting-for-owner".into(), &get("status")["phase"]));

        // After a rotation the file's token counts only from the address of its tunnel, which loopback lacks.
        let file = format!("recovery-{number}.toml");
        let line = |line: &str| match line.starts_with("agent_token") {
            true => format!("agent_token = {}\n", before["token"]),
            false => format!("{line}\n"),
        };
        fs::write(cluster.path(&file), String::from_iter(cluster.read(&file).lines().map(line))).unwrap();
        cluster.orama(&format!(
            "node unlock --recovery {file} --node-ip 127.78.112.{number} --tunnel never --no-wait \
             --keystore successor.json --password-file password"
        ));
        for (route, before) in before["responses"].as_object().unwrap() {
            until("the same response", || compare(route, before, &get(route)));
        }
    }
}
