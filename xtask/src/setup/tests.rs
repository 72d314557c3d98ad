//! The package tables, and the guard against changing systemd.

use super::*;

fn needed(command: For) -> impl Iterator<Item = &'static str> {
    of(&PACKAGES, command.needs())
}

#[test]
fn the_unit_tiers_packages_are_in_the_manual_and_in_the_default_set_up() {
    let manual = include_str!("../../../docs/reference/testing.md");
    assert!(manual.contains(&UNIT_PACKAGES.join(" ")));
    assert!(UNIT_PACKAGES.iter().all(|unit| needed(For::Test).any(|package| package == *unit)));
}

#[test]
fn only_the_benchmark_brings_other_sandboxes() {
    for (command, wanted) in [(For::Image, false), (For::Demo, false), (For::Test, false), (For::Bench, true)]
    {
        assert_eq!(needed(command).any(|package| package == "crun"), wanted, "{command:?}");
        assert!(needed(command).any(|package| package == "squashfs-tools"), "{command:?}");
    }
    assert!(needed(For::Demo).any(|package| package == "dnsmasq-base"), "for --nodes");
    assert!(needed(For::Demo).all(|package| package != "python3-venv"));
}

#[test]
fn nothing_that_changes_the_system_is_installed() {
    for package in needed(For::Bench) {
        assert!(!package.contains("systemd") && !package.starts_with("rsyslog"), "{package}");
    }
}

#[test]
fn no_dependency_installs_or_upgrades_systemd() {
    let chosen = |usual: &str, with_bus: &str| {
        let plan =
            |packages: &[&str]| Ok(if packages.contains(&SESSION_BUS) { with_bus } else { usual }.into());
        sparing_systemd(&["chromium-driver"], plan)
    };
    let library = "Inst libsystemd0 (252.39-1~deb12u1 Debian:12.12/oldstable [amd64])\n";
    let upgrade = "Inst systemd [252.6-1] (252.39-1~deb12u1 Debian:12.12/oldstable [amd64])\n";
    assert_eq!(chosen(library, library).unwrap(), ["chromium-driver"]);
    assert_eq!(chosen(upgrade, library).unwrap(), ["chromium-driver", SESSION_BUS]);
    assert!(matches!(chosen(upgrade, upgrade), Err(SetupError::ChangesSystemd(_))));
}

#[test]
fn only_installed_counts() {
    let dpkg = "ovmf installed\nfdisk config-files\n";
    assert_eq!(without_installed(vec!["fdisk", "mtools", "ovmf"], dpkg), ["fdisk", "mtools"]);
}

#[test]
fn an_unpacked_package_gets_its_libraries_under_the_names_of_this_release() {
    let plan = "Inst libc6 [2.41-11] (2.41-12 Debian:13.1/stable [amd64])\n\
                Inst libopentracing-c-wrapper0t64 (1.1.3-3.1 Debian:13.1/stable [amd64])\n\
                Inst haproxy (3.0.11-1 Debian:13.1/stable [amd64])\n\
                Conf libopentracing-c-wrapper0t64 (1.1.3-3.1 Debian:13.1/stable [amd64])\n";
    assert_eq!(Vec::from_iter(libraries_in(plan)), ["libopentracing-c-wrapper0t64"]);
    assert!(of(&UNPACKED, For::Bench.needs()).all(|package| !package.starts_with("lib")));
}
