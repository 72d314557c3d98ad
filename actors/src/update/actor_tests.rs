//! Tests of whole update actors with real releases, an update server and up to twenty nodes, each on its own
//! loopback address. Only the disks and WireGuard are fakes.

use std::collections::HashSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use actix_web::{App, HttpResponse, HttpServer, web};
use orama_mesh::{InterfaceStatus, PeerConfig, PeerStatus, PrivateKey, PublicKey, WgConfig};
use orama_protocol::node_id;
use orama_protocol::update::{FailedBoot, UpdateOrder, UpdateState, UpdateStatus};
use orama_release::make::{Content, Effort, Folder, Plan, build};
use orama_release::{Hash, Manifest, ReadAt, Trust};
use orama_testing::wait::{eventually, matching};
use orama_wallet::SecretKey;

use super::*;
use crate::boot::BootActor;
use crate::shared::facts::publisher::Publisher;
use crate::shared::facts::{CustodyFact, Identity};
use crate::shared::lifecycle::machine::Phase;
use crate::shared::ports::{Console, Mesh, MeshFailure, SlotFailure, StandbySlot};
use crate::shared::supervise::{INTENSITY, RestartBook, supervise};

mod dropped;
mod rollback;
mod sources;

const SALT: [u8; 2] = [0xab, 0xcd];

/// Returns an incompressible root image with `line` in the middle, so that two images differ only there.
fn root(line: &[u8]) -> Vec<u8> {
    let mut seed = 7_u32;
    let mut next = || {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (seed >> 8).to_le_bytes()
    };
    let mut bytes: Vec<u8> = (0..2_200_000 / 4).flat_map(|_| next()).collect();
    bytes[1_500_000..][..line.len()].copy_from_slice(line);
    bytes.truncate(bytes.len() / 4096 * 4096);
    bytes
}

fn uki(root: &[u8]) -> Vec<u8> {
    let hash = Content::new(root.to_vec(), b"").root_hash(&SALT);
    format!("MZ kernel orama.verity={hash}:abcd:{} panic=10\0", root.len() / 4096).into_bytes()
}

fn wallet() -> SecretKey {
    SecretKey::from_bytes(&[0x11; 32]).unwrap()
}

fn publish(folder: &Path, version: &str, root: &[u8]) -> Hash {
    publish_for(folder, version, root, 0)
}

/// Publishes a release that only nodes with at least the sequence number `minimum` may install.
fn publish_for(folder: &Path, version: &str, root: &[u8], minimum: u64) -> Hash {
    publish_by(folder, version, root, minimum, &[wallet()])
}

/// Publishes a release that all `signers` sign. It names the last of them as the only signer of later
/// releases.
fn publish_by(folder: &Path, version: &str, root: &[u8], minimum: u64, signers: &[SecretKey]) -> Hash {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    let plan = Plan {
        version: version.into(),
        sequence: None,
        arch: "amd64".into(),
        published: now,
        expires: now + 3600,
        minimum,
        trust: Trust {
            threshold: 1,
            signers: signers.last().map(|last| last.public_key().address()).into_iter().collect(),
        },
        notes: String::new(),
        bases: 3,
        effort: Effort { level: 1, window_bytes: 1 << 20 },
    };
    let folder = Folder::new(folder);
    let (latest, _) = build(&folder, root.to_vec(), &uki(root), plan, &|_| ()).unwrap();
    for signer in signers {
        folder.sign(version, signer.sign(&latest.sha256.to_string()).to_string()).unwrap();
    }
    assert_eq!(folder.latest().unwrap().latest.sha256, latest.sha256, "signed by enough");
    latest.sha256
}

fn trust() -> Trust {
    Trust { threshold: 1, signers: vec![wallet().public_key().address()] }
}

/// A static web server that counts the bytes it serves.
struct Server {
    url: String,
    given: Arc<AtomicU64>,
}

async fn file(path: web::Path<String>, shared: web::Data<(PathBuf, Arc<AtomicU64>)>) -> HttpResponse {
    let (folder, given) = &**shared;
    match std::fs::read(folder.join(&*path)) {
        Ok(bytes) => {
            given.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            HttpResponse::Ok().body(bytes)
        }
        Err(_) => HttpResponse::NotFound().finish(),
    }
}

