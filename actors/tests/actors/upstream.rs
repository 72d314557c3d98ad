//! A node's life in upstream's cluster: the real actors against stand-ins for its gateway and guardians.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use orama_actors::boot::Leave;
use orama_actors::custody::{CustodySettings, VerifyShares};
use orama_actors::enroll::EnrollMode;
use orama_actors::shared::lifecycle::machine::Phase;
use orama_keyshare::lifecycle::SWEEP_PAUSE;
use orama_mesh::PrivateKey;
use orama_protocol::GUARDIAN_PORT;
use orama_volume::DirectoryVolume;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::custody::wait_custody;
use crate::support::upstream::{Upstream, VERSIONS, Version};
use crate::support::{Node, Options, power_on_with, until};

const LIMIT: Duration = Duration::from_secs(90);
const PUSH_PATH: &str = "/v1/agent/enroll/complete";

/// The guardians, and one node with the key that the gateway made for it.
struct Cluster {
    guardians: Vec<Upstream>,
    key: PrivateKey,
    node: Node,
    volume: Arc<DirectoryVolume>,
    base: tempfile::TempDir,
}

fn boot(base: &Path, peer_wait: Option<Duration>, sweep_pause: Duration) -> (Node, Arc<DirectoryVolume>) {
    let volume = Arc::new(DirectoryVolume::power_on(base).unwrap());
    let options =
        Options { mode: EnrollMode::SealedPush, peer_wait, ..Options::without_gateway(GUARDIAN_PORT) };
    let mut node = power_on_with(volume.clone(), options);
    node.sweep_pause = sweep_pause;
    // Use the real intervals, to test that they stay within the guardians' rate limit.
    node.start_custody_with(CustodySettings::new(GUARDIAN_PORT));
    (node, volume)
}

/// Returns the gateway's cipher, built with a different library from the node's.
fn cipher(code: &str) -> LessSafeKey {
    let secret = Salt::new(HKDF_SHA256, &[]).extract(code.as_bytes());
    LessSafeKey::new(secret.expand(&[b"orama-enrollment-seal-v1"], &AES_256_GCM).unwrap().into())
}

fn seal(code: &str, config: &Value) -> String {
    let (mut nonce, mut bytes) = ([0; 12], config.to_string().into_bytes());
    getrandom::fill(&mut nonce).unwrap();
    cipher(code)
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
        .unwrap();
    STANDARD.encode([&nonce[..], &bytes].concat())
}

impl Cluster {
    async fn of(versions: &[Version], peer_wait: Option<Duration>) -> Self {
        let guardians = join_all(versions.iter().copied().map(Upstream::start)).await;
        let base = tempfile::tempdir().unwrap();
        let (node, volume) = boot(base.path(), peer_wait, SWEEP_PAUSE);
        Self { guardians, key: PrivateKey::generate(), node, volume, base }
    }

    async fn enrolled(versions: &[Version]) -> Self {
        let cluster = Self::of(versions, None).await;
        let token = cluster.enroll(&cluster.config()).await;
        cluster.node.wait_for(Phase::Running, LIMIT).await;
        assert_eq!(
            cluster.node.registry.facts.node.api_token().unwrap().digest[..],
            Sha256::digest(token)[..]
        );
        wait_custody(&cluster.node, |custody| usize::from(custody.n) == versions.len()).await;
        cluster
    }

    fn config(&self) -> Value {
        let key = self.key.to_base64();
        let mut text =
            format!("[Interface]\nPrivateKey = {}\nAddress = 127.0.0.4/24\nListenPort = 51820\n", *key);
        let mut peers = Vec::new();
        for (index, Upstream { ip, .. }) in self.guardians.iter().enumerate() {
            let key = PrivateKey::generate().public();
            text += &format!("\n[Peer]\nPublicKey = {key}\nEndpoint = {ip}:51820\n");
            text += &format!("AllowedIPs = {ip}/32\nPersistentKeepalive = 25\n");
            peers.push(json!({"wg_ip": ip, "node_id": format!("12D3KooW{index:x>44}")}));
        }
        json!({"node_id": "node-127.0.0.4", "wireguard_config": text, "cluster_secret": "5e", "peers": peers})
    }

