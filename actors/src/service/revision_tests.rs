//! Tests settings that place services, revise their profiles and enforce seccomp. The nodes have real actors
//! and child processes, and read each other's state directly instead of over a network.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use orama_config::settings::Document;
use orama_config::statement::Authority;
use orama_policy::{Call, Consequence, Policy, Sets};
use orama_protocol::node_id;
use orama_protocol::profiles::ProfileChange::{self, Done, Refused, Reverted, Stopped, Trying, Waiting};
use orama_protocol::profiles::{ProfileInUse, ReleaseProfile};
use orama_release::Hash;
use orama_volume::vault::Vault;
use tempfile::TempDir;

use super::*;
use crate::services::StartService;
use crate::settings::Shipped;
use crate::trials::tests::{Running, until};
use crate::trials::{Answer, Peers};

const APP: &str = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 2001\ncgroup.pids = 32\n\
                   seccomp.mode = 'audit'\nseccomp.sets = ['base']\n";
const ENFORCE: &str = "[services.app]\nmode = 'enforce'\n";
const FILE: &str = "agent/profile-app.json";
/// A trial lasts this long, and must also restart the service within this time, on a busy machine too.
const SHORT: Duration = Duration::from_secs(3);
/// A trial so long that the test times out before the trial could pass.
const LONG: Duration = Duration::from_secs(40);

type Mesh = Rc<RefCell<BTreeMap<Ipv4Addr, Facts>>>;

struct Others(Mesh, Ipv4Addr);

impl Peers for Others {
    fn others(&self) -> Option<Vec<Ipv4Addr>> {
        Some(self.0.borrow().keys().copied().filter(|node| *node != self.1).collect())
    }

    async fn ask(&self, node: Ipv4Addr, service: &str) -> Answer {
        self.0.borrow()[&node].states.profile_for_peers(service).map_or(Answer::Absent, Answer::At)
    }
}

struct Node {
    house: House,
    volume: TempDir,
    actors: Running<Others>,
}

fn shipped(text: &str) -> Shipped {
    let policy = Policy::parse("shipped.toml", text, &Sets::builtin()).unwrap();
    let sets = Sets::BUILTIN.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect();
    let release =
        ReleaseProfile { service: policy.name.clone(), text: text.into(), sets, ..Default::default() };
    Shipped { policy: Arc::new(policy), release: Arc::new(release) }
}

/// Returns settings that replace [`APP`] with this profile, in enforce mode.
fn revision(text: &str) -> String {
    format!("{ENFORCE}base = '{}'\nprofile = \"\"\"\n{text}\"\"\"\n", Hash::of(APP.as_bytes()))
}

async fn cluster(nodes: u8, profile: &str, limit: Duration) -> Vec<Node> {
    let (mesh, mut all) = (Mesh::default(), Vec::new());
    for last in 1..=nodes {
        all.push(Node::boot(&mesh, last, profile, limit, empty_volume()).await);
    }
    all
}

fn empty_volume() -> TempDir {
    let volume = tempfile::tempdir().unwrap();
    Vault::at(volume.path()).create().unwrap();
    volume
}

impl Node {
    /// Boots a node with the services `app` and `other`.
    async fn boot(mesh: &Mesh, last: u8, profile: &str, limit: Duration, volume: TempDir) -> Self {
        let sleep: &[&str] = &["/bin/sleep", "60"];
        let plans = vec![plan("app", &[]), plan("other", &[])];
        let house = house_in(BootPhase::Running, false, plans, &[("app", sleep), ("other", sleep)]);
        let (ActorRegistry { facts, services, .. }, wg_ip) = (&house.registry, Ipv4Addr::new(10, 0, 0, last));
        facts.set_identity(Identity { node_id: node_id(wg_ip), wg_ip, first: None });
        facts.statements.attach(volume.path(), Authority::Gateway);
        mesh.borrow_mut().insert(wg_ip, facts.clone());
        let all = [shipped(profile), shipped(&APP.replace("app", "other"))];
        let settings = Running::attach(facts, services, None, &all, volume.path());
        let actors = Running::start(facts, settings, Others(Rc::clone(mesh), wg_ip), limit, None);
        actors.unlock().await;
        house.start().await;
        house.running("other").await;
        if facts.placement.runs_here("app") {
            house.running("app").await;
        }
        Self { house, volume, actors }
    }