/// Answers with a chain of as many redirects as the path says, the last of which leads to the file.
async fn moved(path: web::Path<(u8, String)>) -> HttpResponse {
    let location = match path.into_inner() {
        (0 | 1, file) => format!("/{file}"),
        (hops, file) => format!("/moved/{}/{file}", hops - 1),
    };
    HttpResponse::Found().insert_header(("location", location)).finish()
}

impl Server {
    fn start(folder: &Path) -> Self {
        let given = Arc::new(AtomicU64::new(0));
        let shared = web::Data::new((folder.to_owned(), Arc::clone(&given)));
        let server = HttpServer::new(move || {
            let app =
                App::new().app_data(shared.clone()).route("/moved/{hops}/{path:.*}", web::get().to(moved));
            app.route("/{path:.*}", web::get().to(file))
        });
        let server = server.workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let url = format!("http://{}", server.addrs()[0]);
        actix_rt::spawn(server.run());
        Self { url, given }
    }
}

struct Screen;

impl Console for Screen {
    fn line(&self, _: &str) {}
}

/// A fake mesh in which every listed peer has just completed a handshake.
struct Neighbours(Vec<Ipv4Addr>);

impl Mesh for Neighbours {
    fn up(&self, _: &WgConfig) -> Result<(), MeshFailure> {
        Ok(())
    }

    fn set_peer(&self, _: &PeerConfig) -> Result<(), MeshFailure> {
        Ok(())
    }

    fn remove_peer(&self, _: &PublicKey) -> Result<(), MeshFailure> {
        Ok(())
    }

    fn redirect(&self, _: &PublicKey, _: SocketAddr) -> Result<bool, MeshFailure> {
        Ok(false)
    }

    fn read(&self) -> Result<InterfaceStatus, MeshFailure> {
        let key = PrivateKey::generate().public();
        let peer = |address: &Ipv4Addr| PeerStatus {
            public_key: key,
            endpoint: None,
            allowed_ips: vec![format!("{address}/32").parse().unwrap()],
            keepalive_seconds: 0,
            last_handshake: Some(SystemTime::now()),
            rx_bytes: 0,
            tx_bytes: 0,
        };
        let peers = self.0.iter().map(peer).collect();
        Ok(InterfaceStatus { name: "x".into(), public_key: key, listen_port: 1, addresses: vec![], peers })
    }
}

/// A disk whose standby slot is a vector.
#[derive(Default)]
struct Disk {
    running: Vec<u8>,
    standby: Arc<Mutex<Vec<u8>>>,
    installed: Arc<Mutex<Option<String>>>,
    /// The version that a rollback would boot.
    previous: Mutex<Option<String>>,
}

impl Slots for Disk {
    fn slot_bytes(&self) -> u64 {
        16 << 20
    }

    /// A freshly flashed image is on trial until it is confirmed.
    fn on_trial(&self) -> bool {
        true
    }

    fn standby_boots(&self) -> Vec<FailedBoot> {
        vec![]
    }

    fn running(&self) -> Result<Box<dyn ReadAt>, SlotFailure> {
        Ok(Box::new(self.running.clone()))
    }

    fn standby(&self, manifest: &Manifest) -> Result<Box<dyn StandbySlot>, SlotFailure> {
        self.standby.lock().unwrap().resize(manifest.layout().end() as usize, 0);
        let (bytes, installed) = (Arc::clone(&self.standby), Arc::clone(&self.installed));
        Ok(Box::new(Writing { bytes, installed, manifest: manifest.clone() }))
    }

    fn content(&self, manifest: &Manifest) -> Option<Box<dyn ReadAt>> {
        let holds = |stream: &Vec<u8>| {
            let root = stream.get(..manifest.layout().root_bytes as usize);
            root.is_some_and(|root| Content::new(root.to_vec(), b"").has_root(&manifest.root))
        };
        Some(Box::new([self.running.clone(), self.standby.lock().unwrap().clone()].into_iter().find(holds)?))
    }

