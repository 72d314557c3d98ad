//! How a gateway reaches services: the directory that its agent writes for it, and the routes of `orama connect`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A [`Directory`] in JSON, beside the agent's socket for the gateway.
pub const DIRECTORY_FILE: &str = "services.json";
/// `POST` a [`ConnectRequest`]. The response is a stream of frames: [`Connected`], the service's bytes, and the result.
pub const CONNECT_PATH: &str = "/v1/service/connect";
/// `PUT` with `?id=ID` streams the client's bytes to that connection.
pub const CONNECT_INPUT_PATH: &str = "/v1/service/connect/input";
/// `POST` [`Delivered`] to let a connection with a window send more.
pub const CONNECT_DELIVERED_PATH: &str = "/v1/service/connect/delivered";
/// With this header on [`CONNECT_PATH`], the gateway sends at most so many of the service's bytes beyond those
/// that were reported as delivered. It is not a field, since release 0.4 refuses fields that it does not know.
pub const CONNECT_WINDOW_HEADER: &str = "orama-window-bytes";
/// The code in a heartbeat while the gateway waits for [`Delivered`]. Any other heartbeat is empty.
pub const WINDOW_FULL: &str = "window_full";

/// By the name of the service. It is derived from the release, the settings and the member list.
pub type Directory = BTreeMap<String, Listing>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Listing {
    /// The nodes that take a connection that names none, in the order in which they are tried.
    pub nodes: Vec<Ipv4Addr>,
    /// The other nodes that run the service. Their data is not the same, so a connection must name them.
    pub others: Vec<Ipv4Addr>,
    /// The only ports that a gateway connects to. The first is the default.
    pub ports: Vec<u16>,
    /// For each of them that the service has in a network of its own, the port on the node that leads to it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_ports: BTreeMap<u16, u16>,
    /// TLS connections for these host names go to `tls_port`.
    pub names: Vec<String>,
    pub tls_port: Option<u16>,
    pub proxy_protocol: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ConnectRequest {
    pub service: String,
    /// A TCP port that the service's profile names. Default: the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The id of the node to connect to. Default: the gateway chooses. Release 0.5 and earlier ones do not
    /// keep to it, so compare it with the first frame.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<String>,
}

impl ConnectRequest {
    pub fn new(service: String, port: Option<u16>) -> Self {
        Self { service, port, node_id: None }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Connected {
    /// For [`CONNECT_INPUT_PATH`].
    pub id: String,
    pub node_id: String,
    pub port: u16,
    /// The value of [`CONNECT_WINDOW_HEADER`], if the gateway keeps to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_bytes: Option<u64>,
}

impl Connected {
    pub fn new(id: String, node: Ipv4Addr, port: u16) -> Self {
        Self { id, node_id: crate::node_id(node), port, window_bytes: None }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Delivered {
    /// From the first frame of the connection.
    pub id: String,
    /// How many of the service's bytes the client has taken since the connection began.
    pub bytes: u64,
}

impl Delivered {
    pub fn new(id: String, bytes: u64) -> Self {
        Self { id, bytes }
    }
}

/// A gateway's reply to its own agent's health report.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealthReply {
    pub status: String,
    /// How many connections to public names it has recently closed for lack of room.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub visitors_cut: usize,
}

impl HealthReply {
    pub fn new(visitors_cut: usize) -> Self {
        Self { status: "ok".into(), visitors_cut }
    }
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}
