//! The text formats of systemd, after systemd.syntax(7), systemd.unit(5), systemd.service(5) and systemd.exec(5): lines,
//! words, specifiers, variables and environment files. Reads no file and knows nothing of profiles.

const SPACE: [char; 4] = [' ', '\t', '\n', '\r'];
/// Settings that an empty assignment does not reset: it is invalid there, or is the empty set.
const NOT_RESET: [&str; 7] = [
    "CapabilityBoundingSet",
    "KillSignal",
    "LimitNOFILE",
    "PrivateNetwork",
    "ReloadSignal",
    "TimeoutStopSec",
    "Type",
];

/// Adds the assignments of one file's [Service], and those of [Unit] that matter to a profile.
pub fn add_settings(settings: &mut Vec<(String, String)>, file: &str) {
    let (mut section, mut whole) = (String::new(), String::new());
    let is_comment = |line: &str| line.trim_start_matches(SPACE).starts_with(['#', ';']);
    // The last line may end in a backslash, too.
    for line in file.lines().flat_map(|line| line.split('\r')).chain([""]).filter(|line| !is_comment(line)) {
        whole.push_str(line);
        if line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            whole.pop();
            whole.push(' ');
            continue;
        }
        let line = std::mem::take(&mut whole).trim_matches(SPACE).to_owned();
        if line.starts_with('[') {
            section = line;
            continue;
        }
        let Some((key, value)) = line.split_once('=') else { continue };
        let (key, value) = (key.trim_matches(SPACE), value.trim_matches(SPACE));
        let keys = match (section.as_str(), key) {
            ("[Service]", "ReadWriteDirectories") => vec!["ReadWritePaths"],
            ("[Service]", "TimeoutSec") => vec!["TimeoutStartSec", "TimeoutStopSec"],
            ("[Service]", _) | ("[Unit]", "Description") => vec![key],
            ("[Unit]", "Requires") if value.contains(".socket") => vec![key],
            _ => continue,
        };
        for key in keys {
            if value.is_empty() && !NOT_RESET.contains(&key) {
                settings.retain(|(known, _)| known != key);
            } else {
                settings.push((key.to_owned(), value.to_owned()));
            }
        }
    }
}

/// What a backslash means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Escapes {
    /// As in C: in command lines, `Environment` and the `…Directory` settings.
    C,
    /// It only quotes the next character: in lists of paths, and when `$NAME` is split.
    Plain,
}

pub struct Word<'a> {
    pub written: &'a str,
    pub text: String,
    /// A quote is left open. Only the last word can be.
    pub open: bool,
    /// It has an unknown escape, which is kept as written, or escaped bytes that are not UTF-8.
    pub bad_escape: bool,
}

pub fn words(value: &str, escapes: Escapes) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    let mut rest = value.trim_start_matches(SPACE);
    while !rest.is_empty() {
        let (mut text, mut quote, mut bad_escape, mut at) = (Vec::new(), None, false, 0);
        let bytes = rest.as_bytes();
        while let Some(&byte) = bytes.get(at) {
            if quote.is_none() && SPACE.contains(&char::from(byte)) {
                break;
            }
            at += 1;
            match byte {
                b'\\' => match escape(&rest[at..]).filter(|_| escapes == Escapes::C) {
                    Some((value, length)) => {
                        text.extend(value);
                        at += length;
                    }
                    None => {
                        bad_escape |= escapes == Escapes::C;
                        text.extend((escapes == Escapes::C).then_some(b'\\'));
                        text.extend(bytes.get(at).copied());
                        at = bytes.len().min(at + 1);
                    }
                },
                _ if quote == Some(byte) => quote = None,
                b'"' | b'\'' if quote.is_none() => quote = Some(byte),
                _ => text.push(byte),
            }
        }
        let written = &rest[..at];
        let text = String::from_utf8(text).ok();
        bad_escape |= text.is_none();
        let text = text.unwrap_or_else(|| written.to_owned());
        words.push(Word { written, text, open: quote.is_some(), bad_escape });
        rest = rest[at..].trim_start_matches(SPACE);
    }
    words
}

