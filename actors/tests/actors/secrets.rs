//! A rotation on real nodes: the CLI's grant, the grants between nodes, and the header.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use actix_web::{App, HttpServer, web};
use orama_actors::custody::Record;
use orama_actors::registry::ActorRegistry;
use orama_actors::secrets::{self};
use orama_actors::shared::facts::SecretsError;
use orama_actors::shared::facts::{ApiToken, Facts, Member, Scope};
use orama_actors::shared::lifecycle::Load;
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::statements;
use orama_actors::unlock::NodeSetup;
use orama_config::grant::{self, Applicant, Credentials, Entitlement};
use orama_config::statement::{self, Authority};
use orama_mesh::PrivateKey;
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::rotation::{Grant, NodeSecrets, Rotation};
use orama_protocol::statement::Body;
use orama_protocol::update::RELEASE_PORT;
use orama_protocol::{Redacted, node_id};
use orama_volume::{CrashPoint, DataVolume, DirectoryVolume, EarlyState, PeerState, Probe};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::support::enrolled::{provision_as, setup};
use crate::support::guardians::Guardians;
use crate::support::{Node, Options, power_on_with, until};

const PAUSE: Duration = Duration::from_millis(200);

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, last)
}

fn key(last: u8) -> PrivateKey {
    PrivateKey::from_bytes(Zeroizing::new([last; 32]))
}

struct Machine {
    last: u8,
    peer: u8,
    base: tempfile::TempDir,
    guardians: Guardians,
    first_token: [u8; 32],
}

struct Running {
    facts: Facts,
    volume: Arc<DirectoryVolume>,
    node: Node,
}

impl Machine {
    async fn enrolled(last: u8, peer: u8) -> Self {
        let (base, guardians) = (tempfile::tempdir().unwrap(), Guardians::start());
        let address = format!("{}/24", ip(last)).parse().unwrap();
        let mut setup = NodeSetup { node_id: node_id(ip(last)), private_key: key(last), address, ..setup() };
        setup.peers.push(PeerState {
            public_key: key(peer).public().to_string(),
            allowed_ips: vec![format!("{}/32", ip(peer))],
            node_id: Some(node_id(ip(peer))),
            node: true,
            ..setup.peers[0].clone()
        });
        let first_token = setup.agent_token.sha256();
        provision_as(setup, base.path(), &guardians, None).await.unwrap();
        Self { last, peer, base, guardians, first_token }
    }

    async fn boot(&self) -> Running {
        self.boot_with(|registry, record, root| {
            registry.facts.statements.attach(root, Authority::Gateway);
            let ActorRegistry { secrets, facts, services, restarts, .. } = registry;
            secrets::start(secrets, facts, services, record, root, PAUSE, restarts);
        })
        .await
    }

    async fn boot_with(&self, start: impl FnOnce(&ActorRegistry, Record, &Path)) -> Running {
        let volume = Arc::new(DirectoryVolume::power_on(self.base.path()).unwrap());
        let node = power_on_with(volume.clone(), Options::without_gateway(self.guardians.port));
        let (facts, record) = (node.registry.facts.clone(), Record::new(volume.clone(), None));
        start(&node.registry, record.clone(), volume.root());
        node.wait_for(Phase::Running, orama_testing::wait::LIMIT).await;
        facts.statements.read_volume();
        orama_actors::custody::publish_machines(&facts, &record).await.unwrap();
        let peer = Member { wg_ip: ip(self.peer), node_id: node_id(ip(self.peer)), is_node: true };
        facts.set_members(vec![peer], Default::default());
        facts.set_finalized(true);
        Running { facts, volume, node }
    }

    async fn boot_and_serve(&self) -> Running {
        let running = self.boot().await;
        let facts = web::Data::new(running.facts.clone());
        let server = HttpServer::new(move || App::new().app_data(facts.clone()).configure(secrets::routes));
        actix_rt::spawn(
            server.workers(1).disable_signals().bind((ip(self.last), RELEASE_PORT)).unwrap().run(),
        );
        running
    }

