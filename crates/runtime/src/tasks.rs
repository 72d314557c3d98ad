//! The supervised tasks of one program, by name.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;

use crate::{Policy, State, Task, TaskStatus, lock};

/// A cloneable handle; all clones see the same tasks.
#[derive(Clone, Default)]
pub struct Tasks(Arc<Mutex<BTreeMap<String, Task>>>);

impl Tasks {
    /// Starts a loop on this thread that must never end. `work` is called again after each failure, so state that it
    /// creates is rebuilt. Aborting the handle stops the loop; dropping it does not.
    pub fn forever(&self, name: &str, work: impl AsyncFn() + 'static) -> JoinHandle<()> {
        self.start(Task::new(name, Policy::FOREVER), work)
    }

    /// As [`Self::forever`], for a loop that returns when it has nothing more to do.
    pub fn until_done(&self, name: &str, work: impl AsyncFn() + 'static) -> JoinHandle<()> {
        self.start(Task::new(name, Policy::UNTIL_DONE), work)
    }

    fn start(&self, task: Task, work: impl AsyncFn() + 'static) -> JoinHandle<()> {
        let work = Rc::new(work);
        self.start_boxed(
            task,
            Box::new(move || {
                let work = Rc::clone(&work);
                async move { work().await }.boxed_local()
            }),
        )
    }

    /// Not generic, so that a program has one copy of the supervisor.
    fn start_boxed(&self, task: Task, start: Start) -> JoinHandle<()> {
        tokio::task::spawn_local(self.add(task).supervise(start).map(drop))
    }

    /// Lists a task that the caller runs. It replaces one of the same name, and continues its count of restarts.
    pub fn add(&self, task: Task) -> Task {
        let earlier = lock(&self.0).insert(task.name().to_owned(), task.clone());
        earlier.iter().for_each(|earlier| task.succeed(earlier));
        task
    }

    /// Takes a task off the list. It does not stop it.
    pub fn remove(&self, name: &str) {
        lock(&self.0).remove(name);
    }

    pub fn all(&self) -> Vec<Task> {
        lock(&self.0).values().cloned().collect()
    }

    pub fn report(&self) -> Vec<TaskStatus> {
        self.all().iter().map(Task::status).collect()
    }

    /// Names the tasks that keep failing, each with its last error.
    pub fn failing(&self) -> Option<String> {
        let failing = self.report().into_iter().filter(|task| task.state == State::Failing);
        let describe = |task: TaskStatus| {
            format!("the task {} keeps failing: {}", task.name, task.last_error.unwrap_or_default())
        };
        failing.map(describe).reduce(|all, next| format!("{all}; {next}"))
    }
}

type Start = Box<dyn FnMut() -> futures_util::future::LocalBoxFuture<'static, ()>>;
