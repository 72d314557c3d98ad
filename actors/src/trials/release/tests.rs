use std::sync::Mutex;

use Serving::{Down, Ready, Unready};
use orama_protocol::agent::WireguardPeerStatus;

use super::machine::{Health, Network};
use super::*;
use crate::shared::facts::Facts;
use crate::shared::supervise::lock;
use crate::trials::MeshPeers;
use crate::trials::tests::{Running, until};
use crate::update::Excused;

const LIMIT: Duration = Duration::from_secs(300);

/// Returns the verdicts for a sequence of check results, each repeated the given number of times.
fn verdicts(looks: &[(Health, u32)]) -> Vec<Verdict> {
    let mut judge = Judge::new(LIMIT);
    let each = looks.iter().flat_map(|(health, times)| (0..*times).map(|_| *health));
    each.filter_map(|health| judge.step(health)).collect()
}

#[test]
fn a_minute_of_health_without_a_break_is_good() {
    assert_eq!(verdicts(&[(Health::Unhealthy, 5), (Health::Healthy, 11)]), []);
    assert_eq!(
        verdicts(&[(Health::Healthy, 11), (Health::Unhealthy, 1), (Health::Healthy, 12)]),
        [Verdict::Good]
    );
    assert_eq!(verdicts(&[(Health::Unhealthy, 60)]), [Verdict::Failed]);
    // Without a release to roll back to, the trial continues after `Failed` and can still pass.
    assert_eq!(verdicts(&[(Health::Unhealthy, 60), (Health::Healthy, 12)]), [Verdict::Failed, Verdict::Good]);
}

/// If the brief wait for the key refunded the try, a release that never becomes healthy would boot for ever.
#[test]
fn only_a_long_wait_gives_the_try_back_and_only_while_it_lasts() {
    let short = [(Health::WaitsForNodes, 5), (Health::Unhealthy, 60)];
    assert_eq!(verdicts(&short), [Verdict::Failed]);
    let long = [(Health::WaitsForNodes, 100), (Health::Unhealthy, 61)];
    assert_eq!(verdicts(&long)[..3], [Verdict::Waiting, Verdict::Resumed, Verdict::Failed]);
}

/// With a broken packet filter, a node would otherwise wait for the others for ever, unreachable.
#[test]
fn nobody_waits_in_vain_for_longer_than_an_hour_but_for_the_owner() {
    assert_eq!(verdicts(&[(Health::WaitsForNodes, 719)]), [Verdict::Waiting]);
    assert_eq!(verdicts(&[(Health::WaitsForNodes, 720)]), [Verdict::Waiting, Verdict::Failed]);
    assert_eq!(verdicts(&[(Health::WaitsForOwner, 100_000)]), [Verdict::Waiting]);
}

fn evidence(phase: Phase, network: Network) -> Evidence {
    let (services, elsewhere) = (BTreeMap::new(), BTreeMap::new());
    Evidence { phase, reason: String::new(), network, services, excused: Excused::default(), elsewhere }
}

#[test]
fn only_a_working_network_lets_a_node_wait_for_its_owner() {
    let standing = |phase, network| evidence(phase, network).judge().0;
    assert_eq!(standing(Phase::WaitingForOwner, Network::Working), Health::WaitsForOwner);
    assert_eq!(standing(Phase::WaitingForOwner, Network::Unanswered), Health::WaitsForNodes);
    assert_eq!(standing(Phase::WaitingForPeers, Network::Working), Health::WaitsForNodes);
    for phase in [Phase::Joining, Phase::WaitingForOwner, Phase::WaitingForPeers] {
        assert_eq!(standing(phase, Network::Down), Health::Unhealthy);
    }
}

#[test]
fn a_network_works_when_something_has_answered() {
    let peer = |endpoint: Option<&str>, last_handshake_seconds| WireguardPeerStatus {
        public_key: String::new(),
        endpoint: endpoint.map(str::to_owned),
        allowed_ips: vec![],
        last_handshake_seconds,
        rx_bytes: 0,
        tx_bytes: 0,
    };
    let (operator, node) = (peer(None, None), Some("203.0.113.7:51820"));
    let alone = std::slice::from_ref(&operator);
    assert_eq!(network(false, alone, || true), Network::Down);
    assert_eq!(network(true, alone, || true), Network::Working);
    assert_eq!(network(true, alone, || false), Network::Unanswered);
    assert_eq!(network(true, &[operator.clone(), peer(node, None)], || true), Network::Unanswered);
    assert_eq!(network(true, &[peer(node, None), peer(node, Some(9))], || false), Network::Working);
}

/// Judges a node by the state of its rqlite: `before` under the previous release, `now`, and on other nodes.
fn rqlite(before: Serving, now: Serving, elsewhere: &[Serving]) -> Health {
    let mut evidence = evidence(Phase::Running, Network::Working);
    let named = |is: bool| if is { vec!["rqlite".to_owned()] } else { vec![] };
    evidence.excused = Excused { sick: named(before != Ready), unready: named(before == Unready) };
    evidence.services = [("olric".into(), Ready), ("rqlite".into(), now)].into();
    evidence.elsewhere = [("rqlite".into(), elsewhere.to_vec())].into();
    evidence.judge().0
}

#[test]
fn quorum_loss_neither_fails_a_release_nor_passes_it() {
    assert_eq!(rqlite(Ready, Unready, &[Down, Down]), Health::WaitsForNodes);
    assert_eq!(rqlite(Ready, Ready, &[]), Health::Healthy);
    for elsewhere in [&[][..], &[Ready, Down], &[Unready]] {
        assert_eq!(rqlite(Ready, Unready, elsewhere), Health::Unhealthy, "{elsewhere:?}");
    }
    assert_eq!(rqlite(Ready, Down, &[Down, Down]), Health::Unhealthy, "no other node makes it crash");
}

