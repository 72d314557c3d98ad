//! The program of the fault in [`orama_sim::liar`]. Its forgeries are those of the scenario `lying_node`.

#[expect(dead_code, reason = "the scenario also replaces a service that is not simulated")]
#[path = "../../../../qemu-tests/tests/scenarios/lying_node/cases.rs"]
mod cases;
#[path = "../../../../qemu-tests/tests/scenarios/lying_node/replies.rs"]
mod replies;

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;

use orama_protocol::guardian::SESSION_HEADER;
use orama_protocol::previous_release::FINALIZED_HEADER;
use orama_protocol::routes::{self, Caller, Port, Route};
use orama_protocol::update::RELEASE_PORT;
use orama_protocol::{AGENT_PORT, GUARDIAN_PORT, node_id};
use orama_sim::calls::{Request, call};
use orama_sim::cluster::OWNER;
use orama_sim::liar::{ACCEPTED, Knowledge, OFFSET, SERVERS};
use orama_sim::machine::VOLUME;
use serde_json::{Value, json};

use self::cases::Forgeries;
use self::replies::Heard;

/// A wallet that no succession names.
const OTHER: [u8; 32] = [0x44; 32];
const PATIENCE: Duration = Duration::from_secs(5);
/// After it has tried every route of one node.
const PAUSE: Duration = Duration::from_secs(10);

struct Liar {
    knowledge: Knowledge,
    forgeries: Forgeries,
    /// Every token and secret of its agent.
    secrets: Vec<String>,
    heard: Mutex<Heard>,
}

pub fn run() -> ExitCode {
    // Only a simulated machine answers, so nothing is ever sent on a real network.
    call::<Ipv4Addr>(&Request::Address);
    let Some(liar) = Liar::new() else { return ExitCode::FAILURE };
    let liar = &*Box::leak(Box::new(liar));
    for (server, port) in SERVERS {
        let Ok(listener) = TcpListener::bind((liar.knowledge.own, port + OFFSET)) else {
            return ExitCode::FAILURE;
        };
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                std::thread::spawn(move || {
                    replies::answer(&client, (server, port), &liar.forgeries, &liar.heard)
                });
            }
        });
    }
    let targets = liar.forgeries.members.iter().filter_map(|member| member["wg_ip"].as_str()?.parse().ok());
    let mut refused = 0;
    for target in targets.filter(|target| *target != liar.knowledge.own).cycle() {
        match liar.forge(target).and_then(|forged| Ok(forged + liar.replay(target)?)) {
            Ok(count) => refused += count,
            Err(accepted) => {
                eprintln!("{accepted}");
                return ExitCode::from(ACCEPTED);
            }
        }
        let answered: usize = liar.heard.lock().unwrap().values().map(|(count, _)| count).sum();
        println!("has got answers to {refused} false requests, and given {answered} false replies");
        std::thread::sleep(PAUSE);
    }
    ExitCode::FAILURE
}

