//! A rotation from the owner's request to the resealed registry, on SQLite. The scenario `rotation` has real nodes.

use std::net::Ipv4Addr;

use orama_config::grant::fresh_secret;
use orama_config::settings::Document;
use orama_policy::{ClusterSecret, Common};
use orama_protocol::Redacted;
use orama_protocol::finalize::Finalization;
use orama_protocol::gateway::{AlarmForm, GivenCertificate, OperatorRole};
use orama_protocol::roles::{NodeRole, Roles};
use orama_protocol::rotation::HeldSecret;
use orama_protocol::statement::{Body, OwnerStatement};
use orama_wallet::SecretKey;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::reseal::{certificate_of, tls_key_of};
use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::clients::sql::{Row, Sql, Statement};
use crate::controllers::certificates::resolver::{Certificates, Holder};
use crate::registry::{AlarmTarget, Leave, Operator, Role, Seal};
use crate::token::digest;

const CLUSTER: &str = "cluster";
const SETTINGS: &str = "[backup]\nendpoint = 'https://s3.example'\nbucket = 'bucket'\n\
                        access_key_id = 'id'\nsecret_access_key = 'hunter2'\n";

fn secret(text: &str) -> Redacted {
    Redacted::new(text.into())
}

fn wallet(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32]).unwrap()
}

fn signed(mut statement: OwnerStatement, by: u8) -> OwnerStatement {
    statement.signatures = vec![wallet(by).sign(&statement.text()).to_string()];
    statement
}

fn decision<B: Body>(sequence: u64, body: &B) -> OwnerStatement {
    signed(statement::draft(CLUSTER, sequence, body).unwrap(), 1)
}

fn first_key(of: &Redacted) -> String {
    digest(&secret(&Common::new(of.expose(), vec![]).secret_of("operator")))
}

fn certificates(of: &Redacted) -> Certificates {
    let key = tls_key_of(of.expose()).unwrap();
    let signer = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
    Certificates::new(CertifiedKey::new(vec![CertificateDer::from(vec![])], signer), &key).unwrap()
}

fn backup_key(signer: &str) -> BackupKey {
    let fields = serde_json::json!({ "cluster_id": "id", "recipient": "age1", "signer": signer, "sealed_identity": "00" });
    serde_json::from_value(fields).unwrap()
}

fn epochs(held: &Redacted) -> Epochs {
    let founder = Some(wallet(1).public_key().address().to_string());
    Epochs(HeldSecret { cluster_secret: held.clone(), founder })
}

/// The store, and the secret that its gateways run with.
struct Cluster {
    sql: Arc<dyn Sql>,
    secret: Redacted,
}

impl Cluster {
    /// Two nodes, a host, and one of everything that is sealed.
    fn new() -> Self {
        let cluster = Self { sql: Arc::new(Sqlite::in_memory()), secret: secret(&"0".repeat(64)) };
        Registry::new(Box::new(Arc::clone(&cluster.sql))).unwrap();
        let (registry, owner) = (cluster.registry(), wallet(1).public_key().to_string());
        registry.offer_cluster_secret(&cluster.secret).unwrap();
        registry.take_admissions("node-10.0.0.1", Some(CLUSTER), &Default::default()).unwrap();
        for last in [1, 2] {
            let node = Node { agent_token: Some(secret("old token")), ..Node::example(last) };
            registry.adopt(&node, &owner, Ipv4Addr::new(10, 0, 0, 254), None, 1).unwrap();
        }
        registry.put_peer(&Node { role: Role::Peer, ..Node::example(9) }).unwrap();
        registry.set_guardian_token("node-10.0.0.9", &secret("guardian")).unwrap();
        registry.note_finalized().unwrap();
        registry.set_first_key(&first_key(&cluster.secret)).unwrap();
        let minted = Operator { name: "minted".into(), role: OperatorRole::Own };
        registry.add_operator_key("digest", &minted, "first", 0).unwrap().unwrap();
        registry.add_invite(&"a".repeat(64), "first", now() + 600, now()).unwrap();
        let target =
            AlarmTarget { name: "chat".into(), form: AlarmForm::ALL[0], url: secret("https://chat") };
        registry.put_alarm_target(&target).unwrap();
        registry.set_heartbeat_url(&secret("https://heartbeat")).unwrap();
        let settings = Document::parse(SETTINGS, &Document::default()).unwrap();
        registry.put_statement(&signed(settings.draft(CLUSTER, 1, &[7; 32]).unwrap(), 1)).unwrap();
        registry.put_statement(&decision(1, &backup_key("epoch 0"))).unwrap();
        let public = rcgen::generate_simple_self_signed(["orama.example".to_owned()]).unwrap();
        let (certificate, key) = (public.cert.pem(), secret(&public.signing_key.serialize_pem()));
        let given = GivenCertificate { name: "orama.example".into(), certificate, key };
        certificates(&cluster.secret)
            .install(&registry, (Holder::Gateways, &given), Some(secret("account")))
            .unwrap();
        let text = registry.public_certificate().unwrap().unwrap();
        registry.set_site_certificate("shop.example", &text).unwrap();
        cluster
    }

