//! How secrets reach a node: it asks with a key from its volume, and gets a grant that is sealed to that key and signed
//! with a key derived from the cluster secret. Decides who may get a grant and which grant a node takes; stores nothing.

use std::collections::{BTreeMap, BTreeSet};

use orama_policy::{ClusterSecret, Common, OtherNode};
use orama_protocol::Redacted;
use orama_protocol::roles::CONTROL_PLANE_SECRETS;
use orama_protocol::rotation::{Grant, GrantRequest, Rotation};
use orama_wallet::{Address, PublicKey, SecretKey, Signature, open_between, seal_between};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// Longest [`Credentials`] as text, bytes: the secrets of about 100 services.
pub const CREDENTIALS_LIMIT_BYTES: usize = 24 * 1024;
const ISSUER_LABEL: &[u8] = b"orama grant issuer v1";
const TOKEN_LABEL: &[u8] = b"orama agent token v1 ";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrantError {
    #[error("it is malformed, or was made for another node")]
    Malformed,
    #[error("cannot seal it: {0}")]
    Seal(String),
    #[error("the secret of {0} stays on control-plane nodes")]
    ControlPlaneOnly(String),
    #[error("secret epoch {found} is below {held}, which this node has")]
    LowerEpoch { found: u64, held: u64 },
    #[error("the owner has not signed secret epoch {0} with this issuer, or the statement has not arrived")]
    NotSigned(u64),
    #[error("the rotation to secret epoch {0} does not list this machine; run `orama cluster rotate` again")]
    NotListed(u64),
    #[error("the node has not shown that it holds secrets of this cluster")]
    NoProof,
    #[error("this node has no cluster secret to issue grants from")]
    NotHeld,
}

/// What the owner's statements let a node have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entitlement {
    ControlPlane,
    /// The names of the secrets that its services use.
    Worker(BTreeSet<String>),
}

/// What one node holds of one secret epoch.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    /// `None`: the token that the node made at enrollment.
    token: Option<Redacted>,
    held: Held,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Held {
    ClusterSecret(Redacted),
    Worker {
        epoch: u64,
        issuer: Address,
        /// `${secret}` and `${stable_secret}`, by name.
        services: BTreeMap<String, [Redacted; 2]>,
        /// Signs the worker's requests. A stolen disk has the WireGuard key in its header, but not this.
        key: Redacted,
        /// The issuer's signature for that key.
        certificate: Signature,
    },
}

/// A node that asks for a grant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applicant {
    pub node_id: String,
    pub key: PublicKey,
    /// The node holds secrets from this issuer. That proves something only if the issuer is one of the cluster's.
    pub issuer: Address,
}

/// Inside a [`GrantRequest`].
#[derive(Serialize, Deserialize)]
struct Application {
    key: PublicKey,
    signature: Signature,
    certificate: Option<Signature>,
}

/// A new cluster secret. Each node completes it with [`ClusterSecret::following`].
pub fn fresh_secret(epoch: u64) -> Result<Redacted, GrantError> {
    let digits = hex(&SecretKey::generate().map_err(unsealed)?.expose());
    Ok(Redacted::new([format!("epoch:{epoch}:").as_str(), digits.expose()].concat()))
}

/// The address of the key that signs the grants of this secret.
pub fn issuer(secret: &str) -> Address {
    issuer_key(secret).public_key().address()
}

/// The agent token that a rotation to this secret gives a machine.
pub fn agent_token(secret: &str, node_id: &str, wireguard: &str) -> Redacted {
    hex(&ClusterSecret::of(secret).derive(&[TOKEN_LABEL, node_id.as_bytes(), b" ", wireguard.as_bytes()]))
}

/// Does not ask whether the applicant may have it: [`Keyring::issue`] does.
pub fn issue(
    secret: &str,
    applicant: &Applicant,
    wireguard: &str,
    entitlement: &Entitlement,
    committed: bool,
) -> Result<Grant, GrantError> {
    let node_id = applicant.node_id.clone();
    let mut credentials = match entitlement {
        Entitlement::ControlPlane => Credentials::of_cluster(secret),
        Entitlement::Worker(names) => Credentials::for_worker(secret, &node_id, names)?,
    };
    credentials.token = Some(agent_token(secret, &node_id, wireguard));
    let sealed = orama_wallet::seal(&applicant.key, credentials.to_text().expose().as_bytes());
    let sealed = orama_wallet::sealed_to_text(&sealed.map_err(unsealed)?);
    let mut grant =
        Grant { node_id, epoch: credentials.epoch(), committed, sealed, signature: String::new() };
    grant.signature = issuer_key(secret).sign(&grant_text(&grant)).to_string();
    Ok(grant)
}