    fn rollback_target(&self) -> Result<String, SlotFailure> {
        self.previous.lock().unwrap().clone().ok_or(SlotFailure("the other slot is incomplete".into()))
    }

    fn roll_back(&self) -> Result<(), SlotFailure> {
        *self.installed.lock().unwrap() = Some(self.rollback_target()?);
        Ok(())
    }
}

struct Writing {
    bytes: Arc<Mutex<Vec<u8>>>,
    installed: Arc<Mutex<Option<String>>>,
    manifest: Manifest,
}

impl ReadAt for Writing {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> std::io::Result<()> {
        self.bytes.lock().unwrap().read_exact_at(buffer, offset)
    }
}

impl StandbySlot for Writing {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> std::io::Result<()> {
        self.bytes.lock().unwrap()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn seal(&mut self) -> Result<(), SlotFailure> {
        let root = self.bytes.lock().unwrap()[..self.manifest.layout().root_bytes as usize].to_vec();
        let whole = Content::new(root, b"").has_root(&self.manifest.root);
        whole.then_some(()).ok_or(SlotFailure("another root hash".into()))
    }

    fn services(&self) -> Option<Vec<String>> {
        (self.manifest.version == dropped::SMALLER).then(|| vec!["kept".into()])
    }

    fn install(&mut self) -> Result<(), SlotFailure> {
        *self.installed.lock().unwrap() = Some(self.manifest.version.clone());
        Ok(())
    }
}

#[derive(Default)]
struct Options {
    /// Whether the image names release signers. Otherwise the owner signs.
    names_signers: bool,
    minimum_age: Duration,
    first_check: Option<Duration>,
}

struct Node {
    link: Link<UpdateActor>,
    installed: Arc<Mutex<Option<String>>>,
    facts: Facts,
    disk: Arc<Disk>,
    volume: tempfile::TempDir,
}

impl Node {
    /// Starts a node that runs the root image `old` and has `others` as its mesh peers.
    fn start(address: Ipv4Addr, others: Vec<Ipv4Addr>, old: &[u8], url: Option<String>) -> Self {
        Self::start_with(address, others, old, url, Options::default())
    }

    fn start_with(
        address: Ipv4Addr,
        others: Vec<Ipv4Addr>,
        old: &[u8],
        url: Option<String>,
        Options { names_signers, minimum_age, first_check }: Options,
    ) -> Self {
        let volume = tempfile::tempdir().unwrap();
        std::fs::create_dir(volume.path().join("agent")).unwrap();
        let (facts, restarts, installed) = (Facts::default(), RestartBook::default(), Arc::default());
        facts.set_identity(Identity { node_id: node_id(address), wg_ip: address, first: None });
        let wg = Link::default();
        let mesh: Arc<dyn Mesh> = Arc::new(Neighbours(others));
        let screen: Arc<dyn Console> = Arc::new(Screen);
        drop(supervise("wg", &wg, &restarts, INTENSITY, |_| (), {
            let screen = Arc::clone(&screen);
            move |_| WgActor::new(Arc::clone(&mesh), Arc::clone(&screen))
        }));
        let uki = uki(old);
        let disk = Arc::new(Disk {
            running: Content::new(old.to_vec(), &uki).stream().to_vec(),
            installed: Arc::clone(&installed),
            ..Disk::default()
        });
        let settings = Arc::new(UpdateSettings {
            url,
            trust: Some(trust()),
            arch: "amd64".into(),
            version: "1.0.0".into(),
            root_hash: Content::new(old.to_vec(), b"").root_hash(&SALT).to_string(),
            boot_id: "boot".into(),
            volume_root: volume.path().to_owned(),
            slots: disk.clone(),
            check_every: CHECK_EVERY,
            minimum_age,
            window: None,
        });
        actix_rt::spawn(serve_node(volume.path(), address, facts.clone(), disk.clone()).unwrap());
        let links = Links { boot: (&Link::<BootActor>::default()).into(), wg, facts: facts.clone() };
        let link = Link::default();
        drop(supervise(
            "update",
            &link,
            &restarts,
            INTENSITY,
            |_| (),
            move |_| {
                UpdateActor::new(links.clone(), Arc::clone(&settings), Arc::clone(&screen))
                    .first_check_after(first_check.unwrap_or(FIRST_CHECK))
                    .of_flavour(Some("mainnet".into()))
                    .signed_by_owner((!names_signers).then(|| wallet().public_key().address()))
                    .owned_by(Some(wallet().public_key().address()))
            },
        ));
        facts.set_phase(Phase::Running, "");
        Self { link, installed, facts, disk, volume }
    }

