//! Whole clusters of facts, with the real settings loader. Nodes read each other's record directly; the
//! scenario `own_data` has the network and the file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use orama_config::settings::homes::Home;
use orama_config::settings::{Document, Scope};
use orama_config::statement::Authority;
use orama_policy::{Policy, Sets};
use orama_protocol::node_id;
use orama_protocol::profiles::ReleaseProfile;
use orama_volume::vault::Vault;
use tempfile::TempDir;

use super::*;
use crate::settings::{Setup, Shipped};
use crate::shared::facts::placement::Holder;
use crate::shared::facts::publisher::Publisher;
use crate::shared::facts::{Departure, Identity, Machine, Member};
use crate::shared::supervise::Link;
use crate::trials::tests::until;

const FILES: &str = "filesystem.writable = ['/data']\nbackup.format = 'files'\n";
/// `web` follows the data of `db` through `api`. The settings cannot turn off `log`, since `raft` needs it.
const PROFILES: [(&str, &[&str]); 10] = [
    ("db", &[FILES, "landlock.tcp_bind = [5432]"]),
    ("api", &["after = ['db']"]),
    ("web", &["after = ['api']\nlandlock.tcp_bind = [8443]"]),
    ("uploads", &[FILES, "after = ['db']"]),
    ("declared", &[FILES, "state = 'one-copy'"]),
    ("each", &[FILES, "state = 'per-node'"]),
    ("static", &[]),
    ("cache", &["filesystem.writable = ['/cache']"]),
    ("log", &[FILES]),
    ("raft", &["after = ['log']\nfilesystem.writable = ['/raft']\ncluster.join = ['--join']"]),
];

fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, last)
}

fn id(last: u8) -> String {
    node_id(address(last))
}

struct Node {
    facts: Facts,
    settings: Setup,
    volume: TempDir,
    key: String,
    record: ServingNodes,
    is_off: bool,
    is_leaving: bool,
}

#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<u8, Node>,
    workers: BTreeSet<String>,
    settings: Document,
    revision: u64,
    machines_made: u32,
}

impl Cluster {
    async fn of(nodes: &[u8]) -> Self {
        let mut cluster = Self::default();
        for last in nodes {
            cluster.join(*last).await;
        }
        cluster
    }

    /// Adds a machine that has neither a record nor the settings.
    fn add(&mut self, last: u8) {
        // No profile may have a writable folder below /tmp.
        let (facts, volume) = (Facts::default(), tempfile::tempdir_in("/var/tmp").unwrap());
        let shipped = PROFILES.map(|(name, rest)| {
            let head = format!(
                "version = 1\nname = '{name}'\nbinary = '/a'\nuser.uid = 2001\nseccomp.mode = 'audit'\n"
            );
            let text = head + &rest.concat().replace("/data", &volume.path().join(name).to_string_lossy());
            let policy = Arc::new(Policy::parse(name, &text, &Sets::builtin()).unwrap());
            Shipped {
                policy,
                release: Arc::new(ReleaseProfile { service: name.into(), text, ..Default::default() }),
            }
        });
        Vault::at(volume.path()).create().unwrap();
        facts.set_identity(Identity { node_id: id(last), wg_ip: address(last), first: None });
        facts.statements.attach(volume.path(), Authority::Gateway);
        let settings = Setup::new(&facts, &Link::default(), None, &shipped, volume.path());
        facts.set_volume_ready(true);
        self.machines_made += 1;
        let key = format!("key {}", self.machines_made);
        self.nodes.insert(
            last,
            Node {
                facts,
                settings,
                volume,
                key,
                record: ServingNodes::default(),
                is_off: false,
                is_leaving: false,
            },
        );
    }

    async fn join(&mut self, last: u8) {
        self.add(last);
        self.decide();
        self.send_settings().await;
    }

    fn leave(&mut self, last: u8) {
        self.nodes.remove(&last);
        self.decide();
    }

    fn node(&mut self, last: u8) -> &mut Node {
        self.nodes.get_mut(&last).unwrap()
    }

