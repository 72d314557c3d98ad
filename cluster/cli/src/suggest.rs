//! Commands that the CLI suggests: quoted for a POSIX shell, with the flags that select the same cluster as this run.

use crate::connection::Connection;

/// `orama FLAGS... WORDS...`, ready to paste.
pub fn command(words: &[&str]) -> String {
    let flags = Connection::of_this_run().map(Connection::flags).unwrap_or_default();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    local_command(&[&flags, words].concat())
}

/// The same for a command that takes no cluster, or that names its own.
pub fn local_command(words: &[&str]) -> String {
    words.iter().fold("orama".to_owned(), |line, word| line + " " + &quote(word))
}

/// One shell word.
pub fn quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,@%+=".contains(c);
    // zsh expands a leading `=`.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_a_shell_would_interpret_are_quoted() {
        assert_eq!(
            local_command(&["a=b", "two words", "", "it's", "$HOME", "~", "https://[::1]"]),
            r"orama a=b 'two words' '' 'it'\''s' '$HOME' '~' 'https://[::1]'"
        );
    }
}
