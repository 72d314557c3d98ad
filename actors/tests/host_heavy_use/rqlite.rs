//! Tests rqlite under load, as the users' database and as the registry.

use std::io::{Cursor, Seek};

use base64::Engine as _;
use serde_json::{Value, json};

use super::http::{Counter, Request};
use super::service::{Service, TEMPORARY, at, secret_of};
use super::{all_at_once, alone, megabytes};

const ROW_BYTES: u64 = 1000;

struct Database {
    port: u16,
    authorization: String,
}

impl Database {
    fn new(service: &str, port: u16) -> Self {
        let credentials =
            base64::engine::general_purpose::STANDARD.encode(format!("gateway:{}", secret_of(service)));
        Self { port, authorization: format!("Authorization: Basic {credentials}") }
    }

    fn get(&self, path: &str) -> Request<'static> {
        Request::get(at(self.port), path).header(&self.authorization)
    }

    /// Runs the statement, and returns its first result or the error that the client got.
    fn run(&self, path: &str, statement: &str) -> Result<Value, String> {
        let body = json!([statement]).to_string();
        let request = Request::post(at(self.port), path, body.len() as u64, Cursor::new(body));
        let (status, text) = request.header(&self.authorization).text();
        if status != 200 {
            return Err(format!("{status} {text}"));
        }
        let mut answer: Value = serde_json::from_str(&text).unwrap();
        match answer.get("error").or(answer["results"][0].get("error")) {
            Some(error) => Err(error.to_string()),
            None => Ok(answer["results"][0].take()),
        }
    }

    fn is_served(&self, path: &str, statement: &str) -> bool {
        self.run(path, statement)
            .inspect_err(|error| assert!(error.contains("overloaded"), "{error}"))
            .is_ok()
    }

    fn execute(&self, statement: &str) {
        self.run("/db/execute", statement).unwrap();
    }

    fn count(&self, table: &str) -> Value {
        self.run("/db/query?level=strong", &format!("SELECT count(*) FROM {table}")).unwrap()["values"][0][0]
            .take()
    }
}

fn exercise(name: &str, port: u16, megabytes: u64) {
    let (mut service, database) = (Service::start(name), Database::new(name, port));
    let rows = megabytes * 1000;
    service.step("fill", || {
        database.execute(
            "CREATE TABLE big (id INTEGER PRIMARY KEY, content TEXT); CREATE TABLE small (content TEXT)",
        );
        for _ in 0..megabytes {
            database.execute(&format!(
                "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 1000) \
                 INSERT INTO big (content) SELECT printf('%0{ROW_BYTES}d', i * 7919 % 1000) FROM n"
            ));
        }
    });
    service.step("index", || database.execute("CREATE INDEX by_content ON big (substr(content, 300))"));
    service.step("compaction", || database.execute("DROP INDEX by_content; VACUUM"));
    service.step("requests that are too large", || {
        let endless = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n) SELECT i FROM n";
        assert!(database.run("/db/query", endless).unwrap_err().contains("LIMIT"));
        assert!(database.run("/db/query", "SELECT zeroblob(900000000)").unwrap_err().contains("too big"));
        assert!(database.run("/db/execute", &" ".repeat(40 << 20)).unwrap_err().starts_with("413"));
    });
    let scan = "SELECT sum(length(content)) FROM (SELECT content FROM big LIMIT 50000)";
    service.step("scans", || all_at_once("scans", |_| database.is_served("/db/query", scan)));
    let page = "SELECT * FROM big LIMIT 2000";
    service.step("large results", || all_at_once("results", |_| database.is_served("/db/request", page)));
    let insert = format!("INSERT INTO small VALUES ('{}')", "x".repeat(megabytes.min(1000) as usize * 500));
    let written =
        service.step("writes", || all_at_once("writes", |_| database.is_served("/db/execute", &insert)));
    service.restart();
    assert_eq!((database.count("big"), database.count("small")), (rows.into(), written.into()));

    service.step("dump", || {
        let mut dump = Counter::default();
        assert_eq!(database.get("/db/backup?fmt=sql").try_send(&mut dump).unwrap(), 200);
        assert!(dump.0 > rows * ROW_BYTES, "{}", dump.0);
    });
    let mut backup = tempfile::tempfile_in(TEMPORARY).unwrap();
    service.step("backup", || assert_eq!(database.get("/db/backup").try_send(&mut backup).unwrap(), 200));
    database.execute("DELETE FROM big WHERE id <= 10");
    service.step("restore", || {
        let length = backup.stream_position().unwrap();
        backup.rewind().unwrap();
        let answer =
            Request::post(at(port), "/db/load", length, &backup).header(&database.authorization).expect();
        assert!(!answer.contains("error"), "{answer}");
    });
    service.restart();
    assert_eq!(database.count("big"), rows);
}

#[test]
fn rqlite_is_indexed_compacted_overloaded_backed_up_and_restored() {
    let _alone = alone();
    exercise("rqlite", 4001, megabytes());
}

/// The data is capped at 100 MB, since a statement on the registry may change at most 128 MiB.
#[test]
fn so_is_the_registry_with_a_tenth_of_the_data() {
    let _alone = alone();
    exercise("registry", 4011, (megabytes() / 10).clamp(2, 100));
}
