use std::sync::Arc;

use orama_config::network::UplinkConfig;
use orama_policy::{Policy, Sets};
use orama_protocol::agent::ServiceStatus;
use orama_protocol::node_id;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use orama_protocol::statement::NetworkChange::{Done, Pending, Reverted, Stopped};
use orama_protocol::statement::{NetworkChange, Progress};
use orama_protocol::trials::PeerState;
use proptest::prelude::*;
use serde_json::json;

use super::turn::{Decision, Peer, Stage, TurnMachine, needed_by_quorum};
use super::*;
use crate::shared::facts::Failing;

const LIMIT: Duration = Duration::from_secs(60);

fn node(last: u8) -> Ipv4Addr {
    [10, 0, 0, last].into()
}

fn app() -> Trial {
    Trial::Profile("app".into())
}

fn status(healthy: bool, pid: u32, voters: Vec<String>) -> ServiceStatus {
    let status = json!({
        "state": "running", "healthy": healthy, "pid": pid, "restarts": 0, "reason": "", "seccomp": "", "voters": voters,
    });
    serde_json::from_value(status).unwrap()
}

/// Returns the reply of a peer whose settings have sequence number 7, which enforces `app`.
fn peer(network: NetworkChange, change: ProfileChange, healthy: bool) -> Option<Peer> {
    let profile = ProfileInUse { sequence: 7, change, mode: "enforce".into(), ..ProfileInUse::default() };
    let services = [("app".into(), PeerState { profile, healthy })].into();
    Some(Peer { network: Some(Progress { sequence: 7, network }), services })
}

fn active() -> Active {
    let text = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 2001\nseccomp.mode = 'enforce'\nseccomp.sets = ['base']";
    Active::unrevised(Arc::new(Policy::parse("app.toml", text, &Sets::builtin()).unwrap()))
}

/// Returns the reply of an idle peer, with this done to what it says of `app`.
fn idle_but(edit: impl FnOnce(&mut ProfileInUse)) -> Option<Peer> {
    let mut peer = idle()?;
    edit(&mut peer.services.get_mut("app")?.profile);
    Some(peer)
}

fn idle() -> Option<Peer> {
    peer(Done, ProfileChange::Done, true)
}

/// Returns node `own`'s survey, in which `others` are nodes 1, 2 and so on, skipping `own`. All are voters of
/// `app`.
fn survey(own: u8, others: &[Option<Peer>]) -> Survey {
    let peers: BTreeMap<_, _> = (1..).filter(|it| *it != own).map(node).zip(others.iter().cloned()).collect();
    let voters = peers.keys().copied().chain([node(own)]).map(node_id).collect();
    Survey {
        own: node(own),
        groups: [("app".into(), peers.keys().copied().collect())].into(),
        sites: [].into(),
        is_standby: false,
        placed: peers.keys().copied().collect(),
        peers: Some(peers),
        phase: Phase::Running,
        trials: vec![],
        services: [("app".into(), status(true, 1, voters))].into(),
    }
}

/// Returns how many whole trial limits the node waits, and the node that stopped the trial, if one did.
/// Returns `None` if it is still waiting after two hours.
fn turn(trial: Trial, mut survey: impl FnMut(Duration) -> Survey) -> Option<(u64, Option<Ipv4Addr>)> {
    let (mut machine, start, mut waited) =
        (TurnMachine::new(trial, 7, LIMIT), orama_runtime::now(), Duration::ZERO);
    while waited < Duration::from_secs(2 * 3600) {
        match machine.step(&survey(waited), start + waited) {
            Decision::Wait(_, pause) => waited += pause.max(LIMIT / 3),
            Decision::Advance(_) => {}
            Decision::Begin | Decision::Adopt => return Some((waited.as_secs() / LIMIT.as_secs(), None)),
            Decision::Stop(node) => return Some((waited.as_secs() / LIMIT.as_secs(), Some(node))),
        }
    }
    None
}