    /// Does what `orama service enable` or `disable` does with these words, or what `move` and `accept` do to the home.
    /// A fifth word names the node from which the data was moved.
    async fn run(&mut self, command: &str) {
        let words = Vec::from_iter(command.split(' '));
        if let ["move" | "accept", service, _, node_id, ..] = words[..] {
            let key = self.nodes.iter().find(|(last, _)| id(**last) == node_id).unwrap().1.key.clone();
            let mut home = Home::new(node_id.into(), key, self.revision + 1);
            home.moved_from = words.get(4).map(|former| (*former).into());
            self.settings = self.settings.clone().with_home(service, &home);
        }
        let scope = words.get(3).map_or(Scope::Cluster, |node_id| Scope::Node((*node_id).into()));
        let mut service = self.settings.service(&scope, words[1]);
        service.run = Some(words[0] != "disable");
        self.settings = self.settings.clone().with_service(&scope, words[1], &service).unwrap();
        self.revision += 1;
        self.send_settings().await;
    }

    async fn place(&mut self, service: &str, nodes: &[u8]) {
        for last in nodes {
            self.run(&format!("enable {service} --node {}", id(*last))).await;
        }
        self.run(&format!("disable {service}")).await;
    }

    async fn accept(&mut self, service: &str, last: u8) {
        self.run(&format!("accept {service} --node {}", id(last))).await;
    }

    /// Runs the commands that change the settings, of the only alarm in the cluster.
    async fn follow_alarm(&mut self) {
        let [text] = &self.alarms()[..] else { panic!("{:?}", self.alarms()) };
        for command in text.split('`').filter_map(|part| part.strip_prefix("orama service ")) {
            self.run(command).await;
        }
        assert!(!self.alarms().contains(text), "{text}");
    }

    async fn send_settings(&mut self) {
        for node in
            self.nodes.values().filter(|node| !node.is_off && node.facts.placement.revision() < self.revision)
        {
            let statement = self.settings.draft("ours", self.revision, &[0; 32]).unwrap();
            node.facts.statements.accept(statement).await.unwrap();
        }
        self.decide();
    }

    fn view(&self, last: u8) -> View {
        let Node { facts, settings, key, .. } = &self.nodes[&last];
        let others = || self.nodes.iter().filter(|(other, _)| **other != last);
        let machine = |(last, node): (&u8, &Node)| {
            (
                id(*last),
                Machine {
                    public_key: node.key.clone(),
                    admission: None,
                    is_leaving: node.is_leaving,
                    is_dismissed: false,
                },
            )
        };
        let member =
            |(last, _): (&u8, _)| Member { wg_ip: address(*last), node_id: id(*last), is_node: true };
        settings.state.load(&facts.into());
        facts.membership.edit_machines(|it| {
            (it.own_key, it.others) = (Some(key.clone()), others().map(machine).collect())
        });
        facts.placement.publish_workers(Publisher::for_test(), self.workers.clone());
        let (leaving, staying): (Vec<_>, Vec<_>) = others().partition(|(_, node)| node.is_leaving);
        let departed = leaving.into_iter().map(|(last, _)| (id(*last), Departure::Leaving));
        facts.set_members(staying.into_iter().map(member).collect(), departed.collect());
        facts.set_listed();
        View::of(&facts.into()).unwrap()
    }

    /// Gives each running node two turns, so that the order of the nodes does not matter.
    fn decide(&mut self) {
        let running = self.nodes.iter().filter(|(_, node)| !node.is_off);
        let running = Vec::from_iter(running.map(|(last, _)| *last));
        for last in running.iter().chain(&running) {
            let view = self.view(*last);
            self.decide_at(*last, &view);
        }
    }

    fn decide_at(&mut self, last: u8, view: &View) {
        let record_of = async |node: Ipv4Addr| {
            let node = Some(&self.nodes[&node.octets()[3]]).filter(|node| !node.is_off)?;
            let proposed = node.facts.placement.serving_record().unwrap_or_default().proposed;
            Some(ServingNodes { proposed, ..node.record.clone() })
        };
        let Node { facts, record, .. } = &self.nodes[&last];
        let decision = decide(&facts.placement, record, view, record_of).now_or_never().unwrap();
        self.node(last).record = decision.record;
    }

