//! `orama policy learn` and `test` as root on this machine: what a program did becomes a patch with which it runs.

#[path = "host_policy_learn/systemd.rs"]
mod systemd;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

/// A profile for the hostile program that allows it too little even to start.
struct Rig {
    folder: PathBuf,
}

impl Rig {
    fn new() -> Rig {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        assert!(nix::unistd::geteuid().is_root(), "`orama policy learn` needs root");
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let folder = PathBuf::from(format!("/var/tmp/orama-learn-{}-{number}", std::process::id()));
        fs::create_dir_all(&folder).expect("make the folder");
        let hostile = std::env::var("ORAMA_TEST_PROBES").expect("run this with `cargo xtask test host`")
            + "/policy-hostile";
        fs::copy(hostile, folder.join("program")).expect("copy");
        let rig = Rig { folder };
        rig.write("bare.toml", &rig.profile(63_000 + number, "[]"));
        rig.write("base.toml", &rig.profile(63_000 + number, "[\"base\"]"));
        rig
    }

    fn profile(&self, uid: u32, sets: &str) -> String {
        format!(
            "version = 1\nname = \"learner-{uid}\"\nbinary = \"{}/program\"\narguments = [\"environment\"]\n\
             user = {{ uid = {uid} }}\n[seccomp]\nmode = \"enforce\"\nsets = {sets}\n",
            self.folder.display()
        )
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("write");
    }

    fn orama(&self, words: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_orama"))
            .arg("policy")
            .args(words)
            .current_dir(&self.folder)
            .output()
            .expect("run orama")
    }

    fn out(&self, words: &[&str], code: i32) -> String {
        let output = self.orama(words);
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{words:?}\n{stdout}\n{stderr}");
        stdout
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        let _already_failing = fs::remove_dir_all(&self.folder);
    }
}

#[test]
fn a_learned_patch_is_enough_and_no_run_of_it_is_refused() {
    let rig = Rig::new();
    let end = rig.orama(&["run", "bare.toml"]);
    assert_eq!(end.status.code(), Some(128 + nix::libc::SIGSYS), "it must not start before it has learned");
    let patch = rig.out(&["learn", "bare.toml", "--runs", "2", "--save", "seen.json"], 0);
    assert!(
        patch.contains("[[seccomp.include]]") && patch.contains("exit, exit_group, rt_sigreturn"),
        "{patch}"
    );
    let learned = fs::read_to_string(rig.path("bare.toml")).expect("profile") + &patch;
    rig.write("learned.toml", &learned);
    let end = rig.orama(&["run", "learned.toml"]);
    let told = String::from_utf8_lossy(&end.stderr);
    assert_eq!(end.status.code(), Some(0), "{told}");
    assert!(told.contains("no system call was refused"), "{told}");
    rig.out(&["check", "learned.toml"], 0);
    let tested = rig.out(&["test", "learned.toml"], 0);
    assert!(tested.contains("The kernel does what the profile says."), "{tested}");

    // The recording alone says the same, without a run.
    let again = rig.out(&["learn", "bare.toml", "--recording", "seen.json"], 0);
    let rules =
        |text: &str| text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n");
    assert_eq!(rules(&again), rules(&patch));
    assert!(rules(&rig.out(&["learn", "learned.toml", "--recording", "seen.json"], 0)).trim().is_empty());
}

#[test]
fn a_signal_stops_the_service_and_keeps_the_recording() {
    use nix::sys::signal::{Signal, kill};
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        let rig = Rig::new();
        let mut learn = Command::new(env!("CARGO_BIN_EXE_orama"));
        learn.args(["policy", "learn", "bare.toml", "--no-crash", "--save", "seen.json", "--"]);
        learn.args(["/bin/cat", "/proc/self/comm", "-"]).current_dir(&rig.folder);
        let mut learn = learn
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("run orama");
        let (_open_input, stderr) = (learn.stdin.take(), learn.stderr.take().expect("piped"));
        let mut lines = BufReader::new(stderr).lines().map_while(Result::ok);
        let has_started = lines.any(|line| line == "cat");
        kill(nix::unistd::Pid::from_raw(learn.id().cast_signed()), signal).expect("signal");
        let rest = Vec::from_iter(lines);
        assert!(learn.wait().expect("wait").success() && has_started, "{signal}: {rest:?}");
        assert!(
            rig.out(&["learn", "bare.toml", "--recording", "seen.json", "--exact"], 0).contains("\"read\"")
        );
    }
}

