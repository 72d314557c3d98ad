//! Finds the nodes that stay behind the newest release, whatever the cause. A node is overdue when the
//! rollout has had time to update it and has updated no node. The cause affects only the alarm's text. This
//! module does no I/O.

use std::collections::BTreeMap;

use orama_protocol::states::NodePhase;
use orama_protocol::update::UpdateState;
use orama_protocol::window::Window;
use orama_release::check_version;
use orama_release::version::compare;
use serde::{Deserialize, Serialize};

use super::machine::{Sight, Sights, View};

/// How long a node may stay behind: enough for the hourly check, a download and a trial. Only time inside the
/// reboot windows counts.
const PATIENCE_SECONDS: i64 = 2 * 3600;
/// After this long a node is overdue regardless of the reboot windows. A weekly window has opened twice by
/// then, unless the node's and the gateway's never overlap.
const LONGEST_SECONDS: i64 = 15 * 86_400;
const WINDOW_STEP_SECONDS: i64 = 300;
/// An older check does not show that a node is up to date.
const CHECK_VALID_SECONDS: u64 = 2 * 3600;
/// A node may need this long after a boot to learn of a release again.
const BOOT_SECONDS: i64 = 30 * 60;
/// These limits keep the alarm's text short enough that its end is not truncated.
const REASONS_MAX: usize = 2;
const NODES_MAX: usize = 3;
const REASON_LIMIT_CHARS: usize = 300;

/// The nodes that are behind, by id. The registry stores it, so that a new leader keeps the times.
pub type Backlog = BTreeMap<String, Lag>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lag {
    /// The version that the node should run. A paused node may have none, as it does not look for releases.
    wanted: Option<String>,
    since: i64,
    /// The node's own settings, which it does not report while it reboots.
    minimum_age_hours: u16,
    window: Option<String>,
}

impl View<'_> {
    pub fn backlog(&self, before: &Backlog) -> Backlog {
        let shown = self.nodes.iter().filter_map(|node| self.sights.shown.get(node));
        let known = shown.flat_map(|sight| sight.named().map(|it| &*it.version).chain([&*sight.version]));
        let newest = known.filter(|version| self.is_wanted(version)).max_by(|one, other| compare(one, other));
        let lag = |node: &String| Some((node.clone(), self.lag(node, newest, before.get(node))?));
        let mut backlog: Backlog = self.nodes.iter().filter_map(lag).collect();
        let has_arrived = |(node, lag): (&String, &Lag)| {
            !backlog.contains_key(node) && lag.wanted.is_some() && self.runs(node) == lag.wanted.as_deref()
        };
        if before.iter().any(has_arrived) {
            for lag in backlog.values_mut().filter(|lag| !self.is_overdue(lag)) {
                lag.since = lag.since.max(self.now - self.minimum_age(lag));
            }
        }
        backlog
    }

    /// Whether nodes should run this version. A stopped release is not wanted: it has its own alarm, or an
    /// operator has abandoned it.
    fn is_wanted(&self, version: &str) -> bool {
        check_version(version).is_ok()
            && !self.rollout.stops.values().any(|stop| stop.version == version && stop.why.is_some())
    }

    fn runs(&self, node: &str) -> Option<&str> {
        self.sights.health.version(node)
    }

    fn lag(&self, node: &str, newest: Option<&str>, before: Option<&Lag>) -> Option<Lag> {
        let (sight, runs) = (self.sights.shown.get(node), self.runs(node));
        let is_uninformed = sight.is_none_or(|it| {
            it.update.checked_seconds_ago.is_none()
                && (it.uptime < BOOT_SECONDS || it.phase != NodePhase::Running)
        });
        let remembered = before.filter(|_| is_uninformed);
        let newer = newest
            .filter(|_| runs.is_some() && !sight.is_some_and(is_up_to_date))
            .into_iter()
            .chain(remembered.and_then(|lag| lag.wanted.as_deref()))
            .filter(|version| runs.is_none_or(|runs| compare(runs, version).is_lt()));
        // A node that has rebooted into a release counts as behind until it has passed its trial.
        let unfinished = self.down().filter(|lease| lease.node_id == node).map(|lease| &*lease.version);
        let wanted = unfinished.chain(newer).find(|version| self.is_wanted(version));
        let was_paused = remembered.is_some_and(|lag| lag.wanted.is_none());
        if wanted.is_none() && !sight.map_or(was_paused, |it| it.update.state == UpdateState::Paused) {
            return None;
        }
        let mut lag = before.cloned().unwrap_or(Lag { since: self.now, ..Lag::default() });
        (lag.wanted, lag.since) = (wanted.map(str::to_owned), lag.since.min(self.now));
        if let Some(Sight { update, minimum_age_hours, .. }) =
            sight.filter(|it| it.phase == NodePhase::Running)
        {
            lag.minimum_age_hours = minimum_age_hours.unwrap_or(lag.minimum_age_hours);
            lag.window = window(update.window.as_deref()).map(|window| window.to_string());
        }
        Some(lag)
    }

    fn minimum_age(&self, lag: &Lag) -> i64 {
        i64::from(lag.minimum_age_hours) * 3600 + self.rules.minimum_age
    }

    fn is_overdue(&self, lag: &Lag) -> bool {
        let start = lag.since.saturating_add(self.minimum_age(lag) + self.rules.wave_pause);
        let own = window(lag.window.as_deref()).unwrap_or(Window::ALWAYS);
        let mut open = (start..=self.now)
            .step_by(WINDOW_STEP_SECONDS as usize)
            .filter(|at| own.is_open(*at) && self.rules.window.is_open(*at));
        self.now.saturating_sub(start) >= LONGEST_SECONDS
            || open.nth((PATIENCE_SECONDS / WINDOW_STEP_SECONDS) as usize).is_some()
    }

    pub fn overdue(&self, mut backlog: Backlog) -> Backlog {
        backlog.retain(|_, lag| self.is_overdue(lag));
        backlog
    }
}

