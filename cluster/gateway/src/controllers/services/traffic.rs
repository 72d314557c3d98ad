//! When a node last sent something on any connection to its services. The kernel's time of arrival is used, since
//! a slow client may read from the gateway's buffers long after the node has died.

use std::os::fd::AsFd;
use std::sync::{Arc, Weak};
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt};
use nix::{getsockopt_impl, libc};

/// `TCP_INFO`: `struct tcp_info` of linux/tcp.h, as far as `tcpi_last_data_recv` and `tcpi_last_ack_recv`.
#[derive(Clone, Copy)]
struct TcpInfo;
getsockopt_impl!(TcpInfo, libc::IPPROTO_TCP, libc::TCP_INFO, [u32; 15], sockopt::GetStruct<[u32; 15]>);

/// The connections to one node. They stay open only as long as their owners keep them.
#[derive(Clone, Default)]
pub struct Traffic(Vec<Weak<dyn AsFd + Send + Sync>>);

impl Traffic {
    pub fn add(&mut self, socket: &Arc<impl AsFd + Send + Sync + 'static>) {
        self.0.push(Arc::downgrade(socket) as _);
    }

    pub fn forget_closed(&mut self) {
        self.0.retain(|socket| socket.strong_count() > 0);
    }

    /// Returns whether data or an acknowledgement has arrived on any connection in this time.
    pub fn has_arrived_within(&self, time: Duration) -> bool {
        let mut reports =
            self.0.iter().filter_map(|socket| getsockopt(&socket.upgrade()?.as_fd(), TcpInfo).ok());
        reports
            .any(|[.., data, acknowledgement]| Duration::from_millis(data.min(acknowledgement).into()) < time)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::time::Instant;

    use orama_testing::wait::blocking::until;

    use super::*;

    #[test]
    fn data_counts_from_its_arrival_and_not_from_when_it_is_read() {
        const QUIET: Duration = Duration::from_millis(300);
        /// The kernel's clock for these times advances in steps of up to 10 ms.
        const TICKS: Duration = Duration::from_millis(30);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = Arc::new(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let (mut node, mut traffic) = (listener.accept().unwrap().0, Traffic::default());
        traffic.add(&socket);
        until("silence after the handshake", || !traffic.has_arrived_within(QUIET));

        let sent = Instant::now();
        node.write_all(b"data").unwrap();
        socket.peek(&mut [0]).unwrap();
        // If this thread has stalled, the data may really be that old.
        assert!(traffic.has_arrived_within(QUIET - TICKS) || sent.elapsed() >= QUIET - 2 * TICKS);
        until("silence after the data", || !traffic.has_arrived_within(QUIET));
        (&*socket).read_exact(&mut [0; 4]).unwrap();
        assert!(!traffic.has_arrived_within(QUIET));

        drop(socket);
        assert!(!traffic.has_arrived_within(Duration::MAX));
        traffic.forget_closed();
        assert!(traffic.0.is_empty());
    }
}
