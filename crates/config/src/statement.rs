//! Writes and verifies the owner's statements: who may sign, and which statement replaces which.
//! Pure: the agent and the gateway store what this accepts, and the CLI signs what it drafts.

use std::collections::BTreeMap;

use orama_protocol::backup::{Cell, Dump};
use orama_protocol::statement::{
    Body, KINDS_MAX, OwnerStatement, RECORDS_MAX, SECRET_LIMIT_BYTES, STATEMENT_BODY_LIMIT_BYTES, record_name,
};
use orama_wallet::owner::{self, Owner, OwnerError};
use orama_wallet::{Address, VerifyError};

use crate::settings::Document;
use crate::settings::extension::Parts;
use crate::settings::services::check_entry;

/// Most signatures in a statement: each costs its reader a key recovery.
const SIGNATURES_MAX: usize = 16;
/// Highest sequence number that is believed without a signature. A false claim can skip numbers, but not use them up.
pub(crate) const UNSIGNED_SEQUENCE_MAX: u64 = u32::MAX as u64;

/// Whose decision counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authority {
    /// A node of an external gateway has no `cluster` until its first statement.
    Owner { owner: Owner, cluster: Option<String> },
    /// There is no owner, so the holder of the agent token decides: the external gateway.
    Gateway,
    /// The cluster has an owner, but the wallet is not known. Nothing is accepted.
    Nobody,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("it is malformed: {0}")]
    Malformed(&'static str),
    #[error("it is for cluster {found}, and this is {expected}")]
    OtherCluster { found: String, expected: String },
    #[error("the owner of this cluster is not known here")]
    NoOwner,
    #[error("it has {found} of the {needed} signatures of the owner that it needs")]
    TooFewSignatures { found: usize, needed: usize },
    #[error("a signature is not the owner's, or is for another text")]
    ForeignSignature,
    #[error("wallet {0} signed it twice")]
    SignedTwice(Address),
    #[error("its secret is missing, or is not the one that was signed")]
    Secret,
    #[error("its sequence number {found} is below {held}, which was accepted before")]
    Replay { found: u64, held: u64 },
    #[error("a different statement with sequence number {0} was accepted before")]
    Fork(u64),
    #[error("{KINDS_MAX} other kinds of statement are stored already")]
    TooManyKinds,
    #[error("{RECORDS_MAX} other applications have or had a record; use the name of one that was removed")]
    TooManyRecords,
    #[error(transparent)]
    Succession(#[from] OwnerError),
}

impl Refusal {
    /// The HTTP status that the agent and the gateway answer with.
    pub fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) | Self::Secret | Self::TooManyKinds | Self::TooManyRecords => 400,
            Self::Replay { .. }
            | Self::Fork(_)
            | Self::Succession(OwnerError::Replay { .. } | OwnerError::Fork(_)) => 409,
            Self::OtherCluster { .. }
            | Self::NoOwner
            | Self::TooFewSignatures { .. }
            | Self::ForeignSignature
            | Self::SignedTwice(_)
            | Self::Succession(_) => 403,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    New,
    /// The same statement again, as when an answer was lost. Nothing is to be done.
    Known,
}

impl Authority {
    /// One wallet owns this cluster.
    pub fn owner(wallet: Address, cluster: &str) -> Self {
        Self::of_node(Some(wallet), Some(cluster))
    }

    /// From the wallet that a node's image names and the cluster id in its header.
    pub fn of_node(wallet: Option<Address>, cluster: Option<&str>) -> Self {
        Self::of(wallet.map(Owner::from), cluster)
    }

    pub fn of(owner: Option<Owner>, cluster: Option<&str>) -> Self {
        match (owner, cluster) {
            (Some(owner), _) => Self::Owner { owner, cluster: cluster.map(str::to_owned) },
            (None, Some(_)) => Self::Nobody,
            (None, None) => Self::Gateway,
        }
    }

    /// The founder's wallet, by which the owner is known through all successions.
    pub fn wallet(&self) -> Option<Address> {
        self.current().map(Owner::founder)
    }

    pub fn current(&self) -> Option<&Owner> {
        match self {
            Self::Owner { owner, .. } => Some(owner),
            Self::Gateway | Self::Nobody => None,
        }
    }

    pub fn cluster(&self) -> Option<&str> {
        match self {
            Self::Owner { cluster, .. } => cluster.as_deref(),
            Self::Gateway | Self::Nobody => None,
        }
    }

