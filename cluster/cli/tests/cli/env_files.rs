//! `--env-file` of `orama service credential` and `orama deploy`, against the gateway of `service`.

use std::fs;

use orama_config::settings::Document;
use orama_policy::Sets;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::OwnerStatement;
use orama_testing::images::{Layer, archive};
use serde_json::json;

use crate::service::{change, cluster_of, submitted, wallet};
use crate::support::{FakeGateway, Orama};

const PROFILE: &str = "version = 1\nname = 'cache'\nbinary = '/opt/cache'\nuser.uid = 2001\n\
    seccomp = { mode = 'enforce', sets = ['base'] }\nsecret_environment.PASSWORD = '${credential.PASSWORD}'\n";
const SET: &str = "service credential cache --env-file .env";
const DEPLOY: &str = "deploy shop.tar --name shop --domain shop.example.com --env-file .env";

pub fn cluster() -> FakeGateway {
    let release = ReleaseProfile {
        service: "cache".into(),
        text: PROFILE.into(),
        sets: Sets::BUILTIN.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect(),
        signers: vec![wallet(0x11).to_string()],
        threshold: 1,
    };
    cluster_of(release, json!({}))
}

fn signed_password(gateway: &FakeGateway) -> String {
    let requests = gateway.requests();
    let last = requests.iter().rfind(|request| request.line == "POST /v1/cluster/statement").unwrap();
    let statement: OwnerStatement = serde_json::from_str(&last.body).unwrap();
    let values = Document::of(&statement).unwrap().credentials().remove("cache").flatten().unwrap();
    values.get("PASSWORD").unwrap().to_owned()
}

pub fn with_image(variables: &str) -> Orama {
    let orama = Orama::new();
    let config = json!({ "Cmd": ["/app"], "ExposedPorts": { "8080/tcp": {} } });
    let image = archive(&config, &[Layer::at(0).program("app", "program").finish()]);
    fs::write(orama.folder.path().join("shop.tar"), image).unwrap();
    orama.file(".env", variables);
    orama
}

#[test]
fn a_value_that_is_not_its_literal_text_is_named_and_never_printed() {
    let orama = Orama::new().variable("OTHER", "hunter2");
    let gateway = cluster();
    for (line, value, is_named) in [
        ("PASSWORD=${OTHER}", "hunter2", true),
        ("PASSWORD=hunter$$2", "hunter$2", true),
        ("PASSWORD='hunter$$2'", "hunter$$2", false),
    ] {
        orama.file(".env", &format!("# first\n{line}\n"));
        let tried = change(&orama, &gateway, &format!("{SET} --dry-run"), 0);
        assert_eq!(tried.err.contains(".env, line 2: PASSWORD "), is_named, "{tried:?}");
        let ran = change(&orama, &gateway, SET, 0);
        assert_eq!(signed_password(&gateway), value);
        assert!(!format!("{tried:?}{ran:?}").contains("hunter"));
    }
}

#[test]
fn a_variable_that_is_not_set_does_not_shorten_a_password() {
    let (orama, gateway) = (Orama::new(), cluster());
    orama.file(".env", "PASSWORD=pa$hunter2\n");
    let ran = change(&orama, &gateway, SET, 2);
    assert!(ran.err.contains("line 1: ") && !ran.err.contains("hunter"), "{ran:?}");
    assert_eq!(submitted(&gateway), 0);
}

#[test]
fn a_variable_that_would_never_arrive_is_refused_by_its_line() {
    let (orama, gateway) = (Orama::new(), cluster());
    orama.file(".env", "PASSWORD=a\nPASWORD=b\n");
    let ran = change(&orama, &gateway, SET, 2);
    assert!(ran.err.contains("PASWORD (.env, line 2)"), "{ran:?}");
    assert_eq!(submitted(&gateway), 0);

    // A profile that needs a credential is refused until it is set, so there must be a way to set it first.
    orama.file("value", "a");
    let ran = change(&orama, &gateway, "service credential cache --set PASSWORD=value --set NEXT=value", 0);
    assert!(ran.err.contains("does not use NEXT yet"), "{ran:?}");
}

#[test]
fn the_profile_that_a_deploy_writes_has_its_flags_even_if_nothing_is_signed() {
    for (flags, code) in [(&["--dry-run"][..], 0), (&[], 2)] {
        let (orama, gateway) = (with_image("TOKEN=a\n"), cluster());
        let ran = orama.at(&gateway, &Vec::from_iter(DEPLOY.split(' ').chain(flags.iter().copied())));
        assert_eq!((ran.code, submitted(&gateway)), (code, 0), "{ran:?}");
        let profile = fs::read_to_string(orama.folder.path().join("shop.toml")).unwrap();
        assert!(profile.contains("names = [\"shop.example.com\"]"), "{ran:?}");
        assert!(profile.contains("TOKEN = \"${credential.TOKEN}\""), "{ran:?}");
    }
}

#[test]
fn a_name_that_no_variable_can_have_is_refused_by_its_line() {
    for name in ["a b", "a[0]", "A.B"] {
        let ran = change(&with_image(&format!("A--B=b\n{name}=c\n")), &cluster(), DEPLOY, 2);
        assert!(ran.err.contains(".env") && ran.err.contains("line 2"), "{ran:?}");
    }
}