    fn registry(&self) -> Registry {
        Registry::migrated(Box::new(Arc::clone(&self.sql)))
            .sealed(Seal::of(&tls_key_of(self.secret.expose()).unwrap()))
    }

    fn controller(&self) -> Rotations {
        let (registry, plane) = (Arc::new(self.registry()), ControlPlane::SelfHosted);
        let statements = Arc::new(Statements::new(Arc::clone(&registry), plane, None));
        Rotations::new(
            registry,
            plane,
            certificate_of(self.secret.expose()).unwrap(),
            statements,
            Arc::default(),
        )
    }

    /// What the CLI sends, and the new secret as the nodes will have it.
    fn request(&self, epoch: u64, change: impl FnOnce(&mut Rotation)) -> (RotationRequest, Redacted) {
        let new =
            secret(&ClusterSecret::of(fresh_secret(epoch).unwrap().expose()).following(self.secret.expose()));
        let (staying, roles) =
            (self.registry().staying().unwrap(), self.registry().statement(Roles::KIND).unwrap());
        let mut rotation = Rotation {
            epoch,
            certificate: certificate_of(new.expose()).unwrap(),
            replaces: vec![certificate_of(self.secret.expose()).unwrap()],
            nodes: staying.into_iter().map(|node| (node.node_id, node.public_key)).collect(),
            after: roles.into_iter().map(|roles| (roles.kind, roles.sequence)).collect(),
            ..Rotation::default()
        };
        let mut sha256 = [0; 32];
        base16ct::lower::decode(&rotation.certificate, &mut sha256).unwrap();
        change(&mut rotation);
        let (node_id, sealed, signature) = ("node-10.0.0.1".into(), String::new(), String::new());
        let request = RotationRequest {
            statement: decision(epoch, &rotation),
            grants: vec![Grant { node_id, epoch, committed: false, sealed, signature }],
            certificate_signature: wallet(1).sign(&Certificate(sha256).to_string()).to_string(),
            backup_key: Some(decision(epoch + 1, &backup_key(&format!("epoch {epoch}")))),
        };
        (request, new)
    }

    fn start_gateway(&self, with: &Redacted) -> Result<bool, SqlError> {
        epochs(with).reseal(&self.sql)
    }

    fn begin(&self, epoch: u64) -> Redacted {
        let (request, new) = self.request(epoch, |_| ());
        self.controller().begin(request).unwrap();
        new
    }

    fn finish(&mut self, new: Redacted) {
        assert!(self.start_gateway(&new).unwrap());
        self.secret = new;
    }

    fn run(&self, sql: &'static str) {
        self.sql.execute(&[Statement { sql, values: vec![] }]).unwrap();
    }

