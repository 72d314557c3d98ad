//! Services that the settings declare come and go on a running node, which has real actors and child processes.

use std::fs;

use orama_config::settings::Document;
use orama_config::settings::declarations::{Declaration, resolve};
use orama_config::statement::Authority;
use orama_policy::{Policy, Sets};
use orama_protocol::profiles::{ProfileChange, ReleaseProfile};
use orama_volume::vault::Vault;
use orama_wallet::SecretKey;
use tempfile::TempDir;

use super::*;
use crate::settings::Shipped;
use crate::shared::facts::Facts;
use crate::shared::facts::origin::{Origin, Standing};
use crate::trials::tests::{Running, until};
use crate::trials::{Answer, Peers};

const SIGNER: u8 = 1;
const OTHER_SIGNER: u8 = 2;
const ONE_COPY: &str = "state = 'one-copy'\nfilesystem.writable = ['/opt/orama/.orama/data/shop']\n";

fn profile(name: &str, uid: u32, more: &str) -> String {
    format!("version = 1\nname = '{name}'\nbinary = '/a'\nuser.uid = {uid}\nseccomp.mode = 'audit'\n{more}")
}

fn shop(more: &str) -> (&'static str, String) {
    ("shop", profile("shop", 2002, more))
}

fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

struct Node {
    house: House,
    volume: TempDir,
    actors: Running<Alone>,
}

struct Alone;

impl Peers for Alone {
    fn others(&self) -> Option<Vec<std::net::Ipv4Addr>> {
        Some(Vec::new())
    }

    async fn ask(&self, _: std::net::Ipv4Addr, _: &str) -> Answer {
        Answer::Silent
    }
}

impl Node {
    async fn new() -> Self {
        let volume = tempfile::tempdir().unwrap();
        Vault::at(volume.path()).create().unwrap();
        Self::boot(volume, (2001, SIGNER)).await
    }

    /// Boots a release whose only service, `app`, has this uid, and which has this signer.
    async fn boot(volume: TempDir, (uid, signer): (u32, u8)) -> Self {
        let sleep: &[&str] = &["/bin/sleep", "60"];
        let programs = ["app", "shop", "front"].map(|name| (name, sleep));
        let house = house_in(BootPhase::Running, false, vec![plan("app", &[])], &programs);
        let ActorRegistry { facts, services, .. } = &house.registry;
        facts.statements.attach(volume.path(), Authority::Gateway);
        facts.membership.edit_machines(|machines| machines.own_key = Some("key".into()));
        facts.set_listed();
        let (text, signers) = (profile("app", uid, ""), vec![key(signer).public_key().address().to_string()]);
        let policy = Arc::new(Policy::parse("app.toml", &text, &Sets::none()).unwrap());
        let release =
            ReleaseProfile { service: "app".into(), text, signers, threshold: 1, ..Default::default() };
        let shipped = [Shipped { policy, release: Arc::new(release) }];
        let settings = Running::attach(facts, services, None, &shipped, volume.path());
        let actors = Running::start(facts, settings, Alone, Duration::from_secs(40), None);
        crate::homes::start(facts, volume.path());
        crate::images::start(facts, volume.path());
        crate::serving::start(facts, volume.path());
        actors.unlock().await;
        house.start().await;
        house.running("app").await;
        Self { house, volume, actors }
    }

    /// Boots a copy of the settings and of the file of `shop`, as a power cut would leave them.
    async fn reboot(&self, release: (u32, u8)) -> Self {
        let volume = tempfile::tempdir().unwrap();
        Vault::at(volume.path()).create().unwrap();
        fs::create_dir_all(volume.path().join("agent/statements")).unwrap();
        for file in ["agent/profile-shop.json", "agent/statements/settings.json"] {
            fs::copy(self.volume.path().join(file), volume.path().join(file)).unwrap();
        }
        Self::boot(volume, release).await
    }

    fn facts(&self) -> &Facts {
        &self.house.registry.facts
    }

    /// Sends the next settings, which have these declarations.
    async fn hears(&self, settings: &str, declared: &[(&str, String)], signer: u8) {
        self.hears_document(&Self::document(settings, declared, signer)).await;
    }

    fn document(settings: &str, declared: &[(&str, String)], signer: u8) -> Document {
        let mut document = Document::parse(settings, &Document::default()).unwrap();
        for (name, text) in declared {
            let release =
                ReleaseProfile { service: (*name).into(), text: text.clone(), ..Default::default() };
            let signature = key(signer).sign(&resolve(&release, "ours").unwrap().approval.to_string());
            let declaration = Declaration::new(text.clone(), vec![signature.to_string()]);
            document = document.with_declaration(name, Some(declaration)).unwrap();
        }
        document
    }

