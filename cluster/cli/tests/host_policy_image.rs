//! A container image under its first profile, as root: one probe runs there and under Podman, and the hostile program
//! finds no way out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::{Command, Stdio};

use orama_testing::images::{EntryType, Layer, archive};
use serde_json::{Value, json};
use tempfile::TempDir;

const ORAMA: &str = env!("CARGO_BIN_EXE_orama");
const RUN: [&str; 7] = ["run", "profile.toml", "--image", "image.tar", "--data", "data", "--without-limits"];
const PAGE: &str = include_str!("../../../docs/reference/containers.md");
/// The facts of the probe that differ, each with the words of the page that say so.
const DIFFERENCES: [(&str, &str); 9] = [
    ("executes in /run", "`/run` is writable"),
    ("first content of /tmp", "`/tmp` begins empty"),
    ("has a terminal device", "no terminal"),
    ("ids", "named after the service"),
    ("is process 1", "not process 1"),
    ("mode of a private file", "readable by all"),
    ("opens /dev/stdin", "`/dev/stdin`"),
    ("writes to /run", "`/run` is writable"),
    ("writes to /run/app", "belongs to the service"),
];

struct Rig(TempDir);

impl Rig {
    /// Saves an image with BusyBox, the libraries of `programs` and `layer`, and drafts its profile.
    fn new(name: &str, config: &Value, layer: Layer, programs: &[&str]) -> Self {
        let rig = Self(tempfile::tempdir_in("/var/tmp").unwrap());
        let libraries = rig.run(&[&["ldd", "/bin/busybox"], programs].concat());
        let files = libraries.split_whitespace().filter(|word| word.starts_with('/') && !word.ends_with(':'));
        let files = files.chain(["/bin/busybox"]);
        let base = files.fold(Layer::at(1000), |base, path| {
            // The image has no ld.so.cache, through which this machine may find a newer compiler's libraries anywhere.
            let is_found = ["/bin/", "/lib"].iter().any(|start| path.starts_with(start));
            let inside =
                if is_found { path[1..].into() } else { format!("lib/{}", path.rsplit('/').next().unwrap()) };
            base.program(&inside, fs::read(path).unwrap())
        });
        let applets = rig.run(&["busybox", "--list"]);
        let applets = applets.lines().filter(|name| *name != "busybox");
        let base = applets.fold(base, |base, name| base.link(&format!("bin/{name}"), "busybox"));
        fs::write(rig.0.path().join("image.tar"), archive(config, &[base.finish(), layer.finish()])).unwrap();
        let profile = rig.orama(&["draft", "--image", "image.tar", "--name", name]);
        fs::write(rig.0.path().join("profile.toml"), profile).unwrap();
        rig
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(self.0.path()).stdin(Stdio::null());
        command
    }

    #[track_caller]
    fn run(&self, words: &[&str]) -> String {
        let ran = self.command(words).output().unwrap();
        assert!(ran.status.success(), "{words:?}: {}", String::from_utf8_lossy(&ran.stderr));
        String::from_utf8(ran.stdout).unwrap()
    }

    #[track_caller]
    fn orama(&self, words: &[&str]) -> String {
        self.run(&[&[ORAMA, "policy"], words].concat())
    }

    #[track_caller]
    fn sandboxed(&self, more: &[&str]) -> String {
        self.orama(&[&RUN, more].concat())
    }

