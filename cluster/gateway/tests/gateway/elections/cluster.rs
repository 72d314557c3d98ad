//! A self-hosted gateway with an owner and two nodes, and a client that follows the API's rules for repeating a request.

use std::time::{Duration, Instant};

use actix_web::http::Method;
use orama_backup::frames::Frame;
use orama_gateway::Config;
use orama_policy::Common;
use orama_protocol::finalize::{Finalization, NodeRelease};
use orama_protocol::retry::{KEY_HEADER, UNAVAILABLE_CODE, is_repeatable};
use orama_protocol::statement::{
    AGENT_STATEMENT_PATH, AGENT_STATEMENTS_PATH, Body, NodeStatements, OwnerStatement,
};
use orama_protocol::{GUARDIAN_PORT, Redacted};
use orama_wallet::SecretKey;
use orama_wallet::statement::{Admission, WireguardKey};
use serde_json::{Value, json};

use super::store::Store;
use crate::harness::agent::FakeAgent;
use crate::harness::member::Member;
use crate::harness::node::AGENT_TOKEN;
use crate::harness::{Gateway, Setting, held, public_key, trusting};

const SECRET: &str = "cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd";
pub const KEY: &str = "abababababababababababababababababababababababababababababababab";
/// The numbers of their addresses and keys. The first has a guardian, and its key is the cluster's id.
pub const FIRST: u8 = 2;
pub const TARGET: u8 = 4;
const PATIENCE: Duration = orama_testing::wait::LIMIT;

pub struct Cluster<'a> {
    pub gateway: &'a mut Gateway,
    pub store: Store,
    pub target: Member,
    first: Member,
    pub guardian: FakeAgent,
    /// The first request to one of these begins the operation.
    paths: &'a [&'a str],
    requests: usize,
    _data: tempfile::TempDir,
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: Value,
    has_retry_after: bool,
}

impl Response {
    pub fn asks_for_retry(&self) -> bool {
        self.status == 503 && self.has_retry_after && self.body["code"] == UNAVAILABLE_CODE
    }
}

pub fn owner() -> SecretKey {
    SecretKey::from_bytes(&[7; 32]).unwrap()
}

pub fn sign(text: impl ToString) -> String {
    owner().sign(&text.to_string()).to_string()
}

pub fn signed(statement: OwnerStatement) -> OwnerStatement {
    OwnerStatement { signatures: vec![sign(statement.text())], ..statement }
}

pub fn decision<B: Body>(body: &B) -> OwnerStatement {
    signed(orama_config::statement::draft(&public_key(FIRST), 1, body).unwrap())
}

pub fn certificate() -> String {
    Common::new(SECRET, vec![]).tls_certificate("gateway")
}

/// What all runs of a case share.
pub fn site() -> Gateway {
    let mut gateway = Gateway::configure(Setting { guardians: 0, ..Setting::default() });
    let key = Common::new(SECRET, vec![]).tls_key("gateway");
    for (name, text) in [("crt", &*certificate()), ("key", &key), ("first", KEY)] {
        std::fs::write(gateway.folder.path().join(name), text).unwrap();
    }
    (gateway.host, gateway.admin_key) = ("gateway.orama.internal", KEY.into());
    gateway.client = trusting(&gateway.folder.path().join("crt"));
    gateway
}

