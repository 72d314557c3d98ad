//! rqlite's HTTP API, with its status codes and its words: clients tell from those whether a write may have happened.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::consensus::{Key, Link, State};
use super::log::Command;
use super::sql::Statement;
use super::{CONNECT_LIMIT, LOST_REPLY, Raft};

/// A routine comparison is ignored for this long after another.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
const LOW_SPACE: &str =
    "database or disk is full: only DELETE, DROP and VACUUM are accepted until there is room";

/// The value of a header in the head of a request.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

struct Request<'a> {
    method: &'a str,
    target: &'a str,
    /// `name:password`
    login: String,
    body: &'a str,
}

impl<'a> Request<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let mut words = head.split(' ');
        let login =
            header(head, "authorization").and_then(|it| STANDARD.decode(it.strip_prefix("Basic ")?).ok());
        let login = String::from_utf8(login.unwrap_or_default()).ok()?;
        Some(Self { method: words.next()?, target: words.next()?, login, body })
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        let pairs =
            self.target.split_once('?')?.1.split('&').map(|it| it.split_once('=').unwrap_or((it, "")));
        pairs.into_iter().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    fn has(&self, name: &str) -> bool {
        self.parameter(name).is_some()
    }

    fn statements(&self) -> Result<Vec<Statement>, Stop> {
        let all: Vec<Value> =
            serde_json::from_str(self.body).map_err(|_| Stop::Status(400, "invalid JSON body".into()))?;
        Ok(all.into_iter().map(|it| if let Value::Array(parts) = it { parts } else { vec![it] }).collect())
    }
}

/// Any outcome but a 200 with results.
enum Stop {
    Status(u16, String),
    Redirect(String),
    /// From the store: a 200 with an error for SQL, and otherwise a 500.
    Store(String),
    NoReply,
}

impl From<&str> for Stop {
    fn from(why: &str) -> Self {
        Self::Store(why.into())
    }
}

impl Raft {
    pub(super) async fn http(&self, key: Key, request: &[u8]) -> Vec<u8> {
        let text = String::from_utf8_lossy(request);
        let outcome = match Request::parse(&text) {
            Some(request) => self.route(key, &request).await,
            None => Err(Stop::Status(400, String::new())),
        };
        let (status, headers, body) = match outcome {
            Ok(body) => (200, String::new(), body),
            Err(Stop::Status(status, body)) => (status, String::new(), body),
            Err(Stop::Redirect(url)) => (301, format!("location: {url}\r\n"), String::new()),
            Err(Stop::Store(why)) if text.starts_with("POST /db/") => {
                (200, String::new(), json!({ "results": [], "error": why }).to_string())
            }
            Err(Stop::Store(why)) => (500, String::new(), why),
            Err(Stop::NoReply) => return Vec::new(),
        };
        let length = body.len();
        format!("HTTP/1.1 {status} -\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n{body}")
            .into_bytes()
    }

    async fn route(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        let allow = |permission| self.allow(key, request, permission);
        match (request.method, request.target.split('?').next().unwrap_or_default()) {
            ("GET", "/readyz") => allow("ready").map(|()| self.ready(key, request))?.await,
            ("GET", "/nodes") => allow("status").map(|()| self.nodes(key, request))?.await,
            ("GET", "/replica") => allow("status").map(|()| self.report(key).to_string()),
            ("POST", "/replica/check") => allow("status").map(|()| self.check(key, request))?.await,
            ("DELETE", "/remove") => allow("remove").map(|()| self.remove(key, request))?.await,
            ("POST", "/db/execute") => allow("execute").map(|()| self.execute(key, request))?.await,
            ("POST", "/db/query") => allow("query").map(|()| self.read(key, request))?.await,
            (method, path) => Err(Stop::Status(501, format!("{method} {path} is not simulated"))),
        }
    }

    fn allow(&self, key: Key, request: &Request, permission: &str) -> Result<(), Stop> {
        let is_allowed =
            self.with(key, |state| state.replicas[&key].users.allow(&request.login, permission))?;
        if is_allowed { Ok(()) } else { Err(Stop::Status(401, String::new())) }
    }

