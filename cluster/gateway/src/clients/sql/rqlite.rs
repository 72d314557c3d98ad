//! The store of several gateways: RQLite, by its HTTP API as of 8.36. Each call is one transaction. A read goes through the
//! cluster's log, or to the leader within [`LEASE`] of something that did, so none is stale. RQLite's own "linearizable" always takes the
//! log, which costs every node a write to its disk: it compares a term with an index.
//! A write is sent again only when it was surely not carried out; `registry::Retrying` handles the rest.

use std::collections::{BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_mesh::connector::{MeshConnector, NotConnected};
use orama_protocol::Redacted;
use orama_runtime::lock;
use serde::Deserialize;
use serde_json::Value as Json;
use ureq::Agent;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;
use zeroize::Zeroizing;

use super::{Row, Sql, SqlError, Statement, Value};

/// Longest time for a call. The nodes elect another leader in 3 s to 5 s.
const PATIENCE: Duration = Duration::from_secs(10);
/// After a leader has brought something through the log, no other can be elected for this long: nodes wait at least 1 s for a silent one.
const LEASE: Duration = Duration::from_millis(900);
/// Opening a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// After nobody could take a call.
const PAUSE: Duration = Duration::from_millis(100);
/// Largest answer, bytes: what 250 nodes tell of their keys is about 6 MiB.
const ANSWER_LIMIT_BYTES: u64 = 32 * 1024 * 1024;
/// Longest reason that is passed on, characters.
const REASON_LIMIT_CHARS: usize = 300;
/// Without blob_array a blob among numbers would look like text.
const QUERY: &str = "/db/query?blob_array&level=";
/// How errors end that say that nothing was carried out, whether our node says so or the one that it asked.
const NOT_DONE: [&str; 7] = [
    "leader not found",
    "not leader",
    "store not open",
    "store not ready",
    "leadership transfer in progress",
    "timed out enqueuing operation",
    "connection refused",
];

pub struct Rqlite {
    /// Opens a connection for each write: if a kept one fails, nobody knows whether the request arrived.
    writer: Agent,
    /// Keeps its connections, as a read can be repeated.
    reader: Agent,
    /// The header that says who asks, where that matters.
    credential: Option<Redacted>,
    nodes: Mutex<Nodes>,
    /// Who brought something through the log last, when that was sent, and how long it took.
    confirmed: Mutex<Option<(SocketAddrV4, Instant, Duration)>>,
}

/// For URLs with an address and a port. The default resolver would start a thread for each query.
#[derive(Debug)]
struct Numeric;

impl Resolver for Numeric {
    fn resolve(&self, uri: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let mut found = self.empty();
        found.push(uri.authority().and_then(|it| it.as_str().parse().ok()).ok_or(ureq::Error::HostNotFound)?);
        Ok(found)
    }
}

/// Whom to ask.
#[derive(Clone, Debug)]
struct Nodes {
    /// Who answered last: the leader, most likely, configured or not.
    last: Option<SocketAddrV4>,
    /// Those that failed us last are at the end.
    configured: Vec<SocketAddrV4>,
    /// Asked once the configured ones have failed for longer than most elections take: dead ones would slow those down.
    spare: Vec<SocketAddrV4>,
}

/// Why a node gave no result.
#[derive(Debug, PartialEq)]
enum Trouble {
    /// Nothing was carried out: this one leads.
    Follows(SocketAddrV4),
    /// Nothing was carried out.
    NotDone(String),
    /// It may have been carried out.
    Unclear(String),
}

#[derive(Deserialize)]
struct Answer {
    #[serde(default)]
    results: Vec<Part>,
    error: Option<String>,
}

/// The result of one statement. RQLite leaves out what is 0 or empty.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Part {
    rows_affected: usize,
    columns: Vec<String>,
    values: Vec<Vec<Json>>,
    error: Option<String>,
}

impl Rqlite {
    /// As user `gateway` with this password.
    #[must_use]
    pub(crate) fn with_password(mut self, password: &Redacted) -> Self {
        let pair = Zeroizing::new(format!("gateway:{}", password.expose()));
        self.credential = Some(Redacted::new(format!("Basic {}", STANDARD.encode(pair.as_bytes()))));
        self
    }

