//! A node's agent that takes lists of peers and tells the custody of its key, as the real one shows itself.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use actix_web::dev::ServerHandle;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use orama_protocol::agent::WireguardStatus;
use orama_protocol::delta::{Delta, digest};
use orama_protocol::peers::{
    CustodyHolder, CustodyStatus, Endpoints, EndpointsTaken, PeerEndpoint, PeerList, PeersAccepted,
    REVISION_SKEW_SECONDS,
};
use orama_protocol::service_data::KEEP_DATA;
use orama_protocol::statement::{AGENT_STATEMENT_PATH, OwnerStatement};
use orama_protocol::tasks::{AGENT_TASKS_PATH, NodeTasks};
use serde_json::{Value, json};

use super::node::AGENT_TOKEN;

#[derive(Default)]
struct State {
    lists: Vec<PeerList>,
    /// The text of its last list, to which a delta applies.
    base: String,
    deltas: usize,
    statuses: usize,
    commands: Vec<Value>,
    /// The kinds of the statements that came before its first list.
    first_statements: Vec<String>,
    custody: Option<CustodyStatus>,
    /// Splits its key anew over the guardians of a list, as soon as it takes one.
    moves_shares: bool,
    refuses_lists: bool,
    clock_ahead_seconds: u64,
    /// It hears the command to leave, and fails to carry it out.
    cannot_leave: bool,
    /// Whether its own guardian is well; none: it has none.
    guardian: Option<bool>,
    /// It waits for its key.
    locked: bool,
    interface: Option<WireguardStatus>,
    /// Its WireGuard peers, by key. As under an external gateway, a list that repeats a revision expels none.
    peers: BTreeMap<String, Ipv4Addr>,
    endpoints: Vec<PeerEndpoint>,
    /// Version and `os_update`, if it reports an update.
    update: Option<(String, Value)>,
    update_orders: Vec<Value>,
    refuses_updates: bool,
    refuses_commands: bool,
    /// It has gained data since its last status.
    has_new_data: bool,
    /// It fails its next command, and then reports these fields.
    after_failure: Option<Value>,
    /// Carries out the next command, before that is answered.
    effect: Option<Box<dyn FnOnce() + Send>>,
    /// It takes orders, and its status does not come.
    hides_status: bool,
    /// Fields that replace those of its status.
    reported: serde_json::Map<String, Value>,
    /// More responses, by path and query.
    pages: BTreeMap<String, String>,
}

pub struct Member {
    state: Arc<Mutex<State>>,
    handle: ServerHandle,
}

/// A settled split over these guardians, any `k` of which are enough.
pub fn split(k: u8, holders: &[Ipv4Addr]) -> CustodyStatus {
    let holder =
        |ip: &Ipv4Addr| CustodyHolder { node_id: format!("node-{ip}"), wg_ip: ip.to_string(), lost: false };
    CustodyStatus {
        keeper: "guardians".into(),
        generation: 1,
        begun: 1,
        k,
        n: holders.len() as u8,
        holders: holders.iter().map(holder).collect(),
        state: "settled".into(),
        why: None,
        next_try_seconds: None,
        stale: 0,
    }
}

impl Member {
    pub async fn start(address: Ipv4Addr, port: u16) -> Self {
        let state: Arc<Mutex<State>> = Default::default();
        let shared = Arc::clone(&state);
        let server = HttpServer::new(move || {
            let state = Arc::clone(&shared);
            App::new().default_service(web::to(move |request: HttpRequest, body: web::Bytes| {
                let answer = answer(&mut state.lock().unwrap(), &request, &body);
                async move { answer }
            }))
        });
        let server = server.workers(1).disable_signals().bind((address, port)).unwrap().run();
        let handle = server.handle();
        actix_web::rt::spawn(server);
        Self { state, handle }
    }

    pub fn custody(&self, custody: CustodyStatus) {
        self.state.lock().unwrap().custody = Some(custody);
    }

    pub fn moves_shares(&self, moves: bool) {
        self.state.lock().unwrap().moves_shares = moves;
    }

    pub fn refuses_lists(&self, refuses: bool) {
        self.state.lock().unwrap().refuses_lists = refuses;
    }

    pub fn has_clock_ahead(&self, seconds: u64) {
        self.state.lock().unwrap().clock_ahead_seconds = seconds;
    }

    pub fn cannot_leave(&self) {
        self.state.lock().unwrap().cannot_leave = true;
    }

    /// As after a reboot.
    pub fn forgets_last_list(&self) {
        self.state.lock().unwrap().base.clear();
    }

    /// How many it was sent, accepted or not.
    pub fn deltas(&self) -> usize {
        self.state.lock().unwrap().deltas
    }

