//! The backup key: making one that the owner's wallets open, and `orama backup init`.

use orama_backup::age::Identity;
use orama_backup::earlier;
use orama_protocol::backup::{BackupKey, BackupStatus};
use orama_protocol::statement::{Body as _, ClusterStatements};
use orama_wallet::owner::Owner;
use orama_wallet::sealing::seal_to_owner;
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::backup_client::{owner, status};
use crate::shared::statement;
use crate::shared::wallet::{SealingKey, Wallet, WalletArgs};
use crate::text;

pub fn init(rotate: bool, wallet: &WalletArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let BackupStatus { recipient, key_outdated, .. } = status(gateway)?;
    let recipient = match recipient.filter(|_| !rotate && !key_outdated) {
        Some(recipient) => text::printable(&recipient, 80),
        None => replace_key(gateway, &Wallet::find(wallet)?, output)?,
    };
    output.answer(&json!({ "recipient": recipient }), &format!("backups are encrypted to {recipient}"));
    Ok(())
}

/// The cluster's latest key, whether the gateway uses it or not.
pub fn latest(state: &ClusterStatements) -> Option<BackupKey> {
    orama_config::statement::body(state.latest(BackupKey::KIND)?).ok()
}

/// Its identity, then those of the keys before it.
pub fn open(key: &BackupKey, wallet: &Wallet) -> Result<Vec<Identity>, Failure> {
    Ok(earlier::identities(key, Identity::from_bytes(&*wallet.open_key(&key.sealed_identity)?)))
}

/// Returns the new key's recipient.
pub fn replace_key(gateway: &Gateway, wallet: &Wallet, output: &Output) -> Result<String, Failure> {
    let failed = |error: &dyn std::error::Error| Failure::because(Exit::Failed, error);
    let (found, state) = (status(gateway)?, statement::state(gateway)?);
    let identity = Identity::generate().map_err(|error| failed(&error))?;
    let known = owner(&found)?;
    let sealed =
        known.as_ref().and_then(|owner| Some((owner.clone(), seal_to_owner(owner, identity.expose())?)));
    let (owner, sealed_identity, earlier) = match sealed {
        Some((owner, sealed)) => {
            let sealed = sealed.map_err(|error| failed(&error))?;
            prove(&sealed, &identity, wallet)?;
            (owner, sealed, carried(&identity, &state, wallet, output)?)
        }
        None => {
            let sealing = SealingKey::prove(wallet, known.map(|owner| owner.founder()).as_ref(), output)?;
            (Owner::from(sealing.owner()), sealing.seal(identity.expose())?, None)
        }
    };
    let key = BackupKey {
        cluster_id: found.cluster_id,
        recipient: identity.recipient().to_string(),
        signer: found.signer,
        sealed_identity,
        owner: Some(owner.number()).filter(|number| *number > 0),
        earlier,
    };
    // Signed even where the nodes ask for no signature: a restore trusts nothing else.
    let (draft, _) = statement::following(&state, &key)?;
    statement::send(gateway, &statement::signed(draft, wallet, &owner, Some(gateway), output)?)?;
    if status(gateway)?.recipient.as_ref() != Some(&key.recipient) {
        return Err(Failure::new(Exit::Failed, "cannot set the backup key: the gateway does not use it")
            .next("use the wallet that the gateway's [owner] section names"));
    }
    Ok(key.recipient)
}

/// The successions name the keys to seal to, and this wallet's may be lost.
fn prove(sealed: &str, identity: &Identity, wallet: &Wallet) -> Result<(), Failure> {
    let why = match wallet.open_key(sealed) {
        Ok(opened) if *opened == *identity.expose() => return Ok(()),
        Ok(_) => "it decrypted it to something else".to_owned(),
        Err(failure) if failure.exit == Exit::Usage => return Err(failure),
        Err(failure) => failure.what().to_owned(),
    };
    Err(Failure::new(Exit::Failed, format!("cannot set a backup key that this wallet does not open: {why}")).next(
        "use one of the owner's wallets; if its sealing key is lost, run `orama owner key` and `orama owner replace ADDRESS KEY`",
    ))
}

/// A wallet that cannot open the former key must still be able to replace it: the other may be lost.
fn carried(
    new: &Identity,
    state: &ClusterStatements,
    wallet: &Wallet,
    output: &Output,
) -> Result<Option<String>, Failure> {
    let Some(former) = latest(state) else { return Ok(None) };
    match open(&former, wallet) {
        Ok(identities) => {
            earlier::carry(new, &identities).map(Some).map_err(|error| Failure::because(Exit::Failed, &error))
        }
        // A mistyped passphrase.
        Err(failure) if failure.exit == Exit::Usage => Err(failure),
        Err(failure) => {
            output.warning(&format!(
                "earlier backups will open only with the wallets of their time: {}",
                failure.what()
            ));
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_wallet::{SecretKey, seal_key};

    use super::*;

    #[test]
    fn no_backup_key_is_sealed_to_a_key_that_is_lost() {
        let (identity, key) =
            (Identity::generate().unwrap(), |byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let proven = |to| {
            prove(&seal_key(&key(to).public_key(), identity.expose()).unwrap(), &identity, &key(1).into())
        };
        assert!(proven(1).is_ok() && proven(2).unwrap_err().what().contains("does not open"));
    }
}
