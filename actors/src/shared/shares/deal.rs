//! Splits a volume key into Shamir shares and seals one envelope for each guardian. No I/O.

use orama_keyshare::lifecycle::Guardian;
use orama_keyshare::{
    Digest, EncodeEnvelopeError, Envelope, Holder, ShareSeal, ShareSet, ShareSetError, SplitError, Threshold,
    VolumeKey, digest, split,
};
use orama_mesh::PrivateKey;
use zeroize::Zeroizing;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DealError {
    #[error("cannot split the volume key")]
    Split(#[source] SplitError),
    #[error("cannot encode share {x}")]
    Envelope { x: u8, source: EncodeEnvelopeError },
    #[error("cannot list the holders of the shares")]
    ShareSet(#[source] ShareSetError),
}

pub(crate) type Encoded = Zeroizing<Vec<u8>>;

/// The node, volume and generation for which a key is split.
pub(crate) struct SplitFor<'a> {
    pub volume: [u8; 16],
    pub node_id: &'a str,
    /// The node's WireGuard key, to which the shares are sealed.
    pub private_key: &'a PrivateKey,
    pub generation: u64,
}

/// Splits the key. Returns the record of who holds which share, and one envelope per guardian, in their
/// order.
pub(crate) fn deal(
    key: &VolumeKey,
    threshold: Threshold,
    of: &SplitFor<'_>,
    guardians: &[Guardian],
) -> Result<(ShareSet, Vec<Encoded>), DealError> {
    let mut holders = Vec::with_capacity(guardians.len());
    let mut envelopes = Vec::with_capacity(guardians.len());
    let seal = ShareSeal::new(of.private_key.expose(), of.volume);
    let shares = split(key, threshold).map_err(DealError::Split)?;
    for (guardian, share) in guardians.iter().zip(shares) {
        let x = share.x();
        let (volume, node_id, generation) = (of.volume, of.node_id.to_owned(), of.generation);
        let envelope = Envelope { volume, node_id, generation, threshold, share };
        let encoded = envelope.encode_sealed(&seal).map_err(|source| DealError::Envelope { x, source })?;
        let digest = Digest(digest(&encoded));
        holders.push(Holder { node_id: guardian.node_id.clone(), wg_ip: guardian.wg_ip, x, digest });
        envelopes.push(encoded);
    }
    let set = ShareSet::new(of.generation, threshold, holders).map_err(DealError::ShareSet)?;
    Ok((set, envelopes))
}
