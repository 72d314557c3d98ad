//! The client for the guardians' V2 secrets API. It does not validate shares or retry.
//!
//! A node has a plain identity, and a signed one for each guardian. Our guardian only sees the plain one, and
//! upstream's current guardian only accepts the signed one. Upstream's older guardian gets each share under
//! both, since only the signed copy survives the guardian's upgrade.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use awc::ClientRequest;
use awc::http::{Method, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use orama_keyshare::collector::{Collector, Failure};
use orama_mesh::PrivateKey;
use orama_protocol::Redacted;
use orama_protocol::guardian::{Presence, PutSecret, Secret, SecretEntry, SecretList, Stored};
use orama_protocol::previous_release::FINALIZED_HEADER;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::http::{answer, answer_within, refused, send, send_json};
use super::proof::{Operation, ProofKey};
use super::session::Session;

/// The timeout for a whole read, from the first connection until the share has arrived.
pub const GUARDIAN_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional time allowed for storing or deleting a share. The guardian's node must write its disk
/// header, possibly after other queued writes.
const STORE_TIMEOUT: Duration = Duration::from_secs(15);
/// The longer versions of these two timeouts, for a reshare. No client waits for a reshare, and on an
/// overloaded machine a request that is abandoned and repeated only adds load. Their sum stays below the
/// pause before a sweep, which must outlast shares that arrive late.
const PATIENT_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(40));
/// The largest accepted list of secrets, enough for 1000 with the longest names.
const LIST_LIMIT_BYTES: usize = 512 * 1024;
/// Upstream's error for a request without a proof. Only this text tells it from the 401 for an expired
/// session or a revoked node, which must not make the node change its identity.
const PROOF_REQUIRED: &str = "invalid ownership signature";

/// Asks guardians in the name of one node. An operation takes four round trips for each identity, the first
/// connection included.
#[derive(Clone)]
pub struct GuardianClient {
    /// The lowercase hex SHA-256 of the base64 text of the node's WireGuard private key. Every guardian
    /// learns it and could impersonate the node, so guardians bind it to the node's mesh address.
    identity: String,
    /// The signed identities are derived from this key.
    wireguard_key: Option<Arc<PrivateKey>>,
    port: u16,
    has_port_fallback: bool,
    needs_every_copy: bool,
    timeout: Duration,
    store_timeout: Duration,
}

/// A guardian's answers to one operation, for each identity that it serves.
enum Answers<T> {
    Plain(Result<T, Failure>),
    Signed(Result<T, Failure>),
    Both { plain: Result<T, Failure>, signed: Result<T, Failure> },
}

/// The secrets of which a guardian has at least one copy.
pub(crate) struct Listing {
    pub entries: Vec<SecretEntry>,
    pub identities: Identities,
}

/// The identities that a guardian serves. An operation takes three requests with `Plain`, and otherwise six.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Identities {
    Plain,
    Signed,
    Both,
}

impl GuardianClient {
    /// A client with a plain identity only, which upstream's current guardian refuses.
    pub fn new(identity: String, port: u16) -> Self {
        Self {
            identity,
            wireguard_key: None,
            port,
            has_port_fallback: false,
            needs_every_copy: false,
            timeout: GUARDIAN_TIMEOUT,
            store_timeout: STORE_TIMEOUT,
        }
    }

    /// A client for every kind of guardian, in the name of the node that has this WireGuard key.
    pub fn for_node(key: &PrivateKey, port: u16) -> Self {
        let copy = PrivateKey::from_bytes(Zeroizing::new(*key.expose()));
        Self { wireguard_key: Some(Arc::new(copy)), ..Self::new(orama_mesh::identity(key), port) }
    }

    /// Sets whether upstream's port is tried when the default one is closed. That is only safe in upstream's
    /// cluster: on an OramaOS peer, a custom service could listen there and be given shares.
    #[must_use]
    pub fn with_port_fallback(self, has_port_fallback: bool) -> Self {
        Self { has_port_fallback, ..self }
    }