    /// Posts the body as upstream's gateway does: without a code header or redirects, and with a 30 s
    /// timeout.
    async fn push(&self, body: String) -> (u16, Vec<u8>) {
        let client = awc::Client::builder().timeout(Duration::from_secs(30)).disable_redirects().finish();
        let request = client.post(format!("http://{}{PUSH_PATH}", self.node.page)).content_type("text/plain");
        let mut response = request.send_body(body).await.unwrap();
        (response.status().as_u16(), response.body().await.unwrap().to_vec())
    }

    /// Pushes the configuration, and returns the agent token.
    async fn enroll(&self, config: &Value) -> String {
        let code = self.node.code().await;
        let (status, body) = self.push(seal(&code, config)).await;
        assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
        let mut sealed = STANDARD.decode(body).unwrap();
        let nonce = Nonce::try_assume_unique_for_key(&sealed[..12]).unwrap();
        let plain = cipher(&code).open_in_place(nonce, Aad::empty(), &mut sealed[12..]).unwrap();
        serde_json::from_slice::<Value>(plain).unwrap()["agent_token"].as_str().unwrap().to_owned()
    }

    /// Cuts the power, and waits until the node has unlocked and reshared.
    async fn reboot(&mut self) {
        let before = wait_custody(&self.node, |_| true).await.generation;
        self.power_cycle().await;
        wait_custody(&self.node, |custody| custody.generation > before).await;
    }

    async fn power_cycle(&mut self) {
        self.volume.cut_power();
        self.guardians.iter().for_each(|guardian| guardian.state().next_minute());
        (self.node, self.volume) = boot(self.base.path(), None, self.node.sweep_pause);
        self.node.wait_for(Phase::Running, LIMIT).await;
        wait_custody(&self.node, |_| true).await;
    }

    /// Checks the shares, and counts those that are lost.
    async fn lost(&self) -> usize {
        let check = self.node.registry.custody.ask(VerifyShares).await.unwrap().unwrap();
        check.custody.holders.iter().filter(|holder| holder.lost).count()
    }

    async fn upgrade(&mut self) {
        join_all(self.guardians.iter_mut().map(|guardian| guardian.restart_as(Version::Current))).await;
    }

    /// Leaves only the copies that release 0.4 would have stored.
    fn drop_signed_copies(&self) {
        let plain = orama_mesh::identity(&self.key);
        for guardian in &self.guardians {
            guardian.state().secrets.retain(|(identity, _), _| *identity == plain);
            assert_eq!(guardian.generations(), [1]);
        }
    }
}

#[actix::test]
async fn a_node_enrolls_unlocks_and_leaves_at_every_version_and_a_mix() {
    for versions in VERSIONS.map(|version| [version; 3]).into_iter().chain([VERSIONS]) {
        let mut cluster = Cluster::enrolled(&versions).await;
        cluster.reboot().await;
        let check = cluster.node.registry.custody.ask(VerifyShares).await.unwrap().unwrap();
        assert!(check.unconfirmed.is_empty() && check.custody.holders.iter().all(|holder| !holder.lost));
        cluster.node.registry.boot.ask(Leave { why: "a test".into() }).await.unwrap().unwrap();
        for guardian in &cluster.guardians {
            assert!(guardian.generations().is_empty(), "{versions:?}");
            assert!(guardian.state().connections <= 120, "{versions:?}");
        }
    }
}

#[actix::test]
async fn a_node_unlocks_after_all_guardians_were_upgraded_while_it_was_off() {
    for was_enrolled_by_previous_release in [false, true] {
        let mut cluster = Cluster::enrolled(&[Version::Old; 3]).await;
        if was_enrolled_by_previous_release {
            cluster.drop_signed_copies();
            cluster.reboot().await;
        }
        cluster.volume.cut_power();
        cluster.upgrade().await;
        cluster.reboot().await;
    }
}

#[actix::test]
async fn a_running_node_replaces_shares_that_an_upgrade_made_unreadable() {
    let mut cluster = Cluster::enrolled(&[Version::Old; 3]).await;
    cluster.drop_signed_copies();
    cluster.upgrade().await;
    cluster.node.registry.custody.ask(VerifyShares).await.unwrap();
    wait_custody(&cluster.node, |custody| custody.generation > 1).await;
    cluster.reboot().await;
}

