//! When nodes may reboot into a release: the same text in `agent.toml`, in the gateway's configuration and in a status.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const DAY_NAMES: [&str; 7] =
    ["mondays", "tuesdays", "wednesdays", "thursdays", "fridays", "saturdays", "sundays"];
const DAY_MINUTES: u16 = 24 * 60;

/// `01:30-05:00`, or `sat,sun 01:30-05:00`, or `mon-fri 22:00-04:00`; UTC. One that ends before it begins goes over
/// midnight, and belongs to the day it begins on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// From Monday on.
    days: [bool; 7],
    /// Minutes of the day.
    from: u16,
    to: u16,
}

impl Window {
    pub const ALWAYS: Self = Self { days: [true; 7], from: 0, to: DAY_MINUTES };

    /// `now`: seconds since the epoch.
    pub fn is_open(&self, now: i64) -> bool {
        let (day, minute) = (now.div_euclid(86_400), now.rem_euclid(86_400) / 60);
        let (from, to) = (i64::from(self.from), i64::from(self.to));
        // The epoch was a Thursday.
        let allowed = |day: i64| self.days[(day + 3).rem_euclid(7) as usize];
        if from < to {
            return allowed(day) && (from..to).contains(&minute);
        }
        (allowed(day) && minute >= from) || (allowed(day - 1) && minute < to)
    }
}

impl FromStr for Window {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong =
            || format!("{text:?} is not a reboot window such as \"01:30-05:00\" or \"sat,sun 01:30-05:00\"");
        let lower = text.to_lowercase().replace(['–', '—'], "-").replace("..", "-").replace(" to ", "-");
        let lower = Vec::from_iter(lower.split('-').map(str::trim)).join("-");
        let (days, times) = lower.split_at(lower.find(|c: char| c.is_ascii_digit()).ok_or_else(wrong)?);
        let (from, to) = times.strip_suffix("utc").unwrap_or(times).split_once('-').ok_or_else(wrong)?;
        let from = minutes(from).filter(|from| *from < DAY_MINUTES).ok_or_else(wrong)?;
        // A window that ends when it begins is refused, so the whole day ends a minute early.
        let to = match minutes(to.trim_end()).ok_or_else(wrong)? {
            DAY_MINUTES if from == 0 => DAY_MINUTES - 1,
            to => to % DAY_MINUTES,
        };
        if from == to {
            return Err(format!("{text:?} ends when it begins; leave it out for the whole day"));
        }
        let days = if days.is_empty() { Some([true; 7]) } else { week(days) };
        Ok(Self { days: days.ok_or_else(wrong)?, from, to })
    }
}

/// Days and ranges of days, separated by commas or spaces. A name has at least three letters.
fn week(text: &str) -> Option<[bool; 7]> {
    let number = |name: &str| DAY_NAMES.iter().position(|day| name.len() >= 3 && day.starts_with(name));
    let mut week = [false; 7];
    for days in text.replace(',', " ").split_whitespace() {
        let (first, last) = match days {
            "daily" => ("mon", "sun"),
            "weekday" | "weekdays" => ("mon", "fri"),
            "weekend" | "weekends" => ("sat", "sun"),
            _ => days.split_once('-').unwrap_or((days, days)),
        };
        let (first, last) = (number(first)?, number(last)?);
        let after = (last + 7 - first) % 7;
        (first..=first + after).for_each(|day| week[day % 7] = true);
    }
    week.contains(&true).then_some(week)
}

/// `1:30`, `01:30` or `01:30:00`, up to `24:00`.
fn minutes(text: &str) -> Option<u16> {
    let (hours, minutes) = text.split_once(':')?;
    let minutes = minutes.strip_suffix(":00").unwrap_or(minutes);
    let number = |text: &str, least_digits: usize| {
        let is_plain = (least_digits..=2).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_digit());
        text.parse::<u16>().ok().filter(|number| is_plain && *number < 60)
    };
    Some(number(hours, 1)? * 60 + number(minutes, 2)?).filter(|total| *total <= DAY_MINUTES)
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.days.contains(&false) {
            let days = DAYS.iter().zip(self.days).filter_map(|(day, open)| open.then_some(*day));
            write!(f, "{} ", days.collect::<Vec<_>>().join(","))?;
        }
        let (from, to) = (self.from, self.to);
        write!(f, "{:02}:{:02}-{:02}:{:02}", from / 60, from % 60, to / 60, to % 60)
    }
}

impl Serialize for Window {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Window {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    #[test]
    fn a_window_over_midnight_belongs_to_the_day_it_begins_on() {
        // Day 0 was a Thursday.
        for (window, day, minute, expected) in [
            ("01:30-05:00", 0, 89, false),
            ("01:30-05:00", 0, 90, true),
            ("01:30-05:00", 0, 300, false),
            ("thu 00:00-23:59", 0, 0, true),
            ("thu 00:00-23:59", 1, 0, false),
            ("thu 22:00-04:00", 0, 23 * 60, true),
            ("thu 22:00-04:00", 1, 239, true),
            ("thu 22:00-04:00", 0, 180, false),
            ("sat-mon 01:00-02:00", 4, 60, true),
            ("sat-mon 01:00-02:00", 5, 60, false),
            ("sat-mon,thu 01:00-02:00", 7, 60, true),
        ] {
            let parsed: Window = window.parse().unwrap();
            assert_eq!(parsed.is_open(day * DAY + minute * 60), expected, "{window} on day {day}");
            assert_eq!(parsed.to_string().parse(), Ok(parsed), "{window}");
        }
        assert!((0..20).all(|hours| Window::ALWAYS.is_open(hours * 3600)));
    }

    #[test]
    fn what_is_no_window_is_refused() {
        for text in [
            "",
            "01:00",
            "1:0-2:00",
            "1-5",
            "01:00-24:01",
            "24:00-01:00",
            "00:60-01:00",
            "+1:00-02:00",
            "01:00-01:00",
            ", 01:00-02:00",
            "day 01:00-02:00",
            "mon- 01:00-02:00",
            "s 01:00-02:00",
            "01:00-02:00 CET",
        ] {
            assert!(text.parse::<Window>().is_err(), "{text:?}");
        }
    }
}
