//! docs/operate/deploy.md: two images that no release has. `page` runs on every node, and gets good, bad and interrupted
//! versions, from the owner and from a deployer.
//! `shop` is nginx with a volume. While a client writes to it, it outlasts new versions, a join, a move, a power cut and an
//! update, and then the death and the leave of nodes, its removal and a total loss.
//! With `ORAMA_MEGABYTES`, which `cargo xtask bench deploy` sets, it only measures.

mod measures;

use std::fs;
use std::time::Duration;

use orama_testing::images::{Layer, archive};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::http::{Request, send};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;
use qemu_tests::publisher::Publisher;
use qemu_tests::vm::Inside;
use qemu_tests::writer::{Store as _, Writer};
use serde_json::{Value, json};

use crate::added_service::{self, SHIPPED, change};
use crate::examples::documents::Documents;
use crate::examples::kit;

const SHOP: &str = "shop";
pub const PAGE: &str = "page";
const NODES: [&str; 4] = ["node-10.0.0.1", "node-10.0.0.2", "node-10.0.0.3", "node-10.0.0.4"];
/// A document that every backup has. The writer never gets so far.
const KEPT: u64 = 1_000_000;
/// The document that says which version runs.
const VERSION: u64 = 2_000_000;
/// The document that one version waits for.
const GATE: u64 = 3_000_000;
const ENTRY_SCRIPT: &str = "#!/bin/busybox sh\nset -e\n/bin/busybox mkdir -p /data/files\nexec \"$@\"\n";
/// It fetches the URL in the query for the client, from inside the service.
const GET_SCRIPT: &str = "#!/bin/busybox sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n/bin/busybox wget -q -O - \"http://$QUERY_STRING\" 2>&1\n";
const NGINX_CONF: &str = "pid /run/nginx.pid; error_log /dev/stderr; events {} http { access_log off;
    client_body_temp_path /data/body; proxy_temp_path /tmp/p; fastcgi_temp_path /tmp/f; uwsgi_temp_path /tmp/u;
    scgi_temp_path /tmp/s; server { listen 80; root /data/files; dav_methods PUT; location = /item-VERSION { root /srv; } } }";

