//! The gateway's configuration file: what it may say and what is refused.
//! Reads text only; opening sockets and files is left to those who use it.

mod updates;

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::time::Duration;

use orama_protocol::cluster::{CLUSTER_NAME_RULE, is_cluster_name};
use serde::Deserialize;

use crate::node::Node;
use crate::overlay::Network;
pub(crate) use updates::{Rules, UpdatesForm};

/// Largest configuration file, bytes.
const FILE_LIMIT_BYTES: u64 = 64 * 1024;
/// Longest time an agent may be given, seconds: the operator's client gives up after 60.
const AGENT_TIMEOUT_MAX_SECONDS: u64 = 50;
/// Most addresses of RQLite. It names its leader by itself.
const RQLITE_MAX: usize = 16;

#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster's name, if the file sets it.
    pub name: Option<String>,
    pub public: Option<Public>,
    pub local: Option<SocketAddr>,
    /// The SQLite file; its folder also takes keys and the self-signed certificate.
    pub store: PathBuf,
    /// Where the registry is instead of the SQLite file, if anything is here.
    pub rqlite: Vec<SocketAddrV4>,
    /// The file with the password for it, as user `gateway`.
    pub rqlite_password: Option<PathBuf>,
    pub overlay: Overlay,
    pub mesh: Option<Mesh>,
    pub agent: Agent,
    /// When nodes are rebooted into new releases.
    pub updates: Rules,
    /// Whose wallet signs in and opens backups, whomever an adopted node names.
    pub owner: Option<orama_wallet::PublicKey>,
    /// As it was written, for backups.
    pub text: String,
}

#[derive(Clone, Debug)]
pub struct Public {
    pub listen: SocketAddr,
    /// Certificate chain and key, PEM; none: self-signed, made once.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// More names or addresses for the self-signed certificate.
    pub names: Vec<String>,
    /// The file with the admin API key of a registry that has none yet; none: it is made.
    pub first_key: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug)]
pub struct Overlay {
    pub network: Network,
    /// This host's own address.
    pub address: Ipv4Addr,
}

#[derive(Clone, Debug)]
pub struct Mesh {
    pub control: PathBuf,
    /// What new nodes put as Endpoint for this host. None: this host is a node of the cluster, of which the registry knows it.
    pub endpoint: Option<SocketAddrV4>,
}

/// Where this gateway runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlPlane {
    /// On a node. Every node has a gateway, and the one with the leader lease serves.
    SelfHosted,
    /// On a separate host, whose WireGuard listens at `endpoint`.
    External { endpoint: SocketAddrV4 },
    /// On a host without `[mesh]`: it serves the API, but cannot enroll nodes or change their peers.
    Detached,
}

