//! Kconfig drops in silence an option that is misspelt, gone, or lacks another. Ours must survive Debian's newest kernel source.

#[path = "../src/image/backports.rs"]
mod backports;
#[allow(dead_code)]
#[path = "../src/image/tool.rs"]
mod tool;

use std::fs;

use tool::{run, tool};

const CLOUD: &str = include_str!("../../buildroot-external/board/oramaos/linux.config");
const METAL: &str = include_str!("../../buildroot-external/board/oramaos/linux-metal.config");

const UNPACK: &str = "dpkg -x linux-source*.deb package && tar -xf package/usr/src/linux-source-*.tar.xz --strip-components=1 \
    --wildcards '*/scripts/*' '*Kconfig*' '*Makefile*'";

#[test]
fn every_option_of_the_kernel_configuration_holds() {
    let folder = tempfile::tempdir().unwrap();
    let backports = backports::Backports::update(&folder.path().join("apt")).unwrap();
    let depends = run(backports.apt("apt-cache").args(["depends", "linux-source"])).unwrap();
    let newest = depends.split_whitespace().find(|word| word.starts_with("linux-source-")).unwrap();
    run(backports.apt("apt-get").current_dir(&folder).args(["download", newest])).unwrap();
    run(tool("sh").current_dir(&folder).args(["-c", UNPACK])).unwrap();
    let lost = |wanted: String| {
        let path = folder.path().join(".config");
        fs::write(&path, &wanted).unwrap();
        run(tool("make").current_dir(&folder).args(["ARCH=x86_64", "olddefconfig"])).unwrap();
        let kept = fs::read_to_string(path).unwrap();
        // Kconfig offers plugins only where the compiler has their headers.
        let options = wanted.lines().filter(|line| line.contains("CONFIG_") && !line.contains("GCC_PLUGINS"));
        options.filter(|option| !kept.lines().any(|line| line == *option)).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(lost(CLOUD.into()), "");
    assert_eq!(lost([CLOUD, METAL, "CONFIG_WIREGAURD=y\n"].concat()), "CONFIG_WIREGAURD=y");
}