    /// Starts a node and waits until release 1.1.0 is ready in its standby slot.
    async fn with_release(address: Ipv4Addr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        publish(folder.path(), "1.1.0", &root(b"another line"));
        let node = Self::start(address, vec![], &root(b"one line"), Some(Server::start(folder.path()).url));
        node.order(UpdateOrder::Check).await;
        node.wait(|status| status.state == UpdateState::Ready).await;
        node
    }

    async fn order(&self, order: UpdateOrder) {
        for _ in 0..100 {
            match self.link.ask(Order { order, version: None }).await.unwrap() {
                Err(OrderRefused::NotOpen) => tokio::time::sleep(Duration::from_millis(100)).await,
                answer => return answer.unwrap(),
            }
        }
        panic!("the actor did not find the volume");
    }

    async fn wait(&self, wanted: impl Fn(&UpdateStatus) -> bool) -> UpdateStatus {
        eventually("an update status", async || matching(self.link.ask(GetUpdate).await.unwrap(), &wanted))
            .await
    }
}

fn addresses(count: u8) -> Vec<Ipv4Addr> {
    let network = orama_testing::net::Loopback::reserve();
    (1..=count).map(|last| network.address(last)).collect()
}

#[actix::test]
async fn twenty_nodes_take_most_of_a_release_from_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (root(b"one line"), root(b"another line"));
    publish(folder.path(), "1.1.0", &new);
    let server = Server::start(folder.path());
    let all = addresses(20);
    let nodes = all.iter().map(|own| {
        let others = all.iter().copied().filter(|other| other != own).collect();
        Node::start(*own, others, &old, Some(server.url.clone()))
    });
    let nodes: Vec<Node> = nodes.collect();
    let (mut fetched, mut sources) = (0, HashSet::new());
    // The nodes update in three waves: one node, then four, then the rest.
    for group in [&nodes[..1], &nodes[1..5], &nodes[5..]] {
        for node in group {
            node.order(UpdateOrder::Check).await;
        }
        for node in group {
            let status = node.wait(|status| status.state == UpdateState::Ready).await;
            assert_eq!(*node.installed.lock().unwrap(), None, "nobody ordered it");
            let progress = status.progress.expect("how it went");
            fetched += progress.fetched_bytes;
            sources.extend(
                progress.sources.into_iter().filter(|source| source.bytes > 0).map(|source| source.from),
            );
        }
    }
    let given = server.given.load(Ordering::Relaxed);
    assert!(given * 2 < fetched, "the server gave {given} of {fetched} bytes");
    assert!(sources.len() > 2, "{sources:?}");
    nodes[0].order(UpdateOrder::Apply).await;
    nodes[0].wait(|_| nodes[0].installed.lock().unwrap().as_deref() == Some("1.1.0")).await;
}

#[actix::test]
async fn a_node_reports_the_minimum_age_only_while_it_waits_for_it() {
    let folder = tempfile::tempdir().unwrap();
    publish(folder.path(), "1.1.0", &[1; 8192]);
    let (minimum_age, first_check) = (Duration::from_secs(48 * 3600), Some(Duration::ZERO));
    let (all, url) = (addresses(2), Server::start(folder.path()).url);
    let start = |own, runs: &[u8]| {
        let options = Options { minimum_age, first_check, ..Options::default() };
        Node::start_with(own, vec![], runs, Some(url.clone()), options)
    };
    let current = start(all[0], &[1; 8192]);
    current.wait(|status| status.newest.is_some()).await;
    assert_eq!(current.facts.node.awaited_age_hours(), None, "it runs that release");

    let node = start(all[1], &[0; 8192]);
    let status = node.wait(|status| status.newest.is_some()).await;
    assert_eq!((status.state, node.facts.node.awaited_age_hours()), (UpdateState::Idle, Some(48)));

    node.order(UpdateOrder::Check).await;
    node.wait(|status| status.state == UpdateState::Ready).await;
    assert_eq!(node.facts.node.awaited_age_hours(), None);
}