    /// `own` is this host's mesh address.
    pub fn new(configured: Vec<SocketAddrV4>, own: Ipv4Addr) -> Self {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .timeout_connect(Some(CONNECT_LIMIT))
            .build();
        let writer = Agent::with_parts(config.clone(), MeshConnector { own }, Numeric);
        let reader = Agent::with_parts(config, MeshConnector { own }.reusing(CONNECT_LIMIT), Numeric);
        let nodes = Mutex::new(Nodes { last: None, configured, spare: vec![] });
        Self { writer, reader, credential: None, nodes, confirmed: Mutex::default() }
    }

    /// Through the log.
    fn call(&self, path: &str, statements: &[Statement], writes: bool) -> Result<Vec<Part>, SqlError> {
        let body = encode(statements);
        let parts = seek(&self.nodes, PATIENCE, writes, |address, redirect, limit| {
            let (sent, only_leader) = (orama_runtime::now(), if redirect { "&redirect" } else { "" });
            let parts = self.ask(&format!("http://{address}{path}&noparse{only_leader}"), &body, limit);
            *lock(&self.confirmed) =
                (redirect && parts.is_ok()).then_some((address, sent, orama_runtime::elapsed(sent)));
            parts
        })?;
        match parts.iter().find_map(|part| part.error.as_deref()) {
            Some(why) => Err(refused(why)),
            None if parts.len() == statements.len() => Ok(parts),
            None => Err(SqlError::Failed("RQLite's answer does not match the statements".into())),
        }
    }

    /// Past the log. None, whatever went wrong: the way through the log tells.
    fn read_at(&self, address: SocketAddrV4, level: &str, statements: &[Statement]) -> Option<Vec<Part>> {
        let url = format!("http://{address}{QUERY}{level}&noparse&redirect");
        let parts = self.ask(&url, &encode(statements), CONNECT_LIMIT);
        parts
            .ok()
            .filter(|parts| parts.len() == statements.len() && parts.iter().all(|part| part.error.is_none()))
    }

    fn ask(&self, url: &str, body: &[u8], limit: Duration) -> Result<Vec<Part>, Trouble> {
        let agent = if url.contains(QUERY) { &self.reader } else { &self.writer };
        let mut request = agent.post(url).config().timeout_global(Some(limit)).build();
        if let Some(credential) = &self.credential {
            request = request.header("authorization", credential.expose());
        }
        let mut response = request.content_type("application/json").send(body).map_err(lost)?;
        let answer =
            response.body_mut().with_config().limit(ANSWER_LIMIT_BYTES).read_to_vec().map_err(lost)?;
        let location = response.headers().get("location").and_then(|value| value.to_str().ok());
        judge(response.status().as_u16(), location, &answer)
    }
}

impl Sql for Rqlite {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        if statements.is_empty() {
            return Ok(vec![]);
        }
        let parts = self.call("/db/execute?transaction", statements, true)?;
        Ok(parts.into_iter().map(|part| part.rows_affected).collect())
    }

    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        Ok(self.query_all(std::slice::from_ref(statement))?.pop().unwrap_or_default())
    }

    fn query_all(&self, statements: &[Statement]) -> Result<Vec<Vec<Row>>, SqlError> {
        if statements.is_empty() {
            return Ok(vec![]);
        }
        let confirmed = *lock(&self.confirmed);
        // A read at the leader takes about half as long as one through the log, and must end within the lease.
        if let Some((leader, sent, took)) = confirmed
            && orama_runtime::elapsed(sent) + took / 2 < LEASE
            && let Some(parts) = self.read_at(leader, "weak", statements)
            && orama_runtime::elapsed(sent) < LEASE
        {
            return parts.into_iter().map(rows).collect();
        }
        self.call(&format!("{QUERY}strong"), statements, false)?.into_iter().map(rows).collect()
    }

    fn query_stale(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        let nearest = lock(&self.nodes).configured.first().copied();
        let part = nearest.and_then(|address| {
            self.read_at(address, "none&freshness=5s", std::slice::from_ref(statement))?.pop()
        });
        part.map_or_else(|| self.query(statement), rows)
    }

    fn distrust_host(&self, host: Ipv4Addr) {
        lock(&self.nodes).last.take_if(|last| *last.ip() == host);
    }

    fn set_spare_hosts(&self, hosts: &[Ipv4Addr]) {
        let mut nodes = lock(&self.nodes);
        let port = nodes.configured.first().map(SocketAddrV4::port);
        nodes.spare = hosts.iter().filter_map(|host| Some(SocketAddrV4::new(*host, port?))).collect();
    }
}

impl Nodes {
    fn failed(&mut self, address: SocketAddrV4) {
        self.last = self.last.filter(|last| *last != address);
        self.configured.sort_by_key(|other| *other == address);
        self.spare.sort_by_key(|other| *other == address);
    }
}

