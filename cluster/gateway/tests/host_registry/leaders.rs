//! The gateways of a self-hosted cluster as programs, each beside its own RQLite: through the leader's death, a stalled
//! registry, the loss of quorum, a restart and a power cut without it, and a registry that they cannot use.

use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Instant;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use orama_gateway::Config;
use orama_gateway::registry::{Node, Registry};
use orama_gateway::store::{self, Sql as _};
use orama_protocol::Redacted;
use orama_protocol::gateway::DEGRADED_HEADER;
use orama_testing::Process;
use orama_testing::wait::{blocking, eventually, matching};
use serde_json::{Value, json};

use super::harness::member::Member;
use super::harness::node::AGENT_TOKEN;
use super::harness::{FakeMesh, public_key, read, trusting};
use super::{Rqlited, TEMPORARY, ip, node, rqlite, run, statement};

const NODES: [u8; 3] = [51, 52, 53];
const KEY: &str = "abababababababababababababababababababababababababababababababab";
const REPORT: &str = "/v1/fleet/report";
/// The index of the gateway whose folder is an ext4 disk, which can lose its power. The others' can run full.
const ON_DISK: usize = 2;

struct Machine {
    number: u8,
    gateway: Option<Process>,
    registry: Option<Rqlited>,
    agent: Member,
    _mesh: FakeMesh,
}

struct Cluster {
    machines: Vec<Machine>,
    folder: tempfile::TempDir,
    port: u16,
    client: awc::Client,
}

#[derive(Debug)]
struct Answer {
    status: u16,
    is_degraded: bool,
    body: Value,
}

fn signal(process: &Child, signal: Signal) {
    kill(Pid::from_raw(process.id() as i32), signal).unwrap();
}

fn succeeds(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?}");
}

/// Without periodic commits, so that only what is synced reaches the image.
fn mount_image(folder: &Path) {
    succeeds(
        Command::new("mount").args(["-o", "loop,commit=600"]).arg(folder.with_extension("img")).arg(folder),
    );
}

fn log(number: u8) -> PathBuf {
    format!("{TEMPORARY}/gateway-{number}.log").into()
}

async fn until<T: std::fmt::Debug>(
    what: &str,
    look: impl AsyncFn() -> T,
    is_there: impl Fn(&T) -> bool,
) -> T {
    let what = format!("{what} (see {TEMPORARY}/gateway-*.log)");
    eventually(&what, async || matching(look().await, &is_there)).await
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.machines.clear();
        for number in NODES {
            let _best_effort =
                umount2(&self.folder.path().join(format!("node-{number}")), MntFlags::MNT_DETACH);
        }
    }
}

