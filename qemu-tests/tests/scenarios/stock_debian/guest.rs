//! A Debian machine in QEMU, in which the test runs shell scripts as root. Scripts arrive over the machine's
//! network, so each one also shows that the machine still has it. Only the test's namespace reaches that network.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_testing::wait::blocking::within;
use qemu_tests::artifacts::Artifacts;
use qemu_tests::net::Namespace;
use qemu_tests::outcome::OrFail;
use qemu_tests::segment::Segment;
use qemu_tests::vm::Machine;

const PORT: u16 = 8099;
/// One sandbox test starts the CLI a hundred times, which takes six minutes under emulation.
const SILENCE_LIMIT: Duration = Duration::from_secs(20 * 60);
/// The limit on a boot, and on waiting for a condition.
const LIMIT: Duration = Duration::from_secs(400);
/// The start of the line that follows a script's output.
const STATUS: &str = "exit status of the script: ";

/// Installs the suite `$0` into debian.img. Its networkd manages every interface, ours included, as it does on
/// hosts that were set up in a hurry. Its initramfs has only the drivers for QEMU's disk.
const INSTALL: &str = r#"
    rm -rf root files; mkdir -p files/etc/initramfs-tools/conf.d files/etc/systemd/network files/etc/systemd/system
    cd files/etc
    printf 'MODULES=list\nCOMPRESS=gzip\nCOMPRESSLEVEL=1\nRESUME=none\n' > initramfs-tools/conf.d/small
    mkdir -p ../usr/share/initramfs-tools/modules.d
    printf 'virtio_pci\nvirtio_blk\next4\n' > ../usr/share/initramfs-tools/modules.d/qemu
    printf '[Match]\nName=en*\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n' > systemd/network/50-uplink.network
    printf '[Match]\nName=!lo\n[Link]\nRequiredForOnline=no\n[Network]\nIPv6AcceptRA=no\n' > systemd/network/99-others.network
    printf '[Socket]\nListenStream=8099\nAccept=yes\n[Install]\nWantedBy=sockets.target\n' > systemd/system/script.socket
    printf '[Service]\nExecStart=-/bin/sh\nStandardInput=socket\nKillMode=process\n' > systemd/system/script@.service
    cd ../..
    mmdebstrap --variant=apt --essential-hook='cp -r files/. "$1"' \
        --include=curl,dbus,dnsmasq-base,fdisk,iproute2,linux-image-amd64,nftables,systemd-sysv,udev "$0" root
    chroot root systemctl enable systemd-networkd nftables script.socket
    chroot root systemd-machine-id-setup
    cp root/vmlinuz kernel; cp root/initrd.img initrd; echo 'root=/dev/vda rw quiet console=ttyS0,115200' > cmdline
    mke2fs -q -F -t ext4 -d root unfinished 4G; rm -rf root files; mv unfinished debian.img"#;

pub struct Guest {
    pub network: Arc<Namespace>,
    machine: Machine,
    _segment: Segment,
    /// Every script with its output.
    log: File,
    began: Instant,
}

impl Guest {
    /// Boots this suite of Debian, and copies each of `files` to its second path there.
    pub fn boot(artifacts: &Artifacts, suite: &str, files: &[(PathBuf, PathBuf)]) -> Self {
        let folder = artifacts.run_folder(&format!("stock-{suite}")).or_fail();
        let network = Arc::new(Namespace::create().or_fail());
        let segment = Segment::start(&network, &folder, 1).or_fail();
        let mut machine = Machine::new(network.clone(), &folder, &installed(artifacts, suite)).or_fail();
        machine.plug_into(segment.port(0));
        machine.set_memory_mib(2048);
        let drive =
            format!("if=none,id=files,format=raw,readonly=on,file={}", pack(&folder, files).display());
        machine.add_qemu_arguments(["-drive", &drive, "-device", "virtio-blk-pci,drive=files"]);
        machine.power_on().or_fail();
        let log = File::create(folder.join("scripts.log")).or_fail();
        let guest = Self { network, machine, _segment: segment, log, began: Instant::now() };
        guest.wait_until("systemctl is-system-running --wait");
        guest.run("tar --extract --no-overwrite-dir --file /dev/vdb --directory /");
        guest
    }

