//! Tests of the update state machine in simulated time: each step of an update, and a reboot at any point.

use std::time::Duration;

use orama_protocol::update::{FailedBoot, Release, UpdateOrder, UpdateState};
use proptest::prelude::*;

use super::machine::{Action, Candidate, CheckRequest, Denied, Event, Found, Machine, Running};
use super::memory::UpdateRecord;

const HOUR: Duration = Duration::from_secs(3600);

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn candidate(sequence: u64) -> Candidate {
    let release =
        Release { version: format!("1.{sequence}.0"), sequence, sha256: format!("manifest {sequence}") };
    Candidate { release, root_hash: format!("root {sequence}"), published: 1000 + sequence }
}

fn running(sequence: u64, boot: u64, on_trial: bool) -> Running {
    Running {
        version: format!("1.{sequence}.0"),
        root_hash: format!("root {sequence}"),
        boot_id: format!("boot {boot}"),
        on_trial,
        standby_boots: vec![],
    }
}

fn found(sequence: u64) -> Event {
    Event::Checked(Ok(Found { newest: Some(candidate(sequence)), ..Found::default() }))
}

fn opened(memory: UpdateRecord, running: Running) -> (Machine, Vec<Action>) {
    Machine::open(memory, running, HOUR, at(0))
}

/// Drives the machine until release `sequence` is ready in the standby slot.
fn ready(machine: &mut Machine, sequence: u64) {
    machine.order(UpdateOrder::Check, None).unwrap();
    let actions = machine.step(found(sequence), at(10));
    assert!(
        matches!(actions.as_slice(), [Action::Remember, Action::Tell(_), Action::Install(_)]),
        "{actions:?}"
    );
    assert_eq!(machine.step(Event::Written, at(20)), []);
    assert!(matches!(machine.step(Event::Sealed(Ok(())), at(30))[..], [Action::Tell(_)]));
    assert_eq!((machine.state(), &machine.memory.installed), (UpdateState::Ready, &None));
}

/// Drives the machine until release `sequence` has its boot entry and the node is about to reboot.
fn applied(machine: &mut Machine, sequence: u64) {
    ready(machine, sequence);
    assert_eq!(machine.order(UpdateOrder::Apply, None), Ok(vec![Action::Remember, Action::Arm]));
    machine.step(Event::Armed(Ok(())), at(40));
}

const BY_ITSELF: CheckRequest = CheckRequest { version: None, ordered: false };

#[test]
fn a_release_is_found_installed_tried_and_good() {
    let (mut machine, actions) = opened(UpdateRecord::default(), running(1, 1, false));
    assert_eq!(actions, []);
    assert_eq!(machine.step(Event::Tick, at(59)), []);
    assert_eq!(machine.step(Event::Tick, at(60)), [Action::Check(BY_ITSELF)]);
    assert_eq!(machine.step(Event::Tick, at(61)), [], "one look at a time");
    assert_eq!(machine.step(found(2), at(62)).len(), 3);
    assert_eq!(machine.order(UpdateOrder::Check, None), Ok(vec![]), "two orders are one update");
    assert_eq!(machine.order(UpdateOrder::Apply, None), Err(Denied::NotReady("it is being downloaded")));
    machine.step(Event::Written, at(70));
    machine.step(Event::Sealed(Ok(())), at(71));
    assert_eq!(machine.state(), UpdateState::Ready);
    // The release is recorded before its boot entry is written.
    assert_eq!(machine.order(UpdateOrder::Apply, None), Ok(vec![Action::Remember, Action::Arm]));
    assert_eq!(machine.order(UpdateOrder::Apply, None), Ok(vec![]));
    let armed = machine.step(Event::Armed(Ok(())), at(72));
    assert_eq!(armed, [Action::Reboot("into release 1.2.0".into())]);

    let (mut machine, _) = opened(machine.memory, running(2, 2, true));
    assert_eq!(machine.state(), UpdateState::Trial);
    assert_eq!(machine.order(UpdateOrder::Check, None), Err(Denied::OnTrial));
    assert_eq!(machine.step(Event::Good, at(100)).len(), 2);
    assert_eq!((machine.memory.floor, &machine.memory.installed), (2, &None));
    assert_eq!(machine.state(), UpdateState::Idle);
}