#[test]
fn how_long_the_second_of_three_nodes_waits() {
    use ProfileChange as P;
    let network = |change| peer(change, P::Done, true);
    let profile = |change| peer(Done, change, true);
    let at = |network| Some(Peer { network, ..Peer::default() });
    let unhealthy = peer(Done, P::Done, false);
    let after = |limits| Some((limits, None));
    let stopped = |last| Some((0, Some(node(last))));
    for (row, (trial, others, expected)) in [
        (Trial::Network, [idle(), network(Pending)], after(0)),
        (Trial::Network, [network(Pending), idle()], after(30)),
        (Trial::Network, [at(None), idle()], after(30)),
        (Trial::Network, [at(Some(Progress { sequence: 6, network: Reverted })), idle()], after(30)),
        (Trial::Network, [network(Stopped), network(Reverted)], stopped(3)),
        (Trial::Network, [network(Stopped), idle()], stopped(1)),
        (Trial::Network, [idle(), profile(P::Reverted)], after(0)),
        // Network and profile trials wait for each other.
        (Trial::Network, [idle(), profile(P::Trying)], after(30)),
        (app(), [idle(), network(Pending)], after(30)),
        // A network change may be what repairs the quorum, so its wait is bounded. A profile waits for ever,
        // since it can be applied to the unhealthy voter alone.
        (Trial::Network, [idle(), unhealthy.clone()], after(10)),
        (Trial::Network, [idle(), None], after(10)),
        (Trial::Network, [None, idle()], after(13)),
        (app(), [idle(), unhealthy], None),
        (app(), [profile(P::Refused), profile(P::Waiting)], after(0)),
        (app(), [profile(P::Waiting), idle()], after(30)),
        (app(), [profile(P::Trying), idle()], after(60)),
        (app(), [idle(), profile(P::Reverted)], stopped(3)),
        (app(), [network(Reverted), idle()], after(0)),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(turn(trial, |_| survey(2, &others)), expected, "row {row}");
    }
}

#[test]
fn a_node_that_its_trial_cuts_off_is_waited_for() {
    let replies =
        [peer(Pending, ProfileChange::Trying, true), None, peer(Reverted, ProfileChange::Done, true)];
    let others =
        |waited: Duration| [idle(), idle(), idle(), replies[(waited.as_secs() / 60) as usize].clone()];
    assert_eq!(turn(app(), |waited| survey(2, &others(waited))), Some((2, None)));
    assert_eq!(turn(Trial::Network, |waited| survey(2, &others(waited))), Some((2, Some(node(5)))));
}

#[test]
fn a_deployment_skips_a_dead_node_soon_unless_that_was_on_trial() {
    let waits = |is_deployed, first_reply: Option<Peer>| {
        let survey = |first| Survey { groups: [].into(), ..survey(2, &[first, idle()]) };
        let (mut turn, start) =
            (TurnMachine::new(app(), 7, LIMIT).deployed(is_deployed), orama_runtime::now());
        turn.step(&survey(first_reply), start);
        turn.step(&survey(None), start);
        matches!(turn.step(&survey(None), start + LIMIT / 6), Decision::Wait(..))
    };
    let trying = peer(Done, ProfileChange::Trying, true);
    let changing = peer(Pending, ProfileChange::Done, true);
    assert!(!waits(true, None));
    assert!(waits(true, trying) && waits(true, changing) && waits(false, None));
}

#[test]
fn a_standby_adopts_only_what_has_passed_on_every_instance_and_delays_none() {
    let with = |change, run: bool| {
        let mut peer = peer(Done, change, run)?;
        let profile = &mut peer.services.get_mut("app")?.profile;
        (profile.run, profile.is_standby) = (run, !run);
        Some(peer)
    };
    let (instance, standby) = (|change| with(change, true), |change| with(change, false));
    let decide = |is_standby, others: &[Option<Peer>]| {
        let survey = Survey { is_standby, groups: [].into(), ..survey(3, others) };
        TurnMachine::new(app(), 7, LIMIT).deployed(true).step(&survey, orama_runtime::now())
    };
    let (passed, waiting) = (ProfileChange::Done, ProfileChange::Waiting);
    assert_eq!(decide(true, &[instance(passed), standby(waiting)]), Decision::Adopt);
    assert_eq!(decide(true, &[instance(passed), None]), Decision::Adopt);
    assert_eq!(decide(true, &[instance(passed), instance(ProfileChange::Reverted)]), Decision::Stop(node(2)));
    for others in [[instance(passed), instance(ProfileChange::Trying)], [standby(passed), None]] {
        assert!(matches!(decide(true, &others), Decision::Wait(..)), "{others:?}");
    }
    assert_eq!(decide(false, &[standby(waiting), standby(waiting)]), Decision::Advance(Stage::Next));
}

