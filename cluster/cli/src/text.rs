//! Text for terminals: tables, sizes, durations, and untrusted text without its control characters.

pub use orama_protocol::duration::parse_span;
pub use orama_protocol::fleet::span;

/// Untrusted text on one line: control characters (terminal escapes among them) become spaces.
pub fn printable(text: &str, limit_chars: usize) -> String {
    let mut shown: String =
        text.chars().take(limit_chars).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if text.chars().nth(limit_chars).is_some() {
        shown.push('…');
    }
    shown.trim().to_owned()
}

/// Untrusted text of several lines, with every control character but newline and tab made visible.
pub fn printable_lines(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\t' => shown.push(c),
            '\r' => {}
            c if c.is_control() => shown.push('\u{fffd}'),
            c => shown.push(c),
        }
    }
    shown
}

/// `512 B`, `3.4 MiB`.
pub fn size(bytes: u64) -> String {
    bytesize::ByteSize(bytes).to_string()
}

/// Words on lines of at most 100 characters; the first is indented by `indent`, the others by two more.
pub fn wrapped(text: &str, indent: usize) -> String {
    const WIDTH: usize = 100;
    let mut lines = String::new();
    let mut line = " ".repeat(indent);
    let mut empty = true;
    for word in text.split_whitespace() {
        if !empty && line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines.push_str(&line);
            lines.push('\n');
            line = " ".repeat(indent + 2);
            empty = true;
        }
        if !empty {
            line.push(' ');
        }
        line.push_str(word);
        empty = false;
    }
    lines.push_str(&line);
    lines.push('\n');
    lines
}

/// Columns as wide as their widest cell, two spaces apart; the last one is not padded.
pub fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let mut widths: Vec<usize> = head.iter().map(|cell| cell.chars().count()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        let mut text = String::new();
        for (cell, width) in cells.zip(&widths) {
            text.push_str(&format!("{cell:<width$}  "));
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
        text
    };
    let mut text = line(&mut head.iter().copied());
    for row in rows {
        text.push_str(&line(&mut row.iter().map(String::as_str)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_of_time() {
        for (text, seconds) in [("24h", 86_400), ("90m", 5400), ("7d", 604_800), ("1h30m", 5400), ("45s", 45)]
        {
            assert_eq!(parse_span(text), Ok(seconds));
        }
        for text in ["1H30M", "1h 30m", " 1.5h ", "90 min", "1 Hour 30 Minutes", "5400S"] {
            assert_eq!(parse_span(text), Ok(5400), "{text:?}");
        }
        assert_eq!((parse_span("24H"), parse_span("1w")), (Ok(86_400), Ok(604_800)));
        for text in [
            "",
            "24",
            "1h30",
            "h",
            "1mo",
            "5ms",
            "-1h",
            "1,5h",
            "1.2.3h",
            "1e3s",
            "1 2h",
            "99999999999h",
            "٣h",
        ] {
            assert!(parse_span(text).is_err(), "{text:?}");
        }
        for (seconds, text) in [(0, "0s"), (59, "59s"), (61, "1m 1s"), (3660, "1h 1m"), (90_000, "1d 1h")] {
            assert_eq!(span(seconds), text);
        }
    }

    #[test]
    fn terminal_escapes_do_not_pass() {
        assert_eq!(printable("a\u{1b}[31mb\r\nc", 100), "a [31mb  c");
        assert_eq!(printable("abcdef", 3), "abc…");
        assert_eq!(printable_lines("a\u{1b}]0;x\u{7}\r\nb\tc"), "a\u{fffd}]0;x\u{fffd}\nb\tc");
    }

    #[test]
    fn columns_line_up() {
        let rows = vec![vec!["node-10.0.0.4".into(), "running".into()], vec!["é".into(), String::new()]];
        assert_eq!(table(&["NODE", "PHASE"], &rows), "NODE           PHASE\nnode-10.0.0.4  running\né\n");
    }
}