    /// Checks form, cluster and signatures. It cannot tell a replay: [`Authority::admit`] does.
    pub fn verify(&self, statement: &OwnerStatement) -> Result<(), Refusal> {
        check_form(statement)?;
        check_cluster(statement, self.cluster())?;
        if statement.kind == owner::KIND {
            return self.successor(statement).map(drop);
        }
        let parts = Parts::of(statement);
        let owner = match self {
            Self::Owner { owner, .. } => owner,
            Self::Gateway => return parts.verify(statement.sequence),
            Self::Nobody => return Err(Refusal::NoOwner),
        };
        let verified = owner.verify(&parts.base.text(), &statement.signatures.join(owner::SEPARATOR));
        verified.map_err(|error| match error {
            VerifyError::TooFew { found, needed } => Refusal::TooFewSignatures { found, needed },
            VerifyError::Twice(wallet) => Refusal::SignedTwice(wallet),
            _ => Refusal::ForeignSignature,
        })?;
        parts.verify(statement.sequence)
    }

    /// The owner that a statement of successions names, if that is the current one or follows from it.
    pub fn successor(&self, statement: &OwnerStatement) -> Result<Owner, Refusal> {
        let Self::Owner { owner, cluster: Some(cluster) } = self else { return Err(Refusal::NoOwner) };
        let newer = Owner::read(&statement.body)?;
        let expected = of_successions(&newer).ok_or(OwnerError::Format)?;
        check_cluster(&expected, Some(cluster))?;
        if statement.text() != expected.text() || !statement.signatures.is_empty() {
            return Err(Refusal::Malformed("it does not match the successions in its body"));
        }
        owner.is_succeeded_by(&newer)?;
        Ok(newer)
    }

    /// Whether the statement may replace the one of its kind in `held`.
    pub fn admit(
        &self,
        held: &BTreeMap<String, OwnerStatement>,
        statement: &OwnerStatement,
    ) -> Result<Taken, Refusal> {
        match self.admit_without_secret(held, statement)? {
            _ if statement.secret_sha256.is_some() && statement.secret.is_none() => Err(Refusal::Secret),
            taken => Ok(taken),
        }
    }

    /// For a worker, which is given no statement's secret.
    pub fn admit_without_secret(
        &self,
        held: &BTreeMap<String, OwnerStatement>,
        statement: &OwnerStatement,
    ) -> Result<Taken, Refusal> {
        self.verify(statement)?;
        let pinned = held.values().next().map(|first| first.cluster.as_str());
        check_cluster(statement, self.cluster().or(pinned))?;
        let found = statement.sequence;
        let is_record = record_name(&statement.kind).is_some();
        let alike = || held.keys().filter(|kind| record_name(kind).is_some() == is_record).count();
        match held.get(&statement.kind) {
            None if is_record && alike() >= RECORDS_MAX => Err(Refusal::TooManyRecords),
            None if !is_record && alike() >= KINDS_MAX => Err(Refusal::TooManyKinds),
            // Accepted before the node joined a cluster with an owner.
            Some(before) if before.cluster != statement.cluster => Ok(Taken::New),
            // A former owner signed it before this node heard of the succession, and used up the numbers.
            Some(before) if before.sequence > UNSIGNED_SEQUENCE_MAX && self.verify(before).is_err() => {
                Ok(Taken::New)
            }
            Some(before) if found < before.sequence => Err(Refusal::Replay { found, held: before.sequence }),
            Some(before) if found == before.sequence && before.text() == statement.text() => Ok(Taken::Known),
            // The same successions with other signatures: a fork has been refused above.
            Some(_) if statement.kind == owner::KIND => Ok(Taken::New),
            Some(before) if found == before.sequence => Err(Refusal::Fork(found)),
            Some(before) => Parts::of(statement).follows(&Parts::of(before)).map(|()| Taken::New),
            None => Ok(Taken::New),
        }
    }

    /// The number for a new statement, given the earlier ones of its kind and the numbers that nodes claim to have.
    pub fn next_sequence<'a>(
        &self,
        earlier: impl IntoIterator<Item = &'a OwnerStatement>,
        claimed: impl IntoIterator<Item = u64>,
    ) -> u64 {
        let plausible = |sequence: &u64| *sequence <= UNSIGNED_SEQUENCE_MAX;
        let earlier = earlier.into_iter().filter(|one| plausible(&one.sequence) || self.verify(one).is_ok());
        let highest = earlier.map(|one| one.sequence).chain(claimed.into_iter().filter(plausible)).max();
        highest.unwrap_or(0).saturating_add(1)
    }
}

fn check_cluster(statement: &OwnerStatement, expected: Option<&str>) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != statement.cluster => {
            Err(Refusal::OtherCluster { found: statement.cluster.clone(), expected: expected.into() })
        }
        Some(_) | None => Ok(()),
    }
}

