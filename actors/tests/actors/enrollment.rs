//! Enrollment of a whole node (directory volume, real guardians) by a scripted gateway over real TLS.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::support::gateway::{self, Gateway};
use crate::support::guardians::Guardians;
use crate::support::{Options, power_on, power_on_checking};
use orama_actors::enroll::introduction::UseGateway;
use orama_actors::enroll::preflight::Conditions;
use orama_actors::enroll::{EnrollMode, Pin};
use orama_actors::shared::facts::Scope;
use orama_actors::shared::lifecycle::ShutDown;
use orama_actors::shared::lifecycle::machine::{Exit, Phase};
use orama_protocol::enroll::{ENROLL_FRAME_LIMIT_BYTES, GatewayIntroduction, GatewayMessage, NodeMessage};
use orama_testing::wait::until;
use orama_volume::DirectoryVolume;
use orama_wallet::SecretKey;
use orama_wallet::statement::{self, UtcSeconds};

const SOON: Duration = orama_testing::wait::LIMIT;

fn options(gateway: &Gateway, guardians: &Guardians) -> Options {
    Options {
        guardian_port: guardians.port,
        gateway_url: gateway.url.clone(),
        pin: gateway.authority.clone(),
        mode: EnrollMode::Websocket,
        owner: None,
        custody: false,
        network: true,
        peer_wait: None,
    }
}

#[actix::test]
async fn a_node_enrolls_runs_and_comes_back_after_a_reboot() {
    let (mut gateway, guardians) = (Gateway::start().await, Guardians::start());
    let base = tempfile::tempdir().unwrap();
    let node = power_on(base.path(), options(&gateway, &guardians));
    node.wait_for(Phase::Enrolling, SOON).await;

    let mut socket = gateway.socket().await;
    let (code, _) = socket.hello().await;
    assert_eq!(code, node.code().await, "the gateway hears the code of the console");
    socket.say(&GatewayMessage::Waiting).await;
    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    let NodeMessage::Accepted { agent_token } = socket.heard().await else { panic!("not accepted") };
    assert_eq!(
        node.registry.facts.node.get().phase,
        Phase::Enrolling,
        "nothing is made before the gateway's word"
    );
    socket.say(&GatewayMessage::Registered).await;
    assert!(matches!(socket.outcome().await, NodeMessage::Provisioned));
    socket.closed().await;
    node.wait_for(Phase::Running, SOON).await;

    for line in [
        "wireguard orama0 up, address 127.0.0.4/24, 1 peers",
        "volume formatted",
        "key split 3 of 5, generation 1, stored on 5 guardians",
        "volume open",
        "all services spawned",
    ] {
        assert!(
            node.console.lines().iter().any(|said| said == line),
            "no `{line}`: {:?}",
            node.console.lines()
        );
    }
    let token = node.registry.facts.node.get().api_token.unwrap();
    assert_eq!(token.scope, Scope::Full);
    let digest: [u8; 32] = {
        use sha2::Digest;
        sha2::Sha256::digest(agent_token.expose()).into()
    };
    assert_eq!(token.digest, digest, "the API takes the token that the gateway got");
    until("port 9999 is closed", || std::net::TcpStream::connect(node.page).is_err()).await;

    std::fs::write(base.path().join("mounted/kept"), "written before the reboot").unwrap();
    node.registry.boot.ask(ShutDown { exit: Exit::Reboot, why: "a test".into() }).await.unwrap().unwrap();
    node.wait_for(Phase::Rebooting, SOON).await;
    until("the reboot", || node.power.0.lock().unwrap().is_some()).await;
    assert_eq!(node.power.0.lock().unwrap().as_deref(), Some("reboot: a test"));
    assert!(!base.path().join("mounted").exists(), "the volume was closed");

    let handshakes = gateway.handshakes();
    let again = power_on(base.path(), options(&gateway, &guardians));
    again.wait_for(Phase::Running, SOON).await;
    assert_eq!(
        std::fs::read_to_string(base.path().join("mounted/kept")).unwrap(),
        "written before the reboot"
    );
    assert!(again.console.says("shares gathered 3 of 5"));
    assert!(!again.console.says("registration code"), "an enrolled node shows no code");
    assert!(std::net::TcpStream::connect(again.page).is_err(), "and opens no port 9999");
    assert_eq!(again.registry.facts.node.get().api_token.unwrap().digest, digest);
    assert_eq!(gateway.handshakes(), handshakes, "an enrolled node called the gateway");
}

