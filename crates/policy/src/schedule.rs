//! A cron expression in a time zone. Times are seconds since 1970, and nothing here reads a clock.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

const TEXT_LIMIT_BYTES: usize = 200;
/// 2025-01-01. An expression that has no time after it has none at all.
const ANY_TIME: i64 = 1_735_689_600;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
    expression: String,
}

#[derive(Debug, PartialEq, Eq)]
pub enum ScheduleError {
    Expression(String),
    TimeZone,
}

impl Schedule {
    pub fn parse(expression: &str, time_zone: &str) -> Result<Self, ScheduleError> {
        let zone = TimeZoneDatabase::bundled().get(time_zone).ok().filter(|it| it.iana_name().is_some());
        let (zone, wrong) = (zone.ok_or(ScheduleError::TimeZone)?, ScheduleError::Expression);
        if expression.len() > TEXT_LIMIT_BYTES || !expression.is_ascii() {
            return Err(wrong(format!("it must be at most {TEXT_LIMIT_BYTES} ASCII characters")));
        }
        if !expression.trim_start().starts_with('@') && expression.split_whitespace().count() != 5 {
            return Err(wrong("it needs five fields: minute, hour, day, month and weekday".into()));
        }
        // As in cron, `5/10` means `5-59/10`, and only an expression with `*` or a step runs in both passes of a repeated hour.
        let parser =
            CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).sloppy_ranges(true);
        let cron = parser.fixed_time_rule(FixedTimeRule::NoWildcard).build().parse(expression);
        let cron = cron.map_err(|error| wrong(error.to_string()))?;
        let schedule = Self { cron, zone, expression: expression.into() };
        schedule.next_after(ANY_TIME).map(|_| schedule).ok_or_else(|| wrong("that day never comes".into()))
    }

    pub fn expression(&self) -> &str {
        &self.expression
    }

    pub fn time_zone(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    pub fn next_after(&self, time: i64) -> Option<i64> {
        Some(self.cron.find_next_occurrence(&self.local(time)?, false).ok()?.timestamp().as_second())
    }

    /// Returns the last time that is not after `time`.
    pub fn last_until(&self, time: i64) -> Option<i64> {
        Some(self.cron.find_previous_occurrence(&self.local(time)?, true).ok()?.timestamp().as_second())
    }

    fn local(&self, time: i64) -> Option<ZonedDateTime> {
        Some(ZonedDateTime::new(Timestamp::from_second(time).ok()?, self.zone.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(text: &str) -> i64 {
        text.parse::<Timestamp>().unwrap().as_second()
    }

    #[test]
    fn a_time_of_day_comes_once_when_the_clocks_change() {
        for (expression, after, expected) in [
            ("30 2 * * *", "2027-03-27T12:00Z", ["2027-03-28T01:00Z", "2027-03-29T00:30Z"]),
            ("30 2 * * *", "2027-10-30T12:00Z", ["2027-10-31T00:30Z", "2027-11-01T01:30Z"]),
            ("30 * * * *", "2027-10-31T00:00Z", ["2027-10-31T00:30Z", "2027-10-31T01:30Z"]),
            ("@monthly", "2027-01-04T00:00Z", ["2027-01-31T23:00Z", "2027-02-28T23:00Z"]),
            ("0 9 13 * fri", "2027-01-09T00:00Z", ["2027-01-13T08:00Z", "2027-01-15T08:00Z"]),
            ("0 0 29 2 *", "2027-01-04T00:00Z", ["2028-02-28T23:00Z", "2032-02-28T23:00Z"]),
            ("5/30 0 * * 7", "2027-01-04T00:00Z", ["2027-01-09T23:05Z", "2027-01-09T23:35Z"]),
        ] {
            let schedule = Schedule::parse(expression, "Europe/Berlin").unwrap();
            let first = schedule.next_after(second(after)).unwrap();
            let next = schedule.next_after(first).unwrap();
            assert_eq!([first, next], expected.map(second), "{expression}");
            let found = [first, next - 1, next].map(|time| schedule.last_until(time).unwrap());
            assert_eq!(found, [first, first, next], "{expression}");
        }
    }

    #[test]
    fn the_times_are_those_of_debians_cron() {
        for row in include_str!("schedule/debian.txt").lines().filter(|row| !row.starts_with('#')) {
            let columns = Vec::from_iter(row.split('|').map(str::trim));
            let schedule = Schedule::parse(columns[0], columns[1]).unwrap();
            let times = Vec::from_iter(columns[2].split(' ').map(second));
            for (&before, &time) in times.iter().zip(&times[1..]) {
                // The middle of two times can be in the second pass of a repeated hour.
                for between in [before, before.midpoint(time), time - 1] {
                    assert_eq!(schedule.next_after(between), Some(time), "after {between}: {row}");
                    if before != times[0] {
                        assert_eq!(schedule.last_until(between), Some(before), "until {between}: {row}");
                    }
                }
                assert_eq!(schedule.last_until(time), Some(time), "{row}");
            }
        }
    }

    /// Debian's cron refuses these, ignores a part of them, or never runs them.
    #[test]
    fn what_the_previous_release_accepted_still_loads() {
        for (expression, expected) in [
            ("5/30 0 * * *", Some("2027-01-01T00:05Z")),
            ("0 0 L * ?", Some("2027-01-31T00:00Z")),
            ("0 0 * * 1#2", Some("2027-01-11T00:00Z")),
            ("0 0 * * fri-sun", Some("2027-01-02T00:00Z")),
            ("0 0 30 2 */2", None),
        ] {
            let next = Schedule::parse(expression, "UTC").unwrap().next_after(second("2027-01-01T00:00Z"));
            assert_eq!(next, expected.map(second), "{expression}");
        }
    }

    #[test]
    fn an_impossible_schedule_is_refused() {
        for expression in
            ["", "* * * *", "0 * * * * *", "60 * * * *", "0 0 30 2 *", "*/0 * * * *", "@reboot", "é * * * *"]
        {
            assert!(
                matches!(Schedule::parse(expression, "UTC"), Err(ScheduleError::Expression(_))),
                "{expression}"
            );
        }
        for zone in ["", "Berlin", "Etc/Unknown", "../etc/localtime"] {
            assert_eq!(Schedule::parse("@daily", zone), Err(ScheduleError::TimeZone), "{zone}");
        }
    }
}