    /// Returns the nodes to which this one sends the service's connections.
    fn reached_from(&self, last: u8, service: &str) -> Vec<u8> {
        self.nodes
            .keys()
            .copied()
            .filter(|node| self.nodes[&last].facts.placement.serves(&id(*node), service))
            .collect()
    }

    #[track_caller]
    fn reached(&self, service: &str) -> Vec<u8> {
        let running = self.nodes.iter().filter(|(_, node)| !node.is_off);
        let mut all = BTreeSet::from_iter(running.map(|(last, _)| self.reached_from(*last, service)));
        assert_eq!(all.len(), 1, "the nodes disagree on {service}: {all:?}");
        all.pop_first().unwrap()
    }

    /// Returns the alarms about `db` and the services that have no data of their own.
    fn alarms(&self) -> Vec<String> {
        self.alarms_of(&["db", "api", "web"])
    }

    fn alarms_of(&self, services: &[&str]) -> Vec<String> {
        let of_node = |(last, node): (&u8, &Node)| {
            let view = self.view(*last);
            Vec::from_iter(services.iter().filter_map(|name| alarms::text(name, &node.record, &view, true)))
        };
        self.nodes.iter().filter(|(_, node)| !node.is_off).flat_map(of_node).collect()
    }
}

#[actix::test]
async fn only_unshared_data_and_what_comes_after_it_stay_on_one_node() {
    let cluster = Cluster::of(&[1, 2, 3]).await;
    for service in ["db", "api", "web", "log"] {
        assert_eq!(cluster.reached(service), [1], "{service}");
    }
    for service in ["static", "cache", "raft"] {
        assert_eq!(cluster.reached(service), [1, 2, 3], "{service}");
    }
}

#[actix::test]
async fn a_cluster_without_records_chooses_its_first_node_and_is_told_of_its_copies() {
    let mut cluster = Cluster::default();
    [2, 3, 4].into_iter().for_each(|last| cluster.add(last));
    cluster.decide();
    assert_eq!(cluster.reached_from(3, "web"), [2]);
    cluster.node(4).is_off = true;
    cluster.decide();
    assert_eq!(cluster.reached("web"), [2]);
    let told = format!("on {}, {}, {}; connections go only to {};", id(2), id(3), id(4), id(2));
    assert!(cluster.alarms()[0].contains(&told), "{:?}", cluster.alarms());
    cluster.follow_alarm().await;
    assert_eq!((cluster.reached("db"), cluster.reached("web"), cluster.alarms()), (vec![2], vec![2], vec![]));
}

#[actix::test]
async fn neither_a_lower_address_nor_a_role_nor_a_wider_placement_moves_connections() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    cluster.join(1).await;
    assert_eq!(cluster.reached("web"), [2]);
    cluster.accept("db", 3).await;
    cluster.run("enable db").await;
    assert_eq!((cluster.reached("db"), cluster.reached("web")), (vec![3], vec![3]));
    cluster.workers.insert(id(3));
    cluster.decide();
    assert_eq!(cluster.reached("db"), [3]);
}

