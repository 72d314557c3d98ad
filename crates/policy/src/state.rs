//! `state`: what kind of data a service has. It decides where the service may run, and where its connections go.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::error::Report;
use crate::{BackupFormat, Policy, raw};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// It has no data that matters. Connections go to any healthy instance.
    Stateless,
    /// Its data is on one node, its home. It runs only there.
    OneCopy,
    /// Each node has separate data. Connections go only to the node that the client names.
    PerNode,
    /// It replicates its data itself. Connections go to any healthy instance.
    Replicated,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            Self::Stateless => "stateless",
            Self::OneCopy => "one-copy",
            Self::PerNode => "per-node",
            Self::Replicated => "replicated",
        }
    }

    pub(crate) fn check(report: &mut Report<'_>, file: &raw::File) -> Option<Self> {
        let (span, state) = file.state.as_ref().map(|it| (it.span(), *it.get_ref()))?;
        let is_unshared = matches!(state, Self::OneCopy | Self::PerNode);
        let is_group = !file.cluster.join.is_empty() || file.cluster.members.is_some();
        let format = file.backup.as_ref().map(|backup| backup.format);
        let rules = [
            (is_group && state != Self::Replicated, "cannot have [cluster]"),
            (state == Self::Stateless && format.is_some(), "cannot have [backup]"),
            (is_unshared && file.filesystem.writable.len() != 1, "needs exactly one writable path"),
            (is_unshared && file.filesystem.disposable == Some(true), "cannot be `disposable`"),
            (
                is_unshared && format.is_some_and(|it| it != BackupFormat::Files),
                "cannot be backed up over HTTP, which is for replicated data",
            ),
        ];
        for (_, rule) in rules.iter().filter(|(is_broken, _)| *is_broken) {
            report.add(span.clone(), format!("a service whose `state` is \"{}\" {rule}", state.name()));
        }
        Some(state)
    }
}

impl Policy {
    /// What the profile says. Only with a declared [`State::OneCopy`] do the other nodes not run the service.
    pub fn declared_state(&self) -> Option<State> {
        self.0.state
    }

    /// What the profile says, or else what follows from its `[cluster]` and `[backup]`.
    pub fn state(&self) -> State {
        self.0.state.unwrap_or(match &self.backup {
            _ if self.is_replicated() => State::Replicated,
            Some(backup) if backup.format == BackupFormat::Files => State::OneCopy,
            Some(_) => State::Replicated,
            None => State::Stateless,
        })
    }

    /// Whether each instance has data that matters, and that no other instance has.
    pub fn has_unshared_data(&self) -> bool {
        matches!(self.state(), State::OneCopy | State::PerNode)
    }

    /// Whether each instance has a replica of data that matters.
    pub fn has_replicated_data(&self) -> bool {
        self.state() == State::Replicated && !self.filesystem.writable.is_empty() && !self.0.is_disposable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "version = 1\nname = 'a'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'\n";

    #[test]
    fn a_replica_counts_only_if_it_has_a_folder_that_is_not_disposable() {
        for (lines, expected) in [
            ("state = 'replicated'\nfilesystem.writable = ['/d']", true),
            ("state = 'replicated'\nfilesystem = { writable = ['/d'], disposable = true }", false),
            ("state = 'replicated'", false),
            ("state = 'per-node'\nfilesystem.writable = ['/d']", false),
        ] {
            let policy = Policy::parse("a.toml", &format!("{HEAD}{lines}"), &crate::Sets::builtin()).unwrap();
            assert_eq!(policy.has_replicated_data(), expected, "{lines}");
        }
    }

    #[test]
    fn a_state_is_inferred_or_agrees_with_the_rest_of_the_profile() {
        const FOLDER: &str = "filesystem.writable = ['/d']";
        const FILES: &str = "backup.format = 'files'";
        const GROUP: &str = "cluster.join = ['--join']";
        for (lines, expected) in [
            (&[FOLDER][..], Ok(State::Stateless)),
            (&[FOLDER, FILES], Ok(State::OneCopy)),
            (&[FOLDER, GROUP], Ok(State::Replicated)),
            (&[FOLDER, "state = 'one-copy'"], Ok(State::OneCopy)),
            (&[FOLDER, FILES, "state = 'per-node'"], Ok(State::PerNode)),
            (&[FOLDER, FILES, "state = 'replicated'"], Ok(State::Replicated)),
            (&["state = 'one-copy'"], Err("exactly one writable path")),
            (&[FOLDER, GROUP, "state = 'per-node'"], Err("cannot have [cluster]")),
            (&[FOLDER, FILES, "state = 'stateless'"], Err("cannot have [backup]")),
            (&[FOLDER, "filesystem.disposable = true", "state = 'one-copy'"], Err("`disposable`")),
            (&[FOLDER, "backup = { format = 'rqlite', port = 1 }", "state = 'one-copy'"], Err("over HTTP")),
            (&["state = 'single'"], Err("one-copy")),
        ] {
            let parsed =
                Policy::parse("a.toml", &(HEAD.to_owned() + &lines.join("\n")), &crate::Sets::builtin());
            match (parsed, expected) {
                (Ok(policy), Ok(state)) => assert_eq!(policy.state(), state, "{lines:?}"),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (parsed, _) => panic!("{lines:?}: {parsed:?}"),
            }
        }
    }
}
