//! Which port `orama deploy` gives to a domain and to the probe.

use std::fs;

use orama_testing::images::{Layer, archive};
use serde_json::{Map, json};

use crate::env_files::cluster;
use crate::service::change;
use crate::support::Orama;

const DEPLOY: &str = "deploy shop.tar --name shop --dry-run";
const DOMAIN: &str = "--domain shop.example.com";

fn exposing(ports: &[u16]) -> Orama {
    let orama = Orama::new();
    let ports = Map::from_iter(ports.iter().map(|port| (format!("{port}/tcp"), json!({}))));
    let config = json!({ "Cmd": ["/app"], "ExposedPorts": ports });
    let image = archive(&config, &[Layer::at(0).program("app", "program").finish()]);
    fs::write(orama.folder.path().join("shop.tar"), image).unwrap();
    orama
}

fn profile(orama: &Orama) -> Option<String> {
    fs::read_to_string(orama.folder.path().join("shop.toml")).ok()
}

#[test]
fn the_domain_and_the_probe_get_the_port_that_speaks_http() {
    for (ports, flag, expected) in
        [(&[22, 3000][..], "", 3000), (&[3000, 9090], " --port 9090", 9090), (&[], " --port 81", 81)]
    {
        let orama = exposing(ports);
        change(&orama, &cluster(), &format!("{DEPLOY} {DOMAIN}{flag}"), 0);
        let text = profile(&orama).unwrap();
        assert!(text.contains(&format!("\nport = {expected}\n")), "{text}");
        assert!(text.contains(&format!("tcp = \"${{wg_ip}}:{expected}\"")), "{text}");
    }
}

#[test]
fn without_a_terminal_a_choice_of_ports_needs_the_flag() {
    let (orama, gateway) = (exposing(&[22, 3000, 9090]), cluster());
    let is_refused = || {
        let ran = change(&orama, &gateway, &format!("{DEPLOY} {DOMAIN}"), 2);
        assert!(ran.err.contains("it has 3000, 9090") && ran.err.contains("--port"), "{ran:?}");
    };
    is_refused();
    assert_eq!(profile(&orama), None);

    change(&orama, &gateway, DEPLOY, 0);
    assert!(profile(&orama).unwrap().contains("tcp = \"${wg_ip}:3000\""));
    is_refused();
}
