//! Actors under the supervisor of `orama_runtime`. actix's `Supervisor` does not restart after a panic, and a restart
//! with the old struct would keep the broken state; here every generation is built afresh. Owns the current address of
//! each actor ([`Link`]); does not decide what a restarted actor does first.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::{Actor, AsyncContext, AtomicResponse, Context, Handler, Message};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, LocalBoxFuture};
pub(crate) use orama_runtime::lock;
use orama_runtime::{Ending, Policy, Task, Tasks};
pub use orama_runtime::{GaveUp, Intensity, RESTART_PAUSE, install_panic_hook};

/// Five in a minute: a panic that a retry cures has been cured by then, and a node that only
/// panics is rebooted while someone who watches its console still sees why.
pub const INTENSITY: Intensity = Intensity { restarts: 5, within: Duration::from_secs(60) };

/// Mailbox bound of every actor. Messages come from the HTTP handlers (one worker, at most 64
/// connections) and from a dozen siblings; 128 takes both without ever waiting.
pub const MAILBOX: usize = 128;

/// The pause before an actor that did not answer is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(250);
/// A shutdown goes on without an actor that has not come back from a panic after this long.
const GONE_AFTER: Duration = Duration::from_secs(10);

/// The one place where an actor's current address is kept; a stored `Addr` goes stale after a restart.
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

    /// Sends and waits for the answer. `Closed` when the actor panicked on this message.
    pub async fn ask<M>(&self, message: M) -> Result<M::Result, Unavailable>
    where
        A: Handler<M>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        let request = lock(&self.0).as_ref().map(|addr| addr.send(message));
        request.ok_or(Unavailable::Absent)?.await.map_err(|_| Unavailable::Closed)
    }

    /// Sends without waiting; respects the mailbox bound, unlike actix's `do_send`.
    pub fn tell<M>(&self, message: M) -> Result<(), Unavailable>
    where
        A: Handler<M>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        // Never through a clone of the address: actix lets every new clone queue one message beyond the bound.
        let sent = lock(&self.0).as_ref().map(|addr| addr.try_send(message));
        sent.ok_or(Unavailable::Absent)?.map_err(|error| match error {
            actix::dev::SendError::Full(_) => Unavailable::Full,
            actix::dev::SendError::Closed(_) => Unavailable::Closed,
        })
    }
}

/// Leads to whoever takes messages `M`. Who reports upwards need not know the actor above it.
pub struct Outlet<M: Message>(Arc<dyn Takes<M> + Send + Sync>);

impl<M: Message> Clone for Outlet<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Message> Outlet<M> {
    /// As [`Link::ask`].
    pub async fn ask(&self, message: M) -> Result<M::Result, Unavailable> {
        self.0.ask(message).await
    }

    /// As [`Link::tell`].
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

/// Asks again after each panic. An actor that keeps failing is its supervisor's to report.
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

/// Asks again after each panic, but gives up on an actor that does not come back. A request that the actor
/// has taken may last any time.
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

/// The actor takes no other message until `work` has ended, even if the sender is gone.
pub(crate) fn in_turn<A: Actor + Clone, T: 'static>(
    actor: &A,
    work: impl AsyncFnOnce(A) -> T + 'static,
) -> AtomicResponse<A, T> {
    let actor = actor.clone();
    AtomicResponse::new(Box::pin(actix::fut::wrap_future(async move { work(actor).await })))
}

/// The supervised actors, for status.
#[derive(Clone, Default)]
pub struct RestartBook(Tasks);

/// What is known about one actor's panics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Panics {
    pub count: u32,
    /// Message and place of the last one.
    pub last: String,
}

impl RestartBook {
    pub fn tasks(&self) -> &Tasks {
        &self.0
    }

    /// Every actor that ever panicked.
    pub fn read(&self) -> BTreeMap<String, Panics> {
        let tasks = self.0.report().into_iter();
        tasks
            .filter_map(|task| Some((task.name, Panics { count: task.restarts, last: task.last_error? })))
            .collect()
    }
}

/// Runs `make(generation)` under supervision on the current arbiter, the first generation being 0.
/// An actor that stops by itself has finished and is not started again. `escalate` is called once, when
/// the intensity is exceeded: the node reboots then, because nothing watches what this actor watched.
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

/// As [`supervise`], but an actor that keeps failing is only reported so in `book`, and still restarted with back-off.
pub fn supervise_forever<A: Actor<Context = Context<A>>>(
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

/// `link` leads to the actor from now until the future ends or is dropped.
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
