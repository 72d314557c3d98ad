//! The budget's decisions on a real registry, with the nodes' answers given by the test.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use orama_protocol::update::Release;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::Disruption::{Leave, PowerOff, Reboot, Restart, Stop};
use super::*;
use crate::clients::sql::sqlite::Sqlite;
use crate::registry::{self, NodeKey, enroll_for_test};

struct Cluster {
    registry: Registry,
    /// Of the nodes that answer.
    statuses: BTreeMap<u8, Value>,
    now: i64,
    is_self_hosted: bool,
    worker: Option<u8>,
}

fn id(number: u8) -> String {
    format!("node-10.0.0.{number}")
}

fn rqlite() -> Option<String> {
    Some("rqlite".into())
}

impl Cluster {
    /// The first `voters` nodes vote; with 0 the agents do not say.
    fn new(nodes: u8, voters: u8) -> Self {
        let registry = Registry::new(Box::new(Sqlite::in_memory())).unwrap();
        let service = |voters: Vec<String>| {
            json!({ "state": "running", "healthy": true, "pid": 7, "restarts": 0, "uptime_seconds": 1, "reason": "",
                "seccomp": "enforce", "voters": voters })
        };
        let status = json!({ "node_id": null, "version": "1", "phase": "running", "reason": "", "healthy": true,
            "uptime_seconds": 1000, "boot_id": "first", "slot": "a", "wireguard": null, "unlock": null, "alarms": [],
            "services": { "rqlite": service((1..=voters).map(id).collect()), "vault-guardian": service(vec![]) },
            "update": "", "agent": { "version": "1", "rss_bytes": 1, "root_processes": 1, "actor_restarts": {} } });
        for number in 1..=nodes {
            enroll_for_test(&registry, &id(number), Ipv4Addr::new(10, 0, 0, number));
        }
        let statuses = (1..=nodes).map(|number| (number, status.clone())).collect();
        Self { registry, statuses, now: 10_000, is_self_hosted: false, worker: None }
    }

    /// Every node runs a gateway, and only the first votes.
    fn self_hosted(nodes: u8) -> Self {
        let mut cluster = Self { is_self_hosted: true, ..Self::new(nodes, 1) };
        for status in cluster.statuses.values_mut() {
            status["services"]["gateway"] = status["services"]["vault-guardian"].clone();
        }
        cluster
    }

    fn node(&self, number: u8) -> Node {
        self.registry.node(&NodeKey::Id(id(number))).unwrap().unwrap()
    }

    /// Nothing but the registry carries over from one survey to the next, as after a change of leader.
    fn survey(&self) -> Survey {
        let mut survey = Survey::read(&self.registry).unwrap();
        survey.is_self_hosted = self.is_self_hosted;
        survey.workers.extend(self.worker.map(id));
        let look = |node: &Node| match self.statuses.get(&node.wg_ip.octets()[3]) {
            Some(status) => Look::Node(serde_json::from_value(status.clone()).unwrap()),
            None => Look::Unreachable,
        };
        let looks = survey.nodes().map(|node| (node.node_id.clone(), look(node))).collect();
        survey.see(looks, self.now);
        survey
    }

    fn take(&self, number: u8, disruption: Disruption) -> Result<Lease, BudgetError> {
        self.survey().take(&self.registry, &self.node(number), &disruption, false)
    }

    #[track_caller]
    fn allows(&self, number: u8, disruption: Disruption) {
        self.take(number, disruption).unwrap().release(&self.registry).unwrap();
    }

    #[track_caller]
    fn refuses(&self, number: u8, disruption: Disruption, reason: &str) {
        let refusal = self.take(number, disruption).unwrap_err().to_string();
        assert!(refusal.starts_with(OVER_BUDGET) && refusal.contains(reason), "{refusal}");
    }

    fn status(&mut self, number: u8) -> &mut Value {
        self.statuses.get_mut(&number).unwrap()
    }

