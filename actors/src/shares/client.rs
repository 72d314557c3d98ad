//! A node's side of the guardians' V2 secrets API: challenge, session, one request. Turns every way in which a
//! guardian can fail into a [`Failure`]. Judges no share and decides no retry.

use std::net::Ipv4Addr;
use std::time::Duration;

use awc::error::{ConnectError, JsonPayloadError, PayloadError, SendRequestError};
use awc::http::StatusCode;
use awc::http::header::RETRY_AFTER;
use awc::{ClientRequest, ClientResponse};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use orama_keyshare::collector::{Collector, Failure};
use orama_protocol::guardian::{
    Challenge, ChallengeRequest, FINALIZED_HEADER, HELD_DOWN, Presence, PutSecret, SESSION_HEADER, Secret,
    SecretEntry, SecretList, Session, SessionRequest, Stored,
};
use orama_protocol::{ErrorBody, Redacted};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use super::connections;

/// Longest a guardian may take for everything, from the first connection to the share.
pub const GUARDIAN_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest it may take to store or delete a share after that: another node writes its disk's header, behind those who came
/// before.
const STORE_TIMEOUT: Duration = Duration::from_secs(15);
/// The same two limits for a reshare. Nobody waits for it, and on a saturated machine a request that is given up and
/// repeated only adds load. Their sum stays below the pause before a sweep, which waits for late shares.
const PATIENT_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(40));
/// Largest answer that is read, bytes. A share envelope has under 300; a guardian that sends more lies.
const ANSWER_LIMIT_BYTES: usize = 16 * 1024;
/// Largest list that is read, bytes: 1000 secrets with the longest names.
const LIST_LIMIT_BYTES: usize = 512 * 1024;

/// Requests that one errand takes: challenge, session, and what it is about.
const REQUESTS: u8 = 3;

/// Asks guardians in the name of one node. Every guardian listens on the same port of its own address. An errand takes
/// four round trips, the first connection included.
#[derive(Clone)]
pub struct GuardianClient {
    /// Lowercase hex SHA-256 of the base64 text of the node's WireGuard private key. Every guardian learns it, so each
    /// binds it to the node's mesh address.
    identity: String,
    port: u16,
    timeout: Duration,
    store_timeout: Duration,
    is_finalized: bool,
}

impl GuardianClient {
    pub fn new(identity: String, port: u16) -> Self {
        Self { identity, port, timeout: GUARDIAN_TIMEOUT, store_timeout: STORE_TIMEOUT, is_finalized: false }
    }

    /// A client that waits for slow guardians.
    pub(crate) fn patient(&self) -> Self {
        let (timeout, store_timeout) = PATIENT_TIMEOUTS;
        Self { timeout, store_timeout, ..self.clone() }
    }

    /// Says with each share whether the node's release is finalized.
    pub(crate) fn finalized(&self, is_finalized: bool) -> Self {
        Self { is_finalized, ..self.clone() }
    }

    /// The secret of this name.
    pub async fn get(&self, guardian: Ipv4Addr, name: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
        self.in_time(async {
            let (client, session) = self.session(guardian).await?;
            let request = client.get(self.url(guardian, &format!("secrets/{name}")));
            let response = send(request.insert_header((SESSION_HEADER, session))).await?;
            if response.status() == StatusCode::NOT_FOUND {
                return Err(Failure::NoShare);
            }
            let secret: Secret = answer(response).await?;
            STANDARD
                .decode(secret.share.expose())
                .map(Zeroizing::new)
                .map_err(|_| Failure::Malformed("its share is not base64".into()))
        })
        .await
    }

    /// Stores a secret; the same once more is success.
    pub async fn put(
        &self,
        guardian: Ipv4Addr,
        name: &str,
        version: u64,
        secret: &[u8],
    ) -> Result<(), Failure> {
        let (client, session) = self.in_time(self.session(guardian)).await?;
        let request = client.put(self.url(guardian, &format!("secrets/{name}"))).timeout(self.store_timeout);
        let body = PutSecret { share: Redacted::new(STANDARD.encode(secret)), version };
        let request = request.insert_header((SESSION_HEADER, session));
        let request =
            if self.is_finalized { request.insert_header((FINALIZED_HEADER, "1")) } else { request };
        let store = async { answer::<Stored>(send_json(request, &body).await?).await };
        let stored =
            tokio::time::timeout(self.store_timeout, store).await.unwrap_or(Err(Failure::TimedOut))?;
        if stored.status == "stored" && stored.name == name && stored.version == version {
            Ok(())
        } else {
            let said = format!("it says {} {} {}", stored.status, stored.name, stored.version);
            Err(Failure::Malformed(said))
        }
    }

    /// Names of all secrets that the guardian keeps for this node.
    pub async fn list(&self, guardian: Ipv4Addr) -> Result<Vec<String>, Failure> {
        Ok(self.entries(guardian).await?.into_iter().map(|secret| secret.name).collect())
    }

    pub(crate) async fn entries(&self, guardian: Ipv4Addr) -> Result<Vec<SecretEntry>, Failure> {
        self.in_time(async {
            let (client, session) = self.session(guardian).await?;
            let request = client.get(self.url(guardian, "secrets"));
            let response = send(request.insert_header((SESSION_HEADER, session))).await?;
            let list: SecretList = answer_within(response, LIST_LIMIT_BYTES).await?;
            Ok(list.secrets)
        })
        .await
    }

