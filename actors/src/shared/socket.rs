//! The Unix sockets through which services send requests to the agent: one request line and one response line
//! per connection. Each socket accepts only one service's uid. `held.rs` and `wg.rs` supply the responses.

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

/// The most connections served at once, which is more than a service has threads for.
const CONNECTIONS_MAX: usize = 16;
/// The timeout for reading a request, and again for writing the response. Handling the request is not timed,
/// as it may write the LUKS2 header.
const TALK_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
#[error("cannot {action} the socket {path}")]
pub struct SocketProblem {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

/// A bound socket. Its folder is what gets exposed in the service's sandbox.
pub struct AgentSocket {
    listener: UnixListener,
    uid: u32,
}

impl AgentSocket {
    /// Creates the folder and the socket, replacing a socket left by an earlier agent. Only `uid` may
    /// connect.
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

    /// Serves requests for as long as the agent runs.
    pub async fn serve(
        self,
        line_limit: usize,
        answer: impl AsyncFn(Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>> + 'static,
    ) {
        let answer = Rc::new(answer);
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            // Connections beyond the limit wait in the kernel's backlog.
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

/// Handles one connection. The request passed to `answer` and the response both end with a newline.
async fn converse(
    mut stream: UnixStream,
    line_limit: usize,
    answer: &impl AsyncFn(Zeroizing<Vec<u8>>) -> Zeroizing<Vec<u8>>,
) -> io::Result<()> {
    let line = tokio::time::timeout(TALK_TIMEOUT, read_line(&mut stream, line_limit)).await??;
    let answer = answer(line).await;
    tokio::time::timeout(TALK_TIMEOUT, stream.write_all(&answer)).await?
}

/// Reads one line, including its newline. The buffer is allocated at full size, because a growing vector
/// would leave copies of a key share in freed memory.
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

/// Encodes a response as a JSON line. The buffer is allocated at full size, so that growing leaves no copy of
/// a secret in freed memory.
pub fn line_of(answer: &impl Serialize, limit: usize) -> Zeroizing<Vec<u8>> {
    let mut line = Zeroizing::new(Vec::with_capacity(limit));
    if let Err(error) = serde_json::to_writer(&mut *line, answer) {
        tracing::error!("cannot encode a response: {error}");
        line.clear();
    }
    line.push(b'\n');
    line
}