#[test]
fn deployed_images_keep_their_versions_and_data_through_every_operation() {
    let artifacts = Artifacts::from_environment().or_fail();
    if let Ok(megabytes) = std::env::var("ORAMA_MEGABYTES") {
        return measures::run(&artifacts, &measures::Case::from_environment(&megabytes));
    }
    let (published, mut owned) = (artifacts.image(Image::Published).or_fail(), boot(&artifacts, "deploy", 4));
    let _server = Publisher::start(owned.fleet.network(), &artifacts, owned.fleet.folder()).or_fail();
    kit::grow(&mut owned, 2, &[]);
    let first = deploy_shop(&owned, "one");
    let (orama, documents) = connect(&owned, SHOP);
    owned.wait("a document", || documents.write(KEPT));
    let writer = Writer::start(&owned, SHOP, documents);
    let second = deploy_shop(&owned, "two");
    let sent = [&first, &second].map(|answer| answer["sent_bytes"].as_u64().expect("a size"));
    assert!(sent[0] > 4 << 20 && sent[1] < 100 << 10, "{sent:?}");
    writer.continues_after(&owned, "a new version");
    a_volume_is_added_but_never_hidden(&owned);
    writer.continues_after(&owned, "a second volume");

    owned.joins(2).or_fail();
    owned.lead_through(0..3);
    owned.wait_healthy(3);
    a_bad_version_stops_at_one_node(&mut owned);
    one_whole_version_outlasts_interruptions(&mut owned);
    a_key_deploys_its_service_and_nothing_else(&mut owned);
    let moved = change(&owned, &["move", SHOP, "--to", NODES[2]]);
    change(
        &owned,
        &["set-aside", SHOP, "--node", NODES[0], "--delete", moved["copy"].as_str().expect("a copy")],
    );
    assert_eq!(version_of(&owned, SHOP), "two");
    // From here on, nodes that reboot, update or join get settings that a deployer has extended.
    let key = add_deployer(&owned, SHOP);
    for _ in ["the rollback", "its repetition"] {
        owned.orama::<Value>(&["service", "rollback", SHOP, "--yes", "--api-key-file", &key]).or_fail();
        assert_eq!(version_of(&owned, SHOP), "one");
    }
    assert_page_reaches_only_shop(&mut owned, &[0, 1, 2], "one");
    writer.continues_after(&owned, "a move and a rollback");
    kit::update(&owned, &published, &SHIPPED);
    writer.finish(&owned);
    drop(orama);
    a_damaged_file_returns_from_a_peer(&mut owned);

    let backup = kit::path(owned.fleet.folder(), "backup.tar");
    owned.with_wallet(&["backup", "init"]).or_fail();
    owned.wait_healthy(3);
    owned.orama::<Value>(&["backup", "create", "--output", &backup]).or_fail();
    owned.fleet.machine(2).power_cut().or_fail();
    owned.wait_report("a dead node", |report| report.degraded.is_none() && !report.nodes[2].reachable);
    let address = owned.fleet.public_address(3).to_string();
    owned
        .with_wallet(&["node", "replace", NODES[2], "--node-ip", &address, "--backup-file", &backup, "--yes"])
        .or_fail();
    owned.lead_through([0, 1, 3]);
    let new = owned
        .report()
        .or_fail()
        .nodes
        .into_iter()
        .find(|node| node.node_id == NODES[3])
        .expect("the new node");
    assert!(!new.unhealthy_services.contains(&"shop".into()), "the command ended before shop ran: {new:?}");
    assert_has_its_document(&owned, NODES[3], "one");
    owned.with_wallet(&["node", "leave", NODES[1], "--yes"]).or_fail();
    owned.lead_through([0, 3]);
    assert_page_reaches_only_shop(&mut owned, &[0, 3], "one");
    removal_keeps_the_data(&mut owned);
    owned.fleet.power_cut().or_fail();
    drop(owned);

    let new = boot(&artifacts, "deploy-new", 1);
    let listed = new.with_wallet(&["backup", "list", "--file", &backup]).or_fail();
    let cluster = listed["backups"][0]["cluster_id"].as_str().expect("an id");
    new.with_wallet(&["backup", "restore", "--yes", "--file", &backup, "--from-cluster", cluster]).or_fail();
    assert_has_its_document(&new, NODES[0], "one");
    assert_eq!(version_of(&new, PAGE), "five");
    node_js_runs_unchanged(&new);
}

fn boot(artifacts: &Artifacts, run: &str, machines: u8) -> OwnedCluster {
    let owned = added_service::boot(artifacts, run, machines);
    kit::link_packages("bookworm", "nginx,busybox", &owned.fleet.folder().join("base"));
    owned
}

pub fn connect(owned: &OwnedCluster, name: &str) -> (Process, Documents) {
    let (orama, printed) = kit::connect(owned, &[name, "--listen", "0"]);
    (orama, Documents::plain(owned, kit::listen(&printed)))
}

/// Saves the image, and returns the command that deploys it.
pub fn save(owned: &OwnedCluster, name: &str, config: &Value, version: &str) -> [String; 7] {
    let folder = owned.fleet.folder();
    let top = Layer::at(1_700_000_000)
        .program("usr/local/bin/entry.sh", ENTRY_SCRIPT)
        .program("srv/cgi-bin/get", GET_SCRIPT)
        .file("etc/nginx/nginx.conf", NGINX_CONF.replace("VERSION", &VERSION.to_string()))
        .file(&format!("srv/item-{VERSION}"), version);
    let layers = [Layer::at(0).tree(&folder.join("base")).finish(), top.finish()];
    let [image, profile] =
        [format!("{name}-{version}.tar"), format!("{name}.toml")].map(|it| kit::path(folder, &it));
    fs::write(&image, archive(config, &layers)).or_fail();
    ["deploy", &image, "--name", name, "--profile", &profile, "--yes"].map(str::to_owned)
}

