//! What the owner's wallet signs for us: each statement has one text, which a wallet shows before it signs, which
//! names its purpose and every value it binds, and which parses back into the same values. Byte for byte in
//! docs/reference/formats.md. Does not sign, and does not judge: who signed, when, and for which node, the caller compares.

mod values;

use std::fmt;
use std::str::FromStr;

pub use values::{GatewayUrl, NodeId, OneTimeKey, UtcSeconds, ValueError, VolumeId, WireguardKey};
use values::{hex_bytes, hex_text};

use crate::Address;
use crate::owner::Owner;

/// Longest statement, bytes; the longest possible one has 405.
const TEXT_LIMIT_BYTES: usize = 512;

/// Why a text is not the statement that was expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    #[error("a statement has at most {TEXT_LIMIT_BYTES} bytes, not {0}")]
    Length(usize),
    #[error("this statement has {expected} lines, not {found}")]
    Lines { expected: usize, found: usize },
    #[error("line {line} of the statement should begin with {expected:?}")]
    Label { line: usize, expected: &'static str },
    #[error("line {line} of the statement is wrong")]
    Value {
        line: usize,
        #[source]
        source: ValueError,
    },
}

/// "This node is the genesis node, and it shall be configured so": signed once, when a cluster begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    pub node: NodeId,
    /// The node's own; its private half never left the node.
    pub wireguard: WireguardKey,
    /// What the node showed for this enrollment only.
    pub one_time_key: OneTimeKey,
    /// SHA-256 of the exact bytes of the configuration.
    pub configuration: [u8; 32],
    pub valid_until: UtcSeconds,
}

const GENESIS_TITLE: &str = "OramaOS genesis 1";
const GENESIS_LABELS: [&str; 5] =
    ["node ", "wireguard ", "one-time key ", "configuration sha256 ", "valid until "];

impl fmt::Display for Genesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let configuration = hex_text(&self.configuration);
        let [node, wireguard, one_time_key, sha256, valid_until] = GENESIS_LABELS;
        writeln!(f, "{GENESIS_TITLE}")?;
        writeln!(f, "{node}{}", self.node)?;
        writeln!(f, "{wireguard}{}", self.wireguard)?;
        writeln!(f, "{one_time_key}{}", self.one_time_key)?;
        writeln!(f, "{sha256}{configuration}")?;
        write!(f, "{valid_until}{}", self.valid_until)
    }
}

impl FromStr for Genesis {
    type Err = StatementError;

    fn from_str(text: &str) -> Result<Self, StatementError> {
        let (title, [node, wireguard, one_time_key, configuration, valid_until]) =
            fields(text, GENESIS_LABELS)?;
        if title != GENESIS_TITLE {
            return Err(StatementError::Label { line: 1, expected: GENESIS_TITLE });
        }
        Ok(Self {
            node: node.parse()?,
            wireguard: wireguard.parse()?,
            one_time_key: one_time_key.parse()?,
            configuration: configuration.bytes()?,
            valid_until: valid_until.parse()?,
        })
    }
}

/// "This node, which a gateway enrolls, shall seal its volume key to me, and this WireGuard key is mine": signed once,
/// at enrollment. The node's own id is not in it: the gateway chooses that later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The node's own; its private half never left the node.
    pub wireguard: WireguardKey,
    /// Of the operator's machine: the node makes it a peer, and answers sealed to it.
    pub operator: WireguardKey,
    pub valid_until: UtcSeconds,
}

const RECOVERY_TITLE: &str = "OramaOS recovery 1";
const RECOVERY_LABELS: [&str; 3] = ["wireguard ", "operator ", "valid until "];

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [wireguard, operator, valid_until] = RECOVERY_LABELS;
        writeln!(f, "{RECOVERY_TITLE}")?;
        writeln!(f, "{wireguard}{}", self.wireguard)?;
        writeln!(f, "{operator}{}", self.operator)?;
        write!(f, "{valid_until}{}", self.valid_until)
    }
}

impl FromStr for Recovery {
    type Err = StatementError;

    fn from_str(text: &str) -> Result<Self, StatementError> {
        let (title, [wireguard, operator, valid_until]) = fields(text, RECOVERY_LABELS)?;
        if title != RECOVERY_TITLE {
            return Err(StatementError::Label { line: 1, expected: RECOVERY_TITLE });
        }
        Ok(Self {
            wireguard: wireguard.parse()?,
            operator: operator.parse()?,
            valid_until: valid_until.parse()?,
        })
    }
}

