//! Ties the early state to one machine: it is encrypted with a key that the machine's TPM keeps. The owner's wallet opens that key
//! too, so a TPM that died does not cost the data; and it is derived from the volume's, so the node can give it to the next TPM.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;

use aes_gcm::aead::Aead;
use aes_gcm::{Aes256Gcm, KeyInit};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac};
use orama_keyshare::VolumeKey;
use sha2::Sha256;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::seal::Locks;
use crate::tpm::{Key, Tpm, TpmError};
use crate::{Damage, EarlyState, RandomError};

const LABEL: &[u8] = b"orama early state v1";
const NONCE_BYTES: usize = 12;

#[derive(Default)]
pub(crate) struct Binding {
    /// Where a TPM would be.
    device: PathBuf,
    /// Whether the image lets sealing begin. No image ends it: whoever can write to the disk could put that image back.
    wanted: bool,
    pub key: Option<Key>,
    /// That key, as the TPM takes it.
    sealed: Option<Vec<u8>>,
}

/// Why an early state stays in the clear.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unbound {
    #[error("none")]
    NoTpm,
    #[error("not used: agent.toml says so")]
    NotWanted,
    #[error("not used: the node was enrolled without the owner's wallet, or by an older release")]
    NoWayBack,
    #[error("not used until the volume is open")]
    Locked,
    #[error("not used")]
    Tpm(#[from] TpmError),
}

impl Binding {
    pub fn new(device: PathBuf, wanted: bool) -> Self {
        Self { device, wanted, ..Self::default() }
    }

    /// The key opens the volume. While it is being replaced two do, and the early state stays with the one it has.
    pub fn learn(&mut self, volume_key: &VolumeKey) {
        if self.key.is_none() {
            self.adopt(volume_key);
        }
    }

    /// From now on the early state is encrypted under this volume key.
    pub fn adopt(&mut self, volume_key: &VolumeKey) {
        let key = state_key(volume_key);
        if !self.key.as_ref().is_some_and(|known| known.ct_eq(&*key).into()) {
            (self.key, self.sealed) = (Some(key), None);
        }
    }

    /// The TPM is asked once a boot.
    pub fn unseal(&mut self, sealed: &[u8]) -> Result<&Key, TpmError> {
        let key = match self.key.take() {
            Some(key) => key,
            None => self.tpm()?.unseal(sealed).inspect(|_| self.sealed = Some(sealed.to_vec()))?,
        };
        Ok(self.key.insert(key))
    }

    /// For a token from before [`Self::adopt`], which a failed write leaves in the header.
    pub fn unseal_former(&self, sealed: &[u8]) -> Option<Key> {
        self.tpm().and_then(|mut tpm| tpm.unseal(sealed)).ok()
    }

    /// The key for this state's payload, and what stands beside that in the token.
    pub fn seal(&mut self, state: &EarlyState) -> Result<(&Key, Locks), Unbound> {
        match self.sealed {
            None if !self.device.exists() => return Err(Unbound::NoTpm),
            None if !self.wanted => return Err(Unbound::NotWanted),
            _ => {}
        }
        let owner = state.state_key.clone().ok_or(Unbound::NoWayBack)?;
        let key = self.key.as_ref().ok_or(Unbound::Locked)?;
        let sealed = match self.sealed.take() {
            Some(sealed) => sealed,
            None => self.tpm()?.seal(key)?,
        };
        Ok((key, Locks { tpm: STANDARD.encode(self.sealed.insert(sealed)), owner }))
    }

    fn tpm(&self) -> Result<Tpm<File>, TpmError> {
        match File::options().read(true).write(true).open(&self.device) {
            Err(error) if error.kind() == ErrorKind::NotFound => Err(TpmError::Missing),
            device => Ok(Tpm(device?)),
        }
    }
}

/// What the early state of this volume is encrypted with, on a machine with a TPM.
pub fn state_key(volume_key: &VolumeKey) -> Key {
    let key = derive(volume_key);
    zeroize::zeroize_stack::<{ 16 * 1024 }>();
    key
}

/// In a frame of its own, which the caller wipes.
#[inline(never)]
fn derive(volume_key: &VolumeKey) -> Key {
    let hmac = Hmac::<Sha256>::new_from_slice(volume_key.expose()).expect("HMAC takes a key of any length");
    Zeroizing::new(hmac.chain_update(LABEL).finalize().into_bytes().into())
}

/// Nonce, ciphertext, tag.
pub(crate) fn encrypt(key: &Key, payload: &[u8]) -> Result<Zeroizing<Vec<u8>>, RandomError> {
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(RandomError)?;
    let text = Aes256Gcm::new((&**key).into())
        .encrypt((&nonce).into(), payload)
        .expect("a payload is less than 64 GiB");
    Ok(Zeroizing::new([&nonce[..], &text].concat()))
}

pub(crate) fn decrypt(key: &Key, bytes: &[u8]) -> Result<Zeroizing<Vec<u8>>, Damage> {
    let (nonce, text) = bytes.split_first_chunk::<NONCE_BYTES>().ok_or(Damage::Ciphertext)?;
    Aes256Gcm::new((&**key).into())
        .decrypt(nonce.into(), text)
        .map(Zeroizing::new)
        .map_err(|_| Damage::Ciphertext)
}
