//! Follows "Upgrade to a new major version" of docs/operate/postgresql.md on three nodes, from Debian 12's
//! PostgreSQL 15 to Debian 13's PostgreSQL 17, while a client writes. It then takes the page's way back.

use std::fs;
use std::path::Path;
use std::time::Duration;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::publisher::Publisher;
use qemu_tests::writer::Writer;
use serde_json::Value;

use crate::examples::documents::Documents;
use crate::examples::kit::{self, NODE};
use crate::providers::unlock;

const PAGE: &str = include_str!("../../../docs/operate/postgresql.md");
const SERVICES: [&str; 2] = ["postgres", "notes"];
const NODES: usize = 3;
const PATIENCE: Duration = Duration::from_secs(900);
/// This flag skips the confirmation that an operator would type.
const YES: &[&str] = &["--yes"];

#[test]
fn postgresql_goes_to_a_new_major_version_and_back_with_its_rows() {
    let artifacts = Artifacts::from_environment().or_fail();
    let owned = &mut OwnedCluster::prepare(&artifacts, "major-upgrade", Image::Published, 3).or_fail();
    let (published, folder) = (artifacts.image(Image::Published).or_fail(), owned.fleet.folder().to_owned());
    kit::unpack(&folder, &SERVICES);
    kit::boot(owned, &published, &SERVICES, NODES);
    kit::grow(owned, NODES, &SERVICES);
    serves(owned, "15");
    owned.with_wallet(&["backup", "init"]).or_fail();
    kit::client(owned).write("notes", "before").unwrap();
    let writer = Writer::start(owned, "notes", Documents::at_public_name(owned, 0..NODES));

    change_to_version_17(&folder.join("postgres"));
    owned.finalize();
    let backup = kit::path(&folder, "all.tar");
    follow(owned, "service disable notes", YES);
    follow(owned, "backup create", &["--output", &backup]);
    follow(owned, "backup restore --rehearse --only postgres", &["--file", &backup]);
    follow(owned, "service disable postgres", YES);
    let aside = follow(owned, "service set-aside postgres --node node-10.0.0.1", YES);
    let _server = Publisher::start(owned.fleet.network(), &artifacts, &folder).or_fail();
    kit::update(owned, &published, &SERVICES);
    follow(
        owned,
        "backup restore ID --only postgres_10.0.0.1 --onto 10.0.0.1",
        &["--yes", "--file", &backup],
    );
    follow(owned, "service enable postgres", YES);
    follow(owned, "service enable notes", YES);
    serves(owned, "17");
    follow(owned, "backup create", &["--output", &kit::path(&folder, "new.tar")]);
    writer.continues_after(owned, "the major upgrade");
    writer.finish(owned);
    kit::client(owned).write("notes", "after").unwrap();

    follow(owned, "service disable postgres", YES);
    (0..NODES).rev().for_each(|machine| roll_back(owned, machine));
    let copy = aside["copy"].as_str().expect("a copy");
    follow(owned, "service set-aside postgres --node node-10.0.0.1", &["--yes", "--restore", copy]);
    follow(owned, "service enable postgres", YES);
    serves(owned, "15");
    assert_eq!(owned.wait("the note", || kit::client(owned).read("notes")), "before");
}

/// Checks that [`PAGE`] has this command, and runs it with `flags`. The placeholder `ID` is dropped, since the test
/// restores with `--file` and not from a bucket.
#[track_caller]
fn follow(owned: &OwnedCluster, command: &str, flags: &[&str]) -> Value {
    assert!(PAGE.lines().any(|line| line.trim() == format!("orama {command}")), "the page lacks `{command}`");
    let words = command.split(' ').filter(|word| *word != "ID").chain(flags.iter().copied());
    let words = Vec::from_iter(words);
    let needs_wallet = !command.starts_with("backup create");
    let answer = if needs_wallet { owned.with_wallet(&words) } else { owned.orama(&words) }.or_fail();
    owned.told(command);
    answer
}

fn serves(owned: &mut OwnedCluster, major: &str) {
    kit::healthy(owned, NODE, &SERVICES);
    let version = owned.fleet.machine(0).inside().data("postgres").join("db/PG_VERSION");
    assert_eq!(fs::read_to_string(version).or_fail().trim(), major);
}

/// Replaces the example's packages, and changes its profile as step 1 says.
fn change_to_version_17(example: &Path) {
    let (root, old) = (example.join("root"), example.with_extension("15"));
    fs::rename(&root, &old).or_fail();
    kit::link_packages("trixie", "postgresql-17,dash,sed,base-files", &root);
    fs::rename(old.join("app"), root.join("app")).or_fail();
    let mut profile = fs::read_to_string(example.join("postgres.toml")).or_fail();
    let setuid =
        ["chage", "chfn", "chsh", "expiry", "gpasswd", "passwd"].map(|it| format!("\"/usr/bin/{it}\", "));
    for (old, new) in [
        ("postgresql/15", "postgresql/17"),
        ("libLLVM-14.so.1", "libLLVM.so.19.1"),
        ("\"/sbin\", \"/usr/bin\",", &format!("{}\"/usr/sbin\",", setuid.concat())),
    ] {
        assert!(profile.contains(old), "{profile}");
        profile = profile.replace(old, new);
    }
    fs::write(example.join("postgres.toml"), profile).or_fail();
}

fn roll_back(owned: &mut OwnedCluster, machine: usize) {
    let node = format!("node-10.0.0.{}", machine + 1);
    owned.wait_past_trial(&node);
    let log = owned.fleet.folder().join(format!("rollback-{node}.log"));
    let mut command = owned.start_with_wallet(&["node", "rollback", &node, "--yes"], &log);
    owned.fleet.machine(machine).wait_for("rollback from release", PATIENCE).or_fail();
    unlock(owned, machine, &node);
    assert!(command.wait(PATIENCE).or_fail().success(), "{}", fs::read_to_string(log).or_fail());
}