/// Returns the command with the flag that runs a new service on every node.
pub fn on_all_nodes(command: [String; 7]) -> Vec<String> {
    command.into_iter().chain(["--instances", "all"].map(str::to_owned)).collect()
}

pub fn words(command: &[String]) -> Vec<&str> {
    command.iter().map(String::as_str).collect()
}

/// Runs the command with a deployer's key, or else the wallet. Returns its answer, or all that it printed.
pub fn deploy(owned: &OwnedCluster, command: &[String], key: Option<&str>) -> Result<Value, String> {
    let ended = match key {
        Some(key) => owned.orama(&[&words(command)[..], &["--api-key-file", key]].concat()),
        None => owned.with_wallet(&words(command)),
    };
    owned.told(&format!("{}: {ended:?}", command[1]));
    ended.map_err(|error| error.to_string())
}

pub fn add_deployer(owned: &OwnedCluster, name: &str) -> String {
    let key = kit::path(owned.fleet.folder(), &format!("{name}.key"));
    change(owned, &["deployer", "add", name, "ci", "--output", &key]);
    key
}

/// From here on, the profile has only `volumes` to say that shop has data.
fn a_volume_is_added_but_never_hidden(owned: &OwnedCluster) {
    let profile = kit::path(owned.fleet.folder(), "shop.toml");
    let drafted = fs::read_to_string(&profile).or_fail();
    let is_implied = |line: &str| ["state =", "backup =", "writable ="].iter().any(|it| line.starts_with(it));
    let text = String::from_iter(drafted.split_inclusive('\n').filter(|line| !is_implied(line)));
    let command = save_shop(owned, "two");
    let assert_refused = |command: &[&str], volume: &str| {
        let refused = owned.with_wallet(command).unwrap_err();
        assert!(refused.message().contains(&format!("no longer see its data in {volume}")), "{refused}");
    };
    fs::write(&profile, text.replace("\"/data\"", "\"/data/files\"")).or_fail();
    assert_refused(&words(&command), "/data");
    assert_refused(&["service", "apply", &profile, "--approve", "--yes"], "/data");
    // This revision fails, and can be withdrawn although it has one more volume.
    let failing = text.replace("\"/data\"", "\"/data\", \"/etc/nginx\"");
    fs::write(&profile, failing).or_fail();
    let failed = owned.with_wallet(&["service", "apply", &profile, "--approve", "--yes"]).unwrap_err();
    assert!(failed.message().contains("reverted"), "{failed}");
    fs::write(&profile, text.replace("\"/data\"", "\"/other\"")).or_fail();
    assert_refused(&["service", "apply", &profile, "--approve", "--yes"], "/data");
    fs::write(&profile, text).or_fail();
    owned.with_wallet(&[&words(&command)[..], &["--volume", "/uploads"]].concat()).or_fail();
    assert_refused(&["service", "reset", SHOP, "--yes"], "/uploads");
}

fn deploy_shop(owned: &OwnedCluster, version: &str) -> Value {
    deploy(owned, &save_shop(owned, version), None).unwrap()
}

fn save_shop(owned: &OwnedCluster, version: &str) -> [String; 7] {
    let config = json!({
        "Entrypoint": ["entry.sh"], "Cmd": ["nginx", "-e", "/dev/stderr", "-g", "daemon off;"], "StopSignal": "SIGQUIT",
        "ExposedPorts": { "80/tcp": {} }, "Volumes": { "/data": {} },
    });
    save(owned, SHOP, &config, version)
}

fn deploy_page(owned: &OwnedCluster, folder: &str, version: &str) -> Result<Value, String> {
    deploy(owned, &on_all_nodes(save_page(owned, folder, version)), None)
}

