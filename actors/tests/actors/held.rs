//! Tests the shares that a node keeps for others, with its own real guardian on the agent's socket. They can
//! be read before the volume is open, can be changed only afterwards, and survive any power cut.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::removed;
use crate::support::enrolled::{enrolled, provision_as, setup};
use crate::support::guardians::Guardians;
use crate::support::{Node, Options, power_on_with};
use actix_web::dev::ServerHandle;
use orama_actors::custody::Dismiss;
use orama_actors::held::HeldShares;
use orama_actors::shared::lifecycle::machine::Phase;
use orama_actors::shared::shares::GuardianClient;
use orama_actors::shared::socket::AgentSocket;
use orama_actors::unlock::NodeSetup;
use orama_keyshare::collector::Failure;
use orama_protocol::guardian_store::{FACTS_LIMIT_BYTES, LINE_LIMIT_BYTES};
use orama_protocol::peers::{Dismissal, Endpoints, HEARD_PATH, key_tag};
use orama_testing::wait::{eventually, until};
use orama_volume::{CrashPoint, DirectoryVolume, HELD_FACTS_LIMIT_BYTES, HELD_SECRETS_LIMIT_BYTES};
use orama_wallet::statement::{self, Admission};
use orama_wallet::{Address, SecretKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use vault_guardian::{
    AgentError, AgentStore, Config, DeleteError, FactsError, Identity, PutError, ReadError, SecretName,
    Store, StorePlace,
};
use zeroize::Zeroizing;

const SOON: Duration = orama_testing::wait::LIMIT;
const OWN: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 4);

/// A node with its own guardian. The guardian runs on a separate thread, in place of its separate process.
struct Keeper {
    node: Node,
    volume: Arc<DirectoryVolume>,
    socket: PathBuf,
    port: u16,
    guardian: ServerHandle,
    _folder: tempfile::TempDir,
}

fn serve(socket: AgentSocket, held: HeldShares) {
    actix_rt::spawn(socket.serve(LINE_LIMIT_BYTES, async move |line| held.answer_line(line).await));
}

fn uid() -> u32 {
    nix::unistd::getuid().as_raw()
}

async fn boot(base: &Path, guardians: &Guardians) -> Keeper {
    boot_with(DirectoryVolume::power_on(base).unwrap(), guardians, None).await
}

async fn boot_with(volume: DirectoryVolume, guardians: &Guardians, owner: Option<Address>) -> Keeper {
    let volume = Arc::new(volume);
    let options = Options { custody: true, owner, ..Options::without_gateway(guardians.port) };
    let node = power_on_with(volume.clone(), options);
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("guardian").join("agent.sock");
    serve(AgentSocket::bind(&socket, uid()).unwrap(), node.held.clone());
    let listen = SocketAddr::from((OWN, 0));
    let (started, starting) = tokio::sync::oneshot::channel();
    let config = Config {
        store: StorePlace::Agent(socket.clone()),
        requests_per_minute: 10_000,
        ..Config::new(listen, "")
    };
    std::thread::spawn(move || {
        actix_rt::System::new().block_on(async move {
            let (address, server) = vault_guardian::serve(config).expect("the guardian starts");
            started.send((address, server.handle())).unwrap();
            server.await.unwrap();
        });
    });
    let (address, guardian): (SocketAddr, _) = starting.await.unwrap();
    Keeper { node, volume, socket, port: address.port(), guardian, _folder: folder }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        actix_rt::spawn(self.guardian.stop(false));
    }
}

impl Keeper {
    /// Returns a client with the timeouts of a reshare, which is what stores shares on a running node.
    fn client(&self, digit: char) -> GuardianClient {
        GuardianClient::new(String::from(digit).repeat(64), self.port).patient()
    }

