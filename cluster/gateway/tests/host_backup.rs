//! `orama backup` from end to end: CLI, gateway, rqlited, kubo, ipfs-cluster and an S3 server, all real and on loopback.

#[path = "host_backup/garbage.rs"]
mod garbage;
mod harness;
#[path = "host_backup/leave.rs"]
mod leave;
#[path = "../../../services/program.rs"]
mod program;
#[path = "../../../crates/backup/tests/support/proxy.rs"]
mod proxy;
#[path = "host_backup/reuse.rs"]
mod reuse;
#[path = "host_backup/rig.rs"]
mod rig;
#[path = "../../../crates/backup/tests/support/s3.rs"]
mod s3;
#[path = "host_backup/speed.rs"]
mod speed;
#[path = "host_backup/throttling.rs"]
mod throttling;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use actix_web::{App, HttpServer, web};
use orama_backup::{Bucket, Sink as _};
use orama_protocol::backup::{
    BackupStatus, Part, RESTORE_BEGIN_PATH, RESTORE_PART_PATH, RESTORE_SWITCH_PATH, Restore,
};
use orama_wallet::SecretKey;
use rig::{ALL, Cluster, OWNER, until};
use s3::S3;
use serde_json::{Value, json};

fn bucket() -> (tempfile::TempDir, S3) {
    let folder = tempfile::tempdir().unwrap();
    let server = S3::on_loopback(folder.path());
    (folder, server)
}

fn on_demand(cluster: &Cluster, server: &S3) {
    cluster.orama("backup init");
    cluster.apply(&format!("{}interval_minutes = 0", server.settings()));
}

