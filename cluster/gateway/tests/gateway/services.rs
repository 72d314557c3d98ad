//! Public names of services, in front of played instances and their agents.

mod connect;
mod https;
mod https_speed;
mod speed;

use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use actix_web::rt::spawn;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use orama_protocol::services::DIRECTORY_FILE;
use orama_protocol::update::RELEASE_PORT;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::harness::agent::FakeAgent;
use crate::harness::{Gateway, Setting, eventually, reaches};

const NAME: &str = "app.example.com";
const PORT: u16 = 8443;
const PATIENCE: Duration = Duration::from_secs(30);

/// The service `app` on the nodes with these numbers.
fn listing(gateway: &Gateway, nodes: &[u8]) -> Value {
    let nodes = Vec::from_iter(nodes.iter().map(|last| gateway.overlay(*last)));
    json!({ "nodes": nodes, "ports": [PORT], "names": [NAME], "tls_port": PORT })
}

fn list(gateway: &Gateway, directory: Value) {
    let file = gateway.folder.path().join(DIRECTORY_FILE);
    orama_files::replace(&file, directory.to_string().as_bytes(), 0o644).unwrap();
}

async fn agent(gateway: &Gateway, last: u8) -> FakeAgent {
    let agent = FakeAgent::start(gateway.overlay(last), RELEASE_PORT).await;
    agent.answers(200, r#"{"app":"ready"}"#);
    agent
}

/// Sends its number, and then whatever it receives.
async fn instance(gateway: &Gateway, last: u8) -> FakeAgent {
    let listener = TcpListener::bind((gateway.overlay(last), PORT)).await.unwrap();
    spawn(async move {
        loop {
            let (mut from, mut to) = listener.accept().await.unwrap().0.into_split();
            spawn(async move {
                to.write_u8(last).await?;
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    agent(gateway, last).await
}

fn hello(name: &str) -> Vec<u8> {
    let roots = rustls::RootCertStore::empty();
    let config = orama_config::trust::client().with_root_certificates(roots).with_no_client_auth();
    let (name, mut bytes) = (name.to_owned().try_into().unwrap(), Vec::new());
    rustls::ClientConnection::new(Arc::new(config), name).unwrap().write_tls(&mut bytes).unwrap();
    bytes
}

async fn send(gateway: &Gateway, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(gateway.public.unwrap()).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// With the number of the instance that answers.
async fn visit(gateway: &Gateway) -> Option<(u8, TcpStream)> {
    let mut stream = send(gateway, &hello(NAME)).await;
    Some((stream.read_u8().await.ok()?, stream))
}

fn raise_file_limit() {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
}

async fn is_closed(mut stream: TcpStream) -> bool {
    timeout(PATIENCE, stream.read_to_end(&mut Vec::new())).await.is_ok()
}

#[actix_web::test]
async fn a_split_hello_arrives_unchanged_behind_the_proxy_header() {
    let gateway = Gateway::start().await;
    let (_agent, mut app) = (instance(&gateway, 2).await, listing(&gateway, &[2]));
    app["proxy_protocol"] = true.into();
    list(&gateway, json!({ "app": app }));
    // In two records, of which the second is sent once the gateway has served a later connection.
    let whole = hello("APP.example.com");
    let record = |part: &[u8]| [&whole[..3], &(part.len() as u16).to_be_bytes()[..], part].concat();
    let (first, second) = (record(&whole[5..40]), record(&whole[40..]));
    let mut stream = send(&gateway, &first).await;
    assert!(visit(&gateway).await.is_some());
    stream.write_all(&second).await.unwrap();
    stream.shutdown().await.unwrap();
    let (from, to) = (stream.local_addr().unwrap().port(), gateway.public.unwrap().port());
    let (header, mut echoed) = (format!("\x02PROXY TCP4 127.0.0.1 127.0.0.1 {from} {to}\r\n"), Vec::new());
    stream.read_to_end(&mut echoed).await.unwrap();
    assert_eq!(echoed, [header.into_bytes(), first, second].concat());
}

#[actix_web::test]
async fn a_visitor_is_served_after_sigterm_until_it_has_finished() {
    use nix::sys::signal::{Signal, kill};
    let mut gateway = Gateway::start().await;
    gateway.stop().await;
    let _agent = instance(&gateway, 2).await;
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let mut program = orama_testing::Process(crate::killed::serve(&mut gateway));
    let (_, mut stream) = visit(&gateway).await.unwrap();
    stream.read_exact(&mut vec![0; hello(NAME).len()]).await.unwrap();

    kill(nix::unistd::Pid::from_raw(program.0.id().cast_signed()), Signal::SIGTERM).unwrap();
    let is_refused = || std::net::TcpStream::connect(gateway.public.unwrap()).is_err();
    orama_testing::wait::until("a closed port", is_refused).await;
    // Left to itself, actix-web would stop all threads 300 ms after its listener has ended.
    for byte in 0..20 {
        stream.write_u8(byte).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), byte);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    drop(stream);
    orama_testing::wait::until("the exit", || program.0.try_wait().unwrap().is_some()).await;
    assert!(program.0.wait().unwrap().success());
}

#[actix_web::test]
async fn it_goes_to_the_first_healthy_node_that_is_listed_and_to_no_other() {
    let gateway = Gateway::start().await;
    // 2 is off, and 5 claims a service that is not placed there.
    let (third, fourth) = (instance(&gateway, 3).await, instance(&gateway, 4).await);
    let _liar = instance(&gateway, 5).await;
    list(&gateway, json!({ "app": listing(&gateway, &[2, 3, 4]) }));
    let (first, mut early) = visit(&gateway).await.unwrap();
    assert_eq!(first, 3);
    third.answers(200, r#"{"app":"unready"}"#);
    let (_, late) = eventually("node 4", async || visit(&gateway).await.filter(|(at, _)| *at == 4)).await;
    fourth.stop().await;
    assert!(is_closed(late).await, "a dead node closes nothing");
    assert!(visit(&gateway).await.is_none());
    // An instance that is only unready keeps its connections.
    early.write_u8(7).await.unwrap();
    early.read_exact(&mut vec![0; hello(NAME).len() + 1]).await.unwrap();
}

#[actix_web::test]
async fn a_silent_agent_on_the_gateways_own_node_cuts_no_visitor() {
    let gateway = Gateway::start().await;
    let (own, other) = (instance(&gateway, 1).await, instance(&gateway, 2).await);
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let (_, distant) = visit(&gateway).await.unwrap();
    list(&gateway, json!({ "app": listing(&gateway, &[1]) }));
    let (_, mut local) = visit(&gateway).await.unwrap();
    // The own agent falls silent first, so it has been silent for longer when the other node counts as dead.
    own.stop().await;
    for _ in 0..3 {
        orama_testing::wait::until("another probe", || !other.heard().is_empty()).await;
    }
    other.stop().await;
    assert!(is_closed(distant).await);
    local.write_u8(7).await.unwrap();
    local.read_exact(&mut vec![0; hello(NAME).len() + 1]).await.unwrap();
    assert_eq!(visit(&gateway).await.unwrap().0, 1);
}

#[actix_web::test]
async fn a_node_whose_agent_is_silent_keeps_its_visitors_while_any_of_them_has_traffic() {
    let gateway = Gateway::start().await;
    let (loaded, other) = (instance(&gateway, 2).await, instance(&gateway, 3).await);
    list(&gateway, json!({ "app": listing(&gateway, &[3]) }));
    let (_, at_other) = visit(&gateway).await.unwrap();
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let ((_, mut busy), (_, mut idle)) = (visit(&gateway).await.unwrap(), visit(&gateway).await.unwrap());
    let echoes = async {
        loop {
            busy.write_u8(7).await.unwrap();
            busy.read_u8().await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    // The loaded node's agent falls silent first, so it has been silent for longer when the other counts as dead.
    let other_dies = async {
        loaded.stop().await;
        for _ in 0..3 {
            orama_testing::wait::until("another probe", || !other.heard().is_empty()).await;
        }
        other.stop().await;
        assert!(is_closed(at_other).await);
    };
    tokio::select! { () = echoes => {}, () = other_dies => {} }
    idle.write_u8(7).await.unwrap();
    idle.read_exact(&mut vec![0; hello(NAME).len() + 1]).await.unwrap();
    assert_eq!(visit(&gateway).await.unwrap().0, 2);
    let _answering = instance(&gateway, 4).await;
    list(&gateway, json!({ "app": listing(&gateway, &[2, 4]) }));
    assert_eq!(visit(&gateway).await.unwrap().0, 4, "a silent node is tried last");
    assert!(is_closed(busy).await, "without traffic the node counts as dead");
}

#[actix_web::test]
async fn every_other_connection_stays_with_the_gateway_or_is_closed() {
    let gateway = Gateway::start().await;
    let (agent, mut app) = (instance(&gateway, 2).await, listing(&gateway, &[2]));
    let give = async |name: &str| {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let given =
            json!({ "name": name, "certificate": made.cert.pem(), "key": made.signing_key.serialize_pem() });
        (gateway.post("/v1/cluster/public-certificate", given).await.0.as_u16(), made.cert.pem())
    };
    let (_, operators) = give("orama.example.com").await;
    app["names"] = json!([NAME, "orama.example.com"]);
    list(&gateway, json!({ "app": app }));
    assert_eq!(give(NAME).await.0, 400);
    let (_, refused) = gateway.post("/v1/cluster/acme", json!({ "name": NAME, "directory": "" })).await;
    assert!(refused.to_string().contains("the service app has this name"), "{refused}");

    let own = std::fs::read_to_string(&gateway.running.as_ref().unwrap().certificate.as_ref().unwrap().1);
    let own = own.unwrap();
    assert!(reaches(&gateway, "127.0.0.1", &own).await && reaches(&gateway, "localhost", &own).await);
    assert!(reaches(&gateway, "orama.example.com", &operators).await);
    assert!(!reaches(&gateway, "unknown.example.com", &own).await);
    let (whole, mut damaged) = (hello(NAME), hello(NAME));
    damaged[5] = 99;
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &damaged[..], &whole[..20]] {
        assert!(is_closed(send(&gateway, bytes).await).await, "{bytes:?}");
    }
    assert!(agent.heard().is_empty(), "none of them was taken for the service's");
}

#[actix_web::test]
async fn six_hundred_visitors_stay_connected_and_displace_no_operator() {
    raise_file_limit();
    let gateway = Gateway::start().await;
    let _agent = instance(&gateway, 2).await;
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let mut visitors = Vec::new();
    for _ in 0..600 {
        visitors.push(visit(&gateway).await.unwrap().1);
    }
    assert_eq!(gateway.get("/v1/fleet/report").await.0, 200);
    visitors[0].write_u8(7).await.unwrap();
    visitors[0].read_exact(&mut vec![0; hello(NAME).len() + 1]).await.unwrap();
}

#[actix_web::test]
async fn a_gateway_without_a_registry_or_a_leader_passes_connections_on_past_silent_ones() {
    let mut gateway = Gateway::configure(Setting { guardians: 0, ..Setting::default() });
    let _agent = instance(&gateway, 2).await;
    list(&gateway, json!({ "app": listing(&gateway, &[2]) }));
    let mut config = gateway.config.clone();
    config.mesh.as_mut().unwrap().endpoint = None;
    config.rqlite = vec![SocketAddrV4::new(gateway.overlay(1), 4011)];
    let running = orama_gateway::start(config, None).await.unwrap();
    gateway.public = running.public;
    // More than it forwards at once.
    let mut silent = Vec::new();
    for _ in 0..300 {
        silent.push(send(&gateway, &[]).await);
    }
    assert_eq!(visit(&gateway).await.unwrap().0, 2);
    assert!(silent[0].try_read(&mut [0]).is_err(), "the visitor waited until they were closed");
    drop(silent);
    running.stop().await;
}
