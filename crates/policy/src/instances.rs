//! `instances`: on how many of its nodes a deployed service without data runs. The nodes choose which.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};

use crate::error::Report;
use crate::own_root::RawRoot;
use crate::{Origin, Policy, Spec, State, raw};

/// A cluster has no more nodes than this.
const COUNT_MAX: u8 = 250;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instances {
    /// One on every node on which the settings place the service.
    All,
    /// At most one on each node.
    Count(u8),
}

fn invalid() -> String {
    format!("`instances` must be a number from 1 to {COUNT_MAX}, or \"all\"")
}

impl Instances {
    fn from_number(number: i64) -> Result<Self, String> {
        let count = u8::try_from(number).ok().filter(|count| (1..=COUNT_MAX).contains(count));
        count.map(Self::Count).ok_or_else(invalid)
    }

    /// Refuses a count for a service that another node could not simply start.
    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Option<Self> {
        let field = file.instances.as_ref()?;
        let instances = *field.get_ref();
        // A service with one copy has one instance anyway, and its home decides where.
        let has_home = file.state.as_ref().is_some_and(|state| *state.get_ref() == State::OneCopy);
        if instances == Self::All || has_home && instances == Self::Count(1) {
            return Some(Self::All);
        }
        let has_data = file.state.as_ref().is_some_and(|state| *state.get_ref() != State::Stateless)
            || file.backup.is_some()
            || !file.cluster.join.is_empty()
            || file.cluster.members.is_some();
        if has_data {
            report.add(field.span(), "a number of `instances` is only for a service without data");
        } else if !file.filesystem.writable.is_empty() && file.state.is_none() {
            let what = "an instance that moves leaves its `writable` folder behind; set `state = \"stateless\"` if that may be lost";
            report.add(field.span(), what);
        }
        if !file.root.as_ref().is_some_and(RawRoot::is_image) {
            report.add(field.span(), "a number of `instances` needs `image = true` in [root]");
        }
        Some(instances)
    }
}

impl FromStr for Instances {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "all" {
            return Ok(Self::All);
        }
        Self::from_number(text.parse().map_err(|_| invalid())?)
    }
}

/// The value as a profile spells it.
impl fmt::Display for Instances {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => formatter.write_str("\"all\""),
            Self::Count(count) => count.fmt(formatter),
        }
    }
}

impl<'de> Deserialize<'de> for Instances {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let instances = match toml::Value::deserialize(deserializer)? {
            toml::Value::Integer(number) => Self::from_number(number),
            toml::Value::String(text) if text == "all" => Ok(Self::All),
            _ => Err(invalid()),
        };
        instances.map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for Instances {
    fn schema_name() -> Cow<'static, str> {
        "Instances".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [{ "type": "integer", "minimum": 1, "maximum": COUNT_MAX }, { "const": "all" }] })
    }
}

impl Policy {
    /// What the profile says. Release 0.6 refuses a profile that has this key, whatever its value.
    pub fn declared_instances(&self) -> Option<Instances> {
        self.0.instances
    }

    /// Returns how many nodes run the service, or `None` if all do on which the settings place it.
    pub fn instance_count(&self) -> Option<u8> {
        match self.0.instances? {
            Instances::All => None,
            Instances::Count(count) => Some(count),
        }
    }

    /// Returns whether a process of this profile is also one of `other`, which only has other `instances`.
    pub fn differs_only_in_instances(&self, other: &Self) -> bool {
        let rest = |policy: &Self| {
            let mut spec = Spec { instances: None, ..policy.0.clone() };
            // Where a rule is written does not matter, and adding the key moves the lines below it.
            let allowed = spec.seccomp.allow.iter_mut().map(|rule| &mut rule.origin);
            for origin in allowed.chain(spec.seccomp.deny.iter_mut().map(|denial| &mut denial.origin)) {
                *origin = Origin { set: origin.set.take(), file: String::new(), line: 0 };
            }
            spec
        };
        self.0.instances != other.0.instances && rest(self) == rest(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Revision, Sets};

    const REST: &str = "version = 1\nname = 'a'\nuser.uid = 9\nroot.image = true\nseccomp.mode = 'audit'\n\
                        seccomp.allow = [{ syscalls = ['fsync'], why = 'x' }]\n";

    fn parse(lines: &str) -> Result<Policy, String> {
        Policy::parse("a.toml", &format!("{lines}\n{REST}"), &Sets::builtin()).map_err(|it| it.to_string())
    }

    #[test]
    fn only_an_image_without_data_has_a_count() {
        for (lines, expected) in [
            ("", Ok(None)),
            ("instances = 'all'", Ok(None)),
            ("instances = 1", Ok(Some(1))),
            ("instances = 250\nstate = 'stateless'\nfilesystem.writable = ['/d']", Ok(Some(250))),
            ("instances = 'all'\nstate = 'per-node'\nfilesystem.writable = ['/d']", Ok(None)),
            ("instances = 0", Err("from 1 to 250")),
            ("instances = 251", Err("from 1 to 250")),
            ("instances = -1", Err("from 1 to 250")),
            ("instances = '2'", Err("from 1 to 250")),
            ("instances = 1.5", Err("from 1 to 250")),
            ("instances = 1\nfilesystem.writable = ['/d']", Err("leaves its `writable` folder behind")),
            ("instances = 1\nstate = 'one-copy'\nfilesystem.writable = ['/d']", Ok(None)),
            ("instances = 2\nstate = 'one-copy'\nfilesystem.writable = ['/d']", Err("without data")),
            ("instances = 1\nbackup.format = 'files'\nfilesystem.writable = ['/d']", Err("without data")),
        ] {
            match (parse(lines), expected) {
                (Ok(policy), Ok(count)) => assert_eq!(policy.instance_count(), count, "{lines}"),
                (Err(error), Err(part)) => {
                    assert!(error.contains(part) && error.contains("a.toml:1"), "{lines}: {error}");
                }
                (parsed, _) => panic!("{lines}: {parsed:?}"),
            }
        }
        let added = format!("instances = 1\n{}", REST.replace("root.image = true", "binary = '/a'"));
        let error = Policy::parse("a.toml", &added, &Sets::builtin()).unwrap_err();
        assert!(error.to_string().contains("needs `image = true`"), "{error}");
    }

    #[test]
    fn the_owner_alone_changes_the_count_and_that_changes_no_process() {
        let [none, two, named] =
            ["", "\ninstances = 2", "instances = 2\nhostname = 'b'"].map(|lines| parse(lines).unwrap());
        let revision = Revision::between(&none, &two);
        assert_eq!((revision.changes.len(), revision.needs_signers, revision.fixed_key), (1, false, None));
        assert!(none.differs_only_in_instances(&two));
        assert!(!none.differs_only_in_instances(&named));
        assert!(!two.differs_only_in_instances(&two));
    }
}
