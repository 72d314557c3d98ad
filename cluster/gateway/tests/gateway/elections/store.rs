//! RQLite's HTTP API over SQLite in memory, with a fault at a chosen write. `host_registry` has the real RQLite.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use rusqlite::types::Value as Cell;
use rusqlite::{Connection, params_from_iter};
use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The Raft leader is lost before the commit, and the client cannot know that. The repeat meets [`Self::ReplyLost`].
    BeforeCommit,
    /// The write commits, and the connection is closed without a reply.
    ReplyLost,
    /// Another gateway takes the leader lease, so this write and all later ones of the term are refused.
    NewLeader,
    /// The registry has no leader from this write on, until `is_down` is cleared.
    Outage,
}

/// The start of a write's SQL, and how many such writes came before it.
pub type Position = (String, usize);

pub struct State {
    pub database: Connection,
    /// Since the operation began.
    pub writes: Option<Vec<Position>>,
    /// Taken when it strikes.
    pub fault: Option<(Position, Fault)>,
    pub has_new_leader: bool,
    pub is_down: bool,
    /// How many requests have read the digest of the first API key.
    pub key_reads: usize,
}

pub struct Store {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Store {
    pub fn start(address: Ipv4Addr) -> Self {
        let (listener, database) =
            (TcpListener::bind((address, 0)).unwrap(), Connection::open_in_memory().unwrap());
        let state = State {
            database,
            writes: None,
            fault: None,
            has_new_leader: false,
            is_down: false,
            key_reads: 0,
        };
        let store = Self { address: listener.local_addr().unwrap(), state: Arc::new(Mutex::new(state)) };
        let state = Arc::clone(&store.state);
        // It ends at the empty request that `drop` sends.
        std::thread::spawn(move || {
            listener.incoming().try_for_each(|stream| serve(&state, &stream.unwrap()))
        });
        store
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn rows(&self, sql: &str) -> Vec<Value> {
        run(&self.state().database, &[sql.into()]).unwrap()["values"].as_array().unwrap().clone()
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let _has_ended = TcpStream::connect(self.address);
    }
}

fn serve(state: &Mutex<State>, mut stream: &TcpStream) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let head =
        Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "))?;
    let mut body = vec![0; length.parse().unwrap()];
    reader.read_exact(&mut body).unwrap();
    let statements: Vec<Vec<Value>> = serde_json::from_slice(&body).unwrap();
    if let Some(reply) = state.lock().unwrap().reply(head[0].contains("/db/execute"), &statements) {
        let text = reply.to_string();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{text}", text.len());
        let _client_may_be_gone = stream.write_all(response.as_bytes());
    }
    Some(())
}

impl State {
    fn reply(&mut self, is_write: bool, statements: &[Vec<Value>]) -> Option<Value> {
        let fault = if is_write { self.fault_of(statements) } else { None };
        self.key_reads += usize::from(statements.iter().flatten().any(|value| value == "admin_key_sha256"));
        self.is_down |= fault == Some(Fault::Outage);
        if self.is_down {
            return Some(json!({ "error": "leader not found" }));
        }
        if fault == Some(Fault::BeforeCommit) {
            return Some(json!({ "error": "leadership lost while committing log" }));
        }
        if fault == Some(Fault::NewLeader) {
            self.database.execute("UPDATE gateway_turn SET wg_ip = '127.0.0.2'", []).unwrap();
            self.has_new_leader = true;
        }
        let transaction = self.database.transaction().unwrap();
        let results = match statements.iter().map(|statement| run(&transaction, statement)).collect() {
            Ok(results) => transaction.commit().map(|()| results).unwrap(),
            Err(error) => vec![json!({ "error": error.to_string() })],
        };
        (fault != Some(Fault::ReplyLost)).then(|| json!({ "results": results }))
    }

    fn fault_of(&mut self, statements: &[Vec<Value>]) -> Option<Fault> {
        let is_own = |sql: &str| {
            !sql.contains("gateway_turn") && (!sql.contains("write_receipts") || sql.contains("OR IGNORE"))
        };
        let first = statements.iter().find(|statement| statement[0].as_str().is_some_and(is_own))?;
        let mut kind = Vec::from_iter(first[0].as_str()?.split_whitespace().take(6)).join(" ");
        if kind.contains(" settings") {
            let name = first.get(1).and_then(Value::as_str).and_then(|name| name.split(':').next());
            kind = format!("{kind} {}", name.unwrap_or_default());
        }
        let writes = self.writes.as_mut()?;
        let earlier = writes.iter().filter(|(other, _)| *other == kind).count();
        writes.push((kind, earlier));
        let ((kind, _), fault) = self.fault.take_if(|(position, _)| Some(&*position) == writes.last())?;
        self.fault = (fault == Fault::BeforeCommit).then_some(((kind, earlier + 1), Fault::ReplyLost));
        Some(fault)
    }
}

fn run(database: &Connection, statement: &[Value]) -> rusqlite::Result<Value> {
    let parameters = statement[1..].iter().map(|value| match value {
        Value::String(text) => Cell::Text(text.clone()),
        other => other.as_i64().into(),
    });
    let cell = |cell| match cell {
        Cell::Text(text) => json!(text),
        Cell::Integer(number) => json!(number),
        _ => Value::Null,
    };
    let mut prepared = database.prepare(statement[0].as_str().unwrap())?;
    let columns = prepared.column_count();
    let row = |row: &rusqlite::Row| (0..columns).map(|column| row.get(column).map(cell)).collect();
    let values: Vec<Value> =
        prepared.query_map(params_from_iter(parameters), row)?.collect::<Result<_, _>>()?;
    Ok(json!({ "columns": vec![""; columns], "values": values, "rows_affected": database.changes() }))
}
