//! The unix sockets at which services of the node ask the agent: one line in, one line out, one request a connection. Each serves the
//! user of one service and nobody else. What the answers are is up to who serves it: `held.rs` and `wg.rs`.

use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

/// Connections served at a time: more than a service has threads for them.
const CONNECTIONS_MAX: usize = 16;
/// How long a request may take to arrive, and an answer to be taken. Between them the header may be written.
const TALK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a connection could not be accepted: out of descriptors, for example.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
#[error("cannot {action} the socket {path}")]
pub struct SocketProblem {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

/// The bound socket; the folder around it is what the service's sandbox is shown.
pub struct AgentSocket {
    listener: UnixListener,
    uid: u32,
}

impl AgentSocket {
    /// Makes folder and socket; what an agent before left there is replaced. Only `uid` may connect.
    pub fn bind(path: &Path, uid: u32) -> Result<Self, SocketProblem> {
        let failed = |action| move |source| SocketProblem { action, path: path.to_owned(), source };
        if let Some(folder) = path.parent() {
            let make = std::fs::DirBuilder::new().recursive(true).mode(0o755).create(folder);
            make.map_err(failed("create the directory of"))?;
        }
        match std::fs::symlink_metadata(path) {
            Ok(found) if found.file_type().is_socket() => {
                std::fs::remove_file(path).map_err(failed("replace"))?;
            }
            Ok(_) => return Err(failed("replace")(io::Error::other("it is not a socket"))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed("stat")(error)),
        }
        let listener = UnixListener::bind(path).map_err(failed("bind"))?;
        // A client that connects before the chmod is rejected by SO_PEERCRED.
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).map_err(failed("chmod"))?;
        chown(path, Some(uid), None).map_err(failed("chown"))?;
        Ok(Self { listener, uid })
    }

    /// Serves for as long as the agent lives.
    pub async fn serve(
        self,
        line_limit: usize,
        answer: impl AsyncFn(Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> + 'static,
    ) {
        let answer = Rc::new(answer);
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            // More than there are places for wait in the kernel's queue.
            let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
            let stream = match self.listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!("cannot accept a connection of a service: {error}");
                    tokio::time::sleep(ACCEPT_AGAIN).await;
                    continue;
                }
            };
            match stream.peer_cred() {
                Ok(caller) if caller.uid() == self.uid => {}
                Ok(caller) => {
                    tracing::warn!(uid = caller.uid(), "refused a connection to another user's socket");
                    continue;
                }
                Err(error) => {
                    tracing::warn!("cannot read the peer credentials of a socket: {error}");
                    continue;
                }
            }
            let answer = Rc::clone(&answer);
            orama_runtime::spawn("socket-request", async move {
                if let Err(error) = converse(stream, line_limit, &*answer).await {
                    tracing::warn!("a service's connection ended: {error}");
                }
                drop(place);
            });
        }
    }
}

/// `answer` gets a line with its end and gives one.
async fn converse(
    mut stream: UnixStream,
    line_limit: usize,
    answer: &impl AsyncFn(Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>>,
) -> io::Result<()> {
    let line = tokio::time::timeout(TALK_TIMEOUT, read_line(&mut stream, line_limit)).await??;
    let answer = answer(line).await;
    tokio::time::timeout(TALK_TIMEOUT, stream.write_all(&answer)).await?
}

/// One line with its end. All of the room from the start: a vector that grows leaves copies of a share behind.
async fn read_line(stream: &mut UnixStream, limit: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut line = Zeroizing::new(Vec::with_capacity(limit));
    while line.last() != Some(&b'\n') {
        if line.len() >= limit {
            return Err(io::Error::other(format!("the line is longer than {limit} bytes")));
        }
        if stream.read_buf(&mut *line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(line)
}

/// An answer as a line. The room is made at once, for the same reason.
pub fn line_of(answer: &impl Serialize, limit: usize) -> Zeroizing<Vec<u8>> {
    let mut line = Zeroizing::new(Vec::with_capacity(limit));
    if let Err(error) = serde_json::to_writer(&mut *line, answer) {
        tracing::error!("cannot encode a response: {error}");
        line.clear();
    }
    line.push(b'\n');
    line
}
