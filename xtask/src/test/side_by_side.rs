//! Runs rows side by side: the longest first, and no more at once than the processors carry. A virtual machine that boots
//! takes one of them, one that waits takes none. A machine that is slower than the table's carries fewer.

use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use super::Row;
use super::expected::Expected;

/// With a deadline, rows are expected to take this much longer than the table says.
pub const MARGIN: f64 = 1.4;
/// How often we look who has finished.
const GLANCE: Duration = Duration::from_millis(100);
/// Seconds of expected processor time before the rows that have passed say anything about this machine.
const CALIBRATION_SECONDS: u32 = 60;
/// A larger factor would leave processors idle beside a row that can use only one.
const SLOWEST: f64 = 1.6;
/// A row up to this load mostly waits, per cent of a processor.
const LIGHT_LOAD: u32 = 35;
/// Such rows may run beside any one other row up to this load in all.
const BACKGROUND_LOAD: u32 = 50;
/// Of the processors, so much may be in use while a sensitive row runs.
const SENSITIVE_PERCENT: u32 = 60;

/// One row that is still to be run.
pub struct Job<'a> {
    pub name: String,
    pub expected: Expected,
    pub work: Box<dyn FnOnce() -> Row + Send + 'a>,
}

/// Runs them all; `done` gets each row when it is complete. Those that restrict their neighbours come first.
/// With a deadline, a job that is not expected to end by it is dropped, and the first job starts first: it is the most
/// due, and would otherwise be dropped in every run. `pace` carries this machine's speed from one call to the next.
pub fn run(
    mut jobs: Vec<Job<'_>>,
    processors: usize,
    pace: &mut Pace,
    deadline: Option<Instant>,
    mut done: impl FnMut(Row),
) {
    let most_due = (deadline.is_some() && !jobs.is_empty()).then(|| jobs.remove(0));
    // The last one is the next.
    jobs.sort_by_key(|job| (job.expected.alone, job.expected.sensitive, job.expected.seconds));
    jobs.extend(most_due);
    std::thread::scope(|scope| {
        let mut running = Vec::new();
        while !jobs.is_empty() || !running.is_empty() {
            if let Some(deadline) = deadline {
                jobs.retain(|job| {
                    Instant::now() + Duration::from_secs_f64(MARGIN * f64::from(job.expected.seconds))
                        <= deadline
                });
            }
            while let Some(next) = next(&jobs, &running, pace.room(processors)) {
                running.push(Running::start(scope, jobs.remove(next)));
            }
            std::thread::sleep(GLANCE);
            for ended in running.extract_if(.., |row| row.thread.is_finished()) {
                match ended.thread.join() {
                    Ok(row) => {
                        if row.count.failed == 0 {
                            pace.add(ended.expected.busy, row.busy);
                        }
                        done(row);
                    }
                    Err(panic) => std::panic::resume_unwind(panic),
                }
            }
        }
    });
}

/// Processor time of the rows that have passed, by the table and on this machine. On a slower one a row waits for the same
/// timers but computes for longer, so the table's loads would starve a virtual machine until it misses its limits.
#[derive(Default)]
pub struct Pace {
    expected_seconds: u32,
    took: Duration,
}

impl Pace {
    fn add(&mut self, expected_seconds: u32, took: Duration) {
        self.expected_seconds += expected_seconds;
        self.took += took;
    }

    /// In per cent of one of the table's processors.
    fn room(&self, processors: usize) -> u32 {
        let slowness = match self.expected_seconds {
            ..CALIBRATION_SECONDS => 1.0,
            expected => (self.took.as_secs_f64() / f64::from(expected)).clamp(1.0, SLOWEST),
        };
        (100.0 * processors as f64 / slowness) as u32
    }
}

struct Running<'scope> {
    expected: Expected,
    thread: ScopedJoinHandle<'scope, Row>,
}

impl<'scope> Running<'scope> {
    fn start<'a: 'scope>(scope: &'scope Scope<'scope, '_>, job: Job<'a>) -> Self {
        println!("-- {} begins", job.name);
        Self { expected: job.expected, thread: scope.spawn(job.work) }
    }
}

/// Which job has room beside those that run.
fn next(jobs: &[Job<'_>], running: &[Running<'_>], room: u32) -> Option<usize> {
    jobs.iter().rposition(|job| {
        let together = Vec::from_iter(running.iter().map(|row| &row.expected).chain([&job.expected]));
        running.is_empty() || fit(&together, room)
    })
}

