//! What a service has in common with the same service on other nodes: a secret, and for each node a libp2p key whose name all of
//! them can tell without asking. Everything follows from the cluster's secret. Stands in private files only.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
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

use crate::credentials;
use crate::spec::{PrivateFile, Spec};
use crate::template::{Template, Variable, Variables};

const SECRET_LABEL: &[u8] = b"orama service secret v1 ";
const KEY_LABEL: &[u8] = b"orama libp2p key v1 ";
const TLS_LABEL: &[u8] = b"orama tls key v1";
const EPOCH_LABEL: &[u8] = b"orama tls epoch v1 ";
/// The private variables, without the public halves of the keys.
const SECRET_VARIABLES: [Variable; 4] =
    [Variable::Secret, Variable::StableSecret, Variable::Libp2pKey, Variable::TlsKey];
/// How PKCS #8 wraps an Ed25519 key.
const ED25519_HEAD: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
/// Room for a file with 250 nodes in it: text that grows leaves copies of its secrets behind.
const FILE_BYTES: usize = 64 * 1024;
/// Room for any variable. A certificate is the longest that is secret.
const VARIABLE_BYTES: usize = 4096;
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

/// The text of a cluster's secret. After a rotation it is `epoch:NUMBER:HEX:EARLIER`, where `EARLIER` is such a text too, down
/// to the secret of epoch 0. Earlier secrets authenticate nothing. They stay because stored data may depend on them.
#[derive(Clone, Copy)]
pub struct ClusterSecret<'a> {
    epoch: u64,
    current: &'a str,
    earlier: Option<&'a str>,
}

impl<'a> ClusterSecret<'a> {
    /// How many earlier secrets a text keeps, besides that of epoch 0.
    pub(crate) const EARLIER_KEPT: usize = 32;

    /// Any text in another form is a secret of epoch 0.
    pub fn of(text: &'a str) -> Self {
        let rotated = || {
            let mut parts = text.strip_prefix("epoch:")?.splitn(3, ':');
            let (epoch, digits, earlier) = (parts.next()?.parse().ok()?, parts.next()?, parts.next());
            let current = &text[..text.len() - earlier.map_or(0, |earlier| earlier.len() + 1)];
            (epoch > 0 && digits.len() == 64).then_some(Self { epoch, current, earlier })
        };
        rotated().unwrap_or(Self { epoch: 0, current: text, earlier: None })
    }

    pub fn epoch(self) -> u64 {
        self.epoch
    }

    /// The part that a rotation replaces. Every credential is derived from it alone.
    pub fn current(self) -> &'a str {
        self.current
    }

    /// This secret and the earlier ones, newest first.
    pub fn history(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), |secret| secret.earlier.map(Self::of))
    }

    /// None if the cluster has not had this epoch, or no longer keeps it.
    pub fn in_epoch(self, epoch: u64) -> Option<Self> {
        self.history().find(|secret| secret.epoch == epoch)
    }

    /// False for a new secret that does not yet name the first one.
    pub fn is_complete(self) -> bool {
        self.in_epoch(0).is_some()
    }

    /// The text of this secret as a successor of `earlier`, with the history of both: a node that was off has a gap in its own.
    pub fn following(self, earlier: &str) -> Zeroizing<String> {
        let known = self.history().chain(ClusterSecret::of(earlier).history());
        let mut before: BTreeMap<u64, &str> =
            known.filter(|it| it.epoch < self.epoch).map(|it| (it.epoch, it.current)).collect();
        let first = before.remove(&0);
        let latest = before.into_values().rev().take(Self::EARLIER_KEPT);
        Zeroizing::new(Vec::from_iter([self.current].into_iter().chain(latest).chain(first)).join(":"))
    }

    /// A key for the purpose that the label names.
    pub fn derive(self, label: &[&[u8]]) -> Zeroizing<[u8; 32]> {
        derived(self.current.as_bytes(), label)
    }
}

/// What one service has in common on all nodes.
pub struct Common {
    source: Source,
    others: Vec<OtherNode>,
    /// A service, and the epoch of its certificate.
    epoch: Option<(String, String)>,
    credentials: BTreeMap<String, Zeroizing<Vec<u8>>>,
    /// The stable secrets of a lost cluster, by service.
    inherited: BTreeMap<String, Zeroizing<String>>,
}

enum Source {
    Cluster(Zeroizing<String>),
    /// `${secret}` and `${stable_secret}`, by service.
    Granted(BTreeMap<String, [Secret; 2]>),
}

/// What follows from the cluster's secret for one service.
struct Secret(Zeroizing<[u8; 32]>);

impl Common {
    /// The others are all nodes but this one.
    pub fn new(cluster_secret: &str, others: Vec<OtherNode>) -> Self {
        Self {
            source: Source::Cluster(Zeroizing::new(cluster_secret.to_owned())),
            others,
            epoch: None,
            credentials: BTreeMap::new(),
            inherited: BTreeMap::new(),
        }
    }

