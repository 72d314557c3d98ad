//! What new settings do to services: judged with the nodes' own check before they are signed, and followed afterwards.

use std::collections::{BTreeMap, BTreeSet};

use orama_config::settings::services::{Resolved, Service, portable};
use orama_config::settings::{Document, Settings};
use orama_policy::{Change, Direction, Policy, diff};
use orama_protocol::agent::Status;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::profiles::{NODE_PROFILE_PATH, ProfileChange, ProfileInUse, ReleaseProfile};
use orama_protocol::statement::{ClusterStatements, record_kind};

use super::progress;
use super::revision::Sent;
use crate::clients::gateway::{self, Gateway};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::{previous_release, volumes};
use crate::suggest;
use crate::text::printable;

/// Nodes that a heading names; the rest are counted.
const NAMED_NODES: usize = 5;

/// Nodes with the same release of a service, whose settings for it change in the same way.
pub struct Group {
    nodes: Vec<String>,
    pub release: ReleaseProfile,
    before: Service,
    pub after: Service,
    /// Whether they run it, before and after.
    runs: [bool; 2],
}

#[derive(Default)]
pub struct Review {
    /// The changes, for the operator.
    pub lines: Vec<String>,
    /// Why nodes would refuse for lack of signatures.
    pub unsigned: Option<String>,
    /// Node ids and services.
    followed: BTreeSet<(String, String)>,
    /// The services whose declaration is new or has changed.
    added: BTreeSet<String>,
    /// The declared services that the nodes are to give up.
    removed: BTreeSet<String>,
    /// Whether a rollout has failed, which a new revision of the settings tries again.
    pub retries: bool,
}

pub fn release_profile(gateway: &Gateway, node_id: &str, name: &str) -> Result<ReleaseProfile, Failure> {
    let path = format!("{NODE_PROFILE_PATH}?node_id={node_id}&service={name}");
    let answer = gateway.get(&path).and_then(|body| gateway::decode(&path, &body));
    let doing = printable(&format!("cannot get the profile of {name} from {node_id}"), 200);
    // The name is part of what signers approve, so it is not the node's to choose.
    answer.map(|it| ReleaseProfile { service: name.into(), ..it }).map_err(|error| error.into_failure(&doing))
}

/// Returns the service's profile in each release that a node runs, or why it cannot be read.
pub fn release_policies(
    gateway: &Gateway,
    state: &ClusterStatements,
    name: &str,
) -> Vec<Result<Policy, Failure>> {
    let by_release =
        BTreeMap::from_iter(holders(state, name).into_iter().rev().map(|(id, it)| (&it.base, id)));
    let read = |node_id: &String| {
        let release = release_profile(gateway, node_id, name)?;
        resolve(&Service::default(), &release, &state.cluster).map(|resolved| resolved.policy)
    };
    by_release.into_values().map(read).collect()
}

/// Returns the profiles that these settings can give the service, on any node and with each release that one runs.
pub fn policies(
    gateway: &Gateway,
    state: &ClusterStatements,
    settings: &Settings,
    name: &str,
) -> Result<Vec<Policy>, Failure> {
    let ids = state.nodes.keys().chain(state.silent.keys());
    let mut services = Vec::from_iter(ids.map(|id| settings.service_on(id, name)));
    services.dedup();
    let by_release =
        BTreeMap::from_iter(holders(state, name).into_iter().rev().map(|(id, it)| (&it.base, id)));
    let mut policies = Vec::new();
    for node_id in by_release.into_values() {
        let release = release_profile(gateway, node_id, name)?;
        let resolved = services.iter().filter_map(|service| service.resolve(&release, &state.cluster).ok());
        policies.extend(resolved.map(|it| it.policy));
    }
    Ok(policies)
}

