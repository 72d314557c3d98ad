//! Which of two versions is the newer one: to the boot loader, which starts the newest, and so to nodes and publishers.

use std::cmp::Ordering;

/// As the boot loader compares versions: the Version Format Specification of the UAPI group.
pub fn compare(a: &str, b: &str) -> Ordering {
    let (mut a, mut b) = (a, b);
    loop {
        let separator = |c: char| !c.is_ascii_alphanumeric() && !"~-^.".contains(c);
        (a, b) = (a.trim_start_matches(separator), b.trim_start_matches(separator));
        // Each of these marks, present on one side only, decides; `~` and `-` are older than the end, `^` and `.` newer.
        for (mark, with) in [
            ('~', Ordering::Less),
            ('\0', Ordering::Greater),
            ('-', Ordering::Less),
            ('^', Ordering::Less),
            ('.', Ordering::Less),
        ] {
            if mark == '\0' {
                match (a.is_empty(), b.is_empty()) {
                    (true, true) => return Ordering::Equal,
                    (true, false) => return with.reverse(),
                    (false, true) => return with,
                    (false, false) => continue,
                }
            }
            match (a.strip_prefix(mark), b.strip_prefix(mark)) {
                (Some(rest_a), Some(rest_b)) => (a, b) = (rest_a, rest_b),
                (Some(_), None) => return with,
                (None, Some(_)) => return with.reverse(),
                (None, None) => {}
            }
        }
        let digits = |text: &str| text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let letters =
            |text: &str| text.len() - text.trim_start_matches(|c: char| c.is_ascii_alphabetic()).len();
        let (in_a, in_b) = (digits(a), digits(b));
        let order = if in_a > 0 || in_b > 0 {
            let number = |text: &str, end: usize| text[..end].trim_start_matches('0').to_owned();
            let (x, y) = (number(a, in_a), number(b, in_b));
            (a, b) = (&a[in_a..], &b[in_b..]);
            // A number, even 0, is newer than letters.
            (in_a > 0).cmp(&(in_b > 0)).then(x.len().cmp(&y.len())).then(x.cmp(&y))
        } else {
            let (end_a, end_b) = (letters(a), letters(b));
            let (x, y) = (&a[..end_a], &b[..end_b]);
            (a, b) = (&a[end_a..], &b[end_b..]);
            x.cmp(y)
        };
        if order != Ordering::Equal {
            return order;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order that `systemd-analyze compare-versions` gives.
    #[test]
    fn versions_are_compared_as_the_boot_loader_does() {
        let rising = [
            "1.0",
            "1.0.a",
            "1.0.rc1",
            "1.0.0~rc1",
            "1.0.0",
            "1.0.0-rc1",
            "1.0.0-1",
            "1.0.0^post1",
            "1.0.0.1",
            "1.0.1",
            "1.2.0",
            "1.10.0",
            "2",
            "10.0.0",
        ];
        for (index, lower) in rising.iter().enumerate() {
            assert_eq!(compare(lower, lower), Ordering::Equal);
            for higher in &rising[index + 1..] {
                assert_eq!(compare(lower, higher), Ordering::Less, "{lower} {higher}");
                assert_eq!(compare(higher, lower), Ordering::Greater, "{higher} {lower}");
            }
        }
    }
}
