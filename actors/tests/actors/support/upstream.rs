//! Strict stand-ins for three versions of upstream's guardian, as `docs/reference/upstream.md` describes
//! them. They share no code or wire type with the client, and serve one connection at a time on upstream's
//! ports.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base16ct::lower::{decode_vec, encode_string};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, UnparsedPublicKey};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Version {
    /// Listens on port 7500, and asks for no proof.
    Old,
    /// Listens on port 10106, and asks for no proof.
    Moved,
    /// Listens on port 10106, and requires the Ed25519 proof.
    #[default]
    Current,
}

pub const VERSIONS: [Version; 3] = [Version::Old, Version::Moved, Version::Current];

pub struct Upstream {
    pub ip: Ipv4Addr,
    state: Rc<RefCell<State>>,
    server: Option<JoinHandle<()>>,
}

#[derive(Default)]
pub struct State {
    version: Version,
    /// The clock is decades behind the node's, and moves only in [`State::next_minute`].
    unix_seconds: i64,
    /// Connections in this minute. Those beyond 120 are refused.
    pub connections: u32,
    /// Until this time connections are dropped, as if the host did not know the node yet.
    pub unreachable_until: Option<Instant>,
    /// The answer to the next request for a secret.
    pub next_error: Option<Error>,
    /// The answers to the next signed stores, the last one first.
    pub signed_put_errors: Vec<Error>,
    /// Every answer takes this long.
    pub delay: Duration,
    /// How many deletions were requested.
    pub deletions: u32,
    challenges: Vec<Value>,
    tokens: Vec<String>,
    /// The secrets by identity and name.
    pub secrets: BTreeMap<(String, String), Secret>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Secret {
    pub share: String,
    pub version: u64,
}

type Error = (u16, &'static str);

struct Request {
    method: String,
    path: String,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Version {
    fn port(self) -> u16 {
        if self == Self::Old { 7500 } else { 10106 }
    }
}

impl Upstream {
    /// The ports are fixed, so each stand-in takes a loopback address of its own.
    pub async fn start(version: Version) -> Self {
        Self::start_at(orama_testing::net::reserved_address(), version.port(), version).await
    }

    pub async fn start_at(ip: Ipv4Addr, port: u16, version: Version) -> Self {
        let state = State { unix_seconds: 1_000_000_000, ..State::default() };
        let mut guardian = Self { ip, state: Rc::new(RefCell::new(state)), server: None };
        guardian.listen(port, version).await;
        guardian
    }

    /// Restarts as this version, keeping the secrets but resetting the sessions and the rate limit.
    pub async fn restart_as(&mut self, version: Version) {
        self.stop().await;
        self.listen(version.port(), version).await;
    }

    async fn listen(&mut self, port: u16, version: Version) {
        let listener = TcpListener::bind((self.ip, port)).await.unwrap();
        self.state().version = version;
        self.state().tokens.clear();
        self.state().next_minute();
        let state = Rc::clone(&self.state);
        self.server = Some(actix_rt::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                serve(stream, &state).await;
            }
        }));
    }

    pub async fn stop(&mut self) {
        if let Some(server) = self.server.take() {
            server.abort();
            assert!(server.await.unwrap_err().is_cancelled(), "the stand-in panicked");
        }
    }

    pub fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    pub fn copies_of(&self, generation: u64) -> usize {
        self.state().secrets.values().filter(|secret| secret.version == generation).count()
    }

    /// The generation of every stored copy.
    pub fn generations(&self) -> Vec<u64> {
        self.state().secrets.values().map(|secret| secret.version).collect()
    }
}

async fn serve(stream: TcpStream, state: &RefCell<State>) -> Option<()> {
    if state.borrow().unreachable_until.is_some_and(|until| Instant::now() < until) {
        return None;
    }
    let delay = state.borrow().delay;
    tokio::time::sleep(delay).await;
    let mut stream = BufReader::new(stream);
    state.borrow_mut().connections += 1;
    let answer = if state.borrow().connections > 120 {
        Err((429, "rate limit exceeded"))
    } else {
        let request = read(&mut stream).await?;
        state.borrow_mut().answer(&request)
    };
    let (status, body) = match answer {
        Ok(body) => (200, body.to_string()),
        Err((status, error)) => (status, json!({ "error": error }).to_string()),
    };
    let head = format!("HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nConnection: close");
    stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).await.ok()
}

/// Reads one request. Only `Content-Length` announces a body; chunked encoding is not supported.
async fn read(stream: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).await.ok().filter(|length| *length > 0)?;
    }
    let headers = head.lines().filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> =
        headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    let mut words = head.split(' ').map(str::to_owned);
    Some(Request { method: words.next()?, path: words.next()?, headers, body })
}

impl State {
    pub fn next_minute(&mut self) {
        self.unix_seconds += 60;
        self.connections = 0;
    }

