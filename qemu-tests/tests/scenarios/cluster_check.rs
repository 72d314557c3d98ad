//! `orama cluster check` passes, and fails for a wrong recovery file and for a damaged backup. Then
//! the owner's only wallet is replaced: the new one unlocks the nodes and restores a backup from before its time.
//! Backups, recovery files and signed invites also work after a rotation.

use std::os::unix::fs::PermissionsExt as _;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::{OWNER, OwnedCluster};
use qemu_tests::scenario::PROVISION_LIMIT;
use serde_json::Value;

const SECOND: &str = "node-10.0.0.2";

fn path(owned: &OwnedCluster, name: &str) -> String {
    owned.fleet.folder().join(name).display().to_string()
}

/// The checks that did not pass, as `name target`. The exit code must agree.
fn failures(owned: &OwnedCluster, wallet: &str, more: &[&str], code: i32) -> Vec<String> {
    let (keystore, password) = (path(owned, wallet), path(owned, "password"));
    let check = ["cluster", "check", "--keystore", &keystore, "--password-file", &password];
    let report: Value = owned.run(&[&check[..], more].concat(), &[code]).or_fail();
    println!("{report}");
    let checks = report["checks"].as_array().expect("checks").iter();
    let unproven = checks.filter(|check| check["result"] != "ok" && check["result"] != "skipped");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    unproven.map(|check| format!("{} {}", text(&check["name"]), text(&check["target"]))).collect()
}

fn write_private(path: &str, content: &[u8]) {
    std::fs::write(path, content).or_fail();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).or_fail();
}