    /// Boots a copy of this node without peers, with `profile` as the release's profile.
    async fn reboot(&self, profile: &str, limit: Duration) -> Self {
        let last = self.facts().node.get().identity.unwrap().wg_ip.octets()[3];
        Self::boot(&Mesh::default(), last, profile, limit, self.copy_volume()).await
    }

    /// Copies the state files, as a power cut would leave them. A copy is needed because this node keeps
    /// running, and would repair a file that the test damaged in its own volume.
    fn copy_volume(&self) -> TempDir {
        let volume = empty_volume();
        for file in [FILE, "agent/statements/settings.json"] {
            if self.path(file).exists() {
                fs::create_dir_all(volume.path().join(file).parent().unwrap()).unwrap();
                fs::copy(self.path(file), volume.path().join(file)).unwrap();
            }
        }
        volume
    }

    fn path(&self, file: &str) -> PathBuf {
        self.volume.path().join(file)
    }

    fn facts(&self) -> &Facts {
        &self.house.registry.facts
    }

    fn app(&self) -> ServiceStatus {
        self.facts().states.services()["app"].clone()
    }

    fn in_use(&self) -> ProfileInUse {
        self.facts().profiles.in_use()["app"].clone()
    }

    fn has_alarm(&self) -> bool {
        self.facts().alarms.active().iter().any(|alarm| alarm.name == "profile-app")
    }

    async fn hears(&self, sequence: u64, settings: &str) {
        let members = [("cache".to_owned(), vec!["node-10.0.0.2".to_owned()])];
        let document = Document::parse(settings, &Document::default()).unwrap().with_members(members.into());
        self.facts().statements.accept(document.draft("ours", sequence, &[0; 32]).unwrap()).await.unwrap();
    }

    /// Waits until the change for this sequence number reaches the given state, and returns its detail text.
    async fn reaches(&self, sequence: u64, change: ProfileChange) -> String {
        let is_there = || (self.in_use().sequence, self.in_use().change) == (sequence, change);
        until(&format!("{change:?} at {sequence}"), is_there).await;
        self.in_use().detail.unwrap_or_default()
    }

    async fn waits_for(&self, what: &str) {
        until(what, || self.in_use().detail.is_some_and(|detail| detail.contains(what))).await;
        assert_eq!((self.in_use().change, self.app().restarts), (Waiting, 0));
    }

    async fn runs_in(&self, mode: &str) {
        self.house.wait("app", |status| status.healthy && status.seccomp == mode).await;
    }
}

#[actix::test]
async fn nodes_take_turns_and_restart_only_that_service() {
    let (nodes, settings) = (cluster(3, APP, SHORT).await, revision(&APP.replace("32", "16")));
    for node in &nodes[1..] {
        node.hears(1, &settings).await;
        node.waits_for("waiting for node-10.0.0.1").await;
    }
    nodes[0].hears(1, &settings).await;
    until("all are done", || {
        let on_trial = |node: &&Node| node.in_use().change == Trying && node.app().revision.is_some();
        assert!(nodes.iter().filter(on_trial).count() <= 1);
        nodes.iter().all(|node| node.in_use().sequence == 1 && node.in_use().change == Done)
    })
    .await;
    for node in &nodes {
        let (app, other) = (node.app(), &node.facts().states.services()["other"]);
        assert_eq!((app.seccomp.as_str(), app.restarts, other.restarts), ("enforce", 1, 0));
        assert!(app.revision.is_some() && app.revision == node.in_use().revision);
        assert_eq!(node.facts().profiles.policy("app").unwrap().cgroup.pids, Some(16));
    }
}

