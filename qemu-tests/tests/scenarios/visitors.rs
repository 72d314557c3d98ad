//! A node with 2 GiB holds 10,000 idle connections to a public name. Clients that never read then fill the
//! gateway's sockets with more data than its memory limit allows, which only a VM's kernel enforces.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;

use crate::examples::kit::{self, NODE};

const IDLE: usize = 10_000;
/// Each of these queues about 200 KiB, so together they need more memory than the idle ones leave.
const STALLED: usize = 1000;
const PATIENCE: Duration = Duration::from_secs(120);
const DOWNLOAD: &[u8] = b"d";

/// The gateway reads only the ClientHello, so this service needs no TLS. It answers `d` with endless data, and
/// anything else with one byte.
const PROFILE: &str = r#"
version = 1
name = "site"
binary = "/usr/bin/python3"
arguments = ["-I", "-c", """
import select, socket, sys
listener = socket.create_server((sys.argv[1], 8443), backlog=1024)
listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
events, peers = select.epoll(), {}
events.register(listener, select.EPOLLIN)
while True:
    for number, event in events.poll():
        if number == listener.fileno():
            peer = listener.accept()[0]
            peers[peer.fileno()] = peer
            events.register(peer, select.EPOLLIN)
            continue
        try:
            if event & select.EPOLLOUT:
                peers[number].send(bytes(65536), socket.MSG_DONTWAIT)
            elif (request := peers[number].recv(4096)) == b'd':
                events.modify(number, select.EPOLLOUT)
            elif request:
                peers[number].send(b'.')
            else:
                peers.pop(number).close()
        except BlockingIOError:
            pass
        except OSError:
            peers.pop(number).close()
""", "${wg_ip}"]
user = { uid = 3201 }
readiness = { tcp = "${wg_ip}:8443", timeout_seconds = 300 }
root = { omit = ["/usr/share", "/usr/lib/x86_64-linux-gnu/gconv"] }
tls = { names = ["site.example.com"], port = 8443 }
filesystem = { writable = ["/opt/orama/.orama/data/site"], disposable = true }
landlock = { tcp_bind = [8443], tcp_connect = [] }
firewall = {}
rlimits = { nofile = 12_000 }
cgroup = { memory_bytes = 268_435_456, pids = 2 }
seccomp = { mode = "enforce", sets = ["base", "files", "network", "daemon"] }
"#;

#[test]
fn a_node_holds_ten_thousand_visitors_and_survives_clients_that_never_read() {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).or_fail();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).or_fail();
    let artifacts = Artifacts::from_environment().or_fail();
    let owned = &mut OwnedCluster::prepare(&artifacts, "visitors", Image::Generic, 1).or_fail();
    // The example has Python in its root.
    let site = owned.fleet.folder().join("site");
    kit::unpack(owned.fleet.folder(), &["notes"]);
    fs::rename(site.with_file_name("notes"), &site).or_fail();
    fs::remove_file(site.join("notes.toml"))
        .and_then(|()| fs::write(site.join("site.toml"), PROFILE))
        .or_fail();
    kit::boot(owned, &artifacts.image(Image::Generic).or_fail(), &["site"], 1);
    let gateway = kit::healthy(owned, NODE, &["site"]).services["gateway"].pid;
    let has_alarm =
        || owned.status(NODE).map(|it| it.named_alarms.iter().any(|alarm| alarm.name == "visitors"));
    print_memory(owned, "without visitors");

    let idle = visit(owned, IDLE);
    print_memory(owned, "with the idle visitors");
    idle.iter().for_each(|stream| ask(stream, b"?"));
    assert!(!has_alarm().or_fail());

    let stalled = visit(owned, STALLED);
    stalled.iter().for_each(|mut stream| stream.write_all(DOWNLOAD).or_fail());
    owned.wait("the alarm", || match has_alarm() {
        Ok(true) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    print_memory(owned, "with the stalled downloads too");
    visit(owned, 1);
    // The longest idle may have made room, but an overloaded node must not cut everyone.
    ask(&idle[IDLE - 1], b"?");
    let status = owned.status(NODE).or_fail();
    assert_eq!(status.services["gateway"].pid, gateway, "the gateway was restarted: {status:?}");
}

fn visit(owned: &OwnedCluster, count: usize) -> Vec<TcpStream> {
    let config = orama_config::trust::client().with_root_certificates(rustls::RootCertStore::empty());
    let (name, mut hello) = ("site.example.com".try_into().or_fail(), Vec::new());
    let mut client = rustls::ClientConnection::new(Arc::new(config.with_no_client_auth()), name).or_fail();
    client.write_tls(&mut hello).or_fail();
    let address = SocketAddr::from((owned.fleet.public_address(0), 443));
    let connect = |_| {
        let stream = TcpStream::connect(address).or_fail();
        stream.set_read_timeout(Some(PATIENCE)).or_fail();
        ask(&stream, &hello);
        stream
    };
    owned.fleet.network().run(|| (0..count).map(connect).collect())
}

fn ask(mut stream: &TcpStream, request: &[u8]) {
    stream.write_all(request).and_then(|()| stream.read_exact(&mut [0])).expect("an open connection");
}

fn print_memory(owned: &OwnedCluster, when: &str) {
    let metrics = owned.get(0, &format!("/v1/node/metrics?node_id={NODE}")).unwrap();
    let sample = metrics
        .lines()
        .find_map(|line| line.strip_prefix("orama_service_memory_bytes{service=\"gateway\"} "));
    let bytes: u64 = sample.expect("the gateway's memory").parse().or_fail();
    owned.told(&format!("the gateway's cgroup has {} MiB {when}", bytes >> 20));
}