    /// Prepares a rotation as the CLI does. Returns the new secret, the statement and this node's grant.
    async fn rotation(&self, running: &Running, epoch: u64) -> (Redacted, Rotation, Grant) {
        let (secret, challenge) = (grant::fresh_secret(epoch).unwrap(), PrivateKey::generate());
        let request = secrets::request(&running.facts, challenge.public()).await.unwrap();
        let wireguard = key(self.last).public();
        let applicant = Applicant::open(&request, &challenge.agree(&wireguard).unwrap()).unwrap();
        let rotation = Rotation {
            epoch,
            issuer: grant::issuer(secret.expose()).to_string(),
            earlier: vec![applicant.issuer.to_string()],
            nodes: [self.last, self.peer].map(|it| (node_id(ip(it)), key(it).public().to_string())).into(),
            after: [(Roles::KIND.to_owned(), 1)].into(),
            ..Rotation::default()
        };
        let granted = grant::issue(
            secret.expose(),
            &applicant,
            &wireguard.to_string(),
            &Entitlement::ControlPlane,
            false,
        );
        (secret, rotation, granted.unwrap())
    }

    fn token(&self, secret: &Redacted) -> [u8; 32] {
        let wireguard = key(self.last).public().to_string();
        Sha256::digest(grant::agent_token(secret.expose(), &node_id(ip(self.last)), &wireguard).expose())
            .into()
    }

    async fn has_switched(&self, running: &Running, secret: &Redacted) {
        let digest = self.token(secret);
        until("the header has the new token", || running.header().agent_token_sha256 == digest).await;
        assert_eq!(running.facts.node.api_token(), Some(ApiToken { digest, scope: Scope::Full }));
        assert_eq!(running.header().first_token_sha256, Some(self.first_token));
        assert_eq!(running.facts.secrets.first_token().unwrap().digest, self.first_token);
        assert!(!running.volume.root().join("agent/cluster.secret").exists());
        let operator =
            orama_actors::shared::keyring::agent_token(running.volume.root()).unwrap().operator_sha256();
        let held =
            || running.volume.read_held().unwrap().and_then(|(held, _)| held.operator_sha256().copied());
        until("the guardian has the new token", || held() == Some(operator)).await;
    }
}

impl Running {
    async fn hears(&self, body: &impl Body) {
        self.facts.statements.accept(statement::draft("cluster", 1, body).unwrap()).await.unwrap();
    }

    fn status(&self) -> NodeSecrets {
        self.facts.secrets.status().unwrap_or_default()
    }

    fn header(&self) -> EarlyState {
        let Ok(Probe::Enrolled { state, .. }) = self.volume.probe() else { panic!("not enrolled") };
        state
    }
}

#[actix::test]
async fn a_second_node_prepares_and_switches_by_itself() {
    let (one, two) = (Machine::enrolled(61, 62).await, Machine::enrolled(62, 61).await);
    let (first, second) = (one.boot_and_serve().await, two.boot_and_serve().await);
    let (secret, rotation, granted) = one.rotation(&first, 1).await;
    let refusal = async || secrets::accept(&first.facts, granted.clone()).await.unwrap_err().status();
    assert_eq!(refusal().await, 403, "without the owner's statement");
    first.hears(&rotation).await;
    assert!(matches!(secrets::commit(&first.facts, 1).await, Err(SecretsError::NotPrepared(1))));
    secrets::accept(&first.facts, granted.clone()).await.unwrap();

    second.hears(&rotation).await;
    let says = |text: &str| second.status().problem.is_some_and(|problem| problem.contains(text));
    until("the holder waits for the roles", || says("until the owner's roles statement has arrived")).await;
    first.hears(&Roles::default()).await;
    until("the second node is prepared", || second.status().prepared == Some(1)).await;
    assert_eq!((second.status().epoch, second.facts.node.api_token().unwrap().digest), (0, two.first_token));

    for _repeated in 0..2 {
        secrets::commit(&first.facts, 1).await.unwrap();
    }
    one.has_switched(&first, &secret).await;
    two.has_switched(&second, &secret).await;
    assert_eq!((second.status().epoch, second.status().prepared), (1, None));
}

