//! A guardian on a node whose agent is played here: its disk hangs, so it takes every secret and never says that it has it.

use std::io::{Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::libc::linger;
use nix::sys::socket::{setsockopt, sockopt};
use orama_protocol::Redacted;
use orama_protocol::guardian_store::{StoreRequest, StoreResponse};
use orama_testing::wait::blocking::until;
use vault_guardian::StorePlace;

use crate::client::{Guardian, connect, folder, identity, path, start_with};

/// The connections of secrets that are never stored.
type Taken = Arc<Mutex<Vec<UnixStream>>>;

/// A secret that every identity has there, as long as they can be.
pub const LARGE: &str = "large";

/// Gives its socket.
pub fn play(folder: &Path) -> (PathBuf, Taken) {
    play_with(folder, Arc::new(Mutex::new(Some(false))))
}

/// `may`: whether an operator may revoke who is at 127.0.0.1; none: it cannot say.
pub fn play_with(folder: &Path, may: Arc<Mutex<Option<bool>>>) -> (PathBuf, Taken) {
    let (socket, taken) = (folder.join("agent.sock"), Taken::default());
    let (listener, hanging) = (UnixListener::bind(&socket).unwrap(), taken.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut line = Vec::new();
            stream.read_to_end(&mut line).unwrap();
            let answer = match serde_json::from_slice(&line).unwrap() {
                StoreRequest::Hello {} => StoreResponse::Hello { operator_sha256: None, writable: true },
                StoreRequest::Facts {} => {
                    let owner = format!("owner {} present 127.0.0.1 192.0.2.7", identity('a'));
                    let facts = STANDARD.encode(format!("orama guardian facts 1\n{owner}\n"));
                    StoreResponse::Facts { facts: Redacted::new(facts) }
                }
                StoreRequest::MayForget { .. } => StoreResponse::MayForget { may: false },
                StoreRequest::MayForgetIdentity { identity: asked, wg_ip } => match *may.lock().unwrap() {
                    Some(may) => {
                        let is_known = asked == identity('a') && wg_ip == Some([127, 0, 0, 1].into());
                        StoreResponse::MayForget { may: may && is_known }
                    }
                    None => StoreResponse::Error { error: "the volume is not open".into() },
                },
                StoreRequest::Rules {} => StoreResponse::Rules { hold_down_seconds: Some(7200) },
                StoreRequest::Endpoint { .. } => {
                    StoreResponse::Endpoint { endpoint: Some(([192, 0, 2, 7], 51820).into()) }
                }
                StoreRequest::Get { name, .. } if name == LARGE || name.starts_with("luks-") => {
                    StoreResponse::Secret {
                        share: Redacted::new(STANDARD.encode(vec![7; 120 * 1024])),
                        version: 1,
                        created_ns: 1,
                        updated_ns: 1,
                    }
                }
                StoreRequest::Put { .. } => {
                    hanging.lock().unwrap().push(stream);
                    continue;
                }
                _ => StoreResponse::NoSecret {},
            };
            let mut line = serde_json::to_vec(&answer).unwrap();
            line.push(b'\n');
            stream.write_all(&line).unwrap();
        }
    });
    (socket, taken)
}

fn start(folder: &Path) -> (Guardian, Taken) {
    let (socket, taken) = play(folder);
    (start_with(folder, |config| config.store = StorePlace::Agent(socket)), taken)
}

#[test]
fn who_resets_its_connection_does_not_take_the_turn_of_others() {
    let folder = folder();
    let (guardian, taken) = start(folder.path());
    let token = guardian.session(&identity('a'));
    let body = r#"{"share":"c2hhcmU=","version":1}"#;
    let began = Instant::now();
    for name in 0..16 {
        let mut stream = connect(guardian.address);
        let (path, length) = (path(&name.to_string()), body.len());
        let head =
            format!("PUT {path} HTTP/1.1\r\nHost: g\r\nX-Session-Token: {token}\r\nContent-Length: {length}");
        write!(stream, "{head}\r\n\r\n{body}").unwrap();
        if name < 8 {
            until("the write to reach the agent", || taken.lock().unwrap().len() > name);
        } else {
            // All turns are taken: a later read reaches the agent, and this write must not.
            assert_eq!(guardian.get(&token, "one").status, 404);
        }
        setsockopt(&stream, sockopt::Linger, &linger { l_onoff: 1, l_linger: 0 }).unwrap();
    }
    assert_eq!(guardian.get(&token, "one").status, 404);
    // The writes keep their turns until the guardian gives up on the agent.
    orama_testing::wait::assert_sooner_than(Duration::from_secs(45), began, "a read behind the writes");
    let mut taken = taken.lock().unwrap();
    assert_eq!(taken.len(), 8);
    taken.clear();
}

#[test]
fn a_node_takes_no_body_that_its_header_has_no_room_for() {
    let folder = folder();
    let (guardian, _) = start(folder.path());
    let token = guardian.session(&identity('a'));
    let answer = guardian.put(&token, "large", &vec![7; 160 * 1024], 1);
    assert_eq!((answer.status, answer.error()), (400, "the body is larger than 196608 bytes"));
}
