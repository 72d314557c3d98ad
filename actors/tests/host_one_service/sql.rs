//! A client of one rqlite node that sends each request once, for tests that count what was acknowledged.

use std::time::Duration;

use orama_policy::JoinAs;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::rqlite::{client, get_json, is_ready};

/// The timeout for a request. It allows for the slowest one here, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

pub const TABLE: &str = "CREATE TABLE kept (content BLOB)";
pub const ROWS: &str = "SELECT count(*) FROM kept";

pub fn insert(rows: u32, bytes: u32) -> String {
    format!(
        "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) \
         INSERT INTO kept SELECT zeroblob({bytes}) FROM n"
    )
}

#[derive(Clone, Copy)]
pub struct Node<'a>(pub &'a Cluster, pub u8);

impl Node<'_> {
    /// Starts the node and waits until it is ready. Node 1 is the only voter.
    pub async fn start(self, environment: &[(&str, &str)]) {
        let Self(cluster, node) = self;
        cluster.start(node, (node != 1).then_some(JoinAs::Replica), environment);
        let ready = async || {
            assert!(!cluster.has_exited(node), "rqlited does not start");
            is_ready(cluster, node).await
        };
        cluster.wait("a database that is ready", ready).await;
    }

    /// Returns the response body, or `None` if the node does not respond with a success status.
    pub async fn post(self, path: &str, body: Vec<u8>) -> Option<String> {
        let request = client().post(format!("http://{}:4001{path}", self.0.ip(self.1))).timeout(PATIENCE);
        let mut answer = request.content_type("application/json").send_body(body).await.ok()?;
        let text = String::from_utf8(answer.body().await.ok()?.to_vec()).unwrap();
        answer.status().is_success().then_some(text)
    }

    pub async fn send(self, path: &str, statement: &str) -> Option<String> {
        self.post(path, json!([statement]).to_string().into()).await
    }

    pub async fn execute(self, statement: &str) {
        let answer = self.send("/db/execute", statement).await.expect(statement);
        assert!(!answer.contains("error"), "{statement}: {answer}");
    }

    pub async fn snapshot(self) -> Option<()> {
        self.post("/snapshot?trailing_logs=1", Vec::new()).await.map(drop)
    }

    /// Returns a single value from this node's own copy. On the leader, the read first waits for its whole
    /// log to be applied.
    pub async fn value(self, query: &str) -> Value {
        let path = if self.1 == 1 { "/db/query?level=strong" } else { "/db/query?level=none" };
        let answer: Value = serde_json::from_str(&self.send(path, query).await.expect(query)).unwrap();
        let value = &answer["results"][0]["values"][0][0];
        assert!(!value.is_null(), "{query}: {answer}");
        value.clone()
    }

    async fn applied_index(self) -> Option<u64> {
        get_json(self.0.ip(self.1), "/status").await?["store"]["fsm_index"].as_u64()
    }

    /// Waits until the node has applied as much as the leader. Returns false if it exits first.
    pub async fn catches_up(self) -> bool {
        let Self(cluster, node) = self;
        let leader = Node(cluster, 1).applied_index().await.unwrap();
        let outcome = async || match cluster.has_exited(node) {
            true => Some(false),
            false => (self.applied_index().await? >= leader).then_some(true),
        };
        cluster.wait("a replica that catches up or exits", outcome).await
    }
}

pub async fn backup(leader: Node<'_>) -> Vec<u8> {
    let request = client().get(format!("http://{}:4001/db/backup", leader.0.ip(1))).timeout(PATIENCE);
    let mut answer = request.send().await.unwrap();
    assert!(answer.status().is_success());
    answer.body().limit(usize::MAX).await.unwrap().to_vec()
}
