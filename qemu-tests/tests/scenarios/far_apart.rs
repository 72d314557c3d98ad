//! Six nodes with a round trip of 300 ms between any two, and 1 % loss in each direction. They enroll, update, lose
//! the leader of each database and then all power, while a client on every node writes. The operator is near them all.
//! Both leaders must last while only a bare quorum runs. The scenario also prints the figures of
//! docs/reference/benchmarks.md, and judges none of them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use defguard_boringtun::device::tun::TunSocket;
use qemu_tests::artifacts::Image;
use qemu_tests::fleet::Fleet;
use qemu_tests::outcome::OrFail;
use qemu_tests::segment;
use serde_json::Value;

use crate::chaos::cluster::{Cluster, Member};
use crate::chaos::schedule::Fault;

const NODES: usize = 6;
const ROUND_TRIP: Duration = Duration::from_millis(300);
/// One packet in this many is lost.
const LOSS_ONE_IN: u64 = 100;
const INTERFACE: &str = "far";
const OUTAGE: Duration = Duration::from_secs(10);
/// Names the minutes for which the leaders must last. The default is one.
const QUIET_VARIABLE: &str = "ORAMA_QUIET_MINUTES";

#[derive(Clone, Copy, Debug)]
enum Group {
    Rqlite,
    Registry,
}

const GROUPS: [Group; 2] = [Group::Rqlite, Group::Registry];

#[test]
fn a_cluster_works_between_continents() {
    let mut cluster = Cluster::start_with(Image::Database, "far-apart", NODES, move_apart);
    assert_distant(&cluster.members[0], &cluster.members[1]);
    keep_leaders_with_a_bare_quorum(&mut cluster);
    time_status(&mut cluster);
    for group in GROUPS {
        let leader = leader(&cluster, group);
        cluster.note(format!("{}, the leader of {group:?}, loses power", cluster.members[leader].id));
        cut_power(&mut cluster, vec![leader]);
        time_status(&mut cluster);
    }
    cluster.note("every node is updated".into());
    cluster.update();
    cluster.check();
    cluster.note("all nodes lose power".into());
    cut_power(&mut cluster, (0..NODES).collect());
}

/// Gives each machine a /32, so that it sends everything to the host, which delays and drops it.
fn move_apart(fleet: &mut Fleet) {
    let reader = Arc::new(fleet.network().run(|| TunSocket::new(INTERFACE)).or_fail());
    segment::route_through(fleet.network(), INTERFACE).or_fail();
    fleet.restart_dhcp_with(&["--dhcp-option=option:netmask,255.255.255.255".into()]).or_fail();
    let writer = Arc::clone(&reader);
    let receive = move || Some(reader.read(&mut [0; 1500]).ok()?.to_vec());
    // Knuth's linear congruential generator, whose high bits are the random ones.
    let mut state = 1u64;
    orama_testing::delay_packets(ROUND_TRIP / 2, receive, move |packet| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        if !(state >> 32).is_multiple_of(LOSS_ONE_IN) {
            let _ = writer.write4(packet);
        }
    });
}

/// The scenario would prove nothing if the mesh found a way around the delay.
fn assert_distant(from: &Member, to: &Member) {
    let (network, began) = (from.replica.inside.network().or_fail(), Instant::now());
    let rqlite = SocketAddr::from((to.replica.address, 4001));
    network.run(|| std::net::TcpStream::connect(rqlite)).or_fail();
    assert!(began.elapsed() >= ROUND_TRIP, "a connection took only {:?}", began.elapsed());
}

fn cut_power(cluster: &mut Cluster, nodes: Vec<usize>) {
    cluster.write_to_registry();
    cluster.suffer(&[Fault::PowerCut(nodes)], OUTAGE);
    cluster.check();
}

fn raft_status(member: &Member, group: Group) -> Result<Value, String> {
    let mut status = match group {
        Group::Rqlite => member.replica.ask(|database, address| database.get(address, "/status"))?,
        Group::Registry => member.replica.ask_registry("/status")?.json(),
    };
    Ok(status["store"]["raft"].take())
}

/// Returns the leader's place among the members.
fn leader(cluster: &Cluster, group: Group) -> usize {
    let leads = |member| raft_status(member, group).is_ok_and(|raft| raft["state"] == "Leader");
    cluster.owned.wait("a leader", || cluster.members.iter().position(leads).ok_or(group))
}

/// With two of five voters off, a leader needs an answer from each of the others within its lease.
fn keep_leaders_with_a_bare_quorum(cluster: &mut Cluster) {
    let minutes: u64 = std::env::var(QUIET_VARIABLE).map_or(1, |text| text.parse().or_fail());
    let raft_of_leader = |cluster: &Cluster, group| {
        let place = leader(cluster, group);
        (place, raft_status(&cluster.members[place], group).unwrap()["term"].as_u64().expect("a term"))
    };
    let before = GROUPS.map(|group| raft_of_leader(cluster, group));
    let only_votes = |place: &usize| {
        let votes = |group| raft_status(&cluster.members[*place], group).unwrap()["voter"] == true;
        GROUPS.into_iter().all(votes) && before.iter().all(|(leader, _)| leader != place)
    };
    let off = Vec::from_iter((0..NODES).filter(only_votes).take(2));
    assert_eq!(off.len(), 2, "too few nodes vote in both groups");
    cluster.note(format!("the voters at places {off:?} are off for {minutes} min"));
    cluster.suffer(&[Fault::PowerCut(off)], Duration::from_secs(60 * minutes));
    assert_eq!(GROUPS.map(|group| raft_of_leader(cluster, group)), before, "the leaders and their terms");
    cluster.check();
}

/// Prints the median of three runs through each node's gateway.
fn time_status(cluster: &mut Cluster) {
    let mut medians = Vec::new();
    for machine in Vec::from_iter(cluster.members.iter().map(|member| member.machine)) {
        cluster.owned.lead_through([machine]);
        let mut seconds = [(); 3].map(|()| {
            let began = Instant::now();
            cluster.owned.run::<Value>(&["status", "--once"], &[0, 1]).or_fail();
            began.elapsed().as_secs_f64()
        });
        seconds.sort_by(f64::total_cmp);
        medians.push(seconds[1]);
    }
    cluster.ask_all_gateways();
    let registry = leader(cluster, Group::Registry);
    cluster
        .owned
        .told(&format!("seconds for orama status: {medians:.1?}; place {registry} leads the registry"));
}
