//! Tests the boots of one node with different images. The settings actor is real, and the test stands in for
//! the trials actor.

use std::fs;
use std::path::PathBuf;

use orama_config::Config;
use orama_config::settings::{Document, Settings};
use orama_config::statement::Authority;
use orama_protocol::statement::NetworkChange;
use orama_protocol::trials::Trial;
use orama_testing::wait;
use orama_volume::vault::AGENT_DIRECTORY;

use super::kept::describe_network;
use super::*;
use crate::shared::facts::Identity;
use crate::shared::facts::publisher::Publisher;
use crate::shared::supervise::{INTENSITY, RestartBook, supervise};
use crate::trials::tests::{Quiet, panic_once};

#[path = "seed_tests.rs"]
mod seeds;

const STATIC: &str = "[network.mode.static]\naddress = '203.0.113.7/24'\n";
const MOVED: &str = "[node.'node-10.0.0.2'.network.mode.static]\naddress = '198.51.100.9/24'\n";
const OWN_UPDATES: &str = "[update]\nurl = 'https://own.example'\nwindow = 'sun 01:00-02:00'\n";
const OTHER_UPDATES: &str = "[update]\nurl = 'https://other.example'\n";

#[derive(Default)]
pub(crate) struct Partition {
    file: Mutex<Option<Vec<u8>>>,
}

impl BootPartition for Partition {
    fn read(&self) -> Result<Option<Vec<u8>>, String> {
        Ok(lock(&self.file).clone())
    }

    fn write(&self, bytes: &[u8]) -> Result<(), String> {
        *lock(&self.file) = Some(bytes.into());
        Ok(())
    }
}

struct Machine {
    folder: tempfile::TempDir,
    partition: Arc<Partition>,
}

struct Boot {
    setup: Rc<Setup>,
    /// The number of references to `setup` while the actor is idle. A running `Reconcile` holds one more.
    idle_references: usize,
    actor: Link<SettingsActor>,
    runs: watch::Sender<Runs>,
    facts: Facts,
    file: PathBuf,
    network: String,
}

pub(crate) fn config(rest: &str) -> Config {
    let text = format!("[owner]\nwallet = '0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A'\n{rest}");
    orama_config::parse("agent.toml".as_ref(), &text).unwrap()
}

fn fixed(address: &str) -> orama_config::network::UplinkConfig {
    config(&format!("[network.mode.static]\naddress = '{address}'")).network
}

impl Machine {
    /// Returns a DHCP node as an earlier release left it, without any record of its seed.
    fn of_earlier_release() -> Self {
        let (machine, kept) = (Self::new(), br#"{"network":{}}"#);
        machine.partition.write(kept).unwrap();
        fs::write(machine.folder.path().join(AGENT_DIRECTORY).join(KEPT_FILE), kept).unwrap();
        machine
    }

    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join(AGENT_DIRECTORY)).unwrap();
        Self { folder, partition: Arc::default() }
    }

    fn boot(&self, image: &str) -> Boot {
        self.boot_seeded(image, None)
    }

    /// Boots with a seed that names this static address.
    fn boot_seeded(&self, image: &str, address: Option<&str>) -> Boot {
        self.boot_with(image, &Seeded { network: address.map(fixed), ..Seeded::default() })
    }

    /// Boots with a config drive that names this static address, and DHCP on another interface.
    fn boot_beside(&self, address: &str) -> Boot {
        self.boot_with(
            "",
            &Seeded { network: Some(fixed(address)), has_dhcp_beside: true, ..Seeded::default() },
        )
    }

    fn boot_with(&self, image: &str, seed: &Seeded) -> Boot {
        let (mut config, facts, root) = (config(image), Facts::default(), self.folder.path());
        config.network = seed.network.clone().unwrap_or(config.network);
        let keeper = Keeper::boot(Some(&*self.partition), &mut config, seed, &facts, &Quiet);
        facts.set_identity(Identity {
            node_id: "node-10.0.0.2".into(),
            wg_ip: [10, 0, 0, 2].into(),
            first: None,
        });
        facts.statements.attach(root, Authority::Gateway);
        let mut setup = Setup::new(&facts, &Link::default(), Some(keeper), &[], root);
        let (runs, actor) = (setup.runs.clone(), Link::default());
        setup.partition = Some(self.partition.clone());
        let setup = Rc::new(setup);
        let own = Rc::clone(&setup);
        supervise("settings", &actor, &RestartBook::default(), INTENSITY, drop, move |_| {
            SettingsActor::new(own.clone())
        });
        let file = root.join(AGENT_DIRECTORY).join(KEPT_FILE);
        let (idle_references, network) = (Rc::strong_count(&setup), describe_network(&config.network));
        Boot { setup, idle_references, actor, runs, facts, file, network }
    }
}