/// No field can imitate another line of the text, and a wallet can show every character.
fn check_form(statement: &OwnerStatement) -> Result<(), Refusal> {
    let word = |text: &str, longest: usize, allowed: fn(u8) -> bool| {
        (1..=longest).contains(&text.len()) && text.bytes().all(allowed)
    };
    let is_hash = |hash: &String| hash.len() == 64 && hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    let shown = |c: char| c.is_ascii_graphic() || c.is_alphanumeric() || matches!(c, ' ' | '\n');
    let secret_bytes = statement.secret.as_ref().map_or(0, |secret| secret.expose().len());
    let checks = [
        (word(&statement.cluster, 64, |byte| byte.is_ascii_graphic()), "the cluster id is not one word"),
        (
            word(&statement.kind, 32, |byte| byte.is_ascii_lowercase() || byte == b'-')
                || record_name(&statement.kind).is_some_and(|name| check_entry(name, &[]).is_ok()),
            "the kind is not 1 to 32 characters of a-z and -",
        ),
        ((1..=i64::MAX as u64).contains(&statement.sequence), "the sequence number is out of range"),
        (statement.body.len() <= STATEMENT_BODY_LIMIT_BYTES, "the body is over 128 KiB"),
        (statement.body.chars().all(shown), "the body has a character that a wallet may not show"),
        (statement.signatures.len() <= SIGNATURES_MAX, "it has more than 16 signatures"),
        (statement.secret_sha256.as_ref().is_none_or(is_hash), "the secret's hash is not 64 hex digits"),
        (secret_bytes <= SECRET_LIMIT_BYTES, "the secrets are over 1 MiB"),
    ];
    if let Some((_, problem)) = checks.into_iter().find(|(passed, _)| !passed) {
        return Err(Refusal::Malformed(problem));
    }
    if statement.secret_matches() { Ok(()) } else { Err(Refusal::Secret) }
}

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("cannot write the statement")]
    Write(#[source] toml::ser::Error),
    #[error("cannot write the statement")]
    Form(#[source] Refusal),
    #[error("cannot read the statement: it is of kind {found}, not {expected}")]
    Kind { found: String, expected: &'static str },
    #[error("cannot read the {kind} statement: {problem}")]
    Read { kind: &'static str, problem: String },
}

/// An unsigned statement.
pub fn draft<B: Body>(cluster: &str, sequence: u64, body: &B) -> Result<OwnerStatement, BodyError> {
    draft_of_kind(cluster, B::KIND, sequence, body)
}

pub(crate) fn draft_of_kind(
    cluster: &str,
    kind: &str,
    sequence: u64,
    body: &impl serde::Serialize,
) -> Result<OwnerStatement, BodyError> {
    let body = toml::to_string(body).map_err(BodyError::Write)?;
    let statement = OwnerStatement {
        cluster: cluster.into(),
        kind: kind.into(),
        sequence,
        // Some wallets trim what they are asked to sign.
        body: if body.trim().is_empty() { "# empty".into() } else { body.trim().into() },
        signatures: Vec::new(),
        secret_sha256: None,
        secret: None,
    };
    check_form(&statement).map_err(BodyError::Form)?;
    Ok(statement)
}

/// The statement that spreads the owner's successions. Its body is their JSON, which contains the signatures.
pub fn of_successions(owner: &Owner) -> Option<OwnerStatement> {
    Some(OwnerStatement {
        cluster: owner.cluster()?.into(),
        kind: owner::KIND.into(),
        sequence: owner.number(),
        body: owner.successions()?.into(),
        signatures: Vec::new(),
        secret_sha256: None,
        secret: None,
    })
}

/// Returns the statements in a dump of the registry, unverified and without their secrets, which its gateways have sealed.
pub fn in_dump(dump: &Dump) -> Vec<OwnerStatement> {
    let read = |row: &Vec<Option<Cell>>| match &row[..] {
        [Some(Cell::Text(name)), Some(Cell::Text(value))] if name.expose().starts_with("statement:") => {
            Some(OwnerStatement { secret: None, ..serde_json::from_str(value.expose()).ok()? })
        }
        _ => None,
    };
    dump.tables.get("settings").into_iter().flatten().filter_map(read).collect()
}

/// What the statement says. This does not verify it.
pub fn body<B: Body>(statement: &OwnerStatement) -> Result<B, BodyError> {
    // A record has the form of the settings.
    let kind = record_name(&statement.kind).map_or(statement.kind.as_str(), |_| Document::KIND);
    if kind != B::KIND {
        return Err(BodyError::Kind { found: statement.kind.clone(), expected: B::KIND });
    }
    toml::from_str(&statement.body)
        .map_err(|error| BodyError::Read { kind: B::KIND, problem: error.message().into() })
}

#[cfg(test)]
#[path = "statement_tests.rs"]
mod tests;
