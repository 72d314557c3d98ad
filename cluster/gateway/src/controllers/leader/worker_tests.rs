//! A worker in front of played gateways. Each test has its own /24 of the loopback network as its mesh.

use std::net::SocketAddr;

use actix_web::rt::spawn;
use orama_testing::net::Port;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::super::{Forwarders, Role, forward};
use super::*;
use crate::config::{ControlPlane, Overlay};

const WORKER: u8 = 9;
const CONNECTIONS: usize = 8;
const CALLER: Ipv4Addr = Ipv4Addr::new(127, 63, 255, 7);
/// The last byte of addresses whose connections are for a service.
const VISITOR: u8 = 88;

struct Mesh {
    /// Reserves the port and the addresses of the nodes.
    reserved: Port,
    folder: tempfile::TempDir,
}

impl Mesh {
    async fn start(control_plane: &[u8]) -> Self {
        let mesh = Self { reserved: Port::reserve(), folder: tempfile::tempdir().unwrap() };
        let listener = mesh.listen(WORKER).await;
        mesh.name(control_plane);
        let divert = |caller: TcpStream| {
            futures_util::FutureExt::boxed_local(async move {
                if matches!(caller.peer_addr(), Ok(SocketAddr::V4(peer)) if peer.ip().octets()[3] == VISITOR)
                {
                    std::future::pending::<()>().await;
                }
                Some(caller)
            })
        };
        let worker = Worker::new(mesh.at(WORKER), mesh.folder.path().join("hosts"), Arc::new(divert));
        spawn(worker.run(listener, Connections::new(CONNECTIONS), UnderWay::default()));
        mesh
    }

    fn at(&self, last: u8) -> SocketAddrV4 {
        let [first, second, third] = self.reserved.network();
        SocketAddrV4::new(Ipv4Addr::new(first, second, third, last), self.reserved.number())
    }

    async fn listen(&self, last: u8) -> TcpListener {
        TcpListener::bind(self.at(last)).await.unwrap()
    }

    fn name(&self, control_plane: &[u8]) {
        let line = |last: &u8| format!("{} n.nodes.orama.internal {CONTROL_PLANE}\n", self.at(*last).ip());
        let worker = format!("127.0.0.1 localhost\n{} gateway.orama.internal\n", self.at(8).ip());
        let text = worker + &control_plane.iter().map(line).collect::<String>();
        std::fs::write(self.folder.path().join("hosts"), text).unwrap();
    }

    /// Answers `hello?` with its number and where the connection comes from.
    async fn leader(&self, last: u8) -> JoinHandle<()> {
        let (listener, address, port) =
            (self.listen(last).await, *self.at(last).ip(), self.reserved.number());
        let overlay = Overlay { network: format!("{}/24", self.at(0).ip()).parse().unwrap(), address };
        spawn(async move {
            loop {
                let (mut stream, peer) = listener.accept().await.unwrap();
                spawn(async move {
                    let mut first = [0; 6];
                    if stream.read_exact(&mut first).await.is_ok() && first == *b"hello?" {
                        let forwarders =
                            Forwarders { control_plane: ControlPlane::SelfHosted, overlay, port };
                        let origin = forwarders.origin(peer).await;
                        stream.write_all(format!("{last}: {origin}").as_bytes()).await.unwrap();
                    }
                });
            }
        })
    }

    async fn call(&self, from: Ipv4Addr) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from((from, 0))).unwrap();
        socket.connect(self.at(WORKER).into()).await.unwrap()
    }

    async fn greet(&self) -> String {
        greet(self.call(CALLER).await).await
    }
}

/// Empty if the connection is closed instead.
async fn greet(mut stream: TcpStream) -> String {
    let mut answer = String::new();
    let _or_reset = stream.write_all(b"hello?").await;
    let _or_reset = stream.read_to_string(&mut answer).await;
    answer
}

#[actix_web::test]
async fn it_finds_a_live_control_plane_node_and_follows_failures_and_demotions() {
    let mesh = Mesh::start(&[1, 2, 3, WORKER]).await;
    // 1 is frozen, 2 is off, and 8 is no control-plane node.
    let (_frozen, third, _worker) = (mesh.listen(1).await, mesh.leader(3).await, mesh.leader(8).await);
    assert_eq!(mesh.greet().await, format!("3: {CALLER} through {}", mesh.at(WORKER).ip()));
    third.abort();
    third.await.unwrap_err();
    let _second = mesh.leader(2).await;
    assert!(mesh.greet().await.starts_with("2: "));
    let _fourth = mesh.leader(4).await;
    mesh.name(&[4]);
    assert!(mesh.greet().await.starts_with("4: "));
    assert_eq!(greet(mesh.call(*mesh.at(4).ip()).await).await, "", "it would come back");
    mesh.name(&[]);
    assert_eq!(mesh.greet().await, "");
}

#[actix_web::test]
async fn the_leader_learns_the_caller_through_a_worker_and_a_follower() {
    let mesh = Mesh::start(&[1, 2]).await;
    let (follower, own, port) = (mesh.listen(2).await, *mesh.at(2).ip(), mesh.reserved.number());
    let (_sender, role) = watch::channel(Role::Following(*mesh.at(1).ip()));
    spawn(async move {
        loop {
            spawn(forward(follower.accept().await.unwrap().0, own, port, role.clone()));
        }
    });
    // The worker keeps the node that it found while the leader was off.
    assert_eq!(mesh.greet().await, "");
    let _leader = mesh.leader(1).await;
    assert_eq!(mesh.greet().await, format!("1: {CALLER} through {} through {own}", mesh.at(WORKER).ip()));
}

#[actix_web::test]
async fn a_crowd_loses_its_own_connections_and_keeps_nobody_out() {
    let mesh = Mesh::start(&[1]).await;
    let _leader = mesh.leader(1).await;
    let (early, mut crowd) = (mesh.call(CALLER).await, Vec::new());
    // Each from a network of its own, so the oldest connection would make room if they counted.
    let mut visitors = Vec::new();
    for network in 0..CONNECTIONS as u8 {
        visitors.push(mesh.call(Ipv4Addr::new(127, 63, 240 + network, VISITOR)).await);
    }
    for _ in 0..CONNECTIONS {
        crowd.push(mesh.call(Ipv4Addr::new(127, 63, 254, 7)).await);
    }
    assert!(mesh.greet().await.starts_with("1: "));
    assert!(greet(early).await.starts_with("1: "));
    assert_eq!(greet(crowd.remove(0)).await, "");
}
