//! Runs actors under the supervisor of `orama_runtime`. actix's `Supervisor` does not restart after a panic,
//! and would reuse the old struct with its broken state; here each restart builds a new instance, called a
//! generation. A [`Link`] holds the actor's current address. Each actor recovers its own state.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::{Actor, AsyncContext, AtomicResponse, Context, Handler, Message};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, LocalBoxFuture};
pub(crate) use orama_runtime::lock;
use orama_runtime::{Ending, Policy, Task, Tasks};
use orama_runtime::{GaveUp, Intensity};

/// At most five restarts a minute. A transient panic is over by then, and a node that keeps panicking reboots
/// soon enough for an operator at its console to see why.
pub const INTENSITY: Intensity = Intensity { restarts: 5, within: Duration::from_secs(60) };

/// The mailbox capacity of every actor. Messages come from the HTTP handlers (one worker, at most 64
/// connections) and from a dozen other actors, so no sender has to wait.
pub(crate) const MAILBOX: usize = 128;

/// The pause before an actor that did not answer is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(250);
/// How long a shutdown waits for an actor to come back from a panic before it continues without it.
const GONE_AFTER: Duration = Duration::from_secs(10);

/// A handle to an actor's current address. Hold this instead of an `Addr`, which goes stale after a restart.
pub struct Link<A: Actor>(Arc<Mutex<Option<actix::Addr<A>>>>);

impl<A: Actor> Clone for Link<A> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<A: Actor> Default for Link<A> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(None)))
    }
}

/// Why an actor did not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error("the actor is not running")]
    Absent,
    #[error("the actor stopped before it answered")]
    Closed,
    #[error("the actor's mailbox is full")]
    Full,
}

impl<A: Actor<Context = Context<A>>> Link<A> {
    fn set(&self, addr: Option<actix::Addr<A>>) {
        *lock(&self.0) = addr;
    }

    /// Sends the message and waits for the reply. Returns `Closed` if the actor panicked before replying.
    pub async fn ask<M>(&self, message: M) -> Result<M::Result, Unavailable>
    where
        A: Handler<M>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        let request = lock(&self.0).as_ref().map(|addr| addr.send(message));
        request.ok_or(Unavailable::Absent)?.await.map_err(|_| Unavailable::Closed)
    }

    /// Sends the message without waiting. Unlike actix's `do_send`, it fails if the mailbox is full.
    pub fn tell<M>(&self, message: M) -> Result<(), Unavailable>
    where
        A: Handler<M>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        // Do not clone the address: actix lets every new clone queue one message beyond the capacity.
        let sent = lock(&self.0).as_ref().map(|addr| addr.try_send(message));
        sent.ok_or(Unavailable::Absent)?.map_err(|error| match error {
            actix::dev::SendError::Full(_) => Unavailable::Full,
            actix::dev::SendError::Closed(_) => Unavailable::Closed,
        })
    }
}

/// A link to any actor that handles `M`. It lets an actor notify one in a higher layer without importing it.
pub struct Outlet<M: Message>(Arc<dyn Takes<M> + Send + Sync>);

impl<M: Message> Clone for Outlet<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Message> Outlet<M> {
    /// See [`Link::ask`].
    pub async fn ask(&self, message: M) -> Result<M::Result, Unavailable> {
        self.0.ask(message).await
    }

    /// See [`Link::tell`].
    pub fn tell(&self, message: M) -> Result<(), Unavailable> {
        self.0.tell(message)
    }
}

pub(crate) trait Takes<M: Message> {
    fn ask(&self, message: M) -> BoxFuture<'_, Result<M::Result, Unavailable>>;
    fn tell(&self, message: M) -> Result<(), Unavailable>;
}

impl<A, M> Takes<M> for Link<A>
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message + Send + 'static,
    M::Result: Send,
{
    fn ask(&self, message: M) -> BoxFuture<'_, Result<M::Result, Unavailable>> {
        Box::pin(Link::ask(self, message))
    }

    fn tell(&self, message: M) -> Result<(), Unavailable> {
        Link::tell(self, message)
    }
}

impl<A, M> From<&Link<A>> for Outlet<M>
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message + Send + 'static,
    M::Result: Send,
{
    fn from(link: &Link<A>) -> Self {
        Self(Arc::new(link.clone()))
    }
}

/// Repeats the request until the actor replies. Reporting an actor that keeps failing is left to its
/// supervisor.
pub(crate) async fn until_answered<T, F>(mut ask: impl FnMut() -> F) -> T
where
    F: Future<Output = Result<T, Unavailable>>,
{
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
        }
    }
}