/// The image names no gateway, so the owner introduces one. The node still refuses a configuration that lacks
/// the owner's admission.
#[actix::test]
async fn a_gateway_that_the_owner_names_must_bring_his_word_for_the_node() {
    let (mut gateway, guardians) = (Gateway::start().await, Guardians::start());
    let base = tempfile::tempdir().unwrap();
    let wallet = SecretKey::from_bytes(&[7; 32]).unwrap();
    let owner = Some(wallet.public_key().address());
    let alone = Options { gateway_url: String::new(), owner, ..options(&gateway, &guardians) };
    let node = power_on(base.path(), alone);
    node.wait_for(Phase::Enrolling, SOON).await;
    until("the node shows its key", || node.console.says("(WireGuard key ")).await;

    let line = node.console.lines().into_iter().find(|line| line.contains("(WireGuard key ")).unwrap();
    let key = line.split("(WireGuard key ").nth(1).unwrap().trim_end_matches(')');
    let Pin::Fingerprint(certificate) = gateway.fingerprint else { panic!("a fingerprint") };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let statement = statement::Gateway {
        wireguard: key.parse().unwrap(),
        url: gateway.url.parse().unwrap(),
        certificate,
        valid_until: UtcSeconds::from_unix_seconds(now + 600).unwrap(),
    };
    let statement = statement.to_string();
    let signature = wallet.sign(&statement).to_string();
    let named = GatewayIntroduction { statement, signature, successions: None };
    node.registry.enroll.ask(UseGateway(named.clone())).await.unwrap().unwrap();
    let mut socket = gateway.socket().await;
    assert_eq!(socket.hello().await.1, key);
    // A replay of the introduction, as by an attacker on the same network, must not disturb the connection.
    node.registry.enroll.ask(UseGateway(named)).await.unwrap().unwrap();
    socket.say(&GatewayMessage::Waiting).await;
    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    let NodeMessage::Refused { reason, .. } = socket.heard().await else { panic!("not refused") };
    assert!(reason.contains("no admission signed by the owner"), "{reason}");
    assert_eq!(gateway.handshakes(), 1, "it connected before the introduction, or again after the repeat");
}

#[actix::test]
async fn a_bad_configuration_is_refused_and_the_node_stays_enrollable() {
    let (mut gateway, guardians) = (Gateway::start().await, Guardians::start());
    let base = tempfile::tempdir().unwrap();
    let node = power_on(base.path(), options(&gateway, &guardians));
    let mut socket = gateway.socket().await;
    socket.hello().await;
    socket.say(&GatewayMessage::Waiting).await;
    let mut config = gateway::config();
    config.peers.truncate(2);
    socket.say(&GatewayMessage::Configure { config, recovery: None }).await;
    let NodeMessage::Refused { reason, .. } = socket.heard().await else { panic!("not refused") };
    assert!(reason.contains("peers names 2 guardians"), "{reason}");
    assert_eq!(node.registry.facts.node.get().phase, Phase::Enrolling);
    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    assert!(matches!(socket.heard().await, NodeMessage::Accepted { .. }));
}

#[actix::test]
async fn a_machine_that_would_be_stranded_is_refused_until_that_is_fixed() {
    let (mut gateway, guardians) = (Gateway::start().await, Guardians::start());
    let base = tempfile::tempdir().unwrap();
    let overlap = Arc::new(Mutex::new(Some("10.0.0.4 is in the mesh network".to_owned())));
    let current = Arc::clone(&overlap);
    let survey = move || Conditions { overlap: current.lock().unwrap().clone(), ..Conditions::default() };
    let volume = Arc::new(DirectoryVolume::power_on(base.path()).unwrap());
    let node = power_on_checking(volume, options(&gateway, &guardians), Some(Arc::new(survey)));
    let mut socket = gateway.socket().await;
    socket.hello().await;
    socket.say(&GatewayMessage::Waiting).await;
    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    let NodeMessage::Refused { reason, .. } = socket.heard().await else { panic!("not refused") };
    assert_eq!(Some(reason), overlap.lock().unwrap().take());
    assert!(!base.path().join("header.json").exists(), "nothing was formatted");

    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    assert!(matches!(socket.heard().await, NodeMessage::Accepted { .. }));
    socket.say(&GatewayMessage::Registered).await;
    assert!(matches!(socket.outcome().await, NodeMessage::Provisioned));
    node.wait_for(Phase::Running, SOON).await;
}

