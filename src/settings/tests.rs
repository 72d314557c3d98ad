use orama_actors::settings::Keeper;
use orama_actors::shared::facts::Facts;
use orama_actors::shared::ports::Console;
use orama_config::Config;

use super::*;
use crate::test_disk::run;

const OWNER: &str = "[owner]\nwallet = '0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A'\n";

struct Quiet;

impl Console for Quiet {
    fn line(&self, _: &str) {}
}

#[test]
fn settings_come_from_a_real_boot_partition() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let disk =
        BootDisk { disk: at("disk"), esp: at("esp"), rootfs_a: at("a"), rootfs_b: at("b"), data: at("data") };
    File::create(&disk.esp).unwrap().set_len(34 << 20).unwrap();
    run("mkfs.vfat", &["-F", "32", "-s", "1", disk.esp.to_str().unwrap()]);
    run("mmd", &["-i", disk.esp.to_str().unwrap(), "::EFI", "::EFI/Linux"]);
    let [esp, _] = Esp::of(&disk);
    let boot = || {
        let (mut config, facts): (Config, _) = (toml::from_str(OWNER).unwrap(), Facts::default());
        Keeper::boot(Some(&*esp), &mut config, &Default::default(), &facts, &Quiet);
        (config.network.interface, facts.node.get().alarms)
    };
    assert_eq!(boot(), (None, vec![]));
    esp.write(br#"{"network":{"interface":"kept0"}}"#).unwrap();
    assert_eq!(boot(), (Some("kept0".into()), vec![]));
}
