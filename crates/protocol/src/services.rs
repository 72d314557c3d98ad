//! How a gateway reaches services: the directory that its agent writes for it, and the routes of `orama connect`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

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
/// that were reported as delivered.
pub const CONNECT_WINDOW_HEADER: &str = "orama-window-bytes";
/// The code in a heartbeat while the gateway waits for [`Delivered`]. Any other heartbeat is empty.
pub const WINDOW_FULL: &str = "window_full";

/// By the name of the service. It is derived from the release, the settings and the member list.
pub type Directory = BTreeMap<String, Listing>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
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
    /// TLS connections for these host names go to `tls_port`, or their requests to `https_port`.
    pub names: Vec<String>,
    pub tls_port: Option<u16>,
    pub proxy_protocol: bool,
    /// The port on the nodes that takes plain HTTP, if the gateways end TLS for the service.
    pub https_port: Option<u16>,
    /// The port of this node on which plain requests for its names are redirected, unless a service has that.
    pub redirect_port: Option<u16>,
    /// How long the service may take to finish a request when it is stopped.
    pub grace_seconds: u64,
    /// How long a visitor waits for an instance that is ready.
    pub wait_seconds: u64,
}

/// `GET` on a gateway's loopback listener returns a [`SiteTraffic`] for each service, by its name.
pub const TRAFFIC_PATH: &str = "/v1/sites/traffic";

/// The requests that one gateway has had for one service since it started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SiteTraffic {
    /// By the first digit of the status, from 1 to 5.
    pub responses: [u64; 5],
    /// Those among them that the gateway made, because the service gave none.
    pub failures: u64,
    /// How many responses began within each of [`Self::BOUNDS_SECONDS`].
    pub within: [u64; 11],
    pub seconds: f64,
}

impl SiteTraffic {
    /// The default buckets of Prometheus's clients.
    pub const BOUNDS_SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

    pub fn count(&mut self, status: u16, is_failure: bool, seconds: f64) {
        self.responses[usize::from(status / 100).clamp(1, 5) - 1] += 1;
        self.failures += u64::from(is_failure);
        self.seconds += seconds;
        for (count, bound) in self.within.iter_mut().zip(Self::BOUNDS_SECONDS) {
            *count += u64::from(seconds <= bound);
        }
    }
}

/// `POST` an [`Authority`], which then issues the first certificate of each name in a profile's `[https]`.
pub const AUTHORITY_PATH: &str = "/v1/cluster/acme/services";
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AcmeAuthority")]
pub struct Authority {
    /// `https://` URL of the authority's directory.
    pub directory: String,
    /// The only CA trusted for the directory's TLS certificate, in PEM. Default: the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_ca: Option<String>,
}

impl Authority {
    pub fn new(directory: String, directory_ca: Option<String>) -> Self {
        Self { directory, directory_ca }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConnectRequest {
    pub service: String,
    /// A TCP port that the service's profile names. Default: the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The id of the node to connect to. Default: the gateway chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<String>,
}

impl ConnectRequest {
    pub fn new(service: String, port: Option<u16>) -> Self {
        Self { service, port, node_id: None }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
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
pub struct HealthReply {
    pub status: String,
    /// How many connections to public names it has recently closed for lack of room.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub visitors_cut: usize,
    /// By service. It has only those whose requests fail often enough for an alarm.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<String, RecentRequests>,
}

/// The requests that one gateway has had for one service in the last five minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentRequests {
    pub total: u64,
    /// Those that got a 5xx, from the service or from the gateway.
    pub failed: u64,
}

impl HealthReply {
    pub fn new(visitors_cut: usize) -> Self {
        Self { status: "ok".into(), visitors_cut, failing: BTreeMap::new() }
    }
}

/// What a gateway tells a node whose instance has begun to fail a kind of request that it served before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regression {
    /// Such as `GET /item/*`.
    pub route: String,
    /// That of the last response.
    pub status: u16,
    pub began_ago: Duration,
    /// If not, one request has failed so far.
    pub is_lasting: bool,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}