    fn service(&mut self, number: u8, name: &str, state: &str, healthy: bool) {
        let status = self.status(number);
        status["healthy"] = json!(healthy);
        let service = &mut status["services"][name];
        (service["state"], service["healthy"]) = (json!(state), json!(healthy));
        service["pid"] = json!(["starting", "running"].contains(&state).then_some(8));
    }

    fn has_rebooted(&mut self, number: u8, uptime: u64) {
        let status = self.status(number);
        (status["boot_id"], status["uptime_seconds"]) = (json!("second"), json!(uptime));
    }

    fn split(&mut self, owner: u8, k: u8, holders: &[u8]) {
        let holders: Vec<_> =
            holders.iter().map(|it| json!({ "node_id": id(*it), "wg_ip": format!("10.0.0.{it}") })).collect();
        self.status(owner)["custody"] = json!({ "keeper": "guardians", "generation": 1, "begun": 1, "k": k,
            "n": holders.len(), "holders": holders, "state": "settled", "why": null, "next_try_seconds": null, "stale": 0 });
    }
}

#[test]
fn every_kind_of_disruption_excludes_every_other() {
    let all = [Reboot, PowerOff, Leave, Stop(None), Stop(rqlite()), Restart("rqlite".into())];
    for (first, voters) in all.iter().flat_map(|first| [(first, 0), (first, 3)]) {
        let cluster = Cluster::new(3, voters);
        cluster.take(1, first.clone()).unwrap();
        for second in &all {
            cluster.refuses(2, second.clone(), "rqlite would lose quorum: 1 of its");
            cluster.allows(1, second.clone());
        }
        cluster.refuses(2, Reboot, "(node-10.0.0.1 is ");
        cluster.allows(2, Restart("vault-guardian".into()));
    }
}

#[test]
fn of_two_requests_that_polled_together_one_wins() {
    let cluster = Cluster::new(3, 3);
    let [mut one, mut other] = [cluster.survey(), cluster.survey()];
    one.take(&cluster.registry, &cluster.node(1), &Reboot, false).unwrap();
    let late = other.take(&cluster.registry, &cluster.node(2), &Reboot, false);
    assert!(matches!(late, Err(BudgetError::Busy)), "{late:?}");
    let again = one.take(&cluster.registry, &cluster.node(2), &Reboot, false);
    assert!(matches!(again, Err(BudgetError::Exceeded(_))), "{again:?}");
}

#[test]
fn a_lease_lasts_until_the_node_is_healthy_again_whatever_the_gateways_clock_says() {
    let mut cluster = Cluster::new(3, 3);
    cluster.take(1, Reboot).unwrap();
    cluster.now += 3600;
    cluster.refuses(2, Reboot, "node-10.0.0.1 is rebooting");
    cluster.has_rebooted(1, 5);
    cluster.service(1, "rqlite", "starting", false);
    cluster.refuses(2, Reboot, "node-10.0.0.1 is still coming back");
    cluster.has_rebooted(1, 900);
    cluster.refuses(2, Reboot, "node-10.0.0.1 is unhealthy");
    cluster.service(1, "rqlite", "running", true);
    cluster.take(2, Restart("rqlite".into())).unwrap();
    cluster.refuses(3, Reboot, "node-10.0.0.2 is restarting it");
    cluster.service(2, "rqlite", "running", true);
    cluster.take(3, Reboot).unwrap();
    // The command was lost.
    cluster.status(3)["uptime_seconds"] = json!(1120);
    cluster.allows(1, Reboot);
}

#[test]
fn a_voter_counts_as_down_while_its_stop_waits_for_a_slow_service() {
    let mut cluster = Cluster::new(3, 3);
    cluster.take(1, Stop(None)).unwrap();
    cluster.service(1, "vault-guardian", "stopping", false);
    cluster.status(1)["uptime_seconds"] = json!(1300);
    cluster.refuses(2, Reboot, "node-10.0.0.1 is stopping it");
}

