//! Decodes text as editors and shells save it: UTF-8, or UTF-16 behind its byte order mark, with LF or CRLF.
//! The text may be a secret, so every buffer is zeroized and none is ever reallocated.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use encoding_rs::{DecoderResult, UTF_8};
use zeroize::Zeroizing;

/// Size of the first buffer, in bytes. At least that of the standard library's `BufReader`, which then reads past its
/// own buffer and keeps no copy.
const FIRST_BUFFER_BYTES: usize = 16 << 10;

/// Reads a text file of at most `limit_bytes` and returns it with LF line endings and no byte order mark.
pub fn read_text(path: &Path, limit_bytes: u64) -> io::Result<String> {
    read_secret(path, limit_bytes).map(|mut text| std::mem::take(&mut *text))
}

/// Like [`read_text`], for a file that holds a secret. A final newline is kept.
pub fn read_secret(path: &Path, limit_bytes: u64) -> io::Result<Zeroizing<String>> {
    read_secret_from(File::open(path)?, limit_bytes)
}

/// Like [`read_secret`], from any source, such as standard input.
pub fn read_secret_from(source: impl Read, limit_bytes: u64) -> io::Result<Zeroizing<String>> {
    decode(&read_bytes_from(source, limit_bytes)?).ok_or_else(|| {
        io::Error::new(
            ErrorKind::InvalidData,
            "it is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8",
        )
    })
}

/// Reads a secret of at most `limit_bytes` as it is.
pub fn read_bytes_from(source: impl Read, limit_bytes: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    let bytes = read_to_end(source.take(limit_bytes.saturating_add(1)))?;
    if bytes.len() as u64 > limit_bytes {
        let why = format!("it is larger than the limit of {limit_bytes} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// `Read::read_to_end` would leave a copy behind each time its vector grows.
fn read_to_end(mut source: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut buffer = Zeroizing::new(vec![0; FIRST_BUFFER_BYTES]);
    let mut filled = 0;
    loop {
        if filled == buffer.len() {
            let mut larger = Zeroizing::new(vec![0; 2 * filled]);
            larger[..filled].copy_from_slice(&buffer);
            buffer = larger;
        }
        match source.read(&mut buffer[filled..]) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.truncate(filled);
    Ok(buffer)
}

/// Returns `None` for bytes that are not text: those that are malformed or have a NUL.
fn decode(bytes: &[u8]) -> Option<Zeroizing<String>> {
    // A byte order mark overrides the decoder's encoding, and is dropped.
    let mut decoder = UTF_8.new_decoder();
    let capacity_bytes = decoder.max_utf8_buffer_length_without_replacement(bytes.len())?;
    let mut text = Zeroizing::new(String::with_capacity(capacity_bytes));
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);
    (result == DecoderResult::InputEmpty && !text.contains('\0')).then(|| with_lf(&text))
}

/// `str::replace` would leave a copy behind each time its result grows.
fn with_lf(text: &str) -> Zeroizing<String> {
    let mut result = Zeroizing::new(String::with_capacity(text.len()));
    for line in text.split_inclusive('\n') {
        match line.strip_suffix("\r\n") {
            Some(content) => result.extend([content, "\n"]),
            None => result.push_str(line),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encodings(text: &str) -> Vec<Vec<u8>> {
        let crlf = text.replace('\n', "\r\n");
        let encode = |text: &str| {
            let marked = format!("\u{feff}{text}");
            let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
            [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), marked.clone().into_bytes(), text.into()]
        };
        [text, &crlf].into_iter().flat_map(encode).collect()
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        let long = "key = \"välue\"\n".repeat(5000);
        for text in ["", "x", "a = 1\n\nb = 2\n", "пароль\n", "密码 🔑\n", " lone\rreturn ", &long]
        {
            for bytes in encodings(text) {
                assert_eq!(*read_secret_from(&bytes[..], 1 << 20).unwrap(), text);
            }
        }
    }

    #[test]
    fn other_data_is_refused_without_being_quoted() {
        let utf32 = b"\xff\xfe\0\0a\0\0\0";
        for bytes in [&b"caf\xe9"[..], b"\xff\xfea", b"\xff\xfe\0\xd8", b"\0\0", b"a\0b\0", utf32] {
            let error = read_secret_from(bytes, 100).unwrap_err();
            assert_eq!(
                error.to_string(),
                "it is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8",
                "{bytes:?}"
            );
        }
    }

    #[test]
    fn the_limit_is_exact_and_ends_an_endless_source() {
        assert_eq!(*read_secret_from(&b"1234"[..], 4).unwrap(), "1234");
        assert_eq!(*read_secret_from(&b"1234"[..], u64::MAX).unwrap(), "1234");
        assert_eq!(read_secret_from(&b"12345"[..], 4).unwrap_err().kind(), ErrorKind::FileTooLarge);
        assert_eq!(read_secret_from(io::repeat(b'a'), 1 << 16).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn the_decoded_text_fits_its_first_allocation() {
        let bytes: Vec<u8> = "\u{feff}密码密码密码".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let text = decode(&bytes).unwrap();
        assert_eq!((text.as_str(), text.capacity()), ("密码密码密码", text.len()));
    }

    #[test]
    fn a_missing_file_keeps_its_error_kind() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        assert_eq!(read_text(&path, 10).unwrap_err().kind(), ErrorKind::NotFound);
        std::fs::write(&path, "\u{feff}a\r\n").unwrap();
        assert_eq!(read_text(&path, 10).unwrap(), "a\n");
    }
}
