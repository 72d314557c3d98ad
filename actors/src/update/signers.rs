//! Computes who may sign releases after the owner has changed. This module does no I/O.

use orama_release::Trust;
use orama_wallet::owner::Owner;

/// Returns the owner's wallets as the signers. This applies to an image that names no release signers.
pub fn of_owner(owner: &Owner) -> Trust {
    Trust { threshold: owner.threshold() as u8, signers: owner.wallets().to_vec() }
}

/// Returns the signers that the image names, with wallets that have left the owner replaced by current ones.
pub fn following(named: &Trust, owner: &Owner) -> Trust {
    let former = owner.former();
    let mut signers = Vec::from_iter(named.signers.iter().copied().filter(|it| !former.contains(it)));
    let (vacant, mut threshold) = (named.signers.len() - signers.len(), named.threshold);
    if vacant > 0 && signers.iter().all(|signer| owner.has(signer)) {
        (signers, threshold) = (owner.wallets().to_vec(), threshold.max(owner.threshold() as u8));
    } else {
        // Each departed signer is replaced by at most one wallet, so that the owner cannot outvote the
        // others.
        let successors = owner.wallets().iter().rev().filter(|wallet| !named.signers.contains(wallet));
        signers.extend(successors.take(vacant));
    }
    Trust { threshold: threshold.min(signers.len() as u8), signers }
}

#[cfg(test)]
#[path = "signers_tests.rs"]
mod tests;
