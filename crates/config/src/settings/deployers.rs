//! `[deployer.SERVICE.NAME]`: the keys that may choose the image of one deployed service, and the file of such a key.
//! `extension` has what they sign. Only commands write this table. Pure.

use std::collections::BTreeMap;

use orama_protocol::Redacted;
use orama_release::Hash;
use orama_wallet::{Address, RandomError, SecretKey};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::services;

pub(super) const TABLE: &str = "deployer";
const DEPLOYERS_MAX: usize = 8;
const KEY_PREFIX: &str = "orama-deployer-";
const TOKEN_PREFIX: &str = "deployer.";

/// By service and name.
pub type Deployers = BTreeMap<String, BTreeMap<String, Deployer>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deployer {
    /// The address that signs its versions.
    pub wallet: String,
    /// The SHA-256 of the bearer token with which it calls the gateway.
    pub token: Hash,
}

impl Deployer {
    pub fn has_token(&self, token: &Redacted) -> bool {
        let [own, given] = [self.token, Hash::of(token.expose().as_bytes())].map(|hash| hash.to_string());
        own.as_bytes().ct_eq(given.as_bytes()).into()
    }
}

pub fn is_token(credential: &Redacted) -> bool {
    credential.expose().starts_with(TOKEN_PREFIX)
}

/// A deployer's key. It names the cluster's owner, so that its holder need not believe the gateway.
pub struct Key {
    pub owner: Address,
    secret: SecretKey,
}

impl Key {
    pub fn generate(owner: Address) -> Result<Self, RandomError> {
        Ok(Self { owner, secret: SecretKey::generate()? })
    }

    /// Returns `None` for any other kind of credential.
    pub fn parse(text: &Redacted) -> Result<Option<Self>, &'static str> {
        let Some(rest) = text.expose().trim().strip_prefix(KEY_PREFIX) else { return Ok(None) };
        let key = rest.split_once('-').and_then(|(owner, digits)| {
            let mut bytes = Zeroizing::new([0; 32]);
            base16ct::mixed::decode(digits, &mut *bytes).ok().filter(|decoded| decoded.len() == 32)?;
            Some(Self { owner: owner.parse().ok()?, secret: SecretKey::from_bytes(&bytes).ok()? })
        });
        key.map(Some).ok_or("the deployer's key is incomplete or damaged")
    }

    /// Returns the content of its file.
    pub fn text(&self) -> Redacted {
        let digits = Zeroizing::new(base16ct::lower::encode_string(&*self.secret.expose()));
        Redacted::new([KEY_PREFIX, &self.owner.to_string(), "-", &digits].concat())
    }

    /// Returns the credential for the gateway, which cannot derive the key from it.
    pub fn token(&self) -> Redacted {
        let input = Zeroizing::new([&b"OramaOS deployer token 1\n"[..], &*self.secret.expose()].concat());
        let digits = Zeroizing::new(Hash::of(&input).to_string());
        Redacted::new([TOKEN_PREFIX, &digits].concat())
    }

    pub fn deployer(&self) -> Deployer {
        let wallet = self.secret.public_key().address().to_string();
        Deployer { wallet, token: Hash::of(self.token().expose().as_bytes()) }
    }

    pub(super) fn sign(&self, text: &str) -> String {
        self.secret.sign(text).to_string()
    }
}

pub(super) fn read(settings: &toml::Table) -> Result<Deployers, String> {
    let Some(table) = settings.get(TABLE) else { return Ok(Deployers::new()) };
    let all: Deployers = table.clone().try_into().map_err(|it| it.message().to_owned())?;
    for (service, deployers) in &all {
        services::check_entry(service, &[])?;
        let is_plain = |name: &String| {
            (1..=32).contains(&name.len())
                && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        if !deployers.keys().all(is_plain) {
            return Err("a deployer's name is 1 to 32 characters of a-z, 0-9 and -".into());
        }
        if deployers.len() > DEPLOYERS_MAX {
            return Err(format!("{service} has more than {DEPLOYERS_MAX} deployers"));
        }
    }
    Ok(all)
}
