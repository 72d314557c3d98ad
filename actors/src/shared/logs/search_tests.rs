use super::super::{Logs, retained};
use super::*;

const BUDGET_BYTES: usize = 64 * 1024;

struct Service {
    logs: Logs,
    _folder: tempfile::TempDir,
}

impl Service {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { logs: Logs::at(folder.path()), _folder: folder }
    }

    fn write(&self, text: &str) {
        let file = self.logs.open("a").unwrap();
        // Write in chunks that end mid-line, as a pipe delivers them.
        text.as_bytes().chunks(50_001).for_each(|piece| self.logs.write("a", &file, piece).unwrap());
    }

    fn log(&self) -> Retained {
        retained(&self.logs.path_of("a")).unwrap()
    }

    /// Reads all pages, and joins them into one excerpt.
    fn read(&self, filter: &Filter, cursor: Option<Cursor>) -> (LogExcerpt, Cursor) {
        let log = self.log();
        let (mut all, mut cursor) = log.page(filter, cursor, BUDGET_BYTES);
        while all.remaining > 0 {
            let page;
            (page, cursor) = log.page(filter, cursor.to_string().parse().ok(), BUDGET_BYTES);
            assert!(!page.gap && json_bytes(&page.text) <= BUDGET_BYTES);
            assert_eq!(page.remaining + page.text.lines().count() as u64, all.remaining);
            all.text.push_str(&page.text);
            all.remaining = page.remaining;
        }
        (all, cursor)
    }
}

/// Returns numbered lines of 500 bytes each.
fn numbered(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{number:06} {:x<492}\n", "")).collect()
}

fn last(lines: usize) -> Filter {
    Filter { lines, ..Filter::default() }
}

fn grep(text: &str) -> Filter {
    Filter { grep: Some(text.into()), ..last(100) }
}

#[test]
fn a_search_covers_both_files_and_ignores_colour() {
    let service = Service::new();
    service.write("\x1b[31mERROR\x1b[0m: early\r\n");
    service.write(&numbered(0..3000));
    let (found, _) = service.read(&grep("ERROR: e"), None);
    assert_eq!((found.text.as_str(), found.earlier, found.rotated), ("ERROR: early\n", 0, true));
    assert_eq!(service.read(&grep("xxx"), None).0.earlier, 2900);
}

#[test]
fn as_many_lines_as_asked_for_come_in_pages() {
    let service = Service::new();
    service.write(&numbered(0..2500));
    let (all, _) = service.read(&last(1000), None);
    assert!(all.text == numbered(1500..2500) && all.earlier == 1500);
    let (tail, complete) = service.log().tail(&last(1000), BUDGET_BYTES);
    assert!(!complete && tail == numbered(2370..2500));
}

#[test]
fn a_follower_gets_each_line_of_a_burst_once_across_rotations() {
    let service = Service::new();
    let (_, mut cursor) = service.read(&last(10), None);
    for burst in [0..1500, 1500..1500, 1500..3400, 3400..5300] {
        service.write(&numbered(burst.clone()));
        let new;
        (new, cursor) = service.read(&last(10), Some(cursor));
        assert!(!new.gap && new.text == numbered(burst.clone()), "{burst:?}");
    }
}

#[test]
fn a_burst_beyond_what_is_retained_is_a_gap_even_if_all_lines_look_alike() {
    for before in ["", "same\n"] {
        let service = Service::new();
        service.write(before);
        let (_, cursor) = service.read(&last(10), None);
        service.write(&"same\n".repeat(500_000));
        let (new, _) = service.log().page(&last(10), Some(cursor), BUDGET_BYTES);
        assert!(new.gap && new.remaining > 200_000, "{before:?}");
    }
}

#[test]
fn an_unfinished_line_waits_for_its_end_but_not_for_ever() {
    let service = Service::new();
    let (_, cursor) = service.read(&last(10), None);
    service.write("one\ntw");
    let page = |being_written| Retained { being_written, ..service.log() }.page(&last(10), Some(cursor), 99);
    assert_eq!(page(true).0.text, "one\n");
    assert_eq!(page(false).0.text, "one\ntw\n");
}

#[test]
fn a_long_line_is_searched_whole_and_says_what_was_cut() {
    let service = Service::new();
    service.write(&format!("{}needle\n", "é".repeat(100_000)));
    let text = service.read(&grep("needle"), None).0.text;
    let cut = 200_006 - LINE_LIMIT_BYTES;
    assert!(text.ends_with(&format!("é [line truncated: {cut} more bytes]\n")));
}

#[test]
fn since_uses_the_time_of_each_line_and_a_foreign_cursor_is_a_gap() {
    let lines = ["2026-01-01T00:00:01Z a\n", "2026-01-01T00:00:02Z b\n", "2026-01-01T00:00:03Z c\n"];
    let log = Retained::ring(lines.concat(), 0);
    let since = Filter { since: "2026-01-01T00:00:03Z".parse().ok(), ..last(9) };
    assert_eq!(log.page(&since, None, 999).0.text, lines[2]);
    let (_, cursor) = Retained::ring(lines[1].into(), 0).page(&last(9), None, 999);
    let (page, _) = log.page(&last(9), Some(cursor), 999);
    assert_eq!((page.gap, page.text), (true, lines[1..].concat()));
    let absurd = "ffffffffffffffff-0-ffffffffffffffff".parse().ok();
    assert!(log.page(&last(9), absurd, 999).0.gap);
}