    pub fn has_guardian(&self) {
        self.state.lock().unwrap().guardian = Some(true);
    }

    /// As while it is stopped, or starts.
    pub fn guardian_is_down(&self) {
        self.state.lock().unwrap().guardian = Some(false);
    }

    /// It waits for its key.
    pub fn is_locked(&self, interface: Option<WireguardStatus>) {
        let mut state = self.state.lock().unwrap();
        (state.locked, state.custody, state.interface) = (true, None, interface);
    }

    /// What it was told of its peers' endpoints since it was asked last.
    pub fn endpoints(&self) -> Vec<PeerEndpoint> {
        std::mem::take(&mut self.state.lock().unwrap().endpoints)
    }

    /// It knows a list of this revision from somewhere else.
    pub fn knows(&self, revision: u64) {
        self.state.lock().unwrap().lists.push(PeerList { revision, ..PeerList::default() });
    }

    pub fn has_peer(&self, address: Ipv4Addr, public_key: &str) {
        self.state.lock().unwrap().peers.insert(public_key.into(), address);
    }

    pub fn peers(&self) -> usize {
        self.state.lock().unwrap().peers.len()
    }

    pub fn lists(&self) -> Vec<PeerList> {
        self.state.lock().unwrap().lists.clone()
    }

    pub fn last_list(&self) -> Option<PeerList> {
        self.lists().pop()
    }

    pub fn first_statements(&self) -> Vec<String> {
        self.state.lock().unwrap().first_statements.clone()
    }

    pub fn statuses(&self) -> usize {
        self.state.lock().unwrap().statuses
    }

    pub fn update(&self, version: &str, update: Value) {
        self.state.lock().unwrap().update = Some((version.to_owned(), update));
    }

    /// As while it goes down.
    pub fn refuses_updates(&self) {
        self.state.lock().unwrap().refuses_updates = true;
    }

    pub fn refuses_commands(&self) {
        self.state.lock().unwrap().refuses_commands = true;
    }

    pub fn has_new_data(&self, has_some: bool) {
        self.state.lock().unwrap().has_new_data = has_some;
    }

    pub fn fails_next_command_and_reports(&self, fields: Value) {
        self.state.lock().unwrap().after_failure = Some(fields);
    }

    pub fn on_next_command(&self, effect: impl FnOnce() + Send + 'static) {
        self.state.lock().unwrap().effect = Some(Box::new(effect));
    }

    pub fn reports(&self, fields: Value) {
        self.state.lock().unwrap().reported = serde_json::from_value(fields).unwrap();
    }

    pub fn serves(&self, path: &str, body: String) {
        self.state.lock().unwrap().pages.insert(path.into(), body);
    }

    pub fn hides_status(&self) {
        self.state.lock().unwrap().hides_status = true;
    }

    /// Since it was asked last.
    pub fn update_orders(&self) -> Vec<Value> {
        std::mem::take(&mut self.state.lock().unwrap().update_orders)
    }

    pub fn commands(&self) -> Vec<Value> {
        self.state.lock().unwrap().commands.clone()
    }

    pub async fn stop(&self) {
        self.handle.stop(false).await;
    }
}