/// Dropping a boot simulates a power cut.
impl Drop for Boot {
    fn drop(&mut self) {
        self.facts.set_volume_ready(false);
        assert!(self.is_idle() || std::thread::panicking(), "a write would outlive the power cut");
    }
}

impl Boot {
    async fn unlock(self) -> Self {
        self.facts.statements.load(Publisher::for_test());
        self.actor.ask(Load).await.unwrap();
        self.facts.set_volume_ready(true);
        self.reconcile().await
    }

    /// Reconciles, and waits until the actor is idle. The actor also reconciles once for each input that has
    /// changed, and those writes would race with a test that edits the files or boots again.
    async fn reconcile(self) -> Self {
        self.actor.ask(Reconcile).await.unwrap();
        wait::until("the settings actor to be idle", || self.is_idle()).await;
        self
    }

    fn is_idle(&self) -> bool {
        Rc::strong_count(&self.setup) == self.idle_references
    }

    async fn set(self, sequence: u64, text: &str) -> Self {
        let statement = Document::parse(text, &Document::default()).unwrap().draft("id", sequence, &[0; 32]);
        self.facts.statements.accept(statement.unwrap()).await.unwrap();
        self.reconcile().await
    }

    fn pending(&self) -> Option<Change> {
        self.setup.changes.borrow().get(&Trial::Network).cloned()
    }

    fn run(&self, change: Change, outcome: Option<Outcome>) {
        self.runs.send_replace([(Trial::Network, Run { change, outcome })].into());
    }

    /// Ends the trial of the pending network with this outcome.
    async fn tried(self, outcome: Outcome) -> Self {
        self.run(self.pending().expect("a network to try"), Some(outcome));
        let node = self.reconcile().await;
        node.runs.send_replace(Runs::new());
        node
    }

    fn keeper<T>(&self, step: impl FnOnce(&mut Keeper) -> T) -> T {
        self.setup.state.step(|machine| step(machine.keeper.as_mut().unwrap()))
    }

    fn progress(&self) -> NetworkChange {
        self.facts.decisions.settings_in_use().progress.unwrap().network
    }

    fn updates(&self) -> (Option<String>, Option<String>) {
        let in_use = self.facts.decisions.settings_in_use();
        (in_use.update_url, in_use.update_window)
    }
}

fn own_updates() -> (Option<String>, Option<String>) {
    (Some("https://own.example".into()), Some("sun 01:00-02:00".into()))
}

#[actix::test]
async fn a_release_replaces_neither_address_nor_url_nor_window_but_the_owner_does() {
    let machine = Machine::new();
    machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock().await;
    let updated = machine.boot(OTHER_UPDATES);
    assert_eq!(updated.network, "203.0.113.7/24");
    let updated = updated.unlock().await;
    assert_eq!(updated.updates(), own_updates());

    updated.set(1, "[update]\nurl = 'https://new.example'\nwindow = ''").await;
    let rebooted = machine.boot("").unlock().await;
    assert_eq!(rebooted.updates(), (Some("https://new.example".into()), None));
    assert_eq!(rebooted.set(2, "").await.updates(), own_updates());
}

#[actix::test]
async fn a_release_fills_in_a_missing_url_but_gives_no_dhcp_node_an_address() {
    let machine = Machine::new();
    machine.boot("").unlock().await;
    assert_eq!(machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock().await.network, "dhcp");
    assert_eq!(machine.boot("").unlock().await.updates(), own_updates());
}

#[actix::test]
async fn a_network_that_no_peer_can_confirm_stays_only_if_the_node_unlocks_with_it() {
    let machine = Machine::new();
    let set = machine.boot(STATIC).unlock().await.set(1, MOVED).await.tried(Outcome::Alone).await;
    assert_eq!(set.facts.decisions.settings_in_use().next_network.as_deref(), Some("198.51.100.9/24"));
    let locked_boots = [(); 3].map(|()| machine.boot(STATIC).network.clone());
    assert_eq!(locked_boots, ["198.51.100.9/24", "203.0.113.7/24", "198.51.100.9/24"]);
    for _ in 0..2 {
        let reverted = machine.boot(STATIC).unlock().await;
        assert!(reverted.facts.node.get().alarms[0].contains("went back to 203.0.113.7/24"));
    }

    let again = machine.boot(STATIC).unlock().await.set(2, "").await;
    assert!(again.facts.node.get().alarms.is_empty());
    again.set(3, MOVED).await.tried(Outcome::Alone).await;
    assert_eq!(machine.boot(STATIC).unlock().await.progress(), NetworkChange::Done);
    assert_eq!([(); 2].map(|()| machine.boot(STATIC).network.clone()), ["198.51.100.9/24"; 2]);
}