impl Liar {
    fn new() -> Option<Self> {
        let knowledge: Knowledge = serde_json::from_reader(std::io::stdin()).ok()?;
        let files = ["agent.token", "cluster.secret", "credentials.json"];
        let texts =
            files.map(|name| std::fs::read_to_string(format!("{VOLUME}/agent/{name}")).unwrap_or_default());
        let words = texts.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_hexdigit()));
        let secrets = Vec::from_iter(words.filter(|word| word.len() == 64).map(String::from));
        let get = |port, path, header: &str| ask((knowledge.own, port).into(), "GET", path, header, "");
        let status = secrets.iter().filter_map(|secret| get(AGENT_PORT, "/v1/agent/status", &bearer(secret)));
        let forgeries = Forgeries {
            own: knowledge.own,
            cluster: knowledge.cluster.clone(),
            members: serde_json::from_value(get(RELEASE_PORT, "/members", "")?.1).ok()?,
            statements: serde_json::from_value(get(RELEASE_PORT, "/statements", "")?.1).ok()?,
            status: status.into_iter().find(|(code, _)| *code == 200)?.1,
            identity: knowledge.identity.clone(),
        };
        Some(Self { knowledge, forgeries, secrets, heard: Mutex::default() })
    }

    /// On every route, until the node does not answer. Returns the number of answers.
    fn forge(&self, target: Ipv4Addr) -> Result<usize, String> {
        let (session, mut count) = (self.session((target, GUARDIAN_PORT).into()).unwrap_or_default(), 0);
        for (route, port) in routes::ALL.iter().filter_map(|route| Some((route, route.port.number()?))) {
            let credentials = match route.caller {
                Caller::Mesh => vec![String::new()],
                Caller::Session => vec![format!("{SESSION_HEADER}: {session}\r\n{FINALIZED_HEADER}: 1\r\n")],
                _ => self.secrets.iter().map(|secret| bearer(secret)).collect(),
            };
            let argument = match route.path.rsplit('{').next() {
                Some("name}") => self.knowledge.share_name.clone(),
                Some("node_id}") => node_id(target),
                _ => u64::MAX.to_string(),
            };
            let (path, bodies) =
                (route.path_with(&argument).replace("{index}", &argument), self.forgeries.requests(route));
            // Every body with the first credential, and the first body with every other.
            let tries = bodies.iter().map(|body| (&credentials[0], body));
            for (header, body) in tries.chain(credentials[1..].iter().map(|other| (other, &bodies[0]))) {
                let Some((status, answer)) = ask((target, port).into(), route.method, &path, header, body)
                else {
                    return Ok(count);
                };
                if status < 300 && !is_harmless(route, &answer) {
                    return Err(format!("{target} answered {} {path} with {status} {answer}", route.method));
                }
                count += 1;
            }
        }
        Ok(count)
    }

    /// For the identity of another node.
    fn session(&self, guardian: SocketAddr) -> Option<String> {
        let post = |path, body: &Value| Some(ask(guardian, "POST", path, "", &body.to_string())?.1);
        let identity = &self.knowledge.identity;
        let mut challenge = post("/v2/vault/auth/challenge", &json!({ "identity": identity }))?;
        challenge.as_object_mut()?.insert("identity".into(), identity.as_str().into());
        let session = post("/v2/vault/auth/session", &challenge)?;
        Some(format!("{identity}:{}:{}", session["expiry_ns"], session["tag"].as_str()?))
    }

    /// Sends what it has heard from any node, except with the registry's password.
    fn replay(&self, target: Ipv4Addr) -> Result<usize, String> {
        let (heard, mut count) = (self.heard.lock().unwrap().clone(), 0);
        for ((_, port, method, path), (_, request)) in heard {
            if SERVERS.contains(&(Port::Service, port)) {
                continue;
            }
            let closing = String::from_utf8_lossy(&request).replacen("\r\n", "\r\nConnection: close\r\n", 1);
            match exchange((target, port).into(), &closing) {
                Some((..300, _)) if port == AGENT_PORT => {
                    return Err(format!("{target} accepted a replay of {method} {path}"));
                }
                Some(_) => count += 1,
                None => break,
            }
        }
        Ok(count)
    }
}

/// Of a request that has succeeded.
fn is_harmless(route: &Route, answer: &Value) -> bool {
    match route.caller {
        Caller::Mesh => *route != routes::GRANT,
        // It may read what it has stored itself.
        Caller::Session => answer["share"].as_str().is_none_or(|share| share == "AAAA"),
        _ => false,
    }
}

fn bearer(secret: &str) -> String {
    format!("Authorization: Bearer {secret}\r\n")
}

fn ask(target: SocketAddr, method: &str, path: &str, header: &str, body: &str) -> Option<(u16, Value)> {
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {target}\r\nConnection: close\r\n{header}");
    exchange(
        target,
        &format!("{head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
    )
}

/// The status, and the body if it is JSON.
fn exchange(target: SocketAddr, request: &str) -> Option<(u16, Value)> {
    let (mut stream, mut response) = (TcpStream::connect_timeout(&target, PATIENCE).ok()?, Vec::new());
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    stream.write_all(request.as_bytes()).ok()?;
    let _may_end_with_a_reset = stream.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, serde_json::from_str(body).unwrap_or_default()))
}