#[actix::test]
async fn connections_are_closed_when_their_node_goes_until_the_owner_chooses_another() {
    for event in ["leave", "same address", "demote", "disable"] {
        for placed in [&[][..], &[1, 2]] {
            let mut cluster = Cluster::of(&[1, 2]).await;
            if !placed.is_empty() {
                cluster.place("db", placed).await;
            }
            match (event, placed.is_empty()) {
                ("leave", _) => cluster.leave(1),
                ("same address", _) => cluster.join(1).await,
                ("demote", true) => drop(cluster.workers.insert(id(1))),
                ("disable", true) => cluster.run(&format!("disable db --node {}", id(1))).await,
                // A named node keeps the service as a worker, and disabling one of two names the other.
                _ => continue,
            }
            cluster.decide();
            assert_eq!(
                (cluster.reached("db"), cluster.reached("web")),
                (vec![], vec![]),
                "{event} {placed:?}"
            );
            assert!(cluster.alarms()[0].contains("connections to db are closed"), "{event} {placed:?}");
            cluster.follow_alarm().await;
            // A worker runs only the services that are enabled for it, and each has its alarm.
            for service in ["api", "web"].into_iter().filter(|_| event == "demote") {
                let step = format!("enable {service} --node {}", id(1));
                assert!(
                    service == "api" || cluster.alarms().concat().contains(&step),
                    "{:?}",
                    cluster.alarms()
                );
                cluster.run(&step).await;
            }
            assert_eq!(cluster.reached("db").len(), 1, "{event} {placed:?}");
            assert_eq!(cluster.reached("db"), cluster.reached("web"), "{event} {placed:?}");
        }
    }
}

#[actix::test]
async fn a_node_that_was_off_takes_the_home_from_the_settings_and_a_new_one_has_to_ask() {
    let mut cluster = Cluster::of(&[1, 2, 3]).await;
    cluster.node(1).is_off = true;
    cluster.accept("db", 3).await;
    cluster.run("enable db").await;
    (1..=3).for_each(|last| cluster.node(last).is_off = last != 1);
    cluster.join(4).await;
    assert_eq!([1, 4].map(|last| cluster.reached_from(last, "db")), [[3], [3]]);
    assert_eq!([1, 4].map(|last| cluster.reached_from(last, "uploads")), [vec![1], vec![]]);
    assert!(cluster.alarms_of(&["uploads"]).concat().contains("have not told it"));
    cluster.node(2).is_off = false;
    cluster.decide();
    assert_eq!((cluster.reached("web"), cluster.reached("uploads")), (vec![3], vec![1]));
}

#[actix::test]
async fn a_placement_alone_never_sends_clients_to_another_copy() {
    for service in ["db", "declared"] {
        let mut cluster = Cluster::of(&[1, 2, 3]).await;
        cluster.place(service, &[2]).await;
        assert_eq!(cluster.reached(service), [0; 0]);
        let step = format!("enable {service} --node {}", id(1));
        assert!(cluster.alarms_of(&[service])[0].ends_with(&format!("`orama service {step}`")));
        cluster.run(&step).await;
        assert_eq!(cluster.reached(service), [1]);
    }
}

#[actix::test]
async fn a_declared_or_recorded_home_is_the_only_node_that_runs_its_service() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    cluster.join(1).await;
    let running = |cluster: &Cluster, service| {
        Vec::from_iter(
            cluster
                .nodes
                .iter()
                .filter(|(_, it)| it.facts.placement.runs_here(service))
                .map(|(last, _)| *last),
        )
    };
    assert_eq!(["declared", "db"].map(|it| running(&cluster, it)), [vec![2], vec![1, 2, 3]]);
    for service in ["declared", "db", "each"] {
        cluster.accept(service, 3).await;
    }
    assert_eq!(["declared", "db", "each"].map(|it| running(&cluster, it)), [vec![3], vec![3], vec![1, 2, 3]]);
    assert_eq!((cluster.reached("each"), cluster.alarms_of(&["declared", "each"])), (vec![], vec![]));
}

#[actix::test]
async fn a_home_whose_data_is_old_waits_for_the_owner() {
    use crate::shared::facts::copies::{Copies, DiskCheck, Folder};

    let mut cluster = Cluster::of(&[1, 2]).await;
    cluster.accept("declared", 2).await;
    let facts = &cluster.node(2).facts;
    for (generation, rewound_from, is_missing, waits) in
        [(1, None, false, false), (0, None, false, true), (1, Some(1), false, true), (1, None, true, false)]
    {
        let mut copies = Copies { check: DiskCheck::Answered, ..Copies::default() };
        copies.stored.services.insert("declared".into(), Folder { generation, rewound_from, missing: None });
        copies.missing.extend(is_missing.then(|| "declared".into()));
        facts.copies.publish(Publisher::for_test(), copies.clone());
        assert_eq!(facts.copies.hold_for_owner().is_some(), waits, "{copies:?}");
    }
}