impl Cluster {
    async fn start() -> Self {
        let _installed_already = orama_config::trust::provider().install_default();
        let folder = tempfile::tempdir().unwrap();
        unshare(CloneFlags::CLONE_NEWNS).expect("run as root: cargo xtask test host");
        let nothing = None::<&Path>;
        mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing).unwrap();
        let made = rcgen::generate_simple_self_signed(NODES.map(|number| ip(number).to_string())).unwrap();
        let files =
            [("crt", made.cert.pem()), ("key", made.signing_key.serialize_pem()), ("first", KEY.into())];
        files.iter().for_each(|(name, text)| std::fs::write(folder.path().join(name), text).unwrap());
        let [port, agent_port] = [(); 2].map(|()| orama_testing::net::reserved_port());
        let (root, mut machines) = (folder.path().display(), vec![]);
        for number in NODES {
            let (own, address) = (folder.path().join(format!("node-{number}")), ip(number));
            std::fs::create_dir(&own).unwrap();
            if number == NODES[ON_DISK] {
                File::create(own.with_extension("img")).unwrap().set_len(8 << 20).unwrap();
                succeeds(Command::new("/sbin/mkfs.ext4").arg("-q").arg(own.with_extension("img")));
                mount_image(&own);
            } else {
                mount(Some("small"), &own, Some("tmpfs"), MsFlags::empty(), Some("size=1m")).unwrap();
            }
            let config = format!(
                "[public]\nlisten = '{address}:{port}'\ncertificate = '{root}/crt'\nkey = '{root}/key'\n\
                 first_key_file = '{root}/first'\n\
                 [store]\npath = '{root}/node-{number}/gateway.db'\nrqlite = ['http://{address}:4001']\n\
                 [overlay]\nnetwork = '{}/24'\naddress = '{address}'\n[agent]\nport = {agent_port}\n\
                 [mesh]\ncontrol = '{root}/node-{number}.mesh/mesh.sock'\n",
                ip(0)
            );
            std::fs::write(own.join("gateway.toml"), config).unwrap();
            nix::unistd::syncfs(File::open(&own).unwrap()).unwrap();
            File::create(log(number)).unwrap();
            std::fs::create_dir(own.with_extension("mesh")).unwrap();
            let mesh = FakeMesh::new(&own.with_extension("mesh"));
            mesh.listen();
            let registry =
                Rqlited::start(folder.path(), number, Some(NODES[0]).filter(|first| *first != number));
            let agent = Member::start(address, agent_port).await;
            machines.push(Machine { number, gateway: None, registry: Some(registry), agent, _mesh: mesh });
        }
        let client = trusting(&folder.path().join("crt"));
        let mut cluster = Self { machines, folder, port, client };
        cluster.enroll();
        // The first leads both the gateways and the registry, which is the worst one to lose.
        for index in 0..NODES.len() {
            cluster.start_gateway(index);
            cluster.is_served(index).await;
        }
        cluster
    }

    fn config(&self, index: usize) -> PathBuf {
        self.folder.path().join(format!("node-{}/gateway.toml", NODES[index]))
    }

    fn registry(&self, index: usize) -> Registry {
        orama_gateway::open_registry(&Config::load(&self.config(index)).unwrap()).unwrap()
    }

    fn enroll(&self) {
        let registry = self.registry(0);
        for number in NODES {
            let (node_id, agent_token) =
                (format!("node-{}", ip(number)), Some(Redacted::new(AGENT_TOKEN.into())));
            let node = Node {
                node_id,
                wg_ip: ip(number),
                public_key: public_key(number),
                agent_token,
                ..node(number)
            };
            registry.add_invite(&node.node_id, "test", i64::MAX, 0).unwrap();
            registry.reserve_invite(&node.node_id, "test", 0).unwrap().unwrap();
            assert!(registry.enroll(&node, &node.node_id, "test", 1).unwrap());
            registry.confirm(&node.node_id, 2).unwrap();
        }
    }

    fn start_gateway(&mut self, index: usize) {
        self.machines[index].gateway = None;
        let mut command = Command::new(env!("CARGO_BIN_EXE_orama-gateway"));
        command.args(["serve", "--config"]).arg(self.config(index));
        command.stderr(File::options().append(true).open(log(NODES[index])).unwrap());
        self.machines[index].gateway = Some(Process(command.spawn().unwrap()));
    }

    /// Kills the gateway, and starts it on a copy of what has reached its disk.
    fn cut_power(&mut self) {
        self.machines[ON_DISK].gateway = None;
        let own = self.folder.path().join(format!("node-{}", NODES[ON_DISK]));
        std::fs::copy(own.with_extension("img"), own.with_extension("cut")).unwrap();
        umount2(&own, MntFlags::MNT_DETACH).unwrap();
        std::fs::rename(own.with_extension("cut"), own.with_extension("img")).unwrap();
        mount_image(&own);
        self.start_gateway(ON_DISK);
    }

    fn start_registry(&mut self, index: usize) {
        self.machines[index].registry = Some(Rqlited::start(self.folder.path(), NODES[index], None));
    }

    /// With a body it is a POST. None: the connection failed.
    async fn ask(&self, index: usize, key: &str, path: &str, body: Option<Value>) -> Option<Answer> {
        let url = format!("https://{}:{}{path}", ip(NODES[index]), self.port);
        let request = if body.is_some() { self.client.post(url) } else { self.client.get(url) };
        let request = request.force_close().bearer_auth(key).insert_header(("Prefer", "wait=1"));
        let response = match body {
            Some(body) => request.send_json(&body).await,
            None => request.send().await,
        };
        let response = response.ok()?;
        let is_degraded = response.headers().contains_key(DEGRADED_HEADER);
        let (status, body) = read(response).await;
        Some(Answer { status: status.as_u16(), is_degraded, body })
    }

    async fn command(&self, index: usize, key: &str, command: Value) -> Answer {
        let path = format!("/v1/node/command?wg_ip={}", ip(NODES[1]));
        self.ask(index, key, &path, Some(command)).await.expect("an answer")
    }

    /// Until a write succeeds through this gateway.
    async fn is_served(&self, index: usize) {
        let write = async || self.ask(index, KEY, "/v1/cluster/name", Some(json!({ "name": "test" }))).await;
        until("a leader", write, |answer| answer.as_ref().is_some_and(|it| it.status == 200)).await;
    }

    async fn degraded_report(&self, index: usize) -> Answer {
        let report = async || self.ask(index, KEY, REPORT, None).await;
        // The leader abandons a read with 503 if the quorum is lost in the middle of it.
        let is_from_copy = |it: &Answer| it.is_degraded && it.status != 503;
        let answer = until("a report", report, |it| it.as_ref().is_some_and(is_from_copy)).await.unwrap();
        let nodes = answer.body["nodes"].as_array().unwrap_or_else(|| panic!("{answer:?}"));
        assert!(answer.status == 200 && answer.body["degraded"].is_string(), "{answer:?}");
        assert!(nodes.len() == 3 && nodes.iter().all(|node| node["healthy"] == false), "{answer:?}");
        answer
    }

    /// Returns the file that takes all space in this gateway's folder.
    fn fill_disk(&self, index: usize) -> PathBuf {
        let ballast = self.config(index).with_file_name("ballast");
        std::fs::write(&ballast, vec![1; 2 << 20]).unwrap_err();
        ballast
    }

    /// The index of the gateway that holds the lease. Raft's leader is asked, because a replica that has just started
    /// may not have applied its log yet.
    fn leader(&self) -> usize {
        let rows = rqlite(&NODES).query(&statement("SELECT wg_ip FROM gateway_turn", vec![])).unwrap();
        NODES.iter().position(|number| rows[0][0] == store::Value::Text(ip(*number).to_string())).unwrap()
    }

    fn terms(&self) -> usize {
        let count =
            |number| std::fs::read_to_string(log(number)).unwrap().matches("this gateway holds").count();
        NODES.into_iter().map(count).sum()
    }

    #[track_caller]
    fn no_gateway_has_exited(&mut self) {
        for Machine { number, gateway, .. } in &mut self.machines {
            let status = gateway.as_mut().and_then(|gateway| gateway.0.try_wait().unwrap());
            assert_eq!(status, None, "{number}");
        }
    }
}