/// Asks one node after another until one gives a result. `ask` gets the address, whether the node shall name the leader instead
/// of passing the request on to it, and the time that it has.
fn seek(
    nodes: &Mutex<Nodes>,
    patience: Duration,
    writes: bool,
    ask: impl Fn(SocketAddrV4, bool, Duration) -> Result<Vec<Part>, Trouble>,
) -> Result<Vec<Part>, SqlError> {
    let (began, mut reason) = (orama_runtime::now(), String::new());
    loop {
        let known = lock(nodes).clone();
        let mut next: VecDeque<_> = known.last.into_iter().chain(known.configured).collect();
        if orama_runtime::elapsed(began) > patience / 2 {
            next.extend(known.spare);
        }
        let mut asked = BTreeSet::new();
        while let Some(address) = next.pop_front() {
            if !asked.insert(address) {
                continue;
            }
            let left = patience.saturating_sub(orama_runtime::elapsed(began));
            // One that is hopeless would only make a write unclear.
            if left < patience / 10 {
                let seconds = patience.as_secs();
                let why = format!("no RQLite node accepted a request within {seconds} s: {reason}");
                return Err(SqlError::Unavailable { why, may_be_written: false });
            }
            // What the leader itself says is certain. When it is not found for long, it may be one that only the others reach.
            let why = match ask(address, left > patience / 2, left.min(patience / 2)) {
                Ok(parts) => {
                    lock(nodes).last = Some(address);
                    return Ok(parts);
                }
                Err(Trouble::Follows(leader)) => {
                    next.push_front(leader);
                    reason = format!("{address} names {leader} as the leader");
                    continue;
                }
                Err(Trouble::Unclear(why)) if writes => {
                    lock(nodes).failed(address);
                    let why = format!(
                        "RQLite at {address} did not confirm a write, which may have happened: {why}"
                    );
                    return Err(SqlError::Unavailable { why, may_be_written: true });
                }
                Err(Trouble::Unclear(why) | Trouble::NotDone(why)) => why,
            };
            lock(nodes).failed(address);
            reason = format!("{address}: {why}");
        }
        std::thread::sleep(PAUSE);
    }
}

fn encode(statements: &[Statement]) -> Vec<u8> {
    let with_values = |statement: &Statement| -> Vec<Json> {
        std::iter::once(statement.sql.into()).chain(statement.values.iter().map(parameter)).collect()
    };
    Json::from_iter(statements.iter().map(with_values)).to_string().into_bytes()
}

fn parameter(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Integer(number) => (*number).into(),
        // RQLite would store the bytes that it stands for. Only a node that means harm calls anything x'00'.
        Value::Text(text) if is_blob_literal(text) => format!("{text}.").into(),
        Value::Text(text) => text.as_str().into(),
    }
}

