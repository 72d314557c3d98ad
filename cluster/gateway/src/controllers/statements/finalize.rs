//! Finalizes the release once every node runs it and each says that it is due. No node is told that it is final until
//! all have disarmed their older slot. The plan is derived from the nodes' reports alone, so any leader continues it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use orama_protocol::finalize::{
    AGENT_FINALIZE_PATH, Finalization, FinalizeCommand, FinalizeStep, NodeRelease,
};
use orama_protocol::statement::ClusterStatements;
use orama_release::version::compare;

use super::Tables;
use crate::clients::agents::Agents;
use crate::clients::sql::SqlError;
use crate::registry::{Blocking as _, Node, Registry};

/// A command, and the ids of the nodes that get it.
type Step = (FinalizeCommand, Vec<String>);

pub(super) async fn advance(
    registry: &Arc<Registry<Tables>>,
    agents: &Agents,
    nodes: &[Node],
    mut state: ClusterStatements,
) -> Result<(), SqlError> {
    let finalization = loop {
        let Some((finalization, step)) = plan(&state) else { return Ok(()) };
        let Some((command, ids)) = step else { break finalization };
        let send = async |node: &Node| {
            (node.node_id.clone(), super::post(agents, node, AGENT_FINALIZE_PATH, &command).await)
        };
        let mut refusal = None;
        for (id, sent) in join_all(nodes.iter().filter(|node| ids.contains(&node.node_id)).map(send)).await {
            let Some(release) = state.nodes.get_mut(&id).and_then(|node| node.release.as_mut()) else {
                continue;
            };
            match (sent, command.step) {
                (Ok(()), FinalizeStep::Disarm) => release.can_roll_back = false,
                (Ok(()), FinalizeStep::Commit) => release.finalized = true,
                (Err(why), _) => refusal = Some(format!("{id}: {why}")),
            }
        }
        if refusal.is_some() {
            break Finalization { waiting: refusal, ..finalization };
        }
    };
    if state.finalization.as_ref() == Some(&finalization) {
        return Ok(());
    }
    tracing::info!("{finalization}");
    if finalization.finalized {
        registry.store(Registry::note_finalized).await?;
    }
    registry.store(move |registry| registry.set_finalization(&finalization)).await
}

/// `None` if no node reports its release.
fn plan(state: &ClusterStatements) -> Option<(Finalization, Option<Step>)> {
    let mut releases: Vec<(&String, &NodeRelease)> =
        state.nodes.iter().filter_map(|(id, node)| Some((id, node.release.as_ref()?))).collect();
    // A node on an older release, such as one that joined with an old image, does not undo a finalization.
    if let Some(recorded @ Finalization { version: Some(version), finalized: true, .. }) = &state.finalization
        && (!state.silent.is_empty() || releases.iter().any(|(_, it)| it.version == *version))
    {
        let older = Vec::from_iter(releases.extract_if(.., |(_, it)| compare(&it.version, version).is_lt()));
        // It has no rollback to give up, and may refuse a rotation until its own release is final.
        if let Some((id, it)) = older.iter().find(|(_, it)| !it.finalized && it.is_due() && !it.can_roll_back)
            && releases.iter().all(|(_, it)| it.finalized)
        {
            let command = FinalizeCommand { version: it.version.clone(), step: FinalizeStep::Commit };
            return Some((recorded.clone(), Some((command, vec![(*id).clone()]))));
        }
    }
    let version = &releases.first()?.1.version;
    if releases.iter().map(|(_, release)| &release.version).collect::<BTreeSet<_>>().len() > 1 {
        let waiting = Some("the nodes run different releases".into());
        return Some((Finalization { version: None, finalized: false, waiting }, None));
    }
    let of_version = |finalized, waiting| Finalization { version: Some(version.clone()), finalized, waiting };
    // Then a node that joins or catches up need not wait for one that is off.
    let was_final =
        state.finalization.as_ref().is_some_and(|it| it.finalized && it.version.as_ref() == Some(version));
    if let Some(why) = obstacle(state, &releases).filter(|_| !was_final) {
        return Some((of_version(false, Some(why)), None));
    }
    let open = || releases.iter().filter(|(_, release)| !release.finalized && release.is_due());
    let (step, ids): (_, Vec<String>) = if open().any(|(_, release)| release.can_roll_back) {
        let armed = open().filter(|(_, release)| release.can_roll_back);
        (FinalizeStep::Disarm, armed.map(|(id, _)| (*id).clone()).collect())
    } else {
        (FinalizeStep::Commit, open().map(|(id, _)| (*id).clone()).collect())
    };
    let finalization = of_version(was_final || ids.is_empty(), None);
    let command = FinalizeCommand { version: version.clone(), step };
    Some((finalization, (!ids.is_empty()).then_some((command, ids))))
}

