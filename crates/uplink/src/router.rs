//! Asks by ARP (RFC 826) whether the router of a static address is on a card's link. The kernel accepts an
//! address of another network without complaint, so only the router's silence shows that it does not work.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use socket2::{SockFilter, SockRef};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::interfaces::Interface;

const ARP: u16 = 0x0806;
/// Ethernet, IPv4, the lengths of their addresses, and the operation "request".
const REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
/// The offset of the sender's IPv4 address in a frame, in bytes.
const SENDER_AT: u32 = 28;
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The router counts as silent after this many requests. The kernel gives up after three.
const REQUESTS: u32 = 5;

pub(crate) struct RouterProbe {
    pub router: Ipv4Addr,
    index: u32,
    request: Vec<u8>,
    socket: Option<UdpSocket>,
    sent: u32,
    due: Instant,
}

impl RouterProbe {
    pub fn new(interface: &Interface, own: Ipv4Addr, router: Ipv4Addr) -> Self {
        let header = [&[0xff; 6][..], &interface.mac, &ARP.to_be_bytes(), &REQUEST].concat();
        let request = [&header[..], &interface.mac, &own.octets(), &[0; 6], &router.octets()].concat();
        Self { router, index: interface.index, request, socket: None, sent: 0, due: Instant::now() }
    }

    pub fn is_silent(&self) -> bool {
        self.sent > REQUESTS
    }

    /// Returns true when the router answers, and false once when it begins to count as silent. May be
    /// cancelled. A socket error counts as a lost packet.
    pub async fn next(&mut self) -> bool {
        let mut frame = [0; 64];
        loop {
            if let Some(socket) = &self.socket
                && let Ok(Ok(_)) = timeout_at(self.due, socket.recv(&mut frame)).await
            {
                // Other frames may have been queued before the filter was attached.
                if frame[SENDER_AT as usize..].starts_with(&self.router.octets()) {
                    return true;
                }
                continue;
            }
            sleep_until(self.due).await;
            (self.sent, self.due) = (self.sent.saturating_add(1), Instant::now() + ASK_EVERY);
            if let Err(error) = self.send() {
                tracing::debug!("cannot use ARP on interface {}: {error}", self.index);
            }
            if self.sent == REQUESTS + 1 {
                return false;
            }
        }
    }

    fn send(&mut self) -> io::Result<()> {
        let from_router = [
            SockFilter::new(0x20, 0, 0, SENDER_AT),             // ld
            SockFilter::new(0x15, 0, 1, self.router.to_bits()), // jeq
            SockFilter::new(0x06, 0, 0, u32::MAX),              // ret: pass
            SockFilter::new(0x06, 0, 0, 0),                     // ret: drop
        ];
        let socket =
            self.socket.take().map_or_else(|| crate::packet::open(self.index, ARP, &from_router), Ok)?;
        SockRef::from(&*self.socket.insert(socket)).send(&self.request).map(drop)
    }
}
