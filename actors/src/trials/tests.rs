//! Tests network trials with the real settings and trials actors, on nodes that read each other's state
//! directly. Profile trials need real services, and are tested in `service/revision_tests.rs`.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use orama_config::network::UplinkConfig;
use orama_config::settings::Document;
use orama_config::statement::Authority;
use orama_protocol::statement::{NetworkChange, Progress};
pub(crate) use orama_testing::wait::until;
use orama_volume::vault::Vault;

use super::*;
use crate::settings::tests::{Partition, config};
use crate::settings::{Keeper, Shipped};
use crate::shared::facts::Facts;
use crate::shared::facts::Identity;
use crate::shared::facts::publisher::Publisher;
use crate::shared::lifecycle::Load;
use crate::shared::ports::{Console, Uplink};
use crate::shared::supervise::{INTENSITY, RestartBook, supervise};

const SHORT: Duration = Duration::from_millis(300);
/// A trial limit so long that the test times out before it expires.
const LONG: Duration = Duration::from_secs(40);

pub(crate) struct Quiet;

impl Console for Quiet {
    fn line(&self, _: &str) {}
}

/// Makes the actor panic if the flag is true, and otherwise only checks that it replies.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Panic(bool);

impl Handler<Panic> for SettingsActor {
    type Result = ();

    fn handle(&mut self, Panic(panics): Panic, _: &mut Self::Context) {
        assert!(!panics, "the test asks for a panic");
    }
}

impl<P: Peers + 'static> Handler<Panic> for TrialsActor<P> {
    type Result = ();

    fn handle(&mut self, Panic(panics): Panic, _: &mut Self::Context) {
        assert!(!panics, "the test asks for a panic");
    }
}

impl Handler<Panic> for crate::services::ServicesActor {
    type Result = ();

    fn handle(&mut self, Panic(panics): Panic, _: &mut Self::Context) {
        assert!(!panics, "the test asks for a panic");
    }
}

/// Makes the actor panic, and returns once the restarted actor replies.
pub(crate) async fn panic_once<A: Actor<Context = Context<A>> + Handler<Panic>>(link: &Link<A>) {
    link.ask(Panic(true)).await.unwrap_err();
    until("the actor restarts", || link.tell(Panic(false)).is_ok()).await;
    link.ask(Panic(false)).await.unwrap();
}

/// The settings and trials actors, running under supervision.
pub(crate) struct Running<P: Peers + 'static = MeshPeers> {
    pub setup: Rc<Setup<P>>,
    pub panics: RestartBook,
    trials: Link<TrialsActor<P>>,
    facts: Facts,
}

impl Running {
    pub fn attach(
        facts: &Facts,
        services: &Link<ServicesActor>,
        keeper: Option<Keeper>,
        shipped: &[Shipped],
        root: &Path,
    ) -> settings::Setup {
        let mut setup = settings::Setup::new(facts, services, keeper, shipped, root);
        setup.retry = SHORT;
        setup
    }
}

impl<P: Peers + 'static> Running<P> {
    pub fn start(
        facts: &Facts,
        settings: settings::Setup,
        peers: P,
        limit: Duration,
        release: Option<ReleaseTrial>,
    ) -> Self {
        let (trials, panics) = (Link::default(), RestartBook::default());
        let setup = Rc::new(Setup::new(&settings, peers, limit, release));
        let link = setup.settings.clone();
        let (settings, own) = (Rc::new(settings), Rc::clone(&setup));
        supervise("settings", &link, &panics, INTENSITY, drop, move |_| SettingsActor::new(settings.clone()));
        supervise("trials", &trials, &panics, INTENSITY, drop, move |_| TrialsActor::new(own.clone()));
        Self { setup, panics, trials, facts: facts.clone() }
    }

    pub async fn unlock(&self) {
        self.facts.statements.load(Publisher::for_test());
        self.setup.settings.ask(Load).await.unwrap();
        self.facts.set_volume_ready(true);
    }

    pub async fn panic_settings(&self) {
        panic_once(&self.setup.settings).await;
    }

    pub async fn panic_trials(&self) {
        panic_once(&self.trials).await;
    }
}

/// A fake uplink that identifies a network by its interface name. No peer answers on `bad`.
#[derive(Default)]
struct Card {
    switches: RefCell<Vec<String>>,
    /// While this is set, a new network gets no address.
    is_slow: Cell<bool>,
}

impl Card {
    fn is_on(&self, interface: &str) -> bool {
        self.switches.borrow().last().map_or("old", String::as_str) == interface
    }
}

impl Uplink for Card {
    fn apply(&self, network: UplinkConfig) {
        self.switches.borrow_mut().push(network.interface.unwrap());
    }

