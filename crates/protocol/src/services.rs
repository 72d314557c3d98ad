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

/// By the name of the service. It is derived from the release, the settings and the member list.
pub type Directory = BTreeMap<String, Listing>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Listing {
    /// Where the service is placed, in the order in which nodes are tried.
    pub nodes: Vec<Ipv4Addr>,
    /// The only ports that a gateway connects to. The first is the default.
    pub ports: Vec<u16>,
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
}

impl ConnectRequest {
    pub fn new(service: String, port: Option<u16>) -> Self {
        Self { service, port }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Connected {
    /// For [`CONNECT_INPUT_PATH`].
    pub id: String,
    pub node_id: String,
    pub port: u16,
}

impl Connected {
    pub fn new(id: String, node: Ipv4Addr, port: u16) -> Self {
        Self { id, node_id: crate::node_id(node), port }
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
