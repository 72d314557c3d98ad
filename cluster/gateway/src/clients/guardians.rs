//! The guardians' operator API: list held key requests, approve and revoke.
//! A guardian may be compromised, so its answers are validated and bounded.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use awc::error::{JsonPayloadError, PayloadError, SendRequestError};
use awc::{Client, ClientResponse};
use futures_util::Stream;
use hmac::{Hmac, KeyInit, Mac};
use orama_protocol::errors::ErrorResponse;
use orama_protocol::guardian::{HoldDecided, HoldDecision, HoldList};
use orama_protocol::{BODY_LIMIT_BYTES, GUARDIAN_PORT, Redacted};
use serde::de::DeserializeOwned;
use sha2::Sha256;

use super::status::printable;
use super::transport;
use crate::node::Node;
use crate::token::is_hex;

/// How long a guardian may take; a revocation writes into the header of a node's volume.
const LIMIT: Duration = Duration::from_secs(10);
/// What the operator token of a node's guardian is derived for.
const TOKEN_CONTEXT: &[u8] = b"orama guardian operator v1";
/// Longest text of a guardian that is passed on, characters.
const WORDS: usize = 200;

/// Entries of each kind that are read of one guardian: 300 owners from four places each.
const ENTRIES_MAX: usize = 1200;

pub struct Guardians {
    client: Client,
}

/// The token for the guardian of a node, which only its agent and its gateway can know. Lowercase hex.
pub fn operator_token(agent_token: &Redacted) -> Redacted {
    let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(agent_token.expose().as_bytes())
        .expect("HMAC takes keys of any length");
    mac.update(TOKEN_CONTEXT);
    Redacted::new(base16ct::lower::encode_string(&mac.finalize().into_bytes()))
}

impl Guardians {
    /// One per task: the client is not shared between threads.
    pub fn new(own: Ipv4Addr) -> Self {
        Self { client: transport::client(own, LIMIT) }
    }

    /// None: a guardian that holds nothing down, or does not know this token at all.
    pub async fn list(&self, node: &Node, token: &Redacted) -> Result<Option<HoldList>, GuardianError> {
        let sent = self.client.get(url(node)).bearer_auth(token.expose()).send();
        let list = answer::<HoldList, _>(sent).await?;
        Ok(list.map(tame))
    }

    /// With `about`, the id of the node that is meant, the guardian spares an owner at another mesh address.
    pub async fn decide(
        &self,
        node: &Node,
        token: &Redacted,
        about: &str,
        decision: &HoldDecision,
    ) -> Result<HoldDecided, GuardianError> {
        let wg_ip = about.strip_prefix("node-").and_then(|wg_ip| wg_ip.parse::<Ipv4Addr>().ok());
        let query = wg_ip.map(|wg_ip| format!("?wg_ip={wg_ip}")).unwrap_or_default();
        let sent =
            self.client.post(format!("{}{query}", url(node))).bearer_auth(token.expose()).send_json(decision);
        let decided = answer(sent).await?;
        decided.ok_or(GuardianError::NoDecisions)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum GuardianError {
    #[error("unreachable: {0}")]
    Unreachable(String),
    #[error("it answered {status}: {said}")]
    Refused { status: u16, said: String },
    #[error("it does not accept decisions, or holds no share of this node")]
    NoDecisions,
    #[error("its answer is not understood")]
    NotUnderstood,
    #[error("its response was cut short: {0}")]
    CutShort(PayloadError),
}

fn url(node: &Node) -> String {
    format!("http://{}:{GUARDIAN_PORT}/v2/vault/holds", node.wg_ip)
}

/// None: 404 or 405.
async fn answer<T, S>(
    sent: impl Future<Output = Result<ClientResponse<S>, SendRequestError>>,
) -> Result<Option<T>, GuardianError>
where
    T: DeserializeOwned,
    S: Stream<Item = Result<Bytes, PayloadError>> + Unpin,
{
    let work = async {
        let mut response = sent.await.map_err(|error| GuardianError::Unreachable(error.to_string()))?;
        let status = response.status();
        if matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) {
            return Ok(None);
        }
        if !status.is_success() {
            let said = response.json::<ErrorResponse>().limit(BODY_LIMIT_BYTES).await;
            let said = said.map(|body| printable(&body.error, WORDS)).unwrap_or_default();
            return Err(GuardianError::Refused { status: status.as_u16(), said });
        }
        let body = response.json::<T>().limit(BODY_LIMIT_BYTES).await;
        body.map(Some).map_err(|error| match error {
            JsonPayloadError::ContentType | JsonPayloadError::Deserialize(_) => GuardianError::NotUnderstood,
            JsonPayloadError::Payload(error) => GuardianError::CutShort(error),
        })
    };
    let late = |_| Err(GuardianError::Unreachable(format!("no answer in {} s", LIMIT.as_secs())));
    tokio::time::timeout(LIMIT, work).await.unwrap_or_else(late)
}

/// Keeps of a list what makes sense.
pub fn tame(mut list: HoldList) -> HoldList {
    list.holds.truncate(ENTRIES_MAX);
    list.old_headers.truncate(ENTRIES_MAX);
    list.owners.truncate(ENTRIES_MAX);
    list.holds.retain(|hold| {
        is_hex(&hold.owner, 64)
            && is_address(&hold.wg_ip)
            && [&hold.address, &hold.usual_wg_ip, &hold.usual_address]
                .into_iter()
                .flatten()
                .all(|text| is_address(text))
            && [&hold.since, &hold.until].into_iter().all(|text| is_time(text))
    });
    list.old_headers.retain(|old| {
        is_hex(&old.owner, 64)
            && is_address(&old.wg_ip)
            && old.address.iter().all(|text| is_address(text))
            && is_time(&old.at)
    });
    list.owners.retain(|owner| {
        is_hex(&owner.owner, 64)
            && owner.wg_ip.iter().all(|text| is_address(text))
            && owner.seen.iter().all(|text| is_time(text))
    });
    list
}

pub fn is_address(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}

fn is_time(text: &str) -> bool {
    text.parse::<jiff::Timestamp>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_of_a_nodes_guardian_follows_from_its_agents() {
        // printf 'orama guardian operator v1' | openssl dgst -sha256 -hmac "$(printf '0%.0s' $(seq 64))"
        let derived = operator_token(&Redacted::new("0".repeat(64)));
        assert_eq!(derived.expose(), "5d82e52e2e4dcaba4d245d5b62b1002000ffdcfadc8ea17a27e60f9ee2ec335d");
    }
}