#[test]
fn what_is_ready_runs_by_order_only() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    ready(&mut machine, 2);
    let other = machine.order(UpdateOrder::Apply, Some("1.1.0".into()));
    assert_eq!(other, Err(Denied::Another("1.2.0".into())));
    machine.order(UpdateOrder::Pause, None).unwrap();
    assert_eq!(machine.state(), UpdateState::Paused, "no gateway reboots it");
    // After a power cut the standby slot has no boot entry, and the next check finds the release again.
    let (mut machine, actions) = opened(machine.memory.clone(), running(1, 2, false));
    assert_eq!((machine.state(), actions), (UpdateState::Paused, vec![]));
    machine.order(UpdateOrder::Resume, None).unwrap();
    machine.step(found(2), at(50));
    machine.step(Event::Written, at(60));
    machine.step(Event::Sealed(Ok(())), at(70));
    machine.order(UpdateOrder::Pause, None).unwrap();
    assert!(machine.order(UpdateOrder::Apply, None).is_ok(), "an operator may");
    let told = machine.step(Event::Armed(Err("the boot partition is full".into())), at(80));
    assert!(matches!(told[..], [Action::Remember, Action::Tell(_)]), "{told:?}");
    assert_eq!((machine.why(), &machine.memory.installed), (Some("the boot partition is full"), &None));
}

#[test]
fn a_release_that_failed_is_told_with_its_boots_and_not_tried_again_by_itself() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    applied(&mut machine, 2);
    let boot = |phase: &str| FailedBoot { phase: phase.into(), last_lines: vec!["kernel panic".into()] };
    let boots = vec![boot("kernel"), boot("kernel"), boot("unlocking")];
    let after = Running { standby_boots: boots.clone(), ..running(1, 5, false) };
    let (mut machine, actions) = opened(machine.memory, after);
    let [Action::Remember, Action::Alarm(text)] = actions.as_slice() else { panic!("{actions:?}") };
    assert!(text.contains("1.2.0 failed in 3 boots") && text.contains("phase unlocking"), "{text}");
    assert_eq!(machine.memory.given_up[0].boots, boots);
    assert_eq!(machine.memory.floor, 0, "nothing newer was good");
    // A command that names the failed release allows it to be tried again.
    machine.order(UpdateOrder::Check, Some("1.2.0".into())).unwrap();
    assert_eq!(machine.memory.given_up, []);
}

#[test]
fn without_its_boot_entry_it_is_done_again() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    applied(&mut machine, 2);
    let (machine, actions) = opened(machine.memory, running(1, 2, false));
    assert_eq!(actions, [Action::Remember]);
    assert_eq!(
        (machine.state(), machine.memory),
        (UpdateState::Idle, UpdateRecord { clock: 1002, clock_sequence: 2, ..UpdateRecord::default() })
    );
}

#[test]
fn a_pause_lasts_until_it_is_ended() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    machine.order(UpdateOrder::Check, None).unwrap();
    machine.step(found(2), at(1));
    assert_eq!(machine.order(UpdateOrder::Pause, None), Ok(vec![Action::Remember, Action::Abandon]));
    assert_eq!(machine.step(Event::Sealed(Ok(())), at(2)), [], "late news");
    assert_eq!(machine.order(UpdateOrder::Check, None), Err(Denied::Paused));
    let (mut machine, _) = opened(machine.memory, running(1, 2, false));
    assert_eq!(machine.step(Event::Tick, 10 * HOUR), []);
    assert_eq!(machine.state(), UpdateState::Paused);
    assert_eq!(
        machine.order(UpdateOrder::Resume, None),
        Ok(vec![Action::Remember, Action::Check(BY_ITSELF)])
    );
}

