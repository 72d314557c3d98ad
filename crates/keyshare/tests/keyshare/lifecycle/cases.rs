//! Single turns in a key's life, step by step.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use orama_keyshare::lifecycle::{Action, Answer, Custody, Event, Guardian, Lifecycle, Presence, ROUND_LIMIT};

use crate::lifecycle::model::set_of;
use crate::lifecycle::world::guardian;

/// A key that is split over four guardians of a cluster of five, long after the boot.
struct Life {
    machine: Lifecycle,
    now: Duration,
    /// It takes no share.
    refuses: Guardian,
}

impl Life {
    fn new() -> Self {
        let all: BTreeSet<Guardian> = (1..=4).map(guardian).collect();
        let machine = Lifecycle::enrolled(Custody::shared(set_of(1, &all)), Duration::ZERO);
        let mut life = Self { machine, now: Duration::from_secs(7200), refuses: guardian(4) };
        let members = all.into_iter().map(|guardian| (guardian, Presence::Alive)).collect();
        assert_eq!(life.feed(Event::Members(members)), 0);
        life
    }

    /// Gives the event, and answers all that is asked until nothing is; returns how many splits were begun.
    fn feed(&mut self, event: Event) -> usize {
        let (mut events, mut begun) = (VecDeque::from([event]), 0);
        while let Some(event) = events.pop_front() {
            let (machine, actions) = self.machine.clone().step(event, self.now);
            self.machine = machine;
            for action in actions {
                let answer =
                    |guardian: &Guardian| if *guardian == self.refuses { Answer::Bad } else { Answer::Good };
                events.extend(match action {
                    Action::Gather => {
                        begun += 1;
                        Some(Event::Gathered(true))
                    }
                    Action::WriteRecord(_) => Some(Event::Recorded(true)),
                    Action::Deal { generation, guardians } => {
                        Some(Event::Dealt { generation, set: Some(set_of(generation, &guardians)) })
                    }
                    Action::Put { generation, guardian } => {
                        let answer = answer(&guardian);
                        Some(Event::Put { generation, guardian, answer })
                    }
                    Action::Get { generation, guardian } => {
                        let answer = answer(&guardian);
                        Some(Event::Got { generation, guardian, answer })
                    }
                    Action::Compare { generation } => Some(Event::Compared { generation, same: true }),
                    Action::Sweep { guardian, .. } => Some(Event::Swept { guardian, answer: Answer::Good }),
                    Action::ReadRecord | Action::Forget | Action::Tell(_) => None,
                });
            }
        }
        begun
    }

    fn pass(&mut self, time: Duration) -> usize {
        let (end, mut begun) = (self.now + time, 0);
        while let Some(at) = self.machine.wake(self.now).filter(|at| *at <= end) {
            self.now = at;
            begun += self.feed(Event::Clock);
        }
        self.now = end;
        begun
    }

    fn check(&mut self, has_share: bool) -> usize {
        let generation = self.machine.custody().generation();
        self.feed(Event::Checked { generation, guardian: guardian(4), has_share })
    }
}

#[test]
fn a_lost_share_counts_as_lost_until_it_is_there_again() {
    let mut life = Life::new();
    assert_eq!((life.check(true), life.machine.lost().len()), (0, 0));
    assert_eq!(life.check(false), 1, "everybody gets a new one");
    assert_eq!(life.machine.custody().generation(), 1, "one does not take it");
    assert_eq!(life.machine.lost(), &BTreeSet::from([guardian(4)]));
    life.check(true);
    assert!(life.machine.lost().is_empty());
}

#[test]
fn who_lost_its_share_and_takes_no_other_is_split_around() {
    let mut life = Life::new();
    life.check(false);
    life.pass(Duration::from_secs(60));
    let custody = life.machine.custody();
    assert_eq!(custody.guardians(), (1..=3).map(guardian).collect());
    assert!(life.machine.lost().is_empty());
}