    /// Calls the guardian's store on a thread that may block.
    async fn store<T: Send + 'static>(&self, call: impl FnOnce(&AgentStore) -> T + Send + 'static) -> T {
        let socket = self.socket.clone();
        let called = tokio::task::spawn_blocking(move || call(&AgentStore::open(&socket).unwrap()));
        called.await.unwrap()
    }

    async fn running(&self) {
        self.node.wait_for(Phase::Running, SOON).await;
        // The digest of the operator's token is the agent's first write to the store, so wait for that.
        eventually("the operators' digest", async || {
            self.store(|store| store.operator_sha256().unwrap()).await
        })
        .await;
    }
}

fn alice() -> Identity {
    Identity::parse(&"a".repeat(64)).unwrap()
}

fn name(text: &str) -> SecretName {
    SecretName::parse(text).unwrap()
}

fn bytes(length: usize) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(vec![0x5a; length])
}

async fn all_down(guardians: &mut Guardians) {
    for index in 0..5 {
        guardians.stop(index).await;
    }
}

/// Follows a share through a power loss of the whole cluster. It is stored while the node runs, and served
/// read-only while the node is locked. After the unlock, the same guardian accepts writes without a restart.
#[actix::test]
async fn a_waiting_node_gives_what_it_has_and_takes_nothing() {
    let mut guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let keeper = boot(base.path(), &guardians).await;
    keeper.running().await;
    keeper.client('a').put(OWN, "one", 1, b"a share").await.unwrap();
    assert_eq!(*keeper.client('a').get(OWN, "one").await.unwrap(), *b"a share");
    let status = keeper.node.registry.facts.keys.held().unwrap();
    assert_eq!((status.secrets, status.owners, status.writable), (1, 1, true));
    keeper.volume.cut_power();
    drop(keeper);

    all_down(&mut guardians).await;
    let keeper = boot(base.path(), &guardians).await;
    keeper.node.wait_for(Phase::WaitingForPeers, SOON).await;
    let client = keeper.client('a');
    assert_eq!(*client.get(OWN, "one").await.unwrap(), *b"a share");
    assert_eq!(client.list(OWN).await.unwrap(), ["one"]);
    assert!(matches!(keeper.client('b').get(OWN, "one").await, Err(Failure::NoShare)));
    let Err(Failure::Refused(why)) = client.put(OWN, "two", 1, b"more").await else { panic!("it was taken") };
    assert!(why.contains("not open yet"), "{why}");
    assert!(matches!(client.delete(OWN, "one").await, Err(Failure::Refused(_))));
    let locked = keeper
        .store(|store| {
            assert!(
                store.operator_sha256().unwrap().is_some(),
                "the digest is known before the volume is open"
            );
            (store.set_facts(b"note"), store.forget(&alice()), store.facts().unwrap().len())
        })
        .await;
    assert!(matches!(locked, (Err(FactsError::Locked(_)), Err(DeleteError::Locked(_)), 0)));
    let status = keeper.node.registry.facts.keys.held().unwrap();
    assert_eq!((status.secrets, status.owners, status.writable), (1, 1, false));
    assert!(keeper.node.console.says("guardian serves 1 secrets of 1 nodes before the volume is open"));

    for index in 0..3 {
        guardians.restart(index);
    }
    keeper.running().await;
    client.put(OWN, "two", 1, b"more").await.unwrap();
    client.delete(OWN, "one").await.unwrap();
    assert_eq!(client.list(OWN).await.unwrap(), ["two"]);
    assert!(keeper.node.registry.facts.keys.held().unwrap().writable);
}

