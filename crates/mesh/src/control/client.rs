//! The calling end of a control socket, blocking: one connection per request.

use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::mesh_control::{LINE_LIMIT_BYTES, MeshPeer, MeshRequest, MeshResponse};
use orama_protocol::rotation::{HeldSecret, SecretQuery};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

/// How long the owner of the interface may take, in seconds: a userspace device needs a few at worst.
const ANSWER_SECONDS: u64 = 15;

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot reach the mesh control socket {0}")]
    Connect(PathBuf, #[source] io::Error),
    #[error("no answer from the mesh control socket {0}")]
    Answer(PathBuf, #[source] io::Error),
    #[error("cannot parse the response of the mesh control socket {0}")]
    Malformed(PathBuf, #[source] serde_json::Error),
    #[error("the response of the mesh control socket {0} is too long or truncated")]
    Length(PathBuf),
    #[error("the mesh refused: {0}")]
    Refused(String),
    #[error("the response of the mesh control socket does not match the request")]
    Unexpected,
}

/// Speaks to the owner of the WireGuard interface. All calls block.
#[derive(Clone, Debug)]
pub struct Client {
    path: PathBuf,
}

impl Client {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Adds the peer or replaces it.
    pub fn set_peer(&self, peer: MeshPeer) -> Result<(), ClientError> {
        self.set_admitted_peer(peer, None)
    }

    /// With the owner's signature over its admission.
    pub fn set_admitted_peer(&self, peer: MeshPeer, admission: Option<String>) -> Result<(), ClientError> {
        self.done(&MeshRequest::SetPeer { peer, admission })
    }

    /// Removes the peer; one that is not there is success.
    pub fn remove_peer(&self, public_key: &str) -> Result<(), ClientError> {
        self.done(&MeshRequest::RemovePeer { public_key: public_key.to_owned() })
    }

    /// The interface as it is: always the `Interface` variant.
    pub fn show(&self) -> Result<MeshResponse, ClientError> {
        match self.ask(&MeshRequest::Show)? {
            MeshResponse::Done => Err(ClientError::Unexpected),
            shown => Ok(shown),
        }
    }

    fn done(&self, request: &MeshRequest) -> Result<(), ClientError> {
        match self.ask(request)? {
            MeshResponse::Done => Ok(()),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Only an agent answers this.
    pub fn held_secret(&self) -> Result<HeldSecret, ClientError> {
        self.ask(&SecretQuery::ClusterSecret)
    }

    fn ask<T: DeserializeOwned>(&self, request: &impl Serialize) -> Result<T, ClientError> {
        let path = || self.path.clone();
        let mut stream =
            UnixStream::connect(&self.path).map_err(|source| ClientError::Connect(path(), source))?;
        let line = exchange(&mut stream, request).map_err(|source| ClientError::Answer(path(), source))?;
        if line.last() != Some(&b'\n') {
            return Err(ClientError::Length(path()));
        }
        if let Ok(MeshResponse::Error { error }) = serde_json::from_slice(&line) {
            return Err(ClientError::Refused(error));
        }
        serde_json::from_slice(&line).map_err(|source| ClientError::Malformed(path(), source))
    }
}

fn exchange(stream: &mut UnixStream, request: &impl Serialize) -> io::Result<Zeroizing<Vec<u8>>> {
    let timeout = Some(Duration::from_secs(ANSWER_SECONDS));
    stream.set_read_timeout(timeout)?;
    stream.set_write_timeout(timeout)?;
    let mut bytes = serde_json::to_vec(request)?;
    bytes.push(b'\n');
    stream.write_all(&bytes)?;
    // Neither a `BufReader` nor a growing vector, which would leave copies of a secret behind.
    let (mut line, mut filled) = (Zeroizing::new(vec![0; LINE_LIMIT_BYTES]), 0);
    while !line[..filled].contains(&b'\n') {
        match stream.read(&mut line[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    line.truncate(filled);
    Ok(line)
}
