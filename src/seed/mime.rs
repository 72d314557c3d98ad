//! Extracts the parts of user data that a provider has wrapped in MIME (RFC 2045 and 2046), usually together
//! with its own scripts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_config::seed::LIMIT_BYTES;
use zeroize::Zeroizing;

/// The deepest nesting of multipart messages that is followed.
const DEPTH_LIMIT: usize = 4;

/// Returns the decoded parts, or `None` if the text is not MIME. Parts that do not decode to text are
/// skipped.
pub fn parts(text: &str) -> Option<Vec<Zeroizing<String>>> {
    let lines = Vec::from_iter(text.trim_start().lines());
    let head = split(&lines).0;
    header(head, "content-type").or_else(|| header(head, "mime-version")).map(|_| leaves(&lines, 0))
}

fn leaves(lines: &[&str], depth: usize) -> Vec<Zeroizing<String>> {
    let (head, body) = split(lines);
    let content_type = header(head, "content-type").unwrap_or_default();
    let mut parameters = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    match parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("boundary")) {
        Some((_, boundary)) if depth < DEPTH_LIMIT => {
            let delimiter = format!("--{}", boundary.trim().trim_matches('"'));
            let is_last = |line: &&str| line.trim_end().strip_suffix("--") == Some(delimiter.as_str());
            let body = &body[..body.iter().position(is_last).unwrap_or(body.len())];
            let parts = body.split(|line| line.trim_end() == delimiter).skip(1);
            parts.flat_map(|part| leaves(part, depth + 1)).collect()
        }
        Some(_) => Vec::new(),
        None => Vec::from_iter(decode(head, body)),
    }
}

/// Splits a message into headers and body at the first blank line.
fn split<'a>(lines: &'a [&'a str]) -> (&'a [&'a str], &'a [&'a str]) {
    match lines.iter().position(|line| line.trim().is_empty()) {
        Some(blank) => (&lines[..blank], &lines[blank + 1..]),
        None => (lines, &[][..]),
    }
}

/// Returns a header's value, including its continuation lines.
fn header(head: &[&str], name: &str) -> Option<String> {
    head.iter().enumerate().find_map(|(at, line)| {
        let (_, value) = line.split_once(':').filter(|(own, _)| own.eq_ignore_ascii_case(name))?;
        let folded = head[at + 1..].iter().take_while(|line| line.starts_with([' ', '\t']));
        Some(folded.fold(value.to_owned(), |value, line| value + *line))
    })
}

/// Decodes a part's body. Any encoding other than base64 is treated as plain text.
fn decode(head: &[&str], body: &[&str]) -> Option<Zeroizing<String>> {
    let encoding = header(head, "content-transfer-encoding").unwrap_or_default().to_ascii_lowercase();
    let text = body.join("\n") + "\n";
    let bytes = match encoding.trim() {
        "base64" => STANDARD.decode(String::from_iter(text.split_whitespace())).ok()?,
        _ => text.into_bytes(),
    };
    orama_files::read_secret_from(bytes.as_slice(), LIMIT_BYTES).ok()
}

#[cfg(test)]
#[path = "mime_tests.rs"]
mod tests;
