//! What a service has in common with the same service on other nodes: a secret, and for each node a libp2p key whose name all of
//! them can tell without asking. Everything follows from the cluster's secret. Stands in private files only.

use std::net::IpAddr;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use k256::SecretKey;
use k256::elliptic_curve::sec1::ToSec1Point;
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::spec::Spec;
use crate::template::{Variable, Variables};

const SECRET_LABEL: &[u8] = b"orama service secret v1 ";
const KEY_LABEL: &[u8] = b"orama libp2p key v1 ";
const TLS_LABEL: &[u8] = b"orama tls key v1";
const EPOCH_LABEL: &[u8] = b"orama tls epoch v1 ";
/// How PKCS #8 wraps an Ed25519 key.
const ED25519_HEAD: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
/// Room for a file with 250 nodes in it: text that grows leaves copies of its secrets behind.
const FILE_BYTES: usize = 64 * 1024;
/// How libp2p wraps a secp256k1 key: field 1 is its type, field 2 its bytes.
const KEY_HEAD: [u8; 4] = [0x08, 0x02, 0x12, 0x20];
/// Of the compressed public key; before it that the name is the key itself and no hash, and its length.
const ID_HEAD: [u8; 6] = [0x00, 0x25, 0x08, 0x02, 0x12, 0x21];
const BASE58: &[u8; 58] = b"123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";

/// Another node, where the same service runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherNode {
    pub node_id: String,
    pub wg_ip: IpAddr,
}

/// What one service has in common on all nodes.
pub struct Common {
    cluster_secret: Zeroizing<String>,
    others: Vec<OtherNode>,
    /// A service, and the epoch of its certificate.
    epoch: Option<(String, String)>,
}

/// What follows from the cluster's secret for one service.
struct Secret(Zeroizing<[u8; 32]>);

impl Common {
    /// The others are all nodes but this one.
    pub fn new(cluster_secret: &str, others: Vec<OtherNode>) -> Self {
        Self { cluster_secret: Zeroizing::new(cluster_secret.to_owned()), others, epoch: None }
    }

    /// Gives this service another TLS key, so that it cannot connect to nodes in any other epoch. Its `${secret}` stays.
    pub fn in_epoch(self, service: &str, epoch: &str) -> Self {
        Self { epoch: Some((service.to_owned(), epoch.to_owned())), ..self }
    }

    fn tls(&self, service: &str) -> (Zeroizing<String>, String) {
        let secret = self.of(service);
        match self.epoch.as_ref().filter(|(own, _)| own == service) {
            Some((_, epoch)) => Secret(derived(&*secret.0, &[EPOCH_LABEL, epoch.as_bytes()])).tls(service),
            None => secret.tls(service),
        }
    }

    fn of(&self, service: &str) -> Secret {
        Secret(derived(self.cluster_secret.as_bytes(), &[SECRET_LABEL, service.as_bytes()]))
    }

    /// `${secret}` of a service, for the agent when it speaks to it.
    pub fn secret_of(&self, service: &str) -> Zeroizing<String> {
        self.of(service).hex()
    }

    /// In PEM, for clients of a service.
    pub fn tls_certificate(&self, service: &str) -> String {
        self.tls(service).1
    }
}

impl Secret {
    fn hex(&self) -> Zeroizing<String> {
        Zeroizing::new(base16ct::lower::encode_string(&*self.0))
    }

    fn key(&self, node_id: &str) -> SecretKey {
        // Of 2¹²⁸ numbers one is none of the curve's; then the next is taken.
        let mut number = derived(&*self.0, &[KEY_LABEL, node_id.as_bytes()]);
        loop {
            match SecretKey::from_slice(&*number) {
                Ok(key) => return key,
                Err(_) => number = derived(&*number, &[KEY_LABEL]),
            }
        }
    }

    fn libp2p_key(&self, node_id: &str) -> Zeroizing<String> {
        wrapped(&self.key(node_id))
    }

    fn libp2p_id(&self, node_id: &str) -> String {
        name(&self.key(node_id))
    }

