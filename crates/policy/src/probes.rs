//! The probes that a profile implies beside `[readiness]`. None has a key of its own, so release 0.6 reads such a profile
//! too, and probes only by `[readiness]`.

use std::time::Duration;

use crate::{Policy, Probe, Readiness, Task};

/// If a profile has a task with this name, the node runs it as the service's readiness probe.
pub const PROBE_TASK: &str = "readiness-probe";
/// How long a service may take to become ready, unless its profile says otherwise.
pub const START_TIMEOUT: Duration = Duration::from_secs(60);

impl Probe {
    pub(crate) fn port(&self) -> Option<u16> {
        let (Self::Tcp(address) | Self::Http(address)) = self;
        let text = address.to_string();
        let authority = text.strip_prefix("http://").unwrap_or(&text).split('/').next()?;
        authority.rsplit(':').next()?.parse().ok()
    }
}

impl Policy {
    /// Returns the task that must succeed for the service to be ready. A job is never probed, nor is a service that
    /// reports its readiness itself.
    pub fn probe_task(&self) -> Option<&Task> {
        let is_probed = self.job().is_none() && !matches!(self.readiness, Readiness::Notify { .. });
        self.tasks().iter().find(|task| is_probed && task.name == PROBE_TASK)
    }

    /// Returns the public name and the port at which `/` is requested. There are none if the profile's author has chosen
    /// a path, or the service reports its readiness itself.
    pub fn probed_site(&self) -> Option<(&str, u16)> {
        let https = self.https()?;
        match self.readiness {
            Readiness::None | Readiness::Probe { probe: Probe::Tcp(_), .. } => {
                Some((https.names.first()?.as_str(), https.port))
            }
            Readiness::Probe { probe: Probe::Http(_), .. } | Readiness::Notify { .. } => None,
        }
    }

    /// Returns the public name to send as `Host`, if the probe asks the port of `[https]`.
    pub fn host_of(&self, probe: &Probe) -> Option<&str> {
        let https = self.https().filter(|https| probe.port() == Some(https.port))?;
        https.names.first().map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sets;

    const SITE: &str = "https = { names = ['a.example', 'b.example'], port = 80 }";
    const TASK: &str = "task.readiness-probe.command = ['check']";

    fn parse(lines: &[&str]) -> Policy {
        let head = "version = 1\nname = 'a'\nuser.uid = 9\nseccomp.mode = 'audit'\nroot.image = true";
        Policy::parse("a.toml", &format!("{head}\n{}", lines.join("\n")), &Sets::none()).unwrap()
    }

    #[test]
    fn a_site_is_asked_for_its_front_page_unless_the_profile_says_more() {
        for (readiness, is_asked, host) in [
            ("", true, None),
            ("readiness.tcp = '${wg_ip}:22'", true, None),
            ("readiness.http = 'http://${wg_ip}:80/up'", false, Some("a.example")),
            ("readiness.http = 'http://${wg_ip}:81/up'", false, None),
            ("readiness.notify = true", false, None),
        ] {
            let policy = parse(&[SITE, readiness]);
            assert_eq!(policy.probed_site(), is_asked.then_some(("a.example", 80)), "{readiness}");
            if let Readiness::Probe { probe, .. } = &policy.readiness {
                assert_eq!(policy.host_of(probe), host, "{readiness}");
            }
        }
        assert_eq!(parse(&[]).probed_site(), None);
    }

    #[test]
    fn the_probe_task_counts_only_for_a_service_that_is_probed() {
        for (other, is_probe) in [("", true), ("job = {}", false), ("readiness.notify = true", false)] {
            assert_eq!(parse(&[TASK, other]).probe_task().is_some(), is_probe, "{other}");
        }
        let explained = format!("{:?}", crate::explain(&parse(&[TASK, SITE])));
        assert!(explained.contains("task readiness-probe succeeds") && explained.contains("Host a.example"));
        assert!(!explained.contains("as soon as it starts"), "{explained}");
    }
}
