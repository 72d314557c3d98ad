//! Small images made and judged by sfdisk, mtools, mksquashfs, fsck.vfat and qemu-img.

use std::fs;

use orama_config::network::Mode;

use super::*;
use crate::tool::{run, tool};

const OWNER: &str = "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A";
const OTHER: &str = "0x1563915e194D8CfBA1943570603F7606A3115508";
const ESP: Range<usize> = 1 << 20..35 << 20;
const TABLE: &str = "label: gpt\nstart=1MiB, size=34MiB, name=ESP\nsize=1MiB, name=orama-rootfs-a\n\
                     size=1MiB, name=orama-rootfs-b\nsize=1MiB, name=orama-data\n";

struct Place(tempfile::TempDir);

impl Place {
    /// With the image `generic.img`.
    fn new(agent_toml: &str) -> Self {
        let place = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(place.at("tree/etc/orama")).unwrap();
        fs::write(place.at("tree/etc/orama/agent.toml"), agent_toml).unwrap();
        fs::write(place.at("table"), TABLE).unwrap();
        let disk = File::create(place.at("generic.img")).unwrap();
        disk.set_len(40 << 20).unwrap();
        run(tool("sfdisk").arg(place.at("generic.img")).stdin(File::open(place.at("table")).unwrap()))
            .unwrap();
        place.run("mkfs.vfat -F 32 -s 1 --offset=2048 generic.img 34816");
        place.run("mmd -i generic.img@@1M ::EFI ::EFI/Linux");
        place.run("mksquashfs tree root -noI -noD -noF -noX -no-fragments");
        disk.write_all_at(&fs::read(place.at("root")).unwrap(), ESP.end as u64).unwrap();
        place
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, command: &str) -> String {
        let words = Vec::from_iter(command.split(' '));
        run(tool(words[0]).args(&words[1..]).current_dir(&self.0)).unwrap()
    }

    fn owning(&self, image: &str, out: &str) -> Customize {
        let (image, out) = (self.at(image), Some(self.at(out)));
        Customize { image, out, owner: Some(OWNER.into()), ..Customize::default() }
    }

    fn seed_in(&self, raw: &str) -> Seed {
        Seed::parse(&self.run(&format!("mtype -i {raw}@@1M ::EFI/Linux/{}", seed::FILE))).unwrap()
    }
}

#[test]
fn only_the_boot_partition_changes_whatever_the_formats() {
    let place = Place::new("");
    let before = fs::read(place.at("generic.img")).unwrap();
    assert!(place.owning("generic.img", "own.img").run().unwrap().notes.is_empty());
    let after = fs::read(place.at("own.img")).unwrap();
    assert!(after[..ESP.start] == before[..ESP.start] && after[ESP.end..] == before[ESP.end..]);
    assert!(fs::read(place.at("generic.img")).unwrap() == before);
    assert_eq!(place.seed_in("own.img").owner.unwrap().wallet.to_string(), OWNER);
    fs::write(place.at("esp"), &after[ESP]).unwrap();
    place.run("fsck.vfat -n esp");

    place.run("qemu-img convert -O qcow2 -c generic.img packed.qcow2");
    place.run("qemu-img convert -O qcow2 -o compat=0.10 generic.img plain.qcow2");
    for (image, out, format) in [
        ("packed.qcow2", "a.qcow2", "qcow2"),
        ("plain.qcow2", "b.qcow2", "qcow2"),
        ("packed.qcow2", "c.img", "raw"),
        ("generic.img", "d.vmdk", "vmdk"),
    ] {
        place.owning(image, out).run().unwrap();
        place.run(&format!("qemu-img compare -f raw -F {format} own.img {out}"));
        if format == "qcow2" {
            // Fails on a leaked cluster too.
            place.run(&format!("qemu-img check {out}"));
        }
    }
}

#[test]
fn a_second_run_adds_to_the_first() {
    let place = Place::new("");
    fs::write(place.at("seed"), "\u{feff}[update]\r\nurl = 'https://releases.example'\r\n").unwrap();
    Customize { seed: Some(place.at("seed")), ..place.owning("generic.img", "own.img") }.run().unwrap();
    let address = Some("203.0.113.7/24".into());
    let second = Customize { owner: None, address, mtu: Some(1400), ..place.owning("own.img", "one.img") };
    assert!(second.run().unwrap().notes[0].contains("--router"));
    let seed = place.seed_in("one.img");
    assert!(place.owning("own.img", "two.disk").run().unwrap().notes[0].contains("is a raw disk"));
    assert!(seed.owner.is_some() && seed.update.url.is_some());
    let network = seed.network.unwrap();
    assert!(network.mtu == Some(1400) && matches!(network.mode, Mode::Static(_)));
}

#[test]
fn a_refusal_says_why_and_leaves_no_file() {
    let place = Place::new(&format!("[owner]\nwallet = '{OWNER}'\n"));
    place.run("qemu-img convert -O qcow2 -c generic.img snapshot.qcow2");
    place.run("cp snapshot.qcow2 short.qcow2");
    place.run("truncate -s -1K short.qcow2");
    place.run("qemu-img snapshot -c before snapshot.qcow2");
    place.run("cp generic.img short.img");
    place.run("truncate -s 37M short.img");
    place.run("cp generic.img full.img");
    let full = File::options().read(true).write(true).open(place.at("full.img")).unwrap();
    let disk = Disk::open(&full).unwrap();
    let esp = disk.partition("ESP").unwrap();
    let filled = (0..20).map(|n| kept::replace_file(&esp, &format!("filler-{n}"), b"x"));
    assert!(filled.collect::<Result<(), _>>().is_err());

    let files = || fs::read_dir(&place.0).unwrap().count();
    let (before, good) = (files(), place.owning("generic.img", "new.img"));
    for (customize, words) in [
        (Customize { owner: Some(OTHER.into()), ..good.clone() }, "cannot set the owner"),
        (Customize { signer: vec![OTHER.into()], ..good.clone() }, "cannot set the release signers"),
        (Customize { owner: Some("0x19E7".into()), ..good.clone() }, "settings: an address is 40 hex"),
        (Customize { owner: None, ..good.clone() }, "there are none"),
        (Customize { address: Some("203.0.113.7".into()), ..good.clone() }, "prefix length"),
        (Customize { address: Some("10.0.0.7/24".into()), ..good.clone() }, "mesh network"),
        (place.owning("generic.img", "generic.img"), "it exists"),
        (Customize { address: Some("203.0.113.0/24".into()), ..good.clone() }, "(--address) is the network"),
        (Customize { update_url: Some("https://a:99999".into()), ..good.clone() }, "(--update-url) has no"),
        (place.owning("generic.img", "new.img.gz"), "promises a .gz file"),
        (place.owning("generic.img", "new.VHDX"), "promises a .vhdx file"),
        (place.owning("generic.img", "new/"), "is a folder"),
        (Customize { format: Some(Format::Raw), ..place.owning("generic.img", "new.qcow2") }, "a raw disk"),
        (place.owning("root", "new.img"), "cannot read"),
        (place.owning("short.img", "new.img"), "truncated"),
        (place.owning("short.qcow2", "new.img"), "cannot read"),
        (place.owning("snapshot.qcow2", "new.img"), "snapshots"),
        (place.owning("full.img", "new.img"), "no room"),
    ] {
        let said = orama_failure::chain(&customize.run().unwrap_err());
        assert!(said.contains(words) && files() == before, "{words}: {said}");
    }
}