fn window(text: Option<&str>) -> Option<Window> {
    text?.parse().ok()
}

/// Whether the node's sources have just offered it nothing newer. Other nodes may follow another channel.
fn is_up_to_date(sight: &Sight) -> bool {
    let update = &sight.update;
    update.checked_seconds_ago.is_some_and(|ago| ago <= CHECK_VALID_SECONDS)
        && update.server.as_ref().is_none_or(|server| server.error.is_none())
        && update.newest.is_some()
        && sight.named().all(|named| compare(&named.version, &sight.version).is_le())
}

/// The alarm's text. `waiting` says why the rollout does not reboot the nodes that have the release ready.
pub fn alarm(overdue: &Backlog, sights: &Sights, waiting: &BTreeMap<String, String>) -> Option<String> {
    // The nodes that the rollout holds back come last, as they often wait for the others.
    let mut groups: BTreeMap<(bool, String), Vec<&str>> = BTreeMap::new();
    for (node, lag) in overdue {
        let why = waiting.get(node).cloned().unwrap_or_else(|| reason(node, lag, sights));
        groups.entry((waiting.contains_key(node), why)).or_default().push(node);
    }
    let reasons = groups.iter().take(REASONS_MAX).map(|((_, why), nodes)| {
        let (named, more) = nodes.split_at(nodes.len().min(NODES_MAX));
        let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        format!("{}{more}: {why:.REASON_LIMIT_CHARS$}", named.join(", "))
    });
    let reasons = reasons.reduce(|all, next| format!("{all}. {next}"))?;
    let wanted =
        overdue.values().filter_map(|lag| lag.wanted.as_ref()).max_by(|one, other| compare(one, other));
    let what = wanted.map_or("updates do".into(), |version| format!("release {version} does"));
    let (count, plural) = (overdue.len(), if overdue.len() == 1 { "" } else { "s" });
    Some(format!("{what} not reach {count} node{plural}. {reasons}. `orama node update` shows every node"))
}

fn reason(node: &str, lag: &Lag, sights: &Sights) -> String {
    if sights.health.is_unreachable(node) {
        return format!(
            "it is unreachable; bring it back, or if it is dead run `orama node leave {node} --force`"
        );
    }
    // A new leader raises the alarm before it has polled every node.
    let Some(sight @ Sight { update, phase, .. }) = sights.shown.get(node) else {
        return "it has not reported its update yet".into();
    };
    if update.state == UpdateState::Paused {
        return format!("it is paused; run `orama node update {node} --resume`");
    }
    let is_unknown = |wanted: &&String| {
        update.state == UpdateState::Idle && sight.named().all(|it| compare(&it.version, wanted).is_lt())
    };
    let said = match lag.wanted.as_ref().filter(is_unknown) {
        _ if *phase != NodePhase::Running => format!("it is in phase {phase}"),
        Some(wanted) => format!("it finds no release {wanted}, so check that it is published ({update})"),
        None => update.to_string(),
    };
    // A backtick would make the node's text look like a suggested command.
    said.replace('`', "'")
}