#[actix::test]
async fn the_store_keeps_versions_bounds_the_note_and_addresses() {
    assert_eq!(FACTS_LIMIT_BYTES, HELD_FACTS_LIMIT_BYTES);
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let keeper = boot(base.path(), &guardians).await;
    keeper.running().await;
    keeper
        .store(|store| {
            let put = |version, share| store.put(&alice(), &name("one"), version, share, 7);
            put(2, bytes(3)).unwrap();
            put(2, bytes(3)).unwrap();
            assert!(matches!(put(2, bytes(4)), Err(PutError::Version { offered: 2, stored: 2 })));
            put(3, bytes(4)).unwrap();
            let record = store.get(&alice(), &name("one")).ok().unwrap();
            assert_eq!((record.version, record.created_ns, record.share.len()), (3, 7, 4));
            assert!(matches!(store.get(&alice(), &name("two")), Err(ReadError::None)));
            let too_large = store.put(&alice(), &name("two"), 1, bytes(HELD_SECRETS_LIMIT_BYTES), 7);
            assert!(matches!(&too_large, Err(PutError::Full(why)) if why.contains("needs")), "taken");
            let large = HELD_SECRETS_LIMIT_BYTES - 1000;
            let crowding = store.put(&alice(), &name("two"), 1, bytes(large), 7);
            assert!(matches!(crowding, Err(PutError::Full(_))), "it took the room of disk keys");
            store.put(&alice(), &name("luks-two"), 1, bytes(large), 7).unwrap();
            assert_eq!(store.get(&alice(), &name("luks-two")).ok().unwrap().share.len(), large);
            assert_eq!(store.list(&alice()).unwrap().len(), 2);

            store.set_facts(&[9; FACTS_LIMIT_BYTES]).unwrap();
            assert_eq!(store.facts().unwrap().len(), FACTS_LIMIT_BYTES);
            assert!(matches!(store.set_facts(&[9; FACTS_LIMIT_BYTES + 1]), Err(FactsError::TooLong(_))));
            store.set_facts(b"").unwrap();

            store.delete(&alice(), &name("luks-two")).unwrap();
            assert!(matches!(store.delete(&alice(), &name("luks-two")), Err(DeleteError::None)));
            store.forget(&alice()).unwrap();
            store.forget(&alice()).unwrap();
            assert!(store.list(&alice()).unwrap().is_empty());

            let known = store.endpoint(crate::support::guardians::ip(0)).unwrap();
            assert_eq!(known, Some("192.0.2.1:51820".parse().unwrap()));
            assert_eq!(store.endpoint("127.0.0.99".parse().unwrap()).unwrap(), None);
        })
        .await;
    // The digest must be derived from the agent's token file by HMAC (RFC 2104).
    let token = std::fs::read_to_string(base.path().join("mounted/agent/agent.token")).unwrap();
    let told = keeper.store(|store| store.operator_sha256().unwrap()).await;
    assert_eq!(told, Some(operator_sha256(&token)));
}

/// Computes the HMAC by hand, so that the test does not compare the product's code with itself.
fn operator_sha256(token: &str) -> String {
    use sha2::{Digest, Sha256};
    let pad = |byte: u8| -> Vec<u8> { token.bytes().map(|key| key ^ byte).collect() };
    assert_eq!(token.len(), 64);
    let inner = Sha256::digest([pad(0x36), b"orama guardian operator v1".to_vec()].concat());
    let outer = Sha256::digest([pad(0x5c), inner.to_vec()].concat());
    let hex = base16ct::lower::encode_string;
    hex(&Sha256::digest(hex(&outer).as_bytes()))
}

/// An acknowledged share is there after the cut; one that was not acknowledged is whole or absent.
#[actix::test]
async fn a_power_cut_at_a_write_leaves_the_old_or_the_new() {
    for (point, there) in [(CrashPoint::BeforeHeld, false), (CrashPoint::AfterHeld, true)] {
        let guardians = Guardians::start();
        let base = enrolled(&guardians).await;
        let keeper = boot(base.path(), &guardians).await;
        keeper.running().await;
        let client = keeper.client('a');
        client.put(OWN, "kept", 1, b"acknowledged").await.unwrap();
        keeper.volume.crash_at(point);
        let cut = client.put(OWN, "cut", 1, b"in the air").await;
        assert!(
            matches!(cut, Err(Failure::Refused(_))),
            "{point:?}: acknowledged without a word of the disk"
        );
        drop(keeper);
        let keeper = boot(base.path(), &guardians).await;
        let client = keeper.client('a');
        assert_eq!(*client.get(OWN, "kept").await.unwrap(), *b"acknowledged");
        assert_eq!(client.get(OWN, "cut").await.is_ok(), there, "{point:?}");
        keeper.running().await;
        client.put(OWN, "cut", 1, b"in the air").await.unwrap();
        assert_eq!(*client.get(OWN, "cut").await.unwrap(), *b"in the air");
        keeper.volume.cut_power();
    }
}