#[test]
fn failures_are_told_and_tried_again_more_and_more_seldom() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    let mut now = at(60);
    for pause in [60, 120, 240, 480, 960, 1920, 3600, 3600] {
        assert_eq!(machine.step(Event::Tick, now), [Action::Check(BY_ITSELF)]);
        machine.step(Event::Checked(Err("no route".into())), now);
        assert_eq!(machine.why(), Some("no route"));
        now += at(pause);
        assert_eq!(machine.step(Event::Tick, now - at(1)), []);
    }
}

#[test]
fn what_is_ready_gives_way_to_what_is_newer_or_named() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    ready(&mut machine, 3);
    // Periodic checks continue while a release is ready, since a halted release may have been fixed.
    assert_eq!(machine.step(Event::Tick, at(10) + HOUR), [Action::Check(BY_ITSELF)]);
    assert_eq!(machine.state(), UpdateState::Ready, "who reboots it need not wait");
    for seen in [found(3), found(2), Event::Checked(Err("no route".into()))] {
        assert_eq!(machine.step(seen, at(50)), []);
        assert_eq!(machine.state(), UpdateState::Ready);
        machine.order(UpdateOrder::Check, None).unwrap();
    }
    machine.step(found(3), at(50));
    machine.step(Event::Tick, at(50) + HOUR);
    assert_eq!(machine.order(UpdateOrder::Apply, None).unwrap()[0], Action::Abandon);
    machine.step(Event::Armed(Err("x".into())), at(60));

    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    machine.order(UpdateOrder::Check, None).unwrap();
    machine.step(found(2), at(1));
    machine.step(Event::Sealed(Ok(())), at(2));
    assert_eq!(machine.step(Event::Written, at(3)), []);
    assert_eq!(machine.state(), UpdateState::Ready, "one news overtook the other");

    for (version, next) in [(None, 4), (Some("1.2.0".to_owned()), 2)] {
        let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
        ready(&mut machine, 3);
        machine.order(UpdateOrder::Check, version).unwrap();
        assert_eq!(machine.step(found(next), at(70)).len(), 3);
        assert_eq!(machine.state(), UpdateState::Fetching);
        assert!(machine.order(UpdateOrder::Apply, None).is_err());
    }
}

#[test]
fn who_orders_a_look_does_not_get_what_was_ready_before() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    ready(&mut machine, 3);
    machine.step(Event::Tick, at(10) + HOUR);
    let named = Some("1.2.0".to_owned());
    let look =
        |version: &Option<String>| Action::Check(CheckRequest { version: version.clone(), ordered: true });
    // A requested check replaces a periodic check, and also a requested one for another version.
    for version in [None, named.clone()] {
        let actions = machine.order(UpdateOrder::Check, version.clone());
        assert_eq!(actions, Ok(vec![Action::Abandon, look(&version)]));
        assert_eq!(machine.order(UpdateOrder::Check, None), Ok(vec![]), "two orders are one look");
        assert_eq!(machine.state(), UpdateState::Checking, "no gateway reboots it");
        let denied = Err(Denied::NotReady("a check for releases is in progress"));
        assert_eq!(machine.order(UpdateOrder::Apply, None), denied);
    }
    machine.step(found(2), at(50));
    assert_eq!(machine.order(UpdateOrder::Check, named), Ok(vec![]));
    let other = machine.order(UpdateOrder::Check, Some("1.3.0".into()));
    assert_eq!(other, Err(Denied::Installing("1.2.0".into())));
    machine.step(Event::Sealed(Ok(())), at(60));
    assert_eq!((machine.state(), &*machine.target().unwrap().version), (UpdateState::Ready, "1.2.0"));
    // If the requested check finds nothing newer, the ready release can be applied.
    machine.order(UpdateOrder::Check, None).unwrap();
    machine.step(found(2), at(70));
    assert_eq!(machine.order(UpdateOrder::Apply, None).unwrap()[0], Action::Remember);
}

