use orama_wallet::{SecretKey, Signature};

use crate::{Hash, Manifest, RecipeFile, Root, Trust, Uki};

pub fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap()
}

/// The same signature in the form that wallets do not write: n - s, and the other v.
pub fn high_s(signature: &Signature) -> [u8; 65] {
    const ORDER: [u8; 32] = [
        255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 254, 186, 174, 220, 230,
        175, 72, 160, 59, 191, 210, 94, 140, 208, 54, 65, 65,
    ];
    let mut bytes = signature.to_bytes();
    let mut borrow = 0;
    for at in (0..32).rev() {
        let value = i16::from(ORDER[at]) - i16::from(bytes[32 + at]) - borrow;
        borrow = i16::from(value < 0);
        bytes[32 + at] = (value + 256 * borrow) as u8;
    }
    bytes[64] = 55 - bytes[64];
    bytes
}

pub fn manifest() -> Manifest {
    let recipe = |base| RecipeFile { base, sha256: Hash::of(b"recipe"), bytes: 100, fetched_bytes: 1000 };
    Manifest {
        format: 1,
        version: "1.1.0".into(),
        sequence: 2,
        arch: "amd64".into(),
        channel: None,
        flavour: None,
        published: 1_000,
        expires: 2_000,
        previous: Some(Hash::of(b"before")),
        minimum: 1,
        root: Root { root_hash: Hash::of(b"root"), salt: "00ff".into(), data_blocks: 300 },
        uki: Uki { sha256: Hash::of(b"uki"), bytes: 5000 },
        trust: Trust { threshold: 1, signers: vec![key(1).public_key().address()] },
        recipes: vec![recipe(None), recipe(Some(Hash::of(b"old root")))],
        notes: "A fix.".into(),
    }
}
