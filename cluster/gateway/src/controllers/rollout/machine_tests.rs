//! What the machine decides, case by case; and what of it is in the store when a gateway starts anew.

use std::net::Ipv4Addr;

use super::machine::{Sight, Trouble};
use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::config::UpdatesForm;
use crate::registry::Lease;

pub const START: i64 = 1_767_225_600;

pub fn release() -> Release {
    Release { version: "2".into(), sequence: 2, sha256: "b".repeat(64) }
}

fn sight(now: i64, version: &str, update: &str) -> Sight {
    let custody = Some(("guardians".into(), "settled".into()));
    let update = serde_json::from_str(update).unwrap();
    Sight {
        at: now,
        version: version.into(),
        phase: "running".into(),
        healthy: true,
        uptime: 9999,
        since: 0,
        custody,
        update,
        minimum_age_hours: None,
    }
}

/// What `count` nodes get that are all ready, after `updated` of them run the release and `failed` rolled back from it.
fn planned(count: usize, updated: usize, failed: usize, text: &str, now: i64) -> (Plan, Vec<machine::Halt>) {
    let ready = format!(r#"{{"state":"ready","target":{}}}"#, serde_json::to_string(&release()).unwrap());
    let nodes: BTreeSet<String> = (0..count).map(|number| format!("n{number:03}")).collect();
    let lease = |(number, node_id): (usize, &String)| Lease {
        node_id: node_id.clone(),
        release: release().sha256,
        version: "2".into(),
        taken_at: START,
        ended_at: Some(START + 600),
        outcome: Some(if number < updated { Outcome::Updated } else { Outcome::RolledBack }),
    };
    let leases = nodes.iter().enumerate().take(updated + failed).map(lease).collect();
    let mut sights = Sights::default();
    for node in nodes.iter().skip(updated + failed) {
        sights.see(node, None, Some(sight(now, "1", &ready)), now);
    }
    let heard = BTreeMap::from([("n000".to_owned(), (release().sha256, START))]);
    let begins = Some("n007".into());
    let rollout = crate::registry::Rollout { leases, heard, begins, ..Default::default() };
    let rules = toml::from_str::<UpdatesForm>(text).unwrap().check().unwrap();
    let view = View { now, nodes: &nodes, sights: &sights, rollout: &rollout, rules: &rules };
    (view.plan(), view.halts())
}

#[test]
fn nodes_reboot_only_in_the_gateways_window() {
    for (hour, goes) in [(0, true), (1, false), (21, false), (22, true)] {
        let (plan, _) = planned(4, 0, 0, "window = \"22:00-01:00\"", START + hour * 3600);
        assert_eq!(!plan.candidates.is_empty(), goes, "{hour}: {:?}", plan.waiting);
    }
}

#[test]
fn a_nodes_image_may_narrow_the_window() {
    let release = serde_json::to_string(&release()).unwrap();
    let nodes = BTreeSet::from(["n".to_owned()]);
    let (rollout, rules) = (Default::default(), UpdatesForm::default().check().unwrap());
    // START is midnight.
    for (window, goes) in [("22:00-03:00", true), ("01:00-05:00", false), ("at full moon", false)] {
        let update = format!(r#"{{"state":"ready","target":{release},"window":"{window}"}}"#);
        let mut sights = Sights::default();
        sights.see("n", None, Some(sight(START, "1", &update)), START);
        let view = View { now: START, nodes: &nodes, sights: &sights, rollout: &rollout, rules: &rules };
        let plan = view.plan();
        assert_eq!(plan.candidates.len(), usize::from(goes), "{window}: {:?}", plan.waiting);
        assert!(goes || plan.waiting["n"].contains(window), "{:?}", plan.waiting);
    }
}

/// The running release may be why no reshare succeeds.
#[test]
fn a_key_that_never_settles_does_not_keep_a_release_from_its_node() {
    let update = format!(r#"{{"state":"ready","target":{}}}"#, serde_json::to_string(&release()).unwrap());
    let nodes = BTreeSet::from(["n".to_owned()]);
    let (rollout, rules) = (Default::default(), UpdatesForm::default().check().unwrap());
    for (state, uptime, goes) in [
        ("settled", 60, true),
        ("waiting", 60, false),
        ("sweeping", 60, false),
        ("waiting", 900, true),
        ("sweeping", 900, true),
        ("storing", 9000, false),
    ] {
        let (mut sights, custody) = (Sights::default(), Some(("guardians".into(), state.into())));
        sights.see("n", None, Some(Sight { custody, uptime, ..sight(START, "1", &update) }), START);
        let view = View { now: START, nodes: &nodes, sights: &sights, rollout: &rollout, rules: &rules };
        assert_eq!(view.plan().candidates.len(), usize::from(goes), "{state} after {uptime} s");
    }
}

#[test]
fn the_node_with_which_new_data_begins_is_asked_first() {
    let plan = planned(10, 0, 0, "", START + 700).0;
    let asked: Vec<&str> = plan.candidates.iter().map(|(node, _)| node.as_str()).collect();
    assert_eq!(asked[..3], ["n007", "n000", "n001"]);
}

#[test]
fn waves_grow_with_a_pause_between_them() {
    let room = |updated: usize, now: i64| planned(100, updated, 0, "", now).0.room[&release().sha256];
    let (early, late) = (START + 700, START + 1200);
    for (updated, now, expected) in [
        (0, early, 1),
        (1, early, 0),
        (1, late, 9),
        (4, early, 6),
        (10, early, 0),
        (10, late, 40),
        (50, late, 50),
    ] {
        assert_eq!(room(updated, now), expected, "after {updated}");
    }
    for (nodes, updated, text, free) in [
        (19, 10, "", 1),
        (29, 15, "", 2),
        (100, 1, "", 2),
        (100, 6, "", 6),
        (100, 50, "", 10),
        (100, 50, "parallel_percent = 0", 2),
    ] {
        assert_eq!(planned(nodes, updated, 0, text, late).0.free, free, "{updated} of {nodes} {text}");
    }
    let (plan, _) = planned(3, 0, 0, "minimum_age_hours = 1", late);
    assert!(
        plan.candidates.is_empty() && plan.waiting["n001"].contains("before 2026-01-01T01:00:00Z"),
        "{plan:?}"
    );
}

#[test]
fn the_first_failure_stops_a_release_and_later_a_few_are_borne() {
    for (updated, failed, stops) in [(0, 1, true), (1, 1, false), (20, 5, false), (20, 6, true)] {
        let (_, halts) = planned(100, updated, failed, "", START + 1200);
        assert_eq!(!halts.is_empty(), stops, "{failed} failed, {updated} updated");
    }
    let (_, halts) = planned(100, 0, 6, "", START + 1200);
    assert_eq!(
        halts[0].why,
        "n000 rolled back; n001 rolled back; n002 rolled back; n003 rolled back; and 2 more nodes"
    );
}

#[test]
fn a_node_is_back_when_it_is_well_past_its_trial() {
    let lease = Lease {
        node_id: "n".into(),
        release: release().sha256,
        version: "2".into(),
        taken_at: START,
        ended_at: None,
        outcome: None,
    };
    for (after, uptime, version, state, healthy, expected) in [
        (0, 9, "2", "idle", true, None),
        (100, 5000, "2", "idle", true, None),
        (100, 60, "2", "trial", true, None),
        // Its trial asks for what was well before.
        (100, 60, "2", "idle", false, Some(Outcome::Updated)),
        (100, 60, "2", "idle", true, Some(Outcome::Updated)),
        (100, 60, "1", "idle", true, Some(Outcome::RolledBack)),
        (100, 60, "1", "idle", false, None),
        (100, 5000, "1", "ready", true, None),
        (200, 5000, "1", "ready", true, Some(Outcome::Stayed)),
        // A release of the running version, which it has not booted.
        (200, 5000, "2", "ready", true, Some(Outcome::Stayed)),
        // By this gateway's clock it booted before the command.
        (200, 205, "2", "idle", true, Some(Outcome::Updated)),
        (200, 205, "2", "trial", true, None),
    ] {
        let mut sight = sight(START + after, version, &format!(r#"{{"state":"{state}"}}"#));
        sight.update.target = Some(release());
        (sight.uptime, sight.healthy) = (uptime, healthy);
        let just_so = Sight { since: sight.at, ..sight.clone() };
        assert!(matches!(machine::outcome(&lease, &just_so), None | Some(Outcome::Stayed)));
        assert_eq!(
            machine::outcome(&lease, &sight),
            expected,
            "{after} {uptime} {version} {state} {healthy}"
        );
    }
    // Its database stays sick: nobody waits for it, as a better release may be what it needs.
    let release = serde_json::to_string(&release()).unwrap();
    let back = format!(r#"{{"state":"idle","rolled_back":{{"release":{release},"boots":[]}}}}"#);
    for (after, uptime) in [(100, 60), (200, 205)] {
        let sight = Sight { uptime, healthy: false, ..sight(START + after, "1", &back) };
        assert_eq!(machine::outcome(&lease, &sight), Some(Outcome::RolledBack));
    }
}

/// Two nodes, of which one runs the release and the other was sent down for it.
fn waiting_for_one() -> Registry {
    let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
    for (node_id, last) in [("good", 2), ("n", 3)] {
        crate::registry::enroll_for_test(&registry, node_id, Ipv4Addr::new(10, 0, 0, last));
        registry.take_lease(node_id, &release(), None, START).unwrap();
    }
    registry.end_lease("good", START, Outcome::Updated, START + 1).unwrap();
    registry
}

/// Why the release is stopped, after a gateway saw the node so for the last ten minutes.
fn stopped(registry: &Registry, trouble: Option<Trouble>, minutes: i64) -> Option<String> {
    // However many may fail: this one keeps the other from going down.
    let rules = toml::from_str::<UpdatesForm>("failures_percent = 100").unwrap().check().unwrap();
    let (now, mut sights) = (START + minutes * 60, Sights::default());
    for at in [now - 600, now] {
        let back = Sight { uptime: 700, ..sight(at, "1", r#"{"state":"idle"}"#) };
        sights.see("n", trouble, trouble.is_none().then_some(back), at);
    }
    decide(registry, &sights, &rules, now).unwrap();
    registry.rollout().unwrap().stops.remove(&release().sha256)?.why
}

#[test]
fn a_lost_node_is_forgiven_once_whichever_gateway_sees_it() {
    let registry = waiting_for_one();
    assert_eq!(stopped(&registry, Some(Trouble::Unwell), 29), None);
    assert_eq!(stopped(&registry, Some(Trouble::Unwell), 30).unwrap(), "n did not come back healthy");
    registry.allow_release("2").unwrap();
    assert_eq!(stopped(&registry, Some(Trouble::Unwell), 90), None, "the operator knew of it");
    assert_eq!(stopped(&registry, None, 120), None, "and of its release");
    assert_eq!(registry.down_for_update().unwrap().len(), 0);

    registry.take_lease("n", &release(), None, START + 130 * 60).unwrap();
    assert!(stopped(&registry, Some(Trouble::Unwell), 160).is_some(), "it failed once more");
}

#[test]
fn times_from_a_clock_that_was_ahead_do_not_hold_up_the_rollout() {
    let ready = format!(r#"{{"state":"ready","target":{}}}"#, serde_json::to_string(&release()).unwrap());
    let rules = UpdatesForm::default().check().unwrap();
    let (past, future) = (START - 3600, START + 86_400);
    for (heard_at, taken_at, ended_at) in
        [(past, future, None), (past, past, Some(future)), (future, past, Some(past)), (future, future, None)]
    {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        for (node_id, last) in [("updated", 2), ("next", 3)] {
            crate::registry::enroll_for_test(&registry, node_id, Ipv4Addr::new(10, 0, 0, last));
        }
        registry.hear_of_release("next", &release().sha256, heard_at).unwrap();
        registry.take_lease("updated", &release(), None, taken_at).unwrap();
        if let Some(at) = ended_at {
            registry.end_lease("updated", taken_at, Outcome::Updated, at).unwrap();
        }
        let mut sights = Sights::default();
        sights.see("updated", None, Some(sight(future, "2", r#"{"state":"idle"}"#)), future);
        let mut may_go = |now: i64| {
            sights.see("updated", None, Some(sight(now, "2", r#"{"state":"idle"}"#)), now);
            sights.see("next", None, Some(sight(now, "1", &ready)), now);
            let plan = decide(&registry, &sights, &rules, now).unwrap().plan;
            plan.free > 0 && plan.room.values().any(|room| *room > 0)
        };
        let is_found = || decide(&registry, &Sights::default(), &rules, START).unwrap().is_postdated;
        assert!(is_found() && !may_go(START));
        registry.cap_rollout_times(START).unwrap();
        assert!(!is_found());
        let case = format!("heard {heard_at}, taken {taken_at}, ended {ended_at:?}");
        assert_eq!(may_go(START), ended_at == Some(past), "{case}: no wait is skipped");
        assert!((1..=20).any(|minute| may_go(START + minute * 60)), "{case}");
        assert_eq!(registry.down_for_update().unwrap().len(), 0, "{case}");
    }
}

#[test]
fn a_node_that_never_gets_past_its_trial_stops_its_release() {
    let status = |state: &str| {
        let status = serde_json::json!({ "node_id": "n", "version": "2", "phase": "running", "reason": "", "healthy": true,
            "uptime_seconds": 1, "slot": "b", "wireguard": null, "unlock": null, "alarms": [], "services": {}, "update": "",
            "os_update": { "state": state },
            "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
        serde_json::from_value::<orama_protocol::agent::Status>(status).unwrap()
    };
    assert_eq!(Trouble::of(Some(&status("idle"))), None);
    let registry = waiting_for_one();
    let trouble = Trouble::of(Some(&status("trial")));
    assert_eq!(stopped(&registry, trouble, 29), None);
    assert_eq!(stopped(&registry, trouble, 30).unwrap(), "n did not come back healthy");
}

#[test]
fn a_node_that_is_never_opened_stops_its_release_after_an_hour() {
    let registry = waiting_for_one();
    assert_eq!(stopped(&registry, Some(Trouble::Locked), 59), None);
    let why = stopped(&registry, Some(Trouble::Locked), 60).unwrap();
    assert_eq!(why, "n waits for its key since its reboot");
}