    /// Key and certificate in PEM, the same bytes on every node: whoever trusts this certificate trusts the service at all of them.
    fn tls(&self, service: &str) -> (Zeroizing<String>, String) {
        let mut pkcs8 = Zeroizing::new([0; 48]);
        pkcs8[..16].copy_from_slice(&ED25519_HEAD);
        pkcs8[16..].copy_from_slice(&*derived(&*self.0, &[TLS_LABEL]));
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8[..].into(), &PKCS_ED25519);
        let pair = pair.expect("any 32 bytes are an Ed25519 key");
        let names = vec![format!("{service}.orama.internal")];
        let certificate = CertificateParams::new(names).and_then(|params| params.self_signed(&pair));
        (
            Zeroizing::new(pair.serialize_pem()),
            certificate.expect("the name of a service is one of a host").pem(),
        )
    }
}

fn wrapped(key: &SecretKey) -> Zeroizing<String> {
    let mut wrapped = Zeroizing::new([0; 36]);
    wrapped[..4].copy_from_slice(&KEY_HEAD);
    wrapped[4..].copy_from_slice(&Zeroizing::new(key.to_bytes()));
    Zeroizing::new(STANDARD.encode(*wrapped))
}

fn name(key: &SecretKey) -> String {
    base58(&[&ID_HEAD, key.public_key().to_sec1_point(true).as_bytes()].concat())
}

impl Spec {
    /// Path and content of each of its private files.
    pub fn expand_files(
        &self,
        variables: &Variables,
        common: &Common,
    ) -> impl Iterator<Item = (PathBuf, Zeroizing<String>)> {
        self.files.iter().map(|file| {
            let mut text = Zeroizing::new(String::with_capacity(FILE_BYTES));
            let service = file.secret_of.as_ref().unwrap_or(&self.name);
            let secret = common.of(service);
            let own = |variable| match variable {
                Variable::Secret => secret.hex().to_string().into(),
                Variable::Libp2pKey => secret.libp2p_key(&variables.node_id).to_string().into(),
                Variable::Libp2pId => secret.libp2p_id(&variables.node_id).into(),
                Variable::TlsKey => common.tls(service).0.to_string().into(),
                Variable::TlsCertificate => common.tls(service).1.into(),
                _ => self.value(variable, variables),
            };
            file.text.fill(&mut text, own);
            for other in
                file.each.iter().flat_map(|each| common.others.iter().map(move |other| (each, other)))
            {
                let (each, OtherNode { node_id, wg_ip }) = other;
                each.fill(&mut text, |variable| match variable {
                    Variable::Libp2pId => secret.libp2p_id(node_id).into(),
                    Variable::NodeId => node_id.as_str().into(),
                    Variable::WgIp => wg_ip.to_string().into(),
                    _ => own(variable),
                });
            }
            file.end.fill(&mut text, own);
            (self.expand(&file.path, variables).into(), text)
        })
    }
}

fn derived(key: &[u8], label: &[&[u8]]) -> Zeroizing<[u8; 32]> {
    let mut hmac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    label.iter().for_each(|part| hmac.update(part));
    Zeroizing::new(hmac.finalize().into_bytes().into())
}

