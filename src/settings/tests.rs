use std::fs;

use orama_actors::settings::Keeper;
use orama_actors::shared::facts::Facts;

use super::*;
use crate::test_disk::{put_previous_release, run};

const OWNER: &str = "[owner]\nwallet = '0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A'\n";

struct Quiet;

impl Console for Quiet {
    fn line(&self, _: &str) {}
}

#[test]
fn settings_come_from_a_verified_previous_slot_only_and_then_from_a_real_boot_partition() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let disk =
        BootDisk { disk: at("disk"), esp: at("esp"), rootfs_a: at("a"), rootfs_b: at("b"), data: at("data") };
    File::create(&disk.esp).unwrap().set_len(34 << 20).unwrap();
    run("mkfs.vfat", &["-F", "32", "-s", "1", disk.esp.to_str().unwrap()]);
    run("mmd", &["-i", disk.esp.to_str().unwrap(), "::EFI", "::EFI/Linux"]);
    put_previous_release(folder.path(), &format!("{OWNER}[network]\ninterface = 'previous0'\n"));
    let [esp, _] = Esp::of(&disk, (Slot::B, "running"), &(Arc::new(Quiet) as Arc<dyn Console>));
    let boot = || {
        let (mut config, facts): (Config, _) = (toml::from_str(OWNER).unwrap(), Facts::default());
        Keeper::boot(Some(&*esp), &mut config, &Default::default(), &facts, &Quiet);
        (config.network.interface, facts.node.get().alarms)
    };
    assert_eq!(boot(), (Some("previous0".into()), vec![]));

    let mut forged = fs::read(&disk.rootfs_a).unwrap();
    let place = forged.windows(9).position(|part| part == b"previous0").unwrap();
    forged[place] = b'q';
    fs::write(&disk.rootfs_a, forged).unwrap();
    let (interface, alarms) = boot();
    assert!(interface.is_none() && alarms[0].contains("does not match the root hash"), "{alarms:?}");

    esp.write(br#"{"network":{"interface":"kept0"}}"#).unwrap();
    assert_eq!(boot(), (Some("kept0".into()), vec![]));
}