#[test]
fn a_program_can_open_its_standard_streams_by_name() {
    let rig = Rig::new();
    for stream in ["of=/dev/stdout", "of=/dev/stderr"] {
        let ran = rig.orama(&["learn", "bare.toml", "--", "/bin/dd", "if=/proc/self/comm", stream]);
        assert!(String::from_utf8_lossy(&ran.stderr).lines().any(|line| line == "dd"), "{ran:?}");
    }
}

#[test]
fn a_prepare_step_is_repeated_until_it_has_succeeded() {
    let rig = Rig::new();
    let run = |step: &str, code| {
        let folder = rig.folder.display();
        let profile = format!(
            "version = 1\nname = 'steps'\nbinary = '/usr/bin/mkdir'\narguments = ['--version']\n\
             user = {{ uid = 63900 }}\nseccomp = {{ mode = 'audit', sets = ['base', 'files'] }}\n\
             filesystem = {{ writable = ['{folder}/data'] }}\n\
             [[prepare]]\narguments = [{step}]\nunless_exists = '${{data}}/made'\n"
        );
        rig.write("steps.toml", &profile);
        rig.out(&["run", "steps.toml"], code);
    };
    // Like `initdb`, this program fails if its result already exists.
    run("'made', '/missing/folder'", 1);
    run("'made', 'made/whole'", 0);
    assert!(rig.path("data/made/whole").exists());
    run("'/missing/folder'", 0);
}

#[test]
fn a_baseline_is_never_exceeded() {
    let rig = Rig::new();
    rig.out(&["learn", "bare.toml", "--save", "seen.json", "--", "/bin/ls", "-l", "/"], 0);
    let told = rig.out(&["learn", "bare.toml", "--recording", "seen.json", "--baseline", "base.toml"], 1);
    assert!(told.contains("# left out, as the baseline does not allow it: "), "{told}");
    let rules: String = told.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n");
    assert!(!rules.contains("xattr") && rules.contains("\"mmap\""), "{told}");
    rig.write("widened.toml", &(fs::read_to_string(rig.path("bare.toml")).expect("profile") + &told));
    rig.out(&["diff", "base.toml", "widened.toml"], 0);
}

#[test]
fn a_service_that_stays_is_stopped_after_its_time() {
    let rig = Rig::new();
    let told = rig.out(&["learn", "bare.toml", "--for", "1", "--", "/bin/sleep", "50"], 0);
    assert!(told.contains("nanosleep"), "{told}");
}

/// A service that looks after its forerunner only when that left something behind, as PostgreSQL does.
#[test]
fn the_start_after_a_hard_kill_is_seen() {
    let rig = Rig::new();
    let data = format!("filesystem = {{ writable = [\"{}/data\"] }}\n[seccomp]", rig.folder.display());
    let profile = fs::read_to_string(rig.path("base.toml")).expect("profile").replace("[seccomp]", &data);
    rig.write("heir.toml", &profile.replace("environment", "heir"));
    let told = rig.out(&["learn", "heir.toml", "--exact", "--for", "1", "--no-crash"], 0);
    assert!(!told.contains("\"kill\"") && told.contains("Not seen"), "{told}");
    let told = rig.out(&["learn", "heir.toml", "--exact", "--for", "1"], 0);
    assert!(told.contains("syscalls = [\"kill\"]"), "{told}");
    assert!(told.contains("# Seen: a start, a stop, a start after a hard kill.\n"), "{told}");
}

