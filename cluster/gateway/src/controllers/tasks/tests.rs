//! Rounds of `plan` against nodes that do what they are told.

use orama_config::settings::deployments::with_version;
use orama_protocol::tasks::{AwaitedVersion, NodeTask, NodeTasks, Placement, RunOutcome, RunState};
use orama_release::Hash;

use super::*;
use crate::registry::tasks::Record;

const HOUR: i64 = 3600;
const START: i64 = 1_800_000_000 / HOUR * HOUR + 1;

fn hourly(_: &mut NodeTask) {}

struct World {
    survey: Survey,
    record: Record,
    status: TaskStatus,
    /// The hour of each scheduled run that a node has started.
    started: Vec<i64>,
    verdicts: Vec<Option<String>>,
}

impl World {
    fn new(edit: impl Fn(&mut NodeTask)) -> Self {
        let (mut task, mut answer) = (NodeTask::default(), NodeTasks::default());
        (task.terms.service, task.terms.task, task.terms.limit_seconds) = ("a".into(), "b".into(), 600);
        (task.terms.schedule, task.terms.time_zone) = (Some("@hourly".into()), Some("UTC".into()));
        edit(&mut task);
        answer.tasks.push(task);
        answer.ticket = "ticket".into();
        let answers = Vec::from(["one", "two"].map(|id| (id.to_owned(), answer.clone())));
        let survey =
            Survey { members: answers.iter().map(|it| it.0.clone()).collect(), answers, ..Survey::default() };
        let mut world = Self {
            survey,
            record: Record::default(),
            status: TaskStatus::default(),
            started: vec![],
            verdicts: vec![],
        };
        world.at(0);
        world
    }

    fn round(&mut self, command: Option<Command>) -> Result<(), TaskRefusal> {
        let (mut plan, mut orders) =
            (Plan::new(&("a".into(), "b".into()), self.record.clone(), &self.survey), BTreeMap::new());
        let result = command.map_or(Ok(()), |command| plan.obey(command, &TaskRequest::default()));
        plan.add_orders(&mut orders);
        (self.status, self.record) = (plan.status(), plan.record);
        self.verdicts = orders.values().flat_map(|it| &it.verdicts).map(|it| it.failure.clone()).collect();
        for (id, answer) in &mut self.survey.answers {
            for order in orders.remove(id).unwrap_or_default().runs {
                let run = self.record.runs.iter().find(|run| run.shown.outcome.id == order.id).unwrap();
                self.started
                    .extend(run.shown.due_at.filter(|_| !order.stop).map(|due| (due - START + 1) / HOUR));
                let mut outcome = RunOutcome::default();
                (outcome.id, outcome.state) =
                    (order.id, if order.stop { RunState::Stopped } else { RunState::Running });
                answer.runs.insert(0, outcome);
            }
        }
        result
    }

    fn at(&mut self, seconds: i64) -> &mut Self {
        self.survey.now = START + seconds;
        self.round(None).unwrap();
        self
    }

    fn end(&mut self, state: RunState) -> &mut Self {
        let runs = self.survey.answers.iter_mut().flat_map(|(_, answer)| &mut answer.runs);
        runs.filter(|run| run.is_running()).for_each(|run| run.state = state);
        self.round(None).unwrap();
        self
    }

    fn hours(&mut self, hours: impl IntoIterator<Item = i64>) -> &mut Self {
        hours.into_iter().for_each(|hour| _ = self.at(hour * HOUR).end(RunState::Succeeded));
        self
    }

    fn problem(&self) -> &str {
        self.status.problem.as_deref().unwrap_or_default()
    }

    /// Adds a version, which every node then awaits.
    fn deploy(&mut self, image: &str, is_rollback: bool) -> &mut Self {
        let (versions, image) =
            (self.survey.versions.entry("a".into()).or_default(), Hash::of(image.as_bytes()));
        self.survey.sequence += 1;
        *versions = with_version(versions, image, self.survey.sequence.cast_signed(), "");
        versions.last_mut().unwrap().returned = is_rollback;
        let mut awaited = AwaitedVersion::default();
        (awaited.image, awaited.sequence) = (image.to_string(), self.survey.sequence);
        self.survey.answers.iter_mut().for_each(|(_, answer)| answer.tasks[0].awaits = Some(awaited.clone()));
        self.at(0)
    }
}

#[test]
fn no_step_of_the_clocks_repeats_a_run_or_hides_a_missed_one() {
    for seed in 1..200_i64 {
        let (mut world, mut hour, mut random) = (World::new(hourly), 0, seed);
        for _ in 0..60 {
            random = random * 48_271 % 0x7fff_ffff;
            let (before, step) = (hour, if random % 5 == 0 { random / 5 % 41 - 20 } else { 1 });
            hour += step;
            world.hours([hour]);
            let is_skipped = |it: i64| {
                !world.started.contains(&it)
                    && world
                        .record
                        .spent
                        .iter()
                        .all(|(from, to)| !(*from..=*to).contains(&(START - 1 + it * HOUR)))
            };
            assert!(!(before + 1..=hour).any(is_skipped) || !world.problem().is_empty(), "seed {seed}");
        }
        assert_eq!(
            BTreeSet::from_iter(&world.started).len(),
            world.started.len(),
            "seed {seed}: {:?}",
            world.started
        );
    }
    let mut world = World::new(hourly);
    world.hours(1..=30).hours([1000, 31]);
    assert!(world.problem().contains("went back"), "{}", world.problem());
    assert_eq!(world.hours([32, 33]).started[29..], [30, 1000, 32, 33]);
    assert_eq!(world.problem(), "");
}

