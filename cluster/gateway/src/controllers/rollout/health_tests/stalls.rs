//! The alarm for nodes that stay behind.

use super::*;

const HOUR: i64 = 3600;

impl Cluster {
    fn all(update: &Value) -> Self {
        Self { nodes: vec![status("1", update.clone()); 6], ..Self::new() }
    }

    /// Returns the alarm of a gateway that takes over after this time.
    fn alarm_after(&mut self, seconds: i64) -> Option<String> {
        self.pass(15);
        (self.now, self.sights) = (self.now + seconds, Sights::default());
        decide(&self.registry, &self.sights, &self.rules(), self.now).unwrap();
        let decided = self.pass(15);
        behind::alarm(&decided.overdue, &self.sights, &decided.plan.waiting)
    }
}

fn idle(newest: &str, why: &str) -> Value {
    json!({ "state": "idle", "newest": release(newest), "why": why, "checked_seconds_ago": 5 })
}

#[test]
fn every_stall_raises_the_alarm_with_its_reason_until_the_nodes_are_updated() {
    type Stall = fn(&mut Cluster);
    let stalls: [(Stall, &str); 8] = [
        (|it| *it = Cluster::all(&idle("2", "2 has expired")), "n0, n1, n2 and 3 more: 2 has expired"),
        (|it| *it = Cluster::all(&idle("2", "a `new` cause")), "a 'new' cause"),
        (|it| *it = Cluster::all(&json!({ "state": "fetching", "target": release("2") })), "fetching 2"),
        (|it| *it = Cluster::all(&json!({ "state": "paused" })), "`orama node update n0 --resume`"),
        (|it| it.nodes[0]["custody"]["keeper"] = json!("wallet"), "--now --unlock`"),
        (|it| it.registry.pause_rollout().unwrap(), "`orama node update --all --resume`"),
        (
            |it| it.nodes[3] = status("1", json!({ "state": "idle", "why": "no signer" })),
            "published (no signer)",
        ),
        (
            |it| {
                it.registry.take_lease("n5", &release("2"), None, START - HOUR).unwrap();
                it.nodes[5] = Value::Null;
                it.pass(400);
                assert!(it.registry.allow_release("2").unwrap());
            },
            "`orama node leave n5 --force`. n0, n1, n2 and 2 more: waits until n5",
        ),
    ];
    for (stall, expected) in stalls {
        let mut cluster = Cluster::new();
        stall(&mut cluster);
        assert_eq!(cluster.alarm_after(HOUR), None, "{expected}");
        let text = cluster.alarm_after(HOUR).expect(expected);
        assert!(text.contains("not reach 6 nodes") && text.contains(expected), "{text}");
        (0..6).for_each(|node| cluster.nodes[node] = status("2", idle("2", "")));
        cluster.pass(30);
        assert_eq!(cluster.alarm_after(0), None, "{expected}");
    }
}

#[test]
fn a_slow_rollout_raises_no_alarm_but_the_node_that_it_leaves_behind_does() {
    let mut cluster = Cluster::new();
    for node in 0..5 {
        assert_eq!(cluster.alarm_after(HOUR), None);
        cluster.update(node, "2");
    }
    assert!(cluster.alarm_after(2 * HOUR).unwrap().starts_with("release 2 does not reach 1 node. n5: "));
    cluster.registry.stop_release(&release("2").sha256, "2", ORDERED, cluster.now).unwrap();
    assert_eq!(cluster.alarm_after(0), None);
}

#[test]
fn a_configured_wait_postpones_the_alarm() {
    let at_night = json!({ "state": "ready", "target": release("2"), "window": "22:00-23:30" });
    for (rules, update, hours) in [
        ("minimum_age_hours = 24", ready("2"), 26),
        ("window = \"10:00-14:00\"", ready("2"), 12),
        ("", at_night.clone(), 47),
        ("window = \"10:00-14:00\"", at_night, 15 * 24),
    ] {
        let mut cluster = Cluster { rules, ..Cluster::all(&update) };
        assert_eq!(cluster.alarm_after((hours - 1) * HOUR), None, "{rules} {update}");
        assert!(cluster.alarm_after(HOUR).is_some(), "{rules} {update}");
    }
}

#[test]
fn the_minimum_age_that_a_node_reports_postpones_the_alarm_whatever_its_reason_says() {
    let mut cluster = Cluster::all(&idle("2", "2 is too new"));
    cluster.nodes.iter_mut().for_each(|node| node["minimum_age_hours"] = json!(48));
    assert_eq!(cluster.alarm_after(49 * HOUR), None);
    assert!(cluster.alarm_after(HOUR).is_some());
}

#[test]
fn a_reboot_keeps_the_alarm_and_a_withdrawn_release_clears_it() {
    let mut cluster = Cluster::all(&idle("2", "2 has expired"));
    assert!(cluster.alarm_after(2 * HOUR).is_some());
    cluster.nodes.fill(status("1", json!({ "state": "idle" })));
    assert!(cluster.alarm_after(0).is_some());
    cluster.nodes.fill(status("1", idle("1", "")));
    assert_eq!(cluster.alarm_after(0), None);
}

#[test]
fn a_node_on_another_channel_leaves_no_node_behind() {
    let mut cluster = Cluster::all(&idle("1", ""));
    cluster.nodes[0] = status("2", idle("2", ""));
    assert_eq!(cluster.alarm_after(9 * HOUR), None);
}

#[test]
fn a_new_leader_suggests_removing_no_node_that_it_has_not_polled() {
    let mut cluster = Cluster::all(&idle("2", "2 has expired"));
    assert!(cluster.alarm_after(2 * HOUR).is_some());
    let sights = Sights::default();
    let decided = decide(&cluster.registry, &sights, &cluster.rules(), cluster.now).unwrap();
    let text = behind::alarm(&decided.overdue, &sights, &decided.plan.waiting).unwrap();
    assert!(text.contains("has not reported") && !text.contains("leave"), "{text}");
}

#[test]
fn a_node_that_was_flashed_with_an_unpublished_release_leaves_the_others_behind() {
    let without_server = json!({ "state": "idle", "checked_seconds_ago": 5 });
    let mut cluster = Cluster::all(&without_server);
    cluster.nodes[0] = status("2", without_server);
    let text = cluster.alarm_after(2 * HOUR).unwrap();
    assert!(text.contains("n1, n2, n3 and 2 more: it finds no release 2, so check"), "{text}");
}
