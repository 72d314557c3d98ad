//! Tests the boots of one machine, with a real FAT boot partition and config drives made by cloud-localds and
//! genisoimage.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::{Console, Power};
use orama_actors::shared::seed::Ownership;
use orama_config::Config;
use orama_config::network::{Mode, UplinkConfig};
use orama_protocol::claim::{CLAIM_PATH, Claim, parse_code};
use orama_slots::disk::BootDisk;
use orama_slots::kept;
use orama_testing::releases::SINCE_0_3;
use orama_volume::vault::AGENT_DIRECTORY;
use tokio::sync::watch;

use super::*;
use crate::settings::Esp;

#[path = "read_tests.rs"]
mod reading;

const RECORD: &str = "trust";
const VOLUME_FILE: &str = "trust.json";
const ALICE: &str = "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A";
const BOB: &str = "0x1563915e194D8CfBA1943570603F7606A3115508";
const NETWORK: &str = "version: 2\nethernets:\n  eth0:\n    addresses: [203.0.113.7/24]\n";

fn owner(wallet: &str) -> String {
    format!("[owner]\nwallet = '{wallet}'\n")
}

fn signer(wallet: &str) -> String {
    format!("[update]\nsigners = ['{wallet}']\n")
}

/// A fake console and power switch that records all output.
#[derive(Default)]
struct Said(watch::Sender<String>);

impl Console for Said {
    fn line(&self, text: &str) {
        self.0.send_modify(|all| *all += &format!("{text}\n"));
    }
}

impl Power for Said {
    fn reboot(&self, _: &str) {
        self.line("REBOOT");
    }

    fn power_off(&self, _: &str) {
        self.line("POWER OFF");
    }
}

struct Machine {
    folder: tempfile::TempDir,
    disk: BootDisk,
    is_enrolled: Mutex<bool>,
}

struct Boot {
    config: Config,
    network: Option<UplinkConfig>,
    said: String,
}

impl Boot {
    /// Returns the owner and the first release signer.
    fn trusts(&self) -> [String; 2] {
        let owner = self.config.owner.as_ref().map(|owner| owner.wallet);
        [owner, self.config.trust().map(|trust| trust.signers[0])]
            .map(|wallet| wallet.map_or("nobody".into(), |wallet| wallet.to_string()))
    }

    fn address(&self) -> Option<String> {
        let Mode::Static(fixed) = &self.network.as_ref()?.mode else { return None };
        Some(fixed.address.to_string())
    }
}

impl Machine {
    fn flashed(seed: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [disk, esp, rootfs_a, rootfs_b, data] =
            ["disk", "esp", "a", "b", "data"].map(|name| folder.path().join(name));
        File::create(&esp).unwrap().set_len(34 << 20).unwrap();
        fs::create_dir(folder.path().join(AGENT_DIRECTORY)).unwrap();
        let disk = BootDisk { disk, esp, rootfs_a, rootfs_b, data };
        let machine = Self { folder, disk, is_enrolled: Mutex::default() };
        machine.run("mkfs.vfat -F 32 -s 1 esp");
        machine.run("mmd -i esp ::EFI ::EFI/Linux");
        if !seed.is_empty() {
            kept::replace_file(&machine.esp(), orama_config::seed::FILE, seed.as_bytes()).unwrap();
        }
        machine
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn esp(&self) -> File {
        File::options().read(true).write(true).open(&self.disk.esp).unwrap()
    }

    fn run(&self, command: &str) {
        let words = Vec::from_iter(command.split(' '));
        let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap());
        let output =
            Command::new(words[0]).args(&words[1..]).env("PATH", path).current_dir(&self.folder).output();
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{command}: {output:?}");
    }

    fn attach(&self, filesystem: &str, user_data: impl AsRef<[u8]>, network: &str) {
        fs::write(self.at("user"), user_data).unwrap();
        fs::write(self.at("network"), network).unwrap();
        self.run(&format!("cloud-localds -f {filesystem} -N network drive user"));
    }