    /// A client whose `get` fails unless the guardian has the same bytes under each identity that it serves.
    pub(crate) fn needing_every_copy(&self) -> Self {
        Self { needs_every_copy: true, ..self.clone() }
    }

    /// A client that waits for slow guardians.
    #[doc(hidden)]
    pub fn patient(&self) -> Self {
        let (timeout, store_timeout) = PATIENT_TIMEOUTS;
        Self { timeout, store_timeout, ..self.clone() }
    }

    /// Fetches the secret `name`. By default, either of its two copies is enough.
    pub async fn get(&self, guardian: Ipv4Addr, name: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let fetch = async |request: ClientRequest| {
            let response = send(request).await?;
            if response.status() == StatusCode::NOT_FOUND {
                return Err(Failure::NoShare);
            }
            let secret: Secret = answer(response).await?;
            STANDARD
                .decode(secret.share.expose())
                .map(Zeroizing::new)
                .map_err(|_| Failure::Malformed("its share is not base64".into()))
        };
        match self.ask(guardian, Operation::Get { name }, fetch).await {
            Answers::Plain(share) | Answers::Signed(share) => share,
            Answers::Both { plain, signed } if self.needs_every_copy => {
                let (plain, signed) = (plain?, signed?);
                if bool::from(plain.ct_eq(&signed)) { Ok(plain) } else { Err(Failure::NoShare) }
            }
            Answers::Both { plain: Err(Failure::NoShare), signed } => signed,
            Answers::Both { plain, signed } => signed.or(plain),
        }
    }

    /// Stores a secret. Upstream's guardian refuses a version that it already has.
    pub async fn put(
        &self,
        guardian: Ipv4Addr,
        name: &str,
        version: u64,
        secret: &[u8],
    ) -> Result<(), Failure> {
        let body = PutSecret { share: Redacted::new(STANDARD.encode(secret)), version };
        let store = async |request: ClientRequest| {
            let request = request.insert_header((FINALIZED_HEADER, "1"));
            let stored: Stored = answer(send_json(request, &body).await?).await?;
            if stored.status == "stored" && stored.name == name && stored.version == version {
                Ok(())
            } else {
                let said = format!("it says {} {} {}", stored.status, stored.name, stored.version);
                Err(Failure::Malformed(said))
            }
        };
        self.write(guardian, Operation::Put { name, version }, store).await
    }

    /// Names of all secrets that the guardian keeps for this node.
    pub async fn list(&self, guardian: Ipv4Addr) -> Result<Vec<String>, Failure> {
        Ok(self.listing(guardian).await?.entries.into_iter().map(|secret| secret.name).collect())
    }

    pub(crate) async fn listing(&self, guardian: Ipv4Addr) -> Result<Listing, Failure> {
        let list = async |request: ClientRequest| {
            let list: SecretList = answer_within(send(request).await?, LIST_LIMIT_BYTES).await?;
            Ok(list.secrets)
        };
        match self.ask(guardian, Operation::List, list).await {
            Answers::Plain(entries) => Ok(Listing { entries: entries?, identities: Identities::Plain }),
            Answers::Signed(entries) => Ok(Listing { entries: entries?, identities: Identities::Signed }),
            Answers::Both { plain, signed } => {
                let mut entries = [plain?, signed?].concat();
                entries.sort_by(|left, right| left.name.cmp(&right.name));
                entries.dedup_by(|left, right| left.name == right.name);
                Ok(Listing { entries, identities: Identities::Both })
            }
        }
    }

    /// Deletes a secret. It is not an error if the secret does not exist.
    pub async fn delete(&self, guardian: Ipv4Addr, name: &str) -> Result<(), Failure> {
        let delete = async |request: ClientRequest| {
            let mut response = send(request).await?;
            match response.status() {
                status if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
                _ => Err(refused(&mut response).await),
            }
        };
        self.write(guardian, Operation::Delete { name }, delete).await
    }

