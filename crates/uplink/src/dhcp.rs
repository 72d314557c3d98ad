//! The DHCP client of one interface: the socket and the clock around [`machine`]. Configures nothing.

mod machine;
pub(crate) mod message;

use std::hash::{BuildHasher, RandomState};
use std::io;

use socket2::{SockFilter, SockRef};
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::machine::Event;
use self::machine::{Machine, Step};
use self::message::{CLIENT_PORT, ETHERNET_BYTES, IPV4, Mac, Reply, UDP};

/// Longer frames are cut off, and then do not parse.
const FRAME_LIMIT_BYTES: usize = 2048;

/// Classic BPF that passes only UDP to the client's port, so that the agent does not read the node's traffic.
const FILTER: [SockFilter; 7] = [
    SockFilter::new(0x30, 0, 0, ETHERNET_BYTES as u32 + 9), // ldb: the protocol
    SockFilter::new(0x15, 0, 4, UDP as u32),                // jeq
    SockFilter::new(0xb1, 0, 0, ETHERNET_BYTES as u32),     // ldxb: the length of the IP header
    SockFilter::new(0x48, 0, 0, ETHERNET_BYTES as u32 + 2), // ldh [x + k]: the destination port
    SockFilter::new(0x15, 0, 1, CLIENT_PORT as u32),        // jeq
    SockFilter::new(0x06, 0, 0, FRAME_LIMIT_BYTES as u32),  // ret: pass
    SockFilter::new(0x06, 0, 0, 0),                         // ret: drop
];

pub(crate) struct Client {
    index: u32,
    mac: Mac,
    machine: Machine,
    started: Instant,
    /// A packet socket, open only while a reply is expected. Its datagram calls are those of a UDP socket.
    socket: Option<UdpSocket>,
}

impl Client {
    pub fn new(index: u32, mac: Mac) -> Self {
        Self { index, mac, machine: Machine::new(), started: Instant::now(), socket: None }
    }

    pub fn link_returned(&mut self) {
        self.machine.link_returned(self.started.elapsed());
    }

    /// Works until there is something to report. May be cancelled. A socket error counts as a lost packet.
    pub async fn next(&mut self) -> Event {
        loop {
            if !self.machine.expects_reply() {
                self.socket = None;
            }
            let now = self.started.elapsed();
            let done = if now >= self.machine.deadline {
                // The standard library keys each hasher from the kernel's randomness.
                match self.machine.due(now, RandomState::new().hash_one(now) as u32) {
                    Some(Step::Ask { question, xid, seconds }) => {
                        self.send(&question.frame(self.mac, xid, seconds)).map(|()| None)
                    }
                    Some(Step::Report(event)) => Ok(Some(event)),
                    None => Ok(None),
                }
            } else {
                timeout_at(self.started + self.machine.deadline, self.receive()).await.unwrap_or(Ok(None))
            };
            match done {
                Ok(Some(event)) => return event,
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!("cannot use DHCP on interface {}: {error}", self.index);
                    self.socket = None;
                }
            }
        }
    }

    fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => crate::packet::open(self.index, IPV4, &FILTER)?,
        };
        SockRef::from(&*self.socket.insert(socket)).send(frame).map(drop)
    }

    async fn receive(&mut self) -> io::Result<Option<Event>> {
        let Some(socket) = &self.socket else { return std::future::pending().await };
        let mut frame = vec![0; FRAME_LIMIT_BYTES];
        let length = socket.recv(&mut frame).await?;
        let reply = Reply::parse(&frame[..length], self.mac);
        Ok(reply.and_then(|reply| self.machine.receive(self.started.elapsed(), reply)))
    }
}