#[actix::test]
async fn the_push_is_answered_at_once_and_the_node_waits_for_late_peers() {
    let cluster = Cluster::of(&[Version::Current; 4], None).await;
    // Storing a share gives up after 6 s of closed connections, so only the wait for peers can outlast these
    // 7 s.
    cluster.guardians[3].state().unreachable_until = Some(Instant::now() + Duration::from_secs(7));
    cluster.enroll(&cluster.config()).await;
    assert!(!cluster.node.console.says("volume formatted"));
    cluster.node.wait_for(Phase::Running, LIMIT).await;
    assert!(cluster.node.console.says("waiting up to 150 s for 4 guardians"));
    assert!(cluster.guardians.iter().all(|guardian| guardian.generations() == [1]));
}

#[actix::test]
async fn an_absent_peer_is_left_out_if_enough_remain_and_a_host_is_added_later() {
    for (answering, is_host, enrolls) in
        [(4, true, true), (3, true, false), (3, false, true), (2, false, false)]
    {
        let mut cluster = Cluster::of(&vec![Version::Current; answering + 1], Some(Duration::ZERO)).await;
        cluster.guardians[0].stop().await;
        let (mut config, absent) = (cluster.config(), cluster.guardians[0].ip);
        if !is_host {
            config["peers"][0]["node_id"] = format!("node-{absent}").into();
        }
        let code = cluster.node.code().await;
        cluster.enroll(&config).await;
        until("the peer is named", || cluster.node.console.says(&format!("{absent} gets no share"))).await;
        if enrolls {
            wait_custody(&cluster.node, |custody| usize::from(custody.n) == answering).await;
            cluster.guardians[0].restart_as(Version::Current).await;
            let holders = answering + usize::from(is_host);
            wait_custody(&cluster.node, |custody| usize::from(custody.n) == holders).await;
            cluster.reboot().await;
            assert_eq!(cluster.guardians[0].generations().is_empty(), !is_host);
        } else {
            cluster.node.wait_for_reason("nothing was formatted", LIMIT).await;
            assert!(!cluster.node.console.says("volume formatted"));
            orama_testing::wait::eventually("a new code", async || cluster.node.code().await != code).await;
        }
    }
}