impl Applicant {
    /// `shared` is what the reader's X25519 key and the node's WireGuard key agree on.
    pub fn open(request: &GrantRequest, shared: &[u8; 32]) -> Result<Self, GrantError> {
        let node_id = request.node_id.clone();
        let read = || {
            let opened = open_between(shared, request_label(&node_id).as_bytes(), &request.sealed).ok()?;
            let Application { key, signature, certificate } = serde_json::from_slice(&opened).ok()?;
            let signer = signature.recover(&request_text(&node_id, &key)).ok()?.address();
            let certified = |it: Signature| it.recover(&certificate_text(&node_id, &signer));
            let issuer = certificate.map(certified).transpose().ok()?.map_or(signer, |key| key.address());
            Some((key, issuer))
        };
        let (key, issuer) = read().ok_or(GrantError::Malformed)?;
        Ok(Self { node_id, key, issuer })
    }
}

impl Credentials {
    pub fn of_cluster(secret: &str) -> Self {
        Self { token: None, held: Held::ClusterSecret(Redacted::new(secret.into())) }
    }

    pub fn for_worker(secret: &str, node_id: &str, names: &BTreeSet<String>) -> Result<Self, GrantError> {
        if let Some(name) = names.iter().find(|name| CONTROL_PLANE_SECRETS.contains(&name.as_str())) {
            return Err(GrantError::ControlPlaneOnly(name.clone()));
        }
        let common = Common::new(secret, Vec::new());
        let of = |name: &String| {
            let both = [common.secret_of(name), common.stable_secret_of(name)];
            (name.clone(), both.map(|mut text| Redacted::new(std::mem::take(&mut *text))))
        };
        let (signer, key) = (issuer_key(secret), SecretKey::generate().map_err(unsealed)?);
        let held = Held::Worker {
            epoch: ClusterSecret::of(secret).epoch(),
            issuer: signer.public_key().address(),
            services: names.iter().map(of).collect(),
            certificate: signer.sign(&certificate_text(node_id, &key.public_key().address())),
            key: hex(&key.expose()),
        };
        Ok(Self { token: None, held })
    }

    pub fn to_text(&self) -> Redacted {
        json(self)
    }

    pub fn from_text(text: &str) -> Result<Self, GrantError> {
        // Not the parser's message, which can quote a secret.
        let parsed = serde_json::from_str(text).ok().filter(|_| text.len() <= CREDENTIALS_LIMIT_BYTES);
        parsed.ok_or(GrantError::Malformed)
    }

    /// `None` on a worker.
    pub fn cluster_secret(&self) -> Option<&str> {
        match &self.held {
            Held::ClusterSecret(secret) => Some(secret.expose()),
            Held::Worker { .. } => None,
        }
    }

    /// `None` until the node's first rotation.
    pub fn token(&self) -> Option<&str> {
        self.token.as_ref().map(Redacted::expose)
    }

    pub fn epoch(&self) -> u64 {
        match &self.held {
            Held::ClusterSecret(secret) => ClusterSecret::of(secret.expose()).epoch(),
            Held::Worker { epoch, .. } => *epoch,
        }
    }

    pub fn issuer(&self) -> Address {
        match &self.held {
            Held::ClusterSecret(secret) => issuer(secret.expose()),
            Held::Worker { issuer, .. } => *issuer,
        }
    }

    pub fn entitlement(&self) -> Entitlement {
        match &self.held {
            Held::ClusterSecret(_) => Entitlement::ControlPlane,
            Held::Worker { services, .. } => Entitlement::Worker(services.keys().cloned().collect()),
        }
    }