#[test]
fn a_guardian_that_takes_each_share_and_denies_it_causes_few_reshares() {
    let mut life = Life::new();
    life.refuses = guardian(9);
    let mut day = || (0..1920).map(|_| life.check(false) + life.pass(Duration::from_secs(45))).sum::<usize>();
    let days = [day(), day(), day(), day()];
    assert!((3..=25).contains(&days[0]) && days[3] <= 2, "{days:?}");
    life.pass(Duration::from_secs(24 * 3600));
    assert_eq!(life.machine.custody().guardians().len(), 4, "it gets another chance");
}

#[test]
fn a_key_with_too_few_shares_left_is_reshared_at_once_however_often() {
    let mut life = Life::new();
    life.refuses = guardian(9);
    for _ in 0..10 {
        let generation = life.machine.custody().generation();
        for guardian in life.machine.custody().guardians() {
            life.feed(Event::Checked { generation, guardian, has_share: false });
        }
        assert!(life.machine.custody().generation() > generation && life.machine.lost().is_empty());
    }
}

#[test]
fn a_split_with_no_share_to_spare_is_repaired_within_minutes_of_each_loss() {
    let mut life = Life::new();
    life.refuses = guardian(9);
    life.feed(Event::Members((2..=4).map(|number| (guardian(number), Presence::Alive)).collect()));
    assert_eq!(life.machine.custody().guardians().len(), 3);
    for loss in 1..=12 {
        let begun = life.check(false) + life.pass(Duration::from_secs(300));
        assert_eq!((begun, life.machine.lost().len()), (1, 0), "loss {loss}");
    }
}

#[test]
fn a_guardian_that_waits_for_its_own_key_is_tried_again_in_minutes() {
    let mut life = Life::new();
    let boot = Custody::shared(set_of(1, &(1..=4).map(guardian).collect()));
    life.machine = Lifecycle::start(boot, life.now);
    let members = (1..=4).map(|id| (guardian(id), Presence::Alive)).collect();
    life.feed(Event::Members(members));
    assert!(life.pass(Duration::from_secs(240)) >= 2);
    assert_eq!(life.machine.state(), "waiting");
    life.refuses = guardian(9);
    life.pass(Duration::from_secs(300));
    assert_eq!((life.machine.state(), life.machine.custody().guardians().len()), ("settled", 4));
}

#[test]
fn guardians_that_were_too_slow_get_more_time() {
    let mut life = Life::new();
    // Long enough for the pause after a failure.
    let (pause, storing) = (Duration::from_secs(10), ROUND_LIMIT + Duration::from_secs(30));
    let members = (1..=5).map(|last| (guardian(last), Presence::Alive)).collect();
    let (mut events, mut attempts) = (VecDeque::from([Event::Members(members)]), 0);
    while life.machine.custody().generation() == 1 {
        let event = events.pop_front().unwrap_or_else(|| {
            life.now += pause;
            Event::Clock
        });
        let actions;
        (life.machine, actions) = life.machine.step(event, life.now);
        if actions.iter().any(|action| matches!(action, Action::Put { .. })) {
            life.now += storing;
        }
        let answer = Answer::Good;
        events.extend(actions.into_iter().filter_map(|action| match action {
            Action::Gather => {
                attempts += 1;
                Some(Event::Gathered(true))
            }
            Action::WriteRecord(_) => Some(Event::Recorded(true)),
            Action::Deal { generation, guardians } => {
                Some(Event::Dealt { generation, set: Some(set_of(generation, &guardians)) })
            }
            Action::Put { generation, guardian } => Some(Event::Put { generation, guardian, answer }),
            Action::Get { generation, guardian } => Some(Event::Got { generation, guardian, answer }),
            Action::Compare { generation } => Some(Event::Compared { generation, same: true }),
            Action::Sweep { .. } | Action::ReadRecord | Action::Forget | Action::Tell(_) => None,
        }));
        assert!(attempts <= 2, "the second attempt failed too");
    }
    assert_eq!(attempts, 2);
}