/// Other nodes' shares arrive while the node reshares its own key, so both write to the header at once.
#[actix::test]
async fn many_at_once_and_the_nodes_own_record_lose_nothing() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let keeper = boot(base.path(), &guardians).await;
    keeper.running().await;
    let puts = (0..40).map(|index| {
        let client = keeper.client(char::from(b'a' + index % 6));
        async move { client.put(OWN, &format!("luks-{index}"), 1, &[index; 90]).await }
    });
    for put in futures_util::future::join_all(puts).await {
        put.unwrap();
    }
    until("the reshare", || {
        keeper.node.registry.facts.keys.custody().is_some_and(|(custody, _)| custody.generation >= 2)
    })
    .await;
    keeper.volume.cut_power();
    drop(keeper);
    let keeper = boot(base.path(), &guardians).await;
    for index in 0..40 {
        let client = keeper.client(char::from(b'a' + index % 6));
        assert_eq!(*client.get(OWN, &format!("luks-{index}")).await.unwrap(), [index; 90]);
    }
    keeper.running().await;
}

#[actix::test]
async fn what_was_edited_outside_is_an_alarm_and_nothing_runs() {
    for (from, to) in [("\"mac\":\"", "\"mac\":\"0"), ("\"version\":1", "\"version\":9")] {
        let guardians = Guardians::start();
        let base = enrolled(&guardians).await;
        let keeper = boot(base.path(), &guardians).await;
        keeper.running().await;
        keeper.client('a').put(OWN, "one", 1, b"a share").await.unwrap();
        keeper.volume.cut_power();
        drop(keeper);
        let volume = DirectoryVolume::power_on(base.path()).unwrap();
        let text = std::fs::read_to_string(volume.held_path()).unwrap();
        let mut edited = text.replacen(from, to, 1);
        if from.contains("mac") {
            // Drop one character, so that the edited MAC keeps its length.
            edited.replace_range(edited.len() - 3..edited.len() - 2, "");
        }
        assert_ne!(text, edited);
        std::fs::write(volume.held_path(), edited).unwrap();
        let options = Options { custody: true, ..Options::without_gateway(guardians.port) };
        let node = power_on_with(Arc::new(volume), options);
        node.wait_for(Phase::Degraded, SOON).await;
        let alarms = node.status().await.alarms;
        assert!(
            alarms.iter().any(|alarm| alarm.contains("cannot verify the shares stored in the header")),
            "{alarms:?}"
        );
        assert!(!node.registry.facts.node.get().volume_ready);
    }
}

/// Sends the socket everything but valid requests: another user, malformed lines and idle connections.
#[actix::test]
async fn strangers_and_nonsense_get_nothing_and_stop_nobody() {
    let guardians = Guardians::start();
    let base = enrolled(&guardians).await;
    let keeper = boot(base.path(), &guardians).await;
    let folder = tempfile::tempdir().unwrap();
    let other = folder.path().join("agent.sock");
    // Only root can bind the socket for another uid. The agent must then refuse this process, although it is
    // root.
    if uid() == 0 {
        serve(AgentSocket::bind(&other, 4711).unwrap(), keeper.node.held.clone());
        let asked = tokio::task::spawn_blocking(move || AgentStore::open(&other).err().is_some());
        assert!(asked.await.unwrap(), "another user was answered");
    }
    let ask = async |text: &[u8]| {
        let mut stream = tokio::net::UnixStream::connect(&keeper.socket).await.unwrap();
        // The other side may hang up before it has read everything.
        let _ = stream.write_all(text).await;
        let _ = stream.shutdown().await;
        let mut answer = String::new();
        let _ = stream.read_to_string(&mut answer).await;
        answer
    };
    for nonsense in [
        "{}\n",
        "\"hello\"\n",
        "{\"hello\":{\"x\":1}}\n",
        "{\"get\":{\"identity\":\"a\",\"name\":\"b\"}}\n",
        "{\"put\":{\"identity\":\"a\",\"name\":\"b\",\"version\":1,\"share\":\"!\",\"now_ns\":1}}\n",
        "\u{0}\n",
    ] {
        let answer = ask(nonsense.as_bytes()).await;
        assert!(answer.starts_with("{\"error\":{\"error\":\""), "{nonsense}: {answer}");
    }
    for cut in [&b""[..], b"{\"hello\":{}}", &vec![b' '; LINE_LIMIT_BYTES + 10]] {
        assert_eq!(ask(cut).await, "");
    }
    // Sixteen idle connections reach the limit, so another is served only after one of them has timed out.
    let (mut silent, began) = (Vec::new(), std::time::Instant::now());
    for _ in 0..16 {
        silent.push(tokio::net::UnixStream::connect(&keeper.socket).await.unwrap());
    }
    assert!(ask(b"{\"hello\":{}}\n").await.contains("\"hello\":"));
    assert!(began.elapsed() > Duration::from_secs(5), "they did not take the places");
    drop(silent);
}

