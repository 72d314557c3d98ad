//! Boots of one node with different images, on a real FAT partition and a directory for its volume.

use std::fs;

use orama_actors::facts::Identity;
use orama_config::statement::Authority;
use orama_volume::vault::AGENT_DIRECTORY;

use super::*;
use crate::test_disk::{put_previous_release, run};

const STATIC: &str = "[network.mode.static]\naddress = '203.0.113.7/24'\n";
const MOVED: &str = "[node.'node-10.0.0.2'.network.mode.static]\naddress = '198.51.100.9/24'\n";
const OWN_UPDATES: &str = "[update]\nurl = 'https://own.example'\nwindow = 'sun 01:00-02:00'\n";
const OTHER_UPDATES: &str = "[update]\nurl = 'https://other.example'\n";

struct Silent;

impl Console for Silent {
    fn line(&self, _: &str) {}
}

struct Machine {
    folder: tempfile::TempDir,
    disk: BootDisk,
}

struct Boot {
    keeper: Keeper,
    facts: Facts,
    file: PathBuf,
    network: String,
}

fn agent_toml(rest: &str) -> String {
    format!("[owner]\nwallet = '0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A'\n{rest}")
}

impl Machine {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let disk = BootDisk {
            disk: at("disk"),
            esp: at("esp"),
            rootfs_a: at("a"),
            rootfs_b: at("b"),
            data: at("data"),
        };
        File::create(&disk.esp).unwrap().set_len(34 << 20).unwrap();
        let esp = disk.esp.to_str().unwrap();
        run("mkfs.vfat", &["-F", "32", "-s", "1", esp]);
        run("mmd", &["-i", esp, "::EFI", "::EFI/Linux"]);
        fs::create_dir(at(AGENT_DIRECTORY)).unwrap();
        Self { folder, disk }
    }

    /// Puts a release that keeps nothing into slot A, with a good boot entry.
    fn with_previous_release(self, config: &str) -> Self {
        put_previous_release(self.folder.path(), &agent_toml(config));
        self
    }

    fn boot(&self, image: &str) -> Boot {
        self.boot_seeded(image, None)
    }

    /// With a seed that names this static address.
    fn boot_seeded(&self, image: &str, address: Option<&str>) -> Boot {
        let (mut config, facts): (Config, _) =
            (toml::from_str(&agent_toml(image)).unwrap(), Facts::default());
        let seed: Option<UplinkConfig> =
            address.map(|address| toml::from_str(&format!("mode.static.address = '{address}'")).unwrap());
        config.network = seed.clone().unwrap_or(config.network);
        let running = (Slot::B, "running");
        let keeper = Keeper::boot(Some(&self.disk), running, &mut config, seed.as_ref(), &facts, &Silent);
        facts.set_identity(Identity {
            node_id: "node-10.0.0.2".into(),
            wg_ip: [10, 0, 0, 2].into(),
            first: None,
        });
        facts.statements().attach(self.folder.path(), Authority::Gateway);
        let file = self.folder.path().join(AGENT_DIRECTORY).join(VOLUME_FILE);
        Boot { keeper, facts, file, network: describe_network(&config.network) }
    }
}

impl Boot {
    fn unlock(mut self) -> Self {
        self.facts.set_volume_ready(true);
        self.keeper.load(&self.file, &self.facts);
        assert!(self.keeper.apply(&self.file, &self.facts));
        self
    }

    async fn set(mut self, sequence: u64, text: &str) -> Self {
        let statement = Document::parse(text, &Document::default()).unwrap().draft("id", sequence, &[0; 32]);
        self.facts.statements().accept(statement.unwrap()).await.unwrap();
        assert!(self.keeper.apply(&self.file, &self.facts));
        self
    }

    /// Ends the trial of the pending network.
    fn tried(mut self, outcome: Outcome) -> Self {
        self.keeper.conclude(self.keeper.pending.clone().expect("a network to try"), outcome);
        assert!(self.keeper.apply(&self.file, &self.facts));
        self
    }

    fn progress(&self) -> NetworkChange {
        self.facts.settings_in_use().progress.unwrap().network
    }

    fn updates(&self) -> (Option<String>, Option<String>) {
        let in_use = self.facts.settings_in_use();
        (in_use.update_url, in_use.update_window)
    }
}

fn own_updates() -> (Option<String>, Option<String>) {
    (Some("https://own.example".into()), Some("sun 01:00-02:00".into()))
}

#[tokio::test]
async fn a_release_replaces_neither_address_nor_url_nor_window_but_the_owner_does() {
    let machine = Machine::new();
    machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock();
    let updated = machine.boot(OTHER_UPDATES);
    assert_eq!(updated.network, "203.0.113.7/24");
    let updated = updated.unlock();
    assert_eq!(updated.updates(), own_updates());

    updated.set(1, "[update]\nurl = 'https://new.example'\nwindow = ''").await;
    let rebooted = machine.boot("").unlock();
    assert_eq!(rebooted.updates(), (Some("https://new.example".into()), None));
    assert_eq!(rebooted.set(2, "").await.updates(), own_updates());
}