#[test]
fn force_skips_the_check_and_still_counts() {
    let mut cluster = Cluster::new(5, 5);
    cluster.statuses.remove(&5);
    cluster.survey().take(&cluster.registry, &cluster.node(4), &Reboot, true).unwrap();
    cluster.refuses(3, Reboot, "(node-10.0.0.4 is rebooting, node-10.0.0.5 is unreachable)");
    cluster.survey().take(&cluster.registry, &cluster.node(3), &Reboot, true).unwrap();
}

#[test]
fn nodes_that_are_stopped_updating_or_leaving_count_as_down() {
    let mut cluster = Cluster::new(3, 3);
    cluster.service(1, "rqlite", "stopped", false);
    cluster.refuses(2, Reboot, "node-10.0.0.1 is not running it");
    cluster.service(2, "rqlite", "running", false);
    cluster.refuses(2, Reboot, "quorum");
    // It has no vote to lose.
    cluster.allows(1, Reboot);

    let cluster = Cluster::new(3, 3);
    let release = Release { version: "2".into(), sequence: 2, sha256: "aa".into() };
    cluster.registry.take_lease(&id(1), &release, None, 1).unwrap();
    cluster.refuses(2, Stop(None), "node-10.0.0.1 is updating");
    cluster.allows(1, Reboot);

    let cluster = Cluster::new(3, 3);
    cluster.registry.begin_leaving(&id(1), registry::Leave::Orderly, 1).unwrap();
    cluster.refuses(2, Reboot, "node-10.0.0.1 is leaving");
}

#[test]
fn replicas_cost_nothing_once_the_voters_are_known() {
    for voters in [5, 0] {
        let mut cluster = Cluster::new(9, voters);
        cluster.statuses.retain(|number, _| *number < 8);
        assert_eq!(cluster.take(1, Reboot).is_ok(), voters == 5);
        assert_eq!(cluster.take(7, Reboot).is_ok(), voters == 5);
    }
}

#[test]
fn any_service_that_reports_voters_is_protected() {
    let mut cluster = Cluster::new(3, 3);
    for status in cluster.statuses.values_mut() {
        status["services"]["etcd"] = status["services"]["rqlite"].clone();
    }
    cluster.take(1, Stop(Some("etcd".into()))).unwrap();
    cluster.refuses(2, Reboot, "etcd would lose quorum");
    cluster.allows(2, Stop(rqlite()));
}

#[test]
fn one_or_two_nodes_go_down_one_at_a_time() {
    let alone = Cluster::new(1, 1);
    for disruption in [Reboot, PowerOff, Stop(None), Leave] {
        alone.take(1, disruption).unwrap();
    }
    let mut two = Cluster::new(2, 2);
    two.allows(1, Leave);
    two.take(1, Reboot).unwrap();
    two.refuses(2, Reboot, "both voters of rqlite would be down at once");
    two.has_rebooted(1, 20);
    two.take(2, PowerOff).unwrap();
    two.statuses.remove(&2);
    two.allows(1, Reboot);
    two.refuses(1, Leave, "0 of its 1 voters");
}

#[test]
fn a_service_that_is_broken_everywhere_can_be_fixed_node_by_node() {
    let mut cluster = Cluster::new(3, 3);
    (1..=3).for_each(|number| cluster.service(number, "rqlite", "running", false));
    cluster.take(1, Reboot).unwrap();
    cluster.refuses(2, Reboot, "node-10.0.0.1 is rebooting");
    cluster.has_rebooted(1, 300);
    cluster.take(2, Reboot).unwrap();
}

#[test]
fn stopping_a_guardian_counts_like_rebooting_its_node() {
    let guardian = || "vault-guardian".to_owned();
    let mut cluster = Cluster::new(9, 1);
    cluster.split(9, 3, &[2, 3, 4, 5]);
    cluster.take(2, Stop(Some(guardian()))).unwrap();
    for disruption in [Reboot, PowerOff, Leave, Stop(None), Restart(guardian())] {
        cluster.refuses(3, disruption, "the key of node-10.0.0.9 would be left with 2 of the 3 guardians");
    }
    cluster.allows(3, Stop(rqlite()));
    cluster.service(3, "vault-guardian", "running", false);
    cluster.allows(3, Restart(guardian()));
    cluster.refuses(9, Reboot, "the key of node-10.0.0.9");
    cluster.allows(9, Stop(None));
}