/// Bitcoin's alphabet, as libp2p has it. For a few bytes: it takes the square of their number.
fn base58(bytes: &[u8]) -> String {
    let mut digits: Vec<u8> = Vec::new();
    for byte in bytes {
        let mut carry = u32::from(*byte);
        for digit in &mut digits {
            carry += u32::from(*digit) << 8;
            (*digit, carry) = ((carry % 58) as u8, carry / 58);
        }
        while carry > 0 {
            digits.push((carry % 58) as u8);
            carry /= 58;
        }
    }
    let zeros = bytes.iter().take_while(|byte| **byte == 0).map(|_| 0);
    zeros.chain(digits.into_iter().rev()).map(|digit| char::from(BASE58[usize::from(digit)])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Policy, Sets};

    #[test]
    fn base58_of_known_texts() {
        assert_eq!(base58(b""), "");
        assert_eq!(base58(b"\0\0hello world"), "11StV1DL6CwTryKyV");
    }

    /// As go-libp2p 0.33 has them.
    #[test]
    fn keys_and_their_names_are_libp2ps() {
        let key = SecretKey::from_slice(&[0xab; 32]).unwrap();
        assert_eq!(*wrapped(&key), "CAISIKurq6urq6urq6urq6urq6urq6urq6urq6urq6urq6ur");
        assert_eq!(name(&key), "16Uiu2HAmMP9tjsvT7AfZL3cCyRpUCMw75xiaznD5e3e8Cyw1xiYB");
        let key = SecretKey::from_slice(&[1; 32]).unwrap();
        assert_eq!(name(&key), "16Uiu2HAmEWQnHq2jLKJypwVnVoQeFCULuyop6atvq2eWjYSUjzNi");
    }

    /// The example of docs/reference/formats.md, computed by another implementation.
    #[test]
    fn the_documented_secret_and_name() {
        let secret = Common::new(&"0".repeat(64), vec![]).of("ipfs");
        assert_eq!(*secret.hex(), "0ae6846eb5601f04a9888e359221593f5276c99243f50e9768fbe03d89740c70");
        let name = secret.libp2p_id("node-10.0.0.4");
        assert_eq!(name, "16Uiu2HAmQdS8w1grJ7vQfDN9TGJgpZJRxpypN4NR9DaD1fHmufZZ");
    }

    #[test]
    fn an_epoch_changes_the_certificate_of_its_service_and_nothing_else() {
        let plain = || Common::new("the cluster's secret", vec![]);
        let (first, second) = (plain().in_epoch("rqlite", "1"), plain().in_epoch("rqlite", "2"));
        let certificate = |common: &Common| common.tls_certificate("rqlite");
        assert_ne!(certificate(&first), certificate(&plain()));
        assert_ne!(certificate(&first), certificate(&second));
        assert_eq!(certificate(&first), certificate(&plain().in_epoch("rqlite", "1")));
        assert_eq!(first.tls_certificate("gateway"), plain().tls_certificate("gateway"));
        assert_eq!(first.secret_of("rqlite"), plain().secret_of("rqlite"));
    }

    #[test]
    fn every_node_writes_the_same_secret_and_the_same_names() {
        let text = r#"
version = 1
name = "pins"
binary = "/opt/pins"
[user]
uid = 2000
[filesystem]
writable = ["/data/pins"]
[[file]]
path = "${data}/identity"
text = "${secret} ${libp2p_id} ${libp2p_key} ${tls_certificate} ${tls_key}"
[[file]]
path = "${data}/peers"
text = "of ${node_id}\n"
each = "${wg_ip} ${node_id} ${libp2p_id}\n"
end = "${name}"
[seccomp]
mode = "enforce"
sets = []
"#;
        let policy = Policy::parse("pins.toml", text, &Sets::default()).unwrap();
        let files_at = |own: u8, other: u8| {
            let node = |last: u8| (format!("node-10.0.0.{last}"), IpAddr::from([10, 0, 0, last]));
            let ((node_id, wg_ip), others) = (node(own), vec![node(other)]);
            let others = others.into_iter().map(|(node_id, wg_ip)| OtherNode { node_id, wg_ip }).collect();
            let variables = Variables { node_id, wg_ip, joins: None };
            let common = Common::new("the cluster's secret", others);
            let files: Vec<_> = policy.expand_files(&variables, &common).collect();
            assert_eq!(files[0].0, PathBuf::from("/data/pins/identity"));
            (files[0].1.to_string(), files[1].1.to_string())
        };
        let ((one, peers_of_one), (two, peers_of_two)) = (files_at(1, 2), files_at(2, 1));
        let (one, two): (Vec<&str>, Vec<&str>) = (one.split(' ').collect(), two.split(' ').collect());
        assert_eq!(one[0], two[0], "one secret");
        assert_eq!(one[0].len(), 64);
        assert_ne!(one[2], two[2], "a key each");
        assert_eq!(one[3..], two[3..], "one certificate");
        assert!(one[3].starts_with("-----BEGIN") && one.len() > 5, "{one:?}");
        assert_eq!(peers_of_one, format!("of node-10.0.0.1\n10.0.0.2 node-10.0.0.2 {}\npins", two[1]));
        assert_eq!(peers_of_two, format!("of node-10.0.0.2\n10.0.0.1 node-10.0.0.1 {}\npins", one[1]));
    }
}