/// If the highest time were kept instead, one release signed with a clock far ahead would expire all later
/// ones.
#[test]
fn the_newest_release_says_how_late_it_is() {
    let memory = UpdateRecord { clock: 9_000_000, clock_sequence: 2, ..UpdateRecord::default() };
    let (mut machine, _) = opened(memory, running(1, 1, false));
    ready(&mut machine, 3);
    assert_eq!((machine.memory.clock, machine.memory.clock_sequence), (1003, 3));
    machine.order(UpdateOrder::Check, Some("1.2.0".into())).unwrap();
    machine.step(found(2), at(70));
    assert_eq!((machine.memory.clock, machine.memory.clock_sequence), (1003, 3));
}

#[test]
fn the_number_of_what_runs_is_learned_once() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    for expected in [vec![Action::Remember], vec![]] {
        machine.order(UpdateOrder::Check, None).unwrap();
        let found = Found { running: Some(7), ..Found::default() };
        assert_eq!(machine.step(Event::Checked(Ok(found)), at(1)), expected);
        assert_eq!(machine.memory.floor, 7);
    }
}

/// Release 2 has passed its trial, and the node is about to reboot into release 1.
fn rolling_back() -> Machine {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    applied(&mut machine, 2);
    machine.memory.installed.as_mut().unwrap().sick = vec!["ipfs".into()];
    let (mut machine, _) = opened(machine.memory, running(2, 2, false));
    assert_eq!(machine.begin_rollback(), Ok(vec![]));
    assert_eq!(machine.leave("1.2.0", "1.1.0"), [Action::Remember]);
    machine
}

#[test]
fn a_release_that_the_owner_rolled_back_is_remembered_without_an_alarm() {
    let mut machine = rolling_back();
    assert_eq!(machine.step(Event::Tick, 10 * HOUR), [], "nothing overwrites the other slot");
    assert_eq!(machine.order(UpdateOrder::Check, None), Err(Denied::Rebooting));
    assert_eq!(machine.begin_rollback(), Err(Denied::Rebooting));
    let (machine, actions) = opened(machine.memory, running(1, 3, true));
    assert_eq!(actions, [Action::Remember]);
    let back = &machine.memory.given_up[..];
    assert!(matches!(back, [back] if back.is_by_owner() && back.release == candidate(2).release), "{back:?}");
    assert_eq!((machine.memory.floor, machine.state()), (0, UpdateState::Idle));
    assert_eq!(machine.excused("root 1").sick, ["ipfs"], "or its boots would run out");
}

#[test]
fn a_rollback_that_a_power_cut_undid_is_reported_and_can_be_repeated() {
    let (mut machine, actions) = opened(rolling_back().memory, running(2, 3, false));
    assert!(
        matches!(&actions[..], [Action::Remember, Action::Alarm(text)] if text.contains("1.2.0 runs again"))
    );
    assert_eq!(machine.memory.given_up, []);
    machine.begin_rollback().unwrap();
    machine.leave("1.2.0", "1.1.0");
    assert_eq!(machine.memory.given_up[0].release, candidate(2).release);
    assert_eq!(machine.cancel_rollback("1.2.0"), [Action::Remember]);
    assert_eq!((machine.state(), &machine.memory.given_up), (UpdateState::Idle, &vec![]));
}

#[test]
fn a_trial_can_be_rolled_back_but_an_overwritten_slot_cannot() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    ready(&mut machine, 2);
    assert_eq!(machine.begin_rollback(), Err(Denied::Overwritten("1.2.0".into())));
    machine.order(UpdateOrder::Apply, None).unwrap();
    let (mut machine, _) = opened(machine.memory, running(2, 2, true));
    machine.begin_rollback().unwrap();
    machine.cancel_rollback("1.2.0");
    assert_eq!(machine.state(), UpdateState::Trial);
    let (mut passes, _) = opened(machine.memory.clone(), running(2, 2, true));
    passes.begin_rollback().unwrap();
    passes.step(Event::Good, at(70));
    passes.cancel_rollback("1.2.0");
    assert_eq!(passes.state(), UpdateState::Idle, "its trial ended meanwhile");
    machine.begin_rollback().unwrap();
    machine.leave("1.2.0", "1.1.0");
    let boots = vec![FailedBoot { phase: "running".into(), last_lines: vec![] }];
    let (machine, actions) = opened(machine.memory, Running { standby_boots: boots, ..running(1, 3, true) });
    assert_eq!((actions, machine.memory.given_up[0].is_by_owner()), (vec![Action::Remember], true));
}

