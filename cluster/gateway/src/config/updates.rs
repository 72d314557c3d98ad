//! When nodes may be rebooted for an update: `[updates]` of the gateway's configuration.

use orama_protocol::window::Window;
use serde::Deserialize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    pub window: Window,
    /// Seconds since the gateway heard of a release first.
    pub minimum_age: i64,
    /// Seconds between two waves.
    pub wave_pause: i64,
    /// How much of the cluster may fail on a release that some node runs well, percent.
    pub failures: usize,
    /// How much of the cluster may be down for an update at once, percent.
    pub parallel: usize,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub struct UpdatesForm {
    /// When nodes may be rebooted, in UTC: `"mon-fri 22:00-04:00"`. The days are those on which it opens. Default: always.
    window: Option<String>,
    /// How long after the first node has staged a release the rollout starts. Default: 0.
    minimum_age_hours: u16,
    /// Pause between waves. Default: 10.
    wave_pause_minutes: Option<u16>,
    /// Share of the cluster that may fail on a release that some node runs successfully. Default: 5.
    failures_percent: Option<u8>,
    /// Share of the cluster that may reboot at once, up to 33. One node always may, and two of 20 or more. Default: 10.
    parallel_percent: Option<u8>,
}

impl UpdatesForm {
    /// Or the field that is wrong, and why.
    pub(crate) fn check(self) -> Result<Rules, (&'static str, String)> {
        let window = self.window.map_or(Ok(Window::ALWAYS), |text| text.parse());
        let failures = usize::from(self.failures_percent.unwrap_or(5));
        if failures > 100 {
            return Err(("failures_percent", format!("{failures} is more than 100")));
        }
        let parallel = usize::from(self.parallel_percent.unwrap_or(10));
        if parallel > 33 {
            return Err(("parallel_percent", format!("{parallel} is more than 33")));
        }
        Ok(Rules {
            window: window.map_err(|why| ("window", why))?,
            minimum_age: i64::from(self.minimum_age_hours) * 3600,
            wave_pause: i64::from(self.wave_pause_minutes.unwrap_or(10)) * 60,
            failures,
            parallel,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_makes_no_sense_is_named() {
        let rules = |text: &str| toml::from_str::<UpdatesForm>(text).unwrap().check();
        for (text, field) in [
            ("window = \"01:00\"", "window"),
            ("failures_percent = 101", "failures_percent"),
            ("parallel_percent = 34", "parallel_percent"),
        ] {
            assert_eq!(rules(text).unwrap_err().0, field, "{text}");
        }
        let rules = rules("minimum_age_hours = 24\nwave_pause_minutes = 0").unwrap();
        assert_eq!((rules.minimum_age, rules.wave_pause, rules.failures), (86_400, 0, 5));
        assert_eq!(rules.window, Window::ALWAYS);
    }
}