    #[track_caller]
    fn assert_whole(&self, epoch: u64) {
        self.assert_readable();
        let registry = self.registry();
        assert_eq!(registry.nodes().unwrap()[1].agent_token.as_ref().unwrap().expose(), "old token");
        assert_eq!(registry.decided::<BackupKey>().unwrap().unwrap().1.signer, format!("epoch {epoch}"));
        let rotated = registry.rotated().unwrap();
        assert_eq!((rotated.epoch, rotated.is_unsigned), (epoch, false));
    }

    #[track_caller]
    fn assert_readable(&self) {
        let registry = self.registry();
        assert_eq!(registry.cluster_secret().unwrap().expose(), self.secret.expose());
        assert_eq!(registry.guardian_tokens().unwrap()["node-10.0.0.9"].expose(), "guardian");
        assert_eq!(registry.owner(None).unwrap(), Some(wallet(1).public_key()));
        assert_eq!(registry.alarm_targets().unwrap()[0].url.expose(), "https://chat");
        assert_eq!(registry.heartbeat_url().unwrap().unwrap().expose(), "https://heartbeat");
        assert_eq!(registry.settings().unwrap().backup.unwrap().secret_access_key.expose(), "hunter2");
        assert_eq!(certificates(&self.secret).load(&registry).unwrap().unwrap().name, "orama.example");
        assert!(registry.operator(&first_key(&self.secret)).unwrap().is_some());
    }
}

#[test]
fn the_new_gateways_read_everything_and_the_old_secret_opens_nothing() {
    let mut cluster = Cluster::new();
    for epoch in [1, 2] {
        let (old, old_key) = (cluster.registry(), first_key(&cluster.secret));
        let new = cluster.begin(epoch);
        // One that restarts before the switch.
        cluster.start_gateway(&cluster.secret).unwrap();
        cluster.assert_whole(epoch - 1);
        cluster.finish(new);
        cluster.start_gateway(&cluster.secret).unwrap();
        cluster.assert_whole(epoch);

        assert!(old.cluster_secret().is_err() && old.nodes().is_err() && old.heartbeat_url().is_err());
        let (registry, state) = (cluster.registry(), cluster.controller().read().unwrap().1);
        assert_eq!(
            (registry.operator(&old_key).unwrap(), registry.operator("digest").unwrap()),
            (None, None)
        );
        assert_eq!(state.credentials, ["API key first"]);
        assert_eq!(state.withdrawn.len(), if epoch == 1 { 3 } else { 1 }, "{state:?}");
        assert_eq!((state.external.len(), state.next_certificate, state.obstacle), (6, None, None));
        assert!(state.nodes.iter().all(|node| node.behind));
    }
    let (registry, node) =
        (cluster.registry(), Node { agent_token: Some(secret("new")), ..Node::example(1) });
    registry.catch_up(&node).unwrap();
    assert_eq!(registry.nodes().unwrap()[0].agent_token.as_ref().unwrap().expose(), "new");
    assert_eq!(Vec::from_iter(registry.rotated().unwrap().behind), ["key 2"]);
}

#[test]
fn a_reseal_that_fails_at_its_last_write_changes_nothing_and_is_repeated() {
    let mut cluster = Cluster::new();
    let new = cluster.begin(1);
    cluster.run(
        "CREATE TRIGGER full BEFORE UPDATE ON settings WHEN new.name = 'public_certificate'
         BEGIN SELECT RAISE(FAIL, 'disk full'); END",
    );
    assert!(cluster.start_gateway(&new).unwrap_err().to_string().contains("disk full"));
    cluster.assert_whole(0);
    cluster.run("DROP TRIGGER full");
    cluster.finish(new);
    cluster.assert_whole(1);
}