/// Replaces the object that is this file, as anyone with write access can.
fn overwrite(server: &S3, file: &Path, mut bytes: &[u8]) {
    let settings = toml::from_str(&server.settings()).unwrap();
    let bucket = Bucket::new(&settings, ureq::tls::RootCerts::WebPki, None).unwrap();
    bucket.put(file.strip_prefix(server.file("")).unwrap().to_str().unwrap(), &mut bytes).unwrap();
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// Of several blocks.
fn content(word: &str) -> String {
    (0..60_000).map(|line| format!("{word} {line}\n")).collect()
}

fn pin(cluster: &Cluster, cid: &str, options: &str) {
    cluster.post(2, &format!("9094/pins/ipfs/{cid}?{options}")).unwrap();
    until("a pin", || {
        cluster.http(2, &format!("9094/pins/{cid}"), &[]).filter(|it| it.contains("\"pinned\""))
    });
}

#[actix_rt::test]
async fn a_new_cluster_gets_every_row_and_file_and_a_damaged_backup_changes_nothing() {
    let ((_folder, server), old) = (bucket(), Cluster::start(2, ALL).await);
    old.add_rows(3000, 1000);
    let files = [("shared", 2, false), ("local", 3, true)]
        .map(|(word, node, pin)| (old.add_file(node, &content(word), pin), content(word)));
    pin(&old, &files[0].0, "name=a+b&meta-k=v&replication-min=2&replication-max=2");
    let block = old.add_file(2, "one block", false);
    pin(&old, &block, "mode=direct");
    old.fails("backup create --output file.tar", "orama backup init");
    on_demand(&old, &server);
    let first = old.orama("backup create");
    assert_eq!((&first["pins"], &first["pins_without_content"]), (&json!(3), &json!(0)));

    let objects = || server.files(&format!("content/{}", text(&first["cluster_id"])));
    let before = Vec::from_iter(objects().into_iter().map(|file| (fs::read(&file).unwrap(), file)));
    old.add_rows(1, 1);
    old.orama("backup create");
    assert!(before.len() == 3 && before.iter().all(|(bytes, file)| fs::read(file).unwrap() == *bytes));
    overwrite(&server, &before[0].1, b"overwritten");
    old.fails("backup verify", "the content of");
    let second = old.orama("backup create --full");
    assert_eq!(old.orama("backup verify")["id"], second["id"]);
    old.orama("cluster backup --output registry.backup");
    assert_eq!(old.orama("backup list")["backups"].as_array().unwrap().len(), 3);

    let new = Cluster::start(1, ALL).await;
    for name in ["settings.toml", "registry.backup"] {
        fs::copy(old.path(name), new.path(name)).unwrap();
    }
    drop(old);
    for flags in ["--yes", "--replace --yes"] {
        new.fails(&format!("cluster restore registry.backup {flags}"), "--new-cluster");
    }
    new.orama("cluster restore registry.backup --new-cluster --yes");
    new.add_rows(7, 1);
    new.fails("backup restore --settings settings.toml --yes", "--from-cluster");
    new.fails(
        &format!("backup restore {} --settings settings.toml --yes", text(&second["id"])),
        "another cluster",
    );
    let restore = format!(
        "backup restore --settings settings.toml --from-cluster {} --yes",
        text(&first["cluster_id"])
    );
    new.fails(&format!("{restore} --keystore stranger"), "not signed by the wallet");

    let part = |name: &str| server.file(&format!("backups/{}/{name}", text(&second["id"])));
    let last_object = before.iter().max_by_key(|(bytes, _)| bytes.len()).unwrap().1.clone();
    for file in [part("rqlite.age"), last_object, part("manifest.json")] {
        let whole = fs::read(&file).unwrap();
        overwrite(&server, &file, &whole[..whole.len() - 20]);
        new.fails(&restore, "truncated");
        new.fails("backup verify --settings settings.toml", "truncated");
        overwrite(&server, &file, &whole);
        assert!(new.rows(2) == 7 && !new.has_staged_table(), "{file:?}");
        assert_eq!(new.post(2, "5001/api/v0/pin/ls?stream=true").unwrap(), "", "{file:?}");
    }

    let restored = new.orama(&restore);
    assert!(
        text(&restored["parts"]["rqlite"]).contains("read back identical; applied on 1 of 1"),
        "{restored}"
    );
    assert_eq!(new.rows(2), 3001);
    new.post(2, "5001/api/v0/repo/gc").unwrap();
    for (cid, content) in files.iter().chain([&(block.clone(), "one block".into())]) {
        assert!(new.post(2, &format!("5001/api/v0/cat?offline=true&arg={cid}")).as_ref() == Some(content));
    }
    let options = |cid: &str| {
        serde_json::from_str::<Value>(&new.http(2, &format!("9094/allocations/{cid}"), &[]).unwrap()).unwrap()
    };
    let shared = options(&files[0].0);
    assert_eq!(
        (text(&shared["name"]), &shared["metadata"], text(&options(&block)["mode"])),
        ("a b", &json!({ "k": "v" }), "direct")
    );
    assert_eq!(new.gateway.registry().nodes().unwrap()[0].wg_ip, new.ip(2));

    // As a power cut or a failing disk leaves a block: kubo answers 200, and reports the error in a trailer.
    let blocks = fs::read_dir(new.volumes.path().join("2/ipfs/blocks"))
        .unwrap()
        .flat_map(|shard| fs::read_dir(shard.unwrap().path()));
    let is_last = |path: &std::path::PathBuf| fs::read(path).unwrap().ends_with(b"local 59999\n");
    fs::write(blocks.flatten().map(|block| block.unwrap().path()).find(is_last).unwrap(), "").unwrap();
    new.orama("backup init");
    new.fails("backup create --output gap.tar", "lacks ipfs-cluster: the content of 1 pins");
    new.fails("backup restore --file gap.tar --yes", "it lacks");
}

#[actix_rt::test]
async fn a_lost_kubo_makes_a_backup_incomplete_and_its_pins_are_restored_elsewhere() {
    let mut cluster = Cluster::start(2, &["ipfs", "ipfs-cluster"]).await;
    let peer: Value = serde_json::from_str(&cluster.http(3, "9094/id", &[]).unwrap()).unwrap();
    let files =
        [("shared", false), ("local", true)].map(|(word, pin)| (cluster.add_file(3, word, pin), word));
    let options =
        format!("name=kept&replication-min=1&replication-max=1&user-allocations={}", text(&peer["id"]));
    pin(&cluster, &files[0].0, &options);
    cluster.orama("backup init");
    assert_eq!(cluster.orama("backup create --output all.tar")["pins"], 2);

    cluster.services.retain(|(name, _)| !name.ends_with(" 3"));
    cluster.fails("backup create --output stopped.tar", "the local pins of 1 nodes");
    cluster.agents[1].hides_status();
    cluster.fails("backup create --output unreachable.tar", "the local pins of 1 nodes");

    until("the cluster misses the node", || {
        let metrics = cluster.http(2, "9094/monitor/metrics/freespace", &[])?;
        (metrics.matches("\"valid\":true").count() == 1).then_some(())
    });
    cluster.orama("backup restore --all --file all.tar --yes");
    for (cid, word) in &files {
        assert_eq!(cluster.post(2, &format!("5001/api/v0/cat?offline=true&arg={cid}")).unwrap(), *word);
    }
    let moved = cluster.http(2, &format!("9094/allocations/{}", files[0].0), &[]).unwrap();
    assert!(moved.contains("\"kept\"") && !moved.contains(text(&peer["id"])), "{moved}");
}

#[actix_rt::test]
async fn a_registry_that_has_lost_its_owner_or_its_id_is_restored() {
    let ((_folder, server), cluster) = (bucket(), Cluster::start(1, &[]).await);
    on_demand(&cluster, &server);
    let store = rusqlite::Connection::open(cluster.path("data/gateway.db")).unwrap();
    store.execute("INSERT INTO settings VALUES ('cluster', ?)", [harness::public_key(2)]).unwrap();
    cluster.orama("cluster backup --output registry.backup");
    store.execute_batch("DELETE FROM settings WHERE name = 'owner_public_key'").unwrap();
    cluster.orama("cluster restore registry.backup --replace --yes");
    assert!(cluster.gateway.registry().owner(None).unwrap().is_some());
    store.execute_batch("DELETE FROM settings WHERE name = 'restored'").unwrap();
    cluster.fails("cluster restore registry.backup --yes", "--replace");

    store.execute_batch("DELETE FROM settings WHERE name = 'cluster'").unwrap();
    let id = cluster.orama("backup create")["cluster_id"].clone();
    store
        .execute_batch(
            "DELETE FROM wireguard_peers; UPDATE settings SET value = 'new' WHERE name = 'cluster_id'",
        )
        .unwrap();
    cluster.orama("backup restore --only registry --settings settings.toml --yes");
    assert_eq!(cluster.orama("backup status")["cluster_id"], id);
    assert_eq!(cluster.gateway.registry().nodes().unwrap().len(), 1);
}

#[actix_rt::test]
async fn a_file_restores_every_replica_and_opens_with_tar_and_age() {
    let cluster = Cluster::start(2, &["rqlite"]).await;
    cluster.add_rows(100, 1000);
    cluster.orama("backup init");
    let id = cluster.orama("backup create --output all.tar")["id"].clone();
    cluster.fails("backup create --output all.tar", "it exists");
    cluster.sql(2, "DROP TABLE kept");

    let whole = fs::read(cluster.path("all.tar")).unwrap();
    fs::write(cluster.path("cut.tar"), &whole[..whole.len() / 2]).unwrap();
    cluster.fails("backup restore --all --file cut.tar --yes", "truncated");
    cluster.fails("backup restore --file password --yes", "it is not a backup");
    cluster.fails("backup restore --file all.tar --yes", "no service is named, and it has rqlite");
    cluster.fails("backup restore --all --file all.tar", "--yes");
    let restored = cluster.orama("backup restore --all --file all.tar --yes");
    assert!(
        text(&restored["parts"]["rqlite"]).contains("applied on 2 of 2")
            && restored["parts"]["registry"].is_null()
    );
    assert_eq!([cluster.rows(2), cluster.rows(3)], [100, 100]);

    cluster.orama("backup identity --file all.tar --output identity");
    let part = format!("backups/{}/rqlite.age", text(&id));
    for line in ["tar xf all.tar".to_owned(), format!("age --decrypt --identity identity --output db {part}")]
    {
        let words = Vec::from_iter(line.split(' '));
        assert!(
            Command::new(words[0])
                .args(&words[1..])
                .current_dir(cluster.path(""))
                .status()
                .unwrap()
                .success()
        );
    }
    let database = rusqlite::Connection::open(cluster.path("db")).unwrap();
    assert_eq!(database.query_row("SELECT count(*) FROM kept", [], |row| row.get(0)), Ok(100));

    cluster.orama("cluster backup --output registry.backup");
    let store = rusqlite::Connection::open(cluster.path("data/gateway.db")).unwrap();
    for restore in [
        "backup restore --file all.tar --only registry --yes",
        "cluster restore registry.backup --replace --yes",
    ] {
        store.execute_batch("UPDATE wireguard_peers SET public_ip = 'damaged'; DELETE FROM settings WHERE name = 'restored'").unwrap();
        cluster.fails("cluster restore registry.backup --yes", "--replace");
        cluster.orama(restore);
        assert_eq!(cluster.gateway.registry().nodes().unwrap().len(), 2, "{restore}");
    }
    let reboot = format!("/v1/node/command?node_id=node-{}", cluster.ip(2));
    let owner = SecretKey::from_bytes(&OWNER).unwrap().public_key().to_string();
    let adopt = json!({
        "node_id": format!("node-{}", cluster.ip(9)), "wg_ip": cluster.ip(9), "endpoint": "192.0.2.9:51820",
        "network": format!("{}/24", cluster.ip(0)), "public_key": harness::public_key(9),
        "agent_token": "ab".repeat(32), "owner_public_key": owner, "operator_address": cluster.ip(254),
    });
    let adopt = adopt.to_string();
    for (path, body) in [("/v1/node/adopt", &*adopt), (&reboot, r#"{"action":"reboot"}"#)] {
        let answer = cluster.api("POST", path, body);
        assert!(answer.contains("409") && answer.contains("restored"), "{path}: {answer}");
    }
}

/// The request that begins a restore of this file, and its challenge.
fn order(cluster: &Cluster, file: &[u8], wallet: Option<[u8; 32]>) -> (String, String) {
    let BackupStatus { challenge, statement_cluster, .. } =
        serde_json::from_value(cluster.orama("backup status")).unwrap();
    let mut digest = orama_backup::Digest::new(file);
    std::io::copy(&mut digest, &mut std::io::sink()).unwrap();
    let parts: Vec<Part> = vec![digest.part("rqlite", "rqlite")];
    let order = Restore { backup: "by hand".into(), from_other_cluster: false, challenge, parts };
    let mut statement = orama_config::statement::draft(&statement_cluster, 1, &order).unwrap();
    statement
        .signatures
        .extend(wallet.map(|key| SecretKey::from_bytes(&key).unwrap().sign(&statement.text()).to_string()));
    (json!({ "statement": statement }).to_string(), order.challenge)
}

#[actix_rt::test]
async fn a_restore_is_signed_single_and_undone_if_the_gateway_dies() {
    let mut cluster = Cluster::start(1, &["rqlite"]).await;
    cluster.add_rows(1, 1);
    cluster.orama("backup init");
    cluster.orama("backup create --output all.tar");
    cluster.http(2, "4001/db/backup", &["--output", "db"]).unwrap();
    cluster.add_rows(1, 1);
    cluster.http(2, "4001/db/backup", &["--output", "other"]).unwrap();
    let file = fs::read(cluster.path("db")).unwrap();
    let answers = |cluster: &Cluster, method, path: &str, body: &str, expected| {
        let answer = cluster.api(method, path, body);
        assert!(answer.contains(expected), "{path}: {answer}");
    };
    for wallet in [None, Some([0x22; 32])] {
        answers(
            &cluster,
            "POST",
            RESTORE_BEGIN_PATH,
            &order(&cluster, &file, wallet).0,
            "cannot accept the statement",
        );
    }
    // Its CLI is interrupted, and the second run replaces it. A restore of another backup does not.
    answers(&cluster, "POST", RESTORE_BEGIN_PATH, &order(&cluster, &file, Some(OWNER)).0, "staging");
    let (begin, challenge) = order(&cluster, &file, Some(OWNER));
    let (part, switch) = (
        format!("{RESTORE_PART_PATH}?part=rqlite&challenge={challenge}"),
        json!({ "challenge": challenge }).to_string(),
    );
    answers(&cluster, "POST", RESTORE_BEGIN_PATH, &begin, "staging");
    cluster.fails("backup restore --all --file all.tar --yes", "a restore is running");
    cluster.fails("backup create --output second.tar", "a restore is running");
    answers(&cluster, "PUT", &part, "@other", "differs from the signed one");
    answers(&cluster, "POST", RESTORE_SWITCH_PATH, &switch, "rqlite is not staged");
    answers(&cluster, "PUT", &part, "@db", "\"staged\"");
    assert!(cluster.has_staged_table());

    cluster.serve();
    answers(&cluster, "POST", RESTORE_SWITCH_PATH, &switch, "run it again");
    until("the staged table is dropped", || (!cluster.has_staged_table()).then_some(()));
    until("the replay is refused", || {
        cluster.api("POST", RESTORE_BEGIN_PATH, &begin).contains("used before").then_some(())
    });
    assert_eq!(cluster.rows(2), 2);
    cluster.orama("backup restore --all --file all.tar --yes");
    assert_eq!(cluster.rows(2), 1);
}

fn alarms(cluster: &Cluster) -> String {
    serde_json::from_slice::<Value>(&cluster.run("monitor report").stdout).unwrap()["cluster_alarms"]
        .to_string()
}

#[actix_rt::test]
async fn backups_are_scheduled_and_pruned_and_their_absence_is_an_alarm() {
    let ((_folder, server), mut cluster) = (bucket(), Cluster::start(1, &[]).await);
    cluster.orama("backup init");
    let settings = format!("{}interval_minutes = 60\nkeep_last = 1\nkeep_days = 0", server.settings());
    cluster.apply(&settings.replace(s3::SECRET, "backup-test-wrong"));
    // Each start of the gateway begins with a round of its schedule.
    cluster.serve();
    until("the alarm", || alarms(&cluster).contains("check [backup] access_key_id").then_some(()));

    let store = rusqlite::Connection::open(cluster.path("data/gateway.db")).unwrap();
    let long_ago = "UPDATE settings SET value = json_set(value, '$.since', 1, '$.attempted_at', 1) WHERE name = 'backups'";
    store.execute_batch(long_ago).unwrap();
    cluster.serve();
    until("the overdue alarm", || alarms(&cluster).contains("backup-overdue").then_some(()));
    let idle =
        |cluster: &Cluster| Some(cluster.orama("backup status")).filter(|status| status["running"].is_null());
    until("the attempt ends", || idle(&cluster));

    cluster.apply(&settings);
    store.execute_batch(long_ago).unwrap();
    cluster.serve();
    let status = until("a scheduled backup", || idle(&cluster).filter(|status| status["last"].is_object()));
    assert!(!alarms(&cluster).contains("backup"), "{status}");
    let newest = cluster.orama("backup create");
    assert_eq!(cluster.orama("backup list")["backups"].as_array().unwrap().len(), 1, "{newest}");
    cluster.apply(&settings.replace("keep_last = 1", "keep_last = 2"));
    cluster.orama("backup create");
    fs::write(cluster.path("strict.toml"), format!("\u{feff}[backup]\r\n{settings}")).unwrap();
    assert_eq!(cluster.orama("backup prune --settings strict.toml --yes")["backups"], json!([newest["id"]]));

    fs::write(cluster.path("hidden.toml"), format!("[backup]\n{}", settings.replace(s3::SECRET, "<secret>")))
        .unwrap();
    cluster.fails("backup list --settings hidden.toml", "hides secrets");

    let shown = ["backup status", "config get", "audit log", "monitor report"]
        .map(|line| cluster.run(line).stdout)
        .concat();
    let shown = String::from_utf8(shown).unwrap() + &fs::read_to_string(cluster.path("gateway.log")).unwrap();
    assert!(!shown.contains("backup-test"), "{shown}");
}

#[actix_rt::test]
async fn a_service_with_its_own_export_is_restored_and_a_failed_switch_is_an_alarm() {
    let mut cluster = Cluster::start(1, &[]).await;
    let (data, limit) = (Arc::new(Mutex::new(b"all the data".to_vec())), Arc::new(Mutex::new(3)));
    let (shared, keeps) = (data.clone(), limit.clone());
    let server = HttpServer::new(move || {
        let (read, write, keeps) = (shared.clone(), shared.clone(), keeps.clone());
        let export = move || std::future::ready(read.lock().unwrap().clone());
        let import = move |body: web::Bytes| {
            *write.lock().unwrap() = body.iter().copied().take(*keeps.lock().unwrap()).collect();
            std::future::ready("")
        };
        App::new().route("/out", web::get().to(export)).route("/in", web::post().to(import))
    });
    let server = server.workers(1).disable_signals().bind((cluster.ip(2), 0)).unwrap();
    let declared =
        json!({ "format": "http", "port": server.addrs()[0].port(), "export": "/out", "import": "/in" });
    actix_rt::spawn(server.run());
    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    cluster.agents[0].reports(json!({ "services": { "notes": rig::status(declared) } }));

    cluster.orama("backup init");
    let id = cluster.orama("backup create --output all.tar")["id"].clone();
    fs::copy(cluster.path("all.tar"), cluster.path("cut.tar")).unwrap();
    cluster.fails("backup restore --all --file all.tar --yes", "its export is not the backup");
    cluster.serve();
    until("the alarm", || alarms(&cluster).contains("restore-interrupted").then_some(()));
    let part = format!("backups/{}/notes.age", text(&id));
    let removed = Command::new("tar")
        .args(["--delete", "--file", "cut.tar", &part])
        .current_dir(cluster.path(""))
        .status();
    assert!(removed.unwrap().success());
    cluster.fails("backup restore --all --file cut.tar --yes", "the cluster's data is unchanged");
    assert_eq!(cluster.orama("backup status")["interrupted_restore"], id, "a failed retry repairs nothing");
    *limit.lock().unwrap() = usize::MAX;
    cluster.orama("backup restore --all --file all.tar --yes");
    assert_eq!(*data.lock().unwrap(), b"all the data");
    assert!(cluster.orama("backup status")["interrupted_restore"].is_null());
}
