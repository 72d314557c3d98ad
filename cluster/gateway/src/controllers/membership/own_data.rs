//! Decides from the nodes' statuses whether one of them has data that no other has: that of a service that does not
//! replicate, or a forked replica. Pure. A status is only a hint, so it can delay a command but never a forced one.

use orama_config::settings::Document;
use orama_config::settings::homes::Home;
use orama_keyshare::printable;
use orama_protocol::agent::Status;
use orama_protocol::alarms::AlarmPrefix;
use orama_protocol::service_data::OwnData;
use serde::{Deserialize, Serialize};

use crate::clients::status;
use crate::registry::Node;

const BRING_BACK: &str = "bring it back, or force it and lose what no backup has";
const IF_ERASED: &str = "if its console shows a registration code, it is erased, so force it; otherwise ";

/// It prints as the rest of a sentence that begins with the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub what: String,
    pub next: String,
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; {}", self.what, self.next)
    }
}

/// A node says nothing of its data while its volume is closed.
pub(super) fn knows_its_data(own: &Status) -> bool {
    !own.is_locked() && own.own_data.is_some()
}

/// Returns a loss if none of the `others` can name the services whose data a locked or unreachable node may have.
pub(super) fn without_witness(others: &[&Status]) -> Option<Loss> {
    (!others.iter().any(|other| knows_its_data(other))).then(|| Loss {
        what: "may have data, and is locked or unreachable, as is every other node".into(),
        next: format!("{IF_ERASED}{BRING_BACK}"),
    })
}

/// What may be lost with a node that is locked or unreachable, according to the `others`.
pub(super) fn in_doubt(node_id: &str, others: &[&Status]) -> Option<Loss> {
    let served = others.iter().find_map(|other| served_by(other, node_id).next());
    let any = || others.iter().find_map(|other| other.own_data.as_ref()?.keys().next());
    let what = match served {
        Some(name) => format!("has the data of {}", printable(name)),
        None => format!("may have data of {}", printable(any()?)),
    };
    Some(Loss { what: format!("{what}, and is locked or unreachable"), next: BRING_BACK.into() })
}

/// The writes that only the node with this status has.
pub(super) fn fork(own: &Status) -> Option<Loss> {
    let alarms = status::alarms(own);
    let name = alarms.iter().find_map(|it| AlarmPrefix::FORK.subject(&it.name))?;
    Some(Loss {
        what: format!("has writes to {} that the other nodes lack", printable(name)),
        next: "end the fork as in docs/runbooks/restored-disk.md, or force it and lose them".into(),
    })
}

/// The data of a service that erasing the node with this status would destroy.
pub(super) fn lost_with(node_id: &str, own: &Status) -> Option<Loss> {
    let what = |name: &str| format!("has data of {name} that no other node has");
    let has_copy = |name: &&String| own.own_data.iter().any(|services| services[*name].has_copy);
    if let Some(name) = served_by(own, node_id).find(has_copy).map(|name| printable(name)) {
        let next = format!("run `orama service move {name} --to NODE --yes`, or force it and lose the data");
        return Some(Loss { what: what(&name), next });
    }
    let (name, _) = own.own_data.as_ref()?.iter().find(|(_, data)| data.has_copy)?;
    Some(Loss {
        what: what(&printable(name)),
        next: "move it or give it up as in docs/operate/own-data.md, or force it and lose the data".into(),
    })
}

/// Returns the loss for a node that has refused the leave command. Its next status names the service.
pub(super) fn refused() -> Loss {
    Loss {
        what: "may have gained data that no other node has".into(),
        next: "bring it back if it is down, or force it and lose the data".into(),
    }
}

/// As [`in_doubt`], for a leaving node that had no data when it last answered. `was_placed` says whether any settings
/// since then place a service on it. Unless the node is locked, it may have carried out its leave command.
pub(super) fn gained_since_answer(
    node_id: &str,
    others: &[&Status],
    was_placed: impl Fn(&str) -> bool,
    is_locked: bool,
) -> Option<Loss> {
    let is_elsewhere = |data: &OwnData| {
        data.runs_only_at_home && data.home.as_ref().is_some_and(|home| home != node_id || data.is_home_gone)
    };
    let mut all = others.iter().flat_map(|other| other.own_data.iter().flatten());
    let (name, _) = all.find(|(name, data)| !is_elsewhere(data) && was_placed(name))?;
    let erased = if is_locked { "" } else { IF_ERASED };
    Some(Loss {
        what: format!("may have data of {}, and is locked or unreachable", printable(name)),
        next: format!("{erased}{BRING_BACK}"),
    })
}

/// Returns a loss if a move has stopped a service, and its next step would make this node the home.
pub(super) fn unfinished_move(node: &Node, settings: &Document) -> Option<Loss> {
    let is_target = |home: &Home| home.moving_to.as_ref() == Some(&node.node_id);
    let (service, home) = settings.homes().into_iter().find(|(_, home)| is_target(home))?;
    let (name, source) = (printable(&service), printable(&home.node));
    let cancel = format!("cancel the move with `orama service move {name} --to {source} --yes`");
    Some(Loss {
        what: format!("is the target of an unfinished move of {name}"),
        next: format!(
            "{cancel}; if {source} is lost, give {name} another home as in docs/operate/own-data.md"
        ),
    })
}

/// Returns a loss if `settings` make the node a service's home, and `statuses` do not show that yet. The caller passes
/// the node's own status, or the other nodes' statuses if it reports no data. `may_run` says whether the settings
/// place a service on the node.
pub(super) fn new_home(
    node: &Node,
    settings: &Document,
    statuses: &[&Status],
    may_run: impl Fn(&str) -> bool,
) -> Option<Loss> {
    let declared = settings.declarations().unwrap_or_default();
    let recorded = settings.recorded();
    // A home outlasts the data of a service whose profile has changed, so a service of which no data is reported
    // counts only if it has just been added.
    let is_new = |service: &str| {
        let is_unknown = statuses.iter().all(|it| !it.services.contains_key(service));
        // A node lists a deployed service only once it has the service's record too.
        let is_expected = declared.contains_key(service) || recorded.contains(service);
        is_expected && may_run(service) && is_unknown
    };
    let is_behind = |service: &str, home: &Home| {
        let reported = statuses.iter().filter_map(|it| Some(it.own_data.as_ref()?.get(service)?.generation));
        reported.max().map_or_else(|| is_new(service), |generation| generation < home.generation)
    };
    let mut homes = settings.homes().into_iter().filter(|(_, home)| home.key == node.public_key);
    let name = printable(&homes.find(|(service, home)| is_behind(service, home))?.0);
    let step = format!("once it runs the service, run `orama service move {name} --to NODE --yes`");
    Some(Loss {
        what: format!("is becoming the home of {name}"),
        next: format!("bring it back if it is down; {step}, or force it and lose the data"),
    })
}

/// The services whose home this node is, or whose connections go to its copy, according to `status`.
pub fn served_by<'a>(status: &'a Status, node_id: &'a str) -> impl Iterator<Item = &'a String> {
    let is_here = move |data: &OwnData| {
        let home = data.home.as_ref().filter(|_| !data.is_home_gone);
        home.into_iter().chain(&data.served_by).any(|id| id == node_id)
    };
    status.own_data.iter().flatten().filter(move |(_, data)| is_here(data)).map(|(name, _)| name)
}