    fn set_dhcp_beside(&self, _: Option<UplinkConfig>) {}

    fn is_up(&self) -> bool {
        self.is_on("old") || !self.is_slow.get()
    }

    fn ping(&self, _: Ipv4Addr, _: Vec<Ipv4Addr>) -> LocalBoxFuture<'_, BTreeMap<Ipv4Addr, u32>> {
        Box::pin(async { [([10, 0, 0, 9].into(), if self.is_on("bad") { 0 } else { 1400 })].into() })
    }
}

type Mesh = Rc<RefCell<BTreeMap<Ipv4Addr, Facts>>>;

struct Others(Mesh, Ipv4Addr);

impl Peers for Others {
    fn others(&self) -> Option<Vec<Ipv4Addr>> {
        Some(self.0.borrow().keys().copied().filter(|node| *node != self.1).collect())
    }

    async fn ask(&self, _: Ipv4Addr, _: &str) -> Answer {
        Answer::Absent
    }

    async fn ask_network(&self, node: Ipv4Addr) -> Answer<Option<Progress>> {
        Answer::At(self.0.borrow()[&node].decisions.settings_in_use().progress)
    }
}

struct Node {
    actors: Running<Others>,
    facts: Facts,
    card: Rc<Card>,
    _volume: tempfile::TempDir,
}

impl Node {
    async fn boot(mesh: &Mesh, last: u8, limit: Duration) -> Self {
        let (volume, facts, wg_ip) =
            (tempfile::tempdir().unwrap(), Facts::default(), Ipv4Addr::new(10, 0, 0, last));
        Vault::at(volume.path()).create().unwrap();
        let (partition, card) = (Arc::new(Partition::default()), Rc::new(Card::default()));
        let keeper = Keeper::boot(
            Some(&*partition),
            &mut config("[network]\ninterface = 'old'"),
            &Default::default(),
            &facts,
            &Quiet,
        );
        facts.set_identity(Identity { node_id: orama_protocol::node_id(wg_ip), wg_ip, first: None });
        facts.statements.attach(volume.path(), Authority::Gateway);
        mesh.borrow_mut().insert(wg_ip, facts.clone());
        let mut settings = Running::attach(&facts, &Link::default(), Some(keeper), &[], volume.path());
        settings.partition = Some(partition);
        settings.network = Some(Network::new(card.clone(), Arc::new(Quiet), Link::default(), limit));
        let actors = Running::start(&facts, settings, Others(Rc::clone(mesh), wg_ip), limit, None);
        actors.unlock().await;
        Self { actors, facts, card, _volume: volume }
    }

    async fn hears(&self, sequence: u64, interface: &str) {
        let document =
            Document::parse(&format!("network.interface = '{interface}'"), &Document::default()).unwrap();
        self.facts.statements.accept(document.draft("ours", sequence, &[0; 32]).unwrap()).await.unwrap();
    }

    async fn reaches(&self, sequence: u64, network: NetworkChange) {
        let is_there =
            || self.facts.decisions.settings_in_use().progress == Some(Progress { sequence, network });
        until(&format!("{network:?} at {sequence}"), || {
            is_there() && self.facts.profiles.trials().is_empty()
        })
        .await;
    }
}

#[actix::test]
async fn a_bad_network_stops_at_the_first_node_and_a_good_one_reaches_all() {
    let mesh = Mesh::default();
    let nodes = futures_util::future::join_all([1, 2, 3].map(|last| Node::boot(&mesh, last, SHORT))).await;
    for node in nodes.iter().rev() {
        node.hears(1, "bad").await;
    }
    nodes[0].reaches(1, NetworkChange::Reverted).await;
    assert_eq!(nodes[0].card.switches.take(), ["bad", "old"]);
    for node in &nodes[1..] {
        node.reaches(1, NetworkChange::Stopped).await;
    }
    for node in nodes.iter().rev() {
        node.hears(2, "good").await;
    }
    for node in &nodes {
        node.reaches(2, NetworkChange::Done).await;
        assert_eq!(node.card.switches.take(), ["good"]);
    }
}

#[actix::test]
async fn a_panic_during_a_trial_restores_the_old_network_and_the_trial_is_repeated() {
    let node = Node::boot(&Mesh::default(), 1, LONG).await;
    node.card.is_slow.set(true);
    node.hears(1, "good").await;
    until("it has switched", || node.card.is_on("good")).await;
    assert_eq!(node.facts.profiles.trials(), [Trial::Network]);
    node.actors.panic_settings().await;
    node.actors.panic_trials().await;
    node.card.is_slow.set(false);
    node.reaches(1, NetworkChange::Done).await;
    assert_eq!(node.card.switches.take(), ["good", "old", "good"]);
}
