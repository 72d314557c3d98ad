//! Learns each example's system calls from a start and one request, and then enforces the result under load.

use std::fs;
use std::time::Duration;

use nix::sys::signal::Signal;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;

use super::kit::{self, Client};
use super::{EXAMPLES, WITH_WORKERS, uid};

const STOP_LIMIT: Duration = Duration::from_secs(150);

#[test]
fn a_profile_learned_from_one_request_survives_the_whole_workload() {
    let artifacts = Artifacts::from_environment().or_fail();
    // Its machine stays off: the test uses only its network namespace.
    let owned = &OwnedCluster::prepare(&artifacts, "examples-learning", Image::Generic, 1).or_fail();
    let folder = owned.fleet.folder();
    kit::unpack(folder, &EXAMPLES);
    let password =
        orama_policy::Common::new("orama policy run", Vec::new()).secret_of("postgres").to_string();
    let client =
        Client { address: "127.0.0.1", public: "127.0.0.1:8443".into(), password, ..kit::client(owned) };
    let start = |name: &str, command: &[&str]| {
        let mut orama = owned.fleet.network().command(artifacts.program("orama").or_fail());
        orama.current_dir(folder).arg("policy").args(command).arg(format!("{name}/{name}.toml"));
        orama.args(["--without-limits", "--credential", "tls=tls", "--credential", "token=token"]);
        let process =
            Process::start(name, orama, &folder.join(format!("{name}-{}.log", command[0]))).or_fail();
        owned.wait(name, || {
            Some(log(&process)).filter(|log| !log.contains("orama: ready after")).map_or(Ok(()), Err)
        });
        process
    };
    let mut running = Vec::new();
    for name in EXAMPLES {
        let file = folder.join(format!("{name}/{name}.toml"));
        let shipped = fs::read_to_string(&file).or_fail();
        let bare = shipped.split_once("sets = ").expect("its rules").0;
        fs::write(&file, bare).or_fail();
        let learning = start(name, &["learn", "--no-crash", "--save", "seen.json"]);
        client.write(name, "one").unwrap();
        stop(learning);
        let patch =
            owned.printed(&["policy", "learn", file.to_str().expect("a path"), "--recording", "seen.json"]);
        println!("{patch}");
        fs::write(&file, format!("{bare}{patch}")).or_fail();

        running.push(start(name, &["run"]));
        client.work(name);
        if WITH_WORKERS.contains(&name) {
            kit::kill_newest(owned.fleet.network(), uid(name));
            owned.wait("the recovery from a killed worker", || client.read(name));
        }
    }
    for log in running.into_iter().rev().map(stop) {
        assert!(log.contains("no system call was refused") && !log.contains("not executed"), "{log}");
    }
}

fn log(process: &Process) -> String {
    fs::read_to_string(process.log()).or_fail()
}

fn stop(mut process: Process) -> String {
    process.signal(Signal::SIGINT).or_fail();
    process.wait(STOP_LIMIT).or_fail();
    log(&process)
}