#[actix::test]
async fn a_power_cut_after_the_grant_and_one_before_the_header_are_resumed() {
    let machine = Machine::enrolled(63, 64).await;
    let running = machine.boot().await;
    let (secret, rotation, granted) = machine.rotation(&running, 1).await;
    running.hears(&rotation).await;
    secrets::accept(&running.facts, granted).await.unwrap();
    running.volume.cut_power();
    running.facts.set_volume_ready(false);

    let running = machine.boot().await;
    running.volume.crash_at(CrashPoint::BeforeRecord);
    secrets::commit(&running.facts, 1).await.unwrap();
    until("the power goes", || running.volume.probe().is_err()).await;
    running.facts.set_volume_ready(false);

    machine.has_switched(&machine.boot().await, &secret).await;
}

#[actix::test]
async fn a_node_that_the_rotation_omits_gets_passwords_only_once_it_holds_the_new_secrets() {
    for (own, peer, is_worker) in [(65, 66, false), (67, 68, true)] {
        let (one, two) = (Machine::enrolled(own, peer).await, Machine::enrolled(peer, own).await);
        let (first, second) = (one.boot_and_serve().await, two.boot_and_serve().await);
        let (secret, mut rotation, granted) = one.rotation(&first, 1).await;
        let (id, mut roles) = (node_id(ip(peer)), Roles::default());
        rotation.nodes.remove(&id);
        roles.set(&id, &key(peer).public().to_string(), NodeRole::worker_if(is_worker));
        for node in [&first, &second] {
            node.hears(&roles).await;
            node.hears(&rotation).await;
            orama_actors::custody::publish_machines(&node.facts, &Record::new(node.volume.clone(), None))
                .await
                .unwrap();
        }
        secrets::accept(&first.facts, granted).await.unwrap();
        secrets::commit(&first.facts, 1).await.unwrap();
        let is_refused = || second.status().problem.is_some_and(|it| it.contains("does not list"));
        until("the omitted node has asked with its old secret", is_refused).await;
        let is_asked = || orama_actors::shared::roles::may_ask(&first.facts, &id, "vault-guardian");
        assert!(!is_asked());

        // Give the omitted node the credentials that it would have if it had been enrolled after the
        // rotation.
        let credentials = match is_worker {
            true => Credentials::for_worker(secret.expose(), &id, &Default::default()).unwrap(),
            false => orama_actors::shared::keyring::credentials(first.volume.root()).unwrap(),
        };
        orama_actors::shared::keyring::provision(second.volume.root(), &credentials).unwrap();
        until("it has proven that", is_asked).await;
    }
}

#[actix::test]
async fn a_node_rotates_during_a_soak_period() {
    let machine = Machine::enrolled(69, 70).await;
    let running = machine.boot().await;
    let (_, rotation, granted) = machine.rotation(&running, 1).await;
    running.hears(&rotation).await;
    running.facts.set_finalized(false);
    secrets::request(&running.facts, key(1).public()).await.unwrap();
    secrets::accept(&running.facts, granted).await.unwrap();
}

#[actix::test]
async fn a_rotation_continues_after_a_panic_of_either_actor() {
    let machine = Machine::enrolled(71, 72).await;
    let reader = Default::default();
    let start = |ActorRegistry { facts, services, finalizer, restarts, .. }: &ActorRegistry,
                 record: Record,
                 root: &Path| {
        statements::start(&reader, facts, (record.clone(), None), root, finalizer.clone(), PAUSE, restarts);
        secrets::start(&Default::default(), facts, services, record, root, PAUSE, restarts);
    };
    let running = machine.boot_with(start).await;
    reader.ask(Load).await.unwrap();
    let (secret, rotation, granted) = machine.rotation(&running, 1).await;
    running.hears(&rotation).await;
    secrets::accept(&running.facts, granted).await.unwrap();
    for name in ["statements", "secrets"] {
        let tasks = running.node.registry.restarts.tasks().all();
        let task = tasks.iter().find(|task| task.name() == name).unwrap();
        task.inject_panic();
        let is_back = || (task.status().restarts, task.status().state) == (1, orama_runtime::State::Running);
        until("the actor is rebuilt", is_back).await;
    }
    assert_eq!(running.facts.statements.report(false).await.unwrap().held[Rotation::KIND].sequence, 1);
    assert_eq!(running.status().prepared, Some(1));
    secrets::commit(&running.facts, 1).await.unwrap();
    machine.has_switched(&running, &secret).await;
}