#[actix::test]
async fn messages_out_of_turn_oversize_and_garbage_end_the_socket_and_nothing_else() {
    let (mut gateway, guardians) = (Gateway::start().await, Guardians::start());
    let base = tempfile::tempdir().unwrap();
    let node = power_on(base.path(), options(&gateway, &guardians));
    let mut socket = gateway.socket().await;
    socket.hello().await;
    socket.say(&GatewayMessage::Registered).await;
    socket.closed().await;

    let mut socket = gateway.socket().await;
    socket.hello().await;
    socket.text("x".repeat(ENROLL_FRAME_LIMIT_BYTES + 1)).await;
    socket.closed().await;

    let mut socket = gateway.socket().await;
    socket.hello().await;
    socket.text("{\"type\":\"format-everything\"}".into()).await;
    socket.closed().await;

    let mut socket = gateway.socket().await;
    let (first, key) = socket.hello().await;
    socket.say(&GatewayMessage::Rejected { reason: "code is taken".into() }).await;
    let (second, same_key) = socket.hello().await;
    assert_ne!(first, second, "a rejected code is replaced");
    assert_eq!(key, same_key);
    assert_eq!(node.registry.facts.node.get().phase, Phase::Enrolling);
    assert!(!base.path().join("header.json").exists(), "nothing was formatted");
}

#[actix::test]
async fn only_the_pinned_gateway_is_talked_to() {
    let (mut gateway, guardians) = (Gateway::start().await, Guardians::start());
    let other = Gateway::start().await;
    for pin in [other.authority.clone(), Pin::Fingerprint([7; 32])] {
        let gateway = Gateway::start().await;
        let base = tempfile::tempdir().unwrap();
        let node = power_on(base.path(), Options { pin, ..options(&gateway, &guardians) });
        node.wait_for(Phase::Enrolling, SOON).await;
        until("the node has given up a handshake and tries again", || gateway.handshakes() > 1).await;
        assert!(!gateway.has_new_socket());
    }
    let base = tempfile::tempdir().unwrap();
    let pin = gateway.fingerprint.clone();
    let _node = power_on(base.path(), Options { pin, ..options(&gateway, &guardians) });
    gateway.socket().await.hello().await;
}

#[actix::test]
async fn a_guardian_that_is_down_fails_the_enrollment_and_a_new_code_comes() {
    let (mut gateway, mut guardians) = (Gateway::start().await, Guardians::start());
    guardians.stop(2).await;
    let base = tempfile::tempdir().unwrap();
    let node = power_on(base.path(), options(&gateway, &guardians));
    let mut socket = gateway.socket().await;
    let (first, _) = socket.hello().await;
    socket.say(&GatewayMessage::Waiting).await;
    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    assert!(matches!(socket.heard().await, NodeMessage::Accepted { .. }));
    socket.say(&GatewayMessage::Registered).await;
    let NodeMessage::Failed { reason } = socket.outcome().await else { panic!("not failed") };
    assert!(reason.contains("node-127.0.0.13 unreachable"), "{reason}");
    let (second, _) = socket.hello().await;
    assert_ne!(first, second);
    node.wait_for(Phase::Enrolling, SOON).await;

    // The same node enrolls once the guardian is back, and formats the unfinished volume again.
    guardians.restart(2);
    socket.say(&GatewayMessage::Waiting).await;
    socket.say(&GatewayMessage::Configure { config: gateway::config(), recovery: None }).await;
    assert!(matches!(socket.heard().await, NodeMessage::Accepted { .. }));
    socket.say(&GatewayMessage::Registered).await;
    assert!(matches!(socket.outcome().await, NodeMessage::Provisioned));
    node.wait_for(Phase::Running, SOON).await;
}
