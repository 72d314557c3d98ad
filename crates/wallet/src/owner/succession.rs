//! Successions: each names the next wallets and threshold, and is signed by the old threshold, the new one and every
//! wallet that it adds. It also lists what earlier owners signed that stays valid; the rest of their signatures lapse.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Owner, Quorum, join, signers};
use crate::statement::WireguardKey;
use crate::{Address, PublicKey, Signature, VerifyError, hex};

/// Most wallets of an owner: every key is sealed to each of them.
pub const WALLETS_MAX: usize = 7;
/// Longest chain, bytes: the body of one statement.
pub const SUCCESSIONS_LIMIT_BYTES: usize = 32 * 1024;

/// The beginning of a text's SHA-256. Using it for another text needs a second preimage.
type Digest = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OwnerError {
    #[error("the successions are damaged")]
    Format,
    #[error("the successions would exceed their limit of {SUCCESSIONS_LIMIT_BYTES} bytes")]
    TooLong,
    #[error("an owner has 1 to {WALLETS_MAX} wallets, not {0}")]
    Wallets(usize),
    #[error("wallet {0} is named twice")]
    NamedTwice(Address),
    #[error("a threshold of {threshold} is not possible with {wallets} wallets")]
    Threshold { threshold: usize, wallets: usize },
    #[error("succession {number} is not valid: {problem}")]
    Signature { number: usize, problem: VerifyError },
    #[error("succession {number} lacks the signature of {wallet}, or of another wallet in its place")]
    Unsigned { number: usize, wallet: Address },
    #[error("the successions are for another cluster")]
    OtherCluster,
    #[error("wallet {0} was never part of this owner")]
    Unrelated(Address),
    #[error("succession {found} is older than succession {held}, which was accepted before")]
    Replay { found: u64, held: u64 },
    #[error("a different succession {0} was accepted before")]
    Fork(u64),
    #[error("a holder is written ADDRESS:KEY, as `orama owner key` prints it")]
    Holder,
}

/// One of the owner's wallets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub wallet: Address,
    /// The wallet's own key, or its sealing key if it only signs.
    pub seal_to: PublicKey,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.wallet, self.seal_to)
    }
}

impl FromStr for Holder {
    type Err = OwnerError;

