//! The one function for each of time, randomness, one-off work, blocking work and outgoing TCP connections.

use std::borrow::Borrow;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::net::{TcpSocket, TcpStream, ToSocketAddrs};
use tokio::task::JoinHandle;

/// Monotonic time. It follows tokio's clock when that is paused.
pub fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// [`Instant::elapsed`] by the clock of [`now`].
pub fn elapsed(since: impl Borrow<Instant>) -> Duration {
    now().saturating_duration_since(*since.borrow())
}

/// Wall-clock time, which may step in both directions.
pub fn system_time() -> SystemTime {
    SystemTime::now()
}

/// [`system_time`] for display. A time outside the years -9999 to 9999 counts as 1970.
pub fn timestamp() -> jiff::Timestamp {
    system_time().try_into().unwrap_or_default()
}

/// [`system_time`] in seconds since the epoch. A time before 1970 counts as 1970.
pub fn unix_seconds() -> u64 {
    system_time().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Random bytes that are fit for secrets.
pub fn fill_random(bytes: &mut [u8]) -> Result<(), getrandom::Error> {
    getrandom::fill(bytes)
}

/// A random number that spreads load. Never for secrets: it is 0 if there is no randomness.
pub fn jitter() -> u32 {
    let mut bytes = [0; 4];
    fill_random(&mut bytes).map_or(0, |()| u32::from_le_bytes(bytes))
}

/// Starts work that ends by itself, on this thread. A panic is logged with `name`, and the work is not repeated.
pub fn spawn<T: 'static>(name: &'static str, work: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(named(name, Box::pin(work)))
}

/// As [`spawn`], for callers that may run without a `LocalSet`.
pub fn spawn_send<T: Send + 'static>(
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(named(name, Box::pin(work)))
}

/// `work` should be boxed, as an async function stores its arguments twice.
async fn named<T>(name: &'static str, work: impl Future<Output = T>) -> T {
    struct LogPanic(&'static str);
    impl Drop for LogPanic {
        fn drop(&mut self) {
            if std::thread::panicking() {
                tracing::error!(task = self.0, "a task panicked");
            }
        }
    }
    let _guard = LogPanic(name);
    work.await
}

/// Runs `work` on the runtime's pool of threads. It runs to its end even if the handle is dropped.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(work)
}

/// Runs `work` on a new thread, for blocking work that may take too long for the pool.
pub fn thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

pub async fn connect(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    TcpStream::connect(address).await
}

/// Connects over IPv4 without Nagle's delay. `bind` may choose the source address or interface first.
pub async fn connect_with(
    address: SocketAddr,
    bind: impl FnOnce(&TcpSocket) -> io::Result<()>,
) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    bind(&socket)?;
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