#[actix::test]
async fn a_new_node_chooses_nothing_before_it_has_the_settings() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    cluster.accept("db", 3).await;
    cluster.add(1);
    cluster.decide();
    assert_eq!(cluster.reached_from(1, "db"), [0; 0]);
    cluster.send_settings().await;
    assert_eq!(cluster.reached("web"), [3]);
}

#[actix::test]
async fn a_new_node_that_has_missed_a_promotion_does_not_make_itself_the_home() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    cluster.leave(2);
    cluster.workers.insert(id(3));
    cluster.add(4);
    cluster.decide();
    assert_eq!(cluster.reached_from(4, "db"), [0; 0]);
    cluster.workers.clear();
    cluster.decide();
    assert_eq!(cluster.node(4).record.services["db"].node_id, id(2));
}

#[actix::test]
async fn nodes_that_join_together_do_not_choose_a_home_among_themselves() {
    let mut cluster = Cluster::of(&[3]).await;
    cluster.node(3).is_off = true;
    [1, 2].into_iter().for_each(|last| cluster.add(last));
    cluster.decide();
    assert_eq!(cluster.reached_from(1, "db"), [0; 0]);
    cluster.node(3).is_off = false;
    cluster.decide();
    assert_eq!(cluster.reached("db"), [3]);
}

#[actix::test]
async fn new_nodes_that_see_only_each_other_as_control_plane_choose_no_home() {
    for newcomers in [&[1][..], &[1, 2]] {
        let mut cluster = Cluster::of(&[3]).await;
        cluster.workers.insert(id(3));
        cluster.run(&format!("enable db --node {}", id(3))).await;
        newcomers.iter().for_each(|last| cluster.add(*last));
        cluster.send_settings().await;
        assert_eq!(cluster.reached_from(1, "db"), [0; 0], "{newcomers:?}");
        assert!(
            cluster.alarms().concat().contains("service accept db --node NODE"),
            "{:?}",
            cluster.alarms()
        );
    }
}

#[actix::test]
async fn nodes_that_joined_while_a_service_was_disabled_choose_no_other_home() {
    let mut cluster = Cluster::of(&[3]).await;
    cluster.run("disable db").await;
    cluster.join(1).await;
    cluster.join(2).await;
    cluster.node(3).is_off = true;
    cluster.run("enable db").await;
    assert_eq!(cluster.reached("db"), [3]);
}

#[actix::test]
async fn a_first_home_is_chosen_once_every_node_has_answered() {
    let mut cluster = Cluster::default();
    cluster.workers.insert(id(4));
    (1..=4).for_each(|last| cluster.add(last));
    cluster.node(4).is_off = true;
    cluster.decide();
    assert_eq!(cluster.reached("db"), [0; 0]);
    cluster.node(4).is_off = false;
    cluster.decide();
    assert_eq!(cluster.reached("db"), [1]);
}

#[actix::test]
async fn a_service_that_waits_for_its_first_home_closes_no_other() {
    let mut cluster = Cluster::default();
    (2..=4).for_each(|last| cluster.add(last));
    cluster.run("disable declared").await;
    cluster.node(4).is_off = true;
    for command in ["enable declared", "enable static", "enable cache"] {
        cluster.run(command).await;
    }
    cluster.join(1).await;
    assert_eq!(["declared", "db", "web"].map(|it| cluster.reached(it)), [vec![], vec![2], vec![2]]);
}

#[actix::test]
async fn a_home_outlasts_a_rollback_that_takes_its_service_away() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    for last in [2, 3] {
        let mut view = cluster.view(last);
        view.services.remove("declared");
        cluster.decide_at(last, &view);
    }
    cluster.join(1).await;
    assert_eq!(cluster.reached("declared"), [2]);
}

