use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::LocalSet;

use super::*;

async fn until(condition: impl Fn() -> bool) {
    let began = now();
    while !condition() {
        assert!(elapsed(began) < Duration::from_secs(60), "the condition never held");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

fn policy(restarts: usize, within: Duration, gives_up: bool) -> Policy {
    Policy { intensity: Intensity { restarts, within }, gives_up, ..Policy::FOREVER }
}

#[tokio::test]
async fn a_loop_is_restarted_after_a_panic_and_after_an_end_and_can_be_stopped() {
    let test = async {
        let (tasks, starts) = (Tasks::default(), Rc::new(Cell::new(0)));
        let counted = Rc::clone(&starts);
        let handle = tasks.forever("loop", async move || {
            if counted.replace(counted.get() + 1) > 0 {
                pending::<()>().await;
            }
        });
        let task = tasks.all().remove(0);
        until(|| starts.get() == 2).await;
        assert_eq!(task.status().last_error.unwrap(), "it ended unexpectedly");

        task.inject_panic();
        until(|| starts.get() == 3).await;
        let status = task.status();
        assert_eq!((status.state, status.restarts), (State::Running, 2));
        assert!(
            status.last_error.unwrap().starts_with("injected fault") && status.last_run_seconds.is_some()
        );

        handle.abort();
        until(|| task.status().state == State::Stopped).await;
        tasks.until_done("loop", async || ()).await.unwrap();
        let [successor] = &tasks.report()[..] else { panic!("one name, one task") };
        assert_eq!((successor.state, successor.restarts), (State::Finished, 2));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn a_loop_that_keeps_failing_is_reported_until_its_failures_are_old() {
    let tasks = Tasks::default();
    let task = tasks.add(Task::new("flaky", policy(1, Duration::from_secs(2), false)));
    let starts = Cell::new(0);
    let supervised = task.supervise(|| async {
        assert!(starts.replace(starts.get() + 1) >= 2, "not yet");
        pending().await
    });
    let observed = async {
        until(|| tasks.failing().is_some()).await;
        assert!(tasks.failing().unwrap().starts_with("the task flaky keeps failing: not yet"));
        let text = metrics("x", &[("agent", tasks.report())]);
        assert!(text.contains("x_failing{program=\"agent\",task=\"flaky\"} 1\n"), "{text}");
        until(|| task.status().state == State::Running).await;
    };
    tokio::select! { _ = supervised => panic!("it gave up"), () = observed => {} }
    assert_eq!(starts.get(), 3);
}

#[tokio::test]
async fn a_panic_of_blocking_work_fails_only_a_supervised_caller() {
    let work = || async { rethrow(blocking(|| panic!("in the pool")).await.unwrap_err()) };
    work().await;
    let task = Task::new("caller", policy(1, Duration::from_secs(60), true));
    let gave_up = task.supervise(work).await.unwrap_err();
    assert_eq!((gave_up.panics, &*gave_up.last), (2, "in the pool"));
    assert_eq!(task.status().state, State::Failing);
}

#[test]
fn blocking_work_is_restarted_on_its_own_thread() {
    let (task, mut rounds) = (Task::new("thread", Policy::UNTIL_DONE), 0);
    task.inject_panic();
    task.supervise_rounds(|| {
        task.attempt(|| assert!(rounds > 0, "a part of the first round"));
        rounds += 1;
        rounds < 3
    });
    assert_eq!((task.status().state, rounds, task.status().restarts), (State::Finished, 3, 2));
}
