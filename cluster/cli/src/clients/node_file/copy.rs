//! Converts between a recovery file and the copy that the cluster keeps.
//!
//! The copy is encrypted under the volume key that it carries. A forger can therefore only direct a key that they
//! already have to a machine of theirs.

use std::path::Path;

use orama_protocol::keys::RecoveryCopy;
use orama_wallet::{Derived, open_between, seal_between};

use super::{NodeFile, VERSION};
use crate::failure::{Exit, Failure};

impl NodeFile {
    /// Encrypts this file for the cluster. `key` is the volume key that the wallet has decrypted from it.
    pub fn into_copy(mut self, key: &[u8; 32]) -> Result<RecoveryCopy, Failure> {
        let operator_key = self.operator_key()?.public().to_string();
        let sealed_key = self.recovery.as_mut().map(|it| std::mem::take(&mut it.sealed_key));
        let mut copy = RecoveryCopy {
            public_key: self.wireguard_public_key.to_string(),
            operator_key,
            sealed_key: sealed_key.ok_or_else(|| self.wrong("it has no recovery key"))?,
            file: String::new(),
        };
        let text = self.to_text(Path::new(&self.node_id))?;
        let file = seal_between(&Derived::FileKey.of(key), &copy.info(), text.as_bytes());
        copy.file = file.map_err(|error| Failure::because(Exit::Failed, &error))?;
        Ok(copy)
    }

    /// Decrypts the copy with the volume key that the wallet has unsealed from it. Returns `None` if the copy
    /// is damaged or forged.
    pub fn from_copy(copy: &RecoveryCopy, key: &[u8; 32]) -> Option<Self> {
        let text = open_between(&Derived::FileKey.of(key), &copy.info(), &copy.file).ok()?;
        let mut file: Self = toml::from_str(str::from_utf8(&text).ok()?).ok()?;
        // Always use the sealed key that yielded `key`. With any other, or none, a later unlock would have
        // the wallet decrypt a ciphertext of the forger's choice.
        file.recovery.as_mut()?.sealed_key.clone_from(&copy.sealed_key);
        let is_valid = file.version == VERSION && file.node_id == orama_protocol::node_id(file.wg_ip);
        (is_valid && file.is_copied_in(copy)).then_some(file)
    }

    /// Whether this file and `copy` reach the same node with the same operator's WireGuard key. Replacing the
    /// volume key also changes that WireGuard key.
    pub fn is_copied_in(&self, copy: &RecoveryCopy) -> bool {
        self.wireguard_public_key.to_string() == copy.public_key
            && self.operator_key().is_ok_and(|key| key.public().to_string() == copy.operator_key)
    }
}

#[cfg(test)]
mod tests {
    use super::super::SealedKey;
    use super::super::tests::file;
    use super::*;

    const KEY: [u8; 32] = [9; 32];

    fn recovery_file() -> NodeFile {
        NodeFile { recovery: Some(SealedKey { volume: "v".into(), sealed_key: "aa".into() }), ..file() }
    }

    #[test]
    fn a_copy_gives_the_same_file_and_no_field_of_it_can_be_changed() {
        let (file, path) = (recovery_file(), Path::new(""));
        let text = file.to_text(path).unwrap();
        let copy = file.into_copy(&KEY).unwrap();
        assert!(copy.is_well_formed());
        assert_eq!(NodeFile::from_copy(&copy, &KEY).unwrap().to_text(path).unwrap(), text);
        assert!(NodeFile::from_copy(&copy, &[8; 32]).is_none());
        let fields = serde_json::json!(copy);
        for (name, value) in fields.as_object().unwrap() {
            let mut changed = fields.clone();
            changed[name] = format!("00{}", value.as_str().unwrap()).into();
            assert!(NodeFile::from_copy(&serde_json::from_value(changed).unwrap(), &KEY).is_none(), "{name}");
        }
    }

    #[test]
    fn a_file_from_a_copy_has_only_the_sealed_key_that_opened_the_copy() {
        let opened = |inner: NodeFile| {
            let mut copy = RecoveryCopy {
                public_key: inner.wireguard_public_key.to_string(),
                operator_key: inner.operator_key().unwrap().public().to_string(),
                sealed_key: "bb".into(),
                file: String::new(),
            };
            let text = inner.to_text(Path::new("")).unwrap();
            copy.file = seal_between(&Derived::FileKey.of(&KEY), &copy.info(), text.as_bytes()).unwrap();
            NodeFile::from_copy(&copy, &KEY).map(|file| file.recovery.unwrap().sealed_key)
        };
        assert_eq!(opened(recovery_file()).as_deref(), Some("bb"));
        assert_eq!(opened(file()), None);
    }
}