#[actix::test]
async fn nodes_that_see_different_members_do_not_choose_different_homes() {
    let mut cluster = Cluster::default();
    [2, 3].into_iter().for_each(|last| cluster.add(last));
    let without_newcomer = cluster.view(3);
    cluster.add(1);
    // Node 2 has published its proposal, and waits for a reply.
    let (with_newcomer, asking) = (cluster.view(2), cluster.node(2));
    asking
        .facts
        .placement
        .publish_serving_record(PUBLISHER, machine::with_proposals(&asking.record, &with_newcomer));
    cluster.decide_at(3, &without_newcomer);
    assert_eq!(cluster.node(3).record.services, BTreeMap::new());
    cluster.decide();
    assert_eq!(cluster.reached("db"), [1]);
}

#[actix::test]
async fn a_node_that_joins_while_a_service_is_disabled_learns_its_home() {
    let mut cluster = Cluster::of(&[3]).await;
    cluster.run("disable db").await;
    cluster.add(1);
    cluster.send_settings().await;
    cluster.leave(3);
    cluster.run("enable db").await;
    assert_eq!(cluster.reached("db"), [0; 0]);
}

#[actix::test]
async fn a_service_beside_another_copy_is_named_and_one_beside_none_fails_over() {
    let mut cluster = Cluster::of(&[1, 2, 3]).await;
    cluster.place("web", &[3]).await;
    assert_eq!((cluster.reached("db"), cluster.reached("web")), (vec![1], vec![3]));
    assert!(cluster.alarms()[0].contains(&format!("but web uses the copy on {}", id(3))));
    cluster.place("db", &[1]).await;
    cluster.place("web", &[2]).await;
    assert_eq!(cluster.reached("web"), [2, 3]);
}

#[actix::test]
async fn placing_the_data_that_a_service_follows_does_not_move_its_own() {
    let mut cluster = Cluster::of(&[1, 2]).await;
    cluster.accept("db", 2).await;
    assert_eq!(cluster.reached("uploads"), [1]);
    assert!(cluster.alarms_of(&["uploads"])[0].contains("separate copies"));
}

#[actix::test]
async fn a_service_that_was_disabled_returns_to_the_data_that_was_chosen_meanwhile() {
    let mut cluster = Cluster::of(&[1, 2, 3]).await;
    cluster.run("disable web").await;
    cluster.accept("db", 3).await;
    cluster.run("enable db").await;
    cluster.run("enable web").await;
    assert_eq!(cluster.reached("web"), [3]);
}

#[actix::test]
async fn a_service_that_cannot_be_turned_off_also_waits_for_the_owners_choice() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    cluster.join(1).await;
    assert_eq!(cluster.reached("log"), [2]);
    cluster.leave(2);
    assert_eq!(cluster.reached("log"), [0; 0]);
    let step = format!("accept log --node {}", id(1));
    assert!(cluster.alarms_of(&["log"])[0].ends_with(&format!("run `orama service {step}`")));
    cluster.run(&step).await;
    assert_eq!((cluster.reached("log"), cluster.alarms_of(&["log"])), (vec![1], vec![]));
}

#[actix::test]
async fn the_departure_of_the_only_node_raises_an_alarm_and_turning_the_service_off_does_not() {
    let mut cluster = Cluster::of(&[1, 2]).await;
    cluster.run("disable db").await;
    assert_eq!(cluster.alarms(), [""; 0]);
    cluster.accept("db", 2).await;
    cluster.leave(2);
    assert!(cluster.alarms()[0].contains("db runs on no node"));
    cluster.follow_alarm().await;
    assert_eq!(cluster.reached("web"), [1]);
}

#[actix::test]
async fn the_alarm_about_a_lost_home_names_the_copy_that_the_last_move_left() {
    let mut cluster = Cluster::of(&[1, 2, 3]).await;
    cluster.run("disable db").await;
    cluster.run(&format!("move db --to {} {}", id(3), id(2))).await;
    cluster.leave(3);
    let copy = format!("restore its copy aside-moved-{}", cluster.revision);
    let alarm = cluster.alarms().remove(0);
    assert!(alarm.contains(&format!("{} has the data", id(2))) && alarm.contains(&copy), "{alarm}");
    cluster.leave(2);
    assert!(!cluster.alarms()[0].contains(&copy));
}