/// Whether these rows may run at the same time.
fn fit(rows: &[&Expected], room: u32) -> bool {
    let load = |rows: &[&Expected]| rows.iter().map(|row| row.load()).sum::<u32>();
    let (light, others): (Vec<&Expected>, Vec<_>) =
        rows.iter().partition(|row| !row.sensitive && row.load() <= LIGHT_LOAD);
    let in_background = others.len() <= 1 && load(&light) <= BACKGROUND_LOAD;
    let have_room = match rows.iter().filter(|row| row.sensitive).count() {
        0 => load(rows) <= room,
        1 => load(rows) <= room * SENSITIVE_PERCENT / 100,
        _ => false,
    };
    rows.iter().all(|row| !row.alone) && (in_background || have_room)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Begins and ends of rows, as they happened. The row `long` lasts until `waits` has begun.
    fn events(
        rows: &[(&'static str, Expected)],
        processors: usize,
        deadline: Option<Instant>,
    ) -> Vec<String> {
        let events = Mutex::new(Vec::new());
        let note = |what: &str, name: &str| events.lock().unwrap().push(format!("{what}{name}"));
        let has_begun = |name: &str| events.lock().unwrap().contains(&format!("+{name}"));
        let job = |(name, expected): &(&'static str, Expected)| {
            let (name, expected) = (*name, expected.clone());
            let work = move || {
                note("+", name);
                for _ in (0..600).take_while(|_| name == "long" && !has_begun("waits")) {
                    std::thread::sleep(GLANCE);
                }
                note("-", name);
                Row::step("vm", name, Instant::now(), Ok(()))
            };
            Job { name: name.to_owned(), expected, work: Box::new(work) }
        };
        let mut done = 0;
        run(rows.iter().map(job).collect(), processors, &mut Pace::default(), deadline, |_| done += 1);
        assert_eq!(done, rows.len());
        events.into_inner().unwrap()
    }

    fn row(seconds: u32, busy: u32) -> Expected {
        Expected { seconds, busy, ..Expected::default() }
    }

    #[test]
    fn what_is_alone_comes_first_and_then_the_longest_that_fit() {
        let alone = Expected { alone: true, ..row(1, 1) };
        let rows = [("short", row(10, 10)), ("alone", alone), ("long", row(100, 100)), ("waits", row(50, 0))];
        let events = events(&rows, 1, None);
        assert_eq!(events[..2], ["+alone", "-alone"]);
        let place = |event: &str| events.iter().position(|found| found == event).unwrap();
        assert!(place("+waits") < place("-long"), "nobody waits for one that waits: {events:?}");
        assert!(place("-long") < place("+short"), "one processor carries one that works: {events:?}");
    }

    #[test]
    fn little_runs_beside_a_sensitive_or_oversized_row() {
        let (sensitive, waits) = (Expected { sensitive: true, ..row(100, 10) }, row(100, 20));
        assert!(fit(&[&sensitive, &waits, &waits], 200));
        assert!(fit(&[&sensitive, &row(100, 80), &waits], 200));
        assert!(!fit(&[&sensitive, &row(100, 80), &waits, &waits], 200));
        assert!(!fit(&[&sensitive, &sensitive], 200));
        assert!(fit(&[&row(100, 130), &waits], 125));
        assert!(!fit(&[&Expected { alone: true, ..row(1, 0) }, &waits], 200));
    }

    #[test]
    fn a_row_that_would_end_after_the_deadline_is_not_started() {
        let jobs = [("short", 1), ("long", 7200)].map(|(name, seconds)| Job {
            name: name.into(),
            expected: row(seconds, 0),
            work: Box::new(move || Row::step("vm", name, Instant::now(), Ok(()))),
        });
        let mut ran = Vec::new();
        let deadline = Instant::now() + Duration::from_secs(3600);
        run(jobs.into(), 2, &mut Pace::default(), Some(deadline), |row| ran.push(row.name));
        assert_eq!(ran, ["short"]);
    }

    #[test]
    fn with_a_deadline_the_row_that_is_most_due_starts_first() {
        let rows = [("due", row(10, 10)), ("alone", Expected { alone: true, ..row(100, 1) })];
        let deadline = Instant::now() + Duration::from_secs(3600);
        assert_eq!(events(&rows, 2, Some(deadline)), ["+due", "-due", "+alone", "-alone"]);
    }

    #[test]
    fn a_slower_machine_carries_less_and_a_faster_one_no_more() {
        let room =
            |expected, took| Pace { expected_seconds: expected, took: Duration::from_secs(took) }.room(2);
        assert_eq!([room(100, 100), room(100, 50), room(100, 125), room(100, 900)], [200, 200, 160, 125]);
        assert_eq!(room(5, 20), 200, "too little has run");
    }

    #[test]
    fn the_speed_that_one_stage_measured_holds_for_the_next() {
        let slow = Row { busy: Duration::from_secs(125), ..Row::step("vm", "slow", Instant::now(), Ok(())) };
        let job = Job { name: "slow".into(), expected: row(100, 100), work: Box::new(move || slow) };
        let mut pace = Pace::default();
        run(vec![job], 2, &mut pace, None, drop);
        assert_eq!(pace.room(2), 160);
    }

    #[test]
    fn a_row_that_is_too_heavy_for_the_machine_runs_all_the_same() {
        assert_eq!(events(&[("heavy", row(10, 80))], 2, None), ["+heavy", "-heavy"]);
    }
}