pub fn save_page(owned: &OwnedCluster, folder: &str, version: &str) -> [String; 7] {
    let config = json!({ "Cmd": ["busybox", "httpd", "-f", "-p", "80", "-h", folder], "ExposedPorts": { "80/tcp": {} } });
    save(owned, PAGE, &config, version)
}

pub fn version_of(owned: &OwnedCluster, name: &str) -> String {
    let (_orama, printed) = kit::connect(owned, &[name, "--listen", "0"]);
    owned.wait("the version", || {
        let mut curl = owned.fleet.network().command("/usr/bin/curl");
        let url = format!("http://{}/item-{VERSION}", kit::listen(&printed));
        kit::output(curl.env_clear().args(["-fsS", "--max-time", "30", &url]))
    })
}

fn assert_has_its_document(owned: &OwnedCluster, home: &str, version: &str) {
    kit::healthy(owned, home, &[SHOP]);
    owned.wait("the gateway's report", || {
        let printed = owned.printed(&["status", "--once"]);
        if printed.contains(&format!("shop is down whenever {home} is")) { Ok(()) } else { Err(printed) }
    });
    assert_eq!(version_of(owned, SHOP), version);
    let (_orama, documents) = connect(owned, SHOP);
    assert!(owned.wait("an answer", || documents.has(KEPT)));
}

/// Returns the names in the node's store of the service's images.
fn roots(owned: &mut OwnedCluster, machine: usize, name: &str) -> Vec<std::path::PathBuf> {
    let volume =
        owned.fleet.machine(machine).inside().data(name).ancestors().nth(2).expect("the volume").to_owned();
    let entries = fs::read_dir(volume.join("images").join(name).join("roots")).into_iter().flatten();
    entries.map(|entry| entry.or_fail().path()).collect()
}

fn a_bad_version_stops_at_one_node(owned: &mut OwnedCluster) {
    let assert_fails = |owned: &OwnedCluster| {
        let printed = deploy_page(owned, "/missing", "bad").unwrap_err();
        assert!(
            printed.contains("can't change directory to '/missing'") && printed.contains("it is withdrawn"),
            "{printed}"
        );
    };
    assert_fails(owned);
    owned.wait_healthy(3);
    let profile = owned.fleet.folder().join("page.toml");
    let text = fs::read_to_string(&profile).or_fail().replace("reach = []", "reach = ['shop']");
    fs::write(&profile, text + "\n[environment]\nNODE = '${node_id}'\n").or_fail();
    deploy_page(owned, "/srv", "one").unwrap();
    assert_page_reaches_only_shop(owned, &[0, 1, 2], "two");
    let processes = |owned: &OwnedCluster, only_page: bool| {
        let services = NODES[..3].iter().map(|node| kit::healthy(owned, node, &[PAGE]).services);
        Vec::from_iter(
            services.flatten().filter(|(name, _)| (name == PAGE) == only_page).map(|(_, it)| it.pid),
        )
    };
    let others = processes(owned, false);
    let answer = deploy_page(owned, "/srv", "two").unwrap();
    assert_eq!((&answer["version"], &answer["nodes"]), (&json!(2), &json!(NODES[..3])));
    let before = processes(owned, true);
    assert_fails(owned);
    assert_eq!((&processes(owned, true)[1..], processes(owned, false)), (&before[1..], others));
    assert_eq!(version_of(owned, PAGE), "two");
    let history: Value = owned.orama(&["service", "history", PAGE]).or_fail();
    assert_eq!(history["versions"].as_array().map(Vec::len), Some(2));
    assert_eq!(deploy_page(owned, "/srv", "two").unwrap()["sent_bytes"], 0);
    owned.wait_healthy(3);
}