#[actix::test]
async fn a_lying_witness_changes_no_stored_choice_and_is_outvoted_at_a_new_node() {
    let mut cluster = Cluster::of(&[2, 3]).await;
    cluster.join(1).await;
    let liar = Holder { node_id: id(1), public_key: cluster.node(1).key.clone() };
    cluster.run("enable db").await;
    for (newcomer, revision) in [(4, cluster.revision), (5, u64::MAX)] {
        cluster.node(1).record = ServingNodes {
            revision,
            services: [("db".to_owned(), liar.clone())].into(),
            ..Default::default()
        };
        cluster.join(newcomer).await;
        for last in 2..=newcomer {
            assert_eq!(cluster.reached_from(last, "db"), [2], "node {last}");
        }
    }
}

/// Seeded runs of every operation that names no single node, with nodes off in between.
#[actix::test]
async fn nothing_but_the_owners_choice_moves_connections() {
    for seed in 0..8_u64 {
        let mut state = seed;
        let mut random = |below: u8| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as u8 % below
        };
        let mut cluster = Cluster::of(&[3, 2, 4]).await;
        let key = cluster.node(3).key.clone();
        for step in 0..12 {
            let last = 1 + random(5);
            match (random(6), cluster.nodes.contains_key(&last)) {
                // An enrollment needs a quorum.
                (_, false) => {
                    cluster.nodes.values_mut().for_each(|node| node.is_off = false);
                    cluster.workers.remove(&id(last));
                    cluster.send_settings().await;
                    cluster.join(last).await;
                }
                (0, true) if last != 2 => cluster.leave(last),
                (1, true) if last != 2 => drop(cluster.workers.insert(id(last))),
                (2, true) => cluster.node(last).is_off ^= true,
                (3, true) => cluster.run(&format!("disable db --node {}", id(last))).await,
                (_, true) => cluster.run(&format!("enable db --node {}", id(last))).await,
            }
            cluster.send_settings().await;
            for (from, _) in cluster.nodes.iter().filter(|(_, node)| !node.is_off) {
                let reached = cluster.reached_from(*from, "db");
                assert!(reached.iter().all(|it| cluster.nodes[it].key == key), "seed {seed}, step {step}");
            }
        }
    }
}

#[actix::test]
async fn the_loop_stores_its_choice_keeps_to_a_stored_one_and_survives_a_failed_write() {
    let mut cluster = Cluster::default();
    cluster.add(1);
    drop(cluster.view(1));
    let Node { facts, volume, key, .. } = &cluster.nodes[&1];
    let holder = |key: &str| Holder { node_id: id(1), public_key: key.into() };
    let stored = ServingNodes {
        revision: 0,
        services: [("web".to_owned(), holder("an earlier machine"))].into(),
        ..Default::default()
    };
    FILE.write(volume.path(), &stored).unwrap();
    // The loop reads the file while the members are unknown, and can then not replace it.
    facts.membership.edit_machines(|machines| machines.own_key = None);
    start(facts, volume.path());
    assert!(!facts.placement.serves(&id(1), "db") && facts.placement.serves(&id(1), "static"));
    until("the stored record", || facts.placement.serving_record().is_some()).await;
    let (folder, away) = (volume.path().join("agent"), volume.path().join("away"));
    std::fs::rename(&folder, &away).unwrap();
    facts.membership.edit_machines(|machines| machines.own_key = Some(key.clone()));
    until("a serving node", || facts.placement.serves(&id(1), "db")).await;
    assert!(!facts.placement.serves(&id(1), "web"));
    assert_eq!(Vec::from_iter(facts.alarms.active().into_iter().map(|alarm| alarm.name)), ["copies-web"]);
    std::fs::rename(away, folder).unwrap();
    until("the file", || FILE.read(volume.path()).unwrap().unwrap().services.get("db") == Some(&holder(key)))
        .await;
}

