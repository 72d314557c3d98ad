//! Every enrolled node's key is recoverable after a power cut of all machines: from K shares at guardians that it has
//! a tunnel to, or with a wallet while the header keeps the key sealed. A guardian that was lost or removed by force
//! is not held against the product; then the manual promises only the recovery file.

use orama_keyshare::{Envelope, Holder, K_MIN, ShareSeal, VolumeKey, combine, digest, secret_name};
use orama_wallet::SecretKey;

use super::world::{Disk, Node, World};
use super::{Verdict, list, require};
use crate::cluster::WALLETS;

/// Of a key that is sealed to one wallet.
const SEALED_DIGITS: usize = 322;

/// With `opens`, the key is also rebuilt and tried on the volume. The digests in the header keep that result true.
pub fn check(world: &World, node: &Node, opens: Option<&dyn Fn(&VolumeKey) -> bool>) -> Verdict {
    let is_excused = |it: &Node| world.is_given_up(it) || world.has_rewound(it, node);
    if node.disk != Disk::Enrolled || is_excused(node) {
        return Ok(());
    }
    let Some(split) = &node.shares else {
        let is_sound = opens.is_none_or(|opens| unsealed(node).any(|key| opens(&key)));
        require!(is_sound, "key", [node], "no wallet opens the sealed key of {node}, and it has no shares");
        return Ok(());
    };
    let (generation, k) = (split.generation(), usize::from(split.k()));
    let (mut shares, mut missing, mut hosts) = (Vec::new(), Vec::new(), vec![node]);
    for holder in split.holders() {
        let guardian = world.node(&holder.node_id);
        match share(node, holder, guardian) {
            Ok(share) => shares.push(share),
            Err(_) if guardian.is_some_and(is_excused) => {}
            Err(why) => {
                missing.push(format!("{} {why}", holder.node_id));
                hosts.extend(guardian);
            }
        }
    }
    require!(
        split.holders().len() - missing.len() >= k || world.is_removed(node),
        "key",
        hosts,
        "{node} needs {k} shares of generation {generation} and could get {}: {}",
        shares.len(),
        list(missing)
    );
    if let Some(opens) = opens.filter(|_| shares.len() >= k) {
        let seal = ShareSeal::new(&node.private_key, node.volume);
        let opened: Vec<_> =
            shares.iter().filter_map(|bytes| Envelope::decode_sealed(bytes, &seal).ok()).collect();
        let key = combine(opened.iter().map(|envelope| &envelope.share), split.k());
        let is_sound = key.is_ok_and(|key| opens(&key));
        require!(
            is_sound,
            "key",
            [node],
            "the shares of generation {generation} do not open the volume of {node}"
        );
    }
    Ok(())
}

/// The envelope that this holder would give the node, or why it would not.
pub fn share<'a>(node: &Node, holder: &Holder, guardian: Option<&'a Node>) -> Result<&'a [u8], &'static str> {
    let guardian = guardian.filter(|it| it.disk == Disk::Enrolled).ok_or("is not enrolled")?;
    node.peer(guardian).ok_or("is not its peer")?;
    guardian.peer(node).ok_or("does not have it as a peer")?;
    let name = secret_name(node.volume, node.generation());
    let secret = guardian.held.as_ref().and_then(|held| held.secret(&node.identity, &name));
    let bytes = secret.ok_or("has no share on its disk")?.share.as_slice();
    if digest(bytes) == holder.digest.0 { Ok(bytes) } else { Err("has another share") }
}

/// A share that was never acknowledged is bound to no machine, so a removal leaves it. Its split was never
/// committed, and it counts only if enough guardians have one to rebuild the key.
pub(super) fn has_usable_share(world: &World, guardian: &Node, owner: &Node) -> bool {
    let holders = || world.enrolled().filter(|it| !world.is_removed(it) && it.holds_of(owner) > 0).count();
    let is_usable = |generation: &u64| *generation <= owner.generation() || holders() >= usize::from(K_MIN);
    guardian.generations_of(owner).iter().any(is_usable)
}

fn unsealed(node: &Node) -> impl Iterator<Item = VolumeKey> {
    let open = |digits: &[u8], wallet: &[u8; 32]| {
        let sealed = orama_wallet::sealed_from_text(str::from_utf8(digits).ok()?).ok()?;
        let opened = orama_wallet::open(&SecretKey::from_bytes(wallet).ok()?, &sealed).ok()?;
        VolumeKey::from_bytes(orama_wallet::opened_key(&opened).ok()?).ok()
    };
    let sealed = node.sealed_key.iter().flat_map(|text| text.as_bytes().chunks(SEALED_DIGITS));
    sealed.flat_map(move |digits| WALLETS.iter().filter_map(move |(_, wallet)| open(digits, wallet)))
}
