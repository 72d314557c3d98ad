//! Boots of one node with different images, on a real FAT partition and a directory for its volume.

use std::fs;
use std::process::Command;

use orama_actors::facts::Identity;
use orama_config::statement::Authority;

use super::*;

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

fn run(program: &str, arguments: &[&str]) -> String {
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap());
    let output = Command::new(program).args(arguments).env("PATH", path).output().unwrap();
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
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
        let at = |name: &str| self.folder.path().join(name).to_str().unwrap().to_owned();
        fs::create_dir_all(at("tree/etc/orama")).unwrap();
        fs::write(at("tree/etc/orama/agent.toml"), agent_toml(config)).unwrap();
        run("mksquashfs", &[&at("tree"), &at("a"), "-noI", "-noD", "-noF", "-noX", "-no-fragments"]);
        let bytes = fs::metadata(at("a")).unwrap().len();
        let (offset, blocks) = (format!("--hash-offset={bytes}"), bytes / 4096);
        let format = ["format", &at("a"), &at("a"), &offset, &format!("--data-blocks={blocks}"), "--salt=aa"];
        let said = run("veritysetup", &format);
        let hash = said.lines().find_map(|line| line.strip_prefix("Root hash:")).unwrap().trim();
        // The least that is a PE file with a command line.
        let (text, mut uki) = (format!("orama.verity={hash}:aa:{blocks}"), vec![0; 1100]);
        let fields: [(usize, &[u8]); 9] = [
            (0, b"MZ"),
            (60, &[64]),
            (64, b"PE"),
            (70, &[1]),
            (88, b".cmdline"),
            (96, &[text.len() as u8]),
            (104, &[0, 2]),
            (108, &[0, 2]),
            (512, text.as_bytes()),
        ];
        fields.iter().for_each(|(at, bytes)| uki[*at..][..bytes.len()].copy_from_slice(bytes));
        fs::write(at("uki"), uki).unwrap();
        run("mcopy", &["-i", &at("esp"), &at("uki"), "::EFI/Linux/oramaos-0.1.0.efi"]);
        self
    }

    fn boot(&self, image: &str) -> Boot {
        let (mut config, facts) = (toml::from_str(&agent_toml(image)).unwrap(), Facts::default());
        let keeper = Keeper::boot(Some(&self.disk), (Slot::B, "running"), &mut config, &facts, &Silent);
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
async fn a_new_network_stays_only_if_the_node_unlocks_with_it() {
    let machine = Machine::new();
    let set = machine.boot(STATIC).unlock().set(1, MOVED).await;
    assert_eq!(set.facts.settings_in_use().next_network.as_deref(), Some("198.51.100.9/24"));
    let locked_boots = [(); 3].map(|()| machine.boot(STATIC).network);
    assert_eq!(locked_boots, ["198.51.100.9/24", "203.0.113.7/24", "198.51.100.9/24"]);
    for _ in 0..2 {
        let reverted = machine.boot(STATIC).unlock();
        assert!(reverted.facts.node().alarms[0].contains("went back to 203.0.113.7/24"));
    }

    let again = machine.boot(STATIC).unlock().set(2, "").await;
    assert!(again.facts.node().alarms.is_empty());
    again.set(3, MOVED).await;
    machine.boot(STATIC).unlock().set(4, "").await;
    assert_eq!([(); 2].map(|()| machine.boot(STATIC).network), ["198.51.100.9/24"; 2]);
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