/// The value and length of the C escape that follows a backslash.
fn escape(text: &str) -> Option<(Vec<u8>, usize)> {
    let number = |digits: std::ops::Range<usize>, radix: u32| {
        let digits = text.get(digits).filter(|digits| digits.chars().all(|c| c.is_digit(radix)))?;
        u32::from_str_radix(digits, radix).ok().filter(|number| *number != 0)
    };
    let byte = |number: u32| u8::try_from(number).ok().map(|byte| vec![byte]);
    let character = |number: u32| char::from_u32(number).map(|c| c.to_string().into_bytes());
    match text.chars().next()? {
        'x' => Some((byte(number(1..3, 16)?)?, 3)),
        '0'..='7' => Some((byte(number(0..3, 8)?)?, 3)),
        'u' => Some((character(number(1..5, 16)?)?, 5)),
        'U' => Some((character(number(1..9, 16)?)?, 9)),
        c => "abfnrtv\\\"'s".find(c).map(|index| (vec![b"\x07\x08\x0c\n\r\t\x0b\\\"' "[index]], 1)),
    }
}

/// `prefix.service` or `prefix@instance.service`. The instance of a template is empty.
#[derive(Clone, Default)]
pub struct UnitName {
    pub prefix: String,
    pub instance: Option<String>,
}

impl UnitName {
    pub fn of(file: &str) -> UnitName {
        let stem = file.rsplit_once('.').map_or(file, |(stem, _)| stem);
        match stem.split_once('@') {
            Some((prefix, instance)) => UnitName { prefix: prefix.into(), instance: Some(instance.into()) },
            None => UnitName { prefix: stem.into(), instance: None },
        }
    }

    pub fn stem(&self) -> String {
        let instance = self.instance.as_ref().map(|instance| format!("@{instance}"));
        format!("{}{}", self.prefix, instance.unwrap_or_default())
    }

    /// The text with its `%` specifiers filled in. As an error if some depend on the machine, the user or a missing
    /// instance; those stay as written.
    pub fn specified(&self, text: &str) -> Result<String, String> {
        let (mut filled, mut complete) = (String::new(), true);
        let mut characters = text.chars().peekable();
        while let Some(c) = characters.next() {
            match characters.next_if(|next| c == '%' && (*next == '%' || next.is_ascii_alphanumeric())) {
                None => filled.push(c),
                Some(letter) => filled.push_str(&self.specifier(letter).unwrap_or_else(|| {
                    complete = false;
                    format!("%{letter}")
                })),
            }
        }
        if complete { Ok(filled) } else { Err(filled) }
    }

    fn specifier(&self, letter: char) -> Option<String> {
        Some(match letter {
            'i' | 'n' | 'N' if self.instance.as_deref() == Some("") => return None,
            'i' => self.instance.clone().unwrap_or_default(),
            'n' => self.stem() + ".service",
            'N' => self.stem(),
            'p' => self.prefix.clone(),
            'j' => self.prefix.rsplit('-').next()?.to_owned(),
            'I' | 'P' | 'J' => {
                let escaped = self.specifier(letter.to_ascii_lowercase())?.replace('-', "/");
                words(&escaped, Escapes::C).pop().map(|word| word.text).unwrap_or_default()
            }
            '%' => "%".into(),
            'C' => "/var/cache".into(),
            'E' => "/etc".into(),
            'L' => "/var/log".into(),
            'S' => "/var/lib".into(),
            't' => "/run".into(),
            'T' => "/tmp".into(),
            'V' => "/var/tmp".into(),
            _ => return None,
        })
    }
}

/// The arguments that one word of a command line becomes. `$NAME` counts only as a whole word, and is split.
pub fn expand(word: &str, mut value_of: impl FnMut(&str) -> String) -> Vec<String> {
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        return words(&value_of(name), Escapes::Plain).into_iter().map(|word| word.text).collect();
    }
    let (mut filled, mut rest) = (String::new(), word);
    while let Some((before, after)) = rest.split_once('$') {
        filled.push_str(before);
        // A shell's `${NAME:-default}` stays as written.
        let braced = after.strip_prefix('{').and_then(|inner| inner.split_once('}'));
        rest = match braced.filter(|(name, _)| !name.contains(':')) {
            Some((name, after)) => {
                filled.push_str(&value_of(name));
                after
            }
            None => {
                filled.push('$');
                after.strip_prefix('$').unwrap_or(after)
            }
        };
    }
    vec![filled + rest]
}

pub fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// The assignments of an `EnvironmentFile`. It only looks like shell: nothing is expanded, and `#` begins a comment
/// only at the start of a line.
pub fn environment_file(text: &str) -> Vec<(String, String)> {
    let mut assignments = Vec::new();
    let mut rest = text.trim_start_matches(SPACE);
    while !rest.is_empty() {
        let (line, next) = rest.split_at(rest.find(['\n', '\r']).unwrap_or(rest.len()));
        rest = match line.split_once('=').filter(|_| !line.starts_with(['#', ';'])) {
            None => next,
            Some((name, _)) => {
                let mut characters = rest[name.len() + 1..].chars();
                assignments.push((name.trim_end_matches(SPACE).to_owned(), assigned(&mut characters)));
                characters.as_str()
            }
        }
        .trim_start_matches(SPACE);
    }
    assignments
}