/// Asks the instance on that node, from the node's own network.
pub fn get_from_page(owned: &OwnedCluster, node: &Inside, path: &str) -> Result<String, String> {
    let profile: toml::Table =
        fs::read_to_string(owned.fleet.folder().join("page.toml")).or_fail().parse().or_fail();
    let [.., high, low] = profile["user"]["uid"].as_integer().expect("a uid").to_be_bytes();
    let network = node.network().map_err(|error| error.to_string())?;
    let request = Request { method: "GET", path: &format!("/{path}"), headers: &[], body: &[] };
    let answer = send(&network, ([250, 0, high, low], 80).into(), &request, Duration::from_secs(10));
    answer.map(|it| it.text()).map_err(|error| error.to_string())
}

pub fn version_on(owned: &OwnedCluster, node: &Inside) -> Result<String, String> {
    get_from_page(owned, node, &format!("item-{VERSION}"))
}

/// Both listen on port 80.
fn assert_page_reaches_only_shop(owned: &mut OwnedCluster, machines: &[usize], version: &str) {
    for &node in machines {
        let inside = owned.fleet.machine(node).inside();
        let get = |url: &str| get_from_page(owned, &inside, &format!("cgi-bin/get?{url}"));
        owned.wait("the answer of shop", || {
            get(&format!("shop.orama.internal/item-{VERSION}"))
                .and_then(|it| if it == version { Ok(()) } else { Err(it) })
        });
        for other in ["nginx.orama.internal:8083", "node.orama.internal:9997", "10.0.2.2:8480"] {
            let answer = get(other).unwrap();
            assert!(answer.contains("Connection refused"), "{other} from {node}: {answer}");
        }
    }
}

/// Waits until `page` runs one of these versions on all three nodes, and no other.
fn assert_settles_on(owned: &mut OwnedCluster, versions: &[&str]) {
    let nodes = [0, 1, 2].map(|machine| owned.fleet.machine(machine).inside());
    owned.wait("one version", || {
        let found = nodes.iter().map(|node| version_on(owned, node)).collect::<Result<Vec<_>, _>>()?;
        let is_settled = found.iter().all(|it| *it == found[0]) && versions.contains(&found[0].as_str());
        if is_settled { Ok(()) } else { Err(format!("{found:?}")) }
    });
    owned.wait_healthy(3);
}

/// The command is killed, the node that tries the version loses power, and two commands run at once.
fn one_whole_version_outlasts_interruptions(owned: &mut OwnedCluster) {
    // A trial can end before the command shows it. On the second node this version starts only once shop has a document.
    let script = format!(
        "until [ $NODE != {} ] || busybox wget -q -O /dev/null http://shop.orama.internal/item-{GATE}; \
         do busybox sleep 1; done; exec busybox httpd -f -p 80 -h /srv",
        NODES[1]
    );
    let config = json!({ "Cmd": ["busybox", "sh", "-c", script], "ExposedPorts": { "80/tcp": {} } });
    let three = save(owned, PAGE, &config, "three");
    owned.interrupt_with_wallet(&words(&three), |printed| {
        printed.contains("node-10.0.0.2: trying the version")
    });
    let machine = owned.fleet.machine(1);
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    let (_orama, documents) = connect(owned, SHOP);
    owned.wait("the document that lets it start", || documents.write(GATE));
    crate::providers::unlock(owned, 1, NODES[1]);
    assert_settles_on(owned, &["three"]);

    let (shared, commands) = (&*owned, ["left", "right"].map(|version| save_page(owned, "/srv", version)));
    let ended = std::thread::scope(|scope| {
        commands
            .each_ref()
            .map(|it| scope.spawn(move || deploy(shared, it, None)))
            .map(|it| it.join().unwrap())
    });
    assert!(ended.iter().any(Result::is_ok), "{ended:?}");
    assert_settles_on(owned, &["left", "right"]);
}

