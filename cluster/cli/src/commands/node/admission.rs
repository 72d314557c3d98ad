//! The owner's signature that admits a machine to a cluster. Where genesis required it, nodes accept no peer without it.

use orama_mesh::PublicKey;
use orama_protocol::Redacted;
use orama_protocol::enroll::{Admission, PLACE_PATH, PlaceAnswer};
use orama_wallet::owner::Owner;
use orama_wallet::statement::{self, WireguardKey};

use crate::clients::gateway::{self, CallError, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::wallet::Wallet;

/// Asks the gateway for the machine's node id, and the wallet for a signature. None: this cluster requires none.
pub fn of_new_node<'a>(
    node: PublicKey,
    owner: &Owner,
    (gateway, token): (&Gateway, &Redacted),
    wallet: &dyn Fn() -> Result<&'a Wallet, Failure>,
    output: &Output,
) -> Result<Option<Admission>, Failure> {
    let failed = |error: CallError| error.into_failure("cannot get a node id from the gateway");
    let answer = match gateway.post_enroll(PLACE_PATH, &serde_json::json!({}), token) {
        // The enrollment request reports a bad invite.
        Err(CallError::Status { status: 401, .. }) => return Ok(None),
        answer => answer.map_err(failed)?,
    };
    let answer: PlaceAnswer = gateway::decode(PLACE_PATH, &answer).map_err(failed)?;
    let Some(place) = answer.place else { return Ok(None) };
    let signature = signed(wallet()?, owner, (&place.node_id, node), &place.cluster, output)?;
    Ok(Some(Admission { cluster: place.cluster, signature }))
}

/// The signature over the admission of this machine.
pub fn signed(
    wallet: &Wallet,
    owner: impl Into<Owner>,
    (node_id, key): (&str, PublicKey),
    cluster: &str,
    output: &Output,
) -> Result<String, Failure> {
    let malformed = |error: &dyn std::error::Error| Failure::because(Exit::Failed, error);
    let statement = statement::Admission {
        node: node_id.parse().map_err(|error| malformed(&error))?,
        wireguard: WireguardKey::from_bytes(*key.as_bytes()),
        cluster: cluster.parse().map_err(|error| malformed(&error))?,
    };
    output.progress(&format!("signing: the machine with WireGuard key {key} is {node_id} of your cluster"));
    wallet.sign_for(&owner.into(), &statement.to_string())
}
