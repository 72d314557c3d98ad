//! Collects the signatures of several wallets over one text: from this wallet, from `--cosigner` keystores, and then from
//! other machines, whose signatures are pasted while the command waits.

use std::path::PathBuf;

use clap::Args;
use orama_wallet::owner::{self, Owner};
use orama_wallet::{Address, SecretKey, Signature};

use super::{Signer, Wallet, external, not_the_owner, open_keystore};
use crate::failure::{Exit, Failure};

#[derive(Args, Clone)]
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
        Ok(owner::join(&self.signatures_for(owner, text)?))
    }

    /// The same, wallet by wallet.
    pub fn signatures_for(&self, owner: &Owner, text: &str) -> Result<Vec<Signature>, Failure> {
        let missing = |signers: &[Address]| -> Vec<Address> {
            let absent = owner.wallets().iter().copied().filter(|wallet| !signers.contains(wallet));
            let signed = owner.wallets().iter().filter(|wallet| signers.contains(wallet)).count();
            absent.filter(|_| signed < owner.threshold()).collect()
        };
        self.check_cosigners(owner, &missing)?;
        if let [only] = owner.wallets() {
            // After a succession, this wallet may be the former owner's, which only decrypts.
            let cosigner = self.cosigners.0.iter().find(|key| key.public_key().address() == *only);
            return Ok(vec![cosigner.map_or_else(|| self.sign_as(only, text), |key| Ok(key.sign(text)))?]);
        }
        self.collect(text, &missing)
    }

    /// Before anything is signed, reports each `--cosigner` whose signature would not count. That is an error if a
    /// signature would then be missing. Otherwise the keystore may be there to decrypt, as a former owner's is.
    pub fn check_cosigners(
        &self,
        owner: &Owner,
        missing: &dyn Fn(&[Address]) -> Vec<Address>,
    ) -> Result<(), Failure> {
        let given = Vec::from_iter(self.cosigners.0.iter().map(|key| key.public_key().address()));
        if given.is_empty() {
            return Ok(());
        }
        let mut signers = Vec::from_iter(self.known_address()?);
        let is_short = !missing(&[&signers[..], &given[..]].concat()).is_empty();
        for address in given {
            let why = if signers.contains(&address) {
                "is given twice"
            } else if missing(&[]).contains(&address) || owner.ever_had(&address) {
                signers.push(address);
                continue;
            } else {
                "is not one of the owner's wallets"
            };
            if is_short {
                return Err(Failure::new(
                    Exit::Unauthorized,
                    format!("cannot sign: the --cosigner {address} {why}"),
                )
                .next("give the keystore of another wallet that `orama owner show` lists"));
            }
            crate::output::warn(&format!("the --cosigner {address} {why}, and does not sign"));
        }
        Ok(())
    }

    /// None for `rw`, which would have to sign for it.
    pub fn known_address(&self) -> Result<Option<Address>, Failure> {
        (!matches!(self.signer, Signer::Program(_))).then(|| self.address()).transpose()
    }

    /// Asks until `missing`, which names the wallets whose signature would help, names none.
    pub fn collect(
        &self,
        text: &str,
        missing: &dyn Fn(&[Address]) -> Vec<Address>,
    ) -> Result<Vec<Signature>, Failure> {
        let check = |own: Address| match missing(&[]).contains(&own) {
            true => Ok(()),
            false => {
                Err(not_the_owner(&format!("it is {own}")).next("use a wallet that `orama owner show` lists"))
            }
        };
        self.known_address()?.map_or(Ok(()), check)?;
        let first = self.approve(text)?;
        let own = first.recover(text).map_err(|error| Failure::because(Exit::Failed, &error))?.address();
        check(own)?;
        let (mut signatures, mut signers) = (vec![first], vec![own]);
        loop {
            let wanted = missing(&signers);
            if wanted.is_empty() {
                return Ok(signatures);
            }
            let mut local = self.cosigners.0.iter().map(|key| (key, key.public_key().address()));
            let (signature, signer) = match local.find(|(_, address)| wanted.contains(address)) {
                Some((key, address)) => (key.sign(text), address),
                None => external::cosign(&wanted, text, orama_wallet::summary(text).as_deref())?,
            };
            signatures.push(signature);
            signers.push(signer);
        }
    }
}

#[cfg(test)]
#[path = "cosign_tests.rs"]
mod tests;
