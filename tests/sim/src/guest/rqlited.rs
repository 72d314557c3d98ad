//! Stands in for rqlited: listens where it would, and hands each HTTP request to the model in [`orama_sim::raft`].
//! SIGTERM ends it, which the model takes for a clean stop.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use orama_sim::raft::{CALL, Options, Verb};

/// Threads that wait for a connection.
static IDLE: AtomicUsize = AtomicUsize::new(0);

pub fn run(args: &[String]) -> ExitCode {
    let listeners = Options::parse(args).and_then(|options| {
        let bind = |address| TcpListener::bind(address).map_err(|it| format!("cannot bind {address}: {it}"));
        Ok((bind(options.http)?, bind(options.raft)?))
    });
    let (http, raft) = match listeners {
        Ok(listeners) => listeners,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::FAILURE;
        }
    };
    call(Verb::Start, args.join("\0").as_bytes());
    // Agents connect here to learn whether the replica runs.
    std::thread::spawn(move || raft.incoming().for_each(drop));
    add_thread(Box::leak(Box::new(http)));
    eprintln!("{}", String::from_utf8_lossy(&call(Verb::WaitForFailure, &[])));
    ExitCode::FAILURE
}

fn call(verb: Verb, body: &[u8]) -> Vec<u8> {
    orama_sim_kernel::hypercall(&[CALL, &[verb as u8], body].concat())
}

/// One thread is always free, so a request that waits for quorum delays no other.
fn add_thread(listener: &'static TcpListener) {
    IDLE.fetch_add(1, Ordering::SeqCst);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            if IDLE.fetch_sub(1, Ordering::SeqCst) == 1 {
                add_thread(listener);
            }
            let _client_may_be_gone = serve(&stream);
            IDLE.fetch_add(1, Ordering::SeqCst);
        }
    });
}

fn serve(mut stream: &TcpStream) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let length = orama_sim::raft::header(&head, "content-length").and_then(|length| length.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    stream.write_all(&call(Verb::Http, &[head.as_bytes(), &body].concat()))
}