#[test]
fn the_last_gateway_stays_unless_it_comes_back_by_itself() {
    let (gateway, last) = (|| "gateway".to_owned(), "no healthy gateway would be left");
    let mut cluster = Cluster::self_hosted(3);
    cluster.take(1, Stop(Some(gateway()))).unwrap();
    cluster.take(2, Stop(None)).unwrap();
    cluster.refuses(3, Stop(Some(gateway())), last);
    (1..=2).for_each(|number| cluster.service(number, "gateway", "stopped", false));
    for disruption in [Stop(Some(gateway())), Stop(None), PowerOff, Leave] {
        cluster.refuses(3, disruption, last);
    }
    for disruption in [Reboot, Restart(gateway()), Stop(rqlite())] {
        cluster.allows(3, disruption);
    }
    cluster.service(1, "gateway", "running", true);
    cluster.allows(3, Stop(None));

    let mut alone = Cluster::self_hosted(1);
    alone.refuses(1, Stop(None), last);
    alone.allows(1, PowerOff);
    alone.survey().take(&alone.registry, &alone.node(1), &Stop(None), true).unwrap();
    alone.is_self_hosted = false;
    alone.allows(1, Stop(None));
}

#[test]
fn a_workers_gateway_does_not_count() {
    let mut cluster = Cluster::self_hosted(2);
    let allows = |cluster: &Cluster, number, disruption: Disruption| {
        let mut survey = cluster.survey();
        survey.workers.insert(id(2));
        let taken = survey.take(&cluster.registry, &cluster.node(number), &disruption, false);
        taken.map(|lease| lease.release(&cluster.registry).unwrap()).is_ok()
    };
    for disruption in [Stop(Some("gateway".into())), PowerOff, Leave] {
        assert!(!allows(&cluster, 1, disruption.clone()) && allows(&cluster, 2, disruption));
    }
    assert!(allows(&cluster, 1, Reboot));
    cluster.statuses.remove(&2);
    assert!(allows(&cluster, 1, PowerOff) && !allows(&cluster, 1, Leave));
}

#[test]
fn a_workers_word_on_a_group_that_it_is_not_assigned_to_does_not_count() {
    let mut cluster = Cluster::new(4, 3);
    cluster.status(4)["services"]["rqlite"]["voters"] = json!([id(1), id(2), id(4)]);
    cluster.status(4)["phase"] = json!("rebooting");
    cluster.refuses(1, Reboot, "rqlite would lose quorum");
    cluster.worker = Some(4);
    cluster.allows(1, Reboot);
}

#[test]
fn a_worker_cannot_make_a_raft_group_of_another_service() {
    let mut cluster = Cluster::self_hosted(4);
    cluster.worker = Some(4);
    cluster.status(4)["services"]["gateway"]["voters"] = json!(["x"]);
    cluster.service(3, "gateway", "stopped", false);
    cluster.allows(2, Reboot);
}

#[test]
fn a_worker_does_not_pass_for_a_voter_while_no_node_names_the_voters() {
    let mut cluster = Cluster::new(4, 0);
    cluster.worker = Some(4);
    (1..=3).for_each(|number| cluster.service(number, "rqlite", "starting", false));
    // Its healthy replica would make the others count as down, and keep a fix from rolling out.
    cluster.allows(1, Reboot);
}

