//! The `.env` format, as Docker Compose and python-dotenv read it. Unlike them it expands no `$VARIABLE`, which would
//! change passwords. Its errors name a line, and quote nothing.

use std::collections::BTreeMap;

use zeroize::Zeroizing;

const BLANKS: [char; 2] = [' ', '\t'];

/// Of two lines with the same name, the later one counts.
pub fn parse(text: &str) -> Result<BTreeMap<String, Zeroizing<String>>, String> {
    let (mut variables, mut rest) = (BTreeMap::new(), text.trim_start());
    while !rest.is_empty() {
        let line = rest;
        if !rest.starts_with('#') {
            let failed =
                |why| format!("line {}: {why}", 1 + text[..text.len() - line.len()].matches('\n').count());
            let (name, value) = assignment(&mut rest).map_err(failed)?;
            variables.insert(name.to_owned(), value);
        }
        rest = rest.split_once('\n').map_or("", |(_, next)| next).trim_start();
    }
    if variables.is_empty() { Err("it sets no variable".into()) } else { Ok(variables) }
}

/// Leaves `rest` in the last line of the assignment.
fn assignment<'a>(rest: &mut &'a str) -> Result<(&'a str, Zeroizing<String>), &'static str> {
    let line = rest.strip_prefix("export").filter(|it| it.starts_with(BLANKS)).unwrap_or(rest);
    let (name, value) =
        line.split_once('=').filter(|(name, _)| !name.contains('\n')).ok_or("write NAME=VALUE")?;
    let name = name.trim_matches(BLANKS);
    if !orama_policy::is_credential_name(name) {
        return Err("a name has 1 to 64 letters, digits, - and _");
    }
    let Some(quote) = value.trim_start_matches(BLANKS).chars().next().filter(|it| ['"', '\''].contains(it))
    else {
        let line = value.lines().next().unwrap_or_default();
        let comment = line.match_indices('#').find(|(at, _)| line[..*at].ends_with(BLANKS));
        return Ok((
            name,
            Zeroizing::new(line[..comment.map_or(line.len(), |(at, _)| at)].trim().to_owned()),
        ));
    };
    let inside = &value.trim_start_matches(BLANKS)[1..];
    let mut is_escaped = false;
    let end = inside.find(|symbol| {
        let is_end = symbol == quote && !is_escaped;
        is_escaped = symbol == '\\' && !is_escaped;
        is_end
    });
    let (quoted, after) = inside.split_at(end.ok_or("its quote is never closed")?);
    *rest = &after[1..];
    match rest.trim_start_matches(BLANKS).chars().next() {
        None | Some('\n' | '#') => Ok((name, unescaped(quoted, quote))),
        Some(_) => Err("text follows the closing quote"),
    }
}

fn unescaped(quoted: &str, quote: char) -> Zeroizing<String> {
    let (mut value, mut symbols) = (Zeroizing::new(String::with_capacity(quoted.len())), quoted.chars());
    while let Some(symbol) = symbols.next() {
        if symbol != '\\' {
            value.push(symbol);
            continue;
        }
        match (symbols.next(), quote) {
            (Some('n'), '"') => value.push('\n'),
            (Some('r'), '"') => value.push('\r'),
            (Some('t'), '"') => value.push('\t'),
            (Some(escaped @ ('\\' | '$')), '"') => value.push(escaped),
            (Some(escaped), _) if escaped == quote => value.push(escaped),
            (other, _) => value.extend(['\\'].into_iter().chain(other)),
        }
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_usual_spelling_gives_its_value() {
        for (line, value) in [
            ("A=b", "b"),
            ("  export\tA = b c  # comment", "b c"),
            ("A=p#ss=$HOME\\n", "p#ss=$HOME\\n"),
            ("A=", ""),
            ("A= # comment", ""),
            ("A=''", ""),
            ("A=' a\\n\\'b # c' # comment", " a\\n'b # c"),
            ("A=\"a\\n\\\"b\\\\\"", "a\n\"b\\"),
            ("A=\"-----\nB=c\n\"", "-----\nB=c\n"),
            ("A=old\nA=new", "new"),
        ] {
            let read = parse(&format!("# it's first\n\n{line}\nexported=1")).unwrap();
            assert_eq!(
                (read["A"].as_str(), read["exported"].as_str(), read.len()),
                (value, "1", 2),
                "{line}"
            );
        }
    }

    #[test]
    fn a_mistake_is_named_by_its_line_and_not_quoted() {
        for line in ["hunter2", "hunter2\nB=c", "A='hunter2", "A='a'hunter2", "hunter 2=a", "=hunter2"] {
            let why = parse(&format!("B=c\n{line}")).unwrap_err();
            assert!(why.starts_with("line 2: ") && !why.contains("hunter"), "{why}");
        }
        assert!(parse("# nothing\n").is_err());
    }
}
