//! The volume's UUID as 16 bytes and as the text that LUKS2 headers carry. No other UUID version than 4 is made here.

pub(crate) use base16ct::lower::encode_string as hex;

/// Canonical text, lowercase with dashes, as `cryptsetup luksUUID` prints it.
pub fn uuid_text(uuid: [u8; 16]) -> String {
    let hex = hex(&uuid);
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// Reads the canonical text back; anything else is `None`.
pub(crate) fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let dashes_in_place = text.len() == 36 && [8, 13, 18, 23].iter().all(|&at| text.as_bytes()[at] == b'-');
    if !dashes_in_place {
        return None;
    }
    let digits: String = text.chars().filter(|&c| c != '-').collect();
    parse_hex(&digits)
}

/// Turns 16 random bytes into a version 4 UUID (RFC 9562).
pub(crate) fn version_4(mut random: [u8; 16]) -> [u8; 16] {
    random[6] = (random[6] & 0x0f) | 0x40;
    random[8] = (random[8] & 0x3f) | 0x80;
    random
}

/// Exactly `2 * N` lowercase hex digits; uppercase is refused so that every value has one text.
pub(crate) fn parse_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    let length = base16ct::lower::decode(text, &mut bytes).ok()?.len();
    (length == N).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_agree() {
        let uuid = version_4([0xff; 16]);
        assert_eq!(uuid_text(uuid), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(parse_uuid(&uuid_text(uuid)), Some(uuid));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "ffffffffffff4fffbfffffffffffffff", "FFFFFFFF-ffff-4fff-bfff-ffffffffffff", "é-"] {
            assert_eq!(parse_uuid(text), None, "{text}");
        }
        assert_eq!(parse_hex::<2>("00F0"), None);
        assert_eq!(parse_hex::<2>("00f"), None);
    }
}
