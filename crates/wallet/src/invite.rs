//! Signed invites: the owner delegates the admission of one node to a one-time key, and a gateway countersigns its use.
//! An [`InviteSignature`] goes wherever the owner's signature would. It carries its whole chain, so a verifier needs
//! only the owner's address. Expiry and dismissals are the caller's to check. Formats: docs/reference/formats.md.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::owner::{self, Owner};
use crate::statement::{Admission, NodeId, UtcSeconds, WireguardKey};
use crate::{Address, PublicKey, SecretKey, Signature, VerifyError, hex};

/// Longest text of an [`InviteSignature`], bytes; a real one has about 650, and 87 more for each further wallet.
const TEXT_LIMIT_BYTES: usize = 1600;
/// Stands before the signatures of the owner's further wallets.
const COSIGNED: char = '~';
/// The first byte of a [`SignedInvite`]. Releases without roles know only the first, and so reject a worker.
const CONTROL_PLANE: u8 = 1;
const WORKER: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not a signed invite, or it is damaged")]
pub struct InviteError;

/// "The holder of this key may make one machine this node of this cluster".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invite {
    pub node: NodeId,
    /// The WireGuard key of the cluster's first node.
    pub cluster: WireguardKey,
    /// The one-time key.
    pub key: Address,
    /// The key with which the cluster's gateways confirm that the invite was open when it was used.
    pub countersigner: Address,
    /// SHA-256 of the gateways' certificate.
    pub certificate: [u8; 32],
    /// The WireGuard key of the node's recovery file.
    pub operator: WireguardKey,
    /// The owner's wallet or sealing key, to which the node seals its volume key.
    pub seal_to: PublicKey,
    pub valid_until: UtcSeconds,
    /// The node does not get the cluster secret.
    pub worker: bool,
}

/// Whether an admission rests on a worker's invite. It verifies nothing, and costs no key recovery.
pub fn is_for_worker(admission: &str) -> bool {
    let head = admission.get(..4).and_then(|head| URL_SAFE_NO_PAD.decode(head).ok());
    head.is_some_and(|head| head.first() == Some(&WORKER))
}

impl fmt::Display for Invite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, cluster, key, countersigner, certificate, operator, seal_to, valid_until, .. } =
            self;
        let certificate = hex::encode(certificate);
        write!(
            f,
            "OramaOS invite 1\nnode {node}\ncluster {cluster}\nkey {key}\ncountersigner {countersigner}\n\
             certificate sha256 {certificate}\noperator {operator}\nseal to {seal_to}\nvalid until {valid_until}"
        )?;
        if self.worker { f.write_str("\nrole worker") } else { Ok(()) }
    }
}

/// An invite and whoever signed it. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedInvite {
    invite: Invite,
    signature: Signature,
    /// Of the owner's other wallets.
    cosignatures: Vec<Signature>,
    /// In the order of the signatures.
    signers: Vec<Address>,
}

impl SignedInvite {
    pub fn new(invite: Invite, signature: Signature) -> Result<Self, InviteError> {
        Self::cosigned(invite, &[signature])
    }

    /// Signed by one or more wallets.
    pub fn cosigned(invite: Invite, signatures: &[Signature]) -> Result<Self, InviteError> {
        let (signature, others) = signatures.split_first().ok_or(InviteError)?;
        let signers = owner::recover(&invite.to_string(), signatures).map_err(|_| InviteError)?;
        Ok(Self { invite, signature: *signature, cosignatures: others.to_vec(), signers })
    }

    /// The owner's signature over the invite's text.
    pub fn signature(&self) -> String {
        owner::join(&[&[self.signature][..], &self.cosignatures].concat())
    }

    /// Checks that this owner signed it.
    pub fn verify(&self, owner: impl Into<Owner>) -> Result<(), VerifyError> {
        owner.into().check(&self.invite.to_string(), &self.signers)
    }

    pub fn invite(&self) -> &Invite {
        &self.invite
    }

    /// The wallet that signed first. It means nothing until it is compared with the expected owner.
    pub fn owner(&self) -> Address {
        self.signers[0]
    }