#[test]
fn a_standby_waits_only_for_placed_instances_and_not_for_ever() {
    let instance = |change| idle_but(|it| (it.run, it.change) = (true, change));
    let passed = instance(ProfileChange::Done);
    let stuck = instance(ProfileChange::Waiting);
    for (others, placed, limits) in [
        ([idle(), None], vec![1, 2], 3),
        ([passed.clone(), stuck.clone()], vec![1, 2], 30),
        ([passed.clone(), stuck.clone()], vec![1], 0),
        ([passed, stuck], vec![2], 33),
    ] {
        let placed = || placed.iter().copied().map(node).collect();
        let waited = turn(app(), |_| Survey { is_standby: true, placed: placed(), ..survey(3, &others) });
        assert_eq!(waited, Some((limits, None)), "{others:?}");
    }
}

#[test]
fn an_instance_that_is_done_without_the_change_is_no_witness_for_a_standby() {
    let adopts = |revision: Option<&str>| {
        // The modes differ too, but that is not what changes.
        let instance =
            idle_but(|it| (it.run, it.mode, it.revision) = (true, "audit".into(), revision.map(Into::into)));
        let new = Active { revision: Some("new".into()), ..active() };
        let mut turn = TurnMachine::new(app(), 7, LIMIT).between(&active(), &new);
        turn.step(&Survey { is_standby: true, ..survey(2, &[instance]) }, orama_runtime::now())
            == Decision::Adopt
    };
    assert!(adopts(Some("new")) && !adopts(None));
}

#[test]
fn the_two_kinds_exclude_each_other_on_one_node() {
    for (trial, other, waits) in [
        (app(), Trial::Network, true),
        (Trial::Network, app(), true),
        (app(), Trial::Profile("other".into()), false),
    ] {
        assert_eq!(
            turn(trial, |_| Survey { trials: vec![other.clone()], ..survey(1, &[]) }).is_none(),
            waits
        );
    }
}

#[test]
fn a_voter_is_disrupted_only_if_a_majority_stays() {
    for (voters, healthy, others, needed) in [
        ("abc", true, "BC", None),
        ("abc", true, "Bc", Some("c")),
        ("abc", false, "Bc", Some("c")),
        ("abc", true, "B", Some("c")),
        ("abc", true, "BcDE", Some("c")),
        ("abc", false, "bc", None),
        ("ab", true, "b", None),
        ("bcd", true, "Bcd", None),
        ("abcd", true, "BCd", Some("d")),
        ("abcde", true, "BCDe", None),
        ("abcde", true, "BCde", Some("d")),
        ("", true, "BCDEFg", None),
        ("", true, "BCDEfg", Some("f")),
    ] {
        let status = status(healthy, 1, voters.chars().map(String::from).collect());
        // An upper-case letter is a healthy node.
        let answers = others.chars().map(|it| (it.to_lowercase().to_string(), it.is_uppercase())).collect();
        assert_eq!(needed_by_quorum("a", &status, &answers).as_deref(), needed, "{voters:?} {others}");
    }
}

proptest! {
    #[test]
    fn one_lying_peer_delays_a_trial_for_at_most_an_hour(
        is_network: bool,
        liar in 0..4usize,
        lies in prop::collection::vec((0..3usize, 0..3usize, any::<bool>()), 1..9),
    ) {
        let mut lies = lies.iter().cycle().map(|&(network, change, healthy)| {
            let change = [ProfileChange::Done, ProfileChange::Waiting, ProfileChange::Trying][change];
            [Done, Pending].get(network).and_then(|network| peer(*network, change, healthy))
        });
        let ended = turn(if is_network { Trial::Network } else { app() }, |_| {
            let mut others = vec![idle(); 4];
            others[liar] = lies.next().unwrap();
            survey(3, &others)
        });
        prop_assert!(matches!(ended, Some((..=60, None))), "{ended:?}");
    }

    /// Each node wants one kind of trial. A poll's replies may be stale by the time its node acts on them.
    #[test]
    fn no_two_nodes_are_on_trial_at_once_and_all_get_their_turn(
        wants_network in prop::collection::vec(any::<bool>(), 2..6),
        schedule in prop::collection::vec(0..6usize, 0..200),
    ) {
        enum Is { Waiting(Box<TurnMachine>, Option<Survey>), Trying, Done }
        let (count, now) = (wants_network.len(), orama_runtime::now());
        let trial = |index: usize| if wants_network[index] { Trial::Network } else { app() };
        let mut nodes: Vec<_> = (0..count).map(|it| Is::Waiting(TurnMachine::new(trial(it), 7, LIMIT).into(), None)).collect();
        for index in schedule.into_iter().chain(0..20 * count * count).map(|it| it % count) {
            let reply = |other: usize| match (&nodes[other], wants_network[other]) {
                (Is::Done, _) => idle(),
                (Is::Waiting(turn, _), true) if turn.stage != Stage::Announced => peer(Pending, ProfileChange::Done, true),
                (Is::Waiting(turn, _), false) if turn.stage != Stage::Announced => peer(Done, ProfileChange::Waiting, true),
                (_, is_network) => peer(if is_network { Pending } else { Done }, ProfileChange::Trying, true),
            };
            let others: Vec<_> = (0..count).filter(|other| *other != index).map(reply).collect();
            match &mut nodes[index] {
                Is::Waiting(turn, polled) => match polled.take() {
                    None => *polled = Some(survey(index as u8 + 1, &others)),
                    Some(polled) if turn.step(&polled, now) == Decision::Begin => nodes[index] = Is::Trying,
                    Some(_) => {}
                },
                Is::Trying | Is::Done => nodes[index] = Is::Done,
            }
            prop_assert!(nodes.iter().filter(|it| matches!(it, Is::Trying)).count() <= 1);
        }
        prop_assert!(nodes.iter().all(|it| matches!(it, Is::Done)));
    }
}