fn answer(state: &mut State, request: &HttpRequest, body: &[u8]) -> HttpResponse {
    let bearer = request.headers().get("Authorization").map(|value| value.to_str().unwrap().to_owned());
    if bearer != Some(format!("Bearer {AGENT_TOKEN}")) {
        return HttpResponse::Unauthorized().json(json!({ "error": "wrong token" }));
    }
    if let Some(page) = state.pages.get(&request.uri().to_string()) {
        return HttpResponse::Ok().body(page.clone());
    }
    let revision = state.lists.last().map_or(0, |list| list.revision);
    match (request.method().as_str(), request.path()) {
        ("GET", "/v1/agent/status") if state.hides_status => HttpResponse::ServiceUnavailable().finish(),
        ("GET", "/v1/agent/status") => {
            state.statuses += 1;
            HttpResponse::Ok().json(status(state, revision))
        }
        ("GET", AGENT_TASKS_PATH) => HttpResponse::Ok().json(NodeTasks::default()),
        ("POST", "/v1/agent/command") if state.refuses_commands => {
            HttpResponse::Forbidden().json(json!({ "error": "it is not signed" }))
        }
        ("POST", "/v1/agent/command") if state.has_new_data && request.query_string() == KEEP_DATA => {
            HttpResponse::Conflict().json(json!({ "error": "cannot leave", "code": "last_copy" }))
        }
        ("POST", "/v1/agent/command") => {
            if let Some(fields) = state.after_failure.take() {
                state.reported = serde_json::from_value(fields).unwrap();
                return HttpResponse::ServiceUnavailable().finish();
            }
            let order: Value = serde_json::from_slice(body).unwrap();
            state.commands.push(order.clone());
            if let Some(effect) = state.effect.take() {
                effect();
            }
            if state.cannot_leave && order["action"] == "leave" {
                return HttpResponse::InternalServerError()
                    .json(json!({ "error": "cannot erase the volume" }));
            }
            HttpResponse::Ok().json(json!({ "status": "done" }))
        }
        ("POST", AGENT_STATEMENT_PATH) if state.lists.is_empty() => {
            state.first_statements.push(serde_json::from_slice::<OwnerStatement>(body).unwrap().kind);
            HttpResponse::Ok().json(json!({}))
        }
        ("POST", "/v1/agent/update") if state.refuses_updates => {
            HttpResponse::Conflict().json(json!({ "error": "the node is about to reboot" }))
        }
        ("POST", "/v1/agent/update") => {
            state.update_orders.push(serde_json::from_slice(body).unwrap());
            HttpResponse::Ok().json(json!({ "status": "done" }))
        }
        ("PUT", "/v1/agent/endpoints") => {
            let told: Endpoints = serde_json::from_slice(body).unwrap();
            let changed = told.endpoints.len();
            state.endpoints.extend(told.endpoints);
            HttpResponse::Ok().json(EndpointsTaken { changed })
        }
        ("PUT", "/v1/agent/peers") if state.refuses_lists => {
            HttpResponse::InternalServerError().json(json!({ "error": "cannot write the list" }))
        }
        ("PUT", "/v1/agent/peers") => {
            let mut text = String::from_utf8(body.to_vec()).unwrap();
            if let Ok(delta) = serde_json::from_str::<Delta>(&text) {
                state.deltas += 1;
                match delta.apply(&state.base) {
                    Some(whole) => text = whole,
                    None => return HttpResponse::BadRequest().json(json!({ "error": "no list" })),
                }
            }
            let list: PeerList = serde_json::from_str(&text).unwrap();
            let now = jiff::Timestamp::now().as_second().cast_unsigned() + state.clock_ahead_seconds;
            let is_believed = revision <= now + REVISION_SKEW_SECONDS;
            if list.revision < revision && is_believed {
                return HttpResponse::Conflict().json(json!({ "error": format!("{revision} is known") }));
            }
            let mut accepted = json!(PeersAccepted { status: "accepted".into(), revision: list.revision });
            accepted["digest"] = digest(&text).into();
            state.base = text;
            state.peers.retain(|key, _| list.revision == revision || !list.expelled.contains(key));
            if state.moves_shares {
                let staying = list.peers.iter().filter(|peer| peer.guardian && !peer.leaving);
                let holders: Vec<Ipv4Addr> = staying.map(|peer| peer.wg_ip.parse().unwrap()).collect();
                state.custody = Some(split(3, &holders));
            }
            state.lists.push(list);
            HttpResponse::Ok().json(accepted)
        }
        _ => HttpResponse::NotFound().json(json!({ "error": "there is nothing at this path" })),
    }
}

fn status(state: &State, revision: u64) -> Value {
    let service = |healthy| {
        json!({ "state": if healthy { "running" } else { "backoff" }, "healthy": healthy, "pid": 1, "restarts": 0,
            "uptime_seconds": 1, "reason": "", "seccomp": "enforce" })
    };
    let services =
        state.guardian.map_or_else(|| json!({}), |healthy| json!({ "vault-guardian": service(healthy) }));
    let mut status = json!({ "node_id": "n", "version": "1.2.3", "phase": "running", "reason": "",
        "healthy": true, "uptime_seconds": 77, "slot": "a", "wireguard": null, "unlock": null, "alarms": [],
        "services": services, "update": "",
        "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
    if !state.peers.is_empty() {
        let peers = state.peers.iter().map(|(key, address)| {
            json!({ "public_key": key, "allowed_ips": [format!("{address}/32")], "rx_bytes": 0, "tx_bytes": 0,
                "last_handshake_seconds": 1 })
        });
        status["wireguard"] = json!({ "address": "", "public_key": "", "peers": Vec::from_iter(peers) });
    }
    if state.locked {
        (status["phase"], status["wireguard"]) = (json!("waiting-for-peers"), json!(state.interface));
    }
    if let Some((version, update)) = &state.update {
        (status["version"], status["os_update"]) = (json!(version), update.clone());
        // One that has nothing ready any more has just booted.
        status["uptime_seconds"] = json!(if update["state"] == "ready" { 7777 } else { 0 });
    }
    status["peers_revision"] = json!(revision);
    status["custody"] = json!(state.custody);
    if !state.locked {
        status["own_data"] = json!({});
    }
    status.as_object_mut().unwrap().extend(state.reported.clone());
    status
}