    /// Boots up to the point where the volume is open; the first boot enrolls the node. The text of
    /// `agent.toml` also serves as the release's root hash.
    async fn boot_with(&self, agent_toml: &str, said: &Arc<Said>) -> Boot {
        let mut config = orama_config::parse(Path::new("agent.toml"), agent_toml).unwrap();
        let devices = ["absent", "esp", "drive"].map(|name| self.at(name)).into();
        let seeds = read(Some(&self.disk.esp), devices, &**said);
        let network = seeds.configure(&mut config);
        let is_new = !std::mem::replace(&mut *self.is_enrolled.lock().unwrap(), true);
        let [_, record] = Esp::of(&self.disk);
        let mut ownership = Ownership::of_image(&config, agent_toml, record, said.clone());
        let claim = claim::wait((Ipv4Addr::LOCALHOST, 0).into(), &**said);
        ownership.settle(seeds, || is_new, &mut config, claim, &**said).await.unwrap();
        let facts = Facts::default();
        let may_run = ownership.verify(self.folder.path(), &facts);
        let is_ending = ["REBOOT", "POWER OFF"].iter().any(|end| said.0.borrow().contains(end));
        assert!(!(may_run && is_ending), "a node that goes down starts nothing");
        if !may_run {
            said.line("HELD");
        }
        facts.alarms.active().iter().for_each(|alarm| said.line(&format!("ALARM {}", alarm.text)));
        Boot { config, network, said: said.0.borrow().clone() }
    }

    fn boot(&self, agent_toml: &str) -> Boot {
        actix_rt::System::new().block_on(self.boot_with(agent_toml, &Arc::default()))
    }

    fn forge_record(&self, wallet: &str) {
        let record = serde_json::json!({ "releases": [["", { "owner": wallet, "signers": null }]] });
        kept::write_named(&self.esp(), RECORD, record.to_string().as_bytes()).unwrap();
    }

    fn fill_esp(&self) {
        assert!((0..20).any(|n| kept::replace_file(&self.esp(), &format!("filler-{n}"), b"x").is_err()));
    }
}

#[test]
fn a_config_drive_names_the_owner_once_and_the_network_always() {
    for filesystem in ["iso9660", "vfat"] {
        let machine = Machine::flashed("");
        machine.attach(filesystem, format!("\u{feff}{}", owner(ALICE).replace('\n', "\r\n")), NETWORK);
        let first = machine.boot("");
        assert_eq!(first.trusts(), [ALICE, ALICE], "{}", first.said);
        assert_eq!(first.address().unwrap(), "203.0.113.7/24");

        machine.attach(filesystem, owner(BOB) + &signer(BOB), &NETWORK.replace(".7/", ".8/"));
        let later = machine.boot("");
        assert_eq!(later.trusts(), [ALICE, ALICE]);
        assert_eq!(later.address().unwrap(), "203.0.113.8/24");
        assert!(later.said.contains("ignoring another owner") && !later.said.contains("REBOOT"));
    }
}

#[test]
fn an_openstack_drive_is_read() {
    let machine = Machine::flashed("[network]\ndns = ['9.9.9.9']\n");
    let latest = machine.at("tree/openstack/latest");
    fs::create_dir_all(&latest).unwrap();
    fs::write(latest.join("user_data"), owner(ALICE) + &signer(BOB)).unwrap();
    let network = r#"{"networks": [{"type": "ipv4", "ip_address": "203.0.113.7/24"}]}"#;
    fs::write(latest.join("network_data.json"), network).unwrap();
    machine.run("genisoimage -o drive -ldots -allow-lowercase -allow-multidot -l -J -r -V config-2 tree");
    let boot = machine.boot("");
    assert_eq!(boot.trusts(), [ALICE, BOB]);
    assert_eq!(boot.address().unwrap(), "203.0.113.7/24");
    assert_eq!(boot.config.network.dns, [Ipv4Addr::new(9, 9, 9, 9)]);
}

#[test]
fn a_proxmox_drive_is_read_and_its_dhcp_card_is_used_unless_a_seed_names_the_card() {
    for (flashed, has_dhcp) in [("", true), ("[network]\ninterface = 'eth0'\n", false)] {
        let machine = Machine::flashed(flashed);
        fs::create_dir_all(machine.at("tree/openstack/content")).unwrap();
        let network =
            "iface eth0 inet static\naddress 192.168.5.2/24\ngateway 192.168.5.1\niface eth1 inet dhcp\n";
        fs::write(machine.at("tree/openstack/content/0000"), network).unwrap();
        machine.run("genisoimage -o drive -iso-level 3 -J -R -V config-2 tree");
        let seeds = read(Some(&machine.disk.esp), vec![machine.at("drive")], &Said::default());
        assert_eq!(seeds.has_dhcp_beside, has_dhcp);
        assert_eq!(seeds.provided.unwrap().interface.as_deref(), Some("eth0"));
    }
}