    /// Signs with the invite's one-time key.
    pub fn sign(&self, key: &SecretKey, text: &str) -> InviteSignature {
        InviteSignature { signed: self.clone(), signature: key.sign(text), countersignature: None }
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (role, rest) = bytes.split_first().filter(|(role, _)| [CONTROL_PLANE, WORKER].contains(role))?;
        let (cluster, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_first_chunk()?;
        let (countersigner, rest) = rest.split_first_chunk()?;
        let (certificate, rest) = rest.split_first_chunk()?;
        let (operator, rest) = rest.split_first_chunk()?;
        let (seal_to, rest) = rest.split_first_chunk::<65>()?;
        let (valid_until, rest) = rest.split_first_chunk()?;
        let (signature, node) = rest.split_first_chunk::<65>()?;
        let invite = Invite {
            node: str::from_utf8(node).ok()?.parse().ok()?,
            cluster: WireguardKey::from_bytes(*cluster),
            key: Address::from_bytes(*key),
            countersigner: Address::from_bytes(*countersigner),
            certificate: *certificate,
            operator: WireguardKey::from_bytes(*operator),
            seal_to: PublicKey::from_bytes(seal_to).ok()?,
            valid_until: UtcSeconds::from_unix_seconds(u64::from_be_bytes(*valid_until))?,
            worker: *role == WORKER,
        };
        Self::new(invite, Signature::from_bytes(signature).ok()?).ok()
    }
}

/// Compact, as every peer list repeats it for each invited node.
impl fmt::Display for SignedInvite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let invite = &self.invite;
        let parts: [&[u8]; 10] = [
            &[if invite.worker { WORKER } else { CONTROL_PLANE }],
            invite.cluster.as_bytes(),
            invite.key.as_bytes(),
            invite.countersigner.as_bytes(),
            &invite.certificate,
            invite.operator.as_bytes(),
            &invite.seal_to.to_bytes(),
            &invite.valid_until.unix_seconds().to_be_bytes(),
            &self.signature.to_bytes(),
            invite.node.as_str().as_bytes(),
        ];
        f.write_str(&URL_SAFE_NO_PAD.encode(parts.concat()))?;
        let cosigned =
            |signature: &Signature| write!(f, "{COSIGNED}{}", URL_SAFE_NO_PAD.encode(signature.to_bytes()));
        self.cosignatures.iter().try_for_each(cosigned)
    }
}

impl FromStr for SignedInvite {
    type Err = InviteError;

    fn from_str(text: &str) -> Result<Self, InviteError> {
        if text.len() > TEXT_LIMIT_BYTES {
            return Err(InviteError);
        }
        let mut parts = text.split(COSIGNED).map(|part| URL_SAFE_NO_PAD.decode(part).ok());
        let first = parts.next().flatten().and_then(|bytes| Self::from_bytes(&bytes)).ok_or(InviteError)?;
        let mut signatures = vec![first.signature];
        for part in parts {
            signatures.push(part.and_then(|bytes| Signature::from_bytes(&bytes).ok()).ok_or(InviteError)?);
        }
        if signatures.len() == 1 { Ok(first) } else { Self::cosigned(first.invite, &signatures) }
    }
}

/// A signature of an invite's key, with the invite and, over an admission, the gateway's countersignature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InviteSignature {
    signed: SignedInvite,
    signature: Signature,
    countersignature: Option<Signature>,
}

impl InviteSignature {
    pub fn signed_invite(&self) -> &SignedInvite {
        &self.signed
    }

    pub fn invite(&self) -> &Invite {
        &self.signed.invite
    }

    /// Checks that the owner signed the invite, and its key the text. What an invite may sign, the caller decides.
    pub fn verify(&self, text: &str, owner: impl Into<Owner>) -> Result<(), VerifyError> {
        self.signed.verify(owner)?;
        self.signature.verify(text, &self.invite().key)
    }

    /// Adds the gateway's signature. Whether the result is valid, [`Self::admits`] says.
    #[must_use]
    pub fn countersign(self, key: &SecretKey, admission: &Admission) -> Self {
        Self { countersignature: Some(key.sign(&self.use_text(admission))), ..self }
    }

    /// Whether the owner invited this node to this cluster, and both the invite's key and a gateway chose this machine.
    pub fn admits(&self, admission: &Admission, owner: impl Into<Owner>) -> bool {
        self.signed.verify(owner).is_ok() && self.chose(admission)
    }

    /// The same without asking who signed the invite.
    pub fn chose(&self, admission: &Admission) -> bool {
        let invite = self.invite();
        let is_countersigned =
            |signature: Signature| signature.verify(&self.use_text(admission), &invite.countersigner).is_ok();
        invite.node == admission.node
            && invite.cluster == admission.cluster
            && self.signature.verify(&admission.to_string(), &invite.key).is_ok()
            && self.countersignature.is_some_and(is_countersigned)
    }