#[derive(Clone, Copy, Debug)]
pub struct Agent {
    pub port: u16,
    pub timeout: Duration,
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {path}")]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{path} is larger than {FILE_LIMIT_BYTES} bytes")]
    TooLarge { path: PathBuf },
    #[error("{file}: {message}")]
    Syntax { file: String, message: String },
    #[error("{file}: [{section}] {field}: {why}")]
    Value { file: String, section: &'static str, field: &'static str, why: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileForm {
    /// The cluster's name, applied when it changes here. Default: `cluster-` and 8 digits of its id.
    name: Option<String>,
    public: Option<PublicForm>,
    local: Option<LocalForm>,
    store: StoreForm,
    #[serde(default)]
    overlay: OverlayForm,
    /// Without it, enrollment answers 503.
    mesh: Option<MeshForm>,
    #[serde(default)]
    agent: AgentForm,
    #[serde(default)]
    updates: UpdatesForm,
    owner: Option<OwnerForm>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OwnerForm {
    /// The wallet that signs in and opens backups, as `orama wallet` prints it. Default: that of an adopted node.
    public_key: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PublicForm {
    /// Address and port of the HTTPS listener.
    listen: SocketAddr,
    /// PEM chain. Default: a self-signed one beside the store, whose SHA-256 is logged at each start.
    certificate: Option<PathBuf>,
    /// PEM key of `certificate`.
    key: Option<PathBuf>,
    /// Names for the self-signed certificate, beside `localhost` and the gateway's own addresses.
    #[serde(default)]
    names: Vec<String>,
    /// 64 hex digits: the first API key of a new registry. Default: a random one.
    first_key_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LocalForm {
    /// Loopback address and port for the local agent's plain HTTP.
    listen: SocketAddr,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StoreForm {
    /// The SQLite file; required. Its directory is created with mode 0700.
    path: PathBuf,
    /// Up to 16 URLs of an RQLite to use instead, in the mesh or on this host: `["http://10.0.0.2:4001"]`.
    rqlite: Option<Vec<String>>,
    /// 64 hex digits: the password of its user `gateway`.
    rqlite_password_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct OverlayForm {
    /// The mesh: `10.0.0.0/24` (default) or a part of it. Its last address is reserved for the operator.
    network: String,
    /// This host's mesh address. Default: `10.0.0.1`.
    address: Ipv4Addr,
}

impl Default for OverlayForm {
    fn default() -> Self {
        Self { network: "10.0.0.0/24".into(), address: Ipv4Addr::new(10, 0, 0, 1) }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MeshForm {
    /// Unix socket of the process that owns the WireGuard interface.
    control: PathBuf,
    /// This host's public `ip:port`. Without it the gateway is self-hosted and competes for the leader lease.
    endpoint: Option<SocketAddrV4>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct AgentForm {
    /// The agents' API port. Default: 9998.
    port: u16,
    /// Longest wait for an agent, 1 to 50. Default: 15.
    timeout_seconds: u64,
}

impl Default for AgentForm {
    fn default() -> Self {
        Self { port: orama_protocol::AGENT_PORT, timeout_seconds: 15 }
    }
}

impl ControlPlane {
    /// The WireGuard endpoint of this gateway's machine. A self-hosted one does not know it before its node is adopted.
    pub fn endpoint(self, own: Ipv4Addr, nodes: &[Node]) -> Option<SocketAddrV4> {
        match self {
            Self::External { endpoint } => Some(endpoint),
            Self::SelfHosted => {
                let node = nodes.iter().find(|node| node.wg_ip == own)?;
                Some(SocketAddrV4::new(node.public_ip, node.wg_port))
            }
            Self::Detached => None,
        }
    }
}

impl Config {
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let read = |source| ConfigError::Read { path: path.to_owned(), source };
        let size = std::fs::metadata(path).map_err(read)?.len();
        if size > FILE_LIMIT_BYTES {
            return Err(ConfigError::TooLarge { path: path.to_owned() });
        }
        Self::parse(
            &path.display().to_string(),
            &orama_files::read_text(path, FILE_LIMIT_BYTES).map_err(read)?,
        )
    }

    /// `file` only names the text in errors.
    pub fn parse(file: &str, text: &str) -> Result<Self, ConfigError> {
        let form: FileForm = toml::from_str(text)
            // The parser's message shows the line and column with the line itself.
            .map_err(|error| ConfigError::Syntax { file: file.into(), message: error.to_string() })?;
        let value =
            |section, field, why: String| ConfigError::Value { file: file.into(), section, field, why };
        let absolute = |section, field, path: PathBuf| {
            let why = format!("{} is not an absolute path", path.display());
            if path.is_absolute() { Ok(path) } else { Err(value(section, field, why)) }
        };

        if !form.name.as_deref().is_none_or(is_cluster_name) {
            return Err(ConfigError::Syntax {
                file: file.into(),
                message: format!("name: {CLUSTER_NAME_RULE}"),
            });
        }
        let public = form.public.map(|public| {
            let identity = match (public.certificate, public.key) {
                (None, None) => None,
                (Some(certificate), Some(key)) => {
                    Some((absolute("public", "certificate", certificate)?, absolute("public", "key", key)?))
                }
                (Some(_), None) => return Err(value("public", "key", "missing beside certificate".into())),
                (None, Some(_)) => return Err(value("public", "certificate", "missing beside key".into())),
            };
            let first_key = public.first_key_file.map(|path| absolute("public", "first_key_file", path));
            Ok(Public {
                listen: public.listen,
                identity,
                names: public.names,
                first_key: first_key.transpose()?,
            })
        });
        let public = public.transpose()?;

        let local = form.local.map(|local| local.listen);
        if let Some(address) = local.filter(|address| !address.ip().is_loopback()) {
            let why = format!("{address} is not a loopback address, and this listener has no authentication");
            return Err(value("local", "listen", why));
        }
        if public.is_none() && local.is_none() {
            return Err(value(
                "public",
                "listen",
                "neither [public] nor [local] is there: nothing to serve".into(),
            ));
        }

        let network: Network =
            form.overlay.network.parse().map_err(|error| value("overlay", "network", format!("{error}")))?;
        if !network.has_host(form.overlay.address) {
            let why = format!("{} is not a host of {network}", form.overlay.address);
            return Err(value("overlay", "address", why));
        }

        let rqlite = form.store.rqlite.map(|urls| match urls.len() {
            1..=RQLITE_MAX => urls.iter().map(|url| rqlite_address(url, network)).collect(),
            count => Err(format!("{count} addresses are not 1 to {RQLITE_MAX}")),
        });
        let rqlite = rqlite.transpose().map_err(|why| value("store", "rqlite", why))?;

        let password = form.store.rqlite_password_file;
        let is_node = form.mesh.as_ref().is_some_and(|mesh| mesh.endpoint.is_none());
        if is_node && (rqlite.is_none() || public.is_none()) {
            let why = "needed on every host that is no node with [store] rqlite and [public]".into();
            return Err(value("mesh", "endpoint", why));
        }
        let mesh = form.mesh.map(|mesh| {
            Ok(Mesh { control: absolute("mesh", "control", mesh.control)?, endpoint: mesh.endpoint })
        });
        if form.agent.port == 0 {
            return Err(value("agent", "port", "must not be 0".into()));
        }
        if !(1..=AGENT_TIMEOUT_MAX_SECONDS).contains(&form.agent.timeout_seconds) {
            let why = format!("{} is not 1 to {AGENT_TIMEOUT_MAX_SECONDS}", form.agent.timeout_seconds);
            return Err(value("agent", "timeout_seconds", why));
        }
        let owner = form.owner.map(|owner| owner.public_key.parse()).transpose();
        Ok(Self {
            owner: owner.map_err(|error| value("owner", "public_key", format!("{error}")))?,
            name: form.name,
            text: text.into(),
            public,
            local,
            store: absolute("store", "path", form.store.path)?,
            rqlite: rqlite.unwrap_or_default(),
            rqlite_password: password
                .map(|path| absolute("store", "rqlite_password_file", path))
                .transpose()?,
            overlay: Overlay { network, address: form.overlay.address },
            mesh: mesh.transpose()?,
            agent: Agent { port: form.agent.port, timeout: Duration::from_secs(form.agent.timeout_seconds) },
            updates: form.updates.check().map_err(|(field, why)| value("updates", field, why))?,
        })
    }

    pub(crate) fn control_plane(&self) -> ControlPlane {
        match self.mesh {
            Some(Mesh { endpoint: None, .. }) => ControlPlane::SelfHosted,
            Some(Mesh { endpoint: Some(endpoint), .. }) => ControlPlane::External { endpoint },
            None => ControlPlane::Detached,
        }
    }

    /// The folder of the store: keys and the self-signed certificate live there too.
    pub fn data_folder(&self) -> &Path {
        // An absolute path to a file always has a parent; "/" alone would fail when it is opened.
        self.store.parent().unwrap_or(Path::new("/"))
    }
}

/// Of `http://10.0.0.2:4001`. Agents' tokens go there in the clear.
pub fn rqlite_address(url: &str, mesh: Network) -> Result<SocketAddrV4, String> {
    let address = url.strip_prefix("http://").and_then(|rest| rest.trim_end_matches('/').parse().ok());
    let address: SocketAddrV4 = address.ok_or_else(|| format!("{url:?} is not like http://10.0.0.2:4001"))?;
    if !address.ip().is_loopback() && !mesh.has_host(*address.ip()) {
        return Err(format!("{address} is neither in the mesh ({mesh}) nor on this host"));
    }
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = r#"
[public]
listen = "127.0.0.1:7443"
certificate = "/c.pem"
key = "/k.pem"
[local]
listen = "127.0.0.1:6001"
[store]
path = "/data/gateway.db"
rqlite = ["http://10.0.0.2:4001", "http://127.0.0.1:4001/"]
[overlay]
network = "10.0.0.0/24"
address = "10.0.0.1"
[mesh]
control = "/run/orama/mesh.sock"
endpoint = "10.0.2.2:51821"
[agent]
port = 9998
timeout_seconds = 15
[updates]
window = "sat,sun 01:00-05:00"
"#;

    #[test]
    fn a_whole_file_is_understood() {
        let config = Config::parse("x", WHOLE).unwrap();
        assert_eq!(config.data_folder(), Path::new("/data"));
        assert_ne!(config.control_plane(), ControlPlane::SelfHosted);
        assert_eq!(config.mesh.unwrap().endpoint.unwrap().port(), 51821);
        assert_eq!(config.agent.timeout, Duration::from_secs(15));
        assert_eq!(
            config.rqlite,
            ["10.0.0.2:4001", "127.0.0.1:4001"].map(|address| address.parse().unwrap())
        );
    }

    /// As the agent writes it, from the service's profile.
    #[test]
    fn the_configuration_of_a_nodes_gateway_is_understood() {
        let profile: toml::Table = toml::from_str(include_str!("../../../policies/gateway.toml")).unwrap();
        let text = profile["file"][0]["text"].as_str().unwrap();
        let text = text.replace("${data}", "/data/gateway").replace("${wg_ip}", "10.0.0.2");
        let config = Config::parse("gateway.toml", &text).unwrap();
        assert_eq!(config.control_plane(), ControlPlane::SelfHosted);
        assert_eq!(config.overlay.address, Ipv4Addr::new(10, 0, 0, 2));
        let alone = text.replace("rqlite = ", "# rqlite = ");
        let error = Config::parse("gateway.toml", &alone).unwrap_err().to_string();
        assert!(error.contains("[mesh] endpoint: needed on every host that is no node"), "{error}");
    }

    #[test]
    fn errors_name_the_place() {
        for (from, to, names) in [
            ("[local]", "[locale]", "line 6"),
            ("timeout_seconds = 15", "timeout_second = 15", "timeout_second"),
            ("\"127.0.0.1:6001\"", "\"192.0.2.1:6001\"", "[local] listen: 192.0.2.1:6001 is not a loopback"),
            ("key = \"/k.pem\"", "", "[public] key: missing beside certificate"),
            ("\"10.0.0.1\"", "\"10.0.1.1\"", "[overlay] address: 10.0.1.1 is not a host"),
            ("\"/data/gateway.db\"", "\"gateway.db\"", "[store] path: gateway.db is not an absolute path"),
            ("timeout_seconds = 15", "timeout_seconds = 0", "[agent] timeout_seconds: 0 is not 1 to 50"),
            ("10.0.2.2:51821", "gateway:51821", "line 16"),
            (
                "http://10.0.0.2",
                "https://10.0.0.2",
                "[store] rqlite: \"https://10.0.0.2:4001\" is not like http",
            ),
            ("http://10.0.0.2:4001", "http://db:4001", "[store] rqlite: \"http://db:4001\" is not like http"),
            ("http://10.0.0.2", "http://192.0.2.2", "[store] rqlite: 192.0.2.2:4001 is neither in the mesh"),
            ("rqlite = [", "rqlite = [] #", "[store] rqlite: 0 addresses are not 1 to 16"),
            ("05:00", "5am", "[updates] window: \"sat,sun 01:00-5am\" is not a reboot window"),
            ("window = ", "windows = ", "line 21"),
        ] {
            assert!(WHOLE.contains(from));
            let error = Config::parse("file.toml", &WHOLE.replace(from, to)).unwrap_err().to_string();
            assert!(error.starts_with("file.toml: ") && error.contains(names), "{to}: {error}");
        }
    }
}
