//! A cron expression in a time zone, with the meaning that it has for Debian's cron.
//! Times are seconds since 1970, and nothing here reads a clock.

use croner::parser::{CronParser, CronParserBuilder, FixedTimeRule, Seconds, Year};
use croner::{Cron, Direction};
use jiff::civil::{DateTime, datetime};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

const TEXT_LIMIT_BYTES: usize = 200;
/// 2025-01-01. An expression that has no time after it has none at all.
const ANY_TIME: i64 = 1_735_689_600;
/// Every date falls on every weekday within 28 years, in leap years and in others.
const CYCLE_START: DateTime = datetime(2025, 1, 1, 0, 0, 0, 0);
const CYCLE_END: DateTime = datetime(2053, 1, 1, 0, 0, 0, 0);
/// The largest change of the clocks that cron(8) takes for summer time.
const CLOCK_CHANGE_MAX_SECONDS: i64 = 3 * 3600;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
    expression: String,
    /// Each of its times comes once, also if a change of the clocks skips or repeats it.
    is_time_of_day: bool,
    /// It has no time at all. croner would search for one until the year 5000.
    is_empty: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum ScheduleError {
    Expression(String),
    TimeZone,
}

/// It also accepts what cron does not, such as `5/10` for `5-59/10`.
fn parser() -> CronParserBuilder {
    let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed);
    parser.sloppy_ranges(true).fixed_time_rule(FixedTimeRule::NoWildcard)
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
        let cron = parser().build().parse(expression).map_err(|error| wrong(error.to_string()))?;
        // The previous release's meaning decides what loads. So `0 0 30 2 */2` does, and never runs, as in cron.
        let previous =
            Self { cron, zone, expression: expression.into(), is_time_of_day: false, is_empty: false };
        previous.next_after(ANY_TIME).ok_or_else(|| wrong("that day never comes".into()))?;
        let fields = Vec::from_iter(expression.split_whitespace());
        let [minute, hour, day, month, weekday] = fields[..] else {
            let is_time_of_day = !expression.trim().eq_ignore_ascii_case("@hourly");
            return Ok(Self { is_time_of_day, ..previous });
        };
        // Both of cron's rules look only at a field's first character, so `*/2` and `1-31/2` differ.
        let needs_both_days = day.starts_with('*') || weekday.starts_with('*');
        let is_time_of_day = !minute.starts_with('*') && !hour.starts_with('*');
        let parse = |text: &str| {
            parser()
                .dom_and_dow(needs_both_days)
                .build()
                .parse(text)
                .map_err(|error| wrong(error.to_string()))
        };
        let schedule = Self { cron: parse(expression)?, is_time_of_day, ..previous };
        let midnights = parse(&format!("0 0 {day} {month} {weekday}"))?;
        Ok(Self { is_empty: !schedule.ever_comes(&midnights), ..schedule })
    }

    /// Looks at one cycle of the calendar. `midnights` matches the beginning of each of the schedule's days.
    fn ever_comes(&self, midnights: &Cron) -> bool {
        let is_in_cycle = |wall: &DateTime| *wall < CYCLE_END;
        let days = std::iter::successors(Some(CYCLE_START), |day| day.tomorrow().ok());
        let first = days.take_while(is_in_cycle).find(|day| midnights.is_time_matching(day).unwrap_or(false));
        let Some(first) = first else { return false };
        // Summer time can skip all times of a schedule that follows the clock.
        let mut walls = self.cron.iter_from(first, Direction::Forward).take_while(is_in_cycle);
        self.is_time_of_day || walls.any(|wall| self.first_shown(wall).is_some())
    }

    /// Returns the expression as the previous release reads it. There a day field with a step, such as `*/2`, adds its
    /// days to the other's, and any step in the minutes or hours follows the clock.
    pub fn in_previous_release(&self) -> Option<Self> {
        let cron = parser().build().parse(&self.expression).ok()?;
        Some(Self { cron, is_time_of_day: false, is_empty: false, ..self.clone() })
    }

    pub fn expression(&self) -> &str {
        &self.expression
    }

    pub fn time_zone(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    pub fn contains(&self, time: i64) -> bool {
        self.next_after(time.saturating_sub(1)) == Some(time)
    }

    pub fn next_after(&self, time: i64) -> Option<i64> {
        if self.is_empty {
            return None;
        }
        if self.is_time_of_day {
            return self.times_of_day(time, Direction::Forward)?.find(|next| *next > time);
        }
        Some(self.cron.find_next_occurrence(&self.local(time)?, false).ok()?.timestamp().as_second())
    }

    /// Returns the last time that is not after `time`.
    pub fn last_until(&self, time: i64) -> Option<i64> {
        if self.is_empty {
            return None;
        }
        if self.is_time_of_day {
            // In the second pass of a repeated hour, later times of day have already come.
            let from = time.saturating_add(CLOCK_CHANGE_MAX_SECONDS);
            return self.times_of_day(from, Direction::Backward)?.find(|last| *last <= time);
        }
        Some(self.cron.find_previous_occurrence(&self.local(time)?, true).ok()?.timestamp().as_second())
    }

    /// Searches the wall clock's times. croner's own search in a zone loses a skipped time if the gap ends on the next day.
    fn times_of_day(&self, from: i64, direction: Direction) -> Option<impl Iterator<Item = i64>> {
        let from = self.zone.to_datetime(Timestamp::from_second(from).ok()?);
        Some(self.cron.iter_from(from, direction).map_while(move |wall| self.first_reached(wall)))
    }

    /// Returns when the wall clock first shows this time, or jumps over it.
    fn first_reached(&self, wall: DateTime) -> Option<i64> {
        self.first_shown(wall).or_else(|| {
            let before_jump = self.zone.to_ambiguous_timestamp(wall).earlier().ok()?;
            Some(self.zone.following(before_jump).next()?.timestamp().as_second())
        })
    }

    /// Returns `None` if the clocks jump over this time.
    fn first_shown(&self, wall: DateTime) -> Option<i64> {
        let earlier = self.zone.to_ambiguous_timestamp(wall).earlier().ok()?;
        (self.zone.to_datetime(earlier) == wall).then_some(earlier.as_second())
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
    fn only_a_schedule_that_never_comes_is_not_searched() {
        for (expression, expected) in [
            ("0 0 30 2 */2", None),
            ("0 0 */31 * 1#2", None),
            ("* 2 25-31 3 */7", None),
            ("0 2 25-31 3 */7", Some("2027-03-28T01:00Z")),
            ("0 0 29 2 */7", Some("2032-02-28T23:00Z")),
        ] {
            let schedule = Schedule::parse(expression, "Europe/Berlin").unwrap();
            assert_eq!(schedule.is_empty, expected.is_none(), "{expression}");
            assert_eq!(
                schedule.next_after(second("2027-01-01T00:00Z")),
                expected.map(second),
                "{expression}"
            );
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