#[actix::test]
async fn a_power_cut_at_any_step_of_a_change_boots_a_network_that_has_worked() {
    let machine = Machine::new();
    assert_eq!(machine.boot(STATIC).unlock().await.set(1, MOVED).await.progress(), NetworkChange::Pending);
    let in_trial = machine.boot(STATIC).unlock().await;
    assert_eq!((in_trial.network.as_str(), in_trial.progress()), ("203.0.113.7/24", NetworkChange::Pending));

    // Simulate a power cut after the write to the volume, but before the write to the boot partition.
    let before = machine.partition.read().unwrap().unwrap();
    in_trial.tried(Outcome::Confirmed).await;
    machine.partition.write(&before).unwrap();
    let half = machine.boot(STATIC).unlock().await;
    assert_eq!(half.network, "203.0.113.7/24");
    assert_eq!(half.tried(Outcome::Confirmed).await.progress(), NetworkChange::Done);

    let updated = machine.boot("").unlock().await;
    assert_eq!((updated.network.as_str(), updated.progress()), ("198.51.100.9/24", NetworkChange::Done));
    let removed = updated.set(2, "").await.tried(Outcome::Confirmed).await;
    assert_eq!(removed.facts.decisions.settings_in_use().network, "203.0.113.7/24", "the node's own");
}

#[actix::test]
async fn with_a_volume_that_takes_no_write_the_next_boot_has_the_confirmed_network() {
    let machine = Machine::new();
    let node = machine.boot(STATIC).unlock().await.set(1, MOVED).await;
    fs::create_dir(node.file.with_file_name(format!(".{KEPT_FILE}.new"))).unwrap();
    let node = node.tried(Outcome::Confirmed).await;
    assert!(node.facts.node.get().alarms[0].contains("cannot store the settings"));
    assert_eq!(machine.boot(STATIC).network, "198.51.100.9/24");
}

#[actix::test]
async fn a_failed_network_is_only_a_last_resort_until_the_next_revision() {
    let machine = Machine::new();
    let stopped = machine.boot(STATIC).unlock().await.set(1, MOVED).await;
    let stopped = stopped.tried(Outcome::Stopped([10, 0, 0, 1].into())).await;
    assert!(stopped.facts.node.get().alarms[0].contains("failed at node-10.0.0.1"));
    assert_eq!(machine.boot(STATIC).keeper(|it| it.other.clone()), None);

    stopped.set(2, MOVED).await.tried(Outcome::Reverted("nobody answered".into())).await;
    let rebooted = machine.boot(STATIC).unlock().await;
    assert_eq!((rebooted.network.as_str(), rebooted.progress()), ("203.0.113.7/24", NetworkChange::Reverted));
    assert!(rebooted.pending().is_none() && rebooted.facts.node.get().alarms[0].contains("nobody answered"));
    rebooted.set(3, MOVED).await.tried(Outcome::Reverted(String::new())).await;

    let moved = machine.boot(STATIC);
    assert_eq!(describe_network(&moved.keeper(Keeper::alternate)), "198.51.100.9/24");
    assert_eq!(moved.unlock().await.progress(), NetworkChange::Done);
    assert_eq!(machine.boot(STATIC).network, "198.51.100.9/24");
}

#[actix::test]
async fn lost_settings_do_not_change_the_network() {
    let machine = Machine::new();
    machine.boot(STATIC).unlock().await.set(1, MOVED).await.tried(Outcome::Confirmed).await;
    fs::write(machine.folder.path().join("agent/statements/settings.json"), "{").unwrap();
    let node = machine.boot(STATIC).unlock().await;
    assert_eq!((node.network.as_str(), node.pending().is_none()), ("198.51.100.9/24", true));
}

#[actix::test]
async fn time_servers_and_holds_apply_before_unlock() {
    let machine = Machine::new();
    machine.boot("").unlock().await.set(1, "time.servers = ['ntp.example']\nguardian.hold_down = '2h'").await;
    let locked = machine.boot("").facts.decisions.settings();
    assert_eq!(locked.time.as_ref().unwrap().servers, ["ntp.example"]);
    assert_eq!(locked.guardian.hold_down, Some(Duration::from_secs(7200)));
    assert_eq!(
        machine.boot("[time]\nservers = ['nts.example']\nnts = true").facts.decisions.settings().time,
        None
    );
    machine.boot("").unlock().await.set(2, "").await;
    let locked = machine.boot("").facts.decisions.settings();
    assert_eq!((&locked.time, locked.guardian.hold_down), (&None, None));
}

