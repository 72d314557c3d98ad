//! The number of instances that `orama deploy` writes into a profile, and how `orama ps` counts them.

use std::fs;

use orama_config::settings::Document;
use orama_config::settings::declarations::Declaration;
use orama_policy::Sets;
use orama_testing::images::{Layer, archive};
use serde_json::{Value, json};

use crate::env_files::{cluster, with_image};
use crate::support::{FakeGateway, Orama, Ran, error, ok};

const NODES: [&str; 3] = ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.3"];

/// A cluster that cannot return to release 0.6. Its gateway answers what a dry run asks.
pub fn finalized_cluster() -> FakeGateway {
    let sets = std::collections::BTreeMap::from_iter(Sets::BUILTIN.iter().copied());
    let signers = [crate::service::wallet(0x11).to_string()];
    let release = json!({ "service": "cache", "text": "", "sets": sets, "signers": signers, "threshold": 1 });
    let node = json!({
        "reads_records": true, "release": { "version": "1", "finalized": true },
        "profiles": { "cache": { "run": true } },
    });
    let state = json!({ "cluster": "id", "owner": signers[0], "statements": [], "nodes": { NODES[0]: node }, "silent": {} });
    let mut status = crate::applications::status();
    status["wireguard"] = json!({ "address": "10.0.0.1", "public_key": "K=", "peers": [] });
    FakeGateway::start(move |request, _| match request.line.split('?').next() {
        Some("GET /v1/node/profile") => ok(&release.to_string()),
        Some("GET /v1/node/status") => ok(&status.to_string()),
        Some("GET /v1/fleet/report") => crate::service::report(),
        _ => ok(&state.to_string()),
    })
}

pub fn dry_run(orama: &Orama, gateway: &FakeGateway, flags: &str, code: i32) -> Ran {
    let command = format!("deploy shop.tar --name shop --dry-run {flags}");
    let ran = orama.at(gateway, &Vec::from_iter(command.split_whitespace()));
    assert_eq!(ran.code, code, "{ran:?}");
    ran
}

fn written(orama: &Orama) -> Option<toml::Value> {
    let text = fs::read_to_string(orama.folder.path().join("shop.toml")).unwrap();
    text.parse::<toml::Table>().unwrap().remove("instances")
}

#[test]
fn a_new_profile_has_one_instance_unless_the_flag_says_otherwise() {
    for (flag, expected) in [("", Some(1)), ("--instances 3", Some(3)), ("--instances all", None)] {
        let orama = with_image("");
        dry_run(&orama, &finalized_cluster(), flag, 0);
        assert_eq!(written(&orama), expected.map(toml::Value::Integer), "{flag}");
    }
    let ran = dry_run(&with_image(""), &finalized_cluster(), "--instances 0", 2);
    assert!(ran.err.contains("from 1 to 250"), "{ran:?}");
}

#[test]
fn an_image_with_a_volume_gets_no_number() {
    let orama = Orama::new();
    let config = json!({ "Cmd": ["/app"], "Volumes": { "/data": {} } });
    let image = archive(&config, &[Layer::at(0).program("app", "program").finish()]);
    fs::write(orama.folder.path().join("shop.tar"), image).unwrap();
    let ran = dry_run(&orama, &finalized_cluster(), "--instances 2", 2);
    assert!(ran.err.contains("only for a service without data"), "{ran:?}");
    assert_eq!(written(&orama), None);
}

#[test]
fn the_key_is_neither_drafted_nor_signed_while_a_node_can_return_to_the_previous_release() {
    let (orama, gateway) = (with_image(""), cluster());
    let ran = dry_run(&orama, &gateway, "--instances 1", 2);
    assert!(ran.err.contains("can still return to release 0.6"), "{ran:?}");
    assert_eq!(written(&orama), None);

    let orama = with_image("");
    let ran = dry_run(&orama, &gateway, "", 0);
    assert!(ran.err.contains("shop runs on all its nodes"), "{ran:?}");
    assert_eq!(written(&orama), None);
}

#[test]
fn a_dead_node_counts_as_an_instance_only_while_one_is_missing() {
    let profile =
        "version = 1\nname = 'shop'\nuser.uid = 2001\nseccomp.mode = 'enforce'\nroot.image = true\n";
    let declaration = Some(Declaration::new(profile.into(), Vec::new()));
    let settings = Document::default().with_declaration("shop", declaration).unwrap();
    for (is_replaced, expected) in [(true, NODES[0]), (false, NODES[2])] {
        let node =
            |run: bool| json!({ "profiles": { "shop": { "run": run, "is_standby": !run, "instances": 1 } } });
        let state = json!({
            "cluster": "id", "statements": [settings.draft("id", 1, &[0; 32]).unwrap()],
            "nodes": { NODES[0]: node(is_replaced), NODES[1]: node(false) }, "silent": { NODES[2]: "it is off" },
        });
        let gateway = FakeGateway::start(move |request, _| {
            if request.line.contains("/statements") { ok(&state.to_string()) } else { error(403, "refused") }
        });
        let ran = Orama::new().at(&gateway, &["ps", "--json"]);
        let listed: Value = serde_json::from_str(&ran.out).unwrap();
        let instances = listed["applications"][0]["instances"].as_array().unwrap();
        assert_eq!(Vec::from_iter(instances.iter().map(|it| &it["node"])), [expected]);
    }
}