    /// For a worker, from the name, `${secret}` and `${stable_secret}` of some services. The secrets of the rest are empty.
    pub fn granted<'a>(services: impl IntoIterator<Item = [&'a str; 3]>, others: Vec<OtherNode>) -> Self {
        let parse = |[name, secret, stable]: [&str; 3]| {
            Some((name.to_owned(), [Secret::parse(secret)?, Secret::parse(stable)?]))
        };
        Self {
            source: Source::Granted(services.into_iter().filter_map(parse).collect()),
            others,
            epoch: None,
            credentials: BTreeMap::new(),
            inherited: BTreeMap::new(),
        }
    }

    /// Every secret is empty.
    pub fn withholding(others: Vec<OtherNode>) -> Self {
        Self::granted([], others)
    }

    /// Adds the values of the profile's credentials, or fails as [`Spec::check_credentials`] does.
    pub fn with_credentials<'a>(
        self,
        spec: &Spec,
        value_of: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Self, String> {
        spec.check_credentials(&value_of)?;
        let entry = |name: &str| Some((name.to_owned(), credentials::value_of(value_of(name)?)));
        Ok(Self { credentials: spec.credentials().into_iter().filter_map(entry).collect(), ..self })
    }

    fn credential(&self, name: &str) -> &[u8] {
        self.credentials.get(name).map_or(&[], |value| value.as_slice())
    }

    fn most_bytes(&self, template: &Template) -> usize {
        template.most_bytes(VARIABLE_BYTES, |name| self.credential(name).len())
    }

    /// Replaces the `${stable_secret}` of a service with the one that it had in a lost cluster. Its keys stay.
    #[must_use]
    pub fn inheriting(mut self, service: &str, stable_secret: &str) -> Self {
        self.inherited.insert(service.into(), Zeroizing::new(stable_secret.into()));
        self
    }

    /// A secret that the profile uses and that is not here.
    pub fn lacks<'a>(&self, spec: &'a Spec) -> Option<&'a str> {
        spec.secrets().into_iter().find(|name| self.of(name).is_none())
    }

    /// Gives this service another TLS key, so that it cannot connect to nodes in any other epoch. Its `${secret}` stays.
    pub fn in_epoch(self, service: &str, epoch: &str) -> Self {
        Self { epoch: Some((service.to_owned(), epoch.to_owned())), ..self }
    }

    fn tls(&self, service: &str) -> (Zeroizing<String>, String) {
        let Some([secret, _]) = self.of(service) else { return Default::default() };
        match self.epoch.as_ref().filter(|(own, _)| own == service) {
            Some((_, epoch)) => Secret(derived(&*secret.0, &[EPOCH_LABEL, epoch.as_bytes()])).tls(service),
            None => secret.tls(service),
        }
    }

    /// The current secret and the stable one.
    fn of(&self, service: &str) -> Option<[Secret; 2]> {
        match &self.source {
            Source::Cluster(text) => {
                let secret = ClusterSecret::of(text);
                let derive =
                    |from: ClusterSecret<'_>| Secret(from.derive(&[SECRET_LABEL, service.as_bytes()]));
                Some([secret, secret.in_epoch(0).unwrap_or(secret)].map(derive))
            }
            Source::Granted(services) => {
                Some(services.get(service)?.each_ref().map(|it| Secret(it.0.clone())))
            }
        }
    }

    /// `${secret}` of a service, for the agent when it speaks to it.
    pub fn secret_of(&self, service: &str) -> Zeroizing<String> {
        self.of(service).map(|[secret, _]| secret.hex()).unwrap_or_default()
    }

    /// `${stable_secret}` of a service: its `${secret}` before the first rotation.
    pub fn stable_secret_of(&self, service: &str) -> Zeroizing<String> {
        let derived = || self.of(service).map(|[_, stable]| stable.hex());
        self.inherited.get(service).cloned().or_else(derived).unwrap_or_default()
    }

    /// In PEM.
    pub fn tls_key(&self, service: &str) -> Zeroizing<String> {
        self.tls(service).0
    }

    /// In PEM, for clients of a service.
    pub fn tls_certificate(&self, service: &str) -> String {
        self.tls(service).1
    }
}

impl Secret {
    fn parse(hex: &str) -> Option<Self> {
        let mut bytes = Zeroizing::new([0; 32]);
        let is_whole = base16ct::lower::decode(hex, &mut *bytes).is_ok_and(|decoded| decoded.len() == 32);
        is_whole.then_some(Self(bytes))
    }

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
    /// The services whose secrets its files and variables contain.
    pub fn secrets(&self) -> BTreeSet<&str> {
        self.owners_of(Variable::is_private)
    }

    /// The services whose `${stable_secret}` its files and variables contain.
    pub fn stable_secrets(&self) -> BTreeSet<&str> {
        self.owners_of(|variable| variable == Variable::StableSecret)
    }

    fn owners_of(&self, is_wanted: fn(Variable) -> bool) -> BTreeSet<&str> {
        let files = self.files.iter().filter(|file| {
            let mut templates = [&file.text, &file.end].into_iter().chain(&file.each);
            templates.any(|template| template.variables().any(is_wanted))
        });
        let own = self.env.values().any(|template| template.variables().any(is_wanted)).then_some(&self.name);
        files
            .map(|file| file.secret_of.as_ref().unwrap_or(&self.name))
            .chain(own)
            .map(String::as_str)
            .collect()
    }

