//! `${credential.NAME}`: a secret from outside the cluster, which the owner sets and a `[[file]]` or a variable
//! holds. Its value is any bytes, which the settings store as text.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use crate::spec::{PrivateFile, Spec};
use crate::template::Template;

pub const CREDENTIAL_LIMIT_BYTES: usize = 64 * 1024;
const NAME_LIMIT_BYTES: usize = 64;
/// The symbols that a value may have within a longer text. None of them ends a string, a word or a line in
/// the usual formats, so a value cannot add code or configuration that the release signers have not seen.
const PLAIN_SYMBOLS: &str = "%+-./:=@_~";
/// Base64 follows this character, which no text has.
const ENCODED: char = '\0';

pub fn is_credential_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAME_LIMIT_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns the text that the settings store for a value. Only binary data and an empty value are encoded.
pub fn stored_credential(value: &[u8]) -> Zeroizing<String> {
    let mut stored = Zeroizing::new(String::with_capacity(2 * value.len() + 4));
    match as_text(value).filter(|text| !text.is_empty()) {
        Some(text) => stored.push_str(text),
        None => {
            stored.push(ENCODED);
            STANDARD.encode_string(value, &mut stored);
        }
    }
    stored
}

pub(crate) fn value_of(stored: &str) -> Zeroizing<Vec<u8>> {
    let decoded = stored.strip_prefix(ENCODED).and_then(|digits| STANDARD.decode(digits).ok());
    Zeroizing::new(decoded.unwrap_or_else(|| stored.into()))
}

pub(crate) fn as_text(value: &[u8]) -> Option<&str> {
    str::from_utf8(value).ok().filter(|text| !text.contains('\0'))
}

/// Where a value is put, from the place that takes the most to the one that takes the least.
#[derive(Clone, Copy)]
enum Place {
    FileOrUrl,
    Variable,
    WithinText,
}

impl PrivateFile {
    /// Returns the credential that is the whole file.
    pub(crate) fn only_credential(&self) -> Option<&str> {
        self.text.only_credential().filter(|_| self.each.is_none() && self.end == Template::default())
    }
}

impl Spec {
    /// The names of the credentials that its files and variables hold.
    pub fn credentials(&self) -> BTreeSet<&str> {
        self.credential_uses().map(|(name, _)| name).collect()
    }

    fn credential_uses(&self) -> impl Iterator<Item = (&str, Place)> {
        let in_files = self.files.iter().flat_map(|file| {
            let place = file.only_credential().map_or(Place::WithinText, |_| Place::FileOrUrl);
            [(&file.text, place), (&file.end, place)]
        });
        let in_variables = self
            .env
            .values()
            .map(|it| (it, it.only_credential().map_or(Place::WithinText, |_| Place::Variable)));
        in_files.chain(in_variables).flat_map(|(template, place)| {
            template
                .credentials()
                .map(move |(name, is_for_url)| (name, if is_for_url { Place::FileOrUrl } else { place }))
        })
    }

    /// Checks that each of its credentials has a value that fits its place. The error quotes no value.
    pub fn check_credentials<'a>(&self, stored: impl Fn(&str) -> Option<&'a str>) -> Result<(), String> {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || PLAIN_SYMBOLS.as_bytes().contains(byte);
        for (name, place) in self.credential_uses() {
            let what = format!("the credential {name} of {}", self.name);
            let value = value_of(stored(name).ok_or_else(|| format!("{what} is not set"))?);
            match place {
                Place::Variable if as_text(&value).is_none() => {
                    return Err(format!("{what} is binary, so it needs a [[file]] of its own"));
                }
                Place::WithinText if !value.iter().all(is_plain) => {
                    return Err(format!(
                        "{what} has other characters than letters, digits and {PLAIN_SYMBOLS}, so it needs a [[file]] \
                         of its own, a variable of its own, or in a URL ${{credential.{name}:url}}"
                    ));
                }
                Place::FileOrUrl | Place::Variable | Place::WithinText => {}
            }
        }
        Ok(())
    }
}
