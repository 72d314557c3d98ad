//! TCP with keepalive, which ureq's own transport lacks. A gateway may hold a request for minutes, and without keepalive
//! one that has lost power looks the same.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use nix::sys::socket::{setsockopt, sockopt};
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver as _};
use ureq::unversioned::transport::{Buffers, ConnectionDetails, LazyBuffers, NextTimeout, Transport};

/// Before the first probe, and between two.
const PROBE_SECONDS: u32 = 5;
/// A dead peer is noticed after 25 s.
const PROBES: u32 = 4;

#[derive(Debug)]
struct Tcp {
    stream: TcpStream,
    buffers: LazyBuffers,
}

/// Tries the addresses in turn. Each but the last gets half of the remaining time.
pub fn connect(details: &ConnectionDetails) -> Result<Box<dyn Transport>, ureq::Error> {
    let mut limit = details.timeout.not_zero().map_or(super::CONNECT_TIMEOUT, |limit| *limit);
    let mut failure = ureq::Error::HostNotFound;
    for (index, address) in details.addrs.iter().enumerate() {
        let share = if index + 1 < details.addrs.len() { limit / 2 } else { limit };
        match TcpStream::connect_timeout(address, share) {
            Ok(stream) => {
                // The connection works without them, and macOS refuses options once the peer has closed it.
                let _optional = set_options(&stream);
                let config = details.config;
                let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
                return Ok(Tcp { stream, buffers }.boxed());
            }
            Err(error) if error.kind() == ErrorKind::TimedOut => {
                limit -= share;
                failure = ureq::Error::Timeout(details.timeout.reason);
            }
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    #[cfg(target_os = "linux")]
    setsockopt(stream, sockopt::TcpKeepIdle, &PROBE_SECONDS)?;
    #[cfg(target_os = "macos")]
    setsockopt(stream, sockopt::TcpKeepAlive, &PROBE_SECONDS)?;
    setsockopt(stream, sockopt::TcpKeepInterval, &PROBE_SECONDS)?;
    Ok(setsockopt(stream, sockopt::TcpKeepCount, &PROBES)?)
}

impl Tcp {
    fn within<T>(
        &mut self,
        timeout: NextTimeout,
        mut transfer: impl FnMut(&mut Self) -> io::Result<T>,
    ) -> Result<T, ureq::Error> {
        if timeout.after.is_zero() {
            return Err(ureq::Error::Timeout(timeout.reason));
        }
        let limit = timeout.not_zero().map(|limit| *limit);
        // Only a closed connection refuses these, and its response may still be readable.
        let _closed = self.stream.set_read_timeout(limit).and(self.stream.set_write_timeout(limit));
        loop {
            return match transfer(self) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    Err(ureq::Error::Timeout(timeout.reason))
                }
                done => Ok(done?),
            };
        }
    }
}

impl Transport for Tcp {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.within(timeout.for_write(), |tcp| tcp.stream.write_all(&tcp.buffers.output()[..amount]))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        let amount =
            self.within(timeout.for_read(), |tcp| tcp.stream.read(tcp.buffers.input_append_buf()))?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        let peeked = self.stream.set_nonblocking(true).and_then(|()| self.stream.peek(&mut [0]));
        peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && self.stream.set_nonblocking(false).is_ok()
    }
}

/// A copy without addresses, whose timeout starts now.
pub fn restarted<'a>(details: &ConnectionDetails<'a>) -> ConnectionDetails<'a> {
    ConnectionDetails {
        addrs: details.resolver.empty(),
        now: (details.current_time)(),
        current_time: Arc::clone(&details.current_time),
        run_connector: Arc::clone(&details.run_connector),
        register_shutdown: Arc::clone(&details.register_shutdown),
        ..*details
    }
}

pub fn resolve(uri: &Uri, details: &ConnectionDetails) -> Result<ResolvedSocketAddrs, ureq::Error> {
    DefaultResolver::default().resolve(uri, details.config, details.timeout)
}
