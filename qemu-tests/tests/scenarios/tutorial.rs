//! docs/tutorial.md as written, by a user with an empty home and in a network of its own. The archive is
//! `ORAMA_TEST_ARCHIVE`, or else made of the test's CLI and image. What set-up has downloaded stands in for `apt-get`
//! and `mmdebstrap`, and a file for the typed password.
//! On the process backend the rest of `orama dev up --image` follows: refusals, power, a blank disk and
//! a crash. In QEMU a VM takes its place.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Instant;

use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::backend::Backend;
use qemu_tests::net::Namespace;
use qemu_tests::outcome::OrFail;
use qemu_tests::scenario::BOOT_LIMIT;
use qemu_tests::segment::Segment;
use qemu_tests::vm::{Console, Machine, Start};

use crate::own_service::debian_12;

const PAGE: &str = include_str!("../../../docs/tutorial.md");
const ADDRESS: &str = "10.77.0.101";
const PREFIX: &str = "/usr/local";
const DOWNLOAD: &str = "sudo mmdebstrap --variant=extract --include=haproxy bookworm debian-12";
/// Its arguments are the CLI, the image and the folder dist.
const PACK: &str = r#"
    mkdir -p oramaos/bin oramaos/share/orama/image
    cp "$0" oramaos/bin/orama
    cp --sparse=always "$1" oramaos/share/orama/image/oramaos-amd64.img
    cp -r "$2"/. oramaos
    tar -c --sparse -I 'gzip -1' --mode=u+rw,go=rX -f home/oramaos-test-x86_64-linux.tar.gz oramaos
    rm -r oramaos"#;
/// Its arguments are the root of Debian 12's packages, and a command.
const ENTER: &str = r#"
    mount --bind -o ro "$0" home/debian-12
    mount --bind local /usr/local
    mount --rbind home /mnt
    cd /mnt
    exec "$@""#;

pub struct Laptop {
    network: Arc<Namespace>,
    pub folder: PathBuf,
}

#[test]
fn the_tutorial_runs_as_written() {
    let blocks = PAGE.split("```sh\n").skip(1).map(|rest| rest.split_once("```").expect("its end").0);
    let lines = Vec::from_iter(blocks.flat_map(str::lines));
    let [unpack, export, packages, steps @ .., down] = &lines[..] else { panic!("{lines:?}") };
    assert!(
        packages.starts_with("sudo apt-get update && sudo apt-get install ") && steps.len() < 13,
        "{lines:#?}"
    );
    assert_eq!(*export, format!("export ORAMA={PREFIX}"));
    let laptop = Laptop::with_archive("tutorial");
    let (began, mut code, mut vm) = (Instant::now(), String::new(), None::<(Machine, Segment)>);
    laptop.run(unpack);
    for step in steps.iter().filter(|step| **step != DOWNLOAD) {
        let address = vm.as_ref().map(|(machine, _)| machine.public_address().to_string());
        let line = step.replace("CODE", &code).replace(ADDRESS, address.as_deref().unwrap_or(ADDRESS));
        let printed = if line.contains("dev up") && Backend::current() == Backend::Qemu {
            vm.insert(laptop.boot_vm()).0.wait_for("console code", BOOT_LIMIT).or_fail()
        } else {
            laptop.run(&line)
        };
        println!("{:4} s  {line}", began.elapsed().as_secs());
        if let Some((_, expected)) = line.split_once(" # ") {
            assert_eq!(printed.trim(), expected);
        }
        if let Some((_, rest)) = printed.split_once("console code ") {
            code = rest.split_whitespace().next().expect("a code").to_owned();
        }
    }
    laptop.run("orama backup verify --file backup.tar");
    if vm.is_none() {
        system_authorities(&laptop);
        refusals(&laptop);
        power(&laptop, steps.iter().find(|step| step.starts_with("curl")).expect("a visit"));
        crash(&laptop, down);
    }
}

/// Debian's OpenSSL finds the node's certificate authorities, or HAProxy would refuse its configuration.
fn system_authorities(laptop: &Laptop) {
    let backend = "backend public\\n  server any 127.0.0.1:1 ssl verify required ca-file @system-ca";
    laptop.run(&format!("sed -i 's/^frontend counter/{backend}\\n&/' counter/counter.toml"));
    laptop.run(
        "grep -q @system-ca counter/counter.toml && orama service apply counter/counter.toml --approve --yes",
    );
}

/// The CLI that has `orama dev`. After a build of release programs, the artifacts' own `orama` lacks it.
pub fn debug_cli(artifacts: &Artifacts) -> PathBuf {
    artifacts.program("orama-dev").or_fail().canonicalize().or_fail().with_file_name("orama")
}

fn refusals(laptop: &Laptop) {
    laptop.run("sudo mkdir -m 777 shared; touch shared/image-cluster; ln -s orama-dev link");
    for (line, why) in [
        ("orama dev up -d --network 1 --folder new --image oramaos-image/*.img", "needs root"),
        ("orama dev down", "needs root"),
        ("sudo orama dev up -d --folder new --image oramaos-image/*.img", "cannot use 10.77.0.0/24"),
        ("sudo orama dev up -d --network 1 --folder new --image backup.tar", "raw disk image"),
        (
            "sudo orama dev up -d --network 1 --folder counter --image oramaos-image/*.img",
            "name a new folder",
        ),
        ("sudo orama dev down --folder counter", "cannot find a cluster"),
        ("sudo orama dev down --folder shared", "cannot find a cluster"),
        ("sudo orama dev down --folder link/", "cannot delete link"),
        ("sudo orama dev up -d --network 1", "its folder is for --image"),
        ("sudo orama dev power off 2", "the numbers are 1 to 1"),
    ] {
        let output = laptop.output(line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(why), "{line}: {error}");
    }
    laptop.run("test ! -e new -a -e counter/counter.toml");
}