#[test]
fn a_second_gateway_does_not_overwrite_what_was_written_since_the_reseal() {
    let mut cluster = Cluster::new();
    let new = cluster.begin(1);
    let batch = crate::registry::Batch::new(Arc::clone(&cluster.sql));
    let late =
        Registry::migrated(Box::new(Arc::clone(&batch))).sealed(Seal::of(&tls_key_of(new.expose()).unwrap()));
    cluster.registry().reseal(&late, &new, None).unwrap();
    cluster.finish(new);
    assert!(matches!(batch.commit(), Err(SqlError::Constraint(_))));
    cluster.assert_whole(1);
}

/// As after `orama cluster recover` from a replica that lagged.
#[test]
fn a_registry_that_missed_rotations_is_resealed_and_the_next_one_mends_its_signatures() {
    for has_first_request in [false, true] {
        let (mut lagging, mut ahead) = (Cluster::new(), Cluster::new());
        lagging.registry().set_certificate_signature("of epoch 0").unwrap();
        for epoch in [1, 2] {
            let (request, new) = ahead.request(epoch, |_| ());
            if has_first_request && epoch == 1 {
                lagging.controller().begin(request.clone()).unwrap();
            }
            ahead.controller().begin(request).unwrap();
            ahead.finish(new);
        }
        lagging.finish(ahead.secret);
        lagging.assert_readable();
        let registry = lagging.registry();
        assert_eq!(
            (registry.operator("digest").unwrap(), registry.certificate_signature().unwrap()),
            (None, None)
        );
        let rotated = registry.rotated().unwrap();
        assert_eq!((rotated.epoch, rotated.is_unsigned, rotated.behind.len()), (2, true, 2));

        // It learns this from the nodes.
        registry.put_statement(&decision(2, &Rotation { epoch: 2, ..Rotation::default() })).unwrap();
        let new = lagging.begin(3);
        lagging.finish(new);
        lagging.assert_whole(3);
    }
}

#[test]
fn a_backup_from_before_a_rotation_is_restored_with_the_current_signatures() {
    let mut cluster = Cluster::new();
    cluster.registry().set_certificate_signature("of epoch 0").unwrap();
    let dump = cluster.registry().dump(certificate_of(cluster.secret.expose()).unwrap()).unwrap();
    let new = cluster.begin(1);
    cluster.finish(new);
    let (registry, secret) = (cluster.registry(), cluster.secret.expose());
    let signature = registry.certificate_signature().unwrap();
    registry.nodes().unwrap().iter().for_each(|node| registry.catch_up(node).unwrap());
    registry
        .set_public_certificate(&format!("{} ", registry.public_certificate().unwrap().unwrap()))
        .unwrap();
    let replaced = registry.public_certificate().unwrap();
    cluster.run("DELETE FROM wireguard_peers");
    assert_eq!(registry.site_certificates().unwrap().len(), 1);
    registry.remove_site_certificate("shop.example").unwrap();

    let resealed = epochs(&cluster.secret).reseal_dump(&dump).unwrap().unwrap();
    registry.check_own(&resealed, &certificate_of(secret).unwrap()).unwrap();
    registry.replace(&resealed).unwrap();
    assert_eq!((registry.nodes().unwrap().len(), registry.rotated().unwrap().behind.len()), (3, 2));
    assert_eq!(registry.public_certificate().unwrap(), replaced);
    assert!(registry.site_certificates().unwrap().is_empty());
    assert!(registry.operator(&first_key(&cluster.secret)).unwrap().is_some());
    assert_eq!(
        (registry.certificate_signature().unwrap(), registry.operator("digest").unwrap()),
        (signature, None)
    );
    assert_eq!(registry.decided::<BackupKey>().unwrap().unwrap().1.signer, "epoch 1");
    assert!(!registry.rotated().unwrap().is_unsigned);

    let stranger =
        self::secret(&ClusterSecret::of(fresh_secret(1).unwrap().expose()).following("another cluster"));
    assert!(epochs(&stranger).reseal_dump(&dump).unwrap().is_none());
}