/// "This node shall be enrolled by this gateway": for a node whose image names another one, or one that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gateway {
    /// The node's own; its private half never left the node.
    pub wireguard: WireguardKey,
    pub url: GatewayUrl,
    /// SHA-256 of the gateway's certificate (DER).
    pub certificate: [u8; 32],
    pub valid_until: UtcSeconds,
}

const GATEWAY_TITLE: &str = "OramaOS gateway 1";
const GATEWAY_LABELS: [&str; 4] = ["wireguard ", "url ", "certificate sha256 ", "valid until "];

impl fmt::Display for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [wireguard, url, certificate, valid_until] = GATEWAY_LABELS;
        writeln!(f, "{GATEWAY_TITLE}")?;
        writeln!(f, "{wireguard}{}", self.wireguard)?;
        writeln!(f, "{url}{}", self.url)?;
        writeln!(f, "{certificate}{}", hex_text(&self.certificate))?;
        write!(f, "{valid_until}{}", self.valid_until)
    }
}

impl FromStr for Gateway {
    type Err = StatementError;

    fn from_str(text: &str) -> Result<Self, StatementError> {
        let (title, [wireguard, url, certificate, valid_until]) = fields(text, GATEWAY_LABELS)?;
        if title != GATEWAY_TITLE {
            return Err(StatementError::Label { line: 1, expected: GATEWAY_TITLE });
        }
        Ok(Self {
            wireguard: wireguard.parse()?,
            url: url.parse()?,
            certificate: certificate.bytes()?,
            valid_until: valid_until.parse()?,
        })
    }
}

/// "This machine is this node of this cluster": nobody else lets machines in. Good for as long as the node belongs to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    pub node: NodeId,
    pub wireguard: WireguardKey,
    /// The WireGuard key of the cluster's first node.
    pub cluster: WireguardKey,
}

const ADMISSION_TITLE: &str = "OramaOS admission 1";
const ADMISSION_LABELS: [&str; 3] = ["node ", "wireguard ", "cluster "];

impl Admission {
    /// Whether it is the owner's word. It is never sent: everybody makes the text from what he knows.
    pub fn is_signed(&self, signature: &str, owner: impl Into<Owner>) -> bool {
        is_word_of(owner, signature, self)
    }

    fn write(&self, title: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [node, wireguard, cluster] = ADMISSION_LABELS;
        writeln!(f, "{title}")?;
        writeln!(f, "{node}{}", self.node)?;
        writeln!(f, "{wireguard}{}", self.wireguard)?;
        write!(f, "{cluster}{}", self.cluster)
    }
}

impl fmt::Display for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(ADMISSION_TITLE, f)
    }
}

/// "This machine is this node of this cluster no more": it may erase itself, and the others drop it for good. Ends the admission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dismissal(pub Admission);

const DISMISSAL_TITLE: &str = "OramaOS dismissal 1";

impl Dismissal {
    /// As [`Admission::is_signed`].
    pub fn is_signed(&self, signature: &str, owner: impl Into<Owner>) -> bool {
        is_word_of(owner, signature, self)
    }
}

impl fmt::Display for Dismissal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.write(DISMISSAL_TITLE, f)
    }
}

impl FromStr for Dismissal {
    type Err = StatementError;

    fn from_str(text: &str) -> Result<Self, StatementError> {
        let (title, [node, wireguard, cluster]) = fields(text, ADMISSION_LABELS)?;
        if title != DISMISSAL_TITLE {
            return Err(StatementError::Label { line: 1, expected: DISMISSAL_TITLE });
        }
        Ok(Self(Admission { node: node.parse()?, wireguard: wireguard.parse()?, cluster: cluster.parse()? }))
    }
}

/// "Who has this certificate is a gateway of my cluster": for a machine that knows only the wallet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Certificate(pub [u8; 32]);

impl Certificate {
    /// As [`Admission::is_signed`].
    pub fn is_signed(&self, signature: &str, owner: impl Into<Owner>) -> bool {
        is_word_of(owner, signature, self)
    }
}

impl fmt::Display for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OramaOS certificate 1\nsha256 {}", hex_text(&self.0))
    }
}

/// "This wallet may do this much at the gateways with this certificate".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appointment {
    pub wallet: Address,
    /// `read`, `operate` or `own`.
    pub role: &'static str,
    pub certificate: [u8; 32],
}

impl Appointment {
    /// As [`Admission::is_signed`].
    pub fn is_signed(&self, signature: &str, owner: impl Into<Owner>) -> bool {
        is_word_of(owner, signature, self)
    }
}

impl fmt::Display for Appointment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "OramaOS operator 1\nwallet {}\nrole {}", self.wallet, self.role)?;
        write!(f, "certificate sha256 {}", hex_text(&self.certificate))
    }
}