#[test]
fn a_seed_sets_only_what_the_image_and_the_flashed_seed_leave_open() {
    let gateway = format!("[gateway]\nurl = 'https://gateway.example'\nfingerprint = 'sha256:{:064}'\n", 0);
    for (image, flashed, expected, has_gateway) in [
        (owner(ALICE), String::new(), [ALICE, ALICE], false),
        (String::new(), owner(ALICE), [ALICE, ALICE], false),
        (signer(ALICE), String::new(), [BOB, ALICE], true),
    ] {
        let machine = Machine::flashed(&flashed);
        machine.attach("iso9660", owner(BOB) + &signer(BOB) + &gateway, "");
        let boot = machine.boot(&image);
        assert_eq!(boot.trusts(), expected, "{image}{flashed}");
        assert_eq!(boot.config.gateway.is_some(), has_gateway);
    }
    let ownerless = Machine::flashed("");
    ownerless.boot(&gateway);
    ownerless.attach("iso9660", owner(BOB), "");
    assert_eq!(ownerless.boot("").trusts(), ["nobody", "nobody"]);
}

#[test]
fn unusable_user_data_is_reported_and_costs_nothing_else() {
    let machine = Machine::flashed(&owner(ALICE));
    for (user_data, words) in [
        (b"#cloud-config\npassword: hunter2\n".to_vec(), "meant for cloud-init"),
        (b"[network]\nmtu = 1400\nmtuu = 1\n".to_vec(), "line 3: unknown field `mtuu`"),
        (vec![b'#'; 70_000], "larger than the limit of 65536"),
        (vec![0x1f, 0x8b, 0x08, 0xff], "not text in UTF-8"),
    ] {
        machine.attach("iso9660", user_data, NETWORK);
        let boot = machine.boot("");
        assert!(boot.said.contains(words) && !boot.said.contains("hunter2"), "{}", boot.said);
        assert!(boot.trusts() == [ALICE, ALICE] && boot.address().is_some());
    }
}

#[test]
fn only_a_release_changes_whom_a_node_trusts_and_a_rollback_undoes_it() {
    let machine = Machine::flashed(&owner(ALICE));
    for (release, expected) in [
        ("# 1".to_owned(), [ALICE, ALICE]),
        (owner(BOB), [BOB, BOB]),
        ("# 1".into(), [ALICE, ALICE]),
        (signer(BOB), [ALICE, BOB]),
        ("# 4".into(), [ALICE, BOB]),
    ] {
        let boot = machine.boot(&release);
        assert!(boot.trusts() == expected && !boot.said.contains("REBOOT"), "{release}: {}", boot.said);
    }
    let built_in = Machine::flashed("");
    built_in.boot(&owner(ALICE));
    assert_eq!(built_in.boot("").trusts(), [ALICE, ALICE]);
}

#[test]
fn the_volume_corrects_an_edited_boot_partition_without_a_boot_loop() {
    let machine = Machine::flashed(&owner(ALICE));
    machine.boot("");
    machine.forge_record(BOB);
    assert!(machine.boot("").said.contains("REBOOT"));
    let corrected = machine.boot("");
    assert!(corrected.trusts() == [ALICE, ALICE] && !corrected.said.contains("REBOOT"));

    kept::write_named(&machine.esp(), RECORD, b"damaged").unwrap();
    assert_eq!(machine.boot("").trusts(), [ALICE, ALICE]);

    machine.forge_record(BOB);
    machine.fill_esp();
    let said = machine.boot("").said;
    assert!(said.contains("POWER OFF") && !said.contains("REBOOT"), "{said}");
}