    pub fn common(&self, others: Vec<OtherNode>) -> Common {
        match &self.held {
            Held::ClusterSecret(secret) => Common::new(secret.expose(), others),
            Held::Worker { services, .. } => {
                let services = services.iter();
                Common::granted(
                    services.map(|(name, [it, stable])| [name.as_str(), it.expose(), stable.expose()]),
                    others,
                )
            }
        }
    }

    /// Vouches for the node's `key` to the reader with whom its WireGuard key agrees on `shared`.
    pub fn request(
        &self,
        node_id: &str,
        key: PublicKey,
        shared: &[u8; 32],
    ) -> Result<GrantRequest, GrantError> {
        let (signer, certificate) = match &self.held {
            Held::ClusterSecret(secret) => (issuer_key(secret.expose()), None),
            Held::Worker { key, certificate, .. } => {
                let mut bytes = Zeroizing::new([0; 32]);
                base16ct::lower::decode(key.expose(), &mut *bytes).map_err(|_| GrantError::Malformed)?;
                (SecretKey::from_bytes(&bytes).map_err(|_| GrantError::Malformed)?, Some(*certificate))
            }
        };
        let text =
            json(&Application { key, signature: signer.sign(&request_text(node_id, &key)), certificate });
        let sealed = seal_between(shared, request_label(node_id).as_bytes(), text.expose().as_bytes());
        Ok(GrantRequest { node_id: node_id.into(), sealed: sealed.map_err(unsealed)? })
    }
}

/// All that a node holds: what it uses, and what a rotation has prepared.
#[derive(Serialize, Deserialize)]
pub struct Keyring {
    pub current: Credentials,
    pub next: Option<Credentials>,
}

impl Keyring {
    pub fn to_text(&self) -> Redacted {
        json(self)
    }

    /// The credentials of this rotation, if they wait for its commit.
    pub fn prepared(&self, rotation: Option<&Rotation>) -> Option<&Credentials> {
        self.next.as_ref().filter(|next| rotation.is_some_and(|it| is_of(it, next.epoch(), next.issuer())))
    }

    /// For a member with this WireGuard key. `rotation` is the owner's latest.
    pub fn issue(
        &self,
        applicant: &Applicant,
        wireguard: &str,
        entitlement: &Entitlement,
        rotation: Option<&Rotation>,
    ) -> Result<Grant, GrantError> {
        let prepared = self.prepared(rotation);
        let offered = prepared.unwrap_or(&self.current);
        let secret = offered.cluster_secret().ok_or(GrantError::NotHeld)?;
        let (epoch, issuer) = (offered.epoch(), offered.issuer());
        // Without the statement this node cannot know who was demoted before that epoch.
        if rotation.map_or(0, |rotation| rotation.epoch) < epoch {
            return Err(GrantError::NotSigned(epoch));
        }
        if applicant.issuer != issuer {
            let rotation = rotation.filter(|it| is_of(it, epoch, issuer)).ok_or(GrantError::NoProof)?;
            // This node may have been off when the applicant was revoked, so its own member list does not decide.
            if rotation.nodes.get(&applicant.node_id).is_none_or(|listed| listed != wireguard) {
                return Err(GrantError::NotListed(epoch));
            }
            if !rotation.earlier.iter().any(|earlier| names(earlier, applicant.issuer)) {
                return Err(GrantError::NoProof);
            }
        }
        issue(secret, applicant, wireguard, entitlement, prepared.is_none())
    }