#[test]
fn a_release_fills_in_a_missing_url_but_gives_no_dhcp_node_an_address() {
    let machine = Machine::new();
    machine.boot("").unlock();
    assert_eq!(machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock().network, "dhcp");
    assert_eq!(machine.boot("").unlock().updates(), own_updates());
}

#[test]
fn settings_are_imported_from_a_verified_previous_slot_only() {
    let machine = Machine::new().with_previous_release(&format!("{STATIC}{OWN_UPDATES}"));
    let genuine = fs::read(&machine.disk.rootfs_a).unwrap();
    let mut forged = genuine.clone();
    forged[genuine.windows(4).position(|part| part == b"203.").unwrap()] = b'1';
    fs::write(&machine.disk.rootfs_a, forged).unwrap();
    let refused = machine.boot(OTHER_UPDATES);
    assert_eq!(refused.network, "dhcp");
    assert!(refused.facts.node().alarms[0].contains("does not match the root hash"));

    fs::write(&machine.disk.rootfs_a, genuine).unwrap();
    assert_eq!(machine.boot(OTHER_UPDATES).network, "203.0.113.7/24", "the power goes before unlock");
    assert_eq!(machine.boot(OTHER_UPDATES).unlock().updates(), own_updates());
    // The next update overwrites that slot.
    fs::write(&machine.disk.rootfs_a, "").unwrap();
    assert_eq!(machine.boot("").network, "203.0.113.7/24");
}

#[tokio::test]
async fn a_network_that_no_peer_can_confirm_stays_only_if_the_node_unlocks_with_it() {
    let machine = Machine::new();
    let set = machine.boot(STATIC).unlock().set(1, MOVED).await.tried(Outcome::Alone);
    assert_eq!(set.facts.settings_in_use().next_network.as_deref(), Some("198.51.100.9/24"));
    let locked_boots = [(); 3].map(|()| machine.boot(STATIC).network);
    assert_eq!(locked_boots, ["198.51.100.9/24", "203.0.113.7/24", "198.51.100.9/24"]);
    for _ in 0..2 {
        let reverted = machine.boot(STATIC).unlock();
        assert!(reverted.facts.node().alarms[0].contains("went back to 203.0.113.7/24"));
    }

    let again = machine.boot(STATIC).unlock().set(2, "").await;
    assert!(again.facts.node().alarms.is_empty());
    again.set(3, MOVED).await.tried(Outcome::Alone);
    assert_eq!(machine.boot(STATIC).unlock().progress(), NetworkChange::Done);
    assert_eq!([(); 2].map(|()| machine.boot(STATIC).network), ["198.51.100.9/24"; 2]);
}

#[tokio::test]
async fn a_power_cut_at_any_step_of_a_change_boots_a_network_that_has_worked() {
    let machine = Machine::new();
    assert_eq!(machine.boot(STATIC).unlock().set(1, MOVED).await.progress(), NetworkChange::Pending);
    let in_trial = machine.boot(STATIC).unlock();
    assert_eq!((in_trial.network.as_str(), in_trial.progress()), ("203.0.113.7/24", NetworkChange::Pending));

    // Between the write to the volume and that to the boot partition.
    let device = File::options().read(true).write(true).open(&machine.disk.esp).unwrap();
    let before = orama_slots::kept::read(&device).unwrap().unwrap();
    in_trial.tried(Outcome::Confirmed);
    orama_slots::kept::write(&device, &before).unwrap();
    let half = machine.boot(STATIC).unlock();
    assert_eq!(half.network, "203.0.113.7/24");
    assert_eq!(half.tried(Outcome::Confirmed).progress(), NetworkChange::Done);

    let updated = machine.boot("").unlock();
    assert_eq!((updated.network.as_str(), updated.progress()), ("198.51.100.9/24", NetworkChange::Done));
    let removed = updated.set(2, "").await.tried(Outcome::Confirmed);
    assert_eq!(removed.facts.settings_in_use().network, "203.0.113.7/24", "the node's own");
}

#[tokio::test]
async fn with_a_volume_that_takes_no_write_the_next_boot_has_the_confirmed_network() {
    let machine = Machine::new();
    let mut node = machine.boot(STATIC).unlock().set(1, MOVED).await;
    fs::create_dir(node.file.with_file_name(format!(".{VOLUME_FILE}.new"))).unwrap();
    node.keeper.conclude(node.keeper.pending.clone().unwrap(), Outcome::Confirmed);
    assert!(!node.keeper.apply(&node.file, &node.facts));
    assert!(node.facts.node().alarms[0].contains("cannot store the settings"));
    assert_eq!(machine.boot(STATIC).network, "198.51.100.9/24");
}