    fn from_str(text: &str) -> Result<Self, OwnerError> {
        let (wallet, key) = text.split_once(':').ok_or(OwnerError::Holder)?;
        match (wallet.trim().parse(), key.trim().parse()) {
            (Ok(wallet), Ok(seal_to)) => Ok(Self { wallet, seal_to }),
            _ => Err(OwnerError::Holder),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Form {
    founder: Address,
    cluster: String,
    links: Vec<Link>,
    /// The digests that the last link keeps, in base64. Those of earlier links are no longer needed.
    kept: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Link {
    threshold: usize,
    holders: Vec<Holder>,
    kept_sha256: String,
    signature: String,
}

impl Form {
    /// What the wallets sign for each link. Each text contains the hash of the one before.
    fn texts(&self) -> Vec<String> {
        let mut after = format!("founder {}", self.founder);
        let text = |(index, link): (usize, &Link)| {
            let wallet = |holder: &Holder| format!("wallet {} seal to {}\n", holder.wallet, holder.seal_to);
            let text = format!(
                "OramaOS succession 1\ncluster {}\nnumber {}\nafter {after}\nthreshold {}\n{}kept sha256 {}",
                self.cluster,
                index + 1,
                link.threshold,
                link.holders.iter().map(wallet).collect::<String>(),
                link.kept_sha256
            );
            after = format!("sha256 {}", hex::encode(&Sha256::digest(&text)));
            text
        };
        self.links.iter().enumerate().map(text).collect()
    }

    fn to_text(&self) -> String {
        serde_json::to_string(self).expect("plain data is JSON")
    }
}

impl Link {
    fn quorum(&self) -> Result<Quorum, OwnerError> {
        let wallets: Vec<Address> = self.holders.iter().map(|holder| holder.wallet).collect();
        if !(1..=WALLETS_MAX).contains(&wallets.len()) {
            return Err(OwnerError::Wallets(wallets.len()));
        }
        if let Some(index) = (1..wallets.len()).find(|&index| wallets[..index].contains(&wallets[index])) {
            return Err(OwnerError::NamedTwice(wallets[index]));
        }
        if !(1..=wallets.len()).contains(&self.threshold) {
            return Err(OwnerError::Threshold { threshold: self.threshold, wallets: wallets.len() });
        }
        Ok(Quorum { threshold: self.threshold, wallets })
    }

    /// The wallets of which one must sign next. Empty once `signers` are enough.
    fn missing(&self, (old, before): (&Quorum, &[Holder]), signers: &[Address]) -> Vec<Address> {
        let absent = |wallet: &Address| !signers.contains(wallet);
        // A wallet that nobody holds, or a mistyped one, must not become part of the owner.
        let added = self.holders.iter().filter(|holder| !before.contains(holder));
        let added: Vec<Address> = added.map(|holder| holder.wallet).filter(absent).collect();
        let new: Vec<Address> = self.holders.iter().map(|holder| holder.wallet).collect();
        let lacking = |threshold: usize, wallets: &[Address]| {
            let absent: Vec<Address> = wallets.iter().copied().filter(absent).collect();
            (wallets.len() - absent.len() < threshold).then_some(absent)
        };
        let lacking = lacking(old.threshold, &old.wallets).into_iter().chain(lacking(self.threshold, &new));
        let mut missing = added;
        for wallet in lacking.flatten() {
            if !missing.contains(&wallet) {
                missing.push(wallet);
            }
        }
        missing
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Chain {
    text: String,
    form: Form,
    kept: Vec<Digest>,
}

impl Chain {
    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn cluster(&self) -> &str {
        &self.form.cluster
    }

    pub fn holders(&self) -> &[Holder] {
        self.form.links.last().map_or(&[], |link| &link.holders)
    }

    pub fn keeps(&self, text: &str) -> bool {
        self.kept.contains(&digest(text))
    }

    pub fn continues(&self, older: &Self) -> bool {
        self.form.texts().starts_with(&older.form.texts())
    }
}

fn digest(text: &str) -> Digest {
    *Sha256::digest(text).first_chunk().expect("a SHA-256 has 32 bytes")
}

pub(super) fn verify(text: &str) -> Result<Owner, OwnerError> {
    if text.len() > SUCCESSIONS_LIMIT_BYTES {
        return Err(OwnerError::TooLong);
    }
    let form: Form = serde_json::from_str(text).map_err(|_| OwnerError::Format)?;
    let kept = URL_SAFE_NO_PAD.decode(&form.kept).map_err(|_| OwnerError::Format)?;
    // No field can imitate another line of the signed text.
    let is_hash = |link: &Link| {
        link.kept_sha256.len() == 64 && link.kept_sha256.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    if form.to_text() != text
        || form.cluster.parse::<WireguardKey>().is_err()
        || !form.links.iter().all(is_hash)
        || form.links.last().is_none_or(|last| last.kept_sha256 != hex::encode(&Sha256::digest(&kept)))
    {
        return Err(OwnerError::Format);
    }
    let (mut owner, mut before) = (Owner::from(form.founder), &[][..]);
    for (number, (link, text)) in (1..).zip(form.links.iter().zip(form.texts())) {
        let (old, new) = (owner.current(), link.quorum()?);
        let invalid = |problem| OwnerError::Signature { number, problem };
        let signers = signers(&text, &link.signature).map_err(invalid)?;
        let is_stranger = |signer: &&Address| !old.wallets.contains(signer) && !new.wallets.contains(signer);
        if let Some(stranger) = signers.iter().find(is_stranger) {
            return Err(invalid(VerifyError::Stranger(*stranger)));
        }
        if let Some(&wallet) = link.missing((old, before), &signers).first() {
            return Err(OwnerError::Unsigned { number, wallet });
        }
        owner.quorums.push(new);
        before = &link.holders[..];
    }
    let kept = kept.as_chunks().0.to_vec();
    owner.chain = Some(Arc::new(Chain { text: text.to_owned(), form, kept }));
    Ok(owner)
}

/// The next succession, before it is signed.
pub struct Succession {
    owner: Owner,
    earlier: Form,
    link: Link,
}

impl Succession {
    /// `kept` are the texts, signed by `owner` or kept by it, that stay valid.
    pub fn new<'a>(
        (owner, cluster): (&Owner, &str),
        (threshold, holders): (usize, Vec<Holder>),
        kept: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, OwnerError> {
        let mut kept: Vec<Digest> = kept.into_iter().map(digest).collect();
        kept.sort_unstable();
        kept.dedup();
        let kept = kept.as_flattened();
        let kept_sha256 = hex::encode(&Sha256::digest(kept));
        let link = Link { threshold, holders, kept_sha256, signature: String::new() };
        link.quorum()?;
        let earlier = Form {
            founder: owner.founder,
            cluster: cluster.to_owned(),
            links: owner.chain.as_ref().map(|chain| chain.form.links.clone()).unwrap_or_default(),
            kept: URL_SAFE_NO_PAD.encode(kept),
        };
        let next = Self { owner: owner.clone(), earlier, link };
        // Before anyone is asked to sign.
        let longest = "0".repeat(132 * (owner.wallets().len() + next.link.holders.len()));
        if next.form(longest).to_text().len() > SUCCESSIONS_LIMIT_BYTES {
            return Err(OwnerError::TooLong);
        }
        Ok(next)
    }

    /// What each wallet signs.
    pub fn text(&self) -> String {
        self.form(String::new()).texts().pop().unwrap_or_default()
    }

    /// The wallets whose signature would help. Empty once `signers` are enough.
    pub fn missing(&self, signers: &[Address]) -> Vec<Address> {
        self.link.missing((self.owner.current(), self.owner.holders()), signers)
    }

    /// The new owner.
    pub fn signed(&self, signatures: &[Signature]) -> Result<Owner, OwnerError> {
        verify(&self.form(join(signatures)).to_text())
    }

    fn form(&self, signature: String) -> Form {
        let mut form = self.earlier.clone();
        form.links.push(Link { signature, ..self.link.clone() });
        form
    }
}