/// Why no node may give up its rollback yet.
fn obstacle(state: &ClusterStatements, releases: &[(&String, &NodeRelease)]) -> Option<String> {
    if let Some((id, why)) = state.silent.iter().next() {
        return Some(format!("{id}: {why}"));
    }
    if let Some((id, _)) = state.nodes.iter().find(|(_, node)| node.release.is_none()) {
        return Some(format!("{id} cannot read its boot entries"));
    }
    if let Some((id, _)) = releases.iter().find(|(_, release)| release.on_trial) {
        return Some(format!("it is on trial on {id}"));
    }
    let soaking = || releases.iter().filter(|(_, release)| !release.finalized && !release.needs_no_soak);
    match soaking().map(|(_, release)| release.soak_left_seconds).collect::<Option<Vec<u64>>>() {
        None => Some("automatic finalizing is off".into()),
        Some(left) => match left.into_iter().max()? {
            0 => releases.iter().find(|(_, it)| !it.healthy).map(|(id, _)| format!("{id} is unhealthy")),
            seconds => Some(format!("{} h of its soak period are left", seconds.div_ceil(3600))),
        },
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::statement::NodeStatements;

    use super::*;

    /// Three soaked nodes `a`, `b` and `c` that can roll back, after `change`.
    fn check(change: impl FnOnce(&mut ClusterStatements), expect: &str) {
        let release = NodeRelease {
            version: "2".into(),
            can_roll_back: true,
            soak_left_seconds: Some(0),
            healthy: true,
            ..NodeRelease::default()
        };
        let node = NodeStatements { release: Some(release), ..NodeStatements::default() };
        let mut state = ClusterStatements {
            cluster: String::new(),
            owner: None,
            statements: vec![],
            nodes: ["a", "b", "c"].map(|id| (id.into(), node.clone())).into(),
            silent: Default::default(),
            finalization: None,
        };
        change(&mut state);
        let (finalization, step) = plan(&state).unwrap();
        let step = step.map(|(command, ids)| format!("; {:?} {}", command.step, ids.join(" ")));
        assert_eq!(format!("{finalization}{}", step.unwrap_or_default()), expect);
    }

    fn edit(state: &mut ClusterStatements, ids: &str, change: impl Fn(&mut NodeRelease)) {
        ids.split(' ').for_each(|id| change(state.nodes.get_mut(id).unwrap().release.as_mut().unwrap()));
    }

    fn switch_off(state: &mut ClusterStatements, id: &str) {
        state.nodes.remove(id);
        state.silent.insert(id.into(), "unreachable".into());
    }

    #[test]
    fn all_nodes_disarm_before_any_commits() {
        check(|_| (), "release 2 is not finalized; Disarm a b c");
        check(|all| edit(all, "a b", |it| it.can_roll_back = false), "release 2 is not finalized; Disarm c");
        check(
            |all| edit(all, "a b c", |it| it.can_roll_back = false),
            "release 2 is not finalized; Commit a b c",
        );
        check(|all| edit(all, "a b c", |it| it.finalized = true), "release 2 is finalized");
    }

    #[test]
    fn one_node_holds_all_back() {
        let waits = |why: &str| format!("release 2 is not finalized: {why}");
        check(|all| switch_off(all, "b"), &waits("b: unreachable"));
        check(|all| edit(all, "b", |it| it.on_trial = true), &waits("it is on trial on b"));
        check(|all| edit(all, "b", |it| it.healthy = false), &waits("b is unhealthy"));
        check(|all| edit(all, "b", |it| it.soak_left_seconds = None), &waits("automatic finalizing is off"));
        check(
            |all| edit(all, "b", |it| it.soak_left_seconds = Some(3601)),
            &waits("2 h of its soak period are left"),
        );
        check(
            |all| edit(all, "b", |it| it.version = "1".into()),
            "the release is not finalized: the nodes run different releases",
        );
    }

    #[test]
    fn the_owner_waits_for_neither_soak_nor_health() {
        let asked =
            |it: &mut NodeRelease| (it.needs_no_soak, it.soak_left_seconds, it.healthy) = (true, None, false);
        check(|all| edit(all, "a b c", asked), "release 2 is not finalized; Disarm a b c");
    }

    #[test]
    fn a_finalized_cluster_stays_so_while_one_node_is_off_and_another_joins() {
        let joined = |all: &mut ClusterStatements| {
            all.finalization =
                Some(Finalization { version: Some("2".into()), finalized: true, waiting: None });
            edit(all, "a", |it| it.finalized = true);
            switch_off(all, "b");
            edit(all, "c", |it| (it.needs_no_soak, it.can_roll_back) = (true, false));
        };
        check(joined, "release 2 is finalized; Commit c");
    }

    #[test]
    fn only_a_newer_release_undoes_a_finalization() {
        for (version, can_roll_back, expect) in [
            ("1", true, "release 2 is finalized"),
            ("1", false, "release 2 is finalized; Commit c"),
            ("10", true, "the release is not finalized: the nodes run different releases"),
        ] {
            let mixed = |all: &mut ClusterStatements| {
                all.finalization =
                    Some(Finalization { version: Some("2".into()), finalized: true, waiting: None });
                edit(all, "a b", |it| it.finalized = true);
                edit(all, "c", |it| (it.version, it.can_roll_back) = (version.into(), can_roll_back));
            };
            check(mixed, expect);
        }
    }
}
