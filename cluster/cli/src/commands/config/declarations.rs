//! Judges a new declaration of a service as the nodes will, and against what they cannot know, before it is signed.

use std::collections::BTreeMap;

use orama_config::settings::Document;
use orama_config::settings::declarations::{self, Declaration};
use orama_config::settings::services::Resolved;
use orama_policy::Policy;
use orama_protocol::profiles::ReleaseProfile;
use orama_protocol::statement::{ClusterStatements, Delivery};

use super::progress;
use super::services::{holders, release_profile};
use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::text::printable;

pub fn refused(why: &str) -> Failure {
    Failure::new(Exit::Usage, printable(why, 1000)).next("correct the profile; nothing was changed")
}

pub fn of(settings: &Document) -> Result<BTreeMap<String, Declaration>, Failure> {
    settings.declarations().map_err(|why| {
        Failure::new(Exit::Failed, printable(&format!("cannot read the declared services: {why}"), 1000))
            .next("update the CLI")
    })
}

/// Returns any profile of the nodes' release, for its sets and signers.
pub fn release(gateway: &Gateway, state: &ClusterStatements) -> Result<ReleaseProfile, Failure> {
    let any = state.nodes.iter().find_map(|(id, node)| Some((id, node.profiles.keys().next()?)));
    let Some((id, name)) = any else {
        return Err(Failure::new(Exit::Failed, "cannot read the release's profiles: no node reports any")
            .next("see `orama status`, and try again"));
    };
    release_profile(gateway, id, name)
}

/// Waits until the nodes that have got the settings list these services, even if one cannot start yet.
pub fn await_listed(gateway: &Gateway, delivery: &Delivery, names: &[String]) -> Result<(), Failure> {
    progress::wait(gateway, delivery.sequence, |state| {
        let reached = state.nodes.iter().filter(|(id, _)| delivery.nodes.get(*id).is_some_and(|it| it.has));
        let lacking = reached.filter(|(_, node)| names.iter().any(|name| !node.profiles.contains_key(name)));
        Ok(lacking.map(|(id, _)| id.clone()).collect())
    })
}

/// Returns the declared profile, unless it collides with one of `others`, which are all services of the cluster.
pub fn check(
    declared: &ReleaseProfile,
    others: &[Policy],
    state: &ClusterStatements,
) -> Result<Resolved, String> {
    let (name, resolved) = (&declared.service, declarations::resolve(declared, &state.cluster)?);
    let others = Vec::from_iter(others.iter().filter(|other| other.name != *name));
    declarations::check_beside(&resolved.policy, &others)?;
    if let Some((other, taken)) = others.iter().find_map(|it| Some((&it.name, resolved.policy.conflict(it)?)))
    {
        return Err(format!("cannot declare {name}: {other} has {taken}"));
    }
    let is_unknown =
        |needed: &&String| holders(state, needed).is_empty() && others.iter().all(|it| it.name != **needed);
    match resolved.policy.after.iter().find(is_unknown) {
        Some(needed) => Err(format!("cannot declare {name}: it comes after {needed}, which no node has")),
        None => Ok(resolved),
    }
}