    /// Whether starting it needs a [`Common`].
    pub fn needs_secrets(&self) -> bool {
        !self.files.is_empty() || self.has_secret_env()
    }

    pub fn has_secret_env(&self) -> bool {
        self.env.values().any(Template::is_secret)
    }

    /// Returns `NAME=VALUE` for each variable that holds a secret.
    pub fn expand_secret_env(&self, variables: &Variables, common: &Common) -> Vec<Zeroizing<String>> {
        let expand = |(name, template): (&String, &Template)| {
            let mut text =
                Zeroizing::new(String::with_capacity(name.len() + 1 + common.most_bytes(template)));
            text.extend([name.as_str(), "="]);
            let own = |variable| self.private_value(variable, &self.name, variables, common);
            template.fill_private(&mut text, own, |name| common.credential(name));
            text
        };
        self.env.iter().filter(|(_, template)| template.is_secret()).map(expand).collect()
    }

    /// Returns each credential, password and private key that its files and variables hold, some of them repeatedly.
    pub fn secret_values(&self, variables: &Variables, common: &Common) -> Vec<Zeroizing<Vec<u8>>> {
        let in_files = self.files.iter().flat_map(|file| {
            let service = file.secret_of.as_ref().unwrap_or(&self.name);
            [&file.text, &file.end].into_iter().chain(&file.each).map(move |template| (service, template))
        });
        let mut values = Vec::from_iter(common.credentials.values().cloned());
        for (service, template) in in_files.chain(self.env.values().map(|template| (&self.name, template))) {
            for variable in template.variables().filter(|variable| SECRET_VARIABLES.contains(variable)) {
                let value = self.private_value(variable, service, variables, common);
                values.push(Zeroizing::new(value.into_owned().into_bytes()));
            }
        }
        values
    }

    /// `service` is the one whose secrets are meant.
    fn private_value<'a>(
        &'a self,
        variable: Variable,
        service: &str,
        variables: &'a Variables,
        common: &Common,
    ) -> Cow<'a, str> {
        // Pins name the peers that keep them, so libp2p keys outlast a rotation.
        let stable = || common.of(service).map(|[_, stable]| stable);
        match variable {
            Variable::Secret => common.secret_of(service).to_string().into(),
            Variable::StableSecret => common.stable_secret_of(service).to_string().into(),
            Variable::Libp2pKey => {
                stable().map(|it| it.libp2p_key(&variables.node_id)).unwrap_or_default().to_string().into()
            }
            Variable::Libp2pId => {
                stable().map(|it| it.libp2p_id(&variables.node_id)).unwrap_or_default().into()
            }
            Variable::TlsKey => common.tls(service).0.to_string().into(),
            Variable::TlsCertificate => common.tls(service).1.into(),
            _ => self.value(variable, variables),
        }
    }

    /// Returns the path and content of each of its private files.
    pub fn private_files(
        &self,
        variables: &Variables,
        common: &Common,
    ) -> Vec<(PathBuf, Zeroizing<Vec<u8>>)> {
        let content = |(file, (path, text)): (&PrivateFile, (PathBuf, Zeroizing<String>))| {
            let whole = file.only_credential().map(|name| common.credential(name));
            let binary = whole.filter(|value| credentials::as_text(value).is_none());
            (path, Zeroizing::new(binary.unwrap_or(text.as_bytes()).to_vec()))
        };
        self.files.iter().zip(self.expand_files(variables, common)).map(content).collect()
    }

    /// Like [`Self::private_files`], as text. A binary credential is left out.
    pub fn expand_files(
        &self,
        variables: &Variables,
        common: &Common,
    ) -> impl Iterator<Item = (PathBuf, Zeroizing<String>)> {
        self.files.iter().map(|file| {
            let room = FILE_BYTES + common.most_bytes(&file.text) + common.most_bytes(&file.end);
            let mut text = Zeroizing::new(String::with_capacity(room));
            let service = file.secret_of.as_ref().unwrap_or(&self.name);
            let stable = common.of(service).map(|[_, stable]| stable);
            let own = |variable| self.private_value(variable, service, variables, common);
            let credential = |name: &str| common.credential(name);
            file.text.fill_private(&mut text, own, credential);
            for other in
                file.each.iter().flat_map(|each| common.others.iter().map(move |other| (each, other)))
            {
                let (each, OtherNode { node_id, wg_ip }) = other;
                each.fill(&mut text, |variable| match variable {
                    Variable::Libp2pId => {
                        stable.as_ref().map(|it| it.libp2p_id(node_id)).unwrap_or_default().into()
                    }
                    Variable::NodeId => node_id.as_str().into(),
                    Variable::WgIp => wg_ip.to_string().into(),
                    _ => own(variable),
                });
            }
            file.end.fill_private(&mut text, own, credential);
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
#[path = "cluster_secret_tests.rs"]
mod tests;
