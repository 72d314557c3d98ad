//! Runs the driver's futures, in the order in which they were woken.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

type Spawned = Pin<Box<dyn Future<Output = ()>>>;
type Woken = Arc<Mutex<VecDeque<u64>>>;

struct Signal(u64, Woken);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.1.lock().expect("no panic while it is held").push_back(self.0);
    }
}

/// The number of the future that [`crate::Sim::run`] polls itself.
pub const MAIN: u64 = 0;

#[derive(Default)]
pub struct Executor {
    futures: RefCell<BTreeMap<u64, Spawned>>,
    woken: Woken,
    last: Cell<u64>,
}

impl Executor {
    pub fn waker(&self, number: u64) -> Waker {
        Arc::new(Signal(number, Arc::clone(&self.woken))).into()
    }

    pub fn next_woken(&self) -> Option<u64> {
        self.woken.lock().expect("no panic while it is held").pop_front()
    }

    pub fn poll(&self, number: u64) {
        let Some(mut future) = self.futures.borrow_mut().remove(&number) else { return };
        if future.as_mut().poll(&mut Context::from_waker(&self.waker(number))).is_pending() {
            self.futures.borrow_mut().insert(number, future);
        }
    }

    pub fn spawn<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> Task<T> {
        self.last.set(self.last.get() + 1);
        let own = self.waker(self.last.get());
        own.wake_by_ref();
        let state = Rc::new(State {
            own,
            result: Cell::new(None),
            is_over: Cell::new(false),
            waiter: Cell::new(None),
        });
        let (task, mut future) = (Task(Rc::clone(&state)), Box::pin(future));
        let run = std::future::poll_fn(move |context| {
            if !state.is_over.get() {
                state.result.set(Some(std::task::ready!(future.as_mut().poll(context))));
                state.is_over.set(true);
                state.waiter.take().into_iter().for_each(Waker::wake);
            }
            Poll::Ready(())
        });
        self.futures.borrow_mut().insert(self.last.get(), Box::pin(run));
        task
    }
}

struct State<T> {
    own: Waker,
    result: Cell<Option<T>>,
    is_over: Cell<bool>,
    waiter: Cell<Option<Waker>>,
}

/// A future of the driver that runs by itself. Dropping this does not stop it.
pub struct Task<T>(Rc<State<T>>);

impl<T> Task<T> {
    /// It is not polled again, and awaiting it never ends.
    pub fn abort(&self) {
        self.0.is_over.set(true);
        self.0.own.wake_by_ref();
    }

    pub fn is_finished(&self) -> bool {
        self.0.is_over.get()
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.0.waiter.set(Some(context.waker().clone()));
        self.0.result.take().map_or(Poll::Pending, Poll::Ready)
    }
}