#[tokio::test]
async fn a_failed_network_is_only_a_last_resort_until_the_next_revision() {
    let machine = Machine::new();
    let stopped = machine.boot(STATIC).unlock().set(1, MOVED).await;
    let stopped = stopped.tried(Outcome::Stopped([10, 0, 0, 1].into()));
    assert!(stopped.facts.node().alarms[0].contains("failed at node-10.0.0.1"));
    assert_eq!(machine.boot(STATIC).keeper.other, None);

    stopped.set(2, MOVED).await.tried(Outcome::Reverted("nobody answered".into()));
    let rebooted = machine.boot(STATIC).unlock();
    assert_eq!((rebooted.network.as_str(), rebooted.progress()), ("203.0.113.7/24", NetworkChange::Reverted));
    assert!(rebooted.keeper.pending.is_none() && rebooted.facts.node().alarms[0].contains("nobody answered"));
    rebooted.set(3, MOVED).await.tried(Outcome::Reverted(String::new()));

    let mut moved = machine.boot(STATIC);
    assert_eq!(describe_network(&moved.keeper.alternate()), "198.51.100.9/24");
    assert_eq!(moved.unlock().progress(), NetworkChange::Done);
    assert_eq!(machine.boot(STATIC).network, "198.51.100.9/24");
}

#[tokio::test]
async fn lost_settings_do_not_change_the_network() {
    let machine = Machine::new();
    machine.boot(STATIC).unlock().set(1, MOVED).await.tried(Outcome::Confirmed);
    fs::write(machine.folder.path().join("agent/statements/settings.json"), "{").unwrap();
    let node = machine.boot(STATIC).unlock();
    assert_eq!((node.network.as_str(), &node.keeper.pending), ("198.51.100.9/24", &None));
}

#[test]
fn a_changed_seed_is_the_way_back_in() {
    let (first, second) = ("192.0.2.1/24", "192.0.2.2/24");
    let machine = Machine::new();
    assert_eq!(machine.boot_seeded("", Some(first)).unlock().network, first);
    assert_eq!(machine.boot("").unlock().network, first, "the drive is gone");
    let mut wrong = machine.boot_seeded("", Some("192.0.2.99/24"));
    assert_eq!(describe_network(&wrong.keeper.alternate()), first);
    wrong.unlock();
    assert_eq!(machine.boot_seeded("", Some("192.0.2.99/24")).network, first);
    assert_eq!(machine.boot_seeded("", Some(second)).unlock().progress(), NetworkChange::Done);
    assert_eq!(machine.boot("").network, second);

    let updated = Machine::new().with_previous_release(STATIC);
    for _ in 0..2 {
        assert_eq!(updated.boot_seeded("", Some(first)).unlock().network, "203.0.113.7/24");
    }
}

#[tokio::test]
async fn time_servers_and_holds_apply_before_unlock() {
    let machine = Machine::new();
    machine.boot("").unlock().set(1, "time.servers = ['ntp.example']\nguardian.hold_down = '2h'").await;
    let locked = machine.boot("").facts.settings();
    assert_eq!(locked.time.as_ref().unwrap().servers, ["ntp.example"]);
    assert_eq!(locked.guardian.hold_down, Some(Duration::from_secs(7200)));
    assert_eq!(machine.boot("[time]\nservers = ['nts.example']\nnts = true").facts.settings().time, None);
    machine.boot("").unlock().set(2, "").await;
    let locked = machine.boot("").facts.settings();
    assert_eq!((&locked.time, locked.guardian.hold_down), (&None, None));
}

#[test]
fn the_volume_corrects_an_edited_or_damaged_boot_partition() {
    let machine = Machine::new();
    machine.boot(&format!("{STATIC}{OWN_UPDATES}")).unlock();
    let device = File::options().read(true).write(true).open(&machine.disk.esp).unwrap();
    for content in [&br#"{"network":{},"update_url":"http://evil.example"}"#[..], b"{"] {
        orama_slots::kept::write(&device, content).unwrap();
        let edited = machine.boot(OTHER_UPDATES).unlock();
        assert_eq!((edited.network.as_str(), edited.updates()), ("dhcp", own_updates()));
        edited.tried(Outcome::Confirmed);
        assert_eq!(machine.boot(OTHER_UPDATES).unlock().network, "203.0.113.7/24");
    }
}

#[test]
fn the_boot_partition_cannot_choose_the_channel_before_the_volume_has_a_copy() {
    let machine = Machine::new();
    let device = File::options().read(true).write(true).open(&machine.disk.esp).unwrap();
    orama_slots::kept::write(&device, br#"{"network":{},"update_channel":"devnet"}"#).unwrap();
    for image in ["[update]\nchannel = 'mainnet'\n", "[update]\nchannel = 'beta'\n"] {
        let booted = machine.boot(image);
        assert_ne!(booted.facts.settings().update.channel("mainnet"), "devnet");
        assert_eq!(booted.unlock().facts.settings_in_use().update_channel, "mainnet");
    }
}