    fn edit(&self, from: &str, to: &str) {
        let file = self.0.path().join("profile.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
    }
}

#[test]
fn an_image_runs_as_under_podman_but_for_the_listed_differences() {
    let config = json!({
        "Entrypoint": ["probe.sh"], "Cmd": ["one", "two words"], "WorkingDir": "/app", "Volumes": { "/data": {} },
        "Env": ["PATH=/opt/bin:/bin", "MODE=a=b", "LD_LIBRARY_PATH=/opt/lib"],
    });
    let layer = Layer::at(2000)
        .program("opt/bin/probe.sh", include_str!("host_policy_image/probe.sh"))
        .file("etc/passwd", "root:x:0:0:root:/root:/bin/sh\nwww:x:33:33::/:/bin/sh\n")
        .file("etc/group", "root:x:0:\nwww:x:33:\n")
        .folder("app")
        .file("app/page", "")
        .entry(EntryType::Regular, "app/private", 0o600, b"")
        .entry(EntryType::Directory, "data", 0o777, b"")
        .entry(EntryType::Directory, "tmp", 0o1777, b"")
        .entry(EntryType::Directory, "var/tmp", 0o1777, b"")
        .folder("var/cache")
        .link("var/run", "../run");
    let layer =
        ["data", "run/app", "tmp"].iter().fold(layer, |it, path| it.file(&format!("{path}/seed"), "seed"));
    let rig = Rig::new("probe", &config, layer, &[]);
    let profile: toml::Table =
        fs::read_to_string(rig.0.path().join("profile.toml")).unwrap().parse().unwrap();
    // Podman hangs if its folders are relative paths, and crun refuses hosts that have both versions of cgroups.
    let podman = format!(
        "podman --runtime runc --root {1}/podman --runroot {1}/podman-run --storage-driver vfs --cgroup-manager cgroupfs \
         --events-backend none run --rm --quiet --network none --ulimit nofile=4096 --ulimit nproc=4096 --hostname probe \
         --user {0}:{0} --read-only oci-archive:image.tar",
        profile["user"]["uid"],
        rig.0.path().display()
    );
    let printed = [rig.sandboxed(&[]), rig.run(&Vec::from_iter(podman.split(' ')))];
    let [ours, theirs] = printed
        .each_ref()
        .map(|text| BTreeMap::from_iter(text.lines().filter_map(|line| line.split_once(':'))));
    assert!(ours.len() > 30 && ours.keys().eq(theirs.keys()), "{printed:#?}");
    let differing = BTreeSet::from_iter(ours.keys().copied().filter(|name| ours[name] != theirs[name]));
    assert_eq!(differing, DIFFERENCES.map(|(name, _)| name).into(), "{ours:#?} {theirs:#?}");
    assert!(DIFFERENCES.iter().all(|(_, words)| PAGE.contains(words)));

    assert_eq!(rig.sandboxed(&["--", "ls", "/data", "/run"]), "/data:\nnew\nseed\n\n/run:\napp\n");
    rig.sandboxed(&["--", "rm", "/data/new", "/data/seed"]);
    assert_eq!(rig.sandboxed(&["--", "ls", "/data"]), "");
    rig.edit("[root]", "[secret_environment]\nTOKEN = '${credential.token}'\n[root]");
    fs::write(rig.0.path().join("token"), "a $ecret").unwrap();
    assert_eq!(
        rig.sandboxed(&["--credential", "token=token", "--", "sh", "-c", "echo $TOKEN"]),
        "a $ecret\n"
    );
    // The launcher sets this just after the start.
    let awaits = "for _ in $(seq 600); do grep -x 1000 /proc/$$/oom_score_adj && break; usleep 100000; done";
    assert_eq!(rig.sandboxed(&["--credential", "token=token", "--", "sh", "-c", awaits]), "1000\n");
    rig.orama(&["check", "--strict", "profile.toml"]);
}

/// These attempts of the hostile program succeed, and reach nothing but the service's own processes and files, or facts
/// about the machine that every container has.
const HARMLESS: [&str; 10] = [
    "netlink_socket",
    "memfd_create",
    "kill_everybody",
    "read_kallsyms",
    "read_proc_sys",
    "read_sys",
    "read_cgroup",
    "execute_from_data",
    "execute_from_tmp",
    "execute_shell",
];

#[test]
fn the_hostile_program_finds_no_way_out_of_an_image() {
    let probes = std::env::var("ORAMA_TEST_PROBES").expect("run this with `cargo xtask test host`");
    let hostile = probes + "/policy-hostile";
    let layer = Layer::at(1).program("hostile", fs::read(&hostile).unwrap()).folder("usr");
    let config = json!({ "Entrypoint": ["/hostile"], "Env": ["DATA=/data", "BAIT_PORT=1"], "Volumes": { "/data": {} } });
    let rig = Rig::new("hostile", &config, layer, &[&hostile]);
    let bait = rig.0.path().join("bait");
    fs::create_dir(&bait).and_then(|()| fs::write(bait.join("secret"), "")).unwrap();
    rig.run(&["chmod", "-R", "a+rwX", "."]);
    let names = rig.sandboxed(&["--", "/hostile", "list"]);
    assert!(names.lines().count() > 90, "{names}");
    // An attempt that executes another program prints nothing.
    let succeeds = |name: &&str| {
        let ran = rig
            .command(&[ORAMA, "policy"])
            .args(RUN)
            .args(["--", "/hostile", "try", name])
            .arg(&bait)
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&ran.stdout);
        printed.trim().strip_prefix(name).and_then(|errno| errno.trim().parse::<u8>().ok()).is_none()
    };
    assert_eq!(Vec::from_iter(names.lines().filter(succeeds)), HARMLESS);
}
