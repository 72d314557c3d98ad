//! Bech32 (BIP 173) for age's 32-byte keys.

use zeroize::Zeroizing;

const ALPHABET: &[u8; 32] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const GENERATOR: [u32; 5] = [0x3b6a_57b2, 0x2650_8e6d, 0x1ea1_19fa, 0x3d42_33dd, 0x2a14_62b3];
/// 256 bits in groups of five.
const GROUPS: usize = 52;

/// `prefix` is in lower case.
pub fn encode(prefix: &str, key: &[u8; 32]) -> Zeroizing<String> {
    let bit = |index: usize| key.get(index / 8).map_or(0, |byte| (byte >> (7 - index % 8)) & 1);
    let mut groups = Zeroizing::new([0; GROUPS + 6]);
    for index in 0..GROUPS * 5 {
        groups[index / 5] |= bit(index) << (4 - index % 5);
    }
    let expanded =
        prefix.bytes().map(|byte| byte >> 5).chain([0]).chain(prefix.bytes().map(|byte| byte & 31));
    let checksum = 1 ^ expanded.chain(groups.iter().copied()).fold(1_u32, |sum, group| {
        let shifted = ((sum & 0x1ff_ffff) << 5) ^ u32::from(group);
        GENERATOR.iter().zip(25..).fold(shifted, |next, (term, bit)| next ^ (term * ((sum >> bit) & 1)))
    });
    for (index, group) in groups[GROUPS..].iter_mut().enumerate() {
        *group = ((checksum >> (5 * (5 - index))) & 31) as u8;
    }
    let mut text = Zeroizing::new(String::with_capacity(prefix.len() + 1 + groups.len()));
    text.extend([prefix, "1"]);
    text.extend(groups.iter().map(|group| char::from(ALPHABET[usize::from(*group)])));
    text
}

/// Accepts exactly what [`encode`] writes. For public keys: it does not take constant time.
pub fn decode(prefix: &str, text: &str) -> Option<[u8; 32]> {
    let digits = text.strip_prefix(prefix)?.strip_prefix('1')?.as_bytes();
    let mut key = [0; 32];
    for index in 0..256 {
        let digit = digits.get(index / 5)?;
        let group = ALPHABET.iter().position(|known| known == digit)? as u8;
        key[index / 8] |= ((group >> (4 - index % 5)) & 1) << (7 - index % 8);
    }
    (*encode(prefix, &key) == text).then_some(key)
}