#[actix::test]
async fn the_volume_corrects_an_edited_or_damaged_boot_partition() {
    let machine = Machine::new();
    machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock().await;
    for content in [&br#"{"network":{},"update_url":"http://evil.example"}"#[..], b"{"] {
        machine.partition.write(content).unwrap();
        let edited = machine.boot(OTHER_UPDATES).unlock().await;
        assert_eq!((edited.network.as_str(), edited.updates()), ("dhcp", own_updates()));
        edited.tried(Outcome::Confirmed).await;
        assert_eq!(machine.boot(OTHER_UPDATES).unlock().await.network, "203.0.113.7/24");
    }
}

#[actix::test]
async fn the_boot_partition_cannot_choose_the_channel_before_the_volume_has_a_copy() {
    let machine = Machine::new();
    machine.partition.write(br#"{"network":{},"update_channel":"devnet"}"#).unwrap();
    for image in ["[update]\nchannel = 'mainnet'\n", "[update]\nchannel = 'beta'\n"] {
        let booted = machine.boot(image);
        assert_ne!(booted.facts.decisions.settings().update.channel("mainnet"), "devnet");
        assert_eq!(booted.unlock().await.facts.decisions.settings_in_use().update_channel, "mainnet");
    }
}

#[actix::test]
async fn settings_that_arrive_during_a_trial_are_published_at_once_and_planned_after_it() {
    let machine = Machine::new();
    let node = machine.boot(STATIC).unlock().await.set(1, MOVED).await;
    let change = node.pending().unwrap();
    node.run(change.clone(), None);
    let node = node.set(2, "guardian.committee = 6").await;
    assert_eq!(
        node.facts.decisions.settings().guardian.committee,
        Settings::parse("guardian.committee = 6").unwrap().guardian.committee
    );
    assert_eq!(node.facts.decisions.settings_in_use().progress.unwrap().sequence, 1);

    node.run(change, Some(Outcome::Confirmed));
    let in_use = node.reconcile().await.facts.decisions.settings_in_use();
    assert_eq!(
        (in_use.network.as_str(), in_use.next_network.as_deref()),
        ("198.51.100.9/24", Some("203.0.113.7/24"))
    );
}

#[actix::test]
async fn a_panic_loses_no_outcome_even_if_it_is_not_stored() {
    let machine = Machine::new();
    let node = machine.boot(STATIC).unlock().await.set(1, MOVED).await;
    let node = node.tried(Outcome::Stopped([10, 0, 0, 1].into())).await;
    panic_once(&node.actor).await;
    let node = node.reconcile().await;
    assert_eq!((node.progress(), node.pending().is_none()), (NetworkChange::Stopped, true));
    assert_eq!(node.set(2, MOVED).await.progress(), NetworkChange::Pending);
}

#[test]
fn every_member_that_earlier_releases_kept_on_the_boot_partition_is_read() {
    for release in orama_testing::releases::SINCE_0_3 {
        let text = &release.text("boot/settings.json");
        let kept: super::kept::Kept = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::json!(kept), serde_json::from_str::<serde_json::Value>(text).unwrap());
    }
}

#[actix::test]
async fn a_file_that_cannot_be_read_at_unlock_is_reported_and_not_overwritten() {
    let machine = Machine::new();
    let file = machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock().await.file.clone();
    let (stored, aside) = (fs::read(&file).unwrap(), file.with_extension("aside"));
    // Symbolic links are not followed, so this one causes a read error.
    fs::rename(&file, &aside).unwrap();
    std::os::unix::fs::symlink(&aside, &file).unwrap();
    *lock(&machine.partition.file) = None;
    let node = machine.boot(OTHER_UPDATES).unlock().await;
    assert!(file.is_symlink());

    fs::rename(&aside, &file).unwrap();
    let node = node.reconcile().await;
    assert_eq!(
        fs::read(&file).unwrap(),
        stored,
        "the error has passed, but this boot has not loaded the file"
    );
    assert!(node.facts.node.get().alarms[0].contains("settings.json"), "{:?}", node.facts.node.get().alarms);
    drop(node);
    assert_eq!(machine.boot(OTHER_UPDATES).unlock().await.updates(), own_updates());
}
