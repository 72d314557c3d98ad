//! docs/operate/tasks.md: `book` has a volume, to which its migration and a task that is due every minute append. Each version
//! and each minute gets one line at most, through joins, the death of the leader, a move, an update and a total loss.
//! `page` runs on all nodes, and its migration on one of them.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use orama_testing::images::{Layer, archive};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use serde_json::{Value, json};

use crate::added_service::{self, SHIPPED, change};
use crate::examples::kit;

const NODES: [&str; 3] = ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.3"];
const MINUTE: Duration = Duration::from_secs(60);
const TOKEN: &str = "token-7c41e9";
const SCRIPT: &str = r#"#!/bin/busybox sh
case $1 in
migrate) echo "migrating to VERSION"; [ VERSION != bad ] || { echo "refused $TOKEN"; exit 4; }; [ ! -d /data ] || echo VERSION >>/data/versions ;;
tick) echo "$ORAMA_SCHEDULED_AT" >>/data/ticks ;;
late) /bin/busybox cat /data/late; : >/data/late ;;
show) /bin/busybox cat /data/versions /data/ticks 2>/dev/null; true ;;
flaky) [ -e /data/tried ] || { : >/data/tried; exit 1; }; echo "second attempt" ;;
fail) echo "out $TOKEN"; echo err >&2; exit 3 ;;
hang) trap 'echo stopping; /bin/busybox sleep 3; echo late >>/data/late; exit 0' TERM; echo hanging; /bin/busybox sleep 600 & wait ;;
esac
"#;
const MIGRATION: &str = "task.migrate = { command = ['work', 'migrate'], before_version = true }\n";
const TASKS: &str =
    "task.tick = { command = ['work', 'tick'], schedule = '* * * * *', time_zone = 'Asia/Kolkata' }
task.show.command = ['work', 'show']
task.late.command = ['work', 'late']
task.flaky = { command = ['work', 'flaky'], retries = 1 }
task.fail.command = ['work', 'fail']
task.hang.command = ['work', 'hang']
task.slow = { command = ['work', 'hang'], timeout_seconds = 1 }
task.missing.command = ['nothing']
";

#[test]
fn each_run_happens_once_through_every_operation() {
    let artifacts = Artifacts::from_environment().or_fail();
    let (published, mut owned) =
        (artifacts.image(Image::Published).or_fail(), added_service::boot(&artifacts, "tasks", 3));
    let _server = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    kit::link_packages("bookworm", "busybox", &owned.fleet.folder().join("base"));
    assert!(deploy(&owned, "book", "one").unwrap().contains("migrating to one"));
    let failed = deploy(&owned, "book", "bad").unwrap_err();
    assert!(
        failed.contains("exit code 4, after: refused [masked]") && failed.contains("it is withdrawn"),
        "{failed}"
    );
    assert!(!failed.contains(TOKEN), "{failed}");
    let profile = owned.fleet.folder().join("book.toml");
    let with_volume = fs::read_to_string(&profile).or_fail().replace("[\"/data\"]", "[\"/data\", \"/more\"]");
    assert!(with_volume.contains("/more") && fs::write(profile, with_volume).is_ok());
    deploy(&owned, "book", "two").unwrap();
    change(&owned, &["rollback", "book"]);
    runs_on_command(&owned);

    deploy(&owned, "page", "one").unwrap();
    kit::grow(&mut owned, 3, &["page"]);
    deploy(&owned, "page", "two").unwrap();
    let versions = Vec::from_iter(runs(&owned, "page", "migrate").iter().map(|run| run["version"].clone()));
    assert_eq!(versions, [1, 2]);

    // A move ends the run on the old node before it copies the data.
    run(&owned, "late", 0);
    owned.orama::<Value>(&["task", "run", "book", "hang", "--no-wait"]).or_fail();
    change(&owned, &["move", "book", "--to", NODES[2]]);
    assert_eq!(run(&owned, "late", 0).1, "late\n");
    assert!(
        runs(&owned, "book", "hang").last().unwrap()["detail"]
            .as_str()
            .unwrap()
            .contains("its service was stopped")
    );
    owned.fleet.machine(0).power_cut().or_fail();
    owned.lead_through([1, 2]);
    wait_for_a_tick(&owned);
    owned.fleet.machine(0).power_on().or_fail();
    crate::providers::unlock(&mut owned, 0, NODES[0]);
    owned.wait_healthy(3);

    owned.orama::<Value>(&["task", "run", "book", "hang", "--no-wait"]).or_fail();
    kit::update(&owned, &published, &SHIPPED);
    owned.wait("the end of the run", || {
        let last = runs(&owned, "book", "hang").pop().unwrap();
        if ["lost", "failed"].iter().any(|it| last["state"] == *it) { Ok(()) } else { Err(last) }
    });
    wait_for_a_tick(&owned);
    let backup = kit::path(owned.fleet.folder(), "backup.tar");
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.wait_healthy(3);
    owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();
    owned.fleet.power_cut().or_fail();
    drop(owned);

    let new = added_service::boot(&artifacts, "tasks-new", 1);
    let listed = new.with_wallet(&["backup", "list", "--file", &backup]).or_fail();
    let cluster = listed["backups"][0]["cluster_id"].as_str().expect("an id");
    new.with_wallet(&["backup", "restore", "--yes", "--file", &backup, "--from-cluster", cluster]).or_fail();
    kit::healthy(&new, NODES[0], &["book", "page"]);
    wait_for_a_tick(&new);
    let (_, shown) = run(&new, "show", 0);
    let lines = Vec::from_iter(shown.lines());
    assert!(
        lines.len() >= 5 && lines[..2] == ["one", "two"] && lines[2..].iter().all(|it| it.ends_with(":00Z")),
        "{shown}"
    );
    assert_eq!(BTreeSet::from_iter(&lines).len(), lines.len(), "{shown}");
}