#[test]
fn a_release_whose_slot_was_damaged_is_installed_again() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    applied(&mut machine, 2);
    let (machine, _) = opened(machine.memory, running(2, 2, false));
    let (machine, actions) = opened(machine.memory, running(1, 5, true));
    assert!(
        matches!(&actions[..], [Action::Remember, Action::Alarm(text)] if text.contains("1.2.0 is damaged"))
    );
    assert_eq!((machine.memory.floor, &machine.memory.given_up), (0, &vec![]));
    assert_eq!(opened(machine.memory, running(1, 6, false)).1, [], "it is told once");
}

#[test]
fn an_error_of_the_update_server_stands_until_the_server_answers() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    let mut check = |hours: u32, answer: Result<(), String>| {
        machine.step(Event::Tick, at(60) + hours * HOUR);
        let found = Found { server: Some(answer), ..Found::default() };
        machine.step(Event::Checked(Ok(found)), at(60) + hours * HOUR);
        machine.server().map(|server| (server.error.is_some(), server.lasting)).unwrap()
    };
    assert_eq!(check(0, Err("no route".into())), (true, false));
    assert_eq!(check(1, Err("no route".into())), (true, true));
    assert_eq!(check(2, Ok(())), (false, false));
    assert_eq!(check(3, Err("no route".into())), (true, false));
}

#[test]
fn an_unhealthy_node_checks_every_five_minutes() {
    let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
    machine.step(Event::Tick, at(60));
    machine.step(Event::Checked(Ok(Found::default())), at(60));
    machine.hurry();
    assert_eq!(machine.step(Event::Tick, at(359)), []);
    assert_eq!(machine.step(Event::Tick, at(360)), [Action::Check(BY_ITSELF)]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    /// For any order of events, a boot entry is written only on command and for a recorded release, and the
    /// floor never decreases.
    #[test]
    fn any_order_of_events_ends_well(events in proptest::collection::vec(0u8..12, 0..60)) {
        let (mut machine, _) = opened(UpdateRecord::default(), running(1, 1, false));
        let (mut runs, mut boot, mut now, mut floor) = (1, 1, at(0), 0);
        // These model whether an apply was requested, and which release the standby boot entry starts.
        let (mut ordered, mut entry) = (false, None);
        for event in events {
            now += at(700);
            let actions = match event {
                0 => machine.step(Event::Tick, now),
                1 => machine.order(UpdateOrder::Check, None).unwrap_or_default(),
                2 => machine.step(found(runs + 1), now),
                3 => machine.step(Event::Checked(Err("x".into())), now),
                4 => machine.step(Event::Written, now),
                5 => machine.step(Event::Sealed(Ok(())), now),
                6 => machine.step(Event::Sealed(Err("y".into())), now),
                7 => {
                    let orders = machine.order(UpdateOrder::Apply, None).unwrap_or_default();
                    ordered |= !orders.is_empty();
                    orders
                }
                8 => machine.order(UpdateOrder::Pause, None).unwrap(),
                9 => machine.order(UpdateOrder::Resume, None).unwrap(),
                10 => machine.step(Event::Good, now),
                _ => {
                    // Simulate a power cut and the boot that follows.
                    boot += 1;
                    runs = entry.take().unwrap_or(runs);
                    ordered = false;
                    let (opened, actions) = Machine::open(machine.memory, running(runs, boot, true), HOUR, now);
                    machine = opened;
                    actions
                }
            };
            for action in actions {
                match action {
                    Action::Install(_) => entry = None,
                    Action::Arm => {
                        prop_assert!(ordered);
                        entry = machine.memory.installed.as_ref().map(|installed| installed.release.sequence);
                        prop_assert!(entry.is_some());
                        machine.step(Event::Armed(Ok(())), now);
                    }
                    _ => {}
                }
            }
            prop_assert!(machine.memory.floor >= floor && machine.memory.floor <= runs.max(floor));
            floor = machine.memory.floor;
        }
    }
}
