//! A self-hosted cluster updates itself node by node, its leader too. The gateway that runs the rollout reboots its own
//! node, and another one finishes the work. No two nodes are down at once, and no acknowledged write is lost.

use std::time::{Duration, Instant};

use orama_protocol::replicas::{NODE_REPLICAS_PATH, ReplicaSurvey};
use orama_protocol::update::UpdateState;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::backend::Backend;
use qemu_tests::outcome::OrFail;
use qemu_tests::publisher::Publisher;
use qemu_tests::vm::Start;
use serde_json::Value;

use crate::six_nodes::cluster::Six;
use crate::six_nodes::header::SealedKey;

const SIX: [usize; 6] = [0, 1, 2, 3, 4, 5];
/// For each node: fetching under emulation, a reboot, the trial, and the reshare that follows.
const NODE_LIMIT: Duration = Duration::from_secs(900);
const HAS_FETCHED: &str = "orama: release 0.2.0 is ready";
const GOES_DOWN: &str = "orama: rebooting: into release 0.2.0";
const IS_BACK: &str = "orama: all services spawned";

#[test]
fn a_self_hosted_cluster_updates_every_node_and_its_leader() {
    let mut six = Six::prepare("rolling-update", 6);
    let (artifacts, fleet) = (Artifacts::from_environment().or_fail(), &six.owned.fleet);
    let publisher = Publisher::start(fleet.network(), &artifacts, fleet.folder()).or_fail();
    publisher.publish(Image::Cluster).or_fail();
    // The firmware's boot loader counts the tries.
    SIX.iter().for_each(|machine| six.owned.fleet.machine(*machine).start_from(Start::Firmware));
    six.owned.fleet.start_enrolling(0..6).or_fail();
    six.owned.begins().or_fail();
    six.ids.push("node-10.0.0.1".into());
    let sealed = SealedKey::in_header_of(&mut six.owned.fleet, 0);
    SIX[1..].iter().for_each(|machine| six.join(*machine));
    six.owned.lead_through(SIX);
    six.wait_split(&SIX, 3, 5);

    for id in &six.ids {
        six.owned.wait_past_trial(id);
        // A paused node does not look for releases by itself.
        six.owned.orama::<Value>(&["node", "update", id, "--pause"]).or_fail();
    }
    sealed.is_gone(&mut six.owned.fleet, 0);
    // All nodes are ready when the rollout begins, so only the gateway keeps their reboots apart.
    six.owned.orama::<Value>(&["node", "update", "--all", "--pause"]).or_fail();
    publisher.publish(Image::ClusterNext).or_fail();
    fetch_together(&mut six);
    six.owned.orama::<Value>(&["node", "update", "--all", "--resume"]).or_fail();
    for count in 1..=SIX.len() {
        let back = wait_updated(&mut six, count);
        six.owned.told(&format!("{back:?} run the new release"));
        six.share_a_database(&back[..1]);
    }
    SIX.iter().for_each(|machine| wait_release(&six, *machine, "0.2.0"));
    six.share_a_database(&SIX);
    six.wait_split(&SIX, 3, 5);
    assert_eq!(six.owned.wait_healthy(SIX.len()).alarms.len(), 0);

    // Each node serves the others' shares before its own volume is open.
    six.owned.fleet.power_cut().or_fail();
    // One node returns with a wrong clock. Only a VM can have one, since process nodes use the host's.
    if Backend::current() == Backend::Qemu {
        six.owned.fleet.machine(4).set_clock_ahead(Duration::from_secs(3600));
    }
    six.come_back(&SIX);
    six.share_a_database(&SIX);
}

/// Resumes the paused nodes, which makes them all fetch the release at once. The registry keeps its leader and takes
/// writes meanwhile.
fn fetch_together(six: &mut Six) {
    let before = registry_leader_and_term(six);
    for id in &six.ids {
        six.owned.orama::<Value>(&["node", "update", id, "--resume"]).or_fail();
    }
    let limit = six.owned.fleet.host_time(NODE_LIMIT);
    for machine in SIX {
        six.share_a_database(&[machine]);
        six.owned.fleet.machine(machine).wait_for(HAS_FETCHED, limit).or_fail();
    }
    assert_eq!(registry_leader_and_term(six), before, "the registry has had an election");
    six.owned.told("all nodes have fetched the release");
}

fn registry_leader_and_term(six: &Six) -> (String, u64) {
    let path = format!("{NODE_REPLICAS_PATH}?node_id={}", six.ids[0]);
    six.owned.wait("the registry's leader", || {
        let survey: ReplicaSurvey = serde_json::from_str(&six.owned.get(0, &path)?).or_fail();
        let group = survey.groups.iter().find(|group| group.service == "registry").expect("the registry");
        let leader = group.leader().and_then(|id| Some((id.clone(), group.state(id)?.position.term)));
        leader.ok_or_else(|| format!("{group:?}"))
    })
}

fn wait_release(six: &Six, machine: usize, version: &str) {
    six.owned.wait(&format!("release {version} past its trial"), || {
        let status = six.status(machine);
        let update = status.os_update.as_ref().expect("the state of updates");
        assert!(update.rolled_back.is_none(), "{status:?}");
        if status.version == version && update.state != UpdateState::Trial {
            Ok(())
        } else {
            Err(status.update)
        }
    });
}

/// The machines that are back from their reboot, once there are so many. By their consoles, not by what a gateway believes.
fn wait_updated(six: &mut Six, count: usize) -> Vec<usize> {
    let (began, limit) = (Instant::now(), six.owned.fleet.host_time(NODE_LIMIT));
    loop {
        let (mut down, mut back) = (Vec::new(), Vec::new());
        for machine in SIX {
            let lines = six.owned.fleet.machine(machine).console().lines_from(0).or_fail();
            match lines.iter().position(|line| line.contains(GOES_DOWN)) {
                Some(at) if lines[at..].iter().any(|line| line.contains(IS_BACK)) => back.push(machine),
                Some(_) => down.push(machine),
                None => {}
            }
        }
        assert!(down.len() <= 1, "the machines {down:?} are down at once");
        if back.len() >= count {
            return back;
        }
        assert!(began.elapsed() < limit, "only {back:?} were updated: {:?}", six.owned.report());
        std::thread::sleep(Backend::current().poll_every());
    }
}
