//! Who signs releases after the owner has changed. Pure.

use orama_release::Trust;
use orama_wallet::owner::Owner;

/// For an image that names no signers.
pub fn of_owner(owner: &Owner) -> Trust {
    Trust { threshold: owner.threshold() as u8, signers: owner.wallets().to_vec() }
}

/// The signers that an image names, without the wallets that have left the owner.
pub fn following(named: &Trust, owner: &Owner) -> Trust {
    let former = owner.former();
    let mut signers = Vec::from_iter(named.signers.iter().copied().filter(|it| !former.contains(it)));
    let (vacant, mut threshold) = (named.signers.len() - signers.len(), named.threshold);
    if vacant > 0 && signers.iter().all(|signer| owner.has(signer)) {
        (signers, threshold) = (owner.wallets().to_vec(), threshold.max(owner.threshold() as u8));
    } else {
        // One for one, so that the owner does not outvote the other signers.
        let successors = owner.wallets().iter().rev().filter(|wallet| !named.signers.contains(wallet));
        signers.extend(successors.take(vacant));
    }
    Trust { threshold: threshold.min(signers.len() as u8), signers }
}

#[cfg(test)]
#[path = "signers_tests.rs"]
mod tests;