#[actix::test]
async fn a_node_that_slept_takes_the_releases_between() {
    let folder = tempfile::tempdir().unwrap();
    let old = root(b"one line");
    publish(folder.path(), "1.0.0", &old);
    publish(folder.path(), "1.1.0", &root(b"another line"));
    // Each of these releases requires the one before it.
    for release in 2..=12 {
        publish_for(folder.path(), &format!("1.{release}.0"), &[release; 8192], release.into());
    }
    let server = Server::start(folder.path());
    let [own] = addresses(1)[..] else { panic!("one") };
    let node = Node::start(own, vec![], &old, Some(server.url.clone()));
    node.order(UpdateOrder::Check).await;
    let status = node.wait(|status| status.state == UpdateState::Ready).await;
    assert_eq!(status.target.map(|release| release.version).as_deref(), Some("1.1.0"));
}

/// The node does not know the newest release's signers, and its peer offers only the release that it already
/// runs.
#[actix::test]
async fn a_change_of_signers_reaches_a_node_that_missed_it() {
    let folder = tempfile::tempdir().unwrap();
    let (oldest, old) = (root(b"one line"), root(b"another line"));
    publish(folder.path(), "1.1.0", &old);
    let server = Server::start(folder.path());
    let [first, second] = addresses(2)[..] else { panic!("two") };
    let neighbour = Node::start(first, vec![], &oldest, Some(server.url.clone()));
    neighbour.order(UpdateOrder::Check).await;
    neighbour.wait(|status| status.state == UpdateState::Ready).await;

    let successor = || SecretKey::from_bytes(&[0x22; 32]).unwrap();
    publish_by(folder.path(), "1.2.0", &[2; 8192], 0, &[wallet(), successor()]);
    publish_by(folder.path(), "1.3.0", &[3; 8192], 0, &[successor()]);
    let node = Node::start(second, vec![first], &old, Some(server.url.clone()));
    node.order(UpdateOrder::Check).await;
    let status = node.wait(|status| status.state == UpdateState::Ready || status.why.is_some()).await;
    assert_eq!(status.target.map(|release| release.version).as_deref(), Some("1.2.0"), "{:?}", status.why);
}

#[actix::test]
async fn what_the_newest_needs_first_may_come_from_a_neighbour() {
    let folder = tempfile::tempdir().unwrap();
    let old = root(b"one line");
    publish(folder.path(), "1.0.0", &old);
    let between = publish(folder.path(), "1.1.0", &root(b"another line"));
    let server = Server::start(folder.path());
    let [first, second] = addresses(2)[..] else { panic!("two") };
    let neighbour = Node::start(first, vec![], &old, Some(server.url.clone()));
    neighbour.order(UpdateOrder::Check).await;
    neighbour.wait(|status| status.state == UpdateState::Ready).await;

    publish_for(folder.path(), "1.2.0", &[2; 8192], 2);
    std::fs::remove_file(folder.path().join(format!("pieces/{between}"))).unwrap();
    let node = Node::start(second, vec![first], &old, Some(server.url.clone()));
    node.order(UpdateOrder::Check).await;
    let status = node.wait(|status| status.state == UpdateState::Ready || status.why.is_some()).await;
    assert_eq!(status.target.map(|release| release.version).as_deref(), Some("1.1.0"), "{:?}", status.why);
}

/// Fires the actor's timer now.
#[derive(Clone, actix::Message)]
#[rtype(result = "()")]
struct Tick;