    /// Sends a heartbeat or announces a reboot. Returns false if the guardian supports neither.
    pub async fn show(&self, guardian: Ipv4Addr, presence: Presence) -> Result<bool, Failure> {
        within(self.timeout, async {
            let session = self.session(guardian, &self.identity).await?;
            let mut response = send_json(session.request(Method::PUT, "presence"), &presence).await?;
            match response.status() {
                status if status.is_success() => Ok(true),
                StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Ok(false),
                _ => Err(refused(&mut response).await),
            }
        })
        .await
    }

    /// Runs a put or delete, which succeeds only if every copy was changed.
    async fn write(
        &self,
        guardian: Ipv4Addr,
        operation: Operation<'_>,
        exchange: impl AsyncFn(ClientRequest) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match self.ask(guardian, operation, exchange).await {
            Answers::Plain(result) | Answers::Signed(result) => result,
            // A retry is refused for the plain copy that it stored before. That refusal must not hide
            // that the signed copy is still missing.
            Answers::Both { plain, signed } => signed.and(plain),
        }
    }

    /// Runs the operation under the plain identity, and then under the signed one where that is needed.
    /// Both share one deadline, which unlock rounds and sweeps rely on.
    async fn ask<T>(
        &self,
        guardian: Ipv4Addr,
        operation: Operation<'_>,
        exchange: impl AsyncFn(ClientRequest) -> Result<T, Failure>,
    ) -> Answers<T> {
        let (total, limit) = match operation {
            Operation::Put { .. } | Operation::Delete { .. } => {
                (self.timeout + self.store_timeout, self.store_timeout)
            }
            Operation::Get { .. } | Operation::List => (self.timeout, self.timeout),
        };
        let began = orama_runtime::now();
        let mut is_upstream = false;
        let ask_as = async |key: Option<&ProofKey>, is_upstream: &mut bool| {
            let identity = key.map_or_else(|| self.identity.clone(), ProofKey::identity);
            let left = || total.saturating_sub(orama_runtime::elapsed(began));
            let session = within(left(), self.session(guardian, &identity)).await?;
            *is_upstream = session.is_upstream;
            within(limit.min(left()), exchange(session.request_for(operation, key).timeout(limit))).await
        };
        let plain = ask_as(None, &mut is_upstream).await;
        let requires_proof = matches!(&plain, Err(Failure::Refused(text)) if text == PROOF_REQUIRED);
        let continues = match (&plain, operation) {
            (Ok(_), Operation::Get { .. }) if !self.needs_every_copy => false,
            (Err(Failure::TimedOut | Failure::Unreachable(_)), _) => false,
            (Ok(_) | Err(_), _) => requires_proof || is_upstream,
        };
        let Some(key) = self.wireguard_key.as_ref().filter(|_| continues) else {
            return Answers::Plain(plain);
        };
        let signed = ask_as(Some(&ProofKey::derive(key, guardian)), &mut is_upstream).await;
        if requires_proof { Answers::Signed(signed) } else { Answers::Both { plain, signed } }
    }

    async fn session(&self, guardian: Ipv4Addr, identity: &str) -> Result<Session, Failure> {
        let address = (guardian, self.port).into();
        // Boxing keeps this large future out of those of all callers.
        let open = Box::pin(Session::open(address, self.has_port_fallback, identity, self.timeout));
        within(self.timeout, open).await
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::time::timeout(limit, work).await.unwrap_or(Err(Failure::TimedOut))
}

pub(crate) type GuardianAnswer = (usize, Result<Zeroizing<Vec<u8>>, Failure>);
pub(crate) type Asks = FuturesUnordered<LocalBoxFuture<'static, GuardianAnswer>>;

/// Requests the share from each of `holders`, concurrently.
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