#[test]
fn a_restored_registry_lets_nothing_go_down() {
    let cluster = Cluster::new(3, 3);
    cluster.registry.set_record("restored", &"the nodes know other members").unwrap();
    cluster.refuses(1, Reboot, "orama cluster resume");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// The nodes answer as if nothing had happened, which is the worst case.
    #[test]
    fn no_series_of_commands_takes_the_majority(
        voters in 3u8..=5,
        is_reported: bool,
        dead in 0u8..=2,
        commands in proptest::collection::vec((1u8..=7, 0usize..4), 1..10),
    ) {
        let nodes = if voters == 5 { 7 } else { voters };
        let mut cluster = Cluster::new(nodes, if is_reported { voters } else { 0 });
        let dead = dead.min((voters - 1) / 2);
        cluster.statuses.retain(|number, _| *number > dead);
        let mut up: Vec<u8> = (dead + 1..=voters).collect();
        for (number, kind) in commands.into_iter().filter(|(number, _)| *number <= nodes) {
            let disruption = [Reboot, PowerOff, Stop(None), Restart("rqlite".into())][kind].clone();
            if cluster.take(number, disruption).is_ok() {
                up.retain(|other| *other != number);
            }
            prop_assert!(up.len() > usize::from(voters) / 2, "{up:?} of {voters}");
        }
    }
}

#[test]
fn answers_from_before_an_outage_grant_no_lease() {
    let cluster = Cluster::new(3, 3);
    let mut stale = cluster.survey();
    stale.polled -= lease::ANSWERS_EXPIRE;
    let taken = stale.take(&cluster.registry, &cluster.node(1), &Reboot, false);
    assert!(matches!(taken, Err(BudgetError::Busy)), "{taken:?}");
    cluster.survey().take(&cluster.registry, &cluster.node(2), &Reboot, false).unwrap();
}

#[actix_web::test]
async fn answers_that_expire_during_the_share_check_confirm_no_lease() {
    let cluster = Cluster::new(3, 3);
    let (mut survey, node) = (cluster.survey(), cluster.node(1));
    // No key is split, so no agent is asked.
    let config =
        "[local]\nlisten = '127.0.0.1:1'\n[store]\npath = '/unused'\n[public]\nlisten = '127.0.0.1:1'\n";
    let agents = Agents::new(&crate::config::Config::parse("gateway.toml", config).unwrap());
    survey.confirm(&agents, &node, &Reboot).await.unwrap();
    survey.polled -= lease::ANSWERS_EXPIRE;
    assert!(matches!(survey.confirm(&agents, &node, &Reboot).await, Err(BudgetError::Busy)));
}

#[test]
fn a_node_whose_volume_may_not_open_again_stays_up_but_may_leave() {
    let mut cluster = Cluster::new(4, 3);
    cluster.status(4)["named_alarms"] = json!([{ "name": "disk-damaged", "text": "" }]);
    cluster.status(3)["named_alarms"] = json!([{ "name": "disk-repaired", "text": "" }]);
    cluster.refuses(4, Reboot, "may not open again");
    cluster.refuses(4, PowerOff, "may not open again");
    cluster.allows(4, Leave);
    cluster.allows(3, Reboot);
}

#[test]
fn a_cluster_that_is_too_small_for_its_shares_is_not_told_to_wait() {
    let mut cluster = Cluster::self_hosted(4);
    cluster.split(1, 3, &[2, 3, 4]);
    cluster.refuses(2, Reboot, orama_protocol::keys::RETURN_STEPS);
    cluster.is_self_hosted = false;
    cluster.refuses(2, Reboot, "wait until the other nodes are back");
    cluster.is_self_hosted = true;
    cluster.statuses.remove(&4);
    cluster.refuses(2, Reboot, "wait until the other nodes are back");
}

#[test]
fn the_two_instances_of_an_application_never_reboot_together() {
    let mut cluster = Cluster::new(20, 5);
    for (own, other) in [(10, 11), (11, 10)] {
        let status = cluster.status(own);
        (status["services"]["shop"], status["sites"]) =
            (status["services"]["vault-guardian"].clone(), json!({ "shop": [id(other)] }));
    }
    cluster.status(11)["trials"] = json!([{ "profile": "shop" }]);
    cluster.refuses(10, Reboot, "shop would have no healthy instance");
    cluster.status(11)["trials"] = json!([]);
    cluster.take(10, Reboot).unwrap();
    cluster.allows(12, Reboot);
    cluster.refuses(11, Reboot, "shop would have no healthy instance");
    cluster.has_rebooted(10, 30);
    cluster.allows(11, Reboot);
}