fn is_blob_literal(text: &str) -> bool {
    let quoted = text.trim().strip_prefix(['x', 'X']).and_then(|text| text.strip_prefix('\''));
    let digits = quoted.and_then(|text| text.strip_suffix('\''));
    digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn lost(error: ureq::Error) -> Trouble {
    let why = orama_failure::chain(&error);
    match error {
        ureq::Error::Io(error) if error.get_ref().is_some_and(|inner| inner.is::<NotConnected>()) => {
            Trouble::NotDone(why)
        }
        _ => Trouble::Unclear(why),
    }
}

/// What a node's answer means. `location` comes with a redirect.
fn judge(status: u16, location: Option<&str>, body: &[u8]) -> Result<Vec<Part>, Trouble> {
    let why = match status {
        200 => match serde_json::from_slice(body) {
            Ok(Answer { results, error: None }) => return Ok(results),
            Ok(Answer { error: Some(error), .. }) => error,
            Err(error) => format!("the answer is not understood: {error}"),
        },
        301 => {
            let leader =
                location.and_then(|url| url.strip_prefix("http://")?.split('/').next()?.parse().ok());
            return Err(leader.map_or_else(
                || Trouble::NotDone("the leader's address is not http://IPv4:port".into()),
                Trouble::Follows,
            ));
        }
        _ => format!("status {status}: {}", String::from_utf8_lossy(body).trim()),
    };
    // 4xx: it did not even run the statements.
    let not_done = (400..500).contains(&status) || NOT_DONE.iter().any(|end| why.ends_with(end));
    let why = why.chars().take(REASON_LIMIT_CHARS).collect();
    Err(if not_done { Trouble::NotDone(why) } else { Trouble::Unclear(why) })
}

/// What SQLite said of a statement. Nothing of the call was kept.
fn refused(why: &str) -> SqlError {
    let kind = why.split(':').next().unwrap_or_default();
    if kind.ends_with("constraint failed") {
        SqlError::Constraint(why.to_owned())
    } else {
        SqlError::Failed(why.to_owned())
    }
}

fn rows(part: Part) -> Result<Vec<Row>, SqlError> {
    let columns = part.columns.len();
    let cell = |cell: Json| match (cell.as_i64(), cell) {
        (Some(number), _) => Ok(Value::Integer(number)),
        (None, Json::Null) => Ok(Value::Null),
        (None, Json::String(text)) => Ok(Value::Text(text)),
        _ => Err(SqlError::Failed("a cell is neither text nor integer".into())),
    };
    let row = |row: Vec<Json>| match row.len() == columns {
        true => row.into_iter().map(cell).collect(),
        false => Err(SqlError::Failed("a row has more or fewer cells than columns".into())),
    };
    part.values.into_iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::net::TcpListener;

    use super::*;

    fn node(last: u8) -> SocketAddrV4 {
        SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, last), 4001)
    }

    fn nodes(last: Option<u8>) -> Mutex<Nodes> {
        Mutex::new(Nodes { last: last.map(node), configured: vec![node(2), node(3), node(4)], spare: vec![] })
    }

    /// As 8.36.0 answers.
    #[test]
    fn what_surely_was_not_carried_out_is_told_from_what_may_have_been() {
        let judge = |status, body: &str| judge(status, None, body.as_bytes()).unwrap_err();
        for (status, body) in [
            (503, "leader not found\n"),
            (500, "leader not found\n"),
            (400, "invalid JSON body\n"),
            (401, ""),
            (200, r#"{"results":[],"error":"store not ready"}"#),
            (200, r#"{"results":[],"error":"leadership transfer in progress"}"#),
            (
                200,
                r#"{"results":[],"error":"node failed to process Execute on remote node at a:4002: not leader"}"#,
            ),
        ] {
            assert!(matches!(judge(status, body), Trouble::NotDone(_)), "{status} {body}");
        }
        for (status, body) in [
            (200, r#"{"results":[],"error":"leadership lost while committing log"}"#),
            (200, r#"{"results":[],"error":"node failed to process Execute on remote node at a:4002: EOF"}"#),
            (200, r#"{"results":[{"rows_affected":1}"#),
            (200, r#"{"results":[{"rows_affected":-1}]}"#),
            (500, "json: error calling MarshalJSON\n"),
        ] {
            assert!(matches!(judge(status, body), Trouble::Unclear(_)), "{status} {body}");
        }
    }

    #[test]
    fn a_redirect_names_the_leader() {
        let leader = |url| super::judge(301, Some(url), b"").unwrap_err();
        assert_eq!(leader("http://10.0.0.3:4001/db/execute?transaction"), Trouble::Follows(node(3)));
        for url in ["https://10.0.0.3:4001/", "http://localhost:4001/", "/status"] {
            assert!(matches!(leader(url), Trouble::NotDone(_)), "{url}");
        }
    }

    #[test]
    fn answers_become_rows_or_errors() {
        let parts = |body: &str| judge(200, None, body.as_bytes()).unwrap();
        let done = parts(r#"{"results":[{"last_insert_id":7,"rows_affected":2},{"last_insert_id":7},{}]}"#);
        assert_eq!(done.iter().map(|part| part.rows_affected).collect::<Vec<_>>(), [2, 0, 0]);
        let read = |body: &str| rows(parts(body).remove(0));
        let all = r#"{"results":[{"columns":["a","b","c"],"types":["text","integer","text"],
                      "values":[["<\u00e9>",-9007199254740993,null]]}]}"#;
        let row = vec![Value::from("<é>"), Value::Integer(-9_007_199_254_740_993), Value::Null];
        assert_eq!(read(all).unwrap(), [row]);
        assert!(read(r#"{"results":[{"columns":["a"],"types":["text"]}]}"#).unwrap().is_empty());
        for cell in ["1.5", "1e30", "true", "[1,2]", "{}", "1,2"] {
            assert!(
                read(&format!(r#"{{"results":[{{"columns":["a"],"values":[[{cell}]]}}]}}"#)).is_err(),
                "{cell}"
            );
        }
        for why in ["UNIQUE constraint failed: settings.name", "CHECK constraint failed: row = 1"] {
            assert!(matches!(refused(why), SqlError::Constraint(text) if text == why));
        }
        assert!(matches!(refused("no such table: constraint failed"), SqlError::Failed(_)));
    }

    #[test]
    fn values_keep_their_kind() {
        let values = ["a'b\"", "x'0aF'", " X'' ", "x'0g'", "x'"].map(Value::from);
        let values = values.into_iter().chain([Value::Integer(i64::MIN), Value::Null]).collect();
        let body = encode(&[Statement { sql: "S ?", values }, Statement { sql: "T", values: vec![] }]);
        let expected = r#"[["S ?","a'b\"","x'0aF'."," X'' .","x'0g'","x'",-9223372036854775808,null],["T"]]"#;
        assert_eq!(String::from_utf8(body).unwrap(), expected);
    }

    #[test]
    fn who_answered_last_is_asked_first_then_the_others_until_one_leads() {
        let (nodes, asked) = (nodes(Some(3)), RefCell::new(vec![]));
        let seek = |writes| {
            seek(&nodes, PATIENCE, writes, |address, redirect, _| {
                assert!(redirect, "the leader itself is asked at first");
                asked.borrow_mut().push(address.ip().octets()[3]);
                match (address, asked.borrow().len()) {
                    (address, _) if address == node(3) => Err(Trouble::NotDone("cannot connect".into())),
                    // The election is over in the second round, and one leads that nobody configured.
                    (address, count) if address == node(2) && count > 3 => Err(Trouble::Follows(node(9))),
                    (address, _) if address == node(9) => Ok(vec![]),
                    _ => Err(Trouble::Follows(node(3))),
                }
            })
        };
        seek(true).unwrap();
        assert_eq!(asked.take(), [3, 2, 4, 2, 9]);
        seek(true).unwrap();
        assert_eq!(asked.take(), [9]);
    }

    #[test]
    fn a_write_that_may_have_happened_is_not_sent_again_and_a_read_is() {
        let (nodes, asked) = (nodes(Some(2)), RefCell::new(vec![]));
        let seek = |writes| {
            seek(&nodes, PATIENCE, writes, |address, _, _| {
                asked.borrow_mut().push(address);
                if address == node(3) { Ok(vec![]) } else { Err(Trouble::Unclear("timeout".into())) }
            })
        };
        let error = seek(true).unwrap_err().to_string();
        assert!(error.contains("10.0.0.2:4001") && error.contains("may have happened: timeout"), "{error}");
        assert_eq!(asked.take(), [node(2)]);
        seek(true).unwrap();
        assert_eq!(asked.take(), [node(3)], "the one that failed comes last now");
        lock(&nodes).last = Some(node(4));
        seek(false).unwrap();
        assert_eq!(asked.take(), [node(4), node(3)]);
    }

    #[test]
    fn a_leader_that_only_others_reach_is_asked_through_them_and_patience_ends() {
        let patience = Duration::from_millis(1000);
        let through = |address, redirect, _| match (address == node(9), redirect) {
            (true, _) => Err(Trouble::NotDone("no route".into())),
            (false, true) => Err(Trouble::Follows(node(9))),
            (false, false) => Ok(vec![]),
        };
        seek(&nodes(None), patience, true, through).unwrap();
        let nobody = |_, _, _| Err(Trouble::NotDone("leader not found".into()));
        let error = seek(&nodes(None), patience, true, nobody).unwrap_err().to_string();
        assert!(error.contains("no RQLite node accepted a request within 1 s: 10.0.0."), "{error}");
    }

    #[test]
    fn nothing_is_sent_while_the_mesh_is_away() {
        let there = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = there.local_addr().unwrap().port();
        // Documentation addresses: no interface has the first, and the default route leads to the second.
        let rqlite = Rqlite::new(vec![], Ipv4Addr::new(198, 51, 100, 1));
        let ask = |url: &str| rqlite.ask(url, b"[]", Duration::from_millis(300)).unwrap_err();
        let away = ask("http://198.51.100.2:4001/");
        assert!(
            matches!(&away, Trouble::NotDone(why) if why.contains("the mesh address 198.51.100.1")),
            "{away:?}"
        );
        // It takes the connection and does not answer: who knows what it did.
        let silent = ask(&format!("http://127.0.0.1:{port}/"));
        assert!(matches!(silent, Trouble::Unclear(_)), "{silent:?}");
        let closed = ask(&format!("http://127.0.0.1:{}/", orama_testing::net::reserved_port()));
        assert!(matches!(closed, Trouble::NotDone(_)), "{closed:?}");
    }
}
