//! Today's programs start on the folders of clusters that earlier releases ran, and report what those reported.

use std::fs;
use std::process::Command;

use orama_protocol::keys::AGENT_SHARE_CHECK_PATH;
use orama_testing::releases::{Release, V0_3, V0_4, V0_5, V0_6, compare};
use orama_testing::wait::blocking::until;
use serde_json::Value;

use crate::rig::Cluster;

fn copy(release: Release, name: &str, network: u8) -> Cluster {
    let cluster = Cluster::empty(network);
    for entry in release.names_in(name) {
        release.copy(&format!("{name}/{entry}"), &cluster.path(&entry));
    }
    cluster
}

#[test]
fn nodes_unlock_from_their_guardians_and_the_gateway_has_its_registry() {
    check_external(V0_3, 111);
    for (release, network) in [(V0_4, 113), (V0_5, 115), (V0_6, 117)] {
        reshares_from_its_spare_shares(release, &check_external(release, network));
    }
}

fn check_external(release: Release, network: u8) -> Cluster {
    let mut cluster = copy(release, "external", network);
    cluster.registry().execute_batch(&cluster.read("gateway/registry.sql")).unwrap();
    cluster.chown();
    cluster.start(3);
    for (command, before) in release.json("expected/external.json").as_object().unwrap() {
        // An external gateway learns the owner from its first poll of the nodes.
        until("the same result", || compare(command, before, &cluster.json(command)));
    }
    assert_eq!(cluster.json("audit verify")["witnesses"], 3);
    let revoked = format!("node-{}", cluster.address(5));
    cluster.fails(&format!("node status {revoked}"), &revoked);

    fs::write(cluster.path("settings.toml"), "finalize.soak_hours = 1").unwrap();
    assert!(cluster.orama("config apply settings.toml --yes").contains("3 of 3 nodes have revision 2"));
    cluster
}

/// Without the host's guardians too few shares remain, so the key can only come from the node's own copy.
fn reshares_from_its_spare_shares(release: Release, cluster: &Cluster) {
    let custody = || cluster.json(&format!("node status node-{}", cluster.address(2)))["custody"].take();
    let reshared = |after: u64| {
        until("a new generation of shares", || {
            let now = custody();
            now["generation"].as_u64().filter(|it| *it > after && now["begun"] == *it && now["n"] == 7)
        })
    };
    // Each fixture has generation 5. The reshare after the boot replaces its spare shares, but not the key.
    let generation = reshared(5);
    let file = "machine-1/mounted/agent/spare-shares";
    release.copy(&format!("external/{file}"), &cluster.path(file));
    let mut find = Command::new("find");
    find.arg(cluster.path("guardians")).args(["-ignore_readdir_race", "-name", "luks-*", "-delete"]);
    assert!(find.status().unwrap().success());
    // The node's own check would take most of a minute to notice the loss.
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--noproxy", "*", "--json", "{}", "--oauth2-bearer"]);
    curl.arg(cluster.read("machine-1/mounted/agent/agent.token"));
    curl.arg(format!("http://{}:9998{AGENT_SHARE_CHECK_PATH}", cluster.address(2)));
    assert!(curl.output().unwrap().status.success());
    reshared(generation);
}

/// The control-plane node and an invited worker, after a rotation and a succession. The wallet is the one that was added.
#[test]
fn self_hosted_nodes_unlock_for_the_successor_and_keep_their_statements_and_secrets() {
    for (release, version, network) in [(V0_3, "0.1.0", 112), (V0_4, "0.4.0", 114)] {
        check_self_hosted(release, version, network);
    }
    for (release, name, network) in [(V0_5, "0.5", 116), (V0_6, "0.6", 118)] {
        let cluster = check_self_hosted(release, &format!("{name}.0"), network);
        let credential = format!("the second credential of release {name}");
        for number in [1, 2] {
            let file = cluster.path(&format!("machine-{number}/mounted/data/app/token"));
            until("the service's credential", || {
                fs::read_to_string(&file).ok().filter(|text| *text == credential)
            });
        }
    }
}

/// `version` is what the release called itself.
fn check_self_hosted(release: Release, version: &str, network: u8) -> Cluster {
    let mut cluster = copy(release, "self-hosted", network);
    fs::create_dir_all(cluster.path("policies")).unwrap();
    release.copy("policies/rqlite.toml", &cluster.path("policies/rqlite.toml"));
    // A development node's release is its program's, and only the release that the file names is finalized.
    for file in [1, 2].map(|number| format!("machine-{number}/mounted/agent/finalize.json")) {
        fs::write(cluster.path(&file), cluster.read(&file).replace(version, env!("CARGO_PKG_VERSION")))
            .unwrap();
    }
    cluster.chown();
    cluster.power_on(2);
    for (number, before) in (1..).zip(release.json("expected/self-hosted.json").as_array().unwrap()) {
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
            "node unlock --recovery {file} --node-ip 127.78.{network}.{number} --tunnel never --no-wait \
             --keystore successor.json --password-file password"
        ));
        for (route, before) in before["responses"].as_object().unwrap() {
            until("the same response", || compare(route, before, &get(route)));
        }
    }
    cluster
}