/// The previous release runs this from Friday the 15th on, when the world starts. Its first time is 40 hours later.
fn on_the_third_sunday(task: &mut NodeTask) {
    task.terms.schedule = Some("0 * 15-21 * */7".into());
    task.terms.catch_up_seconds = Some(60);
}

#[test]
fn a_time_that_only_the_previous_release_has_is_neither_run_nor_missed() {
    for seconds in [1, HOUR / 2] {
        let mut world = World::new(on_the_third_sunday);
        world.record.pending = Some(START - 1);
        assert_eq!(world.at(seconds).problem(), "");
        assert_eq!(world.hours([40]).started, [40]);
        assert_eq!(world.problem(), "");
    }
}

#[test]
fn a_leader_of_the_previous_release_finds_no_time_to_catch_up() {
    let mut world = World::new(on_the_third_sunday);
    assert!(world.hours([1, 5]).started.is_empty());
    assert_eq!(world.record.seen, START + 5 * HOUR);
    let record = world.record.clone();
    assert_eq!(world.at(5 * HOUR + 30).record, record, "a round between two times writes nothing");
}

#[test]
fn only_the_last_missed_run_is_caught_up_and_only_in_time() {
    let mut world = World::new(hourly);
    world.hours([1, 4]);
    assert!(world.problem().contains("has missed the run") && world.started == [1, 4]);
    assert_eq!(world.hours([5]).problem(), "");

    let mut world = World::new(|task| task.terms.catch_up_seconds = Some(60));
    assert!(world.at(HOUR + 60).problem().contains("could not start in time") && world.started.is_empty());
    world.round(Some(Command::Run)).unwrap();
    assert_eq!(world.round(Some(Command::Run)), Err(TaskRefusal::Running("one".into())));
    assert_eq!(world.end(RunState::Succeeded).problem(), "");
}

#[test]
fn overlap_decides_about_a_run_that_is_due_during_another() {
    for (overlap, during, states) in [
        ("wait", 1, [RunState::Running, RunState::Running]),
        ("allow", 2, [RunState::Running, RunState::Running]),
        ("replace", 2, [RunState::Stopped, RunState::Running]),
    ] {
        let mut world = World::new(|task| task.terms.overlap = overlap.into());
        world.at(HOUR).at(2 * HOUR).at(2 * HOUR + 400);
        assert_eq!(
            Vec::from_iter(world.status.runs.iter().map(|it| it.outcome.state)),
            states[..during],
            "{overlap}"
        );
        assert_eq!(world.problem().is_empty(), overlap == "allow", "{overlap}");
        assert_eq!(world.end(RunState::Succeeded).started, [1, 2], "{overlap}");
    }
}

#[test]
fn a_run_moves_to_another_node_only_if_its_own_has_refused_it() {
    let mut world = World::new(hourly);
    world.at(HOUR).survey.answers[0].1.tasks[0].obstacle = Some("it is stopping".into());
    assert_eq!(world.end(RunState::Refused).status.runs[1].node_id, "two");
    let silent = world.survey.answers.remove(1);
    assert_eq!(world.at(HOUR + 800).problem(), "");
    assert!(world.at(HOUR + 1000).problem().contains("(lost on two)") && world.status.runs.len() == 2);
    world.survey.answers.push(silent);
    assert!(world.at(2 * HOUR).end(RunState::Failed).problem().contains("(failed on two)"));
}

#[test]
fn a_registry_that_went_back_catches_nothing_up() {
    for is_restore in [false, true] {
        let mut world = World::new(hourly);
        let backup = world.hours([1]).record.clone();
        world.hours([2]).record = Record { is_restored: is_restore, ..backup };
        world.survey.epoch = (!is_restore).into();
        assert!(world.at(2 * HOUR + 60).problem().contains("may have missed"));
        assert_eq!(world.hours([3]).started, [1, 2, 3]);
    }
}

#[test]
fn a_version_gets_one_run_and_a_rollback_none() {
    let mut world = World::new(|task| task.terms.schedule = None);
    assert!(world.deploy("first", false).at(1).verdicts.is_empty());
    assert_eq!(world.end(RunState::Succeeded).verdicts, [None, None]);
    for _ in 0..2 {
        assert!(
            world.deploy("second", false).end(RunState::Failed).at(1).verdicts[1]
                .as_ref()
                .unwrap()
                .contains("failed on one")
        );
    }
    assert_eq!(world.deploy("first", true).verdicts, [None, None]);
    assert_eq!(Vec::from_iter(world.status.runs.iter().map(|it| it.version.unwrap())), [1, 2, 3]);
}

#[test]
fn a_version_that_has_run_needs_no_task_on_its_next_home() {
    let mut world = World::new(|task| task.terms.before_version = true);
    world.deploy("first", false).end(RunState::Succeeded);
    for image in [Some(Hash::of(b"first").to_string()), None] {
        world.survey.answers[0].1.tasks[0].image = image;
        world.at(1).record.runs.clear();
    }
    assert_eq!(world.at(2).verdicts, [None, None]);
}

#[test]
fn a_service_misses_runs_without_its_home_but_not_while_it_is_disabled() {
    for (placement, started) in [(Placement::Lost, &[1, 3][..]), (Placement::Off, &[1])] {
        let mut world = World::new(hourly);
        let place = |world: &mut World, it| {
            world.survey.answers.iter_mut().for_each(|(_, answer)| answer.tasks[0].placement = it)
        };
        place(world.hours([1]), placement);
        assert_eq!(world.hours([2, 3]).problem().is_empty(), placement == Placement::Off);
        place(&mut world, Placement::Here);
        assert_eq!(world.at(3 * HOUR + 60).started, started);
    }
}