#[test]
fn a_relative_data_folder_lies_where_the_command_is_given() {
    let rig = Rig::new();
    let profile = fs::read_to_string(rig.path("base.toml")).expect("profile");
    rig.write(
        "data.toml",
        &profile.replace("[seccomp]", "filesystem = { writable = [\"/data/x\"] }\n[seccomp]"),
    );
    rig.out(&["run", "data.toml", "--data", "scratch"], 0);
    assert!(rig.path("scratch/data/x").is_dir() && !Path::new("/scratch").exists());
}

#[test]
fn files_that_it_is_not_shown_are_named() {
    let rig = Rig::new();
    let path = rig.path("bare.toml");
    let told =
        rig.out(&["learn", "bare.toml", "--", "/bin/ls", "/nowhere", path.to_str().expect("utf-8")], 0);
    assert!(told.contains(&format!("#   {path:?},\n")) && !told.contains("#   \"/nowhere"), "{told}");
}

#[test]
fn a_run_sees_the_files_and_names_that_a_node_has() {
    // Every Debian has this library, and none of an image's libraries links it.
    const BZIP2: &str = "/usr/lib/x86_64-linux-gnu/libbz2.so.1.0";
    let rig = Rig::new();
    let profile = fs::read_to_string(rig.path("base.toml")).expect("profile");
    rig.write("more.toml", &format!("hostname = 'ledger'\nfilesystem.libraries = ['{BZIP2}']\n{profile}"));
    let run = |profile: &str, command: &[&str], code| {
        rig.out(&[&["run", profile, "--audit", "--set", "wg_ip=127.0.0.7", "--"], command].concat(), code)
    };
    let list = |profile: &str, path: &str, code| run(profile, &["/bin/ls", "-L", path], code);
    assert_eq!(list("base.toml", "/usr/lib/ssl", 0), "cert.pem\ncerts\n");
    assert_eq!(list("base.toml", "/usr/lib/ssl/certs", 0), "ca-certificates.crt\n");
    for absent in [BZIP2, "/usr/lib/os-release", "/etc/nsswitch.conf", "/etc/localtime"] {
        list("base.toml", absent, 2);
    }
    list("more.toml", BZIP2, 0);
    list("base.toml", "/usr/lib/x86_64-linux-gnu/libuuid.so.1", 0);
    let found = run("more.toml", &["/usr/bin/getent", "-s", "files", "hosts", "ledger"], 0);
    assert!(found.starts_with("127.0.0.7 "), "{found}");
}

#[test]
fn json_is_for_programs() {
    let rig = Rig::new();
    let read = |text: &str| -> serde_json::Value { serde_json::from_str(text).expect("JSON") };
    let learned = read(&rig.out(&["learn", "bare.toml", "--exact", "--json"], 0));
    assert!(learned["patch"].as_str().is_some_and(|patch| patch.contains("[[seccomp.allow]]")), "{learned}");
    let tested = read(&rig.out(&["test", "base.toml", "--json"], 0));
    assert!(tested["tried"].as_u64() > Some(600) && tested["wrong"].as_array().is_some_and(Vec::is_empty));
    let run = rig.orama(&["run", "bare.toml", "--json"]);
    let told: Vec<serde_json::Value> = String::from_utf8_lossy(&run.stderr).lines().map(read).collect();
    assert!(told.iter().any(|line| line["refused"]["outcome"] == "killed"), "{told:?}");
    assert_eq!(told.last().map(|line| line["end"]["exit_code"].clone()), Some(159.into()), "{told:?}");
    assert!(Path::new("/sys/fs/cgroup").is_dir());
}

#[test]
fn the_service_finds_its_own_user_and_none_of_this_machine() {
    let told = Rig::new().out(&["run", "base.toml", "--audit", "--", "/bin/cat", "/etc/passwd"], 0);
    assert!(told.starts_with("root:x:0:0:root:/:/\n") && told.lines().count() == 2, "{told}");
}
