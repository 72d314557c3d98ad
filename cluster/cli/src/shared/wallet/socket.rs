//! An HTTP client for one Unix socket. It resolves no name and uses no proxy.

use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ureq::Agent;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
};

pub fn agent(path: &Path, timeout: Duration) -> Agent {
    let config = Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .timeout_global(Some(timeout));
    let socket = Socket { path: path.to_owned(), timeout };
    Agent::with_parts(config.build(), socket.clone(), socket)
}

#[derive(Clone, Debug)]
struct Socket {
    path: PathBuf,
    timeout: Duration,
}

impl Resolver for Socket {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        Ok(self.empty())
    }
}

impl Connector for Socket {
    type Out = Connection;

    fn connect(&self, details: &ConnectionDetails, _: Option<()>) -> Result<Option<Connection>, ureq::Error> {
        let stream = UnixStream::connect(&self.path)?;
        // Only once: macOS refuses to change a timeout after the server has answered and closed.
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        let buffers =
            LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Connection { stream, buffers }))
    }
}

#[derive(Debug)]
struct Connection {
    stream: UnixStream,
    buffers: LazyBuffers,
}

impl Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        within(timeout, || self.stream.write_all(&self.buffers.output()[..amount]))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        let amount = within(timeout, || self.stream.read(self.buffers.input_append_buf()))?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        // One request per connection.
        false
    }
}

/// Starts no I/O after the request's deadline.
fn within<T>(timeout: NextTimeout, mut step: impl FnMut() -> io::Result<T>) -> Result<T, ureq::Error> {
    while !timeout.after.is_zero() {
        match step() {
            // After Ctrl-Z and `fg`.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                break;
            }
            result => return Ok(result?),
        }
    }
    Err(ureq::Error::Timeout(timeout.reason))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn a_server_that_never_answers_times_out() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let _listener = UnixListener::bind(&path).unwrap();
        let answer = agent(&path, Duration::from_millis(50)).get("http://localhost/").call();
        assert!(matches!(answer, Err(ureq::Error::Timeout(_))), "{answer:?}");
    }
}