fn a_key_deploys_its_service_and_nothing_else(owned: &mut OwnedCluster) {
    let key = add_deployer(owned, PAGE);
    let printed = deploy(owned, &save_page(owned, "/missing", "bad"), Some(&key)).unwrap_err();
    assert!(printed.contains("can't change directory") && printed.contains("it is withdrawn"), "{printed}");
    let five = save_page(owned, "/srv", "five");
    assert_eq!(deploy(owned, &five, Some(&key)).unwrap()["nodes"], json!(NODES[..3]));
    let looser = kit::path(owned.fleet.folder(), "looser.toml");
    fs::write(&looser, fs::read_to_string(&five[5]).or_fail().replace("['shop']", "['rqlite']")).or_fail();
    for (command, why) in [
        (&["deploy", &five[1], "--name", PAGE, "--profile", &looser][..], "neither its profile"),
        (&["deploy", &five[1], "--name", SHOP], "cannot deploy shop"),
        (&["service", "remove", PAGE, "--yes"], "may only deploy"),
        (&["node", "logs", NODES[0], "--service", SHOP], "may only deploy"),
        (&["node", "command", "reboot", NODES[0], "--yes"], "may only deploy"),
        (&["operator", "key", "create", "mine", "--role", "read"], "may only deploy"),
    ] {
        let refused = owned.orama::<Value>(&[command, &["--api-key-file", &key]].concat()).unwrap_err();
        assert!(refused.message().contains(why), "{refused}");
    }
    change(owned, &["deployer", "remove", PAGE, "ci"]);
    assert!(deploy(owned, &five, Some(&key)).unwrap_err().contains("withdrawn"));
    assert_settles_on(owned, &["five"]);
}

fn node_js_runs_unchanged(owned: &OwnedCluster) {
    const SERVER: &str = "const helper = require('child_process').execFileSync('busybox', ['echo', 'helper']);
        const hasProcessors = require('os').cpus().length > 0;
        require('http').createServer((_, response) => response.end(`${hasProcessors} ${helper}`)).listen(3000);";
    fs::remove_dir_all(owned.fleet.folder().join("base")).or_fail();
    kit::link_packages("bookworm", "nodejs,busybox", &owned.fleet.folder().join("base"));
    let config = json!({ "Cmd": ["node", "-e", SERVER], "ExposedPorts": { "3000/tcp": {} } });
    deploy(owned, &save(owned, "front", &config, "one"), None).unwrap();
    assert_eq!(version_of(owned, "front").trim(), "true helper");
}

/// The disk of the home changes a file of each version, and loses power.
fn a_damaged_file_returns_from_a_peer(owned: &mut OwnedCluster) {
    for root in roots(owned, 2, SHOP) {
        let file = root.join(format!("srv/item-{VERSION}"));
        fs::write(&file, "bad").and_then(|()| fs::File::open(&file)?.sync_all()).or_fail();
    }
    let machine = owned.fleet.machine(2);
    machine.power_cut().or_fail();
    machine.power_on().or_fail();
    crate::providers::unlock(owned, 2, NODES[2]);
    assert_has_its_document(owned, NODES[2], "one");
}

fn removal_keeps_the_data(owned: &mut OwnedCluster) {
    change(owned, &["remove", PAGE]);
    change(owned, &["remove", SHOP]);
    owned.wait("their stop", || {
        let services = owned.status(NODES[3]).or_fail().services;
        if services.contains_key(SHOP) || services.contains_key(PAGE) { Err(services) } else { Ok(()) }
    });
    // This node has had no upload, which it would keep for an hour.
    let folder =
        owned.fleet.machine(3).inside().data(PAGE).ancestors().nth(2).expect("the volume").join("images");
    owned.wait("the pruning", || {
        if fs::read_dir(&folder).or_fail().count() == 0 { Ok(()) } else { Err("images are left") }
    });
    let refused = owned.with_wallet(&["service", "remove", SHOP, "--yes"]).unwrap_err();
    assert!(refused.message().contains("has its data"), "{refused}");
    deploy_shop(owned, "three");
    assert_has_its_document(owned, NODES[3], "three");
}
