//! The text of the alarm `copies-SERVICE`. Of the nodes that know the same, only one raises it.

use super::machine::{destination, known};
use super::view::View;
use crate::shared::facts::placement::{Holder, ServingNodes};

/// How many nodes a list in the text names. The rest are counted.
const NAMED_NODES: usize = 5;

/// `is_overdue` says that this node has asked the control plane for long enough.
pub(super) fn text(service: &str, record: &ServingNodes, view: &View, is_overdue: bool) -> Option<String> {
    let spread = Some(&view.services[service]).filter(|it| !it.is_interchangeable && !it.is_per_node)?;
    if let Some(home) =
        known(service, record, view).filter(|it| spread.has_own_data && view.leaving.contains(it))
    {
        return on_a_leaving_node(service, home, view);
    }
    let Some(first) = spread.candidates.first() else { return without_a_node(service, record, view) };
    let has_own_data = spread.has_own_data;
    let Some(holder) = known(service, record, view) else {
        return is_overdue.then(|| {
            let accept = format!("`orama service accept {service} --node NODE`");
            let choose = if has_own_data { format!(", or name the node that has the data with {accept}") } else { String::new() };
            format!(
                "this node closes connections to {service}, as the other nodes have not told it which copy serves \
                 them; start and unlock those that are off, remove those that are lost{choose}"
            )
        });
    };
    let (nodes, node_id) = (list(&spread.candidates), &holder.node_id);
    let look = format!("look at each with `orama connect {service} --node NODE`");
    if spread.candidates.contains(holder) {
        let has_several = spread.candidates.len() > 1 && spread.chosen.is_none();
        let is_told = has_own_data && has_several && *node_id == view.own_id;
        return is_told.then(|| {
            let others = used_elsewhere(service, holder, record, view);
            format!(
                "{service} has separate copies of its data on {nodes}; connections go only to {node_id}{others}; \
                 {look}; to use only that copy, which deletes none, run `orama service move {service} --to {node_id}`"
            )
        });
    }
    // The alarm of the data that a service follows names the step for both.
    let is_open = |owner: &String| destination(owner, record, view).is_some();
    let matters = has_own_data || (spread.has_ports && spread.follows.iter().all(is_open));
    let next = match (has_own_data, view.nodes.contains(holder)) {
        (_, true) => return_home(service, holder),
        (true, false) => format!("{look}; {}", start_over(service, first, view)),
        (false, false) => format!("to continue on {}, run {}", first.node_id, steps(service, first, view)),
    };
    (matters && first.node_id == view.own_id).then(|| {
        format!(
            "connections to {service} are closed: the machine that served them, {node_id}, no longer runs it, and \
             the data on {nodes} is not the same; {next}"
        )
    })
}

/// The data is intact, so the text must not advise a restore.
fn on_a_leaving_node(service: &str, home: &Holder, view: &View) -> Option<String> {
    let first = reporter(service, view)?;
    Some(format!(
        "connections to {service} are closed: its home, {}, is leaving, and waits until its data has moved; \
         run `orama service move {service} --to {}`",
        home.node_id, first.node_id
    ))
}

/// Returns this node if it reports a service that no node serves. One that the owner has turned off everywhere raises
/// no alarm.
fn reporter<'a>(service: &str, view: &'a View) -> Option<&'a Holder> {
    let is_wanted = view.services[service].assignment.only.as_ref().is_none_or(|named| !named.is_empty());
    view.nodes.first().filter(|first| is_wanted && first.node_id == view.own_id)
}

fn without_a_node(service: &str, record: &ServingNodes, view: &View) -> Option<String> {
    let (holder, spread) = (known(service, record, view)?, &view.services[service]);
    let first = reporter(service, view)?;
    let (state, next) = match (spread.has_own_data, view.nodes.contains(holder)) {
        (true, true) => ("is not set to run it", return_home(service, holder)),
        (true, false) => ("is gone", start_over(service, first, view)),
        (false, true) => return None,
        (false, false) => {
            ("is gone", format!("to continue on {}, run {}", first.node_id, steps(service, first, view)))
        }
    };
    Some(format!("{service} runs on no node: the machine with its data, {}, {state}; {next}", holder.node_id))
}

fn return_home(service: &str, home: &Holder) -> String {
    format!("run `orama service enable {service} --node {}`", home.node_id)
}

fn start_over(service: &str, Holder { node_id, .. }: &Holder, view: &View) -> String {
    let former = view.services[service].former_copy.as_ref().map_or(String::new(), |(former, copy)| {
        format!(
            "unless you have deleted it, {former} has the data as it was at the last move: if no backup is newer, \
             restore its copy {copy} and accept that node; otherwise, "
        )
    });
    format!(
        "{former}to continue on {node_id}, restore a backup onto it if you have one, then run \
         `orama service accept {service} --node {node_id}`"
    )
}

fn list(nodes: &[Holder]) -> String {
    let named = Vec::from_iter(nodes.iter().take(NAMED_NODES).map(|it| it.node_id.as_str())).join(", ");
    match nodes.len().saturating_sub(NAMED_NODES) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Names the services that the owner has placed beside another copy of this one.
fn used_elsewhere(service: &str, holder: &Holder, record: &ServingNodes, view: &View) -> String {
    let users =
        view.services.iter().filter(|(_, spread)| spread.follows.iter().any(|owner| owner == service));
    let served = users.filter_map(|(name, _)| Some((name, destination(name, record, view)?)));
    let elsewhere = served
        .filter(|(_, node)| *node != holder && view.services[service].candidates.contains(node))
        .take(NAMED_NODES);
    elsewhere.map(|(name, node)| format!(", but {name} uses the copy on {}", node.node_id)).collect()
}

/// The commands after which the settings name only `keep`. While they run, the settings never name only
/// another node.
fn steps(service: &str, keep: &Holder, view: &View) -> String {
    let (assignment, keep) = (&view.services[service].assignment, &keep.node_id);
    let mut steps = Vec::new();
    if !assignment.named.contains(keep) {
        steps.push(format!("`orama service enable {service} --node {keep}`"));
    }
    if assignment.only.is_none() && !assignment.is_pinned {
        steps.push(format!("`orama service disable {service}`"));
    }
    let others = assignment.named.iter().filter(|node_id| *node_id != keep).take(NAMED_NODES);
    steps.extend(others.map(|node_id| match assignment.is_pinned {
        true => format!("`orama config unset services.{service}.run --node {node_id}`"),
        false => format!("`orama service disable {service} --node {node_id}`"),
    }));
    steps.join(", then ")
}