#[test]
fn an_unreadable_record_in_the_volume_is_not_replaced_by_the_boot_partitions() {
    let machine = Machine::flashed(&owner(ALICE));
    machine.boot("");
    let (file, aside) = (machine.at(AGENT_DIRECTORY).join(VOLUME_FILE), machine.at("aside"));
    // Symbolic links are not followed, so this one causes a read error.
    fs::rename(&file, &aside).unwrap();
    std::os::unix::fs::symlink(&aside, &file).unwrap();
    machine.forge_record(BOB);
    let said = machine.boot("").said;
    assert!(file.is_symlink() && said.contains("ALARM") && said.contains("HELD"), "{said}");
    let said = machine.boot(&owner(ALICE)).said;
    assert!(file.is_symlink() && said.contains("ALARM") && !said.contains("HELD"), "{said}");

    fs::rename(&aside, &file).unwrap();
    assert!(machine.boot("").said.contains("REBOOT"));
    assert_eq!(machine.boot("").trusts(), [ALICE, ALICE]);
}

#[test]
fn a_full_boot_partition_raises_an_alarm_and_keeps_the_owner() {
    let machine = Machine::flashed(&owner(ALICE));
    machine.boot("# 1");
    machine.fill_esp();
    let boot = machine.boot("# 2");
    assert!(boot.trusts() == [ALICE, ALICE] && boot.said.contains("ALARM"), "{}", boot.said);
}

fn status_of(port: u16, request: &str, body: &str) -> u16 {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    let head = format!("{request} HTTP/1.1\r\nHost: node\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    str::from_utf8(&start[9..]).unwrap().parse().unwrap()
}

#[test]
fn a_node_without_an_owner_takes_one_only_against_its_console_code() {
    let (machine, said) = (Machine::flashed("[owner]\nwallet = 'mistyped'\n"), Arc::<Said>::default());
    let operator = async {
        let shown = said.0.subscribe().wait_for(|all| all.contains("console code")).await.unwrap().clone();
        let port = shown.split_once("(port ").unwrap().1.split_once(')').unwrap().0.parse().unwrap();
        let code = parse_code(&shown.rsplit_once(' ').unwrap().1.to_lowercase()).unwrap();
        tokio::task::spawn_blocking(move || {
            let post = |claim| {
                status_of(port, &format!("POST {CLAIM_PATH}"), &serde_json::to_string(&claim).unwrap())
            };
            let right = Claim::new(ALICE.into(), &code);
            let refused = [
                status_of(port, "GET /", ""),
                post(Claim::new(BOB.into(), "0000000000000000")),
                post(Claim { owner: BOB.into(), ..right.clone() }),
                post(Claim::new("0x19E7".into(), &code)),
                post(Claim::new("x".repeat(2000), &code)),
            ];
            (refused, post(right), port)
        })
        .await
        .unwrap()
    };
    let both = async { tokio::join!(machine.boot_with("", &said), operator) };
    let (boot, (refused, accepted, port)) = actix_rt::System::new().block_on(both);
    assert_eq!((refused, accepted), ([428, 401, 401, 400, 400], 200));
    assert!(boot.said.contains("ignoring orama-seed.toml") && boot.trusts() == [ALICE, ALICE]);
    orama_http::listen((Ipv4Addr::LOCALHOST, port).into()).unwrap();
    assert_eq!(machine.boot("").trusts(), [ALICE, ALICE]);
}

#[test]
fn the_seeds_and_owner_records_of_earlier_releases_are_read() {
    for release in SINCE_0_3 {
        let boot = Machine::flashed(&release.text("boot/orama-seed.toml")).boot("");
        assert_eq!(boot.trusts(), [ALICE, BOB]);
        assert_eq!(boot.address().as_deref(), Some("203.0.113.7/24"));
        assert_eq!(boot.config.update.url.as_deref(), Some("https://releases.example.org/oramaos"));

        let enrolled = Machine { is_enrolled: true.into(), ..Machine::flashed("") };
        kept::write_named(&enrolled.esp(), RECORD, &release.bytes("boot/trust.json")).unwrap();
        release.copy("boot/trust.json", &enrolled.at(AGENT_DIRECTORY).join(VOLUME_FILE));
        let boot = enrolled.boot("");
        assert_eq!(boot.trusts(), [ALICE, BOB], "{}", boot.said);
        assert!(!boot.said.contains("ALARM") && !boot.said.contains("REBOOT"), "{}", boot.said);
    }
}