fn runs_on_command(owned: &OwnedCluster) {
    assert_eq!(run(owned, "fail", 3).1, format!("out {TOKEN}\nerr\n"));
    let log = owned.printed(&["node", "logs", NODES[0], "--service", "book", "--lines", "1000"]);
    assert!(log.contains("out [masked]") && !log.contains(TOKEN), "{log}");
    assert_eq!(run(owned, "flaky", 0).1, "second attempt\n");
    assert_eq!(run(owned, "slow", 1), ("it was not done within 1 s".into(), "hanging\nstopping\n".into()));
    assert!(run(owned, "missing", 1).0.contains("nothing"));
    owned.orama::<Value>(&["task", "run", "book", "hang", "--no-wait"]).or_fail();
    let second = owned.orama::<Value>(&["task", "run", "book", "hang"]).unwrap_err().to_string();
    assert!(second.contains("it is running on"), "{second}");
    owned.orama::<Value>(&["task", "stop", "book", "hang"]).or_fail();
    assert_eq!(
        owned.run::<Value>(&["task", "output", "book", "hang"], &[1, 143]).or_fail()["run"]["state"],
        "stopped"
    );
    println!("{}", owned.printed(&["task", "list", "book"]));
}

/// Returns why a run of that task of `book` has failed, and its output.
fn run(owned: &OwnedCluster, task: &str, exit_code: i32) -> (String, String) {
    let answer: Value = owned.run(&["task", "run", "book", task], &[exit_code]).or_fail();
    [&answer["run"]["detail"], &answer["output"]].map(|it| it.as_str().expect("text").to_owned()).into()
}

fn runs(owned: &OwnedCluster, service: &str, task: &str) -> Vec<Value> {
    let listed: Value = owned.wait("the tasks", || owned.orama(&["task", "list", service]));
    let found = listed["tasks"].as_array().into_iter().flatten().find(|it| it["task"] == task);
    found.and_then(|it| it["runs"].as_array().cloned()).unwrap_or_default()
}

fn wait_for_a_tick(owned: &OwnedCluster) {
    let before = runs(owned, "book", "tick");
    owned.wait_after(2 * MINUTE, "a scheduled run", || {
        let all = runs(owned, "book", "tick");
        let is_new =
            |run: &Value| run["state"] == "succeeded" && before.iter().all(|it| it["id"] != run["id"]);
        if all.iter().any(is_new) { Ok(()) } else { Err(all) }
    });
}

/// Returns what the command has printed.
fn deploy(owned: &OwnedCluster, name: &str, version: &str) -> Result<String, String> {
    let folder = owned.fleet.folder();
    let top = Layer::at(1_700_000_000).program("usr/local/bin/work", SCRIPT.replace("VERSION", version));
    let mut config =
        json!({ "Cmd": ["busybox", "httpd", "-f", "-p", "80"], "ExposedPorts": { "80/tcp": {} } });
    if name == "book" {
        config["Volumes"] = json!({ "/data": {} });
    }
    let [image, profile, variables] =
        ["image.tar", &format!("{name}.toml"), ".env"].map(|it| kit::path(folder, it));
    fs::write(&image, archive(&config, &[Layer::at(0).tree(&folder.join("base")).finish(), top.finish()]))
        .or_fail();
    let command = ["deploy", &image, "--name", name, "--profile", &profile, "--yes"];
    if fs::exists(&profile).or_fail() {
        return owned.with_wallet(&command).map(|it| it.to_string()).map_err(|error| error.to_string());
    }
    owned.with_wallet(&[&command[..], &["--dry-run", "--instances", "all"]].concat()).or_fail();
    let tasks = if name == "book" { TASKS } else { "" };
    fs::write(&profile, format!("{MIGRATION}{tasks}{}", fs::read_to_string(&profile).or_fail())).or_fail();
    fs::write(&variables, format!("TOKEN={TOKEN}\n")).or_fail();
    Ok(owned.printed_with_wallet(&[&command[..], &["--env-file", &variables]].concat()))
}
