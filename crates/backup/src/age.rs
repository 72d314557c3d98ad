//! The age v1 format (c2sp.org/age) for X25519 recipients, as readers with 64 KiB of state. Tests compare it with
//! the `age` program in both directions.
//! Anyone can encrypt to a recipient, so a file may carry a [`Tag`]: one more stanza, which other programs ignore.

use std::fmt;
use std::io::{BufRead as _, BufReader, Read, Result};
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use hkdf::Hkdf;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::Zeroizing;

use crate::{bech32, fill, invalid, mac, random};

const VERSION: &str = "age-encryption.org/v1\n";
const TAG_STANZA: &str = "-> orama-tag\n";
const CHUNK_BYTES: usize = 64 * 1024;
const SEAL_BYTES: usize = 16;
/// Ours have about 230 bytes; each further X25519 recipient adds 98.
const HEADER_LIMIT_BYTES: u64 = 64 * 1024;
/// In a full line of a stanza's body. A shorter line ends the body.
const LINE_BYTES: usize = 48;

pub struct Identity(StaticSecret);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recipient(PublicKey);

/// Proves that whoever wrote the file knew `key`, and meant it to have this name. It is a MAC over the file key,
/// which in turn authenticates the whole payload.
#[derive(Clone, Copy)]
pub struct Tag<'a> {
    pub key: &'a [u8; 32],
    pub name: &'a str,
}

impl Tag<'_> {
    fn stanza(self, file_key: &[u8]) -> String {
        format!("{TAG_STANZA}{}\n", BASE64.encode(*mac(self.key, &[b"tag ", file_key, self.name.as_bytes()])))
    }
}

impl Identity {
    pub fn generate() -> Result<Self> {
        Ok(Self::from_bytes(&*random()?))
    }

    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        Self(StaticSecret::from(*bytes))
    }

    pub fn expose(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }

    /// `AGE-SECRET-KEY-1...`, as `age --identity` reads it.
    pub fn expose_text(&self) -> Zeroizing<String> {
        let mut text = bech32::encode("age-secret-key-", self.expose());
        text.make_ascii_uppercase();
        text
    }

    pub fn recipient(&self) -> Recipient {
        Recipient(PublicKey::from(&self.0))
    }

    /// The file key in the first stanza for this identity. None if any stanza is malformed.
    fn file_key(&self, header: &str) -> Option<Zeroizing<Vec<u8>>> {
        let (mut lines, mut found) = (header.strip_prefix(VERSION)?.split_terminator('\n'), None);
        let is_word = |word: &&str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_graphic());
        while let Some(line) = lines.next() {
            let words = line.strip_prefix("-> ")?.split(' ').map(|word| Some(word).filter(is_word));
            let (words, mut body) = (words.collect::<Option<Vec<_>>>()?, Zeroizing::new(Vec::new()));
            loop {
                let line = BASE64.decode(lines.next()?).ok().filter(|line| line.len() <= LINE_BYTES)?;
                body.extend(&line);
                if line.len() < LINE_BYTES {
                    break;
                }
            }
            let share = match words[..] {
                ["X25519", share] if body.len() == 32 => BASE64.decode(share).ok()?,
                // A passphrase must be the only recipient.
                ["X25519" | "scrypt", ..] => return None,
                _ => continue,
            };
            let share = PublicKey::from(<[u8; 32]>::try_from(share).ok()?);
            let key = wrapping_key(&self.0, &share, &share, self.recipient())?;
            if found.is_none() && key.open_in_place(nonce(0, false), Aad::empty(), &mut body).is_ok() {
                body.truncate(16);
                found = Some(body);
            }
        }
        found
    }
}

impl Recipient {
    pub fn parse(text: &str) -> Option<Self> {
        bech32::decode("age", text).map(|key| Self(key.into()))
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bech32::encode("age", self.0.as_bytes()))
    }
}

fn derive(secret: &[u8], salt: &[u8], label: &str) -> Zeroizing<[u8; 32]> {
    let mut key = Zeroizing::new([0; 32]);
    Hkdf::<Sha256>::new(Some(salt), secret).expand(label.as_bytes(), &mut *key).expect("one block");
    key
}

fn cipher(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has 32 bytes"))
}

/// None for a point of low order.
fn wrapping_key(
    own: &StaticSecret,
    other: &PublicKey,
    share: &PublicKey,
    to: Recipient,
) -> Option<LessSafeKey> {
    let (shared, salt) = (own.diffie_hellman(other), [share.to_bytes(), to.0.to_bytes()].concat());
    let key = derive(shared.as_bytes(), &salt, "age-encryption.org/v1/X25519");
    shared.was_contributory().then(|| cipher(&key))
}

fn nonce(counter: u64, last: bool) -> Nonce {
    let mut nonce = [0; 12];
    nonce[3..11].copy_from_slice(&counter.to_be_bytes());
    nonce[11] = last.into();
    Nonce::assume_unique_for_key(nonce)
}

/// The header's last line, given the lines before it.
fn footer(file_key: &[u8], stanzas: &str) -> String {
    format!("--- {}\n", BASE64.encode(*mac(&*derive(file_key, &[], "header"), &[stanzas.as_bytes(), b"---"])))
}