#[actix_web::test]
async fn the_api_outlives_its_leader_and_the_registrys_quorum() {
    let mut cluster = Cluster::start().await;
    let (reader, withdrawn) = keys_reach_every_copy(&cluster).await;
    a_repeated_request_is_applied_once(&cluster).await;
    the_last_gateway_is_not_stopped(&cluster).await;
    a_gateway_answers_its_own_restart(&mut cluster).await;
    a_stalled_registry_changes_no_leader(&cluster).await;
    the_leader_hangs_and_comes_back(&mut cluster).await;
    quorum_is_lost(&mut cluster, &reader, &withdrawn).await;
    // It may still be in its term.
    cluster.start_gateway(1);
    cluster.degraded_report(1).await;
    a_gateway_answers_its_own_restart(&mut cluster).await;
    the_copy_and_the_journal_survive_power_cuts(&mut cluster, &reader, &withdrawn).await;
    quorum_returns(&mut cluster).await;
    an_unusable_registry_leaves_a_degraded_gateway(&mut cluster).await;
    a_command_waits_for_the_next_leader(&mut cluster).await;
    a_command_waits_for_quorum(&mut cluster).await;
}

/// Only this agent reports a gateway.
async fn the_last_gateway_is_not_stopped(cluster: &Cluster) {
    let gateway = json!({ "state": "running", "healthy": true, "pid": 1, "restarts": 0, "uptime_seconds": 1,
        "reason": "", "seccomp": "enforce" });
    cluster.machines[1].agent.reports(json!({ "services": { "gateway": gateway } }));
    let answer = cluster.command(0, KEY, json!({ "action": "stop", "service": "gateway" })).await;
    assert!(answer.status == 409 && answer.body.to_string().contains("no healthy gateway"), "{answer:?}");
    cluster.machines[1].agent.reports(json!({}));
}

