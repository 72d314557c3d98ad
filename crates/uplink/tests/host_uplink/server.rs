//! A provider's side of one cable: a router with dnsmasq at the other end of a veth pair, in a namespace of its own.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::AsRawFd;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use nix::sched::{CloneFlags, setns, unshare};

/// An address behind a router, in the router's namespace.
pub const FAR: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 9);

pub fn ip(arguments: &str) -> String {
    let output = Command::new("ip").args(arguments.split(' ')).output().expect("ip, of iproute2");
    assert!(output.status.success(), "ip {arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Nothing listens, so a refusal shows that packets pass both ways.
pub fn reaches(address: Ipv4Addr) -> bool {
    let connected = TcpStream::connect_timeout(&(address, 9).into(), Duration::from_secs(10));
    connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Ends when it is dropped.
pub struct Server {
    namespace: File,
    folder: tempfile::TempDir,
    running: Option<(Child, mpsc::Receiver<String>)>,
}

impl Server {
    /// Makes the pair: `card` here, and `srv0` with `addresses` there. The link is down and nothing serves yet.
    pub fn new(card: &str, addresses: &[&str]) -> Self {
        let made = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            File::open("/proc/thread-self/ns/net").unwrap()
        });
        let server =
            Self { namespace: made.join().unwrap(), folder: tempfile::tempdir().unwrap(), running: None };
        let there = format!("/proc/{}/fd/{}", std::process::id(), server.namespace.as_raw_fd());
        ip(&format!("link add {card} type veth peer name srv0 netns {there}"));
        server.ip("link set lo up");
        server.ip(&format!("address add {FAR}/32 dev lo"));
        for address in addresses {
            server.ip(&format!("address add {address} dev srv0"));
        }
        server
    }

    pub fn ip(&self, arguments: &str) {
        self.inside(|| ip(arguments));
    }

    /// Brings the link up, and (re)starts dnsmasq for one address with options as `--dhcp-option` takes them.
    /// `lease` is its time, or `static` in place of the address's own range to answer nobody.
    pub fn serve(&mut self, address: &str, lease: &str, options: &[&str]) {
        self.stop();
        let mut command = Command::new("/usr/sbin/dnsmasq");
        command.args(["--keep-in-foreground", "--conf-file=/dev/null", "--port=0", "--interface=srv0"]);
        command.args(["--user=root", "--dhcp-authoritative", "--log-facility=-", "--no-ping", "--pid-file="]);
        command.arg(format!("--dhcp-leasefile={}", self.folder.path().join("leases").display()));
        command.arg(match lease {
            "static" => format!("--dhcp-range={address},static,255.255.255.0,2m"),
            _ => format!("--dhcp-range={address},{address},{lease}"),
        });
        // dnsmasq takes no smaller T1, and no lease shorter than 2 minutes.
        let times = ["option:T1,3", "option:T2,6"];
        command.args(times.iter().chain(options).map(|option| format!("--dhcp-option={option}")));
        command.env_clear().stdin(Stdio::null()).stderr(Stdio::piped());
        let mut child = self.inside(|| command.spawn()).expect("dnsmasq, of dnsmasq-base");
        let (stderr, (lines, log)) = (BufReader::new(child.stderr.take().unwrap()), mpsc::channel());
        std::thread::spawn(move || {
            for line in stderr.lines().map_while(Result::ok) {
                println!("{line}");
                let _ = lines.send(line);
            }
        });
        let (_, log) = self.running.insert((child, log));
        while !log.recv_timeout(Duration::from_secs(30)).expect("dnsmasq did not start").contains("DHCP, ") {}
        self.ip("link set srv0 up");
    }

    /// How often the server gave or renewed a lease since the last call.
    pub fn acknowledgements(&self) -> usize {
        self.running
            .iter()
            .flat_map(|(_, log)| log.try_iter())
            .filter(|line| line.contains("DHCPACK"))
            .count()
    }

    fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let namespace = &self.namespace;
        let entered = move || {
            setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
            work()
        };
        std::thread::scope(|scope| scope.spawn(entered).join().unwrap())
    }

    fn stop(&mut self) {
        if let Some((mut child, _)) = self.running.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}
