//! Finds the largest packet that reaches each peer and comes back, using ICMP echo requests inside the
//! tunnel. WireGuard lets its outer packets be fragmented, so only such a probe reveals a path that drops
//! fragments or large packets. On such a path handshakes and small requests work, but large responses hang.
//! The probe needs `CAP_NET_RAW`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, SockaddrIn, bind, socket};
use orama_mesh::MTU_BYTES;
use tokio::net::UdpSocket;

/// The sizes of the IP packets to try, in bytes, from ping's default to the tunnel's MTU.
const SIZES: [u32; 9] = [84, 576, 1000, 1200, 1280, 1340, 1380, 1400, MTU_BYTES];
/// A size counts as lost only after several tries.
const ROUNDS: usize = 4;
const ROUND_WAIT: Duration = Duration::from_secs(1);
/// The pause between two peers, so that the replies of 250 peers do not overflow the socket's buffer.
const PEER_PAUSE: Duration = Duration::from_millis(1);
const IP_HEADER_BYTES: usize = 20;
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;

/// Returns the largest size that each peer echoed, or 0 if it echoed none. `own` is this node's mesh address.
pub async fn largest(own: Ipv4Addr, peers: &[Ipv4Addr]) -> io::Result<BTreeMap<Ipv4Addr, u32>> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let raw = socket(AddressFamily::Inet, SockType::Raw, flags, SockProtocol::Icmp)?;
    bind(std::os::fd::AsRawFd::as_raw_fd(&raw), &SockaddrIn::from(std::net::SocketAddrV4::new(own, 0)))?;
    // `UdpSocket` can wrap the raw socket, since only the datagram calls are used and those are the same.
    let socket = UdpSocket::from_std(raw.into())?;
    // A random identifier and sequence number mark our requests, since a raw socket also receives other
    // replies.
    let tag = orama_runtime::jitter().to_be_bytes();
    let best = RefCell::new(peers.iter().map(|peer| (*peer, 0)).collect::<BTreeMap<_, _>>());
    let send = async {
        for _ in 0..ROUNDS {
            for peer in peers {
                let known = best.borrow()[peer];
                let wanted =
                    |size: &u32| *size > known && (known > 0 || [SIZES[0], MTU_BYTES].contains(size));
                for size in SIZES.into_iter().filter(wanted) {
                    // A peer without an endpoint or route is reported as one that does not reply.
                    let _unreachable = socket.send_to(&request(tag, size), (*peer, 0)).await;
                }
                tokio::time::sleep(PEER_PAUSE).await;
            }
            tokio::time::sleep(ROUND_WAIT).await;
        }
    };
    let receive = async {
        let mut packet = [0; 2048];
        while best.borrow().values().any(|size| *size < MTU_BYTES) {
            let length = socket.recv(&mut packet).await?;
            if let Some(peer) = replier(&packet[..length], tag) {
                best.borrow_mut().entry(peer).and_modify(|size| *size = (length as u32).max(*size));
            }
        }
        io::Result::Ok(())
    };
    tokio::select! {
        () = send => {}
        received = receive => received?,
    }
    Ok(best.into_inner())
}

fn request(tag: [u8; 4], size: u32) -> Vec<u8> {
    let mut message = vec![0; size as usize - IP_HEADER_BYTES];
    message[0] = ECHO_REQUEST;
    message[4..8].copy_from_slice(&tag);
    // This is the checksum of RFC 1071. The payload is all zeros, so only the header contributes.
    let sum = message[..8].chunks(2).fold(0u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes([word[0], word[1]]));
        sum + u16::from(carry)
    });
    message[2..4].copy_from_slice(&(!sum).to_be_bytes());
    message
}

/// Returns the sender's address if the IP packet is an echo reply with this `tag`.
fn replier(packet: &[u8], tag: [u8; 4]) -> Option<Ipv4Addr> {
    let message = packet.get(4 * usize::from(packet.first()? & 0x0f)..)?;
    let source: [u8; 4] = packet.get(12..16)?.try_into().ok()?;
    (*message.first()? == ECHO_REPLY && message.get(4..8)? == tag).then_some(source.into())
}