    fn use_text(&self, Admission { node, wireguard, cluster }: &Admission) -> String {
        let key = self.invite().key;
        format!("OramaOS invite use 1\nkey {key}\nnode {node}\nwireguard {wireguard}\ncluster {cluster}")
    }
}

impl fmt::Display for InviteSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.signed, self.signature)?;
        self.countersignature.iter().try_for_each(|signature| write!(f, ".{signature}"))
    }
}

impl FromStr for InviteSignature {
    type Err = InviteError;

    fn from_str(text: &str) -> Result<Self, InviteError> {
        let parts = text.split_once('.').filter(|_| text.len() <= TEXT_LIMIT_BYTES);
        let (signed, rest) = parts.ok_or(InviteError)?;
        let (signature, countersignature) = rest.split_once('.').map_or((rest, None), |(a, b)| (a, Some(b)));
        let parse = |text: &str| text.parse::<Signature>().map_err(|_| InviteError);
        Ok(Self {
            signature: parse(signature)?,
            countersignature: countersignature.map(parse).transpose()?,
            signed: signed.parse()?,
        })
    }
}

impl Admission {
    /// Whether the owner admitted this machine, directly or through an invite. It does not know of dismissals.
    pub fn is_authorized(&self, signature: &str, owner: impl Into<Owner>) -> bool {
        match signature.parse::<InviteSignature>() {
            Ok(chain) => chain.admits(self, owner),
            Err(InviteError) => self.is_signed(signature, owner),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: u8 = 1;
    const HOLDER: u8 = 2;
    const GATEWAY: u8 = 3;

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(&[byte; 32]).unwrap()
    }

    fn address(byte: u8) -> Address {
        key(byte).public_key().address()
    }

    fn machine() -> Admission {
        let [wireguard, cluster] = [4, 5].map(|byte| WireguardKey::from_bytes([byte; 32]));
        Admission { node: "node-10.0.0.4".parse().unwrap(), wireguard, cluster }
    }

    fn invite(by: u8) -> SignedInvite {
        let invite = Invite {
            node: machine().node,
            cluster: machine().cluster,
            key: address(HOLDER),
            countersigner: address(GATEWAY),
            certificate: [6; 32],
            operator: WireguardKey::from_bytes([7; 32]),
            seal_to: key(OWNER).public_key(),
            valid_until: UtcSeconds::from_unix_seconds(1_800_000_000).unwrap(),
            worker: false,
        };
        SignedInvite::new(invite.clone(), key(by).sign(&invite.to_string())).unwrap()
    }

    fn chain(machine: &Admission, [owner, holder, gateway]: [u8; 3]) -> InviteSignature {
        invite(owner).sign(&key(holder), &machine.to_string()).countersign(&key(gateway), machine)
    }

    fn admits(machine: &Admission, chain: &InviteSignature) -> bool {
        machine.is_authorized(&chain.to_string(), address(OWNER))
    }

    #[test]
    fn an_admission_needs_owner_holder_and_gateway() {
        let good = chain(&machine(), [OWNER, HOLDER, GATEWAY]);
        assert!(admits(&machine(), &good));
        assert!(!machine().is_signed(&good.to_string(), address(OWNER)));
        assert!(!admits(&machine(), &InviteSignature { countersignature: None, ..good }));
        for signers in [[OWNER, GATEWAY, GATEWAY], [GATEWAY, HOLDER, GATEWAY], [OWNER, HOLDER, HOLDER]] {
            assert!(!admits(&machine(), &chain(&machine(), signers)), "{signers:?}");
        }
        let direct = key(OWNER).sign(&machine().to_string()).to_string();
        assert!(machine().is_authorized(&direct, address(OWNER)));
    }

    #[test]
    fn an_invite_is_for_one_node_of_one_cluster_and_a_countersignature_for_one_machine() {
        let other = WireguardKey::from_bytes([9; 32]);
        let node = "node-10.0.0.5".parse().unwrap();
        for elsewhere in [Admission { node, ..machine() }, Admission { cluster: other, ..machine() }] {
            assert!(!admits(&elsewhere, &chain(&elsewhere, [OWNER, HOLDER, GATEWAY])), "{elsewhere}");
        }
        let (second, first) = (Admission { wireguard: other, ..machine() }, chain(&machine(), [1, 2, 3]));
        assert!(!admits(&second, &first));
        let reused = InviteSignature { signature: key(HOLDER).sign(&second.to_string()), ..first };
        assert!(!admits(&second, &reused));
    }

    #[test]
    fn every_byte_of_an_invite_is_signed_and_damage_is_refused() {
        let bytes = URL_SAFE_NO_PAD.decode(invite(OWNER).to_string()).unwrap();
        assert_eq!(SignedInvite::from_bytes(&bytes), Some(invite(OWNER)));
        let owner = address(OWNER);
        // Each field is at least this long.
        for index in (0..bytes.len()).step_by(8) {
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            for bad in [&changed[..], &bytes[..index]] {
                assert!(SignedInvite::from_bytes(bad).is_none_or(|found| found.owner() != owner), "{index}");
            }
        }
        let good = chain(&machine(), [OWNER, HOLDER, GATEWAY]).to_string();
        // 250 of them must fit into an enrollment frame and into the member list that nodes serve.
        assert!(good.len() < 680, "{}", good.len());
        for bad in ["", ".", "..", &good[..good.len() - 1], &format!("{good}.00"), &good.repeat(2)] {
            assert_eq!(bad.parse::<InviteSignature>(), Err(InviteError));
        }
    }

    #[test]
    fn the_owner_signs_the_role() {
        let control_plane = invite(OWNER);
        let terms = Invite { worker: true, ..control_plane.invite().clone() };
        assert_eq!(terms.to_string(), format!("{}\nrole worker", control_plane.invite()));
        let worker = SignedInvite::new(terms.clone(), key(OWNER).sign(&terms.to_string())).unwrap();
        let holder = worker.sign(&key(HOLDER), &machine().to_string());
        let admission = holder.countersign(&key(GATEWAY), &machine());
        assert!(admits(&machine(), &admission));
        let text = admission.to_string();
        assert!(is_for_worker(&text) && text.parse::<InviteSignature>().unwrap().invite().worker);
        for other in [control_plane.to_string(), key(OWNER).sign("text").to_string(), String::new()] {
            assert!(!is_for_worker(&other), "{other}");
        }

        let mut head = URL_SAFE_NO_PAD.decode(&text[..4]).unwrap();
        head[0] = CONTROL_PLANE;
        let promoted = URL_SAFE_NO_PAD.encode(head) + &text[4..];
        assert!(!promoted.parse().is_ok_and(|chain| admits(&machine(), &chain)));
    }

    #[test]
    fn an_invite_of_several_wallets_needs_their_threshold() {
        let holder = |byte| owner::Holder { wallet: address(byte), seal_to: key(byte).public_key() };
        let (cluster, holders) = (machine().cluster.to_string(), [OWNER, 8, 9].map(holder).into());
        let next = owner::Succession::new((&address(OWNER).into(), &cluster), (2, holders), []).unwrap();
        let owner = next.signed(&[OWNER, 8, 9].map(|by| key(by).sign(&next.text()))).unwrap();
        let terms = invite(OWNER).invite;
        let signatures = [9, 8].map(|by| key(by).sign(&terms.to_string()));
        let signed = SignedInvite::cosigned(terms, &signatures).unwrap();
        assert_eq!(signed.signature(), owner::join(&signatures));
        let used = signed.sign(&key(HOLDER), &machine().to_string()).countersign(&key(GATEWAY), &machine());
        assert!(machine().is_authorized(&used.to_string(), &owner));
        assert!(!chain(&machine(), [OWNER, HOLDER, GATEWAY]).admits(&machine(), &owner));
    }

    #[test]
    fn the_signed_texts_never_change() {
        let (holder, gateway, owner) = (address(HOLDER), address(GATEWAY), key(OWNER).public_key());
        let cluster = "BQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQU=";
        let expected = [
            "OramaOS invite 1",
            "node node-10.0.0.4",
            &format!("cluster {cluster}"),
            &format!("key {holder}"),
            &format!("countersigner {gateway}"),
            &format!("certificate sha256 {}", "06".repeat(32)),
            "operator BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=",
            &format!("seal to {owner}"),
            "valid until 2027-01-15T08:00:00Z",
        ];
        assert_eq!(invite(OWNER).invite().to_string(), expected.join("\n"));
        let wireguard = "BAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQ=";
        assert_eq!(
            chain(&machine(), [OWNER, HOLDER, GATEWAY]).use_text(&machine()),
            format!(
                "OramaOS invite use 1\nkey {holder}\nnode node-10.0.0.4\nwireguard {wireguard}\ncluster {cluster}"
            )
        );
    }
}
