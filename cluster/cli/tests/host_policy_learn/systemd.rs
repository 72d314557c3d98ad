//! `orama policy draft` beside the real systemd: both read one unit, and must find the same in it.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::Rig;

const UNIT: &str = r#"[Service]
Environment=GONE=1
Environment=
Environment=ONE='one' "TWO='two two' too" EMPTY= 1X=2 SPACE=a\sb ONE=%p NAME=%N KEPT=1 BAD=\q LOST=1
ExecStart=/bin/true old
AmbientCapabilities=CAP_NET_RAW cap_net_admin CAP_IPC_LOCK
AmbientCapabilities=~CAP_NET_RAW
"#;
const DROP_IN: &str = r#"[Service]
ExecStart=
ExecStart=-/bin/true a\x41\101\u00e4 \q "b\tc" --d='e "f"' '' \; ";" %i %I %j %%i 5% "g\
# a comment
  h"
"#;

#[test]
fn a_draft_has_the_arguments_environment_and_capabilities_that_systemd_reads() {
    let rig = Rig::new();
    rig.write("a-b@.service", UNIT);
    for (folder, text) in [("a-b@.service.d", DROP_IN), ("a-.service.d", "[Service]\nEnvironment=HIDDEN=1\n")]
    {
        fs::create_dir(rig.path(folder)).expect("make the folder");
        rig.write(&format!("{folder}/1.conf"), text);
    }
    rig.write("a-.service.d/2.conf", "[Service]\nEnvironment=KEPT=2\n");
    let draft = rig.out(&["draft", "a-b@.service", "--instance", r"x\x2dy-z", "--uid", "3002"], 0);
    let draft: serde_json::Value = toml::from_str(&draft).expect("a profile");

    let packages = PathBuf::from(std::env::var_os("ORAMA_TEST_PACKAGES").unwrap_or_else(|| "/".into()));
    let libraries =
        ["usr/lib/x86_64-linux-gnu/systemd", "usr/lib/x86_64-linux-gnu"].map(|it| packages.join(it));
    let output = Command::new(packages.join("usr/bin/systemd-analyze"))
        .args(["verify", "--man=no"])
        .arg(rig.path(r"a-b@x\x2dy-z.service"))
        .env("LD_LIBRARY_PATH", std::env::join_paths(libraries).expect("paths"))
        // Nothing of this machine's units, and a dump of the one that was read.
        .envs([("SYSTEMD_UNIT_PATH", rig.folder.as_os_str()), ("SYSTEMD_LOG_LEVEL", "debug".as_ref())])
        .output()
        .expect("systemd-analyze is missing: run `cargo xtask setup`");
    let dump = String::from_utf8_lossy(&output.stdout);
    let values = |key: &str| -> Vec<&str> {
        let found: Vec<&str> = dump.lines().filter_map(|line| line.trim_start().strip_prefix(key)).collect();
        assert!(!found.is_empty(), "no {key} in {output:?}");
        found
    };
    let list =
        |value: &serde_json::Value| -> Vec<String> { serde_json::from_value(value.clone()).expect("texts") };

    // systemd quotes these words as JSON would.
    let quoted = list(&draft["arguments"]).into_iter().map(|word| {
        let is_plain = !word.is_empty() && !word.contains([' ', '\t', '\\', '"', ';']);
        if is_plain { word } else { serde_json::to_string(&word).expect("JSON") }
    });
    assert_eq!(values("Command Line: /bin/true "), [quoted.collect::<Vec<_>>().join(" ")]);
    let environment: BTreeMap<&str, &str> =
        values("Environment: ").into_iter().filter_map(|entry| entry.split_once('=')).collect();
    assert_eq!(draft["environment"], serde_json::json!(environment));
    let ambient = list(&draft["capabilities"]["ambient"]).join(" ").to_lowercase();
    assert_eq!(values("AmbientCapabilities: "), [ambient]);
}