/// One value: quoted parts, which may span lines, and then unquoted text, in which quotes are ordinary characters.
fn assigned(characters: &mut std::str::Chars<'_>) -> String {
    let (mut value, mut spaces, mut unquoted) = (String::new(), String::new(), false);
    while let Some(c) = characters.next() {
        match c {
            '\n' | '\r' => break,
            ' ' | '\t' => spaces.extend(unquoted.then_some(c)),
            '\'' if !unquoted => value.extend(characters.by_ref().take_while(|c| *c != '\'')),
            '"' if !unquoted => {
                while let Some(c) = characters.next().filter(|c| *c != '"') {
                    match (c == '\\').then(|| characters.next()) {
                        None => value.push(c),
                        Some(None | Some('\n')) => {}
                        Some(Some(c @ ('"' | '\\' | '`' | '$'))) => value.push(c),
                        Some(Some(c)) => value.extend(['\\', c]),
                    }
                }
            }
            _ => {
                unquoted = true;
                value.push_str(&std::mem::take(&mut spaces));
                let c = if c == '\\' { characters.next() } else { Some(c) };
                value.extend(c.filter(|c| !matches!(c, '\n' | '\r')));
            }
        }
    }
    value
}

/// A set of capabilities or address families: the names, or all others.
#[derive(Clone, PartialEq, Eq)]
pub struct Names {
    pub inverted: bool,
    pub names: Vec<String>,
}

impl Names {
    pub const ALL: Names = Names { inverted: true, names: Vec::new() };
    pub const NONE: Names = Names { inverted: false, names: Vec::new() };

    /// The first line replaces the default; later ones add to the set or, after `~`, take from it. `None` if a word
    /// lacks the prefix, as a number does.
    pub fn merge(default: Names, lines: &[String], prefix: &str) -> Option<Names> {
        let mut set = default.clone();
        for line in lines {
            let inverted = line.starts_with('~');
            let listed = if line == "none" { "" } else { &line[usize::from(inverted)..] };
            let name = |word: Word<'_>| {
                Some(word.text.to_ascii_uppercase()).filter(|name| name.starts_with(prefix) && !word.open)
            };
            let names: Vec<String> =
                words(listed, Escapes::Plain).into_iter().map(name).collect::<Option<_>>()?;
            if set == default || names.is_empty() {
                set = Names { inverted, names: Vec::new() };
            }
            for name in names {
                set.names.retain(|known| *known != name);
                set.names.extend((inverted == set.inverted).then_some(name));
            }
        }
        Some(set)
    }

    pub fn has(&self, name: &str) -> bool {
        self.names.iter().any(|known| known == name) != self.inverted
    }
}

pub fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "yes" | "y" | "true" | "t" | "on" => Some(true),
        "0" | "no" | "n" | "false" | "f" | "off" => Some(false),
        _ => None,
    }
}

/// Decimal digits only: systemd would read a leading zero as octal.
pub fn count(text: &str) -> Option<i64> {
    text.starts_with(|c| matches!(c, '1'..='9')).then(|| text.parse().ok()).flatten()
}

/// A number, also with K, M, G or T.
pub fn bytes(text: &str) -> Option<i64> {
    let digits = text.trim_end_matches(['K', 'M', 'G', 'T']);
    let power = ["", "K", "M", "G", "T"].iter().position(|unit| text[digits.len()..] == **unit)?;
    count(digits)?.checked_mul(1 << (10 * power))
}

/// `90`, `1min 30s`, rounded up. Case matters: `1M` is a month.
pub fn seconds(text: &str) -> Option<i64> {
    let (mut rest, mut total_ms) = (text, 0_i64);
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let unit_ms = match unit.trim_matches(SPACE) {
            "ms" | "msec" => 1,
            "" | "s" | "sec" | "second" | "seconds" => 1000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hr" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            _ => return None,
        };
        total_ms = total_ms.checked_add(number.parse::<i64>().ok()?.checked_mul(unit_ms)?)?;
        rest = after;
    }
    Some(total_ms.checked_add(999)? / 1000)
}

#[cfg(test)]
#[path = "syntax_tests.rs"]
mod tests;
