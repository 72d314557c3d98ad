//! When no gateway answers, finds out why from the nodes, and gives the error a next step that fits.

use std::collections::BTreeMap;

use serde_json::json;

use super::probe::{self, Probe, State};
use crate::clients::agent::TunnelMode;
use crate::clients::gateway::url;
use crate::failure::Failure;
use crate::output::Output;
use crate::shared::connection::Connection;
use crate::shared::environment::Environment;
use crate::{suggest, text};

/// For the failure of any command. It does not ask the nodes: that takes seconds, and would displace the tunnel of a
/// command that is working on them.
pub fn explain(mut failure: Failure) -> Failure {
    match take_outage(&mut failure) {
        Some((environment, false)) if environment.pin().is_some() => {
            failure.next("run `orama status`, which asks the nodes directly whether they are locked or off")
        }
        Some(_) | None => failure,
    }
}

/// Asks the nodes, and lets `show` print their answers. Any other failure is returned as it is.
pub fn diagnose(mut failure: Failure, show: impl FnOnce(&[Probe])) -> Failure {
    let Some((environment, is_untrusted)) = take_outage(&mut failure) else { return failure };
    let probes = match probe::all(&environment, TunnelMode::Auto) {
        Ok(probes) => probes,
        Err(why) => {
            crate::output::warn(why.what());
            return failure;
        }
    };
    match probes.iter().min_by_key(|probe| probe.state) {
        // The certificate may be a stranger's, at the address of a node that has left.
        Some(first) if !is_untrusted || first.state == State::Locked => {
            show(&probes);
            let mut counts = BTreeMap::<State, usize>::new();
            probes.iter().for_each(|probe| *counts.entry(probe.state).or_default() += 1);
            let counts = Vec::from_iter(counts.iter().map(|(state, count)| format!("{count} {}", state.name())));
            let (what, counts, id) = (failure.what(), counts.join(", "), &first.file.node_id);
            let what = format!("{what}; nodes asked directly: {counts} ({id}: {})", first.detail);
            Failure::new(failure.exit, what).next(first.next_step())
        }
        None if !is_untrusted && environment.pin().is_some() => suggest_other_node(failure, &environment).and_then(
            "after a reboot, fewer than six nodes have no gateway until the owner unlocks them, and this machine \
             has no file to ask them with; `orama backup export-recovery --file BACKUP` fetches the files",
        ),
        Some(_) | None => failure,
    }
}

/// Suggests `--gateway` if the environment knows only one node, as it does until its first fleet report.
fn suggest_other_node(failure: Failure, environment: &Environment) -> Failure {
    if environment.urls().is_none_or(|urls| url::each(urls).count() > 1) {
        return failure;
    }
    let other = suggest::local_command(&["status", "--env", &environment.name, "--gateway", "IP"]);
    failure
        .next(format!("this environment knows only one node, which may be off: name another with `{other}`"))
}

/// The selected environment if it was its gateway that failed, and whether for its certificate.
fn take_outage(failure: &mut Failure) -> Option<(Environment, bool)> {
    let failed = failure.no_gateway.take()?;
    let target = Connection::of_this_run()?.target().ok()?;
    let is_selected = url::each(&target.urls)
        .filter_map(|one| url::check(one).ok())
        .any(|one| failed.url.starts_with(&format!("{one}/")));
    Some((target.environment.filter(|_| is_selected)?, failed.is_untrusted))
}

/// Prints a row for each node.
pub fn print(probes: &[Probe], output: &Output) {
    let (mut nodes, mut rows) = (Vec::new(), Vec::new());
    for Probe { file, state, detail, .. } in probes {
        let (id, ip, state) = (file.node_id.clone(), file.node_ip.to_string(), state.name());
        nodes.push(json!({ "node_id": id, "public_ip": ip, "state": state, "detail": detail }));
        rows.push(vec![id, ip, state.to_owned(), detail.clone()]);
    }
    let unasked = Vec::from_iter(probe::without_file(probes));
    let mut shown = text::table(&["NODE", "PUBLIC IP", "STATE", "DETAIL"], &rows);
    if !unasked.is_empty() {
        shown += &format!("not asked, as this machine has no file for them: {}", unasked.join(", "));
    }
    let shown = format!("no gateway answers, so the nodes were asked directly\n\n{shown}");
    output.answer(&json!({ "nodes": nodes, "without_file": unasked }), &shown);
}
