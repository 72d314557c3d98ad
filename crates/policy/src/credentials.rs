//! `${credential.NAME}`: a secret from outside the cluster, which the owner sets and a `[[file]]` or a variable
//! holds.

use std::collections::BTreeSet;

use crate::spec::{PrivateFile, Spec};
use crate::template::Template;

const NAME_LIMIT_BYTES: usize = 32;
/// The symbols that a value may have within a longer text. None of them ends a string, a word or a line in
/// the usual formats, so a value cannot add code or configuration that the release signers have not seen.
const PLAIN_SYMBOLS: &str = "+-./:=@_~";

pub fn is_credential_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=NAME_LIMIT_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl PrivateFile {
    fn credentials(&self) -> impl Iterator<Item = &str> {
        self.text.credentials().chain(self.end.credentials())
    }

    fn is_one_credential(&self) -> bool {
        self.text.is_one_credential() && self.each.is_none() && self.end == Template::default()
    }
}

impl Spec {
    /// The names of the credentials that its files and variables hold.
    pub fn credentials(&self) -> BTreeSet<&str> {
        self.credential_uses().map(|(name, _)| name).collect()
    }

    /// Returns each use of a credential, and whether it is the whole text.
    fn credential_uses(&self) -> impl Iterator<Item = (&str, bool)> {
        let in_files =
            self.files.iter().flat_map(|it| it.credentials().map(|name| (name, it.is_one_credential())));
        in_files.chain(
            self.env.values().flat_map(|it| it.credentials().map(|name| (name, it.is_one_credential()))),
        )
    }

    /// Checks that each of its credentials has a value that fits its file. The error quotes no value.
    pub fn check_credentials<'a>(&self, value_of: impl Fn(&str) -> Option<&'a str>) -> Result<(), String> {
        let is_plain = |symbol: char| symbol.is_ascii_alphanumeric() || PLAIN_SYMBOLS.contains(symbol);
        for (name, is_whole) in self.credential_uses() {
            let what = format!("the credential {name} of {}", self.name);
            let value = value_of(name).ok_or_else(|| format!("{what} is not set"))?;
            if !is_whole && !value.chars().all(is_plain) {
                return Err(format!(
                    "{what} has other characters than letters, digits and {PLAIN_SYMBOLS}, so it needs a [[file]] \
                     of its own"
                ));
            }
        }
        Ok(())
    }
}
