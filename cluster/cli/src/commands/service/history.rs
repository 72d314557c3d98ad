//! Decides which versions a deployment or a rollback signs. A version that did not go live leaves the history with the
//! next one, so that no rollback returns to it. Pure.

use orama_config::settings::Document;
use orama_config::settings::deployments::{Version, with_version};
use orama_container::Hash;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::statement::{Body as _, ClusterStatements, OwnerStatement, record_kind};

use crate::failure::{Exit, Failure};
use crate::text::printable;

pub(super) fn of(settings: &Document, name: &str) -> Result<Vec<Version>, Failure> {
    let mut all = settings.deployments().map_err(|why| {
        Failure::new(Exit::Failed, printable(&format!("cannot read the deployed versions: {why}"), 1000))
            .next("update the CLI")
    })?;
    Ok(all.remove(name).unwrap_or_default())
}

/// Returns the statement that has the service's versions: its record, or else the settings.
pub(super) fn statement_of<'a>(state: &'a ClusterStatements, name: &str) -> Option<&'a OwnerStatement> {
    state.latest(&record_kind(name)).or_else(|| state.latest(Document::KIND))
}

/// A service's versions in the settings, oldest first, and what the nodes report of it.
pub(super) struct History<'a> {
    pub versions: Vec<Version>,
    pub reports: Vec<&'a ProfileInUse>,
    /// The last number in the settings that the owner has signed. A deployer's new version must have a higher one.
    pub signed_number: u32,
}

/// The image that a command asks for.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub image: Hash,
    pub label: &'a str,
    pub is_rollback: bool,
    /// In seconds since 1970.
    pub time: i64,
}

impl History<'_> {
    /// Returns the version whose image a rollback brings back. A repeated rollback means the same one again.
    pub fn rollback_target(&self, number: Option<u32>) -> Option<&Version> {
        let (last, earlier) = self.versions.split_last()?;
        match number {
            Some(number) => self.versions.iter().find(|version| version.number == number),
            None if last.returned && !earlier.is_empty() => Some(last),
            None => earlier.iter().rfind(|version| version.image != last.image),
        }
    }

    /// Returns the versions to sign.
    pub fn with(&self, Wanted { image, label, is_rollback, time }: Wanted<'_>) -> Vec<Version> {
        let same = self.versions.last().filter(|last| last.image == image);
        // Only a new version makes the nodes try again what has failed, and run its task again.
        let has_failed = self.reports.iter().any(|report| report.change == ProfileChange::Reverted);
        if same.is_some() && !has_failed {
            return self.versions.clone();
        }
        let live = self.live();
        let was_live = live.iter().any(|it| it.image == image) || same.is_some_and(|last| last.returned);
        let last_number = self.versions.last().map_or(0, |last| last.number).max(self.signed_number);
        let mut versions = with_version(live, image, time, label);
        let new = versions.last_mut().expect("it has the new version");
        new.number = last_number.saturating_add(1);
        new.returned = is_rollback && was_live;
        versions
    }

    /// Returns the versions without the last one, if no node has finished with it, or fewer than have given it up. One node
    /// that returns late and fails must not cost a version that the others have served.
    fn live(&self) -> &[Version] {
        let count = |is_behind: bool, states: &[ProfileChange]| {
            let matching =
                |it: &&&ProfileInUse| it.run && it.is_behind == is_behind && states.contains(&it.change);
            self.reports.iter().filter(matching).count()
        };
        let finished = count(false, &[ProfileChange::Done]);
        let is_unfinished = finished == 0 && self.reports.iter().any(|report| report.is_behind);
        let has_failed = count(true, &[ProfileChange::Reverted, ProfileChange::Stopped]) > finished;
        match self.versions.split_last() {
            Some((_, earlier)) if is_unfinished || has_failed => earlier,
            Some(_) | None => &self.versions,
        }
    }
}

#[cfg(test)]
mod tests {
    use ProfileChange::{Done, Reverted, Stopped, Waiting};

    use super::*;

    const LIVE: &[(ProfileChange, bool)] = &[(Done, false)];
    const FAILED: &[(ProfileChange, bool)] = &[(Done, false), (Reverted, true), (Stopped, true)];
    const AWAITS_TASK: &[(ProfileChange, bool)] = &[(Waiting, true), (Waiting, true)];

    enum Command {
        Deploy(&'static str),
        RollBack(Option<u32>),
    }

    /// Each step has the nodes' states before it, and whether each is behind. The result shows each version's number and
    /// image, and `<` if no task runs before it.
    fn check(steps: &[(&[(ProfileChange, bool)], Command)], expected: &str) {
        let mut versions = Vec::new();
        for (nodes, command) in steps {
            let report =
                |&(change, is_behind)| ProfileInUse { run: true, change, is_behind, ..Default::default() };
            let reports = Vec::from_iter(nodes.iter().map(report));
            let history = History { versions, reports: reports.iter().collect(), signed_number: 0 };
            let (label, is_rollback) = match command {
                Command::Deploy(label) => (*label, false),
                Command::RollBack(number) => (history.rollback_target(*number).unwrap().label.as_str(), true),
            };
            let image = Hash::of(label.as_bytes());
            versions = history.with(Wanted { image, label, is_rollback, time: 0 });
        }
        let shown = |it: &Version| format!("{}{}{}", it.number, it.label, if it.returned { "<" } else { "" });
        assert_eq!(Vec::from_iter(versions.iter().map(shown)).join(" "), expected);
    }

    #[test]
    fn a_repeated_command_changes_nothing_more() {
        use Command::{Deploy, RollBack};
        check(&[(&[], Deploy("a")), (LIVE, Deploy("b")), (AWAITS_TASK, Deploy("b"))], "1a 2b");
        for number in [None, Some(1)] {
            for nodes in [LIVE, AWAITS_TASK] {
                let twice = [(LIVE, RollBack(number)), (nodes, RollBack(number))];
                let first = [(LIVE, Deploy("a")), (LIVE, Deploy("b"))];
                check(&Vec::from_iter(first.into_iter().chain(twice)), "1a 2b 3a<");
            }
        }
    }

    #[test]
    fn no_rollback_returns_to_a_version_that_did_not_go_live() {
        use Command::{Deploy, RollBack};
        for nodes in [FAILED, AWAITS_TASK] {
            let first = || [(LIVE, Deploy("a")), (LIVE, Deploy("b"))].into_iter();
            check(&Vec::from_iter(first().chain([(nodes, RollBack(None))])), "1a 3a<");
            check(
                &Vec::from_iter(first().chain([(nodes, Deploy("c")), (LIVE, RollBack(None))])),
                "1a 3c 4a<",
            );
        }
        check(&[(LIVE, Deploy("a")), (LIVE, Deploy("b")), (FAILED, RollBack(Some(2)))], "1a 3b");
    }

    #[test]
    fn a_live_version_stays_when_a_node_is_late_or_a_credential_has_failed() {
        use Command::Deploy;
        for nodes in
            [&[(Done, false), (Waiting, true)][..], &[(Done, false), (Reverted, true)], &[(Reverted, false)]]
        {
            check(&[(LIVE, Deploy("a")), (LIVE, Deploy("b")), (nodes, Deploy("c"))], "1a 2b 3c");
        }
    }
}