impl<'a> Cluster<'a> {
    pub async fn start(gateway: &'a mut Gateway, paths: &'a [&'a str]) -> Self {
        let (store, data) = (Store::start(gateway.overlay(1)), tempfile::tempdir().unwrap());
        let (root, folder) = (gateway.folder.path().display(), data.path().display());
        let text = format!(
            "[public]\nlisten = '127.0.0.1:0'\ncertificate = '{root}/crt'\nkey = '{root}/key'\nfirst_key_file = '{root}/first'\n\
             [store]\npath = '{folder}/data/gateway.db'\nrqlite = ['http://{}']\n\
             [overlay]\nnetwork = '{}/24'\naddress = '{}'\n[mesh]\ncontrol = '{root}/mesh.sock'\n",
            store.address,
            gateway.overlay(0),
            gateway.overlay(FIRST),
        );
        gateway.config = Config::parse("test.toml", &text).unwrap();
        gateway.mesh.forget();
        let (first, target) = (agent(gateway, FIRST).await, agent(gateway, TARGET).await);
        let guardian = FakeAgent::start(gateway.overlay(FIRST), GUARDIAN_PORT).await;
        let mut no_hold = held::says(gateway, true);
        no_hold["holds"] = json!([]);
        guardian.answers(200, no_hold.to_string());
        let mut cluster = Self { gateway, store, target, first, guardian, paths, requests: 0, _data: data };
        cluster.fill_registry();
        cluster.elect().await;
        cluster
    }

    fn fill_registry(&self) {
        let (registry, secret) = (self.gateway.registry(), Redacted::new(SECRET.into()));
        registry.offer_cluster_secret(&secret).unwrap();
        registry.identify_cluster(&secret, None).unwrap();
        let ids = [FIRST, TARGET].map(|number| self.gateway.add_node(number, AGENT_TOKEN));
        let (first, wallet) = (&registry.nodes().unwrap()[0], owner().public_key().to_string());
        registry.adopt(first, &wallet, self.gateway.overlay(254), None, 1).unwrap();
        let admissions = [FIRST, TARGET].map(|number| (public_key(number), sign(self.admission(number))));
        registry.take_admissions(&ids[0], Some(&public_key(FIRST)), &admissions.into()).unwrap();
        registry.mark_guardian(&ids[0]).unwrap();
        registry.remember_owner(&public_key(TARGET), &"a".repeat(64)).unwrap();
        registry.note_finalized().unwrap();
        let version = Some("1.0.0".into());
        registry.set_finalization(&Finalization { version, finalized: true, waiting: None }).unwrap();
        registry.pause_rollout().unwrap();
        self.store.rows("UPDATE peers_revision SET revision = 1");
    }

    pub fn id(&self, number: u8) -> String {
        format!("node-{}", self.gateway.overlay(number))
    }

    pub fn admission(&self, number: u8) -> Admission {
        let [wireguard, cluster] = [number, FIRST].map(|byte| WireguardKey::from_bytes([byte; 32]));
        Admission { node: self.id(number).parse().unwrap(), wireguard, cluster }
    }

    /// Starts a gateway with empty memory, and waits until it leads.
    async fn elect(&mut self) {
        let running = orama_gateway::start(self.gateway.config.clone(), None).await.unwrap();
        (self.gateway.public, self.gateway.running) = (running.public, Some(running));
        let began = Instant::now();
        while !self.is_led().await {
            assert!(began.elapsed() < PATIENCE, "the gateway does not lead");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn is_led(&self) -> bool {
        let request =
            self.gateway.client.get(self.gateway.url("/v1/node/invite")).insert_header(("Prefer", "wait=0"));
        request.force_close().bearer_auth(KEY).send().await.is_ok_and(|response| response.status() == 200)
    }

    /// Whether the lease was taken from the gateway. If so, its successor leads now.
    pub async fn changes_leader(&mut self) -> bool {
        let has_changed = std::mem::take(&mut self.store.state().has_new_leader);
        if has_changed {
            self.gateway.stop().await;
            self.store.rows("DELETE FROM gateway_turn");
            self.elect().await;
        }
        has_changed
    }

    /// One attempt. None: the connection failed. The body of a stream is its last frame.
    pub async fn send(&self, method: &str, path: &str, key: &str, body: &Value) -> Option<Response> {
        if method != "GET" && self.paths.contains(&path.split('?').next()?) {
            self.store.state().writes.get_or_insert_default();
        }
        let request = self.gateway.client.request(method.parse::<Method>().unwrap(), self.gateway.url(path));
        let request = request.force_close().bearer_auth(key).timeout(Duration::from_secs(120));
        let request = request.insert_header((KEY_HEADER, format!("{:016}", self.requests)));
        let mut response =
            if body.is_null() { request.send() } else { request.send_json(body) }.await.ok()?;
        let bytes = response.body().await.ok()?;
        let body = serde_json::from_slice(&bytes).unwrap_or_else(|_| {
            let mut rest = &bytes[..];
            match std::iter::from_fn(|| Frame::read(&mut rest).ok()).last() {
                Some(Frame::Done(_)) => json!("done"),
                other => json!(format!("{other:?}")),
            }
        });
        let has_retry_after = response.headers().contains_key("retry-after");
        Some(Response { status: response.status().as_u16(), body, has_retry_after })
    }

    /// Sent once, unless the leader changes. Then even a success counts as lost, if the request may be repeated.
    pub async fn call(&mut self, path: &str, key: &str, body: &Value) -> Response {
        self.requests += 1;
        let first = self.send("POST", path, key, body).await.unwrap();
        if !self.changes_leader().await || !(is_repeatable(path) || first.asks_for_retry()) {
            return first;
        }
        let second = self.send("POST", path, key, body).await.unwrap();
        assert!(
            first.asks_for_retry() || first.status == second.status,
            "{path}: {first:?}, then {second:?}"
        );
        second
    }

    pub async fn post(&mut self, path: &str, body: Value) -> Value {
        let response = self.call(path, KEY, &body).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.body
    }

    /// Also proves that the credential works.
    pub async fn get(&self, path: &str, key: &str) -> Value {
        let response = self.send("GET", path, key, &Value::Null).await.unwrap();
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.body
    }

    /// For what the gateway does after it has answered. `missing` says what has not happened yet.
    pub async fn wait(&mut self, missing: impl Fn(&Self) -> Option<String>) {
        let began = Instant::now();
        while let Some(what) = missing(self) {
            assert!(began.elapsed() < PATIENCE, "{what}");
            self.changes_leader().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn wait_for_row(&mut self, sql: &str) {
        self.wait(|cluster| cluster.store.rows(sql).is_empty().then(|| format!("no row of {sql}"))).await;
    }

    pub async fn stop(self) {
        self.gateway.stop().await;
        tokio::join!(self.first.stop(), self.target.stop(), self.guardian.stop());
    }
}

async fn agent(gateway: &Gateway, number: u8) -> Member {
    let agent = Member::start(gateway.overlay(number), gateway.config.agent.port).await;
    let release =
        NodeRelease { version: "1.0.0".into(), finalized: true, healthy: true, ..NodeRelease::default() };
    let statements = NodeStatements { release: Some(release), ..NodeStatements::default() };
    agent.serves(AGENT_STATEMENTS_PATH, json!(statements).to_string());
    agent.serves(AGENT_STATEMENT_PATH, "{}".into());
    let service = json!({ "state": "running", "healthy": true, "pid": 1, "restarts": 0, "uptime_seconds": 1,
        "reason": "", "seccomp": "enforce" });
    agent.reports(json!({ "services": { "gateway": service, "rqlite": service } }));
    agent
}
