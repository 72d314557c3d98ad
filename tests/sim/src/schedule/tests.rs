use super::*;

#[test]
fn a_schedule_depends_only_on_its_seed() {
    assert_eq!(Schedule::new(7, &[]), Schedule::new(7, &[]));
    assert_ne!(Schedule::new(7, &[]), Schedule::new(8, &[]));
    assert!(Schedule::new(7, &[]).steps.is_sorted_by_key(|step| step.at));
}

#[test]
fn every_action_is_in_some_schedules_and_missing_from_others() {
    let schedules = Vec::from_iter((0..200).map(|seed| Schedule::new(seed, &[])));
    let faults = Fault::ALL.iter().copied().map(Action::Fault);
    for action in faults.chain(Operation::scheduled().map(Action::Operation)) {
        let with = schedules.iter().filter(|it| it.steps.iter().any(|step| step.action == action)).count();
        assert!((8..192).contains(&with), "{action:?} is in {with} of 200");
    }
}

#[test]
fn a_span_stays_within_its_limits() {
    let mut dice = Dice::new(1);
    for (least, most) in [(0, 3), (15, 150), (2, 2)] {
        let limits = Duration::from_secs(least)..=Duration::from_secs(most);
        assert!((0..1000).all(|_| limits.contains(&dice.span(least, most))));
    }
}

#[test]
fn a_named_operation_replaces_the_other_operations_and_no_fault() {
    let only = ["profile-trial".parse().unwrap()];
    let actions = |only| Vec::from_iter(Schedule::new(7, only).steps.iter().map(|step| step.action));
    let (operations, faults): (Vec<_>, Vec<_>) =
        actions(&only).into_iter().partition(|action| matches!(action, Action::Operation(_)));
    assert!(!operations.is_empty() && operations.iter().all(|action| *action == only[0]));
    assert!(faults.len() >= FAULTS);
    assert!("trial".parse::<Action>().unwrap_err().contains("profile-trial"));
}

#[test]
fn written_steps_are_played_in_order_of_time() {
    let steps = ["9:reboot:1", "3:full-disk:2"].map(|text| text.parse().unwrap());
    let played = Schedule::of(&steps).steps.into_iter().map(|it| (it.number, it.at.as_secs(), it.seed));
    assert_eq!(Vec::from_iter(played), [(1, 3, 2), (0, 9, 1)]);
    for wrong in ["9:reboot", "x:reboot:1", "9:boot:1", "9:reboot:1:1"] {
        assert!(wrong.parse::<Step>().is_err(), "{wrong}");
    }
}
