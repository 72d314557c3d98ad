//! A cluster on loopback: the gateway program, the CLI, and real services with the arguments and files of their
//! profiles. Only the agents are played.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use orama_gateway::registry::{Node, Role};
use orama_policy::{Common, OtherNode, Policy, Sets, Variables};
use orama_protocol::Redacted;
pub use orama_testing::Process;
use orama_wallet::keystore::Cost;
use orama_wallet::{Keystore, SecretKey};
use serde_json::{Value, json};

use super::harness::member::Member;
use super::harness::node::AGENT_TOKEN;
use super::harness::{Gateway, Setting, public_key};
use super::program;

pub const OWNER: [u8; 32] = [0x11; 32];
pub const ALL: &[&str] = &["rqlite", "ipfs", "ipfs-cluster"];

static RQLITED: LazyLock<PathBuf> = LazyLock::new(|| {
    built(
        "rqlite",
        "github.com/rqlite/rqlite/v8/cmd/rqlited",
        (true, "osusergo,netgo,sqlite_omit_load_extension"),
    )
});
static KUBO: LazyLock<PathBuf> =
    LazyLock::new(|| built("ipfs", "github.com/ipfs/kubo/cmd/ipfs", (false, "osusergo,netgo,nofuse")));
static PINS: LazyLock<PathBuf> = LazyLock::new(|| {
    built(
        "ipfs-cluster",
        "github.com/ipfs-cluster/ipfs-cluster/cmd/ipfs-cluster-service",
        (false, "osusergo,netgo"),
    )
});

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn built(module: &str, package: &str, how: (bool, &str)) -> PathBuf {
    let name = if module == "rqlite" { "rqlited" } else { module };
    program::built(
        &root().join("services").join(module),
        package,
        how,
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(name),
    )
}

#[track_caller]
pub fn until<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    orama_testing::wait::blocking::within(Duration::from_secs(180), what, condition)
}

pub struct Cluster {
    pub services: Vec<(String, Process)>,
    pub process: Option<Process>,
    pub agents: Vec<Member>,
    secret: Redacted,
    pub gateway: Gateway,
    /// The services' data, which a profile cannot have below /tmp.
    pub volumes: tempfile::TempDir,
}

impl Cluster {
    /// Its nodes are numbered from 2; the first is the only voter.
    pub async fn start(nodes: u8, services: &[&str]) -> Self {
        let mut gateway = Gateway::start_with(Setting { guardians: 0, ..Setting::default() }).await;
        gateway.stop().await;
        let secret = gateway.registry().cluster_secret().unwrap();
        // A profile cannot name a folder below /tmp, where the clone may be.
        let volumes = tempfile::tempdir_in("/var/tmp").unwrap();
        let mut cluster = Self { services: vec![], process: None, agents: vec![], secret, gateway, volumes };
        let owner = SecretKey::from_bytes(&OWNER).unwrap();
        for (name, key) in [("owner", &owner), ("stranger", &SecretKey::generate().unwrap())] {
            fs::write(cluster.path(name), Keystore::write(key, b"password", Cost::Cheap).unwrap()).unwrap();
        }
        fs::write(cluster.path("password"), "password").unwrap();
        for node in 2..2 + nodes {
            let (registry, operator) = (cluster.gateway.registry(), cluster.ip(254));
            registry.adopt(&cluster.node(node), &owner.public_key().to_string(), operator, None, 1).unwrap();
            let agent = Member::start(cluster.ip(node), cluster.gateway.config.agent.port).await;
            let statuses =
                services.iter().map(|name| ((*name).to_owned(), cluster.start_service(name, node, nodes)));
            agent.reports(json!({ "services": serde_json::Map::from_iter(statuses) }));
            cluster.agents.push(agent);
        }
        // The agents' servers start at their first poll, and from then on need nothing from this thread.
        tokio::time::sleep(Duration::from_millis(1)).await;
        for node in 2..2 + nodes {
            if services.contains(&"rqlite") {
                until("rqlite", || cluster.http(node, "4001/readyz", &[]));
            }
            if services.contains(&"ipfs-cluster") {
                let metrics = || cluster.http(node, "9094/monitor/metrics/freespace", &[]);
                until("ipfs-cluster", || {
                    (metrics()?.matches("\"valid\":true").count() == usize::from(nodes)).then_some(())
                });
            }
        }
        cluster.serve();
        cluster
    }

