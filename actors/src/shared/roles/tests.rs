//! Tests of roles and entitlements with the shipped profiles, and a directory in place of the volume.

use std::sync::Arc;

use orama_config::settings::Document;
use orama_config::statement::{Authority, draft};
use orama_mesh::{PrivateKey, PublicKey};
use orama_policy::JoinAs;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::rotation::NodeSecrets;
use orama_volume::vault::Vault;
use orama_wallet::invite::{Invite, SignedInvite};
use orama_wallet::statement::Admission;

use super::*;
use crate::registry::ActorRegistry;
use crate::service::seat::Seat;
use crate::settings::Shipped;
use crate::shared::admission::Door;
use crate::shared::admission::invited::{self, HOLDER, OWNER, key};
use crate::shared::facts::publisher::Publisher;
use crate::shared::facts::{GATEWAY, REGISTRY};
use crate::shared::facts::{Identity, Machine};
use crate::stand_in;

const SECRET: &str = "the cluster's secret";
const OWN: u8 = 1;
const BY_OWNER: u8 = 2;
const INVITED: u8 = 3;

fn id(last: u8) -> String {
    format!("node-10.0.0.{last}")
}

fn wireguard(last: u8) -> PublicKey {
    PrivateKey::from_bytes([last; 32].into()).public()
}

fn machine(last: u8) -> Machine {
    let [own, cluster] = [last, OWN].map(|last| wireguard(last).to_string().parse().unwrap());
    let admitted = Admission { node: id(last).parse().unwrap(), wireguard: own, cluster };
    let admission = if last == INVITED {
        let invite =
            Invite { worker: true, ..invited::invite(&id(last), wireguard(OWN), OWNER).invite().clone() };
        let signed = SignedInvite::new(invite.clone(), key(OWNER).sign(&invite.to_string())).unwrap();
        signed
            .sign(&key(HOLDER), &admitted.to_string())
            .countersign(&key(invited::GATEWAY), &admitted)
            .to_string()
    } else {
        key(OWNER).sign(&admitted.to_string()).to_string()
    };
    Machine {
        public_key: wireguard(last).to_string(),
        admission: Some(admission),
        is_leaving: false,
        is_dismissed: false,
    }
}

struct Node {
    facts: Facts,
    volume: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let (volume, ActorRegistry { facts, services, .. }) =
            (tempfile::tempdir().unwrap(), ActorRegistry::default());
        Vault::at(volume.path()).create().unwrap();
        Vault::at(volume.path()).write_cluster_secret(SECRET).unwrap();
        facts.set_identity(Identity { node_id: id(OWN), wg_ip: [10, 0, 0, OWN].into(), first: Some(true) });
        facts.set_wireguard_key(wireguard(OWN));
        facts.statements.attach(volume.path(), Authority::Gateway);
        let door =
            Door::new(Some(key(OWNER).public_key().address()), &wireguard(OWN).to_string(), Vec::new());
        let others = [BY_OWNER, INVITED].map(|last| (id(last), machine(last)));
        facts.membership.edit_machines(|it| (it.door, it.others) = (Some(door), others.into()));
        let profiles = orama_policy::load_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../policies"));
        let shipped = profiles.unwrap().policies.into_iter().map(|policy| Shipped {
            release: Arc::new(ReleaseProfile { service: policy.name.clone(), ..Default::default() }),
            policy: Arc::new(policy),
        });
        let shipped = Vec::from_iter(shipped);
        stand_in::start_settings(&facts, &services, &shipped, volume.path());
        let node = Self { facts, volume };
        node.reboot();
        node
    }

    fn reboot(&self) {
        self.facts.set_volume_ready(true);
    }

    async fn appoints(&self, sequence: u64, (node, machine): (u8, u8), role: NodeRole) {
        let mut roles = Roles::default();
        roles.set(&id(node), &wireguard(machine).to_string(), role);
        self.facts.statements.accept(draft("ours", sequence, &roles).unwrap()).await.unwrap();
        self.reboot();
    }

    fn grants(&self, last: u8) -> Option<Entitlement> {
        NodeRoles::from(&self.facts).entitlement_of(&id(last), &wireguard(last).to_string())
    }

    fn services_of(&self, last: u8) -> Vec<String> {
        self.facts
            .profiles
            .in_use()
            .into_keys()
            .filter(|name| self.facts.placement.runs_on(&id(last), name))
            .collect()
    }
}

fn worker(secrets: &[&str]) -> Option<Entitlement> {
    Some(Entitlement::Worker(secrets.iter().map(|name| (*name).to_owned()).collect()))
}

