//! A tiny OramaOS image: real partition formats around a root of one block, which holds only `os-release`. The files of
//! `/etc/orama` are the same in every release, so they lie beside the slots.

use std::cell::RefCell;
use std::io;

use orama_sim_kernel::Host;
use orama_slots::Device;
use orama_slots::cmdline::{VERITY_BLOCK_BYTES, VerityRoot};
use orama_slots::disk::BootDisk;
use sha2::{Digest as _, Sha256};

use crate::cluster::{OWNER, UPDATE_SERVER, wallet};

/// What every machine is first flashed with.
pub const FIRST_VERSION: &str = "1.0.0";
/// How long a release is valid: longer than any clock step or outage.
pub const VALID_SECONDS: u64 = 10 * 365 * 86_400;
/// The line in `os-release` of a release whose gateway exits at once.
pub const BROKEN: &str = "ORAMA_SIM_BROKEN=1";
/// The data partition: the folder of a `DirectoryVolume`.
pub const DATA: &str = "/disk/data";
/// The volume's files while it is not mounted.
pub const SEALED: &str = "/disk/data/sealed";

const ESP: &str = "/disk/esp";
const SLOTS: [&str; 2] = ["/disk/a", "/disk/b"];
/// A MiB each for the root, the staged kernel image and the boot record.
const SLOT_BYTES: u64 = 3 << 20;
const SALT: u8 = 0xaa;

macro_rules! profiles {
    ($($name:literal),*) => { [$(($name, include_str!(concat!("../../../policies/", $name)))),*] };
}

const PROFILES: [(&str, &str); 9] = profiles![
    "gateway.toml",
    "registry.toml",
    "vault-guardian.toml",
    "sets/base.toml",
    "sets/files.toml",
    "sets/fsync.toml",
    "sets/interfaces.toml",
    "sets/network.toml",
    "sets/transfer.toml"
];
/// A service for profile trials and placement. It never gets ready with the argument `--fail`.
pub const ECHO_PROFILE: &str = include_str!("../echo.toml");
pub const STORE_PROFILE: &str = include_str!("../store.toml");

pub struct Release {
    pub root: Vec<u8>,
    pub uki: Vec<u8>,
    verity: VerityRoot,
}

impl Release {
    pub fn new(version: &str, is_healthy: bool) -> Self {
        let broken = if is_healthy { "" } else { BROKEN };
        let os_release = format!("ID=oramaos\nIMAGE_ID=oramaos\nIMAGE_VERSION={version}\n{broken}\n");
        let mut root = os_release.clone().into_bytes();
        root.resize(VERITY_BLOCK_BYTES as usize, 0);
        // A single block has no hash tree.
        let hash =
            base16ct::lower::encode_string(&Sha256::new_with_prefix([SALT]).chain_update(&root).finalize());
        let verity = VerityRoot { root_hash: hash, salt: format!("{SALT:02x}"), data_blocks: 1 };
        let command_line = format!("orama.verity={}:{}:1", verity.root_hash, verity.salt);
        Self { root, uki: uki(&[(".cmdline", &command_line), (".osrel", &os_release)]), verity }
    }
}

pub fn boot_disk() -> BootDisk {
    let [rootfs_a, rootfs_b] = SLOTS.map(Into::into);
    BootDisk { disk: "/disk".into(), esp: ESP.into(), rootfs_a, rootfs_b, data: DATA.into() }
}

/// Replaces the host's disk with a release and a blank data partition. Without the store's profile, the operator adds it.
pub(crate) fn flash(host: &Host, version: &str, has_store: bool) {
    let release = Release::new(version, true);
    host.remove("/disk");
    let esp = Memory(RefCell::new(empty_esp()));
    let entry = format!("oramaos-{version}.efi");
    orama_slots::kept::replace_file(&esp, &entry, &release.uki).expect("the boot partition has room");
    host.write(ESP, esp.0.take());
    host.write(SLOTS[0], [&release.root[..], &orama_slots::standby::superblock(&release.verity)].concat());
    for slot in SLOTS {
        host.set_len(slot, SLOT_BYTES);
    }
    host.make_directory(DATA);
    host.make_directory("/opt/orama");
    let owner = wallet(&OWNER).public_key().address();
    let config = format!("owner.wallet = \"{owner}\"\nupdate.url = \"http://{UPDATE_SERVER}\"\n");
    host.write(orama_config::PATH, config);
    let store = has_store.then_some(("store.toml", STORE_PROFILE));
    for (name, text) in PROFILES.into_iter().chain([("echo.toml", ECHO_PROFILE)]).chain(store) {
        // Without pauses between its waves, more of a rollout meets the faults.
        let text = text.replace("[overlay]\n", "[updates]\nwave_pause_minutes = 0\n[overlay]\n");
        host.write(&format!("/etc/orama/policies/{name}"), text);
    }
}

fn put(bytes: &mut [u8], offset: usize, value: &[u8]) {
    bytes[offset..][..value.len()].copy_from_slice(value);
}

/// The least that is a PE file with these sections, of a sector each.
fn uki(sections: &[(&str, &str)]) -> Vec<u8> {
    let mut file = vec![0; 512 * (sections.len() + 1)];
    put(&mut file, 0, b"MZ");
    put(&mut file, 60, &[64, 0, 0, 0, b'P', b'E', 0, 0, 0, 0, sections.len() as u8]);
    for (index, (name, text)) in sections.iter().enumerate() {
        let (entry, offset) = (88 + 40 * index, 512 * (index + 1));
        put(&mut file, entry, name.as_bytes());
        for (field, value) in [(8, text.len()), (16, 512), (20, offset)] {
            put(&mut file, entry + field, &(value as u32).to_le_bytes());
        }
        put(&mut file, offset, text.as_bytes());
    }
    file
}

/// FAT32 with one table of one sector, 48 clusters of four sectors, and the folder `EFI/Linux`.
fn empty_esp() -> Vec<u8> {
    const SECTORS: u8 = 3 + 48 * 4;
    let mut disk = vec![0; usize::from(SECTORS) * 512];
    // Sector size, cluster size, reserved sectors, tables; then sectors, table size, root cluster, summary sector.
    put(&mut disk, 11, &[0, 2, 4, 2, 0, 1]);
    for (offset, value) in [(32, SECTORS), (36, 1), (44, 2), (48, 1), (510, 0x55), (511, 0xaa)] {
        disk[offset] = value;
    }
    put(&mut disk, 1024, &0x0fff_ffff_u32.to_le_bytes().repeat(5));
    for (index, name) in ["EFI", "LINUX"].into_iter().enumerate() {
        let entry = 1536 + 2048 * index;
        put(&mut disk, entry, format!("{name:11}\x10").as_bytes());
        disk[entry + 26] = 3 + index as u8;
    }
    disk
}

struct Memory(RefCell<Vec<u8>>);

impl Device for Memory {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.0.borrow().len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        buffer.copy_from_slice(&self.0.borrow()[offset as usize..][..buffer.len()]);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        put(&mut self.0.borrow_mut(), offset as usize, bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
