//! For the tests of this and other packages: a store in memory, and a cluster with a database and pins.

use std::collections::BTreeMap;
use std::io::{Cursor, Error, ErrorKind, Read, Result};
use std::sync::{Mutex, MutexGuard};

use orama_protocol::Redacted;
use orama_protocol::backup::{BackupKey, Summary};
use orama_wallet::{Address, SecretKey};

use crate::age::Identity;
use crate::pins::Pin;
use crate::{Backup, ClusterKeys, PutError, Sink, Source, Writer};

#[derive(Default)]
pub struct Memory(Mutex<BTreeMap<String, Vec<u8>>>);

impl Memory {
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.0.lock().unwrap()
    }

    pub fn delete(&self, key: &str) -> Result<()> {
        self.objects().remove(key);
        Ok(())
    }
}

impl Source for Memory {
    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> Result<()>) -> Result<()> {
        self.objects().keys().filter(|key| key.starts_with(prefix)).try_for_each(|key| each(key))
    }

    fn open(&self, key: &str) -> Result<Box<dyn Read + '_>> {
        Ok(Box::new(Cursor::new(self.objects().get(key).ok_or(ErrorKind::NotFound)?.clone())))
    }
}

impl Sink for Memory {
    fn put(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes)?;
        self.objects().insert(key.into(), bytes);
        Ok(())
    }

    fn stored(&self) -> Option<&dyn Source> {
        Some(self)
    }
}

pub struct Cluster {
    pub id: String,
    pub identity: Identity,
    wallet: SecretKey,
    keys: ClusterKeys,
}

impl Cluster {
    /// All keys follow from these two numbers, which must not be 0.
    pub fn new(wallet: u8, cluster: u8) -> Self {
        Self {
            id: format!("{cluster:02x}").repeat(8),
            identity: Identity::from_bytes(&[cluster; 32]),
            wallet: SecretKey::from_bytes(&[wallet; 32]).unwrap(),
            keys: ClusterKeys::derive(&Redacted::new(format!("{wallet} {cluster}"))).unwrap(),
        }
    }

    pub fn owner(&self) -> Address {
        self.wallet.public_key().address()
    }

    pub fn writer<'a>(&'a self, sink: &'a dyn Sink, at: i64) -> Writer<'a> {
        let key = BackupKey {
            cluster_id: self.id.clone(),
            recipient: self.identity.recipient().to_string(),
            signer: self.keys.signer().to_string(),
            sealed_identity: orama_wallet::seal_key(&self.wallet.public_key(), self.identity.expose())
                .unwrap(),
            owner: None,
            earlier: None,
        };
        let mut key = orama_config::statement::draft(&self.id, 1, &key).unwrap();
        key.signatures.push(self.wallet.sign(&key.text()).to_string());
        Writer::begin(sink, &self.keys, key, "example".into(), jiff::Timestamp::from_second(at).unwrap())
            .unwrap()
    }

    /// Writes the parts `rqlite` and `pins`. The content of each pin is its CID.
    pub fn back_up(&self, sink: &dyn Sink, at: i64, database: &[u8], cids: &[&str]) -> Result<Summary> {
        let cause = |(PutError::Source(error) | PutError::Sink(error))| error;
        let pins: Vec<_> = cids.iter().map(|cid| Pin { cid: (*cid).into(), ..Pin::default() }).collect();
        let mut writer = self.writer(sink, at);
        writer.part("rqlite", "rqlite", database).map_err(cause)?;
        let mut content = writer.begin_pins();
        pins.iter().try_for_each(|pin| content.add(pin).map(drop))?;
        writer.claim("pins", &mut content, true)?;
        for pin in &pins {
            if content.lacks(pin) {
                writer.content(&mut content, pin, pin.cid.as_bytes()).map_err(cause)?;
            }
        }
        writer.end_pins("pins", content, pins.into_iter().map(Ok)).map_err(cause)?;
        writer.finish()
    }