/// The guardian's end of the socket rejects malformed responses from the agent.
#[test]
fn an_agent_that_answers_nonsense_is_an_error() {
    use std::io::{Read, Write};
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("agent.sock");
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let answers: [&[u8]; 6] = [
        b"",
        b"{\"done\":{}}",
        b"{\"done\":{}}\n",
        b"nonsense\n",
        &[b' '; LINE_LIMIT_BYTES + 1],
        b"{\"error\":{\"error\":\"no\"}}\n",
    ];
    let agent = std::thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            stream.read_to_end(&mut Vec::new()).unwrap();
            let _ = stream.write_all(answer);
        }
    });
    let asked: Vec<_> =
        answers.iter().map(|_| AgentStore::open(&socket).err().map(|error| cause(&error))).collect();
    let expect = [
        "too long or cut short",
        "too long or cut short",
        "not understood",
        "not understood",
        "too long or cut short",
        "it says: no",
    ];
    for (asked, expect) in asked.iter().zip(expect) {
        assert!(asked.as_ref().is_some_and(|why| why.contains(expect)), "{asked:?} is not {expect}");
    }
    agent.join().unwrap();
    let gone = AgentStore::open(&folder.path().join("nowhere")).err().map(|error| cause(&error));
    assert_eq!(gone, Some(AgentError::Connect(std::io::ErrorKind::NotFound.into()).to_string()));
}

fn cause(error: &dyn std::error::Error) -> String {
    error.source().map(ToString::to_string).unwrap_or_default()
}

/// An attacker who controls a gateway has the tokens of all guardians, but that is not enough to delete a
/// share.
#[actix::test]
async fn where_the_owner_admits_nodes_no_share_is_deleted_without_his_word() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    let wallet = SecretKey::from_bytes(&[7; 32]).unwrap();
    let key = |byte: u8| orama_mesh::PrivateKey::from_bytes(Zeroizing::new([byte; 32])).public().to_string();
    let cluster = NodeSetup { cluster: Some(key(1)), ..setup() };
    provision_as(cluster, base.path(), &guardians, None).await.unwrap();
    let volume = DirectoryVolume::power_on(base.path()).unwrap();
    let keeper = boot_with(volume, &guardians, Some(wallet.public_key().address())).await;
    keeper.running().await;
    let [gone, stays] = [5, 6].map(|last| Ipv4Addr::new(127, 0, 0, last));
    let may = async || {
        keeper
            .store(move |store| [Some(gone), Some(stays), None].map(|ip| store.may_forget(ip).unwrap()))
            .await
    };
    assert_eq!(may().await, [false; 3]);
    let node_id = orama_protocol::node_id(gone);
    let [wireguard, cluster] = [2, 1].map(|byte| key(byte).parse().unwrap());
    let machine = Admission { node: node_id.parse().unwrap(), wireguard, cluster };
    let dismiss = async |wallet: &SecretKey| {
        let signature = wallet.sign(&statement::Dismissal(machine.clone()).to_string()).to_string();
        let dismissal = Dismissal { node_id: node_id.clone(), public_key: key(2), signature };
        keeper.node.registry.custody.ask(Dismiss(dismissal)).await.unwrap()
    };
    let stranger = SecretKey::from_bytes(&[8; 32]).unwrap();
    assert!(dismiss(&stranger).await.is_err());
    assert_eq!(may().await, [false; 3]);
    dismiss(&wallet).await.unwrap();
    assert_eq!(may().await, [true, false, false]);
}