#[actix::test]
async fn only_the_first_complete_push_that_decrypts_is_accepted() {
    let mut cluster = Cluster::of(&[Version::Current; 3], None).await;
    // The node waits for this guardian, and keeps its port open meanwhile.
    cluster.guardians[0].stop().await;
    let (code, config) = (cluster.node.code().await, cluster.config());
    let wrong = [String::new(), config.to_string(), seal("00000000000000000000", &config)];
    // Wrong guesses must not lock the operator out.
    for body in wrong.iter().cycle().take(30) {
        assert_eq!(cluster.push(body.clone()).await.0, 400);
    }
    assert!(!cluster.node.console.says("cannot accept"));
    assert_eq!(cluster.push(seal(&code, &json!({}))).await.0, 400);
    assert!(cluster.node.console.says("cannot accept the sealed push: the body is not a configuration"));

    let body = seal(&code, &config);
    let request =
        format!("POST {PUSH_PATH} HTTP/1.1\r\nHost: n\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let (most, rest) = request.as_bytes().split_at(request.len() - 1);
    let mut slow = tokio::net::TcpStream::connect(cluster.node.page).await.unwrap();
    slow.write_all(most).await.unwrap();
    cluster.enroll(&config).await;
    slow.write_all(rest).await.unwrap();
    let mut status = [0; 12];
    slow.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 409");
    assert_eq!(cluster.push(body).await.0, 409);
    assert_eq!(cluster.push(wrong[2].clone()).await.0, 400);
}

#[actix::test]
async fn the_code_is_neither_served_nor_logged() {
    use orama_protocol::genesis::{GENESIS_ENROLL_PATH, GENESIS_PROGRESS_PATH};
    let cluster = Cluster::of(&[], None).await;
    let code = cluster.node.code().await;
    for path in
        ["/", PUSH_PATH, GENESIS_ENROLL_PATH, GENESIS_PROGRESS_PATH, orama_protocol::enroll::GATEWAY_PATH]
    {
        let request = awc::Client::default().get(format!("http://{}{path}", cluster.node.page));
        let mut response = request.send().await.unwrap();
        assert_eq!(response.status().as_u16(), if path == PUSH_PATH { 405 } else { 404 });
        assert!(!String::from_utf8_lossy(&response.body().await.unwrap()).contains(&code));
    }
    let shown = Vec::from_iter(cluster.node.console.lines().into_iter().filter(|line| line.contains(&code)));
    assert_eq!(shown, *cluster.node.console.secret_lines.lock().unwrap());
}

#[actix::test]
async fn an_enrollment_needs_a_majority_of_the_hosts() {
    for (hosts, says) in [(7, "key split"), (8, "cannot find 5 guardians: 4 answered")] {
        let mut cluster = Cluster::of(&vec![Version::Current; hosts], Some(Duration::ZERO)).await;
        join_all(cluster.guardians[4..].iter_mut().map(Upstream::stop)).await;
        cluster.enroll(&cluster.config()).await;
        until(says, || cluster.node.console.says(says)).await;
    }
}

#[actix::test]
async fn a_lost_or_damaged_copy_is_noticed_and_replaced() {
    for (is_plain, is_damaged) in [(false, false), (false, true), (true, false), (true, true)] {
        let cluster = Cluster::enrolled(&[Version::Old; 3]).await;
        assert_eq!(cluster.lost().await, 0);
        let (plain, guardian) = (orama_mesh::identity(&cluster.key), &cluster.guardians[0]);
        guardian.state().secrets.retain(|(identity, _), secret| {
            let is_hit = (*identity == plain) == is_plain;
            if is_hit {
                secret.share.replace_range(..4, "////");
            }
            !is_hit || is_damaged
        });
        assert_eq!(cluster.lost().await, 1, "plain: {is_plain}, damaged: {is_damaged}");
        until("both copies are new", || guardian.copies_of(2) == 2).await;
    }
}

#[actix::test]
async fn a_split_whose_signed_copy_was_refused_is_not_committed() {
    // The errors are returned last first. The node takes a refusal after a failed attempt to mean that the
    // share is already stored, so only the read-back can notice.
    let errors = vec![(500, "disk full"), (429, "rate limit exceeded")];
    let cluster = Cluster::of(&[Version::Old; 3], None).await;
    cluster.guardians[0].state().signed_put_errors.clone_from(&errors);
    cluster.enroll(&cluster.config()).await;
    cluster.node.wait_for_reason("cannot read the shares back", LIMIT).await;

    let mut cluster = Cluster::enrolled(&[Version::Old; 3]).await;
    cluster.guardians[0].state().signed_put_errors = errors;
    cluster.reboot().await;
    assert_eq!(wait_custody(&cluster.node, |_| true).await.generation, 3);
}

#[actix::test]
async fn a_split_of_the_previous_release_is_replaced_without_blame() {
    let mut cluster = Cluster::enrolled(&[Version::Old; 4]).await;
    cluster.drop_signed_copies();
    // The reshare waits for this guardian, so the check still sees the previous release's shares.
    cluster.guardians[3].stop().await;
    cluster.power_cycle().await;
    assert_eq!(cluster.lost().await, 0);
    cluster.guardians[3].restart_as(Version::Old).await;
    until("all have both copies", || cluster.guardians.iter().all(|it| it.copies_of(2) == 2)).await;
}

#[actix::test]
async fn a_sweep_takes_less_than_half_of_the_rate_limit() {
    let mut cluster = Cluster::enrolled(&VERSIONS).await;
    // Add 18 names that all parse as generation 1, which the reboot makes obsolete.
    for guardian in &cluster.guardians {
        let secrets = &mut guardian.state().secrets;
        let ((identity, name), secret) = secrets.clone().pop_first().unwrap();
        for width in 2..20 {
            let name = name.replace("-g1", &format!("-g{:0width$}", 1));
            secrets.insert((identity.clone(), name), secret.clone());
        }
    }
    cluster.node.sweep_pause = Duration::from_secs(10);
    cluster.reboot().await;
    let deletions = || Vec::from_iter(cluster.guardians.iter().map(|it| it.state().deletions));
    until("the sweep has run", || deletions().iter().all(|count| *count >= 16)).await;
    // A sweep that did not stop at 16 would delete more while this check runs.
    assert_eq!(cluster.lost().await, 0);
    assert_eq!(deletions(), [16; 3]);
}
