//! Reads the values of a service's credentials from the files that a command names. No error quotes a value.

mod env_file;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::Path;

use orama_files::{read_bytes_from, read_secret_from};
use orama_policy::{CREDENTIAL_LIMIT_BYTES, stored_credential};
use zeroize::Zeroizing;

use self::env_file::{Environment, Reading};
use crate::bounded;

/// By name, as the settings store them.
pub type Values = BTreeMap<String, Zeroizing<String>>;

/// `-` stands for standard input. With `is_exact` the value is the file's bytes, whatever they are.
pub fn read(path: &Path, is_exact: bool) -> Result<Zeroizing<String>, String> {
    // UTF-16 with CRLF takes up to four bytes for one of the value.
    let limit_bytes = 4 * CREDENTIAL_LIMIT_BYTES as u64 + 8;
    let bytes = match path.to_str() {
        Some("-") => read_bytes_from(io::stdin().lock(), limit_bytes),
        _ => File::open(path).and_then(|file| read_bytes_from(file, limit_bytes)),
    };
    let value = bytes.map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => too_large(),
        _ => error.to_string(),
    });
    let value = value.and_then(|bytes| match (!is_exact).then(|| text_of(&bytes)).flatten() {
        Some(text) if text.trim().is_empty() => Err("it is empty".into()),
        Some(text) => stored(trimmed(&text).as_bytes()),
        None => {
            if !is_exact {
                crate::output::warn(&format!(
                    "{} is not text, so its bytes are taken as they are; if it should be text, save it as UTF-8",
                    path.display()
                ));
            }
            stored(&bytes)
        }
    });
    value.map_err(|why| format!("cannot read a credential from {}: {why}", path.display()))
}

/// Reads the files of arguments in the form `NAME=FILE`.
pub fn read_pairs(pairs: &[String], is_exact: bool) -> Result<Values, String> {
    let mut values = Values::new();
    for pair in pairs {
        let (name, file) = pair.split_once('=').ok_or("a credential lacks its file; write NAME=FILE")?;
        // The operator may have given the value itself, which must not be printed.
        if file != "-" && !Path::new(file).exists() {
            return Err(format!("cannot read the credential {name:.64}: its file does not exist"));
        }
        if values.insert(name.into(), read(file.as_ref(), is_exact)?).is_some() {
            return Err(format!("the credential {name:.64} is given twice"));
        }
    }
    Ok(values)
}

/// The credentials of a `.env` file.
#[derive(Default)]
pub struct EnvFile {
    pub values: Values,
    /// By the variable's name: the file and the line that set it, as a message shows them.
    pub lines: BTreeMap<String, String>,
}

/// Returns the name of the credential that holds a variable's value. A credential's name has no dot.
pub fn credential_name(variable: &str) -> String {
    variable.replace('.', "--")
}

/// Warns of each value that is not the file's literal text.
pub fn read_env_file(path: &Path) -> Result<EnvFile, String> {
    let mut file = EnvFile::default();
    for (name, variable) in parse_env_file(path)? {
        let line = format!("{}, line {}", path.display(), variable.line);
        let warn = |how: &str| {
            crate::output::warn(&format!(
                "{line}: {name} {how}, as in Compose and unlike in release 0.6; a value in single quotes stays as it is"
            ));
        };
        match variable.reading {
            Reading::Literal => {}
            Reading::Changed => warn("is changed by a $, a backslash, a # or a space"),
            Reading::FromEnvironment => warn("depends on this command's environment"),
        }
        let credential = credential_name(&name);
        if file.values.insert(credential.clone(), stored_credential(variable.value.as_bytes())).is_some() {
            return Err(format!(
                "cannot set {name} ({line}): another line sets the credential {credential} too"
            ));
        }
        file.lines.insert(name, line);
    }
    Ok(file)
}

/// Reads a `.env` file whose values are no secrets. It warns of each that comes from the command's environment, which
/// may hold some.
pub fn read_plain_env_file(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    for (name, variable) in parse_env_file(path)? {
        if variable.reading == Reading::FromEnvironment {
            crate::output::warn(&format!(
                "{}, line {}: {name} depends on this command's environment, and every key can read it",
                path.display(),
                variable.line
            ));
        }
        values.insert(name, variable.value.as_str().to_owned());
    }
    Ok(values)
}

