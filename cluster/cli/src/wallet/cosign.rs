//! Collects the signatures of several wallets over one text: from this wallet, from `--cosigner` keystores, and then from
//! other machines, whose signatures are pasted while the command waits.

use std::path::PathBuf;

use clap::Args;
use orama_wallet::owner::{self, Owner};
use orama_wallet::{Address, SecretKey, Signature};

use super::{Verifiers, Wallet, external, not_the_owner, open_keystore};
use crate::failure::{Exit, Failure};

#[derive(Args)]
pub struct CosignerArgs {
    /// Keystore of another of the owner's wallets; repeatable. Signatures that are still missing are read from stdin.
    #[arg(long, value_name = "FILE")]
    cosigner: Vec<PathBuf>,
    /// File with the password of each --cosigner, in the same order; without it, the CLI prompts.
    #[arg(long, value_name = "FILE", requires = "cosigner")]
    cosigner_password_file: Vec<PathBuf>,
}

#[derive(Default)]
pub(super) struct Cosigners(pub(super) Vec<SecretKey>);

impl Cosigners {
    pub fn open(args: &CosignerArgs) -> Result<Self, Failure> {
        let open = |(index, path): (usize, &PathBuf)| {
            open_keystore(path, args.cosigner_password_file.get(index).map(PathBuf::as_path))
        };
        args.cosigner.iter().enumerate().map(open).collect::<Result<_, _>>().map(Self)
    }
}

impl Wallet {
    /// The owner's signature. If the owner has several wallets, this one must be among them, and signs first.
    pub fn sign_for(&self, owner: &Owner, text: &str) -> Result<String, Failure> {
        Ok(owner::join(&self.signatures_for(owner, text, Verifiers::Any)?))
    }

    /// The same, wallet by wallet.
    pub fn signatures_for(
        &self,
        owner: &Owner,
        text: &str,
        verifiers: Verifiers,
    ) -> Result<Vec<Signature>, Failure> {
        if let [only] = owner.wallets() {
            // After a succession, this wallet may be the former owner's, which only decrypts.
            let cosigner = self.cosigners.0.iter().find(|key| key.public_key().address() == *only);
            return Ok(vec![
                cosigner.map_or_else(|| self.approve_as(only, text, verifiers), |key| Ok(key.sign(text)))?,
            ]);
        }
        self.collect(text, verifiers, &|signers| {
            let absent = owner.wallets().iter().copied().filter(|wallet| !signers.contains(wallet));
            absent.filter(|_| signers.len() < owner.threshold()).collect()
        })
    }

    /// Asks until `missing`, which names the wallets whose signature would help, names none.
    pub fn collect(
        &self,
        text: &str,
        verifiers: Verifiers,
        missing: &dyn Fn(&[Address]) -> Vec<Address>,
    ) -> Result<Vec<Signature>, Failure> {
        let first = self.approve(text, verifiers)?;
        let own = first.recover(text).map_err(|error| Failure::because(Exit::Failed, &error))?.address();
        if !missing(&[]).contains(&own) {
            return Err(
                not_the_owner(&format!("it is {own}")).next("use a wallet that `orama owner show` lists")
            );
        }
        let (mut signatures, mut signers) = (vec![first], vec![own]);
        loop {
            let wanted = missing(&signers);
            if wanted.is_empty() {
                return Ok(signatures);
            }
            let mut local = self.cosigners.0.iter().map(|key| (key, key.public_key().address()));
            let (signature, signer) = match local.find(|(_, address)| wanted.contains(address)) {
                Some((key, address)) => (key.sign(text), address),
                None => external::cosign(&wanted, text, verifiers.summary(text)?.as_deref())?,
            };
            signatures.push(signature);
            signers.push(signer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_wallet_decrypts_and_the_current_one_signs_whichever_is_the_cosigner() {
        let key = |byte| SecretKey::from_bytes(&[byte; 32]).unwrap();
        let sealed = orama_wallet::seal_key(&key(1).public_key(), &[7; 32]).unwrap();
        let (former, current) = (key(1).public_key().address(), key(2).public_key().address());
        for (first, second) in [(1, 2), (2, 1)] {
            let wallet = Wallet { cosigners: Cosigners(vec![key(second)]), ..Wallet::from(key(first)) };
            assert_eq!(*wallet.open_key_of(&former, &sealed).unwrap(), [7; 32]);
            wallet.signatures_for(&current.into(), "unlock", Verifiers::Any).unwrap()[0]
                .verify("unlock", &current)
                .unwrap();
        }
        assert!(Wallet::from(key(2)).open_key_of(&former, &sealed).is_err());
    }
}