#[actix::test]
async fn a_dismissal_deletes_the_shares_of_its_machine_and_not_of_the_next_with_that_id() {
    let (guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    removed::enroll(base.path(), &guardians).await;
    let owner = Some(removed::wallet().public_key().address());
    let keeper = boot_with(DirectoryVolume::power_on(base.path()).unwrap(), &guardians, owner).await;
    keeper.running().await;
    crate::support::until("the record is read", || keeper.node.registry.facts.keys.custody().is_some()).await;
    // This test's requests come from this address.
    let ip = Ipv4Addr::LOCALHOST;
    let with = |key: Option<u8>| {
        removed::holders().into_iter().chain(key.map(|key| removed::member(ip, removed::key(key)))).collect()
    };
    // Returns whether the shares of three identities may be deleted: the first machine's, its successor's,
    // and one that stored its share under the previous release.
    let may = async || {
        let identities =
            ['a', 'b', 'c'].map(|digit| Identity::parse(&String::from(digit).repeat(64)).unwrap());
        keeper
            .store(move |store| identities.map(|one| store.may_forget_identity(&one, Some(ip)).unwrap()))
            .await
    };
    removed::tell(&keeper.node, 1, with(Some(21))).await;
    keeper.client('a').put(OWN, "luks-0a-g1", 1, b"first").await.unwrap();
    assert_eq!(may().await, [false; 3]);
    removed::dismiss(&keeper.node, ip, removed::key(21)).await;
    assert_eq!(may().await, [true; 3]);

    removed::tell(&keeper.node, 2, with(Some(22))).await;
    keeper.client('b').put(OWN, "luks-0b-g1", 1, b"second").await.unwrap();
    assert_eq!(may().await, [true, false, false]);
    // A gateway can drop a peer from its list without the owner, so that must not allow a deletion.
    removed::tell(&keeper.node, 3, with(None)).await;
    assert_eq!(may().await, [true, false, false]);
    removed::dismiss(&keeper.node, ip, removed::key(22)).await;
    assert_eq!(may().await, [true; 3]);
}

#[actix::test]
async fn a_locked_nodes_guardian_is_healthy_and_tells_where_it_hears_its_peers() {
    let (mut guardians, base) = (Guardians::start(), tempfile::tempdir().unwrap());
    removed::enroll(base.path(), &guardians).await;
    for index in 0..3 {
        guardians.stop(index).await;
    }
    let keeper = boot(base.path(), &guardians).await;
    keeper.node.wait_for(Phase::WaitingForPeers, SOON).await;
    keeper.node.mesh.0.lock().unwrap().as_mut().unwrap().peers[0].last_handshake = None;
    let get = async |path: &str| {
        let url = format!("http://{OWN}:{}{path}", keeper.port);
        awc::Client::new().get(url).send().await.unwrap().body().await.unwrap()
    };
    assert_eq!(get("/healthz").await, "ok");
    let heard: Endpoints = serde_json::from_slice(&get(HEARD_PATH).await).unwrap();
    let keys: Vec<String> = heard.endpoints.into_iter().map(|peer| peer.public_key).collect();
    assert_eq!(keys, [12, 13, 14, 15].map(|last| removed::key(last).to_string()));
    let only = format!("{HEARD_PATH}?only={},{}", key_tag(&keys[2]), key_tag("no peer"));
    let heard: Endpoints = serde_json::from_slice(&get(&only).await).unwrap();
    assert_eq!(Vec::from_iter(heard.endpoints.iter().map(|peer| &peer.public_key)), [&keys[2]]);
}