/// The agent signals the gateway before it answers. This one does not lead: it forwards, or is degraded.
async fn a_gateway_answers_its_own_restart(cluster: &mut Cluster) {
    let mut gateway = cluster.machines[1].gateway.take().unwrap();
    let (pid, address) = (Pid::from_raw(gateway.0.id() as i32), (ip(NODES[1]), cluster.port));
    cluster.machines[1].agent.on_next_command(move || {
        kill(pid, Signal::SIGTERM).unwrap();
        blocking::until("a closed port", || TcpStream::connect(address).err());
    });
    let restart = json!({ "action": "restart", "service": "gateway", "force": true });
    assert_eq!(cluster.command(1, KEY, restart).await.status, 200);
    assert!(blocking::until("the gateway's exit", || gateway.0.try_wait().unwrap()).success());
    cluster.start_gateway(1);
    until("the new gateway", async || cluster.ask(1, KEY, REPORT, None).await, Option::is_some).await;
}

/// As on slow machines: no heartbeat gets through for longer than it takes to replace a dead leader.
async fn a_stalled_registry_changes_no_leader(cluster: &Cluster) {
    let registries = || cluster.machines.iter().flat_map(|machine| &machine.registry);
    registries().for_each(|registry| signal(&registry.process, Signal::SIGSTOP));
    cluster.degraded_report(1).await;
    registries().for_each(|registry| signal(&registry.process, Signal::SIGCONT));
    cluster.is_served(1).await;
    assert_eq!(cluster.registry(1).leader_lease().unwrap().unwrap().wg_ip, ip(NODES[0]));
}

async fn keys_reach_every_copy(cluster: &Cluster) -> (String, String) {
    let make = async |name: &str, role: &str| {
        let made = cluster.ask(0, KEY, "/v1/operator/key", Some(json!({ "name": name, "role": role }))).await;
        made.unwrap().body["key"].as_str().unwrap().to_owned()
    };
    let (reader, withdrawn) = (make("reader", "read").await, make("withdrawn", "own").await);
    let copies = async || {
        let copy = |index| std::fs::read_to_string(cluster.config(index).with_file_name("standby.json"));
        let copies = [0, 1, 2].map(|index| copy(index).unwrap_or_default());
        assert!(!copies.iter().any(|copy| copy.contains(AGENT_TOKEN)), "tokens stay sealed");
        copies.map(|copy| copy.contains("withdrawn"))
    };
    until("the keys in every copy", copies, |has| *has == [true; 3]).await;
    // A copy that cannot be replaced does not keep the key either.
    let ballast = cluster.fill_disk(0);
    cluster.ask(0, KEY, "/v1/operator/key/withdraw", Some(json!({ "name": "withdrawn" }))).await.unwrap();
    until("the withdrawal in every copy", copies, |has| *has == [false; 3]).await;
    std::fs::remove_file(&ballast).unwrap();
    until("a new copy", async || ballast.with_file_name("standby.json").exists(), |is_there| *is_there).await;
    (reader, withdrawn)
}

/// A stopped process accepts connections and closes none, so nothing tells the others that it is gone.
async fn the_leader_hangs_and_comes_back(cluster: &mut Cluster) {
    let Machine { gateway: Some(gateway), registry: Some(registry), .. } = &cluster.machines[0] else {
        panic!("it runs")
    };
    let (terms, began) = (cluster.terms(), Instant::now());
    [&gateway.0, &registry.process].into_iter().for_each(|process| signal(process, Signal::SIGSTOP));
    cluster.is_served(1).await;
    eprintln!("the API was back {:?} after its leader stopped", began.elapsed());

    [&gateway.0, &registry.process].into_iter().for_each(|process| signal(process, Signal::SIGCONT));
    cluster.is_served(0).await;
    assert_eq!(cluster.terms(), terms + 1, "the former leader forwards");
    cluster.no_gateway_has_exited();
}

