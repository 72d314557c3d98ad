//! What a gateway tells of the cluster's owner. `orama_wallet::owner` verifies it; a succession is submitted as a statement.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns [`Successions`] to anyone: an invited operator has no API key.
pub const OWNER_PATH: &str = "/v1/cluster/owner";
/// `GET` returns [`SuccessionTerms`].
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

/// What the wallets must know before they sign a succession.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SuccessionTerms {
    #[serde(flatten)]
    pub signed: SignedTexts,
    /// Why it would be refused now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

impl From<SignedTexts> for SuccessionTerms {
    fn from(signed: SignedTexts) -> Self {
        Self { signed, obstacle: None }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SignedText {
    pub text: String,
    pub signature: String,
}
