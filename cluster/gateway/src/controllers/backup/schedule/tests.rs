use proptest::prelude::*;

use super::*;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const SERVICES: [&str; 3] = ["a", "b", "c"];

fn every(interval: i64, own: &[(&str, i64)]) -> Plan {
    let intervals = own.iter().map(|(name, interval)| ((*name).to_owned(), *interval)).collect();
    Plan { interval, intervals, ..Plan::default() }
}

/// The history, and the times of the parts in the bucket's newest backup.
struct Cluster {
    history: History,
    parts: BTreeMap<String, i64>,
}

impl Cluster {
    fn new(plan: &Plan) -> Self {
        let mut cluster = Self { history: History::of(None, "a", 0), parts: BTreeMap::new() };
        cluster.back_up(plan, 0, "");
        cluster
    }

    /// Returns the services that it exported.
    fn back_up(&mut self, plan: &Plan, now: i64, failing: &str) -> Vec<&'static str> {
        self.history.notice(plan, now);
        self.history.begin(now);
        self.parts.retain(|part, made| self.history.is_fresh(plan, part, *made, now));
        let (mut summary, mut exported) = (Summary::default(), Vec::new());
        for service in SERVICES {
            let part = format!("{service}_10.0.0.2");
            match self.parts.contains_key(&part) {
                true => {}
                false if service == failing => summary.gaps.push(format!("{service}: its export failed")),
                false => {
                    self.parts.insert(part, now);
                    exported.push(service);
                }
            }
        }
        self.history.end(Ok((&summary, &self.parts)));
        exported
    }
}

#[test]
fn failures_back_off_and_only_a_complete_backup_ends_the_alarm() {
    let (mut history, daily, never) = (History::of(None, "a", 1000), &every(DAY, &[]), &every(0, &[]));
    assert_eq!((history.due(daily, 1000), history.due(never, 1000)), (Some(1000), None));
    for pause in [300, 600, 1200] {
        history.begin(2000);
        assert_eq!(history.due(daily, 2000), Some(2000 + pause), "also if the attempt never ends");
    }
    (0..100).for_each(|_| history.begin(2000));
    assert_eq!(history.due(daily, 2000), Some(2000 + DAY));

    history.begin(2 * DAY);
    history.end(Ok((&Summary { gaps: vec!["rqlite".into()], ..Summary::default() }, &BTreeMap::new())));
    assert!(history.overdue(daily, 2 * DAY).is_some() && history.failure.is_some());
    history.end(Ok((&Summary::default(), &BTreeMap::new())));
    assert_eq!((history.due(daily, 2 * DAY), &history.failure), (Some(3 * DAY), &None));
    assert!(history.overdue(daily, 3 * DAY + 60).is_none() && history.overdue(daily, 4 * DAY).is_some());
    assert_eq!(history.overdue(never, 9 * DAY), None);
    assert_eq!(history.due(daily, 0), Some(0), "the clock was ahead");
    assert_eq!(History::of(Some(history), "b", 2 * DAY).due(daily, 2 * DAY), Some(2 * DAY));
}

#[test]
fn a_retry_exports_only_what_is_missing() {
    let plan = &every(DAY, &[]);
    let mut cluster = Cluster::new(plan);
    assert_eq!(cluster.back_up(plan, DAY, "b"), ["a", "c"]);
    assert_eq!(cluster.back_up(plan, DAY + 300, ""), ["b"]);
    assert_eq!(cluster.history.due(plan, DAY + 300), Some(2 * DAY));
    assert_eq!(cluster.back_up(plan, 2 * DAY, ""), SERVICES);
}

#[test]
fn the_alarm_follows_the_interval_of_each_service_from_when_it_was_set() {
    let (mut cluster, plan) = (Cluster::new(&every(DAY, &[])), &every(DAY, &[("b", HOUR)]));
    cluster.history.notice(plan, 9 * HOUR);
    assert_eq!(cluster.history.overdue(plan, 9 * HOUR), None);
    assert!(cluster.back_up(plan, 9 * HOUR, "b").is_empty());
    assert!(cluster.history.overdue(plan, 11 * HOUR).unwrap().contains("of b since 1970-01-01T00:00:00Z"));
    assert_eq!(cluster.back_up(plan, 11 * HOUR, ""), ["b"]);
    assert_eq!(cluster.history.overdue(plan, 12 * HOUR), None);
}

#[test]
fn a_new_home_makes_its_service_due_and_nothing_from_before_a_restore_is_reused() {
    let mut plan = every(DAY, &[]);
    let mut cluster = Cluster::new(&plan);
    plan.versions.insert("c".into(), "elsewhere".into());
    for now in [100, 120] {
        cluster.history.notice(&plan, now);
        assert_eq!(cluster.history.due(&plan, now), Some(100 + SETTLE_SECONDS));
    }
    assert_eq!(cluster.back_up(&plan, 160, ""), ["c"]);
    assert_eq!(cluster.history.due(&plan, 160), Some(DAY));
    cluster.history.note_restore(160);
    assert_eq!(cluster.back_up(&plan, 200, ""), SERVICES);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Service `c` fails in some rounds, and the gateway crashes in others.
    #[test]
    fn a_healthy_service_keeps_its_interval_and_is_not_stopped_much_more_often(
        minutes in prop::array::uniform3(1..3000_i64),
        rounds in prop::collection::vec((any::<bool>(), prop::bool::weighted(0.1)), 100),
    ) {
        let [default, a, c] = minutes.map(|minutes| minutes * 60);
        let plan = &every(default, &[("a", a), ("c", c)]);
        let (mut cluster, mut now, mut crashed_at) = (Cluster::new(plan), 0, -1);
        let mut exported_at = BTreeMap::from([("a", 0), ("b", 0)]);
        for (fails, crashes) in rounds {
            let due = cluster.history.due(plan, now).unwrap();
            prop_assert!(due > now && due <= now + plan.shortest());
            now = due;
            for (service, at) in &exported_at {
                let own = at + plan.interval_of(service);
                prop_assert!(now <= own || crashed_at >= own, "{service} is late");
            }
            if crashes {
                cluster.history.begin(now);
                crashed_at = now;
                continue;
            }
            for service in cluster.back_up(plan, now, if fails { "c" } else { "" }) {
                let Some(at) = exported_at.get_mut(service) else { continue };
                prop_assert!(now - *at >= plan.interval_of(service) - plan.shortest() / 2, "{service} is early");
                *at = now;
            }
            prop_assert!(fails || cluster.history.overdue(plan, now).is_none());
        }
    }
}
