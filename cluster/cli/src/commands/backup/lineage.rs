//! What a wallet that joined the owner later needs for the backups from before its time: the successions, which vouch
//! for the earlier owners, and a key that it opens, which carries the earlier keys. Both come from the newest backup
//! that has them, or from the cluster. They are looked for only when the wallet alone is not enough.

use std::cell::OnceCell;
use std::io::{self, ErrorKind};

use orama_backup::age::Identity;
use orama_backup::{Backup, Catalog, Source};
use orama_protocol::backup::{BackupKey, BackupList};
use orama_wallet::Address;
use orama_wallet::owner::Owner;

use super::key;
use crate::failure::Failure;
use crate::shared::backup_client::status;
use crate::shared::connection::Connection;
use crate::shared::wallet::Wallet;

pub struct Lineage {
    pub wallet: Address,
    found: OnceCell<Vec<(Owner, Option<BackupKey>)>>,
}

impl Lineage {
    pub fn of(wallet: Address) -> Self {
        Self { wallet, found: OnceCell::new() }
    }

    /// One for each cluster whose successions include the wallet.
    fn found(&self, source: &dyn Source) -> &[(Owner, Option<BackupKey>)] {
        self.found.get_or_init(|| {
            let mut found = Vec::from_iter(self.at_cluster());
            let catalog = Catalog::read(source).unwrap_or_default();
            let mut seen = Vec::new();
            for backup in catalog.ids().rev().filter_map(|id| Backup::read(source, id, self.wallet).ok()) {
                let Some(successions) = backup.manifest.successions.as_deref() else { continue };
                if !seen.contains(&backup.key.cluster_id)
                    && let Ok(owner) = Owner::of(self.wallet, Some(successions))
                {
                    seen.push(backup.key.cluster_id.clone());
                    found.push((owner, Some(backup.key)));
                }
            }
            found
        })
    }

    fn at_cluster(&self) -> Option<(Owner, Option<BackupKey>)> {
        let gateway = Connection::of_this_run()?.with_key().ok()?;
        let owner = Owner::of(self.wallet, Some(&status(&gateway).ok()?.successions?)).ok()?;
        Some((owner, crate::shared::statement::state(&gateway).ok().as_ref().and_then(key::latest)))
    }

    /// The owner of this cluster's backups.
    pub fn owner(&self, source: &dyn Source, cluster_id: &str) -> Owner {
        let is_it = |key: &Option<BackupKey>| key.as_ref().is_some_and(|key| key.cluster_id == cluster_id);
        let found = self.found(source).iter().find(|(_, key)| is_it(key));
        found.map_or_else(|| self.wallet.into(), |(owner, _)| owner.clone())
    }

    pub fn read(&self, source: &dyn Source, id: &str) -> io::Result<Backup> {
        match Backup::read(source, id, self.wallet) {
            Err(error) if error.kind() == ErrorKind::InvalidData => self
                .found(source)
                .iter()
                .find_map(|(owner, _)| Backup::read(source, id, owner).ok())
                .ok_or(error),
            read => read,
        }
    }

    pub fn list(&self, source: &dyn Source) -> io::Result<BackupList> {
        let mut list = Catalog::read(source)?.list(source, self.wallet)?;
        let BackupList { backups, rejected } = &mut list;
        rejected.retain(|id, _| self.read(source, id).map(|backup| backups.push(backup.summary())).is_err());
        backups.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(list)
    }

    pub fn identity(
        &self,
        source: &dyn Source,
        of: &BackupKey,
        wallet: &Wallet,
    ) -> Result<Identity, Failure> {
        let failure = match wallet.open_key_of(&self.wallet, &of.sealed_identity) {
            Ok(bytes) => return Ok(Identity::from_bytes(&bytes)),
            Err(failure) => failure,
        };
        let later = self.found(source).iter().filter_map(|(_, key)| key.as_ref());
        let later = later.filter(|key| key.cluster_id == of.cluster_id && key.earlier.is_some());
        let mut carried = later.flat_map(|key| key::open(key, wallet).unwrap_or_default());
        carried.find(|identity| identity.recipient().to_string() == of.recipient).ok_or(failure)
    }
}
