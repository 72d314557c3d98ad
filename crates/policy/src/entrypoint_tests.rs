//! Profiles for images: what they override, and which of their keys contradict each other.

use super::*;
use crate::{Common, Direction, Sets, diff};

const HEAD: &str = "version = 1\nname = 'shop'\nuser.uid = 2001\nseccomp.mode = 'enforce'\n";
const DATA: &str = "filesystem.writable = ['/opt/data']";

fn parse(lines: &[&str]) -> Result<Policy, String> {
    Policy::parse("shop.toml", &[HEAD, &lines.join("\n")].concat(), &Sets::none())
        .map_err(|it| it.to_string())
}

fn deployed(lines: &[&str]) -> Policy {
    parse(&[&["root.image = true"], lines].concat()).unwrap()
}

fn variables() -> Variables {
    Variables { node_id: "n1".into(), wg_ip: [10, 0, 0, 1].into(), joins: None }
}

fn image() -> Entrypoint {
    Entrypoint {
        program: vec!["entry.sh".into()],
        arguments: vec!["serve".into()],
        environment: ["PATH=/old", "PATH=/app/bin", "MODE=test", "malformed"].map(String::from).into(),
        working_directory: "app".into(),
    }
}

#[test]
fn a_profile_overrides_an_image_as_docker_run_does() {
    let command = |lines| image().command(&deployed(lines), &variables()).join(" ");
    assert_eq!(command(&[]), "entry.sh serve");
    assert_eq!(command(&["arguments = ['work', '${name}']"]), "entry.sh work shop");
    assert_eq!(command(&["binary = '/bin/x'"]), "/bin/x");
    let pairs =
        |lines| Vec::from_iter(image().variables(&deployed(lines)).iter().map(|(a, b)| format!("{a}={b}")));
    assert_eq!(pairs(&[]), ["HOME=/app", "HOSTNAME=shop", "MODE=test", "PATH=/app/bin"]);
    let own = [
        "root.working_directory = '/srv'",
        "environment.MODE = 'a'",
        "secret_environment.PATH = '${secret}'",
    ];
    assert_eq!(pairs(&own), ["HOME=/srv", "HOSTNAME=shop"]);
}

#[test]
fn keys_that_contradict_each_other_are_refused() {
    for (lines, why) in [
        (&["root.folder = 'a'"][..], "either a `folder` or an `image`"),
        (&[DATA, "root.volumes = ['/opt']"], "overlaps `/opt/data`"),
        (&[DATA, "root.volumes = ['/a']", "root.temporary = ['/a/b']"], "overlaps `/a`"),
        (&["root.temporary = ['/etc']"], "overlaps `/etc/"),
        (&["root.temporary = ['/proc/sys']"], "cannot be below /proc"),
        (&["root.temporary = ['/run']", "readiness.notify = true"], "overlaps `/run/notify`"),
        (&["root.temporary = ['/a']", "root.omit = ['/a/b']"], "overlaps `/a/b`"),
        (
            &[
                DATA,
                "root.volumes = ['/a']",
                "prepare = [{ program = '/b', arguments = [], unless_exists = '${data}/a' }]",
            ],
            "cannot have `unless_exists`",
        ),
        (&["root.working_directory = 'a'"], "must be absolute"),
        (&["root.umask = 0o100"], "`umask` must be"),
        (&["prepare = [{ arguments = [] }]"], "needs a `program`"),
        (&["environment.A = '${secret}'"], "a secret that only"),
        (&["environment.A = ''", "secret_environment.A = '${secret}'"], "in `environment` too"),
    ] {
        let error = parse(&[&["root.image = true"], lines].concat()).unwrap_err();
        assert!(error.contains(why), "{lines:?}: {error}");
    }
    for lines in [&[][..], &["root.image = false"]] {
        assert!(parse(lines).unwrap_err().contains("missing field `binary`"));
    }
}

#[test]
fn each_new_right_is_a_gain() {
    for line in [
        "root.execute_all = true",
        "root.volumes = ['/data']",
        "root.temporary = ['/run']",
        "root.umask = 0o022",
        "secret_environment.A = '${credential.a}'",
    ] {
        let changes = diff(&deployed(&[DATA]), &deployed(&[DATA, line]));
        assert!(changes.iter().any(|it| it.direction == Direction::Gained), "{line}: {changes:?}");
    }
}

#[test]
fn a_secret_variable_is_filled_only_with_the_secrets() {
    let policy = deployed(&[
        "environment.PLAIN = '${name}'",
        "secret_environment = { KEY = '${stable_secret}', TOKEN = '${credential.a}', URL = 'x:${credential.b}@y' }",
    ]);
    assert_eq!(policy.expand_env(&variables()), [("PLAIN".to_owned(), "shop".to_owned())]);
    assert_eq!((policy.credentials(), policy.stable_secrets()), (["a", "b"].into(), ["shop"].into()));
    let common = || Common::new("cluster", Vec::new());
    assert!(common().with_credentials(&policy, |_| Some("a b")).is_err());
    let common =
        common().with_credentials(&policy, |name| Some(if name == "a" { "a b" } else { "c" })).unwrap();
    let filled = policy.expand_secret_env(&variables(), &common);
    assert!(filled[0].starts_with("KEY=") && filled[0].len() > 32);
    assert_eq!([&**filled[1], &**filled[2]], ["TOKEN=a b", "URL=x:c@y"]);
}

#[test]
fn only_an_image_has_variables_with_dots_dashes_or_the_loaders_prefix() {
    for name in ["discovery.type", "ACCESS-TOKEN", "LD_SDK_KEY", "LD_PRELOAD", "2FA_KEY"] {
        let line = format!("environment = {{ '{name}' = 'a' }}");
        assert_eq!(deployed(&[&line]).expand_env(&variables()), [(name.to_owned(), "a".to_owned())]);
        assert!(parse(&["binary = '/a'", &line]).unwrap_err().contains("cannot be an environment variable"));
    }
    for name in ["", "a=b", "a b", "a\\u0000"] {
        let line = format!("environment = {{ \"{name}\" = 'a' }}");
        assert!(parse(&["root.image = true", &line]).unwrap_err().contains("cannot be an environment"));
    }
}