#[test]
fn a_damaged_row_does_not_keep_the_others_from_being_resealed() {
    let mut cluster = Cluster::new();
    let new = cluster.begin(1);
    cluster.run("UPDATE wireguard_peers SET agent_token = 'garbled' WHERE node_id = 'node-10.0.0.1'");
    cluster.finish(new);
    cluster.assert_whole(1);
    assert!(cluster.registry().rotated().unwrap().behind.contains("key 1"), "it gets its new token");
}

#[test]
fn a_node_whose_old_token_comes_back_with_a_backup_is_behind_again() {
    let mut cluster = Cluster::new();
    let new = cluster.begin(1);
    cluster.finish(new);
    let registry = cluster.registry();
    let nodes = registry.nodes().unwrap();
    registry.catch_up(&nodes[0]).unwrap();
    let dump = registry.dump(String::new()).unwrap();
    registry.catch_up(&nodes[1]).unwrap();
    registry.replace(&dump).unwrap();
    assert_eq!(Vec::from_iter(registry.rotated().unwrap().behind), ["key 2"]);
}

#[test]
fn a_node_that_missed_the_last_rotation_gets_no_grant_from_the_owner() {
    let (request, nodes) = (Cluster::new().request(2, |_| ()).0, [1, 2].map(Node::example));
    let count = |behind: &str| {
        grantees(&request, &nodes, &Rotated { behind: [behind.into()].into(), ..Rotated::default() }).count()
    };
    assert_eq!([count("key 1"), count("key 2")], [0, 1]);
}

#[test]
fn who_writes_the_registry_and_knows_an_earlier_secret_does_not_become_its_owner() {
    let cluster = Cluster::new();
    let new = cluster.begin(1);
    cluster.run("DELETE FROM settings WHERE name = 'owner_public_key'");
    let (node, intruder) = (Node::example(1), wallet(2).public_key().to_string());
    cluster.registry().adopt(&node, &intruder, Ipv4Addr::new(10, 0, 0, 254), None, 1).unwrap();
    assert!(!cluster.start_gateway(&new).unwrap());
    assert!(cluster.registry().has_this_seal().unwrap());
}

#[test]
fn bad_requests_are_refused_and_store_nothing() {
    let mut cluster = Cluster::new();
    let refusal = |cluster: &Cluster, request| {
        orama_failure::chain(&cluster.controller().begin(request).expect_err("it was accepted"))
    };
    let (good, new) = cluster.request(1, |_| ());
    let changed = |change: fn(&mut Rotation)| cluster.request(1, change).0;
    for (request, why) in [
        (RotationRequest { statement: signed(good.statement.clone(), 2), ..good.clone() }, "not the owner's"),
        (
            RotationRequest { backup_key: good.backup_key.clone().map(|it| signed(it, 2)), ..good.clone() },
            "not the owner's",
        ),
        (RotationRequest { grants: vec![], ..good.clone() }, "no grants"),
        (changed(|it| it.certificate = "ab".repeat(32)), "did not sign the new certificate"),
        (changed(|it| it.epoch = 0), "was used before"),
        (changed(|it| it.replaces.clear()), "another certificate"),
        (changed(|it| drop(it.nodes.pop_last())), "joined or left"),
        (changed(|it| it.after = [(Roles::KIND.into(), 7)].into()), "role has changed"),
    ] {
        let found = refusal(&cluster, request);
        assert!(found.contains(why), "{found}");
        assert!(cluster.registry().handover().unwrap().is_none(), "{why}");
    }
    cluster.run("DELETE FROM settings WHERE name LIKE '%finalized'");
    assert!(refusal(&cluster, good.clone()).contains("not finalized"));
    cluster.registry().note_finalized().unwrap();
    // A later release is in its soak period.
    let soaking = Finalization { version: Some("2".into()), finalized: false, waiting: None };
    cluster.registry().set_finalization(&soaking).unwrap();

    for _again in 0..2 {
        cluster.controller().begin(good.clone()).unwrap();
    }
    assert_eq!(refusal(&cluster, cluster.request(2, |_| ()).0), UNDER_WAY);
    let registry = cluster.registry();
    assert!(!registry.begin_rotation(&registry.handover().unwrap().unwrap()).unwrap());
    cluster.finish(new);
    assert!(refusal(&cluster, good).contains("was used before"), "a replay");
}