    pub fn address(&self) -> Ipv4Addr {
        self.machine.public_address()
    }

    /// Runs the script once, in /srv, and returns its output. It must succeed.
    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        match self.attempt(script) {
            Ok(output) => output,
            Err(error) => panic!("{script}\n{error}"),
        }
    }

    /// Repeats a script that changes nothing until it succeeds.
    #[track_caller]
    pub fn wait_until(&self, script: &str) -> String {
        within(LIMIT, script, || self.attempt(script))
    }

    pub fn reboot(&mut self) {
        self.machine.console().to_end().or_fail();
        // The timer lets the script end before the network does.
        self.run("systemd-run --on-active=3 --timer-property=AccuracySec=1 systemctl reboot");
        self.machine.wait_for("Restarting system", LIMIT).or_fail();
        self.wait_until("systemctl is-system-running --wait");
    }

    fn attempt(&self, script: &str) -> io::Result<String> {
        let address = (self.address(), PORT).into();
        let mut stream =
            self.network.run(|| TcpStream::connect_timeout(&address, Duration::from_secs(20)))?;
        stream.set_read_timeout(Some(SILENCE_LIMIT))?;
        writeln!(&self.log, "[{} s] $ {script}", self.began.elapsed().as_secs())?;
        let text =
            format!("(set -e; export HOME=/srv; cd\n{script}\n) </dev/null 2>&1; echo \"{STATUS}$?\"\n");
        stream.write_all(text.as_bytes()).and_then(|()| stream.shutdown(Shutdown::Write))?;
        let mut output = String::new();
        for line in BufReader::new(stream).lines() {
            let line = line?;
            writeln!(&self.log, "{line}")?;
            if let Some(unfinished_line) = line.strip_suffix(&format!("{STATUS}0")) {
                return Ok(output + unfinished_line);
            }
            output += &(line + "\n");
        }
        Err(io::Error::other(output))
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _only_for_the_log =
                self.attempt("journalctl --lines 200; tail -n 100 orama-dev/*/console.log");
        }
    }
}

/// The disk of an installed Debian, which is kept until the recipe changes.
fn installed(artifacts: &Artifacts, suite: &str) -> PathBuf {
    let recipe = BuildHasherDefault::<DefaultHasher>::default().hash_one(INSTALL);
    let folder = artifacts.folder().join(format!("debian-{suite}-{recipe:x}"));
    let disk = folder.join("debian.img");
    if !disk.exists() {
        fs::create_dir_all(&folder).or_fail();
        // In a mount namespace of its own, an interrupted installation leaves no /dev below what is deleted.
        succeed(Command::new("unshare").current_dir(&folder).args(["--mount", "sh", "-ec", INSTALL, suite]));
    }
    disk
}

/// Writes the files into a tar archive, and returns its path.
fn pack(folder: &Path, files: &[(PathBuf, PathBuf)]) -> PathBuf {
    let (tree, archive) = (folder.join("files"), folder.join("files.tar"));
    for (from, to) in files {
        let to = tree.join(to.strip_prefix("/").or_fail());
        fs::create_dir_all(to.with_file_name("")).or_fail();
        succeed(
            Command::new("cp").args(["--recursive", "--dereference", "--sparse=always"]).args([from, &to]),
        );
    }
    let mut tar = Command::new("tar");
    succeed(
        tar.current_dir(&tree)
            .args(["--create", "--sparse", "--mode=go=rX", "--file"])
            .arg(&archive)
            .arg("."),
    );
    fs::remove_dir_all(tree).or_fail();
    archive
}

#[track_caller]
fn succeed(command: &mut Command) {
    let output = command.output().or_fail();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
