//! Plain variables of `orama deploy`, names that only a deployed image can have, and `orama service variables`.

use std::fs;

use orama_policy::Sets;
use serde_json::{Value, json};

use crate::deploy_output::unsigned;
use crate::env_files::{cluster, with_image};
use crate::service::{change, report, submitted, wallet};
use crate::support::{FakeGateway, Orama, error, ok};

const DEPLOY: &str = "deploy shop.tar --name shop";

fn profile(orama: &Orama) -> toml::Table {
    fs::read_to_string(orama.folder.path().join("shop.toml")).unwrap().parse().unwrap()
}

#[test]
fn plain_variables_go_into_the_profile_and_credentials_do_not() {
    let orama = with_image("TOKEN=hunter2\n");
    orama.file("plain.env", "LEVEL=debug\nPRICE='5 $'\n");
    let flags = "--env-file .env --var-file plain.env --var LEVEL=info --var URL=a=b --dry-run";
    unsigned(&orama, &cluster(), &format!("{DEPLOY} {flags}"), 0);
    let profile = json!(profile(&orama));
    assert_eq!(profile["environment"], json!({ "LEVEL": "info", "PRICE": "5 $$", "URL": "a=b" }));
    assert_eq!(profile["secret_environment"], json!({ "TOKEN": "${credential.TOKEN}" }));

    let ran = unsigned(&orama, &cluster(), &format!("{DEPLOY} --var TOKEN=a"), 2);
    assert!(ran.err.contains("TOKEN is secret"), "{ran:?}");
}

#[test]
fn plain_variables_are_read_back_and_credentials_are_not() {
    let (orama, gateway) = (Orama::new(), cluster());
    orama.file(".env", "PASSWORD=hunter2\n");
    change(&orama, &gateway, "service credential cache --env-file .env", 0);
    let shipped = orama.at(&gateway, &["service", "profile", "cache"]).out;
    orama.file("cache.toml", &format!("{shipped}[environment]\nA = \"$${{x}}\\n\"\nNODE = '${{node_id}}'\n"));
    change(&orama, &gateway, "service apply cache.toml --approve", 0);

    let before = gateway.requests().len();
    let text = orama.at(&gateway, &["service", "variables", "cache"]).out;
    assert_eq!(text, "NAME      VALUE\nA         ${x}\\n\nNODE      ${node_id}\nPASSWORD  <secret>\n");
    let json = orama.at(&gateway, &["service", "variables", "cache", "--json"]).out;
    let variables = &serde_json::from_str::<Value>(&json).unwrap()["variables"];
    assert_eq!(variables[0], json!({ "name": "A", "value": "${x}\n", "is_secret": false }));
    assert_eq!(variables[2], json!({ "name": "PASSWORD", "value": null, "is_secret": true }));
    assert!(gateway.requests()[before..].iter().all(|request| request.line.starts_with("GET ")));
}

#[test]
fn a_name_that_the_previous_release_refuses_is_not_signed_before_finalizing() {
    for name in ["discovery.type", "ACCESS-TOKEN", "LD_SDK_KEY", "1ST"] {
        let (orama, gateway) = (with_image(&format!("{name}=c\n")), cluster());
        let ran = unsigned(&orama, &gateway, &format!("{DEPLOY} --env-file .env --yes"), 2);
        assert!(ran.err.contains(&format!("{name} before this release is finalized")), "{ran:?}");
        assert!(submitted(&gateway) == 0 && !profile(&orama).contains_key("secret_environment"));
    }
}

/// It takes no image, so no deployment gets further than its upload.
pub fn finalized_cluster() -> FakeGateway {
    let sets =
        serde_json::Map::from_iter(Sets::BUILTIN.iter().map(|(name, text)| ((*name).into(), json!(text))));
    let owner = wallet(0x11).to_string();
    let release = json!({ "service": "", "text": "", "sets": sets, "signers": [owner], "threshold": 1 });
    let node = json!({
        "reads_records": true, "release": { "finalized": true },
        "profiles": { "cache": { "change": "done", "run": true } },
    });
    let state = json!({ "cluster": "id", "owner": owner, "statements": [], "silent": {}, "nodes": { "node-10.0.0.1": node } });
    FakeGateway::start(move |request, _| match request.line.split('?').next().unwrap() {
        "GET /v1/node/profile" => ok(&release.to_string()),
        "GET /v1/fleet/report" => report(),
        "PUT /v1/node/image" => error(400, "no images"),
        _ => ok(&state.to_string()),
    })
}

#[test]
fn a_finalized_release_takes_those_names() {
    let orama = with_image("discovery.type=a\nACCESS-TOKEN=b\nLD_SDK_KEY=c\n");
    unsigned(&orama, &finalized_cluster(), &format!("{DEPLOY} --env-file .env --dry-run"), 0);
    let expected = json!({
        "discovery.type": "${credential.discovery--type}",
        "ACCESS-TOKEN": "${credential.ACCESS-TOKEN}",
        "LD_SDK_KEY": "${credential.LD_SDK_KEY}",
    });
    assert_eq!(json!(profile(&orama))["secret_environment"], expected);
}