    /// If the replica still runs.
    fn with<T>(&self, key: Key, act: impl FnOnce(&mut State) -> T) -> Result<T, Stop> {
        let mut state = self.state.borrow_mut();
        if state.runs(key) { Ok(act(&mut state)) } else { Err(Stop::NoReply) }
    }

    fn is_open(&self, key: Key) -> Result<bool, Stop> {
        self.with(key, |state| state.replicas[&key].stored.is_some())
    }

    async fn ready(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        if request.has("noleader") {
            return Ok("[+]node ok".into());
        }
        let not_ready = |why: &str| Stop::Status(503, format!("[+]node ok\n[+]leader {why}"));
        let leader = self.with(key, |state| state.replicas[&key].leader.clone())?;
        let (_, address) = leader.ok_or_else(|| not_ready("does not exist"))?;
        self.connect(key, address).await.map_err(|why| not_ready(&format!("not contactable: {why}")))?;
        Ok("[+]node ok\n[+]leader ok\n[+]store ok".into())
    }

    /// By the replica's own log. The answer waits for members that cannot be reached.
    async fn nodes(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        if !self.is_open(key)? {
            return Err(Stop::Status(503, "store nodes: store not open".into()));
        }
        let (mut nodes, mut waits) = (json!({}), false);
        self.with(key, |state| {
            for (id, it) in
                state.last(key).servers.iter().filter(|it| it.1.is_voter || request.has("nonvoters"))
            {
                let link = state.link(key, it.address);
                waits |= matches!(link, Link::Down);
                let reachable = matches!(link, Link::Up(_));
                nodes[id] =
                    json!({ "id": id, "addr": it.address, "voter": it.is_voter, "reachable": reachable });
            }
        })?;
        if waits {
            self.sim.sleep(CONNECT_LIMIT).await;
        }
        Ok(nodes.to_string())
    }

    fn report(&self, key: Key) -> Value {
        let state = self.state.borrow();
        let (replica, last) = (&state.replicas[&key], state.last(key));
        let own = state.position(replica.directive.epoch, state.disk(key).last);
        let position = own.max(replica.aside.unwrap_or_default());
        let written = last.at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let voters: BTreeSet<_> = last.servers.iter().filter(|it| it.1.is_voter).map(|it| it.0).collect();
        // Equal logs give equal databases, so the entry stands for the digest.
        let checks = replica.checks.iter().map(|(check, at)| {
            let (index, age) = (state.log[*check].index, (self.sim.now() - *at).as_secs());
            json!({ "index": index, "digest": format!("{check:032x}"), "age_seconds": age })
        });
        json!({
            "open": replica.stored.is_some(),
            "directive": replica.directive.id,
            "recovery": replica.directive.recovery,
            "position": position,
            "last_entry_at": (replica.leader.is_none() && position == own && written > 0).then_some(written),
            "leader": replica.leader.as_ref().map(|(id, _)| id),
            "voters": voters,
            "members": Vec::from_iter(last.servers.keys()),
            "synced": replica.leader.is_some(),
            "forked": state.is_forked(key),
            "low_space": replica.full_at.is_some(),
            "checks": Vec::from_iter(checks),
        })
    }

    async fn check(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        let latest =
            self.with(key, |state| state.replicas[&key].checks.last().filter(|_| state.leads(key)).copied())?;
        if !request.has("routine") || latest.is_none_or(|(_, at)| at + CHECK_PAUSE < self.sim.now()) {
            self.commit(key, Command::Check).await.map_err(|why| Stop::Status(503, why.into()))?;
        }
        Ok(String::new())
    }

    /// The replica that carries out the request: this one, or the one that it takes for the leader.
    async fn leader(&self, key: Key, request: &Request<'_>, permission: &str) -> Result<Key, Stop> {
        if !self.is_open(key)? {
            return Err("store not open".into());
        }
        let redirects = request.has("redirect");
        let not_found = || Stop::Status(if redirects { 500 } else { 503 }, "leader not found\n".into());
        let (_, address) =
            self.with(key, |state| state.replicas[&key].leader.clone())?.ok_or_else(not_found)?;
        match self.connect(key, address).await {
            Ok(leader) if leader == key => Ok(key),
            Ok(leader) if redirects => {
                let there = self.with(leader, |state| state.replicas[&leader].options.http)?;
                Err(Stop::Redirect(format!("http://{there}{}", request.target)))
            }
            Ok(leader) => self.allow(leader, request, permission).map(|()| leader),
            Err(_) if redirects => Err(not_found()),
            Err(why) => {
                Err(Stop::Store(format!("node failed to process it on remote node at {address}: {why}")))
            }
        }
    }

