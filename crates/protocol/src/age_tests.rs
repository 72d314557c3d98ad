use super::*;

#[test]
fn each_version_has_the_age_of_its_oldest_image_and_is_old_from_ninety_days() {
    let days = [("1", 11), ("1", 10), ("1", 12), ("2", 11), ("3", 99), ("4", 500)];
    let dates = days.map(|(version, day)| (version, day * DAY_SECONDS));
    let ages = ReleaseAge::of_fleet(dates, 100 * DAY_SECONDS);
    assert_eq!(
        Vec::from_iter(ages.iter().map(ReleaseAge::line)),
        [
            format!("warning: release 1 is 90 days old and may lack security fixes; {UPDATE}").as_str(),
            "release 2 is 89 days old",
            "release 3 is 1 day old",
            "release 4 is 0 days old",
        ]
    );
}
