use super::*;

fn masks(values: &[&str]) -> [Arc<Mask>; 1] {
    [Mask::new(values.iter().map(|value| value.as_bytes()))]
}

/// The result must be the same for reads of every size.
#[track_caller]
fn check(values: &[&str], output: &str, expect: &str) {
    let masks = masks(values);
    for size in 1..=output.len() {
        let mut masker = Masker::default();
        let mut shown = Vec::from_iter(output.as_bytes().chunks(size).flat_map(|it| masker.push(&masks, it)));
        assert!(!output.ends_with('\n') || !masker.is_holding_back(), "a whole line is held back");
        shown.extend(masker.flush());
        assert_eq!(String::from_utf8(shown).unwrap(), expect, "in reads of {size} bytes");
    }
}

#[test]
fn values_are_masked_and_the_rest_stays() {
    check(&["hunter-22"], "a hunter-22 b hunter-2 hhunter-22\n", "a [masked] b hunter-2 h[masked]\n");
    check(&["hunter-22"], "hunter-22", "[masked]");
    check(&["hunter-22"], "100% é %4 %zz %\n", "100% é %4 %zz %\n");
    check(&[], "hunter-22 %", "hunter-22 %");
}

#[test]
fn values_that_overlap_leave_nothing_of_each_other() {
    check(&["12345678", "5678abcd"], "<12345678abcd>\n", "<[masked]>\n");
    check(&["12345678", "12345678-long"], "12345678-long 12345678-lo\n", "[masked] [masked]-lo\n");
    check(&["12345678", "x-12345678-y"], "x-12345678-z\n", "x-[masked]-z\n");
}

#[test]
fn short_values_and_words_are_not_masked() {
    let line = "production localhost development 8080 1234567\n";
    check(&["production", "localhost", "development", "8080", "1234567", "", " "], line, line);
    check(&["Abcdefgh", "abcdefghijkl"], "Abcdefgh abcdefghijkl\n", "[masked] [masked]\n");
}

#[test]
fn every_url_encoding_is_masked() {
    let encodings =
        "p@ss/w+ é%41,p%40ss%2Fw%2B%20%C3%A9%2541,p%40ss%2fw%2b+%c3%A9%2541,%70%40ss/w+%20é%2541\n";
    check(&["p@ss/w+ é%41"], encodings, "[masked],[masked],[masked],[masked]\n");
    check(&["41-secret/"], "100%41-secret%2F\n", "100%[masked]\n");
}

#[test]
fn each_line_of_a_value_is_masked() {
    let value = "{\r\n  \"key\": \"first\",\r\n  second-line\n}\n";
    check(&[value], value, "{\r\n  [masked]\r\n  [masked]\n}\n");
    check(&[value], "1: second-line\\n}\n", "1: [masked]\\n}\n");
}

#[test]
fn a_long_value_is_masked_whole() {
    let value = String::from_iter((0..70).map(|number| format!("{number:02}-")));
    check(&[&value], &format!("<{value}>\n"), "<[masked]>\n");
    check(&[&value], &format!("<{}", &value[..150]), "<[masked]");
}

#[test]
fn a_pause_shows_at_most_the_first_bytes_of_a_value() {
    let (value, masks) = ("hunter-22", masks(&["hunter-22"]));
    for cut in 1..value.len() {
        let mut masker = Masker::default();
        let mut shown = masker.push(&masks, &value.as_bytes()[..cut]);
        shown.extend(masker.flush());
        assert!(!masker.is_holding_back());
        shown.extend(masker.push(&masks, &value.as_bytes()[cut..]));
        let start = if cut <= SHOWN_START_BYTES { &value[..cut] } else { "" };
        assert_eq!(String::from_utf8(shown).unwrap(), format!("{start}[masked]"));
    }
}