#[actix::test]
async fn a_blocked_call_reverts_and_reaches_no_other_node_even_after_a_reboot() {
    let nodes = cluster(2, APP, LONG).await;
    let refuse = |consequence| nodes[0].facts().refusals.record("app", Call::new(41, [0; 6]), consequence);
    refuse(Consequence::Errno(1));
    for node in &nodes {
        node.hears(1, ENFORCE).await;
    }
    nodes[0].runs_in("enforce").await;
    refuse(Consequence::Runs);
    assert_eq!(nodes[0].facts().refusals.first_blocked("app"), None, "old and audited calls do not count");
    refuse(Consequence::Errno(1));
    assert!(nodes[0].reaches(1, Reverted).await.starts_with("refused system call socket"));
    nodes[0].runs_in("audit").await;
    assert!(nodes[0].has_alarm());
    assert!(nodes[1].reaches(1, Stopped).await.contains("node-10.0.0.1"));
    assert_eq!((nodes[1].app().restarts, nodes[1].app().seccomp.as_str()), (0, "audit"));

    let node = nodes[0].reboot(APP, SHORT).await;
    node.reaches(1, Reverted).await;
    assert_eq!(node.app().restarts, 0);
    node.hears(2, ENFORCE).await;
    node.reaches(2, Done).await;
    assert!(node.app().seccomp == "enforce" && !node.has_alarm());
}

#[actix::test]
async fn a_profile_that_is_never_ready_reverts_and_a_looser_one_is_never_tried() {
    let node = cluster(1, APP, SHORT).await.remove(0);
    node.hears(1, &revision(&APP.replace("32", "64"))).await;
    assert!(node.reaches(1, Refused).await.contains("32 -> 64"));
    assert!(node.has_alarm() && node.app().restarts == 0);

    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let probe =
        format!("readiness = {{ http = 'http://{}/', timeout_seconds = 1 }}\n", mute.local_addr().unwrap());
    node.hears(2, &revision(&format!("{APP}{probe}"))).await;
    assert_eq!(node.reaches(2, Reverted).await, "not ready within 1 s");
    node.runs_in("audit").await;
    assert_eq!(node.app().revision, None);
}

#[actix::test]
async fn a_revision_is_kept_only_after_its_trial_and_then_through_updates_and_rollbacks() {
    let state = |node: &Node| {
        (node.facts().profiles.policy("app").unwrap().cgroup.pids.unwrap(), node.app().restarts)
    };
    let node = cluster(1, APP, LONG).await.remove(0);
    node.hears(1, &revision(&APP.replace("32", "16"))).await;
    node.runs_in("enforce").await;
    assert!(!node.path(FILE).exists());

    let node = node.reboot(APP, SHORT).await;
    node.reaches(1, Done).await;
    assert_eq!(state(&node), (16, 1), "after the power cut it starts as before, and tries again");
    let updated = node.reboot(&APP.replace("32", "24"), SHORT).await;
    assert!(updated.reaches(1, Done).await.contains("another release"));
    assert_eq!((state(&updated), updated.app().seccomp.as_str()), ((24, 0), "enforce"));
    let node = updated.reboot(APP, SHORT).await;
    node.reaches(1, Done).await;
    assert_eq!(state(&node), (16, 0));

    let damaged = node.copy_volume();
    fs::write(damaged.path().join(FILE), "{\"confirmed\":{\"mo").unwrap();
    let node = Node::boot(&Mesh::default(), 1, APP, SHORT, damaged).await;
    node.reaches(1, Done).await;
    assert_eq!(state(&node), (16, 1));
    node.hears(2, "[services]").await;
    node.reaches(2, Done).await;
    assert_eq!((state(&node), node.app().seccomp.as_str()), ((32, 2), "audit"));
}

#[actix::test]
async fn a_failed_write_is_an_alarm_until_it_succeeds() {
    let node = cluster(1, APP, SHORT).await.remove(0);
    let temporary = node.path("agent/.profile-app.json.new");
    fs::create_dir(&temporary).unwrap();
    node.hears(1, ENFORCE).await;
    assert!(node.reaches(1, Done).await.contains("would repeat the trial"));
    assert!(node.has_alarm() && !node.path(FILE).exists());
    fs::remove_dir(&temporary).unwrap();
    until("it is stored", || !node.has_alarm()).await;
    assert!(node.path(FILE).exists() && node.app().restarts == 1);
}