#[test]
fn a_service_may_be_as_unhealthy_as_before_but_no_worse() {
    assert_eq!(rqlite(Down, Down, &[Ready]), Health::Healthy);
    assert_eq!(rqlite(Down, Unready, &[Down, Down]), Health::Healthy, "the first node of a fix");
    assert_eq!(rqlite(Unready, Unready, &[Ready]), Health::Healthy);
    assert_eq!(rqlite(Unready, Down, &[Down, Down]), Health::Unhealthy);
}

/// A boot entry that records its calls, and makes the actor panic at the first reboot.
#[derive(Default)]
struct Entry(Mutex<Vec<String>>);

impl BootEntry for Entry {
    fn name(&self) -> &str {
        "next"
    }
    fn boots(&self) -> u32 {
        1
    }
    fn count(&self, count: Count) -> Result<(), String> {
        lock(&self.0).push(format!("{count:?}"));
        Ok(())
    }
    fn has_other(&self) -> Result<bool, String> {
        Ok(true)
    }
    fn has_link(&self) -> bool {
        true
    }
    fn reboot(&self, why: String) -> Result<(), String> {
        assert!(lock(&self.0).len() > 1, "the first reboot fails");
        lock(&self.0).push(why);
        Ok(())
    }
}

#[actix::test]
async fn a_verdict_that_a_panic_interrupts_is_repeated() {
    let (entry, facts) = (Arc::new(Entry::default()), Facts::default());
    let trial = ReleaseTrial::new(entry.clone(), Link::default(), Link::default(), LIMIT, Duration::ZERO);
    let settings = Running::attach(&facts, &Link::default(), None, &[], "/nonexistent".as_ref());
    let node = Running::start(&facts, settings, MeshPeers::from(&facts), LIMIT, Some(trial));
    until("the trial ends", || node.setup.release.as_ref().unwrap().judge.get().is_none()).await;
    assert_eq!(*lock(&entry.0), ["AsTry", "AsTry", "image next is on trial and unhealthy: phase starting: "]);
    assert_eq!(node.panics.read()["trials"].count, 1);
}

#[test]
fn a_service_that_an_operator_stops_during_the_trial_is_not_judged() {
    let facts = Facts::default();
    for state in ["stopped", "failed"] {
        let status = serde_json::json!({ "state": state, "healthy": false, "restarts": 0, "reason": "", "seccomp": "" });
        facts.set_service(state, serde_json::from_value(status).unwrap());
    }
    assert_eq!(
        Vec::from_iter(super::judged_services(&facts.profiles, &facts.images, &facts.states).into_keys()),
        ["failed"]
    );
}

#[test]
fn a_declared_service_counts_as_down_if_it_ran_before_this_release_refused_it() {
    use crate::shared::facts::origin::{Origin, Standing};
    use crate::shared::facts::publisher::Publisher;
    use crate::shared::facts::{Active, Listed};

    let listed = |(name, origin): (&str, _)| {
        let text =
            format!("version = 1\nname = '{name}'\nbinary = '/a'\nuser.uid = 9\nseccomp.mode = 'audit'");
        let policy = Arc::new(orama_policy::Policy::parse(name, &text, &orama_policy::Sets::none()).unwrap());
        let release = orama_protocol::profiles::ReleaseProfile { service: name.into(), ..Default::default() };
        let active = Active::unrevised(policy);
        Listed { release: Arc::new(release), active, origin }
    };
    let (facts, list) = (
        Facts::default(),
        [("ran", Origin::Settings(Standing::Displaced)), ("unsigned", Origin::Settings(Standing::Refused))],
    );
    facts.profiles.publish_list(Publisher::for_test(), list.map(listed).into());
    assert_eq!(
        Vec::from_iter(super::judged_services(&facts.profiles, &facts.images, &facts.states)),
        [("ran".to_owned(), super::Serving::Down)]
    );
}

#[test]
fn a_trial_waits_while_all_services_of_a_running_node_are_stopped() {
    let facts = Facts::default();
    let set = |name: &str, state: &str| {
        let status = serde_json::json!({ "state": state, "healthy": false, "restarts": 0, "reason": "", "seccomp": "" });
        facts.set_service(name, serde_json::from_value(status).unwrap());
    };
    let is_stopped = || is_all_stopped(&facts.node, &facts.profiles, &facts.images, &facts.states);
    facts.set_phase(Phase::Running, "");
    assert!(!is_stopped(), "an image may have no services");
    set("one", "stopped");
    assert!(is_stopped());
    facts.set_phase(Phase::Rebooting, "");
    assert!(!is_stopped());
    facts.set_phase(Phase::Running, "");
    set("other", "running");
    assert!(!is_stopped());
}

#[actix::test]
async fn a_node_with_a_forked_replica_is_not_rolled_back() {
    let facts = Facts::default();
    facts.set_alarm("fork-rqlite", "it has forked");
    let entry = Arc::new(Entry::default());
    let trial = ReleaseTrial::new(entry.clone(), Link::default(), Link::default(), LIMIT, Duration::ZERO);
    let settings = Running::attach(&facts, &Link::default(), None, &[], "/nonexistent".as_ref());
    let _node = Running::start(&facts, settings, MeshPeers::from(&facts), LIMIT, Some(trial));
    until("a verdict", || !lock(&entry.0).is_empty()).await;
    assert_eq!(*lock(&entry.0), ["NotAsTry"]);
}
