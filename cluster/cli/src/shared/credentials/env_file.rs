//! The `.env` format, as Docker Compose reads a service's `env_file`. A file gives Compose's values or is refused: where
//! Compose drops text, such as a variable that is not set, it would store a wrong secret. Errors name a line, and quote
//! nothing.

mod substitution;

use std::collections::BTreeMap;

use orama_policy::CREDENTIAL_LIMIT_BYTES;
use orama_protocol::statement::SECRET_LIMIT_BYTES;
use zeroize::Zeroizing;

use self::substitution::Substitution;

/// For the file, and for the sum of its values after substitution.
pub const LIMIT_BYTES: usize = 2 * SECRET_LIMIT_BYTES;
const BLANKS: [char; 2] = [' ', '\t'];
/// What Compose skips around a name and before a value.
const SPACES: [char; 7] = [' ', '\t', '\x0b', '\x0c', '\r', '\u{85}', '\u{a0}'];

/// The character after a backslash, and the text that the two stand for.
type Escapes = [(char, &'static str)];
const SINGLE_QUOTED: &Escapes = &[('\'', "'")];
/// The result is substituted, hence `$$`. `\0` and three octal digits are one character.
const DOUBLE_QUOTED: &Escapes = &[
    ('"', "\""),
    ('\\', "\\"),
    ('$', "$$"),
    ('0', "\\"),
    ('a', "\x07"),
    ('b', "\x08"),
    ('f', "\x0c"),
    ('n', "\n"),
    ('r', "\r"),
    ('t', "\t"),
    ('v', "\x0b"),
];
const DOUBLE_QUOTED_IN_0_6: &Escapes =
    &[('"', "\""), ('\\', "\\"), ('$', "$"), ('n', "\n"), ('r', "\r"), ('t', "\t")];

/// The variables of the process.
pub type Environment = BTreeMap<String, Zeroizing<String>>;
pub type Variables = BTreeMap<String, Variable>;

pub struct Variable {
    pub value: Zeroizing<String>,
    pub line: usize,
    pub reading: Reading,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Release 0.6 took the same value.
    Literal,
    Changed,
    /// It depends on a variable of the process.
    FromEnvironment,
}

/// What follows a name in the file.
enum Source<'a> {
    /// The name stands alone.
    Inherited,
    Unquoted(&'a str),
    SingleQuoted(&'a str),
    DoubleQuoted(&'a str),
}

/// Of two lines with the same name, the later one counts.
pub fn parse(text: &str, environment: &Environment) -> Result<Variables, String> {
    let mut variables = Variables::new();
    // It never grows, which would leave a copy behind.
    let mut buffer = Zeroizing::new(String::with_capacity(CREDENTIAL_LIMIT_BYTES));
    let mut total_bytes = 0;
    let mut line = 1;
    let mut counted = text;
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        line += counted[..counted.len() - rest.len()].matches('\n').count();
        counted = rest;
        if !rest.starts_with('#') {
            let failed = |why: &str| format!("line {line}: {why}");
            let name = name(&mut rest).map_err(failed)?;
            buffer.clear();
            let substitution = Substitution::new(environment, &variables, &mut buffer);
            let reading = value(name, &mut rest, substitution).map_err(|why| failed(&why))?;
            total_bytes += buffer.len();
            if total_bytes > LIMIT_BYTES {
                return Err(failed(&format!("the values exceed {} MiB together", LIMIT_BYTES >> 20)));
            }
            let value = Zeroizing::new(buffer.as_str().to_owned());
            variables.insert(name.to_owned(), Variable { value, line, reading });
        }
        rest = rest.split_once('\n').map_or("", |(_, next)| next).trim_start();
    }
    if variables.is_empty() { Err("it sets no variable".into()) } else { Ok(variables) }
}

/// Leaves `rest` at the end of the name.
fn name<'a>(rest: &mut &'a str) -> Result<&'a str, &'static str> {
    let line: &'a str = rest;
    let line = line.strip_prefix("export").filter(|it| it.starts_with(BLANKS)).unwrap_or(line);
    let (name, after) = line.split_at(line.find(['=', ':', '\n']).unwrap_or(line.len()));
    *rest = after;
    let name = name.trim_matches(SPACES);
    if !orama_policy::is_credential_name(&super::credential_name(name)) {
        return Err("a name has 1 to 64 letters, digits and _.-, where a dot counts twice");
    }
    Ok(name)
}

/// Writes the value to the substitution's buffer, and leaves `rest` in the last line of the value.
fn value(name: &str, rest: &mut &str, mut substitution: Substitution<'_>) -> Result<Reading, String> {
    let written = rest.get(1..).unwrap_or_default();
    let is_quoted_in_0_6 = written.trim_start_matches(BLANKS).starts_with(['"', '\'']);
    let is_literal = match source(rest)? {
        Source::Inherited => {
            substitution.inherit(name)?;
            false
        }
        Source::Unquoted(text) => {
            substitution.expand(text)?;
            substitution.value() == unquoted_in_0_6(written)
        }
        Source::SingleQuoted(text) => {
            substitution.push(&unescaped(text, SINGLE_QUOTED))?;
            is_quoted_in_0_6
        }
        Source::DoubleQuoted(text) => {
            substitution.expand(&unescaped(text, DOUBLE_QUOTED))?;
            is_quoted_in_0_6 && substitution.value() == unescaped(text, DOUBLE_QUOTED_IN_0_6).as_str()
        }
    };
    if substitution.has_used_environment {
        return Ok(Reading::FromEnvironment);
    }
    Ok(if is_literal { Reading::Literal } else { Reading::Changed })
}

fn source<'a>(rest: &mut &'a str) -> Result<Source<'a>, &'static str> {
    let text: &'a str = rest;
    let Some(text) = text.strip_prefix(['=', ':']) else { return Ok(Source::Inherited) };
    let text = text.trim_start_matches(SPACES);
    let Some(quote) = text.chars().next().filter(|it| ['"', '\''].contains(it)) else {
        let line = text.lines().next().unwrap_or_default();
        return Ok(Source::Unquoted(line.split_once(" #").map_or(line, |(value, _)| value).trim_end()));
    };
    let inside = &text[1..];
    let mut is_escaped = false;
    let end = inside.find(|symbol| {
        let is_end = symbol == quote && !is_escaped;
        is_escaped = symbol == '\\' && !is_escaped;
        is_end
    });
    let (quoted, after) = inside.split_at(end.ok_or("its quote is never closed")?);
    *rest = &after[1..];
    match rest.trim_start_matches(SPACES).chars().next() {
        None | Some('\n' | '#') if quote == '"' => Ok(Source::DoubleQuoted(quoted)),
        None | Some('\n' | '#') => Ok(Source::SingleQuoted(quoted)),
        Some(_) => Err("text follows the closing quote"),
    }
}

/// Release 0.6 also began a comment after a tab, and in place of a value.
fn unquoted_in_0_6(written: &str) -> &str {
    let line = written.lines().next().unwrap_or_default();
    let comment = line.match_indices('#').find(|(at, _)| line[..*at].ends_with(BLANKS));
    line[..comment.map_or(line.len(), |(at, _)| at)].trim()
}

fn unescaped(quoted: &str, escapes: &Escapes) -> Zeroizing<String> {
    let mut value = Zeroizing::new(String::with_capacity(quoted.len()));
    let mut rest = quoted;
    while let Some((before, after)) = rest.split_once('\\') {
        value.push_str(before);
        let mut symbols = after.chars();
        let symbol = symbols.next();
        rest = symbols.as_str();
        match (escapes.iter().find(|(known, _)| Some(*known) == symbol), octal(rest)) {
            (Some(('0', _)), Some(character)) => {
                value.push(character);
                rest = &rest[3..];
            }
            (Some((_, text)), _) => value.push_str(text),
            (None, _) => value.extend(['\\'].into_iter().chain(symbol)),
        }
    }
    value.push_str(rest);
    value
}

/// Returns the character whose code the first three digits are.
fn octal(text: &str) -> Option<char> {
    let digits = text.get(..3).filter(|it| !it.starts_with('+'))?;
    u8::from_str_radix(digits, 8).ok().map(char::from)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde::Deserialize;

    use super::*;

    /// A line of `compose.jsonl`.
    #[derive(Deserialize)]
    struct Case {
        file: String,
        /// What Docker Compose 5.5.1 made of the file as a service's `env_file`, with the variables of `read`: the
        /// output of `docker-compose config --format json`, which prints `$` as `$$`. `None` if it refused the file.
        compose: Option<BTreeMap<String, String>>,
        /// A part of our error, for a file that only we refuse.
        refused: Option<String>,
        /// The names whose values differ from those of release 0.6, if that read the file.
        changed: Option<Vec<String>>,
    }

    fn read(text: &str) -> Result<Variables, String> {
        let environment = [("SHELL_SET", "from shell"), ("SHELL_EMPTY", "")];
        let entry = |(name, value): (&str, &str)| (name.to_owned(), Zeroizing::new(value.to_owned()));
        parse(text, &Environment::from(environment.map(entry)))
    }

    fn error(text: &str) -> String {
        read(text).err().unwrap()
    }

    #[test]
    fn files_mean_what_they_mean_to_compose() {
        for line in include_str!("env_file/compose.jsonl").lines() {
            let case: Case = serde_json::from_str(line).unwrap();
            if let Some(why) = case.refused {
                assert!(read(&case.file).is_err_and(|it| it.contains(&why)), "{line}");
                continue;
            }
            let ours = read(&case.file).ok();
            let values = ours.iter().flatten().map(|(name, it)| (name.clone(), it.value.as_str().to_owned()));
            assert_eq!(ours.is_some().then(|| BTreeMap::from_iter(values)), case.compose, "{line}");
            if let Some(changed) = case.changed {
                let named = ours.iter().flatten().filter(|(_, it)| it.reading != Reading::Literal);
                assert_eq!(Vec::from_iter(named.map(|(name, _)| name.clone())), changed, "{line}");
            }
        }
    }

    #[test]
    fn a_variable_has_its_line_and_says_whether_the_environment_took_part() {
        let variables = read("\n# one\nA='b\nc'\n\nB=$A\nC=${SHELL_SET:+d}\nSHELL_SET").unwrap();
        assert_eq!(
            Vec::from_iter(variables.values().map(|it| (it.line, it.reading))),
            [
                (3, Reading::Literal),
                (6, Reading::Changed),
                (7, Reading::FromEnvironment),
                (8, Reading::FromEnvironment)
            ]
        );
    }

    #[test]
    fn a_mistake_is_named_by_its_line_and_not_quoted() {
        for line in [
            "hunter2",
            "hunter2\nB=c",
            "A='hunter2",
            "A='a'hunter2",
            "hunter 2=a",
            "=hunter2",
            "A=a$hunter2",
            "A=a${hunter2",
            "A=${hunter2?hunter2}",
        ] {
            let why = error(&format!("B=c\n{line}"));
            assert!(why.starts_with("line 2: ") && !why.contains("hunter"), "{why}");
        }
    }

    #[test]
    fn substitution_is_bounded() {
        let largest = format!("A={}\n", "x".repeat(CREDENTIAL_LIMIT_BYTES));
        assert_eq!(read(&format!("{largest}B=$A")).unwrap()["B"].value.len(), CREDENTIAL_LIMIT_BYTES);
        assert!(error(&format!("A=x\n{}", "A=$A$A\n".repeat(100))).ends_with("limit of 64 KiB"));
        assert!(error(&format!("{largest}{}", "B=$A\n".repeat(100))).ends_with("2 MiB together"));
        let nested = |depth| format!("A={}b{}", "${U:-".repeat(depth), "}".repeat(depth));
        assert_eq!(read(&nested(16)).unwrap()["A"].value.as_str(), "b");
        assert!(error(&nested(17)).contains("16 deep"));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 256, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default()
        })]

        #[test]
        fn any_text_is_read_or_refused_by_its_line(text in "[A=:${}?+#'\"\\\\0 \né-]{0,24}") {
            let why = read(&format!("B=c\nA={text}")).err();
            prop_assert!(why.is_none_or(|it| it.starts_with("line ")));
        }
    }
}
