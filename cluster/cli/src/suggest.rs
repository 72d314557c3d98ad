//! Commands that the CLI suggests: quoted for a POSIX shell, with the flags that select the same cluster as this run.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

static CLUSTER_FLAGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Sets the flags with which [`command`] selects this run's cluster.
pub fn set_cluster_flags(flags: Vec<String>) {
    *CLUSTER_FLAGS.lock().unwrap_or_else(PoisonError::into_inner) = flags;
}

/// `orama FLAGS... WORDS...`, ready to paste.
pub fn command(words: &[&str]) -> String {
    let flags = CLUSTER_FLAGS.lock().unwrap_or_else(PoisonError::into_inner);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    local_command(&[&flags, words].concat())
}

/// The same for a command that takes no cluster, or that names its own.
pub fn local_command(words: &[&str]) -> String {
    words.iter().fold("orama".to_owned(), |line, word| line + " " + &quote(word))
}

/// One shell word.
pub fn quote(word: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(word);
    quoted.expect("only a NUL is ever refused").into_owned()
}

/// A path as an argument of a suggested command, where a leading `-` would make it a flag.
pub fn operand(path: &Path) -> String {
    let text = path.display().to_string();
    if text.starts_with('-') { format!("./{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_a_shell_would_interpret_are_quoted() {
        assert_eq!(
            local_command(&["a=b", "two words", "", "it's", "$HOME", "~", "https://[::1]"]),
            r#"orama 'a=b' 'two words' '' "it's" '$HOME' '~' 'https://[::1]'"#
        );
    }
}
