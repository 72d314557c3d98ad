//! A whole rqlite database as a SQLite file. An import is staged in a table, and one log entry then swaps it in on
//! every replica (`services/rqlite/staged-load.patch`).

use std::io::{Cursor, Error, Read, Result};
use std::time::Duration;

use orama_protocol::backup::Part;
use serde_json::Value;

use super::{Endpoint, LONG_PATIENCE, first_of};

/// For an election, or a snapshot that is in the way.
const BUSY_LIMIT: Duration = Duration::from_secs(20);
const BUSY_PAUSE: Duration = Duration::from_millis(500);
const HEADER_BYTES: usize = 100;

pub struct Database(pub Vec<Endpoint>);

/// The rows of the only statement in a response.
fn rows(answer: Value) -> Result<Value> {
    let result = &answer["results"][0];
    match answer["error"].as_str().or(result["error"].as_str()) {
        Some(why) => Err(Error::other(format!("{why:.300}"))),
        None => Ok(result["values"].clone()),
    }
}

fn patiently<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = orama_runtime::now();
    loop {
        match attempt() {
            Err(_) if orama_runtime::elapsed(began) < BUSY_LIMIT => std::thread::sleep(BUSY_PAUSE),
            ended => return ended,
        }
    }
}

/// A replayed log can leave a transaction open, and rqlited leaves its acknowledged writes out of the backup.
fn check_committed(leader: &Endpoint) -> Result<()> {
    let response =
        leader.post("/db/execute?transaction", "application/json", &mut &br#"["SELECT 1"]"#[..])?;
    match rows(response.json()?) {
        Err(error) if error.to_string().contains("within a transaction") => Err(Error::other(
            "a client has left a transaction open; send COMMIT to /db/execute, then POST /snapshot to \
             every replica, and only then update all nodes",
        )),
        other => other.map(drop),
    }
}

impl Database {
    /// The read goes through the log, so the leader has applied every acknowledged write when it answers.
    fn leader(&self) -> Result<&Endpoint> {
        const READ: &str = "/db/query?level=strong&redirect&q=SELECT%201";
        first_of(&self.0, |node| {
            let (mut leader, mut response) = (node, node.call("GET", READ)?);
            if let Some(url) = &response.location {
                let named = self.0.iter().find(|node| url.starts_with(&format!("http://{}/", node.address)));
                leader = named.ok_or_else(|| Error::other("the agent of its leader does not answer"))?;
                response = leader.call("GET", READ)?;
            }
            rows(response.json()?).map(|_| leader)
        })
    }

    pub fn export(&self) -> Result<impl Read + Send + use<>> {
        let export = || {
            let leader = self.leader()?.with_patience(LONG_PATIENCE);
            check_committed(&leader)?;
            leader.call("GET", "/db/backup?redirect")?.body()
        };
        whole(patiently(export)?)
    }

    /// Clients see only one more table.
    pub fn stage(&self, file: &mut dyn Read) -> Result<()> {
        let leader = patiently(|| self.leader())?.with_patience(LONG_PATIENCE);
        leader.post("/db/load?stage", "application/octet-stream", file)?.text().map(drop)
    }

    /// Each replica checks the staged file's hash and structure first, and keeps its database if either is wrong.
    pub fn switch(&self, Part { bytes, sha256, .. }: &Part) -> Result<()> {
        let leader = patiently(|| self.leader())?.with_patience(LONG_PATIENCE);
        let request = format!("rqlite staged load {bytes} {sha256}");
        rows(leader.post("/db/load?redirect", "text/plain", &mut request.as_bytes())?.json()?).map(drop)
    }

    /// Waits for each replica, and has it drop the old database from its snapshots. Returns how many answered.
    pub fn settle(&self) -> usize {
        let settle = |node: &Endpoint| {
            let node = node.with_patience(LONG_PATIENCE);
            node.call("GET", "/readyz?sync&timeout=10m")?.text()?;
            // rqlite also refuses while another snapshot is under way, so the replica still counts as settled.
            if let Err(error) = node.call("POST", "/snapshot").and_then(|response| response.text()) {
                tracing::warn!(%error, "a replica took no snapshot after the restore, and may keep the old data until its next");
            }
            Ok::<_, Error>(())
        };
        self.0.iter().filter(|node| settle(node).is_ok()).count()
    }

    pub fn discard(&self) -> Result<()> {
        let (leader, mut drop_table) = (self.leader()?, &br#"["DROP TABLE IF EXISTS _rqlite_load"]"#[..]);
        let response =
            leader.with_patience(LONG_PATIENCE).post("/db/execute", "application/json", &mut drop_table)?;
        rows(response.json()?).map(drop)
    }
}

/// Fails at the end of a SQLite file whose length does not fit its header.
struct Whole<R> {
    input: R,
    page_bytes: u64,
    expected_bytes: u64,
    read_bytes: u64,
}

fn whole<R: Read>(mut input: R) -> Result<impl Read + use<R>> {
    let mut header = [0; HEADER_BYTES];
    input.read_exact(&mut header)?;
    let page_bytes = match u16::from_be_bytes([header[16], header[17]]) {
        1 => 65_536,
        bytes => u64::from(bytes),
    };
    if !header.starts_with(b"SQLite format 3\0") || page_bytes == 0 {
        return Err(Error::other("rqlite did not send a SQLite file"));
    }
    let pages = u32::from_be_bytes([header[28], header[29], header[30], header[31]]);
    let input = Cursor::new(header).chain(input);
    Ok(Whole { input, page_bytes, expected_bytes: page_bytes * u64::from(pages), read_bytes: 0 })
}

impl<R: Read> Read for Whole<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        let read = self.input.read(into)?;
        self.read_bytes += read as u64;
        let Self { read_bytes, expected_bytes, page_bytes, .. } = *self;
        if read == 0 && !into.is_empty() && (read_bytes < expected_bytes || read_bytes % page_bytes != 0) {
            return Err(Error::other(format!("rqlite sent {read_bytes} of {expected_bytes} bytes")));
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};

    use super::*;

    /// `host_rqlite_upgrade` gets this error from the real program.
    #[test]
    fn an_open_transaction_fails_the_export() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let body = r#"{"results":[],"error":"cannot start a transaction within a transaction"}"#;
            let request = BufReader::new(&stream).lines().map(Result::unwrap);
            assert_eq!(request.skip_while(|line| line != "0").nth(1).unwrap(), "");
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        });
        let error = check_committed(&Endpoint::new(Ipv4Addr::LOCALHOST, address)).unwrap_err();
        assert!(error.to_string().contains("send COMMIT"), "{error}");
        server.join().unwrap();
    }

    #[test]
    fn a_file_that_ends_in_an_error_message_is_not_a_backup() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("db");
        let sql = "CREATE TABLE t (v); INSERT INTO t VALUES (zeroblob(20000))";
        rusqlite::Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        let file = std::fs::read(path).unwrap();
        let copied = |bytes: &[u8]| std::io::copy(&mut whole(bytes)?, &mut std::io::sink());
        assert_eq!(copied(&file).unwrap(), file.len() as u64);
        assert!(
            copied(&file[..8192]).is_err() && copied(&[&file[..], b"input/output error\n"].concat()).is_err()
        );
        assert!(copied(&[b'x'; 4096]).is_err());
    }
}
