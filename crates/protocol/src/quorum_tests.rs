use super::Quorum;

/// Capitals are up.
fn nodes(text: &str) -> (Vec<String>, impl Fn(&str) -> bool) {
    (text.chars().map(|it| it.to_lowercase().to_string()).collect(), |id| text.contains(&id.to_uppercase()))
}

fn summary(quorum: &Quorum) -> (usize, bool, usize, bool) {
    (quorum.majority(), quorum.has_quorum(), quorum.spare(), quorum.keeps_quorum_without("a"))
}

#[test]
fn quorum_is_more_than_half_of_the_voters() {
    for (text, expected) in [
        ("", (1, false, 0, false)),
        ("A", (1, true, 0, false)),
        ("AB", (2, true, 0, false)),
        ("Ab", (2, false, 0, false)),
        ("AAb", (2, false, 0, false)),
        ("ABC", (2, true, 1, true)),
        ("ABc", (2, true, 0, false)),
        ("aBC", (2, true, 0, true)),
        ("BCd", (2, true, 0, true)),
        ("Bcd", (2, false, 0, false)),
        ("ABcd", (3, false, 0, false)),
        ("ABCDE", (3, true, 2, true)),
        ("ABCde", (3, true, 0, false)),
    ] {
        let (voters, is_up) = nodes(text);
        assert_eq!(summary(&Quorum::new(voters, is_up)), expected, "{text}");
    }
}

#[test]
fn while_the_voters_are_unknown_each_node_that_is_down_counts_as_one() {
    for (text, expected) in [
        ("ABc", (2, true, 0, false)),
        ("ABCDEFg", (3, true, 1, true)),
        ("ABCDEfg", (3, true, 0, false)),
        ("Abcdefg", (3, false, 0, false)),
    ] {
        let (all, is_up) = nodes(text);
        assert_eq!(summary(&Quorum::among(all, is_up)), expected, "{text}");
    }
}