impl Handler<Tick> for UpdateActor {
    type Result = ();

    fn handle(&mut self, _: Tick, context: &mut Self::Context) {
        self.tick(context);
    }
}

/// A command to start all services takes the node out of the phase `running` for a moment.
#[actix::test]
async fn what_is_ready_stays_until_the_volume_is_closed() {
    let [own] = addresses(1)[..] else { panic!("one") };
    let node = Node::with_release(own).await;
    node.facts.set_phase(Phase::StartingServices, "");
    node.link.ask(Tick).await.unwrap();
    assert_eq!(node.link.ask(GetUpdate).await.unwrap().state, UpdateState::Ready);
    node.facts.set_phase(Phase::Rebooting, "");
    node.wait(|status| status.why.as_deref() == Some("the volume is not open yet")).await;
}

/// A waiting reshare must not block the update: the running release may be why it cannot finish, and
/// downloading the fix has already overwritten the rollback target.
#[actix::test]
async fn only_a_reshare_in_progress_keeps_a_node_from_its_update() {
    for (own, waits) in addresses(2).into_iter().zip(["waiting", "sweeping"]) {
        let node = Node::with_release(own).await;
        let apply_in = async |state: &str| {
            let status = serde_json::json!({
                "keeper": "guardians", "generation": 1, "begun": 2, "k": 3, "n": 5, "holders": [], "state": state, "stale": 3
            });
            let status = serde_json::from_value(status).unwrap();
            node.facts.keys.publish_custody(
                Publisher::for_test(),
                Some(CustodyFact { status, next_try: None, peers_revision: 0 }),
            );
            node.link.ask(Order { order: UpdateOrder::Apply, version: None }).await.unwrap()
        };
        assert!(matches!(apply_in("storing").await, Err(OrderRefused::NotNow(_))));
        assert_eq!(apply_in(waits).await, Ok(()));
    }
}

#[actix::test]
async fn a_node_with_a_forked_replica_is_updated_only_after_the_fork() {
    let node = Node::with_release(addresses(1)[0]).await;
    let apply = async || node.link.ask(Order { order: UpdateOrder::Apply, version: None }).await.unwrap();
    node.facts.set_alarm("fork-rqlite", "the other nodes went on without writes that this node has");
    assert!(matches!(apply().await, Err(OrderRefused::NotNow(why)) if why.contains("forked")));
    node.facts.clear_alarm("fork-rqlite");
    assert_eq!(apply().await, Ok(()));
}

#[actix::test]
async fn a_release_on_trial_knows_which_services_were_sick_before_it() {
    let [own, next] = addresses(2)[..] else { panic!("two") };
    let node = Node::with_release(own).await;
    let states = [("olric", "backoff"), ("rqlite", "running"), ("ipfs", "stopped"), ("gateway", "stopping")];
    node.facts.set_alarm("failed-retried", "it was given up, and runs only for a moment");
    for (service, state) in states.into_iter().chain([("retried", "running")]) {
        let status = serde_json::json!({
            "state": state, "healthy": state == "running", "restarts": 0, "reason": "", "seccomp": "enforce"
        });
        node.facts.set_service(service, serde_json::from_value(status).unwrap());
    }
    node.order(UpdateOrder::Apply).await;
    assert!(node.link.ask(GetSickBefore).await.unwrap().is_empty(), "the release does not run yet");

    let memory = UpdateRecord::load(node.volume.path()).unwrap();
    let node = Node::start(next, vec![], &root(b"another line"), None);
    memory.store(node.volume.path()).unwrap();
    node.wait(|status| status.why.is_none()).await;
    assert_eq!(node.link.ask(GetSickBefore).await.unwrap(), ["gateway", "ipfs", "olric", "retried"]);
    let must_run = node.link.ask(GetExcused).await.unwrap().unready;
    assert_eq!(must_run, ["gateway"], "a restart on request excuses no crash");
}

