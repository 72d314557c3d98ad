//! A machine is resized as providers do it. Too small, it is not enrolled. Once it is a node, the power button shuts it
//! down, its disk is enlarged around a provider's partition, and the power fails while the file system grows.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use qemu_tests::artifacts::Image;
use qemu_tests::button::PowerButton;
use qemu_tests::disk;
use qemu_tests::outcome::OrFail;
use qemu_tests::process::search_path;
use qemu_tests::scenario::{BOOT_LIMIT, Enrolled, PROVISION_LIMIT, Scenario};
use qemu_tests::vm::Machine;
use serde_json::Value;

const GIB: u64 = 1 << 30;
const DISK_BYTES: u64 = 256 * GIB;
/// Where the provider's partition begins.
const FOREIGN_AT: u64 = DISK_BYTES - GIB;

#[test]
fn a_node_shuts_down_by_its_power_button_and_grows_with_its_disk_through_a_power_cut() {
    let mut scenario = Scenario::prepare("growth", Image::Small).or_fail();
    let button = PowerButton::of(&mut scenario.machine).or_fail();
    scenario.machine.set_memory_mib(216);
    is_refused(&mut scenario, &button, "its services need 192 MiB");
    scenario.machine.set_memory_mib(Image::Small.memory_mib());
    scenario.machine.set_clock_ahead(Duration::from_secs(2 * 3600));
    is_refused(&mut scenario, &button, "minutes ahead");
    scenario.machine.set_clock_ahead(Duration::ZERO);

    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let node = scenario.enroll().or_fail();
    scenario.wait_healthy(&node.node_id).or_fail();
    let database = scenario.operator.database().or_fail();
    for statement in ["CREATE TABLE kept (note TEXT)", "INSERT INTO kept VALUES ('before it grew')"] {
        assert_eq!(database.execute(node.address, statement).or_fail().status, 200);
    }
    assert!(volume_bytes(&scenario, &node) < GIB);
    shut_down(&mut scenario.machine, &button);

    enlarge(&scenario.machine);
    cut_while_growing(&mut scenario.machine);
    scenario.machine.power_on().or_fail();
    scenario.machine.wait_for("orama: phase running", 2 * PROVISION_LIMIT).or_fail();
    let status = scenario.wait_healthy(&node.node_id).or_fail();
    assert!(status.alarms.is_empty(), "{:?}", status.alarms);
    let log = scenario.operator.logs(&node.node_id, "agent", 1000).or_fail().to_string();
    assert!(log.contains("file system grew"), "the power was cut too late: {log}");
    assert!(volume_bytes(&scenario, &node) > FOREIGN_AT / 10 * 9);
    let answer = database.query(node.address, "SELECT note FROM kept").or_fail();
    assert!(answer.text().contains("before it grew"), "{}", answer.text());
    let [data, foreign] =
        ["orama-data", "config-2"].map(|name| disk::partition(&scenario.machine.disk(), name).or_fail());
    assert_eq!((data.offset + data.length, foreign.offset), (FOREIGN_AT, FOREIGN_AT));
}

fn is_refused(scenario: &mut Scenario, button: &PowerButton, reason: &str) {
    scenario.machine.power_on().or_fail();
    scenario.wait_enrollment_mode().or_fail();
    let refused = scenario.enroll().expect_err(reason);
    assert!(format!("{refused:?}").contains(reason), "{refused:?}");
    shut_down(&mut scenario.machine, button);
}

fn shut_down(machine: &mut Machine, button: &PowerButton) {
    let _pressed = button.press().or_fail();
    machine.wait_for("orama: powering off: power button", BOOT_LIMIT).or_fail();
    machine.wait_off(BOOT_LIMIT).or_fail();
}

fn enlarge(machine: &Machine) {
    File::options().write(true).open(machine.disk()).and_then(|file| file.set_len(DISK_BYTES)).or_fail();
    let foreign = format!("start={}, size=64MiB, name=config-2\n", FOREIGN_AT / 512);
    for (arguments, input) in [(["--relocate", "gpt-bak-std"], ""), (["--quiet", "--append"], &foreign)] {
        let mut sfdisk = Command::new("sfdisk");
        sfdisk.env("PATH", search_path()).args(arguments).arg(machine.disk()).stdin(Stdio::piped());
        let mut sfdisk = sfdisk.spawn().or_fail();
        sfdisk.stdin.take().expect("a pipe").write_all(input.as_bytes()).or_fail();
        assert!(sfdisk.wait().or_fail().success());
    }
}

/// The resize writes about 12 MiB of bitmaps and superblocks, which the sparse image shows.
fn cut_while_growing(machine: &mut Machine) {
    machine.power_on().or_fail();
    machine.wait_for("orama: volume open", PROVISION_LIMIT).or_fail();
    let allocated = || machine.disk().metadata().or_fail().blocks() * 512;
    let (before, began) = (allocated(), Instant::now());
    while allocated() < before + (2 << 20) {
        assert!(began.elapsed() < PROVISION_LIMIT, "the file system does not grow");
        std::thread::sleep(Duration::from_millis(5));
    }
    machine.power_cut().or_fail();
}

fn volume_bytes(scenario: &Scenario, node: &Enrolled) -> u64 {
    let answer: Value = scenario.operator.read(&["node", "inspect", "disks", &node.node_id]).or_fail();
    let volume =
        answer["disks"].as_array().and_then(|disks| disks.iter().find(|disk| disk["name"] == "volume"));
    volume.and_then(|volume| volume["total_bytes"].as_u64()).unwrap_or_else(|| panic!("no volume: {answer}"))
}
