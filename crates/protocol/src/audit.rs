//! The audit log: a hash chain of requests and their outcomes. Every node keeps the head of the chain and only ever
//! extends it, so a rewritten log is detected. docs/reference/formats.md has the exact bytes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::enroll::Admission;

pub const AUDIT_PATH: &str = "/v1/audit";
pub const WITNESSES_PATH: &str = "/v1/audit/witnesses";
/// `POST` at an agent: [`Advance`] in, [`Testimony`] out.
pub const WITNESS_PATH: &str = "/v1/agent/audit";
/// Most entries in an answer, and digests in an [`Advance`].
pub const PAGE_MAX: usize = 250;
/// Entries that the log keeps, beside the one before them, whose hash anchors the chain.
pub const ENTRIES_KEPT: u64 = 20_000;
/// What a [`Witnessed`] is sealed under.
pub const SEAL_INFO: &[u8] = b"orama audit witness 1";

/// A request, recorded before it is executed, or its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Entry {
    /// From 1, without gaps.
    pub number: u64,
    /// RFC 3339, UTC.
    pub at: String,
    pub who: String,
    pub from: String,
    /// The request's path and fields, or the response's status and error.
    pub what: String,
    /// The number of the request whose outcome this is; 0 in a request.
    pub answers: u64,
    /// Hash of the log up to and including this entry.
    pub hash: String,
}

impl Entry {
    /// Of all but `hash`.
    pub fn digest(&self) -> String {
        let Self { number, at, who, from, what, answers, hash: _ } = self;
        let fields = [&number.to_string(), at, who, from, what, &answers.to_string()];
        base16ct::lower::encode_string(&Sha256::digest(
            fields.map(|field| format!("{}:{field},", field.len())).concat(),
        ))
    }

    pub fn head(&self) -> Head {
        Head { number: self.number, hash: self.hash.clone() }
    }
}

/// The end of a log; 0 and an empty hash before its first entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Head {
    pub number: u64,
    pub hash: String,
}

impl Head {
    #[must_use]
    pub fn next(&self, digest: &str) -> Self {
        let hash = base16ct::lower::encode_string(&Sha256::digest(format!("{}\n{digest}", self.hash)));
        Self { number: self.number.saturating_add(1), hash }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    pub entries: Vec<Entry>,
}

/// Empty, it only asks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Advance {
    /// The head that the node is thought to have. With another one it changes nothing.
    pub after: Head,
    /// Of the entries behind it.
    pub digests: Vec<String>,
    /// In place of the node's head, which is not in the gateway's log, or which it has not got yet.
    pub anew: Option<Head>,
    /// A fresh X25519 key of whoever verifies, base64.
    pub challenge: Option<String>,
}

/// What a node keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witnessed {
    pub head: Head,
    /// How often it was given a log that does not continue the one before.
    pub rewrites: u64,
}

impl Witnessed {
    /// None: what should be hashes are none, or too many.
    pub fn advanced(&self, Advance { after, digests, anew, .. }: &Advance) -> Option<Self> {
        let is_hash = |text: &String| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_head = |head: &Head| head.number > 0 && is_hash(&head.hash);
        if digests.len() > PAGE_MAX || !digests.iter().all(is_hash) || !anew.iter().all(is_head) {
            return None;
        }
        if *after != self.head {
            return Some(self.clone());
        }
        let head =
            digests.iter().fold(anew.as_ref().unwrap_or(after).clone(), |head, digest| head.next(digest));
        // A log that has moved on by all that it keeps has no entry left that this node has seen.
        let overlaps =
            |anew: &Head| after.number > 0 && anew.number.saturating_sub(after.number) < ENTRIES_KEPT;
        Some(Self { head, rewrites: self.rewrites + u64::from(anew.as_ref().is_some_and(overlaps)) })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Testimony {
    pub head: Head,
    /// [`Witnessed`], sealed between the node's WireGuard key and the challenge: no gateway can make or replay it.
    pub sealed: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Witnesses {
    pub nodes: Vec<Witness>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Witness {
    pub node_id: String,
    /// The node's WireGuard key.
    pub public_key: String,
    /// The owner's signature that binds this key to this node.
    pub admission: Option<Admission>,
    /// Null if the node is unreachable.
    pub sealed: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_is_extended_or_counted_as_rewritten() {
        let (digest, none) = ("a".repeat(64), Head::default());
        let (one, other) = (none.next(&digest), none.next("b"));
        let advance = |after: &Head, anew: Option<&Head>| Advance {
            after: after.clone(),
            digests: vec![digest.clone()],
            anew: anew.cloned(),
            challenge: None,
        };
        let kept = Witnessed::default().advanced(&advance(&none, Some(&one))).unwrap();
        assert_eq!(kept, Witnessed { head: one.next(&digest), rewrites: 0 });
        assert_eq!(kept.advanced(&advance(&one, None)).unwrap(), kept, "sent twice");
        assert_eq!(kept.advanced(&advance(&none, Some(&other))).unwrap(), kept, "it is no new node");
        assert_eq!(kept.advanced(&advance(&kept.head, Some(&other))).unwrap().rewrites, 1);
        assert_eq!(kept.advanced(&advance(&kept.head, Some(&none))), None);
        for (ahead, rewrites) in [(ENTRIES_KEPT - 1, 1), (ENTRIES_KEPT, 0)] {
            let later = Head { number: kept.head.number + ahead, ..other.clone() };
            assert_eq!(kept.advanced(&advance(&kept.head, Some(&later))).unwrap().rewrites, rewrites);
        }
    }
}