/// The payload in either direction. After an error every read fails.
pub struct Stream<R> {
    input: BufReader<R>,
    key: LessSafeKey,
    encrypts: bool,
    counter: u64,
    buffer: Zeroizing<Vec<u8>>,
    unread: Range<usize>,
    state: State,
}

#[derive(PartialEq)]
enum State {
    Open,
    Ended,
    Failed,
}

/// Reads as the age file of `plaintext`.
pub fn encrypt<R: Read>(to: Recipient, tag: Option<Tag<'_>>, plaintext: R) -> Result<Stream<R>> {
    let (file_key, salt, ephemeral) = (random::<16>()?, random::<16>()?, Identity::generate()?);
    let share = ephemeral.recipient().0;
    let key = wrapping_key(&ephemeral.0, &to.0, &share, to);
    let key = key.ok_or_else(|| invalid("the recipient is not a usable key"))?;
    let mut body = *file_key;
    let seal = key.seal_in_place_separate_tag(nonce(0, false), Aad::empty(), &mut body).expect("16 bytes");
    let body = BASE64.encode([&body[..], seal.as_ref()].concat());
    let mut header = format!("{VERSION}-> X25519 {}\n{body}\n", BASE64.encode(share.as_bytes()));
    header.extend(tag.map(|tag| tag.stanza(&*file_key)));
    let start = [header.as_bytes(), footer(&*file_key, &header).as_bytes(), &*salt].concat();

    let mut stream = Stream::new(BufReader::new(plaintext), &*file_key, &*salt, true);
    stream.buffer[..start.len()].copy_from_slice(&start);
    stream.unread = 0..start.len();
    Ok(stream)
}

/// Reads as the plaintext of `file`. It yields only authentic chunks, and fails instead of ending early.
pub fn decrypt<R: Read>(identity: &Identity, tag: Option<Tag<'_>>, file: R) -> Result<Stream<R>> {
    let (mut input, mut header, mut salt) = (BufReader::new(file), Vec::new(), [0; 16]);
    let mut limited = input.by_ref().take(HEADER_LIMIT_BYTES);
    let footer_at = loop {
        let line_at = header.len();
        if limited.read_until(b'\n', &mut header)? == 0 {
            return Err(invalid("it is truncated, or not an age file"));
        }
        if header[line_at..].starts_with(b"---") {
            break line_at;
        }
    };
    let header = String::from_utf8(header).map_err(|_| invalid("it is not an age file"))?;
    let (stanzas, last_line) = header.split_at(footer_at);
    let file_key =
        identity.file_key(stanzas).ok_or_else(|| invalid("it is damaged, or encrypted to another key"))?;
    let is = |found: &str, expected: String| bool::from(found.as_bytes().ct_eq(expected.as_bytes()));
    if !is(last_line, footer(&file_key, stanzas)) || fill(&mut input, &mut salt)? < salt.len() {
        return Err(invalid("its header is damaged or truncated"));
    }
    let found = stanzas.find(TAG_STANZA).map_or("", |at| &stanzas[at..]);
    if tag.is_some_and(|tag| !is(found, tag.stanza(&file_key))) {
        return Err(invalid("the cluster did not write it under this name"));
    }
    Ok(Stream::new(input, &file_key, &salt, false))
}

impl<R: Read> Stream<R> {
    fn new(input: BufReader<R>, file_key: &[u8], salt: &[u8], encrypts: bool) -> Self {
        let key = cipher(&derive(file_key, salt, "payload"));
        let buffer = Zeroizing::new(vec![0; CHUNK_BYTES + SEAL_BYTES]);
        Self { input, key, encrypts, counter: 0, buffer, unread: 0..0, state: State::Open }
    }

    fn next_chunk(&mut self) -> Result<()> {
        self.state = State::Failed;
        let wanted = if self.encrypts { CHUNK_BYTES } else { CHUNK_BYTES + SEAL_BYTES };
        let length = fill(&mut self.input, &mut self.buffer[..wanted])?;
        let last = length < wanted || self.input.fill_buf()?.is_empty();
        let (nonce, chunk) = (nonce(self.counter, last), &mut self.buffer[..length]);
        self.unread = if self.encrypts {
            let seal = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), chunk).expect("one chunk");
            self.buffer[length..length + SEAL_BYTES].copy_from_slice(seal.as_ref());
            0..length + SEAL_BYTES
        } else {
            match self.key.open_in_place(nonce, Aad::empty(), chunk) {
                // Only an empty file has an empty chunk.
                Ok(opened) if !opened.is_empty() || self.counter == 0 => 0..opened.len(),
                Ok(_) | Err(_) => return Err(invalid("it is truncated or was changed")),
            }
        };
        self.counter += 1;
        self.state = if last { State::Ended } else { State::Open };
        Ok(())
    }
}

impl<R: Read> Read for Stream<R> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        match self.state {
            State::Failed => return Err(invalid("an earlier read failed")),
            State::Open if self.unread.is_empty() => self.next_chunk()?,
            State::Open | State::Ended => {}
        }
        let read = (&self.buffer[self.unread.clone()]).read(into)?;
        self.unread.start += read;
        Ok(read)
    }
}

#[cfg(test)]
#[path = "age_tests.rs"]
mod tests;