    /// The database and the content of each pin, verified.
    pub fn read(&self, source: &dyn Source, id: &str) -> Result<(Vec<u8>, Vec<String>)> {
        let backup = Backup::read(source, id, self.owner())?;
        let (mut parts, mut contents) = ([Vec::new(), Vec::new()], Vec::new());
        for (part, bytes) in backup.manifest.parts.iter().zip(&mut parts) {
            backup.open_part(source, &self.identity, part)?.read_to_end(bytes)?;
        }
        backup.for_each_reference(source, &mut |_| {})?;
        let [database, list] = parts;
        backup.for_each_pin(source, &self.identity, &list, |_, content| {
            contents.push(std::io::read_to_string(content.ok_or(ErrorKind::NotFound)?)?);
            Ok::<_, Error>(())
        })?;
        Ok((database, contents))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_object_is_needed_and_none_can_be_changed_or_replaced() {
        let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
        let id = cluster.back_up(&store, 0, b"secret rows", &["secret-a", "secret-b"]).unwrap().id;
        assert_eq!(cluster.read(&store, &id).unwrap().0, b"secret rows");
        let objects = store.objects().clone();
        let mut stranger = Vec::new();
        let file = crate::age::encrypt(cluster.identity.recipient(), None, &b"secret-a"[..]);
        file.unwrap().read_to_end(&mut stranger).unwrap();
        for (key, bytes) in &objects {
            assert!(!key.contains("secret") && !String::from_utf8_lossy(bytes).contains("secret"), "{key}");
            let mut flipped = bytes.clone();
            flipped[bytes.len() / 2] ^= 1;
            let others = objects.values().filter(|other| *other != bytes).cloned();
            for wrong in
                [flipped, bytes[..bytes.len() - 2].to_vec(), stranger.clone()].into_iter().chain(others)
            {
                store.objects().insert(key.clone(), wrong);
                assert_eq!(cluster.read(&store, &id).unwrap_err().kind(), ErrorKind::InvalidData, "{key}");
            }
            store.delete(key).unwrap();
            assert!(cluster.read(&store, &id).is_err(), "{key}");
            store.objects().insert(key.clone(), bytes.clone());
        }
    }

    #[test]
    fn a_manifest_counts_only_under_its_own_id_from_the_signer_that_the_owner_named() {
        let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
        let id = cluster.back_up(&store, 0, b"rows", &[]).unwrap().id;
        let why = |id: &str, owner: Address| Backup::read(&store, id, owner).unwrap_err().to_string();
        assert!(why(&id, Cluster::new(2, 1).owner()).contains("not signed by the wallet"));

        let genuine = Backup::read(&store, &id, cluster.owner()).unwrap().manifest;
        let key = format!("backups/{id}/manifest.json");
        let replayed = store.objects()[&key].clone();
        store.objects().insert("backups/newer/manifest.json".into(), replayed);
        assert!(why("newer", cluster.owner()).contains("belongs to another backup"));
        store.objects().insert(key, genuine.sign(&SecretKey::generate().unwrap()));
        assert!(why(&id, cluster.owner()).contains("the cluster did not sign it"));
    }

    #[test]
    fn a_later_wallet_accepts_backups_through_the_successions_and_opens_them_through_a_later_key() {
        use orama_wallet::owner::{Holder, Owner, Succession};
        let (store, old, mut new) = (Memory::default(), Cluster::new(1, 1), Cluster::new(2, 1));
        new.identity = Identity::from_bytes(&[9; 32]);
        let holders = vec![Holder { wallet: new.owner(), seal_to: new.wallet.public_key() }];
        let cluster = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
        let next = Succession::new((&Owner::from(old.owner()), cluster), (1, holders), []).unwrap();
        let owner = next.signed(&[&old, &new].map(|it| it.wallet.sign(&next.text()))).unwrap();
        let before = old.back_up(&store, 0, b"rows", &[]).unwrap().id;
        // Made after the succession, before the key was replaced.
        let between = old.writer(&store, 1).with_successions(owner.successions()).finish().unwrap().id;

        let accepts = |id: &str, by: Owner| Backup::read(&store, id, by).is_ok();
        assert!(!accepts(&before, new.owner().into()) && accepts(&before, owner.clone()));
        assert!(
            accepts(&between, new.owner().into()) && !accepts(&between, Cluster::new(3, 1).owner().into())
        );
        let stranger = Cluster::new(3, 1);
        let forged = stranger.writer(&store, 2).with_successions(owner.successions()).finish().unwrap().id;
        assert!(!accepts(&forged, new.owner().into()) && !accepts(&forged, owner.clone()));

        let earlier =
            Some(crate::earlier::carry(&new.identity, std::slice::from_ref(&old.identity)).unwrap());
        let key = BackupKey { earlier, ..Backup::read(&store, &before, &owner).unwrap().key };
        let opened = |with: u8| {
            let found = crate::earlier::identities(&key, Identity::from_bytes(&[with; 32]));
            Vec::from_iter(found.iter().map(|identity| identity.expose()[0]))
        };
        assert_eq!((opened(9), opened(1)), (vec![9, 1], vec![1]));
    }

    #[test]
    fn content_is_stored_once() {
        let (store, cluster) = (Memory::default(), Cluster::new(1, 1));
        cluster.back_up(&store, 0, b"rows", &["a"]).unwrap();
        let before = store.objects().clone();
        let id = cluster.back_up(&store, 1, b"rows", &["a", "b"]).unwrap().id;
        assert!(before.iter().all(|(key, bytes)| store.objects()[key] == *bytes), "encrypting again differs");
        assert_eq!(cluster.read(&store, &id).unwrap().1, ["a", "b"]);
    }
}