/// Runs a trial on node 3 in virtual time. `observe` is given whether the change is applied, and the elapsed
/// seconds. Returns the outcome, the number of switches and the seconds taken.
fn run(kind: Kind, others: &[Option<Peer>], observe: impl Fn(bool, u64) -> Event) -> (Outcome, u8, u64) {
    let (mut machine, mut actions) = Machine::start(Change { sequence: 7, kind, is_rollback: false }, LIMIT);
    let (start, mut elapsed, mut switches) = (orama_runtime::now(), Duration::ZERO, 0);
    loop {
        switches += actions.iter().filter(|it| matches!(it, Action::Apply | Action::Revert(_))).count() as u8;
        let event = match actions.pop().unwrap() {
            Action::Poll(..) => Event::Polled(survey(3, others)),
            Action::Ping(pause) | Action::Check(pause) => {
                elapsed += pause;
                observe(switches == 1, elapsed.as_secs())
            }
            Action::End(outcome) => return (outcome, switches, elapsed.as_secs()),
            other => panic!("the trial hangs after {other:?}"),
        };
        actions = machine.step(event, start + elapsed);
    }
}

#[test]
fn a_voter_sees_a_reboot_that_the_gateway_granted_just_before_the_announcement() {
    let kind = Kind::Network { old: UplinkConfig::default(), new: UplinkConfig::default(), is_retry: false };
    // Returns the second at which the trial begins, if it does so within a minute.
    let begins = |survey_at: &dyn Fn(u64) -> Survey| {
        let (mut machine, mut actions) =
            Machine::start(Change { sequence: 7, kind: kind.clone(), is_rollback: false }, LIMIT);
        let (start, mut elapsed) = (orama_runtime::now(), Duration::ZERO);
        while let Some(Action::Poll(pause, _)) = actions.pop().filter(|_| elapsed < LIMIT) {
            elapsed += pause;
            actions = machine.step(Event::Polled(survey_at(elapsed.as_secs())), start + elapsed);
        }
        actions.contains(&Action::Begin).then_some(elapsed.as_secs())
    };
    for reboot in [1, 18] {
        assert_eq!(begins(&|second| survey(1, &[idle(), idle().filter(|_| second < reboot)])), None);
    }
    assert_eq!(begins(&|_| survey(1, &[idle(), idle()])), Some(20));
    assert_eq!(begins(&|_| Survey { groups: [].into(), ..survey(1, &[idle(), idle()]) }), Some(0));
}

#[test]
fn the_last_instance_of_a_site_waits_for_another_but_not_for_ever() {
    let site = |healthy| {
        let other = peer(Done, ProfileChange::Done, healthy);
        Survey { groups: [].into(), sites: ["app".into()].into(), ..survey(1, &[other]) }
    };
    let waits = |healthy, after: Duration| {
        let (mut turn, start) = (TurnMachine::new(app(), 7, LIMIT), orama_runtime::now());
        turn.step(&site(healthy), start);
        matches!(turn.step(&site(healthy), start + after), Decision::Wait(..))
    };
    assert_eq!([waits(true, LIMIT), waits(false, LIMIT), waits(false, 3 * LIMIT)], [false, true, false]);
    assert_eq!(TurnMachine::new(app(), 7, LIMIT).notice(&site(true)), LIMIT / 3);
}