/// Repeats the request after a panic, but gives up after [`GONE_AFTER`]. A request that the actor has
/// accepted has no timeout.
pub(crate) async fn unless_gone<T, F>(mut ask: impl FnMut() -> F) -> Result<T, Unavailable>
where
    F: Future<Output = Result<T, Unavailable>>,
{
    for _ in 0..GONE_AFTER.as_millis() / ASK_AGAIN.as_millis() {
        match ask().await {
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
            answer => return answer,
        }
    }
    ask().await
}

/// Runs `work` as a message handler. The actor handles no other message until it has ended, and it is not
/// cancelled if the sender goes away.
pub(crate) fn in_turn<A: Actor + Clone, T: 'static>(
    actor: &A,
    work: impl AsyncFnOnce(A) -> T + 'static,
) -> AtomicResponse<A, T> {
    let actor = actor.clone();
    AtomicResponse::new(Box::pin(actix::fut::wrap_future(async move { work(actor).await })))
}

/// The list of supervised actors and their restarts, for status.
#[derive(Clone, Default)]
pub struct RestartBook(Tasks);

/// One actor's panics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Panics {
    pub count: u32,
    /// The message and source location of the last panic.
    pub last: String,
}

impl RestartBook {
    pub fn tasks(&self) -> &Tasks {
        &self.0
    }

    /// Returns the panics of every actor that has had one, by name.
    pub fn read(&self) -> BTreeMap<String, Panics> {
        let tasks = self.0.report().into_iter();
        tasks
            .filter_map(|task| Some((task.name, Panics { count: task.restarts, last: task.last_error? })))
            .collect()
    }
}

/// Runs `make(generation)` under supervision on the current arbiter; the first generation is 0. An actor that
/// stops by itself is not restarted. If it panics more often than `intensity` allows, `escalate` is called
/// once. The node then reboots, since nothing else would do this actor's work.
pub fn supervise<A, F>(
    name: impl Into<String>,
    link: &Link<A>,
    book: &RestartBook,
    intensity: Intensity,
    escalate: impl Fn(GaveUp) + 'static,
    make: F,
) -> tokio::task::JoinHandle<()>
where
    A: Actor<Context = Context<A>>,
    F: Fn(u32) -> A + 'static,
{
    let task = book.0.add(Task::new(name, Policy { ending: Ending::Finished, intensity, gives_up: true }));
    start(&task, link, escalate, make)
}

/// Like [`supervise`], but never gives up. An actor that keeps failing is reported in `book`, and restarted
/// with back-off.
pub(crate) fn supervise_forever<A: Actor<Context = Context<A>>>(
    name: &str,
    link: &Link<A>,
    book: &RestartBook,
    make: impl Fn() -> A + 'static,
) {
    drop(start(&book.0.add(Task::new(name, Policy::UNTIL_DONE)), link, drop, move |_| make()));
}

fn start<A: Actor<Context = Context<A>>>(
    task: &Task,
    link: &Link<A>,
    escalate: impl Fn(GaveUp) + 'static,
    make: impl Fn(u32) -> A + 'static,
) -> tokio::task::JoinHandle<()> {
    let (link, mut generation) = (link.clone(), 0);
    // The first generation is built here and not in the task, so that the caller may send at once.
    let mut first = Some(run(&link, make(0)));
    let start: Box<dyn FnMut() -> LocalBoxFuture<'static, ()>> = Box::new(move || {
        first.take().unwrap_or_else(|| {
            generation += 1;
            run(&link, make(generation))
        })
    });
    orama_runtime::spawn("actor", task.supervise(start).map(|outcome| outcome.unwrap_or_else(escalate)))
}

/// Returns the future that runs the actor. `link` points to the actor until that future ends or is dropped.
fn run<A: Actor<Context = Context<A>>>(link: &Link<A>, actor: A) -> LocalBoxFuture<'static, ()> {
    struct Unlink<A: Actor<Context = Context<A>>>(Link<A>);
    impl<A: Actor<Context = Context<A>>> Drop for Unlink<A> {
        fn drop(&mut self) {
            self.0.set(None);
        }
    }
    let mut context = Context::new();
    context.set_mailbox_capacity(MAILBOX);
    link.set(Some(context.address()));
    let unlink = Unlink(link.clone());
    context.into_future(actor).map(move |()| drop(unlink)).boxed_local()
}

#[cfg(test)]
#[path = "supervise_tests.rs"]
mod tests;
