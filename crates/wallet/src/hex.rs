//! Hexadecimal as wallets use it: written in lowercase, read in any case, with or without `0x`.

pub(crate) use base16ct::lower::encode_string as encode;

/// The digits behind an optional `0x`.
pub(crate) fn digits(text: &str) -> &str {
    text.strip_prefix("0x").unwrap_or(text)
}

/// Digits, without a prefix, into exactly as many bytes as `bytes` has. On false `bytes` is undefined.
#[must_use]
pub(crate) fn decode_into(digits: &[u8], bytes: &mut [u8]) -> bool {
    digits.len() == 2 * bytes.len() && base16ct::mixed::decode(digits, bytes).is_ok()
}

/// Digits, without a prefix, as bytes.
pub(crate) fn decode(digits: &str) -> Option<Vec<u8>> {
    base16ct::mixed::decode_vec(digits).ok()
}

/// Exactly `2 * N` digits, without a prefix.
pub(crate) fn decode_array<const N: usize>(digits: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    decode_into(digits.as_bytes(), &mut bytes).then_some(bytes)
}

/// Serde of a type that has `Display` and `FromStr`: as that text.
macro_rules! serde_as_text {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}
pub(crate) use serde_as_text;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_agree() {
        let bytes: Vec<u8> = (0..=255).collect();
        let text = encode(&bytes);
        assert_eq!(decode(&text).unwrap(), bytes);
        assert_eq!(decode(&text.to_uppercase()).unwrap(), bytes);
        assert_eq!(decode(""), Some(vec![]));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["0", "0g", "é", "0x00", " 00", "+1"] {
            assert_eq!(decode(text), None, "{text}");
        }
        assert_eq!(decode_array::<2>("00"), None);
        assert_eq!((digits("0x00"), digits("00"), digits("0X00")), ("00", "00", "0X00"));
    }
}