#[test]
fn a_rotation_is_due_until_one_has_begun_after_the_node_lost_its_place() {
    let mut cluster = Cluster::new();
    let exposed = |cluster: &Cluster| cluster.registry().exposed().unwrap();
    let mut roles = Roles::default();
    roles.set("node-10.0.0.1", "key 1", NodeRole::ControlPlane);
    cluster.registry().put_statement(&decision(1, &roles)).unwrap();
    assert!(exposed(&cluster).is_empty(), "a promotion");
    roles.set("node-10.0.0.2", "key 2", NodeRole::Worker);
    cluster.registry().put_statement(&decision(2, &roles)).unwrap();
    assert_eq!(exposed(&cluster), ["node-10.0.0.2"]);

    let new = cluster.begin(1);
    cluster.registry().note_exposure("node-10.0.0.3").unwrap();
    cluster.finish(new);
    cluster.registry().put_statement(&decision(3, &roles)).unwrap();
    assert_eq!(exposed(&cluster), ["node-10.0.0.3"], "it may have had its grant");
    let new = cluster.begin(2);
    cluster.finish(new);
    assert!(exposed(&cluster).is_empty());
}

#[test]
fn a_control_plane_node_that_leaves_makes_a_rotation_due() {
    for how in [Leave::Orderly, Leave::Forced] {
        let mut cluster = Cluster::new();
        for id in ["node-10.0.0.2", "node-10.0.0.9"] {
            assert!(cluster.registry().begin_leaving(id, how, 1).unwrap());
        }
        let new = cluster.begin(1);
        cluster.finish(new);
        for id in ["node-10.0.0.2", "node-10.0.0.9"] {
            assert!(cluster.registry().remove_leaving(id, 2).unwrap());
        }
        assert_eq!(cluster.registry().exposed().unwrap(), ["node-10.0.0.2"], "{how:?}");
    }
}

#[test]
fn a_trusted_disk_excuses_only_its_own_node_and_only_what_it_knew_then() {
    let mut cluster = Cluster::new();
    let (first, second) = ("node-10.0.0.8", "node-10.0.0.9");
    let trust = |cluster: &Cluster, sequence: u64, epoch: u64| {
        let mut trusted = orama_protocol::rotate::TrustedDisks::default();
        (trusted.epoch, trusted.nodes) = (epoch, [first.to_owned()].into());
        cluster.registry().put_statement(&decision(sequence, &trusted)).unwrap();
        cluster.registry().exposed().unwrap()
    };
    for node_id in [first, second] {
        cluster.registry().note_exposure(node_id).unwrap();
    }
    assert_eq!(trust(&cluster, 1, 0), [second]);
    cluster.registry().note_exposure(first).unwrap();
    assert_eq!(cluster.registry().exposed().unwrap(), [first, second], "it was revoked afterwards");

    let new = cluster.begin(1);
    cluster.finish(new);
    cluster.registry().note_exposure(first).unwrap();
    assert_eq!(trust(&cluster, 2, 0), [first], "it knows a later secret");
    assert!(trust(&cluster, 3, 1).is_empty());
}

#[test]
fn the_commit_waits_for_every_node_that_is_up_and_for_half_of_all() {
    let nodes = [1, 2, 3].map(Node::example);
    let chosen = |outcomes: [Result<(), CallFailed>; 3]| {
        choose(nodes.iter().zip(outcomes).collect(), |_| false).map(|node| node.wg_ip.octets()[3])
    };
    assert_eq!(chosen([Err(CallFailed::Unreachable), Ok(()), Ok(())]), Ok(2));
    assert!(
        chosen([Ok(()), Ok(()), Err(CallFailed::Other("disk full".into()))])
            .unwrap_err()
            .contains("10.0.0.3 cannot store the new secret: disk full")
    );
    assert!(
        chosen([Ok(()), Err(CallFailed::Locked), Err(CallFailed::Unreachable)])
            .unwrap_err()
            .contains("only 1 of 3")
    );
    assert!(choose(Vec::new(), |_| false).is_err());
}