fn power(laptop: &Laptop, visit: &str) {
    laptop.run("sudo orama dev power off 1");
    let mut console = Console::new(laptop.folder.join("home/orama-dev/machine-1/console.log"));
    console.to_end().or_fail();
    laptop.run("sudo orama dev power on 1");
    console.wait_for("orama: phase waiting-for-owner", BOOT_LIMIT, || true).or_fail();
    laptop.run("orama node unlock --all --yes");
    assert_eq!(laptop.run(visit).trim(), "Welcome, visitor 3");
    assert!(laptop.run("sudo orama dev power on 1 --blank").contains("console code"));
}

/// Kills the machine, so that it cannot clean up, and then the process that started it.
fn crash(laptop: &Laptop, down: &str) {
    laptop.run(
        "sudo kill -KILL $(sed -n 's/^PPid://p' $(dirname $(readlink orama-dev/machine-1/root))/status) $(cat orama-dev/pid)",
    );
    let group = laptop.run(
        "sudo ls -d $(findmnt -nfo TARGET -t cgroup2)/orama-machine-$(stat -c %d-%i orama-dev/machine-1)",
    );
    laptop.run(down);
    assert!(!Path::new(group.trim()).exists(), "{group}");
    assert!(!laptop.folder.join("home/orama-dev").exists());
    assert_eq!(laptop.run("sudo ip link show type veth"), "");
}

impl Laptop {
    pub fn with_archive(name: &str) -> Self {
        let artifacts = Artifacts::from_environment().or_fail();
        let folder = std::path::absolute(artifacts.run_folder(name).or_fail()).or_fail();
        let network = Namespace::create().or_fail().into();
        let run = |command: &mut Command| assert!(command.current_dir(&folder).status().or_fail().success());
        let cli = match Backend::current() {
            Backend::Qemu => artifacts.program("orama").or_fail(),
            Backend::Process => debug_cli(&artifacts),
        };
        run(Command::new("mkdir").args(["-m", "755", "home", "home/debian-12", "local"]));
        match std::env::var_os("ORAMA_TEST_ARCHIVE") {
            Some(archive) => run(Command::new("cp").arg(archive).arg("home")),
            None => run(Command::new("sh")
                .args(["-ec", PACK])
                .args([cli, artifacts.image(Image::Published).or_fail()])
                .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../dist"))),
        }
        fs::write(folder.join("home/.password"), "correct horse battery staple\n").or_fail();
        run(Command::new("chown").args(["-R", "65534:65534", "home"]));
        Self { network, folder }
    }

    /// As root after `sudo`, and otherwise as nobody.
    pub fn output(&self, line: &str) -> Output {
        let mut command = self.network.command("/usr/bin/unshare");
        command.current_dir(&self.folder).env_clear().args(["--mount", "sh", "-ec", ENTER]).arg(debian_12());
        command.env("ORAMA", PREFIX);
        match line.strip_prefix("sudo ") {
            Some(line) => command.env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin").args(["sh", "-ec", line]),
            None => command
                .envs([("PATH", "/usr/local/bin:/usr/bin"), ("HOME", "/mnt")])
                .env("ORAMA_PASSWORD_FILE", "/mnt/.password")
                .args(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "sh", "-ec", line]),
        };
        command.output().or_fail()
    }

    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        let Output { status, stdout, stderr } = self.output(line);
        let [stdout, stderr] = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        assert!(status.success(), "{line}: {status}\n{stdout}\n{stderr}");
        stdout
    }

    fn boot_vm(&self) -> (Machine, Segment) {
        let built = fs::read_dir(self.folder.join("home/oramaos-image")).or_fail();
        let disk =
            built.flatten().map(|entry| entry.path()).find(|it| it.extension() == Some("img".as_ref()));
        let segment = Segment::start(&self.network, &self.folder, 1).or_fail();
        let disk = disk.expect("a disk");
        let mut machine = Machine::new(self.network.clone(), &self.folder, &disk).or_fail();
        machine.plug_into(segment.port(0));
        machine.set_memory_mib(Image::Published.memory_mib());
        machine.start_from(Start::with_cx16(&disk).or_fail());
        machine.power_on().or_fail();
        // The lease may come before or after the console code.
        let (mut console, address) = (Console::new(machine.serial_log().into()), machine.public_address());
        console.wait_for(&address.to_string(), BOOT_LIMIT, || true).or_fail();
        (machine, segment)
    }
}

impl Drop for Laptop {
    /// After a failure. `down` deletes the console's log.
    fn drop(&mut self) {
        let state = self.folder.join("home/orama-dev");
        let _none = fs::copy(state.join("machine-1/console.log"), self.folder.join("console.log"));
        if state.exists() {
            self.output("sudo orama dev down");
        }
    }
}
