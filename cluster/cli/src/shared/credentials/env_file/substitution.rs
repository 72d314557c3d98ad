//! Compose's substitution in one value: `$NAME`, `${NAME}`, `$$`, and `${NAME-text}` with `-`, `+` or `?`, which after a
//! colon also count an empty variable as not set. No error names a variable, as that may be a part of a password.

use orama_policy::CREDENTIAL_LIMIT_BYTES;

use super::{Environment, Variables};

/// Defaults within defaults. Each level reads its text again.
const DEPTH_MAX: usize = 16;
const NOT_SET: &str = "its $ names a variable that is not set or must not be empty; set that in an earlier line or in \
                       the environment, or put the value in single quotes if the $ is a part of it";
const MALFORMED: &str =
    "its ${ is not ${NAME} or ${NAME:-default}; put the value in single quotes if the $ is a part of it";

pub struct Substitution<'a> {
    environment: &'a Environment,
    earlier: &'a Variables,
    value: &'a mut String,
    depth: usize,
    pub has_used_environment: bool,
}

impl<'a> Substitution<'a> {
    pub fn new(environment: &'a Environment, earlier: &'a Variables, value: &'a mut String) -> Self {
        Self { environment, earlier, value, depth: 0, has_used_environment: false }
    }

    pub fn value(&self) -> &str {
        self.value.as_str()
    }

    /// Appends the text as it is.
    pub fn push(&mut self, text: &str) -> Result<(), String> {
        if self.value.len() + text.len() > CREDENTIAL_LIMIT_BYTES {
            return Err(crate::shared::credentials::too_large());
        }
        self.value.push_str(text);
        Ok(())
    }

    /// Appends a variable of the process.
    pub fn inherit(&mut self, name: &str) -> Result<(), String> {
        let value = self.inherited(name).ok_or("write NAME=VALUE, or set that name in the environment")?;
        self.push(value)
    }

    /// Appends the text with its variables replaced.
    pub fn expand(&mut self, mut text: &str) -> Result<(), String> {
        while let Some((before, after)) = text.split_once('$') {
            self.push(before)?;
            if let Some(inside) = after.strip_prefix('{') {
                let (name, rest) = split_name(inside).ok_or(MALFORMED)?;
                let end = closing_brace(rest).ok_or(MALFORMED)?;
                self.substitute(name, &rest[..end])?;
                text = &rest[end + 1..];
            } else if let Some((name, rest)) = split_name(after) {
                self.substitute(name, "")?;
                text = rest;
            } else {
                self.push("$")?;
                text = after.strip_prefix('$').unwrap_or(after);
            }
        }
        self.push(text)
    }

    /// `modifier` is what follows the name within the braces.
    fn substitute(&mut self, name: &str, modifier: &str) -> Result<(), String> {
        let earlier = self.earlier;
        let value = self.inherited(name).or_else(|| earlier.get(name).map(|it| it.value.as_str()));
        if modifier.is_empty() {
            return self.push(value.ok_or(NOT_SET)?);
        }
        let (value, modifier) = match modifier.strip_prefix(':') {
            Some(modifier) => (value.filter(|it| !it.is_empty()), modifier),
            None => (value, modifier),
        };
        let (operator, text) = modifier.split_at_checked(1).ok_or(MALFORMED)?;
        match (operator, value) {
            ("-", None) | ("+", Some(_)) => self.expand_nested(text),
            ("-" | "?", Some(value)) => self.push(value),
            ("+", None) => Ok(()),
            ("?", None) => Err(NOT_SET.into()),
            _ => Err(MALFORMED.into()),
        }
    }

    fn expand_nested(&mut self, text: &str) -> Result<(), String> {
        if self.depth == DEPTH_MAX {
            return Err(format!("its defaults are nested more than {DEPTH_MAX} deep"));
        }
        self.depth += 1;
        self.expand(text)?;
        self.depth -= 1;
        Ok(())
    }

    fn inherited(&mut self, name: &str) -> Option<&'a str> {
        let environment = self.environment;
        let value = environment.get(name)?;
        self.has_used_environment = true;
        Some(value.as_str())
    }
}

/// Returns the name that the text begins with, and the rest.
fn split_name(text: &str) -> Option<(&str, &str)> {
    if !text.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_') {
        return None;
    }
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    Some(text.split_at(end.unwrap_or(text.len())))
}

/// Returns the position of the brace that balances an open one, or else of the line's last. Like Compose, it does not
/// count the character after a `{`.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    let mut last = None;
    let mut is_skipped = false;
    for (at, byte) in text.bytes().take_while(|byte| *byte != b'\n').enumerate() {
        if byte == b'}' {
            last = Some(at);
        }
        match byte {
            _ if is_skipped => is_skipped = false,
            b'{' => {
                open += 1;
                is_skipped = true;
            }
            b'}' if open == 1 => break,
            b'}' => open -= 1,
            _ => {}
        }
    }
    last
}