fn parse_env_file(path: &Path) -> Result<env_file::Variables, String> {
    let failed = |why: String| format!("cannot read {}: {why}", path.display());
    let text = bounded::read_secret_or_stdin(path, env_file::LIMIT_BYTES as u64);
    env_file::parse(&text.map_err(|error| failed(error.to_string()))?, &environment()).map_err(failed)
}

fn environment() -> Environment {
    let as_text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, Zeroizing::new(value.into_string().ok()?)))
    };
    std::env::vars_os().filter_map(as_text).collect()
}

fn too_large() -> String {
    format!("it is larger than the limit of {} KiB", CREDENTIAL_LIMIT_BYTES >> 10)
}

fn stored(value: &[u8]) -> Result<Zeroizing<String>, String> {
    (value.len() <= CREDENTIAL_LIMIT_BYTES).then(|| stored_credential(value)).ok_or_else(too_large)
}

/// Returns `None` for binary data.
fn text_of(bytes: &[u8]) -> Option<Zeroizing<String>> {
    read_secret_from(bytes, u64::MAX).ok()
}

/// A single line loses the white space at its end, which a pasted token often has. A text of several lines keeps its
/// last line break, without which OpenSSH refuses a key.
fn trimmed(text: &str) -> &str {
    Some(text.trim_end()).filter(|line| !line.contains('\n')).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use orama_policy::{Common, Policy, Sets, Variables};
    use proptest::prelude::*;

    use super::*;

    /// Returns what a service reads from its file, and from a URL in its variable.
    fn arrives(file: &[u8], is_exact: bool) -> Result<(Vec<u8>, Vec<u8>), String> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("value"), file).unwrap();
        let value = read(&folder.path().join("value"), is_exact)?;
        let settings = orama_config::settings::Document::default().with_credential("app", "a", Some(&value));
        let signed =
            orama_config::settings::Document::of(&settings.unwrap().draft("ours", 1, &[0; 32]).unwrap());
        let values = signed.unwrap().credentials().remove("app").flatten().unwrap();
        let text = "version = 1\nname = 'app'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n\
                    filesystem.writable = ['/d']\nfile = [{ path = '/d/a', text = '${credential.a}' }]\n\
                    secret_environment.URL = 'db://u:${credential.a:url}@host/db'";
        let policy = Policy::parse("app.toml", text, &Sets::none()).unwrap();
        let common = Common::new("secret", Vec::new()).with_credentials(&policy, |name| values.get(name))?;
        let variables = Variables { node_id: "a".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
        let url = policy.expand_secret_env(&variables, &common).remove(0);
        let password = url.strip_prefix("URL=db://u:").and_then(|it| it.strip_suffix("@host/db")).unwrap();
        assert!(!password.contains(['@', '/', ':', '#', '?', '&', '+', ' ']));
        let file = policy.private_files(&variables, &common).remove(0).1.to_vec();
        Ok((file, percent_encoding::percent_decode_str(password).collect()))
    }

    #[test]
    fn text_keeps_all_but_the_white_space_after_a_single_line() {
        let (key, largest) =
            (b"-----BEGIN KEY-----\nAAAA\n-----END KEY-----\n", vec![b'x'; CREDENTIAL_LIMIT_BYTES]);
        for (file, value) in [
            (&b"p@ss/word\n"[..], &b"p@ss/word"[..]),
            (b" p%40ss \r\n\r\n", b" p%40ss"),
            (b"\xff\xfet\0o\0\r\0\n\0", b"to"),
            (b"t\0o\0", b"t\0o\0"),
            (key, key),
            (b"a\r\nb\r\n", b"a\nb\n"),
            (b"a\nb", b"a\nb"),
            (b"0\x82\x01\0\x02\x01\r\n", b"0\x82\x01\0\x02\x01\r\n"),
            (&[&largest[..], b"\n"].concat(), &largest),
        ] {
            assert_eq!(arrives(file, false).unwrap(), (value.to_vec(), value.to_vec()));
        }
        assert!(arrives(b" \n", false).unwrap_err().ends_with("it is empty"));
        for length in [CREDENTIAL_LIMIT_BYTES + 1, 1 << 20] {
            assert!(arrives(&vec![b'x'; length], false).unwrap_err().ends_with("limit of 64 KiB"));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default()
        })]

        #[test]
        fn any_bytes_arrive_exactly(text in "\\PC{0,20}[\\x00-\\x7f]{0,20}", bytes in any::<Vec<u8>>()) {
            for value in [text.into_bytes(), bytes] {
                prop_assert_eq!(arrives(&value, true).unwrap(), (value.clone(), value));
            }
        }
    }
}
