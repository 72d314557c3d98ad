//! One visitor's connection, joined to one with the service. Data waits only in the kernel: it is taken from one
//! socket once the other has accepted it, so a connection has no buffer of its own.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Shutdown};
use std::os::fd::AsRawFd as _;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use nix::sys::socket::{MsgFlags, getsockopt, recv, sockopt};
use nix::{getsockopt_impl, libc};
use orama_runtime::lock;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::capacity::Usage;

const CHUNK_BYTES: usize = 64 * 1024;
/// A socket takes no more data while this much is unsent. The kernel sizes the part that is in flight, so a
/// distant client is fast and a slow one holds little.
const UNSENT_BYTES: u32 = 16 * 1024;
/// An idle peer that has vanished is noticed after two minutes.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);
/// A socket may be closed with this much left to send. Its memory is not measured after that.
const UNCOUNTED_BYTES: usize = 4096;
const FLUSH_PAUSE: Duration = Duration::from_millis(250);

thread_local!(static CHUNK: RefCell<Vec<u8>> = RefCell::new(vec![0; CHUNK_BYTES]));

/// `SO_MEMINFO`: the first counters of `SK_MEMINFO_*` in linux/sock_diag.h.
#[derive(Clone, Copy)]
struct MemoryInfo;
getsockopt_impl!(MemoryInfo, libc::SOL_SOCKET, libc::SO_MEMINFO, [u32; 6], sockopt::GetStruct<[u32; 6]>);

pub struct Link {
    pub visitor: TcpStream,
    peer: IpAddr,
    service: OnceLock<TcpStream>,
    last_moved: Mutex<Instant>,
    cut: Notify,
}

impl Link {
    pub fn new(visitor: TcpStream) -> io::Result<Self> {
        tune(&visitor)?;
        let (peer, last_moved) = (visitor.peer_addr()?.ip(), Mutex::new(orama_runtime::now()));
        Ok(Self { visitor, peer, service: OnceLock::new(), last_moved, cut: Notify::new() })
    }

    /// Carries data until both sides have closed, or one has failed.
    pub async fn carry(&self, service: TcpStream) -> io::Result<()> {
        let (visitor, service) = (&self.visitor, self.service.get_or_init(|| service));
        tune(service)?;
        let requests = async {
            // A service that refuses an upload closes early, and its response must still arrive.
            let has_failed = tokio::select! {
                pumped = self.pump(visitor, service) => pumped.is_err(),
                // After the service's half-close nothing else waits on its socket.
                _ = service.ready(Interest::ERROR) => true,
            };
            if has_failed {
                visitor.peer_addr()?;
            }
            Ok(())
        };
        let responses = async {
            // What was read from a service before it failed is delivered too.
            let pumped = self.pump(service, visitor).await;
            flush(visitor).await;
            pumped
        };
        tokio::select! {
            both = async { tokio::try_join!(requests, responses) } => both?,
            // After a half-close nothing else waits on this socket.
            _ = visitor.ready(Interest::ERROR) => return Err(ErrorKind::ConnectionReset.into()),
        };
        flush(service).await;
        Ok(())
    }

    async fn pump(&self, from: &TcpStream, to: &TcpStream) -> io::Result<()> {
        loop {
            from.readable().await?;
            to.writable().await?;
            match CHUNK.with_borrow_mut(|chunk| move_chunk(from, to, chunk)) {
                Ok(0) => return SockRef::from(to).shutdown(Shutdown::Write),
                Ok(_) => *lock(&self.last_moved) = orama_runtime::now(),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    pub fn usage(&self) -> Usage {
        let queued_bytes = self.sockets().flat_map(queues).sum();
        Usage { peer: self.peer, idle: orama_runtime::elapsed(*lock(&self.last_moved)), queued_bytes }
    }

    #[cfg(test)]
    pub fn backdate(&self, by: Duration) {
        *lock(&self.last_moved) -= by;
    }

    pub fn cut(&self) {
        self.cut.notify_one();
    }

    pub async fn is_cut(&self) {
        self.cut.notified().await;
    }

    fn sockets(&self) -> impl Iterator<Item = &TcpStream> {
        [&self.visitor].into_iter().chain(self.service.get())
    }
}

impl Drop for Link {
    /// Resets a socket that still has much to send, since the kernel would keep that at the gateway's expense.
    fn drop(&mut self) {
        for socket in self.sockets().filter(|socket| has_much_to_send(socket)) {
            let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
        }
    }
}

fn tune(socket: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(socket);
    // The listener's timeout, which suits the API, would cut a client that pauses a download.
    socket.set_tcp_user_timeout(None)?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    socket.set_tcp_notsent_lowat(UNSENT_BYTES)
}

/// Returns the number of bytes moved, which is 0 at the end of the stream.
fn move_chunk(from: &TcpStream, to: &TcpStream, chunk: &mut [u8]) -> io::Result<usize> {
    let waiting =
        from.try_io(Interest::READABLE, || Ok(recv(from.as_raw_fd(), chunk, MsgFlags::MSG_PEEK)?))?;
    if waiting == 0 {
        return Ok(0);
    }
    let sent = to.try_write(&chunk[..waiting])?;
    // On a TCP socket, MSG_TRUNC discards data without copying it.
    match recv(from.as_raw_fd(), &mut chunk[..sent], MsgFlags::MSG_TRUNC) {
        Ok(discarded) if discarded == sent => Ok(sent),
        _ => Err(ErrorKind::ConnectionAborted.into()),
    }
}

/// Returns the memory that the socket's receive queue and send queue take.
fn queues(socket: &TcpStream) -> [usize; 2] {
    let [received, .., sending] = getsockopt(socket, MemoryInfo).unwrap_or_default();
    [received as usize, sending as usize]
}

fn has_much_to_send(socket: &TcpStream) -> bool {
    queues(socket)[1] > UNCOUNTED_BYTES
}

/// Waits until the socket can be closed without loss. Closing it with unread data discards all that is unsent.
async fn flush(socket: &TcpStream) {
    while has_much_to_send(socket) || !queues(socket).contains(&0) {
        sleep(FLUSH_PAUSE).await;
    }
}