    /// Deletes a secret; one that is not there is success.
    pub async fn delete(&self, guardian: Ipv4Addr, name: &str) -> Result<(), Failure> {
        let (client, session) = self.in_time(self.session(guardian)).await?;
        let request =
            client.delete(self.url(guardian, &format!("secrets/{name}"))).timeout(self.store_timeout);
        let delete = async {
            let mut response = send(request.insert_header((SESSION_HEADER, session))).await?;
            match response.status() {
                status if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
                _ => Err(refused(&mut response).await),
            }
        };
        tokio::time::timeout(self.store_timeout, delete).await.unwrap_or(Err(Failure::TimedOut))
    }

    /// Tells the guardian that the node is there or goes down for a while. False when it does not know of such things.
    pub async fn show(&self, guardian: Ipv4Addr, presence: Presence) -> Result<bool, Failure> {
        self.in_time(async {
            let (client, session) = self.session(guardian).await?;
            let request = client.put(self.url(guardian, "presence"));
            let mut response = send_json(request.insert_header((SESSION_HEADER, session)), &presence).await?;
            match response.status() {
                status if status.is_success() => Ok(true),
                StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Ok(false),
                _ => Err(refused(&mut response).await),
            }
        })
        .await
    }

    /// A session, and a client that has the connection for the next request.
    async fn session(&self, guardian: Ipv4Addr) -> Result<(awc::Client, String), Failure> {
        let client = connections::client((guardian, self.port).into(), REQUESTS, self.timeout);
        let ask = ChallengeRequest { identity: self.identity.clone() };
        let request = client.post(self.url(guardian, "auth/challenge"));
        let challenge: Challenge = answer(send_json(request, &ask).await?).await?;
        // Back exactly as received: created_ns is an i128 on the way in and on the way out.
        let proof = SessionRequest {
            identity: self.identity.clone(),
            nonce: challenge.nonce,
            created_ns: challenge.created_ns,
            tag: challenge.tag,
        };
        let request = client.post(self.url(guardian, "auth/session"));
        let session: Session = answer(send_json(request, &proof).await?).await?;
        let token = format!("{}:{}:{}", session.identity, session.expiry_ns, session.tag);
        let printable = token.bytes().all(|byte| byte.is_ascii_graphic());
        if printable {
            Ok((client, token))
        } else {
            Err(Failure::Malformed("its session is not printable".into()))
        }
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::time::timeout(self.timeout, work).await.unwrap_or(Err(Failure::TimedOut))
    }

    fn url(&self, guardian: Ipv4Addr, path: &str) -> String {
        format!("http://{guardian}:{}/v2/vault/{path}", self.port)
    }
}

pub(crate) type GuardianAnswer = (usize, Result<Zeroizing<Vec<u8>>, Failure>);
pub(crate) type Asks = FuturesUnordered<LocalBoxFuture<'static, GuardianAnswer>>;

/// One request per holder, under way at once.
pub(crate) fn ask_all(client: &GuardianClient, name: &str, collector: &Collector, holders: &[usize]) -> Asks {
    let set = collector.set().holders();
    let known = holders.iter().filter_map(|index| set.get(*index).map(|holder| (*index, holder.wg_ip)));
    known
        .map(|(index, guardian)| {
            let (client, name) = (client.clone(), name.to_owned());
            async move { (index, client.get(guardian, &name).await) }.boxed_local()
        })
        .collect()
}

type Response = ClientResponse;

async fn send(request: ClientRequest) -> Result<Response, Failure> {
    request.force_close().send().await.map_err(|error| unsent(&error))
}

async fn send_json(request: ClientRequest, body: &impl Serialize) -> Result<Response, Failure> {
    request.force_close().send_json(body).await.map_err(|error| unsent(&error))
}

async fn answer<T: DeserializeOwned>(response: Response) -> Result<T, Failure> {
    answer_within(response, ANSWER_LIMIT_BYTES).await
}

async fn answer_within<T: DeserializeOwned>(mut response: Response, limit: usize) -> Result<T, Failure> {
    if !response.status().is_success() {
        return Err(refused(&mut response).await);
    }
    response.json::<T>().limit(limit).await.map_err(|error| match error {
        JsonPayloadError::ContentType => Failure::Malformed("its answer is not JSON".into()),
        JsonPayloadError::Deserialize(error) => Failure::Malformed(format!("its answer: {error}")),
        JsonPayloadError::Payload(error) => unread(&error, limit),
    })
}

async fn refused(response: &mut Response) -> Failure {
    let status = response.status();
    let seconds = response.headers().get(RETRY_AFTER).and_then(|after| after.to_str().ok()?.parse().ok());
    match response.json::<ErrorBody>().limit(ANSWER_LIMIT_BYTES).await {
        Ok(body) => match (seconds, body.error.strip_prefix(HELD_DOWN)) {
            (Some(seconds), Some(text)) => Failure::HeldDown { seconds, text: text.to_owned() },
            // Its rate limit ends within a minute, and says nothing about the guardian or the share.
            _ if status == StatusCode::TOO_MANY_REQUESTS => Failure::Unreachable(body.error),
            _ => Failure::Refused(body.error),
        },
        Err(_) => Failure::Refused(format!("status {}", status.as_u16())),
    }
}

fn unsent(error: &SendRequestError) -> Failure {
    match error {
        SendRequestError::Timeout | SendRequestError::Connect(ConnectError::Timeout) => Failure::TimedOut,
        SendRequestError::Connect(error) => Failure::Unreachable(error.to_string()),
        SendRequestError::Send(error) => Failure::Unreachable(error.to_string()),
        SendRequestError::Response(error) => Failure::Malformed(error.to_string()),
        other => Failure::Unreachable(other.to_string()),
    }
}

fn unread(error: &PayloadError, limit: usize) -> Failure {
    match error {
        PayloadError::Overflow => Failure::Malformed(format!("its answer has more than {limit} bytes")),
        other => Failure::Malformed(format!("its answer ended early: {other}")),
    }
}