    async fn remove(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        let body: Value = serde_json::from_str(request.body).unwrap_or_default();
        let id = body["id"].as_str().ok_or(Stop::Status(400, String::new()))?;
        let leader = self.leader(key, request, "remove").await?;
        self.commit(leader, Command::Remove(id.into())).await?;
        self.with(leader, |state| state.note(leader, None, &format!("has removed {id}")))?;
        self.reply(key, String::new()).await
    }

    async fn execute(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        let (statements, is_transaction) = (request.statements()?, request.has("transaction"));
        let leader = self.leader(key, request, "execute").await?;
        if statements.iter().any(may_add_data) {
            self.with(leader, |state| admit(state, leader))??;
        }
        let entry = self.commit(leader, Command::Write { statements, is_transaction }).await?;
        let results = self.with(key, |state| state.log.results(entry))?;
        self.reply(key, json!({ "results": results }).to_string()).await
    }

    /// To a committed write. If it is lost, the connection is closed at once or after the client's patience.
    async fn reply(&self, key: Key, body: String) -> Result<String, Stop> {
        let lost = self.with(key, |state| {
            let left = state.replies_to_lose.get_mut(&state.replicas[&key].options.service)?;
            *left = left.checked_sub(1)?;
            state.note(key, Some(LOST_REPLY), "loses the reply to a write");
            Some(Duration::from_secs(20 * self.sim.random(2)))
        })?;
        let Some(wait) = lost else { return Ok(body) };
        self.sim.sleep(wait).await;
        Err(Stop::NoReply)
    }

    async fn read(&self, key: Key, request: &Request<'_>) -> Result<String, Stop> {
        let (statements, level) = (request.statements()?, request.parameter("level").unwrap_or("weak"));
        let freshness = request.parameter("freshness").and_then(|it| it.strip_suffix('s')?.parse().ok());
        let is_fresh = |state: &mut State| {
            let age = state.replicas[&key].heard.map_or(Duration::MAX, |heard| self.sim.now() - heard);
            freshness.is_none_or(|seconds| age <= Duration::from_secs(seconds))
        };
        let reader = match level {
            "none" if !self.is_open(key)? => return Err("store not open".into()),
            "none" if !self.with(key, is_fresh)? => return Err("stale read".into()),
            "none" => key,
            _ => self.leader(key, request, "query").await?,
        };
        match level {
            "none" => {}
            "weak" if self.state.borrow().leads(reader) => {}
            _ => drop(self.commit(reader, Command::Nothing).await.map_err(|_| "not leader")?),
        }
        self.with(reader, |state| {
            let (applied, now) = (state.disk(reader).applied, state.replicas[&reader].host.wall_clock());
            json!({ "results": state.log.read(applied, &statements, now) }).to_string()
        })
    }
}

fn may_add_data(statement: &Statement) -> bool {
    let verb = statement.first().and_then(|sql| sql.as_str()?.split_whitespace().next()).unwrap_or_default();
    !["DELETE", "DROP", "VACUUM", "SELECT", "PRAGMA"].iter().any(|it| it.eq_ignore_ascii_case(verb))
}

/// New data needs a leader and a majority with room; reserve.go in replicas.patch is the original.
fn admit(state: &mut State, leader: Key) -> Result<(), &'static str> {
    let voters = Vec::from_iter(state.last(leader).servers.values().filter(|it| it.is_voter));
    let is_low = |key: Key| state.replicas[&key].full_at.is_some();
    let any_low =
        voters.iter().any(|it| matches!(state.link(leader, it.address), Link::Up(key) if is_low(key)));
    if !any_low || !state.leads(leader) {
        return Ok(());
    }
    let (with_room, half) = (state.successors(leader).len(), voters.len() / 2);
    if !is_low(leader) && with_room >= half {
        return Ok(());
    }
    if is_low(leader) && with_room > half {
        state.hand_over(leader);
    }
    Err(if state.leads(leader) { LOW_SPACE } else { "not leader" })
}