#[actix::test]
async fn data_that_a_new_placement_leaves_behind_is_named_until_it_is_gone() {
    let mut cluster = Cluster::of(&[1, 2, 3]).await;
    let folder = cluster.nodes[&1].volume.path().join("db");
    std::fs::create_dir(&folder).and_then(|()| std::fs::write(folder.join("rows"), "")).unwrap();
    let found = |cluster: &Cluster, last| {
        let facts = &cluster.nodes[&last].facts;
        inventory::report_left_behind(&facts.into());
        let alarms = Vec::from_iter(facts.alarms.active().into_iter().map(|alarm| alarm.name));
        let db = own_data(facts).unwrap().remove("db").unwrap();
        (db.has_copy, db.served_by, alarms.join(" "))
    };
    assert_eq!(found(&cluster, 1), (true, Some(id(1)), String::new()));
    let reported = own_data(&cluster.nodes[&1].facts).unwrap();
    assert_eq!(Vec::from_iter(reported.keys()), ["db", "declared", "each", "log", "uploads"]);

    cluster.accept("db", 2).await;
    assert_eq!(found(&cluster, 1), (true, Some(id(2)), "left-db".into()));
    assert_eq!(found(&cluster, 2), (true, Some(id(2)), String::new()));
    assert_eq!(found(&cluster, 3), (false, Some(id(2)), String::new()));

    orama_sandbox::DataCopies::of(vec![folder]).switch(None, "aside-1").unwrap();
    assert_eq!(found(&cluster, 1), (false, Some(id(2)), String::new()));
    cluster.nodes[&1].facts.set_volume_ready(false);
    assert_eq!(own_data(&cluster.nodes[&1].facts), None);
}

#[actix::test]
async fn the_data_of_a_leaving_home_is_to_be_moved_and_not_given_up() {
    // The last two have no record of their home, and `db` then also runs on the other nodes.
    for (service, is_recorded) in [("db", true), ("db", false), ("declared", false)] {
        let mut cluster = Cluster::of(&[1, 2, 3]).await;
        if is_recorded {
            cluster.accept(service, 1).await;
        }
        cluster.node(1).is_leaving = true;
        cluster.decide();
        let of_others =
            [2, 3].map(|last| alarms::text(service, &cluster.nodes[&last].record, &cluster.view(last), true));
        let [Some(text), None] = &of_others else { panic!("{of_others:?}") };
        assert!(text.ends_with(&format!("run `orama service move {service} --to {}`", id(2))), "{text}");
        cluster.run(&format!("move {service} --to {}", id(2))).await;
        assert_eq!((cluster.reached(service), cluster.alarms_of(&[service])), (vec![2], vec![]));
    }
}

#[actix::test]
async fn a_node_closes_for_its_erasure_only_without_data_and_then_gains_none() {
    let mut cluster = Cluster::of(&[1, 2]).await;
    // As a worker it does not run `log`, which the settings cannot turn off.
    cluster.workers.insert(id(2));
    cluster.decide();
    let (facts, folder) = (cluster.nodes[&2].facts.clone(), cluster.nodes[&2].volume.path().join("each"));
    let refusal = || close_if_empty(&facts).err().unwrap_or_default();
    let closed = close_if_empty(&facts).unwrap();
    for service in ["each", "static"] {
        cluster.run(&format!("enable {service} --node {}", id(2))).await;
    }
    assert_eq!(["each", "static"].map(|service| facts.copies.may_run(service)), [false, true]);
    // The gateway repeats a command whose connection has ended.
    assert_eq!(refusal(), "");
    assert!(!facts.copies.may_run("each"));

    drop(closed);
    assert!(refusal().contains("has data of each") && facts.copies.may_run("each"), "{}", refusal());
    std::fs::create_dir(&folder).and_then(|()| std::fs::write(folder.join("rows"), "")).unwrap();
    cluster.run(&format!("disable each --node {}", id(2))).await;
    assert!(refusal().contains("has data of each"), "{}", refusal());
    facts.set_volume_ready(false);
    assert!(refusal().contains("volume is not open"), "{}", refusal());
}