#[test]
fn a_node_that_stays_commits_even_if_a_leaving_one_has() {
    let nodes = [1, 2, 3].map(Node::example);
    let chosen = |outcomes: [Result<(), CallFailed>; 3]| {
        let is_leaving = |node: &Node| node.node_id == nodes[0].node_id;
        choose(nodes.iter().zip(outcomes).collect(), is_leaving).ok().map(|node| node.wg_ip.octets()[3])
    };
    assert_eq!(chosen([Ok(()), Ok(()), Ok(())]), Some(2));
    assert_eq!(chosen([Err(CallFailed::Token), Err(CallFailed::Locked), Ok(())]), Some(3));
    assert_eq!(chosen([Ok(()), Ok(()), Err(CallFailed::Token)]), None, "a restored disk has an old token");
}

/// Runs a step just before the first write.
struct BeforeWrite(Arc<dyn Sql>, Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Sql for BeforeWrite {
    fn execute(&self, statements: &[Statement]) -> Result<Vec<usize>, SqlError> {
        self.1.lock().unwrap().take().into_iter().for_each(|step| step());
        self.0.execute(statements)
    }
    fn query(&self, statement: &Statement) -> Result<Vec<Row>, SqlError> {
        self.0.query(statement)
    }
}

#[test]
fn an_enrollment_cannot_come_between_the_checks_of_a_rotation_and_its_write() {
    let mut cluster = Cluster::new();
    let (request, _) = cluster.request(1, |_| ());
    let sql = Arc::new(BeforeWrite(cluster.sql, Mutex::default()));
    cluster.sql = sql.clone();
    let (controller, (sender, was_held)) = (cluster.controller(), std::sync::mpsc::channel());
    let registry = controller.registry.for_request("an enrollment");
    *sql.1.lock().unwrap() = Some(Box::new(move || sender.send(registry.is_deciding()).unwrap()));
    controller.begin(request).unwrap();
    assert_eq!(was_held.try_recv(), Ok(true), "it would give its node the old secret");
}

#[actix_web::test]
async fn a_leader_steps_down_when_the_registry_changes_its_seal_without_an_outage() {
    use crate::controllers::leader::{self, Election};
    let (cluster, own) = (Cluster::new(), std::net::SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));
    let election = Election { registry: Arc::new(cluster.registry()), own };
    let (role, mut heartbeats) = tokio::sync::watch::channel(leader::Role::Leading);
    election.acquire(&role, || true).await;
    // The term begins on a registry with another seal, which the operator then restores.
    let change_seal =
        || cluster.run("UPDATE settings SET value = '!' || value WHERE name = 'cluster_secret'");
    change_seal();
    let replace = async {
        heartbeats.changed().await.unwrap();
        cluster.run("UPDATE settings SET value = substr(value, 2) WHERE name = 'cluster_secret'");
        let restored = orama_runtime::now();
        while orama_runtime::elapsed(restored) < leader::CHECK_SEAL_EVERY {
            heartbeats.changed().await.unwrap();
        }
        heartbeats.changed().await.unwrap();
        change_seal();
    };
    let both = async { tokio::join!(election.keep(&role, false), replace) };
    let (ended, ()) = tokio::time::timeout(Duration::from_secs(90), both).await.unwrap();
    assert!(ended.contains("the registry was replaced"));

    // Here the registry was replaced between the reseal and the beginning of the term.
    let ended = tokio::time::timeout(Duration::from_secs(90), election.keep(&role, true)).await.unwrap();
    assert!(ended.contains("the registry was replaced"));
}
