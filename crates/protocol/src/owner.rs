//! What a gateway tells of the cluster's owner. `orama_wallet::owner` verifies it; a succession is submitted as a statement.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns [`Successions`] to anyone: an invited operator has no API key.
pub const OWNER_PATH: &str = "/v1/cluster/owner";
/// `GET` returns [`SignedTexts`].
pub const OWNER_SIGNED_PATH: &str = "/v1/cluster/owner/signed";

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Successions {
    /// The chain from the founder's wallet to the current owner; null before the first succession.
    pub successions: Option<String>,
}

/// Everything of the owner's that the cluster still relies on, which a succession must keep valid.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SignedTexts {
    pub texts: Vec<SignedText>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SignedText {
    pub text: String,
    pub signature: String,
}