    fn answer(&mut self, request: &Request) -> Result<Value, Error> {
        let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        let identity = body["identity"].as_str().filter(|text| text.len() == 64 && decode_vec(text).is_ok());
        let now_ns = self.unix_seconds * 1_000_000_000 + 1;
        let tag = format!("{:064x}", getrandom::u64().unwrap());
        match (&*request.method, &*request.path) {
            ("POST", "/v2/vault/auth/challenge") => {
                let identity =
                    identity.filter(|it| body == json!({ "identity": it })).ok_or((400, "bad body"))?;
                self.challenges
                    .push(json!({"identity": identity, "nonce": tag, "created_ns": now_ns, "tag": tag}));
                Ok(json!({"nonce": tag, "created_ns": now_ns, "tag": tag}))
            }
            ("POST", "/v2/vault/auth/session") => {
                let identity =
                    identity.filter(|_| self.challenges.contains(&body)).ok_or((401, "bad challenge"))?;
                let expiry_ns = now_ns + 3_600_000_000_000;
                self.tokens.push(format!("{identity}:{expiry_ns}:{tag}"));
                Ok(json!({"identity": identity, "expiry_ns": expiry_ns, "tag": tag}))
            }
            ("GET", "/v2/vault/secrets") => self.list(request),
            (_, path) => {
                self.secret(request, path.strip_prefix("/v2/vault/secrets/").ok_or((404, "no route"))?)
            }
        }
    }

    fn list(&self, request: &Request) -> Result<Value, Error> {
        let identity = self.authorize(request, "list", &[], None)?;
        let own = self.secrets.iter().filter(|((owner, _), _)| *owner == identity);
        let entries = own.map(|((_, name), secret)| {
            let size = STANDARD.decode(&secret.share).unwrap().len();
            json!({"name": name, "version": secret.version, "size": size, "created_ns": 1, "updated_ns": 1})
        });
        Ok(json!({ "secrets": Vec::from_iter(entries) }))
    }

    fn secret(&mut self, request: &Request, name: &str) -> Result<Value, Error> {
        self.next_error.take().map_or(Ok(()), Err)?;
        if request.method == "PUT" && request.headers.contains_key("x-vault-signature") {
            self.signed_put_errors.pop().map_or(Ok(()), Err)?;
        }
        self.deletions += u32::from(request.method == "DELETE");
        if name.len() > 128 || !name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) {
            return Err((400, "bad name"));
        }
        let key =
            |verb, version| self.authorize(request, verb, &[name], version).map(|it| (it, name.to_owned()));
        match &*request.method {
            "PUT" => {
                let secret: Secret = serde_json::from_slice(&request.body).map_err(|_| (400, "bad body"))?;
                let (key, version) = (key("put", Some(secret.version))?, secret.version);
                STANDARD.decode(&secret.share).map_err(|_| (400, "bad share"))?;
                if self.secrets.get(&key).is_some_and(|stored| stored.version >= version) {
                    return Err((400, "old version"));
                }
                self.secrets.insert(key, secret);
                Ok(json!({"status": "stored", "name": name, "version": version}))
            }
            "GET" => {
                let Secret { share, version } =
                    self.secrets.get(&key("get", None)?).ok_or((404, "no secret"))?;
                Ok(
                    json!({"share": share, "name": name, "version": version, "created_ns": 1, "updated_ns": 1}),
                )
            }
            "DELETE" => {
                let key = key("delete", None)?;
                self.secrets.remove(&key).ok_or((404, "no secret"))?;
                Ok(json!({"status": "deleted", "name": name}))
            }
            _ => Err((405, "bad method")),
        }
    }

    /// Returns the session's identity. A proof covers the version if there is one, and otherwise the time.
    fn authorize(
        &self,
        request: &Request,
        verb: &str,
        name: &[&str],
        version: Option<u64>,
    ) -> Result<String, Error> {
        let header = |name: &str| request.headers.get(name);
        let token = header("x-session-token").filter(|token| self.tokens.contains(token));
        let identity = &token.ok_or((401, "invalid session token"))?[..64];
        let verify = || {
            let time = header("x-vault-timestamp").and_then(|text| text.parse::<i64>().ok());
            let last = match version {
                Some(version) => version.to_string(),
                None => time.filter(|time| time.abs_diff(self.unix_seconds) <= 120)?.to_string(),
            };
            let fields = [&[identity], name, &[last.as_str()]].concat().join(":");
            let key = decode_vec(header("x-vault-pubkey")?).ok();
            let key = key.filter(|key| encode_string(&Sha256::digest(key)) == identity)?;
            let signature = decode_vec(header("x-vault-signature")?).ok()?;
            let message = format!("vault-secret-{verb}-v1:{fields}");
            UnparsedPublicKey::new(&ED25519, key).verify(message.as_bytes(), &signature).ok()
        };
        if self.version == Version::Current && verify().is_none() {
            return Err((401, "invalid ownership signature"));
        }
        Ok(identity.to_owned())
    }
}