#[actix::test]
async fn a_release_comes_from_a_node_alone_and_only_its_difference() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (root(b"one line"), root(b"another line"));
    publish(folder.path(), "1.0.0", &old);
    publish(folder.path(), "1.1.0", &new);
    let server = Server::start(folder.path());
    let [first, second] = addresses(2)[..] else { panic!("two") };
    let one = Node::start(first, vec![], &old, Some(server.url.clone()));
    one.order(UpdateOrder::Check).await;
    let status = one.wait(|status| status.state == UpdateState::Ready).await;
    let progress = status.progress.expect("how it went");
    assert!(progress.fetched_bytes < 20_000 && progress.saved_bytes > 2_000_000, "{progress:?}");

    let given = server.given.load(Ordering::Relaxed);
    let two = Node::start(second, vec![first], &old, None);
    two.order(UpdateOrder::Check).await;
    let status = two.wait(|status| status.state == UpdateState::Ready).await;
    let sources = status.progress.expect("how it went").sources;
    assert_eq!(sources.iter().map(|source| source.from.as_str()).collect::<Vec<_>>(), [node_id(first)]);
    assert_eq!(server.given.load(Ordering::Relaxed), given);
}

#[actix::test]
async fn what_is_not_signed_or_not_newer_is_told_and_left() {
    let folder = tempfile::tempdir().unwrap();
    let old = root(b"one line");
    publish(folder.path(), "1.0.0", &old);
    let server = Server::start(folder.path());
    let [own] = addresses(1)[..] else { panic!("one") };
    let node = Node::start(own, vec![], &old, Some(server.url.clone()));
    node.order(UpdateOrder::Check).await;
    let status = node.wait(|status| status.why.is_some()).await;
    assert_eq!(status.why.as_deref(), Some("1.0.0 is the newest release, and runs"));
    let latest = folder.path().join("v1/latest");
    let mut forged: orama_release::Latest = serde_json::from_slice(&std::fs::read(&latest).unwrap()).unwrap();
    let stranger = SecretKey::from_bytes(&[0x22; 32]).unwrap().sign(&forged.sha256.to_string());
    (forged.signature, forged.signatures) = (stranger.to_string(), vec![]);
    std::fs::write(&latest, serde_json::to_vec(&forged).unwrap()).unwrap();
    node.order(UpdateOrder::Check).await;
    let status = node.wait(|status| status.why.as_ref().is_some_and(|why| !why.starts_with("1.0.0"))).await;
    assert!(status.why.as_ref().is_some_and(|why| why.contains("which is no signer")), "{status:?}");
    assert_eq!(*node.installed.lock().unwrap(), None);
}

#[actix::test]
async fn after_a_succession_the_new_owner_signs_releases_and_the_founder_does_not() {
    use orama_wallet::owner::{Holder, Succession};

    let (founder, successor) = (wallet().public_key().address(), SecretKey::from_bytes(&[0x22; 32]).unwrap());
    let holder = Holder { wallet: successor.public_key().address(), seal_to: successor.public_key() };
    let cluster = PrivateKey::generate().public().to_string();
    let next = Succession::new((&founder.into(), &cluster), (1, vec![holder]), []).unwrap();
    let owner = next.signed(&[wallet().sign(&next.text()), successor.sign(&next.text())]).unwrap();
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    for (address, (names_signers, is_taken)) in addresses(4).into_iter().zip(cases) {
        let signer = if is_taken { SecretKey::from_bytes(&[0x22; 32]).unwrap() } else { wallet() };
        let folder = tempfile::tempdir().unwrap();
        publish_by(folder.path(), "1.1.0", &[2; 8192], 0, &[signer]);
        let node = Node::start_with(
            address,
            vec![],
            &[1; 8192],
            Some(Server::start(folder.path()).url),
            Options { names_signers, ..Options::default() },
        );
        node.facts.set_successions(owner.successions().map(str::to_owned));
        node.order(UpdateOrder::Check).await;
        let status = node.wait(|status| status.state == UpdateState::Ready || status.why.is_some()).await;
        let is_refused = status.why.as_ref().is_some_and(|why| why.contains("which is no signer"));
        assert_eq!((status.state == UpdateState::Ready, is_refused), (is_taken, !is_taken), "{status:?}");
    }
}