#[test]
fn a_network_stays_only_if_the_same_peers_answer_as_well_as_before() {
    let reverted = |why: &str| (Outcome::Reverted(why.into()), 2, 61);
    let usual = [1420, 1420, 0];
    for (before, after, mtu, expected) in [
        (usual, Some(usual), None, (Outcome::Confirmed, 1, 1)),
        (usual, Some([1280, 1280, 0]), Some(1340), (Outcome::Confirmed, 1, 1)),
        (usual, Some([1280, 1280, 0]), None, reverted("packets above 1280 bytes did not reach 10.0.0.1")),
        (usual, Some([0, 0, 0]), Some(1340), reverted("10.0.0.1 did not answer")),
        (usual, Some([1420, 0, 1420]), None, reverted("10.0.0.2 did not answer")),
        (usual, None, None, reverted("the interface got no address")),
        ([0, 0, 0], Some(usual), None, (Outcome::Alone, 0, 1)),
    ] {
        let new = UplinkConfig { mtu, ..UplinkConfig::default() };
        let ping = |is_new, _| {
            let sizes = if is_new { after } else { Some(before) };
            Event::Pinged(sizes.map(|sizes| [1, 2, 4].map(node).into_iter().zip(sizes).collect()))
        };
        assert_eq!(
            run(Kind::Network { old: UplinkConfig::default(), new, is_retry: false }, &[], ping),
            expected
        );
    }
}

#[test]
fn only_this_node_confirms_a_profile_and_one_peer_cannot_shorten_its_trial() {
    let active = active();
    let kind = Kind::Profile { old: active.clone(), new: active, stored: Default::default() };
    let one = [idle(), peer(Done, ProfileChange::Refused, true)];
    let blocked_at_30 = |_, second| {
        let (status, blocked) = (Some(status(true, 2, vec![])), (second >= 30).then(|| "bind".into()));
        Event::Checked(Box::new(Checked { status, blocked, failing: Failing::default() }))
    };
    assert_eq!(
        run(kind.clone(), &one, blocked_at_30),
        (Outcome::Reverted("refused system call bind".into()), 2, 30)
    );

    let two = [idle(), idle()];
    let checked = |healthy: fn(u64) -> bool, pid| {
        move |_, second| {
            let status = Some(status(healthy(second), pid, vec![]));
            Event::Checked(Box::new(Checked { status, ..Checked::default() }))
        }
    };
    assert_eq!(run(kind.clone(), &one, checked(|_| true, 2)), (Outcome::Confirmed, 1, 61));
    assert_eq!(run(kind.clone(), &two, checked(|second| second != 5, 2)), (Outcome::Confirmed, 1, 16));
    let with_record = [(); 2].map(|()| idle_but(|it| (it.sequence, it.record) = (4, 3)));
    assert_eq!(run(kind.clone(), &with_record, checked(|_| true, 2)), (Outcome::Confirmed, 1, 11));
    for never in [checked(|_| false, 2), checked(|_| true, 1)] {
        assert!(matches!(run(kind.clone(), &two, never), (Outcome::Reverted(_), 2, 70..)));
    }
    assert_eq!(run(kind, &two, |_, _| Event::Checked(Box::default())), (Outcome::Interrupted, 2, 1));
}

#[test]
fn requests_count_against_a_change_only_if_they_began_to_fail_once_it_was_ready() {
    let kind = Kind::Profile { old: active(), new: active(), stored: Default::default() };
    // The new process is first seen to be ready at second 10. A migration may break the old one before that.
    for (began, reported, expected) in [
        (5_500, 8, (Outcome::Confirmed, 1, 20)),
        (8_500, 11, (Outcome::Confirmed, 1, 20)),
        (9_500, 12, (Outcome::Reverted("500".into()), 2, 12)),
        (19_500, 29, (Outcome::Reverted("500".into()), 2, 29)),
        (19_500, 31, (Outcome::Confirmed, 1, 30)),
    ] {
        let since = orama_runtime::now() + Duration::from_millis(began);
        let check = |_, second| {
            let latest = (1000 * second >= began).then_some(since);
            let failing = Failing { latest, lasting: (second >= reported).then(|| (since, "500".into())) };
            Event::Checked(Box::new(Checked {
                status: Some(status(second >= 10, 2, vec![])),
                blocked: None,
                failing,
            }))
        };
        assert_eq!(run(kind.clone(), &[idle(), idle()], check), expected, "{began}");
    }
}