/// The nodes that answered and whose release has this service.
pub fn holders<'a>(state: &'a ClusterStatements, name: &str) -> Vec<(&'a String, &'a ProfileInUse)> {
    state.nodes.iter().filter_map(|(id, node)| Some((id, node.profiles.get(name)?))).collect()
}

/// Only nodes whose settings change. One that does not answer is assumed to run the same release as the first that does.
pub fn groups(
    gateway: &Gateway,
    state: &ClusterStatements,
    name: &str,
    settings: [&Settings; 2],
) -> Result<Vec<Group>, Failure> {
    affected(gateway, state, name, settings, false)
}

/// With `has_new_credentials`, every node that runs the service counts.
fn affected(
    gateway: &Gateway,
    state: &ClusterStatements,
    name: &str,
    [old, new]: [&Settings; 2],
    has_new_credentials: bool,
) -> Result<Vec<Group>, Failure> {
    let holders = holders(state, name);
    let Some(first) = holders.first().copied() else { return Ok(Vec::new()) };
    let answered = holders.iter().map(|holder| (holder.0, *holder));
    let mut groups: Vec<Group> = Vec::new();
    for (id, (source, in_use)) in answered.chain(state.silent.keys().map(|id| (id, first))) {
        let (mut before, mut after) = (old.service_on(id, name), new.service_on(id, name));
        let mut runs = [&before, &after].map(|service| service.run != Some(false));
        // A worker can give up any service. A silent node that is none would refuse by itself.
        let is_worker = match state.nodes.get(id) {
            Some(node) => node.profiles.get("registry").is_some_and(|registry| !registry.run),
            None => old.assigns(id, name),
        };
        if is_worker {
            (before.run, after.run, runs) = (None, None, [old, new].map(|it| it.assigns(id, name)));
        }
        if before == after && runs[0] == runs[1] && !(has_new_credentials && runs[1]) {
            continue;
        }
        let is_same = |it: &&mut Group| {
            (&it.before, &it.after, it.runs) == (&before, &after, runs) && it.release.sha256() == in_use.base
        };
        match groups.iter_mut().find(is_same) {
            Some(group) => group.nodes.push(id.clone()),
            None => {
                let release = release_profile(gateway, source, name)?;
                groups.push(Group { nodes: vec![id.clone()], release, before, after, runs });
            }
        }
    }
    Ok(groups)
}

/// The node's own check, except for signatures.
pub fn resolve(service: &Service, release: &ReleaseProfile, cluster: &str) -> Result<Resolved, Failure> {
    let resolved = service.resolve(release, cluster);
    resolved.and_then(|it| service.check_placement(&it.policy).map(|()| it)).map_err(|why| {
        Failure::new(Exit::Usage, printable(&format!("nodes would refuse this: {why}"), 1000))
            .next("correct the profile or the settings; nothing was changed")
    })
}

pub fn change_lines(changes: &[Change]) -> impl Iterator<Item = String> {
    changes.iter().map(|change| {
        let mark = match change.direction {
            Direction::Gained => '+',
            Direction::Lost => '-',
            Direction::Changed => '~',
        };
        format!("  {mark} {}: {}", change.subject, printable(&change.text, 2000))
    })
}

fn names(settings: &Settings) -> impl Iterator<Item = &String> {
    let parts = settings.label.values().chain(settings.node.values());
    settings.services.0.keys().chain(parts.flat_map(|part| part.services.0.keys()))
}

/// Whether every node ignores the service's declaration.
pub fn is_taken_over(gateway: &Gateway, state: &ClusterStatements, name: &str) -> bool {
    let alarm = AlarmPrefix::DECLARATION.of(name);
    let has_alarm = |id: &String| {
        let status =
            gateway.read::<Status>(&format!("/v1/node/status?node_id={id}"), "cannot get the alarms");
        status.is_ok_and(|status| status.named_alarms.iter().any(|it| it.name == alarm.as_str()))
    };
    state.silent.is_empty() && state.nodes.keys().all(has_alarm)
}