#[actix::test]
async fn only_the_owner_gives_a_machine_the_cluster_secret() {
    let node = Node::new();
    assert_eq!(
        [BY_OWNER, INVITED, 4].map(|last| node.grants(last)),
        [Some(Entitlement::ControlPlane), worker(&[]), None]
    );
    assert_eq!(
        NodeRoles::from(&node.facts).entitlement_of(&id(BY_OWNER), &wireguard(INVITED).to_string()),
        None
    );

    node.appoints(1, (INVITED, 9), NodeRole::ControlPlane).await;
    assert_eq!(node.grants(INVITED), worker(&[]), "the promotion of an earlier machine with its id");
    node.appoints(2, (INVITED, INVITED), NodeRole::ControlPlane).await;
    assert_eq!(node.grants(INVITED), Some(Entitlement::ControlPlane));
    node.appoints(3, (BY_OWNER, BY_OWNER), NodeRole::Worker).await;
    assert_eq!([BY_OWNER, INVITED].map(|last| node.grants(last)), [worker(&[]), worker(&[])]);

    let is_asked = |last| may_ask(&node.facts, &id(last), REGISTRY);
    assert_eq!(
        [OWN, BY_OWNER, INVITED, 4].map(is_asked),
        [true, false, false, false],
        "who sees the password"
    );

    for forged in [None, machine(BY_OWNER).admission] {
        node.facts.membership.edit_machines(|it| it.others.get_mut(&id(INVITED)).unwrap().admission = forged);
        assert_eq!(node.grants(INVITED), None);
        node.reboot();
        assert!(!is_asked(INVITED), "a list cannot make a worker pass for a control-plane node");
    }
    node.appoints(4, (BY_OWNER, BY_OWNER), NodeRole::ControlPlane).await;
    node.facts.membership.edit_machines(|it| it.others.get_mut(&id(INVITED)).unwrap().admission = None);
    node.reboot();
    assert_eq!([BY_OWNER, INVITED].map(is_asked), [true, false], "a lost admission promotes nobody");
}

#[actix::test]
async fn a_node_that_joins_after_a_rotation_sends_no_password_until_it_knows_the_roles() {
    let node = Node::new();
    node.facts
        .secrets
        .state(Publisher::for_test())
        .status
        .send_replace(Some(NodeSecrets { epoch: 1, ..NodeSecrets::default() }));
    let is_asked = || may_ask(&node.facts, &id(BY_OWNER), REGISTRY);
    assert!(!is_asked());
    let nodes = [(id(BY_OWNER), wireguard(BY_OWNER).to_string())].into();
    let rotation = Rotation { epoch: 1, after: [("roles".into(), 1)].into(), nodes, ..Rotation::default() };
    node.facts.statements.accept(draft("ours", 1, &rotation).unwrap()).await.unwrap();
    assert!(!is_asked());
    node.appoints(1, (INVITED, INVITED), NodeRole::Worker).await;
    assert!(is_asked());
}

#[actix::test]
async fn a_machine_that_the_rotation_omits_gets_no_password_though_it_is_still_a_member() {
    let node = Node::new();
    for (epoch, (listed, machine), is_asked) in
        [(1, (BY_OWNER, BY_OWNER), true), (2, (INVITED, INVITED), false), (3, (BY_OWNER, 9), false)]
    {
        let nodes = [(id(listed), wireguard(machine).to_string())].into();
        let rotation = Rotation { epoch, nodes, ..Rotation::default() };
        node.facts.statements.accept(draft("ours", epoch, &rotation).unwrap()).await.unwrap();
        assert_eq!(may_ask(&node.facts, &id(BY_OWNER), REGISTRY), is_asked, "epoch {epoch}");
    }
}

#[actix::test]
async fn a_worker_runs_only_what_names_it_and_never_the_registry() {
    let node = Node::new();
    assert_eq!(node.services_of(INVITED), ["gateway", "vault-guardian"]);
    let settings = "services.coredns.run = true\nlabel.cache.services.olric.run = true\n\
                    label.cache.services.ipfs.run = true\n[node.'node-10.0.0.3'.services]\n\
                    rqlite.run = true\nregistry.run = true\ngateway.run = true\nipfs.run = false\n";
    let settings = Document::parse(settings, &Document::default()).unwrap();
    let settings = settings.with_members([("cache".to_owned(), vec![id(INVITED)])].into());
    node.facts.statements.accept(settings.draft("ours", 1, &[0; 32]).unwrap()).await.unwrap();
    node.reboot();
    assert_eq!(node.services_of(INVITED), ["gateway", "olric", "rqlite", "vault-guardian"]);
    assert_eq!(node.grants(INVITED), worker(&["olric", "rqlite"]));
    assert_eq!(node.services_of(BY_OWNER).len(), 8);
}

#[actix::test]
async fn a_demoted_voter_runs_on_until_it_has_left_and_a_promoted_node_waits_for_the_secret() {
    let node = Node::new();
    let (facts, root) = (&node.facts, node.volume.path());
    let seat = Seat::of(REGISTRY, root);
    seat.set_joined().unwrap();
    let state = || {
        (
            facts.placement.runs_here(REGISTRY),
            facts.placement.forwards_only(GATEWAY),
            entitlement(facts, &id(OWN)),
        )
    };

    node.appoints(1, (OWN, 9), NodeRole::Worker).await;
    assert_eq!(state(), (true, false, Some(Entitlement::ControlPlane)), "an earlier machine was meant");
    node.appoints(2, (OWN, OWN), NodeRole::Worker).await;
    assert_eq!((state(), facts.placement.runs_here("olric")), ((true, false, None), false));
    seat.join_as(JoinAs::Voter).unwrap();
    node.reboot();
    assert_eq!(state(), (true, false, None), "one that is still copying has a vote too");
    seat.set_left(JoinAs::Voter).unwrap();
    node.reboot();
    assert_eq!(state(), (false, true, worker(&[])));

    let credentials = Credentials::for_worker(SECRET, &id(OWN), &BTreeSet::new()).unwrap();
    crate::shared::keyring::provision(root, &credentials).unwrap();
    node.appoints(3, (OWN, OWN), NodeRole::ControlPlane).await;
    assert_eq!(state(), (false, true, Some(Entitlement::ControlPlane)));
    crate::shared::keyring::provision(root, &Credentials::of_cluster(SECRET)).unwrap();
    node.reboot();
    assert_eq!(state(), (true, false, Some(Entitlement::ControlPlane)));
}