#[actix::test]
async fn a_voter_waits_for_its_quorum_and_a_stopped_service_stays_stopped() {
    let nodes = cluster(3, &format!("{APP}cluster.join = ['--join']\n"), SHORT).await;
    let services = |index: usize| &nodes[index].house.registry.services;
    for index in [0, 2] {
        services(index).ask(StopService { name: "app".into() }).await.unwrap().unwrap();
    }
    nodes[0].hears(1, ENFORCE).await;
    nodes[0].waits_for("app is stopped").await;
    services(0).ask(StartService { name: "app".into() }).await.unwrap().unwrap();
    nodes[0].waits_for("would lose quorum, as it is not healthy on node-10.0.0.3").await;
    services(2).ask(StartService { name: "app".into() }).await.unwrap().unwrap();
    nodes[0].reaches(1, Done).await;

    nodes[1].hears(2, "[services.app]\nrun = false").await;
    assert!(nodes[1].reaches(2, Refused).await.contains("cannot turn off app"));
    assert!(nodes[1].in_use().run && nodes[1].app().healthy);
}

#[actix::test]
async fn a_service_runs_only_on_its_label_also_after_a_reboot() {
    let nodes = cluster(2, APP, SHORT).await;
    let pid = nodes[0].app().pid.unwrap();
    for node in &nodes {
        node.hears(1, "[services.app]\nrun = false\n[label.cache.services.app]\nrun = true").await;
        node.reaches(1, Done).await;
    }
    until("it has left the status", || !nodes[0].facts().states.services().contains_key("app")).await;
    assert!(!alive(pid) && !nodes[0].in_use().run);
    assert!(nodes[1].app().healthy && !nodes[1].facts().placement.runs_on("node-10.0.0.1", "app"));

    let node = nodes[0].reboot(APP, SHORT).await;
    let started = node.house.registry.services.ask(StartService { name: "app".into() }).await.unwrap();
    assert_eq!(started, Err(OrderError::TurnedOff("app".into())));
    assert!(node.facts().states.run("app").is_none());
    node.hears(2, "[services.ap]\nmode = 'enforce'").await;
    node.runs_in("audit").await;
    assert!(
        node.facts().node.get().alarms.iter().any(|alarm| alarm.contains("name ap, which is no service"))
    );
}

#[actix::test]
async fn a_panic_during_a_trial_restores_the_old_profile_and_the_trial_is_repeated() {
    let node = cluster(1, APP, LONG).await.remove(0);
    node.hears(1, ENFORCE).await;
    node.runs_in("enforce").await;
    assert_eq!(node.facts().profiles.trials(), [orama_protocol::trials::Trial::Profile("app".into())]);
    node.actors.panic_settings().await;
    // Withdraw the change, so that the restarted actor does not repeat the trial at once.
    node.hears(2, "[services]").await;
    node.actors.panic_trials().await;
    node.runs_in("audit").await;
    node.reaches(2, Done).await;
    // A trial ends only after its outcome has been reported.
    until("the end of the trial", || node.facts().profiles.trials().is_empty()).await;
    assert!(!node.path(FILE).exists() && !node.has_alarm());

    node.hears(3, ENFORCE).await;
    node.runs_in("enforce").await;
    let on_trial = node.app().pid;
    node.actors.panic_trials().await;
    node.house.wait("app", |it| it.healthy && it.seccomp == "enforce" && it.pid != on_trial).await;
    assert_eq!((node.in_use().change, node.path(FILE).exists()), (Trying, false));
}

#[actix::test]
async fn a_new_credential_is_tried_node_by_node_and_a_failure_or_power_cut_keeps_the_old_one() {
    let profile = format!(
        "{APP}filesystem.writable = ['/d']\nfile = [{{ path = '/d/a', text = '${{credential.a}}' }}]"
    );
    let value =
        |node: &Node| node.facts().profiles.active("app").unwrap().credentials.get("a").map(str::to_owned);
    let nodes = cluster(2, &profile, LONG).await;
    for node in &nodes {
        node.hears(1, "credentials.app.a = 'old'").await;
        node.reaches(1, Done).await;
        assert_eq!(
            (value(node).as_deref(), node.app().restarts),
            (Some("old"), 0),
            "a first value has no trial"
        );
    }
    for node in &nodes {
        node.hears(2, "credentials.app.a = 'new'").await;
    }
    nodes[0].house.wait("app", |status| status.healthy && status.restarts == 1).await;
    nodes[1].waits_for("waiting for node-10.0.0.1").await;
    assert_eq!([value(&nodes[0]).unwrap(), value(&nodes[1]).unwrap()], ["new", "old"]);
    assert!(fs::read_to_string(nodes[0].path(FILE)).unwrap().contains("\"old\""));

    nodes[0].facts().refusals.record("app", Call::new(41, [0; 6]), Consequence::Killed);
    nodes[0].reaches(2, Reverted).await;
    let node = nodes[0].reboot(&profile, SHORT).await;
    node.reaches(2, Reverted).await;
    assert_eq!([value(&nodes[0]).unwrap(), value(&node).unwrap()], ["old", "old"]);
    node.hears(3, "credentials.app.a = 'newer'").await;
    node.reaches(3, Done).await;
    assert_eq!(value(&node).unwrap(), "newer");
    node.hears(4, "services.app.run = false").await;
    node.reaches(4, Done).await;
    assert!(value(&node).is_none() && !fs::read_to_string(node.path(FILE)).unwrap().contains("newer"));
}