    pub fn ip(&self, node: u8) -> Ipv4Addr {
        self.gateway.overlay(node)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.gateway.folder.path().join(name)
    }

    fn node(&self, node: u8) -> Node {
        Node {
            node_id: format!("node-{}", self.ip(node)),
            wg_ip: self.ip(node),
            public_key: public_key(node),
            public_ip: Ipv4Addr::new(192, 0, 2, node),
            wg_port: 51820,
            agent_token: Some(Redacted::new(AGENT_TOKEN.into())),
            confirmed_at: None,
            guardian: false,
            role: Role::Agent,
            phase: String::new(),
            detail: String::new(),
        }
    }

    /// Returns its status, as an agent reports it.
    fn start_service(&mut self, name: &str, node: u8, nodes: u8) -> Value {
        let text = fs::read_to_string(root().join(format!("policies/{name}.toml"))).unwrap();
        let text = text
            .replace("/opt/orama/.orama/data", self.volumes.path().join(node.to_string()).to_str().unwrap());
        let policy = Policy::parse(name, &text, &Sets::builtin()).unwrap();
        let variables =
            Variables { node_id: self.node(node).node_id, wg_ip: self.ip(node).into(), joins: None };
        let others = (2..2 + nodes).filter(|other| *other != node);
        let others =
            others.map(|other| OtherNode { node_id: self.node(other).node_id, wg_ip: self.ip(other).into() });
        for (path, text) in
            policy.expand_files(&variables, &Common::new(self.secret.expose(), others.collect()))
        {
            fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, &*text)).unwrap();
        }
        let mut command = Command::new(match name {
            "rqlite" => &*RQLITED,
            "ipfs" => &*KUBO,
            _ => &*PINS,
        });
        if name == "rqlite" && node > 2 {
            until("the first rqlite", || self.http(2, "4001/readyz", &[]));
            command.args(["-raft-non-voter", "-join", &format!("{}:4002", self.ip(2))]);
        }
        let log =
            format!("{}/backup-{name}-{}-{node}.log", env!("CARGO_TARGET_TMPDIR"), self.ip(node).octets()[2]);
        let log = File::create(log).unwrap();
        command.args(policy.expand_args(&variables)).env_clear().envs(policy.expand_env(&variables));
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        self.services.push((format!("{name} {node}"), Process(command.spawn().unwrap())));
        status(toml::from_str::<Value>(&text).unwrap()["backup"].clone())
    }

    /// Kills the gateway if it runs, and starts it.
    pub fn serve(&mut self) {
        self.process = None;
        let mut command = Command::new(gateway_program());
        command.args(["serve", "--config"]).arg(self.path("gateway.toml")).stderr(Stdio::piped());
        let process = self.process.insert(Process(command.spawn().unwrap()));
        let mut log = BufReader::new(process.0.stderr.take().unwrap()).lines().map_while(Result::ok);
        let line = log.find(|line| line.contains("serving operators")).expect("a gateway that serves");
        self.gateway.public =
            line.split("address=").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
        let mut file = File::options().create(true).append(true).open(self.path("gateway.log")).unwrap();
        std::thread::spawn(move || log.try_for_each(|line| writeln!(file, "{line}")));
    }

    /// Runs the CLI in the cluster's folder, with the owner's wallet.
    pub fn run(&self, line: &str) -> Output {
        let mut command = Command::new(gateway_program().with_file_name("orama"));
        command
            .arg("--json")
            .args(line.split(' '))
            .current_dir(self.path(""))
            .stdin(Stdio::null())
            .env_clear();
        command.env("XDG_CONFIG_HOME", self.path("config")).env("ORAMA_GATEWAY", self.gateway.url(""));
        command.envs([("ORAMA_CA", "data/gateway.crt"), ("ORAMA_API_KEY_FILE", "data/admin.key")]);
        command.envs([("ORAMA_KEYSTORE", "owner"), ("ORAMA_PASSWORD_FILE", "password")]);
        command.output().expect("the orama program: `cargo xtask test` builds it")
    }

    #[track_caller]
    pub fn orama(&self, line: &str) -> Value {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    #[track_caller]
    pub fn fails(&self, line: &str, expected: &str) {
        let output = self.run(line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected), "{line}: {error}");
    }

    pub fn apply(&self, section: &str) {
        fs::write(self.path("settings.toml"), format!("[backup]\n{section}")).unwrap();
        // Played agents take no statements.
        self.fails("config apply settings.toml --yes", "the settings are stored");
    }

    pub fn login(&self) -> String {
        format!("client:{}", *Common::new(self.secret.expose(), vec![]).secret_of("rqlite"))
    }

    fn curl(&self, url: &str, arguments: &[&str]) -> Output {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--max-time", "600"]);
        curl.args(arguments).arg(url).current_dir(self.path("")).output().unwrap()
    }

    /// `call` is `PORT/PATH`. None unless it succeeds.
    pub fn http(&self, node: u8, call: &str, arguments: &[&str]) -> Option<String> {
        let output = self.curl(
            &format!("http://{}:{call}", self.ip(node)),
            &[&["--user", &self.login()], arguments].concat(),
        );
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The body of the gateway's response, whatever its status.
    pub fn api(&self, method: &str, path: &str, body: &str) -> String {
        let key = format!("Authorization: Bearer {}", self.gateway.admin_key);
        let arguments =
            ["--cacert", "data/gateway.crt", "--header", &key, "--request", method, "--data-binary", body];
        String::from_utf8_lossy(&self.curl(&self.gateway.url(path), &arguments).stdout).into_owned()
    }

    /// The first value of the result. On the first node it is current, and on others that of their replica.
    #[track_caller]
    pub fn sql(&self, node: u8, statement: &str) -> Value {
        let level = if node == 2 { "strong" } else { "none" };
        let body = json!([statement]).to_string();
        let answer = self
            .http(node, &format!("4001/db/request?level={level}&noparse"), &["--json", &body])
            .expect(statement);
        assert!(!answer.contains("\"error\""), "{statement}: {answer}");
        serde_json::from_str::<Value>(&answer).unwrap()["results"][0]["values"][0][0].clone()
    }

    pub fn add_rows(&self, rows: u32, bytes: u32) {
        self.sql(2, "CREATE TABLE IF NOT EXISTS kept (content BLOB)");
        let rows =
            format!("WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows})");
        self.sql(2, &format!("INSERT INTO kept {rows} SELECT printf('%.*c', {bytes}, 'x') || i FROM n"));
    }

    pub fn rows(&self, node: u8) -> Value {
        self.sql(node, "SELECT count(*) FROM kept")
    }

    pub fn has_staged_table(&self) -> bool {
        self.sql(2, "SELECT count(*) FROM sqlite_master WHERE name = '_rqlite_load'") == 1
    }

    /// Adds a file to one node's kubo, and returns its CID.
    pub fn add_file(&self, node: u8, content: &str, pin: bool) -> String {
        fs::write(self.path("file"), content).unwrap();
        let added =
            self.http(node, &format!("5001/api/v0/add?cid-version=1&pin={pin}"), &["--form", "file=@file"]);
        serde_json::from_str::<Value>(&added.unwrap()).unwrap()["Hash"].as_str().unwrap().into()
    }

    pub fn post(&self, node: u8, call: &str) -> Option<String> {
        self.http(node, call, &["--request", "POST"])
    }
}

pub fn status(backup: Value) -> Value {
    json!({ "state": "running", "healthy": true, "pid": 1, "restarts": 0, "uptime_seconds": 1, "reason": "",
        "seccomp": "enforce", "backup": backup })
}

fn gateway_program() -> PathBuf {
    orama_testing::measured_program(env!("CARGO_BIN_EXE_orama-gateway"))
}