async fn quorum_is_lost(cluster: &mut Cluster, reader: &str, withdrawn: &str) {
    (cluster.machines[0].registry, cluster.machines[1].registry) = (None, None);
    for index in 0..NODES.len() {
        cluster.degraded_report(index).await;
    }
    cluster.no_gateway_has_exited();

    // As after a reboot, on a node whose own registry does not run either.
    cluster.start_gateway(0);
    let report = cluster.degraded_report(0).await;
    assert_eq!(report.body["nodes"][1]["reachable"], true, "{report:?}");
    let status = format!("/v1/node/status?wg_ip={}", ip(NODES[1]));
    let shown = cluster.ask(0, reader, &status, None).await.unwrap();
    assert!(
        shown.body["healthy"] == false && shown.body["alarms"].to_string().contains("degraded"),
        "{shown:?}"
    );
    cluster.machines[1].agent.serves("/v1/agent/logs?service=all&lines=100", r#"{"registry":"why"}"#.into());
    let logs = cluster.ask(0, reader, &status.replace("status", "logs"), None).await.unwrap();
    assert_eq!(logs.body["registry"], "why", "{logs:?}");

    let start = json!({ "action": "start", "service": "registry" });
    let earlier = cluster.machines[1].agent.commands().len();
    let ballast = cluster.fill_disk(0);
    assert_eq!(cluster.command(0, KEY, start.clone()).await.status, 500, "it cannot be logged");
    std::fs::remove_file(ballast).unwrap();
    for (key, command, expected) in [
        (withdrawn, &start, 401),
        ("", &start, 401),
        (reader, &start, 403),
        (KEY, &json!({ "action": "reboot" }), 503),
        (KEY, &json!({ "action": "stop", "force": true }), 503),
        (KEY, &start, 200),
    ] {
        let answer = cluster.command(0, key, command.clone()).await;
        assert!(answer.status == expected && answer.is_degraded, "{command}: {answer:?}");
    }
    assert_eq!(cluster.machines[1].agent.commands()[earlier..], [start]);
    let key = json!({ "name": "new", "role": "own" });
    assert_eq!(cluster.ask(0, KEY, "/v1/operator/key", Some(key)).await.unwrap().status, 503);
    // The command is on record although this process never sees the registry again.
    cluster.start_gateway(0);
}

/// [`quorum_returns`] finds the command in the audit log.
async fn the_copy_and_the_journal_survive_power_cuts(cluster: &mut Cluster, reader: &str, withdrawn: &str) {
    cluster.cut_power();
    cluster.degraded_report(ON_DISK).await;
    for (key, expected) in [(reader, 200), (withdrawn, 401)] {
        assert_eq!(cluster.ask(ON_DISK, key, REPORT, None).await.unwrap().status, expected);
    }
    let restart = json!({ "action": "restart", "service": "registry", "force": true });
    assert_eq!(cluster.command(ON_DISK, KEY, restart).await.status, 200);
    cluster.cut_power();
}

/// The first node's registry stays down: its gateway finds the others'.
async fn quorum_returns(cluster: &mut Cluster) {
    cluster.start_registry(1);
    cluster.is_served(0).await;
    let log = async || cluster.ask(0, KEY, "/v1/audit", None).await.map(|it| it.body["entries"].clone());
    let is = |entry: &Value, action: &str| {
        let what = entry["what"].as_str().unwrap();
        entry["who"] == "first" && what.contains("[degraded]") && what.contains(&format!("action={action:?}"))
    };
    let has_outcome = |log: &Option<Value>| {
        let entries = log.iter().flat_map(|log| log.as_array()).flatten();
        let start = entries.clone().find(|it| is(it, "start"));
        let is_answered = start.is_some_and(|start| {
            entries.clone().any(|it| it["answers"] == start["number"] && it["what"] == "200 OK")
        });
        is_answered && entries.clone().any(|it| is(it, "restart"))
    };
    until("the commands in the audit log", log, has_outcome).await;
    let report = async || cluster.ask(2, KEY, REPORT, None).await;
    let report =
        until("a normal report", report, |it| it.as_ref().is_some_and(|it| !it.is_degraded)).await.unwrap();
    assert!(report.body["degraded"].is_null() && report.body["nodes"][0]["healthy"] == true, "{report:?}");
    cluster.no_gateway_has_exited();
}

async fn an_unusable_registry_leaves_a_degraded_gateway(cluster: &mut Cluster) {
    let sql = rqlite(&NODES[1..]);
    run(&sql, "INSERT INTO schema_version VALUES (99)").unwrap();
    cluster.start_gateway(1);
    let has_failed = async || std::fs::read_to_string(log(NODES[1])).unwrap().contains("schema version 99");
    until("the cause in the log", has_failed, |has| *has).await;
    cluster.degraded_report(1).await;
    run(&sql, "DELETE FROM schema_version WHERE version = 99").unwrap();
    cluster.is_served(1).await;
    cluster.no_gateway_has_exited();
}

/// Sent once, to a gateway that forwards it, and held for longer than the leader's attempts to renew its lease.
async fn a_command_waits_for_quorum(cluster: &mut Cluster) {
    let leader = cluster.leader();
    let others = [1, 2].map(|step| (leader + step) % NODES.len());
    cluster.is_served(others[0]).await;
    let failed_renewals =
        async || std::fs::read_to_string(log(NODES[leader])).unwrap().matches("cannot renew").count();
    let (terms, earlier) = (cluster.terms(), failed_renewals().await);
    others.iter().for_each(|index| cluster.machines[*index].registry = None);
    let url = format!("https://{}:{}/v1/operator/key", ip(NODES[others[0]]), cluster.port);
    let request =
        cluster.client.post(url).bearer_auth(KEY).send_json(&json!({ "name": "held", "role": "read" }));
    let held = actix_web::rt::spawn(request);
    until("failed renewals", failed_renewals, |count| *count >= earlier + 2).await;
    let answer = cluster.command(leader, KEY, json!({ "action": "start", "service": "registry" })).await;
    assert!(answer.status == 200 && answer.is_degraded, "{answer:?}");
    cluster.start_registry(others[0]);
    assert_eq!(held.await.unwrap().unwrap().status(), 200);
    assert_eq!(cluster.terms(), terms);
}

/// RQLite's own errors and row counts, on which the receipts of writes rely.
async fn a_repeated_request_is_applied_once(cluster: &Cluster) {
    let post = async |index: usize, path: &str, body: &Value| {
        let request = cluster.client.post(format!("https://{}:{}{path}", ip(NODES[index]), cluster.port));
        let request =
            request.force_close().bearer_auth(KEY).insert_header(("Idempotency-Key", "0123456789abcdef"));
        read(request.send_json(body).await.unwrap()).await
    };
    for (path, body, expected) in [
        ("/v1/operator/key", json!({ "name": "once", "role": "read" }), 200),
        ("/v1/operator/key/withdraw", json!({ "name": "once" }), 200),
        ("/v1/operator/key/withdraw", json!({ "name": "never" }), 404),
    ] {
        let first = post(0, path, &body).await;
        assert_eq!(first.0, expected, "{first:?}");
        assert_eq!(post(1, path, &body).await, first);
    }
}

/// Sent once to each survivor, so one of them holds it for itself and one for the other.
async fn a_command_waits_for_the_next_leader(cluster: &mut Cluster) {
    cluster.start_registry(0);
    let leader = cluster.leader();
    cluster.machines[leader].gateway = None;
    let create = async |step: usize| {
        let url =
            format!("https://{}:{}/v1/operator/key", ip(NODES[(leader + step) % NODES.len()]), cluster.port);
        let key = json!({ "name": format!("relayed{step}"), "role": "read" });
        let (status, body) =
            read(cluster.client.post(url).bearer_auth(KEY).send_json(&key).await.unwrap()).await;
        assert!(status == 200 && body["key"].is_string(), "{status} {body}");
    };
    tokio::join!(create(1), create(2));
    cluster.start_gateway(leader);
    cluster.is_served(leader).await;
    let log = cluster.ask(leader, KEY, "/v1/audit", None).await.unwrap().body;
    let entries =
        log["entries"].as_array().unwrap().iter().filter(|it| it["what"].to_string().contains("relayed"));
    let callers = entries.map(|it| it["from"].as_str().unwrap().split(' ').next().unwrap());
    assert_eq!(Vec::from_iter(callers), ["127.0.0.1"; 2]);
}
