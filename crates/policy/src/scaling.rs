//! How a profile's limits follow the machine, and a profile with the limits that one node gave it.
//! Dividing a machine among its services is the agent's job.

use std::fmt;

use crate::error::Report;
use crate::fields::number;
use crate::{Policy, Spec, raw};

/// What the variables of a limit stand for where there is none: the largest value of its key.
const UNLIMITED_BYTES: u64 = 1 << 50;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Scaling {
    /// Raises `memory_bytes` to this share of the machine's memory.
    pub memory_percent: Option<u64>,
    /// Services with a weight divide the data volume in proportion to it, each up to its `disk_bytes`.
    pub disk_weight: Option<u64>,
    /// No other service can take the space of its quota.
    pub disk_reserved: bool,
    /// `${copies}`, from the cluster's settings: 0 leaves the choice to the service, -1 means all nodes.
    pub copies: i16,
}

/// What one node gives a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Allowance {
    pub memory_bytes: Option<u64>,
    pub disk_bytes: Option<u64>,
    pub copies: i16,
}

impl Scaling {
    pub(crate) fn check(report: &mut Report<'_>, cgroup: &raw::Cgroup, files: &raw::Filesystem) -> Self {
        let mut given = |field, value: &Option<_>, most| {
            value.as_ref().map(|_| number(report, field, value, 1..=most, 1))
        };
        let memory_percent = given("memory_percent", &cgroup.memory_percent, 90);
        let disk_weight = given("disk_weight", &files.disk_weight, 10_000);
        let reserved = files.disk_reserved.as_ref().filter(|reserved| *reserved.get_ref());
        if let (Some(reserved), None, None) = (reserved, disk_weight, &files.disk_bytes) {
            report.add(reserved.span(), "`disk_reserved` needs `disk_bytes` or `disk_weight`");
        }
        Self { memory_percent, disk_weight, disk_reserved: reserved.is_some(), copies: 0 }
    }
}

impl fmt::Display for Scaling {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.memory_percent.map(|percent| format!("{percent} % of the machine's memory if that is more")),
            self.disk_weight.map(|weight| format!("a share of the data volume with weight {weight}")),
            self.disk_reserved.then(|| "reserved disk space".to_owned()),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        out.write_str(&if parts.is_empty() { "fixed limits".to_owned() } else { parts.join("; ") })
    }
}

impl Policy {
    /// With these limits in place of its own, also in its variables.
    pub fn with_allowance(&self, allowance: Allowance) -> Policy {
        let mut spec = self.0.clone();
        spec.cgroup.memory_bytes = allowance.memory_bytes;
        spec.filesystem.disk_bytes = allowance.disk_bytes;
        spec.scaling.copies = allowance.copies;
        Policy(spec)
    }

    /// The same profile without cgroup limits and disk quota.
    pub fn without_limits(&self) -> Policy {
        let mut spec = self.0.clone();
        spec.cgroup = crate::CgroupLimits::default();
        spec.filesystem.disk_bytes = None;
        spec.scaling = Scaling::default();
        Policy(spec)
    }
}

impl Spec {
    /// `${memory_bytes}`
    pub(crate) fn memory_limit_bytes(&self) -> u64 {
        self.cgroup.memory_bytes.unwrap_or(UNLIMITED_BYTES)
    }

    /// `${heap_bytes}`: the rest is for code, C libraries, sockets and the page cache.
    pub(crate) fn heap_limit_bytes(&self) -> u64 {
        self.memory_limit_bytes() / 3 * 2
    }

    /// `${disk_bytes}`
    pub(crate) fn disk_limit_bytes(&self) -> u64 {
        self.filesystem.disk_bytes.unwrap_or(UNLIMITED_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Sets, Variables};

    fn parse(more: &str) -> Result<Policy, String> {
        let text = format!(
            "version = 1\nname = 'p'\nbinary = '/p'\nuser.uid = 2001\nseccomp.mode = 'enforce'\n\
             arguments = ['${{memory_bytes}}', '${{heap_bytes}}', '${{disk_bytes}}', '${{copies}}']\n{more}"
        );
        Policy::parse("p.toml", &text, &Sets::builtin()).map_err(|error| error.to_string())
    }

    #[test]
    fn variables_follow_the_allowance() {
        let variables = Variables { node_id: "n".into(), wg_ip: [10, 0, 0, 1].into(), joins: None };
        let policy = parse("cgroup.memory_bytes = 3145728").unwrap();
        assert_eq!(policy.expand_args(&variables), ["3145728", "2097152", "1125899906842624", "0"]);
        let allowance = Allowance { memory_bytes: Some(300), disk_bytes: Some(7), copies: -1 };
        assert_eq!(policy.with_allowance(allowance).expand_args(&variables), ["300", "200", "7", "-1"]);
    }

    #[test]
    fn a_reservation_needs_a_size() {
        assert!(parse("filesystem.disk_reserved = true").unwrap_err().contains("needs `disk_bytes`"));
        assert!(
            parse("filesystem = { disk_reserved = true, disk_weight = 1 }").unwrap().scaling.disk_reserved
        );
    }
}