    async fn hears_document(&self, document: &Document) {
        let sequence = self.facts().statements.statement("settings").map_or(1, |it| it.sequence + 1);
        self.facts().statements.accept(document.draft("ours", sequence, &[0; 32]).unwrap()).await.unwrap();
        until("the settings", || self.facts().profiles.in_use()["app"].sequence == sequence).await;
    }

    async fn pid(&self, service: &str) -> u32 {
        self.house.running(service).await.pid.unwrap()
    }

    async fn refusal(&self) -> String {
        let in_use = || self.facts().profiles.in_use().remove("shop");
        until("a refusal", || in_use().is_some_and(|it| it.change == ProfileChange::Refused)).await;
        assert!(!self.facts().placement.runs_here("shop") && self.facts().profiles.policies().len() == 1);
        assert!(!self.has_actor("shop") && self.alarms() == ["profile-shop"], "{:?}", self.alarms());
        in_use().unwrap().detail.unwrap()
    }

    async fn stores(&self, text: &str) {
        let file = self.volume.path().join("agent/profile-shop.json");
        until(text, || fs::read_to_string(&file).is_ok_and(|stored| stored.contains(text))).await;
    }

    fn has_actor(&self, service: &str) -> bool {
        self.house
            .registry
            .restarts
            .tasks()
            .all()
            .iter()
            .any(|task| task.name() == format!("service-{service}"))
    }

    fn alarms(&self) -> Vec<String> {
        self.facts().alarms.active().into_iter().map(|alarm| alarm.name).collect()
    }

    async fn loses(&self, service: &str) {
        until("its removal", || self.facts().profiles.policy(service).is_none() && !self.has_actor(service))
            .await;
        assert!(!self.facts().states.services().contains_key(service));
    }
}

#[actix::test]
async fn a_service_comes_and_goes_without_disturbing_another_and_leaves_nothing() {
    let (node, settings) = (Node::new().await, "credentials.shop.token = 'hunter2'");
    let (app, file) =
        (node.pid("app").await, "file = [{ path = '${data}/a', text = '${credential.token}' }]");
    node.hears(settings, &[shop(&format!("{ONE_COPY}{file}"))], SIGNER).await;
    let pid = node.pid("shop").await;
    assert!(node.has_actor("shop") && node.house.tail("shop", 5).await.is_ok());
    node.stores("hunter2").await;
    node.facts().set_alarm("quota-shop", "it is full");

    node.hears("", &[], SIGNER).await;
    node.loses("shop").await;
    assert!(!alive(pid) && node.alarms().is_empty(), "{:?}", node.alarms());
    assert!(matches!(node.house.tail("shop", 5).await, Err(TailError::Unknown(_))));
    assert!(
        !fs::read_to_string(node.volume.path().join("agent/profile-shop.json")).unwrap().contains("hunter2")
    );
    assert_eq!(node.pid("app").await, app);
    node.house.stop_all().await;
}

#[actix::test]
async fn a_power_cut_during_a_removal_leaves_no_credential() {
    let (node, file) = (Node::new().await, "file = [{ path = '${data}/a', text = '${credential.token}' }]");
    node.hears("credentials.shop.token = 'hunter2'", &[shop(&format!("{ONE_COPY}{file}"))], SIGNER).await;
    node.stores("hunter2").await;
    let stored = |node: &Node| node.volume.path().join("agent/profile-shop.json");
    let before = fs::read(stored(&node)).unwrap();
    let job = |node: &Node| node.volume.path().join("agent/job-shop.json");
    fs::write(job(&node), "{}").unwrap();
    node.hears("", &[], SIGNER).await;
    node.loses("shop").await;
    assert!(!job(&node).exists());
    // The power failed after the new settings were stored, and before these files were cleared.
    fs::write(stored(&node), before).unwrap();
    fs::write(job(&node), "{}").unwrap();

    let rebooted = node.reboot((2001, SIGNER)).await;
    assert!(!fs::read_to_string(stored(&rebooted)).unwrap().contains("hunter2"));
    assert!(!job(&rebooted).exists());
    futures_util::future::join(node.house.stop_all(), rebooted.house.stop_all()).await;
}

#[actix::test]
async fn it_runs_only_with_the_signers_approval_and_outlasts_a_change_of_signers() {
    let node = Node::new().await;
    node.hears("", &[shop("")], OTHER_SIGNER).await;
    assert!(
        node.refusal().await.contains("has 0 of the 1 signatures")
            && node.facts().profiles.displaced().is_empty()
    );
    node.hears("", &[shop("")], SIGNER).await;
    node.pid("shop").await;
    node.stores("approval").await;
    until("no alarm", || node.alarms().is_empty()).await;

    let updated = node.reboot((2001, OTHER_SIGNER)).await;
    let pid = updated.pid("shop").await;
    // What the node has stored approves no other profile.
    updated.hears("", &[shop("arguments = ['--open']")], SIGNER).await;
    assert!(updated.refusal().await.contains("has 0 of the 1 signatures") && !alive(pid));
    updated.hears("", &[], SIGNER).await;
    updated.loses("shop").await;
    assert_eq!(updated.alarms(), [""; 0]);
    futures_util::future::join(node.house.stop_all(), updated.house.stop_all()).await;
}

