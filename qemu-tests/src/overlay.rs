//! A way into the mesh with the WireGuard key that an owner keeps of a node, for requests that the command would never send. One at a
//! time: each node knows its owner by another address of the same network.

use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use orama_mesh::control::{Client, ClientError};
use orama_protocol::mesh_control::MeshPeer;
use serde::Deserialize;

use crate::http::{Answer, HttpError, Request, send};
use crate::net::Namespace;
use crate::node;
use crate::process::{Process, ProcessError, START_LIMIT};

/// The nodes' is 51820.
const PORT: &str = "51822";
const INTERFACE: &str = "owner0";

/// What the command keeps of a node, as far as it is needed here.
#[derive(Deserialize)]
pub struct NodeFile {
    pub node_id: String,
    pub wg_ip: Ipv4Addr,
    pub wireguard_public_key: String,
    node_ip: Ipv4Addr,
    agent_token: String,
    operator: Operator,
}

#[derive(Deserialize)]
struct Operator {
    wireguard_private_key: String,
    address: String,
}

#[derive(Debug, thiserror::Error)]
pub enum OverlayError {
    #[error("{path}")]
    File {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{path} is no file of a node")]
    Syntax {
        path: PathBuf,
        #[source]
        source: toml::de::Error,
    },
    #[error("no route to the node: ip failed ({0})")]
    Route(std::process::ExitStatus),
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error(transparent)]
    Control(#[from] ClientError),
}

impl NodeFile {
    pub fn read(path: &Path) -> Result<Self, OverlayError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| OverlayError::File { path: path.to_owned(), source })?;
        toml::from_str(&text).map_err(|source| OverlayError::Syntax { path: path.to_owned(), source })
    }
}

pub struct Overlay {
    pub file: NodeFile,
    network: Arc<Namespace>,
    _mesh: Process,
    _sockets: tempfile::TempDir,
}

impl Overlay {
    /// `program` is `orama`.
    pub fn join(network: Arc<Namespace>, program: &Path, file: &Path) -> Result<Self, OverlayError> {
        let failed = |source| OverlayError::File { path: file.to_owned(), source };
        let (node, folder) = (NodeFile::read(file)?, tempfile::tempdir().map_err(failed)?);
        let key_file = folder.path().join("key");
        let mut key = std::fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&key_file)
            .map_err(failed)?;
        writeln!(key, "{}", node.operator.wireguard_private_key).map_err(failed)?;
        let control = folder.path().join("mesh.sock");
        let mut command = network.command_with_own_run(program);
        command.args(["mesh", "serve", "--userspace", "--control"]).arg(&control);
        command.args(["--address", &node.operator.address, "--listen-port", PORT, "--key-file"]);
        command.arg(&key_file).args(["--interface", INTERFACE]);
        let mut mesh = Process::start("mesh", command, &file.with_extension("mesh.log"))?;
        let client = Client::new(&control);
        mesh.wait_until("control socket", START_LIMIT, || client.show().is_ok())?;
        client.set_peer(MeshPeer {
            public_key: node.wireguard_public_key.clone(),
            endpoint: Some(format!("{}:51820", node.node_ip)),
            allowed_ips: vec![format!("{}/32", node.wg_ip)],
            keepalive_seconds: 5,
        })?;
        // An external gateway's interface may have a route to the same network.
        let mut route = network.command("ip");
        route.args(["route", "replace", &format!("{}/32", node.wg_ip), "dev", INTERFACE]);
        match route.status().map_err(failed)? {
            status if status.success() => {}
            status => return Err(OverlayError::Route(status)),
        }
        Ok(Self { file: node, network, _mesh: mesh, _sockets: folder })
    }

    pub fn network(&self) -> &Namespace {
        &self.network
    }

    /// With the node's own token, or another.
    pub fn ask(
        &self,
        method: &str,
        path: &str,
        token: Option<&str>,
        body: &str,
    ) -> Result<Answer, HttpError> {
        let bearer = format!("Bearer {}", token.unwrap_or(&self.file.agent_token));
        let headers = [("Authorization", bearer.as_str()), ("Content-Type", "application/json")];
        let request = Request { method, path, headers: &headers, body: body.as_bytes() };
        send(&self.network, node::agent(self.file.wg_ip), &request, node::PATIENCE)
    }
}
