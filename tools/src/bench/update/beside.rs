//! What a database loses while its node gives a release to others: a real rqlited that is written to, with and without nodes
//! that fetch as much as they are given. In turns, as only numbers from one run can be compared.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orama_protocol::update::RELEASE_PORT;

use super::super::samples::{aim, median};
use super::UpdateError;
use crate::workspace::{Workspace, cargo};

/// Of its writes.
const LOSS: f64 = 0.05;
const TURN: Duration = Duration::from_secs(4);
const TURNS: usize = 9;
const WRITERS: usize = 4;
/// As many connections as a node gives to one address.
const FETCHERS: usize = 6;
const DATABASE: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 14_001);

/// Ends with the measurement, however that ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        let _status = self.0.wait();
    }
}

pub fn measure(
    workspace: &Workspace,
    rqlited: &Path,
    folder: &Path,
    missed: &mut Vec<String>,
) -> Result<(), UpdateError> {
    let failed = |what: &str| {
        let what = what.to_owned();
        move |error| UpdateError::Run(what, error)
    };
    let mut server = cargo();
    server.current_dir(&workspace.root);
    server.args(["run", "--quiet", "--release", "--package", "orama-actors", "--example", "serve_release"]);
    let mut server = server.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed("cargo"))?;
    let output = server.stdout.take();
    let _server = Running(server);
    let lines = output.into_iter().flat_map(|output| BufReader::new(output).lines().map_while(Result::ok));
    let pieces: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();

    let mut database = Command::new(rqlited);
    database.args(["-http-addr", "127.0.0.1:14001", "-raft-addr", "127.0.0.1:14002"]);
    database.arg(folder.join("rqlite")).stdout(Stdio::null()).stderr(Stdio::null());
    let _database = Running(database.spawn().map_err(failed("rqlited"))?);
    let begun = Instant::now();
    while !ask("POST", "/db/execute", r#"["CREATE TABLE t (v TEXT)"]"#)
        .is_ok_and(|answer| answer.contains("results"))
    {
        if begun.elapsed() > Duration::from_secs(60) {
            return Err(UpdateError::Failed("rqlited".into(), "it does not answer".into()));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    let (mut ratios, mut given) = (Vec::new(), 0);
    turn(&[]);
    for _ in 0..TURNS {
        let ((alone, _), (beside, bytes)) = (turn(&[]), turn(&pieces));
        ratios.push(beside as f64 / alone as f64);
        given += bytes;
    }
    let loss = 1.0 - median(&ratios);
    let rate = given as f64 / (TURN.as_secs_f64() * TURNS as f64) / f64::from(1 << 20);
    let words = format!(
        "a busy rqlite loses {:.1} % of its writes beside a node that gives {rate:.0} MiB/s (aim {:.0} %)",
        100.0 * loss,
        100.0 * LOSS
    );
    aim(missed, words, loss <= LOSS && given > 0);
    Ok(())
}

/// Writes and, if there are pieces, fetches for a while. Gives how many writes were answered, and bytes that were fetched.
fn turn(pieces: &[String]) -> (u64, u64) {
    let (writes, bytes, over) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let until_over = |work: &dyn Fn()| {
        while !over.load(Ordering::Relaxed) {
            work();
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..WRITERS {
            scope.spawn(|| {
                until_over(&|| {
                    let answer = ask("POST", "/db/execute", r#"["INSERT INTO t (v) VALUES ('a value')"]"#);
                    writes.fetch_add(
                        answer.is_ok_and(|answer| answer.contains("rows_affected")).into(),
                        Ordering::Relaxed,
                    );
                });
            });
        }
        for first in 0..if pieces.is_empty() { 0 } else { FETCHERS } {
            let (bytes, until_over) = (&bytes, &until_over);
            scope.spawn(move || {
                let next = std::cell::Cell::new(first);
                until_over(&|| {
                    let path = format!("/pieces/{}", pieces[next.replace(next.get() + 1) % pieces.len()]);
                    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, RELEASE_PORT));
                    let got = request(address, "GET", &path, "").map_or(0, |answer| answer.len());
                    bytes.fetch_add(got as u64, Ordering::Relaxed);
                });
            });
        }
        std::thread::sleep(TURN);
        over.store(true, Ordering::Relaxed);
    });
    (writes.into_inner(), bytes.into_inner())
}

fn ask(method: &str, path: &str, body: &str) -> std::io::Result<String> {
    request(DATABASE.into(), method, path, body).map(|answer| String::from_utf8_lossy(&answer).into_owned())
}

fn request(address: SocketAddr, method: &str, path: &str, body: &str) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(5))?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    Ok(answer)
}