impl Group {
    /// Fails if `wanted` would hide or split a volume. It is compared with the profile that the nodes run, where their
    /// reports identify that, since the settings may hold a failed revision whose new volumes need not be kept.
    fn check_volumes(&self, wanted: &Resolved, state: &ClusterStatements) -> Result<(), Failure> {
        let reports = holders(state, &self.release.service).into_iter().map(|(_, report)| report);
        let in_use = BTreeSet::from_iter(reports.filter(|it| it.run).map(|it| &it.revision));
        if in_use == BTreeSet::from([&wanted.revision]) {
            return Ok(());
        }
        let declared = Service::default();
        let earlier = if in_use == BTreeSet::from([&None]) { &declared } else { &self.before };
        match earlier.resolve(&self.release, &state.cluster) {
            Ok(earlier) => volumes::check_revision(&earlier.policy, &wanted.policy),
            Err(_) => Ok(()),
        }
    }

    /// Fails if these nodes would run the service without a credential that its profile names.
    pub fn check_credentials(&self, settings: &Document, cluster: &str) -> Result<(), Failure> {
        let name = &self.release.service;
        let values = settings.credentials().remove(name).flatten().unwrap_or_default();
        match resolve(&self.after, &self.release, cluster)?.policy.check_credentials(|name| values.get(name))
        {
            Err(why) if self.runs[1] => {
                let set = suggest::command(&["service", "credential", name, "NAME", "--file", "FILE"]);
                Err(Failure::new(Exit::Usage, format!("nodes cannot start {name}: {why}"))
                    .next(format!("set it with `{set}`, or disable the service first")))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// A unified diff between the profiles that two tables of the settings give a service.
pub fn text_diff(release: &ReleaseProfile, services: [&Service; 2]) -> Vec<String> {
    let [old, new] = services.map(|service| {
        let revised = service.profile.as_ref().filter(|_| service.base == Some(release.sha256()));
        let text = revised.unwrap_or(&release.text);
        format!("{}\n", portable(text).as_ref().unwrap_or(text).trim_end())
    });
    let diff = similar::TextDiff::from_lines(&old, &new).unified_diff().context_radius(2).to_string();
    diff.lines().map(|line| format!("    {}", crate::text::printable_lines(line))).collect()
}

impl Review {
    /// If the settings are `unchanged`, it covers the rollouts that have not succeeded yet.
    pub fn new(
        gateway: &Gateway,
        state: &ClusterStatements,
        documents: [&Document; 2],
        unchanged: bool,
        output: &Output,
    ) -> Result<Self, Failure> {
        let mut review = Self::default();
        let [old, new] = &documents.map(|it| it.lenient().0);
        let [had, has] = documents.map(Document::credentials);
        let [was_declared, declared] = documents.map(|it| it.declarations().unwrap_or_default());
        let named = names(old).chain(names(new)).chain(had.keys()).chain(has.keys());
        for name in named.chain(was_declared.keys()).chain(declared.keys()).collect::<BTreeSet<_>>() {
            if was_declared.get(name) != declared.get(name) {
                review.add_declaration(name, declared.contains_key(name), gateway, state);
                continue;
            }
            let holders = holders(state, name);
            let has_new_credentials = had.get(name) != has.get(name);
            if has_new_credentials && holders.is_empty() {
                output.warning(&format!("no node has the service {name} yet"));
            }
            let groups = affected(gateway, state, name, [old, new], has_new_credentials)?;
            // Only a new version tries a failed version again.
            let has_failed =
                holders.iter().any(|(_, it)| it.change == ProfileChange::Reverted && !it.is_behind);
            if has_failed && groups.is_empty() {
                output.warning(&format!("the last rollout of {name} failed, and new settings try it again"));
            }
            review.retries |= has_failed;
            let open = holders.iter().filter(|(_, it)| unchanged && it.change != ProfileChange::Done);
            review.followed.extend(open.map(|(id, _)| ((*id).clone(), name.clone())));
            for group in groups {
                let wanted = resolve(&group.after, &group.release, &state.cluster)?;
                if group.after.profile.is_some() {
                    previous_release::check_profile(&wanted.policy, state)?;
                }
                group.check_volumes(&wanted, state)?;
                review.add_if_startable(&group, documents, &state.cluster, output)?;
            }
        }
        Ok(review)
    }

    /// Records a declaration that is new, has changed or is gone.
    fn add_declaration(
        &mut self,
        name: &str,
        is_declared: bool,
        gateway: &Gateway,
        state: &ClusterStatements,
    ) {
        if is_declared {
            self.followed.extend(state.nodes.keys().map(|id| (id.clone(), name.to_owned())));
            self.added.insert(name.to_owned());
        } else if !is_taken_over(gateway, state, name) {
            // A service that the release has taken over keeps its settings, and stays.
            self.removed.insert(name.to_owned());
        }
    }

    /// Fails if the nodes would lack a credential. Those are set one by one, so a change that only adds some need not
    /// complete them.
    fn add_if_startable(
        &mut self,
        group: &Group,
        [before, after]: [&Document; 2],
        cluster: &str,
        output: &Output,
    ) -> Result<(), Failure> {
        let Err(lack) = group.check_credentials(after, cluster) else {
            return self.add(group, cluster, output);
        };
        let changes_only_credentials = group.before == group.after && group.runs[0];
        if changes_only_credentials && group.check_credentials(before, cluster).is_err() {
            output.warning(lack.what());
            return Ok(());
        }
        Err(lack)
    }

    fn add(&mut self, group: &Group, cluster: &str, output: &Output) -> Result<(), Failure> {
        let Group { nodes, release, before, after, runs } = group;
        let (name, wanted) = (&release.service, resolve(after, release, cluster)?);
        let mut named = printable(&nodes[..nodes.len().min(NAMED_NODES)].join(", "), 200);
        if nodes.len() > NAMED_NODES {
            named += &format!(" and {} more", nodes.len() - NAMED_NODES);
        }
        if wanted.superseded {
            output
                .warning(&format!("the revision of {name} is for another release; it is ignored on {named}"));
        }
        self.lines.push(format!("{name} on {named}:"));
        let heading_end = self.lines.len();
        if runs[0] != runs[1] {
            self.lines.push(if runs[1] { "  starts" } else { "  stops" }.into());
        }
        let earlier = before.resolve(release, cluster).map(|earlier| diff(&earlier.policy, &wanted.policy));
        self.lines.extend(change_lines(earlier.as_ref().unwrap_or(&wanted.changes)));
        self.lines.extend(text_diff(release, [before, after]));
        if before == after && runs[0] == runs[1] {
            self.lines.push("  restarts if it uses a credential that changes".into());
        }
        if self.lines.len() == heading_end {
            self.lines.push("  its profile and its placement stay the same".into());
        }
        let is_only_placed = *before == Service { run: before.run, ..after.clone() };
        if !is_only_placed && let Err(why) = wanted.check_signatures(release, &after.signatures) {
            self.unsigned = Some(printable(&why, 1000));
        }
        self.followed.extend(nodes.iter().map(|id| (id.clone(), name.clone())));
        Ok(())
    }

    fn follow_removals(&self, gateway: &Gateway, sent: &Sent) -> Result<(), Failure> {
        if self.removed.is_empty() {
            return Ok(());
        }
        let delivery = &sent.delivery;
        progress::wait_for(gateway, sent, |state| {
            let left = self.removed.iter().flat_map(|name| holders(state, name)).map(|(id, _)| id.clone());
            Ok(left.filter(|id| delivery.nodes.get(id).is_some_and(|it| it.has)).collect())
        })
    }

    /// Returns the command that withdraws the change of this service.
    fn undoing(&self, name: &str, state: &ClusterStatements) -> String {
        if self.added.contains(name) {
            suggest::command(&["service", "remove", name])
        } else if state.latest(&record_kind(name)).is_some() {
            suggest::command(&["service", "apply", "PREVIOUS_PROFILE"])
        } else {
            suggest::command(&["config", "revert"])
        }
    }

    /// Waits until the nodes that have the settings have taken on their changes or are removed, and prints each step once.
    pub fn follow(&self, gateway: &Gateway, sent: &Sent, output: &Output) -> Result<(), Failure> {
        self.follow_removals(gateway, sent)?;
        let delivery = &sent.delivery;
        let reached = self.followed.iter().filter(|(id, _)| delivery.nodes.get(id).is_some_and(|it| it.has));
        // With the last line about each.
        let mut open: BTreeMap<_, _> = reached.map(|pair| (pair, String::new())).collect();
        if open.is_empty() {
            return Ok(());
        }
        progress::wait_for(gateway, sent, |state| {
            let mut failed = Vec::new();
            open.retain(|(id, name), said| {
                let Some(node) = state.nodes.get(id) else { return state.silent.contains_key(id) };
                let in_use = node.profiles.get(name);
                let Some(in_use) = in_use.filter(|it| sent.is_seen(name, it)) else { return true };
                let step = match in_use.change {
                    ProfileChange::Waiting => "waits for its turn".to_owned(),
                    ProfileChange::Trying => "is on trial".to_owned(),
                    ProfileChange::Done if in_use.is_standby => "is on standby".to_owned(),
                    ProfileChange::Done if !in_use.run => "is off".to_owned(),
                    ProfileChange::Done => format!("runs in {} mode, {}", in_use.mode, revision(in_use)),
                    ProfileChange::Reverted | ProfileChange::Refused | ProfileChange::Stopped => {
                        let failure = failure(id, name, &self.undoing(name, state), in_use);
                        failed.push((in_use.change == ProfileChange::Stopped, failure));
                        return true;
                    }
                };
                if *said != step {
                    output.progress(&printable(&format!("{id}: {name} {step}"), 300));
                    *said = step;
                }
                in_use.change != ProfileChange::Done
            });
            // A node that was stopped only points at the one that reverted.
            match failed.into_iter().min_by_key(|(is_stopped, _)| *is_stopped) {
                Some((_, failure)) => Err(failure),
                None => Ok(open.keys().map(|(id, _)| id.clone()).collect()),
            }
        })
    }
}

fn revision(in_use: &ProfileInUse) -> String {
    in_use.revision.as_ref().map_or_else(|| "the release's profile".into(), |it| format!("revision {it}"))
}

fn failure(id: &str, name: &str, revert: &str, in_use: &ProfileInUse) -> Failure {
    let (state, why) = (in_use.change.as_str(), in_use.detail.as_deref().unwrap_or("no reason was given"));
    let status = suggest::command(&["service", "status", name]);
    Failure::new(Exit::Failed, printable(&format!("cannot roll out {name}: {id} {state}: {why}"), 1000)).next(
        format!(
            "see `{status}`; correct the profile and apply it again, or withdraw it with `{revert}`; \
             if you changed a credential, set a working value instead"
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_shown_as_a_diff_of_its_text() {
        let release =
            ReleaseProfile { text: "name = 'a'\r\ntext = 'old'".into(), ..ReleaseProfile::default() };
        let profile = Some("name = 'a'\ntext = 'new'\n".into());
        let revised = Service { base: Some(release.sha256()), profile, ..Service::default() };
        let expected = ["    @@ -1,2 +1,2 @@", "     name = 'a'", "    -text = 'old'", "    +text = 'new'"];
        assert_eq!(text_diff(&release, [&Service::default(), &revised]), expected);
        assert!(text_diff(&release, [&revised, &revised]).is_empty());
    }
}