#[test]
fn keys_are_proven_and_follow_the_owner() {
    let artifacts = Artifacts::from_environment().or_fail();
    let mut owned = OwnedCluster::prepare(&artifacts, "cluster-check", Image::Database, 3).or_fail();
    owned.fleet.start_enrolling(0..2).or_fail();
    owned.begins().or_fail();
    owned.joins(1).or_fail();
    owned.wait_healthy(2);
    let [backup, damaged, later, wrong, former] =
        ["backup.tar", "damaged.tar", "later.tar", "wrong.toml", "former.toml"]
            .map(|name| path(&owned, name));
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();
    assert_eq!(failures(&owned, "owner", &["--file", &backup], 0), [""; 0]);

    let text = std::fs::read_to_string(owned.file_of(SECOND).expect("a recovery file")).or_fail();
    write_private(&former, text.as_bytes());
    let mut file: toml::Table = text.parse().or_fail();
    let founder = orama_wallet::SecretKey::from_bytes(&OWNER).or_fail().public_key();
    file["recovery"]["sealed_key"] = orama_wallet::seal_key(&founder, &[7; 32]).or_fail().into();
    write_private(&wrong, file.to_string().as_bytes());
    let mut bytes = std::fs::read(&backup).or_fail();
    let part = bytes.windows(21).position(|window| window == b"age-encryption.org/v1").expect("a part");
    bytes[part + 300] ^= 1;
    write_private(&damaged, &bytes);
    let broken = failures(&owned, "owner", &["--file", &damaged, "--recovery", &wrong], 1);
    assert_eq!(broken, [format!("recovery-key {SECOND}"), "backup ".to_owned()]);
    let stray = path(&owned, "stray.toml");
    file["wireguard_public_key"] = orama_mesh::PrivateKey::generate().public().to_string().into();
    write_private(&stray, file.to_string().as_bytes());
    let copies = ["--file", &backup, "--recovery", &former, "--recovery", &wrong, "--recovery", &stray];
    assert_eq!(
        failures(&owned, "owner", &copies, 1),
        [SECOND, &stray].map(|it| format!("recovery-key {it}"))
    );
    owned.told("the check finds a wrong recovery key and a damaged backup");

    // Each of the two commands also exports the recovery files and replaces the backup key.
    let key = owned.with_wallet_of("other", &["owner", "key"]).or_fail();
    let (other, password) = (path(&owned, "other"), path(&owned, "password"));
    let add = ["owner", "add", key["key"].as_str().unwrap_or_default(), "--yes"];
    owned
        .with_wallet(&[&add[..], &["--cosigner", &other, "--cosigner-password-file", &password]].concat())
        .or_fail();
    owned.with_wallet_of("other", &["owner", "remove", &founder.address().to_string(), "--yes"]).or_fail();
    let left = owned.with_wallet_of("other", &["node", "export-recovery"]).or_fail();
    assert_eq!(left["files"], serde_json::json!([]));
    owned.wait_report("only the alarm about the backup's recovery files", |report| {
        report.cluster_alarms.iter().map(|alarm| &alarm.name).eq(["backup-recovery"])
            && report.nodes.iter().all(|node| node.alarms.is_empty())
    });
    assert_eq!(failures(&owned, "other", &["--file", &backup], 0), [""; 0]);
    owned.orama::<Value>(&["backup", "create", "--output", &later]).or_fail();
    owned.wait_report("no alarm", |report| report.cluster_alarms.is_empty());
    let stale = failures(&owned, "owner", &["--file", &later, "--recovery", &former], 1);
    assert_eq!(
        stale,
        ["recovery-key node-10.0.0.1".to_owned(), format!("recovery-key {SECOND}"), "backup ".into()]
    );
    let restore = ["backup", "restore", "--file", &backup, "--only", "rqlite", "--yes"];
    owned.with_wallet_of("other", &restore).or_fail();
    owned.told("the new wallet has every key, and the former one none");

    owned.with_wallet_of("other", &["cluster", "rotate", "--yes"]).or_fail();
    owned.wait_healthy(2);
    let rotated = path(&owned, "rotated.tar");
    owned.orama::<Value>(&["backup", "create", "--output", &rotated]).or_fail();
    for file in [&backup, &later, &rotated] {
        assert_eq!(failures(&owned, "other", &["--file", file], 0), [""; 0]);
        owned
            .with_wallet_of("other", &["backup", "restore", "--file", file, "--only", "rqlite", "--yes"])
            .or_fail();
    }
    let restore = ["backup", "restore", "--file", &later, "--only", "registry", "--yes"];
    owned.with_wallet_of("other", &restore).or_fail();
    owned.wait_report("the end of the hold", |report| report.degraded.is_none() && report.restored.is_none());
    owned.orama::<Value>(&["node", "invite"]).or_fail();
    owned.told("backups from before and after a rotation restore");

    owned.fleet.power_cut_of(&[0, 1]).or_fail();
    for (machine, node) in [(0, "node-10.0.0.1"), (1, SECOND)] {
        owned.fleet.machine(machine).power_on().or_fail();
        owned.fleet.machine(machine).wait_for("orama: phase waiting-for-owner", PROVISION_LIMIT).or_fail();
        let file = owned.file_of(node).expect("a node file").display().to_string();
        let public = owned.fleet.public_address(machine).to_string();
        let key: &[&str] = if machine == 0 { &["--genesis"] } else { &["--recovery", &file] };
        let unlock = [&["node", "unlock", "--node-ip", &public, "--no-wait"], key].concat();
        owned.with_wallet_of("other", &unlock).or_fail();
    }
    owned.wait_healthy(2);

    owned.fleet.start_enrolling(2..3).or_fail();
    let invite = owned.with_wallet_of("other", &["node", "invite", "--signed"]).or_fail();
    let (token, public) =
        (invite["token"].as_str().expect("a token"), owned.fleet.public_address(2).to_string());
    owned
        .with_wallet_of("other", &["node", "enroll", "--worker", "--node-ip", &public, "--token", token])
        .or_fail();
    assert_eq!(owned.wait_healthy(3).nodes.iter().filter(|node| node.worker).count(), 1);
}
