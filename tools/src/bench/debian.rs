//! Power-on to the first answer over the network: a blank node's agent, and the sshd of the smallest Debian with systemd. On the same
//! QEMU, which loads each one's own kernel, with an address by DHCP.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use qemu_tests::artifacts::Artifacts;
use qemu_tests::net::Namespace;
use qemu_tests::node;
use qemu_tests::scenario::{BOOT_LIMIT, ScenarioError};
use qemu_tests::vm::{Machine, Start};

use super::BenchError;
use super::samples::line;
use crate::image::tool::{run_visibly, tool};
use crate::image::{BackportsError, mirror};
use crate::setup::{self, For};
use crate::workspace::Workspace;

/// Into the folder `$0`, from the mirror `$1`. sshd listens where a blank node does.
const MAKE: &str = r#"rm -rf "$0"; mkdir -p "$0"; cd "$0"
mmdebstrap --variant=minbase --include=systemd-sysv,udev,openssh-server,linux-image-cloud-amd64 bookworm root "$1"
printf '[Match]\nType=ether\n[Network]\nDHCP=ipv4\n' > root/etc/systemd/network/uplink.network
chroot root systemctl enable systemd-networkd
echo 'Port 9999' > root/etc/ssh/sshd_config.d/port.conf
cp root/vmlinuz kernel; cp root/initrd.img initrd; echo 'root=/dev/vda rw quiet console=ttyS0,115200' > cmdline
mke2fs -q -t ext4 -d root fresh 1G; rm -rf root; mv fresh debian.img"#;

pub fn compare(images: &[PathBuf], runs: u32) -> Result<(), BenchError> {
    let folder = Workspace::find()?.target.join("bench/debian");
    let debian = folder.join("debian.img");
    if !debian.exists() {
        setup::ensure(For::Bench)?;
        run_visibly(tool("sh").args(["-ec", MAKE]).arg(&folder).arg(mirror()?))
            .map_err(BackportsError::Apt)?;
    }
    let mut seconds = vec![Vec::new(); 1 + images.len()];
    for _ in 0..runs {
        for (image, seconds) in [&debian].into_iter().chain(images).zip(&mut seconds) {
            seconds.push(first_answer(image, &folder)?);
        }
    }
    println!("{}", line("power-on to Debian's sshd, s", &seconds[0]));
    for (image, ours) in images.iter().zip(&seconds[1..]) {
        let ratios: Vec<f64> = seconds[0].iter().zip(ours).map(|(theirs, ours)| theirs / ours).collect();
        println!("{}\n{}", image.display(), line("  power-on to an answering agent, s", ours));
        println!("{}", line("  times as fast as Debian (aim: at least 3)", &ratios));
    }
    Ok(())
}

fn first_answer(image: &Path, folder: &Path) -> Result<f64, BenchError> {
    let folder = Artifacts::at(folder).run_folder("boot").map_err(ScenarioError::from)?;
    let network = Arc::new(Namespace::create()?);
    let mut machine = Machine::new(Arc::clone(&network), &folder, image)?;
    // As it is shipped, without the shortcuts of the tests.
    let [kernel, initrd, path] = ["kernel", "initrd", "cmdline"].map(|name| image.with_file_name(name));
    let command_line = std::fs::read_to_string(&path).map_err(|source| BenchError::File { path, source })?;
    machine.start_from(Start::Kernel { kernel, initrd, command_line });
    let power_on = Instant::now();
    machine.power_on()?;
    // QEMU accepts at once, and repeats a first packet that was lost only after seconds: so each try is a connection of its own.
    let mut tries = std::collections::VecDeque::<TcpStream>::new();
    while power_on.elapsed() < BOOT_LIMIT {
        std::thread::sleep(Duration::from_millis(100));
        if tries.iter_mut().any(|stream| matches!(stream.read(&mut [0]), Ok(1))) {
            return Ok(power_on.elapsed().as_secs_f64());
        }
        tries.truncate(20);
        if let Ok(mut stream) = network.run(|| TcpStream::connect(node::enrollment())) {
            let _ = stream.write_all(b"GET / HTTP/1.0\r\n\r\n").and_then(|()| stream.set_nonblocking(true));
            tries.push_front(stream);
        }
    }
    Err(BenchError::Silent(machine.serial_log().into()))
}