#[actix::test]
async fn an_inherited_stable_secret_restarts_only_its_users_without_a_trial_and_outlasts_a_reboot() {
    let profile = format!(
        "{APP}filesystem.writable = ['/d']\n\
         file = [{{ path = '/d/a', text = '${{stable_secret}}', secret_of = 'db' }}]"
    );
    let inherited = |node: &Node, service| {
        let values = node.facts().profiles.active(service).unwrap().credentials;
        Vec::from_iter(values.inherited().map(|(name, value)| format!("{name}={value}")))
    };
    let node = cluster(1, &profile, LONG).await.remove(0);
    let pids = |node: &Node| ["app", "other"].map(|name| node.facts().states.services()[name].pid);
    let before = pids(&node);
    node.hears(1, "credentials.stable_secret = { db = 'old', app = 'unused', other = 'unused' }").await;
    node.reaches(1, Done).await;
    node.house.wait("app", |status| status.healthy && status.pid != before[0]).await;
    assert_eq!((pids(&node)[1], inherited(&node, "other").len()), (before[1], 0));
    assert_eq!(inherited(&node.reboot(&profile, SHORT).await, "app"), ["db=old"]);
}

#[actix::test]
async fn a_killed_worker_raises_an_alarm_and_a_node_that_goes_down_tells_its_peers() {
    let node = cluster(1, APP, SHORT).await.remove(0);
    let alarm = || node.facts().alarms.active().into_iter().find(|alarm| alarm.name == "killed-app");
    node.facts().refusals.record("app", Call::new(41, [0; 6]), Consequence::Killed);
    until("the alarm", || alarm().is_some_and(|alarm| alarm.text.contains("calling socket("))).await;

    let is_healthy_for_peers = || node.facts().states.profile_for_peers("app").unwrap().healthy;
    let going_down = node.facts().intentions.going_down();
    assert!(node.app().healthy && !is_healthy_for_peers());
    drop(going_down);
    assert!(is_healthy_for_peers());
    node.hears(1, ENFORCE).await;
    until("a restart clears the alarm", || alarm().is_none()).await;
}

#[actix::test]
async fn a_node_with_a_public_name_sends_visitors_elsewhere_before_it_stops_any_service() {
    use futures_util::FutureExt as _;
    use orama_protocol::update::Serving;
    let public = format!("{APP}tls = {{ names = ['app.example.com'], port = 8443 }}\n");
    let node = cluster(1, &public, SHORT).await.remove(0);
    let serving = || crate::update::readiness::of(node.facts())["app"];
    let pids = || Vec::from_iter(node.facts().states.services().values().map(|service| service.pid));
    until("a ready service", || serving() == Serving::Ready).await;
    let before = pids();

    let Facts { intentions, profiles, states, .. } = node.facts();
    let mut drain = Box::pin(crate::services::drain(intentions, profiles, states, || false));
    assert!(drain.as_mut().now_or_never().is_none());
    assert_eq!(serving(), Serving::Down);
    drop(drain);
    assert!(
        crate::services::drain(intentions, profiles, states, || true).now_or_never().is_some(),
        "a cancelled drain ends"
    );

    futures_util::future::join(node.house.stop_all(), node.house.start()).await;
    assert_eq!((serving(), pids()), (Serving::Ready, before), "a start cancels the stop");

    let began = std::time::Instant::now();
    node.house.stop_all().await;
    assert!(began.elapsed() >= Duration::from_secs(5));
    assert_eq!(node.app().state, ServiceState::Stopped);
}