/// "This node shall do this, before it boots again": what a gateway cannot order by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order<'a> {
    pub node: &'a str,
    pub boot: &'a str,
    pub deed: Deed<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed<'a> {
    PowerOff,
    /// This release, even if there is a newer one, or it failed here before.
    Install(&'a str),
    /// Accept changes, and give out the cluster secret, through the tunnel of a node file.
    Manage,
}

impl Order<'_> {
    /// As [`Admission::is_signed`].
    pub fn is_signed(&self, signature: &str, owner: impl Into<Owner>) -> bool {
        is_word_of(owner, signature, self)
    }
}

impl fmt::Display for Order<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OramaOS order 1\n{}\nnode {}\nboot {}", self.deed, self.node, self.boot)
    }
}

impl fmt::Display for Deed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerOff => f.write_str("power off"),
            Self::Install(version) => write!(f, "install {version}"),
            Self::Manage => f.write_str(
                "accept changes from, and give the cluster secret to, the holder of its node file",
            ),
        }
    }
}

fn is_word_of(owner: impl Into<Owner>, signature: &str, statement: &impl fmt::Display) -> bool {
    owner.into().verify(&statement.to_string(), signature).is_ok()
}

/// Which sealed key the wallet is about to give out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnlockKind {
    /// The one in the header of a genesis node.
    Genesis,
    /// The one that the operator kept when the node enrolled.
    Recovery,
}

impl UnlockKind {
    fn title(self) -> &'static str {
        match self {
            Self::Genesis => "OramaOS unlock genesis 1",
            Self::Recovery => "OramaOS unlock recovery 1",
        }
    }
}

/// "Open this volume now": signed for each unlock, over a challenge that the node made for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlock {
    pub kind: UnlockKind,
    pub node: NodeId,
    pub volume: VolumeId,
    /// Random bytes of the node, used once.
    pub challenge: [u8; 32],
}

const UNLOCK_LABELS: [&str; 3] = ["node ", "volume ", "challenge "];

impl fmt::Display for Unlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [node, volume, challenge] = UNLOCK_LABELS;
        writeln!(f, "{}", self.kind.title())?;
        writeln!(f, "{node}{}", self.node)?;
        writeln!(f, "{volume}{}", self.volume)?;
        write!(f, "{challenge}{}", hex_text(&self.challenge))
    }
}

impl FromStr for Unlock {
    type Err = StatementError;

    fn from_str(text: &str) -> Result<Self, StatementError> {
        let (title, [node, volume, challenge]) = fields(text, UNLOCK_LABELS)?;
        let kind = [UnlockKind::Genesis, UnlockKind::Recovery].into_iter().find(|kind| kind.title() == title);
        Ok(Self {
            kind: kind.ok_or(StatementError::Label { line: 1, expected: "OramaOS unlock" })?,
            node: node.parse()?,
            volume: volume.parse()?,
            challenge: challenge.bytes()?,
        })
    }
}

/// What stands behind a label.
#[derive(Clone, Copy)]
struct Field<'a> {
    line: usize,
    text: &'a str,
}

impl Field<'_> {
    fn parse<T: FromStr<Err = ValueError>>(self) -> Result<T, StatementError> {
        self.text.parse().map_err(|source| StatementError::Value { line: self.line, source })
    }

    fn bytes(self) -> Result<[u8; 32], StatementError> {
        hex_bytes(self.text)
            .and_then(|bytes| bytes.try_into().ok())
            .ok_or(StatementError::Value { line: self.line, source: ValueError::Bytes32 })
    }
}

/// The first line, and what follows the label in each of the others. Nothing may be left over: not even a newline
/// at the end.
fn fields<'a, const N: usize>(
    text: &'a str,
    labels: [&'static str; N],
) -> Result<(&'a str, [Field<'a>; N]), StatementError> {
    if text.len() > TEXT_LIMIT_BYTES {
        return Err(StatementError::Length(text.len()));
    }
    let found = text.split('\n').count();
    if found != N + 1 {
        return Err(StatementError::Lines { expected: N + 1, found });
    }
    let mut lines = text.split('\n');
    let title = lines.next().unwrap_or_default();
    let mut fields = [Field { line: 0, text: "" }; N];
    for (index, ((field, line), expected)) in fields.iter_mut().zip(lines).zip(labels).enumerate() {
        let text = line.strip_prefix(expected);
        let line = index + 2;
        *field = Field { line, text: text.ok_or(StatementError::Label { line, expected })? };
    }
    Ok((title, fields))
}