#[actix::test]
async fn a_release_keeps_its_user_and_its_name_and_refused_data_is_still_reported() {
    let node = Node::new().await;
    node.hears("", &[shop(ONE_COPY), ("app", profile("app", 2005, ""))], SIGNER).await;
    node.pid("shop").await;
    node.stores("approval").await;
    assert_eq!(
        (node.alarms(), node.facts().profiles.policy("app").unwrap().uid),
        (vec!["declaration-app".into()], 2001)
    );
    node.hears("", &[shop(ONE_COPY)], SIGNER).await;
    assert_eq!(node.alarms(), [""; 0]);

    let updated = node.reboot((2002, SIGNER)).await;
    assert!(updated.refusal().await.contains("app has the uid 2002"));
    assert!(crate::serving::own_data(updated.facts()).unwrap().contains_key("shop"));
    assert_eq!(updated.facts().profiles.displaced(), ["shop"]);
    futures_util::future::join(node.house.stop_all(), updated.house.stop_all()).await;
}

#[actix::test]
async fn the_data_of_a_profile_that_this_release_cannot_read_is_still_reported() {
    let node = Node::new().await;
    let declaration = Declaration::new(profile("shop", 2002, "of_a_later_release = 1"), Vec::new());
    let document = Document::default().with_declaration("shop", Some(declaration)).unwrap();
    for _ in 0..2 {
        node.hears_document(&document).await;
        assert!(node.refusal().await.contains("of_a_later_release"));
    }
    assert_eq!(
        node.facts().profiles.policy("shop").unwrap().data_dir(),
        Some(&orama_policy::data_folder("shop"))
    );
    assert!(crate::serving::own_data(node.facts()).unwrap().contains_key("shop"));
    node.house.stop_all().await;
}

#[actix::test]
async fn another_profile_with_the_same_name_starts_only_when_the_first_has_ended() {
    let node = Node::new().await;
    node.hears("", &[shop("")], SIGNER).await;
    let first = node.pid("shop").await;
    node.hears("", &[("shop", profile("shop", 2003, ""))], SIGNER).await;
    until("the second", || node.facts().profiles.policy("shop").is_some_and(|policy| policy.uid == 2003))
        .await;
    assert!(!alive(first));
    assert_ne!(node.pid("shop").await, first);
    node.house.stop_all().await;
}

#[actix::test]
async fn it_is_placed_held_and_stopped_as_any_other() {
    let (node, declared) =
        (Node::new().await, [shop(ONE_COPY), ("front", profile("front", 2003, "after = ['shop']"))]);
    let serves = |service| node.facts().placement.serves("node-10.0.0.4", service);
    // Without its own key, the node cannot choose a home.
    node.facts().membership.edit_machines(|machines| machines.own_key = None);
    node.hears("services.front.run = false", &declared, SIGNER).await;
    until("the actors", || node.has_actor("shop") && node.has_actor("front")).await;
    assert!(
        node.facts().copies.hold("shop").is_some()
            && !serves("shop")
            && !node.facts().placement.runs_here("front")
    );
    assert!(node.facts().states.run("shop").is_none() && node.facts().states.run("front").is_none());

    node.facts().membership.edit_machines(|machines| machines.own_key = Some("key".into()));
    node.hears("", &declared, SIGNER).await;
    let pids = [node.pid("shop").await, node.pid("front").await];
    until("open ports", || serves("shop") && serves("front")).await;
    node.facts().states.stop_services_directly("a reboot").await;
    assert_eq!(pids.map(alive), [false; 2]);
}

#[actix::test]
async fn neither_a_panic_nor_unreadable_declarations_stop_it() {
    let node = Node::new().await;
    node.hears("", &[shop("")], SIGNER).await;
    let pid = node.pid("shop").await;
    node.actors.panic_settings().await;
    for name in ["services", "service-shop"] {
        let task =
            node.house.registry.restarts.tasks().all().into_iter().find(|it| it.name() == name).unwrap();
        task.inject_panic();
        until(name, || task.status().restarts == 1 && task.status().state == orama_runtime::State::Running)
            .await;
    }
    let unreadable = serde_json::json!({ "declaration": { "shop": { "of_a_later_release": 1 } } });
    node.hears_document(&serde_json::from_value(unreadable).unwrap()).await;
    assert_eq!(
        (node.facts().profiles.origin("shop"), node.pid("shop").await),
        (Some(Origin::Settings(Standing::Accepted)), pid)
    );
    node.hears("", &[], SIGNER).await;
    node.loses("shop").await;
    assert!(!alive(pid));
    node.house.stop_all().await;
}

#[path = "deployed_tests.rs"]
mod deployed;