    /// Takes a grant for this node, whose `key` opens it. Returns whether anything changed.
    pub fn accept(
        &mut self,
        grant: &Grant,
        node_id: &str,
        key: &SecretKey,
        rotation: Option<&Rotation>,
    ) -> Result<bool, GrantError> {
        let (found, held) = (grant.epoch, self.current.epoch());
        if found < held {
            return Err(GrantError::LowerEpoch { found, held });
        }
        let (signer, mut granted) = open(grant, node_id, key).ok_or(GrantError::Malformed)?;
        let is_signed = match found == held {
            true => signer == self.current.issuer(),
            false => rotation.is_some_and(|rotation| is_of(rotation, found, signer)),
        };
        if !is_signed {
            return Err(GrantError::NotSigned(found));
        }
        if let Held::ClusterSecret(secret) = &mut granted.held {
            let new = ClusterSecret::of(secret.expose());
            // A worker that was just promoted may have pulled the complete secret from a peer.
            match self.current.cluster_secret().or_else(|| self.prepared(rotation)?.cluster_secret()) {
                Some(earlier) => *secret = Redacted::new(std::mem::take(&mut *new.following(earlier))),
                None if new.is_complete() => {}
                None => return Err(GrantError::Malformed),
            }
        }
        if found == held {
            // A demoted node has seen the cluster secret, and may need it until the rotation replaces it.
            if self.current.cluster_secret().is_some() || granted.entitlement() == self.current.entitlement()
            {
                return Ok(false);
            }
            self.current.held = granted.held;
            return Ok(true);
        }
        if grant.committed {
            *self = Self { current: granted, next: None };
            return Ok(true);
        }
        if self.prepared(rotation).is_some_and(|next| next.entitlement() == granted.entitlement()) {
            return Ok(false);
        }
        self.next = Some(granted);
        Ok(true)
    }

    /// Switches to the prepared credentials, and drops the old ones. Returns false if there are none.
    pub fn commit(&mut self, rotation: Option<&Rotation>) -> bool {
        let is_prepared = self.prepared(rotation).is_some();
        self.next.take_if(|_| is_prepared).map(|next| self.current = next).is_some()
    }
}

/// The signer, and the credentials if they are that signer's.
fn open(grant: &Grant, node_id: &str, key: &SecretKey) -> Option<(Address, Credentials)> {
    let signer = grant.signature.parse::<Signature>().ok()?.recover(&grant_text(grant)).ok()?.address();
    let text = orama_wallet::open(key, &orama_wallet::sealed_from_text(&grant.sealed).ok()?).ok()?;
    let granted = Credentials::from_text(std::str::from_utf8(&text).ok()?).ok()?;
    let is_token = |token: &str| token.len() == 64 && base16ct::lower::decode(token, &mut [0; 32]).is_ok();
    let fits = grant.node_id == node_id && granted.epoch() == grant.epoch && granted.issuer() == signer;
    (fits && granted.token().is_some_and(is_token)).then_some((signer, granted))
}

fn is_of(rotation: &Rotation, epoch: u64, issuer: Address) -> bool {
    rotation.epoch == epoch && names(&rotation.issuer, issuer)
}

fn names(text: &str, address: Address) -> bool {
    text.parse::<Address>().is_ok_and(|named| named == address)
}

fn issuer_key(secret: &str) -> SecretKey {
    // One number in 2¹²⁸ is no key; then the next is taken.
    let candidate = |round: u32| ClusterSecret::of(secret).derive(&[ISSUER_LABEL, &round.to_be_bytes()]);
    (0..u32::MAX)
        .find_map(|round| SecretKey::from_bytes(&candidate(round)).ok())
        .expect("one of them is a key")
}

fn grant_text(Grant { node_id, epoch, committed, sealed, .. }: &Grant) -> String {
    format!("OramaOS grant 1\nnode {node_id}\nepoch {epoch}\ncommitted {committed}\n{sealed}")
}

fn request_label(node_id: &str) -> String {
    format!("OramaOS grant request 1\nnode {node_id}")
}

fn request_text(node_id: &str, key: &PublicKey) -> String {
    format!("{}\nkey {key}", request_label(node_id))
}

fn certificate_text(node_id: &str, signer: &Address) -> String {
    format!("OramaOS worker 1\nnode {node_id}\nsigner {signer}")
}

fn hex(bytes: &[u8; 32]) -> Redacted {
    Redacted::new(base16ct::lower::encode_string(bytes))
}

fn json(value: &impl Serialize) -> Redacted {
    // Room for all of it: a vector that grows leaves copies of its secrets behind.
    let mut bytes = Vec::with_capacity(2 * CREDENTIALS_LIMIT_BYTES);
    serde_json::to_writer(&mut bytes, value).expect("strings and numbers are JSON");
    Redacted::new(String::from_utf8(bytes).expect("JSON is UTF-8"))
}

fn unsealed(error: impl std::error::Error) -> GrantError {
    GrantError::Seal(error.to_string())
}

#[cfg(test)]
#[path = "grant_tests.rs"]
mod tests;
