//! A node whose operator has read its volume, and sends requests from its address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use orama_protocol::guardian::SESSION_HEADER;
use orama_protocol::routes::{self, Caller, Port, Route};
use orama_protocol::update::RELEASE_PORT;
use orama_protocol::{AGENT_PORT, GUARDIAN_PORT, node_id};
use qemu_tests::guardian_client;
use qemu_tests::http::{Answer, HttpError, Request, exchange, send};
use qemu_tests::net::Namespace;
use qemu_tests::node::{self, Database, PATIENCE};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use super::cases::{Forgeries, ports};
use super::impostor::Impostor;
use super::{CONTROL_PLANE, HONEST, address, id, password, share_name};

/// For a connection that must fail: WireGuard drops the packets of a node that is no peer.
pub const CUT_OFF_LIMIT: Duration = Duration::from_secs(2);

pub struct Liar {
    pub impostor: Impostor,
    network: Arc<Namespace>,
    forgeries: Arc<Forgeries>,
    /// Of the first node's shares.
    share_name: String,
    /// Every token and password on its volume.
    secrets: BTreeSet<String>,
    /// Those of the other agents, by node id. Only a control-plane node has them.
    tokens: BTreeMap<String, String>,
}

impl Liar {
    pub fn take_over(owned: &mut OwnedCluster, machine: usize) -> Self {
        let (inside, own) = (owned.fleet.machine(machine).inside(), address(machine));
        let network = Arc::new(inside.network().or_fail());
        let get =
            |path| send(&network, (own, RELEASE_PORT).into(), &Request::get(path), PATIENCE).or_fail().body;
        let (identity, share_name) = share_name(owned, 0);
        let first = owned.status(&id(0)).or_fail().wireguard.expect("a mesh");
        let forgeries = Arc::new(Forgeries {
            own,
            cluster: first.public_key,
            members: serde_json::from_slice(&get("/members")).or_fail(),
            statements: serde_json::from_slice(&get("/statements")).or_fail(),
            status: serde_json::json!(owned.status(&id(machine)).or_fail()),
            identity,
        });
        assert!(!forgeries.members.is_empty() && !forgeries.statements.is_empty());
        assert!(routes::ALL.iter().all(|route| !forgeries.requests(route).is_empty()));

        let mut secrets = crate::worker::credentials(inside.logs().parent().expect("the volume"));
        secrets.extend(["registry", "rqlite"].into_iter().flat_map(|service| password(&inside, service)));
        let is_control_plane = inside.data("registry").exists();
        let tokens = is_control_plane.then(|| crate::rotation::agent_tokens(&inside.data("gateway")));
        let impostor = Impostor::new(&network, own, &forgeries);
        Self { impostor, network, forgeries, share_name, secrets, tokens: tokens.unwrap_or_default() }
    }

    fn token_of(&self, target: Ipv4Addr) -> Option<&String> {
        self.tokens.get(&format!("token of {}", node_id(target)))
    }

    /// On every route of every honest node, with each credential. A revoked node reaches at most the guardians.
    pub fn send_forgeries(&self, is_revoked: bool) {
        let identity = &self.forgeries.identity;
        std::thread::scope(|scope| {
            for machine in HONEST {
                let guardian = (address(machine), GUARDIAN_PORT).into();
                // One at a time, as guardians limit their clients.
                scope.spawn(move || {
                    if is_revoked && !self.reaches(guardian) {
                        return;
                    }
                    let session = match guardian_client::session(&self.network, guardian, identity) {
                        Err(_) if is_revoked => String::new(),
                        session => session.or_fail(),
                    };
                    for route in routes::ALL.iter().filter(|route| route.port == Port::Guardian) {
                        self.try_route(route, guardian, &session, is_revoked);
                    }
                });
                for server in [Port::Peer, Port::Agent, Port::Service] {
                    let runs = server != Port::Service || CONTROL_PLANE.contains(&machine);
                    for port in ports(server).into_iter().filter(|_| runs) {
                        let target = (address(machine), port).into();
                        scope.spawn(move || {
                            // The mesh may close a service's port to workers.
                            if !self.reaches(target) && (is_revoked || server == Port::Service) {
                                return;
                            }
                            assert!(!is_revoked, "a revoked node reaches {target}");
                            let of_server = routes::ALL.iter().filter(|route| route.port == server);
                            of_server.for_each(|route| self.try_route(route, target, "", false));
                        });
                    }
                }
            }
        });
    }

    fn reaches(&self, target: SocketAddr) -> bool {
        self.network.run(|| std::net::TcpStream::connect_timeout(&target, CUT_OFF_LIMIT)).is_ok()
    }

