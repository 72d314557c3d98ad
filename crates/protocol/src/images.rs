//! How the files of a deployed image reach a node: the node says what it wants, and the CLI or a peer sends a pack.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT` with an [`ImageQuery`] and a pack, which may be empty, returns [`ImageProgress`]. `GET` streams an installed
/// image for a backup.
pub const AGENT_IMAGE_PATH: &str = "/v1/agent/image";
/// The same through the gateway, with `node_id` in the query.
pub const NODE_IMAGE_PATH: &str = "/v1/node/image";

/// The format of the part of a backup that holds an image.
pub const IMAGE_FORMAT: &str = "image";

/// Returns the name of the part that holds the image with this hash. Its content follows from that name.
pub fn image_part(image: impl std::fmt::Display) -> String {
    format!("image-{:.26}", image.to_string())
}

/// The most bytes in a pack before it is compressed.
pub const PACK_BYTES: usize = 2 << 20;
/// Data that cannot be compressed grows a little.
pub const PACK_LIMIT_BYTES: usize = PACK_BYTES + (64 << 10);
/// The most files that a node asks for at once.
pub const WANTED_MAX: usize = 512;

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImageQuery {
    pub service: String,
    /// The SHA-256 of the image's manifest.
    pub image: String,
    /// The one from the last answer. The first request has none.
    #[serde(default)]
    pub cursor: u64,
}

/// A file that a node lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Wanted {
    pub sha256: String,
    /// The node has the bytes before this one.
    pub offset: u64,
}

impl Wanted {
    pub fn new(sha256: String, offset: u64) -> Self {
        Self { sha256, offset }
    }
}

/// How far an image has come on one node. The node also asks its peers for what it lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImageProgress {
    /// Whether the node has verified and synced all files.
    pub installed: bool,
    pub cursor: u64,
    /// It is empty while the node is busy.
    pub wanted: Vec<Wanted>,
    /// The size of all files that the node lacks. Only some answers have it.
    pub missing_bytes: Option<u64>,
    /// Why the node's last attempt to install the image failed.
    pub problem: Option<String>,
}