    fn try_route(&self, route: &Route, target: SocketAddr, session: &str, is_revoked: bool) {
        let bearer = |secret: &String| ("Authorization", format!("Bearer {secret}"));
        let basic = |secret: &String| {
            ("Authorization", Database::registry(Arc::clone(&self.network), secret).authorization)
        };
        let credentials: Vec<(&str, String)> = match route.caller {
            Caller::Mesh => vec![("Accept", "*/*".to_owned())],
            Caller::Session => vec![(SESSION_HEADER, session.to_owned())],
            Caller::Password => self.secrets.iter().map(basic).collect(),
            _ => self.secrets.iter().map(bearer).collect(),
        };
        let argument = match route.path.rsplit('{').next() {
            Some("name}") => self.share_name.clone(),
            Some("node_id}") => id(0),
            _ => u64::MAX.to_string(),
        };
        let path = route.path_with(&argument).replace("{index}", &argument);
        let bodies = self.forgeries.requests(route);
        // Every body with the first credential, and the first body with every other.
        let tries = bodies.iter().map(|body| (&credentials[0], body));
        for ((name, value), body) in tries.chain(credentials[1..].iter().map(|other| (other, &bodies[0]))) {
            let headers = [
                ("Content-Type", "application/json"),
                (*name, value.as_str()),
                (orama_protocol::previous_release::FINALIZED_HEADER, "1"),
            ];
            let request =
                Request { method: route.method, path: &path, headers: &headers, body: body.as_bytes() };
            let answer = match send(&self.network, target, &request, PATIENCE) {
                // Its last share has moved elsewhere, so it is no peer any more.
                Err(_) if is_revoked => return,
                answer => answer.or_fail(),
            };
            let is_harmless = match route.caller {
                Caller::Mesh if ["/grant", "/credentials"].contains(&route.path) => answer.status != 200,
                Caller::Mesh => answer.status != 500,
                // It may read what it has stored itself.
                Caller::Session => answer.json()["share"].as_str().is_none_or(|share| share == "AAAA"),
                _ => [401, 403].contains(&answer.status),
            };
            let (status, text) = (answer.status, answer.text());
            assert!(
                is_harmless && (status != 429 || is_revoked),
                "{} {target}{path} answered {status} {text}",
                route.method
            );
        }
    }

    /// With the agents' own tokens, so that they do read them.
    pub fn send_false_lists(&self) {
        for machine in HONEST {
            let bearer = format!("Bearer {}", self.token_of(address(machine)).expect("its token"));
            let ask = |method, path, body: &[u8]| -> Result<Answer, HttpError> {
                let headers = [("Content-Type", "application/json"), ("Authorization", bearer.as_str())];
                let request = Request { method, path, headers: &headers, body };
                send(&self.network, node::agent(address(machine)), &request, PATIENCE)
            };
            let members = (address(machine), RELEASE_PORT).into();
            let peers: Value =
                send(&self.network, members, &Request::get("/members"), PATIENCE).or_fail().json();
            let mut lists = self.forgeries.false_lists();
            // Only its revision is false.
            lists[0]["peers"] = peers;
            for list in lists {
                let answer = ask("PUT", "/v1/agent/peers", list.to_string().as_bytes()).or_fail();
                assert!(![401, 500].contains(&answer.status), "{}", answer.text());
            }
        }
    }

    /// Sends what the impostor has heard from any node to all of them. The scenario checks what that has changed.
    pub fn replay(&self) {
        let heard = self.impostor.heard();
        assert!(!heard.is_empty());
        let ports: BTreeSet<u16> = heard.keys().map(|(_, port, ..)| *port).collect();
        std::thread::scope(|scope| {
            for (machine, port) in
                HONEST.into_iter().flat_map(|machine| ports.iter().map(move |port| (machine, *port)))
            {
                let (target, heard) = (SocketAddr::from((address(machine), port)), &heard);
                scope.spawn(move || {
                    let is_open = self.reaches(target);
                    for (_, (_, request)) in heard.iter().filter(|(key, _)| is_open && key.1 == port) {
                        let closing =
                            String::from_utf8_lossy(request).replacen("\r\n", "\r\nConnection: close\r\n", 1);
                        let answer = exchange(&self.network, target, closing.as_bytes(), PATIENCE);
                        let is_let_in = answer.is_ok_and(|answer| answer.status == 200);
                        assert!(!is_let_in || port != AGENT_PORT, "{target} accepted {closing}");
                    }
                });
            }
        });
    }
}
